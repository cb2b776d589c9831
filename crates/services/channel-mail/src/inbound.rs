//! Turns the bytes of a mail into an event.

use std::fmt::Write as _;
use std::sync::LazyLock;

use bytes::Bytes;
use channel_adapter::{
    DeliveryReport, DeliveryStatus, Event, FileContent, InboundFile, InboundMessage, Rejected,
};
use mail_parser::{HeaderValue, MimeHeaders};
use regex::Regex;
use ring::digest;

use crate::classify::{self, Kind};
use crate::mime::Part;
use crate::settings::parse_address;
use crate::thread::{Thread, own_ids};
use crate::{charset, html, one_line, pattern, quotes};

/// How much of a rejected mail is kept.
pub(crate) const RAW_BYTES_MAX: usize = 192 * 1024;
/// How much of a mail's bodies becomes text. A body that exceeds it is also attached as a file.
const TEXT_BYTES_MAX: usize = 1024 * 1024;
const REPLY_TOKENS_MAX: usize = 8;

static FORWARD_SUBJECT: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)^(?:fwd?|wg|转发|轉寄) ?[:：]"));
static META_CHARSET: LazyLock<Regex> =
    LazyLock::new(|| pattern(r#"(?i)<meta[^>]*charset=["']?([a-z0-9_-]+)"#));

/// Converts a mail that was sent to `own_address` into an event. Any bytes are accepted.
///
/// Returns `None` for a delay warning or a receipt that concerns a mail of this account. The time
/// is linear in the mail's size, so call this on the compute pool.
pub fn read_mail(raw: &[u8], own_address: &str) -> Option<Event> {
    let mail = match Part::parse(raw) {
        Ok(mail) => mail,
        Err(limit) => return Some(reject(raw, &sender(&Part::parse_headers(raw)), limit)),
    };
    let sender = sender(&mail);
    let domain = own_address.rsplit('@').next().unwrap_or_default();
    let rejected = |reason| Some(reject(raw, &sender, reason));
    let kind = classify::kind(&mail, &sender);
    if kind == Kind::Report {
        // A bounce needs no DMARC check, because it repeats a Message-ID with a signed token.
        let report = classify::report(&mail, domain);
        return match (report.message_id, report.failure) {
            (Some(provider_id), Some(reason)) => Some(Event::Report(DeliveryReport {
                provider_id,
                status: DeliveryStatus::Failed(reason),
            })),
            (Some(_), None) => None,
            (None, Some(_)) => rejected("an automatic report of a bounce matches no sent mail"),
            (None, None) => {
                rejected("an automatic report of a delay or delivery matches no sent mail")
            }
        };
    }
    if kind == Kind::Complaint {
        return rejected("an automatic report says that a recipient marked a mail as spam");
    }
    // With several senders, the one that DMARC checked may not be the one that is used.
    let senders = mail
        .headers
        .from()
        .map_or(0, |from| from.iter().filter(|sender| sender.address().is_some()).count());
    if senders > 1 || mail.fields("From").count() > 1 {
        return rejected("the mail has several senders");
    }
    if parse_address(&sender).is_none() {
        return rejected(match kind {
            Kind::Automatic if mail.fields("From").next().is_some() => {
                "an automatic mail has no valid sender"
            }
            _ => "the mail has no valid sender",
        });
    }
    if classify::fails_dmarc(&mail) {
        return rejected("the sender is forged: the mail failed the DMARC check");
    }
    let is_own = sender.eq_ignore_ascii_case(own_address)
        || mail.fields("Message-ID").any(|id| own_ids(id, domain).next().is_some());
    let message = InboundMessage {
        sender: sender.clone(),
        is_automatic: is_own || kind == Kind::Automatic,
        ..message(&mail, domain)
    };
    if message.text.is_empty() && message.files.is_empty() {
        return rejected("the mail is empty");
    }
    Some(Event::Message(message))
}

/// Rejects a mail, and keeps its start.
pub(crate) fn reject(raw: &[u8], sender: &str, reason: &str) -> Event {
    Event::Rejected(rejection(raw, sender, reason))
}

/// Rejects a mail of `size_bytes` of which only `start` was fetched.
pub(crate) fn reject_oversized(start: &[u8], size_bytes: usize, bytes_max: usize) -> Event {
    let reason = format!("the mail is larger than {} MiB", bytes_max >> 20);
    Event::Rejected(Rejected {
        size_bytes: size_bytes as u64,
        ..rejection(start, &sender(&Part::parse_headers(start)), &reason)
    })
}

fn rejection(raw: &[u8], sender: &str, reason: &str) -> Rejected {
    Rejected {
        sender: sender.to_owned(),
        reason: reason.to_owned(),
        raw: Bytes::copy_from_slice(&raw[..raw.len().min(RAW_BYTES_MAX)]),
        size_bytes: raw.len() as u64,
    }
}

/// Returns the address in `From` in lowercase, or the name if there is no address.
fn sender(mail: &Part<'_>) -> String {
    let mut from = mail.headers.from().into_iter().flat_map(|from| from.iter());
    let name = mail.headers.from().and_then(|from| from.first()?.name());
    let address = from.find_map(|sender| sender.address()).or(name);
    one_line(address.unwrap_or_default(), 255).to_lowercase()
}

fn message(mail: &Part<'_>, domain: &str) -> InboundMessage {
    let headers = &mail.headers;
    let references = ids(headers.references()).chain(ids(headers.in_reply_to()));
    let references: Vec<&str> = references.collect();
    let mut reply_tokens: Vec<String> = Vec::new();
    for own in references.iter().rev().flat_map(|id| own_ids(id, domain)) {
        let token = own.reply_token.filter(|token| reply_tokens.iter().all(|known| known != token));
        if reply_tokens.len() < REPLY_TOKENS_MAX {
            reply_tokens.extend(token.map(str::to_owned));
        }
    }
    let subject = headers.subject().unwrap_or_default();
    let thread = Thread::new(subject, references.into_iter().chain(headers.message_id()));

    let mut content = Content::default();
    content.add(mail);
    let (text, quoted) = match FORWARD_SUBJECT.is_match(&thread.subject) {
        true => (content.text.trim(), ""),
        false => quotes::split(&content.text),
    };
    let text = match reply_tokens.is_empty() || (text.is_empty() && content.files.is_empty()) {
        true => format!("{}\n\n{text}", thread.subject).trim().to_owned(),
        false => text.to_owned(),
    };
    let name = headers.from().and_then(|from| from.first()?.name());
    let sent_s = headers.date().filter(|date| date.is_valid()).map(|date| date.to_timestamp());
    InboundMessage {
        provider_id: fingerprint(mail),
        sender_name: one_line(name.unwrap_or_default(), 100),
        text,
        quoted: quoted.to_owned(),
        files: content.files,
        sent_ms: sent_s.and_then(|s| u64::try_from(s).ok()).unwrap_or(0) * 1000,
        thread: thread.encode(),
        reply_tokens,
        ..InboundMessage::default()
    }
}

fn ids<'h>(value: &'h HeaderValue<'_>) -> impl Iterator<Item = &'h str> {
    value.as_text_list().into_iter().flatten().map(|id| &**id)
}

/// Identifies a mail across redeliveries. The Message-ID is not enough, because some programs omit
/// or reuse it.
fn fingerprint(mail: &Part<'_>) -> String {
    let mut hash = digest::Context::new(&digest::SHA256);
    for name in ["Message-ID", "Date", "Subject"] {
        hash.update(mail.fields(name).next().unwrap_or_default().as_bytes());
        hash.update(b"\0");
    }
    hash.update(mail.body);
    hash.finish().as_ref()[..16].iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

/// The text and the files of a mail.
#[derive(Default)]
struct Content {
    text: String,
    /// The size of the bodies that `text` was made from.
    source_bytes: usize,
    files: Vec<InboundFile>,
}

impl Content {
    fn add(&mut self, part: &Part<'_>) {
        if part.media_type == "multipart/alternative" {
            // The first alternative with text is the plainest. The others may still have files.
            let length = self.text.len();
            for alternative in &part.children {
                if self.text.len() == length {
                    self.add(alternative);
                } else {
                    let files = alternative.leaves().into_iter().filter(|part| !is_body(part));
                    files.for_each(|file| self.add_file(file));
                }
            }
        } else if !part.children.is_empty() {
            part.children.iter().for_each(|child| self.add(child));
        } else if is_body(part) {
            self.add_body(part);
        } else {
            self.add_file(part);
        }
    }

    fn add_body(&mut self, part: &Part<'_>) {
        let content = part.content();
        let shown = &content[..content.len().min(TEXT_BYTES_MAX - self.source_bytes)];
        self.source_bytes += shown.len();
        if shown.len() < content.len() {
            self.add_file(part);
        }
        let declared = part.parameter("charset");
        let text = if part.media_type == "text/html" {
            let start = String::from_utf8_lossy(&shown[..shown.len().min(1024)]);
            // Gateways convert a body to UTF-8 and leave its `meta` element unchanged.
            let meta =
                META_CHARSET.captures(&start).filter(|_| std::str::from_utf8(shown).is_err());
            let meta = meta.and_then(|found| Some(found.get(1)?.as_str()));
            html::to_text(&charset::decode(shown, declared.or(meta)))
        } else {
            charset::decode(shown, declared)
        };
        let is_noise = |c: char| (c.is_control() && c != '\n' && c != '\t') || c == '\u{feff}';
        let text = text.replace(is_noise, "");
        if !text.trim().is_empty() {
            self.text.push_str(text.trim_end());
            self.text.push_str("\n\n");
        }
    }

    fn add_file(&mut self, part: &Part<'_>) {
        let content = part.content();
        let is_signature = part.media_type.ends_with("pkcs7-signature")
            || part.media_type.ends_with("pgp-signature");
        if content.is_empty() || is_signature {
            return;
        }
        let path = part.headers.attachment_name().unwrap_or_default();
        let mut name = one_line(path.rsplit(['/', '\\']).next().unwrap_or_default(), 200);
        if name.is_empty() {
            name = match part.media_type.as_str() {
                "message/rfc822" => "message.eml",
                "text/plain" => "message.txt",
                "text/html" => "message.html",
                "text/calendar" => "invitation.ics",
                "image/png" => "image.png",
                "image/jpeg" => "image.jpg",
                "image/gif" => "image.gif",
                _ => "attachment",
            }
            .to_owned();
        }
        let content = FileContent::Inline(content.into_owned().into());
        self.files.push(InboundFile { name, content });
    }
}

fn is_body(part: &Part<'_>) -> bool {
    let is_attached =
        part.headers.content_disposition().is_some_and(|disposition| disposition.is_attachment());
    matches!(&*part.media_type, "text/plain" | "text/html")
        && !is_attached
        && part.headers.attachment_name().is_none()
}
