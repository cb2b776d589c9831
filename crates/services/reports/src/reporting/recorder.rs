//! Records facts and changes of status from each cell's event feed.
//!
//! Invariant: every time comes from an event, and no conversation is looked up. An event therefore
//! yields the same figures however late it is handled, unless the opening hours of a live chat's
//! queue change in between.

pub(crate) mod categories;
mod segments;
mod targets;
mod tickets;
mod waits;

use kit::ticket_categories::TICKET_ERASED;
use kit::{
    BusinessTime, DAY_MS, Entity as _, Event, FeedEvent, FeedGap, Snapshot, Transaction, Worker,
    account_config, agent_profile, is_built_in, queue_hours,
};
use ports::requests::errors::internal;
use proto_api::v1::Refusal;
use records::limits::TXN_BYTES_MAX;
use ticket_clock::TicketClock;
use types::ids::ChannelId;
use types::routing_config::{ChannelConfig, RoutingConfig};

use crate::reporting::Reporting;
use crate::reporting::facts::{self, FactKey, INDEX_MAX, Series};
use crate::reporting::personal_data::TOPIC_ERASED;
use crate::reporting::scan::lookup;
use crate::reporting::stored::{BotOutcome, Fact, Presence, StatusDay};
use crate::reporting::v1::ReportGrouping::{
    self, Agent, Channel, Disposition, Queue, Region, Site, Team, Topic,
};

/// The index of a fact that has only a rating, because no other fact belongs to the agent who wrote.
const RATING_INDEX: u32 = INDEX_MAX;
/// The first index of a ticket's ratings, one for each resolution. Its periods have the lower ones.
const TICKET_RATINGS_INDEX: u32 = 200;
/// How long before a gap in the feed a segment that is still waiting can have started.
const OPEN_MS_MAX: u64 = 30 * DAY_MS;

/// The facts of an event.
#[derive(Clone, Copy)]
struct Data<'a>(&'a Event);

impl<'a> Data<'a> {
    fn text(self, name: &str) -> &'a str {
        kit::event_fact(self.0, name)
    }

    fn flag(self, name: &str) -> bool {
        self.text(name) == "true"
    }

    fn number(self, name: &str) -> Option<u64> {
        self.text(name).parse().ok()
    }
}

/// Limits a number to the range of a fact's field. For milliseconds, that is 49 days.
fn capped(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Returns the share of an agent's capacity that a conversation on a channel takes.
pub(crate) fn load_permille(config: &RoutingConfig, agent: &str, channel: &str) -> Option<u32> {
    let channel = config.channels.get(&ChannelId::new(channel).ok()?)?;
    let capacity = agent_profile(config, agent)?.capacity;
    let share = channel.cost.saturating_mul(1_000).checked_div(capacity)?;
    Some(if channel.exclusive { 1_000 } else { share.min(1_000) })
}

/// Returns true if agents put a channel's conversations aside for other work.
pub(crate) fn is_interruptible(config: &RoutingConfig, channel: &str) -> bool {
    let configured = ChannelId::new(channel).ok().and_then(|id| config.channels.get(&id));
    match configured {
        Some(configured) => configured.interruptible,
        None => ChannelConfig::defaults_for(channel).interruptible,
    }
}

fn business_time(config: Option<&RoutingConfig>, queue: &str) -> BusinessTime {
    BusinessTime(config.and_then(|config| queue_hours(config, queue)))
}

/// Returns the names that a fact takes from an event's queue and account.
fn account_names<'a>(
    config: Option<&'a RoutingConfig>,
    data: Data<'a>,
) -> Vec<(ReportGrouping, &'a str)> {
    let account = config.and_then(|config| account_config(config, data.text("account")));
    let region = account.map_or("", |account| account.site.as_str());
    let channel = account.map_or("", |account| account.channel.as_str());
    let queue = match data.text("queue") {
        "" => account.map_or("", |account| account.queue.as_str()),
        queue => queue,
    };
    vec![(Queue, queue), (Channel, channel), (Region, region), (Site, region)]
}

/// Returns the names that a fact takes from an agent. A user without a profile has no team or site.
fn agent_names<'a>(
    config: Option<&'a RoutingConfig>,
    agent: &'a str,
) -> Vec<(ReportGrouping, &'a str)> {
    let agent = if is_built_in(agent) { "" } else { agent };
    let mut names = vec![(Agent, agent)];
    if let Some(profile) = config.and_then(|config| agent_profile(config, agent)) {
        names.extend([(Team, profile.team.as_str()), (Site, profile.site.as_str())]);
    }
    names
}

/// Returns the names of a ticket's fact that belongs to an agent, who may be empty.
fn ticket_names<'a>(
    config: Option<&'a RoutingConfig>,
    data: Data<'a>,
    agent: &'a str,
) -> Vec<(ReportGrouping, &'a str)> {
    let mut names = account_names(config, data);
    names.push((Team, ""));
    names.extend(agent_names(config, agent));
    names
}

/// Returns the segments of a conversation or the periods of a ticket, oldest first.
fn periods(
    records: &Snapshot,
    writes: &Transaction,
    series: Series,
    number: u64,
) -> Result<Vec<Fact>, Refusal> {
    let mut found = facts::read(records, writes, series, number)?;
    let end = if series.is_tickets() { TICKET_RATINGS_INDEX } else { RATING_INDEX };
    found.retain(|fact| fact.index < end);
    Ok(found)
}

/// Records that a ticket and its conversations in the same cell have become spam, or no longer are.
fn record_spam(
    records: &Snapshot,
    writes: &mut Transaction,
    cell: u32,
    number: u64,
    entry: &FeedEvent,
) -> Result<(), Refusal> {
    let data = Data(&entry.event);
    if !data.text("changed").split(',').any(|field| field == "spam") {
        return Ok(());
    }
    let ids = data.text("conversations").split(',');
    let subjects = ids.filter_map(Series::locate).filter(|location| location.1 == cell);
    let own = [Series::Tickets, Series::Waits].map(|series| (series, cell, number));
    for (series, _, number) in subjects.chain(own) {
        facts::update_all(records, writes, series, number, &[], entry.wall_ms, |fact| {
            fact.is_spam = data.flag("spam");
            // A period follows the clock's event, which must tell a restoration from a reopening.
            !series.is_tickets() || fact.index >= TICKET_RATINGS_INDEX
        })?;
    }
    Ok(())
}

/// Removes a conversation's topic. This always writes, because the erasure waits for the cursor.
fn erase_topic(
    records: &Snapshot,
    writes: &mut Transaction,
    series: Series,
    number: u64,
    wall_ms: u64,
) -> Result<(), Refusal> {
    if facts::read(records, writes, series, number)?.is_empty() {
        let key = FactKey { series, number, index: RATING_INDEX };
        return facts::update(records, writes, key, &[], wall_ms, |_| true);
    }
    facts::update_all(records, writes, series, number, &[(Topic, "")], wall_ms, |_| true)?;
    facts::label_waits(records, writes, number, wall_ms)
}

/// Stops counting the facts that were open before events were lost, because their ends can be among
/// those. It asks the tickets service to restate its tickets, so that those that are really open, and
/// their waits, count again.
fn record_gap(records: &Snapshot, writes: &mut Transaction, gap: FeedGap) -> Result<(), Refusal> {
    writes.event(Event {
        kind: "report.events_lost".to_owned(),
        subject: "reporting".to_owned(),
        principal: "system".to_owned(),
        data: vec![("fromWallMs".to_owned(), gap.from_wall_ms.to_string())],
    });
    let period = gap.from_wall_ms.saturating_sub(OPEN_MS_MAX)..gap.to_wall_ms;
    let wanted = lookup::BlockFilter {
        segments: true,
        tickets: true,
        waits: true,
        backlog: true,
        waiting: false,
    };
    for block in lookup::fact_blocks(&records.0, &period, wanted) {
        let block = block?;
        let series = Series::of_block(&block.id);
        let table = block.unpack()?;
        let is_open = |fact: &Fact| {
            let is_unresolved = fact.is_request && fact.ended_wall_ms == 0;
            fact.is_waiting || is_unresolved || fact.bot_outcome() == BotOutcome::Open
        };
        let open = table.entries().map(|entry| entry.fact).filter(is_open);
        for fact in open.filter(|_| !series.is_sample()) {
            let key = FactKey { series, number: fact.number, index: fact.index };
            facts::update(records, writes, key, &[], gap.to_wall_ms, |fact| {
                fact.is_waiting = false;
                fact.set_bot_outcome(BotOutcome::Unspecified);
                if fact.is_request {
                    fact.ended_wall_ms = gap.to_wall_ms.max(fact.opened_wall_ms);
                }
                true
            })?;
        }
        // The newest blocks come first, and have most of the open facts.
        if writes.bytes() > TXN_BYTES_MAX / 2 {
            break;
        }
    }
    Ok(())
}

impl Reporting {
    /// Returns the name under which reports show an event's assignee: their agent's, or their own.
    fn assignee_name(&self, data: Data<'_>) -> Result<String, Refusal> {
        let assignee = data.text("assignee");
        let agent = self.staff.get(assignee)?.map(|user| user.agent);
        Ok(agent.filter(|agent| !agent.is_empty()).unwrap_or_else(|| assignee.to_owned()))
    }

    /// Gives a rating to the agent who last wrote to the customer, or else to the last who had them.
    fn record_rating(
        &self,
        records: &Snapshot,
        writes: &mut Transaction,
        series: Series,
        number: u64,
        entry: &FeedEvent,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let all = periods(records, writes, series, number)?;
        let written = all.iter().rfind(|fact| fact.reply_ms.is_some());
        let accepted = all.iter().rfind(|fact| fact.is_answered);
        let own = written.or(accepted).or(all.last()).filter(|_| series == Series::Conversations);
        let config = self.context.cluster.routing_config();
        let config = config.as_deref();
        let mut names = Vec::new();
        if own.is_none() {
            names = account_names(config, data);
            // The agent of a conversation's rating would have a segment.
            let writer = if series == Series::Tickets { data.text("agent") } else { "" };
            names.extend(agent_names(config, writer));
        }
        let index = if series.is_tickets() {
            let earlier = capped(data.number("earlierSurveys").unwrap_or_default());
            TICKET_RATINGS_INDEX.saturating_add(earlier)
        } else {
            own.map_or(RATING_INDEX, |fact| fact.index)
        };
        let key = FactKey { series, number, index };
        facts::update(records, writes, key, &names, entry.wall_ms, |fact| {
            if fact.opened_wall_ms == 0 {
                fact.opened_wall_ms =
                    all.first().map_or(entry.wall_ms, |first| first.opened_wall_ms);
                fact.ended_wall_ms = fact.opened_wall_ms;
                fact.is_spam = all.iter().any(|other| other.is_spam);
            }
            fact.score = capped(data.number("score").unwrap_or_default());
            true
        })
    }

    fn record_status(
        &self,
        records: &Snapshot,
        writes: &mut Transaction,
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

    fn may_wait(&self) -> bool {
        !self.is_awaited()
    }

    fn gathering_time(&self) -> std::time::Duration {
        std::time::Duration::from_millis(if self.is_awaited() { 0 } else { 750 })
    }

    fn handle(
        &self,
        cell: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        if let Some(gap) = FeedGap::before(entry, self.name(), records)? {
            record_gap(records, writes, gap)?;
            categories::restart_first_pass(records, writes)?;
        }
        let data = Data(&entry.event);
        if entry.event.kind == "agent.status_changed" {
            return self.record_status(records, writes, entry);
        }
        if entry.event.kind == categories::CATEGORIZE {
            return self.record_listed_categories(records, writes, cell, entry);
        }
        if entry.event.kind == categories::PASS_ENDED {
            return categories::record_end_of_pass(records, writes);
        }
        let subject = Series::locate(&entry.event.subject);
        let subject = subject.filter(|location| location.1 == cell && !data.flag("synthetic"));
        let Some((series, _, number)) = subject else {
            return Ok(());
        };
        match entry.event.kind.as_str() {
            "segment.updated" => self.record_segment(records, writes, cell, number, entry),
            "segment.wrapped_up" => segments::record_wrap_up(records, writes, number, entry),
            "bot.resolved" => {
                segments::record_bot_outcome(records, writes, number, BotOutcome::Resolved, entry)
            }
            "bot.handed_off" => {
                segments::record_bot_outcome(records, writes, number, BotOutcome::HandedOff, entry)
            }
            TicketClock::EVENT => {
                let clock = TicketClock::from_event(&entry.event)
                    .map_err(|_| internal("the clock in a ticket's event is corrupt"))?;
                for wait in &clock.waits {
                    self.record_wait(records, writes, cell, number, entry, wait)?;
                }
                self.record_ticket(records, writes, number, entry, &clock)?;
                self.record_categories(records, writes, cell, &[number], entry.wall_ms)
            }
            "ticket.updated" => {
                record_spam(records, writes, cell, number, entry)?;
                self.record_categories(records, writes, cell, &[number], entry.wall_ms)
            }
            TICKET_ERASED => categories::record_erasure(records, writes, number, entry.wall_ms),
            "ticket.deleted" => {
                waits::record_deletion(records, writes, number, entry.wall_ms)?;
                tickets::record_deletion(records, writes, number, entry.wall_ms)
            }
            "survey.scored" if series.is_tickets() => {
                self.record_rating(records, writes, series, number, entry)?;
                self.record_categories(records, writes, cell, &[number], entry.wall_ms)
            }
            "survey.scored" => self.record_rating(records, writes, series, number, entry),
            "conversation.disposition_set" => {
                let names = [(Disposition, data.text("disposition"))];
                facts::update_all(records, writes, series, number, &names, entry.wall_ms, |_| {
                    true
                })?;
                facts::label_waits(records, writes, number, entry.wall_ms)
            }
            TOPIC_ERASED => erase_topic(records, writes, series, number, entry.wall_ms),
            _ => Ok(()),
        }
    }
}
