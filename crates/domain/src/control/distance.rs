//! Round-trip times (RTTs) between sites, used to place a cell's voters close to its home site.
//!
//! The logic is pure. A latency spike or a small difference never moves a vote. The `control-plane`
//! crate takes the measurements, and `placement` chooses the voters.

use std::collections::BTreeMap;

use super::decide::Decided;
use super::placement::VOTING_SITES_MIN;
use super::reply::{ControlDone, ControlEvent, ControlRefusal};
use super::state::ControlParts;
use crate::ids::SiteId;

/// The round-trip times from one site to each other site, in milliseconds.
pub type Away = BTreeMap<SiteId, u32>;

/// Two RTTs count as equal unless they differ by more than this many milliseconds plus a quarter of
/// the shorter one.
const SAME_MS: u32 = 10;

/// How long a changed RTT must persist before it is recorded, in milliseconds.
const LASTS_MS: u64 = 3_600_000;

/// Returns true if `one_ms` is enough shorter than `other_ms` to justify moving a vote.
pub fn is_much_shorter(one_ms: u32, other_ms: u32) -> bool {
    let margin_ms = SAME_MS.saturating_add(one_ms / 4);
    one_ms.saturating_add(margin_ms) < other_ms
}

impl ControlParts {
    /// Returns the round-trip time between two sites in milliseconds, if either site has measured
    /// it.
    pub fn away_ms(&self, one: &SiteId, other: &SiteId) -> Option<u32> {
        let measured = |from, to| self.sites.get(from)?.away_ms.get(to).copied();
        measured(one, other).or_else(|| measured(other, one))
    }

    /// Returns the sites whose measured RTTs differ significantly from the recorded ones, each with
    /// its full set of RTTs.
    ///
    /// The result is empty while placement does not depend on RTTs: every site votes in every cell,
    /// and there are too few nodes for all sites to have two voters.
    fn new_ways(&self, measured: &BTreeMap<SiteId, Away>) -> BTreeMap<SiteId, Away> {
        let all_vote = self.living_sites().count() <= VOTING_SITES_MIN;
        if all_vote && self.living_nodes().count() < 2 * VOTING_SITES_MIN {
            return BTreeMap::new();
        }
        let news = measured.iter().filter_map(|(id, ways)| {
            let known = &self.sites.get(id)?.away_ms;
            let is_news = |(to, ms): (&SiteId, &u32)| {
                let before = known.get(to);
                before.is_none_or(|before| {
                    is_much_shorter(*ms, *before) || is_much_shorter(*before, *ms)
                })
            };
            let mut ways_there = ways.iter().filter(|(to, _)| self.sites.contains_key(*to));
            ways_there.any(is_news).then(|| {
                // Keep the recorded RTT of a site that is currently unreachable.
                let mut all = known.clone();
                all.extend(ways.clone());
                (id.clone(), all)
            })
        });
        news.collect()
    }
}

/// Debounces RTT measurements and decides when to record them.
#[derive(Debug, Default)]
pub struct Ways {
    /// For each site, when its RTTs first differed from the recorded ones.
    since: BTreeMap<SiteId, u64>,
}

impl Ways {
    /// Returns a site whose RTTs should be recorded now, with its full set of RTTs.
    ///
    /// A first measurement is recorded immediately. A change must persist for an hour, because
    /// moving a vote copies a whole replica. `now_ms` must be monotonic.
    pub fn due(
        &mut self,
        parts: &ControlParts,
        measured: &BTreeMap<SiteId, Away>,
        now_ms: u64,
    ) -> Option<(SiteId, Away)> {
        let news = parts.new_ways(measured);
        let since = |site| *self.since.get(site).unwrap_or(&now_ms);
        self.since = news
            .keys()
            .map(|site| (site.clone(), since(site)))
            .collect();
        news.into_iter().find(|(id, away)| {
            let known = parts.sites.get(id).map_or(0, |site| site.away_ms.len());
            let since_ms = self.since.get(id).copied().unwrap_or(now_ms);
            known < away.len() || now_ms.saturating_sub(since_ms) >= LASTS_MS
        })
    }
}

pub(super) fn decide_measured(parts: &ControlParts, id: &SiteId, away_ms: &Away) -> Decided {
    let site = parts.sites.get(id);
    let site = site.ok_or_else(|| ControlRefusal::SiteNotFound { site: id.clone() })?;
    let known = away_ms
        .iter()
        .filter(|(to, _)| parts.sites.contains_key(*to));
    let away_ms: Away = known.map(|(to, ms)| (to.clone(), *ms)).collect();
    let measured = (site.away_ms != away_ms).then(|| ControlEvent::SiteMeasured {
        site: id.clone(),
        away_ms,
    });
    Ok((ControlDone::Nothing, measured.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::ControlCommand;
    use crate::control::placement::{new_cell_members, wanted_members};
    use crate::control::state_test::{Bench, site};
    use crate::ids::{CellId, NodeId};

    fn ways(of: &[(&str, u32)]) -> Away {
        of.iter().map(|(name, ms)| (site(name), *ms)).collect()
    }

    fn measure(bench: &mut Bench, from: &str, of: &[(&str, u32)]) {
        let measured = ControlCommand::MeasureSite {
            site: site(from),
            away_ms: ways(of),
        };
        bench.ask(measured).expect("the site exists");
    }

    fn names(members: BTreeMap<SiteId, NodeId>) -> Vec<String> {
        members.into_keys().map(|site| site.to_string()).collect()
    }

    #[test]
    fn new_cell_votes_at_home_and_two_nearest_sites() {
        let mut bench = Bench::with_three_sites();
        bench.join_site("lon");
        bench.join_site("syd");
        measure(
            &mut bench,
            "lon",
            &[("fra", 12), ("sha", 230), ("syd", 260)],
        );
        measure(&mut bench, "iad", &[("lon", 75), ("fra", 90)]);
        let at = |home| {
            let members = new_cell_members(bench.control.parts(), &site(home));
            names(members.expect("there are enough sites"))
        };
        assert_eq!(at("lon"), ["fra", "iad", "lon"]);
        assert_eq!(
            at("sha"),
            ["lon", "sha", "syd"],
            "sites with a measured RTT are preferred"
        );
    }

    #[test]
    fn running_cell_moves_vote_only_to_much_closer_site() {
        let mut bench = Bench::with_cell();
        bench.join_site("lon");
        let voters = |bench: &Bench| names(wanted_members(bench.control.parts(), CellId(1)));
        assert_eq!(voters(&bench), ["fra", "iad", "sha"]);
        measure(
            &mut bench,
            "fra",
            &[("iad", 90), ("sha", 220), ("lon", 190)],
        );
        assert_eq!(voters(&bench), ["fra", "iad", "sha"], "only slightly closer");
        measure(&mut bench, "fra", &[("iad", 90), ("sha", 220), ("lon", 12)]);
        assert_eq!(voters(&bench), ["fra", "iad", "lon"]);
    }

    #[test]
    fn rtts_are_recorded_initially_and_after_lasting_change() {
        let mut bench = Bench::with_three_sites();
        let heard = |ms| BTreeMap::from([(site("fra"), ways(&[("sha", ms)]))]);
        let mut ways_seen = Ways::default();
        let mut news =
            |bench: &Bench, ms, at_ms| ways_seen.due(bench.control.parts(), &heard(ms), at_ms);
        assert_eq!(news(&bench, 220, 0), None, "with three sites, placement ignores RTTs");
        bench.join_site("lon");
        let (from, away) = news(&bench, 220, 1).expect("no RTT is recorded yet");
        assert_eq!((&from, &away), (&site("fra"), &ways(&[("sha", 220)])));
        measure(&mut bench, "fra", &[("sha", 220), ("lon", 12)]);
        assert_eq!(news(&bench, 231, 2), None);
        assert_eq!(news(&bench, 120, 3), None, "traffic may be on a temporary route");
        assert_eq!(news(&bench, 220, 4), None, "the change was temporary");
        assert_eq!(news(&bench, 120, 5), None);
        assert_eq!(news(&bench, 120, 4 + LASTS_MS), None);
        let (_, away) = news(&bench, 120, 5 + LASTS_MS).expect("the change lasted an hour");
        assert_eq!(away, ways(&[("sha", 120), ("lon", 12)]), "the RTT to the unreachable site lon is kept");
    }
}
