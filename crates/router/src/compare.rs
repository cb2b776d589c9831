//! Periodically reconciles shared work with other cells and detects unreachable cells.
//!
//! This runs only on the serving leader. A cell counts as unreachable only after several failed
//! requests from the current leader, and the duration is measured in cell time. `acd::cross_cell`
//! decides the consequences.

use std::collections::BTreeMap;
use std::time::Duration;

use domain::cell::across::{InCommon, Unknown};
use domain::ids::{CellId, CellTime};
use futures::future::join_all;
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{ClaimStatusRequest, ClaimedAgent};
use tokio::time::sleep;

use crate::run::RouterParts;

/// Interval between requests to each cell that shares work with this one. It matches the agent
/// heartbeat interval.
const ASK_EVERY: Duration = Duration::from_secs(5);
/// Number of consecutive failed requests after which a cell is unreachable. A leader election takes
/// less time than that.
const UNANSWERED_MIN: u32 = 3;

/// Tracks when other cells last responded. Like agent heartbeats, this is kept only in the leader's
/// memory.
#[derive(Debug, Default)]
struct Hearing {
    cells: BTreeMap<CellId, Heard>,
    /// The time of the last round. A cell that shared no work until then was not queried, so its
    /// silence starts no earlier.
    looked_at: CellTime,
}

#[derive(Debug, Clone, Copy)]
struct Heard {
    /// The time of the last response. Without one, silence is measured from the last leader start,
    /// which gives every cell the full timeout.
    at: CellTime,
    unanswered: u32,
}

impl Hearing {
    /// Records whether a cell responded. If it is now unreachable, returns the time since which it
    /// has been silent.
    fn note(&mut self, cell: CellId, answered: bool, now: CellTime) -> Option<CellTime> {
        let first = Heard {
            at: self.looked_at,
            unanswered: 0,
        };
        let heard = self.cells.entry(cell).or_insert(first);
        if answered {
            *heard = Heard {
                at: now,
                unanswered: 0,
            };
            return None;
        }
        heard.unanswered = heard.unanswered.saturating_add(1);
        (heard.unanswered >= UNANSWERED_MIN).then_some(heard.at)
    }
}

impl RouterParts {
    /// Reconciles with other cells and proposes the resulting commands, until `stop` is canceled.
    pub(crate) async fn compare(&self) {
        let mut hearing = Hearing::default();
        loop {
            tokio::select! {
                biased;
                () = self.stop.stopped() => return,
                () = sleep(ASK_EVERY) => {}
            }
            let mut silent = BTreeMap::new();
            match self.handle.serves() {
                true => self.compare_all(&mut hearing, &mut silent).await,
                false => hearing = Hearing::default(),
            }
            self.handle.note_silent(silent);
        }
    }

    async fn compare_all(&self, hearing: &mut Hearing, silent: &mut BTreeMap<CellId, u64>) {
        let view = self.handle.view();
        let looked_at = view.now();
        let cells = self.neighbours.cells().into_iter();
        let shared = cells.map(|cell| {
            let in_common = view.with(|ours, _| ours.state().in_common_with(cell));
            (cell, in_common)
        });
        let waits_for = |cell| view.with(|ours, _| ours.state().waits_for(cell));
        let shared = shared.filter(|(cell, common)| !common.is_empty() || waits_for(*cell));
        let shared: BTreeMap<CellId, InCommon> = shared.collect();
        hearing.cells.retain(|cell, _| shared.contains_key(cell));
        let asked = shared.into_iter();
        let asked =
            asked.map(|(cell, common)| async move { (cell, self.status(cell, common).await) });
        for (cell, unknown) in join_all(asked).await {
            let due = view.with(|ours, _| {
                let (state, now) = (ours.state(), view.now_beside(ours));
                let silent_since = hearing.note(cell, unknown.is_some(), now);
                match (unknown, silent_since) {
                    (Some(unknown), _) => state.due_without(cell, &unknown),
                    (None, None) => Vec::new(),
                    (None, Some(since)) => {
                        silent.insert(cell, state.meta().leader.elapsed_ms(since, now));
                        state.due_with_silent(cell, since, now)
                    }
                }
            });
            if !due.is_empty() {
                let (ours, other, entries) = (self.cell.0, cell.0, due.len());
                tracing::warn!(
                    cell = ours,
                    other,
                    entries,
                    "abandoning shared work because another cell has no record of it or is unreachable"
                );
            }
            self.log_all(due).await;
        }
        hearing.looked_at = looked_at;
    }

    /// Returns the shared work that another cell has no record of, or `None` if its leader did not
    /// respond.
    async fn status(&self, cell: CellId, common: InCommon) -> Option<Unknown> {
        let agents = common
            .claims
            .into_iter()
            .map(|(whose, claims)| ClaimedAgent {
                agent: whose.agent.to_string(),
                session: whose.session.0,
                claims,
            });
        let request = Request::ClaimStatus(ClaimStatusRequest {
            cell: self.cell.0,
            agents: agents.collect(),
            slots: common.slots,
        });
        match self.ask(cell, request).await {
            Some(Response::ClaimStatus(unknown)) => Some(Unknown {
                claims: unknown.claims,
                slots: unknown.slots,
            }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEST: CellId = CellId(2);

    #[test]
    fn cell_is_unreachable_since_last_response_after_several_failures() {
        let mut hearing = Hearing::default();
        let mut note = |answered, s: u64| hearing.note(WEST, answered, CellTime(s * 1_000));
        assert_eq!(note(true, 100), None);
        assert_eq!(note(false, 105), None);
        assert_eq!(note(false, 110), None);
        assert_eq!(note(false, 115), Some(CellTime(100_000)));
        assert_eq!(note(true, 120), None);
        assert_eq!(note(false, 125), None, "a response resets the failure count");
    }

    #[test]
    fn new_leader_needs_several_failures_to_mark_cell_unreachable() {
        let mut hearing = Hearing::default();
        let mut note = |s: u64| hearing.note(WEST, false, CellTime(s * 1_000));
        assert_eq!((note(5), note(10)), (None, None));
        assert_eq!(note(15), Some(CellTime(0)), "silence is measured from the leader's start");
    }
}
