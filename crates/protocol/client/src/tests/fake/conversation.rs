//! The fake's conversation service.
//!
//! It streams the items after the cursor, with any faults that the test injected. Connections are
//! handled in the parent module.

use std::time::Duration;

use proto_api::session::SESSION_HEADER;
use tokio::sync::mpsc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::{Service, customer_item, status};
use crate::api::{self, stream_conversation_request, stream_conversation_response};
use crate::tests::servers::conversation_service_server::ConversationService;

type ResponseSender = mpsc::Sender<Result<api::StreamConversationResponse, Status>>;

#[tonic::async_trait]
impl ConversationService for Service {
    async fn open(
        &self,
        request: Request<api::OpenRequest>,
    ) -> Result<Response<api::OpenResponse>, Status> {
        let open = request.into_inner();
        self.record_call(&open.request_id)?;
        if let Some(status) = self.fake.shared.lock().unwrap().isolation_error.clone() {
            return Err(status);
        }
        let endpoints = self.fake.shared.lock().unwrap().endpoints.clone();
        Ok(Response::new(api::OpenResponse {
            conversation_id: "c1-1".into(),
            endpoints,
            ..Default::default()
        }))
    }

    async fn send(
        &self,
        request: Request<api::SendRequest>,
    ) -> Result<Response<api::SendResponse>, Status> {
        let token =
            request.metadata().get(SESSION_HEADER).map_or("", |token| token.to_str().unwrap());
        self.fake.shared.lock().unwrap().session_tokens.push(token.to_owned());
        let send = request.into_inner();
        self.record_call(&send.request_id)?;
        if let Some(status) = self.fake.shared.lock().unwrap().isolation_error.clone() {
            return Err(status);
        }
        let mut changed = self.fake.changed.subscribe();
        while self.fake.shared.lock().unwrap().is_leaderless {
            if changed.changed().await.is_err() {
                break;
            }
        }
        let kind = api::author::Kind::Customer;
        let sequence = self.fake.store(kind, &send.request_id, &send.text);
        Ok(Response::new(send_response(&send, sequence)))
    }

    async fn stream_conversation(
        &self,
        request: Request<Streaming<api::StreamConversationRequest>>,
    ) -> Result<Response<BoxStream<api::StreamConversationResponse>>, Status> {
        if self.fake.shared.lock().unwrap().isolation_error.is_some() {
            return Err(status("NOT_LEADER", Some(Duration::from_millis(150)), &[]));
        }
        if self.fake.shared.lock().unwrap().full_nodes.contains(&self.node) {
            let named = [("node", self.node.as_str())];
            let retry = Some(Duration::from_millis(100));
            return Err(status("RESOURCE_EXHAUSTED", retry, &named));
        }
        let (responses, stream) = mpsc::channel(1_024);
        tokio::spawn(serve(self.clone(), request.into_inner(), responses));
        Ok(Response::new(self.with_heartbeats(stream)))
    }

    async fn send_indicator(
        &self,
        _request: Request<api::SendIndicatorRequest>,
    ) -> Result<Response<api::SendIndicatorResponse>, Status> {
        Ok(Response::new(api::SendIndicatorResponse {}))
    }

    async fn get_transcript(
        &self,
        request: Request<api::GetTranscriptRequest>,
    ) -> Result<Response<api::GetTranscriptResponse>, Status> {
        let params = request.into_inner();
        let shared = self.fake.shared.lock().unwrap();
        let after = params.after_sequence as usize;
        let page: Vec<api::CustomerTranscriptItem> =
            shared.items.iter().skip(after).take(3).map(customer_item).collect();
        let has_more = after + page.len() < shared.items.len();
        Ok(Response::new(api::GetTranscriptResponse {
            next_page_token: if has_more { "next" } else { "" }.to_owned(),
            items: page,
            ..Default::default()
        }))
    }

    async fn close(
        &self,
        request: Request<api::CloseRequest>,
    ) -> Result<Response<api::CloseResponse>, Status> {
        self.record_call(&request.into_inner().request_id)?;
        Ok(Response::new(api::CloseResponse {}))
    }

    async fn rate(
        &self,
        request: Request<api::RateRequest>,
    ) -> Result<Response<api::RateResponse>, Status> {
        self.record_call(&request.into_inner().request_id)?;
        Ok(Response::new(api::RateResponse {}))
    }
}

async fn serve(
    service: Service,
    mut requests: Streaming<api::StreamConversationRequest>,
    responses: ResponseSender,
) {
    let Ok(Some(first)) = requests.message().await else {
        return;
    };
    let Some(stream_conversation_request::Request::Start(begin)) = first.request else {
        return;
    };
    let (mut next, leader) = {
        let mut shared = service.fake.shared.lock().unwrap();
        shared.opened_streams.push((service.node.clone(), begin.cursor));
        let next = (begin.cursor + 1).saturating_sub(shared.repeat).max(1);
        (next, shared.leader_changes)
    };
    let mut changed = service.fake.changed.subscribe();
    let welcome = api::ConversationStreamWelcome {
        endpoints: service.fake.shared.lock().unwrap().endpoints.clone(),
        ..Default::default()
    };
    respond(&responses, stream_conversation_response::Response::Welcome(welcome)).await;
    loop {
        if service.fake.shared.lock().unwrap().leader_changes != leader {
            let ended = api::StreamEnded {
                reason: api::ErrorReason::NotLeader.into(),
                retry_after_ms: 150,
                ..Default::default()
            };
            return respond(&responses, stream_conversation_response::Response::Ended(ended)).await;
        }
        for item in pending_items(&service, &mut next) {
            respond(&responses, stream_conversation_response::Response::Item(item)).await;
        }
        tokio::select! {
            biased;
            received = requests.message() => match received {
                Ok(Some(message)) => handle_request(&service, message, &responses).await,
                Ok(None) | Err(_) => return,
            },
            Ok(()) = changed.changed() => {}
        }
    }
}

fn pending_items(service: &Service, next: &mut u64) -> Vec<api::CustomerTranscriptItem> {
    let mut shared = service.fake.shared.lock().unwrap();
    let from = *next;
    *next = shared.items.len() as u64 + 1;
    let skipped = shared.skip_once.filter(|skip| (from..*next).contains(skip));
    if skipped.is_some() {
        shared.skip_once = None;
    }
    let items = shared.items.iter();
    items
        .filter(|item| item.sequence >= from && Some(item.sequence) != skipped)
        .map(customer_item)
        .collect()
}

async fn handle_request(
    service: &Service,
    message: api::StreamConversationRequest,
    responses: &ResponseSender,
) {
    let Some(stream_conversation_request::Request::Send(send)) = message.request else {
        return;
    };
    let refusal = {
        let mut shared = service.fake.shared.lock().unwrap();
        shared.requests.push((service.node.clone(), send.request_id.clone()));
        shared.refusals.pop_front()
    };
    if let Some(refusal) = refusal {
        let refused =
            api::ConversationStreamRefusal { request_id: send.request_id, refusal: Some(refusal) };
        return respond(responses, stream_conversation_response::Response::Refused(refused)).await;
    }
    let kind = api::author::Kind::Customer;
    let sequence = service.fake.store(kind, &send.request_id, &send.text);
    let swallowed = {
        let mut shared = service.fake.shared.lock().unwrap();
        let swallowed = shared.swallow_acks > 0;
        shared.swallow_acks = shared.swallow_acks.saturating_sub(1);
        swallowed
    };
    if !swallowed {
        respond(
            responses,
            stream_conversation_response::Response::Sent(send_response(&send, sequence)),
        )
        .await;
    }
}

async fn respond(responses: &ResponseSender, response: stream_conversation_response::Response) {
    let message = api::StreamConversationResponse { response: Some(response) };
    responses.send(Ok(message)).await.ok();
}

fn send_response(send: &api::SendRequest, sequence: u64) -> api::SendResponse {
    api::SendResponse { request_id: send.request_id.clone(), sequence, ..Default::default() }
}
