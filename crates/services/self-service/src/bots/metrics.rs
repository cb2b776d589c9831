//! The metrics of the turns that bots take on this node.

use platform::telemetry::metrics::{IntCounterVec, MetricDesc, MetricKind, Registry, register};

use crate::bots::stored::{Reason, Session};

const TURNS: MetricDesc = MetricDesc {
    name: "antiphon_bot_turns_total",
    kind: MetricKind::Counter,
    help: "Turns of bots by outcome: `replied`, `silent`, or the end of the dialogue as `resolved` \
           with a confirmation, `left` without one, `handed_off`, or handed off because the bot \
           `failed`.",
    labels: &["outcome"],
};

/// The metrics that the service adds to the node's registry.
pub const METRICS: &[MetricDesc] = &[TURNS, crate::bots::procedures::RUNS];

pub(crate) struct Metrics {
    turns: IntCounterVec,
}

impl Metrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let turns = TURNS.counter_vec();
        register(registry, &turns);
        Self { turns }
    }

    /// Counts a turn whose reply is committed.
    pub(crate) fn count_reply(&self) {
        self.turns.with_label_values(&["replied"]).inc();
    }

    /// Counts a turn that has committed only its session.
    pub(crate) fn count_without_reply(&self, session: &Session) {
        if !session.is_ending() {
            self.turns.with_label_values(&["silent"]).inc();
        }
    }

    /// Counts a dialogue whose end is committed.
    pub(crate) fn count_end(&self, reason: Reason) {
        let outcome = match reason {
            Reason::Resolved => "resolved",
            Reason::Idle => "left",
            Reason::BotFailed => "failed",
            _ => "handed_off",
        };
        self.turns.with_label_values(&[outcome]).inc();
    }
}
