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
pub(super) async fn confirmed<T, E, F: Future<Output = Result<T, E>>>(
    answered_here: &AtomicU64,
    mut ask: impl FnMut() -> F,
) -> Result<T, E> {
    loop {
        let before = answered_here.load(Ordering::Acquire);
        let told = ask().await?;
        if answered_here.load(Ordering::Acquire) == before {
            return Ok(told);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn synthesized_ack_does_not_confirm_a_read() {
        let answered_here = AtomicU64::new(3);
        let mut asked = 0;
        let told = confirmed(&answered_here, || {
            asked += 1;
            if asked < 3 {
                // Simulate an acknowledgment being synthesized during the quorum check.
                answered_here.fetch_add(1, Ordering::AcqRel);
            }
            ready(Ok::<_, ()>(asked))
        });
        assert_eq!(told.await, Ok(3));
        let refused = confirmed(&answered_here, || ready(Err::<(), _>("no quorum")));
        assert_eq!(refused.await, Err("no quorum"));
    }
}
