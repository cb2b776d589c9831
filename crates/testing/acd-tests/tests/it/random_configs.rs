//! Generates routing configurations for the property tests.
//!
//! Each bit of the input number selects one feature. `property_test` decides when they are
//! activated.

use acd::testing::*;
use types::expression::Expression;
use types::routing_config::*;

pub(super) fn random_config(n: u16) -> RoutingConfig {
    let mut config = test_config();
    config.agents.insert(agent("dea"), agent_config("dea", 50));
    for (at, (_, profile)) in config.agents.iter_mut().enumerate() {
        if at.is_multiple_of(2) {
            profile.skills.insert(skill("law"), Level(1 + (n % 3) as u8));
        }
        profile.capacity = match n & 2_052 {
            4 => 50,
            2_052 => 25,
            _ => 100,
        };
    }
    if n & 8 != 0 {
        config.agents.remove(&agent("dea"));
    }
    if n & 16 != 0 {
        config.queues.remove(&queue("billing"));
    }
    if let Some(billing) = config.queues.get_mut(&queue("billing")) {
        billing.requires = vec![Requirement::Skill(skill("law"), Level(2))];
        billing.strategy = Strategy::LeastLoad;
        billing.simultaneous_offers = 2;
        billing.on_agent_lost = OnAgentLost::Hold;
        billing.paused = n & 256 != 0;
        billing.boost_max_ms = 5_000;
        if n & 64 != 0 {
            billing.staff.members = ["ana", "dea"].map(String::from).into();
        }
        // This is longer than the timeout of `sales`, so an agent with work in both queues can lose
        // one conversation and keep the other.
        billing.timers.agent_lost_ms = 90_000;
    }
    let sales = config.queues.get_mut(&queue("sales")).unwrap();
    sales.paused = n & 32 != 0;
    sales.wrap_up = if n & 64 != 0 { WrapUpMode::Mandatory } else { WrapUpMode::Optional };
    sales.simultaneous_offers = if n & 512 != 0 { 3 } else { 1 };
    if n & 128 != 0 {
        config.policy.login_ramp_up_ms = 5_000;
        sales.sticky = Some(StickyRouting {
            within_ms: 86_400_000,
            wait_ms: 10_000,
            only_if: StickyCondition::Ready,
        });
    }
    if n & 4_096 != 0 {
        sales.requires = vec![Requirement::Skill(skill("law"), Level(1))];
        sales.overflow = vec![any_agent_after(20_000)];
    }
    if n & 16_384 != 0 {
        sales.costs = vec![lawyers_cost()];
    }
    if n & 8_192 != 0 {
        config.agents.get_mut(&agent("ben")).unwrap().site = site("muc");
        let accounts = config.channel_accounts.values_mut().take(2);
        accounts
            .for_each(|account| account.residency = Residency::restricted_to([site("fra")].into()));
    }
    if n & 512 != 0 && n & 1024 != 0 {
        config.queues.remove(&queue("sales"));
    }
    config
}

fn any_agent_after(after_ms: u64) -> OverflowStep {
    OverflowStep {
        after_ms,
        trigger: OverflowTrigger::default(),
        requires: Vec::new(),
        callback: false,
    }
}

/// Returns the routing penalty that other cells incur for using an agent with the skill `law` at
/// level 2 or higher.
fn lawyers_cost() -> AgentCost {
    AgentCost { agents: Expression::compile("skill.law >= 2").unwrap(), ms: 5_000 }
}
