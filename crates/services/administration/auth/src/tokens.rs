//! The tokens that the cluster signs.
//!
//! A token is an HS256 JWT whose key is derived from the cluster key and the cluster ID. Its kind is
//! a signed claim, so one kind cannot pass for another. Rotating the cluster key revokes all tokens.

use keyring::{KeyId, Keyring};
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{RefusalExt as _, refusal, unauthenticated};
use requests::limits;
use serde::{Deserialize, Serialize};

use crate::jwt::{self, Unverified};

/// How many characters of the cluster ID a key ID contains, to recognize other clusters' tokens.
const CLUSTER_PREFIX_CHARS: usize = 8;

#[derive(Serialize, Deserialize)]
pub(crate) struct Claims {
    pub(crate) expires_wall_ms: u64,
    pub(crate) subject: Subject,
}

/// Who a token identifies.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Subject {
    Staff(Session),
    Visitor(Visitor),
    /// An operator with access to a node's disk.
    Recovery,
}

/// A staff user's session. The user's rights are in their record, not in the token.
#[derive(Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) user: String,
    pub(crate) id: String,
    pub(crate) generation: u64,
    /// The revision of the user's record at sign-in. An older replica cannot verify the token.
    pub(crate) revision: u64,
}

/// A customer on one channel account.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Visitor {
    pub(crate) account: String,
    pub(crate) customer: String,
    pub(crate) verified: bool,
    pub(crate) display_name: String,
    pub(crate) attributes: Vec<(String, String)>,
    /// The only conversation that the token reaches, or empty for all of the customer's.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) conversation_id: String,
}

/// Signs and verifies one cluster's tokens.
pub(crate) struct Signer<'a> {
    pub(crate) keyring: &'a Keyring,
    pub(crate) cluster_id: &'a str,
}

impl Signer<'_> {
    pub(crate) fn sign(&self, claims: &Claims) -> String {
        let (id, key) = self.keyring.derive_active(&self.purpose());
        jwt::sign(&format!("{}/{id}", self.cluster_prefix()), &key, claims)
    }

    /// Returns the claims of a token that this cluster signed with its active key or a newer one.
    pub(crate) fn verify(&self, token: &str, now_ms: u64) -> Result<Claims, Refusal> {
        let token = Unverified::parse(token).ok_or_else(invalid)?;
        let key_id = token.key_id().and_then(|id| id.rsplit_once('/'));
        let (cluster, key_id) = key_id.ok_or_else(invalid)?;
        let key_id: KeyId = key_id.parse().map_err(|_| invalid())?;
        if cluster != self.cluster_prefix() {
            return Err(unauthenticated("the token belongs to another cluster"));
        }
        if key_id < self.keyring.active() {
            return Err(unauthenticated("the token was revoked by a key rotation; sign in again"));
        }
        let key = self.keyring.derive(key_id, &self.purpose());
        let key = key.ok_or_else(node_behind)?;
        let claims: Claims = token.verify_hs256(&key).ok_or_else(invalid)?;
        if claims.expires_wall_ms <= now_ms {
            return Err(refusal(ErrorReason::TokenExpired, "the token has expired; sign in again"));
        }
        Ok(claims)
    }

    fn purpose(&self) -> String {
        format!("tokens of {}", self.cluster_id)
    }

    fn cluster_prefix(&self) -> &str {
        let prefix = self.cluster_id.get(..CLUSTER_PREFIX_CHARS);
        prefix.unwrap_or(self.cluster_id)
    }
}

impl crate::Auth {
    /// Returns the claims of a token of this cluster, or of a visitor's token from before a recovery.
    /// Staff must sign in again, because the recovery may have lost the end of a session.
    pub(crate) fn verify_token(&self, token: &str) -> Result<Claims, Refusal> {
        let now_ms = self.context.now_ms();
        self.signer().verify(token, now_ms).or_else(|refused| {
            let former = self.context.cluster.recovered_from();
            let claims = former.and_then(|cluster_id| {
                Signer { cluster_id: &cluster_id, ..self.signer() }.verify(token, now_ms).ok()
            });
            claims.filter(|claims| matches!(claims.subject, Subject::Visitor(_))).ok_or(refused)
        })
    }
}

/// Returns the refusal for a credential that is malformed, forged or revoked.
pub(crate) fn invalid() -> Refusal {
    unauthenticated("the token or API key is invalid or was revoked")
}

/// Returns the retryable refusal for a credential that is newer than this node's state.
pub(crate) fn node_behind() -> Refusal {
    let message = "this node has not yet learned about the credential; retry shortly";
    refusal(ErrorReason::ClusterForming, message).retry(limits::RETRY_LEADER_MS)
}

/// Creates an admin token from the cluster key alone, for an operator with access to a node's disk.
/// Every node accepts it until `expires_wall_ms`, even before the cluster has formed.
pub fn recovery_token(keyring: &Keyring, cluster_id: &str, expires_wall_ms: u64) -> String {
    let claims = Claims { expires_wall_ms, subject: Subject::Recovery };
    Signer { keyring, cluster_id }.sign(&claims)
}

/// Returns the token that authorizes `CreateFirstAdmin`. It is valid until the cluster has an admin
/// or the cluster key is rotated, and it is not a bearer token.
pub fn setup_token(keyring: &Keyring, cluster_id: &str) -> String {
    let (_, key) = keyring.derive_active(&format!("setup token of {cluster_id}"));
    format!("ants_{}", jwt::encode(&key[..24]))
}
