//! Records facts and changes of status from each cell's event feed.
//!
//! Invariant: every time comes from an event, and no conversation is looked up. An event therefore
//! yields the same figures however late it is handled.

use proto_api::v1::Refusal;
use service_kit::{
    DAY_MS, Entity as _, Event, FeedEvent, Snapshot, Transaction, Worker, account_config,
    agent_profile,
};
use types::ids::ChannelId;
use types::routing_config::{RoutingConfig, ServiceLevelDefinition};
use types::service_level::{Totals, service_level_bp};

use crate::Reporting;
use crate::facts::{self, Series};
use crate::measures::REPEAT_WINDOW_MS;
use crate::stored::{Fact, Presence, StatusDay};
use crate::v1::ReportGrouping::{Agent, Channel, Disposition, Queue, Region, Site, Team, Topic};

/// The facts of an event.
#[derive(Clone, Copy)]
struct Data<'a>(&'a Event);

impl<'a> Data<'a> {
    fn text(self, name: &str) -> &'a str {
        service_kit::event_fact(self.0, name)
    }

    fn flag(self, name: &str) -> bool {
        self.text(name) == "true"
    }

    fn number(self, name: &str) -> Option<u64> {
        self.text(name).parse().ok()
    }

    /// Returns a duration, which is capped at 49 days.
    fn ms(self, name: &str) -> Option<u32> {
        Some(u32::try_from(self.number(name)?).unwrap_or(u32::MAX))
    }
}

impl Fact {
    /// Returns whether the conversation met a service level, or `None` if it does not count.
    pub(crate) fn meets(
        &self,
        (threshold_ms, definition): (u64, ServiceLevelDefinition),
        is_short_abandon: bool,
    ) -> Option<bool> {
        let is_in_time = u64::from(self.wait_ms) <= threshold_ms;
        let totals = Totals {
            answered: self.is_answered.into(),
            answered_in: (self.is_answered && is_in_time).into(),
            abandoned: self.is_abandoned.into(),
            abandoned_in: (self.is_abandoned && is_in_time).into(),
            abandoned_short: is_short_abandon.into(),
            ..Totals::default()
        };
        service_level_bp(&totals, definition).map(|level| level != 0)
    }
}

/// Returns the share of an agent's capacity that a conversation on a channel takes.
pub(crate) fn load_permille(config: &RoutingConfig, agent: &str, channel: &str) -> Option<u32> {
    let channel = config.channels.get(&ChannelId::new(channel).ok()?)?;
    let capacity = agent_profile(config, agent)?.capacity;
    let share = channel.cost.saturating_mul(1_000).checked_div(capacity)?;
    Some(if channel.exclusive { 1_000 } else { share.min(1_000) })
}

/// Returns what `conversation.completed` says about a conversation.
fn completed(data: Data<'_>, ended_wall_ms: u64) -> Fact {
    let opened_wall_ms = data.number("openedWallMs").unwrap_or(ended_wall_ms);
    let mut fact = Fact {
        opened_wall_ms,
        duration_s: (ended_wall_ms.saturating_sub(opened_wall_ms) / 1_000) as u32,
        is_offered: data.flag("queued"),
        is_answered: data.text("outcome") == "answered",
        is_abandoned: data.text("outcome") == "abandoned",
        is_asynchronous: data.flag("asynchronous"),
        is_transferred: data.number("transfers").is_some(),
        is_contained: data.flag("bot").then(|| !data.flag("queued")),
        wait_ms: data.ms("waitMs").unwrap_or_default(),
        reply_ms: data.ms("firstReplyMs"),
        response_ms: data.ms("firstResponseMs"),
        handle_ms: data.ms("handleMs").unwrap_or_default(),
        wrap_up_ms: data.ms("wrapUpMs").unwrap_or_default(),
        ..Fact::default()
    };
    let mut definitions = ServiceLevelDefinition::ALL.into_iter();
    let definition = definitions
        .find(|definition| Some(definition.number().into()) == data.number("definition"));
    let level = data.number("thresholdMs").zip(definition);
    fact.met_service_level = level.and_then(|level| fact.meets(level, data.flag("shortAbandon")));
    fact
}

impl Reporting {
    fn record_conversation(
        &self,
        (records, writes): (&Snapshot, &mut Transaction),
        (cell, number): (u32, u64),
        entry: &FeedEvent,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let config = self.context.cluster.routing_config();
        let mut new = completed(data, entry.wall_ms);
        // A conversation that was transferred and then abandoned belongs to no agent.
        let of_agent = |name| if new.is_answered { data.text(name) } else { "" };
        let [agent, team, site] = ["agent", "team", "agentSite"].map(of_agent);
        let region = data.text("region");
        let channel = data.text("channel");
        let names = [
            (Queue, data.text("queue")),
            (Site, if site.is_empty() { region } else { site }),
            (Agent, agent),
            (Team, team),
            (Channel, channel),
            (Topic, data.text("topic")),
            (Region, region),
        ];
        let load = config.and_then(|config| load_permille(&config, agent, channel));
        new.load_permille = load.unwrap_or_default();
        let replace = |fact: &mut Fact| {
            new.score = fact.score;
            new.is_repeated = fact.is_repeated;
            // The end of the wrap-up is not the end for the customer.
            if fact.opened_wall_ms != 0 {
                new.duration_s = fact.duration_s;
            }
            *fact = new;
            true
        };
        let target = (Series::Conversations, number);
        facts::update((records, writes), target, (&names, entry.wall_ms), replace)?;
        let previous = Series::locate(data.text("previous")).filter(|location| location.1 == cell);
        let Some((series, _, number)) = previous else {
            return Ok(());
        };
        facts::update((records, writes), (series, number), (&[], entry.wall_ms), |fact| {
            let ended_ms = fact.opened_wall_ms + u64::from(fact.duration_s) * 1_000;
            let is_soon = new.opened_wall_ms <= ended_ms + REPEAT_WINDOW_MS;
            fact.is_answered && is_soon && !std::mem::replace(&mut fact.is_repeated, true)
        })
    }

    /// Records a ticket under its assignee, and the queue, channel and region of its account.
    fn record_ticket(
        &self,
        target: (&Snapshot, &mut Transaction),
        number: u64,
        entry: &FeedEvent,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let config = self.context.cluster.routing_config();
        let account =
            config.as_ref().and_then(|config| account_config(config, data.text("account")));
        let user = self.staff.get(data.text("assignee"))?.map(|user| user.agent);
        let agent = user.as_deref().filter(|agent| !agent.is_empty());
        let agent = agent.unwrap_or(data.text("assignee"));
        let profile = config.as_deref().and_then(|config| agent_profile(config, agent));
        let region = account.map_or("", |account| account.site.as_str());
        let names = [
            (Queue, account.map_or("", |account| account.queue.as_str())),
            (Site, profile.map_or(region, |profile| profile.site.as_str())),
            (Agent, agent),
            (Team, profile.map_or("", |profile| profile.team.as_str())),
            (Channel, account.map_or("", |account| account.channel.as_str())),
            (Region, region),
        ];
        facts::update(target, (Series::Tickets, number), (&names, entry.wall_ms), |fact| {
            fact.opened_wall_ms = data.number("createdWallMs").unwrap_or(entry.wall_ms);
            fact.met_sla = Some(data.text("sla"))
                .filter(|outcome| !outcome.is_empty())
                .map(|outcome| outcome == "met");
            true
        })
    }

    fn record_status(
        &self,
        (records, writes): (&Snapshot, &mut Transaction),
        entry: &FeedEvent,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let config = self.context.cluster.routing_config();
        let presence = match data.text("status") {
            // A synthetic session ends a real one.
            _ if data.flag("synthetic") => Presence::Unspecified,
            "ready" => Presence::Ready,
            "not_ready" => Presence::NotReady,
            _ => Presence::Unspecified,
        };
        let agent = &entry.event.subject;
        let profile = config.as_deref().and_then(|config| agent_profile(config, agent));
        let empty = StatusDay {
            agent: agent.clone(),
            day: (entry.wall_ms / DAY_MS) as u32,
            site: profile.map(|profile| profile.site.to_string()).unwrap_or_default(),
            team: profile.map(|profile| profile.team.clone()).unwrap_or_default(),
            ..StatusDay::default()
        };
        let mut day = writes.latest(records, &empty.id())?.unwrap_or(empty);
        if day.push(entry.wall_ms, presence) {
            writes.overwrite(&day);
        }
        Ok(())
    }
}

impl Worker for Reporting {
    fn name(&self) -> &'static str {
        "reporting"
    }

    fn handle(
        &self,
        cell: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let target = (records, &mut *writes);
        let subject = Series::locate(&entry.event.subject);
        let subject = subject.filter(|location| location.1 == cell && !data.flag("synthetic"));
        match (entry.event.kind.as_str(), subject) {
            ("agent.status_changed", _) => self.record_status(target, entry)?,
            ("conversation.completed", Some((_, _, number))) => {
                self.record_conversation(target, (cell, number), entry)?;
            }
            ("ticket.resolved" | "ticket.sla_breached", Some((_, _, number))) => {
                self.record_ticket(target, number, entry)?;
            }
            ("conversation.disposition_set", Some((series, _, number))) => {
                let names = [(Disposition, data.text("disposition"))];
                facts::update(target, (series, number), (&names, entry.wall_ms), |_| true)?;
            }
            ("survey.scored", Some((series, _, number))) => {
                facts::update(target, (series, number), (&[], entry.wall_ms), |fact| {
                    fact.score = data.number("score").unwrap_or_default() as u32;
                    true
                })?;
            }
            _ => {}
        }
        Ok(())
    }
}
