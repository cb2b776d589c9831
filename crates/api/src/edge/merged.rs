//! Lists of several cells as one.
//! Promise: the order of each cell's list is kept; a token goes on exactly behind what was shown, in every cell.
//! Not here: asking the cells (`floor`), counters (`convert`).

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use domain::ids::CellId;
use pb::api::v1::{ConversationState, ConversationSummary, Refusal};

use crate::errors::field_invalid;

/// Where a list goes on in each cell; a cell that is not named has nothing more.
pub type Places = BTreeMap<CellId, String>;

/// Reads a token of a list over these cells; without one it begins in all of them.
///
/// # Errors
/// For what no list gave out.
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
    places.ok_or_else(|| field_invalid("page_token", "was not given out by a listing"))
}

/// The token with which a list goes on at these places.
#[must_use]
pub fn token(places: &Places) -> String {
    let parts = places.iter().map(|(cell, place)| format!("{cell}:{place}"));
    parts.collect::<Vec<_>>().join(",")
}

/// What one cell has given.
pub(super) struct Part {
    pub(super) cell: CellId,
    pub(super) rows: Vec<ConversationSummary>,
    /// Where it goes on behind them; empty at the end.
    pub(super) next: String,
}

/// The first `size` rows of all parts, and the token of what follows. A cell that was asked and is not among them is asked
/// again with the next page, as long as others have something to show.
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

/// Longest waiting first, then the oldest of those that do not wait; ended ones newest first.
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

/// Newest end first.
pub(super) fn newest_end_first(one: &ConversationSummary, other: &ConversationSummary) -> Ordering {
    other.ended_wall_ms.cmp(&one.ended_wall_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CELLS: [CellId; 2] = [CellId(1), CellId(2)];

    /// Waiting conversations of a cell, with how long they have waited.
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

    /// At most two rows behind a place.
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
    fn pages_over_two_cells_have_everything_once_and_in_order() {
        let mut waited = Vec::new();
        let mut token = String::new();
        loop {
            let places = places(&CELLS, &token).expect("a token of ours");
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
    fn a_cell_that_missed_a_page_goes_on_with_the_next_one() {
        let mut places = places(&CELLS, "").expect("no token");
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
            places = super::places(&CELLS, &next).expect("a token of ours");
        }
        waited.sort_unstable();
        assert_eq!(waited, [10, 20, 40, 50, 60, 70, 80, 90]);
    }

    #[test]
    fn a_search_that_has_found_nothing_yet_goes_on() {
        let asked = places(&CELLS, "").expect("no token");
        let part = Part {
            cell: CELLS[0],
            rows: Vec::new(),
            next: "further".to_owned(),
        };
        let (rows, next) = merged(&asked, vec![part], 2, newest_end_first);
        assert!(rows.is_empty());
        let goes_on = places(&CELLS, &next).expect("a token of ours");
        assert_eq!(goes_on, BTreeMap::from([(CELLS[0], "further".to_owned())]));
    }

    #[test]
    fn a_token_of_another_list_is_refused() {
        for token in ["x", "1", "9:after-3", "1:a,2"] {
            assert!(places(&CELLS, token).is_err(), "{token}");
        }
    }
}
