//! Time-based one-time passwords (RFC 6238), with the parameters that all authenticator apps
//! support: SHA-1, six digits and 30-second steps.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use ring::hmac;

use crate::jwt::secrets_match;

/// The length of a secret (RFC 4226, section 4).
pub(crate) const SECRET_BYTES: usize = 20;
const STEP_MS: u64 = 30_000;

/// Returns the name of the sealed value that holds a user's secret.
pub(crate) fn secret_name(user: &str) -> String {
    format!("totp/{user}")
}

/// Returns the name of the sealed value that holds a secret until the user confirms it.
pub(crate) fn pending_name(user: &str) -> String {
    format!("totp/{user}/pending")
}

/// Returns the code that is current at `wall_ms`.
pub(crate) fn code(secret: &[u8], wall_ms: u64) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret);
    let tag = hmac::sign(&key, &(wall_ms / STEP_MS).to_be_bytes());
    let tag = tag.as_ref();
    let at = usize::from(tag[tag.len() - 1] & 0xf);
    let number = u32::from_be_bytes([tag[at] & 0x7f, tag[at + 1], tag[at + 2], tag[at + 3]]);
    format!("{:06}", number % 1_000_000)
}

/// Returns the time step of `given` if it is the previous, the current or the next code.
pub(crate) fn verify(secret: &[u8], given: &str, now_ms: u64) -> Option<u64> {
    [now_ms + STEP_MS, now_ms, now_ms.saturating_sub(STEP_MS)]
        .into_iter()
        .find(|wall_ms| secrets_match(code(secret, *wall_ms), given))
        .map(|wall_ms| wall_ms / STEP_MS)
}

/// The last time step that each enrolled user has used on this node.
#[derive(Default)]
pub(crate) struct UsedCodes(Mutex<BTreeMap<String, u64>>);

impl UsedCodes {
    /// Marks a step as used. Returns false if this step or a later one was already used.
    pub(crate) fn consume(&self, user: &str, step: u64) -> bool {
        let mut used = self.0.lock();
        let last = used.entry(user.to_owned()).or_default();
        let is_new = step > *last;
        *last = step.max(*last);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_match_the_vectors_of_rfc_6238() {
        let secret = b"12345678901234567890";
        assert_eq!(code(secret, 59_000), "287082");
        assert_eq!(code(secret, 1_111_111_109_000), "081804");
        assert_eq!(verify(secret, "287082", 89_000), Some(1));
        assert_eq!(verify(secret, "287082", 90_000), None);
    }
}
