//! Tests that internal limits do not change how a conversation behaves, and that a full
//! conversation refuses clearly and can always be closed.

use acd::archive::LINGERING_BYTES_MAX;
use acd::command::idempotency::REQUESTS_MAX;
use acd::command::refusal::Refusal;
use acd::command::reply::{CommandResult, Reply};
use acd::command::*;
use acd::conversation::transcript::ItemKind;
use acd::conversation::{CUSTOMER_LIMIT, ENTRIES_MAX, Phase, STAFF_LIMIT, SizeLimit};
use acd::testing::*;
use types::ids::*;

use crate::bounds_test::apply_unchecked;

const TEXT_BYTES: usize = 64 * 1_024;

fn full(conversation: ConversationId, limit: SizeLimit) -> Reply {
    Err(Refusal::ConversationFull {
        conversation,
        limit_entries: limit.entries as u64,
        limit_bytes: limit.bytes,
    })
}

fn send(acd: &mut TestAcd, id: ConversationId, author: &Actor, text: &str) -> Reply {
    let send = acd.send_command(id, author.clone(), text);
    apply_unchecked(acd, Command::Send(send))
}

fn note(acd: &mut TestAcd, id: ConversationId, text: &str) -> Note {
    Note {
        conversation: id,
        request_id: acd.next_request_id(),
        author: supervisor(),
        body: Body::plaintext(text),
    }
}

/// Adds notes until the conversation has no room for another byte of text.
pub(crate) fn fill_with_text(acd: &mut TestAcd, id: ConversationId) {
    while let room @ 1.. = STAFF_LIMIT.bytes - acd.conversation(id).message_bytes {
        let note = note(acd, id, &"x".repeat(TEXT_BYTES.min(room as usize)));
        apply_unchecked(acd, Command::Note(note)).unwrap();
    }
}

fn active() -> (TestAcd, ConversationId) {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    (acd, id)
}

#[test]
fn long_conversation_keeps_its_id_owner_notes_and_deduplication() {
    let (mut acd, id) = active();
    let first_note = note(&mut acd, id, "refund approved");
    acd.submit(Command::Note(first_note)).unwrap();
    let first = acd.send_command(id, Actor::Customer, "only once");
    let sent = acd.submit(Command::Send(first.clone()));
    let (before, text) = (acd.conversation(id).clone(), "x".repeat(1_024));
    for n in 1..=2_500 {
        let Ok(CommandResult::Sent(sent)) = send(&mut acd, id, &Actor::Customer, &text) else {
            panic!("message {n} was refused")
        };
        let expected = Sequence(before.last_sequence().0 + n);
        assert_eq!((sent.conversation, sent.sequence), (id, expected));
    }
    assert_eq!(acd.submit(Command::Send(first)), sent);
    let after = acd.conversation(id);
    assert_eq!(after.phase, before.phase);
    assert_eq!(after.owner_epoch, before.owner_epoch);
    assert_eq!(after.remarks, before.remarks);
    assert_eq!(acd.state().meta().conversations, 1);
}

#[test]
fn offered_conversation_keeps_its_offer_until_it_is_full() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let (offer, text) = (acd.offer_ref(id), "x".repeat(TEXT_BYTES));
    while send(&mut acd, id, &Actor::Customer, &text).is_ok() {}
    let stored = acd.conversation(id).message_bytes;
    assert!(stored + TEXT_BYTES as u64 > CUSTOMER_LIMIT.bytes);
    let mut open = acd.open_command("zoe");
    open.body = Some(Body::plaintext(&text));
    assert_eq!(acd.submit(Command::Open(open)), full(id, CUSTOMER_LIMIT));
    assert_eq!(acd.offer_ref(id), offer);
    acd.accept(id);
    acd.agent_sends(id, &text);
    acd.close_by(id, Actor::Customer).unwrap();
    assert_ne!(acd.open("zoe"), id);
}

#[test]
fn full_conversation_refuses_text_but_can_be_transferred_closed_and_rated() {
    let (mut acd, id) = active();
    fill_with_text(&mut acd, id);
    let by = acd.owner_actor(id);
    assert_eq!(send(&mut acd, id, &by, "x"), full(id, STAFF_LIMIT));
    let one_more = note(&mut acd, id, "x");
    assert_eq!(acd.submit(Command::Note(one_more)), full(id, STAFF_LIMIT));
    let target = TransferTarget::Queue(queue("billing"));
    let with_note = Transfer {
        conversation: id,
        request_id: acd.next_request_id(),
        by: by.clone(),
        target: target.clone(),
        note: Some(Body::plaintext("x")),
    };
    let refused = acd.submit(Command::Transfer(with_note));
    assert_eq!(refused, full(id, STAFF_LIMIT));
    acd.transfer(id, by, target).unwrap();
    acd.close_by(id, Actor::Customer).unwrap();
    rate(&mut acd, id).unwrap();
}

#[test]
fn item_limit_refuses_the_customer_then_the_agent_then_changes_but_never_a_close() {
    let (mut acd, id) = active();
    let by = acd.owner_actor(id);
    for (author, limit) in [(&Actor::Customer, CUSTOMER_LIMIT), (&by, STAFF_LIMIT)] {
        while acd.conversation(id).entries() < limit.entries {
            send(&mut acd, id, author, "m").unwrap();
        }
        assert_eq!(send(&mut acd, id, author, "m"), full(id, limit));
    }
    while acd.conversation(id).entries() < ENTRIES_MAX {
        // Space the requests out so that the idempotency table never fills.
        acd.now_ms += 11_000;
        let action = acd.owner_action(id, by.clone());
        let command = match acd.phase(id) {
            Phase::Active(_) => Command::Hold(action),
            _ => Command::Resume(action),
        };
        apply_unchecked(&mut acd, command).unwrap();
    }
    let hold = Command::Hold(acd.owner_action(id, by));
    let refused = apply_unchecked(&mut acd, hold);
    assert!(matches!(refused, Err(Refusal::ConversationFull { .. })));
    // An automatic change still takes effect, but adds no item.
    let log_out = log_out(&mut acd, "ana");
    apply_unchecked(&mut acd, log_out).unwrap();
    assert_eq!(acd.owner(id), None);
    assert_eq!(acd.conversation(id).entries(), ENTRIES_MAX);
    acd.close_by(id, supervisor()).unwrap();
    let last = acd.conversation(id).items.last().unwrap();
    assert!(matches!(last.kind, ItemKind::Closed { .. }));
}

fn log_out(acd: &mut TestAcd, name: &str) -> Command {
    Command::LogOut(LogOut {
        agent: agent(name),
        request_id: acd.next_request_id(),
        session: acd.session(name),
        device: None,
    })
}

fn rate(acd: &mut TestAcd, id: ConversationId) -> Reply {
    let rate = Rate {
        conversation: id,
        request_id: acd.next_request_id(),
        score: 5,
        comment: String::new(),
    };
    acd.submit(Command::Rate(rate))
}

#[test]
fn many_notes_block_nothing_and_are_deduplicated() {
    let (mut acd, id) = active();
    let first = note(&mut acd, id, "first");
    acd.submit(Command::Note(first.clone())).unwrap();
    for _ in 0..REQUESTS_MAX {
        let next = note(&mut acd, id, "more");
        acd.submit(Command::Note(next)).unwrap();
    }
    acd.requeue(id).unwrap();
    let notes = acd.conversation(id).remarks.len();
    acd.submit(Command::Note(first.clone())).unwrap();
    assert_eq!(acd.conversation(id).remarks.len(), notes);
    let body = Body::plaintext("other");
    let reused = acd.submit(Command::Note(Note { body, ..first }));
    assert!(matches!(reused, Err(Refusal::RequestIdReused { .. })));
}

#[test]
fn full_idempotency_table_never_prevents_closing_or_logging_out() {
    let (mut acd, id) = active();
    while acd.hold(id).is_ok() && acd.resume(id).is_ok() {}
    let resume = acd.owner_action(id, supervisor());
    acd.submit(Command::Resume(resume)).unwrap();
    assert!(matches!(acd.hold(id), Err(Refusal::TooManyRequests { .. })));
    acd.close_by(id, acd.owner_actor(id)).unwrap();
    acd.finish_wrap_up(id).unwrap();
    while acd.set_status("ana", AgentStatus::Ready).is_ok() {}
    let log_out = log_out(&mut acd, "ana");
    acd.submit(log_out.clone()).unwrap();
    acd.submit(log_out).expect("the retry gets the same reply");
}

#[test]
fn customer_can_send_any_number_of_messages_with_open() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    for _ in 0..=REQUESTS_MAX {
        let open = acd.open_command("zoe");
        let opened = acd.opened(open.clone());
        assert_eq!(opened.conversation, id);
        assert_eq!(acd.opened(open), opened);
    }
}

#[test]
fn conversation_reaches_the_last_agent_after_a_large_team_declines() {
    let names: Vec<String> = (0..=REQUESTS_MAX + 1).map(|n| format!("a{n}")).collect();
    let mut acd = TestAcd::with(|config| {
        let profile = config.agents[&agent("ana")].clone();
        let team = names.iter().map(|name| (agent(name), profile.clone()));
        config.agents.extend(team);
    });
    for name in &names {
        acd.log_in(name);
    }
    let id = acd.open("zoe");
    let mut offered = std::collections::BTreeSet::new();
    for _ in 1..names.len() {
        assert!(offered.insert(acd.offered_to(id).unwrap()), "offered twice");
        acd.decline(id).unwrap();
    }
    assert!(offered.insert(acd.offered_to(id).unwrap()), "offered twice");
    acd.accept(id);
}

#[test]
fn large_ended_conversations_do_not_end_the_rating_period_of_small_ones() {
    let mut acd = TestAcd::new();
    let small = acd.open("zoe");
    acd.close_by(small, Actor::Customer).unwrap();
    let mut large = Vec::new();
    for n in 0..=LINGERING_BYTES_MAX / STAFF_LIMIT.bytes {
        acd.now_ms += 1;
        let id = acd.open(&format!("large-{n}"));
        acd.close_by(id, Actor::Customer).unwrap();
        // Notes that are added after the close count too.
        fill_with_text(&mut acd, id);
        large.push(id);
    }
    assert!(acd.conversation(large[0]).is_sealed());
    rate(&mut acd, small).unwrap();
    rate(&mut acd, large[1]).unwrap();
}
