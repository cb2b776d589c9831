//! Tests of `EventService`.

use std::time::Duration;

use proto_api::v1::ErrorReason;

use crate::webhooks::service_test::Fixture;
use crate::webhooks::v1::{EventGap, ListEventsRequest, ListEventsResponse};

async fn list(fixture: &Fixture, cursor: &str) -> ListEventsResponse {
    let request = ListEventsRequest {
        cursor: cursor.to_owned(),
        event_types: vec!["conversation.*".into()],
        wait_ms: 5_000,
        ..ListEventsRequest::default()
    };
    fixture.call(request).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn long_poll_returns_the_next_selected_event() {
    let fixture = Fixture::start();
    fixture.emit(1, "conversation.opened", 1);
    let later = async {
        for kind in ["agent.status_changed", "conversation.closed"] {
            tokio::time::sleep(Duration::from_secs(1)).await;
            fixture.emit(2, kind, 1);
        }
    };
    let (page, ()) = tokio::join!(list(&fixture, ""), later);
    let types: Vec<_> = page.events.iter().map(|event| &*event.r#type).collect();
    assert_eq!(types, ["conversation.closed"]);
    assert!(list(&fixture, &page.next_cursor).await.events.is_empty());
}

#[tokio::test(start_paused = true)]
async fn cursor_keeps_its_position_in_a_group_that_is_down() {
    let fixture = Fixture::start();
    let cursor = list(&fixture, "").await.next_cursor;
    fixture.emit(1, "conversation.opened", 1);
    fixture.memory.groups[1].set_quorum(false);
    let page = list(&fixture, &cursor).await;
    assert!(page.events.is_empty());
    assert_eq!(page.missing_cells, ["c1"]);
    fixture.memory.groups[1].set_quorum(true);
    assert_eq!(list(&fixture, &page.next_cursor).await.events.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn trimmed_events_are_reported_as_a_gap() {
    let fixture = Fixture::start();
    let cursor = list(&fixture, "").await.next_cursor;
    fixture.emit(1, "conversation.opened", 3_000);
    fixture.advance(0).await;
    let gap = EventGap { group: "c1".into(), missed: fixture.records(1).feed_range().start() - 1 };
    assert_eq!(list(&fixture, &cursor).await.gaps, [gap]);
}

#[tokio::test(start_paused = true)]
async fn malformed_cursor_is_refused() {
    let request = ListEventsRequest { cursor: "1.x".into(), ..ListEventsRequest::default() };
    let refused = Fixture::start().call(request).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
}
