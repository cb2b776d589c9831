//! Tests for the explanations of why a conversation is waiting and why an agent is idle.

use acd::command::*;
use acd::matching::explain::*;
use acd::matching::routing_decisions::{Exclusion, RankMetric};
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

fn explain_wait(acd: &TestAcd, id: ConversationId) -> WaitExplanation<'_> {
    let found = acd.conversation(id);
    acd.state().explain_wait(found).expect("the conversation should be waiting")
}

fn explain_idle<'f>(acd: &'f TestAcd, name: &str) -> IdleExplanation<'f> {
    acd.state().explain_idle(&agent(name)).expect("the agent should exist")
}

/// Returns each agent in the wait explanation with the exclusion reason and its remaining time in
/// milliseconds.
fn exclusions(acd: &TestAcd, id: ConversationId) -> Vec<(String, Option<Exclusion>, Option<u64>)> {
    let now = acd.state().now();
    let agents = explain_wait(acd, id).agents;
    agents
        .iter()
        .map(|candidate| {
            let ends_in = candidate.until.map(|until| until.since_ms(now));
            (candidate.agent.name.to_string(), candidate.exclusion, ends_in)
        })
        .collect()
}

fn needs_law(config: &mut RoutingConfig) {
    let law = Requirement::Skill(skill("law"), Level(2));
    config.queues.get_mut(&queue("billing")).unwrap().requires = vec![law];
    let ana = config.agents.get_mut(&agent("ana")).unwrap();
    ana.skills.insert(skill("law"), Level(3));
}

#[test]
fn wait_is_explained_by_staffing() {
    let mut acd = TestAcd::with(|config| {
        needs_law(config);
        config.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
    });
    let id = acd.open_in("zoe", "billing");
    assert_eq!(explain_wait(&acd, id).causes, [WaitCause::NoAgentsLoggedIn]);
    acd.log_in("ana");
    assert!(acd.state().explain_wait(acd.conversation(id)).is_none(), "offered");
    let next = acd.open_in("yan", "billing");
    let explained = explain_wait(&acd, next);
    assert_eq!(explained.causes, [WaitCause::NoAgentsAvailable]);
    let law = Requirement::Skill(skill("law"), Level(2));
    assert_eq!(explained.requires, [law]);
    let counts = (explained.eligible, explained.logged_in, explained.queue_length);
    assert_eq!(counts, (1, 1, 1), "ben and cem lack the skill");
    let full = Some(Exclusion::AtCapacity);
    assert_eq!(exclusions(&acd, next), [("ana".to_owned(), full, None)]);
    let mut without_ana = test_config();
    needs_law(&mut without_ana);
    without_ana.agents.remove(&agent("ana"));
    acd.activate_config(2, without_ana);
    assert_eq!(explain_wait(&acd, next).causes, [WaitCause::NoEligibleAgents]);
}

#[test]
fn excluded_agents_are_listed_with_reason_and_end_time() {
    let mut acd = TestAcd::new();
    for name in ["ana", "ben", "cem"] {
        acd.log_in(name);
    }
    acd.not_ready("cem");
    let id = acd.open("zoe");
    acd.decline(id).unwrap();
    acd.wait_ms(5_000);
    acd.apply(Command::tick());
    acd.wait_ms(15_000);
    assert_eq!(
        exclusions(&acd, id),
        [
            ("cem".to_owned(), Some(Exclusion::NotReady), None),
            ("ben".to_owned(), Some(Exclusion::BackOff), Some(10_000)),
            ("ana".to_owned(), Some(Exclusion::RecentlyDeclined), Some(40_000)),
        ]
    );
}

#[test]
fn pause_and_quarantine_are_reported_before_availability() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.pause("sales").unwrap();
    let mut config = test_config();
    config.queues.get_mut(&queue("sales")).unwrap().paused = true;
    acd.activate_config(2, config);
    acd.log_in("ana");
    let sales = acd.state().queue(&queue("sales")).unwrap();
    let queue_override = sales.paused_by().unwrap();
    let both = [WaitCause::PausedBySupervisor(queue_override), WaitCause::PausedByConfig];
    assert_eq!(explain_wait(&acd, id).causes, both);
    acd.try_send(id, Actor::Customer, IN_DECIDE).unwrap_err();
    let index = acd.conversation(id).quarantined.unwrap();
    assert_eq!(explain_wait(&acd, id).causes[0], WaitCause::Quarantined(index));
}

#[test]
fn wait_for_one_agent_names_that_agent() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.not_ready("ana");
    let id = acd.open("zoe");
    acd.assign(id, "ana", true).unwrap();
    let for_ben = explain_idle(&acd, "ben").work[0].reason;
    assert_eq!(
        for_ben,
        NotOfferedReason::ExclusiveToOthers,
        "the reason does not depend on ben being signed in here"
    );
    acd.log_in("ben");
    let ana = agent("ana");
    let explained = explain_wait(&acd, id);
    assert_eq!(explained.causes, [WaitCause::PersonalQueue(&ana), WaitCause::NoAgentsAvailable]);
    let named: Vec<_> = explained.agents.iter().map(|one| &one.agent.name).collect();
    assert_eq!(named, [&ana], "no other agent is a candidate");
    assert_eq!(explain_idle(&acd, "ben").work[0].reason, NotOfferedReason::ExclusiveToOthers);
}

#[test]
fn idle_explanation_names_missing_requirements() {
    let mut acd = TestAcd::with(needs_law);
    assert_eq!(
        explain_idle(&acd, "ben").causes,
        [IdleCause::LoggedOut(CellTime(0)), IdleCause::NoWaitingWork]
    );
    acd.log_in("ben");
    acd.open_in("zoe", "billing");
    let explained = explain_idle(&acd, "ben");
    assert_eq!(explained.causes, [IdleCause::NoMatchingWork]);
    let law = Requirement::Skill(skill("law"), Level(2));
    assert_eq!(explained.work[0].reason, NotOfferedReason::Lacks(&law));
    acd.log_in("cem");
    let other = acd.open("yan");
    acd.decline(other).unwrap();
    acd.decline(other).unwrap();
    let until = CellTime(acd.now_ms + 60_000);
    let explained = explain_idle(&acd, "ben");
    assert_eq!(explained.causes, []);
    let reasons: Vec<_> = explained.work.iter().map(|work| work.reason).collect();
    assert_eq!(reasons, [NotOfferedReason::Lacks(&law), NotOfferedReason::Declined(until)]);
    acd.lease("ben", LeaseState::Suspect).unwrap();
    let since = acd.state().agent(&agent("ben")).unwrap().silent_since;
    let unreachable = IdleCause::Unreachable(LeaseState::Suspect, since);
    assert_eq!(explain_idle(&acd, "ben").causes, [unreachable]);
}

#[test]
fn idle_explanation_lists_latest_eight_decisions_newest_first() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    acd.not_ready("ben");
    let mut last = None;
    for n in 0..12 {
        let id = acd.open(&format!("c{n}"));
        acd.accept(id);
        acd.close_by(id, supervisor()).unwrap();
        acd.finish_wrap_up(id).unwrap();
        last = Some(id);
    }
    let mentions = explain_idle(&acd, "ben").mentions;
    assert_eq!(mentions.len(), MENTIONS_MAX);
    assert_eq!(Some(mentions[0].0), last);
    assert!(mentions.is_sorted_by_key(|(_, decision)| std::cmp::Reverse(decision.index)));
    let why = (agent("ben"), Exclusion::NotReady);
    assert!(mentions.iter().all(|(_, decision)| decision.excluded.contains(&why)));
    assert_eq!(explain_idle(&acd, "cem").mentions, []);
}

#[test]
fn explanations_are_bounded() {
    let many = AGENTS_EXPLAINED_MAX + 6;
    let mut acd = TestAcd::with(|config| {
        for n in 0..many {
            let name = format!("x{n}");
            config.agents.insert(agent(&name), agent_config(&name, 10));
        }
    });
    for n in 0..many {
        acd.log_in(&format!("x{n}"));
    }
    let id = acd.open("zoe");
    let explained = explain_wait(&acd, id);
    assert_eq!(explained.agents.len(), AGENTS_EXPLAINED_MAX);
    assert_eq!((explained.agents_more, explained.logged_in), (6, many as u32));
    for n in 0..QUEUE_EXPLAINED_MAX {
        acd.open(&format!("c{n}"));
    }
    let work = &explain_idle(&acd, "x0").work;
    assert_eq!((work.len(), work[0].waiting), (1, QUEUE_EXPLAINED_MAX as u32));
    assert_eq!(work[0].first, id);
}

#[test]
fn routing_decision_lists_top_four_candidates_and_appears_in_their_explanations() {
    let names = ["ana", "ben", "cem", "dea", "eva"];
    let mut acd = TestAcd::with(|config| {
        let more = names.map(|name| (agent(name), agent_config(name, 100)));
        config.agents.extend(more);
    });
    for name in names {
        acd.log_in(name);
        acd.now_ms += 1_000;
    }
    let first = acd.open("zoe");
    assert_eq!(acd.offered_to(first).as_deref(), Some("ana"));
    let second = acd.open("max");
    let decision = acd.conversation(second).routing_decisions[0].clone();
    let named: Vec<&str> = decision.considered.iter().map(|one| one.agent.as_str()).collect();
    assert_eq!((decision.candidates, &*named), (5, &names[1..]));
    let ben = &decision.considered[0];
    let idle_since = acd.state().agent(&agent("ben")).unwrap().idle_since;
    assert_eq!((ben.metric, ben.count), (RankMetric::Idle, 0));
    assert_eq!(ben.idle_ms, acd.state().now().since_ms(idle_since));
    let of_eva = explain_idle(&acd, "eva").mentions;
    assert_eq!(of_eva, [(second, decision)]);
}

#[test]
fn routing_decision_shows_current_capacity_when_rank_is_unchanged() {
    let with_capacity = |capacity| {
        let mut config = test_config();
        let rules = config.queues.get_mut(&queue("sales")).unwrap();
        rules.strategy = Strategy::LeastLoad;
        config.agents.insert(agent("ana"), agent_config("ana", capacity));
        config
    };
    let mut acd = TestAcd::with(|config| *config = with_capacity(100));
    acd.log_in("ana");
    // This conversation keeps waiting, so the index of available agents for its routing class stays
    // alive.
    let declined = acd.open("zoe");
    acd.decline(declined).unwrap();
    acd.activate_config(2, with_capacity(50));
    let next = acd.open("max");
    let decision = &acd.conversation(next).routing_decisions[0];
    let (used, capacity) = (0, 50);
    assert_eq!(decision.considered[0].metric, RankMetric::Load { used, capacity });
}
