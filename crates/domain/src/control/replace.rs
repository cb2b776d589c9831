//! Site replacement: permanently moves the votes and cells of a lost site to other nodes.
//!
//! One log entry decides the whole replacement atomically. No group ends up with voters at fewer
//! sites, or at a site that its residency forbids. `decommission` handles single nodes, `placement`
//! assigns the votes, and the `control-plane` crate performs the membership changes.

use super::command::{Place, ReplaceSite};
use super::decide::{Decided, Request, living_node};
use super::reply::{ControlDone, ControlEvent, ControlRefusal, RequestPlace};
use super::requests::Fingerprint;
use super::residency::check_sites;
use super::retire::check_without;
use super::sites::{Lost, SiteState};
use super::state::{ControlParts, Leaving};
use crate::ids::{NodeId, SiteId};

pub(super) fn decide(parts: &ControlParts, replace: &ReplaceSite) -> Decided {
    let fingerprint = Fingerprint::default()
        .text("replace")
        .text(replace.site.as_str())
        .text(replace.successor.as_str());
    let request = Request {
        place: RequestPlace::Nodes,
        by: &replace.by,
        id: &replace.request_id,
        fingerprint: fingerprint.finish(),
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    let mut named = [&replace.site, &replace.successor].into_iter();
    if let Some(site) = named.find(|site| !parts.sites.contains_key(*site)) {
        return Err(ControlRefusal::SiteNotFound { site: site.clone() });
    }
    let mut events = leave(parts, replace)?;
    events.extend(match replace.successor == replace.site {
        true => serve_again(parts, replace)?,
        false => leave_home(parts, replace)?,
    });
    let (done, remembered) = request.answered(parts, ControlDone::Nothing, None);
    events.extend(remembered);
    Ok((done, events))
}

impl ControlParts {
    /// Changes the home site of all cells from `from` to `to`.
    pub(super) fn move_home(&mut self, from: &SiteId, to: &SiteId) {
        let cells = self.cells.values_mut();
        for cell in cells.filter(|cell| cell.home == *from) {
            cell.home.clone_from(to);
        }
    }
}

/// Decommissions the listed nodes as if one at a time. A node of the successor site takes over
/// their votes where it can. In groups where it already votes, the cluster chooses.
fn leave(parts: &ControlParts, replace: &ReplaceSite) -> Result<Vec<ControlEvent>, ControlRefusal> {
    let site = &replace.site;
    let leaving = Leaving {
        wall_ms: parts.wall_ms,
        by: replace.by.clone(),
        successor: Some(heir(parts, replace)?),
    };
    let (mut after, mut events) = (parts.clone(), Vec::new());
    for id in &replace.nodes {
        let node = living_node(parts, *id)?;
        if node.site != *site {
            return Err(ControlRefusal::MemberOfOtherSite {
                node: *id,
                site: site.clone(),
            });
        }
        if node.leaving.is_some() {
            continue;
        }
        check_without(&after, *id, &leaving)?;
        if let Some(node) = after.nodes.get_mut(id) {
            node.leaving = Some(leaving.clone());
        }
        events.push(ControlEvent::NodeLeaving {
            node: *id,
            leaving: leaving.clone(),
        });
    }
    Ok(events)
}

/// Returns the oldest available node of the successor site that is not being replaced. Fails if
/// there is none, or if the successor is another site that is down.
fn heir(parts: &ControlParts, replace: &ReplaceSite) -> Result<NodeId, ControlRefusal> {
    let site = &replace.successor;
    let known = parts.sites.get(site);
    // If a site replaces itself, ignore its recorded state, which does not reflect nodes that have
    // joined since.
    let is_lost =
        *site != replace.site && known.is_some_and(|known| known.state >= SiteState::Down);
    let mut nodes = parts.living_nodes();
    let found = nodes
        .find(|(id, node)| node.site == *site && node.is_there() && !replace.nodes.contains(id));
    let found = found.filter(|_| !is_lost).map(|(id, _)| id);
    found.ok_or_else(|| ControlRefusal::NobodyThere { site: site.clone() })
}

/// Resumes a site whose failed nodes are replaced, so that it leads its cells again. A site that
/// was drained when it went down never failed over, and stays drained.
fn serve_again(
    parts: &ControlParts,
    replace: &ReplaceSite,
) -> Result<Option<ControlEvent>, ControlRefusal> {
    let site = &replace.site;
    if replace.nodes.is_empty() {
        return Err(ControlRefusal::SiteWhole { site: site.clone() });
    }
    let known = parts.sites.get(site);
    let was_lost = known.is_some_and(|known| known.lost != Lost::Nothing);
    Ok(was_lost.then(|| ControlEvent::Drained {
        place: Place::Site(site.clone()),
        drained: None,
    }))
}

/// Moves the home of the site's cells to the successor site, if their residency allows it.
fn leave_home(
    parts: &ControlParts,
    replace: &ReplaceSite,
) -> Result<Option<ControlEvent>, ControlRefusal> {
    let (from, to) = (&replace.site, &replace.successor);
    let mut cells = parts.cells.iter().filter(|(_, cell)| cell.home == *from);
    cells.try_for_each(|(id, _)| check_sites(parts, *id, [to]))?;
    Ok(Some(ControlEvent::HomeMoved {
        from: from.clone(),
        to: to.clone(),
    }))
}
