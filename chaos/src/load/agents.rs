//! Simulated agents: they accept every offer and reply to customer messages, with one reply in
//! flight per conversation. They close the request of a visitor who has left.
//!
//! Occasionally an agent also sends a reply with a stale owner epoch (the conversation's fencing
//! token), which the server must refuse. The customers are in `customers`.

use cli_services::support::dialogue::Speaker;
use client::{AgentLogin, AgentSessionEvent, AgentSessionHandle, api};
use demo::scripted::{AgentScript, Assignment, ScriptedAgent};
use parking_lot::Mutex;
use sim::load::agents::{LoginCall, accept, reply, stale_reply};
use sim::load::{ClientCtx, readers};

use super::LoadSignals;
use super::customers::next_message;

/// One in this many replies is followed by a reply with an outdated owner epoch (the conversation's
/// fencing token), which the server must refuse.
const LATE_ONE_IN: u64 = 20;

/// Runs one agent until the load stops, signing in again whenever the session ends.
pub async fn run(ctx: ClientCtx, signals: LoadSignals) {
    while !signals.is_stopped() {
        let login = AgentLogin { agent: ctx.name.clone(), ready: true, ..AgentLogin::default() };
        let logging_in = LoginCall::begin(&ctx, &login);
        let mut session = ctx.client.agent().start_session(login);
        let script = ChaosAgent {
            ctx: ctx.clone(),
            login: Mutex::new(logging_in),
            handle: session.handle(),
            signals: signals.clone(),
        };
        let mut agent = ScriptedAgent::new(&script);
        // Faults end sessions. The history has the calls that failed as a result.
        agent.work(&mut session, signals.stopped()).await.ok();
        // A call is only recorded in the history when it finishes.
        agent.finish(&mut session).await;
        // A pause can be longer than the time that the clients get to stop.
        tokio::select! {
            biased;
            () = signals.stopped() => {}
            () = ctx.pause() => {}
        }
    }
}

struct ChaosAgent {
    ctx: ClientCtx,
    login: Mutex<LoginCall>,
    handle: AgentSessionHandle,
    signals: LoadSignals,
}

impl AgentScript for ChaosAgent {
    fn observe(&self, event: &AgentSessionEvent) {
        self.login.lock().on_event(event);
        match event {
            AgentSessionEvent::Assigned(assigned) => {
                if let Some(summary) = &assigned.conversation {
                    readers::observed(&self.ctx, &summary.conversation_id, &assigned.items);
                }
            }
            AgentSessionEvent::Item { conversation_id, item } => {
                readers::observed(&self.ctx, conversation_id, std::slice::from_ref(item));
            }
            _ => {}
        }
    }

    async fn on_offer(&self, offer: api::Offer) {
        self.handle.ack_offer(&offer.offer_id);
        accept(&self.ctx, &self.handle, &offer).await;
    }

    async fn on_assigned(&self, mut assignment: Assignment) {
        let summary = assignment.state().summary.clone();
        if summary.asynchronous && summary.account.starts_with("web-") {
            // The request would otherwise take a chat's place until the end of the run. The history
            // allows a conversation to end at any time, so it omits the call.
            let reason = "the visitor has left";
            self.handle.close(&assignment.id, summary.owner_epoch, reason).await.ok();
            return;
        }
        let mut answered = assignment.state().last_reply;
        while assignment.wait_until(move |state| state.last_question > answered).await {
            answered = assignment.state().last_question;
            self.answer(&assignment.id, assignment.epoch(), &summary.customer).await;
        }
    }
}

impl ChaosAgent {
    async fn answer(&self, id: &str, epoch: u64, customer: &str) {
        let text = next_message(&self.ctx, &self.signals, Speaker::Agent, customer);
        reply(&self.ctx, &self.handle, id, epoch, &text).await;
        if epoch > 0 && self.ctx.random.below(LATE_ONE_IN) == 0 {
            stale_reply(&self.ctx, &self.handle, id, epoch - 1).await;
        }
    }
}
