//! Decodes the control state from its snapshot records.
//!
//! A snapshot must start with a head record and end with a tail record that has the correct record
//! count. Every field is validated. The reverse conversion is in `control_to_wire`.

use std::collections::BTreeSet;
use std::sync::Arc;

use ::pb::store::v1::{self as pb, control_record::Record as Body};
use domain::control::given_up::GivenUp;
use domain::control::heirs::Descent;
use domain::control::home::Seat;
use domain::control::reply::RequestPlace;
use domain::control::requests::RequestRow;
use domain::control::sites::Lost;
use domain::control::state::{Cell, Cluster, Drained, Leaving, Node, Site, StoredPlan};
use domain::control::{BUCKETS, ControlDone, ControlParts};
use domain::ids::{CellId, CellTime, LogIndex, NodeId, PlanVersion, SiteId};

use super::CONTROL_FORMAT;
use super::chunks::{ChunkReader, not_whole};
use crate::control::from_wire::{addresses, away, cluster, layout, members, profile, site_state};
use crate::error::{WireError, check_format, machine_version};
use crate::ids::{name, need, request_id};

type Read<T> = Result<T, WireError>;

pub(super) fn parts<C: AsRef<[u8]>>(chunks: &[C]) -> Read<ControlParts> {
    let mut reader = ChunkReader::new(chunks);
    let mut next = || -> Read<Option<Body>> {
        let record = reader.next::<pb::ControlRecord>()?;
        record
            .map(|record| need(record.record, "record"))
            .transpose()
    };
    let Some(Body::Head(stored)) = next()? else {
        return Err(not_whole("the first record is not a head record"));
    };
    let mut parts = head(&stored)?;
    let mut records = 1;
    loop {
        match next()? {
            None => return Err(not_whole("the tail record is missing")),
            Some(Body::Tail(tail)) if tail.records == records => break,
            Some(Body::Tail(_)) => return Err(not_whole("the record count does not match the tail record")),
            Some(record) => load(&mut parts, record)?,
        }
        records += 1;
    }
    match next()? {
        None => Ok(parts),
        Some(_) => Err(not_whole("there is data after the tail record")),
    }
}

fn head(stored: &pb::ControlHead) -> Read<ControlParts> {
    check_format(stored.format, CONTROL_FORMAT)?;
    let cluster = match &stored.cluster {
        None => None,
        Some(id) => Some(Cluster {
            id: cluster(id)?,
            name: stored.cluster_name.clone(),
            profile: profile(stored.profile)?,
            one_cell: stored.one_cell,
        }),
    };
    let mut parts = ControlParts {
        applied: LogIndex(stored.applied),
        now: CellTime(stored.now_ms),
        wall_ms: stored.wall_ms,
        cluster,
        next_node: NodeId(stored.next_node),
        next_cell: CellId(stored.next_cell),
        ..ControlParts::default()
    };
    parts.buckets.first = stored.first_cell.map(CellId);
    parts.layouts.last = stored.layout_version;
    Ok(parts)
}

fn load(parts: &mut ControlParts, record: Body) -> Read<()> {
    match record {
        Body::Head(_) | Body::Tail(_) => return Err(not_whole("there is more than one head record")),
        Body::Site(site) => {
            let found = Site {
                time_zone: site.time_zone.clone(),
                state: site_state(site.state)?,
                since_wall_ms: site.since_wall_ms,
                since: CellTime(site.since_ms),
                lost: lost(site.lost)?,
                drained: site.drained.as_ref().map(drained).transpose()?,
                away_ms: away(&site.away)?,
            };
            parts.sites.insert(name(&site.site, "site")?, found);
        }
        Body::Node(stored) => drop(parts.nodes.insert(NodeId(stored.id), node(&stored)?)),
        Body::Cell(stored) => {
            let id = CellId(stored.id);
            parts.cells.insert(id, cell(&stored)?);
            let left = stored.left_behind.iter();
            let left = left.map(|account| name(account, "cell.former_accounts"));
            let left = left.collect::<Read<BTreeSet<_>>>()?;
            if !left.is_empty() {
                parts.left_behind.insert(id, left);
            }
        }
        Body::GivenUp(stored) => {
            let gone = given_up(&stored)?;
            parts.given_up.insert(CellId(stored.id), gone);
        }
        Body::Buckets(stored) => {
            let cells = buckets(&stored.runs)?;
            let region: SiteId = name(&stored.region, "region")?;
            let descent = Descent {
                heir: stored.heir.map(CellId),
                earlier: stored.earlier.iter().copied().map(CellId).collect(),
            };
            if descent != Descent::default() {
                parts.descents.insert(region.clone(), descent);
            }
            parts.buckets.regions.insert(region, cells);
        }
        Body::Seat(stored) => {
            let seat = Seat {
                cell: CellId(stored.cell),
                since: LogIndex(stored.since),
            };
            parts.seats.insert(name(&stored.agent, "agent_placement.agent")?, seat);
        }
        Body::Plan(stored) => parts.plans.push(Arc::new(plan(&stored)?)),
        Body::Layout(stored) => parts.layouts.applied.push(layout(&stored)?),
        Body::StagedLayout(stored) => parts.layouts.staged = Some(layout(&stored)?),
        Body::Request(stored) => {
            let (place, row) = request(&stored)?;
            parts.requests.entry(place).or_default().rows.push(row);
        }
    }
    Ok(())
}

fn node(stored: &pb::ControlNode) -> Read<Node> {
    let request_id = match &stored.request_id {
        None => None,
        Some(_) => Some(request_id(stored.request_id.as_ref())?),
    };
    Ok(Node {
        name: name(&stored.name, "node.name")?,
        site: name(&stored.site, "node.site")?,
        addresses: addresses(stored.addresses.as_ref())?,
        program: stored.program.clone(),
        machine: machine_version(stored.machine_version),
        request_id,
        fingerprint: stored.fingerprint,
        joined_wall_ms: stored.joined_wall_ms,
        leaving: stored.leaving.as_ref().map(leaving).transpose()?,
        drained: stored.drained.as_ref().map(drained).transpose()?,
        absent: stored.absent,
        removed_wall_ms: stored.removed_wall_ms,
    })
}

fn lost(value: i32) -> Read<Lost> {
    match pb::Lost::try_from(value) {
        Ok(pb::Lost::Unspecified) => Ok(Lost::Nothing),
        Ok(pb::Lost::Lead) => Ok(Lost::Lead),
        Ok(pb::Lost::Votes) => Ok(Lost::Votes),
        Err(_) => Err(WireError::BadValue {
            field: "site.failover",
            value: u64::from(value.unsigned_abs()),
        }),
    }
}

fn drained(stored: &pb::Drained) -> Read<Drained> {
    Ok(Drained {
        wall_ms: stored.wall_ms,
        by: name(&stored.by, "drained.by")?,
        reason: stored.reason.clone(),
        spread_ms: stored.spread_ms,
    })
}

fn leaving(stored: &pb::Leaving) -> Read<Leaving> {
    Ok(Leaving {
        wall_ms: stored.wall_ms,
        by: name(&stored.by, "node.decommissioning.by")?,
        successor: stored.successor.map(NodeId),
    })
}

fn cell(stored: &pb::ControlCell) -> Read<Cell> {
    Ok(Cell {
        name: stored.name.clone(),
        home: name(&stored.home, "cell.home")?,
        members: members(&stored.members)?,
        deputies: members(&stored.deputies)?,
        running: stored.running,
    })
}

fn given_up(stored: &pb::ControlGivenUp) -> Read<GivenUp> {
    let by = stored.by.as_ref().map(|by| name(by, "abandoned_cell.by"));
    Ok(GivenUp {
        name: stored.name.clone(),
        home: name(&stored.home, "abandoned_cell.home")?,
        wall_ms: stored.wall_ms,
        by: by.transpose()?,
    })
}

fn buckets(runs: &[pb::BucketRun]) -> Read<Vec<CellId>> {
    let mut cells = Vec::with_capacity(usize::from(BUCKETS));
    for run in runs {
        let length = usize::try_from(run.length).unwrap_or(usize::MAX);
        if length > usize::from(BUCKETS) - cells.len() {
            let value = u64::from(run.length);
            return Err(WireError::BadValue {
                field: "buckets.length",
                value,
            });
        }
        cells.extend(std::iter::repeat_n(CellId(run.cell), length));
    }
    if cells.len() < usize::from(BUCKETS) {
        return Err(not_whole("a region has too few buckets"));
    }
    Ok(cells)
}

fn plan(stored: &pb::ControlPlan) -> Read<StoredPlan> {
    Ok(StoredPlan {
        version: PlanVersion(stored.version),
        wall_ms: stored.wall_ms,
        by: name(&stored.by, "config.by")?,
        plan: Arc::new(crate::plan::plan_from_wire(need(
            stored.plan.as_ref(),
            "routing_config.config",
        )?)?),
    })
}

fn request(stored: &pb::ControlRequest) -> Read<(RequestPlace, RequestRow)> {
    use pb::control_request::Done;
    let place = match stored.place() {
        pb::RequestPlace::Nodes => RequestPlace::Nodes,
        pb::RequestPlace::Cells => RequestPlace::Cells,
        pb::RequestPlace::Plan => RequestPlace::Plan,
        pb::RequestPlace::Unspecified => {
            let value = u64::from(stored.place.unsigned_abs());
            return Err(WireError::BadValue {
                field: "request.scope",
                value,
            });
        }
    };
    let done = match need(stored.done.as_ref(), "request.done")? {
        Done::Nothing(_) => ControlDone::Nothing,
        Done::Joined(node) => ControlDone::Joined {
            node: NodeId(*node),
        },
        Done::CellCreated(cell) => ControlDone::CellCreated {
            cell: CellId(*cell),
        },
        Done::Layout(version) => ControlDone::Layout { version: *version },
        Done::PlanApplied(applied) => ControlDone::PlanApplied {
            version: PlanVersion(applied.version),
            unchanged: applied.unchanged,
        },
    };
    let row = RequestRow {
        principal: stored.principal.clone(),
        request_id: request_id(stored.request_id.as_ref())?,
        fingerprint: stored.fingerprint,
        at: CellTime(stored.at_ms),
        done,
    };
    Ok((place, row))
}
