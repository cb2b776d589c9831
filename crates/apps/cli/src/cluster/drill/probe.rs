//! Drill probes: poll conversations during a simulated site outage as a customer's client would, to
//! measure downtime and detect data loss.
//!
//! Each conversation is polled on two routes, through the isolated site and through the other
//! sites, at most four times per second on each. After the drill, the earlier transcripts are
//! compared item by item, ignoring display names. `record` turns the results into a report.

use std::time::Duration;

use cli_services::support::latency::LatencyHistogram;
use client::api::conversation_change::Kind as ChangeKind;
use client::api::transcript_item::Content;
use client::api::{self, TranscriptItem};
use client::{CallError, CallErrorKind, Client};
use futures::future::join_all;
use platform::{Executor, Task};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Maximum number of conversations to probe.
const PROBED_MAX: usize = 50;
/// Delay between two polls of the same conversation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of transcript items to compare per conversation.
const ITEMS_MAX: u32 = 500;

/// The downtime and data loss that the probes observed.
#[derive(Debug, Default)]
pub struct ProbeResults {
    /// The longest time that each conversation was unreadable for clients connected to other sites.
    pub via_others: LatencyHistogram,
    /// The longest time that each conversation was unreadable for clients connected to the site
    /// that the drill isolated.
    pub via_site: LatencyHistogram,
    /// Number of transcript messages and events compared before and after the drill.
    pub items: u64,
    /// Number of transcript items from before the drill that were missing or changed afterward.
    pub lost: u64,
    /// Number of conversations that were not compared because they were unreadable after the drill.
    pub unreadable: u64,
}

/// The conversations to probe, with their transcripts from before the drill.
pub struct Probes {
    via_others: Client,
    via_site: Client,
    transcripts: Vec<(String, Vec<TranscriptItem>)>,
}

/// Probes that are currently polling.
pub struct RunningProbes {
    probes: Probes,
    stop: watch::Sender<bool>,
    via_others: Vec<Task<Duration>>,
    via_site: Vec<Task<Duration>>,
}

impl Probes {
    /// Picks an evenly spaced sample of conversations and reads their transcripts through the site
    /// that will be isolated, so that the client is connected to it when the outage starts.
    pub async fn prepare(via_others: &Client, via_site: &Client, candidates: &[String]) -> Self {
        let chosen = sample_evenly(candidates, PROBED_MAX);
        let reads =
            chosen.map(|id| async move { Some((id.clone(), read(via_site, id).await.ok()?)) });
        Self {
            via_others: via_others.clone(),
            via_site: via_site.clone(),
            transcripts: join_all(reads).await.into_iter().flatten().collect(),
        }
    }

    /// Starts polling each conversation through both the isolated site and the other sites. Polling
    /// continues until `end` is called.
    pub fn start(self, executor: &Executor) -> RunningProbes {
        let stop = watch::Sender::new(false);
        let ask = |client: &Client| {
            let ids = self.transcripts.iter().map(|(id, _)| id.clone());
            let tasks =
                ids.map(|id| executor.spawn("probe", probe(client.clone(), id, stop.subscribe())));
            tasks.collect::<Vec<_>>()
        };
        let (via_others, via_site) = (ask(&self.via_others), ask(&self.via_site));
        RunningProbes { probes: self, stop, via_others, via_site }
    }
}

impl RunningProbes {
    /// Stops each probe after its current call, then compares the transcripts with those from
    /// before the drill.
    pub async fn end(self) -> ProbeResults {
        self.stop.send_replace(true);
        let mut results = ProbeResults::default();
        for (tasks, times) in
            [(self.via_others, &mut results.via_others), (self.via_site, &mut results.via_site)]
        {
            let longest = join_all(tasks).await;
            longest.into_iter().flatten().for_each(|duration| times.record(duration));
        }
        let client = &self.probes.via_others;
        let reads = self.probes.transcripts.iter().map(|(id, _)| read(client, id));
        let reads = join_all(reads).await;
        for ((_, before), after) in self.probes.transcripts.iter().zip(reads) {
            let Ok(after) = after else {
                results.unreadable += 1;
                continue;
            };
            results.items += before.len() as u64;
            results.lost += before.iter().filter(|item| !after.contains(item)).count() as u64;
        }
        results
    }
}

/// Returns at most `limit` evenly spaced elements.
fn sample_evenly(candidates: &[String], limit: usize) -> impl Iterator<Item = &String> {
    let count = candidates.len().min(limit);
    (0..count).map(move |nth| &candidates[nth * candidates.len() / count])
}

/// Polls a conversation until `stop` is set. Returns the longest wait for a response, including a
/// wait that never ended.
async fn probe(client: Client, id: String, stop: watch::Receiver<bool>) -> Duration {
    let mut longest = Duration::ZERO;
    let mut since = Instant::now();
    while !*stop.borrow() {
        let request = api::GetTranscriptRequest {
            conversation_id: id.clone(),
            page_size: 1,
            ..api::GetTranscriptRequest::default()
        };
        let answer = client.customer().get_transcript(request).await;
        longest = longest.max(since.elapsed());
        sleep(POLL_INTERVAL).await;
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
    error.is_none_or(|error| error.kind == CallErrorKind::Refused)
}

async fn read(client: &Client, id: &str) -> Result<Vec<TranscriptItem>, CallError> {
    let request = api::SupervisorServiceGetTranscriptRequest {
        conversation_id: id.to_owned(),
        page_size: ITEMS_MAX,
        ..Default::default()
    };
    let read = client.supervisor().get_transcript(request).await?;
    Ok(read.items.into_iter().map(without_display_names).collect())
}

/// Removes display names from an item. A customer or the routing configuration can change them
/// during the drill.
fn without_display_names(mut item: TranscriptItem) -> TranscriptItem {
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
            let chosen: Vec<String> = sample_evenly(&all, PROBED_MAX).cloned().collect();
            (chosen.len(), chosen.last().cloned())
        };
        assert_eq!(chosen(0), (0, None));
        assert_eq!(chosen(1), (1, Some("0".to_owned())));
        assert_eq!(chosen(51), (50, Some("49".to_owned())));
        assert_eq!(chosen(1_000), (50, Some("980".to_owned())));
    }

    #[test]
    fn display_name_change_is_not_data_loss() {
        let item = |name: &str, text: &str| TranscriptItem {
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
            ..TranscriptItem::default()
        };
        assert_eq!(
            without_display_names(item("", "hello")),
            without_display_names(item("Ann", "hello"))
        );
        assert_ne!(
            without_display_names(item("", "hello")),
            without_display_names(item("", "hallo"))
        );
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
        assert!(is_answered(&Ok(())) && failed(CallErrorKind::Refused));
        assert!(!failed(CallErrorKind::TimedOut) && !failed(CallErrorKind::RetryLater));
    }
}
