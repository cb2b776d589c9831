//! The cluster key, which every node holds, and the keys that are derived from it.
//!
//! The cluster key is never used directly. [`Keyring::derive`] returns one key per purpose, such as
//! fingerprinting requests, [`Keyring::sign`] creates a [`token`], and [`Keyring::seal`] encrypts
//! secrets that are stored as records.
//!
//! Rotation adds a key with a higher ID and then activates it. An older key still verifies tokens
//! until it is retired, and still decrypts until it is erased. What must never change derives from
//! the *lasting key* instead, which signs nothing.

mod purpose;
pub mod token;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

use crate::Random;

/// The length of every key in bytes.
pub const KEY_BYTES: usize = 32;
/// The kind of the control group's records that name the cluster keys that a rotation has replaced.
pub const SUPERSEDED_KEY_KIND: &str = "superseded_key";
/// The length of an encoded key ID in bytes.
const ID_BYTES: usize = 4;
/// The purpose of the key that encrypts secrets.
const SEALING: &str = "sealing";
/// The purpose of the lasting key.
const LASTING: &str = "lasting";

/// The generation of a cluster key, starting at 1.
pub type KeyId = u32;
/// A secret key.
pub type Key = [u8; KEY_BYTES];

/// A node's cluster keys. Clones share the same keys, so they all observe a rotation.
#[derive(Clone)]
pub struct Keyring(Arc<RwLock<Keys>>);

struct Keys {
    /// Invariant: `by_id` contains this key.
    active: KeyId,
    /// The keys before this one are retired.
    oldest_accepted: KeyId,
    /// The keys before this one came from a backup.
    first_own: KeyId,
    /// Derived from the first key, which cannot be computed from it.
    lasting: Key,
    by_id: BTreeMap<KeyId, Key>,
}

/// An error using a keyring.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// The keyring does not contain the key.
    #[error("this node does not have cluster key {0}")]
    UnknownKey(KeyId),
    /// The data is truncated or was modified.
    #[error("the key material or encrypted value is corrupt")]
    Corrupt,
}

impl Keyring {
    /// Creates the keyring of a new cluster.
    pub fn generate(random: &Random) -> Self {
        let mut key = Key::default();
        random.fill(&mut key);
        Self::from_key(key)
    }

    /// Creates a keyring whose only key is `key`.
    pub fn from_key(key: Key) -> Self {
        let by_id = BTreeMap::from([(1, key)]);
        let lasting = keyed_hash(&key, LASTING.as_bytes());
        let keys = Keys { active: 1, oldest_accepted: 1, first_own: 1, lasting, by_id };
        Self(Arc::new(RwLock::new(keys)))
    }

    /// Returns the ID of the key that signs and encrypts.
    pub fn active(&self) -> KeyId {
        self.0.read().active
    }

    /// Returns the ID of the oldest key whose tokens are valid.
    pub fn oldest_accepted(&self) -> KeyId {
        self.0.read().oldest_accepted
    }

    /// Returns the ID of the oldest key that has not been erased.
    pub fn oldest_stored(&self) -> KeyId {
        let keys = self.0.read();
        keys.by_id.first_key_value().map_or(keys.active, |(id, _)| *id)
    }

    /// Refuses the tokens of all keys before `id` from now on. This cannot be undone.
    pub fn retire_before(&self, id: KeyId) {
        let mut keys = self.0.write();
        keys.oldest_accepted = keys.oldest_accepted.max(id);
    }

    /// Forgets the keys before `id`, except the active one. What they encrypted is lost.
    pub fn erase_before(&self, id: KeyId) {
        let mut keys = self.0.write();
        let oldest = id.min(keys.active);
        keys.by_id.retain(|stored, _| *stored >= oldest);
    }

    /// Adds the keys of `other` that this keyring lacks.
    pub fn add_missing(&self, other: &Self) {
        let theirs = other.0.read().by_id.clone();
        let mut keys = self.0.write();
        for (id, key) in theirs {
            keys.by_id.entry(id).or_insert(key);
        }
    }

    /// Adds a key, or replaces the one with the same ID, without activating it.
    pub fn insert(&self, id: KeyId, key: Key) {
        self.0.write().by_id.insert(id, key);
    }

    /// Generates a key with a higher ID than all others, and activates it. This is only for a
    /// keyring that no other node shares.
    pub fn rotate(&self, random: &Random) {
        let (mut keys, mut key) = (self.0.write(), Key::default());
        random.fill(&mut key);
        let id = keys.by_id.keys().fold(keys.active, |a, b| a.max(*b)) + 1;
        keys.by_id.insert(id, key);
        keys.active = id;
    }

    /// Turns a backup's keyring into that of the restored cluster. The backup's keys still decrypt,
    /// but only [`Self::verify_across_restores`] accepts their tokens.
    pub fn rotate_for_restore(&self, random: &Random) {
        self.rotate(random);
        let mut keys = self.0.write();
        keys.first_own = keys.active;
    }

    /// Returns a cluster key, in order to send it to another node.
    pub fn export(&self, id: KeyId) -> Option<Key> {
        self.0.read().by_id.get(&id).copied()
    }

    /// Makes `id` the active key, unless a newer key is already active.
    ///
    /// # Errors
    /// Fails if the keyring does not contain the key.
    pub fn activate(&self, id: KeyId) -> Result<(), KeyringError> {
        let mut keys = self.0.write();
        if !keys.by_id.contains_key(&id) {
            return Err(KeyringError::UnknownKey(id));
        }
        keys.active = keys.active.max(id);
        Ok(())
    }

    /// Derives the key for `purpose` from the cluster key `id`, as HMAC-SHA-256 of the purpose.
    pub fn derive(&self, id: KeyId, purpose: &str) -> Option<Key> {
        Some(keyed_hash(&self.export(id)?, purpose.as_bytes()))
    }

    /// Derives the key for `purpose` from the active cluster key, and returns that key's ID too.
    pub fn derive_active(&self, purpose: &str) -> (KeyId, Key) {
        let keys = self.0.read();
        (keys.active, keyed_hash(&keys.by_id[&keys.active], purpose.as_bytes()))
    }

    /// Derives the key for `purpose` from the lasting key. Every disk that the cluster has ever used
    /// reveals it, so it must not authorize a call.
    pub fn derive_lasting(&self, purpose: &str) -> Key {
        keyed_hash(&self.0.read().lasting, purpose.as_bytes())
    }

    /// Returns a keyed hash of `data` that no rotation or retirement changes. It hides a value that
    /// could be guessed, such as a network address. See [`Self::derive_lasting`].
    pub fn lasting_hash(&self, purpose: &str, data: &[u8]) -> [u8; KEY_BYTES] {
        keyed_hash(&self.derive_lasting(purpose), data)
    }

    /// Encrypts a value with ChaCha20-Poly1305 (RFC 8439) under the active key. The result is the
    /// key ID, a random nonce and the ciphertext. It can be opened only with the same `name`.
    pub fn seal(&self, name: &str, plaintext: &[u8], random: &Random) -> Vec<u8> {
        let (id, key) = self.derive_active(SEALING);
        let mut nonce = [0; NONCE_LEN];
        random.fill(&mut nonce);
        let mut ciphertext = plaintext.to_vec();
        cipher(&key)
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(name),
                &mut ciphertext,
            )
            .expect("the cipher accepts up to 256 GiB");
        [&id.to_be_bytes()[..], &nonce, &ciphertext].concat()
    }

    /// Decrypts a value that [`Self::seal`] encrypted under `name`.
    ///
    /// # Errors
    /// Fails if the keyring lacks the key, or if the value or the name differs.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, KeyringError> {
        let (id, rest) = split_id(sealed)?;
        let (nonce, ciphertext) = rest.split_first_chunk().ok_or(KeyringError::Corrupt)?;
        let key = self.derive(id, SEALING).ok_or(KeyringError::UnknownKey(id))?;
        let mut buffer = ciphertext.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = cipher(&key).open_in_place(nonce, Aad::from(name), &mut buffer);
        opened.map(|plaintext| plaintext.to_vec()).map_err(|_| KeyringError::Corrupt)
    }

    /// Returns the ID of the key that encrypted a value, or `None` if the value is truncated.
    pub fn sealed_by(sealed: &[u8]) -> Option<KeyId> {
        split_id(sealed).ok().map(|(id, _)| id)
    }

    /// Serializes the keyring, unencrypted: the active, the oldest accepted and the first own ID, the
    /// lasting key, and then each ID and its key.
    pub fn encode(&self) -> Vec<u8> {
        let keys = self.0.read();
        let mut bytes = keys.active.to_be_bytes().to_vec();
        bytes.extend(keys.oldest_accepted.to_be_bytes());
        bytes.extend(keys.first_own.to_be_bytes());
        bytes.extend(keys.lasting);
        for (id, key) in &keys.by_id {
            bytes.extend(id.to_be_bytes().iter().chain(key));
        }
        bytes
    }

    /// Restores a keyring from the output of [`Self::encode`].
    ///
    /// # Errors
    /// Fails if the bytes are truncated.
    pub fn decode(bytes: &[u8]) -> Result<Self, KeyringError> {
        let (active, rest) = split_id(bytes)?;
        let (oldest_accepted, rest) = split_id(rest)?;
        let (first_own, rest) = split_id(rest)?;
        let (&lasting, rest) =
            rest.split_first_chunk::<KEY_BYTES>().ok_or(KeyringError::Corrupt)?;
        let mut by_id = BTreeMap::new();
        for entry in rest.chunks(ID_BYTES + KEY_BYTES) {
            let (id, key) = split_id(entry)?;
            by_id.insert(id, key.try_into().map_err(|_| KeyringError::Corrupt)?);
        }
        if !by_id.contains_key(&active) {
            return Err(KeyringError::Corrupt);
        }
        let keys = Keys { active, oldest_accepted, first_own, lasting, by_id };
        Ok(Self(Arc::new(RwLock::new(keys))))
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring(active: {})", self.active())
    }
}

fn split_id(bytes: &[u8]) -> Result<(KeyId, &[u8]), KeyringError> {
    let (id, rest) = bytes.split_first_chunk().ok_or(KeyringError::Corrupt)?;
    Ok((KeyId::from_be_bytes(*id), rest))
}

fn keyed_hash(key: &Key, data: &[u8]) -> Key {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data);
    tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

fn cipher(key: &Key) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_value_opens_only_unchanged_under_its_name_in_its_cluster() {
        let random = Random::from_seed(1);
        let keyring = Keyring::generate(&random);
        let sealed = keyring.seal("smtp", b"hunter2", &random);
        assert_eq!(keyring.open("smtp", &sealed).unwrap(), b"hunter2");
        assert!(keyring.open("imap", &sealed).is_err());
        assert!(Keyring::generate(&random).open("smtp", &sealed).is_err());
        for length in 0..sealed.len() {
            assert!(keyring.open("smtp", &sealed[..length]).is_err());
        }
    }

    #[test]
    fn rotation_changes_derived_keys_and_still_opens_old_values() {
        let random = Random::from_seed(1);
        let keyring = Keyring::generate(&random);
        let (sealed, before) = (keyring.seal("a", b"x", &random), keyring.derive_active("tokens"));
        assert_eq!(keyring.activate(2), Err(KeyringError::UnknownKey(2)));
        keyring.insert(2, [7; KEY_BYTES]);
        keyring.activate(2).unwrap();

        let restored = Keyring::decode(&keyring.encode()).unwrap();
        assert_ne!(restored.derive_active("tokens").1, before.1);
        assert_eq!(restored.open("a", &sealed).unwrap(), b"x");
        assert_eq!(Keyring::sealed_by(&restored.seal("a", b"x", &random)), Some(2));
    }

    #[test]
    fn erased_key_is_gone_and_lasting_hashes_stay() {
        let random = Random::from_seed(1);
        let keyring = Keyring::generate(&random);
        let first = keyring.export(1).unwrap();
        let hash = keyring.lasting_hash("network", b"192.0.2.1");
        keyring.erase_before(2);
        assert_eq!(keyring.oldest_stored(), 1, "the active key must stay");

        keyring.rotate(&random);
        keyring.erase_before(2);
        let encoded = keyring.encode();
        assert!(!encoded.windows(KEY_BYTES).any(|window| window == first));
        assert_eq!(Keyring::decode(&encoded).unwrap().lasting_hash("network", b"192.0.2.1"), hash);
    }
}
