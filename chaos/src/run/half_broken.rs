//! Applies the cases of `half-broken`, one after another. Each starts once the nodes have left the
//! previous one behind, so that only one thing is broken at a time.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use testkit::cluster::START_TIMEOUT;
use tokio::time::sleep;
use workload::admin::{Admin, settle, settle_within};
use workload::stats::RecoveryTimes;

use super::ScenarioRun;
use crate::faults::Roles;
use crate::half_broken::desks::Desks;
use crate::half_broken::dismissal::Dismissal;
use crate::half_broken::log::{Log, Task};
use crate::half_broken::verdict::{Trial, WORK_GRACE, has_recovered};
use crate::half_broken::{Breakage, Case, CaseMetrics, HalfBrokenMetrics, probes};
use crate::metrics::Round;
use crate::scenario::{FaultAction, HalfBroken, NodeSelector};

/// The largest packet that passes a path with a broken MTU. Heartbeats and small calls fit.
const SMALL_PACKET_BYTES: usize = 1_280;
/// A delay of file syncs that outlasts every run.
const HANG_MS: f64 = 86_400_000.0;
/// The time from a cut until the first backup, which is the limit for serving again.
const BACKUP_DELAY: Duration = Duration::from_secs(15);
/// Time limit for the nodes to recover. Connections return to a repaired link after a minute.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// The people and the observations of a run.
struct Staff {
    /// An operator's connection from each site to its own node.
    local: Vec<Admin>,
    desks: Desks,
    log: Log,
}

impl ScenarioRun<'_> {
    /// Runs all cases, and returns the log of the desks. `dir` takes the backups.
    pub(super) async fn break_in_part(
        &mut self,
        settings: &HalfBroken,
        dir: &Path,
    ) -> anyhow::Result<String> {
        let mut staff = self.hire(settings, dir).await?;
        let _probes = Vec::from_iter(
            staff
                .local
                .iter()
                .enumerate()
                .map(|(node, api)| probes::start(api, node, settings.pause(), &staff.log)),
        );
        sleep(Duration::from_secs_f64(self.scenario.before_s)).await;

        let mut metrics = HalfBrokenMetrics::default();
        for case in &settings.cases {
            // On a cluster that has not recovered, a further fault would prove nothing.
            if let Err(error) = self.run_case(*case, &staff, &mut metrics.cases).await {
                self.record_check(false, format!("{case:?} has ended the faults: {error:#}"));
                break;
            }
        }
        if let Err(error) = wait_until_all_tasks_work(&staff.log).await {
            self.record_check(false, format!("{error:#}"));
        }
        let results = settings.cases.iter().zip(&metrics.cases);
        let disks = results.filter(|(case, _)| **case == Case::HungDisk);
        metrics.disk_served_again_max_ms =
            disks.map(|(_, result)| result.served_again_ms.max).reduce(f64::max);
        metrics.false_healthy = metrics.cases.iter().map(|case| case.false_healthy).sum();
        metrics.revoked_accepted = metrics.cases.iter().map(|case| case.revoked_accepted).sum();

        staff.desks.stop();
        let (count, losses) = staff.desks.read_back(&self.running_admin().await?).await?;
        metrics.requests_lost = losses.len();
        let first = losses.first().map_or("none is lost", String::as_str);
        let result = format!("the desks' {count} tickets, chats and files were read: {first}");
        self.record_check(losses.is_empty(), result);
        self.report.half_broken = Some(metrics);
        Ok(std::mem::take(&mut staff.log.lock().text))
    }

    /// Starts the desks, and makes a first backup, so that those during a fault are short.
    async fn hire(&mut self, settings: &HalfBroken, dir: &Path) -> anyhow::Result<Staff> {
        self.configure_backups(dir).await?;
        self.require_command(&["backup", "create"]).await?;

        let cluster = &self.injector.cluster;
        let mut local = Vec::new();
        for (runtime, node) in self.network.client_runtimes.iter().zip(&cluster.nodes) {
            let admin = Admin::new(runtime.env(), cluster).await?;
            local.push(Admin { nodes: vec![node.api.clone()], ..admin });
        }
        let names = cluster.nodes.iter().map(|node| node.name.clone());
        let log = Log::new(&self.checker, names.collect());
        let desks = Desks::start(&local, &self.scenario.sites, settings.pause(), &log).await?;
        self.record_event("the desks are at work".to_owned());
        Ok(Staff { local, desks, log })
    }

    /// Breaks something, observes it, repairs it, and adds the result to `results`.
    async fn run_case(
        &mut self,
        case: Case,
        staff: &Staff,
        results: &mut Vec<CaseMetrics>,
    ) -> anyhow::Result<()> {
        let log = &staff.log;
        let name = format!("leaver-{}", results.len());
        let mut dismissal = Dismissal::prepare(name, &staff.local, log).await?;
        wait_until_all_tasks_work(log).await?;

        let breakage = self.choose_breakage(case).await?;
        let fault = describe(case, breakage, &log.nodes);
        let began_us = self.checker.now_us();
        self.inflict(case, breakage).await?;
        let done_us = self.checker.now_us();
        self.load.signal_fault();
        self.record_event(fault.clone());
        log.note(&fault);

        // The fault lasts until every check has had its time.
        let operator = &staff.local[operator_node(breakage, staff.local.len())];
        let (dismissed, backed_up, ()) = tokio::join!(
            dismissal.carry_out(operator),
            back_up_everywhere(case, staff),
            sleep(Duration::from_secs_f64(self.scenario.after_s).max(WORK_GRACE))
        );
        let ended_us = self.checker.now_us();
        self.injector.heal()?;
        self.record_event("repaired".to_owned());
        log.note("repaired");
        self.timeline.rounds.push(Round { began_us, done_us, ended_us, ..Round::default() });

        let mut result = self.judge(fault, breakage, done_us..ended_us, log);
        let was_dismissed = dismissed.is_ok();
        let has_failed_backup = backed_up.is_err();
        let steps = [dismissed.context("cannot dismiss the admin"), backed_up];
        for error in steps.into_iter().filter_map(Result::err) {
            self.record_check(false, format!("{}: {error:#}", result.fault));
        }
        let mut recovered = wait_until_direct_and_ready(log).await;
        if recovered.is_ok() && was_dismissed {
            recovered = dismissal.check_after_repair(operator).await;
        }
        result.revoked_accepted = dismissal.accepted.len();
        result.findings.extend(BTreeSet::from_iter(dismissal.accepted));
        self.record_event(result.to_string());
        results.push(result);
        recovered?;

        // The cluster is not healthy for as long as its newest backup is a failed one.
        if has_failed_backup {
            wait_until_all_tasks_work(log).await?;
            staff.desks.back_up(0).await.context("a backup after the repair failed")?;
        }
        Ok(())
    }

    async fn choose_breakage(&self, case: Case) -> anyhow::Result<Breakage> {
        let cluster = &self.injector.cluster;
        let last = cluster.nodes.len() - 1;
        let cell = self.scenario.cell();
        let leader = cluster.leader_of(Some(&cell), START_TIMEOUT).await?;
        Ok(match case {
            Case::LinkCut | Case::LargePackets => Breakage::Link(0, last),
            Case::ControlLinkCut => {
                let leader = cluster.leader_of(Some("control"), START_TIMEOUT).await?;
                Breakage::Link(leader, if leader == last { 0 } else { last })
            }
            Case::InboundBlocked => Breakage::Inbound(leader),
            Case::OutboundBlocked => Breakage::Outbound(leader),
            Case::HungDisk => Breakage::Disk(leader),
        })
    }

    async fn inflict(&mut self, case: Case, breakage: Breakage) -> anyhow::Result<()> {
        if let Breakage::Disk(node) = breakage {
            let node = NodeSelector::Site(self.scenario.site_of(node).to_owned());
            let hang = FaultAction::SlowSync { node, by_ms: HANG_MS };
            // The action names its site, so the roles select nothing.
            return self.injector.apply(&hang, Roles::new(0, 1)).await;
        }

        let nodes = &self.injector.cluster.nodes;
        for (to, node) in nodes.iter().enumerate() {
            let peer_port = node.peer.parse::<SocketAddr>()?.port();
            for from in (0..nodes.len()).filter(|from| breakage.blocks(*from, to)) {
                self.network.change_link(from, to, |link| match case {
                    Case::LargePackets => link.packet_bytes_max = Some(SMALL_PACKET_BYTES),
                    Case::InboundBlocked | Case::OutboundBlocked => {
                        link.blocked_port = Some(peer_port);
                    }
                    _ => link.is_cut = true,
                });
            }
        }
        Ok(())
    }

    /// Judges the desks' work and the nodes' claims during a fault.
    fn judge(
        &mut self,
        fault: String,
        breakage: Breakage,
        period_us: Range<u64>,
        log: &Log,
    ) -> CaseMetrics {
        let observations = log.lock();
        let trial = Trial { breakage, period_us, nodes: &log.nodes, observations: &observations };
        for violation in trial.violations() {
            self.record_check(false, format!("{fault}: {violation}"));
        }

        let recoveries = trial.recoveries();
        let times_ms = Vec::from_iter(recoveries.iter().map(|recovery| recovery.after_ms));
        // A hung disk has its own time limit, but a task that never works again fails any case.
        let is_disk = matches!(breakage, Breakage::Disk(_));
        let counted = times_ms.iter().filter(|time_ms| !is_disk || time_ms.is_none());
        self.timeline.desk_recoveries_ms.extend(counted);

        let slowest =
            recoveries.iter().max_by_key(|it| it.after_ms.map_or(u64::MAX, |ms| ms as u64));
        let mut findings = Vec::from_iter(slowest.map(|it| format!("slowest: {}", it.description)));

        let false_claims = trial.false_claims();
        let false_healthy = false_claims.len();
        findings.extend(BTreeSet::from_iter(false_claims));
        let served_again_ms = RecoveryTimes::from_samples(&times_ms);
        CaseMetrics { fault, served_again_ms, false_healthy, revoked_accepted: 0, findings }
    }
}

/// Returns the node at which the operator works: a sound one, and at a broken link its first end.
fn operator_node(breakage: Breakage, nodes: usize) -> usize {
    match breakage {
        Breakage::Link(node, _) => node,
        Breakage::Inbound(node) | Breakage::Outbound(node) | Breakage::Disk(node) => {
            (node + 1) % nodes
        }
    }
}

fn describe(case: Case, breakage: Breakage, nodes: &[String]) -> String {
    match breakage {
        Breakage::Link(one, other) => {
            let (one, other) = (&nodes[one], &nodes[other]);
            match case {
                Case::LargePackets => format!("large packets dropped between {one} and {other}"),
                Case::ControlLinkCut => {
                    format!("link cut between control leader {one} and {other}")
                }
                _ => format!("link cut between {one} and {other}"),
            }
        }
        Breakage::Inbound(node) => format!("inbound peer traffic dropped at {}", nodes[node]),
        Breakage::Outbound(node) => format!("outbound peer traffic dropped at {}", nodes[node]),
        Breakage::Disk(node) => format!("syncs hang at {}", nodes[node]),
    }
}

/// Makes a backup through each node in turn, if the case cuts a link.
async fn back_up_everywhere(case: Case, staff: &Staff) -> anyhow::Result<()> {
    if !matches!(case, Case::LinkCut | Case::ControlLinkCut) {
        return Ok(());
    }
    sleep(BACKUP_DELAY).await;
    for (node, name) in staff.log.nodes.iter().enumerate() {
        staff
            .desks
            .back_up(node)
            .await
            .with_context(|| format!("a backup through {name} failed"))?;
        staff.log.note(format!("a backup through {name} is complete"));
    }
    Ok(())
}

/// Waits until every node is ready, and gives a status that names no broken link.
async fn wait_until_direct_and_ready(log: &Log) -> anyhow::Result<()> {
    let since_us = log.now_us();
    let lagging = async || {
        let observations = log.lock();
        let mut nodes = log.nodes.iter().enumerate();
        let found = nodes.find(|(node, _)| !has_recovered(&observations.answers, *node, since_us));
        Ok(found.map(|(_, name)| name))
    };
    match settle_within(RECOVERY_TIMEOUT, lagging, Option::is_none).await? {
        Some(name) => bail!("{name} has not recovered {RECOVERY_TIMEOUT:?} after the repair"),
        None => Ok(()),
    }
}

/// Waits until every desk has succeeded at every task, in an attempt that begins from now on.
async fn wait_until_all_tasks_work(log: &Log) -> anyhow::Result<()> {
    let since_us = log.now_us();
    let failing = async || {
        let mut failing = BTreeSet::new();
        for name in &log.nodes {
            failing.extend(Task::all(log.nodes.len()).into_iter().map(|task| (name, task)));
        }
        for attempt in &log.lock().attempts {
            if attempt.began_us >= since_us && attempt.error.is_none() {
                failing.remove(&(&log.nodes[attempt.node], attempt.task));
            }
        }
        Ok(failing)
    };
    let failing = settle(failing, BTreeSet::is_empty).await?;
    ensure!(failing.is_empty(), "these tasks fail without a fault: {failing:?}");
    Ok(())
}
