//! Tests for selecting the cell to request a remote agent from.

use std::cmp::Reverse;

use domain::ids::LogIndex;

use super::*;

fn kind(queue: &str) -> Kind {
    Kind {
        queue: QueueId::new(queue).unwrap(),
        channel: ChannelId::new("web").unwrap(),
        widened: 0,
        residency: Residency::default(),
    }
}

fn work(index: u64, queue: &str) -> Work {
    Work {
        conversation: ConversationId {
            cell: CellId(1),
            index: LogIndex(index),
        },
        kind: kind(queue),
        urgency: Urgency::Normal,
        worth_ms: u64::MAX,
        waited_ms: 0,
        in_line: false,
    }
}

fn report(at_ms: u64, idle: &[(&str, u32)]) -> Report {
    let idle = idle.iter().map(|(queue, slots)| (kind(queue), *slots));
    Report {
        at_ms,
        idle: idle.collect(),
        costs_ms: BTreeMap::new(),
        lines: BTreeMap::new(),
    }
}

static NOTHING_RESTS: BTreeMap<(CellId, Kind), Rest> = BTreeMap::new();

/// Returns a context with no pending requests and no routing costs.
fn sight<'s>(waiting: &'s [Work], reports: &'s BTreeMap<CellId, Report>) -> Seen<'s> {
    Seen {
        own: CellId(1),
        cells: &[CellId(2), CellId(3), CellId(4)],
        now_ms: 10_001,
        waiting,
        asked: BTreeMap::new(),
        in_line: BTreeMap::new(),
        reports,
        resting: &NOTHING_RESTS,
        cost_ms: &|_, _| 0,
        site_of: &|_| None,
        told: BTreeMap::new(),
    }
}

fn numbers(start: &StartClaim) -> (u64, u32) {
    let choice = start.choice.as_ref().expect("the request records its selection");
    assert_eq!(
        choice.chosen(),
        Some(start.agent_cell),
        "the recorded selection reproduces the choice"
    );
    (start.conversation.index.0, start.agent_cell.0)
}

fn found(mut seen: Seen<'_>) -> Vec<(u64, u32)> {
    claims(&mut seen).iter().map(numbers).collect()
}

#[test]
fn queue_head_goes_to_cell_with_most_idle_slots_without_overbooking()
 {
    let waiting = [
        work(1, "sales"),
        work(2, "sales"),
        work(3, "sales"),
        work(4, "sales"),
    ];
    let reports = BTreeMap::from([
        (CellId(2), report(10_000, &[("sales", 1)])),
        (CellId(3), report(10_000, &[("sales", 3)])),
    ]);
    let seen = |asked| Seen {
        asked,
        ..sight(&waiting, &reports)
    };
    assert_eq!(
        found(seen(BTreeMap::new())),
        [(1, 3), (2, 3), (3, 2), (4, 3)]
    );
    let asked = BTreeMap::from([(CellId(3), 3)]);
    assert_eq!(
        found(seen(asked)),
        [(1, 2)],
        "pending requests count against idle slots"
    );
}

#[test]
fn reported_agent_cost_overrides_default_cost() {
    let waiting = [work(1, "sales")];
    let mut dear = report(10_000, &[("sales", 9)]);
    dear.costs_ms.insert(kind("sales"), 25_000);
    let reports = BTreeMap::from([
        (CellId(2), report(10_000, &[("sales", 1)])),
        (CellId(3), dear),
    ]);
    let seen = Seen {
        cost_ms: &|_, _| 5_000,
        ..sight(&waiting, &reports)
    };
    assert_eq!(found(seen), [(1, 2)]);
}

#[test]
fn cheapest_cell_within_cost_budget_is_chosen() {
    let patient = |index, worth_ms| Work {
        worth_ms,
        ..work(index, "sales")
    };
    let waiting = [patient(1, 50_000), patient(2, 50_000), patient(3, 20_000)];
    let reports = BTreeMap::from([
        (CellId(2), report(10_000, &[("sales", 1)])),
        (CellId(3), report(10_000, &[("sales", 9)])),
    ]);
    let seen = Seen {
        cost_ms: &|_, cell| if cell == CellId(3) { 30_000 } else { 5_000 },
        ..sight(&waiting, &reports)
    };
    assert_eq!(found(seen), [(1, 2), (2, 3)]);
}

/// Returns a report with no idle agents, in which the head of the sales queue has waited
/// `waited_ms`.
fn line(waited_ms: u64, served_from: Option<u8>) -> Report {
    let line = Line {
        waiting: 9,
        staffed_from: Some(0),
        served_from,
        urgency: Some(Urgency::Normal),
        waited_ms,
    };
    let (mut told, queue) = (report(10_000, &[]), kind("sales").queue);
    told.lines.insert((queue, Residency::default()), line);
    told
}

#[test]
fn longest_waiting_conversations_are_queued_remotely() {
    let since = |index, waited_ms| Work {
        waited_ms,
        ..work(index, "sales")
    };
    let waiting = [since(1, 90_000), since(2, 80_000), since(3, 30_000)];
    let reports = BTreeMap::from([
        (CellId(2), line(20_000, Some(0))),
        (CellId(3), line(40_000, Some(0))),
        (CellId(4), line(0, None)),
    ]);
    let mut seen = Seen {
        cost_ms: &|_, _| 4_000,
        ..sight(&waiting, &reports)
    };
    assert_eq!(claims(&mut seen), []);
    let found = claims_in_line(&mut seen, &[]);
    let found: Vec<_> = found.iter().map(numbers).collect();
    // The third conversation has waited 10 s longer than the head of cell 2's queue. The minimum is
    // 9 s, and one request is already queued there.
    assert_eq!(found, [(1, 2), (2, 3), (3, 2)]);
}

/// Reference implementation that compares every conversation with every cell, without skipping any.
fn in_line_one_by_one(seen: &mut Seen<'_>) -> Vec<(u64, u32)> {
    let mut found = Vec::new();
    for work in seen.waiting {
        let (wish, sights) = (seen.wish(work, true), seen.sights(work));
        if let Some(cell) = wish.best(&sights) {
            let line = (cell, &work.kind.queue, work.urgency);
            *seen.in_line.entry(line).or_default() += 1;
            found.push((work.conversation.index.0, cell.0));
        }
    }
    found
}

#[test]
fn skipping_exhausted_categories_matches_exhaustive_search() {
    let urgencies = [Urgency::Emergency, Urgency::Normal, Urgency::Background];
    for round in 0..200_u64 {
        let drawn = |nth: u64, bound: u64| (round * 7_919 + nth * 104_729) % 1_009 % bound;
        let mut waiting: Vec<Work> = (0..40)
            .map(|nth| Work {
                urgency: urgencies[drawn(nth, 3) as usize],
                waited_ms: drawn(nth, 120) * 1_000,
                worth_ms: drawn(nth + 40, 120) * 1_000,
                ..work(nth, ["sales", "billing"][drawn(nth + 80, 2) as usize])
            })
            .collect();
        waiting.sort_by_key(|work| (work.urgency, Reverse(work.waited_ms)));
        let told = (2..5).map(|cell| {
            let waited_ms = drawn(u64::from(cell), 60) * 1_000;
            (CellId(cell), line(waited_ms, Some(0)))
        });
        let reports: BTreeMap<CellId, Report> = told.collect();
        let found = claims_in_line(&mut sight(&waiting, &reports), &[]);
        let found: Vec<_> = found.iter().map(numbers).collect();
        let one_by_one = in_line_one_by_one(&mut sight(&waiting, &reports));
        assert_eq!(found, one_by_one, "round {round}");
    }
}

#[test]
fn emergency_is_queued_despite_four_lower_priority_requests() {
    let mut waiting = [work(1, "sales")];
    waiting[0].urgency = Urgency::Emergency;
    let reports = BTreeMap::from([(CellId(2), line(60_000, Some(0)))]);
    let stands = |urgency| {
        let mut seen = sight(&waiting, &reports);
        let line = (CellId(2), &waiting[0].kind.queue, urgency);
        seen.in_line = BTreeMap::from([(line, 4)]);
        claims_in_line(&mut seen, &[]).len()
    };
    assert_eq!([Urgency::Normal, Urgency::Emergency].map(stands), [1, 0]);
}

#[test]
fn agent_idle_for_two_categories_is_requested_once() {
    let waiting = [work(1, "sales"), work(2, "billing")];
    let reports = BTreeMap::from([(CellId(2), report(10_000, &[("sales", 1), ("billing", 1)]))]);
    let seen = sight(&waiting, &reports);
    assert_eq!(found(seen), [(1, 2)]);
}

#[test]
fn stale_reports_other_categories_and_backed_off_cells_are_ignored() {
    let waiting = [work(1, "sales"), work(2, "billing")];
    let reports = BTreeMap::from([
        (CellId(2), report(1_000, &[("sales", 9), ("billing", 9)])),
        (CellId(3), report(6_000, &[("billing", 1)])),
    ]);
    let rest = Rest {
        refused: 1,
        until_ms: 7_000,
    };
    let resting = BTreeMap::from([((CellId(3), kind("billing")), rest)]);
    let seen = |now_ms| Seen {
        now_ms,
        resting: &resting,
        ..sight(&waiting, &reports)
    };
    assert_eq!(found(seen(6_500)), []);
    assert_eq!(found(seen(7_000)), [(2, 3)]);
    assert_eq!(found(seen(5_999)), [(1, 2), (2, 2)]);
}
