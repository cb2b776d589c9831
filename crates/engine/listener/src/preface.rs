//! Detects whether a new connection uses HTTP/1 or HTTP/2 from its first bytes.
//!
//! At most the 24 bytes of the HTTP/2 preface are read, and they are replayed to the protocol
//! implementation in `hyper`. The parent module applies the timeout.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use platform::BoxConn;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The connection preface that every HTTP/2 client sends first.
const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The HTTP version of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HttpProtocol {
    Http2,
    Http1,
}

/// A connection that replays the bytes that were read for protocol detection.
pub(super) struct PrefacedConn {
    head: Bytes,
    rest: BoxConn,
}

/// Reads just enough bytes to identify the protocol. Fails if the connection closes first.
pub(super) async fn read(mut connection: BoxConn) -> io::Result<(HttpProtocol, PrefacedConn)> {
    let mut head = [0_u8; HTTP2_PREFACE.len()];
    let mut len = 0;
    while len < head.len() {
        match connection.read(&mut head[len..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            more => len += more,
        }
        if head[..len] != HTTP2_PREFACE[..len] {
            break;
        }
    }
    let protocol = if head == *HTTP2_PREFACE { HttpProtocol::Http2 } else { HttpProtocol::Http1 };
    Ok((protocol, PrefacedConn { head: Bytes::copy_from_slice(&head[..len]), rest: connection }))
}

impl AsyncRead for PrefacedConn {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.head.is_empty() {
            return Pin::new(&mut self.rest).poll_read(cx, buf);
        }
        let len = self.head.len().min(buf.remaining());
        buf.put_slice(&self.head[..len]);
        self.head.advance(len);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PrefacedConn {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.rest).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.rest).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.rest.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.rest).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.rest).poll_shutdown(cx)
    }
}
