//! Signs what a service gives to clients, so that any node can verify it without reading a record.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use keyring::KeyId;
use ring::{digest, hmac};

use crate::ServiceContext;

impl ServiceContext {
    /// Derives the HMAC key for `purpose` from the cluster key `id`, if this node has that key.
    pub fn signing_key(&self, id: KeyId, purpose: &str) -> Option<hmac::Key> {
        Some(hmac::Key::new(hmac::HMAC_SHA256, &self.keyring.derive(id, purpose)?))
    }

    /// Returns a token for a URL: in Base64, the active key's ID, an HMAC and the payload.
    pub fn sign_token(&self, purpose: &str, payload: &[u8]) -> String {
        let (key_id, key) = self.keyring.derive_active(purpose);
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), payload);
        URL_SAFE_NO_PAD.encode([&key_id.to_be_bytes(), tag.as_ref(), payload].concat())
    }

    /// Returns the payload of a token from [`Self::sign_token`], unless the token is forged.
    pub fn verify_token(&self, purpose: &str, token: &str) -> Option<Vec<u8>> {
        let token = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (key_id, rest) = token.split_first_chunk()?;
        let (tag, payload) = rest.split_at_checked(digest::SHA256_OUTPUT_LEN)?;
        let key = self.signing_key(KeyId::from_be_bytes(*key_id), purpose)?;
        hmac::verify(&key, payload, tag).ok().map(|()| payload.to_vec())
    }
}
