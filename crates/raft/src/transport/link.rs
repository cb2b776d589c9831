//! Maintains one channel's connection to one peer, connecting on demand.
//!
//! Every call either receives responses or sees its response channel close. When a connection
//! breaks, all of its calls close immediately and the next use reconnects. When a call is dropped,
//! the peer receives a `Farewell` so that it releases the call's state. Per-call deadlines are in
//! `peer` and `sessions`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pb::exchange_request::Body;
use pb::raft::v1 as pb;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tonic::Streaming;

use super::connect::{self, ConnectError};
use super::{Lane, Transport};

/// Initial interval between connection attempts. It is short so that a restarted peer is reached
/// quickly, and a refused connection costs little.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Maximum interval between connection attempts, reached after repeated failures.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The body of a response from a peer.
pub(crate) type Answer = pb::exchange_response::Body;

/// The connection state of a link.
#[derive(Clone)]
enum State {
    /// No attempt has been made yet, or one is in progress.
    Connecting,
    Up(Arc<Conn>),
    Down(Arc<ConnectError>),
}

/// The outbound link to one peer for one channel.
pub(crate) struct Link {
    peer: u64,
    state: watch::Receiver<State>,
    wanted: Arc<Notify>,
    /// Held while a snapshot's chunks are in flight. Concurrent snapshots would queue behind each
    /// other and, on a slow link, exceed their stall timeout.
    pub(crate) turn: tokio::sync::Mutex<()>,
}

/// An open connection and its pending calls.
pub(crate) struct Conn {
    out: mpsc::Sender<pb::ExchangeRequest>,
    calls: Mutex<BTreeMap<u64, mpsc::Sender<Answer>>>,
    last_call: AtomicU64,
    heard: Mutex<Instant>,
    cut: Notify,
    /// Dropped calls whose `Farewell` has not been sent yet. Each one had a frame in `out`, so this
    /// list grows no faster than that queue drains.
    farewells: Mutex<Vec<(u64, u32)>>,
    has_farewells: Notify,
}

impl Link {
    /// Creates a link that connects on first use.
    pub(crate) fn start(transport: &Transport, peer: u64, lane: Lane) -> Arc<Self> {
        let (says, state) = watch::channel(State::Connecting);
        let wanted = Arc::new(Notify::new());
        let task = Keeper {
            transport: transport.clone(),
            peer,
            lane,
            says,
            wanted: Arc::clone(&wanted),
        };
        transport.env.raft.spawn("raft-link", task.run()).detach();
        Arc::new(Self {
            peer,
            state,
            wanted,
            turn: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the open connection, waiting until `deadline` for one to be established.
    pub(crate) async fn conn(&self, deadline: Instant) -> Result<Arc<Conn>, Arc<ConnectError>> {
        let mut state = self.state.clone();
        if let State::Up(conn) = &*state.borrow_and_update()
            && !conn.out.is_closed()
        {
            return Ok(Arc::clone(conn));
        }
        self.wanted.notify_one();
        let settled = tokio::time::timeout_at(deadline, async {
            while state.changed().await.is_ok() {
                match &*state.borrow_and_update() {
                    State::Up(conn) => return Ok(Arc::clone(conn)),
                    State::Down(error) => return Err(Arc::clone(error)),
                    State::Connecting => {}
                }
            }
            Err(self.silent("this node is shutting down, or the peer was removed"))
        });
        match settled.await {
            Ok(result) => result,
            Err(_) => match &*self.state.borrow() {
                State::Down(error) => Err(Arc::clone(error)),
                State::Up(_) | State::Connecting => Err(self.silent("still connecting")),
            },
        }
    }

    /// Starts connecting in the background if necessary, so that the next call does not have to
    /// wait.
    pub(crate) fn make_ready(&self) {
        let is_up = matches!(&*self.state.borrow(), State::Up(conn) if !conn.out.is_closed());
        if !is_up {
            self.wanted.notify_one();
        }
    }

    fn silent(&self, reason: &str) -> Arc<ConnectError> {
        Arc::new(ConnectError::Unreachable {
            node: self.peer,
            address: String::new(),
            reason: reason.to_owned(),
        })
    }

    /// Closes the current connection, if any.
    pub(crate) fn cut(&self, reason: &'static str) {
        if let State::Up(conn) = &*self.state.borrow() {
            tracing::warn!(peer = self.peer, reason, "closing a peer connection");
            conn.cut.notify_one();
        }
    }
}

impl Conn {
    /// Starts a call that buffers at most `responses_max` responses.
    pub(crate) fn call(self: &Arc<Self>, group: u32, answers_max: usize) -> Call {
        let id = self.last_call.fetch_add(1, Ordering::Relaxed) + 1;
        let (answer, answers) = mpsc::channel(answers_max);
        self.calls.lock().insert(id, answer);
        Call {
            id,
            group,
            answers,
            is_kept: false,
            conn: Arc::clone(self),
        }
    }

    /// Sends a `Farewell` for each dropped call until the connection closes. It waits if the queue
    /// is full, because a lost `Farewell` would leak one of the peer's limited session or snapshot
    /// slots.
    async fn say_farewells(&self) {
        loop {
            self.has_farewells.notified().await;
            let due = std::mem::take(&mut *self.farewells.lock());
            for (call, group) in due {
                let body = Some(Body::Farewell(pb::Farewell {}));
                let frame = pb::ExchangeRequest { call, group, body };
                if self.out.send(frame).await.is_err() {
                    return;
                }
            }
        }
    }

    fn deliver(&self, response: pb::ExchangeResponse) {
        *self.heard.lock() = Instant::now();
        let Some(body) = response.body else { return };
        let call = self.calls.lock().get(&response.call).cloned();
        // An abandoned call has no entry. A call whose buffer overflows is closed, because it has
        // lost a response.
        if let Some(call) = call
            && call.try_send(body).is_err()
        {
            self.calls.lock().remove(&response.call);
        }
    }
}

/// A call in progress. Dropping it discards any remaining responses.
pub(crate) struct Call {
    id: u64,
    group: u32,
    answers: mpsc::Receiver<Answer>,
    /// Whether the peer keeps state for this call between frames.
    is_kept: bool,
    conn: Arc<Conn>,
}

/// The connection has closed.
#[derive(Debug)]
pub(crate) struct Gone;

impl Call {
    /// Sends a frame, waiting while the connection's send queue is full.
    pub(crate) async fn send(&mut self, body: Body) -> Result<(), Gone> {
        let is_kept = matches!(
            body,
            Body::Append(_) | Body::SnapshotBegin(_) | Body::SnapshotChunk(_)
        );
        let frame = pb::ExchangeRequest {
            call: self.id,
            group: self.group,
            body: Some(body),
        };
        self.conn.out.send(frame).await.map_err(|_| Gone)?;
        self.is_kept = is_kept;
        Ok(())
    }

    /// Returns the next response, or `None` if the connection has closed.
    pub(crate) async fn answer(&mut self) -> Option<Answer> {
        self.answers.recv().await
    }

    /// Closes the connection if it has received nothing for any call since `sent`.
    pub(crate) fn cut_if_silent_since(&self, sent: Instant) {
        if *self.conn.heard.lock() < sent {
            self.conn.cut.notify_one();
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.conn.calls.lock().remove(&self.id);
        if self.is_kept {
            self.conn.farewells.lock().push((self.id, self.group));
            self.conn.has_farewells.notify_one();
        }
    }
}

/// The background task that connects a link on demand.
struct Keeper {
    transport: Transport,
    peer: u64,
    lane: Lane,
    says: watch::Sender<State>,
    wanted: Arc<Notify>,
}

impl Keeper {
    async fn run(self) {
        let stop = self.transport.stop.clone();
        tokio::select! {
            biased;
            () = stop.stopped() => {}
            // Node IDs are never reused, so this link will not be needed again.
            () = self.transport.directory.gone(self.peer) => {}
            () = self.keep() => {}
        }
        if let State::Up(conn) = self.says.send_replace(State::Connecting) {
            conn.calls.lock().clear();
        }
    }

    async fn keep(&self) {
        let mut pause = PAUSE_MIN;
        let mut told = None;
        loop {
            self.wanted.notified().await;
            let began = Instant::now();
            match connect::open(&self.transport, self.peer, self.lane).await {
                Ok(opened) => {
                    pause = PAUSE_MIN;
                    told = None;
                    self.serve(opened).await;
                }
                Err(error) => {
                    self.tell_once(&mut told, &error);
                    self.says.send_replace(State::Down(Arc::new(error)));
                    // Measure the backoff from the start of the attempt. After a timeout it has
                    // already elapsed, and the peer may return at any moment.
                    let pausing = self.transport.env.random.jitter(pause, 0.5);
                    tokio::time::sleep_until(began + pausing).await;
                    pause = (pause * 2).min(PAUSE_MAX);
                }
            }
        }
    }

    /// Logs a connection failure unless it is the same as the previous one.
    fn tell_once(&self, told: &mut Option<String>, error: &ConnectError) {
        let text = error.to_string();
        if told.as_ref() != Some(&text) {
            tracing::warn!(peer = self.peer, lane = ?self.lane, reason = text, "failed to connect to a peer");
            *told = Some(text);
        }
    }

    /// Dispatches responses to their calls until the connection closes.
    async fn serve(&self, opened: connect::Opened) {
        let conn = Arc::new(Conn {
            out: opened.out,
            calls: Mutex::default(),
            last_call: AtomicU64::new(0),
            heard: Mutex::new(Instant::now()),
            cut: Notify::new(),
            farewells: Mutex::default(),
            has_farewells: Notify::new(),
        });
        self.says.send_replace(State::Up(Arc::clone(&conn)));
        tokio::select! {
            biased;
            () = conn.cut.notified() => {}
            () = receive(&conn, opened.incoming) => {}
            () = conn.say_farewells() => {}
        }
        self.says.send_replace(State::Connecting);
        conn.calls.lock().clear();
    }
}

async fn receive(conn: &Conn, mut incoming: Streaming<pb::ExchangeResponse>) {
    while let Ok(Some(response)) = incoming.message().await {
        conn.deliver(response);
    }
}
