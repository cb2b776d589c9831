//! A helper for waiting on watch channels in `select!` loops.

use tokio::sync::watch;

/// Waits until the watched value changes. If all senders are dropped, this never completes, so a
/// `select!` loop does not spin on the closed channel.
pub async fn changed<T>(watched: &mut watch::Receiver<T>) {
    if watched.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changed_stays_pending_after_the_sender_is_dropped() {
        let (sender, mut watched) = watch::channel(1);
        sender.send_replace(2);
        changed(&mut watched).await;
        drop(sender);
        let more = timeout(Duration::from_secs(1), changed(&mut watched)).await;
        assert!(more.is_err(), "completing here would make the caller spin");
    }
}
