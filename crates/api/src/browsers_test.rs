//! Tests for gRPC-Web streams. The test acts as both the browser and the cell leader.

use std::time::Duration;

use bytes::Bytes;
use http_body::Body as _;
use pb::api::v1::attach_request::Request as Ask;
use pb::api::v1::attach_response::Response as Told;
use pb::api::v1::{AttachBegin, AttachRequest, AttachResponse, Item};
use pb::raft::v1::forward_down;
use ports::StreamDown;
use prost::Message;
use tokio::time::timeout;
use tonic::body::Body;
use tower::Service;

use super::*;
use crate::edge::fake;
use crate::{Health, routes};

/// Returns the next data frame of a response body, or `None` if none arrives within one second.
async fn part(body: &mut Body) -> Option<Bytes> {
    let frame = std::future::poll_fn(|context| std::pin::Pin::new(&mut *body).poll_frame(context));
    let frame = timeout(Duration::from_secs(1), frame).await.ok()?;
    let frame = frame.expect("response body is still open").expect("no error");
    frame.into_data().ok()
}

#[tokio::test(start_paused = true)]
async fn grpc_web_stream_stays_open_after_request_body_ends() {
    let (edge, fake) = fake::edge();
    let node = routes(&edge, &Health::new().await, &[]);
    let mut node = node.expect("the schema is well formed");
    let begin = AttachRequest {
        request: Some(Ask::Begin(AttachBegin {
            conversation_id: "c1-7".into(),
            ..AttachBegin::default()
        })),
    };
    let begin = begin.encode_to_vec();
    let length = u8::try_from(begin.len()).expect("short");
    let body = [&[0, 0, 0, 0, length], &begin[..]].concat();
    let request = HttpRequest::post("/antiphon.api.v1.ConversationService/Attach")
        .header("content-type", "application/grpc-web+proto")
        .body(Body::new(String::from_utf8(body).expect("body is valid UTF-8")));
    let answer = node.call(request.expect("a request")).await;
    let mut page = answer.expect("an answer").into_body();
    assert_eq!(part(&mut page).await, None);
    let owner = fake.opened.lock().expect("lock is not poisoned").pop_front();
    let mut owner = owner.expect("the edge opened the stream");
    let said = timeout(Duration::from_secs(60), owner.up.next()).await;
    assert!(said.is_err(), "the leader must not see the client disconnect");
    let item = AttachResponse {
        response: Some(Told::Item(Item {
            sequence: 1,
            ..Item::default()
        })),
    };
    let live = forward_down::Response::Attach(item.clone());
    let live = StreamDown::Message(Box::new(live));
    owner.down.try_send(live).expect("has capacity");
    let shown = part(&mut page).await.expect("the item reaches the browser");
    assert!(shown.ends_with(&item.encode_to_vec()));
}
