//! The connection preamble: the first 16 bytes of a connection between nodes, which identify its
//! purpose.
//!
//! A connection with a missing preamble, a different version or an unknown purpose is rejected
//! before any of its data is trusted. No more than these 16 bytes are read. The caller applies a
//! timeout, and each service identifies the peer with its own `Hello`.
//!
//! ```text
//! bytes 0..8    "antiphon"
//! bytes 8..12   preamble version, big-endian: 1
//! bytes 12..16  purpose, big-endian: 1 consensus, 2 forwarding
//! ```

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::network::{BoxConn, Network};

/// The length in bytes of the preamble, which starts every connection between nodes and states its
/// purpose.
pub const PREAMBLE_BYTES: usize = 16;
/// The magic bytes that start the preamble.
const MAGIC: &[u8; 8] = b"antiphon";
/// The version of the preamble format.
const VERSION: u32 = 1;
/// The start of the HTTP/2 preface, which a client sends if it uses the peer port.
const HTTP2: &[u8; 8] = b"PRI * HT";

/// The interval between overlapping connection attempts to an IP address.
///
/// TCP retransmits a lost SYN after one, two and then four seconds, which would delay reconnecting
/// after a partition heals. No supported round-trip time exceeds this interval, so a reachable node
/// is dialed only once.
const REDIAL_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between overlapping connection attempts to a host name.
///
/// Each attempt performs a DNS lookup that occupies a thread even after the attempt is canceled,
/// for about 20 seconds if the name servers are also unreachable.
const HOSTNAME_REDIAL_INTERVAL: Duration = Duration::from_secs(1);

/// The purpose of a connection between nodes. Each purpose is served by its own executor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnPurpose {
    /// Votes, heartbeats, appends and snapshots, served by the `raft` executor.
    Consensus,
    /// Client calls forwarded to a leader, and join requests, served by the `edge` executor.
    Forwarding,
}

/// An error reading a connection's preamble.
#[derive(Debug, thiserror::Error)]
pub enum PreambleError {
    /// The connection closed or failed before the preamble was complete.
    #[error("the connection ended before its preamble was received: {0}")]
    Ended(#[from] io::Error),
    /// The remote side started HTTP/2 without a preamble.
    #[error("the connection has no preamble; it is from a client using the peer port")]
    Missing,
    /// The remote side uses an unrelated protocol.
    #[error("the connection is not from an Antiphon node")]
    BadMagic,
    /// The preamble has an unsupported version.
    #[error("the peer uses preamble version {0}, but this node uses version {VERSION}")]
    Version(u32),
    /// The preamble specifies an unknown purpose.
    #[error("unknown connection purpose {0}")]
    UnknownPurpose(u32),
}

impl ConnPurpose {
    fn number(self) -> u32 {
        match self {
            Self::Consensus => 1,
            Self::Forwarding => 2,
        }
    }

    fn bytes(self) -> [u8; PREAMBLE_BYTES] {
        let mut bytes = [0; PREAMBLE_BYTES];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&VERSION.to_be_bytes());
        bytes[12..].copy_from_slice(&self.number().to_be_bytes());
        bytes
    }

    /// Dials another node and writes the preamble, which is sent together with the next write. The
    /// caller must apply its own timeout.
    ///
    /// # Errors
    /// See [`Network::dial`].
    pub async fn dial(self, network: &dyn Network, addr: &str) -> io::Result<BoxConn> {
        let mut conn = network.dial(addr).await?;
        conn.write_all(&self.bytes()).await?;
        Ok(conn)
    }

    /// Dials another node with overlapping attempts for at most `within`.
    ///
    /// A node that was unreachable is connected within 250 ms of its return, or within a second if
    /// `addr` is a host name.
    ///
    /// # Errors
    /// Returns the error of the first attempt to finish (see [`ConnPurpose::dial`]), or `TimedOut`
    /// if none finishes in time.
    pub async fn dial_with_retry(
        self,
        network: &dyn Network,
        addr: &str,
        within: Duration,
    ) -> io::Result<BoxConn> {
        let interval = match addr.parse::<SocketAddr>() {
            Ok(_) => REDIAL_INTERVAL,
            Err(_) => HOSTNAME_REDIAL_INTERVAL,
        };
        let dialing = async {
            let mut attempts = FuturesUnordered::new();
            loop {
                attempts.push(self.dial(network, addr));
                if let Ok(Some(dialed)) = timeout(interval, attempts.next()).await {
                    return dialed;
                }
            }
        };
        timeout(within, dialing).await.unwrap_or_else(|_| {
            let text = format!("connection timed out after {} ms", within.as_millis());
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        })
    }

    /// Reads the preamble from an accepted connection. The caller must apply its own timeout.
    ///
    /// # Errors
    /// See [`PreambleError`]. The connection is unusable after an error.
    pub async fn read_from(conn: &mut BoxConn) -> Result<Self, PreambleError> {
        let mut bytes = [0; PREAMBLE_BYTES];
        // Check the magic bytes first, because another protocol may send fewer than 16 bytes.
        conn.read_exact(&mut bytes[..8]).await?;
        match &bytes[..8] {
            known if known == MAGIC => {}
            http if http == HTTP2 => return Err(PreambleError::Missing),
            _ => return Err(PreambleError::BadMagic),
        }
        conn.read_exact(&mut bytes[8..]).await?;
        let number = |at: usize| u32::from_be_bytes([0, 1, 2, 3].map(|next| bytes[at + next]));
        match (number(8), number(12)) {
            (VERSION, 1) => Ok(Self::Consensus),
            (VERSION, 2) => Ok(Self::Forwarding),
            (VERSION, unknown) => Err(PreambleError::UnknownPurpose(unknown)),
            (version, _) => Err(PreambleError::Version(version)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use dyn_async::dyn_async;
    use tokio::io::duplex;

    use super::*;
    use crate::memory::MemoryNetwork;
    use crate::network::Listener;

    async fn parse(bytes: &[u8]) -> Result<ConnPurpose, PreambleError> {
        let (mut near, far) = duplex(64);
        near.write_all(bytes).await.unwrap();
        drop(near);
        ConnPurpose::read_from(&mut (Box::new(far) as BoxConn)).await
    }

    #[tokio::test]
    async fn preamble_round_trips_and_leaves_following_bytes_unread() {
        let network = MemoryNetwork::default();
        let mut listener = network.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        for purpose in [ConnPurpose::Consensus, ConnPurpose::Forwarding] {
            let mut near = purpose.dial(&network, &addr).await.unwrap();
            near.write_all(b"more").await.unwrap();
            let (mut far, _) = listener.accept().await.unwrap();
            assert_eq!(ConnPurpose::read_from(&mut far).await.unwrap(), purpose);
            let mut more = [0; 4];
            far.read_exact(&mut more).await.unwrap();
            assert_eq!(&more, b"more");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_node_is_connected_soon_after_it_returns() {
        let network = MemoryNetwork::default();
        let listener = network.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let reach = |within| ConnPurpose::Forwarding.dial_with_retry(&network, &addr, within);
        network.partition();
        let silent = reach(Duration::from_secs(2)).await.err().unwrap();
        assert_eq!(silent.kind(), io::ErrorKind::TimedOut);
        let away = Duration::from_millis(1_100);
        let healing = async {
            tokio::time::sleep(away).await;
            network.heal();
        };
        let (reached, ()) = tokio::join!(reach(away + REDIAL_INTERVAL), healing);
        assert!(reached.is_ok());
    }

    /// A network on which every dial hangs. It counts the attempts.
    #[derive(Default)]
    struct BlackholeNetwork(AtomicUsize);

    #[dyn_async]
    impl Network for BlackholeNetwork {
        async fn listen(&self, _addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        async fn dial(&self, _addr: &str) -> io::Result<BoxConn> {
            self.0.fetch_add(1, Ordering::Relaxed);
            std::future::pending().await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn host_names_are_redialed_less_often_than_ip_addresses() {
        let within = Duration::from_millis(1_900);
        for (addr, dialed) in [("10.2.0.1:7401", 8), ("fra-n1:7401", 2)] {
            let network = BlackholeNetwork::default();
            let reached = ConnPurpose::Consensus.dial_with_retry(&network, addr, within).await;
            assert!(reached.is_err());
            assert_eq!(network.0.into_inner(), dialed, "{addr}");
        }
    }

    #[tokio::test]
    async fn invalid_preambles_return_distinct_errors() {
        let mut newer = ConnPurpose::Consensus.bytes();
        newer[11] = 2;
        let mut other = ConnPurpose::Consensus.bytes();
        other[15] = 9;
        assert!(matches!(
            parse(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await,
            Err(PreambleError::Missing)
        ));
        assert!(matches!(parse(b"GET / HTTP/1.1\r\n\r\n").await, Err(PreambleError::BadMagic)));
        assert!(matches!(parse(&newer).await, Err(PreambleError::Version(2))));
        assert!(matches!(parse(&other).await, Err(PreambleError::UnknownPurpose(9))));
        assert!(matches!(parse(b"antiphon\0\0").await, Err(PreambleError::Ended(_))));
    }
}
