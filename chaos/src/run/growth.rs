//! Grows a single node with data to all sites under load, and breaks one link halfway.
//!
//! The bytes that were sent come from the nodes' metrics. The bytes that were needed do not: they are
//! the tickets' texts and the first node's snapshot files, once for each new node.

use anyhow::{Context as _, ensure};
use workload::admin::run_all;

use super::ScenarioRun;
use super::health::RECEIVED_BYTES;
use crate::faults::damage;
use crate::initial_data::MIB;
use crate::scenario::DataFile;

const SENT_BYTES: &str = "antiphon_raft_transfer_sent_bytes_total";
const FAILURES: &str = "antiphon_raft_transfer_failures_total";
/// The index of the node that has the data.
const FIRST: usize = 0;
/// The most copies of the data that the interrupted node may receive. Starting again takes 1.5.
const RESUMED_COPIES_MAX: f64 = 1.4;

impl ScenarioRun<'_> {
    /// Joins the other sites, waits until they have the data, and reports `transfer_ratio`.
    pub(super) async fn grow(&mut self) -> anyhow::Result<()> {
        let copy_bytes = self.copy_bytes()?;
        let nodes = self.scenario.node_count();
        self.injector.cluster.start_others().await?;
        self.record_event("the other sites have joined".to_owned());

        let interrupted = nodes - 1;
        let halfway = self.wait_for_metric(interrupted, RECEIVED_BYTES, copy_bytes / 2).await?;
        self.record_event(format!("link cut after {} of {} MiB", mib(halfway), mib(copy_bytes)));
        ensure!(halfway < copy_bytes, "the transfer ended before its link could be cut");
        self.break_link(interrupted).await?;
        self.record_event("the transfer has failed, and the link is restored".to_owned());
        self.await_healthy().await?;
        self.record_event("the status is healthy".to_owned());

        let received = self.metric_of(interrupted, RECEIVED_BYTES).await?;
        let copies = received as f64 / copy_bytes as f64;
        let result = format!("the interrupted node received {copies:.2} times the data");
        self.record_check(copies <= RESUMED_COPIES_MAX, result);

        let sent = run_all((0..nodes).map(|at| self.metric_of(at, SENT_BYTES))).await?;
        let sent_bytes: u64 = sent.iter().sum();
        let needed_bytes = copy_bytes * (nodes as u64 - 1);
        let ratio = sent_bytes as f64 / needed_bytes as f64;
        self.report.transfer_ratio = Some(ratio);
        let result = format!(
            "{} MiB were sent and {} MiB needed: transfer ratio {ratio:.2}",
            mib(sent_bytes),
            mib(needed_bytes)
        );
        // If less than the tickets was counted, the ratio says nothing about their transfer.
        let ticket_bytes = self.data.as_ref().context("no data was stored")?.ticket_bytes();
        self.record_check(sent_bytes >= ticket_bytes * (nodes as u64 - 1), result);
        Ok(())
    }

    /// Returns the bytes that one new node needs. The size of a table's file would overstate them,
    /// because it includes free pages.
    fn copy_bytes(&self) -> anyhow::Result<u64> {
        let mut bytes = self.data.as_ref().context("no data was stored")?.ticket_bytes();
        for path in damage::files(&self.injector.cluster.nodes[FIRST].data, DataFile::Snapshot) {
            bytes += path.metadata()?.len();
        }
        Ok(bytes)
    }

    /// Cuts the link between the first node and `receiver` until the sender counts a failure. TCP
    /// would hide a shorter cut.
    async fn break_link(&self, receiver: usize) -> anyhow::Result<()> {
        self.network.change_link(FIRST, receiver, |link| link.is_cut = true);
        self.network.change_link(receiver, FIRST, |link| link.is_cut = true);
        let failures = self.metric_of(FIRST, FAILURES).await?;
        self.wait_for_metric(FIRST, FAILURES, failures + 1).await?;
        self.network.restore_links();
        Ok(())
    }

    /// Waits until a node's metric has reached `wanted`, and returns its value.
    async fn wait_for_metric(&self, at: usize, name: &str, wanted: u64) -> anyhow::Result<u64> {
        let node = &self.injector.cluster.nodes[at].name;
        let check = async || -> anyhow::Result<u64> {
            let value = self.metric_of(at, name).await?;
            ensure!(value >= wanted, "{name} of {node} has reached {value} of {wanted}");
            Ok(value)
        };
        self.wait_while_copying(check).await
    }
}

fn mib(bytes: u64) -> u64 {
    bytes / MIB as u64
}
