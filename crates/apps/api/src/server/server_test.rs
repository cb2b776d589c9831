//! Tests for the routes of a node's API listener.

use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use grpc::api::v1::conversation_service_client::ConversationServiceClient;
use ports::requests::{PUBLIC_PACKAGE, limits};
use prost::Message as _;
use proto_api::v1::{CheckRoutingConfigRequest, OpenRequest, SendRequest};
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request, StatusCode, Version, request};
use tonic::{Code, Status};
use tonic_types::StatusExt;
use tower::Service;

use super::*;
use crate::edge::fake;

#[test]
fn reflection_exposes_only_the_public_package_and_error_details() {
    let schema = reflection::public_schema(&[&proto_api::v1::SCHEMA]).expect("compiled in");
    let services: Vec<_> = schema
        .file
        .iter()
        .flat_map(|file| &file.service)
        .map(|service| service.name().to_owned())
        .collect();
    assert_eq!(services.len(), 4, "{services:?}");
    assert!(
        schema
            .file
            .iter()
            .all(|file| file.package() == PUBLIC_PACKAGE || file.package().starts_with("google."))
    );
    let mut messages = schema.file.iter().flat_map(|file| &file.message_type);
    assert!(messages.any(|message| message.name() == "ErrorInfo"));
    let names: Vec<_> = schema.file.iter().map(|file| file.name().to_owned()).collect();
    for file in &schema.file {
        for needed in &file.dependency {
            assert!(names.contains(needed), "{} needs {needed}", file.name());
        }
    }
}

/// The only allowed origin.
const ALLOWED_ORIGIN: &str = "https://desk.example";

/// Returns a node's routes, which can be called without a network.
async fn node() -> Routes {
    let (edge, _fake) = fake::edge();
    open_access::admin_routes(&edge, &[ALLOWED_ORIGIN.to_owned()]).await
}

/// Returns the status code, reason and `limitBytes` metadata of a refusal.
fn refused<T: std::fmt::Debug>(answer: Result<T, Status>) -> (Code, String, String) {
    let status = answer.expect_err("too large");
    let details = status.get_error_details();
    let info = details.error_info().expect("an ErrorInfo").clone();
    let limit = info.metadata.get("limitBytes").cloned().unwrap_or_default();
    (status.code(), info.reason, limit)
}

fn too_large(limit: usize) -> (Code, String, String) {
    let reason = "MESSAGE_TOO_LARGE".to_owned();
    (Code::InvalidArgument, reason, limit.to_string())
}

#[tokio::test]
async fn oversized_request_is_refused_with_reason_and_limit() {
    let mut client = ConversationServiceClient::new(node().await);
    let text = "x".repeat(limits::RECEIVE_BYTES_MAX);
    let send = SendRequest { text: text.clone(), ..SendRequest::default() };
    let expected = too_large(limits::RECEIVE_BYTES_MAX);
    assert_eq!(refused(client.send(send).await), expected);
    let open = OpenRequest { text, ..OpenRequest::default() };
    assert_eq!(refused(client.open(open).await), expected);
}

#[tokio::test]
async fn size_refusal_reports_the_real_size() {
    let mut client = ConversationServiceClient::new(node().await);
    let send = |bytes| SendRequest {
        conversation_id: "c1-7".into(),
        request_id: "r1".into(),
        text: "x".repeat(bytes),
        ..SendRequest::default()
    };
    let undecoded = send(2_000_000).encoded_len();
    for (text_bytes, bytes, limit) in [
        (300_000, 300_000, limits::TEXT_BYTES_MAX),
        (2_000_000, undecoded, limits::RECEIVE_BYTES_MAX),
    ] {
        let status = client.send(send(text_bytes)).await.expect_err("too large");
        let info = status.get_details_error_info().expect("an ErrorInfo");
        assert_eq!(info.metadata["bytes"], bytes.to_string());
        assert_eq!(info.metadata["limitBytes"], limit.to_string());
        assert!(status.message().contains("65536"), "{status:?}");
    }
}

#[tokio::test]
async fn routing_config_has_a_larger_size_limit() {
    let mut client = ClusterServiceClient::new(node().await);
    let check_request =
        CheckRoutingConfigRequest { toml: "x".repeat(limits::RECEIVE_CLUSTER_BYTES_MAX) };
    let expected = too_large(limits::RECEIVE_CLUSTER_BYTES_MAX);
    assert_eq!(refused(client.check_routing_config(check_request).await), expected);
}

/// Sends a request with an empty gRPC message and returns the HTTP status and headers.
async fn http_call(request: request::Builder) -> (StatusCode, HeaderMap) {
    let body = Body::new("\0\0\0\0\0".to_owned());
    let answer = node().await.call(request.body(body).expect("a request"));
    let (head, _) = answer.await.expect("an answer").into_parts();
    (head.status, head.headers)
}

fn drain_request(content_type: &str) -> request::Builder {
    Request::post("/antiphon.api.v1.ClusterService/Drain")
        .version(Version::HTTP_2)
        .header("content-type", content_type)
        .header("te", "trailers")
}

#[tokio::test]
async fn only_allowed_origins_can_call() {
    let preflight = Request::options("/antiphon.api.v1.ClusterService/Drain")
        .header("access-control-request-method", "POST")
        .header("access-control-request-headers", "authorization,content-type,x-grpc-web");
    let (status, headers) = http_call(preflight.header("origin", ALLOWED_ORIGIN)).await;
    assert_eq!(status, StatusCode::OK);
    assert_eq!(headers["access-control-allow-origin"], ALLOWED_ORIGIN);
    assert_eq!(headers["access-control-allow-methods"], "GET,POST,PUT");
    assert_eq!(headers["access-control-allow-headers"], "authorization,content-type,x-grpc-web");
    let (status, headers) =
        http_call(drain_request("application/grpc-web").header("origin", ALLOWED_ORIGIN)).await;
    assert_eq!((status, headers["grpc-status"].as_bytes()), (StatusCode::OK, &b"3"[..]));
    let exposed = "x-request-id,antiphon-session,antiphon-reason,antiphon-customer-text-bin,\
                   retry-after,grpc-status,grpc-message,grpc-status-details-bin";
    assert_eq!(headers["access-control-expose-headers"], exposed);
    // A page that uses DNS rebinding sends its own name as the origin, and a `text/plain` body
    // needs no preflight. Both must be rejected.
    for origin in ["http://desk.example", "http://hostile.example:7400", "null"] {
        for kind in ["application/grpc-web", "application/grpc", "text/plain"] {
            let (status, headers) = http_call(drain_request(kind).header("origin", origin)).await;
            assert_eq!(status, StatusCode::FORBIDDEN, "{origin} {kind}");
            assert!(!headers.contains_key("access-control-allow-origin"));
        }
    }
}

#[tokio::test]
async fn request_without_origin_gets_no_cors_headers() {
    let (status, headers) = http_call(drain_request("application/grpc")).await;
    assert_eq!((status, headers["grpc-status"].as_bytes()), (StatusCode::OK, &b"3"[..]));
    let is_cors_header = |name: &str| name.starts_with("access-control") || name == "vary";
    assert!(!headers.keys().any(|name| is_cors_header(name.as_str())), "{headers:?}");
}

#[tokio::test]
async fn readyz_fails_unless_the_node_is_ready() {
    let health = Health::new().await;
    let status = async || readyz(State(health.clone())).await.into_response().status();
    assert_eq!(status().await, StatusCode::SERVICE_UNAVAILABLE);
    health.set_ready(true).await;
    assert_eq!(status().await, StatusCode::OK);
}
