//! Absence tracking: detects nodes that have been unreachable or drained for so long that other
//! nodes of their site should vote instead.
//!
//! The logic is pure. The delays ensure that a restart moves no vote and that a flapping node does
//! not regain its vote. The `control-plane` crate collects the reachability data, and `placement`
//! chooses the replacement voters.

use std::collections::{BTreeMap, BTreeSet};

use super::decide::{Decided, living_node};
use super::reply::{ControlDone, ControlEvent};
use super::sites::{GIVEN_UP_AFTER_MS, Heard, judge};
use super::state::{ControlParts, Node};
use crate::ids::NodeId;

/// How long a node must be unreachable or drained before its votes move to other nodes, in
/// milliseconds. Sites use the same threshold.
pub const ABSENT_AFTER_MS: u64 = GIVEN_UP_AFTER_MS;
/// How long an absent node must be available again before it may vote, in milliseconds. The delay
/// keeps votes from moving back and forth during a rolling upgrade.
pub const PRESENT_AFTER_MS: u64 = 600_000;

impl Node {
    /// Returns true if the node is an active member and is not absent, so that it may be made a
    /// voter.
    pub fn is_there(&self) -> bool {
        self.stays() && !self.absent
    }
}

/// Returns the active nodes that no other site can reach, or `None` unless a majority of sites
/// reported.
pub fn silent(parts: &ControlParts, heard: &Heard) -> Option<BTreeSet<NodeId>> {
    judge(parts, heard)?;
    let staying = parts.living_nodes().filter(|(_, node)| node.stays());
    let silent = staying.filter(|(id, node)| {
        let others = heard.iter().filter(|(from, _)| **from != node.site);
        let hear_it: Vec<bool> = others.map(|(_, hears)| hears.contains(id)).collect();
        // If no other site reported, nothing shows that the node is unreachable.
        !hear_it.is_empty() && !hear_it.contains(&true)
    });
    Some(silent.map(|(id, _)| id).collect())
}

/// Debounces node availability: reports a node once it has been unavailable, or available again,
/// for long enough.
#[derive(Debug, Default)]
pub struct Attendance {
    /// The nodes whose observed availability differs from the recorded one, and when that was first
    /// seen.
    since: BTreeMap<NodeId, u64>,
    /// The drained nodes, and when the drain was first seen. They keep leading and serving until
    /// their clients have been moved to other nodes.
    drained: BTreeMap<NodeId, u64>,
}

impl Attendance {
    /// Returns the nodes whose `absent` flag should change now, each with the new value.
    ///
    /// The timers restart when `unreachable_nodes` is `None` and after a leader change. `now_ms` must be
    /// monotonic.
    pub fn due(
        &mut self,
        parts: &ControlParts,
        silent: Option<&BTreeSet<NodeId>>,
        now_ms: u64,
    ) -> Vec<(NodeId, bool)> {
        let Some(silent) = silent else {
            self.since.clear();
            return Vec::new();
        };
        let drained = parts
            .living_nodes()
            .filter(|(_, node)| node.drained.is_some());
        let drained = drained.map(|(id, _)| (id, *self.drained.get(&id).unwrap_or(&now_ms)));
        self.drained = drained.collect();
        let is_empty = |id: NodeId, node: &Node| {
            let within_ms = parts.emptied_within_ms(id).unwrap_or(0);
            let since = self.drained.get(&id);
            // A drained node that a previous leader declared absent stays absent.
            since.is_some_and(|since| node.absent || now_ms.saturating_sub(*since) >= within_ms)
        };
        let staying = parts.living_nodes().filter(|(_, node)| node.stays());
        let is_away = staying.map(|(id, node)| {
            let is_away = silent.contains(&id) || is_empty(id, node);
            (id, is_away, node.absent)
        });
        let news: Vec<(NodeId, bool)> = is_away
            .filter(|(_, is_away, absent)| is_away != absent)
            .map(|(id, is_away, _)| (id, is_away))
            .collect();
        let since = |id: &NodeId| self.since.get(id).copied().unwrap_or(now_ms);
        let begun: BTreeMap<NodeId, u64> = news.iter().map(|(id, _)| (*id, since(id))).collect();
        self.since = begun;
        let mut due = news;
        due.retain(|(id, is_away)| {
            let after_ms = match is_away {
                true => ABSENT_AFTER_MS,
                false => PRESENT_AFTER_MS,
            };
            let begun = self.since.get(id);
            begun.is_some_and(|begun| now_ms.saturating_sub(*begun) >= after_ms)
        });
        due
    }
}

pub(super) fn declare(parts: &ControlParts, node: NodeId, absent: bool) -> Decided {
    let known = living_node(parts, node)?;
    let declared = ControlEvent::NodeDeclared { node, absent };
    let changed = (known.absent != absent).then_some(declared);
    Ok((ControlDone::Nothing, changed.into_iter().collect()))
}
