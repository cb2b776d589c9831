//! Ties a verified customer's token to the identity secret that signed their JWT.
//!
//! Invariant: such a token works only while its account has that secret. Storing the same value
//! again, or rotating the cluster key, ends nothing.

use kit::{SealedValue, Stored};
use proto_api::v1::Refusal;
use serde::{Deserialize, Serialize};

use crate::tokens::{self, Visitor};
use crate::{Auth, jwt, secrets};

/// The `purpose` of an identity secret whose value was stored since 0.4.0. The tokens of 0.3.0 name
/// no secret, so they work only with one that lacks it.
const PURPOSE: &str = "identity";

/// One value of an account's identity secret.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SecretVersion {
    /// A keyed hash of the value.
    fingerprint: String,
    /// The revision of its record. An older replica may still have the previous value.
    revision: u64,
}

/// Returns the name of the sealed value that holds an account's identity secret.
pub(crate) fn sealed_name(account: &str) -> String {
    secrets::sealed_name(&format!("{}{account}", secrets::IDENTITY_PREFIX))
}

impl Auth {
    /// Decrypts an identity secret, and returns it with its version.
    pub(crate) fn open_identity_secret(
        &self,
        sealed: &Stored<SealedValue>,
    ) -> Result<(Vec<u8>, SecretVersion), Refusal> {
        let secret = self.context.vault.open(&sealed.value)?;
        let hash = self.context.keyring.lasting_hash("identity secrets", &secret);
        let fingerprint = jwt::encode(&hash[..12]);
        Ok((secret, SecretVersion { fingerprint, revision: sealed.revision }))
    }

    /// Returns the `purpose` of an identity secret that is set to `value`.
    pub(crate) fn identity_purpose(&self, earlier: Option<&SealedValue>, value: &[u8]) -> String {
        let has_value =
            |it: &&SealedValue| self.context.vault.open(it).is_ok_and(|old| old == value);
        earlier.filter(has_value).map_or_else(|| PURPOSE.to_owned(), |same| same.purpose.clone())
    }

    /// Checks that the secret which has verified a customer is still their account's.
    pub(crate) fn check_identity_secret(&self, visitor: &Visitor) -> Result<(), Refusal> {
        if !visitor.verified {
            return Ok(());
        }
        let control = self.context.store.local_control();
        let current = control.get::<SealedValue>(&sealed_name(&visitor.account))?;
        let is_current = match (&visitor.secret, &current) {
            (Some(used), Some(current)) => {
                self.open_identity_secret(current)?.1.fingerprint == used.fingerprint
            }
            // A node of 0.3.0 issues such tokens until the upgrade is finalized.
            (None, Some(current)) => {
                current.value.purpose != PURPOSE || !(self.deps.has_format_11)()
            }
            (_, None) => false,
        };

        if is_current {
            Ok(())
        } else if visitor.secret.as_ref().is_some_and(|used| control.0.revision() < used.revision) {
            Err(tokens::node_behind())
        } else {
            Err(tokens::invalid())
        }
    }
}
