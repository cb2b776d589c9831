//! Ticket benchmark: the latency of a view and of a search.
//!
//! The ticket and search services run in this process, with all tickets in one cell. The figures
//! exclude the round trip to a quorum. Every tenth search follows a new ticket, and includes the
//! time to index it. A server indexes on another thread, and a search waits at most 20 ms for it.

use std::io;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail, ensure};
use cli_core::latency::{LatencyHistogram, Percentiles};
use platform::Random;
use platform::memory::ManualClock;
use proto_api::rpc::{Rpc, decode_response};
use requests::methods::{Dispatch, MethodTable};
use search::{ArchivePage, Conversations, Position, Retained};
use serde::Serialize;
use service_kit::Registry;
use service_kit::testing::{self, FixedStaff};
use tickets::v1::{CreateTicketRequest, ListTicketsRequest, NewComment, TicketFilter};
use tokio::time::Instant;

use crate::args::BenchTicketsArgs;
use crate::{format_latency, usage};

/// The number of views, and of searches.
const READS: usize = 2_000;
const VIEWS: [&str; 4] = ["active", "unassigned", "due", "all"];
/// Each subject has two of these.
const TOPICS: &str = "refund baggage delayed cancelled invoice upgrade voucher hotel transfer visa \
    Erstattung Gepäck Verspätung Rechnung Umbuchung 退款 行李 改签 发票 延误";
/// The number of other words. The most common one is in most descriptions.
const VOCABULARY: f64 = 50_000.0;
const DESCRIPTION_WORDS: usize = 25;

/// The result of the ticket benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TicketsReport {
    /// Number of tickets.
    pub tickets: u32,
    /// What one ticket and its timeline count against `records.cell_quota_mib`, in bytes.
    pub quota_bytes_per_ticket: u64,
    /// Resident memory with all tickets and their index, in MiB.
    pub resident_mib: f64,
    /// Time to build the search index, in seconds.
    pub index_seconds: f64,
    /// Latency of the first 50 tickets of a standard view.
    pub view_ms: Percentiles,
    /// Latency of the best 50 matches of one or two words.
    pub search_ms: Percentiles,
    /// Latency of a search within a standard view.
    pub view_search_ms: Percentiles,
}

struct NoConversations;

#[async_trait::async_trait]
impl search::Cells for NoConversations {
    fn hosts(&self, _cell: u32) -> Vec<String> {
        Vec::new()
    }

    fn recent(&self, _cell: u32) -> Conversations {
        Box::new(std::iter::empty())
    }

    fn retained(&self, _cell: u32) -> Retained {
        Retained::default()
    }

    async fn archived(&self, _cell: u32, _after: Position, _upto: u64) -> io::Result<ArchivePage> {
        Err(io::ErrorKind::NotFound.into())
    }
}

/// Calls a service in this process as an admin.
pub async fn call<R: Rpc>(methods: &MethodTable, request: &R) -> anyhow::Result<R::Response> {
    let Dispatch::Local(handlers) = &methods.get(R::PATH).context(R::PATH)?.dispatch else {
        bail!("{} has no local handler", R::PATH);
    };
    let result = handlers.call(&testing::admin_call(request)).await;
    decode_response(result).map_err(|refused| anyhow!("{}: {}", R::PATH, refused.message))
}

fn topic(random: &Random) -> &'static str {
    let topics = Vec::from_iter(TOPICS.split_whitespace());
    topics[random.below(topics.len() as u64) as usize]
}

/// Returns a word whose frequency is inversely proportional to its rank (Zipf's law).
fn word(random: &Random) -> String {
    let fraction = random.below(1_000_000) as f64 / 1e6;
    format!("w{}", VOCABULARY.powf(fraction) as u64)
}

async fn create(methods: &MethodTable, random: &Random) -> anyhow::Result<()> {
    let words = Vec::from_iter((0..DESCRIPTION_WORDS).map(|_| word(random)));
    let request = CreateTicketRequest {
        request_id: random.uuid(),
        account: "web".to_owned(),
        customer: format!("customer-{}", random.below(500_000)),
        subject: format!("{} {} {}", topic(random), topic(random), word(random)),
        description: Some(NewComment { text: words.join(" "), ..NewComment::default() }),
        ..CreateTicketRequest::default()
    };
    call(methods, &request).await.map(drop)
}

/// Returns one or two topics, or another word.
fn query(random: &Random, number: usize) -> String {
    match number % 3 {
        0 => topic(random).to_owned(),
        1 => format!("{} {}", topic(random), topic(random)),
        _ => word(random),
    }
}

fn search_request(query: String) -> ListTicketsRequest {
    let filter = TicketFilter { query, ..TicketFilter::default() };
    ListTicketsRequest { filter: Some(filter), ..ListTicketsRequest::default() }
}

/// Runs the ticket benchmark.
pub async fn run(args: &BenchTicketsArgs) -> anyhow::Result<TicketsReport> {
    let (mut env, clock) = (platform::memory::env(1), ManualClock::default());
    env.clock = Arc::new(clock.clone());
    let (random, mut config) = (env.random.fork(), config::Config::default());
    config.records.cell_quota_mib = 65_536;
    let (context, mut registry) = (testing::context(env, config).0, Registry::default());
    tickets::register(&context, &mut registry, Arc::new(FixedStaff(&[])));
    for _ in 0..args.tickets {
        clock.advance_ms(1_000);
        create(&registry.methods, &random).await?;
    }
    let cell = context.store.replica(1).context("the cell is missing")?;
    let quota_bytes_per_ticket = cell.records().usage().bytes / u64::from(args.tickets);

    search::register(&context, &mut registry, Arc::new(NoConversations));
    let (methods, started) = (&registry.methods, Instant::now());
    let first = search_request("refund".to_owned());
    // The index is built on this thread, so the first search can time out just as it is ready.
    call(methods, &first).await?;
    let found = call(methods, &first).await?;
    ensure!(!found.tickets.is_empty(), "the search found nothing");
    let index_seconds = started.elapsed().as_secs_f64();

    let mut latencies: [LatencyHistogram; 3] = Default::default();
    for number in 0..READS {
        let view = ListTicketsRequest {
            view_id: VIEWS[number % VIEWS.len()].to_owned(),
            ..ListTicketsRequest::default()
        };
        let search = search_request(query(&random, number));
        let view_search = ListTicketsRequest {
            view_id: view.view_id.clone(),
            ..search_request(query(&random, number))
        };
        if number % 10 == 0 {
            create(methods, &random).await?;
        }
        for (request, latencies) in [view, search, view_search].iter().zip(&mut latencies) {
            let started = Instant::now();
            let found = call(methods, request).await?;
            latencies.record(started.elapsed());
            ensure!(found.missing_cells.is_empty(), "a cell did not answer");
            let is_search = request.filter.is_some();
            ensure!(is_search || !found.tickets.is_empty(), "a view is empty");
        }
    }
    context.stop.cancel();
    let [view_ms, search_ms, view_search_ms] = latencies.map(|it| it.percentiles());
    Ok(TicketsReport {
        tickets: args.tickets,
        quota_bytes_per_ticket,
        resident_mib: usage::rss_mib(std::process::id()),
        index_seconds,
        view_ms,
        search_ms,
        view_search_ms,
    })
}

/// Formats the report as lines of text.
pub fn lines(report: &TicketsReport) -> Vec<String> {
    vec![
        format!(
            "{} tickets: {} bytes of quota each, {:.0} MiB resident, indexed in {:.1} s",
            report.tickets,
            report.quota_bytes_per_ticket,
            report.resident_mib,
            report.index_seconds
        ),
        format!("  view              {}", format_latency(&report.view_ms)),
        format!("  search            {}", format_latency(&report.search_ms)),
        format!("  search in a view  {}", format_latency(&report.view_search_ms)),
    ]
}
