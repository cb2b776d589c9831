//! How far this node's peers are, against what the cluster's timing profile was made for, and how far sites are.
//! Promise: a busy moment is no distance: of several looks the quickest counts.
//! Not here: asking the peers (`gather`), what follows for votes (`domain::control::distance`).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use domain::control::distance::Away;
use domain::ids::SiteId;
use raft::Profile;

use crate::doors::millis;

/// So many looks in a row must all have been slow: a minute of them, or some seconds where the first ones were.
const LOOKS: usize = 6;

/// A node by its site and its name.
pub(super) type Peer = (SiteId, String);

/// The timing profiles by name, quickest first, each with the longest round trip that its elections bear.
#[must_use]
pub fn timing_profiles() -> [(&'static str, Duration); 3] {
    [Profile::Lan, Profile::Regional, Profile::Global]
        .map(|profile| (profile.name(), profile.round_trip_max()))
}

/// The last round trips to each peer.
#[derive(Debug, Default)]
pub(super) struct Distances {
    by_peer: BTreeMap<Peer, VecDeque<Duration>>,
}

impl Distances {
    /// Takes over one look at all peers; who has not answered is forgotten.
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

    /// The farthest peer, if it is farther than elections of this profile bear.
    pub(super) fn problem(&self, profile: Profile) -> Option<String> {
        let (took, (_, peer)) = self.known().max()?;
        let most = profile.round_trip_max();
        (*took > most).then(|| {
            format!(
                "{peer} is {} ms away and back, and the profile {} is made for {} ms at most: leaders may change without need. \
                 The profile of a cluster stays as it is; `antiphon init --profile` chooses that of a new one",
                took.as_millis(),
                profile.name(),
                most.as_millis()
            )
        })
    }

    /// Whether a new peer has been too far for the profile at each look so far: the next ones are to come soon then, so that whoever
    /// starts a node is still there to read of it.
    pub(super) fn is_in_doubt(&self, profile: Profile) -> bool {
        let mut new = self.by_peer.values().filter(|looks| looks.len() < LOOKS);
        new.any(|looks| looks.iter().all(|took| *took > profile.round_trip_max()))
    }

    /// Round trips to other sites: of each the quickest to any of its nodes.
    pub(super) fn away_ms(&self) -> Away {
        let mut away = Away::new();
        for (took, (site, _)) in self.known() {
            let ms = u32::try_from(millis(*took)).unwrap_or(u32::MAX);
            let known = away.entry(site.clone()).or_insert(ms);
            *known = ms.min(*known);
        }
        away
    }

    /// The quickest round trip to each peer that has answered at enough looks.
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
    fn a_site_is_as_far_as_its_nearest_node_in_its_quickest_answer() {
        let away = |looks| after(looks).away_ms();
        let ways = [("fra", 1), ("iad", 88)].map(|(site, ms)| (SiteId::new(site).unwrap(), ms));
        assert_eq!(away(&[90, 95, 88, 90, 93, 99]), Away::from(ways));
        assert_eq!(away(&[90; 5]), Away::new(), "it was not asked for a minute");
    }

    #[test]
    fn a_peer_that_is_always_too_far_for_the_profile_is_named() {
        let far = after(&[90, 95, 91, 90, 93, 99]);
        let said = far.problem(Profile::Lan).unwrap();
        assert!(said.starts_with("iad-n2 is 94 ms away"), "{said}");
        assert_eq!(far.problem(Profile::Global), None);
    }

    #[test]
    fn a_new_peer_that_seems_too_far_is_looked_at_again_soon_until_that_is_decided() {
        let doubts = |looks: &[u64]| after(looks).is_in_doubt(Profile::Lan);
        assert!(doubts(&[90]));
        assert!(doubts(&[90; 5]));
        assert!(!doubts(&[90; 6]), "it is told of");
        assert!(!doubts(&[90, 2]), "that was a busy moment");
        assert!(!after(&[90]).is_in_doubt(Profile::Global));
    }

    #[test]
    fn a_few_slow_answers_say_nothing() {
        assert_eq!(after(&[90, 90, 90, 90, 90]).problem(Profile::Lan), None);
        assert_eq!(after(&[90, 90, 2, 90, 90, 90]).problem(Profile::Lan), None);
        let mut gone = after(&[90; 6]);
        gone.hear(Vec::new());
        assert_eq!(gone.problem(Profile::Lan), None, "it does not answer");
    }
}
