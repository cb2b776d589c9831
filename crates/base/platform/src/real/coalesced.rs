//! A connection wrapper that coalesces the small writes of one scheduler pass into one system call.
//!
//! HTTP/2 writes after each frame, and tasks produce frames one after another. A connection with
//! many streams would therefore make a system call, and wake its peer, for every small frame. To
//! avoid this, a flush first yields once to the tasks that are ready to run.
//!
//! Bytes are sent in order, and a completed flush has passed all of them to the operating system.
//! No timer is involved.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The number of buffered bytes that triggers a write without a flush. Equal to one HTTP/2 frame.
const COALESCE_BYTES: usize = 16 * 1024;
/// Maximum buffer capacity retained between flushes. Larger buffers would add up across idle
/// connections.
const RETAINED_BYTES: usize = 1024;

/// A connection that combines small writes.
pub(super) struct Coalesced<S> {
    stream: S,
    pending: Vec<u8>,
    /// The number of bytes of `pending` that have already been written.
    written: usize,
    /// Whether the current flush has already yielded to other tasks.
    yielded: bool,
}

impl<S> Coalesced<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, pending: Vec::new(), written: 0, yielded: false }
    }

    /// Converts the underlying stream, preserving any buffered bytes.
    pub(super) fn map<T>(
        self,
        change: impl FnOnce(S) -> io::Result<T>,
    ) -> io::Result<Coalesced<T>> {
        Ok(Coalesced {
            stream: change(self.stream)?,
            pending: self.pending,
            written: self.written,
            yielded: self.yielded,
        })
    }
}

impl<S: AsyncWrite + Unpin> Coalesced<S> {
    /// Writes all buffered bytes to the underlying stream.
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.pending.len() {
            let rest = &self.pending[self.written..];
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.written += bytes,
            }
        }
        self.written = 0;
        self.pending.clear();
        if self.pending.capacity() > RETAINED_BYTES {
            self.pending = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalesced<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalesced<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.pending.len() >= COALESCE_BYTES {
            ready!(self.poll_drain(context))?;
        }
        if self.pending.is_empty() && bytes.len() >= COALESCE_BYTES {
            return Pin::new(&mut self.stream).poll_write(context, bytes);
        }
        self.pending.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.pending.is_empty() {
            return Pin::new(&mut self.stream).poll_flush(context);
        }
        if !std::mem::replace(&mut self.yielded, true) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(self.poll_drain(context))?;
        self.yielded = false;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// A writer that records each write that it receives.
    #[derive(Default)]
    struct RecordingWriter {
        writes: Vec<Vec<u8>>,
        at_most: Option<usize>,
    }

    impl AsyncWrite for RecordingWriter {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let bytes = &bytes[..bytes.len().min(self.at_most.unwrap_or(usize::MAX))];
            self.writes.push(bytes.to_vec());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn writes_made_while_a_flush_yields_are_included() {
        let mut conn = Coalesced::new(RecordingWriter::default());
        conn.write_all(b"one ").await.unwrap();
        let mut first = true;
        poll_fn(|context| {
            let flushed = Pin::new(&mut conn).poll_flush(context);
            if std::mem::take(&mut first) {
                assert!(flushed.is_pending());
                let more = Pin::new(&mut conn).poll_write(context, b"two");
                assert!(matches!(more, Poll::Ready(Ok(3))));
            }
            flushed
        })
        .await
        .unwrap();
        assert_eq!(conn.stream.writes, [b"one two"]);
    }

    #[tokio::test]
    async fn partial_writes_preserve_order() {
        let writer = RecordingWriter { at_most: Some(3), ..RecordingWriter::default() };
        let mut conn = Coalesced::new(writer);
        conn.write_all(b"a longer text").await.unwrap();
        conn.flush().await.unwrap();
        assert_eq!(conn.stream.writes.concat(), b"a longer text");
    }

    #[tokio::test]
    async fn buffer_is_bounded_and_freed_after_flush() {
        let mut conn = Coalesced::new(RecordingWriter::default());
        for _ in 0..64 {
            conn.write_all(&[7; 1_000]).await.unwrap();
            assert!(conn.pending.len() < COALESCE_BYTES + 1_000);
        }
        conn.flush().await.unwrap();
        assert_eq!(conn.stream.writes.concat().len(), 64_000);
        assert_eq!(conn.pending.capacity(), 0);
    }

    #[tokio::test]
    async fn shutdown_flushes_buffered_bytes() {
        let (near, mut far) = tokio::io::duplex(64);
        let mut conn = Coalesced::new(near);
        conn.write_all(b"last words").await.unwrap();
        conn.shutdown().await.unwrap();
        let mut received = String::new();
        far.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "last words");
    }
}
