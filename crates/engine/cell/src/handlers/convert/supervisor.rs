//! Converts supervisor requests into ACD commands.
//!
//! The same request always produces the same command, so the ACD can recognize a retry. The ACD
//! decides whether the action is allowed. Ending a conversation is converted in `commands`.

use acd::command::{
    Actor, AgentAssignment, AgentStatus, AgentTarget, Assign, Command, QueueAction, ReassignAgent,
    Requeue, SetStatus, SignOutAgent, Transfer, TransferTarget, Unquarantine,
};
use ports::requests::errors::field_invalid;
use ports::requests::validate;
use proto_api::v1::{
    AssignConversationRequest, PauseQueueRequest, ReassignAgentRequest, Refusal,
    RequeueConversationRequest, ResumeQueueRequest, SetAgentStatusRequest, SignOutAgentRequest,
    SupervisorServiceTransferConversationRequest, UnquarantineConversationRequest,
    supervisor_service_transfer_conversation_request,
};
use types::ids::{Body, StaffId};
use types::routing_config::Level;

use super::commands::{agent_name, agent_status, parse_field, unresolved_site};

fn supervisor_id(text: &str) -> Result<StaffId, Refusal> {
    parse_field("supervisor", text)
}

/// Builds the command that transfers a conversation to an agent or queue.
pub fn transfer(request: SupervisorServiceTransferConversationRequest) -> Result<Command, Refusal> {
    use supervisor_service_transfer_conversation_request::Target as To;
    let target = match &request.target {
        Some(To::ToAgent(agent)) => {
            TransferTarget::Agent(AgentTarget::new(parse_field("to_agent", agent)?, request.wait))
        }
        Some(To::ToSite(_)) => return Err(unresolved_site()),
        Some(To::ToQueue(queue)) => TransferTarget::Queue(parse_field("to_queue", queue)?),
        None => {
            return Err(field_invalid("target", "is required: set to_agent, to_queue or to_site"));
        }
    };
    Ok(Command::Transfer(Transfer {
        conversation: validate::conversation(&request.conversation_id)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        by: Actor::Supervisor { supervisor: supervisor_id(&request.supervisor)? },
        target,
        note: Some(Body::plaintext(&request.reason)),
    }))
}

/// Builds the command that takes a conversation from its agent and requeues it.
pub fn requeue(request: RequeueConversationRequest) -> Result<Command, Refusal> {
    Ok(Command::Requeue(Requeue {
        conversation: validate::conversation(&request.conversation_id)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        supervisor: supervisor_id(&request.supervisor)?,
        reason: request.reason,
    }))
}

/// Builds the command that assigns a waiting conversation to a specific agent.
pub fn assign(request: AssignConversationRequest) -> Result<Command, Refusal> {
    Ok(Command::Assign(Assign {
        conversation: validate::conversation(&request.conversation_id)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        supervisor: supervisor_id(&request.supervisor)?,
        to: AgentTarget::new(agent_name(&request.agent)?, request.wait),
        reason: request.reason,
    }))
}

/// Builds the command that returns a conversation to its queue after an internal error froze
/// (quarantined) it.
pub fn unquarantine(request: UnquarantineConversationRequest) -> Result<Command, Refusal> {
    Ok(Command::Unquarantine(Unquarantine {
        conversation: validate::conversation(&request.conversation_id)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        supervisor: supervisor_id(&request.supervisor)?,
        reason: request.reason,
    }))
}

/// Builds the command that sets an agent's status.
pub fn set_agent_status(request: SetAgentStatusRequest) -> Result<Command, Refusal> {
    let choice: AgentStatus = agent_status(request.status.as_ref());
    Ok(Command::SetStatus(SetStatus {
        agent: agent_name(&request.agent)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        session: None,
        supervisor: Some(supervisor_id(&request.supervisor)?),
        status: choice,
        reason: request.reason,
    }))
}

/// Builds the command that signs an agent out.
pub fn sign_out_agent(request: SignOutAgentRequest) -> Result<Command, Refusal> {
    Ok(Command::SignOutAgent(SignOutAgent {
        agent: agent_name(&request.agent)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        supervisor: supervisor_id(&request.supervisor)?,
        reason: request.reason,
    }))
}

/// Builds the command that changes an agent's team, pool or skills.
pub fn reassign_agent(request: ReassignAgentRequest) -> Result<Command, Refusal> {
    let pool = validate::supervisor::pool(&request.pool)?;
    let skills = request.skills.iter().map(|(skill, level)| {
        let level = u8::try_from(*level)
            .map_err(|_| field_invalid("skills", "has a level that is out of range"));
        Ok((parse_field("skills", skill)?, Level(level?)))
    });
    Ok(Command::ReassignAgent(ReassignAgent {
        agent: agent_name(&request.agent)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        supervisor: supervisor_id(&request.supervisor)?,
        assignment: AgentAssignment {
            pool,
            skills: skills.collect::<Result<_, Refusal>>()?,
            team: request.team,
        },
        reason: request.reason,
    }))
}

/// Builds the command that pauses a queue.
pub fn pause(request: PauseQueueRequest) -> Result<Command, Refusal> {
    Ok(Command::PauseQueue(QueueAction {
        queue: parse_field("queue", &request.queue)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        supervisor: supervisor_id(&request.supervisor)?,
        reason: request.reason,
    }))
}

/// Builds the command that resumes a paused queue.
pub fn resume(request: ResumeQueueRequest) -> Result<Command, Refusal> {
    Ok(Command::ResumeQueue(QueueAction {
        queue: parse_field("queue", &request.queue)?,
        request_id: validate::parse_request_id(&request.request_id)?,
        supervisor: supervisor_id(&request.supervisor)?,
        reason: request.reason,
    }))
}
