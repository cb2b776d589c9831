//! Starts and completes the cluster's purges, and reports their status.
//!
//! The control group's leader starts a purge when it is due, and completes it when every member has
//! reported it. A node that is down therefore holds up the completion, but not the other nodes.

use std::time::Duration;

use kit::recovery::erasures::ERASURE_JOB;
use kit::redaction::REDACTION_JOB;
use kit::{Entity as _, Order, Purges, Retention, Scan, Stored, Transaction};
use platform::telemetry::metrics::{MetricDesc, MetricKind, Registry, register};
use ports::requests::CONTROL_GROUP;
use ports::requests::errors::{RefusalExt as _, refusal};
use prometheus::IntGauge;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use records::Query;
use tokio::time::{sleep, timeout};

use crate::retention::model::{self, Report};
use crate::retention::{Service, v1};

/// How long a task sleeps while the control group's records do not change.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The shortest time between two rounds of a task.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// The topic of the problem of an overdue purge.
const TOPIC: &str = "purge";
/// The retry hint while an erasure is running, in milliseconds.
const ERASURE_RETRY_MS: u64 = 500;

const OVERDUE: MetricDesc = MetricDesc {
    name: "antiphon_purge_overdue",
    kind: MetricKind::Gauge,
    help: "1 if an erased customer's bytes may still be on a disk after the deadline.",
    labels: &[],
};

/// The metrics that the service adds to the node's registry.
pub const METRICS: &[MetricDesc] = &[OVERDUE];

pub(crate) fn spawn(service: Service, metrics: &Registry) {
    let overdue = IntGauge::new(OVERDUE.name, OVERDUE.help).expect("the metric's name is valid");
    register(metrics, &overdue);
    let context = service.context.clone();
    let scheduling = async move {
        loop {
            let revision = service.context.store.local_control().0.revision();
            if let Err(refused) = service.schedule(&overdue).await {
                tracing::debug!(reason = refused.message, "cannot advance the purge");
            }
            service.wait_for_change(revision).await;
        }
    };
    let task = context.stop.clone().run_until_cancelled_owned(scheduling);
    context.env.edge.spawn("purge schedule", task).detach();
}

impl Service {
    /// Waits until the control group's records are newer than `revision`, or for a few seconds.
    pub(crate) async fn wait_for_change(&self, revision: u64) {
        sleep(ROUND_INTERVAL).await;
        let Some(control) = self.context.store.replica(CONTROL_GROUP) else {
            return;
        };
        let mut revisions = control.revisions();
        if control.records().revision() == revision {
            timeout(IDLE_INTERVAL, platform::changed(&mut revisions)).await.ok();
        }
    }

    async fn schedule(&self, overdue: &IntGauge) -> Result<(), Refusal> {
        let store = &self.context.store;
        let control = store.local_control();
        let Some(read) = control.get::<Purges>(Purges::ID)? else {
            return Ok(());
        };
        let retention = Retention::from_replica(&control.0);
        let reports = control.all::<Report>()?;
        let status = self.status_of(&read.value, &retention, &reports);
        overdue.set(i64::from(status.is_overdue));
        let is_leader = store.replica(CONTROL_GROUP).is_some_and(|replica| replica.is_leader());
        let problem = (is_leader && status.is_overdue).then(|| overdue_problem(&status));
        self.context.problems.set(TOPIC, problem);

        let mut purges = read.value.clone();
        let slowest = status.nodes.iter().map(|node| node.completed).min();
        model::complete(&mut purges, slowest.unwrap_or_default());
        if model::should_start(&purges, &retention, self.context.now_ms()) {
            model::start(&mut purges);
        }
        if !is_leader || purges == read.value {
            return Ok(());
        }
        let mut writes = Transaction::default();
        writes.update(&read, &purges).use_reserve();
        for report in &reports {
            if !status.nodes.iter().any(|member| member.node == report.value.node) {
                writes.delete::<Report>(&report.value.node);
            }
        }
        store.commit(CONTROL_GROUP, writes).await.map(drop)
    }

    /// Refuses while a cell has an unfinished erasure or redaction. The purge would miss its data, but
    /// the caller would take that data for gone. Scheduled purges do not wait, so deadlines still hold.
    async fn require_no_erasure(&self) -> Result<(), Refusal> {
        let erasure = self.require_none(ERASURE_JOB, "a customer is still being erased");
        let redaction = self.require_none(REDACTION_JOB, "a message is still being redacted");
        let (erasure, redaction) = tokio::join!(erasure, redaction);
        erasure.and(redaction)
    }

    async fn require_none(&self, kind: &str, problem: &str) -> Result<(), Refusal> {
        let store = &self.context.store;
        let query = Query::Scan(Scan { limit: 1, ..Scan::prefix(kind, Order::Id, "") });
        let answers = store.ask_cells(|cell| store.query(cell, query.clone(), None)).await;
        // A cell that is down must not keep the others from purging, so a local replica answers for it.
        let silent = store.cells().into_iter().filter(|cell| !answers.cells.contains(cell));
        let mut replicas = silent.filter_map(|cell| store.replica(cell));
        if answers.found.iter().any(|jobs| !jobs.records.is_empty())
            || replicas.any(|replica| replica.records().usage_of(kind).records > 0)
        {
            let message = format!("{problem}; retry when that has finished");
            return Err(refusal(ErrorReason::Conflict, message).retry(ERASURE_RETRY_MS));
        }
        Ok(())
    }

    pub(crate) async fn start_purge(
        &self,
        request: &v1::StartPurgeRequest,
        call: &ForwardCall,
    ) -> Result<v1::StartPurgeResponse, Refusal> {
        let store = &self.context.store;
        let rule = || async {
            self.require_no_erasure().await?;
            let read = store.get::<Purges>(CONTROL_GROUP, Purges::ID).await?;
            let mut purges = Stored::or_defaults(read.clone()).value;
            model::start(&mut purges);
            let mut writes = Transaction::default();
            writes.create_or_update(read.as_ref(), &purges).use_reserve();
            Ok((writes, v1::StartPurgeResponse { purge: purges.started }))
        };
        store.write(call, CONTROL_GROUP, &request.request_id, rule).await
    }

    pub(crate) async fn status(&self) -> Result<v1::GetPurgeStatusResponse, Refusal> {
        let store = &self.context.store;
        let purges = store.settings::<Purges>(Purges::ID).await?.value;
        let retention = store.settings::<Retention>(Retention::ID).await?.value;
        let mut reports = Vec::new();
        let mut pages = store.pages(CONTROL_GROUP, Scan::prefix(Report::KIND, Order::Id, ""));
        while let Some(page) = pages.next_page::<Report>().await? {
            reports.extend(page);
        }
        Ok(self.status_of(&purges, &retention, &reports))
    }

    fn status_of(
        &self,
        purges: &Purges,
        retention: &Retention,
        reports: &[Stored<Report>],
    ) -> v1::GetPurgeStatusResponse {
        let mut nodes = Vec::new();
        for node in self.context.cluster.nodes() {
            let report = reports.iter().find(|report| report.value.node == node.name);
            let report = report.map(|report| report.value.clone()).unwrap_or_default();
            let completed = if purges.completed < purges.started {
                report.completed_with(purges, &self.storage.cells_of(&node.name))
            } else {
                purges.completed
            };
            nodes.push(v1::NodePurgeStatus {
                completed,
                is_reachable: node.is_reachable,
                waiting_for: report.waiting_for,
                lacks_space: report.lacks_space,
                node: node.name,
            });
        }
        let due_wall_ms = model::due_wall_ms(purges, retention);
        v1::GetPurgeStatusResponse {
            started: purges.started,
            completed: purges.completed,
            due_wall_ms: due_wall_ms.unwrap_or_default(),
            is_overdue: due_wall_ms.is_some_and(|due_ms| self.context.now_ms() > due_ms),
            nodes,
        }
    }
}

fn overdue_problem(status: &v1::GetPurgeStatusResponse) -> String {
    let behind = status.nodes.iter().filter(|node| node.completed < status.started);
    let names = Vec::from_iter(behind.map(|node| node.node.as_str()));
    let disks = if names.is_empty() { "all nodes".to_owned() } else { names.join(", ") };
    format!(
        "the purge of erased customers is overdue, and their bytes may still be on {disks}; run \
         `antiphon retention purge` to see why"
    )
}
