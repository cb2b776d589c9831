//! Keeps a node whose control replica is out of date from honoring access that has ended.
//!
//! - A node that knows that it is behind refuses staff and API keys, except for the status.
//! - Every write of theirs runs within a [`Reauthorization`], which guards the control group's log.
//! - The few writes that this does not cover begin with a barrier. See [`EarlyBarrier`].

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ports::requests::errors::control_behind;
use ports::requests::limits::UNARY_DEADLINE;
use ports::{Reauthorization, Scope};
use proto_api::rpc::{Rpc as _, RpcInfo};
use proto_api::v1::{
    EndDrillRequest, GetStatusRequest, Principal, Refusal, ReloadConfigRequest, Role,
    SetLogLevelRequest, VerifyCellRequest,
};

use super::{AccessControl, denial};

/// The services with writes that act on a node or sign a token, and store nothing.
const OPERATOR_SERVICES: [&str; 2] =
    ["/antiphon.api.v1.ClusterService/", "/antiphon.keys.v1.KeyService/"];
/// Those of their writes that help with an outage, and that neither destroy nor grant anything.
const HARMLESS_WRITES: [&str; 4] = [
    EndDrillRequest::PATH,
    ReloadConfigRequest::PATH,
    SetLogLevelRequest::PATH,
    VerifyCellRequest::PATH,
];
const USER_SERVICE: &str = "/antiphon.auth.v1.UserService/";
/// How long an operator's call waits for the control leader before it proceeds without a barrier.
const LEADER_WAIT: Duration = Duration::from_secs(2);

impl AccessControl {
    /// Refuses staff and API keys while this node knows that it may have missed their removal.
    pub(super) fn require_current(&self, path: &str, principal: &Principal) -> Result<(), Refusal> {
        // The status is how an operator finds out what is wrong with this node.
        let is_exempt = principal.role() == Role::Customer || path == GetStatusRequest::PATH;
        if is_exempt || !*self.is_control_behind.borrow() { Ok(()) } else { Err(control_behind()) }
    }
}

/// Whether a write waits for a barrier of the control group before its handler starts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlyBarrier {
    None,
    /// For an operator who has to repair a cluster whose control group has no leader.
    IfLeaderAnswers,
    /// A node that is cut off cannot know whom the cluster has removed.
    Required,
}

impl EarlyBarrier {
    fn of(rpc: &RpcInfo, writer: Option<&Writer>) -> Self {
        // These handlers judge a credential in the request, such as an admin's link, by the replica.
        if rpc.public && rpc.path.starts_with(USER_SERVICE) {
            return Self::Required;
        }
        if !OPERATOR_SERVICES.iter().any(|service| rpc.path.starts_with(service)) {
            return Self::None;
        }

        // A built-in admin has no account to lose.
        let is_built_in = writer.is_some_and(|writer| writer.principal.is_built_in());
        if is_built_in || HARMLESS_WRITES.contains(&rpc.path) {
            Self::IfLeaderAnswers
        } else {
            Self::Required
        }
    }
}

/// A unary write that the gate has admitted by the local replica.
pub(super) struct AdmittedWrite {
    pub(super) rpc: &'static RpcInfo,
    /// The caller, unless the RPC is public.
    pub(super) writer: Option<Writer>,
}

/// The staff user or the API key that makes a write.
pub(super) struct Writer {
    pub(super) token: String,
    pub(super) address: Option<IpAddr>,
    pub(super) principal: Principal,
}

impl Writer {
    /// Checks that the handler acts with the rights that the caller has now.
    fn check(&self, rpc: &RpcInfo, access: &AccessControl) -> Result<(), Refusal> {
        let current = access.authenticator.authenticate_from(&self.token, self.address)?;
        if !rpc.allows(&current) {
            return Err(denial(rpc, &current));
        }
        // The client's next attempt starts with the new rights.
        if has_same_rights(&self.principal, current) { Ok(()) } else { Err(control_behind()) }
    }
}

/// Returns true if two results of authenticating one token permit the same.
pub(super) fn has_same_rights(earlier: &Principal, current: Principal) -> bool {
    let current = Principal {
        display_name: earlier.display_name.clone(),
        expires_wall_ms: earlier.expires_wall_ms,
        credential_generation: earlier.credential_generation,
        ..current
    };
    current == *earlier
}

impl AdmittedWrite {
    /// Runs `handling`, which must not have started yet.
    ///
    /// # Errors
    /// Fails without running it if an [`EarlyBarrier`] does, or shows that the caller has lost access.
    pub(super) async fn run<F: Future>(
        self,
        access: Arc<AccessControl>,
        handling: F,
    ) -> Result<F::Output, Refusal> {
        // The handler's reads share the early barrier.
        Scope::background("authorization").run(self.run_in_scope(access, handling)).await
    }

    async fn run_in_scope<F: Future>(
        self,
        access: Arc<AccessControl>,
        handling: F,
    ) -> Result<F::Output, Refusal> {
        let Self { rpc, writer } = self;
        let barrier = EarlyBarrier::of(rpc, writer.as_ref());
        let control = &access.control_barrier;
        let is_current = match barrier {
            EarlyBarrier::None => true,
            EarlyBarrier::IfLeaderAnswers => {
                control.apply_control_barrier(LEADER_WAIT).await.unwrap_or(true)
            }
            EarlyBarrier::Required => control.apply_control_barrier(UNARY_DEADLINE).await?,
        };
        if !is_current {
            return Err(control_behind());
        }

        let Some(writer) = writer else {
            return Ok(handling.await);
        };
        let check = move || writer.check(rpc, &access);
        if barrier != EarlyBarrier::None {
            check()?;
        }
        Ok(Reauthorization::run(Box::new(check), handling).await)
    }
}
