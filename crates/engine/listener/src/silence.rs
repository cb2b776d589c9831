//! Detects a dead peer on a connection that also carries bulk data.
//!
//! HTTP/2 closes a connection if the answer to a ping is late, even while other data arrives. On a
//! saturated link, that answer waits behind the data. Pings between nodes therefore have a long
//! timeout, and a forwarding connection instead fails when it receives no bytes at all.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use platform::{BoxConn, Conn};
use ports::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// The HTTP/2 flow-control window of the peer listener.
pub const PEER_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
/// How long a node may take to answer a ping. It covers a full window on the slowest supported link.
pub const PEER_PING_TIMEOUT: Duration = Duration::from_secs(64);

/// Makes reads fail once the peer is silent for a keepalive interval and timeout. The caller must
/// send pings at that interval.
pub fn fail_on_silence(inner: BoxConn) -> BoxConn {
    Box::new(WatchedConn { inner, timer: None, is_ping_due: false })
}

struct WatchedConn {
    inner: BoxConn,
    /// Absent until HTTP/2 first flushes. Until then, the handshake's timeout applies.
    timer: Option<Pin<Box<Sleep>>>,
    is_ping_due: bool,
}

impl AsyncRead for WatchedConn {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { inner, timer, is_ping_due } = self.get_mut();
        let read = Pin::new(inner).poll_read(cx, buf);
        let Some(timer) = timer else {
            return read;
        };
        if read.is_ready() {
            timer.as_mut().reset(Instant::now() + KEEPALIVE_INTERVAL);
            *is_ping_due = false;
            return read;
        }
        if !*is_ping_due {
            ready!(timer.as_mut().poll(cx));
            // The timeout starts only now, in case it was this process that paused.
            timer.as_mut().reset(Instant::now() + KEEPALIVE_TIMEOUT);
            *is_ping_due = true;
        }
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the peer is silent")))
    }
}

impl AsyncWrite for WatchedConn {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.timer.get_or_insert_with(|| Box::pin(sleep(KEEPALIVE_INTERVAL)));
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

impl Conn for WatchedConn {
    fn move_to_current_runtime(self: Box<Self>) -> io::Result<BoxConn> {
        self.inner.move_to_current_runtime().map(fail_on_silence)
    }
}
