//! Agent refusals: offers that belong to another agent or have ended, stale epochs and sessions,
//! and ineligible assignments.

use std::time::Duration;

use client::{AgentLogin, AgentSession, AgentSessionEvent, Client};
use proto_api::v1::{
    AcceptOfferRequest, AcceptOfferResponse, AgentStatus, AssignConversationRequest,
    AssignConversationResponse, CloseConversationRequest, EndConversationRequest, ErrorReason as R,
    FinishWrapUpRequest, LogInRequest, LogInResponse, Offer, ReplyRequest, ReplyResponse,
};
use tokio::time::{sleep, timeout};
use tonic::{Response, Status};

use super::{ObservedReasons, formed};
use crate::engine::conversations::{WAIT, client_of};
use crate::stubs::Stubs;

/// After this time without a heartbeat, an agent's presence is in doubt, but the agent does not yet
/// count as disconnected.
const SILENT: Duration = Duration::from_secs(30);
/// After this time, an offer has expired.
const OFFER_EXPIRED: Duration = Duration::from_secs(21);

type Answer<T> = Result<Response<T>, Status>;

pub(super) async fn trigger_reasons() -> ObservedReasons {
    let (env, dev) = formed(62).await;
    let client = client_of(&env, &dev.api_addresses());
    let (mut node, mut observed) =
        (Stubs::at(&env, &dev.nodes()[1]).await, ObservedReasons::default());
    let (id, mut ben) = ineligible_agents(&client, &mut node, &mut observed).await;
    let mut ana = seat(&client, "ana", true).await;
    let epoch = offer_refusals(&mut node, &mut observed, &mut ana, &ben, &id).await;
    ownership_refusals(&mut node, &mut observed, &ana, &ben, &id, epoch).await;
    expired_offer(&mut node, &mut observed, &mut ana).await;
    ready(&ana, false).await;
    ready(&ben, true).await;
    capacity_refusals(&mut node, &mut observed, &mut ben).await;
    dev.shutdown().await;
    observed
}

/// A signed-in agent and their session.
struct SignedInAgent {
    agent_session: AgentSession,
    agent: &'static str,
    session: u64,
}

async fn seat(client: &Client, agent: &'static str, ready: bool) -> SignedInAgent {
    let mut agent_session = client.agent().start_session(AgentLogin {
        agent: agent.to_owned(),
        device_id: String::new(),
        session: 0,
        ready,
    });
    let mut session = 0;
    loop {
        match event(&mut agent_session).await {
            AgentSessionEvent::Resumed { session: now, .. } => session = now,
            AgentSessionEvent::Ready => {
                return SignedInAgent { agent_session, agent, session };
            }
            _ => {}
        }
    }
}

async fn event(session: &mut AgentSession) -> AgentSessionEvent {
    let event = timeout(WAIT, session.next()).await;
    event.expect("an event arrives in time").expect("the session stays open")
}

async fn offer(seat: &mut SignedInAgent) -> Offer {
    loop {
        if let AgentSessionEvent::Offer(offer) = event(&mut seat.agent_session).await {
            return offer;
        }
    }
}

async fn ready(seat: &SignedInAgent, ready: bool) {
    let reason = String::new();
    seat.agent_session.set_status(AgentStatus { ready, reason }).await.unwrap();
}

async fn log_in(node: &mut Stubs, agent: &str) -> Answer<LogInResponse> {
    let request = LogInRequest {
        agent: agent.to_owned(),
        request_id: node.id(),
        device_id: "phone".to_owned(),
        status: Some(AgentStatus { ready: true, reason: String::new() }),
        ..LogInRequest::default()
    };
    node.agents.log_in(request).await
}

async fn assign(node: &mut Stubs, id: &str, agent: &str) -> Answer<AssignConversationResponse> {
    let request = AssignConversationRequest {
        conversation_id: id.to_owned(),
        request_id: node.id(),
        supervisor: "mia".to_owned(),
        agent: agent.to_owned(),
        wait: false,
        reason: "she asked for you".to_owned(),
    };
    node.supervisor.assign_conversation(request).await
}

/// Assigns a conversation to agents who are each ineligible for a different reason, including
/// missed heartbeats.
async fn ineligible_agents(
    client: &Client,
    node: &mut Stubs,
    observed: &mut ObservedReasons,
) -> (String, SignedInAgent) {
    observed.expect_refusal(R::AgentNotFound, log_in(node, "unknown").await);
    log_in(node, "eve").await.unwrap();
    sleep(SILENT).await;
    let id = node.open_conversation("one").await;
    observed.expect_refusal(R::AgentNotFound, assign(node, &id, "unknown").await);
    observed.expect_refusal(R::AgentUnreachable, assign(node, &id, "eve").await);
    observed.expect_refusal(R::AgentNotLoggedIn, assign(node, &id, "ben").await);
    log_in(node, "kim").await.unwrap();
    let metadata = observed.expect_refusal(R::AgentNotEligible, assign(node, &id, "kim").await);
    assert_eq!(metadata["queue"], "desk");
    let ben = seat(client, "ben", false).await;
    observed.expect_refusal(R::AgentNotReady, assign(node, &id, "ben").await);
    (id, ben)
}

fn accept(node: &mut Stubs, seat: &SignedInAgent, offer: &Offer) -> AcceptOfferRequest {
    AcceptOfferRequest {
        agent: seat.agent.to_owned(),
        session: seat.session,
        request_id: node.id(),
        offer_id: offer.offer_id.clone(),
        owner_epoch: offer.owner_epoch,
    }
}

async fn accepted(node: &mut Stubs, request: AcceptOfferRequest) -> Answer<AcceptOfferResponse> {
    node.agents.accept_offer(request).await
}

/// Tries to accept offers that belong to another agent, are stale, do not exist or have ended.
/// Returns the conversation's owner epoch (its fencing token) after the valid acceptance.
async fn offer_refusals(
    node: &mut Stubs,
    observed: &mut ObservedReasons,
    ana: &mut SignedInAgent,
    ben: &SignedInAgent,
    id: &str,
) -> u64 {
    let offer = offer(ana).await;
    let others = accept(node, ben, &offer);
    observed.expect_refusal(R::OfferAgentMismatch, accepted(node, others).await);
    for unknown_id in ["o1-1-999", "o0-1-1"] {
        let mut unknown = accept(node, ana, &offer);
        unknown.offer_id = unknown_id.to_owned();
        observed.expect_refusal(R::OfferNotFound, accepted(node, unknown).await);
    }
    let mut old = accept(node, ana, &offer);
    old.owner_epoch += 1;
    observed.expect_refusal(R::StaleOwnerEpoch, accepted(node, old).await);
    let mut other = accept(node, ana, &offer);
    other.session += 7;
    let metadata = observed.expect_refusal(R::StaleSession, accepted(node, other).await);
    assert_eq!(metadata["currentSession"], ana.session.to_string());

    let first = accept(node, ana, &offer);
    let taken = accepted(node, first.clone()).await.unwrap().into_inner();
    assert_eq!(taken.conversation_id, id);
    let again = accepted(node, first).await.unwrap().into_inner();
    assert_eq!(again.conversation_id, id);
    assert_eq!(again.owner_epoch, taken.owner_epoch, "a retry returns the original epoch");
    let twice = accept(node, ana, &offer);
    let metadata = observed.expect_refusal(R::OfferEnded, accepted(node, twice).await);
    assert_eq!((&*metadata["outcome"], &*metadata["by"]), ("accepted", "ana"));
    taken.owner_epoch
}

async fn reply(
    node: &mut Stubs,
    seat: &SignedInAgent,
    id: &str,
    owner_epoch: u64,
) -> Answer<ReplyResponse> {
    let request = ReplyRequest {
        agent: seat.agent.to_owned(),
        session: seat.session,
        request_id: node.id(),
        conversation_id: id.to_owned(),
        owner_epoch,
        text: "Wie kann ich helfen?".to_owned(),
        ..ReplyRequest::default()
    };
    node.agents.reply(request).await
}

async fn ownership_refusals(
    node: &mut Stubs,
    observed: &mut ObservedReasons,
    ana: &SignedInAgent,
    ben: &SignedInAgent,
    id: &str,
    epoch: u64,
) {
    let metadata = observed.expect_refusal(R::NotOwner, reply(node, ben, id, epoch).await);
    assert_eq!(metadata["owner"], "ana");
    let metadata =
        observed.expect_refusal(R::StaleOwnerEpoch, reply(node, ana, id, epoch - 1).await);
    assert_eq!(metadata["currentOwnerEpoch"], epoch.to_string());
    reply(node, ana, id, epoch).await.unwrap();
}

async fn expired_offer(node: &mut Stubs, observed: &mut ObservedReasons, ana: &mut SignedInAgent) {
    let id = node.open_conversation("late").await;
    let offer = offer(ana).await;
    sleep(OFFER_EXPIRED).await;
    let late = accept(node, ana, &offer);
    let metadata = observed.expect_refusal(R::OfferEnded, accepted(node, late).await);
    assert_eq!(metadata["outcome"], "expired");
    assert_ne!(metadata["lateMs"], "0");
    let end = EndConversationRequest {
        conversation_id: id,
        request_id: node.id(),
        supervisor: "mia".to_owned(),
        reason: "done".to_owned(),
        unless_unread_after: None,
    };
    node.supervisor.end_conversation(end).await.unwrap();
}

/// Fills the capacity of the test agent Ben with one conversation, then tries to finish its wrap-up
/// too early.
async fn capacity_refusals(
    node: &mut Stubs,
    observed: &mut ObservedReasons,
    ben: &mut SignedInAgent,
) {
    node.open_in_queue("strict", "strict").await;
    let offer = offer(ben).await;
    let request = accept(node, ben, &offer);
    let taken = accepted(node, request).await.unwrap().into_inner();
    let waits = node.open_conversation("more").await;
    let metadata = observed.expect_refusal(R::AgentAtCapacity, assign(node, &waits, "ben").await);
    assert_eq!((&*metadata["free"], &*metadata["needed"]), ("0", "25"));
    let close = CloseConversationRequest {
        agent: ben.agent.to_owned(),
        session: ben.session,
        request_id: node.id(),
        conversation_id: taken.conversation_id.clone(),
        owner_epoch: taken.owner_epoch,
        ..CloseConversationRequest::default()
    };
    node.agents.close_conversation(close).await.unwrap();
    let finish = FinishWrapUpRequest {
        agent: ben.agent.to_owned(),
        session: ben.session,
        request_id: node.id(),
        conversation_id: taken.conversation_id,
        owner_epoch: taken.owner_epoch,
    };
    let metadata =
        observed.expect_refusal(R::WrapUpTooEarly, node.agents.finish_wrap_up(finish).await);
    assert_ne!(metadata["remainingMs"], "0");
}
