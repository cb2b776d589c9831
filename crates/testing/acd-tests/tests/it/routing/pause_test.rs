//! Tests for queues that a supervisor pauses and resumes.

use acd::Cell;
use acd::command::idempotency::REQUESTS_MAX;
use acd::command::refusal::Refusal;
use acd::command::*;
use acd::conversation::Phase;
use acd::invariants::check_invariants;
use acd::testing::*;
use types::ids::*;

fn offered_now(acd: &TestAcd) -> Vec<ConversationId> {
    let offers = acd.last_offers();
    offers.iter().map(|made| made.conversation).collect()
}

#[test]
fn paused_queue_makes_no_offers_and_resumes_in_order() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 50);
    let mut ids = Vec::new();
    for customer in ["a", "b", "c"] {
        ids.push(acd.open(customer));
        acd.now_ms += 1_000;
    }
    acd.pause("sales").unwrap();
    acd.log_in("ana");
    acd.wait_ms(60_000);
    assert_eq!(acd.queued_ids("sales"), ids);
    assert!(ids.iter().all(|id| acd.offered_to(*id).is_none()));
    let view = acd.queue_view("sales");
    let queue_override = view.supervisor_override.unwrap();
    assert!(view.paused && !view.paused_by_config && queue_override.paused);
    assert_eq!((queue_override.by, &*queue_override.reason), (supervisor_id(), "maintenance"));
    assert_eq!((queue_override.at.0, view.longest_wait_ms), (1_003_000, 63_000));
    acd.resume_queue("sales").unwrap();
    assert_eq!(offered_now(&acd), ids[..2], "ana gets offers up to her capacity");
    let view = acd.queue_view("sales");
    let queue_override = view.supervisor_override.unwrap();
    assert_eq!((view.paused, &*queue_override.reason), (false, "done"));
}

#[test]
fn paused_queue_refuses_opens_and_transfers_with_configured_text() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let owned = acd.open_and_accept("zoe");
    acd.pause("billing").unwrap();
    let mut open = acd.open_command("yan");
    open.queue = Some(queue("billing"));
    let paused = Refusal::QueuePaused {
        queue: queue("billing"),
        text: "Back soon".into(),
        by_config: false,
    };
    assert_eq!(acd.submit(Command::Open(open)), Err(paused.clone()));
    let target = TransferTarget::Queue(queue("billing"));
    assert_eq!(acd.transfer(owned, supervisor(), target), Err(paused));
    let elsewhere = acd.open("yan");
    assert_eq!(acd.offered_to(elsewhere).as_deref(), Some("ana"));
}

#[test]
fn open_offers_survive_pause_but_are_not_reoffered() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 25);
    acd.log_in("ana");
    let first = acd.open("a");
    acd.log_in("ben");
    let second = acd.open("b");
    acd.now_ms += 1_000;
    acd.pause("sales").unwrap();
    acd.accept(first);
    acd.decline(second).unwrap();
    acd.log_in("cem");
    assert_eq!(acd.queued_ids("sales"), [second]);
    acd.agent_sends(first, "hello");
    assert_eq!(acd.owner(first).as_deref(), Some("ana"));
}

#[test]
fn supervisor_pause_and_configured_pause_are_independent() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.pause("sales").unwrap();
    let mut without_queues = test_config();
    without_queues.queues.remove(&queue("sales"));
    without_queues.queues.remove(&queue("billing"));
    acd.pause("billing").unwrap();
    acd.activate_config(2, without_queues);
    acd.log_in("ana");
    assert_eq!(
        acd.offered_to(id),
        None,
        "the queue stays paused after it is removed from the configuration"
    );
    acd.activate_config(3, test_config());
    assert_eq!(acd.offered_to(id), None);
    let billing = acd.state().queue(&queue("billing")).unwrap();
    assert!(billing.paused_by().is_some(), "the pause persists for a queue that was never used");
    let mut paused = test_config();
    paused.queues.get_mut(&queue("sales")).unwrap().paused = true;
    acd.activate_config(4, paused);
    acd.resume_queue("sales").unwrap();
    assert_eq!(acd.offered_to(id), None, "the configuration still pauses the queue");
    let not_paused = Refusal::QueueNotPaused { queue: queue("sales"), by_config: true };
    assert_eq!(acd.resume_queue("sales"), Err(not_paused));
    acd.activate_config(5, test_config());
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn second_pause_or_resume_is_refused() {
    let mut acd = TestAcd::new();
    let by_config = false;
    let not_paused = Refusal::QueueNotPaused { queue: queue("sales"), by_config };
    assert_eq!(acd.resume_queue("sales"), Err(not_paused.clone()));
    let pause = acd.queue_action("sales", "maintenance");
    acd.submit(Command::PauseQueue(pause.clone())).unwrap();
    let already = Refusal::QueueAlreadyPaused {
        queue: queue("sales"),
        by: supervisor_id(),
        reason: "maintenance".into(),
    };
    assert_eq!(acd.pause("sales"), Err(already));
    acd.submit(Command::PauseQueue(pause.clone())).unwrap();
    acd.resume_queue("sales").unwrap();
    assert_eq!(acd.resume_queue("sales"), Err(not_paused));
    acd.submit(Command::PauseQueue(pause.clone())).unwrap();
    let record = acd.state().queue(&queue("sales")).unwrap();
    assert!(record.paused_by().is_none(), "a retry changes nothing");
    let other = QueueAction { reason: "another".into(), ..pause.clone() };
    let reused = Refusal::RequestIdReused { request_id: pause.request_id };
    assert_eq!(acd.submit(Command::PauseQueue(other)), Err(reused));
    let nowhere = acd.pause("nowhere");
    let queue = queue("nowhere");
    assert_eq!(nowhere, Err(Refusal::QueueNotFound { queue }));
}

#[test]
fn queue_keeps_64_idempotency_records_for_ten_minutes() {
    let mut acd = TestAcd::new();
    for _ in 0..REQUESTS_MAX / 2 {
        acd.pause("sales").unwrap();
        acd.resume_queue("sales").unwrap();
    }
    let refused = acd.pause("sales");
    let retry_after_ms = 600_000;
    assert_eq!(refused, Err(Refusal::TooManyRequests { retry_after_ms }));
    acd.pause("billing").unwrap();
    acd.now_ms += 600_000;
    acd.pause("sales").unwrap();
    let rows = acd.state().queue(&queue("sales")).unwrap();
    assert_eq!(rows.requests.len(), 1);
}

#[test]
fn paused_work_can_only_be_assigned_with_wait() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.not_ready("ana");
    let older = acd.open("zoe");
    let id = acd.open("yan");
    acd.pause("sales").unwrap();
    acd.ready("ana");
    let paused =
        Refusal::QueuePaused { queue: queue("sales"), text: "Back soon".into(), by_config: false };
    assert_eq!(acd.assign(id, "ana", false), Err(paused.clone()));
    let target = TransferTarget::Agent(AgentTarget::new(agent("ana"), false));
    assert_eq!(acd.transfer(id, supervisor(), target), Err(paused));
    let unknown = acd.assign(id, "nobody", true);
    assert!(matches!(unknown, Err(Refusal::AgentNotFound { .. })));
    acd.assign(id, "ana", true).unwrap();
    assert_eq!(acd.offered_to(id), None);
    acd.requeue(older).unwrap_err();
    acd.resume_queue("sales").unwrap();
    assert_eq!(offered_now(&acd), [older, id]);
}

#[test]
fn owned_conversation_can_be_transferred_in_paused_queue() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.log_in("ben");
    acd.pause("sales").unwrap();
    acd.now_ms += 1_000;
    let target = TransferTarget::Agent(AgentTarget::new(agent("ben"), false));
    let by = acd.owner_actor(id);
    acd.transfer(id, by, target).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    acd.wait_ms(20_000);
    assert!(acd.conversation(id).is_waiting(), "the conversation waits after the offer expires");
}

/// Applies one entry without checking invariants, which would be too slow for thousands of entries.
fn apply_unchecked(acd: &mut TestAcd, command: Command) {
    acd.index += 1;
    let entry = Entry { at: CellTime(acd.now_ms), wall_ms: 1, command, txn: None };
    acd.cell.apply(LogIndex(acd.index), &entry).reply.unwrap();
}

#[test]
fn long_queue_is_parked_in_batches_and_resumes_in_order() {
    let waiting = 2 * RECLASS_MAX + 100;
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().waiting_max = 10_000;
    });
    for n in 0..waiting {
        let mut open = acd.open_command(&format!("c{n}"));
        open.boost_ms = (n % 7) as u64 * 1_000;
        apply_unchecked(&mut acd, Command::Open(open));
    }
    let order = acd.queued_ids("sales");
    assert_eq!(order.len(), waiting);
    acd.pause("sales").unwrap();
    assert!(acd.cell.more_due());
    acd.log_in("ana");
    let parked_from = acd.state().queue(&queue("sales")).unwrap().parked_from;
    assert_eq!(
        parked_from.unwrap().index,
        order[100].index,
        "the youngest conversations are parked first"
    );
    assert_eq!(offered_now(&acd), [], "no offers are made while parking is incomplete");
    acd.cell = Cell::from_records(acd.cell.freeze().records()).unwrap();
    acd.apply(Command::MatchMore);
    assert!(!acd.cell.more_due());
    check_invariants(acd.state()).unwrap();
    acd.resume_queue("sales").unwrap();
    assert_eq!(offered_now(&acd), order[..4], "the oldest conversations are offered first");
    assert!(acd.cell.more_due());
    acd.pause("sales").unwrap();
    acd.cell = Cell::from_records(acd.cell.freeze().records()).unwrap();
    acd.resume_queue("sales").unwrap();
    for _ in 0..2 {
        acd.apply(Command::MatchMore);
    }
    assert!(!acd.cell.more_due());
    assert_eq!(acd.queued_ids("sales"), order[4..]);
    let held = order[..4].iter().map(|id| acd.phase(*id));
    assert!(held.into_iter().all(|phase| matches!(phase, Phase::Offered(_))));
}

fn remove_billing(acd: &mut TestAcd) {
    let mut reduced = test_config();
    reduced.queues.remove(&queue("billing"));
    acd.activate_config(2, reduced);
}

#[test]
fn removed_queue_cannot_be_paused_and_is_listed_until_it_is_empty() {
    let mut acd = TestAcd::new();
    let id = acd.open_in("zoe", "billing");
    remove_billing(&mut acd);
    let queue = queue("billing");
    let is_listed = |acd: &TestAcd| {
        let mut views = acd.state().queue_views(acd.state().now());
        views.any(|view| view.queue == queue)
    };
    let not_found = Err(Refusal::QueueNotFound { queue: queue.clone() });
    assert_eq!(acd.pause("billing"), not_found);
    assert_eq!(acd.resume_queue("billing"), not_found);
    assert!(is_listed(&acd));
    acd.close_by(id, supervisor()).unwrap();
    assert!(!is_listed(&acd));
}

#[test]
fn queue_removed_while_paused_can_be_resumed() {
    let mut acd = TestAcd::new();
    let id = acd.open_in("zoe", "billing");
    acd.pause("billing").unwrap();
    remove_billing(&mut acd);
    acd.log_in("ana");
    acd.resume_queue("billing").unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}
