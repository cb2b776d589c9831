//! Tests of the model on generated history with Poisson noise.

use std::array::from_fn;

use crate::forecasting::backtest::Backtest;
use crate::forecasting::model::{Calendar, Model, handle_times, reforecast_factor};
use crate::forecasting::series::{Day, DayHistory, Series, fill_short_gaps, total};

/// Returns `days` days that are open from 08:00 to 18:00, and twice as busy in the morning. Days 5
/// and 6 of each week have 40% of the `volume`.
fn history(days: Day, volume: impl Fn(Day) -> f64) -> Series {
    let mut state = 1_u64;
    let mut wait = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        -(((state >> 11) + 1) as f64 / 2_f64.powi(53)).ln()
    };
    let mut day = |day: Day| DayHistory {
        contacts: from_fn(|slot| {
            let share = [(16..26, 2.0), (26..36, 1.0)].into_iter();
            let share: f64 = share.filter(|band| band.0.contains(&slot)).map(|band| band.1).sum();
            let mut rest = volume(day) * share / 30.0 * if day % 7 > 4 { 0.4 } else { 1.0 };
            let arrivals = std::iter::repeat_with(|| {
                rest -= wait();
                rest
            });
            arrivals.take_while(|rest| *rest > 0.0).count() as f64
        }),
        ..DayHistory::default()
    };
    (0..days).map(|at| (at, day(at))).collect()
}

/// Checks a day's forecast from all of the history, to within 7%.
#[track_caller]
fn assert_forecast(series: &Series, calendar: &Calendar, day: Day, expected: f64) {
    let end = series.keys().last().unwrap() + 1;
    let found = total(&Model::fit(series, calendar, end).unwrap().contacts(day));
    assert!((found / expected - 1.0).abs() < 0.07, "{found}");
}

#[test]
fn it_beats_last_week_without_bias_and_with_honest_intervals() {
    for volume in [20.0, 300.0, 2_000.0] {
        let series = history(98, |_| volume);
        let backtest = Backtest::run(&series, &Calendar::default(), 98, 42);
        let found = backtest.accuracy(56).unwrap();
        assert!(found.wape < 0.9 * found.baseline_wape, "{found:?}");
        assert!(found.bias.abs() < 0.08, "{found:?}");
        assert!((0.75..0.85).contains(&found.interval_coverage), "{found:?}");
    }
}

#[test]
fn closed_hours_stay_empty() {
    let series = history(28, |_| 300.0);
    let calendar = Calendar::default();
    let contacts = Model::fit(&series, &calendar, 28).unwrap().contacts(28);
    assert_eq!(total(&contacts[..16]) + total(&contacts[36..]), 0.0);
}

#[test]
fn a_trend_continues() {
    let series = history(84, |day| 1_000.0 + 10.0 * f64::from(day));
    assert_forecast(&series, &Calendar::default(), 91, 1_910.0);
}

#[test]
fn last_years_peak_returns() {
    let is_peak = |day: Day| (50..80).contains(&(day % 364));
    let series = history(399, |day| if is_peak(day) { 450.0 } else { 300.0 });
    assert_forecast(&series, &Calendar::default(), 427, 450.0);
    assert_forecast(&series, &Calendar::default(), 399, 300.0);
}

#[test]
fn outages_spikes_and_gaps_are_ignored() {
    let mut series = history(70, |day| match day {
        63 => 50.0,
        65 => 9_000.0,
        _ => 1_000.0,
    });
    series.retain(|day, _| !(20..50).contains(day) && *day != 66);
    fill_short_gaps(&mut series, 70);
    assert_eq!(series.len(), 40);
    for day in 70..74 {
        assert_forecast(&series, &Calendar::default(), day, 1_000.0);
    }
}

#[test]
fn recent_history_displaces_an_old_import() {
    let mut series = history(70, |_| 5_000.0);
    let recent = history(14, |_| 500.0).into_iter();
    series.extend(recent.map(|(day, history)| (7_000 + day, history)));
    assert_forecast(&series, &Calendar::default(), 7_014, 500.0);
}

#[test]
fn a_holiday_resembles_its_namesake_and_campaign_days_teach_nothing() {
    let holidays = [(14, "quiet"), (28, "busy"), (72, "busy"), (79, "new")];
    let calendar = Calendar {
        holidays: holidays.map(|(day, name)| (day, name.to_owned())).into(),
        excluded: (56..70).collect(),
    };
    let series = history(70, |day| match day {
        14 => 500.0,
        28 => 1_500.0,
        56.. => 3_000.0,
        _ => 1_000.0,
    });
    for (day, expected) in [(70, 1_000.0), (72, 1_400.0), (79, 1_000.0)] {
        assert_forecast(&series, &calendar, day, expected);
    }
}

#[test]
fn two_days_give_a_rough_forecast_without_zeros() {
    let series = history(2, |_| 100.0);
    let calendar = Calendar::default();
    let model = Model::fit(&series, &calendar, 2).unwrap();
    assert!(model.is_rough);
    assert!((2..9).flat_map(|day| model.contacts(day)).all(|contacts| contacts > 0.0));
}

#[test]
fn a_slots_handle_time_needs_evidence() {
    let mut day = DayHistory::default();
    day.handled[..3].copy_from_slice(&[3_000.0, 3_000.0, 1.0]);
    day.handle_s[..3].copy_from_slice(&[300_000.0, 900_000.0, 800.0]);
    let found = handle_times(&Series::from([(0, day)])).unwrap();
    assert_eq!(found.map(f64::round)[..4], [101.0, 299.0, 219.0, 200.0]);
}

#[test]
fn the_reforecast_trusts_the_day_as_it_goes_on() {
    let after = |slots| reforecast_factor(&[150.0; 20][..slots], &[100.0; 20][..slots]);
    assert_eq!(after(0), None);
    assert!((1.1..1.2).contains(&after(1).unwrap()));
    assert!((1.4..1.5).contains(&after(20).unwrap()));
}
