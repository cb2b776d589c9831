//! Signed paths: `/files/` and then a token whose payload is the encoded [`Grant`].

use kit::token::{TokenError, TokenPurpose};
use ports::requests::errors::{permission_denied, refusal};
use prost::Message as _;
use proto_api::v1::{ErrorReason, Refusal};

use crate::Files;
use crate::stored::Grant;

const PURPOSE: TokenPurpose = TokenPurpose::AttachmentPath;

impl Files {
    /// Returns the path that permits `grant` at every node.
    pub(crate) fn sign(&self, grant: &Grant) -> String {
        let token = self.context.sign_token(PURPOSE, &grant.encode_to_vec(), grant.expires_wall_ms);
        format!("/files/{token}")
    }

    /// Returns the grant in a path from [`Self::sign`], unless it is forged or has expired.
    pub(crate) fn verify(&self, path: &str) -> Result<Grant, Refusal> {
        let invalid = || permission_denied("the path's signature is invalid");
        let token = path.strip_prefix("/files/").ok_or_else(invalid)?;
        match self.context.verify_token_across_restores(PURPOSE, token) {
            Ok(token) => Grant::decode(token.payload.as_slice()).map_err(|_| invalid()),
            Err(TokenError::Expired) => {
                Err(refusal(ErrorReason::TokenExpired, "the path has expired; request a new one"))
            }
            Err(_) => Err(invalid()),
        }
    }
}
