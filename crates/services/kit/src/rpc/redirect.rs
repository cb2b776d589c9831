//! The addresses to which the cluster sends a browser, by itself or through a provider.
//!
//! Invariant: [`Redirect`] is the only response with a `Location`, which the lints enforce, and it
//! never names a host. An address that a caller gives must match exactly, because parsers of URLs
//! disagree. No header of the request counts as an address of the cluster.

use std::collections::BTreeSet;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use proto_api::v1::Refusal;

use crate::{ServiceContext, require};

/// A response that leads to another page of the origin that was asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redirect(String);

impl Redirect {
    /// Leads to a path, which may have a query and a fragment. Anything that a browser could read as
    /// another origin leads to the home page instead.
    pub fn to_path(path: &str) -> Self {
        // Browsers drop tabs and line breaks, and read a backslash as a slash.
        let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
        let route = path.split(['?', '#']).next().unwrap_or_default();
        if is_plain && route.starts_with('/') && !route.contains("//") {
            return Self(path.to_owned());
        }
        tracing::warn!("a redirect leads to the home page, because its target is not a plain path");
        Self("/".to_owned())
    }
}

impl IntoResponse for Redirect {
    fn into_response(self) -> Response {
        (StatusCode::SEE_OTHER, [(header::LOCATION, self.0)]).into_response()
    }
}

/// The sign-ins at a provider, each of which returns to a page of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProviderSignIn {
    /// The single sign-on of staff, in the console or the CLI.
    Staff,
    /// The connection of a mailbox.
    Mailbox,
}

impl ProviderSignIn {
    fn may_return_to(self, address: &str, origins: &BTreeSet<String>) -> bool {
        match self {
            // The CLI listens on a loopback port (RFC 8252, section 7.3).
            Self::Staff => {
                let cli = address.strip_suffix("/callback");
                cli.is_some_and(|origin| has_any_port(origin, "http://127.0.0.1"))
                    || address.strip_suffix("/sign-in").is_some_and(|own| origins.contains(own))
            }
            // Providers accept neither plain HTTP nor an IP address, so admins use a forwarded port.
            Self::Mailbox => address.strip_suffix("/settings/start/email").is_some_and(|origin| {
                let loopback = ["http://localhost", "https://localhost", "http://127.0.0.1"];
                origins.contains(origin) || loopback.iter().any(|host| has_any_port(origin, host))
            }),
        }
    }

    fn problem(self) -> &'static str {
        match self {
            Self::Staff => {
                "must be /sign-in at an address of the cluster, or http://127.0.0.1:PORT/callback"
            }
            Self::Mailbox => {
                "must be /settings/start/email at an address of the cluster; open the console at \
                 its public address, or set that with: antiphon cluster address set URL"
            }
        }
    }
}

/// Returns true if `origin` is `scheme_and_host`, alone or with a port.
fn has_any_port(origin: &str, scheme_and_host: &str) -> bool {
    let is_port = |port: &str| !port.starts_with('+') && port.parse::<u16>().is_ok();
    let rest = origin.strip_prefix(scheme_and_host);
    rest.is_some_and(|rest| rest.is_empty() || rest.strip_prefix(':').is_some_and(is_port))
}

impl ServiceContext {
    /// Checks the address to which a caller wants a provider to send the browser back.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` for `field` unless it is the sign-in's own page.
    pub fn check_return_address(
        &self,
        field: &str,
        sign_in: ProviderSignIn,
        address: &str,
    ) -> Result<(), Refusal> {
        let is_own = sign_in.may_return_to(address, &self.addresses().accepted());
        require(is_own, field, sign_in.problem())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_never_leaves_the_origin() {
        let location =
            |path: &str| Redirect::to_path(path).into_response().headers()["location"].clone();
        assert_eq!(location("/help/en/returns?voted#vote"), "/help/en/returns?voted#vote");
        for path in [
            "https://example.org",
            "//example.org",
            "/\\example.org",
            "/\t/example.org",
            "/.//example.org",
            " //example.org",
            "/a\r\nset-cookie: a=b",
            "javascript:alert(1)",
            "",
        ] {
            assert_eq!(location(path), "/", "{path:?}");
        }
    }

    #[test]
    fn provider_returns_only_to_the_page_of_its_sign_in() {
        use ProviderSignIn::{Mailbox, Staff};
        let origins = BTreeSet::from(["https://fra.example.com".to_owned()]);
        for (sign_in, origin, path) in [
            (Staff, "https://fra.example.com", "/sign-in"),
            (Staff, "http://127.0.0.1:7499", "/callback"),
            (Mailbox, "https://fra.example.com", "/settings/start/email"),
            (Mailbox, "http://localhost:7400", "/settings/start/email"),
            (Mailbox, "https://localhost:8443", "/settings/start/email"),
        ] {
            assert!(sign_in.may_return_to(&format!("{origin}{path}"), &origins), "{origin}");
            for address in [
                format!("https://example.org{path}"),
                format!("http://fra.example.com{path}"),
                format!("{origin}.example.org{path}"),
                format!("{origin}@example.org{path}"),
                format!("{origin}\\@example.org{path}"),
                format!("{origin}\t{path}"),
                format!("https://example.org#{origin}{path}"),
                format!("http://127.0.0.1.example.org{path}"),
                format!("http://localhost.example.org:7400{path}"),
                format!("{origin}{path}?next=//example.org"),
                format!("{origin}/files{path}"),
                format!("{origin}/widget"),
                path.to_owned(),
            ] {
                assert!(!sign_in.may_return_to(&address, &origins), "{address}");
            }
        }
    }
}
