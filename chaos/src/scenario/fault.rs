//! The faults and node selectors that a scenario file can name. They are applied by the `faults`
//! module.

use serde::Deserialize;
use workload::messenger::Adapter;

/// One entry of a fault schedule.
#[derive(Debug, Clone, Deserialize)]
pub struct Fault {
    /// When to apply the fault, in seconds from the start of the round.
    pub at_s: f64,
    /// Number of additional repetitions.
    #[serde(default)]
    pub repeats: u32,
    /// Interval between repetitions, in seconds.
    #[serde(default)]
    pub every_s: f64,
    /// The action to apply.
    #[serde(flatten)]
    pub what: FaultAction,
}

/// Selects nodes by their role at the start of the round, or by site.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub enum NodeSelector {
    /// The node that led the cell under test at the start of the round of faults.
    Leader,
    /// The node after the leader, in index order.
    Follower,
    /// The node after `Follower`, in index order.
    Other,
    /// The leader of the cell at the time that the fault is applied.
    CurrentLeader,
    /// All nodes at the site of the cell's leader.
    LeaderSite,
    /// All nodes.
    All,
    /// All nodes at the named site.
    Site(String),
}

impl From<String> for NodeSelector {
    fn from(name: String) -> Self {
        match name.as_str() {
            "leader" => Self::Leader,
            "follower" => Self::Follower,
            "other" => Self::Other,
            "current_leader" => Self::CurrentLeader,
            "leader_site" => Self::LeaderSite,
            "all" => Self::All,
            _ => Self::Site(name),
        }
    }
}

/// A fault, a recovery action or an operator command.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub enum FaultAction {
    /// Kills the process.
    Kill {
        /// The nodes to kill.
        node: NodeSelector,
    },
    /// Simulates a power loss: disconnects the node without resetting its connections, then kills
    /// its process. A dedicated disk loses its unsynced data. Without network namespaces,
    /// connections are reset as with `Kill`.
    PowerOff {
        /// The nodes to power off.
        node: NodeSelector,
    },
    /// Restarts the process.
    Start {
        /// The nodes to restart.
        node: NodeSelector,
    },
    /// Discards the node and its data. A new node joins at the same site and replaces it as a Raft
    /// voter.
    Replace {
        /// The nodes to replace.
        node: NodeSelector,
    },
    /// Discards the node and starts a new one, then runs `antiphon site replace` to give it all of
    /// the site's responsibilities.
    ReplaceSite {
        /// The node to discard, which must be the only node of its site.
        node: NodeSelector,
    },
    /// Adds a new node at the same site and on the same machine as an existing one.
    Add {
        /// The running node whose site and machine the new node shares.
        node: NodeSelector,
    },
    /// Permanently removes a running node from the cluster. Later faults that select it apply to
    /// the node that an earlier `Add` created for it.
    Remove {
        /// The nodes to remove.
        node: NodeSelector,
    },
    /// Drains a node: its leaderships and clients move to other nodes.
    Drain {
        /// The nodes to drain.
        node: NodeSelector,
    },
    /// Returns a drained node to service.
    Resume {
        /// The nodes to resume.
        node: NodeSelector,
    },
    /// Restarts nodes gracefully, one at a time.
    Restart {
        /// The nodes to restart.
        node: NodeSelector,
    },
    /// Restarts nodes gracefully with the binary under test, one at a time.
    Upgrade {
        /// The nodes to upgrade.
        node: NodeSelector,
    },
    /// Restarts nodes gracefully with the old binary, one at a time.
    RollBack {
        /// The nodes to roll back.
        node: NodeSelector,
        /// Whether the old binary must fail to serve. The node then returns to the new one.
        #[serde(default)]
        refused: bool,
    },
    /// Runs `antiphon cluster upgrade finalize`.
    Finalize {
        /// Whether the cluster must refuse the command.
        #[serde(default)]
        refused: bool,
    },
    /// Creates a backup. After the load, every node is destroyed and the backup is restored.
    BackUp,
    /// Erases a customer, and waits until every running node has purged them. The schedule pauses
    /// meanwhile.
    Purge,
    /// Pauses the schedule until a node reports that a site can be lost. Every voter must then have the data.
    AwaitHealthy,
    /// Suspends the process with `SIGSTOP`.
    Freeze {
        /// The nodes to suspend.
        node: NodeSelector,
    },
    /// Resumes a frozen process with `SIGCONT`.
    Thaw {
        /// The nodes to unfreeze.
        node: NodeSelector,
    },
    /// Partitions a site and its clients from all other sites.
    Isolate {
        /// A node at the site to isolate.
        node: NodeSelector,
    },
    /// Drops all packets from one node to another. The reverse direction is not affected.
    Cut {
        /// The sending nodes.
        from: NodeSelector,
        /// The receiving nodes.
        to: NodeSelector,
    },
    /// Degrades the link between two nodes in both directions.
    Degrade {
        /// One end of the link.
        from: NodeSelector,
        /// The other end of the link.
        to: NodeSelector,
        /// Percentage of packets to drop.
        loss_percent: f64,
        /// Maximum random extra delay per packet, in milliseconds.
        jitter_ms: f64,
        /// Bandwidth limit in kbit/s. 0 leaves the current limit unchanged.
        #[serde(default)]
        rate_kbit: u64,
    },
    /// Starts a visitor who floods a node with requests until the load stops.
    Flood {
        /// The nodes to flood.
        node: NodeSelector,
        /// The request rate, as a multiple of the message rate of all active customers together.
        times: std::num::NonZeroU32,
    },
    /// Starts anonymous visitors who store conversations, texts and files until the load stops.
    AnonymousFlood {
        /// The nodes to flood, each from one address at its site.
        node: NodeSelector,
    },
    /// Stops the provider of one channel account: it closes every connection, takes no messages from
    /// customers and calls no webhooks.
    StopProvider {
        /// The adapter of the account.
        adapter: Adapter,
    },
    /// Makes the provider of both channel accounts unreachable from some nodes.
    CutProvider {
        /// The nodes whose connections are closed.
        node: NodeSelector,
    },
    /// Reverts `StopProvider` and `CutProvider`.
    RestoreProvider,
    /// Kills Asterisk's process.
    KillAsterisk,
    /// Starts Asterisk again.
    StartAsterisk,
    /// Restores all links.
    Heal,
    /// Shifts the wall clock forward or backward.
    ShiftClock {
        /// The nodes whose clock is shifted.
        node: NodeSelector,
        /// The offset from the real time, in seconds.
        shift_s: f64,
    },
    /// Delays every file sync.
    SlowSync {
        /// The nodes whose syncs are delayed.
        node: NodeSelector,
        /// The added delay in milliseconds.
        by_ms: f64,
    },
    /// Makes file syncs fail.
    FailSync {
        /// The nodes whose syncs fail.
        node: NodeSelector,
        /// Number of syncs that fail.
        times: u32,
    },
    /// Fills the disk.
    FillDisk {
        /// The nodes whose disk is filled.
        node: NodeSelector,
    },
    /// Frees the space that `FillDisk` used.
    FreeDisk {
        /// The nodes whose disk space is freed.
        node: NodeSelector,
    },
    /// Flips a bit in the middle of the newest file of a kind. The node should be stopped.
    FlipBit {
        /// The nodes whose file is corrupted.
        node: NodeSelector,
        /// The kind of file to corrupt.
        file: DataFile,
    },
    /// Truncates the newest file of a kind to half its length. The node should be stopped.
    Truncate {
        /// The nodes whose file is truncated.
        node: NodeSelector,
        /// The kind of file to truncate.
        file: DataFile,
    },
    /// Copies the data directory, for a later `RestoreData`. The node should be stopped.
    CopyData {
        /// The nodes whose data directory is copied.
        node: NodeSelector,
    },
    /// Replaces the data directory with the copy that `CopyData` made. The node should be stopped.
    RestoreData {
        /// The nodes whose data directory is rolled back.
        node: NodeSelector,
    },
}

/// A kind of file in a node's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataFile {
    /// Log segments.
    Log,
    /// Snapshots of Raft groups.
    Snapshot,
    /// The tables that hold the records of cells.
    Records,
    /// Archive segments, which store closed conversations.
    Archive,
}

impl FaultAction {
    /// Returns true if this action makes a node fetch, restore, rewrite or convert its data. Such a
    /// step proves nothing on an empty cluster, so its scenario gets initial data.
    pub fn moves_data(&self) -> bool {
        // There is no wildcard, so that the compiler asks this of every new action.
        match self {
            Self::Replace { .. }
            | Self::ReplaceSite { .. }
            | Self::Add { .. }
            | Self::Remove { .. }
            | Self::Upgrade { .. }
            | Self::RollBack { .. }
            | Self::Finalize { .. }
            | Self::BackUp
            | Self::FlipBit { .. }
            | Self::Truncate { .. }
            | Self::RestoreData { .. }
            | Self::Purge => true,
            Self::Kill { .. }
            | Self::PowerOff { .. }
            | Self::Start { .. }
            | Self::Drain { .. }
            | Self::Resume { .. }
            | Self::Restart { .. }
            | Self::Freeze { .. }
            | Self::Thaw { .. }
            | Self::Isolate { .. }
            | Self::Cut { .. }
            | Self::Degrade { .. }
            | Self::Flood { .. }
            | Self::AnonymousFlood { .. }
            | Self::StopProvider { .. }
            | Self::CutProvider { .. }
            | Self::RestoreProvider
            | Self::KillAsterisk
            | Self::StartAsterisk
            | Self::Heal
            | Self::ShiftClock { .. }
            | Self::SlowSync { .. }
            | Self::FailSync { .. }
            | Self::FillDisk { .. }
            | Self::FreeDisk { .. }
            | Self::CopyData { .. }
            | Self::AwaitHealthy => false,
        }
    }

    /// Returns true if this action undoes a fault, such as by restarting or replacing a node or
    /// restoring links.
    pub fn is_recovery(&self) -> bool {
        matches!(
            self,
            Self::Start { .. }
                | Self::Replace { .. }
                | Self::ReplaceSite { .. }
                | Self::Remove { .. }
                | Self::Thaw { .. }
                | Self::Heal
                | Self::RestoreProvider
                | Self::FreeDisk { .. }
        )
    }

    /// Returns true if this simulates a disk failure, after which the node is allowed to exit.
    pub fn is_disk_failure(&self) -> bool {
        matches!(
            self,
            Self::FailSync { .. }
                | Self::FlipBit { .. }
                | Self::Truncate { .. }
                | Self::RestoreData { .. }
        )
    }

    /// Returns true if this action applies to the provider of the channel scenarios.
    pub fn is_for_provider(&self) -> bool {
        matches!(self, Self::StopProvider { .. } | Self::CutProvider { .. } | Self::RestoreProvider)
    }

    /// Returns true if this action applies to the Asterisk of the voice scenarios.
    pub fn is_for_asterisk(&self) -> bool {
        matches!(self, Self::KillAsterisk | Self::StartAsterisk)
    }

    /// Returns true if this action is a step of a rolling upgrade.
    pub fn is_upgrade_step(&self) -> bool {
        matches!(self, Self::Upgrade { .. } | Self::RollBack { .. } | Self::Finalize { .. })
    }

    /// Returns the selectors of the nodes that the action applies to.
    pub fn targets(&self) -> Vec<&NodeSelector> {
        match self {
            Self::Kill { node }
            | Self::PowerOff { node }
            | Self::Start { node }
            | Self::Replace { node }
            | Self::ReplaceSite { node }
            | Self::Add { node }
            | Self::Remove { node }
            | Self::Drain { node }
            | Self::Resume { node }
            | Self::Restart { node }
            | Self::Upgrade { node }
            | Self::RollBack { node, .. }
            | Self::Freeze { node }
            | Self::Thaw { node }
            | Self::Isolate { node }
            | Self::ShiftClock { node, .. }
            | Self::SlowSync { node, .. }
            | Self::Flood { node, .. }
            | Self::AnonymousFlood { node }
            | Self::FailSync { node, .. }
            | Self::CutProvider { node }
            | Self::FillDisk { node }
            | Self::FreeDisk { node }
            | Self::CopyData { node }
            | Self::RestoreData { node }
            | Self::FlipBit { node, .. }
            | Self::Truncate { node, .. } => vec![node],
            Self::Cut { from, to } | Self::Degrade { from, to, .. } => vec![from, to],
            Self::Heal
            | Self::StopProvider { .. }
            | Self::RestoreProvider
            | Self::KillAsterisk
            | Self::StartAsterisk
            | Self::Finalize { .. }
            | Self::Purge
            | Self::AwaitHealthy
            | Self::BackUp => Vec::new(),
        }
    }
}

/// Expands repeated faults into individual entries, sorted by time.
pub(super) fn expand_repeats(faults: &[Fault]) -> Vec<Fault> {
    let each = faults.iter().flat_map(|fault| {
        let times = 0..=fault.repeats;
        times.map(move |time| Fault {
            at_s: fault.at_s + f64::from(time) * fault.every_s,
            repeats: 0,
            every_s: 0.0,
            what: fault.what.clone(),
        })
    });
    let mut all: Vec<Fault> = each.collect();
    all.sort_by(|one, other| one.at_s.total_cmp(&other.at_s));
    all
}

/// Returns true if every `Remove` follows an `Add` for the same node.
pub(super) fn removals_follow_additions(faults: &[Fault]) -> bool {
    let mut added = Vec::new();
    faults.iter().all(|fault| match &fault.what {
        FaultAction::Add { node } => {
            added.push(node);
            true
        }
        FaultAction::Remove { node } => {
            let found = added.iter().position(|other| *other == node);
            found.map(|at| added.remove(at)).is_some()
        }
        _ => true,
    })
}
