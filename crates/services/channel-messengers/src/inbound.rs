//! Checks and conversions that all adapters apply to inbound data.

use bytes::Bytes;
use channel_adapter::{
    DeliveryReport, DeliveryStatus, Event, FileContent, InboundFile, InboundMessage, Rejected,
    Webhook,
};
use serde_json::Value;

/// The most events in one webhook request.
const EVENTS_MAX: usize = 1_000;
/// The longest message ID or customer address.
const ID_BYTES_MAX: usize = 256;
const REASON_CHARS_MAX: usize = 200;
/// A Unix time in seconds that is too far in the future to be real.
const IMPLAUSIBLE_S: u64 = 100_000_000_000;

/// Returns a JSON string or number as text, and an empty string for any other value.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

/// Returns the items of a JSON array, and none for any other value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Converts Unix seconds to milliseconds. Returns 0 if the text is not a plausible time.
pub(crate) fn seconds_to_ms(seconds: &str) -> u64 {
    let seconds = seconds.parse().ok().filter(|s: &u64| *s < IMPLAUSIBLE_S);
    seconds.unwrap_or(0) * 1_000
}

/// Shortens a provider's explanation to one bounded line.
pub(crate) fn one_line(reason: &str) -> String {
    let printable = reason.chars().filter(|character| !character.is_control());
    printable.take(REASON_CHARS_MAX).collect()
}

/// Describes content that has no form in a transcript, such as `[Location] 52.5, 13.4`.
pub(crate) fn describe(kind: &str, details: &[&str]) -> String {
    let details = details.iter().copied().filter(|detail| !detail.is_empty());
    let line = format!("[{kind}] {}", Vec::from_iter(details).join(", "));
    line.trim_end().to_owned()
}

/// Returns a file that the provider keeps under `reference`.
pub(crate) fn remote_file(name: &str, default_name: &str, reference: String) -> InboundFile {
    InboundFile {
        name: if name.is_empty() { default_name } else { name }.to_owned(),
        content: FileContent::Remote(reference),
    }
}

/// Returns the event for a message, or rejects `raw` if the message is incomplete.
pub(crate) fn message_event(message: InboundMessage, raw: &[u8]) -> Event {
    let reason = if !is_id(&message.provider_id) {
        "the message has no valid ID"
    } else if !is_id(&message.sender) {
        "the message has no valid sender"
    } else if message.text.is_empty() && message.files.is_empty() {
        "the message has no text and no file"
    } else {
        return Event::Message(message);
    };
    rejected(&message.sender, reason, raw)
}

/// Returns the event for a delivery report, or rejects `raw` if the report names no message.
pub(crate) fn report_event(provider_id: String, status: DeliveryStatus, raw: &[u8]) -> Event {
    if !is_id(&provider_id) {
        return rejected("", "the delivery report has no valid ID", raw);
    }
    Event::Report(DeliveryReport { provider_id, status })
}

/// Returns true if `text` can be a message's ID or a customer's address.
pub(crate) fn is_id(text: &str) -> bool {
    (1..=ID_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// Returns the event that keeps unusable data for an admin.
pub(crate) fn rejected(sender: &str, reason: &str, raw: &[u8]) -> Event {
    Event::Rejected(Rejected {
        sender: one_line(sender),
        reason: reason.to_owned(),
        raw: Bytes::copy_from_slice(raw),
        size_bytes: raw.len() as u64,
    })
}

/// Converts the items of a batch, which are `None` if `body` is not a batch.
pub(crate) fn batch<T>(
    items: Option<Vec<T>>,
    body: &[u8],
    convert: impl FnMut(T) -> Option<Event>,
) -> Webhook {
    let events = match items {
        None => vec![rejected("", "the body is not a JSON batch of events", body)],
        Some(items) if items.len() > EVENTS_MAX => {
            vec![rejected("", "the batch has more than 1,000 events", body)]
        }
        Some(items) => items.into_iter().filter_map(convert).collect(),
    };
    Webhook { events, ..Webhook::default() }
}
