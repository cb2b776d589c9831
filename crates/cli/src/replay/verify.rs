//! Compares the messages that a replay sent with the transcript that it read back.
//!
//! Author, text and order must match exactly, and each message must have the sequence number from
//! its acknowledgment. Each mismatch is reported as one line. The parent module reads the
//! transcripts.

use client::api::{self, author, item};

use super::dialogue::Side;

/// A message that was sent and acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    /// Whether the customer or the agent sent the message.
    pub from: Side,
    /// The sender: a customer key or an agent name.
    pub name: String,
    /// The message text.
    pub text: String,
    /// The request ID that the message was sent with.
    pub request_id: String,
    /// The sequence number from the acknowledgment.
    pub sequence: u64,
}

/// Maximum characters of message text to show in a mismatch.
const SHOWN_CHARS: usize = 60;

/// Returns a description of every difference between the `sent` messages and the transcript
/// `items`.
pub fn differences(said: &[Said], items: &[api::Item]) -> Vec<String> {
    let mut found = Vec::new();
    let messages: Vec<(u64, &api::Message)> = items.iter().filter_map(message_of).collect();
    for (at, (said, (sequence, message))) in said.iter().zip(&messages).enumerate() {
        let turn = at + 1;
        compare(turn, said, message, &mut found);
        if said.sequence != *sequence {
            found.push(format!(
                "turn {turn}: acknowledged as item {}, but stored as item {sequence}",
                said.sequence
            ));
        }
        if said.request_id != message.request_id {
            found.push(format!("turn {turn}: stored under a different request ID"));
        }
    }
    for missing in said.iter().skip(messages.len()) {
        found.push(format!("missing: \"{}\"", cut(&missing.text)));
    }
    for (sequence, more) in messages.iter().skip(said.len()) {
        found.push(format!(
            "unexpected item {sequence}: \"{}\"",
            cut(&more.text)
        ));
    }
    found
}

fn message_of(item: &api::Item) -> Option<(u64, &api::Message)> {
    match &item.content {
        Some(item::Content::Message(message)) => Some((item.sequence, message)),
        Some(item::Content::Change(_)) | None => None,
    }
}

fn compare(turn: usize, said: &Said, message: &api::Message, found: &mut Vec<String>) {
    let author = message.author.clone().unwrap_or_default();
    let kind = match said.from {
        Side::Customer => author::Kind::Customer,
        Side::Agent => author::Kind::Agent,
    };
    if author.kind() != kind || author.name != said.name {
        found.push(format!(
            "turn {turn}: sent by {kind:?} {}, but attributed to {:?} {}",
            said.name,
            author.kind(),
            author.name
        ));
    }
    if message.text != said.text {
        found.push(format!(
            "turn {turn}: sent \"{}\", but read back \"{}\"",
            cut(&said.text),
            cut(&message.text)
        ));
    }
}

fn cut(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(from: Side, name: &str, text: &str, sequence: u64) -> Said {
        Said {
            from,
            name: name.to_owned(),
            text: text.to_owned(),
            request_id: format!("r{sequence}"),
            sequence,
        }
    }

    fn item_of(said: &Said) -> api::Item {
        let kind = match said.from {
            Side::Customer => author::Kind::Customer,
            Side::Agent => author::Kind::Agent,
        };
        api::Item {
            sequence: said.sequence,
            content: Some(item::Content::Message(api::Message {
                request_id: said.request_id.clone(),
                author: Some(api::Author {
                    kind: kind.into(),
                    name: said.name.clone(),
                    ..Default::default()
                }),
                text: said.text.clone(),
                ..Default::default()
            })),
            ..Default::default()
        }
    }

    fn two() -> Vec<Said> {
        vec![
            said(Side::Customer, "ann", "one", 2),
            said(Side::Agent, "bob", "two", 4),
        ]
    }

    #[test]
    fn matching_transcript_has_no_differences() {
        let items: Vec<api::Item> = two().iter().map(item_of).collect();
        assert_eq!(differences(&two(), &items), Vec::<String>::new());
    }

    #[test]
    fn detects_missing_and_duplicate_messages() {
        let one = [item_of(&two()[0])];
        assert_eq!(differences(&two(), &one), ["missing: \"two\""]);
        let mut items: Vec<api::Item> = two().iter().map(item_of).collect();
        items.push(item_of(&said(Side::Agent, "bob", "two", 5)));
        assert_eq!(
            differences(&two(), &items),
            ["unexpected item 5: \"two\""]
        );
    }

    #[test]
    fn detects_changed_text_author_and_sequence() {
        let mut other = two();
        other[0].text = "three".to_owned();
        other[1].name = "eve".to_owned();
        other[1].sequence = 5;
        let items: Vec<api::Item> = other.iter().map(item_of).collect();
        let found = differences(&two(), &items);
        assert_eq!(found[0], "turn 1: sent \"one\", but read back \"three\"");
        assert_eq!(
            found[1],
            "turn 2: sent by Agent bob, but attributed to Agent eve"
        );
        assert_eq!(found[2], "turn 2: acknowledged as item 4, but stored as item 5");
    }
}
