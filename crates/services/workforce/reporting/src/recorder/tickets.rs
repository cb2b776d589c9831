//! Records a fact for each period in which a ticket was unresolved.
//!
//! Every event of a ticket describes its whole state, so the next event makes up for a lost one. A
//! period that was resolved keeps its names, whatever happens to the ticket afterward. A period also
//! has the wait for the first reply. The reply itself has another fact, which belongs to its author.

use proto_api::v1::Refusal;
use service_kit::{BusinessTime, FeedEvent, Snapshot, Transaction, named_hours, reply_target_ms};
use types::routing_config::RoutingConfig;

use super::targets::Times;
use super::{
    Data, TICKET_RESTATED, account_names, agent_names, business_time, capped, periods, queue_of,
};
use crate::Reporting;
use crate::facts::{self, FIRST_REPLY_INDEX, FactKey, Series};
use crate::stored::Fact;
use crate::v1::ReportGrouping::{self, Team};

const SERIES: Series = Series::Tickets;

/// One event of a ticket, with what its fact needs from elsewhere.
struct Update<'a> {
    data: Data<'a>,
    wall_ms: u64,
    time: BusinessTime,
    /// The target for the first reply.
    target_ms: u64,
    /// The last move to other opening hours. `time` applies only from then on.
    moved: Move,
}

/// A change of a ticket's queue or of its SLA hours. The default stands for none.
#[derive(Debug, Clone, Copy, Default)]
struct Move {
    wall_ms: u64,
    /// The business time for which staff had had the ticket by then.
    business_ms: u64,
}

impl Update<'_> {
    fn is_active(&self) -> bool {
        !matches!(self.data.text("status"), "resolved" | "merged")
    }

    fn created_ms(&self) -> u64 {
        self.data.number("createdWallMs").unwrap_or(self.wall_ms)
    }

    /// Returns when the ticket became the staff's work. Its time with a bot does not count.
    fn queued_ms(&self) -> u64 {
        self.data.number("handoffWallMs").unwrap_or_else(|| self.created_ms())
    }

    /// Returns true if the event starts another period after the `last` one.
    fn reopens(&self, last: &Fact) -> bool {
        // A resolution that is undone together with its reply did not happen.
        if self.data.flag("undoesResolution") {
            return false;
        }
        // One edit can reopen a ticket and resolve it again.
        let is_resolved_again =
            self.data.0.kind == "ticket.resolved" && last.ended_wall_ms < self.wall_ms;
        last.is_resolved && !last.is_spam && (self.is_active() || is_resolved_again)
    }

    fn apply(&self, fact: &mut Fact, index: u32, is_reply_counted: bool) {
        let data = self.data;
        if fact.opened_wall_ms == 0 {
            // An imported ticket joins the backlog with its age, and does not change the past.
            let is_new = index == 0 && !data.flag("imported");
            fact.opened_wall_ms = if is_new { self.created_ms() } else { self.wall_ms };
            let age_ms = fact.opened_wall_ms.saturating_sub(self.created_ms());
            fact.prior_age_s = capped(age_ms / 1_000).max(u32::from(data.flag("imported")));
        }
        fact.moved_wall_ms = self.moved.wall_ms;
        fact.moved_business_ms = self.moved.business_ms;
        let is_resolved = data.text("status") == "resolved";
        if self.is_active() {
            fact.ended_wall_ms = 0;
            fact.resolution_s = None;
            fact.business_resolution_s = 0;
        } else if fact.ended_wall_ms == 0 || (is_resolved && !fact.is_resolved) {
            let resolved_ms = data.number("resolvedWallMs").filter(|wall_ms| *wall_ms != 0);
            fact.ended_wall_ms = resolved_ms.unwrap_or(self.wall_ms).max(fact.opened_wall_ms);
        }
        fact.is_request = self.is_request();
        fact.is_resolved = is_resolved && fact.is_request;
        fact.is_spam = data.flag("spam");
        // An imported ticket has spent most of its time in another help desk.
        if !is_reply_counted && !data.flag("imported") {
            self.note_wait(fact);
        }
        if data.text("sla") == "breached" {
            fact.met_sla = Some(false);
        } else if self.is_active() {
            fact.met_sla = None;
        }
        if data.0.kind == "ticket.resolved" {
            self.note_resolution(fact);
        }
    }

    fn is_request(&self) -> bool {
        self.data.text("status") != "merged" && !self.data.flag("internal")
    }

    /// Returns the calendar and business times for which the staff had had the ticket at an instant.
    fn waited(&self, wall_ms: u64) -> Times {
        let calendar_ms = wall_ms.saturating_sub(self.queued_ms());
        Times {
            calendar_ms: capped(calendar_ms),
            business_ms: capped(self.business_ms(&self.time, wall_ms)),
        }
    }

    /// Returns the business time for which the staff had had the ticket at an instant, if `time` has
    /// applied since its last move.
    fn business_ms(&self, time: &BusinessTime, wall_ms: u64) -> u64 {
        let since_ms = time.between(self.moved.wall_ms.max(self.queued_ms()), wall_ms);
        (self.moved.business_ms + since_ms).min(wall_ms.saturating_sub(self.queued_ms()))
    }

    /// Takes over from the `last` period what a move must not erase: the business time so far, and a
    /// target that was missed. `previous` has the opening hours before this event.
    fn continue_from(&mut self, last: &Fact, previous: &BusinessTime) {
        // A move before the handoff is part of the bot's time.
        if last.moved_wall_ms > self.queued_ms() {
            self.moved = Move { wall_ms: last.moved_wall_ms, business_ms: last.moved_business_ms };
        }
        if self.data.flag("moved") {
            let business_ms = self.business_ms(previous, self.wall_ms);
            self.moved = Move { wall_ms: self.wall_ms, business_ms };
        }
        let is_overdue = last.due_wall_ms(false).is_some_and(|due_ms| due_ms < self.wall_ms);
        if is_overdue || last.business_met_service_level == Some(false) {
            self.target_ms = last.threshold_ms.into();
        }
    }

    /// Makes a period wait for the first reply, which the time before a move has brought closer.
    fn await_reply(&self, fact: &mut Fact) {
        let Move { wall_ms, business_ms } = self.moved;
        let missed_ms = fact.due_wall_ms(false).filter(|due_ms| *due_ms < wall_ms);
        fact.await_answer(&self.time, self.queued_ms(), self.target_ms);
        if wall_ms > self.queued_ms() {
            let due_ms = match self.target_ms.checked_sub(business_ms) {
                Some(left_ms) => self.time.after(wall_ms, left_ms),
                None => missed_ms.unwrap_or(wall_ms.saturating_sub(business_ms - self.target_ms)),
            };
            fact.business_due_ms = capped(due_ms.saturating_sub(fact.opened_wall_ms));
        }
    }

    /// Records in a period whether the ticket waits for its first reply.
    fn note_wait(&self, fact: &mut Fact) {
        if self.data.number("firstReplyWallMs").is_some() {
            fact.is_waiting = false;
            fact.met_service_level = None;
            fact.business_met_service_level = None;
        } else if self.data.flag("awaitsFirstReply") {
            self.await_reply(fact);
        } else if fact.is_waiting {
            fact.give_up_after(self.waited(self.wall_ms));
        }
    }

    /// Updates the fact of the first reply, which counts when its period does. Returns true if it has
    /// changed. A later change of the target or of the hours does not change the past.
    ///
    /// If an earlier period has `missed` the target, the reply only adds its time to that period.
    fn note_first_reply(
        &self,
        fact: &mut Fact,
        period_wall_ms: u64,
        missed: Option<&Fact>,
    ) -> bool {
        let replied_ms = self.data.number("firstReplyWallMs").filter(|_| self.is_request());
        if replied_ms.is_some() == fact.response_ms.is_some() {
            return false;
        }
        let opened_wall_ms = missed.map_or(period_wall_ms, |period| period.opened_wall_ms);
        // It stays empty if the reply was undone, or the ticket was merged.
        *fact = Fact { opened_wall_ms, ended_wall_ms: opened_wall_ms, ..Fact::default() };
        fact.is_spam = self.data.flag("spam");
        if let Some(waited) = replied_ms.map(|wall_ms| self.waited(wall_ms)) {
            if missed.is_none() {
                fact.await_answer(&self.time, self.queued_ms(), self.target_ms);
                fact.answer_after(waited);
            }
            fact.response_ms = Some(waited.calendar_ms);
            fact.business_response_ms = waited.business_ms;
        }
        true
    }

    fn note_resolution(&self, fact: &mut Fact) {
        let data = self.data;
        // Chats and spam would hide how long the other tickets take.
        let is_unanswered = !data.text("conversation").is_empty() && !data.flag("staffReplied");
        if data.flag("attended") || is_unanswered {
            return;
        }
        // Without an SLA policy, the first reply has the only target.
        let has_reply = data.number("firstReplyWallMs").is_some() && !data.flag("imported");
        if data.text("sla") == "met" || (data.text("sla").is_empty() && has_reply) {
            fact.met_sla = Some(true);
        }
        if fact.is_resolved && !data.flag("imported") {
            let queued_ms = self.queued_ms().min(self.wall_ms);
            fact.resolution_s = Some(capped((self.wall_ms - queued_ms) / 1_000));
            fact.business_resolution_s = capped(self.business_ms(&self.time, self.wall_ms) / 1_000);
        }
    }

    /// Brings an earlier period into line with the latest one. Returns true if it has changed.
    fn supersede(&self, fact: &mut Fact) -> bool {
        let before = *fact;
        fact.is_request = self.is_request();
        fact.is_spam = self.data.flag("spam");
        fact.resolution_s = None;
        fact.business_resolution_s = 0;
        fact.met_sla = None;
        // The ticket waits again, or has its reply, in the latest period.
        let is_answered_later =
            self.data.flag("awaitsFirstReply") || self.data.number("firstReplyWallMs").is_some();
        if is_answered_later && fact.business_met_service_level.is_none() {
            fact.met_service_level = None;
        }
        *fact != before
    }
}

/// Returns the opening hours of a ticket: those of its SLA, or else those of its queue.
fn hours_of(config: Option<&RoutingConfig>, sla_hours: &str, queue: &str) -> BusinessTime {
    let named = config.and_then(|config| named_hours(config, sla_hours));
    BusinessTime(named.or_else(|| business_time(config, queue).0))
}

/// Returns the names of a ticket's fact that belongs to an agent, who may be empty.
fn names_of<'a>(
    config: Option<&'a RoutingConfig>,
    data: Data<'a>,
    agent: &'a str,
) -> Vec<(ReportGrouping, &'a str)> {
    let mut names = account_names(config, data);
    names.push((Team, ""));
    names.extend(agent_names(config, agent));
    names
}

impl Reporting {
    /// Records a ticket under its assignee and its queue, and the channel and region of its account.
    pub(super) fn record_ticket(
        &self,
        records: &Snapshot,
        writes: &mut Transaction,
        number: u64,
        entry: &FeedEvent,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let config = self.context.cluster.routing_config();
        let config = config.as_deref();
        let user = self.staff.get(data.text("assignee"))?.map(|user| user.agent);
        let agent = user.as_deref().filter(|agent| !agent.is_empty());
        let agent = agent.unwrap_or(data.text("assignee"));
        let queue = queue_of(config, data, "queue");
        let names = names_of(config, data, agent);
        let sla_ms = data.number("firstReplyTargetMs");
        let mut update = Update {
            data,
            wall_ms: entry.wall_ms,
            time: hours_of(config, data.text("slaHours"), queue),
            target_ms: reply_target_ms(config, queue, None, sla_ms),
            moved: Move::default(),
        };
        let all = periods(records, writes, SERIES, number)?;
        if let Some(last) = all.last() {
            let previous_queue = queue_of(config, data, "previousQueue");
            let previous = hours_of(config, data.text("previousSlaHours"), previous_queue);
            update.continue_from(last, &previous);
        }
        // A ticket that was resolved before an import, or whose facts have expired, stays out.
        let is_milestone =
            matches!(entry.event.kind.as_str(), "ticket.created" | "ticket.resolved");
        if all.is_empty() && !update.is_active() && !is_milestone {
            return Ok(());
        }
        let index = all.last().map_or(0, |last| last.index + u32::from(update.reopens(last)));
        let index = index.min(FIRST_REPLY_INDEX - 1);
        let mut earlier = all.iter().filter(|fact| fact.index < index);
        let missed = earlier.find(|fact| fact.business_met_service_level.is_some());
        let is_reply_counted = missed.is_some();
        let keeps_names = !update.is_active()
            && all.last().is_some_and(|last| last.index == index && last.is_resolved);
        let names = if keeps_names { &[][..] } else { &names[..] };
        let mut changed = data.text("changed").split(',');
        let is_moved = changed.any(|field| ["assignee", "queue"].contains(&field));
        let has_new_names = !keeps_names && (is_moved || entry.event.kind == TICKET_RESTATED);
        let mut opened_ms = 0;
        let key = FactKey { series: SERIES, number, index };
        facts::update(records, writes, key, names, entry.wall_ms, |fact| {
            let before = *fact;
            update.apply(fact, index, is_reply_counted);
            opened_ms = fact.opened_wall_ms;
            has_new_names || *fact != before
        })?;
        if !data.flag("imported") {
            let author = Some(data.text("firstReplier")).filter(|author| !author.is_empty());
            let names = names_of(config, data, author.unwrap_or(agent));
            let key = FactKey { series: SERIES, number, index: FIRST_REPLY_INDEX };
            let change = |fact: &mut Fact| update.note_first_reply(fact, opened_ms, missed);
            facts::update(records, writes, key, &names, entry.wall_ms, change)?;
        }
        record_missed_reply(records, writes, number, index, entry.wall_ms)?;
        if index == 0 {
            return Ok(());
        }
        facts::update_all(records, writes, SERIES, number, &[], entry.wall_ms, |fact| {
            fact.index < index && update.supersede(fact)
        })
    }
}

/// Counts a first reply that missed its target against the SLA of the ticket's latest period. A queue
/// can have a shorter target than the SLA policy.
fn record_missed_reply(
    records: &Snapshot,
    writes: &mut Transaction,
    number: u64,
    index: u32,
    wall_ms: u64,
) -> Result<(), Refusal> {
    let all = facts::read(records, writes, SERIES, number)?;
    if all.iter().all(|fact| fact.business_met_service_level != Some(false)) {
        return Ok(());
    }
    let key = FactKey { series: SERIES, number, index };
    facts::update(records, writes, key, &[], wall_ms, |fact| {
        fact.met_sla.replace(false) != Some(false)
    })
}

/// Ends the open period of a ticket that was deleted. It still counts as created.
pub(super) fn record_deletion(
    records: &Snapshot,
    writes: &mut Transaction,
    number: u64,
    wall_ms: u64,
) -> Result<(), Refusal> {
    facts::update_all(records, writes, SERIES, number, &[], wall_ms, |fact| {
        let is_open = fact.ended_wall_ms == 0;
        if is_open {
            fact.is_waiting = false;
            fact.ended_wall_ms = wall_ms.max(fact.opened_wall_ms);
        }
        is_open
    })
}
