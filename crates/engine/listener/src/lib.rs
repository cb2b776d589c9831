//! A network listener with its own accept loop, resource limits that the HTTP libraries do not
//! enforce, and a graceful drain with a deadline.
//!
//! The numbers of connections, and of streams and calls per connection, are bounded. A connection
//! that sends nothing is closed. A node-to-node connection runs on the executor for the purpose in
//! its preamble and can reach only that executor's services. No connection outlives the drain
//! deadline.
//!
//! Each listener stays within its share of the open file limit (`descriptors`). When it is full, an
//! idle connection, or one of a network with many unauthenticated ones, makes room for a new one
//! (`eviction`).
//!
//! The services are defined in `api`, `raft` and `cluster::forward`.

mod api_tls;
mod client_address;
pub mod connect_error;
mod descriptors;
mod eviction;
mod health;
#[cfg(test)]
mod listener_test;
mod preface;
mod silence;

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use platform::{
    BoxConn, ConnPurpose, Executor, Listener, PeerSecurity, PreambleError, Random, ResourceUsage,
    Throttle,
};
use ports::requests::call_log::{CallLog, CallRecord};
use ports::requests::limits::CONNECTIONS_MAX;
use ports::requests::metrics::RpcMetrics;
use ports::requests::network::network_of;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;
use tonic::service::Routes;
use tower::Service as _;

use self::descriptors::DescriptorShare;
use self::eviction::{EvictionPolicy, Evictor, Slot};
use self::preface::{HttpProtocol, PrefacedConn};

pub use self::client_address::client_address;
pub use api_tls::ApiTls;
pub use descriptors::{OPEN_FILES_MIN, Port};
pub use eviction::Activity;
pub use health::Health;
pub use silence::{PEER_PING_TIMEOUT, PEER_WINDOW_BYTES, fail_on_silence};

/// Delay after a failed accept, for example when the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a client connection has to make its first call before a full listener may evict it.
/// Without this time, clients that reconnect together would evict each other.
const FIRST_CALL_GRACE: Duration = Duration::from_secs(1);
/// Minimum interval between warnings about connections that are refused or cannot be accepted. Such
/// callers usually redial in a loop.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Jitter applied to the maximum connection age, so that clients do not all reconnect together.
const AGE_JITTER: f64 = 0.1;
/// Maximum age of a connection to the admin listener. Monitoring systems keep their connection
/// open.
const ADMIN_MAX_AGE: Duration = Duration::from_secs(3_600);
/// How long a caller that is not a member may keep a connection to the peer port. A join takes less.
const GUEST_CONNECTION_MAX: Duration =
    ports::requests::limits::UNARY_DEADLINE.saturating_add(Duration::from_secs(5));
/// How long an HTTP/1 connection stays open between requests. A request fails if it is sent just as
/// the node closes the connection, so this exceeds the 60 s for which proxies commonly reuse one.
const HTTP1_IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Size of a connection's send buffer, in bytes.
const SEND_BUFFER_BYTES: usize = 1024 * 1024;

/// Limits and timeouts of a listener.
#[derive(Debug, Clone)]
pub struct ListenerLimits {
    /// Maximum number of concurrent connections.
    pub connections: usize,
    /// Maximum number of concurrent HTTP/2 streams per connection.
    pub streams: u32,
    /// Maximum number of calls in flight per connection. A streaming call counts until its response
    /// starts.
    pub calls: usize,
    /// Timeout for a call, including reading its request. For a streaming call, it applies until
    /// the response starts.
    pub(crate) call_timeout: Duration,
    /// Maximum number of locally generated HTTP/2 error resets before a connection is closed.
    pub(crate) local_resets: usize,
    /// Maximum size of a request's header list, in bytes.
    pub(crate) header_bytes: u32,
    /// HTTP/2 flow-control window of each stream and each connection, in bytes.
    pub(crate) window_bytes: u32,
    /// Interval between HTTP/2 keepalive pings to an idle client.
    pub(crate) keepalive_interval: Duration,
    /// The connection is closed if a ping is not answered within this time.
    pub(crate) keepalive_timeout: Duration,
    /// Maximum time from accepting a connection until its protocol is identified. The same limit
    /// then applies to the headers of an HTTP/1 connection's first request.
    pub handshake_timeout: Duration,
    /// Maximum connection age, after which the connection is closed gracefully so that the client
    /// reconnects.
    pub(crate) max_age: Option<Duration>,
    /// Which connection is closed to make room when the listener is full.
    pub(crate) eviction: EvictionPolicy,
    /// A further limit on connections, which follows from the open file limit.
    pub(crate) descriptors: Option<DescriptorShare>,
    /// Secures connections from other nodes. `None` on an in-process network.
    pub(crate) peer_security: Option<Arc<dyn PeerSecurity>>,
}

impl ListenerLimits {
    /// Returns the limits for the client API listener.
    pub fn api(connections: usize, age: Duration) -> Self {
        Self {
            connections,
            streams: ports::requests::limits::SERVER_STREAMS_PER_CONNECTION,
            calls: ports::requests::limits::SERVER_CALLS_PER_CONNECTION,
            call_timeout: ports::requests::limits::SERVER_CALL_WAIT,
            local_resets: ports::requests::limits::SERVER_LOCAL_RESETS_MAX,
            header_bytes: ports::requests::limits::SERVER_HEADER_BYTES_MAX,
            window_bytes: 1024 * 1024,
            keepalive_interval: ports::requests::limits::SERVER_KEEPALIVE_INTERVAL,
            keepalive_timeout: ports::requests::limits::SERVER_KEEPALIVE_WAIT,
            handshake_timeout: ports::requests::limits::SERVER_HANDSHAKE_WAIT,
            max_age: Some(age),
            eviction: EvictionPolicy::UnusedFor(FIRST_CALL_GRACE),
            descriptors: None,
            peer_security: None,
        }
    }

    /// Returns the limits for the admin listener, which serves single pages to a few monitoring
    /// systems and operators. It never refuses a connection, so a health check always gets in.
    pub fn admin() -> Self {
        Self {
            streams: 4,
            calls: 4,
            header_bytes: 8 * 1024,
            window_bytes: 64 * 1024,
            eviction: EvictionPolicy::LeastRecentlyUsed,
            ..Self::api(128, ADMIN_MAX_AGE)
        }
    }

    /// Returns the limits for the peer listener: five connections from each of 64 nodes, and room
    /// for those that are closing.
    pub fn peers() -> Self {
        Self {
            connections: 512,
            streams: 1_024,
            calls: 1_024,
            call_timeout: ports::requests::limits::SERVER_CALL_WAIT,
            local_resets: 256,
            header_bytes: 16 * 1024,
            window_bytes: PEER_WINDOW_BYTES,
            keepalive_interval: ports::KEEPALIVE_INTERVAL,
            keepalive_timeout: PEER_PING_TIMEOUT,
            handshake_timeout: Duration::from_secs(5),
            max_age: None,
            eviction: EvictionPolicy::UnusedFor(Duration::ZERO),
            descriptors: None,
            peer_security: None,
        }
    }

    /// Makes connections from other nodes complete a handshake with `peer_security` first.
    #[must_use]
    pub fn with_peer_security(self, peer_security: Option<Arc<dyn PeerSecurity>>) -> Self {
        Self { peer_security, ..self }
    }

    /// Also limits the connections to `port`'s share of the open file limit that `usage` reports.
    #[must_use]
    pub fn within_open_file_limit(self, port: Port, usage: Arc<dyn ResourceUsage>) -> Self {
        Self { descriptors: Some(DescriptorShare { port, usage }), ..self }
    }
}

/// The limits that can be changed while a listener is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RuntimeLimits {
    /// Maximum number of concurrent connections. Lowering it does not close connections that are
    /// already open.
    pub connections: usize,
    /// Maximum connection age. A change applies only to connections that are accepted afterward.
    pub max_age: Option<Duration>,
}

/// Handle to a running listener.
pub struct Server {
    connections: Arc<Semaphore>,
    runtime_limits: watch::Sender<RuntimeLimits>,
    accepting: DropGuard,
    draining: DropGuard,
    aborting: DropGuard,
}

/// A set of services and the executor that runs their connections and calls.
#[derive(Clone)]
pub struct ServiceSet {
    /// The services, by request path.
    pub routes: Routes,
    /// Metrics for calls that the listener refuses itself. The services record all other calls.
    /// With metrics, each call also gets an ID and is logged.
    pub metrics: Option<Arc<RpcMetrics>>,
    /// The executor that runs their connections and calls.
    pub executor: Executor,
}

/// The kind of caller that a listener accepts, with the services to offer.
pub enum ListenerRole {
    /// API or admin clients.
    Clients(ServiceSet),
    /// Other nodes, whose connections state their purpose in a preamble.
    Nodes {
        /// Raft traffic, which is served on the accepting executor.
        consensus: ServiceSet,
        /// Forwarded client traffic. These connections move to their own executor before any
        /// decoding, which isolates Raft from client load.
        forwarding: ServiceSet,
    },
}

impl ListenerRole {
    /// Returns the executor that runs the accept loop.
    fn accepting(&self) -> &Executor {
        match self {
            Self::Clients(services) => &services.executor,
            Self::Nodes { consensus, .. } => &consensus.executor,
        }
    }
}

struct ListenerShared {
    callers: ListenerRole,
    limits: ListenerLimits,
    runtime_limits: watch::Receiver<RuntimeLimits>,
    random: Random,
    draining: CancellationToken,
    aborting: CancellationToken,
    /// Throttles warnings about refused connections.
    refusal_log_throttle: Throttle,
    call_log: Arc<CallLog>,
}

impl Server {
    /// Starts accepting connections on `listener` and serving `callers`.
    pub fn start(
        listener: Box<dyn Listener>,
        callers: ListenerRole,
        limits: ListenerLimits,
        random: &Random,
    ) -> Self {
        let (accepting, draining, aborting) = (
            CancellationToken::new().drop_guard(),
            CancellationToken::new().drop_guard(),
            CancellationToken::new().drop_guard(),
        );
        let runtime_limits = watch::Sender::new(RuntimeLimits {
            connections: limits.connections,
            max_age: limits.max_age,
        });
        let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let random = random.fork();
        let shared = Arc::new(ListenerShared {
            callers,
            limits,
            runtime_limits: runtime_limits.subscribe(),
            call_log: CallLog::new(random.fork()),
            random,
            draining: draining.token().clone(),
            aborting: aborting.token().clone(),
            refusal_log_throttle: Throttle::default(),
        });
        let executor = shared.callers.accepting().clone();
        let accept = accept(listener, shared, connections.clone(), accepting.token().clone());
        executor.spawn("accept", accept).detach();
        Self { connections, runtime_limits, accepting, draining, aborting }
    }

    /// Updates the limits of the running listener.
    pub fn set_limits(&self, runtime_limits: RuntimeLimits) {
        self.runtime_limits.send_replace(runtime_limits);
    }

    /// Stops accepting new connections.
    pub fn stop_accepting(&self) {
        self.accepting.token().cancel();
    }

    /// Returns the number of open connections.
    pub fn open_connections(&self) -> usize {
        CONNECTIONS_MAX - self.connections.available_permits()
    }

    /// Shuts down all connections gracefully, and closes those that are still open at `until`.
    pub async fn drain(&self, until: Instant) {
        self.stop_accepting();
        self.draining.token().cancel();
        let all = u32::try_from(CONNECTIONS_MAX).unwrap_or(u32::MAX);
        if timeout_at(until, self.connections.acquire_many(all)).await.is_err() {
            tracing::warn!(
                connections = self.open_connections(),
                "drain deadline reached; closing the remaining connections"
            );
        }
        self.abort();
    }

    /// Stops accepting and closes all connections immediately.
    pub fn abort(&self) {
        self.accepting.token().cancel();
        self.aborting.token().cancel();
    }
}

async fn accept(
    mut listener: Box<dyn Listener>,
    shared: Arc<ListenerShared>,
    open: Arc<Semaphore>,
    stop: CancellationToken,
) {
    let evictor = Evictor::new(shared.limits.eviction);
    let (failure_log, full_log) = (Throttle::default(), Throttle::default());
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (connection, from) = match accepted {
            Ok(accepted) => accepted,
            // Only that connection failed. A delay would let one caller slow down all others.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(error) => {
                if failure_log.is_due(REFUSAL_LOG_INTERVAL) {
                    tracing::warn!(%error, "failed to accept a connection");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        // No other task acquires permits, so the count cannot rise between this check and the
        // acquire.
        let limit = shared.connection_limit();
        let network = network_of(from.ip());
        if CONNECTIONS_MAX - open.available_permits() >= limit {
            if full_log.is_due(REFUSAL_LOG_INTERVAL) {
                tracing::warn!(limit, "connection limit reached; closing idle or new connections");
            }
            if !evictor.evict(network).await {
                continue;
            }
        }
        let Ok(permit) = open.clone().try_acquire_owned() else {
            continue;
        };
        let deadline = Instant::now() + shared.limits.handshake_timeout;
        let pending = AcceptedConn {
            connection,
            from,
            deadline,
            shared: shared.clone(),
            slot: evictor.admit(network, permit, shared.aborting.child_token()),
        };
        let executor = shared.callers.accepting();
        match &shared.callers {
            ListenerRole::Clients(services) => {
                executor.spawn("connection", pending.serve(services.clone()))
            }
            ListenerRole::Nodes { .. } => {
                executor.spawn("peer connection", pending.dispatch_by_purpose())
            }
        }
        .detach();
    }
}

/// An accepted connection whose protocol is not known yet.
struct AcceptedConn {
    connection: BoxConn,
    from: SocketAddr,
    /// Deadline for identifying the protocol.
    deadline: Instant,
    shared: Arc<ListenerShared>,
    slot: Slot,
}

impl AcceptedConn {
    /// Reads the preamble of a node-to-node connection and serves it on the executor for its
    /// purpose.
    async fn dispatch_by_purpose(mut self) {
        let ListenerRole::Nodes { consensus, forwarding } = &self.shared.callers else {
            return;
        };
        let (consensus, forwarding) = (consensus.clone(), forwarding.clone());
        let aborting = self.slot.abort.clone();
        let purpose = tokio::select! {
            biased;
            () = aborting.cancelled() => return,
            purpose = timeout_at(self.deadline, ConnPurpose::read_from(&mut self.connection)) => purpose,
        };
        match purpose {
            Ok(Ok(ConnPurpose::Consensus)) => {
                self.serve_peer(consensus, ConnPurpose::Consensus).await
            }
            Ok(Ok(ConnPurpose::Forwarding)) => {
                let executor = forwarding.executor.clone();
                executor.spawn("forward connection", self.move_and_serve(forwarding)).detach();
            }
            Ok(Err(PreambleError::Ended(error))) => {
                tracing::debug!(%error, "connection closed before sending a preamble");
            }
            Ok(Err(reason)) => self.shared.log_refusal(self.from, &reason),
            Err(_) => tracing::debug!("closing a connection that sent no preamble in time"),
        }
    }

    async fn move_and_serve(mut self, services: ServiceSet) {
        match self.connection.move_to_current_runtime() {
            Ok(connection) => self.connection = connection,
            Err(error) => {
                tracing::warn!(%error, "failed to move a connection to its executor; closing it");
                return;
            }
        }
        self.serve_peer(services, ConnPurpose::Forwarding).await;
    }

    /// Secures a node-to-node connection, and attaches the caller's identity to its requests.
    async fn serve_peer(mut self, mut services: ServiceSet, purpose: ConnPurpose) {
        let Some(security) = self.shared.limits.peer_security.clone() else {
            return self.serve_member(services, purpose).await;
        };
        let abort = self.slot.abort.clone();
        let handshake = timeout_at(self.deadline, security.accept(self.connection));
        let identity = match abort.run_until_cancelled(handshake).await {
            Some(Ok(Ok((connection, identity)))) => {
                self.connection = connection;
                identity
            }
            // The caller gave up, for example while this node was starting.
            Some(Ok(Err(error))) if is_hangup(&error) => return,
            Some(Ok(Err(error))) => return self.shared.log_refusal(self.from, &error),
            Some(Err(_)) | None => return,
        };
        let router = services.routes.into_axum_router();
        services.routes = Routes::from(router.layer(axum::Extension(identity))).prepare();
        match identity.member {
            Some(_) => self.serve_member(services, purpose).await,
            None => drop(tokio::time::timeout(GUEST_CONNECTION_MAX, self.serve(services)).await),
        }
    }

    async fn serve_member(mut self, services: ServiceSet, purpose: ConnPurpose) {
        self.slot.activity.record_authentication();
        // A leader must soon notice a lost edge. Raft has its own deadlines.
        if purpose == ConnPurpose::Forwarding {
            self.connection = fail_on_silence(self.connection);
        }
        self.serve(services).await;
    }

    async fn serve(self, services: ServiceSet) {
        let Self { connection, from, deadline, shared, slot } = self;
        let protocol = timeout_at(deadline, preface::read(connection));
        tokio::select! {
            biased;
            () = slot.abort.cancelled() => {}
            protocol = protocol => match protocol {
                Ok(Ok((HttpProtocol::Http2, connection))) => {
                    serve_http2(connection, from, &shared, &slot, services).await;
                }
                Ok(Ok((HttpProtocol::Http1, connection))) => {
                    serve_http1(connection, from, &shared, &slot, services).await;
                }
                Ok(Err(error)) => tracing::debug!(%error, "connection closed before its protocol was identified"),
                Err(_) => tracing::debug!("closing a connection that did not identify its protocol in time"),
            },
        }
        drop(slot);
    }
}

impl ListenerShared {
    /// Returns the maximum number of connections that currently applies.
    fn connection_limit(&self) -> usize {
        let configured = self.runtime_limits.borrow().connections;
        let share = self.limits.descriptors.as_ref();
        let share = share.and_then(DescriptorShare::connections_max);
        configured.min(share.unwrap_or(usize::MAX)).min(CONNECTIONS_MAX)
    }

    /// Logs why a connection to the peer port was refused. Warnings are throttled.
    fn log_refusal(&self, from: SocketAddr, reason: &dyn std::fmt::Display) {
        if self.refusal_log_throttle.is_due(REFUSAL_LOG_INTERVAL) {
            tracing::warn!(%from, %reason, "refused a connection to the peer port");
        } else {
            tracing::debug!(%from, %reason, "refused a connection to the peer port");
        }
    }
}

fn is_hangup(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

/// A request to close a connection.
enum CloseSignal {
    /// Close once the calls in flight have finished. Used when the node drains or the connection
    /// reaches its maximum age.
    Graceful,
    /// Close immediately.
    Abort,
}

/// Returns the close signals of a connection.
///
/// `FuturesUnordered` polls only the signals that have fired. Polling a signal takes a lock that
/// all connections share, and a busy connection is polled for every frame.
fn close_signals<'a>(
    shared: &'a ListenerShared,
    slot: &'a Slot,
) -> FuturesUnordered<BoxFuture<'a, CloseSignal>> {
    let cut = slot.abort.cancelled().map(|()| CloseSignal::Abort);
    let leave = shared.draining.cancelled().map(|()| CloseSignal::Graceful);
    let old = age(shared).map(|()| CloseSignal::Graceful);
    [cut.boxed(), leave.boxed(), old.boxed()].into_iter().collect()
}

/// Drives a connection to completion. Starts a graceful shutdown when the node drains or the
/// connection reaches its maximum age.
macro_rules! drive {
    ($connection:expr, $shared:expr, $slot:expr) => {{
        let mut connection = std::pin::pin!($connection);
        let mut asked = close_signals($shared, $slot);
        let ended = loop {
            tokio::select! {
                biased;
                ended = connection.as_mut() => break ended,
                Some(asked) = asked.next() => match asked {
                    CloseSignal::Abort => return,
                    CloseSignal::Graceful => connection.as_mut().graceful_shutdown(),
                },
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "connection failed");
        }
    }};
}

async fn serve_http2(
    connection: PrefacedConn,
    from: SocketAddr,
    shared: &Arc<ListenerShared>,
    slot: &Slot,
    services: ServiceSet,
) {
    let limits = &shared.limits;
    let mut builder = http2::Builder::new(HyperExecutor { executor: services.executor });
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.streams)
        .max_local_error_reset_streams(Some(limits.local_resets))
        .max_header_list_size(limits.header_bytes)
        .initial_stream_window_size(limits.window_bytes)
        .initial_connection_window_size(limits.window_bytes)
        .keep_alive_interval(Some(limits.keepalive_interval))
        .keep_alive_timeout(limits.keepalive_timeout)
        .max_send_buf_size(SEND_BUFFER_BYTES);
    let answering = CallHandler::new(services.routes, services.metrics, shared, slot, from);
    let service = service_fn(move |request| answering.clone().handle_boxed(request));
    drive!(builder.serve_connection(TokioIo::new(connection), service), shared, slot);
}

async fn serve_http1(
    connection: PrefacedConn,
    from: SocketAddr,
    shared: &Arc<ListenerShared>,
    slot: &Slot,
    services: ServiceSet,
) {
    let limits = &shared.limits;
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        // This timer also runs between requests.
        .header_read_timeout(HTTP1_IDLE_TIMEOUT)
        .max_buf_size(64 * 1024);
    let answering = CallHandler::new(services.routes, services.metrics, shared, slot, from);
    let requested = Notify::new();
    let service = service_fn(|request| {
        requested.notify_one();
        answering.clone().handle_boxed(request)
    });
    let serving =
        async { drive!(builder.serve_connection(TokioIo::new(connection), service), shared, slot) };
    // A first request that arrives in time disables the second branch, and serving continues.
    tokio::select! {
        biased;
        () = serving => {}
        Err(_) = tokio::time::timeout(limits.handshake_timeout, requested.notified()) => {
            tracing::debug!("closing a connection that sent no request in time");
        }
    }
}

async fn age(shared: &ListenerShared) {
    let age = shared.runtime_limits.borrow().max_age;
    match age {
        Some(age) => tokio::time::sleep(shared.random.jitter(age, AGE_JITTER)).await,
        None => std::future::pending().await,
    }
}

/// The request extension that holds the remote address of the request's connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteAddress(pub SocketAddr);

/// The result of one HTTP call.
type HttpResult = Result<Response<Body>, Infallible>;

/// Returns the response to a call that the listener ends. gRPC reports a failure with HTTP status 200,
/// which any other client, such as the sender of a webhook, would take for success.
fn failure_response(status: tonic::Status, is_grpc: bool) -> Response<Body> {
    if is_grpc {
        return status.into_http();
    }
    let error = connect_error::to_json(&status).to_string();
    let mut response: Response<Body> = status.into_http();
    *response.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
    *response.body_mut() = Body::new(error);
    let json = http::HeaderValue::from_static("application/json");
    response.headers_mut().insert(http::header::CONTENT_TYPE, json);
    response
}

/// Handles the calls of one connection and enforces their concurrency limit and timeout.
#[derive(Clone)]
struct CallHandler {
    routes: Routes,
    metrics: Option<Arc<RpcMetrics>>,
    call_log: Arc<CallLog>,
    activity: Activity,
    from: SocketAddr,
    calls: Arc<Semaphore>,
    limit: usize,
    timeout: Duration,
}

impl CallHandler {
    fn new(
        routes: Routes,
        metrics: Option<Arc<RpcMetrics>>,
        shared: &ListenerShared,
        slot: &Slot,
        from: SocketAddr,
    ) -> Self {
        let limits = &shared.limits;
        Self {
            routes,
            metrics,
            call_log: shared.call_log.clone(),
            activity: slot.activity.clone(),
            from,
            calls: Arc::new(Semaphore::new(limits.calls)),
            limit: limits.calls,
            timeout: limits.call_timeout,
        }
    }

    /// Handles one call. The future is boxed, because a stream's task would otherwise keep its
    /// memory for the lifetime of the stream.
    fn handle_boxed(self, request: Request<Incoming>) -> BoxFuture<'static, HttpResult> {
        self.activity.record_call();
        let path = request.uri().path();
        let record = self.metrics.as_ref().map(|metrics| self.call_log.begin(metrics, path));
        Box::pin(async move {
            let mut response = self.handle(request, record.as_ref()).await?;
            if let Some(record) = record {
                record.respond(&mut response);
            }
            Ok(response)
        })
    }

    /// Handles one call, or refuses it if the connection has too many in flight. The timeout keeps
    /// an incomplete request from holding resources.
    async fn handle(
        mut self,
        mut request: Request<Incoming>,
        record: Option<&CallRecord>,
    ) -> HttpResult {
        let content_type = request.headers().get(http::header::CONTENT_TYPE);
        let is_grpc =
            content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
        let fail = |status: tonic::Status| {
            if let Some(record) = record {
                record.set_code(status.code());
            }
            failure_response(status, is_grpc)
        };
        let Ok(_permit) = self.calls.try_acquire() else {
            let refused = ports::requests::errors::exhausted(
                "concurrent calls on this connection",
                self.limit,
            );
            let status = ports::requests::errors::status(refused);
            if let Some(metrics) = &self.metrics {
                metrics.count_refused(request.uri().path(), status.code());
            }
            return Ok(fail(status));
        };
        if let Some(record) = record {
            request.extensions_mut().insert(record.clone());
        }
        request.extensions_mut().insert(RemoteAddress(self.from));
        request.extensions_mut().insert(self.activity.clone());
        let mut limit = self.timeout;
        if request.method() == http::Method::PUT && !is_grpc {
            limit += ports::requests::limits::FILE_TRANSFER_WAIT;
        }
        let mut answering = std::pin::pin!(self.routes.call(request));
        match tokio::time::timeout(limit, answering.as_mut()).await {
            Ok(answered) => answered,
            // The service's future is dropped next, and records this status in the metrics.
            Err(_) => Ok(fail(ports::requests::errors::status(
                ports::requests::errors::outcome_unknown(),
            ))),
        }
    }
}

/// Adapter that lets hyper spawn tasks on one of the node's executors.
#[derive(Clone)]
struct HyperExecutor {
    executor: Executor,
}

impl<F> hyper::rt::Executor<F> for HyperExecutor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, future: F) {
        self.executor.spawn("http2 stream", future).detach();
    }
}

/// The addresses on which a node listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListenAddresses {
    /// The address of the client API.
    pub api: SocketAddr,
    /// The address for traffic between nodes.
    pub peer: SocketAddr,
    /// The address of the admin HTTP server, if it is enabled.
    pub admin: Option<SocketAddr>,
}
