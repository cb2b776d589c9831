//! Tests for searching ended conversations on the leader of a cell.

use proto_api::v1::*;

use super::test_cell::TestCell;
use super::test_clients::*;

async fn found(node: &TestCell, search: SearchArchiveRequest) -> SearchArchiveResponse {
    match node.call(search).await {
        Ok(found) => found,
        other => panic!("not found: {other:?}"),
    }
}

/// Opens and ends one conversation per customer, one second apart.
async fn ended(node: &TestCell, customers: &[&str]) -> Vec<String> {
    let mut ids = Vec::new();
    for customer in customers {
        let request_id = format!("o-{customer}");
        let open = open_conversation(node, &request_id, customer, "hello").await;
        let id = open.conversation_id;
        let end = EndConversationRequest {
            conversation_id: id.clone(),
            request_id: format!("e-{customer}"),
            supervisor: "mia".into(),
            reason: "a test".into(),
            unless_unread_after: None,
        };
        let ended = node.call(end).await;
        assert!(ended.is_ok(), "{ended:?}");
        ids.push(id);
        node.wall.advance_ms(1_000);
    }
    ids
}

fn ids(found: &SearchArchiveResponse) -> Vec<&str> {
    let found = found.conversations.iter();
    found.map(|one| one.conversation_id.as_str()).collect()
}

#[tokio::test(start_paused = true)]
async fn search_finds_ended_conversations_before_they_are_archived() {
    let node = TestCell::start().await;
    let ended = ended(&node, &["li", "bo", "cy"]).await;
    open_conversation(&node, "o-open", "dan", "hello").await;
    let first = SearchArchiveRequest { page_size: 2, ..SearchArchiveRequest::default() };
    let page = found(&node, first.clone()).await;
    assert_eq!(ids(&page), [&ended[2], &ended[1]], "newest first");
    let rest = SearchArchiveRequest { page_token: page.next_page_token, ..first };
    let page = found(&node, rest).await;
    assert_eq!((ids(&page), &*page.next_page_token), (vec![&*ended[0]], ""));
    let of_bo = SearchArchiveRequest {
        account: "web-cn".into(),
        customer: "bo".into(),
        ..SearchArchiveRequest::default()
    };
    assert_eq!(ids(&found(&node, of_bo).await), [&ended[1]]);
}

#[tokio::test(start_paused = true)]
async fn search_returns_timestamps_and_filters_by_end_time() {
    let node = TestCell::start().await;
    ended(&node, &["li", "bo"]).await;
    let all = found(&node, SearchArchiveRequest::default()).await;
    let [bo, li] = &all.conversations[..] else { panic!("{all:?}") };
    assert!(li.opened_wall_ms > 0 && li.opened_wall_ms <= li.ended_wall_ms);
    assert!(li.ended_wall_ms < bo.ended_wall_ms);
    let since =
        SearchArchiveRequest { from_ms: bo.ended_wall_ms, ..SearchArchiveRequest::default() };
    assert_eq!(ids(&found(&node, since).await), [&bo.conversation_id]);
    let until = SearchArchiveRequest { to_ms: bo.ended_wall_ms, ..SearchArchiveRequest::default() };
    assert_eq!(ids(&found(&node, until).await), [&li.conversation_id]);
}
