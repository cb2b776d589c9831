//! Compares the messages that a replay sent with the transcript that it read back.
//!
//! Author, text and order must match exactly, and each message must have the sequence number from
//! its acknowledgment. Each mismatch is reported as one line. The parent module reads the
//! transcripts.

use cli_services::support::dialogue::Speaker;
use client::api::{self, author, transcript_item};

/// A message that was sent and acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentMessage {
    /// Whether the customer or the agent sent the message.
    pub from: Speaker,
    /// The sender: a customer's ID or an agent's name.
    pub name: String,
    /// The message text.
    pub text: String,
    /// The request ID that the message was sent with.
    pub request_id: String,
    /// The sequence number from the acknowledgment.
    pub sequence: u64,
}

/// Maximum characters of message text to show in a mismatch.
const MAX_SHOWN_CHARS: usize = 60;

/// Returns a description of every difference between the `sent` messages and the transcript
/// `items`.
pub fn differences(sent: &[SentMessage], items: &[api::TranscriptItem]) -> Vec<String> {
    let mut found = Vec::new();
    let messages: Vec<(u64, &api::Message)> = items.iter().filter_map(message_of).collect();
    for (at, (sent, (sequence, message))) in sent.iter().zip(&messages).enumerate() {
        let turn = at + 1;
        compare(turn, sent, message, &mut found);
        if sent.sequence != *sequence {
            found.push(format!(
                "turn {turn}: acknowledged as item {}, but stored as item {sequence}",
                sent.sequence
            ));
        }
        if sent.request_id != message.request_id {
            found.push(format!("turn {turn}: stored under a different request ID"));
        }
    }
    for missing in sent.iter().skip(messages.len()) {
        found.push(format!("missing: \"{}\"", truncate(&missing.text)));
    }
    for (sequence, extra) in messages.iter().skip(sent.len()) {
        found.push(format!("unexpected item {sequence}: \"{}\"", truncate(&extra.text)));
    }
    found
}

fn message_of(item: &api::TranscriptItem) -> Option<(u64, &api::Message)> {
    match &item.content {
        Some(transcript_item::Content::Message(message)) => Some((item.sequence, message)),
        Some(transcript_item::Content::Change(_)) | None => None,
    }
}

fn compare(turn: usize, sent: &SentMessage, message: &api::Message, found: &mut Vec<String>) {
    let author = message.author.clone().unwrap_or_default();
    let kind = match sent.from {
        Speaker::Customer => author::Kind::Customer,
        Speaker::Agent => author::Kind::Agent,
    };
    if author.kind() != kind || author.name != sent.name {
        found.push(format!(
            "turn {turn}: sent by {kind:?} {}, but attributed to {:?} {}",
            sent.name,
            author.kind(),
            author.name
        ));
    }
    if message.text != sent.text {
        found.push(format!(
            "turn {turn}: sent \"{}\", but read back \"{}\"",
            truncate(&sent.text),
            truncate(&message.text)
        ));
    }
}

fn truncate(text: &str) -> String {
    match text.char_indices().nth(MAX_SHOWN_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(from: Speaker, name: &str, text: &str, sequence: u64) -> SentMessage {
        SentMessage {
            from,
            name: name.to_owned(),
            text: text.to_owned(),
            request_id: format!("r{sequence}"),
            sequence,
        }
    }

    fn item_of(sent: &SentMessage) -> api::TranscriptItem {
        let kind = match sent.from {
            Speaker::Customer => author::Kind::Customer,
            Speaker::Agent => author::Kind::Agent,
        };
        api::TranscriptItem {
            sequence: sent.sequence,
            content: Some(transcript_item::Content::Message(api::Message {
                request_id: sent.request_id.clone(),
                author: Some(api::Author {
                    kind: kind.into(),
                    name: sent.name.clone(),
                    ..Default::default()
                }),
                text: sent.text.clone(),
                ..Default::default()
            })),
            ..Default::default()
        }
    }

    fn two_messages() -> Vec<SentMessage> {
        vec![sent(Speaker::Customer, "ann", "one", 2), sent(Speaker::Agent, "bob", "two", 4)]
    }

    #[test]
    fn matching_transcript_has_no_differences() {
        let items: Vec<api::TranscriptItem> = two_messages().iter().map(item_of).collect();
        assert_eq!(differences(&two_messages(), &items), Vec::<String>::new());
    }

    #[test]
    fn detects_missing_and_duplicate_messages() {
        let one = [item_of(&two_messages()[0])];
        assert_eq!(differences(&two_messages(), &one), ["missing: \"two\""]);
        let mut items: Vec<api::TranscriptItem> = two_messages().iter().map(item_of).collect();
        items.push(item_of(&sent(Speaker::Agent, "bob", "two", 5)));
        assert_eq!(differences(&two_messages(), &items), ["unexpected item 5: \"two\""]);
    }

    #[test]
    fn detects_changed_text_author_and_sequence() {
        let mut other = two_messages();
        other[0].text = "three".to_owned();
        other[1].name = "eve".to_owned();
        other[1].sequence = 5;
        let items: Vec<api::TranscriptItem> = other.iter().map(item_of).collect();
        let found = differences(&two_messages(), &items);
        assert_eq!(found[0], "turn 1: sent \"one\", but read back \"three\"");
        assert_eq!(found[1], "turn 2: sent by Agent bob, but attributed to Agent eve");
        assert_eq!(found[2], "turn 2: acknowledged as item 4, but stored as item 5");
    }
}
