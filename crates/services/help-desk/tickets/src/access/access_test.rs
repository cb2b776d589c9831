//! Tests that tickets show staff only the customers that they serve.

use channels::SenderRisk;
use customers::{CustomerRequests as _, RequestVisibility};
use kit::AgentVisibility;
use proto_api::v1::ErrorReason::{NotFound, PermissionDenied};

use crate::fixture_test::{FOREIGN_QUEUE, Fixture, GRACE, address, staff};
use crate::reply::mail::unproven_id;
use crate::reply::mail_test::{deliver, mail};
use crate::v1::{self, CreateTicketRequest, TicketChanges};

const BOB: &str = "bob@example.com";

fn ticket_for(account: &str, customer: &str) -> CreateTicketRequest {
    CreateTicketRequest {
        account: account.to_owned(),
        customer: customer.to_owned(),
        subject: "Call back".to_owned(),
        ..Default::default()
    }
}

/// Creates a request of Bob in a queue to which Grace does not belong, and returns its ID.
async fn foreign_request(fixture: &Fixture, account: &str) -> String {
    let changes = TicketChanges { queue: Some(FOREIGN_QUEUE.to_owned()), ..Default::default() };
    let request = CreateTicketRequest { changes: Some(changes), ..ticket_for(account, BOB) };
    fixture.call("root", request).await.unwrap().ticket.unwrap().ticket_id
}

async fn request_visibility(fixture: &Fixture, account: &str) -> RequestVisibility {
    fixture.service.request_visibility(&staff(GRACE), &address(account, BOB)).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn ticket_that_an_agent_creates_does_not_show_its_customer() {
    let fixture = Fixture::start();
    fixture.call(GRACE, ticket_for("web-us", BOB)).await.unwrap();
    assert_eq!(request_visibility(&fixture, "web-us").await, RequestVisibility::NoRequests);
    let id = foreign_request(&fixture, "web-us").await;
    assert_eq!(request_visibility(&fixture, "web-us").await, RequestVisibility::Hidden);
    assert_eq!(fixture.read(GRACE, &id).await, Err(NotFound));
}

/// Delivers a mail in Bob's name without proof, and returns its ticket's ID.
async fn unproven_request(fixture: &Fixture, thread: &str) -> String {
    let mut envelope = mail(BOB, thread, |mail| mail.sender_risk = Some(SenderRisk::Unproven));
    envelope.message_id = unproven_id(thread);
    deliver(fixture, BOB, thread, envelope).await
}

async fn update(fixture: &Fixture, ticket_id: &str, changes: TicketChanges) {
    fixture.update(ticket_id, |request| request.changes = Some(changes)).await.unwrap();
    fixture.pass(0).await;
}

#[tokio::test(start_paused = true)]
async fn unproven_mail_shows_no_hidden_customer_until_they_have_answered() {
    let fixture = Fixture::start();
    foreign_request(&fixture, "mail-us").await;
    let id = unproven_request(&fixture, "mail:1").await;
    let changes = TicketChanges { assignee: Some(GRACE.to_owned()), ..Default::default() };
    update(&fixture, &id, changes).await;
    fixture.read(GRACE, &id).await.unwrap();
    assert_eq!(request_visibility(&fixture, "mail-us").await, RequestVisibility::Hidden);

    deliver(&fixture, BOB, "mail:1", mail(BOB, "proven", |_| {})).await;
    assert_eq!(request_visibility(&fixture, "mail-us").await, RequestVisibility::Visible);
}

#[tokio::test(start_paused = true)]
async fn customer_without_proof_is_hidden_by_a_request_in_another_queue() {
    let fixture = Fixture::start();
    let id = unproven_request(&fixture, "mail:1").await;
    assert_eq!(request_visibility(&fixture, "mail-us").await, RequestVisibility::NoRequests);
    let changes = TicketChanges { queue: Some(FOREIGN_QUEUE.to_owned()), ..Default::default() };
    update(&fixture, &id, changes).await;
    unproven_request(&fixture, "mail:2").await;
    assert_eq!(request_visibility(&fixture, "mail-us").await, RequestVisibility::Hidden);
}

#[tokio::test(start_paused = true)]
async fn agent_cannot_contact_the_customer_of_another_queue() {
    let fixture = Fixture::start();
    for account in ["web-cn", "web-us"] {
        foreign_request(&fixture, account).await;
        assert_eq!(fixture.call(GRACE, ticket_for(account, BOB)).await, Err(PermissionDenied));
    }
    fixture.call(GRACE, ticket_for("web-cn", "stranger")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn setting_applies_to_tickets_and_is_readable_outside_the_service() {
    let fixture = Fixture::start();
    let foreign = foreign_request(&fixture, "web-cn").await;
    let shared = fixture.create(|_| {}).await;
    for (stored, setting, expected) in [
        (v1::AgentVisibility::All, AgentVisibility::All, [true, true]),
        (v1::AgentVisibility::Queues, AgentVisibility::Queues, [false, true]),
        (v1::AgentVisibility::Own, AgentVisibility::Own, [false, false]),
    ] {
        fixture.configure(|settings| settings.set_agent_visibility(stored)).await.unwrap();
        let control = fixture.service.context.store.local_control();
        assert_eq!(AgentVisibility::from_replica(&control.0), setting);
        assert_eq!(fixture.read(GRACE, &foreign).await.is_ok(), expected[0]);
        assert_eq!(fixture.read(GRACE, &shared).await.is_ok(), expected[1]);
        assert_eq!(
            request_visibility(&fixture, "web-cn").await == RequestVisibility::Visible,
            expected[0]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn agent_cannot_contact_another_address_of_a_hidden_customers_mailbox() {
    let fixture = Fixture::start();
    let changes = TicketChanges { queue: Some(FOREIGN_QUEUE.to_owned()), ..Default::default() };
    let hidden = ticket_for("web-us", "bob.lee+shop@gmail.com");
    fixture.call("root", CreateTicketRequest { changes: Some(changes), ..hidden }).await.unwrap();
    for alias in ["bob.lee@gmail.com", "boblee@gmail.com", "b.oblee+x@googlemail.com"] {
        assert_eq!(fixture.call(GRACE, ticket_for("web-us", alias)).await, Err(PermissionDenied));
    }
    fixture.call(GRACE, ticket_for("web-us", "bob.li@gmail.com")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn ticket_that_an_agent_creates_does_not_prolong_their_access() {
    let fixture = Fixture::start();
    foreign_request(&fixture, "web-us").await;
    let show = |setting| fixture.configure(move |settings| settings.set_agent_visibility(setting));
    show(v1::AgentVisibility::All).await.unwrap();
    fixture.call(GRACE, ticket_for("web-us", BOB)).await.unwrap();
    show(v1::AgentVisibility::Queues).await.unwrap();
    assert_eq!(request_visibility(&fixture, "web-us").await, RequestVisibility::Hidden);
}
