//! Handles requests from the leaders of other cells, such as a request for one of this cell's
//! agents.
//!
//! Responses reflect committed state, except that the reported idle capacity of agents is only a
//! hint. `router` sends these requests, and `acd::cross_cell` defines how one cell uses another
//! cell's agent.

pub(crate) mod follower_reports;
pub(crate) mod former_cells;
pub(crate) mod locator;
mod migration;
#[cfg(test)]
mod migration_test;
pub(crate) mod peer_cells;
mod remote_staffing;
#[cfg(test)]
mod remote_staffing_test;

use acd::command::Command;
use acd::command::reply::CommandResult;
use acd::cross_cell::{PRESENCE_QUERY_MAX, RemoteAgentSession, SharedWork};
use codec::cell::{balancing, cross_cell};
use ports::requests::errors::{internal, not_leader};
use ports::requests::methods::Handlers;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    AgentPresenceRequest, AgentPresenceResponse, CellLoadRequest, CellLoadResponse,
    CheckTransferTargetRequest, HandOverRegionRequest, QueueReportsRequest, QueueReportsResponse,
    ReconcileReservationsRequest, ReconcileReservationsResponse, RemoteAgentPresenceResponse,
    ReservationExchangeRequest, ReservationExchangeResponse,
};
use proto_internal::store::v1::{HandOverAgents, RemoteAgentPresence, TakeOverRegion};
use types::ids::{CellId, Session};

use super::LeaderHandler;
use crate::handlers::convert;
use crate::requests::action_error;
use router::reports::{answer_load_query, answer_queue_query};

/// Declares the methods that other cells and the control group call.
pub(super) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers
        .add::<ReservationExchangeRequest>(|leader, request, _| Box::pin(leader.exchange(request)));
    handlers.add::<RemoteAgentPresence>(|leader, request, _| {
        Box::pin(leader.record_remote_presence(request))
    });
    handlers.add::<AgentPresenceRequest>(|leader, request, _| {
        Box::pin(async move { leader.agent_presence(request) })
    });
    handlers.add::<ReconcileReservationsRequest>(|leader, request, _| {
        Box::pin(leader.reconcile_reservations(request.clone()))
    });
    handlers.add::<CellLoadRequest>(|leader, request, _| {
        Box::pin(async move { leader.idle_capacity(request) })
    });
    handlers
        .add::<QueueReportsRequest>(|leader, _, _| Box::pin(async move { leader.queue_reports() }));
    handlers.add::<CheckTransferTargetRequest>(|leader, request, _| {
        Box::pin(async move { leader.check_transfer(request) })
    });
    handlers
        .add::<HandOverRegionRequest>(|leader, request, _| Box::pin(leader.give_region(request)));
    handlers.add::<TakeOverRegion>(|leader, request, _| Box::pin(leader.take_region(request)));
    handlers.add::<HandOverAgents>(|leader, request, _| Box::pin(leader.give_agents(request)));
}

impl LeaderHandler {
    async fn exchange(
        &self,
        request: &ReservationExchangeRequest,
    ) -> Result<ReservationExchangeResponse, Refusal> {
        let exchange = balancing::exchange(request).map_err(decode_error)?;
        self.check_is_leader()?;
        let view = self.handle.view();
        let commands = view.with(|cell, _| {
            cell.state().commands_for_exchange(&exchange, view.now_with_state(cell))
        });
        let results = if commands.is_empty() {
            Vec::new()
        } else {
            match self.handle.execute(Command::Batch(commands.clone())).await {
                Ok(CommandResult::Batch(results)) => results,
                Ok(_) => return Err(internal("a batch produced an unexpected result type")),
                Err(error) => return Err(action_error(&error)),
            }
        };
        let replies = view.with(|cell, _| {
            let now = view.now_with_state(cell);
            cell.state().replies_to_exchange(&exchange, &commands, &results, now)
        });
        let replies = replies.iter().map(|reply| {
            reply.as_ref().map(cross_cell::reservation_reply_to_wire).unwrap_or_default()
        });
        Ok(ReservationExchangeResponse { replies: replies.collect() })
    }

    async fn record_remote_presence(
        &self,
        request: &RemoteAgentPresence,
    ) -> Result<RemoteAgentPresenceResponse, Refusal> {
        let report = cross_cell::remote_agent_presence(request).map_err(decode_error)?;
        self.check_is_leader()?;
        let view = self.handle.view();
        if view.with(|cell, _| cell.state().remote_lease_report_has_effect(&report)) {
            self.commit(Command::RemoteAgentPresence(report)).await?;
        }
        Ok(RemoteAgentPresenceResponse {})
    }

    pub(super) fn check_is_leader(&self) -> Result<(), Refusal> {
        if self.handle.is_serving() { Ok(()) } else { Err(not_leader(None)) }
    }

    fn agent_presence(
        &self,
        query: &AgentPresenceRequest,
    ) -> Result<AgentPresenceResponse, Refusal> {
        self.check_is_leader()?;
        let query = query.agents.iter().take(PRESENCE_QUERY_MAX).map(|query| {
            Ok(RemoteAgentSession {
                agent: convert::agent_name(&query.agent)?,
                session: Session(query.session),
            })
        });
        let query = query.collect::<Result<Vec<_>, Refusal>>()?;
        let view = self.handle.view();
        let agents = view.with(|cell, _| {
            let now = view.now_with_state(cell);
            let presence = query.into_iter();
            let presence = presence.map(|query| cell.state().presence_report(query, now));
            presence.map(|presence| cross_cell::remote_agent_presence_to_wire(&presence)).collect()
        });
        Ok(AgentPresenceResponse { agents })
    }

    async fn reconcile_reservations(
        &self,
        query: ReconcileReservationsRequest,
    ) -> Result<ReconcileReservationsResponse, Refusal> {
        let agents = query.agents.into_iter().map(|held| {
            let agent_session = RemoteAgentSession {
                agent: convert::agent_name(&held.agent)?,
                session: Session(held.session),
            };
            Ok((agent_session, held.requests))
        });
        let in_common = SharedWork {
            remote_requests: agents.collect::<Result<_, Refusal>>()?,
            reservations: query.reservations,
        };
        let unknown = self.handle.find_unknown_work(CellId(query.cell), &in_common);
        let unknown = unknown.await.map_err(|error| action_error(&error))?;
        Ok(ReconcileReservationsResponse {
            unknown_requests: unknown.remote_requests,
            unknown_reservations: unknown.reservations,
        })
    }

    fn idle_capacity(&self, query: &CellLoadRequest) -> Result<CellLoadResponse, Refusal> {
        self.check_is_leader()?;
        let view = self.handle.view();
        view.with(|cell, _| answer_load_query(cell.state(), query, view.now_with_state(cell)))
            .ok_or_else(|| internal("another cell sent a malformed load query"))
    }

    fn queue_reports(&self) -> Result<QueueReportsResponse, Refusal> {
        self.check_is_leader()?;
        let view = self.handle.view();
        Ok(view.with(|cell, _| answer_queue_query(cell.state(), view.now_with_state(cell))))
    }
}

pub(super) fn decode_error(error: codec::CodecError) -> Refusal {
    internal(format!("failed to decode a request from another cell: {error}"))
}
