//! The parts of `AgentService` that run on the edge.
//!
//! A unary action is forwarded as the equivalent stream action to the cell that handles it. The
//! leader's handlers are in `cell::handlers`.

mod delivered;
mod explain;
mod fan_in;
mod identity;
pub(crate) mod session_stream;

use cell::handlers::acts_as_self;
use ports::requests::errors::internal;
use ports::requests::methods::Handlers;
use ports::requests::metrics::trace_parent;
use ports::requests::validate;
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::*;
use proto_internal::raft::v1::{AgentActionRequest, AgentActionResponse, ForwardCall};
use tonic::{Request, Status, Streaming};

use self::session_stream::AgentStreamKind;
use super::Edge;
use super::stream::{self, Responses};
use crate::grpc_web::inbound_stream;

pub(super) fn declare(handlers: &mut Handlers<Edge>) {
    /// Declares `Action(Request) -> Response { fields } with object`. The fields are copied from
    /// `ActionDone`, and the object from `AgentActionResponse`.
    macro_rules! actions {
        ($(
            $action:ident($request:ty) -> $response:ident { $($field:ident),* } $(with $object:ident)?;
        )*) => {$(
            handlers.add::<$request>(|edge, request, call| Box::pin(async move {
                let action = Action::$action(request.clone());
                let AgentActionResponse { done, $($object,)? .. } =
                    edge.forward_action(action, call).await?;
                let ActionDone { $($field,)* .. } =
                    done.ok_or_else(|| internal("the leader's response has no action result"))?;
                Ok($response { $($field,)* $($object)? })
            }));
        )*};
    }
    actions! {
        LogOut(LogOutRequest) -> LogOutResponse {};
        Heartbeat(HeartbeatRequest) -> HeartbeatResponse {};
        AckOffer(AckOfferRequest) -> AckOfferResponse {};
        Accept(AcceptOfferRequest)
            -> AcceptOfferResponse { conversation_id, owner_epoch } with conversation;
        Decline(DeclineOfferRequest) -> DeclineOfferResponse {};
        Reply(ReplyRequest) -> ReplyResponse { sequence };
        Note(AddNoteRequest) -> AddNoteResponse {} with note;
        Indicator(AgentServiceSendIndicatorRequest) -> AgentServiceSendIndicatorResponse {};
        Hold(HoldConversationRequest) -> HoldConversationResponse {} with conversation;
        Resume(ResumeConversationRequest)
            -> ResumeConversationResponse { owner_epoch } with conversation;
        Transfer(TransferConversationRequest) -> TransferConversationResponse {} with conversation;
        Close(CloseConversationRequest) -> CloseConversationResponse {} with conversation;
        FinishWrapUp(FinishWrapUpRequest) -> FinishWrapUpResponse {} with conversation;
        SetStatus(SetStatusRequest) -> SetStatusResponse {} with agent;
        SetNextStatus(SetNextStatusRequest) -> SetNextStatusResponse {} with agent;
    }
    handlers.add::<LogInRequest>(|edge, request, call| Box::pin(edge.log_in(request, call)));
    handlers
        .add::<PickConversationRequest>(|edge, request, call| Box::pin(edge.pick(request, call)));
}

impl Edge {
    /// Starts an agent's session stream.
    pub(crate) fn agent_session(
        &self,
        request: Request<Streaming<AgentSessionRequest>>,
    ) -> Result<Responses<AgentSessionResponse>, Status> {
        let trace = trace_parent(request.metadata().as_ref());
        let caller = stream::caller_of(&request);
        stream::start::<AgentStreamKind>(self, inbound_stream(request), trace, caller)
    }

    async fn log_in(
        &self,
        request: &LogInRequest,
        call: &ForwardCall,
    ) -> Result<LogInResponse, Refusal> {
        let action = Action::Hello(request.clone());
        let session = self.forward_action(action, call).await?.log_in;
        session.ok_or_else(|| internal("the leader's response to a login has no session"))
    }

    /// Forwards a pick to the cell of its conversation.
    async fn pick(
        &self,
        request: &PickConversationRequest,
        call: &ForwardCall,
    ) -> Result<PickConversationResponse, Refusal> {
        let principal = call.principal.as_deref();
        let mut request = request.clone();
        identity::bind_name(principal, &mut request.agent)?;
        let cell = cell::handlers::convert::pick(&request)?.conversation.cell;
        let mut result = self.forward(cell.0, &request, call).await;
        if let (Err(refused), true) = (&mut result, acts_as_self(principal)) {
            identity::conceal(refused);
        }
        result
    }

    /// Validates an action and forwards it to the cell of its conversation or offer, or else to the
    /// agent's home cell.
    async fn forward_action(
        &self,
        mut action: Action,
        call: &ForwardCall,
    ) -> Result<AgentActionResponse, Refusal> {
        let principal = call.principal.as_deref();
        identity::bind(principal, &mut action)?;
        validate::unary_action(&action)?;
        let agent = validate::action_fields(&action).agent;
        let cell =
            validate::target_cell(&action).unwrap_or_else(|| self.locator().cell_for_agent(agent));
        let action = Some(AgentSessionRequest { request: Some(action) });
        let request = AgentActionRequest { action };
        let mut result = self.forward(cell.0, &request, call).await;
        if let (Err(refused), true) = (&mut result, acts_as_self(principal)) {
            identity::conceal(refused);
        }
        result
    }
}
