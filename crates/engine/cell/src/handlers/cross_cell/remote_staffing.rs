//! Checks whether other cells have agents who can serve a conversation of this cell.
//!
//! A customer's greeting follows from the reports that the router already has. Only a supervisor's
//! request for an explanation queries the other cells.

use std::time::Duration;

use acd::command::Open;
use acd::conversation::Conversation;
use codec::routing_config::residency_to_wire;
use ports::Scope;
use proto_api::v1::CellAvailability;
use proto_internal::raft::v1::{CellLoad, CellLoadRequest, WorkKind};
use router::ewt_estimator::QueuePart;
use router::reports::answer_load_query;
use tokio::time::timeout;
use types::ids::CellId;

use super::peer_cells::{PeerCall, PeerCells};
use crate::handlers::LeaderHandler;

/// Timeout for querying other cells, in milliseconds: two round trips around the world.
const QUERY_TIMEOUT_MS: u64 = 500;

impl LeaderHandler {
    /// Returns true if another cell has an agent on duty who may serve the customer of `open`.
    pub(crate) fn is_staffed_elsewhere(&self, open: &Open) -> bool {
        self.read_local(|state| {
            let config = state.routing_config();
            let account = config.and_then(|config| config.channel_accounts.get(&open.account));
            account.zip(state.queue_for(open)).is_some_and(|(account, queue)| {
                let (channel, residency) = (&account.channel, &account.residency);
                let part = QueuePart { queue: &queue, channel, residency };
                self.positions.estimator().is_staffed_elsewhere(&state, state.now(), part)
            })
        })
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
            let load = match self.replica_load(cell, kind) {
                Some(load) => Some(load),
                None => peers.query_load(cell, kind).await,
            };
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

    /// Reads a cell's load from this node's replica, if the caller has a session and so accepts that.
    /// A silent cell is queried instead, which shows that it does not respond.
    fn replica_load(&self, cell: CellId, kind: &WorkKind) -> Option<CellLoad> {
        Scope::current()?.session()?;
        let replica = self.local_replica(cell).filter(|_| self.is_working(cell))?;

        let (view, query) = (replica.view(), load_query(kind));
        let answer =
            view.with(|cell, _| answer_load_query(cell.state(), &query, view.now_with_state(cell)));
        answer?.loads.into_iter().next()
    }
}

fn load_query(kind: &WorkKind) -> CellLoadRequest {
    CellLoadRequest { kinds: vec![kind.clone()], ..CellLoadRequest::default() }
}

impl PeerCells {
    /// Returns all running cells except `own`.
    pub(super) fn cells_except(&self, own: CellId) -> impl Iterator<Item = CellId> {
        let cells = self.locator.cells().into_iter();
        cells.filter(move |cell| *cell != own)
    }

    /// Queries a cell's load for one kind of work. Returns `None` if the call fails or times out.
    async fn query_load(&self, cell: CellId, kind: &WorkKind) -> Option<CellLoad> {
        let cell = PeerCall { timeout_ms: QUERY_TIMEOUT_MS, ..PeerCall::cell(cell) };
        let pending = self.call(cell, load_query(kind));
        let answer = timeout(Duration::from_millis(QUERY_TIMEOUT_MS), pending).await;
        match answer {
            Ok(Ok(result)) => result.loads.into_iter().next(),
            _ => None,
        }
    }
}
