//! Edge handling of a customer's conversation stream.
//!
//! A refused request does not end the stream. The cursor is the sequence number of the last item
//! delivered to the client. `stream` moves the messages and `leader` handles them.

use ports::requests::errors::{field_invalid, refusal, stream_protocol};
use ports::requests::validate;
use prost::Message as _;
use proto_api::v1::stream_conversation_request::Request;
use proto_api::v1::stream_conversation_response::Response;
use proto_api::v1::{
    ConversationStreamRefusal, ErrorReason, Interrupted, Refusal, SendIndicatorRequest,
    SendRequest, StreamConversationRequest, StreamConversationResponse, StreamEnded,
};
use proto_internal::raft::v1::{
    ForwardStreamRequest, forward_stream_request, forward_stream_response,
};

use super::Edge;
use super::stream::{EndKind, InboundVerdict, StreamKind};
use crate::server::WriteBudget;

/// The edge's state for a customer stream.
#[derive(Default)]
pub(crate) struct CustomerStreamKind {
    cursor: u64,
}

/// The parameters from the stream's `begin` message.
pub(crate) struct CustomerStreamParams {
    conversation_id: String,
    cursor: u64,
    observe: bool,
}

impl StreamKind for CustomerStreamKind {
    const PATH: &'static str = "/antiphon.api.v1.ConversationService/StreamConversation";
    type Up = StreamConversationRequest;
    type Down = StreamConversationResponse;
    type Params = CustomerStreamParams;

    fn begin(
        edge: &Edge,
        first: StreamConversationRequest,
        _principal: Option<&proto_api::v1::Principal>,
    ) -> Result<(CustomerStreamParams, ForwardStreamRequest), Refusal> {
        let Some(Request::Start(begin)) = &first.request else {
            return Err(stream_protocol("the first message on this stream must be `begin`"));
        };
        let conversation = validate::conversation(&begin.conversation_id)?;
        let params = CustomerStreamParams {
            conversation_id: begin.conversation_id.clone(),
            cursor: begin.cursor,
            observe: begin.observe,
        };
        let first = ForwardStreamRequest {
            group: conversation.cell.0,
            site: edge.cluster().site(),
            request: Some(forward_stream_request::Request::Conversation(first)),
            ..ForwardStreamRequest::default()
        };
        Ok((params, first))
    }

    fn on_request(
        params: &CustomerStreamParams,
        message: StreamConversationRequest,
    ) -> InboundVerdict<StreamConversationResponse> {
        match &message.request {
            None => InboundVerdict::Violation(stream_protocol(
                "the stream message has no request; set a message to send or an indicator",
            )),
            Some(Request::Start(_)) => InboundVerdict::Violation(stream_protocol(
                "`begin` must be sent only once, as the first message on the stream",
            )),
            Some(Request::Send(send)) => match validate_send(params, send) {
                Ok(()) => {
                    InboundVerdict::Forward(forward_stream_request::Request::Conversation(message))
                }
                Err(refusal) => InboundVerdict::Refuse(refused(&send.request_id, refusal)),
            },
            Some(Request::Indicator(mark)) => match validate_indicator(params, mark) {
                Ok(()) => {
                    InboundVerdict::Forward(forward_stream_request::Request::Conversation(message))
                }
                Err(refusal) => InboundVerdict::Refuse(refused("", refusal)),
            },
        }
    }

    fn charge(
        budget: &WriteBudget,
        message: &StreamConversationRequest,
    ) -> Option<StreamConversationResponse> {
        let Some(Request::Send(send)) = &message.request else {
            return None;
        };
        let refusal = budget.charge(send.encoded_len(), true).err()?;
        Some(refused(&send.request_id, refusal))
    }

    fn on_response(
        &mut self,
        edge: &Edge,
        message: forward_stream_response::Response,
    ) -> Option<StreamConversationResponse> {
        let forward_stream_response::Response::Conversation(mut message) = message else {
            return None;
        };
        match &mut message.response {
            Some(Response::Welcome(welcome)) => welcome.endpoints = edge.cluster().endpoints(),
            Some(Response::Item(item)) => self.cursor = self.cursor.max(item.sequence),
            Some(Response::Ended(ended)) => {
                ended.endpoints = edge.cluster().endpoints();
                ended.cursor = self.cursor.max(ended.cursor);
            }
            _ => {}
        }
        Some(message)
    }

    fn on_local_response(
        &mut self,
        message: StreamConversationResponse,
    ) -> StreamConversationResponse {
        message
    }

    fn interrupted(since_ms: u64) -> StreamConversationResponse {
        response(Response::Interrupted(Interrupted { since_ms }))
    }

    fn ended(ended: StreamEnded) -> StreamConversationResponse {
        response(Response::Ended(ended))
    }

    fn end_kind(message: &StreamConversationResponse) -> Option<EndKind> {
        match &message.response {
            Some(Response::Ended(ended)) => Some(EndKind::classify(ended)),
            _ => None,
        }
    }

    fn first_cursor(params: &CustomerStreamParams) -> u64 {
        params.cursor
    }

    fn set_cursor(&mut self, cursor: u64) {
        self.cursor = cursor;
    }

    fn cursor(&self) -> u64 {
        self.cursor
    }
}

fn validate_send(params: &CustomerStreamParams, send: &SendRequest) -> Result<(), Refusal> {
    check_same_conversation(params, &send.conversation_id)?;
    check_writable(params)?;
    validate::send(send)
}

fn validate_indicator(
    params: &CustomerStreamParams,
    mark: &SendIndicatorRequest,
) -> Result<(), Refusal> {
    check_same_conversation(params, &mark.conversation_id)?;
    check_writable(params)
}

fn check_same_conversation(params: &CustomerStreamParams, named: &str) -> Result<(), Refusal> {
    if named.is_empty() || named == params.conversation_id {
        return Ok(());
    }
    Err(field_invalid(
        "conversation_id",
        format!("must be empty or match the stream's conversation, {}", params.conversation_id),
    ))
}

fn check_writable(params: &CustomerStreamParams) -> Result<(), Refusal> {
    if params.observe {
        Err(refusal(
            ErrorReason::StreamProtocol,
            "this stream is read-only because it was opened with `observe`; open one without it to send",
        ))
    } else {
        Ok(())
    }
}

fn refused(request_id: &str, refusal: Refusal) -> StreamConversationResponse {
    response(Response::Refused(ConversationStreamRefusal {
        request_id: request_id.to_owned(),
        refusal: Some(refusal),
    }))
}

fn response(response: Response) -> StreamConversationResponse {
    StreamConversationResponse { response: Some(response) }
}
