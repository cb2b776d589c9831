//! Reply tokens and resume tokens, which are signed with the cluster key.
//!
//! A reply token names a ticket, and a resume token names a conversation. A token is
//! `PAYLOAD-KEY-MAC`. Issuing one writes nothing.

use channel_adapter::InboundMessage;
use channel_mail::STAFF_TOKEN;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{refusal, unauthenticated};
use ring::hmac;
use service_kit::{Credential, HOUR_MS, ServiceContext, hex, locate_conversation};

use crate::model::hash;
use crate::stored::IncomingMail;

/// Joins a reply token and the reference of the credential that the same mail carries.
pub(crate) const REFERENCE_SEPARATOR: &str = "--";
const MAC_BYTES: usize = 12;
const REPLY: &str = "channel reply token";
const REFERENCE: &str = "channel ticket reference";
const RESUME: &str = "channel resume link";
pub(crate) const RESUME_TTL_MS: u64 = HOUR_MS;

fn mac(key: &[u8], payload: &str) -> String {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), payload.as_bytes());
    hex(&tag.as_ref()[..MAC_BYTES])
}

fn sign(context: &ServiceContext, purpose: &str, payload: &str) -> String {
    let (id, key) = context.keyring.derive_active(purpose);
    format!("{payload}-{id}-{}", mac(&key, payload))
}

/// Returns the payload of a genuine token, and the ID of its key.
fn verify<'a>(context: &ServiceContext, purpose: &str, token: &'a str) -> Option<(&'a str, u32)> {
    let (rest, given) = token.rsplit_once('-')?;
    let (payload, id) = rest.rsplit_once('-')?;
    let id = id.parse().ok()?;
    let key = context.keyring.derive(id, purpose)?;
    // Comparing MACs of the two values takes a time that reveals nothing about the expected one.
    (mac(&key, given) == mac(&key, &mac(&key, payload))).then_some((payload, id))
}

/// Returns the token with which answers find a ticket. It has only lowercase letters, digits and
/// hyphens, because mail programs may change the case of a Message-ID.
pub(crate) fn reply_token(context: &ServiceContext, ticket_id: &str) -> String {
    sign(context, REPLY, &ticket_id.to_ascii_lowercase())
}

/// Returns the ticket of a genuine reply token. Tokens outlive key rotations, because a customer can
/// answer an old mail.
pub(crate) fn replied_to(context: &ServiceContext, token: &str) -> Option<String> {
    let token = token.split_once(REFERENCE_SEPARATOR).map_or(token, |(token, _reference)| token);
    verify(context, REPLY, token).map(|(payload, _)| payload.to_ascii_uppercase())
}

/// Returns the reference that a mail's body shows. Text is passed on more freely than headers, so the
/// reference has its own key, and is no reply token.
pub(crate) fn ticket_reference(context: &ServiceContext, ticket_id: &str) -> String {
    sign(context, REFERENCE, &ticket_id.to_ascii_lowercase())
}

/// Returns the tickets of the genuine references in a mail's body.
pub(crate) fn referenced_tickets(context: &ServiceContext, mail: &IncomingMail) -> Vec<String> {
    let references = mail.ticket_references.iter();
    let genuine = references.filter_map(|reference| verify(context, REFERENCE, reference));
    genuine.map(|(payload, _)| payload.to_ascii_uppercase()).collect()
}

/// Returns true if a mail answers a mail to staff, and none of a ticket.
pub(crate) fn answers_staff_mail(message: &InboundMessage) -> bool {
    message.mail.is_some() && message.reply_tokens == [STAFF_TOKEN]
}

/// The content of a resume token.
pub(crate) struct Resume {
    pub(crate) conversation_id: String,
    /// Identifies the link, so that it works only once. It has no `.`.
    pub(crate) nonce: String,
    pub(crate) expires_wall_ms: u64,
}

impl Resume {
    pub(crate) fn new(conversation_id: &str, nonce: &str, now_ms: u64) -> Self {
        Self {
            conversation_id: conversation_id.to_owned(),
            nonce: nonce.chars().take(16).collect(),
            expires_wall_ms: now_ms + RESUME_TTL_MS,
        }
    }

    /// Identifies the link for its revocation. Fails if the conversation's ID is malformed.
    pub(crate) fn credential(&self) -> Result<Credential, Refusal> {
        let (cell, id) = locate_conversation(&self.conversation_id)?;
        Ok(Credential::new(cell, &[RESUME, &id, &self.nonce]))
    }

    pub(crate) fn sign(&self, context: &ServiceContext) -> String {
        let payload = format!("{}.{}.{:x}", self.conversation_id, self.nonce, self.expires_wall_ms);
        sign(context, RESUME, &payload)
    }

    /// Checks a token's signature and expiry. Like a visitor token, it ends with a key rotation.
    pub(crate) fn verify(context: &ServiceContext, token: &str) -> Result<Self, Refusal> {
        let parse = || {
            let (payload, key_id) = verify(context, RESUME, token)?;
            let mut fields = payload.split('.');
            let resume = Self {
                conversation_id: fields.next()?.to_owned(),
                nonce: fields.next()?.to_owned(),
                expires_wall_ms: u64::from_str_radix(fields.next()?, 16).ok()?,
            };
            (key_id >= context.keyring.active()).then_some(resume)
        };
        let resume = parse().ok_or_else(invalid_link)?;
        if resume.expires_wall_ms <= context.now_ms() {
            return Err(refusal(
                ErrorReason::TokenExpired,
                "the link has expired; ask for a new one",
            ));
        }
        Ok(resume)
    }
}

pub(crate) fn invalid_link() -> Refusal {
    unauthenticated("the link is invalid or has been used; ask for a new one")
}

/// Returns the ID of the `DedupMarker` record whose time ends a ticket's earlier resume links.
pub(crate) fn revocation_id(ticket_id: &str) -> String {
    hash(&[RESUME, ticket_id])
}
