//! Logs and counts the alarms that a cell's state machine raises for operators.
//!
//! Each alarm is reported once, with a suggested next step, by the node that led in the term in
//! which the entry was proposed. Followers and log replay report nothing. The `acd` crate detects
//! the conditions, and ongoing conditions appear in the real-time statistics instead.

use std::sync::atomic::{AtomicU64, Ordering};

use acd::event::{Alarm, Event};
use acd::matching::routing_decisions::RoutingMethod;
use platform::telemetry::metrics::IntCounter;
use types::ids::CellId;

/// The alarm kinds, as they appear in the metric's `kind` label.
const KINDS: [&str; 6] = [
    "leader_unstable",
    "offers_expiring",
    "no_eligible_agents",
    "defect",
    "quarantined",
    "attribute_unknown",
];
/// Index in `KINDS` of the alarm for an undeclared customer attribute. A misconfigured client can
/// trigger it for every customer, so only its 1st, 2nd, 4th, 8th and so on occurrences are logged.
const CUSTOMER_TRIGGERED_KIND: usize = 5;

/// Alarm counters for one cell on this node.
#[derive(Debug)]
pub(crate) struct Alarms {
    /// The most recent term in which this node was the leader, or 0 if it never was.
    term: AtomicU64,
    counts: [IntCounter; KINDS.len()],
}

impl Default for Alarms {
    fn default() -> Self {
        Self {
            term: AtomicU64::new(0),
            counts: KINDS.map(|_| crate::actors::metrics::ALARMS.counter()),
        }
    }
}

/// The log message for an alarm.
struct AlarmMessage {
    /// The alarm's index in `KINDS`.
    kind: usize,
    description: String,
    next_step: String,
}

impl Alarms {
    /// Records that this node leads in `term`, so that it reports the alarms from that term's
    /// entries.
    pub(crate) fn set_leader_term(&self, term: u64) {
        self.term.store(term, Ordering::Relaxed);
    }

    /// Logs and counts the alarms among the events of an entry, if this node led in the entry's
    /// `term`.
    pub(crate) fn report(&self, cell: CellId, term: u64, events: &[Event]) {
        if term != self.term.load(Ordering::Relaxed) {
            return;
        }
        for message in events.iter().filter_map(alarm_message) {
            let count = &self.counts[message.kind];
            count.inc();
            if message.kind == CUSTOMER_TRIGGERED_KIND && !count.get().is_power_of_two() {
                continue;
            }
            let (kind, next) = (KINDS[message.kind], message.next_step);
            tracing::warn!(cell = cell.name(), kind, next, "{}", message.description);
        }
    }

    /// Returns the alarm counts by kind since startup.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        KINDS.into_iter().zip(self.counts.iter().map(IntCounter::get))
    }
}

fn alarm_message(event: &Event) -> Option<AlarmMessage> {
    let (kind, description, next_step) = match event {
        Event::Alarm(Alarm::LeaderUnstable { starts }) => (
            0,
            format!(
                "the cell's leader changed {starts} times within a few minutes; each change \
                 briefly interrupts service"
            ),
            "run `antiphon status` and look for a node with a stalling disk, CPU or network"
                .to_owned(),
        ),
        Event::Alarm(Alarm::OfferExpirySpike { queue, expired, ended }) => (
            1,
            format!(
                "{expired} of the last {ended} offers in queue {queue} were not answered; missed \
                 offers do not change agent status until the rate recovers"
            ),
            "check that agent clients display offers, and run `antiphon agent list`".to_owned(),
        ),
        Event::Alarm(Alarm::NoEligibleAgents { queue }) => (
            2,
            format!(
                "no agent in the routing configuration is eligible for queue {queue} at any overflow level"
            ),
            "run `antiphon routing show`, then relax the queue's requirements or give agents the \
             required skills"
                .to_owned(),
        ),
        Event::Alarm(Alarm::Defect { index }) => (
            3,
            format!(
                "the command at log index {index} triggered a bug and was refused; nothing else is affected"
            ),
            "run `antiphon support-bundle` and send the result to the maintainers".to_owned(),
        ),
        Event::Quarantined { conversation, index } => (
            4,
            format!(
                "conversation {conversation} triggered a bug at log index {index} and was \
                 quarantined; its transcript and queue position are preserved"
            ),
            format!("antiphon conversation unquarantine {conversation} --reason TEXT"),
        ),
        Event::RoutingDecided { conversation, decision }
            if decision.method == RoutingMethod::UnknownDetailsDropped =>
        {
            return Some(unknown_attribute_message(*conversation));
        }
        _ => return None,
    };
    Some(AlarmMessage { kind, description, next_step })
}

/// Builds the alarm for a customer attribute that the routing configuration does not declare. It
/// omits the attribute's name, which only users with access to the conversation may see.
fn unknown_attribute_message(conversation: types::ids::ConversationId) -> AlarmMessage {
    AlarmMessage {
        kind: CUSTOMER_TRIGGERED_KIND,
        description: format!(
            "conversation {conversation} was opened without a customer attribute that its \
             client sent but the routing configuration does not declare; no intake rule can \
             match the attribute"
        ),
        next_step: format!(
            "run `antiphon conversation explain {conversation}` to see the attribute, then \
             declare it in the routing configuration or change the client"
        ),
    }
}

#[cfg(test)]
mod tests {
    use acd::command::{Command, Entry, LeaderStarted};
    use acd::matching::routing_decisions::RoutingDecision;
    use ports::{LogPosition, StateMachine};
    use types::ids::{CellTime, ConversationId, LogIndex, RoutingConfigVersion};

    use super::*;
    use crate::actors::{CellReplica, ReplicaView, replica};

    /// Applies three leader changes within a minute, the last in term 3.
    fn apply_leader_changes(machine: &mut CellReplica) {
        for term in 1..=3 {
            let started = LeaderStarted {
                wall_ms: 1_700_000_000_000,
                without_leader_ms: 500,
                after_restart_of_all: false,
            };
            let entry = Entry {
                at: CellTime(term * 1_000),
                wall_ms: 1_700_000_000_000,
                command: Command::LeaderStarted(started),
                txn: None,
            };
            let payload = codec::cell::encode_entry(&entry);
            let reply = machine.apply(LogPosition { index: term, term }, &payload);
            reply.expect("a leader's first entry is never refused");
        }
    }

    /// Returns `count` routing decisions for customers with an attribute that the routing
    /// configuration does not declare.
    fn unknown_attribute_events(count: u64) -> Vec<Event> {
        let receipt = RoutingDecision {
            index: LogIndex(7),
            at: CellTime(0),
            config_version: RoutingConfigVersion(1),
            overflow_steps: 0,
            waited_ms: 0,
            candidates: 0,
            considered: Vec::new(),
            chosen: None,
            method: RoutingMethod::UnknownDetailsDropped,
            excluded: Vec::new(),
            excluded_more: 0,
            declined: None,
            outcome: None,
            directive: None,
            selection: None,
        };
        let receipt = std::sync::Arc::new(receipt);
        let conversation = |index| ConversationId { cell: CellId(1), index: LogIndex(index) };
        let decided = |index| Event::RoutingDecided {
            conversation: conversation(index),
            decision: receipt.clone(),
        };
        (1..=count).map(decided).collect()
    }

    #[test]
    fn every_unknown_attribute_alarm_is_counted() {
        let alarms = Alarms::default();
        alarms.set_leader_term(2);
        alarms.report(CellId(1), 2, &unknown_attribute_events(5));
        let counted = alarms.counts().find(|(_, count)| *count > 0);
        assert_eq!(counted, Some(("attribute_unknown", 5)));
    }

    fn counted(view: &ReplicaView) -> Vec<(&'static str, u64)> {
        view.alarm_counts().into_iter().filter(|(_, count)| *count > 0).collect()
    }

    #[test]
    fn only_the_leader_reports_an_alarm() {
        let cell = CellId(1);
        let (mut leader, its_view) = replica(cell, platform::TimerClock::default());
        its_view.shared.alarms.set_leader_term(3);
        apply_leader_changes(&mut leader);
        assert_eq!(counted(&its_view), [("leader_unstable", 1)]);
        let (mut follower, its_view) = replica(cell, platform::TimerClock::default());
        its_view.shared.alarms.set_leader_term(2);
        apply_leader_changes(&mut follower);
        assert!(counted(&its_view).is_empty());
    }
}
