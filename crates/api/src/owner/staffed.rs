//! Checks whether other cells have agents who can serve a conversation of this cell.
//!
//! For a new conversation, other cells are queried only if this cell has no eligible agent. The
//! query has a short timeout and does not block other customers. The ACD chooses the customer's
//! greeting, and `router` finds the agent.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use domain::cell::command::Open;
use domain::cell::conversation::Conversation;
use domain::ids::CellId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use pb::api::v1::CellVerdict;
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{IdleSlotsRequest, Room, WorkKind};
use tokio::time::{Instant, timeout};
use wire::plan::residency_to_wire;

use super::CellOwner;
use super::others::{Asked, Others};

/// Timeout for querying other cells, in milliseconds: two round trips around the world.
const PATIENCE_MS: u64 = 500;
/// How long the staffing of other cells is cached.
const TOLD_FOR: Duration = Duration::from_secs(1);

impl CellOwner {
    /// Returns true if this cell has no eligible agent for a new conversation but another cell
    /// does.
    pub(super) async fn is_staffed_elsewhere(&self, open: &Open) -> bool {
        let Some(others) = self.others.as_ref().filter(|_| !open.bot_first) else {
            return false;
        };
        let kind = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let known = state.customer(&open.account, &open.customer);
            if known.is_some_and(|customer| customer.open.is_some()) {
                return None;
            }
            let queue = state.queue_for(open)?;
            let channel = &state.plan()?.accounts.get(&open.account)?.channel;
            let residency = state.residency_of(&open.account);
            let staffed = state.staffed_from(&queue, residency);
            staffed.is_none().then(|| WorkKind {
                queue: queue.to_string(),
                channel: channel.to_string(),
                widened: 0,
                residency: residency_to_wire(residency),
            })
        });
        let Some(kind) = kind else {
            return false;
        };
        if let Some(told) = others.told(&kind) {
            return told;
        }
        let asked = others.beside(self.cell);
        let asked: FuturesUnordered<_> = asked.map(|cell| others.room(cell, &kind)).collect();
        let is_staffed = |room: Option<Room>| room.is_some_and(|room| room.staffed_from.is_some());
        let told = asked.any(|room| std::future::ready(is_staffed(room))).await;
        others.note(kind, told);
        told
    }

    /// Returns the display name of this cell.
    pub(super) fn name(&self) -> String {
        self.name_of(self.cell)
    }

    /// Returns the display name of a cell.
    pub(super) fn name_of(&self, cell: CellId) -> String {
        let others = self.others.as_ref();
        others.map_or_else(|| cell.to_string(), |others| others.homes.name_of(cell))
    }

    /// Queries every other cell for its staffing and load for a conversation that is waiting here.
    pub(super) async fn look_elsewhere(&self, found: &Conversation) -> Vec<CellVerdict> {
        let Some(others) = &self.others else {
            return Vec::new();
        };
        let residency = self.handle.view().with(|cell, _| {
            let residency = cell.state().residency_of(&found.account);
            residency_to_wire(residency)
        });
        let kind = WorkKind {
            queue: found.queue.to_string(),
            channel: found.channel.to_string(),
            widened: found.widened.into(),
            residency,
        };
        let kind = &kind;
        let asked = others.beside(self.cell).map(|cell| async move {
            let room = others.room(cell, kind).await;
            let answered = room.is_some();
            let room = room.unwrap_or_default();
            CellVerdict {
                cell: others.homes.name_of(cell),
                answered,
                staffed: room.staffed_from.is_some(),
                idle: room.idle,
                waiting: room.waiting,
            }
        });
        futures::future::join_all(asked).await
    }
}

/// Maps a queue and its residency sites to whether another cell staffs it, and when that was
/// determined.
pub(super) type Staffed = BTreeMap<(String, Vec<String>), (bool, Instant)>;

impl Others {
    fn staffed(&self) -> MutexGuard<'_, Staffed> {
        self.staffed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached staffing result, if it is fresh. Caching avoids a query for every
    /// customer in a burst.
    fn told(&self, kind: &WorkKind) -> Option<bool> {
        let staffed = self.staffed();
        let of = (kind.queue.clone(), kind.residency.clone());
        let (told, at) = staffed.get(&of)?;
        (at.elapsed() < TOLD_FOR).then_some(*told)
    }

    fn note(&self, kind: WorkKind, told: bool) {
        let mut staffed = self.staffed();
        staffed.insert((kind.queue, kind.residency), (told, Instant::now()));
        staffed.retain(|_, (_, at)| at.elapsed() < TOLD_FOR);
    }

    /// Returns all running cells except `own`.
    fn beside(&self, own: CellId) -> impl Iterator<Item = CellId> {
        let cells = self.homes.cells().into_iter();
        cells.filter(move |cell| *cell != own)
    }

    /// Queries a cell's load for one kind of work. Returns `None` if the call fails or times out.
    async fn room(&self, cell: CellId, kind: &WorkKind) -> Option<Room> {
        let asked = IdleSlotsRequest {
            kinds: vec![kind.clone()],
        };
        let cell = Asked {
            within_ms: PATIENCE_MS,
            ..Asked::cell(cell)
        };
        let asking = self.ask(cell, Request::IdleSlots(asked));
        let answer = timeout(Duration::from_millis(PATIENCE_MS), asking).await;
        match answer {
            Ok(Ok(Response::IdleSlots(told))) => told.rooms.first().copied(),
            _ => None,
        }
    }
}
