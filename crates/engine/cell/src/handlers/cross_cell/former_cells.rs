//! Finds what a customer has in the cells that served their channel account before this one.
//!
//! Invariant: an edit of the routing configuration gives no thread a second open conversation. A
//! former cell that has adopted the edit starts no more conversations for the account. From then on,
//! any replica of it knows every thread that can be open there, so a local one saves the round trip.

use std::sync::Arc;

use acd::command::Open;
use proto_api::v1::{OpenRequest, OpenResponse, Refusal};
use proto_internal::raft::v1::ForwardCall;
use topology::customers::accounts::AccountHistory;
use types::ids::{AccountId, CellId, RoutingConfigVersion};

use super::peer_cells::PeerCall;
use crate::actors::CellHandle;
use crate::handlers::LeaderHandler;

/// Returns this node's replica of a cell, if it has one.
pub type LocalReplicas = Arc<dyn Fn(CellId) -> Option<CellHandle> + Send + Sync>;

impl LeaderHandler {
    /// Lets the handler read this node's replicas of the other cells.
    #[must_use]
    pub fn with_local_replicas(self, replicas: LocalReplicas) -> Self {
        Self { local_replicas: Some(replicas), ..self }
    }

    pub(super) fn local_replica(&self, cell: CellId) -> Option<CellHandle> {
        self.local_replicas.as_ref().and_then(|replicas| replicas(cell))
    }

    /// Returns an account's history without this cell.
    fn history_elsewhere(&self, account: &AccountId) -> AccountHistory {
        let history = self.peers.as_ref().and_then(|peers| peers.locator.account_history(account));
        let mut history = history.unwrap_or_default();
        history.cells.retain(|cell| *cell != self.cell);
        history
    }

    /// Returns this cell, and then the local replicas of an account's former cells. They supply the
    /// hints for routing, which are not worth a round trip.
    pub(crate) fn replicas_of(&self, account: &AccountId) -> Vec<CellHandle> {
        let former = self.history_elsewhere(account).cells.into_iter();
        let mut replicas = vec![self.handle.clone()];
        replicas.extend(former.filter_map(|cell| self.local_replica(cell)));
        replicas
    }

    /// Offers a request that would start a conversation here to the cells that its account has left
    /// through an edit. Returns the response of the one that has the thread's conversation.
    pub(crate) async fn try_former_cells(
        &self,
        open: &Open,
        request: &OpenRequest,
        call: &ForwardCall,
    ) -> Result<Option<OpenResponse>, Refusal> {
        let history = self.history_elsewhere(&open.account);
        let Some(version) = history.reassigned_in.filter(|_| !call.is_for_former_cell) else {
            return Ok(None);
        };
        let would_start = self.handle.view().with(|cell, _| {
            let state = cell.state();
            state.joined_by(open).is_none() && state.is_home_cell_of(&open.account, &open.customer)
        });
        if !would_start {
            return Ok(None);
        }
        for cell in history.cells {
            let target = PeerCall { is_for_former_cell: true, ..PeerCall::cell(cell) };
            if self.may_have_thread(cell, open, version)
                && let Some(opened) = self.open_in(target, request, call).await?
            {
                return Ok(Some(opened));
            }
        }
        Ok(None)
    }

    /// Returns false if a local replica shows that a former cell has nothing of a thread, and has
    /// adopted the configuration that reassigned the account.
    fn may_have_thread(&self, former: CellId, open: &Open, version: RoutingConfigVersion) -> bool {
        self.local_replica(former).is_none_or(|replica| {
            replica.view().with(|cell, _| {
                let state = cell.state();
                state.meta().config_version < version || state.customer_for(open).is_some()
            })
        })
    }
}
