//! Records the segments of conversations.
//!
//! An event repeats what the transcript shows, so handling it twice is harmless. What the transcript
//! does not show stays as it was first recorded: whether the segment began as a live chat, whether a
//! reply was due, and when its customer left a message.
//!
//! Invariant: only a live segment has a target. Other customers wait on their ticket's clock.

use kit::{BusinessTime, FeedEvent, Snapshot, TOPIC_FACT, Transaction};
use proto_api::v1::Refusal;
use types::routing_config::ServiceLevelDefinition;

use super::targets::{Times, times};
use super::{Data, RATING_INDEX, business_time, capped, is_interruptible, load_permille, periods};
use crate::reporting::Reporting;
use crate::reporting::facts::{self, FactKey, Series};
use crate::reporting::measures::REPEAT_WINDOW_MS;
use crate::reporting::stored::{BotOutcome, Fact, HandoffReason};
use crate::reporting::v1::ReportGrouping::{Agent, Channel, Queue, Region, Site, Team, Topic};

const SERIES: Series = Series::Conversations;

/// One `segment.updated`, with what its fact needs from elsewhere.
struct Update<'a> {
    data: Data<'a>,
    wall_ms: u64,
    time: &'a BusinessTime,
    /// The earlier segments of the conversation.
    earlier: &'a [Fact],
}

impl Update<'_> {
    fn apply(&self, fact: &mut Fact) {
        if fact.opened_wall_ms == 0 {
            self.start(fact);
        }
        let is_undecided = is_undecided(fact);
        self.note_handling(fact);
        let outcome = self.data.text("outcome");
        if !outcome.is_empty() {
            self.end(fact, outcome);
        }
        if is_undecided {
            self.decide(fact);
        }
        // The first message or the ticket chose another queue, so the visit to this one does not count.
        let has_result = fact.is_answered || fact.met_service_level.is_some();
        if outcome == "classified" || (outcome == "routed" && !has_result) {
            fact.is_offered = false;
            fact.met_service_level = None;
            fact.business_met_service_level = None;
        }
    }

    /// Returns true if the segment takes the place of a first visit that does not count.
    fn replaces_first(&self) -> bool {
        matches!(self.data.text("origin"), "classified" | "routed")
            && self.earlier.last().is_some_and(|before| before.is_first && !before.is_offered)
    }

    fn start(&self, fact: &mut Fact) {
        let data = self.data;
        let is_requested = !data.flag("noReplyDue");
        let started_ms = data.number("startedWallMs").filter(|wall_ms| *wall_ms != 0);
        fact.opened_wall_ms = started_ms.unwrap_or(self.wall_ms);
        fact.is_asynchronous = data.flag("asynchronous");
        fact.is_call = data.flag("call");
        fact.is_first = match data.text("origin") {
            "opened" => is_requested,
            _ => self.replaces_first(),
        };
        fact.follows_agent = self.earlier.iter().any(|before| before.is_answered);
        fact.is_spam |= self.earlier.iter().any(|before| before.is_spam);
        fact.is_offered = is_requested && data.number("segment") != Some(0);
        if data.number("segment") == Some(0) {
            fact.set_bot_outcome(BotOutcome::Open);
        }
        let has_target = fact.is_offered && !fact.is_asynchronous;
        if let Some(threshold_ms) = data.number("thresholdMs").filter(|_| has_target) {
            fact.await_answer(self.time, threshold_ms);
        }
    }

    fn note_handling(&self, fact: &mut Fact) {
        let data = self.data;
        let started_ms = fact.opened_wall_ms;
        let wait_ms = data.number("waitMs");
        if let Some(ms) = wait_ms.filter(|_| !fact.is_left_message && !fact.is_answered) {
            let waited = times(self.time, started_ms, ms);
            fact.wait_ms = waited.calendar_ms;
            fact.business_wait_ms = waited.business_ms;
        }
        if data.flag("leftMessage") {
            fact.is_left_message = true;
            fact.is_asynchronous = true;
        }
        // A supervisor who is no agent answers by replying.
        if !data.text("agent").is_empty() || data.number("replyMs").is_some() {
            let accepted_ms = started_ms + wait_ms.unwrap_or_default();
            let reply = data.number("replyMs").map(|ms| times(self.time, accepted_ms, ms));
            fact.is_answered = true;
            fact.reply_ms = reply.map(|reply| reply.calendar_ms);
            fact.business_reply_ms = reply.map_or(0, |reply| reply.business_ms);
        }
        if let Some((since_start_ms, ms)) =
            data.number("responseMs").zip(data.number("firstResponseMs"))
        {
            let queued_ms = (started_ms + since_start_ms).saturating_sub(ms);
            // Cell time can stand still while a mail waits. Its ticket uses the wall clock too.
            let ms = if fact.is_asynchronous {
                ms.max(self.wall_ms.saturating_sub(queued_ms))
            } else {
                ms
            };
            note_first_response(fact, self.earlier, times(self.time, queued_ms, ms));
        }
    }

    fn end(&self, fact: &mut Fact, outcome: &str) {
        let data = self.data;
        fact.ended_wall_ms = self.wall_ms.max(fact.opened_wall_ms);
        fact.is_waiting = false;
        fact.is_abandoned = outcome == "abandoned" && !fact.is_answered;
        fact.is_transferred = outcome == "transferred" && fact.is_answered;
        if data.number("segment") == Some(0) {
            end_with_bot(fact, data.flag("last"));
        }
        let handle_ms = capped(data.number("handleMs").unwrap_or_default());
        fact.handle_ms = handle_ms.saturating_add(fact.wrap_up_ms);
    }

    /// Records whether the segment has met its target, once that is known.
    fn decide(&self, fact: &mut Fact) {
        let data = self.data;
        let started_ms = fact.opened_wall_ms;
        if fact.is_left_message || fact.is_answered || fact.is_abandoned {
            self.decide_live(fact);
        } else if let Some(ms) = data.number("durationMs") {
            fact.give_up_after(times(self.time, started_ms, ms));
        }
    }

    fn decide_live(&self, fact: &mut Fact) {
        let mut definitions = ServiceLevelDefinition::ALL.into_iter();
        let number = self.data.number("definition");
        let definition = definitions.find(|known| Some(known.number().into()) == number);
        let threshold_ms = u64::from(fact.threshold_ms);
        let is_short = self.data.flag("shortAbandon");
        let meets = |fact: &Fact| fact.meets(threshold_ms, definition?, is_short);
        // A customer whose whole wait was outside the opening hours could not be answered.
        let was_closed = !fact.is_answered && fact.business_wait_ms == 0 && fact.wait_ms != 0;
        fact.is_waiting = false;
        fact.met_service_level = meets(fact);
        let in_business_time = Fact { wait_ms: fact.business_wait_ms, ..*fact };
        fact.business_met_service_level = meets(&in_business_time).filter(|_| !was_closed);
    }
}

/// Returns true if a segment has a target, and it is not yet known whether it meets that.
fn is_undecided(fact: &Fact) -> bool {
    fact.threshold_ms != 0 && fact.ended_wall_ms == 0 && fact.met_service_level.is_none()
}

/// Records the conversation's first response in a segment, unless there was one or none was due.
fn note_first_response(fact: &mut Fact, earlier: &[Fact], response: Times) {
    let has_response = earlier.iter().chain([&*fact]).any(|one| one.response_ms.is_some());
    if fact.is_offered && !has_response {
        fact.response_ms = Some(response.calendar_ms);
        fact.business_response_ms = response.business_ms;
    }
}

/// Ends a segment whose own end was lost, because the next one has started.
fn end_unreported(fact: &mut Fact, wall_ms: u64) {
    fact.is_waiting = false;
    fact.ended_wall_ms = wall_ms.max(fact.opened_wall_ms);
    if fact.index == 0 {
        end_with_bot(fact, false);
    }
}

/// Gives a bot's segment the outcome that the engine can tell. Only the bot's own event, which
/// [`record_bot_outcome`] handles, makes it a resolution.
fn end_with_bot(fact: &mut Fact, is_last: bool) {
    if matches!(fact.bot_outcome(), BotOutcome::Unspecified | BotOutcome::Open) {
        fact.set_bot_outcome(if is_last { BotOutcome::Left } else { BotOutcome::HandedOff });
    }
}

/// Handles `bot.resolved` and `bot.handed_off`, which commit together with the end of the segment.
pub(super) fn record_bot_outcome(
    records: &Snapshot,
    writes: &mut Transaction,
    number: u64,
    outcome: BotOutcome,
    entry: &FeedEvent,
) -> Result<(), Refusal> {
    let reason = Data(&entry.event).text("reason").to_ascii_uppercase();
    let reason = HandoffReason::from_str_name(&format!("HANDOFF_REASON_{reason}"));
    let key = FactKey { series: SERIES, number, index: 0 };
    facts::update(records, writes, key, &[], entry.wall_ms, |fact| {
        fact.set_bot_outcome(outcome);
        fact.set_handoff_reason(reason.unwrap_or_default());
        fact.opened_wall_ms != 0
    })
}

impl Reporting {
    /// Handles `segment.updated`.
    pub(super) fn record_segment(
        &self,
        records: &Snapshot,
        writes: &mut Transaction,
        cell: u32,
        number: u64,
        entry: &FeedEvent,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let config = self.context.cluster.routing_config();
        let config = config.as_deref();
        let index = capped(data.number("segment").unwrap_or(1)).min(RATING_INDEX - 1);
        let [queue, agent, channel] = ["queue", "agent", "channel"].map(|name| data.text(name));
        let mut earlier = periods(records, writes, SERIES, number)?;
        let is_new = earlier.iter().all(|fact| fact.index != index);
        earlier.retain(|fact| fact.index < index);
        let update = Update {
            data,
            wall_ms: entry.wall_ms,
            time: &business_time(config, queue),
            earlier: &earlier,
        };
        let mut names = vec![(Channel, channel), (Region, data.text("region"))];
        names.extend((index != 0).then_some((Queue, queue)));
        if !agent.is_empty() {
            let site = [data.text("agentSite"), data.text("region")];
            let site = site.into_iter().find(|site| !site.is_empty()).unwrap_or_default();
            names.extend([(Agent, agent), (Team, data.text("team")), (Site, site)]);
        } else if is_new {
            names.push((Site, data.text("region")));
        }
        let topic = data.text(TOPIC_FACT);
        names.extend((!topic.is_empty()).then_some((Topic, topic)));
        let key = FactKey { series: SERIES, number, index };
        facts::update(records, writes, key, &names, entry.wall_ms, |fact| {
            update.apply(fact);
            fact.is_interruptible = config.is_some_and(|config| is_interruptible(config, channel));
            let load = config.and_then(|config| load_permille(config, agent, channel));
            fact.load_permille = load.unwrap_or_default();
            true
        })?;
        let replaces_first = update.replaces_first();
        if replaces_first || earlier.iter().any(|fact| fact.ended_wall_ms == 0) {
            facts::update_all(records, writes, SERIES, number, &[], entry.wall_ms, |fact| {
                if fact.index < index && fact.ended_wall_ms == 0 {
                    end_unreported(fact, entry.wall_ms);
                }
                fact.is_first &= !(replaces_first && fact.index + 1 == index);
                fact.index < index
            })?;
        }
        if !topic.is_empty() {
            facts::label_waits(records, writes, number, entry.wall_ms)?;
        }
        record_return(records, writes, cell, entry)
    }
}

/// Marks the customer's previous conversation as repeated, if they have returned soon after it.
fn record_return(
    records: &Snapshot,
    writes: &mut Transaction,
    cell: u32,
    entry: &FeedEvent,
) -> Result<(), Refusal> {
    let data = Data(&entry.event);
    let previous = Series::locate(data.text("previous"));
    let previous = previous.filter(|location| location.1 == cell && !data.flag("noReplyDue"));
    let Some((series, _, number)) = previous else {
        return Ok(());
    };
    let segments = periods(records, writes, series, number)?;
    let ended_ms = segments.last().map_or(0, |last| last.ended_wall_ms);
    let opened_ms = data.number("startedWallMs").unwrap_or(entry.wall_ms);
    // A conversation that is still open is about something else.
    if ended_ms == 0 || opened_ms > ended_ms + REPEAT_WINDOW_MS {
        return Ok(());
    }
    facts::update_all(records, writes, series, number, &[], entry.wall_ms, |fact| {
        fact.is_answered && !std::mem::replace(&mut fact.is_repeated, true)
    })
}

/// Handles `segment.wrapped_up`.
pub(super) fn record_wrap_up(
    records: &Snapshot,
    writes: &mut Transaction,
    number: u64,
    entry: &FeedEvent,
) -> Result<(), Refusal> {
    let wrap_up_ms = capped(Data(&entry.event).number("wrapUpMs").unwrap_or_default());
    // A wrap-up starts when its segment ends.
    let started_ms = entry.wall_ms.saturating_sub(wrap_up_ms.into());
    let segments = periods(records, writes, SERIES, number)?;
    let handled = segments.iter().filter(|fact| fact.is_answered && fact.ended_wall_ms != 0);
    let Some(own) = handled.min_by_key(|fact| fact.ended_wall_ms.abs_diff(started_ms)) else {
        return Ok(());
    };
    let key = FactKey { series: SERIES, number, index: own.index };
    facts::update(records, writes, key, &[], entry.wall_ms, |fact| {
        fact.handle_ms = fact.handle_ms.saturating_sub(fact.wrap_up_ms).saturating_add(wrap_up_ms);
        fact.wrap_up_ms = wrap_up_ms;
        true
    })
}
