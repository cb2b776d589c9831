//! Tests that a conversation's memory use is bounded and that expired data is dropped.

use std::sync::Arc;

use super::support::*;
use crate::cell::command::*;
use crate::cell::conversation::{Conversation, Ending, ITEMS_MAX, ITEMS_RESERVE, Phase};
use crate::cell::refusal::Refusal;
use crate::cell::reply::{Done, Reply};
use crate::cell::requests::REQUEST_KEPT_MS;
use crate::cell::state::CONVERSATIONS_MAX;
use crate::cell::transcript::ItemKind;
use crate::cell::{Cell, Part, Planted};
use crate::ids::*;

/// Applies one entry without checking invariants, which would be too slow for thousands of entries.
fn quick(floor: &mut Floor, command: Command) -> Reply {
    floor.index += 1;
    let entry = Entry {
        at: CellTime(floor.at),
        wall_ms: 1,
        command,
    };
    floor.cell.apply(LogIndex(floor.index), &entry).reply
}

fn attach(floor: &mut Floor, id: ConversationId) {
    let presence = CustomerPresence {
        conversation: id,
        attached: true,
        our_fault: false,
    };
    floor.ask(Command::CustomerPresence(presence)).unwrap();
}

/// Sends customer messages until the conversation is full.
fn fill(floor: &mut Floor, id: ConversationId) {
    while !floor.conversation(id).is_full() {
        let send = floor.send_command(id, Actor::Customer, "m");
        quick(floor, Command::Send(send)).unwrap();
    }
}

fn last_episode(floor: &Floor, id: ConversationId) -> &Conversation {
    let mut found = floor.conversation(id);
    while let Some(next) = found.continued_to {
        found = floor.conversation(next);
    }
    found
}

#[test]
fn repeated_hold_and_resume_rolls_over_to_continuation() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let first = floor.active("zoe");
    for _ in 0..ITEMS_MAX {
        // Space the requests out so that the idempotency table never fills.
        floor.at += 11_000;
        let id = last_episode(&floor, first).id;
        let act = floor.actor(id, "ana");
        let act = floor.act(first, act);
        let command = match floor.phase(id) {
            Phase::Active(_) => Command::Hold(act),
            Phase::OnHold(_) => Command::Resume(act),
            other => panic!("{other:?}"),
        };
        quick(&mut floor, command).unwrap();
    }
    let old = floor.conversation(first);
    assert!(matches!(&old.phase, Phase::Closed(closed) if closed.how == Ending::Continued));
    assert!(old.items.len() <= ITEMS_MAX + 1);
    let next = last_episode(&floor, first);
    assert_eq!(next.previous, Some(first));
    assert_eq!(next.phase.owner(), Some(&agent("ana")));
    let units = if matches!(next.phase, Phase::Active(_)) {
        25
    } else {
        0
    };
    assert_eq!(floor.used("ana"), units);
    crate::cell::invariants::check_invariants(floor.state()).unwrap();
}

#[test]
fn full_cell_refuses_new_conversations_but_serves_existing_ones() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    floor.cell.plant(Planted::Full);
    let begun = floor.open_command("yan");
    let refused = quick(&mut floor, Command::Open(begun));
    assert!(
        matches!(refused, Err(Refusal::CellFull { limit, retry_after_ms })
            if limit == CONVERSATIONS_MAX && retry_after_ms > 0),
        "{refused:?}"
    );
    let again = floor.open_command("zoe");
    let joined = quick(&mut floor, Command::Open(again));
    assert!(matches!(joined, Ok(Done::Opened(opened)) if opened.conversation == id));
}

#[test]
fn customer_details_for_full_conversation_go_to_continuation() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    fill(&mut floor, id);
    let mut open = floor.open_command("zoe");
    open.display_name = "Zoe".into();
    let next = floor.opened(open).conversation;
    assert_ne!(next, id);
    assert_eq!(*floor.conversation(next).display_name, *"Zoe");
}

#[test]
fn transfer_of_full_conversation_continues_it_with_same_age() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    fill(&mut floor, id);
    let (aged_from, by) = (floor.conversation(id).aged_from, floor.owner_actor(id));
    floor
        .transfer(id, by, Target::Queue(queue("billing")))
        .unwrap();
    let next = last_episode(&floor, id);
    assert_ne!(next.id, id);
    assert_eq!(
        (&next.queue, next.aged_from),
        (&queue("billing"), aged_from)
    );
    assert!(next.items.len() < 5);
}

#[test]
fn remarks_count_toward_item_limit_and_are_refused_when_full() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    let note = |floor: &mut Floor| {
        floor.at += 11_000;
        let note = Note {
            conversation: id,
            request_id: floor.fresh(),
            author: Actor::Staff { staff: staff() },
            body: Body::clear("x"),
        };
        quick(floor, Command::Note(note))
    };
    while !floor.conversation(id).is_full() {
        note(&mut floor).unwrap();
    }
    assert_eq!(floor.conversation(id).entries(), ITEMS_MAX);
    let refused = Err(Refusal::FieldTooLong {
        field: "conversation",
        limit: ITEMS_MAX as u64,
    });
    assert_eq!(note(&mut floor), refused);
    assert_ne!(floor.customer_says(id, "still heard").conversation, id);
}

#[test]
fn system_items_use_reserve_and_are_then_omitted()
 {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    attach(&mut floor, id);
    fill(&mut floor, id);
    floor.log_in("ana");
    for _ in 0..ITEMS_RESERVE {
        floor.accept(id);
        // The first-reply timeout requeues the conversation, and the same agent can get it again.
        floor.wait_ms(120_000);
    }
    let found = floor.conversation(id);
    assert_eq!(found.items.len(), ITEMS_MAX + ITEMS_RESERVE);
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
    floor.close_by(id, Actor::Staff { staff: staff() }).unwrap();
    let last = floor.conversation(id).items.last().unwrap();
    assert!(matches!(last.kind, ItemKind::Closed { .. }));
}

#[test]
fn close_and_decline_reasons_are_stored() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.open("zoe");
    let decline = Decline {
        request_id: floor.fresh(),
        offer: floor.offer_ref(id),
        reason: "wrong team".into(),
    };
    floor.ask(Command::Decline(decline)).unwrap();
    let receipts = &floor.conversation(id).receipts;
    assert_eq!(receipts[0].declined.as_deref(), Some("wrong team"));
    let active = floor.active("yan");
    let close = Close {
        conversation: active,
        request_id: floor.fresh(),
        by: floor.owner_actor(active),
        reason: "solved".into(),
        wrap_up: false,
    };
    floor.ask(Command::Close(close)).unwrap();
    let mut items = floor.conversation(active).items.iter();
    let reason = items.find_map(|item| match item.kind {
        ItemKind::Closed { reason, .. } => reason,
        _ => None,
    });
    assert_eq!(reason.as_deref(), Some("solved"));
}

#[test]
fn only_message_ids_are_deduplicated_ten_minutes_after_close() {
    let mut floor = Floor::new();
    let open = floor.open_command("zoe");
    let id = floor.opened(open.clone()).conversation;
    let said = floor.send_command(id, Actor::Customer, "said");
    let Ok(Done::Sent(sent)) = floor.ask(Command::Send(said.clone())) else {
        panic!("refused")
    };
    floor.close_by(id, Actor::Customer).unwrap();
    let rows = |floor: &Floor| {
        let found = floor.conversation(id);
        let customer = floor.state().customer(&found.account, &found.customer);
        (found.requests.len(), customer.unwrap().requests.len())
    };
    floor.wait_ms(REQUEST_KEPT_MS - 1);
    assert_eq!(rows(&floor), (1, 1), "records are kept for the full ten minutes");
    floor.wait_ms(1);
    assert_eq!(rows(&floor), (0, 0));
    assert_eq!(floor.conversation(id).deadline, None);
    assert_eq!(floor.ask(Command::Send(said)), Ok(Done::Sent(sent)));
    assert_eq!(
        floor.opened(open).conversation,
        id,
        "the first message's ID still identifies the retry"
    );
}

#[test]
fn rating_delays_sealing_by_ten_minutes() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    floor.close_by(id, Actor::Customer).unwrap();
    floor.wait_ms(REQUEST_KEPT_MS - 5);
    let rate = Rate {
        conversation: id,
        request_id: floor.fresh(),
        score: 5,
        comment: String::new(),
    };
    floor.ask(Command::Rate(rate)).unwrap();
    assert_eq!(floor.conversation(id).requests.len(), 2, "one record each for the close and the rating");
    floor.wait_ms(REQUEST_KEPT_MS - 1);
    assert!(!floor.conversation(id).is_sealed());
    floor.wait_ms(1);
    assert!(floor.conversation(id).is_sealed());
    assert!(floor.conversation(id).requests.is_empty());
}

/// Returns the addresses of the greeting text in the transcript and in the customer's cached reply.
fn greetings(cell: &Cell, id: ConversationId) -> Vec<*const u8> {
    let found = cell.conversation(id).unwrap();
    let notices = found.items.iter().filter_map(|item| match &item.kind {
        ItemKind::Notice { text, .. } => Some(text.as_ptr()),
        _ => None,
    });
    let customer = cell.state().customer(&found.account, &found.customer);
    let rows = customer.unwrap().requests.iter();
    let answers = rows.filter_map(|row| match &row.done {
        Done::Opened(opened) => Some(opened.text.as_ptr()),
        _ => None,
    });
    notices.chain(answers).collect()
}

#[test]
fn greeting_is_stored_once_for_all_customers() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let (one, two) = (floor.open("zoe"), floor.open("yan"));
    let plan = floor.state().plan().unwrap().clone();
    let kept = plan.queues[&queue("sales")].texts.greeting.as_ptr();
    for id in [one, two] {
        assert_eq!(greetings(&floor.cell, id), [kept, kept]);
    }
}

#[test]
fn restored_cell_interns_names_and_greetings() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.open("zoe");
    // Mimic deserializing a snapshot, which gives every conversation its own copy of names, items
    // and texts.
    let frozen = floor.cell.freeze();
    let parts = frozen.parts().map(|part| match part {
        Part::Conversation(found) => {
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
            Part::Conversation(Arc::new(own))
        }
        other => other,
    });
    let read = Cell::from_parts(parts).unwrap();
    assert!(read == floor.cell);
    let plan = read.state().plan().unwrap();
    let (known, rules) = plan.queues.get_key_value(&queue("sales")).unwrap();
    let found = read.conversation(id).unwrap();
    assert_eq!(found.queue.as_str().as_ptr(), known.as_str().as_ptr());
    let customer = read.state().customer(&found.account, &found.customer);
    let customer = customer.unwrap().customer.as_str().as_ptr();
    assert_eq!(found.customer.as_str().as_ptr(), customer);
    assert_eq!(greetings(&read, id)[0], rules.texts.greeting.as_ptr());
}
