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
use pb::api::v1::Refusal;
use pb::raft::v1::{ForwardCall, ForwardUp, NodeStatusRequest, forward_answer, forward_call};
use ports::{CallAnswer, Opened};
use runtime::Seldom;
use tokio::time::{Instant, timeout, timeout_at};

use super::conn::Conn;
use super::link::Link;
use super::route::Route;
use super::{Doors, OPEN_DEADLINE, RETRY_PAUSE, as_answer, may_try_again, millis, patience, reads};
use crate::refuse;

/// Interval between probes for a relay while calls are waiting for a disconnected peer.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Timeout for a relay probe: twice the time of two 250 ms round trips.
const LOOK_WAIT: Duration = Duration::from_secs(1);

/// Relay state for one peer.
#[derive(Default)]
pub(super) struct Detour {
    /// The node through which the peer responded to a probe.
    through: Mutex<Option<u64>>,
    looked: Seldom,
}

impl Detour {
    /// Forgets the relay because it failed or is no longer needed.
    pub(super) fn forget(&self) {
        *self.through.lock() = None;
    }
}

/// A direct or relayed path to a peer.
pub(super) struct Way {
    pub(super) conn: Arc<Conn>,
    /// The target peer's node ID if `conn` leads to a relay, or 0 if the path is direct.
    pub(super) onward_to: u64,
    link: Arc<Link>,
}

impl Way {
    /// Inspects and returns a result that arrived over this path. If the relay may have lost its
    /// connection to the peer, it is forgotten and must be probed again before its next use.
    pub(super) fn gave<T>(&self, answer: Result<T, Refusal>) -> Result<T, Refusal> {
        // Only the peer itself returns a leader hint.
        let is_lost = |no: &Refusal| may_try_again(no) && refuse::leader_of(no).is_none();
        if self.onward_to != 0 && answer.as_ref().is_err_and(is_lost) {
            self.link.detour.forget();
        }
        answer
    }

    /// Wraps a stream that was opened over this path.
    ///
    /// A relayed stream ends when the direct link recovers, so that its client reopens it. While a
    /// stream is relayed, the leader treats the relay as the client's edge and would not notice a
    /// failure of this node.
    pub(super) fn carries(&self, opened: Opened) -> Opened {
        if self.onward_to == 0 {
            return opened;
        }
        let mut state = self.link.state();
        let is_back = async move { drop(state.wait_for(Option::is_some).await) };
        Opened::new(move |ups| Box::pin(opened.join(ups).take_until(is_back)))
    }
}

impl Doors {
    /// Returns a path to a peer that may be the leader of `group`. Waits briefly for a pending
    /// connection, but not past `deadline`. If there is no path, fails with `NOT_LEADER` so that
    /// the next attempt tries another member.
    pub(super) async fn way(
        &self,
        (group, peer): (u32, u64),
        deadline: Instant,
    ) -> Result<Way, Refusal> {
        let link = self.link(peer);
        let direct = link.conn().map(|conn| (conn, 0));
        let mut found = direct.or_else(|| Some((self.around(&link)?, peer)));
        if found.is_none() {
            if link.detour.looked.is_due(LOOK_EVERY) {
                let looking = self.clone().look_around(peer, link.detour.clone());
                self.shared.env.edge.spawn("detour", looking).detach();
            }
            let made = self.conn(peer, deadline.min(Instant::now() + RETRY_PAUSE));
            found = made.await.map(|conn| (conn, 0));
        }
        let Some((conn, onward_to)) = found else {
            self.shared.routes.forget(group, peer);
            return Err(refuse::not_leader(None));
        };
        Ok(Way {
            conn,
            onward_to,
            link,
        })
    }

    /// Returns true if the leader of `group` is currently reached through a relay.
    pub(crate) fn has_detour(&self, group: u32) -> bool {
        let Route::Peer(leader) = self.shared.routes.find(group) else {
            return false;
        };
        let link = self.shared.links.lock().get(&leader).cloned();
        link.is_some_and(|link| self.around(&link).is_some())
    }

    /// Returns the connection to the relay for a peer, if one is known and connected.
    fn around(&self, link: &Link) -> Option<Arc<Conn>> {
        let through = (*link.detour.through.lock())?;
        self.open_conn(through)
    }

    /// Requests the peer's status through every connected node. The first node to respond is the
    /// fastest relay.
    async fn look_around(self, peer: u64, detour: Arc<Detour>) {
        let call = ForwardCall {
            deadline_ms: millis(LOOK_WAIT),
            onward_to: peer,
            request: Some(forward_call::Request::NodeStatus(NodeStatusRequest {})),
            ..ForwardCall::default()
        };
        let ask = async |through: u64| {
            let answer = self.open_conn(through)?.call(call.clone()).await;
            // An older version does not relay requests and returns its own status.
            let Ok(Ok(forward_answer::Response::NodeStatus(account))) = answer else {
                return None;
            };
            let node = account.node?;
            (node.node_id == peer).then_some(through)
        };
        let asked: FuturesUnordered<_> = self.connected().into_iter().map(&ask).collect();
        let mut answers = asked.filter_map(std::future::ready);
        if let Ok(Some(through)) = timeout(LOOK_WAIT, answers.next()).await
            && !self.is_connected(peer)
            && detour.through.lock().replace(through).is_none()
        {
            tracing::info!(peer, through, "reaching a peer through a relay node");
        }
    }

    /// Relays a call for an edge that cannot reach the target node directly.
    pub(super) async fn pass_call(&self, mut call: ForwardCall) -> CallAnswer {
        let conn = self.onward(&mut call.onward_to)?;
        let (deadline, reads) = (Instant::now() + patience(&call), reads(&call));
        as_answer(timeout_at(deadline, conn.call(call)).await, reads)
    }

    /// Relays a stream for an edge that cannot reach the target node directly.
    pub(super) async fn pass_stream(&self, mut first: ForwardUp) -> Result<Opened, Refusal> {
        let conn = self.onward(&mut first.onward_to)?;
        let opened = timeout(OPEN_DEADLINE, conn.open(first)).await;
        let opened = opened.unwrap_or_else(|_| Err(refuse::not_leader(None)));
        Ok(opened?.opened())
    }

    /// Returns the connection to the target node and clears `onward_to`, so that the request is not
    /// relayed again.
    fn onward(&self, onward_to: &mut u64) -> Result<Arc<Conn>, Refusal> {
        let conn = self.open_conn(std::mem::take(onward_to));
        conn.ok_or_else(|| refuse::not_leader(None))
    }
}
