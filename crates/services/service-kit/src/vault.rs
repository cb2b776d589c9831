//! Values that are stored in the control group, encrypted with the cluster key.
//!
//! Every encrypted value is a [`SealedValue`], so that key rotation finds all of them in one kind.

use keyring::Keyring;
use platform::Env;
use proto_api::v1::Refusal;
use requests::errors::internal;

use crate::store::Store;

/// An encrypted value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SealedValue {
    /// The name, which starts with its owner: `secret/smtp`, `totp/ann` or `webhook/ID`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The output of [`Keyring::seal`].
    #[prost(bytes = "vec", tag = "2")]
    pub ciphertext: Vec<u8>,
    /// When the value was set, in Unix milliseconds.
    #[prost(uint64, tag = "3")]
    pub updated_wall_ms: u64,
}

crate::entity!(|value| SealedValue { kind: "sealed_value", id: value.name.clone() });

/// Encrypts and decrypts [`SealedValue`]s. Cheap to clone.
#[derive(Clone)]
pub struct Vault {
    env: Env,
    store: Store,
    keyring: Keyring,
}

impl Vault {
    /// Creates a vault on the control group's store.
    pub fn new(env: Env, store: Store, keyring: Keyring) -> Self {
        Self { env, store, keyring }
    }

    /// Encrypts a value. The caller writes the result to the control group.
    pub fn seal(&self, name: &str, plaintext: &[u8]) -> SealedValue {
        SealedValue {
            name: name.to_owned(),
            ciphertext: self.keyring.seal(name, plaintext, &self.env.random),
            updated_wall_ms: self.env.clock.now_ms(),
        }
    }

    /// Decrypts a value.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the value is corrupt or this node lacks its key.
    pub fn open(&self, sealed: &SealedValue) -> Result<Vec<u8>, Refusal> {
        let opened = self.keyring.open(&sealed.name, &sealed.ciphertext);
        opened.map_err(|error| internal(format!("cannot decrypt {}: {error}", sealed.name)))
    }

    /// Reads a value from the local replica and decrypts it. This needs no quorum.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub fn get(&self, name: &str) -> Result<Option<Vec<u8>>, Refusal> {
        let stored = self.store.local_control().get::<SealedValue>(name)?;
        stored.map(|stored| self.open(&stored.value)).transpose()
    }
}
