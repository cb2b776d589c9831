//! The edge implementation of `AgentService`.
//!
//! A unary call is forwarded as the equivalent stream action to the cell that handles it. The
//! handlers are in `leader`.

use grpc::api::v1::agent_service_server::AgentService;
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::*;
use proto_internal::raft::v1::AgentActionResponse;
use requests::errors::{field_invalid, internal, status};
use requests::metrics::trace_parent;
use requests::validate;
use tonic::{Request, Response, Status, Streaming};

use super::Edge;
use super::agent_stream::AgentStreamKind;
use super::calls::{ask, call_options};
use super::stream::{self, Responses};
use crate::grpc_web::inbound_stream;

/// Implements `AgentService` on one node.
#[derive(Clone)]
pub struct AgentApi(pub Edge);

impl AgentApi {
    /// Validates a unary action and forwards it to the leader of its cell.
    async fn forward_action<T>(
        &self,
        request: Request<T>,
        act: fn(T) -> Action,
    ) -> Result<AgentActionResponse, Status> {
        let options = call_options(request.metadata());
        let act = act(request.into_inner());
        let group = self.target_group(&act).map_err(status)?;
        ask!(
            self.0,
            group,
            options,
            AgentAction(AgentSessionRequest { request: Some(act) })
        )
    }

    /// Forwards a unary action and returns its `ActionDone` result.
    async fn perform<T>(
        &self,
        request: Request<T>,
        act: fn(T) -> Action,
    ) -> Result<ActionDone, Status> {
        let answer = self.forward_action(request, act).await?;
        answer
            .done
            .ok_or_else(|| status(internal("the leader's response has no action result")))
    }

    /// Validates an action and returns the Raft group that handles it: the cell of its conversation
    /// or offer, or else the agent's home cell.
    fn target_group(&self, act: &Action) -> Result<u32, Refusal> {
        validate::action(act)?;
        let fields = validate::action_fields(act);
        if fields.agent.is_empty() {
            return Err(field_invalid("agent", "is required"));
        }
        let target_group = validate::target_cell(act);
        Ok(target_group
            .unwrap_or_else(|| self.0.locator().cell_for_agent(fields.agent))
            .0)
    }
}

/// The result of a unary RPC.
type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl AgentService for AgentApi {
    type AgentSessionStream = Responses<AgentSessionResponse>;

    async fn agent_session(
        &self,
        request: Request<Streaming<AgentSessionRequest>>,
    ) -> RpcResult<Self::AgentSessionStream> {
        let asked = trace_parent(request.metadata().as_ref());
        stream::start::<AgentStreamKind>(&self.0, inbound_stream(request), asked).map(Response::new)
    }

    async fn log_in(&self, request: Request<LogInRequest>) -> RpcResult<LogInResponse> {
        let answer = self.forward_action(request, Action::Hello).await?;
        let logged_in = answer
            .log_in
            .ok_or_else(|| status(internal("the leader's response to a login has no session")))?;
        Ok(Response::new(logged_in))
    }

    async fn log_out(&self, request: Request<LogOutRequest>) -> RpcResult<LogOutResponse> {
        self.perform(request, Action::LogOut)
            .await
            .map(|_| Response::new(LogOutResponse {}))
    }

    async fn heartbeat(&self, request: Request<HeartbeatRequest>) -> RpcResult<HeartbeatResponse> {
        self.perform(request, Action::Heartbeat)
            .await
            .map(|_| Response::new(HeartbeatResponse {}))
    }

    async fn ack_offer(&self, request: Request<AckOfferRequest>) -> RpcResult<AckOfferResponse> {
        self.perform(request, Action::AckOffer)
            .await
            .map(|_| Response::new(AckOfferResponse {}))
    }

    async fn accept_offer(
        &self,
        request: Request<AcceptOfferRequest>,
    ) -> RpcResult<AcceptOfferResponse> {
        let ActionDone {
            conversation_id,
            owner_epoch,
            ..
        } = self.perform(request, Action::Accept).await?;
        Ok(Response::new(AcceptOfferResponse {
            conversation_id,
            owner_epoch,
        }))
    }

    async fn decline_offer(
        &self,
        request: Request<DeclineOfferRequest>,
    ) -> RpcResult<DeclineOfferResponse> {
        self.perform(request, Action::Decline)
            .await
            .map(|_| Response::new(DeclineOfferResponse {}))
    }

    async fn reply(&self, request: Request<ReplyRequest>) -> RpcResult<ReplyResponse> {
        let ActionDone { sequence, .. } = self.perform(request, Action::Reply).await?;
        Ok(Response::new(ReplyResponse { sequence }))
    }

    async fn add_note(&self, request: Request<AddNoteRequest>) -> RpcResult<AddNoteResponse> {
        self.perform(request, Action::Note)
            .await
            .map(|_| Response::new(AddNoteResponse {}))
    }

    async fn send_indicator(
        &self,
        request: Request<AgentServiceSendIndicatorRequest>,
    ) -> RpcResult<AgentServiceSendIndicatorResponse> {
        self.perform(request, Action::Indicator)
            .await
            .map(|_| Response::new(AgentServiceSendIndicatorResponse {}))
    }

    async fn hold_conversation(
        &self,
        request: Request<HoldConversationRequest>,
    ) -> RpcResult<HoldConversationResponse> {
        self.perform(request, Action::Hold)
            .await
            .map(|_| Response::new(HoldConversationResponse {}))
    }

    async fn resume_conversation(
        &self,
        request: Request<ResumeConversationRequest>,
    ) -> RpcResult<ResumeConversationResponse> {
        let ActionDone { owner_epoch, .. } = self.perform(request, Action::Resume).await?;
        Ok(Response::new(ResumeConversationResponse { owner_epoch }))
    }

    async fn transfer_conversation(
        &self,
        request: Request<TransferConversationRequest>,
    ) -> RpcResult<TransferConversationResponse> {
        self.perform(request, Action::Transfer)
            .await
            .map(|_| Response::new(TransferConversationResponse {}))
    }

    async fn close_conversation(
        &self,
        request: Request<CloseConversationRequest>,
    ) -> RpcResult<CloseConversationResponse> {
        self.perform(request, Action::Close)
            .await
            .map(|_| Response::new(CloseConversationResponse {}))
    }

    async fn finish_wrap_up(
        &self,
        request: Request<FinishWrapUpRequest>,
    ) -> RpcResult<FinishWrapUpResponse> {
        self.perform(request, Action::FinishWrapUp)
            .await
            .map(|_| Response::new(FinishWrapUpResponse {}))
    }

    async fn set_status(&self, request: Request<SetStatusRequest>) -> RpcResult<SetStatusResponse> {
        self.perform(request, Action::SetStatus)
            .await
            .map(|_| Response::new(SetStatusResponse {}))
    }

    async fn set_next_status(
        &self,
        request: Request<SetNextStatusRequest>,
    ) -> RpcResult<SetNextStatusResponse> {
        self.perform(request, Action::SetNextStatus)
            .await
            .map(|_| Response::new(SetNextStatusResponse {}))
    }

    async fn list_earlier_conversations(
        &self,
        request: Request<ListEarlierConversationsRequest>,
    ) -> RpcResult<ListEarlierConversationsResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        ask!(self.0, conversation.cell.0, options, ListEarlier(request)).map(Response::new)
    }
}
