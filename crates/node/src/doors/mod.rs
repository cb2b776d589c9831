//! The node's way to the owner of every group: local, or one hop over a kept stream.
//! Promise: a call is tried again only while it was certainly not done and its deadline lasts; whoever gets a forwarded call looks
//! for no leader.
//! Not here: judging calls (`api::owner`, `control`), the other end of the hop (`serve`), a second hop where the first one is down
//! (`detour`).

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

/// No call waits longer.
const CALL_DEADLINE_MAX: Duration = Duration::from_secs(10);
/// A stream that found no owner by then is refused.
const OPEN_DEADLINE: Duration = Duration::from_secs(10);
/// A node that follows the control group hears of a new cell within this.
pub(crate) const CELL_NEWS_WAIT: Duration = Duration::from_secs(1);
/// A node that is there is connected already; one that has just come back is so within this.
const NODE_CONN_WAIT: Duration = Duration::from_secs(1);
/// What a node has answered arrives within this, from the other end of the world too. Later a node that leads no more is
/// waited for no longer: it may be dead, and its connection shows that later than its successor is known.
const ANSWER_TRAVELS: Duration = Duration::from_millis(300);
/// Pause before a call is tried again when nothing new was heard: a tenth of an election.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// Spread of that pause.
const RETRY_SPREAD: f64 = 0.5;
/// What another attempt needs: the longest pause before it, and the wait for a connection. A call that
/// nobody did says so before its deadline; at the deadline its outcome would be called unknown.
const RETRY_NEEDS: Duration = RETRY_PAUSE.saturating_mul(3);

/// Finds the owner of a group. Cheap to clone.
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

/// What doors are made of.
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

    /// Serves a group from here whenever this node leads it.
    pub(crate) fn serve(
        &self,
        group: u32,
        owner: Arc<dyn Door>,
        leadership: watch::Receiver<Leadership>,
    ) {
        self.shared.owners.write().insert(group, owner);
        self.shared.routes.follow(group, leadership);
    }

    /// Serves a group no more.
    pub(crate) fn leave(&self, group: u32) {
        self.shared.owners.write().remove(&group);
        self.shared.routes.leave(group);
    }

    /// Keeps a connection to each of `peers` and to nobody else.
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

    /// Forgets owners and connections, so that nothing keeps what they hold.
    pub(crate) fn close(&self) {
        self.shared.owners.write().clear();
        self.shared.links.lock().clear();
    }

    /// Whether the edge of `peer` can be reached from here.
    pub(crate) fn is_connected(&self, peer: u64) -> bool {
        self.open_conn(peer).is_some()
    }

    /// The connection to a peer, if there is one; none is begun.
    fn open_conn(&self, peer: u64) -> Option<Arc<Conn>> {
        self.shared.links.lock().get(&peer)?.conn()
    }

    /// Whether a majority of a cell's replicas is here and at the nodes that this one is connected to: then one of them may lead.
    pub(crate) fn reaches_majority(&self, id: CellId, cell: &Cell) -> bool {
        let is_here = self.local(id.0).is_some();
        let is_there = |node: &NodeId| match *node == self.own_edge() {
            true => is_here,
            false => self.is_connected(node.0),
        };
        cell.voters().filter(is_there).count() > cell.voters().count() / 2
    }

    /// Whether the way to a cell has been looked for long enough to know that this node is cut off from it: its clients are
    /// better off at another one than waiting here for a leader.
    fn is_cut_off(&self, group: u32, tries: &Tries) -> bool {
        let (parts, id) = (self.shared.routes.parts(), CellId(group));
        let cell = parts.cells.get(&id);
        tries.began.elapsed() >= NODE_CONN_WAIT
            && cell.is_some_and(|cell| !self.reaches_majority(id, cell))
    }

    /// The nodes whose edges can be reached from here.
    pub(crate) fn connected(&self) -> Vec<u64> {
        let links = self.shared.links.lock();
        let there = links.iter().filter(|(_, link)| link.conn().is_some());
        there.map(|(peer, _)| *peer).collect()
    }

    fn own_edge(&self) -> NodeId {
        NodeId(self.shared.speaker.node_id)
    }

    /// The owner of a group on this node, whether or not it leads.
    fn local(&self, group: u32) -> Option<Arc<dyn Door>> {
        self.shared.owners.read().get(&group).cloned()
    }

    /// A call that came through `edge`: answered here or not at all.
    pub(crate) async fn call_here(&self, edge: NodeId, mut call: ForwardCall) -> CallAnswer {
        self.shared.routes.check(call.group)?;
        call.edge = edge.0;
        match self.local(call.group) {
            Some(owner) => owner.call(call).await,
            None => Err(refuse::not_leader(self.shared.routes.hint(call.group))),
        }
    }

    /// A stream that came through `edge`: served here or not at all.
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

    /// The connection to a peer; waits for one until `deadline`.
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

    /// Resolves when another node than `peer` has led a group for so long that no answer of `peer` is on its way.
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

    /// Whether a client has named a cell that does not exist. A new cell is known everywhere soon
    /// after its birth, so that is waited for; a node that is behind, as one that has just joined, cannot tell.
    fn names_no_cell(&self, group: u32, refusal: &Refusal, tries: &Tries) -> bool {
        refusal.reason() == ErrorReason::ClusterForming
            && tries.began.elapsed() >= CELL_NEWS_WAIT
            && self.shared.routes.is_unknown_cell(group)
    }

    /// Waits for news about the leader of `group`, or a short pause. `false` when the deadline
    /// leaves no time for another attempt.
    async fn again(
        &self,
        (group, asked): (u32, Route),
        refusal: &Refusal,
        tries: &mut Tries,
    ) -> bool {
        let hinted = refuse::leader_of(refusal);
        match (asked, hinted) {
            // It leads no more, or is sick, and knows nobody: another member may.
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

/// The attempts at one call or stream.
struct Tries {
    began: Instant,
    deadline: Instant,
    /// A hint was followed without a pause. Two nodes that name each other, as around an election,
    /// would else be asked in a circle as fast as they answer.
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

/// How long a call may take; 0 asks for the most.
pub(crate) fn patience(call: &ForwardCall) -> Duration {
    match call.deadline_ms {
        0 => CALL_DEADLINE_MAX,
        asked => Duration::from_millis(asked).min(CALL_DEADLINE_MAX),
    }
}

/// Whether a planted bug has the replica here answer, whoever leads.
fn is_answered_here(call: &ForwardCall) -> bool {
    let request = call.request.as_ref();
    let is_list = matches!(request, Some(forward_call::Request::ListConversations(_)));
    (planted(Mutant::ListAtFollower) && is_list)
        || (planted(Mutant::ReadAtFollower) && request.is_some_and(is_read))
}

/// Whether the call was certainly not done and another node may do it.
fn may_try_again(refusal: &Refusal) -> bool {
    matches!(
        refusal.reason(),
        ErrorReason::NotLeader | ErrorReason::ClusterForming
    )
}

/// Whether a call changes nothing.
fn reads(call: &ForwardCall) -> bool {
    call.request.as_ref().is_some_and(is_read)
}

/// What a caller is told of a call that was given to a connection.
fn as_answer(answered: Result<Result<CallAnswer, CallEnd>, Elapsed>, reads: bool) -> CallAnswer {
    match answered {
        Ok(Ok(answer)) => answer,
        Ok(Err(CallEnd::NotSent(refusal))) => Err(refusal),
        // A read that got lost can be asked again; anything else may have been done.
        Ok(Err(CallEnd::Broken)) if reads => Err(refuse::not_leader(None)),
        Err(_) if reads => Err(refuse::no_answer()),
        Ok(Err(CallEnd::Broken)) | Err(_) => Err(refuse::outcome_unknown()),
    }
}

/// What a call is told that has no answer by its deadline: a read can be asked again.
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
