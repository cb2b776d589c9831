//! Converts supervisor requests into ACD commands.
//!
//! The same request always produces the same command, so the ACD can recognize a retry. The ACD
//! decides whether the action is allowed. Ending a conversation is converted in `commands`.

use domain::cell::command::{
    Actor, AgentTarget, Assign, Command, Group, Intent, QueueAct, Release, Requeue, SetGroup,
    SetIntent, Target, Transfer,
};
use domain::ids::{Body, StaffId};
use domain::plan::Level;
use pb::api::v1::{
    AssignConversationRequest, FloorServiceTransferConversationRequest, PauseQueueRequest, Refusal,
    ReleaseConversationRequest, RequeueConversationRequest, ResumeQueueRequest,
    SetAgentGroupRequest, SetAgentIntentRequest, floor_service_transfer_conversation_request,
};

use super::commands::{agent_name, intent, parsed};
use crate::check;
use crate::errors::field_invalid;

fn staff(text: &str) -> Result<StaffId, Refusal> {
    parsed("staff", text)
}

/// Builds the command that transfers a conversation to an agent or queue.
pub fn transfer(request: FloorServiceTransferConversationRequest) -> Result<Command, Refusal> {
    use floor_service_transfer_conversation_request::Target as To;
    let target = match &request.target {
        Some(To::ToAgent(agent)) => {
            Target::Agent(AgentTarget::new(parsed("to_agent", agent)?, request.wait))
        }
        Some(To::ToQueue(queue)) => Target::Queue(parsed("to_queue", queue)?),
        None => return Err(field_invalid("target", "is required: set to_agent or to_queue")),
    };
    Ok(Command::Transfer(Transfer {
        conversation: check::conversation(&request.conversation_id)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        by: Actor::Staff {
            staff: staff(&request.staff)?,
        },
        target,
        note: Some(Body::clear(&request.reason)),
    }))
}

/// Builds the command that takes a conversation from its agent and requeues it.
pub fn requeue(request: RequeueConversationRequest) -> Result<Command, Refusal> {
    Ok(Command::Requeue(Requeue {
        conversation: check::conversation(&request.conversation_id)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        staff: staff(&request.staff)?,
        reason: request.reason,
    }))
}

/// Builds the command that assigns a waiting conversation to a specific agent.
pub fn assign(request: AssignConversationRequest) -> Result<Command, Refusal> {
    Ok(Command::Assign(Assign {
        conversation: check::conversation(&request.conversation_id)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        staff: staff(&request.staff)?,
        to: AgentTarget::new(agent_name(&request.agent)?, request.wait),
        reason: request.reason,
    }))
}

/// Builds the command that takes a conversation out of quarantine.
pub fn release(request: ReleaseConversationRequest) -> Result<Command, Refusal> {
    Ok(Command::Release(Release {
        conversation: check::conversation(&request.conversation_id)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        staff: staff(&request.staff)?,
        reason: request.reason,
    }))
}

/// Builds the command that sets an agent's status.
pub fn set_agent_intent(request: SetAgentIntentRequest) -> Result<Command, Refusal> {
    let choice: Intent = intent(request.intent.as_ref());
    Ok(Command::SetIntent(SetIntent {
        agent: agent_name(&request.agent)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        session: None,
        staff: Some(staff(&request.staff)?),
        intent: choice,
        why: request.reason,
    }))
}

/// Builds the command that changes an agent's team, pool or skills.
pub fn set_agent_group(request: SetAgentGroupRequest) -> Result<Command, Refusal> {
    let pool = check::staff::pool(&request.pool)?;
    let skills = request.skills.iter().map(|(skill, level)| {
        let level = u8::try_from(*level).map_err(|_| field_invalid("skills", "has a level that is out of range"));
        Ok((parsed("skills", skill)?, Level(level?)))
    });
    Ok(Command::SetGroup(SetGroup {
        agent: agent_name(&request.agent)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        staff: staff(&request.staff)?,
        group: Group {
            pool,
            skills: skills.collect::<Result<_, Refusal>>()?,
            team: request.team,
        },
        why: request.reason,
    }))
}

/// Builds the command that pauses a queue.
pub fn pause(request: PauseQueueRequest) -> Result<Command, Refusal> {
    Ok(Command::PauseQueue(QueueAct {
        queue: parsed("queue", &request.queue)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        staff: staff(&request.staff)?,
        reason: request.reason,
    }))
}

/// Builds the command that resumes a paused queue.
pub fn resume(request: ResumeQueueRequest) -> Result<Command, Refusal> {
    Ok(Command::ResumeQueue(QueueAct {
        queue: parsed("queue", &request.queue)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        staff: staff(&request.staff)?,
        reason: request.reason,
    }))
}
