//! The auth service.

use std::io;
use std::sync::Arc;

use service_kit::{Registry, ServiceContext};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.auth.v1.rs"));
}

/// The admin token that only `antiphon dev` accepts, and the password of its sample users.
pub const DEV_TOKEN: &str = "dev";

/// What the service needs besides its context.
pub struct AuthDeps {
    /// Records sign-ins.
    pub audit: Arc<dyn ports::AuditLog>,
    /// True to accept [`DEV_TOKEN`] and create the sample users. No configuration key sets this.
    pub dev_credentials: bool,
}

/// Adds the service to a node, and returns the verifier for its tokens.
pub async fn register(
    _context: &ServiceContext,
    _registry: &mut Registry,
    _deps: AuthDeps,
) -> io::Result<Arc<dyn ports::Authenticator>> {
    todo!()
}

/// Creates an admin token from the cluster key alone, for an operator with access to a node's disk.
/// Every node accepts it until `expires_wall_ms`, even before the cluster has formed.
pub fn recovery_token(
    _keyring: &keyring::Keyring,
    _cluster_id: &str,
    _expires_wall_ms: u64,
) -> String {
    todo!()
}
