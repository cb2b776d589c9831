//! Forwards client requests to the leader of the target Raft group, either locally or over one
//! network hop.
//!
//! A call is retried only if it was definitely not executed and its deadline has not passed. A node
//! that receives a forwarded call does not forward it to another leader.
//!
//! The `route` module tracks leaders. The `link` and `conn` modules maintain one multiplexed
//! connection per peer, with `flow_control` for each stream. The `serve` and `session` modules are
//! the receiving side, and `relay` routes through a third node when a link is down. The leader
//! handlers in `api` and `control-plane` execute the calls.

mod conn;
mod credit;
mod detour;
mod forwarded;
pub(crate) mod link;
mod news;
mod nodes;
pub(crate) mod presence;
pub(crate) mod route;
pub(crate) mod serve;
mod session;

#[cfg(test)]
mod detour_test;
#[cfg(test)]
mod disk_test;
#[cfg(test)]
mod doors_test;
#[cfg(test)]
mod hop_test;
#[cfg(test)]
mod members_test;
#[cfg(test)]
mod succession_test;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::edge::is_read;
use domain::control::state::Cell;
use domain::ids::{CellId, NodeId};
use mutants::{Mutant, planted};
use parking_lot::{Mutex, RwLock};
use pb::api::v1::{ErrorReason, Refusal};
use pb::raft::v1::{ForwardCall, ForwardUp, forward_call};
use ports::{CallAnswer, Door, Leadership, Opened};
use raft::Directory;
use runtime::{Env, Stop};
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use self::conn::{CallEnd, Conn};
use self::link::{Link, Speaker};
use self::route::{Route, Routes};
use crate::control::StateWatch;
use crate::refuse;

/// Maximum time that a call can take.
const CALL_DEADLINE_MAX: Duration = Duration::from_secs(10);
/// Time after which opening a stream is refused if no leader was found.
const OPEN_DEADLINE: Duration = Duration::from_secs(10);
/// Time within which a node that follows the control group learns about a new cell.
pub(crate) const CELL_NEWS_WAIT: Duration = Duration::from_secs(1);
/// How long to wait for a connection to a node. A healthy node is already connected, and one that
/// has just restarted connects within this time.
const NODE_CONN_WAIT: Duration = Duration::from_secs(1);
/// How long to keep waiting for a former leader's response after a new leader is known.
///
/// A response that was already sent arrives within this time, even from the other side of the
/// world. The former leader may be dead, and its connection takes longer to fail than the election
/// takes.
const ANSWER_TRAVELS: Duration = Duration::from_millis(300);
/// Delay before retrying a call when there is no new leader information. It is a tenth of the time
/// that an election takes.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// Jitter applied to the retry delay, as a fraction of it.
const RETRY_SPREAD: f64 = 0.5;
/// Minimum time that another attempt needs: the longest retry delay plus the wait for a connection.
/// With less time left, the call is refused as not executed, because at the deadline its outcome
/// would be reported as unknown.
const RETRY_NEEDS: Duration = RETRY_PAUSE.saturating_mul(3);

/// Forwards calls and streams to the leader of a Raft group. Cheap to clone.
#[derive(Clone)]
pub struct Doors {
    shared: Arc<Shared>,
}

struct Shared {
    env: Env,
    speaker: Speaker,
    directory: Directory,
    stop: Stop,
    routes: Routes,
    owners: RwLock<BTreeMap<u32, Arc<dyn Door>>>,
    links: Mutex<BTreeMap<u64, Arc<Link>>>,
}

/// Dependencies of a `Forwarder`.
pub(crate) struct DoorsParts {
    pub(crate) env: Env,
    pub(crate) speaker: Speaker,
    pub(crate) directory: Directory,
    pub(crate) control: StateWatch,
    pub(crate) is_current: route::IsCurrent,
    pub(crate) stop: Stop,
}

impl Doors {
    pub(crate) fn new(parts: DoorsParts) -> Self {
        let routes = Routes::new(parts.speaker.node_id, parts.control, parts.is_current);
        let shared = Shared {
            env: parts.env,
            speaker: parts.speaker,
            directory: parts.directory,
            stop: parts.stop,
            routes,
            owners: RwLock::default(),
            links: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Registers the local handler of a group, which serves requests whenever this node is the
    /// leader.
    pub(crate) fn serve(
        &self,
        group: u32,
        owner: Arc<dyn Door>,
        leadership: watch::Receiver<Leadership>,
    ) {
        self.shared.owners.write().insert(group, owner);
        self.shared.routes.follow(group, leadership);
    }

    /// Unregisters the local handler of a group.
    pub(crate) fn leave(&self, group: u32) {
        self.shared.owners.write().remove(&group);
        self.shared.routes.leave(group);
    }

    /// Maintains a connection to each of `peers` and drops all other links.
    pub(crate) fn keep(&self, peers: &[u64]) {
        let mut links = self.shared.links.lock();
        links.retain(|peer, _| peers.contains(peer));
        for peer in peers {
            if *peer != self.shared.speaker.node_id && !links.contains_key(peer) {
                links.insert(*peer, Arc::new(self.start_link(*peer)));
            }
        }
    }

    fn start_link(&self, peer: u64) -> Link {
        let shared = &self.shared;
        let (speaker, directory) = (shared.speaker.clone(), shared.directory.clone());
        Link::start(&shared.env, speaker, directory, peer, shared.stop.clone())
    }

    fn link(&self, peer: u64) -> Arc<Link> {
        let mut links = self.shared.links.lock();
        let link = links
            .entry(peer)
            .or_insert_with(|| Arc::new(self.start_link(peer)));
        Arc::clone(link)
    }

    /// Drops all handlers and links to release the resources that they hold.
    pub(crate) fn close(&self) {
        self.shared.owners.write().clear();
        self.shared.links.lock().clear();
    }

    /// Returns true if this node has a forwarding connection to `peer`.
    pub(crate) fn is_connected(&self, peer: u64) -> bool {
        self.open_conn(peer).is_some()
    }

    /// Returns the open connection to a peer, if there is one. Does not dial.
    fn open_conn(&self, peer: u64) -> Option<Arc<Conn>> {
        self.shared.links.lock().get(&peer)?.conn()
    }

    /// Returns true if a majority of a cell's voters are local or on connected nodes, so that one
    /// of them could be the leader.
    pub(crate) fn reaches_majority(&self, id: CellId, cell: &Cell) -> bool {
        let is_here = self.local(id.0).is_some();
        let is_there = |node: &NodeId| match *node == self.own_edge() {
            true => is_here,
            false => self.is_connected(node.0),
        };
        cell.voters().filter(is_there).count() > cell.voters().count() / 2
    }

    /// Returns true if this node has tried long enough to conclude that it is partitioned from a
    /// cell. Its clients should then try another node instead of waiting here for a leader.
    fn is_cut_off(&self, group: u32, tries: &Tries) -> bool {
        let (parts, id) = (self.shared.routes.parts(), CellId(group));
        let cell = parts.cells.get(&id);
        tries.began.elapsed() >= NODE_CONN_WAIT
            && cell.is_some_and(|cell| !self.reaches_majority(id, cell))
    }

    /// Returns the IDs of the nodes that this node has a forwarding connection to.
    pub(crate) fn connected(&self) -> Vec<u64> {
        let links = self.shared.links.lock();
        let there = links.iter().filter(|(_, link)| link.conn().is_some());
        there.map(|(peer, _)| *peer).collect()
    }

    fn own_edge(&self) -> NodeId {
        NodeId(self.shared.speaker.node_id)
    }

    /// Returns the local handler of a group, whether or not this node is the leader.
    fn local(&self, group: u32) -> Option<Arc<dyn Door>> {
        self.shared.owners.read().get(&group).cloned()
    }

    /// Handles a call from `edge` locally, without forwarding it.
    pub(crate) async fn call_here(&self, edge: NodeId, mut call: ForwardCall) -> CallAnswer {
        self.shared.routes.check(call.group)?;
        call.edge = edge.0;
        match self.local(call.group) {
            Some(owner) => owner.call(call).await,
            None => Err(refuse::not_leader(self.shared.routes.hint(call.group))),
        }
    }

    /// Opens a stream from `edge` locally, without forwarding it.
    pub(crate) async fn open_here(
        &self,
        edge: NodeId,
        mut first: ForwardUp,
    ) -> Result<Opened, Refusal> {
        self.shared.routes.check(first.group)?;
        first.edge = edge.0;
        match self.local(first.group) {
            Some(owner) => owner.open(first).await,
            None => Err(refuse::not_leader(self.shared.routes.hint(first.group))),
        }
    }

    /// Returns the connection to a peer, waiting for one until `deadline`.
    async fn conn(&self, peer: u64, deadline: Instant) -> Option<Arc<Conn>> {
        let link = self.link(peer);
        if let Some(conn) = link.conn() {
            return Some(conn);
        }
        let mut state = link.state();
        let up = state.wait_for(|conn| conn.as_ref().is_some_and(|conn| !conn.is_closed()));
        let found = timeout_at(deadline, up).await.ok()?.ok()?;
        found.clone()
    }

    async fn try_call(&self, route: Route, call: &ForwardCall, deadline: Instant) -> CallAnswer {
        let peer = match route {
            Route::Here => {
                let late = late(call);
                return within(
                    deadline,
                    self.call_here(self.own_edge(), call.clone()),
                    late,
                )
                .await;
            }
            Route::Peer(peer) => peer,
            Route::Nowhere => return Err(refuse::forming("the group")),
        };
        let way = self.way((call.group, peer), deadline).await?;
        let call = ForwardCall {
            deadline_ms: millis(deadline.saturating_duration_since(Instant::now())),
            onward_to: way.onward_to,
            ..call.clone()
        };
        let (group, reads) = (call.group, reads(&call));
        let answered = tokio::select! {
            biased;
            answered = timeout_at(deadline, way.conn.call(call)) => answered,
            () = self.succeeded(group, peer) => Ok(Err(CallEnd::Broken)),
        };
        way.gave(as_answer(answered, reads))
    }

    /// Resolves once a node other than `peer` has led the group for so long that no response from
    /// `peer` can still be in flight.
    async fn succeeded(&self, group: u32, peer: u64) {
        loop {
            self.shared.routes.led_by_another(group, peer).await;
            tokio::time::sleep(ANSWER_TRAVELS).await;
            if self.shared.routes.find(group) != Route::Peer(peer) {
                return;
            }
        }
    }

    async fn try_open(
        &self,
        route: Route,
        first: &ForwardUp,
        deadline: Instant,
    ) -> Result<Opened, Refusal> {
        let peer = match route {
            Route::Here => {
                let opening = self.open_here(self.own_edge(), first.clone());
                return within(deadline, opening, refuse::outcome_unknown()).await;
            }
            Route::Peer(peer) => peer,
            Route::Nowhere => return Err(refuse::forming("the group")),
        };
        self.open_at(peer, first, deadline).await
    }

    async fn open_at(
        &self,
        peer: u64,
        first: &ForwardUp,
        deadline: Instant,
    ) -> Result<Opened, Refusal> {
        let way = self.way((first.group, peer), deadline).await?;
        let opening = way.conn.open(ForwardUp {
            onward_to: way.onward_to,
            ..first.clone()
        });
        let opened = tokio::select! {
            biased;
            opened = timeout_at(deadline, opening) => {
                opened.unwrap_or_else(|_| Err(refuse::not_leader(None)))
            }
            () = self.succeeded(first.group, peer) => Err(refuse::not_leader(None)),
        };
        Ok(way.carries(way.gave(opened)?.opened()))
    }

    /// Returns true if the client requested a cell that does not exist.
    ///
    /// This allows some time for a new cell to become known on every node. A node with stale
    /// control state, such as one that has just joined, cannot tell and returns false.
    fn names_no_cell(&self, group: u32, refusal: &Refusal, tries: &Tries) -> bool {
        refusal.reason() == ErrorReason::ClusterForming
            && tries.began.elapsed() >= CELL_NEWS_WAIT
            && self.shared.routes.is_unknown_cell(group)
    }

    /// Updates the leader hints from a refusal, and waits for a leader change or a short delay.
    /// Returns false if the deadline leaves no time for another attempt.
    async fn again(
        &self,
        (group, asked): (u32, Route),
        refusal: &Refusal,
        tries: &mut Tries,
    ) -> bool {
        let hinted = refuse::leader_of(refusal);
        match (asked, hinted) {
            // The peer is no longer the leader or is unhealthy, and it has no hint. Try another
            // member.
            (Route::Peer(peer), None) => self.shared.routes.forget(group, peer),
            (Route::Peer(peer), Some(leader)) if leader != peer => {
                self.shared.routes.has_passed_on(group, peer);
            }
            _ => {}
        }
        let news = hinted.is_some_and(|leader| self.shared.routes.learn(group, leader));
        if Instant::now() + RETRY_NEEDS >= tries.deadline {
            return false;
        }
        let at_once = news && !std::mem::replace(&mut tries.hint_followed, true);
        if !at_once {
            let pause = self.shared.env.random.jitter(RETRY_PAUSE, RETRY_SPREAD);
            self.shared.routes.changed(group, pause).await;
        }
        true
    }
}

#[async_trait::async_trait]
impl Door for Doors {
    async fn call(&self, call: ForwardCall) -> CallAnswer {
        let deadline = Instant::now() + patience(&call);
        let mut tries = Tries::until(deadline);
        loop {
            self.shared.routes.check(call.group)?;
            let mut route = self.shared.routes.find(call.group);
            if is_answered_here(&call) {
                route = self.local(call.group).map_or(route, |_| Route::Here);
            }
            match self.try_call(route, &call, deadline).await {
                Err(refusal) if self.names_no_cell(call.group, &refusal, &tries) => {
                    return Err(refuse::no_such_cell(call.group));
                }
                Err(refusal) if may_try_again(&refusal) => {
                    if !self.again((call.group, route), &refusal, &mut tries).await {
                        return Err(self.shared.routes.named(refusal));
                    }
                }
                answer => return answer,
            }
        }
    }

    async fn open(&self, first: ForwardUp) -> Result<Opened, Refusal> {
        let deadline = Instant::now() + OPEN_DEADLINE;
        let mut tries = Tries::until(deadline);
        loop {
            self.shared.routes.check(first.group)?;
            let route = self.shared.routes.find(first.group);
            match self.try_open(route, &first, deadline).await {
                Err(refusal) if self.names_no_cell(first.group, &refusal, &tries) => {
                    return Err(refuse::no_such_cell(first.group));
                }
                Err(refusal) if may_try_again(&refusal) => {
                    if self.is_cut_off(first.group, &tries)
                        || !self.again((first.group, route), &refusal, &mut tries).await
                    {
                        return Err(self.shared.routes.named(refusal));
                    }
                }
                opened => return opened,
            }
        }
    }
}

/// Retry state of one call or stream.
struct Tries {
    began: Instant,
    deadline: Instant,
    /// True once a leader hint has been followed without a delay. Later hints are delayed, because
    /// two nodes that point to each other during an election would otherwise cause a tight retry
    /// loop.
    hint_followed: bool,
}

impl Tries {
    fn until(deadline: Instant) -> Self {
        Self {
            began: Instant::now(),
            deadline,
            hint_followed: false,
        }
    }
}

/// Returns the timeout of a call, capped at `CALL_DEADLINE_MAX`. A `deadline_ms` of 0 selects the
/// maximum.
pub(crate) fn patience(call: &ForwardCall) -> Duration {
    match call.deadline_ms {
        0 => CALL_DEADLINE_MAX,
        asked => Duration::from_millis(asked).min(CALL_DEADLINE_MAX),
    }
}

/// Returns true if an active mutant makes the local replica answer the call, even when it is not
/// the leader.
fn is_answered_here(call: &ForwardCall) -> bool {
    let request = call.request.as_ref();
    let is_list = matches!(request, Some(forward_call::Request::ListConversations(_)));
    (planted(Mutant::ListAtFollower) && is_list)
        || (planted(Mutant::ReadAtFollower) && request.is_some_and(is_read))
}

/// Returns true if the call was definitely not executed, so that it can be retried on another node.
fn may_try_again(refusal: &Refusal) -> bool {
    matches!(
        refusal.reason(),
        ErrorReason::NotLeader | ErrorReason::ClusterForming
    )
}

/// Returns true if the call is read-only.
fn reads(call: &ForwardCall) -> bool {
    call.request.as_ref().is_some_and(is_read)
}

/// Maps the outcome of a call on a connection to the result that the caller sees.
fn as_answer(answered: Result<Result<CallAnswer, CallEnd>, Elapsed>, reads: bool) -> CallAnswer {
    match answered {
        Ok(Ok(answer)) => answer,
        Ok(Err(CallEnd::NotSent(refusal))) => Err(refusal),
        // A lost read is safe to retry. Any other call may have been executed.
        Ok(Err(CallEnd::Broken)) if reads => Err(refuse::not_leader(None)),
        Err(_) if reads => Err(refuse::no_answer()),
        Ok(Err(CallEnd::Broken)) | Err(_) => Err(refuse::outcome_unknown()),
    }
}

/// Returns the refusal for a call that timed out: a retryable error for a read, and an unknown
/// outcome otherwise.
pub(super) fn late(call: &ForwardCall) -> Refusal {
    match reads(call) {
        true => refuse::no_answer(),
        false => refuse::outcome_unknown(),
    }
}

async fn within<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, Refusal>>,
    late: Refusal,
) -> Result<T, Refusal> {
    timeout_at(deadline, work).await.unwrap_or(Err(late))
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
