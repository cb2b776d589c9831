//! Tests for intake rules that shadow later rules.

use std::collections::BTreeMap;

use super::check::check;
use super::check_test::small_plan;
use crate::ids::{AgentId, LanguageId, QueueId, SiteId};
use crate::plan::{
    AgentPlan, AttributePlan, FloorPlan, IntakeRule, Level, Pool, QueuePlan, Requirement,
    Residency, WordRule,
};

fn queue(name: &str) -> QueueId {
    QueueId::new(name).expect("well formed")
}

fn site(name: &str) -> SiteId {
    SiteId::new(name).expect("well formed")
}

/// Returns a rule that matches customers whose `attribute` has one of `values`.
fn row(attribute: &str, values: &[&str], to: &str) -> IntakeRule {
    let values = values.iter().map(|value| (*value).to_owned()).collect();
    let words = WordRule {
        attributes: BTreeMap::from([(attribute.to_owned(), values)]),
        ..WordRule::default()
    };
    IntakeRule {
        words: Some(Box::new(words)),
        ..IntakeRule::to(queue(to))
    }
}

fn told(plan: &FloorPlan) -> Vec<String> {
    check(plan).iter().map(ToString::to_string).collect()
}

#[test]
fn rejects_rule_shadowed_by_broader_earlier_rule() {
    let rows = |first: &[&str], second: &[&str]| {
        let mut plan = small_plan();
        let levels = AttributePlan::Listed(vec!["gold".to_owned(), "silver".to_owned()]);
        let level = "level".parse().expect("well formed");
        plan.attributes.insert(level, levels);
        plan.intake = vec![
            row("level", first, "orders"),
            row("level", second, "orders"),
        ];
        told(&plan)
    };
    assert_eq!(
        rows(&["gold", "silver"], &["gold"]),
        ["intake[1]: this rule is unreachable: rule 1 matches everything that it matches"]
    );
    assert_eq!(rows(&["gold"], &["gold", "silver"]), Vec::<String>::new());
}

/// Returns a configuration whose Dublin account is restricted to three sites. A rule routes its
/// customers to `orders`, which has no agent at those sites. Agent `ben` serves the other queue.
fn bound() -> FloorPlan {
    let mut plan = small_plan();
    let fra = plan.sites[&site("fra")].clone();
    let allowed = ["dub", "lon", "muc"];
    plan.sites
        .extend(allowed.map(|name| (site(name), fra.clone())));
    let ana = plan.agents.values().next().expect("the agent exists").clone();
    let ben = AgentPlan {
        site: site("dub"),
        skills: BTreeMap::new(),
        pool: Pool::BackOffice,
        ..ana
    };
    let name = AgentId::new("ben").expect("well formed");
    plan.agents.insert(name, ben);
    let german = LanguageId::new("de").expect("well formed");
    let all_else = QueuePlan {
        requires: vec![Requirement::Language(german, Level(3))],
        ..plan.queues[&queue("orders")].clone()
    };
    plan.queues.insert(queue("all-else"), all_else);
    for account in plan.accounts.values_mut() {
        account.site = site("dub");
        account.queue = queue("all-else");
        account.residency = Residency::at(allowed.map(site).into());
    }
    plan
}

#[test]
fn region_rule_makes_later_queues_unreachable_for_that_region() {
    let mut plan = bound();
    assert_eq!(
        told(&plan),
        [
            "channel_account.web-de.residency: no agent at dub, lon, muc can serve queue \"orders\", \
             which this channel account routes to; add such an agent, or add an intake rule for \
             the account's region before the rule that selects this queue"
        ]
    );
    plan.intake.insert(0, row("region", &["dub"], "all-else"));
    assert_eq!(told(&plan), Vec::<String>::new(), "the suggested fix works");
}
