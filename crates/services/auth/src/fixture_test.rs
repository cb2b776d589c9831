//! Runs the service on in-memory stores, for tests.

use std::sync::Arc;

use config::Config;
use platform::memory::ManualClock;
use ports::Authenticator;
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{ErrorReason, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use requests::methods::Dispatch;
use service_kit::testing::{MemoryAuditLog, MemoryStore, admin_call};
use service_kit::{Registry, ServiceContext};

use crate::{AuthDeps, v1};

pub(crate) const PASSWORD: &str = "correct horse";

pub(crate) struct Node {
    pub(crate) context: ServiceContext,
    pub(crate) memory: Arc<MemoryStore>,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) audit: Arc<MemoryAuditLog>,
    pub(crate) authenticator: Arc<dyn Authenticator>,
    registry: Registry,
}

impl Node {
    /// Starts a cluster. Nodes with the same seed share the cluster key and ID, but no records.
    pub(crate) async fn start(seed: u64, dev_credentials: bool) -> Self {
        let clock = Arc::new(ManualClock::default());
        let env = platform::Env {
            clock: clock.clone(),
            ..platform::memory::env(seed)
        };
        let (context, memory) = service_kit::testing::context(env, Config::default());
        let (mut registry, audit) = (Registry::default(), Arc::new(MemoryAuditLog::default()));
        let deps = AuthDeps {
            audit: audit.clone(),
            dev_credentials,
        };
        let authenticator = crate::register(&context, &mut registry, deps)
            .await
            .unwrap();
        Self {
            context,
            memory,
            clock,
            audit,
            authenticator,
            registry,
        }
    }

    /// Calls as an admin, or with `token`. An empty request ID is generated.
    pub(crate) async fn call_as<R: Rpc>(
        &self,
        token: Option<&str>,
        mut request: R,
    ) -> Result<R::Response, Refusal> {
        if let Some(id) = request.request_id_mut().filter(|id| id.is_empty()) {
            *id = self.context.env.random.uuid();
        }
        let mut call: ForwardCall = admin_call(&request);
        if let Some(token) = token {
            call.principal = Some(Box::new(self.authenticator.authenticate(token)?));
        }
        let Dispatch::Local(handlers) = &self.registry.methods.get(R::PATH).unwrap().dispatch
        else {
            panic!("the method is not local");
        };
        decode_response(handlers.call(&call).await)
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
