//! Outbound gRPC and HTTP connections to services outside the cluster.
//!
//! Connections are opened lazily through the node's network abstraction. With TLS, the server's
//! certificate must be signed by a trusted CA. The trace exporter and the intake hook use
//! these connections.
//!
//! Every connection is opened by an [`address_guard::Guard`], which also decides whether it uses the
//! [`proxy`]. Nodes reach each other without this module, and therefore never through the proxy.
//! [`phone`] judges the numbers that are dialed or texted.

pub mod address_guard;
mod ca_roots;
pub mod http;
pub mod phone;
pub mod proxy;
#[cfg(test)]
mod proxy_test;
mod relay;
pub mod s3;
pub mod signing;
pub mod web_push;

use std::io;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tonic::Status;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Uri};

use crate::Env;
use crate::outbound::address_guard::{AddressPolicy, Guard};
use crate::outbound::proxy::Scheme;

/// Maximum depth to which an error's source chain is followed.
const MAX_SOURCE_DEPTH: usize = 8;

/// The configuration of an external service.
#[derive(Debug, Clone, Copy)]
pub struct ExternalService<'c> {
    /// The configuration key that sets `ca_file`, for error messages.
    pub ca_file_key: &'static str,
    /// The service's URL: `http://host:port` or `https://host:port`.
    pub address: &'c str,
    /// The path of a PEM file with the trusted CA certificates. If empty, the system bundle is
    /// used.
    pub ca_file: &'c str,
    /// The connection timeout.
    pub connect_timeout: Duration,
}

impl ExternalService<'_> {
    /// Returns true if the address requires TLS.
    pub fn is_encrypted(&self) -> bool {
        self.address.starts_with("https://")
    }

    /// Builds a connector for a service whose address is in the node's configuration.
    ///
    /// # Errors
    /// Fails if the address is invalid or the CA certificates cannot be read.
    pub async fn connector(&self, env: &Env) -> io::Result<ServiceConnector> {
        self.guarded_connector(env, AddressPolicy::Any).await
    }

    /// Builds a connector that reaches only the addresses that `policy` allows.
    ///
    /// # Errors
    /// See [`Self::connector`].
    pub async fn guarded_connector(
        &self,
        env: &Env,
        policy: AddressPolicy,
    ) -> io::Result<ServiceConnector> {
        let endpoint = Endpoint::from_shared(self.address.to_owned());
        let endpoint = endpoint.map_err(io::Error::other)?;
        let endpoint = if self.is_encrypted() {
            let host = endpoint.uri().host().unwrap_or_default();
            // An IPv6 address has brackets in a URI but not in a certificate.
            let host = host.trim_matches(['[', ']']).to_owned();
            let roots = ca_roots::read(env, self.ca_file_key, self.ca_file).await?;
            let tls = ClientTlsConfig::new()
                .domain_name(host)
                .ca_certificate(Certificate::from_pem(roots));
            endpoint.tls_config(tls).map_err(io::Error::other)?
        } else {
            endpoint
        };
        Ok(ServiceConnector {
            endpoint: endpoint.connect_timeout(self.connect_timeout),
            guard: Guard::new(env, policy),
            scheme: Scheme::of(self.address),
        })
    }
}

/// Creates connections to one external service.
pub struct ServiceConnector {
    endpoint: Endpoint,
    guard: Guard,
    scheme: Scheme,
}

impl ServiceConnector {
    /// Creates a new channel that connects on first use and reconnects after a failure.
    pub fn connection(&self) -> Channel {
        let guard = self.guard.clone();
        let scheme = self.scheme;
        let connector = tower::service_fn(move |uri: Uri| {
            let guard = guard.clone();
            async move {
                // Configuration validation guarantees that the address includes a port.
                let address = uri.authority().map_or("", |authority| authority.as_str());
                guard.connect(scheme, address).await.map(TokioIo::new)
            }
        });
        self.endpoint.connect_with_connector_lazy(connector)
    }
}

/// Returns the root cause of a failed call, which is the only useful description of a connection
/// error. Falls back to the service's own message.
pub fn root_cause_of(status: &Status) -> String {
    let mut reason = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    for _ in 0..MAX_SOURCE_DEPTH {
        let Some(error) = source else { break };
        reason = error.to_string();
        source = error.source();
    }
    reason
}
