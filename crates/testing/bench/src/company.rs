//! Company benchmark: desks, chats, mail, searches, wallboards and reports on a long history.
//!
//! It runs the people of `workload` without faults, and their ledger looks for lost messages at the end.
//! `cluster` starts three nodes with the tickets of the history benchmark. The chats are started and
//! measured as in the soak benchmark. `actions` counts what each of the console's requests costs.

pub mod actions;
mod cluster;
mod wan;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use client::api::GetStatusRequest;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use platform::Executor;
use serde::Serialize;
use testkit::cluster::{LocalCluster, SITES};
use tokio::time::{Instant, sleep_until};
use workload::admin::Admin;
use workload::desk::{Desk, Duty, Share};
use workload::env::client_env;
use workload::ledger::{Audit, Channel, Places, Scope};
use workload::mail::{Correspondents, FakeMail, MAILBOX, Senders};
use workload::office::{Habits, Log, Office};
use workload::supervisor;

use crate::args::BenchCompanyArgs;
use crate::format_latency;
use crate::harness::closed_loop::TEXT_BYTES;
use crate::harness::{setup, usage};
use crate::history::data;
use crate::soak::chats::{self, Minute, minute_line, round};
use crate::soak::routing_config;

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
/// One in this many desks shows the unassigned tickets, and answers mail.
const MAIL_DESK_RATIO: usize = 10;
/// Each mail comes from a new customer. Each has their own domain, or the similar texts would look like a
/// mail loop and get no automatic answers.
const SENDERS: Senders = Senders {
    address_of: |thread| format!("customer-{thread}@customer-{thread}.test"),
    html_one_in: Some(2),
};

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
    /// From the sending of a chat message until the other party has it.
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
    /// Scheduled chat messages for which their conversation was not ready.
    pub chat_messages_unsent: u64,
    /// Chat messages that were refused or not answered.
    pub chat_messages_unacknowledged: usize,
    pub mails: usize,
    /// The replies to mails that the cluster has acknowledged.
    pub mail_replies: usize,
    /// The unary calls of the console and the visitors, by method.
    pub calls: BTreeMap<String, CallStats>,
    /// The number of errors and refusals, by action and reason, and of violations.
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
    /// Acknowledged messages that their ticket lacks, or that never reached the other party's stream.
    pub chat_messages: usize,
    /// Mails that are in no ticket, or whose ticket was put aside unseen.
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

/// Runs the company benchmark with the server `binary`.
pub async fn run(
    binary: &Path,
    args: &BenchCompanyArgs,
    executor: &Executor,
) -> anyhow::Result<CompanyReport> {
    let dir = cluster::data_dir(args)?;
    let (cluster, _wan) = Box::pin(cluster::start(binary, &dir, args, executor)).await?;
    let report = Box::pin(work(&cluster, args, executor)).await;
    report.with_context(|| format!("node logs:\n{}", cluster.logs()))
}

/// Connects the mailbox, the staff and the customers, and measures.
async fn work(
    cluster: &LocalCluster,
    args: &BenchCompanyArgs,
    executor: &Executor,
) -> anyhow::Result<CompanyReport> {
    let started = Instant::now();
    let chats = args.chats as usize;
    cluster::configure(cluster, chats, args.desks as usize).await?;
    let habits = Habits { message_bytes: Some(TEXT_BYTES), ..Habits::HUMAN };
    let office = chats::open_office(cluster, habits, executor)?;
    let admin = Admin::new(&client_env(executor.handle().clone(), 2), cluster).await?;

    let mail_server = FakeMail::start(&admin.env, Ipv4Addr::LOCALHOST.into()).await?;
    let correspondents = Correspondents::new(&office, mail_server, SENDERS);
    correspondents.connect(&admin).await?;
    let receiving = executor.spawn("mailboxes", correspondents.clone().keep_receiving());
    let mut tasks = vec![receiving.abort_on_drop()];

    let desks = sign_in_agents(&office, &admin, args.desks as usize).await?;
    for index in 0..args.wallboards as usize {
        let user = format!("board-{index}");
        admin.hire(&user, None).await?;
        let page = office.sign_in(index % SITES.len(), &user, None).await?;
        tasks.push(executor.spawn("wallboard", supervisor::show_wallboard(page)).abort_on_drop());
    }
    admin.hire("analyst", None).await?;
    let analyst = office.sign_in(0, "analyst", None).await?;

    let start_desk =
        |index: usize| executor.spawn("desk", desks[index].clone().run()).abort_on_drop();
    tasks.extend(chats::start_desks(&office, desks.len(), ARRIVAL_INTERVAL, start_desk).await?);
    let per_second = args.chats.div_ceil(MESSAGE_INTERVAL_S);
    tasks
        .extend(chats::seat_visitors(cluster, &office, chats, per_second, ARRIVAL_INTERVAL).await?);
    sleep_until(started + SETUP_MIN).await;

    tasks.push(executor.spawn("reports", supervisor::read_reports(analyst)).abort_on_drop());
    let searching = search(desks, args.searches_per_minute, args.tickets);
    tasks.push(executor.spawn("searches", searching).abort_on_drop());
    measure(cluster, &office, &admin, &correspondents, args).await
}

/// Adds the agents' users, and signs each in at their own site.
async fn sign_in_agents(
    office: &Arc<Office>,
    admin: &Admin,
    count: usize,
) -> anyhow::Result<Vec<Arc<Desk>>> {
    eprintln!("signing in {count} agents");
    let mail_desks = count.div_ceil(MAIL_DESK_RATIO);
    let sign_ins = (0..count).map(async |index| {
        // These are the assignees of the loaded tickets.
        let user = format!("agent-{index}");
        let agent = routing_config::agent_id(index);
        admin.hire(&user, Some(&agent)).await?;

        let duty = if index < mail_desks {
            Duty::OffersAndNewMail(Share { index, count: mail_desks })
        } else {
            Duty::Offers
        };
        Desk::sign_in(office.clone(), index % SITES.len(), user, agent, duty).await
    });
    stream::iter(sign_ins).buffered(SIGN_INS_MAX).try_collect().await
}

/// Makes the desks search in turn, on a fixed schedule.
async fn search(desks: Vec<Arc<Desk>>, per_minute: u32, tickets: u32) {
    let began = Instant::now();
    let schedule = stream::iter(0..u64::MAX).then(|number| async move {
        sleep_until(began + Duration::from_secs(60 * number) / per_minute).await;
        number
    });
    let searches = schedule.for_each_concurrent(desks.len(), |number| {
        let desk = desks[number as usize % desks.len()].clone();
        async move { desk.search(&query(number, tickets)).await }
    });
    searches.await;
}

/// Returns an order number, a rare word, a topic, or a topic and a common word.
fn query(round: u64, tickets: u32) -> String {
    // Multiplying by a prime scatters the searches over the history.
    let ticket = round * 7_919 % u64::from(tickets);
    match round % 4 {
        0 => data::order_number(ticket),
        1 => data::rare_word(ticket),
        2 => data::topic(ticket).to_owned(),
        _ => format!("{} {}", data::topic(ticket), data::COMMON_WORD),
    }
}

/// Sends the mails while the chats are measured, and checks what has arrived.
async fn measure(
    cluster: &LocalCluster,
    office: &Office,
    admin: &Admin,
    correspondents: &Correspondents<FakeMail>,
    args: &BenchCompanyArgs,
) -> anyhow::Result<CompanyReport> {
    let terms_before = terms(cluster).await?;
    let memory_start = memory(cluster);
    let (mut measured, mailed) = tokio::join!(
        chats::measure(cluster, office, args.seconds),
        correspondents.mail_on_schedule(args.mails_per_second, args.seconds),
    );
    mailed?;
    let memory_end = memory(cluster);
    let elections = terms(cluster).await?.saturating_sub(terms_before);

    let audit = audit(office, admin).await?;
    for violation in audit.verdict().violations {
        eprintln!("the ledger: {violation}");
        measured.log.violations.push(violation);
    }
    let mails = audit.requests(Channel::Mail);
    let mail_replies = audit.replies(Channel::Mail);
    let lost = Lost {
        chat_messages: audit.requests(Channel::Chat).lost + audit.replies(Channel::Chat).lost,
        mails: mails.lost,
        mail_replies: mail_replies.lost,
    };

    let log = &measured.log;
    let is_inbox = |method: &str| INBOX_SERVICES.iter().any(|service| method.starts_with(service));
    let calls =
        log.latencies.keys().map(|method| (method.clone(), call_stats(log, |it| it == method)));
    let samples = measured.minutes.iter().map(|minute| minute.rss_mib.iter().sum());
    Ok(CompanyReport {
        tickets: args.tickets,
        round_trip_ms: args.round_trip_ms,
        seconds: args.seconds,
        desks_min: measured.desks_min,
        chats_min: measured.visitors_min,
        delivery_p99_ms: measured.delivery_ms.p99,
        inbox_p99_ms: call_stats(log, is_inbox).latency_ms.p99,
        read_p99_ms: call_stats(log, |method| is_inbox(method) && method != REPLY).latency_ms.p99,
        reply_p99_ms: call_stats(log, |method| method == REPLY).latency_ms.p99,
        cpu_cores: measured.cpus.servers,
        generator_cpu_cores: measured.cpus.generator,
        rss_mib: round(samples.fold(memory_start.rss_mib.max(memory_end.rss_mib), f64::max)),
        memory_start,
        memory_end,
        elections,
        lost: lost.chat_messages + lost.mails + lost.mail_replies,
        lost_by_kind: lost,
        chat_messages: measured.messages.requests + measured.messages.replies,
        chat_messages_unsent: measured.unsent(),
        chat_messages_unacknowledged: measured.messages.undelivered - measured.messages.lost,
        mails: mails.acknowledged,
        mail_replies: mail_replies.acknowledged,
        calls: calls.collect(),
        errors: log.errors(),
        setup_errors: measured.setup_errors,
        minutes: measured.minutes,
    })
}

/// Compares the tickets of the mails and the chats with the ledger. The loaded ones are not read.
async fn audit(office: &Office, admin: &Admin) -> anyhow::Result<Audit> {
    eprintln!("checking every message");
    let mut accounts = vec![MAILBOX.to_owned()];
    for site in 0..SITES.len() {
        accounts.extend([false, true].map(|has_bot| routing_config::account(site, has_bot)));
    }
    let admins = admin.by_node();
    let sites = SITES.map(|(name, _)| name.to_owned());
    let places = Places { admins: &admins, sites: &sites, dirs: &[] };
    office.ledger.settle_and_audit(&places, &accounts, Scope::COMPANY).await
}

/// Summarizes the calls of the methods that `is_wanted` selects.
fn call_stats(log: &Log, is_wanted: impl Fn(&str) -> bool) -> CallStats {
    let mut histogram = LatencyHistogram::default();
    for (method, latencies) in &log.latencies {
        if is_wanted(method) {
            latencies.iter().for_each(|latency| histogram.record(*latency));
        }
    }
    CallStats { count: histogram.count(), latency_ms: histogram.percentiles() }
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
    lines.extend(report.minutes.iter().map(minute_line));
    lines
}
