//! The transport between replicas.
//!
//! Each peer has three channels: signals (heartbeats and votes), appends and snapshots. Each
//! channel is one gRPC stream on its own TCP connection and is shared by all groups. A heartbeat
//! therefore never waits behind an append, nor an append behind a snapshot.
//!
//! A stream carries no calls until both sides have identified themselves, and every call has a
//! deadline. The node provides TLS and the listening socket.

#[cfg(test)]
mod cancellation_test;
mod connect;
pub(crate) mod dial;
pub(crate) mod directory;
pub(crate) mod failure_log;
mod inbox;
mod link;
mod log_hint;
mod peer;
pub(crate) mod serve;
mod sessions;
mod snapshot_sender;
#[cfg(test)]
mod transport_test;
pub mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use platform::Env;
use ports::{CONTROL_GROUP, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT};
use proto_internal::raft::v1 as pb;
use tokio_util::sync::CancellationToken;

pub(crate) use connect::endpoint;
pub use connect::{http2_over, root_cause};
pub use inbox::Inbox;
pub(crate) use inbox::{InboundHandler, SnapshotPart, failure};
pub(crate) use link::{Link, PeerResponse};
pub(crate) use peer::PeerClientFactory;
pub use sessions::transfer_time;

use crate::election::profile::{Profile, SharedProfile};
use crate::group::COMMAND_BYTES_MAX;
use crate::log::APPEND_BYTES_MAX;
use crate::recovery::rollback_guard::{RollbackGuard, WATERMARK_INTERVAL};
use crate::transport::directory::{Directory, MembershipStatus};

/// Maximum size of a received message: more than an append batch and the largest command together.
pub const RECEIVE_BYTES_MAX: usize = 16 * 1024 * 1024;
const _: () = assert!(APPEND_BYTES_MAX + COMMAND_BYTES_MAX < RECEIVE_BYTES_MAX);
/// The keepalive timeout for the append and snapshot channels.
///
/// A ping queues behind earlier data, which can be a full window on the slowest supported link. Call
/// deadlines detect the failure of these channels instead.
pub(crate) const BULK_KEEPALIVE_TIMEOUT: Duration = transfer_time(STREAM_WINDOW_BYTES as usize);
/// The HTTP/2 flow control window, sized for the maximum bytes of unacknowledged appends on a link
/// with a 250 ms round-trip time.
const STREAM_WINDOW_BYTES: u32 = APPEND_BYTES_IN_FLIGHT_MAX as u32;
/// Maximum number of unacknowledged appends per session (one Raft group's replication stream to one
/// follower). A lone entry takes two, because its commit notice is an append too. At a round-trip time
/// of 250 ms, this allows 500 such entries a second before one has to wait for the window.
pub(crate) const APPENDS_IN_FLIGHT_MAX: usize = 256;
/// Maximum bytes of unacknowledged appends per session (one Raft group's replication stream to one
/// follower): four full batches.
pub(crate) const APPEND_BYTES_IN_FLIGHT_MAX: usize = 4 * APPEND_BYTES_MAX;
/// Maximum number of unacknowledged snapshot chunks. They average 256 KiB, so this sustains 16 MiB/s
/// at a 250 ms round-trip time.
pub(crate) const CHUNKS_IN_FLIGHT_MAX: usize = 16;
/// The capacity of every queue of a snapshot transfer, in both directions: a full window, and the
/// frame that ends the transfer.
pub(crate) const SNAPSHOT_FRAMES_MAX: usize = CHUNKS_IN_FLIGHT_MAX + 1;

/// Maximum number of concurrent HTTP/2 streams per connection. A peer needs three, plus as many
/// that are closing.
const STREAMS_MAX: u32 = 1_024;

/// Configures keepalives, flow control windows and stream limits on the server for peer traffic.
#[must_use]
pub fn configure_server(server: tonic::transport::Server) -> tonic::transport::Server {
    server
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(BULK_KEEPALIVE_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
}

/// The identity that this node presents to its peers.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The ID of the cluster that this node belongs to.
    pub cluster_id: String,
    /// This node's ID.
    pub node_id: u64,
    /// The timing profile (set of Raft timeouts) until [`Host::set_profile`](crate::Host::set_profile)
    /// changes it.
    pub profile: Profile,
}

/// The kind of traffic that a peer connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PeerChannel {
    Signal,
    Append,
    Snapshot,
}

impl PeerChannel {
    /// Returns the keepalive timeout for this channel.
    pub(crate) fn keepalive_timeout(self) -> Duration {
        match self {
            Self::Signal => KEEPALIVE_TIMEOUT,
            Self::Append | Self::Snapshot => BULK_KEEPALIVE_TIMEOUT,
        }
    }

    pub(crate) fn to_wire(self) -> pb::ChannelKind {
        match self {
            Self::Signal => pb::ChannelKind::Control,
            Self::Append => pb::ChannelKind::Append,
            Self::Snapshot => pb::ChannelKind::Snapshot,
        }
    }
}

/// A node's outbound links, keyed by peer ID and channel.
type Links = BTreeMap<(u64, PeerChannel), Arc<Link>>;

/// A node's peer transport: its outbound links and the handlers for inbound calls.
#[derive(Clone)]
pub(crate) struct Transport {
    pub(crate) env: Env,
    pub(crate) identity: Arc<Identity>,
    pub(crate) directory: Directory,
    pub(crate) guard: RollbackGuard,
    pub(crate) stop: CancellationToken,
    pub(crate) profile: SharedProfile,
    groups: Arc<RwLock<BTreeMap<u32, Arc<dyn InboundHandler>>>>,
    links: Arc<Mutex<Links>>,
}

impl Transport {
    pub(crate) fn new(
        env: Env,
        identity: Identity,
        directory: Directory,
        guard: RollbackGuard,
        stop: CancellationToken,
    ) -> Self {
        Self {
            env,
            profile: SharedProfile::new(identity.profile),
            identity: Arc::new(identity),
            directory,
            guard,
            stop,
            groups: Arc::default(),
            links: Arc::default(),
        }
    }

    /// Returns the current timing profile.
    pub(crate) fn profile(&self) -> Profile {
        self.profile.get()
    }

    /// Registers the handler for peer calls to `group`.
    pub(crate) fn register_group(&self, group: u32, inbound: Arc<dyn InboundHandler>) {
        self.groups.write().insert(group, inbound);
    }

    /// Removes the handler for `group`.
    pub(crate) fn unregister_group(&self, group: u32) {
        self.groups.write().remove(&group);
    }

    pub(crate) fn group(&self, group: u32) -> Option<Arc<dyn InboundHandler>> {
        self.groups.read().get(&group).cloned()
    }

    /// Returns the link to `peer` for `channel`, creating it if necessary. It connects on first
    /// use.
    pub(crate) fn link(&self, peer: u64, channel: PeerChannel) -> Arc<Link> {
        let mut links = self.links.lock();
        let link = links.entry((peer, channel)).or_insert_with(|| Link::start(self, peer, channel));
        Arc::clone(link)
    }

    /// Reports this node's log position to every member and saves theirs, until the host stops. Two
    /// followers exchange no other traffic, but each may be the only witness of the other's rollback.
    pub(crate) async fn exchange_watermarks(self) {
        let is_removed = |node| self.directory.membership_status(node) == MembershipStatus::Removed;
        let report = async {
            loop {
                self.env.timer_clock.wait_for_poll(WATERMARK_INTERVAL).await;
                for peer in self.directory.active_members() {
                    if peer != self.identity.node_id {
                        self.link(peer, PeerChannel::Signal).report_position();
                    }
                }
            }
        };
        let both = futures::future::join(report, self.guard.save_watermarks(is_removed));
        let _: Option<((), ())> = self.stop.run_until_cancelled(both).await;
    }

    /// Returns the size of the unacknowledged appends of all groups to `peer`.
    pub(crate) fn append_bytes(&self, peer: u64) -> usize {
        self.links.lock().get(&(peer, PeerChannel::Append)).map_or(0, |link| link.append_bytes())
    }

    /// Closes every append connection, so that the next append reconnects.
    pub(crate) fn reconnect_appends(&self) {
        for ((_, channel), link) in self.links.lock().iter() {
            if *channel == PeerChannel::Append {
                link.disconnect("the commit index is not advancing");
            }
        }
    }
}
