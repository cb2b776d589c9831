//! The links and codes that the cluster mails, and their revocation.
//!
//! An answer can quote a link in any encoding, so no search for the link is reliable. A mail with a
//! credential therefore carries a *reference*: one signed word that names the credential and grants
//! nothing. The `channels` service revokes the credential when its reference comes back.
//!
//! Invariant: a credential is identified by what its token says, and never by the token's text, which
//! changes with the cluster key.

use platform::keyring::token::{self, TokenPurpose};
use proto_api::v1::Refusal;

use crate::recovery::endings::Ending;
use crate::{CONTROL_GROUP, DAY_MS, ServiceContext, Transaction, short_hash};

const PURPOSE: TokenPurpose = TokenPurpose::CredentialReference;
/// A reference is a token with this prefix instead of the usual one, so that it is not masked. Its
/// payload is the group and the ID.
const PREFIX: &str = "ref";
const ID_DIGITS: usize = 16;
const PAYLOAD_BYTES: usize = size_of::<u32>() + size_of::<u64>();
/// The length of a reference after its prefix.
const BODY_BYTES: usize = token::length_without_expiry(PAYLOAD_BYTES) - token::PREFIX.len();
/// The most credentials that one text names.
const FOUND_MAX: usize = 64;

/// Identifies a link or a code without containing it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Credential {
    group: u32,
    id: u64,
}

impl Credential {
    /// The longest time for which a credential may work, because its revocation is kept this long.
    pub const LIFETIME_MS_MAX: u64 = 30 * DAY_MS;

    /// Identifies a credential by facts that no other one has, which must not include the secret.
    /// `group` is where it is used: the control group for staff, and a cell for a customer.
    pub fn new(group: u32, facts: &[&str]) -> Self {
        let id = u64::from_str_radix(&short_hash(facts)[..ID_DIGITS], 16);
        Self { group, id: id.expect("the hash is hexadecimal") }
    }

    /// Returns true for a staff user's credential.
    pub fn is_for_staff(&self) -> bool {
        self.group == CONTROL_GROUP
    }

    /// Returns the ID of its [`RevokedCredential`].
    fn record_id(&self) -> String {
        format!("{:0ID_DIGITS$x}", self.id)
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
        let payload = [&credential.group.to_be_bytes()[..], &credential.id.to_be_bytes()].concat();
        self.sign_token(PURPOSE, &payload, token::NEVER).replacen(token::PREFIX, PREFIX, 1)
    }

    /// Returns the distinct credentials whose genuine references a text contains. The time is linear
    /// in its length.
    pub fn credentials_in(&self, text: &str) -> Vec<Credential> {
        let mut found = Vec::new();
        for (start, _) in text.match_indices(PREFIX) {
            if let Some(body) = text[start + PREFIX.len()..].get(..BODY_BYTES)
                && let Some(credential) = self.open_reference(body)
                && found.len() < FOUND_MAX
                && !found.contains(&credential)
            {
                found.push(credential);
            }
        }
        found
    }

    fn open_reference(&self, body: &str) -> Option<Credential> {
        let text = format!("{}{body}", token::PREFIX);
        let token = self.verify_token_across_restores(PURPOSE, &text).ok()?;
        let (group, id) = token.payload.split_first_chunk()?;
        let id = u64::from_be_bytes(id.try_into().ok()?);
        Some(Credential { group: u32::from_be_bytes(*group), id })
    }

    /// Makes a credential stop working. This is idempotent.
    ///
    /// # Errors
    /// Returns a failure to reach the leader of the credential's group.
    pub async fn revoke_credential(&self, credential: &Credential) -> Result<(), Refusal> {
        // The credentials of an abandoned cell open nothing.
        if !credential.is_for_staff() && self.store.lacks_cell(credential.group) {
            return Ok(());
        }
        let revoked = RevokedCredential { id: credential.record_id(), wall_ms: self.now_ms() };
        let mut writes = Transaction::default();
        writes.put(&revoked).outlast_restores(&Ending::with(&revoked, revoked.wall_ms));
        self.store.commit(credential.group, writes).await.map(drop)
    }

    /// Returns true if a credential was revoked. A service asks this before it accepts one.
    ///
    /// # Errors
    /// Returns a failure to reach the leader of the credential's group.
    pub async fn is_revoked(&self, credential: &Credential) -> Result<bool, Refusal> {
        let found =
            self.store.get::<RevokedCredential>(credential.group, &credential.record_id()).await?;
        Ok(found.is_some())
    }
}
