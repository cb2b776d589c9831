//! Drives one run: bootstrap the cluster, serve clients under faults, heal all faults, then verify
//! that all open work completes.
//!
//! Every phase has a time limit, and the first violation ends the run. The inputs come from
//! `params` and `faults`, and the invariants are evaluated by `checker`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use domain::cell::requests::REQUEST_KEPT_MS;
use domain::ids::{CellId, ConversationId};
use runtime::memory::{MemoryDisk, Unsynced};

use crate::cluster::{Cluster, Ended, blames_disk};
use crate::faults::{Fault, Faults, Kind};
use crate::invariants::stored_stands;
use crate::judge::conversation::Judgement;
use crate::judge::history::Outcome;
use crate::judge::{Judge, Violation};
use crate::load::{self, Operator, Shared};
use crate::params::Params;
use crate::trace::Trace;
use crate::world::{Carried, End, World};

/// Time limit for the cluster to bootstrap, in simulated milliseconds.
const FORMS_MS: u64 = 180_000;
/// Time limit for every node to become ready after all faults are healed.
const SERVES_MS: u64 = 120_000;
/// Time limit for removing lost nodes and promoting their replacements to voters.
const REPLACED_MS: u64 = 300_000;
/// Time limit for serving all open conversations.
const DRAINS_MS: u64 = 3_600_000;
/// Time limit for all remote agent requests and reservations to be released. Also used for log
/// compaction.
const SETTLES_MS: u64 = 120_000;
/// Time limit for delivering spooled messages. A customer at the limit of remembered open requests
/// must first wait for the oldest one to expire.
const SENT_ON_MS: u64 = REQUEST_KEPT_MS + SETTLES_MS;
/// Time limit for in-flight sends to complete: three attempts of 60 s or six of 15 s, plus the
/// pauses between them.
const ENDS_MS: u64 = 400_000;
/// Base time limit for the final reads on every node. [`READ_MS`] is added per conversation.
const READS_MS: u64 = 600_000;
/// Time allowed per conversation in the final reads. Reads are sequential and take two round trips
/// of up to 260 ms each.
const READ_MS: u64 = 600;
/// Maximum time step while no packet is due, in milliseconds. This is comparable to one tick in
/// seeds with long ticks.
const LEAP_MS: u64 = 5;
/// Interval between full-state checks, which also run at the end. After each entry, only the state
/// that it touched is checked.
const SWEEP_MS: u64 = 1_000;
/// Delay before restarting a process that exited by itself.
const START_AGAIN_MS: u64 = 2_000;
/// During the fault phase, at least one message must be acknowledged across all clients per this
/// many mean pauses.
const PAUSES_MAX: u64 = 4;
/// If at least this many faults are scheduled, at least one must be injected.
const FAULTS_SURE: usize = 5;

/// The statistics and violations of a completed run.
#[derive(Debug, Default)]
pub struct Report {
    /// Total simulated time, in milliseconds.
    pub ran_ms: u64,
    /// Number of log entries applied across all groups.
    pub entries: u64,
    /// Number of terms that had a leader.
    pub elections: u64,
    /// Number of faults injected, by kind.
    pub faults: BTreeMap<Kind, u64>,
    /// Number of processes that exited by themselves, by reason.
    pub failures: BTreeMap<String, u64>,
    /// Number of conversations that clients observed.
    pub conversations: usize,
    /// Number of acknowledged messages.
    pub messages: usize,
    /// Number of calls by outcome: succeeded, refused and unknown.
    pub calls: [usize; 3],
    /// Network traffic counters.
    pub carried: Carried,
    /// The result of the linearizability check.
    pub judged: Judgement,
    /// The violations found.
    pub violations: Vec<Violation>,
}

/// A simulation run in progress.
pub struct Run {
    params: Params,
    world: World,
    cluster: Cluster,
    judge: Judge,
    shared: Shared,
    faults: Faults,
    failures: BTreeMap<String, u64>,
    down_since: BTreeMap<usize, u64>,
    swept_ms: u64,
}

/// Signals that a phase ended early because of a violation.
struct Violated;

/// Rejects a run with too few messages or no injected faults, because it tested nothing. Log
/// entries do not count, since elections and the control group produce them without any clients.
fn check_shows(params: &Params, planned: usize, report: &Report) -> Result<(), Violation> {
    let messages_min = 1 + params.safety_ms / (PAUSES_MAX * params.pace_ms);
    let seen = match (report.messages as u64, planned) {
        (messages, _) if messages < messages_min => {
            format!("only {messages} messages were acknowledged")
        }
        (_, planned) if planned >= FAULTS_SURE && report.faults.is_empty() => {
            format!("none of the {planned} scheduled faults could be injected")
        }
        _ => return Ok(()),
    };
    Err(Violation::new(
        "every run exercises the cluster",
        "the run",
        seen,
    ))
}

impl Run {
    /// Sets up a run without starting any node.
    pub fn new(params: &Params, trace: Trace) -> Self {
        let judge = Judge::new(trace.clone());
        let mut world = World::new(params.seed, params.tick_ms, params.window, trace);
        let cluster = Cluster::new(&mut world, params, &judge);
        let shared = Shared::new(&judge, params.pace_ms);
        Self {
            faults: Faults::new(&shared),
            shared,
            params: params.clone(),
            world,
            cluster,
            judge,
            failures: BTreeMap::new(),
            down_since: BTreeMap::new(),
            swept_ms: 0,
        }
    }

    /// Executes the run with the given fault schedule and returns its report.
    pub fn play(mut self, plan: &[Fault]) -> Report {
        // The error can be ignored because the checker has already recorded the violation.
        drop(self.phases(plan));
        let params = self.params.clone();
        let mut report = self.report();
        if report.violations.is_empty() {
            let shows = check_shows(&params, plan.len(), &report);
            report.violations.extend(shows.err());
        }
        report
    }

    fn phases(&mut self, plan: &[Fault]) -> Result<(), Violated> {
        self.form()?;
        load::start(&mut self.world, &self.cluster, &self.params, &self.shared);
        self.set_links();
        self.safety(plan)?;
        self.mend_all();
        self.liveness()?;
        self.until(ENDS_MS, "every send completes", |run| {
            run.shared.is_told()
        })?;
        self.last_reads()?;
        self.sweep();
        self.check_stored();
        Ok(())
    }

    /// Checks that all spooled messages were delivered. Skipped if any disk was damaged or lost,
    /// because it may have held the only copy.
    fn check_stored(&self) {
        if self.faults.has_damaged() || !self.cluster.lost().is_empty() {
            return;
        }
        let told = self.judge.promises(|promises| promises.stored.clone());
        let found = self
            .judge
            .groups(|groups| stored_stands::check(&told, |id| groups.has_message(id)));
        let found = found.map_err(|(rule, seen)| Violation::new(rule, "the sites", seen));
        self.judge.check(found);
    }

    /// Sets the latency of every link: random between sites, and low within a site.
    fn set_links(&mut self) {
        let sites = self.params.sites.len();
        let nodes = self.cluster.nodes();
        let site = |host: usize| match nodes.get(host) {
            Some(node) => node.site,
            None => (host - nodes.len()) % sites,
        };
        let (least, most) = self.params.delay_us;
        let random = runtime::Random::from_seed(self.params.seed ^ 0xd157);
        let mut distance = BTreeMap::new();
        for from in 0..sites {
            for to in from..sites {
                let far = least + random.below(most - least + 1);
                distance.insert((from, to), if from == to { 150 } else { far });
            }
        }
        for from in 0..self.world.hosts() {
            for to in 0..self.world.hosts() {
                let pair = (site(from).min(site(to)), site(from).max(site(to)));
                self.world.net().link(from, to, |link| {
                    link.delay_us = distance[&pair];
                    link.jitter_us = self.params.jitter_us;
                });
            }
        }
    }

    fn form(&mut self) -> Result<(), Violated> {
        self.set_links();
        let first = self.cluster.first();
        for at in &first {
            self.cluster.start(&mut self.world, *at, &self.params);
        }
        let formed = |run: &Self| first.iter().all(|at| run.cluster.is_ready(*at));
        self.until(FORMS_MS, "the cluster bootstraps", formed)
    }

    fn safety(&mut self, plan: &[Fault]) -> Result<(), Violated> {
        let began_ms = self.world.now_ms();
        let mut next = plan.iter().peekable();
        let mut look_ms = began_ms;
        while self.world.now_ms() - began_ms < self.params.safety_ms {
            let now_ms = self.world.now_ms();
            while let Some(fault) = next.next_if(|fault| began_ms + fault.at_ms <= now_ms) {
                let until_ms = now_ms + fault.for_ms;
                let came = self.faults.begin(
                    &mut self.world,
                    &mut self.cluster,
                    &self.params,
                    (fault, until_ms),
                );
                match came {
                    true => self.judge.did(|| fault.to_string()),
                    false => self.judge.note(|| format!("{fault} (skipped)")),
                }
            }
            self.mend(now_ms);
            if now_ms >= look_ms {
                look_ms = now_ms + self.params.look_ms;
                self.faults
                    .repair(&mut self.world, &mut self.cluster, &self.params);
            }
            self.step()?;
        }
        Ok(())
    }

    fn mend(&mut self, now_ms: u64) {
        let over = self
            .faults
            .mend(&mut self.world, &mut self.cluster, &self.params, now_ms);
        for fault in over {
            let (number, kind) = (fault.number, fault.kind);
            self.judge.did(|| format!("end of fault {number}: {kind}"));
        }
    }

    fn mend_all(&mut self) {
        self.mend(u64::MAX);
        self.cluster.forgive();
        for at in 0..self.cluster.nodes().len() {
            if self.cluster.has_failed_log(at) {
                self.cluster
                    .end(&mut self.world, at, End::Killed, &Unsynced::Kept);
            }
            if !self.world.is_up(self.cluster.nodes()[at].host) {
                self.cluster.start(&mut self.world, at, &self.params);
            }
        }
    }

    /// Waits until every node is ready, replacing any node that fails because its disk is damaged.
    fn serve(&mut self) -> Result<(), Violated> {
        let serves = |run: &Self| run.all().all(|at| run.cluster.is_ready(at));
        loop {
            self.until(SERVES_MS, "every node becomes ready after faults end", |run| {
                run.cluster.gave_up().is_some() || serves(run)
            })?;
            let Some(at) = self.cluster.gave_up() else {
                return Ok(());
            };
            self.judge.did(|| format!("node {at} is replaced with an empty disk"));
            self.down_since.remove(&at);
            self.cluster.replace(&mut self.world, at, &self.params);
        }
    }

    /// Replaces each permanently lost node and has an operator remove the old one from the cluster.
    fn replace_lost(&mut self) -> Result<(), Violated> {
        self.cluster.replace_lost(&mut self.world, &self.params);
        self.serve()?;
        let lost = self.cluster.lost();
        let mut operator = Operator::new("operator", &self.shared);
        let is_out = operator.does(&mut self.world, &self.cluster, |ctx| {
            load::take_out(ctx, lost)
        });
        let replaced = |run: &Self| {
            let cluster = &run.cluster;
            let is_done = |at| cluster.holds_its_votes(at) && cluster.has_forgotten_removed(at);
            is_out.load(Ordering::Relaxed) && run.all().all(is_done)
        };
        self.until(REPLACED_MS, "lost nodes are replaced", replaced)
    }

    fn liveness(&mut self) -> Result<(), Violated> {
        self.shared.close();
        self.replace_lost()?;
        let drained = |run: &Self| {
            let over = run.judge.groups(|groups| {
                groups
                    .cells()
                    .all(|(_, cell)| cell.state().meta().open == 0)
            });
            // An unserved conversation also ends once its customer leaves, so check the waiting
            // customers too.
            over && run.shared.is_served()
        };
        self.until_done(
            (DRAINS_MS, "all open conversations are served after faults end"),
            drained,
            Self::open_one,
        )?;
        self.until_done(
            (SETTLES_MS, "every remote agent request is released"),
            |run| run.claiming_one().is_none(),
            Self::claiming_one,
        )?;
        let sent_on = |run: &Self| {
            let kept = run.all().filter_map(|at| run.cluster.inside(at));
            kept.map(|inside| inside.stored_messages()).sum::<usize>() == 0
        };
        self.until(SENT_ON_MS, "spooled messages are delivered", sent_on)?;
        let bounded = |run: &Self| run.all().all(|at| run.cluster.logs_are_bounded(at));
        self.until(SETTLES_MS, "every log is compacted", bounded)
    }

    /// Returns any conversation that has not ended.
    fn open_one(&self) -> Option<ConversationId> {
        self.judge.groups(|groups| {
            let all = groups
                .cells()
                .flat_map(|(_, cell)| cell.state().conversations());
            all.filter(|one| !one.phase.is_over())
                .map(|one| one.id)
                .next()
        })
    }

    /// Returns any conversation with an outstanding remote agent request or reservation.
    fn claiming_one(&self) -> Option<ConversationId> {
        self.judge.groups(|groups| {
            let mut cells = groups.cells();
            cells.find_map(|(group, cell)| {
                let (across, cell) = (cell.state().across(), CellId(group));
                let claim = across
                    .all_claims(cell)
                    .next()
                    .map(|(_, claim)| ConversationId {
                        cell,
                        index: claim.conversation,
                    });
                let slot = || {
                    across
                        .all_slots(cell)
                        .next()
                        .map(|(_, slot)| slot.conversation)
                };
                claim.or_else(slot)
            })
        })
    }

    /// Returns the indexes of all nodes. Each must be ready once all faults are healed.
    fn all(&self) -> std::ops::Range<usize> {
        0..self.cluster.nodes().len()
    }

    /// Reads every conversation through every node.
    fn last_reads(&mut self) -> Result<(), Violated> {
        let nodes = self.cluster.nodes().iter();
        let addresses: Vec<String> = nodes
            .map(|node| self.cluster.api_address(node.host))
            .collect();
        let left = Arc::new(AtomicUsize::new(addresses.len()));
        for (at, address) in addresses.into_iter().enumerate() {
            let host = self.world.add_host(&format!("reader-{at}"));
            let (shared, left) = (self.shared.clone(), left.clone());
            self.world
                .start(host, MemoryDisk::default(), move |env| async move {
                    let done = move || {
                        left.fetch_sub(1, Ordering::Relaxed);
                    };
                    load::read_everything(env, shared, address, done).await;
                });
        }
        let count = self.judge.promises(|known| known.conversations().len());
        let within_ms = READS_MS + count as u64 * READ_MS;
        self.until(within_ms, "every node reads every conversation", |_| {
            left.load(Ordering::Relaxed) == 0
        })
    }

    fn until(
        &mut self,
        within_ms: u64,
        what: &'static str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Violated> {
        self.until_done((within_ms, what), holds, |_| None)
    }

    /// Steps the simulation until `condition` is true. After `within_ms`, reports a liveness
    /// violation about the conversation that `remaining` returns, if any.
    fn until_done(
        &mut self,
        (within_ms, what): (u64, &'static str),
        holds: impl Fn(&Self) -> bool,
        left: impl Fn(&Self) -> Option<ConversationId>,
    ) -> Result<(), Violated> {
        let began_ms = self.world.now_ms();
        let mut look_ms = began_ms;
        loop {
            let now_ms = self.world.now_ms();
            // Evaluate the condition only at the poll interval, because it may scan every entry on
            // every node.
            if now_ms >= look_ms {
                look_ms = now_ms + self.params.look_ms;
                if holds(self) {
                    return Ok(());
                }
            }
            if now_ms - began_ms > within_ms {
                let subject = left(self).map(|id| format!("conversation {id}"));
                let subject = subject.unwrap_or_else(|| "the cluster".to_owned());
                let (within_s, standing) = (within_ms / 1_000, self.standing());
                let seen = format!("timed out after {within_s} s: {standing}");
                let mut violation = Violation::new("liveness", &*subject, seen);
                violation.before.push(format!("rule: {what}"));
                violation.before.extend(self.judge.past(&subject));
                self.judge.accuse(violation);
                return Err(Violated);
            }
            self.step()?;
        }
    }

    /// Describes the status and Raft progress of every node, for liveness violation reports.
    fn standing(&self) -> String {
        let node = |at: usize| {
            let up = self.world.is_up(self.cluster.nodes()[at].host);
            let (ready, ended) = (self.cluster.is_ready(at), self.cluster.ended(at));
            let status = self.cluster.inside(at).map(|inside| {
                let groups = inside.groups();
                let status = |group: &u32| {
                    let status = inside.status(*group).unwrap_or_default();
                    format!(
                        "group {group}: term {} leader {:?} applied {} of {}",
                        status.term, status.leader, status.applied, status.last_log
                    )
                };
                groups.iter().map(status).collect::<Vec<_>>().join("; ")
            });
            format!("node {at} up {up} ready {ready} exit {ended:?} {status:?}")
        };
        let nodes: Vec<String> = (0..self.cluster.nodes().len()).map(node).collect();
        nodes.join(" | ")
    }

    fn step(&mut self) -> Result<(), Violated> {
        self.world.leap(LEAP_MS);
        self.faults.cut_powers(&mut self.world, &mut self.cluster);
        self.faults.part(&self.world, &self.cluster);
        let now_ms = self.world.now_ms();
        self.judge.set_now_us(now_ms * 1_000);
        self.look_after_processes(now_ms);
        if now_ms >= self.swept_ms + SWEEP_MS {
            self.swept_ms = now_ms;
            self.sweep();
        }
        match self.judge.is_violated() {
            true => Err(Violated),
            false => Ok(()),
        }
    }

    /// Runs the full-state and disk usage checks.
    fn sweep(&self) {
        let swept = self.judge.groups(|groups| groups.sweep());
        self.judge.check(swept);
        self.judge.check_files(self.cluster.nodes().len());
    }

    /// Restarts processes that exited by themselves, and checks that each fatal error was caused by
    /// a disk failure.
    fn look_after_processes(&mut self, now_ms: u64) {
        for at in 0..self.cluster.nodes().len() {
            let Some(ended) = self.cluster.ended(at) else {
                continue;
            };
            let node = &self.cluster.nodes()[at];
            if self.world.is_up(node.host) {
                self.judge.did(|| format!("node {at} exited: {ended}"));
                if let Ended::GaveUp(why) = &ended {
                    self.judge.check(blames_disk(at, &node.disk, why));
                }
                *self.failures.entry(ended.to_string()).or_default() += 1;
                self.cluster
                    .end(&mut self.world, at, End::Killed, &Unsynced::Kept);
                self.down_since.insert(at, now_ms);
            }
        }
        let again: Vec<usize> = self
            .down_since
            .iter()
            .filter(|(_, since)| now_ms >= **since + START_AGAIN_MS)
            .map(|(at, _)| *at)
            .collect();
        for at in again {
            self.down_since.remove(&at);
            if !self.world.is_up(self.cluster.nodes()[at].host) {
                self.cluster.start(&mut self.world, at, &self.params);
            }
        }
    }

    fn report(self) -> Report {
        let judge = &self.judge;
        let (ran_ms, carried) = (self.world.now_ms(), self.world.net().carried());
        // Dropping the world cancels in-flight calls, which adds them to the history.
        drop(self.world);
        let judged = judge.conclude();
        let count = |outcome| judge.history(|history| history.count(outcome));
        Report {
            ran_ms,
            entries: judge.groups(|groups| groups.entries()),
            elections: judge.groups(|groups| groups.elections()),
            faults: self.faults.counts.clone(),
            failures: self.failures.clone(),
            conversations: judge.promises(|promises| promises.conversations().len()),
            messages: judge.promises(|promises| promises.messages()),
            calls: [
                count(Outcome::Ok),
                count(Outcome::Refused),
                count(Outcome::Unknown),
            ],
            carried,
            judged,
            violations: judge.violations(),
        }
    }

    /// Returns a handle to the checker, which remains usable after the run.
    pub fn judge(&self) -> Judge {
        self.judge.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::Options;

    #[test]
    fn rejects_run_without_messages_or_injected_faults() {
        let params = Params {
            safety_ms: 90_000,
            pace_ms: 20_000,
            ..Params::draw(&Options {
                seed: 1,
                hours: 0.1,
            })
        };
        let shows = |messages, planned, came: Option<Kind>| {
            let report = Report {
                messages,
                faults: came.into_iter().map(|kind| (kind, 1)).collect(),
                entries: 100,
                ..Report::default()
            };
            check_shows(&params, planned, &report).is_ok()
        };
        assert!(shows(2, 9, Some(Kind::Crash)));
        assert!(shows(2, 1, None), "a single scheduled fault may be skipped");
        assert!(!shows(1, 9, Some(Kind::Crash)));
        assert!(!shows(2, 9, None));
    }
}
