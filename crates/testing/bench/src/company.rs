//! Company benchmark: desks, chats, mail, searches, wallboards and reports on a long history.
//!
//! `cluster` starts three nodes with the tickets of the history benchmark. The chats, their schedule
//! and the samples of each minute are those of the soak benchmark. Staff use the console's protocol:
//! `console_page` has the console's requests, `page` opens pages, and `desk` and `supervisor` use them.
//! `mailbox` is the mail server, and `audit` looks for lost mail at the end. `actions` counts what each
//! of those requests costs.

pub mod actions;
mod audit;
mod cluster;
mod desk;
mod mailbox;
mod page;
mod supervisor;
mod wan;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use client::api::GetStatusRequest;
use console_page::script::{self, Script};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use platform::{AbortOnDrop, Executor};
use serde::Serialize;
use testkit::cluster::LocalCluster;
use tokio::time::{Instant, sleep, sleep_until};

use self::desk::Desk;
use self::mailbox::Mailbox;
use self::page::{Page, Site};
use crate::args::{BenchCompanyArgs, BenchSoakArgs};
use crate::closed_loop::TEXT_BYTES;
use crate::soak::state::{Soak, SoakState};
use crate::soak::{self, Minute, SoakReport, customer, round, routing_config};
use crate::{format_latency, setup, usage};

/// The time between two messages of a chat, in seconds.
const MESSAGE_INTERVAL_S: u32 = 20;
/// The number of users who sign in at the same time. Each sign-in computes a password hash.
const SIGN_INS_MAX: usize = 4;
/// The time between two desks or chats that connect during the setup.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(25);
/// The shortest setup. After a start, the leaders return to their own sites within this time, which
/// must not count as an election under load.
const SETUP_MIN: Duration = Duration::from_secs(100);
/// The services whose calls make up `inbox_p99_ms`: lists, threads, searches and replies.
const INBOX_SERVICES: [&str; 2] = ["InboxPageService/", "TicketService/"];
const REPLY: &str = "TicketService/ReplyToTicket";

/// The result of the company benchmark. CPU and memory are those of the three nodes together.
#[derive(Clone, Debug, Serialize)]
pub struct CompanyReport {
    pub tickets: u32,
    pub round_trip_ms: u64,
    pub seconds: u32,
    /// The fewest desks that were connected at any time.
    pub desks_min: usize,
    /// The fewest chats that were connected at any time.
    pub chats_min: usize,
    /// From a chat message's scheduled time until the other party has it.
    pub delivery_p99_ms: f64,
    /// The latency of the desks' calls of the ticket service, including the failed ones.
    pub inbox_p99_ms: f64,
    /// The same without the replies to mails.
    pub read_p99_ms: f64,
    /// The same for those replies alone.
    pub reply_p99_ms: f64,
    pub cpu_cores: f64,
    pub generator_cpu_cores: f64,
    /// The highest sample of the resident memory, including mapped files.
    pub rss_mib: f64,
    pub memory_start: Memory,
    pub memory_end: Memory,
    /// The number of new terms in all Raft groups.
    pub elections: u64,
    /// The sum of `lost_by_kind`.
    pub lost: usize,
    pub lost_by_kind: Lost,
    pub chat_messages: u64,
    /// Scheduled chat messages for which no conversation was ready.
    pub chat_messages_unsent: u64,
    /// Chat messages that were refused or not answered. A real client would send them again.
    pub chat_messages_unacknowledged: usize,
    pub mails: usize,
    /// The replies to mails that the cluster has acknowledged.
    pub mail_replies: usize,
    /// The console's unary calls, by method.
    pub calls: BTreeMap<String, CallStats>,
    /// The number of errors and refusals, by action and reason.
    pub errors: BTreeMap<String, u64>,
    pub setup_errors: BTreeMap<String, u64>,
    pub minutes: Vec<Minute>,
}

/// Resident memory at one time, in MiB.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Memory {
    pub rss_mib: f64,
    /// The part that no file backs.
    pub rss_anon_mib: f64,
}

/// What was sent and did not arrive.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Lost {
    /// Acknowledged messages that never reached the other party's stream.
    pub chat_messages: usize,
    /// Mails whose text is in no ticket of their sender.
    pub mails: usize,
    /// Acknowledged replies that their ticket lacks, or that never reached the mail server.
    pub mail_replies: usize,
}

/// The number and the latency of the calls of one method.
#[derive(Clone, Debug, Serialize)]
pub struct CallStats {
    pub count: u64,
    pub latency_ms: Percentiles,
}

#[derive(Default)]
struct Latencies {
    inbox: LatencyHistogram,
    reads: LatencyHistogram,
    by_method: BTreeMap<String, LatencyHistogram>,
    /// The size of all responses.
    bytes: usize,
}

/// What the benchmark's tasks share.
pub struct Company {
    /// The chats, and the counts of all errors.
    soak: Arc<Soak>,
    script: Script,
    mailbox: Mailbox,
    latencies: Mutex<Latencies>,
    desks: usize,
}

impl Company {
    fn new(soak: Soak, desks: usize) -> anyhow::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            soak: Arc::new(soak),
            script: Script::load()?,
            mailbox: Mailbox::default(),
            latencies: Mutex::default(),
            desks,
        }))
    }
}

/// Runs the company benchmark with the server `binary`.
pub async fn run(
    binary: &Path,
    args: &BenchCompanyArgs,
    executor: &Executor,
) -> anyhow::Result<CompanyReport> {
    let soak = Soak::new(args.chats as usize, messages_per_second(args));
    let company = Company::new(soak, args.desks as usize)?;
    let dir = cluster::data_dir(args)?;
    let (cluster, _wan) = Box::pin(cluster::start(binary, &dir, args, executor)).await?;
    let report = Box::pin(work(&cluster, &company, args, executor)).await;
    report.with_context(|| format!("node logs:\n{}", cluster.logs()))
}

fn messages_per_second(args: &BenchCompanyArgs) -> u32 {
    args.chats.div_ceil(MESSAGE_INTERVAL_S)
}

/// Connects the mailbox, the staff and the customers, and measures.
async fn work(
    cluster: &LocalCluster,
    company: &Arc<Company>,
    args: &BenchCompanyArgs,
    executor: &Executor,
) -> anyhow::Result<CompanyReport> {
    let started = Instant::now();
    let soak = &company.soak;
    let chats = args.chats as usize;
    cluster::configure(cluster, chats, company.desks).await?;
    let mut tasks = vec![mailbox::connect(&Site::of(cluster, 0), company, executor).await?];

    eprintln!("signing in {} agents", company.desks);
    let sign_ins = (0..company.desks).map(async |index| {
        // These are the assignees of the loaded tickets.
        let user = format!("agent-{index}");
        let agent = Some(routing_config::agent_id(index));
        Site::of(cluster, index).join(company, user, agent).await
    });
    let pages: Vec<Page> = stream::iter(sign_ins).buffered(SIGN_INS_MAX).try_collect().await?;
    for index in 0..args.wallboards as usize {
        let page = Site::of(cluster, index).join(company, format!("board-{index}"), None).await?;
        tasks.push(executor.spawn("wallboard", supervisor::show_wallboard(page)).abort_on_drop());
    }
    let analyst = Site::of(cluster, 0).join(company, "analyst".to_owned(), None).await?;
    let mut desks = Vec::new();
    for (index, page) in pages.into_iter().enumerate() {
        let desk = Arc::new(Desk::new(page, index));
        tasks.push(executor.spawn("desk", desk.clone().run()).abort_on_drop());
        desks.push(desk);
        sleep(ARRIVAL_INTERVAL).await;
    }
    soak::wait_for(soak, "desks open", company.desks, |state| state.agents.now).await?;
    for (slot, channel) in soak::connect(cluster, chats).await?.into_iter().enumerate() {
        let running = customer::run(soak.clone(), channel, slot);
        tasks.push(executor.spawn("customer", running).abort_on_drop());
        sleep(ARRIVAL_INTERVAL).await;
    }
    soak::wait_for(soak, "chats assigned", chats, SoakState::assigned).await?;
    sleep_until(started + SETUP_MIN).await;
    tasks.push(executor.spawn("reports", supervisor::read_reports(analyst)).abort_on_drop());
    let searching = search(desks, args.searches_per_minute, args.tickets);
    tasks.push(executor.spawn("searches", searching).abort_on_drop());
    measure(cluster, company, args, tasks).await
}

/// Makes the desks search in turn, on a fixed schedule.
async fn search(desks: Vec<Arc<Desk>>, per_minute: u32, tickets: u32) {
    let began = Instant::now();
    let schedule = stream::iter(0..u64::MAX).then(|number| async move {
        sleep_until(began + Duration::from_secs(60 * number) / per_minute).await;
        number
    });
    let searches = schedule.for_each_concurrent(desks.len(), |number| {
        desks[number as usize % desks.len()].search(number, tickets)
    });
    searches.await;
}

/// Sends the chat messages and the mails, and checks what has arrived. `_load` runs until then.
async fn measure(
    cluster: &LocalCluster,
    company: &Company,
    args: &BenchCompanyArgs,
    _load: Vec<AbortOnDrop<()>>,
) -> anyhow::Result<CompanyReport> {
    let schedule = BenchSoakArgs {
        customers: args.chats,
        agents: args.desks,
        per_second: messages_per_second(args),
        message_bytes: TEXT_BYTES as u32,
        seconds: args.seconds,
        data: None,
        output: args.output,
    };
    let terms_before = terms(cluster).await?;
    let memory_start = memory(cluster);
    *company.latencies.lock() = Latencies::default();
    let (chats, ()): (SoakReport, ()) = tokio::join!(
        soak::measure(cluster, &schedule, &company.soak, Duration::ZERO),
        company.mailbox.deliver(args.mails_per_second, args.seconds),
    );
    let latencies = std::mem::take(&mut *company.latencies.lock());
    let memory_end = memory(cluster);
    let elections = terms(cluster).await?.saturating_sub(terms_before);

    eprintln!("checking every mail and every reply");
    let audited = audit::run(cluster, &company.mailbox).await?;
    let lost = Lost {
        chat_messages: chats.lost,
        mails: audited.mails_lost,
        mail_replies: audited.replies_lost,
    };
    let samples = chats.minutes.iter().map(|minute| minute.rss_mib.iter().sum());
    let reply_p99_ms = latencies.by_method.get(REPLY).map_or(0.0, |calls| calls.percentiles().p99);
    let calls = latencies.by_method.into_iter().map(|(method, histogram)| {
        (method, CallStats { count: histogram.count(), latency_ms: histogram.percentiles() })
    });
    Ok(CompanyReport {
        tickets: args.tickets,
        round_trip_ms: args.round_trip_ms,
        seconds: args.seconds,
        desks_min: chats.agents_min,
        chats_min: chats.customers_min,
        delivery_p99_ms: chats.delivery_ms.p99,
        inbox_p99_ms: latencies.inbox.percentiles().p99,
        read_p99_ms: latencies.reads.percentiles().p99,
        reply_p99_ms,
        cpu_cores: chats.server_cpus,
        generator_cpu_cores: chats.generator_cpus,
        rss_mib: round(samples.fold(memory_start.rss_mib.max(memory_end.rss_mib), f64::max)),
        memory_start,
        memory_end,
        elections,
        lost: lost.chat_messages + lost.mails + lost.mail_replies,
        lost_by_kind: lost,
        chat_messages: chats.activity.customer_messages + chats.activity.agent_messages,
        chat_messages_unsent: chats.activity.unsent,
        chat_messages_unacknowledged: chats.undelivered - chats.lost,
        mails: audited.mails,
        mail_replies: audited.replies,
        calls: calls.collect(),
        errors: chats.errors,
        setup_errors: chats.setup_errors,
        minutes: chats.minutes,
    })
}

/// Returns the sum of the terms of all Raft groups.
async fn terms(cluster: &LocalCluster) -> anyhow::Result<u64> {
    let status =
        setup::admin_client(cluster, 0)?.operator().get_status(GetStatusRequest {}).await?;
    ensure!(!status.groups.is_empty(), "the status has no Raft groups");
    Ok(status.groups.iter().map(|group| group.term).sum())
}

fn memory(cluster: &LocalCluster) -> Memory {
    let pids = || (0..cluster.nodes.len()).filter_map(|node| cluster.pid(node));
    Memory {
        rss_mib: round(pids().map(usage::rss_mib).sum()),
        rss_anon_mib: round(pids().map(usage::anonymous_rss_mib).sum()),
    }
}

/// Formats the report as lines of text.
pub fn lines(report: &CompanyReport) -> Vec<String> {
    let (start, end, lost) = (report.memory_start, report.memory_end, report.lost_by_kind);
    let mut lines = vec![
        format!(
            "{} tickets, at least {} desks and {} chats, for {} s",
            report.tickets, report.desks_min, report.chats_min, report.seconds
        ),
        format!("delivery      p99 {:.1} ms (target: below 150 ms)", report.delivery_p99_ms),
        format!("inbox         p99 {:.1} ms (target: below 200 ms)", report.inbox_p99_ms),
        format!(
            "  reads       p99 {:.1} ms (target at distance: below 200 ms)",
            report.read_p99_ms
        ),
        format!(
            "  replies     p99 {:.1} ms (target at distance: below 800 ms)",
            report.reply_p99_ms
        ),
        format!(
            "CPU           nodes {:.2} cores (target: below 1.2), generator {:.2}",
            report.cpu_cores, report.generator_cpu_cores
        ),
        format!(
            "memory        from {:.0} to {:.0} MiB, at most {:.0}; from {:.0} to {:.0} without mapped files",
            start.rss_mib, end.rss_mib, report.rss_mib, start.rss_anon_mib, end.rss_anon_mib
        ),
        format!("elections     {}", report.elections),
        format!(
            "lost          {} of {} chat messages, {} of {} mails, {} of {} replies",
            lost.chat_messages,
            report.chat_messages,
            lost.mails,
            report.mails,
            lost.mail_replies,
            report.mail_replies
        ),
        format!(
            "chat messages {} not sent, {} not acknowledged",
            report.chat_messages_unsent, report.chat_messages_unacknowledged
        ),
        format!("errors        {:?}", report.errors),
        format!("setup errors  {:?}", report.setup_errors),
    ];
    lines.extend(report.calls.iter().map(|(method, calls)| {
        format!("{method:<44} {:>8}   {}", calls.count, format_latency(&calls.latency_ms))
    }));
    lines.extend(report.minutes.iter().map(soak::minute_line));
    lines
}
