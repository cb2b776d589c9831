//! A page's connection to the cluster: calls, files and streams that retry and fail over.
//!
//! The rules and the times are those of the console's `lib/api/connection.js`. Like a browser, a page has
//! one HTTP/2 connection to each address that it uses.
//!
//! Invariant: a retry sends the same request, so its request ID makes it take effect only once.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use client::Dial;
use futures::FutureExt as _;
use futures::future::{BoxFuture, select_ok};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use platform::Random;
use proto_api::session::{SESSION_HEADER, SessionToken};
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::codegen::{Bytes, http};
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;

use crate::script::Method;
use crate::wire::{self, Failure, Messages};

/// The reasons for which another site may succeed.
const FAILOVER_REASONS: [&str; 7] = [
    "NETWORK",
    "NODE_DRAINING",
    "NOT_LEADER",
    "QUORUM_LOST",
    "OUTCOME_UNKNOWN",
    "SPOOLED",
    "CLUSTER_FORMING",
];
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// How often a page checks that its node still answers. A dead network does not close a stream.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request may go unanswered before the page checks its node.
const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// How much earlier than the other sites that node is asked.
const HEAD_START: Duration = Duration::from_millis(500);
/// How long a page avoids a node that was slow or did not answer, as long as there is another one.
const AVOID_SLOW: Duration = Duration::from_secs(30);
/// How often a page that is away sends a heartbeat to the agent's own site, as in `own-site.js`.
const RETURN_CHECK_INTERVAL: Duration = Duration::from_secs(15);
const RETURN_CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long that site must have worked. Each return doubles this.
const RETURN_WAIT_MIN: Duration = Duration::from_secs(30);
const RETURN_WAIT_MAX: Duration = Duration::from_secs(480);
/// How long a page must stay there for the wait to start at its minimum again.
const STABLE_AFTER: Duration = Duration::from_secs(600);
const HEARTBEAT_PATH: &str = "/antiphon.api.v1.AgentService/Heartbeat";
const PROBE_PATH: &str = "/antiphon.console.v1.ConsoleService/GetConsoleInfo";
const JSON: &str = "application/json";

/// How long a page waits for a call.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// The time for one attempt. A stream gets twice as long to start.
    pub attempt: Duration,
    /// The time for which a temporary failure is retried.
    pub patience: Duration,
}

impl Timing {
    /// The console's times.
    pub const CONSOLE: Self =
        Self { attempt: Duration::from_secs(6), patience: Duration::from_secs(20) };
}

/// One address of the cluster.
struct Origin {
    endpoint: Endpoint,
    channel: Mutex<Option<Channel>>,
    /// Notified by each response and stream message, apart from those to probes.
    answered: Notify,
    /// When the page last left it for being slow or silent.
    left_at: Mutex<Option<Instant>>,
}

/// A probe that an origin has not answered yet.
type Probe<'a> = BoxFuture<'a, Result<usize, Failure>>;

/// The connection of one page.
pub struct Connection {
    dial: Arc<dyn Dial>,
    origins: Vec<Origin>,
    timing: Timing,
    random: Random,
    token: Mutex<Option<String>>,
    session: Mutex<Option<SessionToken>>,
    /// The origin to which requests go.
    current: AtomicUsize,
    /// The current origin, once it has answered. That ends what waits at the others.
    serving: watch::Sender<Option<usize>>,
    answered_at: Mutex<Instant>,
    suspected: Notify,
    /// The request of the latest heartbeat.
    heartbeat: Mutex<Option<Bytes>>,
}

impl Connection {
    /// Creates a connection that starts at the first of `addresses`, which are `host:port`.
    pub fn new(
        dial: Arc<dyn Dial>,
        addresses: &[String],
        timing: Timing,
        random: Random,
    ) -> anyhow::Result<Self> {
        let mut origins = Vec::new();
        for address in addresses {
            let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
            let endpoint = endpoint.connect_timeout(timing.attempt);
            origins.push(Origin {
                endpoint,
                channel: Mutex::default(),
                answered: Notify::new(),
                left_at: Mutex::default(),
            });
        }
        anyhow::ensure!(!origins.is_empty(), "a page needs an address");
        Ok(Self {
            dial,
            origins,
            timing,
            random,
            token: Mutex::default(),
            session: Mutex::default(),
            current: AtomicUsize::new(0),
            serving: watch::Sender::new(Some(0)),
            answered_at: Mutex::new(Instant::now()),
            suspected: Notify::new(),
            heartbeat: Mutex::default(),
        })
    }

    /// Sends this bearer token from now on.
    pub fn authorize(&self, token: &str) {
        *self.token.lock() = Some(token.to_owned());
    }

    /// Returns true if the page knows another address to move to.
    pub fn can_fail_over(&self) -> bool {
        self.origins.len() > 1
    }

    /// Calls a method, such as `TicketService/GetTicket`.
    pub async fn call(&self, method: &str, request: &Value) -> Result<Value, Failure> {
        let response = self.unary(&Method::find(method)?, request).await?;
        Ok(wire::parse(&response))
    }

    /// Calls a method until it succeeds or fails permanently, as the console's outbox does. `on_retry`
    /// gets each temporary failure.
    pub async fn insist(
        &self,
        method: &str,
        request: &Value,
        on_retry: &(dyn Fn(&Failure) + Sync),
    ) -> Result<Value, Failure> {
        let path = Method::find(method)?.path;
        let body = request.to_string().into();
        let response = self.retry_for(http::Method::POST, &path, body, Duration::MAX, on_retry);
        Ok(wire::parse(&response.await?))
    }

    pub(crate) async fn unary(&self, method: &Method, request: &Value) -> Result<Bytes, Failure> {
        let body = Bytes::from(request.to_string());
        if method.path == HEARTBEAT_PATH {
            *self.heartbeat.lock() = Some(body.clone());
        }
        self.retry(http::Method::POST, &method.path, body).await
    }

    /// Sends a file to a signed path, and returns the attachment.
    pub async fn upload(&self, path: &str, content: Vec<u8>) -> Result<Value, Failure> {
        let response = self.retry(http::Method::PUT, path, content.into());
        Ok(wire::parse(&response.await?))
    }

    /// Returns the file at a signed path.
    pub async fn download(&self, path: &str) -> Result<Vec<u8>, Failure> {
        let response = self.retry(http::Method::GET, path, Bytes::new());
        Ok(response.await?.into())
    }

    /// Opens a server stream once.
    pub async fn stream(&self, method: &Method, request: &Value) -> Result<Messages, Failure> {
        self.open(self.current(), method, request).await
    }

    /// Reads a server stream, and opens it again after each temporary failure, which `on_break` gets.
    /// Returns the first permanent one. `request` builds each attempt's request.
    pub async fn follow(
        &self,
        method: &Method,
        request: &(dyn Fn() -> Value + Sync),
        on_message: &(dyn Fn(&[u8]) + Sync),
        on_break: &(dyn Fn(&Failure) + Sync),
    ) -> Failure {
        let mut attempt = 0;
        loop {
            let origin = self.current();
            let opened_at = Instant::now();
            let reading = async {
                let mut messages = self.watch(self.open(origin, method, &request())).await?;
                loop {
                    let message = messages.next().await?;
                    if let Some(failure) = wire::interruption(&message) {
                        // Only the leader has moved. A node that is cut off sends `interrupted` first.
                        return if failure.reason == "NOT_LEADER" { Ok(()) } else { Err(failure) };
                    }
                    self.origins[origin].answered.notify_waiters();
                    on_message(&message);
                }
            };
            let ended = self.while_serving(origin, reading).await;
            if opened_at.elapsed() > 2 * BACKOFF_MAX {
                attempt = 0;
            }
            let Err(failure) = ended else { continue };
            let Some(delay) = self.recover(&failure, origin, attempt) else { return failure };
            on_break(&failure);
            sleep(delay).await;
            attempt += 1;
        }
    }

    /// Checks the current node whenever it is slow or the page is idle. Without this, a page leaves
    /// a silent node only when an attempt times out.
    pub async fn keep_probing(&self) -> Infallible {
        loop {
            let (origin, probe) = self.check_until_left().await;
            let checking = async {
                loop {
                    drop(self.check_until_left().await);
                }
            };
            tokio::select! {
                biased;
                () = self.return_when_recovered(origin, probe) => {}
                () = checking => {}
            }
        }
    }

    /// Returns to the agent's own site after a failover, once heartbeats succeed there. `own` is the
    /// index of that site's address. The first address counts as that site until the page leaves it.
    pub async fn keep_returning(&self, own: usize) -> Infallible {
        let mut wait = RETURN_WAIT_MIN;
        let mut checked_at = Instant::now();
        let mut working_since = None;
        let mut has_left = false;
        loop {
            sleep(RETURN_CHECK_INTERVAL).await;
            has_left |= self.current() != 0;
            if !has_left || self.current() == own {
                working_since = None;
                if checked_at.elapsed() >= STABLE_AFTER {
                    wait = RETURN_WAIT_MIN;
                }
                continue;
            }
            checked_at = Instant::now();
            if !self.takes_heartbeat(own).await {
                working_since = None;
            } else if checked_at - *working_since.get_or_insert(checked_at) >= wait {
                working_since = None;
                wait = RETURN_WAIT_MAX.min(2 * wait);
                self.try_origin(own);
            }
        }
    }

    /// Returns true if a copy of the latest heartbeat succeeds at `origin`.
    async fn takes_heartbeat(&self, origin: usize) -> bool {
        let Some(body) = self.heartbeat.lock().clone() else { return false };
        let exchange = self.exchange(origin, http::Method::POST, HEARTBEAT_PATH, body);
        let Ok(response) = timeout(RETURN_CHECK_TIMEOUT, exchange).await else {
            // The connection may be dead, so the next check opens another.
            *self.origins[origin].channel.lock() = None;
            return false;
        };
        response.is_ok()
    }

    /// Runs the checks until the page has left an origin, and returns that origin and its probe.
    async fn check_until_left(&self) -> (usize, Probe<'_>) {
        loop {
            let is_suspected = timeout(PROBE_INTERVAL, self.suspected.notified()).await.is_ok();
            if is_suspected || self.answered_at.lock().elapsed() > PROBE_INTERVAL {
                let grace = if is_suspected { Duration::ZERO } else { SUSPECT_AFTER };
                let origin = self.current();
                if let Some(probe) = self.check(origin, grace + HEAD_START).await {
                    return (origin, probe);
                }
            }
        }
    }

    /// Sends the requests to a slow origin again once it answers quickly, because it is probably the
    /// nearest. Gives up if it does not answer at all.
    async fn return_when_recovered(&self, origin: usize, probe: Probe<'_>) {
        if probe.await.is_err() {
            return;
        }
        loop {
            sleep(AVOID_SLOW).await;
            let asked_at = Instant::now();
            if self.probe(origin).await.is_err() {
                return;
            }
            if asked_at.elapsed() <= SUSPECT_AFTER {
                self.try_origin(origin);
                return;
            }
        }
    }

    /// Leaves an origin if another one answers first, although it is asked `head_start` later. Returns
    /// the origin's probe if the page has left it.
    async fn check(&self, origin: usize, head_start: Duration) -> Option<Probe<'_>> {
        let own = self.probe(origin).boxed().shared();
        let ask = |other: usize| {
            if other == origin {
                return own.clone().boxed();
            }
            sleep(head_start).then(move |()| self.probe(other)).boxed()
        };
        let race = select_ok((0..self.origins.len()).map(ask));
        let fastest = tokio::select! {
            biased;
            () = self.origins[origin].answered.notified() => origin,
            won = race => won.map_or(origin, |(first, _)| first),
        };
        if fastest == origin || self.current() != origin {
            return None;
        }
        *self.origins[origin].left_at.lock() = Some(Instant::now());
        self.move_to(fastest);
        Some(own.boxed())
    }

    /// Returns `origin` if its node answers, even with a refusal.
    async fn probe(&self, origin: usize) -> Result<usize, Failure> {
        let body = Bytes::from_static(b"{}");
        match self.exchange(origin, http::Method::POST, PROBE_PATH, body).await {
            Err(failure) if failure.is_network() => {
                // The next request looks the name up again, as after a connection that has timed out.
                *self.origins[origin].channel.lock() = None;
                Err(failure)
            }
            _ => Ok(origin),
        }
    }

    fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Sends later requests to an origin that has yet to answer.
    fn try_origin(&self, origin: usize) {
        self.current.store(origin, Ordering::Relaxed);
        self.serving.send_replace(None);
    }

    fn move_to(&self, origin: usize) {
        self.current.store(origin, Ordering::Relaxed);
        self.serving.send_if_modified(|serving| serving.replace(origin) != Some(origin));
    }

    async fn retry(&self, verb: http::Method, path: &str, body: Bytes) -> Result<Bytes, Failure> {
        self.retry_for(verb, path, body, self.timing.patience, &|_| {}).await
    }

    async fn retry_for(
        &self,
        verb: http::Method,
        path: &str,
        body: Bytes,
        patience: Duration,
        on_retry: &(dyn Fn(&Failure) + Sync),
    ) -> Result<Bytes, Failure> {
        let started = Instant::now();
        let mut attempt = 0;
        loop {
            let origin = self.current();
            let exchange = self.watch(self.exchange(origin, verb.clone(), path, body.clone()));
            let failure = match self.while_serving(origin, exchange).await {
                Ok(response) => {
                    self.origins[origin].answered.notify_waiters();
                    if origin == self.current() {
                        self.move_to(origin);
                    }
                    return Ok(response);
                }
                Err(failure) => failure,
            };
            match self.recover(&failure, origin, attempt) {
                Some(delay) if started.elapsed() + delay < patience => {
                    on_retry(&failure);
                    sleep(delay).await;
                }
                _ => return Err(failure),
            }
            attempt += 1;
        }
    }

    /// Prepares a retry, and returns the delay before it. Returns `None` if the failure is permanent.
    fn recover(&self, failure: &Failure, origin: usize, attempt: u32) -> Option<Duration> {
        let longest = BACKOFF_MAX.min(Duration::from_millis(100 << attempt.min(5)));
        let backoff = self.random.jitter(longest * 3 / 4, 1.0 / 3.0);
        if !FAILOVER_REASONS.contains(&failure.reason.as_str()) {
            let can_pass = !failure.retry_after.is_zero() || failure.reason == "SLOW_CONSUMER";
            return can_pass.then(|| failure.retry_after.max(backoff));
        }
        // Requests that fail together move the page only once.
        if origin == self.current() {
            if failure.is_network() {
                *self.origins[origin].left_at.lock() = Some(Instant::now());
            }
            self.try_origin(self.next_origin(origin));
        }
        Some(backoff)
    }

    /// Returns the next origin that the page has not left recently, or else the very next one.
    fn next_origin(&self, origin: usize) -> usize {
        let count = self.origins.len();
        let is_promising = |other: &usize| {
            let left_at = *self.origins[*other].left_at.lock();
            left_at.is_none_or(|left_at| left_at.elapsed() > AVOID_SLOW)
        };
        let mut others = (1..count).map(|step| (origin + step) % count);
        others.find(is_promising).unwrap_or((origin + 1) % count)
    }

    /// Runs `work` at an origin, and gives it up when another origin starts to serve the page.
    async fn while_serving<T>(
        &self,
        origin: usize,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let mut serving = self.serving.subscribe();
        let is_served_here = |serving: Option<usize>| serving.is_none_or(|it| it == origin);
        let moved =
            async { while serving.changed().await.is_ok() && is_served_here(*serving.borrow()) {} };
        tokio::select! {
            biased;
            result = work => result,
            () = moved => Err(Failure::network("the page has moved to another site")),
        }
    }

    /// Waits for a response, and has the node checked if it is slow.
    async fn watch<T>(&self, response: impl Future<Output = T>) -> T {
        let mut response = std::pin::pin!(response);
        if let Ok(response) = timeout(SUSPECT_AFTER, &mut response).await {
            return response;
        }
        self.suspected.notify_waiters();
        response.await
    }

    async fn open(
        &self,
        origin: usize,
        method: &Method,
        request: &Value,
    ) -> Result<Messages, Failure> {
        let head = http::Request::post(&method.path);
        let head = head.header("content-type", "application/connect+json");
        let opening = self.send(origin, head, wire::envelope(request).into());
        let body = timeout(2 * self.timing.attempt, opening).await.map_err(Failure::network)??;
        Ok(Messages::new(body))
    }

    async fn exchange(
        &self,
        origin: usize,
        verb: http::Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let mut head = http::Request::builder().method(&verb).uri(path);
        if verb == http::Method::POST {
            head = head.header("content-type", JSON).header("accept-encoding", "gzip");
        }
        let exchanging = async { read(self.send(origin, head, body).await?).await };
        timeout(self.timing.attempt, exchanging).await.map_err(Failure::network)?
    }

    async fn send(
        &self,
        origin: usize,
        mut head: http::request::Builder,
        body: Bytes,
    ) -> Result<Body, Failure> {
        if let Some(token) = &*self.token.lock() {
            head = head.header("authorization", format!("Bearer {token}"));
        }
        if let Some(token) = &*self.session.lock() {
            head = head.header(SESSION_HEADER, token.to_string());
        }
        let request = head.body(Body::new(Full::new(body))).map_err(Failure::network)?;
        // Without the box, the compiler cannot prove that a task with this future is `Send`.
        let response = self.channel(origin).oneshot(request).boxed().await;
        let response = response.map_err(|error| Failure::network(format!("{error:?}")))?;
        *self.answered_at.lock() = Instant::now();
        let token = response.headers().get(SESSION_HEADER);
        if let Some(token) = token.and_then(|token| token.to_str().ok()?.parse().ok()) {
            self.session.lock().get_or_insert_default().merge(token);
        }
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        Err(Failure::refusal(&wire::parse(&read(response.into_body()).await?)))
    }

    fn channel(&self, origin: usize) -> Channel {
        let Origin { endpoint, channel, .. } = &self.origins[origin];
        let connect = || {
            let dial = self.dial.clone();
            endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: http::Uri| {
                let address = uri.authority().map(ToString::to_string).unwrap_or_default();
                dial.dial(address).map(|connection| connection.map(TokioIo::new))
            }))
        };
        channel.lock().get_or_insert_with(connect).clone()
    }
}

async fn read(body: Body) -> Result<Bytes, Failure> {
    Ok(body.collect().await.map_err(Failure::network)?.to_bytes())
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::io;
    use std::sync::atomic::AtomicBool;

    use futures::{StreamExt as _, stream};
    use platform::Executor;
    use serde_json::json;
    use tokio::runtime::Handle;
    use tonic::transport::Server;

    use super::*;

    const NEAR: usize = 0;
    const FAR: usize = 1;

    /// Starts a node that takes 3 s for each request while `is_busy`, unless the path is `/quick`.
    /// Its streams end after a leader change. The one at `/cut-off` is interrupted first.
    fn start_node(executor: &Executor, is_busy: Arc<AtomicBool>) -> client::BoxIo {
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let is_slow = is_busy.load(Ordering::Relaxed) && request.uri().path() != "/quick";
            let mut body = wire::envelope(&json!({"ended": {"reason": "ERROR_REASON_NOT_LEADER"}}));
            if request.uri().path() == "/cut-off" {
                body = [wire::envelope(&json!({"interrupted": {}})), body].concat();
            }
            async move {
                sleep(Duration::from_millis(if is_slow { 3_000 } else { 100 })).await;
                Ok::<_, Infallible>(http::Response::new(Body::new(Full::new(Bytes::from(body)))))
            }
        });
        let (page, node) = tokio::io::duplex(64 * 1024);
        let incoming = stream::iter([Ok::<_, io::Error>(node)]).chain(stream::pending());
        executor.spawn("node", Server::builder().serve_with_incoming(service, incoming)).detach();
        Box::new(page)
    }

    /// Connects a page to a near node, which can be busy, and to a far one.
    fn connect(is_near_busy: Arc<AtomicBool>) -> Arc<Connection> {
        let executor = Executor::new("test", Handle::current());
        let nodes = executor.clone();
        let dial = move |address: String| {
            let is_busy = if address == "near:1" { is_near_busy.clone() } else { Arc::default() };
            ready(Ok::<_, io::Error>(start_node(&nodes, is_busy)))
        };
        let addresses = ["near:1", "far:1"].map(str::to_owned);
        let random = Random::from_seed(1);
        let connection = Connection::new(Arc::new(dial), &addresses, Timing::CONSOLE, random);
        let connection = Arc::new(connection.unwrap());
        let probing = connection.clone();
        executor.spawn("probes", async move { probing.keep_probing().await }).detach();
        connection
    }

    /// Returns the page's origin after the stream at `path` has ended once.
    async fn origin_after_stream(path: &str) -> usize {
        let connection = connect(Arc::default());
        let method = Method { name: String::new(), path: path.to_owned() };
        let following = connection.follow(&method, &|| Value::Null, &|_| {}, &|_| {});
        timeout(Duration::from_millis(150), following).await.unwrap_err();
        connection.current()
    }

    #[tokio::test(start_paused = true)]
    async fn page_stays_after_a_leader_change_but_leaves_after_an_interruption() {
        assert_eq!(origin_after_stream("/healthy").await, NEAR);
        assert_eq!(origin_after_stream("/cut-off").await, FAR);
    }

    #[tokio::test(start_paused = true)]
    async fn page_returns_to_its_own_site_once_that_has_taken_heartbeats_for_a_while() {
        let is_busy = Arc::new(AtomicBool::new(true));
        let connection = connect(is_busy.clone());
        connection.move_to(FAR);
        connection.call("AgentService/Heartbeat", &json!({})).await.unwrap();
        let checks = async {
            sleep(4 * RETURN_WAIT_MIN).await;
            is_busy.store(false, Ordering::Relaxed);
            sleep(RETURN_WAIT_MIN).await;
            assert_eq!(connection.current(), FAR);
            sleep(2 * RETURN_CHECK_INTERVAL).await;
            assert_eq!(connection.current(), NEAR);
        };
        tokio::select! {
            biased;
            never = connection.keep_returning(NEAR) => match never {},
            () = checks => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn page_stays_away_from_a_slow_node_until_that_has_recovered() {
        let is_busy = Arc::new(AtomicBool::new(true));
        let connection = connect(is_busy.clone());
        connection.download("/file").await.unwrap();
        for _ in 0..50 {
            assert_eq!(connection.current(), FAR);
            sleep(Duration::from_secs(1)).await;
        }
        is_busy.store(false, Ordering::Relaxed);
        sleep(AVOID_SLOW).await;
        assert_eq!(connection.current(), NEAR);
    }

    #[tokio::test(start_paused = true)]
    async fn page_fails_over_past_a_node_that_was_silent() {
        let dial = |_: String| ready(Err::<client::BoxIo, _>(io::Error::other("unused")));
        let addresses = ["dead:1", "near:1", "far:1"].map(str::to_owned);
        let random = Random::from_seed(1);
        let page = Connection::new(Arc::new(dial), &addresses, Timing::CONSOLE, random).unwrap();
        page.recover(&Failure::network("no answer"), 0, 0);
        assert_eq!(page.next_origin(2), 1);
        sleep(2 * AVOID_SLOW).await;
        assert_eq!(page.next_origin(2), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn page_gives_up_a_request_when_it_returns_to_the_node_that_served_it() {
        let connection = connect(Arc::new(AtomicBool::new(true)));
        connection.move_to(FAR);
        connection.recover(&Failure::new("QUORUM_LOST", &"no leader"), FAR, 0);
        assert_eq!(connection.current(), NEAR);
        let began = Instant::now();
        connection.download("/file").await.unwrap();
        assert!(began.elapsed() < 2 * SUSPECT_AFTER, "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn page_stays_at_a_node_that_answers_its_other_requests() {
        let connection = connect(Arc::new(AtomicBool::new(true)));
        let quick = async {
            sleep(SUSPECT_AFTER + HEAD_START / 2).await;
            connection.download("/quick").await
        };
        tokio::try_join!(connection.download("/file"), quick).unwrap();
        assert_eq!(connection.current(), NEAR);
    }
}
