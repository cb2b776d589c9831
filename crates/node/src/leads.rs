//! The leader balancer: transfers leadership of Raft groups that another node should lead.
//!
//! The balancer runs once a second and on every control state change, and transfers one group at a
//! time. It never picks a voter that is unresponsive or lagging. A drained node keeps its
//! leaderships until its clients have moved. The `topology` crate chooses the preferred leader, and
//! the `drain` module handles shutdown.

use std::sync::Arc;
use std::time::Duration;

use domain::control::ControlParts;
use domain::control::leading::{Homeward, heir, successor};
use domain::ids::{NodeId, SiteId};
use futures::future::join_all;
use pb::raft::v1::NodeStatusResponse;
use ports::{Group as _, HandOverError};
use raft::{GroupHandle, RunningGroup};
use runtime::Stop;
use tokio::time::{Instant, sleep};

use crate::cells::Cells;
use crate::cluster::ClusterView;
use crate::control::{CONTROL_GROUP, CONTROL_NAME, ControlMachine, StateWatch};
use crate::doors::{Doors, millis};

/// Polling interval while the control state does not change.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout for a voter's status response.
const ASK_WAIT: Duration = Duration::from_secs(1);

/// Transfers this node's leaderships to the preferred leaders.
pub(crate) struct Leads {
    pub(crate) node: NodeId,
    pub(crate) group: GroupHandle<ControlMachine>,
    pub(crate) cells: Cells,
    pub(crate) control: StateWatch,
    pub(crate) doors: Doors,
    pub(crate) cluster: Arc<ClusterView>,
}

impl Leads {
    /// Runs the balancer until `stop` is canceled.
    pub(crate) async fn run(self, stop: Stop) {
        stop.unless(self.keep()).await;
    }

    async fn keep(&self) {
        let began = Instant::now();
        let mut control = self.control.clone();
        let mut homeward = Homeward::default();
        loop {
            control.seen();
            let now_ms = millis(began.elapsed());
            // The control group has no home site, because all sites use it equally.
            self.look(
                (CONTROL_GROUP, CONTROL_NAME, None),
                &self.group,
                &mut homeward,
                now_ms,
            )
            .await;
            for cell in self.cells.all() {
                let home = self.home_of(cell.id);
                let group = (cell.id.0, &*cell.name, home);
                self.look(group, &cell.group, &mut homeward, now_ms).await;
            }
            tokio::select! {
                biased;
                changed = control.changed() => if changed.is_err() { return },
                () = sleep(LOOK_EVERY) => {}
            }
        }
    }

    fn home_of(&self, cell: domain::ids::CellId) -> Option<SiteId> {
        let parts = self.control.latest();
        parts.cells.get(&cell).map(|cell| cell.home.clone())
    }

    async fn look(
        &self,
        (id, name, home): (u32, &str, Option<SiteId>),
        group: &RunningGroup,
        homeward: &mut Homeward,
        now_ms: u64,
    ) {
        if !group.leadership().borrow().is_self || self.cluster.is_clearing() {
            return;
        }
        let parts = self.control.latest();
        let heir_of = |near: &[NodeId]| heir(&parts, self.node, home.as_ref(), near);
        let voters = group.status().voters.into_iter().map(NodeId);
        let others: Vec<NodeId> = voters.filter(|voter| *voter != self.node).collect();
        // Query the voters only if one of them should take over.
        let heir = match heir_of(&others) {
            Some(_) => heir_of(&near(&self.doors, name, group).await),
            None => None,
        };
        let Some(to) = homeward.due(id, heir, now_ms) else {
            return;
        };
        match group.hand_to(to.0).await {
            Ok(()) => tracing::info!(group = name, to = to.0, "transferring leadership to the preferred leader"),
            Err(error) => {
                tracing::warn!(group = name, to = to.0, %error, "failed to transfer leadership to the preferred leader; will retry")
            }
        }
    }
}

/// Transfers leadership of a group to its preferred successor, or to the most up-to-date voter if
/// there is none.
pub(crate) async fn hand_on(
    (doors, name): (&Doors, &str),
    group: &RunningGroup,
    parts: &ControlParts,
    home: Option<&SiteId>,
) -> Result<(), HandOverError> {
    match successor(parts, home, &near(doors, name, group).await) {
        Some(next) => group.hand_to(next.0).await,
        None => group.transfer_leadership().await,
    }
}

/// Returns the followers that could take over leadership immediately: voters that are caught up,
/// responsive, and able to store and apply entries.
///
/// Any other voter still votes, but would give up leadership again.
pub(crate) async fn near(doors: &Doors, name: &str, group: &RunningGroup) -> Vec<NodeId> {
    let asked = group.heirs().await.into_iter().map(|node| async move {
        let account = doors.node_status(node, ASK_WAIT).await?;
        applies(&account, name).then_some(NodeId(node))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Returns true if a node reports that its replica of the group can store and apply entries: the
/// replica is not halted or stalled on disk I/O, and the disk is not full.
fn applies(account: &NodeStatusResponse, name: &str) -> bool {
    if account.no_room {
        return false;
    }
    // A node reports only its own replica as halted.
    let mut groups = account.groups.iter().filter(|group| group.group == name);
    let is_halted = groups.any(|group| group.members.iter().any(|one| one.halted.is_some()));
    !is_halted && account.stalled.iter().all(|stalled| stalled != name)
}

#[cfg(test)]
mod tests {
    use pb::api::v1::{GroupView, HaltView, MemberView};

    use super::*;

    #[test]
    fn halted_stalled_or_full_replica_is_not_a_transfer_target() {
        let halted = MemberView {
            halted: Some(HaltView::default()),
            ..MemberView::default()
        };
        let group = |group: &str, members: Vec<MemberView>| GroupView {
            group: group.to_owned(),
            members,
            ..GroupView::default()
        };
        let account = NodeStatusResponse {
            groups: vec![
                group("fra-c1", vec![MemberView::default()]),
                group("sha-c1", vec![halted]),
                group("iad-c1", Vec::new()),
            ],
            stalled: vec!["iad-c1".to_owned()],
            ..NodeStatusResponse::default()
        };
        let found = ["fra-c1", "sha-c1", "iad-c1"].map(|name| applies(&account, name));
        assert_eq!(found, [true, false, false]);
        let full = NodeStatusResponse {
            no_room: true,
            ..account
        };
        assert!(!applies(&full, "fra-c1"), "a leader with a full disk could not write its first entry");
    }
}
