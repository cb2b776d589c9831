//! Collects the metrics of all node components into one Prometheus page and generates their
//! reference documentation.
//!
//! Values are read at scrape time. The message path never takes a lock or looks up a label to
//! record a metric. Labels have low cardinality and never identify a conversation or a customer.
//! Each component records its own metrics, and `http_admin` serves the page.

mod floor;
mod manual;
mod page;
mod process;

#[cfg(test)]
mod deploy_test;
#[cfg(test)]
mod metrics_test;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::metrics::RpcMetrics;
use domain::control::state::ControlParts;
use domain::ids::NodeId;
use pb::api::v1::SiteState;
use ports::{Group, GroupStatus, Machine};
use raft::GroupHandle;
use runtime::measure::{Kind, Series};
use tokio::time::timeout;

use self::floor::Floor;
use self::page::Page;
use crate::archive::Waiting;
use crate::cells::LocalCell;
use crate::control::{CONTROL_NAME, sites};
use crate::intake_hook::{self, CalledHook};
use crate::ready::Touch;
use crate::status::{Account, REACHABLE_MS};
use crate::telemetry::{self, Telemetry};

pub use manual::manual;

/// Timeout for querying free disk space.
const DISK_WAIT: Duration = Duration::from_secs(1);

const BUILD_INFO: Series = Series {
    name: "antiphon_build_info",
    kind: Kind::Gauge,
    help: "Always 1. The labels give the version, cluster, site and node, for joining with other metrics.",
    labels: &["version", "cluster", "site", "node"],
};
const READY: Series = Series {
    name: "antiphon_node_ready",
    kind: Kind::Gauge,
    help: "1 if the node is ready to serve clients, otherwise 0.",
    labels: &[],
};
const UP_SECONDS: Series = Series {
    name: "antiphon_node_uptime_seconds",
    kind: Kind::Gauge,
    help: "Time since the node started.",
    labels: &[],
};
const CLOCK_OFFSET: Series = Series {
    name: "antiphon_clock_offset_seconds",
    kind: Kind::Gauge,
    help: "How far the node's wall clock is ahead of the median of its peers, measured every 10 s. \
     Absent while no peer responds.",
    labels: &[],
};
const DISK_FREE: Series = Series {
    name: "antiphon_disk_free_bytes",
    kind: Kind::Gauge,
    help: "Free disk space available to the node's data directory.",
    labels: &[],
};
const LOG_FAILED: Series = Series {
    name: "antiphon_store_log_failed",
    kind: Kind::Gauge,
    help: "1 if the write-ahead log has failed permanently and the node no longer acknowledges writes, otherwise 0.",
    labels: &[],
};
const SPOOL_MESSAGES: Series = Series {
    name: "antiphon_spool_messages",
    kind: Kind::Gauge,
    help: "Customer messages that were spooled while the node had no quorum and have not been delivered yet.",
    labels: &[],
};
const REGION_TO_MOVE: Series = Series {
    name: "antiphon_region_migration_pending",
    kind: Kind::Gauge,
    help: "1 while a region's new conversations still start in another cell and are due to move to the \
     site's own cell, otherwise absent. Reported only by the control group's leader.",
    labels: &["region", "from", "to"],
};
const SITE_STATE: Series = Series {
    name: "antiphon_site_state",
    kind: Kind::Gauge,
    help: "1 for the declared state of each site: up, degraded, draining or down. Reported only by the \
     control group's leader, while it has a quorum. A node that cannot reach a majority reports \
     its own site as isolated.",
    labels: &["site", "state"],
};
const REPLICA_HALTED: Series = Series {
    name: "antiphon_replica_halted",
    kind: Kind::Gauge,
    help: "1 if this replica has stopped applying entries and serving requests, otherwise 0. A halted \
     replica still replicates the log and votes.",
    labels: &["group"],
};
const ARCHIVE_WAITING: Series = Series {
    name: "antiphon_archive_backlog",
    kind: Kind::Gauge,
    help: "Ended conversations that are still in the cell's state, waiting to be archived. At 10,000 \
     the cell refuses new conversations. Reported only by the cell's leader.",
    labels: &["cell"],
};
const ARCHIVE_WAITING_BYTES: Series = Series {
    name: "antiphon_archive_backlog_bytes",
    kind: Kind::Gauge,
    help: "Size of the ended conversations waiting to be archived. At 64 MiB the cell refuses new \
     conversations. Reported only by the cell's leader.",
    labels: &["cell"],
};
const ARCHIVE_BYTES: Series = Series {
    name: "antiphon_archive_bytes",
    kind: Kind::Gauge,
    help: "Size of the node's archive on disk, including indexes, measured every 10 s.",
    labels: &[],
};
const ARCHIVE_COMPLETE: Series = Series {
    name: "antiphon_archive_complete",
    kind: Kind::Gauge,
    help: "1 if the node's archive contains every archived conversation within retention and matches \
     the agreed hash. 0 while the node is checking its archive or fetching data from another \
     node.",
    labels: &[],
};

/// Metrics for calls to external services.
const OUTSIDE: [Series; 3] = [
    telemetry::SPANS_SENT,
    telemetry::SPANS_DROPPED,
    intake_hook::ANSWERS,
];

/// Returns every metric, in output order.
fn table() -> Vec<Series> {
    let node = [
        BUILD_INFO,
        READY,
        UP_SECONDS,
        CLOCK_OFFSET,
        DISK_FREE,
        REGION_TO_MOVE,
        SITE_STATE,
        LOG_FAILED,
        SPOOL_MESSAGES,
    ];
    let store = [
        store::metrics::FSYNC_SECONDS,
        store::metrics::LOG_SEGMENTS,
        store::metrics::JOURNAL_SEGMENTS,
        store::metrics::JOURNAL_BYTES,
    ];
    let rpc = [
        api::metrics::REQUESTS,
        api::metrics::DURATION,
        api::metrics::OPEN_STREAMS,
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
        raft::metrics::FAILOVER_SECONDS,
        REPLICA_HALTED,
    ];
    let actors = [
        conversation::metrics::ACTORS,
        conversation::metrics::MAILBOX_DEPTH,
        conversation::metrics::BUSY_RATIO,
        conversation::metrics::ACTOR_FAILURES,
        conversation::metrics::ALARMS,
        api::WAIT_QUOTES,
    ];
    let archive = [
        ARCHIVE_WAITING,
        ARCHIVE_WAITING_BYTES,
        ARCHIVE_BYTES,
        ARCHIVE_COMPLETE,
    ];
    let mut table = Vec::new();
    for part in [
        &node[..],
        &store,
        &rpc,
        &raft,
        &actors,
        &archive,
        floor::SERIES,
        &OUTSIDE,
        process::SERIES,
    ] {
        table.extend_from_slice(part);
    }
    table
}

/// The sources from which the metrics page is rendered.
pub(crate) struct Metrics {
    pub(crate) account: Arc<Account>,
    pub(crate) rpc: Arc<RpcMetrics>,
    pub(crate) telemetry: Telemetry,
    /// Reports whether this node can reach a majority.
    pub(crate) touch: Touch,
    pub(crate) dir: PathBuf,
    /// The label values for `antiphon_build_info`.
    pub(crate) place: Placed,
}

/// The cluster, site and node names that identify a node.
pub(crate) struct Placed {
    pub(crate) cluster: String,
    pub(crate) site: String,
    pub(crate) node: String,
}

impl Metrics {
    /// Renders all metrics with their current values.
    pub(crate) async fn page(&self, is_ready: bool) -> String {
        let account = &self.account;
        let mut page = Page::default();
        let Placed {
            cluster,
            site,
            node,
        } = &self.place;
        page.series(&BUILD_INFO)
            .sample(&[crate::VERSION, cluster, site, node], 1);
        page.one(&READY, u8::from(is_ready));
        page.one(&UP_SECONDS, account.started.elapsed().as_secs());
        let mut offset = page.series(&CLOCK_OFFSET);
        if let Some(ms) = account.notes.clock_ahead_ms() {
            offset.sample(&[], ms as f64 / 1_000.0);
        }
        // Omit the sample if the disk does not respond. A missing value is better than a stale one.
        let free = account.env.disk.free_space(&self.dir);
        let mut disk = page.series(&DISK_FREE);
        if let Ok(Ok(bytes)) = timeout(DISK_WAIT, free).await {
            disk.sample(&[], bytes);
        }
        let leads = account.group.leadership().borrow().is_self;
        let to_move = leads.then(|| account.control.latest());
        region_to_move(&mut page, to_move.as_deref());
        let confirms = leads && account.group.has_quorum();
        let declared = to_move.as_deref().filter(|_| confirms);
        let isolated = (!self.touch.is_there()).then_some(&*self.place.site);
        site_states(&mut page, declared, isolated);
        self.store(&mut page);
        self.calls(&mut page);
        self.groups(&mut page);
        self.actors(&mut page);
        self.archives(&mut page);
        floor::write(&mut page, &self.floors());
        let (sent, dropped) = self.telemetry.counts();
        page.one(&telemetry::SPANS_SENT, sent);
        page.one(&telemetry::SPANS_DROPPED, dropped);
        let mut answers = page.series(&intake_hook::ANSWERS);
        let counts = account.cells.hook().map(CalledHook::counts);
        for (outcome, count) in counts.into_iter().flatten() {
            answers.sample(&[outcome], count);
        }
        process::write(&mut page, &*account.env.usage);
        page.into_text()
    }

    fn store(&self, page: &mut Page) {
        let wal = &self.account.wal;
        let failed = matches!(&*wal.health().borrow(), store::Health::Failed { .. });
        page.one(&LOG_FAILED, u8::from(failed));
        page.one(&SPOOL_MESSAGES, self.account.spool.waiting());
        page.series(&store::metrics::FSYNC_SECONDS)
            .histogram(&[], &wal.metrics().fsync.read());
        page.one(&store::metrics::LOG_SEGMENTS, wal.segments());
        let journal = wal
            .journal()
            .map(store::Journal::status)
            .unwrap_or_default();
        page.one(&store::metrics::JOURNAL_SEGMENTS, journal.segments);
        page.one(&store::metrics::JOURNAL_BYTES, journal.bytes);
    }

    fn calls(&self, page: &mut Page) {
        let mut requests = page.series(&api::metrics::REQUESTS);
        for method in self.rpc.methods() {
            for (code, count) in method.ended() {
                requests.sample(&[&method.service, &method.method, code], count);
            }
        }
        let mut duration = page.series(&api::metrics::DURATION);
        for method in self.rpc.methods() {
            let took = method.took.as_ref().map(|took| took.read());
            // Skip methods that were never called. Each would add fifteen lines of zeros.
            if let Some(took) = took.filter(|took| took.count() > 0) {
                duration.histogram(&[&method.service, &method.method], &took);
            }
        }
        let streams = self.account.streams.count();
        page.one(&api::metrics::OPEN_STREAMS, streams);
    }

    fn groups(&self, page: &mut Page) {
        let mut groups = vec![Shown::of(CONTROL_NAME, &self.account.group)];
        let cells = self.account.cells.all();
        groups.extend(cells.iter().map(|cell| Shown::of(&cell.name, &cell.group)));
        let each = |page: &mut Page, series: &Series, number: fn(&Shown) -> Option<u64>| {
            let mut samples = page.series(series);
            for group in &groups {
                if let Some(number) = number(group) {
                    samples.sample(&[&group.name], number);
                }
            }
        };
        each(page, &raft::metrics::TERM, |group| Some(group.status.term));
        each(page, &raft::metrics::HAS_LEADER, |group| {
            Some(group.status.leader.is_some().into())
        });
        each(page, &raft::metrics::IS_LEADER, |group| {
            Some(group.leads.into())
        });
        each(page, &raft::metrics::HAS_QUORUM, |group| {
            Some((group.leads && group.status.quorum_ok).into())
        });
        each(page, &raft::metrics::COMMIT_INDEX, |group| {
            Some(group.status.committed)
        });
        each(page, &raft::metrics::APPLIED_INDEX, |group| {
            Some(group.status.applied)
        });
        each(page, &raft::metrics::VOTERS, |group| {
            group.leads.then_some(group.status.voters.len() as u64)
        });
        each(page, &raft::metrics::VOTERS_REACHABLE, |group| {
            group.leads.then(|| group.reachable_voters())
        });
        self.lags(page, &groups);
        let mut append = page.series(&raft::metrics::APPEND_SECONDS);
        for group in &groups {
            append.histogram(&[&group.name], &group.append);
        }
        each(page, &raft::metrics::ELECTIONS, |group| {
            Some(group.elections)
        });
        let mut failover = page.series(&raft::metrics::FAILOVER_SECONDS);
        for group in groups.iter().filter(|group| group.failover.count() > 0) {
            failover.histogram(&[&group.name], &group.failover);
        }
        each(page, &REPLICA_HALTED, |group| Some(group.halted.into()));
    }

    fn lags(&self, page: &mut Page, groups: &[Shown]) {
        let control = self.account.control.latest();
        let name = |node: u64| match control.nodes.get(&NodeId(node)) {
            Some(node) => node.name.to_string(),
            None => format!("node {node}"),
        };
        let mut lags = page.series(&raft::metrics::FOLLOWER_LAG);
        for group in groups.iter().filter(|group| group.leads) {
            for follower in &group.status.followers {
                let lag = group.status.last_log.saturating_sub(follower.matched);
                lags.sample(&[&group.name, &name(follower.node)], lag);
            }
        }
    }

    fn actors(&self, page: &mut Page) {
        let cells = self.account.cells.all();
        let mut actors = page.series(&conversation::metrics::ACTORS);
        for cell in &cells {
            actors.sample(&[&cell.name], cell.view.actors());
        }
        let waiting: Vec<_> = cells.iter().map(|cell| cell.view.waiting()).collect();
        let mut depth = page.series(&conversation::metrics::MAILBOX_DEPTH);
        for (cell, waiting) in cells.iter().zip(&waiting) {
            depth.sample(&[&cell.name, "sum"], waiting.sum);
            depth.sample(&[&cell.name, "max"], waiting.max);
        }
        let mut busy = page.series(&conversation::metrics::BUSY_RATIO);
        for (cell, waiting) in cells.iter().zip(&waiting) {
            busy.sample(&[&cell.name], waiting.busy_ratio());
        }
        let mut failures = page.series(&conversation::metrics::ACTOR_FAILURES);
        for cell in &cells {
            failures.sample(&[&cell.name], cell.view.actor_failures());
        }
        let mut alarms = page.series(&conversation::metrics::ALARMS);
        for cell in &cells {
            for (kind, count) in cell.view.alarms() {
                alarms.sample(&[&cell.name, kind], count);
            }
        }
        let mut quotes = page.series(&api::WAIT_QUOTES);
        for cell in &cells {
            let counts = cell.floor.quotes();
            quotes.sample(&[&cell.name, "true"], counts.kept.get());
            quotes.sample(&[&cell.name, "false"], counts.missed.get());
        }
    }

    fn archives(&self, page: &mut Page) {
        let cells = self.account.cells.all();
        let led = |cell: &&Arc<LocalCell>| cell.group.leadership().borrow().is_self;
        let waiting: Vec<(&str, Waiting)> = cells
            .iter()
            .filter(led)
            .map(|cell| (cell.name.as_str(), cell.archive.waiting()))
            .collect();
        let mut counts = page.series(&ARCHIVE_WAITING);
        for (cell, waiting) in &waiting {
            counts.sample(&[cell], waiting.count);
        }
        let mut bytes = page.series(&ARCHIVE_WAITING_BYTES);
        for (cell, waiting) in &waiting {
            bytes.sample(&[cell], waiting.bytes);
        }
        let view = self.account.cells.archive_view().unwrap_or_default();
        page.one(&ARCHIVE_BYTES, view.bytes);
        page.one(&ARCHIVE_COMPLETE, u8::from(view.complete));
    }

    /// Returns the contact center metrics of the cells that this node leads.
    fn floors(&self) -> Vec<Floor> {
        let cells = self.account.cells.all();
        let led = cells
            .iter()
            .filter(|cell| cell.group.leadership().borrow().is_self);
        let control = self.account.control.latest();
        led.map(|cell| Floor::read(&cell.name, &cell.view, |id| control.cell_name(id)))
            .collect()
    }
}

/// Writes the pending region migration, if any. The control state is `Some` only on the control
/// group's leader.
fn region_to_move(page: &mut Page, led: Option<&ControlParts>) {
    let mut regions = page.series(&REGION_TO_MOVE);
    let Some(control) = led else { return };
    if let Some((region, from, to)) = control.region_to_move() {
        let (from, to) = (control.cell_name(from), control.cell_name(to));
        regions.sample(&[region.as_str(), &from, &to], 1);
    }
}

/// Writes the state of each site. `declared` is the control state if this node leads the control
/// group with a quorum. `isolated` is this node's site if it cannot reach a majority.
fn site_states(page: &mut Page, declared: Option<&ControlParts>, isolated: Option<&str>) {
    let mut states = page.series(&SITE_STATE);
    if let Some(site) = isolated {
        states.sample(&[site, "isolated"], 1);
        return;
    }
    let mut sites = Vec::new();
    if let Some(control) = declared {
        sites::show(control, None, &mut sites);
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
struct Shown {
    name: String,
    status: GroupStatus,
    leads: bool,
    halted: bool,
    append: runtime::measure::Counted,
    elections: u64,
    failover: runtime::measure::Counted,
}

impl Shown {
    fn of<M: Machine>(name: &str, group: &GroupHandle<M>) -> Self {
        Self {
            name: name.to_owned(),
            status: group.status(),
            leads: group.leadership().borrow().is_self,
            halted: group.halted().borrow().is_some(),
            append: group.counted().append.read(),
            elections: group.counted().elections.get(),
            failover: group.counted().failover.read(),
        }
    }

    /// Returns the number of voters that responded recently, including the leader.
    fn reachable_voters(&self) -> u64 {
        let answered = self.status.followers.iter().filter(|follower| {
            self.status.voters.contains(&follower.node)
                && follower.last_ack_ms.is_some_and(|ms| ms <= REACHABLE_MS)
        });
        1 + answered.count() as u64
    }
}
