//! The recovery key, which signs and encrypts backups. No backup can be restored without it.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kit::{CONTROL_GROUP, SealedValue};
use platform::keyring::{Key, Keyring};
use ports::requests::errors::internal;
use proto_api::v1::Refusal;

use crate::backup::Service;
use crate::backup::model::SINGLETON;
use crate::backup::stored::CurrentKey;

/// The start of every key, which secret scanners can search for.
const PREFIX: &str = "antr_";

/// A recovery key. Its text form is `antr_` and 43 characters.
#[derive(Clone)]
pub struct RecoveryKey(pub(crate) Key);

impl RecoveryKey {
    /// Returns a cluster's first recovery key. No rotation or retirement of a cluster key changes it.
    pub fn first_of(cluster_key: &Keyring) -> Self {
        Self(cluster_key.derive_lasting("recovery key"))
    }

    /// Returns the fingerprint, which is not secret: 12 hexadecimal digits.
    pub fn id(&self) -> String {
        format!("{:.12}", blake3::Hash::from(self.derive("fingerprint")).to_hex().as_str())
    }

    pub(crate) fn cipher(&self) -> Keyring {
        Keyring::from_key(self.0)
    }

    pub(crate) fn derive(&self, purpose: &str) -> Key {
        self.cipher().derive_active(purpose).1
    }
}

impl fmt::Display for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl FromStr for RecoveryKey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let encoded = text.trim().strip_prefix(PREFIX);
        let key = encoded.and_then(|text| URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok());
        key.map(Self).ok_or("the recovery key must be `antr_` followed by 43 characters")
    }
}

/// Returns the name under which the vault keeps a key that replaced the first one.
pub(crate) fn vault_name(key_id: &str) -> String {
    format!("recovery-key/{key_id}")
}

impl Service {
    /// Returns the fingerprint of the key for new backups.
    pub(crate) async fn current_key_id(&self) -> Result<String, Refusal> {
        let store = &self.context.store;
        match store.get::<CurrentKey>(CONTROL_GROUP, SINGLETON).await? {
            Some(current) => Ok(current.value.key_id),
            None => Ok(RecoveryKey::first_of(&self.context.keyring).id()),
        }
    }

    /// Returns the current key or an earlier one.
    pub(crate) async fn key(&self, key_id: &str) -> Result<RecoveryKey, Refusal> {
        let first = RecoveryKey::first_of(&self.context.keyring);
        let name = vault_name(key_id);
        if first.id() == key_id {
            return Ok(first);
        }
        let missing = || internal(format!("the recovery key {key_id} is missing"));
        let sealed = self.context.store.get::<SealedValue>(CONTROL_GROUP, &name);
        let key = self.context.vault.open(&sealed.await?.ok_or_else(missing)?.value)?;
        key.try_into().map(RecoveryKey).map_err(|_| missing())
    }
}
