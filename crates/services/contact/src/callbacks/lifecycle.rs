//! The stored callback: its indexes, how it follows its conversation, and its retention and erasure.
//!
//! Invariant: a callback is in the lists and has a timer while its conversation is open, and has an
//! expiry afterward.

use customers::GivenAddress;
use kit::recovery::erasures::IdentitySearch;
use kit::{
    Address, AddressHolder, AddressUse, DAY_MS, DataSubject, Entity as _, FeedEvent, Job, Next,
    PersonalData, Redaction, ServiceContext, Snapshot, Stored, Transaction, Worker, has_ended,
};
use ports::requests::errors::is_conversation_gone;
use proto_api::v1::Refusal;
use serde_json::{Value, json};

use crate::callbacks::stored::Callback;
use crate::callbacks::v1;

/// The prefix of the index keys that order the open callbacks by age.
pub(crate) const OPEN_PREFIX: &str = "open/";

/// Returns the index key of an account's open callbacks from anonymous visitors.
pub(crate) fn account_key(account: &str) -> String {
    format!("account/{account}")
}

/// Returns the index key of the open callbacks for which anonymous visitors typed this number.
pub(crate) fn number_key(phone: &str) -> String {
    format!("address/{phone}")
}

impl GivenAddress for Callback {
    fn given_addresses(&self) -> Vec<&str> {
        vec![&self.phone]
    }
}

kit::entity!(|callback| Callback {
    kind: "callback",
    id: callback.conversation_id.clone(),
    index_keys: {
        let mut keys = callback.address_keys();
        if callback.expires_wall_ms != 0 {
            return keys;
        }
        keys.push(format!("{OPEN_PREFIX}{:013}", callback.requested_wall_ms));
        if callback.anonymous {
            keys.push(number_key(&callback.phone));
            keys.push(account_key(&callback.account));
        }
        keys
    },
    due_at_ms: callback.check_wall_ms,
    expires_at_ms: callback.expires_wall_ms,
});

impl From<Callback> for v1::Callback {
    fn from(stored: Callback) -> Self {
        Self {
            conversation_id: stored.conversation_id,
            phone: stored.phone,
            requested_wall_ms: stored.requested_wall_ms,
            queue: stored.queue,
            display_name: stored.display_name,
        }
    }
}

/// Updates and deletes the stored callbacks.
pub(crate) struct Lifecycle(pub(crate) ServiceContext);

impl Lifecycle {
    /// Keeps a callback for as long as the archive keeps its conversation.
    fn end(&self, callback: &mut Callback, ended_wall_ms: u64) {
        callback.check_wall_ms = 0;
        callback.expires_wall_ms = self.0.expiry_after_archive_ms(ended_wall_ms);
    }
}

impl Worker for Lifecycle {
    fn name(&self) -> &'static str {
        "callbacks"
    }

    fn handle(
        &self,
        _group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let event = &entry.event;
        let is_end = match event.kind.as_str() {
            "conversation.closed" | "conversation.abandoned" => true,
            "conversation.transferred" | "conversation.assigned" => false,
            _ => return Ok(()),
        };
        let Some(read) = records.get::<Callback>(&event.subject)? else {
            return Ok(());
        };
        let latest = writes.latest::<Callback>(records, &event.subject)?;
        let mut callback = latest.unwrap_or_default();
        let fact = |name: &str| event.data.iter().find(|fact| fact.0 == name);
        if let Some((_, queue)) = fact("toQueue").or_else(|| fact("queue")) {
            callback.queue.clone_from(queue);
        }
        if is_end {
            self.end(&mut callback, entry.wall_ms);
        }
        writes.require_unchanged(&read).overwrite(&callback);
        Ok(())
    }
}

/// Catches an end that the worker did not see, because the conversation ended just before its
/// callback was stored, or because the feed overran the worker.
#[dyn_async::dyn_async]
impl Job for Lifecycle {
    type Record = Callback;

    const HORIZON_MS: Option<u64> = Some(DAY_MS);

    async fn run(
        &self,
        _group: u32,
        due: &Stored<Callback>,
        writes: &mut Transaction,
    ) -> Result<Next<Callback>, Refusal> {
        let mut callback = due.value.clone();
        let is_over = match self.0.api.conversation_as_system(&callback.conversation_id).await {
            Ok(found) => has_ended(found.state()),
            Err(refused) if is_conversation_gone(&refused) => true,
            Err(refused) => return Err(refused),
        };

        let now_ms = self.0.env.clock.now_ms();
        if is_over {
            self.end(&mut callback, now_ms);
        } else {
            callback.check_wall_ms = now_ms + DAY_MS;
        }
        writes.use_reserve();
        Ok(Next::Again(callback))
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Lifecycle {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let export = |(_, callback): (u32, Callback)| {
            let value = json!({
                "conversationId": callback.conversation_id,
                "phone": callback.phone,
                "displayName": callback.display_name,
                "requestedWallMs": callback.requested_wall_ms,
            });
            (Callback::KIND, value)
        };
        let callbacks = self.0.store.get_by_conversation(&subject.conversation_ids).await?;
        Ok(callbacks.into_iter().map(export).collect())
    }

    /// Anyone can ask for a call to any number.
    async fn holders(&self, address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        let callbacks = customers::with_address::<Callback>(&self.0, address).await?;
        let holder = |(_, found): (u32, Stored<Callback>)| AddressHolder {
            identity: Address { account: found.value.account, customer: found.value.customer },
            usage: AddressUse::Unconfirmed,
        };
        Ok(callbacks.into_iter().map(holder).collect())
    }

    /// A callback is nothing without its number.
    async fn forget(&self, address: &str) -> Result<(), Refusal> {
        let found = customers::with_address::<Callback>(&self.0, address).await?;
        let callbacks = found.into_iter().map(|(cell, found)| (cell, found.value)).collect();
        self.0.store.delete_all(callbacks).await
    }

    async fn identify(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        customers::identify_addresses::<Callback>(&self.0, search).await
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let callbacks = self.0.store.get_by_conversation::<Callback>(&subject.conversation_ids);
        self.0.store.delete_all(callbacks.await?).await
    }

    /// A callback has no message text.
    async fn redact(&self, _: &DataSubject, _: &Redaction) -> Result<(), Refusal> {
        Ok(())
    }
}
