//! Timing profiles, which determine how quickly a group detects a failed leader.
//!
//! The control group records the cluster's profile, and an operator can change it at any time.
//! openraft's timeouts are fixed when a replica starts, so they are those of the slowest profile.
//! The `heartbeats` and `priority` modules apply the current profile on top of them. No
//! timeout affects safety, so nodes may briefly use different profiles.

use std::sync::Arc;
use std::time::Duration;

use mutants::mutant;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;

/// A set of Raft timeouts. All but [`Self::Dedicated`] tolerate a pause of one second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// For round-trip times up to 30 ms between machines that never pause for 200 ms.
    Dedicated,
    /// For round-trip times up to 30 ms.
    Lan,
    /// For round-trip times up to 60 ms.
    Regional,
    /// For round-trip times up to 250 ms.
    Global,
}

/// The timeouts of a profile, in milliseconds.
struct Timing {
    /// The maximum supported round-trip time between two voters.
    round_trip: u64,
    heartbeat: u64,
    /// How long a follower supports a silent leader.
    lease: u64,
    /// The time allotted to one candidate to win an election: two round trips and two disk syncs.
    election_slot: u64,
}

/// openraft's leader lease and its longest election timeout, in milliseconds. It covers a pause of
/// one second and a heartbeat interval, with a margin.
const LEASE_MS_MAX: u64 = 1_600;
/// openraft's shortest election timeout, in milliseconds. It also bounds a vote request, and the
/// wait of a transfer target for the end of the log.
pub(crate) const ELECTION_TIMEOUT_MS_MIN: u64 = 1_200;
const _: () = assert!(ELECTION_TIMEOUT_MS_MIN < LEASE_MS_MAX);
/// How long a leader waits for the answer to a heartbeat, in milliseconds. Slower answers could not
/// keep the lease valid.
const HEARTBEAT_TIMEOUT_MS: u64 = LEASE_MS_MAX / 2;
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
    const ALL: [Self; 4] = [Self::Dedicated, Self::Lan, Self::Regional, Self::Global];

    /// Returns the profile's name, as used in the configuration.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Dedicated => "dedicated",
            Self::Lan => "lan",
            Self::Regional => "regional",
            Self::Global => "global",
        }
    }

    /// Returns the profile with the given name, if there is one.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|profile| profile.name() == name)
    }

    fn timing(self) -> Timing {
        match self {
            Self::Dedicated => {
                Timing { round_trip: 30, heartbeat: 100, lease: 300, election_slot: 80 }
            }
            Self::Lan => {
                Timing { round_trip: 30, heartbeat: 200, lease: LEASE_MS_MAX, election_slot: 200 }
            }
            Self::Regional => {
                Timing { round_trip: 60, heartbeat: 200, lease: LEASE_MS_MAX, election_slot: 300 }
            }
            Self::Global => {
                Timing { round_trip: 250, heartbeat: 400, lease: LEASE_MS_MAX, election_slot: 600 }
            }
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
        Duration::from_millis(self.timing().lease)
    }

    /// Returns true if the lease ends before the one that openraft enforces.
    pub(crate) fn has_short_lease(self) -> bool {
        self.timing().lease < LEASE_MS_MAX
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
    /// follower fails: half the lease, and at least two heartbeat intervals.
    pub(crate) fn append_deadline(self) -> Duration {
        (self.election_max() / 2).max(self.heartbeat() * 2)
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
}

/// The profile that all groups of a node use at present. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SharedProfile(Arc<Mutex<Profile>>);

impl SharedProfile {
    pub(crate) fn new(profile: Profile) -> Self {
        Self(Arc::new(Mutex::new(profile)))
    }

    pub(crate) fn get(&self) -> Profile {
        *self.0.lock()
    }

    pub(crate) fn set(&self, profile: Profile) {
        *self.0.lock() = profile;
    }
}

/// Builds the openraft configuration, which is the same for every profile.
pub(crate) fn openraft_config(cluster: &str, trailing_entries: u64) -> Config {
    Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: HEARTBEAT_TIMEOUT_MS,
        election_timeout_min: ELECTION_TIMEOUT_MS_MIN,
        election_timeout_max: LEASE_MS_MAX,
        enable_pre_vote: Some(true),
        enable_heartbeat: false,
        enable_leader_restore: Some(mutant!(LeadsOnAfterRestart)),
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: trailing_entries,
        max_payload_entries: APPEND_ENTRIES_MAX,
        replication_lag_threshold: LEARNER_LAG_MAX,
        state_machine_channel_size: Some(QUEUED_COMMITS_MAX),
        ..Config::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_fits_within_the_openraft_timeouts() {
        assert!(openraft_config("c", 0).validate().is_ok());
        for profile in Profile::ALL {
            assert_eq!(Profile::from_name(profile.name()), Some(profile));
            let timing = profile.timing();
            assert!(2 * timing.round_trip < timing.election_slot);
            assert!(timing.lease <= LEASE_MS_MAX);
            let earliest = Duration::from_millis(timing.lease + ELECTION_TIMEOUT_MS_MIN);
            assert!(
                profile.campaign_delay(1) < earliest,
                "two voters should campaign before the earliest election timeout"
            );
        }
    }
}
