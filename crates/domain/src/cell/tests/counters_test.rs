//! Tests for queue statistics, which are derived entirely from the log.

use super::support::*;
use crate::cell::command::*;
use crate::cell::derived::Gauges;
use crate::ids::CellTime;

#[test]
fn gauges_track_conversation_phases() {
    let mut floor = Floor::with(|plan| plan.agents.get_mut(&agent("ana")).unwrap().capacity = 75);
    floor.log_in("ana");
    let a = floor.active("a");
    floor.active("b");
    let c = floor.active("c");
    floor.hold(a).unwrap();
    floor.close_by(c, Actor::Customer).unwrap();
    floor.open("d");
    floor.open("e");
    let view = floor.queue_view("sales");
    let gauges = view.gauges[&site("fra")];
    assert_eq!(
        gauges,
        Gauges {
            waiting: 1,
            offered: 1,
            active: 1,
            on_hold: 1,
            wrap_up: 1,
            ..Gauges::default()
        }
    );
}

#[test]
fn answers_and_abandons_are_counted_against_service_level_threshold() {
    let mut floor = Floor::new();
    floor.open("quick");
    floor.at += 4_000;
    floor.log_in("ana");
    let quick = floor.line("sales").first().copied();
    assert!(quick.is_none(), "the conversation is offered immediately");
    let ids: Vec<_> = floor
        .state()
        .conversations()
        .map(|found| found.id)
        .collect();
    floor.accept(ids[0]);
    floor.not_ready("ana");
    let slow = floor.open("slow");
    let leaves = floor.open("leaves");
    let short = floor.open("short");
    floor.at += 9_999;
    floor.close_by(short, Actor::Customer).unwrap();
    floor.at += 11_000;
    floor.close_by(leaves, Actor::Customer).unwrap();
    floor.ready("ana");
    floor.accept(slow);
    let totals = floor.state().totals(&queue("sales"));
    assert_eq!(
        (totals.entered, totals.answered, totals.answered_in),
        (4, 2, 1)
    );
    assert_eq!(
        (
            totals.abandoned,
            totals.abandoned_in,
            totals.abandoned_short
        ),
        (2, 1, 1)
    );
    assert_eq!(
        (totals.answer_wait_ms, totals.answer_wait_ms_max),
        (4_000 + 20_999, 20_999)
    );
    // The default service level (definition 4) is answered in time / (answered + abandoned after
    // the threshold) = 1 / 3.
    assert_eq!(floor.queue_view("sales").service_level_bp, Some(3_333));
}

#[test]
fn recent_stats_cover_only_last_half_hour() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    for customer in ["a", "b", "c"] {
        let quick = floor.active(customer);
        floor.close_by(quick, Actor::Customer).unwrap();
        floor.finish(quick).unwrap();
    }
    floor.wait_ms(3_600_000);
    floor.not_ready("ana");
    let slow = floor.open("d");
    floor.at += 60_000;
    floor.ready("ana");
    floor.accept(slow);
    let view = floor.queue_view("sales");
    assert_eq!(view.service_level_bp, Some(7_500));
    let recent = view.recent[&site("fra")];
    assert_eq!((recent.answered, recent.answered_in), (1, 0));
    floor.at += 1_800_000;
    assert!(floor.queue_view("sales").recent.is_empty());
    assert_eq!(floor.state().totals(&queue("sales")).answered, 4);
}

#[test]
fn counters_survive_leader_change() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let first = floor.active("a");
    floor.close_by(first, Actor::Customer).unwrap();
    floor.finish(first).unwrap();
    let before = floor.state().totals(&queue("sales"));
    assert_eq!(before.answered, 1);
    floor.leader_starts(5_000);
    assert_eq!(floor.state().totals(&queue("sales")), before);
    floor.active("b");
    assert_eq!(floor.state().totals(&queue("sales")).answered, 2);
}

#[test]
fn accept_after_requeue_is_not_a_second_answer() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("a");
    floor.wait_ms(120_000);
    floor.accept(id);
    let totals = floor.state().totals(&queue("sales"));
    assert_eq!((totals.answered, totals.requeued), (1, 1));
}

#[test]
fn first_response_time_counts_from_open() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("a");
    floor.at += 7_000;
    floor.agent_says(id, "hello");
    floor.agent_says(id, "again");
    let totals = floor.state().totals(&queue("sales"));
    assert_eq!(
        (totals.first_responses, totals.first_response_ms),
        (1, 7_000)
    );
}

#[test]
fn handle_time_includes_wrap_up_and_excludes_hold() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("a");
    floor.at += 10_000;
    floor.hold(id).unwrap();
    floor.at += 100_000;
    floor.resume(id).unwrap();
    floor.at += 5_000;
    floor.close_by(id, Actor::Customer).unwrap();
    floor.at += 3_000;
    floor.finish(id).unwrap();
    let totals = floor.state().totals(&queue("sales"));
    assert_eq!(
        (totals.handled, totals.handle_ms, totals.wrap_up_ms),
        (1, 18_000, 3_000)
    );
    assert_eq!(floor.conversation(id).handled_ms, 18_000);
}

#[test]
fn queue_wait_and_total_age_are_tracked_separately() {
    let mut floor = Floor::new();
    let id = floor.open("a");
    floor.at += 30_000;
    floor
        .transfer(id, supervisor(), Target::Queue(queue("billing")))
        .unwrap();
    floor.at += 5_000;
    floor.log_in("ana");
    floor.accept(id);
    assert_eq!(
        floor.state().totals(&queue("billing")).answer_wait_ms,
        5_000,
        "the wait counts from entering this queue"
    );
    let found = floor.conversation(id);
    assert_eq!(
        floor.cell.now().since_ms(found.created_at),
        35_000,
        "the age counts from creation"
    );
}

#[test]
fn longest_wait_is_that_of_queue_head() {
    let mut floor = Floor::new();
    floor.open("a");
    floor.at += 5_000;
    floor.open("b");
    floor.at += 1_000;
    assert_eq!(floor.queue_view("sales").longest_wait_ms, 6_000);
}

#[test]
fn longest_wait_counts_from_entering_this_queue() {
    let mut floor = Floor::new();
    let moved = floor.open("a");
    floor.at += 60_000;
    let waits = floor.open_in("b", "billing");
    floor.at += 5_000;
    floor
        .transfer(moved, supervisor(), Target::Queue(queue("billing")))
        .unwrap();
    floor.at += 1_000;
    floor.apply(Command::tick());
    assert_eq!(floor.line("billing"), [moved, waits], "the transferred conversation keeps its full age");
    let longest_wait_ms = |floor: &Floor| {
        let view = floor.queue_view("billing");
        view.longest_wait_ms
    };
    assert_eq!(longest_wait_ms(&floor), 6_000);
    floor.close_by(waits, Actor::Customer).unwrap();
    assert_eq!(longest_wait_ms(&floor), 1_000);
}

#[test]
fn short_abandon_threshold_is_10_s_on_chat_and_5_s_on_voice() {
    for (account, threshold_ms) in [("web", 10_000), ("voice", 5_000)] {
        for (waited_ms, short) in [(threshold_ms - 1, 1), (threshold_ms, 0)] {
            let mut floor = Floor::new();
            let id = floor.open_on("zoe", account);
            floor.at += waited_ms;
            floor.close_by(id, Actor::Customer).unwrap();
            let totals = floor.state().totals(&queue("sales"));
            assert_eq!(
                (totals.abandoned, totals.abandoned_short),
                (1, short),
                "{waited_ms} ms on {account}"
            );
        }
    }
}

#[test]
fn service_level_threshold_is_inclusive() {
    for (waited_ms, within) in [(20_000, 1), (20_001, 0)] {
        let mut floor = Floor::new();
        let answered = floor.open("zoe");
        let leaves = floor.open("yan");
        floor.at += waited_ms;
        floor.close_by(leaves, Actor::Customer).unwrap();
        floor.log_in("ana");
        floor.accept(answered);
        let totals = floor.state().totals(&queue("sales"));
        assert_eq!((totals.answered, totals.abandoned), (1, 1));
        assert_eq!(
            (totals.answered_in, totals.abandoned_in),
            (within, within),
            "{waited_ms} ms"
        );
    }
}

#[test]
fn time_totals_saturate() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let (one, two) = (floor.active("a"), floor.active("b"));
    // Leave headroom for the wall clock, which is ahead of cell time.
    floor.at = u64::MAX - (1 << 45);
    floor.agent_says(one, "hello");
    floor.agent_says(two, "hello");
    floor.close_by(one, Actor::Customer).unwrap();
    floor.close_by(two, Actor::Customer).unwrap();
    let totals = floor.state().totals(&queue("sales"));
    assert_eq!(totals.first_response_ms, u64::MAX);
    assert_eq!(totals.handle_ms, u64::MAX);
    assert_eq!(totals.plus(&totals).handle_ms, u64::MAX);
}

#[test]
fn occupancy_counts_only_used_capacity_of_not_ready_agents() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    floor.active("a");
    floor.log_in("ben");
    let busy = |floor: &Floor| {
        let crew = floor.queue_view("sales").crew;
        (crew.occupancy.used, crew.occupancy.units)
    };
    assert_eq!(busy(&floor), (25, 200));
    floor.not_ready("ana");
    floor.not_ready("ben");
    assert_eq!(busy(&floor), (25, 25));
}

#[test]
fn longest_wait_is_reported_per_site() {
    let mut floor = Floor::new();
    let first = CellTime(floor.at);
    floor.open("a");
    floor.at += 5_000;
    floor.open("b");
    floor.at += 5_000;
    let mut far = floor.open_command("c");
    far.site = site("iad");
    floor.opened(far);
    let longest = floor.state().longest_by_site(&queue("sales"));
    assert_eq!(longest[&site("fra")], first);
    assert_eq!(longest[&site("iad")], first.plus_ms(10_000));
}
