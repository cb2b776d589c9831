//! Erlang estimates for a workload served from one pooled queue, computed per half hour.
//!
//! Each half hour is treated as a steady state with that interval's arrivals and staffing. Every
//! agent is assumed to serve every customer, so a multilingual contact center cannot reach these
//! numbers. The formulas are in `erlang`, and `reference` simulates the same queue.
//!
//! See L. Green, P. Kolesar, J. Soares: "Improving the SIPP Approach for Staffing Service Systems
//! That Have Cyclic Demands", 2001.

use serde::Serialize;
use time_units::HOUR_MS;

use crate::metrics::LONG_WAIT_MS;
use crate::workload::{DutyStatus, SimulatedCustomer, Workload};
use erlang::QueueModel;

const STEP_MS: u64 = 30 * 60 * 1_000;

/// Erlang estimates for one pooled queue, as fractions of all customers.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize)]
pub struct ErlangEstimate {
    /// The abandonment rate, by Erlang A.
    pub abandoned: f64,
    /// The fraction that waits more than 20 s, by Erlang A.
    pub over_20_s: f64,
    /// The fraction that would wait more than 20 s without abandonment, by Erlang C.
    pub patient_over_20_s: f64,
}

impl ErlangEstimate {
    /// Computes the estimates for a workload, assuming exponential patience and `slots` concurrent
    /// conversations per agent.
    pub fn for_workload(workload: &Workload, slots: usize) -> Self {
        let averages = CustomerAverages::from_customers(&workload.customers);
        let mut on_duty = vec![false; workload.agents.len()];
        let mut duties = workload.duty_changes.iter().peekable();
        let mut sum = Self::default();
        let step = |customer: &SimulatedCustomer| customer.at_ms / STEP_MS;
        for arrivals in workload.customers.chunk_by(|one, next| step(one) == step(next)) {
            let start_ms = step(&arrivals[0]) * STEP_MS;
            while let Some(duty) = duties.next_if(|duty| duty.at_ms <= start_ms) {
                on_duty[duty.agent] = duty.status == DutyStatus::Ready;
            }
            let agents = on_duty.iter().filter(|on_duty| **on_duty).count();
            let count = arrivals.len() as f64;
            let model = QueueModel {
                arrivals_per_hour: count * HOUR_MS as f64 / STEP_MS as f64,
                handle_s: averages.handle_s,
                agents: (agents * slots) as u32,
            };
            let result = averages.estimate(model);
            sum.abandoned += count * result.abandoned;
            sum.over_20_s += count * result.over_20_s;
            sum.patient_over_20_s += count * result.patient_over_20_s;
        }
        let all = workload.customers.len().max(1) as f64;
        Self {
            abandoned: sum.abandoned / all,
            over_20_s: sum.over_20_s / all,
            patient_over_20_s: sum.patient_over_20_s / all,
        }
    }
}

/// Averages over all customers, in seconds.
struct CustomerAverages {
    patience_s: f64,
    /// The mean time for which a conversation occupies an agent, from the offer to the end of
    /// wrap-up.
    handle_s: f64,
    /// The mean time that an agent takes to accept an offer. The customer keeps waiting meanwhile.
    accept_s: f64,
}

impl CustomerAverages {
    fn from_customers(customers: &[SimulatedCustomer]) -> Self {
        let mean_s = |of: fn(&SimulatedCustomer) -> u64| {
            let sum: f64 = customers.iter().map(|customer| of(customer) as f64).sum();
            sum / customers.len().max(1) as f64 / 1_000.0
        };
        Self {
            patience_s: mean_s(|customer| customer.patience_ms),
            handle_s: mean_s(|one| one.accept_ms + one.handle_ms + one.wrap_up_ms),
            accept_s: mean_s(|customer| customer.accept_ms),
        }
    }

    fn estimate(&self, model: QueueModel) -> ErlangEstimate {
        let late_s = LONG_WAIT_MS as f64 / 1_000.0 - self.accept_s;
        let result = model.erlang_a(self.patience_s, late_s);
        // Some customers abandon between the offer and its acceptance.
        let stays = (-self.accept_s / self.patience_s).exp();
        ErlangEstimate {
            abandoned: 1.0 - (1.0 - result.abandoned) * stays,
            over_20_s: result.late,
            patient_over_20_s: 1.0 - model.service_level(late_s),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SteadyState as _;

    #[test]
    fn sampled_arrivals_are_slightly_worse_than_steady_state() {
        let model = QueueModel { arrivals_per_hour: 200.0, handle_s: 180.0, agents: 12 };
        let setup = model.generate(100_000, Some(120.0), 1);
        let result = ErlangEstimate::for_workload(&setup.workload, setup.eligibility.slots);
        let steady = model.erlang_a(120.0, 20.0);
        let worse = [result.abandoned - steady.abandoned, result.over_20_s - steady.late];
        assert!((0.0..0.01).contains(&worse[0]), "estimated {result:?}, steady state {steady:?}");
        assert!((0.0..0.02).contains(&worse[1]), "estimated {result:?}, steady state {steady:?}");
        assert!(result.patient_over_20_s > result.over_20_s, "{result:?}");
    }
}
