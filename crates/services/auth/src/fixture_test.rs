//! Runs the service on in-memory stores, for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use channels::testing::Neighbors;
use kit::Registry;
use kit::testing::MemoryAuditLog;
use parking_lot::Mutex;
use platform::config::Config;
use ports::Authenticator;
use ports::requests::methods::Handlers;
use proto_api::rpc::{Audit, Rpc, decode_response};
use proto_api::v1::{
    ApplyRoutingConfigRequest, ApplyRoutingConfigResponse, ErrorReason, GetRoutingConfigRequest,
    GetRoutingConfigResponse, Refusal, Role, ValidationError,
};
use service_testkit::{TestNode, deref_to_node, root_as};

use crate::sign_in::throttle;
use crate::{Auth, AuthDeps, password, v1};

pub(crate) const PASSWORD: &str = "correct horse";

pub(crate) struct Node {
    node: TestNode,
    pub(crate) lower: Neighbors,
    pub(crate) audit: Arc<MemoryAuditLog>,
    pub(crate) authenticator: Arc<dyn Authenticator>,
    pub(crate) is_leaving: Arc<AtomicBool>,
    pub(crate) routing: Routing,
    /// The address from which calls come.
    pub(crate) address: Mutex<String>,
}

deref_to_node!(Node);

/// The active routing configuration. At first, there is none.
type Routing = Arc<Mutex<GetRoutingConfigResponse>>;

fn declare_routing(handlers: &mut Handlers<Routing>) {
    handlers.add::<GetRoutingConfigRequest>(|routing, _, _| {
        Box::pin(std::future::ready(Ok(routing.lock().clone())))
    });
    handlers.add::<ApplyRoutingConfigRequest>(|routing, request, _| {
        let mut response = ApplyRoutingConfigResponse::default();
        match codec::routing_toml::parse(&request.toml) {
            Ok(_) => {
                let version = request.expected_version + 1;
                *routing.lock() = GetRoutingConfigResponse { version, toml: request.toml.clone() };
            }
            Err(errors) => {
                let message = errors[0].to_string();
                response.errors.push(ValidationError { message, ..Default::default() });
            }
        }
        Box::pin(std::future::ready(Ok(response)))
    });
}

impl Node {
    /// Starts a cluster. Nodes with the same seed share the cluster key and ID, but no records.
    pub(crate) async fn start(seed: u64, dev_credentials: bool) -> Self {
        Self::with_config(seed, dev_credentials, Config::default()).await
    }

    pub(crate) async fn with_config(seed: u64, dev_credentials: bool, config: Config) -> Self {
        let mut node = TestNode::new(platform::memory::env(seed), config);
        let audit = Arc::new(MemoryAuditLog::default());
        let routing = Routing::default();
        let is_leaving = Arc::new(AtomicBool::new(false));
        node.serve_engine(&[declare_routing], routing.clone());
        let lower = Neighbors::start(&node.context, &mut node.registry, &node.memory);
        let flag = is_leaving.clone();
        let deps = AuthDeps {
            audit: audit.clone(),
            customers: lower.customers.clone(),
            channels: lower.channels.clone(),
            is_staying: Arc::new(move || !flag.load(Ordering::Relaxed)),
            has_format_11: Arc::new(|| true),
            dev_credentials,
        };
        let authenticator = crate::register(&node.context, &mut node.registry, deps).await.unwrap();
        Self { node, lower, audit, authenticator, is_leaving, routing, address: Mutex::default() }
    }

    /// Returns the dependencies of a node outside dev mode.
    pub(crate) fn deps(&self) -> AuthDeps {
        AuthDeps {
            audit: self.audit.clone(),
            customers: self.lower.customers.clone(),
            channels: self.lower.channels.clone(),
            is_staying: Arc::new(|| true),
            has_format_11: Arc::new(|| true),
            dev_credentials: false,
        }
    }

    /// Restarts the service, which then shares only the records with its earlier self, as another
    /// node does.
    pub(crate) async fn restart(&mut self) {
        let deps = self.deps();
        self.node.registry = Registry::default();
        self.authenticator =
            crate::register(&self.node.context, &mut self.node.registry, deps).await.unwrap();
    }

    /// Returns another instance of the service on the same records, for tests of its functions.
    pub(crate) fn auth(&self) -> Auth {
        Auth {
            context: self.context.clone(),
            deps: self.deps(),
            hasher: password::Hasher::new(&self.context.env),
            throttle: throttle::SignInThrottle::new(0),
            provider: None,
            changes: tokio::sync::watch::Sender::new(0),
            logouts: crate::visitors::logout::Logouts::new(),
        }
    }

    /// Calls as an admin, or with `token`. An empty request ID is generated.
    pub(crate) async fn call_as<R: Rpc>(
        &self,
        token: Option<&str>,
        request: R,
    ) -> Result<R::Response, Refusal> {
        let caller = match token {
            Some(token) => self.authenticator.authenticate(token)?,
            None => root_as(Role::Admin),
        };
        let mut call = self.build_call(caller, request);
        call.client_address = self.address.lock().clone();
        let result = self.dispatch(&call).await;
        if result.is_ok() {
            self.assert_audited_as_declared(R::PATH);
        }
        decode_response(result)
    }

    /// Checks that an RPC that has succeeded is in the audit log, if it leaves that to its handler.
    fn assert_audited_as_declared(&self, path: &str) {
        let by_handler = Audit::Recorded(proto_api::v1::AuditMode::Handler);
        if v1::SCHEMA.rpcs.iter().any(|rpc| rpc.path == path && rpc.audit == by_handler) {
            let action = ports::AuditEvent::action_of(path);
            let events = self.audit.0.lock();
            let mut successes = events.iter().filter(|event| event.refusal.is_none());
            assert!(successes.any(|event| event.action == action), "{action} is not audited");
        }
    }

    pub(crate) async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, Refusal> {
        self.call_as(None, request).await
    }

    pub(crate) async fn add_user(&self, name: &str, role: Role) {
        let request = v1::AddUserRequest {
            name: name.into(),
            role: role.into(),
            password: PASSWORD.into(),
            ..Default::default()
        };
        self.call(request).await.unwrap();
    }

    pub(crate) async fn sign_in(
        &self,
        name: &str,
        password: &str,
        code: &str,
    ) -> Result<String, Refusal> {
        let request = v1::SignInRequest {
            name: name.into(),
            password: password.into(),
            totp_code: code.into(),
        };
        self.call(request).await.map(|session| session.token)
    }

    /// Returns why a token is refused, or `None` if it is accepted.
    pub(crate) fn refusal(&self, token: &str) -> Option<ErrorReason> {
        reason(self.authenticator.authenticate(token))
    }
}

pub(crate) fn reason<T>(result: Result<T, Refusal>) -> Option<ErrorReason> {
    result.err().map(|refused| refused.reason())
}
