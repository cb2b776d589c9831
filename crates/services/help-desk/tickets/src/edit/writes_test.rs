//! Tests of requests that are retried hours later.

use kit::{DataSubject, Entity as _, PersonalData as _};
use ports::requests::shared_records::receipts;
use proto_api::v1::ErrorReason;

use crate::edit::service_test::{comment, reply};
use crate::fixture_test::{FELIX, FOREIGN_QUEUE, Fixture, GRACE, address, customer};
use crate::stored::TicketRecord;
use crate::v1::*;
use crate::views::node_test::private;

const NAME: &str = "Annabel Lee";

fn creation() -> CreateTicketRequest {
    CreateTicketRequest {
        request_id: "create".to_owned(),
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        customer_name: NAME.to_owned(),
        subject: "Lost bag".to_owned(),
        ..Default::default()
    }
}

fn note(ticket_id: &str) -> UpdateTicketRequest {
    UpdateTicketRequest {
        request_id: "note".to_owned(),
        ticket_id: ticket_id.to_owned(),
        comment: comment("Call her back", false),
        ..Default::default()
    }
}

async fn create(fixture: &Fixture, user: &str) -> Ticket {
    fixture.call(user, creation()).await.unwrap().ticket.unwrap()
}

fn count(fixture: &Fixture, kind: &str) -> u64 {
    [1, 2].map(|cell| fixture.records(cell).0.usage_of(kind).records).iter().sum()
}

#[tokio::test(start_paused = true)]
async fn retries_within_a_day_create_no_second_ticket_note_or_compensation() {
    let fixture = Fixture::start();
    for minutes in [0, 11, 23 * 60, 48] {
        fixture.pass(minutes).await;
        let id = create(&fixture, "root").await.ticket_id;
        let entry = fixture.call("root", note(&id)).await.unwrap().entry;
        assert_eq!(entry.unwrap().text, "Call her back");
        let refund = RequestCompensationRequest {
            request_id: "refund".to_owned(),
            ticket_id: id.clone(),
            amount_minor: 500,
            reason: "Late".to_owned(),
        };
        let ticket = fixture.call("root", refund).await.unwrap().ticket.unwrap();
        let notes = fixture.texts(&id).await.iter().filter(|text| *text == "Call her back").count();
        let counts = (count(&fixture, TicketRecord::KIND), notes, ticket.compensations.len());
        assert_eq!(counts, (1, 1, 1), "{minutes} minutes later");
    }
    assert_eq!(count(&fixture, receipts::KIND), 3);

    fixture.pass(62).await;
    assert_eq!(count(&fixture, receipts::KIND), 0);
    create(&fixture, "root").await;
    assert_eq!(count(&fixture, TicketRecord::KIND), 2);
}

#[tokio::test(start_paused = true)]
async fn retry_finds_its_ticket_after_the_account_has_moved_or_is_gone() {
    let mut fixture = Fixture::start();
    let id = create(&fixture, "root").await.ticket_id;
    fixture.cluster.place_accounts("web-us", &[2, 1]);
    fixture.pass(11).await;
    assert_eq!(create(&fixture, "root").await.ticket_id, id);
    fixture.remove_account("web-us");
    assert_eq!(create(&fixture, "root").await.ticket_id, id);
    assert_eq!(count(&fixture, TicketRecord::KIND), 1);
}

#[tokio::test(start_paused = true)]
async fn request_id_belongs_to_one_request_of_one_caller_in_all_cells() {
    let fixture = Fixture::start();
    let own = create(&fixture, "root").await.ticket_id;
    let other = fixture.create(|request| request.account = "web-de".to_owned()).await;
    fixture.call("root", note(&own)).await.unwrap();
    fixture.pass(11).await;
    assert_eq!(fixture.call("root", note(&other)).await, Err(ErrorReason::RequestIdReused));
    assert_ne!(create(&fixture, "sam").await.ticket_id, own);
}

#[tokio::test(start_paused = true)]
async fn replies_of_two_callers_with_one_request_id_are_each_sent_once() {
    let fixture = Fixture::start();
    let id = fixture.requested("mail-us", "ann@example.com").await;
    let sent_before = fixture.sent().len();
    for user in ["root", "sam", "root", "sam"] {
        let reply = ReplyToTicketRequest {
            request_id: "1".to_owned(),
            ticket_id: id.clone(),
            text: format!("Hello from {user}"),
            ..Default::default()
        };
        assert_eq!(fixture.call(user, reply).await.unwrap().entry.unwrap().actor, user);
    }
    assert_eq!(fixture.sent().len() - sent_before, 2);
}

#[tokio::test(start_paused = true)]
async fn customer_reply_with_the_request_id_of_another_is_refused_and_not_dropped() {
    let fixture = Fixture::start();
    let id = fixture.requested("web-us", "ann").await;
    let first = ReplyToMyTicketRequest { request_id: "1".to_owned(), ..reply(&id) };
    let second = ReplyToMyTicketRequest { text: "It has arrived".to_owned(), ..first.clone() };
    for _ in 0..2 {
        fixture.call_as(customer("web-us", "ann"), first.clone()).await.unwrap();
    }
    let refused = fixture.call_as(customer("web-us", "ann"), second).await;
    assert_eq!(refused, Err(ErrorReason::RequestIdReused));
    assert_eq!(fixture.texts(&id).await.iter().filter(|text| **text == first.text).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn retry_after_an_erasure_gets_only_the_id_and_brings_nothing_back() {
    let fixture = Fixture::start();
    let created = create(&fixture, "root").await;
    assert_eq!(created.customer_name, NAME);
    let ticket_id = created.ticket_id;
    fixture.call("root", note(&ticket_id)).await.unwrap();
    for receipt in fixture.records(1).0.of_kind(receipts::KIND) {
        let value = String::from_utf8_lossy(&receipt.value);
        assert!(!value.contains(NAME) && !value.contains("Lost bag"));
    }
    let subject = DataSubject { identity: address("web-us", "ann"), ..Default::default() };
    fixture.service.erase(&subject).await.unwrap();

    let bare = Ticket { ticket_id: ticket_id.clone(), ..Ticket::default() };
    assert_eq!(create(&fixture, "root").await, bare);
    let repeated = fixture.call("root", note(&ticket_id)).await.unwrap();
    assert_eq!((repeated.ticket, repeated.entry), (Some(bare), None));
    assert_eq!(count(&fixture, TicketRecord::KIND), 0);
}

#[tokio::test(start_paused = true)]
async fn retry_does_not_show_a_ticket_that_has_become_private() {
    let fixture = Fixture::start();
    let ticket_id = fixture.requested("web-us", "ann").await;
    fixture.call(GRACE, note(&ticket_id)).await.unwrap();
    fixture.set_queue_staff(FOREIGN_QUEUE, private(&[FELIX]));
    let queue = Some(FOREIGN_QUEUE.to_owned());
    let changes = Some(TicketChanges { queue, ..TicketChanges::default() });
    fixture.update(&ticket_id, |request| request.changes = changes).await.unwrap();

    let repeated = fixture.call(GRACE, note(&ticket_id)).await.unwrap();
    let bare = Ticket { ticket_id, ..Ticket::default() };
    assert_eq!((repeated.ticket, repeated.entry), (Some(bare), None));
}
