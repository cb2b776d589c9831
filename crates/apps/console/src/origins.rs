//! The browser origins that may call the API, and those from which the pages load media.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::Console;

impl Console {
    /// Like [`Self::allows_origin`], but returns `None` instead of refusing an origin while the node
    /// has no control state, which holds the cluster's addresses.
    pub fn check_origin(&self, origin: &str, host: &str) -> Option<bool> {
        let has_state = (self.node.control)().member_nodes().next().is_some();
        let is_allowed = self.allows_origin(origin, host);
        (is_allowed || has_state).then_some(is_allowed)
    }

    /// Returns true if a page from `origin` may call the API with a request that is sent to `host`.
    pub fn allows_origin(&self, origin: &str, host: &str) -> bool {
        let is_same_origin = platform::config::is_origin(origin)
            && origin.split_once("://").is_some_and(|(_, own)| own.eq_ignore_ascii_case(host));
        // With DNS rebinding, any page can be same-origin. That gains it nothing unless the node
        // accepts well-known credentials.
        if is_same_origin && (!self.node.dev_credentials || is_loopback(host)) {
            return true;
        }
        let is_listed = |listed: &[String]| listed.iter().any(|allowed| allowed == origin);
        let is_configured = is_listed(&self.context.config.borrow().cors.allowed_origins);
        is_configured || with_aliases(self.context.addresses().accepted()).contains(origin)
    }

    /// Returns the origins of the cluster's own pages.
    pub(crate) fn own_origins(&self) -> BTreeSet<String> {
        with_aliases(self.context.addresses().reachable())
    }
}

fn with_aliases(origins: BTreeSet<String>) -> BTreeSet<String> {
    origins.into_iter().flat_map(|url| loopback_alias(&url).into_iter().chain([url])).collect()
}

/// Splits `host` or `host:port` into the host and the rest.
fn split_port(authority: &str) -> (&str, &str) {
    let colon = authority.rfind(':').filter(|_| !authority.ends_with(']'));
    authority.split_at(colon.unwrap_or(authority.len()))
}

fn is_loopback(authority: &str) -> bool {
    let host = split_port(authority).0;
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

/// Returns `origin` with `localhost` in place of `127.0.0.1`, or the reverse.
fn loopback_alias(origin: &str) -> Option<String> {
    let (scheme, authority) = origin.split_once("://")?;
    match split_port(authority) {
        ("localhost", port) => Some(format!("{scheme}://127.0.0.1{port}")),
        ("127.0.0.1", port) => Some(format!("{scheme}://localhost{port}")),
        _ => None,
    }
}
