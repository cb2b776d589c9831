//! Fault injection: applies each fault to the simulated world and reverts it when it ends.
//!
//! Every fault is reverted when its duration expires, or at the latest when the fault phase ends.
//! Disks are damaged in only one site at a time. The invariants that must hold during faults are
//! verified by `checker`.

mod disks;
mod links;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use platform::memory::Unsynced;

use crate::cluster::Cluster;
use crate::load::{self, SITES, SimOperator, WorkloadState};
use crate::params::{CLOCK_OFFSET_MS_MAX, DRIFT_PPM_MAX, RunParams};
use crate::world::{Termination, World};
use disks::{
    archive_segment, clear_write_faults, disk, flip_bit, reject_archive_writes, truncate, unsynced,
};
use links::{change_links, stalls};

pub use schedule::{Fault, FaultKind, KINDS, schedule};

/// A scheduled power cut happens within this many disk operations. It can therefore land between
/// any two steps of rewriting a file, truncating a log or finalizing a snapshot.
const OPERATIONS_MAX: u64 = 256;
/// How long a node stays isolated after it restarts with a corrupted disk, in milliseconds.
const ISOLATE_CORRUPTED_MS: u64 = 3_000;
/// Minimum time for which a `FaultKind::PartialAppend` fault isolates the leader after it commits
/// an entry that its likely successor lacks, in milliseconds. This is long enough to elect a new
/// leader.
const ISOLATE_LEADER_MS: u64 = 5_000;
/// Range of the delay between the end of a disk-damaging fault and the replacement of the node, in
/// milliseconds.
const REPLACED_AFTER_MS: (u64, u64) = (20_000, 180_000);
/// Range of the time that a slow receiver takes to store one chunk, in milliseconds.
const SLOW_JOB_MS: (u64, u64) = (50, 250);

/// The nodes of one site whose disks are corrupted, unreliable or lost.
struct DamagedSite {
    site: usize,
    nodes: BTreeSet<usize>,
    /// Simulated time at which the nodes are replaced, in milliseconds.
    due_ms: u64,
    /// Set once the damaged nodes are replaced. The flag becomes true when the old nodes have been
    /// removed from the cluster.
    replaced: Option<Arc<AtomicBool>>,
}

/// Injects faults and tracks the active ones.
pub struct FaultInjector {
    active: Vec<(u64, Fault)>,
    /// Outstanding disk damage, kept until the data is fully replicated again. Limited to one site.
    damaged: Option<DamagedSite>,
    /// The simulated operator that drains and resumes sites.
    drains: SimOperator,
    /// The simulated operator that removes permanently lost nodes.
    repairs: SimOperator,
    /// Number of faults injected, by kind.
    pub counts: BTreeMap<FaultKind, u64>,
}

impl FaultInjector {
    /// Creates an injector with no active faults.
    pub fn new(shared: &WorkloadState) -> Self {
        Self {
            active: Vec::new(),
            damaged: None,
            drains: SimOperator::new("maintenance", shared),
            repairs: SimOperator::new("repairs", shared),
            counts: BTreeMap::new(),
        }
    }

    /// Injects `fault` until `until_ms`. Returns false if it cannot be applied in the current
    /// state.
    pub fn inject(
        &mut self,
        world: &mut World,
        cluster: &mut Cluster,
        params: &RunParams,
        fault: &Fault,
        until_ms: u64,
    ) -> bool {
        let fault = &resolve_targets(cluster, fault);
        let node = fault.node;
        let busy = self.active.iter().any(|(_, active)| {
            let is_cluster_wide = matches!(
                fault.kind,
                FaultKind::Blackout
                    | FaultKind::ArchivesFull
                    | FaultKind::Drain
                    | FaultKind::FarClock
            );
            let alike = active.kind == fault.kind || (stalls(active.kind) && stalls(fault.kind));
            alike && (active.node == node || is_cluster_wide)
        });
        let has_successor =
            fault.kind != FaultKind::PartialAppend || cluster.successor(node) == Some(fault.peer);
        if busy || !has_successor || !self.may_damage(cluster, fault) {
            return false;
        }
        let done = self.apply(world, cluster, params, fault);
        if done {
            if fault.kind.damages_disk() {
                self.record_damage(cluster, fault, until_ms);
            }
            *self.counts.entry(fault.kind).or_default() += 1;
            self.active.push((until_ms, fault.clone()));
        }
        done
    }

    /// Returns true if any injected fault has corrupted, failed or destroyed a disk.
    pub fn has_damaged(&self) -> bool {
        self.counts.keys().any(|kind| kind.damages_disk())
    }

    /// Returns the site whose disks are damaged and have not been replaced yet.
    pub fn damaged_site(&self) -> Option<usize> {
        self.damaged.as_ref().map(|damaged| damaged.site)
    }

    /// Makes every active fault expire, unless it is of one of the `kept` kinds.
    pub fn expire_except(&mut self, kept: &[FaultKind]) {
        for (until_ms, fault) in &mut self.active {
            if !kept.contains(&fault.kind) {
                *until_ms = 0;
            }
        }
    }

    /// Returns true if `fault` would keep disk damage confined to one site.
    fn may_damage(&self, cluster: &Cluster, fault: &Fault) -> bool {
        let site = cluster.nodes()[fault.node].site;
        let damaged = self.damaged.as_ref();
        // A cell has voters in three sites regardless of cluster size, so it tolerates the loss of
        // only one.
        !fault.kind.damages_disk() || damaged.is_none_or(|damaged| damaged.site == site)
    }

    fn record_damage(&mut self, cluster: &Cluster, fault: &Fault, until_ms: u64) {
        let (min, max) = REPLACED_AFTER_MS;
        let due_ms = until_ms + min + fault.draw % (max - min);
        let damaged = self.damaged.get_or_insert_with(|| DamagedSite {
            site: cluster.nodes()[fault.node].site,
            nodes: BTreeSet::new(),
            due_ms,
            replaced: None,
        });
        damaged.nodes.insert(fault.node);
        damaged.due_ms = damaged.due_ms.max(due_ms);
        damaged.replaced = None;
    }

    /// Replaces damaged nodes once their delay expires and has an operator remove the old ones.
    /// After all voters have caught up, any site may be damaged again.
    pub fn repair(&mut self, world: &mut World, cluster: &mut Cluster, params: &RunParams) {
        let now_ms = world.now_ms();
        let Some(damaged) = &mut self.damaged else {
            return;
        };
        match &damaged.replaced {
            None if now_ms >= damaged.due_ms => {
                for index in &damaged.nodes {
                    cluster.replace(world, *index, params);
                }
                let lost = cluster.lost_nodes();
                let out = self.repairs.spawn(world, cluster, |ctx| load::remove_nodes(ctx, lost));
                damaged.replaced = Some(out);
            }
            Some(out) if out.load(Ordering::Relaxed) && cluster.is_fully_replicated() => {
                self.damaged = None
            }
            _ => {}
        }
    }

    /// Terminates hosts whose disks lost power since the last step, before any data that they sent
    /// afterward is delivered.
    pub fn apply_power_cuts(&self, world: &mut World, cluster: &mut Cluster) {
        let faults = self.active.iter().map(|(_, fault)| fault);
        for fault in faults.filter(|fault| fault.kind == FaultKind::Power) {
            cut_power(world, cluster, fault);
        }
    }

    /// Isolates a leader under a `FaultKind::PartialAppend` fault as soon as it commits an entry
    /// that its likely successor lacks.
    ///
    /// The other nodes never learn of the commit, but clients still reach the leader and receive
    /// the acknowledgment.
    pub fn isolate_partial_leaders(&mut self, world: &World, cluster: &Cluster) {
        let isolated_until_ms = world.now_ms() + ISOLATE_LEADER_MS;
        let active = self.active.iter_mut();
        for (until_ms, fault) in active.filter(|(_, fault)| fault.kind == FaultKind::PartialAppend)
        {
            if !cluster.has_committed_beyond(fault.node, fault.peer) {
                continue;
            }
            change_links(world, cluster, fault, false);
            fault.kind = FaultKind::Isolate;
            // An even `draw` isolates the node from other nodes only, not from clients.
            fault.draw -= fault.draw % 2;
            change_links(world, cluster, fault, true);
            *until_ms = (*until_ms).max(isolated_until_ms);
            *self.counts.entry(fault.kind).or_default() += 1;
        }
    }

    /// Reverts the faults that have expired by `now_ms` and returns them.
    pub fn heal_expired(
        &mut self,
        world: &mut World,
        cluster: &mut Cluster,
        params: &RunParams,
        now_ms: u64,
    ) -> Vec<Fault> {
        if self.active.iter().all(|(until_ms, _)| *until_ms > now_ms) {
            return Vec::new();
        }
        let (expired, active) = std::mem::take(&mut self.active)
            .into_iter()
            .partition(|(until_ms, _)| *until_ms <= now_ms);
        self.active = active;
        let expired: Vec<(u64, Fault)> = expired;
        let expired: Vec<Fault> = expired.into_iter().map(|(_, fault)| fault).collect();
        for fault in &expired {
            self.revert(world, cluster, params, fault);
            if fault.kind == FaultKind::BitFlip {
                self.isolate_corrupted(world, cluster, fault, now_ms);
            }
        }
        expired
    }

    /// Briefly isolates a node that restarts with a corrupted disk, so that the checker sees its
    /// local data before peers repair it.
    fn isolate_corrupted(&mut self, world: &World, cluster: &Cluster, fault: &Fault, now_ms: u64) {
        let Some(until_ms) = now_ms.checked_add(ISOLATE_CORRUPTED_MS) else {
            return;
        };
        let alone = Fault { kind: FaultKind::Isolate, ..fault.clone() };
        change_links(world, cluster, &alone, true);
        self.active.push((until_ms, alone));
    }

    fn revert(
        &mut self,
        world: &mut World,
        cluster: &mut Cluster,
        params: &RunParams,
        fault: &Fault,
    ) {
        let host = cluster.nodes()[fault.node].host;
        match fault.kind {
            FaultKind::Power => {
                let disk = &cluster.nodes()[fault.node].disk;
                disk.faults(|faults| faults.power_lost_after = None);
                restart(world, cluster, params, fault.node);
            }
            FaultKind::Crash
            | FaultKind::Restart
            | FaultKind::BitFlip
            | FaultKind::ArchiveTail
            | FaultKind::SlowReceiver
            | FaultKind::WipeDisk => {
                restart(world, cluster, params, fault.node);
            }
            FaultKind::DiskRollback => cluster.roll_back_disk(world, fault.node, params),
            FaultKind::Blackout | FaultKind::SitePower => {
                for index in without_power(cluster, fault) {
                    restart(world, cluster, params, index);
                }
            }
            FaultKind::Drain => drop(self.drains.spawn(world, cluster, load::resume_drained_sites)),
            FaultKind::ArchivesFull => reject_archive_writes(cluster, false),
            FaultKind::Freeze if world.is_frozen(host) => world.wake(host),
            FaultKind::Freeze | FaultKind::Join | FaultKind::Leave | FaultKind::Purge => {}
            FaultKind::Clock | FaultKind::FarClock => {
                world.clock(host).set_offset_ms(params.clock_offsets_ms[fault.node])
            }
            FaultKind::Drift => world.set_drift_ppm(host, params.drifts_ppm[fault.node]),
            FaultKind::SlowDisk
            | FaultKind::SyncFails
            | FaultKind::ReadsFail
            | FaultKind::DiskFull => {
                let sync = cluster.sync_latency();
                let disk = &cluster.nodes()[fault.node].disk;
                disk.faults(|faults| match fault.kind {
                    FaultKind::SlowDisk => faults.sync_delay = sync,
                    FaultKind::DiskFull => faults.capacity_bytes = None,
                    FaultKind::ReadsFail => faults.fail_every_nth_read = 0,
                    _ => clear_write_faults(faults),
                });
            }
            FaultKind::Isolate
            | FaultKind::SiteCut
            | FaultKind::Cut
            | FaultKind::OneWay
            | FaultKind::Stall
            | FaultKind::PartialAppend
            | FaultKind::Slow
            | FaultKind::Loss => change_links(world, cluster, fault, false),
        }
    }

    /// Applies the initial effect of `fault`. Returns false if that is not possible.
    fn apply(
        &mut self,
        world: &mut World,
        cluster: &mut Cluster,
        params: &RunParams,
        fault: &Fault,
    ) -> bool {
        let node = fault.node;
        let host = cluster.nodes()[node].host;
        if fault.kind.needs_process() && (!world.is_up(host) || world.is_frozen(host)) {
            return false;
        }
        match fault.kind {
            FaultKind::Crash => {
                cluster.terminate(world, node, Termination::Killed, &Unsynced::Kept)
            }
            FaultKind::Power => schedule_power_cut(world, cluster, fault),
            FaultKind::Blackout | FaultKind::SitePower => {
                for index in without_power(cluster, fault) {
                    let unsynced = unsynced(fault.draw ^ index as u64);
                    cluster.terminate(world, index, Termination::PowerCut, &unsynced);
                }
            }
            FaultKind::Restart => cluster.stop(node),
            FaultKind::Freeze => world.freeze(host),
            FaultKind::BitFlip => {
                cluster.terminate(world, node, Termination::Killed, &Unsynced::Kept);
                return flip_bit(cluster, node, fault.draw);
            }
            FaultKind::ArchiveTail => match archive_segment(cluster, node) {
                Some(path) => {
                    cluster.terminate(world, node, Termination::Killed, &Unsynced::Kept);
                    truncate(cluster, node, &path, fault.draw);
                }
                None => return false,
            },
            FaultKind::ArchivesFull => reject_archive_writes(cluster, true),
            FaultKind::Join => return cluster.join_late(world, params),
            FaultKind::Purge => return cluster.spawn_on(node, load::purges::start),
            FaultKind::SlowReceiver => return miss_purge(world, cluster, fault),
            FaultKind::Leave => cluster.leave(node),
            FaultKind::WipeDisk => cluster.wipe_disk(world, node, fault.draw.is_multiple_of(2)),
            FaultKind::DiskRollback => return cluster.snapshot_disk(node),
            FaultKind::Clock => {
                let off_ms = signed_offset(fault.draw, CLOCK_OFFSET_MS_MAX);
                world.clock(host).set_offset_ms(off_ms);
            }
            FaultKind::FarClock => world.clock(host).set_offset_ms(years_offset_ms(fault.draw)),
            FaultKind::Drift => world.set_drift_ppm(host, signed_offset(fault.draw, DRIFT_PPM_MAX)),
            FaultKind::SlowDisk
            | FaultKind::SyncFails
            | FaultKind::ReadsFail
            | FaultKind::DiskFull => disk(cluster, fault),
            FaultKind::Drain => {
                let site = SITES[cluster.nodes()[node].site];
                let drain = move |ctx| load::drain(ctx, site);
                drop(self.drains.spawn(world, cluster, drain));
            }
            FaultKind::Isolate
            | FaultKind::SiteCut
            | FaultKind::Cut
            | FaultKind::OneWay
            | FaultKind::Stall
            | FaultKind::PartialAppend
            | FaultKind::Slow
            | FaultKind::Loss => change_links(world, cluster, fault, true),
        }
        true
    }
}

/// Resolves the fault's targets to the first cell's current leader and the voter most likely to
/// succeed it, if the fault is aimed at them.
fn resolve_targets(cluster: &Cluster, fault: &Fault) -> Fault {
    let mut fault = fault.clone();
    let is_partial_append = fault.kind == FaultKind::PartialAppend;
    let leader = cluster.leader().filter(|_| fault.at_leader || is_partial_append);
    if let Some(leader) = leader.filter(|leader| *leader != fault.node) {
        if fault.peer == leader {
            fault.peer = fault.node;
        }
        fault.node = leader;
    }
    if let Some(successor) = cluster.successor(fault.node).filter(|_| is_partial_append) {
        fault.peer = successor;
    }
    fault
}

/// Kills the fault's node, has its peer start a purge, and makes its next process slow. Returns false if
/// the peer is not running.
fn miss_purge(world: &mut World, cluster: &mut Cluster, fault: &Fault) -> bool {
    if !cluster.spawn_on(fault.peer, load::purges::start) {
        return false;
    }
    cluster.terminate(world, fault.node, Termination::Killed, &Unsynced::Kept);
    let (min, max) = SLOW_JOB_MS;
    let delay = Duration::from_millis(min + fault.draw % (max - min));
    cluster.slow_down_next_process(fault.node, delay);
    true
}

/// Maps the random value `draw` to an offset in `-max..=max`.
fn signed_offset(draw: u64, max: u64) -> i64 {
    (draw % (2 * max + 1)) as i64 - max as i64
}

/// Maps the random value `draw` to a clock offset of whole years, mostly ahead.
fn years_offset_ms(draw: u64) -> i64 {
    const YEAR_MS: i64 = 365 * 86_400_000;
    [1, 2, 10, -2][(draw % 4) as usize] * YEAR_MS
}

/// Makes the fault's host lose power within its next `OPERATIONS_MAX` disk operations.
fn schedule_power_cut(world: &mut World, cluster: &mut Cluster, fault: &Fault) {
    let after = fault.draw / 2 % OPERATIONS_MAX;
    let disk = &cluster.nodes()[fault.node].disk;
    disk.faults(|faults| faults.power_lost_after = Some(after));
    cut_power(world, cluster, fault);
}

/// Terminates the fault's host if its disk has lost power.
fn cut_power(world: &mut World, cluster: &mut Cluster, fault: &Fault) {
    if !cluster.nodes()[fault.node].disk.has_power() {
        cluster.terminate(world, fault.node, Termination::PowerCut, &unsynced(fault.draw));
    }
}

/// Returns the nodes that lose power in a `blackout` or `site-power` fault.
fn without_power(cluster: &Cluster, fault: &Fault) -> Vec<usize> {
    let nodes = cluster.nodes();
    let is_hit = |index: &usize| {
        fault.kind == FaultKind::Blackout || nodes[*index].site == nodes[fault.node].site
    };
    (0..nodes.len()).filter(is_hit).collect()
}

fn restart(world: &mut World, cluster: &mut Cluster, params: &RunParams, index: usize) {
    if !world.is_up(cluster.nodes()[index].host) {
        cluster.start(world, index, params);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::AtomicU64;

    use platform::memory::SyncFault;
    use tokio::time::interval;

    use super::*;
    use crate::checker::Checker;
    use crate::params::RunOptions;
    use crate::trace::Trace;

    /// Builds a cluster whose nodes have not been started.
    fn stopped_cluster() -> (RunParams, World, Cluster, FaultInjector) {
        let params = RunParams::draw(&RunOptions { seed: 3, hours: 0.1, sites: None });
        let checker = Checker::new(Trace::default());
        let mut world = World::new(3, 1, 1 << 16, Trace::default());
        let cluster = Cluster::new(&mut world, &params, &checker);
        let faults = FaultInjector::new(&WorkloadState::new(&checker, 1_000));
        (params, world, cluster, faults)
    }

    fn fault(kind: FaultKind, node: usize, draw: u64) -> Fault {
        Fault {
            number: 0,
            at_ms: 0,
            duration_ms: 1_000,
            kind,
            node,
            at_leader: false,
            peer: usize::from(node == 0),
            draw,
        }
    }

    #[test]
    fn ending_one_fault_keeps_overlapping_faults_active() {
        let (params, mut world, mut cluster, mut faults) = stopped_cluster();
        let all = [
            (fault(FaultKind::Slow, 0, 7), 1_000),
            (fault(FaultKind::Slow, 1, 9), 2_000),
            (fault(FaultKind::SlowDisk, 0, 5), 1_000),
            (fault(FaultKind::DiskFull, 0, 0), 2_000),
        ];
        for (fault, until_ms) in &all {
            assert!(faults.inject(&mut world, &mut cluster, &params, fault, *until_ms));
        }
        let (host, other) = (cluster.nodes()[0].host, cluster.nodes()[1].host);
        let mut seen = Vec::new();
        for now_ms in [0, 1_000, 2_000] {
            faults.heal_expired(&mut world, &mut cluster, &params, now_ms);
            let (mut extra_delay_us, mut capacity_bytes) = (0, None);
            world.net().link(host, other, |link| extra_delay_us = link.extra_delay_us);
            cluster.nodes()[0].disk.faults(|faults| capacity_bytes = faults.capacity_bytes);
            seen.push((extra_delay_us, capacity_bytes));
        }
        assert_eq!(seen, [(100_016, Some(0)), (50_009, Some(0)), (0, None)]);
    }

    #[test]
    fn read_fault_fails_reads_of_running_node_until_it_ends() {
        let (params, mut world, mut cluster, mut faults) = stopped_cluster();
        let (host, disk) = (cluster.nodes()[0].host, cluster.nodes()[0].disk.clone());
        let each = || {
            let mut each = 0;
            disk.faults(|faults| each = faults.fail_every_nth_read);
            each
        };
        let fault = fault(FaultKind::ReadsFail, 0, 6);
        let injected = faults.inject(&mut world, &mut cluster, &params, &fault, 1_000);
        assert!(!injected && each() == 0, "the fault needs a running process");
        world.start(host, disk.clone(), |_env| std::future::pending());
        assert!(faults.inject(&mut world, &mut cluster, &params, &fault, 1_000));
        assert_eq!(each(), 3);
        faults.heal_expired(&mut world, &mut cluster, &params, 1_000);
        assert_eq!(each(), 0);
    }

    #[test]
    fn sync_fault_rejects_log_writes_until_it_ends() {
        let (params, mut world, mut cluster, mut faults) = stopped_cluster();
        let (host, disk) = (cluster.nodes()[0].host, cluster.nodes()[0].disk.clone());
        world.start(host, disk.clone(), |_env| std::future::pending());
        let seen = || {
            let mut seen = (None, None);
            disk.faults(|faults| seen = (faults.read_only_dir, faults.sync));
            seen
        };
        let read_only = fault(FaultKind::SyncFails, 0, 4 << 8);
        assert!(faults.inject(&mut world, &mut cluster, &params, &read_only, 1_000));
        assert_eq!(seen(), (Some("log"), None));
        faults.heal_expired(&mut world, &mut cluster, &params, 1_000);
        assert_eq!(seen(), (None, None));
        let other = fault(FaultKind::SyncFails, 0, 1 << 8);
        assert!(faults.inject(&mut world, &mut cluster, &params, &other, 2_000));
        assert_eq!(seen(), (None, Some(SyncFault::Once)));
    }

    #[test]
    fn power_is_lost_between_disk_operations() {
        let (params, mut world, mut cluster, mut faults) = stopped_cluster();
        let (host, disk) = (cluster.nodes()[0].host, cluster.nodes()[0].disk.clone());
        let done = Arc::new(AtomicU64::new(0));
        let count = done.clone();
        world.start(host, disk, |env| async move {
            let mut soon = interval(Duration::from_millis(10));
            soon.tick().await;
            soon.tick().await;
            while env.disk.sync_dir(Path::new("/node")).await.is_ok() {
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        let fault = fault(FaultKind::Power, 0, 2 * 7);
        assert!(faults.inject(&mut world, &mut cluster, &params, &fault, 1_000));
        assert!(world.is_up(host), "no disk operation has run yet");
        for _ in 0..20 {
            world.step();
            faults.apply_power_cuts(&mut world, &mut cluster);
        }
        assert_eq!(done.load(Ordering::Relaxed), 7);
        assert!(!world.is_up(host));
    }
}
