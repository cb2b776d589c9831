//! The watchdog that ends a site failure drill. An isolated node polls the other sites over a side
//! channel that bypasses the isolation.
//!
//! A drill ends when its duration expires, when an operator ends it, or a few seconds after some
//! group loses its quorum without this site. The side channel carries no other requests and does
//! not count as a connection. The `isolation` module blocks the network, and `status::start_drill`
//! starts drills.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use domain::control::ControlParts;
use domain::control::sites::{Stuck, WORSE_AFTER_MS, stuck_without};
use domain::ids::{NodeId, SiteId};
use futures::future::join_all;
use parking_lot::Mutex;
use pb::api::v1::DrillView;
use pb::raft::v1::{WatchDrillRequest, WatchDrillResponse};
use rpc::raft::v1::forward_service_client::ForwardServiceClient;
use runtime::Network;
use store::Identity;
use tokio::time::{Instant, sleep, timeout};

use crate::control::{CONTROL_NAME, StateWatch};
use crate::doors::{link, millis};

/// Interval for polling the other sites.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout after which a node counts as unreachable. Connecting and making one call takes three
/// round trips of 250 ms.
const ASK_WAIT: Duration = Duration::from_secs(1);
/// How long a group may lack a quorum before the drill is aborted. This is enough for an election
/// or a node restart, and equals the delay before a site is declared degraded or down.
const STUCK_FOR: Duration = Duration::from_millis(WORSE_AFTER_MS);

/// Upper bound on the delay of a start request that was in flight when the drill ended. After this
/// time it has either arrived or been dropped with its connection.
const LATE: Duration = Duration::from_secs(10);

/// This node's record of drills. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Drills(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// The sites whose drill was ended, with the time and the operator. Holds at most one entry per
    /// site.
    ended: BTreeMap<SiteId, (Instant, String)>,
    /// The most recent drill that isolated this node.
    last: Option<DrillView>,
}

impl Drills {
    /// Records that `by` ended the drill of another site. That site finds out on its next poll.
    pub(crate) fn end(&self, site: SiteId, by: &str) {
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
    pub(crate) fn ended_by(&self, site: &str, ran: Duration) -> Option<String> {
        let known = self.0.lock();
        let mut ended = known.ended.iter();
        let (_, (at, by)) = ended.find(|(id, _)| id.as_str() == site)?;
        (at.elapsed() < ran + LATE).then(|| by.clone())
    }

    /// Returns the reason that a new drill of the site cannot start yet: a recent end request would
    /// end it immediately.
    pub(crate) fn still_ends(&self, site: &str) -> Option<String> {
        let by = self.ended_by(site, Duration::ZERO)?;
        let seconds = LATE.as_secs();
        Some(format!(
            "{by} ended a drill of {site} less than {seconds} s ago"
        ))
    }

    /// Returns the most recent drill that isolated this node.
    pub(crate) fn last(&self) -> Option<DrillView> {
        self.0.lock().last.clone()
    }

    pub(crate) fn went_through(&self, drill: DrillView) {
        self.0.lock().last = Some(drill);
    }
}

/// Monitors the rest of the cluster from a node that is isolated by a drill.
pub(crate) struct Lookout {
    /// The underlying network, which bypasses the isolation.
    pub(crate) network: Arc<dyn Network>,
    pub(crate) identity: Identity,
    pub(crate) control: StateWatch,
}

impl Lookout {
    /// Waits until the drill must end early, because an operator ended it or a group lost its
    /// quorum, and returns the reason.
    pub(crate) async fn called_back(&self, began: Instant) -> String {
        let mut stuck_since = None;
        loop {
            sleep(LOOK_EVERY).await;
            let parts = self.control.latest();
            let answers = self.ask(&parts, began.elapsed()).await;
            let mut ended = answers.values().map(|answer| &answer.ended_by);
            if let Some(by) = ended.find(|by| !by.is_empty()) {
                return format!("ended by {by}");
            }
            let Some(stuck) = self.stuck(&parts, &answers) else {
                stuck_since = None;
                continue;
            };
            if stuck_since.get_or_insert_with(Instant::now).elapsed() >= STUCK_FOR {
                let site = &self.identity.site;
                return format!("{stuck} had no quorum without {site}");
            }
        }
    }

    fn stuck(
        &self,
        parts: &ControlParts,
        answers: &BTreeMap<NodeId, WatchDrillResponse>,
    ) -> Option<String> {
        let site = SiteId::new(&self.identity.site).ok()?;
        let hears = answers.iter().map(|(node, answer)| {
            let hears: BTreeSet<NodeId> = answer.hears.iter().copied().map(NodeId).collect();
            (*node, hears)
        });
        let stuck = stuck_without(parts, &site, &hears.collect())?;
        Some(match stuck {
            Stuck::Control => CONTROL_NAME.to_owned(),
            Stuck::Cell(name) => name.to_owned(),
        })
    }

    /// Polls the nodes at the other sites and returns the responses that arrive in time.
    async fn ask(
        &self,
        parts: &ControlParts,
        ran: Duration,
    ) -> BTreeMap<NodeId, WatchDrillResponse> {
        let others = parts.living_nodes();
        let others = others.filter(|(_, node)| node.site.as_str() != self.identity.site);
        let asked = others.map(|(id, node)| {
            let asking = self.ask_one(node.addresses.peer.clone(), ran);
            async move { Some((id, timeout(ASK_WAIT, asking).await.ok()??)) }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn ask_one(&self, address: String, ran: Duration) -> Option<WatchDrillResponse> {
        let channel = link::channel(Arc::clone(&self.network), address);
        let request = WatchDrillRequest {
            cluster_id: self.identity.cluster_id.clone(),
            site: self.identity.site.clone(),
            ran_ms: millis(ran),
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
        let drills = Drills::default();
        let second = Duration::from_secs(1);
        assert_eq!(drills.ended_by("fra", second), None);
        drills.end(SiteId::new("fra").unwrap(), "mia");
        tokio::time::advance(second).await;
        assert_eq!(drills.ended_by("fra", second * 5).as_deref(), Some("mia"));
        assert_eq!(drills.ended_by("sha", second * 5), None);
        let late = drills.ended_by("fra", second / 2);
        assert_eq!(late.as_deref(), Some("mia"), "the start request was still in flight");
        let why = drills.still_ends("fra").expect("the next drill must wait");
        assert_eq!(why, "mia ended a drill of fra less than 10 s ago");
        tokio::time::advance(LATE).await;
        assert_eq!(drills.still_ends("fra"), None);
        assert_eq!(drills.ended_by("fra", second / 2), None, "a later drill is not affected");
    }
}
