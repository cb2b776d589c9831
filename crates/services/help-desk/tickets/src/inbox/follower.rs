//! Follows one cell for all streams of this node: its changes, its leader and the counts of views.
//!
//! Changes and counts come from this node's replica, or else from the leader's. A replica cannot tell
//! an idle cell from one that is cut off, so the follower also asks the leader for its revision.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join3;
use parking_lot::Mutex;
use proto_api::v1::Refusal;
use ticket_records::counts;
use tokio::time::{Instant, sleep};

use super::Inbox;
use super::changes::POLL_WAIT;
use super::subscriber::{Change, CountState, Subscriber};
use super::watcher::TICK_INTERVAL;
use crate::stored::replica_query::Kind;
use crate::stored::{CellChanges, ChangesQuery, CountQuery, ReplicaAnswer, ReplicaQuery};
use crate::{replica, views};

/// The pause between two reads of changes, in which they are coalesced.
const READ_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// How long a leader may take to answer, apart from its wait for changes.
const LEADER_WAIT: Duration = Duration::from_secs(2);
/// The number of streams whose views are counted in one snapshot, and share that work.
const STREAMS_PER_COUNT: usize = 100;
/// The number of streams in a round that are counted for changes outside their focus.
const TURNS_PER_ROUND: usize = 40;
const COUNT_PAUSE_MIN: Duration = Duration::from_secs(2);
const COUNT_PAUSE_MAX: Duration = Duration::from_secs(30);
/// How much longer than a round of counts the pause after it is, so that counting takes at most a
/// fifth of a thread.
const COUNT_PAUSE_FACTOR: u32 = 4;

/// What is known about a cell.
#[derive(Clone, Default)]
pub(super) struct CellStatus {
    /// True once the first read of changes has ended, even if it has failed.
    pub(super) has_started: bool,
    /// True if changes do not arrive.
    pub(super) is_missing: bool,
    /// The revision up to which changes have been read.
    revision: Option<u64>,
    /// The node that has last answered as the leader, or empty.
    leader: String,
}

pub(super) struct Follower {
    inbox: Arc<Inbox>,
    cell: u32,
    status: Mutex<CellStatus>,
}

impl Follower {
    pub(super) fn new(inbox: Arc<Inbox>, cell: u32) -> Self {
        Self { inbox, cell, status: Mutex::default() }
    }

    pub(super) fn status(&self) -> CellStatus {
        self.status.lock().clone()
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self: Arc<Self>) {
        join3(self.follow_changes(), self.probe_leader(), self.count_views()).await;
    }

    async fn follow_changes(&self) {
        loop {
            let pause = match self.read_changes().await {
                Ok(answer) => {
                    // A count that these changes cause must see them.
                    self.status.lock().revision = Some(answer.revision);
                    self.publish(answer.changes.unwrap_or_default()).await;
                    READ_PAUSE
                }
                Err(_) => RETRY_PAUSE,
            };
            self.status.lock().has_started = true;
            sleep(pause).await;
        }
    }

    async fn read_changes(&self) -> Result<ReplicaAnswer, Refusal> {
        let context = &self.inbox.service.context;
        let status = self.status();
        if let Ok(answer) = self.inbox.changes.read(context, self.cell, status.revision).await {
            return Ok(answer);
        }
        let kind = Some(Kind::Changes(ChangesQuery { after: status.revision }));
        let query = ReplicaQuery { cell: self.cell, min_revision: 0, kind };
        replica::ask_leader(context, &query, &status.leader, POLL_WAIT + LEADER_WAIT).await
    }

    /// Hands changes to every stream. The work grows with both, so it runs on the compute pool.
    async fn publish(&self, changes: CellChanges) {
        if changes == CellChanges::default() {
            return;
        }
        let cell = self.cell;
        let subscribers = self.inbox.subscribers();
        let tickets = changes.tickets.into_iter().map(Change::new).map(Arc::new);
        let tickets = Vec::from_iter(tickets);
        if changes.is_incomplete {
            self.inbox.recent.lock().note_gap();
        }
        // A focus that is set after a stream has skipped these changes must find them here.
        self.inbox.recent.lock().extend(&tickets, Instant::now());
        self.inbox.viewer_changes.lock().extend(&changes.topics);
        let publish = move || {
            for subscriber in subscribers {
                subscriber.add_tickets(cell, &tickets);
                subscriber.add_topics(&changes.topics);
                if changes.is_incomplete {
                    subscriber.invalidate();
                }
            }
        };
        self.inbox.service.context.env.compute.run(publish).await;
    }

    /// Finds the leader, and checks that the changes have reached its previous revision.
    async fn probe_leader(&self) {
        let context = &self.inbox.service.context;
        let query = ReplicaQuery { cell: self.cell, min_revision: 0, kind: None };
        let mut expected_revision = 0;
        loop {
            let leader = self.status().leader;
            let answer = replica::ask_leader(context, &query, &leader, LEADER_WAIT).await.ok();
            {
                let mut status = self.status.lock();
                let is_behind = status.revision.unwrap_or(0) < expected_revision;
                status.is_missing = answer.is_none() || is_behind;
                let answer = answer.unwrap_or_default();
                status.leader = answer.node;
                expected_revision = answer.revision;
            }
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn count_views(&self) {
        loop {
            sleep(TICK_INTERVAL).await;
            let started = Instant::now();
            let outdated = self.next_to_count();
            if outdated.is_empty() {
                continue;
            }
            for subscribers in outdated.chunks(STREAMS_PER_COUNT) {
                self.count(subscribers).await;
            }
            drop(outdated);
            let pause = started.elapsed() * COUNT_PAUSE_FACTOR;
            sleep(pause.clamp(COUNT_PAUSE_MIN, COUNT_PAUSE_MAX)).await;
        }
    }

    /// Returns the streams whose counts are due. Those that only other people's work has outdated
    /// take turns, so that a busy cell does not count every stream in every round.
    fn next_to_count(&self) -> Vec<Arc<Subscriber>> {
        let mut due = Vec::new();
        let mut waiting = Vec::new();
        for subscriber in self.inbox.subscribers() {
            match subscriber.count_state(self.cell) {
                CountState::Current => {}
                CountState::Outdated { since } => waiting.push((since, subscriber)),
                CountState::Due => due.push(subscriber),
            }
        }
        waiting.sort_by_key(|(since, _)| *since);
        due.extend(waiting.into_iter().take(TURNS_PER_ROUND).map(|(_, subscriber)| subscriber));
        due
    }

    async fn count(&self, subscribers: &[Arc<Subscriber>]) {
        let service = &self.inbox.service;
        let mut callers = Vec::new();
        let mut all_views = Vec::new();
        for subscriber in subscribers {
            subscriber.begin_count(self.cell);
            // `ListTicketViews` reports saved views that are corrupt.
            let views =
                views::local(service, &subscriber.caller).unwrap_or_else(|_| views::standard());
            callers.push(counts::caller_views(&subscriber.caller, &views));
            all_views.push(views);
        }
        let status = self.status();
        let query = ReplicaQuery {
            cell: self.cell,
            min_revision: status.revision.unwrap_or(0),
            kind: Some(Kind::Counts(CountQuery { callers })),
        };
        let answer = replica::ask(service, &query, &status.leader).await;
        let mut counts = answer.unwrap_or_default().counts.into_iter();
        let cells = service.context.store.cells();
        for (subscriber, views) in subscribers.iter().zip(all_views) {
            let counted = counts.next().map(|counts| counts.views);
            subscriber.finish_count(self.cell, &cells, views, counted);
        }
    }
}
