//! Transfers to a site: picks an available agent there, and makes a direct transfer to them.
//!
//! Invariant: a retry names the same agent as the attempt that was applied, so the ACD returns the
//! first result. That agent is found in the transcript.

use std::collections::BTreeSet;

use acd::command::Command;
use acd::command::refusal::Refusal as Domain;
use acd::command::reply::CommandResult;
use acd::conversation::Conversation;
use acd::conversation::transcript::ItemKind;
use ports::requests::errors::{
    RefusalExt as _, field_invalid, internal, no_routing_config, refusal,
};
use ports::requests::methods::Handlers;
use ports::requests::validate;
use proto_api::v1::agent_session_request::Request;
use proto_api::v1::transfer_conversation_request::Target;
use proto_api::v1::{ErrorReason, Refusal, TransferConversationRequest};
use proto_internal::raft::v1::{FindAvailableAgentRequest, FindAvailableAgentResponse};
use types::ids::{AgentId, CellId, ChannelId, ConversationId, QueueId};

use super::agent_session::current_status;
use super::direct_transfer::{ActionFailure, HOME_CELL_TIMEOUT_MS};
use crate::handlers::LeaderHandler;
use crate::handlers::convert::{self, AgentIdentity};
use crate::handlers::cross_cell::peer_cells::PeerCall;
use crate::requests::acd_refusal;

/// Declares the search that other cells call.
pub(crate) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.add::<FindAvailableAgentRequest>(|leader, request, _| {
        Box::pin(async move { leader.find_local_agent(request) })
    });
}

/// Returns true if the target of an agent's transfer is a site.
pub(crate) fn names_site(action: &TransferConversationRequest) -> bool {
    matches!(action.target, Some(Target::ToSite(_)))
}

impl LeaderHandler {
    /// Performs an agent's transfer for which [`names_site`] is true.
    pub(crate) async fn agent_transfer_to_site(
        &self,
        action: &TransferConversationRequest,
        identity: &AgentIdentity,
    ) -> Result<CommandResult, ActionFailure> {
        let Some(Target::ToSite(site)) = &action.target else {
            let refused = internal("the transfer does not name a site");
            return Err(ActionFailure::Remote(refused));
        };
        let to_agent = |agent: &AgentId| -> Result<Command, Refusal> {
            let request = Request::Transfer(TransferConversationRequest {
                target: Some(Target::ToAgent(agent.to_string())),
                wait: false,
                ..action.clone()
            });
            let status = || current_status(&self.handle, &identity.agent);
            let command = convert::action(&request, identity, status)?;
            command.ok_or_else(|| internal("a transfer produced no command"))
        };
        self.transfer_to_site(&action.conversation_id, site, Some(&identity.agent), to_agent).await
    }

    /// Transfers a conversation to an available agent at `site`. `to_agent` builds the direct
    /// transfer to a given agent. `sender` is the agent who asks, or `None` for a supervisor.
    ///
    /// # Errors
    /// Returns `NOT_OWNER` if `sender` does not own the conversation, `FIELD_INVALID` for an unknown
    /// site, and `AGENT_NOT_READY` if no agent is available.
    pub(crate) async fn transfer_to_site(
        &self,
        conversation_id: &str,
        site: &str,
        sender: Option<&AgentId>,
        to_agent: impl Fn(&AgentId) -> Result<Command, Refusal>,
    ) -> Result<CommandResult, ActionFailure> {
        let id = validate::conversation(conversation_id).map_err(ActionFailure::Remote)?;
        let found = self.find(id).await.map_err(ActionFailure::Remote)?;
        if self.is_applied(id, site, &to_agent) {
            return Ok(CommandResult::Nothing);
        }
        let agent = self.find_agent(&found, site, sender).await;
        let result = match agent.and_then(|agent| to_agent(&agent)) {
            Ok(command) => self.perform(command).await,
            Err(refused) => Err(ActionFailure::Remote(refused)),
        };
        // An earlier attempt may have committed during the search.
        match result {
            Err(_) if self.is_applied(id, site, &to_agent) => Ok(CommandResult::Nothing),
            result => result,
        }
    }

    /// Returns true if the same request already transferred the conversation to an agent at `site`.
    fn is_applied(
        &self,
        id: ConversationId,
        site: &str,
        to_agent: impl Fn(&AgentId) -> Result<Command, Refusal>,
    ) -> bool {
        let view = self.handle.view();
        let Some(found) = view.with(|cell, _| cell.conversation(id).cloned()) else {
            return false;
        };
        let recipients = found.items.iter().filter_map(|item| match &item.kind {
            ItemKind::TransferredToAgent { agent } => Some(agent.clone()),
            _ => None,
        });
        let recipients: BTreeSet<AgentId> = recipients.collect();
        recipients.iter().any(|agent| {
            let Ok(Command::Transfer(transfer)) = to_agent(agent) else {
                return false;
            };
            view.with(|cell, _| {
                let record = cell.state().agent(agent);
                record.is_some_and(|record| record.profile.site.as_str() == site)
                    && cell.state().is_transfer_applied(&transfer)
            })
        })
    }

    /// Asks the home cells of a site's agents for one who can take the conversation. There are
    /// several such cells only while the site's agents move to another cell.
    async fn find_agent(
        &self,
        found: &Conversation,
        site: &str,
        sender: Option<&AgentId>,
    ) -> Result<AgentId, Refusal> {
        if found.phase.is_over() {
            let conversation = found.id;
            return Err(acd_refusal(&Domain::ConversationClosed { conversation }));
        }
        // The ACD checks this too, but only after the search, whose refusal names the queue.
        let owner = found.phase.owner();
        if let Some(agent) = sender.filter(|agent| owner != Some(*agent)) {
            let (agent, owner) = (agent.clone(), owner.cloned());
            return Err(acd_refusal(&Domain::NotOwner { agent, owner }));
        }
        let holders = found.phase.capacity_users().map(|(agent, _)| agent);
        let holders = holders.chain(owner);
        let request = FindAvailableAgentRequest {
            site: site.to_owned(),
            queue: found.queue.to_string(),
            channel: found.channel.to_string(),
            excluded_agents: holders.map(|agent| agent.to_string()).collect(),
        };
        let message = format!(
            "no agent at site {site} is available for queue {}; transfer to a queue, or try later",
            found.queue
        );
        let mut refused = refusal(ErrorReason::AgentNotReady, message).with("site", site);
        for cell in self.home_cells_of(site)? {
            let answer = match self.peers.as_ref().filter(|_| cell != self.cell) {
                None => self.find_local_agent(&request),
                Some(peers) => {
                    let home =
                        PeerCall { timeout_ms: HOME_CELL_TIMEOUT_MS, ..PeerCall::cell(cell) };
                    peers.call(home, request.clone()).await
                }
            };
            match answer {
                Ok(answer) if answer.agent.is_empty() => {}
                Ok(answer) => return convert::agent_name(&answer.agent),
                Err(failed) => refused = failed,
            }
        }
        Err(refused)
    }

    fn home_cells_of(&self, site: &str) -> Result<BTreeSet<CellId>, Refusal> {
        let config = self.adopted_config().ok_or_else(no_routing_config)?;
        if !config.sites.keys().any(|known| known.as_str() == site) {
            let problem = "must be a site in the routing configuration";
            return Err(field_invalid("to_site", problem));
        }
        let agents = config.agents.iter();
        let agents = agents.filter(|(_, profile)| profile.site.as_str() == site);
        Ok(agents.map(|(agent, _)| self.home_cell(agent)).collect())
    }

    /// Returns the matching agent of this cell whose last offer is the oldest, so that consecutive
    /// transfers spread over the site.
    fn find_local_agent(
        &self,
        request: &FindAvailableAgentRequest,
    ) -> Result<FindAvailableAgentResponse, Refusal> {
        self.check_is_leader()?;
        let queue = QueueId::new(&request.queue).map_err(|error| field_invalid("queue", error))?;
        let channel =
            ChannelId::new(&request.channel).map_err(|error| field_invalid("channel", error))?;
        let is_excluded = |agent: &AgentId| {
            let mut excluded = request.excluded_agents.iter();
            excluded.any(|name| name == agent.as_str())
        };
        let agent = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let available = state.agents().filter(|agent| {
                agent.profile.site.as_str() == request.site
                    && !is_excluded(&agent.name)
                    && state.units_available_for(&agent.name, &queue, &channel).is_ok()
            });
            let best = available.min_by_key(|agent| (agent.last_offer.index, agent.idle_since));
            best.map(|agent| agent.name.to_string())
        });
        Ok(FindAvailableAgentResponse { agent: agent.unwrap_or_default() })
    }
}
