//! Generates the fault schedule for a seed.
//!
//! The schedule does not depend on anything that happens during the run, so any subset of it can be
//! replayed. The effects of each fault are implemented in the parent module.

use std::fmt;
use std::str::FromStr;

use platform::Random;

use crate::params::RunParams;

/// Duration range of most faults, in milliseconds.
const DURATION_MS: (u64, u64) = (500, 20_000);
/// Duration range of long faults, in milliseconds. Like a real outage, these exceed client and node
/// timeouts.
const LONG_MS: (u64, u64) = (60_000, 180_000);
/// One in this many faults is long.
const LONG_ONE_IN: u64 = 16;
/// Duration range of most freezes, in milliseconds, modeling a VM migration or a disk stall.
///
/// This is long enough to elect a new leader but short enough for connections to survive. On
/// resuming, the process immediately reads everything that arrived in the meantime.
const FREEZE_MS: (u64, u64) = (1_000, 3_500);
/// Duration range of a full disk, in milliseconds.
///
/// This is long enough for the log to exhaust its reserved space and block. It is short enough that
/// two blocked nodes of a cell delay entries by less than the clock lag that
/// `invariants::cell_time` tolerates.
const FULL_MS: (u64, u64) = (15_000, 45_000);

/// A kind of fault that the simulation can inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// The process is killed, but its host keeps running.
    Crash,
    /// The host loses power, along with any unsynced writes.
    Power,
    /// All hosts lose power simultaneously.
    Blackout,
    /// All hosts of one site lose power simultaneously.
    SitePower,
    /// The process shuts down gracefully and starts again, as in a rolling restart.
    Restart,
    /// The process is suspended and later resumed.
    Freeze,
    /// A node is partitioned from all other nodes. Half of the time, clients can still reach it.
    Isolate,
    /// A site is partitioned from all other sites. Half of the time, clients can still reach its
    /// nodes.
    SiteCut,
    /// The link between two nodes is cut in both directions.
    Cut,
    /// Traffic is blocked in one direction only: from one node to another, or from all other nodes
    /// to one. Half of the time, a firewall blocks the connections in that direction instead of the
    /// packets, or all connections that one node opens.
    OneWay,
    /// One kind of Raft connection from a node to one or all of its peers stalls, even after
    /// reconnecting. Usually appends stall while heartbeats continue.
    Stall,
    /// The leader's appends do not reach its likely successor, and the leader is isolated as soon
    /// as it commits one of them. Clients receive the acknowledgment, but no other voter knows that
    /// the entry is committed.
    PartialAppend,
    /// The links of one node have extra latency.
    Slow,
    /// The links of one node drop packets.
    Loss,
    /// A host's wall clock jumps.
    Clock,
    /// A host's wall clock jumps by years. Only one host is affected at a time.
    FarClock,
    /// The drift rate of a host's clocks changes.
    Drift,
    /// A disk has high sync latency.
    SlowDisk,
    /// A sync fails, or the log becomes read-only.
    SyncFails,
    /// Disk reads fail, either always or intermittently.
    ReadsFail,
    /// A disk runs out of space.
    DiskFull,
    /// A bit flips in a file, or a table is truncated, while the node is down.
    BitFlip,
    /// The last archive segment is truncated while the node is down.
    ArchiveTail,
    /// The archive volumes of all nodes are full and reject writes.
    ArchivesFull,
    /// The node that was left out of the cluster's bootstrap starts and joins, if it has not
    /// already.
    Join,
    /// A node shuts down gracefully and never returns.
    Leave,
    /// A host loses power and restarts with an empty disk. Half of the time it keeps its old node
    /// name.
    WipeDisk,
    /// A snapshot of a running node's disk is taken. When the fault ends, the host loses power and
    /// restarts from that snapshot.
    DiskRollback,
    /// An operator drains a site and later resumes it.
    Drain,
    /// A purge starts, which rewrites the tables and empties the logs.
    Purge,
    /// A process is killed and misses a purge. The next process must fetch the tables, and stores
    /// their chunks more slowly than they arrive. It stays slow for as long as it runs.
    SlowReceiver,
}

/// Every fault kind with its command-line name.
pub const KINDS: [(FaultKind, &str); 31] = [
    (FaultKind::Crash, "crash"),
    (FaultKind::Power, "power"),
    (FaultKind::Blackout, "blackout"),
    (FaultKind::SitePower, "site-power"),
    (FaultKind::Restart, "restart"),
    (FaultKind::Freeze, "freeze"),
    (FaultKind::Isolate, "isolate"),
    (FaultKind::SiteCut, "site-cut"),
    (FaultKind::Cut, "cut"),
    (FaultKind::OneWay, "one-way"),
    (FaultKind::Stall, "stall"),
    (FaultKind::PartialAppend, "partial-append"),
    (FaultKind::Slow, "slow"),
    (FaultKind::Loss, "loss"),
    (FaultKind::Clock, "clock"),
    (FaultKind::FarClock, "far-clock"),
    (FaultKind::Drift, "drift"),
    (FaultKind::SlowDisk, "slow-disk"),
    (FaultKind::SyncFails, "sync-fails"),
    (FaultKind::ReadsFail, "reads-fail"),
    (FaultKind::DiskFull, "disk-full"),
    (FaultKind::BitFlip, "bit-flip"),
    (FaultKind::ArchiveTail, "archive-tail"),
    (FaultKind::ArchivesFull, "archives-full"),
    (FaultKind::Join, "join"),
    (FaultKind::Leave, "leave"),
    (FaultKind::WipeDisk, "wipe-disk"),
    (FaultKind::DiskRollback, "disk-rollback"),
    (FaultKind::Drain, "drain"),
    (FaultKind::Purge, "purge"),
    (FaultKind::SlowReceiver, "slow-receiver"),
];

impl FaultKind {
    /// Returns true if this fault applies only to a running process.
    pub(super) fn needs_process(self) -> bool {
        matches!(
            self,
            Self::Crash
                | Self::Power
                | Self::Restart
                | Self::Freeze
                | Self::SlowReceiver
                | Self::PartialAppend
                | Self::BitFlip
                | Self::ArchiveTail
                | Self::SyncFails
                | Self::ReadsFail
                | Self::Leave
                | Self::WipeDisk
                | Self::DiskRollback
        )
    }

    /// Returns true if this fault destroys durable data or requires an operator to replace the
    /// disk.
    pub(super) fn damages_disk(self) -> bool {
        matches!(
            self,
            Self::BitFlip
                | Self::SyncFails
                | Self::ReadsFail
                | Self::ArchiveTail
                | Self::Leave
                | Self::WipeDisk
                | Self::DiskRollback
        )
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = KINDS.iter().find(|(kind, _)| kind == self);
        f.write_str(name.map_or("?", |(_, name)| name))
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = KINDS.iter().find(|(_, known)| *known == name);
        found.map(|(kind, _)| *kind).ok_or_else(|| {
            let known: Vec<&str> = KINDS.iter().map(|(_, name)| *name).collect();
            format!("unknown fault {name}; expected one of: {}", known.join(", "))
        })
    }
}

/// One scheduled fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Index of the fault in the schedule, as used by `--only`.
    pub number: usize,
    /// Start time, in milliseconds after the workload starts.
    pub at_ms: u64,
    /// Duration of the fault, in milliseconds.
    pub duration_ms: u64,
    /// The kind of fault to inject.
    pub kind: FaultKind,
    /// Index of the target node.
    pub node: usize,
    /// If true, the fault targets the current leader of the first cell and falls back to `node`
    /// when there is none.
    pub at_leader: bool,
    /// Index of the second node, for faults that involve two.
    pub peer: usize,
    /// Random value from which the fault's remaining parameters are derived.
    pub draw: u64,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "fault {} at {} ms for {} ms: {} on {}node {}, peer {}, draw {}",
            self.number,
            self.at_ms,
            self.duration_ms,
            self.kind,
            if self.at_leader { "the leader, or else " } else { "" },
            self.node,
            self.peer,
            self.draw
        )
    }
}

/// Generates the fault schedule for `params` in chronological order, using only the given `kinds`.
#[must_use]
pub fn schedule(params: &RunParams, kinds: &[FaultKind]) -> Vec<Fault> {
    let random = Random::from_seed(params.seed ^ 0xfa17);
    let mut faults = Vec::new();
    let mut at_ms = 0;
    let nodes = params.nodes() as u64;
    while !kinds.is_empty() {
        at_ms += 1 + random.below(2 * params.fault_every_ms);
        if at_ms >= params.fault_phase_ms {
            break;
        }
        let node = random.below(nodes) as usize;
        let peer = (node + 1 + random.below(nodes - 1) as usize) % nodes as usize;
        let mut fault = Fault {
            number: faults.len(),
            at_ms,
            duration_ms: DURATION_MS.0 + random.below(DURATION_MS.1 - DURATION_MS.0),
            kind: kinds[random.below(kinds.len() as u64) as usize],
            node,
            at_leader: random.below(2) == 0,
            peer,
            draw: random.next_u64(),
        };
        fault.duration_ms = duration_ms(&fault);
        faults.push(fault);
    }
    faults
}

/// Returns the fault's duration in milliseconds, adjusted for kinds that need to be short or long.
fn duration_ms(fault: &Fault) -> u64 {
    let own = Random::from_seed(fault.draw);
    match fault.kind {
        FaultKind::Freeze if !fault.draw.is_multiple_of(4) => {
            FREEZE_MS.0 + fault.duration_ms % (FREEZE_MS.1 - FREEZE_MS.0)
        }
        // Blackouts are never long, because there is nothing to check while every node is down.
        FaultKind::Blackout => fault.duration_ms,
        FaultKind::DiskFull => FULL_MS.0 + own.below(FULL_MS.1 - FULL_MS.0),
        _ if own.below(LONG_ONE_IN) == 0 => LONG_MS.0 + own.below(LONG_MS.1 - LONG_MS.0),
        _ => fault.duration_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::RunOptions;

    #[test]
    fn most_freezes_last_just_long_enough_for_failover() {
        let params = RunParams::draw(&RunOptions { seed: 3, hours: 10.0, sites: None });
        let frozen = schedule(&params, &[FaultKind::Freeze]);
        let brief = |fault: &&Fault| (FREEZE_MS.0..FREEZE_MS.1).contains(&fault.duration_ms);
        let brief = frozen.iter().filter(brief).count();
        assert!(frozen.len() > 100 && 2 * brief > frozen.len(), "{brief}");
        let longest = frozen.iter().map(|fault| fault.duration_ms).max();
        assert!(longest > Some(10_000), "{longest:?}");
    }

    #[test]
    fn few_faults_are_long_and_blackouts_never_are() {
        let params = RunParams::draw(&RunOptions { seed: 3, hours: 10.0, sites: None });
        let is_long = |fault: &Fault| (LONG_MS.0..LONG_MS.1).contains(&fault.duration_ms);
        let cuts = schedule(&params, &[FaultKind::Cut]);
        let long = cuts.iter().filter(|fault| is_long(fault)).count();
        assert!((1..=cuts.len() / 8).contains(&long), "{long}");
        let brief = |fault: &Fault| is_long(fault) || fault.duration_ms < DURATION_MS.1;
        assert!(cuts.iter().all(brief));
        assert!(!schedule(&params, &[FaultKind::Blackout]).iter().any(is_long));
        let is_full = |fault: &Fault| (FULL_MS.0..FULL_MS.1).contains(&fault.duration_ms);
        assert!(schedule(&params, &[FaultKind::DiskFull]).iter().all(is_full));
    }
}
