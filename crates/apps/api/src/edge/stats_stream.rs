//! The real-time statistics stream for supervisors.
//!
//! Each update states the maximum time until the next one, and the stream keeps to it. A slow
//! reader receives fewer updates. `StatsSource` chooses the replica to read.

use std::time::Duration;

use futures::stream;
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::errors::{node_draining, status};
use ports::requests::{StatsDetail, limits};
use proto_api::v1::watch_realtime_stats_response::Response;
use proto_api::v1::{
    ErrorReason, Principal, RealtimeStats, StreamEnded, WatchRealtimeStatsRequest,
    WatchRealtimeStatsResponse,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::Edge;
use super::registry::StreamPermit;
use super::stream::Responses;

/// Starts a stream that sends at most one update per requested interval (0 selects the default).
///
/// # Errors
///
/// Fails if the node is draining or has reached its stream limit.
pub(crate) fn start(
    edge: &Edge,
    request: WatchRealtimeStatsRequest,
    principal: Option<&Principal>,
) -> Result<Responses<WatchRealtimeStatsResponse>, Status> {
    let every_ms = match request.interval_ms {
        0 => limits::STATS_INTERVAL_MS_DEFAULT,
        requested => requested.clamp(limits::STATS_INTERVAL_MS_MIN, limits::STATS_INTERVAL_MS_MAX),
    };
    let every = Duration::from_millis(u64::from(every_ms));
    let next_update_within = limits::stats_gap_max(every).as_millis();
    let silence_ms_max = u64::try_from(next_update_within).unwrap_or(u64::MAX);
    let node = edge.cluster().node_name();
    if edge.cluster().draining() {
        return Err(status(node_draining(&node)));
    }
    let watcher = StatsWatcher {
        edge: edge.clone(),
        scope: StaffScope::of(principal),
        permit: edge.streams().admit(&node).map_err(status)?,
        applied: edge.stats_source().applied(),
        detail: StatsDetail::from_agents_flag(request.include_agents),
        every,
        next: Instant::now(),
        last_index: None,
    };
    let responses = stream::unfold(Some(watcher), move |watcher| async move {
        let mut watcher = watcher?;
        let (response, next_within_ms, next_state) = match watcher.next().await {
            Ok(view) => (Response::Stats(view), silence_ms_max, Some(watcher)),
            Err(ended) => (Response::Ended(ended), 0, None),
        };
        let response = WatchRealtimeStatsResponse { response: Some(response), next_within_ms };
        Some((Ok(response), next_state))
    });
    Ok(Box::pin(responses))
}

/// The state of one statistics stream. The connection polls it, so a slow reader simply receives
/// fewer updates.
struct StatsWatcher {
    edge: Edge,
    scope: StaffScope,
    permit: StreamPermit,
    /// The applied index of the local replica, if this node has one.
    applied: Option<watch::Receiver<u64>>,
    detail: StatsDetail,
    every: Duration,
    /// When the next update is due.
    next: Instant,
    /// The applied log index that the last update reflected. `None` before the first update, which
    /// also lists the node addresses that clients can use.
    last_index: Option<u64>,
}

impl StatsWatcher {
    /// Returns the next update, or the message that ends the stream.
    async fn next(&mut self) -> Result<RealtimeStats, StreamEnded> {
        let signal = self.permit.signal.clone();
        let edge = self.edge.clone();
        let ended = tokio::select! { biased;
            () = signal.draining() => draining_end(),
            view = self.view() => match view {
                Ok(mut view) => {
                    let adopted = edge.stats_source().routing_config();
                    let config = adopted.as_ref().map(|adopted| &*adopted.config);
                    self.scope.filter_stats(config, &mut view);
                    if self.last_index.replace(view.applied_index).is_none() {
                        view.endpoints = edge.cluster().endpoints();
                    }
                    return Ok(view);
                }
                Err(ended) => ended,
            },
        };
        Err(StreamEnded { endpoints: edge.cluster().endpoints(), ..ended })
    }

    async fn view(&mut self) -> Result<RealtimeStats, StreamEnded> {
        let began = Instant::now();
        let quiet_max = self.every * limits::STATS_IDLE_INTERVALS;
        loop {
            sleep_until(self.next).await;
            if self.applied.is_none() {
                self.applied = self.edge.stats_source().applied();
            }
            if let Some(applied) = self.applied.as_mut().filter(|_| self.last_index.is_some()) {
                // Durations keep growing even if the state does not change, so send an update after
                // a few idle intervals anyway.
                if let Ok(Err(_)) = tokio::time::timeout(quiet_max, applied.changed()).await {
                    return Err(draining_end());
                }
            }
            self.next = Instant::now() + self.every;
            let view = self.edge.stats_source().realtime_stats(self.detail).await;
            let silent = began.elapsed();
            match view {
                Some(view) if self.should_send(&view) || silent >= quiet_max => return Ok(view),
                None if silent >= limits::STATS_UNREACHABLE_TIMEOUT => {
                    return Err(unreachable_end());
                }
                Some(_) | None => {}
            }
        }
    }

    /// Returns true if a statistics update should be sent. With a local replica, it always should,
    /// because the stream has already waited for a change. With a replica on another node, its
    /// applied index must have changed.
    fn should_send(&self, view: &RealtimeStats) -> bool {
        self.applied.is_some() || self.last_index != Some(view.applied_index)
    }
}

/// Builds the final message for a node that is draining.
fn draining_end() -> StreamEnded {
    StreamEnded {
        reason: ErrorReason::NodeDraining.into(),
        retry_after_ms: limits::RETRY_OTHER_NODE_MS,
        ..StreamEnded::default()
    }
}

/// Builds the final message for when no node with a replica responds. The reason is not
/// `NOT_LEADER`, because pages would then stay at this node.
fn unreachable_end() -> StreamEnded {
    StreamEnded {
        reason: ErrorReason::QuorumLost.into(),
        retry_after_ms: limits::RETRY_LEADER_MS,
        ..StreamEnded::default()
    }
}
