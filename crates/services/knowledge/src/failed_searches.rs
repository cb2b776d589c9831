//! Keeps the queries that found no answer, so that authors know what to write.
//!
//! A query is stored in a cell of its account, without the customer's ID and without the words that
//! look like an address or a number. Each cell has a fixed number of slots, in which a new query
//! replaces an older one with the same hash.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::no_routing_config;
use requests::normalize;
use service_kit::{Entity as _, Order, Scan, Transaction, account_config, allows, principal};
use tokio::time::timeout;

use crate::search::Scope;
use crate::stored::FailedSearch;
use crate::{Service, language, v1};

/// At about 300 bytes each, the slots of a cell take 5 MB.
const SLOTS: u64 = 16_384;
const RETENTION_MS: u64 = 30 * 86_400_000;
const QUERY_CHARS_MAX: usize = 200;
const LISTED_MAX: usize = 500;
/// How long a search waits for its failure to be stored.
const WRITE_WAIT: Duration = Duration::from_millis(400);

service_kit::entity!(|search| FailedSearch {
    kind: "failed_search",
    id: search.slot.to_string(),
    expires_at_ms: search.last_wall_ms + RETENTION_MS,
});

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ListFailedSearchesRequest => service.list_failed(call).await,
});

/// Returns a query in lowercase, without the words that contain `@` or a digit.
fn masked(query: &str) -> String {
    let folded: String = text::fold(query.chars().take(2 * QUERY_CHARS_MAX)).collect();
    let line = normalize::metadata(&folded);
    let characters = Vec::from_iter(line.chars());
    let mut masked = String::new();
    for run in characters.chunk_by(|a, b| a.is_ascii_graphic() && b.is_ascii_graphic()) {
        match run.iter().any(|character| *character == '@' || character.is_numeric()) {
            true => masked.push('…'),
            false => masked.extend(run),
        }
    }
    let masked = masked.trim_end_matches(['?', '!', '.', '。', ' ']);
    masked.chars().take(QUERY_CHARS_MAX).collect()
}

impl Service {
    /// Stores a failed search if that is quickly possible.
    pub(crate) async fn record_failure(&self, scope: Scope<'_>, query: &str, tag: &str) {
        let account = match scope {
            Scope::Unknown => return,
            Scope::Unrestricted => "",
            Scope::Account(account) => account,
        };
        let query = masked(query);
        if !query.contains(char::is_alphabetic) || !self.budgets.failed_searches.take() {
            return;
        }
        let hash = xxhash_rust::xxh3::xxh3_64(format!("{account}\0{query}").as_bytes());
        let failed = FailedSearch {
            slot: (hash % SLOTS) as u32,
            account: account.to_owned(),
            query,
            language: language::normalize(tag).unwrap_or_default(),
            count: 1,
            last_wall_ms: self.context.now_ms(),
        };
        let stored = timeout(WRITE_WAIT, self.store_failure(failed)).await;
        if !matches!(stored, Ok(Ok(()))) {
            tracing::debug!("a failed search was not stored");
        }
    }

    async fn store_failure(&self, mut failed: FailedSearch) -> Result<(), Refusal> {
        let store = &self.context.store;
        let cluster = &self.context.cluster;
        let is_local = |cell: &u32| store.replica(*cell).is_some();
        let cell = match failed.account.is_empty() {
            true => (store.cells().into_iter().find(is_local))
                .or(cluster.first_cell())
                .ok_or_else(no_routing_config)?,
            // The query stands in for the customer, so that its repeats reach one cell.
            false => cluster.cell_for_customer(&failed.account, &failed.id())?,
        };
        let earlier = store.get::<FailedSearch>(cell, &failed.id()).await?;
        let is_same = |search: &FailedSearch| {
            search.query == failed.query && search.account == failed.account
        };
        if let Some(earlier) = earlier.map(|stored| stored.value).filter(is_same) {
            failed.count = earlier.count.saturating_add(1);
        }
        // The count is approximate, so concurrent writes need no precondition.
        let mut writes = Transaction::default();
        writes.put(&failed);
        store.commit(cell, writes).await.map(drop)
    }

    async fn list_failed(
        &self,
        call: &ForwardCall,
    ) -> Result<v1::ListFailedSearchesResponse, Refusal> {
        let caller = principal(call)?;
        let answers = self.context.store.ask_cells(|cell| self.failures_in(cell, caller)).await;
        let mut merged: BTreeMap<String, v1::FailedSearch> = BTreeMap::new();
        for failed in answers.found.into_iter().flatten() {
            let total = merged.entry(failed.query.clone()).or_default();
            total.count = total.count.saturating_add(failed.count);
            if failed.last_wall_ms >= total.last_wall_ms {
                (total.query, total.language) = (failed.query, failed.language);
                total.last_wall_ms = failed.last_wall_ms;
            }
        }
        let mut searches = Vec::from_iter(merged.into_values());
        searches.sort_by_key(|search| Reverse((search.count, search.last_wall_ms)));
        searches.truncate(LISTED_MAX);
        Ok(v1::ListFailedSearchesResponse { searches, missing_cells: answers.missing_cells })
    }

    async fn failures_in(
        &self,
        cell: u32,
        caller: &Principal,
    ) -> Result<Vec<FailedSearch>, Refusal> {
        let config = self.context.cluster.routing_config();
        let is_visible = |failed: &FailedSearch| {
            let account =
                config.as_ref().and_then(|config| account_config(config, &failed.account));
            allows(&caller.sites, account.map_or("", |account| account.site.as_str()))
                && allows(&caller.queues, account.map_or("", |account| account.queue.as_str()))
        };
        let scan = Scan::prefix(FailedSearch::KIND, Order::Id, "");
        let mut found = self.context.store.scan_values(cell, scan).await?;
        found.retain(is_visible);
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_in_short_groups_is_masked() {
        assert_eq!(masked("Call 06 12 34 56 78"), "call … … … … …");
    }
}
