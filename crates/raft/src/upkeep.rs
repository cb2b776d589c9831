//! What a group does beside consensus: says who leads, snapshots in time, gets unstuck.
//! Promise: leadership is claimed only after an entry of this leader's term was applied here; one
//! group of a node encodes at a time; a failed snapshot costs a retry, never the group.
//! Not here: encoding (the machine), the file (`store`).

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

/// Pause after a snapshot failed, for instance because the disk is full.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(10);
/// A halted leader hands over at once, and again after this time if it leads anew: where every voter
/// is halted, leadership would else move with each look, and no operator's word would find a leader.
const LEAVE_AGAIN: Duration = Duration::from_secs(10);
/// The end of a log that is written once more is no longer than this: other groups wait behind it.
const CARRIED_BYTES_MAX: usize = 4 << 20;
/// How long openraft may take to note a snapshot that is already written.
const SNAPSHOT_NOTED_WITHIN: Duration = Duration::from_secs(10);

/// Says who leads, each time it changes, until the group stops.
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

/// Tells when leadership was taken over from somebody who had been heard.
#[derive(Debug, Default)]
struct Failovers {
    leads: bool,
    /// The last word of an earlier leader that has been counted: one that leads again, without having
    /// followed anybody in between, has taken over from nobody.
    counted: Option<Instant>,
}

impl Failovers {
    /// The last word of the earlier leader, when this replica has just taken over.
    fn step(&mut self, leads: bool, heard: Option<Instant>) -> Option<Instant> {
        let led = std::mem::replace(&mut self.leads, leads);
        let begins = leads && !led;
        let last = heard.filter(|heard| begins && self.counted != Some(*heard))?;
        self.counted = Some(last);
        Some(last)
    }
}

/// The voter beside the leader that has most of its log, of those that answered a heartbeat within
/// `lease`: to hand over to a silent one costs an election.
pub(crate) fn next_leader(
    metrics: &RaftMetrics<Types>,
    shared: &Shared,
    lease: Duration,
) -> Option<u64> {
    furthest(heirs(metrics, shared).into_iter(), lease)
}

/// Whether a voter beside the leader answered a heartbeat within `lease`.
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

/// The voters beside the leader.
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

/// Whether another leader could commit: without a majority that stores what it is sent the next one is no better off. This one
/// counts while its disk has room.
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

/// A voter that could lead next.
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

/// The group's upkeep. Cheap to clone.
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

    /// Looks after the group once per election time-out, until it stops.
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

    /// What a group holds that this node has left, or that nobody leads, keeps no other group's log on disk for ever.
    fn carry_leftovers(&self, snapshots: &mut Snapshots) {
        let now = Instant::now();
        let long_due = 2 * self.segments_max;
        // On a full disk it would take the room that is left for what is small.
        let has_room = *self.wal.health().borrow() == Health::Good;
        if snapshots.busy(now) || !has_room || self.wal.laggards(long_due).is_empty() {
            return;
        }
        // One group of the node does it, and none while a snapshot is taken that may be the cure.
        let Ok(right) = Arc::clone(&self.encoding).try_acquire_owned() else {
            return;
        };
        snapshots.not_before = Some(now + SNAPSHOT_RETRY);
        let wal = self.wal.clone();
        let carrying = async move {
            if let Err(error) = wal.carry_laggards(long_due, CARRIED_BYTES_MAX).await {
                tracing::warn!(%error, "an old end of a log stays where it is");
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
        // The log is that of all groups: one that has nothing under way knows it before its first entry is stuck.
        let is_stuck =
            seen.leads_with_quorum && !has_room && !could_commit(!self.place.log.is_full());
        let waits = &self.shared.waits_for_room;
        waits.store(is_stuck || (stall.rebuilt && !has_room), Ordering::Relaxed);
        match remedy {
            Remedy::None => {}
            Remedy::RebuildAppends => {
                let group = &*self.place.name;
                tracing::warn!(group, "commits stand still: new append streams");
                self.transport.rebuild_appends();
            }
            Remedy::StepAside if could_commit(has_room) => {
                self.step_aside(metrics, "commits stand still").await;
            }
            Remedy::StepAside => {}
        }
    }

    /// Whether what is proposed now would wait until somebody makes room on the disks. A leader whose own disk alone is full
    /// still commits by the others.
    pub(crate) fn waits_for_room(&self) -> bool {
        self.shared.waits_for_room.load(Ordering::Relaxed) && self.has_no_room()
    }

    fn has_no_room(&self) -> bool {
        matches!(*self.wal.health().borrow(), Health::NoSpace { .. })
    }

    /// A leader whose machine is broken, or waits for its disk, hands over.
    async fn leave_when_halted(&self, metrics: &RaftMetrics<Types>, left_at: &mut Option<Instant>) {
        let leave = metrics.state.is_leader() && self.shared.stands_still();
        let lately = left_at.is_some_and(|at| at.elapsed() < LEAVE_AGAIN);
        if leave && !lately && self.step_aside(metrics, "it applies nothing here").await {
            *left_at = Some(Instant::now());
        }
    }

    /// Whether there was somebody to hand over to.
    async fn step_aside(&self, metrics: &RaftMetrics<Types>, reason: &str) -> bool {
        let lease = self.transport.identity.profile.election_max();
        let Some(to) = next_leader(metrics, &self.shared, lease) else {
            return false;
        };
        let group = &*self.place.name;
        tracing::warn!(group, to, reason, "leadership is handed over");
        // A core that has stopped leads nothing.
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
                tracing::warn!(group, reason = %error, "a snapshot failed; it is tried again");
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
        // What is not applied cannot be purged, whatever a snapshot holds.
        laggards
            .iter()
            .any(|laggard| laggard.group == self.place.group && laggard.purge_to <= applied)
    }

    /// Freezes, encodes, hands the result to openraft and purges the log behind it. After a
    /// failure the next one is as due as this one was.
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
            // Nobody wants it any more once this has been given up.
            let frozen = is_asked.upgrade().and_then(|_| replica.freeze());
            Box::pin(async move { frozen })
        });
        let frozen = self.shared.unless_machine_waits(freezing).await?;
        let Some(frozen) = frozen.map_err(io::Error::other)? else {
            return Err(io::Error::other("the replica is halted"));
        };
        if frozen.chain.is_none() {
            return Err(io::Error::other(
                "the log here has not written what is applied",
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
            "the snapshot is noted",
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

/// Snapshots of one group, one at a time.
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
    fn the_furthest_of_those_that_answer_leads_next() {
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
            "3 is silent"
        );
        assert_eq!(choose(&[(2, 90, 400), (3, 100, 301)]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_take_over_is_counted_once_and_only_from_somebody_who_was_heard() {
        let mut failovers = Failovers::default();
        let first = Instant::now();
        assert_eq!(failovers.step(true, None), None, "the first leader of all");
        assert_eq!(failovers.step(false, Some(first)), None);
        assert_eq!(failovers.step(true, Some(first)), Some(first));
        assert_eq!(failovers.step(true, Some(first)), None);
        assert_eq!(failovers.step(false, Some(first)), None);
        assert_eq!(
            failovers.step(true, Some(first)),
            None,
            "it followed nobody"
        );
        let second = first + Duration::from_millis(5);
        failovers.step(false, Some(second));
        assert_eq!(failovers.step(true, Some(second)), Some(second));
    }
}
