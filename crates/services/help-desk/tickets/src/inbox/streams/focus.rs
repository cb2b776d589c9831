//! Which changes a stream carries, once its client has said what it shows.
//!
//! Without a focus, the cost of the streams grows with the number of staff times the rate of changes.
//! A client reads a list while it reports the new focus, so the node keeps its recent changes, and
//! sends those that have just come into focus.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use proto_api::v1::Principal;
use tokio::time::Instant;

use crate::inbox::streams::subscriber::{Change, Version};
use crate::model::policy::Policy;
use crate::v1::{InboxFocus, Ticket, TicketView};
use crate::views::criteria::Criteria;

/// How long a change is kept. A client has this long to report a focus after it has begun to read.
const RECENT_PERIOD: Duration = Duration::from_secs(10);
/// The number of changes that are kept, which suffices for 200 a second.
const RECENT_MAX: usize = 2_000;

/// A focus, with the filters of its views.
pub struct Focus<'a> {
    caller: &'a Principal,
    /// `None` stands for every ticket.
    shown: Option<&'a InboxFocus>,
    views: Vec<Criteria<'a>>,
}

impl<'a> Focus<'a> {
    /// Resolves what a client shows against its views.
    pub fn new(
        policy: &'a Policy,
        caller: &'a Principal,
        views: &[TicketView],
        shown: Option<&'a InboxFocus>,
    ) -> Self {
        let criteria = |id: &String| {
            // A view that has only just been saved is unknown, and may contain any ticket.
            let view = views.iter().find(|view| view.view_id == *id);
            let filter = view.and_then(|view| view.filter.clone());
            Criteria::new(policy, caller, filter.unwrap_or_default())
        };
        let view_ids = shown.into_iter().flat_map(|shown| &shown.view_ids);
        Self { caller, shown, views: view_ids.map(criteria).collect() }
    }

    /// Returns true if a ticket is in focus, or was before this change.
    pub fn includes(&self, change: &Change) -> bool {
        let Some(shown) = self.shown else { return true };
        let is_shown = |version: &Version| {
            names(shown, &version.ticket) || self.views.iter().any(|view| version.is_in(view))
        };
        change.involves(self.caller) || change.versions().any(is_shown)
    }
}

/// Returns true if a focus names a ticket, its customer, or something that it belongs to.
fn names(shown: &InboxFocus, ticket: &Ticket) -> bool {
    let ids = [&ticket.ticket_id, &ticket.parent_id, &ticket.problem_id, &ticket.conversation_id];
    let mut ids = ids.into_iter().chain(&ticket.conversation_ids);
    shown.customers.contains(&ticket.customer) || ids.any(|id| shown.ids.contains(id))
}

/// The latest changes of all cells, oldest first.
#[derive(Default)]
pub struct RecentChanges {
    changes: VecDeque<(Instant, Arc<Change>)>,
    /// When the latest change was made that was dropped before its time.
    last_dropped: Option<Instant>,
}

impl RecentChanges {
    /// Adds changes that were made at `now`.
    pub fn extend(&mut self, changes: &[Arc<Change>], now: Instant) {
        self.changes.extend(changes.iter().map(|change| (now, change.clone())));
        while self.changes.len() > RECENT_MAX {
            self.last_dropped = self.changes.pop_front().map(|(made, _)| made);
        }
    }

    /// Forgets everything after missed changes, which may have hidden or erased these tickets.
    pub fn note_gap(&mut self) {
        self.last_dropped = self.changes.back().map(|(made, _)| *made).or(self.last_dropped);
        self.changes.clear();
    }

    /// Forgets the changes that are older than ten seconds.
    pub fn expire(&mut self) {
        while self.changes.pop_front_if(|(made, _)| made.elapsed() > RECENT_PERIOD).is_some() {}
    }

    /// Returns false if changes of the period have been dropped.
    pub fn is_complete(&self) -> bool {
        self.last_dropped.is_none_or(|made| made.elapsed() > RECENT_PERIOD)
    }

    /// Returns the changes, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Change>> {
        self.changes.iter().map(|(_, change)| change)
    }
}
