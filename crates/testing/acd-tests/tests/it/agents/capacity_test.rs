//! Tests for agent capacity: channel costs, count limits, exclusive channels and lowered capacity.

use acd::agent::capacity::LoadRatio;
use acd::command::*;
use acd::testing::*;

#[test]
fn capacity_limits_concurrent_conversations() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let ids: Vec<_> = (0..5).map(|n| acd.open(&format!("c{n}"))).collect();
    assert_eq!(acd.used_units("ana"), 100);
    assert!(acd.offered_to(ids[4]).is_none());
}

#[test]
fn lower_of_channel_and_agent_count_limit_applies() {
    let mut acd = TestAcd::with(|config| {
        config.channels.get_mut(&channel("web")).unwrap().count_max = Some(3);
        config.agents.get_mut(&agent("ana")).unwrap().count_max.insert(channel("web"), 2);
    });
    acd.log_in("ana");
    for n in 0..4 {
        acd.open(&format!("c{n}"));
    }
    assert_eq!(acd.used_units("ana"), 50);
}

#[test]
fn an_exclusive_channel_excludes_all_other_work() {
    let mut acd = TestAcd::with(|config| {
        config.channels.get_mut(&channel("voice")).unwrap().cost = 10;
    });
    acd.log_in("ana");
    let call = acd.open_on("a", "voice");
    let chat = acd.open_on("b", "web");
    assert!(acd.offered_to(call).is_some());
    assert!(acd.offered_to(chat).is_none(), "a call blocks chats");
    let mut acd = TestAcd::with(|config| {
        config.channels.get_mut(&channel("voice")).unwrap().cost = 10;
    });
    acd.log_in("ana");
    let chat = acd.open_on("b", "web");
    let call = acd.open_on("a", "voice");
    assert!(acd.offered_to(chat).is_some());
    assert!(acd.offered_to(call).is_none(), "a chat blocks a call");
}

#[test]
fn lowered_capacity_takes_effect_as_conversations_end() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let ids: Vec<_> = (0..4).map(|n| acd.open_and_accept(&format!("c{n}"))).collect();
    let mut lower = test_config();
    lower.agents.get_mut(&agent("ana")).unwrap().capacity = 50;
    acd.activate_config(2, lower);
    assert_eq!(acd.used_units("ana"), 100, "existing conversations stay with the agent");
    let waiting = acd.open("new");
    for id in &ids[..3] {
        assert!(acd.offered_to(waiting).is_none());
        acd.close_by(*id, supervisor()).unwrap();
        acd.finish_wrap_up(*id).unwrap();
    }
    assert!(acd.offered_to(waiting).is_some());
}

#[test]
fn load_ratios_are_compared_exactly() {
    let ratio = |used, capacity| LoadRatio { used, capacity };
    assert!(ratio(60, 80) > ratio(60, 100));
    assert!(ratio(1, 3) < ratio(33_334, 100_001));
    assert_eq!(ratio(20, 60), ratio(1, 3));
    assert_eq!(ratio(0, 0), ratio(5, 5), "zero capacity counts as fully loaded");
}

#[test]
fn next_status_applies_when_last_conversation_ends() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("a");
    let set = acd.status_command("ana", AgentStatus::NotReady { reason: "lunch".into() });
    acd.submit(Command::SetNextStatus(set)).unwrap();
    let other = acd.open("b");
    assert!(
        acd.offered_to(other).is_none(),
        "an agent with a pending next status gets no new offers"
    );
    assert_eq!(acd.state().agent(&agent("ana")).unwrap().status, AgentStatus::Ready);
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
    assert_eq!(
        acd.state().agent(&agent("ana")).unwrap().status,
        AgentStatus::NotReady { reason: "lunch".into() }
    );
}
