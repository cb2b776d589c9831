//! Signed paths: `/files/` and then, in Base64, the key's ID, an HMAC and the encoded [`Grant`].

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message as _;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{permission_denied, refusal};
use ring::{digest, hmac};

use crate::Attachments;
use crate::stored::Grant;

const PURPOSE: &str = "attachment path";

impl Attachments {
    /// Returns the path that permits `grant` at every node.
    pub(crate) fn sign(&self, grant: &Grant) -> String {
        let (key_id, key) = self.context.keyring.derive_active(PURPOSE);
        let payload = grant.encode_to_vec();
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), &payload);
        let token = [&key_id.to_be_bytes(), tag.as_ref(), &payload].concat();
        format!("/files/{}", URL_SAFE_NO_PAD.encode(token))
    }

    /// Returns the grant in a path from [`Self::sign`], unless it is forged or has expired.
    pub(crate) fn verify(&self, path: &str) -> Result<Grant, Refusal> {
        let open = || {
            let token = URL_SAFE_NO_PAD.decode(path.strip_prefix("/files/")?).ok()?;
            let (key_id, rest) = token.split_first_chunk()?;
            let (tag, payload) = rest.split_at_checked(digest::SHA256_OUTPUT_LEN)?;
            let key_id = keyring::KeyId::from_be_bytes(*key_id);
            let key = self.context.keyring.derive(key_id, PURPOSE)?;
            hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, &key), payload, tag).ok()?;
            Grant::decode(payload).ok()
        };
        let grant = open().ok_or_else(|| permission_denied("the path's signature is invalid"))?;
        if grant.expires_wall_ms <= self.context.now_ms() {
            let message = "the path has expired; request a new one";
            return Err(refusal(ErrorReason::TokenExpired, message));
        }
        Ok(grant)
    }
}
