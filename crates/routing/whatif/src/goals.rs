//! The targets of the routing benchmark, compared with its results.
//!
//! Every target is reported, whether or not it is met. The results are computed in `benchmark`.

use serde::Serialize;

use crate::benchmark::RoutingComparison;

/// A benchmark metric and its target range.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BenchmarkGoal {
    /// A short name for the metric.
    pub figure: &'static str,
    /// The measured value.
    pub is: f64,
    /// The lower bound of the target, if any.
    pub at_least: Option<f64>,
    /// The upper bound of the target, if any.
    pub at_most: Option<f64>,
    /// Whether the value is within the target range.
    pub met: bool,
}

impl BenchmarkGoal {
    fn new(figure: &'static str, is: f64, at_least: Option<f64>, at_most: Option<f64>) -> Self {
        let met = at_least.is_none_or(|least| is >= least) && at_most.is_none_or(|most| is <= most);
        Self { figure, is, at_least, at_most, met }
    }
}

/// Evaluates all targets, for the normal run (`whole`) and for the run in which one site has lost
/// its agents (`lost`).
pub fn evaluate_goals(
    whole: &RoutingComparison,
    lost: &RoutingComparison,
    agents: usize,
    round_trip_ms: u64,
) -> Vec<BenchmarkGoal> {
    let least = |figure, is, least| BenchmarkGoal::new(figure, is, Some(least), None);
    let most = |figure, is, most| BenchmarkGoal::new(figure, is, None, Some(most));
    let (gain, gain_lost) = (&whole.pooling_efficiency, &lost.pooling_efficiency);
    // With more agents, a local agent is available more often, so the target is higher.
    let fewer_remote = if agents < 1_000 { 0.15 } else { 0.40 };
    let idle_ms = (1_000 + 2 * round_trip_ms) as f64;
    let violations = whole.seen.broken_rules + lost.seen.broken_rules;
    vec![
        least("pooling efficiency: abandonment", gain.abandoned, 0.95),
        least("pooling efficiency: mean wait", gain.mean_wait, 0.95),
        least("pooling efficiency: waits over 20 s", gain.over_20_s, 0.95),
        least("efficiency after site loss: abandonment", gain_lost.abandoned, 0.90),
        least("efficiency after site loss: mean wait", gain_lost.mean_wait, 0.90),
        least("efficiency after site loss: waits over 20 s", gain_lost.over_20_s, 0.90),
        least("reduction in remote handling", whole.fewer_remote, fewer_remote),
        BenchmarkGoal::new(
            "answered within p80 wait estimate",
            whole.seen.p80_hit_rate,
            Some(0.75),
            Some(0.85),
        ),
        least("agent load fairness", whole.ours.jain, 0.95),
        most("entries with an idle agent and local work", whole.seen.idle_beside_own as f64, 0.0),
        most(
            "max idle time while remote work waits, ms",
            whole.seen.idle_beside_other_ms_max as f64,
            idle_ms,
        ),
        most("entries with an invariant violation", violations as f64, 0.0),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::benchmark::PoolingEfficiency;
    use crate::metrics::RunMetrics;
    use crate::simulator::RoutingStats;

    fn compared() -> RoutingComparison {
        let figures = RunMetrics {
            abandoned: 0.03,
            mean_wait_s: 11.0,
            over_20_s: 0.15,
            remote_share: 0.2,
            jain: 0.97,
            conversations_each: 2.5,
        };
        RoutingComparison {
            isolated: figures,
            pooled: figures,
            ours: figures,
            pooling_efficiency: PoolingEfficiency {
                abandoned: 0.96,
                mean_wait: 0.94,
                over_20_s: 1.02,
            },
            fewer_remote: 0.2,
            blind_remote_share: 0.6,
            abandoned_by_site: Vec::new(),
            seen: RoutingStats {
                p80_hit_rate: 0.8,
                idle_beside_other_ms_max: 1_200,
                ..RoutingStats::default()
            },
        }
    }

    fn missed(agents: usize, round_trip_ms: u64) -> Vec<&'static str> {
        let all = evaluate_goals(&compared(), &compared(), agents, round_trip_ms);
        let missed = all.iter().filter(|goal| !goal.met);
        missed.map(|goal| goal.figure).collect()
    }

    #[test]
    fn each_goal_depends_only_on_its_own_metric() {
        assert_eq!(missed(100, 100), ["pooling efficiency: mean wait"]);
    }

    #[test]
    fn goals_tighten_with_more_agents_and_lower_latency() {
        assert_eq!(
            missed(1_000, 50),
            [
                "pooling efficiency: mean wait",
                "reduction in remote handling",
                "max idle time while remote work waits, ms"
            ]
        );
    }
}
