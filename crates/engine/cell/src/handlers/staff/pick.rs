//! `AgentService.PickConversation` on the leader of the conversation's cell.
//!
//! The pick of a local agent is one log entry. For an agent of another cell, that cell first approves
//! the pick and then reserves the capacity, so the handler waits until the conversation is theirs.

use std::time::Duration;

use acd::command::reply::CommandResult;
use acd::command::{AgentTarget, Command, Pick};
use acd::conversation::Phase;
use codec::cell::cross_cell::agent_target_to_wire;
use ports::requests::errors::{RefusalExt as _, outcome_unknown, refusal};
use ports::requests::methods::Handlers;
use proto_api::v1::{ErrorReason, PickConversationRequest, PickConversationResponse, Refusal};
use proto_internal::raft::v1::{CheckTransferTargetRequest, ForwardCall};
use tokio::time::{sleep, timeout};
use types::ids::{CellId, OwnerEpoch};

use super::direct_transfer::HOME_CELL_TIMEOUT_MS;
use crate::handlers::cross_cell::peer_cells::PeerCall;
use crate::handlers::{LeaderHandler, convert};

/// How long a pick waits for the reservation. A remote agent request times out after about two
/// seconds, and clients give up after four.
const RESERVATION_WAIT: Duration = Duration::from_secs(3);
/// How often the waiting pick reads the conversation, which is as often as the router polls.
const RESERVATION_CHECK_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.add::<PickConversationRequest>(|leader, request, call| {
        Box::pin(leader.pick(request, call))
    });
}

impl LeaderHandler {
    async fn pick(
        &self,
        request: &PickConversationRequest,
        call: &ForwardCall,
    ) -> Result<PickConversationResponse, Refusal> {
        let mut pick = convert::pick(request)?;
        let home = self.home_cell(&pick.agent);
        if home != self.cell {
            pick.cell = Some(home);
            self.ask_approval(home, &pick).await?;
        }
        let owner_epoch = match self.execute(Command::Pick(pick.clone())).await? {
            CommandResult::Owned(owned) => owned.owner_epoch,
            _ => {
                let reserved = timeout(RESERVATION_WAIT, self.wait_for_reservation(&pick));
                reserved.await.map_err(|_| outcome_unknown())??
            }
        };
        let conversation = self.changed_conversation(&request.conversation_id, call).await;
        Ok(PickConversationResponse { owner_epoch: owner_epoch.0, conversation })
    }

    /// Asks a remote agent's cell whether they may take the conversation, if it is new work for them.
    async fn ask_approval(&self, home: CellId, pick: &Pick) -> Result<(), Refusal> {
        let to = AgentTarget {
            cell: Some(home),
            take_over: true,
            ..AgentTarget::new(pick.agent.clone(), false)
        };
        let check = self.handle.view().with(|cell, _| {
            let found = cell.state().needs_approval(pick)?;
            Some(CheckTransferTargetRequest {
                to: Some(agent_target_to_wire(&to)),
                queue: found.queue.to_string(),
                channel: found.channel.to_string(),
                pick: true,
                deferred: found.is_behind_live_chats(),
                session: pick.session.map(|session| session.0),
            })
        });
        let (Some(peers), Some(check)) = (&self.peers, check) else {
            return Ok(());
        };
        let home = PeerCall { timeout_ms: HOME_CELL_TIMEOUT_MS, ..PeerCall::cell(home) };
        peers.call(home, check).await.map(drop)
    }

    /// Waits until a remote agent has the conversation that they picked, and returns its epoch.
    async fn wait_for_reservation(&self, pick: &Pick) -> Result<OwnerEpoch, Refusal> {
        let is_pending = || {
            self.handle.view().with(|cell, _| {
                let found = cell.conversation(pick.conversation);
                found.is_some_and(|found| cell.state().is_pick_pending(found, &pick.agent))
            })
        };
        while is_pending() {
            sleep(RESERVATION_CHECK_INTERVAL).await;
        }
        let owner_epoch = self.handle.view().with(|cell, _| {
            let found = cell.conversation(pick.conversation)?;
            let is_theirs =
                matches!(&found.phase, Phase::Active(active) if active.agent == pick.agent);
            is_theirs.then_some(found.owner_epoch)
        });
        owner_epoch.ok_or_else(|| {
            let message = format!(
                "the cell of agent {} reserved no capacity for the conversation; pick it again with \
                 a new request ID",
                pick.agent
            );
            refusal(ErrorReason::AgentAtCapacity, message).with("agent", &pick.agent)
        })
    }
}
