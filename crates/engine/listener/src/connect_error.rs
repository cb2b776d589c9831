//! Errors in the JSON form of the Connect protocol.
//!
//! Besides the protocol's `code`, `message` and `details`, an error has `reason`, `metadata`,
//! `retryAfterMs` and `customerText` at its top level, so that a script needs no protobuf decoder.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ports::requests::errors::CUSTOMER_TEXT_KEY;
use prost::Message as _;
use serde_json::{Value, json};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Returns the Connect name and the HTTP status of a gRPC code.
pub fn translate(code: Code) -> (&'static str, u16) {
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

/// Returns how long the client should wait before it retries, if the error says so.
pub fn retry_after_ms(failed: &Status) -> Option<u64> {
    u64::try_from(failed.get_details_retry_info()?.retry_delay?.as_millis()).ok()
}

/// Returns the body of an error.
pub fn to_json(failed: &Status) -> Value {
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
    let details = details.iter().map(|any| {
        json!({"type": any.type_url.rsplit('/').next(), "value": STANDARD_NO_PAD.encode(&any.value)})
    });
    error["details"] = details.collect();
    error
}
