//! Creates a profile on first contact: when staff first look at a conversation's customer, or when
//! a conversation opens on an asynchronous channel.
//!
//! Each contact restarts the profile's retention period, and `ProfileExpiry` ends it.

use std::sync::Arc;

use kit::integration::deletions;
use kit::{
    Address, DAY_MS, DataClass, FeedEvent, Job, Next, RESTORED_EVENT, Snapshot, Stored,
    Transaction, Worker, event_fact, retry_on_conflict,
};
use ports::requests::errors::is_transient;
use proto_api::v1::{ConversationSummary, Refusal};

use crate::Customers;
use crate::directory::pointer_to;
use crate::integration::events;
use crate::model::{cell_of, profile_id};
use crate::stored::{Contact, Details, Profile};

kit::entity!(|contact| Contact {
    kind: "customer_contact",
    reserved: true,
    id: contact.conversation_id.clone(),
    due_at_ms: contact.wall_ms.max(1),
    // The time is that of the event, which a stalled worker can handle days later.
    expires_at_ms: contact.wall_ms + 7 * DAY_MS,
});

/// The deletion of a [`Contact`], and its cell.
struct FinishedJob {
    cell: u32,
    deletion: Transaction,
}

impl Customers {
    /// Returns the profile of a conversation's customer, and creates it if there is none. A person
    /// who writes from an identity that another profile only claims gets a profile of their own. A
    /// caller does not, because a call proves no more than the claim.
    pub(crate) async fn profile_for(
        &self,
        conversation: &ConversationSummary,
    ) -> Result<Profile, Refusal> {
        self.find_or_create(conversation, &mut None).await
    }

    /// Like [`Self::profile_for`]. If the profile is new and in the cell that has `job`, it commits
    /// together with the job's deletion, and `job` becomes `None`.
    async fn find_or_create(
        &self,
        conversation: &ConversationSummary,
        job: &mut Option<FinishedJob>,
    ) -> Result<Profile, Refusal> {
        let identity = Address::of(conversation);
        let home = self.home_cell(&identity).ok();
        let expires_wall_ms = DataClass::Profiles.expiry(self.context.now_ms());
        let is_caller = self.context.is_phone_line(&identity.account);
        retry_on_conflict!({
            let found = self.lookup(&identity).await?;
            if let Some(profile) = found.profile {
                if !conversation.outbound && !is_caller && profile.value.only_claims(&identity) {
                    Box::pin(self.drop_claim(&profile, &identity)).await?;
                    continue;
                }
                if Box::pin(self.fill_name(&profile, conversation)).await {
                    continue;
                }
                if Box::pin(self.join_by_domain(&profile, conversation)).await {
                    continue;
                }
                self.renew(&profile).await;
                if found.pointer.map(|pointer| pointer.0) != home {
                    // The region has moved. After a failure, the next contact tries again.
                    self.context.tolerate(
                        "move a profile's pointer",
                        self.update_pointer(identity, &profile.value.id).await,
                    );
                }
                return Ok(profile.value);
            }
            if let Some(matched) = Box::pin(self.match_caller(&identity)).await {
                Box::pin(self.add_unproven(&matched, &identity)).await?;
                continue;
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
            if !conversation.outbound {
                let organization = self.organization_to_join(&profile, &identity);
                profile.details.get_or_insert_default().organization = organization;
            }
            let pointer = pointer_to(&profile, &identity).unwrap_or_default();
            let mut writes = self.take(cell, &found, &pointer)?;
            writes.create(&profile);
            events::announce(None, &profile, &mut writes);
            if let Some(job) = job.as_ref().filter(|job| job.cell == cell) {
                writes.append(job.deletion.clone());
            }
            if self.context.store.commit(cell, writes).await?.is_some() {
                job.take_if(|job| job.cell == cell);
                // The conversation's ticket can be older than the form of its address.
                if !Box::pin(self.respell(&profile)).await? {
                    return Ok(profile);
                }
            }
        })
    }

    /// Removes an identity from a profile, unless the profile has changed since it was read.
    pub(crate) async fn drop_claim(
        &self,
        found: &Stored<Profile>,
        identity: &Address,
    ) -> Result<(), Refusal> {
        let mut profile = found.value.clone();
        profile.remove(identity);
        let writes = self.save(Some(found), profile, &[]).await?;
        if self.context.store.commit(cell_of(&found.value.id)?, writes).await?.is_some() {
            self.settle(&found.value.id).await;
        }
        Ok(())
    }

    /// Gives a profile without a name, such as one that a sign-in has created, the name under which
    /// its customer writes. Returns true if that has changed it.
    async fn fill_name(&self, found: &Stored<Profile>, conversation: &ConversationSummary) -> bool {
        let name = &conversation.customer_display_name;
        let is_wanted = found.value.details().name.is_empty()
            && !name.is_empty()
            && !conversation.outbound
            && !found.value.only_claims(&Address::of(conversation))
            && self.check_unlocked(&found.value).is_ok();
        let Some(cell) = cell_of(&found.value.id).ok().filter(|_| is_wanted) else {
            return false;
        };
        let mut named = found.value.clone();
        named.details.get_or_insert_default().name.clone_from(name);
        named.revision = self.context.store.era().next(named.revision);
        let mut writes = Transaction::default();
        writes.update(found, &named);
        events::announce(Some(&found.value), &named, &mut writes);
        self.commit(cell, writes).await.is_ok()
    }

    /// Gives a profile the organization of its customer's domain. Returns true if that has changed it.
    /// The engine calls a conversation `outbound` until a message is proven to be its customer's.
    async fn join_by_domain(
        &self,
        found: &Stored<Profile>,
        conversation: &ConversationSummary,
    ) -> bool {
        let organization = self.organization_to_join(&found.value, &Address::of(conversation));
        !conversation.outbound
            && organization.is_some()
            && self.store_organization(found, organization).await.is_ok()
    }

    /// Restarts a profile's retention period, at most once a day.
    async fn renew(&self, found: &Stored<Profile>) {
        let profile = &found.value;
        let now_ms = self.context.now_ms();
        let is_due = profile.active_wall_ms() + DAY_MS < now_ms;
        let Some(cell) = cell_of(&profile.id).ok().filter(|_| is_due) else {
            return;
        };
        let mut renewed = Profile { contact_wall_ms: now_ms, ..profile.clone() };
        let mut writes = Transaction::default();
        if profile.is_automatic() {
            renewed.expires_wall_ms = DataClass::Profiles.expiry(now_ms);
            writes.put(&self.pointer_update(&profile.id, profile.members.clone()));
        }
        writes.update(found, &renewed);
        self.context.tolerate("renew a profile", self.commit(cell, writes).await);
    }
}

/// Deletes a profile whose retention period has ended, and then the pointers of its identities.
pub(crate) struct ProfileExpiry(pub(crate) Arc<Customers>);

#[dyn_async::dyn_async]
impl Job for ProfileExpiry {
    type Record = Profile;

    const CASCADES: bool = true;

    async fn run(
        &self,
        cell: u32,
        due: &Stored<Profile>,
        writes: &mut Transaction,
    ) -> Result<Next<Profile>, Refusal> {
        let profile = &due.value;
        let target = self.0.resolve(&profile.id).await?.map(|found| found.value);
        let Some(target) = target.filter(|target| target.id != profile.id) else {
            writes.put(&self.0.pointer_update(&profile.id, profile.members.clone()));
            deletions::list_as_deleted::<Profile>(&self.0.context, cell, &profile.id, writes)
                .await?;
            events::announce_expiry(profile, writes);
            return Ok(Next::Done);
        };

        // A merged profile goes right after the one that it is merged into. In a full store, it would
        // hold up the deletion of all later profiles.
        let contact_wall_ms = target.active_wall_ms().max(profile.active_wall_ms()) + 1;
        writes.use_reserve();
        Ok(Next::Again(Profile { contact_wall_ms, ..profile.clone() }))
    }
}

/// Notes the conversations that open on asynchronous channels. Their events do not name the customer.
/// It also starts the repair after a restore.
pub(crate) struct ContactWorker;

impl Worker for ContactWorker {
    fn name(&self) -> &'static str {
        "customers"
    }

    fn may_wait(&self) -> bool {
        true
    }

    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let event = &entry.event;
        if event.kind == RESTORED_EVENT {
            crate::repair::schedule(group, records, writes)?;
        }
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
pub(crate) struct ContactJob(pub(crate) Arc<Customers>);

#[dyn_async::dyn_async]
impl Job for ContactJob {
    type Record = Contact;

    const READS_AS_LEADER: bool = true;
    const HORIZON_MS: Option<u64> = Some(0);

    async fn run(
        &self,
        group: u32,
        due: &Stored<Contact>,
        writes: &mut Transaction,
    ) -> Result<Next<Contact>, Refusal> {
        let conversation_id = &due.value.conversation_id;
        let mut deletion = Transaction::default();
        deletion.delete::<Contact>(conversation_id).may_wait();
        let mut job = Some(FinishedJob { cell: group, deletion });
        let create = async {
            let conversation = self.0.context.api.conversation_as_system(conversation_id).await?;
            self.0.find_or_create(&conversation, &mut job).await
        };
        // After a lasting failure, such as a full store, `GetCustomer` creates the profile.
        if let Err(refused) = create.await
            && is_transient(&refused)
        {
            return Err(refused);
        }

        writes.may_wait();
        Ok(if job.is_some() { Next::Done } else { Next::Written })
    }
}
