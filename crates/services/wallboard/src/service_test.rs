//! Tests of `WallboardService`, the worker and the timer, on in-memory stores.

use std::sync::Arc;
use std::time::Duration;

use config::Config;
use parking_lot::Mutex;
use platform::WallClock as _;
use platform::memory::ManualClock;
use ports::RecordReplica as _;
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{
    CellStats, ErrorReason, GetStatusRequest, GetStatusResponse, Kpis, Occupancy, QueueView,
    RealtimeStats, RecentStats, Refusal, Role, SiteView,
};
use records::Event;
use requests::methods::{Dispatch, Handlers, MethodTable};
use service_kit::testing::{MemoryStore, admin_call, context, serve_api};
use service_kit::{Dispatcher, HOUR_MS, Registry, Runner, Store, Transaction};

use crate::model::{SAMPLE_INTERVAL_MS, WINDOW_MS};
use crate::stored::Sampling;
use crate::v1::*;

type SharedStats = Arc<Mutex<RealtimeStats>>;

struct Fixture {
    memory: Arc<MemoryStore>,
    clock: ManualClock,
    methods: MethodTable,
    stats: SharedStats,
    store: Store,
    _api: Arc<dyn Dispatcher>,
}

impl Fixture {
    fn start() -> Self {
        Self::start_with(|_| ())
    }

    fn start_with(change: fn(&mut Registry)) -> Self {
        let mut env = platform::memory::env(1);
        let clock = ManualClock::default();
        env.clock = Arc::new(clock.clone());
        clock.advance_ms(24 * HOUR_MS - clock.now_ms() % HOUR_MS);
        let (context, memory) = context(env, Config::default());
        let engine = Handlers::<SharedStats>::new(&[|handlers| {
            handlers.add::<GetStatusRequest>(|stats, _, _| {
                let status = GetStatusResponse {
                    stats: Some(stats.lock().clone()),
                    ..GetStatusResponse::default()
                };
                Box::pin(async move { Ok(status) })
            });
        }]);
        let stats = SharedStats::default();
        let mut registry = Registry::default();
        crate::register(&context, &mut registry);
        change(&mut registry);
        Runner::start(&context, registry.workers, registry.timers);
        let fixture = Self {
            _api: serve_api(&context, engine, stats.clone()),
            memory,
            clock,
            methods: registry.methods,
            stats,
            store: context.store.clone(),
        };
        fixture.set_waiting(0);
        fixture
    }

    /// Makes `waiting` conversations wait in each of two queues, sites and cells.
    fn set_waiting(&self, waiting: u32) {
        let queue = |name: &str| QueueView { queue: name.into(), waiting, ..QueueView::default() };
        let site = |name: &str| SiteView { site: name.into(), waiting, ..SiteView::default() };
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
        (sites, queues): (&[&str], &[&str]),
    ) -> Result<R::Response, Refusal> {
        let Dispatch::Local(handlers) = &self.methods.get(R::PATH).unwrap().dispatch else {
            panic!("services run on the edge");
        };
        let mut call = admin_call(&request);
        let caller = call.principal.as_mut().unwrap();
        caller.role = Role::Supervisor.into();
        caller.sites = sites.iter().map(|name| (*name).to_owned()).collect();
        caller.queues = queues.iter().map(|name| (*name).to_owned()).collect();
        decode_response(handlers.call(&call).await)
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, Refusal> {
        self.call_limited(request, (&[], &[])).await
    }

    /// Appends an event about a Frankfurt customer in the travel queue.
    fn emit(&self, cell: usize, kind: &str, facts: &[(&str, &str)]) {
        let data = [("queue", "travel"), ("site", "fra")];
        let data = data.iter().chain(facts);
        let event = Event {
            kind: kind.to_owned(),
            data: (data.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))).collect(),
            ..Event::default()
        };
        self.memory.groups[cell].append_event(event, self.clock.now_ms());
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

#[test]
fn total_weighs_each_cell_by_its_conversations() {
    let cell = |answered, answered_in_threshold, wait_ms_mean, used_units| CellStats {
        waiting: 2,
        kpis: Some(Kpis {
            longest_wait_ms: wait_ms_mean,
            occupancy: Some(Occupancy { used_units, total_units: 100 }),
            recent: Some(RecentStats {
                answered,
                answered_in_threshold,
                abandoned: 5,
                abandoned_in_threshold: 1,
                wait_ms_mean,
                ..RecentStats::default()
            }),
            estimated_wait: None,
        }),
        ..CellStats::default()
    };
    let stats = RealtimeStats {
        cells: vec![cell(10, 9, 1_000, 100), cell(30, 3, 9_000, 50)],
        ..RealtimeStats::default()
    };
    let expected = Figures {
        waiting: 4,
        longest_wait_ms: 9_000,
        service_level_basis_points: Some(2_500),
        asa_ms: Some(7_000),
        abandonment_basis_points: Some(2_000),
        occupancy_basis_points: Some(7_500),
        answered: 40,
        abandoned: 10,
        ..Figures::default()
    };
    assert_eq!(crate::figures::board(&stats, &[]).total, Some(expected));
}

#[tokio::test(start_paused = true)]
async fn ratings_and_overflow_of_all_cells_count_for_thirty_minutes() {
    let fixture = Fixture::start();
    for (cell, score) in [(1, "5"), (1, "4"), (2, "2")] {
        fixture.emit(cell, "survey.scored", &[("score", score)]);
        fixture.emit(cell, "conversation.assigned", &[("agentSite", "iad")]);
    }
    fixture.emit(1, "conversation.assigned", &[("agentSite", "fra")]);
    let synthetic = [("agentSite", "iad"), ("synthetic", "true")];
    fixture.emit(1, "conversation.assigned", &synthetic);
    for repetition in ["conversation.rated", "survey.answered"] {
        fixture.emit(1, repetition, &[("score", "5")]);
    }
    fixture.advance(0).await;
    fixture.emit(1, "survey.scored", &[("score", "4")]);
    fixture.advance(WINDOW_MS - 1).await;
    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    let csat = |row: &NamedFigures| row.figures.unwrap().csat_hundredths;
    let total = board.total.unwrap();
    assert_eq!((total.ratings, total.csat_hundredths), (4, Some(375)));
    let rows = board.queues.iter().chain(&board.sites);
    let rows: Vec<_> = rows.map(csat).collect();
    assert_eq!(rows, [None, Some(375), Some(375), None]);
    let flow = Overflow { from_site: "fra".into(), to_site: "iad".into(), conversations: 3 };
    assert_eq!(board.overflow, [flow]);

    fixture.advance(1).await;
    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!((board.total.unwrap().ratings, board.overflow.len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn samples_are_taken_only_while_there_is_activity() {
    let fixture = Fixture::start();
    fixture.intervals(2).await;
    assert_eq!(fixture.revisions(), [0, 0, 0]);

    fixture.set_waiting(1);
    fixture.emit(1, "conversation.opened", &[]);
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
    fixture.store.commit(1, writes).await.unwrap();
    fixture.emit(1, "conversation.opened", &[]);
    fixture.intervals(6).await;
    assert_eq!(fixture.waiting_trend().await, [(0, false); 6]);
}

#[tokio::test(start_paused = true)]
async fn score_that_was_given_a_day_ago_is_not_current() {
    let fixture = Fixture::start();
    let scored_ms = (fixture.clock.now_ms() - 24 * HOUR_MS).to_string();
    fixture.emit(1, "survey.scored", &[("score", "1"), ("scoredWallMs", scored_ms.as_str())]);
    fixture.advance(0).await;
    let board = fixture.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!(board.total.unwrap().ratings, 0);
}

#[tokio::test(start_paused = true)]
async fn trend_continues_without_a_cell_and_is_readable_without_a_quorum() {
    let fixture = Fixture::start();
    fixture.set_waiting(1);
    fixture.emit(1, "conversation.opened", &[]);
    fixture.emit(2, "conversation.opened", &[]);
    fixture.intervals(1).await;
    fixture.memory.groups[1].set_quorum(false);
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
    let fixture = Fixture::start();
    fixture.set_waiting(1);
    fixture.emit(1, "conversation.assigned", &[("agentSite", "iad")]);
    fixture.intervals(1).await;
    let limits: (&[&str], &[&str]) = (&[], &["travel"]);
    let board = fixture.call_limited(GetWallboardRequest {}, limits).await;
    let board = board.unwrap();
    assert!(board.total.is_none() && board.sites.is_empty() && board.overflow.is_empty());
    assert_eq!((board.queues.len(), board.alerts.len()), (1, 1));
    assert_eq!(board.alerts[0].queue, "travel");

    let request = |site: &str, queue: &str| GetTrendRequest {
        window_ms: 0,
        site: site.into(),
        queue: queue.into(),
    };
    let trend = fixture.call_limited(request("", ""), limits).await.unwrap();
    assert_eq!((trend.points[0].figures, trend.queues.len()), (None, 1));
    let own = fixture.call_limited(request("", "travel"), limits).await;
    assert_eq!(own.unwrap().points[0].figures.unwrap().waiting, 1);
    for other in [request("fra", ""), request("", "billing")] {
        let refused = fixture.call_limited(other, limits).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::PermissionDenied);
    }
    let refused = fixture.call_limited(set("a", 5, 0), limits).await;
    assert_eq!(refused.unwrap_err().reason(), ErrorReason::PermissionDenied);

    let board = fixture.call_limited(GetWallboardRequest {}, (&["iad"], &[]));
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
