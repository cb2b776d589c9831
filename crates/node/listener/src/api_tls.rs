//! TLS for the API port, with a certificate that can be replaced at runtime.
//!
//! The protocol versions and ciphers match Mozilla's intermediate configuration. A handshake runs
//! when its connection is first read. It therefore never delays the accept loop, and it is subject
//! to the connection limit and the handshake timeout.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use async_trait::async_trait;
use futures::FutureExt;
use parking_lot::Mutex;
use platform::{BoxConn, Conn, Listener};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, TlsAcceptor};

/// The certificate and key of the API port. Clones share them.
#[derive(Clone)]
pub struct ApiTls(Arc<Mutex<TlsAcceptor>>);

impl ApiTls {
    /// Loads a certificate chain and its private key, both in PEM format.
    ///
    /// # Errors
    /// Fails if either is malformed, or if the key does not belong to the first certificate.
    pub fn new(chain: &[u8], key: &[u8]) -> io::Result<Self> {
        Ok(Self(Arc::new(Mutex::new(acceptor(chain, key)?))))
    }

    /// Uses another certificate for new connections.
    ///
    /// # Errors
    /// Fails like [`ApiTls::new`]. The previous certificate then stays in use.
    pub fn replace(&self, chain: &[u8], key: &[u8]) -> io::Result<()> {
        *self.0.lock() = acceptor(chain, key)?;
        Ok(())
    }

    /// Returns a listener whose connections are encrypted.
    pub fn wrap(&self, inner: Box<dyn Listener>) -> Box<dyn Listener> {
        let tls = self.clone();
        Box::new(TlsListener { inner, tls })
    }
}

fn acceptor(chain: &[u8], key: &[u8]) -> io::Result<TlsAcceptor> {
    // The parser's errors can quote the file, so they are not passed on.
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or_else(|| io::Error::other("no valid PEM certificate was found"))?;
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| io::Error::other("no unencrypted PEM private key was found"))?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
        .map_err(io::Error::other)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

struct TlsListener {
    inner: Box<dyn Listener>,
    tls: ApiTls,
}

#[async_trait]
impl Listener for TlsListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn accept(&mut self) -> io::Result<(BoxConn, SocketAddr)> {
        let (connection, from) = self.inner.accept().await?;
        let handshake = Box::new(self.tls.0.lock().accept(connection));
        Ok((Box::new(TlsConn::Handshaking(handshake)), from))
    }
}

enum TlsConn {
    Handshaking(Box<Accept<BoxConn>>),
    Open(Box<TlsStream<BoxConn>>),
    Failed,
}

impl TlsConn {
    /// Completes the handshake if necessary, and then polls `operation` on the encrypted stream.
    fn poll_open<T>(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut TlsStream<BoxConn>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let this = self.get_mut();
        if let Self::Handshaking(handshake) = this {
            let finished = ready!(handshake.poll_unpin(context));
            *this = Self::Failed;
            *this = Self::Open(Box::new(finished?));
        }
        match this {
            Self::Open(stream) => operation(Pin::new(&mut **stream), context),
            _ => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl Conn for TlsConn {
    /// Leaves the connection where it is. Client connections are served on the runtime that
    /// accepted them.
    fn move_to_current_runtime(self: Box<Self>) -> io::Result<BoxConn> {
        Ok(self)
    }
}

impl AsyncRead for TlsConn {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_open(context, |stream, context| stream.poll_read(context, buffer))
    }
}

impl AsyncWrite for TlsConn {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_open(context, |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_open(context, |stream, context| stream.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_open(context, |stream, context| stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_open(context, |stream, context| stream.poll_shutdown(context))
    }
}
