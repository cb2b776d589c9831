//! Tests of the figures that reports compute from facts.

use kit::{DAY_MS, HOUR_MS, MINUTE_MS};
use proto_api::v1::Principal;
use records::{Records, Time, Txn};

use crate::reporting::facts::{Entry, Names, Series, pack_all};
use crate::reporting::reports::Plan;
use crate::reporting::scan::cells::CellResults;
use crate::reporting::scan::scan_test::record;
use crate::reporting::stored::{CellScan, Fact, Output, Presence, StatusDay};
use crate::reporting::v1::{ReportInterval, ReportLine, ReportQuery, RunReportResponse};

/// The start of the first of the three days that are reported.
const START_MS: u64 = 20_000 * DAY_MS;
/// Noon on the third day.
const NOW_MS: u64 = START_MS + 2 * DAY_MS + 12 * HOUR_MS;
const HOUR: u32 = HOUR_MS as u32;

/// Stores each fact in a block of its own. Ann has been ready since before the period.
fn store(facts: &[Fact]) -> Records {
    let mut status = StatusDay { agent: "ann".to_owned(), ..StatusDay::default() };
    status.push(0, Presence::Ready);
    let mut puts = vec![record(&status)];
    for (number, fact) in (0..).zip(facts) {
        let series = if fact.is_request {
            Series::Tickets
        } else if fact.is_asynchronous {
            Series::Waits
        } else {
            Series::Conversations
        };
        let entry = Entry { fact: Fact { number, ..*fact }, names: Names::default() };
        puts.extend(pack_all(series, &[entry], 0).iter().map(record));
    }
    let mut records = Records::default();
    records.write(&Txn { puts, ..Txn::default() }, Time::default(), None);
    records
}

fn by_day() -> ReportQuery {
    ReportQuery { days: 3, interval: ReportInterval::Day.into(), ..ReportQuery::default() }
}

fn report(facts: &[Fact], query: ReportQuery) -> RunReportResponse {
    let records = store(facts);
    let plan = Plan::new(query, &Principal::default(), NOW_MS).unwrap();
    let scan = plan.scan(&plan.period).unwrap();
    let rows = scan.parts().into_iter().flat_map(|part| part.run(&records, NOW_MS).unwrap().rows);
    let found = CellResults { rows: rows.collect(), ..CellResults::default() };
    plan.assemble(&scan, &found, None).unwrap()
}

/// Returns the totals in business time and in calendar time.
fn totals(facts: &[Fact]) -> [ReportLine; 2] {
    let total = |calendar_time| report(facts, ReportQuery { calendar_time, ..by_day() }).total;
    [false, true].map(|calendar_time| total(calendar_time).unwrap())
}

fn column(report: &RunReportResponse, id: &str) -> Vec<f64> {
    report.rows.iter().chain(&report.total).map(|row| row.values[id]).collect()
}

fn chat(wait_s: u32) -> Fact {
    Fact {
        opened_wall_ms: START_MS,
        ended_wall_ms: START_MS + HOUR_MS,
        is_offered: true,
        is_answered: true,
        reply_ms: Some(1_000),
        wait_ms: wait_s * 1_000,
        business_wait_ms: wait_s * 1_000,
        ..Fact::default()
    }
}

/// Returns a mail with a target of an hour, which has waited this long.
fn waiting_mail(age_ms: u64) -> Fact {
    Fact {
        opened_wall_ms: NOW_MS - age_ms,
        is_first: true,
        is_offered: true,
        is_asynchronous: true,
        is_interruptible: true,
        is_waiting: true,
        threshold_ms: HOUR,
        business_due_ms: HOUR,
        ..Fact::default()
    }
}

fn ticket(opened_wall_ms: u64, ended_wall_ms: u64) -> Fact {
    let is_resolved = ended_wall_ms != 0;
    Fact { opened_wall_ms, ended_wall_ms, is_request: true, is_resolved, ..Fact::default() }
}

#[test]
fn one_mail_answered_and_nine_overdue_is_ten_percent() {
    let answered = Fact {
        is_waiting: false,
        met_service_level: Some(true),
        business_met_service_level: Some(true),
        response_ms: Some(HOUR),
        business_response_ms: HOUR,
        ..waiting_mail(5 * HOUR_MS)
    };
    let mut facts = vec![waiting_mail(11 * HOUR_MS); 9];
    // The second can still be answered in time.
    facts.extend([answered, waiting_mail(HOUR_MS)]);
    for total in totals(&facts) {
        let ids = ["received", "overdue", "service_level", "first_reply_in_time", "offered"];
        assert_eq!(ids.map(|id| total.values[id]), [11.0, 9.0, 0.1, 0.1, 0.0]);
        let times = ["first_reply_time", "first_reply_median"].map(|id| total.values[id]);
        assert_eq!(times, [10.0 * 3_600.0, 11.0 * 3_600.0]);
    }
}

#[test]
fn mail_from_the_night_has_one_deadline_and_two_lengths() {
    let mail = |hours: u64| Fact { business_due_ms: 13 * HOUR, ..waiting_mail(hours * HOUR_MS) };
    let figures =
        |total: ReportLine| [total.values["overdue"], total.values["first_reply_time"] / 3_600.0];
    assert_eq!(totals(&[mail(12), mail(14)]).map(figures), [[1.0, 2.0], [1.0, 14.0]]);
}

#[test]
fn chat_from_the_night_is_late_only_in_calendar_time() {
    let waiting =
        Fact { is_asynchronous: false, business_due_ms: 13 * HOUR, ..waiting_mail(12 * HOUR_MS) };
    let answered = Fact {
        is_waiting: false,
        met_service_level: Some(false),
        business_met_service_level: Some(true),
        ..waiting
    };
    let figures = |total: ReportLine| [total.values["service_level"], total.values["overdue"]];
    assert_eq!(totals(&[waiting, answered]).map(figures), [[1.0, 0.0], [0.0, 1.0]]);
}

#[test]
fn early_abandons_alone_give_no_service_level() {
    let left = Fact {
        is_answered: false,
        is_abandoned: true,
        business_met_service_level: Some(true),
        ..chat(1)
    };
    assert!(!totals(&[left])[0].values.contains_key("service_level"));
}

#[test]
fn percentiles_of_the_total_are_over_all_days() {
    let mut facts = Vec::from_iter((1..=9).map(chat));
    facts.push(Fact { opened_wall_ms: START_MS + DAY_MS, ..chat(955) });
    let [total, _] = totals(&facts);
    assert_eq!(["asa", "wait_median", "wait_p90"].map(|id| total.values[id]), [100.0, 5.0, 9.0]);
}

#[test]
fn transfer_counts_for_both_agents_and_once_as_a_conversation() {
    let first = Fact { is_first: true, is_transferred: true, handle_ms: 10_000, ..chat(1) };
    let second = Fact { follows_agent: true, handle_ms: 50_000, ..chat(1) };
    let [total, _] = totals(&[first, second]);
    let ids = ["conversations", "offered", "handled", "transfers", "aht", "fcr"];
    assert_eq!(ids.map(|id| total.values[id]), [1.0, 2.0, 2.0, 1.0, 30.0, 0.0]);
}

#[test]
fn work_counts_toward_the_occupancy_of_the_intervals_in_which_it_was_done() {
    let across_midnight = Fact {
        opened_wall_ms: START_MS - HOUR_MS,
        ended_wall_ms: START_MS + 6 * HOUR_MS,
        handle_ms: 7 * HOUR,
        load_permille: 1_000,
        ..chat(0)
    };
    let opened_wall_ms = NOW_MS - 3 * HOUR_MS;
    let open = Fact { opened_wall_ms, ended_wall_ms: 0, handle_ms: 0, ..across_midnight };
    let found = report(&[across_midnight, open], by_day());
    assert_eq!(column(&found, "occupancy"), [0.25, 0.0, 0.25, 0.15]);
}

/// Returns a ticket that has been open for 100 days, one from before the period that is resolved on its
/// second day, one that is resolved on the first day and reopened on the third, and one that is over.
fn tickets() -> [Fact; 5] {
    [
        ticket(START_MS - 100 * DAY_MS, 0),
        Fact {
            resolution_s: Some(950_400),
            business_resolution_s: 200_000,
            ..ticket(START_MS - 10 * DAY_MS, START_MS + DAY_MS)
        },
        ticket(START_MS, START_MS + HOUR_MS),
        Fact { index: 1, prior_age_s: 2 * 86_400, ..ticket(START_MS + 2 * DAY_MS, 0) },
        ticket(START_MS - DAY_MS, START_MS - MINUTE_MS),
    ]
}

#[test]
fn tickets_count_when_they_are_created_resolved_and_reopened() {
    let found = report(&tickets(), by_day());
    assert_eq!(column(&found, "tickets"), [1.0, 0.0, 0.0, 1.0]);
    assert_eq!(column(&found, "tickets_resolved"), [1.0, 1.0, 0.0, 2.0]);
    assert_eq!(column(&found, "tickets_reopened"), [0.0, 0.0, 1.0, 1.0]);
    let times = totals(&tickets()).map(|total| total.values["resolution_time"]);
    assert_eq!(times, [200_000.0, 950_400.0]);
}

#[test]
fn backlog_is_that_of_the_end_of_each_interval_and_does_not_add_up() {
    let found = report(&tickets(), by_day());
    assert_eq!(column(&found, "backlog"), [2.0, 1.0, 2.0, 2.0]);
    assert_eq!(
        column(&found, "backlog_age"),
        [56.0, 102.0, 52.5, 52.5].map(|days| days * 86_400.0)
    );
    let weekly = ReportQuery { interval: ReportInterval::HourOfWeek.into(), ..by_day() };
    assert!(!report(&tickets(), weekly).total.unwrap().values.contains_key("backlog"));
}

#[test]
fn drill_down_lists_the_tickets_that_a_figure_counts() {
    let records = store(&tickets());
    for (measure, expected) in
        [("backlog", ["T0-3#1", "T0-0#0"]), ("tickets_resolved", ["T0-2#0", "T0-1#0"])]
    {
        let scan = CellScan {
            output: Output::Facts.into(),
            edges: vec![START_MS, START_MS + 3 * DAY_MS],
            slots: vec![0],
            measure: measure.to_owned(),
            limit: 10,
            ..CellScan::default()
        };
        let rows = scan.run(&records, NOW_MS).unwrap().rows;
        assert_eq!(Vec::from_iter(rows.into_iter().map(|row| row.key)), expected);
    }
}

#[test]
fn report_of_two_years_counts_each_fact_once_in_its_two_parts() {
    let mut facts = tickets().to_vec();
    facts.extend([chat(1), Fact { opened_wall_ms: NOW_MS - 729 * DAY_MS, ..chat(3) }]);
    let total = report(&facts, ReportQuery { days: 730, ..by_day() }).total.unwrap();
    let ids = ["offered", "asa", "tickets", "backlog"];
    assert_eq!(ids.map(|id| total.values[id]), [2.0, 2.0, 4.0, 2.0]);
}

#[test]
fn query_chooses_its_measures() {
    let only = |id: &str| ReportQuery { measures: vec![id.to_owned()], ..by_day() };
    let total = report(&[chat(1)], only("wait_p90")).total.unwrap();
    assert_eq!(total.values, [("wait_p90".to_owned(), 1.0)].into());
    assert!(Plan::new(only("happiness"), &Principal::default(), NOW_MS).is_err());
}
