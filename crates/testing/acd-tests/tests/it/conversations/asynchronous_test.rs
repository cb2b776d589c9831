//! Tests for asynchronous and outbound conversations, notices, attachments and callback steps.

use std::sync::Arc;

use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::*;
use acd::conversation::{Closed, Ending, Phase};
use acd::testing::*;
use types::ids::*;
use types::routing_config::{OverflowStep, OverflowTrigger, RoutingConfig};
use types::time_units::DAY_MS;

fn mail(acd: &mut TestAcd, customer: &str) -> Open {
    Open { asynchronous: true, ..acd.open_command(customer) }
}

fn sales(config: &mut RoutingConfig) -> &mut types::routing_config::QueueConfig {
    config.queues.get_mut(&queue("sales")).unwrap()
}

fn outbound(acd: &mut TestAcd, customer: &str, name: &str) -> Open {
    Open {
        agent: Some(Box::new(AgentTarget::new(agent(name), true))),
        body: None,
        ..mail(acd, customer)
    }
}

#[test]
fn closed_queue_acknowledges_mail_and_keeps_it_without_timers() {
    for (text, notice) in [("Back at {opens}", "Back at 09:00"), ("", "We have received")] {
        let mut acd = TestAcd::with(|config| sales(config).texts.closed = text.into());
        let mut open = mail(&mut acd, "zoe");
        open.closed = Some(Box::new(OutOfHours {
            queue: queue("sales"),
            opens_wall_ms: 1,
            opens_local: Some("09:00".to_owned()),
        }));
        let opened = acd.opened(open);
        assert!(opened.text.starts_with(notice), "{}", opened.text);
        assert_eq!(acd.conversation(opened.conversation).items.len(), 2);
        assert_eq!(acd.cell.next_deadline(), None);
        acd.wait_ms(DAY_MS);
        acd.log_in("ana");
        assert_eq!(acd.offered_to(opened.conversation).as_deref(), Some("ana"));
    }
}

#[test]
fn paused_queue_holds_mail_until_it_resumes_and_is_never_full_for_it() {
    let mut acd = TestAcd::with(|config| sales(config).waiting_max = 1);
    acd.log_in("ana");
    acd.pause("sales").unwrap();
    let (first, second) = (mail(&mut acd, "zoe"), mail(&mut acd, "yan"));
    let id = acd.opened(first).conversation;
    assert_eq!(acd.offered_to(id), None);
    acd.opened(second);
    acd.resume_queue("sales").unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn upgraded_conversation_outlives_its_stream_and_is_ended_by_a_close() {
    for by_open in [false, true] {
        let mut acd = TestAcd::new();
        let id = acd.open("zoe");
        acd.connect_customer(id);
        acd.disconnect_customer(id, false);
        let upgrade = if by_open {
            Command::Open(mail(&mut acd, "zoe"))
        } else {
            Command::KeepWaiting(KeepWaiting {
                conversation: id,
                request_id: acd.next_request_id(),
            })
        };
        acd.submit(upgrade).unwrap();
        acd.wait_ms(DAY_MS);
        assert!(acd.conversation(id).is_waiting());
        acd.close_by(id, Actor::Customer).unwrap();
        assert!(matches!(acd.phase(id), Phase::Closed(Closed { how: Ending::Closed, .. })));
        let totals = acd.state().totals(&queue("sales"));
        assert_eq!((totals.left_message, totals.abandoned), (1, 0));
    }
}

#[test]
fn feed_reports_later_messages_and_notices_only_of_asynchronous_conversations() {
    let mut acd = TestAcd::new();
    let chat = acd.open("yan");
    acd.customer_sends(chat, "not reported");
    let open = mail(&mut acd, "zoe");
    acd.opened(open);
    let events = acd.state().records().events_after(0);
    let feed = events.filter(|entry| entry.event.kind != "segment.updated").map(|entry| {
        let is_marked = entry.event.data.iter().any(|(name, _)| name == "asynchronous");
        (entry.event.kind.clone(), is_marked)
    });
    let expected = [
        ("conversation.opened", false),
        ("message.created", false),
        ("conversation.opened", true),
        ("message.created", true),
        ("notice.created", true),
    ];
    let expected = expected.map(|(kind, is_marked)| (kind.to_owned(), is_marked));
    assert_eq!(feed.collect::<Vec<_>>(), expected);
}

#[test]
fn outbound_conversation_waits_for_its_agent_without_a_greeting() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    acd.not_ready("ben");
    let open = outbound(&mut acd, "zoe", "ben");
    let id = acd.opened(open).conversation;
    assert!(acd.conversation(id).items.is_empty());
    assert_eq!(acd.offered_to(id), None);
    acd.ready("ben");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));

    let signed_out = outbound(&mut acd, "yan", "cem");
    let id = acd.opened(signed_out).conversation;
    assert!(acd.offered_to(id).is_some());
    let unknown = Command::Open(outbound(&mut acd, "xia", "dan"));
    assert!(matches!(acd.submit(unknown), Err(Refusal::AgentNotFound { .. })));
}

#[test]
fn outbound_conversation_requests_an_agent_of_another_cell() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let mut open = outbound(&mut acd, "zoe", "ben");
    open.agent.as_mut().unwrap().cell = Some(CellId(9));
    let id = acd.opened(open).conversation;
    assert_eq!(acd.state().remote_candidates_by_agent(8), [(id, agent("ben"))]);
}

#[test]
fn notice_is_stored_once_and_only_in_an_open_conversation() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let notice = |request_id: &str, text: &str| {
        Command::PostNotice(PostNotice {
            conversation: id,
            request_id: rid(request_id),
            text: text.to_owned(),
        })
    };
    let first = acd.submit(notice("n1", "Delayed"));
    assert!(matches!(&first, Ok(CommandResult::Sent(sent)) if sent.sequence == Sequence(3)));
    let reused = acd.submit(notice("n1", "Other"));
    assert!(matches!(reused, Err(Refusal::RequestIdReused { .. })));
    acd.close_by(id, Actor::Customer).unwrap();
    assert_eq!(acd.submit(notice("n1", "Delayed")), first);
    let late = acd.submit(notice("n2", "Delayed"));
    assert!(matches!(late, Err(Refusal::ConversationClosed { .. })));
}

#[test]
fn file_needs_no_text_and_is_part_of_the_message() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let before = acd.conversation(id).message_bytes;
    let mut send = acd.send_command(id, Actor::Customer, "");
    send.body.attachments = Box::new([Attachment {
        id: "a".repeat(64).into(),
        name: "receipt.png".into(),
        content_type: "image/png".into(),
        size_bytes: 1 << 30,
    }]);
    let first = acd.submit(Command::Send(send.clone()));
    assert_eq!(acd.submit(Command::Send(send.clone())), first);
    let stored = acd.conversation(id).items.last().unwrap();
    assert_eq!(stored.message().unwrap().body, send.body);
    assert!((64..256).contains(&(acd.conversation(id).message_bytes - before)));
    send.body.attachments[0].name = "other.png".into();
    let reused = acd.submit(Command::Send(send));
    assert!(matches!(reused, Err(Refusal::RequestIdReused { .. })));
}

#[test]
fn callback_is_offered_after_its_delay_despite_a_configuration_change() {
    let mut acd = TestAcd::with(|config| {
        sales(config).overflow = vec![OverflowStep {
            after_ms: 60_000,
            trigger: OverflowTrigger::default(),
            requires: Vec::new(),
            callback: true,
        }];
    });
    let id = acd.open("zoe");
    let is_offered = |acd: &TestAcd| acd.state().is_callback_offered(acd.conversation(id));
    let mut changed = Arc::unwrap_or_clone(acd.state().routing_config().unwrap().clone());
    sales(&mut changed).waiting_max += 1;
    acd.activate_config(2, changed.clone());
    acd.wait_ms(59_000);
    assert!(!is_offered(&acd));
    acd.wait_ms(1_000);
    assert!(is_offered(&acd));
    sales(&mut changed).waiting_max += 1;
    acd.activate_config(3, changed);
    acd.wait_ms(1);
    assert!(is_offered(&acd));
    acd.log_in("ana");
    acd.accept(id);
    assert!(!is_offered(&acd));
}
