//! Opens every connection from this node to another member, directly or through a third node.
//!
//! Invariant: the result is the same secured byte stream on either path, so Raft, forwarded calls
//! and files need no code for a broken link. TLS is always end to end. `cluster::forward` chooses
//! each peer's path, and publishes it in the [`Directory`].

mod splice;

use std::time::Duration;
use std::{fmt, io};

use platform::{BoxConn, ConnPurpose, Env, Executor};
use tokio::time::timeout;

use crate::transport::directory::Directory;

pub use splice::SpliceHandler;

/// The way that a connection takes to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerPath {
    Direct,
    /// The node with this ID copies the bytes in both directions.
    Through(u64),
}

impl fmt::Display for PeerPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct => f.write_str("direct"),
            Self::Through(node) => write!(f, "through node {node}"),
        }
    }
}

/// Opens connections of one purpose. Cheap to clone.
#[derive(Clone)]
pub struct PeerDialer {
    pub env: Env,
    pub directory: Directory,
    pub purpose: ConnPurpose,
}

impl PeerDialer {
    /// Opens a secured connection to `peer`.
    ///
    /// Each step of it may take `step_timeout`. A busy peer delays every step, and starting over
    /// would only add to its work.
    ///
    /// # Errors
    /// Fails if a node on the path is unreachable, refuses, or cannot prove its identity.
    pub async fn dial(
        &self,
        peer: u64,
        path: PeerPath,
        step_timeout: Duration,
    ) -> io::Result<BoxConn> {
        let conn = match path {
            PeerPath::Direct => self.dial_address_of(peer, step_timeout).await?,
            PeerPath::Through(third) => {
                let to_third = self.dial_address_of(third, step_timeout).await?;
                let to_third = self.secure(to_third, third, step_timeout).await?;
                let splicing = splice::request(self.executor(), to_third, peer);
                within(step_timeout, "the splice", splicing).await?
            }
        };
        self.secure(conn, peer, step_timeout).await
    }

    async fn dial_address_of(&self, node: u64, step_timeout: Duration) -> io::Result<BoxConn> {
        let unknown = || io::Error::other(format!("no address is known for node {node}"));
        let address = self.directory.address(node).ok_or_else(unknown)?;
        self.purpose.dial_with_retry(&*self.env.network, &address, step_timeout).await
    }

    async fn secure(
        &self,
        conn: BoxConn,
        node: u64,
        step_timeout: Duration,
    ) -> io::Result<BoxConn> {
        let securing = platform::secure_dialed(&*self.env.network, conn, Some(node));
        within(step_timeout, "the TLS handshake", securing).await
    }

    /// Returns the executor of this purpose, so that a spliced heartbeat never waits for clients.
    fn executor(&self) -> &Executor {
        match self.purpose {
            ConnPurpose::Consensus => &self.env.raft,
            ConnPurpose::Forwarding => &self.env.edge,
        }
    }
}

async fn within(
    limit: Duration,
    step: &str,
    work: impl Future<Output = io::Result<BoxConn>>,
) -> io::Result<BoxConn> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, format!("{step} timed out"));
    timeout(limit, work).await.map_err(timed_out)?
}
