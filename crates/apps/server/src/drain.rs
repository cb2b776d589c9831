//! Graceful shutdown and operator-initiated drains.
//!
//! Shutdown clears readiness, transfers leaderships, tells streams to reconnect elsewhere, finishes
//! the sends to providers, and then closes the remaining connections. It ends within the drain
//! deadline regardless of what clients, peers and providers do. An operator drain moves clients to
//! other nodes but keeps the node running.
//! The `api` crate sends the final stream messages, and the `listener` crate manages connections.

use std::sync::Arc;
use std::time::Duration;

use cluster::cells::leader_balancer::transfer_to_successor;
use cluster::control_state::{CONTROL_NAME, ControlStateWatch};
use cluster::forward::Forwarder;
use futures::future::join_all;
use listener::Server;
use ports::{Group, StateMachine, TransferLeadershipError};
use raft::GroupHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use topology::ControlState;
use types::ids::{NodeId, SiteId};

use crate::start::RunningNode;

/// Timeout for a leadership transfer. A transfer takes one election, so exceeding this means that
/// no voter can take over.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// The period over which stream closures are spread during shutdown.
const STREAM_CLOSE_SPREAD: Duration = Duration::from_millis(300);
/// Interval for closing streams that were opened while the node was being drained.
const LATE_STREAM_INTERVAL: Duration = Duration::from_secs(1);
/// The part of the shutdown deadline reserved for stopping the Raft groups and closing the log.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(800);

impl RunningNode {
    /// Shuts the node down gracefully within `deadline`. Later calls do nothing.
    pub(crate) async fn drain(self: &Arc<Self>, deadline: Duration) {
        if self.cluster.begin_shutdown() {
            return;
        }
        let until = Instant::now() + deadline.saturating_sub(CLOSE_TIMEOUT);
        tracing::info!(at_node = self.identity.node_name, "the node is shutting down");
        self.readiness_state.is_ready.send_replace(false);
        self.health.set_ready(false).await;
        self.api.stop_accepting();
        self.services.sends.close();
        let transfer = until.min(Instant::now() + LEADER_TRANSFER_TIMEOUT);
        let state = self.cluster.control();
        tokio::join!(
            transfer_leadership_and_wait(
                &self.forwarder,
                &self.control,
                CONTROL_NAME,
                None,
                &state,
                transfer
            ),
            self.transfer_cell_leaderships(&state, transfer),
        );
        self.streams.drain(STREAM_CLOSE_SPREAD).await;
        self.health.close().await;
        self.api.drain(until).await;
        self.services.sends.finish(until).await;
        if state.nodes.len() > 1 {
            self.services.sends.linger(until).await;
        }
        if timeout(CLOSE_TIMEOUT, self.close()).await.is_err() {
            tracing::warn!(
                "timed out stopping the Raft groups; all acknowledged writes are durable in the log"
            );
        }
        tracing::info!(at_node = self.identity.node_name, "the node has shut down");
    }

    async fn transfer_cell_leaderships(&self, state: &ControlState, until: Instant) {
        let cells = self.cells.all();
        let transfer = cells.iter().map(|cell| {
            let home = state.cells.get(&cell.id).map(|cell| &cell.home);
            transfer_leadership_and_wait(
                &self.forwarder,
                &cell.group,
                &cell.name,
                home,
                state,
                until,
            )
        });
        join_all(transfer).await;
    }

    /// Stops the Raft groups, closes the connections and the log, and releases the data directory
    /// lock.
    pub(crate) async fn close(&self) {
        self.stop.token().cancel();
        self.cells.shutdown().await;
        self.control.shutdown().await;
        self.host.stop();
        self.peer.abort();
        self.admin.iter().for_each(Server::abort);
        self.forwarder.close();
        self.wal.close().await;
        drop(self.data.lock().take());
    }
}

/// Moves clients to other nodes whenever an operator drains this node, until `stop` is canceled.
/// `cluster::cells::leader_balancer` transfers its leaderships.
pub(crate) async fn watch_operator_drains(
    node: Arc<RunningNode>,
    control: ControlStateWatch,
    stop: CancellationToken,
) {
    stop.run_until_cancelled(drain_loop(&node, control)).await;
}

async fn drain_loop(node: &RunningNode, mut control: ControlStateWatch) {
    let local_id = NodeId(node.identity.node_id);
    let within_ms = |state: &ControlState| state.drain_period_ms(local_id);
    loop {
        let drained = control.wait_for(|state| within_ms(state).is_some()).await;
        let Ok(Some(spread_ms)) = drained.map(|state| within_ms(&state)) else {
            return;
        };
        let move_clients = async {
            let mut spread = Duration::from_millis(spread_ms);
            let spread_end = Instant::now() + spread;
            loop {
                node.streams.drain(spread).await;
                // In a site drain, the site's other nodes still have clients of the same cells
                // until the spread period ends.
                if !node.cluster.control().is_draining_with_site_peers(local_id)
                    || Instant::now() >= spread_end
                {
                    node.cluster.set_clients_moved(true);
                }
                spread = Duration::ZERO;
                sleep(LATE_STREAM_INTERVAL).await;
            }
        };
        // Wait until the node is resumed or the drain's spread period changes.
        let changed = control.wait_for(|state| within_ms(state) != Some(spread_ms));
        tokio::select! {
            biased;
            changed = changed => if changed.is_err() { return },
            () = move_clients => {}
        }
        node.cluster.set_clients_moved(false);
    }
}

/// Transfers leadership of a group, if this node leads it, and waits until the transfer completes
/// or `until` passes.
async fn transfer_leadership_and_wait<M: StateMachine>(
    forwarder: &Forwarder,
    group: &GroupHandle<M>,
    name: &str,
    home: Option<&SiteId>,
    state: &ControlState,
    until: Instant,
) {
    let mut leadership = group.leadership();
    // A new cluster has a leader before its first node is recorded.
    let is_single_node = state.nodes.len() <= 1;
    if is_single_node || !leadership.borrow().is_self {
        return;
    }
    let transfer =
        match timeout_at(until, transfer_to_successor(forwarder, name, group, state, home)).await {
            Ok(transfer) => transfer,
            Err(_) => group.transfer_leadership().await,
        };
    match transfer {
        Ok(()) => {}
        Err(TransferLeadershipError::NotLeader { .. }) => return,
        Err(error @ TransferLeadershipError::NoTarget) => {
            tracing::warn!(
                group = name,
                %error,
                "no voter can take over leadership; the group will have no leader until another voter is back"
            );
            return;
        }
        Err(error @ TransferLeadershipError::Stopped { .. }) => {
            tracing::warn!(group = name, %error, "failed to transfer leadership");
            return;
        }
    }
    let other = leadership.wait_for(|leadership| !leadership.is_self);
    match timeout_at(until, other).await {
        Ok(_) => tracing::info!(group = name, "transferred leadership"),
        Err(_) => tracing::warn!(
            group = name,
            "timed out waiting for another voter to take over leadership"
        ),
    }
}
