//! Tests for intake rules that shadow later rules.

use std::collections::BTreeMap;

use types::ids::{AgentId, LanguageId, QueueId, SiteId};
use types::routing_config::{
    AgentProfile, AttributeConfig, IntakeCriteria, IntakeRule, Level, Pool, QueueConfig,
    Requirement, Residency, RoutingConfig,
};

use super::validate;
use super::validate_test::small_config;

fn queue(name: &str) -> QueueId {
    QueueId::new(name).expect("well formed")
}

fn site(name: &str) -> SiteId {
    SiteId::new(name).expect("well formed")
}

/// Returns a rule that matches customers whose `attribute` has one of `values`.
fn rule(attribute: &str, values: &[&str], to: &str) -> IntakeRule {
    let values = values.iter().map(|value| (*value).to_owned()).collect();
    let criteria = IntakeCriteria {
        attributes: BTreeMap::from([(attribute.to_owned(), values)]),
        ..IntakeCriteria::default()
    };
    IntakeRule { criteria: Some(Box::new(criteria)), ..IntakeRule::catch_all(queue(to)) }
}

fn errors(config: &RoutingConfig) -> Vec<String> {
    validate(config).iter().map(ToString::to_string).collect()
}

#[test]
fn rejects_rule_shadowed_by_broader_earlier_rule() {
    let rules = |first: &[&str], second: &[&str]| {
        let mut config = small_config();
        let levels = AttributeConfig::Listed(vec!["gold".to_owned(), "silver".to_owned()]);
        let level = "level".parse().expect("well formed");
        config.attributes.insert(level, levels);
        config.intake = vec![rule("level", first, "orders"), rule("level", second, "orders")];
        errors(&config)
    };
    assert_eq!(
        rules(&["gold", "silver"], &["gold"]),
        ["intake[1]: this rule is unreachable: rule 1 matches everything that it matches"]
    );
    assert_eq!(rules(&["gold"], &["gold", "silver"]), Vec::<String>::new());
}

/// Returns a configuration whose Dublin account is restricted to three sites. A rule routes its
/// customers to `orders`, which has no agent at those sites. Agent `ben` serves the other queue.
fn restricted_config() -> RoutingConfig {
    let mut config = small_config();
    let fra = config.sites[&site("fra")].clone();
    let allowed = ["dub", "lon", "muc"];
    config.sites.extend(allowed.map(|name| (site(name), fra.clone())));
    let ana = config.agents.values().next().expect("the agent exists").clone();
    let ben =
        AgentProfile { site: site("dub"), skills: BTreeMap::new(), pool: Pool::BackOffice, ..ana };
    let name = AgentId::new("ben").expect("well formed");
    config.agents.insert(name, ben);
    let german = LanguageId::new("de").expect("well formed");
    let all_else = QueueConfig {
        requires: vec![Requirement::Language(german, Level(3))],
        ..config.queues[&queue("orders")].clone()
    };
    config.queues.insert(queue("all-else"), all_else);
    for account in config.channel_accounts.values_mut() {
        account.site = site("dub");
        account.queue = queue("all-else");
        account.residency = Residency::restricted_to(allowed.map(site).into());
    }
    config
}

#[test]
fn region_rule_makes_later_queues_unreachable_for_that_region() {
    let mut config = restricted_config();
    assert_eq!(
        errors(&config),
        [
            "channel_account.web-de.residency: no agent at dub, lon, muc can serve queue \"orders\", \
             which this channel account routes to; add such an agent, or add an intake rule for \
             the account's region before the rule that selects this queue"
        ]
    );
    config.intake.insert(0, rule("region", &["dub"], "all-else"));
    assert_eq!(errors(&config), Vec::<String>::new(), "the suggested fix works");
}
