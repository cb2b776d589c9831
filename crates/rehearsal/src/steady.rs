//! Generates a steady-state workload for a single queue.
//!
//! It has the identical agents and Poisson arrivals that the formulas in `erlang` assume.

use std::sync::Arc;

use runtime::Random;

use crate::draw::exponential_ms;
use crate::erlang::Line;
use crate::people::{Agent, Contact, Customer, Duty, People, Turn};
use crate::reference::Serves;
use crate::scenario::{Cast, SITES, name, plan};

/// A mean patience so long that no customer abandons.
const PATIENT_MS: f64 = 1e12;

impl Line {
    /// Generates `customers` arrivals for this queue. `patience_s` is their mean patience in
    /// seconds, or `None` if they never abandon.
    pub fn cast(&self, customers: usize, patience_s: Option<f64>, seed: u64) -> Cast {
        let random = Random::from_seed(seed);
        let site = &SITES[0];
        let mut people = People {
            contacts: vec![Contact {
                cell: 0,
                account: name(site.name),
                site: name(site.name),
                queue: Some(name(site.language)),
                language: None,
                topics: Vec::new(),
                attributes: Vec::new(),
                decided: None,
                fitting: Vec::new(),
            }],
            ..People::default()
        };
        for agent in 0..self.agents as usize {
            people.agents.push(Agent {
                name: name(&format!("agent-{agent:03}")),
                cell: 0,
                site: name(site.name),
            });
            people.duties.push(Duty {
                at_ms: 0,
                agent,
                turn: Turn::Begins,
            });
        }
        let mut at_ms = 0.0;
        let patience_ms = patience_s.map_or(PATIENT_MS, |mean_s| mean_s * 1_000.0);
        people.customers.extend((0..customers).map(|_| {
            at_ms += exponential_ms(&random, 3_600_000.0 / self.per_hour);
            Customer {
                at_ms: at_ms as u64,
                contact: 0,
                patience_ms: exponential_ms(&random, patience_ms) as u64,
                accept_ms: 0,
                handle_ms: exponential_ms(&random, self.handle_s * 1_000.0) as u64,
                wrap_up_ms: 0,
            }
        }));
        let serves = Serves {
            kinds: vec![0],
            agents: vec![vec![0]; people.agents.len()],
            slots: 1,
        };
        Cast {
            plan: Arc::new(plan(&people, &serves)),
            people,
            serves,
        }
    }
}
