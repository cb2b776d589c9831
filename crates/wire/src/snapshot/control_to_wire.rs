//! Encodes the control state as snapshot records.
//!
//! The order is fixed: head, sites, nodes, cells, abandoned cells, buckets, agent placements,
//! routing configurations, layouts and idempotency records. The reverse conversion is in
//! `control_from_wire`.

use ::pb::store::v1::{self as pb, control_record::Record as Body};
use domain::control::given_up::GivenUp;
use domain::control::home::Seat;
use domain::control::reply::RequestPlace;
use domain::control::requests::RequestRow;
use domain::control::sites::Lost;
use domain::control::state::{Cell, Drained, Leaving, Node};
use domain::control::{ControlDone, ControlParts};
use domain::ids::{AgentId, CellId, NodeId};

use super::CONTROL_FORMAT;
use crate::control::to_wire::{addresses, away, layout, members, profile, site_state};
use crate::error::machine_to_wire;
use crate::ids::request_id_to_wire;

pub(super) type Record = pb::ControlRecord;

pub(super) fn records(parts: &ControlParts) -> Vec<Record> {
    let head = std::iter::once(Body::Head(head(parts)));
    let sites = parts.sites.iter().map(|(id, site)| {
        Body::Site(pb::ControlSite {
            site: id.to_string(),
            time_zone: site.time_zone.clone(),
            state: site_state(site.state).into(),
            since_wall_ms: site.since_wall_ms,
            since_ms: site.since.0,
            lost: lost(site.lost).into(),
            drained: site.drained.as_ref().map(drained),
            away: away(&site.away_ms),
        })
    });
    let nodes = parts
        .nodes
        .iter()
        .map(|(id, found)| Body::Node(node(*id, found)));
    let cells = parts.cells.iter().map(|(id, found)| {
        let left = parts.left_behind.get(id).into_iter().flatten();
        Body::Cell(pb::ControlCell {
            left_behind: left.map(ToString::to_string).collect(),
            ..cell(*id, found)
        })
    });
    let gone = parts.given_up.iter();
    let gone = gone.map(|(id, gone)| Body::GivenUp(given_up(*id, gone)));
    let buckets = parts.buckets.regions.iter().map(|(region, cells)| {
        let descent = parts.descents.get(region).cloned().unwrap_or_default();
        Body::Buckets(pb::ControlBuckets {
            region: region.to_string(),
            runs: runs(cells),
            heir: descent.heir.map(|cell| cell.0),
            earlier: descent.earlier.into_iter().map(|cell| cell.0).collect(),
        })
    });
    let seats = parts.seats.iter();
    let seats = seats.map(|(agent, found)| Body::Seat(seat(agent, found)));
    let plans = parts.plans.iter().map(|stored| {
        Body::Plan(pb::ControlPlan {
            version: stored.version.0,
            wall_ms: stored.wall_ms,
            by: stored.by.to_string(),
            plan: Some(crate::plan::plan_to_wire(&stored.plan)),
        })
    });
    let layouts = &parts.layouts;
    let staged = layouts
        .staged
        .iter()
        .map(|it| Body::StagedLayout(layout(it)));
    let layouts = layouts.applied.iter().map(|it| Body::Layout(layout(it)));
    let requests = parts.requests.iter().flat_map(|(place, requests)| {
        let rows = requests.rows.iter();
        rows.map(|row| Body::Request(request(*place, row)))
    });
    let bodies = head
        .chain(sites)
        .chain(nodes)
        .chain(cells)
        .chain(gone)
        .chain(buckets)
        .chain(seats)
        .chain(plans)
        .chain(layouts)
        .chain(staged)
        .chain(requests);
    bodies.map(|body| Record { record: Some(body) }).collect()
}

fn seat(agent: &AgentId, seat: &Seat) -> pb::ControlSeat {
    pb::ControlSeat {
        agent: agent.to_string(),
        cell: seat.cell.0,
        since: seat.since.0,
    }
}

pub(super) fn tail(records: u64) -> Record {
    Record {
        record: Some(Body::Tail(pb::SnapshotTail { records })),
    }
}

fn head(parts: &ControlParts) -> pb::ControlHead {
    let cluster = parts.cluster.as_ref();
    pb::ControlHead {
        format: CONTROL_FORMAT,
        applied: parts.applied.0,
        now_ms: parts.now.0,
        wall_ms: parts.wall_ms,
        cluster: cluster.map(|cluster| cluster.id.to_string()),
        cluster_name: cluster
            .map(|cluster| cluster.name.clone())
            .unwrap_or_default(),
        profile: cluster
            .map_or(pb::Profile::Unspecified, |cluster| profile(cluster.profile))
            .into(),
        next_node: parts.next_node.0,
        next_cell: parts.next_cell.0,
        first_cell: parts.buckets.first.map(|cell| cell.0),
        one_cell: cluster.is_some_and(|cluster| cluster.one_cell),
        layout_version: parts.layouts.last,
    }
}

fn node(id: NodeId, node: &Node) -> pb::ControlNode {
    pb::ControlNode {
        id: id.0,
        name: node.name.to_string(),
        site: node.site.to_string(),
        addresses: Some(addresses(&node.addresses)),
        program: node.program.clone(),
        machine_version: machine_to_wire(node.machine),
        request_id: node.request_id.as_ref().map(request_id_to_wire),
        fingerprint: node.fingerprint,
        joined_wall_ms: node.joined_wall_ms,
        leaving: node.leaving.as_ref().map(leaving),
        drained: node.drained.as_ref().map(drained),
        absent: node.absent,
        removed_wall_ms: node.removed_wall_ms,
    }
}

fn lost(lost: Lost) -> pb::Lost {
    match lost {
        Lost::Nothing => pb::Lost::Unspecified,
        Lost::Lead => pb::Lost::Lead,
        Lost::Votes => pb::Lost::Votes,
    }
}

fn drained(drained: &Drained) -> pb::Drained {
    pb::Drained {
        wall_ms: drained.wall_ms,
        by: drained.by.to_string(),
        reason: drained.reason.clone(),
        spread_ms: drained.spread_ms,
    }
}

fn leaving(leaving: &Leaving) -> pb::Leaving {
    pb::Leaving {
        wall_ms: leaving.wall_ms,
        by: leaving.by.to_string(),
        successor: leaving.successor.map(|node| node.0),
    }
}

fn cell(id: CellId, cell: &Cell) -> pb::ControlCell {
    pb::ControlCell {
        id: id.0,
        name: cell.name.clone(),
        home: cell.home.to_string(),
        members: members(&cell.members),
        running: cell.running,
        left_behind: Vec::new(),
        deputies: members(&cell.deputies),
    }
}

fn given_up(id: CellId, gone: &GivenUp) -> pb::ControlGivenUp {
    pb::ControlGivenUp {
        id: id.0,
        name: gone.name.clone(),
        home: gone.home.to_string(),
        wall_ms: gone.wall_ms,
        by: gone.by.as_ref().map(ToString::to_string),
    }
}

/// Run-length encodes the assignment of buckets to cells. A region is a single run until some of
/// its buckets move.
fn runs(cells: &[CellId]) -> Vec<pb::BucketRun> {
    let mut runs: Vec<pb::BucketRun> = Vec::new();
    for cell in cells {
        match runs.last_mut() {
            Some(run) if run.cell == cell.0 => run.length += 1,
            _ => runs.push(pb::BucketRun {
                length: 1,
                cell: cell.0,
            }),
        }
    }
    runs
}

fn request(place: RequestPlace, row: &RequestRow) -> pb::ControlRequest {
    use pb::control_request::Done;
    let place = match place {
        RequestPlace::Nodes => pb::RequestPlace::Nodes,
        RequestPlace::Cells => pb::RequestPlace::Cells,
        RequestPlace::Plan => pb::RequestPlace::Plan,
    };
    let done = match &row.done {
        ControlDone::Nothing => Done::Nothing(pb::DoneNothing {}),
        ControlDone::Joined { node } => Done::Joined(node.0),
        ControlDone::CellCreated { cell } => Done::CellCreated(cell.0),
        ControlDone::Layout { version } => Done::Layout(*version),
        ControlDone::PlanApplied { version, unchanged } => Done::PlanApplied(pb::DonePlan {
            version: version.0,
            unchanged: *unchanged,
        }),
    };
    pb::ControlRequest {
        place: place.into(),
        principal: row.principal.clone(),
        request_id: Some(request_id_to_wire(&row.request_id)),
        fingerprint: row.fingerprint,
        at_ms: row.at.0,
        done: Some(done),
    }
}
