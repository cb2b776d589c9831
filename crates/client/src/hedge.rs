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

use crate::error::{CallError, Kind};
use crate::pool::Lease;
use crate::seams::Seams;
use crate::sign::{Sign, Signs};

/// How long an endpoint may be silent during a call before it is probed. If the probe gets no
/// response, the call is hedged 0.9 s after it started.
///
/// Most calls take at most two inter-site round trips and finish by then. Keepalive alone needs up
/// to 3.5 s to detect a powered-off machine.
const QUIET_AFTER: Duration = Duration::from_millis(450);
/// How long to wait before checking again when a call could not be hedged. By then, another call
/// may have shown that the endpoint is down.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// One in this many calls may be hedged. If the client loses its own network, every endpoint looks
/// unresponsive, and unlimited hedges would all arrive together when the network returns.
const CALLS_PER_HEDGE: u32 = 10;
/// Maximum burst of hedges that the budget can accumulate. This covers all in-flight calls of an
/// interactive client, and enough calls of a server-side client to detect a dead endpoint. The
/// remaining calls then hedge for free (see `EndpointPool::pick_hedge`).
const HEDGES_SAVED_MAX: u32 = 10;

/// A token bucket that limits how many of a client's calls are hedged.
pub(crate) struct Budget {
    /// Available tokens. Each call adds one, and each hedge costs `CALLS_PER_HEDGE`.
    calls: Mutex<u32>,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            calls: Mutex::new(HEDGES_SAVED_MAX * CALLS_PER_HEDGE),
        }
    }
}

impl Budget {
    /// Adds a token for a call that is starting.
    pub(crate) fn called(&self) {
        let mut calls = self.calls.lock();
        *calls = (*calls + 1).min(HEDGES_SAVED_MAX * CALLS_PER_HEDGE);
    }

    /// Spends the tokens for one hedge. Returns false if there are not enough.
    pub(crate) fn take(&self) -> bool {
        let mut calls = self.calls.lock();
        let may = *calls >= CALLS_PER_HEDGE;
        if may {
            *calls -= CALLS_PER_HEDGE;
        }
        may
    }
}

/// One in-flight attempt of a call at one endpoint.
pub(crate) struct Attempt<F> {
    pub(crate) lease: Lease,
    answer: Pin<Box<F>>,
    begun: Instant,
    patience: Duration,
    signs: Signs,
}

impl<F> Attempt<F> {
    /// Starts an attempt that times out after `time_limit`.
    pub(crate) fn new(lease: Lease, patience: Duration, answer: F) -> Self {
        Self {
            lease,
            answer: Box::pin(answer),
            begun: Instant::now(),
            patience,
            signs: Signs::after(QUIET_AFTER),
        }
    }

    /// Returns when the endpoint's liveness should first be checked.
    pub(crate) fn first_look_at(&self) -> Instant {
        self.begun + QUIET_AFTER
    }

    /// Checks the endpoint's liveness, probing it if necessary. Once it has responded to a probe,
    /// later failures are left to keepalive.
    pub(crate) fn look(&mut self, seams: &Seams) -> Sign {
        self.signs.look(&self.lease, self.begun, seams)
    }

    /// Returns true if the endpoint failed its health probe.
    pub(crate) fn is_silent(&self) -> bool {
        self.signs.is_missing(&self.lease)
    }
}

/// Returns when to check an unresponsive endpoint again after a hedge was not possible.
pub(crate) fn look_again_at() -> Instant {
    Instant::now() + LOOK_AGAIN
}

/// An event that occurs while attempts are in flight.
pub(crate) enum Next<A> {
    /// The first attempt completed or timed out.
    First(Result<A, CallError>),
    /// The hedged attempt completed or timed out.
    Second(Result<A, CallError>),
    /// It is time to check the liveness of the first endpoint.
    Look,
}

/// Waits for an attempt to complete or for the next liveness check. This function is cancel safe.
pub(crate) async fn next<F, A>(
    first: &mut Attempt<F>,
    second: &mut Option<Attempt<F>>,
    look: Option<Instant>,
) -> Next<A>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    let beside = async {
        match second {
            Some(second) => answer(second).await,
            None => pending().await,
        }
    };
    let looking = async {
        match look {
            Some(at) => sleep_until(at).await,
            None => pending().await,
        }
    };
    tokio::select! {
        biased;
        told = answer(first) => Next::First(told),
        told = beside => Next::Second(told),
        () = looking => Next::Look,
    }
}

async fn answer<F, A>(attempt: &mut Attempt<F>) -> Result<A, CallError>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    let patience = attempt.patience;
    match timeout_at(attempt.begun + patience, &mut attempt.answer).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(CallError::from_status(&status)),
        Err(_) => Err(CallError::local(
            Kind::OutcomeUnknown,
            format!(
                "{} did not respond within {patience:?}",
                attempt.lease.address
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_allows_ten_percent_with_burst_of_ten() {
        let budget = Budget::default();
        let at_once = || (0..1_000).filter(|_| budget.take()).count();
        assert_eq!(at_once(), 10);
        let each = (0..1_000).map(|_| {
            budget.called();
            budget.take()
        });
        assert_eq!(each.filter(|may| *may).count(), 100);
        (0..1_000).for_each(|_| budget.called());
        assert_eq!(at_once(), 10, "the burst size is capped");
    }
}
