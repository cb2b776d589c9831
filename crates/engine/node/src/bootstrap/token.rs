//! Join tokens: signed, expiring permissions for one node to join at one site.
//!
//! A token also holds the fingerprint of the cluster's CA, by which the joining node recognizes the
//! cluster. Issuing a token writes nothing. The control state records its ID with the node that
//! used it, so it works only once. The tokens of a bootstrap secret are the exception.
//!
//! ```text
//! "antjoin1_" token(CA fingerprint, ID, site)
//! ```

use std::io;
use std::path::Path;

use platform::keyring::Keyring;
use platform::keyring::token::{self, TokenPurpose};
use platform::{Env, Random};
use tls::Fingerprint;

use crate::bootstrap::certificates::load_authority;

/// The start of every join token, which secret scanners can search for.
const PREFIX: &str = "antjoin1_";
const PURPOSE: TokenPurpose = TokenPurpose::Join;
/// Maximum length of a token in bytes.
const TOKEN_BYTES_MAX: usize = 512;

/// The ID of every reusable token. Each join with such a token is recorded under a new ID.
pub(crate) const REUSABLE_ID: u64 = u64::MAX;

/// Returns a random token ID. The ID 0 stands for a join without a token.
pub fn new_id(random: &Random) -> u64 {
    random.next_u64().clamp(1, REUSABLE_ID - 1)
}

/// The reason why a join token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// No token was given.
    #[error("joining a cluster requires a join token")]
    Missing,
    /// The text is not a join token.
    #[error("the join token is malformed; check that it was copied completely")]
    Malformed,
    /// The signature does not match.
    #[error("the join token is from another cluster, or the key that signed it was retired")]
    Forged,
    /// The token's lifetime is over.
    #[error("the join token has expired")]
    Expired,
    /// The token is for another site, which is given.
    #[error("the join token is for site {0}")]
    OtherSite(String),
}

/// A decoded token whose signature has not been checked.
pub(crate) struct JoinToken {
    pub(crate) authority: Fingerprint,
    id: u64,
    site: String,
}

impl JoinToken {
    pub(crate) fn parse(text: &str) -> Result<Self, TokenError> {
        match text.trim() {
            "" => Err(TokenError::Missing),
            text if text.len() > TOKEN_BYTES_MAX => Err(TokenError::Malformed),
            text => Self::decode(text).ok_or(TokenError::Malformed),
        }
    }

    fn decode(text: &str) -> Option<Self> {
        let payload = token::unverified_payload(text.strip_prefix(PREFIX)?)?;
        let (authority, rest) = payload.split_first_chunk::<32>()?;
        let (id, site) = rest.split_first_chunk::<8>()?;
        Some(Self {
            authority: *authority,
            id: u64::from_be_bytes(*id),
            site: String::from_utf8(site.to_vec()).ok()?,
        })
    }
}

/// Issues and verifies the join tokens of a cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct JoinTokens {
    pub(crate) keyring: Keyring,
    pub(crate) authority: Fingerprint,
}

impl JoinTokens {
    /// Reads the keys from a member's data directory. The node may be running.
    ///
    /// # Errors
    /// Fails if a key file is missing, unreadable or corrupt.
    pub async fn load(env: &Env, dir: &Path) -> io::Result<Self> {
        let (keyring, authority) = load_authority(env, dir).await?;
        let authority = authority.fingerprint();
        Ok(Self { keyring, authority })
    }

    /// Creates a token with which one node can join at `site` until `expires_wall_ms`.
    pub fn issue(&self, site: &str, expires_wall_ms: u64, random: &Random) -> String {
        self.encode(site, expires_wall_ms, new_id(random))
    }

    /// Creates a token with which any number of nodes can join at `site` until its key is retired.
    pub(crate) fn issue_reusable(&self, site: &str) -> String {
        self.encode(site, token::NEVER, REUSABLE_ID)
    }

    /// Like [`Self::issue`], with an `id` from [`new_id`] by which the caller can revoke the token.
    pub fn encode(&self, site: &str, expires_wall_ms: u64, id: u64) -> String {
        let payload = [&self.authority[..], &id.to_be_bytes(), site.as_bytes()].concat();
        format!("{PREFIX}{}", self.keyring.sign(PURPOSE, &payload, expires_wall_ms))
    }

    /// Returns true if a token names this cluster, whether or not it is still valid.
    pub fn is_from_this_cluster(&self, text: &str) -> bool {
        JoinToken::parse(text).is_ok_and(|token| token.authority == self.authority)
    }

    /// Checks a token for a join at `site` and returns its ID. The control group checks that it is
    /// unused.
    pub(crate) fn verify(&self, text: &str, site: &str, now_ms: u64) -> Result<u64, TokenError> {
        let claimed = JoinToken::parse(text)?;
        // A recovery or a restore keeps the cluster key but replaces the CA, which ends all tokens.
        if claimed.authority != self.authority {
            return Err(TokenError::Forged);
        }
        let signed = text.trim().trim_start_matches(PREFIX);
        match self.keyring.verify(PURPOSE, signed, now_ms) {
            Ok(_) if claimed.site == site => Ok(claimed.id),
            Ok(_) => Err(TokenError::OtherSite(claimed.site)),
            Err(token::TokenError::Expired) => Err(TokenError::Expired),
            Err(_) => Err(TokenError::Forged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(random: &Random) -> JoinTokens {
        JoinTokens { keyring: Keyring::generate(random), authority: [7; 32] }
    }

    #[test]
    fn token_is_valid_only_for_its_site_cluster_and_lifetime() {
        let random = Random::from_seed(1);
        let (ours, theirs) = (tokens(&random), tokens(&random));
        let token = ours.issue("fra", 100, &random);
        assert!(ours.verify(&token, "fra", 99).is_ok());
        assert_eq!(ours.verify(&token, "fra", 100), Err(TokenError::Expired));
        let other_site = TokenError::OtherSite("fra".to_owned());
        assert_eq!(ours.verify(&token, "iad", 0), Err(other_site));
        assert_eq!(theirs.verify(&token, "fra", 0), Err(TokenError::Forged));
        let recovered = JoinTokens { authority: [8; 32], ..ours.clone() };
        assert_eq!(recovered.verify(&token, "fra", 0), Err(TokenError::Forged));
        for length in 0..token.len() {
            assert!(ours.verify(&token[..length], "fra", 0).is_err());
        }
    }
}
