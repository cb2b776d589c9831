//! Merges an agent's streams from all cells into the single stream that the client sees.
//!
//! Each action is routed to the cell that handles it and always gets a response, even if the
//! connection to that cell fails. The initial snapshot is complete when every cell has sent its
//! part or a timeout expires. State is bounded by the number of cells.
//!
//! Each cell's stream comes from `leader::agent_session`. `agent_stream` numbers the responses, and
//! `delivered` tracks what the client has received.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use domain::ids::CellId;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use pb::api::v1::work_response::Response;
use pb::api::v1::{ErrorReason, Interrupted, Refusal, WorkReady, WorkRefused, WorkResponse};
use pb::raft::v1::{ForwardUp, GuestRequest, forward_down, forward_up};
use ports::{ClientSide, Downs, Opened, StreamDown, StreamUp, Ups};
use runtime::mailbox;
use tokio::time::{Sleep, sleep, timeout};

use super::Edge;
use super::seen::Seen;
use super::work::refused;
use crate::errors::{exhausted, not_leader, outcome_unknown};
use crate::{check, limits};

/// Maximum number of actions for remote cells that are buffered in one pass over the client's
/// messages.
const ASIDE_MAX: usize = 64;
/// Maximum number of poll iterations without output before the stream yields to other tasks.
const TURNS_MAX: usize = 64;
/// How long to wait for remote cells before declaring the snapshot complete without them. Longer
/// than a leader election.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(5);
/// Initial and maximum backoff before reconnecting to an unreachable cell, in milliseconds. The
/// delay doubles with each attempt.
const REST_MS: (u64, u64) = (250, 2_000);

/// Wraps the stream from an agent's home cell so that it also carries the agent's work in other
/// cells.
pub(super) fn join(edge: &Edge, (agent, home): (&str, CellId), own: Opened) -> Opened {
    let (edge, agent) = (edge.clone(), agent.to_owned());
    Opened::new(move |client| {
        let aside = Arc::new(Aside::default());
        let ups = OwnUps {
            client,
            home,
            edge: edge.clone(),
            aside: aside.clone(),
        };
        Box::pin(Joined {
            way: Way {
                edge,
                agent,
                session: 0,
            },
            home,
            own: own.join(Box::pin(ups)),
            aside,
            guests: BTreeMap::new(),
            out: VecDeque::new(),
            ready: None,
            silent: BTreeSet::new(),
            last: None,
            over: false,
            others_first: false,
        })
    })
}

/// Buffers the client's actions that are destined for cells other than the home cell.
#[derive(Default)]
struct Aside {
    acts: Mutex<VecDeque<(CellId, StreamUp)>>,
    /// Set when the client's request stream ends. The value is true if the server caused it.
    stopped: Mutex<Option<bool>>,
}

impl Aside {
    /// Buffers an action. Returns false if the buffer is now full.
    fn put(&self, cell: CellId, act: StreamUp) -> bool {
        let mut acts = self.acts.lock().unwrap_or_else(PoisonError::into_inner);
        acts.push_back((cell, act));
        acts.len() < ASIDE_MAX
    }

    fn take(&self) -> VecDeque<(CellId, StreamUp)> {
        std::mem::take(&mut *self.acts.lock().unwrap_or_else(PoisonError::into_inner))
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

/// The request stream to the home cell. Diverts actions for other cells into a
/// `RemoteActionBuffer`.
struct OwnUps {
    client: Ups,
    home: CellId,
    edge: Edge,
    aside: Arc<Aside>,
}

impl OwnUps {
    /// Returns the remote cell that handles an action, if any. Includes cells that this node does
    /// not yet know to be running.
    fn elsewhere(&self, up: &StreamUp) -> Option<CellId> {
        let cell = act_of(up).and_then(check::judged_by)?;
        (cell != self.home && self.edge.homes().all_cells().contains(&cell)).then_some(cell)
    }
}

impl Stream for OwnUps {
    type Item = StreamUp;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamUp>> {
        loop {
            let up = ready!(self.client.poll_next_unpin(context));
            match &up {
                Some(StreamUp::Stop { our_fault }) => self.aside.stop(*our_fault),
                None => self.aside.stop(false),
                Some(_) => {}
            }
            let Some(up) = up else {
                return Poll::Ready(None);
            };
            let Some(cell) = self.elsewhere(&up) else {
                return Poll::Ready(Some(up));
            };
            if !self.aside.put(cell, up) {
                // The fan-in drains the buffer before it polls this stream again.
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
    }
}

impl ClientSide for OwnUps {
    fn our_fault(&self) -> bool {
        self.client.our_fault()
    }
}

fn act_of(up: &StreamUp) -> Option<&pb::api::v1::work_request::Request> {
    let message = match up {
        StreamUp::Message(message) => &**message,
        StreamUp::Traced(traced) => &traced.message,
        StreamUp::Stop { .. } => return None,
    };
    match message {
        forward_up::Request::Work(work) => work.request.as_ref(),
        _ => None,
    }
}

/// Opens streams to remote cells on behalf of one agent session.
struct Way {
    edge: Edge,
    agent: String,
    session: u64,
}

type Opening = BoxFuture<'static, Result<Opened, Refusal>>;

impl Way {
    fn open(&self, cell: CellId, expected: bool) -> Opening {
        let edge = self.edge.clone();
        let first = ForwardUp {
            group: cell.0,
            site: edge.cluster().site(),
            request: Some(forward_up::Request::Guest(GuestRequest {
                agent: self.agent.clone(),
                session: self.session,
                expected,
            })),
            ..ForwardUp::default()
        };
        let opening = async move {
            let opened = timeout(limits::OPEN_STREAM_WAIT, edge.door().open(first));
            opened.await.unwrap_or_else(|_| Err(not_leader(None)))
        };
        opening.boxed()
    }

    /// Returns the backoff timer for reconnecting to a cell. The session number adds jitter so that
    /// agents do not all reconnect together.
    fn rest(&self, tries: u32) -> Pin<Box<Sleep>> {
        let doubled = REST_MS.0.saturating_mul(1 << tries.min(8));
        let rest_ms = doubled.min(REST_MS.1) + self.session % REST_MS.0;
        Box::pin(sleep(Duration::from_millis(rest_ms)))
    }
}

/// The stream to a remote cell that has, or may have, work for the agent.
struct Guest {
    cell: CellId,
    path: Path,
    /// True if the home cell has reserved agent capacity for work in this cell.
    expected: bool,
    /// The value of `expected` that was sent when the stream was last opened.
    told: bool,
    /// True once the cell has sent a complete snapshot.
    settled: bool,
    tries: u32,
    seen: Seen,
    /// Actions awaiting a response, by request ID. Each is stored as the refusal to return if the
    /// connection fails.
    asked: BTreeMap<String, WorkRefused>,
}

enum Path {
    /// Waiting for the cell to accept the stream.
    Opening(Opening),
    On {
        downs: Downs,
        ups: mailbox::Sender<StreamUp>,
    },
    /// Waiting to reconnect because the connection failed or the cell has no leader.
    Resting(Pin<Box<Sleep>>),
    /// Closed because the cell has no work for the agent.
    Idle,
}

impl Guest {
    fn new(way: &Way, cell: CellId, expected: bool) -> Self {
        Self {
            cell,
            path: Path::Opening(way.open(cell, expected)),
            expected,
            told: expected,
            settled: false,
            tries: 0,
            seen: Seen::default(),
            asked: BTreeMap::new(),
        }
    }

    /// Records that the cell is about to have work for the agent, and opens the stream if it is
    /// idle.
    fn expect(&mut self, way: &Way) {
        self.expected = true;
        if matches!(self.path, Path::Idle) {
            self.open(way);
        }
    }

    fn open(&mut self, way: &Way) {
        self.told = self.expected;
        self.path = Path::Opening(way.open(self.cell, self.expected));
    }

    /// Advances the connection by one step. Returns `Ready` if it made progress.
    fn poll(
        &mut self,
        way: &Way,
        context: &mut Context<'_>,
        out: &mut VecDeque<StreamDown>,
    ) -> Poll<()> {
        match &mut self.path {
            Path::Idle => return Poll::Pending,
            Path::Resting(rest) => {
                ready!(rest.poll_unpin(context));
                self.open(way);
            }
            Path::Opening(opening) => match ready!(opening.poll_unpin(context)) {
                Ok(opened) => {
                    let (ups, read) = mailbox::bounded("guest", limits::STREAM_ACTS_MAX);
                    let downs = opened.join(Box::pin(read));
                    self.seen.begin();
                    self.path = Path::On { downs, ups };
                }
                Err(refusal) if refusal.reason() == ErrorReason::ConversationLost => self.lost(out),
                Err(_) => self.broke(way, out),
            },
            Path::On { downs, .. } => match ready!(downs.poll_next_unpin(context)) {
                Some(StreamDown::Message(message)) => {
                    if let forward_down::Response::Work(WorkResponse {
                        response: Some(response),
                        ..
                    }) = *message
                    {
                        self.heard(response, way, out);
                    }
                }
                Some(StreamDown::Failed(_)) | None => self.broke(way, out),
            },
        }
        Poll::Ready(())
    }

    fn heard(&mut self, response: Response, way: &Way, out: &mut VecDeque<StreamDown>) {
        match &response {
            Response::Ready(_) => {
                (self.settled, self.tries) = (true, 0);
                out.extend(self.seen.complete().into_iter().map(told));
                return;
            }
            // The cell ends the stream when it has no work for the agent, or when the client has
            // half-closed and every action has a response.
            Response::Ended(_) if self.expected && !self.told => return self.open(way),
            Response::Ended(_) => {
                self.give_back(out);
                (self.path, self.expected) = (Path::Idle, false);
                return;
            }
            Response::Done(done) => drop(self.asked.remove(&done.request_id)),
            Response::Refused(refused) => drop(self.asked.remove(&refused.request_id)),
            other => self.seen.note(other),
        }
        out.push_back(told(response));
    }

    /// Handles an abandoned cell by withdrawing all of its conversations and offers from the
    /// client.
    fn lost(&mut self, out: &mut VecDeque<StreamDown>) {
        self.give_back(out);
        self.seen.begin();
        out.extend(self.seen.complete().into_iter().map(told));
        self.settled = true;
        (self.path, self.expected) = (Path::Idle, false);
    }

    fn broke(&mut self, way: &Way, out: &mut VecDeque<StreamDown>) {
        self.give_back(out);
        if self.tries == 0 && !self.seen.is_empty() {
            out.push_back(told(Response::Interrupted(Interrupted { since_ms: 0 })));
        }
        self.path = Path::Resting(way.rest(self.tries));
        self.tries = self.tries.saturating_add(1);
    }

    /// Fails all pending actions with `OUTCOME_UNKNOWN`. They may have been applied, so the client
    /// retries with the same request IDs.
    fn give_back(&mut self, out: &mut VecDeque<StreamDown>) {
        let unanswered = std::mem::take(&mut self.asked).into_values();
        out.extend(unanswered.map(|asked| {
            told(Response::Refused(WorkRefused {
                refusal: Some(outcome_unknown()),
                ..asked
            }))
        }));
    }

    /// Forwards an action to the cell, or refuses it with a retry hint.
    fn ask(&mut self, way: &Way, up: StreamUp, out: &mut VecDeque<StreamDown>) {
        let Some(act) = act_of(&up) else {
            return;
        };
        let request_id = check::described(act).request_id.to_owned();
        let refuse = |why| refused(act, why).response;
        let full = || exhausted("pending actions", limits::STREAM_ACTS_MAX);
        let given_back = match &self.path {
            Path::On { .. } if self.asked.len() >= limits::STREAM_ACTS_MAX => refuse(full()),
            Path::On { ups, .. } => {
                let asked = match refuse(outcome_unknown()) {
                    Some(Response::Refused(refused)) => refused,
                    _ => WorkRefused::default(),
                };
                let full = refuse(full());
                match ups.try_send(up) {
                    Ok(()) if request_id.is_empty() => None,
                    Ok(()) => {
                        self.asked.insert(request_id.clone(), asked);
                        None
                    }
                    Err(_) => full,
                }
            }
            _ => refuse(not_leader(None)),
        };
        // An indicator has no request ID, and the client expects no response to it.
        out.extend(given_back.filter(|_| !request_id.is_empty()).map(told));
        self.expect(way);
    }

    fn stop(&mut self, our_fault: bool) {
        match &self.path {
            Path::On { ups, .. } if !self.asked.is_empty() => {
                // If the mailbox is full, the leader reads it to its end, which has the same
                // effect.
                drop(ups.try_send(StreamUp::Stop { our_fault }));
            }
            _ => self.path = Path::Idle,
        }
    }
}

/// The merged response stream of one agent across all cells.
struct Joined {
    way: Way,
    home: CellId,
    own: Downs,
    aside: Arc<Aside>,
    guests: BTreeMap<CellId, Guest>,
    out: VecDeque<StreamDown>,
    /// Set once the home cell's snapshot is complete. The timer bounds the wait for the remote
    /// cells.
    ready: Option<Pin<Box<Sleep>>>,
    /// The cells whose part was missing when the snapshot was declared complete.
    silent: BTreeSet<CellId>,
    /// The home cell's final message, withheld until all actions in remote cells have a response.
    last: Option<StreamDown>,
    over: bool,
    /// Alternates the polling order so that neither the home cell nor the remote cells are starved.
    others_first: bool,
}

impl Joined {
    fn hear_own(&mut self, context: &mut Context<'_>) -> bool {
        if self.last.is_some() {
            return false;
        }
        let Poll::Ready(heard) = self.own.poll_next_unpin(context) else {
            return false;
        };
        match heard {
            Some(StreamDown::Message(message)) => self.heard(*message),
            Some(failed) => {
                self.out.push_back(failed);
                self.over = true;
            }
            None => self.over = true,
        }
        true
    }

    fn heard(&mut self, message: forward_down::Response) {
        let work = match message {
            forward_down::Response::Elsewhere(elsewhere) => {
                return self.expect(CellId(elsewhere.cell));
            }
            forward_down::Response::Work(work) => work,
            other => return self.out.push_back(StreamDown::Message(Box::new(other))),
        };
        match &work.response {
            Some(Response::Welcome(welcome)) => {
                self.way.session = welcome.session;
                let others = self.way.edge.homes().cells().into_iter();
                for cell in others.filter(|cell| *cell != self.home) {
                    self.guests.insert(cell, Guest::new(&self.way, cell, false));
                }
            }
            Some(Response::Ready(_)) => {
                self.ready = Some(Box::pin(sleep(SNAPSHOT_WAIT)));
                return;
            }
            Some(Response::Ended(_)) => {
                self.last = Some(said(work));
                return;
            }
            _ => {}
        }
        self.out.push_back(said(work));
    }

    fn expect(&mut self, cell: CellId) {
        match self.guests.get_mut(&cell) {
            Some(guest) => guest.expect(&self.way),
            None => drop(self.guests.insert(cell, Guest::new(&self.way, cell, true))),
        }
    }

    fn hear_others(&mut self, context: &mut Context<'_>) -> bool {
        let mut heard = false;
        for guest in self.guests.values_mut() {
            heard |= guest.poll(&self.way, context, &mut self.out).is_ready();
        }
        heard
    }

    /// Forwards the buffered actions, and any stop signal, to the remote cells. Returns true if
    /// there were any.
    fn pass_on(&mut self) -> bool {
        let acts = self.aside.take();
        let any = !acts.is_empty();
        for (cell, act) in acts {
            let guest = self.guests.entry(cell);
            let guest = guest.or_insert_with(|| Guest::new(&self.way, cell, true));
            guest.ask(&self.way, act, &mut self.out);
        }
        let stopped = self.aside.stopped();
        if let Some(our_fault) = stopped {
            self.guests
                .values_mut()
                .for_each(|guest| guest.stop(our_fault));
        }
        any || stopped.is_some()
    }

    fn say_ready(&mut self) {
        let silent_cells = self.silent.iter().map(|cell| cell.0).collect();
        let ready = WorkReady { silent_cells };
        self.out.push_back(told(Response::Ready(ready)));
    }

    /// Emits the `Ready` or final message once it no longer has to wait for remote cells. Returns
    /// true if it emitted one.
    fn settle(&mut self, context: &mut Context<'_>) -> bool {
        if let Some(wait) = &mut self.ready {
            let silent = self.guests.values().filter(|guest| !guest.settled);
            let silent: BTreeSet<CellId> = silent.map(|guest| guest.cell).collect();
            if silent.is_empty() || wait.poll_unpin(context).is_ready() {
                self.ready = None;
                self.silent = silent;
                self.say_ready();
                return true;
            }
        }
        let silent = self.silent.len();
        let guests = &self.guests;
        self.silent
            .retain(|cell| guests.get(cell).is_some_and(|guest| !guest.settled));
        if self.silent.len() < silent {
            self.say_ready();
            return true;
        }
        if self.last.is_some() && self.guests.values().all(|guest| guest.asked.is_empty()) {
            self.out.extend(self.last.take());
            self.over = true;
            return true;
        }
        false
    }
}

impl Stream for Joined {
    type Item = StreamDown;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamDown>> {
        let this = self.get_mut();
        for _ in 0..TURNS_MAX {
            if let Some(down) = this.out.pop_front() {
                return Poll::Ready(Some(down));
            }
            if this.over {
                return Poll::Ready(None);
            }
            this.others_first = !this.others_first;
            let heard = match this.others_first {
                true => this.hear_others(context) || this.hear_own(context),
                false => this.hear_own(context) || this.hear_others(context),
            };
            let passed = this.pass_on();
            if !heard && !passed && !this.settle(context) {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

fn told(response: Response) -> StreamDown {
    said(WorkResponse {
        number: 0,
        response: Some(response),
    })
}

fn said(work: WorkResponse) -> StreamDown {
    StreamDown::Message(Box::new(forward_down::Response::Work(work)))
}

#[cfg(test)]
#[path = "joined_test.rs"]
mod joined_test;
