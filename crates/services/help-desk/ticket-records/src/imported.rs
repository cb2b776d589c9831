//! The timeline of a ticket from another help desk.

use crate::model::Policy;
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{ActorKind, TicketStatus};

impl TicketRecord {
    /// Returns true for an imported ticket that no person, customer or rule has changed since.
    pub fn is_untouched_import(&self) -> bool {
        self.imported.as_ref().is_some_and(|imported| imported.sequence == self.last_sequence)
    }

    /// Returns the number that an imported ticket had in the other help desk.
    pub fn source_number(&self) -> Option<&str> {
        let last = self.imported.as_ref()?.source_id.rsplit('/').next();
        last.filter(|last| last.parse::<u64>().is_ok())
    }

    /// Empties the timeline of an untouched import, so that its entries can be added in a new order.
    pub fn restart_timeline(&mut self) {
        self.last_sequence = 0;
        self.imported.get_or_insert_default().sequence = 0;
        self.ticket.get_or_insert_default().wait_since(0);
        self.exchange = None;
        self.mail = None;
    }

    /// Gives an entry the next position. `is_latest` is false if the timeline has a later message.
    pub fn append(&mut self, policy: &Policy, content: &mut EntryRecord, is_latest: bool) {
        let is_untouched = self.is_untouched_import();
        let ticket = self.ticket.get_or_insert_default();
        let sequence = if is_untouched {
            self.last_sequence + 1
        } else {
            policy.era.within_created_at(ticket.created_wall_ms).next_u32(self.last_sequence)
        };
        self.skipped_sequences += sequence - self.last_sequence - 1;
        self.last_sequence = sequence;
        ticket.last_sequence = sequence;
        content.ticket_id.clone_from(&ticket.ticket_id);
        content.entry_mut().sequence = sequence;
        if is_untouched {
            self.imported.get_or_insert_default().sequence = sequence;
            ticket.customer_read_sequence = sequence;
        }
        let entry = content.entry();
        if !is_latest || !entry.public {
            return;
        }
        if !is_untouched && entry.actor_kind() == ActorKind::Customer && !ticket.spam {
            if !ticket.is_workable() {
                ticket.set_status(TicketStatus::Open);
                ticket.resolved_wall_ms = 0;
                ticket.snoozed_until_wall_ms = 0;
            }
            ticket.updated_wall_ms = ticket.updated_wall_ms.max(entry.wall_ms);
        }
        self.note_message(content);
    }

    /// Records the latest public message, on which an answer builds.
    fn note_message(&mut self, content: &EntryRecord) {
        let entry = content.entry();
        let ticket = self.ticket.get_or_insert_default();
        let exchange = self.exchange.get_or_insert_default();
        if entry.mail.is_some() {
            self.mail.get_or_insert_default().admit(&ticket.customer, &mut content.clone());
        }
        match entry.actor_kind() {
            ActorKind::Customer => {
                if ticket.is_active() && !ticket.awaits_reply {
                    ticket.wait_since(entry.wall_ms.max(1));
                }
                exchange.customer_sequence = entry.sequence;
            }
            ActorKind::Staff => {
                ticket.wait_since(0);
                exchange.reply_sequence = entry.sequence;
                self.clock.get_or_insert_default().responded = true;
            }
            _ => return,
        }
        exchange.set_last_author(entry.actor_kind());
        ticket.preview = entry.excerpt();
    }
}
