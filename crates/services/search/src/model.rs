//! The rules of a search: a conversation's terms, the filters for a caller, and snippets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fulltext::{Document, Index, Query, Word, Writer, words};
use prost::Message as _;
use proto_api::v1::{Principal, Role};
use records::{Key, Records};
use requests::customer_records::{TOMBSTONE, Tombstone, identity_id};
use service_kit::truncate;
use types::routing_config::RoutingConfig;

use crate::stored::{Filter, IndexHit, IndexHits, IndexQuery};
use crate::{Conversation, Heading};

/// The most hits of one query.
pub(crate) const HITS_MAX: usize = 1_000;
/// The most documents that are read to find hits with distinct IDs.
const DOCUMENTS_MAX: usize = 16_000;
/// The text of a conversation beyond this size is not searched.
const TEXT_BYTES_MAX: usize = 256 * 1024;
const SNIPPET_CHARS: usize = 160;
/// How much of a snippet precedes the first matching word.
const SNIPPET_LEAD_CHARS: usize = 40;

pub(crate) fn identity_term(identity_id: &str) -> String {
    format!("identity:{identity_id}")
}

pub(crate) fn day_term(first_log_index: u64) -> String {
    format!("day:{first_log_index}")
}

fn identity_of(heading: &Heading) -> String {
    identity_id(&heading.account, &heading.customer)
}

/// Returns true if a conversation has ended and was opened before its customer was erased.
pub(crate) fn is_erased(heading: &Heading, records: &Records) -> bool {
    if !heading.is_over || records.usage_of(TOMBSTONE).records == 0 {
        return false;
    }
    let found = records.get(&Key::new(TOMBSTONE, &identity_of(heading)));
    found.is_some_and(|record| {
        let erased_ms = Tombstone::decode(&*record.value)
            .map_or(u64::MAX, |tombstone| tombstone.erased_wall_ms);
        heading.opened_wall_ms <= erased_ms
    })
}

/// Adds a conversation to an index. `day` identifies the archive's day.
pub(crate) fn add(
    writer: &mut Writer,
    Conversation { heading, texts }: Conversation,
    day: Option<u64>,
) -> Result<(), fulltext::Error> {
    let mut filters = vec![
        identity_term(&identity_of(&heading)),
        format!("queue:{}", heading.queue),
        format!("site:{}", heading.site),
    ];
    filters.extend(heading.agents.iter().map(|agent| format!("agent:{agent}")));
    filters.extend(day.map(day_term));
    let text = texts().join("\n");
    writer.add(&Document {
        id: &heading.id,
        title: &heading.display_name,
        text: truncate(&text, TEXT_BYTES_MAX),
        filters: &filters,
    })
}

/// Returns the filters that select a caller's conversations, apart from those of their own agent.
///
/// They keep other conversations from displacing the caller's. Access is checked for each hit.
pub(crate) fn filters(caller: &Principal, config: Option<&RoutingConfig>) -> Vec<Filter> {
    match caller.role() {
        Role::Admin | Role::Integration => return Vec::new(),
        Role::Supervisor => {}
        Role::Agent | Role::Customer | Role::Unspecified => return vec![Filter::default()],
    }
    let queues = Vec::from_iter(caller.queues.iter().map(|queue| format!("queue:{queue}")));
    let mut sites = Vec::from_iter(caller.sites.iter().map(|site| format!("site:{site}")));
    for (agent, profile) in config.iter().flat_map(|config| config.agents.iter()) {
        if caller.sites.iter().any(|site| site == profile.site.as_str()) {
            sites.push(format!("agent:{agent}"));
        }
    }
    let limits = [queues, sites].into_iter().filter(|terms| !terms.is_empty());
    limits.map(|terms| Filter { terms }).collect()
}

/// What a search reads. Cheap to clone.
#[derive(Clone)]
pub(crate) struct View {
    current: Index,
    archive: Option<Index>,
    /// The identity terms of each agent's current customers.
    customers: Arc<BTreeMap<String, Vec<String>>>,
    /// True if the index may lack new data, because the disk is nearly full.
    pub(crate) is_outdated: bool,
}

impl View {
    pub(crate) fn of(current: Index) -> Self {
        Self { current, archive: None, customers: Arc::default(), is_outdated: false }
    }

    pub(crate) fn outdated(self, is_outdated: bool) -> Self {
        Self { is_outdated, ..self }
    }

    pub(crate) fn with_archive(self, archive: Option<Index>) -> Self {
        Self { archive, ..self }
    }

    pub(crate) fn with_customers<'a>(self, recent: impl Iterator<Item = &'a Heading>) -> Self {
        let mut customers: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for heading in recent.filter(|heading| !heading.is_over) {
            for agent in &heading.agents {
                let term = identity_term(&identity_of(heading));
                customers.entry(agent.clone()).or_default().push(term);
            }
        }
        let customers = Arc::new(customers);
        Self { customers, ..self }
    }

    /// Returns hits with distinct IDs, best first, and those from the archive last.
    pub(crate) fn search(&self, query: &IndexQuery) -> Result<IndexHits, fulltext::Error> {
        let mut own = self.customers.get(&query.agent).cloned().unwrap_or_default();
        own.extend((!query.agent.is_empty()).then(|| format!("agent:{}", query.agent)));
        let filters = query.filters.iter();
        let filters = Vec::from_iter(filters.map(|filter| [&filter.terms[..], &own[..]].concat()));
        let wanted = (query.limit as usize).min(HITS_MAX);
        let mut hits = Vec::new();
        let mut seen = BTreeSet::new();
        let parts = std::iter::once(&self.current).chain(&self.archive);
        for (index, archived) in parts.zip([false, true]) {
            let mut limit = wanted;
            while hits.len() < wanted && limit <= DOCUMENTS_MAX {
                let found = index.search(&Query {
                    text: &query.text,
                    any_word: false,
                    filters: &filters,
                    limit,
                })?;
                let is_complete = found.len() < limit;
                for fulltext::Hit { id, score } in found {
                    if hits.len() < wanted && seen.insert(id.clone()) {
                        hits.push(IndexHit { id, score, archived });
                    }
                }
                if is_complete {
                    break;
                }
                limit *= 8;
            }
        }
        Ok(IndexHits { hits, outdated: self.is_outdated })
    }
}

/// Returns how many of the wanted words a text has.
fn matches(wanted: &[Word], text: &str) -> usize {
    let found = words(text);
    let terms = BTreeSet::from_iter(found.iter().flat_map(Word::terms));
    let is_found = |word: &&Word| word.terms().any(|term| terms.contains(term));
    wanted.iter().filter(is_found).count()
}

/// Returns the position of the first text that has the most words of `query`, and an excerpt.
pub(crate) fn snippet(query: &str, texts: &[String]) -> Option<(usize, String)> {
    let wanted = words(query);
    let mut bytes = 0;
    let searched = texts.iter().enumerate().take_while(|(_, text)| {
        let is_searched = bytes < TEXT_BYTES_MAX;
        bytes += text.len();
        is_searched
    });
    let ranked = searched.map(|(at, text)| (matches(&wanted, text), std::cmp::Reverse(at)));
    let at = ranked.max()?.1.0;
    let text = Vec::from_iter(texts[at].split_whitespace()).join(" ");
    let mut start = 0;
    // Splitting after every character that is not a Latin letter or a digit also divides Chinese.
    for piece in text
        .split_inclusive(|character: char| !character.is_alphanumeric() || character >= '\u{3040}')
    {
        if matches(&wanted, piece) > 0 {
            return Some((at, excerpt(&text, start)));
        }
        start += piece.chars().count();
    }
    Some((at, excerpt(&text, 0)))
}

/// Returns the part of `text` around the character at `position`.
fn excerpt(text: &str, position: usize) -> String {
    let length = text.chars().count();
    let start = position.saturating_sub(SNIPPET_LEAD_CHARS);
    let start = start.min(length.saturating_sub(SNIPPET_CHARS));
    let part = String::from_iter(text.chars().skip(start).take(SNIPPET_CHARS));
    let mark = |is_cut| if is_cut { "…" } else { "" };
    let before = mark(start > 0);
    let after = mark(start + SNIPPET_CHARS < length);
    format!("{before}{}{after}", part.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snippet_surrounds_the_first_word_in_the_best_text() {
        let long = format!("{0}我的行李遺失了{0}", "很".repeat(200));
        let texts = ["行李".to_owned(), long, "Lost\n\nbags".to_owned()];
        let (at, text) = snippet("行李遗失", &texts).unwrap();
        assert_eq!((at, text.chars().count()), (1, SNIPPET_CHARS + 2));
        assert!(text.starts_with('…') && text.contains("行李遺失"));
        assert_eq!(snippet("bag", &texts), Some((2, "Lost bags".to_owned())));
        assert_eq!(snippet("bag", &[]), None);
    }
}
