//! Converts routing decisions into their API form.
//!
//! Each decision names the rule that applied, who or what made the decision, and why other agents
//! were excluded. The decisions themselves are made by the ACD.

use acd::conversation::transcript::Author as By;
use acd::matching::cell_selection::{CellLoadSample, CellSelection, CellVerdict};
use acd::matching::routing_decisions::{
    Exclusion, RankMetric, RankedCandidate, RoutingDecision, RoutingMethod,
};
use proto_api::v1::author::Kind;
use proto_api::v1::{self as api, Author};
use types::ids::CellId;
use types::routing_config::Strategy;

/// Looks up the display name of a cell.
pub(crate) type CellNameFn<'n> = &'n dyn Fn(CellId) -> String;

/// Converts a routing decision into the form shown to supervisors.
pub(crate) fn routing_decision(
    routing_decision: &RoutingDecision,
    names: CellNameFn<'_>,
) -> api::RoutingDecision {
    let excluded = routing_decision.excluded.iter().map(|(agent, why)| api::ExcludedAgent {
        agent: agent.to_string(),
        reason: exclusion_text(*why).to_owned(),
    });
    let considered = routing_decision.considered.iter();
    let considered = considered.map(|one| api::AgentConsidered {
        agent: one.agent.to_string(),
        reason: candidate_text(one),
    });
    let ordered = routing_decision.directive.as_deref();
    let to = ordered.and_then(|order| order.to.as_ref());
    api::RoutingDecision {
        log_index: routing_decision.index.0,
        at_ms: routing_decision.at.0,
        routing_config_version: routing_decision.config_version.0,
        decision: decision_name(routing_decision.method).to_owned(),
        agent: routing_decision.chosen.as_ref().map(ToString::to_string).unwrap_or_default(),
        rule: rule_text(routing_decision.method).to_owned(),
        candidates: routing_decision.candidates,
        considered: considered.collect(),
        excluded: excluded.collect(),
        excluded_omitted: routing_decision.excluded_more,
        waited_ms: routing_decision.waited_ms,
        outcome: routing_decision.outcome.map_or("", |outcome| outcome.as_str()).to_owned(),
        decline_reason: routing_decision.declined.as_deref().unwrap_or_default().to_owned(),
        by: ordered.filter(|order| order.by != By::System).map(|order| author(&order.by)),
        reason: ordered.map_or("", |order| &order.reason).to_owned(),
        to_queue: to.map(ToString::to_string).unwrap_or_default(),
        overflow_level: routing_decision.overflow_steps.into(),
        cells: routing_decision.selection.iter().flat_map(|one| cells(one, names)).collect(),
        cells_omitted: routing_decision.selection.as_ref().map_or(0, |one| one.more),
    }
}

/// Describes the values by which the routing strategy ranked an available agent.
fn candidate_text(one: &RankedCandidate) -> String {
    let since = seconds(one.idle_ms);
    let idle = match one.count {
        0 => format!("idle for {since}"),
        count => format!("{count} active, last conversation ended {since} ago"),
    };
    let compared = match one.metric {
        RankMetric::Idle => idle,
        RankMetric::Load { used, capacity } => {
            let percent = used.saturating_mul(100).checked_div(capacity).unwrap_or(0);
            format!("{percent}% of capacity in use, last conversation ended {since} ago")
        }
        RankMetric::SinceOffer(None) => "no previous offer".to_owned(),
        RankMetric::SinceOffer(Some(ms)) => format!("last offer {} ago", seconds(ms)),
        RankMetric::Levels(levels) => format!("total skill level {levels}, {idle}"),
        RankMetric::Tier(tier) => format!("tier {tier}, {idle}"),
        RankMetric::Weighted(idle_ms) => format!("weighted idle time {} s", idle_ms / 1_000),
    };
    if one.is_short_on_time { format!("{compared}, shift ends soon") } else { compared }
}

/// Converts the cells that were compared for a conversation, starting with the chosen one.
fn cells(choice: &CellSelection, names: CellNameFn<'_>) -> Vec<api::CellConsidered> {
    let cells = choice.cells.iter().map(|sample| api::CellConsidered {
        cell: names(sample.cell),
        requested: matches!(sample.verdict, CellVerdict::Chosen | CellVerdict::Awaited),
        reason: verdict_text(sample, choice.max_cost_ms),
        idle_capacity: sample.idle,
        report_age_ms: sample.age_ms,
        cost_ms: sample.cost_ms,
    });
    cells.collect()
}

/// Describes why a cell was chosen or skipped.
fn verdict_text(sample: &CellLoadSample, max_cost_ms: u64) -> String {
    let cost = seconds(sample.cost_ms);
    let best = sample.best.as_ref().map_or_else(String::new, |best| {
        let costs = if sample.cost_ms > 0 { format!(", cost {cost}") } else { String::new() };
        format!("{} ({}{costs})", best.agent, candidate_text(best))
    });
    match sample.verdict {
        CellVerdict::Chosen => format!("had the best free agent: {best}"),
        CellVerdict::RankedLower => format!("its best free agent ranked lower: {best}"),
        CellVerdict::Awaited => "all agents were busy, so it waited there too".to_owned(),
        CellVerdict::NoIdleAgent => "no idle agents".to_owned(),
        CellVerdict::TooCostly => {
            format!("cost {cost}, compared with a local wait of {}", seconds(max_cost_ms))
        }
        CellVerdict::NoEligibleAgent => "no eligible agents".to_owned(),
        CellVerdict::Residency => "excluded by data residency".to_owned(),
        CellVerdict::TooManyRequests => "too many open requests to this cell".to_owned(),
        // A healthy cell's first report may still have been on its way.
        CellVerdict::NoRecentReport => "load not known at the time".to_owned(),
    }
}

fn seconds(ms: u64) -> String {
    format!("{} s", ms.div_ceil(1_000))
}

/// Converts the party that made a routing decision into an API `Author`. Its name is the ID from
/// the routing configuration.
fn author(by: &By) -> Author {
    let of =
        |kind: Kind, name: String| Author { kind: kind.into(), display_name: name.clone(), name };
    match by {
        By::Customer => of(Kind::Customer, String::new()),
        By::Agent(agent) => of(Kind::Agent, agent.to_string()),
        By::Bot => of(Kind::Bot, String::new()),
        By::Supervisor(supervisor) => of(Kind::Supervisor, supervisor.to_string()),
        By::System => of(Kind::System, String::new()),
    }
}

fn decision_name(found: RoutingMethod) -> &'static str {
    match found {
        RoutingMethod::ByStrategy(_) | RoutingMethod::RemoteCell(_) => "offered",
        RoutingMethod::Preferred => "preferred",
        RoutingMethod::Named | RoutingMethod::ToQueue => "transferred",
        RoutingMethod::Assigned => "assigned",
        RoutingMethod::ToPersonalQueue => "personal_queue",
        RoutingMethod::Requeued => "requeued",
        RoutingMethod::Unquarantined => "released",
        RoutingMethod::Ended => "ended",
        RoutingMethod::ByFirstMessage => "classified",
        RoutingMethod::UnknownDetailsDropped => "accepted",
    }
}

fn rule_text(found: RoutingMethod) -> &'static str {
    match found {
        RoutingMethod::ByStrategy(Strategy::LongestIdle) => "longest idle",
        RoutingMethod::ByStrategy(Strategy::LeastLoad) => "least load",
        RoutingMethod::ByStrategy(Strategy::RoundRobin) => "round robin",
        RoutingMethod::ByStrategy(Strategy::BestSkill) => "best skill match",
        RoutingMethod::ByStrategy(Strategy::TierOrder) => "tier order",
        RoutingMethod::ByStrategy(Strategy::Weighted) => "best weighted score",
        RoutingMethod::Preferred => "preferred agent",
        RoutingMethod::Named => "direct transfer",
        RoutingMethod::ToQueue => "transfer to a queue",
        RoutingMethod::Assigned => "assigned by a supervisor",
        RoutingMethod::ToPersonalQueue => "waiting in the agent's personal queue",
        RoutingMethod::Requeued => "requeued by a supervisor",
        RoutingMethod::Unquarantined => "released from quarantine",
        RoutingMethod::Ended => "ended by a supervisor",
        RoutingMethod::ByFirstMessage => "classified by the first message",
        RoutingMethod::UnknownDetailsDropped => {
            "without values unknown to the routing configuration"
        }
        RoutingMethod::RemoteCell(_) => "best free agent of another cell",
    }
}

fn exclusion_text(why: Exclusion) -> &'static str {
    match why {
        Exclusion::NotReady => "not ready",
        Exclusion::Unreachable => "logged out or disconnected",
        Exclusion::AtCapacity => "at capacity",
        Exclusion::NotResponding => "not responding",
        Exclusion::BackOff => "backing off after a missed offer",
        // Both cases temporarily exclude the agent in the same way, so they cannot be distinguished
        // here.
        Exclusion::RecentlyDeclined => "declined or was removed from this conversation",
        Exclusion::Retired => "retired",
        Exclusion::OffShift => "off shift or on a scheduled break",
        Exclusion::Residency => "excluded by data residency",
        Exclusion::Contract => "outsourcer contract limit reached",
        Exclusion::Ramp => "ramping up after login",
        Exclusion::KeptForCall => "needed for a waiting call",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidate_text_shows_the_values_the_strategy_compared() {
        let describe = |metric, count| {
            let one = RankedCandidate {
                agent: "ana".parse().unwrap(),
                metric,
                count,
                idle_ms: 60_000,
                is_short_on_time: false,
            };
            candidate_text(&one)
        };
        assert_eq!(describe(RankMetric::Idle, 0), "idle for 60 s");
        assert_eq!(
            describe(RankMetric::Tier(2), 1),
            "tier 2, 1 active, last conversation ended 60 s ago"
        );
        assert_eq!(describe(RankMetric::Weighted(75_000), 0), "weighted idle time 75 s");
    }

    #[test]
    fn cell_without_a_load_report_is_not_called_unreachable() {
        let sample = CellLoadSample {
            cell: CellId(2),
            verdict: CellVerdict::NoRecentReport,
            age_ms: None,
            idle: 0,
            cost_ms: 0,
            best: None,
        };
        let choice = CellSelection::new(0, vec![sample]);
        let considered = cells(&choice, &CellId::name);
        assert_eq!(considered[0].reason, "load not known at the time");
    }
}
