//! Maintains a persistent forwarding connection from this node's edge to one peer.
//!
//! The link reconnects with jittered backoff until it is dropped or the node stops. It carries no
//! traffic until both sides have identified themselves in the handshake.
//!
//! See `conn` for multiplexing and `serve` for the server side.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use hyper_util::rt::TokioIo;
use platform::{BoxConn, ConnPurpose, Env, Network};
use proto_internal::raft::v1::{
    ForwardHello, ForwardRequest, ForwardResponse, ForwardWindow, forward_request, forward_response,
};
use raft::{Directory, root_cause};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Status, Streaming};

use super::conn::ForwardConn;
use super::flow_control::WINDOW;
use super::relay::RelayState;

/// Capacity of the connection's send queue, in frames. Senders wait when it is full.
const OUT_FRAMES_MAX: usize = 4_096;
/// Maximum frame size: the largest API response, and room for its envelope.
pub const FRAME_BYTES_MAX: usize = requests::limits::SEND_BYTES_MAX + 1024 * 1024;
/// HTTP/2 flow-control window of a connection, sized for a busy edge at a round-trip time of 250
/// ms.
pub(super) const WINDOW_BYTES: u32 = 4 * 1024 * 1024;
// A ping or its answer can wait behind a full window.
const _: () = {
    let drain_time = raft::transfer_time(listener::PEER_WINDOW_BYTES as usize);
    assert!(WINDOW_BYTES <= listener::PEER_WINDOW_BYTES);
    assert!(drain_time.as_millis() <= listener::PEER_PING_TIMEOUT.as_millis());
};
/// Interval between the empty frames of [`send_heartbeats`].
const HEARTBEAT_INTERVAL: Duration =
    Duration::from_millis(ports::KEEPALIVE_INTERVAL.as_millis() as u64 / 2);
/// Timeout for each of dialing, the TLS handshake and the exchange of hellos. Each takes one round
/// trip of up to 250 ms, or another after packet loss.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Initial reconnect backoff, measured from the start of the failed attempt.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// Maximum reconnect backoff. It is short so that a restarted peer is found quickly.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// The identity that this node presents in the handshake.
#[derive(Debug, Clone)]
pub struct LinkIdentity {
    /// The ID of this node's cluster. Nodes of other clusters refuse the connection.
    pub cluster_id: String,
    /// The ID of this node.
    pub node_id: u64,
    /// The cluster keys. The handshake tells which of them are retired.
    pub keyring: keyring::Keyring,
}

/// Handle to the task that keeps one peer connected.
pub(super) struct PeerLink {
    state: watch::Receiver<Option<Arc<ForwardConn>>>,
    /// The third node through which to relay traffic while the peer is disconnected.
    pub(super) relay: Arc<RelayState>,
    started: Instant,
    has_connected: Arc<AtomicBool>,
}

impl PeerLink {
    pub(super) fn start(
        env: &Env,
        identity: LinkIdentity,
        directory: Directory,
        peer: u64,
        stop: CancellationToken,
    ) -> Self {
        let (state_tx, state) = watch::channel(None);
        let relay = Arc::<RelayState>::default();
        let has_connected = Arc::<AtomicBool>::default();
        let task = LinkTask {
            env: env.clone(),
            identity,
            directory,
            peer,
            state_tx,
            relay: relay.clone(),
            has_connected: has_connected.clone(),
        };
        let keep = async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                // The link and all of its subscribers were dropped.
                () = task.state_tx.closed() => {}
                () = task.maintain() => {}
            }
            if let Some(conn) = task.state_tx.send_replace(None) {
                conn.fail_all();
            }
        };
        env.edge.spawn("forward link", keep).detach();
        Self { state, relay, started: Instant::now(), has_connected }
    }

    /// Returns true if the link is younger than `within` and has never been connected.
    pub(super) fn awaits_first_contact(&self, within: Duration) -> bool {
        self.started.elapsed() < within && !self.has_connected.load(Ordering::Acquire)
    }

    /// Returns the open connection, if there is one.
    pub(super) fn conn(&self) -> Option<Arc<ForwardConn>> {
        self.state.borrow().clone().filter(|conn| !conn.is_closed())
    }

    /// Returns the open connection, waiting for one until `deadline`.
    pub(super) async fn wait_for_conn(&self, deadline: Instant) -> Option<Arc<ForwardConn>> {
        if let Some(conn) = self.conn() {
            return Some(conn);
        }
        let mut state = self.state();
        let up = state.wait_for(|conn| conn.as_ref().is_some_and(|conn| !conn.is_closed()));
        let found = timeout_at(deadline, up).await.ok()?.ok()?;
        found.clone()
    }

    /// Subscribes to changes of the connection state.
    pub(super) fn state(&self) -> watch::Receiver<Option<Arc<ForwardConn>>> {
        self.state.clone()
    }
}

struct LinkTask {
    env: Env,
    identity: LinkIdentity,
    directory: Directory,
    peer: u64,
    state_tx: watch::Sender<Option<Arc<ForwardConn>>>,
    relay: Arc<RelayState>,
    has_connected: Arc<AtomicBool>,
}

struct EstablishedConn {
    out: mpsc::Sender<ForwardRequest>,
    incoming: Streaming<ForwardResponse>,
    /// The peer's receive window for each stream.
    window: ForwardWindow,
}

impl LinkTask {
    async fn maintain(&self) {
        let mut backoff = BACKOFF_MIN;
        let mut failures = raft::FailureLog::default();
        loop {
            let began = Instant::now();
            match self.open().await {
                Ok(opened) => {
                    backoff = BACKOFF_MIN;
                    failures.connected();
                    self.serve(opened).await;
                }
                Err(reason) if failures.should_report(&reason) => {
                    let peer = self.peer;
                    tracing::warn!(peer, reason, "forwarding connection to a peer is down");
                }
                Err(_) => {}
            }
            // Measure from the start of the attempt. A timeout has already taken longer than the
            // backoff, and the peer may be back at any moment.
            sleep_until(began + self.env.random.jitter(backoff, 0.5)).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    async fn open(&self) -> Result<EstablishedConn, String> {
        let address = self.directory.address(self.peer).ok_or("the peer's address is unknown")?;
        let dialing =
            ConnPurpose::Forwarding.dial_with_retry(&*self.env.network, &address, DIAL_TIMEOUT);
        let conn = dialing.await.map_err(|error| error.to_string())?;
        // Each step has a fresh timeout. A busy peer delays every one of them, and starting over
        // would only add to its work.
        let securing = platform::secure_dialed(&*self.env.network, conn, Some(self.peer));
        let secured = timeout(DIAL_TIMEOUT, securing).await;
        let secured = secured.map_err(|_| "the TLS handshake timed out")?;
        let conn = secured.map_err(|error| error.to_string())?;
        let handshake_result = timeout(DIAL_TIMEOUT, self.handshake(conn)).await;
        handshake_result.unwrap_or_else(|_| Err("the handshake timed out".to_owned()))
    }

    async fn handshake(&self, conn: BoxConn) -> Result<EstablishedConn, String> {
        let conn = listener::fail_on_silence(conn);
        let settings = endpoint().keep_alive_timeout(listener::PEER_PING_TIMEOUT);
        let channel =
            raft::http2_over(&settings, conn).await.map_err(|error| root_cause(&error))?;
        let mut client = ForwardServiceClient::new(channel)
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX);
        let (out, frames) = mpsc::channel(OUT_FRAMES_MAX);
        out.try_send(self.hello()).map_err(|error| error.to_string())?;
        let answered = client.forward(ReceiverStream::new(frames)).await;
        let mut incoming = answered.map_err(|status| status.message().to_owned())?.into_inner();
        let first = incoming.message().await.map_err(|status| status.message().to_owned())?;
        match first.and_then(|response| response.frame) {
            Some(forward_response::Frame::Hello(hello))
                if hello.from_node == self.peer && hello.cluster_id == self.identity.cluster_id =>
            {
                let window = hello.window;
                let window = window.ok_or("the peer's handshake has no flow-control window")?;
                // A node that was away must refuse retired tokens before it can forward a call.
                self.identity.keyring.retire_before(hello.oldest_accepted_key);
                Ok(EstablishedConn { out, incoming, window })
            }
            Some(forward_response::Frame::Hello(hello)) => Err(format!(
                "the peer identified itself as node {} of cluster {}",
                hello.from_node, hello.cluster_id
            )),
            _ => Err("the peer did not send a handshake".to_owned()),
        }
    }

    fn hello(&self) -> ForwardRequest {
        let hello = ForwardHello {
            cluster_id: self.identity.cluster_id.clone(),
            from_node: self.identity.node_id,
            to_node: self.peer,
            window: Some(WINDOW),
            oldest_accepted_key: self.identity.keyring.oldest_accepted(),
        };
        ForwardRequest { call: 0, frame: Some(forward_request::Frame::Hello(hello)) }
    }

    /// Publishes the connection and dispatches its responses until it closes.
    async fn serve(&self, opened: EstablishedConn) {
        let conn = ForwardConn::new(opened.out, opened.window);
        self.state_tx.send_replace(Some(Arc::clone(&conn)));
        self.has_connected.store(true, Ordering::Release);
        self.relay.forget();
        tokio::select! {
            biased;
            () = conn.close_requested.notified() => {}
            received = receive(&conn, opened.incoming) => {
                if let Err(status) = received {
                    let reason = root_cause(&status);
                    tracing::info!(peer = self.peer, reason, "forwarding connection to a peer broke");
                }
            }
            () = conn.send_events() => {}
            () = send_heartbeats(&conn.out, &self.env.timer_clock) => {}
        }
        self.state_tx.send_replace(None);
        conn.fail_all();
    }
}

async fn receive(
    conn: &ForwardConn,
    mut incoming: Streaming<ForwardResponse>,
) -> Result<(), Status> {
    while let Some(response) = incoming.message().await? {
        conn.deliver(response);
    }
    Ok(())
}

/// Sends empty frames until the connection closes, so that the peer has no need to ping this node.
///
/// A peer sends a keepalive ping when it receives no data. If it is sending a large frame over a
/// slow link, the ping waits behind that frame, and this node would seem silent.
pub(super) async fn send_heartbeats<Frame: Default>(
    out: &mpsc::Sender<Frame>,
    clock: &platform::TimerClock,
) {
    loop {
        clock.wait_for_poll(HEARTBEAT_INTERVAL).await;
        if out.send(Frame::default()).await.is_err() {
            return;
        }
    }
}

/// Returns the HTTP/2 settings for forwarding connections.
fn endpoint() -> Endpoint {
    Endpoint::from_static("http://peer")
        .http2_keep_alive_interval(ports::KEEPALIVE_INTERVAL)
        .keep_alive_timeout(ports::KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
}

/// Opens a dedicated HTTP/2 connection to another node's request forwarding services, which run on
/// its `edge` executor, apart from Raft traffic.
pub async fn channel(
    network: Arc<dyn Network>,
    address: String,
) -> Result<Channel, tonic::transport::Error> {
    connect(network, address, Some(ConnPurpose::Forwarding)).await
}

/// Opens an HTTP/2 connection. Node-to-node connections send a preamble with their `purpose`, and
/// client connections pass `None`.
pub async fn connect(
    network: Arc<dyn Network>,
    address: String,
    purpose: Option<ConnPurpose>,
) -> Result<Channel, tonic::transport::Error> {
    endpoint()
        .connect_with_connector(tower::service_fn(move |_: Uri| {
            let network = Arc::clone(&network);
            let address = address.clone();
            async move {
                let dialed = match purpose {
                    Some(purpose) => {
                        let conn = purpose.dial(&*network, &address).await?;
                        platform::secure_dialed(&*network, conn, None).await
                    }
                    None => network.dial(&address).await,
                };
                dialed.map(TokioIo::new)
            }
        }))
        .await
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::SocketAddr;

    use platform::memory::MemoryNetwork;
    use platform::{Listener, PeerIdentity, PeerSecurity};
    use tokio::time::sleep;

    use super::*;
    use crate::forwarder_test::ForwardFixture;

    /// How long a busy peer takes for the TLS handshake, and again for its hello.
    const BUSY_DELAY: Duration = Duration::from_millis(1_300);

    /// A network on which every peer is busy.
    #[derive(Clone)]
    struct BusyPeers(Env);

    #[async_trait::async_trait]
    impl Network for BusyPeers {
        async fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
            self.0.network.listen(addr).await
        }

        async fn dial(&self, addr: &str) -> io::Result<BoxConn> {
            let mut peer = self.0.network.dial(addr).await?;
            let (near, mut far) = tokio::io::duplex(64 * 1024);
            let carrying = async move {
                sleep(2 * BUSY_DELAY).await;
                tokio::io::copy_bidirectional(&mut far, &mut peer).await
            };
            self.0.edge.spawn("busy peer", carrying).detach();
            Ok(Box::new(near))
        }

        fn peer_security(&self) -> Option<Arc<dyn PeerSecurity>> {
            Some(Arc::new(self.clone()))
        }
    }

    #[async_trait::async_trait]
    impl PeerSecurity for BusyPeers {
        async fn connect(&self, conn: BoxConn, _: Option<u64>) -> io::Result<BoxConn> {
            sleep(BUSY_DELAY).await;
            Ok(conn)
        }

        async fn accept(&self, _: BoxConn) -> io::Result<(BoxConn, PeerIdentity)> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn link_connects_to_a_peer_that_is_slow_at_every_step() {
        let mut fixture = ForwardFixture::new();
        fixture.node(2, "c", None).await;
        fixture.env.network = Arc::new(BusyPeers(fixture.env.clone()));
        let forwarder = fixture.node(1, "c", None).await;
        forwarder.set_peers(&[2]);
        assert!(forwarder.node_status(2, 3 * BUSY_DELAY).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn node_does_not_dial_itself() {
        let mut fixture = ForwardFixture::new();
        let forwarder = fixture.node(1, "c", None).await;
        assert!(forwarder.node_status(1, Duration::from_secs(1)).await.is_none());
        assert!(!forwarder.shared.links.lock().contains_key(&1));
    }

    #[tokio::test(start_paused = true)]
    async fn first_contact_is_awaited_until_it_happens_or_is_overdue() {
        let within = Duration::from_secs(5);
        let mut fixture = ForwardFixture::new();
        let forwarder = fixture.node(1, "c", None).await;
        fixture.node(2, "c", None).await;
        forwarder.set_peers(&[2, 3]);
        assert!(forwarder.node_status(2, Duration::from_secs(1)).await.is_some());
        assert!(!forwarder.awaits_first_contact(2, within));
        assert!(forwarder.awaits_first_contact(3, within));
        sleep(within).await;
        assert!(!forwarder.awaits_first_contact(3, within));
    }

    #[tokio::test(start_paused = true)]
    async fn link_reconnects_soon_after_a_partition_heals() {
        let mut fixture = ForwardFixture::new();
        let network = MemoryNetwork::default();
        fixture.env.network = Arc::new(network.clone());
        let forwarder = fixture.node(1, "c", None).await;
        fixture.node(2, "c", None).await;
        for partition_ms in [300, 1_900, 2_100, 61_000] {
            network.partition();
            forwarder.set_peers(&[2]);
            tokio::time::sleep(Duration::from_millis(partition_ms)).await;
            assert!(!forwarder.is_connected(2));
            network.heal();
            let soon = Duration::from_millis(260);
            let status = forwarder.node_status(2, soon).await;
            assert!(status.is_some(), "after {partition_ms} ms");
            forwarder.set_peers(&[]);
        }
    }
}
