//! The agents of the soak benchmark.
//!
//! Each agent has one task, which holds a session stream, sends heartbeats, accepts every offer and
//! finishes wrap-up immediately. It signs in again if the stream fails. The schedule in `state`
//! sends the agent's replies.

use std::sync::Arc;
use std::time::Duration;

use client::AgentSessionEvent;
use client::api::agent_session_request::Request;
use client::api::agent_session_response::Response;
use client::api::author::Kind;
use client::api::transcript_item::Content;
use client::api::{self, ConversationState};
use demo::scripted::{AgentScript, Assignment, ScriptedAgent};
use grpc::api::v1::agent_service_client::AgentServiceClient;
use testkit::bearer::AuthChannel;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::routing_config;
use super::state::{CALL_TIMEOUT, Failure, RETRY_DELAY, Soak};

type Responses = Streaming<api::AgentSessionResponse>;

/// Keeps the agent with this index signed in until the task is aborted.
pub async fn run(soak: Arc<Soak>, channel: AuthChannel, index: usize, capacity: usize) {
    let mut stub = AgentServiceClient::new(channel);
    loop {
        // Each conversation can queue an acknowledgment, an accept, a reply and a wrap-up.
        let (requests, queue) = mpsc::channel(4 * capacity + 16);
        let session = SoakAgent::new(&soak, requests);
        let permit = soak.connecting.acquire().await;
        let signed_in = timeout(CALL_TIMEOUT, session.sign_in(&mut stub, index, queue)).await;
        drop(permit);
        match signed_in.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok((responses, heartbeat_ms)) => {
                soak.state().agents.now += 1;
                let failure = session.read(responses, index, heartbeat_ms).await;
                soak.state().agents.remove_one();
                soak.count_failure("agent stream", failure);
            }
            Err(failure) => soak.count_failure("sign-in", failure),
        }
        drop(session);
        sleep(RETRY_DELAY).await;
    }
}

/// An agent for the lifetime of one stream.
pub struct SoakAgent<'a> {
    soak: &'a Soak,
    requests: mpsc::Sender<api::AgentSessionRequest>,
}

impl<'a> SoakAgent<'a> {
    /// Creates an agent who queues their actions and their scheduled replies in `requests`.
    pub fn new(soak: &'a Soak, requests: mpsc::Sender<api::AgentSessionRequest>) -> Self {
        Self { soak, requests }
    }

    /// Queues a request. The queue is full or closed only if the stream has stalled or failed.
    fn send(&self, request: Request) {
        let request = Some(request);
        let request = api::AgentSessionRequest { request };
        self.requests.try_send(request).ok();
    }

    /// Opens the stream. Returns its responses and the heartbeat interval in milliseconds.
    async fn sign_in(
        &self,
        stub: &mut AgentServiceClient<AuthChannel>,
        index: usize,
        queue: mpsc::Receiver<api::AgentSessionRequest>,
    ) -> Result<(Responses, u64), Failure> {
        let status = Some(api::AgentStatus { ready: true, ..Default::default() });
        self.send(Request::Hello(api::LogInRequest {
            agent: routing_config::agent_id(index),
            request_id: self.soak.request_id(),
            device_id: "soak".to_owned(),
            session: 0,
            status: status.clone(),
        }));
        let response = stub.agent_session(ReceiverStream::new(queue)).await?;
        let mut responses = response.into_inner();
        let welcome = match responses.message().await?.and_then(|first| first.response) {
            Some(Response::Welcome(welcome)) => welcome,
            Some(Response::Ended(ended)) => return Err(Failure::ended(Some(&ended))),
            _ => return Err(Failure::ended(None)),
        };
        if welcome.resumed {
            self.send(Request::SetStatus(api::SetStatusRequest {
                request_id: self.soak.request_id(),
                status,
                ..Default::default()
            }));
        }
        Ok((responses, welcome.heartbeat_ms.max(1)))
    }

    /// Handles responses and sends heartbeats until the stream fails.
    async fn read(&self, mut responses: Responses, index: usize, heartbeat_ms: u64) -> Failure {
        let first = Instant::now() + Duration::from_millis(index as u64 % heartbeat_ms);
        let mut heartbeats = interval_at(first, Duration::from_millis(heartbeat_ms));
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut agent = ScriptedAgent::new(self);
        loop {
            let next = tokio::select! {
                biased;
                next = agent.act_until(responses.message()) => next,
                _ = heartbeats.tick() => {
                    self.send(Request::Heartbeat(api::HeartbeatRequest::default()));
                    continue;
                }
            };
            match next.map(|next| next.map(|next| next.response)) {
                Ok(Some(Some(Response::Ended(ended)))) => return Failure::ended(Some(&ended)),
                Ok(Some(Some(response))) => self.on_response(response, &mut agent),
                Ok(Some(None)) => {}
                Ok(None) => return Failure::ended(None),
                Err(status) => return status.into(),
            }
        }
    }

    /// Records deliveries and results, and passes offers and assignments to `agent`.
    pub fn on_response(&self, response: Response, agent: &mut ScriptedAgent<'_, Self>) {
        match response {
            Response::Offer(offer) => agent.on_event(AgentSessionEvent::Offer(offer)),
            Response::Conversation(mut assigned) => {
                for item in assigned.items.drain(..) {
                    self.on_item(item);
                }
                agent.on_event(AgentSessionEvent::Assigned(assigned));
            }
            Response::Summary(summary) => agent.on_event(AgentSessionEvent::Summary(summary)),
            Response::Removed(removed) => agent.on_event(AgentSessionEvent::Removed(removed)),
            Response::Item(added) => self.on_item(added.item.unwrap_or_default()),
            Response::Done(done) => self.soak.state().on_acknowledgment(&done.request_id),
            Response::Refused(refused) => {
                let failure = Failure::refused(refused.refusal);
                self.soak.count_failure("agent action", failure);
            }
            _ => {}
        }
    }

    fn on_item(&self, item: api::TranscriptItem) {
        if let Some(Content::Message(message)) = item.content
            && message.author.as_ref().map(api::Author::kind) == Some(Kind::Customer)
        {
            self.soak.state().on_delivery(&message.request_id);
        }
    }
}

impl AgentScript for SoakAgent<'_> {
    async fn on_offer(&self, offer: api::Offer) {
        self.send(Request::AckOffer(api::AckOfferRequest {
            offer_id: offer.offer_id.clone(),
            ..Default::default()
        }));
        self.send(Request::Accept(api::AcceptOfferRequest {
            request_id: self.soak.request_id(),
            offer_id: offer.offer_id,
            owner_epoch: offer.owner_epoch,
            ..Default::default()
        }));
    }

    async fn on_assigned(&self, mut assignment: Assignment) {
        let has_customer = self.soak.state().assign(&assignment, &self.requests);
        if !has_customer && assignment.is_active() {
            self.send(Request::Close(api::CloseConversationRequest {
                request_id: self.soak.request_id(),
                conversation_id: assignment.id.clone(),
                owner_epoch: assignment.epoch(),
                ..Default::default()
            }));
        }
        if assignment.wait_until(|state| state.summary.state() == ConversationState::WrapUp).await {
            self.send(Request::FinishWrapUp(api::FinishWrapUpRequest {
                request_id: self.soak.request_id(),
                owner_epoch: assignment.epoch(),
                conversation_id: assignment.id,
                ..Default::default()
            }));
        }
    }
}
