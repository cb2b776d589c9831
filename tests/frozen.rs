//! Tests nodes that are paused with SIGSTOP and later resume with stale state.
//!
//! Nothing is acknowledged without a quorum. Every acknowledged message is stored exactly once, in
//! the same order on every node. A former leader that missed an election cannot commit anything.
//! `replay` covers killed nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use client::api::{self, ErrorReason, attach_request, attach_response, item::Content};
use client::{Client, Conversation};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::Setup;
use crate::support::raw::{self, Attached, begin};
use crate::support::{PATIENCE, TestCluster, data, people, until, within};

/// Number of customers that send messages while the leader is paused.
const CUSTOMERS: usize = 4;
/// Number of messages that each customer must have acknowledged in each phase of the test.
const STORED_MIN: usize = 5;

/// Starts a cluster with the test routing configuration, which has no customer rate limit.
async fn small_floor() -> anyhow::Result<TestCluster> {
    let setup = Setup {
        floor: Some(data("floor.toml")),
        ..Default::default()
    };
    TestCluster::start_with(setup).await
}

fn said(id: &str, request_id: &str) -> api::SendRequest {
    api::SendRequest {
        request_id: request_id.to_owned(),
        ..people::message(id, request_id)
    }
}

/// Opens a customer stream on one node and reads the welcome.
async fn attached(cluster: &TestCluster, at: usize, id: &str) -> anyhow::Result<Attached> {
    let channel = raw::connect(&cluster.nodes[at].api).await?;
    let mut attached = Attached::open(channel, begin(id, 0, false)).await?;
    let first = attached.next().await?;
    ensure!(
        matches!(first, Some(attach_response::Response::Welcome(_))),
        "expected a welcome, got {first:?}"
    );
    Ok(attached)
}

async fn send(stream: &Attached, message: api::SendRequest) -> anyhow::Result<()> {
    let request = Some(attach_request::Request::Send(message));
    let sending = stream.up.send(api::AttachRequest { request });
    within("capacity on the request stream", sending).await??;
    Ok(())
}

/// Reads the stream until a message is acknowledged, and returns its sequence number.
async fn next_ack(stream: &mut Attached) -> anyhow::Result<u64> {
    loop {
        match stream.next().await?.context("the stream ended")? {
            attach_response::Response::Sent(sent) => return Ok(sent.sequence),
            attach_response::Response::Ended(ended) => anyhow::bail!("the server ended the stream: {ended:?}"),
            _ => {}
        }
    }
}

fn text_of(item: &api::Item) -> Option<&str> {
    match &item.content {
        Some(Content::Message(message)) => Some(&message.text),
        _ => None,
    }
}

/// Returns the sequence number of each message text in a conversation. Asserts that all nodes agree
/// and that no text appears twice.
async fn transcript(cluster: &TestCluster, id: &str) -> anyhow::Result<BTreeMap<String, u64>> {
    let mut seen: Option<Vec<api::Item>> = None;
    for at in 0..cluster.nodes.len() {
        let customer = cluster.client(&[at])?.customer();
        let items = customer.transcript(id).await?.items;
        if let Some(seen) = &seen {
            assert_eq!(*seen, items, "{id} at {}", cluster.nodes[at].name);
        }
        seen = Some(items);
    }
    let mut texts = BTreeMap::new();
    for item in seen.iter().flatten() {
        if let Some(text) = text_of(item) {
            let twice = texts.insert(text.to_owned(), item.sequence);
            assert_eq!(twice, None, "{text} appears twice in {id}");
        }
    }
    Ok(texts)
}

/// Returns true if a leader that has lost its quorum may return this reason.
fn is_no_quorum(reason: ErrorReason) -> bool {
    matches!(
        reason,
        ErrorReason::QuorumLost | ErrorReason::NotLeader | ErrorReason::OutcomeUnknown
    )
}

/// Reads a stream that has lost its quorum to the end. Asserts that it reports an interruption
/// first, and never acknowledges or delivers the pending message.
async fn ends_without_a_word_too_many(stream: &mut Attached) -> anyhow::Result<()> {
    use attach_response::Response;
    let mut interrupted = false;
    loop {
        match stream
            .next()
            .await?
            .context("the stream closed without an end message")?
        {
            Response::Interrupted(_) => interrupted = true,
            Response::Refused(refused) => {
                let reason = refused.refusal.unwrap_or_default().reason();
                assert!(is_no_quorum(reason), "{reason:?}");
            }
            Response::Ended(ended) => {
                assert!(is_no_quorum(ended.reason()), "{ended:?}");
                assert!(interrupted, "the stream ended without first reporting an interruption");
                assert!(!ended.endpoints.is_empty() && ended.cursor > 0, "{ended:?}");
                return Ok(());
            }
            Response::Summary(_) | Response::Marker(_) => {}
            Response::Item(item) if text_of(&item) != Some("under-way") => {}
            wrong => panic!("unexpected response without a quorum: {wrong:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_acknowledges_nothing_while_followers_are_paused()
-> anyhow::Result<()> {
    let cluster = small_floor().await?;
    let leader = cluster.leader(PATIENCE).await?;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let client = cluster.client_at(leader)?;
    let id = people::open(&client, "patient", "Guten Tag").await?;
    let mut stream = attached(&cluster, leader, &id).await?;
    send(&stream, said(&id, "before")).await?;
    let before = next_ack(&mut stream).await?;

    for at in followers {
        cluster.freeze(at).await?;
    }
    send(&stream, said(&id, "under-way")).await?;
    ends_without_a_word_too_many(&mut stream).await?;
    // The client retries until its budget runs out and only ever gets a no-quorum error.
    let alone = cluster.client(&[leader])?;
    let refused = people::refusal(alone.customer().send(said(&id, "later")).await);
    assert!(is_no_quorum(refused.reason), "{refused:?}");
    for at in followers {
        cluster.thaw(at).await?;
    }

    let mut places = BTreeMap::from([("before".to_owned(), before)]);
    for text in ["under-way", "later"] {
        let first = client.customer().send(said(&id, text)).await?.sequence;
        let again = client.customer().send(said(&id, text)).await?.sequence;
        assert_eq!(first, again, "a retry of {text} must return the same sequence number");
        places.insert(text.to_owned(), first);
    }
    cluster.healthy(PATIENCE).await?;
    let mut read = transcript(&cluster, &id).await?;
    read.retain(|text, _| places.contains_key(text));
    assert_eq!(read, places);
    Ok(())
}

/// A customer's acknowledged message texts and their sequence numbers.
type Stored = BTreeMap<String, u64>;

/// Sends messages one at a time until `stop` is set, and publishes each acknowledgment to `acked`.
async fn write(
    mut conversation: Conversation,
    enough: watch::Receiver<bool>,
    told: Arc<watch::Sender<Stored>>,
) -> anyhow::Result<()> {
    let writer = conversation.writer();
    let writing = async {
        for number in 0.. {
            if *enough.borrow() {
                break;
            }
            let text = format!("message {number}");
            let sent = writer.send(&text).await;
            let sent = sent.map_err(|unsent| anyhow::anyhow!("{unsent:?}"))?;
            told.send_modify(|stored| {
                stored.insert(text, sent.sequence);
            });
        }
        Ok(())
    };
    let reading = async { while conversation.next().await.is_some() {} };
    tokio::select! {
        biased;
        wrote = writing => wrote,
        () = reading => anyhow::bail!("the conversation ended"),
    }
}

/// Customers that continuously send messages through a node that may be paused.
struct Writers {
    ids: Vec<String>,
    stored: Vec<Arc<watch::Sender<Stored>>>,
    enough: watch::Sender<bool>,
    tasks: JoinSet<anyhow::Result<()>>,
}

impl Writers {
    #[allow(
        clippy::disallowed_methods,
        reason = "these tasks simulate clients and are not part of a node"
    )]
    async fn begin(client: &Client) -> anyhow::Result<Self> {
        let mut writers = Self {
            ids: Vec::new(),
            stored: Vec::new(),
            enough: watch::Sender::new(false),
            tasks: JoinSet::new(),
        };
        for number in 0..CUSTOMERS {
            let id = people::open(client, &format!("writer-{number}"), "Guten Tag").await?;
            let told = Arc::new(watch::Sender::default());
            let conversation = client.customer().attach(&id, 0);
            let enough = writers.enough.subscribe();
            writers
                .tasks
                .spawn(write(conversation, enough, told.clone()));
            writers.ids.push(id);
            writers.stored.push(told);
        }
        Ok(writers)
    }

    /// Waits until every customer has `MIN_NEW_ACKS` more acknowledged messages.
    async fn go_on(&self) -> anyhow::Result<()> {
        let count = |told: &Arc<watch::Sender<Stored>>| told.borrow().len();
        let before: Vec<usize> = self.stored.iter().map(count).collect();
        until("new acknowledgments for every customer", || async {
            let now = self.stored.iter().map(count);
            now.zip(&before)
                .all(|(now, before)| now >= before + STORED_MIN)
        })
        .await
    }

    /// Stops the writers and returns each conversation's ID with its acknowledged messages.
    async fn end(mut self) -> anyhow::Result<Vec<(String, Stored)>> {
        self.enough.send_replace(true);
        while let Some(ended) = within("a writer task to finish", self.tasks.join_next()).await? {
            ended??;
        }
        let stored = self.stored.iter().map(|told| told.borrow().clone());
        Ok(self.ids.into_iter().zip(stored).collect())
    }
}

/// Reads a former leader's stream to the end. Fails if it acknowledges a message.
async fn nothing_is_stored(stream: &mut Attached) -> anyhow::Result<()> {
    use attach_response::Response;
    loop {
        let message = within("the end of the former leader's stream", stream.down.message()).await?;
        // A dropped connection also ends the stream.
        let Ok(Some(message)) = message else {
            return Ok(());
        };
        match message.response {
            Some(Response::Sent(sent)) => anyhow::bail!("the former leader acknowledged a message: {sent:?}"),
            Some(Response::Ended(ended)) => {
                assert!(is_no_quorum(ended.reason()), "{ended:?}");
                return Ok(());
            }
            Some(Response::Refused(refused)) => {
                let reason = refused.refusal.unwrap_or_default().reason();
                assert!(is_no_quorum(reason), "{reason:?}");
            }
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_leader_is_replaced_and_commits_nothing_after_resuming() -> anyhow::Result<()>
{
    let cluster = small_floor().await?;
    let old = cluster.leader(PATIENCE).await?;
    let client = cluster.client_at(old)?;
    let late_id = people::open(&client, "late", "Guten Tag").await?;
    let mut late = attached(&cluster, old, &late_id).await?;
    let writers = Writers::begin(&client).await?;
    writers.go_on().await?;

    cluster.freeze(old).await?;
    send(&late, said(&late_id, "too-late")).await?;
    writers.go_on().await?;
    cluster.thaw(old).await?;
    nothing_is_stored(&mut late).await?;
    writers.go_on().await?;
    cluster.healthy(PATIENCE).await?;
    let status = cluster.status(old).await?;
    let cell = status.groups.iter().find(|group| group.group != "control");
    let leader = cell.context("the status has no cell")?.leader.clone();
    assert_ne!(leader, cluster.nodes[old].name, "the former leader must have stepped down");

    for (id, stored) in writers.end().await? {
        let mut read = transcript(&cluster, &id).await?;
        read.retain(|text, _| text.starts_with("message "));
        assert_eq!(read, stored, "{id}: the stored messages must match the acknowledged ones");
        let numbers: Vec<u64> = (0..read.len())
            .filter_map(|number| read.get(&format!("message {number}")).copied())
            .collect();
        assert_eq!(numbers.len(), read.len(), "no message may be missing");
        assert!(numbers.is_sorted(), "{id}: messages must be in send order");
    }
    let read = transcript(&cluster, &late_id).await?;
    assert!(!read.contains_key("too-late"), "{read:?}");
    Ok(())
}
