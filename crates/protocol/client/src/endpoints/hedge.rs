//! Request hedging: sends a call to a second endpoint when the first one fails a health probe.
//!
//! At most two attempts are in flight at a time. A call is never hedged merely because the cluster
//! is slow or has no leader. If no endpoint is reachable, a budget limits hedges to a small
//! fraction of calls.
//!
//! See `health_probe` for liveness detection, `call` for how responses are interpreted, `pool` for
//! the choice of the second endpoint, and `reconnect` for streams.

use std::future::{Future, pending};
use std::pin::Pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Response, Status};

use crate::deps::ClientDeps;
use crate::endpoints::health_probe::{HealthProbe, ProbeStatus};
use crate::endpoints::pool::ConnectionLease;
use crate::error::{CallError, CallErrorKind};

/// How long an endpoint may be silent during a call before it is probed. If the probe gets no
/// response, the call is hedged 0.9 s after it started.
///
/// Most calls take at most two inter-site round trips and finish by then. Keepalive alone needs up
/// to 3.5 s to detect a powered-off machine.
const PROBE_AFTER: Duration = Duration::from_millis(450);
/// How long to wait before checking again when a call could not be hedged. By then, another call
/// may have shown that the endpoint is down.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// One in this many calls may be hedged. If the client loses its own network, every endpoint looks
/// unresponsive, and unlimited hedges would all arrive together when the network returns.
const CALLS_PER_HEDGE: u32 = 10;
/// Maximum burst of hedges that the budget can accumulate. This covers all in-flight calls of an
/// interactive client, and enough calls of a server-side client to detect a dead endpoint. Once
/// that endpoint is marked as failed, further hedges bypass the budget (see
/// `EndpointPool::pick_hedge`).
const HEDGE_BURST_MAX: u32 = 10;

/// A token bucket that limits how many of a client's calls are hedged.
pub(crate) struct HedgeBudget {
    /// Available tokens. Each call adds one, and each hedge costs `CALLS_PER_HEDGE`.
    calls: Mutex<u32>,
}

impl Default for HedgeBudget {
    fn default() -> Self {
        Self { calls: Mutex::new(HEDGE_BURST_MAX * CALLS_PER_HEDGE) }
    }
}

impl HedgeBudget {
    /// Adds a token for a call that is starting.
    pub(crate) fn record_call(&self) {
        let mut calls = self.calls.lock();
        *calls = (*calls + 1).min(HEDGE_BURST_MAX * CALLS_PER_HEDGE);
    }

    /// Spends the tokens for one hedge. Returns false if there are not enough.
    pub(crate) fn try_acquire(&self) -> bool {
        let mut calls = self.calls.lock();
        let allowed = *calls >= CALLS_PER_HEDGE;
        if allowed {
            *calls -= CALLS_PER_HEDGE;
        }
        allowed
    }
}

/// One in-flight attempt of a call at one endpoint.
pub(crate) struct CallAttempt<F> {
    pub(crate) lease: ConnectionLease,
    answer: Pin<Box<F>>,
    started_at: Instant,
    time_limit: Duration,
    probe: HealthProbe,
}

impl<F> CallAttempt<F> {
    /// Starts an attempt that times out after `time_limit`.
    pub(crate) fn new(lease: ConnectionLease, time_limit: Duration, answer: F) -> Self {
        Self {
            lease,
            answer: Box::pin(answer),
            started_at: Instant::now(),
            time_limit,
            probe: HealthProbe::new(PROBE_AFTER),
        }
    }

    /// Returns when the endpoint's liveness should first be checked.
    pub(crate) fn first_check_at(&self) -> Instant {
        self.started_at + PROBE_AFTER
    }

    /// Checks the endpoint's liveness, probing it if necessary. Once it has responded to a probe,
    /// later failures are left to keepalive.
    pub(crate) fn check_liveness(&mut self, deps: &ClientDeps) -> ProbeStatus {
        self.probe.check(&self.lease, self.started_at, deps)
    }

    /// Returns true if the endpoint failed its health probe.
    pub(crate) fn is_unresponsive(&self) -> bool {
        self.probe.is_unresponsive(&self.lease)
    }
}

/// Returns when to check an unresponsive endpoint again after a hedge was not possible.
pub(crate) fn recheck_at() -> Instant {
    Instant::now() + RECHECK_INTERVAL
}

/// An event that occurs while attempts are in flight.
pub(crate) enum AttemptEvent<A> {
    /// The first attempt completed or timed out.
    First(Result<A, CallError>),
    /// The hedged attempt completed or timed out.
    Second(Result<A, CallError>),
    /// It is time to check the liveness of the first endpoint.
    CheckLiveness,
}

/// Waits for an attempt to complete or for the next liveness check. This function is cancel safe.
pub(crate) async fn next<F, A>(
    first: &mut CallAttempt<F>,
    second: &mut Option<CallAttempt<F>>,
    check_at: Option<Instant>,
) -> AttemptEvent<A>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    let hedged = async {
        match second {
            Some(second) => answer(second).await,
            None => pending().await,
        }
    };
    let check_timer = async {
        match check_at {
            Some(at) => sleep_until(at).await,
            None => pending().await,
        }
    };
    tokio::select! {
        biased;
        result = answer(first) => AttemptEvent::First(result),
        result = hedged => AttemptEvent::Second(result),
        () = check_timer => AttemptEvent::CheckLiveness,
    }
}

async fn answer<F, A>(attempt: &mut CallAttempt<F>) -> Result<A, CallError>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    let time_limit = attempt.time_limit;
    let mut error = match timeout_at(attempt.started_at + time_limit, &mut attempt.answer).await {
        Ok(Ok(answer)) => return Ok(answer.into_inner()),
        Ok(Err(status)) => CallError::from_status(&status),
        Err(_) => CallError::local(
            CallErrorKind::OutcomeUnknown,
            format!("{} did not respond within {time_limit:?}", attempt.lease.address),
        ),
    };
    // The time may run out while connecting, especially in a call's last attempt.
    if error.kind == CallErrorKind::OutcomeUnknown && !attempt.lease.was_accepted() {
        error.kind = CallErrorKind::Unreachable;
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_allows_ten_percent_with_burst_of_ten() {
        let budget = HedgeBudget::default();
        let drain_budget = || (0..1_000).filter(|_| budget.try_acquire()).count();
        assert_eq!(drain_budget(), 10);
        let each = (0..1_000).map(|_| {
            budget.record_call();
            budget.try_acquire()
        });
        assert_eq!(each.filter(|allowed| *allowed).count(), 100);
        (0..1_000).for_each(|_| budget.record_call());
        assert_eq!(drain_budget(), 10, "the burst size is capped");
    }

    #[tokio::test(start_paused = true)]
    async fn attempt_that_never_connected_has_a_known_outcome() {
        use crate::endpoints::pool::{EndpointPool, EndpointPreference};
        let options = crate::Options::default();
        let pool = EndpointPool::new(vec!["a:1".to_owned()], options, ClientDeps::default());
        let lease = pool.unwrap().pick(&EndpointPreference::default());
        let never = pending::<Result<Response<()>, Status>>();
        let mut attempt = CallAttempt::new(lease, Duration::from_millis(1), never);
        let error = answer(&mut attempt).await.unwrap_err();
        assert_eq!(error.kind, CallErrorKind::Unreachable);
    }
}
