//! Finds out what listens at an address, to explain why a connection to it does not work.
//!
//! A service is identified only by what it sends. A port that is closed or silent, or that drops
//! the connection, stays unidentified, because a node that is starting behind a proxy looks the
//! same. The probes change nothing on the other side.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cluster::forward::link;
use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use platform::Network;
use proto_api::v1::GetStatusRequest;
use proto_internal::raft::v1::JoinRequest;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tonic_types::StatusExt as _;

use crate::bootstrap::join::{WRONG_CLUSTER, anonymous, reason, send_join};

/// Timeout for each probe. It allows for a few round trips between continents.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of bytes to read from an unknown service.
const REPLY_BYTES_MAX: u64 = 1_024;
/// The first byte of the alert with which a TLS server rejects plain text.
const TLS_ALERT: u8 = 21;

/// The service that listens on a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortKind {
    /// A node's `listen.peer` port.
    Peer,
    /// A node's `listen.api` port.
    Api,
    /// A node's `listen.admin` port.
    Admin,
    /// A server that is not an Antiphon node.
    Foreign,
}

impl PortKind {
    /// Returns the reason why a node cannot join through `address`, which is a port of this kind.
    #[must_use]
    pub fn join_problem(&self, address: &str) -> Option<String> {
        match self {
            Self::Peer => None,
            _ => Some(format!("{address} is {self}")),
        }
    }
}

impl fmt::Display for PortKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Peer => "a node's peer port (listen.peer)",
            Self::Api => "a node's client port (listen.api)",
            Self::Admin => "a node's admin port (listen.admin)",
            Self::Foreign => "a server that is not an Antiphon node",
        })
    }
}

/// Returns the service at `address`, or `None` if nothing there identifies itself. Takes at most 6
/// seconds, and stops at the first probe that times out.
pub async fn identify_port(network: &Arc<dyn Network>, address: &str) -> Option<PortKind> {
    let as_peer = timeout(PROBE_TIMEOUT, probe_as_peer(network, address));
    if let Some(kind) = as_peer.await.ok()? {
        return Some(kind);
    }
    let as_client = timeout(PROBE_TIMEOUT, probe_as_client(network, address));
    if let Some(kind) = as_client.await.ok()? {
        return Some(kind);
    }
    probe_with_http(network, address).await
}

/// Sends a join request for a cluster that does not exist, which every node refuses immediately.
async fn probe_as_peer(network: &Arc<dyn Network>, address: &str) -> Option<PortKind> {
    let request = JoinRequest { cluster_id: "probe".to_owned(), ..JoinRequest::default() };
    let network = anonymous(network).ok()?;
    let refusal = send_join(&network, address, request).await.err()?;
    (reason(&refusal) == WRONG_CLUSTER).then_some(PortKind::Peer)
}

async fn probe_as_client(network: &Arc<dyn Network>, address: &str) -> Option<PortKind> {
    let channel = link::connect(Arc::clone(network), address.to_owned(), None).await;
    let mut client = ClusterServiceClient::new(channel.ok()?);
    // A node refuses the call, which has no credential, with one of its own error reasons.
    let refusal = client.get_status(GetStatusRequest::default()).await.err()?;
    refusal.get_details_error_info().map(|_| PortKind::Api)
}

/// Requests `/` over HTTP/1. A peer port closes the connection without sending anything.
async fn probe_with_http(network: &Arc<dyn Network>, address: &str) -> Option<PortKind> {
    let request = format!("GET / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let mut reply = Vec::new();
    let exchange = async {
        let mut conn = network.dial(address).await?;
        conn.write_all(request.as_bytes()).await?;
        conn.flush().await?;
        conn.take(REPLY_BYTES_MAX).read_to_end(&mut reply).await
    };
    // Whatever arrived before an error or the timeout still identifies the service.
    drop(timeout(PROBE_TIMEOUT, exchange).await);
    // The port may be a node's API port with TLS, which cannot be verified without the CA.
    if reply.first() == Some(&TLS_ALERT) {
        return None;
    }
    let reply = String::from_utf8_lossy(&reply);
    // A proxy reports a server error while the node behind it is not running yet.
    if reply.is_empty() || reply.starts_with("HTTP/1.1 5") {
        return None;
    }
    // The admin port's response to an unknown path lists its endpoints.
    Some(if reply.contains("/metrics, /healthz") { PortKind::Admin } else { PortKind::Foreign })
}
