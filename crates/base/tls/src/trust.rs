//! Decides whether a key belongs to a member of the cluster.
//!
//! A node that was down does not know the nodes that joined in the meantime, and may be able to catch
//! up only from them. Each node therefore carries an [`Admission`]: a statement signed by the member
//! that let it join, preceded by that member's own admission.
//!
//! Invariant: an admission counts only for IDs that the verifier has not seen assigned, and only if
//! it starts at a current member. A removed node therefore cannot admit a node. A legitimate admission
//! is not affected, because a replica that has applied the signer's removal has also applied the
//! earlier join.

use std::collections::BTreeMap;

use platform::PublicKey;
use ring::signature::{ED25519, UnparsedPublicKey};

use crate::authority::NodeKey;

/// The length of a link: the signer's ID, the admitted ID, the admitted key and the signature.
const LINK_BYTES: usize = 8 + 8 + 32 + 64;
/// Maximum number of links in an admission. Older links are dropped.
const LINKS_MAX: usize = 32;

/// The public keys of the cluster's members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pins {
    /// The next ID to be assigned. A lower ID that is not in `members` was removed.
    pub next_id: u64,
    /// The key of each member, by node ID.
    pub members: BTreeMap<u64, PublicKey>,
}

impl Pins {
    /// Adds the joins and removals that `other` knows of. An older view changes nothing.
    pub fn merge(&mut self, other: &Self) {
        self.members.retain(|id, _| *id >= other.next_id || other.members.contains_key(id));
        self.members.extend(other.members.range(self.next_id..));
        self.next_id = self.next_id.max(other.next_id);
    }

    /// Returns true if `key` is the key of the member `node_id`.
    pub fn trusts(&self, node_id: u64, key: &PublicKey, admission: &Admission) -> bool {
        let pinned = if node_id < self.next_id {
            self.members.get(&node_id).copied()
        } else {
            self.admitted_key(node_id, admission)
        };
        pinned.as_ref() == Some(key)
    }

    /// Follows an admission from the pinned members to `node_id`, and returns that node's key.
    fn admitted_key(&self, node_id: u64, admission: &Admission) -> Option<PublicKey> {
        let mut known = self.members.clone();
        for link in admission.0.chunks_exact(LINK_BYTES).take(LINKS_MAX) {
            let (signer, rest) = link.split_first_chunk::<8>()?;
            let (id, rest) = rest.split_first_chunk::<8>()?;
            let (key, signature) = rest.split_first_chunk::<32>()?;
            let id = u64::from_be_bytes(*id);
            let is_signed_by = |signer: &PublicKey| {
                let signer = UnparsedPublicKey::new(&ED25519, signer);
                signer.verify(&statement(id, key), signature).is_ok()
            };
            let signer = known.get(&u64::from_be_bytes(*signer));
            if id >= self.next_id && signer.is_some_and(is_signed_by) {
                known.insert(id, *key);
            }
        }
        known.get(&node_id).copied()
    }

    /// Serializes the pins: the next ID, followed by each member's ID and key.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.next_id.to_be_bytes().to_vec();
        for (id, key) in &self.members {
            bytes.extend(id.to_be_bytes().iter().chain(key));
        }
        bytes
    }

    /// Restores pins from the output of [`Self::encode`], or returns `None` if it is malformed.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (next_id, rest) = bytes.split_first_chunk::<8>()?;
        let mut members = BTreeMap::new();
        for entry in rest.chunks(8 + 32) {
            let (id, key) = entry.split_first_chunk::<8>()?;
            members.insert(u64::from_be_bytes(*id), key.try_into().ok()?);
        }
        let next_id = u64::from_be_bytes(*next_id);
        Some(Self { next_id, members })
    }
}

/// The chain of signatures by which a node was admitted, oldest first. Empty for the first node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Admission(Vec<u8>);

impl Admission {
    /// Wraps the output of [`Self::as_bytes`]. Malformed bytes admit no node.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.to_vec())
    }

    /// Returns the serialized chain.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the admission of a new node, signed by the member whose admission this is.
    #[must_use]
    pub fn extend(&self, signer: u64, by: &NodeKey, id: u64, key: &PublicKey) -> Self {
        let dropped = self.0.len().saturating_sub((LINKS_MAX - 1) * LINK_BYTES);
        let mut chain = self.0[dropped..].to_vec();
        chain.extend(signer.to_be_bytes());
        chain.extend(id.to_be_bytes());
        chain.extend(key);
        chain.extend(by.pair().sign(&statement(id, key)).as_ref());
        Self(chain)
    }
}

/// Returns the bytes that a member signs to admit a node.
fn statement(id: u64, key: &PublicKey) -> Vec<u8> {
    [&b"antiphon admission"[..], &id.to_be_bytes(), key].concat()
}
