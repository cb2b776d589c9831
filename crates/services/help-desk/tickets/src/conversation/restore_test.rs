//! Tests of restores whose cells were captured at different times.

use kit::Era;
use proto_api::v1::OpenRequest;
use proto_api::v1::author::Kind as By;

use crate::conversation::engine_test::author;
use crate::conversation::sync_test::{ask, message};
use crate::edit::merge_test::merge;
use crate::fixture_test::{Fixture, MESSENGER};
use crate::v1::TicketStatus;

/// Opens a conversation in a cell, and returns the ID of its ticket. The message is the customer's name.
async fn ask_in(fixture: &Fixture, cell: u32, customer: &str) -> String {
    let question = OpenRequest { customer: customer.to_owned(), ..message(MESSENGER, customer) };
    let conversation = fixture.engine.open_in(cell, &question);
    fixture.pass(0).await;
    fixture.ticket_of(&conversation).await
}

/// Starts a restored cluster with the present state of each group, and lets it settle.
async fn start_restored(fixture: &Fixture) {
    for group in &fixture.memory.groups {
        group.begin_era(Era::above(1_000_000), 0);
    }
    // The first step is for the rescan, and the second for the jobs that it adds.
    for _ in 0..2 {
        fixture.pass(0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn restore_completes_a_merge_that_the_remaining_tickets_cell_lacks() {
    let fixture = Fixture::start();
    let merged = ask_in(&fixture, 1, "ann").await;
    let kept = ask_in(&fixture, 2, "bob").await;
    let captured = fixture.memory.groups[2].capture();
    merge(&fixture, &merged, &kept).await.unwrap();
    let texts = fixture.texts(&kept).await;
    assert!(texts.contains(&"ann".to_owned()));
    fixture.memory.groups[2].roll_back(captured);
    start_restored(&fixture).await;
    assert_eq!(fixture.texts(&kept).await, texts);
    // A restore whose cells agree copies nothing twice.
    for group in &fixture.memory.groups {
        group.begin_era(Era::above(2_000_000), 0);
    }
    fixture.pass(0).await;
    assert_eq!(fixture.texts(&kept).await, texts);
}

#[tokio::test(start_paused = true)]
async fn restore_reopens_a_ticket_that_was_merged_into_one_that_it_lacks() {
    let fixture = Fixture::start();
    let merged = ask_in(&fixture, 1, "ann").await;
    let captured = fixture.memory.groups[2].capture();
    let kept = ask_in(&fixture, 2, "bob").await;
    merge(&fixture, &merged, &kept).await.unwrap();
    fixture.engine.lose(&fixture.ticket(&kept).await.conversation_id);
    fixture.memory.groups[2].roll_back(captured);
    start_restored(&fixture).await;
    assert_eq!(fixture.ticket(&merged).await.status(), TicketStatus::Open);
}

#[tokio::test(start_paused = true)]
async fn restore_copies_a_message_that_the_tickets_cell_lacks() {
    let fixture = Fixture::start();
    let (_, id) = ask(&fixture, MESSENGER).await;
    let captured = fixture.memory.groups[1].capture();
    let thread = format!("ticket:{id}");
    fixture.engine.open_in(2, &OpenRequest { thread, ..message(MESSENGER, "Hello?") });
    fixture.pass(0).await;
    fixture.memory.groups[1].roll_back(captured);
    start_restored(&fixture).await;
    assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "Hello?"]);
}

#[tokio::test(start_paused = true)]
async fn restore_replaces_a_tickets_conversation_that_another_cell_lacks() {
    let fixture = Fixture::start();
    let id = ask_in(&fixture, 2, "ann").await;
    let first = fixture.ticket(&id).await.conversation_id;
    // The engine opens the ticket's next conversation in cell 1.
    fixture.engine.close(&first, author(By::System, ""), "").unwrap();
    fixture.pass(0).await;
    let lost = fixture.ticket(&id).await.conversation_id;
    assert!(lost.starts_with("c1-"));
    fixture.engine.lose(&lost);
    start_restored(&fixture).await;
    let [open] = <[_; 1]>::try_from(fixture.engine.list(false)).unwrap();
    assert_eq!(fixture.ticket(&id).await.conversation_id, open.conversation_id);
}
