//! Lists the tickets that were written or deleted after a cursor.
//!
//! The record store orders a cell's tickets and [deletions](crate::integration::deletions) by the revision of
//! their latest write. The list reads that index, so it writes nothing, and no writer can forget it.
//! A ticket that changes again moves to the end, where a reader meets it again.
//!
//! Invariants:
//! - Nothing depends on a clock, a leader or the event feed. Revisions are the same on every replica.
//! - A cursor passes a change only by returning it. If changes may be lost, the cursor expires.

use std::collections::VecDeque;

use kit::{Entity, Scan, ServiceContext, Store, Stored, sees_everything};
use ports::requests::errors::{RefusalExt as _, field_invalid, permission_denied, refusal};
use ports::requests::limits::PageLimits;
use prost::Message as _;
use proto_api::v1::{ErrorReason, Principal, Refusal};
use records::Query;

use crate::integration::cursor::{CellCursor, Cursor, Position};
use crate::integration::deletions;
use crate::stored::{DeletedTicket, TicketRecord};
use crate::v1::{ListTicketChangesRequest, ListTicketChangesResponse, TicketChange};

const PAGE: PageLimits = PageLimits { default: 100, max: 500 };
/// The size at which a page ends early. A gRPC client accepts 4 MiB by default.
const PAGE_BYTES: usize = 1024 * 1024;

/// Why the changes after a cursor are no longer all known.
#[derive(Debug, Clone, Copy)]
enum Expiry {
    TooOld,
    Restored,
    CellLost,
}

impl From<Expiry> for Refusal {
    fn from(expiry: Expiry) -> Self {
        let (cause, problem) = match expiry {
            Expiry::TooOld => ("tooOld", "deletions after the cursor are no longer kept"),
            Expiry::Restored => ("restored", "the cursor is from before a restore or a recovery"),
            Expiry::CellLost => ("cellLost", "a cell was abandoned, and its tickets are lost"),
        };
        let message = format!("{problem}; start again without a cursor, and replace your copy");
        refusal(ErrorReason::CursorExpired, message).with("cause", cause)
    }
}

/// The changes of a cell between two positions.
struct Stretch {
    changes: VecDeque<(Position, TicketChange)>,
    /// The position up to which `changes` is complete.
    end: Position,
    /// True if the cell has changes beyond `end`.
    is_cut_short: bool,
    /// The cell's revision when it was read.
    revision: u64,
}

impl Stretch {
    /// Reads up to `size` records of one kind.
    async fn read<E: Entity>(
        store: &Store,
        cell: u32,
        start: &Position,
        size: usize,
        to_change: fn(E) -> TicketChange,
    ) -> Result<Self, Refusal> {
        let all = Scan::written_from(E::KIND, start.revision, &start.ticket_id);
        let scan = Scan { limit: size as u32, ..all };
        let found = store.query(cell, Query::Scan(scan), None).await?;
        let mut changes = VecDeque::new();
        for record in &found.records {
            let ticket_id = record.key.id().to_owned();
            let position = Position { revision: record.revision, ticket_id };
            changes.push_back((position, to_change(Stored::decode(record)?.value)));
        }
        let is_cut_short = !found.next_cursor.is_empty();
        let end = match changes.back() {
            Some((last, _)) if is_cut_short => last.successor(),
            _ => Position::after_revision(found.revision),
        };
        Ok(Self { changes, end, is_cut_short, revision: found.revision })
    }

    /// Adds the changes of another kind, as far as both are complete.
    fn include(&mut self, other: Self) {
        self.end = other.end.min(self.end.clone());
        self.is_cut_short |= other.is_cut_short;
        self.changes.extend(other.changes);
        self.changes.retain(|(position, _)| *position < self.end);
        self.changes.make_contiguous().sort_by(|a, b| a.0.cmp(&b.0));
    }
}

/// What a cell contributes to a page.
struct CellChanges {
    cursor: CellCursor,
    stretch: Stretch,
}

fn written(record: TicketRecord) -> TicketChange {
    TicketChange { ticket_id: record.id(), ticket: record.ticket, deleted: false }
}

fn deleted(record: DeletedTicket) -> TicketChange {
    TicketChange { ticket_id: record.ticket_id, ticket: None, deleted: true }
}

/// Reads the next changes of a cell. `known` is `None` if the client has not read it yet.
async fn read_cell(
    store: &Store,
    cell: u32,
    known: Option<&CellCursor>,
    size: usize,
) -> Result<Result<CellChanges, Expiry>, Refusal> {
    let next = known.map(|known| known.next.clone()).unwrap_or_default();
    let mut stretch = Stretch::read(store, cell, &next, size, written).await?;
    if next > Position::after_revision(stretch.revision) {
        return Ok(Err(Expiry::Restored));
    }
    let first_revision = known.map_or(stretch.revision, |known| known.first_revision);
    let first_deletion = Position::after_revision(first_revision).max(next.clone());
    stretch.include(Stretch::read(store, cell, &first_deletion, size, deleted).await?);
    // This is read last, so that it covers whatever was dropped before the scan.
    if first_deletion.revision <= deletions::dropped_revision(store, cell).await? {
        return Ok(Err(Expiry::TooOld));
    }
    Ok(Ok(CellChanges { cursor: CellCursor { cell, first_revision, next }, stretch }))
}

/// Takes changes from the cells in turn, so that a busy cell does not delay the others.
fn take_page(cells: &mut [CellChanges], size: usize) -> Vec<TicketChange> {
    let mut page = Vec::new();
    let mut bytes = 0;
    while cells.iter().any(|cell| !cell.stretch.changes.is_empty()) {
        for cell in &mut *cells {
            if page.len() == size || bytes >= PAGE_BYTES {
                return page;
            }
            if let Some((_, change)) = cell.stretch.changes.pop_front() {
                bytes += change.encoded_len();
                page.push(change);
            }
        }
    }
    page
}

/// Returns the cursor at which a request starts.
fn start_of(
    context: &ServiceContext,
    request: &ListTicketChangesRequest,
) -> Result<Cursor, Refusal> {
    let (field, token) = match request.page_token.as_str() {
        "" => ("cursor", request.cursor.as_str()),
        token => ("page_token", token),
    };
    let cluster_id = context.cluster_id.clone();
    let era = context.store.era().number();
    if token.is_empty() {
        return Ok(Cursor { cluster_id, era, cells: Vec::new() });
    }
    let cursor = Cursor::from_token(token)
        .ok_or_else(|| field_invalid(field, "is not from an earlier list of changes"))?;
    if cursor.cluster_id != cluster_id || cursor.era != era {
        return Err(Expiry::Restored.into());
    }
    if cursor.cells.iter().any(|known| context.cluster.is_abandoned(known.cell)) {
        return Err(Expiry::CellLost.into());
    }
    Ok(cursor)
}

/// Returns one page of changes.
///
/// # Errors
/// Returns `CURSOR_EXPIRED`, `FIELD_INVALID` for a damaged cursor, or a failure to reach any cell. A
/// caller with limited rights gets `PERMISSION_DENIED`, because a change of those rights writes no
/// ticket, and so could not be listed.
pub async fn list(
    context: &ServiceContext,
    request: &ListTicketChangesRequest,
    caller: &Principal,
) -> Result<ListTicketChangesResponse, Refusal> {
    if !sees_everything(caller) {
        return Err(permission_denied("only a caller who sees all tickets can list their changes"));
    }
    let store = &context.store;
    // A node that is joining knows neither the cells nor the era.
    if store.cells().is_empty() {
        return Err(ports::requests::errors::no_routing_config());
    }
    let mut cursor = start_of(context, request)?;
    let size = PAGE.size(request.page_size);
    let read = |cell| store.read_after_barriers(read_cell(store, cell, cursor.of_cell(cell), size));
    let answers = store.ask_cells(read).await;
    if answers.found.is_empty() {
        answers.require_all()?;
    }
    let mut cells = answers.found.into_iter().collect::<Result<Vec<_>, Expiry>>()?;
    let changes = take_page(&mut cells, size);
    let mut has_more = false;
    for mut cell in cells {
        let unread = cell.stretch.changes.pop_front().map(|(position, _)| position);
        has_more |= unread.is_some() || cell.stretch.is_cut_short;
        cursor.advance(CellCursor { next: unread.unwrap_or(cell.stretch.end), ..cell.cursor });
    }
    let next_cursor = cursor.to_token();
    Ok(ListTicketChangesResponse {
        changes,
        next_page_token: if has_more { next_cursor.clone() } else { String::new() },
        next_cursor,
        missing_cells: answers.missing_cells,
    })
}
