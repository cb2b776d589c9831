//! Collects the metrics of all node components into one Prometheus page and generates their
//! reference documentation.
//!
//! Values are read at scrape time. The message path never takes a lock or looks up a label to
//! record a metric. Labels have low cardinality and never identify a conversation or a customer.
//! Each component records its own metrics, and `http_admin` serves the page.

mod contact_center;
#[cfg(test)]
mod metrics_test;
mod process;
mod reference;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::archive::ArchiveBacklog;
use cluster::cells::group_view::REACHABLE_MS;
use cluster::cells::quorum_probe::QuorumProbe;
use cluster::cells::{LocalCell, intake_hook};
use cluster::control_state::CONTROL_NAME;
use control_plane::sites;
use platform::telemetry::log::NonBlockingOutput;
use platform::telemetry::metrics::{
    Histogram, MetricDesc, MetricKind, MetricsPage, Registry, register,
};
use platform::telemetry::traces::{self, Telemetry};
use ports::requests::metrics::RpcMetrics;
use ports::{Group, GroupStatus, StateMachine};
use proto_api::v1::SiteState;
use raft::{GroupHandle, IdentityConflict};
use tokio::time::timeout;
use topology::placement::standby_site;
use topology::state::ControlState;
use types::ids::NodeId;

use self::contact_center::CellMetrics;
use crate::status::NodeStatus;

pub use reference::reference_markdown;

/// Timeout for querying free disk space.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

const BUILD_INFO: MetricDesc = MetricDesc {
    name: "antiphon_build_info",
    kind: MetricKind::Gauge,
    help: "Always 1. The labels give the version, cluster, site and node, for joining with other metrics.",
    labels: &["version", "cluster", "site", "node"],
};
const READY: MetricDesc = MetricDesc {
    name: "antiphon_node_ready",
    kind: MetricKind::Gauge,
    help: "1 if the node is ready to serve clients, otherwise 0.",
    labels: &[],
};
const UPTIME_SECONDS: MetricDesc = MetricDesc {
    name: "antiphon_node_uptime_seconds",
    kind: MetricKind::Gauge,
    help: "Time since the node started.",
    labels: &[],
};
const LOG_LINES_DROPPED: MetricDesc = MetricDesc {
    name: "antiphon_log_lines_dropped_total",
    kind: MetricKind::Counter,
    help: "Log lines that were dropped because standard error was closed or not read fast enough.",
    labels: &[],
};
const DELETION_HELD: MetricDesc = MetricDesc {
    name: "antiphon_deletion_held",
    kind: MetricKind::Gauge,
    help: "1 while the node deletes no expired data because the date is in doubt.",
    labels: &[],
};
const STALLS: MetricDesc = MetricDesc {
    name: "antiphon_stalls_total",
    kind: MetricKind::Counter,
    help: "Times that the node's threads for consensus (`raft`) or for clients (`edge`) ran at least \
           250 ms late.",
    labels: &["executor"],
};
const STALL_SECONDS: MetricDesc = MetricDesc {
    name: "antiphon_stall_seconds_total",
    kind: MetricKind::Counter,
    help: "The total duration of those stalls. Each is measured as up to 0.2 s shorter than it was.",
    labels: &["executor"],
};
const CLOCK_OFFSET: MetricDesc = MetricDesc {
    name: "antiphon_clock_offset_seconds",
    kind: MetricKind::Gauge,
    help: "How far the node's wall clock is ahead of the median of its peers, measured every 10 s. \
     Absent while no peer responds.",
    labels: &[],
};
const DISK_FREE: MetricDesc = MetricDesc {
    name: "antiphon_disk_free_bytes",
    kind: MetricKind::Gauge,
    help: "Free disk space available to the node's data directory.",
    labels: &[],
};
const LOG_FAILED: MetricDesc = MetricDesc {
    name: "antiphon_store_log_failed",
    kind: MetricKind::Gauge,
    help: "1 if the write-ahead log has failed permanently and the node no longer acknowledges writes, otherwise 0.",
    labels: &[],
};
const IDENTITY_CONFLICT: MetricDesc = MetricDesc {
    name: "antiphon_peer_identity_conflict",
    kind: MetricKind::Gauge,
    help: "1 while this node refuses a process that has the peer's node ID, otherwise absent. The kind \
     is rolled_back, diverged or duplicate_process.",
    labels: &["peer", "kind"],
};
const PEER_SPLICED: MetricDesc = MetricDesc {
    name: "antiphon_peer_spliced",
    kind: MetricKind::Gauge,
    help: "1 while this node reaches the peer only through a third node, otherwise absent.",
    labels: &["peer", "through"],
};
const SPOOL_MESSAGES: MetricDesc = MetricDesc {
    name: "antiphon_spool_messages",
    kind: MetricKind::Gauge,
    help: "Customer messages that were spooled while the node had no quorum and have not been delivered yet.",
    labels: &[],
};
const PROBLEM: MetricDesc = MetricDesc {
    name: "antiphon_problem",
    kind: MetricKind::Gauge,
    help: "1 while one of the node's background checks reports a problem to the status, otherwise \
     absent. The topics include hung disk, control behind, restart, next backup, purge space and \
     purge progress.",
    labels: &["topic"],
};
const QUOTA_USED: MetricDesc = MetricDesc {
    name: "antiphon_quota_fill_ratio",
    kind: MetricKind::Gauge,
    help: "The share of a quota that is used, which exceeds 1 while a reserve is used. The scope is a \
     Raft group, whose leader reports it, or empty for a quota of the node.",
    labels: &["quota", "scope"],
};
const REGION_MIGRATION_PENDING: MetricDesc = MetricDesc {
    name: "antiphon_region_migration_pending",
    kind: MetricKind::Gauge,
    help: "1 while a region's new conversations still start in another cell and are due to move to the \
     site's own cell, otherwise absent. Reported only by the control group's leader.",
    labels: &["region", "from", "to"],
};
const SITE_STATE: MetricDesc = MetricDesc {
    name: "antiphon_site_state",
    kind: MetricKind::Gauge,
    help: "1 for the declared state of each site: up, degraded, draining or down. Reported only by the \
     control group's leader, while it has a quorum. A node that cannot reach a majority reports \
     its own site as isolated.",
    labels: &["site", "state"],
};
const COPY_BEHIND: MetricDesc = MetricDesc {
    name: "antiphon_copy_behind",
    kind: MetricKind::Gauge,
    help: "1 if the copy at the second of two sites does not answer or does not keep up, otherwise 0. \
     Reported only by the group's leader, and only while there are two sites.",
    labels: &["group", "site"],
};
const REPLICA_HALTED: MetricDesc = MetricDesc {
    name: "antiphon_replica_halted",
    kind: MetricKind::Gauge,
    help: "1 if this replica has stopped applying entries and serving requests, otherwise 0. A halted \
     replica still replicates the log and votes.",
    labels: &["group"],
};
const ARCHIVE_BACKLOG: MetricDesc = MetricDesc {
    name: "antiphon_archive_backlog",
    kind: MetricKind::Gauge,
    help: "Ended conversations that are still in the cell's state, waiting to be archived. At 10,000 \
     the cell refuses new conversations. Reported only by the cell's leader.",
    labels: &["cell"],
};
const ARCHIVE_BACKLOG_BYTES: MetricDesc = MetricDesc {
    name: "antiphon_archive_backlog_bytes",
    kind: MetricKind::Gauge,
    help: "Size of the ended conversations waiting to be archived. At 64 MiB the cell refuses new \
     conversations. Reported only by the cell's leader.",
    labels: &["cell"],
};
const ARCHIVE_BYTES: MetricDesc = MetricDesc {
    name: "antiphon_archive_bytes",
    kind: MetricKind::Gauge,
    help: "Size of the node's archive on disk, including indexes, measured every 10 s.",
    labels: &[],
};
const ARCHIVE_COMPLETE: MetricDesc = MetricDesc {
    name: "antiphon_archive_complete",
    kind: MetricKind::Gauge,
    help: "1 if the node's archive contains every archived conversation within retention and matches \
     the agreed hash. 0 while the node is checking its archive or fetching data from another \
     node.",
    labels: &[],
};

/// Metrics for the archive.
const ARCHIVE: [MetricDesc; 4] =
    [ARCHIVE_BACKLOG, ARCHIVE_BACKLOG_BYTES, ARCHIVE_BYTES, ARCHIVE_COMPLETE];

/// Metrics for the log and the journal.
const STORAGE: [MetricDesc; 4] = [
    storage::metrics::FSYNC_SECONDS,
    storage::metrics::LOG_SEGMENTS,
    storage::metrics::JOURNAL_SEGMENTS,
    storage::metrics::JOURNAL_BYTES,
];

/// Metrics for calls to external services.
const OUTBOUND: [MetricDesc; 3] =
    [traces::SPANS_SENT, traces::SPANS_DROPPED, intake_hook::INTAKE_HOOK_CALLS];

/// Returns every metric, in output order.
pub fn table() -> Vec<MetricDesc> {
    let node = [
        BUILD_INFO,
        READY,
        UPTIME_SECONDS,
        LOG_LINES_DROPPED,
        DELETION_HELD,
        STALLS,
        STALL_SECONDS,
        CLOCK_OFFSET,
        DISK_FREE,
        REGION_MIGRATION_PENDING,
        SITE_STATE,
        COPY_BEHIND,
        LOG_FAILED,
        IDENTITY_CONFLICT,
        PEER_SPLICED,
        SPOOL_MESSAGES,
        PROBLEM,
        QUOTA_USED,
    ];
    let rpc = [
        ports::requests::metrics::REQUESTS,
        ports::requests::metrics::DURATION,
        ports::requests::metrics::RATE_LIMITED,
        ports::requests::metrics::OPEN_STREAMS,
    ];
    let raft = [
        raft::metrics::TERM,
        raft::metrics::HAS_LEADER,
        raft::metrics::IS_LEADER,
        raft::metrics::HAS_QUORUM,
        raft::metrics::COMMIT_INDEX,
        raft::metrics::APPLIED_INDEX,
        raft::metrics::VOTERS,
        raft::metrics::VOTERS_REACHABLE,
        raft::metrics::FOLLOWER_LAG,
        raft::metrics::APPEND_SECONDS,
        raft::metrics::ELECTIONS,
        raft::metrics::QUORUM_READS,
        raft::metrics::TRANSFER_SENT_BYTES,
        raft::metrics::TRANSFER_RECEIVED_BYTES,
        raft::metrics::TRANSFER_FAILURES,
        raft::metrics::FAILOVER_SECONDS,
        REPLICA_HALTED,
    ];
    let actors = [
        cell::actors::metrics::ACTORS,
        cell::actors::metrics::MAILBOX_DEPTH,
        cell::actors::metrics::BUSY_RATIO,
        cell::actors::metrics::ACTOR_FAILURES,
        cell::actors::metrics::BACKLOG,
        cell::actors::metrics::OPENS_SHED,
        cell::actors::metrics::ALARMS,
        cell::handlers::EWT_PREDICTIONS,
    ];
    [
        &node[..],
        &STORAGE,
        &rpc,
        &raft,
        &actors,
        &ARCHIVE,
        contact_center::METRICS,
        &OUTBOUND,
        process::METRICS,
    ]
    .concat()
}

/// Adds the engine's instruments to a node's registry, and returns it.
pub fn registry(
    registry: Registry,
    status: &NodeStatus,
    rpc: &RpcMetrics,
    telemetry: &Telemetry,
) -> Registry {
    rpc.register(&registry);
    telemetry.register(&registry);
    register(&registry, &status.wal.metrics().fsync);
    if let Some(hook) = status.cells.hook() {
        register(&registry, &hook.calls);
    }
    registry
}

/// The sources from which the metrics page is rendered.
pub struct MetricsCollector {
    /// The components whose state is reported.
    pub status: Arc<NodeStatus>,
    /// The instruments that live as long as the node.
    pub registry: Registry,
    /// Reports whether this node can reach a majority.
    pub quorum_probe: QuorumProbe,
    /// The node's data directory.
    pub dir: PathBuf,
    /// The site and node labels of `antiphon_build_info`.
    pub labels: NodeLabels,
    /// The stream that the process logs to, if it can drop lines.
    pub log_output: Option<NonBlockingOutput>,
}

/// The site and node names that identify a node.
pub struct NodeLabels {
    /// The name of this node's site.
    pub site: String,
    /// The name of this node.
    pub node: String,
}

impl MetricsCollector {
    /// Returns the current values of the registry and of the engine's metrics.
    pub async fn collect(&self, is_ready: bool) -> MetricsPage {
        let status = &self.status;
        let mut page = MetricsPage::gather(&self.registry);
        // A registry omits labeled metrics until their first sample.
        page.metric(&ports::requests::metrics::REQUESTS);
        page.metric(&ports::requests::metrics::DURATION);
        page.metric(&ports::requests::metrics::RATE_LIMITED);
        page.metric(&intake_hook::INTAKE_HOOK_CALLS);
        let NodeLabels { site, node } = &self.labels;
        // Only the first node has the cluster's name in its configuration.
        let control = status.control.latest();
        let cluster = control.cluster.as_ref().map_or("", |cluster| cluster.name.as_str());
        page.metric(&BUILD_INFO).sample(&[cluster::control_state::VERSION, cluster, site, node], 1);
        page.single(&READY, u8::from(is_ready));
        page.single(&UPTIME_SECONDS, status.started.elapsed().as_secs());
        let dropped = self.log_output.as_ref().map(NonBlockingOutput::dropped_lines);
        page.single(&LOG_LINES_DROPPED, dropped.unwrap_or(0));
        page.single(&DELETION_HELD, u8::from(!status.env.clock.may_delete()));
        self.write_stalls(&mut page);
        let mut offset = page.metric(&CLOCK_OFFSET);
        if let Some(ms) = status.observations.clock_ahead_ms() {
            offset.sample(&[], ms as f64 / 1_000.0);
        }
        // Omit the sample if the disk does not respond. A missing value is better than a stale one.
        let free = status.env.disk.free_space(&self.dir);
        let mut disk = page.metric(&DISK_FREE);
        if let Ok(Ok(bytes)) = timeout(DISK_TIMEOUT, free).await {
            disk.sample(&[], bytes);
        }
        let is_leader = status.group.leadership().borrow().is_self;
        let pending_migrations = is_leader.then(|| status.control.latest());
        write_region_migration(&mut page, pending_migrations.as_deref());
        let has_quorum = is_leader && status.group.has_quorum();
        let declared = pending_migrations.as_deref().filter(|_| has_quorum);
        let isolated = (!self.quorum_probe.reaches_any_quorum()).then_some(&*self.labels.site);
        write_site_states(&mut page, declared, isolated);
        self.write_storage(&mut page);
        self.write_identity_conflicts(&mut page);
        self.write_splices(&mut page);
        page.single(&ports::requests::metrics::OPEN_STREAMS, (self.status.open_streams)());
        self.write_raft_groups(&mut page);
        self.write_actors(&mut page);
        self.write_archive(&mut page);
        contact_center::write(&mut page, &self.cell_metrics());
        process::write(&mut page, &*status.env.usage);
        page
    }

    fn write_stalls(&self, page: &mut MetricsPage) {
        let stalls = self.status.stalls.totals();
        let mut counts = page.metric(&STALLS);
        for (&executor, totals) in &stalls {
            counts.sample(&[executor], totals.count);
        }
        let mut durations = page.metric(&STALL_SECONDS);
        for (&executor, totals) in &stalls {
            durations.sample(&[executor], totals.duration.as_secs_f64());
        }
    }

    fn write_storage(&self, page: &mut MetricsPage) {
        let wal = &self.status.wal;
        let failed = matches!(&*wal.health().borrow(), storage::WalHealth::Failed { .. });
        page.single(&LOG_FAILED, u8::from(failed));
        page.single(&SPOOL_MESSAGES, self.status.spool.pending_count());
        let mut problems = page.metric(&PROBLEM);
        for topic in self.status.problems.topics() {
            problems.sample(&[&topic], 1);
        }
        let mut used = page.metric(&QUOTA_USED);
        for quota in self.status.problems.quotas() {
            used.sample(&[quota.name, &quota.scope], quota.used_ratio());
        }
        page.single(&storage::metrics::LOG_SEGMENTS, wal.segments());
        let journal = wal.journal().map(storage::Journal::status).unwrap_or_default();
        page.single(&storage::metrics::JOURNAL_SEGMENTS, journal.segments);
        page.single(&storage::metrics::JOURNAL_BYTES, journal.bytes);
    }

    fn write_identity_conflicts(&self, page: &mut MetricsPage) {
        let control = self.status.control.latest();
        let mut samples = page.metric(&IDENTITY_CONFLICT);
        for (peer, conflict) in self.status.guard.peer_conflicts() {
            let kind = match conflict {
                IdentityConflict::RolledBack => "rolled_back",
                IdentityConflict::DuplicateProcess => "duplicate_process",
                IdentityConflict::Diverged => "diverged",
            };
            if let Some(peer) = control.nodes.get(&NodeId(peer)) {
                samples.sample(&[peer.name.as_str(), kind], 1);
            }
        }
    }

    fn write_splices(&self, page: &mut MetricsPage) {
        let control = self.status.control.latest();
        let mut samples = page.metric(&PEER_SPLICED);
        for (peer, third) in self.status.spliced_nodes() {
            let [peer, third] = [peer, third].map(|id| control.node_name(NodeId(id)));
            samples.sample(&[peer.as_str(), third.as_str()], 1);
        }
    }

    fn write_raft_groups(&self, page: &mut MetricsPage) {
        let mut groups = vec![ReplicaMetrics::capture(CONTROL_NAME, &self.status.group)];
        let cells = self.status.cells.all();
        groups.extend(cells.iter().map(|cell| ReplicaMetrics::capture(&cell.name, &cell.group)));
        let each = |page: &mut MetricsPage,
                    series: &MetricDesc,
                    number: fn(&ReplicaMetrics) -> Option<u64>| {
            let mut samples = page.metric(series);
            for group in &groups {
                if let Some(number) = number(group) {
                    samples.sample(&[&group.name], number);
                }
            }
        };
        each(page, &raft::metrics::TERM, |group| Some(group.status.term));
        each(page, &raft::metrics::HAS_LEADER, |group| Some(group.status.leader.is_some().into()));
        each(page, &raft::metrics::IS_LEADER, |group| Some(group.is_leader.into()));
        each(page, &raft::metrics::HAS_QUORUM, |group| {
            Some((group.is_leader && group.status.quorum_ok).into())
        });
        each(page, &raft::metrics::COMMIT_INDEX, |group| Some(group.status.committed));
        each(page, &raft::metrics::APPLIED_INDEX, |group| Some(group.status.applied));
        each(page, &raft::metrics::VOTERS, |group| {
            group.is_leader.then_some(group.status.voters.len() as u64)
        });
        each(page, &raft::metrics::VOTERS_REACHABLE, |group| {
            group.is_leader.then(|| group.reachable_voters())
        });
        self.write_follower_lag(page, &groups);
        self.write_copies(page, &groups);
        let mut append = page.metric(&raft::metrics::APPEND_SECONDS);
        for group in &groups {
            append.histogram(&[&group.name], &group.append);
        }
        each(page, &raft::metrics::ELECTIONS, |group| Some(group.elections));
        each(page, &raft::metrics::QUORUM_READS, |group| Some(group.quorum_reads));
        each(page, &raft::metrics::TRANSFER_SENT_BYTES, |group| Some(group.transfer_sent_bytes));
        each(page, &raft::metrics::TRANSFER_RECEIVED_BYTES, |group| {
            Some(group.transfer_received_bytes)
        });
        each(page, &raft::metrics::TRANSFER_FAILURES, |group| Some(group.transfer_failures));
        let mut failover = page.metric(&raft::metrics::FAILOVER_SECONDS);
        for group in groups.iter().filter(|group| group.failover.get_sample_count() > 0) {
            failover.histogram(&[&group.name], &group.failover);
        }
        each(page, &REPLICA_HALTED, |group| Some(group.halted.into()));
    }

    fn write_follower_lag(&self, page: &mut MetricsPage, groups: &[ReplicaMetrics]) {
        let control = self.status.control.latest();
        let name = |node: u64| match control.nodes.get(&NodeId(node)) {
            Some(node) => node.name.to_string(),
            None => format!("node {node}"),
        };
        let mut lags = page.metric(&raft::metrics::FOLLOWER_LAG);
        for group in groups.iter().filter(|group| group.is_leader) {
            for follower in &group.status.followers {
                let lag = group.status.last_log.saturating_sub(follower.matched);
                lags.sample(&[&group.name, &name(follower.node)], lag);
            }
        }
    }

    fn write_copies(&self, page: &mut MetricsPage, groups: &[ReplicaMetrics]) {
        let mut behind = page.metric(&COPY_BEHIND);
        let Some((site, holder)) = standby_site(&self.status.control.latest()) else {
            return;
        };
        for group in groups.iter().filter(|group| group.is_leader) {
            if let Some(copy) = group.status.followers.iter().find(|one| one.node == holder.0) {
                behind.sample(&[&group.name, site.as_str()], u8::from(!group.is_following(copy)));
            }
        }
    }

    fn write_actors(&self, page: &mut MetricsPage) {
        let cells = self.status.cells.all();
        let mut actors = page.metric(&cell::actors::metrics::ACTORS);
        for cell in &cells {
            actors.sample(&[&cell.name], cell.view.actor_count());
        }
        let waiting: Vec<_> = cells.iter().map(|cell| cell.view.mailbox_stats()).collect();
        let mut depth = page.metric(&cell::actors::metrics::MAILBOX_DEPTH);
        for (cell, waiting) in cells.iter().zip(&waiting) {
            depth.sample(&[&cell.name, "sum"], waiting.sum);
            depth.sample(&[&cell.name, "max"], waiting.max);
        }
        let mut busy = page.metric(&cell::actors::metrics::BUSY_RATIO);
        for (cell, waiting) in cells.iter().zip(&waiting) {
            busy.sample(&[&cell.name], waiting.busy_ratio());
        }
        let mut failures = page.metric(&cell::actors::metrics::ACTOR_FAILURES);
        for cell in &cells {
            failures.sample(&[&cell.name], cell.view.actor_failures());
        }
        let mut backlog = page.metric(&cell::actors::metrics::BACKLOG);
        for cell in &cells {
            backlog.sample(&[&cell.name], cell.view.backlog() as u64);
        }
        let mut shed = page.metric(&cell::actors::metrics::OPENS_SHED);
        for cell in &cells {
            shed.sample(&[&cell.name], cell.view.opens_shed());
        }
        let mut alarms = page.metric(&cell::actors::metrics::ALARMS);
        for cell in &cells {
            for (kind, count) in cell.view.alarm_counts() {
                alarms.sample(&[&cell.name, kind], count);
            }
        }
        let mut predictions = page.metric(&cell::handlers::EWT_PREDICTIONS);
        for cell in &cells {
            let counts = cell.realtime_stats.ewt_accuracy();
            predictions.sample(&[&cell.name, "true"], counts.within_p80.get());
            predictions.sample(&[&cell.name, "false"], counts.beyond_p80.get());
        }
    }

    fn write_archive(&self, page: &mut MetricsPage) {
        let cells = self.status.cells.all();
        let led = |cell: &&Arc<LocalCell>| cell.group.leadership().borrow().is_self;
        let waiting: Vec<(&str, ArchiveBacklog)> = cells
            .iter()
            .filter(led)
            .map(|cell| (cell.name.as_str(), cell.archive.backlog()))
            .collect();
        let mut counts = page.metric(&ARCHIVE_BACKLOG);
        for (cell, waiting) in &waiting {
            counts.sample(&[cell], waiting.count);
        }
        let mut bytes = page.metric(&ARCHIVE_BACKLOG_BYTES);
        for (cell, waiting) in &waiting {
            bytes.sample(&[cell], waiting.bytes);
        }
        let view = self.status.cells.archive_view().unwrap_or_default();
        page.single(&ARCHIVE_BYTES, view.bytes);
        page.single(&ARCHIVE_COMPLETE, u8::from(view.complete));
    }

    /// Returns the contact center metrics of the cells that this node leads.
    fn cell_metrics(&self) -> Vec<CellMetrics> {
        let cells = self.status.cells.all();
        let led = cells.iter().filter(|cell| cell.group.leadership().borrow().is_self);
        let control = self.status.control.latest();
        led.map(|cell| CellMetrics::read(&cell.name, &cell.view, |id| control.cell_name(id)))
            .map(|cell| {
                cell.without_sites(|site| crate::status::cluster::is_retired(&control, site))
            })
            .collect()
    }
}

/// Writes the metric for a pending move of one site's customers to another cell, if there is one.
/// The control state `led` is `Some` only on the control group's leader.
fn write_region_migration(page: &mut MetricsPage, led: Option<&ControlState>) {
    let mut regions = page.metric(&REGION_MIGRATION_PENDING);
    let Some(control) = led else { return };
    if let Some((region, from, to)) = control.region_to_move() {
        let (from, to) = (control.cell_name(from), control.cell_name(to));
        regions.sample(&[region.as_str(), &from, &to], 1);
    }
}

/// Writes the state of each site. `declared` is the control state if this node leads the control
/// group with a quorum. `isolated` is this node's site if it cannot reach a majority.
fn write_site_states(
    page: &mut MetricsPage,
    declared: Option<&ControlState>,
    isolated: Option<&str>,
) {
    let mut states = page.metric(&SITE_STATE);
    if let Some(site) = isolated {
        states.sample(&[site, "isolated"], 1);
        return;
    }
    let mut sites = Vec::new();
    if let Some(control) = declared {
        sites::add_site_health(control, None, &mut sites);
    }
    for view in sites {
        let state = match view.state() {
            SiteState::Up => "up",
            SiteState::Degraded => "degraded",
            SiteState::Draining => "draining",
            SiteState::Down => "down",
            SiteState::Isolated | SiteState::Unspecified => continue,
        };
        states.sample(&[&view.site, state], 1);
    }
}

/// A snapshot of the metrics of one Raft replica.
struct ReplicaMetrics {
    name: String,
    status: GroupStatus,
    is_leader: bool,
    halted: bool,
    append: Histogram,
    elections: u64,
    quorum_reads: u64,
    transfer_sent_bytes: u64,
    transfer_received_bytes: u64,
    transfer_failures: u64,
    failover: Histogram,
}

impl ReplicaMetrics {
    fn capture<M: StateMachine>(name: &str, group: &GroupHandle<M>) -> Self {
        Self {
            name: name.to_owned(),
            status: group.status(),
            is_leader: group.leadership().borrow().is_self,
            halted: group.halted().borrow().is_some(),
            append: group.replica_metrics().append.clone(),
            elections: group.replica_metrics().elections.get(),
            quorum_reads: group.replica_metrics().quorum_reads.get(),
            transfer_sent_bytes: group.replica_metrics().transfer_sent_bytes.get(),
            transfer_received_bytes: group.replica_metrics().transfer_received_bytes.get(),
            transfer_failures: group.replica_metrics().transfer_failures.get(),
            failover: group.replica_metrics().failover.clone(),
        }
    }

    /// Returns the number of voters that responded recently and keep up, including the leader.
    fn reachable_voters(&self) -> u64 {
        let answered = self.status.followers.iter().filter(|follower| {
            self.status.voters.contains(&follower.node) && self.is_following(follower)
        });
        1 + answered.count() as u64
    }

    fn is_following(&self, follower: &ports::FollowerStatus) -> bool {
        self.status.is_keeping_up(follower)
            && follower.last_ack_ms.is_some_and(|ms| ms <= REACHABLE_MS)
    }
}
