//! The edge implementation of `ConversationService`.
//!
//! Each call is validated and then forwarded to the conversation's cell. The handlers are in
//! `leader`.

use grpc::api::v1::conversation_service_server::ConversationService;
use proto_api::v1::{
    CloseRequest, CloseResponse, GetTranscriptRequest, GetTranscriptResponse, OpenRequest,
    OpenResponse, RateRequest, RateResponse, SendIndicatorRequest, SendIndicatorResponse,
    SendRequest, SendResponse, StreamConversationRequest, StreamConversationResponse,
};
use requests::errors::status;
use requests::metrics::trace_parent;
use requests::validate;
use tonic::{Request, Response, Status, Streaming};

use super::Edge;
use super::calls::{ask, call_options};
use super::customer_stream::CustomerStreamKind;
use super::stream::{self, Responses};
use crate::grpc_web::inbound_stream;

/// Implements `ConversationService` on one node.
#[derive(Clone)]
pub struct ConversationApi(pub Edge);

#[tonic::async_trait]
impl ConversationService for ConversationApi {
    async fn open(&self, request: Request<OpenRequest>) -> Result<Response<OpenResponse>, Status> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::open(&request).map_err(status)?;
        let cell = self
            .0
            .locator()
            .cell_for_customer(&request.account, &request.customer)
            .map_err(status)?;
        let mut opened = ask!(self.0, cell.0, options, Open(request))?;
        opened.endpoints = self.0.cluster().endpoints();
        Ok(Response::new(opened))
    }

    async fn send(&self, request: Request<SendRequest>) -> Result<Response<SendResponse>, Status> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        validate::send(&request).map_err(status)?;
        ask!(self.0, conversation.cell.0, options, Send(request)).map(Response::new)
    }

    type StreamConversationStream = Responses<StreamConversationResponse>;

    async fn stream_conversation(
        &self,
        request: Request<Streaming<StreamConversationRequest>>,
    ) -> Result<Response<Self::StreamConversationStream>, Status> {
        let asked = trace_parent(request.metadata().as_ref());
        stream::start::<CustomerStreamKind>(&self.0, inbound_stream(request), asked)
            .map(Response::new)
    }

    async fn send_indicator(
        &self,
        request: Request<SendIndicatorRequest>,
    ) -> Result<Response<SendIndicatorResponse>, Status> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        ask!(self.0, conversation.cell.0, options, Indicator(request)).map(Response::new)
    }

    async fn get_transcript(
        &self,
        request: Request<GetTranscriptRequest>,
    ) -> Result<Response<GetTranscriptResponse>, Status> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        ask!(self.0, conversation.cell.0, options, GetTranscript(request)).map(Response::new)
    }

    async fn close(
        &self,
        request: Request<CloseRequest>,
    ) -> Result<Response<CloseResponse>, Status> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        validate::close(&request).map_err(status)?;
        ask!(self.0, conversation.cell.0, options, Close(request)).map(Response::new)
    }

    async fn rate(&self, request: Request<RateRequest>) -> Result<Response<RateResponse>, Status> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        validate::rate(&request).map_err(status)?;
        ask!(self.0, conversation.cell.0, options, Rate(request)).map(Response::new)
    }
}
