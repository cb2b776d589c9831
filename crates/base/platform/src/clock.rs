//! The wall clock abstraction.
//!
//! All code reads the wall clock through [`WallClock`]. Monotonic time always comes from
//! `tokio::time`.

/// A node's wall clock. It can jump in either direction, so no decision may compare the clocks of
/// two nodes.
pub trait WallClock: Send + Sync + 'static {
    /// Returns the milliseconds since 1970-01-01 00:00 UTC.
    fn now_ms(&self) -> u64;
}
