//! Tests for concurrency caps, daily load limits and earned skills.

use acd::agent::limits::{Limits, SetLimits};
use acd::command::Command;
use acd::matching::explain::IdleCause;
use acd::testing::*;
use types::ids::ConversationId;
use types::routing_config::{Level, Requirement, RoutingConfig, WrapUpMode};

/// Returns a cell without wrap-up in which only ana is signed in.
fn cell(change: impl FnOnce(&mut RoutingConfig)) -> TestAcd {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().wrap_up = WrapUpMode::OnRequest;
        change(config);
    });
    acd.log_in("ana");
    acd
}

fn set(acd: &mut TestAcd, limits: Limits) {
    let agent = agent("ana");
    acd.submit(Command::SetLimits(SetLimits { agent, limits })).unwrap();
}

fn daily(daily_max: u32, day: u32) -> Limits {
    Limits { daily_max: Some(daily_max), day, ..Limits::default() }
}

fn capped(concurrent_max: u32) -> Limits {
    Limits { concurrent_max: Some(concurrent_max), ..Limits::default() }
}

fn finish(acd: &mut TestAcd, id: ConversationId) {
    acd.close_by(id, acd.owner_actor(id)).unwrap();
    if acd.owner(id).is_some() {
        acd.finish_wrap_up(id).unwrap();
    }
}

fn has_cause(acd: &TestAcd, cause: IdleCause<'_>) -> bool {
    let explained = acd.state().explain_idle(&agent("ana")).unwrap();
    explained.causes.contains(&cause)
}

#[test]
fn cap_limits_concurrent_conversations_until_it_is_lifted() {
    let mut acd = cell(|_| {});
    set(&mut acd, capped(1));
    acd.open_and_accept("zoe");
    let next = acd.open("max");
    assert_eq!(acd.offered_to(next), None);
    assert!(has_cause(&acd, IdleCause::ConcurrencyCap));
    set(&mut acd, Limits::default());
    assert_eq!(acd.offered_to(next).as_deref(), Some("ana"));
    assert_eq!(acd.state().agent(&agent("ana")).unwrap().limits, None);
}

#[test]
fn daily_limit_counts_work_in_progress_and_restarts_the_next_day() {
    let mut acd = cell(|_| {});
    set(&mut acd, daily(2, 20_270_101));
    let first = acd.open_and_accept("zoe");
    finish(&mut acd, first);
    let second = acd.open_and_accept("max");
    let third = acd.open("eva");
    assert_eq!(acd.offered_to(third), None);
    assert!(has_cause(&acd, IdleCause::DailyLimit));
    finish(&mut acd, second);
    assert_eq!(acd.offered_to(third), None);
    set(&mut acd, daily(2, 20_270_102));
    assert_eq!(acd.offered_to(third).as_deref(), Some("ana"));
}

#[test]
fn changing_the_daily_limit_keeps_the_count() {
    let mut acd = cell(|_| {});
    set(&mut acd, daily(5, 20_270_101));
    let first = acd.open_and_accept("zoe");
    finish(&mut acd, first);
    set(&mut acd, daily(1, 20_270_101));
    let second = acd.open("max");
    assert_eq!(acd.offered_to(second), None);
}

#[test]
fn capped_agent_may_resume_their_own_conversation() {
    let mut acd = cell(|_| {});
    set(&mut acd, capped(1));
    let held = acd.open_and_accept("zoe");
    acd.hold(held).unwrap();
    acd.open_and_accept("max");
    acd.resume(held).unwrap();
}

#[test]
fn earned_skill_qualifies_and_outlasts_a_configuration_change() {
    let mut acd = cell(|config| {
        let requires = vec![Requirement::Skill(skill("tax"), Level(3))];
        config.queues.get_mut(&queue("sales")).unwrap().requires = requires;
    });
    let waiting = acd.open("zoe");
    assert_eq!(acd.offered_to(waiting), None);
    let earned = Limits { skills: [(skill("tax"), Level(3))].into(), ..Limits::default() };
    set(&mut acd, earned);
    let offer = acd.offer_ref(waiting);
    let mut config = RoutingConfig::clone(acd.state().routing_config().unwrap());
    config.agents.get_mut(&agent("ana")).unwrap().tier = 2;
    acd.activate_config(2, config);
    assert_eq!(acd.offer_ref(waiting), offer);
    set(&mut acd, Limits::default());
    assert_eq!(acd.offered_to(waiting), None);
}
