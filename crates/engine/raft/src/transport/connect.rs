//! Opens one channel to one peer and performs the handshake.
//!
//! A connection is returned only after the peer has responded to `Hello` with the expected cluster
//! and node IDs. The `link` module decides when to connect and reconnect.

use std::io;

use grpc::raft::v1::raft_service_client::RaftServiceClient;
use hyper_util::rt::TokioIo;
use platform::{BoxConn, ConnPurpose};
use proto_internal::raft::v1 as pb;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint, Uri};

use super::{KEEPALIVE_INTERVAL, PeerChannel, RECEIVE_BYTES_MAX, STREAM_WINDOW_BYTES, Transport};
use crate::recovery::rollback_guard::AdmittedPeer;
use crate::transport::dial::{PeerDialer, PeerPath};

/// Maximum number of queued outbound frames. Senders wait when the queue is full.
const OUT_FRAMES_MAX: usize = 256;

/// An error connecting to a peer.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("no address is known for node {0}")]
    NoAddress(u64),
    #[error("cannot reach node {node} at {address}: {reason}")]
    Unreachable { node: u64, address: String, reason: String },
    #[error("node {node} at {address} refused the connection: {reason}: {detail}")]
    Refused { node: u64, address: String, reason: &'static str, detail: String },
    #[error("expected node {node} at {address}, but found node {answered} of cluster {cluster}")]
    OtherNode { node: u64, address: String, answered: u64, cluster: String },
    #[error("cannot use the connection to node {node} at {address}: {reason}")]
    NotAdmitted { node: u64, address: String, reason: &'static str },
}

/// An open stream to a peer that has completed the handshake.
pub(crate) struct PeerStream {
    pub(crate) out: mpsc::Sender<pb::ExchangeRequest>,
    pub(crate) incoming: Streaming<pb::ExchangeResponse>,
    pub(crate) admitted: AdmittedPeer,
}

/// Dials `peer` and performs the `Hello` handshake.
pub(crate) async fn open(
    transport: &Transport,
    peer: u64,
    path: PeerPath,
    kind: PeerChannel,
) -> Result<PeerStream, ConnectError> {
    let address = transport.directory.address(peer).ok_or(ConnectError::NoAddress(peer))?;
    let unreachable =
        |reason: String| ConnectError::Unreachable { node: peer, address: address.clone(), reason };
    let within = transport.profile().dial_deadline();
    let dialer = PeerDialer {
        env: transport.env.clone(),
        directory: transport.directory.clone(),
        purpose: ConnPurpose::Consensus,
    };
    let dialed = dialer.dial(peer, path, within).await;
    let conn = dialed.map_err(|error| unreachable(error.to_string()))?;

    // The handshake has its own timeout, so it gets the full time even if dialing succeeded late.
    let response = handshake(transport, peer, kind, &address, conn);
    match tokio::time::timeout(within, response).await {
        Ok(result) => result,
        Err(_) => {
            Err(unreachable(format!("no handshake response within {} ms", within.as_millis())))
        }
    }
}

async fn handshake(
    transport: &Transport,
    peer: u64,
    kind: PeerChannel,
    address: &str,
    conn: BoxConn,
) -> Result<PeerStream, ConnectError> {
    let unreachable = |reason: String| ConnectError::Unreachable {
        node: peer,
        address: address.to_owned(),
        reason,
    };
    let channel =
        http2_over(&endpoint(kind), conn).await.map_err(|error| unreachable(root_cause(&error)))?;
    let mut client = RaftServiceClient::new(channel)
        .max_decoding_message_size(RECEIVE_BYTES_MAX)
        .max_encoding_message_size(RECEIVE_BYTES_MAX);
    let (out, frames) = mpsc::channel(OUT_FRAMES_MAX);
    out.try_send(hello(transport, peer, kind)).map_err(|error| unreachable(error.to_string()))?;
    let answered = client.exchange(ReceiverStream::new(frames)).await;
    let mut incoming = answered.map_err(|status| unreachable(status.to_string()))?.into_inner();
    let first = incoming.message().await.map_err(|status| unreachable(status.to_string()))?;
    let admitted = check_welcome(transport, peer, address, first)?;
    Ok(PeerStream { out, incoming, admitted })
}

fn hello(transport: &Transport, peer: u64, kind: PeerChannel) -> pb::ExchangeRequest {
    let identity = &transport.identity;
    pb::ExchangeRequest {
        call: 0,
        group: 0,
        log_position: 0,
        body: Some(pb::exchange_request::Body::Hello(pb::Hello {
            cluster_id: identity.cluster_id.clone(),
            from_node: identity.node_id,
            to_node: peer,
            channel: kind.to_wire().into(),
            attestation: Some(transport.guard.attest(peer)),
        })),
    }
}

fn check_welcome(
    transport: &Transport,
    peer: u64,
    address: &str,
    first: Option<pb::ExchangeResponse>,
) -> Result<AdmittedPeer, ConnectError> {
    use pb::exchange_response::Body;
    match first.and_then(|response| response.body) {
        Some(Body::Welcome(welcome))
            if welcome.node_id == peer && welcome.cluster_id == transport.identity.cluster_id =>
        {
            let remote = welcome.attestation.unwrap_or_default();
            let admitted = transport.guard.admit(peer, &remote);
            admitted.map_err(|reason| ConnectError::NotAdmitted {
                node: peer,
                address: address.to_owned(),
                reason,
            })
        }
        Some(Body::Welcome(welcome)) => Err(ConnectError::OtherNode {
            node: peer,
            address: address.to_owned(),
            answered: welcome.node_id,
            cluster: welcome.cluster_id,
        }),
        Some(Body::Refused(refused)) => {
            if refused.reason() == pb::RefusedReason::Removed {
                transport.directory.own_removal.cancel();
            }
            Err(ConnectError::Refused {
                node: peer,
                address: address.to_owned(),
                reason: refused.reason().as_str_name(),
                detail: refused.detail,
            })
        }
        _ => Err(ConnectError::Unreachable {
            node: peer,
            address: address.to_owned(),
            reason: "the peer did not identify itself".to_owned(),
        }),
    }
}

/// Returns the HTTP/2 settings for a peer channel.
pub(crate) fn endpoint(kind: PeerChannel) -> Endpoint {
    Endpoint::from_static("http://peer")
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(kind.keepalive_timeout())
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES)
}

/// Starts HTTP/2 on an existing connection. The returned channel does not reconnect, so it is
/// unusable after the connection closes.
///
/// # Errors
/// Fails if the connection breaks before HTTP/2 is established.
pub async fn http2_over(
    endpoint: &Endpoint,
    conn: BoxConn,
) -> Result<Channel, tonic::transport::Error> {
    let mut conn = Some(TokioIo::new(conn));
    let connector = tower::service_fn(move |_: Uri| {
        let conn = conn.take();
        async move { conn.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)) }
    });
    endpoint.connect_with_connector(connector).await
}

/// Returns the message of the innermost error, because tonic's own message is only "transport
/// error".
pub fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
