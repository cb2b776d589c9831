//! Handles requests from the leaders of other cells.
//!
//! Responses reflect committed state, except that idle capacity is only a hint. `router` sends
//! these requests, and `acd::cross_cell` defines what a remote agent request means.

use domain::cell::across::{ASKED_MAX, AskAgent, InCommon};
use domain::cell::command::Command;
use domain::cell::reply::Done;
use domain::ids::{CellId, ChannelId, QueueId, Session};
use pb::api::v1::Refusal;
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{
    AgentAwayResponse, AskAgentsRequest, AskAgentsResponse, ClaimStatusRequest,
    ClaimStatusResponse, IdleSlots, IdleSlotsRequest, Room, SettledResponse, WorkKind,
};
use ports::CallAnswer;
use router::KINDS_MAX;
use wire::cell::across;

use super::CellOwner;
use crate::convert;
use crate::errors::{act_error, internal, not_leader};

impl CellOwner {
    /// Dispatches a request from another cell.
    pub(super) async fn answer_cell(&self, request: Request) -> CallAnswer {
        match request {
            Request::Reserve(asked) => {
                let asked = across::reserve(&asked).map_err(unreadable)?;
                let view = self.handle.view();
                let before = view.with(|cell, _| {
                    let now = view.now_beside(cell);
                    cell.state().answered_claim(&asked, now)
                });
                if let Some(answer) = before.filter(|_| self.handle.serves()) {
                    return Ok(Response::Claimed(across::claim_answer_to_wire(&answer)));
                }
                match self.handle.act(Command::Reserve(asked)).await {
                    Ok(Done::Claimed(answer)) => {
                        Ok(Response::Claimed(across::claim_answer_to_wire(&answer)))
                    }
                    Ok(_) => Err(internal("a remote agent request produced an unexpected result type")),
                    Err(error) => Err(act_error(&error)),
                }
            }
            Request::Settle(said) => {
                let said = across::settle(&said).map_err(unreadable)?;
                self.done(Command::Settle(said)).await?;
                Ok(Response::Settled(SettledResponse {}))
            }
            Request::AgentAway(away) => {
                let away = across::agent_away(&away).map_err(unreadable)?;
                self.check_serves()?;
                let view = self.handle.view();
                if view.with(|cell, _| cell.state().away_matters(&away)) {
                    self.done(Command::AgentAway(away)).await?;
                }
                Ok(Response::AgentAway(AgentAwayResponse {}))
            }
            Request::AskAgents(asked) => self.ask_agents(&asked).map(Response::AskAgents),
            Request::ClaimStatus(asked) => {
                let unknown = self.claim_status(asked).await?;
                Ok(Response::ClaimStatus(unknown))
            }
            Request::IdleSlots(asked) => self.idle_slots(&asked).map(Response::IdleSlots),
            Request::PassTo(asked) => self.pass_to(&asked),
            Request::GiveRegion(asked) => self.give_region(&asked).await,
            Request::TakeRegion(said) => self.take_region(&said).await,
            Request::GiveAgents(asked) => self.give_agents(&asked).await,
            _ => Err(internal("unsupported request type from another cell")),
        }
    }

    pub(super) fn check_serves(&self) -> Result<(), Refusal> {
        match self.handle.serves() {
            true => Ok(()),
            false => Err(not_leader(None)),
        }
    }

    fn ask_agents(&self, asked: &AskAgentsRequest) -> Result<AskAgentsResponse, Refusal> {
        self.check_serves()?;
        let asked = asked.agents.iter().take(ASKED_MAX).map(|asked| {
            Ok(AskAgent {
                agent: convert::agent_name(&asked.agent)?,
                session: Session(asked.session),
            })
        });
        let asked = asked.collect::<Result<Vec<_>, Refusal>>()?;
        let view = self.handle.view();
        let agents = view.with(|cell, _| {
            let now = view.now_beside(cell);
            let told = asked.into_iter();
            let told = told.map(|asked| cell.state().whereabouts(asked, now));
            told.map(|told| across::agent_away_to_wire(&told)).collect()
        });
        Ok(AskAgentsResponse { agents })
    }

    async fn claim_status(
        &self,
        asked: ClaimStatusRequest,
    ) -> Result<ClaimStatusResponse, Refusal> {
        let agents = asked.agents.into_iter().map(|held| {
            let whose = AskAgent {
                agent: convert::agent_name(&held.agent)?,
                session: Session(held.session),
            };
            Ok((whose, held.claims))
        });
        let in_common = InCommon {
            claims: agents.collect::<Result<_, Refusal>>()?,
            slots: asked.slots,
        };
        let unknown = self.handle.unknown_of(CellId(asked.cell), &in_common);
        let unknown = unknown.await.map_err(|error| act_error(&error))?;
        Ok(ClaimStatusResponse {
            claims: unknown.claims,
            slots: unknown.slots,
        })
    }

    fn idle_slots(&self, asked: &IdleSlotsRequest) -> Result<IdleSlots, Refusal> {
        self.check_serves()?;
        let kinds = asked.kinds.iter().take(KINDS_MAX);
        let view = self.handle.view();
        let rooms = view.with(|cell, _| {
            let now = view.now_beside(cell);
            let of_kind = |kind: &WorkKind| {
                let (queue, channel) = (QueueId::new(&kind.queue), ChannelId::new(&kind.channel));
                let (queue, channel) = (queue.ok()?, channel.ok()?);
                let widened = u8::try_from(kind.widened).ok()?;
                let residency = wire::plan::residency(&kind.residency).ok()?;
                let kind = (&queue, &channel, widened, &residency);
                let room = cell.state().room_for(kind, now);
                Some(Room {
                    idle: room.idle,
                    waiting: room.waiting,
                    staffed_from: room.staffed_from.map(u32::from),
                    served_from: room.served_from.map(u32::from),
                    waited_ms: room.waited_ms,
                    urgency: wire::plan::urgency_to_wire(room.urgency),
                    cost_ms: room.cost_ms,
                })
            };
            kinds
                .map(|kind| of_kind(kind).unwrap_or_default())
                .collect()
        });
        Ok(IdleSlots { rooms })
    }
}

pub(super) fn unreadable(error: wire::WireError) -> Refusal {
    internal(format!(
        "failed to decode a request from another cell: {error}"
    ))
}
