//! Protobuf conversions for the inputs to a routing decision: the agents and cells that were
//! considered or excluded.
//!
//! Every value round-trips unchanged, and decoding validates every field. The decisions themselves
//! are encoded in `snapshot`, and the remote agent requests that carry these inputs in
//! `cell::cross_cell`.

use ::pb::store::v1 as pb;
use domain::cell::choice::{Ahead, CELLS_MAX, Choice, Sight, Wish};
use domain::cell::receipts::{Considered, Exclusion, Measure, Others};
use domain::ids::{AgentId, CellId, CellTime, LogIndex};

use crate::error::WireError;
use crate::ids::{bad_enum, name, need, small};
use crate::plan::from_wire::{maybe_urgency, urgency};
use crate::plan::urgency_to_wire;

type Read<T> = Result<T, WireError>;

pub(crate) fn excluded_to_wire(excluded: &[(AgentId, Exclusion)]) -> Vec<pb::Excluded> {
    let rows = excluded.iter().map(|(agent, why)| pb::Excluded {
        agent: agent.to_string(),
        why: exclusion_to_wire(*why).into(),
    });
    rows.collect()
}

pub(crate) fn excluded(stored: &[pb::Excluded]) -> Read<Vec<(AgentId, Exclusion)>> {
    let mut rows = Vec::with_capacity(stored.len());
    for row in stored {
        rows.push((name(&row.agent, "excluded.agent")?, exclusion(row.why)?));
    }
    Ok(rows)
}

pub(crate) fn considered_to_wire(considered: &[Considered]) -> Vec<pb::Considered> {
    use pb::considered::By;
    let rows = considered.iter().map(|one| pb::Considered {
        agent: one.agent.to_string(),
        count: one.count,
        idle_since_ms: one.idle_since.0,
        by: match one.by {
            Measure::Idle => None,
            Measure::Load { used, capacity } => Some(By::Load(pb::UnitsInUse { used, capacity })),
            Measure::Asked(index) => Some(By::Asked(index.0)),
            Measure::Levels(levels) => Some(By::Levels(levels)),
            Measure::Tier(tier) => Some(By::Tier(tier.into())),
            Measure::Weighed(since_ms) => Some(By::WeighedMs(since_ms)),
        },
    });
    rows.collect()
}

pub(crate) fn considered(stored: &[pb::Considered]) -> Read<Vec<Considered>> {
    use pb::considered::By;
    let mut rows = Vec::with_capacity(stored.len());
    for row in stored {
        rows.push(Considered {
            agent: name(&row.agent, "considered.agent")?,
            count: row.count,
            idle_since: CellTime(row.idle_since_ms),
            by: match &row.by {
                None => Measure::Idle,
                Some(By::Load(load)) => Measure::Load {
                    used: load.used,
                    capacity: load.capacity,
                },
                Some(By::Asked(index)) => Measure::Asked(LogIndex(*index)),
                Some(By::Levels(levels)) => Measure::Levels(*levels),
                Some(By::Tier(tier)) => Measure::Tier(small(*tier, "considered.tier")?),
                Some(By::WeighedMs(since_ms)) => Measure::Weighed(*since_ms),
            },
        });
    }
    Ok(rows)
}

fn exclusion_to_wire(why: Exclusion) -> pb::Exclusion {
    match why {
        Exclusion::NotReady => pb::Exclusion::NotReady,
        Exclusion::Unreachable => pb::Exclusion::Unreachable,
        Exclusion::AtCapacity => pb::Exclusion::AtCapacity,
        Exclusion::NotResponding => pb::Exclusion::NotResponding,
        Exclusion::BackOff => pb::Exclusion::BackOff,
        Exclusion::OffShift => pb::Exclusion::OffShift,
        Exclusion::Ramp => pb::Exclusion::Ramp,
        Exclusion::PassedOver => pb::Exclusion::PassedOver,
        Exclusion::Retired => pb::Exclusion::Retired,
        Exclusion::Residency => pb::Exclusion::Residency,
        Exclusion::Contract => pb::Exclusion::Contract,
    }
}

fn exclusion(stored: i32) -> Read<Exclusion> {
    match pb::Exclusion::try_from(stored) {
        Ok(pb::Exclusion::NotReady) => Ok(Exclusion::NotReady),
        Ok(pb::Exclusion::Unreachable) => Ok(Exclusion::Unreachable),
        Ok(pb::Exclusion::AtCapacity) => Ok(Exclusion::AtCapacity),
        Ok(pb::Exclusion::NotResponding) => Ok(Exclusion::NotResponding),
        Ok(pb::Exclusion::BackOff) => Ok(Exclusion::BackOff),
        Ok(pb::Exclusion::OffShift) => Ok(Exclusion::OffShift),
        Ok(pb::Exclusion::Ramp) => Ok(Exclusion::Ramp),
        Ok(pb::Exclusion::PassedOver) => Ok(Exclusion::PassedOver),
        Ok(pb::Exclusion::Retired) => Ok(Exclusion::Retired),
        Ok(pb::Exclusion::Residency) => Ok(Exclusion::Residency),
        Ok(pb::Exclusion::Contract) => Ok(Exclusion::Contract),
        Ok(pb::Exclusion::Unspecified) | Err(_) => Err(bad_enum("excluded.reason", stored)),
    }
}

pub(super) fn others_to_wire(others: &Others) -> pb::OtherAgents {
    pb::OtherAgents {
        candidates: others.candidates,
        considered: considered_to_wire(&others.considered),
        excluded: excluded_to_wire(&others.excluded),
        excluded_more: others.excluded_more,
    }
}

pub(super) fn others(stored: Option<&pb::OtherAgents>) -> Read<Others> {
    let stored = need(stored, "others")?;
    Ok(Others {
        candidates: stored.candidates,
        considered: considered(&stored.considered)?,
        excluded: excluded(&stored.excluded)?,
        excluded_more: stored.excluded_more,
    })
}

pub(crate) fn choice_to_wire(choice: &Choice) -> pb::CellChoice {
    let cells = choice.cells.iter().map(|sight| pb::CellSight {
        cell: sight.cell.0,
        age_ms: sight.age_ms,
        idle: sight.idle,
        cost_ms: sight.cost_ms,
        rests: sight.rests,
        outside: sight.outside,
        line: sight.line.map(|ahead| pb::LineSight {
            standing: ahead.standing,
            waited_ms: ahead.waited_ms,
            urgency: urgency_to_wire(ahead.urgency),
        }),
    });
    pb::CellChoice {
        own: choice.wish.own.0,
        in_line: choice.wish.in_line,
        worth_ms: choice.wish.worth_ms,
        waited_ms: choice.wish.waited_ms,
        cells: cells.collect(),
        more: choice.more,
        urgency: urgency_to_wire(Some(choice.wish.urgency)),
    }
}

pub(crate) fn choice(stored: &pb::CellChoice) -> Read<Choice> {
    if stored.cells.len() > CELLS_MAX {
        return Err(WireError::BadValue {
            field: "choice.cells",
            value: stored.cells.len() as u64,
        });
    }
    let mut cells = Vec::with_capacity(stored.cells.len());
    for sight in &stored.cells {
        cells.push(Sight {
            cell: CellId(sight.cell),
            age_ms: sight.age_ms,
            idle: sight.idle,
            cost_ms: sight.cost_ms,
            rests: sight.rests,
            outside: sight.outside,
            line: sight.line.map(ahead).transpose()?,
        });
    }
    Ok(Choice {
        wish: Wish {
            own: CellId(stored.own),
            in_line: stored.in_line,
            urgency: urgency(stored.urgency)?,
            worth_ms: stored.worth_ms,
            waited_ms: stored.waited_ms,
        },
        cells,
        more: stored.more,
    })
}

fn ahead(stored: pb::LineSight) -> Read<Ahead> {
    Ok(Ahead {
        standing: stored.standing,
        urgency: maybe_urgency(stored.urgency)?,
        waited_ms: stored.waited_ms,
    })
}
