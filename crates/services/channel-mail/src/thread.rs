//! The headers that tie a mail to its ticket.
//!
//! A mail that Antiphon sends has the Message-ID `antiphon.KEY.TOKEN@DOMAIN`. Every attempt has the
//! same one, so that the recipient's server can drop a duplicate. Replies and bounces repeat it.
//!
//! Some relays, such as Amazon SES, replace the Message-ID. The mail therefore also refers to an
//! anchor: an ID of the same form that has the token and belongs to no mail.
//!
//! Some gateways strip all of these headers. The body therefore has a line with the ticket's
//! reference, which an answer quotes.

use std::sync::LazyLock;

use regex::Regex;

use crate::pattern;

/// The header in which a mail names the mailbox that sent it. Unlike `From` and the Message-ID, it
/// survives lists and relays.
pub(crate) const MAILBOX_HEADER: &str = "X-Antiphon-Mailbox";
pub(crate) const SUBJECT_CHARS_MAX: usize = 250;
const REFERENCES_MAX: usize = 10;
const TICKET_REFERENCES_MAX: usize = 8;
const ID_BYTES_MAX: usize = 250;
const ANCHOR_KEY: &str = "00000000000000000000000000000000";

static FORWARD_SUBJECT: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)^(?:\[[^\]]*\] ?)*(?:fwd?|wg|tr|rv|转发|轉寄) ?[:：]"));
static REPLY_SUBJECT: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)^(?:\[[^\]]*\] ?)*(?:re|aw|antw|sv|回复|答复|回覆) ?[:：]"));
static OWN_ID: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"antiphon\.[0-9a-f]{32}(?:\.([a-z0-9-]{1,160}))?@([A-Za-z0-9.-]*[A-Za-z0-9])")
});
/// A client can wrap the line and quote its parts.
static REFERENCE_LINE: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i-u)\[ref:([a-z0-9\s>-]{1,128})\]"));

/// Returns the line that shows a ticket's reference, or `None` if that is empty or malformed.
pub(crate) fn reference_line(reference: &str) -> Option<String> {
    let line = format!("[ref:{reference}]");
    (ticket_references(&line) == [reference]).then_some(line)
}

/// Returns the first distinct ticket references in a text.
pub(crate) fn ticket_references(text: &str) -> Vec<String> {
    let mut references = Vec::new();
    for found in REFERENCE_LINE.captures_iter(text).take(TICKET_REFERENCES_MAX) {
        let mut reference = found[1].to_ascii_lowercase();
        reference.retain(|c| c != '>' && !c.is_whitespace());
        if !references.contains(&reference) {
            references.push(reference);
        }
    }
    references
}

/// Returns the Message-ID of an outbound mail, without angle brackets, or `None` if the key or the
/// token is malformed.
pub(crate) fn message_id(key: &str, token: &str, domain: &str) -> Option<String> {
    let dot = if token.is_empty() { "" } else { "." };
    let id = format!("antiphon.{key}{dot}{token}@{}", domain.to_ascii_lowercase());
    let is_valid = own_ids(&id, domain).next().is_some_and(|own| own.id == id);
    is_valid.then_some(id)
}

/// Returns the anchor for a token, or `None` if the token is empty or malformed.
pub(crate) fn anchor(token: &str, domain: &str) -> Option<String> {
    message_id(ANCHOR_KEY, token, domain).filter(|_| !token.is_empty())
}

/// Returns true if an ID is an anchor.
pub(crate) fn is_anchor(id: &str) -> bool {
    id.strip_prefix("antiphon.").is_some_and(|rest| rest.starts_with(ANCHOR_KEY))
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

/// Returns the Message-IDs that are safe to put in a header: the first one and the latest nine.
pub(crate) fn safe_ids<'a>(ids: impl Iterator<Item = &'a str>) -> Vec<String> {
    let is_safe = |byte: u8| byte.is_ascii_graphic() && !b"<>\"\\".contains(&byte);
    let is_valid = |id: &&str| (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_safe);
    let mut ids: Vec<String> = ids.filter(is_valid).map(str::to_owned).collect();
    ids.dedup();
    if ids.len() > REFERENCES_MAX {
        ids.drain(1..=ids.len() - REFERENCES_MAX);
    }
    ids
}

/// Returns true if a subject says that its mail forwards another.
pub(crate) fn is_forward(subject: &str) -> bool {
    FORWARD_SUBJECT.is_match(subject)
}

/// Returns true if a subject says that its mail answers another.
pub fn is_reply_subject(subject: &str) -> bool {
    REPLY_SUBJECT.is_match(subject)
}

/// Returns what follows the `@` of an address.
pub(crate) fn domain(address: &str) -> &str {
    address.rsplit('@').next().unwrap_or_default()
}
