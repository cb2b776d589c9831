//! Finds profiles through the pointers of their identities, and keeps those up to date.
//!
//! [`saving`](crate::saving) writes the pointers in a profile's own cell together with it. For any other
//! it stores a [`PointerUpdate`], whose job runs at once.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use kit::{Address, DAY_MS, Entity as _, Job, Next, Stored, Transaction, retry_on_conflict};
use ports::requests::errors::{RefusalExt as _, is_transient, outcome_unknown, refusal};
use ports::requests::limits;
use ports::requests::shared_records::customer_records;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::model::{cell_of, hash_of};
use crate::stored::{Member, Pointer, PointerUpdate, Profile};
use crate::{Customers, v1};

/// How long a claim or a lock lasts. It exceeds [`CHANGE_TIMEOUT`] by more than any clock skew.
pub(crate) const LEASE_MS: u64 = 3 * CHANGE_TIMEOUT.as_millis() as u64;
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a change that a conversation may follow at once waits for its pointers in other cells.
const POINTER_WAIT: Duration = Duration::from_secs(1);
/// How long a pointer update waits for a cell to return.
pub(crate) const UPDATE_RETENTION_MS: u64 = 7 * DAY_MS;

kit::entity!(|pointer| Pointer {
    kind: customer_records::IDENTITY,
    id: pointer.id.clone(),
    expires_at_ms: pointer.expires_wall_ms,
});

kit::entity!(|update| PointerUpdate {
    kind: "customer_identity_update",
    reserved: true,
    id: update.id.clone(),
    due_at_ms: update.due_wall_ms,
    expires_at_ms: update.expires_wall_ms,
});

/// Returns the refusal for a change that ran into another one.
pub(crate) fn busy() -> Refusal {
    let message = "another request is changing this customer; retry after a short delay";
    refusal(ErrorReason::Conflict, message).retry(limits::RETRY_BUSY_MS)
}

/// Stops a change before its claims and locks lapse.
pub(crate) async fn within_lease<T>(
    change: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let done = timeout(CHANGE_TIMEOUT, Box::pin(change)).await;
    done.unwrap_or_else(|_| Err(outcome_unknown()))
}

/// An identity's pointer in the latest cell that has one, with that cell, and the profile that has
/// the identity.
pub(crate) struct Lookup {
    pub(crate) pointer: Option<(u32, Stored<Pointer>)>,
    pub(crate) profile: Option<Stored<Profile>>,
}

impl Customers {
    /// Returns a profile's own record, even if it was merged.
    pub(crate) async fn read(&self, id: &str) -> Result<Option<Stored<Profile>>, Refusal> {
        let store = &self.context.store;
        let cell = cell_of(id)?;
        match store.get(cell, id).await {
            // The cell does not exist or was abandoned.
            Err(refused) if !is_transient(&refused) && !store.groups().contains(&cell) => Ok(None),
            found => found,
        }
    }

    /// Returns a profile, or the one that it was merged into.
    pub(crate) async fn resolve(&self, id: &str) -> Result<Option<Stored<Profile>>, Refusal> {
        let Some(found) = self.read(id).await? else {
            return Ok(None);
        };
        if !found.value.merged_into.is_empty()
            && let Some(target) = self.read(&found.value.merged_into).await?
            && target.value.has_merged(id)
        {
            return Ok(Some(target));
        }
        Ok(Some(found).filter(|found| !found.value.members.is_empty()))
    }

    pub(crate) fn home_cell(&self, identity: &Address) -> Result<u32, Refusal> {
        let cluster = &self.context.cluster;
        cluster.cell_for_customer(&identity.account, &identity.customer)
    }

    /// Returns the running cell that has all of these profiles and identities. Its leader commits their
    /// change in one round trip. A change that spans cells takes no fewer there than at any other node.
    pub(crate) fn common_cell(&self, ids: &[&str], identities: &[v1::Identity]) -> Option<u32> {
        let homes = identities
            .iter()
            .map(|given| self.home_cell(&self.respelled(&given.account, &given.address)).ok());
        let mut cells = ids.iter().map(|id| cell_of(id).ok()).chain(homes);

        let first = cells.next()??;
        let is_common = cells.all(|cell| cell == Some(first));
        (is_common && self.context.store.cells().contains(&first)).then_some(first)
    }

    /// Looks up an identity. This normally takes two reads. An obsolete pointer in one of the
    /// account's cells does not hide a valid one in another.
    pub(crate) async fn lookup(&self, identity: &Address) -> Result<Lookup, Refusal> {
        let id = hash_of(identity);
        let mut found = Lookup { pointer: None, profile: None };
        for cell in self.context.cluster.account_cells(&identity.account)? {
            let Some(pointer) = self.context.store.get::<Pointer>(cell, &id).await? else {
                continue;
            };
            let profile = self.resolve(&pointer.value.profile_id).await?;
            found.profile = profile.filter(|profile| profile.value.member(identity).is_some());
            found.pointer.get_or_insert((cell, pointer));
            if found.profile.is_some() {
                break;
            }
        }
        Ok(found)
    }

    /// Returns the writes to `cell` that point a free identity to a new profile.
    pub(crate) fn take(
        &self,
        cell: u32,
        found: &Lookup,
        pointer: &Pointer,
    ) -> Result<Transaction, Refusal> {
        let before = found.pointer.as_ref();
        if before.is_some_and(|(_, before)| {
            before.value.profile_id != pointer.profile_id
                && self.context.now_ms() < before.value.claimed_until_wall_ms
        }) {
            return Err(busy());
        }
        let before = before.filter(|pointer| pointer.0 == cell).map(|pointer| &pointer.1);
        let mut writes = Transaction::default();
        writes.create_or_update(before, pointer);
        Ok(writes)
    }

    /// Commits a transaction, or fails with a retry hint if a precondition does not hold.
    pub(crate) async fn commit(&self, cell: u32, writes: Transaction) -> Result<(), Refusal> {
        let committed = self.context.store.commit(cell, writes).await?;
        committed.map(drop).ok_or_else(busy)
    }

    /// Refuses to change a profile while it is being merged into another one.
    pub(crate) fn check_unlocked(&self, profile: &Profile) -> Result<(), Refusal> {
        if self.context.now_ms() < profile.locked_until_wall_ms { Err(busy()) } else { Ok(()) }
    }

    pub(crate) fn pointer_update(&self, profile_id: &str, members: Vec<Member>) -> PointerUpdate {
        PointerUpdate {
            id: format!("{profile_id}/{}", self.context.env.random.uuid()),
            profile_id: profile_id.to_owned(),
            members,
            due_wall_ms: self.context.now_ms().max(1),
            expires_wall_ms: self.context.now_ms() + UPDATE_RETENTION_MS,
            moves_tickets: false,
            relisted_ids: Vec::new(),
        }
    }

    /// Executes a client's change of the profile `id`. `rule` receives the current profile.
    pub(crate) async fn change<R, F>(
        &self,
        call: &ForwardCall,
        id: &str,
        request_id: &str,
        rule: impl Fn(Stored<Profile>) -> F,
    ) -> Result<R, Refusal>
    where
        R: kit::Rememberable,
        F: Future<Output = Result<(Transaction, R), Refusal>>,
    {
        // A profile that no longer exists may still have the receipt of this request.
        let target = self.resolve(id).await?;
        let target = target.map_or_else(|| id.to_owned(), |found| found.value.id);
        let cell = cell_of(&target)?;
        if !self.context.store.cells().contains(&cell) {
            self.visible(id, call).await?;
        }
        let checked = || async {
            let found = self.visible(id, call).await?;
            if found.value.id != target {
                return Err(busy());
            }
            let (mut writes, result) = rule(found).await?;
            writes.attribute_events(&kit::principal(call)?.label());
            Ok((writes, result))
        };
        let write = self.context.store.write(call, cell, request_id, checked);
        let response = within_lease(write).await?;
        self.settle(&target).await;
        Ok(response)
    }

    /// Tries to update a profile's pointers in other cells before its job does, so that the next
    /// conversation sees them.
    pub(crate) async fn settle(&self, id: &str) {
        drop(timeout(POINTER_WAIT, Box::pin(self.update_pointers_elsewhere(id))).await);
    }

    async fn update_pointers_elsewhere(&self, id: &str) -> Result<(), Refusal> {
        let cell = cell_of(id)?;
        for mut update in self.pending_updates(id).await? {
            update.members.retain(|member| self.home_cell(&member.identity()).ok() != Some(cell));
            self.update_pointers(&update).await?;
        }
        Ok(())
    }

    async fn pending_updates(&self, id: &str) -> Result<Vec<PointerUpdate>, Refusal> {
        let scan = kit::Scan::prefix(PointerUpdate::KIND, kit::Order::Id, id);
        self.context.store.scan_values(cell_of(id)?, scan).await
    }

    /// Applies and deletes a profile's pending pointer updates.
    pub(crate) async fn apply_pending(&self, id: &str) -> Result<(), Refusal> {
        let cell = cell_of(id)?;
        for update in self.pending_updates(id).await? {
            self.apply(&update).await?;
            let mut writes = Transaction::default();
            writes.delete::<PointerUpdate>(&update.id);
            self.commit(cell, writes).await?;
        }
        Ok(())
    }

    async fn update_pointers(&self, update: &PointerUpdate) -> Result<(), Refusal> {
        let mut updates = Vec::new();
        for member in &update.members {
            updates.push(self.update_pointer(member.identity(), &update.profile_id));
        }
        try_join_all(updates).await.map(drop)
    }

    async fn apply(&self, update: &PointerUpdate) -> Result<(), Refusal> {
        self.update_pointers(update).await?;
        for id in &update.relisted_ids {
            self.relist(id).await?;
        }

        // New tickets read the pointers, so only the existing ones are left.
        if update.moves_tickets {
            for member in &update.members {
                Box::pin(self.move_tickets(&member.identity())).await?;
            }
        }
        Ok(())
    }

    /// Gives an identity's tickets the organization that its profile has now.
    async fn move_tickets(&self, identity: &Address) -> Result<(), Refusal> {
        let found = self.lookup(identity).await?.profile;
        let Some(found) = found.filter(|found| !found.value.only_claims(identity)) else {
            return Ok(());
        };
        let requests = self.requests.get()?;
        requests.set_organization(identity, found.value.organization()).await
    }

    /// Makes an identity's pointer agree with its profile, and moves it to the identity's current
    /// cell. A handler and the job can do this at the same time.
    pub(crate) async fn update_pointer(&self, identity: Address, id: &str) -> Result<(), Refusal> {
        retry_on_conflict!({
            match self.try_update_pointer(&identity, id).await {
                Err(refused) if refused.reason() == ErrorReason::Conflict => {}
                done => return done,
            }
        })
    }

    /// The pointer is read before the profile, so a stale update fails its precondition.
    async fn try_update_pointer(&self, identity: &Address, id: &str) -> Result<(), Refusal> {
        let Lookup { pointer, profile } = self.lookup(identity).await?;
        let now_ms = self.context.now_ms();
        let is_claimed = pointer.iter().any(|(_, read)| read.value.claimed_until_wall_ms > now_ms);
        // After a restore, a pointer can still name the identity's former profile.
        let is_free = profile.is_none() && !is_claimed;
        let profile = if is_free { self.resolve(id).await? } else { profile };
        let wanted = profile.and_then(|profile| pointer_to(&profile.value, identity));
        let home = self.home_cell(identity).ok();
        let home = home.or(pointer.as_ref().map(|pointer| pointer.0));
        if let Some((wanted, home)) = wanted.as_ref().zip(home) {
            let before =
                pointer.as_ref().filter(|pointer| pointer.0 == home).map(|pointer| &pointer.1);
            if before.is_none_or(|before| before.value != *wanted) {
                let mut writes = Transaction::default();
                writes.create_or_update(before, wanted).use_reserve();
                self.commit(home, writes).await?;
            }
        }
        let Some((cell, before)) = pointer else {
            return Ok(());
        };
        let is_obsolete = match wanted {
            Some(_) => home != Some(cell),
            None => !is_claimed,
        };
        if is_obsolete {
            let mut writes = Transaction::default();
            writes.require_unchanged(&before);
            writes.delete::<Pointer>(&before.value.id);
            self.commit(cell, writes).await?;
        }
        Ok(())
    }
}

/// Returns the pointer that an identity needs, or `None` if the profile does not have it.
pub(crate) fn pointer_to(profile: &Profile, identity: &Address) -> Option<Pointer> {
    let member = profile.member(identity)?;
    let details = profile.is_established(member).then(|| profile.details());
    let details = details.unwrap_or_default();
    Some(Pointer {
        level: details.level,
        tags: details.tags,
        organization: details.organization,
        id: hash_of(identity),
        // The pointer stays with a merged profile, so that an unmerge is a single write.
        profile_id: if member.origin.is_empty() {
            profile.id.clone()
        } else {
            member.origin.clone()
        },
        claimed_until_wall_ms: 0,
        expires_wall_ms: profile.expires_wall_ms,
    })
}

/// The job of [`PointerUpdate`].
pub(crate) struct PointerJob(pub(crate) Arc<Customers>);

#[dyn_async::dyn_async]
impl Job for PointerJob {
    type Record = PointerUpdate;

    const HORIZON_MS: Option<u64> = Some(0);

    async fn run(
        &self,
        _group: u32,
        due: &Stored<PointerUpdate>,
        _writes: &mut Transaction,
    ) -> Result<Next<PointerUpdate>, Refusal> {
        self.0.apply(&due.value).await?;
        Ok(Next::Done)
    }
}
