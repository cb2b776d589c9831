//! Migrates customers and agents from one cell to another. Implements both the source and the
//! target side.
//!
//! Customers move by region: all customers of one site's channel accounts. A region moves only
//! after the target cell knows every customer who may still have an open conversation in the source
//! cell. An `Open` request from such a customer is handled by the cell that has the conversation.
//! `topology` decides what moves, and the ACD's `TakeRegion` command applies it.

use std::ops::ControlFlow;
use std::time::Duration;

use acd::command::{CUSTOMERS_MAX, Command, CustomerThread, GiveAgents, Open, TakeRegion};
use codec::cell::migration;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ports::requests::errors::{RefusalExt as _, internal, refusal};
use ports::requests::limits;
use proto_api::rpc::Rpc;
use proto_api::v1::{ErrorReason, OpenRequest, OpenResponse, Refusal};
use proto_internal::raft::v1::{
    ForwardCall, HandOverAgentsResponse, HandOverRegionRequest, HandOverRegionResponse,
    TakeOverRegionResponse,
};
use tokio::time::{sleep, timeout};
use topology::customers::home::AgentPlacement;
use types::ids::{AgentId, CellId, LogIndex, SiteId};

use super::decode_error;
use super::peer_cells::PeerCall;
use crate::handlers::LeaderHandler;
use crate::requests::acd_refusal as refused_by_domain;

/// Maximum number of concurrent requests that send the list of migrating customers, in chunks, to
/// the target cell.
const CONCURRENT_CHUNKS: usize = 8;
/// Timeout for forwarding an `Open` request to a customer's previous cell, in milliseconds. Clients
/// time out after four seconds, and the remaining local work may take two.
const PREVIOUS_CELL_TIMEOUT_MS: u64 = 1_500;
/// How long an agent who is being moved to another cell should wait before retrying a login, in
/// milliseconds.
const AGENT_MIGRATION_RETRY_MS: u64 = 250;
/// How long a login waits for a forming cluster to settle the agent's cell. Forming normally ends
/// milliseconds after the first cell can serve.
const FORMING_WAIT: Duration = Duration::from_secs(1);
/// Interval between two checks during that wait.
const FORMING_CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl LeaderHandler {
    /// Hands a region (the customers of one site's channel accounts) over to another cell.
    /// Idempotent.
    ///
    /// If `args.former_owner` is set, this cell gave the region up earlier, and a later owner was
    /// permanently lost. This cell then sends only the customers who still have an open
    /// conversation here, and does not mark the list as complete.
    pub(crate) async fn give_region(
        &self,
        args: &HandOverRegionRequest,
    ) -> Result<HandOverRegionResponse, Refusal> {
        let region: SiteId = match args.region.parse() {
            Ok(region) => region,
            Err(_) => return Err(internal("the region to migrate has an invalid name")),
        };
        let to = CellId(args.to);
        self.check_target_cell(to)?;
        self.commit(Command::GiveRegion(region.clone())).await?;
        // No new conversations of the region start here from now on, so the list can only shrink.
        let busy = self.busy_customers(&region, args);
        let batches = busy.chunks(CUSTOMERS_MAX).map(<[_]>::to_vec);
        let sends = batches.map(|customers| self.send_customers(to, &region, customers, false));
        let results = stream::iter(sends).buffer_unordered(CONCURRENT_CHUNKS);
        results.try_collect::<()>().await?;
        if !args.former_owner {
            self.send_customers(to, &region, Vec::new(), true).await?;
        }
        Ok(HandOverRegionResponse {})
    }

    /// Refuses a migration to an unknown cell. A delayed request could otherwise hand customers to
    /// a cell that was permanently lost, leaving no cell to serve them.
    fn check_target_cell(&self, to: CellId) -> Result<(), Refusal> {
        let mut peers = self.peers.iter();
        if peers.any(|peers| peers.locator.all_cells().contains(&to)) {
            return Ok(());
        }
        let message = format!(
            "cannot migrate a region to cell c{to}: the cell was abandoned or is not known to this node yet"
        );
        Err(refusal(ErrorReason::WrongState, message))
    }

    /// Returns the migrating customers that the target cell must know about: those who may have an
    /// open conversation here or may still retry a request.
    fn busy_customers(&self, region: &SiteId, args: &HandOverRegionRequest) -> Vec<CustomerThread> {
        let view = self.handle.view();
        let shard_count = view.with(|cell, _| cell.state().customer_shard_count());
        // Read one partition at a time, because a reader blocks log entries from being applied.
        let of_part = |part| {
            view.with(|cell, _| {
                if args.former_owner {
                    cell.state().open_customers(part, region)
                } else {
                    cell.state().active_customers(part, region)
                }
            })
        };
        (0..shard_count).flat_map(of_part).collect()
    }

    async fn send_customers(
        &self,
        to: CellId,
        region: &SiteId,
        customers: Vec<CustomerThread>,
        is_last_batch: bool,
    ) -> Result<(), Refusal> {
        let taken =
            TakeRegion { region: region.clone(), from: self.cell, customers, is_last_batch };
        let request = migration::take_region_to_wire(&taken);
        self.call_peer(PeerCall::cell(to), request).await.map(drop)
    }

    async fn call_peer<R: Rpc>(
        &self,
        args: PeerCall<'_>,
        request: R,
    ) -> Result<R::Response, Refusal> {
        let peers = self.peers.as_ref();
        let peers = peers.ok_or_else(|| {
            internal("cannot call another cell because no peer cells are configured")
        })?;
        peers.call(args, request).await
    }

    /// Takes over a region (the customers of one site's channel accounts) from another cell, or
    /// records a chunk of its customers who may still have an open conversation there.
    pub(crate) async fn take_region(
        &self,
        message: &proto_internal::store::v1::TakeOverRegion,
    ) -> Result<TakeOverRegionResponse, Refusal> {
        let taken = migration::take_region(message).map_err(decode_error)?;
        self.commit(Command::TakeRegion(taken.into())).await?;
        Ok(TakeOverRegionResponse {})
    }

    /// Releases those of the listed agents who have no work, so that they can move to another cell.
    /// Returns every listed agent who has left this cell.
    pub(crate) async fn give_agents(
        &self,
        args: &proto_internal::store::v1::HandOverAgents,
    ) -> Result<HandOverAgentsResponse, Refusal> {
        let args = migration::give_agents(args).map_err(decode_error)?;
        self.check_is_leader()?;
        let view = self.handle.view();
        // Most agents stay busy for hours, so propose a log entry only if some can be released.
        let go = view.with(|cell, _| cell.state().movable_agents(&args.agents));
        if !go.is_empty() {
            self.commit(Command::GiveAgents(GiveAgents { agents: go })).await?;
        }
        let gone = view.with(|cell, _| {
            let gone = args.agents.iter().filter(|(agent, placement)| {
                let record = cell.state().agent(agent);
                record.is_some_and(|record| record.departed_placement >= Some(*placement))
            });
            gone.map(|(agent, _)| agent.to_string()).collect()
        });
        Ok(HandOverAgentsResponse { agents: gone })
    }

    /// Returns the index of the control group's log entry that assigned the agent to this cell. It
    /// is the fencing token for the agent's login.
    ///
    /// # Errors
    ///
    /// Returns a refusal with a retry hint if, as far as this node knows, the agent belongs to
    /// another cell or may still be assigned to one without a handover.
    pub(crate) async fn placement_index(&self, agent: &AgentId) -> Result<LogIndex, Refusal> {
        let Some(peers) = &self.peers else {
            return Ok(LogIndex(0));
        };
        // Check this first, so that the placement cannot come from an earlier, provisional state.
        let settled = timeout(FORMING_WAIT, async {
            while peers.locator.is_agent_placement_provisional(agent) {
                sleep(FORMING_CHECK_INTERVAL).await;
            }
        });
        let is_settled = settled.await.is_ok();
        let AgentPlacement { cell, since } = peers.locator.agent_placement(agent.as_str());
        if cell == self.cell && is_settled {
            return Ok(since);
        }
        Err(refused_by_domain(&acd::command::refusal::Refusal::WrongCell {
            retry_after_ms: AGENT_MIGRATION_RETRY_MS,
        }))
    }

    /// Forwards an `Open` request to the customer's previous cell, if a conversation may still be
    /// open there.
    ///
    /// Returns `Break` with that cell's response if it has the conversation. Otherwise returns
    /// `Continue`, with the previous cell's ID if it was queried.
    pub(crate) async fn try_previous_cell(
        &self,
        request: &OpenRequest,
        call: &ForwardCall,
    ) -> Result<ControlFlow<OpenResponse, Option<CellId>>, Refusal> {
        let (Ok(account), Ok(customer)) = (request.account.parse(), request.customer.parse())
        else {
            return Ok(ControlFlow::Continue(None));
        };
        let thread = CustomerThread { account, customer, thread: request.thread.parse().ok() };
        let view = self.handle.view();
        let previous = view.with(|cell, _| cell.state().previous_cell_of(&thread));
        let Some(previous) = previous.filter(|_| !call.is_for_former_cell) else {
            return Ok(ControlFlow::Continue(None));
        };
        let opened = self.open_in(PeerCall::cell(previous), request, call).await?;
        Ok(opened.map_or(ControlFlow::Continue(Some(previous)), ControlFlow::Break))
    }

    /// Sends an `Open` request to a cell that served its customer before. Returns `None` if that cell
    /// has no conversation for it.
    pub(crate) async fn open_in(
        &self,
        target: PeerCall<'_>,
        request: &OpenRequest,
        call: &ForwardCall,
    ) -> Result<Option<OpenResponse>, Refusal> {
        let cell = PeerCall {
            site: &call.site,
            principal: call.principal.as_deref(),
            timeout_ms: PREVIOUS_CELL_TIMEOUT_MS,
            attached_txn: &call.attached_txn,
            ..target
        };
        match self.call_peer(cell, request.clone()).await {
            Ok(opened) => Ok(Some(opened)),
            // The previous cell has no open conversation, or it was abandoned along with its data.
            Err(refusal) => match refusal.reason() {
                ErrorReason::MigrationInProgress
                | ErrorReason::ConversationLost
                | ErrorReason::AccountNotFound => Ok(None),
                // The edge would attribute these reasons to this cell and keep looking for its
                // leader until the deadline.
                ErrorReason::NotLeader | ErrorReason::ClusterForming => {
                    Err(self.previous_cell_unreachable(target.cell))
                }
                _ => Err(refusal),
            },
        }
    }

    fn previous_cell_unreachable(&self, previous: CellId) -> Refusal {
        let name = self.cell_name(previous);
        let message = format!(
            "the customer may have an open conversation in cell {name}, which has no leader; retry \
         after a short delay"
        );
        refusal(ErrorReason::QuorumLost, message).with("cell", name).retry(limits::RETRY_QUORUM_MS)
    }

    /// Returns true if an `Open` request would find or create a conversation in this cell.
    ///
    /// Otherwise the request will be refused, so the lookups that choose its queue can be skipped.
    /// Such a request usually comes from the cell that the customer has migrated to, which is
    /// waiting for the response.
    pub(crate) fn serves_customer(&self, open: &Open) -> bool {
        self.handle.view().with(|cell, _| {
            let state = cell.state();
            state.joined_by(open).is_some() || state.is_home_cell_of(&open.account, &open.customer)
        })
    }
}
