//! Decodes control commands from their protobuf form.
//!
//! Every field is validated, and a missing required field is an error. The reverse conversion is in
//! `to_wire`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::pb::store::v1::{self as pb, control_entry::Command as Stored};
use domain::control::SiteState;
use domain::control::command::{
    Addresses, ApplyLayout, ApplyPlan, ClusterId, ControlCommand, ControlEntry, CreateCell, Drain,
    Found, GiveUpCell, Join, LayoutChange, NodeAddress, Place, PlaceCell, Profile, Refound,
    RemoveNode, ReplaceSite, Resume, RetireNode, SiteProfile, StageLayout,
};
use domain::control::distance::Away;
use domain::control::layout::Layout;
use domain::ids::{CellId, CellTime, NodeId, PlanVersion, SiteId};

use crate::cell::moves::agent_seats;
use crate::error::{WireError, machine_version};
use crate::ids::{name, need, request_id};

type Read<T> = Result<T, WireError>;

pub(super) fn entry(stored: &pb::ControlEntry) -> Read<ControlEntry> {
    let asked = need(stored.command.as_ref(), "command")?;
    Ok(ControlEntry {
        at: CellTime(stored.at_ms),
        wall_ms: stored.wall_ms,
        command: command(asked)?,
    })
}

fn command(stored: &Stored) -> Read<ControlCommand> {
    Ok(match stored {
        Stored::Found(asked) => ControlCommand::Found(found(asked)?),
        Stored::Join(asked) => ControlCommand::Join(join(asked)?),
        Stored::NodeAddress(moved) => ControlCommand::NodeAddress(node_address(moved)?),
        Stored::RetireNode(asked) => ControlCommand::RetireNode(RetireNode {
            request_id: request_id(asked.request_id.as_ref())?,
            by: name(&asked.by, "by")?,
            node: NodeId(asked.node),
            successor: asked.successor.map(NodeId),
        }),
        Stored::ReplaceSite(asked) => ControlCommand::ReplaceSite(replace_site(asked)?),
        Stored::RemoveNode(asked) => ControlCommand::RemoveNode(RemoveNode {
            request_id: request_id(asked.request_id.as_ref())?,
            by: name(&asked.by, "by")?,
            node: NodeId(asked.node),
        }),
        Stored::Drain(asked) => ControlCommand::Drain(drain(asked)?),
        Stored::Resume(asked) => ControlCommand::Resume(resume(asked)?),
        Stored::Refound(asked) => ControlCommand::Refound(Refound {
            cluster: cluster(&asked.cluster)?,
            node: NodeId(asked.node),
            kept: asked.kept.iter().copied().map(CellId).collect(),
        }),
        Stored::StageLayout(asked) => ControlCommand::StageLayout(stage_layout(asked)?),
        Stored::ApplyLayout(asked) => ControlCommand::ApplyLayout(ApplyLayout {
            request_id: request_id(asked.request_id.as_ref())?,
            by: name(&asked.by, "by")?,
            version: asked.version,
        }),
        Stored::GiveUpCell(asked) => ControlCommand::GiveUpCell(GiveUpCell {
            request_id: request_id(asked.request_id.as_ref())?,
            by: name(&asked.by, "by")?,
            cell: CellId(asked.cell),
        }),
        Stored::CreateCell(asked) => ControlCommand::CreateCell(create_cell(asked)?),
        Stored::PlaceCell(placed) => ControlCommand::PlaceCell(PlaceCell {
            cell: CellId(placed.cell),
            members: members(&placed.members)?,
            deputies: members(&placed.deputies)?,
        }),
        Stored::CellRunning(running) => ControlCommand::CellRunning {
            cell: CellId(running.cell),
        },
        Stored::ApplyPlan(asked) => ControlCommand::ApplyPlan(apply_plan(asked)?),
        Stored::MoveRegion(moved) => ControlCommand::MoveRegion {
            region: name(&moved.region, "region")?,
            cell: CellId(moved.cell),
        },
        Stored::MoveAgents(moved) => ControlCommand::MoveAgents(agent_seats(&moved.agents)?),
        Stored::DeclareSite(declared) => ControlCommand::DeclareSite {
            site: name(&declared.site, "site")?,
            state: site_state(declared.state)?,
        },
        Stored::DeclareNode(declared) => ControlCommand::DeclareNode {
            node: NodeId(declared.node),
            absent: declared.absent,
        },
        Stored::MeasureSite(measured) => ControlCommand::MeasureSite {
            site: name(&measured.site, "site")?,
            away_ms: away(&measured.away)?,
        },
    })
}

/// Decodes the round-trip times to other sites.
///
/// # Errors
/// Fails if a site ID is malformed.
pub fn away(stored: &[pb::SiteDistance]) -> Result<Away, WireError> {
    let ways = stored.iter();
    ways.map(|way| Ok((name(&way.site, "rtts.site")?, way.ms)))
        .collect()
}

pub(crate) fn site_state(value: i32) -> Read<SiteState> {
    match pb::SiteState::try_from(value) {
        Ok(pb::SiteState::Up | pb::SiteState::Unspecified) => Ok(SiteState::Up),
        Ok(pb::SiteState::Degraded) => Ok(SiteState::Degraded),
        Ok(pb::SiteState::Down) => Ok(SiteState::Down),
        Ok(pb::SiteState::GivenUp) => Ok(SiteState::GivenUp),
        Err(_) => Err(WireError::BadValue {
            field: "state",
            value: u64::from(value.unsigned_abs()),
        }),
    }
}

pub(crate) fn cluster(text: &str) -> Read<ClusterId> {
    ClusterId::new(text).map_err(|problem| WireError::BadId {
        field: "cluster",
        problem,
    })
}

pub(crate) fn profile(value: i32) -> Read<Profile> {
    match pb::Profile::try_from(value) {
        Ok(pb::Profile::Lan) => Ok(Profile::Lan),
        Ok(pb::Profile::Regional) => Ok(Profile::Regional),
        Ok(pb::Profile::Global) => Ok(Profile::Global),
        Ok(pb::Profile::Unspecified) | Err(_) => Err(WireError::BadValue {
            field: "profile",
            value: u64::from(value.unsigned_abs()),
        }),
    }
}

pub(crate) fn addresses(stored: Option<&pb::Addresses>) -> Read<Addresses> {
    let stored = need(stored, "addresses")?;
    Ok(Addresses {
        peer: stored.peer.clone(),
        api: stored.api.clone(),
    })
}

pub(crate) fn members(stored: &[pb::Member]) -> Read<BTreeMap<SiteId, NodeId>> {
    let mut members = BTreeMap::new();
    for member in stored {
        if members
            .insert(name(&member.site, "members.site")?, NodeId(member.node))
            .is_some()
        {
            return Err(WireError::Repeated {
                field: "members",
                key: member.site.clone(),
            });
        }
    }
    Ok(members)
}

fn site(stored: Option<&pb::SiteProfile>) -> Read<SiteProfile> {
    let stored = need(stored, "site")?;
    Ok(SiteProfile {
        site: name(&stored.site, "site")?,
        time_zone: stored.time_zone.clone(),
    })
}

fn found(stored: &pb::Found) -> Read<Found> {
    Ok(Found {
        cluster: cluster(&stored.cluster)?,
        cluster_name: stored.cluster_name.clone(),
        profile: profile(stored.profile)?,
        one_cell: stored.one_cell,
        node: name(&stored.node, "node")?,
        site: site(stored.site.as_ref())?,
        addresses: addresses(stored.addresses.as_ref())?,
        program: stored.program.clone(),
        machine: machine_version(stored.machine_version),
    })
}

fn join(stored: &pb::Join) -> Read<Join> {
    Ok(Join {
        request_id: request_id(stored.request_id.as_ref())?,
        node: name(&stored.node, "node")?,
        site: site(stored.site.as_ref())?,
        addresses: addresses(stored.addresses.as_ref())?,
        profile: profile(stored.profile)?,
        program: stored.program.clone(),
        machine: machine_version(stored.machine_version),
    })
}

fn node_address(stored: &pb::NodeAddress) -> Read<NodeAddress> {
    Ok(NodeAddress {
        node: NodeId(stored.node),
        addresses: addresses(stored.addresses.as_ref())?,
        profile: profile(stored.profile)?,
        program: stored.program.clone(),
        machine: machine_version(stored.machine_version),
    })
}

fn replace_site(stored: &pb::ReplaceSite) -> Read<ReplaceSite> {
    Ok(ReplaceSite {
        request_id: request_id(stored.request_id.as_ref())?,
        by: name(&stored.by, "by")?,
        site: name(&stored.site, "site")?,
        nodes: stored.nodes.iter().copied().map(NodeId).collect(),
        successor: name(&stored.successor, "successor")?,
    })
}

fn place(stored: Option<&pb::Place>) -> Read<Place> {
    use pb::place::Place as Stored;
    let stored = need(stored, "target")?;
    Ok(match need(stored.place.as_ref(), "target.target")? {
        Stored::Node(node) => Place::Node(NodeId(*node)),
        Stored::Site(site) => Place::Site(name(site, "place.site")?),
    })
}

fn drain(stored: &pb::Drain) -> Read<Drain> {
    Ok(Drain {
        request_id: request_id(stored.request_id.as_ref())?,
        by: name(&stored.by, "by")?,
        place: place(stored.place.as_ref())?,
        reason: stored.reason.clone(),
        spread_ms: stored.spread_ms,
    })
}

fn resume(stored: &pb::Resume) -> Read<Resume> {
    Ok(Resume {
        request_id: request_id(stored.request_id.as_ref())?,
        by: name(&stored.by, "by")?,
        place: place(stored.place.as_ref())?,
    })
}

fn cell_votes(stored: &pb::CellVotes) -> Read<(CellId, BTreeSet<SiteId>)> {
    let sites = stored.sites.iter().map(|site| name(site, "voter_sites.site"));
    Ok((CellId(stored.cell), sites.collect::<Read<_>>()?))
}

pub(crate) fn layout(stored: &pb::Layout) -> Read<Layout> {
    Ok(Layout {
        version: stored.version,
        wall_ms: stored.wall_ms,
        by: name(&stored.by, "layout.by")?,
        votes: stored.votes.iter().map(cell_votes).collect::<Read<_>>()?,
    })
}

fn stage_layout(stored: &pb::StageLayout) -> Read<StageLayout> {
    use pb::stage_layout::Change as Stored;
    let change = match need(stored.change.as_ref(), "change")? {
        Stored::Assign(votes) => {
            let (cell, sites) = cell_votes(votes)?;
            LayoutChange::Assign { cell, sites }
        }
        Stored::Restore(version) => LayoutChange::Restore { version: *version },
        Stored::Discard(_) => LayoutChange::Discard,
    };
    Ok(StageLayout {
        request_id: request_id(stored.request_id.as_ref())?,
        by: name(&stored.by, "by")?,
        change,
    })
}

fn create_cell(stored: &pb::CreateCell) -> Read<CreateCell> {
    Ok(CreateCell {
        request_id: request_id(stored.request_id.as_ref())?,
        by: name(&stored.by, "by")?,
        name: stored.name.clone(),
        home: name(&stored.home, "home")?,
        members: members(&stored.members)?,
    })
}

fn apply_plan(stored: &pb::ApplyPlan) -> Read<ApplyPlan> {
    Ok(ApplyPlan {
        request_id: request_id(stored.request_id.as_ref())?,
        by: name(&stored.by, "by")?,
        expected: PlanVersion(stored.expected),
        plan: Arc::new(crate::plan::plan_from_wire(need(
            stored.plan.as_ref(),
            "config",
        )?)?),
    })
}
