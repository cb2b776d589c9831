//! Builds the mail that takes the place of a redacted mail's original.
//!
//! The original can hide a secret in any part and in any encoding, so none of its bytes are kept.

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;

use crate::model::policy::{hash, one_line};
use crate::stored::EntryRecord;
use crate::v1::Mailbox;

/// The size of a header's value. A line of a mail has at most 998 bytes.
const VALUE_BYTES_MAX: usize = 900;

fn address(mailbox: &Mailbox) -> String {
    let name = mailbox.name.replace(['"', '\\'], "");
    one_line(&format!("\"{name}\" <{}>", mailbox.address), VALUE_BYTES_MAX)
}

fn addresses(mailboxes: &[Mailbox]) -> String {
    Vec::from_iter(mailboxes.iter().map(address)).join(",\r\n ")
}

/// Returns a mail in UTF-8 with an entry's headers, its text and its `html`, which may be empty.
pub(crate) fn rebuild(content: &EntryRecord, html: &str) -> String {
    let entry = content.entry();
    let headers = entry.mail.clone().unwrap_or_default();
    let mail_id = content.mail.as_ref().map_or("", |parts| parts.mail_id.as_str());
    let time = Timestamp::from_millisecond(i64::try_from(entry.wall_ms).unwrap_or_default());
    let date = time.and_then(|time| DateTimePrinter::new().timestamp_to_string(&time));
    let boundary = hash(&[&entry.text, html]);
    let fields = [
        ("From", addresses(headers.from.as_slice())),
        ("To", addresses(&headers.to)),
        ("Cc", addresses(&headers.cc)),
        ("Date", date.unwrap_or_default()),
        ("Subject", one_line(&headers.subject, VALUE_BYTES_MAX)),
        ("Message-ID", format!("<{}>", one_line(mail_id, VALUE_BYTES_MAX))),
        ("Comments", "Rebuilt without its files after a redaction".to_owned()),
        ("MIME-Version", "1.0".to_owned()),
        ("Content-Type", format!("multipart/alternative; boundary=\"{boundary}\"")),
    ];
    let mut lines = Vec::new();
    for (name, value) in fields {
        if !["", "<>"].contains(&value.as_str()) {
            lines.push(format!("{name}: {value}"));
        }
    }
    let parts = [("plain", entry.text.as_str())].into_iter();
    for (subtype, body) in parts.chain((!html.is_empty()).then_some(("html", html))) {
        lines.push(format!("\r\n--{boundary}"));
        lines.push(format!("Content-Type: text/{subtype}; charset=utf-8"));
        lines.push("Content-Transfer-Encoding: binary\r\n".to_owned());
        lines.extend(body.lines().map(str::to_owned));
    }
    lines.push(format!("--{boundary}--\r\n"));
    lines.join("\r\n")
}
