//! Reads the addresses of a mail, and decides which of them is its author's.
//!
//! Invariant: an author who is not in `From` is never proven, because anyone with an address in a
//! list's domain can write the list's headers. They are marked as failing the checks, unless a list in
//! the mailbox's own domain names them. `Reply-To` names no author, because lists pass it on.

use channel_adapter::{Mailbox, SenderCheck};
use mail_parser::Address;

use crate::account::settings::parse_address;
use crate::inbound::checks::{self, Verdict};
use crate::inbound::classify;
use crate::inbound::mime::Part;
use crate::one_line;
use crate::thread::domain;

const MAILBOXES_MAX: usize = 100;

/// The person or program that wrote a mail, according to its headers.
pub(crate) struct Author {
    pub mailbox: Mailbox,
    pub check: SenderCheck,
}

/// Returns the valid addresses of a header.
pub(crate) fn mailboxes(header: Option<&Address<'_>>) -> Vec<Mailbox> {
    let valid = header.into_iter().flat_map(|header| header.iter()).filter_map(|entry| {
        let address = entry.address()?.trim_ascii().to_ascii_lowercase();
        parse_address(&address).filter(|parsed| is_plain_domain(parsed.domain()))?;
        Some(Mailbox { address, name: one_line(entry.name().unwrap_or_default(), 100) })
    });
    valid.take(MAILBOXES_MAX).collect()
}

/// Returns false for a domain that IDNA maps to another spelling, such as `example.ºrg`. Replies
/// would go to that other domain, whose checks and blocks the mail has avoided.
fn is_plain_domain(domain: &str) -> bool {
    domain.is_ascii() || idna::domain_to_unicode(domain).0 == domain
}

fn first(header: Option<&Address<'_>>) -> Option<Mailbox> {
    mailboxes(header).into_iter().next()
}

/// Returns the address in `From` in lowercase, valid or not, or the name if there is no address.
pub(crate) fn claimed(mail: &Part<'_>) -> String {
    let mut from = mail.headers.from().into_iter().flat_map(|from| from.iter());
    let name = mail.headers.from().and_then(|from| from.first()?.name());
    let address = from.find_map(|sender| sender.address()).or(name);
    one_line(address.unwrap_or_default(), 255).to_ascii_lowercase()
}

/// Returns why `From` cannot be used. Of several senders, the server may have checked another one.
pub(crate) fn problem(mail: &Part<'_>) -> Option<&'static str> {
    let from = mail.headers.from().into_iter().flat_map(|from| from.iter());
    let senders = from.filter(|sender| sender.address().is_some()).count();
    if senders > 1 || mail.fields("From").count() > 1 {
        return Some("the mail has several senders");
    }
    first(mail.headers.from()).is_none().then_some("the mail has no valid sender")
}

/// Returns the author of a mail to `own_address`, or `None` if no header has a valid address.
pub(crate) fn author(mail: &Part<'_>, own_address: &str) -> Option<Author> {
    let headers = &mail.headers;
    let Some(from) = first(headers.from()) else {
        let mailbox = first(headers.sender()).or_else(|| first(headers.reply_to()))?;
        return Some(Author { mailbox, check: SenderCheck::Failed });
    };
    let verdict = checks::verdict(mail, "Authentication-Results", &from.address);
    let member = list_member(mail, &from);
    // Of two such headers, the author has written one.
    let is_own_list = domain(&from.address).eq_ignore_ascii_case(domain(own_address))
        && matches!(verdict, Verdict::Passed | Verdict::Unchecked)
        && mail.fields("X-Original-From").count() == 1;
    let is_member = member.is_some();
    let mailbox = member.unwrap_or(from);
    // A list checks the author before it changes the mail. A failure there counts too.
    let original = checks::verdict(mail, "X-Original-Authentication-Results", &mailbox.address);
    let has_failed = verdict.is_failure()
        || original.is_failure()
        || problem(mail).is_some()
        || (is_member && !is_own_list);
    let check = if has_failed {
        SenderCheck::Failed
    } else if verdict == Verdict::Passed && !is_member {
        SenderCheck::Aligned
    } else {
        SenderCheck::Inconclusive
    };
    Some(Author { mailbox, check })
}

/// Returns the author whose address a list has replaced with its own, as in `'Ann' via Support`.
fn list_member(mail: &Part<'_>, from: &Mailbox) -> Option<Mailbox> {
    if !classify::is_list(mail) {
        return None;
    }
    let original = mail.fields("X-Original-From").next().and_then(|value| {
        let head = format!("From: {value}\n\n");
        let parsed = Part::parse_headers(head.as_bytes());
        first(parsed.headers.from())
    });
    original.filter(|member| member.address != from.address)
}

/// Returns the addresses in `Reply-To`, except the author's, the mailbox's and a list's. Without
/// any, it returns the author if that is a list or a `noreply` address, which stand for no one.
pub(crate) fn reply_to(mail: &Part<'_>, author: &Mailbox, own_address: &str) -> Vec<Mailbox> {
    let list_post = mail.field("List-Post").unwrap_or_default();
    let list_id = mail.field("List-Id").unwrap_or_default();
    // A list is the recipient of the mail that it passes on.
    let lists = if classify::is_list(mail) { mailboxes(mail.headers.to()) } else { Vec::new() };
    let is_list = |address: &str| {
        list_post.contains(&format!("mailto:{address}"))
            || list_id.contains(&format!("<{}>", address.replace('@', ".")))
            || lists.iter().any(|list| list.address == address)
    };
    let mut named = mailboxes(mail.headers.reply_to());
    named.retain(|candidate| {
        let address = candidate.address.as_str();
        address != author.address && !address.eq_ignore_ascii_case(own_address) && !is_list(address)
    });
    let is_anonymous = classify::is_no_reply(&author.address)
        || is_list(&author.address)
        || (classify::is_list(mail) && author.name.contains(" via "));
    if named.is_empty() && is_anonymous {
        named.push(author.clone());
    }
    named
}
