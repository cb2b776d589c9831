//! Compares the replay of the unchanged configuration with what really happened.
//!
//! A replay that cannot reproduce the past says little about a change, so large differences become
//! warnings. Each has a floor below which a difference is normal noise.

use crate::analysis::RunSummary;

/// The tolerated difference in the mean wait: this many milliseconds, or `WAIT_PERCENT` if that is more.
const WAIT_MS: u64 = 10_000;
const WAIT_PERCENT: u64 = 25;
/// The tolerated difference in the number of customers served: this many, or `SERVED_PERCENT` of all.
const SERVED: u64 = 1;
const SERVED_PERCENT: u64 = 5;
/// The tolerated difference in a queue's service level, in hundredths of a percentage point.
const SERVICE_LEVEL_BP: u32 = 1_000;
/// The fewest arrivals for which a queue's service level is compared.
const ARRIVALS_MIN: u64 = 30;

/// Returns a sentence for each measure in which the baseline is far from the actual history.
pub(crate) fn warnings(actual: &RunSummary, baseline: &RunSummary) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut warn = |measure: &str, replayed: String, real: String| {
        warnings
            .push(format!("{measure}: {replayed} in the unchanged replay, but {real} in reality"));
    };
    let (real, replayed) = (actual.mean_wait_ms, baseline.mean_wait_ms);
    if real.abs_diff(replayed) > WAIT_MS.max(real * WAIT_PERCENT / 100) {
        warn("mean wait", format!("{} s", replayed / 1_000), format!("{} s", real / 1_000));
    }
    let customers = actual.served + actual.abandoned + actual.refused;
    if actual.served.abs_diff(baseline.served) > SERVED.max(customers * SERVED_PERCENT / 100) {
        warn("customers served", baseline.served.to_string(), actual.served.to_string());
    }
    for (name, queue) in actual.queues.iter().filter(|(_, queue)| queue.arrived >= ARRIVALS_MIN) {
        let replayed = baseline.queues.get(name).and_then(|queue| queue.service_level);
        if let Some((real, replayed)) = queue.service_level.zip(replayed)
            && real.abs_diff(replayed) > SERVICE_LEVEL_BP
        {
            let percent = |basis_points: u32| format!("{}%", basis_points / 100);
            warn(&format!("service level of {name}"), percent(replayed), percent(real));
        }
    }
    warnings
}
