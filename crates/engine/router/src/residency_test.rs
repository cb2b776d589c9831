//! Tests routing for customers with data residency restrictions.

use acd::command::{AgentStatus, Command};
use types::ids::{AccountId, SiteId};
use types::routing_config::{OverflowStep, OverflowTrigger, Residency};

use super::step_test::RouterFixture;

/// Agent Anna is eligible for the queue of customer `ann`, but data residency bars Anna's site from
/// serving that customer. Agent Grace works at an allowed site and becomes eligible after one
/// overflow step.
#[test]
fn overflow_starts_immediately_when_residency_excludes_all_staffed_agents() {
    let within = Residency::restricted_to([SiteId::new("iad").unwrap()].into());
    let mut config = codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap();
    let account = AccountId::new("web-de").unwrap();
    config.channel_accounts.get_mut(&account).unwrap().residency = within.clone();
    for queue in config.queues.values_mut() {
        queue.overflow = vec![OverflowStep {
            after_ms: 600_000,
            trigger: OverflowTrigger::default(),
            requires: Vec::new(),
            callback: false,
        }];
    }
    let mut fixture = RouterFixture::from_config(config);
    fixture.log_in("anna-becker", AgentStatus::Ready);
    fixture.log_in("grace-miller", AgentStatus::Ready);
    fixture.open("ann");
    fixture.serves = |_| false;
    fixture.run_ms(500);
    let overflowed = fixture.proposed.iter().filter_map(|command| match command {
        Command::OverflowQueue(set) => Some((set.steps, set.within.clone())),
        _ => None,
    });
    assert_eq!(Vec::from_iter(overflowed), [(1, within)]);
}
