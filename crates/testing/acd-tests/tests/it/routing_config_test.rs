//! Tests for activating a new routing configuration.

use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::*;
use acd::conversation::Phase;
use acd::event::{Alarm, Event};
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

#[test]
fn open_is_refused_without_routing_config() {
    let mut acd = TestAcd::new();
    acd.cell = acd::Cell::new(CELL);
    let open = acd.open_command("zoe");
    let refused = acd.submit(Command::Open(open));
    assert!(matches!(refused, Err(Refusal::RoutingConfigBehind { version: 0, .. })));
}

#[test]
fn config_version_only_increases() {
    let mut acd = TestAcd::new();
    let mut other = test_config();
    other.agents.clear();
    assert_eq!(acd.activate_config(1, other).reply, Ok(CommandResult::Nothing));
    assert_eq!(acd.state().agents().count(), 3, "an old version changes nothing");
}

#[test]
fn removed_queue_serves_waiting_work_and_refuses_new_work() {
    let mut acd = TestAcd::new();
    let waiting = acd.open_in("zoe", "billing");
    let mut reduced = test_config();
    reduced.queues.remove(&queue("billing"));
    acd.activate_config(2, reduced);
    assert!(acd.state().queue(&queue("billing")).unwrap().retired);
    let mut open = acd.open_command("yan");
    open.queue = Some(queue("billing"));
    assert_eq!(
        acd.submit(Command::Open(open)),
        Err(Refusal::QueueNotFound { queue: queue("billing") })
    );
    acd.log_in("ana");
    acd.accept(waiting);
    assert_eq!(acd.owner(waiting).as_deref(), Some("ana"));
}

#[test]
fn removed_agent_keeps_active_work_and_gets_no_more() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let active = acd.open_and_accept("zoe");
    let offered = acd.open("yan");
    let mut reduced = test_config();
    reduced.agents.remove(&agent("ana"));
    acd.activate_config(2, reduced.clone());
    assert!(matches!(acd.phase(offered), Phase::Queued(_)));
    acd.agent_sends(active, "still yours");
    acd.close_by(active, supervisor()).unwrap();
    acd.finish_wrap_up(active).unwrap();
    let (request_id, session) = (acd.next_request_id(), acd.session("ana"));
    acd.submit(Command::LogOut(LogOut { agent: agent("ana"), request_id, session, device: None }))
        .unwrap();
    acd.activate_config(3, reduced);
    assert!(
        acd.state().agent(&agent("ana")).is_none(),
        "the record is dropped once the agent has no session or work"
    );
}

#[test]
fn routing_classes_update_1024_per_entry_and_keep_order() {
    let mut acd =
        TestAcd::with(|config| config.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000);
    for n in 0..1_500 {
        let open = acd.open_command(&format!("c{n}"));
        acd.index += 1;
        let entry =
            Entry { at: CellTime(acd.now_ms), wall_ms: 0, command: Command::Open(open), txn: None };
        acd.cell.apply(LogIndex(acd.index), &entry).reply.unwrap();
    }
    let before = acd.queued_ids("sales");
    let mut other = test_config();
    let law = Requirement::Skill(skill("law"), Level(1));
    other.queues.get_mut(&queue("sales")).unwrap().requires = vec![law];
    other.agents.get_mut(&agent("ben")).unwrap().skills.insert(skill("law"), Level(1));
    acd.activate_config(2, other);
    assert!(acd.cell.more_due());
    let moved = |acd: &TestAcd| {
        acd.state()
            .conversations()
            .filter(|found| found.class_config_version == RoutingConfigVersion(2))
            .count()
    };
    assert_eq!(moved(&acd), 1_024);
    acd.apply(Command::MatchMore);
    assert_eq!((moved(&acd), acd.cell.more_due()), (1_500, false));
    assert_eq!(acd.queued_ids("sales"), before);
    acd.log_in("ana");
    assert!(acd.last_offers().is_empty(), "the new requirement applies");
    acd.log_in("ben");
    assert_eq!(acd.last_offers().len(), 4);
}

#[test]
fn configured_pause_stops_offers_and_resumes_in_order() {
    let mut acd = TestAcd::new();
    let ids: Vec<_> = (0..3).map(|n| acd.open(&format!("c{n}"))).collect();
    let mut paused = test_config();
    paused.queues.get_mut(&queue("sales")).unwrap().paused = true;
    acd.activate_config(2, paused);
    acd.log_in("ana");
    assert!(ids.iter().all(|id| acd.offered_to(*id).is_none()));
    acd.activate_config(3, test_config());
    let offered: Vec<_> = acd.last_offers().iter().map(|made| made.conversation).collect();
    assert_eq!(offered, ids);
}

#[test]
fn timers_use_config_active_when_queue_was_entered() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let mut quick = test_config();
    quick.queues.get_mut(&queue("sales")).unwrap().timers.offer_ms = 1_000;
    acd.activate_config(2, quick);
    acd.log_in("ana");
    assert!(matches!(acd.phase(id), Phase::Offered(offer) if offer.period_ms == 20_000));
    let later = acd.open("yan");
    assert!(matches!(acd.phase(later), Phase::Offered(offer) if offer.period_ms == 1_000));
}

#[test]
fn at_most_16_configs_are_kept_and_older_pins_move_to_oldest() {
    let mut acd = TestAcd::new();
    for version in 1..40 {
        let mut config = test_config();
        config.queues.get_mut(&queue("sales")).unwrap().timers.offer_ms = version * 1_000;
        acd.activate_config(version + 1, config);
        acd.open(&format!("c{version}"));
    }
    let state = acd.state();
    assert_eq!(acd.retained_configs().len(), 16);
    let oldest = acd.retained_configs()[0];
    let first = state.conversations().min_by_key(|found| found.pinned).unwrap();
    assert_eq!(first.pinned, oldest);
}

#[test]
fn queue_without_eligible_agents_raises_alarm() {
    let mut acd = TestAcd::new();
    let mut config = test_config();
    config.queues.get_mut(&queue("billing")).unwrap().requires =
        vec![Requirement::Skill(skill("x"), Level(1))];
    let applied = acd.activate_config(2, config);
    assert!(
        applied.events.contains(&Event::Alarm(Alarm::NoEligibleAgents { queue: queue("billing") }))
    );
}

#[test]
fn paused_then_removed_queue_serves_waiting_work() {
    let mut acd = TestAcd::new();
    let ids: Vec<_> = (0..3).map(|n| acd.open(&format!("c{n}"))).collect();
    let mut paused = test_config();
    paused.queues.get_mut(&queue("sales")).unwrap().paused = true;
    acd.activate_config(2, paused);
    let mut reduced = test_config();
    reduced.queues.remove(&queue("sales"));
    acd.activate_config(3, reduced);
    assert!(!acd.queue_view("sales").paused);
    acd.log_in("ana");
    for id in ids {
        acd.accept(id);
        assert_eq!(acd.owner(id).as_deref(), Some("ana"));
    }
}

#[test]
fn retired_queues_are_not_rescanned_after_class_update() {
    let mut acd = TestAcd::new();
    let ids: Vec<_> = (0..3).map(|n| acd.open(&format!("c{n}"))).collect();
    let mut reduced = test_config();
    reduced.queues.remove(&queue("sales"));
    acd.activate_config(2, reduced);
    let older = |acd: &TestAcd| acd.indexed_before(RoutingConfigVersion(2));
    assert_eq!(older(&acd), 0);
    acd.log_in("ana");
    acd.decline(ids[0]).unwrap();
    assert_eq!(older(&acd), 0, "a requeued conversation uses the active configuration");
}

#[test]
fn personal_queue_is_released_if_new_config_leaves_too_little_capacity() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.log_in("ben");
    acd.not_ready("ben");
    let target = TransferTarget::Agent(AgentTarget::new(agent("ben"), true));
    acd.transfer(id, supervisor(), target).unwrap();
    assert_eq!(acd.offered_to(id), None);
    let mut small = test_config();
    small.agents.get_mut(&agent("ben")).unwrap().capacity = 10;
    acd.activate_config(2, small);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn repinned_conversation_gets_deadlines_of_new_config() {
    let mut acd = TestAcd::new();
    let with_gone_ms = |ms: u64| {
        let mut config = test_config();
        config.channels.get_mut(&channel("web")).unwrap().abandon_timeout_ms = ms;
        config
    };
    acd.activate_config(2, with_gone_ms(300_000));
    let id = acd.open("zoe");
    acd.disconnect_customer(id, false);
    for version in 3..20 {
        acd.activate_config(version, with_gone_ms(100_000));
        acd.open(&format!("c{version}"));
    }
    // `TestAcd::apply` has checked after each entry that no indexed deadline is too late.
    acd.wait_ms(100_000);
    assert!(acd.conversation(id).asynchronous);
}

#[test]
fn many_config_changes_keep_queue_order() {
    let mut acd = TestAcd::with(|routing_config| {
        routing_config.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000;
    });
    let ids: Vec<_> = (0..40).map(|n| acd.open(&format!("c{n}"))).collect();
    for version in 2..30 {
        let mut config = test_config();
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.paused = version % 3 == 0;
        if version % 5 == 0 {
            config.queues.remove(&queue("sales"));
        }
        acd.activate_config(version, config);
        acd.open_in(&format!("d{version}"), "billing");
    }
    assert_eq!(acd.queued_ids("sales"), ids);
    acd.log_in("ana");
    assert_eq!(acd.offered_to(ids[0]).as_deref(), Some("ana"));
}

#[test]
fn conversations_of_dropped_configs_are_repinned_1024_per_entry() {
    let mut acd =
        TestAcd::with(|config| config.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000);
    for n in 0..1_500 {
        let open = acd.open_command(&format!("c{n}"));
        acd.index += 1;
        let entry =
            Entry { at: CellTime(acd.now_ms), wall_ms: 0, command: Command::Open(open), txn: None };
        let applied = acd.cell.apply(LogIndex(acd.index), &entry);
        applied.reply.unwrap();
    }
    let named = |acd: &TestAcd, version: u64| {
        let all = acd.state().conversations();
        all.filter(|found| found.pinned == RoutingConfigVersion(version)).count()
    };
    for version in 2..17 {
        acd.activate_config(version, test_config());
        acd.open_in(&format!("d{version}"), "billing");
    }
    assert_eq!((named(&acd, 1), acd.cell.more_due()), (1_500, false));
    acd.activate_config(17, test_config());
    assert_eq!((named(&acd, 1), named(&acd, 2)), (476, 1_025));
    assert!(acd.cell.more_due());
    acd.apply(Command::MatchMore);
    assert_eq!((named(&acd, 1), named(&acd, 2)), (0, 1_501));
    assert_eq!((acd.retained_configs().len(), acd.cell.more_due()), (16, false));
}

#[test]
fn restored_queue_applies_new_rules_to_waiting_work() {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("billing")).unwrap().waiting_max = 5_000;
    });
    let ids: Vec<_> = (0..2).map(|n| acd.open_in(&format!("c{n}"), "billing")).collect();
    // Open more than one entry can update, so that some conversations still use the configuration
    // without their queue.
    for n in 2..RECLASS_MAX + 10 {
        let mut open = acd.open_command(&format!("c{n}"));
        open.queue = Some(queue("billing"));
        acd.index += 1;
        let entry =
            Entry { at: CellTime(acd.now_ms), wall_ms: 0, command: Command::Open(open), txn: None };
        let applied = acd.cell.apply(LogIndex(acd.index), &entry);
        applied.reply.unwrap();
    }
    acd.log_in("ana");
    acd.not_ready("ana");
    let other = acd.open("c");
    let mut without = test_config();
    without.queues.remove(&queue("billing"));
    acd.activate_config(2, without);
    acd.apply(Command::MatchMore);
    let mut back = test_config();
    let law = Requirement::Skill(skill("law"), Level(1));
    back.queues.get_mut(&queue("billing")).unwrap().requires = vec![law];
    let ben = back.agents.get_mut(&agent("ben")).unwrap();
    ben.skills.insert(skill("law"), Level(1));
    acd.activate_config(3, back);
    // `TestAcd::activate_config` has checked the queue indexes against ones rebuilt from the
    // records.
    assert!(acd.cell.more_due());
    assert_eq!(acd.queued_ids("billing")[..2], ids);
    acd.ready("ana");
    assert_eq!(acd.offered_to(other).as_deref(), Some("ana"));
    assert!(acd.offered_to(ids[0]).is_none(), "ana lacks the skill");
    acd.log_in("ben");
    for id in &ids {
        assert_eq!(acd.offered_to(*id).as_deref(), Some("ben"));
    }
}
