//! Finds the records in which a customer has given an email address or a phone number that is not
//! their ID, as a visitor does in the widget.
//!
//! Such a record has the index key [`address_key`]. Format 10 wrote no such keys, so a cell's leader
//! adds them once format 11 is finalized, and then stores an [`AddressIndex`].
//!
//! Invariant: a lookup never depends on that. Without an [`AddressIndex`], it reads every record of
//! the kind.

use std::time::Duration;

use futures::future::try_join_all;
use kit::recovery::erasures::IdentitySearch;
use kit::{
    Address, Entity, Order, Scan, ServiceContext, Stored, Transaction, contended, retry_on_conflict,
};
use ports::requests::normalize;
use ports::requests::shared_records::customer_records::identity_id;
use proto_api::v1::Refusal;
use records::limits::{PAGE_ITEMS_MAX, TXN_BYTES_MAX};
use types::version::VERSION_11;

use crate::email_address::is_address;

/// The digits of the shortest international phone number.
const DIGITS_MIN: usize = 7;
/// How often a leader looks for a cell whose records lack their keys.
const INDEX_INTERVAL: Duration = Duration::from_secs(60);
/// The records that one transaction indexes. A change of any of them fails it.
const INDEXED_PER_COMMIT: usize = 100;
/// The records from which an erasure removes an address concurrently.
const FORGOTTEN_AT_ONCE: usize = 128;

/// A record that can have addresses. Its index keys must include [`Self::address_keys`].
pub trait GivenAddress: Entity {
    /// Returns the addresses as they are stored. Any other text among them is ignored.
    fn given_addresses(&self) -> Vec<&str>;

    /// Returns the index keys of the addresses. A kind that has keys of its own is searched with
    /// [`with_address_keys`].
    fn address_keys(&self) -> Vec<String> {
        let addresses = self.given_addresses().into_iter().filter_map(contact_address);
        addresses.map(|address| address_key(&address)).collect()
    }
}

/// Exists in a cell once all its records of one kind have their [`address_key`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct AddressIndex {
    #[prost(string, tag = "1")]
    kind: String,
}

kit::entity!(|index| AddressIndex {
    kind: "address_index",
    reserved: true,
    id: index.kind.clone(),
});

/// Returns the normal form of an email address or an international phone number. Unlike any other
/// customer ID, these name the same person on every account.
pub fn contact_address(text: &str) -> Option<String> {
    let address = normalize::typed_customer(text);
    let digits = address.strip_prefix('+').unwrap_or_default();
    let is_number = digits.len() >= DIGITS_MIN && digits.bytes().all(|byte| byte.is_ascii_digit());
    (is_number || is_address(&address)).then_some(address)
}

/// Returns the index key of a [`contact_address`].
fn address_key(address: &str) -> String {
    format!("@address/{}", identity_id("", address))
}

/// Returns the records of all cells that have a [`contact_address`], each with its cell.
///
/// # Errors
/// Returns a failure to reach one of the cells.
pub async fn with_address<E: GivenAddress>(
    context: &ServiceContext,
    address: &str,
) -> Result<Vec<(u32, Stored<E>)>, Refusal> {
    let keys = [address_key(address)];
    let reads =
        context.store.cells().into_iter().map(|cell| with_address_keys(context, cell, &keys));
    Ok(try_join_all(reads).await?.into_iter().flatten().collect())
}

/// Returns a cell's records that have one of `keys` among their [`GivenAddress::address_keys`].
///
/// # Errors
/// Returns a failure to reach the cell.
pub async fn with_address_keys<E: GivenAddress>(
    context: &ServiceContext,
    cell: u32,
    keys: &[String],
) -> Result<Vec<(u32, Stored<E>)>, Refusal> {
    let scans = match context.store.get::<AddressIndex>(cell, E::KIND).await? {
        Some(_) => Vec::from_iter(keys.iter().map(|key| Scan::index_key(E::KIND, key))),
        None => vec![Scan::prefix(E::KIND, Order::Id, "")],
    };

    let mut found = Vec::new();
    for scan in scans {
        let mut pages = context.store.pages(cell, scan);
        while let Some(mut page) = pages.next_page::<E>().await? {
            page.retain(|stored| stored.value.address_keys().iter().any(|own| keys.contains(own)));
            found.extend(page.into_iter().map(|stored| (cell, stored)));
        }
    }
    Ok(found)
}

/// Replaces each record that has a [`contact_address`] with what `without_address` makes of it.
///
/// # Errors
/// Returns a failure to reach one of the cells, or `CONFLICT` if the records keep changing.
pub async fn forget_in_each<E: GivenAddress>(
    context: &ServiceContext,
    address: &str,
    without_address: fn(&E) -> E,
) -> Result<(), Refusal> {
    retry_on_conflict!({
        let mut is_done = true;
        let mut found = with_address::<E>(context, address).await?;
        while !found.is_empty() {
            let mut commits = Vec::new();
            for (cell, read) in found.drain(..found.len().min(FORGOTTEN_AT_ONCE)) {
                let mut writes = Transaction::default();
                writes.update(&read, &without_address(&read.value)).use_reserve();
                commits.push(context.store.commit(cell, writes));
            }
            is_done &= !try_join_all(commits).await?.contains(&None);
        }
        if is_done {
            return Ok(());
        }
    })
}

/// Passes the addresses in all records of a kind to `search`, as identities on every account.
///
/// # Errors
/// Returns a failure to reach one of the cells.
pub async fn identify_addresses<E: GivenAddress>(
    context: &ServiceContext,
    search: &mut IdentitySearch,
) -> Result<(), Refusal> {
    let accounts = Vec::from_iter(context.cluster.residencies().into_keys());
    for cell in context.store.cells() {
        let mut pages = context.store.pages(cell, Scan::prefix(E::KIND, Order::Id, ""));
        while !search.missing.is_empty()
            && let Some(page) = pages.next_page::<E>().await?
        {
            let given = page.iter().flat_map(|stored| stored.value.given_addresses());
            for address in given.filter_map(contact_address) {
                for account in &accounts {
                    let account = account.as_str().to_owned();
                    search.consider(Address { account, customer: address.clone() });
                }
            }
        }
    }
    Ok(())
}

/// Indexes the addresses in the records of a kind, in the cells that this node leads, until it stops.
pub fn index_addresses<E: GivenAddress>(context: &ServiceContext) {
    const ACTION: &str = "index the addresses that customers have given";
    let stop = context.stop.clone();
    let executor = context.env.edge.clone();
    let context = context.clone();
    let passes = async move {
        loop {
            tokio::time::sleep(INDEX_INTERVAL).await;
            for cell in cells_to_index(&context, E::KIND) {
                let indexed = index_cell::<E>(&context, cell).await;
                context.tolerate(ACTION, indexed);
            }
        }
    };
    executor.spawn(ACTION, async move { stop.run_until_cancelled(passes).await }).detach();
}

/// Returns the cells that this node leads, and in which a kind needs more than one read.
fn cells_to_index(context: &ServiceContext, kind: &str) -> Vec<u32> {
    // An older node would drop the key from each record that it changes.
    if context.cluster.cluster_version() < VERSION_11 {
        return Vec::new();
    }
    let mut led = context.store.led_groups();
    led.retain(|(_, records)| records.0.usage_of(kind).records > PAGE_ITEMS_MAX as u64);
    led.into_iter().map(|(cell, _)| cell).collect()
}

/// Writes the records again that lack their key. After a conflict, the next pass does the rest.
async fn index_cell<E: GivenAddress>(context: &ServiceContext, cell: u32) -> Result<(), Refusal> {
    if context.store.get::<AddressIndex>(cell, E::KIND).await?.is_some() {
        return Ok(());
    }

    let mut writes = Transaction::default();
    let mut count = 0;
    let mut pages = context.store.pages(cell, Scan::prefix(E::KIND, Order::Id, ""));
    while let Some(page) = pages.next_records().await? {
        for record in &page.records {
            let read = Stored::<E>::decode(record)?;
            let is_stored = |key: String| record.index_keys.iter().any(|own| **own == *key);
            if read.value.address_keys().into_iter().all(is_stored) {
                continue;
            }
            writes.update(&read, &read.value).use_reserve();
            count += 1;
            if count % INDEXED_PER_COMMIT == 0 || writes.bytes() > TXN_BYTES_MAX / 2 {
                let batch = std::mem::take(&mut writes);
                context.store.commit(cell, batch).await?.ok_or_else(contended)?;
            }
        }
    }

    writes.put(&AddressIndex { kind: E::KIND.to_owned() }).use_reserve();
    context.store.commit(cell, writes).await?.map(drop).ok_or_else(contended)
}
