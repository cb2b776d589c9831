//! Scenarios: what is run, read from a file.
//! Promise: a file that does not fit is named with the line; a fault, a bound or a site that does not exist is refused
//! before anything is started.
//! Not here: doing it (`run`, `faults`).

mod fault;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use runtime::Random;
use serde::Deserialize;

use crate::figures;

pub use fault::{Fault, Kept, What, Who};

/// Nodes of one site at most: with three sites more processes than any machine here bears.
const NODES_MAX: u8 = 4;

/// A scenario of ours, by the name of its file.
macro_rules! ours {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../scenarios/", $name, ".toml")))),*]
    };
}

/// What comes with the program.
pub(crate) const OURS: &[(&str, &str)] = ours![
    "leader-killed",
    "one-of-two-killed",
    "site-killed",
    "site-killed-lan",
    "site-dark",
    "site-dark-lan",
    "both-of-site-killed",
    "site-isolated",
    "one-way-cut",
    "one-way-cut-back",
    "bad-link",
    "owner-frozen",
    "owner-frozen-far",
    "clock-jumps",
    "power-loss",
    "sync-fails",
    "disk-full",
    "flipped-log",
    "flipped-snapshot",
    "flipped-archive",
    "shortened-log",
    "node-replaced",
    "site-replaced",
    "node-added",
    "thin-line",
    "everything",
    "everything-far",
];

/// One scenario.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Its name, by that of the file.
    #[serde(skip)]
    pub name: String,
    /// The row of the scorecard; 100 for what is in no row.
    pub row: u32,
    /// What happens, in a sentence.
    pub about: String,
    /// What is not measured as the scorecard has it.
    #[serde(default)]
    pub short_of: String,
    /// The timing profile of the cluster.
    pub profile: String,
    /// What loss, jitter and clients draw from.
    pub seed: u64,
    /// Sites; the first one founds the cluster.
    pub sites: Vec<String>,
    /// Nodes of each site.
    #[serde(default = "one_node")]
    pub nodes: u8,
    /// How long the load runs before the first fault, seconds.
    pub before_s: f64,
    /// How long it runs from the first fault on, seconds.
    pub after_s: f64,
    /// How often the faults are done, one round after the other.
    #[serde(default = "one")]
    pub rounds: u32,
    /// What the machine must have.
    #[serde(default)]
    pub needs: Vec<Need>,
    /// The network.
    #[serde(default)]
    pub wan: Wan,
    /// Each node has a disk of its own of so many MiB, which loses with its power what was not synced; they share the machine's
    /// without it, of which nothing is lost.
    #[serde(default)]
    pub disk_mib: u64,
    /// Lines of every node's configuration, `section.key=value`.
    #[serde(default)]
    pub set: Vec<String>,
    /// Who calls.
    pub load: Load,
    /// What is done, in order of time.
    #[serde(default, rename = "fault")]
    pub faults: Vec<Fault>,
    /// What is done instead, one of these in each round.
    #[serde(default, rename = "part")]
    pub parts: Vec<Part>,
    /// The name of a scenario of ours whose parts are done.
    #[serde(default)]
    pub parts_of: String,
    /// What is promised at least: the most that each figure may be.
    #[serde(default)]
    pub floor: BTreeMap<String, f64>,
    /// What is aimed at.
    #[serde(default)]
    pub goal: BTreeMap<String, f64>,
    /// What a quick run changes.
    #[serde(default)]
    pub smoke: Smoke,
}

/// What a scenario cannot do without.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// Network namespaces and TUN devices, thus root.
    Namespaces,
    /// A C compiler, for what stands between a node and its disk or clock.
    Compiler,
    /// Mounting, thus root.
    Mount,
}

/// What lies between the machines: delays in one direction, milliseconds, and how much a line carries.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Wan {
    /// Between two machines of one site.
    #[serde(default)]
    pub inside_ms: f64,
    /// Kilobits a second that pass between two machines of two sites in each direction; without a word as many as come.
    #[serde(default)]
    pub rate_kbit: BTreeMap<String, u64>,
    /// Between two sites, by their names: `"fra-sha" = 40`.
    #[serde(flatten)]
    pub between_ms: BTreeMap<String, f64>,
}

/// Who calls.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// Customers who talk with an agent.
    pub active: usize,
    /// Customers who wait in line, all agents being busy.
    #[serde(default)]
    pub waiting: usize,
    /// Customers who come, are answered once, and leave for good, again and again.
    #[serde(default)]
    pub passing: usize,
    /// Customers who take a place in line and leave it, again and again: how long it is kept is measured.
    #[serde(default)]
    pub leaving: usize,
    /// How long the place of a customer who has left is kept, seconds.
    #[serde(default = "two_minutes")]
    pub gone_s: u64,
    /// Customers who know the leader's node alone.
    #[serde(default)]
    pub loyal: usize,
    /// Mean pause between two messages of a customer, milliseconds.
    pub pause_ms: u64,
    /// Conversations that one agent takes at a time.
    #[serde(default = "five")]
    pub per_agent: usize,
}

/// What a quick run changes.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Smoke {
    /// Customers who talk.
    pub active: Option<usize>,
    /// Customers who wait.
    pub waiting: Option<usize>,
    /// All times are multiplied by this.
    pub times: Option<f64>,
    /// Rounds of faults.
    pub rounds: Option<u32>,
}

/// What is done in one round of several.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// In order of time.
    #[serde(rename = "fault")]
    pub faults: Vec<Fault>,
}

fn one() -> u32 {
    1
}

fn one_node() -> u8 {
    1
}

fn five() -> usize {
    5
}

fn two_minutes() -> u64 {
    120
}

/// All that come with the program, by row.
///
/// # Errors
/// When one does not fit.
pub fn all() -> anyhow::Result<Vec<Scenario>> {
    OURS.iter().map(|(name, text)| parse(name, text)).collect()
}

/// The one of a name, or in a file.
///
/// # Errors
/// When there is none, or it does not fit.
pub fn find(name: &str) -> anyhow::Result<Scenario> {
    if let Some((name, text)) = OURS.iter().find(|(ours, _)| *ours == name) {
        return parse(name, text);
    }
    let path = Path::new(name);
    if path.extension().is_none_or(|ending| ending != "toml") {
        bail!("there is no scenario `{name}`: `chaos list` names them, and a path ends in .toml");
    }
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    parse(&stem, &text)
}

/// The parts of a scenario of ours, as its file has them.
fn parts_of(name: &str) -> anyhow::Result<Vec<Part>> {
    let found = OURS.iter().find(|(ours, _)| *ours == name);
    let (_, text) = found.with_context(|| format!("there is no scenario `{name}` of ours"))?;
    Ok(toml::from_str::<Scenario>(text)?.parts)
}

pub(crate) fn parse(name: &str, text: &str) -> anyhow::Result<Scenario> {
    let read: Scenario = toml::from_str(text).with_context(|| format!("scenario {name}"))?;
    let mut scenario = Scenario {
        name: name.to_owned(),
        ..read
    };
    if !scenario.parts_of.is_empty() {
        scenario.parts = parts_of(&scenario.parts_of)?;
    }
    scenario
        .check()
        .with_context(|| format!("scenario {name}"))?;
    let parts = scenario.parts.iter_mut().map(|part| &mut part.faults);
    for faults in parts.chain([&mut scenario.faults]) {
        *faults = fault::unrolled(faults);
    }
    Ok(scenario)
}

impl Scenario {
    /// The cell that the faults hit: that of the first site, where those who talk and those who wait are at home.
    pub fn cell(&self) -> String {
        format!("{}-c1", self.sites[0])
    }

    /// How many nodes there are. First comes one of each site, then another one of each: neighbours stand at different sites.
    pub fn node_count(&self) -> usize {
        self.sites.len() * usize::from(self.nodes)
    }

    /// The place of a node's site among the sites.
    pub fn site_at(&self, node: usize) -> usize {
        node % self.sites.len()
    }

    /// The name of a node's site.
    pub fn site_of(&self, node: usize) -> &str {
        &self.sites[self.site_at(node)]
    }

    /// The name under which a node joins.
    pub fn node_name(&self, node: usize) -> String {
        let number = node / self.sites.len() + 1;
        format!("{}-n{number}", self.site_of(node))
    }

    fn check(&self) -> anyhow::Result<()> {
        ensure!(self.sites.len() >= 3, "fewer than three sites");
        ensure!(
            (1..=NODES_MAX).contains(&self.nodes),
            "a site has 1 to {NODES_MAX} nodes"
        );
        let seats = self.agents() * self.sites.len() * self.load.per_agent;
        let talking = self.load.active + self.load.loyal + self.load.passing;
        let in_line = self.load.waiting + self.load.leaving;
        ensure!(
            in_line == 0 || seats == talking,
            "{talking} talk, agents take {seats}: whoever waits would not wait"
        );
        for pair in self.wan.between_ms.keys().chain(self.wan.rate_kbit.keys()) {
            let known = pair.split_once('-').is_some_and(|(one, other)| {
                [one, other]
                    .iter()
                    .all(|it| self.sites.iter().any(|site| site == it))
            });
            ensure!(known, "`{pair}` is no pair of its sites");
        }
        for bound in self.floor.keys().chain(self.goal.keys()) {
            ensure!(
                figures::NAMES.contains(&bound.as_str()),
                "`{bound}` is no figure"
            );
        }
        let parts = self.parts.iter().map(|part| &part.faults);
        for faults in parts.chain([&self.faults]) {
            for who in faults.iter().flat_map(|fault| fault.what.whom()) {
                let Who::Site(site) = who else { continue };
                ensure!(self.sites.contains(site), "`{site}` is no node of it");
            }
            let adds = |fault: &Fault| matches!(fault.what, What::Add { .. });
            ensure!(
                self.disk_mib == 0 || !faults.iter().any(adds),
                "a node that is added has no disk of its own"
            );
            ensure!(
                fault::has_another(faults),
                "a node is removed where none was added"
            );
            let replaces_site = |fault: &Fault| matches!(fault.what, What::ReplaceSite { .. });
            ensure!(
                self.nodes == 1 || !faults.iter().any(replaces_site),
                "a site is replaced whole only where it has one node"
            );
            let sorted = faults.is_sorted_by(|one, next| one.at_s <= next.at_s);
            ensure!(sorted, "its faults are not in order of time");
        }
        Ok(())
    }

    /// What is done in a round, counted from 0. Of several parts each comes once, in an order by the seed, before any
    /// comes again.
    pub fn faults_of(&self, round: u32) -> &[Fault] {
        let count = u32::try_from(self.parts.len()).unwrap_or(u32::MAX);
        let Some(turn) = round.checked_div(count) else {
            return &self.faults;
        };
        let random = Random::from_seed(self.seed ^ u64::from(turn));
        let mut order: Vec<(u64, &Part)> = self
            .parts
            .iter()
            .map(|part| (random.next_u64(), part))
            .collect();
        order.sort_by_key(|(draw, _)| *draw);
        &order[(round % count) as usize].1.faults
    }

    /// A quick run of the same. What it promises stays; how fast it was is a goal, and no floor: a machine that has other
    /// work to do says nothing of that.
    #[must_use]
    pub fn in_short(mut self) -> Self {
        let times: BTreeMap<String, f64> = self
            .floor
            .extract_if(.., |bound, _| bound.ends_with("_ms"))
            .collect();
        for (bound, most) in times {
            self.goal.entry(bound).or_insert(most);
        }
        let smoke = self.smoke.clone();
        self.load.active = smoke.active.unwrap_or(self.load.active);
        self.load.waiting = smoke.waiting.unwrap_or(self.load.waiting);
        self.rounds = smoke.rounds.unwrap_or(self.rounds);
        let times = smoke.times.unwrap_or(1.0);
        self.before_s *= times;
        self.after_s *= times;
        let parts = self.parts.iter_mut().map(|part| &mut part.faults);
        for fault in parts.chain([&mut self.faults]).flatten() {
            fault.at_s *= times;
        }
        self
    }

    /// The delay between machines of two sites, microseconds.
    pub fn delay_us(&self, one: usize, other: usize) -> u64 {
        let between = self.of_pair(&self.wan.between_ms, (one, other));
        (between.unwrap_or(self.wan.inside_ms).max(0.0) * 1_000.0) as u64
    }

    /// What passes between two machines of two sites, kilobits a second; 0 for no bound.
    pub fn rate_kbit(&self, one: usize, other: usize) -> u64 {
        let between = self.of_pair(&self.wan.rate_kbit, (one, other));
        between.unwrap_or(0)
    }

    /// What is said of two sites, in either order.
    fn of_pair<T: Copy>(
        &self,
        said: &BTreeMap<String, T>,
        (one, other): (usize, usize),
    ) -> Option<T> {
        let (one, other) = (&self.sites[one], &self.sites[other]);
        let there = said.get(&format!("{one}-{other}"));
        there
            .or_else(|| said.get(&format!("{other}-{one}")))
            .copied()
    }

    /// Agents of each site: with them, every talking customer has one and nobody is free.
    pub fn agents(&self) -> usize {
        let together = self.sites.len() * self.load.per_agent.max(1);
        (self.load.active + self.load.loyal + self.load.passing).div_ceil(together)
    }
}
