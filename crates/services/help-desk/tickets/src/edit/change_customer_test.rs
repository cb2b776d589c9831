//! Tests of changing a ticket's customer.

use channels::Threads as _;
use kit::{DataSubject, PersonalData as _};
use proto_api::v1::{ErrorReason, Priority};

use crate::CustomerAccess;
use crate::edit::service_test::DAY;
use crate::fixture_test::{FOREIGN_QUEUE, Fixture, GRACE, address, customer};
use crate::reply::mail_test::{ANN, deliver, mail, person, reply_with};
use crate::v1::*;

const COLLEAGUE: &str = "bob@acme.example";

/// Delivers a colleague's mail, and returns its ticket's ID.
async fn forward(fixture: &Fixture, text: &str) -> String {
    let envelope = mail(COLLEAGUE, text, |mail| {
        mail.cc = vec![person("boss@acme.example")];
        mail.is_bulk = true;
    });
    deliver(fixture, COLLEAGUE, "mail:a", envelope).await
}

async fn change(fixture: &Fixture, id: &str, customer: &str) -> Result<String, ErrorReason> {
    let request = ChangeTicketCustomerRequest {
        ticket_id: id.to_owned(),
        customer: customer.to_owned(),
        subject: "Your bag".to_owned(),
        ..Default::default()
    };
    let ticket = fixture.call(GRACE, request).await?.ticket.unwrap();
    fixture.pass(0).await;
    Ok(ticket.ticket_id)
}

#[tokio::test(start_paused = true)]
async fn request_keeps_its_wait_and_its_priority_and_has_one_conversation() {
    let fixture = Fixture::start();
    let old = forward(&fixture, "difficult").await;
    let urgent = fixture.update(&old, |request| {
        request.changes.get_or_insert_default().set_priority(Priority::Urgent);
    });
    let before = urgent.await.unwrap();
    fixture.pass(2 * DAY).await;
    let id = change(&fixture, &old, ANN).await.unwrap();
    let after = fixture.ticket(&id).await;
    assert_eq!(after.created_wall_ms, before.created_wall_ms);
    assert_eq!(after.waiting_since_wall_ms, before.waiting_since_wall_ms);
    assert_eq!((after.priority, &after.queue), (before.priority, &before.queue));
    assert_eq!(fixture.engine.list(false).len(), 1);
    assert_eq!(fixture.engine.get(&after.conversation_id).summary.customer, ANN);
    assert_eq!(change(&fixture, &old, "eve@example.com").await, Err(ErrorReason::NotAllowed));
}

#[tokio::test(start_paused = true)]
async fn neither_customer_reaches_the_history_of_the_other() {
    let fixture = Fixture::start();
    let old = forward(&fixture, "difficult").await;
    let id = change(&fixture, &old, ANN).await.unwrap();
    assert_eq!(fixture.texts(&id).await, ["difficult"]);
    assert!(fixture.sent().is_empty());
    let read = GetMyTicketRequest { ticket_id: id.clone(), ..Default::default() };
    let shown = fixture.call_as(customer("mail-us", ANN), read.clone()).await.unwrap();
    assert!(shown.comments.is_empty());
    let refused = fixture.call_as(customer("mail-us", COLLEAGUE), read).await;
    assert_eq!(refused, Err(ErrorReason::NotFound));

    let sent = reply_with(&fixture, &id, None).await;
    assert_eq!((&*sent.subject, &*sent.quoted_text), ("Your bag", ""));
    assert!(sent.to.is_empty() && sent.cc.is_empty() && sent.references.is_empty());
    assert_eq!(fixture.sent().pop().unwrap().customer.customer, ANN);
    assert_eq!(fixture.service.thread(&old).await.unwrap().unwrap().ticket_id, old);
    assert_eq!(forward(&fixture, "later").await, old);

    let subject =
        |name: &str| DataSubject { identity: address("mail-us", name), ..Default::default() };
    let exported = fixture.service.export(&subject(ANN)).await.unwrap();
    let exported = String::from_iter(exported.iter().map(|(_, value)| value.to_string()));
    assert!(!exported.contains("difficult") && !exported.contains(COLLEAGUE), "{exported}");
    fixture.service.erase(&subject(COLLEAGUE)).await.unwrap();
    assert_eq!(fixture.texts(&id).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn agent_gains_no_access_to_a_customer() {
    let fixture = Fixture::start();
    let hidden = fixture.requested("mail-us", "eve@example.com").await;
    let moved = fixture.update(&hidden, |request| {
        request.changes.get_or_insert_default().queue = Some(FOREIGN_QUEUE.to_owned());
    });
    moved.await.unwrap();
    let old = forward(&fixture, "difficult").await;
    assert_eq!(change(&fixture, &old, "eve@example.com").await, Err(ErrorReason::PermissionDenied));
    for invalid in ["ann", "billing@acme.example", COLLEAGUE] {
        assert_eq!(change(&fixture, &old, invalid).await, Err(ErrorReason::FieldInvalid));
    }
    let id = change(&fixture, &old, ANN).await.unwrap();
    let (_, found) = fixture.service.read(&id).await.unwrap();
    assert_eq!(found.value.customer_access(), CustomerAccess::None);
}

#[tokio::test(start_paused = true)]
async fn request_keeps_its_status_its_compensations_and_its_follow_ups() {
    let fixture = Fixture::start();
    let old = forward(&fixture, "difficult").await;
    let refund = RequestCompensationRequest {
        ticket_id: old.clone(),
        amount_minor: 500,
        reason: "Late".to_owned(),
        ..Default::default()
    };
    fixture.call(GRACE, refund).await.unwrap();
    let follow_up = ScheduleFollowUpRequest {
        ticket_id: old.clone(),
        due_wall_ms: fixture.service.context.now_ms() + kit::DAY_MS,
        note: "Ask again".to_owned(),
        ..Default::default()
    };
    fixture.call(GRACE, follow_up).await.unwrap();
    fixture.move_to(&old, TicketStatus::Pending).await;
    let id = change(&fixture, &old, ANN).await.unwrap();
    let after = fixture.ticket(&id).await;
    assert_eq!((after.status(), after.compensations.len()), (TicketStatus::Pending, 1));
    assert_eq!(fixture.ticket(&old).await.compensations, []);
    fixture.pass(2 * DAY).await;
    assert_eq!(fixture.ticket(&id).await.follow_ups[0].state(), TicketFollowUpState::Started);
}
