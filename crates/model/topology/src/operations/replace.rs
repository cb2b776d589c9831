//! Site replacement: permanently moves the votes and cells of a lost site to other nodes.
//!
//! One log entry decides the whole replacement atomically. No group ends up with voters at fewer
//! sites, or at a site that its residency forbids. `decommission` handles single nodes, `placement`
//! assigns the votes, and `control_plane` performs the membership changes.

use types::fingerprint::Fingerprint;
use types::ids::{NodeId, SiteId};

use super::decommission::check_voters_remain;
use crate::command::{DrainTarget, ReplaceSite};
use crate::decide::{ControlDecision, IdempotentRequest, member_node};
use crate::placement::residency::check_sites;
use crate::reply::{ControlEvent, ControlOutcome, ControlRefusal, RequestScope};
use crate::sites::{SiteFailover, SiteState};
use crate::state::{ControlState, DecommissionRecord};

pub(crate) fn decide(topology: &ControlState, replace: &ReplaceSite) -> ControlDecision {
    let fingerprint = Fingerprint::default()
        .text("replace")
        .text(replace.site.as_str())
        .text(replace.successor.as_str());
    let request = IdempotentRequest {
        scope: RequestScope::Nodes,
        by: &replace.by,
        id: &replace.request_id,
        fingerprint: fingerprint.finish(),
    };
    if let Some(outcome) = request.previous_outcome(topology)? {
        return Ok((outcome, Vec::new()));
    }
    let mut named = [&replace.site, &replace.successor].into_iter();
    if let Some(site) = named.find(|site| !topology.sites.contains_key(*site)) {
        return Err(ControlRefusal::SiteNotFound { site: site.clone() });
    }
    let mut events = decommission_nodes(topology, replace)?;
    events.extend(if replace.successor == replace.site {
        resume_site(topology, replace)?
    } else {
        rehome_cells(topology, replace)?
    });
    let (outcome, remembered) = request.record_outcome(topology, ControlOutcome::Nothing, None);
    events.extend(remembered);
    Ok((outcome, events))
}

impl ControlState {
    /// Changes the home site of all cells from `from` to `to`.
    pub(crate) fn move_home(&mut self, from: &SiteId, to: &SiteId) {
        let cells = self.cells.values_mut();
        for cell in cells.filter(|cell| cell.home == *from) {
            cell.home.clone_from(to);
        }
    }
}

/// Decommissions the listed nodes as if one at a time. A node of the successor site takes over
/// their votes where it can. In Raft groups where that node already votes, the cluster chooses
/// another.
fn decommission_nodes(
    topology: &ControlState,
    replace: &ReplaceSite,
) -> Result<Vec<ControlEvent>, ControlRefusal> {
    let site = &replace.site;
    let decommissioning = DecommissionRecord {
        wall_ms: topology.wall_ms,
        by: replace.by.clone(),
        successor: Some(successor_node(topology, replace)?),
    };
    let (mut after, mut events) = (topology.clone(), Vec::new());
    for id in &replace.nodes {
        let node = member_node(topology, *id)?;
        if node.site != *site {
            return Err(ControlRefusal::MemberOfOtherSite { node: *id, site: site.clone() });
        }
        if node.decommissioning.is_some() {
            continue;
        }
        check_voters_remain(&after, *id, &decommissioning)?;
        if let Some(node) = after.nodes.get_mut(id) {
            node.decommissioning = Some(decommissioning.clone());
        }
        events.push(ControlEvent::NodeDecommissioning {
            node: *id,
            decommissioning: decommissioning.clone(),
        });
    }
    Ok(events)
}

/// Returns the oldest available node of the successor site that is not being replaced. Fails if
/// there is none, or if the successor is another site that is down.
fn successor_node(
    topology: &ControlState,
    replace: &ReplaceSite,
) -> Result<NodeId, ControlRefusal> {
    let site = &replace.successor;
    let known = topology.sites.get(site);
    // If a site replaces itself, ignore its recorded state, which does not reflect nodes that have
    // joined since.
    let is_lost =
        *site != replace.site && known.is_some_and(|known| known.state >= SiteState::Down);
    let mut nodes = topology.member_nodes();
    let found = nodes.find(|(id, node)| {
        node.site == *site && node.is_available() && !replace.nodes.contains(id)
    });
    let found = found.filter(|_| !is_lost).map(|(id, _)| id);
    found.ok_or_else(|| ControlRefusal::NoAvailableNode { site: site.clone() })
}

/// Resumes a site whose failed nodes are replaced, so that it leads its cells again. A site that
/// was drained when it went down never failed over, and stays drained.
fn resume_site(
    topology: &ControlState,
    replace: &ReplaceSite,
) -> Result<Option<ControlEvent>, ControlRefusal> {
    let site = &replace.site;
    if replace.nodes.is_empty() {
        return Err(ControlRefusal::NothingToReplace { site: site.clone() });
    }
    let known = topology.sites.get(site);
    let has_failed_over = known.is_some_and(|known| known.failover != SiteFailover::Inactive);
    Ok(has_failed_over
        .then(|| ControlEvent::Drained { target: DrainTarget::Site(site.clone()), drained: None }))
}

/// Moves the home of the site's cells to the successor site, if their residency allows it.
fn rehome_cells(
    topology: &ControlState,
    replace: &ReplaceSite,
) -> Result<Option<ControlEvent>, ControlRefusal> {
    let (from, to) = (&replace.site, &replace.successor);
    let mut cells = topology.cells.iter().filter(|(_, cell)| cell.home == *from);
    cells.try_for_each(|(id, _)| check_sites(topology, *id, [to]))?;
    Ok(Some(ControlEvent::HomeMoved { from: from.clone(), to: to.clone() }))
}
