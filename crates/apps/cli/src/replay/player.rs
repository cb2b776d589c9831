//! Plays both sides of one dialogue, from opening the conversation to rating it.
//!
//! Each turn waits until the other party's client has received the previous one. After five minutes
//! without progress, the dialogue fails with an error that names what it was waiting for.
//!
//! `agents` runs the agent sessions, `calls` makes and retries the API calls, and `verify` compares
//! the transcripts.

use std::sync::Arc;
use std::time::Duration;

use cli_core::dialogue::{Dialogue, Speaker, Turn};
use client::api::{self, ErrorReason};
use client::{CallError, Conversation, ConversationEvent};
use platform::mailbox;
use tokio::time::{Instant, sleep, timeout_at};

use super::calls::AckedTurn;
use super::context::{ReplayContext, pause_before};
use super::event_router::{ReplayAgentEvent, ReplayAgentEventKind};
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

/// The agent assigned to the conversation, with the owner epoch (fencing token) that the agent's
/// actions must carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assignee {
    pub(super) agent_index: usize,
    pub(super) epoch: u64,
}

/// Tracks the transcript items that one party's client has received.
#[derive(Debug, Default)]
struct ReceivedItems {
    last: u64,
    /// The sequence numbers and arrival times of items received since the current turn began.
    arrivals: Vec<(u64, Instant)>,
}

/// The state of one dialogue while it is played.
pub struct DialoguePlayer {
    pub(super) context: Arc<ReplayContext>,
    dialogue: Arc<Dialogue>,
    pub(super) customer: String,
    pub(super) conversation: Conversation,
    pub(super) conversation_id: String,
    agent_events: mailbox::Receiver<ReplayAgentEvent>,
    pub(super) assignee: Option<Assignee>,
    /// Whether the assignee's client has received the transcript.
    agent_has_transcript: bool,
    accepted_at: Option<Instant>,
    by_customer: ReceivedItems,
    by_agent: ReceivedItems,
    progress_at: Instant,
    outcome: DialogueOutcome,
}

/// Plays `dialogue` to the end. `number` is its index in the replay, from which the customer's ID
/// and satisfaction rating are derived.
pub async fn play(
    context: Arc<ReplayContext>,
    dialogue: Arc<Dialogue>,
    number: usize,
) -> DialogueOutcome {
    let customer = context.customer_key(number);
    let agent_events = context.event_router.register(&customer);
    let failed = |error: anyhow::Error| Some(format!("{error:#}"));
    let outcome =
        match DialoguePlayer::open(context.clone(), dialogue, customer.clone(), agent_events).await
        {
            Ok(mut play) => {
                let ended = play.run(number).await;
                play.outcome.failure = ended.err().and_then(failed);
                play.outcome
            }
            Err(error) => DialogueOutcome { failure: failed(error), ..Default::default() },
        };
    context.event_router.unregister(&customer);
    outcome
}

impl DialoguePlayer {
    /// Opens the conversation, records the opening message if the customer speaks first, and waits
    /// for an agent.
    async fn open(
        context: Arc<ReplayContext>,
        dialogue: Arc<Dialogue>,
        customer: String,
        agent_events: mailbox::Receiver<ReplayAgentEvent>,
    ) -> anyhow::Result<Self> {
        let began = Instant::now();
        let request = api::OpenRequest {
            request_id: context.customers.request_id(),
            account: context.accounts.for_language(&dialogue.language).to_owned(),
            customer: customer.clone(),
            display_name: dialogue.id.clone(),
            language: dialogue.language.clone(),
            topics: dialogue.topics.clone(),
            text: dialogue.opening().to_owned(),
            synthetic: context.synthetic,
            ..Default::default()
        };
        let acked = |sequence| AckedTurn {
            name: customer.clone(),
            request_id: request.request_id.clone(),
            sequence,
        };
        let opened = context.open(request.clone()).await?;
        let conversation_id = opened.conversation_id;
        let mut play = Self {
            conversation: context.customers.customer().stream_conversation(&conversation_id, 0),
            conversation_id: conversation_id.clone(),
            customer: customer.clone(),
            dialogue: dialogue.clone(),
            context,
            agent_events,
            assignee: None,
            agent_has_transcript: false,
            accepted_at: None,
            by_customer: ReceivedItems::default(),
            by_agent: ReceivedItems::default(),
            progress_at: Instant::now(),
            outcome: DialogueOutcome { conversation_id, ..Default::default() },
        };
        if !dialogue.opening().is_empty() {
            play.record_sent(&dialogue.turns[0], acked(opened.sequence), began);
        }
        play.wait_for_agent(began).await;
        Ok(play)
    }

    /// Waits for an agent and records the wait time. A timeout is ignored here, because the first
    /// turn waits for the same condition and reports it.
    async fn wait_for_agent(&mut self, began: Instant) {
        let sent = self.outcome.sent.last().map_or(0, |sent| sent.sequence);
        let waited = self.wait_until("an agent", |play| play.agent_has(sent)).await;
        if let (Ok(()), Some(accepted_at)) = (waited, self.accepted_at) {
            let wait = accepted_at.saturating_duration_since(began);
            self.context.measure(|stats| stats.wait.record(wait));
        }
    }

    async fn run(&mut self, number: usize) -> anyhow::Result<()> {
        let dialogue = self.dialogue.clone();
        self.assignee().await?;
        for turn in dialogue.turns.iter().skip(self.outcome.sent.len()) {
            sleep(pause_before(&turn.text, self.context.speed)).await;
            self.by_customer.arrivals.clear();
            self.by_agent.arrivals.clear();
            self.turn(turn).await?;
        }
        self.close().await?;
        let score = 1 + u32::try_from(number % 5)?;
        self.rate(score).await?;
        self.outcome.score = score;
        self.finish_wrap_up().await;
        Ok(())
    }

    /// Sends one turn and waits until the other party has received it.
    async fn turn(&mut self, turn: &Turn) -> anyhow::Result<()> {
        let began = Instant::now();
        let acked = match turn.from {
            Speaker::Customer => self.send_as_customer(&turn.text).await?,
            Speaker::Agent => self.send_as_agent(&turn.text).await?,
        };
        let sequence = acked.sequence;
        self.record_sent(turn, acked, began);
        let received = match turn.from {
            Speaker::Customer => {
                let has = |play: &Self| play.agent_has(sequence);
                self.wait_until("delivery to the agent", has).await?;
                &self.by_agent
            }
            Speaker::Agent => {
                let has = |play: &Self| play.by_customer.last >= sequence;
                self.wait_until("delivery to the customer", has).await?;
                &self.by_customer
            }
        };
        let delivered = received.first_at(sequence).saturating_duration_since(began);
        self.context.measure(|stats| stats.delivery.record(delivered));
        Ok(())
    }

    fn record_sent(&mut self, turn: &Turn, acked: AckedTurn, began: Instant) {
        let now = Instant::now();
        self.progress_at = now;
        self.context.measure(|stats| {
            stats.messages += 1;
            stats.ack.record(now - began);
        });
        self.context.progress_bar.inc(1);
        self.outcome.sent.push(SentMessage {
            from: turn.from,
            name: acked.name,
            text: turn.text.clone(),
            request_id: acked.request_id,
            sequence: acked.sequence,
        });
    }

    fn agent_has(&self, sequence: u64) -> bool {
        self.assignee.is_some() && self.agent_has_transcript && self.by_agent.last >= sequence
    }

    /// Waits until an assigned agent has received every message so far, and returns that agent.
    pub(super) async fn assignee(&mut self) -> anyhow::Result<Assignee> {
        let sent = self.outcome.sent.last().map_or(0, |sent| sent.sequence);
        self.wait_until("an assigned agent", |play| play.agent_has(sent)).await?;
        self.assignee
            .ok_or_else(|| anyhow::anyhow!("the conversation lost its assigned agent unexpectedly"))
    }

    /// Processes events from both clients until `reached` returns true. Fails after
    /// `PROGRESS_TIMEOUT` without progress.
    async fn wait_until(
        &mut self,
        what: &str,
        reached: impl Fn(&Self) -> bool,
    ) -> anyhow::Result<()> {
        while !reached(self) {
            let by = self.progress_at + PROGRESS_TIMEOUT;
            match timeout_at(by, self.step()).await {
                Ok(stepped) => stepped?,
                Err(_) => anyhow::bail!(
                    "no progress for {} s after turn {} while waiting for {what} (assignee {:?}, \
                     agent received up to item {}, customer up to item {})",
                    PROGRESS_TIMEOUT.as_secs(),
                    self.outcome.sent.len(),
                    self.assignee,
                    self.by_agent.last,
                    self.by_customer.last,
                ),
            }
        }
        Ok(())
    }

    /// Awaits `work` while processing events from both clients.
    pub(super) async fn while_processing_events<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> anyhow::Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                done = &mut work => return Ok(done),
                stepped = self.step() => stepped?,
            }
        }
    }

    /// Waits before a retry, or fails if there has been no progress for `PROGRESS_TIMEOUT`.
    pub(super) async fn wait_before_retry(
        &mut self,
        what: &str,
        error: &CallError,
    ) -> anyhow::Result<()> {
        if self.progress_at.elapsed() >= PROGRESS_TIMEOUT {
            anyhow::bail!("{what}: no progress for {} s: {error}", PROGRESS_TIMEOUT.as_secs());
        }
        tracing::debug!(conversation = self.conversation_id, what, %error, "retrying call");
        self.while_processing_events(sleep(RETRY_DELAY)).await
    }

    /// Waits for the next event from either client and applies it.
    async fn step(&mut self) -> anyhow::Result<()> {
        tokio::select! {
            biased;
            agent_events = self.agent_events.recv() => match agent_events {
                Some(event) => self.on_agent_event(event),
                None => anyhow::bail!("the agent sessions have ended"),
            },
            event = self.conversation.next() => self.on_customer_event(event)?,
        }
        Ok(())
    }

    fn on_agent_event(&mut self, event: ReplayAgentEvent) {
        let ReplayAgentEvent { agent_index, at, kind } = event;
        let is_assignee =
            |play: &Self| play.assignee.is_some_and(|assignee| assignee.agent_index == agent_index);
        match kind {
            ReplayAgentEventKind::Accepted { epoch } => {
                self.accepted_at.get_or_insert(at);
                self.set_assignee(Assignee { agent_index, epoch });
            }
            ReplayAgentEventKind::Assigned { epoch, last_sequence } => {
                // If the response to an accept was lost, the next snapshot still shows the
                // assignment.
                self.accepted_at.get_or_insert(at);
                self.set_assignee(Assignee { agent_index, epoch });
                if is_assignee(self) {
                    self.agent_has_transcript = true;
                    self.by_agent.up_to(last_sequence, at);
                }
            }
            ReplayAgentEventKind::Item { sequence } if is_assignee(self) => {
                self.by_agent.up_to(sequence, at)
            }
            ReplayAgentEventKind::Unassigned if is_assignee(self) => self.clear_assignee(),
            ReplayAgentEventKind::Item { .. } | ReplayAgentEventKind::Unassigned => {}
        }
        self.progress_at = self.progress_at.max(at);
    }

    fn set_assignee(&mut self, assignee: Assignee) {
        match self.assignee {
            Some(known) if known.epoch > assignee.epoch => {}
            Some(known) if known.agent_index == assignee.agent_index => {
                self.assignee = Some(assignee)
            }
            _ => {
                self.clear_assignee();
                self.assignee = Some(assignee);
            }
        }
    }

    pub(super) fn clear_assignee(&mut self) {
        self.assignee = None;
        self.agent_has_transcript = false;
        self.by_agent.last = 0;
    }

    fn on_customer_event(&mut self, event: Option<ConversationEvent>) -> anyhow::Result<()> {
        match event {
            Some(ConversationEvent::Item(item)) => {
                let now = Instant::now();
                self.by_customer.up_to(item.sequence, now);
                self.progress_at = now;
            }
            Some(ConversationEvent::Ended(error)) => self.reattach(&error)?,
            None => anyhow::bail!("the customer's stream has ended"),
            Some(_) => {}
        }
        Ok(())
    }

    fn reattach(&mut self, error: &CallError) -> anyhow::Result<()> {
        let closed = error.reason == ErrorReason::ConversationClosed;
        if !error.is_retryable() && !closed {
            anyhow::bail!("the customer's stream was refused: {error}");
        }
        let customer = self.context.customers.customer();
        self.conversation =
            customer.stream_conversation(&self.conversation_id, self.by_customer.last);
        Ok(())
    }
}

impl ReceivedItems {
    fn up_to(&mut self, sequence: u64, at: Instant) {
        self.last = self.last.max(sequence);
        self.arrivals.push((sequence, at));
    }

    fn first_at(&self, sequence: u64) -> Instant {
        let arrived = self.arrivals.iter().find(|(seen, _)| *seen >= sequence);
        arrived.map_or_else(Instant::now, |(_, at)| *at)
    }
}
