//! Keeps a node that has missed a key rotation from storing a secret under the old key.
//!
//! Invariant: no [`SealedValue`] commits under a key after the rotation that replaced it. Once the
//! earlier values are encrypted again, the key can therefore be erased.

use platform::keyring::{KeyId, Keyring};
use prost::Message as _;
use records::{Key, Precondition, Txn};

use crate::{Entity as _, SealedValue};

/// Says that a rotation has replaced a cluster key. It is in the control group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SupersededKey {
    /// The key's ID.
    #[prost(uint32, tag = "1")]
    pub key_id: KeyId,
}

crate::entity!(|superseded| SupersededKey {
    kind: platform::keyring::SUPERSEDED_KEY_KIND,
    reserved: true,
    id: superseded.key_id.to_string(),
});

/// Makes a transaction depend on the keys of the secrets that it writes.
pub(crate) fn require_current(txn: &mut Txn) {
    for record in txn.puts.iter().filter(|record| record.key.kind() == SealedValue::KIND) {
        let sealed = SealedValue::decode(&record.value[..]).unwrap_or_default();
        let Some(key_id) = Keyring::sealed_by(&sealed.ciphertext) else {
            continue;
        };
        let current = Precondition::Absent(Key::new(SupersededKey::KIND, &key_id.to_string()));
        if !txn.preconditions.contains(&current) {
            txn.preconditions.push(current);
        }
    }
}

/// Returns the positions of the preconditions that [`require_current`] has added.
pub(crate) fn positions(txn: &Txn) -> Vec<u32> {
    let mut positions = Vec::new();
    for (position, precondition) in (0..).zip(&txn.preconditions) {
        if matches!(precondition, Precondition::Absent(key) if key.kind() == SupersededKey::KIND) {
            positions.push(position);
        }
    }
    positions
}
