//! The client-side state machine of a conversation stream.
//!
//! It performs no I/O and reads no clock. Items are delivered in order, exactly once. At most one
//! message is in flight. A message leaves the outbox only when it is acknowledged, is permanently
//! refused or times out. The event loop is in `stream_driver`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mutants::mutant;
use proto_api::v1::{self as api, stream_conversation_request, stream_conversation_response};
use tokio::time::Instant;

use super::{
    ConversationCommand, ConversationEvent, FallbackSend, SendResponder, StreamStart, UnsentMessage,
};
use crate::backoff::Backoff;
use crate::call::{ClientCore, ENDPOINT_METADATA_KEY};
use crate::deps::ClientDeps;
use crate::error::{CallError, CallErrorKind};
use crate::spooled::SpooledMessages;
use crate::stream_driver::{self, StreamStateMachine};

/// Maximum number of messages in the outbox. A person never types this many, and a program can
/// wait.
pub(crate) const OUTBOX_MAX: usize = 64;

/// How long the stream must be down before messages are sent as unary calls. A leader election
/// between nearby sites finishes within this time.
const FALLBACK_DELAY: Duration = Duration::from_secs(2);

/// An instruction from this state machine to the event loop, which runs them in order.
pub(crate) type Step = stream_driver::DriverStep<ConversationStreamState>;

#[derive(Debug)]
struct OutboxEntry {
    request: api::SendRequest,
    answer: Option<SendResponder>,
    deadline: Instant,
    /// Whether the message was sent at least once without being definitely rejected.
    written: bool,
    not_before: Option<Instant>,
    /// When to retry the unary fallback if the stream is still down.
    fallback_retry_at: Option<Instant>,
    /// The endpoint that last confirmed that its isolated site still stores the previous message
    /// for later delivery.
    spool_endpoint: Option<String>,
    /// Whether an isolated site spooled the message and the sender was notified. A spooled message
    /// has no deadline: it waits until the stream reconnects.
    spooled: bool,
    backoff: Backoff,
    last_error: Option<CallError>,
}

impl OutboxEntry {
    fn new(request: api::SendRequest, deadline: Instant, backoff: &Backoff) -> Self {
        Self {
            request,
            answer: None,
            deadline,
            written: false,
            not_before: None,
            fallback_retry_at: None,
            spool_endpoint: None,
            spooled: false,
            backoff: backoff.clone(),
            last_error: None,
        }
    }

    fn is_expired(&self, now: Instant) -> bool {
        !self.spooled && self.deadline <= now
    }

    /// Marks the message as spooled (stored by an isolated site for later delivery) and returns
    /// `error` to the waiting sender, if any. The message stays in the outbox to be resent.
    fn mark_spooled(&mut self, error: CallError) -> Option<Step> {
        self.spooled = true;
        let answer = self.answer.take()?;
        let draft = self.request.clone();
        Some(Step::Complete(answer, Err(UnsentMessage { error, draft })))
    }
}

/// The state of one conversation stream.
pub(crate) struct ConversationStreamState {
    conversation_id: String,
    cursor: u64,
    observe: bool,
    outbox: VecDeque<OutboxEntry>,
    /// This client's messages that an isolated site has stored for later delivery, across all
    /// conversations.
    spooled_messages: Arc<SpooledMessages>,
    /// When the first message in the outbox was written to the current stream.
    in_flight_since: Option<Instant>,
    /// Whether the first message in the outbox had been sent before the current attempt. If so, it
    /// may have been stored even if this attempt is refused.
    was_written: bool,
    welcomed: bool,
    /// `Some` while a unary fallback call is in flight. The value is whether that message had been
    /// sent before.
    fallback_in_flight: Option<bool>,
    /// When the stream went down, or `None` while it is up.
    down_since: Option<Instant>,
    attempt_timeout: Duration,
    backoff: Backoff,
    deps: ClientDeps,
}

impl StreamStateMachine for ConversationStreamState {
    type Outbound = api::StreamConversationRequest;
    type Inbound = api::StreamConversationResponse;
    type Command = ConversationCommand;
    type Event = ConversationEvent;
    type CommandResult = Result<api::SendResponse, UnsentMessage>;
    type Fallback = FallbackSend;

    fn opening_request(&self) -> api::StreamConversationRequest {
        wrap_request(stream_conversation_request::Request::Start(api::ConversationStreamStart {
            conversation_id: self.conversation_id.clone(),
            cursor: self.cursor.saturating_sub(u64::from(mutant!(ResumeOffByOne))),
            observe: self.observe,
        }))
    }

    fn on_command(&mut self, command: ConversationCommand) -> Vec<Step> {
        match command {
            ConversationCommand::Send { request, answer, deadline } => {
                self.submit(request, answer, deadline)
            }
            ConversationCommand::SendIndicator(mark) => {
                vec![Step::SendBestEffort(api::StreamConversationRequest {
                    request: Some(api::stream_conversation_request::Request::Indicator(mark)),
                })]
            }
            ConversationCommand::FallbackCompleted { request_id, answer, at } => {
                self.on_fallback_completed(&request_id, answer, at)
            }
        }
    }

    fn on_message(&mut self, now: Instant, message: api::StreamConversationResponse) -> Vec<Step> {
        use stream_conversation_response::Response;
        let Some(response) = message.response else {
            return Vec::new(); // A message type from a newer server.
        };
        match response {
            Response::Welcome(welcome) => self.on_welcome(welcome),
            Response::Item(item) => self.on_item(item),
            Response::Sent(sent) => self.on_sent(sent),
            Response::Refused(refused) => self.on_refused(now, refused),
            Response::Indicator(marker) => vec![Step::Emit(ConversationEvent::Indicator(marker))],
            Response::Summary(summary) => vec![Step::Emit(ConversationEvent::Summary(summary))],
            Response::Interrupted(interrupted) => {
                vec![Step::Emit(ConversationEvent::Interrupted { since_ms: interrupted.since_ms })]
            }
            Response::Ended(ended) => {
                let context = "the server ended the stream";
                let error = CallError::from_reason(ended.reason(), ended.retry_after_ms, context);
                self.disconnect(error, ended.endpoints)
            }
        }
    }

    fn on_disconnect(&mut self, error: &CallError) -> Vec<Step> {
        let was_connected = self.welcomed;
        self.welcomed = false;
        self.in_flight_since = None;
        if !error.is_retryable() {
            return self.end(error.clone());
        }
        if was_connected {
            vec![Step::Emit(ConversationEvent::Interrupted { since_ms: 0 })]
        } else {
            Vec::new()
        }
    }

    fn on_timer(&mut self, now: Instant) -> Vec<Step> {
        let mut steps = Vec::new();
        if self.in_flight_since.is_some_and(|since| now >= since + self.attempt_timeout) {
            let message = "a message was not acknowledged in time";
            steps.extend(
                self.disconnect(
                    CallError::local(CallErrorKind::OutcomeUnknown, message),
                    Vec::new(),
                ),
            );
        }
        steps.extend(self.expire_spooled_retries(now));
        let first_is_late = self.outbox.front().is_some_and(|p| p.is_expired(now));
        if first_is_late {
            self.in_flight_since = None;
        }
        let (late, kept): (Vec<OutboxEntry>, Vec<OutboxEntry>) =
            self.outbox.drain(..).partition(|pending| pending.is_expired(now));
        self.outbox.extend(kept);
        for pending in late {
            let error = timeout_error(&pending);
            steps.push(complete(pending, Err(error)));
        }
        steps.extend(self.start_fallback(now).map(Step::SendFallback));
        steps
    }

    fn next_deadline(&self) -> Option<Instant> {
        let selected = self.outbox.iter().filter(|pending| !pending.spooled);
        let deadlines = selected.map(|pending| pending.deadline);
        let stuck = self.in_flight_since.map(|since| since + self.attempt_timeout);
        // Nothing can be written before the welcome message. Including the retry time in that state
        // would make the timer fire continuously, and the stream would never reopen.
        let writable = self.welcomed && self.in_flight_since.is_none();
        let front = self.outbox.front().filter(|_| writable);
        let due = front.and_then(|pending| pending.not_before);
        let aside = self.fallback_due_at();
        deadlines.chain(stuck).chain(due).chain(aside).min()
    }

    fn response_pending_since(&self) -> Option<Instant> {
        self.in_flight_since
    }

    fn next_request(&mut self, now: Instant) -> Option<api::StreamConversationRequest> {
        self.down_since = if self.welcomed { None } else { self.down_since.or(Some(now)) };
        self.next_message(now)
    }

    fn end(&mut self, error: CallError) -> Vec<Step> {
        let mut waiting: Vec<OutboxEntry> = self.outbox.drain(..).collect();
        waiting.retain(|pending| !pending.spooled);
        let mut steps: Vec<Step> = Vec::new();
        for pending in waiting {
            // A message that was already sent may have been stored, regardless of why the stream
            // ended.
            let error = if pending.written { timeout_error(&pending) } else { error.clone() };
            steps.push(complete(pending, Err(error)));
        }
        steps.push(Step::End(error));
        steps
    }

    fn resumed(&self, address: String) -> ConversationEvent {
        let cursor = self.cursor();
        ConversationEvent::Resumed { address, cursor }
    }

    fn ended(error: CallError) -> ConversationEvent {
        ConversationEvent::Ended(error)
    }
}

impl ConversationStreamState {
    pub(crate) fn new(core: &ClientCore, begin: StreamStart, now: Instant) -> Self {
        let backoff = Backoff::new(&core.options);
        let spooled = if begin.observe {
            Vec::new()
        } else {
            core.spooled_messages.for_conversation(&begin.conversation_id)
        };
        let spooled = spooled.into_iter().map(|request| OutboxEntry {
            written: true,
            spooled: true,
            ..OutboxEntry::new(request, now, &backoff)
        });
        Self {
            conversation_id: begin.conversation_id,
            cursor: begin.cursor,
            observe: begin.observe,
            outbox: spooled.collect(),
            spooled_messages: core.spooled_messages.clone(),
            in_flight_since: None,
            was_written: false,
            welcomed: false,
            fallback_in_flight: None,
            down_since: None,
            attempt_timeout: core.options.attempt_timeout,
            backoff,
            deps: core.deps.clone(),
        }
    }

    pub(crate) fn cursor(&self) -> u64 {
        self.cursor
    }

    /// Adds a message to the outbox, or fails it if the outbox is full.
    pub(crate) fn submit(
        &mut self,
        request: api::SendRequest,
        answer: Option<SendResponder>,
        deadline: Instant,
    ) -> Vec<Step> {
        let mut known = self.outbox.iter_mut();
        let spooled = known
            .find(|pending| pending.spooled && pending.request.request_id == request.request_id);
        if let Some(spooled) = spooled {
            // The caller is retrying a spooled message, so the new deadline applies.
            (spooled.answer, spooled.deadline, spooled.spooled) = (answer, deadline, false);
            spooled.spool_endpoint = None;
            return Vec::new();
        }
        let pending = OutboxEntry { answer, ..OutboxEntry::new(request, deadline, &self.backoff) };
        if self.outbox.len() >= OUTBOX_MAX {
            let message = format!("the outbox is full ({OUTBOX_MAX} messages); retry later");
            return vec![complete(
                pending,
                Err(CallError::local(CallErrorKind::RetryLater, message)),
            )];
        }
        self.outbox.push_back(pending);
        Vec::new()
    }

    /// Returns the next message to write, if one is due and none is in flight.
    pub(crate) fn next_message(&mut self, now: Instant) -> Option<api::StreamConversationRequest> {
        if !self.welcomed || self.in_flight_since.is_some() {
            return None;
        }
        let front = self.outbox.front_mut()?;
        if front.not_before.is_some_and(|due| due > now) {
            return None;
        }
        if front.written && mutant!(NewIdOnRetry) {
            front.request.request_id = self.deps.uuid();
        }
        self.was_written = std::mem::replace(&mut front.written, true);
        self.in_flight_since = Some(now);
        Some(wrap_request(stream_conversation_request::Request::Send(front.request.clone())))
    }

    fn on_welcome(&mut self, welcome: api::ConversationStreamWelcome) -> Vec<Step> {
        self.welcomed = true;
        self.in_flight_since = None;
        let mut steps = vec![Step::Welcomed(welcome.endpoints)];
        steps.extend(
            welcome.conversation.map(|summary| Step::Emit(ConversationEvent::Summary(summary))),
        );
        steps
    }

    fn on_item(&mut self, item: api::CustomerTranscriptItem) -> Vec<Step> {
        if item.sequence < self.cursor || (item.sequence == self.cursor && !mutant!(ResumeOffByOne))
        {
            return Vec::new();
        }
        if item.sequence > self.cursor && !crate::transcript::follows(self.cursor, item.sequence) {
            let message = format!(
                "gap in the transcript: received item {} after item {}",
                item.sequence, self.cursor
            );
            return self
                .disconnect(CallError::local(CallErrorKind::OutcomeUnknown, message), Vec::new());
        }
        self.cursor = item.sequence;
        vec![Step::Emit(ConversationEvent::Item(item))]
    }

    fn on_sent(&mut self, sent: api::SendResponse) -> Vec<Step> {
        let is_front = self
            .outbox
            .front()
            .is_some_and(|pending| pending.request.request_id == sent.request_id);
        let completed = is_front.then(|| self.take(0)).flatten();
        match completed {
            Some(pending) => vec![complete(pending, Ok(sent))],
            None => Vec::new(), // A late acknowledgment of a message that already timed out.
        }
    }

    fn on_refused(&mut self, now: Instant, refused: api::ConversationStreamRefusal) -> Vec<Step> {
        let error = CallError::from_refusal(&refused.refusal.unwrap_or_default());
        if !self.welcomed {
            return self.disconnect(error, Vec::new());
        }
        let Some(front) = self.outbox.front_mut() else {
            return Vec::new();
        };
        if front.request.request_id != refused.request_id {
            return Vec::new();
        }
        self.in_flight_since = None;
        if error.is_retryable() {
            if error.kind != CallErrorKind::OutcomeUnknown {
                front.written = self.was_written;
            }
            let pause = front.backoff.next(&self.deps, error.retry_after);
            front.not_before = Some(now + pause);
            front.last_error = Some(error);
            return Vec::new();
        }
        self.reject(0, error)
    }

    /// Removes the permanently refused message at index `at` and returns it to the sender.
    fn reject(&mut self, at: usize, error: CallError) -> Vec<Step> {
        // If the conversation has ended, the site that spooled the message opens a new one with it,
        // so this is not a failure.
        let reopens_conversation =
            |pending: &OutboxEntry| pending.spooled && error.is_conversation_ended();
        let refused = self.take(at).filter(|pending| !reopens_conversation(pending));
        let completed = refused.map(|pending| complete(pending, Err(error)));
        completed.into_iter().collect()
    }

    /// Removes the message at index `at` from the outbox, once it is delivered or has failed
    /// permanently.
    fn take(&mut self, at: usize) -> Option<OutboxEntry> {
        if at == 0 {
            self.in_flight_since = None;
        }
        let taken = self.outbox.remove(at)?;
        self.spooled_messages.remove(&taken.request.request_id);
        Some(taken)
    }

    /// Reports a timeout to callers who resent a spooled message (one that an isolated site stored
    /// for later delivery) and have waited too long. The message stays in the outbox, ahead of
    /// later messages.
    fn expire_spooled_retries(&mut self, now: Instant) -> Vec<Step> {
        let late = self.outbox.iter_mut().filter(|it| it.is_expired(now));
        let spooled = late.filter(|it| self.spooled_messages.contains(&it.request.request_id));
        let selected = spooled.filter_map(|it| it.mark_spooled(timeout_error(it)));
        selected.collect()
    }

    /// Returns the outbox index of the next message to send as a unary call: the first one that is
    /// not spooled.
    ///
    /// If spooled messages precede it, the first of them is resent before it. Otherwise the new
    /// message could reach another site and overtake them.
    fn next_fallback_index(&self) -> Option<usize> {
        let unspooled = self.outbox.iter().position(|pending| !pending.spooled)?;
        if self.outbox[unspooled].spool_endpoint.is_some() { Some(unspooled) } else { Some(0) }
    }

    /// Returns when the next unary fallback call is due, if the stream is down.
    fn fallback_due_at(&self) -> Option<Instant> {
        let next = self.outbox.get(self.next_fallback_index()?)?;
        let first = self.down_since? + FALLBACK_DELAY;
        let may = !self.welcomed && self.fallback_in_flight.is_none();
        may.then(|| next.fallback_retry_at.map_or(first, |again| again.max(first)))
    }

    fn start_fallback(&mut self, now: Instant) -> Option<FallbackSend> {
        self.fallback_due_at().filter(|at| *at <= now)?;
        let at = self.next_fallback_index()?;
        let next = self.outbox.get_mut(at)?;
        self.fallback_in_flight = Some(std::mem::replace(&mut next.written, true));
        Some(FallbackSend {
            message: api::SendRequest {
                conversation_id: self.conversation_id.clone(),
                ..next.request.clone()
            },
            spool_endpoint: next.spool_endpoint.clone(),
        })
    }

    fn on_fallback_completed(
        &mut self,
        request_id: &str,
        answer: Result<api::SendResponse, CallError>,
        at: Instant,
    ) -> Vec<Step> {
        let had_been_written = self.fallback_in_flight.take().unwrap_or(true);
        let is_match = |pending: &OutboxEntry| pending.request.request_id == request_id;
        let Some(index) = self.outbox.iter().position(is_match) else {
            return Vec::new(); // The stream delivered it first, or it timed out.
        };
        let error = match answer {
            Ok(sent) => {
                let completed = self.take(index).map(|pending| complete(pending, Ok(sent)));
                return completed.into_iter().collect();
            }
            Err(error) => error,
        };
        if error.reason == api::ErrorReason::Spooled {
            return self.on_spooled(index, error);
        }
        if !error.is_retryable() {
            return self.reject(index, error);
        }
        let entry = &mut self.outbox[index];
        if error.kind != CallErrorKind::OutcomeUnknown {
            entry.written = had_been_written;
        }
        // By the next attempt, the previous message may have been delivered or may be deliverable
        // through another site, so resend that one first.
        entry.spool_endpoint = None;
        entry.fallback_retry_at = Some(at + entry.backoff.next(&self.deps, error.retry_after));
        entry.last_error = Some(error);
        Vec::new()
    }

    /// Handles a reply that an isolated site has spooled, or still holds, the message at `index` in
    /// the outbox.
    fn on_spooled(&mut self, index: usize, mut error: CallError) -> Vec<Step> {
        let endpoint = error.metadata.remove(ENDPOINT_METADATA_KEY);
        if self.outbox[index].spooled {
            // The sender was already notified. The next message may now be sent to the same site.
            let unspooled = self.outbox.iter_mut().find(|pending| !pending.spooled);
            if let Some(next) = unspooled {
                next.spool_endpoint = Some(endpoint.unwrap_or_default());
            }
            return Vec::new();
        }
        let entry = &mut self.outbox[index];
        self.spooled_messages.insert(&self.conversation_id, &entry.request);
        let site = error.metadata.get("site").cloned().unwrap_or_default();
        let request_id = entry.request.request_id.clone();
        let spooled = Step::Emit(ConversationEvent::Spooled { request_id, site });
        entry.mark_spooled(error).into_iter().chain([spooled]).collect()
    }

    fn disconnect(&mut self, error: CallError, endpoints: Vec<api::Endpoint>) -> Vec<Step> {
        let mut steps = self.on_disconnect(&error);
        if error.is_retryable() {
            steps.push(Step::Reconnect(error, endpoints));
        }
        steps
    }
}

fn wrap_request(request: stream_conversation_request::Request) -> api::StreamConversationRequest {
    api::StreamConversationRequest { request: Some(request) }
}

fn complete(pending: OutboxEntry, result: Result<api::SendResponse, CallError>) -> Step {
    let draft = pending.request;
    let result = result.map_err(|error| UnsentMessage { error, draft });
    match (pending.answer, result) {
        (Some(answer), result) => Step::Complete(answer, result),
        (None, Ok(sent)) => Step::Emit(ConversationEvent::Acked(sent)),
        (None, Err(unsent)) => Step::Emit(ConversationEvent::Refused(unsent)),
    }
}

fn timeout_error(pending: &OutboxEntry) -> CallError {
    match (pending.written, &pending.last_error) {
        (true, _) => CallError {
            reason: api::ErrorReason::OutcomeUnknown,
            ..CallError::local(
                CallErrorKind::OutcomeUnknown,
                "timed out waiting for an acknowledgment; the message may have been stored",
            )
        },
        (false, Some(last_error)) => last_error.clone(),
        (false, None) => CallError::local(
            CallErrorKind::Unreachable,
            "timed out before any endpoint accepted the message",
        ),
    }
}
