//! Metrics for Raft replicas.
//!
//! Each group on a node has its own set. Values that can be derived from `ports::GroupStatus` are
//! not tracked separately. The node's metrics endpoint renders them.

use platform::telemetry::metrics::{CALL_BUCKETS, Histogram, IntCounter, MetricDesc, MetricKind};

/// Gauge of the current Raft term.
pub const TERM: MetricDesc =
    gauge("antiphon_raft_term", "The group's current term, as known to this replica.");
/// Gauge that is 1 while this replica is the leader.
pub const IS_LEADER: MetricDesc = gauge(
    "antiphon_raft_is_leader",
    "1 if this replica is the group's leader and has applied an entry of its own term, otherwise 0.",
);
/// Gauge that is 1 while this replica is the leader and has a quorum.
pub const HAS_QUORUM: MetricDesc = gauge(
    "antiphon_raft_has_quorum",
    "1 if this replica is the group's leader and a quorum responded within the leader lease, \
     otherwise 0. A leader that loses its quorum remains leader but acknowledges no writes.",
);
/// Gauge that is 1 while this replica knows of a leader.
pub const HAS_LEADER: MetricDesc = gauge(
    "antiphon_raft_has_leader",
    "1 if this replica knows the group's leader, which may be itself, otherwise 0.",
);
/// Gauge of the commit index.
pub const COMMIT_INDEX: MetricDesc = gauge(
    "antiphon_raft_commit_index",
    "The highest log index that this replica knows to be committed.",
);
/// Gauge of the applied index.
pub const APPLIED_INDEX: MetricDesc =
    gauge("antiphon_raft_applied_index", "The highest log index that this replica has applied.");
/// Gauge of the number of voters.
pub const VOTERS: MetricDesc =
    gauge("antiphon_raft_voters", "Number of voters in the group. Reported only by the leader.");
/// Gauge of the number of voters that respond to the leader.
pub const VOTERS_REACHABLE: MetricDesc = gauge(
    "antiphon_raft_voters_reachable",
    "Number of voters that responded to the leader within 2 s and are less than 5 s behind, \
     including the leader itself. Reported only by the leader.",
);
/// Gauge of each follower's replication lag, in entries.
pub const FOLLOWER_LAG: MetricDesc = MetricDesc {
    name: "antiphon_raft_follower_lag_entries",
    kind: MetricKind::Gauge,
    help: "Number of log entries that a member is behind, by node name. Reported only by the leader.",
    labels: &["group", "peer"],
};
/// Histogram of the latency from proposing an entry to applying it.
pub const APPEND_SECONDS: MetricDesc = MetricDesc {
    name: "antiphon_raft_append_seconds",
    kind: MetricKind::Histogram,
    help: "Time from proposing an entry until it is durable on a majority and applied. Recorded on the \
     proposing node, for successful proposals only.",
    labels: &["group"],
};
/// Histogram of failover times.
pub const FAILOVER_SECONDS: MetricDesc = MetricDesc {
    name: "antiphon_failover_seconds",
    kind: MetricKind::Histogram,
    help: "Time from the last contact with the previous leader until this replica, as the new leader, \
     applied an entry of its own term. Recorded on the new leader. Includes leadership \
     transfers.",
    labels: &["group"],
};
/// Counter of observed elections.
pub const ELECTIONS: MetricDesc = MetricDesc {
    name: "antiphon_raft_elections_total",
    kind: MetricKind::Counter,
    help: "Number of elections that this replica observed, including reelections of the same leader in a new term.",
    labels: &["group"],
};
/// Counter of linearizable reads.
pub const QUORUM_READS: MetricDesc = MetricDesc {
    name: "antiphon_raft_quorum_reads_total",
    kind: MetricKind::Counter,
    help: "Number of reads for which this replica, as the leader, asked a quorum to confirm its term.",
    labels: &["group"],
};
/// Counter of the bytes of snapshots that were sent.
pub const TRANSFER_SENT_BYTES: MetricDesc = MetricDesc {
    name: "antiphon_raft_transfer_sent_bytes_total",
    kind: MetricKind::Counter,
    help: "Bytes of snapshots and records that this replica sent to replicas that were too far behind for the log.",
    labels: &["group"],
};
/// Counter of the bytes of snapshots that were received.
pub const TRANSFER_RECEIVED_BYTES: MetricDesc = MetricDesc {
    name: "antiphon_raft_transfer_received_bytes_total",
    kind: MetricKind::Counter,
    help: "Bytes of snapshots and records that this replica received and stored.",
    labels: &["group"],
};
/// Counter of failed attempts to send a snapshot.
pub const TRANSFER_FAILURES: MetricDesc = MetricDesc {
    name: "antiphon_raft_transfer_failures_total",
    kind: MetricKind::Counter,
    help: "Number of failed attempts by this replica to send a snapshot and its records. The next attempt resumes the transfer.",
    labels: &["group"],
};

const fn gauge(name: &'static str, help: &'static str) -> MetricDesc {
    MetricDesc { name, kind: MetricKind::Gauge, help, labels: &["group"] }
}

/// The metric values of one replica.
#[derive(Debug)]
pub struct Metrics {
    /// The values of [`APPEND_SECONDS`].
    pub append: Histogram,
    /// The value of [`ELECTIONS`].
    pub elections: IntCounter,
    /// The value of [`QUORUM_READS`].
    pub quorum_reads: IntCounter,
    /// The values of [`FAILOVER_SECONDS`].
    pub failover: Histogram,
    /// The value of [`TRANSFER_SENT_BYTES`].
    pub transfer_sent_bytes: IntCounter,
    /// The value of [`TRANSFER_RECEIVED_BYTES`].
    pub transfer_received_bytes: IntCounter,
    /// The value of [`TRANSFER_FAILURES`].
    pub transfer_failures: IntCounter,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            append: APPEND_SECONDS.histogram(CALL_BUCKETS),
            elections: ELECTIONS.counter(),
            quorum_reads: QUORUM_READS.counter(),
            failover: FAILOVER_SECONDS.histogram(CALL_BUCKETS),
            transfer_sent_bytes: TRANSFER_SENT_BYTES.counter(),
            transfer_received_bytes: TRANSFER_RECEIVED_BYTES.counter(),
            transfer_failures: TRANSFER_FAILURES.counter(),
        }
    }
}
