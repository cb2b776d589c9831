//! Tests of the tickets of calls, callbacks and voicemails.

use channels::Envelope;
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ErrorReason, OpenRequest};

use crate::CallFacts;
use crate::conversation::engine_test::author;
use crate::conversation::sync_test::answer;
use crate::fixture_test::{Fixture, GRACE, LINE};
use crate::v1::{TicketChannel, TicketStatus as Status};

const NUMBER: &str = "+442079460123";

fn call_from(customer: &str) -> OpenRequest {
    OpenRequest {
        request_id: "open".to_owned(),
        account: LINE.to_owned(),
        customer: customer.to_owned(),
        thread: "call:1".to_owned(),
        ..OpenRequest::default()
    }
}

fn voicemail() -> OpenRequest {
    let text = format!("Voicemail from {NUMBER}");
    OpenRequest { text, asynchronous: true, ..call_from(NUMBER) }
}

/// Opens a conversation that Grace takes, and returns its ID and that of its ticket.
async fn take(fixture: &Fixture, request: &OpenRequest) -> (String, String) {
    let conversation = fixture.engine.open_in(1, request);
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(1).await;
    let id = fixture.ticket_of(&conversation).await;
    (conversation, id)
}

fn connect(fixture: &Fixture) {
    let answered_wall_ms = fixture.service.context.now_ms();
    *fixture.others.call.lock() =
        CallFacts { is_in_progress: true, answered_wall_ms, ..CallFacts::default() };
}

async fn close(fixture: &Fixture, conversation: &str) {
    fixture.others.call.lock().is_in_progress = false;
    fixture.engine.close(conversation, author(By::Agent, GRACE), "").unwrap();
    fixture.pass(10).await;
}

#[tokio::test(start_paused = true)]
async fn answered_call_is_the_first_response_and_its_end_resolves() {
    let fixture = Fixture::start();
    let (conversation, id) = take(&fixture, &call_from(NUMBER)).await;
    connect(&fixture);
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.channel(), ticket.status()), (TicketChannel::Phone, Status::Open));
    assert_eq!(ticket.subject, "Call from +442079460123");
    let (_, found) = fixture.service.read(&id).await.unwrap();
    assert!(found.value.clock.unwrap().responded);
    close(&fixture, &conversation).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
    assert!(!fixture.service.get(&id).await.unwrap().unwrap().has_staff_reply);
    assert!(fixture.sent().is_empty());
}

#[tokio::test(start_paused = true)]
async fn voicemail_is_resolved_only_by_an_answered_callback() {
    for (is_answered, expected) in [(false, Status::New), (true, Status::Resolved)] {
        let fixture = Fixture::start();
        let (conversation, id) = take(&fixture, &voicemail()).await;
        if is_answered {
            connect(&fixture);
        }
        close(&fixture, &conversation).await;
        let ticket = fixture.ticket(&id).await;
        assert_eq!((ticket.status(), &*ticket.assignee), (expected, GRACE));
        assert_eq!(ticket.subject, "Voicemail from +442079460123");
        assert_eq!(fixture.engine.list(false), []);
    }
}

#[tokio::test(start_paused = true)]
async fn ticket_that_staff_keep_open_does_not_ring_again() {
    let fixture = Fixture::start();
    let (conversation, id) = take(&fixture, &call_from(NUMBER)).await;
    connect(&fixture);
    fixture.move_to(&id, Status::Open).await;
    close(&fixture, &conversation).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Open);
    assert_eq!(fixture.engine.list(false), []);
}

#[tokio::test(start_paused = true)]
async fn unanswered_call_stays_open_and_says_who_called() {
    for (is_inbound, subject) in [(true, "Call from"), (false, "Call to")] {
        let fixture = Fixture::start();
        fixture.others.call.lock().is_inbound = is_inbound;
        let request = OpenRequest { asynchronous: true, ..call_from(NUMBER) };
        let conversation = fixture.engine.open_in(1, &request);
        fixture.engine.edit(&conversation, |found| found.summary.outbound = true);
        let (conversation, id) = take(&fixture, &request).await;
        close(&fixture, &conversation).await;
        let ticket = fixture.ticket(&id).await;
        assert!(ticket.is_workable() && fixture.engine.list(false).is_empty());
        assert_eq!(ticket.subject, format!("{subject} {NUMBER}"));
        assert_eq!(ticket.sla.unwrap().first_response.is_some(), is_inbound);
    }
}

#[tokio::test(start_paused = true)]
async fn resolving_waits_for_the_end_of_the_call() {
    let fixture = Fixture::start();
    let outbound = OpenRequest { asynchronous: true, ..call_from(NUMBER) };
    let (_, id) = take(&fixture, &outbound).await;
    connect(&fixture);
    fixture.move_to(&id, Status::Resolved).await;
    fixture.pass(1).await;
    assert_eq!(fixture.engine.list(false).len(), 1);
    fixture.others.call.lock().is_in_progress = false;
    fixture.pass(60).await;
    assert_eq!(fixture.engine.list(false), []);
}

#[tokio::test(start_paused = true)]
async fn caller_who_is_cut_off_reopens_a_resolved_ticket() {
    let fixture = Fixture::start();
    let (conversation, id) = take(&fixture, &call_from(NUMBER)).await;
    connect(&fixture);
    fixture.move_to(&id, Status::Resolved).await;
    fixture.engine.edit(&conversation, |found| found.summary.asynchronous = true);
    let lost = CallFacts { is_unfinished: true, answered_wall_ms: 1, ..CallFacts::default() };
    *fixture.others.call.lock() = lost;
    fixture.pass(60).await;
    assert_eq!(fixture.engine.list(false).len(), 1);
    close(&fixture, &conversation).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Open);
}

#[tokio::test(start_paused = true)]
async fn written_reply_is_refused_or_shown_as_not_sent() {
    let fixture = Fixture::start();
    let (conversation, id) = take(&fixture, &voicemail()).await;
    assert_eq!(fixture.call(GRACE, answer(&id, Status::Open)).await, Err(ErrorReason::NotAllowed));
    fixture.engine.say(&conversation, By::Agent, GRACE, "Hello");
    fixture.pass(0).await;
    let found = fixture.read("root", &id).await.unwrap();
    assert!(found.entries.iter().any(|entry| entry.text == "Hello" && !entry.public));
    assert!(found.ticket.unwrap().awaits_reply && fixture.sent().is_empty());
}

#[tokio::test(start_paused = true)]
async fn recording_is_added_once_and_does_not_reopen() {
    let fixture = Fixture::start();
    let (conversation, id) = take(&fixture, &call_from("withheld:0a1b")).await;
    connect(&fixture);
    close(&fixture, &conversation).await;
    let text = "Call recording".to_owned();
    let note = Envelope { message_id: "part-1".to_owned(), text, ..Envelope::default() };
    for _ in 0..2 {
        fixture.service.add_note(&id, &note).await.unwrap();
    }
    let ticket = fixture.ticket(&id).await;
    assert_eq!(ticket.subject, "Call from a withheld number");
    assert_eq!(ticket.status(), Status::Resolved);
    assert_eq!(fixture.texts(&id).await, ["Call recording"]);
    assert_eq!(fixture.unread(GRACE).await, []);
}
