//! The client-side state machine of an agent session.
//!
//! It performs no I/O and reads no clock. After a reconnect, it converts the server's snapshot into
//! change events. An action stays pending until it succeeds, is permanently refused or times out.
//! The event loop is in `stream_driver`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use pb::api::v1::{self as api, work_request::Request, work_response::Response};
use tokio::time::Instant;

use super::{ActAnswer, ActFailed, Command, DeskEvent, DeskLogin, acts};
use crate::backoff::Backoff;
use crate::call::Core;
use crate::error::{CallError, Kind};
use crate::follow::{self, Steps};
use crate::seams::Seams;

/// Maximum number of pending actions: enough for 40 conversations with two dozen actions each.
pub(crate) const ACTS_MAX: usize = 1_024;
/// Heartbeat interval used until the server specifies one.
const HEARTBEAT_DEFAULT: Duration = Duration::from_secs(5);
/// Lower bound on the heartbeat interval. A shorter interval would be a server bug and would only
/// add traffic.
const HEARTBEAT_MIN: Duration = Duration::from_millis(100);

/// An instruction from this state machine to the event loop, which runs them in order.
pub(crate) type Step = follow::Step<State>;

struct Act {
    request: Request,
    request_id: String,
    answer: ActAnswer,
    deadline: Instant,
    written: bool,
    on_way_since: Option<Instant>,
    not_before: Option<Instant>,
    backoff: Backoff,
    last: Option<CallError>,
}

/// What has been delivered to the caller so far. Snapshots are diffed against it.
#[derive(Default)]
struct Seen {
    /// The sequence number of the last item in each assigned conversation.
    held: BTreeMap<String, u64>,
    /// The number of the last note in each assigned conversation.
    notes: BTreeMap<String, u64>,
    /// Maps the ID of each open offer to its conversation ID.
    offers: BTreeMap<String, String>,
    ready: bool,
}

/// The state of one agent session.
pub(crate) struct State {
    login: DeskLogin,
    hello_id: String,
    acts: VecDeque<Act>,
    seen: Seen,
    /// The conversation and offer IDs received so far in the current snapshot.
    named: Option<BTreeSet<String>>,
    number: u64,
    welcomed: bool,
    heartbeat: Duration,
    beat_at: Option<Instant>,
    attempt_timeout: Duration,
    backoff: Backoff,
    seams: Seams,
}

impl Steps for State {
    type Up = api::WorkRequest;
    type Down = api::WorkResponse;
    type Command = Command;
    type Event = DeskEvent;
    type Settled = Result<api::WorkDone, ActFailed>;
    type Aside = std::convert::Infallible;

    fn begin(&self) -> api::WorkRequest {
        up(Request::Hello(api::LogInRequest {
            agent: self.login.agent.clone(),
            request_id: self.hello_id.clone(),
            device_id: self.login.device_id.clone(),
            session: self.login.session,
            intent: Some(api::Intent {
                ready: self.login.ready,
                reason: String::new(),
            }),
        }))
    }

    fn on_command(&mut self, command: Command) -> Vec<Step> {
        match command {
            Command::Act {
                request,
                answer,
                deadline,
            } => self.submit(request, answer, deadline),
            Command::Say(request) => vec![Step::Say(api::WorkRequest {
                request: Some(request),
            })],
        }
    }

    fn on_message(&mut self, now: Instant, message: api::WorkResponse) -> Vec<Step> {
        if message.number != self.number + 1 {
            let text = format!("gap in the stream: received message {} after message {}", message.number, self.number);
            return self.leave(CallError::local(Kind::OutcomeUnknown, text), Vec::new());
        }
        self.number = message.number;
        let Some(response) = message.response else {
            return Vec::new(); // A message type from a newer server.
        };
        match response {
            Response::Welcome(welcome) => self.on_welcome(now, welcome),
            Response::Ready(ready) => self.on_ready(&ready.silent_cells),
            Response::Done(done) => self.on_done(done),
            Response::Refused(refused) => self.on_refused(now, refused),
            Response::Conversation(held) => self.on_held(held),
            Response::Item(api::WorkItem {
                conversation_id,
                item: Some(item),
            }) => self.on_item(conversation_id, item),
            Response::Item(_) => Vec::new(),
            Response::Note(note) => self.on_note(note),
            Response::Offer(offer) => self.on_offer(offer),
            Response::OfferEnded(ended) => {
                self.seen.offers.remove(&ended.offer_id);
                vec![Step::Emit(DeskEvent::OfferEnded(ended))]
            }
            Response::Gone(gone) => {
                self.seen.forget(&gone.conversation_id);
                vec![Step::Emit(DeskEvent::Gone(gone))]
            }
            Response::Summary(summary) => vec![Step::Emit(DeskEvent::Summary(summary))],
            Response::Warned(warned) => vec![Step::Emit(DeskEvent::Warned(warned))],
            Response::Agent(agent) => vec![Step::Emit(DeskEvent::Agent(agent))],
            Response::Marker(marker) => vec![Step::Emit(DeskEvent::Marker(marker))],
            Response::Interrupted(it) => vec![Step::Emit(DeskEvent::Interrupted {
                since_ms: it.since_ms,
            })],
            Response::Ended(ended) => {
                let what = "the server ended the agent session stream";
                let error = CallError::from_reason(ended.reason(), ended.retry_after_ms, what);
                self.leave(error, ended.endpoints)
            }
        }
    }

    fn on_broke(&mut self, error: &CallError) -> Vec<Step> {
        let worked = self.welcomed;
        self.welcomed = false;
        self.named = None;
        self.number = 0;
        for act in &mut self.acts {
            act.on_way_since = None;
        }
        if !error.is_retryable() {
            return self.end(error.clone());
        }
        match worked {
            true => vec![Step::Emit(DeskEvent::Interrupted { since_ms: 0 })],
            false => Vec::new(),
        }
    }

    fn on_clock(&mut self, now: Instant) -> Vec<Step> {
        let mut steps = Vec::new();
        let stuck = |act: &Act| {
            act.on_way_since
                .is_some_and(|since| now >= since + self.attempt_timeout)
        };
        if self.acts.iter().any(stuck) {
            let error = CallError::local(Kind::OutcomeUnknown, "timed out waiting for the response to an action");
            steps.extend(self.leave(error, Vec::new()));
        }
        for act in self
            .acts
            .iter_mut()
            .filter(|act| act.not_before.is_some_and(|due| due <= now))
        {
            act.not_before = None;
        }
        let (late, kept): (Vec<Act>, Vec<Act>) =
            self.acts.drain(..).partition(|act| act.deadline <= now);
        self.acts.extend(kept);
        steps.extend(late.into_iter().map(|act| {
            let error = out_of_time(&act);
            fail(act, error)
        }));
        steps
    }

    fn wakes_at(&self) -> Option<Instant> {
        let deadlines = self.acts.iter().map(|act| act.deadline);
        let stuck = self
            .acts
            .iter()
            .filter_map(|act| act.on_way_since.map(|since| since + self.attempt_timeout));
        let waiting = self.acts.iter().filter(|act| act.on_way_since.is_none());
        let due = waiting.filter_map(|act| act.not_before);
        let beat = self.beat_at.filter(|_| self.welcomed);
        deadlines.chain(stuck).chain(due).chain(beat).min()
    }

    /// Always returns `None`. An action may wait for the leader of another cell even though the
    /// session's node is healthy.
    fn answer_due_since(&self) -> Option<Instant> {
        None
    }

    fn due(&mut self, now: Instant) -> Option<api::WorkRequest> {
        self.beat(now).or_else(|| self.pump(now))
    }

    fn end(&mut self, error: CallError) -> Vec<Step> {
        let waiting: Vec<Act> = self.acts.drain(..).collect();
        let mut steps: Vec<Step> = Vec::new();
        for act in waiting {
            // An action that was already sent may have taken effect, regardless of why the stream
            // ended.
            let why = match act.written {
                true => out_of_time(&act),
                false => error.clone(),
            };
            steps.push(fail(act, why));
        }
        steps.push(Step::End(error));
        steps
    }

    fn resumed(&self, address: String) -> DeskEvent {
        let session = self.session();
        DeskEvent::Resumed { session, address }
    }

    fn ended(error: CallError) -> DeskEvent {
        DeskEvent::Ended(error)
    }
}

impl State {
    pub(crate) fn new(core: &Core, login: DeskLogin) -> Self {
        Self {
            login,
            hello_id: core.request_id(),
            acts: VecDeque::new(),
            seen: Seen::default(),
            named: None,
            number: 0,
            welcomed: false,
            heartbeat: HEARTBEAT_DEFAULT,
            beat_at: None,
            attempt_timeout: core.options.attempt_timeout,
            backoff: Backoff::new(&core.options),
            seams: core.seams.clone(),
        }
    }

    pub(crate) fn session(&self) -> u64 {
        self.login.session
    }

    /// Queues an action, or fails it if too many are pending.
    pub(crate) fn submit(
        &mut self,
        mut request: Request,
        answer: ActAnswer,
        deadline: Instant,
    ) -> Vec<Step> {
        let request_id = request_id_of(&mut request);
        let act = Act {
            request,
            request_id,
            answer,
            deadline,
            written: false,
            on_way_since: None,
            not_before: None,
            backoff: self.backoff.clone(),
            last: None,
        };
        if self.acts.len() >= ACTS_MAX {
            let message = format!("too many pending actions ({ACTS_MAX}); retry later");
            return vec![fail(act, CallError::local(Kind::Later, message))];
        }
        self.acts.push_back(act);
        Vec::new()
    }

    /// Returns the next action to write: one that is due, is not in flight, and has no earlier
    /// action with the same ordering key.
    pub(crate) fn pump(&mut self, now: Instant) -> Option<api::WorkRequest> {
        if !self.welcomed {
            return None;
        }
        let mut earlier: BTreeSet<&str> = BTreeSet::new();
        let mut found = None;
        for (at, act) in self.acts.iter().enumerate() {
            let first = earlier.insert(acts::subject(&act.request));
            let due = act.not_before.is_none_or(|due| due <= now);
            if first && due && act.on_way_since.is_none() {
                found = Some(at);
                break;
            }
        }
        let act = self.acts.get_mut(found?)?;
        act.written = true;
        act.on_way_since = Some(now);
        Some(up(act.request.clone()))
    }

    /// Returns a heartbeat request if one is due.
    pub(crate) fn beat(&mut self, now: Instant) -> Option<api::WorkRequest> {
        let due = self.beat_at.is_some_and(|at| at <= now);
        (self.welcomed && due).then(|| {
            self.beat_at = Some(now + self.heartbeat);
            up(Request::Heartbeat(api::HeartbeatRequest::default()))
        })
    }

    fn on_welcome(&mut self, now: Instant, welcome: api::WorkWelcome) -> Vec<Step> {
        self.welcomed = true;
        self.named = Some(BTreeSet::new());
        self.login.session = welcome.session;
        // The next hello includes the session ID, so it is a different request and needs a new
        // request ID.
        self.hello_id = self.seams.uuid();
        if welcome.heartbeat_ms > 0 {
            self.heartbeat = Duration::from_millis(welcome.heartbeat_ms).max(HEARTBEAT_MIN);
        }
        self.beat_at = Some(now + self.heartbeat);
        let mut steps = vec![Step::Welcomed(welcome.endpoints)];
        steps.extend(
            welcome
                .agent
                .map(|agent| Step::Emit(DeskEvent::Agent(agent))),
        );
        steps
    }

    /// Handles the end of a snapshot. Conversations and offers that it omitted ended while the
    /// stream was down.
    ///
    /// Those in `silent` cells, which have not reported yet, are kept until a later ready message
    /// covers them.
    fn on_ready(&mut self, silent: &[u32]) -> Vec<Step> {
        let named = self.named.take().unwrap_or_default();
        let goes_on = |id: &str| cell_of(id).is_some_and(|cell| silent.contains(&cell));
        let mut steps = Vec::new();
        let held: Vec<String> = self.seen.held.keys().cloned().collect();
        let is_over = |id: &String| !named.contains(id) && !goes_on(id);
        for conversation_id in held.into_iter().filter(is_over) {
            self.seen.forget(&conversation_id);
            let reason = "the conversation ended or was reassigned while the stream was down".to_owned();
            let gone = api::ConversationGone {
                conversation_id,
                reason,
            };
            steps.push(Step::Emit(DeskEvent::Gone(gone)));
        }
        let offers = std::mem::take(&mut self.seen.offers);
        for (offer_id, conversation_id) in offers {
            if named.contains(&offer_id) || goes_on(&conversation_id) {
                self.seen.offers.insert(offer_id, conversation_id);
                continue;
            }
            let outcome = api::offer_ended::Outcome::Unspecified.into();
            let ended = api::OfferEnded {
                offer_id,
                conversation_id,
                outcome,
            };
            steps.push(Step::Emit(DeskEvent::OfferEnded(ended)));
        }
        if !silent.is_empty() {
            self.named = Some(named);
        }
        if !std::mem::replace(&mut self.seen.ready, true) {
            steps.push(Step::Emit(DeskEvent::Ready));
        }
        steps
    }

    fn on_held(&mut self, held: api::HeldConversation) -> Vec<Step> {
        let Some(summary) = held.conversation.clone() else {
            return Vec::new();
        };
        let id = summary.conversation_id.clone();
        if let Some(named) = &mut self.named {
            named.insert(id.clone());
        }
        if !self.seen.held.contains_key(&id) {
            let last = held.items.last().map_or(0, |item| item.sequence);
            let note = held.notes.last().map_or(0, |note| note.number);
            self.seen.held.insert(id.clone(), last);
            self.seen.notes.insert(id, note);
            return vec![Step::Emit(DeskEvent::Held(held))];
        }
        let mut steps = vec![Step::Emit(DeskEvent::Summary(summary))];
        for item in held.items {
            steps.extend(self.on_item(id.clone(), item));
        }
        for note in held.notes {
            let note = api::WorkNote {
                conversation_id: id.clone(),
                note: Some(note),
            };
            steps.extend(self.on_note(note));
        }
        steps
    }

    fn on_item(&mut self, conversation_id: String, item: api::Item) -> Vec<Step> {
        if let Some(last) = self.seen.held.get_mut(&conversation_id) {
            if item.sequence <= *last {
                return Vec::new();
            }
            if item.sequence > *last + 1 {
                let text = format!(
                    "gap in the transcript of {conversation_id}: received item {} after item {last}",
                    item.sequence
                );
                return self.leave(CallError::local(Kind::OutcomeUnknown, text), Vec::new());
            }
            *last = item.sequence;
        }
        vec![Step::Emit(DeskEvent::Item {
            conversation_id,
            item,
        })]
    }

    fn on_note(&mut self, note: api::WorkNote) -> Vec<Step> {
        let number = note.note.as_ref().map_or(0, |note| note.number);
        match self.seen.notes.get_mut(&note.conversation_id) {
            Some(last) if number <= *last => return Vec::new(),
            Some(last) => *last = number,
            None => {}
        }
        vec![Step::Emit(DeskEvent::Note(note))]
    }

    fn on_offer(&mut self, offer: api::Offer) -> Vec<Step> {
        if let Some(named) = &mut self.named {
            named.insert(offer.offer_id.clone());
        }
        let conversation = offer.conversation.as_ref();
        let conversation_id = conversation.map_or(String::new(), |it| it.conversation_id.clone());
        let known = self
            .seen
            .offers
            .insert(offer.offer_id.clone(), conversation_id);
        match known {
            Some(_) => Vec::new(),
            None => vec![Step::Emit(DeskEvent::Offer(offer))],
        }
    }

    fn on_done(&mut self, done: api::WorkDone) -> Vec<Step> {
        match self.take(&done.request_id) {
            Some(act) => vec![Step::Settle(act.answer, Ok(done))],
            None => Vec::new(), // A late response to an action that already timed out.
        }
    }

    fn on_refused(&mut self, now: Instant, refused: api::WorkRefused) -> Vec<Step> {
        let error = CallError::from_refusal(&refused.refusal.unwrap_or_default());
        if !self.welcomed {
            return self.leave(error, Vec::new());
        }
        if error.is_retryable() {
            let again = self
                .acts
                .iter_mut()
                .find(|act| act.request_id == refused.request_id);
            if let Some(act) = again {
                let pause = act.backoff.next(&self.seams, error.retry_after);
                act.not_before = Some(now + pause);
                act.on_way_since = None;
                act.last = Some(error);
            }
            return Vec::new();
        }
        let act = self.take(&refused.request_id);
        act.map(|act| fail(act, error)).into_iter().collect()
    }

    fn take(&mut self, request_id: &str) -> Option<Act> {
        let at = self
            .acts
            .iter()
            .position(|act| act.request_id == request_id)?;
        self.acts.remove(at)
    }

    fn leave(&mut self, error: CallError, endpoints: Vec<api::Endpoint>) -> Vec<Step> {
        let mut steps = self.on_broke(&error);
        if error.is_retryable() {
            steps.push(Step::Reconnect(error, endpoints));
        }
        steps
    }
}

impl Seen {
    fn forget(&mut self, conversation_id: &str) {
        self.held.remove(conversation_id);
        self.notes.remove(conversation_id);
    }
}

/// Returns the number of the cell that created a conversation, which is the prefix of its ID.
fn cell_of(conversation_id: &str) -> Option<u32> {
    let (cell, _) = conversation_id.strip_prefix('c')?.split_once('-')?;
    cell.parse().ok()
}

fn up(request: Request) -> api::WorkRequest {
    api::WorkRequest {
        request: Some(request),
    }
}

fn request_id_of(request: &mut Request) -> String {
    acts::id_of(request).cloned().unwrap_or_default()
}

fn fail(act: Act, error: CallError) -> Step {
    let failed = ActFailed {
        error,
        request_id: act.request_id,
        draft: acts::draft(&act.request),
    };
    Step::Settle(act.answer, Err(failed))
}

fn out_of_time(act: &Act) -> CallError {
    match (act.written, &act.last) {
        (true, _) => CallError {
            reason: api::ErrorReason::OutcomeUnknown,
            ..CallError::local(
                Kind::OutcomeUnknown,
                "timed out waiting for a response; the action may have taken effect",
            )
        },
        (false, Some(last)) => last.clone(),
        (false, None) => CallError::local(Kind::Unreachable, "timed out before any endpoint accepted the action"),
    }
}
