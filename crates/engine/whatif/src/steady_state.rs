//! Generates a steady-state workload for a single queue.
//!
//! It has the identical agents and Poisson arrivals that the formulas in `erlang` assume.

use std::sync::Arc;

use erlang::QueueModel;
use platform::Random;
use types::time_units::HOUR_MS;

use crate::distributions::exponential_ms;
use crate::scenario::{Eligibility, SITES, SimulationSetup, build_routing_config, name};
use crate::workload::{
    ContactProfile, DutyChange, DutyStatus, SimulatedAgent, SimulatedCustomer, Workload,
};

/// A mean patience so long that no customer abandons.
const INFINITE_PATIENCE_MS: f64 = 1e12;

/// A queue model that can be simulated.
pub trait SteadyState {
    /// Generates `customers` arrivals for this queue. `patience_s` is their mean patience in
    /// seconds, or `None` if they never abandon.
    fn generate(&self, customers: usize, patience_s: Option<f64>, seed: u64) -> SimulationSetup;
}

impl SteadyState for QueueModel {
    fn generate(&self, customers: usize, patience_s: Option<f64>, seed: u64) -> SimulationSetup {
        let random = Random::from_seed(seed);
        let site = &SITES[0];
        let mut workload = Workload {
            contacts: vec![ContactProfile {
                cell: 0,
                account: name(site.name),
                site: name(site.name),
                queue: Some(name(site.language)),
                language: None,
                topics: Vec::new(),
                attributes: Vec::new(),
                hook_decision: None,
                matching_rules: Vec::new(),
            }],
            ..Workload::default()
        };
        for agent in 0..self.agents as usize {
            workload.agents.push(SimulatedAgent {
                name: name(&format!("agent-{agent:03}")),
                cell: 0,
                site: name(site.name),
            });
            workload.duty_changes.push(DutyChange { at_ms: 0, agent, status: DutyStatus::Ready });
        }
        let mut at_ms = 0.0;
        let patience_ms = patience_s.map_or(INFINITE_PATIENCE_MS, |mean_s| mean_s * 1_000.0);
        workload.customers.extend((0..customers).map(|_| {
            at_ms += exponential_ms(&random, HOUR_MS as f64 / self.arrivals_per_hour);
            SimulatedCustomer {
                at_ms: at_ms as u64,
                contact: 0,
                patience_ms: exponential_ms(&random, patience_ms) as u64,
                accept_ms: 0,
                handle_ms: exponential_ms(&random, self.handle_s * 1_000.0) as u64,
                wrap_up_ms: 0,
            }
        }));
        let eligibility =
            Eligibility { kinds: vec![0], agents: vec![vec![0]; workload.agents.len()], slots: 1 };
        SimulationSetup {
            routing_config: Arc::new(build_routing_config(&workload, &eligibility)),
            workload,
            eligibility,
        }
    }
}
