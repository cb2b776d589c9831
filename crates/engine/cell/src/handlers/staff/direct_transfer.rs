//! Transfers and assignments to a specific agent who logs in to another cell (the agent's home
//! cell), and notes by such an agent.
//!
//! The agent's home cell is consulted before anything is proposed to the Raft log. A retry of a
//! request that was already processed skips this check and gets its original result. `router` and
//! `acd::cross_cell` then deliver the conversation to the agent.

use acd::command::refusal::Refusal as Domain;
use acd::command::reply::CommandResult;
use acd::command::{AgentTarget, Assign, Command, Transfer, TransferTarget};
use codec::cell::cross_cell::{agent_target, agent_target_to_wire};
use ports::requests::errors::internal;
use proto_api::v1::{GetAgentRequest, Refusal};
use proto_internal::raft::v1::{CheckTransferTargetRequest, CheckTransferTargetResponse};
use types::ids::{AgentId, CellId, ConversationId, Session};

use crate::actors::CellActionError;
use crate::handlers::LeaderHandler;
use crate::handlers::cross_cell::peer_cells::PeerCall;
use crate::requests::{acd_refusal as refused_by_domain, action_error};

/// Timeout for a question to an agent's own cell, in milliseconds. It must be well below the
/// clients' four-second timeout.
pub(crate) const HOME_CELL_TIMEOUT_MS: u64 = 2_000;

/// Why an action failed.
#[derive(Debug)]
pub(crate) enum ActionFailure {
    /// This cell refused the action or did not confirm it.
    Local(CellActionError),
    /// A preliminary check failed, such as that of an agent's session or capacity in their own cell,
    /// so nothing was proposed to the Raft log.
    Remote(Refusal),
}

impl ActionFailure {
    /// Converts the failure into the refusal that the client receives.
    pub(crate) fn into_refusal(self) -> Refusal {
        match self {
            Self::Local(error) => action_error(&error),
            Self::Remote(refusal) => refusal,
        }
    }

    /// Returns true if the action was definitely not applied.
    pub(crate) fn is_definite(&self) -> bool {
        matches!(self, Self::Local(CellActionError::Refused(_)) | Self::Remote(_))
    }
}

/// Returns the conversation and target agent of a direct transfer or an assignment.
fn target_agent(command: &mut Command) -> Option<(ConversationId, &mut AgentTarget)> {
    match command {
        Command::Transfer(Transfer { conversation, target: TransferTarget::Agent(to), .. })
        | Command::Assign(Assign { conversation, to, .. }) => Some((*conversation, to)),
        _ => None,
    }
}

impl LeaderHandler {
    /// Returns true if the command needs a check before it is proposed, and so must go through
    /// `perform`.
    pub(crate) fn needs_home_cell(&self, command: &mut Command) -> bool {
        self.remote_target_cell(command).is_some() || self.unverified_session(command).is_some()
    }

    fn unverified_session(&self, command: &Command) -> Option<(AgentId, Session)> {
        if !matches!(command, Command::Note(_)) {
            return None;
        }
        let view = self.handle.view();
        view.with(|cell, _| cell.state().unverified_note_session(command))
    }

    /// Checks the session of an agent who is not signed in to this cell.
    async fn verify_session(&self, agent: AgentId, session: Session) -> Result<(), ActionFailure> {
        let home = self.home_cell(&agent);
        let mut current = Session(0);
        if let Some(peers) = self.peers.as_ref().filter(|_| home != self.cell) {
            let home = PeerCall { timeout_ms: HOME_CELL_TIMEOUT_MS, ..PeerCall::cell(home) };
            let request = GetAgentRequest { agent: agent.to_string() };
            let answer = peers.call(home, request).await;
            let summary = answer.map_err(ActionFailure::Remote)?.agent;
            current = Session(summary.map_or(0, |summary| summary.session));
        }
        if current == session && current != Session(0) {
            return Ok(());
        }
        let stale = Domain::StaleSession { agent, session, current };
        Err(ActionFailure::Remote(refused_by_domain(&stale)))
    }

    /// Returns the cell that the command's target agent logs in to, if it is not this cell.
    fn remote_target_cell(&self, command: &mut Command) -> Option<CellId> {
        let (_, to) = target_agent(command)?;
        let home = self.home_cell(&to.agent);
        (home != self.cell).then_some(home)
    }

    /// Executes a command. If it targets an agent of another cell, first checks with that cell that
    /// the agent can take the conversation. For a note, first checks the session of its author.
    pub(crate) async fn perform(
        &self,
        mut command: Command,
    ) -> Result<CommandResult, ActionFailure> {
        if let Some(home) = self.remote_target_cell(&mut command) {
            self.check_with_home_cell(home, &mut command).await?;
        }
        if let Some((agent, session)) = self.unverified_session(&command) {
            self.verify_session(agent, session).await?;
        }
        self.propose(command).await
    }

    /// Executes a command together with the call's transaction, without consulting other cells.
    pub(crate) async fn propose(&self, command: Command) -> Result<CommandResult, ActionFailure> {
        let done = match self.attachment.take() {
            None => self.handle.execute(command).await,
            Some(txn) => self.handle.execute_with_txn(command, txn).await,
        };
        done.map_err(ActionFailure::Local)
    }

    async fn check_with_home_cell(
        &self,
        home: CellId,
        command: &mut Command,
    ) -> Result<(), ActionFailure> {
        let view = self.handle.view();
        // On a retry, the agent may already be busy with this same conversation, so the check must
        // be skipped.
        let is_retry = view.with(|cell, _| cell.state().is_request_processed(command));
        let (Some(peers), Some((conversation, to))) = (&self.peers, target_agent(command)) else {
            return Ok(());
        };
        to.cell = Some(home);
        let found = view.with(|cell, _| {
            let found = cell.state().conversation(conversation)?;
            // A call follows its consultation into that queue.
            let consultation = cell.state().consultation(found, &to.agent);
            let queue = consultation.map_or(&found.queue, |other| &other.queue);
            Some((queue.to_string(), found.channel.to_string(), found.is_behind_live_chats()))
        });
        // If the conversation does not exist, let the ACD refuse the command.
        let Some((queue, channel, deferred)) = found.filter(|_| !is_retry) else {
            return Ok(());
        };
        let check = CheckTransferTargetRequest {
            to: Some(agent_target_to_wire(to)),
            queue,
            channel,
            pick: false,
            deferred,
            session: None,
        };
        let home = PeerCall { timeout_ms: HOME_CELL_TIMEOUT_MS, ..PeerCall::cell(home) };
        let answer = peers.call(home, check).await;
        answer.map(drop).map_err(ActionFailure::Remote)
    }

    /// Checks, on behalf of another cell, whether an agent of this cell can take a conversation.
    pub(crate) fn check_transfer(
        &self,
        check: &CheckTransferTargetRequest,
    ) -> Result<CheckTransferTargetResponse, Refusal> {
        self.check_is_leader()?;
        let to = check.to.as_ref().map(agent_target);
        let (Some(Ok(to)), Ok(queue), Ok(channel)) =
            (to, check.queue.parse(), check.channel.parse())
        else {
            return Err(internal("failed to decode a transfer check from another cell"));
        };
        let view = self.handle.view();
        let may = view.with(|cell, _| {
            let state = cell.state();
            if check.pick {
                state.check_may_pick(
                    &to.agent,
                    check.session.map(Session),
                    &queue,
                    &channel,
                    check.deferred,
                )?;
            }
            state.check_may_transfer_to(&to, &queue, &channel, check.deferred)
        });
        may.map_err(|refusal| refused_by_domain(&refusal))?;
        Ok(CheckTransferTargetResponse {})
    }
}
