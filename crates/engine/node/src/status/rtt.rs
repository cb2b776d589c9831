//! Tracks round-trip times (RTTs) to peers and sites, and checks them against the cluster's timing
//! profile.
//!
//! The minimum of several samples is used, so a brief load spike is not mistaken for network
//! latency. The `aggregator` module takes the samples, and the `topology` crate uses the RTTs for
//! voter placement.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cluster::forward::millis;
use raft::Profile;
use topology::placement::rtt::SiteRtts;
use types::ids::SiteId;

/// Number of consecutive samples kept per peer, all of which must be slow to trigger a warning.
/// They span a minute, or a few seconds if a new peer is slow from the start.
const SAMPLE_WINDOW: usize = 6;

/// A peer's site and node name.
pub(super) type Peer = (SiteId, String);

/// Returns the name of each timing profile that suits any machine, and the maximum round-trip time
/// that its elections tolerate, fastest profile first.
#[must_use]
pub fn timing_profiles() -> [(&'static str, Duration); 3] {
    [Profile::Lan, Profile::Regional, Profile::Global]
        .map(|profile| (profile.name(), profile.round_trip_max()))
}

/// The most recent RTT samples for each peer.
#[derive(Debug, Default)]
pub(super) struct PeerRtts {
    by_peer: BTreeMap<Peer, VecDeque<Duration>>,
}

impl PeerRtts {
    /// Records one round of samples. The history of any peer that did not respond is discarded.
    pub(super) fn record(&mut self, round_trips: Vec<(Peer, Duration)>) {
        let before = std::mem::take(&mut self.by_peer);
        for (peer, took) in round_trips {
            let mut samples = before.get(&peer).cloned().unwrap_or_default();
            samples.push_back(took);
            if samples.len() > SAMPLE_WINDOW {
                samples.pop_front();
            }
            self.by_peer.insert(peer, samples);
        }
    }

    /// Returns a warning if the RTT to the slowest peer exceeds what the cluster's Raft timeouts
    /// (its timing profile) tolerate.
    pub(super) fn problem(&self, profile: Profile) -> Option<String> {
        let (took, (_, peer)) = self.min_rtts().max()?;
        let limit = profile.round_trip_max();
        (*took > limit).then(|| {
            format!(
                "round-trip time to {peer} is {} ms, but timing profile {} supports at most {} \
                 ms, which can cause needless leader elections. Choose another with \
                 `antiphon cluster profile set`",
                took.as_millis(),
                profile.name(),
                limit.as_millis()
            )
        })
    }

    /// Returns true if every sample so far from a new peer exceeds the profile's limit.
    ///
    /// The caller then samples faster, so that the operator who started the node sees the warning
    /// promptly.
    pub(super) fn needs_fast_sampling(&self, profile: Profile) -> bool {
        let mut new = self.by_peer.values().filter(|samples| samples.len() < SAMPLE_WINDOW);
        new.any(|samples| samples.iter().all(|took| *took > profile.round_trip_max()))
    }

    /// Returns the RTT to each site in milliseconds, as the minimum over the site's nodes.
    pub(super) fn site_rtts_ms(&self) -> SiteRtts {
        let mut site_rtts = SiteRtts::new();
        for (took, (site, _)) in self.min_rtts() {
            let ms = u32::try_from(millis(*took)).unwrap_or(u32::MAX);
            let known = site_rtts.entry(site.clone()).or_insert(ms);
            *known = ms.min(*known);
        }
        site_rtts
    }

    /// Returns the minimum RTT to each peer that has a full window of samples.
    fn min_rtts(&self) -> impl Iterator<Item = (&Duration, &Peer)> {
        let known = self.by_peer.iter();
        let known = known.filter(|(_, samples)| samples.len() == SAMPLE_WINDOW);
        known.filter_map(|(peer, samples)| Some((samples.iter().min()?, peer)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(samples: &[u64]) -> PeerRtts {
        let mut rtts = PeerRtts::default();
        for ms in samples {
            let peer = |site: &str, node: &str| (SiteId::new(site).unwrap(), node.to_owned());
            let near = (peer("fra", "fra-n1"), Duration::from_millis(1));
            let far = (peer("iad", "iad-n1"), Duration::from_millis(*ms));
            let busy = (peer("iad", "iad-n2"), Duration::from_millis(*ms + 4));
            rtts.record(vec![near, far, busy]);
        }
        rtts
    }

    #[test]
    fn site_rtt_is_the_minimum_over_its_nodes_and_samples() {
        let site_rtts = |samples| after(samples).site_rtts_ms();
        let expected = [("fra", 1), ("iad", 88)].map(|(site, ms)| (SiteId::new(site).unwrap(), ms));
        assert_eq!(site_rtts(&[90, 95, 88, 90, 93, 99]), SiteRtts::from(expected));
        assert_eq!(site_rtts(&[90; 5]), SiteRtts::new(), "the sample window is not full yet");
    }

    #[test]
    fn peer_that_always_exceeds_the_profile_is_reported() {
        let far = after(&[90, 95, 91, 90, 93, 99]);
        let warning = far.problem(Profile::Lan).unwrap();
        assert!(warning.starts_with("round-trip time to iad-n2 is 94 ms"), "{warning}");
        assert_eq!(far.problem(Profile::Global), None);
    }

    #[test]
    fn slow_new_peer_is_sampled_faster_until_the_result_is_clear() {
        let needs_fast = |samples: &[u64]| after(samples).needs_fast_sampling(Profile::Lan);
        assert!(needs_fast(&[90]));
        assert!(needs_fast(&[90; 5]));
        assert!(!needs_fast(&[90; 6]), "the window is full, so the warning is raised");
        assert!(!needs_fast(&[90, 2]), "the slow sample was transient");
        assert!(!after(&[90]).needs_fast_sampling(Profile::Global));
    }

    #[test]
    fn a_few_slow_samples_do_not_raise_a_warning() {
        assert_eq!(after(&[90, 90, 90, 90, 90]).problem(Profile::Lan), None);
        assert_eq!(after(&[90, 90, 2, 90, 90, 90]).problem(Profile::Lan), None);
        let mut gone = after(&[90; 6]);
        gone.record(Vec::new());
        assert_eq!(gone.problem(Profile::Lan), None, "an unresponsive peer has no samples");
    }
}
