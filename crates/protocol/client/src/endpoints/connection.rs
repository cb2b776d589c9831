//! Tracks the state of a connection and when the peer last sent data.
//!
//! A connection counts as healthy only after the peer has sent data. An accepted connection means
//! little, because the operating system accepts connections even for a hung process. `health_probe`
//! and `reconnect` act on this state, and `pool` owns the connections.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::deps::BoxIo;

/// How far a connection has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum ConnectionPhase {
    /// The peer has not accepted the connection.
    Connecting = 0,
    /// The peer accepted the connection but has sent nothing.
    Accepted = 1,
    /// The peer has sent data.
    Responsive = 2,
}

/// Activity on one connection to an endpoint, across reconnects. Clones share the same state.
#[derive(Clone)]
pub(crate) struct ConnectionActivity(Arc<ActivityState>);

struct ActivityState {
    phase: AtomicU8,
    /// Whether the endpoint has ever accepted this connection.
    was_accepted: AtomicBool,
    /// When tracking started.
    since: Instant,
    /// When the peer last sent data, in microseconds after `since`.
    last_received_us: AtomicU64,
    /// When the peer was last probed, in microseconds after `since`.
    last_probed_us: AtomicU64,
}

impl Default for ConnectionActivity {
    fn default() -> Self {
        Self(Arc::new(ActivityState {
            phase: AtomicU8::new(ConnectionPhase::Connecting as u8),
            was_accepted: AtomicBool::new(false),
            since: Instant::now(),
            last_received_us: AtomicU64::new(0),
            last_probed_us: AtomicU64::new(0),
        }))
    }
}

impl ConnectionActivity {
    /// Returns how far the connection has progressed.
    pub(crate) fn phase(&self) -> ConnectionPhase {
        match self.0.phase.load(Ordering::Relaxed) {
            0 => ConnectionPhase::Connecting,
            1 => ConnectionPhase::Accepted,
            _ => ConnectionPhase::Responsive,
        }
    }

    /// Returns when the peer last sent data, or when tracking started if it has sent none.
    pub(crate) fn last_received(&self) -> Instant {
        self.0.since + Duration::from_micros(self.0.last_received_us.load(Ordering::Relaxed))
    }

    /// Returns true if the endpoint has ever accepted this connection.
    pub(crate) fn was_accepted(&self) -> bool {
        self.0.was_accepted.load(Ordering::SeqCst)
    }

    fn set_phase(&self, phase: ConnectionPhase) {
        self.0.phase.store(phase as u8, Ordering::Relaxed);
    }

    /// Records that data was just received from the peer.
    fn record_received(&self) {
        self.0.last_received_us.store(self.now_us(), Ordering::Relaxed);
        self.set_phase(ConnectionPhase::Responsive);
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.0.since.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Returns true, and records the probe, if the peer should be probed now. That is the case if
    /// it accepted the connection and has not been probed since it last sent data.
    pub(crate) fn try_start_probe(&self) -> bool {
        let last_probed_us = self.0.last_probed_us.load(Ordering::Relaxed);
        let is_new = last_probed_us <= self.0.last_received_us.load(Ordering::Relaxed);
        let should_probe = is_new && self.phase() != ConnectionPhase::Connecting;
        if should_probe {
            self.0.last_probed_us.store(self.now_us(), Ordering::Relaxed);
        }
        should_probe
    }

    /// Records the start of a connection attempt.
    pub(crate) fn record_connecting(&self) {
        self.set_phase(ConnectionPhase::Connecting);
    }

    /// Records that the endpoint accepted the connection, and wraps `io` to track received data.
    pub(crate) fn record_accepted(self, io: BoxIo) -> TrackedIo {
        self.0.was_accepted.store(true, Ordering::SeqCst);
        self.set_phase(ConnectionPhase::Accepted);
        TrackedIo { io, activity: self }
    }
}

/// A connection wrapper that records when data is received.
pub(crate) struct TrackedIo {
    io: BoxIo,
    activity: ConnectionActivity,
}

impl AsyncRead for TrackedIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.io).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.activity.record_received();
        }
        read
    }
}

impl AsyncWrite for TrackedIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn connection_is_responsive_only_after_peer_sends_data() {
        let activity = ConnectionActivity::default();
        assert_eq!(activity.phase(), ConnectionPhase::Connecting);
        let (near, mut far) = duplex(64);
        let mut tracked_io = activity.clone().record_accepted(Box::new(near));
        tracked_io.write_all(b"hello").await.expect("room");
        assert_eq!(activity.phase(), ConnectionPhase::Accepted);
        far.write_all(b"hello").await.expect("room");
        let mut received = [0; 5];
        tracked_io.read_exact(&mut received).await.expect("five bytes");
        assert_eq!(activity.phase(), ConnectionPhase::Responsive);
        activity.record_connecting();
        assert_eq!(activity.phase(), ConnectionPhase::Connecting, "reconnecting resets the state");
    }

    #[tokio::test(start_paused = true)]
    async fn tracks_when_peer_last_sent_data() {
        let activity = ConnectionActivity::default();
        let made = activity.last_received();
        let (near, mut far) = duplex(64);
        let mut tracked_io = activity.clone().record_accepted(Box::new(near));
        tokio::time::advance(Duration::from_secs(2)).await;
        tracked_io.write_all(b"hello").await.expect("room");
        assert_eq!(activity.last_received(), made, "outgoing data does not count");
        far.write_all(b"hello").await.expect("room");
        let mut received = [0; 5];
        tracked_io.read_exact(&mut received).await.expect("five bytes");
        assert_eq!(activity.last_received(), made + Duration::from_secs(2));
    }

    #[tokio::test(start_paused = true)]
    async fn peer_is_probed_once_per_silent_period() {
        let activity = ConnectionActivity::default();
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!activity.try_start_probe(), "the connection has not been accepted");
        let (near, _far) = duplex(64);
        let _accepted = activity.clone().record_accepted(Box::new(near));
        assert_eq!([activity.try_start_probe(), activity.try_start_probe()], [true, false]);
        tokio::time::advance(Duration::from_secs(1)).await;
        activity.record_received();
        assert!(activity.try_start_probe());
    }
}
