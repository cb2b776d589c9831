//! Whether a ticket's assignee is away, or can no longer work on it.

use kit::{DAY_MS, agent_profile};

use crate::model::policy::Policy;
use crate::stored::{Absence, TicketRecord};
use crate::v1::Ticket;

kit::entity!(|absence| Absence {
    kind: "ticket_absence",
    id: absence.user.clone(),
    expires_at_ms: absence.until_wall_ms.max(absence.from_wall_ms) + DAY_MS,
});

impl Policy {
    /// Returns a user's absence if they are away now.
    pub fn absence(&self, user: &str) -> Option<Absence> {
        let found = self.control.get::<Absence>(user).ok()??;
        Some(found.value).filter(|absence| self.now_ms < absence.until_wall_ms)
    }

    /// Returns true if a ticket may have to be unassigned or released before its timer is due.
    pub fn misses_assignee(&self, record: &TicketRecord) -> bool {
        let ticket = record.ticket();
        self.waits_for_absentee(ticket)
            || self.waits_for_outsider(record)
            || match record.rule_state {
                Some(_) => self.has_lost_assignee(ticket),
                None => self.import_has_lost_assignee(ticket),
            }
    }

    /// Returns true if a ticket's customer waits for a user who is away.
    fn waits_for_absentee(&self, ticket: &Ticket) -> bool {
        let is_waiting = ticket.is_workable() && ticket.awaits_reply && !ticket.is_unassigned();
        is_waiting && self.absence(&ticket.assignee).is_some()
    }

    /// Returns true if a ticket's customer waits for an agent who gets no offers from its queue.
    fn waits_for_outsider(&self, record: &TicketRecord) -> bool {
        let ticket = record.ticket();
        let state = record.state();
        let is_waiting = ticket.is_workable() && (ticket.awaits_reply || state.owes_call());
        is_waiting
            && !ticket.is_unassigned()
            && !state.assignment().acceptance.is_from_outside()
            && self.is_assigned_outside_queue(ticket)
    }

    /// Unassigns an active import that has lost its assignee. An edit would start its rules, and keep
    /// the next import from updating it.
    pub fn unassign_import(&self, ticket: &mut Ticket) {
        if ticket.is_active() && self.import_has_lost_assignee(ticket) {
            ticket.assignee.clear();
            ticket.assignee_name.clear();
        }
    }

    /// Like [`Self::has_lost_assignee`], but false for an imported person who awaits their invitation.
    fn import_has_lost_assignee(&self, ticket: &Ticket) -> bool {
        let user = &ticket.assignee;
        matches!(self.staff.is_disabled(user), Ok(true))
            || (self.user(user).is_some() && self.has_lost_assignee(ticket))
    }

    /// Returns true if a ticket's assignee is an agent who gets no offers from its queue, because
    /// they are not a member.
    pub fn is_assigned_outside_queue(&self, ticket: &Ticket) -> bool {
        let agent = self.agent_of(&ticket.assignee);
        let profile = self.routing.as_deref().and_then(|config| agent_profile(config, &agent));
        profile.is_some()
            && self.queue(&ticket.queue).is_some_and(|queue| !queue.staff.admits(&agent, profile))
    }

    /// Returns true if a ticket's assignee was removed or disabled, or may no longer see it.
    pub fn has_lost_assignee(&self, ticket: &Ticket) -> bool {
        let user = &ticket.assignee;
        // A node that is starting knows no one yet.
        if user.is_empty() || self.routing.is_none() {
            return false;
        }
        // A disabled user's agent can remain in the configuration.
        matches!(self.staff.is_disabled(user), Ok(true)) || !self.may_own(user, ticket)
    }
}
