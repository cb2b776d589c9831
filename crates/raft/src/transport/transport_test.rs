//! Tests of a single peer stream: the handshake, append pipelining and session timeouts.
//!
//! The remote side is a stub, so only the transport is under test. Whole groups are tested in
//! `cluster_test`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::BoxStream;
use openraft::entry::RaftEntry;
use openraft::network::RPCOption;
use openraft::raft::AppendEntriesRequest;
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use pb::raft::v1 as pb;
use prost::Message as _;
use runtime::memory::MemoryNetwork;
use runtime::{Env, Network, Task};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::connect::{self, ConnectError};
use super::inbox::{ANSWERING_MAX, SNAPSHOTS_MAX};
use super::{Answer, Identity, Inbound, Lane, Link, Peers, Piece};
use crate::testing::{PATIENCE, identity, listen, member, port, serve};
use crate::types::{Body, Entry, Types, Vote};
use crate::{Directory, Host, Members, Profile, wire};

/// A stub peer that withholds its responses until `respond_after` appends are pending.
struct Hoarder {
    answer_from: usize,
    held_max: watch::Sender<usize>,
    heartbeats: AtomicUsize,
}

#[async_trait]
impl Inbound for Hoarder {
    async fn vote(&self, _call: pb::VoteCall) -> Answer {
        std::future::pending().await
    }

    async fn pre_vote(&self, _call: pb::VoteCall) -> Answer {
        std::future::pending().await
    }

    async fn transfer(&self, _call: pb::TransferCall) -> Answer {
        Answer::Transfer(pb::TransferAnswer { refusal: None })
    }

    async fn heartbeat(&self, _call: pb::AppendCall) -> Answer {
        self.heartbeats.fetch_add(1, Ordering::Relaxed);
        matched(0)
    }

    fn appends(&self, mut calls: mpsc::Receiver<pb::AppendCall>) -> BoxStream<'static, Answer> {
        let (answer_from, held_max) = (self.answer_from, self.held_max.clone());
        let (answers, out) = mpsc::channel(64);
        let lane = runtime::Lane::new("far", tokio::runtime::Handle::current());
        let hoarding = async move {
            let mut held = 0;
            while let Some(_call) = calls.recv().await {
                held += 1;
                held_max.send_modify(|most| *most = held.max(*most));
                while held_max.borrow().ge(&answer_from) && held > 0 {
                    held -= 1;
                    let _ = answers.send(matched(1)).await;
                }
            }
        };
        lane.spawn("hoarder", hoarding).detach();
        tokio_stream::wrappers::ReceiverStream::new(out).boxed()
    }

    fn snapshot(
        self: Arc<Self>,
        _begin: pb::SnapshotBegin,
        pieces: mpsc::Receiver<Piece>,
    ) -> BoxStream<'static, Answer> {
        // Accept the snapshot but never respond.
        futures::stream::once(async move {
            let _pieces = pieces;
            std::future::pending().await
        })
        .boxed()
    }
}

fn matched(index: u64) -> Answer {
    let log_id = Some(wire::log_id_to(&wire::log_id(1, 1, index)));
    let outcome = pb::append_answer::Outcome::Matched(pb::AppendMatched { log_id });
    Answer::Append(pb::AppendAnswer {
        outcome: Some(outcome),
        committed: None,
        held_up: false,
    })
}

fn append() -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

/// Builds an append with one entry of the given size.
fn heavy(bytes: usize) -> AppendEntriesRequest<Types> {
    let command = pb::entry_body::Kind::Command(vec![0; bytes].into());
    let body = pb::EntryBody {
        kind: Some(command),
    };
    let body = Body::from_encoded(body.encode_to_vec().into()).unwrap();
    AppendEntriesRequest {
        entries: vec![Entry::new(wire::log_id(1, 1, 1), body)],
        ..append()
    }
}

/// Two nodes on one network. Node 1 is the client and node 2 is the server.
pub(super) struct Pair {
    pub(super) near: Host,
    pub(super) far: Host,
    network: MemoryNetwork,
    server: Task<()>,
}

pub(super) async fn pair(near: Identity, far: Identity) -> Pair {
    let network = MemoryNetwork::default();
    let env = |seed| Env {
        network: Arc::new(network.clone()),
        ..runtime::memory::env(seed)
    };
    let directory = Directory::new();
    directory.set(2, format!("127.0.0.1:{}", port(2)));
    let near = Host::new(env(1), near, directory.clone());
    let far = Host::new(env(2), far, Directory::new());
    let server = listen(&far, port(2)).await;
    Pair {
        near,
        far,
        network,
        server,
    }
}

fn hoarder(answer_from: usize) -> Arc<Hoarder> {
    Arc::new(Hoarder {
        answer_from,
        held_max: watch::Sender::new(0),
        heartbeats: AtomicUsize::new(0),
    })
}

fn members(living: &[u64], newest: u64) -> Members {
    Members {
        living: living.iter().copied().collect(),
        newest,
    }
}

impl Pair {
    async fn opened(&self) -> connect::Opened {
        match connect::open(&self.near.transport, 2, Lane::Signal).await {
            Ok(opened) => opened,
            Err(error) => panic!("failed to connect: {error}"),
        }
    }
}

async fn refused(near: Identity, far: Identity) -> &'static str {
    let pair = pair(near, far).await;
    match connect::open(&pair.near.transport, 2, Lane::Signal).await {
        Err(ConnectError::Refused { reason, .. }) => reason,
        Err(error) => panic!("unexpected error: {error}"),
        Ok(_) => "nothing",
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_cluster_is_refused() {
    let stranger = Identity {
        cluster_id: "elsewhere".to_owned(),
        ..identity(1)
    };
    assert_eq!(
        refused(stranger, identity(2)).await,
        "REFUSED_REASON_OTHER_CLUSTER"
    );
}

#[tokio::test(start_paused = true)]
async fn connection_to_the_wrong_node_is_refused() {
    assert_eq!(
        refused(identity(1), identity(3)).await,
        "REFUSED_REASON_OTHER_NODE"
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_profile_is_refused() {
    let slow = Identity {
        profile: Profile::Global,
        ..identity(1)
    };
    assert_eq!(
        refused(slow, identity(2)).await,
        "REFUSED_REASON_OTHER_PROFILE"
    );
}

#[tokio::test(start_paused = true)]
async fn connection_to_the_expected_node_is_accepted() {
    assert_eq!(refused(identity(1), identity(2)).await, "nothing");
}

#[tokio::test(start_paused = true)]
async fn removed_node_is_refused_with_instructions() {
    let pair = pair(identity(1), identity(2)).await;
    pair.far
        .transport
        .directory
        .set_members(members(&[2, 3], 3));
    let answer = connect::open(&pair.near.transport, 2, Lane::Append).await;
    let Err(ConnectError::Refused { reason, detail, .. }) = answer else {
        panic!("the removed node was not refused")
    };
    assert_eq!(reason, "REFUSED_REASON_NO_MEMBER");
    assert!(
        detail.contains("node 1") && detail.contains("empty data directory"),
        "{detail}"
    );
}

#[tokio::test(start_paused = true)]
async fn removing_a_node_closes_its_stream() {
    let pair = pair(identity(1), identity(2)).await;
    let directory = &pair.far.transport.directory;
    directory.set_members(members(&[1, 2, 3], 3));
    let mut opened = pair.opened().await;
    directory.set_members(members(&[2, 3], 3));
    let end = tokio::time::timeout(PATIENCE, opened.incoming.message());
    let end = end.await.expect("the stream did not close");
    assert!(matches!(end, Ok(None) | Err(_)), "{end:?}");
    assert!(matches!(
        connect::open(&pair.near.transport, 2, Lane::Signal).await,
        Err(ConnectError::Refused { .. })
    ));
}

#[tokio::test(start_paused = true)]
async fn node_newer_than_member_list_may_only_call_the_control_group() {
    let pair = pair(identity(1), identity(2)).await;
    let directory = &pair.far.transport.directory;
    directory.set_members(members(&[], 0));
    for group in [0, 7] {
        pair.far.transport.serve(group, hoarder(1));
    }
    let option = RPCOption::new(PATIENCE);
    let mut control = Peers::new(pair.near.transport.clone(), 0);
    let mut control = control.new_client(2, &member(2)).await;
    let mut cell = Peers::new(pair.near.transport.clone(), 7);
    let mut cell = cell.new_client(2, &member(2)).await;
    let heard = control.append_entries(append(), option.clone()).await;
    assert!(heard.is_ok(), "{heard:?}");
    let refused = cell.append_entries(append(), option.clone()).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("NOT_KNOWN_YET"), "{refused}");
    directory.set_members(members(&[1, 2], 2));
    let heard = cell.append_entries(append(), option).await;
    assert!(heard.is_ok(), "{heard:?}");
}

#[tokio::test(start_paused = true)]
async fn unreachable_peer_is_reconnected_within_250_ms_of_returning() {
    let pair = pair(identity(1), identity(2)).await;
    for silent_ms in (1_000..2_000).step_by(70) {
        pair.network.cut();
        let link = Link::start(&pair.near.transport, 2, Lane::Signal);
        let back = Instant::now() + Duration::from_millis(silent_ms);
        while Instant::now() < back {
            assert!(link.conn(back).await.is_err());
        }
        pair.network.mend();
        let soon = back + Duration::from_millis(260);
        let mut is_reached = false;
        while !is_reached && Instant::now() < soon {
            is_reached = link.conn(soon).await.is_ok();
        }
        assert!(is_reached, "after {silent_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn late_dial_leaves_the_full_timeout_for_the_handshake() {
    let Pair {
        near,
        far,
        network,
        server,
    } = pair(identity(1), identity(2)).await;
    server.abort();
    // The port is released once the task has exited.
    let _ = server.await;
    let listener = network.listen(([127, 0, 0, 1], port(2)).into()).await;
    network.cut();
    let within = Profile::Lan.dial_deadline();
    let coming_back = async {
        tokio::time::sleep(within * 3 / 4).await;
        network.mend();
        tokio::time::sleep(within / 2).await;
        // The server keeps running after its handle is dropped.
        drop(serve(&far, listener.unwrap()));
    };
    let opening = connect::open(&near.transport, 2, Lane::Signal);
    let (opened, ()) = tokio::join!(opening, coming_back);
    assert!(opened.is_ok());
}

#[tokio::test(start_paused = true)]
async fn link_closes_when_its_peer_is_removed() {
    let pair = pair(identity(1), identity(2)).await;
    let link = pair.near.transport.link(2, Lane::Signal);
    let deadline = || Instant::now() + PATIENCE;
    assert!(link.conn(deadline()).await.is_ok());
    let directory = &pair.near.transport.directory;
    directory.set_members(members(&[1], 2));
    // Let the link task run once. It closes the connection and does not reconnect.
    tokio::task::yield_now().await;
    let Err(error) = link.conn(deadline()).await else {
        panic!("the link is still connected")
    };
    assert!(error.to_string().contains("removed"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn appends_to_a_removed_peer_back_off() {
    let pair = pair(identity(1), identity(2)).await;
    let mut peers = Peers::new(pair.near.transport.clone(), 7);
    let mut peer = peers.new_client(2, &member(2)).await;
    let directory = &pair.near.transport.directory;
    directory.set_members(members(&[1], 2));
    tokio::task::yield_now().await;
    let began = Instant::now();
    for _ in 0..3 {
        let input = futures::stream::iter([append()]);
        let asked = peer.stream_append(input, RPCOption::new(PATIENCE)).await;
        assert!(asked.is_err());
    }
    assert!(began.elapsed() >= 3 * Profile::Lan.dial_pause());
}

/// Sends `body` under successive call IDs until a response arrives, and returns that call's ID and
/// response.
async fn first_answer(
    opened: &mut connect::Opened,
    body: pb::exchange_request::Body,
) -> (u64, Answer) {
    let out = opened.out.clone();
    let sending = async move {
        for call in 1.. {
            let frame = pb::ExchangeRequest {
                call,
                group: 7,
                body: Some(body.clone()),
            };
            if out.send(frame).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        answer = opened.incoming.message() => {
            let answer = answer.unwrap().unwrap();
            (answer.call, answer.body.unwrap())
        }
        () = sending => panic!("the stream ended"),
    }
}

#[tokio::test(start_paused = true)]
async fn calls_and_snapshots_over_the_limit_are_rejected_without_closing_the_stream() {
    use pb::exchange_request::Body;
    let vote = Body::Vote(pb::VoteCall::default());
    let begin = Body::SnapshotBegin(pb::SnapshotBegin::default());
    for (body, bound) in [(vote, ANSWERING_MAX), (begin, SNAPSHOTS_MAX)] {
        let pair = pair(identity(1), identity(2)).await;
        let far = hoarder(1);
        pair.far.transport.serve(7, far.clone());
        let mut opened = pair.opened().await;
        let (call, answer) = first_answer(&mut opened, body).await;
        assert_eq!(call, bound as u64 + 1);
        let Answer::Failed(failed) = answer else {
            panic!("{answer:?}")
        };
        assert_eq!(failed.reason(), pb::FailedReason::TooManyCalls);
        assert!(!opened.out.is_closed());
    }
}

#[tokio::test(start_paused = true)]
async fn appends_are_pipelined_and_all_acknowledged() {
    let pair = pair(identity(1), identity(2)).await;
    let far = hoarder(5);
    pair.far.transport.serve(7, far.clone());
    let mut peers = Peers::new(pair.near.transport.clone(), 7);
    let mut peer = peers.new_client(2, &member(2)).await;
    let input = futures::stream::iter((0..20).map(|_| append()));
    let answers = async {
        let option = RPCOption::new(PATIENCE);
        let answers = peer.stream_append(input, option).await.unwrap();
        answers
            .map(|answer| answer.unwrap().unwrap())
            .collect::<Vec<_>>()
            .await
    };
    let answers = tokio::time::timeout(PATIENCE, answers).await.unwrap();
    assert_eq!(answers.len(), 20);
    assert!(*far.held_max.borrow() >= 5);
}

#[tokio::test(start_paused = true)]
async fn session_fails_after_two_heartbeats_without_a_response() {
    let waited = unanswered_for([append()]).await;
    assert!(waited >= Profile::Lan.append_deadline() && waited < Profile::Lan.election_max());
}

/// 512 KiB takes four seconds at the minimum assumed bandwidth of 128 KiB/s.
#[tokio::test(start_paused = true)]
async fn append_deadline_grows_with_the_bytes_in_flight() {
    for appends in [
        vec![heavy(512 << 10)],
        vec![heavy(256 << 10), heavy(256 << 10)],
    ] {
        let first = appends.len() as u32;
        let waited = unanswered_for(appends).await;
        let due = Profile::Lan.append_deadline() + Duration::from_secs(4) / first;
        assert!(waited >= due && waited < due + Profile::Lan.election_max());
    }
}

/// Returns how long a session takes to fail when the peer never responds to `appends`.
async fn unanswered_for(
    appends: impl IntoIterator<Item = AppendEntriesRequest<Types>>,
) -> Duration {
    let appends: Vec<_> = appends.into_iter().collect();
    let pair = pair(identity(1), identity(2)).await;
    pair.far.transport.serve(7, hoarder(usize::MAX));
    let mut peers = Peers::new(pair.near.transport.clone(), 7);
    let mut peer = peers.new_client(2, &member(2)).await;
    let input = futures::stream::iter(appends)
        .chain(futures::stream::pending())
        .boxed();
    let mut answers = peer
        .stream_append(input, RPCOption::new(PATIENCE))
        .await
        .unwrap();
    let sent = Instant::now();
    let first = tokio::time::timeout(PATIENCE, answers.next())
        .await
        .unwrap();
    assert!(first.unwrap().is_err());
    let waited = sent.elapsed();
    assert!(answers.next().await.is_none());
    waited
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_does_not_wait_behind_appends() {
    let pair = pair(identity(1), identity(2)).await;
    let far = hoarder(usize::MAX);
    pair.far.transport.serve(7, far.clone());
    let mut peers = Peers::new(pair.near.transport.clone(), 7);
    let mut appends = peers.new_client(2, &member(2)).await;
    let mut beats = peers.new_heartbeat_client(2, &member(2)).await;
    let input = futures::stream::repeat_with(append).take(64).boxed();
    let mut stuck = appends
        .stream_append(input, RPCOption::new(PATIENCE))
        .await
        .unwrap();
    let beating = async {
        let input = futures::stream::iter([append()]);
        let option = RPCOption::new(Profile::Lan.heartbeat());
        beats
            .stream_append(input, option)
            .await
            .unwrap()
            .next()
            .await
            .unwrap()
    };
    let answered = tokio::select! {
        biased;
        answer = beating => answer,
        answer = stuck.next() => panic!("the append completed before the heartbeat: {answer:?}"),
    };
    assert!(answered.unwrap().is_ok());
    assert_eq!(far.heartbeats.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn unanswered_vote_request_returns_an_error() {
    let pair = pair(identity(1), identity(2)).await;
    pair.far.transport.serve(7, hoarder(1));
    let mut peers = Peers::new(pair.near.transport.clone(), 7);
    let request = || openraft::raft::VoteRequest::new(Vote::new(1, 1), None);
    let option = RPCOption::new(Profile::Lan.election_max());
    let mut silent = peers.new_client(2, &member(2)).await;
    assert!(silent.vote(request(), option.clone()).await.is_err());
    assert!(silent.pre_vote(request(), option.clone()).await.is_err());
    let mut unknown = peers.new_client(3, &member(3)).await;
    assert!(unknown.pre_vote(request(), option).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn call_to_unknown_group_fails_without_closing_the_stream() {
    let pair = pair(identity(1), identity(2)).await;
    let mut peers = Peers::new(pair.near.transport.clone(), 7);
    let mut peer = peers.new_client(2, &member(2)).await;
    let option = RPCOption::new(PATIENCE);
    let refused = peer
        .append_entries(append(), option.clone())
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("UNKNOWN_GROUP"));
    pair.far.transport.serve(7, hoarder(1));
    assert!(peer.append_entries(append(), option).await.is_ok());
}
