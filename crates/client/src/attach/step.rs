//! The client-side state machine of a conversation stream.
//!
//! It performs no I/O and reads no clock. Items are delivered in order, exactly once. At most one
//! message is in flight. A message leaves the outbox only when it is acknowledged, is permanently
//! refused or times out. The event loop is in `stream_driver`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mutants::{Mutant, planted};
use pb::api::v1::{self as api, attach_request, attach_response};
use tokio::time::Instant;

use super::{Answer, Aside, Begin, Command, Event, Unsent};
use crate::backoff::Backoff;
use crate::call::{Core, ENDPOINT};
use crate::error::{CallError, Kind};
use crate::follow::{self, Steps};
use crate::seams::Seams;
use crate::stored::StoredMessages;

/// Maximum number of messages in the outbox. A person never types this many, and a program can
/// wait.
pub(crate) const OUTBOX_MAX: usize = 64;

/// How long the stream must be down before messages are sent as unary calls. A leader election
/// between nearby sites finishes within this time.
const ASIDE_AFTER: Duration = Duration::from_secs(2);

/// An instruction from this state machine to the event loop, which runs them in order.
pub(crate) type Step = follow::Step<State>;

#[derive(Debug)]
struct Pending {
    request: api::SendRequest,
    answer: Option<Answer>,
    deadline: Instant,
    /// Whether the message was sent at least once without being definitely rejected.
    written: bool,
    not_before: Option<Instant>,
    /// When to retry the unary fallback if the stream is still down.
    aside_again: Option<Instant>,
    /// The endpoint that last confirmed that the previous message is still in its site's spool.
    follows_stored: Option<String>,
    /// Whether an isolated site spooled the message and the sender was notified. A spooled message
    /// has no deadline: it waits until the stream reconnects.
    stored: bool,
    backoff: Backoff,
    last: Option<CallError>,
}

impl Pending {
    fn new(request: api::SendRequest, deadline: Instant, backoff: &Backoff) -> Self {
        Self {
            request,
            answer: None,
            deadline,
            written: false,
            not_before: None,
            aside_again: None,
            follows_stored: None,
            stored: false,
            backoff: backoff.clone(),
            last: None,
        }
    }

    fn is_late(&self, now: Instant) -> bool {
        !self.stored && self.deadline <= now
    }

    /// Marks the message as spooled and returns `error` to the waiting sender, if any. The message
    /// stays in the outbox to be resent.
    fn tell(&mut self, error: CallError) -> Option<Step> {
        self.stored = true;
        let answer = self.answer.take()?;
        let draft = self.request.clone();
        Some(Step::Settle(answer, Err(Unsent { error, draft })))
    }
}

/// The state of one conversation stream.
pub(crate) struct State {
    conversation_id: String,
    cursor: u64,
    observe: bool,
    outbox: VecDeque<Pending>,
    /// This client's spooled messages, across all conversations.
    messages: Arc<StoredMessages>,
    /// When the first message in the outbox was written to the current stream.
    on_way_since: Option<Instant>,
    /// Whether the first message had been sent before the current attempt. A refusal applies only
    /// to the latest attempt.
    was_written: bool,
    welcomed: bool,
    /// `Some` while a unary fallback call is in flight. The value is whether that message had been
    /// sent before.
    aside: Option<bool>,
    /// When the stream went down, or `None` while it is up.
    down_since: Option<Instant>,
    attempt_timeout: Duration,
    backoff: Backoff,
    seams: Seams,
}

impl Steps for State {
    type Up = api::AttachRequest;
    type Down = api::AttachResponse;
    type Command = Command;
    type Event = Event;
    type Settled = Result<api::SendResponse, Unsent>;
    type Aside = Aside;

    fn begin(&self) -> api::AttachRequest {
        up(attach_request::Request::Begin(api::AttachBegin {
            conversation_id: self.conversation_id.clone(),
            cursor: self
                .cursor
                .saturating_sub(u64::from(planted(Mutant::ResumeOffByOne))),
            observe: self.observe,
        }))
    }

    fn on_command(&mut self, command: Command) -> Vec<Step> {
        match command {
            Command::Send {
                request,
                answer,
                deadline,
            } => self.submit(request, answer, deadline),
            Command::Mark(mark) => vec![Step::Say(api::AttachRequest {
                request: Some(api::attach_request::Request::Mark(mark)),
            })],
            Command::SentAside {
                request_id,
                answer,
                at,
            } => self.on_sent_aside(&request_id, answer, at),
        }
    }

    fn on_message(&mut self, now: Instant, message: api::AttachResponse) -> Vec<Step> {
        use attach_response::Response;
        let Some(response) = message.response else {
            return Vec::new(); // A message type from a newer server.
        };
        match response {
            Response::Welcome(welcome) => self.on_welcome(welcome),
            Response::Item(item) => self.on_item(item),
            Response::Sent(sent) => self.on_sent(sent),
            Response::Refused(refused) => self.on_refused(now, refused),
            Response::Marker(marker) => vec![Step::Emit(Event::Marker(marker))],
            Response::Summary(summary) => vec![Step::Emit(Event::Summary(summary))],
            Response::Interrupted(interrupted) => vec![Step::Emit(Event::Interrupted {
                since_ms: interrupted.since_ms,
            })],
            Response::Ended(ended) => {
                let what = "the server ended the stream";
                let error = CallError::from_reason(ended.reason(), ended.retry_after_ms, what);
                self.leave(error, ended.endpoints)
            }
        }
    }

    fn on_broke(&mut self, error: &CallError) -> Vec<Step> {
        let worked = self.welcomed;
        self.welcomed = false;
        self.on_way_since = None;
        if !error.is_retryable() {
            return self.end(error.clone());
        }
        match worked {
            true => vec![Step::Emit(Event::Interrupted { since_ms: 0 })],
            false => Vec::new(),
        }
    }

    fn on_clock(&mut self, now: Instant) -> Vec<Step> {
        let mut steps = Vec::new();
        if self
            .on_way_since
            .is_some_and(|since| now >= since + self.attempt_timeout)
        {
            let message = "a message was not acknowledged in time";
            steps.extend(self.leave(CallError::local(Kind::OutcomeUnknown, message), Vec::new()));
        }
        steps.extend(self.wait_on(now));
        let first_is_late = self.outbox.front().is_some_and(|p| p.is_late(now));
        if first_is_late {
            self.on_way_since = None;
        }
        let (late, kept): (Vec<Pending>, Vec<Pending>) = self
            .outbox
            .drain(..)
            .partition(|pending| pending.is_late(now));
        self.outbox.extend(kept);
        for pending in late {
            let error = out_of_time(&pending);
            steps.push(settle(pending, Err(error)));
        }
        steps.extend(self.goes_aside(now).map(Step::Aside));
        steps
    }

    fn wakes_at(&self) -> Option<Instant> {
        let told = self.outbox.iter().filter(|pending| !pending.stored);
        let deadlines = told.map(|pending| pending.deadline);
        let stuck = self.on_way_since.map(|since| since + self.attempt_timeout);
        // Nothing can be written before the welcome message. Including the retry time in that state
        // would make the timer fire continuously, and the stream would never reopen.
        let writable = self.welcomed && self.on_way_since.is_none();
        let front = self.outbox.front().filter(|_| writable);
        let due = front.and_then(|pending| pending.not_before);
        let aside = self.aside_at();
        deadlines.chain(stuck).chain(due).chain(aside).min()
    }

    fn answer_due_since(&self) -> Option<Instant> {
        self.on_way_since
    }

    fn due(&mut self, now: Instant) -> Option<api::AttachRequest> {
        self.down_since = match self.welcomed {
            true => None,
            false => self.down_since.or(Some(now)),
        };
        self.pump(now)
    }

    fn end(&mut self, error: CallError) -> Vec<Step> {
        let mut waiting: Vec<Pending> = self.outbox.drain(..).collect();
        waiting.retain(|pending| !pending.stored);
        let mut steps: Vec<Step> = Vec::new();
        for pending in waiting {
            // A message that was already sent may have been stored, regardless of why the stream
            // ended.
            let error = match pending.written {
                true => out_of_time(&pending),
                false => error.clone(),
            };
            steps.push(settle(pending, Err(error)));
        }
        steps.push(Step::End(error));
        steps
    }

    fn resumed(&self, address: String) -> Event {
        let cursor = self.cursor();
        Event::Resumed { address, cursor }
    }

    fn ended(error: CallError) -> Event {
        Event::Ended(error)
    }
}

impl State {
    pub(crate) fn new(core: &Core, begin: Begin, now: Instant) -> Self {
        let backoff = Backoff::new(&core.options);
        let stored = match begin.observe {
            true => Vec::new(),
            false => core.messages.of(&begin.conversation_id),
        };
        let stored = stored.into_iter().map(|request| Pending {
            written: true,
            stored: true,
            ..Pending::new(request, now, &backoff)
        });
        Self {
            conversation_id: begin.conversation_id,
            cursor: begin.cursor,
            observe: begin.observe,
            outbox: stored.collect(),
            messages: core.messages.clone(),
            on_way_since: None,
            was_written: false,
            welcomed: false,
            aside: None,
            down_since: None,
            attempt_timeout: core.options.attempt_timeout,
            backoff,
            seams: core.seams.clone(),
        }
    }

    pub(crate) fn cursor(&self) -> u64 {
        self.cursor
    }

    /// Adds a message to the outbox, or fails it if the outbox is full.
    pub(crate) fn submit(
        &mut self,
        request: api::SendRequest,
        answer: Option<Answer>,
        deadline: Instant,
    ) -> Vec<Step> {
        let mut known = self.outbox.iter_mut();
        let stored = known
            .find(|pending| pending.stored && pending.request.request_id == request.request_id);
        if let Some(stored) = stored {
            // The caller is retrying a spooled message, so the new deadline applies.
            (stored.answer, stored.deadline, stored.stored) = (answer, deadline, false);
            stored.follows_stored = None;
            return Vec::new();
        }
        let pending = Pending {
            answer,
            ..Pending::new(request, deadline, &self.backoff)
        };
        if self.outbox.len() >= OUTBOX_MAX {
            let message = format!("the outbox is full ({OUTBOX_MAX} messages); retry later");
            return vec![settle(pending, Err(CallError::local(Kind::Later, message)))];
        }
        self.outbox.push_back(pending);
        Vec::new()
    }

    /// Returns the next message to write, if one is due and none is in flight.
    pub(crate) fn pump(&mut self, now: Instant) -> Option<api::AttachRequest> {
        if !self.welcomed || self.on_way_since.is_some() {
            return None;
        }
        let front = self.outbox.front_mut()?;
        if front.not_before.is_some_and(|due| due > now) {
            return None;
        }
        if front.written && planted(Mutant::NewIdOnRetry) {
            front.request.request_id = self.seams.uuid();
        }
        self.was_written = std::mem::replace(&mut front.written, true);
        self.on_way_since = Some(now);
        Some(up(attach_request::Request::Send(front.request.clone())))
    }

    fn on_welcome(&mut self, welcome: api::AttachWelcome) -> Vec<Step> {
        self.welcomed = true;
        self.on_way_since = None;
        let mut steps = vec![Step::Welcomed(welcome.endpoints)];
        steps.extend(
            welcome
                .conversation
                .map(|summary| Step::Emit(Event::Summary(summary))),
        );
        steps
    }

    fn on_item(&mut self, item: api::Item) -> Vec<Step> {
        if item.sequence < self.cursor
            || (item.sequence == self.cursor && !planted(Mutant::ResumeOffByOne))
        {
            return Vec::new();
        }
        if item.sequence > self.cursor + 1 {
            let message = format!("gap in the transcript: received item {} after item {}", item.sequence, self.cursor);
            return self.leave(CallError::local(Kind::OutcomeUnknown, message), Vec::new());
        }
        self.cursor = item.sequence;
        let continued = continuation(&item);
        let mut steps = vec![Step::Emit(Event::Item(item))];
        if let Some(conversation_id) = continued {
            self.conversation_id = conversation_id.clone();
            self.cursor = 0;
            steps.push(Step::Emit(Event::Continued { conversation_id }));
            let error = CallError::local(Kind::Later, "the conversation continues under a new ID");
            steps.extend(self.leave(error, Vec::new()));
        }
        steps
    }

    fn on_sent(&mut self, sent: api::SendResponse) -> Vec<Step> {
        let is_front = self
            .outbox
            .front()
            .is_some_and(|pending| pending.request.request_id == sent.request_id);
        let settled = is_front.then(|| self.take(0)).flatten();
        match settled {
            Some(pending) => vec![settle(pending, Ok(sent))],
            None => Vec::new(), // A late acknowledgment of a message that already timed out.
        }
    }

    fn on_refused(&mut self, now: Instant, refused: api::AttachRefused) -> Vec<Step> {
        let error = CallError::from_refusal(&refused.refusal.unwrap_or_default());
        if !self.welcomed {
            return self.leave(error, Vec::new());
        }
        let Some(front) = self.outbox.front_mut() else {
            return Vec::new();
        };
        if front.request.request_id != refused.request_id {
            return Vec::new();
        }
        self.on_way_since = None;
        if error.is_retryable() {
            if error.kind != Kind::OutcomeUnknown {
                front.written = self.was_written;
            }
            let pause = front.backoff.next(&self.seams, error.retry_after);
            front.not_before = Some(now + pause);
            front.last = Some(error);
            return Vec::new();
        }
        self.give_back(0, error)
    }

    /// Removes the permanently refused message at index `at` and returns it to the sender.
    fn give_back(&mut self, at: usize, error: CallError) -> Vec<Step> {
        // If the conversation has ended, the site that spooled the message opens a new one with it,
        // so this is not a failure.
        let goes_on = |pending: &Pending| pending.stored && error.is_of_ended_conversation();
        let refused = self.take(at).filter(|pending| !goes_on(pending));
        let settled = refused.map(|pending| settle(pending, Err(error)));
        settled.into_iter().collect()
    }

    /// Removes the message at index `at` from the outbox, once it is delivered or has failed
    /// permanently.
    fn take(&mut self, at: usize) -> Option<Pending> {
        if at == 0 {
            self.on_way_since = None;
        }
        let taken = self.outbox.remove(at)?;
        self.messages.forget(&taken.request.request_id);
        Some(taken)
    }

    /// Reports a timeout for each spooled message whose retry has expired. The message stays in the
    /// outbox, ahead of later messages.
    fn wait_on(&mut self, now: Instant) -> Vec<Step> {
        let late = self.outbox.iter_mut().filter(|it| it.is_late(now));
        let stored = late.filter(|it| self.messages.has(&it.request.request_id));
        let told = stored.filter_map(|it| it.tell(out_of_time(it)));
        told.collect()
    }

    /// Returns the outbox index of the next message to send as a unary call: the first one that is
    /// not spooled.
    ///
    /// If spooled messages precede it, the first of them is resent before it. Otherwise the new
    /// message could reach another site and overtake them.
    fn aside_next(&self) -> Option<usize> {
        let untold = self.outbox.iter().position(|pending| !pending.stored)?;
        match self.outbox[untold].follows_stored.is_some() {
            true => Some(untold),
            false => Some(0),
        }
    }

    /// Returns when the next unary fallback call is due, if the stream is down.
    fn aside_at(&self) -> Option<Instant> {
        let next = self.outbox.get(self.aside_next()?)?;
        let first = self.down_since? + ASIDE_AFTER;
        let may = !self.welcomed && self.aside.is_none();
        may.then(|| next.aside_again.map_or(first, |again| again.max(first)))
    }

    fn goes_aside(&mut self, now: Instant) -> Option<Aside> {
        self.aside_at().filter(|at| *at <= now)?;
        let at = self.aside_next()?;
        let next = self.outbox.get_mut(at)?;
        self.aside = Some(std::mem::replace(&mut next.written, true));
        Some(Aside {
            message: api::SendRequest {
                conversation_id: self.conversation_id.clone(),
                ..next.request.clone()
            },
            follows_stored: next.follows_stored.clone(),
        })
    }

    fn on_sent_aside(
        &mut self,
        request_id: &str,
        answer: Result<api::SendResponse, CallError>,
        at: Instant,
    ) -> Vec<Step> {
        let had_been_written = self.aside.take().unwrap_or(true);
        let is_it = |pending: &Pending| pending.request.request_id == request_id;
        let Some(place) = self.outbox.iter().position(is_it) else {
            return Vec::new(); // The stream delivered it first, or it timed out.
        };
        let error = match answer {
            Ok(sent) => {
                let settled = self.take(place).map(|pending| settle(pending, Ok(sent)));
                return settled.into_iter().collect();
            }
            Err(error) => error,
        };
        if error.reason == api::ErrorReason::StoredHere {
            return self.on_stored(place, error);
        }
        if !error.is_retryable() {
            return self.give_back(place, error);
        }
        let asked = &mut self.outbox[place];
        if error.kind != Kind::OutcomeUnknown {
            asked.written = had_been_written;
        }
        // By the next attempt, the previous message may have been delivered or may be deliverable
        // through another site, so resend that one first.
        asked.follows_stored = None;
        asked.aside_again = Some(at + asked.backoff.next(&self.seams, error.retry_after));
        asked.last = Some(error);
        Vec::new()
    }

    /// Handles a reply that an isolated site has spooled, or still holds, the message at `index` in
    /// the outbox.
    fn on_stored(&mut self, place: usize, mut error: CallError) -> Vec<Step> {
        let endpoint = error.metadata.remove(ENDPOINT);
        if self.outbox[place].stored {
            // The sender was already notified. The next message may now be sent to the same site.
            let untold = self.outbox.iter_mut().find(|pending| !pending.stored);
            if let Some(next) = untold {
                next.follows_stored = Some(endpoint.unwrap_or_default());
            }
            return Vec::new();
        }
        let asked = &mut self.outbox[place];
        self.messages.keep(&self.conversation_id, &asked.request);
        let site = error.metadata.get("site").cloned().unwrap_or_default();
        let request_id = asked.request.request_id.clone();
        let stored = Step::Emit(Event::StoredAt { request_id, site });
        asked.tell(error).into_iter().chain([stored]).collect()
    }

    fn leave(&mut self, error: CallError, endpoints: Vec<api::Endpoint>) -> Vec<Step> {
        let mut steps = self.on_broke(&error);
        if error.is_retryable() {
            steps.push(Step::Reconnect(error, endpoints));
        }
        steps
    }
}

fn up(request: attach_request::Request) -> api::AttachRequest {
    api::AttachRequest {
        request: Some(request),
    }
}

fn continuation(item: &api::Item) -> Option<String> {
    let Some(api::item::Content::Change(change)) = &item.content else {
        return None;
    };
    let continued = change.kind() == api::change::Kind::Continued;
    (continued && !change.conversation_id.is_empty()).then(|| change.conversation_id.clone())
}

fn settle(pending: Pending, result: Result<api::SendResponse, CallError>) -> Step {
    let draft = pending.request;
    let result = result.map_err(|error| Unsent { error, draft });
    match (pending.answer, result) {
        (Some(answer), result) => Step::Settle(answer, result),
        (None, Ok(sent)) => Step::Emit(Event::Acked(sent)),
        (None, Err(unsent)) => Step::Emit(Event::Refused(unsent)),
    }
}

fn out_of_time(pending: &Pending) -> CallError {
    match (pending.written, &pending.last) {
        (true, _) => CallError {
            reason: api::ErrorReason::OutcomeUnknown,
            ..CallError::local(
                Kind::OutcomeUnknown,
                "timed out waiting for an acknowledgment; the message may have been stored",
            )
        },
        (false, Some(last)) => last.clone(),
        (false, None) => {
            CallError::local(Kind::Unreachable, "timed out before any endpoint accepted the message")
        }
    }
}
