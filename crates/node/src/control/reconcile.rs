//! The control group leader's reconciliation loop: runs the actions chosen by the `step` module
//! until none remain.
//!
//! The loop is level-triggered. A failed action is retried after a delay, and other actions can run
//! in the meantime.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::cell::command::{GiveAgents, TakeRegion};
use domain::cell::version::NEWEST_VERSION;
use domain::control::command::{
    Addresses, ApplyPlan, ClusterId, CreateCell, Found, Profile, RemoveNode,
};
use domain::control::{ControlCommand, ControlParts};
use domain::ids::{
    AgentId, CellId, LogIndex, NodeId, NodeName, PlanVersion, RequestId, SiteId, StaffId,
};
use futures::future::join_all;
use pb::raft::v1::GiveRegionRequest;
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use ports::{Group, GroupStatus};
use raft::{Directory, GroupHandle, Member};
use runtime::{Env, Stop};
use store::Identity;
use tokio::time::{Instant, timeout};
use wire::cell::moves::{give_agents_to_wire, take_region_to_wire};

use super::machine::ControlMachine;
use super::step::{self, Action, NewCell, Seen};
use super::{Derived, Proposer, codec, convert};
use crate::cells::Cells;
use crate::found::Founding;
use crate::join::Advertised;
use crate::members::member;

/// Polling interval while the control state does not change.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Polling interval while the cluster is forming.
const LOOK_EVERY_FORMING: Duration = Duration::from_millis(10);
/// Timeout for one action.
const DUTY_WAIT: Duration = Duration::from_secs(5);
/// Backoff after a failed action on a node, and the minimum delay between region moves.
const REST: Duration = Duration::from_secs(2);
/// A member counts as responsive if it acknowledged the leader within this many milliseconds.
const FRESH_MS: u64 = 1_000;
/// Maximum replication lag, in entries, at which a learner can be promoted to voter.
const TRAIL_MAX: u64 = 1_000;
/// Interval for asking cells to release idle agents that belong in another cell. Such agents move
/// at the end of a shift.
const AGENTS_EVERY: Duration = Duration::from_secs(5);
/// The author recorded for commands that the leader issues automatically.
pub(crate) const SYSTEM: &str = "antiphon";

/// Drives the cluster toward its desired state while this node leads the control group.
pub(crate) struct Reconciler {
    pub(crate) env: Env,
    pub(crate) group: GroupHandle<ControlMachine>,
    pub(crate) proposer: Proposer,
    pub(crate) cells: Cells,
    pub(crate) identity: Identity,
    pub(crate) advertised: Advertised,
    pub(crate) directory: Directory,
    pub(crate) dir: PathBuf,
    pub(crate) founding: Option<Founding>,
    pub(crate) before: Before,
}

/// State that the reconciler keeps between passes.
#[derive(Default)]
pub(crate) struct Before {
    /// Nodes for which an action failed, with the end of each node's backoff.
    resting: BTreeMap<u64, Instant>,
    /// The last time that cells were asked to release agents.
    agents_asked: Option<Instant>,
    /// The earliest time for the next region move. Regions move one at a time, and a failed move is
    /// not retried immediately.
    regions_from: Option<Instant>,
    /// The cells that have a pending membership change.
    changing: Derived<Vec<CellId>>,
    /// The control state and observation of the last pass that found nothing to do.
    settled: Option<(Arc<ControlParts>, Seen)>,
}

impl Before {
    /// Returns true if an earlier pass found nothing to do for the same inputs. The next action
    /// depends only on these inputs.
    fn was_settled(&self, parts: &Arc<ControlParts>, seen: &Seen) -> bool {
        let settled = self.settled.as_ref();
        settled.is_some_and(|(then, saw)| Arc::ptr_eq(then, parts) && saw == seen)
    }
}

impl Reconciler {
    /// Runs the reconciliation loop until `stop` is canceled.
    pub(crate) async fn run(mut self, stop: Stop) {
        tokio::select! {
            biased;
            () = stop.stopped() => {}
            () = self.keep() => {}
        }
    }

    async fn keep(&mut self) {
        let mut leadership = self.group.leadership();
        let mut state = self.proposer.state().clone();
        loop {
            if leadership
                .wait_for(|leadership| leadership.is_self)
                .await
                .is_err()
            {
                return;
            }
            if self.turn().await {
                continue;
            }
            let forming = state.seen().cells.values().all(|cell| !cell.running);
            let pause = if forming {
                LOOK_EVERY_FORMING
            } else {
                LOOK_EVERY
            };
            tokio::select! {
                biased;
                changed = state.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Runs the next action. Returns true if there was one and it succeeded.
    async fn turn(&mut self) -> bool {
        let seen = self.look().await;
        let parts = self.proposer.state().latest();
        let next = match self.before.was_settled(&parts, &seen) {
            true => None,
            false => step::next(&parts, &seen),
        };
        let Some(action) = next else {
            self.before.settled = Some((Arc::clone(&parts), seen));
            self.forget_founding(parts.cluster.is_some() && !parts.plans.is_empty())
                .await;
            return false;
        };
        let node = match &action {
            Action::AddLearner(node) | Action::RemoveLearner(node) => Some(node.0),
            _ => None,
        };
        if let Action::MoveRegion { .. } = action {
            self.before.regions_from = Some(Instant::now() + REST);
        }
        let said = format!("{action:?}");
        match timeout(DUTY_WAIT, self.act(action)).await {
            Ok(Ok(())) => {
                tracing::info!(action = said, "completed a reconciliation action");
                true
            }
            Ok(Err(reason)) => self.failed(node, &said, &reason),
            Err(_) => self.failed(node, &said, "timed out"),
        }
    }

    fn failed(&mut self, node: Option<u64>, action: &str, reason: &str) -> bool {
        tracing::warn!(
            action,
            reason,
            "a reconciliation action failed and will be retried"
        );
        if let Some(node) = node {
            self.before.resting.insert(node, Instant::now() + REST);
        }
        false
    }

    async fn look(&mut self) -> Seen {
        let now = Instant::now();
        self.before.resting.retain(|_, until| *until > now);
        let status = self.group.status();
        Seen {
            voters: status.voters.iter().copied().collect(),
            is_joint: status.is_joint,
            learners: status.learners.iter().copied().collect(),
            resting: self.before.resting.keys().copied().collect(),
            silent: silent(&status).collect(),
            founding: self.founding.is_some(),
            complete: self.complete().await,
            cell_voters: self.cell_voters().await,
            let_go: self.let_go().await,
            regions_rest: self.before.regions_from.is_some_and(|from| now < from),
        }
    }

    /// Asks the cells to release idle agents that belong in another cell, and returns the released
    /// agents.
    async fn let_go(&mut self) -> Vec<(AgentId, LogIndex)> {
        if self
            .before
            .agents_asked
            .is_some_and(|at| at.elapsed() < AGENTS_EVERY)
        {
            return Vec::new();
        }
        self.before.agents_asked = Some(Instant::now());
        let to_move = self.proposer.state().latest().agents_to_move();
        let asking = to_move.into_iter().map(|(cell, agents)| {
            let asked = GiveAgents { agents };
            self.gone_from(cell, asked)
        });
        // Run concurrently, because a call to a leaderless cell blocks for its full timeout.
        join_all(asking).await.concat()
    }

    /// Asks one cell to release agents and returns those that it released. Returns an empty list if
    /// the call fails.
    async fn gone_from(&self, cell: CellId, asked: GiveAgents) -> Vec<(AgentId, LogIndex)> {
        let request = Request::GiveAgents(give_agents_to_wire(&asked));
        let Ok(Response::GiveAgents(response)) = self.cells.ask_leader(cell, request).await else {
            return Vec::new();
        };
        let released: BTreeSet<String> = response.agents.into_iter().collect();
        let of_cell = asked.agents.into_iter();
        of_cell
            .filter(|(agent, _)| released.contains(agent.as_str()))
            .collect()
    }

    /// Moves a region's customers from cell `from` to cell `to`.
    ///
    /// If `from` was abandoned it cannot list the customers with open conversations, so the cells
    /// that served the region earlier supply that list.
    async fn move_region(&self, region: SiteId, from: CellId, to: CellId) -> Result<(), String> {
        let parts = self.proposer.state().latest();
        let give = |earlier| {
            Request::GiveRegion(GiveRegionRequest {
                region: region.to_string(),
                to: to.0,
                earlier,
            })
        };
        let (asked, request) = match parts.is_given_up(from) {
            true => {
                for cell in parts.earlier_cells(&region, to) {
                    let told = self.cells.ask_leader(cell, give(true)).await;
                    told.map_err(|refusal| refusal.message)?;
                }
                let taken = TakeRegion {
                    region: region.clone(),
                    from,
                    customers: Vec::new(),
                    whole: true,
                };
                (to, Request::TakeRegion(take_region_to_wire(&taken)))
            }
            false => (from, give(false)),
        };
        let answer = self.cells.ask_leader(asked, request).await;
        answer.map_err(|refusal| refusal.message)?;
        let moved = ControlCommand::MoveRegion { region, cell: to };
        self.propose(moved).await
    }

    /// Returns the cells that are not yet marked as running and whose leader has replicated to
    /// every member.
    async fn complete(&self) -> BTreeSet<CellId> {
        let parts = self.proposer.state().latest();
        let mut complete = BTreeSet::new();
        for (id, _) in parts.cells.iter().filter(|(_, cell)| !cell.running) {
            if self.cells.is_complete(*id).await {
                complete.insert(*id);
            }
        }
        complete
    }

    /// Returns the current voters of each cell that has a pending membership change.
    async fn cell_voters(&mut self) -> BTreeMap<CellId, BTreeSet<u64>> {
        let parts = self.proposer.state().latest();
        let mut found = BTreeMap::new();
        let changing = self.before.changing.of(&parts, |parts| {
            let placed = step::changing(parts);
            placed.map(|placed| placed.cell).collect()
        });
        for cell in changing {
            if let Some(voters) = self.cells.voters(cell).await {
                found.insert(cell, voters);
            }
        }
        found
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        match action {
            Action::Found => self.propose(self.found()?).await,
            Action::FirstPlan => self.propose(self.first_plan()?).await,
            Action::AddLearner(node) => {
                let member = self.member(node).ok_or("the node is not in the control state")?;
                self.group
                    .add_learner(node.0, member)
                    .await
                    .map_err(|error| error.to_string())
            }
            Action::RemoveLearner(node) => {
                let removed = self.group.remove_learners(BTreeSet::from([node.0])).await;
                removed.map_err(|error| error.to_string())
            }
            Action::SetVoters(voters) => self
                .group
                .set_voters(voters)
                .await
                .map_err(|error| error.to_string()),
            Action::CreateCell(cell) => {
                let id = self.proposer.state().latest().next_cell;
                self.propose(create_cell(id, cell)?).await
            }
            Action::CellRunning(cell) => {
                self.pause_as_elsewhere(cell).await?;
                self.propose(ControlCommand::CellRunning { cell }).await
            }
            Action::PlaceCell(placed) => self.propose(ControlCommand::PlaceCell(placed)).await,
            Action::MoveRegion { region, from, to } => self.move_region(region, from, to).await,
            Action::MoveAgents(agents) => self.propose(ControlCommand::MoveAgents(agents)).await,
            Action::RemoveNode(node) => self.propose(remove_node(node)?).await,
        }
    }

    async fn propose(&self, command: ControlCommand) -> Result<(), String> {
        self.proposer
            .propose(command)
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    }

    fn member(&self, node: NodeId) -> Option<Member> {
        let parts = self.proposer.state().latest();
        let found = parts.nodes.get(&node)?;
        // Replication starts immediately, so set the address here to avoid racing with the address
        // watcher.
        self.directory.set(node.0, found.addresses.peer.clone());
        member(&parts, node)
    }

    fn found(&self) -> Result<ControlCommand, String> {
        let founding = self.founding.as_ref().ok_or("this node did not bootstrap the cluster")?;
        let site = SiteId::new(&self.identity.site).map_err(|error| error.to_string())?;
        Ok(ControlCommand::Found(Found {
            cluster: ClusterId::new(&self.identity.cluster_id)
                .map_err(|error| error.to_string())?,
            cluster_name: founding.cluster_name.clone(),
            profile: Profile::from_word(&self.identity.profile).unwrap_or(Profile::Lan),
            one_cell: founding.one_cell,
            node: NodeName::new(&self.identity.node_name).map_err(|error| error.to_string())?,
            site: convert::site_profile(site),
            addresses: Addresses {
                peer: self.advertised.peer.clone(),
                api: self.advertised.api.clone(),
            },
            program: crate::VERSION.to_owned(),
            machine: NEWEST_VERSION,
        }))
    }

    fn first_plan(&self) -> Result<ControlCommand, String> {
        let founding = self.founding.as_ref().ok_or("this node did not bootstrap the cluster")?;
        let plan =
            codec::parse_floor(&founding.floor).map_err(|_| "the initial routing configuration is invalid")?;
        Ok(ControlCommand::ApplyPlan(ApplyPlan {
            request_id: request_id("first-plan")?,
            by: system()?,
            expected: PlanVersion(0),
            plan: Arc::new(plan),
        }))
    }

    async fn forget_founding(&mut self, known: bool) {
        if known && self.founding.is_some() {
            match Founding::done(&self.env, &self.dir).await {
                Ok(()) => self.founding = None,
                Err(error) => tracing::warn!(%error, "failed to remove the bootstrap file"),
            }
        }
    }
}

/// Returns the learners that have not responded recently or lag too far behind.
fn silent(status: &GroupStatus) -> impl Iterator<Item = u64> + '_ {
    let there = |node: u64, matched: u64, ack_ms: Option<u64>| {
        let near = status.last_log.saturating_sub(matched) <= TRAIL_MAX;
        (near && ack_ms.is_none_or(|ack_ms| ack_ms <= FRESH_MS) && matched > 0)
            || status.voters.contains(&node)
    };
    let followers = status.followers.iter();
    followers
        .filter(move |one| !there(one.node, one.matched, one.last_ack_ms))
        .map(|one| one.node)
}

/// Builds the command that creates a cell. The request ID uses the cell ID, because a site name may
/// not be valid in a request ID.
fn create_cell(id: CellId, cell: NewCell) -> Result<ControlCommand, String> {
    Ok(ControlCommand::CreateCell(CreateCell {
        request_id: request_id(&format!("create-cell-{id}"))?,
        by: system()?,
        name: cell.name,
        home: cell.home,
        members: cell.members,
    }))
}

fn remove_node(node: NodeId) -> Result<ControlCommand, String> {
    Ok(ControlCommand::RemoveNode(RemoveNode {
        request_id: request_id(&format!("retired-{node}"))?,
        by: system()?,
        node,
    }))
}

pub(super) fn request_id(text: &str) -> Result<RequestId, String> {
    RequestId::new(text).map_err(|error| error.to_string())
}

pub(super) fn system() -> Result<StaffId, String> {
    StaffId::new(SYSTEM).map_err(|error| error.to_string())
}
