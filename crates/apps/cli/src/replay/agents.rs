//! The simulated agents of a replay, each with its own agent session stream.
//!
//! An agent acknowledges and accepts offers from a replay immediately, declines all others, and
//! signs in again if its stream ends. It closes conversations left over from earlier replays and
//! leaves other assigned conversations alone. Sessions that the replay started are ended when it
//! finishes.
//!
//! An agent hands each conversation to its dialogue's `player`, which sends the agent's messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::api::{self, agent_session_request::Request};
use client::{AgentLogin, AgentSessionHandle, Client};
use demo::scripted::{AgentScript, Assignment, ScriptedAgent};
use parking_lot::Mutex;
use platform::{Executor, Task};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The prefix of replayed customers' IDs. A conversation whose customer has this prefix but is not
/// part of the current replay is left over from an earlier one.
pub const CUSTOMER_PREFIX: &str = "replay-";
/// Delay before an agent signs in again after its stream ends.
const RECONNECT_DELAY: Duration = Duration::from_millis(500);

/// The agent who is assigned to a conversation.
#[derive(Clone)]
pub struct Assignee {
    pub name: String,
    pub handle: AgentSessionHandle,
    pub assignment: Assignment,
}

/// The latest assignee of each running dialogue, by customer ID.
type Assignees = Arc<Mutex<BTreeMap<String, watch::Sender<Option<Assignee>>>>>;

/// All simulated agents of a replay.
pub struct ReplayAgents {
    assignees: Assignees,
    tasks: Vec<Task<()>>,
    stop: DropGuard,
}

impl ReplayAgents {
    /// Spawns a task for each of `agents` that signs in and handles offers. If `synthetic` is set,
    /// their devices are marked as simulated, so that their time is left out of reports.
    pub fn open(
        client: &Client,
        executor: &Executor,
        agents: &[api::AgentSummary],
        synthetic: bool,
    ) -> Self {
        let device_prefix = if synthetic { "synthetic-" } else { "" };
        let stop = CancellationToken::new().drop_guard();
        let assignees = Assignees::default();
        let mut tasks = Vec::new();
        for agent in agents {
            let login = AgentLogin {
                agent: agent.agent.clone(),
                device_id: format!("{device_prefix}{}", client.request_id()),
                session: 0,
                ready: true,
            };
            let was_signed_in = agent.session != 0;
            let token = stop.token().clone();
            let working = work(client.clone(), login, was_signed_in, assignees.clone(), token);
            tasks.push(executor.spawn("agent", working));
        }
        Self { assignees, tasks, stop }
    }

    /// Returns a receiver for the assignees of the conversation that `customer` will open.
    pub fn register(&self, customer: &str) -> watch::Receiver<Option<Assignee>> {
        self.assignees.lock().entry(customer.to_owned()).or_default().subscribe()
    }

    /// Unregisters `customer` after its dialogue has finished.
    pub fn unregister(&self, customer: &str) {
        self.assignees.lock().remove(customer);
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

/// Keeps an agent signed in until the replay stops. If the agent `was_signed_in` before the replay,
/// only the replay's own device signs out, and the agent's session continues.
async fn work(
    client: Client,
    login: AgentLogin,
    was_signed_in: bool,
    assignees: Assignees,
    stop: CancellationToken,
) {
    while !stop.is_cancelled() {
        let mut session = client.agent().start_session(login.clone());
        let script = ReplayAgent {
            name: login.agent.clone(),
            handle: session.handle(),
            assignees: assignees.clone(),
        };
        let worked = ScriptedAgent::new(&script).work(&mut session, stop.cancelled()).await;
        let Err(error) = worked else {
            let device_id = if was_signed_in { login.device_id } else { String::new() };
            let leave = Request::LogOut(api::LogOutRequest { device_id, ..Default::default() });
            return log_failure("sign-out", session.perform(leave).await.err());
        };
        tracing::warn!(agent = login.agent, %error, "agent session ended");
        sleep(RECONNECT_DELAY).await;
    }
}

struct ReplayAgent {
    name: String,
    handle: AgentSessionHandle,
    assignees: Assignees,
}

impl AgentScript for ReplayAgent {
    async fn on_offer(&self, offer: api::Offer) {
        self.handle.ack_offer(&offer.offer_id);
        let summary = offer.conversation.as_ref();
        if summary.is_some_and(|summary| summary.customer.starts_with(CUSTOMER_PREFIX)) {
            log_failure("accept", self.handle.accept(&offer).await.err());
        } else {
            let declined = self.handle.decline(&offer.offer_id, "not part of this replay").await;
            log_failure("decline", declined.err());
        }
    }

    async fn on_assigned(&self, assignment: Assignment) {
        let epoch = assignment.epoch();
        let customer = assignment.state().summary.customer.clone();
        let dialogue = self.assignees.lock().get(&customer).cloned();
        if let Some(dialogue) = dialogue {
            let name = self.name.clone();
            dialogue.send_modify(|latest| {
                // A lagging session can report its assignment after the next agent's session has.
                if latest.as_ref().is_none_or(|known| known.assignment.epoch() <= epoch) {
                    *latest = Some(Assignee { name, handle: self.handle.clone(), assignment });
                }
            });
        } else if customer.starts_with(CUSTOMER_PREFIX) {
            // The close is refused if the conversation is already in wrap-up. Only the second step
            // is needed then.
            let reason = "left over from an earlier replay";
            log_failure("close", self.handle.close(&assignment.id, epoch, reason).await.err());
            log_failure("wrap-up", self.handle.finish_wrap_up(&assignment.id, epoch).await.err());
        }
    }

    async fn on_status(&self, agent: api::AgentSummary) {
        let is_ready = agent.status.as_ref().is_some_and(|status| status.ready);
        if agent.session != 0 && !is_ready {
            let status = api::AgentStatus { ready: true, reason: String::new() };
            log_failure("ready", self.handle.set_status(status).await.err());
        }
    }
}

/// Logs the failure of an action that the replay can do without.
pub fn log_failure(action: &str, failed: Option<client::ActionError>) {
    if let Some(error) = failed {
        tracing::debug!(action, %error, "agent action failed");
    }
}
