//! Tests that a conversation's memory use is bounded and that expired data is dropped.

use std::sync::Arc;

use acd::command::*;
use acd::conversation::{Conversation, Ending, ITEMS_MAX, ITEMS_RESERVE, Phase};
use acd::idempotency::IDEMPOTENCY_TTL_MS;
use acd::refusal::Refusal;
use acd::reply::{CommandResult, Reply};
use acd::state::CONVERSATIONS_MAX;
use acd::testing::*;
use acd::transcript::ItemKind;
use acd::{Cell, InjectedState, SnapshotRecord};
use types::ids::*;

/// Applies one entry without checking invariants, which would be too slow for thousands of entries.
fn apply_unchecked(acd: &mut TestAcd, command: Command) -> Reply {
    acd.index += 1;
    let entry = Entry {
        at: CellTime(acd.now_ms),
        wall_ms: 1,
        command,
    };
    acd.cell.apply(LogIndex(acd.index), &entry).reply
}

fn attach(acd: &mut TestAcd, id: ConversationId) {
    let presence = CustomerPresence {
        conversation: id,
        attached: true,
        our_fault: false,
    };
    acd.submit(Command::CustomerPresence(presence)).unwrap();
}

/// Sends customer messages until the conversation is full.
fn fill(acd: &mut TestAcd, id: ConversationId) {
    while !acd.conversation(id).is_full() {
        let send = acd.send_command(id, Actor::Customer, "m");
        apply_unchecked(acd, Command::Send(send)).unwrap();
    }
}

fn last_continuation(acd: &TestAcd, id: ConversationId) -> &Conversation {
    let mut found = acd.conversation(id);
    while let Some(next) = found.continued_to {
        found = acd.conversation(next);
    }
    found
}

#[test]
fn repeated_hold_and_resume_rolls_over_to_continuation() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let first = acd.open_and_accept("zoe");
    for _ in 0..ITEMS_MAX {
        // Space the requests out so that the idempotency table never fills.
        acd.now_ms += 11_000;
        let id = last_continuation(&acd, first).id;
        let action = acd.actor(id, "ana");
        let action = acd.owner_action(first, action);
        let command = match acd.phase(id) {
            Phase::Active(_) => Command::Hold(action),
            Phase::OnHold(_) => Command::Resume(action),
            other => panic!("{other:?}"),
        };
        apply_unchecked(&mut acd, command).unwrap();
    }
    let old = acd.conversation(first);
    assert!(matches!(&old.phase, Phase::Closed(closed) if closed.how == Ending::Continued));
    assert!(old.items.len() <= ITEMS_MAX + 1);
    let next = last_continuation(&acd, first);
    assert_eq!(next.previous, Some(first));
    assert_eq!(next.phase.owner(), Some(&agent("ana")));
    let units = if matches!(next.phase, Phase::Active(_)) {
        25
    } else {
        0
    };
    assert_eq!(acd.used_units("ana"), units);
    acd::invariants::check_invariants(acd.state()).unwrap();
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
    let again = acd.open_command("zoe");
    let joined = apply_unchecked(&mut acd, Command::Open(again));
    assert!(matches!(joined, Ok(CommandResult::Opened(opened)) if opened.conversation == id));
}

#[test]
fn customer_details_for_full_conversation_go_to_continuation() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    fill(&mut acd, id);
    let mut open = acd.open_command("zoe");
    open.display_name = "Zoe".into();
    let next = acd.opened(open).conversation;
    assert_ne!(next, id);
    assert_eq!(*acd.conversation(next).display_name, *"Zoe");
}

#[test]
fn transfer_of_full_conversation_continues_it_with_same_age() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    fill(&mut acd, id);
    let (aged_from, by) = (acd.conversation(id).first_queued_at, acd.owner_actor(id));
    acd.transfer(id, by, TransferTarget::Queue(queue("billing")))
        .unwrap();
    let next = last_continuation(&acd, id);
    assert_ne!(next.id, id);
    assert_eq!(
        (&next.queue, next.first_queued_at),
        (&queue("billing"), aged_from)
    );
    assert!(next.items.len() < 5);
}

#[test]
fn remarks_count_toward_item_limit_and_are_refused_when_full() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let note = |acd: &mut TestAcd| {
        acd.now_ms += 11_000;
        let note = Note {
            conversation: id,
            request_id: acd.next_request_id(),
            author: Actor::Supervisor {
                supervisor: supervisor_id(),
            },
            body: Body::plaintext("x"),
        };
        apply_unchecked(acd, Command::Note(note))
    };
    while !acd.conversation(id).is_full() {
        note(&mut acd).unwrap();
    }
    assert_eq!(acd.conversation(id).entries(), ITEMS_MAX);
    let refused = Err(Refusal::FieldTooLong {
        field: "conversation",
        limit: ITEMS_MAX as u64,
    });
    assert_eq!(note(&mut acd), refused);
    assert_ne!(acd.customer_sends(id, "still heard").conversation, id);
}

#[test]
fn system_items_use_reserve_and_are_then_omitted() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    attach(&mut acd, id);
    fill(&mut acd, id);
    acd.log_in("ana");
    for _ in 0..ITEMS_RESERVE {
        acd.accept(id);
        // The first-reply timeout requeues the conversation, and the same agent can get it again.
        acd.wait_ms(120_000);
    }
    let found = acd.conversation(id);
    assert_eq!(found.items.len(), ITEMS_MAX + ITEMS_RESERVE);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    acd.close_by(
        id,
        Actor::Supervisor {
            supervisor: supervisor_id(),
        },
    )
    .unwrap();
    let last = acd.conversation(id).items.last().unwrap();
    assert!(matches!(last.kind, ItemKind::Closed { .. }));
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
        let customer = acd.state().customer(&found.account, &found.customer);
        (found.requests.len(), customer.unwrap().requests.len())
    };
    acd.wait_ms(IDEMPOTENCY_TTL_MS - 1);
    assert_eq!(
        records(&acd),
        (1, 1),
        "records are kept for the full ten minutes"
    );
    acd.wait_ms(1);
    assert_eq!(records(&acd), (0, 0));
    assert_eq!(acd.conversation(id).deadline, None);
    assert_eq!(
        acd.submit(Command::Send(message)),
        Ok(CommandResult::Sent(sent))
    );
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
    let customer = cell.state().customer(&found.account, &found.customer);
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
    let plan = acd.state().routing_config().unwrap().clone();
    let kept = plan.queues[&queue("sales")].texts.greeting.as_ptr();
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
    let parts = snapshot.records().map(|part| match part {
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
    let restored = Cell::from_records(parts).unwrap();
    assert!(restored == acd.cell);
    let plan = restored.state().routing_config().unwrap();
    let (known, rules) = plan.queues.get_key_value(&queue("sales")).unwrap();
    let found = restored.conversation(id).unwrap();
    assert_eq!(found.queue.as_str().as_ptr(), known.as_str().as_ptr());
    let customer = restored.state().customer(&found.account, &found.customer);
    let customer = customer.unwrap().customer.as_str().as_ptr();
    assert_eq!(found.customer.as_str().as_ptr(), customer);
    assert_eq!(greetings(&restored, id)[0], rules.texts.greeting.as_ptr());
}
