//! Keeps the queries that found no answer, so that authors know what to write.
//!
//! A query is stored in a cell of its account, without the words that look like an address or a
//! number. Each cell has a fixed number of slots, in which a new query replaces an older one with the
//! same hash.
//!
//! Invariant: a query's words are stored only with the customer whose erasure deletes them, or once
//! the query is common. A search box does not know who types, so until then it is only counted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kit::{
    DAY_MS, DataSubject, Entity as _, Headroom, Order, PersonalData, Redaction, Scan,
    ServiceContext, Transaction, principal, retry_on_conflict,
};
use ports::requests::errors::no_routing_config;
use ports::requests::normalize;
use ports::requests::shared_records::customer_records::identity_id;
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::knowledge::search::catalog::Search;
use crate::knowledge::search::{Scope, grouping, is_current};
use crate::knowledge::stored::FailedSearch;
use crate::knowledge::{Knowledge, language, v1};
use crate::{ArticleMatch, ArticleQuery, ArticleVerdict};

/// At about 300 bytes each, the slots of a cell take 5 MB.
const SLOTS: u64 = 16_384;
const RETENTION_MS: u64 = 30 * DAY_MS;
const QUERY_CHARS_MAX: usize = 200;
const LISTED_MAX: usize = 1_000;
/// Each group costs a search for its nearest article.
const GROUPS_MAX: usize = 200;
const DELETIONS_PER_COMMIT: usize = 200;
/// How often a query without an owner must be asked before its words are stored.
const COMMON_COUNT: u32 = 3;
/// The owners that a query keeps. One that more customers ask is about none of them.
const OWNERS_MAX: usize = 8;
/// How long a bot waits for a failed search to be stored.
const WRITE_WAIT: Duration = Duration::from_millis(400);

kit::entity!(|search| FailedSearch {
    kind: "failed_search",
    id: search.slot.to_string(),
    index_keys: search.owners.clone(),
    expires_at_ms: search.last_wall_ms + RETENTION_MS,
});

kit::declare_handlers!(|service: &Arc<Knowledge>, request, call| {
    v1::ListFailedSearchesRequest => service.list_failed(call).await,
    v1::DismissFailedSearchesRequest => service.dismiss_failed(request, call).await,
});

/// Returns a query in lowercase, without the words that contain `@` or a digit.
fn masked(query: &str) -> String {
    let folded: String = types::text::fold(query.chars().take(2 * QUERY_CHARS_MAX)).collect();
    let line = normalize::metadata(&folded);
    let characters = Vec::from_iter(line.chars());
    let mut masked = String::new();
    for run in characters.chunk_by(|a, b| a.is_ascii_graphic() && b.is_ascii_graphic()) {
        if run.iter().any(|character| *character == '@' || character.is_numeric()) {
            masked.push('…');
        } else {
            masked.extend(run);
        }
    }
    let masked = masked.trim_end_matches(['?', '!', '.', '。', ' ']);
    masked.chars().take(QUERY_CHARS_MAX).collect()
}

impl FailedSearch {
    /// Returns what to store for this search, if its slot has `earlier`.
    fn counted_with(mut self, earlier: Option<&Self>) -> Self {
        if let Some(earlier) = earlier.filter(|earlier| earlier.hash == self.hash) {
            self.count = earlier.count.saturating_add(1);
            let mut owners = earlier.owners.clone();
            owners.retain(|owner| !self.owners.contains(owner));
            owners.append(&mut self.owners);
            self.owners = owners.split_off(owners.len().saturating_sub(OWNERS_MAX));
        }
        if self.owners.is_empty() && self.count < COMMON_COUNT {
            self.query.clear();
        }
        self
    }
}

/// Groups searches that are sorted by their frequency, and returns the most frequent groups.
fn grouped(searches: &[v1::FailedSearch]) -> Vec<v1::FailedSearchGroup> {
    let mut groups = Vec::new();
    for positions in grouping::group(searches.iter().map(|search| search.query.as_str())) {
        let searches = Vec::from_iter(positions.into_iter().map(|at| searches[at].clone()));
        let count = searches.iter().map(|search| search.count).fold(0, u32::saturating_add);
        groups.push(v1::FailedSearchGroup { searches, count, ..Default::default() });
    }
    groups.sort_by_key(|group| Reverse(group.count));
    groups.truncate(GROUPS_MAX);
    groups
}

fn owned_by(subject: &DataSubject) -> Scan {
    let identity = &subject.identity;
    Scan::index_key(FailedSearch::KIND, &identity_id(&identity.account, &identity.customer))
}

async fn store_failure(context: &ServiceContext, failed: FailedSearch) -> Result<(), Refusal> {
    let store = &context.store;
    let cluster = &context.cluster;
    let is_local = |cell: &u32| store.replica(*cell).is_some();
    let cell = if failed.account.is_empty() {
        (store.cells().into_iter().find(is_local))
            .or(cluster.first_cell())
            .ok_or_else(no_routing_config)?
    } else {
        // The query stands in for the customer, so that its repeats reach one cell.
        cluster.cell_for_customer(&failed.account, &failed.id())?
    };

    retry_on_conflict!({
        let earlier = store.get::<FailedSearch>(cell, &failed.id()).await?;
        let counted = failed.clone().counted_with(earlier.as_ref().map(|stored| &stored.value));
        let mut writes = Transaction::default();
        writes.create_or_update(earlier.as_ref(), &counted).use_headroom(Headroom::None);
        if store.commit(cell, writes).await?.is_some() {
            return Ok(());
        }
    })
}

#[dyn_async::dyn_async]
impl PersonalData for Knowledge {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let found = self.context.store.scan_cells::<FailedSearch>(owned_by(subject)).await?;
        let export = |(_, failed): (u32, FailedSearch)| {
            (FailedSearch::KIND, json!({ "query": failed.query }))
        };
        Ok(found.into_iter().map(export).collect())
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        store.delete_all(store.scan_cells::<FailedSearch>(owned_by(subject)).await?).await
    }

    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        let store = &self.context.store;
        for (cell, failed) in store.scan_cells::<FailedSearch>(owned_by(subject)).await? {
            let redact = |failed: &mut FailedSearch| redaction.mask_excerpt(&mut failed.query);
            store.amend(cell, &failed.id(), redact).await?;
        }
        Ok(())
    }
}

impl Knowledge {
    /// Stores a customer's failed search. It waits briefly for that, so that an erasure which follows
    /// finds the search.
    pub(crate) async fn record_failure(&self, query: &ArticleQuery) {
        let ArticleQuery { account, customer, text, language, .. } = query;
        let recording =
            self.start_recording(Scope::Account(account), None, customer, text, language);
        if let Some(has_finished) = recording {
            timeout(WRITE_WAIT, has_finished).await.ok();
        }
    }

    /// Stores a failed search in the background, unless it does not count. Returns a channel that
    /// closes afterward. `customer` is empty if it is unknown.
    pub(crate) fn start_recording(
        &self,
        scope: Scope<'_>,
        network: Option<IpAddr>,
        customer: &str,
        query: &str,
        tag: &str,
    ) -> Option<oneshot::Receiver<()>> {
        let account = match scope {
            Scope::Unknown => return None,
            Scope::Unrestricted => "",
            Scope::Account(account) => account,
        };
        let query = masked(query);
        if !query.contains(char::is_alphabetic)
            || self.budgets.failed_searches.charge(network, 1).is_err()
        {
            return None;
        }

        let hash = xxhash_rust::xxh3::xxh3_64(format!("{account}\0{query}").as_bytes());
        let failed = FailedSearch {
            slot: (hash % SLOTS) as u32,
            account: account.to_owned(),
            query,
            language: language::normalize(tag).unwrap_or_default(),
            count: 1,
            last_wall_ms: self.context.now_ms(),
            hash,
            owners: Vec::from_iter((!customer.is_empty()).then(|| identity_id(account, customer))),
        };

        let context = self.context.clone();
        let (finished, has_finished) = oneshot::channel::<()>();
        let storing = async move {
            if store_failure(&context, failed).await.is_err() {
                tracing::debug!("a failed search was not stored");
            }
            drop(finished);
        };
        self.context.env.edge.spawn("failed search", storing).detach();
        Some(has_finished)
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
        let indexed = self.indexed().await?;
        let records = self.context.store.local_control();
        let job = move || {
            let mut groups = grouped(&searches);
            for group in &mut groups {
                let first = &group.searches[0];
                let text = first.query.clone();
                let language = first.language.clone();
                let limit = ArticleMatch::OFFERED_MAX;
                let search = Search { text, language, limit, ..Search::default() };
                let mut found = indexed.catalog.search(&search).unwrap_or_default();
                found.retain(|hit| is_current(&records, &hit.entry));
                let confidences = found.iter().map(|hit| hit.confidence_percent);
                let verdict =
                    ArticleMatch::verdict(confidences, ArticleMatch::DEFAULT_THRESHOLD_PERCENT);
                if let Some(hit) = found.first().filter(|_| verdict != ArticleVerdict::Nothing) {
                    group.nearest_article_id.clone_from(&hit.entry.id);
                    group.nearest_article_title.clone_from(&hit.entry.title);
                }
            }
            groups
        };
        let groups = self.context.env.compute.run(job).await;
        Ok(v1::ListFailedSearchesResponse { groups, missing_cells: answers.missing_cells })
    }

    async fn dismiss_failed(
        &self,
        request: &v1::DismissFailedSearchesRequest,
        call: &ForwardCall,
    ) -> Result<v1::DismissFailedSearchesResponse, Refusal> {
        let caller = principal(call)?;
        let store = &self.context.store;
        let queries = BTreeSet::from_iter(&request.queries);

        // A cell that is down must not keep the others from being cleared.
        let cells = store.cells().into_iter();
        let results = join_all(cells.map(|cell| self.dismiss_in(cell, caller, &queries))).await;
        let refused = results.into_iter().find_map(Result::err);
        refused.map_or(Ok(v1::DismissFailedSearchesResponse {}), Err)
    }

    async fn dismiss_in(
        &self,
        cell: u32,
        caller: &Principal,
        queries: &BTreeSet<&String>,
    ) -> Result<(), Refusal> {
        let mut found = self.failures_in(cell, caller).await?;
        found.retain(|failed| queries.contains(&failed.query));
        for chunk in found.chunks(DELETIONS_PER_COMMIT) {
            let mut writes = Transaction::default();
            for failed in chunk {
                writes.delete::<FailedSearch>(&failed.id());
            }
            self.context.store.commit(cell, writes).await?;
        }
        Ok(())
    }

    async fn failures_in(
        &self,
        cell: u32,
        caller: &Principal,
    ) -> Result<Vec<FailedSearch>, Refusal> {
        let is_visible = |failed: &FailedSearch| {
            !failed.query.is_empty() && self.context.may_see_account(caller, &failed.account)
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

    #[test]
    fn words_without_an_owner_are_stored_only_once_they_are_common() {
        let search = FailedSearch { query: "visa".to_owned(), count: 1, ..FailedSearch::default() };
        let first = search.clone().counted_with(None);
        let second = search.clone().counted_with(Some(&first));
        let third = search.counted_with(Some(&second));
        assert_eq!([first.query, second.query, third.query], ["", "", "visa"]);
    }
}
