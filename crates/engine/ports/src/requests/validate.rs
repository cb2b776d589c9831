//! Stateless request validation.
//!
//! These checks are cheap. A request that passes has IDs that parse and fields within their limits.
//! The ACD checks whether the things that the IDs refer to exist.

mod actions;
mod customer;
pub mod supervisor;
#[cfg(test)]
mod validate_test;

use proto_api::v1::{Attachment, Refusal};
use types::ids::{
    ATTACHMENTS_MAX, CUSTOMER_BYTES_MAX, ConversationId, IdError, OfferId, RequestId,
};
use types::text::is_blank;

use crate::requests::errors::{
    RefusalExt, conversation_not_found, field_invalid, message_empty, message_too_large,
    offer_not_found,
};
use crate::requests::{CONTROL_GROUP, limits};

pub use actions::{action, action_fields, target_cell, unary_action};
pub use customer::{close, open, post_notice, rate, send};

/// Maximum length in bytes of an attachment's name or media type.
const FILE_LABEL_BYTES_MAX: usize = 255;

/// Validates that a request ID is present, within the length limit, and printable ASCII without
/// spaces.
pub fn request_id(text: &str) -> Result<(), Refusal> {
    max_bytes("request_id", text, types::ids::REQUEST_ID_BYTES_MAX)?;
    let error = if text.is_empty() {
        Some(IdError::Empty)
    } else if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        Some(IdError::BadCharacter)
    } else {
        None
    };
    error.map_or(Ok(()), |error| Err(field_invalid("request_id", error)))
}

/// Parses a request ID.
pub fn parse_request_id(text: &str) -> Result<RequestId, Refusal> {
    RequestId::new(text).map_err(|error| field_invalid("request_id", error))
}

/// Parses a conversation ID.
///
/// An ID in the control group is refused as not found. The control group has no conversations, and
/// the request would otherwise be routed there, where no cell could report the ID as unknown.
pub fn conversation(text: &str) -> Result<ConversationId, Refusal> {
    let id: ConversationId =
        text.parse().map_err(|error: IdError| field_invalid("conversation_id", error))?;
    if id.cell.0 == CONTROL_GROUP {
        return Err(conversation_not_found(id));
    }
    Ok(id)
}

/// Parses an offer ID, which includes the number of its cell. An ID that names the control group
/// instead is refused as not found.
pub fn offer(text: &str) -> Result<OfferId, Refusal> {
    let id: OfferId = text.parse().map_err(|error: IdError| field_invalid("offer_id", error))?;
    if id.cell.0 == CONTROL_GROUP {
        return Err(offer_not_found(id));
    }
    Ok(id)
}

/// Validates a name: at most 128 bytes, not blank, and without control characters.
pub fn name(field: &'static str, text: &str) -> Result<(), Refusal> {
    identifier(field, text, limits::SHORT_BYTES_MAX)
}

/// Validates a name that may be omitted.
pub fn name_or_empty(field: &'static str, text: &str) -> Result<(), Refusal> {
    match text {
        "" => Ok(()),
        text => name(field, text),
    }
}

/// Validates a customer ID: at most 254 bytes, not blank, and without control characters.
pub fn customer_id(text: &str) -> Result<(), Refusal> {
    identifier("customer", text, CUSTOMER_BYTES_MAX)
}

fn identifier(field: &'static str, text: &str, limit: usize) -> Result<(), Refusal> {
    max_bytes(field, text, limit)?;
    if text.chars().any(char::is_control) {
        Err(field_invalid(field, IdError::BadCharacter))
    } else if is_blank(text) {
        Err(field_invalid(field, IdError::Empty))
    } else {
        Ok(())
    }
}

/// Validates that a required number is set. Protobuf decodes a missing number as 0.
fn required(field: &'static str, value: u64) -> Result<(), Refusal> {
    match value {
        0 => Err(field_invalid(field, "is required")),
        _ => Ok(()),
    }
}

/// Validates that a list with `entries` entries has at most `limit`.
fn max_entries(field: &'static str, entries: usize, limit: usize) -> Result<(), Refusal> {
    if entries <= limit {
        return Ok(());
    }
    let problem = format!("must have at most {limit} entries");
    Err(field_invalid(field, problem).with("limit", limit).with("entries", entries))
}

/// Validates that `text` has at most `limit` bytes.
pub fn max_bytes(field: &'static str, text: &str, limit: usize) -> Result<(), Refusal> {
    if text.len() <= limit {
        return Ok(());
    }
    Err(field_invalid(field, IdError::TooLong { limit })
        .with("limit", limit)
        .with("bytes", text.len()))
}

/// Validates message text: at most 64 KiB, with at least one visible character.
pub fn text(text: &str) -> Result<(), Refusal> {
    if text.len() > limits::TEXT_BYTES_MAX {
        Err(message_too_large(text.len(), limits::TEXT_BYTES_MAX))
    } else if is_blank(text) {
        Err(message_empty())
    } else {
        Ok(())
    }
}

/// Validates the content of a message. With a file, the text may be blank. The files are not looked
/// up.
pub fn message(content: &str, attachments: &[Attachment]) -> Result<(), Refusal> {
    max_entries("attachments", attachments.len(), ATTACHMENTS_MAX)?;
    attachments.iter().try_for_each(attachment)?;
    if !attachments.is_empty() && content.len() <= limits::TEXT_BYTES_MAX {
        return Ok(());
    }
    text(content)
}

fn attachment(file: &Attachment) -> Result<(), Refusal> {
    let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if file.id.len() != 64 || !file.id.bytes().all(is_hex) {
        return Err(field_invalid("attachments.id", "must be 64 lowercase hexadecimal digits"));
    }
    for (field, label) in
        [("attachments.name", &file.name), ("attachments.content_type", &file.content_type)]
    {
        max_bytes(field, label, FILE_LABEL_BYTES_MAX)?;
        if label.chars().any(char::is_control) {
            return Err(field_invalid(field, IdError::BadCharacter));
        }
    }
    Ok(())
}

/// Validates message text that may be omitted. Text that is present must not be blank.
pub fn text_or_empty(optional: &str) -> Result<(), Refusal> {
    match optional {
        "" => Ok(()),
        present => text(present),
    }
}
