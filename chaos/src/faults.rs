//! Fault injection: applies faults to node processes, network links, clocks and disks.
//!
//! Roles such as "leader" refer to the node that had the role before the first fault of the round.
//! A node that was killed on purpose is distinguished from one that crashed. The `run` module
//! schedules the faults.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::LocalCluster;
use crate::damage;
use crate::gear::Gear;
use crate::ground::Ground;
use crate::scenario::{Scenario, What, Who};

/// Parts per million in one percent.
const PERCENT_PPM: f64 = 10_000.0;

/// Number of trailing log lines that are reported as the reason for a crash.
const LAST_LINES: usize = 4;

/// The node index for each role that a scenario can name.
#[derive(Debug, Clone, Copy)]
pub struct Cast {
    /// The leader of the cell at the start of the round.
    pub leader: usize,
    /// The node after the leader, in index order.
    pub follower: usize,
    /// The node after `follower`, in index order.
    pub other: usize,
    /// The current leader of the cell.
    pub present: usize,
}

impl Cast {
    /// Assigns roles in a cluster of `nodes` nodes with the given leader.
    pub fn of(leader: usize, nodes: usize) -> Self {
        Self {
            leader,
            follower: (leader + 1) % nodes,
            other: (leader + 2) % nodes,
            present: leader,
        }
    }
}

/// A running cluster and the state of the faults that were applied to it.
pub struct Stage<'g> {
    /// The node processes.
    pub cluster: LocalCluster,
    /// The clock and disk of each node. Declared after `cluster` so that they are dropped after the
    /// processes.
    gear: Vec<Gear>,
    ground: &'g Ground,
    scenario: &'g Scenario,
    /// Nodes that were killed and not restarted.
    down: BTreeSet<usize>,
    frozen: BTreeSet<usize>,
    /// Nodes that are powered off.
    dark: BTreeSet<usize>,
    /// Nodes whose process exited unexpectedly.
    ended: BTreeSet<usize>,
    /// Nodes that had a disk failure or a corrupted file, and are therefore allowed to exit.
    harmed: BTreeSet<usize>,
    /// Every unexpected exit, including those of nodes that were restarted later.
    crashes: Vec<Crash>,
    /// The name and log of each node that was replaced or removed.
    past: Vec<(String, String)>,
}

/// An unexpected exit of a node process.
#[derive(Debug, Clone)]
pub struct Crash {
    /// The node's name and its last log lines.
    pub said: String,
    /// Whether the node had a disk failure or a corrupted file.
    pub is_harmed: bool,
}

impl<'g> Stage<'g> {
    /// Wraps a cluster in which all nodes are running.
    pub fn new(
        cluster: LocalCluster,
        (ground, gear): (&'g Ground, Vec<Gear>),
        scenario: &'g Scenario,
    ) -> Self {
        Self {
            cluster,
            ground,
            gear,
            scenario,
            down: BTreeSet::new(),
            frozen: BTreeSet::new(),
            dark: BTreeSet::new(),
            ended: BTreeSet::new(),
            harmed: BTreeSet::new(),
            crashes: Vec::new(),
            past: Vec::new(),
        }
    }

    /// Returns the indexes of the nodes that a selector refers to.
    pub fn nodes(&self, who: &Who, cast: Cast) -> Vec<usize> {
        match who {
            Who::Leader => vec![cast.leader],
            Who::Follower => vec![cast.follower],
            Who::Other => vec![cast.other],
            Who::Present => vec![cast.present],
            Who::LeaderSite => self.at_site(self.scenario.site_of(cast.leader)),
            Who::All => (0..self.scenario.node_count()).collect(),
            Who::Site(site) => self.at_site(site),
        }
    }

    fn at_site(&self, site: &str) -> Vec<usize> {
        let nodes = 0..self.scenario.node_count();
        nodes
            .filter(|at| self.scenario.site_of(*at) == site)
            .collect()
    }

    /// Applies one fault.
    ///
    /// # Errors
    /// Fails if a process is unexpectedly not running or cannot be started, or if a required disk
    /// or file is missing.
    pub async fn apply(&mut self, what: &What, cast: Cast) -> anyhow::Result<()> {
        self.look_for_crashes();
        match what {
            What::Kill { .. }
            | What::PowerOff { .. }
            | What::Start { .. }
            | What::Replace { .. }
            | What::ReplaceSite { .. }
            | What::Add { .. }
            | What::Remove { .. }
            | What::Freeze { .. }
            | What::Wake { .. } => self.break_process(what, cast).await,
            What::Isolate { .. } | What::Cut { .. } | What::Spoil { .. } | What::Mend => {
                self.break_links(what, cast);
                Ok(())
            }
            // These are operator commands, not faults. See `run::operator`.
            What::Drain { .. } | What::Resume { .. } => Ok(()),
            _ => {
                if what.harms_disk() {
                    let harmed = what
                        .whom()
                        .into_iter()
                        .flat_map(|who| self.nodes(who, cast));
                    let harmed: Vec<usize> = harmed.collect();
                    self.harmed.extend(harmed);
                }
                self.break_machine(what, cast)
            }
        }
    }

    async fn break_process(&mut self, what: &What, cast: Cast) -> anyhow::Result<()> {
        match what {
            What::Kill { node } | What::PowerOff { node } => {
                for at in self.nodes(node, cast) {
                    if matches!(what, What::PowerOff { .. }) {
                        self.ground.silence(at);
                        self.dark.insert(at);
                    }
                    if !self.ended.remove(&at) {
                        self.signal(at, Signal::KILL)?;
                    }
                    self.down.insert(at);
                }
                for at in self.nodes(node, cast) {
                    self.cluster.kill(at).await?;
                    self.harmed.remove(&at);
                    if matches!(what, What::PowerOff { .. }) {
                        self.gear[at].lose_power()?;
                    }
                }
            }
            What::Start { node } => {
                for at in self.nodes(node, cast) {
                    self.start(at)?;
                }
            }
            What::Replace { node } | What::ReplaceSite { node } => {
                for at in self.nodes(node, cast) {
                    self.replace(at, what).await?;
                }
            }
            What::Add { node } => {
                for at in self.nodes(node, cast) {
                    self.cluster.add(at).await?;
                }
            }
            What::Remove { node } => {
                for at in self.nodes(node, cast) {
                    self.remove(at).await?;
                }
            }
            What::Freeze { node } => {
                for at in self.nodes(node, cast) {
                    if !self.ended.contains(&at) {
                        self.signal(at, Signal::STOP)?;
                        self.frozen.insert(at);
                    }
                }
            }
            What::Wake { node } => {
                for at in self.nodes(node, cast) {
                    self.wake(at)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Applies a clock or disk fault.
    fn break_machine(&self, what: &What, cast: Cast) -> anyhow::Result<()> {
        for at in what
            .whom()
            .into_iter()
            .flat_map(|who| self.nodes(who, cast))
        {
            let (gear, data) = (&self.gear[at], &self.cluster.nodes[at].data);
            match what {
                What::Clock { shift_s, .. } => gear.orders()?.shift_wall_s(*shift_s)?,
                What::SlowSync { by_ms, .. } => gear.orders()?.slow_syncs_ms(*by_ms)?,
                What::FailSync { times, .. } => gear.orders()?.fail_syncs(*times)?,
                What::Fill { .. } => gear.disk()?.fill()?,
                What::Free { .. } => gear.disk()?.free()?,
                What::Flip { file, .. } => damage::flip(data, *file)?,
                What::Shorten { file, .. } => damage::shorten(data, *file)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn break_links(&self, what: &What, cast: Cast) {
        match what {
            What::Isolate { node } => {
                for at in self.nodes(node, cast) {
                    self.ground.isolate(at);
                }
            }
            What::Cut { from, to } => {
                for (from, to) in self.pairs(from, to, cast) {
                    self.ground.change_link(from, to, |link| link.is_cut = true);
                }
            }
            What::Spoil {
                from,
                to,
                loss_percent,
                jitter_ms,
                rate_kbit,
            } => {
                let both = [self.pairs(from, to, cast), self.pairs(to, from, cast)];
                for (from, to) in both.into_iter().flatten() {
                    self.ground.change_link(from, to, |link| {
                        link.loss_ppm = (loss_percent * PERCENT_PPM) as u32;
                        link.jitter_us = (jitter_ms * 1e3) as u64;
                        if *rate_kbit > 0 {
                            link.rate_kbit = *rate_kbit;
                        }
                    });
                }
            }
            What::Mend => self.ground.mend(),
            _ => {}
        }
    }

    /// Describes a fault and its target nodes for the timeline.
    pub fn told(&self, what: &What, cast: Cast) -> String {
        let names = |who: &Who| {
            let nodes = self.nodes(who, cast);
            let name = |at: &usize| match self.scenario.nodes {
                1 => self.scenario.site_of(*at).to_owned(),
                _ => self.scenario.node_name(*at),
            };
            nodes.iter().map(name).collect::<Vec<_>>().join(", ")
        };
        match what {
            What::Kill { node } => format!("killed: {}", names(node)),
            What::PowerOff { node } => format!("powered off: {}", names(node)),
            What::Start { node } => format!("started: {}", names(node)),
            What::Replace { node } => format!("replaced: {}", names(node)),
            What::ReplaceSite { node } => format!("site replaced: {}", names(node)),
            What::Add { node } => format!("node added at the site of: {}", names(node)),
            What::Remove { node } => format!("removed: {}", names(node)),
            What::Drain { node } => format!("draining: {}", names(node)),
            What::Resume { node } => format!("resuming: {}", names(node)),
            What::Freeze { node } => format!("frozen: {}", names(node)),
            What::Wake { node: Who::All } => "unfrozen: all frozen nodes".to_owned(),
            What::Wake { node } => format!("unfrozen: {}", names(node)),
            What::Isolate { node } => format!("isolated: {}", names(node)),
            What::Cut { from, to } => format!("link cut: {} to {}", names(from), names(to)),
            What::Spoil { from, to, .. } => format!("link degraded: {}, {}", names(from), names(to)),
            What::Mend => "links restored".to_owned(),
            What::Clock { node, shift_s } => format!("clock shifted by {shift_s} s: {}", names(node)),
            What::SlowSync { node, by_ms } => format!("syncs delayed by {by_ms} ms: {}", names(node)),
            What::FailSync { node, times } => format!("{times} syncs fail: {}", names(node)),
            What::Fill { node } => format!("disk full: {}", names(node)),
            What::Free { node } => format!("disk space freed: {}", names(node)),
            What::Flip { node, file } => format!("bit flipped in {file:?}: {}", names(node)),
            What::Shorten { node, file } => format!("{file:?} truncated: {}", names(node)),
        }
    }

    /// Reverts all faults: restores links, clocks and disks, unfreezes processes and restarts
    /// killed nodes.
    ///
    /// # Errors
    /// Fails if a process cannot be started.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        self.ground.mend();
        for gear in &self.gear {
            gear.heal()?;
        }
        for at in self.frozen.clone() {
            self.wake(at)?;
        }
        for at in self.down.clone() {
            self.start(at)?;
        }
        Ok(())
    }

    /// Returns the name and log of every node, including nodes that were replaced or removed.
    pub fn logs(&self) -> Vec<(String, String)> {
        let nodes = self.cluster.nodes.iter().enumerate();
        let present = nodes.map(|(at, node)| (node.name.clone(), self.cluster.said(at)));
        self.past.iter().cloned().chain(present).collect()
    }

    /// Saves the log of a node that is about to be replaced or removed.
    fn remember(&mut self, at: usize) {
        let name = self.cluster.nodes[at].name.clone();
        self.past.push((name, self.cluster.said(at)));
    }

    /// Returns all unexpected process exits so far.
    pub fn crashed(&mut self) -> Vec<Crash> {
        self.look_for_crashes();
        self.crashes.clone()
    }

    /// Records processes that exited unexpectedly, before a later fault restarts them.
    fn look_for_crashes(&mut self) {
        for at in 0..self.cluster.nodes.len() {
            let is_known = self.down.contains(&at) || self.ended.contains(&at);
            if is_known || self.cluster.runs(at) {
                continue;
            }
            self.ended.insert(at);
            let said = self.cluster.said(at);
            let lines = said.lines().filter(|line| !line.trim().is_empty());
            let lines: Vec<&str> = lines.collect();
            let last = lines[lines.len().saturating_sub(LAST_LINES)..].join(" / ");
            let name = &self.cluster.nodes[at].name;
            self.crashes.push(Crash {
                said: format!("{name}: {last}"),
                is_harmed: self.harmed.contains(&at),
            });
        }
    }

    /// Returns the indexes of all nodes except those that exited unexpectedly.
    pub fn alive(&self) -> Vec<usize> {
        let nodes = 0..self.cluster.nodes.len();
        nodes.filter(|at| !self.ended.contains(at)).collect()
    }

    /// Discards a node with all its data and starts a new one. When a whole site is replaced, an
    /// operator command completes the replacement.
    async fn replace(&mut self, at: usize, what: &What) -> anyhow::Result<()> {
        self.light(at);
        self.remember(at);
        self.harmed.remove(&at);
        let gear = &mut self.gear[at];
        let furnish = |home: &Path| gear.pass_on(home);
        match what {
            What::ReplaceSite { .. } => drop(self.cluster.renew(at, furnish).await?),
            _ => self.cluster.replace(at, furnish).await?,
        }
        self.down.remove(&at);
        self.ended.remove(&at);
        Ok(())
    }

    /// Removes a node from the cluster. The most recently added node takes over its index.
    async fn remove(&mut self, at: usize) -> anyhow::Result<()> {
        self.remember(at);
        self.cluster.remove(at).await?;
        let last = self.cluster.nodes.len();
        self.ended.remove(&at);
        if self.ended.remove(&last) {
            self.ended.insert(at);
        }
        Ok(())
    }

    fn start(&mut self, at: usize) -> anyhow::Result<()> {
        if self.down.remove(&at) {
            self.light(at);
            self.cluster.serve(at)?;
        }
        Ok(())
    }

    /// Reconnects the links of a node that was powered off.
    fn light(&mut self, at: usize) {
        if self.dark.remove(&at) {
            self.ground.connect(at);
        }
    }

    fn wake(&mut self, at: usize) -> anyhow::Result<()> {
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

    fn pairs(&self, from: &Who, to: &Who, cast: Cast) -> Vec<(usize, usize)> {
        let (from, to) = (self.nodes(from, cast), self.nodes(to, cast));
        let pair = |one: usize| to.iter().map(move |other| (one, *other));
        from.iter().flat_map(|one| pair(*one)).collect()
    }
}
