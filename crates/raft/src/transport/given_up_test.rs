//! Tests that abandoned or slow calls release their resources and do not block other calls.
//!
//! The remote side is a stub, so only the transport is under test. Successful calls are tested in
//! `transport_test`, and whole groups in `quorum_test`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use openraft::network::RPCOption;
use openraft::storage::Snapshot;
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use pb::exchange_request::Body;
use pb::raft::v1 as pb;
use store::{GroupId, SnapshotStore};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;

use super::inbox::UNWANTED_MAX;
use super::link::Conn;
use super::transport_test::{Pair, pair};
use super::{Answer, Inbound, Lane, Peers, Piece};
use crate::replica::SnapshotBody;
use crate::testing::{PATIENCE, identity, member};
use crate::types::{SnapshotMeta, Vote};
use crate::wire;

/// The time to transfer a 1 MiB chunk over the slowest supported link.
const PIECE_TAKES: Duration = Duration::from_secs(8);

/// A stub for a stalled peer on a slow link. It responds only to snapshot chunks, in the order in
/// which they were sent.
#[derive(Default)]
struct Stuck {
    /// Cloned by each call in progress, so that the reference count gives the number of calls.
    work: Arc<()>,
    /// When the simulated link will have delivered everything sent so far.
    free_at: Mutex<Option<Instant>>,
}

impl Stuck {
    fn at_work(&self) -> usize {
        Arc::strong_count(&self.work) - 1
    }

    fn never<T: Send + 'static>(&self, taken: T) -> impl Future<Output = Answer> + use<T> {
        let work = Arc::clone(&self.work);
        async move {
            let _kept = (work, taken);
            std::future::pending().await
        }
    }

    fn carried_at(&self, takes: Duration) -> Instant {
        let mut free_at = self.free_at.lock();
        let begins = free_at.unwrap_or_else(Instant::now).max(Instant::now());
        *free_at.insert(begins + takes)
    }
}

#[async_trait]
impl Inbound for Stuck {
    async fn vote(&self, call: pb::VoteCall) -> Answer {
        self.never(call).await
    }

    async fn pre_vote(&self, call: pb::VoteCall) -> Answer {
        self.never(call).await
    }

    async fn transfer(&self, call: pb::TransferCall) -> Answer {
        self.never(call).await
    }

    async fn heartbeat(&self, call: pb::AppendCall) -> Answer {
        self.never(call).await
    }

    fn appends(&self, calls: mpsc::Receiver<pb::AppendCall>) -> BoxStream<'static, Answer> {
        self.never(calls).into_stream().boxed()
    }

    fn snapshot(
        self: Arc<Self>,
        begin: pb::SnapshotBegin,
        pieces: mpsc::Receiver<Piece>,
    ) -> BoxStream<'static, Answer> {
        let answer = move |piece| {
            let (takes, answer) = match piece {
                Piece::Chunk(pb::SnapshotChunk { sequence, .. }) => (
                    PIECE_TAKES,
                    Answer::SnapshotAck(pb::SnapshotAck { sequence }),
                ),
                Piece::End(_) => (
                    Duration::ZERO,
                    Answer::Snapshot(pb::SnapshotAnswer { vote: begin.vote }),
                ),
            };
            sleep_until(self.carried_at(takes)).map(|()| answer)
        };
        ReceiverStream::new(pieces).map(answer).buffered(8).boxed()
    }
}

/// Returns two nodes, of which the remote one is stalled in groups 1 to 4.
async fn stuck_pair() -> (Pair, Arc<Stuck>) {
    let pair = pair(identity(1), identity(2)).await;
    let far = Arc::new(Stuck::default());
    (1..=4).for_each(|group| pair.far.transport.serve(group, far.clone()));
    (pair, far)
}

async fn connected(pair: &Pair, lane: Lane) -> Arc<Conn> {
    let link = pair.near.transport.link(2, lane);
    link.conn(Instant::now() + PATIENCE).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn stalled_group_drops_abandoned_calls() {
    let (pair, far) = stuck_pair().await;
    let mut beat = connected(&pair, Lane::Signal).await.call(1, 1);
    let mut session = connected(&pair, Lane::Append).await.call(1, 1);
    let append = pb::AppendCall::default;
    beat.send(Body::Heartbeat(append())).await.unwrap();
    session.send(Body::Append(append())).await.unwrap();
    sleep(UNWANTED_MAX / 2).await;
    assert_eq!(far.at_work(), 2);
    sleep(2 * UNWANTED_MAX).await;
    assert_eq!(far.at_work(), 1, "a session should last until its sender closes it");
    drop(session);
    sleep(2 * UNWANTED_MAX).await;
    assert_eq!(far.at_work(), 0);
}

#[tokio::test(start_paused = true)]
async fn session_dropped_while_send_queue_is_full_is_still_released() {
    let (pair, far) = stuck_pair().await;
    let conn = connected(&pair, Lane::Append).await;
    let mut session = conn.call(1, 1);
    let append = || Body::Append(pb::AppendCall::default());
    session.send(append()).await.unwrap();
    sleep(UNWANTED_MAX).await;
    assert_eq!(far.at_work(), 1);
    // Fill the send queue without yielding, using a group that the peer does not serve.
    let mut other = conn.call(9, 1);
    let mut has_room = || tokio::task::unconstrained(other.send(append())).now_or_never();
    while has_room().is_some() {}
    drop(session);
    sleep(2 * UNWANTED_MAX).await;
    assert_eq!(far.at_work(), 0);
}

#[tokio::test(start_paused = true)]
async fn snapshots_of_several_groups_complete_over_a_slow_link() {
    let (pair, _far) = stuck_pair().await;
    let transport = &pair.near.transport;
    let store = SnapshotStore::open(&transport.env, Path::new("/snapshots"));
    let store = &store.await.unwrap();
    let send = |group| async move {
        let meta = SnapshotMeta::default();
        let header = prost::Message::encode_to_vec(&wire::meta_to(&meta));
        let mut writer = store.begin(GroupId(group), header.into()).await.unwrap();
        for _ in 0..6 {
            writer.write(Bytes::from_static(b"a piece")).await.unwrap();
        }
        let snapshot = Snapshot {
            meta,
            snapshot: SnapshotBody::Stored(writer.finish().await.unwrap()),
        };
        let mut peers = Peers::new(transport.clone(), group);
        let mut peer = peers.new_client(2, &member(2)).await;
        let (vote, never) = (Vote::new_committed(1, 1), std::future::pending());
        let sent = peer.full_snapshot(vote, snapshot, never, RPCOption::new(PATIENCE));
        sent.await.map(drop).map_err(|error| error.to_string())
    };
    let sent = futures::future::join_all((1..=4).map(send)).await;
    assert_eq!(sent, [Ok(()), Ok(()), Ok(()), Ok(())]);
}
