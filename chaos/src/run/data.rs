//! Stores a scenario's initial data before the load, and checks it after the faults.
//!
//! Storing ends with a purge, which empties the logs. A replica that is new or far behind can then get
//! the data only through a transfer, as in a cluster that has run for months.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use client::{Client, Options, api};
use testkit::cluster::START_TIMEOUT;
use tokio::time::Instant;
use workload::admin::{Admin, PATIENCE, settle_within};

use super::{CONVERGE_TIMEOUT, ScenarioRun};
use crate::initial_data::InitialData;

/// The time allowed for each MiB of tickets to be stored, copied or read. It suffices for a debug
/// build on a busy machine.
const TIME_PER_MIB: Duration = Duration::from_secs(3);
/// The tickets in one import, which has its own time limit. They take about 64 MiB.
const TICKETS_PER_IMPORT: usize = 75;

impl ScenarioRun<'_> {
    /// Returns the time allowed for a step that handles all of the initial data.
    pub(super) fn data_timeout(&self) -> Duration {
        2 * CONVERGE_TIMEOUT + TIME_PER_MIB * self.scenario.data_mib
    }

    /// Returns the indexes of the nodes that have a process.
    pub(super) fn running_nodes(&self) -> Vec<usize> {
        let mut nodes = self.injector.alive();
        nodes.retain(|at| self.injector.cluster.pid(*at).is_some());
        nodes
    }

    /// Returns a connection to the running nodes.
    pub(super) async fn running_admin(&self) -> anyhow::Result<Admin> {
        let cluster = &self.injector.cluster;
        let nodes = self.running_nodes().into_iter().map(|at| cluster.nodes[at].api.clone());
        let admin = Admin::new(self.network.observer.env(), cluster).await?;
        Ok(Admin { nodes: nodes.collect(), ..admin })
    }

    /// Returns a client for large calls. It uses the cell's leader, so few of them are forwarded.
    async fn bulk_client(&self) -> anyhow::Result<Client> {
        let cluster = &self.injector.cluster;
        let leader = cluster.leader_of(Some(&self.scenario.cell()), START_TIMEOUT).await?;
        let options = Options {
            call_budget: PATIENCE,
            attempt_timeout: PATIENCE / 3,
            learn_endpoints: false,
            ..Options::default()
        };
        let addresses = [cluster.nodes[leader].api.clone()];
        let client = Client::connect_with(addresses, options, self.network.observer.client_deps())?;
        Ok(client.with_token(&cluster.token)?)
    }

    /// Stores the initial data, if the scenario has any. `dir` takes a temporary file.
    pub(super) async fn store_initial_data(&mut self, dir: &Path) -> anyhow::Result<()> {
        if self.scenario.data_mib == 0 {
            return Ok(());
        }
        self.network.clear_impairments();
        let admin = self.running_admin().await?;
        let mut data = InitialData::new(self.scenario.data_mib as usize, &admin.env.random);

        self.import_tickets(&data, &dir.join("tickets.jsonl")).await?;
        data.find_tickets(&admin).await?;

        let client = self.bulk_client().await?;
        let stored = data.store_chats(&client, &admin, &self.scenario.sites[0]).await;
        stored.context("cannot store the chats")?;
        self.wait_for_archives(&data).await?;
        self.record_event(format!("stored {}", data.summary()));
        self.erase_and_purge().await?;
        self.record_event("the logs no longer hold the data".to_owned());
        self.network.restore_links();
        self.data = Some(data);
        Ok(())
    }

    async fn import_tickets(&mut self, data: &InitialData, export: &Path) -> anyhow::Result<()> {
        let count = data.ticket_count;
        for first in (0..count).step_by(TICKETS_PER_IMPORT) {
            let end = count.min(first + TICKETS_PER_IMPORT);
            data.write_export(export, &self.scenario.sites, first..end)?;
            self.require_command(&["import", "antiphon", &export.to_string_lossy()]).await?;
            self.record_event(format!("{end} of {count} tickets imported"));
        }
        Ok(std::fs::remove_file(export)?)
    }

    /// Waits until the archive of each of the cell's members has the archived chats.
    async fn wait_for_archives(&self, data: &InitialData) -> anyhow::Result<()> {
        let client = self.bulk_client().await?;
        let is_filled = |archive: &api::ArchiveView| {
            archive.complete && archive.conversations >= data.archived_chats() as u64
        };
        let lacking = async || {
            let status = client.operator().get_status(api::GetStatusRequest {}).await?;
            let cell = super::group_of(&status, &self.scenario.cell()).context("no cell")?;
            let mut names = Vec::from_iter(cell.members.iter().map(|member| member.node.clone()));
            for node in &status.nodes {
                if node.archive.as_ref().is_some_and(is_filled) {
                    names.retain(|name| *name != node.node);
                }
            }
            Ok(names)
        };
        let names = settle_within(self.data_timeout(), lacking, Vec::is_empty).await?;
        ensure!(names.is_empty(), "the archives of {names:?} lack chats");
        Ok(())
    }

    /// Waits until every node has its data, and reports that the cluster is healthy.
    pub(super) async fn require_healthy(&mut self) -> anyhow::Result<()> {
        let limit = self.data_timeout();
        let until = Instant::now() + limit;
        let has_recovered =
            self.wait_healthy(until).await.is_some() && self.wait_caught_up(until).await.is_some();
        let cluster = &self.injector.cluster;
        ensure!(has_recovered, "not every node has caught up after {limit:?}\n{}", cluster.logs());
        Ok(())
    }

    /// Reads the initial data if the faults have left a node down, whose return could hide a loss.
    pub(super) async fn check_data_of_survivors(&mut self) {
        if self.data.is_some() && self.running_nodes().len() < self.injector.cluster.nodes.len() {
            self.network.clear_impairments();
            if let Err(error) = self.count_losses("while a node was down").await {
                self.record_check(false, format!("{error:#}"));
            }
        }
    }

    /// Checks that the cluster has all of the initial data, and that every node has its copy.
    pub(super) async fn check_initial_data(&mut self) {
        if self.data.is_none() {
            return;
        }
        let copies = self.wait_for_copies().await;
        let counted = self.count_losses("at the end").await;
        for error in [copies, counted].into_iter().filter_map(Result::err) {
            self.record_check(false, format!("{error:#}"));
        }
    }

    async fn wait_for_copies(&mut self) -> anyhow::Result<()> {
        self.require_healthy().await?;
        self.wait_for_purges().await?;
        self.wait_for_archives(self.data.as_ref().context("no data was stored")?).await
    }

    async fn count_losses(&mut self, when: &str) -> anyhow::Result<()> {
        let data = self.data.as_ref().context("no data was stored")?;
        let client = self.bulk_client().await?;
        let admin = self.running_admin().await?;
        let losses = data.read_back(&client, &admin, 2 * PATIENCE).await;
        self.report.records_lost = self.report.records_lost.max(Some(losses.records.len()));
        self.report.files_lost = self.report.files_lost.max(Some(losses.files.len()));
        let result = format!(
            "{} were read {when}: {} records and {} files lost",
            data.summary(),
            losses.records.len(),
            losses.files.len()
        );
        self.record_event(format!("the initial data was read {when}"));
        match losses.records.first().or(losses.files.first()) {
            Some(first) => self.record_check(false, format!("{result}; {first}")),
            None => self.record_check(true, result),
        }
        Ok(())
    }
}
