//! Whether a ticket needs a conversation.

use crate::stored::{OpenConversation, RoutingState};
use crate::v1::{Ticket, TicketChannel};

impl RoutingState {
    /// Returns true if the ticket is open, and awaits a reply or has no assignee.
    pub fn needs_conversation(&self, ticket: &Ticket) -> bool {
        let needs_someone = ticket.awaits_reply || self.awaits_call || ticket.assignee.is_empty();
        ticket.is_workable() && needs_someone && self.is_routed && !self.is_dormant
    }

    /// Returns true if the customer waits to be called.
    pub fn owes_call(&self) -> bool {
        self.awaits_call || self.open.first().is_some_and(|open| open.awaits_callback)
    }

    /// Returns true if the ticket ends its conversation. The engine ends one that falls silent.
    pub fn ends(&self, open: &OpenConversation, ticket: &Ticket) -> bool {
        let is_unneeded = open.is_empty && !self.needs_conversation(ticket);
        let is_done = is_unneeded || !open.replier.is_empty();
        !ticket.is_workable() || (ticket.channel() == TicketChannel::Email && is_done)
    }

    /// Returns true if a conversation must be opened or ended.
    pub fn lags(&self, ticket: &Ticket) -> bool {
        match self.open.as_slice() {
            [] => self.needs_conversation(ticket),
            [only] => self.ends(only, ticket),
            _ => true,
        }
    }
}
