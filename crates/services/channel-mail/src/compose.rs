//! Builds the mail for an outbound message.
//!
//! Invariant: every value in a header is validated or reduced to one line.

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use channel_adapter::{OutboundMessage, ProviderError};
use lettre::Address;
use lettre::address::Envelope;
use lettre::message::header::{ContentTransferEncoding, ContentType, HeaderName, HeaderValue};
use lettre::message::{Attachment, Body, Mailbox, MessageBuilder, MultiPart, SinglePart};
use regex::Regex;

use crate::settings::{Account, parse_address};
use crate::thread::{Thread, message_id};
use crate::{one_line, pattern};

static REPLY_PREFIXES: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)^(?:(?:re|aw|antw|回复|答复|回覆) ?[:：] ?)+"));

/// A mail that is ready for SMTP.
pub(crate) struct Composed {
    pub message_id: String,
    pub recipient: Address,
    pub bytes: Vec<u8>,
}

/// Builds the mail. Fails with [`ProviderError::Refused`] if the recipient is not an address.
pub(crate) fn compose(
    account: &Account,
    message: &OutboundMessage,
) -> Result<Composed, ProviderError> {
    let refused = |reason: &str| ProviderError::Refused(reason.to_owned());
    let recipient = parse_address(&message.recipient)
        .ok_or_else(|| refused("the recipient is not a valid email address"))?;
    let domain = account.address.domain();
    let message_id = message_id(&message.idempotency_key, &message.reply_token, domain)
        .ok_or_else(|| refused("the message has no valid Message-ID"))?;
    let envelope = Envelope::new(Some(account.address.clone()), vec![recipient.clone()])
        .map_err(|_| refused("the mail has no recipient"))?;
    let builder = headers(account, message)
        .envelope(envelope)
        .to(Mailbox::new(None, recipient.clone()))
        .message_id(Some(format!("<{message_id}>")));

    // A bare carriage return could end the mail early on a lenient server.
    let text = SinglePart::plain(message.text.replace("\r\n", "\n").replace('\r', "\n"));
    let mail = if message.files.is_empty() {
        builder.singlepart(text)
    } else {
        let mut parts = MultiPart::mixed().singlepart(text);
        for file in &message.files {
            let content_type = ContentType::parse(&one_line(&file.content_type, 100))
                .or_else(|_| ContentType::parse("application/octet-stream"))
                .map_err(|_| refused("a file has no valid media type"))?;
            let body =
                Body::new_with_encoding(file.bytes.to_vec(), ContentTransferEncoding::Base64)
                    .map_err(|_| refused("a file cannot be encoded"))?;
            let attachment = Attachment::new(one_line(&file.name, 200));
            parts = parts.singlepart(attachment.body(body, content_type));
        }
        builder.multipart(parts)
    };
    let mail = mail.map_err(|_| refused("the mail cannot be built"))?;
    Ok(Composed { message_id, recipient, bytes: mail.formatted() })
}

fn headers(account: &Account, message: &OutboundMessage) -> MessageBuilder {
    let thread = Thread::decode(&message.thread);
    let subject = match thread.subject.as_str() {
        "" => account.subject.clone(),
        subject => format!("Re: {}", REPLY_PREFIXES.replace(subject, "")),
    };
    let names = [message.author_name.as_str(), &account.sender_name];
    let names = names.map(|name| one_line(&name.replace(['"', '\\'], ""), 80));
    let name = match names {
        [author, company] if author.is_empty() || company.is_empty() => author + &company,
        [author, company] => format!("{author} ({company})"),
    };
    let name = Some(name).filter(|name| !name.is_empty());
    let mut builder = MessageBuilder::new()
        .date(UNIX_EPOCH + Duration::from_millis(account.env.clock.now_ms()))
        .from(Mailbox::new(name, account.address.clone()))
        .subject(subject);
    if let Some(parent) = thread.references.last() {
        let references = format!("<{}>", thread.references.join("> <"));
        builder = builder.in_reply_to(format!("<{parent}>")).references(references);
    }
    if message.is_automatic {
        // Exchange obeys only the second header.
        for (name, value) in
            [("Auto-Submitted", "auto-replied"), ("X-Auto-Response-Suppress", "OOF, AutoReply")]
        {
            let name = HeaderName::new_from_ascii_str(name);
            builder = builder.raw_header(HeaderValue::new(name, value.into()));
        }
    }
    builder
}
