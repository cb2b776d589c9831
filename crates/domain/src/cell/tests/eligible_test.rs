//! Tests for agent eligibility, routing strategies and overflow.

use super::support::*;
use crate::expression::Expression;
use crate::plan::*;

/// Returns a cell in which ana, ben and cem signed in as ready, in that order and one second apart.
fn floor(change: impl FnOnce(&mut FloorPlan)) -> Floor {
    let mut floor = Floor::with(change);
    for name in ["ana", "ben", "cem"] {
        floor.log_in(name);
        floor.at += 1_000;
    }
    floor
}

fn of<'p>(plan: &'p mut FloorPlan, name: &str) -> &'p mut AgentPlan {
    plan.agents.get_mut(&agent(name)).expect("the agent should be configured")
}

fn sales(plan: &mut FloorPlan) -> &mut QueuePlan {
    plan.queues.get_mut(&queue("sales")).expect("the sales queue should be configured")
}

/// Opens the given number of conversations and returns the agent that each was offered to. No offer
/// is accepted.
fn asked(floor: &mut Floor, conversations: usize) -> Vec<String> {
    let ask = |n| {
        let id = floor.open(&format!("customer-{n}"));
        floor.offered_to(id).unwrap_or_default()
    };
    (0..conversations).map(ask).collect()
}

#[test]
fn round_robin_rotates_starting_with_longest_idle() {
    let mut floor = floor(|plan| sales(plan).strategy = Strategy::RoundRobin);
    assert_eq!(asked(&mut floor, 5), ["ana", "ben", "cem", "ana", "ben"]);
}

#[test]
fn best_skill_considers_only_required_skills() {
    let mut floor = floor(|plan| {
        sales(plan).strategy = Strategy::BestSkill;
        sales(plan).requires = vec![Requirement::Skill(skill("law"), Level(2))];
        for (name, law) in [("ana", 2), ("ben", 4), ("cem", 3)] {
            of(plan, name).skills.insert(skill("law"), Level(law));
        }
        of(plan, "ana").skills.insert(skill("tax"), Level(5));
    });
    // Four chats use an agent's full capacity.
    let by = asked(&mut floor, 9);
    assert_eq!(
        by,
        [
            "ben", "ben", "ben", "ben", "cem", "cem", "cem", "cem", "ana"
        ]
    );
}

#[test]
fn most_skilled_agent_is_preferred_after_overflow_drops_requirement() {
    for strategy in [Strategy::BestSkill, Strategy::Weighted] {
        let mut floor = widening();
        let mut content = (**floor.state().plan().unwrap()).clone();
        sales(&mut content).strategy = strategy;
        sales(&mut content).weights.skill_ms = 60_000;
        let cem = of(&mut content, "cem");
        cem.skills.insert(skill("law"), Level(1));
        floor.adopt(2, content);
        // Ben has been idle longer but lacks the law skill.
        floor.log_in("ben");
        floor.at += 1_000;
        floor.log_in("cem");
        let id = floor.open("zoe");
        floor.wait_ms(60_000);
        assert_eq!(floor.offered_to(id).as_deref(), Some("cem"), "{strategy:?}");
    }
}

#[test]
fn tiers_are_offered_in_order() {
    let mut floor = floor(|plan| {
        sales(plan).strategy = Strategy::TierOrder;
        of(plan, "ana").tier = 3;
        of(plan, "ben").tier = 2;
    });
    let by = asked(&mut floor, 9);
    assert_eq!([&by[0], &by[4], &by[8]], ["cem", "ben", "ana"]);
}

#[test]
fn weighted_strategy_trades_load_against_idle_time() {
    let weighted = |load_ms| {
        let mut floor = floor(|plan| {
            sales(plan).strategy = Strategy::Weighted;
            sales(plan).weights.load_ms = load_ms;
        });
        asked(&mut floor, 4)
    };
    // Ana has been idle one second longer than ben and two longer than cem. A chat uses a quarter
    // of her capacity.
    assert_eq!(weighted(3_000), ["ana", "ana", "ben", "ana"]);
    assert_eq!(weighted(0), ["ana", "ana", "ana", "ana"]);
    assert_eq!(weighted(60_000), ["ana", "ben", "cem", "ana"]);
}

#[test]
fn sites_tiers_pools_and_conditions_restrict_eligibility() {
    for kept_out in [
        Requirement::Sites([site("sha")].into()),
        Requirement::Tier(1),
        Requirement::Pools([Pool::Reserve].into()),
        Requirement::Condition(Expression::compile("tags has \"refunds\"").unwrap()),
    ] {
        let mut floor = floor(|plan| {
            plan.sites
                .insert(site("sha"), plan.sites[&site("fra")].clone());
            for name in ["ana", "ben", "cem"] {
                of(plan, name).tier = 2;
            }
            let ben = of(plan, "ben");
            (ben.site, ben.tier, ben.pool) = (site("sha"), 1, Pool::Reserve);
            ben.tags.insert("refunds".to_owned());
            sales(plan).requires = vec![kept_out.clone()];
        });
        assert_eq!(asked(&mut floor, 1), ["ben"], "{kept_out:?}");
    }
}

/// Returns a cell whose sales queue requires law at level 3, then level 2 after 30 s, then nothing
/// after 60 s. Only ana has the skill, at level 2.
fn widening() -> Floor {
    let law = |level| Requirement::Skill(skill("law"), Level(level));
    Floor::with(|plan| {
        of(plan, "ana").skills.insert(skill("law"), Level(2));
        sales(plan).requires = vec![law(3)];
        sales(plan).widen = vec![
            Widening {
                after_ms: 30_000,
                early: Early::default(),
                requires: vec![law(2)],
            },
            Widening {
                after_ms: 60_000,
                early: Early::default(),
                requires: Vec::new(),
            },
        ];
    })
}

#[test]
fn overflow_adds_agents_stepwise_and_keeps_position_and_age() {
    let mut floor = widening();
    floor.log_in("ana");
    floor.log_in("ben");
    let first = floor.open("zoe");
    let (place, aged_from) = (floor.line("sales"), floor.conversation(first).aged_from);
    floor.wait_ms(29_999);
    assert_eq!(floor.offered_to(first), None);
    floor.wait_ms(1);
    assert_eq!(floor.offered_to(first).as_deref(), Some("ana"));
    floor.decline(first).unwrap();
    assert_eq!(floor.offered_to(first), None, "ben is not eligible yet");
    assert_eq!(floor.line("sales"), place);
    floor.wait_ms(30_000);
    let by = floor.offered_to(first);
    assert!(by.is_some(), "every agent is eligible after a minute");
    assert_eq!(floor.conversation(first).aged_from, aged_from);
    assert_eq!(floor.conversation(first).widened, 2);
}

#[test]
fn overflow_survives_expired_offer_and_resets_in_new_queue() {
    let mut floor = widening();
    floor.log_in("ana");
    let id = floor.open("zoe");
    floor.wait_ms(30_000);
    assert!(floor.offered_to(id).is_some());
    floor.wait_ms(20_000);
    assert_eq!(floor.conversation(id).widened, 1, "an expired offer does not reset overflow");
    let target = crate::cell::command::Target::Queue(queue("billing"));
    floor.transfer(id, supervisor(), target).unwrap();
    assert_eq!(floor.conversation(id).widened, 0);
}

#[test]
fn new_overflow_steps_apply_to_waiting_conversations() {
    let mut floor = widening();
    floor.log_in("ben");
    let id = floor.open("zoe");
    floor.wait_ms(30_000);
    assert_eq!(floor.offered_to(id), None);
    let mut content = (**floor.state().plan().unwrap()).clone();
    sales(&mut content).widen[0].requires.clear();
    sales(&mut content).widen.truncate(1);
    floor.adopt(2, content);
    floor.wait_ms(0);
    assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn new_config_neither_removes_eligible_agents_nor_overflows_early() {
    let law = |level| vec![Requirement::Skill(skill("law"), Level(level))];
    let step = |after_ms, requires| Widening {
        after_ms,
        early: Early::default(),
        requires,
    };
    let last = || step(60_000, Vec::new());
    let one_more = vec![step(10_000, law(3)), step(30_000, law(2)), last()];
    let stricter = vec![last()];
    for steps in [one_more, stricter] {
        let mut floor = widening();
        floor.log_in("ben");
        let id = floor.open("zoe");
        floor.wait_ms(30_000);
        let mut content = (**floor.state().plan().unwrap()).clone();
        sales(&mut content).requires = law(4);
        sales(&mut content).widen = steps;
        floor.adopt(2, content);
        assert_eq!(floor.offered_to(id), None, "ben lacks the law skill");
        floor.log_in("ana");
        assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
        floor.decline(id).unwrap();
        floor.not_ready("ana");
        assert_eq!(floor.offered_to(id), None, "the law skill is still required");
        floor.wait_ms(30_000);
        assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
    }
}

#[test]
fn older_conversation_is_served_first_at_any_overflow_step() {
    let mut floor = widening();
    let old = floor.open("old");
    floor.wait_ms(30_000);
    let young = floor.open("young");
    floor.wait_ms(30_000);
    of_one(&mut floor, "ben");
    assert!(floor.offered_to(old).is_some());
    assert_eq!(floor.offered_to(young), None);
}

/// Signs in an agent who has capacity for one chat.
fn of_one(floor: &mut Floor, name: &str) {
    let mut content = (**floor.state().plan().unwrap()).clone();
    of(&mut content, name).capacity = 25;
    floor.adopt(9, content);
    floor.log_in(name);
}

#[test]
fn idle_slots_depend_on_overflow_step() {
    let mut floor = widening();
    floor.log_in("ana");
    floor.log_in("ben");
    let idle = |widened| {
        let (queue, channel) = (queue("sales"), channel("web"));
        floor.state().idle_slots(&queue, &channel, widened)
    };
    assert_eq!([0, 1, 2, 9].map(idle), [0, 4, 8, 8]);
}
