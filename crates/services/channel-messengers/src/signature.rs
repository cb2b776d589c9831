//! The parts of webhook verification that several providers share.

use std::collections::BTreeMap;

use channel_adapter::{Cause, Unauthentic, Webhook, WebhookRequest};
use data_encoding::HEXLOWER;
use ring::{digest, hmac};

/// How far a request's timestamp may be from the node's clock.
const TOLERANCE_MS: u64 = 5 * 60 * 1_000;
/// Timestamps from this value on are in milliseconds, and lower ones are in seconds.
const FIRST_TIMESTAMP_MS: u64 = 100_000_000_000;

pub(crate) const UNSIGNED: Unauthentic = Unauthentic::junk("the request has no signature");
pub(crate) const WRONG_SECRET: Unauthentic =
    Unauthentic::plausible(Cause::WebhookSecret, "the signature is wrong");
pub(crate) const STALE: Unauthentic = Unauthentic::plausible(
    Cause::Clock,
    "the timestamp is more than 5 minutes from the node's clock",
);

/// Named values from a query, a form or a flat XML document.
#[derive(Debug, Default)]
pub(crate) struct Fields(pub(crate) BTreeMap<String, String>);

impl Fields {
    /// Parses a query or a form.
    pub(crate) fn from_form(form: &[u8]) -> Self {
        Self(url::form_urlencoded::parse(form).into_owned().collect())
    }

    /// Returns a value, which is empty if the name is absent.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

/// Returns a header's bytes, which are empty if it is absent.
pub(crate) fn header<'r>(request: &'r WebhookRequest, name: &str) -> &'r [u8] {
    let value = request.headers.get(name);
    value.map_or(&[], |value| value.as_bytes())
}

/// Compares two values in constant time. `ring` offers that only for HMAC tags.
pub(crate) fn secrets_match(given: &str, expected: &str) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &[]);
    let tag = hmac::sign(&key, given.as_bytes());
    hmac::verify(&key, expected.as_bytes(), tag.as_ref()).is_ok()
}

/// Returns the signature of WeChat and Weibo: the hexadecimal SHA-1 of the sorted parts.
pub(crate) fn sorted_sha1<const N: usize>(mut parts: [&str; N]) -> String {
    parts.sort_unstable();
    let joined = parts.concat();
    let hash = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, joined.as_bytes());
    HEXLOWER.encode(hash.as_ref())
}

/// Verifies the `signature` and the `timestamp` in a query from WeChat or Weibo, and returns the
/// query. That signature does not cover the body.
pub(crate) fn verify_query(request: &WebhookRequest, secret: &str) -> Result<Fields, Unauthentic> {
    let query = Fields::from_form(request.query.as_bytes());
    let expected = sorted_sha1([secret, query.get("timestamp"), query.get("nonce")]);
    if query.get("signature").len() != expected.len() {
        return Err(UNSIGNED);
    }
    if !secrets_match(query.get("signature"), &expected) {
        return Err(WRONG_SECRET);
    }
    let signed_ms = match query.get("timestamp").parse().unwrap_or(0) {
        seconds @ ..FIRST_TIMESTAMP_MS => seconds * 1_000,
        milliseconds => milliseconds,
    };
    if request.now_ms.abs_diff(signed_ms) > TOLERANCE_MS {
        return Err(STALE);
    }
    Ok(query)
}

/// Responds to the request with which a provider verifies the webhook's address.
pub(crate) fn echo(challenge: &str) -> Webhook {
    Webhook { response: challenge.to_owned(), ..Webhook::default() }
}
