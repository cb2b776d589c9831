//! `SearchTranscripts`: asks every cell's index, and reads each hit as the caller.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use proto_api::v1::transcript_item::Content;
use proto_api::v1::{ErrorReason, Refusal, SupervisorServiceGetTranscriptRequest};
use proto_internal::raft::v1::ForwardCall;
use requests::limits::PageLimits;
use service_kit::{group_name, principal};
use tokio::time::{Instant, timeout_at};

use crate::stored::IndexQuery;
use crate::transcript_index::TRANSCRIPTS;
use crate::{Service, model, v1};

const RESULTS: PageLimits = PageLimits { default: 20, max: 50 };
/// How many hits are fetched for each result, because the caller may not be able to read them all.
const HITS_PER_RESULT: u32 = 2;
/// The limit for reading all hits.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::SearchTranscriptsRequest => search(service, request, call).await,
});

async fn search(
    service: &Service,
    request: &v1::SearchTranscriptsRequest,
    call: &ForwardCall,
) -> Result<v1::SearchTranscriptsResponse, Refusal> {
    let caller = principal(call)?;
    let text = request.query.as_str();
    let limit = RESULTS.size(request.limit);
    let config = service.context.cluster.routing_config();
    let filters = model::filters(caller, config.as_deref());
    let lookup = |cell| {
        service.lookup(IndexQuery {
            cell,
            index: TRANSCRIPTS.to_owned(),
            text: text.to_owned(),
            filters: filters.clone(),
            limit: limit as u32 * HITS_PER_RESULT,
            agent: caller.agent.clone(),
        })
    };
    let answers = service.context.store.ask_cells(lookup).await;
    let mut missing = BTreeSet::from_iter(answers.missing_cells);
    let mut hits = Vec::new();
    for (cell, found) in answers.cells.into_iter().zip(answers.found) {
        missing.extend(found.outdated.then(|| group_name(cell)));
        hits.extend(found.hits.into_iter().map(|hit| (cell, hit)));
    }
    hits.sort_by(|(_, a), (_, b)| (a.archived.cmp(&b.archived)).then(b.score.total_cmp(&a.score)));

    // Every read is audited, so no more hits are read than can be returned.
    let mut matches = Vec::new();
    let deadline = Instant::now() + READ_TIMEOUT;
    while !hits.is_empty() && matches.len() < limit {
        let batch = Vec::from_iter(hits.drain(..hits.len().min(limit - matches.len())));
        let reads = batch.iter().map(|(_, hit)| read(service, &hit.id, text, call));
        let results = join_all(reads.map(|read| timeout_at(deadline, read))).await;
        for ((cell, _), result) in batch.iter().zip(results) {
            match result {
                Ok(Ok(found)) => matches.push(found),
                Ok(Err(refused)) if refused.reason() == ErrorReason::ConversationNotFound => {}
                _ => drop(missing.insert(group_name(*cell))),
            }
        }
    }
    Ok(v1::SearchTranscriptsResponse { matches, missing_cells: Vec::from_iter(missing) })
}

/// Reads a hit with the caller's rights. An erased conversation is not found either.
async fn read(
    service: &Service,
    id: &str,
    query: &str,
    call: &ForwardCall,
) -> Result<v1::TranscriptMatch, Refusal> {
    let request = SupervisorServiceGetTranscriptRequest {
        conversation_id: id.to_owned(),
        page_size: u32::MAX,
        ..SupervisorServiceGetTranscriptRequest::default()
    };
    let found = service.context.api.call_as_caller(&request, call).await?;
    let items = found.items.into_iter();
    let mut texts = Vec::from_iter(items.filter_map(|item| match item.content? {
        Content::Message(message) => Some(message.text),
        Content::Change(_) => None,
    }));
    let messages = texts.len();
    let query = query.to_owned();
    texts.extend(found.notes.into_iter().map(|note| note.text));
    let snippet = match service.indexes.readers() {
        Ok(pool) => pool.run(move || model::snippet(&query, &texts)).await,
        Err(_) => None,
    };
    Ok(v1::TranscriptMatch {
        conversation: found.conversation,
        from_note: snippet.as_ref().is_some_and(|(at, _)| *at >= messages),
        snippet: snippet.map(|(_, text)| text).unwrap_or_default(),
    })
}
