//! Tracks round-trip times (RTTs) to peers and sites, and checks them against the cluster's timing
//! profile.
//!
//! The minimum of several samples is used, so a brief load spike is not mistaken for network
//! latency. The `aggregator` module takes the samples, and the `topology` crate uses the RTTs for
//! voter placement.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use domain::control::distance::Away;
use domain::ids::SiteId;
use raft::Profile;

use crate::doors::millis;

/// Number of consecutive samples kept per peer, all of which must be slow to trigger a warning.
/// They span a minute, or a few seconds if a new peer is slow from the start.
const LOOKS: usize = 6;

/// A peer's site and node name.
pub(super) type Peer = (SiteId, String);

/// Returns the name of each timing profile and the maximum round-trip time that its elections
/// tolerate, fastest profile first.
#[must_use]
pub fn timing_profiles() -> [(&'static str, Duration); 3] {
    [Profile::Lan, Profile::Regional, Profile::Global]
        .map(|profile| (profile.name(), profile.round_trip_max()))
}

/// The most recent RTT samples for each peer.
#[derive(Debug, Default)]
pub(super) struct Distances {
    by_peer: BTreeMap<Peer, VecDeque<Duration>>,
}

impl Distances {
    /// Records one round of samples. The history of any peer that did not respond is discarded.
    pub(super) fn hear(&mut self, round_trips: Vec<(Peer, Duration)>) {
        let before = std::mem::take(&mut self.by_peer);
        for (peer, took) in round_trips {
            let mut looks = before.get(&peer).cloned().unwrap_or_default();
            looks.push_back(took);
            if looks.len() > LOOKS {
                looks.pop_front();
            }
            self.by_peer.insert(peer, looks);
        }
    }

    /// Returns a warning if the RTT to the slowest peer exceeds the timing profile's limit.
    pub(super) fn problem(&self, profile: Profile) -> Option<String> {
        let (took, (_, peer)) = self.known().max()?;
        let most = profile.round_trip_max();
        (*took > most).then(|| {
            format!(
                "round-trip time to {peer} is {} ms, but timing profile {} supports at most {} \
                 ms, which can cause needless leader elections. The profile is fixed when a \
                 cluster is created; choose it with `antiphon init --profile`",
                took.as_millis(),
                profile.name(),
                most.as_millis()
            )
        })
    }

    /// Returns true if every sample so far from a new peer exceeds the profile's limit.
    ///
    /// The caller then samples faster, so that the operator who started the node sees the warning
    /// promptly.
    pub(super) fn is_in_doubt(&self, profile: Profile) -> bool {
        let mut new = self.by_peer.values().filter(|looks| looks.len() < LOOKS);
        new.any(|looks| looks.iter().all(|took| *took > profile.round_trip_max()))
    }

    /// Returns the RTT to each site in milliseconds, as the minimum over the site's nodes.
    pub(super) fn away_ms(&self) -> Away {
        let mut away = Away::new();
        for (took, (site, _)) in self.known() {
            let ms = u32::try_from(millis(*took)).unwrap_or(u32::MAX);
            let known = away.entry(site.clone()).or_insert(ms);
            *known = ms.min(*known);
        }
        away
    }

    /// Returns the minimum RTT to each peer that has a full window of samples.
    fn known(&self) -> impl Iterator<Item = (&Duration, &Peer)> {
        let known = self.by_peer.iter();
        let known = known.filter(|(_, looks)| looks.len() == LOOKS);
        known.filter_map(|(peer, looks)| Some((looks.iter().min()?, peer)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(looks: &[u64]) -> Distances {
        let mut distances = Distances::default();
        for ms in looks {
            let peer = |site: &str, node: &str| (SiteId::new(site).unwrap(), node.to_owned());
            let near = (peer("fra", "fra-n1"), Duration::from_millis(1));
            let far = (peer("iad", "iad-n1"), Duration::from_millis(*ms));
            let busy = (peer("iad", "iad-n2"), Duration::from_millis(*ms + 4));
            distances.hear(vec![near, far, busy]);
        }
        distances
    }

    #[test]
    fn site_rtt_is_the_minimum_over_its_nodes_and_samples() {
        let away = |looks| after(looks).away_ms();
        let ways = [("fra", 1), ("iad", 88)].map(|(site, ms)| (SiteId::new(site).unwrap(), ms));
        assert_eq!(away(&[90, 95, 88, 90, 93, 99]), Away::from(ways));
        assert_eq!(away(&[90; 5]), Away::new(), "the sample window is not full yet");
    }

    #[test]
    fn peer_that_always_exceeds_the_profile_is_reported() {
        let far = after(&[90, 95, 91, 90, 93, 99]);
        let said = far.problem(Profile::Lan).unwrap();
        assert!(said.starts_with("round-trip time to iad-n2 is 94 ms"), "{said}");
        assert_eq!(far.problem(Profile::Global), None);
    }

    #[test]
    fn slow_new_peer_is_sampled_faster_until_the_result_is_clear() {
        let doubts = |looks: &[u64]| after(looks).is_in_doubt(Profile::Lan);
        assert!(doubts(&[90]));
        assert!(doubts(&[90; 5]));
        assert!(!doubts(&[90; 6]), "the window is full, so the warning is raised");
        assert!(!doubts(&[90, 2]), "the slow sample was transient");
        assert!(!after(&[90]).is_in_doubt(Profile::Global));
    }

    #[test]
    fn a_few_slow_samples_do_not_raise_a_warning() {
        assert_eq!(after(&[90, 90, 90, 90, 90]).problem(Profile::Lan), None);
        assert_eq!(after(&[90, 90, 2, 90, 90, 90]).problem(Profile::Lan), None);
        let mut gone = after(&[90; 6]);
        gone.hear(Vec::new());
        assert_eq!(gone.problem(Profile::Lan), None, "an unresponsive peer has no samples");
    }
}
