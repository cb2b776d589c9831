//! Checks whether other cells have agents who can serve a conversation of this cell.
//!
//! For a new conversation, other cells are queried only if this cell has no eligible agent. The
//! query has a short timeout and does not block other customers. The ACD chooses the customer's
//! greeting, and `router` finds the agent.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use acd::command::Open;
use acd::conversation::Conversation;
use codec::routing_config::residency_to_wire;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto_api::v1::CellAvailability;
use proto_internal::raft::v1::{CellLoad, CellLoadRequest, WorkKind};
use tokio::time::{Instant, timeout};
use types::ids::CellId;

use super::peer_cells::{PeerCall, PeerCells};
use crate::handlers::LeaderHandler;

/// Timeout for querying other cells, in milliseconds: two round trips around the world.
const QUERY_TIMEOUT_MS: u64 = 500;
/// How long to cache whether other cells have agents for a queue.
const CACHE_TTL: Duration = Duration::from_secs(1);

impl LeaderHandler {
    /// Returns true if this cell has no eligible agent for a new conversation but another cell
    /// does.
    pub(crate) async fn is_staffed_elsewhere(&self, open: &Open) -> bool {
        let Some(peers) = self.peers.as_ref().filter(|_| !open.bot_first) else {
            return false;
        };
        let kind = self.handle.view().with(|cell, _| {
            let state = cell.state();
            if state.joined_by(open).is_some() {
                return None;
            }
            let queue = state.queue_for(open)?;
            let config = state.routing_config()?;
            // The result only selects one of these texts, so equal texts need no query.
            let texts = &config.queues.get(&queue)?.texts;
            if texts.greeting == texts.no_agents {
                return None;
            }
            let channel = &config.channel_accounts.get(&open.account)?.channel;
            let residency = state.residency_of(&open.account);
            let staffed = state.staffed_from(&queue, residency);
            staffed.is_none().then(|| WorkKind {
                queue: queue.to_string(),
                channel: channel.to_string(),
                overflow_level: 0,
                residency: residency_to_wire(residency),
            })
        });
        let Some(kind) = kind else {
            return false;
        };
        if let Some(result) = peers.cached_staffing(&kind) {
            return result;
        }
        let queries = peers.cells_except(self.cell);
        let queries: FuturesUnordered<_> =
            queries.map(|cell| peers.query_load(cell, &kind)).collect();
        let is_staffed =
            |load: Option<CellLoad>| load.is_some_and(|load| load.staffed_from_level.is_some());
        let result = queries.any(|load| std::future::ready(is_staffed(load))).await;
        peers.cache_staffing(kind, result);
        result
    }

    /// Returns the display name of this cell.
    pub(crate) fn name(&self) -> String {
        self.cell_name(self.cell)
    }

    /// Returns the display name of a cell.
    pub(crate) fn cell_name(&self, cell: CellId) -> String {
        let peers = self.peers.as_ref();
        peers.map_or_else(|| cell.name(), |peers| peers.locator.cell_name(cell))
    }

    /// Queries every other cell for its staffing and load for a conversation that is waiting here.
    pub(crate) async fn query_peer_cells(&self, found: &Conversation) -> Vec<CellAvailability> {
        let Some(peers) = &self.peers else {
            return Vec::new();
        };
        let residency = self.handle.view().with(|cell, _| {
            let residency = cell.state().residency_of(&found.account);
            residency_to_wire(residency)
        });
        let kind = WorkKind {
            queue: found.queue.to_string(),
            channel: found.channel.to_string(),
            overflow_level: found.overflow_steps.into(),
            residency,
        };
        let kind = &kind;
        let queries = peers.cells_except(self.cell).map(|cell| async move {
            let load = peers.query_load(cell, kind).await;
            let responded = load.is_some();
            let load = load.unwrap_or_default();
            CellAvailability {
                cell: peers.locator.cell_name(cell),
                responded,
                staffed: load.staffed_from_level.is_some(),
                idle_capacity: load.idle,
                waiting: load.waiting,
            }
        });
        futures::future::join_all(queries).await
    }
}

/// Caches whether another cell has agents for a queue, and when that was determined. The key is the
/// queue and the sites that data residency rules allow to serve the conversation.
pub(crate) type StaffingCache = BTreeMap<(String, Vec<String>), (bool, Instant)>;

impl PeerCells {
    fn lock_cache(&self) -> MutexGuard<'_, StaffingCache> {
        self.staffing_cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached answer to whether another cell has agents for this work, if it is fresh.
    /// Caching avoids a query for every customer in a burst.
    fn cached_staffing(&self, kind: &WorkKind) -> Option<bool> {
        let staffed = self.lock_cache();
        let key = (kind.queue.clone(), kind.residency.clone());
        let (result, at) = staffed.get(&key)?;
        (at.elapsed() < CACHE_TTL).then_some(*result)
    }

    fn cache_staffing(&self, kind: WorkKind, result: bool) {
        let mut staffed = self.lock_cache();
        staffed.insert((kind.queue, kind.residency), (result, Instant::now()));
        staffed.retain(|_, (_, at)| at.elapsed() < CACHE_TTL);
    }

    /// Returns all running cells except `own`.
    fn cells_except(&self, own: CellId) -> impl Iterator<Item = CellId> {
        let cells = self.locator.cells().into_iter();
        cells.filter(move |cell| *cell != own)
    }

    /// Queries a cell's load for one kind of work. Returns `None` if the call fails or times out.
    async fn query_load(&self, cell: CellId, kind: &WorkKind) -> Option<CellLoad> {
        let queries = CellLoadRequest { kinds: vec![kind.clone()], ..CellLoadRequest::default() };
        let cell = PeerCall { timeout_ms: QUERY_TIMEOUT_MS, ..PeerCall::cell(cell) };
        let pending = self.call(cell, queries);
        let answer = timeout(Duration::from_millis(QUERY_TIMEOUT_MS), pending).await;
        match answer {
            Ok(Ok(result)) => result.loads.into_iter().next(),
            _ => None,
        }
    }
}
