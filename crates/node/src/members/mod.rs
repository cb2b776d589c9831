//! Cell membership changes. A cell's leader adds learners, promotes voters and removes nodes until
//! the membership matches the control state.
//!
//! The loop is level-triggered and makes one change at a time. If a change is interrupted, the next
//! leader continues it. The `step` module chooses the next change, and `control::reconcile` records
//! the result in the control group.

mod step;

use std::collections::BTreeSet;
use std::time::Duration;

use conversation::CellReplica;
use domain::control::ControlParts;
use domain::control::leading::successor;
use domain::control::placement::wanted_voters;
use domain::ids::{CellId, NodeId};
use futures::future::join_all;
use pb::raft::v1::NodeStatusResponse;
use ports::Group;
use raft::{GroupHandle, Member};
use runtime::Stop;
use tokio::time::{sleep, timeout};

use self::step::{Action, Seen};
use crate::archive::CellArchive;
use crate::control::{Derived, StateWatch};
use crate::doors::Doors;
use crate::leads::near;

/// Interval between membership checks.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Timeout for one membership change. A node that is still catching up at the timeout remains a
/// learner.
const DUTY_WAIT: Duration = Duration::from_secs(5);
/// Timeout for a member's status response.
const ASK_WAIT: Duration = Duration::from_secs(1);
/// Maximum lag, in entries, at which a replica counts as caught up.
const TRAIL_MAX: u64 = 1_000;

/// Reconciles one cell's Raft membership while this node leads the cell.
pub(crate) struct Members {
    pub(crate) cell: CellId,
    pub(crate) name: String,
    pub(crate) node: u64,
    pub(crate) group: GroupHandle<CellReplica>,
    pub(crate) archive: CellArchive,
    pub(crate) control: StateWatch,
    pub(crate) doors: Doors,
}

/// Returns a node's Raft member metadata, or `None` if the ID is not in the control state.
pub(crate) fn member(parts: &ControlParts, node: NodeId) -> Option<Member> {
    let found = parts.nodes.get(&node)?;
    Some(Member {
        name: found.name.to_string(),
        site: found.site.to_string(),
    })
}

impl Members {
    /// Runs the membership loop until `stop` is canceled. It is idle while this node is not the
    /// leader.
    pub(crate) async fn run(self, stop: Stop) {
        stop.unless(self.keep()).await;
    }

    async fn keep(&self) {
        let mut leadership = self.group.leadership();
        let mut wanted = Derived::default();
        while leadership.wait_for(|known| known.is_self).await.is_ok() {
            let seen = self.look(&mut wanted).await;
            let due = seen.and_then(|seen| step::next(&seen));
            let due = due.filter(|action| *action != Action::HandOver || !self.is_to_be_empty());
            let done = match due {
                Some(action) => self.change(action).await,
                None => false,
            };
            if !done {
                sleep(LOOK_EVERY).await;
            }
        }
    }

    /// Returns true if this node is drained. The leader balancer then transfers its leaderships,
    /// once its clients have moved.
    fn is_to_be_empty(&self) -> bool {
        self.control.latest().drained(NodeId(self.node)).is_some()
    }

    /// Observes the cell's membership. Returns `None`, without querying any peer, if no change is
    /// needed.
    async fn look(&self, wanted: &mut Derived<BTreeSet<u64>>) -> Option<Seen> {
        let parts = self.control.latest();
        parts.cells.get(&self.cell).filter(|cell| cell.running)?;
        let wanted = wanted.of(&parts, |parts| {
            let voters = wanted_voters(parts, self.cell).into_iter();
            voters.map(|node| node.0).collect()
        });
        let status = self.group.status();
        let seen = Seen {
            us: self.node,
            voters: status.voters.iter().copied().collect(),
            is_joint: status.is_joint,
            learners: status.learners.iter().copied().collect(),
            whole: BTreeSet::new(),
            wanted,
        };
        if seen.wanted == seen.voters && !seen.is_joint {
            return (!seen.learners.is_empty()).then_some(seen);
        }
        let least = status.committed.saturating_sub(TRAIL_MAX);
        let asked = seen.wanted.iter().map(|node| self.has_all(*node, least));
        let whole = join_all(asked).await.into_iter().flatten().collect();
        Some(Seen { whole, ..seen })
    }

    /// Returns `node` if its replica has applied the log up to index `least` and its archive is
    /// complete.
    async fn has_all(&self, node: u64, least: u64) -> Option<u64> {
        let whole = match node == self.node {
            true => self.archive.is_complete(),
            false => {
                let account = self.doors.node_status(node, ASK_WAIT).await?;
                is_whole(&account, &self.name, least)
            }
        };
        whole.then_some(node)
    }

    /// Runs one membership change. Returns true if it succeeded.
    async fn change(&self, action: Action) -> bool {
        let (cell, said) = (&self.name, format!("{action:?}"));
        match timeout(DUTY_WAIT, self.act(action)).await {
            Ok(Ok(())) => {
                tracing::info!(cell, action = said, "changed cell membership");
                true
            }
            Ok(Err(reason)) => {
                tracing::warn!(cell, action = said, reason, "a cell membership change failed and will be retried");
                false
            }
            Err(_) => {
                tracing::info!(cell, action = said, "a cell membership change is still in progress");
                false
            }
        }
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        let changed = match action {
            Action::Admit(node) => {
                let member = member(&self.control.latest(), NodeId(node));
                let member = member.ok_or("the node is not in the control state")?;
                self.group.add_learner(node, member).await
            }
            Action::HandOver => {
                let parts = self.control.latest();
                let home = parts.cells.get(&self.cell).map(|cell| &cell.home);
                // Skip voters that are also leaving, because they would have to transfer leadership
                // again.
                let stay = wanted_voters(&parts, self.cell);
                let mut near = near(&self.doors, &self.name, &self.group).await;
                near.retain(|node| stay.contains(node));
                let next = successor(&parts, home, &near).ok_or("none of the remaining voters is ready to lead yet")?;
                let handed = self.group.hand_to(next.0).await;
                return handed.map_err(|error| error.to_string());
            }
            Action::Vote(voters) => self.group.set_voters(voters).await,
            Action::Dismiss(node) => self.group.remove_learners(BTreeSet::from([node])).await,
        };
        changed.map_err(|error| error.to_string())
    }
}

/// Returns true if a node reports that it has applied the cell's log up to index `least` and that
/// its archive is complete.
fn is_whole(account: &NodeStatusResponse, cell: &str, least: u64) -> bool {
    let archive = account.node.as_ref().and_then(|node| node.archive.as_ref());
    let mut groups = account.groups.iter();
    let replica = groups.find(|group| group.group == cell);
    replica.is_some_and(|group| group.applied >= least) && archive.is_some_and(|kept| kept.complete)
}
