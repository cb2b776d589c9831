//! The responses to failed Connect calls.

use listener::connect_error::{retry_after_ms, to_json, translate};
use ports::requests::errors::REASON_HEADER;
use serde_json::json;
use tonic::codegen::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use tonic::codegen::http::{HeaderValue, StatusCode};
use tonic::{Code, Status};

use super::{JSON, Response, response};

/// Returns the response for a failed unary call.
pub(super) fn unary(failed: &Status) -> Response {
    let mut response = response(JSON, to_json(failed).to_string());
    *response.status_mut() = StatusCode::from_u16(translate(failed.code()).1).unwrap_or_default();
    let headers = response.headers_mut();
    if let Some(reason) = failed.metadata().as_ref().get(REASON_HEADER) {
        headers.insert(REASON_HEADER, reason.clone());
    }
    if let Some(delay) = retry_after_ms(failed) {
        headers.insert(RETRY_AFTER, delay.div_ceil(1_000).into());
    }
    if failed.code() == Code::Unauthenticated {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Returns the response for a request that is not a call to any RPC.
pub(super) fn protocol_error(status: StatusCode, message: &str) -> Response {
    let mut response = unary(&Status::unimplemented(message));
    *response.status_mut() = status;
    response
}

/// Returns the last message of a stream.
pub(super) fn end_of_stream(failed: Option<&Status>) -> Vec<u8> {
    let end = failed.map_or_else(|| json!({}), |failed| json!({"error": to_json(failed)}));
    end.to_string().into_bytes()
}
