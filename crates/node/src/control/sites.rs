//! Site health monitoring. The control group's leader collects reachability reports, and commits
//! lasting changes in site health, node absence and round-trip times.
//!
//! The monitor makes no calls while all sites are up and the leader is connected to every node. Its
//! conclusions are stored in the control state, so they survive a leader change. The `topology`
//! crate contains the rules for evaluating the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use domain::control::absent::{Attendance, silent};
use domain::control::command::{Place, Resume};
use domain::control::distance::{Away, Ways};
use domain::control::sites::{Failback, Heard, Lasting, Lost, judge};
use domain::control::state::Site;
use domain::control::{ControlCommand, ControlParts, SiteState};
use domain::ids::{NodeId, SiteId};
use futures::future::join_all;
use pb::api::v1::{self as api, SiteView};
use ports::Group;
use raft::GroupHandle;
use runtime::Stop;
use tokio::time::{Instant, sleep};

use super::convert::drained_view;
use super::reconcile::{request_id, system};
use super::{ControlMachine, Proposer};
use crate::doors::{Doors, millis};
use crate::status::Notes;

/// Interval between health checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout for one site's reachability report.
const ASK_WAIT: Duration = Duration::from_millis(800);

/// Monitors site health while this node leads the control group.
pub(crate) struct Sites {
    pub(crate) node: NodeId,
    pub(crate) group: GroupHandle<ControlMachine>,
    pub(crate) proposer: Proposer,
    pub(crate) doors: Doors,
    pub(crate) notes: Notes,
}

impl Sites {
    /// Runs the monitor until `stop` is canceled. It is idle while this node is not the leader.
    pub(crate) async fn run(self, stop: Stop) {
        stop.unless(self.watch()).await;
    }

    async fn watch(&self) {
        let began = Instant::now();
        let mut leadership = self.group.leadership();
        let mut ways = Ways::default();
        let (mut lasting, mut failback) = (Lasting::default(), Failback::default());
        let mut attendance = Attendance::default();
        loop {
            if !leadership.borrow_and_update().is_self {
                (lasting, failback) = (Lasting::default(), Failback::default());
                attendance = Attendance::default();
                if leadership.wait_for(|known| known.is_self).await.is_err() {
                    return;
                }
            }
            let parts = self.proposer.state().latest();
            let (judged, silent) = match self.is_well(&parts) {
                true => (None, Some(BTreeSet::new())),
                false => {
                    let heard = self.heard(&parts).await;
                    (judge(&parts, &heard), silent(&parts, &heard))
                }
            };
            let now_ms = millis(began.elapsed());
            let now = self.proposer.now();
            for (site, state) in lasting.due(&parts, judged.as_ref(), now) {
                self.declare(site, state).await;
            }
            for (node, absent) in attendance.due(&parts, silent.as_ref(), now_ms) {
                self.declare_node(node, absent).await;
            }
            for site in failback.due(&parts, now_ms) {
                self.give_back(&parts, site).await;
            }
            if let Some(own) = parts.nodes.get(&self.node)
                && let Some(far) = ways.due(&parts, &self.notes.distances(&own.site), now_ms)
            {
                self.measured(far).await;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn measured(&self, (site, away_ms): (SiteId, Away)) {
        let measured = ControlCommand::MeasureSite { site, away_ms };
        if let Err(error) = self.proposer.propose(measured).await {
            tracing::debug!(%error, "failed to record a site's round-trip times");
        }
    }

    fn hears(&self, node: NodeId) -> bool {
        node == self.node || self.doors.is_connected(node.0)
    }

    fn is_well(&self, parts: &ControlParts) -> bool {
        let all_up = parts
            .living_sites()
            .all(|(_, site)| site.state == SiteState::Up);
        all_up && parts.living_nodes().all(|(id, _)| self.hears(id))
    }

    /// Collects the set of reachable nodes from one node per site: this node for its own site, and
    /// the first connected node for every other site.
    async fn heard(&self, parts: &ControlParts) -> Heard {
        let mut asked: BTreeMap<&SiteId, NodeId> = BTreeMap::new();
        for (id, node) in parts.living_nodes().filter(|(id, _)| self.hears(*id)) {
            asked.entry(&node.site).or_insert(id);
        }
        if let Some(own) = parts.nodes.get(&self.node) {
            asked.insert(&own.site, self.node);
        }
        let answers = asked.into_iter().map(|(site, node)| async move {
            let hears = match node == self.node {
                true => self.doors.connected(),
                false => self.doors.node_status(node.0, ASK_WAIT).await?.hears,
            };
            let nodes = hears.into_iter().map(NodeId).chain([node]).collect();
            Some((site.clone(), nodes))
        });
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// Fails back to a recovered site, as `antiphon site resume` would. Takes effect once each time
    /// the site is declared up.
    async fn give_back(&self, parts: &ControlParts, site: SiteId) {
        let name = site.to_string();
        // A site name may be too long for a request ID, so use the site's index instead.
        let at = parts.sites.range(..&site).count();
        let since = parts.sites.get(&site).map_or(0, |site| site.since_wall_ms);
        let request_id = request_id(&format!("failback-{at}-{since}"));
        let (Ok(request_id), Ok(by)) = (request_id, system()) else {
            return;
        };
        let given = ControlCommand::Resume(Resume {
            request_id,
            by,
            place: Place::Site(site),
        });
        match self.proposer.propose(given).await {
            Ok(_) => tracing::warn!(site = name, "failed back to a recovered site"),
            Err(error) => tracing::warn!(site = name, %error, "could not fail back to a recovered site"),
        }
    }

    async fn declare_node(&self, node: NodeId, absent: bool) {
        let declared = ControlCommand::DeclareNode { node, absent };
        match self.proposer.propose(declared).await {
            Ok(_) => tracing::warn!(%node, absent, "recorded a change in node absence"),
            Err(error) => tracing::warn!(%node, absent, %error, "failed to record a change in node absence"),
        }
    }

    async fn declare(&self, site: SiteId, state: SiteState) {
        let (name, said) = (site.to_string(), format!("{state:?}"));
        let declared = ControlCommand::DeclareSite { site, state };
        match self.proposer.propose(declared).await {
            Ok(_) => tracing::warn!(site = name, state = said, "recorded a change in site health"),
            Err(error) => {
                tracing::warn!(site = name, state = said, %error, "failed to record a change in site health")
            }
        }
    }
}

/// Adds each site's health to the per-site statistics in `views`. `isolated` is this node's site if
/// this node cannot reach a quorum.
pub(crate) fn show(parts: &ControlParts, isolated: Option<&str>, views: &mut Vec<SiteView>) {
    for (id, site) in parts.living_sites() {
        let at = views.binary_search_by(|view| view.site.as_str().cmp(id.as_str()));
        let at = at.unwrap_or_else(|at| {
            let site = id.to_string();
            views.insert(
                at,
                SiteView {
                    site,
                    ..SiteView::default()
                },
            );
            at
        });
        let (state, since_wall_ms) = match isolated == Some(id.as_str()) {
            true => (api::SiteState::Isolated, 0),
            false => shown(site),
        };
        views[at].state = state.into();
        views[at].state_since_wall_ms = since_wall_ms;
        views[at].drained = site.drained.as_ref().map(drained_view);
        views[at].led_elsewhere = site.lost != Lost::Nothing;
    }
}

/// Returns a site's displayed state and the time at which that state began, in Unix milliseconds.
fn shown(site: &Site) -> (api::SiteState, u64) {
    let state = match (site.state, &site.drained) {
        (SiteState::Down | SiteState::GivenUp, _) => api::SiteState::Down,
        (_, Some(drained)) => return (api::SiteState::Draining, drained.wall_ms),
        (SiteState::Degraded, None) => api::SiteState::Degraded,
        (SiteState::Up, None) => api::SiteState::Up,
    };
    (state, site.since_wall_ms)
}
