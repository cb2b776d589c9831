//! Waits while nodes copy data, and checks the first status that calls the cluster healthy.
//!
//! A wait for a transfer ends when the transfer stops making progress, so a slow machine does not
//! fail it.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use client::api;
use tokio::time::{Instant, sleep};
use workload::admin::POLL_INTERVAL;
use workload::print_event;

use super::{ScenarioRun, group_of};
use crate::initial_data::MIB;

pub(super) const RECEIVED_BYTES: &str = "antiphon_raft_transfer_received_bytes_total";
/// The interval at which a wait measures and prints its progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(15);
/// Bytes beyond this many copies of the tickets for each node are repetitions, and no progress.
const COPIES_MAX: u64 = 4;

impl ScenarioRun<'_> {
    /// Repeats `check` until it succeeds, for as long as the nodes keep receiving data.
    pub(super) async fn wait_while_copying<T>(
        &self,
        check: impl AsyncFn() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let limit = self.data_timeout();
        let mut best_mib = 0;
        let mut advanced_at = Instant::now();
        let mut reported_at = Instant::now();
        loop {
            let obstacle = match check().await {
                Ok(found) => return Ok(found),
                Err(obstacle) => obstacle,
            };
            if reported_at.elapsed() >= REPORT_INTERVAL {
                reported_at = Instant::now();
                let received_mib = self.received_mib().await;
                if received_mib > best_mib {
                    best_mib = received_mib;
                    advanced_at = reported_at;
                }
                let state = format!("{best_mib} MiB received; {obstacle:#}");
                print_event(self.checker.now_us(), &state);
                ensure!(
                    advanced_at.elapsed() < limit,
                    "no progress for {limit:?}: {state}\n{}",
                    self.injector.cluster.logs()
                );
            }
            sleep(2 * POLL_INTERVAL).await;
        }
    }

    /// Returns what the nodes have received. A node that does not respond shows no progress.
    async fn received_mib(&self) -> u64 {
        let mut total = 0;
        for at in self.running_nodes() {
            let bytes = self.metric_of(at, RECEIVED_BYTES).await.unwrap_or(0);
            total += (bytes / MIB as u64).min(COPIES_MAX * u64::from(self.scenario.data_mib));
        }
        total
    }

    pub(super) async fn metric_of(&self, at: usize, name: &str) -> anyhow::Result<u64> {
        self.monitor.total(&self.injector.cluster.nodes[at].admin, name).await
    }

    /// Waits until any node reports that a site can be lost, and checks that claim against the voters'
    /// own metrics. It must not also wait for them to catch up, which would hide a false claim.
    pub(super) async fn await_healthy(&mut self) -> anyhow::Result<()> {
        let status = self.wait_while_copying(async || self.healthy_status().await).await?;
        let cell = group_of(&status, &self.scenario.cell()).context("no cell")?;
        let mut behind = Vec::new();
        for node in &self.injector.cluster.nodes {
            if cell.members.iter().any(|member| member.voter && member.node == node.name)
                && self.monitor.applied(&node.admin).await? < self.purged_index
            {
                behind.push(node.name.clone());
            }
        }
        let result = format!("voters without the data when the status was healthy: {behind:?}");
        self.record_check(behind.is_empty(), result);
        Ok(())
    }

    /// Returns the status of a node that reports a healthy cluster that can lose a site.
    async fn healthy_status(&self) -> anyhow::Result<api::GetStatusResponse> {
        let cluster = &self.injector.cluster;
        let is_redundant = |group: &api::GroupView| group.tolerated_site_failures > 0;
        let mut reason = String::new();
        for at in self.running_nodes() {
            match cluster.status(at).await {
                Ok(status)
                    if cluster.is_healthy(&status) && status.groups.iter().all(is_redundant) =>
                {
                    return Ok(status);
                }
                Ok(status) => reason = status.problems.join("; "),
                Err(error) => reason = format!("{error:#}"),
            }
        }
        anyhow::bail!("no site can be lost yet: {reason}")
    }
}
