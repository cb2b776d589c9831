//! Erases the customers again whose data a restored backup has brought back.
//!
//! The backup destination knows only their hashes, so the identities are looked for in the profiles,
//! the other services' records and the conversations. Staff see a customer until then, so the fastest
//! searches come first, and each one's results are erased before the next one starts.
//!
//! An erasure that ran while the cells were captured can be in one of them and missing from another.
//! Those that the cells have from that period are therefore repeated too, also after a recovery.
//!
//! Invariant: no other erasure that the cells have is repeated, because its customer may have returned
//! since. Neither is one whose customer has a later conversation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kit::recovery::erasures::{IdentitySearch, RestoredErasures, Tombstone};
use kit::{Address, Entity as _, Fence, Job, Next, Order, Scan, Stored, Transaction};
use ports::requests::errors::internal;
use proto_api::v1::{ListConversationsRequest, Refusal};

use crate::history::ended_request;
use crate::privacy::ordered_writes::OrderedWrites;
use crate::privacy::require_complete;
use crate::stored::{ErasureJob, Pointer};
use crate::{AddressForm, Customers};

/// The times of erasures in Unix milliseconds, by the hash of their identity.
type ErasureTimes = BTreeMap<String, u64>;

/// The job of [`RestoredErasures`].
pub(crate) struct RestoredEraser(pub(crate) Arc<Customers>);

/// Starts a search for these hashes. On an account that has one of the `forms`, an identity can have
/// been erased under another spelling.
pub(crate) fn search_for(
    missing: BTreeSet<String>,
    forms: BTreeMap<String, AddressForm>,
) -> IdentitySearch {
    IdentitySearch::new(missing, move |identity| {
        let form = forms.get(&identity.account).copied().unwrap_or(AddressForm::CompanyId);
        form.spellings(&identity.customer)
    })
}

#[dyn_async::dyn_async]
impl Job for RestoredEraser {
    type Record = RestoredErasures;

    async fn run(
        &self,
        _group: u32,
        due: &Stored<RestoredErasures>,
        _writes: &mut Transaction,
    ) -> Result<Next<RestoredErasures>, Refusal> {
        let service = &*self.0;
        let restored = due.value.clone();
        let first_cell = service.context.store.cells().first().copied();
        let first_cell = first_cell.ok_or_else(|| internal("the cluster has no cell"))?;
        let mut recent = ErasureTimes::new();
        if restored.tombstones.is_empty() {
            recent = service.recent_erasures().await?;
        }
        let lacking = service.lacking(restored.tombstones).await?;
        let fence = Fence::new(&service.context, &restored.id);
        let unknown = fence.guard(Box::pin(service.erase_again(&lacking, &recent))).await?;
        for tombstone in &lacking {
            if unknown.contains(&tombstone.id) {
                // With the tombstone, later backups count as having this erasure.
                let Tombstone { erased_wall_ms, id } = tombstone;
                let mut writes = OrderedWrites::new(service);
                let pending = writes.to(first_cell).await?;
                service.add_tombstone(first_cell, id, *erased_wall_ms, pending).await?;
                writes.commit().await?;
            }
        }
        let identities = lacking.len() + recent.len() - unknown.len();
        tracing::info!(identities, "applied the erasures that followed the backup");
        Ok(Next::Done)
    }

    async fn after_commit(
        &self,
        _group: u32,
        due: &RestoredErasures,
        outcome: Result<&Next<RestoredErasures>, &Refusal>,
    ) -> Result<(), Refusal> {
        // Until the record is deleted, a repeat must be able to create jobs.
        if outcome.is_ok() {
            Fence::new(&self.0.context, &due.id).close().await?;
        }
        Ok(())
    }
}

impl Customers {
    /// Returns the tombstones that are later than what any cell has for their identity.
    async fn lacking(&self, mut tombstones: Vec<Tombstone>) -> Result<Vec<Tombstone>, Refusal> {
        let scan = Scan::prefix(Tombstone::KIND, Order::Id, "");
        let mut known = ErasureTimes::new();
        for (_, tombstone) in self.context.store.scan_cells::<Tombstone>(scan).await? {
            let latest_ms = known.entry(tombstone.id).or_default();
            *latest_ms = tombstone.erased_wall_ms.max(*latest_ms);
        }
        tombstones.retain(|listed| known.get(&listed.id) < Some(&listed.erased_wall_ms));
        Ok(tombstones)
    }

    /// Returns the erasures from the period in which the restored cells differ.
    async fn recent_erasures(&self) -> Result<ErasureTimes, Refusal> {
        let store = &self.context.store;
        let since_ms = store.local_control().cells_differ_since_ms();
        let mut recent = ErasureTimes::new();
        for cell in store.cells() {
            let scan = Scan::prefix(Tombstone::KIND, Order::Id, "");
            for Stored { value, revision } in store.scan_all::<Tombstone>(cell, scan).await? {
                if revision < store.era().number() && value.erased_wall_ms >= since_ms {
                    let latest_ms = recent.entry(value.id).or_default();
                    *latest_ms = value.erased_wall_ms.max(*latest_ms);
                }
            }
        }
        Ok(recent)
    }

    /// Returns true if an identity has a conversation that its erasure must not reach.
    async fn has_returned(&self, identity: &Address, erased_wall_ms: u64) -> Result<bool, Refusal> {
        for spelling in self.spellings(identity) {
            let open = self.unended(&spelling).await?;
            let (_, ended_ms) = self.subject(spelling).await?;
            let latest_ms = open.iter().map(|found| found.opened_wall_ms).fold(ended_ms, u64::max);
            if latest_ms > erased_wall_ms {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Erases the identities of both lists. Returns the hashes of those that have no data here.
    async fn erase_again(
        &self,
        lacking: &[Tombstone],
        recent: &ErasureTimes,
    ) -> Result<BTreeSet<String>, Refusal> {
        let listed = lacking.iter().map(|tombstone| &tombstone.id);
        let missing = listed.chain(recent.keys()).cloned().collect();
        let mut search = search_for(missing, self.number_forms());
        self.identify_in_profiles(&mut search).await?;
        self.erase_found(&mut search, recent).await?;
        self.identify_in_open(&mut search).await?;
        self.erase_found(&mut search, recent).await?;
        for service in self.personal_data() {
            service.identify(&mut search).await?;
            self.erase_found(&mut search, recent).await?;
        }
        self.identify_in_ended(&mut search).await?;
        self.erase_found(&mut search, recent).await?;
        Ok(search.missing)
    }

    /// Erases the identities that a search has found since the last call.
    async fn erase_found(
        &self,
        search: &mut IdentitySearch,
        recent: &ErasureTimes,
    ) -> Result<(), Refusal> {
        let mut jobs = Vec::new();
        for (hash, identity) in std::mem::take(&mut search.found) {
            if let Some(&erased_wall_ms) = recent.get(&hash)
                && kit::SingleRequest::ticket_of(&identity).is_none()
                && self.has_returned(&identity, erased_wall_ms).await?
            {
                continue;
            }
            let cell = self.erasure_cell(&identity)?;
            let job = ErasureJob::of_identity(&identity, "system".to_owned(), self);
            let mut writes = Transaction::default();
            writes.create(&job).use_reserve();
            // A conflict means that an earlier attempt has created the job.
            self.context.store.commit(cell, writes).await?;
            jobs.push((cell, job.id));
        }
        for (cell, id) in jobs {
            self.until_erased(cell, &id).await;
        }
        Ok(())
    }

    /// Needs no scan, because the ID of a [`Pointer`] is the hash of its identity.
    async fn identify_in_profiles(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        let store = &self.context.store;
        for cell in store.cells() {
            for hash in search.missing.clone() {
                let Some(pointer) = store.get::<Pointer>(cell, &hash).await? else {
                    continue;
                };
                let Some(profile) = self.resolve(&pointer.value.profile_id).await? else {
                    continue;
                };
                for identity in profile.value.identities() {
                    search.consider(identity);
                }
            }
        }
        Ok(())
    }

    async fn identify_in_open(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        let mut request = ListConversationsRequest::default();
        while !search.missing.is_empty() {
            let page = self.context.api.call_as_system(&request).await?;
            require_complete(&page.missing_cells, 0)?;
            for conversation in &page.conversations {
                search.consider(Address::of(conversation));
            }
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
        Ok(())
    }

    async fn identify_in_ended(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        // An empty identity selects all customers.
        let mut request = ended_request(&Address::default());
        while !search.missing.is_empty() {
            let page = self.context.api.call_as_system(&request).await?;
            require_complete(&page.missing_cells, 0)?;
            for conversation in &page.conversations {
                search.consider(Address::of(conversation));
            }
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
        Ok(())
    }
}
