//! A network listener with its own accept loop, resource limits that the HTTP libraries do not
//! enforce, and a graceful drain with a deadline.
//!
//! The numbers of connections, and of streams and calls per connection, are bounded. A connection
//! that sends nothing is closed. A node-to-node connection runs on the executor for the purpose in
//! its preamble and can reach only that executor's services. No connection outlives the drain
//! deadline.
//!
//! The services are defined in the `api`, `raft` and `forward` crates.

mod preface;

#[cfg(test)]
mod lanes_test;
#[cfg(test)]
mod listener_test;

use std::convert::Infallible;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::metrics::{RpcMetrics, Verdict};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use runtime::{BoxConn, Lane, Listener, Purpose, PurposeError, Random, Seldom, Stop, StopSource};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::service::Routes;
use tower::Service as _;

use self::preface::{Prefaced, Spoken};

/// Delay after a failed accept, for example when the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Minimum interval between warnings about connections with an invalid preamble. Such callers
/// usually redial in a loop.
const REFUSED_TOLD_EVERY: Duration = Duration::from_secs(10);
/// Jitter applied to the maximum connection age, so that clients do not all reconnect together.
const AGE_SPREAD: f64 = 0.1;
/// Maximum age of a connection to the admin listener. Monitoring systems keep their connection
/// open.
const ADMIN_AGE: Duration = Duration::from_secs(3_600);
/// Size of a connection's send buffer, in bytes.
const SEND_BUFFER_BYTES: usize = 1024 * 1024;

/// Limits and timeouts of a listener.
#[derive(Debug, Clone)]
pub(crate) struct Bounds {
    /// Maximum number of concurrent connections.
    pub(crate) connections: usize,
    /// Maximum number of concurrent HTTP/2 streams per connection.
    pub(crate) streams: u32,
    /// Maximum number of calls in flight per connection. A streaming call counts until its response
    /// starts.
    pub(crate) calls: usize,
    /// Timeout for a call, including reading its request. For a streaming call, it applies until
    /// the response starts.
    pub(crate) call_wait: Duration,
    /// Maximum number of locally generated HTTP/2 error resets before a connection is closed.
    pub(crate) local_resets: usize,
    /// Maximum size of a request's header list, in bytes.
    pub(crate) header_bytes: u32,
    /// HTTP/2 flow-control window of each stream and each connection, in bytes.
    pub(crate) window_bytes: u32,
    /// Interval between HTTP/2 keepalive pings to an idle client.
    pub(crate) keepalive_every: Duration,
    /// The connection is closed if a ping is not answered within this time.
    pub(crate) keepalive_wait: Duration,
    /// Maximum time from accepting a connection until its protocol is identified.
    pub(crate) handshake_wait: Duration,
    /// Maximum connection age, after which the connection is closed gracefully so that the client
    /// reconnects.
    pub(crate) age: Option<Duration>,
}

impl Bounds {
    /// Returns the limits for the client API listener.
    pub(crate) fn api(connections: usize, age: Duration) -> Self {
        Self {
            connections,
            streams: api::limits::SERVER_STREAMS_PER_CONNECTION,
            calls: api::limits::SERVER_CALLS_PER_CONNECTION,
            call_wait: api::limits::SERVER_CALL_WAIT,
            local_resets: api::limits::SERVER_LOCAL_RESETS_MAX,
            header_bytes: api::limits::SERVER_HEADER_BYTES_MAX,
            window_bytes: 1024 * 1024,
            keepalive_every: api::limits::SERVER_KEEPALIVE_EVERY,
            keepalive_wait: api::limits::SERVER_KEEPALIVE_WAIT,
            handshake_wait: api::limits::SERVER_HANDSHAKE_WAIT,
            age: Some(age),
        }
    }

    /// Returns the limits for the admin listener, which serves single pages to a few monitoring
    /// systems and operators.
    pub(crate) fn admin() -> Self {
        Self {
            connections: 16,
            streams: 4,
            calls: 4,
            header_bytes: 8 * 1024,
            window_bytes: 64 * 1024,
            ..Self::api(16, ADMIN_AGE)
        }
    }

    /// Returns the limits for the peer listener: four connections from each of 64 nodes, and as
    /// many again that are closing.
    pub(crate) fn peers() -> Self {
        Self {
            connections: 512,
            streams: 1_024,
            calls: 1_024,
            call_wait: api::limits::SERVER_CALL_WAIT,
            local_resets: 256,
            header_bytes: 16 * 1024,
            window_bytes: 8 * 1024 * 1024,
            keepalive_every: raft::KEEPALIVE_EVERY,
            keepalive_wait: raft::KEEPALIVE_TIMEOUT,
            handshake_wait: Duration::from_secs(5),
            age: None,
        }
    }
}

/// The limits that can be changed while a listener is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Room {
    /// Maximum number of concurrent connections. Lowering it does not close connections that are
    /// already open.
    pub(crate) connections: usize,
    /// Maximum connection age. A change applies only to connections that are accepted afterward.
    pub(crate) age: Option<Duration>,
}

/// Upper bound on the connections of any listener, and the largest valid value of
/// `limits.connections`.
const CONNECTIONS_MAX: usize = 65_536;

/// Handle to a running listener.
pub(crate) struct Server {
    connections: Arc<Semaphore>,
    room: watch::Sender<Room>,
    accepting: StopSource,
    leaving: StopSource,
    cutting: StopSource,
}

/// A set of services and the executor that runs their connections and calls.
#[derive(Clone)]
pub(crate) struct Served {
    pub(crate) routes: Routes,
    /// Metrics for calls that the listener refuses itself. The services record all other calls.
    pub(crate) calls: Option<Arc<RpcMetrics>>,
    pub(crate) lane: Lane,
}

/// The kind of caller that a listener accepts, with the services to offer.
pub(crate) enum Callers {
    /// API or admin clients.
    Clients(Served),
    /// Other nodes, whose connections state their purpose in a preamble.
    Nodes {
        /// Raft traffic, which is served on the accepting executor.
        consensus: Served,
        /// Forwarded client traffic. These connections move to their own executor before any
        /// decoding, which isolates Raft from client load.
        forwarding: Served,
    },
}

impl Callers {
    /// Returns the executor that runs the accept loop.
    fn accepting(&self) -> &Lane {
        match self {
            Self::Clients(served) => &served.lane,
            Self::Nodes { consensus, .. } => &consensus.lane,
        }
    }
}

struct Shared {
    callers: Callers,
    bounds: Bounds,
    room: watch::Receiver<Room>,
    random: Random,
    leaving: Stop,
    cutting: Stop,
    /// Throttles warnings about refused connections.
    told: Seldom,
}

impl Server {
    /// Starts accepting connections on `listener` and serving `callers`.
    pub(crate) fn start(
        listener: Box<dyn Listener>,
        callers: Callers,
        bounds: Bounds,
        random: &Random,
    ) -> Self {
        let (accepting, leaving, cutting) =
            (StopSource::new(), StopSource::new(), StopSource::new());
        let room = watch::Sender::new(Room {
            connections: bounds.connections,
            age: bounds.age,
        });
        let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let shared = Arc::new(Shared {
            callers,
            bounds,
            room: room.subscribe(),
            random: random.fork(),
            leaving: leaving.token(),
            cutting: cutting.token(),
            told: Seldom::default(),
        });
        let lane = shared.callers.accepting().clone();
        let accept = accept(listener, shared, connections.clone(), accepting.token());
        lane.spawn("accept", accept).detach();
        Self {
            connections,
            room,
            accepting,
            leaving,
            cutting,
        }
    }

    /// Updates the limits of the running listener.
    pub(crate) fn adjust(&self, room: Room) {
        self.room.send_replace(room);
    }

    /// Stops accepting new connections.
    pub(crate) fn stop_accepting(&self) {
        self.accepting.stop();
    }

    /// Returns the number of open connections.
    pub(crate) fn open(&self) -> usize {
        CONNECTIONS_MAX - self.connections.available_permits()
    }

    /// Shuts down all connections gracefully, and closes those that are still open at `until`.
    pub(crate) async fn drain(&self, until: Instant) {
        self.stop_accepting();
        self.leaving.stop();
        let all = u32::try_from(CONNECTIONS_MAX).unwrap_or(u32::MAX);
        if timeout_at(until, self.connections.acquire_many(all))
            .await
            .is_err()
        {
            tracing::warn!(
                connections = self.open(),
                "drain deadline reached; closing the remaining connections"
            );
        }
        self.cut();
    }

    /// Stops accepting and closes all connections immediately.
    pub(crate) fn cut(&self) {
        self.accepting.stop();
        self.cutting.stop();
    }
}

async fn accept(
    mut listener: Box<dyn Listener>,
    shared: Arc<Shared>,
    open: Arc<Semaphore>,
    stop: Stop,
) {
    let mut full = false;
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.stopped() => return,
            accepted = listener.accept() => accepted,
        };
        let (connection, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        // No other task acquires permits, so the count cannot rise between this check and the
        // acquire.
        let limit = shared.room.borrow().connections.min(CONNECTIONS_MAX);
        let has_room = CONNECTIONS_MAX - open.available_permits() < limit;
        let permit = match has_room {
            true => open.clone().try_acquire_owned().ok(),
            false => None,
        };
        let Some(permit) = permit else {
            if !full {
                tracing::warn!(limit, "connection limit reached; closing new connections");
            }
            full = true;
            continue;
        };
        full = false;
        let by = Instant::now() + shared.bounds.handshake_wait;
        let arrived = Arrived {
            connection,
            from,
            by,
            shared: shared.clone(),
            permit,
        };
        let lane = shared.callers.accepting();
        match &shared.callers {
            Callers::Clients(served) => lane.spawn("connection", arrived.serve(served.clone())),
            Callers::Nodes { .. } => lane.spawn("peer connection", arrived.sort()),
        }
        .detach();
    }
}

/// An accepted connection whose protocol is not known yet.
struct Arrived {
    connection: BoxConn,
    from: SocketAddr,
    /// Deadline for identifying the protocol.
    by: Instant,
    shared: Arc<Shared>,
    permit: OwnedSemaphorePermit,
}

impl Arrived {
    /// Reads the preamble of a node-to-node connection and serves it on the executor for its
    /// purpose.
    async fn sort(mut self) {
        let Callers::Nodes {
            consensus,
            forwarding,
        } = &self.shared.callers
        else {
            return;
        };
        let (consensus, forwarding) = (consensus.clone(), forwarding.clone());
        let cutting = self.shared.cutting.clone();
        let heard = tokio::select! {
            biased;
            () = cutting.stopped() => return,
            heard = timeout_at(self.by, Purpose::of(&mut self.connection)) => heard,
        };
        match heard {
            Ok(Ok(Purpose::Consensus)) => self.serve(consensus).await,
            Ok(Ok(Purpose::Forwarding)) => {
                let lane = forwarding.lane.clone();
                lane.spawn("forward connection", self.move_and_serve(forwarding))
                    .detach();
            }
            Ok(Err(PurposeError::Ended(error))) => {
                tracing::debug!(%error, "connection closed before sending a preamble");
            }
            Ok(Err(reason)) => self.shared.refuse(self.from, &reason),
            Err(_) => tracing::debug!("closing a connection that sent no preamble in time"),
        }
    }

    async fn move_and_serve(mut self, served: Served) {
        match self.connection.moved_here() {
            Ok(connection) => self.connection = connection,
            Err(error) => {
                tracing::warn!(%error, "failed to move a connection to its executor; closing it");
                return;
            }
        }
        self.serve(served).await;
    }

    async fn serve(self, served: Served) {
        let Self {
            connection,
            by,
            shared,
            permit,
            ..
        } = self;
        let spoken = timeout_at(by, preface::read(connection));
        let cutting = shared.cutting.clone();
        tokio::select! {
            biased;
            () = cutting.stopped() => {}
            spoken = spoken => match spoken {
                Ok(Ok((Spoken::Http2, connection))) => {
                    serve_http2(connection, &shared, served).await;
                }
                Ok(Ok((Spoken::Http1, connection))) => {
                    serve_http1(connection, &shared, served).await;
                }
                Ok(Err(error)) => tracing::debug!(%error, "connection closed before its protocol was identified"),
                Err(_) => tracing::debug!("closing a connection that did not identify its protocol in time"),
            },
        }
        drop(permit);
    }
}

impl Shared {
    /// Logs why a connection to the peer port was refused. Warnings are throttled.
    fn refuse(&self, from: SocketAddr, reason: &PurposeError) {
        if self.told.is_due(REFUSED_TOLD_EVERY) {
            tracing::warn!(%from, %reason, "refused a connection to the peer port");
        } else {
            tracing::debug!(%from, %reason, "refused a connection to the peer port");
        }
    }
}

/// A request to close a connection.
enum Asked {
    /// Close once the calls in flight have finished. Used when the node drains or the connection
    /// reaches its maximum age.
    Leave,
    /// Close immediately.
    Cut,
}

/// Returns the close signals of a connection.
///
/// `FuturesUnordered` polls only the signals that have fired. Polling a signal takes a lock that
/// all connections share, and a busy connection is polled for every frame.
fn asked(shared: &Shared) -> FuturesUnordered<BoxFuture<'_, Asked>> {
    let cut = shared.cutting.stopped().map(|()| Asked::Cut);
    let leave = shared.leaving.stopped().map(|()| Asked::Leave);
    let old = age(shared).map(|()| Asked::Leave);
    [cut.boxed(), leave.boxed(), old.boxed()]
        .into_iter()
        .collect()
}

/// Drives a connection to completion. Starts a graceful shutdown when the node drains or the
/// connection reaches its maximum age.
macro_rules! drive {
    ($connection:expr, $shared:expr) => {{
        let mut connection = std::pin::pin!($connection);
        let mut asked = asked($shared);
        let ended = loop {
            tokio::select! {
                biased;
                ended = connection.as_mut() => break ended,
                Some(asked) = asked.next() => match asked {
                    Asked::Cut => return,
                    Asked::Leave => connection.as_mut().graceful_shutdown(),
                },
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "connection failed");
        }
    }};
}

async fn serve_http2(connection: Prefaced, shared: &Arc<Shared>, served: Served) {
    let bounds = &shared.bounds;
    let mut builder = http2::Builder::new(LaneExecutor { lane: served.lane });
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(bounds.streams)
        .max_local_error_reset_streams(Some(bounds.local_resets))
        .max_header_list_size(bounds.header_bytes)
        .initial_stream_window_size(bounds.window_bytes)
        .initial_connection_window_size(bounds.window_bytes)
        .keep_alive_interval(Some(bounds.keepalive_every))
        .keep_alive_timeout(bounds.keepalive_wait)
        .max_send_buf_size(SEND_BUFFER_BYTES);
    let answering = Answering::new(served.routes, served.calls, bounds);
    let service = service_fn(move |request| answering.clone().answering(request));
    drive!(
        builder.serve_connection(TokioIo::new(connection), service),
        shared
    );
}

async fn serve_http1(connection: Prefaced, shared: &Arc<Shared>, served: Served) {
    let bounds = &shared.bounds;
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(bounds.handshake_wait)
        .max_buf_size(64 * 1024);
    let answering = Answering::new(served.routes, served.calls, bounds);
    let service = service_fn(move |request| answering.clone().answering(request));
    drive!(
        builder.serve_connection(TokioIo::new(connection), service),
        shared
    );
}

async fn age(shared: &Shared) {
    let age = shared.room.borrow().age;
    match age {
        Some(age) => tokio::time::sleep(shared.random.jitter(age, AGE_SPREAD)).await,
        None => std::future::pending().await,
    }
}

/// The result of one HTTP call.
type Answered = Result<Response<Body>, Infallible>;

/// Handles the calls of one connection and enforces their concurrency limit and timeout.
#[derive(Clone)]
struct Answering {
    routes: Routes,
    counted: Option<Arc<RpcMetrics>>,
    calls: Arc<Semaphore>,
    limit: usize,
    wait: Duration,
}

impl Answering {
    fn new(routes: Routes, counted: Option<Arc<RpcMetrics>>, bounds: &Bounds) -> Self {
        Self {
            routes,
            counted,
            calls: Arc::new(Semaphore::new(bounds.calls)),
            limit: bounds.calls,
            wait: bounds.call_wait,
        }
    }

    /// Handles one call. The future is boxed, because a stream's task would otherwise keep its
    /// memory for the lifetime of the stream.
    fn answering(self, request: Request<Incoming>) -> BoxFuture<'static, Answered> {
        self.answer(request).boxed()
    }

    /// Handles one call, or refuses it if the connection has too many in flight. The timeout keeps
    /// an incomplete request from holding resources.
    async fn answer(mut self, mut request: Request<Incoming>) -> Answered {
        let Ok(_permit) = self.calls.try_acquire() else {
            let refused = api::errors::exhausted("concurrent calls on this connection", self.limit);
            let status = api::errors::status(refused);
            if let Some(counted) = &self.counted {
                counted.refused(request.uri().path(), status.code());
            }
            return Ok(status.into_http());
        };
        let verdict = Verdict::default();
        request.extensions_mut().insert(verdict.clone());
        let mut answering = std::pin::pin!(self.routes.call(request));
        match tokio::time::timeout(self.wait, answering.as_mut()).await {
            Ok(answered) => answered,
            Err(_) => {
                let status = api::errors::status(api::errors::outcome_unknown());
                // The service's future is dropped next, and records this status in the metrics.
                verdict.give(status.code());
                Ok(status.into_http())
            }
        }
    }
}

/// Adapter that lets hyper spawn tasks on one of the node's executors.
#[derive(Clone)]
struct LaneExecutor {
    lane: Lane,
}

impl<F> Executor<F> for LaneExecutor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, future: F) {
        self.lane.spawn("http2 stream", future).detach();
    }
}
