//! Overload benchmark: offers the leader twice the message rate that it can acknowledge, and
//! measures what it does with the excess.
//!
//! A closed loop finds the peak rate. An open loop then sends at twice that rate without waiting
//! for acknowledgments, while separate connections try to open new conversations. Neither phase has
//! observer streams, so their rates are comparable.
//!
//! A message is held back only after the HTTP/2 buffers of its stream have filled. Until then, the
//! excess shows as latency, which therefore includes acknowledgments that arrive after the load.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, bail};
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use client::api::{self, stream_conversation_request, stream_conversation_response};
use platform::Executor;
use serde::Serialize;
use testkit::bearer::AuthChannel;
use testkit::cluster::{LocalCluster, START_TIMEOUT};
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep, sleep_until};
use tonic::{Code, Streaming};

use crate::args::BenchOverloadArgs;
use crate::format_latency;
use crate::harness::closed_loop::TEXT_BYTES;
use crate::harness::load::{self, ConversationStub, OpenedConversation};
use crate::harness::setup::{self, BenchLimits};
use crate::harness::usage;
use crate::messages::WARM_UP;

/// Number of messages in flight while the peak rate is measured.
const PEAK_IN_FLIGHT: usize = 1_024;
/// The offered rate as a multiple of the peak rate.
const OVERLOAD_FACTOR: f64 = 2.0;
/// Interval between two batches of the open loop.
const SEND_INTERVAL: Duration = Duration::from_millis(5);
/// Interval between two attempts to open a conversation.
const OPEN_INTERVAL: Duration = Duration::from_millis(20);
/// Number of connections for those attempts. Each allows 256 calls, and a call takes at most 10 s.
const OPEN_CONNECTIONS: usize = 4;
/// How long to wait after the load for the remaining responses and for a successful open.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// What became of the messages and the opens of the overload.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Outcomes {
    /// Messages offered, including those held back.
    pub offered: u64,
    /// Messages dropped because their stream's request channel was full or closed.
    pub held_back: u64,
    /// Messages acknowledged, during the load or after it.
    pub acked: u64,
    /// Messages that the server refused.
    pub refused: u64,
    /// Streams that ended or failed.
    pub streams_ended: u64,
    /// Opens started during the load.
    pub opens_attempted: u64,
    /// Those that were refused with `RESOURCE_EXHAUSTED` or `UNAVAILABLE`.
    pub opens_refused: u64,
    /// Those that failed in another way, such as a timeout.
    pub opens_failed: u64,
    /// Seconds from the start of the load to the first refusal of an open, if there was one.
    pub first_open_refused_s: Option<f64>,
    /// Seconds from the end of the load until a later open succeeded, if one did.
    pub open_again_s: Option<f64>,
}

impl Outcomes {
    /// Returns the number of messages that were sent and have no response.
    fn unanswered(&self) -> u64 {
        (self.offered - self.held_back).saturating_sub(self.acked + self.refused)
    }
}

/// The result of the overload benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct OverloadReport {
    /// Number of conversations, each with one stream.
    pub conversations: u32,
    /// Length of each phase in seconds.
    pub seconds: u32,
    /// Acknowledged messages per second in the closed loop.
    pub peak_per_s: f64,
    /// Offered messages per second in the open loop.
    pub offered_per_s: f64,
    /// Acknowledged messages per second in the open loop.
    pub acked_per_s: f64,
    /// `acked_per_s` divided by `peak_per_s`.
    pub acked_ratio: f64,
    /// Latency from send to acknowledgment in the open loop.
    pub ack_ms: Percentiles,
    /// The counts of messages and opens.
    #[serde(flatten)]
    pub outcomes: Outcomes,
    /// Each node's resident set size before the overload, in MiB.
    pub rss_before_mib: Vec<f64>,
    /// Each node's resident set size halfway through the overload, in MiB.
    pub rss_half_mib: Vec<f64>,
    /// Each node's resident set size at the end of the overload, in MiB.
    pub rss_end_mib: Vec<f64>,
    /// Whether the cell had another leader afterwards.
    pub leader_changed: bool,
    /// Whether the cell had another Raft term afterwards.
    pub term_changed: bool,
}

#[derive(Default)]
struct Recorded {
    outcomes: Outcomes,
    acked_during_load: u64,
    ack: LatencyHistogram,
}

/// The schedule and the results of the open loop, which its tasks share.
struct OpenLoop {
    began: Instant,
    ends: Instant,
    recorded: Mutex<Recorded>,
}

/// Runs the overload benchmark.
pub async fn run(
    binary: &Path,
    args: &BenchOverloadArgs,
    executor: &Executor,
) -> anyhow::Result<OverloadReport> {
    let dir = setup::data_dir(args.data.as_deref())?;
    setup::with_cluster(binary, dir.path(), async |cluster| measure(args, executor, cluster).await)
        .await
}

async fn measure(
    args: &BenchOverloadArgs,
    executor: &Executor,
    cluster: &LocalCluster,
) -> anyhow::Result<OverloadReport> {
    let account = setup::apply_limits(cluster, BenchLimits::LiftedWithoutTimers).await?;
    let (leader, term) = leader_and_term(cluster).await?;
    let address = &cluster.nodes[leader].api;
    let token = &cluster.token;
    let count = usize::try_from(args.conversations)?;
    let length = Duration::from_secs(args.seconds.into());
    eprintln!("opening {count} conversations");
    let mut opened = load::open(address, token, &account, 0, count).await?;
    let peak_per_s = measure_peak(executor, address, token, &mut opened, length).await?;
    eprintln!("peak: {peak_per_s:.0} acknowledged messages/s");

    let streams = load::attach(address, token, opened, false).await?;
    let channels = load::connect(address, token, OPEN_CONNECTIONS).await?;
    let rss_before_mib = usage::rss_mib_by_node(cluster);
    let open_loop = Arc::new(OpenLoop::starting_now(length));
    let (mut senders, mut readers) = (Vec::new(), Vec::new());
    for stream in streams {
        let reading = open_loop.clone().read(stream.responses);
        readers.push(executor.spawn("writer", reading).abort_on_drop());
        senders.push(stream.requests);
    }
    let rss_at = async |at: Instant| {
        sleep_until(at).await;
        usage::rss_mib_by_node(cluster)
    };
    let ((), (), rss_half_mib, rss_end_mib) = futures::join!(
        open_loop.offer(&senders, peak_per_s * OVERLOAD_FACTOR),
        open_loop.open_until_recovered(executor, &channels, &account, count),
        rss_at(open_loop.began + length / 2),
        rss_at(open_loop.ends),
    );
    let recorded = std::mem::take(&mut *open_loop.recorded());
    drop((senders, readers));
    let acked_per_s = (recorded.acked_during_load as f64 / length.as_secs_f64()).round();
    eprintln!("overload: {acked_per_s:.0} acknowledged messages/s");
    let (leader_after, term_after) = leader_and_term(cluster).await?;
    Ok(OverloadReport {
        conversations: args.conversations,
        seconds: args.seconds,
        peak_per_s,
        offered_per_s: (recorded.outcomes.offered as f64 / length.as_secs_f64()).round(),
        acked_per_s,
        acked_ratio: acked_per_s / peak_per_s,
        ack_ms: recorded.ack.percentiles(),
        outcomes: recorded.outcomes,
        rss_before_mib,
        rss_half_mib,
        rss_end_mib,
        leader_changed: leader_after != leader,
        term_changed: term_after != term,
    })
}

/// Returns the index of the first cell's leader, and the cell's Raft term.
async fn leader_and_term(cluster: &LocalCluster) -> anyhow::Result<(usize, u64)> {
    let leader = cluster.leader(START_TIMEOUT).await?;
    let status = cluster.status(leader).await?;
    let cell = status.groups.iter().find(|group| group.group != "control");
    Ok((leader, cell.context("the status lists no cell")?.term))
}

/// Returns the closed loop's acknowledged messages per second, and advances the cursors.
async fn measure_peak(
    executor: &Executor,
    address: &str,
    token: &str,
    opened: &mut [OpenedConversation],
    length: Duration,
) -> anyhow::Result<f64> {
    let streams = load::attach(address, token, opened.to_vec(), false).await?;
    let (closed_loop, _readers) = load::spawn_writers(executor, streams, &vec![0; opened.len()], 1);
    closed_loop.start(PEAK_IN_FLIGHT);
    sleep(WARM_UP).await;
    let began = Instant::now();
    closed_loop.measure(true);
    sleep(length).await;
    let per_s = closed_loop.measure(false).ack.count() as f64 / began.elapsed().as_secs_f64();
    if let Some(error) = closed_loop.error() {
        bail!("the load failed: {error}");
    }
    closed_loop.drain().await?;
    for (opened, cursor) in opened.iter_mut().zip(closed_loop.cursors()) {
        opened.cursor = cursor;
    }
    Ok(per_s.round())
}

impl OpenLoop {
    fn starting_now(length: Duration) -> Self {
        let began = Instant::now();
        Self { began, ends: began + length, recorded: Mutex::default() }
    }

    fn recorded(&self) -> MutexGuard<'_, Recorded> {
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends `per_s` messages per second in round-robin order. A late batch is larger, so a busy
    /// generator does not lower the rate.
    async fn offer(&self, senders: &[mpsc::Sender<api::StreamConversationRequest>], per_s: f64) {
        let text = "x".repeat(TEXT_BYTES);
        let mut senders = senders.iter().cycle();
        while Instant::now() < self.ends {
            sleep(SEND_INTERVAL).await;
            let elapsed = Instant::now().min(self.ends) - self.began;
            let due = (per_s * elapsed.as_secs_f64()) as u64;
            let mut recorded = self.recorded();
            let outcomes = &mut recorded.outcomes;
            for (number, sender) in (outcomes.offered..due).zip(&mut senders) {
                outcomes.offered += 1;
                let Ok(permit) = sender.try_reserve() else {
                    outcomes.held_back += 1;
                    continue;
                };
                let send = api::SendRequest {
                    request_id: request_id(number, elapsed),
                    text: text.clone(),
                    ..Default::default()
                };
                let request = Some(stream_conversation_request::Request::Send(send));
                permit.send(api::StreamConversationRequest { request });
            }
        }
    }

    async fn read(self: Arc<Self>, mut responses: Streaming<api::StreamConversationResponse>) {
        use stream_conversation_response::Response;
        let reason = loop {
            let message = match responses.message().await {
                Ok(Some(message)) => message,
                Ok(None) => break "the server closed it".to_owned(),
                Err(status) => break format!("{status:?}"),
            };
            match message.response {
                Some(Response::Ended(ended)) => {
                    break client::reason_name(ended.reason()).to_owned();
                }
                Some(Response::Sent(sent)) => self.on_ack(&sent.request_id),
                Some(Response::Refused(_)) => self.recorded().outcomes.refused += 1,
                _ => {}
            }
        };
        let ended = &mut self.recorded().outcomes.streams_ended;
        *ended += 1;
        if *ended == 1 {
            eprintln!("a stream ended after {:.1?}: {reason}", self.began.elapsed());
        }
    }

    fn on_ack(&self, request_id: &str) {
        let now = Instant::now();
        let mut recorded = self.recorded();
        recorded.outcomes.acked += 1;
        recorded.acked_during_load += u64::from(now < self.ends);
        if let Some(sent) = sent_after(request_id) {
            recorded.ack.record(now - (self.began + sent));
        }
    }

    /// Opens conversations for customers numbered from `first`, until the cluster has recovered
    /// from the load or `RECOVERY_TIMEOUT` has passed.
    async fn open_until_recovered(
        self: &Arc<Self>,
        executor: &Executor,
        channels: &[AuthChannel],
        account: &str,
        first: usize,
    ) {
        let (mut ticks, mut calls) = (interval(OPEN_INTERVAL), Vec::new());
        while Instant::now() < self.ends + RECOVERY_TIMEOUT {
            ticks.tick().await;
            let outcomes = self.recorded().outcomes.clone();
            if outcomes.open_again_s.is_none() {
                let stub = ConversationStub::new(channels[calls.len() % channels.len()].clone());
                let request = load::open_request(account, first + calls.len());
                let opening = self.clone().open(stub, request);
                calls.push(executor.spawn("open", opening).abort_on_drop());
            } else if outcomes.unanswered() == 0 {
                break;
            }
        }
    }

    async fn open(self: Arc<Self>, mut stub: ConversationStub, request: api::OpenRequest) {
        let is_during_load = Instant::now() < self.ends;
        self.recorded().outcomes.opens_attempted += u64::from(is_during_load);
        let opened = stub.open(request).await.map_err(|status| status.code());
        let mut recorded = self.recorded();
        let outcomes = &mut recorded.outcomes;
        match (is_during_load, opened) {
            (true, Err(Code::ResourceExhausted | Code::Unavailable)) => {
                outcomes.opens_refused += 1;
                let after_s = self.began.elapsed().as_secs_f64();
                outcomes.first_open_refused_s.get_or_insert(after_s);
            }
            (true, Err(_)) => outcomes.opens_failed += 1,
            (false, Ok(_)) => {
                let after_s = self.ends.elapsed().as_secs_f64();
                outcomes.open_again_s.get_or_insert(after_s);
            }
            (true, Ok(_)) | (false, Err(_)) => {}
        }
    }
}

/// Returns a request ID that contains its send time, so that the generator keeps no state per
/// message.
fn request_id(number: u64, sent_after: Duration) -> String {
    format!("{number:x}-{:x}", sent_after.as_micros())
}

/// Returns the time from the start of the load until the message with this ID was sent.
fn sent_after(request_id: &str) -> Option<Duration> {
    let (_, us) = request_id.split_once('-')?;
    u64::from_str_radix(us, 16).ok().map(Duration::from_micros)
}

/// Formats the report as lines of text.
pub fn lines(report: &OverloadReport) -> Vec<String> {
    let outcomes = &report.outcomes;
    let after = |s: Option<f64>| s.map_or("never".to_owned(), |s| format!("after {s:.2} s"));
    vec![
        format!(
            "peak {:.0}/s, offered {:.0}/s, acknowledged {:.0}/s ({:.2} of the peak)",
            report.peak_per_s, report.offered_per_s, report.acked_per_s, report.acked_ratio
        ),
        format!("acknowledged  {}", format_latency(&report.ack_ms)),
        format!(
            "messages      {} refused, {} held back, {} unanswered; {} streams ended",
            outcomes.refused,
            outcomes.held_back,
            outcomes.unanswered(),
            outcomes.streams_ended
        ),
        format!(
            "opens         {} attempted, {} refused, {} failed; first refusal: {}",
            outcomes.opens_attempted,
            outcomes.opens_refused,
            outcomes.opens_failed,
            after(outcomes.first_open_refused_s)
        ),
        format!("recovery      first open after the load: {}", after(outcomes.open_again_s)),
        format!(
            "RSS in MiB    {:.0?} before, {:.0?} at half time, {:.0?} at the end",
            report.rss_before_mib, report.rss_half_mib, report.rss_end_mib
        ),
        format!(
            "Raft          leader changed: {}, term changed: {}",
            report.leader_changed, report.term_changed
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_id_carries_its_send_time() {
        let sent = Duration::from_micros(1_234_567);
        assert_eq!(sent_after(&request_id(42, sent)), Some(sent));
    }

    #[tokio::test(start_paused = true)]
    async fn offers_the_rate_and_holds_back_what_does_not_fit() {
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..2).map(|_| mpsc::channel(4)).unzip();
        let open_loop = OpenLoop::starting_now(Duration::from_secs(2));
        open_loop.offer(&senders, 50.0).await;
        let outcomes = open_loop.recorded().outcomes.clone();
        assert_eq!((outcomes.offered, outcomes.held_back), (100, 92));
        assert!(receivers.iter().all(|receiver| receiver.len() == 4));
    }
}
