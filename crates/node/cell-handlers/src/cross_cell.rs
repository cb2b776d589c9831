//! Handles requests from the leaders of other cells.
//!
//! Responses reflect committed state, except that idle capacity is only a hint. `router` sends
//! these requests, and `acd::cross_cell` defines what a remote agent request means.

use acd::command::Command;
use acd::cross_cell::{PRESENCE_QUERY_MAX, RemoteAgentSession, SharedWork};
use acd::reply::CommandResult;
use codec::cell::cross_cell;
use ports::CallResult;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::forward_call::Request;
use proto_internal::raft::v1::forward_reply::Response;
use proto_internal::raft::v1::{
    AgentPresenceRequest, AgentPresenceResponse, CellLoad, CellLoadRequest, CellLoadResponse,
    ReconcileReservationsRequest, ReconcileReservationsResponse, ReleaseReservationResponse,
    RemoteAgentPresenceResponse, WorkKind,
};
use requests::errors::{action_error, internal, not_leader};
use router::CATEGORIES_PER_REQUEST_MAX;
use types::ids::{CellId, ChannelId, QueueId, Session};

use super::LeaderHandler;
use crate::convert;

impl LeaderHandler {
    /// Dispatches a request from another cell.
    pub(super) async fn handle_peer_request(&self, request: Request) -> CallResult {
        match request {
            Request::ReserveAgent(query) => {
                let query = cross_cell::reserve(&query).map_err(decode_error)?;
                let view = self.handle.view();
                let before = view.with(|cell, _| {
                    let now = view.now_with_state(cell);
                    cell.state().existing_reply(&query, now)
                });
                if let Some(answer) = before.filter(|_| self.handle.is_serving()) {
                    return Ok(Response::ReserveAgent(
                        cross_cell::reservation_reply_to_wire(&answer),
                    ));
                }
                match self.handle.execute(Command::Reserve(query)).await {
                    Ok(CommandResult::Reservation(answer)) => Ok(Response::ReserveAgent(
                        cross_cell::reservation_reply_to_wire(&answer),
                    )),
                    Ok(_) => Err(internal(
                        "a remote agent request produced an unexpected result type",
                    )),
                    Err(error) => Err(action_error(&error)),
                }
            }
            Request::ReleaseReservation(release) => {
                let release = cross_cell::release_reservation(&release).map_err(decode_error)?;
                self.commit(Command::ReleaseReservation(release)).await?;
                Ok(Response::ReleaseReservation(ReleaseReservationResponse {}))
            }
            Request::RemoteAgentPresence(away) => {
                let away = cross_cell::remote_agent_presence(&away).map_err(decode_error)?;
                self.check_is_leader()?;
                let view = self.handle.view();
                if view.with(|cell, _| cell.state().remote_lease_report_has_effect(&away)) {
                    self.commit(Command::RemoteAgentPresence(away)).await?;
                }
                Ok(Response::RemoteAgentPresence(
                    RemoteAgentPresenceResponse {},
                ))
            }
            Request::AgentPresence(query) => {
                self.agent_presence(&query).map(Response::AgentPresence)
            }
            Request::ReconcileReservations(query) => {
                let unknown = self.reconcile_reservations(query).await?;
                Ok(Response::ReconcileReservations(unknown))
            }
            Request::CellLoad(query) => self.idle_capacity(&query).map(Response::CellLoad),
            Request::CheckTransferTarget(query) => self.check_transfer(&query),
            Request::HandOverRegion(query) => self.give_region(&query).await,
            Request::TakeOverRegion(release) => self.take_region(&release).await,
            Request::HandOverAgents(query) => self.give_agents(&query).await,
            _ => Err(internal("unsupported request type from another cell")),
        }
    }

    pub(super) fn check_is_leader(&self) -> Result<(), Refusal> {
        match self.handle.is_serving() {
            true => Ok(()),
            false => Err(not_leader(None)),
        }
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
            presence
                .map(|presence| cross_cell::remote_agent_presence_to_wire(&presence))
                .collect()
        });
        Ok(AgentPresenceResponse { agents })
    }

    async fn reconcile_reservations(
        &self,
        query: ReconcileReservationsRequest,
    ) -> Result<ReconcileReservationsResponse, Refusal> {
        let agents = query.agents.into_iter().map(|held| {
            let agent_query = RemoteAgentSession {
                agent: convert::agent_name(&held.agent)?,
                session: Session(held.session),
            };
            Ok((agent_query, held.requests))
        });
        let in_common = SharedWork {
            remote_requests: agents.collect::<Result<_, Refusal>>()?,
            reservations: query.reservations,
        };
        let unknown = self
            .handle
            .find_unknown_work(CellId(query.cell), &in_common);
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
                let kind = (&queue, &channel, widened, &residency);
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
            kinds
                .map(|kind| of_kind(kind).unwrap_or_default())
                .collect()
        });
        Ok(CellLoadResponse { loads })
    }
}

pub(super) fn decode_error(error: codec::CodecError) -> Refusal {
    internal(format!(
        "failed to decode a request from another cell: {error}"
    ))
}
