//! Sliding-window rate limits per customer, applied before a command is proposed.
//!
//! A customer can submit at most `max` commands in any window, and memory use is bounded. The edge
//! enforces limits per address and per tenant.

use std::collections::{BTreeMap, VecDeque};

/// Maximum number of customers tracked by one limiter. The oldest is evicted first. At 64 bytes
/// each, this is 4 MiB.
pub const TRACKED_CUSTOMERS_MAX: usize = 65_536;

/// The timestamps of one customer's commands in the current window.
#[derive(Debug, Clone, Default)]
pub struct SlidingWindow {
    admitted_ms: VecDeque<u64>,
}

impl SlidingWindow {
    /// Admits one command at `now_ms` if the limit allows it. A `max` of 0 disables the limit.
    ///
    /// # Errors
    /// Returns the milliseconds until the oldest command leaves the window, at least 1.
    pub fn try_acquire(&mut self, now_ms: u64, max: u32, window_ms: u64) -> Result<(), u64> {
        if max == 0 {
            return Ok(());
        }
        while self
            .admitted_ms
            .front()
            .is_some_and(|&taken| now_ms.saturating_sub(taken) >= window_ms)
        {
            self.admitted_ms.pop_front();
        }
        match self.admitted_ms.front() {
            Some(&oldest) if self.admitted_ms.len() >= max as usize => {
                Err((oldest + window_ms).saturating_sub(now_ms).max(1))
            }
            _ => {
                self.admitted_ms.push_back(now_ms);
                Ok(())
            }
        }
    }
}

/// A bounded set of rate limit windows for customers who open conversations. It is also used for
/// archived conversations, with the conversation ID as the customer key.
#[derive(Debug, Default)]
pub struct CustomerRateLimiter {
    windows: BTreeMap<(String, String), SlidingWindow>,
    order: VecDeque<(String, String)>,
}

impl CustomerRateLimiter {
    /// Returns true if [`Self::try_acquire`] would admit another request now.
    pub fn has_capacity(
        &self,
        account: &str,
        customer: &str,
        now_ms: u64,
        max: u32,
        window_ms: u64,
    ) -> bool {
        let key = (account.to_owned(), customer.to_owned());
        let taken = self.windows.get(&key).into_iter();
        let taken = taken.flat_map(|window| &window.admitted_ms);
        let recent = taken.filter(|taken| now_ms.saturating_sub(**taken) < window_ms);
        max == 0 || recent.count() < max as usize
    }

    /// Admits one request from a customer of a channel account. See [`SlidingWindow::try_acquire`].
    ///
    /// # Errors
    /// Returns the milliseconds to wait before retrying.
    pub fn try_acquire(
        &mut self,
        account: &str,
        customer: &str,
        now_ms: u64,
        max: u32,
        window_ms: u64,
    ) -> Result<(), u64> {
        let key = (account.to_owned(), customer.to_owned());
        if !self.windows.contains_key(&key) {
            if self.order.len() >= TRACKED_CUSTOMERS_MAX
                && let Some(oldest) = self.order.pop_front()
            {
                self.windows.remove(&oldest);
            }
            self.order.push_back(key.clone());
        }
        self.windows.entry(key).or_default().try_acquire(now_ms, max, window_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_over_limit_gets_retry_delay() {
        let mut window = SlidingWindow::default();
        for n in 0..16 {
            assert_eq!(window.try_acquire(n * 100, 16, 10_000), Ok(()));
        }
        assert_eq!(window.try_acquire(2_000, 16, 10_000), Err(8_000));
        assert_eq!(window.try_acquire(10_000, 16, 10_000), Ok(()));
        assert_eq!(window.try_acquire(10_050, 16, 10_000), Err(50));
    }

    #[test]
    fn zero_disables_the_limit() {
        let mut window = SlidingWindow::default();
        assert!((0..1_000).all(|_| window.try_acquire(0, 0, 10_000).is_ok()));
    }

    #[test]
    fn customers_are_limited_independently() {
        let mut limiter = CustomerRateLimiter::default();
        assert_eq!(limiter.try_acquire("web", "a", 0, 1, 100), Ok(()));
        assert_eq!(limiter.try_acquire("web", "b", 0, 1, 100), Ok(()));
        let has_capacity = |now_ms| limiter.has_capacity("web", "a", now_ms, 1, 100);
        assert_eq!([has_capacity(99), has_capacity(100)], [false, true]);
        assert_eq!(limiter.try_acquire("web", "a", 40, 1, 100), Err(60));
    }
}
