//! Follows one cell for all streams of this node: its changes and the counts of views.
//!
//! Changes and counts come from this node's replica, or else from the leader's. A replica cannot tell
//! an idle cell from one that is cut off, so the follower also asks the leader for its revision.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join3;
use kit::CELL_WAIT;
use parking_lot::Mutex;
use proto_api::v1::Refusal;
use tokio::time::{Instant, sleep, timeout};

use super::Inbox;
use super::changes::POLL_WAIT;
use super::watcher::TICK_INTERVAL;
use crate::inbox::streams::placements::Placements;
use crate::inbox::streams::subscriber::{Change, Subscriber};
use crate::inbox::streams::view_counts::CountState;
use crate::stored::replica_query::Kind;
use crate::stored::{
    CallerViews, CellChanges, ChangesQuery, CountQuery, ReplicaAnswer, ReplicaQuery, ResidentSearch,
};
use crate::views::{self, replica};

/// The pause between two reads of changes, in which they are coalesced.
const READ_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// How long a leader may take to answer, apart from its wait for changes.
const LEADER_WAIT: Duration = Duration::from_secs(2);
/// The number of streams whose views are counted in one snapshot, and share that work.
const STREAMS_PER_COUNT: usize = 100;
/// The number of streams in a round that have outdated views counted, such as searches.
const TURNS_PER_ROUND: usize = 40;
const COUNT_PAUSE_MIN: Duration = Duration::from_secs(2);
const COUNT_PAUSE_MAX: Duration = Duration::from_secs(8);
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
}

pub(super) struct Follower {
    inbox: Arc<Inbox>,
    cell: u32,
    status: Mutex<CellStatus>,
    /// Held while the streams have not all got the changes up to the status's revision.
    publishing: tokio::sync::Mutex<()>,
}

impl Follower {
    pub(super) fn new(inbox: Arc<Inbox>, cell: u32) -> Self {
        Self { inbox, cell, status: Mutex::default(), publishing: tokio::sync::Mutex::default() }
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
                    let _publishing = self.publishing.lock().await;
                    self.status.lock().revision = Some(answer.revision);
                    self.publish(answer.changes.unwrap_or_default()).await;
                    READ_PAUSE
                }
                Err(_) => RETRY_PAUSE,
            };
            let had_started = std::mem::replace(&mut self.status.lock().has_started, true);
            if !had_started {
                self.inbox.follower_started.notify_one();
            }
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
        replica::ask_leader(context, &query, POLL_WAIT + LEADER_WAIT).await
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
            let mut placements = Placements::new(&tickets);
            for subscriber in subscribers {
                subscriber.add_tickets(cell, &mut placements);
                subscriber.add_topics(&changes.topics);
                if changes.is_incomplete {
                    subscriber.invalidate();
                }
            }
        };
        self.inbox.service.context.env.compute.run(publish).await;
    }

    /// Checks that the leader answers, and that the changes have reached its previous revision.
    async fn probe_leader(&self) {
        let mut expected_revision = 0;
        loop {
            let revision = self.leader_revision().await;
            {
                let mut status = self.status.lock();
                let is_behind = status.revision.unwrap_or(0) < expected_revision;
                status.is_missing = revision.is_none() || is_behind;
            }
            expected_revision = revision.unwrap_or(0);
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn leader_revision(&self) -> Option<u64> {
        let service = &self.inbox.service;
        let query = ReplicaQuery { cell: self.cell, min_revision: 0, kind: None };
        if let Ok(answer) = replica::ask_leader(&service.context, &query, LEADER_WAIT).await {
            return Some(answer.revision);
        }

        // A query to the store costs a quorum's answer, but it finds a new leader.
        timeout(LEADER_WAIT, replica::current_revision(service, self.cell)).await.ok()?.ok()
    }

    async fn count_views(&self) {
        loop {
            sleep(TICK_INTERVAL).await;
            let started = Instant::now();
            let outdated = self.next_to_count();
            if outdated.is_empty() || !self.status().has_started {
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

    /// Returns the streams whose counts are due. Those that have valid counts for other views take
    /// turns, so that a busy cell does not repeat every stream's searches in every round.
    fn next_to_count(&self) -> Vec<Arc<Subscriber>> {
        let mut due = Vec::new();
        let mut waiting = Vec::new();
        for subscriber in self.inbox.subscribers() {
            let state = subscriber.counter().state(self.cell);
            match state {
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
        let publishing = self.publishing.lock().await;
        let status = self.status();
        let mut callers = Vec::new();
        for subscriber in subscribers {
            // `ListTicketViews` reports saved views that are corrupt.
            let (views, unloaded) = match views::local(service, &subscriber.caller) {
                Ok(local) => (local.views, local.unloaded),
                Err(_) => (views::standard(), Vec::new()),
            };
            subscriber.set_views(views);
            let filters = subscriber.counter().begin_count(self.cell);
            self.count_again_with(unloaded, subscriber);
            callers.push(CallerViews { caller: Some(subscriber.caller.clone()), filters });
        }
        drop(publishing);
        let answer = self.read_counts(&status, CountQuery { callers }).await;
        let mut counts = answer.unwrap_or_default().counts.into_iter();
        for subscriber in subscribers {
            subscriber.counter().finish_count(self.cell, counts.next().map(|counts| counts.views));
        }
    }

    /// Loads the words of saved searches in the background, because their cell may not answer.
    fn count_again_with(&self, unloaded: Vec<ResidentSearch>, subscriber: &Arc<Subscriber>) {
        for search in unloaded {
            let service = self.inbox.service.clone();
            let subscriber = subscriber.clone();
            let load = async move {
                if matches!(service.load_words(&search).await, Ok(Some(_))) {
                    subscriber.counter().invalidate();
                }
            };
            self.inbox.service.context.env.edge.spawn("saved search", load).detach();
        }
    }

    /// Counts views in the snapshot from which the status's changes were read.
    async fn read_counts(&self, status: &CellStatus, views: CountQuery) -> Option<ReplicaAnswer> {
        let kind = Some(Kind::CountsAtRevision(views));
        let query = ReplicaQuery { cell: self.cell, min_revision: status.revision?, kind };
        if let Ok(answer) = self.inbox.answer(&query).await {
            return Some(answer);
        }
        let context = &self.inbox.service.context;
        replica::ask_leader(context, &query, CELL_WAIT).await.ok()
    }
}
