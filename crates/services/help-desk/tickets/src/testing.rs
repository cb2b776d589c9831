//! Builds the records of tickets that were worked in the past, for benchmarks that need millions.
//!
//! Every step is an [`Edit`], so the records and their keys are those that the RPCs would have
//! left. Nothing here writes to a store, and no RPC leads here.

#[cfg(any(test, debug_assertions))]
mod neighbors;

use std::sync::Arc;

use kit::{Entity as _, ServiceContext, Snapshot, StaffDirectory, Stored, Transaction};
use ports::requests::errors::internal;
use proto_api::v1::{Principal, Refusal};

use crate::edit::messages::Comment;
use crate::edit::{Actor, Edit};
use crate::model::entities::part_id;
use crate::model::policy::Policy;
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{ActorKind, NewComment, Ticket, TicketChanges};

#[cfg(any(test, debug_assertions))]
pub use self::neighbors::Neighbors;

/// The record kind of a ticket.
pub const TICKET_KIND: &str = TicketRecord::KIND;
/// The record kind of a timeline entry.
pub const ENTRY_KIND: &str = EntryRecord::KIND;

/// The creation or one update of a ticket. It is not validated.
#[derive(Debug, Clone, Default)]
pub struct Step {
    /// When it happens, in Unix milliseconds.
    pub wall_ms: u64,
    /// A staff user or the customer, or `None` for a timer.
    pub author: Option<Principal>,
    /// A comment without files.
    pub comment: Option<NewComment>,
    /// The values to set.
    pub changes: TicketChanges,
}

/// Applies the service's rules to tickets at any time, without a store.
pub struct TicketBuilder {
    policy: Policy,
}

impl TicketBuilder {
    /// Creates a builder with a node's current settings.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the stored settings are corrupt.
    pub fn new(context: &ServiceContext, staff: Arc<dyn StaffDirectory>) -> Result<Self, Refusal> {
        Ok(Self { policy: crate::current_policy(context, staff, None)? })
    }

    /// Adds a ticket and its timeline to `writes`, as they are after `steps`. The first step creates
    /// it from `ticket`, which needs an ID. Events, notifications and outgoing messages are left
    /// out, because they do not last.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if a step adds a note to a full timeline.
    pub fn put(
        &mut self,
        ticket: Ticket,
        steps: Vec<Step>,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let id = ticket.ticket_id.clone();
        let no_records = Snapshot::default();
        let mut record = TicketRecord { ticket: Some(ticket), ..TicketRecord::default() };
        for step in steps {
            let first_sequence = record.last_sequence + 1;
            let edited = self.edit(record, step)?;
            let changed = edited.latest::<TicketRecord>(&no_records, &id)?;
            record = changed.ok_or_else(|| internal("an edit did not write its ticket"))?;
            for sequence in first_sequence..=record.last_sequence {
                let entry_id = part_id(&id, sequence);
                if let Some(entry) = edited.latest::<EntryRecord>(&no_records, &entry_id)? {
                    writes.put(&entry);
                }
            }
        }
        writes.put(&record);
        Ok(())
    }

    fn edit(&mut self, record: TicketRecord, step: Step) -> Result<Transaction, Refusal> {
        self.policy.now_ms = step.wall_ms;
        let policy = &self.policy;
        let actor = step.author.map_or_else(Actor::system, |author| Actor::of(&author, policy));
        let comment = step.comment.map(|comment| Comment::new(comment.text, comment.public));
        if record.last_sequence == 0 {
            let mut edit = Edit::create(policy, record, &step.changes, actor);
            comment.iter().for_each(|comment| edit.describe(comment));
            return Ok(edit.finish().writes);
        }
        let mut edit = Edit::new(policy, Stored { value: record, revision: 0 }, actor);
        match comment {
            Some(comment) if edit.actor.kind == ActorKind::Customer => {
                edit.receive(comment.to_entry());
            }
            Some(comment) => {
                edit.comment(&comment)?;
                if comment.is_public {
                    edit.mark_seen();
                }
            }
            None => {}
        }
        edit.apply(&step.changes);
        Ok(edit.finish().writes)
    }
}
