//! Records a fact for each time that a ticket's customer waits for a reply, outside a live chat.
//!
//! Invariant: the start, the deadline, the business time and the result of a wait are copied from the
//! ticket's clock. Each event describes a whole wait, so the next event makes up for a lost one.

use kit::{FeedEvent, Snapshot, Transaction, account_config};
use proto_api::v1::Refusal;
use ticket_clock::{ReplyWait, WaitState};

use super::{Data, capped, is_interruptible, periods, ticket_names};
use crate::reporting::Reporting;
use crate::reporting::facts::{self, FactKey, INDEX_MAX, Series};
use crate::reporting::stored::Fact;
use crate::reporting::v1::ReportGrouping::{Disposition, Topic};

const SERIES: Series = Series::Waits;

/// Returns a new wait, with the flags that keep it from repeating what another fact counts.
///
/// `segments` are those of the conversation in which the customer wrote.
fn begin(segments: &[Fact], previous: Option<&Fact>, is_interruptible: bool) -> Fact {
    let follows_reply = segments.first().zip(previous).is_some_and(|(first, previous)| {
        previous.is_answered && first.opened_wall_ms <= previous.ended_wall_ms
    });
    // All turns of a messenger conversation are one piece of work, as in a live chat.
    let follows_agent = follows_reply && !is_interruptible;
    let was_live = segments.iter().any(|one| !one.is_asynchronous || one.is_left_message);
    let was_missed = segments.iter().any(|one| one.is_left_message || one.is_abandoned);
    Fact {
        is_asynchronous: true,
        is_interruptible,
        follows_agent,
        is_offered: !was_live && !follows_agent,
        is_left_message: was_missed && !follows_agent,
        is_call: segments.iter().any(|one| one.is_call),
        ..Fact::default()
    }
}

/// Copies a wait from the ticket's clock.
fn copy(fact: &mut Fact, wait: &ReplyWait) {
    fact.opened_wall_ms = wait.since_wall_ms;
    fact.ended_wall_ms = wait.ended_wall_ms;
    fact.is_waiting = wait.state == WaitState::Waiting;
    fact.is_answered = wait.state == WaitState::Answered;
    fact.threshold_ms = capped(wait.target_ms);
    fact.business_due_ms = match wait.due_wall_ms {
        0 => fact.threshold_ms,
        due_wall_ms => capped(due_wall_ms.saturating_sub(wait.since_wall_ms)),
    };
    fact.met_service_level = wait.is_met().filter(|_| !fact.is_waiting);
    fact.business_met_service_level = fact.met_service_level;
    fact.response_ms = fact.is_answered.then_some(capped(wait.waited.calendar_ms));
    fact.business_response_ms = capped(wait.waited.business_ms).min(fact.response_ms());
}

impl Reporting {
    /// Records a wait under the author of its reply, or else under the ticket's assignee. A wait
    /// that has ended keeps its names.
    pub(super) fn record_wait(
        &self,
        records: &Snapshot,
        writes: &mut Transaction,
        cell: u32,
        number: u64,
        entry: &FeedEvent,
        wait: &ReplyWait,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let key = FactKey { series: SERIES, number, index: wait.number.min(INDEX_MAX) };
        if wait.state == WaitState::Retracted {
            let retract = |fact: &mut Fact| std::mem::take(fact).opened_wall_ms != 0;
            let labels = [(Topic, ""), (Disposition, "")];
            return facts::update(records, writes, key, &labels, entry.wall_ms, retract);
        }
        let config = self.context.cluster.routing_config();
        let config = config.as_deref();
        let agent = if wait.state == WaitState::Answered {
            wait.replier.clone()
        } else {
            self.assignee_name(data)?
        };
        let is_mail = config.is_some_and(|config| {
            account_config(config, data.text("account"))
                .is_some_and(|account| is_interruptible(config, account.channel.as_str()))
        });
        let segments = match Series::locate(&wait.conversation_id) {
            Some((series, home, number)) if home == cell => {
                periods(records, writes, series, number)?
            }
            _ => Vec::new(),
        };
        let (previous, previous_agent) = facts::preceding(records, writes, key)?.unzip();
        let names = ticket_names(config, data, &agent);
        // An erasure follows the link to the copies of a topic, so only one ticket can have them.
        let can_link = segments.iter().all(|one| [0, number].contains(&one.linked_number));
        let mut linked = None;
        facts::update(records, writes, key, &names, entry.wall_ms, |fact| {
            let before = *fact;
            if fact.opened_wall_ms == 0 {
                *fact = begin(&segments, previous.as_ref(), is_mail);
                linked = segments.first().filter(|_| can_link).map(|first| first.number);
                fact.linked_number = linked.unwrap_or_default();
                // The other help desk has received a message that came with an import.
                fact.is_offered &= !(data.flag("imported") && data.flag("restated"));
            }
            fact.is_repeated = fact.follows_agent && previous_agent.as_ref() == Some(&agent);
            // An imported ticket has spent most of its time in another help desk.
            fact.is_first = wait.is_first && !data.flag("imported");
            fact.is_spam = data.flag("spam");
            copy(fact, wait);
            fact.ended_wall_ms == 0 || *fact != before
        })?;
        let Some(conversation) = linked else {
            return Ok(());
        };
        let link = |fact: &mut Fact| std::mem::replace(&mut fact.linked_number, number) != number;
        let wall_ms = entry.wall_ms;
        facts::update_all(
            records,
            writes,
            Series::Conversations,
            conversation,
            &[],
            wall_ms,
            link,
        )?;
        facts::label_waits(records, writes, conversation, wall_ms)
    }
}

/// Ends the wait of a ticket that was deleted. It counts only if it was already late.
pub(super) fn record_deletion(
    records: &Snapshot,
    writes: &mut Transaction,
    number: u64,
    wall_ms: u64,
) -> Result<(), Refusal> {
    facts::update_all(records, writes, SERIES, number, &[], wall_ms, |fact| {
        let was_waiting = fact.is_waiting;
        if was_waiting {
            let is_missed = fact.due_wall_ms(false).is_some_and(|due_ms| due_ms < wall_ms);
            fact.met_service_level = is_missed.then_some(false);
            fact.business_met_service_level = fact.met_service_level;
            fact.is_waiting = false;
            fact.ended_wall_ms = wall_ms.max(fact.opened_wall_ms);
        }
        was_waiting
    })
}
