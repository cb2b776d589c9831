//! Runs one scenario: starts a cluster and its load, injects the scheduled faults, reverts them,
//! reads everything back and checks the results.
//!
//! Everything that a run starts is stopped when it ends, even on an error. Faults are implemented
//! in `faults` and measurements in `metrics`.

mod operate;
mod proof;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::api;
use futures::future::join_all;
use sim::judge::Judge;
use sim::judge::history::Call;
use tempfile::TempDir;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use crate::cluster::{LocalCluster, START_PATIENCE, Setup};
use crate::damage;
use crate::faults::{Cast, Stage};
use crate::figures::{self, Course, Emptied, Round, Stories, Whose};
use crate::gear::{self, Gear};
use crate::ground::Ground;
use crate::load::{Crowd, Dialogues, floor};
use crate::plot::Mark;
use crate::report::{Row, clients};
use crate::scenario::{Fault, Scenario, What};
use crate::watch::{Replica, Watch};

/// Maximum time to wait for all nodes to become healthy after the faults.
const CONVERGE_PATIENCE: Duration = Duration::from_secs(60);
/// Interval between health checks.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Interval between timeline messages about why a node is not healthy yet.
const TELL_EVERY: Duration = Duration::from_secs(5);

/// Number of voters in a cell when its home site and the nearest other site each have two nodes.
const VOTES_WITH_DEPUTIES: usize = 5;

/// Settings that apply to every scenario run.
pub struct Options {
    /// The path of the server binary under test.
    pub antiphon: PathBuf,
    /// The dialogues that clients send.
    pub dialogues: Dialogues,
    /// Whether to run nodes and clients in separate network namespaces with a simulated WAN.
    pub is_wide: bool,
}

/// The output of a run.
pub struct Ran {
    /// The measured results.
    pub row: Row,
    /// The history of client calls.
    pub calls: Vec<Call>,
    /// The timeline of faults and other events.
    pub marks: Vec<Mark>,
    /// How long the load ran, in microseconds.
    pub lasted_us: u64,
    /// The name and log of each node.
    pub logs: Vec<(String, String)>,
}

/// Time from the end of the faults until the cluster recovered, in milliseconds. `None` means that
/// recovery was not observed.
#[derive(Debug, Clone, Copy, Default)]
struct Converged {
    /// Time until every replica had applied all committed entries.
    same_ms: Option<f64>,
    /// Time until every node reported that it was healthy.
    well_ms: Option<f64>,
}

impl Converged {
    fn worst(self, other: Self) -> Self {
        Self {
            same_ms: longer(self.same_ms, other.same_ms),
            well_ms: longer(self.well_ms, other.well_ms),
        }
    }

    /// Substitutes the lower bound `ms` for times that were not observed.
    fn at_least(self, ms: f64) -> Self {
        Self {
            same_ms: self.same_ms.or(Some(ms)),
            well_ms: self.well_ms.or(Some(ms)),
        }
    }
}

fn longer(one: Option<f64>, other: Option<f64>) -> Option<f64> {
    one.into_iter().chain(other).reduce(f64::max)
}

/// Runs a scenario.
///
/// # Errors
/// Fails if the cluster cannot be started or the load cannot be ramped up. Invariant violations are
/// reported in the output, not as errors.
pub async fn run(scenario: &Scenario, options: &Options) -> anyhow::Result<Ran> {
    let ground = match options.is_wide {
        true => Ground::wide(scenario)?,
        false => Ground::narrow(scenario)?,
    };
    let dir = TempDir::with_prefix(format!("antiphon-chaos-{}-", std::process::id()))?;
    let gear = gear::make(scenario, dir.path())?;
    let mut play = Play::begin(scenario, options, (&ground, gear, dir.path())).await?;
    let (lasted_us, converged) = play.faults().await?;
    play.mend(converged).await?;
    play.read_back().await;
    play.prove().await;
    Ok(play.told(lasted_us).await)
}

/// The state of a run in progress.
struct Play<'r> {
    scenario: &'r Scenario,
    options: &'r Options,
    ground: &'r Ground,
    stage: Stage<'r>,
    judge: Judge,
    crowd: Crowd,
    watch: Watch,
    course: Course,
    /// When the last round's faults were reverted, and the recovery that was observed by the end of
    /// that round.
    healing: Option<(Instant, Converged)>,
    /// Names of the nodes that are, or may be, drained.
    drained: BTreeSet<String>,
    marks: Vec<Mark>,
    row: Row,
}

impl<'r> Play<'r> {
    /// Starts the cluster and ramps up the load.
    async fn begin(
        scenario: &'r Scenario,
        options: &'r Options,
        (ground, gear, dir): (&'r Ground, Vec<Gear>, &Path),
    ) -> anyhow::Result<Self> {
        let plan = dir.join("floor.toml");
        std::fs::write(&plan, floor(scenario))?;
        let mut places = ground.places(scenario);
        for (place, gear) in places.iter_mut().zip(&gear) {
            place.env = gear.env();
        }
        let setup = Setup {
            places,
            set: scenario.set.clone(),
            profile: Some(scenario.profile.clone()),
            one_cell: false,
            floor: Some(plan),
        };
        let cluster = LocalCluster::start(&options.antiphon, dir, &setup).await?;
        if scenario.nodes > 1 {
            has_deputies(&cluster, &scenario.cell()).await?;
        }
        let leader = cluster
            .leader_of(Some(&scenario.cell()), START_PATIENCE)
            .await?;
        let judge = Judge::of_machine();
        let crowd = Crowd::new(scenario, &judge, &options.dialogues);
        let watch = Watch::new(ground.watch.env(), &judge, &scenario.cell());
        let api = cluster.nodes[leader].api.clone();
        let near = addresses(&cluster, scenario);
        let mut play = Self {
            scenario,
            options,
            ground,
            stage: Stage::new(cluster, (ground, gear), scenario),
            judge,
            crowd,
            watch,
            course: Course::of(scenario),
            healing: None,
            drained: BTreeSet::new(),
            marks: Vec::new(),
            row: Row::begun(scenario),
        };
        play.follow();
        play.mark("cluster is serving".to_owned());
        let filled = play
            .crowd
            .fill(scenario, &ground.outlets, &near, &api)
            .await;
        filled.with_context(|| play.stage.cluster.logs())?;
        play.course.loaded_us = play.judge.now_us();
        play.mark("all clients are connected".to_owned());
        Ok(play)
    }

    /// Injects the faults on schedule. Returns the duration of the load and the worst observed
    /// recovery times.
    async fn faults(&mut self) -> anyhow::Result<(u64, Converged)> {
        let mut converged = Converged::default();
        let mut begins = Instant::now() + Duration::from_secs_f64(self.scenario.before_s);
        for number in 0..self.scenario.rounds {
            sleep_until(begins).await;
            let ends = begins + Duration::from_secs_f64(self.scenario.after_s);
            converged = converged.worst(self.round(number, ends).await?);
            begins = ends.max(Instant::now());
        }
        Ok((self.judge.now_us(), converged))
    }

    /// Runs one round of faults and waits until the round ends.
    async fn round(&mut self, number: u32, ends: Instant) -> anyhow::Result<Converged> {
        let cell = self.scenario.cell();
        let leader = self.stage.cluster.leader_of(Some(&cell), START_PATIENCE);
        let leader = leader.await?;
        let cast = Cast::of(leader, self.scenario.node_count());
        let began = Instant::now();
        let mut round = Round::default();
        let faults = self.scenario.faults_of(number);
        for fault in faults {
            sleep_until(began + Duration::from_secs_f64(fault.at_s)).await;
            let present = self.leads_now().unwrap_or(cast.present);
            let cast = Cast { present, ..cast };
            let at_us = self.judge.now_us();
            self.stage.apply(&fault.what, cast).await?;
            self.operate(&fault.what, cast).await;
            self.follow();
            self.note(&mut round, (fault, at_us), cast);
            self.crowd.pulse();
        }
        let heals = faults.last().is_some_and(|fault| fault.what.heals());
        let healed = Instant::now();
        let converged = match heals {
            true => self.converges(ends).await,
            false => Converged::default(),
        };
        sleep_until(ends).await;
        let is_well = converged.well_ms.is_some();
        let is_last = number + 1 == self.scenario.rounds;
        let converged = match heals && !is_last {
            true => converged.at_least(healed.elapsed().as_secs_f64() * 1e3),
            false => converged,
        };
        self.healing = Some((healed, converged)).filter(|_| heals);
        round.ended_us = self.judge.now_us();
        self.course.rounds.push(round);
        if heals && !is_last && !is_well {
            // Wait for recovery, because overlapping faults could cost the cluster its quorum.
            self.is_well(Instant::now() + CONVERGE_PATIENCE).await;
        }
        Ok(converged)
    }

    /// Returns the index of the cell's current leader, according to the highest term that any node
    /// has reported.
    fn leads_now(&self) -> Option<usize> {
        let leader = self.watch.leader(&self.scenario.cell())?;
        let mut nodes = self.stage.cluster.nodes.iter();
        nodes.position(|node| node.name == leader)
    }

    /// Starts monitoring every current node.
    fn follow(&mut self) {
        for node in &self.stage.cluster.nodes {
            self.watch.follow(&node.name, &node.admin);
        }
    }

    fn note(&mut self, round: &mut Round, (fault, at_us): (&Fault, u64), cast: Cast) {
        if round.began_us == 0 {
            round.began_us = at_us;
            round.done_us = self.judge.now_us();
        }
        if fault.what.heals() {
            round.healed_us = Some(at_us);
        }
        let site = |at: &usize| self.scenario.site_of(*at).to_owned();
        match &fault.what {
            What::Isolate { node } => {
                round.isolated = self.stage.nodes(node, cast).first().map(site);
            }
            What::Mend => round.mended_us = Some(at_us),
            // Clients that are served through the far end of a degraded link are affected by it.
            What::Spoil { to, .. } | What::SlowSync { node: to, .. } => {
                let touched = self.stage.nodes(to, cast);
                self.course.touched.extend(touched.iter().map(site));
            }
            What::Kill { node } | What::PowerOff { node } | What::Start { node } => {
                for at in self.stage.nodes(node, cast) {
                    let name = &self.stage.cluster.nodes[at].name;
                    self.course.begins_anew(name, at_us);
                }
            }
            What::Freeze { node } => {
                let leads = self.stage.nodes(node, cast).contains(&cast.present);
                self.row.leaders_frozen += usize::from(leads);
            }
            What::FailSync { node, .. } => {
                for at in self.stage.nodes(node, cast) {
                    let name = &self.stage.cluster.nodes[at].name;
                    self.course.fails_sync(name, at_us);
                }
            }
            What::Flip { node, file } | What::Shorten { node, file } => {
                for at in self.stage.nodes(node, cast) {
                    let name = self.stage.cluster.nodes[at].name.clone();
                    self.course.damaged.insert((name, damage::told_by(*file)));
                }
            }
            _ => {}
        }
        let parts = self.stage.told(&fault.what, cast);
        self.marks.push(Mark {
            at_us,
            what: parts.clone(),
        });
        tell(at_us, &parts);
    }

    /// Reverts any remaining faults and stops the load.
    async fn mend(&mut self, converged: Converged) -> anyhow::Result<()> {
        let crashed = self.stage.crashed();
        let unharmed = crashed.iter().filter(|crash| !crash.is_harmed);
        self.row.crashed_unharmed = unharmed.count();
        self.row.crashed = crashed.into_iter().map(|crash| crash.said).collect();
        self.stage.heal()?;
        self.resume_all().await;
        self.mark("all faults reverted".to_owned());
        let mended = Instant::now();
        let healed = self.converges(mended + CONVERGE_PATIENCE).await;
        // If the last round ended before the cluster recovered, measure from that round's last
        // recovery action.
        let (since, last) = self.healing.unwrap_or((mended, Converged::default()));
        let late_ms = (mended - since).as_secs_f64() * 1e3;
        let whole = |seen: Option<f64>, last: Option<f64>, healed: Option<f64>| match last {
            Some(_) => seen,
            None => longer(seen, healed.map(|ms| ms + late_ms)),
        };
        self.row.converged_ms = whole(converged.same_ms, last.same_ms, healed.same_ms);
        self.row.well_ms = whole(converged.well_ms, last.well_ms, healed.well_ms);
        let left = self.crowd.end().await;
        if left > 0 {
            self.row
                .violations_seen
                .push(format!("{left} clients did not stop"));
        }
        self.ground.calm();
        self.converges(Instant::now() + CONVERGE_PATIENCE).await;
        self.mark("load stopped".to_owned());
        Ok(())
    }

    /// Waits until all replicas have caught up and all nodes are healthy.
    async fn converges(&mut self, until: Instant) -> Converged {
        let began = Instant::now();
        let since = |then: Instant| (then - began).as_secs_f64() * 1e3;
        let same_ms = self.is_same(until).await.map(since);
        if let Some(ms) = same_ms {
            self.mark(format!(
                "all replicas caught up after {ms:.0} ms"
            ));
        }
        let well_ms = self.is_well(until).await.map(since);
        if let Some(ms) = well_ms {
            self.mark(format!("all nodes healthy after {ms:.0} ms"));
        }
        Converged { same_ms, well_ms }
    }

    /// Waits until every replica of the cell has applied the highest commit index that any replica
    /// reported in its first response. Returns when that happened, or `None` on timeout.
    async fn is_same(&self, until: Instant) -> Option<Instant> {
        let cell = self.scenario.cell();
        let nodes = self.stage.alive();
        let mut committed = BTreeMap::new();
        let mut look = interval(LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while Instant::now() < until {
            look.tick().await;
            let asked = nodes
                .iter()
                .map(|at| async { Some((*at, self.replica(*at, &cell).await?)) });
            let told: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
            for (at, replica) in &told {
                committed.entry(*at).or_insert(replica.committed);
            }
            let wanted = committed.values().max().copied();
            let has_it = |(_, replica): &(usize, Replica)| Some(replica.applied) >= wanted;
            if told.len() == nodes.len() && told.iter().all(has_it) {
                return Some(Instant::now());
            }
        }
        None
    }

    /// Returns a node's commit and applied indexes for the cell.
    ///
    /// The metrics page is preferred because it never blocks. A status request waits up to a second
    /// for disconnected peers and then returns stale indexes, so it is only used for nodes without
    /// a replica.
    async fn replica(&self, at: usize, cell: &str) -> Option<Replica> {
        let cluster = &self.stage.cluster;
        let replica = self.watch.replica(&cluster.nodes[at].admin).await;
        if replica.is_some() {
            return replica;
        }
        let status = cluster.status(at).await.ok()?;
        group_of(&status, cell).map(|group| Replica {
            committed: group.committed,
            applied: group.applied,
        })
    }

    /// Waits until every node is healthy and has applied the commit index of the first healthy
    /// node. Returns when that happened, or `None` on timeout.
    ///
    /// The target index is fixed because, under load, distant nodes always lag behind the latest
    /// commit.
    async fn is_well(&mut self, until: Instant) -> Option<Instant> {
        let mut look = interval(LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut wanted = None;
        let cell = self.scenario.cell();
        let nodes = self.stage.alive();
        let mut next = 0;
        let mut tells = Instant::now();
        while let Some(&at) = nodes.get(next) {
            if Instant::now() >= until {
                return None;
            }
            look.tick().await;
            let Ok(Ok(status)) = timeout(CONVERGE_PATIENCE, self.stage.cluster.status(at)).await
            else {
                continue;
            };
            let cell = group_of(&status, &cell);
            let is_well = match nodes.len() == self.stage.cluster.nodes.len() {
                true => self.stage.cluster.is_healthy(&status),
                // With a node missing, the cluster is never fully healthy, so it is enough that it
                // serves.
                false => status.health() != api::Health::Down,
            };
            if is_well && wanted.is_none() {
                wanted = cell.map(|cell| cell.committed);
            }
            let wanted = wanted.unwrap_or(0);
            let is_there = cell.is_some_and(|cell| cell.applied >= wanted);
            next += usize::from(is_there && is_well);
            let lacks = lacks((&self.stage.cluster.nodes[at].name, &status), cell, wanted);
            if !(is_there && is_well) && Instant::now() >= tells {
                self.mark(lacks);
                tells = Instant::now() + TELL_EVERY;
            }
        }
        Some(Instant::now())
    }

    /// Computes the metrics, checks the history and builds the output.
    async fn told(mut self, lasted_us: u64) -> Ran {
        let judgement = self.judge.conclude();
        let violations = self.judge.violations();
        let seen = violations.iter().map(|violation| violation.to_string());
        self.row.violations_seen.extend(seen);
        let undecided = judgement.not_decided.len();
        self.row.proofs.push(format!(
            "linearizability checked for {} calls to {} conversations, {undecided} undecided",
            judgement.calls, judgement.conversations
        ));
        let calls = self.judge.history(|history| history.calls().to_vec());
        let stories = Stories::of(&calls);
        let kept = figures::kept(&calls);
        let row = &mut self.row;
        row.rounds = self.course.rounds.len();
        row.conversations = self
            .judge
            .promises(|promises| promises.conversations().len());
        row.acknowledged = kept.acknowledged;
        row.lost = kept.lost;
        row.duplicates = kept.duplicates;
        row.double_owners = figures::double_owners(&calls);
        row.order_changed = stories.order_changed(&self.course);
        row.served_again_ms = stories.served(&self.course, Whose::Connected);
        row.back_again_ms = stories.served(&self.course, Whose::CutOff);
        row.recovered_ms = stories.served(&self.course, Whose::AllOnceHealed);
        row.minority_accepted = figures::minority_accepted(&calls, &self.course);
        row.reads_failed = figures::reads_failed(&calls, &self.course);
        row.late_accepted = figures::late_accepted(&calls);
        row.left_in_doubt = figures::left_in_doubt(&calls, &self.course);
        row.opens_in_doubt = figures::opens_in_doubt(&calls, &self.course);
        row.drains_failed = figures::emptied(&self.course, |ended| ended != Emptied::Done);
        row.drains_unclear = figures::emptied(&self.course, |ended| ended == Emptied::Unclear);
        row.went_on = figures::went_on(&self.watch.looks(), &self.course);
        let logs = self.stage.logs();
        let is_told = |(node, words): &&(String, &str)| {
            let mut said = logs.iter();
            said.any(|(name, said)| name == node && said.contains(words))
        };
        let damaged = self.course.damaged.iter();
        row.undetected = damaged.filter(|damaged| !is_told(damaged)).count();
        row.calls_failed_percent = figures::calls_failed_percent(&calls, &self.course);
        row.elsewhere_p99_ratio = figures::elsewhere_p99_ratio(&calls, &self.course);
        row.patience_off_percent = figures::patience_off_percent(&calls, &self.course);
        row.violations = row.violations_seen.len();
        row.clients = clients(&calls);
        let led = self.watch.seen();
        row.leaders_changed = figures::leaders_changed(&led, &self.course, lasted_us);
        row.leader_changes = row.leaders_changed.values().copied().max().unwrap_or(0);
        self.marks.extend(led.into_iter().map(|leads| Mark {
            at_us: leads.at_us,
            what: format!(
                "{} leads {} in term {}",
                leads.node, leads.group, leads.term
            ),
        }));
        self.marks.sort_by_key(|mark| mark.at_us);
        row.judge(self.scenario);
        if let Some(counts) = self.ground.counts() {
            row.proofs.push(format!("WAN packets: {counts:?}"));
        }
        Ran {
            logs,
            row: self.row,
            calls,
            marks: self.marks,
            lasted_us,
        }
    }

    fn mark(&mut self, what: String) {
        let at_us = self.judge.now_us();
        tell(at_us, &what);
        self.marks.push(Mark { at_us, what });
    }
}

/// Prints one timeline event.
pub fn tell(at_us: u64, what: &str) {
    println!("  {:>9.3} s  {what}", at_us as f64 / 1e6);
}

fn group_of<'s>(status: &'s api::GetStatusResponse, cell: &str) -> Option<&'s api::GroupView> {
    status.groups.iter().find(|group| group.group == cell)
}

/// Waits until the cell has five voters. The last two are added after the first three start
/// serving.
async fn has_deputies(cluster: &LocalCluster, cell: &str) -> anyhow::Result<()> {
    let deadline = Instant::now() + START_PATIENCE;
    let mut look = interval(LOOK_EVERY);
    while Instant::now() < deadline {
        look.tick().await;
        let status = cluster.status(0).await.unwrap_or_default();
        let members = group_of(&status, cell).map(|group| group.members.iter());
        let voters = members.into_iter().flatten().filter(|member| member.voter);
        if voters.count() >= VOTES_WITH_DEPUTIES {
            return Ok(());
        }
    }
    bail!("{cell} did not reach five voters in time\n{}", cluster.logs())
}

/// Explains, from a node's status, why it has not recovered yet.
fn lacks(
    (name, status): (&str, &api::GetStatusResponse),
    cell: Option<&api::GroupView>,
    wanted: u64,
) -> String {
    let behind = cell.filter(|cell| cell.applied < wanted);
    let mut why = status.problems.clone();
    why.extend(behind.map(|cell| format!("applied {} of {wanted} entries", cell.applied)));
    let unreachable = status.nodes.iter().filter(|node| !node.reachable);
    why.extend(unreachable.map(|node| format!("{} is unreachable", node.node)));
    format!("{name} reports: {}", why.join("; "))
}

/// Returns the addresses of all nodes for the clients of each site, local nodes first.
fn addresses(cluster: &LocalCluster, scenario: &Scenario) -> Vec<Vec<String>> {
    let (all, sites) = (cluster.addresses(), scenario.sites.len());
    let from = |site: usize| {
        let mut nodes: Vec<usize> = (0..all.len()).collect();
        nodes.sort_by_key(|node| (scenario.site_at(*node) + sites - site) % sites);
        nodes.into_iter().map(|node| all[node].clone()).collect()
    };
    (0..sites).map(from).collect()
}

/// Checks that the server binary exists.
///
/// # Errors
/// Fails if `antiphon` is not a file.
pub fn check(antiphon: &Path) -> anyhow::Result<()> {
    if !antiphon.is_file() {
        bail!(
            "{} does not exist; build it or pass another binary with --antiphon",
            antiphon.display()
        );
    }
    Ok(())
}
