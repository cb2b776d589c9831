//! Connect errors.
//!
//! Besides the protocol's `code`, `message` and `details`, an error has `reason`, `metadata`,
//! `retryAfterMs` and `customerText` at its top level, so that a script needs no protobuf decoder.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::Message as _;
use requests::errors::{CUSTOMER_TEXT_KEY, REASON_HEADER};
use serde_json::{Value, json};
use tonic::codegen::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use tonic::codegen::http::{HeaderValue, StatusCode};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::{JSON, Response, response};

/// Returns the Connect name and the HTTP status of a gRPC code.
fn translate(code: Code) -> (&'static str, u16) {
    match code {
        Code::Cancelled => ("canceled", 499),
        Code::Ok | Code::Unknown => ("unknown", 500),
        Code::InvalidArgument => ("invalid_argument", 400),
        Code::DeadlineExceeded => ("deadline_exceeded", 504),
        Code::NotFound => ("not_found", 404),
        Code::AlreadyExists => ("already_exists", 409),
        Code::PermissionDenied => ("permission_denied", 403),
        Code::ResourceExhausted => ("resource_exhausted", 429),
        Code::FailedPrecondition => ("failed_precondition", 400),
        Code::Aborted => ("aborted", 409),
        Code::OutOfRange => ("out_of_range", 400),
        Code::Unimplemented => ("unimplemented", 501),
        Code::Internal => ("internal", 500),
        Code::Unavailable => ("unavailable", 503),
        Code::DataLoss => ("data_loss", 500),
        Code::Unauthenticated => ("unauthenticated", 401),
    }
}

fn retry_after_ms(failed: &Status) -> Option<u64> {
    u64::try_from(failed.get_details_retry_info()?.retry_delay?.as_millis()).ok()
}

fn to_json(failed: &Status) -> Value {
    let mut error = json!({"code": translate(failed.code()).0, "message": failed.message()});
    if let Some(info) = failed.get_details_error_info() {
        error["reason"] = json!(info.reason);
        if let Some(text) = info.metadata.get(CUSTOMER_TEXT_KEY) {
            error["customerText"] = json!(text);
        }
        error["metadata"] = json!(info.metadata);
    }
    if let Some(delay) = retry_after_ms(failed) {
        error["retryAfterMs"] = json!(delay);
    }
    let details = tonic_types::pb::Status::decode(failed.details()).unwrap_or_default().details;
    let detail = |any: &prost_types::Any| json!({"type": any.type_url.rsplit('/').next(), "value": STANDARD_NO_PAD.encode(&any.value)});
    error["details"] = details.iter().map(detail).collect();
    error
}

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
