//! Site health monitoring. The control group's leader collects reachability reports, and commits
//! lasting changes in site health, node absence and round-trip times.
//!
//! The monitor makes no calls while all sites are up and the leader is connected to every node. Its
//! conclusions are stored in the control state, so they survive a leader change. The `topology`
//! crate contains the rules for evaluating the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::control_state::ControlMachine;
use cluster::forward::Forwarder;
use futures::future::join_all;
use ports::Group;
use proto_api::v1 as api;
use proto_api::v1::SiteView;
use raft::GroupHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use topology::absence::{AbsenceTracker, unreachable_nodes};
use topology::command::{DrainTarget, Resume};
use topology::placement::rtt::{RttTracker, SiteRtts};
use topology::sites::{Debouncer, FailbackTimer, Reachability, SiteFailover, assess_sites};
use topology::state::SiteRecord;
use topology::{ControlCommand, ControlState, SiteState};
use types::ids::{NodeId, SiteId};

use super::Proposer;
use super::convert::drained_view;
use super::reconcile::{request_id, system_author};
use crate::observations::PeerObservations;

/// Interval between health checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for one site's reachability report.
const REPORT_TIMEOUT: Duration = Duration::from_millis(800);

/// Monitors site health while this node leads the control group.
pub struct SiteMonitor {
    /// The ID of this node.
    pub node: NodeId,
    /// The local replica of the control group.
    pub group: GroupHandle<ControlMachine>,
    /// Submits commands to the control group.
    pub proposer: Proposer,
    /// Sends calls to group leaders and to other nodes.
    pub forwarder: Forwarder,
    /// The measured round-trip times between sites.
    pub observations: PeerObservations,
}

impl SiteMonitor {
    /// Runs the monitor until `stop` is canceled. It is idle while this node is not the leader.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.watch()).await;
    }

    async fn watch(&self) {
        let clock = &self.proposer.env.timer_clock;
        let started = clock.now();
        let mut leadership = self.group.leadership();
        let mut rtt_tracker = RttTracker::default();
        let (mut debouncer, mut failback) = (Debouncer::default(), FailbackTimer::default());
        let mut absence_tracker = AbsenceTracker::default();
        loop {
            if !leadership.borrow_and_update().is_self {
                (debouncer, failback) = (Debouncer::default(), FailbackTimer::default());
                absence_tracker = AbsenceTracker::default();
                if leadership.wait_for(|known| known.is_self).await.is_err() {
                    return;
                }
            }
            let control = self.proposer.state().latest();
            let (evaluated, silent) = if self.is_all_healthy(&control) {
                (None, Some(BTreeSet::new()))
            } else {
                let reachability = self.reachability(&control).await;
                (assess_sites(&control, &reachability), unreachable_nodes(&control, &reachability))
            };
            let now_ms = clock.since_ms(started);
            let now = self.proposer.now();
            for (site, state) in debouncer.due(&control, evaluated.as_ref(), now) {
                self.declare_site(site, state).await;
            }
            for (node, absent) in absence_tracker.due(&control, silent.as_ref(), now_ms) {
                self.declare_node(node, absent).await;
            }
            for site in failback.due(&control, now_ms) {
                self.fail_back(&control, site).await;
            }
            if let Some(own) = control.nodes.get(&self.node)
                && let Some((site, rtts_ms)) =
                    rtt_tracker.due(&control, &self.observations.rtts_by_site(&own.site), now_ms)
            {
                self.record_rtts(site, rtts_ms).await;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn record_rtts(&self, site: SiteId, rtts_ms: SiteRtts) {
        let measured = ControlCommand::RecordSiteRtts { site, rtt_ms: rtts_ms };
        if let Err(error) = self.proposer.propose(measured).await {
            tracing::debug!(%error, "failed to record a site's round-trip times");
        }
    }

    fn can_reach(&self, node: NodeId) -> bool {
        node == self.node || self.forwarder.is_connected(node.0)
    }

    fn is_all_healthy(&self, state: &ControlState) -> bool {
        let all_up = state.member_sites().all(|(_, site)| site.state == SiteState::Up);
        let is_linked = |id: NodeId| id == self.node || self.forwarder.is_directly_connected(id.0);
        all_up && state.member_nodes().all(|(id, _)| is_linked(id))
    }

    /// Collects the set of directly reachable nodes from one node per site: this node for its own
    /// site, and the first connected node for every other site.
    async fn reachability(&self, state: &ControlState) -> Reachability {
        let mut reporters: BTreeMap<&SiteId, NodeId> = BTreeMap::new();
        for (id, node) in state.member_nodes().filter(|(id, _)| self.can_reach(*id)) {
            reporters.entry(&node.site).or_insert(id);
        }
        if let Some(own) = state.nodes.get(&self.node) {
            reporters.insert(&own.site, self.node);
        }
        let answers = reporters.into_iter().map(|(site, node)| async move {
            let hears = if node == self.node {
                self.forwarder.direct_peers()
            } else {
                self.forwarder.node_status(node.0, REPORT_TIMEOUT).await?.connected_nodes
            };
            let nodes = hears.into_iter().map(NodeId).chain([node]).collect();
            Some((site.clone(), nodes))
        });
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// Lets leadership return to a recovered site, as `antiphon site resume` would. Takes effect
    /// once each time the site is declared up.
    async fn fail_back(&self, state: &ControlState, site: SiteId) {
        let name = site.to_string();
        // A site name may be too long for a request ID, so use the site's index instead.
        let at = state.sites.range(..&site).count();
        let since = state.sites.get(&site).map_or(0, |site| site.since_wall_ms);
        let request_id = request_id(&format!("failback-{at}-{since}"));
        let (Ok(request_id), Ok(by)) = (request_id, system_author()) else {
            return;
        };
        let resume =
            ControlCommand::Resume(Resume { request_id, by, target: DrainTarget::Site(site) });
        match self.proposer.propose(resume).await {
            Ok(_) => tracing::warn!(site = name, "failed back to a recovered site"),
            Err(error) => {
                tracing::warn!(site = name, %error, "could not fail back to a recovered site")
            }
        }
    }

    async fn declare_node(&self, node: NodeId, absent: bool) {
        let declared = ControlCommand::SetNodeAbsent { node, absent };
        let node = self.proposer.state().latest().node_name(node);
        match self.proposer.propose(declared).await {
            Ok(_) => tracing::warn!(%node, absent, "recorded a change in node absence"),
            Err(error) => {
                tracing::warn!(%node, absent, %error, "failed to record a change in node absence")
            }
        }
    }

    async fn declare_site(&self, site: SiteId, state: SiteState) {
        let (name, state_name) = (site.to_string(), format!("{state:?}"));
        let declared = ControlCommand::SetSiteState { site, state };
        match self.proposer.propose(declared).await {
            Ok(_) => {
                tracing::warn!(site = name, state = state_name, "recorded a change in site health")
            }
            Err(error) => {
                tracing::warn!(site = name, state = state_name, %error, "failed to record a change in site health")
            }
        }
    }
}

/// Adds each site's health to the per-site statistics in `views`. `isolated` is this node's site if
/// this node cannot reach a quorum.
pub fn add_site_health(control: &ControlState, isolated: Option<&str>, views: &mut Vec<SiteView>) {
    let standby = topology::placement::standby_site(control).map(|(site, _)| site);
    for (id, site) in control.member_sites() {
        let at = views.binary_search_by(|view| view.site.as_str().cmp(id.as_str()));
        let at = at.unwrap_or_else(|at| {
            let site = id.to_string();
            views.insert(at, SiteView { site, ..SiteView::default() });
            at
        });
        let (state, since_wall_ms) = if isolated == Some(id.as_str()) {
            (api::SiteState::Isolated, 0)
        } else {
            displayed_state(site)
        };
        views[at].state = state.into();
        views[at].state_since_wall_ms = since_wall_ms;
        views[at].drained = site.drained.as_ref().map(drained_view);
        views[at].failed_over = site.failover != SiteFailover::Inactive;
        views[at].holds_copy = standby.as_ref() == Some(id);
    }
}

/// Returns a site's displayed state and the time at which that state began, in Unix milliseconds.
fn displayed_state(site: &SiteRecord) -> (api::SiteState, u64) {
    let state = match (site.state, &site.drained) {
        (SiteState::Down | SiteState::ExtendedOutage, _) => api::SiteState::Down,
        (_, Some(drained)) => return (api::SiteState::Draining, drained.wall_ms),
        (SiteState::Degraded, None) => api::SiteState::Degraded,
        (SiteState::Up, None) => api::SiteState::Up,
    };
    (state, site.since_wall_ms)
}
