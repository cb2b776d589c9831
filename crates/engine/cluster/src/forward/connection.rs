//! Opens one forwarding connection to a peer, on a given path, and runs it until it closes.
//!
//! It carries no traffic until both sides have identified themselves. See `link` for the choice of
//! the path, `conn` for multiplexing and `serve` for the server side.

use std::sync::Arc;
use std::time::Duration;

use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use platform::{AbortOnDrop, BoxConn, TimerClock};
use proto_internal::raft::v1::{
    ForwardHello, ForwardRequest, ForwardResponse, forward_request, forward_response,
};
use raft::{PeerDialer, PeerPath, root_cause};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::conn::ForwardConn;
use super::flow_control::WINDOW;
use super::heartbeat::{PADDING, send_heartbeats};
use super::link::{FRAME_BYTES_MAX, LinkIdentity, endpoint};

/// Capacity of the connection's send queue, in frames. Senders wait when it is full.
const OUT_FRAMES_MAX: usize = 4_096;
/// Timeout for each of dialing, the TLS handshake and the exchange of hellos. Each takes one round
/// trip of up to 250 ms, or another after packet loss.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a connection that was replaced checks whether its last call has ended.
const RETIRE_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// An open connection and the task that runs it. Dropping it closes the connection.
pub(super) struct Connection {
    pub(super) conn: Arc<ForwardConn>,
    closed: CancellationToken,
    _task: AbortOnDrop<()>,
}

impl Connection {
    /// Connects to `peer`, or returns the reason why that failed.
    pub(super) async fn open(
        dialer: &PeerDialer,
        identity: &LinkIdentity,
        peer: u64,
        path: PeerPath,
    ) -> Result<Self, String> {
        let stream = dialer.dial(peer, path, STEP_TIMEOUT).await;
        let stream = stream.map_err(|error| error.to_string())?;
        let greeted = timeout(STEP_TIMEOUT, handshake(stream, identity, peer, path)).await;
        let (conn, incoming) = greeted.map_err(|_| "the handshake timed out")??;

        let closed = CancellationToken::new();
        let running = run(conn.clone(), incoming, dialer.env.timer_clock.clone(), peer);
        let closing = closed.clone().drop_guard();
        let task = dialer.env.edge.spawn("forward link", async move {
            running.await;
            drop(closing);
        });
        Ok(Self { conn, closed, _task: task.abort_on_drop() })
    }

    /// Waits until the connection has failed or the peer has closed it.
    pub(super) async fn closed(&self) {
        self.closed.cancelled().await;
    }

    /// Closes a connection that gets no new calls, once those in flight have ended. Each has a
    /// deadline. Its streams end, and their clients reopen them.
    pub(super) async fn retire(self) {
        let finishing = async {
            // A caller may have just taken the connection, so the first check waits too.
            loop {
                sleep(RETIRE_POLL_INTERVAL).await;
                if !self.conn.has_calls() {
                    return;
                }
            }
        };
        self.closed.run_until_cancelled(finishing).await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.conn.fail_all();
    }
}

async fn handshake(
    stream: BoxConn,
    identity: &LinkIdentity,
    peer: u64,
    path: PeerPath,
) -> Result<(Arc<ForwardConn>, Streaming<ForwardResponse>), String> {
    let began = Instant::now();
    let stream = listener::fail_on_silence(stream);
    let settings = endpoint().keep_alive_timeout(listener::PEER_PING_TIMEOUT);
    let channel = raft::http2_over(&settings, stream).await.map_err(|error| root_cause(&error))?;
    let mut client = ForwardServiceClient::new(channel)
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX);

    let (out, frames) = mpsc::channel(OUT_FRAMES_MAX);
    out.try_send(hello(identity, peer)).map_err(|error| error.to_string())?;
    let answered = client.forward(ReceiverStream::new(frames)).await;
    let mut incoming = answered.map_err(|status| status.message().to_owned())?.into_inner();
    let first = incoming.message().await.map_err(|status| status.message().to_owned())?;

    let Some(forward_response::Frame::Hello(hello)) = first.and_then(|response| response.frame)
    else {
        return Err("the peer did not send a handshake".to_owned());
    };
    if hello.from_node != peer || hello.cluster_id != identity.cluster_id {
        return Err(format!(
            "the peer identified itself as node {} of cluster {}",
            hello.from_node, hello.cluster_id
        ));
    }
    let window = hello.window.ok_or("the peer's handshake has no flow-control window")?;

    // A node that was away must refuse retired tokens before it can forward a call.
    identity.keyring.retire_before(hello.oldest_accepted_key);
    Ok((ForwardConn::new(out, window, path, began.elapsed()), incoming))
}

fn hello(identity: &LinkIdentity, peer: u64) -> ForwardRequest {
    let hello = ForwardHello {
        cluster_id: identity.cluster_id.clone(),
        from_node: identity.node_id,
        to_node: peer,
        window: Some(WINDOW),
        oldest_accepted_key: identity.keyring.oldest_accepted(),
        padding: PADDING,
    };
    ForwardRequest { call: 0, frame: Some(forward_request::Frame::Hello(hello)) }
}

/// Dispatches the connection's responses until it closes.
async fn run(
    conn: Arc<ForwardConn>,
    incoming: Streaming<ForwardResponse>,
    clock: TimerClock,
    peer: u64,
) {
    let frame = |heartbeat| ForwardRequest {
        call: 0,
        frame: Some(forward_request::Frame::Heartbeat(heartbeat)),
    };
    tokio::select! {
        biased;
        () = conn.close_requested.notified() => {}
        received = receive(&conn, incoming) => {
            if let Err(status) = received {
                let reason = root_cause(&status);
                tracing::info!(peer, reason, "forwarding connection to a peer broke");
            }
        }
        () = conn.send_events() => {}
        () = send_heartbeats(&conn.out, &clock, frame) => {}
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
