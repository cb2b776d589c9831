//! Protobuf conversions for the inputs to a routing decision: the agents and cells that were
//! considered or excluded.
//!
//! Every value round-trips unchanged, and decoding validates every field. The decisions themselves
//! are encoded in `snapshot`, and the remote agent requests that carry these inputs in
//! `cell::cross_cell`.

use acd::matching::cell_selection::{CELLS_MAX, CellLoadSample, CellSelection, CellVerdict};
use acd::matching::routing_decisions::{
    Exclusion, RankMetric, RankedCandidate, RoutingAlternatives,
};
use proto_internal::store::v1::{self as pb, considered_agent::Criterion};
use types::ids::{AgentId, CellId};

use crate::error::CodecError;
use crate::ids::{bad_enum, name, narrow_u8, required};

type DecodeResult<T> = Result<T, CodecError>;

pub(crate) fn excluded_to_wire(excluded: &[(AgentId, Exclusion)]) -> Vec<pb::ExcludedAgent> {
    let rows = excluded.iter().map(|(agent, reason)| pb::ExcludedAgent {
        agent: agent.to_string(),
        reason: exclusion_to_wire(*reason).into(),
    });
    rows.collect()
}

pub(crate) fn excluded(stored: &[pb::ExcludedAgent]) -> DecodeResult<Vec<(AgentId, Exclusion)>> {
    let mut rows = Vec::with_capacity(stored.len());
    for row in stored {
        rows.push((name(&row.agent, "excluded.agent")?, exclusion(row.reason)?));
    }
    Ok(rows)
}

pub(crate) fn considered_to_wire(considered: &[RankedCandidate]) -> Vec<pb::ConsideredAgent> {
    considered.iter().map(candidate_to_wire).collect()
}

pub(crate) fn considered(stored: &[pb::ConsideredAgent]) -> DecodeResult<Vec<RankedCandidate>> {
    let mut rows = Vec::with_capacity(stored.len());
    for row in stored {
        rows.push(candidate(row)?);
    }
    Ok(rows)
}

pub(super) fn candidate_to_wire(one: &RankedCandidate) -> pb::ConsideredAgent {
    pb::ConsideredAgent {
        agent: one.agent.to_string(),
        count: one.count,
        idle_ms: one.idle_ms,
        short_on_time: one.is_short_on_time,
        criterion: match one.metric {
            RankMetric::Idle => None,
            RankMetric::Load { used, capacity } => {
                Some(Criterion::Load(pb::UnitsInUse { used, capacity }))
            }
            RankMetric::SinceOffer(ms) => Some(Criterion::SinceOfferMs(ms.unwrap_or(u64::MAX))),
            RankMetric::Levels(levels) => Some(Criterion::Levels(levels)),
            RankMetric::Tier(tier) => Some(Criterion::Tier(tier.into())),
            RankMetric::Weighted(idle_ms) => Some(Criterion::WeightedIdleMs(idle_ms)),
        },
    }
}

pub(super) fn candidate(row: &pb::ConsideredAgent) -> DecodeResult<RankedCandidate> {
    Ok(RankedCandidate {
        agent: name(&row.agent, "considered.agent")?,
        count: row.count,
        idle_ms: row.idle_ms,
        is_short_on_time: row.short_on_time,
        metric: match &row.criterion {
            None => RankMetric::Idle,
            Some(Criterion::Load(load)) => {
                RankMetric::Load { used: load.used, capacity: load.capacity }
            }
            Some(Criterion::SinceOfferMs(ms)) => {
                RankMetric::SinceOffer(Some(*ms).filter(|ms| *ms != u64::MAX))
            }
            Some(Criterion::Levels(levels)) => RankMetric::Levels(*levels),
            Some(Criterion::Tier(tier)) => RankMetric::Tier(narrow_u8(*tier, "considered.tier")?),
            Some(Criterion::WeightedIdleMs(idle_ms)) => RankMetric::Weighted(*idle_ms),
        },
    })
}

fn exclusion_to_wire(reason: Exclusion) -> pb::ExclusionReason {
    match reason {
        Exclusion::NotReady => pb::ExclusionReason::NotReady,
        Exclusion::Unreachable => pb::ExclusionReason::Unreachable,
        Exclusion::AtCapacity => pb::ExclusionReason::AtCapacity,
        Exclusion::NotResponding => pb::ExclusionReason::NotResponding,
        Exclusion::BackOff => pb::ExclusionReason::Backoff,
        Exclusion::OffShift => pb::ExclusionReason::OffShift,
        Exclusion::Ramp => pb::ExclusionReason::LoginRampUp,
        Exclusion::RecentlyDeclined => pb::ExclusionReason::Declined,
        Exclusion::Retired => pb::ExclusionReason::Removed,
        Exclusion::Residency => pb::ExclusionReason::Residency,
        Exclusion::Contract => pb::ExclusionReason::ContractLimit,
        Exclusion::KeptForCall => pb::ExclusionReason::KeptForCall,
    }
}

fn exclusion(stored: i32) -> DecodeResult<Exclusion> {
    match pb::ExclusionReason::try_from(stored) {
        Ok(pb::ExclusionReason::NotReady) => Ok(Exclusion::NotReady),
        Ok(pb::ExclusionReason::Unreachable) => Ok(Exclusion::Unreachable),
        Ok(pb::ExclusionReason::AtCapacity) => Ok(Exclusion::AtCapacity),
        Ok(pb::ExclusionReason::NotResponding) => Ok(Exclusion::NotResponding),
        Ok(pb::ExclusionReason::Backoff) => Ok(Exclusion::BackOff),
        Ok(pb::ExclusionReason::OffShift) => Ok(Exclusion::OffShift),
        Ok(pb::ExclusionReason::LoginRampUp) => Ok(Exclusion::Ramp),
        Ok(pb::ExclusionReason::Declined) => Ok(Exclusion::RecentlyDeclined),
        Ok(pb::ExclusionReason::Removed) => Ok(Exclusion::Retired),
        Ok(pb::ExclusionReason::Residency) => Ok(Exclusion::Residency),
        Ok(pb::ExclusionReason::ContractLimit) => Ok(Exclusion::Contract),
        Ok(pb::ExclusionReason::KeptForCall) => Ok(Exclusion::KeptForCall),
        Ok(pb::ExclusionReason::Unspecified) | Err(_) => Err(bad_enum("excluded.reason", stored)),
    }
}

pub(super) fn alternatives_to_wire(alternatives: &RoutingAlternatives) -> pb::CandidateAgents {
    pb::CandidateAgents {
        candidates: alternatives.candidates,
        considered: considered_to_wire(&alternatives.considered),
        excluded: excluded_to_wire(&alternatives.excluded),
        excluded_omitted: alternatives.excluded_more,
    }
}

pub(super) fn alternatives(
    stored: Option<&pb::CandidateAgents>,
) -> DecodeResult<RoutingAlternatives> {
    let stored = required(stored, "others")?;
    Ok(RoutingAlternatives {
        candidates: stored.candidates,
        considered: considered(&stored.considered)?,
        excluded: excluded(&stored.excluded)?,
        excluded_more: stored.excluded_omitted,
    })
}

pub(crate) fn cell_selection_to_wire(cell_selection: &CellSelection) -> pb::CellChoice {
    let cells = cell_selection.cells.iter().map(|sample| pb::CellLoadSample {
        cell: sample.cell.0,
        age_ms: sample.age_ms,
        idle: sample.idle,
        cost_ms: sample.cost_ms,
        verdict: verdict_to_wire(sample.verdict).into(),
        best: sample.best.as_ref().map(candidate_to_wire),
    });
    pb::CellChoice {
        cost_budget_ms: cell_selection.max_cost_ms,
        cells: cells.collect(),
        cells_omitted: cell_selection.more,
    }
}

pub(crate) fn cell_selection(stored: &pb::CellChoice) -> DecodeResult<CellSelection> {
    if stored.cells.len() > CELLS_MAX {
        return Err(CodecError::BadValue {
            field: "choice.cells",
            value: stored.cells.len() as u64,
        });
    }
    let mut cells = Vec::with_capacity(stored.cells.len());
    for sample in &stored.cells {
        cells.push(CellLoadSample {
            cell: CellId(sample.cell),
            age_ms: sample.age_ms,
            idle: sample.idle,
            cost_ms: sample.cost_ms,
            verdict: verdict(sample.verdict)?,
            best: sample.best.as_ref().map(candidate).transpose()?,
        });
    }
    Ok(CellSelection { max_cost_ms: stored.cost_budget_ms, cells, more: stored.cells_omitted })
}

fn verdict_to_wire(verdict: CellVerdict) -> pb::CellVerdict {
    match verdict {
        CellVerdict::Chosen => pb::CellVerdict::Chosen,
        CellVerdict::Awaited => pb::CellVerdict::Awaited,
        CellVerdict::RankedLower => pb::CellVerdict::RankedLower,
        CellVerdict::NoIdleAgent => pb::CellVerdict::NoIdleAgent,
        CellVerdict::TooCostly => pb::CellVerdict::TooCostly,
        CellVerdict::NoEligibleAgent => pb::CellVerdict::NoEligibleAgent,
        CellVerdict::Residency => pb::CellVerdict::Residency,
        CellVerdict::TooManyRequests => pb::CellVerdict::TooManyRequests,
        CellVerdict::NoRecentReport => pb::CellVerdict::NoRecentReport,
    }
}

fn verdict(stored: i32) -> DecodeResult<CellVerdict> {
    match pb::CellVerdict::try_from(stored) {
        Ok(pb::CellVerdict::Chosen) => Ok(CellVerdict::Chosen),
        Ok(pb::CellVerdict::Awaited) => Ok(CellVerdict::Awaited),
        Ok(pb::CellVerdict::RankedLower) => Ok(CellVerdict::RankedLower),
        Ok(pb::CellVerdict::NoIdleAgent) => Ok(CellVerdict::NoIdleAgent),
        Ok(pb::CellVerdict::TooCostly) => Ok(CellVerdict::TooCostly),
        Ok(pb::CellVerdict::NoEligibleAgent) => Ok(CellVerdict::NoEligibleAgent),
        Ok(pb::CellVerdict::Residency) => Ok(CellVerdict::Residency),
        Ok(pb::CellVerdict::TooManyRequests) => Ok(CellVerdict::TooManyRequests),
        Ok(pb::CellVerdict::NoRecentReport) => Ok(CellVerdict::NoRecentReport),
        Ok(pb::CellVerdict::Unspecified) | Err(_) => Err(bad_enum("choice.verdict", stored)),
    }
}
