//! The real-time statistics stream for supervisors.
//!
//! Each update states the maximum time until the next one, and the stream keeps to it. A slow
//! reader receives fewer updates. `StatsSource` chooses the replica to read.

use std::time::Duration;

use futures::stream;
use pb::api::v1::watch_floor_response::Response;
use pb::api::v1::{ErrorReason, FloorView, StreamEnded, WatchFloorRequest, WatchFloorResponse};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::stream::Responses;
use super::streams::Ticket;
use super::{Edge, FloorDetail};
use crate::errors::{node_draining, status};
use crate::limits;

/// Starts a stream that sends at most one update per requested interval (0 selects the default).
///
/// # Errors
///
/// Fails if the node is draining or has reached its stream limit.
pub(crate) fn start(
    edge: &Edge,
    request: WatchFloorRequest,
) -> Result<Responses<WatchFloorResponse>, Status> {
    let every_ms = match request.every_ms {
        0 => limits::FLOOR_EVERY_MS_USUAL,
        asked => asked.clamp(limits::FLOOR_EVERY_MS_MIN, limits::FLOOR_EVERY_MS_MAX),
    };
    let every = Duration::from_millis(u64::from(every_ms));
    let silence_max = limits::floor_silence_max(every).as_millis();
    let silence_ms_max = u64::try_from(silence_max).unwrap_or(u64::MAX);
    let node = edge.cluster().node_name();
    if edge.cluster().draining() {
        return Err(status(node_draining(&node)));
    }
    let watcher = Watcher {
        edge: edge.clone(),
        ticket: edge.streams().enter(&node).map_err(status)?,
        applied: edge.floor().applied(),
        detail: FloorDetail::of(request.agents),
        every,
        next: Instant::now(),
        shown: None,
    };
    let responses = stream::unfold(Some(watcher), move |watcher| async move {
        let mut watcher = watcher?;
        let (response, next_within_ms, goes_on) = match watcher.next().await {
            Ok(view) => (Response::Floor(view), silence_ms_max, Some(watcher)),
            Err(ended) => (Response::Ended(ended), 0, None),
        };
        let response = WatchFloorResponse {
            response: Some(response),
            next_within_ms,
        };
        Some((Ok(response), goes_on))
    });
    Ok(Box::pin(responses))
}

/// The state of one statistics stream. The connection polls it, so a slow reader simply receives
/// fewer updates.
struct Watcher {
    edge: Edge,
    ticket: Ticket,
    /// The applied index of the local replica, if this node has one.
    applied: Option<watch::Receiver<u64>>,
    detail: FloorDetail,
    every: Duration,
    /// When the next update is due.
    next: Instant,
    /// The applied index of the last update. `None` before the first update, which also carries the
    /// endpoints.
    shown: Option<u64>,
}

impl Watcher {
    /// Returns the next update, or the message that ends the stream.
    async fn next(&mut self) -> Result<FloorView, StreamEnded> {
        let signal = self.ticket.signal.clone();
        let edge = self.edge.clone();
        let ended = tokio::select! { biased;
            () = signal.draining() => going_away(),
            view = self.view() => match view {
                Ok(mut view) => {
                    if self.shown.replace(view.applied_index).is_none() {
                        view.endpoints = edge.cluster().endpoints();
                    }
                    return Ok(view);
                }
                Err(ended) => ended,
            },
        };
        Err(StreamEnded {
            endpoints: edge.cluster().endpoints(),
            ..ended
        })
    }

    async fn view(&mut self) -> Result<FloorView, StreamEnded> {
        let began = Instant::now();
        let quiet_max = self.every * limits::FLOOR_QUIET_TURNS;
        loop {
            sleep_until(self.next).await;
            if self.applied.is_none() {
                self.applied = self.edge.floor().applied();
            }
            if let Some(applied) = self.applied.as_mut().filter(|_| self.shown.is_some()) {
                // Durations keep growing even if the state does not change, so send an update after
                // a few idle intervals anyway.
                if let Ok(Err(_)) = tokio::time::timeout(quiet_max, applied.changed()).await {
                    return Err(going_away());
                }
            }
            self.next = Instant::now() + self.every;
            let view = self.edge.floor().floor(self.detail).await;
            let silent = began.elapsed();
            match view {
                Some(view) if self.is_news(&view) || silent >= quiet_max => return Ok(view),
                None if silent >= limits::FLOOR_SILENCE_MAX => return Err(unreachable()),
                Some(_) | None => {}
            }
        }
    }

    /// Returns true if an update should be sent. With a local replica, the stream has already
    /// waited for a change. With a remote one, the applied index must have changed.
    fn is_news(&self, view: &FloorView) -> bool {
        self.applied.is_some() || self.shown != Some(view.applied_index)
    }
}

/// Builds the final message for a node that is draining.
fn going_away() -> StreamEnded {
    StreamEnded {
        reason: ErrorReason::NodeDraining.into(),
        retry_after_ms: limits::RETRY_ELSEWHERE_MS,
        ..StreamEnded::default()
    }
}

/// Builds the final message for when no node with a replica responds.
fn unreachable() -> StreamEnded {
    StreamEnded {
        reason: ErrorReason::NotLeader.into(),
        retry_after_ms: limits::RETRY_LEADER_MS,
        ..StreamEnded::default()
    }
}
