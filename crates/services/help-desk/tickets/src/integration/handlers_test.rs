//! Tests of external IDs.

use std::time::Duration;

use futures::future::join_all;
use kit::{DataSubject, Entity as _, PersonalData as _};
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ErrorReason, OpenRequest, Refusal};
use tokio::time::{Instant, sleep};

use crate::fixture_test::{FOREIGN_QUEUE, Fixture, GRACE, address, staff};
use crate::integration::external_id::{Claim, claim};
use crate::stored::{ExternalIdReservation, TicketRecord};
use crate::v1::*;

const ORDER: &str = "shop/Order 17";

fn request(account: &str, customer: &str) -> CreateTicketRequest {
    CreateTicketRequest {
        account: account.to_owned(),
        customer: customer.to_owned(),
        subject: "Lost bag".to_owned(),
        external_id: ORDER.to_owned(),
        ..Default::default()
    }
}

async fn create(fixture: &Fixture, account: &str, customer: &str) -> Result<String, Refusal> {
    let created = fixture.node.node.call(request(account, customer)).await?;
    Ok(created.ticket.unwrap().ticket_id)
}

async fn holder(fixture: &Fixture, user: &str) -> Result<String, ErrorReason> {
    let request = GetTicketRequest { external_id: ORDER.to_owned(), ..Default::default() };
    Ok(fixture.call(user, request).await?.ticket.unwrap().ticket_id)
}

async fn set(fixture: &Fixture, id: &str, external_id: &str) -> Result<String, ErrorReason> {
    let updated = fixture.update(id, |request| request.external_id = Some(external_id.to_owned()));
    Ok(updated.await?.external_id)
}

fn count(fixture: &Fixture, kind: &str) -> u64 {
    [1, 2].map(|cell| fixture.records(cell).0.usage_of(kind).records).iter().sum()
}

#[tokio::test(start_paused = true)]
async fn simultaneous_creations_in_two_cells_make_one_ticket_and_name_it() {
    let fixture = Fixture::start();
    let accounts = ["web-de", "web-us", "mail-de", "mail-us"];
    let results =
        join_all(accounts.map(|account| create(&fixture, account, "ann@example.com"))).await;
    let winner = holder(&fixture, "root").await.unwrap();
    assert_eq!(count(&fixture, TicketRecord::KIND), 1);
    let refusals = Vec::from_iter(results.into_iter().filter_map(Result::err));
    assert_eq!(refusals.len(), 3);
    for refused in refusals {
        assert_eq!(refused.reason(), ErrorReason::AlreadyExists);
        assert_eq!(refused.metadata["id"], winner);
    }
    fixture.pass(11).await;
    assert_eq!(count(&fixture, ExternalIdReservation::KIND), 0);
}

#[tokio::test(start_paused = true)]
async fn writer_that_stalls_before_its_commit_delays_another_and_then_fails() {
    for (stalled_cell, account) in [(1, "web-us"), (1, "web-de"), (2, "web-us")] {
        let fixture = Fixture::start();
        let context = &fixture.service.context;
        let Claim::Free(stalled) = claim(context, stalled_cell, ORDER).await.unwrap() else {
            panic!("no ticket has the ID");
        };
        let started = Instant::now();
        create(&fixture, account, "ann").await.unwrap();
        assert!(started.elapsed() < Duration::from_secs(3));
        assert_eq!(context.store.commit(stalled_cell, stalled).await, Ok(None));
    }
}

#[tokio::test(start_paused = true)]
async fn writer_waits_for_one_in_a_lower_cell_and_names_its_ticket() {
    let fixture = Fixture::start();
    claim(&fixture.service.context, 1, ORDER).await.unwrap();
    let slow = async {
        sleep(Duration::from_secs(1)).await;
        create(&fixture, "web-us", "ann").await
    };
    let (first, second) = tokio::join!(slow, create(&fixture, "web-de", "bob"));
    assert_eq!(second.unwrap_err().metadata["id"], first.unwrap());
}

#[tokio::test(start_paused = true)]
async fn missing_cell_stops_only_the_creations_that_have_an_external_id() {
    let fixture = Fixture::start();
    fixture.create(|_| {}).await;
    fixture.memory.groups[2].set_quorum(false);
    let refused = create(&fixture, "web-us", "ann").await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::QuorumLost);
    assert_eq!(holder(&fixture, "root").await, Err(ErrorReason::QuorumLost));
    let revision = fixture.records(1).0.revision();
    fixture.create(|_| {}).await;
    assert_eq!(fixture.records(1).0.revision(), revision + 1);
    assert_eq!(count(&fixture, TicketRecord::KIND), 2);
}

#[tokio::test(start_paused = true)]
async fn hidden_ticket_is_neither_found_nor_named() {
    let fixture = Fixture::start();
    let hidden = fixture.create(|request| {
        request.external_id = ORDER.to_owned();
        request.changes.get_or_insert_default().queue = Some(FOREIGN_QUEUE.to_owned());
    });
    let id = hidden.await;
    assert_eq!(holder(&fixture, GRACE).await, Err(ErrorReason::NotFound));
    let refused = fixture.node.call_as(staff(GRACE), request("web-us", "bob")).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::AlreadyExists);
    assert!(!format!("{refused:?}").contains(&id));
}

#[tokio::test(start_paused = true)]
async fn update_sets_and_frees_the_id_and_events_have_it() {
    let fixture = Fixture::start();
    let first = fixture.create(|_| {}).await;
    let second = fixture.create(|request| request.account = "web-de".to_owned()).await;
    for _ in 0..2 {
        assert_eq!(set(&fixture, &first, ORDER).await.unwrap(), ORDER);
    }
    assert_eq!(fixture.events("ticket.updated"), 1);
    let mut events = Vec::from_iter(fixture.records(1).0.events_after(0));
    events.retain(|stored| stored.event.kind == "ticket.updated");
    assert_eq!(kit::event_fact(&events[0].event, "externalId"), ORDER);
    assert_eq!(set(&fixture, &second, ORDER).await, Err(ErrorReason::AlreadyExists));
    set(&fixture, &first, "").await.unwrap();
    set(&fixture, &second, ORDER).await.unwrap();
    assert_eq!(holder(&fixture, "root").await, Ok(second));
}

#[tokio::test(start_paused = true)]
async fn id_follows_a_new_customer_stays_with_a_merged_ticket_and_ends_with_an_erasure() {
    let fixture = Fixture::start();
    let change = ChangeTicketCustomerRequest {
        ticket_id: create(&fixture, "web-us", "ann").await.unwrap(),
        customer: "bob".to_owned(),
        subject: "Your bag".to_owned(),
        ..Default::default()
    };
    let successor = fixture.call("root", change).await.unwrap().ticket.unwrap().ticket_id;
    assert_eq!(holder(&fixture, "root").await.as_ref(), Ok(&successor));
    let merge = MergeTicketsRequest {
        ticket_id: successor.clone(),
        into_ticket_id: fixture.create(|_| {}).await,
        ..Default::default()
    };
    fixture.call("root", merge).await.unwrap();
    assert_eq!(holder(&fixture, "root").await, Ok(successor));
    let bob = DataSubject { identity: address("web-us", "bob"), ..Default::default() };
    fixture.service.erase(&bob).await.unwrap();
    assert_eq!(holder(&fixture, "root").await, Err(ErrorReason::NotFound));
    create(&fixture, "web-de", "eve").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn id_can_move_from_a_merged_ticket_to_the_remaining_one() {
    let fixture = Fixture::start();
    let merged = create(&fixture, "web-us", "ann").await.unwrap();
    let remaining = fixture.create(|_| {}).await;
    let merge = MergeTicketsRequest {
        ticket_id: merged.clone(),
        into_ticket_id: remaining.clone(),
        ..Default::default()
    };
    fixture.call("root", merge).await.unwrap();
    assert_eq!(set(&fixture, &merged, "another").await, Err(ErrorReason::NotAllowed));
    set(&fixture, &merged, "").await.unwrap();
    set(&fixture, &remaining, ORDER).await.unwrap();
    fixture.pass(1).await;
    assert_eq!(holder(&fixture, "root").await, Ok(remaining));
    assert_eq!(fixture.ticket(&merged).await.status(), TicketStatus::Merged);
}

#[tokio::test(start_paused = true)]
async fn ticket_that_is_read_by_its_id_has_the_latest_line_of_its_live_chat() {
    let fixture = Fixture::start();
    let open = OpenRequest {
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        text: "first".to_owned(),
        ..Default::default()
    };
    let conversation = fixture.engine.open_in(1, &open);
    fixture.pass(0).await;
    set(&fixture, &fixture.ticket_of(&conversation).await, ORDER).await.unwrap();
    fixture.engine.say(&conversation, By::Customer, "ann", "second");
    let request = GetTicketRequest { external_id: ORDER.to_owned(), ..Default::default() };
    let entries = fixture.call("root", request).await.unwrap().entries;
    assert_eq!(entries.last().unwrap().text, "second");
}

#[test]
fn ticket_with_every_kind_of_key_fits_a_record() {
    let mut record = crate::views::node_test::ticket(1, "queue", |ticket| {
        ticket.customer = "ann+shop@example.com".to_owned();
        ticket.external_id = ORDER.to_owned();
        ticket.tags = (0..16).map(|number| number.to_string()).collect();
        ticket.assignee = GRACE.to_owned();
        ticket.spam = true;
    });
    record.involved = (0..20).map(|number| format!("user-{number}")).collect();
    record.shows_customer = true;
    record.spam = Some(Default::default());
    record.cause = "cause".to_owned();
    let count = record.index_keys().len() + record.unique_keys().len();
    assert!(count <= records::limits::INDEX_KEYS_MAX, "{count}");
}
