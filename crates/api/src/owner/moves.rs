//! Migrates customers and agents from one cell to another. Implements both the source and the
//! target side.
//!
//! A region moves only after the target cell knows every customer who may still have an open
//! conversation in the source cell. An `Open` request from such a customer is handled by the cell
//! that has the conversation. `topology` decides what moves, and the ACD's `TakeRegion` command
//! applies it.

use std::ops::ControlFlow;

use domain::cell::command::{CUSTOMERS_MAX, Command, GiveAgents, Open, TakeRegion};
use domain::control::home::Seat;
use domain::ids::{AccountId, AgentId, CellId, CustomerKey, LogIndex, SiteId};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use pb::api::v1::{ErrorReason, OpenRequest, OpenResponse, Refusal};
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{GiveAgentsResponse, GiveRegionRequest, GiveRegionResponse, TakeRegionResponse};
use ports::CallAnswer;
use wire::cell::moves;

use super::CellOwner;
use super::across::unreadable;
use super::others::Asked;
use crate::errors::{RefusalWith as _, domain as refused_by_domain, internal, refusal};
use crate::limits;

/// Maximum number of customer list chunks that are sent concurrently.
const PARTS_AT_ONCE: usize = 8;
/// Timeout for forwarding an `Open` request to a customer's previous cell, in milliseconds. Clients
/// time out after four seconds, and the remaining local work may take two.
const ASK_BEFORE_MS: u64 = 1_500;
/// Retry hint for an agent whose home cell is changing, in milliseconds.
const MOVING_MS: u64 = 250;

impl CellOwner {
    /// Hands the customers of a region over to another cell. Idempotent.
    ///
    /// If `earlier` is set, the region has since belonged to a cell that was abandoned. This cell
    /// then sends only the customers who still have an open conversation here, and does not mark
    /// the list as complete.
    pub(super) async fn give_region(&self, asked: &GiveRegionRequest) -> CallAnswer {
        let region: SiteId = match asked.region.parse() {
            Ok(region) => region,
            Err(_) => return Err(internal("the region to migrate has an invalid name")),
        };
        let to = CellId(asked.to);
        self.check_takes(to)?;
        self.done(Command::GiveRegion(region.clone())).await?;
        // No new conversations of the region start here from now on, so the list can only shrink.
        let busy = self.busy_customers(&region, asked);
        let parts = busy.chunks(CUSTOMERS_MAX).map(<[_]>::to_vec);
        let telling = parts.map(|customers| self.tell(to, &region, customers, false));
        let told = stream::iter(telling).buffer_unordered(PARTS_AT_ONCE);
        told.try_collect::<()>().await?;
        if !asked.earlier {
            self.tell(to, &region, Vec::new(), true).await?;
        }
        Ok(Response::GiveRegion(GiveRegionResponse {}))
    }

    /// Refuses a migration to an unknown cell. A delayed request could otherwise hand the region to
    /// an abandoned cell, leaving no cell to serve it.
    fn check_takes(&self, to: CellId) -> Result<(), Refusal> {
        let mut others = self.others.iter();
        if others.any(|others| others.homes.all_cells().contains(&to)) {
            return Ok(());
        }
        let message = format!("cannot migrate a region to cell {to}: the cell was abandoned or is not known to this node yet");
        Err(refusal(ErrorReason::WrongState, message))
    }

    /// Returns the region's customers that the target cell must know about: those who may have an
    /// open conversation here or may still retry a request.
    fn busy_customers(
        &self,
        region: &SiteId,
        asked: &GiveRegionRequest,
    ) -> Vec<(AccountId, CustomerKey)> {
        let view = self.handle.view();
        let parts = view.with(|cell, _| cell.state().customer_parts());
        // Read one partition at a time, because a reader blocks log entries from being applied.
        let of_part = |part| {
            view.with(|cell, _| match asked.earlier {
                true => cell.state().open_customers(part, region),
                false => cell.state().busy_customers(part, region),
            })
        };
        (0..parts).flat_map(of_part).collect()
    }

    async fn tell(
        &self,
        to: CellId,
        region: &SiteId,
        customers: Vec<(AccountId, CustomerKey)>,
        whole: bool,
    ) -> Result<(), Refusal> {
        let taken = TakeRegion {
            region: region.clone(),
            from: self.cell,
            customers,
            whole,
        };
        let request = Request::TakeRegion(moves::take_region_to_wire(&taken));
        self.ask_cell(Asked::cell(to), request).await.map(drop)
    }

    async fn ask_cell(&self, asked: Asked<'_>, request: Request) -> CallAnswer {
        let others = self.others.as_ref();
        let others = others.ok_or_else(|| internal("cannot call another cell because no peer cells are configured"))?;
        others.ask(asked, request).await
    }

    /// Takes over a region, or records a chunk of its customers who may have an open conversation
    /// in the source cell.
    pub(super) async fn take_region(&self, said: &pb::store::v1::TakeRegion) -> CallAnswer {
        let taken = moves::take_region(said).map_err(unreadable)?;
        self.done(Command::TakeRegion(taken.into())).await?;
        Ok(Response::TakeRegion(TakeRegionResponse {}))
    }

    /// Releases those of the listed agents who have no work, and returns all that have left this
    /// cell.
    pub(super) async fn give_agents(&self, asked: &pb::store::v1::GiveAgents) -> CallAnswer {
        let asked = moves::give_agents(asked).map_err(unreadable)?;
        self.check_serves()?;
        let view = self.handle.view();
        // Most agents stay busy for hours, so propose a log entry only if some can be released.
        let go = view.with(|cell, _| cell.state().may_go(&asked.agents));
        if !go.is_empty() {
            self.done(Command::GiveAgents(GiveAgents { agents: go }))
                .await?;
        }
        let gone = view.with(|cell, _| {
            let gone = asked.agents.iter().filter(|(agent, seat)| {
                let record = cell.state().agent(agent);
                record.is_some_and(|record| record.left_seat >= Some(*seat))
            });
            gone.map(|(agent, _)| agent.to_string()).collect()
        });
        Ok(Response::GiveAgents(GiveAgentsResponse { agents: gone }))
    }

    /// Returns the log index of the placement that authorizes the agent to log in to this cell.
    ///
    /// # Errors
    ///
    /// Returns a refusal with a retry hint if, as far as this node knows, the agent belongs to
    /// another cell.
    pub(super) fn seat_of(&self, agent: &AgentId) -> Result<LogIndex, Refusal> {
        let Some(others) = &self.others else {
            return Ok(LogIndex(0));
        };
        let Seat { cell, since } = others.homes.seat_of(agent.as_str());
        if cell == self.cell {
            return Ok(since);
        }
        Err(refused_by_domain(
            &domain::cell::refusal::Refusal::BucketElsewhere {
                retry_after_ms: MOVING_MS,
            },
        ))
    }

    /// Forwards an `Open` request to the customer's previous cell, if a conversation may still be
    /// open there.
    ///
    /// Returns `Break` with that cell's response if it has the conversation. Otherwise returns
    /// `Continue`, with the previous cell's ID if it was queried.
    pub(super) async fn ask_before(
        &self,
        request: &OpenRequest,
        site: &str,
    ) -> Result<ControlFlow<OpenResponse, Option<CellId>>, Refusal> {
        let (Ok(account), Ok(customer)) = (request.account.parse(), request.customer.parse())
        else {
            return Ok(ControlFlow::Continue(None));
        };
        let view = self.handle.view();
        let before = view.with(|cell, _| cell.state().busy_in(&account, &customer));
        let Some(before) = before else {
            return Ok(ControlFlow::Continue(None));
        };
        let cell = Asked {
            site,
            within_ms: ASK_BEFORE_MS,
            ..Asked::cell(before)
        };
        match self.ask_cell(cell, Request::Open(request.clone())).await {
            Ok(Response::Open(opened)) => Ok(ControlFlow::Break(opened)),
            Ok(_) => Err(internal("the previous cell's response to Open has the wrong type")),
            // The previous cell has no open conversation, or it was abandoned along with its data.
            Err(refusal) => match refusal.reason() {
                ErrorReason::BucketElsewhere | ErrorReason::ConversationLost => {
                    Ok(ControlFlow::Continue(Some(before)))
                }
                // The edge would attribute these reasons to this cell and keep looking for its
                // leader until the deadline.
                ErrorReason::NotLeader | ErrorReason::ClusterForming => {
                    Err(self.out_of_reach(before))
                }
                _ => Err(refusal),
            },
        }
    }

    fn out_of_reach(&self, before: CellId) -> Refusal {
        let name = self.name_of(before);
        let message = format!("the customer may have an open conversation in cell {name}, which has no leader; retry \
         after a short delay");
        refusal(ErrorReason::QuorumLost, message)
            .with("cell", name)
            .retry(limits::RETRY_QUORUM_MS)
    }

    /// Returns true if an `Open` request would find or create a conversation in this cell.
    ///
    /// Otherwise the request will be refused and intake lookups can be skipped. Such a request
    /// usually comes from the customer's new cell, which is waiting for the response.
    pub(super) fn is_home_of(&self, open: &Open) -> bool {
        self.handle.view().with(|cell, _| {
            let state = cell.state();
            let known = state.customer(&open.account, &open.customer);
            let has_one = known.is_some_and(|known| known.open.is_some());
            has_one || state.begins_here(&open.account, &open.customer)
        })
    }
}
