//! Retirement of the keys that a rotation has replaced.
//!
//! A retirement is one log entry, and a node refuses the tokens of the older keys as soon as it has
//! applied it. It never waits for the secrets, because it may be locking out a thief.
//!
//! Invariant: a node erases a key only when its replica has the retirement and no secret under that
//! key. None can follow, because of [`kit::SupersededKey`].

use futures::future::join_all;
use kit::{CONTROL_GROUP, RetryPolicy, SealedValue, Transaction, not_allowed};
use platform::keyring::{KeyId, Keyring};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::cluster_keys::rotation::{KeyState, STATE_ID};
use crate::cluster_keys::v1::{
    GetKeyStatusResponse, KeyStatus, RetireKeysRequest, RetireKeysResponse,
};
use crate::cluster_keys::{KeyService, accepted_keys};

/// How long a call waits for a member that answers, but still has a retired key.
const ERASURE_WAIT: RetryPolicy = RetryPolicy::fixed(250).with_attempts(8);

// The remembered response is empty.
impl kit::Rememberable for RetireKeysResponse {}

impl KeyService {
    pub(crate) async fn retire(
        &self,
        request: &RetireKeysRequest,
        call: &ForwardCall,
    ) -> Result<RetireKeysResponse, Refusal> {
        let store = &self.context.store;
        store.write(call, CONTROL_GROUP, &request.request_id, || self.decide_retirement()).await?;
        self.adopt(*accepted_keys(store).await?.end()).await?;
        Ok(RetireKeysResponse { status: self.get_status().await?.status })
    }

    async fn decide_retirement(&self) -> Result<(Transaction, RetireKeysResponse), Refusal> {
        let read = self.context.store.get::<KeyState>(CONTROL_GROUP, STATE_ID).await?;
        let before = read.as_ref().map(|read| read.value.clone()).unwrap_or_default();
        // A restore adds a key without recording it.
        let active = before.active.max(self.context.keyring.active());
        if active == 1 {
            return Err(not_allowed(
                "the cluster has only one key; replace it first with: antiphon cluster key rotate",
            ));
        }
        let mut retired = KeyState { active, ..before };
        retired.retire_before(active);
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), &retired).use_reserve();
        Ok((writes, RetireKeysResponse::default()))
    }

    pub(crate) async fn get_status(&self) -> Result<GetKeyStatusResponse, Refusal> {
        let read = self.context.store.get::<KeyState>(CONTROL_GROUP, STATE_ID).await?;
        let recorded = read.map(|read| read.value).unwrap_or_default();
        let oldest_accepted_key_id = recorded.oldest_accepted.max(1);
        let pending_nodes = self.wait_for_erasure(oldest_accepted_key_id).await;
        let status = KeyStatus {
            active_key_id: self.context.keyring.active().max(recorded.active),
            oldest_accepted_key_id,
            outdated_secrets: self.count_secrets_before(oldest_accepted_key_id)?,
            pending_nodes,
            retirement_wall_ms: recorded.scheduled.last().map_or(0, |last| last.due_wall_ms),
        };
        Ok(GetKeyStatusResponse { status: Some(status) })
    }

    /// Counts the secrets in the local replica that would be lost with this node's keys before `id`.
    pub(crate) fn count_secrets_before(&self, id: KeyId) -> Result<u32, Refusal> {
        let mut count = 0;
        for stored in self.context.store.local_control().all::<SealedValue>()? {
            let is_older = Keyring::sealed_by(&stored.value.ciphertext) < Some(id);
            count += u32::from(is_older && self.context.vault.open(&stored.value).is_ok());
        }
        Ok(count)
    }

    /// Gives the members a moment to erase the keys before `id`, and names those that have not.
    pub(crate) async fn wait_for_erasure(&self, id: KeyId) -> Vec<String> {
        if id == 1 {
            return Vec::new();
        }
        let members = self.host.members();
        let erased = join_all(members.iter().map(|member| self.has_erased(member.id, id))).await;
        let pending = members.into_iter().zip(erased).filter(|(_, has_erased)| !has_erased);
        pending.map(|(member, _)| member.name).collect()
    }

    async fn has_erased(&self, node: u64, id: KeyId) -> bool {
        for attempt in 1..=ERASURE_WAIT.attempts_max {
            match self.host.oldest_stored(node).await {
                Some(oldest) if oldest >= id => return true,
                Some(_) => tokio::time::sleep(ERASURE_WAIT.delay(attempt)).await,
                None => break,
            }
        }
        false
    }
}
