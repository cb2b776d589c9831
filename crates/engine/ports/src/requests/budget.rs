//! Budgets for what clients use up over time, such as new conversations and stored bytes.
//!
//! Every customer has a [`CustomerBudget`] of bytes. An anonymous client can become any number of
//! customers, so a [`Budget`] also has a token bucket for each network, and one for all networks
//! together. Budgets are kept in memory, and time comes from `tokio::time`.
//!
//! Invariant: the last fifth of the total goes only to networks that have used less than a tenth of
//! their own budget, so busy networks cannot lock out a newcomer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use platform::Throttle;
use proto_api::v1::{ErrorReason, Refusal};
use tokio::time::Instant;
use types::time_units::DAY_MS;

use crate::requests::errors::{RefusalExt as _, refusal};

/// The period of the budgets that the node configuration sets.
pub const DAY: Duration = Duration::from_millis(DAY_MS);
/// Maximum number of networks that a budget remembers. At the limit, it forgets the half that has
/// used the least.
const NETWORKS_MAX: usize = 65_536;
/// The shortest interval between two warnings about a budget.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The text that one customer may store in a day. It is 155 messages of the largest size.
const TEXT_MIB_PER_DAY: u64 = 10;
/// The files that one customer may store in a day. It is ten files of the largest size.
const FILES_MIB_PER_DAY: u64 = 250;
/// What a write or a file costs a customer beyond its size, in bytes. A short request can create a
/// conversation and a ticket, so this limits their number too, to about 5,000 a day.
const RECORDS_BYTES: u64 = 2 * 1024;

/// An amount that each network, and all networks together, may use in a period. The whole amount is
/// available at once, and what is used comes back evenly. `K` can name another unit than a network.
pub struct Budget<K = IpAddr> {
    what: &'static str,
    period: Duration,
    per_network: u64,
    total: u64,
    usage: Mutex<Usage<K>>,
}

/// When each bucket is full again.
struct Usage<K> {
    networks: BTreeMap<K, Instant>,
    total: Option<Instant>,
}

/// Returns the refusal for an anonymous client that is over the budget for `what`, a plural noun.
/// `is_shared` selects the budget of all networks together.
pub fn over_budget(what: &str, is_shared: bool, wait: Duration) -> Refusal {
    let (source, per) = if is_shared {
        ("anonymous visitors", "all")
    } else {
        ("anonymous visitors at this address", "address")
    };
    let message = format!("{source} have used up their budget for {what}; retry later");
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).saturating_add(1);
    refusal(ErrorReason::RateLimited, message).with("budget", what).with("per", per).retry(wait_ms)
}

/// Tells the operator that anonymous visitors are being refused, at most once a minute.
#[derive(Default)]
pub struct RefusalLog(Throttle);

impl RefusalLog {
    /// Logs a refusal from [`over_budget`], unless another one was logged recently.
    pub fn record(&self, refused: &Refusal) {
        if self.0.is_due(LOG_INTERVAL) {
            tracing::warn!(
                refusal = %refused.message,
                "anonymous visitors are over a budget; unless this is a flood, check that \
                 proxy.trusted lists your load balancers, or raise the budget in [anonymous]"
            );
        }
    }
}

impl<K: Ord> Budget<K> {
    /// Creates a budget for `what`, a plural noun. A limit of 0 does not apply.
    pub fn new(what: &'static str, period: Duration, per_network: u64, total: u64) -> Self {
        let usage = Mutex::new(Usage { networks: BTreeMap::new(), total: None });
        Self { what, period, per_network, total, usage }
    }

    /// Takes `amount` from the budget of `network` and from the total. Without a network, only the
    /// total applies.
    ///
    /// # Errors
    /// Returns `RATE_LIMITED`, with the time until the amount is available, and takes nothing.
    pub fn charge(&self, network: Option<K>, amount: u64) -> Result<(), Refusal> {
        let now = Instant::now();
        let used = |full_at: Option<Instant>| full_at.unwrap_or(now).saturating_duration_since(now);
        let mut usage = self.usage();
        let own_before = used(network.as_ref().and_then(|key| usage.networks.get(key).copied()));
        let own = own_before + self.cost(amount, self.per_network);
        if own > self.period {
            return Err(over_budget(self.what, false, own - self.period));
        }
        let total = used(usage.total) + self.cost(amount, self.total);
        let available =
            if own_before < self.period / 10 { self.period } else { self.period / 5 * 4 };
        if total > available {
            return Err(over_budget(self.what, true, total - available));
        }
        usage.total = Some(now + total);
        if let Some(network) = network.filter(|_| self.per_network > 0) {
            usage.make_room();
            usage.networks.insert(network, now + own);
        }
        Ok(())
    }

    /// Gives back an amount that was charged for a request that had no effect.
    pub fn refund(&self, network: Option<K>, amount: u64) {
        let give_back = |full_at: &mut Instant, limit: u64| {
            *full_at = full_at.checked_sub(self.cost(amount, limit)).unwrap_or(*full_at);
        };
        let mut usage = self.usage();
        if let Some(full_at) = &mut usage.total {
            give_back(full_at, self.total);
        }
        if let Some(network) = network
            && let Some(full_at) = usage.networks.get_mut(&network)
        {
            give_back(full_at, self.per_network);
        }
    }

    /// Returns how long a bucket of `limit` takes to regain `amount`. An amount above the limit
    /// takes the whole bucket.
    fn cost(&self, amount: u64, limit: u64) -> Duration {
        let scaled = self.period.as_nanos() * u128::from(amount.min(limit));
        let nanos = scaled.checked_div(limit.into()).unwrap_or(0);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn usage(&self) -> MutexGuard<'_, Usage<K>> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Ord> Usage<K> {
    fn make_room(&mut self) {
        if self.networks.len() >= NETWORKS_MAX {
            let mut times = Vec::from_iter(self.networks.values().copied());
            let median = *times.select_nth_unstable(NETWORKS_MAX / 2).1;
            self.networks.retain(|_, full_at| *full_at > median);
        }
    }
}

/// The bytes that each customer may store through this node in a day, on any channel.
///
/// There is no total, so no customer can use up another's budget.
pub struct CustomerBudget(Budget<String>);

impl CustomerBudget {
    /// Creates the budget for messages, forms and all other writes.
    pub fn text() -> Self {
        Self(Budget::new("text", DAY, TEXT_MIB_PER_DAY << 20, 0))
    }

    /// Creates the budget for files.
    pub fn files() -> Self {
        Self(Budget::new("files", DAY, FILES_MIB_PER_DAY << 20, 0))
    }

    /// Counts a write of `bytes` by a customer of a channel account.
    ///
    /// # Errors
    /// Returns `RATE_LIMITED`, with the time until the write fits, and takes nothing.
    pub fn charge(&self, account: &str, customer: &str, bytes: u64) -> Result<(), Refusal> {
        let charged = self.0.charge(Some(Self::key(account, customer)), bytes + RECORDS_BYTES);
        charged.map_err(|refused| {
            let what = self.0.what;
            let mib = self.0.per_network >> 20;
            let message = format!(
                "the customer has used up their budget for {what} ({mib} MiB a day); retry later"
            );
            Refusal { message, ..refused }.with("per", "customer")
        })
    }

    /// Gives back what [`Self::charge`] took for a write that another budget has refused.
    pub fn refund(&self, account: &str, customer: &str, bytes: u64) {
        self.0.refund(Some(Self::key(account, customer)), bytes + RECORDS_BYTES);
    }

    fn key(account: &str, customer: &str) -> String {
        format!("{account}\0{customer}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(number: u32) -> Option<IpAddr> {
        Some(number.to_be_bytes().into())
    }

    /// Charges one unit at a time, and returns how many were allowed.
    fn use_up(budget: &Budget, number: u32) -> usize {
        (0..1_000).take_while(|_| budget.charge(network(number), 1).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn network_has_its_own_budget_which_returns_after_the_retry_hint() {
        let budget = Budget::new("things", DAY, 24, 2_400);
        assert_eq!([use_up(&budget, 1), use_up(&budget, 2)], [24, 24]);
        let refused = budget.charge(network(1), 1).unwrap_err();
        assert_eq!(refused.metadata["per"], "address");
        tokio::time::advance(Duration::from_millis(refused.retry_after_ms)).await;
        assert_eq!(use_up(&budget, 1), 1);
        budget.refund(network(1), 3);
        assert_eq!(use_up(&budget, 1), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn busy_networks_leave_a_part_of_the_total_to_newcomers() {
        let budget = Budget::new("things", DAY, 100, 250);
        let allowed = Vec::from_iter((1..=8).map(|number| use_up(&budget, number)));
        assert_eq!(allowed, [100, 100, 10, 10, 10, 10, 10, 0]);
        assert_eq!(budget.charge(network(9), 1).unwrap_err().metadata["per"], "all");
    }

    #[tokio::test(start_paused = true)]
    async fn customer_has_a_budget_of_their_own_for_large_and_for_empty_writes() {
        let budget = CustomerBudget::text();
        let use_up = |account, customer, bytes| {
            (0..10_000).take_while(|_| budget.charge(account, customer, bytes).is_ok()).count()
        };
        assert_eq!(use_up("web", "eve", 64 * 1024), 155);
        assert_eq!([use_up("web", "ann", 0), use_up("app", "eve", 0)], [5_120, 5_120]);

        let refused = budget.charge("web", "eve", 64 * 1024).unwrap_err();
        assert!(refused.message.contains("10 MiB a day"), "{refused:?}");
        assert_eq!([&refused.metadata["budget"], &refused.metadata["per"]], ["text", "customer"]);
        tokio::time::advance(Duration::from_millis(refused.retry_after_ms)).await;
        assert_eq!(use_up("web", "eve", 64 * 1024), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn zero_disables_a_budget() {
        assert_eq!(use_up(&Budget::new("things", DAY, 0, 0), 1), 1_000);
    }

    #[tokio::test(start_paused = true)]
    async fn many_networks_neither_grow_the_state_nor_reset_a_busy_one() {
        let budget = Budget::new("things", DAY, 10, 0);
        use_up(&budget, 0);
        for number in 1..=NETWORKS_MAX as u32 {
            budget.charge(network(number), 1).unwrap();
        }
        assert!(budget.usage().networks.len() < NETWORKS_MAX);
        assert_eq!(use_up(&budget, 0), 0);
    }
}
