//! Tests for authentication, rate limits and revocation at the gate.

use std::pin::Pin;
use std::time::Duration;

use futures::{StreamExt, stream};
use http_body::Body as _;
use listener::Health;
use parking_lot::Mutex;
use ports::requests::errors::refusal;
use ports::requests::limits::REQUEST_BODY_WAIT;
use proto_api::v1::ErrorReason;
use tokio::time::{Instant, sleep};
use tonic::service::Routes;
use tonic_types::StatusExt;

use super::*;
use crate::edge::fake;
use crate::server::open_access::NeverBehind;

const GET_STATUS: &str = "/antiphon.api.v1.ClusterService/GetStatus";
const AGENT_SESSION: &str = "/antiphon.api.v1.AgentService/AgentSession";
const OK: &str = "OK";

/// Accepts the token `secret` with a result that the test controls.
struct OneToken {
    result: Mutex<Result<Principal, Refusal>>,
    changes: watch::Sender<u64>,
}

impl Authenticator for OneToken {
    fn authenticate(&self, token: &str) -> Result<Principal, Refusal> {
        match token {
            "secret" => self.result.lock().clone(),
            _ => Err(unauthenticated("the token is invalid")),
        }
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}

fn principal(role: Role) -> Principal {
    Principal {
        role: role.into(),
        name: "ada".to_owned(),
        agent: "ada".to_owned(),
        ..Principal::default()
    }
}

struct TestNode {
    edge: Edge,
    deps: Arc<fake::FakeDeps>,
    routes: Routes,
    token: Arc<OneToken>,
}

impl TestNode {
    /// Starts a node that allows bursts of four requests per address and six per user.
    async fn start(principal: Principal) -> Self {
        let (edge, deps) = fake::edge();
        let token = Arc::new(OneToken {
            result: Mutex::new(Ok(principal)),
            changes: watch::Sender::new(0),
        });
        let access = AccessControl {
            memory: platform::MemoryBudget::default(),
            authenticator: token.clone(),
            control_barrier: Arc::new(NeverBehind),
            is_control_behind: watch::channel(false).1,
            rate_limits: RateLimitConfig {
                per_address: 2,
                per_user: 3,
                ..RateLimitConfig::default()
            },
            anonymous: platform::config::AnonymousConfig::default(),
            trusted_proxies: Vec::new(),
            executor: Executor::new("test", tokio::runtime::Handle::current()),
        };
        let (methods, health) = (edge.full_method_table(), Health::new().await);
        let routes = crate::routes(
            &edge,
            &methods,
            &health,
            std::sync::Arc::new(|_, _| Some(false)),
            access,
        );
        Self { edge, deps, routes, token }
    }

    async fn send(&self, path: &str, header: &str, body: AxumBody) -> Response<tonic::body::Body> {
        let mut request = Request::post(path)
            .version(tonic::codegen::http::Version::HTTP_2)
            .header("content-type", "application/grpc")
            .extension(RemoteAddress(([192, 0, 2, 1], 4711).into()));
        if !header.is_empty() {
            request = request.header(AUTHORIZATION, header);
        }
        let mut routes = self.routes.clone();
        routes.call(request.body(body).unwrap()).await.unwrap()
    }

    /// Sends an empty message, and returns the outcome.
    async fn call(&self, path: &str, header: &str) -> String {
        outcome(self.send(path, header, vec![0_u8; 5].into()).await).await
    }
}

/// Returns a request body that stalls in the middle of its first message.
fn stalled() -> AxumBody {
    let start = stream::iter([Ok::<_, Status>(vec![0_u8; 3])]);
    AxumBody::from_stream(start.chain(stream::pending()))
}

/// Reads a response, and returns its error reason, or else its status code.
async fn outcome(response: Response<tonic::body::Body>) -> String {
    let (head, mut body) = response.into_parts();
    let mut status = Status::from_header_map(&head.headers);
    while status.is_none() {
        let frame = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        let frame = frame.await.expect("the response has a status").unwrap();
        status = frame.trailers_ref().and_then(Status::from_header_map);
    }
    let status = status.unwrap();
    let code = format!("{:?}", status.code()).to_uppercase();
    let info = status.get_details_error_info();
    info.map_or(code, |info| info.reason)
}

#[tokio::test(start_paused = true)]
async fn call_needs_a_valid_bearer_token() {
    let node = TestNode::start(principal(Role::Admin)).await;
    for header in ["", "secret", "Basic secret", "Bearer wrong"] {
        assert_eq!(node.call(GET_STATUS, header).await, "UNAUTHENTICATED");
    }
    assert_eq!(node.call(GET_STATUS, "bearer secret").await, OK);
}

#[tokio::test(start_paused = true)]
async fn role_that_the_rule_does_not_name_is_refused() {
    for role in [Role::Unspecified, Role::Customer, Role::Integration] {
        let node = TestNode::start(principal(role)).await;
        let outcome = node.call(GET_STATUS, "Bearer secret").await;
        assert_eq!(outcome, "PERMISSION_DENIED", "{role:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn refusal_for_the_role_is_recorded_unless_the_caller_is_a_customer() {
    for (role, expected) in [
        (Role::Agent, &["user:ada ClusterService.GetStatus"][..]),
        (Role::Integration, &["key:ada ClusterService.GetStatus"][..]),
        (Role::Customer, &[][..]),
    ] {
        let node = TestNode::start(principal(role)).await;
        node.call(GET_STATUS, "Bearer secret").await;
        let audited = node.deps.audited.lock().unwrap();
        let denied =
            audited.iter().filter(|event| event.refusal == Some(ErrorReason::PermissionDenied));
        let facts = denied.map(|event| format!("{} {}", event.principal, event.action));
        assert_eq!(facts.collect::<Vec<_>>(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_authentication_counts_against_the_address_but_not_its_users() {
    let node = TestNode::start(principal(Role::Admin)).await;
    for _ in 0..4 {
        assert_eq!(node.call(GET_STATUS, "Bearer x").await, "UNAUTHENTICATED");
    }
    assert_eq!(node.call(GET_STATUS, "Bearer x").await, "RATE_LIMITED");
    assert_eq!(node.call(GET_STATUS, "Bearer secret").await, OK);
    assert_eq!(node.call("/grpc.health.v1.Health/Check", "").await, OK);
}

#[tokio::test(start_paused = true)]
async fn health_watches_are_bounded_without_making_the_node_look_unhealthy() {
    let node = TestNode::start(principal(Role::Admin)).await;
    let mut watches = Vec::new();
    for _ in 0..node.edge.streams().limit() {
        let watch = node.send(HEALTH_WATCH, "", vec![0_u8; 5].into()).await;
        assert!(Status::from_header_map(watch.headers()).is_none());
        watches.push(watch);
    }
    assert_eq!(node.call(HEALTH_WATCH, "").await, "UNIMPLEMENTED");
    assert_eq!(node.call("/grpc.health.v1.Health/Check", "").await, OK);
}

#[tokio::test(start_paused = true)]
async fn users_are_rate_limited_but_built_in_admins_are_not() {
    for (name, seventh) in [("ada", "RATE_LIMITED"), ("system:recovery", OK)] {
        let admin = Principal { name: name.to_owned(), ..principal(Role::Admin) };
        let node = TestNode::start(admin).await;
        for _ in 0..6 {
            assert_eq!(node.call(GET_STATUS, "Bearer secret").await, OK);
        }
        assert_eq!(node.call(GET_STATUS, "Bearer secret").await, seventh);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_request_body_times_out() {
    let node = TestNode::start(principal(Role::Admin)).await;
    let start = Instant::now();
    let response = node.send(GET_STATUS, "Bearer secret", stalled()).await;
    assert_eq!(outcome(response).await, "REQUEST_TIMEOUT");
    assert_eq!(start.elapsed(), REQUEST_BODY_WAIT);
}

#[tokio::test(start_paused = true)]
async fn revocation_ends_a_stream_that_the_client_does_not_read() {
    let revoked = Err(unauthenticated("the user is disabled"));
    let changed = Ok(principal(Role::Supervisor));
    for (result, expected) in [(revoked, "UNAUTHENTICATED"), (changed, "PERMISSION_DENIED")] {
        let node = TestNode::start(principal(Role::Agent)).await;
        let response = node.send(AGENT_SESSION, "Bearer secret", stalled()).await;
        node.token.changes.send_replace(1);
        // Paused time advances only when every task is idle.
        sleep(Duration::from_millis(1)).await;
        assert_eq!(node.edge.streams().count(), 1, "the token is still valid");
        *node.token.result.lock() = result;
        node.token.changes.send_replace(2);
        sleep(Duration::from_millis(1)).await;
        assert_eq!(node.edge.streams().count(), 0);
        assert_eq!(outcome(response).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn expiry_ends_a_stream() {
    let node = TestNode::start(principal(Role::Agent)).await;
    *node.token.result.lock() =
        Ok(Principal { expires_wall_ms: node.edge.clock().now_ms(), ..principal(Role::Agent) });
    let response = node.send(AGENT_SESSION, "Bearer secret", stalled()).await;
    *node.token.result.lock() = Err(refusal(ErrorReason::TokenExpired, "expired"));
    assert_eq!(outcome(response).await, "TOKEN_EXPIRED");
}

#[tokio::test(start_paused = true)]
async fn token_that_claims_to_be_newer_than_the_node_counts_against_the_address() {
    let node = TestNode::start(principal(Role::Admin)).await;
    *node.token.result.lock() = Err(refusal(ErrorReason::ClusterForming, "behind"));
    for _ in 0..4 {
        assert_eq!(node.call(GET_STATUS, "Bearer secret").await, "CLUSTER_FORMING");
    }
    assert_eq!(node.call(GET_STATUS, "Bearer secret").await, "RATE_LIMITED");
}
