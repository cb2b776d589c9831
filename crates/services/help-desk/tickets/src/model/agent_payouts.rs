//! Limits the compensation that one staff user or API key grants without approval in 24 hours.
//!
//! A user's tickets are in many cells, so their total is in the control group.
//!
//! Invariant: an amount is counted before its ticket is written. A failure in between makes the total
//! too high, and never too low.

use kit::{CONTROL_GROUP, DAY_MS, Store, Transaction, retry_on_conflict};
use proto_api::v1::Refusal;

use crate::stored::{AgentPayout, AgentPayouts};

/// The most compensations that one user grants without approval in 24 hours, however small.
const PAYOUTS_MAX: usize = 200;

kit::entity!(|granted| AgentPayouts {
    kind: "ticket_agent_payouts",
    id: granted.user.clone(),
    expires_at_ms: granted.payouts.last().map_or(0, |payout| payout.wall_ms) + DAY_MS,
});

/// Returns the payouts of the last 24 hours with `new`, or `None` if they exceed a limit.
///
/// A ticket has each number once, so repeated and competing requests for it count as the largest.
fn with_payout(
    earlier: &[AgentPayout],
    new: &AgentPayout,
    limit_minor: u64,
) -> Option<Vec<AgentPayout>> {
    let mut new = new.clone();
    let mut payouts = Vec::new();
    for payout in earlier {
        if payout.wall_ms + DAY_MS <= new.wall_ms {
            continue;
        }
        if payout.ticket_id == new.ticket_id && payout.number == new.number {
            new.amount_minor = new.amount_minor.max(payout.amount_minor);
        } else {
            payouts.push(payout.clone());
        }
    }
    payouts.push(new);
    let total = payouts.iter().map(|payout| payout.amount_minor).sum::<u64>();
    (total <= limit_minor && payouts.len() <= PAYOUTS_MAX).then_some(payouts)
}

/// Counts a payout toward a user's limit. Returns false if it does not fit. This is idempotent.
///
/// # Errors
/// Fails if the control group cannot be reached, or if other requests keep changing the total.
pub async fn reserve(
    store: &Store,
    user: &str,
    payout: &AgentPayout,
    limit_minor: u64,
) -> Result<bool, Refusal> {
    retry_on_conflict!({
        let read = store.get::<AgentPayouts>(CONTROL_GROUP, user).await?;
        let earlier = read.as_ref().map(|stored| stored.value.payouts.as_slice());
        let Some(payouts) = with_payout(earlier.unwrap_or_default(), payout, limit_minor) else {
            return Ok(false);
        };
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), &AgentPayouts { user: user.to_owned(), payouts });
        if store.commit(CONTROL_GROUP, writes).await?.is_some() {
            return Ok(true);
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payout(number: u32, amount_minor: u64) -> AgentPayout {
        AgentPayout { ticket_id: "T-1".to_owned(), number, amount_minor, wall_ms: 0 }
    }

    #[test]
    fn repeated_request_counts_once_and_cannot_lower_the_total() {
        let earlier = vec![payout(1, 100)];
        assert_eq!(with_payout(&earlier, &payout(1, 100), 100), Some(earlier.clone()));
        assert_eq!(with_payout(&earlier, &payout(1, 1), 100), Some(earlier.clone()));
        assert_eq!(with_payout(&earlier, &payout(2, 1), 100), None);
    }
}
