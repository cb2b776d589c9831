//! Draining: an operator takes a node or site out of service, so that it leads no groups and serves
//! no clients.
//!
//! Invariant: a drain is refused unless every group still has a voter that can lead it.
//! `leadership` chooses the new leaders, `placement` chooses the new voters, and the server
//! redirects the clients.

use super::command::{Drain, Place, Resume};
use super::decide::{Decided, Request, check_text, living_node};
use super::placement::control_voters;
use super::reply::{ControlDone, ControlEvent, ControlRefusal, RequestPlace};
use super::requests::Fingerprint;
use super::sites::{Lost, SiteState};
use super::state::{ControlParts, Drained, Node};
use crate::ids::{NodeId, SiteId};

/// Maximum length of a drain reason, in bytes.
const REASON_BYTES_MAX: usize = 256;
/// Maximum period over which clients are moved off a draining node, in milliseconds.
const SPREAD_MS_MAX: u64 = 3_600_000;

impl ControlParts {
    /// Returns the drain that applies to a node, either its own or its site's.
    pub fn drained(&self, id: NodeId) -> Option<&Drained> {
        let node = self.nodes.get(&id)?;
        let site = || self.site_drained(node);
        node.drained.as_ref().or_else(site)
    }

    /// Returns the period over which a node's clients are moved to other nodes, in milliseconds, or
    /// `None` if the node is not drained. If both the node and its site are drained, the shorter
    /// period applies.
    pub fn emptied_within_ms(&self, id: NodeId) -> Option<u64> {
        let node = self.nodes.get(&id)?;
        let wanted = node.drained.iter().chain(self.site_drained(node));
        wanted.map(|drained| drained.spread_ms).min()
    }

    /// Returns true if the node's whole site is drained and has other nodes, which serve clients of
    /// the same cells.
    pub fn is_emptied_with_others(&self, id: NodeId) -> bool {
        let own = self.nodes.get(&id);
        own.is_some_and(|own| {
            let mut nodes = self.living_nodes();
            self.site_drained(own).is_some()
                && nodes.any(|(other, node)| other != id && node.site == own.site)
        })
    }

    fn site_drained(&self, node: &Node) -> Option<&Drained> {
        self.sites.get(&node.site)?.drained.as_ref()
    }

    /// Returns true if the node may lead groups and accept clients.
    pub fn serves(&self, id: NodeId) -> bool {
        let known = self.nodes.get(&id);
        known.is_some_and(|node| node.stays()) && self.drained(id).is_none()
    }

    /// Returns true if the node's site has been declared down.
    pub fn is_down_at(&self, id: NodeId) -> bool {
        let site = self
            .nodes
            .get(&id)
            .and_then(|node| self.sites.get(&node.site));
        site.is_some_and(|site| site.state >= SiteState::Down)
    }

    /// Returns true if the site may have voters: it is not drained, not in an extended outage, and
    /// not awaiting failback after one.
    pub fn is_to_vote(&self, site: &SiteId) -> bool {
        let known = self.sites.get(site);
        known.is_some_and(|site| {
            let is_there = site.state != SiteState::GivenUp && site.lost != Lost::Votes;
            is_there && site.drained.is_none()
        })
    }

    /// Returns true if no node of the site may lead groups or accept clients.
    pub(super) fn is_empty_at(&self, site: &SiteId) -> bool {
        let mut nodes = self.living_nodes().filter(|(_, node)| node.site == *site);
        nodes.all(|(id, _)| !self.serves(id))
    }
}

pub(super) fn drain(parts: &ControlParts, drain: &Drain) -> Decided {
    let request = Request {
        place: RequestPlace::Nodes,
        by: &drain.by,
        id: &drain.request_id,
        fingerprint: fingerprint(&drain.place).text("drain").finish(),
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    check_text("reason", &drain.reason, REASON_BYTES_MAX)?;
    check_place(parts, &drain.place)?;
    let drained = Drained {
        wall_ms: parts.wall_ms,
        by: drain.by.clone(),
        reason: drain.reason.clone(),
        spread_ms: drain.spread_ms.min(SPREAD_MS_MAX),
    };
    check_led_without(parts, &drain.place, &drained)?;
    let event = ControlEvent::Drained {
        place: drain.place.clone(),
        drained: Some(drained),
    };
    Ok(request.answered(parts, ControlDone::Nothing, Some(event)))
}

pub(super) fn resume(parts: &ControlParts, resume: &Resume) -> Decided {
    let request = Request {
        place: RequestPlace::Nodes,
        by: &resume.by,
        id: &resume.request_id,
        fingerprint: fingerprint(&resume.place).text("resume").finish(),
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    check_place(parts, &resume.place)?;
    let event = ControlEvent::Drained {
        place: resume.place.clone(),
        drained: None,
    };
    Ok(request.answered(parts, ControlDone::Nothing, Some(event)))
}

fn fingerprint(place: &Place) -> Fingerprint {
    match place {
        Place::Node(node) => Fingerprint::default().number(node.0),
        Place::Site(site) => Fingerprint::default().text(site.as_str()),
    }
}

fn check_place(parts: &ControlParts, place: &Place) -> Result<(), ControlRefusal> {
    match place {
        Place::Node(node) => living_node(parts, *node).map(drop),
        Place::Site(site) if parts.sites.contains_key(site) => Ok(()),
        Place::Site(site) => Err(ControlRefusal::SiteNotFound { site: site.clone() }),
    }
}

/// Checks that after the drain every group still has a voter that may lead and whose site is not
/// down.
fn check_led_without(
    parts: &ControlParts,
    place: &Place,
    drained: &Drained,
) -> Result<(), ControlRefusal> {
    let mut after = parts.clone();
    match place {
        Place::Node(id) => {
            if let Some(node) = after.nodes.get_mut(id) {
                node.drained = Some(drained.clone());
            }
        }
        Place::Site(id) => {
            if let Some(site) = after.sites.get_mut(id) {
                site.drained = Some(drained.clone());
            }
        }
    }
    let leads = |id: &NodeId| after.serves(*id) && !after.is_down_at(*id);
    let control: Vec<NodeId> = control_voters(parts).into_values().collect();
    let cells = parts.cells.values();
    let cells = cells.map(|cell| (&*cell.name, cell.voters().collect::<Vec<NodeId>>()));
    let mut groups = std::iter::once(("control", control)).chain(cells);
    let unled = groups.find(|(_, voters)| !voters.iter().any(leads));
    match unled {
        None => Ok(()),
        Some((group, _)) => Err(ControlRefusal::NobodyToLead {
            group: group.to_owned(),
        }),
    }
}
