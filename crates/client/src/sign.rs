//! Health probes. If an endpoint is silent while a response is pending, it gets a gRPC health check
//! that it can answer without other nodes.
//!
//! This distinguishes a dead node from one that is only waiting, for example during a leader
//! election. A connection is probed once per silent period, however many calls are waiting on it.
//! `hedge` and `reconnect` act on the result, and `connection` detects the response.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::pool::Lease;
use crate::seams::Seams;

/// How long a live node may take to answer a probe: a 220 ms round trip between the most distant
/// sites, plus as much again for jitter.
const WITHIN: Duration = Duration::from_millis(450);
/// How long the probe request itself stays open. By then, keepalive is checking the connection.
const ASKED_MAX: Duration = Duration::from_secs(2);

/// The liveness of an endpoint from which a response is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sign {
    /// The endpoint has sent data since it was probed.
    Given,
    /// Not known yet. Check again at this time.
    Awaited(Instant),
    /// The endpoint did not respond to the probe in time.
    Missing,
}

/// The probe state for one connection to an endpoint.
pub(crate) struct Signs {
    /// How long the endpoint may be silent before it is probed.
    quiet: Duration,
    asked: Option<Asked>,
}

#[derive(Clone, Copy)]
struct Asked {
    at: Instant,
    /// When the endpoint had last sent data at the time of the probe.
    last: Instant,
}

impl Signs {
    /// Creates the state for an endpoint that is probed after `quiet` of silence while a response
    /// is pending.
    pub(crate) fn after(quiet: Duration) -> Self {
        Self { quiet, asked: None }
    }

    /// Returns the liveness of an endpoint whose response has been pending since `since`, and sends
    /// a probe if one is due.
    pub(crate) fn look(&mut self, lease: &Lease, since: Instant, seams: &Seams) -> Sign {
        let (now, last) = (Instant::now(), lease.heard());
        if let Some(asked) = self.asked {
            let by = asked.at + WITHIN;
            return match asked.last == last {
                true if by <= now => Sign::Missing,
                true => Sign::Awaited(by),
                false => {
                    self.asked = None;
                    Sign::Given
                }
            };
        }
        let quiet_at = last.max(since) + self.quiet;
        if quiet_at > now {
            return Sign::Awaited(quiet_at);
        }
        lease.ask_for_sign(seams);
        self.asked = Some(Asked { at: now, last });
        Sign::Awaited(now + WITHIN)
    }

    /// Returns true if the endpoint was probed and did not respond in time.
    pub(crate) fn is_missing(&self, lease: &Lease) -> bool {
        self.asked
            .is_some_and(|asked| asked.last == lease.heard() && asked.at + WITHIN <= Instant::now())
    }
}

/// Sends a gRPC health check. The reported status is ignored, because any response shows that the
/// endpoint is alive.
pub(crate) async fn ask(channel: Channel) {
    let mut health = HealthClient::new(channel);
    let asked = health.check(HealthCheckRequest::default());
    timeout(ASKED_MAX, asked).await.ok();
}
