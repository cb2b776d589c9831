//! Site health: assessed from the reachability that sites report, and recorded once it is stable.
//!
//! The logic is pure. No assessment is made without reports from a majority of sites, and
//! short-lived changes are not recorded. A site that was down fails back only when an operator
//! resumes it, or after it has been healthy for the routing configuration's `failback` period. The
//! `control-plane` crate collects the reports, and the `acd` crate handles disconnected agents.

use std::collections::{BTreeMap, BTreeSet};

use super::placement::control_voters;
use super::state::{ControlParts, Site};
use crate::ids::{CellTime, NodeId, SiteId};

/// How long a site's health must be worse than recorded before the change is recorded, in
/// milliseconds.
pub const WORSE_AFTER_MS: u64 = 3_000;
/// How long a site's health must be better than recorded before the change is recorded, in
/// milliseconds.
pub const BETTER_AFTER_MS: u64 = 30_000;

/// How long a site must be down before its votes move to other sites, in milliseconds. The time
/// counts from the entry that declared the site down, so a leader change does not reset it.
pub const GIVEN_UP_AFTER_MS: u64 = 600_000;

/// The health of a site, ordered from best to worst.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SiteState {
    /// Every other site can reach all of the site's nodes.
    #[default]
    Up,
    /// Some other site cannot reach all of the site's nodes.
    Degraded,
    /// No other site can reach any of the site's nodes.
    Down,
    /// The site has been down for so long that its votes move to spare sites, if there are any.
    GivenUp,
}

/// The roles that have moved away from a site because of an outage. They return when the site is
/// resumed. A site that was drained when it went down does not fail over.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lost {
    /// The site has not failed over.
    #[default]
    Nothing,
    /// Other sites lead the site's cells.
    Lead,
    /// Other sites lead the site's cells, and spare sites, if any, also hold its votes.
    Votes,
}

/// Finds recovered sites that are due for automatic failback.
#[derive(Debug, Default)]
pub struct Failback {
    /// For each site awaiting failback, when it was first seen healthy.
    since: BTreeMap<SiteId, u64>,
}

impl Failback {
    /// Returns the sites that have been healthy for the configured `failback` period. `now_ms` must
    /// be monotonic.
    pub fn due(&mut self, parts: &ControlParts, now_ms: u64) -> Vec<SiteId> {
        let after_ms = parts
            .plans
            .last()
            .map_or(0, |plan| plan.plan.policy.failback_ms);
        let waits = |site: &Site| {
            after_ms > 0
                && site.state == SiteState::Up
                && site.lost != Lost::Nothing
                && site.drained.is_none()
        };
        let waiting = parts.sites.iter().filter(|(_, site)| waits(site));
        let since = waiting.map(|(id, _)| (id.clone(), *self.since.get(id).unwrap_or(&now_ms)));
        self.since = since.collect();
        let due = self.since.iter();
        let due = due.filter(|(_, since)| now_ms.saturating_sub(**since) >= after_ms);
        due.map(|(id, _)| id.clone()).collect()
    }
}

/// The nodes that each site can reach, including its own. Sites that did not respond are omitted.
pub type Heard = BTreeMap<SiteId, BTreeSet<NodeId>>;

/// Returns the observed health of each site, or `None` unless a majority of sites reported.
pub fn judge(parts: &ControlParts, heard: &Heard) -> Option<BTreeMap<SiteId, SiteState>> {
    let mut nodes: BTreeMap<&SiteId, BTreeSet<NodeId>> = BTreeMap::new();
    for (id, node) in parts.living_nodes().filter(|(_, node)| node.stays()) {
        nodes.entry(&node.site).or_default().insert(id);
    }
    let asked = heard.keys().filter(|site| nodes.contains_key(site)).count();
    if asked * 2 <= nodes.len() {
        return None;
    }
    let judged = nodes.iter().map(|(site, nodes)| {
        let others = heard.iter().filter(|(from, _)| from != site);
        let there: Vec<usize> = others
            .map(|(_, hears)| nodes.intersection(hears).count())
            .collect();
        let state = if there.iter().all(|there| *there == nodes.len()) {
            SiteState::Up
        } else if there.iter().all(|there| *there == 0) {
            SiteState::Down
        } else {
            SiteState::Degraded
        };
        ((*site).clone(), state)
    });
    Some(judged.collect())
}

/// A Raft group that cannot form a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stuck<'a> {
    /// The control group.
    Control,
    /// The cell with this name.
    Cell(&'a str),
}

/// Returns the first group that has no quorum without `site`, meaning that none of its other voters
/// can reach a majority.
///
/// `reachable` maps each node to the peers that it has a working connection to. Nodes that did not
/// report are counted as down.
pub fn stuck_without<'a>(
    parts: &'a ControlParts,
    site: &SiteId,
    hears: &BTreeMap<NodeId, BTreeSet<NodeId>>,
) -> Option<Stuck<'a>> {
    let is_there = |id: &NodeId| parts.nodes.get(id).is_some_and(|node| node.site == *site);
    let gets_along = |voters: &[NodeId]| {
        let others = voters.iter().copied().filter(|node| !is_there(node));
        let there: Vec<NodeId> = others.filter(|node| hears.contains_key(node)).collect();
        there.iter().any(|one| {
            let heard = there.iter();
            let heard = heard.filter(|other| *other == one || hears[one].contains(other));
            heard.count() * 2 > voters.len()
        })
    };
    let of_control: Vec<NodeId> = control_voters(parts).into_values().collect();
    if !gets_along(&of_control) {
        return Some(Stuck::Control);
    }
    let mut cells = parts.cells.values().filter(|cell| cell.running);
    let stuck = cells.find(|cell| !gets_along(&cell.voters().collect::<Vec<NodeId>>()))?;
    Some(Stuck::Cell(&stuck.name))
}

/// Debounces site health: reports a change only after it has lasted long enough.
#[derive(Debug, Default)]
pub struct Lasting {
    /// The sites whose observed health differs from the recorded one: whether it is worse, and when
    /// that was first seen.
    since: BTreeMap<SiteId, (bool, CellTime)>,
}

impl Lasting {
    /// Returns the sites whose new state should be recorded now. `now` is control time.
    ///
    /// Pending changes restart their timers when `observed` is `None` and after a leader change,
    /// which delays them only by seconds.
    pub fn due(
        &mut self,
        parts: &ControlParts,
        judged: Option<&BTreeMap<SiteId, SiteState>>,
        now: CellTime,
    ) -> Vec<(SiteId, SiteState)> {
        let mut since = BTreeMap::new();
        let mut due = Vec::new();
        for (site, state) in judged.into_iter().flatten() {
            let Some(known) = parts.sites.get(site) else {
                continue;
            };
            let state = match (known.state, state) {
                (SiteState::Down | SiteState::GivenUp, SiteState::Down) => SiteState::GivenUp,
                _ => *state,
            };
            if state == known.state {
                continue;
            }
            let worse = state > known.state;
            let before = self.since.get(site).filter(|(was, _)| *was == worse);
            let begun = before.map_or(now, |(_, begun)| *begun);
            let after_ms = match worse {
                true => WORSE_AFTER_MS,
                false => BETTER_AFTER_MS,
            };
            let is_long_down = now.since_ms(known.since) >= GIVEN_UP_AFTER_MS;
            let may_be = state != SiteState::GivenUp || is_long_down;
            if may_be && now.since_ms(begun) >= after_ms {
                due.push((site.clone(), state));
            }
            since.insert(site.clone(), (worse, begun));
        }
        self.since = since;
        due
    }
}
