//! Background tasks for a group: publishing leadership, taking snapshots and recovering from
//! stalls.
//!
//! A node reports itself as leader only after it has applied an entry of its own term. Only one
//! group per node serializes a snapshot at a time. A failed snapshot is retried and never stops the
//! group. The state machine serializes snapshots, and `storage` writes the files.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};
use ports::Leadership;
use runtime::{AbortOnDrop, Lane};
use store::{Health, Wal};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::group::GroupOptions;
use crate::host::Host;
use crate::replica::{Shared, SnapshotPlace};
use crate::serve::RaftOf;
use crate::stall::{Remedy, Seen, Stall};
use crate::transport::Transport;
use crate::types::{LeaderId, Types};

/// The delay before retrying a failed snapshot, for example after the disk was full.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(10);
/// Minimum interval between leadership transfers by a halted leader. If every voter is halted,
/// leadership would otherwise move at each check and a skip marker could never commit.
const LEAVE_AGAIN: Duration = Duration::from_secs(10);
/// Maximum size of a log tail that is rewritten to a newer segment, because other groups' writes
/// wait behind it.
const CARRIED_BYTES_MAX: usize = 4 << 20;
/// How long to wait for openraft to register a snapshot that has been written.
const SNAPSHOT_NOTED_WITHIN: Duration = Duration::from_secs(10);

/// Publishes every leadership change until the group stops.
pub(crate) async fn follow(
    raft: RaftOf,
    shared: Arc<Shared>,
    us: u64,
    says: watch::Sender<Leadership>,
) {
    let mut server = raft.server_metrics();
    let mut proof = shared.applied_leader.subscribe();
    let mut halted = shared.halted.subscribe();
    let mut elected = None;
    let mut failovers = Failovers::default();
    loop {
        let seen = {
            let server = server.borrow_watched();
            if server.state.is_leader() {
                shared.rest.end();
            }
            let term = server.vote.leader_id.term;
            let ours = server.state.is_leader() && server.current_leader == Some(us);
            let proven = *proof.borrow_and_update() == Some(LeaderId { term, node_id: us });
            let healthy = halted.borrow_and_update().is_none();
            Leadership {
                term,
                leader: server.current_leader,
                is_self: ours && proven && healthy,
            }
        };
        let leader = seen.leader.map(|leader| (seen.term, leader));
        if leader.is_some() && leader != elected {
            elected = leader;
            shared.metrics.elections.count();
        }
        let heard = *shared.heard.lock();
        if let Some(last) = failovers.step(seen.is_self, heard) {
            shared.metrics.failover.count(last.elapsed());
        }
        says.send_if_modified(|said| std::mem::replace(said, seen) != seen);
        tokio::select! {
            biased;
            changed = server.changed() => if changed.is_err() { break },
            changed = proof.changed() => if changed.is_err() { break },
            changed = halted.changed() => if changed.is_err() { break },
        }
    }
    says.send_modify(|said| {
        *said = Leadership {
            leader: None,
            is_self: false,
            ..*said
        }
    });
}

/// Detects when this replica takes over leadership from a leader that it was following.
#[derive(Debug, Default)]
struct Failovers {
    leads: bool,
    /// The last leader contact that was already counted. Reelection without following another
    /// leader in between is not a failover.
    counted: Option<Instant>,
}

impl Failovers {
    /// Returns the time of the last contact with the previous leader if this replica has just taken
    /// over.
    fn step(&mut self, leads: bool, heard: Option<Instant>) -> Option<Instant> {
        let led = std::mem::replace(&mut self.leads, leads);
        let begins = leads && !led;
        let last = heard.filter(|heard| begins && self.counted != Some(*heard))?;
        self.counted = Some(last);
        Some(last)
    }
}

/// Returns the most up-to-date other voter that responded to a heartbeat within `lease`. A transfer
/// to an unresponsive voter would force an election.
pub(crate) fn next_leader(
    metrics: &RaftMetrics<Types>,
    shared: &Shared,
    lease: Duration,
) -> Option<u64> {
    furthest(heirs(metrics, shared).into_iter(), lease)
}

/// Returns true if `node` is another voter that responded to a heartbeat within `lease`.
pub(crate) fn can_lead(
    metrics: &RaftMetrics<Types>,
    shared: &Shared,
    node: u64,
    lease: Duration,
) -> bool {
    let heirs = heirs(metrics, shared);
    let known = heirs.iter().find(|heir| heir.node == node);
    known.is_some_and(|heir| heir.silent_for <= lease)
}

/// Returns the replication progress of the voters other than the leader.
pub(crate) fn heirs(metrics: &RaftMetrics<Types>, shared: &Shared) -> Vec<Heir> {
    let (Some(replication), Some(acks)) = (&metrics.replication, &metrics.heartbeat) else {
        return Vec::new();
    };
    let heir = |node: u64| {
        Some(Heir {
            node,
            matched: replication.get(&node)?.as_ref()?.index,
            silent_for: shared.silent_for(node, acks.get(&node)?.as_ref()?.elapsed()),
        })
    };
    let voters = metrics.membership_config.membership().voter_ids();
    let others = voters.filter(|voter| *voter != metrics.id);
    others.filter_map(heir).collect()
}

/// Returns true if a majority of voters can store entries, so that a different leader could commit.
/// This node counts only if its disk has space.
fn others_could_commit(
    metrics: &RaftMetrics<Types>,
    shared: &Shared,
    (lease, has_room): (Duration, bool),
) -> bool {
    let heirs = heirs(metrics, shared);
    let fresh = heirs.iter().filter(|heir| heir.silent_for <= lease);
    let fresh: Vec<u64> = fresh
        .map(|heir| heir.node)
        .chain(has_room.then_some(metrics.id))
        .collect();
    let configs = metrics.membership_config.membership().get_joint_config();
    configs.iter().all(|voters| {
        let there = fresh.iter().filter(|node| voters.contains(node)).count();
        there > voters.len() / 2
    })
}

/// A voter that could receive leadership.
pub(crate) struct Heir {
    pub(crate) node: u64,
    pub(crate) matched: u64,
    pub(crate) silent_for: Duration,
}

fn furthest(heirs: impl Iterator<Item = Heir>, lease: Duration) -> Option<u64> {
    heirs
        .filter(|heir| heir.silent_for <= lease)
        .max_by_key(|heir| (heir.matched, heir.node))
        .map(|heir| heir.node)
}

/// Periodic maintenance for one group. Cheap to clone.
pub(crate) struct Upkeep {
    raft: RaftOf,
    shared: Arc<Shared>,
    place: SnapshotPlace,
    wal: Wal,
    transport: Transport,
    encoding: Arc<Semaphore>,
    lane: Lane,
    snapshot_log_bytes: u64,
    segments_max: u64,
}

impl Clone for Upkeep {
    fn clone(&self) -> Self {
        Self {
            raft: self.raft.clone(),
            shared: Arc::clone(&self.shared),
            place: self.place.clone(),
            wal: self.wal.clone(),
            transport: self.transport.clone(),
            encoding: Arc::clone(&self.encoding),
            lane: self.lane.clone(),
            snapshot_log_bytes: self.snapshot_log_bytes,
            segments_max: self.segments_max,
        }
    }
}

impl Upkeep {
    pub(crate) fn new(
        host: &Host,
        raft: &RaftOf,
        shared: &Arc<Shared>,
        place: SnapshotPlace,
        wal: Wal,
        options: &GroupOptions,
    ) -> Self {
        Self {
            raft: raft.clone(),
            shared: Arc::clone(shared),
            place,
            wal,
            transport: host.transport.clone(),
            encoding: Arc::clone(&host.encoding),
            lane: host.transport.env.raft.clone(),
            snapshot_log_bytes: options.snapshot_log_bytes,
            segments_max: options.segments_max,
        }
    }

    /// Runs the maintenance checks once per election timeout until the group stops.
    pub(crate) async fn run(self) {
        let every = self.transport.identity.profile.election_max();
        let mut stall = Stall::new(every * 2);
        let mut snapshots = Snapshots::default();
        let mut left_at = None;
        let stop = self.transport.stop.clone();
        loop {
            tokio::select! {
                biased;
                () = stop.stopped() => return,
                () = tokio::time::sleep(every) => {}
            }
            let metrics = self.raft.metrics().borrow_watched().clone();
            if metrics.running_state.is_err() {
                return;
            }
            self.look_for_stall(&metrics, &mut stall, every).await;
            self.leave_when_halted(&metrics, &mut left_at).await;
            self.look_for_snapshot(&mut snapshots);
            self.carry_leftovers(&mut snapshots);
        }
    }

    /// Rewrites the log tails of groups that this node has left or that have no leader, so that
    /// they do not pin shared log segments forever.
    fn carry_leftovers(&self, snapshots: &mut Snapshots) {
        let now = Instant::now();
        let long_due = 2 * self.segments_max;
        // On a full disk, this would consume the space reserved for small writes.
        let has_room = *self.wal.health().borrow() == Health::Good;
        if snapshots.busy(now) || !has_room || self.wal.laggards(long_due).is_empty() {
            return;
        }
        // Only one group on the node does this, and not during a snapshot, which may free the
        // segments anyway.
        let Ok(right) = Arc::clone(&self.encoding).try_acquire_owned() else {
            return;
        };
        snapshots.not_before = Some(now + SNAPSHOT_RETRY);
        let wal = self.wal.clone();
        let carrying = async move {
            if let Err(error) = wal.carry_laggards(long_due, CARRIED_BYTES_MAX).await {
                tracing::warn!(%error, "failed to move an old log tail to a newer segment");
            }
            drop(right);
        };
        snapshots.under_way = Some(self.lane.spawn("raft-carry", carrying).abort_on_drop());
    }

    async fn look_for_stall(
        &self,
        metrics: &RaftMetrics<Types>,
        stall: &mut Stall,
        lease: Duration,
    ) {
        let acked = metrics.last_quorum_acked.as_ref();
        let seen = Seen {
            leads_with_quorum: metrics.state.is_leader()
                && acked.is_some_and(|at| at.elapsed() <= lease),
            last_log: metrics.last_log_index,
            committed: metrics.cluster_committed.as_ref().map(|id| id.index),
        };
        let remedy = stall.step(Instant::now(), seen);
        let has_room = !self.has_no_room();
        let could_commit = |here| others_could_commit(metrics, &self.shared, (lease, here));
        // All groups share the log, so an idle group can detect full disks before its first entry
        // gets stuck.
        let is_stuck =
            seen.leads_with_quorum && !has_room && !could_commit(!self.place.log.is_full());
        let waits = &self.shared.waits_for_room;
        waits.store(is_stuck || (stall.rebuilt && !has_room), Ordering::Relaxed);
        match remedy {
            Remedy::None => {}
            Remedy::RebuildAppends => {
                let group = &*self.place.name;
                tracing::warn!(group, "commits have stalled; reconnecting append streams");
                self.transport.rebuild_appends();
            }
            Remedy::StepAside if could_commit(has_room) => {
                self.step_aside(metrics, "commits have stalled").await;
            }
            Remedy::StepAside => {}
        }
    }

    /// Returns true if a new proposal would block until disk space is freed. If only the leader's
    /// disk is full, the other voters can still commit.
    pub(crate) fn waits_for_room(&self) -> bool {
        self.shared.waits_for_room.load(Ordering::Relaxed) && self.has_no_room()
    }

    fn has_no_room(&self) -> bool {
        matches!(*self.wal.health().borrow(), Health::NoSpace { .. })
    }

    /// Transfers leadership if the state machine is halted or blocked on its disk.
    async fn leave_when_halted(&self, metrics: &RaftMetrics<Types>, left_at: &mut Option<Instant>) {
        let leave = metrics.state.is_leader() && self.shared.stands_still();
        let lately = left_at.is_some_and(|at| at.elapsed() < LEAVE_AGAIN);
        if leave && !lately && self.step_aside(metrics, "the leader cannot apply entries").await {
            *left_at = Some(Instant::now());
        }
    }

    /// Transfers leadership to the best available voter. Returns false if there is none.
    async fn step_aside(&self, metrics: &RaftMetrics<Types>, reason: &str) -> bool {
        let lease = self.transport.identity.profile.election_max();
        let Some(to) = next_leader(metrics, &self.shared, lease) else {
            return false;
        };
        let group = &*self.place.name;
        tracing::warn!(group, to, reason, "transferring leadership");
        // An error means that openraft has stopped, so this node is no longer the leader anyway.
        let _ = self.raft.trigger().transfer_leader(to).await;
        true
    }

    fn look_for_snapshot(&self, snapshots: &mut Snapshots) {
        let now = Instant::now();
        if snapshots.busy(now) || !self.snapshot_due() {
            return;
        }
        snapshots.not_before = Some(now + SNAPSHOT_RETRY);
        let upkeep = self.clone();
        let taking = async move {
            if let Err(error) = upkeep.snapshot().await {
                let group = &*upkeep.place.name;
                tracing::warn!(group, reason = %error, "failed to take a snapshot; will retry");
            }
        };
        snapshots.under_way = Some(self.lane.spawn("raft-snapshot", taking).abort_on_drop());
    }

    fn snapshot_due(&self) -> bool {
        let since = self.shared.unsnapped_bytes.load(Ordering::Relaxed);
        let last = self.shared.snapshot_bytes.load(Ordering::Relaxed);
        let due = since > self.snapshot_log_bytes.max(2 * last);
        due || self.is_laggard()
    }

    fn is_laggard(&self) -> bool {
        let laggards = self.wal.laggards(self.segments_max);
        let applied = *self.shared.applied.borrow();
        // A snapshot helps only if the entries that pin the segments have been applied.
        laggards
            .iter()
            .any(|laggard| laggard.group == self.place.group && laggard.purge_to <= applied)
    }

    /// Captures and serializes the state, registers the snapshot with openraft and compacts the
    /// log. If this fails, the snapshot remains due.
    pub(crate) async fn snapshot(&self) -> io::Result<()> {
        let due = self.shared.unsnapped_bytes.load(Ordering::Relaxed);
        let taken = self.take_snapshot().await;
        if taken.is_err() {
            self.shared
                .unsnapped_bytes
                .fetch_max(due, Ordering::Relaxed);
        }
        taken
    }

    async fn take_snapshot(&self) -> io::Result<()> {
        let _right = self.encoding.acquire().await.map_err(io::Error::other)?;
        let laggard = self.is_laggard();
        let asked = Arc::new(());
        let is_asked = Arc::downgrade(&asked);
        let freezing = self.raft.with_state_machine(move |replica| {
            // Skip the capture if the caller has already stopped waiting.
            let frozen = is_asked.upgrade().and_then(|_| replica.freeze());
            Box::pin(async move { frozen })
        });
        let frozen = self.shared.unless_machine_waits(freezing).await?;
        let Some(frozen) = frozen.map_err(io::Error::other)? else {
            return Err(io::Error::other("the replica is halted"));
        };
        if frozen.chain.is_none() {
            return Err(io::Error::other(
                "the local log has not yet written the applied entries",
            ));
        }
        let Some(index) = frozen.meta.last_log_id.map(|id| id.index) else {
            return Ok(());
        };
        let written = self.place.write(frozen).await?;
        let bytes = written.file.content_bytes();
        self.shared.snapshot_bytes.store(bytes, Ordering::Relaxed);
        *self.shared.written.lock() = Some(written);
        self.raft
            .trigger()
            .snapshot()
            .await
            .map_err(io::Error::other)?;
        let wait = self.raft.wait(Some(SNAPSHOT_NOTED_WITHIN));
        let noted = wait.metrics(
            |metrics| {
                metrics
                    .snapshot
                    .as_ref()
                    .is_some_and(|id| id.index >= index)
            },
            "the snapshot is registered",
        );
        noted.await.map_err(io::Error::other)?;
        if laggard {
            self.raft
                .trigger()
                .purge_log(index)
                .await
                .map_err(io::Error::other)?;
        }
        Ok(())
    }
}

/// Tracks a group's background snapshot task, of which at most one runs at a time.
#[derive(Default)]
struct Snapshots {
    under_way: Option<AbortOnDrop<()>>,
    not_before: Option<Instant>,
}

impl Snapshots {
    fn busy(&mut self, now: Instant) -> bool {
        use futures::FutureExt;
        if let Some(task) = &mut self.under_way
            && task.now_or_never().is_some()
        {
            self.under_way = None;
        }
        self.under_way.is_some() || self.not_before.is_some_and(|at| now < at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_up_to_date_responsive_voter_is_chosen() {
        let lease = Duration::from_millis(300);
        let heir = |(node, matched, silent_ms)| Heir {
            node,
            matched,
            silent_for: Duration::from_millis(silent_ms),
        };
        let choose = |heirs: &[(u64, u64, u64)]| furthest(heirs.iter().copied().map(heir), lease);
        assert_eq!(choose(&[(2, 90, 10), (3, 100, 40)]), Some(3));
        assert_eq!(
            choose(&[(2, 90, 10), (3, 100, 301)]),
            Some(2),
            "node 3 is unresponsive"
        );
        assert_eq!(choose(&[(2, 90, 400), (3, 100, 301)]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn failover_is_counted_once_and_only_after_following_a_leader() {
        let mut failovers = Failovers::default();
        let first = Instant::now();
        assert_eq!(failovers.step(true, None), None, "the first election is not a failover");
        assert_eq!(failovers.step(false, Some(first)), None);
        assert_eq!(failovers.step(true, Some(first)), Some(first));
        assert_eq!(failovers.step(true, Some(first)), None);
        assert_eq!(failovers.step(false, Some(first)), None);
        assert_eq!(
            failovers.step(true, Some(first)),
            None,
            "reelection is not a failover"
        );
        let second = first + Duration::from_millis(5);
        failovers.step(false, Some(second));
        assert_eq!(failovers.step(true, Some(second)), Some(second));
    }
}
