//! Leader placement: prefers a group's home site, and avoids drained nodes and sites that have
//! failed over.
//!
//! The logic is pure. Leadership fails back after the preferred site has been healthy for a minute,
//! at most once every five minutes, and one group at a time. The `leader_balancer` module performs
//! the transfers, and `sites` determines site health.

use std::collections::BTreeMap;

use super::sites::{Lost, SiteState};
use super::state::{ControlParts, Site};
use crate::ids::{NodeId, SiteId};

/// How long the preferred site must have been able to lead a group before leadership fails back, in
/// milliseconds.
pub const HOME_AFTER_MS: u64 = 60_000;
/// Minimum interval between failback attempts for one group, in milliseconds. Each failed transfer
/// costs the group an election.
pub const HOME_EVERY_MS: u64 = 300_000;
/// Minimum interval between failbacks of different groups from one node, in milliseconds. One
/// group's streams can reconnect before the next group's are closed, and a site that cannot handle
/// the load shows it with the first group.
pub const HOME_APART_MS: u64 = 10_000;

/// A recommended leadership transfer, with its target node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Heir {
    /// The leader is out of service and must transfer leadership immediately.
    AtOnce(NodeId),
    /// The leader is not at the preferred site. The transfer is not urgent.
    InTime(NodeId),
}

/// Returns the transfer that `leader` should make, if any.
///
/// `caught_up` lists the other voters that responded recently and have almost the whole log. `home`
/// is `None` for a group without a home site.
pub fn heir(
    parts: &ControlParts,
    leader: NodeId,
    home: Option<&SiteId>,
    near: &[NodeId],
) -> Option<Heir> {
    if !parts.serves(leader) {
        return successor(parts, home, near).map(Heir::AtOnce);
    }
    let is_well = |node: &NodeId| {
        let site = site_of(parts, *node);
        site.is_some_and(|(_, site)| site.state == SiteState::Up && site.lost == Lost::Nothing)
    };
    let well: Vec<NodeId> = near.iter().copied().filter(is_well).collect();
    let next = successor(parts, home, &well)?;
    let goes_home = is_at(parts, home, next) && !is_at(parts, home, leader);
    (goes_home || was_lost(parts, leader)).then_some(Heir::InTime(next))
}

/// Chooses the next leader among the nodes in `caught_up` that are in service. Nodes at `home` come
/// first. Nodes at a site that failed over come last, even at `home`, until an operator resumes the
/// site.
pub fn successor(parts: &ControlParts, home: Option<&SiteId>, near: &[NodeId]) -> Option<NodeId> {
    let ready = near.iter().copied().filter(|node| parts.serves(*node));
    ready.min_by_key(|node| (was_lost(parts, *node), !is_at(parts, home, *node)))
}

fn site_of(parts: &ControlParts, node: NodeId) -> Option<(&SiteId, &Site)> {
    let node = parts.nodes.get(&node)?;
    parts.sites.get_key_value(&node.site)
}

fn is_at(parts: &ControlParts, home: Option<&SiteId>, node: NodeId) -> bool {
    home.is_some() && site_of(parts, node).map(|(id, _)| id) == home
}

fn was_lost(parts: &ControlParts, node: NodeId) -> bool {
    site_of(parts, node).is_some_and(|(_, site)| site.lost != Lost::Nothing)
}

/// Delays and rate-limits failback so that leadership does not flap.
#[derive(Debug, Default)]
pub struct Homeward {
    /// For each group, when failback first became possible.
    since: BTreeMap<u32, u64>,
    /// For each group, when failback was last attempted.
    sent: BTreeMap<u32, u64>,
}

impl Homeward {
    /// Returns the node to which the group's leadership should be transferred now, if any. `now_ms`
    /// must be monotonic.
    pub fn due(&mut self, group: u32, heir: Option<Heir>, now_ms: u64) -> Option<NodeId> {
        let node = match heir {
            Some(Heir::AtOnce(node)) => return Some(node),
            Some(Heir::InTime(node)) => node,
            None => {
                self.since.remove(&group);
                return None;
            }
        };
        let since = *self.since.entry(group).or_insert(now_ms);
        let within = |ms: u64| move |sent: &u64| now_ms.saturating_sub(*sent) < ms;
        let lately = self.sent.get(&group).is_some_and(within(HOME_EVERY_MS));
        let follows_another = self.sent.values().any(within(HOME_APART_MS));
        if now_ms.saturating_sub(since) < HOME_AFTER_MS || lately || follows_another {
            return None;
        }
        self.sent.insert(group, now_ms);
        Some(node)
    }
}
