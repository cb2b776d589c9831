//! Samples the values that a journal cannot show, such as a served customer's patience, from other
//! customers' data.
//!
//! The same seed gives each customer the same values. The observed data comes from `cell_history`.

use runtime::Random;

use super::heard::Visit;
use super::way::Usual;
use crate::draw::exponential_ms;
use crate::people::{Course, Customer};

/// Upper bound on a customer's patience, in milliseconds (one day).
const PATIENCE_MS_MAX: u64 = 86_400_000;
/// Default conversation and wrap-up durations if the journal has no samples, in milliseconds.
const USUAL_WORK_MS: (u64, u64) = (300_000, 0);
/// Default time for an agent to accept an offer if the journal has no samples, in milliseconds.
const USUAL_ACCEPT_MS: u64 = 3_000;

/// Samples a customer's unobserved values from distributions fitted to all customers.
pub(super) struct Drawn {
    random: Random,
    /// The mean of the exponential patience distribution, in milliseconds, or `None` if no customer
    /// abandoned. It is total wait time divided by abandonments: the maximum likelihood estimate
    /// with served customers censored.
    patience_ms: Option<f64>,
    work_ms: Vec<(u64, u64)>,
    accept_ms: Vec<u64>,
}

impl Drawn {
    /// Fits the distributions to customers whose first wait has ended.
    pub(super) fn of(visits: &[&Visit], seed: u64) -> Self {
        let all = || visits.iter();
        let waited = all().filter_map(|visit| visit.waited_ms).sum::<u64>() as f64;
        let left = all().filter(|visit| visit.agent.is_none()).count();
        let served = || all().filter(|visit| visit.agent.is_some() && visit.handle_ms > 0);
        Self {
            random: Random::from_seed(seed),
            patience_ms: (left > 0).then(|| waited / left as f64),
            work_ms: served()
                .map(|visit| (visit.handle_ms, visit.wrap_up_ms))
                .collect(),
            accept_ms: served()
                .filter_map(|visit| visit.way.accepted_ms().next())
                .collect(),
        }
    }

    /// Builds a simulated customer and a conversation script from a recorded contact.
    pub(super) fn customer(
        &self,
        visit: &Visit,
        (at_ms, contact): (u64, usize),
    ) -> (Customer, Course) {
        let waited_ms = visit.waited_ms.unwrap_or(0);
        // Always draw these values, so that later customers' samples do not depend on this
        // customer's outcome.
        let more_ms = self
            .patience_ms
            .map(|mean| exponential_ms(&self.random, mean) as u64);
        let more_ms = more_ms.unwrap_or(PATIENCE_MS_MAX);
        let work_ms = one_of(&self.random, &self.work_ms).unwrap_or(USUAL_WORK_MS);
        let accept_ms = one_of(&self.random, &self.accept_ms).unwrap_or(USUAL_ACCEPT_MS);
        let is_served = visit.agent.is_some();
        let has_left = !is_served && visit.waited_ms.is_some();
        let (handle_ms, wrap_up_ms) = match is_served && visit.handle_ms > 0 {
            true => (visit.handle_ms, visit.wrap_up_ms),
            false => work_ms,
        };
        let patience_ms = match has_left {
            true => waited_ms,
            false => waited_ms.saturating_add(more_ms),
        };
        let customer = Customer {
            at_ms,
            contact,
            patience_ms: patience_ms.min(PATIENCE_MS_MAX),
            accept_ms: visit.way.accepted_ms().next().unwrap_or(accept_ms),
            handle_ms,
            wrap_up_ms,
        };
        let usual = Usual {
            accept_ms,
            work_ms: work_ms.0,
            patience_ms: more_ms.min(PATIENCE_MS_MAX),
        };
        let course = Course {
            leaves_silently: visit.left_silently,
            served_before: visit.served_before.clone(),
            ..visit.way.course(&usual)
        };
        (customer, course)
    }
}

fn one_of<T: Copy>(random: &Random, all: &[T]) -> Option<T> {
    let at = random.below(all.len().max(1) as u64) as usize;
    all.get(at).copied()
}
