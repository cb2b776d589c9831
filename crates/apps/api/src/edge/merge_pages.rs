//! Merges paginated lists from several cells.
//!
//! The merge preserves each cell's order. The page token resumes each cell exactly after the last
//! row returned from it. `supervisor` queries the cells and `convert` merges counters.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use ports::requests::errors::invalid_page_token;
use ports::requests::limits;
use proto_api::rpc::encode;
use proto_api::v1::{ConversationState, ConversationSummary, Refusal};
use types::ids::CellId;

/// The rows that one cell has under one spelling of the customer that a list is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// The cell.
    pub cell: CellId,
    /// The position among the spellings. Most lists have only one.
    pub spelling: usize,
}

/// The cursor at which a list resumes in each source. One that is absent has no more rows.
pub type CellCursors = BTreeMap<Source, String>;

/// Parses a page token for a list over `cells` with a number of `spellings`. An empty token starts
/// from the beginning in every source.
///
/// # Errors
///
/// Returns `FIELD_INVALID` if the token is malformed or names an unknown cell.
pub fn cell_cursors(
    cells: &[CellId],
    spellings: usize,
    token: &str,
) -> Result<CellCursors, Refusal> {
    if token.is_empty() {
        let of_cell = |&cell| (0..spellings).map(move |spelling| Source { cell, spelling });
        return Ok(cells.iter().flat_map(of_cell).map(|source| (source, String::new())).collect());
    }
    let cursor = |part: &str| {
        let (source, cursor) = part.split_once(':')?;
        let (cell, spelling) = source.split_once('.').unwrap_or((source, "0"));
        let source = Source { cell: CellId(cell.parse().ok()?), spelling: spelling.parse().ok()? };
        let exists = cells.contains(&source.cell) && source.spelling < spellings;
        exists.then(|| (source, cursor.to_owned()))
    };
    let cell_cursors: Option<CellCursors> = token.split(',').map(cursor).collect();
    cell_cursors.ok_or_else(invalid_page_token)
}

/// Encodes per-cell cursors as a page token.
#[must_use]
pub fn token(cell_cursors: &CellCursors) -> String {
    let pages = cell_cursors.iter().map(|(source, cursor)| match source {
        Source { cell, spelling: 0 } => format!("{cell}:{cursor}"),
        Source { cell, spelling } => format!("{cell}.{spelling}:{cursor}"),
    });
    pages.collect::<Vec<_>>().join(",")
}

/// One page of rows from one source.
pub(super) struct CellPage {
    pub(super) source: Source,
    pub(super) rows: Vec<ConversationSummary>,
    /// The cell's token for the next page, or empty if there are no more rows.
    pub(super) next: String,
}

/// Merges the cells' pages and returns the first `size` rows with the next page token.
///
/// A cell that was queried but did not respond keeps its cursor, so the list does not end before all
/// of its rows are returned. The page ends early at [`limits::LIST_PAGE_BYTES`], or when a cell
/// with further pages runs out of rows, because its next row may come before the others.
pub(super) fn merge(
    queried: &CellCursors,
    pages: Vec<CellPage>,
    size: usize,
    order: impl Fn(&ConversationSummary, &ConversationSummary) -> Ordering,
) -> (Vec<ConversationSummary>, String) {
    let mut cell_cursors = queried.clone();
    let mut heads = Vec::new();
    for part in pages {
        let mut rows = part.rows.into_iter();
        heads.push((part.source, rows.next(), rows, part.next));
    }
    let mut page = Vec::new();
    let mut bytes = 0;
    while page.len() < size && bytes <= limits::LIST_PAGE_BYTES {
        if heads.iter().any(|(_, head, _, next)| head.is_none() && !next.is_empty()) {
            break;
        }
        let with_more = heads.iter_mut().filter(|(_, head, ..)| head.is_some());
        let first = with_more.min_by(|(_, one, ..), (_, other, ..)| match (one, other) {
            (Some(one), Some(other)) => order(one, other),
            _ => Ordering::Equal,
        });
        let Some((source, head, rows, _)) = first else {
            break;
        };
        if let Some(row) = std::mem::replace(head, rows.next()) {
            cell_cursors.insert(*source, row.cursor.clone());
            bytes += encode(&row).len();
            page.push(row);
        }
    }
    for (source, head, _, next) in heads {
        if head.is_none() {
            if next.is_empty() {
                cell_cursors.remove(&source);
            } else {
                cell_cursors.insert(source, next);
            }
        }
    }
    (page, token(&cell_cursors))
}

/// Orders the rows of a conversation list, which are either all open (oldest first) or all ended
/// (most recent first).
pub(super) fn list_order(one: &ConversationSummary, other: &ConversationSummary) -> Ordering {
    match one.state() {
        ConversationState::Closed | ConversationState::Abandoned => newest_end_first(one, other),
        _ => other.age_ms.cmp(&one.age_ms),
    }
}

/// Orders the waiting conversations of different cells. Those without a position come after live chats.
pub(super) fn first_in_line(one: &ConversationSummary, other: &ConversationSummary) -> Ordering {
    let key = |it: &ConversationSummary| (it.position == 0, it.position, Reverse(it.waited_ms));
    key(one).cmp(&key(other))
}

/// Orders conversations by end time, most recent first.
pub(super) fn newest_end_first(one: &ConversationSummary, other: &ConversationSummary) -> Ordering {
    other.ended_wall_ms.cmp(&one.ended_wall_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CELLS: [CellId; 2] = [CellId(1), CellId(2)];
    const FIRST: Source = Source { cell: CELLS[0], spelling: 0 };
    const SECOND: Source = Source { cell: CELLS[1], spelling: 0 };

    /// Returns a source's queued conversations, oldest first.
    fn list(Source { cell, spelling }: Source) -> Vec<ConversationSummary> {
        let waited = match (cell.0, spelling) {
            (1, 0) => vec![90, 70, 20],
            (_, 0) => vec![80, 60, 50, 40, 10],
            (1, _) => vec![85, 75, 5],
            _ => Vec::new(),
        };
        let row = |waited_ms: u64| ConversationSummary {
            conversation_id: format!("c{cell}-{waited_ms}"),
            state: ConversationState::Queued.into(),
            cursor: format!("after-{waited_ms}"),
            waited_ms,
            age_ms: waited_ms,
            ..ConversationSummary::default()
        };
        waited.into_iter().map(row).collect()
    }

    /// Returns up to two rows after the cursor `from`.
    fn queried(source: Source, from: &str) -> CellPage {
        let all = list(source);
        let at = all.iter().position(|row| row.cursor == from);
        let rest = &all[at.map_or(0, |at| at + 1)..];
        let rows: Vec<_> = rest.iter().take(2).cloned().collect();
        let last = rows.last().filter(|_| rest.len() > 2);
        CellPage { source, next: last.map(|row| row.cursor.clone()).unwrap_or_default(), rows }
    }

    #[test]
    fn paging_over_two_cells_and_two_spellings_returns_each_row_once_in_order() {
        let mut waited = Vec::new();
        let mut token = String::new();
        loop {
            let cursors = cell_cursors(&CELLS, 2, &token).expect("valid token");
            let pages = cursors.iter().map(|(cell, from)| queried(*cell, from));
            let (rows, next) = merge(&cursors, pages.collect(), 2, list_order);
            assert!(rows.len() <= 2);
            waited.extend(rows.iter().map(|row| row.waited_ms));
            token = next;
            if token.is_empty() {
                break;
            }
        }
        assert_eq!(waited, [90, 85, 80, 75, 70, 60, 50, 40, 20, 10, 5]);
    }

    #[test]
    fn cell_that_missed_a_page_resumes_on_the_next() {
        let mut cursors = cell_cursors(&CELLS, 1, "").expect("empty token is valid");
        let first = |cursors: &CellCursors, silent: Option<Source>| {
            let responding = cursors.iter().filter(|(cell, _)| Some(**cell) != silent);
            let pages = responding.map(|(cell, from)| queried(*cell, from));
            merge(cursors, pages.collect(), 2, list_order)
        };
        let mut waited = Vec::new();
        for silent in [None, Some(FIRST), None, None, None] {
            let (rows, next) = first(&cursors, silent);
            waited.extend(rows.iter().map(|row| row.waited_ms));
            if next.is_empty() {
                break;
            }
            cursors = super::cell_cursors(&CELLS, 1, &next).expect("valid token");
        }
        waited.sort_unstable();
        assert_eq!(waited, [10, 20, 40, 50, 60, 70, 80, 90]);
    }

    #[test]
    fn empty_page_keeps_the_next_token() {
        let queried = cell_cursors(&CELLS, 1, "").expect("empty token is valid");
        let part = CellPage { source: FIRST, rows: Vec::new(), next: "further".to_owned() };
        let (rows, next) = merge(&queried, vec![part], 2, newest_end_first);
        assert!(rows.is_empty());
        let resumed = cell_cursors(&CELLS, 1, &next).expect("valid token");
        let expected = [(FIRST, "further".to_owned()), (SECOND, String::new())];
        assert_eq!(resumed, BTreeMap::from(expected), "the silent cell stays");
    }

    #[test]
    fn short_page_of_one_cell_does_not_let_later_rows_overtake() {
        let cursors = cell_cursors(&CELLS, 1, "").expect("empty token is valid");
        let mut short = queried(FIRST, "");
        short.rows.truncate(1);
        short.next = short.rows[0].cursor.clone();
        let (rows, _) = merge(&cursors, vec![short, queried(SECOND, "")], 4, list_order);
        let ages: Vec<u64> = rows.iter().map(|row| row.age_ms).collect();
        assert_eq!(ages, [90], "60 must not come before the first cell's 70");
    }

    #[test]
    fn invalid_token_is_refused() {
        for token in ["x", "1", "9:after-3", "1:a,2", "1.1:a"] {
            assert!(cell_cursors(&CELLS, 1, token).is_err(), "{token}");
        }
    }
}
