//! Helpers that act as customers and agents through the SDK.
//!
//! Every wait has a deadline, and its error names what it was waiting for. Invalid behavior is
//! written in the individual tests.

use anyhow::bail;
use client::api::{self, ErrorReason};
use client::{AgentLogin, AgentSession, AgentSessionEvent, CallError, Client};

use super::with_timeout;

/// Opens a conversation in the sample configuration's German queue, which three agents serve.
/// Returns its ID.
pub async fn open(client: &Client, customer: &str, text: &str) -> anyhow::Result<String> {
    let opened = client.customer().open(opening(customer, text)).await?;
    Ok(opened.conversation_id)
}

/// Builds the request that `open` sends.
pub fn opening(customer: &str, text: &str) -> api::OpenRequest {
    api::OpenRequest {
        account: "web-de".to_owned(),
        customer: customer.to_owned(),
        language: "de".to_owned(),
        text: text.to_owned(),
        ..Default::default()
    }
}

/// Builds a request to send `text` to a conversation.
pub fn message(conversation_id: &str, text: &str) -> api::SendRequest {
    api::SendRequest {
        conversation_id: conversation_id.to_owned(),
        text: text.to_owned(),
        ..Default::default()
    }
}

/// Signs an agent in and waits until the session is ready. Returns the session and its number.
pub async fn sign_in(client: &Client, agent: &str) -> anyhow::Result<(AgentSession, u64)> {
    let mut agent_session = client.agent().start_session(AgentLogin {
        agent: agent.to_owned(),
        ready: true,
        ..Default::default()
    });
    let mut session = 0;
    loop {
        match event(&mut agent_session).await? {
            AgentSessionEvent::Resumed { session: now, .. } => session = now,
            AgentSessionEvent::Ready => return Ok((agent_session, session)),
            _ => {}
        }
    }
}

/// Returns the next event of an agent session. Fails if the session ends.
pub async fn event(agent_session: &mut AgentSession) -> anyhow::Result<AgentSessionEvent> {
    match with_timeout("an agent session event", agent_session.next()).await? {
        Some(AgentSessionEvent::Ended(error)) => bail!("the agent session ended: {error}"),
        Some(event) => Ok(event),
        None => bail!("the agent session ended"),
    }
}

/// Returns the next offer of an agent session, skipping other events.
pub async fn offer(agent_session: &mut AgentSession) -> anyhow::Result<api::Offer> {
    loop {
        if let AgentSessionEvent::Offer(offer) = event(agent_session).await? {
            return Ok(offer);
        }
    }
}

/// Opens a conversation and has the agent accept it. Returns its ID and owner epoch, the fencing
/// token that the agent's later actions must carry.
pub async fn open_and_accept(
    client: &Client,
    agent_session: &mut AgentSession,
    customer: &str,
) -> anyhow::Result<(String, u64)> {
    let id = open(client, customer, "Guten Tag").await?;
    let offered = offer(agent_session).await?;
    let done = agent_session.accept(&offered).await?;
    anyhow::ensure!(done.conversation_id == id, "the agent was offered a different conversation");
    Ok((id, done.owner_epoch))
}

/// Returns the error reason of a refused call. Panics if the call succeeded.
pub fn reason<T: std::fmt::Debug>(result: Result<T, CallError>) -> ErrorReason {
    refusal(result).reason
}

/// Returns the error of a refused call. Panics if the call succeeded.
pub fn refusal<T: std::fmt::Debug>(result: Result<T, CallError>) -> CallError {
    result.expect_err("the call should have been refused")
}
