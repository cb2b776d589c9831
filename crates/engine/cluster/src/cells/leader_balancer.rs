//! The leader balancer: transfers leadership of Raft groups that another node should lead.
//!
//! The balancer runs once a second and on every control state change, and transfers one group at a
//! time. It never picks a voter that is unresponsive, lagging or poorly connected. A drained node
//! keeps its leaderships until its clients have moved, and one that the others cannot call gives them
//! up. The `topology` crate chooses the preferred leader, and the `server` crate handles shutdown.

use std::time::Duration;

use futures::future::join_all;
use ports::{Group as _, TransferLeadershipError};
use raft::{GroupHandle, RunningGroup};
use tokio_util::sync::CancellationToken;
use topology::ControlState;
use topology::placement::leadership::{
    FailbackDamper, LeaderTransferAdvice, next_leader, recommended_transfer,
};
use types::ids::{NodeId, SiteId};

use crate::cells::CellHost;
use crate::cells::group_view::replica_fault;
use crate::control_state::{CONTROL_GROUP, CONTROL_NAME, ControlMachine, ControlStateWatch};
use crate::forward::Forwarder;

/// Polling interval while the control state does not change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for a voter's status response.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long most voters may lack a forwarding connection to their leader. This leaves time for a
/// splice. A connection ends after two seconds of silence, so a handover starts after seven in all.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);

/// Transfers leadership of the Raft groups that this node leads to the nodes that should lead them.
pub struct LeaderBalancer {
    /// The ID of this node.
    pub node: NodeId,
    /// The local replica of the control group.
    pub group: GroupHandle<ControlMachine>,
    /// The cell replicas on this node.
    pub cells: CellHost,
    /// The control state of the local replica.
    pub control: ControlStateWatch,
    /// Sends calls to group leaders and to other nodes.
    pub forwarder: Forwarder,
    /// Returns true while a drain is still moving this node's clients to other nodes.
    pub is_moving_clients: Box<dyn Fn() -> bool + Send + Sync>,
}

impl LeaderBalancer {
    /// Runs the balancer until `stop` is canceled.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.balance_loop()).await;
    }

    async fn balance_loop(&self) {
        let clock = &self.cells.shared.deps.env.timer_clock;
        let started = clock.now();
        let mut control = self.control.clone();
        let mut damper = FailbackDamper::default();
        loop {
            control.latest_and_mark_seen();
            let now_ms = clock.since_ms(started);
            // The control group has no home site, because all sites use it equally.
            self.balance_group(CONTROL_GROUP, CONTROL_NAME, None, &self.group, &mut damper, now_ms)
                .await;
            for cell in self.cells.all() {
                let home = self.home_of(cell.id);
                self.balance_group(cell.id.0, &cell.name, home, &cell.group, &mut damper, now_ms)
                    .await;
            }
            tokio::select! {
                biased;
                changed = control.changed() => if changed.is_err() { return },
                () = clock.wait_for_poll(POLL_INTERVAL) => {}
            }
        }
    }

    fn home_of(&self, cell: types::ids::CellId) -> Option<SiteId> {
        let state = self.control.latest();
        state.cells.get(&cell).map(|cell| cell.home.clone())
    }

    async fn balance_group(
        &self,
        id: u32,
        name: &str,
        home: Option<SiteId>,
        group: &RunningGroup,
        damper: &mut FailbackDamper,
        now_ms: u64,
    ) {
        let may_transfer = group.leadership().borrow().is_self && !(self.is_moving_clients)();
        let state = self.control.latest();
        // The damper must also see the rounds without a target, which restart its delay.
        let target =
            if may_transfer { self.recommend(&state, name, home, group).await } else { None };
        let Some(to) = damper.due(id, target, now_ms) else {
            return;
        };
        match group.transfer_leadership_to(to.0).await {
            Ok(()) => tracing::info!(
                group = name,
                to = state.node_name(to),
                "transferring leadership to the preferred leader"
            ),
            Err(error) => {
                tracing::warn!(group = name, to = state.node_name(to), %error, "failed to transfer leadership to the preferred leader; will retry")
            }
        }
    }

    async fn recommend(
        &self,
        state: &ControlState,
        name: &str,
        home: Option<SiteId>,
        group: &RunningGroup,
    ) -> Option<LeaderTransferAdvice> {
        let is_disk_stalled = self.cells.shared.deps.env.disk.stall().is_some();
        let pick_target = |near: &[NodeId]| {
            if is_disk_stalled {
                next_leader(state, home.as_ref(), near).map(LeaderTransferAdvice::Immediate)
            } else {
                recommended_transfer(state, self.node, home.as_ref(), near)
            }
        };
        let voters = group.status().voters.into_iter().map(NodeId);
        let others: Vec<NodeId> = voters.filter(|voter| *voter != self.node).collect();

        if self.is_unreachable_for(&others) {
            let eligible = eligible_voters(&self.forwarder, name, group).await;
            let next = next_leader(state, home.as_ref(), &eligible)?;
            tracing::warn!(group = name, "most voters cannot connect to this leader's peer port");
            return Some(LeaderTransferAdvice::Immediate(next));
        }

        // Query the voters only if one of them should take over.
        pick_target(&others)?;
        pick_target(&eligible_voters(&self.forwarder, name, group).await)
    }

    /// Returns true if most of a group's voters cannot forward calls to this node. Raft does not
    /// notice that, because the leader dials its followers.
    fn is_unreachable_for(&self, other_voters: &[NodeId]) -> bool {
        let edges = &self.cells.shared.deps.connected_edges;
        let gone =
            other_voters.iter().filter(|voter| edges.is_gone_for(**voter, UNREACHABLE_AFTER));
        gone.count() * 2 > other_voters.len() + 1
    }
}

/// Transfers leadership of a group to its preferred successor, or to the most up-to-date voter if
/// there is none.
pub async fn transfer_to_successor(
    forwarder: &Forwarder,
    name: &str,
    group: &RunningGroup,
    state: &ControlState,
    home: Option<&SiteId>,
) -> Result<(), TransferLeadershipError> {
    match next_leader(state, home, &eligible_voters(forwarder, name, group).await) {
        Some(next) => group.transfer_leadership_to(next.0).await,
        None => group.transfer_leadership().await,
    }
}

/// Returns the followers that could take over leadership immediately: voters that are caught up,
/// responsive, able to store and apply entries, and directly linked to this node and to a majority.
///
/// Any other voter still votes, but would give up leadership again.
pub(crate) async fn eligible_voters(
    forwarder: &Forwarder,
    name: &str,
    group: &RunningGroup,
) -> Vec<NodeId> {
    let voters = &group.status().voters;
    let requests = group.transfer_targets().await.into_iter().map(|node| async move {
        let node_status = forwarder.node_status(node, STATUS_TIMEOUT).await?;
        let is_reached =
            |voter: &&u64| **voter == node || node_status.connected_nodes.contains(voter);
        let reaches_majority = voters.iter().filter(is_reached).count() * 2 > voters.len();
        let is_eligible = reaches_majority
            && forwarder.is_directly_connected(node)
            && replica_fault(&node_status, name).is_none();
        is_eligible.then_some(NodeId(node))
    });
    join_all(requests).await.into_iter().flatten().collect()
}
