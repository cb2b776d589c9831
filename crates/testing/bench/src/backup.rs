//! Backup benchmark: measures message latency with and without a running backup, and the time from
//! the start of a restore until the new node acknowledges a message.
//!
//! Messages are sent at a fixed rate, and each latency counts from when its message was due, so a
//! stall cannot hide itself by slowing the load. Periods with and without a backup alternate, so
//! other work on the machine affects both alike. All conversations are in one cell.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use cli_services::support::dialogue::Dialogue;
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use client::{Client, Options, api};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use platform::WallClock as _;
use platform::real::SystemClock;
use serde::Serialize;
use serde_json::Value;
use testkit::cluster::{LocalCluster, NodeLocation, START_TIMEOUT};
use tokio::time::{Instant, sleep, sleep_until};

use crate::archive::{self, ArchiveLoad, ClosedConversation};
use crate::args::BenchBackupArgs;
use crate::harness::setup::{self, BenchLimits};

/// Number of open conversations that receive the measured messages.
const WRITERS: usize = 200;
/// Maximum number of measured messages in flight.
const IN_FLIGHT_MAX: usize = 1_000;
/// Unmeasured time before each period without a backup, in which earlier work ends.
const SETTLE: Duration = Duration::from_secs(2);
/// Length of each period without a backup.
const USUAL_PERIOD: Duration = Duration::from_secs(8);

/// The latency of acknowledged messages in one kind of period.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LatencyStats {
    /// Number of messages that were due in these periods.
    pub messages: u64,
    /// Time from when a message was due until its acknowledgment.
    pub ack_ms: Percentiles,
}

/// The result of the backup benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BackupReport {
    /// Number of closed conversations in the cluster.
    pub conversations: u64,
    /// Mean duration of a full backup, in seconds.
    pub backup_s: f64,
    /// The data that the last backup stored, in MiB.
    pub backup_mib: f64,
    /// Latency while no backup was running.
    pub usual: LatencyStats,
    /// Latency while a backup was running.
    pub during_backup: LatencyStats,
    /// The p99 latency during a backup, divided by the usual one.
    pub p99_ratio: f64,
    /// Seconds from the start of `backup restore` until the new node acknowledged a message.
    pub restore_s: f64,
}

/// The measured periods, in milliseconds since the Unix epoch.
#[derive(Default)]
struct Periods {
    usual: Vec<Range<u64>>,
    backups: Vec<Range<u64>>,
    /// The bytes that the last backup stored.
    stored_bytes: u64,
}

/// When a message was due, in milliseconds since the Unix epoch, and its latency.
type Sample = (u64, Duration);

/// Runs the backup benchmark, using the turns of `dialogues` as message texts.
pub async fn run(
    binary: &Path,
    args: &BenchBackupArgs,
    dialogues: &[Arc<Dialogue>],
) -> anyhow::Result<BackupReport> {
    let dir = setup::data_dir(args.data.as_deref())?;
    let backups = std::path::absolute(dir.path().join("backups"))?;
    std::fs::create_dir_all(&backups)?;
    setup::with_cluster(binary, dir.path(), async |cluster| {
        measure(binary, &backups, args, dialogues, cluster).await
    })
    .await
}

async fn measure(
    binary: &Path,
    backups: &Path,
    args: &BenchBackupArgs,
    dialogues: &[Arc<Dialogue>],
    cluster: &mut LocalCluster,
) -> anyhow::Result<BackupReport> {
    let account = setup::apply_limits(cluster, BenchLimits::Lifted).await?;
    let leader = cluster.leader(START_TIMEOUT).await?;
    let to = backups.to_string_lossy();
    let configure = ["configure", "--to", &to, "--every", "off"];
    backup_command(binary, cluster, &configure).await?;
    let (load, count) = (ArchiveLoad::new(account.clone(), dialogues), args.conversations.into());
    let (closed, _) = archive::run_conversations(&load, cluster, leader, count, None).await?;
    if args.archived {
        archive::wait_until_archived(cluster, count).await?;
    }

    let client = connect(cluster, leader)?;
    let writers = try_join_all((0..WRITERS).map(|number| open(&client, &account, number))).await?;
    let mut samples = Vec::new();
    let periods = tokio::select! {
        biased;
        periods = alternate(binary, cluster, args.backups) => periods?,
        sent = send_steadily(&client, &writers, args.per_second, &mut samples) => {
            sent.map(|()| Periods::default())?
        }
    };
    let usual = latency_in(&periods.usual, &samples)?;
    let during_backup = latency_in(&periods.backups, &samples)?;

    eprintln!("destroying the cluster and restoring the last backup");
    cluster.destroy().await?;
    let began = Instant::now();
    cluster.restore(backups).await?;
    let client = connect(cluster, 0)?;
    send(&client, &writers[0]).await?;
    let restore_s = began.elapsed().as_secs_f64();
    check_restored(&client, &closed).await?;

    let backup_ms: u64 = periods.backups.iter().map(|it| it.end - it.start).sum();
    Ok(BackupReport {
        conversations: count,
        backup_s: backup_ms as f64 / 1e3 / f64::from(args.backups),
        backup_mib: periods.stored_bytes as f64 / f64::from(1 << 20),
        p99_ratio: during_backup.ack_ms.p99 / usual.ack_ms.p99,
        usual,
        during_backup,
        restore_s,
    })
}

fn connect(cluster: &LocalCluster, at: usize) -> anyhow::Result<Client> {
    let client = Client::connect([cluster.nodes[at].api.clone()], Options::default())?;
    Ok(client.with_token(&cluster.token)?)
}

/// Opens a conversation that stays open without a stream, and returns its ID.
async fn open(client: &Client, account: &str, number: usize) -> anyhow::Result<String> {
    let request = api::OpenRequest {
        account: account.to_owned(),
        customer: format!("writer-{number}"),
        synthetic: true,
        asynchronous: true,
        ..Default::default()
    };
    Ok(client.call(request).await?.conversation_id)
}

async fn send(client: &Client, conversation_id: &str) -> anyhow::Result<()> {
    let request = api::SendRequest {
        conversation_id: conversation_id.to_owned(),
        text: "Could you tell me when my order will arrive?".to_owned(),
        ..Default::default()
    };
    Ok(client.call(request).await.map(drop)?)
}

/// Sends `per_second` messages to the conversations in turn, until one fails.
async fn send_steadily(
    client: &Client,
    conversations: &[String],
    per_second: u32,
    samples: &mut Vec<Sample>,
) -> anyhow::Result<()> {
    let (began, began_wall_ms) = (Instant::now(), SystemClock.now_ms());
    let schedule = (0..u32::MAX).zip(conversations.iter().cycle());
    let due = stream::iter(schedule).then(async |(number, id)| {
        let offset = Duration::from_secs(number.into()) / per_second;
        sleep_until(began + offset).await;
        (offset, id)
    });
    let sent = due.map(async |(offset, id)| {
        send(client, id).await?;
        let due_wall_ms = began_wall_ms + u64::try_from(offset.as_millis())?;
        anyhow::Ok((due_wall_ms, (began + offset).elapsed()))
    });
    let mut sent = std::pin::pin!(sent.buffer_unordered(IN_FLIGHT_MAX));
    while let Some(sample) = sent.try_next().await? {
        samples.push(sample);
    }
    Ok(())
}

/// Alternates between periods without a backup and full backups.
async fn alternate(binary: &Path, cluster: &LocalCluster, backups: u32) -> anyhow::Result<Periods> {
    let number = |field: &Value| {
        let parsed = field.as_str().and_then(|text| text.parse::<u64>().ok());
        parsed.with_context(|| format!("expected a number in the backup, found {field}"))
    };
    let mut periods = Periods::default();
    sleep(SETTLE).await;
    for round in 1..=backups {
        let began_wall_ms = SystemClock.now_ms();
        sleep(USUAL_PERIOD).await;
        periods.usual.push(began_wall_ms..SystemClock.now_ms());
        eprintln!("creating backup {round} of {backups}");
        let backup = backup_command(binary, cluster, &["create", "--full"]).await?;
        let ran = number(&backup["startedWallMs"])?..number(&backup["finishedWallMs"])?;
        periods.backups.push(ran);
        let parts = backup["parts"].as_array().into_iter().flatten();
        let sizes = parts.map(|part| number(&part["uploadedBytes"]));
        periods.stored_bytes = sizes.sum::<anyhow::Result<u64>>()?;
        sleep(SETTLE).await;
    }
    Ok(periods)
}

/// Runs a subcommand of `antiphon backup` and returns its JSON output.
async fn backup_command(
    binary: &Path,
    cluster: &LocalCluster,
    args: &[&str],
) -> anyhow::Result<Value> {
    let mut command = NodeLocation::default().run(binary);
    command.arg("backup").args(args).kill_on_drop(true);
    command.args(["--addr", &cluster.urls(), "--output", "json"]);
    let output = command.env("ANTIPHON_TOKEN", &cluster.token).output().await?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`antiphon backup {}` failed: {stderr}", args[0]);
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn latency_in(periods: &[Range<u64>], samples: &[Sample]) -> anyhow::Result<LatencyStats> {
    let mut histogram = LatencyHistogram::default();
    for (due_wall_ms, latency) in samples {
        if periods.iter().any(|period| period.contains(due_wall_ms)) {
            histogram.record(*latency);
        }
    }
    ensure!(histogram.count() > 0, "no message was measured; raise --per-second");
    Ok(LatencyStats { messages: histogram.count(), ack_ms: histogram.percentiles() })
}

/// Checks that the restored node has all messages of the sampled conversations.
async fn check_restored(client: &Client, sampled: &[ClosedConversation]) -> anyhow::Result<()> {
    for (_, id) in sampled {
        let items = client.customer().transcript(id).await?.items;
        let messages = items.iter().filter(|item| archive::is_message(item)).count();
        ensure!(
            messages == archive::MESSAGES,
            "the restored conversation {id} has {messages} messages"
        );
    }
    Ok(())
}
