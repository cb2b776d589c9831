//! Sends a query to a node that has the cell's index: this one if possible, or else the nearest.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{RefusalExt as _, message_malformed, refusal};
use requests::limits;
use service_kit::{PeerHandler, Search, SearchHit, SearchQuery, group_name};
use tokio::time::timeout;

use crate::Service;
use crate::model::HITS_MAX;
use crate::stored::{Filter, IndexHit, IndexHits, IndexQuery};

/// The name of the peer method.
pub(crate) const METHOD: &str = "search.query";
/// The limit for one node, which may wait 2 s for its index.
const PEER_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The limit for all nodes together.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

fn not_ready(cell: u32) -> Refusal {
    let cell = group_name(cell);
    let message = format!("no reachable node has the search index of {cell} ready; retry shortly");
    refusal(ErrorReason::NodeUnreachable, message).retry(limits::RETRY_QUORUM_MS)
}

impl Service {
    /// Returns the hits of the first node that can answer.
    pub(crate) async fn lookup(&self, query: IndexQuery) -> Result<Vec<IndexHit>, Refusal> {
        let found = timeout(LOOKUP_TIMEOUT, self.ask_hosts(&query)).await;
        let found = found.ok().flatten().ok_or_else(|| not_ready(query.cell))?;
        Ok(found.hits)
    }

    async fn ask_hosts(&self, query: &IndexQuery) -> Option<IndexHits> {
        if let Ok(hits) = self.indexes.search(query.clone()).await {
            return Some(hits);
        }
        let context = &self.context;
        let hosts = self.cells.hosts(query.cell);
        let mut nodes = context.cluster.nodes();
        nodes.retain(|node| node.is_reachable && node.name != context.node_name);
        nodes.retain(|node| hosts.contains(&node.name));
        nodes.sort_by_key(|node| node.site != context.site);
        let request = Bytes::from(query.encode_to_vec());
        for node in nodes {
            let call = (context.peers).call(&node.name, METHOD, request.clone(), PEER_TIMEOUT);
            if let Ok(response) = call.await {
                return IndexHits::decode(response).ok();
            }
        }
        None
    }
}

#[async_trait::async_trait]
impl PeerHandler for Service {
    async fn handle(&self, request: Bytes) -> Result<Bytes, Refusal> {
        let query = IndexQuery::decode(request).map_err(|_| message_malformed())?;
        let cell = query.cell;
        let hits = self.indexes.search(query).await;
        Ok(hits.map_err(|_| not_ready(cell))?.encode_to_vec().into())
    }
}

#[async_trait::async_trait]
impl Search for Service {
    async fn query(&self, cell: u32, query: &SearchQuery) -> Result<Vec<SearchHit>, Refusal> {
        let filters = query.filters.iter().cloned();
        let query = IndexQuery {
            cell,
            index: query.index.clone(),
            text: query.text.clone(),
            filters: filters.map(|terms| Filter { terms }).collect(),
            limit: query.limit.min(HITS_MAX) as u32,
            agent: String::new(),
        };
        let hits = self.lookup(query).await?.into_iter();
        let hit = |IndexHit { id, score, .. }| SearchHit { id, score };
        Ok(hits.map(hit).collect())
    }
}
