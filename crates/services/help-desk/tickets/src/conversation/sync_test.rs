//! Tests that tickets and their conversations follow each other, with the default settings.

use channels::{Delivery, EarlierMessage, Envelope, MessageRelation, Threads as _};
use kit::recovery::erasures::Tombstone;
use kit::testing::fill;
use kit::{DAY_MS, DataSubject, Headroom, PersonalData as _, Transaction};
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ErrorReason, OpenRequest, Principal};

use crate::conversation::engine_test::{BUSY_AGENT, OFFLINE_AGENT, author};
use crate::customer::customer_test::leave_message;
use crate::edit::service_test::{DAY, changes};
use crate::fixture_test::{FELIX, Fixture, GRACE, MESSENGER, address, staff};
use crate::v1::{TicketStatus as Status, *};
use crate::{NewTicket, TicketOrigin};

pub(crate) fn message(account: &str, text: &str) -> OpenRequest {
    OpenRequest {
        request_id: text.to_owned(),
        account: account.to_owned(),
        customer: "ann".to_owned(),
        text: text.to_owned(),
        asynchronous: account == MESSENGER,
        ..OpenRequest::default()
    }
}

/// Opens a conversation with a question, and returns its ID and that of its ticket.
pub(crate) async fn ask(fixture: &Fixture, account: &str) -> (String, String) {
    let request_id = format!("ask-{}", fixture.service.context.now_ms());
    let question = OpenRequest { request_id, ..message(account, "Where-is-my-bag?") };
    let conversation = fixture.engine.open_in(1, &question);
    fixture.pass(0).await;
    let id = fixture.ticket_of(&conversation).await;
    (conversation, id)
}

/// Returns a reply whose author has read all that the ticket has, and so needs no time to react.
pub(crate) fn answer(id: &str, status: Status) -> ReplyToTicketRequest {
    ReplyToTicketRequest {
        ticket_id: id.to_owned(),
        text: "Tonight".to_owned(),
        status: status.into(),
        seen_conversation_sequence: 1,
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn message_waits_for_weeks_without_notices_or_notifications() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    for _ in 0..3 {
        fixture.pass(8 * DAY).await;
    }
    let ticket = fixture.ticket(&id).await;
    assert_eq!((&*id, &*ticket.subject), ("T1-1001", "Where-is-my-bag?"));
    assert_eq!((ticket.status(), &ticket.conversation_id), (Status::New, &conversation));
    assert!(ticket.awaits_reply && ticket.assignee.is_empty());
    assert_eq!((fixture.sent().len(), fixture.unread("sam").await.len()), (0, 0));
    assert_eq!(fixture.ticket("#1-1001").await, ticket);
}

#[tokio::test(start_paused = true)]
async fn long_chat_is_copied_whole_with_few_events() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(0).await;
    for number in 0..600 {
        fixture.engine.say(&conversation, By::Customer, "ann", &format!("line-{number}"));
    }
    fixture.pass(1).await;
    fixture.engine.say(&conversation, By::Agent, GRACE, "Bye");
    fixture.engine.close(&conversation, author(By::Agent, GRACE), "").unwrap();
    fixture.pass(0).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.status(), &*ticket.assignee), (Status::Resolved, GRACE));
    assert!((601..ticket.last_sequence).contains(&ticket.customer_read_sequence));
    assert!(fixture.events("ticket.commented") <= 3);
    assert_eq!((fixture.sent().len(), fixture.unread(GRACE).await.len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn reader_sees_a_live_chat_before_it_ends() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(0).await;
    fixture.engine.say(&conversation, By::Agent, GRACE, "Tonight");
    assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "Tonight"]);
}

#[tokio::test(start_paused = true)]
async fn reply_picks_the_chat_and_appears_once() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    let request =
        ReplyToTicketRequest { request_id: "once".to_owned(), ..answer(&id, Status::Open) };
    let first = fixture.call(GRACE, request.clone()).await.unwrap();
    assert_eq!(fixture.call(GRACE, request).await.unwrap(), first);
    assert_eq!(fixture.engine.get(&conversation).summary.agent, GRACE);
    assert_eq!(fixture.call(FELIX, answer(&id, Status::Open)).await, Err(ErrorReason::NotOwner));
    let pick = PickTicketRequest { ticket_id: id.clone(), ..Default::default() };
    assert_eq!(fixture.call(FELIX, pick).await, Err(ErrorReason::NotOwner));
    fixture.call("sam", answer(&id, Status::Resolved)).await.unwrap();
    fixture.pass(0).await;
    assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "Tonight", "Tonight"]);
    assert_eq!(fixture.engine.list(false), []);
}

#[tokio::test(start_paused = true)]
async fn supervisor_without_capacity_writes_into_a_chat_that_keeps_waiting() {
    let fixture = Fixture::start();
    let busy = Principal { agent: BUSY_AGENT.to_owned(), ..staff("sam") };
    let (_, id) = ask(&fixture, "web-us").await;
    let ticket = fixture.call_as(busy, answer(&id, Status::Open)).await.unwrap().ticket.unwrap();
    assert!(ticket.live && ticket.assignee.is_empty());
    assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "Tonight"]);
}

#[tokio::test(start_paused = true)]
async fn supervisor_answers_without_a_session() {
    let fixture = Fixture::start();
    let offline = Principal { agent: OFFLINE_AGENT.to_owned(), ..staff("sam") };
    let (_, id) = ask(&fixture, "web-us").await;
    fixture.pass(1).await;
    let (_, message_id) = ask(&fixture, MESSENGER).await;
    for id in [id, message_id] {
        fixture.call_as(offline.clone(), answer(&id, Status::Open)).await.unwrap();
        assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "Tonight"]);
    }
}

#[tokio::test(start_paused = true)]
async fn resolve_does_not_bury_a_message_that_the_agent_has_not_seen() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    let seen_sequence = fixture.ticket(&id).await.last_sequence;
    let sequence = fixture.engine.say(&conversation, By::Customer, "ann", "And-my-coat?");
    for (seen, expected) in [(sequence - 1, Status::Open), (sequence, Status::Resolved)] {
        let request = ReplyToTicketRequest {
            seen_sequence,
            seen_conversation_sequence: seen,
            ..answer(&id, Status::Resolved)
        };
        let ticket = fixture.call(GRACE, request).await.unwrap().ticket.unwrap();
        assert_eq!(ticket.status(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn snooze_frees_the_agent_and_returns_to_them() {
    let fixture = Fixture::start();
    let (_, id) = ask(&fixture, MESSENGER).await;
    let snoozed_until_wall_ms = fixture.service.context.now_ms() + 3 * DAY_MS;
    let request = ReplyToTicketRequest { snoozed_until_wall_ms, ..answer(&id, Status::Snoozed) };
    fixture.call(GRACE, request).await.unwrap();
    fixture.pass(2 * DAY).await;
    assert_eq!((fixture.engine.list(false).len(), fixture.sent().len()), (0, 1));
    fixture.pass(DAY).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!(ticket.status(), Status::Open);
    assert_eq!((&*ticket.assignee, &*ticket.conversation_id), (GRACE, ""));
}

#[tokio::test(start_paused = true)]
async fn messenger_joins_the_latest_ticket_for_seven_days() {
    let fixture = Fixture::start();
    let (_, id) = ask(&fixture, MESSENGER).await;
    for (days, is_same) in [(6, true), (8, false)] {
        fixture.move_to(&id, Status::Resolved).await;
        fixture.pass(days * DAY).await;
        assert_eq!(ask(&fixture, MESSENGER).await.1 == id, is_same);
    }
}

#[tokio::test(start_paused = true)]
async fn conversation_that_ends_before_its_copy_shares_the_ticket_of_the_next() {
    for is_linked in [true, false] {
        let fixture = Fixture::start();
        let first = fixture.engine.open_in(1, &message(MESSENGER, "one"));
        fixture.engine.close(&first, author(By::System, ""), "").unwrap();
        let second = fixture.engine.open_in(1, &message(MESSENGER, "two"));
        if is_linked {
            let previous = first.clone();
            fixture.engine.edit(&second, |found| found.summary.previous_conversation_id = previous);
        }
        let (later, earlier) =
            futures::join!(fixture.service.ticket_of(&second), fixture.service.ticket_of(&first));
        assert_eq!(later, earlier);
        if is_linked {
            assert_eq!(fixture.texts(&later.unwrap().unwrap()).await, ["one", "two"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn next_conversation_keeps_the_attributes_and_the_language() {
    let fixture = Fixture::start();
    let (conversation, _) = ask(&fixture, "web-us").await;
    let gold = proto_api::v1::CustomerAttribute { name: "level".into(), value: "gold".into() };
    fixture.engine.edit(&conversation, |found| {
        found.summary.attributes.push(gold.clone());
        found.summary.language = "fr".to_owned();
    });
    fixture.engine.close(&conversation, author(By::System, ""), "").unwrap();
    fixture.pass(0).await;
    let next = fixture.engine.list(false).remove(0);
    assert_eq!((next.attributes, &*next.language), (vec![gold], "fr"));
}

#[tokio::test(start_paused = true)]
async fn merge_does_not_refuse_a_reply_that_has_entered_the_conversation() {
    let fixture = Fixture::start();
    let (conversation, id) = leave_message(&fixture).await;
    let into_ticket_id = fixture.create(|_| {}).await;
    fixture.engine.write(&conversation, author(By::Supervisor, "root"), "once", "Tonight").unwrap();
    let merge = MergeTicketsRequest { ticket_id: id.clone(), into_ticket_id, ..Default::default() };
    fixture.call("root", merge).await.unwrap();
    let retry =
        ReplyToTicketRequest { request_id: "once".to_owned(), ..answer(&id, Status::Resolved) };
    let response = fixture.call("root", retry).await.unwrap();
    assert_eq!(response.ticket.unwrap().status(), Status::Merged);
    assert_eq!(response.entry.unwrap().text, "Tonight");
    assert_eq!(fixture.call("root", answer(&id, Status::Open)).await, Err(ErrorReason::NotAllowed));
}

#[tokio::test(start_paused = true)]
async fn held_reply_is_shown_and_its_failure_reopens_the_ticket() {
    let fixture = Fixture::start();
    let (_, id) = ask(&fixture, MESSENGER).await;
    let entry = fixture.call(GRACE, answer(&id, Status::Resolved)).await.unwrap().entry.unwrap();
    let held = Delivery::Held("the reply window has ended".to_owned());
    for report in [Delivery::Sent, held] {
        fixture.service.report_delivery(&id, entry.sequence, &report, None).await.unwrap();
    }
    assert!(fixture.ticket(&id).await.undelivered);
    fixture.pass(7 * DAY).await;
    for report in [Delivery::Failed("too late".to_owned()), Delivery::Sent] {
        fixture.service.report_delivery(&id, entry.sequence, &report, None).await.unwrap();
    }
    fixture.pass(0).await;
    let ticket = fixture.ticket(&id).await;
    assert!(ticket.is_workable() && ticket.undelivered && !ticket.conversation_id.is_empty());
}

#[tokio::test(start_paused = true)]
async fn reaction_finds_a_message_that_is_not_copied_yet_and_awaits_no_reply() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    fixture.engine.say(&conversation, By::Agent, GRACE, "Which-one?");
    fixture.engine.say(&conversation, By::Customer, "ann", "two");
    fixture.engine.say(&conversation, By::Agent, GRACE, "Tonight");
    let earlier = EarlierMessage { message_id: "two".to_owned(), ..EarlierMessage::default() };
    let reaction = Envelope {
        message_id: "reaction".to_owned(),
        text: "👍".to_owned(),
        relation: Some(MessageRelation::Reaction(earlier)),
        ..Envelope::default()
    };
    fixture.service.add_without_reopening(&id, &reaction).await.unwrap();
    let found = fixture.read("root", &id).await.unwrap();
    let relation = found.entries.iter().find_map(|entry| entry.relation.as_ref());
    assert_eq!(relation.unwrap().excerpt, "two");
    assert!(!found.ticket.unwrap().awaits_reply);
}

#[tokio::test(start_paused = true)]
async fn ticket_leaves_the_conversation_that_has_a_canceled_reply() {
    let fixture = Fixture::start();
    let (first, id) = ask(&fixture, MESSENGER).await;
    let entry = fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap().entry.unwrap();
    let ticket_id = id.clone();
    let cancel = CancelReplyRequest { ticket_id, sequence: entry.sequence, ..Default::default() };
    fixture.call(GRACE, cancel).await.unwrap();
    fixture.pass(0).await;
    let thread = fixture.service.thread(&id).await.unwrap().unwrap();
    assert!(thread.is_conversation_open && thread.conversation_id != first);
    let next = fixture.engine.get(&thread.conversation_id);
    assert_eq!((next.items.len(), &*next.preferred), (0, GRACE));
    assert!(fixture.ticket(&id).await.awaits_reply && fixture.sent().is_empty());
}

#[tokio::test(start_paused = true)]
async fn reply_that_fails_before_its_retry_does_not_resolve_the_ticket() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    fixture.engine.write(&conversation, author(By::Agent, GRACE), "once", "Tonight").unwrap();
    fixture.pass(0).await;
    let failed = Delivery::Failed("blocked".to_owned());
    let sequence = fixture.sent()[0].sequence;
    fixture.service.report_delivery(&id, sequence, &failed, None).await.unwrap();
    let retry =
        ReplyToTicketRequest { request_id: "once".to_owned(), ..answer(&id, Status::Resolved) };
    assert!(fixture.call(GRACE, retry).await.unwrap().ticket.unwrap().is_workable());
}

#[tokio::test(start_paused = true)]
async fn reply_that_two_attempts_wrote_is_sent_once() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    for kind in [By::Agent, By::Supervisor] {
        fixture.engine.say(&conversation, kind, GRACE, "Tonight");
    }
    fixture.pass(0).await;
    assert_eq!((fixture.texts(&id).await.len(), fixture.sent().len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn redelivery_in_a_later_conversation_adds_and_reopens_nothing() {
    let fixture = Fixture::start();
    let spooled = message(MESSENGER, "Hello?");
    let conversation = fixture.engine.open_in(1, &spooled);
    fixture.pass(0).await;
    let id = fixture.ticket_of(&conversation).await;
    fixture.move_to(&id, Status::Resolved).await;
    fixture.pass(0).await;
    fixture.engine.open_in(1, &OpenRequest { thread: format!("ticket:{id}"), ..spooled });
    fixture.pass(0).await;
    assert_eq!(fixture.texts(&id).await, ["Hello?"]);
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
    assert_eq!(fixture.engine.list(false), []);
}

#[tokio::test(start_paused = true)]
async fn redelivery_after_a_split_adds_nothing_to_the_other_ticket() {
    let fixture = Fixture::start();
    let spooled = message(MESSENGER, "Hello?");
    let conversation = fixture.engine.open_in(1, &spooled);
    fixture.pass(0).await;
    let id = fixture.ticket_of(&conversation).await;
    let thread = format!("ticket:{id}");
    fixture.engine.open_in(2, &OpenRequest { thread, ..message(MESSENGER, "Also-this") });
    fixture.pass(0).await;

    let entries = fixture.read("root", &id).await.unwrap().entries;
    let sequence = entries.iter().find(|entry| entry.text == "Also-this").unwrap().sequence;
    let request = SplitTicketRequest { ticket_id: id, sequence, ..Default::default() };
    let split = fixture.call("root", request).await.unwrap().ticket.unwrap().ticket_id;
    fixture.pass(0).await;

    let thread = format!("ticket:{split}");
    fixture.engine.open_in(2, &OpenRequest { thread: thread.clone(), ..spooled });
    fixture.pass(0).await;
    assert_eq!(fixture.texts(&split).await, ["Also-this"]);

    // The same words are a new message if they have another ID.
    let request_id = "again".to_owned();
    fixture.engine.open_in(2, &OpenRequest { thread, request_id, ..message(MESSENGER, "Hello?") });
    fixture.pass(0).await;
    assert_eq!(fixture.texts(&split).await, ["Also-this", "Hello?"]);
}

#[tokio::test(start_paused = true)]
async fn conversation_follows_the_assignee_and_the_queue() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    let moved = changes(|changes| {
        changes.assignee = Some(FELIX.to_owned());
        changes.queue = Some("travel-en".to_owned());
    });
    fixture.update(&id, |request| request.changes = moved).await.unwrap();
    fixture.pass(0).await;
    let found = fixture.engine.get(&conversation);
    assert_eq!((&*found.preferred, &*found.summary.queue), (FELIX, "travel-en"));
    let to_supervisor = changes(|changes| changes.assignee = Some("sam".to_owned()));
    fixture.update(&id, |request| request.changes = to_supervisor).await.unwrap();
    fixture.pass(DAY).await;
    let ticket = fixture.ticket(&id).await;
    assert!(ticket.is_workable() && !ticket.released && ticket.assignee == "sam");
    assert_eq!(fixture.engine.get(&conversation).preferred, "");
}

#[tokio::test(start_paused = true)]
async fn extra_conversation_in_another_cell_is_copied_and_closed() {
    let fixture = Fixture::start();
    let (first, id) = ask(&fixture, MESSENGER).await;
    let thread = format!("ticket:{id}");
    fixture.engine.open_in(2, &OpenRequest { thread, ..message(MESSENGER, "Hello?") });
    fixture.pass(0).await;
    assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "Hello?"]);
    let open = fixture.engine.list(false);
    assert_eq!(Vec::from_iter(open.iter().map(|open| &open.conversation_id)), [&first]);
}

#[tokio::test(start_paused = true)]
async fn dropped_events_lose_nothing_and_restore_no_erased_customer() {
    let fixture = Fixture::start();
    let (erased, _) = ask(&fixture, "web-us").await;
    fixture.engine.close(&erased, author(By::Supervisor, "sam"), "").unwrap();
    fixture.pass(1).await;
    let subject = DataSubject { identity: address("web-us", "ann"), conversation_ids: Vec::new() };
    fixture.service.erase(&subject).await.unwrap();
    let mut writes = Transaction::default();
    writes.put(&Tombstone {
        erased_wall_ms: u64::MAX,
        id: ports::requests::shared_records::customer_records::identity_id("app-us", "ann"),
    });
    fixture.service.context.store.commit(1, writes).await.unwrap();
    fixture.engine.open_in(1, &message("app-us", "Forget-me"));
    fixture.engine.open_in(1, &OpenRequest { synthetic: true, ..message("web-de", "Test") });
    let ended = fixture.engine.open_in(1, &message(MESSENGER, "Still-there?"));
    fixture.engine.close(&ended, author(By::System, ""), "").unwrap();
    fixture.memory.groups[1].drop_events(*fixture.records(1).0.feed_range().end());
    fixture.happen("agent.status_changed", GRACE, &[]).await;
    let listed = fixture.call("root", ListTicketsRequest::default()).await.unwrap().tickets;
    assert_eq!(Vec::from_iter(listed.iter().map(|ticket| &*ticket.subject)), ["Still-there?"]);
    assert!(!listed[0].conversation_id.is_empty());
}

#[tokio::test(start_paused = true)]
async fn full_store_still_takes_an_accepted_message() {
    let mut config = platform::config::Config::default();
    config.records.cell_quota_mib = 1;
    let fixture = Fixture::with(config);
    fill(&fixture.service.context.store, 1, Headroom::Traffic).await;
    let (_, id) = ask(&fixture, MESSENGER).await;
    assert_eq!(fixture.texts(&id).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn bot_keeps_the_ticket_of_its_conversation_open() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    let new = NewTicket {
        key: "bot".to_owned(),
        origin: TicketOrigin::Bot,
        customer: address("web-us", "ann"),
        customer_name: String::new(),
        language: String::new(),
        queue: String::new(),
        conversation_id: conversation.clone(),
        subject: "Bag".to_owned(),
        description: "Summary".to_owned(),
    };
    for _ in 0..2 {
        assert_eq!(fixture.service.create(&new).await.unwrap(), id);
    }
    fixture.engine.say(&conversation, By::Bot, "", "Goodbye");
    fixture.engine.close(&conversation, author(By::Bot, ""), "").unwrap();
    fixture.pass(DAY).await;
    assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "Summary", "Goodbye"]);
    assert_eq!(fixture.engine.list(false)[0].thread, format!("ticket:{id}"));
}

#[tokio::test(start_paused = true)]
async fn failed_reply_replaces_the_conversation_that_it_had_answered() {
    let fixture = Fixture::start();
    let (first, id) = ask(&fixture, MESSENGER).await;
    fixture.engine.say(&first, By::Supervisor, "sam", "Tonight");
    fixture.pass(0).await;
    let failed = Delivery::Failed("blocked".to_owned());
    fixture.service.report_delivery(&id, fixture.sent()[0].sequence, &failed, None).await.unwrap();
    fixture.pass(0).await;
    let [next] = <[_; 1]>::try_from(fixture.engine.list(false)).unwrap();
    assert!(next.conversation_id != first && !next.unrouted);
}
