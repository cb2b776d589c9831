//! The service's records, its limits and the retry schedule.

use std::time::Duration;

use kit::{Entity as _, HOUR_MS, RetryPolicy, Scan};
use platform::Random;

use crate::webhooks::stored::{Delivery, Endpoint, RemovedEndpoint};
use crate::webhooks::v1;

/// Maximum number of webhooks. Every event is matched against each of them.
pub(crate) const ENDPOINTS_MAX: u32 = 16;
/// The attempts of a delivery, which span about 24 hours. The longest delay applies before jitter,
/// and also limits `Retry-After`.
pub(crate) const RETRY: RetryPolicy =
    RetryPolicy::growing(2_000, 7 * HOUR_MS).with_factor(4).with_attempts(11);
/// The fraction by which a delay varies in each direction.
const JITTER: f64 = 0.2;

/// The state of a stored delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Pending,
    Failed,
}

impl State {
    /// Returns the index key of an endpoint's deliveries in this state.
    pub(crate) fn index_key(self, endpoint_id: &str) -> String {
        match self {
            Self::Pending => format!("{endpoint_id}/pending"),
            Self::Failed => format!("{endpoint_id}/failed"),
        }
    }

    /// Returns a scan of an endpoint's deliveries in this state, oldest event first.
    pub(crate) fn scan(self, endpoint_id: &str, limit: u32) -> Scan {
        Scan { limit, ..Scan::index_key(Delivery::KIND, &self.index_key(endpoint_id)) }
    }
}

/// Returns the index key of an endpoint's failed deliveries that count dropped ones.
pub(crate) fn loss_key(endpoint_id: &str) -> String {
    format!("{endpoint_id}/loss")
}

kit::entity!(|endpoint| Endpoint {
    kind: "webhook",
    id: endpoint.id.clone(),
    unique_keys: vec![format!("slot/{}", endpoint.slot)],
});

impl From<Endpoint> for v1::Webhook {
    fn from(endpoint: Endpoint) -> Self {
        Self {
            webhook_id: endpoint.id,
            origin: endpoint.origin,
            event_types: endpoint.event_types,
            description: endpoint.description,
            created_wall_ms: endpoint.created_wall_ms,
            allow_private_host: endpoint.allow_private_host,
        }
    }
}

kit::entity!(|endpoint| RemovedEndpoint {
    kind: "removed_webhook",
    reserved: true,
    id: endpoint.id.clone(),
    due_at_ms: endpoint.due_wall_ms,
});

kit::entity!(|delivery| Delivery {
    kind: "webhook_delivery",
    reserved: true,
    id: format!("{}/{}", delivery.endpoint_id, delivery.event_id),
    index_keys: {
        let loss = (delivery.dropped_before > 0).then(|| loss_key(&delivery.endpoint_id));
        [delivery.state().index_key(&delivery.endpoint_id)].into_iter().chain(loss).collect()
    },
    due_at_ms: delivery.due_wall_ms,
});

impl Delivery {
    pub(crate) fn state(&self) -> State {
        match self.failed_wall_ms {
            0 => State::Pending,
            _ => State::Failed,
        }
    }

    /// Returns the delivery at the start of its retry schedule.
    pub(crate) fn scheduled(self, now_ms: u64) -> Self {
        Self {
            attempts: 0,
            due_wall_ms: now_ms.max(1),
            failed_wall_ms: 0,
            error: String::new(),
            dropped_before: 0,
            ..self
        }
    }

    /// Returns the delivery as an entry of the failure list.
    pub(crate) fn failed(self, error: String, now_ms: u64) -> Self {
        Self { due_wall_ms: 0, failed_wall_ms: now_ms.max(1), error, ..self }
    }

    /// Returns the delivery after an unsuccessful attempt. `retry_after` is the delay that the
    /// endpoint asked for, which can only lengthen the schedule.
    pub(crate) fn after_attempt(
        mut self,
        error: String,
        retry_after: Duration,
        now_ms: u64,
        random: &Random,
    ) -> Self {
        self.attempts += 1;
        if RETRY.is_exhausted(self.attempts) {
            return self.failed(error, now_ms);
        }
        let delay = random.jitter(RETRY.delay(self.attempts), JITTER);
        let delay = delay.max(retry_after.min(Duration::from_millis(RETRY.delay_ms_max)));
        Self { due_wall_ms: now_ms + delay.as_millis() as u64, error, ..self }
    }
}

impl From<Delivery> for v1::FailedDelivery {
    fn from(delivery: Delivery) -> Self {
        Self {
            event_id: delivery.event_id,
            event_type: delivery.event_type,
            attempts: delivery.attempts,
            error: delivery.error,
            failed_wall_ms: delivery.failed_wall_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivery_is_retried_for_about_a_day() {
        let mut delivery = Delivery::default().scheduled(1);
        let random = Random::from_seed(1);
        while delivery.state() == State::Pending {
            let now_ms = delivery.due_wall_ms;
            delivery = delivery.after_attempt(String::new(), Duration::ZERO, now_ms, &random);
        }
        assert_eq!((delivery.attempts, delivery.due_at_ms()), (11, 0));
        assert!((19..29).contains(&(delivery.failed_wall_ms / 3_600_000)));
        assert_eq!(delivery.expires_at_ms(), 0);
    }

    #[test]
    fn retry_after_lengthens_the_delay_up_to_a_limit() {
        let due_after = |retry_after| {
            let random = Random::from_seed(1);
            let delivery =
                Delivery::default().after_attempt(String::new(), retry_after, 0, &random);
            Duration::from_millis(delivery.due_wall_ms)
        };
        assert_eq!(due_after(Duration::from_secs(90)), Duration::from_secs(90));
        assert_eq!(due_after(Duration::MAX), Duration::from_secs(7 * 3_600));
    }
}
