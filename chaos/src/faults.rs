//! Fault injection: applies faults to node processes, network links, clocks and disks.
//!
//! Roles such as "leader" refer to the node that had the role before the first fault of the round.
//! A node that was killed on purpose is distinguished from one that crashed. The `run` module
//! schedules the faults.

pub mod damage;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, bail};
use rustix::process::{Pid, Signal, kill_process};
use testkit::cluster::LocalCluster;

use crate::scenario::{FaultAction, NodeSelector, Scenario};
use crate::testbed::machine::Machine;
use crate::testbed::network::TestNetwork;

/// Parts per million in one percent.
const PERCENT_PPM: f64 = 10_000.0;

/// Number of trailing log lines that are reported as the reason for a crash.
const LAST_LINES: usize = 4;

/// The node index for each role, such as "leader", by which a scenario selects the target of a
/// fault. Roles refer to the cell under test.
#[derive(Debug, Clone, Copy)]
pub struct Roles {
    /// The leader of the cell at the start of the round.
    pub leader: usize,
    /// The node after the leader, in index order.
    pub follower: usize,
    /// The node after `follower`, in index order.
    pub other: usize,
    /// The node that leads the cell under test when the fault is applied, which may differ from
    /// `leader`.
    pub current_leader: usize,
}

impl Roles {
    /// Assigns roles in a cluster of `nodes` nodes with the given leader.
    pub fn new(leader: usize, nodes: usize) -> Self {
        Self {
            leader,
            follower: (leader + 1) % nodes,
            other: (leader + 2) % nodes,
            current_leader: leader,
        }
    }
}

/// A running cluster and the state of the faults that were applied to it.
pub struct FaultInjector<'g> {
    /// The node processes.
    pub cluster: LocalCluster,
    /// The clock and disk of each node. Declared after `cluster` so that they are dropped after the
    /// processes.
    machines: Vec<Machine>,
    network: &'g TestNetwork,
    scenario: &'g Scenario,
    /// Nodes that were killed and not restarted.
    down: BTreeSet<usize>,
    frozen: BTreeSet<usize>,
    /// Nodes that are powered off.
    powered_off: BTreeSet<usize>,
    /// Nodes whose process exited unexpectedly.
    exited: BTreeSet<usize>,
    /// Nodes that had a disk failure or a corrupted file, and are therefore allowed to exit.
    disk_faulted: BTreeSet<usize>,
    /// Every unexpected exit, including those of nodes that were restarted later.
    crashes: Vec<Crash>,
    /// The name and log of each node that was replaced or removed.
    retired_logs: Vec<(String, String)>,
}

/// An unexpected exit of a node process.
#[derive(Debug, Clone)]
pub struct Crash {
    /// The node's name and its last log lines.
    pub summary: String,
    /// Whether the node had a disk failure or a corrupted file.
    pub had_disk_fault: bool,
}

impl<'g> FaultInjector<'g> {
    /// Wraps a cluster in which all nodes are running.
    pub fn new(
        cluster: LocalCluster,
        network: &'g TestNetwork,
        machines: Vec<Machine>,
        scenario: &'g Scenario,
    ) -> Self {
        Self {
            cluster,
            network,
            machines,
            scenario,
            down: BTreeSet::new(),
            frozen: BTreeSet::new(),
            powered_off: BTreeSet::new(),
            exited: BTreeSet::new(),
            disk_faulted: BTreeSet::new(),
            crashes: Vec::new(),
            retired_logs: Vec::new(),
        }
    }

    /// Returns the indexes of the nodes that a selector refers to.
    pub fn nodes(&self, selector: &NodeSelector, roles: Roles) -> Vec<usize> {
        match selector {
            NodeSelector::Leader => vec![roles.leader],
            NodeSelector::Follower => vec![roles.follower],
            NodeSelector::Other => vec![roles.other],
            NodeSelector::CurrentLeader => vec![roles.current_leader],
            NodeSelector::LeaderSite => self.at_site(self.scenario.site_of(roles.leader)),
            NodeSelector::All => (0..self.scenario.node_count()).collect(),
            NodeSelector::Site(site) => self.at_site(site),
        }
    }

    fn at_site(&self, site: &str) -> Vec<usize> {
        let nodes = 0..self.scenario.node_count();
        nodes.filter(|at| self.scenario.site_of(*at) == site).collect()
    }

    /// Applies one fault.
    ///
    /// # Errors
    /// Fails if a process is unexpectedly not running or cannot be started, or if a required disk
    /// or file is missing.
    pub async fn apply(&mut self, action: &FaultAction, roles: Roles) -> anyhow::Result<()> {
        self.detect_crashes();
        match action {
            FaultAction::Kill { .. }
            | FaultAction::PowerOff { .. }
            | FaultAction::Start { .. }
            | FaultAction::Replace { .. }
            | FaultAction::ReplaceSite { .. }
            | FaultAction::Add { .. }
            | FaultAction::Remove { .. }
            | FaultAction::Freeze { .. }
            | FaultAction::Thaw { .. } => self.apply_process_fault(action, roles).await,
            FaultAction::Isolate { .. }
            | FaultAction::Cut { .. }
            | FaultAction::Degrade { .. }
            | FaultAction::Heal => {
                self.apply_link_fault(action, roles);
                Ok(())
            }
            // These are operator commands, not faults. See `run::operator`.
            FaultAction::Drain { .. } | FaultAction::Resume { .. } => Ok(()),
            // See `run::upgrade` and `run::restore`.
            _ if action.is_upgrade_step() => Ok(()),
            FaultAction::Restart { .. } | FaultAction::BackUp => Ok(()),
            // See `run::purge` and `run::health`.
            FaultAction::Purge | FaultAction::AwaitHealthy => Ok(()),
            // The load generator runs the flood.
            FaultAction::Flood { .. } | FaultAction::AnonymousFlood { .. } => Ok(()),
            // See `channels` and `voice`.
            _ if action.is_for_provider() || action.is_for_asterisk() => Ok(()),
            _ => {
                if action.is_disk_failure() {
                    let disk_faulted = action
                        .targets()
                        .into_iter()
                        .flat_map(|selector| self.nodes(selector, roles));
                    let disk_faulted: Vec<usize> = disk_faulted.collect();
                    self.disk_faulted.extend(disk_faulted);
                }
                self.apply_machine_fault(action, roles)
            }
        }
    }

    async fn apply_process_fault(
        &mut self,
        action: &FaultAction,
        roles: Roles,
    ) -> anyhow::Result<()> {
        match action {
            FaultAction::Kill { node } | FaultAction::PowerOff { node } => {
                for at in self.nodes(node, roles) {
                    if matches!(action, FaultAction::PowerOff { .. }) {
                        self.network.disconnect(at);
                        self.powered_off.insert(at);
                    }
                    if !self.exited.remove(&at) {
                        self.signal(at, Signal::KILL)?;
                    }
                    self.down.insert(at);
                }
                for at in self.nodes(node, roles) {
                    self.cluster.kill(at).await?;
                    self.disk_faulted.remove(&at);
                    if matches!(action, FaultAction::PowerOff { .. }) {
                        self.machines[at].lose_power()?;
                    }
                }
            }
            FaultAction::Start { node } => {
                for at in self.nodes(node, roles) {
                    self.start(at)?;
                }
            }
            FaultAction::Replace { node } | FaultAction::ReplaceSite { node } => {
                for at in self.nodes(node, roles) {
                    self.replace(at, action).await?;
                }
            }
            FaultAction::Add { node } => {
                for at in self.nodes(node, roles) {
                    self.cluster.add(at).await?;
                }
            }
            FaultAction::Remove { node } => {
                for at in self.nodes(node, roles) {
                    self.remove(at).await?;
                }
            }
            FaultAction::Freeze { node } => {
                for at in self.nodes(node, roles) {
                    if !self.exited.contains(&at) {
                        self.signal(at, Signal::STOP)?;
                        self.frozen.insert(at);
                    }
                }
            }
            FaultAction::Thaw { node } => {
                for at in self.nodes(node, roles) {
                    self.thaw(at)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Applies a clock or disk fault.
    fn apply_machine_fault(&self, action: &FaultAction, roles: Roles) -> anyhow::Result<()> {
        for at in action.targets().into_iter().flat_map(|selector| self.nodes(selector, roles)) {
            let (machine, data) = (&self.machines[at], &self.cluster.nodes[at].data);
            match action {
                FaultAction::ShiftClock { shift_s, .. } => {
                    machine.shim_control()?.shift_wall_s(*shift_s)?
                }
                FaultAction::SlowSync { by_ms, .. } => {
                    machine.shim_control()?.slow_syncs_ms(*by_ms)?
                }
                FaultAction::FailSync { times, .. } => {
                    machine.shim_control()?.fail_syncs(*times)?
                }
                FaultAction::FillDisk { .. } => machine.disk()?.fill()?,
                FaultAction::FreeDisk { .. } => machine.disk()?.free()?,
                FaultAction::FlipBit { file, .. } => damage::flip_bit(data, *file)?,
                FaultAction::Truncate { file, .. } => damage::truncate(data, *file)?,
                FaultAction::CopyData { .. } => damage::copy_data(data)?,
                FaultAction::RestoreData { .. } => damage::restore_data(data)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn apply_link_fault(&self, action: &FaultAction, roles: Roles) {
        match action {
            FaultAction::Isolate { node } => {
                for at in self.nodes(node, roles) {
                    self.network.isolate(at);
                }
            }
            FaultAction::Cut { from, to } => {
                for (from, to) in self.pairs(from, to, roles) {
                    self.network.change_link(from, to, |link| link.is_cut = true);
                }
            }
            FaultAction::Degrade { from, to, loss_percent, jitter_ms, rate_kbit } => {
                let both = [self.pairs(from, to, roles), self.pairs(to, from, roles)];
                for (from, to) in both.into_iter().flatten() {
                    self.network.change_link(from, to, |link| {
                        link.loss_ppm = (loss_percent * PERCENT_PPM) as u32;
                        link.jitter_us = (jitter_ms * 1e3) as u64;
                        if *rate_kbit > 0 {
                            link.rate_kbit = *rate_kbit;
                        }
                    });
                }
            }
            FaultAction::Heal => self.network.restore_links(),
            _ => {}
        }
    }

    /// Describes a fault and its target nodes for the run's printed list of events.
    pub fn describe(&self, action: &FaultAction, roles: Roles) -> String {
        let names = |selector: &NodeSelector| {
            let nodes = self.nodes(selector, roles);
            let name = |at: &usize| match self.scenario.nodes {
                1 => self.scenario.site_of(*at).to_owned(),
                _ => self.scenario.node_name(*at),
            };
            nodes.iter().map(name).collect::<Vec<_>>().join(", ")
        };
        match action {
            FaultAction::Kill { node } => format!("killed: {}", names(node)),
            FaultAction::PowerOff { node } => format!("powered off: {}", names(node)),
            FaultAction::Start { node } => format!("started: {}", names(node)),
            FaultAction::Replace { node } => format!("replaced: {}", names(node)),
            FaultAction::ReplaceSite { node } => format!("site replaced: {}", names(node)),
            FaultAction::Add { node } => format!("node added at the site of: {}", names(node)),
            FaultAction::Remove { node } => format!("removed: {}", names(node)),
            FaultAction::Drain { node } => format!("draining: {}", names(node)),
            FaultAction::Resume { node } => format!("resuming: {}", names(node)),
            FaultAction::Restart { node } => format!("restarted: {}", names(node)),
            FaultAction::Upgrade { node } => format!("upgraded: {}", names(node)),
            FaultAction::RollBack { node, .. } => format!("rollback ended: {}", names(node)),
            FaultAction::Finalize { .. } => "attempt to finalize ended".to_owned(),
            FaultAction::BackUp => "backup complete".to_owned(),
            FaultAction::Purge => "the running nodes have purged a customer".to_owned(),
            FaultAction::AwaitHealthy => "the status is healthy".to_owned(),
            FaultAction::Freeze { node } => format!("frozen: {}", names(node)),
            FaultAction::Thaw { node: NodeSelector::All } => {
                "unfrozen: all frozen nodes".to_owned()
            }
            FaultAction::Thaw { node } => format!("unfrozen: {}", names(node)),
            FaultAction::Isolate { node } => format!("isolated: {}", names(node)),
            FaultAction::Cut { from, to } => format!("link cut: {} to {}", names(from), names(to)),
            FaultAction::Degrade { from, to, .. } => {
                format!("link degraded: {}, {}", names(from), names(to))
            }
            FaultAction::Flood { node, times } => {
                format!("flooded at {times} times the load: {}", names(node))
            }
            FaultAction::AnonymousFlood { node } => format!("flooded by visitors: {}", names(node)),
            FaultAction::StopProvider { adapter } => format!("provider stopped: {adapter:?}"),
            FaultAction::CutProvider { node } => format!("provider cut off from: {}", names(node)),
            FaultAction::RestoreProvider => "provider restored".to_owned(),
            FaultAction::KillAsterisk => "Asterisk killed".to_owned(),
            FaultAction::StartAsterisk => "Asterisk started".to_owned(),
            FaultAction::Heal => "links restored".to_owned(),
            FaultAction::ShiftClock { node, shift_s } => {
                format!("clock shifted by {shift_s} s: {}", names(node))
            }
            FaultAction::SlowSync { node, by_ms } => {
                format!("syncs delayed by {by_ms} ms: {}", names(node))
            }
            FaultAction::FailSync { node, times } => format!("{times} syncs fail: {}", names(node)),
            FaultAction::FillDisk { node } => format!("disk full: {}", names(node)),
            FaultAction::FreeDisk { node } => format!("disk space freed: {}", names(node)),
            FaultAction::FlipBit { node, file } => {
                format!("bit flipped in {file:?}: {}", names(node))
            }
            FaultAction::Truncate { node, file } => format!("{file:?} truncated: {}", names(node)),
            FaultAction::CopyData { node } => format!("data copied: {}", names(node)),
            FaultAction::RestoreData { node } => format!("data rolled back: {}", names(node)),
        }
    }

    /// Reverts all faults: restores links, clocks and disks, unfreezes processes and restarts
    /// killed nodes.
    ///
    /// # Errors
    /// Fails if a process cannot be started.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        self.network.restore_links();
        for machine in &self.machines {
            machine.heal()?;
        }
        for at in self.frozen.clone() {
            self.thaw(at)?;
        }
        for at in self.down.clone() {
            self.start(at)?;
        }
        Ok(())
    }

    /// Returns the name and log of every node, including nodes that were replaced or removed.
    pub fn logs(&self) -> Vec<(String, String)> {
        let nodes = self.cluster.nodes.iter().enumerate();
        let present = nodes.map(|(at, node)| (node.name.clone(), self.cluster.log_output(at)));
        self.retired_logs.iter().cloned().chain(present).collect()
    }

    /// Saves the log of a node that is about to be replaced or removed.
    fn save_log(&mut self, at: usize) {
        let name = self.cluster.nodes[at].name.clone();
        self.retired_logs.push((name, self.cluster.log_output(at)));
    }

    /// Returns all unexpected process exits so far.
    pub fn crashed(&mut self) -> Vec<Crash> {
        self.detect_crashes();
        self.crashes.clone()
    }

    /// Records processes that exited unexpectedly, before a later fault restarts them.
    fn detect_crashes(&mut self) {
        for at in 0..self.cluster.nodes.len() {
            let is_known = self.down.contains(&at) || self.exited.contains(&at);
            if is_known || self.cluster.is_running(at) {
                continue;
            }
            self.exited.insert(at);
            let output = self.cluster.log_output(at);
            let lines = output.lines().filter(|line| !line.trim().is_empty());
            let lines: Vec<&str> = lines.collect();
            let last = lines[lines.len().saturating_sub(LAST_LINES)..].join(" / ");
            let name = &self.cluster.nodes[at].name;
            self.crashes.push(Crash {
                summary: format!("{name}: {last}"),
                had_disk_fault: self.disk_faulted.contains(&at),
            });
        }
    }

    /// Returns the indexes of all nodes except those that exited unexpectedly.
    pub fn alive(&self) -> Vec<usize> {
        let nodes = 0..self.cluster.nodes.len();
        nodes.filter(|at| !self.exited.contains(at)).collect()
    }

    /// Discards a node with all its data and starts a new one. When a whole site is replaced, an
    /// operator command completes the replacement.
    async fn replace(&mut self, at: usize, action: &FaultAction) -> anyhow::Result<()> {
        self.power_on(at);
        self.save_log(at);
        self.disk_faulted.remove(&at);
        let machine = &mut self.machines[at];
        let prepare_dir = |home: &Path| machine.prepare_replacement(home);
        match action {
            FaultAction::ReplaceSite { .. } => drop(self.cluster.recreate(at, prepare_dir).await?),
            _ => self.cluster.replace(at, prepare_dir).await?,
        }
        self.down.remove(&at);
        self.exited.remove(&at);
        Ok(())
    }

    /// Removes a node from the cluster. The most recently added node takes over its index.
    async fn remove(&mut self, at: usize) -> anyhow::Result<()> {
        self.save_log(at);
        self.cluster.remove(at).await?;
        let last = self.cluster.nodes.len();
        self.exited.remove(&at);
        if self.exited.remove(&last) {
            self.exited.insert(at);
        }
        Ok(())
    }

    fn start(&mut self, at: usize) -> anyhow::Result<()> {
        if self.down.remove(&at) {
            self.power_on(at);
            self.cluster.serve(at)?;
        }
        Ok(())
    }

    /// Reconnects the simulated network links of a node after a simulated power loss.
    fn power_on(&mut self, at: usize) {
        if self.powered_off.remove(&at) {
            self.network.reconnect(at);
        }
    }

    fn thaw(&mut self, at: usize) -> anyhow::Result<()> {
        if self.frozen.remove(&at) {
            self.signal(at, Signal::CONT)?;
        }
        Ok(())
    }

    fn signal(&self, at: usize, signal: Signal) -> anyhow::Result<()> {
        let name = &self.cluster.nodes[at].name;
        let pid = self.cluster.pid(at).and_then(|pid| i32::try_from(pid).ok());
        let Some(pid) = pid.and_then(Pid::from_raw) else {
            bail!("{name} is not running");
        };
        kill_process(pid, signal).with_context(|| format!("cannot send a signal to {name}"))
    }

    fn pairs(&self, from: &NodeSelector, to: &NodeSelector, roles: Roles) -> Vec<(usize, usize)> {
        let (from, to) = (self.nodes(from, roles), self.nodes(to, roles));
        let pair = |one: usize| to.iter().map(move |other| (one, *other));
        from.iter().flat_map(|one| pair(*one)).collect()
    }
}
