//! Infers how long the intervals of an imported file are, and divides them into half hours.
//!
//! A file names only the start of each interval, may leave out those without conversations, and may
//! change its resolution. The lengths therefore follow from the gaps between neighboring starts.

use crate::forecasting::series::SLOT_MINUTES;

/// The number of equal gaps in a row that prove a length. Fewer can be missing rows.
const RUN_GAPS: usize = 3;
/// The number of gaps from which the length is inferred until a run proves one.
const FIRST_GAPS: usize = 24;
const LENGTH_MINUTES_MAX: u64 = 12 * 60;

fn greatest_common_divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

/// Returns the length of each interval, given their starts in ascending order. Both are in minutes.
/// A single interval is a half hour. A few are at most an hour each if some of them `may_be_missing`.
pub(crate) fn lengths(starts: &[u64], may_be_missing: bool) -> Vec<u64> {
    // A longer gap is a closure. It says nothing about the length, and the clocks may change in it.
    let gaps = starts.windows(2).map(|pair| pair[1] - pair[0]);
    let gaps: Vec<u64> = gaps.map(|gap| if gap > LENGTH_MINUTES_MAX { 0 } else { gap }).collect();
    let first: Vec<u64> = gaps.iter().copied().filter(|gap| *gap > 0).take(FIRST_GAPS).collect();
    let longest = match first.first() {
        Some(&gap) if !may_be_missing || first.len() == FIRST_GAPS => gap,
        _ if gaps.is_empty() => SLOT_MINUTES,
        _ => 60,
    };
    let mut length = first.into_iter().fold(longest, greatest_common_divisor);
    let mut lengths = Vec::new();
    for at in 0..starts.len() {
        let gap = gaps.get(at).copied().unwrap_or(0);
        let run = gaps.get(at..at + RUN_GAPS);
        let is_proven = gap > 0 && run.is_some_and(|run| run.iter().all(|other| *other == gap));
        length = if is_proven { gap } else { greatest_common_divisor(length, gap) };
        lengths.push(length);
    }
    lengths
}

/// Divides an interval that starts at a minute of the local day at the half hours. Returns each
/// part's offset from the start in minutes, and its share of the interval.
pub(crate) fn parts(start_minute: u64, length: u64) -> Vec<(u64, f64)> {
    let mut parts = Vec::new();
    let mut offset = 0;
    while offset < length {
        let minutes = (SLOT_MINUTES - (start_minute + offset) % SLOT_MINUTES).min(length - offset);
        parts.push((offset, minutes as f64 / length as f64));
        offset += minutes;
    }
    parts
}
