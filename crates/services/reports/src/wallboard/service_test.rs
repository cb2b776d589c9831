//! Tests of `WallboardService`, the worker and the timer, on in-memory stores.

use std::sync::Arc;
use std::time::Duration;

use channels::testing::Neighbors;
use kit::testing::FixedStaff;
use kit::{HOUR_MS, MINUTE_MS, Registry, Transaction};
use parking_lot::Mutex;
use platform::WallClock as _;
use ports::RecordReplica as _;
use proto_api::rpc::Rpc;
use proto_api::v1::{
    CellStats, ErrorReason, QueueView, RealtimeStats, RecentStats, Refusal, Role, SiteView,
};
use service_testkit::{TestNode, deref_to_node, root_as};

use crate::MeasureRow;
use crate::testing::start_reporting;
use crate::wallboard::LiveStats;
use crate::wallboard::alerts::alerts;
use crate::wallboard::figures::{self, Measured};
use crate::wallboard::model::SAMPLE_INTERVAL_MS;
use crate::wallboard::stored::Sampling;
use crate::wallboard::v1::*;

/// A customer of the region `fra` whom an agent at `iad` has answered after 4 s.
const OVERFLOWED: &str = "region=fra outcome=closed agent=grace-miller agentSite=iad waitMs=4000 \
    replyMs=1 responseMs=4001 firstResponseMs=4001 handleMs=10000";

type SharedStats = Arc<Mutex<RealtimeStats>>;

pub(crate) fn row(names: &[&str], measures: &[(&str, f64)]) -> MeasureRow {
    MeasureRow {
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        values: measures.iter().map(|(id, value)| ((*id).to_owned(), *value)).collect(),
        ..MeasureRow::default()
    }
}

#[dyn_async::dyn_async]
impl LiveStats for Mutex<RealtimeStats> {
    async fn totals(&self) -> Option<RealtimeStats> {
        Some(self.lock().clone())
    }
}

struct Fixture {
    node: TestNode,
    stats: SharedStats,
}

deref_to_node!(Fixture);

impl Fixture {
    /// Starts with a history that records nothing, so that only the wallboard writes.
    fn start() -> Self {
        Self::start_with(|registry| drop(registry.workers.remove(0)))
    }

    fn with_recorder() -> Self {
        Self::start_with(|_| ())
    }

    /// `change` gets the workers in this order: the history's recorder, and the wallboard's own.
    fn start_with(change: fn(&mut Registry)) -> Self {
        let mut node = TestNode::default();
        node.clock.advance_ms(24 * HOUR_MS - node.clock.now_ms() % HOUR_MS);
        let stats = SharedStats::default();
        let channels = Neighbors::start(&node.context, &mut node.registry, &node.memory).channels;
        let staff = Arc::new(FixedStaff(&[]));
        let reporting = start_reporting(&node.context, &mut node.registry, staff, channels);
        crate::wallboard::register(&node.context, &mut node.registry, reporting, stats.clone());
        change(&mut node.registry);
        node.start_runner();

        let fixture = Self { node, stats };
        fixture.set_waiting(0);
        fixture
    }

    /// Lets the history record a visit to a queue that has begun a minute ago. This takes 2 s.
    async fn record(&self, id: &str, facts: &str) {
        let started_ms = self.clock.now_ms() - MINUTE_MS;
        let facts = format!(
            "{facts} segment=1 origin=opened last=true queue=other channel=web thresholdMs=20000 \
             definition=4 startedWallMs={started_ms}"
        );
        let facts =
            Vec::from_iter(facts.split_whitespace().filter_map(|fact| fact.split_once('=')));
        self.append_event(1, "segment.updated", id, &facts);
        self.pass(0).await;
    }

    /// Returns the wallboard for the engine's statistics and these measures.
    fn board(&self, measured: &Measured) -> GetWallboardResponse {
        figures::board(&self.stats.lock(), measured, self.clock.now_ms())
    }

    /// Makes `waiting` conversations wait in each of two queues, sites and cells.
    fn set_waiting(&self, waiting: u32) {
        let queue = |name: &str| QueueView { queue: name.into(), waiting, ..QueueView::default() };
        let site =
            |name: &str| SiteView { site: name.into(), waiting, agents: 1, ..SiteView::default() };
        let cell = CellStats { waiting, ..CellStats::default() };
        *self.stats.lock() = RealtimeStats {
            queues: vec![queue("billing"), queue("travel")],
            sites: vec![site("fra"), site("iad")],
            cells: vec![cell; 2],
            ..RealtimeStats::default()
        };
    }

    /// Calls as a supervisor who is limited to `sites` and `queues`.
    async fn call_limited<R: Rpc>(
        &self,
        request: R,
        sites: &[&str],
        queues: &[&str],
    ) -> Result<R::Response, Refusal> {
        let mut caller = root_as(Role::Supervisor);
        caller.sites = sites.iter().map(|name| (*name).to_owned()).collect();
        caller.queues = queues.iter().map(|name| (*name).to_owned()).collect();
        self.call_as(caller, request).await
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, Refusal> {
        self.call_limited(request, &[], &[]).await
    }

    fn emit(&self, cell: usize, kind: &str) {
        self.append_event(cell, kind, "", &[]);
    }

    /// Advances the wall clock, and then the paused clock so that the background loops run.
    async fn advance(&self, wall_ms: u64) {
        self.clock.advance_ms(wall_ms);
        tokio::time::sleep(Duration::from_secs(3)).await;
    }

    /// Lets sampling intervals pass, including the turns of both cells.
    async fn intervals(&self, count: u64) {
        for _ in 0..count {
            let elapsed_ms = self.clock.now_ms() % SAMPLE_INTERVAL_MS;
            self.advance(SAMPLE_INTERVAL_MS - elapsed_ms + 1_000).await;
        }
    }

    fn revisions(&self) -> Vec<u64> {
        let groups = self.memory.groups.iter();
        groups.map(|group| group.records().revision()).collect()
    }

    async fn waiting_trend(&self) -> Vec<(u32, bool)> {
        let trend = self.call(GetTrendRequest::default()).await.unwrap();
        let brief = |point: &TrendPoint| (point.figures.unwrap().waiting, point.partial);
        trend.points.iter().map(brief).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn figures_are_the_measures_of_the_history_and_not_the_engines_counters() {
    let fixture = Fixture::start();
    fixture.set_waiting(2);
    let counters = RecentStats { accepted: 16, accepted_in_threshold: 16, ..Default::default() };
    fixture.stats.lock().queues[0].recent = Some(counters);
    let measures = [
        ("service_level", 13.0 / 15.0),
        ("answered", 14.0),
        ("asa", 7.25),
        ("abandon_rate", 0.05),
        ("occupancy", 0.57),
        ("csat", 8.0 / 13.0),
        ("ratings", 13.0),
    ];
    let board = fixture.board(&Measured {
        total: row(&[], &measures),
        sites: vec![row(&["iad"], &measures)],
        queues: vec![row(&[""], &measures), row(&["travel"], &measures)],
        flows: vec![
            row(&["fra", "fra"], &[("answered", 1.0)]),
            row(&["fra", "iad"], &[("answered", 3.0)]),
        ],
        ..Measured::default()
    });
    let unmeasured = Figures { waiting: 2, ..Figures::default() };
    let expected = Figures {
        service_level_basis_points: Some(8_666),
        answered: 14,
        asa_ms: Some(7_250),
        abandonment_basis_points: Some(500),
        occupancy_basis_points: Some(5_700),
        csat_basis_points: Some(6_153),
        ratings: 13,
        ..unmeasured
    };
    assert_eq!(board.total, Some(Figures { waiting: 4, ..expected }));
    for rows in [&board.sites, &board.queues] {
        let figures: Vec<_> = rows.iter().map(|named| named.figures.unwrap()).collect();
        assert_eq!(figures, [unmeasured, expected]);
    }
    let flow = Overflow { from_site: "fra".into(), to_site: "iad".into(), conversations: 3 };
    assert_eq!(board.overflow, [flow]);

    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    let now_ms = fixture.clock.now_ms();
    let period = now_ms - 25 * MINUTE_MS..now_ms + 5 * MINUTE_MS;
    assert_eq!(board.from_wall_ms..board.to_wall_ms, period);
}

#[tokio::test(start_paused = true)]
async fn site_without_agents_has_no_occupancy_and_no_alert_about_it() {
    let fixture = Fixture::start();
    fixture.stats.lock().sites[0].agents = 0;
    let sites = ["fra", "iad"].map(|site| row(&[site], &[("occupancy", 1.0)])).into();
    let board = fixture.board(&Measured { sites, ..Measured::default() });
    let shown = board.sites.iter().map(|site| site.figures.unwrap().occupancy_basis_points);
    assert_eq!(Vec::from_iter(shown), [None, Some(10_000)]);

    let thresholds = fixture.call(GetThresholdsRequest {}).await.unwrap().thresholds.unwrap();
    let raised = alerts(&fixture.stats.lock(), &board, &[], &thresholds);
    assert_eq!(Vec::from_iter(raised.iter().map(|alert| alert.site.as_str())), ["iad"]);
}

#[tokio::test(start_paused = true)]
async fn wait_belongs_to_the_customers_region_although_another_site_answered() {
    let fixture = Fixture::with_recorder();
    fixture.record("c1-1", OVERFLOWED).await;
    fixture.record("c1-2", "region=iad outcome=abandoned waitMs=30000").await;
    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!(board.region_waits, [RegionWait { region: "fra".into(), asa_ms: 4_000 }]);
    let limited = fixture.call_limited(GetWallboardRequest {}, &["iad"], &[]).await.unwrap();
    assert_eq!(limited.region_waits, []);
}

#[tokio::test(start_paused = true)]
async fn old_overdue_mail_is_shown_beside_a_perfect_service_level() {
    let board = Fixture::start().board(&Measured {
        queues: vec![row(&["billing"], &[("service_level", 1.0)])],
        overdue: vec![
            row(&["billing", "fra"], &[("overdue", 7.0), ("waiting_messages", 12.0)]),
            row(&["billing", "iad"], &[("overdue", 2.0)]),
        ],
        ..Measured::default()
    });
    let overdue = |rows: &[NamedFigures]| {
        Vec::from_iter(rows.iter().map(|named| named.figures.unwrap().overdue_now))
    };
    assert_eq!(overdue(&board.queues), [9, 0]);
    assert_eq!(overdue(&board.sites), [7, 2]);
    assert_eq!(board.total.unwrap().overdue_now, 9);
    for figures in [board.total, board.queues[0].figures, board.sites[0].figures] {
        assert_eq!(figures.unwrap().waiting_asynchronous, 12);
    }
}

#[tokio::test(start_paused = true)]
async fn viewers_share_one_reading_of_the_history() {
    let fixture = Fixture::with_recorder();
    let answered =
        async || fixture.call(GetWallboardRequest {}).await.unwrap().total.unwrap().answered;
    assert_eq!(answered().await, 0);
    fixture.record("c1-1", OVERFLOWED).await;
    assert_eq!(answered().await, 0);
    fixture.advance(0).await;
    assert_eq!(answered().await, 1);
    fixture.advance(HOUR_MS).await;
    assert_eq!(answered().await, 0, "the visit has left the window");
}

#[tokio::test(start_paused = true)]
async fn hundred_viewers_cause_as_many_reads_as_one() {
    let fixture = Fixture::start();
    let total = || fixture.memory.groups.iter().map(|group| group.quorum_reads()).sum::<usize>();
    let mut reads = Vec::new();
    for viewers in [1, 100] {
        fixture.advance(0).await;
        let before = total();
        let calls = (0..viewers).map(|_| fixture.call(GetWallboardRequest {}));
        futures::future::try_join_all(calls).await.unwrap();
        reads.push(total() - before);
    }
    assert!(reads[0] > 0 && reads[1] <= reads[0], "{reads:?}");
}

#[tokio::test(start_paused = true)]
async fn incomplete_history_is_named_and_marks_the_trend() {
    let fixture = Fixture::with_recorder();
    fixture.memory.groups[2].set_quorum(false);
    fixture.emit(1, "conversation.opened");
    fixture.intervals(1).await;
    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!(board.missing_sites, ["sha"]);
    let point = fixture.call(GetTrendRequest::default()).await.unwrap().points.remove(0);
    assert!(point.history_partial && !point.partial);
}

#[tokio::test(start_paused = true)]
async fn waiting_customers_are_shown_while_the_history_does_not_answer() {
    let fixture = Fixture::start();
    fixture.set_waiting(1);
    let measured = Measured::in_time(&fixture.context, 0..1, std::future::pending()).await;
    let board = fixture.board(&measured);
    assert_eq!(board.total, Some(Figures { waiting: 2, ..Figures::default() }));
    assert!(board.missing_sites.contains(&"fra".to_owned()), "{:?}", board.missing_sites);
}

#[tokio::test(start_paused = true)]
async fn samples_are_taken_only_while_there_is_activity() {
    let fixture = Fixture::start();
    fixture.intervals(2).await;
    assert_eq!(fixture.revisions(), [0, 0, 0]);

    fixture.set_waiting(1);
    fixture.emit(1, "conversation.opened");
    fixture.intervals(6).await;
    assert_eq!(fixture.waiting_trend().await, [(2, false); 6]);
    let coarse = GetTrendRequest { window_ms: 4 * HOUR_MS, ..GetTrendRequest::default() };
    let coarse = fixture.call(coarse).await.unwrap();
    assert_eq!((coarse.step_ms, coarse.points.len()), (60_000, 3));
    assert_eq!(coarse.queues[0].waiting, [1, 1, 1]);

    fixture.set_waiting(0);
    fixture.intervals(1).await;
    let idle = fixture.revisions();
    fixture.intervals(4).await;
    assert_eq!(fixture.revisions(), idle);

    fixture.advance(4 * HOUR_MS).await;
    let usage = |group: usize| fixture.memory.groups[group].records().usage().records;
    assert_eq!(usage(0), 0);
}

#[tokio::test(start_paused = true)]
async fn trend_continues_while_the_worker_is_stalled() {
    let fixture = Fixture::start_with(|registry| registry.workers.clear());
    let now_ms = fixture.clock.now_ms();
    let mut writes = Transaction::default();
    writes.put(&Sampling { due_wall_ms: now_ms + 1, active_until_wall_ms: now_ms });
    fixture.context.store.commit(1, writes).await.unwrap();
    fixture.emit(1, "conversation.opened");
    fixture.intervals(6).await;
    assert_eq!(fixture.waiting_trend().await, [(0, false); 6]);
}

#[tokio::test(start_paused = true)]
async fn trend_continues_without_a_cell_and_is_readable_without_a_quorum() {
    let fixture = Fixture::start();
    fixture.set_waiting(1);
    fixture.emit(1, "conversation.opened");
    fixture.emit(2, "conversation.opened");
    fixture.intervals(1).await;
    fixture.memory.groups[1].set_quorum(false);
    fixture.stats.lock().missing_cells = vec!["c1".to_owned()];
    fixture.intervals(1).await;
    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!(board.missing_cells, ["c1"]);

    fixture.memory.groups[0].set_quorum(false);
    fixture.intervals(1).await;
    assert_eq!(fixture.waiting_trend().await, [(2, false), (2, true)]);

    fixture.memory.groups[0].set_quorum(true);
    fixture.intervals(1).await;
    assert_eq!(fixture.waiting_trend().await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn limited_supervisor_sees_only_their_sites_and_queues() {
    let fixture = Fixture::with_recorder();
    fixture.set_waiting(1);
    fixture.record("c1-1", OVERFLOWED).await;
    fixture.emit(1, "conversation.assigned");
    fixture.intervals(1).await;
    let queues = ["travel"];
    let board = fixture.call_limited(GetWallboardRequest {}, &[], &queues).await;
    let board = board.unwrap();
    assert!(board.total.is_none() && board.sites.is_empty() && board.overflow.is_empty());
    assert_eq!((board.queues.len(), board.alerts.len()), (1, 1));
    assert_eq!(board.alerts[0].queue, "travel");

    let request = |site: &str, queue: &str| GetTrendRequest {
        window_ms: 0,
        site: site.into(),
        queue: queue.into(),
    };
    let trend = fixture.call_limited(request("", ""), &[], &queues).await.unwrap();
    assert_eq!((trend.points[0].figures, trend.queues.len()), (None, 1));
    let own = fixture.call_limited(request("", "travel"), &[], &queues).await;
    assert_eq!(own.unwrap().points[0].figures.unwrap().waiting, 1);
    for other in [request("fra", ""), request("", "billing")] {
        let refused = fixture.call_limited(other, &[], &queues).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::PermissionDenied);
    }
    let refused = fixture.call_limited(set("a", 5, 0), &[], &queues).await;
    assert_eq!(refused.unwrap_err().reason(), ErrorReason::PermissionDenied);

    let board = fixture.call_limited(GetWallboardRequest {}, &["iad"], &[]);
    let board = board.await.unwrap();
    assert!(board.queues.is_empty() && board.alerts.is_empty());
    assert_eq!((board.sites.len(), board.overflow.len()), (1, 1));
}

fn set(request_id: &str, waiting: u32, revision: u64) -> SetThresholdsRequest {
    SetThresholdsRequest {
        request_id: request_id.into(),
        thresholds: Some(Thresholds { waiting, ..Thresholds::default() }),
        revision,
    }
}

#[tokio::test(start_paused = true)]
async fn thresholds_are_validated_and_a_concurrent_change_is_a_conflict() {
    let fixture = Fixture::start();
    fixture.set_waiting(3);
    for _retry in 0..2 {
        fixture.call(set("a", 2, 0)).await.unwrap();
    }
    let stale = fixture.call(set("b", 9, 0)).await.unwrap_err();
    assert_eq!(stale.reason(), ErrorReason::Conflict);
    let invalid = fixture.call(set("c", u32::MAX, 1)).await.unwrap_err();
    assert_eq!(invalid.reason(), ErrorReason::FieldInvalid);
    let read = fixture.call(GetThresholdsRequest {}).await.unwrap();
    assert_eq!(read.thresholds.unwrap().waiting, 2);
    fixture.call(set("d", 2, read.revision)).await.unwrap();
    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!(board.alerts.last().unwrap().kind(), AlertKind::Waiting);
}
