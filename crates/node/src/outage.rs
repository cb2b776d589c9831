//! Network isolation for drills: the node temporarily stops sending and receiving, as if its site
//! had lost power or connectivity.
//!
//! I/O is suspended rather than failed, so it resumes when the isolation ends. The
//! `status::start_drill` module checks that the cluster can tolerate a drill, and `drill` decides
//! when it ends.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use async_trait::async_trait;
use futures::future::BoxFuture;
use runtime::{BoxConn, Conn, Env, Listener, Network};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

/// A switch that isolates the node from the network. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Outage {
    is_dead: Arc<watch::Sender<bool>>,
    beside: Arc<dyn Network>,
}

impl Outage {
    /// Creates a switch for the network of `env`. The node is initially not isolated.
    pub(crate) fn of(env: &Env) -> Self {
        Self {
            is_dead: Arc::default(),
            beside: Arc::clone(&env.network),
        }
    }

    /// Returns the underlying network, which is not affected by the isolation.
    pub(crate) fn beside(&self) -> Arc<dyn Network> {
        Arc::clone(&self.beside)
    }

    /// Returns `env` with its network wrapped so that all I/O blocks while the node is isolated.
    pub(crate) fn over(&self, env: Env) -> Env {
        let network = Lines {
            inner: Arc::clone(&env.network),
            is_dead: self.is_dead.subscribe(),
        };
        Env {
            network: Arc::new(network),
            ..env
        }
    }

    /// Starts or ends the isolation. Returns true if the state changed.
    pub(crate) fn set(&self, is_dead: bool) -> bool {
        self.is_dead.send_replace(is_dead) != is_dead
    }
}

struct Lines {
    inner: Arc<dyn Network>,
    is_dead: watch::Receiver<bool>,
}

#[async_trait]
impl Network for Lines {
    async fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(Port {
            inner: self.inner.listen(addr).await?,
            is_dead: self.is_dead.clone(),
        }))
    }

    async fn dial(&self, addr: &str) -> io::Result<BoxConn> {
        alive(self.is_dead.clone()).await;
        let conn = self.inner.dial(addr).await?;
        Ok(Line::over(conn, &self.is_dead))
    }
}

struct Port {
    inner: Box<dyn Listener>,
    is_dead: watch::Receiver<bool>,
}

#[async_trait]
impl Listener for Port {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn accept(&mut self) -> io::Result<(BoxConn, SocketAddr)> {
        let (conn, from) = self.inner.accept().await?;
        Ok((Line::over(conn, &self.is_dead), from))
    }
}

/// Waits until the node is not isolated. The sender lives as long as the node.
async fn alive(mut is_dead: watch::Receiver<bool>) {
    drop(is_dead.wait_for(|is_dead| !is_dead).await);
}

/// A connection whose I/O blocks while the node is isolated.
struct Line {
    inner: BoxConn,
    is_dead: watch::Receiver<bool>,
    /// The futures on which reads and writes wait during isolation. They are separate because reads
    /// and writes may run in different tasks.
    reads: Option<BoxFuture<'static, ()>>,
    writes: Option<BoxFuture<'static, ()>>,
}

impl Line {
    fn over(inner: BoxConn, is_dead: &watch::Receiver<bool>) -> BoxConn {
        Box::new(Self {
            inner,
            is_dead: is_dead.clone(),
            reads: None,
            writes: None,
        })
    }
}

fn pass(
    is_dead: &watch::Receiver<bool>,
    waits: &mut Option<BoxFuture<'static, ()>>,
    context: &mut Context<'_>,
) -> Poll<()> {
    if waits.is_none() && !*is_dead.borrow() {
        return Poll::Ready(());
    }
    let waiting = waits.get_or_insert_with(|| Box::pin(alive(is_dead.clone())));
    ready!(waiting.as_mut().poll(context));
    *waits = None;
    Poll::Ready(())
}

impl Conn for Line {
    fn moved_here(self: Box<Self>) -> io::Result<BoxConn> {
        Ok(Self::over(self.inner.moved_here()?, &self.is_dead))
    }
}

impl AsyncRead for Line {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let line = &mut *self;
        ready!(pass(&line.is_dead, &mut line.reads, context));
        Pin::new(&mut line.inner).poll_read(context, buffer)
    }
}

impl AsyncWrite for Line {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let line = &mut *self;
        ready!(pass(&line.is_dead, &mut line.writes, context));
        Pin::new(&mut line.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let line = &mut *self;
        ready!(pass(&line.is_dead, &mut line.writes, context));
        Pin::new(&mut line.inner).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let line = &mut *self;
        ready!(pass(&line.is_dead, &mut line.writes, context));
        Pin::new(&mut line.inner).poll_flush(context)
    }

    /// Shuts down the connection without waiting for the isolation to end, so that the caller is
    /// not blocked.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use runtime::memory;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn isolation_blocks_traffic_without_losing_data() {
        let env = memory::env(1);
        let outage = Outage::of(&env);
        let near = outage.over(env.clone());
        let mut port = env
            .network
            .listen("127.0.0.1:0".parse().unwrap())
            .await
            .unwrap();
        let address = port.local_addr().unwrap().to_string();
        let mut line = near.network.dial(&address).await.unwrap();
        let (mut far, _) = port.accept().await.unwrap();
        line.write_all(b"one").await.unwrap();
        assert!(outage.set(true));
        let quiet = Duration::from_secs(5);
        assert!(timeout(quiet, line.write_all(b"two")).await.is_err());
        far.write_all(b"yes?").await.unwrap();
        let mut heard = [0; 4];
        assert!(timeout(quiet, line.read_exact(&mut heard)).await.is_err());
        assert!(timeout(quiet, near.network.dial(&address)).await.is_err());
        outage.set(false);
        line.read_exact(&mut heard).await.unwrap();
        assert_eq!(&heard, b"yes?");
        line.write_all(b"two").await.unwrap();
        let mut said = [0; 6];
        far.read_exact(&mut said).await.unwrap();
        assert_eq!(&said, b"onetwo");
    }
}
