//! Readiness: whether the node should receive client traffic, and if not, why.
//!
//! Readiness is published on every change, from the first leader election until shutdown. A
//! starting node is not ready until its control replica has caught up and knows all cells. A ready
//! node stays ready through an election, through the failure of one cell while others work, and
//! through the loss of the control group while cells work. The `http_admin` module and
//! `api::Health` expose the result, and the `drain` module handles shutdown.

use std::sync::Arc;
use std::time::Duration;

use domain::control::ControlParts;
use domain::control::placement::VOTING_SITES_MIN;
use domain::ids::{CellId, NodeId};
use ports::{Group, Halt, Machine};
use raft::{GroupHandle, Profile};
use runtime::Stop;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::admin;
use crate::cells::Cells;
use crate::control::{CONTROL_NAME, ControlMachine, StateWatch};
use crate::follow;
use crate::homes::Known;
use crate::start::Running;
use crate::status::Notes;

/// Polling interval while waiting for the first leader.
const FIRST_EVERY: Duration = Duration::from_millis(10);
/// Polling interval after the first leader has been elected.
const EVERY: Duration = Duration::from_millis(250);
/// Delay before a starting node logs what it is waiting for. Sites that start together have found
/// each other by then.
const FORMING_WAIT: Duration = Duration::from_secs(5);
/// Number of election timeouts without contact with a quorum after which a group counts as
/// unavailable: one for the leader lease, one for a follower's longest wait, and one for a split
/// vote.
const SILENT_ELECTIONS: u32 = 3;
/// Lower bound for the quorum contact timeout. Matches the time for which a leader still counts a
/// silent member as reachable.
const SILENT_MIN: Duration = Duration::from_secs(2);
/// The problem reported while the node is starting.
const STARTING: &str = "the node is starting: waiting for leader elections and log catch-up";
/// The problem reported while the node is shutting down.
const LEAVING: &str = "the node is shutting down";

/// The problem reported by a node that started while the control group had no quorum.
const UNTOLD: &str = "no contact with a control group quorum since startup, so this node cannot tell whether a cell was abandoned";
/// The problem reported by a node whose control replica has halted while other replicas continued.
const OUTRUN: &str = "the local control group replica is halted and other nodes have moved ahead, so this node's \
 shard map is stale";

/// The node's published readiness and problems.
pub(crate) struct Said {
    /// True if the node accepts client requests.
    pub(crate) is_ready: watch::Sender<bool>,
    /// One message per current problem. A ready node can also have problems.
    pub(crate) troubles: watch::Sender<Vec<String>>,
}

impl Said {
    /// Creates the state of a starting node, which is not ready.
    pub(crate) fn new() -> Self {
        Self {
            is_ready: watch::Sender::new(false),
            troubles: watch::Sender::new(vec![STARTING.to_owned()]),
        }
    }

    /// Returns receivers for the admin HTTP server.
    pub(crate) fn subscribe(&self) -> admin::State {
        admin::State {
            ready: self.is_ready.subscribe(),
            troubles: self.troubles.subscribe(),
        }
    }
}

/// Computes the node's readiness from its replicas and the control state.
pub(crate) struct Readiness {
    pub(crate) node: Arc<Running>,
    pub(crate) control: StateWatch,
    pub(crate) touch: Touch,
    pub(crate) known: Known,
    /// Reports how far the peers' control replicas have advanced.
    pub(crate) notes: Notes,
}

impl Readiness {
    /// Keeps the node's readiness up to date until `stop` is canceled.
    pub(crate) async fn run(self, stop: Stop) {
        stop.unless(self.follow()).await;
    }

    async fn follow(&self) {
        let began = Instant::now();
        while !self.has_leaders() {
            if began.elapsed() >= FORMING_WAIT {
                self.say_what_lacks();
            }
            sleep(FIRST_EVERY).await;
        }
        follow::caught_up(&self.known, &self.node.cells).await;
        let mut said = None;
        while !self.node.cluster.is_leaving() {
            let found = self.found();
            if said.as_ref() != Some(&found) {
                self.say(&found).await;
                said = Some(found);
            }
            sleep(EVERY).await;
        }
        self.node
            .said
            .troubles
            .send_replace(vec![LEAVING.to_owned()]);
    }

    /// Reports what a starting node is waiting for, such as more sites. Logs each distinct reason
    /// once.
    fn say_what_lacks(&self) {
        let lacks = lacks_sites(&self.control.latest());
        let reason = lacks.unwrap_or_else(|| STARTING.to_owned());
        let is_news = self.node.said.troubles.send_if_modified(|said| {
            let is_news = *said != [reason.as_str()];
            if is_news {
                *said = vec![reason.clone()];
            }
            is_news
        });
        if is_news {
            let at_node = &self.node.identity.node_name;
            tracing::warn!(at_node, reason, "the node is not ready yet");
        }
    }

    /// Publishes the result of a readiness check to the admin and gRPC health endpoints, unless the
    /// node is shutting down.
    async fn say(&self, found: &Found) {
        let node = &self.node;
        let is_ready = found.is_ready;
        node.said.troubles.send_replace(found.troubles.clone());
        // Shutdown sets its flag before it clears readiness, so checking the flag under this lock
        // cannot undo that.
        let mut drains = false;
        node.said.is_ready.send_if_modified(|said| {
            drains = node.cluster.is_leaving();
            !drains && std::mem::replace(said, is_ready) != is_ready
        });
        if drains {
            return;
        }
        node.health.set_ready(is_ready).await;
        if node.cluster.is_leaving() {
            node.health.set_ready(false).await;
            return;
        }
        let at_node = &node.identity.node_name;
        let reason = found.troubles.join("; ");
        match (is_ready, found.troubles.is_empty()) {
            (true, true) => tracing::info!(at_node, "the node is ready"),
            (true, false) => {
                tracing::warn!(at_node, reason, "the node is ready, but some Raft groups are unavailable");
            }
            (false, _) => tracing::warn!(at_node, reason, "the node is not ready"),
        }
    }

    /// Returns true once a local cell has a leader or a remote cell is within reach, so that
    /// clients can be served.
    ///
    /// Cells are known from the control group's log, which can be read without a leader.
    fn has_leaders(&self) -> bool {
        let cells = self.node.cells.seated();
        let led = |cell: &Arc<crate::cells::LocalCell>| has_leader(&cell.group);
        cells.iter().any(led) || (self.has_cells_elsewhere() && self.touch.is_there())
    }

    /// Returns true if there is a cell in which this node is not a voter. Requests for such cells
    /// are forwarded.
    fn has_cells_elsewhere(&self) -> bool {
        let us = NodeId(self.node.identity.node_id);
        let control = self.control.latest();
        control.cells.values().any(|cell| !cell.has_vote(us))
    }

    /// Determines whether the node can serve clients, and lists its problems.
    fn found(&self) -> Found {
        if let Some(obstacle) = self.obstacle() {
            return Found {
                is_ready: false,
                troubles: vec![obstacle],
            };
        }
        let silent = self.touch.silent;
        let control = obstacle_of(&self.node.control, CONTROL_NAME, silent);
        let cells = self.node.cells.seated();
        let cells = cells.iter();
        let cells = cells.map(|cell| obstacle_of(&cell.group, &cell.name, silent));
        let cells: Vec<Option<String>> = cells.collect();
        let asks_others = cells.is_empty() || self.has_cells_elsewhere();
        Found::of_groups(control, cells, asks_others && self.touch.is_there())
    }

    /// Returns a problem that makes the node unready regardless of the state of its cells.
    fn obstacle(&self) -> Option<String> {
        if let store::Health::Failed { reason } = &*self.node.wal.health().borrow() {
            return Some(format!("the write-ahead log has failed: {reason}"));
        }
        let halted = self.node.control.halted();
        if is_outrun(halted.borrow().as_deref(), self.notes.control_applied()) {
            return Some(OUTRUN.to_owned());
        }
        if self.known.untold().is_some() {
            return Some(UNTOLD.to_owned());
        }
        let us = NodeId(self.node.identity.node_id);
        if self.control.latest().drained(us).is_some() {
            // Omit the operator and the reason, because this port is unauthenticated.
            return Some("an operator drained this node; run `antiphon status` for details".to_owned());
        }
        None
    }
}

/// The result of one readiness check.
#[derive(Debug, PartialEq, Eq)]
struct Found {
    is_ready: bool,
    /// One message per current problem.
    troubles: Vec<String>,
}

impl Found {
    /// Derives readiness from the problem, if any, of the control group and of each local cell.
    ///
    /// One unavailable group does not make the node unready, because a group without a quorum is
    /// just as unavailable through any other node. `reaches_others` is true if clients can be
    /// served by cells on other nodes.
    fn of_groups(
        control: Option<String>,
        cells: Vec<Option<String>>,
        reaches_others: bool,
    ) -> Self {
        Self {
            is_ready: reaches_others || cells.iter().any(Option::is_none),
            troubles: control
                .into_iter()
                .chain(cells.into_iter().flatten())
                .collect(),
        }
    }
}

/// Returns an explanation if the cluster has never served clients and has too few sites to start.
fn lacks_sites(parts: &ControlParts) -> Option<String> {
    let sites: Vec<&str> = parts.living_sites().map(|(id, _)| id.as_str()).collect();
    let lacks = VOTING_SITES_MIN.checked_sub(sites.len())?;
    let has_served = parts.cells.values().any(|cell| cell.running);
    (lacks > 0 && !sites.is_empty() && !has_served).then(|| {
        let names = sites.join(", ");
        format!(
            "the cluster has nodes only at {names} and needs {VOTING_SITES_MIN} sites before it \
             can serve clients, because two sites cannot tell a site failure from a network \
             partition. Run `antiphon join` at another site; the third site can be a witness \
             without agents"
        )
    })
}

/// Returns how long a group may be out of contact with its quorum before it counts as unavailable.
fn silent_for(profile: Profile) -> Duration {
    SILENT_MIN.max(profile.election_max() * SILENT_ELECTIONS)
}

/// Checks whether this node can reach a quorum of the control group or of any cell. A node that can
/// reach none is isolated.
pub(crate) struct Touch {
    control: GroupHandle<ControlMachine>,
    cells: Cells,
    silent: Duration,
}

impl Touch {
    pub(crate) fn new(
        control: GroupHandle<ControlMachine>,
        cells: Cells,
        profile: Profile,
    ) -> Self {
        let silent = silent_for(profile);
        Self {
            control,
            cells,
            silent,
        }
    }

    pub(crate) fn is_there(&self) -> bool {
        let seated = || self.cells.seated().into_iter();
        self.control.in_touch(self.silent)
            || seated().any(|cell| cell.group.in_touch(self.silent))
            || self.cells.reaches_others()
    }

    /// Returns true if this node can reach a quorum of the given cell.
    pub(crate) fn reaches(&self, cell: CellId) -> bool {
        self.cells.reaches(cell, self.silent)
    }
}

/// Returns true if a peer has applied the entry that halted the local control replica.
///
/// If an entry halts every replica, all nodes have the same shard map, so sending clients to
/// another node would not help.
fn is_outrun(halted: Option<&Halt>, others_applied: u64) -> bool {
    halted.is_some_and(|halt| halt.index <= others_applied)
}

fn has_leader<M: Machine>(group: &GroupHandle<M>) -> bool {
    group.leadership().borrow().leader.is_some()
}

fn obstacle_of<M: Machine>(group: &GroupHandle<M>, name: &str, silent: Duration) -> Option<String> {
    if group.halted().borrow().is_some() {
        return Some(format!("the local replica of {name} is halted"));
    }
    match group.in_touch(silent) {
        true => None,
        false => Some(format!("this node cannot reach a quorum of {name}")),
    }
}

#[cfg(test)]
mod tests {
    use ports::Cure;

    use super::*;
    use crate::control::step_test::Cluster;

    #[test]
    fn too_few_sites_is_reported_until_a_third_site_joins() {
        let two = Cluster::founded_at("sha").joined("fra", "fra-n1");
        let said = lacks_sites(two.control.parts()).expect("a third site is missing");
        assert!(
            said.starts_with("the cluster has nodes only at fra, sha and"),
            "{said}"
        );
        let three = two.joined("iad", "iad-n1");
        assert_eq!(lacks_sites(three.control.parts()), None);
        let unheard = ControlParts::default();
        assert_eq!(lacks_sites(&unheard), None, "a joining node does not know any sites yet");
    }

    #[test]
    fn node_is_unready_only_if_no_cell_is_available() {
        let broken = || Some("fra-c1 is broken".to_owned());
        let ready = |cells, others| Found::of_groups(None, cells, others).is_ready;
        assert!(ready(vec![broken(), None, None], false));
        assert!(!ready(vec![broken(), broken()], false));
        assert!(ready(vec![broken()], true), "a remote cell is reachable");
        assert!(ready(vec![], true));
        let told = Found::of_groups(None, vec![None, broken()], false).troubles;
        assert_eq!(told, ["fra-c1 is broken"]);
    }

    #[test]
    fn control_group_loss_is_reported_but_keeps_the_node_ready() {
        let lost = |name: &str| Some(format!("{name} is lost"));
        let found = Found::of_groups(lost("control"), vec![None, lost("fra-c1")], false);
        assert!(found.is_ready);
        assert_eq!(found.troubles, ["control is lost", "fra-c1 is lost"]);
        let cut_off = Found::of_groups(lost("control"), vec![lost("fra-c1")], false);
        assert!(!cut_off.is_ready);
        assert!(!Found::of_groups(lost("control"), vec![], false).is_ready);
    }

    #[test]
    fn halted_control_replica_is_stale_once_a_peer_applies_the_entry() {
        let halt = Halt {
            index: 40,
            reason: "the machine panicked".into(),
            cure: Cure::Skip,
        };
        assert!(is_outrun(Some(&halt), 40));
        assert!(!is_outrun(Some(&halt), 39), "the entry halted every replica");
        assert!(!is_outrun(None, 40));
    }
}
