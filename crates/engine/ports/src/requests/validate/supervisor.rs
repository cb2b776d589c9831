//! Stateless validation of supervisor actions.
//!
//! Every action except a whisper or a barge must give a reason. The ACD decides whether the action
//! is allowed.

use proto_api::v1::{
    AssignConversationRequest, EndConversationRequest, PauseQueueRequest, ReassignAgentRequest,
    Refusal, RequeueConversationRequest, ResumeQueueRequest, SetAgentStatusRequest,
    SignOutAgentRequest, SupervisorServiceTransferConversationRequest, TakeOverRequest,
    UnquarantineConversationRequest, supervisor_service_transfer_conversation_request,
};
use types::ids::{ASSIGNMENT_SKILLS_MAX, ConversationId, IdError};
use types::routing_config::{LEVEL_MAX, Pool};

use super::{conversation, max_bytes, max_entries, name, name_or_empty, request_id};
use crate::requests::errors::field_invalid;
use crate::requests::limits;

/// Validates the fields that every supervisor action has: request ID, supervisor and reason.
fn common_fields(id: &str, supervisor: &str, reason: &str) -> Result<(), Refusal> {
    request_id(id)?;
    name("supervisor", supervisor)?;
    audit_reason(reason)
}

/// Validates the reason that is recorded with an action for auditing. It must not be blank.
pub fn audit_reason(reason: &str) -> Result<(), Refusal> {
    max_bytes("reason", reason, limits::CLOSE_REASON_BYTES_MAX)?;
    if types::text::is_blank(reason) {
        return Err(field_invalid("reason", IdError::Empty));
    }
    Ok(())
}

/// Validates a request to end a conversation and returns the conversation ID.
pub fn end(request: &EndConversationRequest) -> Result<ConversationId, Refusal> {
    common_fields(&request.request_id, &request.supervisor, &request.reason)?;
    conversation(&request.conversation_id)
}

/// Validates a request to transfer a conversation and returns the conversation ID.
pub fn transfer(
    request: &SupervisorServiceTransferConversationRequest,
) -> Result<ConversationId, Refusal> {
    use supervisor_service_transfer_conversation_request::Target;
    common_fields(&request.request_id, &request.supervisor, &request.reason)?;
    match &request.target {
        Some(Target::ToAgent(agent)) => name("to_agent", agent)?,
        Some(Target::ToSite(site)) => name("to_site", site)?,
        Some(Target::ToQueue(queue)) => name("to_queue", queue)?,
        None => return Err(field_invalid("target", IdError::Empty)),
    }
    conversation(&request.conversation_id)
}

/// Validates a whisper and returns the conversation ID.
pub fn message(conversation_id: &str, id: &str, text: &str) -> Result<ConversationId, Refusal> {
    request_id(id)?;
    super::text(text)?;
    conversation(conversation_id)
}

/// Validates a request to take a conversation over and returns the conversation ID.
pub fn take_over(request: &TakeOverRequest) -> Result<ConversationId, Refusal> {
    request_id(&request.request_id)?;
    audit_reason(&request.reason)?;
    conversation(&request.conversation_id)
}

/// Validates a request to requeue an assigned conversation and returns the conversation ID.
pub fn requeue(request: &RequeueConversationRequest) -> Result<ConversationId, Refusal> {
    common_fields(&request.request_id, &request.supervisor, &request.reason)?;
    conversation(&request.conversation_id)
}

/// Validates a request to assign a waiting conversation to an agent and returns the conversation
/// ID.
pub fn assign(request: &AssignConversationRequest) -> Result<ConversationId, Refusal> {
    common_fields(&request.request_id, &request.supervisor, &request.reason)?;
    name("agent", &request.agent)?;
    conversation(&request.conversation_id)
}

/// Validates a request to release a conversation that was quarantined (withheld from agents after
/// it triggered a bug), and returns the conversation ID.
pub fn unquarantine(request: &UnquarantineConversationRequest) -> Result<ConversationId, Refusal> {
    common_fields(&request.request_id, &request.supervisor, &request.reason)?;
    conversation(&request.conversation_id)
}

/// Validates a request to set an agent's status.
pub fn set_agent_status(request: &SetAgentStatusRequest) -> Result<(), Refusal> {
    name("agent", &request.agent)?;
    let intent = request.status.as_ref();
    let intent = intent.ok_or_else(|| field_invalid("status", IdError::Empty))?;
    max_bytes("status.reason", &intent.reason, limits::SHORT_BYTES_MAX)?;
    common_fields(&request.request_id, &request.supervisor, &request.reason)
}

/// Validates a request to sign an agent out.
pub fn sign_out_agent(request: &SignOutAgentRequest) -> Result<(), Refusal> {
    name("agent", &request.agent)?;
    common_fields(&request.request_id, &request.supervisor, &request.reason)
}

/// Validates a request to change an agent's team, pool or skills.
pub fn reassign_agent(request: &ReassignAgentRequest) -> Result<(), Refusal> {
    name("agent", &request.agent)?;
    name_or_empty("team", &request.team)?;
    pool(&request.pool)?;
    max_entries("skills", request.skills.len(), ASSIGNMENT_SKILLS_MAX)?;
    for (skill, level) in &request.skills {
        name("skills", skill)?;
        if *level > u32::from(LEVEL_MAX.0) {
            let problem = format!("must not have a level above {}", LEVEL_MAX.0);
            return Err(field_invalid("skills", problem));
        }
    }
    common_fields(&request.request_id, &request.supervisor, &request.reason)
}

/// Parses the name of a workforce pool, such as `frontline`. Returns `None` if the name is empty.
pub fn pool(word: &str) -> Result<Option<Pool>, Refusal> {
    match Pool::from_name(word) {
        None if !word.is_empty() => {
            let known = Pool::NAMES.map(|(word, _)| word).join(", ");
            Err(field_invalid("pool", format!("must be one of {known}")))
        }
        pool => Ok(pool),
    }
}

/// Validates a request to pause a queue.
pub fn pause(request: &PauseQueueRequest) -> Result<(), Refusal> {
    name("queue", &request.queue)?;
    common_fields(&request.request_id, &request.supervisor, &request.reason)
}

/// Validates a request to resume a paused queue.
pub fn resume(request: &ResumeQueueRequest) -> Result<(), Refusal> {
    name("queue", &request.queue)?;
    common_fields(&request.request_id, &request.supervisor, &request.reason)
}
