//! Forwards client requests to the leader of the target Raft group, either locally or over one
//! network hop.
//!
//! A call is retried only if it was definitely not executed and its deadline has not passed. A node
//! that receives a forwarded call does not forward it to another leader.
//!
//! The `route` module tracks leaders. The `link` module keeps a `connection` to each peer, through
//! a third node if the direct link is down, and `conn` multiplexes it, with `flow_control` for each
//! stream. The `serve` and `session` modules are the receiving side. The leader handlers in
//! `cell::handlers` and `control_plane` execute the calls. The `discovery` module finds
//! peers whose addresses have changed.

#[cfg(test)]
mod backpressure_test;
mod conn;
pub mod connected_edges;
mod connection;
pub mod discovery;
#[cfg(test)]
mod disk_test;
#[cfg(test)]
mod failover_test;
mod flow_control;
mod forwarded;
#[cfg(test)]
mod forwarder_test;
mod heartbeat;
pub mod link;
#[cfg(test)]
mod members_test;
mod node_rpc;
mod relay;
pub mod route;
pub mod serve;
mod session;
#[cfg(test)]
mod splice_test;
mod stream_events;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use platform::{ConnPurpose, Env, Opaque};
use ports::requests::errors;
use ports::{CallResult, LeaderClient, Leadership, OpenedStream};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::{ForwardCall, ForwardStreamRequest};
use raft::{Directory, PeerDialer, PeerPath};
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use topology::state::CellRecord;
use types::ids::{CellId, NodeId};

use self::conn::{CallFailure, ForwardConn};
use self::link::{LinkIdentity, LinkKind, LinkSpec, Links, PeerLink};
use self::route::{LeaderRoutes, Route};
use crate::control_state::ControlStateWatch;

/// Maximum time that a call can take.
const CALL_DEADLINE_MAX: Duration = ports::requests::limits::UNARY_DEADLINE;
/// Time after which opening a stream is refused if no leader was found.
const OPEN_DEADLINE: Duration = ports::requests::limits::OPEN_STREAM_WAIT;
/// Time within which a node that follows the control group learns about a new cell.
pub const CELL_PROPAGATION_WAIT: Duration = Duration::from_secs(1);
/// How long to wait for a connection to a node. A healthy node is already connected, and one that
/// has just restarted connects within this time.
const NODE_CONN_WAIT: Duration = Duration::from_secs(1);
/// How long to keep waiting for a former leader's response after a new leader is known.
///
/// A response that was already sent arrives within this time, even from the other side of the
/// world. The former leader may be dead, and its connection takes longer to fail than the election
/// takes.
const FORMER_LEADER_GRACE: Duration = Duration::from_millis(300);
/// Delay before retrying a call when there is no new leader information. It is a tenth of the time
/// that an election takes.
const RETRY_DELAY: Duration = Duration::from_millis(25);
/// Jitter applied to the retry delay, as a fraction of it.
const RETRY_JITTER: f64 = 0.5;
/// Minimum time that another attempt needs: the longest retry delay plus the wait for a connection.
/// With less time left, the call is refused as not executed, because at the deadline its outcome
/// would be reported as unknown.
const RETRY_TIME_MIN: Duration = RETRY_DELAY.saturating_mul(3);

/// Forwards calls and streams to the leader of a Raft group. Cheap to clone.
#[derive(Clone)]
pub struct Forwarder {
    shared: Opaque<ForwarderShared>,
}

struct ForwarderShared {
    env: Env,
    identity: LinkIdentity,
    directory: Directory,
    stop: CancellationToken,
    routes: LeaderRoutes,
    handlers: RwLock<BTreeMap<u32, Arc<dyn LeaderClient>>>,
    links: Arc<Links>,
    /// The second link to each peer with which this node has exchanged a file.
    file_links: Links,
    /// The addresses of nodes that have called `Discover` and are not in the directory.
    unknown_callers: Mutex<BTreeSet<String>>,
}

/// Dependencies of a `Forwarder`.
pub struct ForwarderDeps {
    /// The node's clock, disk, network and executors.
    pub env: Env,
    /// How this node identifies itself to its peers.
    pub identity: LinkIdentity,
    /// The peer addresses of the other nodes.
    pub directory: Directory,
    /// The control state of the local replica.
    pub control: ControlStateWatch,
    /// Reports whether the local control replica is up to date.
    pub is_current: route::IsCurrent,
    /// Canceled when the node shuts down.
    pub stop: CancellationToken,
}

impl Forwarder {
    /// Creates a forwarder that has no peers and no local groups yet.
    pub fn new(deps: ForwarderDeps) -> Self {
        let routes = LeaderRoutes::new(deps.identity.node_id, deps.control, deps.is_current);
        let shared = ForwarderShared {
            env: deps.env,
            identity: deps.identity,
            directory: deps.directory,
            stop: deps.stop,
            routes,
            handlers: RwLock::default(),
            links: Arc::default(),
            file_links: Mutex::default(),
            unknown_callers: Mutex::default(),
        };
        Self { shared: Opaque::new(shared) }
    }

    /// Registers the local handler of a group, which serves requests whenever this node is the
    /// leader.
    pub fn register_group(
        &self,
        group: u32,
        handler: Arc<dyn LeaderClient>,
        leadership: watch::Receiver<Leadership>,
    ) {
        self.shared.handlers.write().insert(group, handler);
        self.shared.routes.track_replica(group, leadership);
    }

    /// Unregisters the local handler of a group.
    pub fn unregister_group(&self, group: u32) {
        self.shared.handlers.write().remove(&group);
        self.shared.routes.untrack_replica(group);
    }

    /// Maintains a connection to each of `peers` and drops all other links.
    pub fn set_peers(&self, peers: &[u64]) {
        self.shared.file_links.lock().retain(|peer, _| peers.contains(peer));
        let mut links = self.shared.links.lock();
        links.retain(|peer, _| peers.contains(peer));
        for peer in peers {
            if *peer != self.shared.identity.node_id && !links.contains_key(peer) {
                links.insert(*peer, Arc::new(self.start_link(*peer, LinkKind::Calls)));
            }
        }
    }

    fn start_link(&self, peer: u64, kind: LinkKind) -> PeerLink {
        let dialer = PeerDialer {
            env: self.shared.env.clone(),
            directory: self.shared.directory.clone(),
            purpose: ConnPurpose::Forwarding,
        };
        let spec = LinkSpec {
            dialer,
            identity: self.shared.identity.clone(),
            peer,
            kind,
            neighbors: Arc::downgrade(&self.shared.links),
        };
        PeerLink::start(spec, self.shared.stop.clone())
    }

    fn link(&self, peer: u64, kind: LinkKind) -> Arc<PeerLink> {
        let mut links = match kind {
            LinkKind::Calls => self.shared.links.lock(),
            LinkKind::Files => self.shared.file_links.lock(),
        };
        let link = links.entry(peer).or_insert_with(|| Arc::new(self.start_link(peer, kind)));
        Arc::clone(link)
    }

    /// Drops all handlers and links to release the resources that they hold.
    pub fn close(&self) {
        self.shared.handlers.write().clear();
        self.shared.links.lock().clear();
        self.shared.file_links.lock().clear();
    }

    /// Returns true if this node has a forwarding connection to `peer`, on either path.
    pub fn is_connected(&self, peer: u64) -> bool {
        self.open_conn(peer).is_some()
    }

    /// Returns true if this node's connection to `peer` depends on no third node.
    pub fn is_directly_connected(&self, peer: u64) -> bool {
        self.open_conn(peer).is_some_and(|conn| conn.path == PeerPath::Direct)
    }

    /// Returns true if this node learned of `peer` less than `within` ago and has never been
    /// connected to it, so that the peer may still be starting.
    pub fn awaits_first_contact(&self, peer: u64, within: Duration) -> bool {
        let links = self.shared.links.lock();
        peer != self.shared.identity.node_id
            && links.get(&peer).is_none_or(|link| link.awaits_first_contact(within))
    }

    /// Returns the open connection to a peer, if there is one. Does not dial.
    fn open_conn(&self, peer: u64) -> Option<Arc<ForwardConn>> {
        self.shared.links.lock().get(&peer)?.conn()
    }

    /// Returns true if a majority of a cell's voters are local or on connected nodes, so that one
    /// of them could be the leader.
    pub fn reaches_majority(&self, id: CellId, cell: &CellRecord) -> bool {
        let has_local_handler = self.local_handler(id.0).is_some();
        let is_reachable = |node: &NodeId| {
            if *node == self.local_node_id() {
                has_local_handler
            } else {
                self.is_connected(node.0)
            }
        };
        cell.voters().filter(is_reachable).count() > cell.voters().count() / 2
    }

    /// Returns true if this node has tried long enough to conclude that a network partition
    /// separates it from a cell. Its clients should then try another node instead of waiting here
    /// for a leader.
    fn is_partitioned_from(&self, group: u32, retry: &RetryState) -> bool {
        let (state, id) = (self.shared.routes.control_state(), CellId(group));
        let cell = state.cells.get(&id);
        retry.began.elapsed() >= NODE_CONN_WAIT
            && cell.is_some_and(|cell| !self.reaches_majority(id, cell))
    }

    /// Returns the path to each node that this node has a forwarding connection to.
    pub fn paths(&self) -> BTreeMap<u64, PeerPath> {
        let links = self.shared.links.lock();
        links.iter().filter_map(|(peer, link)| Some((*peer, link.conn()?.path))).collect()
    }

    /// Returns the IDs of the nodes that this node is directly connected to.
    pub fn direct_peers(&self) -> Vec<u64> {
        let direct = self.paths().into_iter().filter(|(_, path)| *path == PeerPath::Direct);
        direct.map(|(peer, _)| peer).collect()
    }

    /// Returns the connected nodes to which no further connection can be opened, on any path.
    pub fn undialable_peers(&self) -> Vec<u64> {
        let is_undialable = |conn: Arc<ForwardConn>| conn.is_undialable.load(Ordering::Relaxed);
        let links = self.shared.links.lock();
        let found = links.iter().filter(|(_, link)| link.conn().is_some_and(is_undialable));
        found.map(|(peer, _)| *peer).collect()
    }

    /// Returns the node to which the next call for `group` would go. That is its leader, unless the
    /// leader has changed since the last call, or is unknown.
    pub fn presumed_leader(&self, group: u32) -> Option<NodeId> {
        match self.shared.routes.find(group) {
            Route::Local => Some(self.local_node_id()),
            Route::Peer(peer) => Some(NodeId(peer)),
            Route::Unknown => None,
        }
    }

    fn local_node_id(&self) -> NodeId {
        NodeId(self.shared.identity.node_id)
    }

    /// Returns the local handler of a group, whether or not this node is the leader.
    fn local_handler(&self, group: u32) -> Option<Arc<dyn LeaderClient>> {
        self.shared.handlers.read().get(&group).cloned()
    }

    /// Handles a call from `edge` locally, without forwarding it.
    pub async fn call_local(&self, edge: NodeId, mut call: ForwardCall) -> CallResult {
        self.shared.routes.check_not_abandoned(call.group)?;
        call.edge = edge.0;
        match self.local_handler(call.group) {
            Some(handler) => handler.call(call).await,
            None => Err(errors::not_leader(self.shared.routes.hint(call.group))),
        }
    }

    /// Opens a stream from `edge` locally, without forwarding it.
    pub(crate) async fn open_local(
        &self,
        edge: NodeId,
        mut first: ForwardStreamRequest,
    ) -> Result<OpenedStream, Refusal> {
        self.shared.routes.check_not_abandoned(first.group)?;
        first.edge = edge.0;
        match self.local_handler(first.group) {
            Some(handler) => handler.open(first).await,
            None => Err(errors::not_leader(self.shared.routes.hint(first.group))),
        }
    }

    /// Returns the connection to a peer, waiting for one until `deadline`. A node has no
    /// connection to itself.
    async fn wait_for_conn(&self, peer: u64, deadline: Instant) -> Option<Arc<ForwardConn>> {
        if peer == self.shared.identity.node_id {
            return None;
        }
        self.link(peer, LinkKind::Calls).wait_for_conn(deadline).await
    }

    /// Returns the connection to a peer that may lead `group`. Waits briefly for a pending one, but
    /// not past `deadline`. Fails with `NOT_LEADER`, so that the next attempt tries another member.
    async fn conn_to_leader(
        &self,
        group: u32,
        peer: u64,
        deadline: Instant,
    ) -> Result<Arc<ForwardConn>, Refusal> {
        let conn = self.wait_for_conn(peer, deadline.min(Instant::now() + RETRY_DELAY)).await;
        conn.ok_or_else(|| {
            self.shared.routes.mark_failed(group, peer);
            errors::not_leader(None)
        })
    }

    async fn try_call(&self, route: Route, call: &ForwardCall, deadline: Instant) -> CallResult {
        let peer = match route {
            Route::Local => {
                let late = timeout_refusal(call);
                return with_deadline(
                    deadline,
                    self.call_local(self.local_node_id(), call.clone()),
                    late,
                )
                .await;
            }
            Route::Peer(peer) => peer,
            Route::Unknown => return Err(errors::forming("the group")),
        };
        let conn = self.conn_to_leader(call.group, peer, deadline).await?;
        let call = ForwardCall {
            deadline_ms: millis(deadline.saturating_duration_since(Instant::now())),
            ..call.clone()
        };
        let (group, reads) = (call.group, call.read_only);
        let answered = tokio::select! {
            biased;
            answered = timeout_at(deadline, conn.call(call)) => answered,
            () = self.leader_replaced(group, peer) => Ok(Err(CallFailure::Broken)),
        };
        as_answer(answered, reads)
    }

    /// Resolves once a node other than `peer` has led the group for so long that no response from
    /// `peer` can still be in flight.
    async fn leader_replaced(&self, group: u32, peer: u64) {
        loop {
            self.shared.routes.led_by_another(group, peer).await;
            tokio::time::sleep(FORMER_LEADER_GRACE).await;
            if self.shared.routes.find(group) != Route::Peer(peer) {
                return;
            }
        }
    }

    async fn try_open(
        &self,
        route: Route,
        first: &ForwardStreamRequest,
        deadline: Instant,
    ) -> Result<OpenedStream, Refusal> {
        let peer = match route {
            Route::Local => {
                let opening = self.open_local(self.local_node_id(), first.clone());
                return with_deadline(deadline, opening, errors::outcome_unknown()).await;
            }
            Route::Peer(peer) => peer,
            Route::Unknown => return Err(errors::forming("the group")),
        };
        self.open_at(peer, first, deadline).await
    }

    async fn open_at(
        &self,
        peer: u64,
        first: &ForwardStreamRequest,
        deadline: Instant,
    ) -> Result<OpenedStream, Refusal> {
        let conn = self.conn_to_leader(first.group, peer, deadline).await?;
        let opening = conn.open(first.clone());
        let opened = tokio::select! {
            biased;
            opened = timeout_at(deadline, opening) => {
                opened.unwrap_or_else(|_| Err(errors::not_leader(None)))
            }
            () = self.leader_replaced(first.group, peer) => Err(errors::not_leader(None)),
        };
        Ok(opened?.into_opened())
    }

    /// Returns true if the client requested a cell that does not exist.
    ///
    /// This allows some time for a new cell to become known on every node. A node with stale
    /// control state, such as one that has just joined, cannot tell and returns false.
    fn is_unknown_cell(&self, group: u32, refusal: &Refusal, retry: &RetryState) -> bool {
        refusal.reason() == ErrorReason::ClusterForming
            && retry.began.elapsed() >= CELL_PROPAGATION_WAIT
            && self.shared.routes.is_unknown_cell(group)
    }

    /// Updates the leader hints from a refusal, and waits for a leader change or a short delay.
    /// Returns false if the deadline leaves no time for another attempt.
    async fn prepare_retry(
        &self,
        group: u32,
        requested: Route,
        refusal: &Refusal,
        retry: &mut RetryState,
    ) -> bool {
        let hinted = errors::leader_of(refusal);
        match (requested, hinted) {
            // The peer is no longer the leader or is unhealthy, and it has no hint. Try another
            // member.
            (Route::Peer(peer), None) => self.shared.routes.mark_failed(group, peer),
            (Route::Peer(peer), Some(leader)) if leader != peer => {
                self.shared.routes.mark_superseded(group, peer);
            }
            _ => {}
        }
        let is_new_hint =
            hinted.is_some_and(|leader| self.shared.routes.record_hint(group, leader));
        if Instant::now() + RETRY_TIME_MIN >= retry.deadline {
            return false;
        }
        let retry_at_once = is_new_hint && !std::mem::replace(&mut retry.hint_followed, true);
        if !retry_at_once {
            let pause = self.shared.env.random.jitter(RETRY_DELAY, RETRY_JITTER);
            self.shared.routes.changed(group, pause).await;
        }
        true
    }
}

#[dyn_async::dyn_async]
impl LeaderClient for Forwarder {
    async fn call(&self, mut call: ForwardCall) -> CallResult {
        attach_trace(&mut call);
        let deadline = Instant::now() + call_timeout(&call);
        // No other node, and no later term, may execute these.
        if call.term != 0 || call.is_replica_read {
            return self.try_call(Route::Local, &call, deadline).await;
        }
        let mut retry = RetryState::until(deadline);
        loop {
            self.shared.routes.check_not_abandoned(call.group)?;
            let route = self.shared.routes.find(call.group);
            match self.try_call(route, &call, deadline).await {
                Err(refusal) if self.is_unknown_cell(call.group, &refusal, &retry) => {
                    return Err(errors::no_such_cell(call.group));
                }
                Err(refusal) if is_retryable(&refusal) => {
                    if !self.prepare_retry(call.group, route, &refusal, &mut retry).await {
                        return Err(self.shared.routes.with_leader_name(refusal));
                    }
                }
                answer => return answer,
            }
        }
    }

    async fn open(&self, first: ForwardStreamRequest) -> Result<OpenedStream, Refusal> {
        let deadline = Instant::now() + OPEN_DEADLINE;
        let mut retry = RetryState::until(deadline);
        loop {
            self.shared.routes.check_not_abandoned(first.group)?;
            let route = self.shared.routes.find(first.group);
            match self.try_open(route, &first, deadline).await {
                Err(refusal) if self.is_unknown_cell(first.group, &refusal, &retry) => {
                    return Err(errors::no_such_cell(first.group));
                }
                Err(refusal) if is_retryable(&refusal) => {
                    if self.is_partitioned_from(first.group, &retry)
                        || !self.prepare_retry(first.group, route, &refusal, &mut retry).await
                    {
                        return Err(self.shared.routes.with_leader_name(refusal));
                    }
                }
                opened => return opened,
            }
        }
    }
}

/// Makes a call continue the trace of the future that sends it.
fn attach_trace(call: &mut ForwardCall) {
    if let Some(trace) = platform::trace::current() {
        call.traceparent = trace.to_string();
    }
}

/// Retry state of one call or stream.
struct RetryState {
    began: Instant,
    deadline: Instant,
    /// True once a leader hint has been followed without a delay. Later hints are delayed, because
    /// two nodes that point to each other during an election would otherwise cause a tight retry
    /// loop.
    hint_followed: bool,
}

impl RetryState {
    fn until(deadline: Instant) -> Self {
        Self { began: Instant::now(), deadline, hint_followed: false }
    }
}

/// Returns the timeout of a call, capped at `CALL_DEADLINE_MAX`. A `deadline_ms` of 0 selects the
/// maximum.
pub fn call_timeout(call: &ForwardCall) -> Duration {
    match call.deadline_ms {
        0 => CALL_DEADLINE_MAX,
        requested => Duration::from_millis(requested).min(CALL_DEADLINE_MAX),
    }
}

/// Returns true if the call was definitely not executed, so that it can be retried on another node.
fn is_retryable(refusal: &Refusal) -> bool {
    matches!(refusal.reason(), ErrorReason::NotLeader | ErrorReason::ClusterForming)
}

/// Maps the outcome of a call on a connection to the result that the caller sees.
fn as_answer(
    answered: Result<Result<CallResult, CallFailure>, Elapsed>,
    is_read_only: bool,
) -> CallResult {
    match answered {
        Ok(Ok(answer)) => answer,
        Ok(Err(CallFailure::NotSent(refusal))) => Err(refusal),
        // A lost read is safe to retry. Any other call may have been executed.
        Ok(Err(CallFailure::Broken)) if is_read_only => Err(errors::not_leader(None)),
        Err(_) if is_read_only => Err(errors::read_timed_out()),
        Ok(Err(CallFailure::Broken)) | Err(_) => Err(errors::outcome_unknown()),
    }
}

/// Returns the refusal for a call that timed out: a retryable error for a read, and an unknown
/// outcome otherwise.
pub(crate) fn timeout_refusal(call: &ForwardCall) -> Refusal {
    if call.read_only { errors::read_timed_out() } else { errors::outcome_unknown() }
}

async fn with_deadline<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, Refusal>>,
    timeout_refusal: Refusal,
) -> Result<T, Refusal> {
    timeout_at(deadline, work).await.unwrap_or(Err(timeout_refusal))
}

/// Converts a duration to whole milliseconds, saturating at `u64::MAX`.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
