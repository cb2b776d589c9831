//! Helpers that act as customers and agents through the SDK.
//!
//! Every wait has a deadline, and its error names what it was waiting for. Invalid behavior is
//! written in the individual tests.

use anyhow::bail;
use client::api::{self, ErrorReason};
use client::{AgentDesk, CallError, Client, DeskEvent, DeskLogin};

use super::within;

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
pub async fn seat(client: &Client, agent: &str) -> anyhow::Result<(AgentDesk, u64)> {
    let mut desk = client.agent().desk(DeskLogin {
        agent: agent.to_owned(),
        ready: true,
        ..Default::default()
    });
    let mut session = 0;
    loop {
        match event(&mut desk).await? {
            DeskEvent::Resumed { session: now, .. } => session = now,
            DeskEvent::Ready => return Ok((desk, session)),
            _ => {}
        }
    }
}

/// Returns the next event of an agent session. Fails if the session ends.
pub async fn event(desk: &mut AgentDesk) -> anyhow::Result<DeskEvent> {
    match within("an agent session event", desk.next()).await? {
        Some(DeskEvent::Ended(error)) => bail!("the agent session ended: {error}"),
        Some(event) => Ok(event),
        None => bail!("the agent session ended"),
    }
}

/// Returns the next offer of an agent session, skipping other events.
pub async fn offer(desk: &mut AgentDesk) -> anyhow::Result<api::Offer> {
    loop {
        if let DeskEvent::Offer(offer) = event(desk).await? {
            return Ok(offer);
        }
    }
}

/// Opens a conversation and has the agent accept it. Returns its ID and owner epoch.
pub async fn taken(
    client: &Client,
    desk: &mut AgentDesk,
    customer: &str,
) -> anyhow::Result<(String, u64)> {
    let id = open(client, customer, "Guten Tag").await?;
    let offered = offer(desk).await?;
    let done = desk.accept(&offered).await?;
    anyhow::ensure!(
        done.conversation_id == id,
        "the agent was offered a different conversation"
    );
    Ok((id, done.owner_epoch))
}

/// Returns the error reason of a refused call. Panics if the call succeeded.
pub fn reason<T: std::fmt::Debug>(answer: Result<T, CallError>) -> ErrorReason {
    refusal(answer).reason
}

/// Returns the error of a refused call. Panics if the call succeeded.
pub fn refusal<T: std::fmt::Debug>(answer: Result<T, CallError>) -> CallError {
    answer.expect_err("the call should have been refused")
}
