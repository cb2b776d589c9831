//! Tests for agent eligibility, routing strategies and overflow.

use acd::testing::*;
use types::expression::Expression;
use types::routing_config::*;

/// Returns a cell in which ana, ben and cem signed in as ready, in that order and one second apart.
fn setup(change: impl FnOnce(&mut RoutingConfig)) -> TestAcd {
    let mut acd = TestAcd::with(change);
    for name in ["ana", "ben", "cem"] {
        acd.log_in(name);
        acd.now_ms += 1_000;
    }
    acd
}

fn agent_mut<'p>(config: &'p mut RoutingConfig, name: &str) -> &'p mut AgentProfile {
    config.agents.get_mut(&agent(name)).expect("the agent should be configured")
}

fn sales(config: &mut RoutingConfig) -> &mut QueueConfig {
    config.queues.get_mut(&queue("sales")).expect("the sales queue should be configured")
}

/// Opens the given number of conversations and returns the agent that each was offered to. No offer
/// is accepted.
fn offered_agents(acd: &mut TestAcd, conversations: usize) -> Vec<String> {
    let offer = |n| {
        let id = acd.open(&format!("customer-{n}"));
        acd.offered_to(id).unwrap_or_default()
    };
    (0..conversations).map(offer).collect()
}

#[test]
fn round_robin_rotates_starting_with_longest_idle() {
    let mut acd = setup(|config| sales(config).strategy = Strategy::RoundRobin);
    assert_eq!(offered_agents(&mut acd, 5), ["ana", "ben", "cem", "ana", "ben"]);
}

#[test]
fn best_skill_considers_only_required_skills() {
    let mut acd = setup(|config| {
        sales(config).strategy = Strategy::BestSkill;
        sales(config).requires = vec![Requirement::Skill(skill("law"), Level(2))];
        for (name, law) in [("ana", 2), ("ben", 4), ("cem", 3)] {
            agent_mut(config, name).skills.insert(skill("law"), Level(law));
        }
        agent_mut(config, "ana").skills.insert(skill("tax"), Level(5));
    });
    // Four chats use an agent's full capacity.
    let by = offered_agents(&mut acd, 9);
    assert_eq!(by, ["ben", "ben", "ben", "ben", "cem", "cem", "cem", "cem", "ana"]);
}

#[test]
fn most_skilled_agent_is_preferred_after_overflow_drops_requirement() {
    for strategy in [Strategy::BestSkill, Strategy::Weighted] {
        let mut acd = with_overflow();
        let mut config = (**acd.state().routing_config().unwrap()).clone();
        sales(&mut config).strategy = strategy;
        sales(&mut config).weights.skill_ms = 60_000;
        let cem = agent_mut(&mut config, "cem");
        cem.skills.insert(skill("law"), Level(1));
        acd.activate_config(2, config);
        // Ben has been idle longer but lacks the law skill.
        acd.log_in("ben");
        acd.now_ms += 1_000;
        acd.log_in("cem");
        let id = acd.open("zoe");
        acd.wait_ms(60_000);
        assert_eq!(acd.offered_to(id).as_deref(), Some("cem"), "{strategy:?}");
    }
}

#[test]
fn tiers_are_offered_in_order() {
    let mut acd = setup(|config| {
        sales(config).strategy = Strategy::TierOrder;
        agent_mut(config, "ana").tier = 3;
        agent_mut(config, "ben").tier = 2;
    });
    let by = offered_agents(&mut acd, 9);
    assert_eq!([&by[0], &by[4], &by[8]], ["cem", "ben", "ana"]);
}

#[test]
fn weighted_strategy_trades_load_against_idle_time() {
    let weighted = |load_ms| {
        let mut acd = setup(|config| {
            sales(config).strategy = Strategy::Weighted;
            sales(config).weights.load_ms = load_ms;
        });
        offered_agents(&mut acd, 4)
    };
    // Ana has been idle one second longer than ben and two longer than cem. A chat uses a quarter
    // of her capacity.
    assert_eq!(weighted(3_000), ["ana", "ana", "ben", "ana"]);
    assert_eq!(weighted(0), ["ana", "ana", "ana", "ana"]);
    assert_eq!(weighted(60_000), ["ana", "ben", "cem", "ana"]);
}

#[test]
fn sites_tiers_pools_and_conditions_restrict_eligibility() {
    for requirement in [
        Requirement::Sites([site("sha")].into()),
        Requirement::Tier(1),
        Requirement::Pools([Pool::Reserve].into()),
        Requirement::Condition(Expression::compile("tags has \"refunds\"").unwrap()),
    ] {
        let mut acd = setup(|config| {
            config.sites.insert(site("sha"), config.sites[&site("fra")].clone());
            for name in ["ana", "ben", "cem"] {
                agent_mut(config, name).tier = 2;
            }
            let ben = agent_mut(config, "ben");
            (ben.site, ben.tier, ben.pool) = (site("sha"), 1, Pool::Reserve);
            ben.tags.insert("refunds".to_owned());
            sales(config).requires = vec![requirement.clone()];
        });
        assert_eq!(offered_agents(&mut acd, 1), ["ben"], "{requirement:?}");
    }
}

/// Returns a cell whose sales queue requires the skill `law` at level 3, then level 2 after 30 s,
/// then nothing after 60 s. Only agent ana has the skill, at level 2.
fn with_overflow() -> TestAcd {
    let law = |level| Requirement::Skill(skill("law"), Level(level));
    TestAcd::with(|config| {
        agent_mut(config, "ana").skills.insert(skill("law"), Level(2));
        sales(config).requires = vec![law(3)];
        sales(config).overflow = vec![
            OverflowStep {
                after_ms: 30_000,
                trigger: OverflowTrigger::default(),
                requires: vec![law(2)],
                callback: false,
            },
            OverflowStep {
                after_ms: 60_000,
                trigger: OverflowTrigger::default(),
                requires: Vec::new(),
                callback: false,
            },
        ];
    })
}

#[test]
fn overflow_adds_agents_stepwise_and_keeps_position_and_age() {
    let mut acd = with_overflow();
    acd.log_in("ana");
    acd.log_in("ben");
    let first = acd.open("zoe");
    let (order, aged_from) = (acd.queued_ids("sales"), acd.conversation(first).first_queued_at);
    acd.wait_ms(29_999);
    assert_eq!(acd.offered_to(first), None);
    acd.wait_ms(1);
    assert_eq!(acd.offered_to(first).as_deref(), Some("ana"));
    acd.decline(first).unwrap();
    assert_eq!(acd.offered_to(first), None, "ben is not eligible yet");
    assert_eq!(acd.queued_ids("sales"), order);
    acd.wait_ms(30_000);
    let by = acd.offered_to(first);
    assert!(by.is_some(), "every agent is eligible after a minute");
    assert_eq!(acd.conversation(first).first_queued_at, aged_from);
    assert_eq!(acd.conversation(first).overflow_steps, 2);
}

#[test]
fn overflow_survives_expired_offer_and_resets_in_new_queue() {
    let mut acd = with_overflow();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.wait_ms(30_000);
    assert!(acd.offered_to(id).is_some());
    acd.wait_ms(20_000);
    assert_eq!(acd.conversation(id).overflow_steps, 1, "an expired offer does not reset overflow");
    let target = acd::command::TransferTarget::Queue(queue("billing"));
    acd.transfer(id, supervisor(), target).unwrap();
    assert_eq!(acd.conversation(id).overflow_steps, 0);
}

#[test]
fn new_overflow_steps_apply_to_waiting_conversations() {
    let mut acd = with_overflow();
    acd.log_in("ben");
    let id = acd.open("zoe");
    acd.wait_ms(30_000);
    assert_eq!(acd.offered_to(id), None);
    let mut config = (**acd.state().routing_config().unwrap()).clone();
    sales(&mut config).overflow[0].requires.clear();
    sales(&mut config).overflow.truncate(1);
    acd.activate_config(2, config);
    acd.wait_ms(0);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn new_config_neither_removes_eligible_agents_nor_overflows_early() {
    let law = |level| vec![Requirement::Skill(skill("law"), Level(level))];
    let step = |after_ms, requires| OverflowStep {
        after_ms,
        trigger: OverflowTrigger::default(),
        requires,
        callback: false,
    };
    let last = || step(60_000, Vec::new());
    let one_more = vec![step(10_000, law(3)), step(30_000, law(2)), last()];
    let stricter = vec![last()];
    for steps in [one_more, stricter] {
        let mut acd = with_overflow();
        acd.log_in("ben");
        let id = acd.open("zoe");
        acd.wait_ms(30_000);
        let mut config = (**acd.state().routing_config().unwrap()).clone();
        sales(&mut config).requires = law(4);
        sales(&mut config).overflow = steps;
        acd.activate_config(2, config);
        assert_eq!(acd.offered_to(id), None, "ben lacks the law skill");
        acd.log_in("ana");
        assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
        acd.decline(id).unwrap();
        acd.not_ready("ana");
        assert_eq!(acd.offered_to(id), None, "the law skill is still required");
        acd.wait_ms(30_000);
        assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    }
}

#[test]
fn older_conversation_is_served_first_at_any_overflow_step() {
    let mut acd = with_overflow();
    let old = acd.open("old");
    acd.wait_ms(30_000);
    let young = acd.open("young");
    acd.wait_ms(30_000);
    log_in_with_one_slot(&mut acd, "ben");
    assert!(acd.offered_to(old).is_some());
    assert_eq!(acd.offered_to(young), None);
}

/// Signs in an agent who has capacity for one chat.
fn log_in_with_one_slot(acd: &mut TestAcd, name: &str) {
    let mut config = (**acd.state().routing_config().unwrap()).clone();
    agent_mut(&mut config, name).capacity = 25;
    acd.activate_config(9, config);
    acd.log_in(name);
}

#[test]
fn idle_slots_depend_on_overflow_step() {
    let mut acd = with_overflow();
    acd.log_in("ana");
    acd.log_in("ben");
    let idle = |overflow_steps| {
        let (queue, channel) = (queue("sales"), channel("web"));
        acd.state().idle_slots(&queue, &channel, overflow_steps)
    };
    assert_eq!([0, 1, 2, 9].map(idle), [0, 4, 8, 8]);
}
