//! Access tokens by the client credentials grant (RFC 6749, section 4.4), as Zendesk issues them.
//!
//! The grant has no refresh token, so a token is renewed by asking for another one. Tokens stay in
//! the memory of the node that reads the source. A new leader asks for its own.

use std::sync::Arc;

use kit::MINUTE_MS;
use reqwest::header::HeaderValue;
use serde_json::{Value, json};

use super::json::text;

/// The lifetime that a request asks for, which is Zendesk's default. Unless a request names one,
/// the response can lack it.
const LIFETIME_S: u64 = 1_800;
/// The length of the longest error code that is shown to the admin.
const CODE_BYTES_MAX: usize = 40;

/// The current access token of one import. Its lock lets only one request renew it.
pub(crate) type TokenCache = Arc<tokio::sync::Mutex<Option<AccessToken>>>;

/// An access token with its lifetime.
pub(crate) struct AccessToken {
    /// The value of the `Authorization` header.
    pub(super) header: HeaderValue,
    /// When to replace it, in Unix milliseconds.
    pub(super) renew_ms: u64,
}

impl AccessToken {
    /// Reads the response to a request of `asked_ms`. The token is renewed a minute before it
    /// expires, or after four fifths of a short life.
    pub(super) fn read(response: &Value, asked_ms: u64) -> Option<Self> {
        let token = response["access_token"].as_str().filter(|token| !token.is_empty())?;
        let mut header = HeaderValue::from_str(&format!("Bearer {token}")).ok()?;
        header.set_sensitive(true);
        let lifetime_s = text(&response["expires_in"]).parse().unwrap_or(LIFETIME_S);
        let lifetime_ms = lifetime_s.saturating_mul(1_000);
        let margin_ms = MINUTE_MS.min(lifetime_ms / 5);
        Some(Self { header, renew_ms: asked_ms.saturating_add(lifetime_ms - margin_ms) })
    }
}

/// Returns the body of a request for a token that can only read.
pub(super) fn grant(client_id: &str, secret: &str) -> Value {
    json!({
        "grant_type": "client_credentials",
        "client_id": client_id,
        "client_secret": secret,
        "scope": "read",
        "expires_in": LIFETIME_S,
    })
}

/// Describes a refused grant by its error code. The rest of the response could repeat the secret.
pub(super) fn describe_refusal(host: &str, response: &Value) -> String {
    let code = response["error"].as_str().unwrap_or_default();
    let is_code = (1..=CODE_BYTES_MAX).contains(&code.len())
        && code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    let remedy = match code {
        "invalid_scope" => "allow it the scope read",
        _ => "check its identifier and its secret, and that its kind is Confidential",
    };
    let code = if is_code { format!(" ({code})") } else { String::new() };
    format!("{host} does not accept the OAuth client{code}; {remedy}")
}
