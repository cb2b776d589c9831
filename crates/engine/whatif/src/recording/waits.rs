//! The waits on the tickets' clocks, read from the same events as in the reports.
//!
//! Invariant: the ticket decides every deadline and every actual result. Only waits that began in
//! the recorded period are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use records::{FeedEvent, Records, try_read};
use ticket_clock::{ReplyWait, TicketClock, WaitState};
use types::ids::QueueId;

use super::DeadlineResult;

/// The latest description of a wait.
#[derive(Debug)]
pub(super) struct RecordedWait {
    pub(super) wait: ReplyWait,
    queue: QueueId,
    is_spam: bool,
    /// It continues the wait of a missed chat or call, which has its own result.
    is_left_message: bool,
}

impl RecordedWait {
    fn is_overdue(&self, now_ms: u64) -> bool {
        self.wait.state == WaitState::Waiting && (1..now_ms).contains(&self.wait.due_wall_ms)
    }

    /// Returns the result at `now_ms`, if the wait counts. The warm-up begins at `start_wall_ms`.
    pub(super) fn result(&self, start_wall_ms: u64, now_ms: u64) -> Option<DeadlineResult> {
        if self.is_spam || self.is_left_message {
            return None;
        }
        let wait = &self.wait;
        let is_met = !self.is_overdue(now_ms) && wait.is_met()?;
        // A clock that has stopped in time may have no deadline, but shows the time that was left.
        let due_wall_ms = if is_met {
            let left_ms = wait.target_ms.saturating_sub(wait.waited.business_ms);
            wait.due_wall_ms.max(wait.ended_wall_ms + left_ms)
        } else {
            wait.due_wall_ms.min(wait.ended_wall_ms.saturating_sub(1))
        };
        Some(DeadlineResult {
            at_ms: wait.since_wall_ms - start_wall_ms,
            queue: self.queue.clone(),
            due_wall_ms,
            replied_wall_ms: (wait.state == WaitState::Answered).then_some(wait.ended_wall_ms),
            customer: None,
        })
    }
}

/// The waits of one cell's tickets.
#[derive(Debug, Default)]
pub(super) struct TicketWaits {
    /// The sequence number of the last event that was read.
    cursor: u64,
    /// The waits by their ticket's ID and their number.
    waits: BTreeMap<(String, u32), RecordedWait>,
    /// The live conversations whose customers abandoned or left a message.
    missed: BTreeSet<String>,
    /// Whether any ticket has reported its clock.
    pub(super) has_clocks: bool,
    /// Why an event could not be read, if one could not.
    pub(super) failure: Option<String>,
}

impl TicketWaits {
    pub(super) fn all(&self) -> impl Iterator<Item = &RecordedWait> {
        self.waits.values()
    }

    /// Reads the events that were appended since the last call.
    pub(super) fn follow(&mut self, records: &Records, period: &Range<u64>) {
        let cursor = std::mem::replace(&mut self.cursor, *records.feed_range().end());
        if cursor >= self.cursor {
            return;
        }
        let read = try_read(|| {
            for entry in records.events_after(cursor) {
                self.observe(&entry, period);
            }
        });
        if let Err(error) = read {
            self.failure = Some(error.to_string());
        }
    }

    fn of_ticket(&mut self, ticket: &str) -> impl Iterator<Item = &mut RecordedWait> {
        let keys = (ticket.to_owned(), 0)..=(ticket.to_owned(), u32::MAX);
        self.waits.range_mut(keys).map(|(_, recorded)| recorded)
    }

    fn observe(&mut self, entry: &FeedEvent, period: &Range<u64>) {
        match entry.event.kind.as_str() {
            TicketClock::EVENT => match TicketClock::from_event(&entry.event) {
                Ok(clock) => self.on_clock(entry, clock, period),
                Err(error) => self.failure = Some(error.to_string()),
            },
            "segment.updated" if period.contains(&entry.wall_ms) && is_missed(entry) => {
                self.missed.insert(entry.event.subject.clone());
            }
            "ticket.deleted" => {
                let waits = self.of_ticket(&entry.event.subject);
                for recorded in waits.filter(|one| one.wait.state == WaitState::Waiting) {
                    recorded.wait.is_breached = recorded.is_overdue(entry.wall_ms);
                    recorded.wait.state = WaitState::Dropped;
                }
            }
            _ => {}
        }
    }

    fn on_clock(&mut self, entry: &FeedEvent, clock: TicketClock, period: &Range<u64>) {
        let event = &entry.event;
        let is_spam = fact(entry, "spam").is_some();
        self.has_clocks = true;
        for recorded in self.of_ticket(&event.subject) {
            recorded.is_spam = is_spam;
        }
        for wait in clock.waits {
            let key = (event.subject.clone(), wait.number);
            let previous = self.waits.get(&(event.subject.clone(), wait.number.saturating_sub(1)));
            let is_left_message = self.missed.contains(&wait.conversation_id)
                && previous.is_none_or(|one| one.wait.conversation_id != wait.conversation_id);
            let queue = match self.waits.remove(&key) {
                // A wait that has ended stays in its queue when the ticket moves.
                Some(known) if wait.ended_wall_ms != 0 && known.wait == wait => Some(known.queue),
                _ => fact(entry, "queue").and_then(|name| name.parse().ok()),
            };
            if let Some(queue) = queue.filter(|_| period.contains(&wait.since_wall_ms)) {
                self.waits.insert(key, RecordedWait { wait, queue, is_spam, is_left_message });
            }
        }
    }
}

fn fact<'a>(entry: &'a FeedEvent, name: &str) -> Option<&'a str> {
    entry.event.data.iter().find(|fact| fact.0 == name).map(|fact| fact.1.as_str())
}

fn is_missed(segment: &FeedEvent) -> bool {
    fact(segment, "leftMessage").is_some() || fact(segment, "outcome") == Some("abandoned")
}
