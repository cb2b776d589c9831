//! Signs and verifies HTTP requests as in the Standard Webhooks specification.
//!
//! The signature is the HMAC-SHA-256 of `ID.TIMESTAMP.BODY`. The three values travel in the headers
//! `webhook-id`, `webhook-timestamp` and `webhook-signature`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::RequestBuilder;
use reqwest::header::HeaderMap;
use ring::hmac;

/// How far a request's timestamp may be from the receiver's clock.
const TOLERANCE_S: u64 = 5 * 60;
const SECRET_PREFIX: &str = "whsec_";
/// The most signatures that are checked in one request. A sender that rotates its key sends two.
const SIGNATURES_MAX: usize = 4;

/// Returns a key in the form that receivers' libraries accept.
pub fn format_secret(key: &[u8]) -> String {
    format!("{SECRET_PREFIX}{}", STANDARD.encode(key))
}

/// Returns the key in a secret, or `None` unless the secret is `whsec_` followed by 24 to 64 bytes
/// in Base64.
pub fn parse_secret(secret: &str) -> Option<Vec<u8>> {
    let key = STANDARD.decode(secret.strip_prefix(SECRET_PREFIX)?).ok()?;
    (24..=64).contains(&key.len()).then_some(key)
}

/// Returns the value of the `webhook-signature` header.
pub fn signature(key: &[u8], id: &str, timestamp_s: u64, body: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let tag = hmac::sign(&key, &signed_content(id, timestamp_s, body));
    format!("v1,{}", STANDARD.encode(tag))
}

/// Adds the body and the three headers to a request.
pub fn sign(
    request: RequestBuilder,
    key: &[u8],
    id: &str,
    now_s: u64,
    body: Vec<u8>,
) -> RequestBuilder {
    request
        .header("webhook-id", id)
        .header("webhook-timestamp", now_s)
        .header("webhook-signature", signature(key, id, now_s, &body))
        .body(body)
}

/// Verifies a request's signature in constant time.
///
/// # Errors
/// Returns the reason if a header is missing, if no signature matches, or if the timestamp is more
/// than 5 minutes from `now_s`.
pub fn verify(
    key: &[u8],
    headers: &HeaderMap,
    body: &[u8],
    now_s: u64,
) -> Result<(), &'static str> {
    let header = |name: &str| {
        let value = headers.get(name).and_then(|value| value.to_str().ok());
        value.ok_or("a signature header is missing")
    };
    let timestamp_s: u64 =
        header("webhook-timestamp")?.parse().map_err(|_| "the timestamp is malformed")?;
    if timestamp_s.abs_diff(now_s) > TOLERANCE_S {
        return Err("the timestamp is more than 5 minutes from the node's clock");
    }
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let content = signed_content(header("webhook-id")?, timestamp_s, body);
    header("webhook-signature")?
        .split(' ')
        .filter_map(|signature| STANDARD.decode(signature.strip_prefix("v1,")?).ok())
        .take(SIGNATURES_MAX)
        .any(|tag| hmac::verify(&key, &content, &tag).is_ok())
        .then_some(())
        .ok_or("the signature is wrong")
}

fn signed_content(id: &str, timestamp_s: u64, body: &[u8]) -> Vec<u8> {
    [format!("{id}.{timestamp_s}.").as_bytes(), body].concat()
}
