//! Metric definitions for a cell's actors and alarms.
//!
//! Values are read at scrape time, so they add no cost to message handling. The `server` crate
//! serves the metrics endpoint, and `acd` derives the contact center statistics from the log.

use platform::telemetry::metrics::{MetricDesc, MetricKind};

/// The number of running actors.
pub const ACTORS: MetricDesc = MetricDesc {
    name: "antiphon_actors",
    kind: MetricKind::Gauge,
    help: "Number of conversations with a running actor on this node.",
    labels: &["cell"],
};
/// The number of actor panics.
pub const ACTOR_FAILURES: MetricDesc = MetricDesc {
    name: "antiphon_actor_failures_total",
    kind: MetricKind::Counter,
    help: "Number of actor panics. Each one affects only the streams of its own conversation.",
    labels: &["cell"],
};
/// The fraction of actors with pending messages.
pub const BUSY_RATIO: MetricDesc = MetricDesc {
    name: "antiphon_actor_busy_ratio",
    kind: MetricKind::Gauge,
    help: "Fraction of actors that currently have a message in their mailbox. A value that stays near \
     1 means that the actors cannot keep up.",
    labels: &["cell"],
};
/// The number of messages in actor mailboxes.
pub const MAILBOX_DEPTH: MetricDesc = MetricDesc {
    name: "antiphon_actor_mailbox_depth",
    kind: MetricKind::Gauge,
    help: "Messages waiting in actor mailboxes: the total over all actors (sum) and the depth of the \
     fullest mailbox (max, at most 256).",
    labels: &["cell", "stat"],
};

/// The number of commands that are waiting to commit.
pub const BACKLOG: MetricDesc = MetricDesc {
    name: "antiphon_command_backlog",
    kind: MetricKind::Gauge,
    help: "Messages and other conversation commands that the cell's leader has accepted but not yet \
     committed. From 2,048, the cell is overloaded and refuses new conversations.",
    labels: &["cell"],
};
/// The number of new conversations that were refused because of overload.
pub const OPENS_SHED: MetricDesc = MetricDesc {
    name: "antiphon_overload_refusals_total",
    kind: MetricKind::Counter,
    help: "New conversations that were refused because the cell was overloaded.",
    labels: &["cell"],
};

/// The number of alarms that need an operator's attention.
pub const ALARMS: MetricDesc = MetricDesc {
    name: "antiphon_alarms_total",
    kind: MetricKind::Counter,
    help: "Alarms raised by cells, by kind: leader_unstable, offers_expiring (agent clients may not be \
     showing offers), no_eligible_agents, defect, quarantined (a conversation was isolated after a \
     bug), attribute_unknown (a client sent a customer attribute that the routing configuration \
     does not declare). The log of the node that was the leader has details and next steps.",
    labels: &["cell", "kind"],
};

/// Mailbox depth statistics for a cell's actors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MailboxStats {
    /// The total number of messages in all mailboxes.
    pub sum: usize,
    /// The number of messages in the fullest mailbox.
    pub max: usize,
    /// The number of actors sampled.
    pub actors: usize,
    /// The number of sampled actors with a non-empty mailbox.
    pub busy: usize,
}

impl MailboxStats {
    /// Returns the fraction of actors with pending messages, from 0 to 1.
    #[must_use]
    pub fn busy_ratio(&self) -> f64 {
        self.busy as f64 / self.actors.max(1) as f64
    }
}
