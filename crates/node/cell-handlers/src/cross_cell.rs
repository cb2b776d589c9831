//! Handles requests from the leaders of other cells, such as a request for one of this cell's
//! agents.
//!
//! Responses reflect committed state, except that the reported idle capacity of agents is only a
//! hint. `router` sends these requests, and `acd::cross_cell` defines how one cell uses another
//! cell's agent.

use acd::command::Command;
use acd::cross_cell::{PRESENCE_QUERY_MAX, RemoteAgentSession, SharedWork};
use acd::reply::CommandResult;
use codec::cell::cross_cell;
use engine_requests::action_error;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    AgentPresenceRequest, AgentPresenceResponse, CellLoad, CellLoadRequest, CellLoadResponse,
    CheckTransferTargetRequest, HandOverRegionRequest, ReconcileReservationsRequest,
    ReconcileReservationsResponse, ReleaseReservationResponse, RemoteAgentPresenceResponse,
    WorkKind,
};
use proto_internal::store::v1::{
    HandOverAgents, ReleaseReservation, RemoteAgentPresence, ReserveAgent, ReserveReply,
    TakeOverRegion,
};
use requests::errors::{internal, not_leader};
use requests::methods::Handlers;
use router::CATEGORIES_PER_REQUEST_MAX;
use types::ids::{CellId, ChannelId, QueueId, Session};

use super::LeaderHandler;
use crate::convert;

/// Declares the methods that other cells and the control group call.
pub(super) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.add::<ReserveAgent>(|leader, request, _| Box::pin(leader.reserve_agent(request)));
    handlers.add::<ReleaseReservation>(|leader, request, _| {
        Box::pin(leader.release_reservation(request))
    });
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
    handlers.add::<CheckTransferTargetRequest>(|leader, request, _| {
        Box::pin(async move { leader.check_transfer(request) })
    });
    handlers
        .add::<HandOverRegionRequest>(|leader, request, _| Box::pin(leader.give_region(request)));
    handlers.add::<TakeOverRegion>(|leader, request, _| Box::pin(leader.take_region(request)));
    handlers.add::<HandOverAgents>(|leader, request, _| Box::pin(leader.give_agents(request)));
}

impl LeaderHandler {
    async fn reserve_agent(&self, request: &ReserveAgent) -> Result<ReserveReply, Refusal> {
        let query = cross_cell::reserve(request).map_err(decode_error)?;
        let view = self.handle.view();
        let before = view.with(|cell, _| {
            let now = view.now_with_state(cell);
            cell.state().existing_reply(&query, now)
        });
        if let Some(reply) = before.filter(|_| self.handle.is_serving()) {
            return Ok(cross_cell::reservation_reply_to_wire(&reply));
        }
        match self.handle.execute(Command::Reserve(query)).await {
            Ok(CommandResult::Reservation(reply)) => {
                Ok(cross_cell::reservation_reply_to_wire(&reply))
            }
            Ok(_) => Err(internal("a remote agent request produced an unexpected result type")),
            Err(error) => Err(action_error(&error)),
        }
    }

    async fn release_reservation(
        &self,
        request: &ReleaseReservation,
    ) -> Result<ReleaseReservationResponse, Refusal> {
        let release = cross_cell::release_reservation(request).map_err(decode_error)?;
        self.commit(Command::ReleaseReservation(release)).await?;
        Ok(ReleaseReservationResponse {})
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
        let kinds = query.kinds.iter().take(CATEGORIES_PER_REQUEST_MAX);
        let view = self.handle.view();
        let loads = view.with(|cell, _| {
            let now = view.now_with_state(cell);
            let of_kind = |kind: &WorkKind| {
                let (queue, channel) = (QueueId::new(&kind.queue), ChannelId::new(&kind.channel));
                let (queue, channel) = (queue.ok()?, channel.ok()?);
                let widened = u8::try_from(kind.overflow_level).ok()?;
                let residency = codec::routing_config::residency(&kind.residency).ok()?;
                let kind = acd::KindOfWork {
                    queue: &queue,
                    channel: &channel,
                    overflow_steps: widened,
                    residency: &residency,
                };
                let load = cell.state().cell_load_for(kind, now);
                Some(CellLoad {
                    idle: load.idle,
                    waiting: load.waiting,
                    staffed_from_level: load.staffed_from.map(u32::from),
                    ready_from_level: load.served_from.map(u32::from),
                    waited_ms: load.waited_ms,
                    priority: codec::routing_config::priority_to_wire(load.priority),
                    cost_ms: load.cost_ms,
                })
            };
            kinds.map(|kind| of_kind(kind).unwrap_or_default()).collect()
        });
        Ok(CellLoadResponse { loads })
    }
}

pub(super) fn decode_error(error: codec::CodecError) -> Refusal {
    internal(format!("failed to decode a request from another cell: {error}"))
}
