//! Relays calls and streams through a third node when the direct link to a leader is down.
//!
//! A relay is used only after a probe through it has succeeded, so a dead leader does not cost
//! calls an extra round trip. A request is relayed at most once, and it is refused only if it was
//! definitely not executed.
//!
//! Leader discovery is in `route`, and retries are in the parent module.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use platform::Throttle;
use ports::{CallResult, OpenedStream};
use proto_api::rpc::decode_response;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    ForwardCall, ForwardStreamRequest, NodeStatusRequest, NodeStatusResponse,
};
use requests::errors;
use tokio::time::{Instant, timeout, timeout_at};

use super::conn::ForwardConn;
use super::link::PeerLink;
use super::route::Route;
use super::{Forwarder, OPEN_DEADLINE, RETRY_DELAY, as_answer, call_timeout, is_retryable, millis};

/// Interval between searches for a third node that can reach a disconnected peer, while calls are
/// waiting for that peer.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for testing whether a third node can reach a peer: twice the time of two 250 ms round
/// trips.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Tracks which third node, if any, can relay traffic to one disconnected peer.
#[derive(Default)]
pub(super) struct RelayState {
    /// The node through which the peer responded to a probe.
    via: Mutex<Option<u64>>,
    probe_throttle: Throttle,
}

impl RelayState {
    /// Forgets the relay because it failed or is no longer needed.
    pub(super) fn forget(&self) {
        *self.via.lock() = None;
    }
}

/// A direct or relayed path to a peer.
pub(super) struct PeerPath {
    pub(super) conn: Arc<ForwardConn>,
    /// The target peer's node ID if `conn` leads to a relay, or 0 if the path is direct.
    pub(super) onward_to: u64,
    link: Arc<PeerLink>,
}

impl PeerPath {
    /// Inspects and returns a result that arrived over this path. If the relay may have lost its
    /// connection to the peer, it is forgotten and must be probed again before its next use.
    pub(super) fn observe<T>(&self, answer: Result<T, Refusal>) -> Result<T, Refusal> {
        // Only the peer itself returns a leader hint.
        let is_lost =
            |refusal: &Refusal| is_retryable(refusal) && errors::leader_of(refusal).is_none();
        if self.onward_to != 0 && answer.as_ref().is_err_and(is_lost) {
            self.link.relay.forget();
        }
        answer
    }

    /// Wraps a stream that was opened over this path.
    ///
    /// A relayed stream ends when the direct link recovers, so that its client reopens it. While a
    /// stream is relayed, the leader treats the relay as the client's edge and would not notice a
    /// failure of this node.
    pub(super) fn wrap_stream(&self, opened: OpenedStream) -> OpenedStream {
        if self.onward_to == 0 {
            return opened;
        }
        let mut state = self.link.state();
        let link_restored = async move { drop(state.wait_for(Option::is_some).await) };
        OpenedStream::new(move |requests| Box::pin(opened.join(requests).take_until(link_restored)))
    }
}

impl Forwarder {
    /// Returns a path to a peer that may be the leader of `group`. Waits briefly for a pending
    /// connection, but not past `deadline`. If there is no path, fails with `NOT_LEADER` so that
    /// the next attempt tries another member.
    pub(super) async fn path_to(
        &self,
        group: u32,
        peer: u64,
        deadline: Instant,
    ) -> Result<PeerPath, Refusal> {
        let link = self.link(peer);
        let direct = link.conn().map(|conn| (conn, 0));
        let mut found = direct.or_else(|| Some((self.relay_conn(&link)?, peer)));
        if found.is_none() {
            if link.relay.probe_throttle.is_due(PROBE_INTERVAL) {
                let probing = self.clone().probe_relays(peer, link.relay.clone());
                self.shared.env.edge.spawn("detour", probing).detach();
            }
            let connecting = self.wait_for_conn(peer, deadline.min(Instant::now() + RETRY_DELAY));
            found = connecting.await.map(|conn| (conn, 0));
        }
        let Some((conn, onward_to)) = found else {
            self.shared.routes.mark_failed(group, peer);
            return Err(errors::not_leader(None));
        };
        Ok(PeerPath { conn, onward_to, link })
    }

    /// Returns true if the leader of `group` is currently reached through a relay.
    pub fn is_relayed(&self, group: u32) -> bool {
        let Route::Peer(leader) = self.shared.routes.find(group) else {
            return false;
        };
        let link = self.shared.links.lock().get(&leader).cloned();
        link.is_some_and(|link| self.relay_conn(&link).is_some())
    }

    /// Returns the connection to the relay for a peer, if one is known and connected.
    fn relay_conn(&self, link: &PeerLink) -> Option<Arc<ForwardConn>> {
        let via = (*link.relay.via.lock())?;
        self.open_conn(via)
    }

    /// Requests the peer's status through every connected node. The first node to respond is the
    /// fastest relay.
    async fn probe_relays(self, peer: u64, relay: Arc<RelayState>) {
        let call = ForwardCall {
            deadline_ms: millis(PROBE_TIMEOUT),
            relay_to: peer,
            ..ForwardCall::new(&NodeStatusRequest {})
        };
        let probe = async |via: u64| {
            let answer = self.open_conn(via)?.call(call.clone()).await;
            let status: NodeStatusResponse = decode_response(answer.ok()?).ok()?;
            let node = status.node?;
            (node.node_id == peer).then_some(via)
        };
        let probes: FuturesUnordered<_> = self.connected().into_iter().map(&probe).collect();
        let mut answers = probes.filter_map(std::future::ready);
        if let Ok(Some(via)) = timeout(PROBE_TIMEOUT, answers.next()).await
            && !self.is_connected(peer)
            && relay.via.lock().replace(via).is_none()
        {
            tracing::info!(peer, via, "reaching a peer through a relay node");
        }
    }

    /// Relays a call for an edge that cannot reach the target node directly.
    pub(super) async fn relay_call(&self, mut call: ForwardCall) -> CallResult {
        let conn = self.take_relay_target(&mut call.relay_to)?;
        let (deadline, reads) = (Instant::now() + call_timeout(&call), call.read_only);
        as_answer(timeout_at(deadline, conn.call(call)).await, reads)
    }

    /// Relays a stream for an edge that cannot reach the target node directly.
    pub(super) async fn relay_stream(
        &self,
        mut first: ForwardStreamRequest,
    ) -> Result<OpenedStream, Refusal> {
        let conn = self.take_relay_target(&mut first.relay_to)?;
        let opened = timeout(OPEN_DEADLINE, conn.open(first)).await;
        let opened = opened.unwrap_or_else(|_| Err(errors::not_leader(None)));
        Ok(opened?.into_opened())
    }

    /// Returns the connection to the target node and clears `onward_to`, so that the request is not
    /// relayed again.
    fn take_relay_target(&self, onward_to: &mut u64) -> Result<Arc<ForwardConn>, Refusal> {
        let conn = self.open_conn(std::mem::take(onward_to));
        conn.ok_or_else(|| errors::not_leader(None))
    }
}
