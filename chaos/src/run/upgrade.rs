//! The steps of a rolling upgrade: graceful restarts with another binary, and finalizing.
//!
//! A node is restarted only while every node is healthy, as the upgrade guide prescribes. The new
//! binary must have a later data format than the old one. What the old binary has answered about a
//! `company` is compared with the answers of the upgraded cluster, and of the restored one.

mod answers;
mod company;
mod script;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tokio::time::{Instant, sleep};
use workload::admin::{Admin, settle};

use self::company::{Company, Since};
use super::{POLL_INTERVAL, ScenarioRun};
use crate::faults::Roles;
use crate::scenario::{FaultAction, Prerequisite};

/// Time allowed for a graceful shutdown. A node drains for at most nine seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the old binary gets to exit when it is started on a finalized directory.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(15);
/// The CLI's exit code for a request that the cluster refused.
const EXIT_REFUSED: i32 = 5;

/// What is known about the upgrade so far.
#[derive(Default)]
pub(super) struct UpgradeProgress {
    /// The indexes of the nodes that run the new binary.
    upgraded: BTreeSet<usize>,
    company: Option<Company>,
}

impl ScenarioRun<'_> {
    /// Stores the company's data, in a scenario that starts on the old binary.
    pub(super) async fn store_company(&mut self) -> anyhow::Result<()> {
        if !self.scenario.needs.contains(&Prerequisite::OldBinary) {
            return Ok(());
        }
        let admin = self.running_admin().await?;
        let stored = Company::store(&admin, self.network.observer_ip(), &self.scenario.sites).await;
        let company = stored.with_context(|| self.injector.cluster.logs())?;
        self.record_event(format!(
            "the old binary has answered {} questions",
            company.question_count()
        ));
        self.upgrade.company = Some(company);
        Ok(())
    }

    /// Checks that the upgraded cluster answers as the old one did.
    pub(super) async fn compare_upgraded(&mut self) -> anyhow::Result<()> {
        self.compare_answers(Since::Upgrade, "after the upgrade").await
    }

    /// Checks that the old binary's backup, which the new one has restored, answers as the old cluster
    /// did. It keeps the old format, so the operator finalizes again.
    pub(super) async fn compare_restored(&mut self) -> anyhow::Result<()> {
        if self.upgrade.company.is_none() {
            return Ok(());
        }
        self.require_command(&["backup", "resume", "--yes"]).await?;
        self.compare_answers(Since::Restore, "after the restore").await?;

        self.wait_until_upgraded().await?;
        self.finalize(false).await?;
        self.compare_answers(Since::Restore, "after finalizing the restored cluster").await?;

        let company = self.upgrade.company.as_ref().context("no company was stored")?;
        let found = company.tamper(&self.running_admin().await?).await?;
        self.record_check(!found.is_empty(), format!("a deliberate change shows as {found:?}"));
        Ok(())
    }

    async fn compare_answers(&mut self, since: Since, when: &str) -> anyhow::Result<()> {
        let Some(company) = &self.upgrade.company else {
            return Ok(());
        };
        let found = company.compare(&self.running_admin().await?, since).await?;
        let result =
            format!("every node's answers were compared {when}: {} differences", found.len());
        self.record_event(result.clone());
        self.record_check(found.is_empty(), result);
        self.report.violation_details.extend(found);
        Ok(())
    }

    /// Runs a `restart`, `upgrade`, `roll_back` or `finalize` step. Other steps are ignored.
    pub(super) async fn upgrade_step(
        &mut self,
        action: &FaultAction,
        roles: Roles,
    ) -> anyhow::Result<()> {
        let options = self.options;
        match action {
            FaultAction::Restart { node } => {
                for at in self.injector.nodes(node, roles) {
                    self.restart(at, &options.antiphon).await?;
                }
            }
            FaultAction::Upgrade { node } => {
                for at in self.injector.nodes(node, roles) {
                    self.restart(at, &options.antiphon).await?;
                    self.upgrade.upgraded.insert(at);
                }
                if self.upgrade.upgraded.len() == self.scenario.node_count() {
                    self.wait_until_upgraded().await?;
                }
            }
            FaultAction::RollBack { node, refused: true } => {
                for at in self.injector.nodes(node, roles) {
                    self.try_old_binary(at).await?;
                }
            }
            FaultAction::RollBack { node, .. } => {
                for at in self.injector.nodes(node, roles) {
                    self.restart(at, options.old_binary()?).await?;
                    self.upgrade.upgraded.remove(&at);
                }
            }
            FaultAction::Finalize { refused } => self.finalize(*refused).await?,
            _ => {}
        }
        Ok(())
    }

    async fn restart(&mut self, at: usize, binary: &Path) -> anyhow::Result<()> {
        self.stop_gracefully(at).await?;
        self.start_with(at, binary).await
    }

    async fn stop_gracefully(&mut self, at: usize) -> anyhow::Result<()> {
        // An upload to a node that stops is not repeated.
        self.stop_backup_writer().await?;
        self.record_event(format!("stopping {}", self.scenario.node_name(at)));
        self.load.signal_fault();
        let cluster = &mut self.injector.cluster;
        let status = cluster.terminate(at, STOP_TIMEOUT).await?;
        ensure!(status.success(), "a graceful shutdown ended with {status}\n{}", cluster.logs());
        Ok(())
    }

    /// Starts a stopped node with `binary`, and waits until every node is healthy.
    async fn start_with(&mut self, at: usize, binary: &Path) -> anyhow::Result<()> {
        self.injector.cluster.use_binary(binary);
        self.injector.cluster.serve(at)?;
        let healthy = self.wait_healthy(Instant::now() + self.data_timeout()).await;
        let (cluster, binary) = (&self.injector.cluster, binary.display());
        ensure!(
            healthy.is_some(),
            "the cluster did not recover after {binary} started\n{}",
            cluster.logs()
        );
        Ok(())
    }

    /// Waits until the cluster reports that every node supports the later format.
    async fn wait_until_upgraded(&mut self) -> anyhow::Result<()> {
        let admin = Admin::new(self.network.observer.env(), &self.injector.cluster).await?;
        let read = async || admin.call("api.v1.ClusterService/GetUpgrade", json!({})).await;
        let upgrade = settle(read, |it| it["state"] != "UPGRADE_STATE_MIXED").await?;
        ensure!(
            upgrade["state"] == "UPGRADE_STATE_READY_TO_FINALIZE",
            "not every node reports a later data format: {upgrade}"
        );
        Ok(())
    }

    async fn finalize(&mut self, is_refused: bool) -> anyhow::Result<()> {
        let output = self.command_output(&["cluster", "upgrade", "finalize", "--yes"]).await?;
        let result = format!(
            "`cluster upgrade finalize` with {} upgraded nodes, {}: {}",
            self.upgrade.upgraded.len(),
            output.status,
            one_line(&String::from_utf8_lossy(&output.stderr))
        );
        let expected = if is_refused { EXIT_REFUSED } else { 0 };
        self.record_check(output.status.code() == Some(expected), result);
        Ok(())
    }

    /// Checks that the old binary refuses a node's directory, and then returns the node to the new
    /// binary.
    async fn try_old_binary(&mut self, at: usize) -> anyhow::Result<()> {
        self.stop_gracefully(at).await?;
        let (options, cluster) = (self.options, &mut self.injector.cluster);
        let logged_bytes = cluster.log_output(at).len();
        cluster.use_binary(options.old_binary()?);
        cluster.serve(at)?;
        let deadline = Instant::now() + REFUSAL_TIMEOUT;
        while cluster.is_running(at) && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        let has_exited = !cluster.is_running(at);
        cluster.kill(at).await?;
        let printed = one_line(&cluster.log_output(at)[logged_bytes..]);
        let ended = if has_exited { "exited" } else { "kept running" };
        let result = format!("after finalizing, the old binary {ended} and printed: {printed}");
        self.record_check(has_exited && printed.contains("RELEASE_TOO_OLD"), result);
        self.start_with(at, &options.antiphon).await
    }
}

fn one_line(text: &str) -> String {
    Vec::from_iter(text.lines().map(str::trim)).join(" / ")
}
