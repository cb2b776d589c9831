//! Reports the node's state to systemd (see `sd_notify(3)`). Without systemd, this does nothing.

use platform::Env;
use sd_notify::NotifyState;
use server::Node;

/// Sends a notification. A failure shows in systemd as a timeout.
pub fn notify(states: &[NotifyState<'_>]) {
    drop(sd_notify::notify(states));
}

/// Reports that the node has started, and then keeps its status and the watchdog up to date.
///
/// Startup does not wait for a quorum, which the first node of a cluster could never have.
pub async fn supervise(node: &Node, env: &Env) {
    notify(&[NotifyState::Ready]);
    let report_status = async {
        let mut ready = node.ready();
        loop {
            let status = if *ready.borrow_and_update() {
                "Serving clients"
            } else {
                "Not serving clients; see antiphon status"
            };
            notify(&[NotifyState::Status(status)]);
            if ready.changed().await.is_err() {
                return;
            }
        }
    };
    let feed_watchdog = async {
        let Some(timeout) = sd_notify::watchdog_enabled() else {
            return;
        };
        loop {
            // A node whose executors hang does not get this far, and systemd restarts it.
            for executor in [&env.raft, &env.edge] {
                drop(executor.spawn("watchdog", async {}).await);
            }
            notify(&[NotifyState::Watchdog]);
            tokio::time::sleep(timeout / 4).await;
        }
    };
    futures::join!(report_status, feed_watchdog, std::future::pending::<()>());
}
