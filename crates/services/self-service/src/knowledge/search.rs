//! Keeps this node's catalog current, and searches it for customers, staff and the bot.
//!
//! The catalog is built by the first search after a publication, on the compute pool. An outdated
//! one serves while a long build runs. Invariant: every result is checked against the local replica,
//! so a withdrawn or internal article never reaches a customer.

pub(crate) mod catalog;
mod confidence;
pub(crate) mod evaluation;
pub(crate) mod failed_searches;
mod grouping;
pub(crate) mod matches;
mod question;
mod ranking;
mod semantic;
mod spelling;
pub(crate) mod variants;
mod vocabulary;
mod wording;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kit::{Entity as _, Snapshot, Stored, principal};
use parking_lot::Mutex;
use ports::requests::errors::{RefusalExt as _, internal, refusal};
use ports::requests::limits::{self, PageLimits};
use ports::requests::network::client_network;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use records::Key;

use crate::knowledge::budget::Turn;
use crate::knowledge::model::{self, split_id, text_id};
use crate::knowledge::search::catalog::{Catalog, Entry, Found, Search, Source};
use crate::knowledge::stored::{Article, Publication, Text, Votes};
use crate::knowledge::{Knowledge, language, markdown, read, v1};
use crate::{ArticleMatch, ArticleQuery};

pub(crate) const RESULTS: PageLimits = PageLimits { default: 5, max: 20 };
/// How long a search waits for a build before it uses the outdated catalog.
const UPDATE_WAIT: Duration = Duration::from_secs(1);
/// How long a search waits for the node's first build before it fails.
const FIRST_BUILD_WAIT: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(crate) struct Cache {
    latest: Arc<Mutex<Option<Arc<Indexed>>>>,
    /// Held while a catalog is built.
    building: Arc<tokio::sync::Mutex<()>>,
    /// Held while articles are embedded.
    pub(crate) embedding: Arc<tokio::sync::Mutex<()>>,
}

/// The catalog of one revision of the [`Publication`] record.
pub(crate) struct Indexed {
    revision: u64,
    pub(crate) catalog: Catalog,
    /// The model that has embedded every entry.
    pub(crate) embedded_by: Mutex<Option<String>>,
}

/// Decides where a question may be stored and sent.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'a> {
    /// It may belong to any account, so it stays on this node.
    Unknown,
    /// It belongs to no account: staff or a reader of the help center have typed it.
    Unrestricted,
    /// It stays within this account's residency.
    Account(&'a str),
}

kit::declare_handlers!(|service: &Arc<Knowledge>, request, call| {
    v1::SearchHelpRequest => service.help(request, call).await,
    v1::SearchArticlesRequest => service.search_for_staff(request, call).await,
});

fn publication_revision(records: &Snapshot) -> u64 {
    let key = Key::new(Publication::KIND, &Publication {}.id());
    records.0.get(&key).map_or(0, |record| record.revision)
}

/// Returns true if an entry still describes the published version.
pub(crate) fn is_current(records: &Snapshot, entry: &Entry) -> bool {
    matches!(read::published(records, &entry.id), Ok(Some(stored)) if stored.revision == entry.revision)
}

fn index(records: &Snapshot, previous: Option<&Catalog>) -> Result<Indexed, Refusal> {
    let base = previous.filter(|catalog| catalog.is_updatable());
    let mut sources = Vec::new();
    for Stored { value: article, .. } in records.all::<Article>()? {
        let key = Key::new(Text::KIND, &text_id(&article.id, article.published_version));
        let Some(record) = (records.0.get(&key)).filter(|_| article.published_version > 0) else {
            continue;
        };
        let known = base.and_then(|catalog| catalog.get(&article.id));
        sources.push(match known.filter(|entry| entry.revision == record.revision) {
            Some(entry) => Source::Unchanged(entry.clone()),
            None => {
                let text = read::published(records, &article.id)?.map(|stored| stored.value);
                Source::New(article.id, record.revision, text.unwrap_or_default().into())
            }
        });
    }
    let catalog = Catalog::build(base, sources.into_iter()).map_err(failed)?;
    // Embeddings are costly, so they also survive a complete rebuild.
    for entry in &catalog.entries {
        let known = previous.and_then(|catalog| catalog.get(&entry.id));
        if let Some(known) = known.filter(|known| known.revision == entry.revision) {
            let embedding = known.embedding.lock().clone();
            *entry.embedding.lock() = embedding;
        }
    }
    Ok(Indexed { revision: publication_revision(records), catalog, embedded_by: Mutex::default() })
}

fn failed(error: fulltext::Error) -> Refusal {
    internal(error.to_string())
}

impl Knowledge {
    /// Returns the catalog, which is current unless its build takes long.
    pub(crate) async fn indexed(&self) -> Result<Arc<Indexed>, Refusal> {
        let store = &self.context.store;
        let latest = &self.cache.latest;
        let wanted = publication_revision(&store.local_control());
        let known = latest.lock().clone();
        let current = || latest.lock().clone().filter(|indexed| indexed.revision >= wanted);
        let build = async {
            if let Some(current) = current() {
                return Ok(current);
            }
            let guard = self.cache.building.clone().lock_owned().await;
            if let Some(current) = current() {
                return Ok(current);
            }
            let records = store.local_control();
            let latest = latest.clone();
            // The job stores its result itself, because it outlives a search that stops waiting.
            let job = move || {
                let previous = latest.lock().clone();
                let built = index(&records, previous.as_ref().map(|indexed| &indexed.catalog))
                    .map(Arc::new);
                // After a failure, the next build starts from nothing.
                *latest.lock() = built.clone().ok();
                drop(guard);
                built
            };
            self.context.env.compute.run(job).await
        };
        let wait = known.as_ref().map_or(FIRST_BUILD_WAIT, |_| UPDATE_WAIT);
        let busy = || {
            let message = "this node is still indexing the articles; retry after a short delay";
            refusal(ErrorReason::ResourceExhausted, message).retry(limits::RETRY_ARCHIVE_MS)
        };
        (tokio::time::timeout(wait, build).await).unwrap_or_else(|_| known.ok_or_else(busy))
    }

    /// Returns the public articles, ordered by ID.
    pub(crate) async fn public_entries(&self) -> Result<Vec<Arc<Entry>>, Refusal> {
        let indexed = self.indexed().await?;
        let records = self.context.store.local_control();
        let is_fresh = indexed.revision == publication_revision(&records);
        let is_shown =
            |entry: &&Arc<Entry>| !entry.is_internal && (is_fresh || is_current(&records, entry));
        let entries = indexed.catalog.entries.iter();
        Ok(entries.filter(is_shown).cloned().collect())
    }

    /// Returns the matches, and whether embeddings took part.
    async fn find(
        &self,
        search: Search,
        scope: Scope<'_>,
        turn: &Turn,
    ) -> Result<(Vec<Found>, bool), Refusal> {
        if types::text::is_blank(&search.text) {
            return Ok((Vec::new(), false));
        }
        let indexed = self.indexed().await?;
        // The inbox searches for every thread that it opens, also in a company without articles.
        if indexed.catalog.entries.is_empty() {
            return Ok((Vec::new(), false));
        }

        let embeddings = self.embed_question(&indexed, scope, &search).await.unwrap_or_default();
        let is_semantic = !embeddings.is_empty();
        let job = move || indexed.catalog.search_with(&search, &embeddings);
        let job = turn.hold(job);
        let mut found = self.context.env.compute.run(job).await.map_err(failed)?;
        let records = self.context.store.local_control();
        found.retain(|hit| is_current(&records, &hit.entry));
        Ok((found, is_semantic))
    }

    /// Answers a customer's search box.
    pub(crate) async fn search_box(
        &self,
        request: &v1::SearchHelpRequest,
        scope: Scope<'_>,
        turn: &Turn,
    ) -> Result<Vec<Arc<Entry>>, Refusal> {
        let search = Search {
            text: request.query.clone(),
            previous: String::new(),
            language: request.language.clone(),
            is_staff: false,
            limit: RESULTS.size(request.limit),
        };
        let semantic_scope = if self.budgets.embeddings.charge(turn.network, 1).is_ok() {
            scope
        } else {
            Scope::Unknown
        };
        let (found, _) = self.find(search, semantic_scope, turn).await?;
        if request.submitted && !found.iter().any(|hit| hit.is_good) {
            self.start_recording(scope, turn.network, "", &request.query, &request.language);
        }
        Ok(found.into_iter().map(|hit| hit.entry).collect())
    }

    /// Returns the public articles with the best votes, in the language that suits the reader.
    async fn most_helpful(
        &self,
        tag: &str,
        limit: usize,
        turn: &Turn,
    ) -> Result<Vec<Arc<Entry>>, Refusal> {
        let entries = self.public_entries().await?;
        let records = self.context.store.local_control();
        let wanted = Vec::from_iter(language::normalize(tag));
        let job = move || {
            let available = BTreeSet::from_iter(entries.iter().map(|entry| split_id(&entry.id).1));
            let chosen = language::choose(&wanted, &Vec::from_iter(available));
            let mut entries = entries.clone();
            entries.retain(|entry| Some(split_id(&entry.id).1) == chosen);
            entries.sort_by_cached_key(|entry| {
                let votes = records.get::<Votes>(&entry.id).ok().flatten();
                let votes = votes.map(|stored| stored.value).unwrap_or_default();
                Reverse(i64::from(votes.helpful) - i64::from(votes.unhelpful))
            });
            entries.truncate(limit);
            entries
        };
        Ok(self.context.env.compute.run(turn.hold(job)).await)
    }

    async fn help(
        &self,
        request: &v1::SearchHelpRequest,
        call: &ForwardCall,
    ) -> Result<v1::SearchHelpResponse, Refusal> {
        let turn = Turn::wait(&self.budgets.reads, client_network(call)).await;
        let scope = match request.account.as_str() {
            "" => Scope::Unknown,
            account => Scope::Account(account),
        };
        let limit = RESULTS.size(request.limit);
        let entries = if types::text::is_blank(&request.query) {
            self.most_helpful(&request.language, limit, &turn).await?
        } else {
            self.search_box(request, scope, &turn).await?
        };
        let origin = self.context.public_url();
        let describe = |entry: &Arc<Entry>| v1::HelpArticle {
            article_id: entry.id.clone(),
            language: split_id(&entry.id).1.to_owned(),
            title: entry.title.clone(),
            category: entry.category.clone(),
            excerpt: entry.excerpt.clone(),
            url: format!("{origin}{}", model::path(&entry.id)),
        };
        let articles = entries.iter().map(describe).collect();
        Ok(v1::SearchHelpResponse { articles })
    }

    async fn search_for_staff(
        &self,
        request: &v1::SearchArticlesRequest,
        call: &ForwardCall,
    ) -> Result<v1::SearchArticlesResponse, Refusal> {
        // The engine does not restrict a call without a principal.
        principal(call)?;
        let mut account = None;
        if !request.conversation_id.is_empty() {
            let found = self.context.api.conversation_as_caller(&request.conversation_id, call);
            account = Some(found.await?.account);
        }
        let search = Search {
            text: request.query.clone(),
            previous: String::new(),
            language: request.language.clone(),
            is_staff: true,
            limit: RESULTS.size(request.limit),
        };
        let scope = account.as_deref().map_or(Scope::Unrestricted, Scope::Account);
        let (found, semantic) = self.find(search, scope, &Turn::default()).await?;
        let records = self.context.store.local_control();
        let mut hits = Vec::new();
        for found in found {
            let Some(article) = records.get::<Article>(&found.entry.id)? else {
                continue;
            };
            hits.push(v1::ArticleHit {
                article: Some(v1::Article {
                    title: found.entry.title.clone(),
                    category: found.entry.category.clone(),
                    internal: found.entry.is_internal,
                    ..self.stored_summary(&records, &article.value)?
                }),
                excerpt: found.entry.excerpt.clone(),
                confidence_percent: found.confidence_percent,
            });
        }
        Ok(v1::SearchArticlesResponse { hits, semantic })
    }
}

impl Knowledge {
    /// Lists a question among the failed searches, because the customer has rejected its answer.
    /// It is not counted again if its search had no confident match.
    pub(crate) async fn record_rejection(&self, query: &ArticleQuery) {
        let again = ArticleQuery { record_miss: false, ..query.clone() };
        let found = self.search_public(&again).await.unwrap_or_default();
        if found.iter().any(|hit| hit.confidence_percent >= ArticleMatch::DEFAULT_THRESHOLD_PERCENT)
        {
            self.record_failure(query).await;
        }
    }

    /// Returns the best matches, best first, within about one second. It never returns an internal
    /// article or a draft.
    pub(crate) async fn search_public(
        &self,
        query: &ArticleQuery,
    ) -> Result<Vec<ArticleMatch>, Refusal> {
        let search = Search {
            text: query.text.clone(),
            previous: query.previous.clone(),
            language: query.language.clone(),
            is_staff: false,
            limit: query.limit.min(RESULTS.max),
        };
        let scope = Scope::Account(&query.account);
        let (found, _) = self.find(search, scope, &Turn::default()).await?;
        let is_confident =
            |hit: &Found| hit.confidence_percent >= ArticleMatch::DEFAULT_THRESHOLD_PERCENT;
        if query.record_miss && !found.iter().any(is_confident) {
            self.record_failure(query).await;
        }
        let mut matches = Vec::new();
        for found in found {
            if let Some(article) = self.public_article(&found.entry.id).await {
                let confidence_percent = found.confidence_percent;
                matches.push(ArticleMatch { confidence_percent, ..article });
            }
        }
        Ok(matches)
    }

    /// Returns an article with full confidence, or `None` unless it is published and public.
    pub(crate) async fn public_article(&self, id: &str) -> Option<ArticleMatch> {
        let text = read::public(&self.context.store.local_control(), id).ok()?;
        let origin = self.context.public_url();
        let markup = self.render(&text, &Turn::default()).await;
        Some(ArticleMatch {
            text: markdown::plain_text(&markup, Some(&origin)),
            url: format!("{origin}{}", model::path(&text.article_id)),
            id: text.article_id,
            title: text.title,
            confidence_percent: 100,
        })
    }
}
