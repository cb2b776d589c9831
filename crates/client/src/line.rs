//! Tracks the state of a connection and when the peer last sent data.
//!
//! A connection counts as healthy only after the peer has sent data. An accepted connection means
//! little, because the operating system accepts connections even for a hung process. `health_probe`
//! and `reconnect` act on this state, and `pool` owns the connections.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::seams::BoxIo;

/// How far a connection has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Contact {
    /// The peer has not accepted the connection.
    Nothing = 0,
    /// The peer accepted the connection but has sent nothing.
    Taken = 1,
    /// The peer has sent data.
    Speaks = 2,
}

/// Activity on one connection to an endpoint, across reconnects. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Line(Arc<Noted>);

struct Noted {
    contact: AtomicU8,
    /// When tracking started.
    since: Instant,
    /// When the peer last sent data, in microseconds after `since`.
    heard_us: AtomicU64,
    /// When the peer was last probed, in microseconds after `since`.
    asked_us: AtomicU64,
}

impl Default for Line {
    fn default() -> Self {
        Self(Arc::new(Noted {
            contact: AtomicU8::new(Contact::Nothing as u8),
            since: Instant::now(),
            heard_us: AtomicU64::new(0),
            asked_us: AtomicU64::new(0),
        }))
    }
}

impl Line {
    /// Returns how far the connection has progressed.
    pub(crate) fn contact(&self) -> Contact {
        match self.0.contact.load(Ordering::Relaxed) {
            0 => Contact::Nothing,
            1 => Contact::Taken,
            _ => Contact::Speaks,
        }
    }

    /// Returns when the peer last sent data, or when tracking started if it has sent none.
    pub(crate) fn heard(&self) -> Instant {
        self.0.since + Duration::from_micros(self.0.heard_us.load(Ordering::Relaxed))
    }

    fn note(&self, contact: Contact) {
        self.0.contact.store(contact as u8, Ordering::Relaxed);
    }

    /// Records that data was just received from the peer.
    fn speaks(&self) {
        self.0.heard_us.store(self.now_us(), Ordering::Relaxed);
        self.note(Contact::Speaks);
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.0.since.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Returns true, and records the probe, if the peer should be probed now. That is the case if
    /// it accepted the connection and has not been probed since it last sent data.
    pub(crate) fn takes_question(&self) -> bool {
        let asked_us = self.0.asked_us.load(Ordering::Relaxed);
        let is_new = asked_us <= self.0.heard_us.load(Ordering::Relaxed);
        let takes = is_new && self.contact() != Contact::Nothing;
        if takes {
            self.0.asked_us.store(self.now_us(), Ordering::Relaxed);
        }
        takes
    }

    /// Records the start of a connection attempt.
    pub(crate) fn dialled(&self) {
        self.note(Contact::Nothing);
    }

    /// Records that the endpoint accepted the connection, and wraps `io` to track received data.
    pub(crate) fn taken(self, io: BoxIo) -> Heard {
        self.note(Contact::Taken);
        Heard { io, line: self }
    }
}

/// A connection wrapper that records when data is received.
pub(crate) struct Heard {
    io: BoxIo,
    line: Line,
}

impl AsyncRead for Heard {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.io).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.line.speaks();
        }
        read
    }
}

impl AsyncWrite for Heard {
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
        let line = Line::default();
        assert_eq!(line.contact(), Contact::Nothing);
        let (near, mut far) = duplex(64);
        let mut heard = line.clone().taken(Box::new(near));
        heard.write_all(b"hello").await.expect("room");
        assert_eq!(line.contact(), Contact::Taken);
        far.write_all(b"hello").await.expect("room");
        let mut said = [0; 5];
        heard.read_exact(&mut said).await.expect("five bytes");
        assert_eq!(line.contact(), Contact::Speaks);
        line.dialled();
        assert_eq!(line.contact(), Contact::Nothing, "reconnecting resets the state");
    }

    #[tokio::test(start_paused = true)]
    async fn tracks_when_peer_last_sent_data() {
        let line = Line::default();
        let made = line.heard();
        let (near, mut far) = duplex(64);
        let mut heard = line.clone().taken(Box::new(near));
        tokio::time::advance(Duration::from_secs(2)).await;
        heard.write_all(b"hello").await.expect("room");
        assert_eq!(line.heard(), made, "outgoing data does not count");
        far.write_all(b"hello").await.expect("room");
        let mut said = [0; 5];
        heard.read_exact(&mut said).await.expect("five bytes");
        assert_eq!(line.heard(), made + Duration::from_secs(2));
    }

    #[tokio::test(start_paused = true)]
    async fn peer_is_probed_once_per_silent_period() {
        let line = Line::default();
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!line.takes_question(), "the connection has not been accepted");
        let (near, _far) = duplex(64);
        let _heard = line.clone().taken(Box::new(near));
        assert_eq!(
            [line.takes_question(), line.takes_question()],
            [true, false]
        );
        tokio::time::advance(Duration::from_secs(1)).await;
        line.speaks();
        assert!(line.takes_question());
    }
}
