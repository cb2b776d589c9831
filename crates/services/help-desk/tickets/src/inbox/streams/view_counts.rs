//! The counts of one stream's views, which follow the changes of tickets.
//!
//! A view is counted once in each cell. A ticket that enters or leaves it then adds or subtracts one.
//! It is counted again after missed changes or new rights, and if a change alone does not tell the new
//! count.
//!
//! Invariant: a count reads the revision up to which the changes were applied when it began. The
//! changes that arrive in the meantime are added to its result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::inbox::streams::placements::{BeforeAndAfter, FilterKey, Placement};
use crate::stored::ViewCount;
use crate::v1::{TicketFilter, TicketView, WatchInboxResponse};
use crate::views::counts::{self, COUNT_MAX};

/// The age at which a change has a view counted again. Adjustments can drift, because the index omits
/// a ticket for the earliest of its many participants.
const COUNT_AGE_MAX: Duration = Duration::from_secs(30 * 60);

/// Whether a stream's views in a cell must be counted.
#[derive(Clone, Copy, Default)]
pub enum CountState {
    /// The counts are valid.
    Current,
    /// Some of them must, and can wait for the stream's turn.
    Outdated {
        /// When they became outdated.
        since: Instant,
    },
    /// There is no valid count.
    #[default]
    Due,
}

/// The count of one view in one cell.
#[derive(Clone, Copy, Default)]
struct Count {
    value: ViewCount,
    /// When its last count began. Absent if it needs another.
    counted_at: Option<Instant>,
    /// While it is being counted, the sum of the adjustments since the start.
    meanwhile: Option<i32>,
}

impl Count {
    fn adjust(&mut self, difference: i32, now: Instant) {
        self.value.count = self.value.count.saturating_add_signed(difference);
        if let Some(meanwhile) = &mut self.meanwhile {
            *meanwhile += difference;
        }
        // A count that has stopped early is only a lower bound.
        let is_unknown = self.value.has_more && self.value.count <= COUNT_MAX as u32;
        self.counted_at.take_if(|at| is_unknown || now - *at > COUNT_AGE_MAX);
    }
}

/// The counts in one cell.
#[derive(Default)]
struct CellCounts {
    /// In the order of the views. Empty until the first count begins.
    counts: Vec<Count>,
    state: CountState,
    /// True once the first count has ended, even if it has failed.
    has_answered: bool,
}

impl CellCounts {
    fn invalidate(&mut self) {
        self.state = CountState::Due;
        self.counts.iter_mut().for_each(|count| count.counted_at = None);
    }

    /// Queues the stream for its turn if a view needs a count.
    fn note_outdated(&mut self) {
        let is_current = matches!(self.state, CountState::Current);
        if is_current && self.counts.iter().any(|count| count.counted_at.is_none()) {
            self.state = CountState::Outdated { since: Instant::now() };
        }
    }
}

/// A caller's views with their counts.
pub struct ViewCounter {
    views: Vec<TicketView>,
    /// In the order of the views.
    keys: Vec<FilterKey>,
    /// Has every running cell.
    cells: BTreeMap<u32, CellCounts>,
    /// The counts that the client has, in the order of the views. Absent until it has these views.
    reported: Option<Vec<ViewCount>>,
}

impl ViewCounter {
    /// Starts with no counts in any of the cells.
    pub fn new(views: Vec<TicketView>, running_cells: &[u32]) -> Self {
        let keys = views.iter().map(FilterKey::of).collect();
        let mut counter = Self { views, keys, cells: BTreeMap::new(), reported: None };
        counter.set_cells(running_cells);
        counter
    }

    /// Returns the views, without counts.
    pub fn views(&self) -> &[TicketView] {
        &self.views
    }

    /// Returns each view with the key of its filter.
    pub fn keyed_views(&self) -> impl Iterator<Item = (&TicketView, FilterKey)> {
        self.views.iter().zip(self.keys.iter().copied())
    }

    /// Replaces the views. If they differ, the client gets them once every cell has counted them.
    pub fn set_views(&mut self, views: Vec<TicketView>) {
        if views != self.views {
            *self = Self::new(views, &Vec::from_iter(self.cells.keys().copied()));
        }
    }

    /// Adds the cells that have started, and forgets those that have stopped.
    pub fn set_cells(&mut self, running: &[u32]) {
        self.cells.retain(|cell, _| running.contains(cell));
        for cell in running {
            self.cells.entry(*cell).or_default();
        }
    }

    /// Has every view counted again. Until then, the client keeps the earlier counts.
    pub fn invalidate(&mut self) {
        self.cells.values_mut().for_each(CellCounts::invalidate);
    }

    /// Adjusts the counts for a batch of changes. `in_views` has a placement for each view, and
    /// `is_visible` says for each change whether the caller may see the ticket.
    pub fn apply(&mut self, cell: u32, in_views: &[Arc<Placement>], is_visible: &[BeforeAndAfter]) {
        let Some(cell) = self.cells.get_mut(&cell) else { return };
        let now = Instant::now();
        for (placement, count) in in_views.iter().zip(&mut cell.counts) {
            for (is_in_view, is_visible) in placement.is_in_view.iter().zip(is_visible) {
                let was_counted = is_in_view.before && is_visible.before;
                let is_counted = is_in_view.after && is_visible.after;
                if (was_counted || is_counted) && placement.is_search {
                    // Only the search index knows whether the ticket has the words.
                    count.counted_at = None;
                } else if was_counted != is_counted {
                    count.adjust(if is_counted { 1 } else { -1 }, now);
                }
            }
        }
        cell.note_outdated();
    }

    /// Returns whether the views must be counted in a cell.
    pub fn state(&self, cell: u32) -> CountState {
        self.cells.get(&cell).map_or(CountState::Current, |cell| cell.state)
    }

    /// Returns the filters of the views to count in a cell. [`Self::finish_count`] must follow.
    pub fn begin_count(&mut self, cell: u32) -> Vec<TicketFilter> {
        let Some(cell) = self.cells.get_mut(&cell) else { return Vec::new() };
        cell.state = CountState::Current;
        cell.counts.resize(self.views.len(), Count::default());
        let mut filters = Vec::new();
        for (view, count) in self.views.iter().zip(&mut cell.counts) {
            if count.counted_at.is_none() {
                count.counted_at = Some(Instant::now());
                count.meanwhile = Some(0);
                filters.push(view.filter.clone().unwrap_or_default());
            }
        }
        filters
    }

    /// Stores one count for each of the filters. If the count has failed, the cell keeps its earlier
    /// counts and is counted again.
    pub fn finish_count(&mut self, cell: u32, counted: Option<Vec<ViewCount>>) {
        let Some(cell) = self.cells.get_mut(&cell) else { return };
        // The views were replaced during the count if there are no counts.
        cell.has_answered = !cell.counts.is_empty();
        if counted.is_none() {
            cell.invalidate();
        }
        let mut counted = counted.into_iter().flatten();
        for count in &mut cell.counts {
            if let Some(difference) = count.meanwhile.take()
                && let Some(value) = counted.next()
            {
                count.value = value;
                if difference != 0 {
                    count.adjust(difference, Instant::now());
                }
            }
        }
        cell.note_outdated();
    }

    /// Returns the count of each view, once every cell has been asked.
    fn totals(&self) -> Option<Vec<ViewCount>> {
        let total = |position: usize| {
            let counts = self.cells.values().filter_map(|cell| cell.counts.get(position));
            counts::total(counts.map(|count| count.value))
        };
        let is_complete =
            !self.cells.is_empty() && self.cells.values().all(|cell| cell.has_answered);
        is_complete.then(|| (0..self.views.len()).map(total).collect())
    }

    /// Returns true if the client lacks the views, and they are counted.
    pub fn has_new_views(&self) -> bool {
        self.reported.is_none() && self.totals().is_some()
    }

    /// Returns true if the client has an outdated count.
    pub fn has_new_counts(&self) -> bool {
        self.totals().is_some_and(|totals| Some(totals) != self.reported)
    }

    /// Adds to a response what the client lacks: the views, or else the counts that have changed.
    pub fn report(&mut self, response: &mut WatchInboxResponse) {
        let Some(totals) = self.totals() else { return };
        for (position, (view, total)) in self.views.iter().zip(&totals).enumerate() {
            let ViewCount { count, has_more } = *total;
            match &self.reported {
                None => response.views.push(TicketView { count, has_more, ..view.clone() }),
                Some(reported) if reported.get(position) == Some(total) => {}
                Some(_) => {
                    response.counts.insert(view.view_id.clone(), count);
                    response.has_more.extend(has_more.then(|| view.view_id.clone()));
                }
            }
        }
        self.reported = Some(totals);
    }
}
