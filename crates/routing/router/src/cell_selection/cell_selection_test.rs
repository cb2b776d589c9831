//! Tests for selecting the cell to request a remote agent from.

use std::cmp::Reverse;

use types::ids::LogIndex;

use super::*;

fn kind(queue: &str) -> WorkCategory {
    WorkCategory {
        queue: QueueId::new(queue).unwrap(),
        channel: ChannelId::new("web").unwrap(),
        overflow_level: 0,
        residency: Residency::default(),
    }
}

fn work(index: u64, queue: &str) -> RoutingCandidate {
    RoutingCandidate {
        conversation: ConversationId { cell: CellId(1), index: LogIndex(index) },
        kind: kind(queue),
        asynchronous: false,
        priority: Priority::Normal,
        cost_budget_ms: u64::MAX,
        waited_ms: 0,
        queued_remotely: false,
    }
}

fn report(at_ms: u64, idle: &[(&str, u32)]) -> LoadReport {
    let idle = idle.iter().map(|(queue, slots)| (kind(queue), *slots));
    LoadReport { at_ms, idle: idle.collect(), costs_ms: BTreeMap::new(), queues: BTreeMap::new() }
}

static NO_BACKOFFS: BTreeMap<(CellId, WorkCategory), RefusalBackoff> = BTreeMap::new();

/// Returns a context with no pending requests and no routing costs.
fn selection_context<'s>(
    waiting: &'s [RoutingCandidate],
    reports: &'s BTreeMap<CellId, LoadReport>,
) -> SelectionContext<'s> {
    SelectionContext {
        local_cell: CellId(1),
        cells: &[CellId(2), CellId(3), CellId(4)],
        now_ms: 10_001,
        waiting,
        pending: BTreeMap::new(),
        queued_remotely: BTreeMap::new(),
        reports,
        backoffs: &NO_BACKOFFS,
        cost_ms: &|_, _| 0,
        site_of: &|_| None,
        cached_samples: BTreeMap::new(),
    }
}

fn request_ids(start: &RequestRemoteAgent) -> (u64, u32) {
    let choice = start.selection.as_ref().expect("the request records its selection");
    assert_eq!(
        choice.chosen(),
        Some(start.agent_cell),
        "the recorded selection reproduces the choice"
    );
    (start.conversation.index.0, start.agent_cell.0)
}

fn found(mut context: SelectionContext<'_>) -> Vec<(u64, u32)> {
    idle_agent_requests(&mut context).iter().map(request_ids).collect()
}

#[test]
fn queue_head_goes_to_cell_with_most_idle_slots_without_overbooking() {
    let waiting = [work(1, "sales"), work(2, "sales"), work(3, "sales"), work(4, "sales")];
    let reports = BTreeMap::from([
        (CellId(2), report(10_000, &[("sales", 1)])),
        (CellId(3), report(10_000, &[("sales", 3)])),
    ]);
    let context = |pending| SelectionContext { pending, ..selection_context(&waiting, &reports) };
    assert_eq!(found(context(BTreeMap::new())), [(1, 3), (2, 3), (3, 2), (4, 3)]);
    let pending = BTreeMap::from([(CellId(3), 3)]);
    assert_eq!(found(context(pending)), [(1, 2)], "pending requests count against idle slots");
}

#[test]
fn reported_agent_cost_overrides_default_cost() {
    let waiting = [work(1, "sales")];
    let mut expensive = report(10_000, &[("sales", 9)]);
    expensive.costs_ms.insert(kind("sales"), 25_000);
    let reports =
        BTreeMap::from([(CellId(2), report(10_000, &[("sales", 1)])), (CellId(3), expensive)]);
    let context =
        SelectionContext { cost_ms: &|_, _| 5_000, ..selection_context(&waiting, &reports) };
    assert_eq!(found(context), [(1, 2)]);
}

#[test]
fn cheapest_cell_within_cost_budget_is_chosen() {
    let patient =
        |index, cost_budget_ms| RoutingCandidate { cost_budget_ms, ..work(index, "sales") };
    let waiting = [patient(1, 50_000), patient(2, 50_000), patient(3, 20_000)];
    let reports = BTreeMap::from([
        (CellId(2), report(10_000, &[("sales", 1)])),
        (CellId(3), report(10_000, &[("sales", 9)])),
    ]);
    let context = SelectionContext {
        cost_ms: &|_, cell| if cell == CellId(3) { 30_000 } else { 5_000 },
        ..selection_context(&waiting, &reports)
    };
    assert_eq!(found(context), [(1, 2), (2, 3)]);
}

/// Returns a report with no idle agents, in which the head of the sales queue has waited
/// `waited_ms`.
fn line(waited_ms: u64, served_from: Option<u8>) -> LoadReport {
    let line = QueueLoad {
        waiting: 9,
        staffed_from: Some(0),
        served_from,
        priority: Some(Priority::Normal),
        waited_ms,
    };
    let (mut load_report, queue) = (report(10_000, &[]), kind("sales").queue);
    load_report.queues.insert((queue, Residency::default()), line);
    load_report
}

#[test]
fn longest_waiting_conversations_are_queued_remotely() {
    let since = |index, waited_ms| RoutingCandidate { waited_ms, ..work(index, "sales") };
    let waiting = [since(1, 90_000), since(2, 80_000), since(3, 30_000)];
    let reports = BTreeMap::from([
        (CellId(2), line(20_000, Some(0))),
        (CellId(3), line(40_000, Some(0))),
        (CellId(4), line(0, None)),
    ]);
    let mut context =
        SelectionContext { cost_ms: &|_, _| 4_000, ..selection_context(&waiting, &reports) };
    assert_eq!(idle_agent_requests(&mut context), []);
    let found = queued_requests(&mut context, &[]);
    let found: Vec<_> = found.iter().map(request_ids).collect();
    // The third conversation has waited 10 s longer than the head of cell 2's queue. The minimum is
    // 9 s, and one request is already queued there.
    assert_eq!(found, [(1, 2), (2, 3), (3, 2)]);
}

/// Reference implementation that compares every conversation with every cell, without skipping any.
fn queued_requests_exhaustive(context: &mut SelectionContext<'_>) -> Vec<(u64, u32)> {
    let mut found = Vec::new();
    for work in context.waiting {
        let (query, samples) = (context.agent_query(work, true), context.load_samples(work));
        if let Some(cell) = query.best(&samples) {
            let line = (cell, &work.kind.queue, work.asynchronous, work.priority);
            *context.queued_remotely.entry(line).or_default() += 1;
            found.push((work.conversation.index.0, cell.0));
        }
    }
    found
}

#[test]
fn skipping_exhausted_categories_matches_exhaustive_search() {
    let urgencies = [Priority::Urgent, Priority::High, Priority::Normal, Priority::Low];
    for round in 0..200_u64 {
        let drawn = |nth: u64, bound: u64| (round * 7_919 + nth * 104_729) % 1_009 % bound;
        let mut waiting: Vec<RoutingCandidate> = (0..40)
            .map(|nth| RoutingCandidate {
                priority: urgencies[drawn(nth, 4) as usize],
                waited_ms: drawn(nth, 120) * 1_000,
                cost_budget_ms: drawn(nth + 40, 120) * 1_000,
                ..work(nth, ["sales", "billing"][drawn(nth + 80, 2) as usize])
            })
            .collect();
        waiting.sort_by_key(|work| (work.priority, Reverse(work.waited_ms)));
        let load_report = (2..5).map(|cell| {
            let waited_ms = drawn(u64::from(cell), 60) * 1_000;
            (CellId(cell), line(waited_ms, Some(0)))
        });
        let reports: BTreeMap<CellId, LoadReport> = load_report.collect();
        let found = queued_requests(&mut selection_context(&waiting, &reports), &[]);
        let found: Vec<_> = found.iter().map(request_ids).collect();
        let expected = queued_requests_exhaustive(&mut selection_context(&waiting, &reports));
        assert_eq!(found, expected, "round {round}");
    }
}

#[test]
fn urgent_work_is_queued_despite_four_lower_priority_requests() {
    let mut waiting = [work(1, "sales")];
    waiting[0].priority = Priority::Urgent;
    let reports = BTreeMap::from([(CellId(2), line(60_000, Some(0)))]);
    let queued_count = |urgency| {
        let mut context = selection_context(&waiting, &reports);
        let line = (CellId(2), &waiting[0].kind.queue, false, urgency);
        context.queued_remotely = BTreeMap::from([(line, 4)]);
        queued_requests(&mut context, &[]).len()
    };
    assert_eq!([Priority::Normal, Priority::Urgent].map(queued_count), [1, 0]);
}

#[test]
fn urgent_mail_displaces_queued_mail_but_no_live_chat() {
    let waiting = [RoutingCandidate {
        asynchronous: true,
        priority: Priority::Urgent,
        waited_ms: 60_000,
        ..work(1, "sales")
    }];
    let reports = BTreeMap::from([(CellId(2), line(0, Some(0)))]);
    for (asynchronous, priority, expected) in
        [(true, Priority::Normal, 1), (true, Priority::Urgent, 0), (false, Priority::Low, 0)]
    {
        let mut context = selection_context(&waiting, &reports);
        let line = (CellId(2), &waiting[0].kind.queue, asynchronous, priority);
        context.queued_remotely = BTreeMap::from([(line, 4)]);
        assert_eq!(queued_requests(&mut context, &[]).len(), expected);
    }
}

#[test]
fn agent_idle_for_two_categories_is_requested_once() {
    let waiting = [work(1, "sales"), work(2, "billing")];
    let reports = BTreeMap::from([(CellId(2), report(10_000, &[("sales", 1), ("billing", 1)]))]);
    let context = selection_context(&waiting, &reports);
    assert_eq!(found(context), [(1, 2)]);
}

#[test]
fn stale_reports_other_categories_and_backed_off_cells_are_ignored() {
    let waiting = [work(1, "sales"), work(2, "billing")];
    let reports = BTreeMap::from([
        (CellId(2), report(1_000, &[("sales", 9), ("billing", 9)])),
        (CellId(3), report(6_000, &[("billing", 1)])),
    ]);
    let backoff = RefusalBackoff { refusals: 1, until_ms: 7_000 };
    let backoffs = BTreeMap::from([((CellId(3), kind("billing")), backoff)]);
    let context = |now_ms| SelectionContext {
        now_ms,
        backoffs: &backoffs,
        ..selection_context(&waiting, &reports)
    };
    assert_eq!(found(context(6_500)), []);
    assert_eq!(found(context(7_000)), [(2, 3)]);
    assert_eq!(found(context(5_999)), [(1, 2), (2, 2)]);
}
