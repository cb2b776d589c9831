//! Signed paths: `/files/` and then, in Base64, the key's ID, an HMAC and the encoded [`Grant`].

use prost::Message as _;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{permission_denied, refusal};

use crate::Attachments;
use crate::stored::Grant;

const PURPOSE: &str = "attachment path";

impl Attachments {
    /// Returns the path that permits `grant` at every node.
    pub(crate) fn sign(&self, grant: &Grant) -> String {
        format!("/files/{}", self.context.sign_token(PURPOSE, &grant.encode_to_vec()))
    }

    /// Returns the grant in a path from [`Self::sign`], unless it is forged or has expired.
    pub(crate) fn verify(&self, path: &str) -> Result<Grant, Refusal> {
        let open = || {
            let payload = self.context.verify_token(PURPOSE, path.strip_prefix("/files/")?)?;
            Grant::decode(payload.as_slice()).ok()
        };
        let grant = open().ok_or_else(|| permission_denied("the path's signature is invalid"))?;
        if grant.expires_wall_ms <= self.context.now_ms() {
            let message = "the path has expired; request a new one";
            return Err(refusal(ErrorReason::TokenExpired, message));
        }
        Ok(grant)
    }
}
