//! Stateless validation of agent actions, whether sent on a stream or as unary calls.
//!
//! An action that passes has a well-formed offer or conversation ID. Its agent and session are
//! checked later, in `edge::agent_stream` and `leader`.

use proto_api::v1::agent_session_request::Request;
use proto_api::v1::{AgentStatus, LogInRequest, Refusal};
use types::ids::CellId;

use super::{
    conversation, max_bytes, message, name, name_or_empty, offer, request_id, required, text,
};
use crate::requests::errors::field_invalid;
use crate::requests::limits;

/// The fields that all kinds of agent action have in common.
#[derive(Debug, Default)]
pub struct ActionFields<'a> {
    /// The idempotency key, or empty if this kind of action has none.
    pub request_id: &'a str,
    /// The agent named in the action.
    pub agent: &'a str,
    /// The session named in the action, or 0 if there is none.
    pub session: u64,
    /// The conversation ID, or empty if this kind of action has none.
    pub conversation_id: &'a str,
    /// The offer ID, or empty if this kind of action has none.
    pub offer_id: &'a str,
    /// The text that the agent wrote. It is returned with a refusal so that it is not lost.
    pub draft: &'a str,
}

/// Extracts the common fields from an agent action.
pub fn action_fields(request: &Request) -> ActionFields<'_> {
    macro_rules! of {
        ($action:expr, agent $(, $field:ident)*) => {
            ActionFields { agent: &$action.agent, session: $action.session, $($field: &$action.$field,)* ..ActionFields::default() }
        };
    }
    match request {
        Request::Hello(action) => of!(action, agent, request_id),
        Request::Heartbeat(action) => of!(action, agent),
        Request::AckOffer(action) => of!(action, agent, offer_id),
        Request::Accept(action) => of!(action, agent, request_id, offer_id),
        Request::Decline(action) => of!(action, agent, request_id, offer_id),
        Request::Reply(action) => {
            ActionFields { draft: &action.text, ..of!(action, agent, request_id, conversation_id) }
        }
        Request::Note(action) => {
            ActionFields { draft: &action.text, ..of!(action, agent, request_id, conversation_id) }
        }
        Request::Indicator(action) => of!(action, agent, conversation_id),
        Request::Hold(action) => of!(action, agent, request_id, conversation_id),
        Request::Resume(action) => of!(action, agent, request_id, conversation_id),
        Request::Transfer(action) => {
            ActionFields { draft: &action.note, ..of!(action, agent, request_id, conversation_id) }
        }
        Request::Close(action) => of!(action, agent, request_id, conversation_id),
        Request::FinishWrapUp(action) => of!(action, agent, request_id, conversation_id),
        Request::SetStatus(action) => of!(action, agent, request_id),
        Request::SetNextStatus(action) => of!(action, agent, request_id),
        Request::LogOut(action) => of!(action, agent, request_id),
    }
}

/// Returns the cell that handles an action: the cell of its conversation or offer. Returns `None`
/// if the action has neither and goes to the agent's home cell.
pub fn target_cell(request: &Request) -> Option<CellId> {
    let fields = action_fields(request);
    let of_conversation = conversation(fields.conversation_id).map(|id| id.cell);
    of_conversation.or_else(|_| offer(fields.offer_id).map(|id| id.cell)).ok()
}

/// Validates an agent action on a stream. The `agent` and `session` fields may be omitted, but a
/// login needs `agent`.
pub fn action(request: &Request) -> Result<(), Refusal> {
    action_content(request)?;
    let owner_epoch = match request {
        Request::Accept(action) => action.owner_epoch,
        Request::Reply(action) => action.owner_epoch,
        Request::Hold(action) => action.owner_epoch,
        Request::Resume(action) => action.owner_epoch,
        Request::Transfer(action) => action.owner_epoch,
        Request::Close(action) => action.owner_epoch,
        _ => return Ok(()),
    };
    required("owner_epoch", owner_epoch)
}

/// Validates an agent action in a unary call, which must name its agent and session. A reply and a
/// close may omit the session, because the owner epoch also fences them.
pub fn unary_action(request: &Request) -> Result<(), Refusal> {
    action(request)?;
    let fields = action_fields(request);
    if fields.agent.is_empty() {
        return Err(field_invalid("agent", "is required"));
    }
    match request {
        Request::Hello(_)
        | Request::Reply(_)
        | Request::Hold(_)
        | Request::Resume(_)
        | Request::Close(_) => Ok(()),
        _ => required("session", fields.session),
    }
}

fn action_content(request: &Request) -> Result<(), Refusal> {
    let fields = action_fields(request);
    if !matches!(request, Request::Heartbeat(_) | Request::AckOffer(_) | Request::Indicator(_)) {
        request_id(fields.request_id)?;
    }
    name_or_empty("agent", fields.agent)?;
    match request {
        Request::Hello(action) => log_in(action),
        Request::Heartbeat(_) => Ok(()),
        Request::AckOffer(_) | Request::Accept(_) => offer(fields.offer_id).map(drop),
        Request::Decline(action) => {
            offer(&action.offer_id)?;
            max_bytes("reason", &action.reason, limits::SHORT_BYTES_MAX)
        }
        Request::Reply(action) => {
            conversation(fields.conversation_id)?;
            message(&action.text, &action.attachments)
        }
        Request::Note(_) => {
            conversation(fields.conversation_id)?;
            text(fields.draft)
        }
        Request::Indicator(_)
        | Request::Hold(_)
        | Request::Resume(_)
        | Request::FinishWrapUp(_) => conversation(fields.conversation_id).map(drop),
        Request::Transfer(action) => transfer(action),
        Request::Close(action) => {
            conversation(&action.conversation_id)?;
            max_bytes("reason", &action.reason, limits::CLOSE_REASON_BYTES_MAX)
        }
        Request::SetStatus(action) => match &action.status {
            Some(intent) => agent_status(intent),
            None => Err(field_invalid("status", "is required")),
        },
        Request::SetNextStatus(action) => action.status.as_ref().map_or(Ok(()), agent_status),
        Request::LogOut(action) => name_or_empty("device_id", &action.device_id),
    }
}

fn log_in(action: &LogInRequest) -> Result<(), Refusal> {
    name("agent", &action.agent)?;
    name("device_id", &action.device_id)?;
    action.status.as_ref().map_or(Ok(()), agent_status)
}

fn transfer(action: &proto_api::v1::TransferConversationRequest) -> Result<(), Refusal> {
    use proto_api::v1::transfer_conversation_request::Target;
    conversation(&action.conversation_id)?;
    super::text_or_empty(&action.note)?;
    match &action.target {
        Some(Target::ToAgent(agent)) => name("to_agent", agent),
        Some(Target::ToSite(site)) => name("to_site", site),
        Some(Target::ToQueue(queue)) => name("to_queue", queue),
        None => Err(field_invalid("target", "is required: set to_agent, to_queue or to_site")),
    }
}

fn agent_status(intent: &AgentStatus) -> Result<(), Refusal> {
    max_bytes("reason", &intent.reason, limits::SHORT_BYTES_MAX)
}
