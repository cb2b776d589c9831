//! Samples the values that the recorded logs cannot show, such as a served customer's patience,
//! from other customers' data.
//!
//! The same seed gives each customer the same values. The observed data comes from `cell_history`.

use std::collections::BTreeMap;

use platform::Random;
use types::ids::QueueId;
use types::time_units::DAY_MS;

use super::cell_history::ContactRecord;
use super::timeline::DefaultDurations;
use crate::distributions::exponential_ms;
use crate::workload::{ConversationScript, SimulatedCustomer};

/// Upper bound on a customer's patience, in milliseconds (one day).
const PATIENCE_MS_MAX: u64 = DAY_MS;
/// Default conversation and wrap-up durations if the recorded logs have no samples, in
/// milliseconds.
const DEFAULT_WORK_MS: (u64, u64) = (300_000, 0);
/// Default time for an agent to accept an offer if the recorded logs have no samples, in
/// milliseconds.
const DEFAULT_ACCEPT_MS: u64 = 3_000;

/// Samples a customer's unobserved values from distributions fitted to all customers.
pub(super) struct BehaviorSampler {
    random: Random,
    /// The mean of the exponential patience distribution, in milliseconds, or `None` if no customer
    /// abandoned. It is total wait time divided by abandonments: the maximum likelihood estimate
    /// with served customers censored.
    patience_ms: Option<f64>,
    /// The handle time and the wrap-up of each answered visit.
    work_ms: Vec<(u64, u64)>,
    /// The same for each queue.
    queue_work_ms: BTreeMap<QueueId, Vec<(u64, u64)>>,
    accept_ms: Vec<u64>,
}

impl BehaviorSampler {
    /// Fits the distributions to customers whose first wait has ended.
    pub(super) fn fit(records: &[&ContactRecord], seed: u64) -> Self {
        let all = || records.iter();
        let live = || all().filter(|record| record.ticket.is_none());
        let waited = live().filter_map(|record| record.waited_ms).sum::<u64>() as f64;
        let abandoned = live().filter(|record| record.agent.is_none()).count();
        let served = || all().filter(|record| record.agent.is_some() && record.handle_ms > 0);
        let mut work_ms = Vec::new();
        let mut queue_work_ms = BTreeMap::<QueueId, Vec<_>>::new();
        for (queue, work) in served().copied().flat_map(parts) {
            work_ms.push(work);
            queue_work_ms.entry(queue.clone()).or_default().push(work);
        }
        Self {
            random: Random::from_seed(seed),
            patience_ms: (abandoned > 0).then(|| waited / abandoned as f64),
            work_ms,
            queue_work_ms,
            accept_ms: served().filter_map(|record| record.timeline.accepted_ms().next()).collect(),
        }
    }

    /// Builds a simulated customer and a conversation script from a recorded contact.
    pub(super) fn customer(
        &self,
        record: &ContactRecord,
        at_ms: u64,
        contact: usize,
    ) -> (SimulatedCustomer, ConversationScript) {
        let waited_ms = record.waited_ms.unwrap_or(0);
        // Always draw these values, so that later customers' samples do not depend on this
        // customer's outcome.
        let extra_patience_ms =
            self.patience_ms.map(|mean| exponential_ms(&self.random, mean) as u64);
        // The sender of a mail does not abandon it.
        let extra_patience_ms =
            extra_patience_ms.filter(|_| record.ticket.is_none()).unwrap_or(PATIENCE_MS_MAX);
        let samples = self.queue_work_ms.get(&record.inputs.queue).unwrap_or(&self.work_ms);
        let work_ms = choose(&self.random, samples).unwrap_or(DEFAULT_WORK_MS);
        let accept_ms = choose(&self.random, &self.accept_ms).unwrap_or(DEFAULT_ACCEPT_MS);
        let was_served = record.agent.is_some();
        let has_abandoned = !was_served && record.waited_ms.is_some();
        let own = parts(record).next().filter(|_| was_served && record.handle_ms > 0);
        let (handle_ms, wrap_up_ms) = own.map_or(work_ms, |(_, work)| work);
        let patience_ms =
            if has_abandoned { waited_ms } else { waited_ms.saturating_add(extra_patience_ms) };
        let customer = SimulatedCustomer {
            at_ms,
            contact,
            patience_ms: patience_ms.min(PATIENCE_MS_MAX),
            accept_ms: record.timeline.accepted_ms().next().unwrap_or(accept_ms),
            handle_ms,
            wrap_up_ms,
        };
        let defaults = DefaultDurations {
            accept_ms,
            work_ms: work_ms.0,
            patience_ms: extra_patience_ms.min(PATIENCE_MS_MAX),
        };
        let script = ConversationScript {
            bot_ms: 0,
            abandons_silently: record.abandoned_silently,
            previous_agent: record.previous_agent.clone(),
            ticket: record.ticket.as_ref().map(|ticket| ticket.route.clone().unwrap_or_default()),
            ..record.timeline.to_script(&defaults)
        };
        (customer, script)
    }
}

/// Returns the queue, the handle time and the wrap-up of each visit that an agent answered.
fn parts(record: &ContactRecord) -> impl Iterator<Item = (&QueueId, (u64, u64))> {
    let answered = record.visits.iter().filter(|visit| visit.agent().is_some());
    let is_shared = answered.clone().count() > 1;
    answered.map(move |visit| {
        let queue = visit.queue.as_ref().unwrap_or(&record.inputs.queue);
        let handle_ms = if is_shared { visit.handle_ms } else { record.handle_ms };
        (queue, (handle_ms, record.wrap_up_ms))
    })
}

fn choose<T: Copy>(random: &Random, all: &[T]) -> Option<T> {
    let at = random.below(all.len().max(1) as u64) as usize;
    all.get(at).copied()
}
