//! Random distributions for patience, handle time and other durations.
//!
//! Durations are in milliseconds and come from the generator that the caller passes in.

use std::ops::RangeInclusive;

use platform::Random;

/// Samples a uniform number in (0, 1].
fn uniform(random: &Random) -> f64 {
    // An `f64` has 53 bits of precision.
    ((random.next_u64() >> 11) + 1) as f64 / (1_u64 << 53) as f64
}

/// Samples an exponentially distributed duration with mean `mean_ms`, in milliseconds.
pub fn exponential_ms(random: &Random, mean_ms: f64) -> f64 {
    -uniform(random).ln() * mean_ms
}

/// Samples a log-normally distributed duration with mean `mean_ms`, in milliseconds. `spread` is
/// the coefficient of variation (standard deviation divided by mean).
pub fn log_normal_ms(random: &Random, mean_ms: f64, spread: f64) -> f64 {
    let variance = (1.0 + spread * spread).ln();
    (mean_ms.ln() - variance / 2.0 + variance.sqrt() * normal(random)).exp()
}

/// Samples the standard normal distribution (G. Box, M. Muller: "A Note on the Generation of Random
/// Normal Deviates", 1958).
pub fn normal(random: &Random) -> f64 {
    let radius = (-2.0 * uniform(random).ln()).sqrt();
    radius * (std::f64::consts::TAU * uniform(random)).cos()
}

/// Samples a duration uniformly from an inclusive range, in milliseconds.
pub fn uniform_ms(random: &Random, range: RangeInclusive<u64>) -> u64 {
    let (min, max) = range.into_inner();
    min + random.below(max.saturating_sub(min) + 1)
}

/// Picks a random index with probability proportional to its weight. Falls back to the last index.
pub fn weighted_index(random: &Random, weights: &[f64]) -> usize {
    let all: f64 = weights.iter().sum();
    let mut remaining = uniform(random) * all;
    for (at, weight) in weights.iter().enumerate() {
        remaining -= weight;
        if remaining <= 0.0 {
            return at;
        }
    }
    weights.len().saturating_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_have_requested_mean_and_spread() {
        let random = Random::from_seed(1);
        let count = 200_000;
        let drawn: Vec<f64> = (0..count).map(|_| log_normal_ms(&random, 300.0, 0.8)).collect();
        let mean = drawn.iter().sum::<f64>() / f64::from(count);
        let variance = drawn.iter().map(|one| (one - mean).powi(2)).sum::<f64>() / f64::from(count);
        assert!((mean / 300.0 - 1.0).abs() < 0.01, "{mean}");
        assert!((variance.sqrt() / mean / 0.8 - 1.0).abs() < 0.05);
        let waited = (0..count).map(|_| exponential_ms(&random, 120.0));
        let mean = waited.sum::<f64>() / f64::from(count);
        assert!((mean / 120.0 - 1.0).abs() < 0.01, "{mean}");
    }
}
