//! Finds what a replica still holds of erased customers, and removes it from the cell's state and
//! from the archive's files. Also writes the redactions of archived conversations into those files.
//!
//! A purge keeps no state of its own. Each call compares the replica with all tombstones and takes
//! the next steps, so it resumes after any failure, and a replica that was down catches up. Every
//! replica asks the leader for the commands that it needs, because the leader may have dropped a
//! range for lack of space. See `rewrite` for replacing a range's digest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use acd::archive::purge::{
    PURGE_BATCH_MAX, Purge, REWRITE_CONVERSATIONS_MAX, REWRITE_REDACTIONS_MAX,
};
use acd::conversation::Conversation;
use acd::conversation::redaction::{self, Redaction};
use acd::state::queue_stats::CustomerRecord;
use cell::actors::RedactionPages;
use ports::requests::shared_records::customer_records::{
    TOMBSTONE, Tombstone, conversation_tombstone_id, identity_id,
};
use ports::{LeaderClient, read_records};
use prost::Message as _;
use proto_api::rpc::decode_response;
use proto_internal::raft::v1::{ForwardCall, PurgeResponse};
use records::{Key, Order, Query, Record, Records, Scan};
use storage::archive::{ArchiveError, ArchiveRecord, PAGE_RECORDS_MAX, PageRequest, SearchScope};
use tokio::time::{Instant, sleep, timeout};
use types::ids::{AccountId, CellId, ConversationId, CustomerKey, LogIndex};

use super::{CellArchive, NodeArchive};

/// How long the leader may take to commit a command.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one call keeps taking steps. A small purge needs about two seconds.
const ATTEMPT_DURATION: Duration = Duration::from_secs(4);
/// Delay between two steps, in which the eviction and the verification proceed.
const STEP_INTERVAL: Duration = Duration::from_millis(250);
const NOT_CURRENT: &str = "the archive is being verified or repaired";

/// What the local files hold of erased customers.
#[derive(Default)]
struct Findings {
    /// The log index at which each erased conversation was sealed, by its ID.
    erased: BTreeMap<u64, u64>,
    /// The unreadable records that the index attributes to an erased customer, or that have a redaction.
    unreadable: BTreeSet<u64>,
    /// The redactions that the files lack, each with the log index that sealed its conversation.
    redactions: Vec<(u64, Redaction)>,
}

/// Returns the time up to which a tombstone erases, in Unix milliseconds. A corrupt one erases
/// everything, as it also hides everything.
fn erased_wall_ms(tombstone: &Record) -> u64 {
    Tombstone::decode(&*tombstone.value).map_or(u64::MAX, |decoded| decoded.erased_wall_ms)
}

fn is_erased(record: &ArchiveRecord, tombstone_id: &str, erased_wall_ms: u64) -> bool {
    let key = std::str::from_utf8(&record.customer).ok().and_then(|key| key.split_once('\0'));
    let Some(identity) = key.map(|(account, customer)| identity_id(account, customer)) else {
        return false;
    };
    if identity == tombstone_id {
        return record.opened_wall_ms <= erased_wall_ms;
    }
    conversation_tombstone_id(&identity, record.conversation, record.opened_wall_ms) == tombstone_id
}

/// Returns the hash under which the archive indexes the customer of a tombstone.
fn customer_hash(tombstone: &Record) -> Option<[u8; 8]> {
    let digits = tombstone.key.id().get(..16)?;
    u64::from_str_radix(digits, 16).ok().map(u64::to_be_bytes)
}

/// The idle record of a customer who has a tombstone.
struct IdleCustomer {
    key_hash: u64,
    last: Option<ConversationId>,
    erased_wall_ms: u64,
}

impl IdleCustomer {
    /// Returns whether the record dates from before the erasure, given when the archive says that its
    /// last conversation was opened. Returns `None` if the archive may yet receive that conversation.
    fn is_erased(&self, opened_wall_ms: Option<u64>, is_archive_current: bool) -> Option<bool> {
        match opened_wall_ms {
            Some(opened_wall_ms) => Some(opened_wall_ms <= self.erased_wall_ms),
            None => is_archive_current.then_some(true),
        }
    }
}

/// What a cell's state holds of the customers who have a tombstone.
#[derive(Default)]
struct StateFindings {
    /// True if there is an erased conversation, even one that only waits to be archived.
    has_conversations: bool,
    /// One batch of the erased conversations that have yet to be sealed.
    unsealed: Vec<LogIndex>,
    idle: Vec<IdleCustomer>,
}

/// Compares a state's ended conversations and idle customers with the tombstones.
fn find_in_state(
    records: &Records,
    ended: &[Arc<Conversation>],
    idle: &[Arc<CustomerRecord>],
) -> StateFindings {
    let erased_ms = |account: &AccountId, customer: &CustomerKey| {
        let key = Key::new(TOMBSTONE, &identity_id(account.as_str(), customer.as_str()));
        records.get(&key).map(|tombstone| erased_wall_ms(&tombstone))
    };
    let has_own_tombstone = |found: &Conversation| {
        let identity = identity_id(found.account.as_str(), found.customer.as_str());
        let id = conversation_tombstone_id(&identity, found.id.index.0, found.created_wall_ms);
        records.get(&Key::new(TOMBSTONE, &id)).is_some()
    };

    let mut findings = StateFindings::default();
    for found in ended {
        let is_customer_erased = erased_ms(&found.account, &found.customer)
            .is_some_and(|ms| found.created_wall_ms <= ms);
        if is_customer_erased || has_own_tombstone(found) {
            findings.has_conversations = true;
            findings.unsealed.extend((!found.is_sealed()).then_some(found.id.index));
        }
    }
    for found in idle {
        if let Some(erased_wall_ms) = erased_ms(&found.account, &found.customer) {
            findings.idle.push(IdleCustomer {
                key_hash: found.key_hash(),
                last: found.last,
                erased_wall_ms,
            });
        }
    }
    findings.unsealed.truncate(PURGE_BATCH_MAX);
    findings
}

impl CellArchive {
    /// Takes the next steps in removing the customers that have a tombstone from this replica's state
    /// and archive files. Succeeds once neither holds anything of theirs.
    ///
    /// # Errors
    /// Returns what the purge is waiting for, without customer data. The caller tries again.
    pub async fn purge_erased(&self) -> Result<(), String> {
        let records = self.shared.view.records();
        let count =
            records.usage_of(TOMBSTONE).records + records.usage_of(redaction::RECORD_KIND).records;
        drop(records);
        if count == 0 {
            return Ok(());
        }
        let deadline = Instant::now() + ATTEMPT_DURATION;
        while let Err(reason) = self.purge_step().await {
            if Instant::now() >= deadline {
                return Err(format!("{}: {reason}", self.shared.cell.name()));
            }
            sleep(STEP_INTERVAL).await;
        }
        Ok(())
    }

    async fn purge_step(&self) -> Result<(), String> {
        self.purge_state().await?;
        self.purge_archive().await
    }

    async fn purge_state(&self) -> Result<(), String> {
        let (records, ended, idle) = self.shared.view.with(|cell, _| {
            let state = cell.state();
            let ended = state.conversations().filter(|found| found.phase.is_over());
            let ended: Vec<Arc<Conversation>> = ended.cloned().collect();
            let idle: Vec<Arc<CustomerRecord>> = state.idle_customers().cloned().collect();
            (state.records().clone(), ended, idle)
        });
        let pool = &self.shared.node_archive.env.disk_reads;
        let find = move |records: Records| find_in_state(&records, &ended, &idle);
        let found = read_records(pool, records, find).await;
        let found = found.map_err(|error| error.to_string())?;
        let customers = self.erased_customers(&found.idle).await?;
        if !found.has_conversations && customers.is_empty() {
            return Ok(());
        }
        let purge = Purge { conversations: found.unsealed, customers, ..Purge::default() };
        if purge != Purge::default() {
            self.commit_purge(&purge).await?;
        }
        Err("erased conversations are leaving the cell's memory".to_owned())
    }

    /// Returns one batch of the records to remove. A customer who has returned keeps theirs, because
    /// it answers their retries.
    async fn erased_customers(&self, idle: &[IdleCustomer]) -> Result<Vec<u64>, String> {
        let is_current = self.is_current();
        let store = &self.shared.node_archive.store;
        let mut erased = Vec::new();
        for customer in idle {
            let read = match customer.last {
                Some(last) => store.get(last.cell.0, last.index.0).await,
                None => Ok(None),
            };
            let opened_wall_ms = match read {
                Ok(found) => found.map(|record| record.opened_wall_ms),
                Err(ArchiveError::Damaged { .. }) => None,
                Err(error) => return Err(error.to_string()),
            };
            if customer.is_erased(opened_wall_ms, is_current).ok_or(NOT_CURRENT)? {
                erased.push(customer.key_hash);
            }
            if erased.len() == PURGE_BATCH_MAX {
                break;
            }
        }
        Ok(erased)
    }

    async fn purge_archive(&self) -> Result<(), String> {
        if !self.is_current() {
            return Err(NOT_CURRENT.to_owned());
        }
        let mut findings = self.find_erased().await?;
        self.find_redactions(&mut findings).await?;
        let Findings { erased, unreadable, redactions } = findings;
        let evicted_upto = self.evicted_upto().0;
        let ranges = self.retained_ranges();
        let is_covered = |sealed: u64| {
            ranges.iter().any(|range| range.after.0 < sealed && sealed <= range.upto.0)
        };
        let is_settled = erased.is_empty() && unreadable.is_empty() && redactions.is_empty();
        let has_unreadable = !unreadable.is_empty();
        // No digest covers the records of expired and dropped ranges, so they need no command.
        let mut uncovered = unreadable;
        let mut covered = BTreeMap::new();
        for (conversation, sealed) in erased {
            if is_covered(sealed) {
                covered.insert(conversation, sealed);
            } else if sealed <= evicted_upto || self.is_stray(conversation, sealed) {
                uncovered.insert(conversation);
            }
        }
        let store = &self.shared.node_archive.store;
        let removed = store.erase(self.shared.cell.0, uncovered).await;
        if has_unreadable {
            self.invalidate();
        }
        removed.map_err(|error| error.to_string())?;
        let mut to_agree = Vec::new();
        for (sealed, redaction) in redactions {
            if is_covered(sealed) {
                to_agree.push(redaction);
            } else {
                self.store_redacted(&[redaction]).await.map_err(|error| error.to_string())?;
            }
        }
        if !covered.is_empty() || !to_agree.is_empty() {
            self.rewrite(&covered, &to_agree).await?;
        }
        if is_settled && self.is_current() {
            Ok(())
        } else {
            Err("erased or redacted text is being removed from the archive".to_owned())
        }
    }

    /// Returns true if a stored record is neither in the cell's state nor in an archived range.
    fn is_stray(&self, conversation: u64, sealed: u64) -> bool {
        let id = ConversationId { cell: self.shared.cell, index: LogIndex(conversation) };
        self.shared.view.with(|cell, _| {
            cell.state().meta().archive.upto.0 < sealed && cell.state().conversation(id).is_none()
        })
    }

    /// Looks up every tombstone in the archive, until one rewrite is full.
    async fn find_erased(&self) -> Result<Findings, String> {
        let pool = &self.shared.node_archive.env.disk_reads;
        let mut findings = Findings::default();
        let mut scan = Scan::prefix(TOMBSTONE, Order::Id, "");
        loop {
            let query = Query::Scan(scan.clone());
            let read = move |records: Records| records.query(&query);
            let page = read_records(pool, self.shared.view.records(), read).await;
            let page = page.map_err(|error| error.to_string())?;
            for tombstone in &page.records {
                self.find_conversations(tombstone, &mut findings).await?;
            }
            if page.next_cursor.is_empty() || findings.erased.len() >= REWRITE_CONVERSATIONS_MAX {
                return Ok(findings);
            }
            scan.cursor = page.next_cursor;
        }
    }

    /// Compares every redaction with the archive, until one rewrite is full.
    async fn find_redactions(&self, findings: &mut Findings) -> Result<(), String> {
        let mut pages = RedactionPages::new("");
        while let Some(page) = pages.next(&self.shared.node_archive.env, &self.shared.view).await? {
            for redaction in page {
                match self.redacted_records(std::slice::from_ref(&redaction)).await {
                    Ok(changed) => {
                        let sealed = changed.first().map(|record| record.sealed);
                        findings.redactions.extend(sealed.map(|sealed| (sealed, redaction)));
                    }
                    Err(ArchiveError::Damaged { .. }) => {
                        findings.unreadable.insert(redaction.conversation.0);
                    }
                    Err(error) => return Err(error.to_string()),
                }
                if findings.redactions.len() == REWRITE_REDACTIONS_MAX {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    async fn find_conversations(
        &self,
        tombstone: &Record,
        findings: &mut Findings,
    ) -> Result<(), String> {
        let Some(hash) = customer_hash(tombstone) else {
            return Ok(());
        };
        let store = &self.shared.node_archive.store;
        let scope = SearchScope { cell: Some(self.shared.cell.0), ..SearchScope::default() };
        let mut request = PageRequest { after: None, records_max: PAGE_RECORDS_MAX };
        while findings.erased.len() < REWRITE_CONVERSATIONS_MAX {
            let page = store.by_customer_hash(hash, scope.clone(), request).await;
            let page = page.map_err(|error| error.to_string())?;
            findings.unreadable.extend(page.damaged.iter().map(|damaged| damaged.conversation));
            for record in &page.records {
                if is_erased(record, tombstone.key.id(), erased_wall_ms(tombstone))
                    && findings.erased.len() < REWRITE_CONVERSATIONS_MAX
                {
                    findings.erased.insert(record.conversation, record.sealed);
                }
            }
            request.after = page.next;
            if request.after.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Asks the cell's leader to commit a command.
    pub(super) async fn commit_purge(&self, purge: &Purge) -> Result<(), String> {
        let request = codec::cell::purge::purge_to_wire(purge);
        let call = ForwardCall { group: self.shared.cell.0, ..ForwardCall::new(&request) };
        let sent = LeaderClient::call(&self.shared.node_archive.forwarder, call);
        let answer = timeout(COMMIT_TIMEOUT, sent).await;
        let answer = answer.map_err(|_| "the cell's leader did not respond".to_owned())?;
        decode_response::<PurgeResponse>(answer).map(drop).map_err(|refusal| refusal.message)
    }
}

impl NodeArchive {
    /// Deletes the archives of the cells that are not in `hosted`, and replaces the index's files.
    /// An archive that may be the only copy is kept, and the call fails until an operator removes it.
    /// Call this after [`CellArchive::purge_erased`] has succeeded for each hosted cell.
    ///
    /// # Errors
    /// Returns what the purge is waiting for, without customer data. The caller tries again.
    pub async fn purge_files(&self, hosted: &[CellId]) -> Result<(), String> {
        for cell in self.store.cells() {
            if !hosted.contains(&CellId(cell)) {
                self.purge_former_cell(cell).await?;
            }
        }
        self.store.compact_index().await.map_err(|error| error.to_string())
    }

    /// Like [`Self::purge_files`], for one cell that this node has left.
    ///
    /// # Errors
    /// Returns what the deletion is waiting for. The caller tries again.
    pub async fn purge_files_of(&self, cell: CellId) -> Result<(), String> {
        self.purge_former_cell(cell.0).await?;
        self.store.compact_index().await.map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tombstone_of_one_conversation_finds_it_by_its_customer_and_spares_the_others() {
        let identity = identity_id("mail", "form@example.com");
        let id = conversation_tombstone_id(&identity, 7, 100);
        assert_eq!(id[..16], identity[..16]);

        let record = |conversation: u64, opened_wall_ms: u64| ArchiveRecord {
            cell: 1,
            sealed: 9,
            conversation,
            customer: "mail\0form@example.com".into(),
            agents: Vec::new(),
            opened_wall_ms,
            closed_wall_ms: 200,
            blob: Vec::new().into(),
        };
        assert!(is_erased(&record(7, 100), &id, 300));
        assert!(!is_erased(&record(8, 100), &id, 300));
        assert!(!is_erased(&record(7, 101), &id, 300));
        assert!(is_erased(&record(8, 100), &identity, 300));
    }

    #[test]
    fn idle_record_stays_if_its_customer_has_returned() {
        let customer = IdleCustomer { key_hash: 1, last: None, erased_wall_ms: 100 };
        assert_eq!(customer.is_erased(Some(101), true), Some(false));
        assert_eq!(customer.is_erased(Some(100), false), Some(true));
        assert_eq!(customer.is_erased(None, true), Some(true));
        assert_eq!(customer.is_erased(None, false), None);
    }
}
