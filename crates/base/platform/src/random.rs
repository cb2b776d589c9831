//! A node's seeded random number generator.
//!
//! Within one build, the same seed and call sequence always produce the same values. TLS keys and
//! certificates use the generator in rustls instead.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};

/// A node's random number generator, strong enough for IDs and tokens. Clones share the same state.
#[derive(Clone)]
pub struct Random {
    generator: Arc<Mutex<StdRng>>,
}

impl Random {
    /// Creates a deterministic generator, for tests and the simulation.
    pub fn from_seed(seed: u64) -> Self {
        Self::from_rng(StdRng::seed_from_u64(seed))
    }

    /// Creates a generator seeded by the operating system, for production.
    #[allow(
        clippy::disallowed_methods,
        reason = "the only place where a production node obtains a seed"
    )]
    pub fn from_os() -> Self {
        Self::from_rng(StdRng::from_os_rng())
    }

    /// Returns a uniformly distributed 64-bit number.
    pub fn next_u64(&self) -> u64 {
        self.generator.lock().next_u64()
    }

    /// Returns a uniformly distributed number in `0..bound`, or 0 if `bound` is 0.
    pub fn below(&self, bound: u64) -> u64 {
        match bound {
            0 => 0,
            bound => self.generator.lock().random_range(0..bound),
        }
    }

    /// Returns a random version 4 UUID in the standard 36-character format.
    pub fn uuid(&self) -> String {
        let mut bytes = [0_u8; 16];
        self.fill(&mut bytes);
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
    }

    /// Fills `bytes` with random data.
    pub fn fill(&self, bytes: &mut [u8]) {
        self.generator.lock().fill_bytes(bytes);
    }

    /// Scales `duration` by a uniformly random factor in `1 ± spread`. For example, 0.2 yields 80%
    /// to 120%. `spread` is clamped to `0.0..=1.0`.
    pub fn jitter(&self, duration: Duration, spread: f64) -> Duration {
        let spread = spread.clamp(0.0, 1.0);
        let share = self.generator.lock().random_range(-1.0..=1.0) * spread;
        duration.mul_f64(1.0 + share)
    }

    /// Creates an independent generator seeded from this one, so that one component's calls do not
    /// affect the values that others receive.
    pub fn fork(&self) -> Self {
        let mut seed = <StdRng as SeedableRng>::Seed::default();
        self.fill(&mut seed);
        Self::from_rng(StdRng::from_seed(seed))
    }

    fn from_rng(generator: StdRng) -> Self {
        Self { generator: Arc::new(Mutex::new(generator)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_produces_the_same_sequence() {
        let (a, b) = (Random::from_seed(7), Random::from_seed(7));
        assert_eq!(a.next_u64(), b.next_u64());
        assert_eq!(a.uuid(), b.uuid());
        assert_eq!(a.fork().next_u64(), b.fork().next_u64());
    }

    #[test]
    fn uuid_is_version_4() {
        let uuid = Random::from_seed(1).uuid();
        assert_eq!(uuid.len(), 36);
        assert_eq!(uuid.as_bytes()[14], b'4');
        assert!(b"89ab".contains(&uuid.as_bytes()[19]));
    }

    #[test]
    fn jitter_stays_within_its_spread() {
        let random = Random::from_seed(3);
        for _ in 0..1_000 {
            let got = random.jitter(Duration::from_millis(100), 0.2);
            assert!(got >= Duration::from_millis(80) && got <= Duration::from_millis(120));
        }
    }

    #[test]
    fn below_zero_or_one_returns_zero() {
        assert_eq!(Random::from_seed(1).below(0), 0);
        assert_eq!(Random::from_seed(1).below(1), 0);
    }
}
