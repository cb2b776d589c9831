//! The client-side state machine of an agent session.
//!
//! It performs no I/O and reads no clock. After a reconnect, it converts the server's snapshot into
//! change events. An action stays pending until it succeeds, is permanently refused or times out.
//! The event loop is in `stream_driver`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use proto_api::v1::{
    self as api, agent_session_request::Request, agent_session_response::Response,
};
use tokio::time::Instant;

use super::{ActionError, ActionResponder, AgentLogin, AgentSessionEvent, SessionCommand, actions};
use crate::backoff::Backoff;
use crate::call::ClientCore;
use crate::deps::ClientDeps;
use crate::error::{CallError, CallErrorKind};
use crate::stream_driver::{self, StreamStateMachine};

/// Maximum number of pending actions: enough for 40 conversations with two dozen actions each.
pub(crate) const PENDING_ACTIONS_MAX: usize = 1_024;
/// Heartbeat interval used until the server specifies one.
const HEARTBEAT_DEFAULT: Duration = Duration::from_secs(5);
/// Lower bound on the heartbeat interval. A shorter interval would be a server bug and would only
/// add traffic.
const HEARTBEAT_MIN: Duration = Duration::from_millis(100);

/// An instruction from this state machine to the event loop, which runs them in order.
pub(crate) type Step = stream_driver::DriverStep<AgentSessionState>;

struct PendingAction {
    request: Request,
    request_id: String,
    answer: ActionResponder,
    deadline: Instant,
    /// Whether some attempt may have taken effect.
    written: bool,
    /// The value of `written` before the latest attempt, restored if that attempt is refused.
    was_written: bool,
    in_flight_since: Option<Instant>,
    not_before: Option<Instant>,
    backoff: Backoff,
    last_error: Option<CallError>,
}

/// The conversations and offers that have been delivered to the caller so far. After a reconnect,
/// the server's snapshot is compared with it so that only changes are delivered.
#[derive(Default)]
struct DeliveredState {
    /// The sequence number of the last item in each assigned conversation.
    assigned: BTreeMap<String, u64>,
    /// The number of the last note in each assigned conversation.
    notes: BTreeMap<String, u64>,
    /// Maps the ID of each open offer to its conversation ID.
    offers: BTreeMap<String, String>,
    ready: bool,
}

/// The state of one agent session.
pub(crate) struct AgentSessionState {
    login: AgentLogin,
    hello_id: String,
    pending_actions: VecDeque<PendingAction>,
    delivered: DeliveredState,
    /// The conversation and offer IDs received so far in the snapshot of the agent's work that the
    /// server sends after each connect.
    snapshot_ids: Option<BTreeSet<String>>,
    last_message_number: u64,
    welcomed: bool,
    heartbeat: Duration,
    next_heartbeat_at: Option<Instant>,
    attempt_timeout: Duration,
    backoff: Backoff,
    deps: ClientDeps,
}

impl StreamStateMachine for AgentSessionState {
    type Outbound = api::AgentSessionRequest;
    type Inbound = api::AgentSessionResponse;
    type Command = SessionCommand;
    type Event = AgentSessionEvent;
    type CommandResult = Result<api::ActionDone, ActionError>;
    type Fallback = std::convert::Infallible;

    fn opening_request(&self) -> api::AgentSessionRequest {
        wrap_request(Request::Hello(api::LogInRequest {
            agent: self.login.agent.clone(),
            request_id: self.hello_id.clone(),
            device_id: self.login.device_id.clone(),
            session: self.login.session,
            status: Some(api::AgentStatus { ready: self.login.ready, reason: String::new() }),
        }))
    }

    fn on_command(&mut self, command: SessionCommand) -> Vec<Step> {
        match command {
            SessionCommand::Perform { request, answer, deadline } => {
                self.submit(request, answer, deadline)
            }
            SessionCommand::SendBestEffort(request) => {
                vec![Step::SendBestEffort(api::AgentSessionRequest { request: Some(request) })]
            }
        }
    }

    fn on_message(&mut self, now: Instant, message: api::AgentSessionResponse) -> Vec<Step> {
        if message.number != self.last_message_number + 1 {
            let text = format!(
                "gap in the stream: received message {} after message {}",
                message.number, self.last_message_number
            );
            return self
                .disconnect(CallError::local(CallErrorKind::OutcomeUnknown, text), Vec::new());
        }
        self.last_message_number = message.number;
        let Some(response) = message.response else {
            return Vec::new(); // A message type from a newer server.
        };
        match response {
            Response::Welcome(welcome) => self.on_welcome(now, welcome),
            Response::SnapshotComplete(ready) => self.on_ready(&ready.missing_cells),
            Response::Done(done) => self.on_done(done),
            Response::Refused(refused) => self.on_refused(now, refused),
            Response::Conversation(held) => self.on_assigned(held),
            Response::Item(api::ConversationItem { conversation_id, item: Some(item) }) => {
                self.on_item(conversation_id, item)
            }
            Response::Item(_) => Vec::new(),
            Response::Note(note) => self.on_note(note),
            Response::Offer(offer) => self.on_offer(offer),
            Response::OfferEnded(ended) => {
                self.delivered.offers.remove(&ended.offer_id);
                vec![Step::Emit(AgentSessionEvent::OfferEnded(ended))]
            }
            Response::Removed(gone) => {
                self.delivered.forget(&gone.conversation_id);
                vec![Step::Emit(AgentSessionEvent::Removed(gone))]
            }
            Response::Summary(summary) => vec![Step::Emit(AgentSessionEvent::Summary(summary))],
            Response::Warning(warned) => vec![Step::Emit(AgentSessionEvent::TimerWarning(warned))],
            Response::Agent(agent) => vec![Step::Emit(AgentSessionEvent::Agent(agent))],
            Response::Indicator(marker) => vec![Step::Emit(AgentSessionEvent::Indicator(marker))],
            Response::Interrupted(it) => {
                vec![Step::Emit(AgentSessionEvent::Interrupted { since_ms: it.since_ms })]
            }
            Response::Ended(ended) => {
                let context = "the server ended the agent session stream";
                let error = CallError::from_reason(ended.reason(), ended.retry_after_ms, context);
                self.disconnect(error, ended.endpoints)
            }
        }
    }

    fn on_disconnect(&mut self, error: &CallError) -> Vec<Step> {
        let was_connected = self.welcomed;
        self.welcomed = false;
        self.snapshot_ids = None;
        self.last_message_number = 0;
        for action in &mut self.pending_actions {
            action.in_flight_since = None;
        }
        if !error.is_retryable() {
            return self.end(error.clone());
        }
        if was_connected {
            vec![Step::Emit(AgentSessionEvent::Interrupted { since_ms: 0 })]
        } else {
            Vec::new()
        }
    }

    fn on_timer(&mut self, now: Instant) -> Vec<Step> {
        let mut steps = Vec::new();
        let stuck = |action: &PendingAction| {
            action.in_flight_since.is_some_and(|since| now >= since + self.attempt_timeout)
        };
        if self.pending_actions.iter().any(stuck) {
            let error = CallError::local(
                CallErrorKind::OutcomeUnknown,
                "timed out waiting for the response to an action",
            );
            steps.extend(self.disconnect(error, Vec::new()));
        }
        for action in self
            .pending_actions
            .iter_mut()
            .filter(|action| action.not_before.is_some_and(|due| due <= now))
        {
            action.not_before = None;
        }
        let (late, kept): (Vec<PendingAction>, Vec<PendingAction>) =
            self.pending_actions.drain(..).partition(|action| action.deadline <= now);
        self.pending_actions.extend(kept);
        steps.extend(late.into_iter().map(|action| {
            let error = timeout_error(&action);
            fail(action, error)
        }));
        steps
    }

    fn next_deadline(&self) -> Option<Instant> {
        let deadlines = self.pending_actions.iter().map(|action| action.deadline);
        let stuck = self
            .pending_actions
            .iter()
            .filter_map(|action| action.in_flight_since.map(|since| since + self.attempt_timeout));
        let waiting = self.pending_actions.iter().filter(|action| action.in_flight_since.is_none());
        let due = waiting.filter_map(|action| action.not_before);
        let beat = self.next_heartbeat_at.filter(|_| self.welcomed);
        deadlines.chain(stuck).chain(due).chain(beat).min()
    }

    /// Always returns `None`, so a slow response never triggers a health probe. An action may wait
    /// for the leader of another cell even though the session's node is healthy.
    fn response_pending_since(&self) -> Option<Instant> {
        None
    }

    fn next_request(&mut self, now: Instant) -> Option<api::AgentSessionRequest> {
        self.next_heartbeat(now).or_else(|| self.next_action(now))
    }

    fn end(&mut self, error: CallError) -> Vec<Step> {
        let waiting: Vec<PendingAction> = self.pending_actions.drain(..).collect();
        let mut steps: Vec<Step> = Vec::new();
        for action in waiting {
            // An action that was already sent may have taken effect, regardless of why the stream
            // ended.
            let cause = if action.written { timeout_error(&action) } else { error.clone() };
            steps.push(fail(action, cause));
        }
        steps.push(Step::End(error));
        steps
    }

    fn resumed(&self, address: String) -> AgentSessionEvent {
        let session = self.session();
        AgentSessionEvent::Resumed { session, address }
    }

    fn ended(error: CallError) -> AgentSessionEvent {
        AgentSessionEvent::Ended(error)
    }
}

impl AgentSessionState {
    pub(crate) fn new(core: &ClientCore, login: AgentLogin) -> Self {
        Self {
            login,
            hello_id: core.request_id(),
            pending_actions: VecDeque::new(),
            delivered: DeliveredState::default(),
            snapshot_ids: None,
            last_message_number: 0,
            welcomed: false,
            heartbeat: HEARTBEAT_DEFAULT,
            next_heartbeat_at: None,
            attempt_timeout: core.options.attempt_timeout,
            backoff: Backoff::new(&core.options),
            deps: core.deps.clone(),
        }
    }

    pub(crate) fn session(&self) -> u64 {
        self.login.session
    }

    /// Queues an action, or fails it if too many are pending.
    pub(crate) fn submit(
        &mut self,
        mut request: Request,
        answer: ActionResponder,
        deadline: Instant,
    ) -> Vec<Step> {
        let request_id = request_id_of(&mut request);
        let action = PendingAction {
            request,
            request_id,
            answer,
            deadline,
            written: false,
            was_written: false,
            in_flight_since: None,
            not_before: None,
            backoff: self.backoff.clone(),
            last_error: None,
        };
        if self.pending_actions.len() >= PENDING_ACTIONS_MAX {
            let message = format!("too many pending actions ({PENDING_ACTIONS_MAX}); retry later");
            return vec![fail(action, CallError::local(CallErrorKind::RetryLater, message))];
        }
        self.pending_actions.push_back(action);
        Vec::new()
    }

    /// Returns the next action to write: one that is due, is not in flight, and has no earlier
    /// action with the same ordering key (its conversation or offer ID).
    pub(crate) fn next_action(&mut self, now: Instant) -> Option<api::AgentSessionRequest> {
        if !self.welcomed {
            return None;
        }
        let mut earlier: BTreeSet<&str> = BTreeSet::new();
        let mut found = None;
        for (at, action) in self.pending_actions.iter().enumerate() {
            let first = earlier.insert(actions::ordering_key(&action.request));
            let due = action.not_before.is_none_or(|due| due <= now);
            if first && due && action.in_flight_since.is_none() {
                found = Some(at);
                break;
            }
        }
        let action = self.pending_actions.get_mut(found?)?;
        action.was_written = std::mem::replace(&mut action.written, true);
        action.in_flight_since = Some(now);
        Some(wrap_request(action.request.clone()))
    }

    /// Returns a heartbeat request if one is due.
    pub(crate) fn next_heartbeat(&mut self, now: Instant) -> Option<api::AgentSessionRequest> {
        let due = self.next_heartbeat_at.is_some_and(|at| at <= now);
        (self.welcomed && due).then(|| {
            self.next_heartbeat_at = Some(now + self.heartbeat);
            wrap_request(Request::Heartbeat(api::HeartbeatRequest::default()))
        })
    }

    fn on_welcome(&mut self, now: Instant, welcome: api::AgentSessionWelcome) -> Vec<Step> {
        self.welcomed = true;
        self.snapshot_ids = Some(BTreeSet::new());
        self.login.session = welcome.session;
        // The next hello includes the session ID, so it is a different request and needs a new
        // request ID.
        self.hello_id = self.deps.uuid();
        if welcome.heartbeat_ms > 0 {
            self.heartbeat = Duration::from_millis(welcome.heartbeat_ms).max(HEARTBEAT_MIN);
        }
        self.next_heartbeat_at = Some(now + self.heartbeat);
        let mut steps = vec![Step::Welcomed(welcome.endpoints)];
        steps.extend(welcome.agent.map(|agent| Step::Emit(AgentSessionEvent::Agent(agent))));
        steps
    }

    /// Handles the end of a snapshot. Conversations and offers that it omitted ended while the
    /// stream was down.
    ///
    /// Those in `silent` cells, which have not reported yet, are kept until a later ready message
    /// covers them.
    fn on_ready(&mut self, silent: &[u32]) -> Vec<Step> {
        let snapshot_ids = self.snapshot_ids.take().unwrap_or_default();
        let cell_not_reported = |id: &str| cell_of(id).is_some_and(|cell| silent.contains(&cell));
        let mut steps = Vec::new();
        let held: Vec<String> = self.delivered.assigned.keys().cloned().collect();
        let is_over = |id: &String| !snapshot_ids.contains(id) && !cell_not_reported(id);
        for conversation_id in held.into_iter().filter(is_over) {
            self.delivered.forget(&conversation_id);
            let reason =
                "the conversation ended or was reassigned while the stream was down".to_owned();
            let gone = api::ConversationRemoved { conversation_id, reason };
            steps.push(Step::Emit(AgentSessionEvent::Removed(gone)));
        }
        let offers = std::mem::take(&mut self.delivered.offers);
        for (offer_id, conversation_id) in offers {
            if snapshot_ids.contains(&offer_id) || cell_not_reported(&conversation_id) {
                self.delivered.offers.insert(offer_id, conversation_id);
                continue;
            }
            let outcome = api::offer_ended::Outcome::Unspecified.into();
            let ended = api::OfferEnded { offer_id, conversation_id, outcome };
            steps.push(Step::Emit(AgentSessionEvent::OfferEnded(ended)));
        }
        if !silent.is_empty() {
            self.snapshot_ids = Some(snapshot_ids);
        }
        if !std::mem::replace(&mut self.delivered.ready, true) {
            steps.push(Step::Emit(AgentSessionEvent::Ready));
        }
        steps
    }

    fn on_assigned(&mut self, held: api::AssignedConversation) -> Vec<Step> {
        let Some(summary) = held.conversation.clone() else {
            return Vec::new();
        };
        let id = summary.conversation_id.clone();
        if let Some(snapshot_ids) = &mut self.snapshot_ids {
            snapshot_ids.insert(id.clone());
        }
        if !self.delivered.assigned.contains_key(&id) {
            let last = held.items.last().map_or(0, |item| item.sequence);
            let note = held.notes.last().map_or(0, |note| note.number);
            self.delivered.assigned.insert(id.clone(), last);
            self.delivered.notes.insert(id, note);
            return vec![Step::Emit(AgentSessionEvent::Assigned(held))];
        }
        let mut steps = vec![Step::Emit(AgentSessionEvent::Summary(summary))];
        for item in held.items {
            steps.extend(self.on_item(id.clone(), item));
        }
        for note in held.notes {
            let note = api::ConversationNote { conversation_id: id.clone(), note: Some(note) };
            steps.extend(self.on_note(note));
        }
        steps
    }

    fn on_item(&mut self, conversation_id: String, item: api::TranscriptItem) -> Vec<Step> {
        if let Some(last) = self.delivered.assigned.get_mut(&conversation_id) {
            if item.sequence <= *last {
                return Vec::new();
            }
            if !crate::transcript::follows(*last, item.sequence) {
                let text = format!(
                    "gap in the transcript of {conversation_id}: received item {} after item {last}",
                    item.sequence
                );
                return self
                    .disconnect(CallError::local(CallErrorKind::OutcomeUnknown, text), Vec::new());
            }
            *last = item.sequence;
        }
        vec![Step::Emit(AgentSessionEvent::Item { conversation_id, item })]
    }

    fn on_note(&mut self, note: api::ConversationNote) -> Vec<Step> {
        let number = note.note.as_ref().map_or(0, |note| note.number);
        match self.delivered.notes.get_mut(&note.conversation_id) {
            Some(last) if number <= *last => return Vec::new(),
            Some(last) => *last = number,
            None => {}
        }
        vec![Step::Emit(AgentSessionEvent::Note(note))]
    }

    fn on_offer(&mut self, offer: api::Offer) -> Vec<Step> {
        if let Some(snapshot_ids) = &mut self.snapshot_ids {
            snapshot_ids.insert(offer.offer_id.clone());
        }
        let conversation = offer.conversation.as_ref();
        let conversation_id = conversation.map_or(String::new(), |it| it.conversation_id.clone());
        let known = self.delivered.offers.insert(offer.offer_id.clone(), conversation_id);
        match known {
            Some(_) => Vec::new(),
            None => vec![Step::Emit(AgentSessionEvent::Offer(offer))],
        }
    }

    fn on_done(&mut self, done: api::ActionDone) -> Vec<Step> {
        match self.take(&done.request_id) {
            Some(action) => vec![Step::Complete(action.answer, Ok(done))],
            None => Vec::new(), // A late response to an action that already timed out.
        }
    }

    fn on_refused(&mut self, now: Instant, refused: api::ActionRefused) -> Vec<Step> {
        let error = CallError::from_refusal(&refused.refusal.unwrap_or_default());
        if !self.welcomed {
            return self.disconnect(error, Vec::new());
        }
        if error.is_retryable() {
            let again = self
                .pending_actions
                .iter_mut()
                .find(|action| action.request_id == refused.request_id);
            if let Some(action) = again {
                if error.kind != CallErrorKind::OutcomeUnknown {
                    action.written = action.was_written;
                }
                let pause = action.backoff.next(&self.deps, error.retry_after);
                action.not_before = Some(now + pause);
                action.in_flight_since = None;
                action.last_error = Some(error);
            }
            return Vec::new();
        }
        let action = self.take(&refused.request_id);
        action.map(|action| fail(action, error)).into_iter().collect()
    }

    fn take(&mut self, request_id: &str) -> Option<PendingAction> {
        let at = self.pending_actions.iter().position(|action| action.request_id == request_id)?;
        self.pending_actions.remove(at)
    }

    fn disconnect(&mut self, error: CallError, endpoints: Vec<api::Endpoint>) -> Vec<Step> {
        let mut steps = self.on_disconnect(&error);
        if error.is_retryable() {
            steps.push(Step::Reconnect(error, endpoints));
        }
        steps
    }
}

impl DeliveredState {
    fn forget(&mut self, conversation_id: &str) {
        self.assigned.remove(conversation_id);
        self.notes.remove(conversation_id);
    }
}

/// Returns the number of the cell that created a conversation, which is the prefix of its ID.
fn cell_of(conversation_id: &str) -> Option<u32> {
    let (cell, _) = conversation_id.strip_prefix('c')?.split_once('-')?;
    cell.parse().ok()
}

fn wrap_request(request: Request) -> api::AgentSessionRequest {
    api::AgentSessionRequest { request: Some(request) }
}

fn request_id_of(request: &mut Request) -> String {
    actions::request_id_mut(request).cloned().unwrap_or_default()
}

fn fail(action: PendingAction, error: CallError) -> Step {
    let failed = ActionError {
        error,
        request_id: action.request_id,
        draft: actions::draft(&action.request),
    };
    Step::Complete(action.answer, Err(failed))
}

fn timeout_error(action: &PendingAction) -> CallError {
    match (action.written, &action.last_error) {
        (true, _) => CallError {
            reason: api::ErrorReason::OutcomeUnknown,
            ..CallError::local(
                CallErrorKind::OutcomeUnknown,
                "timed out waiting for a response; the action may have taken effect",
            )
        },
        (false, Some(last)) => last.clone(),
        (false, None) => CallError::local(
            CallErrorKind::Unreachable,
            "timed out before any endpoint accepted the action",
        ),
    }
}
