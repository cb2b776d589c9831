//! Transfers and assignments that name an agent whose home is another cell.
//!
//! The agent's home cell is consulted before anything is proposed. A retry of a request that was
//! already processed skips this check and gets its original result. `router` and `acd::cross_cell`
//! then deliver the conversation to the agent.

use conversation::ActError;
use domain::cell::command::{AgentTarget, Assign, Command, Target, Transfer};
use domain::cell::reply::Done;
use domain::ids::{CellId, ConversationId};
use pb::api::v1::Refusal;
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{PassToRequest, PassToResponse};
use wire::cell::across::{agent_target, agent_target_to_wire};

use super::CellOwner;
use super::others::Asked;
use crate::errors::{act_error, domain as refused_by_domain, internal};

/// Timeout for checking with an agent's home cell whether the agent can take a conversation, in
/// milliseconds. Clients time out after four seconds.
const PASS_TO_MS: u64 = 2_000;

/// Why an action failed.
#[derive(Debug)]
pub(crate) enum Failed {
    /// This cell refused the action or did not confirm it.
    Here(ActError),
    /// The check with the agent's home cell failed, so nothing was proposed.
    There(Refusal),
}

impl Failed {
    /// Converts the failure into the refusal that the client receives.
    pub(crate) fn refusal(self) -> Refusal {
        match self {
            Self::Here(error) => act_error(&error),
            Self::There(refusal) => refusal,
        }
    }

    /// Returns true if the action was definitely not applied.
    pub(crate) fn is_certain(&self) -> bool {
        matches!(self, Self::Here(ActError::Refused(_)) | Self::There(_))
    }
}

/// Returns the conversation and target agent of a direct transfer or an assignment.
fn named(command: &mut Command) -> Option<(ConversationId, &mut AgentTarget)> {
    match command {
        Command::Transfer(Transfer {
            conversation,
            target: Target::Agent(to),
            ..
        })
        | Command::Assign(Assign {
            conversation, to, ..
        }) => Some((*conversation, to)),
        _ => None,
    }
}

impl CellOwner {
    /// Returns the home cell of the command's target agent, if it is not this cell.
    pub(super) fn answers_elsewhere(&self, command: &mut Command) -> Option<CellId> {
        let (_, to) = named(command)?;
        let home = self.cell_of(&to.agent);
        (home != self.cell).then_some(home)
    }

    /// Executes a command. If it targets a remote agent, first checks with the agent's home cell
    /// that the agent can take the conversation.
    pub(super) async fn perform(&self, mut command: Command) -> Result<Done, Failed> {
        if let Some(home) = self.answers_elsewhere(&mut command) {
            self.ask_home(home, &mut command).await?;
        }
        self.handle.act(command).await.map_err(Failed::Here)
    }

    async fn ask_home(&self, home: CellId, command: &mut Command) -> Result<(), Failed> {
        let view = self.handle.view();
        // On a retry, the agent may already be busy with this same conversation, so the check must
        // be skipped.
        let answered_before = view.with(|cell, _| cell.state().was_asked(command));
        let (Some(others), Some((conversation, to))) = (&self.others, named(command)) else {
            return Ok(());
        };
        to.cell = Some(home);
        let found = view.with(|cell, _| {
            let found = cell.state().conversation(conversation)?;
            Some((found.queue.to_string(), found.channel.to_string()))
        });
        // If the conversation does not exist, let the ACD refuse the command.
        let Some((queue, channel)) = found.filter(|_| !answered_before) else {
            return Ok(());
        };
        let asked = PassToRequest {
            to: Some(agent_target_to_wire(to)),
            queue,
            channel,
        };
        let home = Asked {
            within_ms: PASS_TO_MS,
            ..Asked::cell(home)
        };
        let answer = others.ask(home, Request::PassTo(asked)).await;
        answer.map(drop).map_err(Failed::There)
    }

    /// Checks, on behalf of another cell, whether an agent of this cell can take a conversation.
    pub(super) fn pass_to(&self, asked: &PassToRequest) -> Result<Response, Refusal> {
        self.check_serves()?;
        let to = asked.to.as_ref().map(agent_target);
        let (Some(Ok(to)), Ok(queue), Ok(channel)) =
            (to, asked.queue.parse(), asked.channel.parse())
        else {
            return Err(internal("failed to decode a transfer check from another cell"));
        };
        let view = self.handle.view();
        let may = view.with(|cell, _| cell.state().check_may_pass_to(&to, &queue, &channel));
        may.map_err(|refusal| refused_by_domain(&refusal))?;
        Ok(Response::PassTo(PassToResponse {}))
    }
}
