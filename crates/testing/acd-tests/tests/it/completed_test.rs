//! Tests for the `conversation.completed` event.

use std::collections::BTreeMap;

use acd::command::{Actor, Close, Command, Open, TransferTarget};
use acd::testing::*;
use types::version::WORKFORCE_VERSION;

fn cell() -> TestAcd {
    let mut acd = TestAcd::with(relax_first_reply);
    acd.apply(Command::RaiseVersion(WORKFORCE_VERSION));
    acd
}

/// Returns the named facts of each `conversation.completed` event, with `-` for an absent one.
fn facts(acd: &TestAcd, names: &str) -> Vec<String> {
    let events = acd.state().records().events_after(0);
    let completed = events.filter(|found| found.event.kind == "conversation.completed");
    let describe = |data: BTreeMap<String, String>| {
        let value = |name| data.get(name).map_or("-", String::as_str);
        names.split(' ').map(value).collect::<Vec<_>>().join(" ")
    };
    completed.map(|found| describe(found.event.data.iter().cloned().collect())).collect()
}

#[test]
fn answered_conversation_is_reported_again_after_wrap_up() {
    let mut acd = cell();
    let id = acd.open("zoe");
    acd.wait_ms(3_000);
    acd.log_in("ana");
    acd.accept(id);
    acd.wait_ms(2_000);
    acd.agent_sends(id, "hello");
    let close = Close {
        conversation: id,
        request_id: acd.next_request_id(),
        by: acd.owner_actor(id),
        reason: String::new(),
        wrap_up: true,
    };
    acd.submit(Command::Close(close)).unwrap();
    acd.wait_ms(1_000);
    acd.finish_wrap_up(id).unwrap();
    let names =
        "outcome agent region waitMs firstResponseMs firstReplyMs handleMs wrapUpMs wrappingUp";
    let expected = [
        "answered ana fra 3000 5000 2000 2000 - true",
        "answered ana fra 3000 5000 2000 3000 1000 -",
    ];
    assert_eq!(facts(&acd, names), expected);
}

#[test]
fn abandon_after_a_transfer_counts_in_the_last_queue() {
    let mut acd = cell();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.not_ready("ana");
    acd.wait_ms(20_000);
    let target = TransferTarget::Queue(queue("billing"));
    acd.transfer(id, acd.owner_actor(id), target).unwrap();
    acd.wait_ms(4_000);
    acd.close_by(id, Actor::Customer).unwrap();
    let names = "outcome queue waitMs transfers shortAbandon";
    assert_eq!(facts(&acd, names), ["abandoned billing 4000 1 -"]);
}

#[test]
fn conversation_that_stays_with_the_bot_was_never_queued() {
    let mut acd = cell();
    let open = Open { bot_first: true, ..acd.open_command("zoe") };
    let id = acd.opened(open).conversation;
    acd.close_by(id, Actor::Customer).unwrap();
    assert_eq!(facts(&acd, "outcome bot queued waitMs"), ["bot true - -"]);
}

#[test]
fn first_machine_version_reports_nothing() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.close_by(id, Actor::Customer).unwrap();
    assert!(facts(&acd, "outcome").is_empty());
}
