//! `antiphon replay`: plays recorded dialogues through the public API and verifies every
//! transcript.
//!
//! Customers connect to the first node and agents to the second, and transcripts are read from the
//! third. The ACD alone chooses the agent. Author, text and order are compared exactly. Killing a
//! node delays the replay but does not end it.
//!
//! `player` plays one dialogue, `agents` simulates the agents, `verify` compares transcripts and
//! `stats` collects the measurements.

mod accounts;
mod agent_selection;
mod agents;
mod context;
mod player;
mod stats;
mod verify;

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use cli_services::support::OutputFormat;
use cli_services::support::connection::{CliConnection, Target};
use cli_services::support::dialogue::{self, Dialogue, ReadDialoguesError};
use cli_services::support::error::{CliError, Exit};
use cli_services::support::terminal::Terminal;
use client::{CallError, api};
use futures::StreamExt as _;
use indicatif::{ProgressBar, ProgressStyle};
use platform::Executor;
use tokio::time::Instant;

use crate::args::ReplayArgs;
use accounts::ChannelAccounts;
use agent_selection::QueueRequirements;
use agents::ReplayAgents;
use context::{ReplayClients, ReplayContext};
use player::DialogueOutcome;
use stats::{ReplayStats, ReplaySummary};

/// Maximum number of mismatches to print. All of them are counted.
const MAX_PRINTED_MISMATCHES: usize = 20;
/// Number of open conversations that are inspected before a replay, to detect real customers on the
/// cluster.
const OPEN_CONVERSATIONS_CHECKED: u32 = 100;
/// Number of transcripts read concurrently.
const READ_CONCURRENCY: usize = 16;
/// Plays the dialogues in the given files. Exits with status 1 on any mismatch.
///
/// Run only one replay at a time on a cluster, because a replay closes the conversations of other
/// replays.
pub async fn run(args: ReplayArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let output = args.conn.output;
    let dialogues = dialogue::read(&args.files).map_err(read_failure)?;
    confirm_if_customers_present(&args, terminal).await?;
    let clients = ReplayClients::connect(&Target::from_args(&args.conn.nodes)?).await?;
    let played = replay(args, clients, &dialogues, terminal).await;
    let summary = played.map_err(|error| match error.downcast::<CallError>() {
        Ok(refused) => CliError::from(refused),
        Err(error) => CliError::from(error),
    })?;
    match output {
        OutputFormat::Json => outln!("{}", summary.json()),
        OutputFormat::Table => summary.lines().iter().for_each(|line| outln!("{line}")),
    }
    Ok(match summary.mismatches {
        0 => Exit::Ok,
        _ => Exit::Error,
    })
}

async fn replay(
    args: ReplayArgs,
    clients: ReplayClients,
    dialogues: &[Arc<Dialogue>],
    terminal: Terminal,
) -> anyhow::Result<ReplaySummary> {
    let executor = Executor::new("replay", tokio::runtime::Handle::current());
    let context = Arc::new(set_up(&args, clients, terminal, &executor, dialogues).await?);
    let began = Instant::now();
    let played = play_all(&context, &executor, dialogues, usize::try_from(args.concurrency)?).await;
    let took = began.elapsed();
    context.progress_bar.finish_and_clear();
    let mismatches = compare(&context, dialogues, &played).await;
    let summary = {
        let stats = context.stats.lock().unwrap_or_else(PoisonError::into_inner);
        ReplaySummary::new(u64::try_from(played.len())?, &stats, took, mismatches)
    };
    if let Some(context) = Arc::into_inner(context) {
        context.replay_agents.close().await;
    }
    Ok(summary)
}

/// Prompts for confirmation if real customers have open conversations, because the replay's
/// simulated agents would decline offers of those conversations.
async fn confirm_if_customers_present(
    args: &ReplayArgs,
    terminal: Terminal,
) -> Result<(), CliError> {
    let connection = CliConnection::from_args(&args.conn)?;
    let open = api::ListConversationsRequest {
        page_size: OPEN_CONVERSATIONS_CHECKED,
        ..Default::default()
    };
    let open = connection.client.supervisor().list_conversations(open).await?;
    // Conversations left over from another replay need no confirmation. They will be closed.
    let is_replayed =
        |one: &api::ConversationSummary| one.customer.starts_with(agents::CUSTOMER_PREFIX);
    if open.conversations.iter().all(is_replayed) {
        return Ok(());
    }
    let question = "This cluster has open customer conversations. The replay signs in as its agents and \
     declines all offers that are not part of the replay. Continue?";
    terminal.confirm_if_interactive(question, args.yes)
}

async fn set_up(
    args: &ReplayArgs,
    clients: ReplayClients,
    terminal: Terminal,
    executor: &Executor,
    dialogues: &[Arc<Dialogue>],
) -> anyhow::Result<ReplayContext> {
    let request = api::GetRoutingConfigRequest { version: 0 };
    let active = clients.reader.operator().get_routing_config(request).await?;
    let accounts = ChannelAccounts::from_routing_config(&active.toml)?;
    let all = clients.reader.supervisor().agents("").await?;
    let queues = QueueRequirements::from_routing_config(&active.toml)?;
    let agents = queues.select_agents(all.agents, args.agents);
    if agents.is_empty() {
        anyhow::bail!("the routing configuration has no agents; add one to replay dialogues");
    }
    for queue in queues.unserved(&agents) {
        eprintln!("none of the {} selected agents can serve queue {queue}", agents.len());
    }
    let synthetic = !args.count_as_real;
    let replay_agents = ReplayAgents::open(&clients.agents, executor, &agents, synthetic);
    let run = clients.customers.request_id();
    Ok(ReplayContext {
        accounts,
        replay_agents,
        speed: args.speed,
        synthetic,
        run_id: run.chars().take(8).collect(),
        progress_bar: bar(dialogues, terminal)?,
        stats: std::sync::Mutex::new(ReplayStats::default()),
        customers: clients.customers,
        agents: clients.agents,
        reader: clients.reader,
    })
}

async fn play_all(
    context: &Arc<ReplayContext>,
    executor: &Executor,
    dialogues: &[Arc<Dialogue>],
    concurrency: usize,
) -> Vec<DialogueOutcome> {
    let plays = dialogues.iter().enumerate().map(|(number, dialogue)| {
        let play = player::play(context.clone(), dialogue.clone(), number);
        let task = executor.spawn("play", play);
        async move {
            let played = task.await.unwrap_or_else(|end| DialogueOutcome {
                failure: Some(end.to_string()),
                ..Default::default()
            });
            (number, played)
        }
    });
    // `map` is lazy, so a task is spawned only when the concurrency limit allows it.
    let plays = futures::stream::iter(plays).buffer_unordered(concurrency);
    let by_number: BTreeMap<usize, DialogueOutcome> = plays.collect().await;
    by_number.into_values().collect()
}

/// Reads every transcript back from a third node, separate from the customers' and the agents'
/// nodes, and compares it with what was sent. Prints the first mismatches and returns their total
/// number.
async fn compare(
    context: &ReplayContext,
    dialogues: &[Arc<Dialogue>],
    played: &[DialogueOutcome],
) -> u64 {
    let checks = dialogues.iter().zip(played).map(|(dialogue, played)| async move {
        let mut found: Vec<String> = played.failure.iter().cloned().collect();
        if !played.conversation_id.is_empty() {
            match context.read_back(&played.conversation_id).await {
                Ok(read) => {
                    found.extend(verify::differences(&played.sent, &read.items));
                    found.extend(rating_mismatch(played, &read.conversation));
                }
                Err(error) => found.push(format!("{error:#}")),
            }
        }
        (dialogue, played, found)
    });
    let mut checks = futures::stream::iter(checks).buffer_unordered(READ_CONCURRENCY);
    let mut count = 0;
    while let Some((dialogue, played, found)) = checks.next().await {
        for difference in found {
            if count < MAX_PRINTED_MISMATCHES {
                eprintln!("{} ({}): {difference}", dialogue.id, played.conversation_id);
            }
            count += 1;
        }
    }
    if count > MAX_PRINTED_MISMATCHES {
        eprintln!("and {} more", count - MAX_PRINTED_MISMATCHES);
    }
    u64::try_from(count).unwrap_or(u64::MAX)
}

fn read_failure(error: ReadDialoguesError) -> CliError {
    let message = error.to_string();
    match error {
        ReadDialoguesError::File { file, source } => CliError::unreadable(&file, &source),
        ReadDialoguesError::Line { file, line, .. } => CliError::new(message)
            .with_reason("DIALOGUE_INVALID")
            .with_hint(format!("fix line {line} of {}", file.display())),
        ReadDialoguesError::Empty => CliError::usage(message).with_reason("NO_DIALOGUE").with_hint(
            "pass a file with one JSON object per line, as described in tests/data/README.md",
        ),
    }
}

fn rating_mismatch(played: &DialogueOutcome, read: &api::ConversationSummary) -> Option<String> {
    let lost = played.score != 0 && read.score != played.score;
    lost.then(|| format!("rating: sent {}, but read back {}", played.score, read.score))
}

fn bar(dialogues: &[Arc<Dialogue>], terminal: Terminal) -> anyhow::Result<ProgressBar> {
    if !terminal.interactive {
        return Ok(ProgressBar::hidden());
    }
    let messages: usize = dialogues.iter().map(|dialogue| dialogue.turns.len()).sum();
    let style = "{bar:40} {pos}/{len} messages  {per_sec}  {elapsed}  {msg}";
    let bar = ProgressBar::new(u64::try_from(messages)?);
    bar.set_style(ProgressStyle::with_template(style)?);
    Ok(bar)
}
