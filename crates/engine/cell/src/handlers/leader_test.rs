//! Tests for unary calls and customer streams on the leader of a cell.

use ports::requests::limits;
use ports::{StreamRequest, StreamResponse};
use proto_api::v1::stream_conversation_response::Response as CustomerResponse;
use proto_api::v1::*;
use tokio::time::timeout;

use super::test_cell::TestCell;
use super::test_clients::*;

#[tokio::test(start_paused = true)]
async fn send_is_idempotent_by_request_id() {
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let first = send_unary(&node, &id, "r1", "one").await.expect("stored");
    assert_eq!(send_unary(&node, &id, "r1", "one").await, Ok(first));
    assert_eq!(send_unary(&node, &id, "r1", "another").await, Err(ErrorReason::RequestIdReused));
    assert_eq!(
        send_unary(&node, "c1-9999", "r2", "lost").await,
        Err(ErrorReason::ConversationNotFound)
    );
}

#[tokio::test(start_paused = true)]
async fn open_returns_existing_conversation_and_refuses_unknown_queue() {
    let node = TestCell::start().await;
    let first = open_conversation(&node, "o1", "li", "hello").await;
    let second = open_conversation(&node, "o2", "li", "again").await;
    assert_eq!((second.existing, second.conversation_id), (true, first.conversation_id));
    let nowhere = OpenRequest {
        request_id: "o3".into(),
        account: "web-cn".into(),
        customer: "wu".into(),
        queue: "nowhere".into(),
        ..OpenRequest::default()
    };
    let refused = node.call(nowhere).await.expect_err("no such queue");
    assert_eq!(refused.reason(), ErrorReason::QueueNotFound);
}

#[tokio::test(start_paused = true)]
async fn transcript_is_paginated_and_future_cursor_is_refused() {
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "li", "one").await.conversation_id;
    for n in 2..=5 {
        send_unary(&node, &id, &format!("r{n}"), &format!("message {n}")).await.expect("stored");
    }
    let mut after_sequence = 0;
    let mut texts = Vec::new();
    loop {
        let request = GetTranscriptRequest {
            conversation_id: id.clone(),
            after_sequence,
            page_size: 2,
            ..Default::default()
        };
        let Ok(page) = node.call(request).await else { panic!("no page") };
        for item in &page.items {
            assert_eq!(item.sequence, after_sequence + 1, "gapless");
            after_sequence = item.sequence;
            if let Some(customer_transcript_item::Content::Message(message)) = &item.content {
                texts.push(message.text.clone());
            }
        }
        if page.next_page_token.is_empty() {
            break;
        }
    }
    assert_eq!(texts, ["one", "message 2", "message 3", "message 4", "message 5"]);
    let beyond = GetTranscriptRequest {
        conversation_id: id.clone(),
        after_sequence: after_sequence + 1,
        ..Default::default()
    };
    let refused = node.call(beyond).await.expect_err("ahead");
    assert_eq!(refused.reason(), ErrorReason::CursorOutOfRange);
    assert_eq!(refused.metadata["lastSequence"], after_sequence.to_string());
    let refused = attach(&node, &id, after_sequence + 1).await.err().expect("ahead");
    assert_eq!(refused.reason(), ErrorReason::CursorOutOfRange);
}

#[tokio::test(start_paused = true)]
async fn stream_sends_welcome_then_backlog_then_new_items_in_order() {
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let mut stream = attach(&node, &id, 0).await.expect("attached");
    let CustomerResponse::Welcome(welcome) = next_response(&mut stream).await else {
        panic!("not a welcome")
    };
    let last = welcome.conversation.expect("a summary").last_sequence;
    for sequence in 1..=last {
        let CustomerResponse::Item(item) = next_response(&mut stream).await else {
            panic!("not an item")
        };
        assert_eq!(item.sequence, sequence);
    }
    for n in 1..=20 {
        send_on_stream(&stream, &format!("r{n}"), &format!("text {n}"));
    }
    let (mut items, mut acks) = (Vec::new(), Vec::new());
    while items.len() < 20 || acks.len() < 20 {
        match next_response(&mut stream).await {
            CustomerResponse::Item(item) => match item.content.expect("content") {
                customer_transcript_item::Content::Message(message) => {
                    items.push((item.sequence, message.text))
                }
                customer_transcript_item::Content::Change(_) => {}
            },
            CustomerResponse::Sent(sent) => acks.push((sent.sequence, sent.request_id)),
            _ => {}
        }
    }
    acks.sort();
    for (n, ((sequence, text), (acked, request_id))) in (1..).zip(items.into_iter().zip(acks)) {
        assert_eq!((text, request_id), (format!("text {n}"), format!("r{n}")));
        assert_eq!(sequence, acked);
    }
}

#[tokio::test(start_paused = true)]
async fn rate_limited_client_is_not_read_for_a_while() {
    let node = TestCell::start_with(|config| config.policy.customer_commands_max = 4).await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let mut stream = attach(&node, &id, 0).await.expect("attached");
    let total = 4 * limits::STREAM_ACTIONS_MAX;
    for n in 0..total {
        send_on_stream(&stream, &format!("r{n}"), "again");
    }
    let (mut refused, mut seen) = (0, 0);
    let until = tokio::time::Instant::now() + limits::RATE_LIMIT_PAUSE_MAX / 2;
    while let Ok(message) = tokio::time::timeout_at(until, next_response(&mut stream)).await {
        match message {
            CustomerResponse::Refused(no) => {
                assert_eq!(no.refusal.unwrap().reason(), ErrorReason::RateLimited);
                refused += 1;
            }
            CustomerResponse::Sent(_) => seen += 1,
            _ => {}
        }
    }
    assert!(refused > 0, "the rate limit applies");
    assert!(refused <= limits::STREAM_ACTIONS_MAX, "{refused} were read and refused");
    // Eventually every message gets a response; none is skipped.
    while refused + seen < total {
        match next_response(&mut stream).await {
            CustomerResponse::Refused(_) => refused += 1,
            CustomerResponse::Sent(_) => seen += 1,
            _ => {}
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stream_resumes_from_cursor_without_gaps_or_duplicates() {
    let node = TestCell::start().await;
    let opening = open_conversation(&node, "o1", "li", "hello").await;
    let id = opening.conversation_id;
    let last = send_unary(&node, &id, "r1", "one").await.expect("stored").sequence;
    let mut stream = attach(&node, &id, last - 1).await.expect("attached");
    assert!(matches!(next_response(&mut stream).await, CustomerResponse::Welcome(_)));
    let CustomerResponse::Item(item) = next_response(&mut stream).await else {
        panic!("not an item")
    };
    assert_eq!(item.sequence, last);
}

#[tokio::test(start_paused = true)]
async fn half_closed_stream_gets_responses_then_ends_cleanly() {
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "li", "hello").await.conversation_id;
    let mut stream = attach(&node, &id, 0).await.expect("attached");
    send_on_stream(&stream, "r1", "last words");
    stream.up.try_send(StreamRequest::Stop { server_caused: false }).expect("has capacity");
    until!(next_response(&mut stream), CustomerResponse::Sent(sent) => assert_eq!(sent.request_id, "r1"));
    while let Some(message) = timeout(TIMEOUT, stream.down.recv()).await.expect("no timeout") {
        assert!(matches!(message, StreamResponse::Message(_)), "no failure");
    }
}

#[tokio::test(start_paused = true)]
async fn listing_resumes_from_page_token() {
    let node = TestCell::start().await;
    for n in 1..=5 {
        open_conversation(&node, &format!("o{n}"), &format!("customer-{n}"), "hello").await;
    }
    let (mut token, mut seen) = (String::new(), Vec::new());
    loop {
        let request =
            ListConversationsRequest { page_size: 2, page_token: token, ..Default::default() };
        let Ok(page) = node.call(request).await else {
            panic!("no page");
        };
        assert!(page.applied_index > 0);
        seen.extend(page.conversations.into_iter().map(|found| (found.customer, found.position)));
        token = page.next_page_token;
        if token.is_empty() {
            break;
        }
    }
    let expected: Vec<_> = (1..=5).map(|n| (format!("customer-{n}"), n)).collect();
    assert_eq!(seen, expected, "oldest first, each once");
}

#[tokio::test(start_paused = true)]
async fn listing_larger_than_one_scan_batch_returns_each_row_once() {
    let node = TestCell::start_with(|config| {
        for queue in config.queues.values_mut() {
            queue.waiting_max = 10_000;
        }
    })
    .await;
    let count = limits::LISTING_SCAN_MAX + 4;
    for n in 1..=count {
        open_conversation(&node, &format!("o{n}"), &format!("customer-{n}"), "hello").await;
    }
    let (mut token, mut positions) = (String::new(), Vec::new());
    loop {
        let request = ListConversationsRequest {
            page_size: 1_000,
            page_token: token,
            state: ConversationState::Queued.into(),
            ..Default::default()
        };
        let Ok(page) = node.call(request).await else {
            panic!("no page");
        };
        positions.extend(page.conversations.iter().map(|found| found.position));
        token = page.next_page_token;
        if token.is_empty() {
            break;
        }
    }
    let expected: Vec<_> = (1..).take(count).collect();
    assert_eq!(positions, expected);
}

#[tokio::test(start_paused = true)]
async fn deposed_leader_acknowledges_committed_messages_before_ending_stream() {
    let node = TestCell::start().await;
    let id = open_conversation(&node, "o1", "anna", "").await.conversation_id;
    let mut stream = attach(&node, &id, 0).await.expect("attached");
    node.set_responding(false);
    send_on_stream(&stream, "m1", "is anybody there?");
    until!(next_response(&mut stream), CustomerResponse::Item(CustomerTranscriptItem { content: Some(customer_transcript_item::Content::Message(message)), .. })
        if message.text == "is anybody there?");
    node.step_down();
    // The runtime is single-threaded, so the conversation actor has dropped the stream after these
    // yields.
    while node.leader.handle.is_serving() {
        tokio::task::yield_now().await;
    }
    for _ in 0..64 {
        tokio::task::yield_now().await;
    }
    node.set_responding(true);
    let sent = until!(next_response(&mut stream), CustomerResponse::Sent(sent) => sent);
    assert_eq!(sent.request_id, "m1");
    let end = stream.down.recv().await.expect("an end");
    let StreamResponse::Failed(refusal) = end else {
        panic!("not an end: {end:?}");
    };
    assert_eq!(refusal.reason(), ErrorReason::NotLeader);
}

#[tokio::test(start_paused = true)]
async fn listing_by_unknown_queue_or_agent_is_not_found() {
    let node = TestCell::start().await;
    let unknown_queue = ListConversationsRequest { queue: "nowhere".into(), ..Default::default() };
    let unknown_agent = ListConversationsRequest { agent: "nobody".into(), ..Default::default() };
    for (request, reason) in
        [(unknown_queue, ErrorReason::QueueNotFound), (unknown_agent, ErrorReason::AgentNotFound)]
    {
        let refused = node.call(request).await;
        assert_eq!(refused.expect_err("unknown").reason(), reason);
    }
}

#[tokio::test(start_paused = true)]
async fn overload_refuses_new_conversations_and_slows_customer_streams() {
    let node = TestCell::start().await;
    let mut streams = Vec::new();
    for customer in 0..=crate::actors::OVERLOAD_THRESHOLD / 16 {
        let name = format!("c{customer}");
        let opened = open_conversation(&node, &name, &name, "hello").await;
        let attached = attach(&node, &opened.conversation_id, 0).await;
        streams.push(attached.expect("attached"));
    }
    let mut late = streams.pop().expect("a stream");
    let settle = || tokio::time::sleep(2 * crate::actors::LINGER);
    settle().await;
    node.set_responding(false);
    for n in 0..16 {
        for stream in &streams {
            send_on_stream(stream, &format!("r{n}"), "hello");
        }
        settle().await;
    }
    let backlog = || node.leader.handle.view().backlog();
    assert_eq!(backlog(), crate::actors::OVERLOAD_THRESHOLD);

    let open = OpenRequest {
        request_id: "new".into(),
        account: "web-cn".into(),
        customer: "new".into(),
        ..OpenRequest::default()
    };
    let refused = node.call(open).await.expect_err("the cell is overloaded");
    assert_eq!(refused.reason(), ErrorReason::ResourceExhausted);
    for id in ["r1", "r2", "r3"] {
        send_on_stream(&late, id, "hello");
    }
    settle().await;
    assert_eq!(backlog(), crate::actors::OVERLOAD_THRESHOLD + 1);
    node.set_responding(true);
    for id in ["r1", "r2", "r3"] {
        let sent = until!(next_response(&mut late), CustomerResponse::Sent(sent) => sent);
        assert_eq!(sent.request_id, id);
    }
}
