//! Checks the settings that name an external server, before they are stored.
//!
//! Each such setting has a field `allow_private_host`, which selects the address policy of its
//! connections. The policy applies again whenever a connection is made.
//!
//! Invariant: only an admin can choose the private host that a setting reaches.

use platform::outbound::address_guard::{AddressError, AddressPolicy, Guard, parse_url};
use ports::requests::errors::{RefusalExt as _, field_invalid, permission_denied};
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::{ServiceContext, principal};

/// Checks that the caller may store a setting with this value of `allow_private_host`.
/// `is_unchanged` is true if the stored setting has the same allowance, address and credentials.
///
/// # Errors
/// Returns `PERMISSION_DENIED` if a caller who is not an admin adds or redirects an allowance.
pub fn authorize_private_host(
    call: &ForwardCall,
    allow_private_host: bool,
    is_unchanged: bool,
) -> Result<(), Refusal> {
    if !allow_private_host || is_unchanged || principal(call)?.role() == Role::Admin {
        return Ok(());
    }
    Err(permission_denied(
        "only an admin can allow a private host or change the connection to one; an API key cannot",
    ))
}

/// Returns `FIELD_INVALID` for a refused address. Its `cause` tells a form to offer the allowance.
pub fn address_refusal(field: &str, error: AddressError) -> Refusal {
    match error {
        AddressError::Private => field_invalid(field, error).with("cause", "privateHost"),
        _ => field_invalid(field, error),
    }
}

impl ServiceContext {
    /// Returns the network for a setting with this value of `allow_private_host`.
    pub fn guard(&self, allow_private_host: bool) -> Guard {
        Guard::new(&self.env, AddressPolicy::of(allow_private_host))
    }

    /// Checks the current addresses of a host. A name without any passes, because only the nodes of
    /// another site may be able to resolve it.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` for `field` if none of the addresses is allowed.
    pub async fn check_host(
        &self,
        field: &str,
        host: &str,
        allow_private_host: bool,
    ) -> Result<(), Refusal> {
        match self.guard(allow_private_host).check_host(host).await {
            Ok(()) | Err(AddressError::Unresolved | AddressError::UnresolvedBehindProxy) => Ok(()),
            Err(error) => Err(address_refusal(field, error)),
        }
    }

    /// Checks the form of a URL, and then its host as [`Self::check_host`] does.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` for `field`.
    pub async fn check_url(
        &self,
        field: &str,
        url: &str,
        allow_private_host: bool,
    ) -> Result<(), Refusal> {
        let url = parse_url(url).map_err(|error| address_refusal(field, error))?;
        self.check_host(field, url.host_str().unwrap_or_default(), allow_private_host).await
    }
}
