//! Request rate limits per address, visitor, user and API key, for this node alone.
//!
//! Memory is bounded, and time comes from `tokio::time`, so the limits are deterministic in the
//! simulation.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use governor::clock::Clock;
use governor::middleware::NoOpMiddleware;
use governor::state::{InMemoryState, NotKeyed};
use governor::{Quota, RateLimiter};
use parking_lot::Mutex;
use platform::config::RateLimitConfig;
use ports::Caller;
use ports::requests::errors::{RefusalExt, refusal};
use ports::requests::metrics::RpcMetrics;
use ports::requests::network::network_of;
use proto_api::v1::{ErrorReason, Refusal, Role};
use tokio::time::Instant;

/// A client that has been idle may send this many seconds' worth of requests at once.
const BURST_SECONDS: u32 = 2;
/// The time after which an unused bucket is full again, and can be forgotten.
const REFILL_TIME: Duration = Duration::from_secs(BURST_SECONDS as u64);
/// The limit on an address's long polls, as a multiple of the limit on its other requests.
const LONG_POLL_FACTOR: u32 = 5;
/// Maximum number of buckets in each of a limit's two generations.
const GENERATION_KEYS_MAX: usize = 32_768;

/// The credential that a request counts against.
enum Subject {
    /// A channel account and a customer ID.
    Visitor((String, String)),
    User(String),
    ApiKey(String),
}

/// The limits that a caller's requests count against.
pub(super) struct Budget {
    subject: Option<Subject>,
    address: Option<IpAddr>,
    /// True for a verified customer. Anonymous callers at the same address must not slow them down.
    is_verified: bool,
}

impl Budget {
    /// Returns the budget of `caller`. Any client can get visitor tokens, so visitors also count
    /// against their address, as anonymous callers do.
    pub(super) fn of(caller: &Caller) -> Self {
        let network = caller.address.map(network_of);
        let Some(principal) = &caller.principal else {
            return Self { subject: None, address: network, is_verified: false };
        };
        let name = principal.name.clone();
        let (subject, address) = match principal.role() {
            Role::Customer | Role::Unspecified => {
                let visitor = (principal.account.clone(), name);
                (Some(Subject::Visitor(visitor)), network)
            }
            Role::Admin if principal.is_built_in() => (None, None),
            Role::Agent | Role::Supervisor | Role::Admin => (Some(Subject::User(name)), None),
            Role::Integration => (Some(Subject::ApiKey(name)), None),
        };
        Self { subject, address, is_verified: principal.verified }
    }

    /// Returns true if no limit applies.
    pub(super) fn is_unlimited(&self) -> bool {
        self.subject.is_none() && self.address.is_none()
    }
}

/// All rate limits of a node.
pub(super) struct RateLimits {
    addresses: Limit<(IpAddr, bool)>,
    long_polls: Limit<IpAddr>,
    visitors: Limit<(String, String)>,
    users: Limit<String>,
    api_keys: Limit<String>,
}

impl RateLimits {
    pub(super) fn new(config: &RateLimitConfig, metrics: Arc<RpcMetrics>) -> Self {
        let long_polls = config.per_address.saturating_mul(LONG_POLL_FACTOR);
        Self {
            long_polls: Limit::new("address", long_polls, metrics.clone()),
            addresses: Limit::new("address", config.per_address, metrics.clone()),
            visitors: Limit::new("visitor", config.per_visitor, metrics.clone()),
            users: Limit::new("user", config.per_user, metrics.clone()),
            api_keys: Limit::new("api_key", config.per_api_key, metrics),
        }
    }

    /// Counts one long poll against the caller's address. Long polls have their own limit, so that
    /// the open widgets behind one address do not use up the limit for signing in.
    pub(super) fn charge_long_poll(&self, caller: &Caller) -> Result<(), Refusal> {
        let network = caller.address.map(network_of);
        network.map_or(Ok(()), |network| self.long_polls.charge(&network))
    }

    /// Counts one request against `budget`.
    ///
    /// # Errors
    /// Returns `RATE_LIMITED`, with the time until the next request is allowed.
    pub(super) fn charge(&self, budget: &Budget) -> Result<(), Refusal> {
        // The subject comes first, so that one visitor cannot use up a shared address's limit.
        match &budget.subject {
            Some(Subject::Visitor(visitor)) => self.visitors.charge(visitor)?,
            Some(Subject::User(name)) => self.users.charge(name)?,
            Some(Subject::ApiKey(name)) => self.api_keys.charge(name)?,
            None => {}
        }
        match &budget.address {
            Some(address) => self.addresses.charge(&(*address, budget.is_verified)),
            None => Ok(()),
        }
    }
}

/// A `governor` clock that measures `tokio::time` from a fixed start.
#[derive(Clone, Copy)]
struct TokioClock(Instant);

impl Clock for TokioClock {
    type Instant = Duration;

    fn now(&self) -> Duration {
        self.0.elapsed()
    }
}

type Bucket = RateLimiter<NotKeyed, InMemoryState, TokioClock, NoOpMiddleware<Duration>>;

/// One rate limit, with a bucket for each recently seen key.
struct Limit<K> {
    name: &'static str,
    /// Requests per second. 0 disables the limit.
    rate: u32,
    clock: TokioClock,
    buckets: Mutex<Generations<K>>,
    metrics: Arc<RpcMetrics>,
}

/// The buckets used in this period and in the one before. Older buckets are dropped.
struct Generations<K> {
    current: BTreeMap<K, Bucket>,
    previous: BTreeMap<K, Bucket>,
    current_since: Duration,
}

impl<K: Ord + Clone> Limit<K> {
    fn new(name: &'static str, rate: u32, metrics: Arc<RpcMetrics>) -> Self {
        Self {
            name,
            rate,
            clock: TokioClock(Instant::now()),
            buckets: Mutex::new(Generations {
                current: BTreeMap::new(),
                previous: BTreeMap::new(),
                current_since: Duration::ZERO,
            }),
            metrics,
        }
    }

    fn charge(&self, key: &K) -> Result<(), Refusal> {
        let Some(wait) = self.wait_time(key) else {
            return Ok(());
        };
        let (name, rate) = (self.name, self.rate);
        self.metrics.count_rate_limited(name);
        let message = format!(
            "too many requests (rate_limit.per_{name} is {rate} per second); retry after a short delay"
        );
        let wait_ms = u64::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX);
        Err(refusal(ErrorReason::RateLimited, message)
            .with("limit", rate)
            .with("per", name)
            .retry(wait_ms.max(1)))
    }

    /// Takes one request from the bucket of `key`, or returns how long until that is possible.
    fn wait_time(&self, key: &K) -> Option<Duration> {
        let rate = NonZeroU32::new(self.rate)?;
        let burst = NonZeroU32::new(self.rate.saturating_mul(BURST_SECONDS))?;
        let mut buckets = self.buckets.lock();
        let now = self.clock.now();
        let is_old = now.saturating_sub(buckets.current_since) >= REFILL_TIME;
        if is_old || buckets.current.len() >= GENERATION_KEYS_MAX {
            buckets.previous = std::mem::take(&mut buckets.current);
            buckets.current_since = now;
        }
        if !buckets.current.contains_key(key) {
            let quota = Quota::per_second(rate).allow_burst(burst);
            let known = buckets.previous.remove(key);
            let bucket = known.unwrap_or_else(|| Bucket::direct_with_clock(quota, self.clock));
            buckets.current.insert(key.clone(), bucket);
        }
        let refused = buckets.current.get(key)?.check().err()?;
        Some(refused.wait_time_from(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(rate: u32) -> Limit<usize> {
        Limit::new("user", rate, Arc::new(RpcMetrics::new([])))
    }

    #[tokio::test(start_paused = true)]
    async fn request_is_allowed_again_after_the_retry_hint() {
        let limit = limit(10);
        assert!((0..20).all(|_| limit.charge(&1).is_ok()));
        let refused = limit.charge(&1).unwrap_err();
        assert_eq!(refused.retry_after_ms, 100);
        assert!(limit.charge(&2).is_ok(), "other keys are not affected");
        tokio::time::advance(Duration::from_millis(100)).await;
        assert!(limit.charge(&1).is_ok());
        assert!(limit.charge(&1).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn long_polls_leave_the_address_limit_unused() {
        let config = platform::config::Config::default().rate_limit;
        let limits = RateLimits::new(&config, Arc::new(RpcMetrics::new([])));
        let caller = Caller { principal: None, address: Some([192, 0, 2, 1].into()) };
        assert!((0..1_000).all(|_| limits.charge_long_poll(&caller).is_ok()));
        assert!(limits.charge_long_poll(&caller).is_err());
        assert!(limits.charge(&Budget::of(&caller)).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn zero_disables_a_limit() {
        let limit = limit(0);
        assert!((0..1_000).all(|_| limit.charge(&1).is_ok()));
    }

    #[tokio::test(start_paused = true)]
    async fn many_keys_neither_grow_the_state_nor_reset_a_busy_key() {
        let limit = limit(1);
        while limit.charge(&0).is_ok() {}
        for key in 1..3 * GENERATION_KEYS_MAX {
            assert!(limit.charge(&key).is_ok());
            assert!(key % 1_000 != 0 || limit.charge(&0).is_err());
        }
        let buckets = limit.buckets.lock();
        assert!(buckets.current.len() + buckets.previous.len() <= 2 * GENERATION_KEYS_MAX);
    }
}
