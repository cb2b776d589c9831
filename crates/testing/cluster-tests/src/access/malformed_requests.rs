//! Tests of malformed input at every layer: before HTTP/2, in HTTP/2 frames, in gRPC frames, in
//! messages and in gRPC-Web.
//!
//! Each connection is answered or closed within the idle timeout, and the node keeps serving.
//! Well-formed requests with invalid content are tested in `hostile_clients`.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use platform::{BoxConn, Env, memory};
use ports::requests::limits;
use prost::Message as _;
use proto_api::v1::{
    ConversationStreamStart, ErrorReason, StreamConversationRequest, stream_conversation_request,
};
use server::dev::{DevCluster, DevOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_types::StatusExt;
use tower::{Service, ServiceExt};

use crate::engine::conversations::formed_with;
use crate::stubs::{RawClient, Stubs};

/// The HTTP/2 connection preface, followed by an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";
/// The longest time that an idle connection stays open: the handshake, a keepalive ping and the
/// wait for its response.
const IDLE_TIMEOUT: Duration = limits::SERVER_KEEPALIVE_INTERVAL
    .saturating_add(limits::SERVER_KEEPALIVE_WAIT)
    .saturating_add(limits::SERVER_HANDSHAKE_WAIT);
const SEND: &str = "/antiphon.api.v1.ConversationService/Send";
const ATTACH: &str = "/antiphon.api.v1.ConversationService/StreamConversation";
const WATCH: &str = "/antiphon.api.v1.SupervisorService/WatchRealtimeStats";

async fn start_cluster(env: &Env) -> DevCluster {
    let options = DevOptions {
        routing_config: Some(include_str!("../error_reasons/routing.toml").to_owned()),
        ..DevOptions::default()
    };
    formed_with(env, options).await
}

async fn dial(env: &Env, dev: &DevCluster) -> BoxConn {
    let api = dev.nodes()[0].addresses().api.to_string();
    env.network.dial(&api).await.unwrap()
}

/// Sends `bytes` on a new connection and reads until the node closes it.
async fn send_raw(env: &Env, dev: &DevCluster, bytes: &[u8]) -> Vec<u8> {
    let mut connection = dial(env, dev).await;
    // The node may close the connection during the write, which is also a valid response.
    let _ = connection.write_all(bytes).await;
    let mut received = Vec::new();
    let reading = connection.read_to_end(&mut received);
    let ended = timeout(IDLE_TIMEOUT + Duration::from_secs(1), reading).await;
    assert!(ended.is_ok(), "{:?} keeps the connection open", Bytes::copy_from_slice(bytes));
    received
}

/// Builds an HTTP/2 frame whose header declares `length`, regardless of the payload's actual size.
fn frame(length: u32, kind: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut frame = length.to_be_bytes()[1..].to_vec();
    frame.extend([kind, 0]);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

#[tokio::test(start_paused = true)]
async fn invalid_http2_is_answered_or_closed_and_node_keeps_serving() {
    let env = memory::env(72);
    let dev = start_cluster(&env).await;
    let after_preface = |more: Vec<u8>| [PREFACE, &more].concat();
    let mut inputs = vec![
        Vec::new(),
        vec![0xff; 4_096],
        b"GET / HTTP/1.0\r\n\r\n".to_vec(),
        PREFACE[..20].to_vec(),
        after_preface(vec![0xee; 64]),
        // A 16 MiB frame although the limit is 16 KiB, a truncated frame, and a frame on a stream
        // that was never opened.
        after_preface(frame(0x00ff_ffff, 0, 1, &[0; 100])),
        after_preface(frame(400, 1, 1, &[0x82; 7])),
        after_preface(frame(4, 0, 9, &[0; 4])),
        // Invalid HPACK headers, a window update of zero, and a SETTINGS frame with an invalid
        // length.
        after_preface(frame(6, 1, 1, &[0xff; 6])),
        after_preface(frame(4, 8, 0, &[0; 4])),
        after_preface(frame(5, 4, 0, &[0; 5])),
    ];
    for length in [1, 17, 300, 5_000] {
        let random = (0..length).map(|_| env.random.next_u64().to_le_bytes()[0]);
        inputs.push(random.collect());
        let random = (0..length).map(|_| env.random.next_u64().to_le_bytes()[0]);
        inputs.push(after_preface(random.collect()));
    }
    for input in inputs {
        send_raw(&env, &dev, &input).await;
    }
    Stubs::at(&env, &dev.nodes()[0]).await.open_conversation("ann").await;
    dev.shutdown().await;
}

/// Extracts the `ErrorReason` from a gRPC status.
fn reason(status: &Status) -> ErrorReason {
    let details = status.get_error_details();
    let info = details.error_info().unwrap_or_else(|| panic!("{status:?}"));
    let name = format!("ERROR_REASON_{}", info.reason);
    ErrorReason::from_str_name(&name).unwrap_or_else(|| panic!("{status:?}"))
}

/// Posts a raw body to a method. Returns the response headers, merged with the trailers, and the
/// body.
async fn post_raw(node: &Stubs, path: &str, kind: &str, body: &[u8]) -> (HeaderMap, Vec<u8>) {
    let request = Request::post(format!("http://node{path}"))
        .header("content-type", kind)
        .header("te", "trailers")
        .body(Body::new(Full::new(Bytes::copy_from_slice(body))))
        .unwrap();
    let mut channel = node.channel.clone();
    let answered = channel.ready().await.unwrap().call(request).await.unwrap();
    let (head, body) = answered.into_parts();
    let body = body.collect().await.unwrap();
    let mut headers = head.headers;
    headers.extend(body.trailers().cloned().unwrap_or_default());
    (headers, body.to_bytes().to_vec())
}

#[tokio::test(start_paused = true)]
async fn malformed_grpc_frames_and_messages_are_refused_with_reason() {
    use ErrorReason as R;
    let env = memory::env(73);
    let dev = start_cluster(&env).await;
    let mut node = Stubs::at(&env, &dev.nodes()[0]).await;
    let id = node.open_conversation("ann").await;
    let cases: [(&[u8], R); 7] = [
        (&[], R::MessageMalformed),
        (&[0, 0, 0, 0, 3, 0xff, 0xff, 0xff], R::MessageMalformed),
        // A truncated header, a truncated message, and an invalid flag.
        (&[0, 0, 0], R::MessageMalformed),
        (&[0, 0, 0, 0, 100, 10, 1, b'c'], R::MessageMalformed),
        (&[7, 0, 0, 0, 0], R::MessageMalformed),
        // The compressed flag is set, but no encoding was declared.
        (&[1, 0, 0, 0, 1, 0], R::MessageMalformed),
        (&[0, 0xff, 0xff, 0xff, 0xff], R::MessageTooLarge),
    ];
    for (body, expected) in cases {
        let (headers, _) = post_raw(&node, SEND, "application/grpc", body).await;
        let status = Status::from_header_map(&headers).unwrap();
        assert_eq!(reason(&status), expected, "{body:?}");
        assert_eq!(status.code(), Code::InvalidArgument, "{body:?}");
        let (headers, _) = post_raw(&node, WATCH, "application/grpc", body).await;
        let status = Status::from_header_map(&headers).unwrap();
        // An empty watch request is valid, but it must still be sent as a message. An empty body is
        // malformed.
        assert_eq!(reason(&status), expected, "{body:?}");
    }
    let begin = stream_conversation_request::Request::Start(ConversationStreamStart {
        conversation_id: id,
        cursor: 0,
        observe: true,
    });
    let request = Some(begin);
    let begin = StreamConversationRequest { request }.encode_to_vec();
    let raw = RawClient(node.channel.clone());
    for messages in [vec![vec![0xff; 9]], vec![begin, vec![0xff; 9]]] {
        let mut down = raw.stream(ATTACH, stream::iter(messages)).await.unwrap();
        let status = loop {
            match down.message().await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("the stream closed without an error"),
                Err(status) => break status,
            }
        };
        assert_eq!(reason(&status), R::StreamProtocol);
    }
    node.open_conversation("bob").await;
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn malformed_grpc_web_is_refused_with_reason() {
    let env = memory::env(74);
    let dev = start_cluster(&env).await;
    let mut node = Stubs::at(&env, &dev.nodes()[0]).await;
    let bodies: [(&str, &[u8]); 6] = [
        ("application/grpc-web+proto", &[]),
        ("application/grpc-web+proto", &[0xff; 300]),
        ("application/grpc-web+proto", &[0, 0, 0, 0, 100, 1]),
        ("application/grpc-web-text", b"!!!! this is no base64 !!!!"),
        ("application/grpc-web-text", b"AAAAAA"),
        ("application/grpc-web-text", b"//////////8="),
    ];
    for (kind, body) in bodies {
        let (headers, _) = post_raw(&node, SEND, kind, body).await;
        let status = Status::from_header_map(&headers).expect("the response has a gRPC status");
        assert_eq!(status.code(), Code::InvalidArgument, "{kind} {body:?}");
        let bad = [ErrorReason::MessageMalformed, ErrorReason::MessageTooLarge];
        assert!(bad.contains(&reason(&status)), "{kind} {body:?}: {status:?}");
    }
    node.open_conversation("ann").await;
    dev.shutdown().await;
}
