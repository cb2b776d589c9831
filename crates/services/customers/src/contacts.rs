//! Creates a profile on first contact: when staff first look at a conversation's customer, or when
//! a conversation opens on an asynchronous channel.
//!
//! Such a profile expires with the customer's archived conversations, unless it is edited.

use std::sync::Arc;

use proto_api::v1::{ConversationSummary, Refusal};
use records::Record;
use service_kit::{
    Address, DAY_MS, Entity as _, FeedEvent, Snapshot, Stored, Timer, Transaction, Worker,
    event_fact,
};

use crate::Service;
use crate::directory::{busy, pointer_to};
use crate::model::{cell_of, profile_id};
use crate::stored::{Contact, Details, Profile};

const ATTEMPTS_MAX: usize = 3;

service_kit::entity!(|contact| Contact {
    kind: "customer_contact",
    reserved: true,
    id: contact.conversation_id.clone(),
    due_at_ms: contact.wall_ms.max(1),
    expires_at_ms: contact.wall_ms + DAY_MS,
});

impl Service {
    /// Returns the profile of a conversation's customer, and creates it if there is none.
    pub(crate) async fn profile_for(
        &self,
        conversation: &ConversationSummary,
    ) -> Result<Profile, Refusal> {
        let identity = Address::of(conversation);
        let home = self.home_cell(&identity).ok();
        let expires_wall_ms = self.context.expiry_after_archive_ms(self.context.now_ms());
        for _ in 0..ATTEMPTS_MAX {
            let found = self.lookup(&identity).await?;
            if let Some(profile) = found.profile {
                self.renew(&profile, expires_wall_ms).await;
                if found.pointer.map(|pointer| pointer.0) != home {
                    // The region has moved. After a failure, the next contact tries again.
                    drop(self.update_pointer(identity, &profile.value.id).await);
                }
                return Ok(profile.value);
            }
            let cell = self.home_cell(&identity)?;
            let id = profile_id(cell, &self.context.env.random.uuid());
            let mut profile = Profile {
                details: Some(Details {
                    name: conversation.customer_display_name.clone(),
                    language: conversation.language.clone(),
                    ..Details::default()
                }),
                updated_wall_ms: self.context.now_ms(),
                expires_wall_ms,
                revision: 1,
                ..Profile::new(id.clone(), self.context.now_ms())
            };
            profile.add(&identity)?;
            profile.members[0].group = id;
            let pointer = pointer_to(&profile, &identity).unwrap_or_default();
            let mut writes = self.take((cell, &found), &pointer)?;
            writes.create(&profile);
            if self.context.store.commit(cell, writes).await?.is_some() {
                return Ok(profile);
            }
        }
        Err(busy())
    }

    /// Postpones an automatic profile's expiry, at most once a day.
    async fn renew(&self, found: &Stored<Profile>, expires_wall_ms: u64) {
        let profile = &found.value;
        let is_due = profile.is_automatic() && profile.expires_wall_ms + DAY_MS < expires_wall_ms;
        let Some(cell) = cell_of(&profile.id).ok().filter(|_| is_due) else {
            return;
        };
        let renewed = Profile { expires_wall_ms, ..profile.clone() };
        let mut writes = Transaction::default();
        writes.update(found, &renewed);
        writes.put(&self.pointer_update(&profile.id, profile.members.clone()));
        drop(self.commit(cell, writes).await);
    }
}

/// Notes the conversations that open on asynchronous channels. Their events do not name the customer.
pub(crate) struct ContactWorker;

impl Worker for ContactWorker {
    fn name(&self) -> &'static str {
        "customers"
    }

    fn handle(
        &self,
        _group: u32,
        _records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let event = &entry.event;
        let has = |fact: &str| event_fact(event, fact) == "true";
        if event.kind == "conversation.opened" && has("asynchronous") && !has("synthetic") {
            writes.overwrite(&Contact {
                conversation_id: event.subject.clone(),
                wall_ms: entry.wall_ms,
            });
        }
        Ok(())
    }
}

/// Creates the profile for a [`Contact`].
pub(crate) struct ContactTimer(pub(crate) Arc<Service>);

#[async_trait::async_trait]
impl Timer for ContactTimer {
    fn kind(&self) -> &'static str {
        Contact::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(0)
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let conversation_id = Stored::<Contact>::decode(due)?.value.conversation_id;
        let create = async {
            let conversation = self.0.context.api.conversation_as_system(&conversation_id).await?;
            self.0.profile_for(&conversation).await
        };
        // After a permanent failure, such as a full store, `GetCustomer` creates the profile.
        if let Err(refused) = create.await
            && refused.retry_after_ms > 0
        {
            return Err(refused);
        }
        let mut writes = Transaction::default();
        writes.delete::<Contact>(&conversation_id);
        self.0.commit(group, writes).await
    }
}
