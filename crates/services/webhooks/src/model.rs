//! The service's records, its limits and the retry schedule.

use std::time::Duration;

use platform::Random;
use service_kit::{Entity, Scan};

use crate::stored::{Delivery, Endpoint, RemovedEndpoint};
use crate::v1;

/// Maximum number of webhooks. Every event is matched against each of them.
pub(crate) const ENDPOINTS_MAX: u32 = 16;
/// The number of attempts after which a delivery fails. They span about 24 hours.
pub(crate) const ATTEMPTS_MAX: u32 = 11;
/// The delay after the first attempt. Each further delay is four times as long.
const FIRST_DELAY: Duration = Duration::from_secs(2);
/// Maximum delay between two attempts before jitter. It also limits `Retry-After`.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(7 * 3_600);
/// The fraction by which a delay varies in each direction.
const JITTER: f64 = 0.2;
/// How long a failed delivery can be replayed, in milliseconds.
const FAILURE_RETENTION_MS: u64 = 7 * 24 * 3_600 * 1_000;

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

impl Entity for Endpoint {
    const KIND: &'static str = "webhook";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn unique_keys(&self) -> Vec<String> {
        vec![format!("slot/{}", self.slot)]
    }
}

impl From<Endpoint> for v1::Webhook {
    fn from(endpoint: Endpoint) -> Self {
        Self {
            webhook_id: endpoint.id,
            origin: endpoint.origin,
            event_types: endpoint.event_types,
            description: endpoint.description,
            created_wall_ms: endpoint.created_wall_ms,
        }
    }
}

impl Entity for RemovedEndpoint {
    const KIND: &'static str = "removed_webhook";
    const RESERVED: bool = true;

    fn id(&self) -> String {
        self.id.clone()
    }

    fn due_at_ms(&self) -> u64 {
        self.due_wall_ms
    }
}

impl Entity for Delivery {
    const KIND: &'static str = "webhook_delivery";
    const RESERVED: bool = true;

    fn id(&self) -> String {
        format!("{}/{}", self.endpoint_id, self.event_id)
    }

    fn index_keys(&self) -> Vec<String> {
        vec![self.state().index_key(&self.endpoint_id)]
    }

    fn due_at_ms(&self) -> u64 {
        self.due_wall_ms
    }

    fn expires_at_ms(&self) -> u64 {
        match self.state() {
            State::Pending => 0,
            State::Failed => self.failed_wall_ms + FAILURE_RETENTION_MS,
        }
    }
}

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
        (error, retry_after): (String, Duration),
        now_ms: u64,
        random: &Random,
    ) -> Self {
        let backoff = FIRST_DELAY.saturating_mul(4_u32.saturating_pow(self.attempts));
        self.attempts += 1;
        if self.attempts >= ATTEMPTS_MAX {
            return self.failed(error, now_ms);
        }
        let delay = random.jitter(backoff.min(DELAY_MAX), JITTER);
        let delay = delay.max(retry_after.min(DELAY_MAX));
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
            delivery = delivery.after_attempt(Default::default(), now_ms, &random);
        }
        assert_eq!((delivery.attempts, delivery.due_at_ms()), (ATTEMPTS_MAX, 0));
        assert!((19..29).contains(&(delivery.failed_wall_ms / 3_600_000)));
    }

    #[test]
    fn retry_after_lengthens_the_delay_up_to_a_limit() {
        let due_after = |retry_after| {
            let failure = (String::new(), retry_after);
            let delivery = Delivery::default().after_attempt(failure, 0, &Random::from_seed(1));
            Duration::from_millis(delivery.due_wall_ms)
        };
        assert_eq!(due_after(Duration::from_secs(90)), Duration::from_secs(90));
        assert_eq!(due_after(Duration::MAX), DELAY_MAX);
    }
}
