//! Merges paginated lists from several cells.
//!
//! The merge preserves each cell's order. The page token resumes each cell exactly after the last
//! row returned from it. `supervisor` queries the cells and `convert` merges counters.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use domain::ids::CellId;
use pb::api::v1::{ConversationState, ConversationSummary, Refusal};

use crate::errors::field_invalid;

/// The cursor at which a list resumes in each cell. A cell that is absent has no more rows.
pub type Places = BTreeMap<CellId, String>;

/// Parses a page token for a list over `cells`. An empty token starts from the beginning in every
/// cell.
///
/// # Errors
///
/// Returns `FIELD_INVALID` if the token is malformed or names an unknown cell.
pub fn places(cells: &[CellId], token: &str) -> Result<Places, Refusal> {
    if token.is_empty() {
        return Ok(cells.iter().map(|cell| (*cell, String::new())).collect());
    }
    let place = |part: &str| {
        let (cell, place) = part.split_once(':')?;
        let cell = CellId(cell.parse().ok()?);
        cells.contains(&cell).then(|| (cell, place.to_owned()))
    };
    let places: Option<Places> = token.split(',').map(place).collect();
    places.ok_or_else(|| field_invalid("page_token", "is not valid; pass the next_page_token of the previous response, or leave it empty"))
}

/// Encodes per-cell cursors as a page token.
#[must_use]
pub fn token(places: &Places) -> String {
    let parts = places.iter().map(|(cell, place)| format!("{cell}:{place}"));
    parts.collect::<Vec<_>>().join(",")
}

/// One page of rows from one cell.
pub(super) struct Part {
    pub(super) cell: CellId,
    pub(super) rows: Vec<ConversationSummary>,
    /// The cell's token for the next page, or empty if there are no more rows.
    pub(super) next: String,
}

/// Merges the cells' pages and returns the first `size` rows with the next page token.
///
/// A cell that was queried but did not respond is queried again for the next page, as long as other
/// cells still return rows.
pub(super) fn merged(
    asked: &Places,
    parts: Vec<Part>,
    size: usize,
    order: impl Fn(&ConversationSummary, &ConversationSummary) -> Ordering,
) -> (Vec<ConversationSummary>, String) {
    let mut places = asked.clone();
    let answered: BTreeSet<CellId> = parts.iter().map(|part| part.cell).collect();
    let mut heads = Vec::new();
    for part in parts {
        let mut rows = part.rows.into_iter();
        heads.push((part.cell, rows.next(), rows, part.next));
    }
    let mut shown = Vec::new();
    while shown.len() < size {
        let with_more = heads.iter_mut().filter(|(_, head, ..)| head.is_some());
        let first = with_more.min_by(|(_, one, ..), (_, other, ..)| match (one, other) {
            (Some(one), Some(other)) => order(one, other),
            _ => Ordering::Equal,
        });
        let Some((cell, head, rows, _)) = first else {
            break;
        };
        if let Some(row) = std::mem::replace(head, rows.next()) {
            places.insert(*cell, row.cursor.clone());
            shown.push(row);
        }
    }
    for (cell, head, _, next) in heads {
        if head.is_none() {
            match next.is_empty() {
                true => drop(places.remove(&cell)),
                false => drop(places.insert(cell, next)),
            }
        }
    }
    if shown.is_empty() {
        places.retain(|cell, _| answered.contains(cell));
    }
    (shown, token(&places))
}

/// Orders queued conversations first (longest wait first), then other open ones (oldest first),
/// then ended ones (most recent first).
pub(super) fn longest_waiting_first(
    one: &ConversationSummary,
    other: &ConversationSummary,
) -> Ordering {
    let group = |row: &ConversationSummary| match row.state() {
        ConversationState::Queued => 0,
        ConversationState::Closed | ConversationState::Abandoned => 2,
        _ => 1,
    };
    let by_age = || match group(one) {
        0 => other.waited_ms.cmp(&one.waited_ms),
        1 => other.age_ms.cmp(&one.age_ms),
        _ => newest_end_first(one, other),
    };
    group(one).cmp(&group(other)).then_with(by_age)
}

/// Orders conversations by end time, most recent first.
pub(super) fn newest_end_first(one: &ConversationSummary, other: &ConversationSummary) -> Ordering {
    other.ended_wall_ms.cmp(&one.ended_wall_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CELLS: [CellId; 2] = [CellId(1), CellId(2)];

    /// Returns a cell's queued conversations, longest wait first.
    fn list(cell: CellId) -> Vec<ConversationSummary> {
        let waited = match cell.0 {
            1 => vec![90, 70, 20],
            _ => vec![80, 60, 50, 40, 10],
        };
        let row = |waited_ms: u64| ConversationSummary {
            conversation_id: format!("c{cell}-{waited_ms}"),
            state: ConversationState::Queued.into(),
            cursor: format!("after-{waited_ms}"),
            waited_ms,
            ..ConversationSummary::default()
        };
        waited.into_iter().map(row).collect()
    }

    /// Returns up to two rows after the cursor `from`.
    fn asked(cell: CellId, from: &str) -> Part {
        let all = list(cell);
        let at = all.iter().position(|row| row.cursor == from);
        let rest = &all[at.map_or(0, |at| at + 1)..];
        let rows: Vec<_> = rest.iter().take(2).cloned().collect();
        let last = rows.last().filter(|_| rest.len() > 2);
        Part {
            cell,
            next: last.map(|row| row.cursor.clone()).unwrap_or_default(),
            rows,
        }
    }

    #[test]
    fn paging_over_two_cells_returns_each_row_once_in_order() {
        let mut waited = Vec::new();
        let mut token = String::new();
        loop {
            let places = places(&CELLS, &token).expect("valid token");
            let parts = places.iter().map(|(cell, from)| asked(*cell, from));
            let (rows, next) = merged(&places, parts.collect(), 2, longest_waiting_first);
            assert!(rows.len() <= 2);
            waited.extend(rows.iter().map(|row| row.waited_ms));
            token = next;
            if token.is_empty() {
                break;
            }
        }
        assert_eq!(waited, [90, 80, 70, 60, 50, 40, 20, 10]);
    }

    #[test]
    fn cell_that_missed_a_page_resumes_on_the_next() {
        let mut places = places(&CELLS, "").expect("empty token is valid");
        let first = |places: &Places, silent: Option<CellId>| {
            let heard = places.iter().filter(|(cell, _)| Some(**cell) != silent);
            let parts = heard.map(|(cell, from)| asked(*cell, from));
            merged(places, parts.collect(), 2, longest_waiting_first)
        };
        let mut waited = Vec::new();
        for silent in [None, Some(CELLS[0]), None, None, None] {
            let (rows, next) = first(&places, silent);
            waited.extend(rows.iter().map(|row| row.waited_ms));
            if next.is_empty() {
                break;
            }
            places = super::places(&CELLS, &next).expect("valid token");
        }
        waited.sort_unstable();
        assert_eq!(waited, [10, 20, 40, 50, 60, 70, 80, 90]);
    }

    #[test]
    fn empty_page_keeps_the_next_token() {
        let asked = places(&CELLS, "").expect("empty token is valid");
        let part = Part {
            cell: CELLS[0],
            rows: Vec::new(),
            next: "further".to_owned(),
        };
        let (rows, next) = merged(&asked, vec![part], 2, newest_end_first);
        assert!(rows.is_empty());
        let goes_on = places(&CELLS, &next).expect("valid token");
        assert_eq!(goes_on, BTreeMap::from([(CELLS[0], "further".to_owned())]));
    }

    #[test]
    fn invalid_token_is_refused() {
        for token in ["x", "1", "9:after-3", "1:a,2"] {
            assert!(places(&CELLS, token).is_err(), "{token}");
        }
    }
}
