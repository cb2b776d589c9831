//! Tests clients that send garbage, keep thousands of idle streams, or never read.
//!
//! The node must bound the resources that such clients use and keep serving everyone else. `replay`
//! and `drain` cover stream resumption.

use anyhow::Context as _;
use client::api::{self, ErrorReason, stream_conversation_request, stream_conversation_response};
use client::{AgentSession, Client};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::raw::{self, RawAgentSession, RawConversationStream, begin};
use crate::support::{TIMEOUT, TestCluster, people, with_timeout};

const IDLE_STREAMS: usize = 10_000;
const STREAMS_PER_CONNECTION: usize = 100;
/// Number of conversations that the idle streams are spread over. Each allows up to 64 streams.
const IDLE_CONVERSATIONS: usize = 200;
/// Number of those conversations that are opened concurrently.
const OPEN_CONCURRENCY: usize = 8;
/// Memory budget for 10,000 streams at 24 KiB each across all nodes, including connection buffers.
/// This is twice the target, because tests use an unoptimized build.
const MAX_IDLE_MIB: u64 = 10_000 * 24 / 1_024;
/// Number of rounds of messages sent to an agent who never reads their stream. An agent session
/// buffers 1,024 events on the leader and 256 on another node's edge. Two rounds of 3,600 messages
/// overflow both, plus the connection's buffers.
const UNREAD_ROUNDS: usize = 2;
/// Messages per round, split across two conversations.
const UNREAD_MESSAGES: usize = 3_600;
/// Number of concurrent sends. A conversation allows 32 proposals in flight.
const SEND_CONCURRENCY: usize = 32;

pub async fn garbage_is_refused_and_node_keeps_serving(
    cluster: &TestCluster,
) -> anyhow::Result<()> {
    let client = cluster.client_at(0)?;
    let id = people::open(&client, "garbage", "Hallo").await?;
    let address = cluster.nodes[0].api.clone();

    let first = stream_conversation_request::Request::Send(people::message(&id, "zu früh"));
    let opened = RawConversationStream::open(raw::connect(&address).await?, first).await;
    let status = match opened {
        Err(status) => status,
        Ok(mut attached) => {
            match with_timeout("the refusal", attached.responses.message()).await? {
                Err(status) => status,
                Ok(answer) => panic!("a stream without a begin message got a response: {answer:?}"),
            }
        }
    };
    let refused = client::CallError::from_status(&status);
    assert_eq!(refused.reason, ErrorReason::StreamProtocol, "{status:?}");

    let channel = raw::connect(&address).await?;
    let mut twice = RawConversationStream::observe(channel, &id).await?;
    let request = Some(begin(&id, 0, true));
    twice.requests.send(api::StreamConversationRequest { request }).await?;
    assert_eq!(refused_or_ended(&mut twice).await?, ErrorReason::StreamProtocol);

    for bytes in [&[0xff_u8; 4_096][..], b"GET / HTTP/1.0\r\n\r\n", &PREFACE_AND_GARBAGE] {
        send_raw_bytes(&address, bytes).await?;
    }
    let sent = client.customer().send(people::message(&id, "alles gut")).await?;
    assert!(sent.sequence > 0);
    Ok(())
}

/// The HTTP/2 connection preface followed by invalid bytes.
const PREFACE_AND_GARBAGE: [u8; 64] = {
    let mut bytes = [0xee; 64];
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let mut at = 0;
    while at < preface.len() {
        bytes[at] = preface[at];
        at += 1;
    }
    bytes
};

#[allow(clippy::disallowed_types, reason = "the test needs a raw socket to send invalid data")]
async fn send_raw_bytes(address: &str, bytes: &[u8]) -> anyhow::Result<()> {
    let mut connection = tokio::net::TcpStream::connect(address).await?;
    // The node may close the connection during the write, which is acceptable.
    connection.write_all(bytes).await.ok();
    connection.shutdown().await.ok();
    let mut answer = Vec::new();
    let mut answers = connection.take(1 << 20);
    let read = answers.read_to_end(&mut answer);
    with_timeout("the node to close a connection that sent garbage", read).await?.ok();
    Ok(())
}

async fn refused_or_ended(attached: &mut RawConversationStream) -> anyhow::Result<ErrorReason> {
    loop {
        let message = with_timeout("a stream message", attached.responses.message()).await?;
        let response = match message {
            Err(status) => return Ok(client::CallError::from_status(&status).reason),
            Ok(None) => anyhow::bail!("the stream closed without an end message"),
            Ok(Some(message)) => message.response,
        };
        match response {
            Some(stream_conversation_response::Response::Ended(ended)) => return Ok(ended.reason()),
            Some(stream_conversation_response::Response::Refused(refused)) => {
                return Ok(refused.refusal.unwrap_or_default().reason());
            }
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_idle_streams_fit_memory_budget() -> anyhow::Result<()> {
    let cluster = TestCluster::start_small().await?;
    let client = cluster.client_at(0)?;
    let customers = Vec::from_iter((0..IDLE_CONVERSATIONS).map(|number| format!("idle-{number}")));
    let opens = customers.iter().map(|customer| people::open(&client, customer, "Hallo"));
    let ids: Vec<String> =
        futures::stream::iter(opens).buffered(OPEN_CONCURRENCY).try_collect().await?;
    let before = resident_mib(&cluster)?;
    let mut held = Vec::new();
    for connection in 0..IDLE_STREAMS / STREAMS_PER_CONNECTION {
        let channel = raw::connect_with_window(&cluster.nodes[0].api, 1 << 20).await?;
        let first = connection * STREAMS_PER_CONNECTION % ids.len();
        let here = &ids[first..first + STREAMS_PER_CONNECTION];
        let opening = here.iter().map(|id| RawConversationStream::observe(channel.clone(), id));
        let opening = futures::stream::iter(opening).buffered(STREAMS_PER_CONNECTION);
        held.extend(opening.try_collect::<Vec<RawConversationStream>>().await?);
    }
    assert_eq!(held.len(), IDLE_STREAMS);
    let grown = resident_mib(&cluster)?.saturating_sub(before);
    assert!(grown <= MAX_IDLE_MIB, "{IDLE_STREAMS} idle streams cost {grown} MiB");

    let sent = client.customer().send(people::message(&ids[0], "noch da?")).await?;
    assert!(sent.sequence > 0);
    let received = loop {
        match held[0].next().await? {
            Some(stream_conversation_response::Response::Item(item))
                if item.sequence == sent.sequence =>
            {
                break item.sequence;
            }
            Some(_) => {}
            None => anyhow::bail!("an idle stream closed unexpectedly"),
        }
    };
    assert_eq!(received, sent.sequence);
    Ok(())
}

/// Returns the total resident set size of all nodes, in MiB.
fn resident_mib(cluster: &TestCluster) -> anyhow::Result<u64> {
    let mut kib = 0;
    for at in 0..cluster.nodes.len() {
        let pid = cluster.pid(at).context("the node is not running")?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let line = line.context("the process status has no VmRSS line")?;
        kib += line.trim().trim_end_matches(" kB").parse::<u64>()?;
    }
    Ok(kib / 1_024)
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_consumer_is_disconnected_and_others_are_served() -> anyhow::Result<()> {
    let cluster = TestCluster::start_small().await?;
    let client = cluster.client_at(1)?;
    let (mut session, _) = people::sign_in(&client, "ana").await?;
    // Open one unread session on the leader and one on a follower.
    let leader = cluster.leader(TIMEOUT).await?;
    let mut unread_sessions = Vec::new();
    for at in [leader, (leader + 1) % 3] {
        let channel = raw::connect(&cluster.nodes[at].api).await?;
        unread_sessions.push(RawAgentSession::open(channel, "ana", &format!("deaf-{at}")).await?);
    }
    for round in 0..UNREAD_ROUNDS {
        let mut held = Vec::new();
        for customer in ["one", "two"] {
            let customer = format!("{customer} of round {round}");
            held.push(people::open_and_accept(&client, &mut session, &customer).await?);
        }
        let sending = send_messages(&client, &held);
        tokio::select! {
            biased;
            result = sending => result?,
            ended = drain_events(&mut session) => ended?,
        }
        for (id, epoch) in &held {
            session.reply(id, *epoch, "Er kommt gleich.").await?;
            // If the agent closed it this soon, the ticket would open another conversation.
            let close = api::CloseRequest { conversation_id: id.clone(), ..Default::default() };
            client.customer().close(close).await?;
            session.finish_wrap_up(id, *epoch).await?;
        }
    }
    for session in &mut unread_sessions {
        let ended = session.ended().await?;
        assert_eq!(ended.reason(), ErrorReason::SlowConsumer);
    }
    Ok(())
}

/// Sends `UNREAD_MESSAGES` customer messages, spread evenly across the given conversations.
async fn send_messages(client: &Client, held: &[(String, u64)]) -> anyhow::Result<()> {
    let sending = (0..UNREAD_MESSAGES).map(|number| {
        let (id, _) = &held[number % held.len()];
        let message = people::message(id, "Es regnet noch immer, und der Zug kommt nicht.");
        async move { client.customer().send(message).await }
    });
    let mut sending = futures::stream::iter(sending).buffer_unordered(SEND_CONCURRENCY);
    while let Some(sent) = sending.next().await {
        assert!(sent?.sequence > 0);
    }
    Ok(())
}

async fn drain_events(session: &mut AgentSession) -> anyhow::Result<()> {
    loop {
        people::event(session).await?;
    }
}
