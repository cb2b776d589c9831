//! The API calls of a replayed dialogue, with retries.
//!
//! Retries reuse the request ID as long as the sender is the same. If the assignee changes while a
//! reply's outcome is unknown, the transcript is checked before the new assignee resends it. `play`
//! determines the order of the calls.

use client::api::{self, ErrorReason, agent_session_request::Request};
use client::{ActionError, CallError};
use proto_api::rpc::Rpc;

use super::player::{Assignee, DialoguePlayer};

/// Maximum attempts to finish wrap-up. A few are enough, because wrap-up also ends on its own after
/// a timeout.
const WRAP_UP_ATTEMPTS: usize = 3;

/// A turn that the server acknowledged.
pub struct AckedTurn {
    /// The sender: a customer's ID or an agent's name.
    pub name: String,
    /// The request ID under which the message is stored.
    pub request_id: String,
    /// The message's sequence number in the transcript.
    pub sequence: u64,
}

impl DialoguePlayer {
    pub(super) async fn send_as_customer(&mut self, text: &str) -> anyhow::Result<AckedTurn> {
        let draft = api::SendRequest {
            request_id: self.context.customers.request_id(),
            text: text.to_owned(),
            ..Default::default()
        };
        loop {
            let writer = self.conversation.writer();
            let error = match self.while_processing_events(writer.resend(draft.clone())).await? {
                Ok(sent) => {
                    return Ok(AckedTurn {
                        name: self.customer.clone(),
                        request_id: draft.request_id,
                        sequence: sent.sequence,
                    });
                }
                Err(unsent) => unsent.error,
            };
            if !error.is_retryable() {
                return Err(refused("the customer's message", &error));
            }
            self.wait_before_retry("the customer's message", &error).await?;
        }
    }

    pub(super) async fn send_as_agent(&mut self, text: &str) -> anyhow::Result<AckedTurn> {
        let mut request_id = self.context.agents.request_id();
        let mut speaker: Option<Assignee> = None;
        loop {
            let owner = self.assignee().await?;
            if let Some(before) = speaker.filter(|before| *before != owner) {
                let found = self.find_message(&request_id).await?;
                if let Some(sequence) = found {
                    return Ok(self.acked_turn(before, request_id, sequence));
                }
                request_id = self.context.agents.request_id();
            }
            speaker = Some(owner);
            let error = match self.reply(owner, &request_id, text).await? {
                Ok(done) => return Ok(self.acked_turn(owner, request_id, done.sequence)),
                Err(failed) => failed.error,
            };
            let is_transient = error.reason == ErrorReason::AgentUnreachable;
            if !error.is_retryable() && !is_assignment_stale(error.reason) && !is_transient {
                return Err(refused("the agent's message", &error));
            }
            if is_assignment_stale(error.reason) && self.assignee == Some(owner) {
                self.clear_assignee();
            }
            self.wait_before_retry("the agent's message", &error).await?;
        }
    }

    async fn reply(
        &mut self,
        owner: Assignee,
        request_id: &str,
        text: &str,
    ) -> anyhow::Result<Result<api::ActionDone, ActionError>> {
        let stage = self.context.clone();
        let reply = Request::Reply(api::ReplyRequest {
            request_id: request_id.to_owned(),
            conversation_id: self.conversation_id.clone(),
            owner_epoch: owner.epoch,
            text: text.to_owned(),
            ..Default::default()
        });
        let call =
            async move { stage.replay_agents.handle(owner.agent_index).await.perform(reply).await };
        self.while_processing_events(call).await
    }

    fn acked_turn(&self, owner: Assignee, request_id: String, sequence: u64) -> AckedTurn {
        AckedTurn {
            name: self.context.replay_agents.agent(owner.agent_index).to_owned(),
            request_id,
            sequence,
        }
    }

    /// Returns the sequence number of the message with `request_id`, if the transcript contains it.
    async fn find_message(&mut self, request_id: &str) -> anyhow::Result<Option<u64>> {
        let stage = self.context.clone();
        let id = self.conversation_id.clone();
        let read = async move { stage.read_back(&id).await };
        let transcript = self.while_processing_events(read).await??;
        let found = transcript.items.iter().find(|item| match &item.content {
            Some(api::transcript_item::Content::Message(message)) => {
                message.request_id == request_id
            }
            _ => false,
        });
        Ok(found.map(|item| item.sequence))
    }

    pub(super) async fn close(&mut self) -> anyhow::Result<()> {
        let request = api::CloseRequest {
            conversation_id: self.conversation_id.clone(),
            request_id: self.context.customers.request_id(),
            reason: "the dialogue has ended".to_owned(),
        };
        self.call_as_customer("the close", request).await
    }

    pub(super) async fn rate(&mut self, score: u32) -> anyhow::Result<()> {
        let request = api::RateRequest {
            conversation_id: self.conversation_id.clone(),
            request_id: self.context.customers.request_id(),
            score,
            comment: String::new(),
        };
        self.call_as_customer("the rating", request).await
    }

    /// Repeats a call until it succeeds or is refused. `what` names the call in errors.
    async fn call_as_customer(&mut self, what: &str, request: impl Rpc) -> anyhow::Result<()> {
        let client = self.context.customers.clone();
        loop {
            let error = match self.while_processing_events(client.call(request.clone())).await? {
                Ok(_) => return Ok(()),
                Err(error) => error,
            };
            if !error.is_retryable() {
                return Err(refused(what, &error));
            }
            self.wait_before_retry(what, &error).await?;
        }
    }

    /// Ends wrap-up to free the agent immediately. Failures are ignored, because wrap-up also ends
    /// after a timeout.
    pub(super) async fn finish_wrap_up(&mut self) {
        let Some(owner) = self.assignee else { return };
        let finish = Request::FinishWrapUp(api::FinishWrapUpRequest {
            request_id: self.context.agents.request_id(),
            conversation_id: self.conversation_id.clone(),
            owner_epoch: owner.epoch,
            ..Default::default()
        });
        for _ in 0..WRAP_UP_ATTEMPTS {
            let handle = self.context.replay_agents.handle(owner.agent_index).await;
            match handle.perform(finish.clone()).await {
                Err(failed) if failed.error.is_retryable() => continue,
                Err(failed) => {
                    tracing::debug!(error = %failed.error, "failed to finish wrap-up");
                    return;
                }
                Ok(_) => return,
            }
        }
    }
}

/// Returns true if the error means that the agent's login has ended or the conversation has changed
/// hands, so the next assignee should continue the conversation.
fn is_assignment_stale(reason: ErrorReason) -> bool {
    matches!(
        reason,
        ErrorReason::StaleOwnerEpoch
            | ErrorReason::StaleSession
            | ErrorReason::WrongState
            | ErrorReason::AgentNotLoggedIn
    )
}

fn refused(what: &str, error: &CallError) -> anyhow::Error {
    anyhow::anyhow!("{what} was refused: {error} ({})", error.reason_name())
}
