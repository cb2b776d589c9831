//! Encodes control commands into their protobuf form.
//!
//! Every field is written, and maps are written in key order. The reverse conversion is in
//! `from_wire`.

use std::collections::{BTreeMap, BTreeSet};

use ::pb::store::v1::{self as pb, control_entry::Command as Stored};
use domain::control::SiteState;
use domain::control::command::{
    Addresses, ApplyLayout, ApplyPlan, ControlCommand, ControlEntry, CreateCell, Drain, Found,
    Join, LayoutChange, NodeAddress, Place, PlaceCell, Profile, RemoveNode, ReplaceSite, Resume,
    RetireNode, SiteProfile, StageLayout,
};
use domain::control::distance::Away;
use domain::control::layout::Layout;
use domain::ids::{CellId, NodeId, SiteId};

use super::CONTROL_ENTRY_FORMAT;
use crate::cell::moves::agent_seats_to_wire;
use crate::error::machine_to_wire;
use crate::ids::request_id_to_wire;

pub(super) fn entry(entry: &ControlEntry) -> pb::ControlEntry {
    pb::ControlEntry {
        format: CONTROL_ENTRY_FORMAT,
        at_ms: entry.at.0,
        wall_ms: entry.wall_ms,
        machine_version: machine_to_wire(entry.command.since()),
        command: Some(command(&entry.command)),
    }
}

fn command(command: &ControlCommand) -> Stored {
    match command {
        ControlCommand::Found(asked) => Stored::Found(found(asked)),
        ControlCommand::Join(asked) => Stored::Join(join(asked)),
        ControlCommand::NodeAddress(moved) => Stored::NodeAddress(node_address(moved)),
        ControlCommand::RetireNode(asked) => Stored::RetireNode(retire_node(asked)),
        ControlCommand::ReplaceSite(asked) => Stored::ReplaceSite(replace_site(asked)),
        ControlCommand::RemoveNode(asked) => Stored::RemoveNode(remove_node(asked)),
        ControlCommand::Drain(asked) => Stored::Drain(drain(asked)),
        ControlCommand::Resume(asked) => Stored::Resume(resume(asked)),
        ControlCommand::Refound(asked) => Stored::Refound(pb::Refound {
            cluster: asked.cluster.to_string(),
            node: asked.node.0,
            kept: asked.kept.iter().map(|cell| cell.0).collect(),
        }),
        ControlCommand::StageLayout(asked) => Stored::StageLayout(stage_layout(asked)),
        ControlCommand::ApplyLayout(asked) => Stored::ApplyLayout(apply_layout(asked)),
        ControlCommand::CreateCell(asked) => Stored::CreateCell(create_cell(asked)),
        ControlCommand::PlaceCell(placed) => Stored::PlaceCell(place_cell(placed)),
        ControlCommand::CellRunning { cell } => {
            Stored::CellRunning(pb::CellRunning { cell: cell.0 })
        }
        ControlCommand::ApplyPlan(asked) => Stored::ApplyPlan(apply_plan(asked)),
        ControlCommand::GiveUpCell(asked) => Stored::GiveUpCell(pb::GiveUpCell {
            request_id: Some(request_id_to_wire(&asked.request_id)),
            by: asked.by.to_string(),
            cell: asked.cell.0,
        }),
        ControlCommand::MoveRegion { region, cell } => Stored::MoveRegion(pb::MoveRegion {
            region: region.to_string(),
            cell: cell.0,
        }),
        ControlCommand::MoveAgents(agents) => Stored::MoveAgents(pb::MoveAgents {
            agents: agent_seats_to_wire(agents),
        }),
        ControlCommand::DeclareSite { site, state } => Stored::DeclareSite(pb::DeclareSite {
            site: site.to_string(),
            state: site_state(*state).into(),
        }),
        ControlCommand::DeclareNode { node, absent } => Stored::DeclareNode(pb::DeclareNode {
            node: node.0,
            absent: *absent,
        }),
        ControlCommand::MeasureSite { site, away_ms } => Stored::MeasureSite(pb::MeasureSite {
            site: site.to_string(),
            away: away(away_ms),
        }),
    }
}

/// Encodes the round-trip times to other sites.
pub fn away(away_ms: &Away) -> Vec<pb::SiteDistance> {
    let ways = away_ms.iter().map(|(site, ms)| pb::SiteDistance {
        site: site.to_string(),
        ms: *ms,
    });
    ways.collect()
}

pub(crate) fn site_state(state: SiteState) -> pb::SiteState {
    match state {
        SiteState::Up => pb::SiteState::Up,
        SiteState::Degraded => pb::SiteState::Degraded,
        SiteState::Down => pb::SiteState::Down,
        SiteState::GivenUp => pb::SiteState::GivenUp,
    }
}

pub(crate) fn profile(profile: Profile) -> pb::Profile {
    match profile {
        Profile::Lan => pb::Profile::Lan,
        Profile::Regional => pb::Profile::Regional,
        Profile::Global => pb::Profile::Global,
    }
}

pub(crate) fn addresses(addresses: &Addresses) -> pb::Addresses {
    pb::Addresses {
        peer: addresses.peer.clone(),
        api: addresses.api.clone(),
    }
}

pub(crate) fn members(members: &BTreeMap<SiteId, NodeId>) -> Vec<pb::Member> {
    members
        .iter()
        .map(|(site, node)| pb::Member {
            site: site.to_string(),
            node: node.0,
        })
        .collect()
}

fn site(site: &SiteProfile) -> pb::SiteProfile {
    pb::SiteProfile {
        site: site.site.to_string(),
        time_zone: site.time_zone.clone(),
    }
}

fn found(found: &Found) -> pb::Found {
    pb::Found {
        cluster: found.cluster.to_string(),
        cluster_name: found.cluster_name.clone(),
        profile: profile(found.profile).into(),
        one_cell: found.one_cell,
        node: found.node.to_string(),
        site: Some(site(&found.site)),
        addresses: Some(addresses(&found.addresses)),
        program: found.program.clone(),
        machine_version: machine_to_wire(found.machine),
    }
}

fn join(join: &Join) -> pb::Join {
    pb::Join {
        request_id: Some(request_id_to_wire(&join.request_id)),
        node: join.node.to_string(),
        site: Some(site(&join.site)),
        addresses: Some(addresses(&join.addresses)),
        profile: profile(join.profile).into(),
        program: join.program.clone(),
        machine_version: machine_to_wire(join.machine),
    }
}

fn node_address(moved: &NodeAddress) -> pb::NodeAddress {
    pb::NodeAddress {
        node: moved.node.0,
        addresses: Some(addresses(&moved.addresses)),
        profile: profile(moved.profile).into(),
        program: moved.program.clone(),
        machine_version: machine_to_wire(moved.machine),
    }
}

fn retire_node(retire: &RetireNode) -> pb::RetireNode {
    pb::RetireNode {
        request_id: Some(request_id_to_wire(&retire.request_id)),
        by: retire.by.to_string(),
        node: retire.node.0,
        successor: retire.successor.map(|node| node.0),
    }
}

fn remove_node(remove: &RemoveNode) -> pb::RemoveNode {
    pb::RemoveNode {
        request_id: Some(request_id_to_wire(&remove.request_id)),
        by: remove.by.to_string(),
        node: remove.node.0,
    }
}

fn replace_site(replace: &ReplaceSite) -> pb::ReplaceSite {
    pb::ReplaceSite {
        request_id: Some(request_id_to_wire(&replace.request_id)),
        by: replace.by.to_string(),
        site: replace.site.to_string(),
        nodes: replace.nodes.iter().map(|node| node.0).collect(),
        successor: replace.successor.to_string(),
    }
}

fn place(place: &Place) -> pb::Place {
    use pb::place::Place as Stored;
    pb::Place {
        place: Some(match place {
            Place::Node(node) => Stored::Node(node.0),
            Place::Site(site) => Stored::Site(site.to_string()),
        }),
    }
}

fn drain(drain: &Drain) -> pb::Drain {
    pb::Drain {
        request_id: Some(request_id_to_wire(&drain.request_id)),
        by: drain.by.to_string(),
        place: Some(place(&drain.place)),
        reason: drain.reason.clone(),
        spread_ms: drain.spread_ms,
    }
}

fn resume(resume: &Resume) -> pb::Resume {
    pb::Resume {
        request_id: Some(request_id_to_wire(&resume.request_id)),
        by: resume.by.to_string(),
        place: Some(place(&resume.place)),
    }
}

fn cell_votes(cell: CellId, sites: &BTreeSet<SiteId>) -> pb::CellVotes {
    pb::CellVotes {
        cell: cell.0,
        sites: sites.iter().map(ToString::to_string).collect(),
    }
}

pub(crate) fn layout(layout: &Layout) -> pb::Layout {
    let votes = layout.votes.iter();
    pb::Layout {
        version: layout.version,
        wall_ms: layout.wall_ms,
        by: layout.by.to_string(),
        votes: votes.map(|(id, sites)| cell_votes(*id, sites)).collect(),
    }
}

fn stage_layout(stage: &StageLayout) -> pb::StageLayout {
    use pb::stage_layout::Change as Stored;
    pb::StageLayout {
        request_id: Some(request_id_to_wire(&stage.request_id)),
        by: stage.by.to_string(),
        change: Some(match &stage.change {
            LayoutChange::Assign { cell, sites } => Stored::Assign(cell_votes(*cell, sites)),
            LayoutChange::Restore { version } => Stored::Restore(*version),
            LayoutChange::Discard => Stored::Discard(pb::DiscardLayout {}),
        }),
    }
}

fn apply_layout(apply: &ApplyLayout) -> pb::ApplyLayout {
    pb::ApplyLayout {
        request_id: Some(request_id_to_wire(&apply.request_id)),
        by: apply.by.to_string(),
        version: apply.version,
    }
}

fn create_cell(create: &CreateCell) -> pb::CreateCell {
    pb::CreateCell {
        request_id: Some(request_id_to_wire(&create.request_id)),
        by: create.by.to_string(),
        name: create.name.clone(),
        home: create.home.to_string(),
        members: members(&create.members),
    }
}

fn place_cell(placed: &PlaceCell) -> pb::PlaceCell {
    pb::PlaceCell {
        cell: placed.cell.0,
        members: members(&placed.members),
        deputies: members(&placed.deputies),
    }
}

fn apply_plan(apply: &ApplyPlan) -> pb::ApplyPlan {
    pb::ApplyPlan {
        request_id: Some(request_id_to_wire(&apply.request_id)),
        by: apply.by.to_string(),
        expected: apply.expected.0,
        plan: Some(crate::plan::plan_to_wire(&apply.plan)),
    }
}
