//! Converts routing decisions into their API form.
//!
//! Each decision names the rule that applied, the actor that made it, and why other agents were
//! excluded. The decisions themselves are made by the ACD.

use domain::cell::choice::{Against, Choice, Sight, Wish};
use domain::cell::receipts::{Considered, Exclusion, Found, Measure, Receipt};
use domain::cell::transcript::Author as By;
use domain::ids::{CellId, CellTime, LogIndex};
use domain::plan::Strategy;
use pb::api::v1::author::Kind;
use pb::api::v1::{self as api, Author};

/// Looks up the display name of a cell.
pub(crate) type Names<'n> = &'n dyn Fn(CellId) -> String;

/// Converts a routing decision into the form shown to supervisors.
pub(crate) fn receipt(receipt: &Receipt, names: Names<'_>) -> api::Receipt {
    let excluded = receipt.excluded.iter().map(|(agent, why)| api::Exclusion {
        agent: agent.to_string(),
        reason: exclusion_word(*why).to_owned(),
    });
    let considered = receipt.considered.iter();
    let considered = considered.map(|one| api::AgentConsidered {
        agent: one.agent.to_string(),
        reason: standing_words(one, receipt.at),
    });
    let ordered = receipt.ordered.as_deref();
    let to = ordered.and_then(|order| order.to.as_ref());
    api::Receipt {
        log_index: receipt.index.0,
        at_ms: receipt.at.0,
        plan_version: receipt.plan.0,
        decision: decision_word(receipt.found).to_owned(),
        agent: receipt
            .chosen
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        rule: rule_word(receipt.found).to_owned(),
        candidates: receipt.candidates,
        considered: considered.collect(),
        excluded: excluded.collect(),
        excluded_more: receipt.excluded_more,
        waited_ms: receipt.waited_ms,
        outcome: receipt
            .outcome
            .map_or("", |outcome| outcome.word())
            .to_owned(),
        declined: receipt.declined.as_deref().unwrap_or_default().to_owned(),
        by: ordered
            .filter(|order| order.by != By::Machine)
            .map(|order| author(&order.by)),
        why: ordered.map_or("", |order| &order.why).to_owned(),
        to_queue: to.map(ToString::to_string).unwrap_or_default(),
        widened: receipt.widened.into(),
        cells: receipt
            .choice
            .iter()
            .flat_map(|one| cells(one, names))
            .collect(),
        cells_more: receipt.choice.as_ref().map_or(0, |one| one.more),
    }
}

/// Describes the values by which the routing strategy ranked an available agent.
fn standing_words(one: &Considered, at: CellTime) -> String {
    let since = seconds(at.since_ms(one.idle_since));
    let idle = match one.count {
        0 => format!("idle for {since}"),
        count => format!("{count} active, last conversation ended {since} ago"),
    };
    match one.by {
        Measure::Idle => idle,
        Measure::Load { used, capacity } => {
            format!("{used} of {capacity} capacity units in use, last conversation ended {since} ago")
        }
        Measure::Asked(LogIndex(0)) => "no previous offer".to_owned(),
        Measure::Asked(index) => format!("last offer at log index {}", index.0),
        Measure::Levels(levels) => format!("total skill level {levels}, {idle}"),
        Measure::Tier(tier) => format!("tier {tier}, {idle}"),
        Measure::Weighed(counted_ms) => {
            let now_ms = i64::try_from(at.0).unwrap_or(i64::MAX);
            let for_s = now_ms.saturating_sub(counted_ms) / 1_000;
            format!("weighted idle time {for_s} s")
        }
    }
}

/// Converts the cells that were considered for a remote agent request, starting with the chosen
/// one.
fn cells(choice: &Choice, names: Names<'_>) -> Vec<api::CellConsidered> {
    let chosen = choice.chosen();
    let cells = choice.cells.iter().map(|sight| api::CellConsidered {
        cell: names(sight.cell),
        asked: chosen == Some(sight.cell),
        reason: match choice.wish.against(sight) {
            Some(why) => against_words(why, sight, &choice.wish),
            None => known_words(sight, &choice.wish),
        },
        idle: sight.idle,
        report_age_ms: sight.age_ms,
        cost_ms: sight.cost_ms,
    });
    cells.collect()
}

/// Describes the availability and cost of an eligible cell, which determine its rank.
fn known_words(sight: &Sight, wish: &Wish) -> String {
    let known = match sight.line.filter(|_| wish.in_line) {
        Some(ahead) if ahead.urgency.is_some_and(|first| wish.urgency < first) => {
            "no idle agents, head of queue had lower priority".to_owned()
        }
        Some(ahead) => format!(
            "no idle agents, head of queue had waited {}",
            seconds(ahead.waited_ms)
        ),
        None => format!("{} idle", sight.idle),
    };
    match sight.cost_ms {
        0 => known,
        cost_ms => format!("{known}, cost {}", seconds(cost_ms)),
    }
}

fn against_words(why: Against, sight: &Sight, wish: &Wish) -> String {
    match why {
        Against::Residency => "excluded by data residency".to_owned(),
        Against::Silent => "unreachable".to_owned(),
        Against::NobodyIdle => "no idle agents".to_owned(),
        Against::Rests => "backing off after repeated refusals".to_owned(),
        Against::TooDear => {
            let (cost, worth) = (seconds(sight.cost_ms), seconds(wish.worth_ms));
            format!("cost {cost}, compared with a local wait of {worth}")
        }
        Against::NobodyServes => "no eligible agents".to_owned(),
        Against::LineFull => "too many remote requests already queued".to_owned(),
        Against::NotSooner => "queue is no shorter".to_owned(),
    }
}

fn seconds(ms: u64) -> String {
    format!("{} s", ms.div_ceil(1_000))
}

/// Converts the actor that made a decision. Names are the IDs from the routing configuration.
fn author(by: &By) -> Author {
    let of = |kind: Kind, name: String| Author {
        kind: kind.into(),
        display_name: name.clone(),
        name,
    };
    match by {
        By::Customer => of(Kind::Customer, String::new()),
        By::Agent(agent) => of(Kind::Agent, agent.to_string()),
        By::Bot => of(Kind::Bot, String::new()),
        By::Staff(staff) => of(Kind::Staff, staff.to_string()),
        By::Machine => of(Kind::System, String::new()),
    }
}

fn decision_word(found: Found) -> &'static str {
    match found {
        Found::ByStrategy(_) | Found::InCell(_) => "offered",
        Found::Preferred => "preferred",
        Found::Named | Found::ToQueue => "transferred",
        Found::Assigned => "assigned",
        Found::ToOwnLine => "kept",
        Found::Requeued => "requeued",
        Found::Released => "released",
        Found::Ended => "ended",
        Found::ByFirstWords => "sorted",
        Found::WithoutUnknown => "taken",
    }
}

fn rule_word(found: Found) -> &'static str {
    match found {
        Found::ByStrategy(Strategy::LongestIdle) => "longest idle",
        Found::ByStrategy(Strategy::LeastLoad) => "least load",
        Found::ByStrategy(Strategy::RoundRobin) => "round robin",
        Found::ByStrategy(Strategy::BestSkill) => "best skill match",
        Found::ByStrategy(Strategy::TierOrder) => "tier order",
        Found::ByStrategy(Strategy::Weighted) => "best weighted score",
        Found::Preferred => "preferred agent",
        Found::Named => "direct transfer",
        Found::ToQueue => "transfer to a queue",
        Found::Assigned => "assigned by a supervisor",
        Found::ToOwnLine => "waiting in the agent's personal queue",
        Found::Requeued => "requeued by a supervisor",
        Found::Released => "released from quarantine",
        Found::Ended => "ended by a supervisor",
        Found::ByFirstWords => "classified by the first message",
        Found::WithoutUnknown => "without values unknown to the routing configuration",
        Found::InCell(_) => "selected by another cell",
    }
}

fn exclusion_word(why: Exclusion) -> &'static str {
    match why {
        Exclusion::NotReady => "not ready",
        Exclusion::Unreachable => "logged out or disconnected",
        Exclusion::AtCapacity => "at capacity",
        Exclusion::NotResponding => "not responding",
        Exclusion::BackOff => "backing off after a missed offer",
        // Both cases temporarily exclude the agent in the same way, so they cannot be distinguished
        // here.
        Exclusion::PassedOver => "declined or was removed from this conversation",
        Exclusion::Retired => "retired",
        Exclusion::OffShift => "off shift or near end of shift",
        Exclusion::Residency => "excluded by data residency",
        Exclusion::Contract => "outsourcer contract limit reached",
        Exclusion::Ramp => "ramping up after login",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidate_text_shows_the_values_the_strategy_compared() {
        let words = |by, count| {
            let one = Considered {
                agent: "ana".parse().unwrap(),
                by,
                count,
                idle_since: CellTime(10_000),
            };
            standing_words(&one, CellTime(70_000))
        };
        assert_eq!(words(Measure::Idle, 0), "idle for 60 s");
        assert_eq!(
            words(Measure::Tier(2), 1),
            "tier 2, 1 active, last conversation ended 60 s ago"
        );
        assert_eq!(
            words(Measure::Weighed(-5_000), 0),
            "weighted idle time 75 s"
        );
    }
}
