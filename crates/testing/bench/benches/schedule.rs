//! Benchmarks the schedule checks made for each offer: whether the queue is open, and whether the
//! agent's shift lasts long enough to finish the work.
//!
//! The cases include the slowest common ones: a closed weekend, and 24/7 hours whose only closure
//! is a holiday a year ahead.

use std::hint::black_box;
use std::sync::Arc;

use criterion::{Criterion, criterion_group, criterion_main};
use opening_hours::{Hours, Roster, Zone};

/// 2026-11-25 10:00 in Berlin, a Wednesday.
const WEDNESDAY_MS: u64 = 1_795_597_200_000;
/// The Saturday three days after `WEDNESDAY_MS`.
const SATURDAY_MS: u64 = WEDNESDAY_MS + 3 * 86_400_000;

fn offer(criterion: &mut Criterion) {
    let hours = |rules: &[&str]| {
        let zone = Zone::named("Europe/Berlin").expect("the time zone exists");
        Hours::parse(zone, rules.iter().copied()).expect("the rules are valid")
    };
    let weekdays = hours(&["mon-fri 08:00-20:00"]);
    let always = hours(&["daily 00:00-24:00", "2027-11-20 closed"]);
    let mut roster = Roster::new();
    let early = Arc::new(hours(&["mon-fri 06:00-14:00"]));
    for agent in 0..1_000 {
        roster.add(agent, Arc::clone(&early)).expect("the roster holds 1,000 agents");
    }
    criterion.bench_function("open on a weekday", |bencher| {
        bencher.iter(|| weekdays.at(black_box(WEDNESDAY_MS)));
    });
    criterion.bench_function("closed on a weekend", |bencher| {
        bencher.iter(|| weekdays.at(black_box(SATURDAY_MS)));
    });
    criterion.bench_function("open for a year", |bencher| {
        bencher.iter(|| always.at(black_box(WEDNESDAY_MS)));
    });
    criterion.bench_function("shift check for one of 1,000 agents", |bencher| {
        bencher.iter(|| {
            roster.shift_status(&black_box(700), WEDNESDAY_MS).has_time_for(WEDNESDAY_MS, 300_000)
        });
    });
}

criterion_group!(benches, offer);
criterion_main!(benches);
