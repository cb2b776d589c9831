//! The links and codes that the cluster mails, and their revocation.
//!
//! An answer can quote a link in any encoding, so no search for the link is reliable. A mail with a
//! credential therefore carries a *reference*: one signed word that names the credential and grants
//! nothing. The `channels` service revokes the credential when its reference comes back.
//!
//! Invariant: a credential is identified by what its token says, and never by the token's text, which
//! can have several valid spellings.

use keyring::KeyId;
use proto_api::v1::Refusal;
use ring::hmac;

use crate::{CONTROL_GROUP, DAY_MS, ServiceContext, Transaction, hex, short_hash};

const PURPOSE: &str = "credential reference";
/// A reference is this prefix, and in hexadecimal the group, the key's ID, the ID and a MAC.
const PREFIX: &str = "ref";
const NUMBER_DIGITS: usize = 4;
const ID_DIGITS: usize = 16;
const MAC_DIGITS: usize = 12;
const REFERENCE_BYTES: usize = PREFIX.len() + 2 * NUMBER_DIGITS + ID_DIGITS + MAC_DIGITS;
/// The most credentials that one text names.
const FOUND_MAX: usize = 64;

/// Identifies a link or a code without containing it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Credential {
    group: u32,
    id: String,
}

impl Credential {
    /// The longest time for which a credential may work, because its revocation is kept this long.
    pub const LIFETIME_MS_MAX: u64 = 30 * DAY_MS;

    /// Identifies a credential by facts that no other one has, which must not include the secret.
    /// `group` is where it is used: the control group for staff, and a cell for a customer.
    pub fn new(group: u32, facts: &[&str]) -> Self {
        let mut id = short_hash(facts);
        id.truncate(ID_DIGITS);
        Self { group, id }
    }

    /// Returns true for a staff user's credential.
    pub fn is_for_staff(&self) -> bool {
        self.group == CONTROL_GROUP
    }

    fn reference(&self, key_id: KeyId, key: &[u8]) -> String {
        let Self { group, id } = self;
        let signed = format!("{PREFIX}{group:0NUMBER_DIGITS$x}{key_id:0NUMBER_DIGITS$x}{id}");
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), signed.as_bytes());
        format!("{signed}{}", hex(&tag.as_ref()[..MAC_DIGITS / 2]))
    }
}

/// Says that a credential no longer works.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct RevokedCredential {
    /// The credential's ID.
    #[prost(string, tag = "1")]
    id: String,
    /// When it was revoked, in Unix milliseconds.
    #[prost(uint64, tag = "2")]
    wall_ms: u64,
}

crate::entity!(|revoked| RevokedCredential {
    kind: "revoked_credential",
    reserved: true,
    id: revoked.id.clone(),
    expires_at_ms: revoked.wall_ms + Credential::LIFETIME_MS_MAX,
});

impl ServiceContext {
    /// Returns a credential's reference, which has only lowercase ASCII letters and digits.
    pub fn credential_reference(&self, credential: &Credential) -> String {
        let (key_id, key) = self.keyring.derive_active(PURPOSE);
        credential.reference(key_id, &key)
    }

    /// Returns the distinct credentials whose genuine references a text contains. The time is linear
    /// in its length.
    pub fn credentials_in(&self, text: &str) -> Vec<Credential> {
        let mut found = Vec::new();
        for (start, _) in text.match_indices(PREFIX) {
            if let Some(word) = text.get(start..start + REFERENCE_BYTES)
                && let Some(credential) = self.open_reference(word)
                && found.len() < FOUND_MAX
                && !found.contains(&credential)
            {
                found.push(credential);
            }
        }
        found
    }

    fn open_reference(&self, word: &str) -> Option<Credential> {
        let (group, rest) = word.strip_prefix(PREFIX)?.split_at_checked(NUMBER_DIGITS)?;
        let (key_id, rest) = rest.split_at_checked(NUMBER_DIGITS)?;
        let group = u32::from_str_radix(group, 16).ok()?;
        let key_id = KeyId::from_str_radix(key_id, 16).ok()?;
        let credential = Credential { group, id: rest.get(..ID_DIGITS)?.to_owned() };
        let key = self.keyring.derive(key_id, PURPOSE)?;
        (credential.reference(key_id, &key) == word).then_some(credential)
    }

    /// Makes a credential stop working. This is idempotent.
    ///
    /// # Errors
    /// Returns a failure to reach the leader of the credential's group.
    pub async fn revoke_credential(&self, credential: &Credential) -> Result<(), Refusal> {
        // The credentials of an abandoned cell open nothing. A node that is starting knows no cells.
        let cells = self.store.cells();
        if !credential.is_for_staff() && !cells.is_empty() && !cells.contains(&credential.group) {
            return Ok(());
        }
        let revoked = RevokedCredential { id: credential.id.clone(), wall_ms: self.now_ms() };
        let mut writes = Transaction::default();
        writes.put(&revoked).use_reserve();
        self.store.commit(credential.group, writes).await.map(drop)
    }

    /// Returns true if a credential was revoked. A service asks this before it accepts one.
    ///
    /// # Errors
    /// Returns a failure to reach the leader of the credential's group.
    pub async fn is_revoked(&self, credential: &Credential) -> Result<bool, Refusal> {
        let found = self.store.get::<RevokedCredential>(credential.group, &credential.id).await?;
        Ok(found.is_some())
    }
}
