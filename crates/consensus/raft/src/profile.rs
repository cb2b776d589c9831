//! Timing profiles, which determine how quickly a group detects a failed leader.
//!
//! There are three fixed profiles. All nodes in a cluster must use the same one, and connections
//! from a node with a different profile are refused. The control group records the cluster's
//! profile.

use std::time::Duration;

use mutants::mutant;
use openraft::{Config, SnapshotPolicy};

/// A set of Raft timeouts, chosen when the cluster is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// For round-trip times up to 30 ms.
    Lan,
    /// For round-trip times up to 60 ms.
    Regional,
    /// For round-trip times up to 250 ms.
    Global,
}

/// The timeouts of a profile, in milliseconds. A leader wakes five times per heartbeat interval,
/// which accounts for most of an idle group's CPU usage.
struct Timing {
    /// The maximum supported round-trip time between two voters.
    round_trip: u64,
    heartbeat: u64,
    election_min: u64,
    election_max: u64,
    /// The time allotted to one candidate to win an election: two round trips and two disk syncs.
    election_slot: u64,
}

/// Maximum number of entries in one append. At 300 bytes each, this is about half of the byte
/// limit.
const APPEND_ENTRIES_MAX: u64 = 4_096;
/// Maximum number of commits queued for the state machine.
///
/// When the queue is full, openraft's core task blocks and the replica stops voting. A state
/// machine whose disk reads fail consumes no commits, so the queue is large. At about 100 bytes per
/// commit it uses 25 MiB, and 100 commits per second fill it in 45 minutes.
const QUEUED_COMMITS_MAX: u64 = 1 << 18;
/// A new learner counts as caught up once it is fewer than this many entries behind.
const LEARNER_LAG_MAX: u64 = 1_024;

impl Profile {
    /// Returns the profile's name, as used in the configuration and in the `Hello` handshake
    /// between peers.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Regional => "regional",
            Self::Global => "global",
        }
    }

    /// Returns the profile with the given name, if there is one.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Lan, Self::Regional, Self::Global]
            .into_iter()
            .find(|profile| profile.name() == name)
    }

    fn timing(self) -> Timing {
        match self {
            Self::Lan => Timing {
                round_trip: 30,
                heartbeat: 100,
                election_min: 150,
                election_max: 300,
                election_slot: 80,
            },
            Self::Regional => Timing {
                round_trip: 60,
                heartbeat: 150,
                election_min: 450,
                election_max: 650,
                election_slot: 200,
            },
            Self::Global => Timing {
                round_trip: 250,
                heartbeat: 400,
                election_min: 1_200,
                election_max: 1_600,
                election_slot: 600,
            },
        }
    }

    /// Returns the maximum round-trip time between voters that elections tolerate. Two round trips
    /// and two disk syncs must fit in the time that one candidate gets before the next one
    /// campaigns.
    #[must_use]
    pub fn round_trip_max(self) -> Duration {
        Duration::from_millis(self.timing().round_trip)
    }

    /// Returns the interval between the leader's heartbeats.
    #[must_use]
    pub fn heartbeat(self) -> Duration {
        Duration::from_millis(self.timing().heartbeat)
    }

    /// Returns the maximum election timeout, which is also the duration of the leader lease.
    #[must_use]
    pub fn election_max(self) -> Duration {
        Duration::from_millis(self.timing().election_max)
    }

    /// Returns the minimum election timeout, which is also how long a transfer target waits to
    /// receive the end of the log.
    pub(crate) fn election_min(self) -> Duration {
        Duration::from_millis(self.timing().election_min)
    }

    /// Returns how long after the last contact with the leader the voter with election priority
    /// `rank` (0 is first) starts an election. The delay covers the leader lease on all nodes plus
    /// the time that each higher-priority voter gets to win.
    pub(crate) fn campaign_delay(self, rank: usize) -> Duration {
        let turn = Duration::from_millis(self.timing().election_slot);
        let before = u32::try_from(rank).unwrap_or(u32::MAX);
        self.election_max() + turn / 4 + turn.saturating_mul(before)
    }

    /// Returns how long after the last contact with the leader its leader lease has expired on
    /// every voter.
    ///
    /// This adds a margin to the lease that is half the margin after which the highest-priority
    /// voter campaigns. The lease has therefore already expired on a voter that receives that
    /// candidate's pre-vote.
    pub(crate) fn lease_expiry(self) -> Duration {
        self.election_max() + Duration::from_millis(self.timing().election_slot) / 8
    }

    /// Returns how long an append may remain unacknowledged before the replication stream to that
    /// follower fails: two heartbeat intervals.
    pub(crate) fn append_deadline(self) -> Duration {
        self.heartbeat() * 2
    }

    /// Returns the timeout for dialing a peer, which also applies separately to the `Hello`
    /// handshake. Two election timeouts allow for one round trip and one retransmission.
    pub(crate) fn dial_deadline(self) -> Duration {
        self.election_max() * 2
    }

    /// Returns the minimum interval between connection attempts for appends: half a heartbeat
    /// interval.
    pub(crate) fn dial_backoff(self) -> Duration {
        self.heartbeat() / 2
    }

    /// Builds the openraft configuration for this profile.
    pub(crate) fn config(self, cluster: &str, trailing_entries: u64) -> Config {
        let timing = self.timing();
        Config {
            cluster_name: cluster.to_owned(),
            heartbeat_interval: timing.heartbeat,
            election_timeout_min: timing.election_min,
            election_timeout_max: timing.election_max,
            enable_pre_vote: Some(true),
            quorum_loss_probe_interval: Some(2 * timing.election_max),
            enable_leader_restore: Some(mutant!(LeadsOnAfterRestart)),
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: trailing_entries,
            max_payload_entries: APPEND_ENTRIES_MAX,
            replication_lag_threshold: LEARNER_LAG_MAX,
            state_machine_channel_size: Some(QUEUED_COMMITS_MAX),
            ..Config::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openraft_accepts_every_profile() {
        for profile in [Profile::Lan, Profile::Regional, Profile::Global] {
            assert!(profile.config("c", 0).validate().is_ok());
            assert_eq!(Profile::from_name(profile.name()), Some(profile));
            let timing = profile.timing();
            assert!(2 * timing.round_trip < timing.election_slot);
            let earliest = Duration::from_millis(timing.election_max + timing.election_min);
            assert!(
                profile.campaign_delay(1) < earliest,
                "two voters should campaign before the earliest election timeout"
            );
        }
    }
}
