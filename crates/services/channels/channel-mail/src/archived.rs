//! Reads a mail from a mailbox file, with the headers that the exporting program has added.

use bytes::Bytes;
use channel_adapter::{FileContent, InboundFile, InboundMessage};

use crate::classify::{self, Kind};
use crate::content::{self, Content};
use crate::mime::Part;
use crate::{inbound, one_line, sender};

/// The flag in `X-Mozilla-Status` of a deleted mail that is still in the file.
const MOZILLA_EXPUNGED: u32 = 0x8;

/// A mail that a mailbox has received or sent in the past.
#[derive(Debug)]
pub struct ArchivedMail {
    /// The mail. It counts as automatic if it is a bounce, a receipt or an automatic answer.
    pub message: InboundMessage,
    /// The labels from Google Takeout, including Gmail's own, such as `Inbox`.
    pub labels: Vec<String>,
    /// Gmail's ID of the conversation. May be empty.
    pub gmail_thread: String,
    /// True if Thunderbird has marked the mail as deleted.
    pub is_deleted: bool,
}

/// Reads a mail of the mailbox `own_address` without any sender checks. Any bytes are accepted.
///
/// Returns `None` if no header has a valid address of a sender. A mail that is too complex to parse
/// becomes a message with the original as its file. Call this on the compute pool.
pub fn read_archived_mail(raw: &Bytes, own_address: &str) -> Option<ArchivedMail> {
    let (mail, content) = match Part::parse(raw) {
        Ok(mail) => {
            let content = content::read(&mail, inbound::is_reply(&mail));
            (mail, content)
        }
        Err(_) => {
            let original = InboundFile {
                name: "message.eml".to_owned(),
                content: FileContent::Inline(raw.clone()),
                content_id: String::new(),
            };
            (Part::parse_headers(raw), Content { files: vec![original], ..Content::default() })
        }
    };
    let mut message = inbound::message(&Bytes::new(), &mail, content, own_address)?;
    let kind = classify::kind(&mail, &sender::claimed(&mail));
    message.is_automatic = matches!(kind, Kind::Answer | Kind::Report | Kind::Complaint);
    let status = mail.field("X-Mozilla-Status").unwrap_or_default();
    let flags = u32::from_str_radix(&status, 16).unwrap_or(0);
    let labels = mail.fields("X-Gmail-Labels").next().map(split_labels).unwrap_or_default();
    Some(ArchivedMail {
        message,
        labels,
        gmail_thread: one_line(&mail.field("X-GM-THRID").unwrap_or_default(), 40),
        is_deleted: flags & MOZILLA_EXPUNGED != 0,
    })
}

/// Splits a list of labels at the commas that are not within quotes.
fn split_labels(value: &str) -> Vec<String> {
    // The parser decodes encoded words (RFC 2047) only in the headers that it knows.
    let head = format!("Subject: {value}\n\n");
    let parsed = Part::parse_headers(head.as_bytes());
    let mut is_quoted = false;
    let is_separator = |character: char| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    };
    let labels = parsed.headers.subject().unwrap_or_default().split(is_separator);
    let labels = labels.map(|label| one_line(label.trim().trim_matches('"'), 200));
    labels.filter(|label| !label.is_empty()).collect()
}
