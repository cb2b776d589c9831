//! Fault injection: applies each fault to the simulated world and reverts it when it ends.
//!
//! Every fault is reverted when its duration expires, or at the latest when the fault phase ends.
//! Disks are damaged in only one site at a time. The invariants that must hold during faults are
//! verified by `checker`.

mod disks;
mod links;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use runtime::memory::Unsynced;

use crate::cluster::Cluster;
use crate::load::{self, Operator, SITES, Shared};
use crate::params::{CLOCK_OFF_MS_MAX, DRIFT_PPM_MAX, Params};
use crate::world::{End, World};
use disks::{archive_segment, cut_short, damage, disk, refuse_archives, unsynced, works_again};
use links::{change_links, stalls};

pub use plan::{Fault, KINDS, Kind, plan};

/// A scheduled power cut happens within this many disk operations. It can therefore land between
/// any two steps of rewriting a file, truncating a log or finalizing a snapshot.
const OPERATIONS_MAX: u64 = 256;
/// How long a node stays isolated after it restarts with a corrupted disk, in milliseconds.
const ALONE_MS: u64 = 3_000;
/// Minimum time for which a `half-heard` fault isolates the leader, in milliseconds. This is long
/// enough to elect a new leader.
const PARTED_MS: u64 = 5_000;
/// Range of the delay between the end of a disk-damaging fault and the replacement of the node, in
/// milliseconds.
const REPLACED_AFTER_MS: (u64, u64) = (20_000, 180_000);

/// The nodes of one site whose disks are corrupted, unreliable or lost.
struct Damaged {
    site: usize,
    nodes: BTreeSet<usize>,
    /// Simulated time at which the nodes are replaced, in milliseconds.
    due_ms: u64,
    /// Set once the nodes are replaced. The flag becomes true when the old nodes have been removed
    /// from the cluster.
    replaced: Option<Arc<AtomicBool>>,
}

/// Injects faults and tracks the active ones.
pub struct Faults {
    lasting: Vec<(u64, Fault)>,
    /// Outstanding disk damage, kept until the data is fully replicated again. Limited to one site.
    damaged: Option<Damaged>,
    /// The simulated operator that drains and resumes sites.
    drains: Operator,
    /// The simulated operator that removes permanently lost nodes.
    repairs: Operator,
    /// Number of faults injected, by kind.
    pub counts: BTreeMap<Kind, u64>,
}

impl Faults {
    /// Creates an injector with no active faults.
    pub fn new(shared: &Shared) -> Self {
        Self {
            lasting: Vec::new(),
            damaged: None,
            drains: Operator::new("maintenance", shared),
            repairs: Operator::new("repairs", shared),
            counts: BTreeMap::new(),
        }
    }

    /// Injects `fault` until `until_ms`. Returns false if it cannot be applied in the current
    /// state.
    pub fn begin(
        &mut self,
        world: &mut World,
        cluster: &mut Cluster,
        params: &Params,
        (fault, until_ms): (&Fault, u64),
    ) -> bool {
        let fault = &aimed(cluster, fault);
        let node = fault.node;
        let busy = self.lasting.iter().any(|(_, lasting)| {
            let of_all = matches!(
                fault.kind,
                Kind::Blackout | Kind::ArchivesFull | Kind::Drain
            );
            let alike = lasting.kind == fault.kind || (stalls(lasting.kind) && stalls(fault.kind));
            alike && (lasting.node == node || of_all)
        });
        let has_heir = fault.kind != Kind::HalfHeard || cluster.heir(node) == Some(fault.other);
        if busy || !has_heir || !self.may_damage(cluster, fault) {
            return false;
        }
        let done = self.happen(world, cluster, params, fault);
        if done {
            if fault.kind.damages() {
                self.note_damage(cluster, fault, until_ms);
            }
            *self.counts.entry(fault.kind).or_default() += 1;
            self.lasting.push((until_ms, fault.clone()));
        }
        done
    }

    /// Returns true if any injected fault has corrupted, failed or destroyed a disk.
    pub fn has_damaged(&self) -> bool {
        self.counts.keys().any(|kind| kind.damages())
    }

    /// Returns true if `fault` would keep disk damage confined to one site.
    fn may_damage(&self, cluster: &Cluster, fault: &Fault) -> bool {
        let site = cluster.nodes()[fault.node].site;
        let damaged = self.damaged.as_ref();
        // A cell has voters in three sites regardless of cluster size, so it tolerates the loss of
        // only one.
        !fault.kind.damages() || damaged.is_none_or(|damaged| damaged.site == site)
    }

    fn note_damage(&mut self, cluster: &Cluster, fault: &Fault, until_ms: u64) {
        let (least, most) = REPLACED_AFTER_MS;
        let due_ms = until_ms + least + fault.draw % (most - least);
        let damaged = self.damaged.get_or_insert_with(|| Damaged {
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
    pub fn repair(&mut self, world: &mut World, cluster: &mut Cluster, params: &Params) {
        let now_ms = world.now_ms();
        let Some(damaged) = &mut self.damaged else {
            return;
        };
        match &damaged.replaced {
            None if now_ms >= damaged.due_ms => {
                for at in &damaged.nodes {
                    cluster.replace(world, *at, params);
                }
                let lost = cluster.lost();
                let out = self
                    .repairs
                    .does(world, cluster, |ctx| load::take_out(ctx, lost));
                damaged.replaced = Some(out);
            }
            Some(out) if out.load(Ordering::Relaxed) && cluster.is_whole() => self.damaged = None,
            _ => {}
        }
    }

    /// Terminates hosts whose disks lost power since the last step, before any data that they sent
    /// afterward is delivered.
    pub fn cut_powers(&self, world: &mut World, cluster: &mut Cluster) {
        let faults = self.lasting.iter().map(|(_, fault)| fault);
        for fault in faults.filter(|fault| fault.kind == Kind::Power) {
            cut_power(world, cluster, fault);
        }
    }

    /// Isolates a leader under a `half-heard` fault as soon as it commits an entry that its
    /// successor lacks.
    ///
    /// The other nodes never learn of the commit, but clients still reach the leader and receive
    /// the acknowledgment.
    pub fn part(&mut self, world: &World, cluster: &Cluster) {
        let parted_until_ms = world.now_ms() + PARTED_MS;
        let lasting = self.lasting.iter_mut();
        for (until_ms, fault) in lasting.filter(|(_, fault)| fault.kind == Kind::HalfHeard) {
            if !cluster.has_committed_beyond(fault.node, fault.other) {
                continue;
            }
            change_links(world, cluster, fault, false);
            fault.kind = Kind::Isolate;
            // An even `draw` isolates the node from other nodes only, not from clients.
            fault.draw -= fault.draw % 2;
            change_links(world, cluster, fault, true);
            *until_ms = (*until_ms).max(parted_until_ms);
            *self.counts.entry(fault.kind).or_default() += 1;
        }
    }

    /// Reverts the faults that have expired by `now_ms` and returns them.
    pub fn mend(
        &mut self,
        world: &mut World,
        cluster: &mut Cluster,
        params: &Params,
        now_ms: u64,
    ) -> Vec<Fault> {
        if self.lasting.iter().all(|(until_ms, _)| *until_ms > now_ms) {
            return Vec::new();
        }
        let (over, lasting) = std::mem::take(&mut self.lasting)
            .into_iter()
            .partition(|(until_ms, _)| *until_ms <= now_ms);
        self.lasting = lasting;
        let over: Vec<(u64, Fault)> = over;
        let over: Vec<Fault> = over.into_iter().map(|(_, fault)| fault).collect();
        for fault in &over {
            self.end(world, cluster, params, fault);
            if fault.kind == Kind::BitFlip {
                self.begin_alone(world, cluster, fault, now_ms);
            }
        }
        over
    }

    /// Briefly isolates a node that restarts with a corrupted disk, so that the checker sees its
    /// local data before peers repair it.
    fn begin_alone(&mut self, world: &World, cluster: &Cluster, fault: &Fault, now_ms: u64) {
        let Some(until_ms) = now_ms.checked_add(ALONE_MS) else {
            return;
        };
        let alone = Fault {
            kind: Kind::Isolate,
            ..fault.clone()
        };
        change_links(world, cluster, &alone, true);
        self.lasting.push((until_ms, alone));
    }

    fn end(&mut self, world: &mut World, cluster: &mut Cluster, params: &Params, fault: &Fault) {
        let host = cluster.nodes()[fault.node].host;
        match fault.kind {
            Kind::Power => {
                let disk = &cluster.nodes()[fault.node].disk;
                disk.faults(|faults| faults.power_lost_after = None);
                start_again(world, cluster, params, fault.node);
            }
            Kind::Crash | Kind::Restart | Kind::BitFlip | Kind::ArchiveTail | Kind::Empty => {
                start_again(world, cluster, params, fault.node);
            }
            Kind::Blackout | Kind::SitePower => {
                for at in without_power(cluster, fault) {
                    start_again(world, cluster, params, at);
                }
            }
            Kind::Drain => drop(self.drains.does(world, cluster, load::keep_open)),
            Kind::ArchivesFull => refuse_archives(cluster, false),
            Kind::Freeze if world.is_frozen(host) => world.wake(host),
            Kind::Freeze | Kind::Join | Kind::Leave => {}
            Kind::Clock => world
                .clock(host)
                .set_offset_ms(params.clocks_ms[fault.node]),
            Kind::Drift => world.set_drift_ppm(host, params.drifts_ppm[fault.node]),
            Kind::SlowDisk | Kind::SyncFails | Kind::Unread | Kind::DiskFull => {
                let sync = cluster.sync();
                let disk = &cluster.nodes()[fault.node].disk;
                disk.faults(|faults| match fault.kind {
                    Kind::SlowDisk => faults.sync_delay = sync,
                    Kind::DiskFull => faults.capacity_bytes = None,
                    Kind::Unread => faults.reads_fail_each = 0,
                    _ => works_again(faults),
                });
            }
            Kind::Isolate
            | Kind::SiteCut
            | Kind::Cut
            | Kind::OneWay
            | Kind::Stall
            | Kind::HalfHeard
            | Kind::Slow
            | Kind::Loss => change_links(world, cluster, fault, false),
        }
    }

    /// Applies the initial effect of `fault`. Returns false if that is not possible.
    fn happen(
        &mut self,
        world: &mut World,
        cluster: &mut Cluster,
        params: &Params,
        fault: &Fault,
    ) -> bool {
        let node = fault.node;
        let host = cluster.nodes()[node].host;
        if fault.kind.needs_process() && (!world.is_up(host) || world.is_frozen(host)) {
            return false;
        }
        match fault.kind {
            Kind::Crash => cluster.end(world, node, End::Killed, &Unsynced::Kept),
            Kind::Power => {
                let after = fault.draw / 2 % OPERATIONS_MAX;
                let disk = &cluster.nodes()[node].disk;
                disk.faults(|faults| faults.power_lost_after = Some(after));
                cut_power(world, cluster, fault);
            }
            Kind::Blackout | Kind::SitePower => {
                for at in without_power(cluster, fault) {
                    cluster.end(world, at, End::PowerCut, &unsynced(fault.draw ^ at as u64));
                }
            }
            Kind::Restart => cluster.stop(node),
            Kind::Freeze => world.freeze(host),
            Kind::BitFlip => {
                cluster.end(world, node, End::Killed, &Unsynced::Kept);
                return damage(cluster, node, fault.draw);
            }
            Kind::ArchiveTail => match archive_segment(cluster, node) {
                Some(path) => {
                    cluster.end(world, node, End::Killed, &Unsynced::Kept);
                    cut_short(cluster, (node, &path), fault.draw);
                }
                None => return false,
            },
            Kind::ArchivesFull => refuse_archives(cluster, true),
            Kind::Join => return cluster.join_late(world, params),
            Kind::Leave => cluster.leave(node),
            Kind::Empty => cluster.empty(world, node, fault.draw.is_multiple_of(2)),
            Kind::Clock => {
                let off_ms = off(fault.draw, CLOCK_OFF_MS_MAX);
                world.clock(host).set_offset_ms(off_ms);
            }
            Kind::Drift => world.set_drift_ppm(host, off(fault.draw, DRIFT_PPM_MAX)),
            Kind::SlowDisk | Kind::SyncFails | Kind::Unread | Kind::DiskFull => {
                disk(cluster, fault)
            }
            Kind::Drain => {
                let site = SITES[cluster.nodes()[node].site];
                drop(
                    self.drains
                        .does(world, cluster, move |ctx| load::drain(ctx, site)),
                );
            }
            Kind::Isolate
            | Kind::SiteCut
            | Kind::Cut
            | Kind::OneWay
            | Kind::Stall
            | Kind::HalfHeard
            | Kind::Slow
            | Kind::Loss => change_links(world, cluster, fault, true),
        }
        true
    }
}

/// Resolves the fault's targets to the current leader and its successor, if the fault is aimed at
/// them.
fn aimed(cluster: &Cluster, fault: &Fault) -> Fault {
    let mut fault = fault.clone();
    let is_half_heard = fault.kind == Kind::HalfHeard;
    let leader = cluster
        .leader()
        .filter(|_| fault.at_leader || is_half_heard);
    if let Some(leader) = leader.filter(|leader| *leader != fault.node) {
        if fault.other == leader {
            fault.other = fault.node;
        }
        fault.node = leader;
    }
    if let Some(heir) = cluster.heir(fault.node).filter(|_| is_half_heard) {
        fault.other = heir;
    }
    fault
}

/// Maps `draw` to an offset in `-max..=max`.
fn off(draw: u64, most: u64) -> i64 {
    (draw % (2 * most + 1)) as i64 - most as i64
}

/// Terminates the fault's host if its disk has lost power.
fn cut_power(world: &mut World, cluster: &mut Cluster, fault: &Fault) {
    if !cluster.nodes()[fault.node].disk.has_power() {
        cluster.end(world, fault.node, End::PowerCut, &unsynced(fault.draw));
    }
}

/// Returns the nodes that lose power in a `blackout` or `site-power` fault.
fn without_power(cluster: &Cluster, fault: &Fault) -> Vec<usize> {
    let nodes = cluster.nodes();
    let is_hit =
        |at: &usize| fault.kind == Kind::Blackout || nodes[*at].site == nodes[fault.node].site;
    (0..nodes.len()).filter(is_hit).collect()
}

fn start_again(world: &mut World, cluster: &mut Cluster, params: &Params, at: usize) {
    if !world.is_up(cluster.nodes()[at].host) {
        cluster.start(world, at, params);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::AtomicU64;
    use std::time::Duration;

    use runtime::memory::SyncFault;
    use tokio::time::interval;

    use super::*;
    use crate::judge::Judge;
    use crate::params::Options;
    use crate::trace::Trace;

    /// Builds a cluster whose nodes have not been started.
    fn still() -> (Params, World, Cluster, Faults) {
        let params = Params::draw(&Options {
            seed: 3,
            hours: 0.1,
        });
        let judge = Judge::new(Trace::default());
        let mut world = World::new(3, 1, 1 << 16, Trace::default());
        let cluster = Cluster::new(&mut world, &params, &judge);
        let faults = Faults::new(&Shared::new(&judge, 1_000));
        (params, world, cluster, faults)
    }

    fn fault(kind: Kind, node: usize, draw: u64) -> Fault {
        Fault {
            number: 0,
            at_ms: 0,
            for_ms: 1_000,
            kind,
            node,
            at_leader: false,
            other: usize::from(node == 0),
            draw,
        }
    }

    #[test]
    fn ending_one_fault_keeps_overlapping_faults_active() {
        let (params, mut world, mut cluster, mut faults) = still();
        let all = [
            (fault(Kind::Slow, 0, 7), 1_000),
            (fault(Kind::Slow, 1, 9), 2_000),
            (fault(Kind::SlowDisk, 0, 5), 1_000),
            (fault(Kind::DiskFull, 0, 0), 2_000),
        ];
        for (fault, until_ms) in &all {
            assert!(faults.begin(&mut world, &mut cluster, &params, (fault, *until_ms)));
        }
        let (host, other) = (cluster.nodes()[0].host, cluster.nodes()[1].host);
        let mut seen = Vec::new();
        for now_ms in [0, 1_000, 2_000] {
            faults.mend(&mut world, &mut cluster, &params, now_ms);
            let (mut slower_us, mut capacity_bytes) = (0, None);
            world
                .net()
                .link(host, other, |link| slower_us = link.slower_us);
            cluster.nodes()[0]
                .disk
                .faults(|faults| capacity_bytes = faults.capacity_bytes);
            seen.push((slower_us, capacity_bytes));
        }
        assert_eq!(seen, [(100_016, Some(0)), (50_009, Some(0)), (0, None)]);
    }

    #[test]
    fn read_fault_fails_reads_of_running_node_until_it_ends() {
        let (params, mut world, mut cluster, mut faults) = still();
        let (host, disk) = (cluster.nodes()[0].host, cluster.nodes()[0].disk.clone());
        let each = || {
            let mut each = 0;
            disk.faults(|faults| each = faults.reads_fail_each);
            each
        };
        let fault = fault(Kind::Unread, 0, 6);
        let nobody = faults.begin(&mut world, &mut cluster, &params, (&fault, 1_000));
        assert!(!nobody && each() == 0, "the fault needs a running process");
        world.start(host, disk.clone(), |_env| std::future::pending());
        assert!(faults.begin(&mut world, &mut cluster, &params, (&fault, 1_000)));
        assert_eq!(each(), 3);
        faults.mend(&mut world, &mut cluster, &params, 1_000);
        assert_eq!(each(), 0);
    }

    #[test]
    fn sync_fault_rejects_log_writes_until_it_ends() {
        let (params, mut world, mut cluster, mut faults) = still();
        let (host, disk) = (cluster.nodes()[0].host, cluster.nodes()[0].disk.clone());
        world.start(host, disk.clone(), |_env| std::future::pending());
        let seen = || {
            let mut seen = (None, None);
            disk.faults(|faults| seen = (faults.refused_in, faults.sync));
            seen
        };
        let read_only = fault(Kind::SyncFails, 0, 4 << 8);
        assert!(faults.begin(&mut world, &mut cluster, &params, (&read_only, 1_000)));
        assert_eq!(seen(), (Some("log"), None));
        faults.mend(&mut world, &mut cluster, &params, 1_000);
        assert_eq!(seen(), (None, None));
        let other = fault(Kind::SyncFails, 0, 1 << 8);
        assert!(faults.begin(&mut world, &mut cluster, &params, (&other, 2_000)));
        assert_eq!(seen(), (None, Some(SyncFault::Once)));
    }

    #[test]
    fn power_is_lost_between_disk_operations() {
        let (params, mut world, mut cluster, mut faults) = still();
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
        let fault = fault(Kind::Power, 0, 2 * 7);
        assert!(faults.begin(&mut world, &mut cluster, &params, (&fault, 1_000)));
        assert!(world.is_up(host), "no disk operation has run yet");
        for _ in 0..20 {
            world.step();
            faults.cut_powers(&mut world, &mut cluster);
        }
        assert_eq!(done.load(Ordering::Relaxed), 7);
        assert!(!world.is_up(host));
    }
}
