//! Plays both sides of one dialogue, from opening the conversation to rating it.
//!
//! Each turn waits until the other party's client has received the previous one. After five minutes
//! without progress, the dialogue fails with an error that names what it was waiting for.
//!
//! Retries reuse the request ID as long as the sender is the same. If the assignee changes while a
//! reply's outcome is unknown, the transcript is checked before the new assignee resends it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use cli_services::support::dialogue::{Dialogue, Speaker, Turn};
use client::CallError;
use client::api::agent_session_request::Request;
use client::api::transcript_item::Content;
use client::api::{self, ErrorReason};
use demo::scripted::ScriptedCustomer;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::agents::{Assignee, log_failure};
use super::context::{ReplayContext, pause_before, retry};
use super::verify::SentMessage;

/// How long a dialogue may go without progress. This is enough for two rolling restarts of three
/// nodes.
pub const PROGRESS_TIMEOUT: Duration = Duration::from_secs(300);
/// Delay before retrying a call for which the SDK has exhausted its own retry budget.
pub const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The outcome of playing one dialogue.
#[derive(Debug, Default)]
pub struct DialogueOutcome {
    /// The ID of the conversation, or empty if it was never opened.
    pub conversation_id: String,
    /// The acknowledged messages, in order.
    pub sent: Vec<SentMessage>,
    /// The customer's satisfaction rating (1 to 5) that the server acknowledged, or 0 if there is
    /// none.
    pub score: u32,
    /// The error that stopped the dialogue early, if any.
    pub failure: Option<String>,
}

/// The state of one dialogue while it is played.
struct DialoguePlayer<'a> {
    context: &'a ReplayContext,
    customer_id: &'a str,
    customer: ScriptedCustomer,
    assignees: watch::Receiver<Option<Assignee>>,
    progress_at: Instant,
    outcome: &'a mut DialogueOutcome,
}

/// Plays `dialogue` to the end. `number` is its index in the replay, from which the customer's ID
/// and satisfaction rating are derived.
pub async fn play(
    context: Arc<ReplayContext>,
    dialogue: Arc<Dialogue>,
    number: usize,
) -> DialogueOutcome {
    let customer_id = context.customer_key(number);
    let score = 1 + (number % 5) as u32;
    let mut outcome = DialogueOutcome::default();
    let played = converse(&context, &dialogue, &customer_id, score, &mut outcome).await;
    outcome.failure = played.err().map(|error| format!("{error:#}"));
    context.replay_agents.unregister(&customer_id);
    outcome
}

async fn converse(
    context: &ReplayContext,
    dialogue: &Dialogue,
    customer_id: &str,
    score: u32,
    outcome: &mut DialogueOutcome,
) -> anyhow::Result<()> {
    let assignees = context.replay_agents.register(customer_id);
    let began = Instant::now();
    let request = api::OpenRequest {
        request_id: context.customers.request_id(),
        account: context.accounts.for_language(&dialogue.language).to_owned(),
        customer: customer_id.to_owned(),
        display_name: dialogue.id.clone(),
        language: dialogue.language.clone(),
        topics: dialogue.topics.clone(),
        text: dialogue.opening().to_owned(),
        synthetic: context.synthetic,
        ..Default::default()
    };
    let client = context.customers.customer();
    let opened = retry(|| client.open(request.clone())).await;
    let opened = opened.context("failed to open the conversation")?;
    let customer = ScriptedCustomer::connect(&context.customers, &opened.conversation_id);
    outcome.conversation_id = opened.conversation_id;
    let progress_at = Instant::now();
    let mut player =
        DialoguePlayer { context, customer_id, customer, assignees, progress_at, outcome };
    if !request.text.is_empty() {
        let opening = message(&dialogue.turns[0], customer_id, request.request_id);
        player.record_sent(SentMessage { sequence: opened.sequence, ..opening }, began);
    }

    let assigned_at = player.assignee().await?.assignment.state().received_at;
    context.measure(|stats| stats.wait.record(assigned_at.saturating_duration_since(began)));
    for turn in &dialogue.turns[player.outcome.sent.len()..] {
        sleep(pause_before(&turn.text, context.speed)).await;
        player.play_turn(turn).await?;
    }
    player.finish(score).await
}

impl DialoguePlayer<'_> {
    /// Sends one turn and waits until the other party has received it.
    async fn play_turn(&mut self, turn: &Turn) -> anyhow::Result<()> {
        let began = Instant::now();
        self.progress_at = began;
        let received_at = match turn.from {
            Speaker::Customer => {
                let sent = self.send(turn).await.context("the customer's message")?;
                self.record_sent(sent, began);
                self.assignee().await?.assignment.state().received_at
            }
            Speaker::Agent => {
                let sent = self.reply(turn).await.context("the agent's message")?;
                let sequence = sent.sequence;
                self.record_sent(sent, began);
                while self.customer.cursor < sequence {
                    self.receive_item().await.context("waiting for delivery to the customer")?;
                }
                self.customer.replied_at.unwrap_or_else(Instant::now)
            }
        };
        let delivery = received_at.saturating_duration_since(began);
        self.context.measure(|stats| stats.delivery.record(delivery));
        Ok(())
    }

    fn record_sent(&mut self, sent: SentMessage, began: Instant) {
        self.progress_at = Instant::now();
        self.context.measure(|stats| {
            stats.messages += 1;
            stats.ack.record(self.progress_at - began);
        });
        self.context.progress_bar.inc(1);
        self.outcome.sent.push(sent);
    }

    /// Sends a turn as the customer.
    async fn send(&mut self, turn: &Turn) -> anyhow::Result<SentMessage> {
        let draft = message(turn, self.customer_id, self.context.customers.request_id());
        let request = api::SendRequest {
            request_id: draft.request_id.clone(),
            text: turn.text.clone(),
            ..Default::default()
        };
        loop {
            let writer = self.customer.writer();
            match self.listen_until(writer.resend(request.clone())).await? {
                Ok(sent) => return Ok(SentMessage { sequence: sent.sequence, ..draft }),
                Err(unsent) if unsent.error.is_retryable() => self.back_off(unsent.error).await?,
                Err(unsent) => return Err(refused(&unsent.error)),
            }
        }
    }

    /// Sends a turn as the assignee.
    async fn reply(&mut self, turn: &Turn) -> anyhow::Result<SentMessage> {
        let mut assignee = self.assignee().await?;
        loop {
            let epoch = assignee.assignment.epoch();
            let draft = message(turn, &assignee.name, self.context.agents.request_id());
            let request = Request::Reply(api::ReplyRequest {
                request_id: draft.request_id.clone(),
                conversation_id: self.customer.id.clone(),
                owner_epoch: epoch,
                text: turn.text.clone(),
                ..Default::default()
            });
            while assignee.name == draft.name && assignee.assignment.epoch() == epoch {
                match self.listen_until(assignee.handle.perform(request.clone())).await? {
                    Ok(done) => return Ok(SentMessage { sequence: done.sequence, ..draft }),
                    Err(failed) if may_reply_later(&failed.error) => {
                        self.back_off(failed.error).await?
                    }
                    Err(failed) => return Err(refused(&failed.error)),
                }
                assignee = self.assignee().await?;
            }
            if let Some(sequence) = self.find_message(&draft.request_id).await? {
                return Ok(SentMessage { sequence, ..draft });
            }
        }
    }

    /// Returns the sequence number of the message with `request_id`, if the transcript contains it.
    async fn find_message(&mut self, request_id: &str) -> anyhow::Result<Option<u64>> {
        let context = self.context;
        let id = self.customer.id.clone();
        let transcript = self.listen_until(context.read_back(&id)).await??;
        let found = transcript.items.iter().find(|item| match &item.content {
            Some(Content::Message(message)) => message.request_id == request_id,
            _ => false,
        });
        Ok(found.map(|item| item.sequence))
    }

    /// Closes and rates the conversation, and frees the agent before wrap-up times out.
    async fn finish(&mut self, score: u32) -> anyhow::Result<()> {
        let client = self.context.customers.customer();
        let close = api::CloseRequest {
            conversation_id: self.customer.id.clone(),
            request_id: self.context.customers.request_id(),
            reason: "the dialogue has ended".to_owned(),
        };
        let closing = retry(|| client.close(close.clone()));
        self.listen_until(closing).await?.context("failed to close the conversation")?;
        let rate = api::RateRequest {
            conversation_id: self.customer.id.clone(),
            request_id: self.context.customers.request_id(),
            score,
            comment: String::new(),
        };
        retry(|| client.rate(rate.clone())).await.context("failed to rate the conversation")?;
        self.outcome.score = score;
        let assignee = self.assignees.borrow().clone();
        if let Some(Assignee { handle, assignment, .. }) = assignee {
            let finished = handle.finish_wrap_up(&assignment.id, assignment.epoch()).await;
            log_failure("wrap-up", finished.err());
        }
        Ok(())
    }

    /// Waits until an assigned agent has received every message so far, and returns that agent.
    async fn assignee(&mut self) -> anyhow::Result<Assignee> {
        let sequence = self.outcome.sent.last().map_or(0, |sent| sent.sequence);
        let mut assignees = self.assignees.clone();
        loop {
            let latest = assignees.borrow_and_update().clone();
            tokio::select! {
                biased;
                changed = assignees.changed() => changed?,
                Some(assignee) = wait_for_delivery(latest, sequence) => return Ok(assignee),
                received = self.receive_item() => {
                    received.context("waiting for delivery to an agent")?;
                }
            }
        }
    }

    async fn back_off(&mut self, error: CallError) -> anyhow::Result<()> {
        tracing::debug!(conversation = self.customer.id, %error, "retrying call");
        self.listen_until(sleep(RETRY_DELAY)).await.context(error)
    }

    /// Awaits `work` while the customer stays connected and the dialogue makes progress.
    async fn listen_until<T>(&mut self, work: impl Future<Output = T>) -> anyhow::Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                done = &mut work => return Ok(done),
                received = self.receive_item() => received?,
            }
        }
    }

    /// Waits for the customer's next item. Fails after `PROGRESS_TIMEOUT` without progress.
    async fn receive_item(&mut self) -> anyhow::Result<()> {
        let cursor = self.customer.cursor;
        loop {
            let receiving = self.customer.wait_until(|now| now.cursor > cursor);
            let received = timeout_at(self.progress_at + PROGRESS_TIMEOUT, receiving).await;
            let Ok(is_received) = received else {
                let turns = self.outcome.sent.len();
                bail!("no progress for {PROGRESS_TIMEOUT:?} after turn {turns} and item {cursor}");
            };
            if is_received {
                self.progress_at = Instant::now();
                return Ok(());
            }
            let error = self.customer.error.take().context("the customer's stream has ended")?;
            if !error.is_retryable() && error.reason != ErrorReason::ConversationClosed {
                bail!("the customer's stream was refused: {error}");
            }
            self.customer.reconnect();
        }
    }
}

/// Waits until the assignee has the message at `sequence`. Returns `None` if the assignment ends.
async fn wait_for_delivery(assignee: Option<Assignee>, sequence: u64) -> Option<Assignee> {
    let mut assignee = assignee?;
    let delivered = assignee.assignment.wait_until(|state| {
        state.summary.agent == assignee.name
            && state.last_question.max(state.last_reply) >= sequence
    });
    let is_delivered = delivered.await;
    is_delivered.then_some(assignee)
}

/// Describes a message that has no sequence number yet.
fn message(turn: &Turn, sender: &str, request_id: String) -> SentMessage {
    let name = sender.to_owned();
    SentMessage { from: turn.from, name, text: turn.text.clone(), request_id, sequence: 0 }
}

/// Returns true if this agent or the next assignee may still be able to send a reply that failed.
fn may_reply_later(error: &CallError) -> bool {
    error.is_retryable()
        || matches!(
            error.reason,
            ErrorReason::AgentUnreachable
                | ErrorReason::StaleOwnerEpoch
                | ErrorReason::StaleSession
                | ErrorReason::WrongState
                | ErrorReason::AgentNotLoggedIn
        )
}

fn refused(error: &CallError) -> anyhow::Error {
    anyhow::anyhow!("refused: {error} ({})", error.reason_name())
}
