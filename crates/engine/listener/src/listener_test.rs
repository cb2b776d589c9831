//! Tests for the listener's limits, timeouts and drain.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cluster::forward::link;
use http::uri::PathAndQuery;
use platform::{BoxConn, ConnPurpose, Env, ResourceUsage, memory};
use ports::requests::metrics::RpcMetrics;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::service::Routes;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_prost::ProstCodec;
use tonic_types::StatusExt;

use super::{ListenerLimits, ListenerRole, Port, RuntimeLimits, Server, ServiceSet};

async fn server(env: &Env, bounds: ListenerLimits) -> (Server, SocketAddr) {
    let (_, health) = tonic_health::server::health_reporter();
    server_of(env, bounds, Routes::new(health), None).await
}

async fn server_of(
    env: &Env,
    bounds: ListenerLimits,
    routes: Routes,
    metrics: Option<Arc<RpcMetrics>>,
) -> (Server, SocketAddr) {
    let listener = env.network.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = listener.local_addr().unwrap();
    let callers = ListenerRole::Clients(ServiceSet { routes, metrics, executor: env.edge.clone() });
    let server = Server::start(listener, callers, bounds, &env.random);
    (server, address)
}

fn runtime_limits(connections: usize) -> RuntimeLimits {
    RuntimeLimits { connections, max_age: Some(Duration::from_secs(60)) }
}

fn bounds() -> ListenerLimits {
    ListenerLimits { connections: 2, ..ListenerLimits::api(2, Duration::from_secs(60)) }
}

async fn is_closed(connection: &mut BoxConn) -> bool {
    let mut rest = Vec::new();
    connection.read_to_end(&mut rest).await.is_err() || rest.is_empty()
}

#[tokio::test(start_paused = true)]
async fn idle_connection_is_closed_after_the_handshake_timeout() {
    let env = memory::env(1);
    let (_server, address) = server(&env, bounds()).await;
    let mut silent = env.network.dial(&address.to_string()).await.unwrap();
    let start = Instant::now();
    assert!(is_closed(&mut silent).await);
    assert_eq!(start.elapsed(), Duration::from_secs(5));
}

#[tokio::test(start_paused = true)]
async fn incomplete_first_headers_time_out() {
    let env = memory::env(1);
    let (_server, address) = server(&env, bounds()).await;
    let mut slow = env.network.dial(&address.to_string()).await.unwrap();
    slow.write_all(b"GET / HTTP/1.1\r\nhost: example.com\r\n").await.unwrap();
    let start = Instant::now();
    assert!(is_closed(&mut slow).await);
    assert_eq!(start.elapsed(), Duration::from_secs(5));
}

#[tokio::test(start_paused = true)]
async fn proxy_can_reuse_an_http_1_connection_after_a_minute() {
    let env = memory::env(1);
    let (_server, address) = server(&env, ListenerLimits::api(2, Duration::from_secs(3_600))).await;
    let mut proxy = env.network.dial(&address.to_string()).await.unwrap();
    let request = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n";
    proxy.write_all(request).await.unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    proxy.write_all(request).await.unwrap();
    let start = Instant::now();
    let mut answers = String::new();
    proxy.read_to_string(&mut answers).await.unwrap();
    assert_eq!(answers.matches("HTTP/1.1 ").count(), 2, "{answers}");
    assert_eq!(start.elapsed(), Duration::from_secs(75));
}

#[tokio::test(start_paused = true)]
async fn connection_over_the_limit_is_closed_immediately() {
    let env = memory::env(1);
    let (_server, address) = server(&env, bounds()).await;
    let _first = env.network.dial(&address.to_string()).await.unwrap();
    let _second = env.network.dial(&address.to_string()).await.unwrap();
    let start = Instant::now();
    let mut third = env.network.dial(&address.to_string()).await.unwrap();
    assert!(is_closed(&mut third).await);
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn connection_limit_can_change_at_runtime() {
    let env = memory::env(1);
    let (server, address) = server(&env, bounds()).await;
    let dial = || async { env.network.dial(&address.to_string()).await.unwrap() };
    let _first = dial().await;
    let mut second = dial().await;
    while server.open_connections() < 2 {
        tokio::task::yield_now().await;
    }
    server.set_limits(runtime_limits(1));
    let mut third = dial().await;
    assert!(is_closed(&mut third).await);
    // Connections that are already open are not affected.
    second.write_all(b"PRI * HTTP/2.0\r\n").await.unwrap();
    assert_eq!(server.open_connections(), 2);
    server.set_limits(runtime_limits(3));
    let mut fourth = dial().await;
    let start = Instant::now();
    assert!(is_closed(&mut fourth).await);
    assert_eq!(
        start.elapsed(),
        Duration::from_secs(5),
        "the connection should be accepted and then time out"
    );
}

#[tokio::test(start_paused = true)]
async fn incomplete_request_times_out() {
    let env = memory::env(1);
    let (_server, address) = server(&env, bounds()).await;
    let mut slow = env.network.dial(&address.to_string()).await.unwrap();
    let head = "POST /grpc.health.v1.Health/Check HTTP/1.1\r\nhost: x\r\n\
                content-type: application/grpc\r\ncontent-length: 100\r\n\r\n";
    slow.write_all(head.as_bytes()).await.unwrap();
    slow.write_all(&[0, 0, 0]).await.unwrap();
    let start = Instant::now();
    let mut answer = Vec::new();
    slow.read_to_end(&mut answer).await.unwrap();
    assert_eq!(start.elapsed(), ports::requests::limits::SERVER_CALL_WAIT);
    let answer = String::from_utf8_lossy(&answer).into_owned();
    assert!(answer.contains("grpc-status"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn call_over_the_connection_limit_is_refused_with_a_reason_and_retry_hint() {
    let env = memory::env(1);
    let bounds = ListenerLimits { calls: 1, ..bounds() };
    let (_server, address) = server(&env, bounds).await;
    let channel = link::connect(env.network.clone(), address.to_string(), None).await;
    let channel = channel.unwrap();
    // This call never sends its request message.
    let mut slow = Grpc::new(channel.clone());
    slow.ready().await.unwrap();
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
    let codec = ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
    let request = tonic::Request::new(futures::stream::pending());
    let slow = slow.client_streaming(request, path, codec);
    let mut other = HealthClient::new(channel);
    let check = other.check(HealthCheckRequest::default());
    let refused = tokio::select! {
        biased;
        _ = slow => panic!("the call without a request should stay pending"),
        refused = check => refused.unwrap_err(),
    };
    let details = refused.get_error_details();
    let info = details.error_info().expect("the refusal should have a reason");
    assert_eq!(info.reason, "RESOURCE_EXHAUSTED");
    assert_eq!(info.metadata["limit"], "1");
    assert!(details.retry_info().is_some());
}

#[tokio::test(start_paused = true)]
async fn drain_ends_at_its_deadline_despite_an_open_connection() {
    let env = memory::env(1);
    let (server, address) = server(&env, bounds()).await;
    let mut lasting = env.network.dial(&address.to_string()).await.unwrap();
    lasting.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    lasting.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    let mut settings = [0_u8; 9];
    lasting.read_exact(&mut settings).await.unwrap();
    let start = Instant::now();
    server.drain(start + Duration::from_secs(2)).await;
    assert!(start.elapsed() <= Duration::from_secs(2));
    assert!(
        env.network.dial(&address.to_string()).await.is_err(),
        "new connections should be refused"
    );
}

#[tokio::test(start_paused = true)]
async fn http_1_is_distinguished_from_http_2() {
    let env = memory::env(1);
    let (_server, address) = server(&env, bounds()).await;
    let mut plain = env.network.dial(&address.to_string()).await.unwrap();
    plain.write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    plain.read_to_end(&mut answer).await.unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 "), "{}", String::from_utf8_lossy(&answer));
}

/// Returns a service that never responds, and its RPC metrics.
fn silent() -> (Routes, Arc<RpcMetrics>) {
    let metrics = Arc::new(RpcMetrics::new([&proto_api::v1::SCHEMA]));
    let never = tower::service_fn(|_: http::Request<_>| {
        std::future::pending::<Result<http::Response<tonic::body::Body>, Infallible>>()
    });
    let counted = ports::requests::metrics::counted(metrics.clone(), never);
    let router = Routes::default().into_axum_router();
    (Routes::from(router.fallback_service(counted)), metrics)
}

/// Returns the number of `Send` calls for each status code.
fn send_counts(metrics: &RpcMetrics) -> Vec<(&'static str, u64)> {
    let send = metrics.methods().find(|known| known.method == "Send");
    send.unwrap().completed().collect()
}

const SEND: &[u8] = b"POST /antiphon.api.v1.ConversationService/Send HTTP/1.1\r\nhost: x\r\n\
    content-type: application/grpc\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

#[tokio::test(start_paused = true)]
async fn timed_out_call_is_counted_with_the_status_sent_to_the_client() {
    let env = memory::env(1);
    let (routes, metrics) = silent();
    let (_server, address) = server_of(&env, bounds(), routes, Some(metrics.clone())).await;
    let mut caller = env.network.dial(&address.to_string()).await.unwrap();
    caller.write_all(SEND).await.unwrap();
    let start = Instant::now();
    let mut answer = Vec::new();
    caller.read_to_end(&mut answer).await.unwrap();
    assert_eq!(start.elapsed(), ports::requests::limits::SERVER_CALL_WAIT);
    let answer = String::from_utf8_lossy(&answer).into_owned();
    // The status is UNKNOWN because the call may have been executed.
    assert!(answer.contains("grpc-status: 2"), "{answer}");
    assert_eq!(send_counts(&metrics), [("UNKNOWN", 1)]);
    // A call whose client disconnects is counted as canceled instead.
    let mut leaving = env.network.dial(&address.to_string()).await.unwrap();
    leaving.write_all(SEND).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    drop(leaving);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(send_counts(&metrics), [("CANCELLED", 1), ("UNKNOWN", 1)]);
}

#[tokio::test(start_paused = true)]
async fn call_over_the_connection_limit_is_counted_as_refused() {
    let env = memory::env(1);
    let (routes, metrics) = silent();
    let none = ListenerLimits { calls: 0, ..bounds() };
    let (_server, address) = server_of(&env, none, routes, Some(metrics.clone())).await;
    let mut caller = env.network.dial(&address.to_string()).await.unwrap();
    caller.write_all(SEND).await.unwrap();
    let mut answer = Vec::new();
    caller.read_to_end(&mut answer).await.unwrap();
    let answer = String::from_utf8_lossy(&answer).into_owned();
    assert!(answer.contains("grpc-status: 8"), "{answer}");
    assert_eq!(send_counts(&metrics), [("RESOURCE_EXHAUSTED", 1)]);
}

#[tokio::test(start_paused = true)]
async fn webhook_that_is_refused_or_times_out_is_not_acknowledged() {
    for (calls, reason) in [(0, "RESOURCE_EXHAUSTED"), (1, "OUTCOME_UNKNOWN")] {
        let env = memory::env(1);
        let limits = ListenerLimits { calls, ..bounds() };
        let (_server, address) = server_of(&env, limits, silent().0, None).await;
        let mut caller = env.network.dial(&address.to_string()).await.unwrap();
        let request = "POST /channels/sms HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\
                       content-type: application/json\r\ncontent-length: 0\r\n\r\n";
        caller.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        caller.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
        assert!(answer.contains("content-type: application/json"), "{answer}");
        assert!(answer.contains(&format!(r#""reason":"{reason}""#)), "{answer}");
    }
}

/// Connects and makes one call. Returns the client, or `None` if the call failed.
async fn call(
    env: &Env,
    address: SocketAddr,
    purpose: Option<ConnPurpose>,
) -> Option<HealthClient<tonic::transport::Channel>> {
    let channel = link::connect(env.network.clone(), address.to_string(), purpose).await;
    let mut client = HealthClient::new(channel.ok()?);
    client.check(HealthCheckRequest::default()).await.ok()?;
    Some(client)
}

/// Opens `count` connections that send nothing.
async fn idle_connections(env: &Env, address: SocketAddr, count: usize) -> Vec<BoxConn> {
    let mut idle = Vec::new();
    for _ in 0..count {
        idle.push(env.network.dial(&address.to_string()).await.unwrap());
    }
    idle
}

#[tokio::test(start_paused = true)]
async fn unused_client_connection_makes_room_but_a_used_one_does_not() {
    let env = memory::env(1);
    let (_server, address) = server(&env, bounds()).await;
    let _used = call(&env, address, None).await.unwrap();
    let _idle = idle_connections(&env, address, 1).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let _second = call(&env, address, None).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(call(&env, address, None).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn no_number_of_admin_connections_locks_out_a_health_check() {
    let env = memory::env(1);
    let limits = ListenerLimits::admin();
    let (server, address) = server(&env, limits.clone()).await;
    let _idle = idle_connections(&env, address, 2 * limits.connections).await;
    let mut used = Vec::new();
    for _ in 0..2 * limits.connections {
        used.push(call(&env, address, None).await.unwrap());
    }
    assert_eq!(server.open_connections(), limits.connections);
}

async fn peer_server(env: &Env) -> (Server, SocketAddr) {
    let listening = env.network.listen("127.0.0.1:0".parse().unwrap());
    let listener = listening.await.unwrap();
    let address = listener.local_addr().unwrap();
    let services = ServiceSet {
        routes: Routes::new(tonic_health::server::health_reporter().1),
        metrics: None,
        executor: env.edge.clone(),
    };
    let callers = ListenerRole::Nodes { consensus: services.clone(), forwarding: services };
    (Server::start(listener, callers, ListenerLimits::peers(), &env.random), address)
}

#[tokio::test(start_paused = true)]
async fn peer_whose_answer_to_a_ping_waits_behind_data_stays_connected() {
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    const WINDOW_UPDATE: &[u8] = &[0, 0, 4, 8, 0, 0, 0, 0, 0, 0, 0, 0, 1];
    for (purpose, open_after_silence) in [(ConnPurpose::Consensus, 1), (ConnPurpose::Forwarding, 0)]
    {
        let env = memory::env(1);
        let (server, address) = peer_server(&env).await;
        let mut peer = purpose.dial(&*env.network, &address.to_string()).await.unwrap();
        peer.write_all(PREFACE_AND_SETTINGS).await.unwrap();
        for _ in 0..30 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(server.open_connections(), 1, "{purpose:?}");
            peer.write_all(WINDOW_UPDATE).await.unwrap();
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(server.open_connections(), open_after_silence, "{purpose:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_connections_do_not_lock_out_a_peer() {
    let env = memory::env(1);
    let (_server, address) = peer_server(&env).await;
    let _idle = idle_connections(&env, address, 600).await;
    let purpose = Some(ConnPurpose::Forwarding);
    assert!(call(&env, address, purpose).await.is_some());
}

/// A process whose open file limit can change.
struct OpenFileLimit(AtomicU64);

impl ResourceUsage for OpenFileLimit {
    fn cpu_seconds(&self) -> Option<f64> {
        None
    }

    fn resident_bytes(&self) -> Option<u64> {
        None
    }

    fn memory_max_bytes(&self) -> Option<u64> {
        None
    }

    fn open_files(&self) -> Option<u64> {
        None
    }

    fn open_files_max(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed))
    }
}

#[tokio::test(start_paused = true)]
async fn clients_stay_within_their_share_of_the_current_open_file_limit() {
    let env = memory::env(1);
    let usage = Arc::new(OpenFileLimit(AtomicU64::new(256)));
    let limits = ListenerLimits::api(4_096, Duration::from_secs(60));
    let limits = limits.within_open_file_limit(Port::Api, usage.clone());
    let (server, address) = server(&env, limits).await;
    let _idle = idle_connections(&env, address, 100).await;
    assert!(call(&env, address, None).await.is_none());
    assert_eq!(server.open_connections(), 64);
    usage.0.store(1_024, Ordering::Relaxed);
    assert!(call(&env, address, None).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn upload_outlasts_the_timeout_of_a_call() {
    use ports::requests::limits::{FILE_TRANSFER_WAIT, SERVER_CALL_WAIT};
    let env = memory::env(1);
    let (_server, address) = server_of(&env, bounds(), silent().0, None).await;
    let mut caller = env.network.dial(&address.to_string()).await.unwrap();
    let head =
        b"PUT /files/x HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    caller.write_all(head).await.unwrap();
    let start = Instant::now();
    caller.read_to_end(&mut Vec::new()).await.unwrap();
    assert_eq!(start.elapsed(), FILE_TRANSFER_WAIT + SERVER_CALL_WAIT);
}
