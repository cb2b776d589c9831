//! Stateless validation of customer requests. Agent actions are validated in `actions`.

use proto_api::v1::{
    CloseRequest, ErrorReason, OpenRequest, PostNoticeRequest, RateRequest, Refusal, SendRequest,
};
use types::ids::{NOTICE_BYTES_MAX, THREAD_BYTES_MAX};
use types::routing_config::BUILT_IN_ATTRIBUTES;
use types::text::normalize_tag;

use super::{
    customer_id, max_bytes, max_entries, message, name, name_or_empty, request_id, text,
    text_or_empty,
};
use crate::requests::errors::{RefusalExt, field_invalid, refusal};
use crate::requests::limits;

/// Validates a request to open a conversation.
pub fn open(request: &OpenRequest) -> Result<(), Refusal> {
    request_id(&request.request_id)?;
    name("account", &request.account)?;
    customer_id(&request.customer)?;
    max_bytes("thread", &request.thread, THREAD_BYTES_MAX)?;
    if !request.thread.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return Err(field_invalid("thread", "must have only printable ASCII characters"));
    }
    max_bytes("display_name", &request.display_name, limits::SHORT_BYTES_MAX)?;
    name_or_empty("queue", &request.queue)?;
    name_or_empty("agent", &request.agent)?;
    name_or_empty("language", &request.language)?;
    name_or_empty("device_id", &request.device_id)?;
    name_or_empty("time_zone", &request.time_zone)?;
    max_entries("topics", request.topics.len(), limits::TOPICS_MAX)?;
    for topic in &request.topics {
        name("topics", topic)?;
    }
    max_entries("attributes", request.attributes.len(), limits::ATTRIBUTES_MAX)?;
    for attribute in &request.attributes {
        name("attributes", &attribute.name)?;
        name("attributes", &attribute.value)?;
        if BUILT_IN_ATTRIBUTES.contains(&normalize_tag(&attribute.name).as_str()) {
            let problem = format!(
                "must not include {:?}: the name is reserved and the server sets its value",
                attribute.name
            );
            return Err(field_invalid("attributes", problem));
        }
    }
    if request.attachments.is_empty() {
        text_or_empty(&request.text)
    } else {
        message(&request.text, &request.attachments)
    }
}

/// Validates a customer message, except for its conversation ID.
pub fn send(request: &SendRequest) -> Result<(), Refusal> {
    request_id(&request.request_id)?;
    name_or_empty("device_id", &request.device_id)?;
    message(&request.text, &request.attachments)
}

/// Validates a system notice, except for its conversation ID.
pub fn post_notice(request: &PostNoticeRequest) -> Result<(), Refusal> {
    request_id(&request.request_id)?;
    max_bytes("text", &request.text, NOTICE_BYTES_MAX)?;
    text(&request.text)
}

/// Validates a customer's request to close a conversation, except for its conversation ID.
pub fn close(request: &CloseRequest) -> Result<(), Refusal> {
    request_id(&request.request_id)?;
    max_bytes("reason", &request.reason, limits::CLOSE_REASON_BYTES_MAX)
}

/// Validates a customer's rating, except for its conversation ID.
pub fn rate(request: &RateRequest) -> Result<(), Refusal> {
    request_id(&request.request_id)?;
    max_bytes("comment", &request.comment, limits::COMMENT_BYTES_MAX)?;
    if (1..=5).contains(&request.score) {
        return Ok(());
    }
    let message = format!("score must be between 1 and 5, but is {}", request.score);
    Err(refusal(ErrorReason::ScoreOutOfRange, message).with("score", request.score))
}
