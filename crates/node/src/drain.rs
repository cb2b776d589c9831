//! Graceful shutdown and operator-initiated drains.
//!
//! Shutdown clears readiness, transfers leaderships, tells streams to reconnect elsewhere, and then
//! closes the remaining connections. It finishes within the drain deadline regardless of what
//! clients and peers do. An operator drain moves clients to other nodes but keeps the node running.
//! The `api` crate sends the final stream messages, and the `listener` module manages connections.

use std::sync::Arc;
use std::time::Duration;

use domain::control::ControlParts;
use domain::ids::{NodeId, SiteId};
use futures::future::join_all;
use ports::{Group, HandOverError, Machine};
use raft::GroupHandle;
use runtime::Stop;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::control::{CONTROL_NAME, StateWatch};
use crate::doors::Doors;
use crate::leads::hand_on;
use crate::listener::Server;
use crate::start::Running;

/// Timeout for a leadership transfer. A transfer takes one election, so exceeding this means that
/// no voter can take over.
const HAND_OVER_WAIT: Duration = Duration::from_secs(2);
/// The period over which stream closures are spread during shutdown.
const STREAMS_OVER: Duration = Duration::from_millis(300);
/// Interval for closing streams that were opened while the node was being drained.
const LATE_EVERY: Duration = Duration::from_secs(1);
/// The part of the shutdown deadline reserved for stopping the Raft groups and closing the log.
const CLOSING: Duration = Duration::from_millis(800);

impl Running {
    /// Shuts the node down gracefully within `deadline`. Later calls do nothing.
    pub(crate) async fn drain(self: &Arc<Self>, deadline: Duration) {
        if self.cluster.begin_drain() {
            return;
        }
        let until = Instant::now() + deadline.saturating_sub(CLOSING);
        tracing::info!(at_node = self.identity.node_name, "the node is shutting down");
        self.said.is_ready.send_replace(false);
        self.health.set_ready(false).await;
        self.api.stop_accepting();
        let handed = until.min(Instant::now() + HAND_OVER_WAIT);
        let parts = self.cluster.control();
        tokio::join!(
            hand_over(
                &self.doors,
                &self.control,
                (CONTROL_NAME, None),
                &parts,
                handed
            ),
            self.hand_cells_over(&parts, handed),
        );
        self.streams.drain(STREAMS_OVER).await;
        self.api.drain(until).await;
        if timeout(CLOSING, self.close()).await.is_err() {
            tracing::warn!(
                "timed out stopping the Raft groups; all acknowledged writes are durable in the log"
            );
        }
        tracing::info!(at_node = self.identity.node_name, "the node has shut down");
    }

    async fn hand_cells_over(&self, parts: &ControlParts, until: Instant) {
        let cells = self.cells.all();
        let handed = cells.iter().map(|cell| {
            let home = parts.cells.get(&cell.id).map(|cell| &cell.home);
            hand_over(&self.doors, &cell.group, (&cell.name, home), parts, until)
        });
        join_all(handed).await;
    }

    /// Stops the Raft groups, closes the connections and the log, and releases the data directory
    /// lock.
    pub(crate) async fn close(&self) {
        self.stop.stop();
        self.cells.shutdown().await;
        self.control.shutdown().await;
        self.host.stop();
        self.peer.cut();
        self.admin.iter().for_each(Server::cut);
        self.doors.close();
        self.wal.close().await;
        drop(self.data.lock().take());
    }
}

/// Moves clients to other nodes whenever an operator drains this node, until `stop` is canceled.
/// The `leader_balancer` module transfers its leaderships.
pub(crate) async fn keep_empty(node: Arc<Running>, control: StateWatch, stop: Stop) {
    stop.unless(follow_drains(&node, control)).await;
}

async fn follow_drains(node: &Running, mut control: StateWatch) {
    let us = NodeId(node.identity.node_id);
    let within_ms = |parts: &ControlParts| parts.emptied_within_ms(us);
    loop {
        let drained = control.wait_for(|parts| within_ms(parts).is_some()).await;
        let Ok(Some(spread_ms)) = drained.map(|parts| within_ms(&parts)) else {
            return;
        };
        let empties = async {
            let mut over = Duration::from_millis(spread_ms);
            let all = Instant::now() + over;
            loop {
                node.streams.drain(over).await;
                // In a site drain, the site's other nodes still have clients of the same cells
                // until the spread period ends.
                if !node.cluster.control().is_emptied_with_others(us) || Instant::now() >= all {
                    node.cluster.set_cleared(true);
                }
                over = Duration::ZERO;
                sleep(LATE_EVERY).await;
            }
        };
        // Wait until the node is resumed or the drain's spread period changes.
        let changed = control.wait_for(|parts| within_ms(parts) != Some(spread_ms));
        tokio::select! {
            biased;
            changed = changed => if changed.is_err() { return },
            () = empties => {}
        }
        node.cluster.set_cleared(false);
    }
}

/// Transfers leadership of a group, if this node leads it, and waits until the transfer completes
/// or `until` passes.
async fn hand_over<M: Machine>(
    doors: &Doors,
    group: &GroupHandle<M>,
    (name, home): (&str, Option<&SiteId>),
    parts: &ControlParts,
    until: Instant,
) {
    let mut leadership = group.leadership();
    if !leadership.borrow().is_self {
        return;
    }
    let handed = match timeout_at(until, hand_on((doors, name), group, parts, home)).await {
        Ok(handed) => handed,
        Err(_) => group.transfer_leadership().await,
    };
    match handed {
        Ok(()) => {}
        Err(HandOverError::NotLeader { .. }) => return,
        Err(error @ HandOverError::NoHeir) => {
            tracing::warn!(
                group = name,
                %error,
                "no voter can take over leadership; the group will have no leader until another voter is back"
            );
            return;
        }
        Err(error @ HandOverError::Stopped { .. }) => {
            tracing::warn!(group = name, %error, "failed to transfer leadership");
            return;
        }
    }
    let other = leadership.wait_for(|leadership| !leadership.is_self);
    match timeout_at(until, other).await {
        Ok(_) => tracing::info!(group = name, "transferred leadership"),
        Err(_) => tracing::warn!(group = name, "timed out waiting for another voter to take over leadership"),
    }
}
