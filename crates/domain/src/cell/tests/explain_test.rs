//! Tests for the explanations of why a conversation is waiting and why an agent is idle.

use super::support::*;
use crate::cell::command::*;
use crate::cell::defects;
use crate::cell::explain::*;
use crate::cell::receipts::{Exclusion, Measure};
use crate::ids::*;
use crate::plan::*;

fn waits(floor: &Floor, id: ConversationId) -> Waits<'_> {
    let found = floor.conversation(id);
    floor.state().waits(found).expect("the conversation should be waiting")
}

fn idle<'f>(floor: &'f Floor, name: &str) -> Idle<'f> {
    floor.state().idle(&agent(name)).expect("the agent should exist")
}

/// Returns each agent in the wait explanation with the exclusion reason and its remaining time in
/// milliseconds.
fn verdicts(floor: &Floor, id: ConversationId) -> Vec<(String, Option<Exclusion>, Option<u64>)> {
    let now = floor.state().now();
    let agents = waits(floor, id).agents;
    agents
        .iter()
        .map(|standing| {
            let ends_in = standing.until.map(|until| until.since_ms(now));
            (standing.agent.name.to_string(), standing.why, ends_in)
        })
        .collect()
}

fn needs_law(plan: &mut FloorPlan) {
    let law = Requirement::Skill(skill("law"), Level(2));
    plan.queues.get_mut(&queue("billing")).unwrap().requires = vec![law];
    let ana = plan.agents.get_mut(&agent("ana")).unwrap();
    ana.skills.insert(skill("law"), Level(3));
}

#[test]
fn wait_is_explained_by_staffing() {
    let mut floor = Floor::with(|plan| {
        needs_law(plan);
        plan.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
    });
    let id = floor.open_in("zoe", "billing");
    assert_eq!(waits(&floor, id).causes, [WaitCause::NobodyLoggedIn]);
    floor.log_in("ana");
    assert!(
        floor.state().waits(floor.conversation(id)).is_none(),
        "offered"
    );
    let next = floor.open_in("yan", "billing");
    let explained = waits(&floor, next);
    assert_eq!(explained.causes, [WaitCause::NobodyFree]);
    let law = Requirement::Skill(skill("law"), Level(2));
    assert_eq!(explained.requires, [law]);
    let counts = (explained.eligible, explained.logged_in, explained.line);
    assert_eq!(counts, (1, 1, 1), "ben and cem lack the skill");
    let full = Some(Exclusion::AtCapacity);
    assert_eq!(verdicts(&floor, next), [("ana".to_owned(), full, None)]);
    let mut nobody = plan();
    needs_law(&mut nobody);
    nobody.agents.remove(&agent("ana"));
    floor.adopt(2, nobody);
    assert_eq!(waits(&floor, next).causes, [WaitCause::NobodyEligible]);
}

#[test]
fn excluded_agents_are_listed_with_reason_and_end_time() {
    let mut floor = Floor::new();
    for name in ["ana", "ben", "cem"] {
        floor.log_in(name);
    }
    floor.not_ready("cem");
    let id = floor.open("zoe");
    floor.decline(id).unwrap();
    floor.wait_ms(5_000);
    floor.apply(Command::tick());
    floor.wait_ms(15_000);
    assert_eq!(
        verdicts(&floor, id),
        [
            ("cem".to_owned(), Some(Exclusion::NotReady), None),
            ("ben".to_owned(), Some(Exclusion::BackOff), Some(10_000)),
            ("ana".to_owned(), Some(Exclusion::PassedOver), Some(40_000)),
        ]
    );
}

#[test]
fn pause_and_quarantine_are_reported_before_availability() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    floor.pause("sales").unwrap();
    let mut content = plan();
    content.queues.get_mut(&queue("sales")).unwrap().paused = true;
    floor.adopt(2, content);
    floor.log_in("ana");
    let steered = floor.state().queue(&queue("sales")).unwrap();
    let steered = steered.paused_by().unwrap();
    let both = [WaitCause::PausedByStaff(steered), WaitCause::PausedByPlan];
    assert_eq!(waits(&floor, id).causes, both);
    floor
        .try_send(id, Actor::Customer, defects::IN_DECIDE)
        .unwrap_err();
    let index = floor.conversation(id).quarantined.unwrap();
    assert_eq!(waits(&floor, id).causes[0], WaitCause::SetAside(index));
}

#[test]
fn wait_for_one_agent_names_that_agent() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    floor.not_ready("ana");
    let id = floor.open("zoe");
    floor.assign(id, "ana", true).unwrap();
    let for_ben = idle(&floor, "ben").work[0].why;
    assert_eq!(for_ben, WorkWhy::KeptForOthers, "the reason does not depend on ben being signed in here");
    floor.log_in("ben");
    let ana = agent("ana");
    let explained = waits(&floor, id);
    assert_eq!(
        explained.causes,
        [WaitCause::OwnLine(&ana), WaitCause::NobodyFree]
    );
    let named: Vec<_> = explained.agents.iter().map(|one| &one.agent.name).collect();
    assert_eq!(named, [&ana], "no other agent is a candidate");
    assert_eq!(idle(&floor, "ben").work[0].why, WorkWhy::KeptForOthers);
}

#[test]
fn idle_explanation_names_missing_requirements() {
    let mut floor = Floor::with(needs_law);
    assert_eq!(
        idle(&floor, "ben").causes,
        [IdleCause::LoggedOut(CellTime(0)), IdleCause::NothingWaits]
    );
    floor.log_in("ben");
    floor.open_in("zoe", "billing");
    let explained = idle(&floor, "ben");
    assert_eq!(explained.causes, [IdleCause::NothingFits]);
    let law = Requirement::Skill(skill("law"), Level(2));
    assert_eq!(explained.work[0].why, WorkWhy::Lacks(&law));
    floor.log_in("cem");
    let other = floor.open("yan");
    floor.decline(other).unwrap();
    floor.decline(other).unwrap();
    let until = CellTime(floor.at + 60_000);
    let explained = idle(&floor, "ben");
    assert_eq!(explained.causes, []);
    let works: Vec<_> = explained.work.iter().map(|work| work.why).collect();
    assert_eq!(works, [WorkWhy::Lacks(&law), WorkWhy::Declined(until)]);
    floor.lease("ben", LeaseState::Suspect).unwrap();
    let since = floor.state().agent(&agent("ben")).unwrap().silent_since;
    let silent = IdleCause::Unreachable(LeaseState::Suspect, since);
    assert_eq!(idle(&floor, "ben").causes, [silent]);
}

#[test]
fn idle_explanation_lists_latest_eight_decisions_newest_first() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    floor.log_in("ben");
    floor.not_ready("ben");
    let mut last = None;
    for n in 0..12 {
        let id = floor.open(&format!("c{n}"));
        floor.accept(id);
        floor.close_by(id, supervisor()).unwrap();
        floor.finish(id).unwrap();
        last = Some(id);
    }
    let mentions = idle(&floor, "ben").mentions;
    assert_eq!(mentions.len(), MENTIONS_MAX);
    assert_eq!(Some(mentions[0].0), last);
    assert!(mentions.is_sorted_by_key(|(_, receipt)| std::cmp::Reverse(receipt.index)));
    let why = (agent("ben"), Exclusion::NotReady);
    assert!(
        mentions
            .iter()
            .all(|(_, receipt)| receipt.excluded.contains(&why))
    );
    assert_eq!(idle(&floor, "cem").mentions, []);
}

#[test]
fn explanations_are_bounded() {
    let many = AGENTS_EXPLAINED_MAX + 6;
    let mut floor = Floor::with(|plan| {
        for n in 0..many {
            let name = format!("x{n}");
            plan.agents.insert(agent(&name), agent_plan(&name, 10));
        }
    });
    for n in 0..many {
        floor.log_in(&format!("x{n}"));
    }
    let id = floor.open("zoe");
    let explained = waits(&floor, id);
    assert_eq!(explained.agents.len(), AGENTS_EXPLAINED_MAX);
    assert_eq!(
        (explained.agents_more, explained.logged_in),
        (6, many as u32)
    );
    for n in 0..LINE_EXPLAINED_MAX {
        floor.open(&format!("c{n}"));
    }
    let work = &idle(&floor, "x0").work;
    assert_eq!(
        (work.len(), work[0].waiting),
        (1, LINE_EXPLAINED_MAX as u32)
    );
    assert_eq!(work[0].first, id);
}

#[test]
fn routing_decision_lists_top_four_candidates_and_appears_in_their_explanations() {
    let names = ["ana", "ben", "cem", "dea", "eva"];
    let mut floor = Floor::with(|plan| {
        let more = names.map(|name| (agent(name), agent_plan(name, 100)));
        plan.agents.extend(more);
    });
    for name in names {
        floor.log_in(name);
        floor.at += 1_000;
    }
    let first = floor.open("zoe");
    assert_eq!(floor.offered_to(first).as_deref(), Some("ana"));
    let second = floor.open("max");
    let receipt = floor.conversation(second).receipts[0].clone();
    let named: Vec<&str> = receipt
        .considered
        .iter()
        .map(|one| one.agent.as_str())
        .collect();
    assert_eq!((receipt.candidates, &*named), (5, &names[1..]));
    let ben = &receipt.considered[0];
    let idle_since = floor.state().agent(&agent("ben")).unwrap().idle_since;
    assert_eq!((ben.by, ben.count), (Measure::Idle, 0));
    assert_eq!(ben.idle_since, idle_since);
    let of_eva = idle(&floor, "eva").mentions;
    assert_eq!(of_eva, [(second, receipt)]);
}

#[test]
fn routing_decision_shows_current_capacity_when_rank_is_unchanged() {
    let with_capacity = |capacity| {
        let mut plan = plan();
        let rules = plan.queues.get_mut(&queue("sales")).unwrap();
        rules.strategy = Strategy::LeastLoad;
        plan.agents
            .insert(agent("ana"), agent_plan("ana", capacity));
        plan
    };
    let mut floor = Floor::with(|plan| *plan = with_capacity(100));
    floor.log_in("ana");
    // This conversation keeps waiting, so the index of available agents for its routing class stays
    // alive.
    let declined = floor.open("zoe");
    floor.decline(declined).unwrap();
    floor.adopt(2, with_capacity(50));
    let next = floor.open("max");
    let receipt = &floor.conversation(next).receipts[0];
    let (used, capacity) = (0, 50);
    assert_eq!(receipt.considered[0].by, Measure::Load { used, capacity });
}
