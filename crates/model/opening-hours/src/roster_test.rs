//! Tests for the roster: 24-hour shift coverage, end-of-shift checks, working-time warnings and
//! rest time.
//!
//! The coverage tests run in every zone of the tz database, in years that include every kind of
//! clock change. Rule parsing is tested in `hours_test`.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use jiff::tz::TimeZoneDatabase;
use proptest::prelude::*;
use types::time_units::HOUR_MS;

use crate::hours_test::{at, hours};
use crate::{Roster, ScheduleWarning, ShiftStatus, WorkingTimeLimits, Zone};

/// A clock change affects no daily shift that is further away than this.
const MARGIN_MS: u64 = 72 * HOUR_MS;

fn on(until: &str) -> ShiftStatus {
    ShiftStatus::On { until_ms: Some(at(until)) }
}

/// Builds a roster with one numbered agent for each of `shifts`, which together cover 24 hours.
fn around_the_clock(zone: &str, shifts: &[String]) -> Roster<usize> {
    let mut roster = Roster::new();
    for (agent, shift) in shifts.iter().enumerate() {
        roster.add(agent, Arc::new(hours(zone, &[shift]))).unwrap();
    }
    roster
}

/// Steps from one shift change to the next and asserts that exactly one agent is on shift at all
/// times. Returns the length of each shift.
fn assert_continuous_coverage(roster: &Roster<usize>, from_ms: u64, until_ms: u64) -> Vec<u64> {
    let mut lengths = Vec::new();
    let mut at_ms = from_ms;
    while at_ms < until_ms {
        let mut ends = Vec::new();
        let mut next_ms = None;
        for agent in 0.. {
            match roster.shift_status(&agent, at_ms) {
                ShiftStatus::On { until_ms } => ends.extend(until_ms),
                ShiftStatus::Off { next_ms: next } => {
                    next_ms = next_ms.into_iter().chain(next).min()
                }
                ShiftStatus::Unscheduled => break,
            }
        }
        assert_eq!(ends.len(), 1, "{} agents on shift at {at_ms}", ends.len());
        // No other shift starts before this one ends, so there is no overlap until the next step.
        assert!(next_ms >= Some(ends[0]), "overlap after {at_ms}");
        lengths.push(ends[0] - at_ms);
        at_ms = ends[0];
    }
    lengths
}

fn start_of(year: u32) -> u64 {
    at(&format!("{year}-01-01T00:00Z"))
}

/// Returns the offsets of `zone` in `year` and its margins, in seconds, by the time from which each
/// applies.
fn offsets(zone: &str, year: u32) -> BTreeMap<u64, i32> {
    let zone = TimeZoneDatabase::bundled().get(zone).unwrap();
    let from_ms = start_of(year) - MARGIN_MS;
    let until_ms = start_of(year + 1) + MARGIN_MS;
    let from = Timestamp::from_millisecond(from_ms.cast_signed()).unwrap();
    let mut offsets = BTreeMap::from([(from_ms, zone.to_offset(from).seconds())]);
    for change in zone.following(from) {
        let at_ms = change.timestamp().as_millisecond().cast_unsigned();
        if at_ms > until_ms {
            break;
        }
        offsets.insert(at_ms, change.offset().seconds());
    }
    offsets
}

#[test]
fn three_eight_hour_shifts_have_no_gap_or_overlap_in_any_zone() {
    let shifts = ["06:00-14:00", "14:00-22:00", "22:00-06:00"].map(|time| format!("daily {time}"));
    let mut zones = 0;
    let mut uneven = 0;
    // Zones with the same offsets throughout a year have the same shifts.
    let mut checked = BTreeMap::new();
    for zone in Zone::names() {
        let roster = around_the_clock(&zone, &shifts);
        // In 2011, Samoa skipped a day and Newfoundland changed its clocks at 00:01. 2026 covers
        // the current rules.
        for year in [2011, 2026] {
            let lengths = checked.entry(offsets(&zone, year)).or_insert_with(|| {
                assert_continuous_coverage(&roster, start_of(year), start_of(year + 1))
            });
            uneven += lengths[1..].iter().filter(|length| **length != 8 * HOUR_MS).count();
        }
        zones += 1;
    }
    assert!(zones > 500, "{zones} zones");
    // Confirm that clock changes were exercised: a shift that spans one is not eight hours long.
    assert!(uneven > 500, "{uneven} uneven shifts");
}

#[test]
fn night_shift_lasts_seven_or_nine_hours_across_dst_change() {
    let shifts = ["06:00-14:00", "14:00-22:00", "22:00-06:00"].map(|time| format!("daily {time}"));
    let roster = around_the_clock("Europe/Berlin", &shifts);
    assert_eq!(roster.shift_status(&2, at("2026-03-28T22:00+01")), on("2026-03-29T06:00+02"));
    assert_eq!(roster.shift_status(&2, at("2026-10-24T22:00+02")), on("2026-10-25T06:00+01"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn arbitrary_shift_boundaries_have_no_gap_or_overlap(
        zone in any::<proptest::sample::Index>(),
        edges in proptest::collection::btree_set(0_u32..1_440, 2..6),
        year in 1971_u32..2100,
        hour in 0_u64..365 * 24,
    ) {
        let mut zones: Vec<String> = Zone::names().collect();
        zones.sort();
        let time = |minute: &u32| format!("{:02}:{:02}", minute / 60, minute % 60);
        let edges: Vec<u32> = edges.into_iter().collect();
        let next = edges.iter().skip(1).chain(edges.first());
        let shifts: Vec<String> = edges
            .iter()
            .zip(next)
            .map(|(from, until)| format!("daily {}-{}", time(from), time(until)))
            .collect();
        let zone = zone.get::<String>(&zones);
        let roster = around_the_clock(zone, &shifts);
        // The days between clock changes are all alike, so check every change and one random time.
        for at_ms in offsets(zone, year).into_keys().chain([start_of(year) + hour * HOUR_MS]) {
            assert_continuous_coverage(&roster, at_ms - MARGIN_MS, at_ms + MARGIN_MS);
        }
    }
}

#[test]
fn work_fits_if_it_finishes_by_end_of_shift() {
    let mut roster = Roster::new();
    let early = Arc::new(hours("Europe/Berlin", &["mon-fri 06:00-14:00"]));
    roster.add("ana", Arc::clone(&early)).unwrap();
    let now_ms = at("2026-11-23T13:45+01");
    let duty = roster.shift_status(&"ana", now_ms);
    assert!(duty.has_time_for(now_ms, 15 * 60_000));
    assert!(!duty.has_time_for(now_ms, 15 * 60_000 + 1));
    assert!(!duty.has_time_for(now_ms, u64::MAX));
    assert!(!roster.shift_status(&"ana", at("2026-11-23T14:00+01")).has_time_for(now_ms, 0));
    // An agent without shifts is not restricted.
    assert_eq!(roster.shift_status(&"ben", now_ms), ShiftStatus::Unscheduled);
    assert!(ShiftStatus::Unscheduled.has_time_for(now_ms, HOUR_MS));
    // Back-to-back shifts are merged.
    roster.add("ana", Arc::new(hours("Europe/Berlin", &["mon 14:00-18:00"]))).unwrap();
    assert_eq!(roster.shift_status(&"ana", now_ms), on("2026-11-23T18:00+01"));
}

#[test]
fn warns_about_short_rest_and_overtime_but_not_breaks() {
    let mut roster = Roster::new();
    let shifts = hours(
        "Europe/Berlin",
        &[
            "mon 14:00-22:00",
            "tue 06:00-10:00, 14:00-18:00",
            "wed-thu 08:00-16:00",
            "fri 08:00-17:00",
        ],
    );
    roster.add("ana", Arc::new(shifts)).unwrap();
    let marks = roster.warnings(&"ana", at("2026-11-26T00:00+01"), 1, WorkingTimeLimits::default());
    let expected = [
        ScheduleWarning::Overtime { start_ms: at("2026-11-23T14:00+01"), excess_ms: HOUR_MS },
        ScheduleWarning::ShortRest { start_ms: at("2026-11-24T06:00+01"), rest_ms: 8 * HOUR_MS },
    ];
    assert_eq!(marks, expected);
    let lax = WorkingTimeLimits { min_rest_ms: 8 * HOUR_MS, max_week_ms: 41 * HOUR_MS };
    assert_eq!(roster.warnings(&"ana", at("2026-11-26T00:00+01"), 13, lax), []);
}

#[test]
fn rest_before_monday_shift_accounts_for_sunday_shift() {
    let mut roster = Roster::new();
    let shifts = hours("Europe/Berlin", &["sun 22:00-06:00", "mon 14:00-22:00"]);
    roster.add("ana", Arc::new(shifts)).unwrap();
    let marks = roster.warnings(&"ana", at("2026-11-23T12:00+01"), 1, WorkingTimeLimits::default());
    let short =
        ScheduleWarning::ShortRest { start_ms: at("2026-11-23T14:00+01"), rest_ms: 8 * HOUR_MS };
    assert_eq!(marks, [short]);
}

#[test]
fn rest_is_measured_from_end_of_last_shift() {
    let mut roster = Roster::new();
    let early = Arc::new(hours("Europe/Berlin", &["mon-fri 06:00-14:00"]));
    roster.add("ana", early).unwrap();
    let rested = |time| roster.ms_since_last_shift(&"ana", at(time));
    assert_eq!(rested("2026-11-23T20:00+01"), Some(6 * HOUR_MS));
    assert_eq!(rested("2026-11-23T14:00+01"), Some(0));
    assert_eq!(rested("2026-11-23T05:00+01"), Some(63 * HOUR_MS), "a weekend");
    assert_eq!(roster.ms_since_last_shift(&"cem", at("2026-11-23T20:00+01")), None);
}
