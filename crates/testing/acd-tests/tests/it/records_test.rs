//! Tests for the cell's record store: transactions that commands carry, and the event feed.

use std::sync::Arc;

use acd::Cell;
use acd::command::refusal::Refusal;
use acd::command::{Actor, Command, LeaseState, Rate};
use acd::testing::*;
use records::{Key, MESSAGE_EVENTS_KIND, Precondition, Record, Txn, TxnError};

fn key(id: &str) -> Key {
    Key::new("inbound", id)
}

/// Returns a transaction that creates a record for the carrying command's conversation.
fn create(key: Key) -> Txn {
    Txn {
        preconditions: vec![Precondition::Absent(key.clone())],
        puts: vec![Record { conversation: Some("".into()), ..Record::new(key, vec![1]) }],
        quota_bytes: 1 << 20,
        ..Txn::default()
    }
}

/// Returns the kind and the principal of every event in the feed, except those of segments.
fn feed(acd: &TestAcd) -> Vec<String> {
    let events = acd.state().records().events_after(0);
    let events = events.filter(|found| !found.event.kind.starts_with("segment."));
    let describe = |event: &records::Event| format!("{} by {}", event.kind, event.principal);
    events.map(|found| describe(&found.event)).collect()
}

#[test]
fn attached_transaction_commits_once_and_names_the_new_conversation() {
    let mut acd = TestAcd::new();
    let open = Command::Open(acd.open_command("zoe"));
    let first = acd.apply_with(open.clone(), Some(create(key("1")))).reply;
    let written = acd.state().records().clone();
    let id = acd.state().conversations().next().unwrap().id.to_string();
    assert_eq!(written.get(&key("1")).unwrap().conversation.as_deref(), Some(&*id));

    assert_eq!(acd.apply_with(open, Some(create(key("1")))).reply, first);
    assert_eq!(*acd.state().records(), written);
}

#[test]
fn command_is_refused_if_its_transaction_cannot_be_applied() {
    let mut acd = TestAcd::new();
    acd.apply(Command::Txn(Arc::new(create(key("1")))));
    let over_quota = Txn { quota_bytes: 1, ..create(key("2")) };
    for (txn, error) in [
        (create(key("1")), TxnError::PreconditionFailed { index: 0 }),
        (over_quota, TxnError::QuotaExceeded { limit: 1 }),
    ] {
        let open = Command::Open(acd.open_command("zoe"));
        assert_eq!(acd.apply_with(open, Some(txn)).reply, Err(Refusal::Txn(error)));
        assert_eq!(acd.state().meta().conversations, 0);
    }
}

#[test]
fn refused_command_writes_no_record() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let empty = Command::Send(acd.send_command(id, Actor::Customer, ""));
    assert!(acd.apply_with(empty, Some(create(key("1")))).reply.is_err());
    assert_eq!(acd.state().records().usage().records, 0);
}

#[test]
fn feed_reports_a_conversation_without_text_and_survives_a_snapshot() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "not reported");
    acd.apply(Command::Txn(Arc::new(create(Key::new(MESSAGE_EVENTS_KIND, "hooks")))));
    acd.customer_sends(id, "private");
    acd.close_by(id, acd.owner_actor(id)).unwrap();
    let rate = Rate {
        conversation: id,
        request_id: acd.next_request_id(),
        score: 5,
        comment: "private".to_owned(),
    };
    acd.submit(Command::Rate(rate)).unwrap();
    acd.wait_ms(60_000);

    let expected = [
        "agent.status_changed by agent:ana",
        "conversation.opened by customer",
        "message.created by customer",
        "conversation.assigned by agent:ana",
        "message.unread by system",
        "message.created by customer",
        "conversation.closed by agent:ana",
        "conversation.rated by customer",
    ];
    assert_eq!(feed(&acd), expected);
    let all = format!("{:?}", acd.state().records().events_after(0).collect::<Vec<_>>());
    assert!(!all.contains("private") && !all.contains("zoe"), "{all}");
    let restored = Cell::from_records(acd.cell.freeze().records()).unwrap();
    assert_eq!(restored.state().records(), acd.state().records());
}

#[test]
fn unread_reply_is_reported_once_until_the_customer_returns_or_writes() {
    let unread = |acd: &TestAcd| {
        let kinds = feed(acd).into_iter();
        kinds.filter(|it| it.starts_with("message.unread")).count()
    };
    let mut acd = TestAcd::new();
    let subscription = create(Key::new(MESSAGE_EVENTS_KIND, "hooks"));
    acd.apply(Command::Txn(Arc::new(subscription)));
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.connect_customer(id);
    acd.agent_sends(id, "read");
    acd.wait_ms(6_000);
    acd.disconnect_customer(id, false);
    assert_eq!(unread(&acd), 0);
    acd.agent_sends(id, "missed");
    acd.agent_sends(id, "missed too");
    assert_eq!(unread(&acd), 1);
    acd.customer_sends(id, "sent without a stream");
    acd.agent_sends(id, "missed again");
    assert_eq!(unread(&acd), 2);
    acd.connect_customer(id);
    acd.agent_sends(id, "sent while leaving");
    acd.disconnect_customer(id, false);
    acd.agent_sends(id, "already reported");
    assert_eq!(unread(&acd), 3);
}

#[test]
fn customer_who_leaves_the_queue_is_reported_as_abandoned() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.close_by(id, Actor::Customer).unwrap();
    assert_eq!(feed(&acd)[2..], ["conversation.abandoned by customer"]);
}

#[test]
fn agent_who_is_lost_or_removed_stops_being_ready_in_the_feed() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.wait_ms(60_000);
    for state in [LeaseState::Suspect, LeaseState::Lost, LeaseState::Alive] {
        acd.lease("ana", state).unwrap();
    }
    let mut without_ana = test_config();
    without_ana.agents.remove(&agent("ana"));
    acd.activate_config(10, without_ana);
    acd.activate_config(11, test_config());

    let events = Vec::from_iter(acd.state().records().events_after(0));
    let facts = events.iter().flat_map(|found| &found.event.data);
    let statuses = facts.filter(|fact| fact.0 == "status").map(|fact| fact.1.as_str());
    assert_eq!(Vec::from_iter(statuses), ["ready", "offline", "ready", "not_ready", "ready"]);
}
