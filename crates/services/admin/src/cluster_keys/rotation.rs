//! Rotation of the cluster key.
//!
//! A rotation reserves a key ID, sends a new key to the members, and records the ID as active once a
//! majority has stored it. Every node follows that record. The log holds only IDs, never a key, and
//! the reservation keeps concurrent rotations from giving one ID to two keys.

use std::io;
use std::ops::RangeInclusive;

use futures::future::join_all;
use kit::{CONTROL_GROUP, RetryPolicy, SealedValue, Store, Stored, SupersededKey, Transaction};
use platform::keyring::{Key, KeyId, Keyring};
use ports::requests::errors::{RefusalExt as _, internal, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::cluster_keys::KeyService;
use crate::cluster_keys::expiry::ScheduledRetirement;
use crate::cluster_keys::v1::{RotateKeyRequest, RotateKeyResponse};

/// The ID of the only [`KeyState`] record.
pub(crate) const STATE_ID: &str = "cluster";
/// Delay before a node tries again to fetch the active key.
const FETCH_RETRY: RetryPolicy = RetryPolicy::fixed(500);
/// The size at which a transaction of re-encrypted values is committed, in bytes.
const BATCH_BYTES: u64 = 256 * 1024;
/// The attempts to re-encrypt values that others keep changing.
const RESEAL_RETRY: RetryPolicy = RetryPolicy::fixed(250).with_attempts(8);

/// The replicated state of key rotation. It does not exist before the first rotation.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct KeyState {
    /// The ID of the key that every node must use, or 0 for the cluster's first key.
    #[prost(uint32, tag = "1")]
    pub(crate) active: u32,
    /// The highest ID that any rotation has taken.
    #[prost(uint32, tag = "2")]
    pub(crate) reserved: u32,
    /// The keys before this one are retired. It is 0 before the first retirement.
    #[prost(uint32, tag = "3")]
    pub(crate) oldest_accepted: u32,
    /// The retirements that are yet to come, with the oldest keys first.
    #[prost(message, repeated, tag = "4")]
    pub(crate) scheduled: Vec<ScheduledRetirement>,
}

kit::entity!(|state| KeyState { kind: "key_state", reserved: true, id: STATE_ID.to_owned() });

/// Returns the oldest key that is not retired and the active key. Each is 0 until it is first set.
///
/// # Errors
/// Fails if the control group has no leader.
pub async fn accepted_keys(store: &Store) -> Result<RangeInclusive<KeyId>, Refusal> {
    let state = store.get::<KeyState>(CONTROL_GROUP, STATE_ID).await?;
    let state = state.map(|state| state.value).unwrap_or_default();
    Ok(state.oldest_accepted..=state.active)
}

// It names a key and nodes.
impl kit::Rememberable for RotateKeyResponse {}

impl KeyService {
    pub(crate) async fn rotate(
        &self,
        request: &RotateKeyRequest,
        call: &ForwardCall,
    ) -> Result<RotateKeyResponse, Refusal> {
        let mut response = self
            .context
            .store
            .write(call, CONTROL_GROUP, &request.request_id, || self.distribute(request))
            .await?;
        self.adopt(response.key_id).await?;
        if request.retire_old_keys {
            response.pending_nodes = self.wait_for_erasure(response.key_id).await;
        }
        Ok(response)
    }

    /// Activates the recorded key `key_id` on this node, and encrypts all secrets with it.
    pub(crate) async fn adopt(&self, key_id: KeyId) -> Result<(), Refusal> {
        let activated = self.host.activate(key_id).await;
        activated.map_err(|error| internal(format!("cannot activate the new key: {error}")))?;
        self.reseal().await
    }

    /// Sends a new key to the members, and returns the transaction that activates it.
    async fn distribute(
        &self,
        request: &RotateKeyRequest,
    ) -> Result<(Transaction, RotateKeyResponse), Refusal> {
        let members = self.host.members();
        if let Some(leaving) = members.iter().find(|member| member.is_leaving) {
            let message = format!(
                "node {} is being removed and would receive the new key; wait until it is gone",
                leaving.name
            );
            return Err(refusal(ErrorReason::ClusterDegraded, message));
        }
        let reservation = self.reserve().await?;
        let key_id = reservation.value.reserved;
        let mut key = Key::default();
        self.context.env.random.fill(&mut key);
        let sends = members.iter().map(|member| self.host.send(member.id, key_id, key));
        let stored = join_all(sends).await;
        let pending = members.iter().zip(stored).filter(|(_, is_stored)| !is_stored);
        let pending_nodes: Vec<String> = pending.map(|(member, _)| member.name.clone()).collect();
        let mut counted = Vec::from_iter(members.iter().filter(|member| !member.is_standby));
        let total = counted.len();
        counted.retain(|member| pending_nodes.contains(&member.name));
        if counted.len() * 2 >= total {
            let message = format!(
                "a majority of the nodes must store the new key, but these did not: {}",
                pending_nodes.join(", ")
            );
            return Err(refusal(ErrorReason::ClusterDegraded, message));
        }
        let mut activated = KeyState { active: key_id, ..reservation.value.clone() };
        if request.retire_old_keys {
            activated.retire_before(key_id);
        }
        self.advance_expiry(&mut activated);

        let mut transaction = Transaction::default();
        transaction.update(&reservation, &activated);
        for older in reservation.value.active.max(1)..key_id {
            transaction.put(&SupersededKey { key_id: older });
        }
        Ok((transaction, RotateKeyResponse { key_id, pending_nodes }))
    }

    /// Takes the next key ID, and returns the state that records it.
    async fn reserve(&self) -> Result<Stored<KeyState>, Refusal> {
        let store = &self.context.store;
        let before = store.get::<KeyState>(CONTROL_GROUP, STATE_ID).await?;
        let mut state = before.as_ref().map(|read| read.value.clone()).unwrap_or_default();
        state.reserved = state.reserved.max(self.context.keyring.active()) + 1;
        let mut transaction = Transaction::default();
        transaction.create_or_update(before.as_ref(), &state);
        store.commit(CONTROL_GROUP, transaction).await?.ok_or_else(conflict)?;
        let after = store.get::<KeyState>(CONTROL_GROUP, STATE_ID).await?;
        after.filter(|after| after.value == state).ok_or_else(conflict)
    }

    /// Encrypts every value that an older key encrypted with the active key.
    pub(crate) async fn reseal(&self) -> Result<(), Refusal> {
        let store = &self.context.store;
        let keyring = &self.context.keyring;
        let is_current = |state: &Stored<KeyState>| state.value.active >= keyring.active();
        for attempt in 1..=RESEAL_RETRY.attempts_max {
            // A replica that has applied the rotation has all values from before it.
            let local = store.local_control();
            if local.get::<KeyState>(STATE_ID)?.is_some_and(|state| is_current(&state))
                && self.reseal_values(&local.all::<SealedValue>()?).await?
            {
                return Ok(());
            }
            tokio::time::sleep(RESEAL_RETRY.delay(attempt)).await;
        }
        let message =
            "the change is made, but some secrets still use an older key; run the command again";
        Err(refusal(ErrorReason::OutcomeUnknown, message))
    }

    /// Encrypts the outdated ones of `values` again. Returns false if one changed in the meantime.
    async fn reseal_values(&self, values: &[Stored<SealedValue>]) -> Result<bool, Refusal> {
        let context = &self.context;
        let mut batch = Transaction::default();
        let active = Some(context.keyring.active());
        for (at, read) in values.iter().enumerate() {
            if Keyring::sealed_by(&read.value.ciphertext) < active {
                match context.vault.open(&read.value) {
                    Ok(plaintext) => {
                        let ciphertext =
                            context.vault.seal(&read.value.name, &plaintext).ciphertext;
                        let sealed = SealedValue { ciphertext, ..read.value.clone() };
                        batch.update(read, &sealed).use_reserve();
                    }
                    Err(refused) => tracing::warn!(reason = refused.message, "skipping a secret"),
                }
            }
            let is_due = batch.bytes() >= BATCH_BYTES || at % 128 == 127 || at + 1 == values.len();
            if is_due && !batch.is_empty() {
                let committed = context.store.commit(CONTROL_GROUP, std::mem::take(&mut batch));
                if committed.await?.is_none() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Applies each rotation and retirement that the control group records to this node's keys.
    pub(crate) async fn follow_rotations(&self) {
        let Some(replica) = self.context.store.replica(CONTROL_GROUP) else {
            return;
        };
        let mut revisions = replica.revisions();
        let mut saved_retirement = 0;
        let mut has_warned = false;
        loop {
            if let Err(error) = self.catch_up(&mut saved_retirement).await {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, "cannot update this node's cluster keys; retrying");
                }
                tokio::time::sleep(FETCH_RETRY.delay(1)).await;
                continue;
            }
            has_warned = false;
            if revisions.changed().await.is_err() {
                return;
            }
        }
    }

    /// Applies the local replica's state. `saved_retirement` is the latest retirement on the disk.
    async fn catch_up(&self, saved_retirement: &mut KeyId) -> io::Result<()> {
        let keyring = &self.context.keyring;
        let unreadable = |refused: Refusal| io::Error::other(refused.message);
        let state = self.context.store.local_control().get::<KeyState>(STATE_ID);
        let state = state.map_err(unreadable)?.map(|state| state.value).unwrap_or_default();
        if state.oldest_accepted > *saved_retirement {
            self.host.retire_before(state.oldest_accepted).await?;
            *saved_retirement = state.oldest_accepted;
        }
        if state.active > keyring.active() {
            self.host.activate(state.active).await?;
        }
        if keyring.oldest_stored() < state.oldest_accepted
            && self.count_secrets_before(state.oldest_accepted).map_err(unreadable)? == 0
        {
            self.host.erase_before(state.oldest_accepted).await?;
        }
        Ok(())
    }
}

fn conflict() -> Refusal {
    refusal(ErrorReason::Conflict, "another key rotation is in progress").retry(1_000)
}
