//! Counts rounded durations, so that the percentiles of several cells and intervals can be combined.
//!
//! A duration is rounded to the nearest second, and then down to three significant digits. It is
//! therefore exact below 1,000 s, and less than 1% too low above. Rounding keeps the order, so plain
//! SQL gets the same percentile by rounding its exact one.

use crate::reporting::stored::Distribution;

/// The longest duration that has a bucket of its own: 31 years.
const SECONDS_MAX: u64 = 999_999_999;
/// The buckets for each further digit: those of 100 to 999.
const BUCKETS_PER_DIGIT: u32 = 900;
/// The bucket of [`SECONDS_MAX`].
const BUCKET_MAX: u32 = 999 + 6 * BUCKETS_PER_DIGIT;
/// The number of values that are counted together. Counting takes a step for each bucket.
const PENDING_MAX: usize = 4_096;

fn bucket(ms: u64) -> u16 {
    let mut leading = (ms.saturating_add(500) / 1_000).min(SECONDS_MAX) as u32;
    let mut skipped = 0;
    while leading >= 1_000 {
        leading /= 10;
        skipped += BUCKETS_PER_DIGIT;
    }
    (skipped + leading) as u16
}

fn seconds(bucket: u32) -> u64 {
    let digits = bucket.min(BUCKET_MAX).saturating_sub(100) / BUCKETS_PER_DIGIT;
    u64::from(bucket - digits * BUCKETS_PER_DIGIT) * 10_u64.pow(digits)
}

/// A set of durations.
#[derive(Debug, Clone, Default)]
pub(crate) struct Histogram {
    counted: Distribution,
    /// The buckets of the values that are not counted yet.
    pending: Vec<u16>,
}

impl Histogram {
    #[inline]
    pub(crate) fn record(&mut self, ms: u64) {
        self.pending.push(bucket(ms));
        if self.pending.len() == PENDING_MAX {
            self.counted = self.distribution();
            self.pending.clear();
        }
    }

    pub(crate) fn add(&mut self, other: &Distribution) {
        if self.counted.buckets.is_empty() {
            self.counted = other.clone();
        } else if !other.buckets.is_empty() {
            self.counted = combine(&[&self.counted, other], &[]);
        }
    }

    pub(crate) fn distribution(&self) -> Distribution {
        if self.pending.is_empty() {
            self.counted.clone()
        } else {
            combine(&[&self.counted], &self.pending)
        }
    }

    /// Returns the percentile by the nearest rank, in seconds, or `None` if there are no values.
    pub(crate) fn percentile_s(&self, percent: u64) -> Option<u64> {
        let Distribution { buckets, counts } = self.distribution();
        let total: u64 = counts.iter().copied().map(u64::from).sum();
        let rank = (total * percent).div_ceil(100);
        let mut reached = 0;
        let position = counts.iter().position(|count| {
            reached += u64::from(*count);
            reached >= rank
        })?;
        buckets.get(position).copied().map(seconds)
    }
}

/// Adds up distributions and the buckets of single values.
fn combine(distributions: &[&Distribution], values: &[u16]) -> Distribution {
    let lasts = distributions.iter().filter_map(|counted| counted.buckets.last().copied());
    let highest = lasts.chain(values.iter().copied().max().map(u32::from)).max();
    let mut counts = vec![0_u32; highest.unwrap_or_default().min(BUCKET_MAX) as usize + 1];
    let mut add = |bucket: u32, added: u32| {
        if let Some(count) = counts.get_mut(bucket as usize) {
            *count = count.saturating_add(added);
        }
    };
    for distribution in distributions {
        for (bucket, count) in distribution.buckets.iter().zip(&distribution.counts) {
            add(*bucket, *count);
        }
    }
    for value in values {
        add(u32::from(*value), 1);
    }
    let (buckets, counts) = (0_u32..).zip(counts).filter(|(_, count)| *count != 0).unzip();
    Distribution { buckets, counts }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_rounded_to_seconds_and_three_digits() {
        for (ms, rounded_s) in [
            (499, 0),
            (500, 1),
            (999_499, 999),
            (999_500, 1_000),
            (9_999_000, 9_990),
            (10_000_000, 10_000),
            (86_499_000, 86_400),
            (u64::MAX, 999_000_000),
        ] {
            assert_eq!(seconds(bucket(ms).into()), rounded_s, "{ms}");
        }
    }

    #[test]
    fn percentiles_of_merged_histograms_are_those_of_all_values() {
        let mut short = Histogram::default();
        let mut long = Histogram::default();
        assert_eq!(short.percentile_s(50), None);
        (1..=9_000).for_each(|value| short.record(value * 100));
        (1..=1_000).for_each(|_| long.record(7_200_000));
        short.add(&long.distribution());
        let percentiles = [50, 90, 91].map(|percent| short.percentile_s(percent));
        assert_eq!(percentiles, [Some(500), Some(900), Some(7_200)]);
    }
}
