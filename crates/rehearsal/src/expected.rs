//! Erlang estimates for a workload served from one pooled queue, computed per half hour.
//!
//! Each half hour is treated as a steady state with that interval's arrivals and staffing. Every
//! agent is assumed to serve every customer, so a multilingual contact center cannot reach these
//! numbers. The formulas are in `erlang`, and `reference` simulates the same queue.
//!
//! See L. Green, P. Kolesar, J. Soares: "Improving the SIPP Approach for Staffing Service Systems
//! That Have Cyclic Demands", 2001.

use serde::Serialize;

use crate::erlang::Line;
use crate::figures::LONG_MS;
use crate::people::{Customer, People, Turn};

const STEP_MS: u64 = 30 * 60 * 1_000;

/// Erlang estimates for one pooled queue, as fractions of all customers.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize)]
pub struct Expected {
    /// The abandonment rate, by Erlang A.
    pub abandoned: f64,
    /// The fraction that waits more than 20 s, by Erlang A.
    pub over_20_s: f64,
    /// The fraction that would wait more than 20 s without abandonment, by Erlang C.
    pub patient_over_20_s: f64,
}

impl Expected {
    /// Computes the estimates for a workload, assuming exponential patience and `slots` concurrent
    /// conversations per agent.
    pub fn of(people: &People, slots: usize) -> Self {
        let usual = Usual::of(&people.customers);
        let mut there = vec![false; people.agents.len()];
        let mut duties = people.duties.iter().peekable();
        let mut sum = Self::default();
        let step = |customer: &Customer| customer.at_ms / STEP_MS;
        for came in people
            .customers
            .chunk_by(|one, next| step(one) == step(next))
        {
            let begins_ms = step(&came[0]) * STEP_MS;
            while let Some(duty) = duties.next_if(|duty| duty.at_ms <= begins_ms) {
                there[duty.agent] = duty.turn == Turn::Begins;
            }
            let agents = there.iter().filter(|there| **there).count();
            let count = came.len() as f64;
            let line = Line {
                per_hour: count * 3_600_000.0 / STEP_MS as f64,
                handle_s: usual.handle_s,
                agents: (agents * slots) as u32,
            };
            let found = usual.of_line(line);
            sum.abandoned += count * found.abandoned;
            sum.over_20_s += count * found.over_20_s;
            sum.patient_over_20_s += count * found.patient_over_20_s;
        }
        let all = people.customers.len().max(1) as f64;
        Self {
            abandoned: sum.abandoned / all,
            over_20_s: sum.over_20_s / all,
            patient_over_20_s: sum.patient_over_20_s / all,
        }
    }
}

/// Averages over all customers, in seconds.
struct Usual {
    patience_s: f64,
    /// The mean time for which a conversation occupies an agent, from the offer to the end of
    /// wrap-up.
    handle_s: f64,
    /// The mean time that an agent takes to accept an offer. The customer keeps waiting meanwhile.
    accept_s: f64,
}

impl Usual {
    fn of(customers: &[Customer]) -> Self {
        let mean_s = |of: fn(&Customer) -> u64| {
            let sum: f64 = customers.iter().map(|customer| of(customer) as f64).sum();
            sum / customers.len().max(1) as f64 / 1_000.0
        };
        Self {
            patience_s: mean_s(|customer| customer.patience_ms),
            handle_s: mean_s(|one| one.accept_ms + one.handle_ms + one.wrap_up_ms),
            accept_s: mean_s(|customer| customer.accept_ms),
        }
    }

    fn of_line(&self, line: Line) -> Expected {
        let late_s = LONG_MS as f64 / 1_000.0 - self.accept_s;
        let found = line.impatient(self.patience_s, late_s);
        // Some customers abandon between the offer and its acceptance.
        let stays = (-self.accept_s / self.patience_s).exp();
        Expected {
            abandoned: 1.0 - (1.0 - found.leaves) * stays,
            over_20_s: found.late,
            patient_over_20_s: 1.0 - line.within(late_s),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampled_arrivals_are_slightly_worse_than_steady_state() {
        let line = Line {
            per_hour: 200.0,
            handle_s: 180.0,
            agents: 12,
        };
        let cast = line.cast(100_000, Some(120.0), 1);
        let found = Expected::of(&cast.people, cast.serves.slots);
        let steady = line.impatient(120.0, 20.0);
        let worse = [
            found.abandoned - steady.leaves,
            found.over_20_s - steady.late,
        ];
        assert!((0.0..0.01).contains(&worse[0]), "estimated {found:?}, steady state {steady:?}");
        assert!((0.0..0.02).contains(&worse[1]), "estimated {found:?}, steady state {steady:?}");
        assert!(found.patient_over_20_s > found.over_20_s, "{found:?}");
    }
}
