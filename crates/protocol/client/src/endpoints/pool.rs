//! The pool of cluster endpoints and their connections.
//!
//! The first healthy endpoint in order of preference is used. A failed endpoint is ejected for a
//! period that doubles with each failure and is long enough for the others to be tried. The number
//! of endpoints and of streams per connection is bounded. `call` and `reconnect` decide when an
//! endpoint has failed.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto_api::v1::Endpoint;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::deps::ClientDeps;
use crate::endpoints::connection::{ConnectionActivity, ConnectionPhase};
use crate::endpoints::health_probe;
use crate::endpoints::hedge::HedgeBudget;
use crate::endpoints::tls::{HTTPS, Tls};
use crate::error::{CallError, CallErrorKind};
use crate::options::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, Options};

/// Maximum number of endpoints: three sites of eight nodes, plus room for replacements.
const ENDPOINTS_MAX: usize = 32;
/// Approximate ejection time after an endpoint's first failure, added to the connect timeout. By
/// then the next endpoint has been tried too, so the first node of a dead site does not look
/// healthy again before the last one has failed.
const EJECTION_BASE: Duration = Duration::from_millis(500);
/// Maximum ejection time, excluding the connect timeout.
const EJECTION_MAX: Duration = Duration::from_secs(10);
/// Maximum number of doublings. 2^5 half seconds exceeds [`EJECTION_MAX`].
const EJECTION_DOUBLINGS_MAX: u32 = 5;

/// The known endpoints, in order of preference.
pub(crate) struct EndpointPool {
    endpoints: Mutex<Vec<EndpointState>>,
    /// Limits how many calls are hedged.
    pub(crate) hedges: HedgeBudget,
    options: Options,
    deps: ClientDeps,
    /// Set if connections are encrypted, which applies to all endpoints or none.
    tls: Option<Tls>,
}

struct EndpointState {
    address: String,
    node: String,
    /// The endpoint's site, or empty if the cluster has not reported it.
    site: String,
    connections: Vec<Connection>,
    /// Incremented on each failure and never reset, so that many streams that lose the same
    /// connection count as one failure.
    generation: u64,
    failures: u32,
    ejected_until: Option<Instant>,
}

struct Connection {
    channel: Channel,
    activity: ConnectionActivity,
    /// A reference count: one for the pool and one for each stream or call.
    users: Arc<()>,
}

/// A connection checked out for one stream or call.
pub(crate) struct ConnectionLease {
    pub(crate) channel: Channel,
    activity: ConnectionActivity,
    pub(crate) address: String,
    generation: u64,
    _user: Arc<()>,
}

impl ConnectionLease {
    /// Returns how far the connection to the endpoint has progressed.
    pub(crate) fn phase(&self) -> ConnectionPhase {
        self.activity.phase()
    }

    /// Returns true if the endpoint has ever accepted the connection. Until then, nothing is sent.
    pub(crate) fn was_accepted(&self) -> bool {
        self.activity.was_accepted()
    }

    /// Returns when the endpoint last sent data on the connection.
    pub(crate) fn last_received(&self) -> Instant {
        self.activity.last_received()
    }

    /// Sends a health probe, unless one was already sent since the endpoint last sent data.
    pub(crate) fn send_probe(&self, deps: &ClientDeps) {
        if self.activity.try_start_probe() {
            let probe = health_probe::send_health_check(self.channel.clone());
            deps.spawn.spawn("health probe", Box::pin(probe));
        }
    }
}

/// A caller's hints for selecting an endpoint.
#[derive(Clone, Default)]
pub(crate) struct EndpointPreference {
    /// Endpoints that have failed for this caller since its last success, most recent last.
    pub(crate) avoid: Vec<String>,
    /// The node name or address to prefer, usually the leader.
    pub(crate) leader: Option<String>,
    /// An endpoint whose whole site may be down. Endpoints at other sites are preferred.
    pub(crate) avoid_site_of: Option<String>,
}

impl EndpointPreference {
    /// Updates the hints after an attempt at `address` failed with `error`.
    pub(crate) fn record_failure(&mut self, error: &CallError, address: String) {
        self.leader = error.leader_hint().map(str::to_owned);
        self.avoid_site_of = error.is_no_response().then(|| address.clone());
        if !error.is_endpoint_independent() {
            self.avoid.retain(|failed| *failed != address);
            self.avoid.push(address);
        }
    }

    /// Returns the hints for hedging a request to the unresponsive endpoint `silent`. They prefer
    /// another site, because its whole site may be down.
    pub(crate) fn for_hedge(&self, silent: &str) -> Self {
        let mut avoid = self.avoid.clone();
        avoid.retain(|failed| failed != silent);
        avoid.push(silent.to_owned());
        Self { avoid, leader: None, avoid_site_of: Some(silent.to_owned()) }
    }
}

impl EndpointPool {
    pub(crate) fn new(
        addresses: Vec<String>,
        options: Options,
        deps: ClientDeps,
    ) -> Result<Self, CallError> {
        let pool = Self {
            endpoints: Mutex::new(Vec::new()),
            hedges: HedgeBudget::default(),
            tls: Tls::for_addresses(&addresses, options.ca_pem.as_deref())?,
            options,
            deps,
        };
        for address in addresses {
            let address = address.strip_prefix(HTTPS).unwrap_or(&address).to_owned();
            if uri_of(&address).is_none() {
                let message = format!("invalid endpoint address `{address}`: expected host:port");
                return Err(CallError::local(CallErrorKind::Internal, message));
            }
            pool.add(Endpoint { address, ..Endpoint::default() });
        }
        if pool.endpoints.lock().is_empty() {
            return Err(CallError::local(
                CallErrorKind::Internal,
                "at least one endpoint is required",
            ));
        }
        Ok(pool)
    }

    /// Returns the prefix with which an address of this pool is written outside the SDK.
    pub(crate) fn scheme_prefix(&self) -> &'static str {
        if self.tls.is_some() { HTTPS } else { "" }
    }

    /// Returns the known addresses in order of preference.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let known = self.endpoints.lock();
        known.iter().map(|known| known.address.clone()).collect()
    }

    /// Adds endpoints that the cluster advertised, after the configured ones.
    pub(crate) fn learn(&self, endpoints: &[Endpoint]) {
        if !self.options.learn_endpoints {
            return;
        }
        for endpoint in endpoints {
            if uri_of(&endpoint.address).is_some() {
                self.add(endpoint.clone());
            }
        }
    }

    fn add(&self, endpoint: Endpoint) {
        let Endpoint { site, node, address } = endpoint;
        let mut known = self.endpoints.lock();
        if let Some(present) = known.iter_mut().find(|known| known.address == address) {
            if !node.is_empty() {
                (present.node, present.site) = (node, site);
            }
        } else if known.len() < ENDPOINTS_MAX {
            known.push(EndpointState {
                address,
                node,
                site,
                connections: Vec::new(),
                generation: 0,
                failures: 0,
                ejected_until: None,
            });
        }
    }

    /// Selects an endpoint and checks out a connection for one stream or call.
    pub(crate) fn pick(&self, preference: &EndpointPreference) -> ConnectionLease {
        let mut known = self.endpoints.lock();
        let at = choose(&known, preference, Instant::now());
        let chosen = &mut known[at];
        let (channel, activity, user) = self.connection_of(chosen);
        ConnectionLease {
            channel,
            activity,
            address: chosen.address.clone(),
            generation: chosen.generation,
            _user: user,
        }
    }

    /// Checks out a connection for hedging a request to the unresponsive endpoint `silent`. Returns
    /// `None` if no other endpoint is known or the hedge budget is exhausted.
    ///
    /// The budget does not apply if `silent` has been marked as failed in the meantime. Another
    /// endpoint is then known to work, and all waiting calls may move to it.
    pub(crate) fn pick_hedge(
        &self,
        silent: &ConnectionLease,
        preference: &EndpointPreference,
    ) -> Option<ConnectionLease> {
        let other = self.pick(&preference.for_hedge(&silent.address));
        let is_another = other.address != silent.address;
        let allowed = is_another && (self.has_failed_since(silent) || self.hedges.try_acquire());
        allowed.then_some(other)
    }

    fn has_failed_since(&self, lease: &ConnectionLease) -> bool {
        let all = self.endpoints.lock();
        let mut known = all.iter();
        known.any(|known| known.address == lease.address && known.generation != lease.generation)
    }

    fn connection_of(&self, known: &mut EndpointState) -> (Channel, ConnectionActivity, Arc<()>) {
        let in_use = |connection: &Connection| Arc::strong_count(&connection.users) - 1;
        let least = known.connections.iter().enumerate().min_by_key(|(_, c)| in_use(c));
        let room = least.filter(|(_, connection)| {
            in_use(connection) < self.options.streams_per_connection
                || known.connections.len() >= self.options.connections_per_endpoint
        });
        let at = match room {
            Some((at, _)) => at,
            None => {
                known.connections.push(self.dial(&known.address));
                known.connections.len() - 1
            }
        };
        let connection = &known.connections[at];
        let Connection { channel, activity, users } = connection;
        (channel.clone(), activity.clone(), users.clone())
    }

    fn dial(&self, address: &str) -> Connection {
        let uri = uri_of(address).unwrap_or_default();
        let deps = self.deps.clone();
        let spawner = self.deps.clone();
        let time_limit = self.options.connect_timeout;
        let target = address.to_owned();
        let activity = ConnectionActivity::default();
        let shared_activity = activity.clone();
        let tls = self.tls.clone();
        let connector = tower::service_fn(move |_: Uri| {
            let (dialing, tls, target) =
                (deps.dial.dial(target.clone()), tls.clone(), target.clone());
            let connecting = async move {
                match tls {
                    Some(tls) => tls.connect(&target, dialing.await?).await,
                    None => dialing.await,
                }
            };
            let activity = shared_activity.clone();
            activity.record_connecting();
            async move {
                match tokio::time::timeout(time_limit, connecting).await {
                    Ok(taken) => taken.map(|io| TokioIo::new(activity.record_accepted(io))),
                    Err(_) => Err(std::io::ErrorKind::TimedOut.into()),
                }
            }
        });
        // The connector adds TLS, so only the requests name the `https` scheme.
        let origin = match self.tls {
            Some(_) => format!("{HTTPS}{address}").parse().unwrap_or_default(),
            None => uri.clone(),
        };
        let channel = Channel::builder(uri)
            .origin(origin)
            .executor(SpawnExecutor(spawner))
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(false)
            .connect_with_connector_lazy(connector);
        Connection { channel, activity, users: Arc::new(()) }
    }

    /// Marks the endpoint as healthy.
    pub(crate) fn mark_healthy(&self, lease: &ConnectionLease) {
        let mut known = self.endpoints.lock();
        if let Some(known) = known.iter_mut().find(|known| known.address == lease.address) {
            known.failures = 0;
            known.ejected_until = None;
        }
    }

    /// Marks the endpoint as failed, ejects it temporarily and drops its connections.
    pub(crate) fn mark_failed(&self, lease: &ConnectionLease) {
        let mut known = self.endpoints.lock();
        let failed = known
            .iter_mut()
            .find(|known| known.address == lease.address && known.generation == lease.generation);
        if let Some(known) = failed {
            let longest = EJECTION_BASE
                .saturating_mul(1 << known.failures.min(EJECTION_DOUBLINGS_MAX))
                .min(EJECTION_MAX);
            let half_us = u64::try_from(longest.as_micros() / 2).unwrap_or(u64::MAX);
            let pause = longest / 2 + Duration::from_micros(self.deps.random_up_to(half_us));
            let others = self.options.connect_timeout.min(EJECTION_MAX);
            known.ejected_until = Some(Instant::now() + others + pause);
            known.failures = known.failures.saturating_add(1);
            known.generation += 1;
            known.connections.clear();
        }
    }
}

/// Returns the index of the best endpoint. The order of preference is:
///
/// 1. The leader, if it is known and healthy.
/// 2. The first healthy endpoint, at another site if the caller prefers that.
/// 3. Endpoints that have failed for this caller, in rotation.
/// 4. The endpoint whose ejection ends soonest.
/// 5. The endpoint that failed most recently.
fn choose(known: &[EndpointState], preference: &EndpointPreference, now: Instant) -> usize {
    let site_of = |address: &String| {
        let known = known.iter().find(|known| known.address == *address)?;
        Some(&*known.site).filter(|site| !site.is_empty())
    };
    let left = preference.avoid_site_of.as_ref().and_then(site_of);
    let rank = |at: &usize| {
        let known = &known[*at];
        let is_leader = preference
            .leader
            .as_ref()
            .is_some_and(|leader| *leader == known.node || *leader == known.address);
        let failed = preference.avoid.iter().position(|it| *it == known.address);
        let is_last = failed.is_some_and(|turn| turn + 1 == preference.avoid.len());
        // The leader hint is newer than this endpoint's failure, so it takes precedence.
        let turn = failed.filter(|_| !is_leader);
        let ejected_until = known.ejected_until.filter(|until| *until > now);
        let is_suspect_site = left.is_some_and(|left| known.site.is_empty() || known.site == left);
        (is_last, ejected_until, turn, !is_leader, is_suspect_site, *at)
    };
    (0..known.len()).min_by_key(rank).unwrap_or(0)
}

fn uri_of(address: &str) -> Option<Uri> {
    let uri: Uri = format!("http://{address}").parse().ok()?;
    uri.port_u16()?;
    uri.host().is_some_and(|host| !host.is_empty()).then_some(uri)
}

/// Runs the background tasks of tonic and hyper on the injected spawner.
#[derive(Clone)]
struct SpawnExecutor(ClientDeps);

impl hyper::rt::Executor<BoxFuture<'static, ()>> for SpawnExecutor {
    fn execute(&self, task: BoxFuture<'static, ()>) {
        self.0.spawn.spawn("connection", task);
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::ErrorReason;

    use super::*;
    use crate::options::CONNECT_TIMEOUT_DEFAULT;

    fn pool() -> EndpointPool {
        let addresses = ["a:1", "b:1", "c:1"].map(str::to_owned).to_vec();
        EndpointPool::new(addresses, Options::default(), ClientDeps::default())
            .expect("the addresses are valid")
    }

    #[tokio::test(start_paused = true)]
    async fn failed_endpoint_is_ejected_temporarily() {
        let pool = pool();
        let first = pool.pick(&EndpointPreference::default());
        assert_eq!(first.address, "a:1");
        pool.mark_failed(&first);
        assert_eq!(pool.pick(&EndpointPreference::default()).address, "b:1");
        tokio::time::advance(CONNECT_TIMEOUT_DEFAULT).await;
        let next = pool.pick(&EndpointPreference::default());
        assert_eq!(
            next.address, "b:1",
            "the ejection must outlast the next endpoint's connect timeout"
        );
        tokio::time::advance(EJECTION_BASE).await;
        assert_eq!(pool.pick(&EndpointPreference::default()).address, "a:1");
    }

    #[tokio::test]
    async fn hedge_prefers_another_site() {
        let pool = pool();
        let same_site = EndpointPreference {
            avoid: vec!["a:1".to_owned()],
            leader: None,
            avoid_site_of: Some("a:1".to_owned()),
        };
        assert_eq!(pool.pick(&same_site).address, "b:1", "no site is known");
        let named = |site: &str, address: &str| Endpoint {
            site: site.to_owned(),
            node: format!("{site}-{address}"),
            address: address.to_owned(),
        };
        pool.learn(&[named("fra", "a:1"), named("fra", "b:1"), named("sha", "c:1")]);
        assert_eq!(pool.pick(&same_site).address, "c:1");
        pool.mark_failed(&pool.pick(&same_site));
        assert_eq!(pool.pick(&same_site).address, "b:1", "falls back to the same site");
    }

    #[tokio::test]
    async fn refused_caller_rotates_through_endpoints() {
        let pool = pool();
        let refused = CallError::from_reason(ErrorReason::NotLeader, 0, "refused");
        let mut preference = EndpointPreference::default();
        let mut tried = Vec::new();
        for _ in 0..6 {
            let address = pool.pick(&preference).address;
            tried.push(address.clone());
            preference.record_failure(&refused, address);
        }
        assert_eq!(tried, ["a:1", "b:1", "c:1", "a:1", "b:1", "c:1"]);
    }

    #[tokio::test(start_paused = true)]
    async fn streams_on_one_connection_count_as_one_failure() {
        let pool = pool();
        let leases: Vec<ConnectionLease> =
            (0..50).map(|_| pool.pick(&EndpointPreference::default())).collect();
        leases.iter().for_each(|lease| pool.mark_failed(lease));
        assert_eq!(pool.endpoints.lock()[0].failures, 1);
    }

    #[tokio::test]
    async fn avoided_endpoint_is_last_when_all_have_failed() {
        let pool = pool();
        for _ in 0..3 {
            pool.mark_failed(&pool.pick(&EndpointPreference::default()));
        }
        let preference =
            EndpointPreference { avoid: vec!["a:1".to_owned()], ..EndpointPreference::default() };
        assert_ne!(pool.pick(&preference).address, "a:1");
    }

    #[tokio::test]
    async fn leader_hint_by_node_name_is_preferred() {
        let pool = pool();
        pool.learn(&[Endpoint {
            site: "fra".to_owned(),
            node: "fra-n1".to_owned(),
            address: "c:1".to_owned(),
        }]);
        let preference = EndpointPreference {
            leader: Some("fra-n1".to_owned()),
            ..EndpointPreference::default()
        };
        assert_eq!(pool.pick(&preference).address, "c:1");
    }

    #[tokio::test]
    async fn connection_carries_up_to_100_streams() {
        let pool = pool();
        let leases: Vec<ConnectionLease> =
            (0..250).map(|_| pool.pick(&EndpointPreference::default())).collect();
        assert_eq!(pool.endpoints.lock()[0].connections.len(), 3);
        drop(leases);
        drop((0..100).map(|_| pool.pick(&EndpointPreference::default())).collect::<Vec<_>>());
        assert_eq!(pool.endpoints.lock()[0].connections.len(), 3);
    }

    #[tokio::test]
    async fn discovered_endpoints_follow_configured_ones_and_are_bounded() {
        let pool = pool();
        let many: Vec<Endpoint> = (0..100)
            .map(|at| Endpoint {
                site: String::new(),
                node: format!("n{at}"),
                address: format!("h{at}:1"),
            })
            .collect();
        pool.learn(&many);
        assert_eq!(pool.addresses().len(), ENDPOINTS_MAX);
        assert_eq!(pool.addresses()[..3], ["a:1", "b:1", "c:1"]);
    }

    #[test]
    fn rejects_malformed_addresses() {
        for bad in ["", "host", "http://a:1", "a b:1", ":1"] {
            let made =
                EndpointPool::new(vec![bad.to_owned()], Options::default(), ClientDeps::default());
            assert!(made.is_err(), "{bad}");
        }
    }
}
