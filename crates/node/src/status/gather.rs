//! Collects the status of every node and merges the results into the cluster status.
//!
//! All members are queried concurrently, with a timeout of one second. The `diagnostics` module
//! derives problems and advice from the result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{Floor, FloorDetail};
use domain::control::ControlParts;
use domain::control::distance::Away;
use domain::control::given_up::GivenUp;
use domain::ids::{NodeId, SiteId};
use futures::future::join_all;
use pb::api::v1::{
    EndDrillRequest, EndDrillResponse, GetStatusResponse, GivenUpCell, GroupView, MemberView,
    NodeView, Refusal, SkipEntryRequest, SkipEntryResponse, VerifyCellRequest, VerifyCellResponse,
    WithdrawSiteRequest, WithdrawSiteResponse,
};
use pb::raft::v1::NodeStatusResponse;
use ports::Operator;
use raft::Profile;
use runtime::Stop;
use tokio::time::Instant;
use wire::control::away;

use super::distance::{Distances, Peer};
use super::sentences::{CLOCK_OFFSET_MS_MAX, conclude, order};
use super::{Account, Noted, Notes, OwnAccount};
use crate::control::CONTROL_NAME;
use crate::doors::millis;
use crate::refuse::field_invalid;

/// Timeout for one node's status response.
const ASK_WAIT: Duration = Duration::from_secs(1);
/// Interval for measuring clock offsets and round-trip times to peers.
const CLOCK_EVERY: Duration = Duration::from_secs(10);
/// Delay before the first measurement, and the interval while a new peer's round-trip time appears
/// too high.
const CLOCK_FIRST: Duration = Duration::from_secs(1);

/// Builds the cluster status by querying every member.
pub(crate) struct Gatherer {
    pub(crate) account: Arc<Account>,
    pub(crate) floor: Arc<dyn Floor>,
}

/// A peer's status response, with the round-trip time and clock offset measured for it.
struct Heard {
    account: NodeStatusResponse,
    round_trip: Duration,
    clock_offset_ms: i64,
}

#[async_trait::async_trait]
impl Operator for Gatherer {
    async fn status(&self) -> GetStatusResponse {
        let own = self.account.account();
        let (heard, floor) = tokio::join!(self.ask_all(), self.floor.floor(FloorDetail::Sums));
        let control = self.account.control.latest();
        let us = own.node.clone().unwrap_or_default();
        let view = |(id, node): (domain::ids::NodeId, &domain::control::state::Node)| {
            if id.0 == us.node_id {
                return us.clone();
            }
            heard
                .get(&id.0)
                .map_or_else(|| crate::control::node_view(id, node), |heard| heard.view())
        };
        let mut nodes: Vec<NodeView> = control.living_nodes().map(view).collect();
        nodes.sort_by(|a, b| (&a.site, &a.node).cmp(&(&b.site, &b.node)));
        let is_there = |id: NodeId| id.0 == us.node_id || heard.contains_key(&id.0);
        let mut problems = super::residency::problems(&control);
        problems.extend(super::leaving::problems(&control, is_there));
        let mut status = GetStatusResponse {
            cluster: control
                .cluster
                .as_ref()
                .map(|cluster| cluster.name.clone())
                .unwrap_or_default(),
            cluster_id: control
                .cluster
                .as_ref()
                .map(|cluster| cluster.id.to_string())
                .unwrap_or_default(),
            profile: control
                .cluster
                .as_ref()
                .map(|cluster| cluster.profile.to_string())
                .unwrap_or_default(),
            plan_version: control.plan_version().0,
            nodes,
            groups: with_unheard(groups(&own, &heard), &control),
            floor,
            answered_by: us.node,
            wall_ms: own.wall_ms,
            given_up: control.given_up.values().map(given_up).collect(),
            problems,
            ..GetStatusResponse::default()
        };
        conclude(&mut status);
        status
    }

    async fn verify_cell(&self, request: VerifyCellRequest) -> Result<VerifyCellResponse, Refusal> {
        crate::verify::ask::verify(self, request).await
    }

    async fn withdraw_site(
        &self,
        request: WithdrawSiteRequest,
    ) -> Result<WithdrawSiteResponse, Refusal> {
        self.withdraw(&request).await
    }

    async fn end_drill(&self, request: EndDrillRequest) -> Result<EndDrillResponse, Refusal> {
        let control = self.account.control.latest();
        let mut sites = control.living_sites().map(|(site, _)| site);
        let Some(site) = sites.find(|site| site.as_str() == request.site) else {
            return Err(field_invalid("site", "does not name a site in this cluster"));
        };
        self.account.drills.end(site.clone(), &request.staff);
        Ok(EndDrillResponse {})
    }

    async fn skip_entry(&self, request: SkipEntryRequest) -> Result<SkipEntryResponse, Refusal> {
        crate::skip::skip(self, request).await
    }
}

fn given_up(gone: &GivenUp) -> GivenUpCell {
    GivenUpCell {
        cell: gone.name.clone(),
        wall_ms: gone.wall_ms,
        staff: gone
            .by
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}

impl Heard {
    /// Returns the peer and the round-trip time to it.
    fn distance(&self) -> Option<(Peer, Duration)> {
        let node = self.account.node.as_ref()?;
        let site = SiteId::new(&node.site).ok()?;
        Some(((site, node.node.clone()), self.round_trip))
    }

    /// Returns the peer's site and the round-trip times that it measured to other sites.
    fn away_ms(&self) -> Option<(SiteId, Away)> {
        let site = SiteId::new(&self.account.node.as_ref()?.site).ok()?;
        Some((site, away(&self.account.away).ok()?))
    }

    /// Returns the last control group index that the peer has applied. It does not advance on a
    /// halted replica.
    fn control_applied(&self) -> u64 {
        let mut groups = self.account.groups.iter();
        let control = groups.find(|group| group.group == CONTROL_NAME);
        control.map_or(0, |group| group.applied)
    }

    fn view(&self) -> NodeView {
        let mut view = self.account.node.clone().unwrap_or_default();
        view.reachable = true;
        view.clock_offset_ms = self.clock_offset_ms;
        view.round_trip_us = u64::try_from(self.round_trip.as_micros()).unwrap_or(u64::MAX);
        view
    }
}

impl Gatherer {
    /// Returns the status of this node and of every member that responds.
    pub(crate) async fn accounts(&self) -> Vec<NodeStatusResponse> {
        let own = self.account.account();
        let heard = self.ask_all().await;
        let others = heard.into_values().map(|heard| heard.account);
        std::iter::once(own).chain(others).collect()
    }

    async fn ask_all(&self) -> BTreeMap<u64, Heard> {
        let us = self.account.node;
        let peers: Vec<u64> = {
            let control = self.account.control.latest();
            control
                .living_nodes()
                .map(|(id, _)| id.0)
                .filter(|id| *id != us)
                .collect()
        };
        let asked = peers
            .into_iter()
            .map(|peer| async move { (peer, self.ask(peer).await) });
        join_all(asked)
            .await
            .into_iter()
            .filter_map(|(peer, heard)| Some((peer, heard?)))
            .collect()
    }

    async fn ask(&self, peer: u64) -> Option<Heard> {
        let start = Instant::now();
        let account = self.account.doors.node_status(peer, ASK_WAIT).await?;
        let round_trip = start.elapsed();
        let then = account.wall_ms.saturating_add(millis(round_trip / 2));
        let clock_offset_ms = difference(then, self.account.env.clock.now_ms());
        Some(Heard {
            account,
            round_trip,
            clock_offset_ms,
        })
    }

    /// Periodically measures clock offsets and round-trip times to peers, until `stop` is canceled.
    ///
    /// Raises a warning while the local clock is skewed or a round-trip time exceeds the timing
    /// profile, and clears it when the problem ends.
    pub(crate) async fn watch_peers(self: Arc<Self>, notes: Notes, profile: Profile, stop: Stop) {
        let mut pause = CLOCK_FIRST;
        let mut judge = ClockJudge::default();
        let mut distances = Distances::default();
        let mut was_far = false;
        loop {
            tokio::select! {
                biased;
                () = stop.stopped() => return,
                () = tokio::time::sleep(pause) => {}
            }
            let heard = self.ask_all().await;
            let mut offsets: Vec<i64> = heard.values().map(|heard| heard.clock_offset_ms).collect();
            offsets.sort_unstable();
            self.account.calendar.compare(&offsets);
            let judged = judge.hear(&offsets);
            if let Judged::OffSinceNow(problem) = &judged {
                tracing::warn!(
                    at_node = self.account.node,
                    problem,
                    "clock skew detected"
                );
            }
            distances.hear(heard.values().filter_map(Heard::distance).collect());
            pause = match distances.is_in_doubt(profile) {
                true => CLOCK_FIRST,
                false => CLOCK_EVERY,
            };
            let far = distances.problem(profile);
            if let Some(problem) = far.as_ref().filter(|_| !was_far) {
                tracing::warn!(
                    at_node = self.account.node,
                    problem,
                    "network latency exceeds the timing profile"
                );
            }
            was_far = far.is_some();
            let problems = judged.problem().into_iter().chain(far);
            notes.set(Noted {
                sentences: problems.collect(),
                clock_ahead_ms: ahead(&offsets),
                away_ms: distances.away_ms(),
                away_from: heard.values().filter_map(Heard::away_ms).collect(),
                control_applied: heard
                    .values()
                    .map(Heard::control_applied)
                    .max()
                    .unwrap_or(0),
            });
        }
    }
}

/// Returns how far the local clock is ahead of the peers' median, in milliseconds. `offsets_ms`
/// holds how far each peer is ahead of the local clock, sorted.
///
/// With an even number of peers, uses the middle value that is closer to 0, so that one badly
/// skewed peer does not implicate this node.
fn ahead(offsets_ms: &[i64]) -> Option<i64> {
    let upper = *offsets_ms.get(offsets_ms.len() / 2)?;
    let lower = *offsets_ms.get((offsets_ms.len() - 1) / 2)?;
    let nearer = if lower.abs() < upper.abs() {
        lower
    } else {
        upper
    };
    Some(nearer.saturating_neg())
}

/// The result of checking the local wall clock for skew.
#[derive(Debug, PartialEq, Eq)]
enum Judged {
    Right,
    /// The clock has just become skewed, which should be logged.
    OffSinceNow(String),
    StillOff(String),
}

impl Judged {
    fn problem(self) -> Option<String> {
        match self {
            Self::Right => None,
            Self::OffSinceNow(problem) | Self::StillOff(problem) => Some(problem),
        }
    }
}

/// Detects skew in the local wall clock from the peers' clock offsets.
#[derive(Debug, Default)]
struct ClockJudge {
    is_off: bool,
}

impl ClockJudge {
    /// Checks one round of offsets. The local clock counts as skewed only if it differs from a
    /// majority of the peers.
    fn hear(&mut self, offsets_ms: &[i64]) -> Judged {
        let off = |ms: &&i64| ms.abs() > CLOCK_OFFSET_MS_MAX;
        let ours = offsets_ms.iter().filter(off).count() * 2 > offsets_ms.len();
        let was_off = std::mem::replace(&mut self.is_off, ours);
        let Some(ms) = offsets_ms.iter().find(off).filter(|_| ours) else {
            return Judged::Right;
        };
        let problem = format!(
            "the wall clock differs from its peers by {} ms; check time synchronization (NTP) on this node",
            -ms
        );
        match was_off {
            true => Judged::StillOff(problem),
            false => Judged::OffSinceNow(problem),
        }
    }
}

/// Merges the nodes' reports into one view per group. Prefers the highest term and, within a term,
/// the leader's report.
fn groups(own: &NodeStatusResponse, heard: &BTreeMap<u64, Heard>) -> Vec<GroupView> {
    let mut best: BTreeMap<String, (bool, GroupView)> = BTreeMap::new();
    let accounts = std::iter::once(own).chain(heard.values().map(|heard| &heard.account));
    for account in accounts {
        let name = account
            .node
            .as_ref()
            .map(|node| node.node.as_str())
            .unwrap_or_default();
        for group in &account.groups {
            let leads = !name.is_empty() && group.leader == name;
            let better = best.get(&group.group).is_none_or(|(known_leads, known)| {
                (group.term, leads) > (known.term, *known_leads)
            });
            if better && !group.members.is_empty() {
                best.insert(group.group.clone(), (leads, group.clone()));
            }
        }
    }
    let mut groups: Vec<GroupView> = best.into_values().map(|(_, group)| group).collect();
    let accounts = std::iter::once(own).chain(heard.values().map(|heard| &heard.account));
    for account in accounts {
        note_halts(&mut groups, account);
    }
    for group in &mut groups {
        if let Some(ours) = own.groups.iter().find(|ours| ours.group == group.group) {
            group.applied = ours.applied;
        }
    }
    order(&mut groups);
    groups
}

/// Adds the running cells for which no replica reported, because all of their nodes are
/// unreachable.
fn with_unheard(mut groups: Vec<GroupView>, control: &ControlParts) -> Vec<GroupView> {
    let member = |id: NodeId| MemberView {
        node: control
            .nodes
            .get(&id)
            .map(|node| node.name.to_string())
            .unwrap_or_default(),
        voter: true,
        ..MemberView::default()
    };
    let running = control.cells.iter().filter(|(_, cell)| cell.running);
    for (id, cell) in running {
        if !groups.iter().any(|group| group.group == cell.name) {
            groups.push(GroupView {
                group: cell.name.clone(),
                cell: id.0,
                members: cell.voters().map(member).collect(),
                ..GroupView::default()
            });
        }
    }
    order(&mut groups);
    groups
}

/// Merges a node's halted replicas into the group views. Each node reports only its own.
fn note_halts(groups: &mut [GroupView], account: &NodeStatusResponse) {
    for theirs in &account.groups {
        let known = groups.iter_mut().find(|known| known.group == theirs.group);
        let members = known.map(|known| &mut known.members);
        for member in members.into_iter().flatten() {
            let said = theirs.members.iter().find(|said| said.node == member.node);
            if let Some(halted) = said.and_then(|said| said.halted.clone()) {
                member.halted = Some(halted);
            }
        }
    }
}

fn difference(a: u64, b: u64) -> i64 {
    i64::try_from(i128::from(a) - i128::from(b)).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_warned_of(judged: &Judged) -> bool {
        matches!(judged, Judged::OffSinceNow(_))
    }

    #[test]
    fn one_skewed_peer_does_not_affect_the_local_offset() {
        assert_eq!(ahead(&[]), None);
        assert_eq!(ahead(&[700]), Some(-700));
        assert_eq!(ahead(&[3, 9_000]), Some(-3));
        assert_eq!(ahead(&[-9_000, 3]), Some(-3));
        assert_eq!(ahead(&[-9_000, -8_000]), Some(8_000));
        assert_eq!(ahead(&[-5, 600, 640, 7_000]), Some(-600));
    }

    #[test]
    fn skew_over_500_ms_from_most_peers_warns_once() {
        let mut judge = ClockJudge::default();
        assert_eq!(judge.hear(&[]), Judged::Right);
        assert_eq!(judge.hear(&[500, -500]), Judged::Right);
        let first = judge.hear(&[501, 620]);
        assert!(is_warned_of(&first), "{first:?}");
        assert!(first.problem().unwrap().contains("differs from its peers by -501 ms"));
        let later = judge.hear(&[540, 655]);
        assert!(!is_warned_of(&later), "{later:?}");
        assert!(later.problem().is_some(), "the status keeps reporting the skew");
        assert_eq!(judge.hear(&[3, 655]), Judged::Right, "only one peer is skewed");
        assert!(is_warned_of(&judge.hear(&[-900, -900])), "a new skew warns again");
    }
}
