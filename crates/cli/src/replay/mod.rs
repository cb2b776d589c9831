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
mod ask;
mod crew;
mod desks;
pub mod dialogue;
pub mod figures;
mod play;
mod stage;
mod switchboard;
mod verify;

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use client::{CallError, api};
use futures::StreamExt as _;
use indicatif::{ProgressBar, ProgressStyle};
use runtime::Lane;
use tokio::time::Instant;

use accounts::Accounts;
use crew::Queues;
use desks::Desks;
use dialogue::{Dialogue, Unread};
use figures::{Figures, Summary};
use play::Played;
use stage::{Clients, Stage};
use switchboard::Switchboard;

use crate::args::{Output, ReplayArgs};
use crate::failure::{Exit, Failure};
use crate::reach::Reach;
use crate::terminal::Terminal;

/// Maximum number of mismatches to print. All of them are counted.
const DIFFERENCES_SHOWN: usize = 20;
/// Number of open conversations to check for customers that are not part of a replay.
const LOOKED_AT: u32 = 100;
/// Number of transcripts read concurrently.
const READS_AT_ONCE: usize = 16;
/// Plays the dialogues in the given files. Exits with status 1 on any mismatch.
///
/// Run only one replay at a time on a cluster, because a replay closes the conversations of other
/// replays.
pub async fn run(args: ReplayArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let output = args.reach.output;
    let dialogues = dialogue::read(&args.files)?;
    ask(&args, terminal).await?;
    let played = replay(args, &dialogues, terminal).await;
    let summary = played.map_err(|error| match error.downcast::<CallError>() {
        Ok(refused) => Failure::from(refused),
        Err(error) => Failure::from(error),
    })?;
    match output {
        Output::Json => outln!("{}", summary.json()),
        Output::Table => summary.lines().iter().for_each(|line| outln!("{line}")),
    }
    Ok(match summary.mismatches {
        0 => Exit::Ok,
        _ => Exit::Error,
    })
}

async fn replay(
    args: ReplayArgs,
    dialogues: &[Arc<Dialogue>],
    terminal: Terminal,
) -> anyhow::Result<Summary> {
    let lane = Lane::new("replay", tokio::runtime::Handle::current());
    let stage = Arc::new(set_up(&args, terminal, &lane, dialogues).await?);
    let began = Instant::now();
    let played = perform(&stage, &lane, dialogues, usize::try_from(args.concurrency)?).await;
    let took = began.elapsed();
    stage.messages_done.finish_and_clear();
    let mismatches = compare(&stage, dialogues, &played).await;
    let summary = {
        let figures = stage.figures.lock().unwrap_or_else(PoisonError::into_inner);
        Summary::new(u64::try_from(played.len())?, &figures, took, mismatches)
    };
    if let Some(stage) = Arc::into_inner(stage) {
        stage.desks.close().await;
    }
    Ok(summary)
}

/// Prompts for confirmation if real customers have open conversations, because the replay's agents
/// would decline their offers.
async fn ask(args: &ReplayArgs, terminal: Terminal) -> Result<(), Failure> {
    let reach = Reach::of(&args.reach)?;
    let open = api::ListConversationsRequest {
        page_size: LOOKED_AT,
        ..Default::default()
    };
    let open = reach.client.supervisor().list_conversations(open).await?;
    // Conversations left over from another replay need no confirmation. They will be closed.
    let is_replayed =
        |one: &api::ConversationSummary| one.customer.starts_with(desks::CUSTOMER_PREFIX);
    if open.conversations.iter().all(is_replayed) {
        return Ok(());
    }
    let question = "This cluster has open customer conversations. The replay signs in as its agents and \
     declines all offers that are not part of the replay. Continue?";
    terminal.ask(question, args.yes)
}

async fn set_up(
    args: &ReplayArgs,
    terminal: Terminal,
    lane: &Lane,
    dialogues: &[Arc<Dialogue>],
) -> anyhow::Result<Stage> {
    let clients = Clients::connect(&args.reach.at.addr).await?;
    let request = api::GetFloorPlanRequest { version: 0 };
    let plan = clients.reader.operator().get_floor_plan(request).await?;
    let accounts = Accounts::of_plan(&plan.toml)?;
    let all = clients.reader.supervisor().agents("").await?;
    let queues = Queues::of_plan(&plan.toml)?;
    let agents = queues.crew(all.agents, args.agents);
    if agents.is_empty() {
        anyhow::bail!("the routing configuration has no agents; add one to replay dialogues");
    }
    for queue in queues.unserved(&agents) {
        eprintln!(
            "none of the {} selected agents can serve queue {queue}",
            agents.len()
        );
    }
    let switchboard = Arc::new(Switchboard::default());
    let desks = Desks::open(&clients.agents, lane, &agents, &switchboard);
    let run = clients.customers.request_id();
    Ok(Stage {
        accounts,
        desks,
        switchboard,
        speed: args.speed,
        run: run.chars().take(8).collect(),
        messages_done: bar(dialogues, terminal)?,
        figures: std::sync::Mutex::new(Figures::default()),
        customers: clients.customers,
        agents: clients.agents,
        reader: clients.reader,
    })
}

async fn perform(
    stage: &Arc<Stage>,
    lane: &Lane,
    dialogues: &[Arc<Dialogue>],
    concurrency: usize,
) -> Vec<Played> {
    let plays = dialogues.iter().enumerate().map(|(number, dialogue)| {
        let play = play::play(stage.clone(), dialogue.clone(), number);
        let task = lane.spawn("play", play);
        async move {
            let played = task.await.unwrap_or_else(|end| Played {
                failure: Some(end.to_string()),
                ..Default::default()
            });
            (number, played)
        }
    });
    // `map` is lazy, so a task is spawned only when the concurrency limit allows it.
    let plays = futures::stream::iter(plays).buffer_unordered(concurrency);
    let by_number: BTreeMap<usize, Played> = plays.collect().await;
    by_number.into_values().collect()
}

/// Reads every transcript from the third node, prints the first mismatches and returns their total
/// number.
async fn compare(stage: &Stage, dialogues: &[Arc<Dialogue>], played: &[Played]) -> u64 {
    let checks = dialogues
        .iter()
        .zip(played)
        .map(|(dialogue, played)| async move {
            let mut found: Vec<String> = played.failure.iter().cloned().collect();
            if !played.conversation_id.is_empty() {
                match stage.read_back(&played.conversation_id).await {
                    Ok(read) => {
                        found.extend(verify::differences(&played.said, &read.items));
                        found.extend(rating(played, &read.conversation));
                    }
                    Err(error) => found.push(format!("{error:#}")),
                }
            }
            (dialogue, played, found)
        });
    let mut checks = futures::stream::iter(checks).buffer_unordered(READS_AT_ONCE);
    let mut count = 0;
    while let Some((dialogue, played, found)) = checks.next().await {
        for difference in found {
            if count < DIFFERENCES_SHOWN {
                eprintln!("{} ({}): {difference}", dialogue.id, played.conversation_id);
            }
            count += 1;
        }
    }
    if count > DIFFERENCES_SHOWN {
        eprintln!("and {} more", count - DIFFERENCES_SHOWN);
    }
    u64::try_from(count).unwrap_or(u64::MAX)
}

impl From<Unread> for Failure {
    fn from(unread: Unread) -> Self {
        let sentence = unread.to_string();
        match unread {
            Unread::File { file, source } => Self::unreadable(&file, &source),
            Unread::Line { file, line, .. } => Self::plain(sentence)
                .with_reason("DIALOGUE_INVALID")
                .with_next(format!("fix line {line} of {}", file.display())),
            Unread::Empty => Self::usage(sentence).with_reason("NO_DIALOGUE").with_next(
                "a file with one JSON object per line; see the replay chapter of the manual",
            ),
        }
    }
}

fn rating(played: &Played, read: &api::ConversationSummary) -> Option<String> {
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
