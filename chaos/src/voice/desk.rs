//! The phones and the agents' desks together: the steps of which the voice scenarios consist.
//!
//! A step is complete when its effect is audible. The API's answer alone never proves it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use client::{AgentSession, AgentSessionEvent};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use workload::admin::{Admin, items};

use super::ACCOUNT;
use super::trunk::{Party, Trunk};

/// Time allowed for one step. It is well above the limits, so that a slow step is still measured.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// An open conversation on the line.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Conversation {
    pub(super) conversation_id: String,
    pub(super) customer: String,
    state: String,
    agent: String,
}

impl Conversation {
    pub(super) fn is_handled_by(&self, agent: u8) -> bool {
        self.state == "CONVERSATION_STATE_ACTIVE" && self.agent == agent_name(agent)
    }
}

/// Returns the name of an agent, who has a user of the same name.
pub(super) fn agent_name(agent: u8) -> String {
    format!("phone-{agent}")
}

/// Accepts every offer until the session ends.
pub(super) async fn accept_offers(mut session: AgentSession) {
    while let Some(event) = session.next().await {
        if let AgentSessionEvent::Offer(offer) = event {
            session.ack_offer(&offer.offer_id);
            // The step that waits for this call reports a failure.
            session.accept(&offer).await.ok();
        }
    }
}

/// Waits until `is_done` returns true, and fails with `problem` after `STEP_TIMEOUT`.
async fn until(problem: &str, is_done: impl Fn() -> bool) -> anyhow::Result<()> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    while !is_done() {
        ensure!(Instant::now() < deadline, "{problem}");
        sleep(CHECK_INTERVAL).await;
    }
    Ok(())
}

/// The trunk and everyone's connection to the API.
#[derive(Clone)]
pub(super) struct Desk {
    pub(super) trunk: Arc<Trunk>,
    pub(super) admin: Admin,
    pub(super) agents: Vec<Admin>,
}

impl Desk {
    pub(super) async fn conversations(&self) -> anyhow::Result<Vec<Conversation>> {
        let method = "api.v1.SupervisorService/ListConversations";
        let listed = self.admin.call(method, json!({"queue": ACCOUNT, "pageSize": 1_000})).await?;
        let conversations = items(&listed["conversations"]).map(Conversation::deserialize);
        Ok(conversations.collect::<Result<_, _>>()?)
    }

    /// Waits for an open conversation that `is_wanted` selects.
    pub(super) async fn find(
        &self,
        is_wanted: impl Fn(&Conversation) -> bool,
    ) -> anyhow::Result<Conversation> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let conversations = self.conversations().await?;
            if let Some(found) = conversations.into_iter().find(&is_wanted) {
                return Ok(found);
            }
            ensure!(Instant::now() < deadline, "no conversation is in the expected state");
            sleep(5 * CHECK_INTERVAL).await;
        }
    }

    /// Waits until the conversation's latest call has `value` in `field`, and returns the call's ID.
    async fn call_with(&self, id: &str, field: &str, value: Value) -> anyhow::Result<String> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let request = json!({"conversationId": id});
            let listed = self.admin.call("voice.v1.CallService/ListCalls", request).await?;
            let latest = items(&listed["calls"]).last().unwrap_or(&Value::Null);
            if latest[field] == value {
                return Ok(latest["callId"].as_str().context("the call has no ID")?.to_owned());
            }
            ensure!(Instant::now() < deadline, "`{field}` is not {value} in {latest}");
            sleep(5 * CHECK_INTERVAL).await;
        }
    }

    /// Places a call while all agents are busy, and waits until the caller hears the queue's music.
    pub(super) async fn join_queue(&self, caller: u8) -> anyhow::Result<()> {
        let party = Party::Caller(caller);
        let number = party.number();
        self.trunk.call(party);
        let id = self.find(|conversation| conversation.customer == number).await?.conversation_id;
        self.call_with(&id, "state", json!("CALL_STATE_WAITING")).await?;
        until("the caller hears no music", || self.trunk.hears(party, None)).await?;
        self.trunk.watch(party);
        Ok(())
    }

    /// Waits until the agent has the caller's conversation, and they hear each other. With
    /// `calls_back`, the conversation must owe a callback, which the agent makes. Returns the call's ID.
    pub(super) async fn connect(
        &self,
        caller: u8,
        agent: u8,
        calls_back: bool,
    ) -> anyhow::Result<String> {
        let number = Party::Caller(caller).number();
        let is_theirs = |it: &Conversation| it.customer == number && it.is_handled_by(agent);
        let id = self.find(is_theirs).await?.conversation_id;
        if calls_back {
            self.call_with(&id, "callbackOwed", json!(true)).await?;
            let request = json!({"number": number, "conversationId": id});
            let api = &self.agents[usize::from(agent)];
            api.change("voice.v1.CallService/StartCall", request).await?;
        }
        until("the caller and the agent do not hear each other", || self.talk(caller, agent))
            .await?;
        self.call_with(&id, "state", json!("CALL_STATE_TALKING")).await
    }

    fn talk(&self, caller: u8, agent: u8) -> bool {
        let caller = Party::Caller(caller);
        let agent = Party::Agent(agent);
        self.trunk.hears(caller, Some(agent)) && self.trunk.hears(agent, Some(caller))
    }

    /// Holds or resumes the call between the caller and the agent who share `index`, and waits until
    /// the caller hears it.
    pub(super) async fn hold(&self, index: u8, call_id: &str, is_held: bool) -> anyhow::Result<()> {
        let action = if is_held { "CALL_ACTION_HOLD" } else { "CALL_ACTION_RESUME" };
        let request = json!({"callId": call_id, "action": action});
        let api = &self.agents[usize::from(index)];
        api.change("voice.v1.CallService/ControlCall", request).await?;
        let is_audible = || {
            if is_held {
                self.trunk.hears(Party::Caller(index), None)
            } else {
                self.talk(index, index)
            }
        };
        until(&format!("{action} had no effect on {call_id}"), is_audible).await
    }
}
