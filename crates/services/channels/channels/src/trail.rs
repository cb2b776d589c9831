//! The log lines that answer "where did that mail go?": one for each inbound event, and one for each
//! answer of a provider or other change of an outbound message.
//!
//! Invariant: nothing that a sender or a provider has written is logged. A provider's message ID
//! appears as a hash, because a Message-ID can hold an address or one of our reply tokens, and a
//! WhatsApp ID holds a phone number. Of a provider's refusal, only the status codes appear.

use std::sync::LazyLock;

use channel_adapter::{DeliveryStatus, Event, ProviderError};
use proto_api::v1::Refusal;
use regex::Regex;
use requests::errors::reason_text;
use ring::digest;
use service_kit::{MESSAGE_LOG, Span, hex};

use crate::stored::{Incoming, Queued};
use crate::v1::SuspensionCause;

/// Matches an SMTP or HTTP status as the adapters word it, and an SMTP status such as `5.1.1` after it.
static STATUS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?-u)(?:error \(|HTTP status |responded with )([245]\d\d)\b(?:\): ([245]\.\d{1,3}\.\d{1,3}) )?";
    Regex::new(pattern).expect("the pattern is valid")
});

/// What became of an inbound event.
pub(crate) enum Fate {
    /// It is in a conversation. A new request has no ticket yet, and Sync logs the one that it gets.
    /// The conversation is unknown if the message waits in the spool.
    Accepted { conversation: Option<String>, ticket: Option<String> },
    /// It is an automatic reply or a reaction, which is on its ticket and has reopened nothing.
    Noted { ticket: String },
    /// It, or another copy of the mail, has arrived before.
    Duplicate,
    /// It waits for a person, in the entry with this ID.
    Suspended { id: String, cause: SuspensionCause },
    /// It cannot be stored yet. A later line with this ID says where it went.
    Held { id: String },
    /// There is no room to suspend it, so it is only in its mailbox.
    Unlisted,
    /// It says what became of a sent message.
    Report(&'static str),
    /// No person has written it, and it changes nothing.
    Ignored,
}

impl Fate {
    pub(crate) fn of_report(status: &DeliveryStatus) -> Self {
        Self::Report(match status {
            DeliveryStatus::Delivered => "delivery_receipt",
            DeliveryStatus::Read => "read_receipt",
            DeliveryStatus::Failed(_) | DeliveryStatus::Bounced { .. } => "bounce",
        })
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Accepted { .. } => "accepted",
            Self::Noted { .. } => "noted",
            Self::Duplicate => "duplicate",
            Self::Suspended { .. } => "suspended",
            Self::Held { .. } => "held",
            Self::Unlisted => "unlisted",
            Self::Report(name) => name,
            Self::Ignored => "ignored",
        }
    }
}

/// Returns the first 16 hexadecimal digits of an ID's SHA-256 hash, or `None` for an empty ID.
fn id_hash(id: &str) -> Option<String> {
    (!id.is_empty()).then(|| hex(&digest::digest(&digest::SHA256, id.as_bytes()).as_ref()[..8]))
}

/// Returns the status codes in a provider's text, such as `550 5.1.1`.
fn status_in(text: &str) -> Option<String> {
    let found = STATUS.captures(text)?;
    let codes = found.iter().skip(1).flatten().map(|code| code.as_str());
    Some(Vec::from_iter(codes).join(" "))
}

/// An inbound event whose fate is not known yet.
pub(crate) struct InboundLine<'a> {
    account: &'a str,
    id_hash: Option<String>,
    /// The ID of an earlier line's held or suspended message, if this line continues that one.
    resumes: Option<&'a str>,
}

impl<'a> InboundLine<'a> {
    pub(crate) fn of_event(account: &'a str, event: &Event) -> Self {
        let id_hash = match event {
            Event::Message(message) => {
                id_hash(message.mail.as_ref().map_or(&message.provider_id, |mail| &mail.message_id))
            }
            Event::Report(report) => id_hash(&report.provider_id),
            Event::Suspended(data) => id_hash(&channel_mail::message_id_of(&data.raw)),
            Event::Ignored { provider_id } => id_hash(provider_id),
        };
        Self { account, id_hash, resumes: None }
    }

    /// Begins the line of a message that was held or suspended under `id`.
    pub(crate) fn resuming(account: &'a str, id: &'a str, kept: Option<&Incoming>) -> Self {
        let mail = kept.and_then(|kept| kept.mail.as_ref());
        Self {
            account,
            id_hash: mail.and_then(|mail| id_hash(&mail.message_id)),
            resumes: Some(id),
        }
    }

    /// Adds the event's IDs and its outcome to the first span of its trace.
    pub(crate) fn describe(&self, span: &mut Span, result: &Result<Fate, Refusal>) {
        span.set("antiphon.account", self.account);
        span.set("antiphon.outcome", outcome_of(result));
        if let Some(id_hash) = &self.id_hash {
            span.set("antiphon.message_id_hash", id_hash);
        }
    }

    /// Writes the line. After a refusal, the provider delivers the event again.
    pub(crate) fn log(&self, result: &Result<Fate, Refusal>) {
        let mut ids = Ids { id: self.resumes, ..Ids::default() };
        let mut cause = None;
        match result {
            Ok(Fate::Accepted { conversation, ticket }) => {
                ids.conversation = conversation.as_deref();
                ids.ticket = ticket.as_deref();
            }
            Ok(Fate::Noted { ticket }) => ids.ticket = Some(ticket),
            Ok(Fate::Held { id }) => ids.id = Some(id),
            Ok(Fate::Suspended { id, cause: why }) => {
                ids.id = Some(id);
                cause = why.as_str_name().strip_prefix("SUSPENSION_CAUSE_");
            }
            Ok(Fate::Duplicate | Fate::Unlisted | Fate::Report(_) | Fate::Ignored) => {}
            Err(refused) => cause = Some(reason_text(refused.reason())),
        }
        tracing::info!(
            target: MESSAGE_LOG,
            account = self.account,
            message_id_hash = self.id_hash,
            outcome = outcome_of(result),
            cause,
            conversation = ids.conversation,
            ticket = ids.ticket,
            id = ids.id,
            "inbound message"
        );
    }
}

#[derive(Default)]
struct Ids<'a> {
    conversation: Option<&'a str>,
    ticket: Option<&'a str>,
    id: Option<&'a str>,
}

fn outcome_of(result: &Result<Fate, Refusal>) -> &'static str {
    result.as_ref().map_or("deferred", Fate::name)
}

/// Returns the name of a provider's failure, for a log line or a span.
pub(crate) fn failure_name(error: &ProviderError) -> &'static str {
    match error {
        ProviderError::Unavailable(_) => "unavailable",
        ProviderError::RetryAfter(_) => "delayed",
        ProviderError::Refused(_) => "refused",
        ProviderError::CopiesRefused { .. } => "copies_refused",
    }
}

/// An outbound message. One that bypasses the outbox, such as a verification code, has no record.
pub(crate) struct OutboundLine<'a> {
    pub(crate) account: &'a str,
    pub(crate) queued: Option<&'a Queued>,
}

impl OutboundLine<'_> {
    /// Logs what a provider has answered. A success holds the provider's ID for the message.
    pub(crate) fn log_answer(&self, answer: &Result<Vec<u8>, ProviderError>) {
        let error = match answer {
            Ok(id) => return self.write("sent", &String::from_utf8_lossy(id), None),
            Err(error) => error,
        };
        let id = match error {
            ProviderError::CopiesRefused { provider_id, .. } => provider_id,
            _ => "",
        };
        self.write(failure_name(error), id, status_in(&error.to_string()));
    }

    /// Logs that the outbox has held, failed or skipped the message.
    pub(crate) fn log(&self, outcome: &'static str) {
        self.write(outcome, "", None);
    }

    fn write(&self, outcome: &'static str, provider_id: &str, status: Option<String>) {
        // The thread of any other message can name a person.
        let of_ticket = self.queued.filter(|queued| queued.is_ticket);
        tracing::info!(
            target: MESSAGE_LOG,
            account = self.account,
            message_id_hash = id_hash(provider_id),
            outcome,
            status,
            ticket = of_ticket.map(|queued| queued.thread.as_str()),
            entry = of_ticket.filter(|queued| queued.is_entry()).map(|queued| queued.sequence),
            "outbound message"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_is_what_sha256sum_prints() {
        assert_eq!(id_hash("abc").as_deref(), Some("ba7816bf8f01cfea"));
    }

    #[test]
    fn only_status_codes_are_taken_from_a_refusal() {
        let smtp = "the SMTP server refused the mail to 455@example.com: \
                    permanent error (550): 5.1.1 <455@example.com> is unknown";
        assert_eq!(status_in(smtp).as_deref(), Some("550 5.1.1"));
        assert_eq!(
            status_in("the provider responded with HTTP status 503").as_deref(),
            Some("503")
        );
        assert_eq!(status_in("+1 555 0100 is not a mobile number"), None);
    }
}
