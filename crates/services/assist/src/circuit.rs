//! The circuit breaker that keeps callers from waiting for an endpoint that is down.

use std::time::Duration;

use tokio::time::Instant;

/// The number of consecutive failures that opens a circuit.
pub(crate) const FAILURES_MAX: u32 = 3;
/// How long an open circuit refuses requests before it admits one as a probe.
const OPEN_FOR: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Circuit {
    failures: u32,
    open_until: Option<Instant>,
}

impl Circuit {
    /// Returns true if a request may be sent. A probe keeps the circuit open until it succeeds, so
    /// one that is canceled needs no cleanup.
    pub(crate) fn admit(&mut self, now: Instant) -> bool {
        match &mut self.open_until {
            Some(until) if now < *until => return false,
            Some(until) => *until = now + OPEN_FOR,
            None => {}
        }
        true
    }

    pub(crate) fn record_success(&mut self) {
        *self = Self::default();
    }

    /// Counts a failure, and returns true if it opens the circuit.
    pub(crate) fn record_failure(&mut self, now: Instant) -> bool {
        self.failures = self.failures.saturating_add(1);
        if self.failures >= FAILURES_MAX {
            self.open_until = Some(now + OPEN_FOR);
        }
        self.failures == FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_failures_open_the_circuit_until_a_single_probe_succeeds() {
        let mut circuit = Circuit::default();
        let now = Instant::now();
        circuit.record_failure(now);
        circuit.record_success();
        let opened = [(); 3].map(|()| circuit.record_failure(now));
        assert_eq!(opened, [false, false, true]);
        assert!(!circuit.admit(now + OPEN_FOR / 2));

        assert!(circuit.admit(now + OPEN_FOR));
        assert!(!circuit.admit(now + OPEN_FOR));
        assert!(circuit.admit(now + OPEN_FOR * 2), "the probe was canceled");
        circuit.record_success();
        assert!(circuit.admit(now + OPEN_FOR * 2));
    }
}
