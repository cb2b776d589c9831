//! One line in a steady state, for which there are closed forms.
//! Promise: the same equal agents and random customers that the formulas speak of.
//! Not here: the formulas (`erlang`).

use std::sync::Arc;

use runtime::Random;

use crate::draw::exponential_ms;
use crate::erlang::Line;
use crate::people::{Agent, Contact, Customer, Duty, People, Turn};
use crate::reference::Serves;
use crate::scenario::{Cast, SITES, name, plan};

/// Longer than anybody waits.
const PATIENT_MS: f64 = 1e12;

impl Line {
    /// So many customers of this line, whose patience has this mean in seconds, or no end.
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
