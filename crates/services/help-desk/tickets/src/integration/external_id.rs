//! Keeps the external IDs of tickets unique across cells.
//!
//! Only a ticket's own record says that it has an ID. There is no registry that a deletion, a restore
//! or the loss of a cell could leave wrong. A writer takes three steps:
//!
//! 1. It stores a reservation in its ticket's cell. Writers in one cell share it.
//! 2. It looks in every cell, first for another reservation and then for a ticket with the ID. It
//!    deletes a reservation that it finds, and looks again.
//! 3. It writes the ticket and deletes its own reservation, provided that this is unchanged.
//!
//! Invariant: of two writers, the one that reserves later finds the other's ticket, or else makes the
//! other's third step fail. No clock is involved. A reservation that a crash leaves behind delays a
//! later writer by at most [`PATIENCE`].

use std::time::Duration;

use kit::{
    Entity as _, MINUTE_MS, ServiceContext, Store, Stored, Transaction, contended,
    retry_on_conflict,
};
use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use tokio::time::{Instant, sleep};

use crate::model::entities::external_key;
use crate::stored::{ExternalIdReservation, TicketRecord};

/// How long a writer lets one in a lower-numbered cell go first. They would otherwise keep deleting
/// each other's reservations. It covers that writer's eight round trips between continents.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// The pause between two looks at such a reservation.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The most looks at the cells, which outlast [`PATIENCE`].
const LOOKS_MAX: usize = 40;
/// When a reservation that no one has used is deleted.
const RESERVATION_MS: u64 = 10 * MINUTE_MS;

/// The result of asking for an external ID.
pub enum Claim {
    /// A ticket may get the ID in a transaction that includes these writes.
    Free(Transaction),
    /// The ticket with this ID has it.
    Taken(String),
}

/// What a cell has for an external ID.
struct Usage {
    reservation: Option<Stored<ExternalIdReservation>>,
    ticket_id: Option<String>,
}

async fn ticket_in(store: &Store, cell: u32, key: &str) -> Result<Option<String>, Refusal> {
    Ok(store.find::<TicketRecord>(cell, key).await?.map(|found| found.value.id()))
}

async fn usage_in(store: &Store, cell: u32, key: &str) -> Result<Usage, Refusal> {
    // A reservation turns into a ticket, so the opposite order could miss both.
    let reservation = store.get(cell, key).await?;
    Ok(Usage { reservation, ticket_id: ticket_in(store, cell, key).await? })
}

/// Returns a cell's reservation, after storing one if it has none.
async fn reserve(
    context: &ServiceContext,
    cell: u32,
    key: &str,
) -> Result<Stored<ExternalIdReservation>, Refusal> {
    retry_on_conflict!({
        if let Some(found) = context.store.get(cell, key).await? {
            return Ok(found);
        }
        let expires_wall_ms = context.now_ms() + RESERVATION_MS;
        let value = ExternalIdReservation { key: key.to_owned(), expires_wall_ms };
        let mut writes = Transaction::default();
        writes.create(&value);
        if let Some(revision) = context.store.commit(cell, writes).await? {
            return Ok(Stored { value, revision });
        }
    })
}

fn removal(reservation: &Stored<ExternalIdReservation>) -> Transaction {
    let mut writes = Transaction::default();
    writes.require_unchanged(reservation);
    writes.delete::<ExternalIdReservation>(&reservation.value.key);
    writes
}

/// Asks for an external ID for a ticket in `home`. Call it again if the ticket's commit conflicts.
///
/// # Errors
/// Returns a failure to reach one of the cells, or `CONFLICT` if other writers keep reserving the ID.
pub async fn claim(
    context: &ServiceContext,
    home: u32,
    external_id: &str,
) -> Result<Claim, Refusal> {
    let store = &context.store;
    let key = external_key(external_id);
    let own = reserve(context, home, &key).await?;
    let started = Instant::now();
    for _ in 0..LOOKS_MAX {
        let look = |cell| store.read_after_barriers(usage_in(store, cell, &key));
        let answers = store.ask_cells(look).await;
        if let Some(ticket_id) = answers.found.iter().find_map(|usage| usage.ticket_id.clone()) {
            return Ok(Claim::Taken(ticket_id));
        }
        answers.require_all()?;
        let mut is_contested = false;
        for (cell, usage) in answers.cells.into_iter().zip(answers.found) {
            let Some(other) = usage.reservation.filter(|_| cell != home) else {
                continue;
            };
            is_contested = true;
            if cell < home && started.elapsed() < PATIENCE {
                sleep(POLL_INTERVAL).await;
                break;
            }
            store.commit(cell, removal(&other)).await?;
        }
        if !is_contested {
            return Ok(Claim::Free(removal(&own)));
        }
    }
    Err(contended())
}

/// Returns the ID of the ticket that has an external ID.
///
/// # Errors
/// Returns a failure to reach a cell, unless another one has the ticket.
pub async fn find(store: &Store, external_id: &str) -> Result<Option<String>, Refusal> {
    let key = external_key(external_id);
    let answers = store.ask_cells(|cell| ticket_in(store, cell, &key)).await;
    match answers.found.iter().flatten().next() {
        Some(ticket_id) => Ok(Some(ticket_id.clone())),
        None => answers.require_all().map(|()| None),
    }
}

/// Returns `ALREADY_EXISTS`. `ticket_id` is `None` if the caller may not see the ticket.
pub fn taken(ticket_id: Option<&str>) -> Refusal {
    let holder = ticket_id.unwrap_or("another ticket");
    let refused = refusal(ErrorReason::AlreadyExists, format!("{holder} has this external ID"))
        .with("kind", TicketRecord::KIND)
        .with("field", "external_id");
    match ticket_id {
        Some(ticket_id) => refused.with("id", ticket_id),
        None => refused,
    }
}
