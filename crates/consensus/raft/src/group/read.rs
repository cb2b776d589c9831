//! Confirms leadership for linearizable reads.
//!
//! Invariant: a quorum confirms the leader after the read starts. Acknowledgments that the leader
//! synthesizes on a voter's behalf (see `transport::log_hint`) do not count. openraft performs the
//! quorum round itself.

use std::sync::atomic::{AtomicU64, Ordering};

/// Repeats the quorum check until one completes without a synthesized acknowledgment.
///
/// openraft treats a synthesized acknowledgment as evidence that the voter is alive, so a leader
/// that was frozen for a long time could otherwise confirm itself.
pub(super) async fn confirm_leadership<T, E, F: Future<Output = Result<T, E>>>(
    synthesized_acks: &AtomicU64,
    mut check_quorum: impl FnMut() -> F,
) -> Result<T, E> {
    loop {
        let before = synthesized_acks.load(Ordering::Acquire);
        let result = check_quorum().await?;
        if synthesized_acks.load(Ordering::Acquire) == before {
            return Ok(result);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn synthesized_ack_does_not_confirm_a_read() {
        let synthesized_acks = AtomicU64::new(3);
        let mut attempts = 0;
        let result = confirm_leadership(&synthesized_acks, || {
            attempts += 1;
            if attempts < 3 {
                // Simulate an acknowledgment being synthesized during the quorum check.
                synthesized_acks.fetch_add(1, Ordering::AcqRel);
            }
            ready(Ok::<_, ()>(attempts))
        });
        assert_eq!(result.await, Ok(3));
        let refused = confirm_leadership(&synthesized_acks, || ready(Err::<(), _>("no quorum")));
        assert_eq!(refused.await, Err("no quorum"));
    }
}
