//! Tests of requests for tickets of several cells.

use proto_api::v1::ErrorReason;

use crate::edit::{Actor, Edit};
use crate::fixture_test::Fixture;
use crate::stored::EntryRecord;
use crate::v1::*;

/// Creates four tickets that alternate between the cells, and returns a request that adds a note.
async fn mixed_request(fixture: &Fixture) -> BulkUpdateTicketsRequest {
    let mut request = BulkUpdateTicketsRequest {
        request_id: fixture.id(),
        comment: Some(NewComment { text: "A note".to_owned(), ..Default::default() }),
        ..Default::default()
    };
    for account in ["web-us", "web-de", "web-us", "web-de"] {
        let ticket_id = fixture.create(|request| request.account = account.to_owned()).await;
        request.tickets.push(Default::default());
        request.tickets.last_mut().unwrap().ticket_id = ticket_id;
    }
    request
}

#[tokio::test(start_paused = true)]
async fn mixed_request_makes_one_call_for_each_cell_and_a_retry_adds_only_what_is_missing() {
    let fixture = Fixture::start();
    let request = mixed_request(&fixture).await;
    fixture.memory.groups[2].set_quorum(false);
    let partial = fixture.call("root", request.clone()).await.unwrap();
    let failed = Vec::from_iter(partial.failures.iter().map(|failure| &failure.ticket_id));
    assert_eq!(failed, [&request.tickets[1].ticket_id, &request.tickets[3].ticket_id]);
    assert_eq!((partial.updated, fixture.api.forwarded_calls()), (2, 2));

    fixture.memory.groups[2].set_quorum(true);
    let whole = fixture.call("root", request.clone()).await.unwrap();
    assert_eq!((whole.updated, whole.failures.len()), (4, 0));
    for target in &request.tickets {
        assert_eq!(fixture.texts(&target.ticket_id).await, ["A note"]);
    }
}

#[tokio::test(start_paused = true)]
async fn mixed_request_with_a_ticket_twice_changes_nothing() {
    let fixture = Fixture::start();
    let mut request = mixed_request(&fixture).await;
    request.tickets.push(request.tickets[0].clone());
    assert_eq!(fixture.call("root", request).await, Err(ErrorReason::FieldInvalid));
    assert_eq!(fixture.api.forwarded_calls(), 0);
}

#[tokio::test(start_paused = true)]
async fn sender_with_tickets_in_two_cells_is_marked_as_spam_and_restored() {
    let fixture = Fixture::start();
    let mut ticket_ids = Vec::new();
    for account in ["mail-us", "mail-de"] {
        let id = fixture.requested(account, "eve@example.com").await;
        let receive = |edit: &mut Edit| {
            edit.receive(EntryRecord::comment("Buy now", true));
            Ok(true)
        };
        fixture.service.change_as(Actor::customer(), &id, receive).await.unwrap();
        ticket_ids.push(id);
    }
    let mark = MarkAsSpamRequest { ticket_ids: ticket_ids.clone(), ..Default::default() };
    let marked = fixture.call("root", mark).await.unwrap();
    assert_eq!((marked.blocked, marked.failures), (2, Vec::new()));
    let restore = RestoreFromSpamRequest { ticket_ids, ..Default::default() };
    let restored = fixture.call("root", restore).await.unwrap();
    assert_eq!((restored.restored, restored.failures), (2, Vec::new()));
}
