//! Tests that a conversation's memory use is bounded and that expired data is dropped.

use std::sync::Arc;

use acd::command::idempotency::IDEMPOTENCY_TTL_MS;
use acd::command::refusal::Refusal;
use acd::command::reply::{CommandResult, Reply};
use acd::command::*;
use acd::conversation::Conversation;
use acd::conversation::transcript::ItemKind;
use acd::state::CONVERSATIONS_MAX;
use acd::testing::*;
use acd::{Cell, InjectedState, SnapshotRecord};
use types::ids::*;

/// Applies one entry without checking invariants, which would be too slow for thousands of entries.
pub(crate) fn apply_unchecked(acd: &mut TestAcd, command: Command) -> Reply {
    acd.index += 1;
    let entry = Entry { at: CellTime(acd.now_ms), wall_ms: 1, command, txn: None };
    acd.cell.apply(LogIndex(acd.index), &entry).reply
}

#[test]
fn full_cell_refuses_new_conversations_but_serves_existing_ones() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.cell.inject_state(InjectedState::Full);
    let begun = acd.open_command("yan");
    let refused = apply_unchecked(&mut acd, Command::Open(begun));
    assert!(
        matches!(refused, Err(Refusal::CellFull { limit, retry_after_ms })
            if limit == CONVERSATIONS_MAX && retry_after_ms > 0),
        "{refused:?}"
    );
    let mail = Open { asynchronous: true, ..acd.open_command("xia") };
    let refused = apply_unchecked(&mut acd, Command::Open(mail));
    assert!(matches!(refused, Err(Refusal::CellFull { limit: 1_600_000, .. })), "{refused:?}");
    let again = acd.open_command("zoe");
    let joined = apply_unchecked(&mut acd, Command::Open(again));
    assert!(matches!(joined, Ok(CommandResult::Opened(opened)) if opened.conversation == id));
}

#[test]
fn close_and_decline_reasons_are_stored() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let decline = Decline {
        request_id: acd.next_request_id(),
        offer: acd.offer_ref(id),
        reason: "wrong team".into(),
    };
    acd.submit(Command::Decline(decline)).unwrap();
    let decisions = &acd.conversation(id).routing_decisions;
    assert_eq!(decisions[0].declined.as_deref(), Some("wrong team"));
    let active = acd.open_and_accept("yan");
    let close = Close {
        conversation: active,
        request_id: acd.next_request_id(),
        by: acd.owner_actor(active),
        reason: "solved".into(),
        wrap_up: false,
        read_sequence: None,
    };
    acd.submit(Command::Close(close)).unwrap();
    let mut items = acd.conversation(active).items.iter();
    let reason = items.find_map(|item| match item.kind {
        ItemKind::Closed { reason, .. } => reason,
        _ => None,
    });
    assert_eq!(reason.as_deref(), Some("solved"));
}

#[test]
fn only_message_ids_are_deduplicated_ten_minutes_after_close() {
    let mut acd = TestAcd::new();
    let open = acd.open_command("zoe");
    let id = acd.opened(open.clone()).conversation;
    let message = acd.send_command(id, Actor::Customer, "said");
    let Ok(CommandResult::Sent(sent)) = acd.submit(Command::Send(message.clone())) else {
        panic!("refused")
    };
    acd.close_by(id, Actor::Customer).unwrap();
    let records = |acd: &TestAcd| {
        let found = acd.conversation(id);
        let customer = acd.state().customer_of(found);
        (found.requests.len(), customer.unwrap().requests.len())
    };
    acd.wait_ms(IDEMPOTENCY_TTL_MS - 1);
    assert_eq!(records(&acd), (1, 1), "records are kept for the full ten minutes");
    acd.wait_ms(1);
    assert_eq!(records(&acd), (0, 0));
    assert_eq!(acd.conversation(id).deadline, None);
    assert_eq!(acd.submit(Command::Send(message)), Ok(CommandResult::Sent(sent)));
    assert_eq!(
        acd.opened(open).conversation,
        id,
        "the first message's ID still identifies the retry"
    );
}

#[test]
fn rating_delays_sealing_by_ten_minutes() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.close_by(id, Actor::Customer).unwrap();
    acd.wait_ms(IDEMPOTENCY_TTL_MS - 5);
    let rate = Rate {
        conversation: id,
        request_id: acd.next_request_id(),
        score: 5,
        comment: String::new(),
    };
    acd.submit(Command::Rate(rate)).unwrap();
    assert_eq!(
        acd.conversation(id).requests.len(),
        2,
        "one record each for the close and the rating"
    );
    acd.wait_ms(IDEMPOTENCY_TTL_MS - 1);
    assert!(!acd.conversation(id).is_sealed());
    acd.wait_ms(1);
    assert!(acd.conversation(id).is_sealed());
    assert!(acd.conversation(id).requests.is_empty());
}

/// Returns the memory addresses of the greeting text in the transcript and in the customer's cached
/// reply, to check whether they share one allocation.
fn greetings(cell: &Cell, id: ConversationId) -> Vec<*const u8> {
    let found = cell.conversation(id).unwrap();
    let notices = found.items.iter().filter_map(|item| match &item.kind {
        ItemKind::Notice { text, .. } => Some(text.as_ptr()),
        _ => None,
    });
    let customer = cell.state().customer_of(found);
    let records = customer.unwrap().requests.iter();
    let answers = records.filter_map(|row| match &row.result {
        CommandResult::Opened(opened) => Some(opened.text.as_ptr()),
        _ => None,
    });
    notices.chain(answers).collect()
}

#[test]
fn greeting_is_stored_once_for_all_customers() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let (one, two) = (acd.open("zoe"), acd.open("yan"));
    let config = acd.state().routing_config().unwrap().clone();
    let kept = config.queues[&queue("sales")].texts.greeting.as_ptr();
    for id in [one, two] {
        assert_eq!(greetings(&acd.cell, id), [kept, kept]);
    }
}

#[test]
fn restored_cell_interns_names_and_greetings() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    // Mimic deserializing a snapshot, which gives every conversation its own copy of names, items
    // and texts.
    let snapshot = acd.cell.freeze();
    let records = snapshot.records().map(|part| match part {
        SnapshotRecord::Conversation(found) => {
            let mut own = Conversation::clone(&found);
            own.queue = QueueId::new(own.queue.as_str()).unwrap();
            own.customer = CustomerKey::new(own.customer.as_str()).unwrap();
            let items = found.items.iter().map(|mut item| {
                if let ItemKind::Notice { text, .. } = &mut item.kind {
                    *text = Arc::from(&**text);
                }
                item
            });
            own.items = items.collect();
            SnapshotRecord::Conversation(Arc::new(own))
        }
        other => other,
    });
    let restored = Cell::from_records(records).unwrap();
    assert!(restored == acd.cell);
    let config = restored.state().routing_config().unwrap();
    let (known, rules) = config.queues.get_key_value(&queue("sales")).unwrap();
    let found = restored.conversation(id).unwrap();
    assert_eq!(found.queue.as_str().as_ptr(), known.as_str().as_ptr());
    let customer = restored.state().customer_of(found);
    let customer = customer.unwrap().customer.as_str().as_ptr();
    assert_eq!(found.customer.as_str().as_ptr(), customer);
    assert_eq!(greetings(&restored, id)[0], rules.texts.greeting.as_ptr());
}
