//! Reads a mailbox file (RFC 4155), such as one from Google Takeout or Thunderbird.
//!
//! Each mail becomes a part of a resolved thread. Its customer and its thread follow from its own
//! headers, so the order of the file does not matter and nothing is remembered between mails.
//!
//! Invariant: the items do not depend on where the windows of the file end.

use std::sync::LazyLock;

use bytes::Bytes;
use channel_adapter::{FileContent, InboundFile, InboundMail, InboundMessage};
use channel_mail::{ArchivedMail, read_archived_mail};
use regex::bytes::Regex;
use service_kit::DAY_MS;
use service_kit::portable::{
    Author, File, Identity, Item, MBOX_ID_PREFIX, Mail, Mailbox, Message, Staff, Thread,
};

use crate::source::{Batch, Parsed, Window};
use crate::v1::{ItemKind, SkipReason};

/// More than the length of a separator with the name of the header after it.
const SEPARATOR_BYTES_MAX: usize = 4096;
/// The start of 1990. An earlier date comes from a clock that was never set.
const EARLIEST_MS: u64 = 631_152_000_000;

// Takeout writes Gmail's own labels in the account's language.
const SENT_LABELS: &[&str] = &["Sent", "Gesendet", "已发送", "已发邮件", "寄件備份"];
const DISCARDED_LABELS: &[&[&str]] = &[
    &["Spam", "Trash", "Draft", "Drafts", "Papierkorb", "Entwurf", "Entwürfe"],
    &["垃圾邮件", "已删除邮件", "草稿", "垃圾郵件", "垃圾桶"],
];
const STATE_LABELS: &[&[&str]] = &[
    &["Inbox", "Archived", "Opened", "Unread", "Important", "Starred"],
    &["Posteingang", "Archiviert", "Geöffnet", "Ungelesen", "Wichtig", "Markiert"],
    &["收件箱", "已归档", "已打开", "未读", "重要", "收件匣", "已封存", "已開啟", "未讀"],
];
const STATE_LABEL_PREFIXES: &[&str] = &["Category ", "Kategorie", "类别", "類別", "IMAP_"];

/// A `From ` line and the start of a header. Some programs do not escape `From ` in a body, so the
/// line must also have a sender or a date, or be empty as Thunderbird writes it.
static SEPARATOR: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?m-u)^From (?:(?:[^ \n]*@|MAILER-DAEMON|",
        r"[^\n]*(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? [^\n]*[0-9]{4})[^\n]*|[- \r]*)\n[!-9;-~]+:"
    ))
});
static SEPARATOR_DATE: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"(?-u)([A-Z][a-z]{2}) +([0-9]{1,2}) ([0-9:]{8}) (?:[^ ]+ )?([0-9]{4})")
});
static ESCAPED_LINE: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?m-u)^>(>*From )"));

/// Returns the ID of the thread that starts with a Message-ID, or that has Gmail's ID.
pub(crate) fn thread_id(root: &str) -> String {
    format!("{MBOX_ID_PREFIX}{root}")
}

fn pattern(source: &str) -> Regex {
    Regex::new(source).expect("the pattern is valid")
}

/// Converts the complete mails of a window. Call this on the compute pool.
///
/// Mail from one of `own_addresses` is by staff. An entry can also be a domain, such as
/// `@shop.example`.
///
/// # Errors
/// Fails if the file does not start like a mailbox file.
pub(crate) fn parse(
    window: Window<'_>,
    own_addresses: &[String],
    now_ms: u64,
) -> Result<Parsed, String> {
    let is_first = window.offset == 0;
    let bytes = if is_first {
        window.bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(window.bytes)
    } else {
        window.bytes
    };
    let mark_bytes = window.bytes.len() - bytes.len();
    let mut starts = Vec::from_iter(SEPARATOR.find_iter(bytes).map(|found| found.start()));
    if starts.is_empty() && !window.is_last && bytes.len() < SEPARATOR_BYTES_MAX {
        return Ok(Parsed::default());
    }
    if is_first && !starts.first().is_some_and(|start| bytes[..*start].trim_ascii().is_empty()) {
        return Err("the file is not in the mbox format; if it is an archive, unpack it".to_owned());
    }
    if window.is_last {
        starts.push(bytes.len());
    }
    let own_addresses = own_addresses.iter().map(|address| address.trim().to_lowercase());
    let reader = Reader { own_addresses: own_addresses.collect(), now_ms };
    let mut batch = Batch::default();
    for (start, end) in starts.iter().zip(starts.iter().skip(1)) {
        let offset = window.offset + (mark_bytes + start) as u64;
        reader.add(&bytes[*start..*end], offset, &mut batch);
    }
    // A window without a separator is the rest of a mail that was too long.
    let end = starts.last().copied().unwrap_or(bytes.len().saturating_sub(SEPARATOR_BYTES_MAX));
    Ok(Parsed { batch, used_bytes: mark_bytes + end })
}

struct Reader {
    own_addresses: Vec<String>,
    now_ms: u64,
}

impl Reader {
    /// Adds a separator's mail to `batch`, or lists it as skipped.
    fn add(&self, record: &[u8], offset: u64, batch: &mut Batch) {
        let line_bytes = record.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let (separator, escaped) = record.split_at(line_bytes);
        let raw = ESCAPED_LINE.replace_all(escaped.trim_ascii_end(), b"$1".as_slice());
        let raw = Bytes::from(raw.into_owned());
        let mailbox = self.own_addresses.last().map_or("", String::as_str);
        let thread = match read_archived_mail(&raw, mailbox) {
            Some(mail) => self.thread(mail, separator),
            None => Err((SkipReason::Invalid, "the mail has no valid sender")),
        };
        match thread {
            Ok(thread) => batch.items.push(Item::Thread(Box::new(thread))),
            Err((reason, detail)) => {
                batch.skip(ItemKind::Message, &format!("byte {offset}"), reason, detail);
            }
        }
    }

    fn thread(
        &self,
        archived: ArchivedMail,
        separator: &[u8],
    ) -> Result<Thread, (SkipReason, &'static str)> {
        let ArchivedMail { mut message, labels, gmail_thread, is_deleted } = archived;
        if is_deleted || labels.iter().any(|label| is_among(label, DISCARDED_LABELS)) {
            return Err((SkipReason::Unavailable, "the mail is spam, a draft or deleted"));
        }
        if message.is_automatic {
            return Err((SkipReason::Unsupported, "the mail is a bounce or an automatic answer"));
        }
        let mail = *message.mail.take().unwrap_or_default();
        let was_sent = labels.iter().any(|label| is_among(label, &[SENT_LABELS]));
        let Some((customer, author)) = self.parties(&message, &mail, was_sent) else {
            return Err((SkipReason::Unsupported, "the mail is only between your own addresses"));
        };
        if author == Author::Staff && !mail.sending_mailbox.is_empty() {
            return Err((SkipReason::Unsupported, "Antiphon has sent the mail, from a ticket"));
        }
        let is_plausible = |ms: &u64| (EARLIEST_MS..self.now_ms + DAY_MS).contains(ms);
        let stated_ms = [message.sent_ms, mail.received_ms].into_iter().find(is_plausible);
        let created_ms = stated_ms.or_else(|| separator_ms(separator).filter(is_plausible));
        let first_reference = mail.references.first().cloned().unwrap_or_default();
        let roots = [&gmail_thread, &first_reference, &mail.message_id];
        let root = roots.into_iter().find(|id| !id.is_empty()).unwrap_or(&message.provider_id);
        let id = thread_id(root);
        Ok(Thread {
            id,
            customer: Identity { account: String::new(), address: customer.address },
            customer_name: customer.name,
            subject: mail.subject.clone(),
            doubtful: author == Author::Customer && mail.fails_checks,
            tags: labels.into_iter().filter(|label| is_tag(label)).collect(),
            messages: vec![to_message(message, mail, author, created_ms.unwrap_or(self.now_ms))],
            ..Thread::default()
        })
    }

    /// Returns a mail's customer and who wrote it, or `None` if no customer takes part.
    fn parties(
        &self,
        message: &InboundMessage,
        mail: &InboundMail,
        was_sent: bool,
    ) -> Option<(Mailbox, Author)> {
        let is_outside = |mailbox: &&channel_adapter::Mailbox| {
            mailbox.address != message.sender && !self.is_own(&mailbox.address)
        };
        // A contact form names the customer in `Reply-To`, and the answers went there.
        let reply_to = mail.reply_to.iter().find(is_outside).map(to_mailbox);
        if !was_sent && !self.is_own(&message.sender) {
            return Some((reply_to.unwrap_or_else(|| sender(message)), Author::Customer));
        }
        match mail.to.iter().chain(&mail.cc).find(is_outside) {
            Some(recipient) => Some((to_mailbox(recipient), Author::Staff)),
            None => Some((reply_to?, Author::Customer)),
        }
    }

    fn is_own(&self, address: &str) -> bool {
        let domain = address.rsplit('@').next().unwrap_or_default();
        self.own_addresses.iter().any(|own| own == address || own.trim_start_matches('@') == domain)
    }
}

fn is_among(label: &str, groups: &[&[&str]]) -> bool {
    groups.iter().any(|names| names.contains(&label))
}

/// Returns true for a label that a person has created.
fn is_tag(label: &str) -> bool {
    !is_among(label, STATE_LABELS)
        && !is_among(label, &[SENT_LABELS])
        && !STATE_LABEL_PREFIXES.iter().any(|prefix| label.starts_with(*prefix))
}

/// Returns the time in a separator, which is in UTC.
fn separator_ms(separator: &[u8]) -> Option<u64> {
    let (_, parts) = SEPARATOR_DATE.captures(separator)?.extract::<4>();
    let [month, day, time, year] = parts.map(String::from_utf8_lossy);
    let text = format!("{year} {month} {day:0>2} {time} +0000");
    let time = jiff::Timestamp::strptime("%Y %b %d %H:%M:%S %z", text).ok()?;
    u64::try_from(time.as_millisecond()).ok()
}

fn sender(message: &InboundMessage) -> Mailbox {
    Mailbox { address: message.sender.clone(), name: message.sender_name.clone() }
}

fn to_mailbox(mailbox: &channel_adapter::Mailbox) -> Mailbox {
    Mailbox { address: mailbox.address.clone(), name: mailbox.name.clone() }
}

fn to_file(file: InboundFile) -> Option<File> {
    let FileContent::Inline(data) = file.content else { return None };
    Some(File { name: file.name, reference: file.content_id, data, url: String::new() })
}

fn to_message(
    message: InboundMessage,
    mail: InboundMail,
    author: Author,
    created_ms: u64,
) -> Message {
    let from = sender(&message);
    let staff = Staff { name: from.name.clone(), email: from.address.clone(), ..Staff::default() };
    let has_more =
        ["<img", "<table", "class=\"quoted\""].iter().any(|tag| mail.html.contains(*tag));
    Message {
        id: message.provider_id,
        author,
        staff: (author == Author::Staff).then_some(staff),
        internal: false,
        created_ms,
        text: message.text,
        mail: Some(Mail {
            message_id: mail.message_id,
            references: mail.references,
            from: Some(from),
            to: mail.to.iter().map(to_mailbox).collect(),
            cc: mail.cc.iter().map(to_mailbox).collect(),
            subject: mail.subject,
            html: if has_more { mail.html } else { String::new() },
        }),
        files: message.files.into_iter().filter_map(to_file).collect(),
    }
}
