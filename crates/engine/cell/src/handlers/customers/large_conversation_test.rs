//! Tests that a conversation too large for one response is delivered completely, in parts.

use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::agent_session_response::Response as AgentResponse;
use proto_api::v1::*;

use crate::handlers::test_cell::TestCell;
use crate::handlers::test_clients::*;

const TEXT_BYTES: usize = 64 * 1024;
const MESSAGES: u64 = 70;
const NOTES: u64 = 40;
/// The size of the largest message that gRPC clients accept by default.
const RECEIVE_BYTES: usize = 4 << 20;

/// Opens a conversation with 7 MiB of messages and notes, assigned to ana. Returns its ID, her
/// stream and its last sequence number.
async fn large_conversation(node: &TestCell) -> (String, TestAgent, u64) {
    let mut ana = TestAgent::log_in(node, "ana", "d1").await;
    let id = open_conversation(node, "o1", "li", "hello").await.conversation_id;
    let offer = until!(ana.next(), AgentResponse::Offer(offer) => offer);
    ana.accept("a1", &offer);
    let assigned = until!(ana.next(), AgentResponse::Conversation(assigned) => assigned);
    let owner_epoch = assigned.conversation.expect("a summary").owner_epoch;
    let text = "x".repeat(TEXT_BYTES);
    for n in 0..NOTES {
        ana.send_action(Action::Note(AddNoteRequest {
            request_id: format!("n{n}"),
            conversation_id: id.clone(),
            owner_epoch,
            text: text.clone(),
            ..Default::default()
        }));
        until!(ana.next(), AgentResponse::Note(_));
    }
    let mut last = 0;
    for n in 0..MESSAGES {
        let sent = send_unary(node, &id, &format!("m{n}"), &text).await;
        last = sent.expect("stored").sequence;
    }
    (id, ana, last)
}

fn text_bytes(items: &[TranscriptItem], notes: &[InternalNote]) -> usize {
    (items.len() + notes.len()) * TEXT_BYTES
}

#[tokio::test(start_paused = true)]
async fn agent_receives_every_item_and_note_of_a_large_conversation() {
    let node = TestCell::start().await;
    let (_, _first_device, last) = large_conversation(&node).await;
    let mut ana = TestAgent::log_in(&node, "ana", "d2").await;
    let assigned = until!(ana.next(), AgentResponse::Conversation(assigned) => assigned);
    let (mut items, mut notes) = (assigned.items, assigned.notes);
    assert!(text_bytes(&items, &notes) < RECEIVE_BYTES);
    loop {
        match ana.next().await {
            AgentResponse::Item(next) => items.extend(next.item),
            AgentResponse::Note(next) => notes.extend(next.note),
            AgentResponse::SnapshotComplete(_) => break,
            other => panic!("unexpected {other:?}"),
        }
    }
    assert!(items.iter().map(|item| item.sequence).eq(1..=last));
    assert!(notes.iter().map(|note| note.number).eq(1..=NOTES));
}

#[tokio::test(start_paused = true)]
async fn transcript_pages_contain_every_item_and_note_of_a_large_conversation() {
    let node = TestCell::start().await;
    let (id, _ana, last) = large_conversation(&node).await;
    let (mut items, mut notes) = (Vec::new(), Vec::new());
    loop {
        let request = SupervisorServiceGetTranscriptRequest {
            conversation_id: id.clone(),
            after_sequence: items.len() as u64,
            after_note: notes.len() as u64,
            page_size: 0,
            ..Default::default()
        };
        let page = node.call(request).await.expect("a page");
        assert!(text_bytes(&page.items, &page.notes) < RECEIVE_BYTES);
        items.extend(page.items);
        notes.extend(page.notes);
        if page.next_page_token.is_empty() {
            break;
        }
    }
    assert!(items.iter().map(|item| item.sequence).eq(1..=last));
    assert!(notes.iter().map(|note| note.number).eq(1..=NOTES));
}
