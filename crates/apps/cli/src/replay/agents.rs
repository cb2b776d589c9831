//! The simulated agents of a replay, each with its own agent session stream.
//!
//! An agent acknowledges and accepts offers from a replay immediately, declines all others, and
//! signs in again if its stream ends. It closes conversations left over from earlier replays and
//! leaves other assigned conversations alone. Sessions that the replay started are ended when it
//! finishes.
//!
//! `player` sends the agents' messages, and `event_router` delivers the agents' events to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::api::{self, agent_session_request::Request};
use client::{AgentLogin, AgentSession, AgentSessionEvent, AgentSessionHandle, Client};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use platform::{Executor, Task};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::event_router::{AgentEventRouter, ReplayAgentEvent, ReplayAgentEventKind};

/// The prefix of replayed customers' IDs. A conversation whose customer has this prefix but is not
/// part of the current replay is left over from an earlier one.
pub const CUSTOMER_PREFIX: &str = "replay-";
/// Delay before an agent signs in again after its stream ends.
const RECONNECT_DELAY: Duration = Duration::from_millis(500);

/// All simulated agents of a replay.
pub struct ReplayAgents {
    members: Vec<Arc<ReplayAgent>>,
    tasks: Vec<Task<()>>,
    stop: DropGuard,
}

/// The state of one simulated agent.
struct ReplayAgent {
    index: usize,
    agent: String,
    /// Whether the agent was already signed in before the replay. If so, the replay signs out only
    /// its own device at the end, and the agent's session continues.
    was_signed_in: bool,
    device_id: String,
    handle: watch::Sender<Option<AgentSessionHandle>>,
    event_router: Arc<AgentEventRouter>,
}

type PendingActions = FuturesUnordered<BoxFuture<'static, ()>>;

impl ReplayAgents {
    /// Spawns a task for each of `agents` that signs in and handles offers. If `synthetic` is set,
    /// their devices are marked as simulated, so that their time is left out of reports.
    pub fn open(
        client: &Client,
        executor: &Executor,
        agents: &[api::AgentSummary],
        event_router: &Arc<AgentEventRouter>,
        synthetic: bool,
    ) -> Self {
        let device_prefix = if synthetic { "synthetic-" } else { "" };
        let stop = CancellationToken::new().drop_guard();
        let mut members = Vec::new();
        let mut tasks = Vec::new();
        for (index, agent) in agents.iter().enumerate() {
            let member = Arc::new(ReplayAgent {
                index,
                agent: agent.agent.clone(),
                was_signed_in: agent.session != 0,
                device_id: format!("{device_prefix}{}", client.request_id()),
                handle: watch::Sender::new(None),
                event_router: event_router.clone(),
            });
            let run = member.clone().run(client.clone(), stop.token().clone());
            tasks.push(executor.spawn("seat", run));
            members.push(member);
        }
        Self { members, tasks, stop }
    }

    /// Returns the name of the agent at `agent_index`.
    pub fn agent(&self, agent_index: usize) -> &str {
        &self.members[agent_index].agent
    }

    /// Returns the agent's session handle, waiting until a session exists.
    pub async fn handle(&self, agent_index: usize) -> AgentSessionHandle {
        let mut handles = self.members[agent_index].handle.subscribe();
        loop {
            if let Some(handle) = handles.borrow_and_update().clone() {
                return handle;
            }
            if handles.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Ends all sessions and waits for their tasks to finish.
    pub async fn close(self) {
        self.stop.token().cancel();
        for task in self.tasks {
            // The executor has already logged any panic in the task.
            task.await.ok();
        }
    }
}

impl ReplayAgent {
    async fn run(self: Arc<Self>, client: Client, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let session = client.agent().start_session(AgentLogin {
                agent: self.agent.clone(),
                device_id: self.device_id.clone(),
                session: 0,
                ready: true,
            });
            self.handle.send_replace(Some(session.handle()));
            self.serve(session, &stop).await;
            self.handle.send_replace(None);
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = tokio::time::sleep(RECONNECT_DELAY) => {}
            }
        }
    }

    /// Handles session events until the session ends or the replay stops.
    async fn serve(&self, mut session: AgentSession, stop: &CancellationToken) {
        let handle = session.handle();
        let mut pending = PendingActions::new();
        let mut customers = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(()) = pending.next() => {}
                event = session.next() => match event {
                    None => return,
                    Some(AgentSessionEvent::Ended(error)) => {
                        tracing::warn!(agent = self.agent, %error, "agent session ended");
                        return;
                    }
                    Some(event) => self.on_event(event, &handle, &mut pending, &mut customers).await,
                },
            }
        }
        self.sign_out(&handle).await;
    }

    async fn sign_out(&self, handle: &AgentSessionHandle) {
        let device_id = match self.was_signed_in {
            true => self.device_id.clone(),
            false => String::new(),
        };
        let leave = Request::LogOut(api::LogOutRequest { device_id, ..Default::default() });
        if let Err(error) = handle.perform(leave).await {
            tracing::debug!(agent = self.agent, %error, "failed to sign out");
        }
    }

    async fn on_event(
        &self,
        event: AgentSessionEvent,
        handle: &AgentSessionHandle,
        pending: &mut PendingActions,
        customers: &mut BTreeMap<String, String>,
    ) {
        match event {
            AgentSessionEvent::Offer(offer) => self.on_offer(offer, handle, pending),
            AgentSessionEvent::Assigned(assigned) => {
                self.on_assigned(assigned, handle, pending, customers).await
            }
            AgentSessionEvent::Item { conversation_id, item } => {
                let sequence = item.sequence;
                let customer = customers.get(&conversation_id);
                self.forward(customer, ReplayAgentEventKind::Item { sequence }).await;
            }
            AgentSessionEvent::Removed(gone) => {
                let customer = customers.remove(&gone.conversation_id);
                self.forward(customer.as_ref(), ReplayAgentEventKind::Unassigned).await;
            }
            AgentSessionEvent::Agent(agent) => self.on_agent(&agent, handle, pending),
            _ => {}
        }
    }

    fn on_offer(
        &self,
        offer: api::Offer,
        handle: &AgentSessionHandle,
        pending: &mut PendingActions,
    ) {
        let customer =
            offer.conversation.as_ref().map_or("", |conversation| &conversation.customer);
        let ours = customer.starts_with(CUSTOMER_PREFIX);
        handle.ack_offer(&offer.offer_id);
        let (handle, agent_index) = (handle.clone(), self.index);
        let (customer, event_router) = (customer.to_owned(), self.event_router.clone());
        pending.push(Box::pin(async move {
            if !ours {
                let reason = "not part of this replay";
                let declined = handle.decline(&offer.offer_id, reason).await;
                return log_failure("decline", declined.err());
            }
            match handle.accept(&offer).await {
                Ok(done) => {
                    let epoch = done.owner_epoch;
                    let (at, kind) = (Instant::now(), ReplayAgentEventKind::Accepted { epoch });
                    event_router.send(&customer, ReplayAgentEvent { agent_index, at, kind }).await;
                }
                Err(failed) => log_failure("accept", Some(failed)),
            }
        }));
    }

    async fn on_assigned(
        &self,
        assigned: api::AssignedConversation,
        handle: &AgentSessionHandle,
        pending: &mut PendingActions,
        customers: &mut BTreeMap<String, String>,
    ) {
        let Some(conversation) = assigned.conversation else {
            return;
        };
        let customer = conversation.customer;
        let (id, epoch) = (conversation.conversation_id, conversation.owner_epoch);
        if self.event_router.is_registered(&customer) {
            let last_sequence = assigned.items.last().map_or(0, |item| item.sequence);
            let kind = ReplayAgentEventKind::Assigned { epoch, last_sequence };
            self.forward(Some(&customer), kind).await;
            customers.insert(id, customer);
        } else if customer.starts_with(CUSTOMER_PREFIX) {
            let handle = handle.clone();
            pending.push(Box::pin(async move {
                // The close is refused if the conversation is already in wrap-up. Only the second
                // step is needed then.
                log_failure(
                    "close",
                    handle.close(&id, epoch, "left over from an earlier replay").await.err(),
                );
                log_failure("wrap-up", handle.finish_wrap_up(&id, epoch).await.err());
            }));
        }
    }

    fn on_agent(
        &self,
        agent: &api::AgentSummary,
        handle: &AgentSessionHandle,
        pending: &mut PendingActions,
    ) {
        let ready = agent.status.as_ref().is_some_and(|status| status.ready);
        if agent.session != 0 && !ready {
            let handle = handle.clone();
            let status = api::AgentStatus { ready: true, reason: String::new() };
            pending.push(Box::pin(async move {
                log_failure("ready", handle.set_status(status).await.err());
            }));
        }
    }

    async fn forward(&self, customer: Option<&String>, kind: ReplayAgentEventKind) {
        if let Some(customer) = customer {
            let (agent_index, at) = (self.index, Instant::now());
            self.event_router.send(customer, ReplayAgentEvent { agent_index, at, kind }).await;
        }
    }
}

fn log_failure(action: &str, failed: Option<client::ActionError>) {
    if let Some(error) = failed {
        tracing::debug!(action, %error, "agent action failed");
    }
}
