//! Merges an agent's streams from all cells into the single stream that the client sees.
//!
//! The agent logs in to one cell (the home cell) and may also have work in others (remote cells).
//! Each action is routed to the cell that handles it and always gets a response, even if the
//! connection to that cell fails. The initial snapshot of the agent's conversations and offers is
//! complete when every cell has sent its part or a timeout expires. State is bounded by the number
//! of cells.
//!
//! Each cell's stream comes from `cell::handlers`. `agent::stream` numbers the responses, and
//! `delivered` tracks what the client has received.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cell::handlers::action_refused;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use platform::tasks::mailbox;
use ports::requests::errors::{exhausted, not_leader, outcome_unknown};
use ports::requests::{limits, validate};
use ports::{
    ClientStream, OpenedStream, RequestStream, ResponseStream, StreamRequest, StreamResponse,
};
use proto_api::v1::agent_session_response::Response;
use proto_api::v1::{
    ActionRefused, AgentSessionResponse, ErrorReason, Interrupted, Principal, Refusal,
    SnapshotComplete,
};
use proto_internal::raft::v1::{
    ForwardStreamRequest, RemoteAgentSessionRequest, forward_stream_request,
    forward_stream_response,
};
use tokio::time::{Sleep, sleep, timeout};
use types::ids::CellId;

use super::delivered::DeliveredWork;
use crate::edge::Edge;

/// Maximum number of an agent's actions that are buffered, in one pass over the client's messages,
/// for cells other than the one where the agent is logged in.
const REMOTE_ACTIONS_MAX: usize = 64;
/// Maximum number of poll iterations without output before the stream yields to other tasks.
const POLL_BUDGET: usize = 64;
/// How long a new agent stream waits for other cells to list the agent's conversations and offers
/// before it continues without them. Longer than a leader election.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(5);
/// Initial and maximum backoff before reconnecting to an unreachable cell, in milliseconds. The
/// delay doubles with each attempt.
const BACKOFF_MS: (u64, u64) = (250, 2_000);

/// Wraps the stream from the cell where an agent is logged in, so that it also carries the agent's
/// work in other cells.
pub(crate) fn join(
    edge: &Edge,
    agent: &str,
    home: CellId,
    principal: Option<Principal>,
    own: OpenedStream,
) -> OpenedStream {
    let (edge, agent) = (edge.clone(), agent.to_owned());
    OpenedStream::new(move |client| {
        let remote_actions = Arc::new(RemoteActionBuffer::default());
        let requests = HomeRequests {
            client,
            home,
            edge: edge.clone(),
            remote_actions: remote_actions.clone(),
        };
        Box::pin(AgentFanIn {
            connector: CellConnector { edge, agent, principal, session: 0 },
            home,
            home_stream: own.join(Box::pin(requests)),
            remote_actions,
            remotes: BTreeMap::new(),
            out: VecDeque::new(),
            ready: None,
            silent: BTreeSet::new(),
            last: None,
            finished: false,
            remotes_first: false,
        })
    })
}

/// Buffers an agent's actions that are destined for cells other than the one where the agent is
/// logged in.
#[derive(Default)]
struct RemoteActionBuffer {
    actions: Mutex<VecDeque<(CellId, StreamRequest)>>,
    /// Set when the client's request stream ends. The value is true if the server caused it.
    stopped: Mutex<Option<bool>>,
}

impl RemoteActionBuffer {
    /// Buffers an action. Returns false if the buffer is now full.
    fn put(&self, cell: CellId, action: StreamRequest) -> bool {
        let mut actions = self.actions.lock().unwrap_or_else(PoisonError::into_inner);
        actions.push_back((cell, action));
        actions.len() < REMOTE_ACTIONS_MAX
    }

    fn take(&self) -> VecDeque<(CellId, StreamRequest)> {
        std::mem::take(&mut *self.actions.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn stop(&self, our_fault: bool) {
        let mut stopped = self.stopped.lock().unwrap_or_else(PoisonError::into_inner);
        *stopped = Some(our_fault);
    }

    fn stopped(&self) -> Option<bool> {
        let mut stopped = self.stopped.lock().unwrap_or_else(PoisonError::into_inner);
        stopped.take()
    }
}

/// The request stream to the cell where the agent is logged in. Diverts actions for other cells
/// into a `RemoteActionBuffer`.
struct HomeRequests {
    client: RequestStream,
    home: CellId,
    edge: Edge,
    remote_actions: Arc<RemoteActionBuffer>,
}

impl HomeRequests {
    /// Returns the cell that handles an action, unless it is the cell where the agent is logged in.
    /// The result may be a cell that this node does not yet know to be running.
    fn remote_cell(&self, up: &StreamRequest) -> Option<CellId> {
        let cell = action_of(up).and_then(validate::target_cell)?;
        (cell != self.home && self.edge.locator().all_cells().contains(&cell)).then_some(cell)
    }
}

impl Stream for HomeRequests {
    type Item = StreamRequest;

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<StreamRequest>> {
        loop {
            let up = ready!(self.client.poll_next_unpin(context));
            match &up {
                Some(StreamRequest::Stop { server_caused }) => {
                    self.remote_actions.stop(*server_caused)
                }
                None => self.remote_actions.stop(false),
                Some(_) => {}
            }
            let Some(up) = up else {
                return Poll::Ready(None);
            };
            let Some(cell) = self.remote_cell(&up) else {
                return Poll::Ready(Some(up));
            };
            if !self.remote_actions.put(cell, up) {
                // The fan-in drains the buffer before it polls this stream again.
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
    }
}

impl ClientStream for HomeRequests {
    fn server_caused(&self) -> bool {
        self.client.server_caused()
    }
}

fn action_of(up: &StreamRequest) -> Option<&proto_api::v1::agent_session_request::Request> {
    let message = match up {
        StreamRequest::Message(message) => &**message,
        StreamRequest::Traced(traced) => &traced.message,
        StreamRequest::Stop { .. } => return None,
    };
    match message {
        forward_stream_request::Request::AgentSession(work) => work.request.as_ref(),
        _ => None,
    }
}

/// Opens streams to remote cells on behalf of one agent session.
struct CellConnector {
    edge: Edge,
    agent: String,
    principal: Option<Principal>,
    session: u64,
}

type Opening = BoxFuture<'static, Result<OpenedStream, Refusal>>;

impl CellConnector {
    fn open(&self, cell: CellId, expected: bool) -> Opening {
        let edge = self.edge.clone();
        let first = ForwardStreamRequest {
            group: cell.0,
            site: edge.cluster().site(),
            principal: self.principal.clone().map(Box::new),
            request: Some(forward_stream_request::Request::RemoteAgent(
                RemoteAgentSessionRequest {
                    agent: self.agent.clone(),
                    session: self.session,
                    expected,
                },
            )),
            ..ForwardStreamRequest::default()
        };
        let opening = async move {
            let opened = timeout(limits::OPEN_STREAM_WAIT, edge.leader_client().open(first));
            opened.await.unwrap_or_else(|_| Err(not_leader(None)))
        };
        opening.boxed()
    }

    /// Returns the backoff timer for reconnecting to a cell. The session number adds jitter so that
    /// agents do not all reconnect together.
    fn backoff(&self, tries: u32) -> Pin<Box<Sleep>> {
        let doubled = BACKOFF_MS.0.saturating_mul(1 << tries.min(8));
        let backoff_ms = doubled.min(BACKOFF_MS.1) + self.session % BACKOFF_MS.0;
        Box::pin(sleep(Duration::from_millis(backoff_ms)))
    }
}

/// The stream to a remote cell that has, or may have, work for the agent.
struct RemoteCellStream {
    cell: CellId,
    state: RemoteStreamState,
    /// True if the cell where the agent is logged in has reserved some of the agent's capacity for
    /// a conversation in this cell.
    expected: bool,
    /// The value of `expected` that the cell was told when this stream was last opened, that is,
    /// whether to expect work for the agent.
    expected_sent: bool,
    /// True once the cell has sent the complete initial list of the agent's conversations and
    /// offers.
    has_snapshot: bool,
    tries: u32,
    delivered: DeliveredWork,
    /// Actions awaiting a response, by request ID. Each is stored as the refusal to return if the
    /// connection fails.
    pending: BTreeMap<String, ActionRefused>,
}

enum RemoteStreamState {
    /// Waiting for the cell to accept the stream.
    Opening(Opening),
    Open {
        responses: ResponseStream,
        requests: mailbox::Sender<StreamRequest>,
    },
    /// Waiting to reconnect because the connection failed or the cell has no leader.
    BackingOff(Pin<Box<Sleep>>),
    /// Closed because the cell has no work for the agent.
    Idle,
}

impl RemoteCellStream {
    fn new(connector: &CellConnector, cell: CellId, expected: bool) -> Self {
        Self {
            cell,
            state: RemoteStreamState::Opening(connector.open(cell, expected)),
            expected,
            expected_sent: expected,
            has_snapshot: false,
            tries: 0,
            delivered: DeliveredWork::default(),
            pending: BTreeMap::new(),
        }
    }

    /// Records that the cell is about to have work for the agent, and opens the stream if it is
    /// idle.
    fn expect(&mut self, connector: &CellConnector) {
        self.expected = true;
        if matches!(self.state, RemoteStreamState::Idle) {
            self.open(connector);
        }
    }

    fn open(&mut self, connector: &CellConnector) {
        self.expected_sent = self.expected;
        self.state = RemoteStreamState::Opening(connector.open(self.cell, self.expected));
    }

    /// Advances the connection by one step. Returns `Ready` if it made progress.
    fn poll(
        &mut self,
        connector: &CellConnector,
        context: &mut Context<'_>,
        out: &mut VecDeque<StreamResponse>,
    ) -> Poll<()> {
        match &mut self.state {
            RemoteStreamState::Idle => return Poll::Pending,
            RemoteStreamState::BackingOff(backoff) => {
                ready!(backoff.poll_unpin(context));
                self.open(connector);
            }
            RemoteStreamState::Opening(opening) => match ready!(opening.poll_unpin(context)) {
                Ok(opened) => {
                    let (requests, read) = mailbox::bounded("guest", limits::STREAM_ACTIONS_MAX);
                    let responses = opened.join(Box::pin(read));
                    self.delivered.begin_snapshot();
                    self.state = RemoteStreamState::Open { responses, requests };
                }
                Err(refusal) if refusal.reason() == ErrorReason::ConversationLost => {
                    self.on_cell_lost(out)
                }
                Err(_) => self.on_disconnect(connector, out),
            },
            RemoteStreamState::Open { responses, .. } => {
                match ready!(responses.poll_next_unpin(context)) {
                    Some(StreamResponse::Message(message)) => match *message {
                        forward_stream_response::Response::AgentSession(AgentSessionResponse {
                            response: Some(response),
                            ..
                        }) => self.on_response(response, connector, out),
                        context @ forward_stream_response::Response::Traceparent(_) => {
                            out.push_back(StreamResponse::Message(Box::new(context)));
                        }
                        _ => {}
                    },
                    Some(StreamResponse::Failed(_)) | None => self.on_disconnect(connector, out),
                }
            }
        }
        Poll::Ready(())
    }

    fn on_response(
        &mut self,
        response: Response,
        connector: &CellConnector,
        out: &mut VecDeque<StreamResponse>,
    ) {
        match &response {
            Response::SnapshotComplete(_) => {
                (self.has_snapshot, self.tries) = (true, 0);
                out.extend(self.delivered.finish_snapshot().into_iter().map(work_message));
                return;
            }
            // The cell ends the stream when it has no work for the agent, or when the client has
            // half-closed and every action has a response.
            Response::Ended(_) if self.expected && !self.expected_sent => {
                return self.open(connector);
            }
            Response::Ended(_) => {
                self.fail_pending(out);
                (self.state, self.expected) = (RemoteStreamState::Idle, false);
                return;
            }
            Response::Done(done) => drop(self.pending.remove(&done.request_id)),
            Response::Refused(refused) => drop(self.pending.remove(&refused.request_id)),
            other => self.delivered.record(other),
        }
        out.push_back(work_message(response));
    }

    /// Handles the permanent loss of the cell by withdrawing all of its conversations and offers
    /// from the agent's client.
    fn on_cell_lost(&mut self, out: &mut VecDeque<StreamResponse>) {
        self.fail_pending(out);
        self.delivered.begin_snapshot();
        out.extend(self.delivered.finish_snapshot().into_iter().map(work_message));
        self.has_snapshot = true;
        (self.state, self.expected) = (RemoteStreamState::Idle, false);
    }

    fn on_disconnect(&mut self, connector: &CellConnector, out: &mut VecDeque<StreamResponse>) {
        self.fail_pending(out);
        if self.tries == 0 && !self.delivered.is_empty() {
            out.push_back(work_message(Response::Interrupted(Interrupted { since_ms: 0 })));
        }
        self.state = RemoteStreamState::BackingOff(connector.backoff(self.tries));
        self.tries = self.tries.saturating_add(1);
    }

    /// Fails all pending actions with `OUTCOME_UNKNOWN`. They may have been applied, so the client
    /// retries with the same request IDs.
    fn fail_pending(&mut self, out: &mut VecDeque<StreamResponse>) {
        let unanswered = std::mem::take(&mut self.pending).into_values();
        out.extend(unanswered.map(|pending| {
            work_message(Response::Refused(ActionRefused {
                refusal: Some(outcome_unknown()),
                ..pending
            }))
        }));
    }

    /// Forwards an action to the cell, or refuses it with a retry hint.
    fn forward(
        &mut self,
        connector: &CellConnector,
        up: StreamRequest,
        out: &mut VecDeque<StreamResponse>,
    ) {
        let Some(action) = action_of(&up) else {
            return;
        };
        let request_id = validate::action_fields(action).request_id.to_owned();
        let refuse = |why| action_refused(action, why).response;
        let full = || exhausted("pending actions", limits::STREAM_ACTIONS_MAX);
        let rejection = match &self.state {
            RemoteStreamState::Open { .. } if self.pending.len() >= limits::STREAM_ACTIONS_MAX => {
                refuse(full())
            }
            RemoteStreamState::Open { requests, .. } => {
                let pending = match refuse(outcome_unknown()) {
                    Some(Response::Refused(refused)) => refused,
                    _ => ActionRefused::default(),
                };
                let full = refuse(full());
                match requests.try_send(up) {
                    Ok(()) if request_id.is_empty() => None,
                    Ok(()) => {
                        self.pending.insert(request_id.clone(), pending);
                        None
                    }
                    Err(_) => full,
                }
            }
            _ => refuse(not_leader(None)),
        };
        // An indicator has no request ID, and the client expects no response to it.
        out.extend(rejection.filter(|_| !request_id.is_empty()).map(work_message));
        self.expect(connector);
    }

    fn stop(&mut self, our_fault: bool) {
        match &self.state {
            RemoteStreamState::Open { requests, .. } if !self.pending.is_empty() => {
                // If the mailbox is full, the leader reads it to its end, which has the same
                // effect.
                drop(requests.try_send(StreamRequest::Stop { server_caused: our_fault }));
            }
            _ => self.state = RemoteStreamState::Idle,
        }
    }
}

/// The merged response stream of one agent across all cells.
struct AgentFanIn {
    connector: CellConnector,
    home: CellId,
    home_stream: ResponseStream,
    remote_actions: Arc<RemoteActionBuffer>,
    remotes: BTreeMap<CellId, RemoteCellStream>,
    out: VecDeque<StreamResponse>,
    /// Set once the cell where the agent is logged in has listed the agent's conversations and
    /// offers. The timer bounds the wait for the other cells' lists.
    ready: Option<Pin<Box<Sleep>>>,
    /// The cells that had not yet listed the agent's conversations and offers when the client was
    /// told that its initial snapshot was complete.
    silent: BTreeSet<CellId>,
    /// The stream-ending message from the cell where the agent is logged in. It is withheld until
    /// all actions sent to other cells have a response.
    last: Option<StreamResponse>,
    finished: bool,
    /// Alternates which is polled first, the cell where the agent is logged in or the other cells,
    /// so that neither is starved.
    remotes_first: bool,
}

impl AgentFanIn {
    fn poll_home(&mut self, context: &mut Context<'_>) -> bool {
        if self.last.is_some() {
            return false;
        }
        let Poll::Ready(polled) = self.home_stream.poll_next_unpin(context) else {
            return false;
        };
        match polled {
            Some(StreamResponse::Message(message)) => self.on_home_message(*message),
            Some(failed) => {
                self.out.push_back(failed);
                self.finished = true;
            }
            None => self.finished = true,
        }
        true
    }

    fn on_home_message(&mut self, message: forward_stream_response::Response) {
        let work = match message {
            forward_stream_response::Response::RemoteWork(elsewhere) => {
                return self.expect(CellId(elsewhere.cell));
            }
            forward_stream_response::Response::AgentSession(work) => work,
            other => return self.out.push_back(StreamResponse::Message(Box::new(other))),
        };
        match &work.response {
            Some(Response::Welcome(welcome)) => {
                self.connector.session = welcome.session;
                let others = self.connector.edge.locator().cells().into_iter();
                for cell in others.filter(|cell| *cell != self.home) {
                    self.remotes.insert(cell, RemoteCellStream::new(&self.connector, cell, false));
                }
            }
            Some(Response::SnapshotComplete(_)) => {
                self.ready = Some(Box::pin(sleep(SNAPSHOT_WAIT)));
                return;
            }
            Some(Response::Ended(_)) => {
                self.last = Some(wrap_response(work));
                return;
            }
            _ => {}
        }
        self.out.push_back(wrap_response(work));
    }

    fn expect(&mut self, cell: CellId) {
        match self.remotes.get_mut(&cell) {
            Some(remote) => remote.expect(&self.connector),
            None => {
                drop(self.remotes.insert(cell, RemoteCellStream::new(&self.connector, cell, true)))
            }
        }
    }

    fn poll_remotes(&mut self, context: &mut Context<'_>) -> bool {
        let mut polled = false;
        for remote in self.remotes.values_mut() {
            polled |= remote.poll(&self.connector, context, &mut self.out).is_ready();
        }
        polled
    }

    /// Forwards the buffered actions, and any stop signal, to the remote cells. Returns true if
    /// there were any.
    fn forward_buffered(&mut self) -> bool {
        let actions = self.remote_actions.take();
        let any = !actions.is_empty();
        for (cell, action) in actions {
            let remote = self.remotes.entry(cell);
            let remote =
                remote.or_insert_with(|| RemoteCellStream::new(&self.connector, cell, true));
            remote.forward(&self.connector, action, &mut self.out);
        }
        let stopped = self.remote_actions.stopped();
        if let Some(our_fault) = stopped {
            self.remotes.values_mut().for_each(|remote| remote.stop(our_fault));
        }
        any || stopped.is_some()
    }

    fn emit_ready(&mut self) {
        let missing_cells = self.silent.iter().map(|cell| cell.0).collect();
        let ready = SnapshotComplete { missing_cells };
        self.out.push_back(work_message(Response::SnapshotComplete(ready)));
    }

    /// Emits a withheld `Ready` (end of the initial snapshot) or stream-ending message once it no
    /// longer has to wait for other cells. Returns true if it emitted one.
    fn emit_deferred(&mut self, context: &mut Context<'_>) -> bool {
        if let Some(wait) = &mut self.ready {
            let silent = self.remotes.values().filter(|remote| !remote.has_snapshot);
            let silent: BTreeSet<CellId> = silent.map(|remote| remote.cell).collect();
            if silent.is_empty() || wait.poll_unpin(context).is_ready() {
                self.ready = None;
                self.silent = silent;
                self.emit_ready();
                return true;
            }
        }
        let silent = self.silent.len();
        let remotes = &self.remotes;
        self.silent.retain(|cell| remotes.get(cell).is_some_and(|remote| !remote.has_snapshot));
        if self.silent.len() < silent {
            self.emit_ready();
            return true;
        }
        if self.last.is_some() && self.remotes.values().all(|remote| remote.pending.is_empty()) {
            self.out.extend(self.last.take());
            self.finished = true;
            return true;
        }
        false
    }
}

impl Stream for AgentFanIn {
    type Item = StreamResponse;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamResponse>> {
        let this = self.get_mut();
        for _ in 0..POLL_BUDGET {
            if let Some(down) = this.out.pop_front() {
                return Poll::Ready(Some(down));
            }
            if this.finished {
                return Poll::Ready(None);
            }
            this.remotes_first = !this.remotes_first;
            #[allow(clippy::if_same_then_else, reason = "the order of the polls matters")]
            let polled = if this.remotes_first {
                this.poll_remotes(context) || this.poll_home(context)
            } else {
                this.poll_home(context) || this.poll_remotes(context)
            };
            let passed = this.forward_buffered();
            if !polled && !passed && !this.emit_deferred(context) {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

fn work_message(response: Response) -> StreamResponse {
    wrap_response(AgentSessionResponse { number: 0, response: Some(response) })
}

fn wrap_response(work: AgentSessionResponse) -> StreamResponse {
    StreamResponse::Message(Box::new(forward_stream_response::Response::AgentSession(work)))
}

#[cfg(test)]
mod agent_fan_in_test;
