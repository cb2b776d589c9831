//! The way to a leader through a third node, where the link between this node and the leader is down and both reach that one.
//! Promise: only a way that has answered is taken, so that a dead leader costs no call a round trip; nothing is passed on twice,
//! and what is passed on is refused only where it was certainly not done.
//! Not here: who leads (`route`), asking again (`mod`).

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

/// While calls wait for a peer that is not connected, others are asked so often whether they reach it.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A way through a third node answers within this: two round trips of 250 ms, twice.
const LOOK_WAIT: Duration = Duration::from_secs(1);

/// What is known of another way to one peer.
#[derive(Default)]
pub(super) struct Detour {
    /// The node through which the peer has answered.
    through: Mutex<Option<u64>>,
    looked: Seldom,
}

impl Detour {
    /// It is not needed any more, or has failed.
    pub(super) fn forget(&self) {
        *self.through.lock() = None;
    }
}

/// How something gets to a peer.
pub(super) struct Way {
    pub(super) conn: Arc<Conn>,
    /// The peer, where the connection is one to a third node; else 0.
    pub(super) onward_to: u64,
    link: Arc<Link>,
}

impl Way {
    /// What came back by it. The third node may reach the peer no more: that is found out anew before anything else goes there.
    pub(super) fn gave<T>(&self, answer: Result<T, Refusal>) -> Result<T, Refusal> {
        // Only the peer itself names a leader.
        let is_lost = |no: &Refusal| may_try_again(no) && refuse::leader_of(no).is_none();
        if self.onward_to != 0 && answer.as_ref().is_err_and(is_lost) {
            self.link.detour.forget();
        }
        answer
    }

    /// A stream that was opened by it. One through a third node ends when the link is back, and its client opens it again: the owner
    /// takes that node for the client's edge, and would not see this one fail.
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
    /// The way to a peer that may lead `group`; without one, another member is asked next. A connection that is being made is waited
    /// for a moment, within `deadline`.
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

    /// Whether the leader of a group is reached through a third node.
    pub(crate) fn has_detour(&self, group: u32) -> bool {
        let Route::Peer(leader) = self.shared.routes.find(group) else {
            return false;
        };
        let link = self.shared.links.lock().get(&leader).cloned();
        link.is_some_and(|link| self.around(&link).is_some())
    }

    /// The connection to the node through which a peer has answered.
    fn around(&self, link: &Link) -> Option<Arc<Conn>> {
        let through = (*link.detour.through.lock())?;
        self.open_conn(through)
    }

    /// Asks the peer for its account through every node that is connected: the first answer shows the shortest way.
    async fn look_around(self, peer: u64, detour: Arc<Detour>) {
        let call = ForwardCall {
            deadline_ms: millis(LOOK_WAIT),
            onward_to: peer,
            request: Some(forward_call::Request::NodeStatus(NodeStatusRequest {})),
            ..ForwardCall::default()
        };
        let ask = async |through: u64| {
            let answer = self.open_conn(through)?.call(call.clone()).await;
            // An older program passes nothing on, and gives its own account.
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
            tracing::info!(peer, through, "a peer is reached through another node");
        }
    }

    /// A call that an edge could not bring to the node for which it is meant.
    pub(super) async fn pass_call(&self, mut call: ForwardCall) -> CallAnswer {
        let conn = self.onward(&mut call.onward_to)?;
        let (deadline, reads) = (Instant::now() + patience(&call), reads(&call));
        as_answer(timeout_at(deadline, conn.call(call)).await, reads)
    }

    /// The same of a stream.
    pub(super) async fn pass_stream(&self, mut first: ForwardUp) -> Result<Opened, Refusal> {
        let conn = self.onward(&mut first.onward_to)?;
        let opened = timeout(OPEN_DEADLINE, conn.open(first)).await;
        let opened = opened.unwrap_or_else(|_| Err(refuse::not_leader(None)));
        Ok(opened?.opened())
    }

    /// The connection to the node that is named, which then passes nothing on.
    fn onward(&self, onward_to: &mut u64) -> Result<Arc<Conn>, Refusal> {
        let conn = self.open_conn(std::mem::take(onward_to));
        conn.ok_or_else(|| refuse::not_leader(None))
    }
}
