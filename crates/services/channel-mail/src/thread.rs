//! The headers that tie a mail to its conversation.
//!
//! A mail that Antiphon sends has the Message-ID `antiphon.KEY.TOKEN@DOMAIN`. Every attempt has the
//! same one, so that the recipient's server can drop a duplicate. Replies and bounces repeat it.

use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};

use crate::{one_line, pattern};

/// These three limits keep the encoded thread below 4 KiB.
const REFERENCES_MAX: usize = 10;
const ID_BYTES_MAX: usize = 250;
const SUBJECT_CHARS_MAX: usize = 250;

static OWN_ID: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"antiphon\.[0-9a-f]{32}(?:\.([a-z0-9-]{1,64}))?@([A-Za-z0-9.-]*[A-Za-z0-9])")
});

/// Returns the Message-ID of an outbound mail, without angle brackets, or `None` if the key or the
/// token is malformed.
pub(crate) fn message_id(key: &str, token: &str, domain: &str) -> Option<String> {
    let dot = if token.is_empty() { "" } else { "." };
    let id = format!("antiphon.{key}{dot}{token}@{}", domain.to_ascii_lowercase());
    let is_valid = own_ids(&id, domain).next().is_some_and(|own| own.id == id);
    is_valid.then_some(id)
}

/// The Message-ID of a mail that Antiphon sent.
pub(crate) struct OwnId<'t> {
    pub id: &'t str,
    pub reply_token: Option<&'t str>,
}

/// Finds the Message-IDs in `text` that Antiphon has created for `domain`.
pub(crate) fn own_ids<'t>(text: &'t str, domain: &str) -> impl Iterator<Item = OwnId<'t>> {
    OWN_ID.captures_iter(text).filter_map(move |found| {
        let own = OwnId {
            id: found.get(0)?.as_str(),
            reply_token: found.get(1).map(|token| token.as_str()),
        };
        found[2].eq_ignore_ascii_case(domain).then_some(own)
    })
}

/// What a reply needs to know about the mail that it answers. Safe to put in headers.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Thread {
    pub subject: String,
    /// Message-IDs without angle brackets, oldest first. The last one is the mail's own.
    pub references: Vec<String>,
}

impl Thread {
    /// Keeps the first reference and the latest ones, and drops malformed ones.
    pub fn new<'a>(subject: &str, references: impl Iterator<Item = &'a str>) -> Self {
        let is_safe = |byte: u8| byte.is_ascii_graphic() && !b"<>\"\\".contains(&byte);
        let is_valid =
            |id: &&str| (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_safe);
        let mut references: Vec<String> = references.filter(is_valid).map(str::to_owned).collect();
        references.dedup();
        if references.len() > REFERENCES_MAX {
            references.drain(1..=references.len() - REFERENCES_MAX);
        }
        Self { subject: one_line(subject, SUBJECT_CHARS_MAX), references }
    }

    /// Decodes a thread. One of another adapter counts as empty.
    pub fn decode(encoded: &str) -> Self {
        let thread: Self = serde_json::from_str(encoded).unwrap_or_default();
        Self::new(&thread.subject, thread.references.iter().map(String::as_str))
    }

    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}
