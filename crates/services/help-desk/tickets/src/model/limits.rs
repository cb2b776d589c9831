//! Compensation limits and the entries of the block list.

use crate::v1::{Block, TicketSettings};

/// The highest tier of a queue.
pub const TIER_MAX: u32 = 3;
/// The default limit, as a multiple of one customer's limit, so that it suits any currency.
const DEFAULT_LIMIT_FACTOR: u64 = 4;

impl TicketSettings {
    /// Returns the total that one user can grant without approval in 24 hours.
    pub fn agent_limit_minor(&self) -> u64 {
        match self.agent_compensation_limit_minor {
            0 => self.compensation_limit_minor.saturating_mul(DEFAULT_LIMIT_FACTOR),
            given => given,
        }
    }
}

impl Block {
    /// Returns the value by which the list is sorted.
    pub fn position(&self) -> String {
        format!("{:013}{}", self.created_wall_ms, self.id)
    }

    /// Returns true if the block has an end, and `now_ms` has reached it.
    pub fn has_expired(&self, now_ms: u64) -> bool {
        (1..=now_ms).contains(&self.expires_wall_ms)
    }
}
