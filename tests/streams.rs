//! Tests clients that send garbage, keep thousands of idle streams, or never read.
//!
//! The node must bound the resources that such clients use and keep serving everyone else. `replay`
//! and `drain` cover stream resumption.

use anyhow::Context as _;
use client::api::{self, ErrorReason, attach_request, attach_response};
use client::{AgentDesk, Client};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::cluster::Setup;
use crate::support::raw::{self, Attached, Desk, begin};
use crate::support::{PATIENCE, TestCluster, data, people, within};

const IDLE_STREAMS: usize = 10_000;
const STREAMS_PER_CONNECTION: usize = 100;
/// Number of conversations that the idle streams are spread over. Each allows up to 64 streams.
const IDLE_CONVERSATIONS: usize = 200;
/// Memory budget for 10,000 streams at 24 KiB each across all nodes, including connection buffers.
/// This is twice the target, because tests use an unoptimized build.
const IDLE_MIB_MAX: u64 = 10_000 * 24 / 1_024;
/// Number of rounds of messages. An agent session buffers 1,024 events on the leader and 256 on
/// another node's edge. Two rounds of 3,600 messages overflow both, plus the connection's buffers.
const UNREAD_ROUNDS: usize = 2;
/// Messages per round, split across two conversations. Each conversation allows up to 2,000.
const UNREAD_MESSAGES: usize = 3_600;
/// Number of concurrent sends. A conversation allows 32 proposals in flight.
const UNREAD_AT_ONCE: usize = 32;

async fn small_floor() -> anyhow::Result<TestCluster> {
    let setup = Setup {
        floor: Some(data("floor.toml")),
        ..Default::default()
    };
    TestCluster::start_with(setup).await
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_is_refused_and_node_keeps_serving() -> anyhow::Result<()> {
    let cluster = small_floor().await?;
    let client = cluster.client_at(0)?;
    let id = people::open(&client, "garbage", "Hallo").await?;
    let address = cluster.nodes[0].api.clone();

    let first = attach_request::Request::Send(people::message(&id, "zu früh"));
    let opened = Attached::open(raw::connect(&address).await?, first).await;
    let status = match opened {
        Err(status) => status,
        Ok(mut attached) => match within("the refusal", attached.down.message()).await? {
            Err(status) => status,
            Ok(answer) => panic!("a stream without a begin message got a response: {answer:?}"),
        },
    };
    let refused = client::CallError::from_status(&status);
    assert_eq!(refused.reason, ErrorReason::StreamProtocol, "{status:?}");

    let channel = raw::connect(&address).await?;
    let mut twice = Attached::observe(channel, &id).await?;
    let request = Some(begin(&id, 0, true));
    twice.up.send(api::AttachRequest { request }).await?;
    assert_eq!(
        refused_or_ended(&mut twice).await?,
        ErrorReason::StreamProtocol
    );

    for bytes in [
        &[0xff_u8; 4_096][..],
        b"GET / HTTP/1.0\r\n\r\n",
        &PREFACE_AND_GARBAGE,
    ] {
        bytes_are_answered_or_cut_off(&address, bytes).await?;
    }
    let sent = client
        .customer()
        .send(people::message(&id, "alles gut"))
        .await?;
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

#[allow(
    clippy::disallowed_types,
    reason = "the test needs a raw socket to send invalid data"
)]
async fn bytes_are_answered_or_cut_off(address: &str, bytes: &[u8]) -> anyhow::Result<()> {
    let mut connection = tokio::net::TcpStream::connect(address).await?;
    // The node may close the connection during the write, which is acceptable.
    connection.write_all(bytes).await.ok();
    connection.shutdown().await.ok();
    let mut answer = Vec::new();
    let mut answers = connection.take(1 << 20);
    let read = answers.read_to_end(&mut answer);
    within("the node to close a connection that sent garbage", read)
        .await?
        .ok();
    Ok(())
}

async fn refused_or_ended(attached: &mut Attached) -> anyhow::Result<ErrorReason> {
    loop {
        let message = within("a stream message", attached.down.message()).await?;
        let response = match message {
            Err(status) => return Ok(client::CallError::from_status(&status).reason),
            Ok(None) => anyhow::bail!("the stream closed without an end message"),
            Ok(Some(message)) => message.response,
        };
        match response {
            Some(attach_response::Response::Ended(ended)) => return Ok(ended.reason()),
            Some(attach_response::Response::Refused(refused)) => {
                return Ok(refused.refusal.unwrap_or_default().reason());
            }
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_idle_streams_fit_memory_budget() -> anyhow::Result<()> {
    let cluster = small_floor().await?;
    let client = cluster.client_at(0)?;
    let mut ids = Vec::new();
    for number in 0..IDLE_CONVERSATIONS {
        ids.push(people::open(&client, &format!("idle-{number}"), "Hallo").await?);
    }
    let before = resident_mib(&cluster)?;
    let mut held = Vec::new();
    for connection in 0..IDLE_STREAMS / STREAMS_PER_CONNECTION {
        let channel = raw::connect(&cluster.nodes[0].api).await?;
        let first = connection * STREAMS_PER_CONNECTION % ids.len();
        let here = &ids[first..first + STREAMS_PER_CONNECTION];
        let opening = here.iter().map(|id| Attached::observe(channel.clone(), id));
        let opening = futures::stream::iter(opening).buffered(STREAMS_PER_CONNECTION);
        held.extend(opening.try_collect::<Vec<Attached>>().await?);
    }
    assert_eq!(held.len(), IDLE_STREAMS);
    let grown = resident_mib(&cluster)?.saturating_sub(before);
    assert!(
        grown <= IDLE_MIB_MAX,
        "{IDLE_STREAMS} idle streams cost {grown} MiB"
    );

    let sent = client
        .customer()
        .send(people::message(&ids[0], "noch da?"))
        .await?;
    assert!(sent.sequence > 0);
    let heard = loop {
        match held[0].next().await? {
            Some(attach_response::Response::Item(item)) if item.sequence == sent.sequence => {
                break item.sequence;
            }
            Some(_) => {}
            None => anyhow::bail!("an idle stream closed unexpectedly"),
        }
    };
    assert_eq!(heard, sent.sequence);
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
    let cluster = small_floor().await?;
    let client = cluster.client_at(1)?;
    let (mut desk, _) = people::seat(&client, "ana").await?;
    // Open one unread session on the leader and one on a follower.
    let leader = cluster.leader(PATIENCE).await?;
    let mut deaf = Vec::new();
    for at in [leader, (leader + 1) % 3] {
        let channel = raw::connect(&cluster.nodes[at].api).await?;
        deaf.push(Desk::open(channel, "ana", &format!("deaf-{at}")).await?);
    }
    for round in 0..UNREAD_ROUNDS {
        let mut held = Vec::new();
        for customer in ["one", "two"] {
            let customer = format!("{customer} of round {round}");
            held.push(people::taken(&client, &mut desk, &customer).await?);
        }
        let talk = messages(&client, &held);
        tokio::select! {
            biased;
            talked = talk => talked?,
            ended = read_on(&mut desk) => ended?,
        }
        for (id, epoch) in &held {
            desk.close(id, *epoch, "done").await?;
            desk.finish_wrap_up(id, *epoch).await?;
        }
    }
    for desk in &mut deaf {
        let ended = desk.ended().await?;
        assert_eq!(ended.reason(), ErrorReason::SlowConsumer);
    }
    Ok(())
}

/// Sends `UNREAD_MESSAGES` customer messages, spread evenly across the given conversations.
async fn messages(client: &Client, held: &[(String, u64)]) -> anyhow::Result<()> {
    let sending = (0..UNREAD_MESSAGES).map(|number| {
        let (id, _) = &held[number % held.len()];
        let message = people::message(id, "Es regnet noch immer, und der Zug kommt nicht.");
        async move { client.customer().send(message).await }
    });
    let mut sending = futures::stream::iter(sending).buffer_unordered(UNREAD_AT_ONCE);
    while let Some(sent) = sending.next().await {
        assert!(sent?.sequence > 0);
    }
    Ok(())
}

async fn read_on(desk: &mut AgentDesk) -> anyhow::Result<()> {
    loop {
        people::event(desk).await?;
    }
}
