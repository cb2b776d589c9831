//! Maintains one channel's connection to one peer, connecting on demand.
//!
//! Every call either receives responses or sees its response channel close. When a connection
//! breaks, all of its calls close immediately and the next use reconnects. When a call is dropped,
//! the peer receives a `Farewell` so that it releases the call's state. Per-call deadlines are in
//! `peer` and `sessions`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pb::exchange_request::Body;
use proto_internal::raft::v1 as pb;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tonic::Streaming;

use super::connect::{self, ConnectError};
use super::{PeerChannel, Transport};
use crate::recovery::rollback_guard::{AdmittedPeer, RollbackGuard};
use crate::transport::dial::PeerPath;
use crate::transport::failure_log::FailureLog;

/// Initial interval between connection attempts. It is short so that a restarted peer is reached
/// quickly, and a refused connection costs little.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// Maximum interval between connection attempts, reached after repeated failures.
const BACKOFF_MAX: Duration = Duration::from_millis(200);

/// The body of a response from a peer.
pub(crate) type PeerResponse = pb::exchange_response::Body;

/// The connection state of a link.
#[derive(Clone)]
enum State {
    /// No attempt has been made yet, or one is in progress.
    Connecting,
    Up(Arc<Conn>),
    Down(Arc<ConnectError>),
}

/// The outbound link to one peer for one kind of traffic: heartbeats and votes, appends, or
/// snapshots.
pub(crate) struct Link {
    peer: u64,
    state: watch::Receiver<State>,
    connect_requested: Arc<Notify>,
    /// Held while a snapshot's chunks are in flight. Concurrent snapshots would queue behind each
    /// other and, on a slow link, exceed their stall timeout. The control group does not wait for it.
    pub(crate) snapshot_lock: tokio::sync::Mutex<()>,
}

/// An open connection and its pending calls.
pub(crate) struct Conn {
    out: mpsc::Sender<pb::ExchangeRequest>,
    guard: RollbackGuard,
    calls: Mutex<BTreeMap<u64, mpsc::Sender<PeerResponse>>>,
    last_call: AtomicU64,
    last_received: Mutex<Instant>,
    /// The size of the unacknowledged appends of all groups.
    append_bytes: AtomicUsize,
    disconnect: Notify,
    /// Dropped calls whose `Farewell` frame, which tells the peer to release the call's state, has
    /// not been sent yet. Each one had a frame in `out`, so this list grows no faster than that
    /// queue drains.
    farewells: Mutex<Vec<(u64, u32)>>,
    has_farewells: Notify,
}

impl Link {
    /// Creates a link that connects on first use.
    pub(crate) fn start(transport: &Transport, peer: u64, channel: PeerChannel) -> Arc<Self> {
        let (state_tx, state) = watch::channel(State::Connecting);
        let connect_requested = Arc::new(Notify::new());
        let task = LinkTask {
            transport: transport.clone(),
            peer,
            channel,
            state_tx,
            connect_requested: Arc::clone(&connect_requested),
        };
        transport.env.raft.spawn("raft-link", task.run()).detach();
        Arc::new(Self {
            peer,
            state,
            connect_requested,
            snapshot_lock: tokio::sync::Mutex::default(),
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
        self.connect_requested.notify_one();
        let connected = tokio::time::timeout_at(deadline, async {
            while state.changed().await.is_ok() {
                match &*state.borrow_and_update() {
                    State::Up(conn) => return Ok(Arc::clone(conn)),
                    State::Down(error) => return Err(Arc::clone(error)),
                    State::Connecting => {}
                }
            }
            Err(self.unreachable_error("this node is shutting down, or the peer was removed"))
        });
        match connected.await {
            Ok(result) => result,
            Err(_) => match &*self.state.borrow() {
                State::Down(error) => Err(Arc::clone(error)),
                State::Up(_) | State::Connecting => Err(self.unreachable_error("still connecting")),
            },
        }
    }

    /// Starts connecting in the background if necessary, so that the next call does not have to
    /// wait.
    pub(crate) fn preconnect(&self) {
        let is_up = matches!(&*self.state.borrow(), State::Up(conn) if !conn.out.is_closed());
        if !is_up {
            self.connect_requested.notify_one();
        }
    }

    /// Sends this node's log position, or starts connecting if there is no connection.
    pub(crate) fn report_position(&self) {
        if let State::Up(conn) = &*self.state.borrow() {
            // If the queue is full, the frames in it carry the position.
            drop(conn.out.try_send(conn.frame(0, 0, None)));
        }
        self.preconnect();
    }

    /// Returns the size of the unacknowledged appends on the current connection.
    pub(super) fn append_bytes(&self) -> usize {
        match &*self.state.borrow() {
            State::Up(conn) => conn.append_bytes.load(Ordering::Relaxed),
            State::Connecting | State::Down(_) => 0,
        }
    }

    fn unreachable_error(&self, reason: &str) -> Arc<ConnectError> {
        Arc::new(ConnectError::Unreachable {
            node: self.peer,
            address: String::new(),
            reason: reason.to_owned(),
        })
    }

    /// Closes the current connection, if any.
    pub(crate) fn disconnect(&self, reason: &'static str) {
        if let State::Up(conn) = &*self.state.borrow() {
            tracing::warn!(peer = self.peer, reason, "closing a peer connection");
            conn.disconnect.notify_one();
        }
    }
}

impl Conn {
    fn frame(&self, call: u64, group: u32, body: Option<Body>) -> pb::ExchangeRequest {
        pb::ExchangeRequest { call, group, body, log_position: self.guard.position() }
    }

    /// Starts a call that buffers at most `responses_max` responses.
    pub(crate) fn call(self: &Arc<Self>, group: u32, responses_max: usize) -> Call {
        let id = self.last_call.fetch_add(1, Ordering::Relaxed) + 1;
        let (answer, responses) = mpsc::channel(responses_max);
        self.calls.lock().insert(id, answer);
        Call { id, group, responses, has_remote_state: false, conn: Arc::clone(self) }
    }

    /// Sends a `Farewell` frame for each dropped call, so that the peer releases the call's state,
    /// until the connection closes. It waits if the queue is full, because a lost `Farewell` would
    /// leak one of the peer's limited slots for append sessions or snapshots.
    async fn send_farewells(&self) {
        loop {
            self.has_farewells.notified().await;
            let due = std::mem::take(&mut *self.farewells.lock());
            for (call, group) in due {
                let body = Some(Body::Cancel(pb::CancelCall {}));
                let frame = self.frame(call, group, body);
                if self.out.send(frame).await.is_err() {
                    return;
                }
            }
        }
    }

    fn deliver(&self, response: pb::ExchangeResponse) {
        *self.last_received.lock() = Instant::now();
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
    responses: mpsc::Receiver<PeerResponse>,
    /// Whether the peer keeps state for this call between frames.
    has_remote_state: bool,
    conn: Arc<Conn>,
}

/// The connection has closed.
#[derive(Debug)]
pub(crate) struct ConnectionClosed;

impl Call {
    /// Sends a frame, waiting while the connection's send queue is full.
    pub(crate) async fn send(&mut self, body: Body) -> Result<(), ConnectionClosed> {
        let has_remote_state =
            matches!(body, Body::Append(_) | Body::SnapshotBegin(_) | Body::SnapshotChunk(_));
        let frame = self.conn.frame(self.id, self.group, Some(body));
        self.conn.out.send(frame).await.map_err(|_| ConnectionClosed)?;
        self.has_remote_state = has_remote_state;
        Ok(())
    }

    /// Returns the next response, or `None` if the connection has closed.
    pub(crate) async fn next_response(&mut self) -> Option<PeerResponse> {
        self.responses.recv().await
    }

    /// Returns the size of the unacknowledged appends of all groups on this call's connection.
    pub(super) fn append_bytes(&self) -> &AtomicUsize {
        &self.conn.append_bytes
    }

    /// Closes the connection if it has received nothing for any call since `sent`.
    pub(crate) fn disconnect_if_silent_since(&self, sent: Instant) {
        if *self.conn.last_received.lock() < sent {
            self.conn.disconnect.notify_one();
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.conn.calls.lock().remove(&self.id);
        if self.has_remote_state {
            self.conn.farewells.lock().push((self.id, self.group));
            self.conn.has_farewells.notify_one();
        }
    }
}

/// The background task that connects a link on demand.
struct LinkTask {
    transport: Transport,
    peer: u64,
    channel: PeerChannel,
    state_tx: watch::Sender<State>,
    connect_requested: Arc<Notify>,
}

impl LinkTask {
    async fn run(self) {
        let stop = self.transport.stop.clone();
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            // Node IDs are never reused, so this link will not be needed again.
            () = self.transport.directory.wait_until_removed(self.peer) => {}
            () = self.connect_loop() => {}
        }
        if let State::Up(conn) = self.state_tx.send_replace(State::Connecting) {
            conn.calls.lock().clear();
        }
    }

    async fn connect_loop(&self) {
        let mut backoff = BACKOFF_MIN;
        let mut failures = FailureLog::default();
        loop {
            self.connect_requested.notified().await;
            let began = Instant::now();
            match self.open().await {
                Ok((opened, path)) => {
                    backoff = BACKOFF_MIN;
                    failures.connected();
                    self.serve(opened, path).await;
                }
                Err(error) => {
                    let reason = error.to_string();
                    if failures.should_report(&reason) {
                        let (peer, channel) = (self.peer, self.channel);
                        tracing::warn!(peer, ?channel, reason, "failed to connect to a peer");
                    }
                    self.state_tx.send_replace(State::Down(Arc::new(error)));
                    // Measure the backoff from the start of the attempt. After a timeout it has
                    // already elapsed, and the peer may return at any moment.
                    let delay = self.transport.env.random.jitter(backoff, 0.5);
                    tokio::time::sleep_until(began + delay).await;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Connects on the peer's current path. An attempt on a broken one would run into its timeout,
    /// so it is abandoned as soon as another path is known to work.
    async fn open(&self) -> Result<(connect::PeerStream, PeerPath), ConnectError> {
        let directory = &self.transport.directory;
        loop {
            let path = directory.path(self.peer);
            tokio::select! {
                biased;
                opened = connect::open(&self.transport, self.peer, path, self.channel) => {
                    return Ok((opened?, path));
                }
                () = directory.wait_for_path(self.peer, |working| working != path) => {}
            }
        }
    }

    /// Dispatches responses to their calls until the connection closes. A spliced connection also
    /// ends when the direct link has returned.
    async fn serve(&self, opened: connect::PeerStream, path: PeerPath) {
        let conn = Arc::new(Conn {
            out: opened.out,
            guard: self.transport.guard.clone(),
            calls: Mutex::default(),
            last_call: AtomicU64::new(0),
            last_received: Mutex::new(Instant::now()),
            append_bytes: AtomicUsize::new(0),
            disconnect: Notify::new(),
            farewells: Mutex::default(),
            has_farewells: Notify::new(),
        });
        self.state_tx.send_replace(State::Up(Arc::clone(&conn)));
        let is_direct = |path| path == PeerPath::Direct;
        let direct_returns = self.transport.directory.wait_for_path(self.peer, is_direct);
        tokio::select! {
            biased;
            () = conn.disconnect.notified() => {}
            () = direct_returns, if !is_direct(path) => self.connect_requested.notify_one(),
            () = receive(&conn, opened.incoming, opened.admitted) => {}
            () = conn.send_farewells() => {}
        }
        self.state_tx.send_replace(State::Connecting);
        conn.calls.lock().clear();
    }
}

async fn receive(conn: &Conn, mut incoming: Streaming<pb::ExchangeResponse>, peer: AdmittedPeer) {
    while let Ok(Some(response)) = incoming.message().await
        && peer.observe(response.log_position)
    {
        conn.deliver(response);
    }
}
