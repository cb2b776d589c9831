//! Tests of periods and intervals.

use kit::{DAY_MS, HOUR_MS};

use crate::reporting::calendar::Calendar;
use crate::reporting::v1::{ReportInterval, ReportQuery};

fn period(zone: &str, from: &str, to: &str) -> (Calendar, std::ops::Range<u64>) {
    let query = ReportQuery {
        from_date: from.to_owned(),
        to_date: to.to_owned(),
        ..ReportQuery::default()
    };
    let calendar = Calendar::named(zone).unwrap();
    let period = calendar.period(&query, 0).unwrap();
    (calendar, period)
}

fn labels(zone: &str, [from, to]: [&str; 2], interval: ReportInterval) -> Vec<String> {
    let (calendar, period) = period(zone, from, to);
    let found = calendar.divide(&period, interval).unwrap();
    let intervals = found.edges.iter().zip(found.slots);
    let label = |(start, slot): (&u64, u32)| calendar.label(*start, slot.into(), interval);
    intervals.map(label).collect()
}

#[test]
fn days_with_a_clock_change_have_23_or_25_hours() {
    let hours = |day| labels("Europe/Berlin", [day, day], ReportInterval::Hour);
    assert_eq!(hours("2026-03-29").len(), 23);
    let autumn = hours("2026-10-25");
    assert_eq!(autumn.len(), 25);
    assert_eq!(autumn[2..4], ["2026-10-25 02:00 +02:00", "2026-10-25 02:00 +01:00"]);
    let week = labels("Europe/Berlin", ["2026-10-25"; 2], ReportInterval::HourOfWeek);
    assert_eq!(week[2..5], ["Sun 02:00", "Sun 02:00", "Sun 03:00"]);
}

#[test]
fn intervals_follow_the_local_calendar() {
    let hours = labels("Asia/Kathmandu", ["2026-01-01"; 2], ReportInterval::Hour);
    assert_eq!(hours[1], "2026-01-01 01:00 +05:45");
    let range = ["2026-01-30", "2026-02-10"];
    let weeks = labels("America/New_York", range, ReportInterval::Week);
    assert_eq!(weeks, ["2026-01-30", "2026-02-02", "2026-02-09"]);
    assert_eq!(labels("", range, ReportInterval::Month), ["2026-01", "2026-02"]);
    // In Chile, this day starts at 01:00.
    let days = labels("America/Santiago", ["2026-09-05", "2026-09-07"], ReportInterval::Day);
    assert_eq!(days, ["2026-09-05", "2026-09-06", "2026-09-07"]);
}

#[test]
fn previous_period_has_the_same_days_and_the_same_elapsed_time() {
    let (calendar, week) = period("Europe/Berlin", "2026-10-26", "2026-11-01");
    let whole = calendar.previous(&week, u64::MAX);
    assert_eq!(whole, period("Europe/Berlin", "2026-10-19", "2026-10-25").1);
    assert_eq!(whole.end - whole.start, 7 * DAY_MS + HOUR_MS);
    let begun = calendar.previous(&week, week.start + 9 * HOUR_MS);
    assert_eq!(begun, whole.start..whole.start + 9 * HOUR_MS);
}

#[test]
fn heat_map_covers_several_years() {
    let (calendar, years) = period("", "2024-01-01", "2026-12-31");
    let slots = calendar.divide(&years, ReportInterval::HourOfWeek).unwrap().slots;
    assert_eq!((slots.len(), slots.iter().max()), (1_096 * 24, Some(&167)));
}

#[test]
fn extreme_periods_are_refused() {
    let calendar = Calendar::named("").unwrap();
    for (from, to, from_wall_ms, days) in [
        ("2026-02-02", "2026-02-01", 0, 0),
        ("2010-01-01", "2026-01-01", 0, 0),
        ("yesterday", "", 0, 0),
        ("", "9999-12-31", 0, 0),
        ("", "", u64::MAX, 0),
        ("", "2026-01-01", 0, u32::MAX),
    ] {
        let query = ReportQuery {
            from_date: from.to_owned(),
            to_date: to.to_owned(),
            from_wall_ms,
            days,
            ..ReportQuery::default()
        };
        assert!(calendar.period(&query, DAY_MS).is_err(), "{query:?}");
    }
    assert!(Calendar::named("Mars/Olympus").is_err());
    let (calendar, year) = period("", "2026-01-01", "2026-12-31");
    assert!(calendar.divide(&year, ReportInterval::QuarterHour).is_err());
}
