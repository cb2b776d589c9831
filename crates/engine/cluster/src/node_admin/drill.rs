//! The watchdog that ends a site failure drill. An isolated node polls the other sites over a side
//! channel that bypasses the isolation.
//!
//! A drill ends when its duration expires, when an operator ends it, or a few seconds after some
//! group loses its quorum without this site. The side channel carries no other requests and does
//! not count as a connection. The `isolation` module blocks the network, and `node::status` starts
//! drills.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use parking_lot::Mutex;
use platform::Network;
use proto_api::v1::DrillView;
use proto_internal::raft::v1::{WatchDrillRequest, WatchDrillResponse};
use storage::NodeIdentity;
use tokio::time::{Instant, sleep, timeout};
use topology::ControlState;
use topology::sites::{DEGRADE_AFTER_MS, StalledGroup, stalled_without};
use types::ids::{NodeId, SiteId};

use crate::control_state::{CONTROL_NAME, ControlStateWatch};
use crate::forward::{link, millis};

/// Interval at which a node that a drill has isolated asks the other sites whether the drill must
/// end.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout after which a node counts as unreachable. Connecting, TLS and one call take four
/// round trips of 250 ms.
const POLL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a Raft group may lack a quorum before the drill (a simulated site outage) is aborted.
/// This is enough for an election or a node restart, and equals the delay before a site is declared
/// degraded or down.
const QUORUM_LOSS_GRACE: Duration = Duration::from_millis(DEGRADE_AFTER_MS);

/// Upper bound on the delay of a request to start a drill that was still in flight when that drill
/// ended. After this time it has either arrived or been dropped with its connection.
const MAX_START_DELAY: Duration = Duration::from_secs(10);

/// This node's record of drills (simulated site outages). Cheap to clone.
#[derive(Clone, Default)]
pub struct DrillRegistry(Arc<Mutex<DrillRecords>>);

#[derive(Default)]
struct DrillRecords {
    /// The sites whose drill was ended, with the time and the operator. Holds at most one entry per
    /// site.
    ended: BTreeMap<SiteId, (Instant, String)>,
    /// The most recent drill that isolated this node.
    last: Option<DrillView>,
}

impl DrillRegistry {
    /// Records that `by` ended the drill of another site. That site finds out on its next poll.
    pub fn end(&self, site: SiteId, by: &str) {
        let by = match by {
            "" => "an operator",
            by => by,
        };
        let entry = (Instant::now(), by.to_owned());
        self.0.lock().ended.insert(site, entry);
    }

    /// Returns the operator who ended the site's drill, given that the drill has been running for
    /// `ran`.
    ///
    /// A node that received the start request late may have started after the drill was ended. That
    /// still counts as the same drill.
    pub fn ended_by(&self, site: &str, ran: Duration) -> Option<String> {
        let records = self.0.lock();
        let mut ended = records.ended.iter();
        let (_, (at, by)) = ended.find(|(id, _)| id.as_str() == site)?;
        (at.elapsed() < ran + MAX_START_DELAY).then(|| by.clone())
    }

    /// Returns the reason that a new drill of the site cannot start yet: a recent end request would
    /// end it immediately.
    pub fn cooldown_reason(&self, site: &str) -> Option<String> {
        let by = self.ended_by(site, Duration::ZERO)?;
        let seconds = MAX_START_DELAY.as_secs();
        Some(format!("{by} ended a drill of {site} less than {seconds} s ago"))
    }

    /// Returns the most recent drill that isolated this node.
    pub fn last(&self) -> Option<DrillView> {
        self.0.lock().last.clone()
    }

    pub(crate) fn record_completed(&self, drill: DrillView) {
        self.0.lock().last = Some(drill);
    }
}

/// Monitors the rest of the cluster from a node that is isolated by a drill.
pub(crate) struct DrillWatchdog {
    /// The underlying network, which bypasses the isolation.
    pub(crate) network: Arc<dyn Network>,
    pub(crate) identity: NodeIdentity,
    pub(crate) control: ControlStateWatch,
}

impl DrillWatchdog {
    /// Waits until the drill must end early, because an operator ended it or a group lost its
    /// quorum, and returns the reason.
    pub(crate) async fn wait_for_early_end(&self, started: Instant) -> String {
        let mut stuck_since = None;
        loop {
            sleep(POLL_INTERVAL).await;
            let state = self.control.latest();
            let answers = self.poll_peers(&state, started.elapsed()).await;
            let mut ended = answers.values().map(|answer| &answer.ended_by);
            if let Some(by) = ended.find(|by| !by.is_empty()) {
                return format!("ended by {by}");
            }
            let Some(stuck) = self.group_without_quorum(&state, &answers) else {
                stuck_since = None;
                continue;
            };
            if stuck_since.get_or_insert_with(Instant::now).elapsed() >= QUORUM_LOSS_GRACE {
                let site = &self.identity.site;
                return format!("{stuck} had no quorum without {site}");
            }
        }
    }

    fn group_without_quorum(
        &self,
        state: &ControlState,
        answers: &BTreeMap<NodeId, WatchDrillResponse>,
    ) -> Option<String> {
        let site = SiteId::new(&self.identity.site).ok()?;
        let reachable = answers.iter().map(|(node, answer)| {
            let reachable: BTreeSet<NodeId> =
                answer.connected_nodes.iter().copied().map(NodeId).collect();
            (*node, reachable)
        });
        let stuck = stalled_without(state, &site, &reachable.collect())?;
        Some(match stuck {
            StalledGroup::Control => CONTROL_NAME.to_owned(),
            StalledGroup::Cell(name) => name.to_owned(),
        })
    }

    /// Polls the nodes at the other sites and returns the responses that arrive in time.
    async fn poll_peers(
        &self,
        state: &ControlState,
        ran: Duration,
    ) -> BTreeMap<NodeId, WatchDrillResponse> {
        let others = state.member_nodes();
        let others = others.filter(|(_, node)| node.site.as_str() != self.identity.site);
        let requests = others.map(|(id, node)| {
            let pending = self.poll_peer(node.addresses.peer.clone(), ran);
            async move { Some((id, timeout(POLL_TIMEOUT, pending).await.ok()??)) }
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    async fn poll_peer(&self, address: String, ran: Duration) -> Option<WatchDrillResponse> {
        let channel = link::channel(Arc::clone(&self.network), address);
        let request = WatchDrillRequest {
            cluster_id: self.identity.cluster_id.clone(),
            site: self.identity.site.clone(),
            elapsed_ms: millis(ran),
        };
        let mut client = ForwardServiceClient::new(channel.await.ok()?);
        Some(client.watch_drill(request).await.ok()?.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn end_request_covers_late_starters_but_not_later_drills() {
        let drills = DrillRegistry::default();
        let second = Duration::from_secs(1);
        assert_eq!(drills.ended_by("fra", second), None);
        drills.end(SiteId::new("fra").unwrap(), "mia");
        tokio::time::advance(second).await;
        assert_eq!(drills.ended_by("fra", second * 5).as_deref(), Some("mia"));
        assert_eq!(drills.ended_by("sha", second * 5), None);
        let late = drills.ended_by("fra", second / 2);
        assert_eq!(late.as_deref(), Some("mia"), "the start request was still in flight");
        let why = drills.cooldown_reason("fra").expect("the next drill must wait");
        assert_eq!(why, "mia ended a drill of fra less than 10 s ago");
        tokio::time::advance(MAX_START_DELAY).await;
        assert_eq!(drills.cooldown_reason("fra"), None);
        assert_eq!(drills.ended_by("fra", second / 2), None, "a later drill is not affected");
    }
}
