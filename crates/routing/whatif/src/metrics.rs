//! Per-customer outcomes of a simulation run, and the metrics computed from them.
//!
//! `simulator` and `reference` produce the same result type, so their runs are directly comparable.

use serde::Serialize;
use types::ids::QueueId;

use crate::workload::{DutyStatus, Workload};

/// The threshold above which a wait counts as long, in milliseconds.
pub const LONG_WAIT_MS: u64 = 20_000;

/// The outcome for one customer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CustomerOutcome {
    /// The time from arrival until an agent accepted or the customer abandoned, in milliseconds.
    pub waited_ms: u64,
    /// The index of the agent who accepted, or `None` if the customer abandoned.
    pub agent: Option<usize>,
}

/// The raw results of a simulation run.
#[derive(Debug, Clone, Default)]
pub struct RunResult {
    /// The outcome for each customer, by customer index.
    pub outcomes: Vec<CustomerOutcome>,
    /// Each agent's total time on conversations, counted from the offer, in milliseconds.
    /// Concurrent conversations count separately.
    pub busy_ms: Vec<u64>,
    /// Each customer's first queue, or `None` if the customer was refused.
    pub queues: Vec<Option<QueueId>>,
}

/// Summary metrics of a simulation run.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct RunMetrics {
    /// The fraction of customers who abandoned.
    pub abandoned: f64,
    /// The mean wait in seconds, including customers who abandoned.
    pub mean_wait_s: f64,
    /// The fraction of customers who waited more than 20 s.
    pub over_20_s: f64,
    /// The fraction of answered customers who were served by an agent in another cell.
    pub remote_share: f64,
    /// Jain's fairness index of agent load, where 1 means equal load (R. Jain, D. Chiu, W. Hawe: "A
    /// Quantitative Measure of Fairness", 1984).
    pub jain: f64,
    /// The average number of concurrent conversations per on-duty agent.
    pub conversations_each: f64,
}

impl RunMetrics {
    /// Computes the metrics of a run. A customer is included if `counts` returns true for the index
    /// of their contact profile in the workload.
    pub fn from_run(workload: &Workload, run: &RunResult, counts: impl Fn(usize) -> bool) -> Self {
        let all = workload.customers.iter().zip(&run.outcomes);
        let all = all.filter(|(customer, _)| counts(customer.contact));
        let (mut count, mut abandoned, mut waited, mut long, mut remote) =
            (0.0, 0.0, 0.0, 0.0, 0.0);
        for (customer, outcome) in all {
            count += 1.0;
            waited += outcome.waited_ms as f64 / 1_000.0;
            long += f64::from(outcome.waited_ms > LONG_WAIT_MS);
            let home = workload.contacts[customer.contact].cell;
            match outcome.agent {
                Some(agent) => remote += f64::from(workload.agents[agent].cell != home),
                None => abandoned += 1.0,
            }
        }
        let hours = on_duty_ms(workload);
        let busy: u64 = run.busy_ms.iter().sum();
        let share = |part: f64, of: f64| if of > 0.0 { part / of } else { 0.0 };
        Self {
            abandoned: share(abandoned, count),
            mean_wait_s: share(waited, count),
            over_20_s: share(long, count),
            remote_share: share(remote, count - abandoned),
            jain: fairness(&hours, run),
            conversations_each: share(busy as f64, hours.iter().sum::<u64>() as f64),
        }
    }
}

/// Returns Jain's fairness index of agent load, given each agent's time on duty in `hours_ms`.
pub(crate) fn fairness(hours_ms: &[u64], run: &RunResult) -> f64 {
    let worked = run.busy_ms.iter().zip(hours_ms);
    let loads = worked.filter(|(_, hours)| **hours > 0);
    let loads: Vec<f64> = loads.map(|(busy, hours)| *busy as f64 / *hours as f64).collect();
    jain_index(&loads)
}

/// Returns each agent's total time on duty. An agent who never goes off duty counts until the last
/// arrival.
pub(crate) fn on_duty_ms(workload: &Workload) -> Vec<u64> {
    let end_ms = workload.customers.last().map_or(0, |last| last.at_ms);
    let mut hours = vec![0; workload.agents.len()];
    let mut since = vec![None; workload.agents.len()];
    for duty in &workload.duty_changes {
        match duty.status {
            DutyStatus::Ready => {
                since[duty.agent].get_or_insert(duty.at_ms);
            }
            DutyStatus::NotReadyAfterWork | DutyStatus::NotReadyNow | DutyStatus::LogOut => {
                let began = since[duty.agent].take().unwrap_or(duty.at_ms);
                hours[duty.agent] += duty.at_ms - began;
            }
        }
    }
    for (hours, since) in hours.iter_mut().zip(since) {
        *hours += end_ms.saturating_sub(since.unwrap_or(end_ms));
    }
    hours
}

/// Computes Jain's index: (sum x)^2 / (n * sum x^2).
fn jain_index(loads: &[f64]) -> f64 {
    let sum: f64 = loads.iter().sum();
    let squares: f64 = loads.iter().map(|load| load * load).sum();
    if squares == 0.0 {
        return 1.0;
    }
    sum * sum / (loads.len() as f64 * squares)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jain_index_is_one_quarter_when_one_of_four_works() {
        assert_eq!(jain_index(&[0.8, 0.0, 0.0, 0.0]), 0.25);
        assert_eq!(jain_index(&[0.5, 0.5]), 1.0);
    }
}
