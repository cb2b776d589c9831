//! Compresses the responses to unary reads.
//!
//! The size of a compressed response can reveal a secret that appears beside an attacker's text
//! (BREACH). Only writes and the packages in [`WITH_SECRETS`] return lasting credentials, so their
//! responses are never compressed. Neither are streams, whose messages must not wait in a buffer.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::BodyExt as _;
use prost_reflect::MethodDescriptor;
use prost_types::method_options::IdempotencyLevel;
use tonic::codegen::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use tonic::codegen::http::{HeaderMap, HeaderValue};

use super::Response;

/// A smaller response fits one packet anyway.
const BYTES_MIN: usize = 1_200;
const WITH_SECRETS: [&str; 4] =
    ["antiphon.auth.v1", "antiphon.keys.v1", "antiphon.voice.v1", "antiphon.webhooks.v1"];

/// Returns true if the response to a call of `method` with these headers may be compressed.
pub(super) fn is_allowed(method: &MethodDescriptor, request: &HeaderMap) -> bool {
    let options = method.method_descriptor_proto().options.as_ref();
    let level = options.map(prost_types::MethodOptions::idempotency_level);
    let accepted = request.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    level == Some(IdempotencyLevel::NoSideEffects)
        && !WITH_SECRETS.contains(&method.parent_service().package_name())
        && accepted.is_some_and(|list| list.split(',').any(|coding| coding.trim() == "gzip"))
}

/// Compresses a unary response if it is large enough. Its body is already in memory.
pub(super) async fn apply(response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    let plain = body.collect().await.unwrap_or_default().to_bytes();
    if plain.len() >= BYTES_MIN
        && let Ok(compressed) = gzip(&plain)
    {
        parts.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        return Response::from_parts(parts, compressed.into());
    }
    Response::from_parts(parts, plain.into())
}

fn gzip(data: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(data)?;
    encoder.finish()
}
