//! Runs erasures. Each is an [`ErasureJob`], whose timer fires until it has completed.
//!
//! A person waits for it, and each step takes a round trip between sites, so a pass has few:
//!
//! 1. It lists the conversations.
//! 2. It stores their IDs, which the tombstones hide, then writes those, and ends the open ones.
//!    Meanwhile, the other services erase their records.
//! 3. The services erase once more. Until now they could read a conversation and store something about
//!    it, such as a translation. A ticket could also open a conversation, and the customer still can. The
//!    pass is repeated while one is open, or is later than the tombstone.
//! 4. It deletes the profile and the pointers, and drops the identities from the job.
//!
//! Invariant: every step can be repeated, and a job drops its identities before it asks for the purge.
//!
//! Invariant: an erasure never reaches data that was written after it reported success. A deposed
//! leader can still run a pass, so the job closes its [`Fence`] before it completes. It also waits
//! for the other jobs that have one of its identities. The engine dates a later conversation after the
//! tombstone, whatever its own clock shows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use kit::integration::deletions;
use kit::recovery::erasures::{ERASURE_JOB, Tombstone, Unlisted};
use kit::{
    Address, DAY_MS, DataSubject, Entity as _, Event, Fence, Job, Next, PersonalData, Scan,
    ServiceContext, Stored, Transaction,
};
use ports::requests::errors::{internal, is_conversation_gone};
use ports::requests::validate;
use proto_api::v1::{ConversationSummary, EndConversationRequest, ErrorReason, Refusal};
use tokio::time::{sleep, timeout};

use crate::Customers;
use crate::directory::busy;
use crate::model::{IDENTITIES_MAX, cell_of, hash_of};
use crate::privacy::ordered_writes::OrderedWrites;
use crate::stored::{ErasedIdentity, ErasureJob, Pointer, Profile};

const CONCURRENT_ENDS: usize = 128;
/// The conversations of one identity that a job remembers. Only recent ones gain data while it runs.
const REMEMBERED_MAX: usize = 200;
/// How often a caller looks in this node's replica whether a job has completed.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// How long one run of a job waits for the other jobs of its request.
const AWAITED_WAIT: Duration = Duration::from_secs(10);

const _: () = assert!(IDENTITIES_MAX <= records::limits::INDEX_KEYS_MAX);

kit::entity!(|job| ErasureJob {
    kind: ERASURE_JOB,
    reserved: true,
    id: job.id.clone(),
    index_keys: job.identity_hashes.clone(),
    due_at_ms: job.created_wall_ms.max(1),
});

impl ErasedIdentity {
    fn new(identity: Address) -> Self {
        Self { account: identity.account, address: identity.customer, conversation_ids: Vec::new() }
    }

    fn identity(&self) -> Address {
        Address { account: self.account.clone(), customer: self.address.clone() }
    }
}

impl ErasureJob {
    pub(crate) fn new(
        id: String,
        identities: Vec<Address>,
        principal: String,
        context: &ServiceContext,
    ) -> Self {
        // A profile's own identities come first, so only further spellings can lack a key.
        let indexed = identities.iter().take(records::limits::INDEX_KEYS_MAX);
        Self {
            id,
            profile_id: String::new(),
            identity_hashes: indexed.map(hash_of).collect(),
            identities: identities.into_iter().map(ErasedIdentity::new).collect(),
            principal,
            created_wall_ms: context.now_ms(),
            fence_id: context.env.random.uuid(),
            awaited: Vec::new(),
        }
    }

    pub(crate) fn of_identity(identity: &Address, principal: String, service: &Customers) -> Self {
        Self::new(hash_of(identity), service.spellings(identity), principal, &service.context)
    }
}

/// An identity's conversations at the start of a pass.
struct Listed {
    subject: DataSubject,
    open: Vec<ConversationSummary>,
    /// The time for its tombstones, in Unix milliseconds.
    erased_wall_ms: u64,
}

/// The job of [`ErasureJob`].
pub(crate) struct Eraser(pub(crate) Arc<Customers>);

#[dyn_async::dyn_async]
impl Job for Eraser {
    type Record = ErasureJob;

    const HORIZON_MS: Option<u64> = Some(0);

    async fn run(
        &self,
        cell: u32,
        due: &Stored<ErasureJob>,
        writes: &mut Transaction,
    ) -> Result<Next<ErasureJob>, Refusal> {
        let service = &*self.0;
        let mut job = due.clone();
        let fence = Fence::new(&service.context, &job.value.fence_id);
        if !job.value.identities.is_empty() {
            fence.guard(Box::pin(service.run_pass(cell, &mut job))).await?;
        }

        let is_done = job.value.identities.is_empty()
            && Box::pin(service.conclude(&job.value)).await?
            && Box::pin(service.outlasts_awaited(&job.value)).await;
        if !is_done {
            return Ok(Next::Wait);
        }

        // The pass has saved its progress, so the record is newer than `due`.
        writes.require_unchanged(&job).delete::<ErasureJob>(&job.value.id);
        Ok(Next::Written)
    }
}

impl Customers {
    /// Returns the cell for the job of an identity that has no profile.
    pub(crate) fn erasure_cell(&self, identity: &Address) -> Result<u32, Refusal> {
        let cluster = &self.context.cluster;
        let cell = match kit::SingleRequest::ticket_of(identity) {
            // A stand-in has nothing personal, so no residency applies to it.
            Some(_) => cluster.first_cell(),
            None => cluster.account_cells(&identity.account)?.first().copied(),
        };
        cell.ok_or_else(|| internal("the cluster has no cell"))
    }

    /// Waits until a job has completed. This has no deadline, and outlasts an outage of the cell.
    pub(crate) async fn until_erased(&self, cell: u32, id: &str) {
        self.wait_while(cell, id, |_| true).await;
    }

    /// Waits while a job exists and `is_running`.
    async fn wait_while(&self, cell: u32, id: &str, is_running: fn(&ErasureJob) -> bool) {
        let store = &self.context.store;
        let look = || async {
            let found = store.get::<ErasureJob>(cell, id).await?;
            Ok::<_, Refusal>(found.is_none_or(|found| !is_running(&found.value)))
        };

        // Once a read has shown the job, a replica that lacks it is ahead, and needs no barrier.
        let mut is_over = look().await;
        while is_over != Ok(true) {
            sleep(POLL_INTERVAL).await;
            is_over = match is_over {
                Ok(_) => store.read_back(look()).await,
                Err(_) => look().await,
            };
        }
    }

    /// Waits for the other jobs of the same request, and returns false if they take long.
    async fn outlasts_awaited(&self, job: &ErasureJob) -> bool {
        // Two requests can wait for each other's jobs, so it is enough that such a job has erased all.
        let is_running =
            |other: &ErasureJob| !other.identities.is_empty() || other.awaited.is_empty();
        let mut waits = Vec::new();
        for at in &job.awaited {
            // A cell that was abandoned has taken its job with it.
            if !self.context.cluster.is_abandoned(at.cell) {
                waits.push(self.wait_while(at.cell, &at.id, is_running));
            }
        }
        timeout(AWAITED_WAIT, join_all(waits)).await.is_ok()
    }

    /// Asks for the purge of a job that has dropped its identities. Also closes its fence, and those of
    /// the other jobs that had one of them. Returns false, and does neither, while one is still erasing.
    async fn conclude(&self, job: &ErasureJob) -> Result<bool, Refusal> {
        let mut scans = Vec::new();
        for hash in &job.identity_hashes {
            let scan = Scan::index_key(ErasureJob::KIND, hash);
            scans.push(self.context.store.scan_cells::<ErasureJob>(scan));
        }
        let mut fence_ids = BTreeSet::from([job.fence_id.clone()]);
        for (_, other) in try_join_all(scans).await?.into_iter().flatten() {
            if !other.identities.is_empty() {
                return Ok(false);
            }
            fence_ids.insert(other.fence_id);
        }

        let fences = Vec::from_iter(fence_ids.iter().map(|id| Fence::new(&self.context, id)));
        let closings = try_join_all(fences.iter().map(Fence::close));
        futures::try_join!(self.context.store.request_purge(self.context.now_ms()), closings)?;
        Ok(true)
    }

    /// Erases a job's identities, and drops them from the job unless one has a new conversation.
    async fn run_pass(&self, cell: u32, job: &mut Stored<ErasureJob>) -> Result<(), Refusal> {
        let first = job.value.identities.first().map(ErasedIdentity::identity).unwrap_or_default();
        if kit::SingleRequest::ticket_of(&first).is_some() {
            Box::pin(self.erase_request(cell, &first)).await?;
            return self.drop_identities(cell, job, OrderedWrites::new(self)).await;
        }

        let listings = Vec::from_iter(job.value.identities.iter().map(|own| self.list(own)));
        let all = try_join_all(listings).await?;

        // After a crash, the tombstones would hide the conversations that the job does not remember.
        if all.iter().any(|listed| listed.subject.conversation_ids.len() > REMEMBERED_MAX) {
            self.erase_in_services(&all).await?;
        }

        // Both run to their end, so that a cell that is down holds up only what needs it.
        let store = &self.context.store;
        let hiding = store.read_write_after_barriers(self.hide(cell, job, &all));
        let erasing = store.read_write_after_barriers(self.erase_in_services(&all));
        let (hidden, erased) = futures::join!(Box::pin(hiding), Box::pin(erasing));
        hidden.and(erased)?;

        // This normally finds nothing, and then shares one barrier with the reads that follow.
        self.erase_in_services(&all).await?;

        for listed in all {
            let identity = listed.subject.identity;
            // The open ones come first, so that one that ends in between is not missed.
            let open = self.unended(&identity).await?;
            let (_, opened_ms) = self.subject(identity).await?;
            if !open.is_empty() || opened_ms > listed.erased_wall_ms {
                return Ok(());
            }
        }
        Box::pin(self.erase_profiles(cell, job)).await
    }

    async fn list(&self, erased: &ErasedIdentity) -> Result<Listed, Refusal> {
        let now_ms = self.context.now_ms();
        let open = self.unended(&erased.identity()).await?;
        let (mut subject, ended_ms) = self.subject(erased.identity()).await?;
        for id in &erased.conversation_ids {
            if !subject.conversation_ids.contains(id) {
                subject.conversation_ids.push(id.clone());
            }
        }

        // A cell's clock can be ahead of this node's.
        let opened = open.iter().map(|conversation| conversation.opened_wall_ms);
        let erased_wall_ms = opened.fold(now_ms.max(ended_ms), u64::max);
        Ok(Listed { subject, open, erased_wall_ms })
    }

    /// Stores the IDs of the conversations in the job, writes the tombstones, and ends the open ones.
    async fn hide(
        &self,
        cell: u32,
        job: &mut Stored<ErasureJob>,
        all: &[Listed],
    ) -> Result<(), Refusal> {
        let mut tombstones = self.tombstones_for(all).await?;
        let mut writes = tombstones.remove(&cell).unwrap_or_default();

        let mut remembering = job.value.clone();
        for (erased, listed) in remembering.identities.iter_mut().zip(all) {
            let latest = listed.subject.conversation_ids.iter().take(REMEMBERED_MAX);
            erased.conversation_ids = latest.cloned().collect();
        }

        // The fence does not stop commands for the engine. If the job is unchanged after the listing,
        // these conversations are older than its success.
        writes.require_unchanged(&*job).use_reserve();
        if remembering == job.value {
            self.commit(cell, writes).await?;
        } else {
            writes.put(&remembering);
            let revision = self.context.store.commit(cell, writes).await?.ok_or_else(busy)?;
            *job = Stored { value: remembering, revision };
        }

        let mut elsewhere = Vec::new();
        for (cell, writes) in tombstones {
            elsewhere.push(self.commit(cell, writes));
        }
        let open = Vec::from_iter(all.iter().flat_map(|listed| listed.open.clone()));
        futures::try_join!(try_join_all(elsewhere), self.end_all(&open)).map(drop)
    }

    /// Returns the tombstones that each cell lacks.
    async fn tombstones_for(&self, all: &[Listed]) -> Result<BTreeMap<u32, Transaction>, Refusal> {
        let mut by_cell = BTreeMap::<u32, Transaction>::new();
        for Listed { subject, erased_wall_ms, .. } in all {
            let mut cells =
                BTreeSet::from_iter(self.context.cluster.account_cells(&subject.identity.account)?);
            for id in &subject.conversation_ids {
                cells.insert(validate::conversation(id)?.cell.0);
            }

            let id = hash_of(&subject.identity);
            for cell in cells {
                let writes = by_cell.entry(cell).or_default();
                self.add_tombstone(cell, &id, *erased_wall_ms, writes).await?;
            }
        }
        by_cell.retain(|_, writes| !writes.is_empty());
        Ok(by_cell)
    }

    /// Ends conversations. One that has ended meanwhile can already be hidden.
    pub(crate) async fn end_all(&self, open: &[ConversationSummary]) -> Result<(), Refusal> {
        for batch in open.chunks(CONCURRENT_ENDS) {
            let mut ends = Vec::new();
            for conversation in batch {
                ends.push(self.end(conversation));
            }
            try_join_all(ends).await?;
        }
        Ok(())
    }

    async fn end(&self, open: &ConversationSummary) -> Result<(), Refusal> {
        let request = EndConversationRequest {
            conversation_id: open.conversation_id.clone(),
            request_id: self.context.env.random.uuid(),
            supervisor: "system".to_owned(),
            reason: "The customer's data was erased.".to_owned(),
            unless_unread_after: None,
        };
        match self.context.api.call_as_system(&request).await {
            Err(refused) if refused.reason() == ErrorReason::ConversationClosed => Ok(()),
            Err(refused) if is_conversation_gone(&refused) => Ok(()),
            ended => ended.map(drop),
        }
    }

    /// Asks all services at once, for all identities.
    async fn erase_in_services(&self, all: &[Listed]) -> Result<(), Refusal> {
        let services = self.personal_data();
        let mut erasures = Vec::new();
        for listed in all {
            for service in &services {
                erasures.push(self.erase_in(&**service, &listed.subject));
            }
        }
        join_all(erasures).await.into_iter().collect()
    }

    async fn erase_in(
        &self,
        service: &dyn PersonalData,
        subject: &DataSubject,
    ) -> Result<(), Refusal> {
        service.erase(subject).await?;
        match self.address_in(&subject.identity) {
            Some(address) => service.forget(&address).await,
            None => Ok(()),
        }
    }

    /// Adds a tombstone to `writes`, unless the cell has one for the identity that is at least as late.
    pub(crate) async fn add_tombstone(
        &self,
        cell: u32,
        id: &str,
        erased_wall_ms: u64,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let before = self.context.store.get::<Tombstone>(cell, id).await?;
        match &before {
            Some(before) if before.value.erased_wall_ms >= erased_wall_ms => return Ok(()),
            Some(before) => writes.require_unchanged(before),
            None => writes.require_absent::<Tombstone>(id),
        };
        writes.overwrite(&Tombstone { erased_wall_ms, id: id.to_owned() });
        writes.overwrite(&Unlisted { due_wall_ms: 1 }).use_reserve();
        Ok(())
    }

    /// Deletes the job's profile and what else points to its identities, and then drops those from
    /// the job.
    async fn erase_profiles(&self, cell: u32, job: &mut Stored<ErasureJob>) -> Result<(), Refusal> {
        let identities = Vec::from_iter(job.value.identities.iter().map(ErasedIdentity::identity));
        let profile_id = &job.value.profile_id;
        for identity in &identities {
            self.unlink(identity, profile_id).await?;
        }

        let mut writes = OrderedWrites::new(self);
        if !profile_id.is_empty()
            && let Some(found) = self.read(profile_id).await?
        {
            self.delete_profile(&found.value, &mut writes).await?;
        }
        // The pointers follow the profile, from which a job could otherwise write them again.
        let hashes = BTreeSet::from_iter(identities.iter().map(hash_of));
        for home in self.context.store.cells() {
            for hash in &hashes {
                if let Some(pointer) = self.context.store.get::<Pointer>(home, hash).await? {
                    writes.to(home).await?.require_unchanged(&pointer).delete::<Pointer>(hash);
                }
            }
        }

        writes.to(cell).await?.event(Event {
            kind: "customer.erased".to_owned(),
            subject: job.value.id.clone(),
            principal: job.value.principal.clone(),
            data: Vec::new(),
        });
        self.drop_identities(cell, job, writes).await
    }

    /// Commits `writes`, and last of all the job without its identities.
    async fn drop_identities(
        &self,
        cell: u32,
        job: &mut Stored<ErasureJob>,
        mut writes: OrderedWrites<'_>,
    ) -> Result<(), Refusal> {
        let value = ErasureJob { identities: Vec::new(), ..job.value.clone() };
        writes.to(cell).await?.update(&*job, &value);
        let revision = writes.commit().await?.ok_or_else(busy)?;
        *job = Stored { value, revision };
        Ok(())
    }

    /// Deletes a profile, after the records that are found only through it.
    async fn delete_profile(
        &self,
        profile: &Profile,
        writes: &mut OrderedWrites<'_>,
    ) -> Result<(), Refusal> {
        for merged in &profile.merged {
            self.erase_merged(&merged.id, &profile.id, writes).await?;
        }
        self.apply_pending(&profile.id).await?;

        let cell = cell_of(&profile.id)?;
        let writes = writes.to(cell).await?;
        self.bar_imports(profile, writes).await?;
        deletions::delete::<Profile>(&self.context, cell, &profile.id, writes).await
    }

    /// Keeps an import from bringing back a person who has another address at the source by then.
    async fn bar_imports(
        &self,
        profile: &Profile,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        for key in &profile.source_keys {
            self.add_tombstone(cell_of(&profile.id)?, key, self.context.now_ms(), writes).await?;
        }
        Ok(())
    }

    /// Empties the record of a merged profile. For a repeat, its ID still resolves for a while.
    async fn erase_merged(
        &self,
        id: &str,
        merged_into: &str,
        writes: &mut OrderedWrites<'_>,
    ) -> Result<(), Refusal> {
        let Some(merged) = self.read(id).await? else {
            return Ok(());
        };
        self.apply_pending(id).await?;

        let cell = cell_of(id)?;
        let writes = writes.to(cell).await?;
        self.bar_imports(&merged.value, writes).await?;
        writes.put(&Profile {
            merged_into: merged_into.to_owned(),
            expires_wall_ms: self.context.now_ms() + 7 * DAY_MS,
            ..Profile::new(id.to_owned(), 0)
        });
        deletions::list_as_deleted::<Profile>(&self.context, cell, id, writes).await
    }

    /// Takes an identity from any profile other than `own_id`. One can have it if it was created during
    /// the erasure, or comes from a backup.
    async fn unlink(&self, identity: &Address, own_id: &str) -> Result<(), Refusal> {
        let hash = hash_of(identity);
        for (_, pointer) in self.context.get_in_account::<Pointer>(&identity.account, &hash).await?
        {
            if let Some(found) = self.resolve(&pointer.value.profile_id).await?
                && found.value.id != own_id
                && found.value.member(identity).is_some()
            {
                self.take_from(&found, identity).await?;
            }
        }
        Ok(())
    }

    /// Removes an identity from a profile, or deletes the profile if it was created for that identity.
    async fn take_from(&self, found: &Stored<Profile>, identity: &Address) -> Result<(), Refusal> {
        let mut profile = found.value.clone();
        let mut writes = OrderedWrites::new(self);
        if profile.members.first().is_some_and(|first| first.is(identity)) {
            self.delete_profile(&profile, &mut writes).await?;
        } else {
            profile.members.retain(|member| !member.is(identity));
            let writes = writes.to(cell_of(&profile.id)?).await?;
            writes.update(found, &profile);
            crate::integration::events::announce(Some(&found.value), &profile, writes);
        }
        writes.commit().await.map(drop)
    }
}
