//! Tests for gRPC-Web streams. The test acts as both the browser and the cell leader.

use std::time::Duration;

use bytes::Bytes;
use http_body::Body as _;
use ports::StreamResponse;
use prost::Message;
use proto_api::v1::stream_conversation_request::Request as CustomerRequest;
use proto_api::v1::stream_conversation_response::Response as CustomerResponse;
use proto_api::v1::{
    ConversationStreamStart, CustomerTranscriptItem, StreamConversationRequest,
    StreamConversationResponse,
};
use proto_internal::raft::v1::forward_stream_response;
use tokio::time::timeout;
use tonic::body::Body;
use tower::Service;

use super::*;
use crate::edge::fake;
use crate::server::open_access::admin_routes;

/// Returns the next data frame of a response body, or `None` if none arrives within one second.
async fn next_frame(body: &mut Body) -> Option<Bytes> {
    let frame = std::future::poll_fn(|context| std::pin::Pin::new(&mut *body).poll_frame(context));
    let frame = timeout(Duration::from_secs(1), frame).await.ok()?;
    let frame = frame.expect("response body is still open").expect("no error");
    frame.into_data().ok()
}

#[tokio::test(start_paused = true)]
async fn grpc_web_stream_stays_open_after_request_body_ends() {
    let (edge, fake) = fake::edge();
    let mut node = admin_routes(&edge, &[]).await;
    let begin = StreamConversationRequest {
        request: Some(CustomerRequest::Start(ConversationStreamStart {
            conversation_id: "c1-7".into(),
            ..ConversationStreamStart::default()
        })),
    };
    let begin = begin.encode_to_vec();
    let length = u8::try_from(begin.len()).expect("short");
    let body = [&[0, 0, 0, 0, length], &begin[..]].concat();
    let request = HttpRequest::post("/antiphon.api.v1.ConversationService/StreamConversation")
        .header("content-type", "application/grpc-web+proto")
        .body(Body::new(String::from_utf8(body).expect("body is valid UTF-8")));
    let answer = node.call(request.expect("a request")).await;
    let mut page = answer.expect("an answer").into_body();
    assert_eq!(next_frame(&mut page).await, None);
    let leader = fake.opened.lock().expect("lock is not poisoned").pop_front();
    let mut leader = leader.expect("the edge opened the stream");
    let received = timeout(Duration::from_secs(60), leader.up.next()).await;
    assert!(received.is_err(), "the leader must not see the client disconnect");
    let item = StreamConversationResponse {
        response: Some(CustomerResponse::Item(CustomerTranscriptItem {
            sequence: 1,
            ..CustomerTranscriptItem::default()
        })),
    };
    let live = forward_stream_response::Response::Conversation(item.clone());
    let live = StreamResponse::Message(Box::new(live));
    leader.down.try_send(live).expect("has capacity");
    let shown = next_frame(&mut page).await.expect("the item reaches the browser");
    assert!(shown.ends_with(&item.encode_to_vec()));
}
