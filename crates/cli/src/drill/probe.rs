//! Drill probes: poll conversations as a customer's client would, to measure downtime and detect
//! data loss.
//!
//! Each conversation is polled at most four times per second on each route. After the drill, the
//! earlier transcripts are compared item by item, ignoring display names. `record` turns the
//! results into a report.

use std::time::Duration;

use client::api::change::Kind as ChangeKind;
use client::api::item::Content;
use client::api::{self, Item};
use client::{CallError, Client, Kind};
use futures::future::join_all;
use runtime::{Lane, Task};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::replay::figures::Times;

/// Maximum number of conversations to probe.
const PROBED_MAX: usize = 50;
/// Delay between two polls of the same conversation.
const CALL_EVERY: Duration = Duration::from_millis(250);
/// Maximum number of transcript items to compare per conversation.
const ITEMS_MAX: u32 = 500;

/// The downtime and data loss that the probes observed.
#[derive(Debug, Default)]
pub struct Seen {
    /// The longest time that each conversation was unreadable for clients connected to other sites.
    pub elsewhere: Times,
    /// The longest time that each conversation was unreadable for clients connected to the drilled
    /// site.
    pub through: Times,
    /// Number of messages and events compared.
    pub items: u64,
    /// Number of compared items that were missing or changed.
    pub lost: u64,
    /// Number of conversations that were not compared because they were unreadable after the drill.
    pub unread: u64,
}

/// The conversations to probe, with their transcripts from before the drill.
pub struct Probes {
    elsewhere: Client,
    through: Client,
    said: Vec<(String, Vec<Item>)>,
}

/// Probes that are currently polling.
pub struct Probing {
    probes: Probes,
    over: watch::Sender<bool>,
    elsewhere: Vec<Task<Duration>>,
    through: Vec<Task<Duration>>,
}

impl Probes {
    /// Picks an evenly spaced sample of conversations and reads their transcripts through the
    /// drilled site, so that the client is connected to it when the outage starts.
    pub async fn prepare(elsewhere: &Client, through: &Client, among: &[String]) -> Self {
        let chosen = evenly(among, PROBED_MAX);
        let said =
            chosen.map(|id| async move { Some((id.clone(), read(through, id).await.ok()?)) });
        Self {
            elsewhere: elsewhere.clone(),
            through: through.clone(),
            said: join_all(said).await.into_iter().flatten().collect(),
        }
    }

    /// Starts polling on both routes. Polling continues until `end` is called.
    pub fn begin(self, lane: &Lane) -> Probing {
        let over = watch::Sender::new(false);
        let ask = |client: &Client| {
            let ids = self.said.iter().map(|(id, _)| id.clone());
            let asking =
                ids.map(|id| lane.spawn("probe", ask(client.clone(), id, over.subscribe())));
            asking.collect::<Vec<_>>()
        };
        let (elsewhere, through) = (ask(&self.elsewhere), ask(&self.through));
        Probing {
            probes: self,
            over,
            elsewhere,
            through,
        }
    }
}

impl Probing {
    /// Stops each probe after its current call, then compares the transcripts with those from
    /// before the drill.
    pub async fn end(self) -> Seen {
        self.over.send_replace(true);
        let mut seen = Seen::default();
        for (tasks, times) in [
            (self.elsewhere, &mut seen.elsewhere),
            (self.through, &mut seen.through),
        ] {
            let longest = join_all(tasks).await;
            longest.into_iter().flatten().for_each(|it| times.add(it));
        }
        let client = &self.probes.elsewhere;
        let reads = self.probes.said.iter().map(|(id, _)| read(client, id));
        let reads = join_all(reads).await;
        for ((_, before), after) in self.probes.said.iter().zip(reads) {
            let Ok(after) = after else {
                seen.unread += 1;
                continue;
            };
            seen.items += before.len() as u64;
            seen.lost += before.iter().filter(|item| !after.contains(item)).count() as u64;
        }
        seen
    }
}

/// Returns at most `limit` evenly spaced elements.
fn evenly(among: &[String], most: usize) -> impl Iterator<Item = &String> {
    let count = among.len().min(most);
    (0..count).map(move |nth| &among[nth * among.len() / count])
}

/// Polls a conversation until `stop` is set. Returns the longest wait for a response, including a
/// wait that never ended.
async fn ask(client: Client, id: String, over: watch::Receiver<bool>) -> Duration {
    let mut longest = Duration::ZERO;
    let mut since = Instant::now();
    while !*over.borrow() {
        let request = api::GetTranscriptRequest {
            conversation_id: id.clone(),
            page_size: 1,
            ..api::GetTranscriptRequest::default()
        };
        let answer = client.customer().get_transcript(request).await;
        longest = longest.max(since.elapsed());
        sleep(CALL_EVERY).await;
        if is_answered(&answer) {
            since = Instant::now();
        }
    }
    longest
}

/// Returns true if the cluster responded. A refusal counts as a response, because the final
/// comparison detects a missing conversation.
fn is_answered<A>(answer: &Result<A, CallError>) -> bool {
    let error = answer.as_ref().err();
    error.is_none_or(|error| error.kind == Kind::Refused)
}

async fn read(client: &Client, id: &str) -> Result<Vec<Item>, CallError> {
    let request = api::GetTranscriptRequest {
        conversation_id: id.to_owned(),
        page_size: ITEMS_MAX,
        ..api::GetTranscriptRequest::default()
    };
    let read = client.customer().get_transcript(request).await?;
    Ok(read.items.into_iter().map(unnamed).collect())
}

/// Removes display names from an item. A customer or the routing configuration can change them
/// during the drill.
fn unnamed(mut item: Item) -> Item {
    let author = match &mut item.content {
        Some(Content::Message(message)) => message.author.as_mut(),
        Some(Content::Change(change)) => {
            if change.kind() == ChangeKind::Transferred {
                change.text.clear();
            }
            change.by.as_mut()
        }
        None => None,
    };
    if let Some(author) = author {
        author.display_name.clear();
    }
    item
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_at_most_fifty_conversations() {
        let chosen = |count: usize| {
            let all: Vec<String> = (0..count).map(|at| at.to_string()).collect();
            let chosen: Vec<String> = evenly(&all, PROBED_MAX).cloned().collect();
            (chosen.len(), chosen.last().cloned())
        };
        assert_eq!(chosen(0), (0, None));
        assert_eq!(chosen(1), (1, Some("0".to_owned())));
        assert_eq!(chosen(51), (50, Some("49".to_owned())));
        assert_eq!(chosen(1_000), (50, Some("980".to_owned())));
    }

    #[test]
    fn display_name_change_is_not_data_loss() {
        let said = |name: &str, text: &str| Item {
            sequence: 1,
            content: Some(Content::Message(api::Message {
                text: text.to_owned(),
                author: Some(api::Author {
                    name: "ann".to_owned(),
                    display_name: name.to_owned(),
                    ..api::Author::default()
                }),
                ..api::Message::default()
            })),
            ..Item::default()
        };
        assert_eq!(unnamed(said("", "hello")), unnamed(said("Ann", "hello")));
        assert_ne!(unnamed(said("", "hello")), unnamed(said("", "hallo")));
    }

    #[test]
    fn refusal_counts_as_response_but_timeout_does_not() {
        let failed = |kind| {
            is_answered::<()>(&Err(CallError {
                reason: api::ErrorReason::Unspecified,
                message: String::new(),
                metadata: Default::default(),
                retry_after: None,
                kind,
            }))
        };
        assert!(is_answered(&Ok(())) && failed(Kind::Refused));
        assert!(!failed(Kind::TimedOut) && !failed(Kind::Later));
    }
}
