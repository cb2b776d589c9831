//! Tests for request idempotency and message deduplication.

use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::*;
use acd::testing::*;
use types::ids::*;

#[test]
fn retried_message_gets_original_reply_even_after_close() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let send = acd.send_command(id, Actor::Customer, "once");
    let first = acd.submit(Command::Send(send.clone()));
    acd.now_ms += 5_000;
    assert_eq!(acd.submit(Command::Send(send.clone())), first);
    acd.close_by(id, supervisor()).unwrap();
    acd.wait_ms(86_400_000);
    assert_eq!(acd.submit(Command::Send(send)), first);
    assert_eq!(acd.texts(id), ["hello", "once"]);
}

#[test]
fn request_id_reused_with_different_content_is_refused() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let send = acd.send_command(id, Actor::Customer, "once");
    acd.submit(Command::Send(send.clone())).unwrap();
    let other = Send { body: Body::plaintext("twice"), ..send.clone() };
    let refused = acd.submit(Command::Send(other));
    assert_eq!(refused, Err(Refusal::RequestIdReused { request_id: send.request_id }));
    let open = acd.open_command("yan");
    acd.opened(open.clone());
    let mut other = open;
    other.display_name = "Another name".into();
    assert!(matches!(acd.submit(Command::Open(other)), Err(Refusal::RequestIdReused { .. })));
}

#[test]
fn retried_open_gets_original_reply_even_after_close() {
    let mut acd = TestAcd::new();
    let open = acd.open_command("zoe");
    let first = acd.submit(Command::Open(open.clone()));
    assert_eq!(acd.submit(Command::Open(open.clone())), first);
    let Ok(CommandResult::Opened(opened)) = &first else { panic!("{first:?}") };
    acd.close_by(opened.conversation, supervisor()).unwrap();
    assert_eq!(acd.submit(Command::Open(open.clone())), first);
    acd.wait_ms(3_600_000);
    let other = acd.open_command("zoe");
    acd.opened(other);
    let Ok(CommandResult::Opened(again)) = acd.submit(Command::Open(open)) else {
        panic!("refused")
    };
    assert_eq!(
        again.conversation, opened.conversation,
        "the message ID identifies the retry even after a newer conversation opened"
    );
}

#[test]
fn retried_open_is_recognized_by_message_id_after_ten_minutes() {
    let mut acd = TestAcd::new();
    let open = acd.open_command("zoe");
    let first = acd.opened(open.clone());
    acd.close_by(first.conversation, supervisor()).unwrap();
    acd.wait_ms(601_000);
    let again = acd.opened(open);
    assert_eq!((again.conversation, again.sequence), (first.conversation, first.sequence));
}

#[test]
fn request_ids_are_scoped_to_caller() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let mine = acd.send_command(id, Actor::Customer, "mine");
    acd.submit(Command::Send(mine.clone())).unwrap();
    let theirs = Send { author: acd.owner_actor(id), body: Body::plaintext("theirs"), ..mine };
    acd.submit(Command::Send(theirs)).unwrap();
    assert_eq!(acd.texts(id), ["hello", "mine", "theirs"]);
}

#[test]
fn refusal_is_not_cached_and_retry_is_evaluated_again() {
    let mut acd =
        TestAcd::with(|config| config.queues.get_mut(&queue("sales")).unwrap().waiting_max = 1);
    let first = acd.open("a");
    let open = acd.open_command("b");
    assert!(acd.submit(Command::Open(open.clone())).is_err());
    acd.close_by(first, supervisor()).unwrap();
    assert!(acd.submit(Command::Open(open)).is_ok());
}

#[test]
fn full_idempotency_table_refuses_only_that_caller() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    // The accept already used the agent's first idempotency record.
    for n in 1..64 {
        acd.now_ms += 1_000;
        let done = if n % 2 == 1 { acd.hold(id) } else { acd.resume(id) };
        done.unwrap_or_else(|refusal| panic!("{n}: {refusal}"));
    }
    assert_eq!(acd.resume(id), Err(Refusal::TooManyRequests { retry_after_ms: 600_000 - 63_000 }));
    let resume = acd.owner_action(id, supervisor());
    acd.submit(Command::Resume(resume)).unwrap();
    acd.agent_sends(id, "messages have no row");
    acd.now_ms += 600_000 - 63_000;
    acd.hold(id).unwrap();
}

#[test]
fn retried_close_gets_original_reply_despite_stale_epoch() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let (request_id, by) = (acd.next_request_id(), acd.owner_actor(id));
    let close = Close {
        conversation: id,
        request_id,
        by,
        reason: String::new(),
        wrap_up: false,
        read_sequence: None,
    };
    let first = acd.submit(Command::Close(close.clone()));
    assert_eq!(first, Ok(CommandResult::Nothing));
    assert_eq!(acd.submit(Command::Close(close)), first);
}
