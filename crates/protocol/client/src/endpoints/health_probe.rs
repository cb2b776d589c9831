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

use crate::deps::ClientDeps;
use crate::endpoints::pool::ConnectionLease;

/// How long a live node may take to answer a probe: a 220 ms round trip between the most distant
/// sites, plus as much again for jitter.
const PROBE_TIMEOUT: Duration = Duration::from_millis(450);
/// How long the probe request itself stays open. By then, keepalive is checking the connection.
const PROBE_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The liveness of an endpoint from which a response is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeStatus {
    /// The endpoint has sent data since it was probed.
    Alive,
    /// Not known yet. Check again at this time.
    Pending(Instant),
    /// The endpoint did not respond to the probe in time.
    Unresponsive,
}

/// The probe state for one connection to an endpoint.
pub(crate) struct HealthProbe {
    /// How long the endpoint may be silent before it is probed.
    quiet: Duration,
    sent_probe: Option<SentProbe>,
}

#[derive(Clone, Copy)]
struct SentProbe {
    at: Instant,
    /// When the endpoint had last sent data at the time of the probe.
    last_received: Instant,
}

impl HealthProbe {
    /// Creates the state for an endpoint that is probed after `quiet` of silence while a response
    /// is pending.
    pub(crate) fn new(quiet: Duration) -> Self {
        Self { quiet, sent_probe: None }
    }

    /// Returns the liveness of an endpoint whose response has been pending since `since`, and sends
    /// a probe if one is due.
    pub(crate) fn check(
        &mut self,
        lease: &ConnectionLease,
        since: Instant,
        deps: &ClientDeps,
    ) -> ProbeStatus {
        let (now, last_received) = (Instant::now(), lease.last_received());
        if let Some(sent_probe) = self.sent_probe {
            if sent_probe.last_received != last_received {
                self.sent_probe = None;
                return ProbeStatus::Alive;
            }
            let deadline = sent_probe.at + PROBE_TIMEOUT;
            if deadline <= now {
                return ProbeStatus::Unresponsive;
            }
            return ProbeStatus::Pending(deadline);
        }
        let quiet_at = last_received.max(since) + self.quiet;
        if quiet_at > now {
            return ProbeStatus::Pending(quiet_at);
        }
        lease.send_probe(deps);
        self.sent_probe = Some(SentProbe { at: now, last_received });
        ProbeStatus::Pending(now + PROBE_TIMEOUT)
    }

    /// Returns true if the endpoint was probed and did not respond in time.
    pub(crate) fn is_unresponsive(&self, lease: &ConnectionLease) -> bool {
        self.sent_probe.is_some_and(|sent_probe| {
            sent_probe.last_received == lease.last_received()
                && sent_probe.at + PROBE_TIMEOUT <= Instant::now()
        })
    }
}

/// Sends a gRPC health check. The reported status is ignored, because any response shows that the
/// endpoint is alive.
pub(crate) async fn send_health_check(channel: Channel) {
    let mut health = HealthClient::new(channel);
    let check = health.check(HealthCheckRequest::default());
    timeout(PROBE_REQUEST_TIMEOUT, check).await.ok();
}
