//! The duties of the control group's leader: does what `step` decides until nothing is left.
//! Promise: level-triggered; a duty that fails is tried again after a pause, others meanwhile.
//! Not here: deciding what is due (`step`).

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

/// How often the leader looks when nothing is heard.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How often it looks while the cluster forms.
const LOOK_EVERY_FORMING: Duration = Duration::from_millis(10);
/// One duty may take this long.
const DUTY_WAIT: Duration = Duration::from_secs(5);
/// A node that was tried in vain rests this long.
const REST: Duration = Duration::from_secs(2);
/// A member that answered the leader within this time is there.
const FRESH_MS: u64 = 1_000;
/// Entries that a learner may trail when it becomes a voter.
const TRAIL_MAX: u64 = 1_000;
/// How often cells are asked whether agents who belong elsewhere are free: they go at the end of a shift.
const AGENTS_EVERY: Duration = Duration::from_secs(5);
/// Who asks for what the leader does by itself.
pub(crate) const SYSTEM: &str = "antiphon";

/// What the duties need.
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

/// What is remembered from one look to the next.
#[derive(Default)]
pub(crate) struct Before {
    /// Nodes that were tried in vain, and until when they rest.
    resting: BTreeMap<u64, Instant>,
    /// When it was looked last whether cells should let agents go.
    agents_asked: Option<Instant>,
    /// No region is moved before: one at a time, and not again at once where it was in vain.
    regions_from: Option<Instant>,
    /// The cells whose members are to change.
    changing: Derived<Vec<CellId>>,
    /// With which state, and what was seen beside it, there was nothing to do last.
    settled: Option<(Arc<ControlParts>, Seen)>,
}

impl Before {
    /// Whether there was nothing to do with the same before: what is next follows from that alone.
    fn was_settled(&self, parts: &Arc<ControlParts>, seen: &Seen) -> bool {
        let settled = self.settled.as_ref();
        settled.is_some_and(|(then, saw)| Arc::ptr_eq(then, parts) && saw == seen)
    }
}

impl Reconciler {
    /// Runs until `stop`.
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

    /// Does the next thing. Whether there was one and it was done.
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
                tracing::info!(action = said, "the control group's leader acted");
                true
            }
            Ok(Err(reason)) => self.failed(node, &said, &reason),
            Err(_) => self.failed(node, &said, "no answer in time"),
        }
    }

    fn failed(&mut self, node: Option<u64>, action: &str, reason: &str) -> bool {
        tracing::warn!(
            action,
            reason,
            "a duty of the control group's leader failed"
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

    /// Has the cells let agents go who are free and belong elsewhere; those who have gone.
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
        // Side by side: a cell without a leader takes its whole patience to answer.
        join_all(asking).await.concat()
    }

    /// Those of the asked agents whom the cell has let go: none if it does not answer.
    async fn gone_from(&self, cell: CellId, asked: GiveAgents) -> Vec<(AgentId, LogIndex)> {
        let request = Request::GiveAgents(give_agents_to_wire(&asked));
        let Ok(Response::GiveAgents(said)) = self.cells.ask_leader(cell, request).await else {
            return Vec::new();
        };
        let said: BTreeSet<String> = said.agents.into_iter().collect();
        let of_cell = asked.agents.into_iter();
        of_cell
            .filter(|(agent, _)| said.contains(agent.as_str()))
            .collect()
    }

    /// The cell `to` has the region's customers when this returns. One that was given up has nothing to say of them: those that had
    /// them before say who has something open.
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

    /// Cells that are not marked as running and whose leader has heard every member.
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

    /// Who votes in the cells whose members are to change.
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
                let member = self.member(node).ok_or("the node is gone")?;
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
        // Replication begins at once: it must not race the task that follows addresses.
        self.directory.set(node.0, found.addresses.peer.clone());
        member(&parts, node)
    }

    fn found(&self) -> Result<ControlCommand, String> {
        let founding = self.founding.as_ref().ok_or("this node founded nothing")?;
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
        let founding = self.founding.as_ref().ok_or("this node founded nothing")?;
        let plan =
            codec::parse_floor(&founding.floor).map_err(|_| "the first floor plan has faults")?;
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
                Err(error) => tracing::warn!(%error, "the founding file cannot be removed"),
            }
        }
    }
}

/// Members that have not answered of late or are far behind.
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

/// Sites may have names that no request id can hold; a cell has a number.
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
