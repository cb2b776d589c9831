//! Tests for client streams at the edge. The test acts as both the client and the leader.

use std::sync::atomic::Ordering;

use futures::StreamExt;
use platform::tasks::mailbox;
use ports::StreamRequest;
use proto_api::v1::stream_conversation_request::Request as CustomerRequest;
use proto_api::v1::stream_conversation_response::Response as CustomerResponse;
use proto_api::v1::{
    ConversationStreamStart, ConversationStreamWelcome, CustomerTranscriptItem, ErrorReason,
    SendRequest, StreamConversationRequest, StreamConversationResponse, StreamEnded,
};
use tonic::Code;
use tonic_types::StatusExt;

use super::super::customer_stream::CustomerStreamKind;
use super::super::fake::{Client, FakeDeps, LeaderEnds, client, edge, remote_endpoint};
use super::*;

fn client_message(request: CustomerRequest) -> StreamConversationRequest {
    StreamConversationRequest { request: Some(request) }
}

fn begin(cursor: u64) -> StreamConversationRequest {
    client_message(CustomerRequest::Start(ConversationStreamStart {
        conversation_id: "c1-7".into(),
        cursor,
        observe: false,
    }))
}

fn send(request_id: &str, text: &str) -> StreamConversationRequest {
    client_message(CustomerRequest::Send(SendRequest {
        request_id: request_id.into(),
        text: text.into(),
        ..SendRequest::default()
    }))
}

fn leader_message(response: CustomerResponse) -> StreamResponse {
    StreamResponse::Message(Box::new(forward_stream_response::Response::Conversation(
        StreamConversationResponse { response: Some(response) },
    )))
}

fn item(sequence: u64) -> StreamResponse {
    leader_message(CustomerResponse::Item(CustomerTranscriptItem {
        sequence,
        ..CustomerTranscriptItem::default()
    }))
}

fn reason_of(status: &Status) -> String {
    status.get_error_details().error_info().map(|info| info.reason.clone()).unwrap_or_default()
}

struct Attached {
    client: Option<Client<StreamConversationRequest>>,
    responses: Responses<StreamConversationResponse>,
    leader: LeaderEnds,
    edge: Edge,
    fake: Arc<FakeDeps>,
}

/// Opens a stream for conversation c1-7 and reads its welcome message.
async fn attached(cursor: u64) -> Attached {
    attached_with(cursor, |_| None).await
}

async fn attached_with(cursor: u64, budget: fn(&Edge) -> Option<WriteBudget>) -> Attached {
    let (edge, fake) = edge();
    let (client, sent) = client();
    let caller = ports::Caller::default();
    let responses =
        start_with_budget::<CustomerStreamKind>(&edge, sent, None, caller, budget(&edge));
    let mut responses = responses.expect("a stream");
    client.send(begin(cursor));
    let opening = async {
        let leader = loop {
            if let Some(leader) = fake.opened.lock().expect("lock is not poisoned").pop_front() {
                break leader;
            }
            tokio::task::yield_now().await;
        };
        leader
            .down
            .try_send(leader_message(CustomerResponse::Welcome(
                ConversationStreamWelcome::default(),
            )))
            .expect("has capacity");
        leader
    };
    let (leader, welcome) = tokio::join!(opening, responses.next());
    assert_eq!((leader.first.group, leader.first.site.as_str()), (1, "fra"));
    let welcome = welcome.expect("a welcome").expect("no error status");
    let Some(CustomerResponse::Welcome(welcome)) = welcome.response else {
        panic!("not a welcome")
    };
    assert_eq!(welcome.endpoints, [remote_endpoint()], "the welcome lists alternative endpoints");
    Attached { client: Some(client), responses, leader, edge, fake }
}

impl Attached {
    fn client(&self) -> &Client<StreamConversationRequest> {
        self.client.as_ref().expect("the client is still connected")
    }

    async fn next_response(&mut self) -> CustomerResponse {
        let response = self.responses.next().await.expect("a message").expect("no error status");
        response.response.expect("a response")
    }

    async fn status(&mut self) -> Status {
        self.responses.next().await.expect("an end").expect_err("a status")
    }
}

#[tokio::test]
async fn requests_reach_leader_in_order_and_items_reach_client() {
    let mut stream = attached(0).await;
    stream.client().send(send("r1", "one"));
    stream.client().send(send("r2", "two"));
    for expected in ["r1", "r2"] {
        let Some(StreamRequest::Message(up)) = stream.leader.up.recv().await else {
            panic!("not a message");
        };
        let forward_stream_request::Request::Conversation(up) = *up else {
            panic!("not a customer's message");
        };
        let Some(CustomerRequest::Send(send)) = up.request else { panic!("not a send") };
        assert_eq!(send.request_id, expected);
    }
    stream.leader.down.try_send(item(1)).expect("has capacity");
    assert!(
        matches!(stream.next_response().await, CustomerResponse::Item(item) if item.sequence == 1)
    );
}

#[tokio::test]
async fn empty_or_oversized_text_is_refused_without_ending_stream() {
    let mut stream = attached(0).await;
    stream.client().send(send("r1", ""));
    stream.client().send(send("r2", &"x".repeat(limits::TEXT_BYTES_MAX + 1)));
    stream.client().send(send("", "hi"));
    stream.client().send(send("r4", "fine"));
    let expected = [
        ("r1", ErrorReason::MessageEmpty),
        ("r2", ErrorReason::MessageTooLarge),
        ("", ErrorReason::FieldInvalid),
    ];
    for (id, reason) in expected {
        let CustomerResponse::Refused(refused) = stream.next_response().await else {
            panic!("not a refusal")
        };
        assert_eq!(
            (refused.request_id.as_str(), refused.refusal.expect("has error details").reason()),
            (id, reason)
        );
    }
    assert!(matches!(stream.leader.up.recv().await, Some(StreamRequest::Message(_))));
}

#[tokio::test]
async fn edge_refusals_are_delivered_after_both_sides_close() {
    let mut stream = attached(0).await;
    stream.client().send(send("r1", ""));
    stream.client().send(send("r2", ""));
    stream.client = None;
    // Both sides close before the client reads any response.
    let stop = stream.leader.up.recv().await;
    assert!(matches!(stop, Some(StreamRequest::Stop { server_caused: false })));
    let over = leader_message(CustomerResponse::Ended(StreamEnded::default()));
    stream.leader.down.try_send(over).expect("has capacity");
    for id in ["r1", "r2"] {
        let CustomerResponse::Refused(refused) = stream.next_response().await else {
            panic!("not a refusal")
        };
        assert_eq!(refused.request_id, id);
    }
    assert!(stream.responses.next().await.is_none(), "the stream ends without an error");
}

#[tokio::test(start_paused = true)]
async fn busy_leader_does_not_delay_drain() {
    let mut stream = attached(3).await;
    stream.fake.draining.store(true, Ordering::Relaxed);
    stream.edge.streams().drain(std::time::Duration::ZERO).await;
    let end = loop {
        let _ = stream.leader.down.try_send(item(4));
        match stream.next_response().await {
            CustomerResponse::Item(_) => {
                tokio::time::advance(std::time::Duration::from_millis(1)).await
            }
            other => break other,
        }
    };
    let CustomerResponse::Ended(ended) = end else { panic!("not the end") };
    assert_eq!(ended.reason(), ErrorReason::NodeDraining);
}

#[tokio::test]
async fn message_for_another_conversation_is_refused() {
    let mut stream = attached(0).await;
    let foreign = SendRequest {
        conversation_id: "c1-8".into(),
        request_id: "r1".into(),
        ..SendRequest::default()
    };
    stream.client().send(client_message(CustomerRequest::Send(foreign)));
    let CustomerResponse::Refused(refused) = stream.next_response().await else {
        panic!("not a refusal")
    };
    assert_eq!(refused.refusal.expect("has error details").metadata["field"], "conversation_id");
}

#[tokio::test]
async fn visitor_keeps_a_small_allowance_for_replies_when_a_flood_has_used_up_the_budget() {
    let mut stream = attached_with(0, |edge| Some(WriteBudget::after_flood(edge))).await;
    let text = "a".repeat(10 * 1024);
    for request_id in ["r1", "r2"] {
        stream.client().send(send(request_id, &text));
    }
    stream.client().send(send("r3", "short"));
    for _ in ["r1", "r3"] {
        assert!(matches!(stream.leader.up.recv().await, Some(StreamRequest::Message(_))));
    }
    let CustomerResponse::Refused(refused) = stream.next_response().await else {
        panic!("not a refusal")
    };
    assert_eq!(refused.request_id, "r2");
    assert_eq!(refused.refusal.expect("has error details").metadata["budget"], "text");
}

#[tokio::test]
async fn protocol_violation_ends_stream_with_reason() {
    for garbage in [StreamConversationRequest { request: None }, begin(0)] {
        let mut stream = attached(0).await;
        stream.client().send(garbage);
        let status = stream.status().await;
        assert_eq!(
            (status.code(), reason_of(&status).as_str()),
            (Code::InvalidArgument, "STREAM_PROTOCOL")
        );
        assert!(matches!(
            stream.leader.up.recv().await,
            Some(StreamRequest::Stop { server_caused: false })
        ));
    }
    let mut stream = attached(0).await;
    let undecodable = Status::internal("failed to decode Protobuf message");
    stream.client().0.try_send(Err(undecodable)).expect("has capacity");
    assert_eq!(reason_of(&stream.status().await), "STREAM_PROTOCOL");
}

#[tokio::test]
async fn protocol_violation_is_reported_even_if_leader_closes_first() {
    let mut stream = attached(0).await;
    stream.client().send(StreamConversationRequest { request: None });
    let (leader, responses) = (&mut stream.leader, &mut stream.responses);
    let leader_task = async {
        let stop_message = leader.up.recv().await;
        assert!(matches!(stop_message, Some(StreamRequest::Stop { .. })));
        let quiet = leader_message(CustomerResponse::Ended(StreamEnded::default()));
        leader.down.try_send(quiet).expect("has capacity");
    };
    let ((), end) = tokio::join!(biased; leader_task, responses.next());
    let status = end.expect("an end").expect_err("a status");
    assert_eq!(reason_of(&status), "STREAM_PROTOCOL");
}

#[tokio::test]
async fn a_first_message_that_is_not_begin_ends_the_stream() {
    let (edge, fake) = edge();
    let (client, sent) = client();
    let mut responses =
        start::<CustomerStreamKind>(&edge, sent, None, ports::Caller::default()).expect("a stream");
    client.send(send("r1", "hi"));
    let status = responses.next().await.expect("an end").expect_err("a status");
    assert_eq!(reason_of(&status), "STREAM_PROTOCOL");
    assert!(
        fake.opened.lock().expect("lock is not poisoned").is_empty(),
        "the stream was not forwarded"
    );
    assert_eq!(edge.streams().count(), 1, "the stream counts until its response is dropped");
    drop(responses);
    assert_eq!(edge.streams().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_a_first_message_is_ended() {
    let (edge, _fake) = edge();
    let (_client, sent) = client::<StreamConversationRequest>();
    let mut responses =
        start::<CustomerStreamKind>(&edge, sent, None, ports::Caller::default()).expect("a stream");
    let status = responses.next().await.expect("an end").expect_err("a status");
    assert_eq!(reason_of(&status), "STREAM_PROTOCOL");
}

#[tokio::test]
async fn unknown_conversation_ends_call_with_not_found() {
    let (edge, fake) = edge();
    let refusal =
        errors::refusal(ErrorReason::ConversationNotFound, "conversation c1-7 does not exist");
    *fake.refuse_open.lock().expect("lock is not poisoned") = Some(refusal);
    let (client, sent) = client();
    let mut responses =
        start::<CustomerStreamKind>(&edge, sent, None, ports::Caller::default()).expect("a stream");
    client.send(begin(0));
    let status = responses.next().await.expect("an end").expect_err("a status");
    assert_eq!(
        (status.code(), reason_of(&status).as_str()),
        (Code::NotFound, "CONVERSATION_NOT_FOUND")
    );
    assert!(responses.next().await.is_none());
}

#[tokio::test]
async fn lost_leader_connection_interrupts_and_ends_with_endpoints_and_cursor() {
    let mut stream = attached(3).await;
    stream.leader.down.try_send(item(4)).expect("has capacity");
    let (_requests, down) = (
        &stream.leader.up,
        std::mem::replace(&mut stream.leader.down, mailbox::bounded("none", 1).0),
    );
    drop(down);
    assert!(matches!(stream.next_response().await, CustomerResponse::Item(_)));
    assert!(matches!(stream.next_response().await, CustomerResponse::Interrupted(_)));
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::NotLeader, 4));
    assert_eq!(ended.endpoints, [remote_endpoint()]);
    assert!(ended.retry_after_ms > 0);
    assert!(stream.responses.next().await.is_none());
}

#[tokio::test]
async fn leader_change_ends_the_stream_without_an_interruption() {
    let mut stream = attached(3).await;
    let handed_over = StreamResponse::Failed(Box::new(errors::not_leader(None)));
    stream.leader.down.try_send(handed_over).expect("has capacity");
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::NotLeader, 3));
}

#[tokio::test]
async fn a_slow_reader_is_dropped_with_its_cursor() {
    let mut stream = attached(3).await;
    for sequence in 4..=6 {
        stream.leader.down.try_send(item(sequence)).expect("has capacity");
    }
    stream
        .leader
        .down
        .try_send(StreamResponse::Failed(Box::new(errors::slow_consumer())))
        .expect("has capacity");
    for _ in 4..=6 {
        assert!(matches!(stream.next_response().await, CustomerResponse::Item(_)));
    }
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::SlowConsumer, 6));
    assert_eq!(ended.endpoints, [remote_endpoint()]);
}

#[tokio::test]
async fn stream_without_items_resumes_from_initial_cursor() {
    let mut stream = attached(9).await;
    stream
        .leader
        .down
        .try_send(StreamResponse::Failed(Box::new(errors::quorum_lost())))
        .expect("has capacity");
    assert!(matches!(stream.next_response().await, CustomerResponse::Interrupted(_)));
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::QuorumLost, 9));
}

#[tokio::test(start_paused = true)]
async fn drain_ends_streams_with_endpoints_and_reports_server_fault() {
    let mut stream = attached(3).await;
    stream.fake.draining.store(true, Ordering::Relaxed);
    stream.edge.streams().drain(std::time::Duration::ZERO).await;
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::NodeDraining, 3));
    assert_eq!(ended.endpoints, [remote_endpoint()]);
    assert!(ended.retry_after_ms > 0);
    assert!(matches!(
        stream.leader.up.recv().await,
        Some(StreamRequest::Stop { server_caused: true })
    ));
    let (_client, sent) = client::<StreamConversationRequest>();
    let refused = start::<CustomerStreamKind>(&stream.edge, sent, None, ports::Caller::default())
        .err()
        .expect("no new stream");
    assert_eq!(reason_of(&refused), "NODE_DRAINING");
}

#[tokio::test]
async fn client_disconnect_is_not_a_server_fault() {
    let Attached { client, responses, mut leader, .. } = attached(0).await;
    drop(responses);
    assert!(
        leader.up.recv().await.is_none(),
        "the request stream ends without reporting a server fault"
    );
    drop(client);
}

#[tokio::test]
async fn half_closed_client_still_receives_pending_responses() {
    let mut stream = attached(0).await;
    stream.client().send(send("r1", "last words"));
    stream.client = None;
    assert!(matches!(stream.leader.up.recv().await, Some(StreamRequest::Message(_))));
    assert!(matches!(
        stream.leader.up.recv().await,
        Some(StreamRequest::Stop { server_caused: false })
    ));
    stream.leader.down.try_send(item(1)).expect("has capacity");
    let over = leader_message(CustomerResponse::Ended(StreamEnded::default()));
    stream.leader.down.try_send(over).expect("has capacity");
    assert!(matches!(stream.next_response().await, CustomerResponse::Item(_)));
    assert!(stream.responses.next().await.is_none(), "the stream ends without an error");
}

#[tokio::test]
async fn lost_connection_after_half_close_is_not_a_clean_end() {
    let mut stream = attached(0).await;
    stream.client().send(send("r1", "last words"));
    stream.client = None;
    while let Some(StreamRequest::Message(_)) = stream.leader.up.recv().await {}
    stream.leader.down.try_send(item(1)).expect("has capacity");
    stream.leader.down = mailbox::bounded("none", 1).0;
    assert!(matches!(stream.next_response().await, CustomerResponse::Item(_)));
    assert!(matches!(stream.next_response().await, CustomerResponse::Interrupted(_)));
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::NotLeader, 1));
    assert_eq!(ended.endpoints, [remote_endpoint()], "the end lists endpoints to resume at");
}

#[tokio::test(start_paused = true)]
async fn responses_during_drain_are_delivered_before_the_end() {
    let mut stream = attached(3).await;
    stream.client().send(send("r1", "the last one"));
    let message = stream.leader.up.recv().await;
    assert!(matches!(message, Some(StreamRequest::Message(_))));
    stream.fake.draining.store(true, Ordering::Relaxed);
    stream.edge.streams().drain(std::time::Duration::ZERO).await;
    let leader = &mut stream.leader;
    let responses = &mut stream.responses;
    let answering = async {
        let stop = leader.up.recv().await;
        assert!(matches!(stop, Some(StreamRequest::Stop { server_caused: true })));
        leader.down.try_send(item(4)).expect("has capacity");
        let over = leader_message(CustomerResponse::Ended(StreamEnded::default()));
        leader.down.try_send(over).expect("has capacity");
    };
    let ((), first) = tokio::join!(answering, responses.next());
    let first = first.expect("a message").expect("no error status");
    assert!(matches!(first.response, Some(CustomerResponse::Item(item)) if item.sequence == 4));
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::NodeDraining, 4));
}

#[tokio::test]
async fn draining_leader_reports_node_draining_instead_of_not_leader() {
    let mut stream = attached(3).await;
    stream.fake.draining.store(true, Ordering::Relaxed);
    let handed_over = StreamResponse::Failed(Box::new(errors::not_leader(Some(2))));
    stream.leader.down.try_send(handed_over).expect("has capacity");
    let CustomerResponse::Ended(ended) = stream.next_response().await else {
        panic!("not the end")
    };
    assert_eq!((ended.reason(), ended.cursor), (ErrorReason::NodeDraining, 3));
    assert_eq!(ended.endpoints, [remote_endpoint()]);
}

#[tokio::test]
async fn stream_limit_refuses_with_retry_hint() {
    let (edge, _fake) = edge();
    let open: Vec<_> = (0..2)
        .map(|_| {
            start::<CustomerStreamKind>(&edge, client().1, None, ports::Caller::default())
                .expect("has capacity")
        })
        .collect();
    let refused = start::<CustomerStreamKind>(&edge, client().1, None, ports::Caller::default())
        .err()
        .expect("full");
    assert_eq!(
        (refused.code(), reason_of(&refused).as_str()),
        (Code::ResourceExhausted, "RESOURCE_EXHAUSTED")
    );
    assert!(refused.get_error_details().retry_info().is_some());
    drop(open);
}
