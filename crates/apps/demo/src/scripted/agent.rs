//! The scripted agent, which turns the events of one session into calls of a script.
//!
//! The calls run concurrently within the caller's task, so a slow action never delays an event. The
//! agent's capacity bounds their number.

use std::collections::BTreeMap;
use std::pin::pin;

use client::{AgentSession, AgentSessionEvent, CallError, api};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;

use crate::scripted::assignment::{Assignment, AssignmentState};

/// What an agent does during one session.
pub trait AgentScript {
    /// Records an event before the agent acts on it.
    fn observe(&self, _event: &AgentSessionEvent) {}

    /// Accepts, declines or ignores an offer.
    fn on_offer(&self, offer: api::Offer) -> impl Future<Output = ()> + Send;

    /// Handles a conversation. Must return soon after the assignment has ended.
    fn on_assigned(&self, assignment: Assignment) -> impl Future<Output = ()> + Send;

    /// Reacts to a change of the agent's own state.
    fn on_status(&self, _agent: api::AgentSummary) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// An agent who follows a script. Dropping it cancels the script's pending calls.
///
/// [`Self::work`] reads a session of the SDK. With another transport, read each event inside
/// [`Self::act_until`] and pass it to [`Self::on_event`].
pub struct ScriptedAgent<'a, S> {
    script: &'a S,
    actions: FuturesUnordered<BoxFuture<'a, ()>>,
    /// The assigned conversations, by ID. Removing one ends its [`Assignment`].
    assigned: BTreeMap<String, watch::Sender<AssignmentState>>,
    has_snapshot: bool,
}

impl<'a, S: AgentScript> ScriptedAgent<'a, S> {
    /// Creates an agent for a new session.
    pub fn new(script: &'a S) -> Self {
        let actions = FuturesUnordered::new();
        Self { script, actions, assigned: BTreeMap::new(), has_snapshot: false }
    }

    /// Handles the session's events until `stop` completes.
    ///
    /// # Errors
    /// Fails if the session ends first.
    pub async fn work(
        &mut self,
        session: &mut AgentSession,
        stop: impl Future<Output = ()>,
    ) -> Result<(), CallError> {
        let mut stop = pin!(stop);
        loop {
            let event = tokio::select! {
                biased;
                () = &mut stop => None,
                event = self.act_until(session.next()) => event,
            };
            let Some(event) = event else { return Ok(()) };
            if let AgentSessionEvent::Ended(error) = &event {
                self.script.observe(&event);
                return Err(error.clone());
            }
            self.on_event(event);
        }
    }

    /// Ends all assignments, and waits for the script's pending calls.
    pub async fn finish(mut self, session: &mut AgentSession) {
        self.assigned.clear();
        while !self.actions.is_empty() {
            tokio::select! {
                biased;
                _ = self.actions.next() => {}
                // Discard the events, because responses stall behind unread ones.
                Some(_) = session.next() => {}
            }
        }
    }

    /// Runs the script's pending calls until `future` completes.
    pub async fn act_until<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                biased;
                Some(()) = self.actions.next() => {}
                output = &mut future => return output,
            }
        }
    }

    /// Updates the assignments, and starts the call of the script that an event requires.
    pub fn on_event(&mut self, event: AgentSessionEvent) {
        let script = self.script;
        script.observe(&event);
        match event {
            AgentSessionEvent::Ready => self.has_snapshot = true,
            AgentSessionEvent::Agent(agent) => self.actions.push(Box::pin(script.on_status(agent))),
            AgentSessionEvent::Offer(offer) => self.actions.push(Box::pin(script.on_offer(offer))),
            AgentSessionEvent::Assigned(assigned) => {
                let assignment = self.assign(assigned);
                self.actions.push(Box::pin(script.on_assigned(assignment)));
            }
            AgentSessionEvent::Item { conversation_id, item } => {
                if let Some(sender) = self.assigned.get(&conversation_id) {
                    sender.send_modify(|state| state.add(&item));
                }
            }
            AgentSessionEvent::Summary(summary) => {
                if let Some(sender) = self.assigned.get(&summary.conversation_id) {
                    sender.send_modify(|state| state.summary = summary);
                }
            }
            AgentSessionEvent::Removed(removed) => {
                self.assigned.remove(&removed.conversation_id);
            }
            _ => {}
        }
    }

    fn assign(&mut self, assigned: api::AssignedConversation) -> Assignment {
        let mut state = AssignmentState::new(assigned.conversation.unwrap_or_default());
        for item in &assigned.items {
            state.add(item);
        }
        let id = state.summary.conversation_id.clone();
        let (sender, state) = watch::channel(state);
        self.assigned.insert(id.clone(), sender);
        Assignment { id, is_left_over: !self.has_snapshot, state }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Idle;

    impl AgentScript for Idle {
        async fn on_offer(&self, _offer: api::Offer) {}

        async fn on_assigned(&self, _assignment: Assignment) {}
    }

    #[tokio::test(start_paused = true)]
    async fn assignment_follows_its_conversation_until_it_is_removed() {
        let mut agent = ScriptedAgent::new(&Idle);
        let mut assignment = agent.assign(api::AssignedConversation::default());
        let summary = api::ConversationSummary { owner_epoch: 2, ..Default::default() };
        agent.on_event(AgentSessionEvent::Summary(summary));
        assert_eq!(assignment.epoch(), 2);
        assert!(assignment.wait_until(|_| true).await);
        agent.on_event(AgentSessionEvent::Removed(api::ConversationRemoved::default()));
        assert!(!assignment.wait_until(|_| true).await);
    }
}
