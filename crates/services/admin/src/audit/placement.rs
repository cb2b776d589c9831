//! Stores entries that belong to no particular cell, and keeps the control group free of entries.
//!
//! The control group is small and held in memory, but an entry that commits with a change there
//! starts there. Its leader copies such entries to a cell, and deletes them a day later.
//!
//! Invariants: an entry is in at least one group at all times, and copies have the same ID, so a
//! list shows them once. Every node stores the control group, so no move takes an entry to a new site.

use std::time::Duration;

use kit::{CONTROL_GROUP, Entity as _, Order, Scan, Store, Transaction};
use tokio::time::{sleep, timeout};

use crate::audit::stored::StoredEntry;

/// Maximum number of entries in one transaction of 1 MiB. An entry with its keys has at most 6 KiB.
pub(crate) const BATCH_MAX: usize = 150;
/// How long a group without a leader may delay the entries of other groups.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the control group's leader looks for entries to copy, unless it has some to delete.
pub(crate) const MOVE_INTERVAL: Duration = Duration::from_secs(300);
/// The time between copying an entry and deleting the original. A backup must find the entry in one
/// of the groups, and it captures the control group only after it has written all cells.
const DELETION_DELAY: Duration = Duration::from_secs(86_400);

/// Returns true if `group` has certainly committed the transaction.
pub(crate) async fn commit(store: &Store, group: u32, transaction: Transaction) -> bool {
    matches!(timeout(COMMIT_TIMEOUT, store.commit(group, transaction)).await, Ok(Ok(Some(_))))
}

/// Commits the transaction to the first cell that accepts it, and returns false if none does.
///
/// Cells that this node leads come first, and then the others of which it has a replica.
pub(crate) async fn commit_to_any_cell(store: &Store, transaction: Transaction) -> bool {
    let mut cells = store.cells();
    cells.sort_by_cached_key(|cell| match store.replica(*cell) {
        Some(replica) if replica.is_leader() => 0,
        Some(_) => 1,
        None => 2,
    });
    for cell in cells {
        if commit(store, cell, transaction.clone()).await {
            return true;
        }
    }
    false
}

/// Moves the control group's entries to cells whenever this node leads it. Never returns.
pub(crate) async fn move_control_entries(store: &Store) {
    loop {
        sleep(MOVE_INTERVAL).await;
        if !store.replica(CONTROL_GROUP).is_some_and(|replica| replica.is_leader()) {
            continue;
        }
        let deletions = copy_control_entries(store).await;
        if !deletions.is_empty() {
            sleep(DELETION_DELAY).await;
        }
        for deletion in deletions {
            // The entries that remain are copied and deleted again.
            if !commit(store, CONTROL_GROUP, deletion).await {
                break;
            }
        }
    }
}

/// Copies entries until no cell accepts them. Returns the transactions that delete the originals.
async fn copy_control_entries(store: &Store) -> Vec<Transaction> {
    let all = Scan { limit: BATCH_MAX as u32, ..Scan::prefix(StoredEntry::KIND, Order::Id, "") };
    let mut pages = store.pages(CONTROL_GROUP, all);
    let mut deletions = Vec::new();
    while let Ok(Some(page)) = pages.next_page::<StoredEntry>().await {
        let mut copies = Transaction::default();
        let mut deletion = Transaction::default();
        for stored in &page {
            copies.put(&stored.value).use_reserve();
            deletion.delete::<StoredEntry>(&stored.value.id()).use_reserve();
        }
        if page.is_empty() || !commit_to_any_cell(store, copies).await {
            break;
        }
        deletions.push(deletion);
    }
    deletions
}
