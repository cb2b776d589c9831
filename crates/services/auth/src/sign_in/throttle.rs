//! Limits failed sign-ins on one node.
//!
//! Each limit is a leaky bucket. An attempt is charged before the password is checked, so parallel
//! guesses count too, and it is refunded if it does not fail. Keys are hashed with a secret salt
//! into 65,536 slots per limit, which bounds the memory without an eviction that an attacker could
//! trigger.
//!
//! One address cannot exhaust a user's limit, because the limit for the pair is stricter. Many
//! addresses can, but the user's limit does not apply where the user has signed in before. Nor
//! does it keep out a user with a second factor: an attempt with a code is still checked, and gets
//! the limit's refusal unless both the password and the code are right. It therefore tells a guesser
//! nothing about the password. Codes have their own limit, which only the right password can exhaust.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use ports::requests::errors::{RefusalExt as _, refusal};
use ports::requests::network::client_network;
use ports::requests::slots::{self, Slots};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use ring::hmac;
use tokio::time::Instant;

/// Allows `burst` failures at once, and then one per `interval`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Limit {
    burst: u32,
    interval: Duration,
}

const PER_PAIR: Limit = Limit { burst: 10, interval: Duration::from_secs(60) };
const PER_USER: Limit = Limit { burst: 30, interval: Duration::from_secs(10) };
const PER_ADDRESS: Limit = Limit { burst: 100, interval: Duration::from_secs(1) };
/// Three of a million codes are valid at a time, so a day of guesses has a chance of 1 in 2,000.
const PER_CODE: Limit = Limit { burst: 10, interval: Duration::from_secs(600) };
/// Maximum number of sign-ins in progress from one network. It is a quarter of the places in the
/// queue for password hashes, and half of the requests to an identity provider.
const TURNS_PER_NETWORK: u32 = 16;

type Slot = u16;

/// The failed sign-ins that a node has seen recently.
pub(crate) struct SignInThrottle {
    salt: hmac::Key,
    state: Mutex<State>,
    turns: Slots,
}

#[derive(Default)]
struct State {
    /// When each bucket will be empty.
    empty_at: BTreeMap<(Limit, Slot), Instant>,
    /// The hashes of the pairs of user and address that have signed in.
    known_pairs: BTreeMap<Slot, u64>,
}

impl State {
    /// Adds a failure to each bucket, or returns `RATE_LIMITED` if one of them is full.
    fn charge(&mut self, buckets: &[(Limit, Slot)]) -> Result<(), Refusal> {
        let now = Instant::now();
        let waits = buckets.iter().filter_map(|bucket| {
            let level = self.empty_at.get(bucket)?.saturating_duration_since(now);
            level.checked_sub(bucket.0.interval * (bucket.0.burst - 1))
        });
        if let Some(wait) = waits.max().filter(|wait| !wait.is_zero()) {
            let wait_ms = (wait.as_millis() as u64).max(1);
            let seconds = wait_ms.div_ceil(1_000);
            let message = format!("too many failed sign-ins; try again in {seconds} s");
            return Err(refusal(ErrorReason::RateLimited, message).retry(wait_ms));
        }
        for bucket in buckets {
            let empty_at = self.empty_at.entry(*bucket).or_insert(now);
            *empty_at = now.max(*empty_at) + bucket.0.interval;
        }
        Ok(())
    }
}

/// A charged attempt. Dropping it counts it as a failure.
pub(crate) struct Attempt {
    /// True if the user has signed in from this address before.
    pub(crate) is_known: bool,
    /// The refusal of the user's limit, if the attempt was admitted only because it has a code.
    pub(crate) over_limit: Option<Refusal>,
    pair: u64,
    buckets: Vec<(Limit, Slot)>,
}

impl SignInThrottle {
    pub(crate) fn new(salt: u64) -> Self {
        Self {
            salt: hmac::Key::new(hmac::HMAC_SHA256, &salt.to_be_bytes()),
            state: Mutex::default(),
            turns: Slots::new("sign-ins in progress", TURNS_PER_NETWORK, u32::MAX),
        }
    }

    /// Waits until the caller's network has room for another sign-in in progress.
    pub(crate) async fn turn(&self, call: &ForwardCall) -> slots::Slot {
        self.turns.take(client_network(call), 1).await
    }

    /// Charges an attempt, or returns `RATE_LIMITED` with a retry hint.
    pub(crate) fn admit(&self, user: &str, address: &str) -> Result<Attempt, Refusal> {
        self.admit_attempt(user, address, true)
    }

    /// Like [`Self::admit`], but only the limits of the address refuse the attempt.
    pub(crate) fn admit_with_code(&self, user: &str, address: &str) -> Result<Attempt, Refusal> {
        self.admit(user, address).or_else(|refused| {
            let attempt = self.admit_attempt(user, address, false)?;
            Ok(Attempt { over_limit: Some(refused), ..attempt })
        })
    }

    /// Also charges an attempt with the right password as a guess of the code. A new password starts
    /// a new `generation` of the user, and with it a new limit.
    pub(crate) fn admit_code(
        &self,
        attempt: &mut Attempt,
        user: &str,
        generation: u64,
    ) -> Result<(), Refusal> {
        let bucket = (PER_CODE, self.hash(&format!("{generation}/{user}")) as Slot);
        self.state.lock().charge(&[bucket])?;
        attempt.buckets.push(bucket);
        Ok(())
    }

    fn admit_attempt(
        &self,
        user: &str,
        address: &str,
        limits_user: bool,
    ) -> Result<Attempt, Refusal> {
        let network = network(address);
        let pair = self.hash(&format!("{network}/{user}"));
        let mut buckets =
            vec![(PER_PAIR, pair as Slot), (PER_ADDRESS, self.hash(&network) as Slot)];
        let mut state = self.state.lock();
        let is_known = state.known_pairs.get(&(pair as Slot)) == Some(&pair);
        if limits_user && !is_known {
            buckets.push((PER_USER, self.hash(user) as Slot));
        }
        state.charge(&buckets)?;
        Ok(Attempt { is_known, over_limit: None, pair, buckets })
    }

    /// Refunds an attempt, unless its `result` says that a credential was wrong.
    pub(crate) fn settle<T>(&self, attempt: Attempt, result: &Result<T, Refusal>) {
        let mut state = self.state.lock();
        match result {
            Err(refused) if refused.reason() == ErrorReason::Unauthenticated => return,
            // A refund would reveal that the password was right.
            Err(refused)
                if attempt.over_limit.is_some() && refused.reason() == ErrorReason::RateLimited =>
            {
                return;
            }
            Err(_) => {}
            Ok(_) => {
                state.known_pairs.insert(attempt.pair as Slot, attempt.pair);
            }
        }
        for bucket in attempt.buckets {
            if let Some(empty_at) = state.empty_at.get_mut(&bucket) {
                *empty_at = empty_at.checked_sub(bucket.0.interval).unwrap_or(*empty_at);
            }
        }
    }

    fn hash(&self, text: &str) -> u64 {
        let tag = hmac::sign(&self.salt, text.as_bytes());
        tag.as_ref().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }
}

/// Returns an IPv4 address, or the /64 network of an IPv6 address, all of which one client can use.
fn network(address: &str) -> String {
    match address.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V6(address)) => Ipv6Addr::from_bits((address.to_bits() >> 64) << 64).to_string(),
        Ok(address) => address.to_string(),
        Err(_) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails to sign in until the throttle refuses, and returns the number of attempts.
    fn exhaust(throttle: &SignInThrottle, user: &str, address: &str) -> usize {
        (0..1_000).take_while(|_| throttle.admit(user, address).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_are_throttled_until_the_retry_hint_has_passed() {
        let throttle = SignInThrottle::new(1);
        assert_eq!(exhaust(&throttle, "ann", "2001:db8::1"), 10);
        let refused = throttle.admit("ann", "2001:db8::2").err().unwrap();
        assert_eq!(refused.reason(), ErrorReason::RateLimited);
        assert!(throttle.admit("ann", "192.0.2.1").is_ok());
        tokio::time::advance(Duration::from_millis(refused.retry_after_ms)).await;
        assert_eq!(exhaust(&throttle, "ann", "2001:db8::1"), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn distributed_guesses_do_not_lock_a_user_out_of_a_known_address() {
        let throttle = SignInThrottle::new(1);
        for _ in 0..200 {
            throttle.settle(throttle.admit("ann", "192.0.2.1").unwrap(), &Ok(()));
        }
        let guesses = (0..9).map(|host| exhaust(&throttle, "ann", &format!("198.51.100.{host}")));
        assert_eq!(guesses.sum::<usize>(), 30);
        assert!(throttle.admit("ann", "192.0.2.1").unwrap().is_known);
    }

    #[tokio::test(start_paused = true)]
    async fn one_address_cannot_try_many_users() {
        let throttle = SignInThrottle::new(1);
        let guesses = (0..500).filter(|n| throttle.admit(&format!("u{n}"), "192.0.2.1").is_ok());
        assert_eq!(guesses.count(), 100);
    }
}
