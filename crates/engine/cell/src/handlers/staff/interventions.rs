//! Whisper, barge and take-over: the ways to step into another agent's conversation.
//!
//! Each is an ordinary ACD command (a note, a message and a direct transfer), whose author comes
//! from the caller's credential.

use acd::command::reply::CommandResult;
use acd::command::{Actor, AgentTarget, Command, Note, Send, Transfer, TransferTarget};
use ports::requests::errors::{field_invalid, internal, permission_denied};
use ports::requests::methods::{Handlers, Target};
use ports::requests::validate;
use proto_api::v1::{
    BargeRequest, BargeResponse, Principal, Refusal, Role, TakeOverRequest, TakeOverResponse,
    WhisperRequest, WhisperResponse,
};
use proto_internal::raft::v1::ForwardCall;
use types::ids::{AgentId, Body, ConversationId, OwnerEpoch, Session, StaffId};

use super::access::actor_name;
use super::direct_transfer::ActionFailure;
use crate::handlers::{LeaderHandler, convert};

/// Declares the three methods.
pub(crate) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.routed::<WhisperRequest>(
        |request| validate_whisper(request).map(Target::from),
        |leader, request, call| Box::pin(leader.whisper(request, call)),
    );
    handlers.routed::<BargeRequest>(
        |request| validate_barge(request).map(Target::from),
        |leader, request, call| Box::pin(leader.barge(request, call)),
    );
    handlers.routed::<TakeOverRequest>(
        |request| validate::supervisor::take_over(request).map(Target::from),
        |leader, request, call| Box::pin(leader.take_over(request, call)),
    );
}

fn validate_whisper(request: &WhisperRequest) -> Result<ConversationId, Refusal> {
    validate::supervisor::message(&request.conversation_id, &request.request_id, &request.text)
}

fn validate_barge(request: &BargeRequest) -> Result<ConversationId, Refusal> {
    validate::request_id(&request.request_id)?;
    validate::message(&request.text, &request.attachments)?;
    validate::conversation(&request.conversation_id)
}

pub(super) fn caller(call: &ForwardCall) -> Result<&Principal, Refusal> {
    let principal = call.principal.as_deref();
    principal.ok_or_else(|| permission_denied("this method needs a user or an API key"))
}

fn as_supervisor(principal: &Principal) -> Result<Actor, Refusal> {
    let supervisor = StaffId::new(&actor_name(principal));
    let supervisor = supervisor.map_err(|error| field_invalid("supervisor", error))?;
    Ok(Actor::Supervisor { supervisor })
}

impl LeaderHandler {
    async fn whisper(
        &self,
        request: &WhisperRequest,
        call: &ForwardCall,
    ) -> Result<WhisperResponse, Refusal> {
        let principal = caller(call)?;
        let author = self.as_colleague(principal);
        let note = Note {
            conversation: validate_whisper(request)?,
            request_id: validate::parse_request_id(&request.request_id)?,
            author: author.map_or_else(|| as_supervisor(principal), Ok)?,
            body: Body::plaintext(&request.text),
        };
        // The credential vouches for the author, so their own cell need not confirm a session.
        let done = self.propose(Command::Note(note)).await;
        done.map_err(ActionFailure::into_refusal)?;
        Ok(WhisperResponse {})
    }

    /// Returns the agent of a caller with the agent role, as the author of a note. The ACD checks
    /// no owner epoch for a note, and a session only if the agent is signed in to this cell.
    fn as_colleague(&self, principal: &Principal) -> Option<Actor> {
        if principal.role() != Role::Agent {
            return None;
        }
        let agent = AgentId::new(&principal.agent).ok()?;
        let view = self.handle.view();
        let session = view.with(|cell, _| cell.state().agent(&agent).map(|found| found.session))?;
        Some(Actor::Agent {
            agent,
            session: session.unwrap_or(Session(0)),
            owner_epoch: OwnerEpoch(0),
        })
    }

    async fn barge(
        &self,
        request: &BargeRequest,
        call: &ForwardCall,
    ) -> Result<BargeResponse, Refusal> {
        let conversation = validate_barge(request)?;
        let mut files = request.attachments.clone();
        self.describe_files(call.principal.as_deref(), &request.conversation_id, &mut files)
            .await?;
        let send = Send {
            conversation,
            request_id: validate::parse_request_id(&request.request_id)?,
            author: as_supervisor(caller(call)?)?,
            body: convert::message_body(&request.text, &files),
            sent_ms: 0,
            instance: None,
        };
        match self.execute(Command::Send(send)).await? {
            CommandResult::Sent(sent) => Ok(BargeResponse { sequence: sent.sequence.0 }),
            _ => Err(internal("sending a message produced an unexpected result type")),
        }
    }

    async fn take_over(
        &self,
        request: &TakeOverRequest,
        call: &ForwardCall,
    ) -> Result<TakeOverResponse, Refusal> {
        let conversation = validate::supervisor::take_over(request)?;
        let principal = caller(call)?;
        if principal.agent.is_empty() {
            return Err(permission_denied(
                "your account does not work as an agent; ask an admin to give it one",
            ));
        }
        let own = AgentTarget {
            take_over: true,
            ..AgentTarget::new(convert::agent_name(&principal.agent)?, false)
        };
        let transfer = Transfer {
            conversation,
            request_id: validate::parse_request_id(&request.request_id)?,
            by: as_supervisor(principal)?,
            target: TransferTarget::Agent(own),
            note: Some(Body::plaintext(&request.reason)),
        };
        self.commit(Command::Transfer(transfer)).await?;
        Ok(TakeOverResponse {})
    }
}
