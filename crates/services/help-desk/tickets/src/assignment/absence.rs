//! The absence policy: how long a customer waits for their ticket's assignee.
//!
//! After that time the ticket is released. It keeps its assignee, but is offered to its queue and
//! listed as unassigned. Signing out releases nothing.
//!
//! Invariant: no customer waits for an agent without limit, or for an offer to an agent who is not a
//! member of the queue. No active ticket stays with a user who cannot open it.

use kit::{CONTROL_GROUP, DAY_MS, MINUTE_MS, Transaction, principal, require};
use mutants::mutant;
use ports::requests::errors::{not_found, permission_denied};
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::edit::{Actor, Edit};
use crate::settings::await_local;
use crate::stored::Absence;
use crate::v1::{self, Ticket, TicketChanges, TicketChannel};
use crate::{Shared, Tickets};

/// How long a customer on a messenger waits for the assignee.
const MESSENGER_WAIT_MS: u64 = 5 * MINUTE_MS;
/// The least time to write a mail after taking its ticket, or after being given an overdue one.
const WRITING_MS: u64 = 30 * MINUTE_MS;
const ABSENCE_MS_MAX: u64 = 2 * 366 * DAY_MS;

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::SetAbsenceRequest => set(service, request, call).await,
});

impl Edit<'_> {
    /// Unassigns an active ticket that has lost its assignee. A node that knows less than the one that
    /// assigned it may lack a new user or member, so there the ticket is only released.
    pub(crate) fn drop_lost_assignee(&mut self) {
        let is_informed =
            self.policy.control.0.revision() >= self.state.assignment().control_revision;
        if !(is_informed && self.ticket.is_active() && self.policy.has_lost_assignee(&self.ticket))
        {
            return;
        }

        let is_dormant_import = self.state.is_dormant() && self.record.imported.is_some();
        let unassign = TicketChanges { assignee: Some(String::new()), ..TicketChanges::default() };
        self.acting_as(Actor::system(), |edit| edit.apply(&unassign));

        // Losing its assignee wakes a ticket, but an import rests until its customer writes.
        if is_dormant_import {
            self.state.rest();
        }
    }

    /// Releases the ticket if that is due, and ends a release after the customer's wait. Returns when
    /// the release is due in Unix milliseconds, or 0 if none is planned.
    pub(crate) fn plan_release(&mut self, before: Option<&Ticket>) -> u64 {
        let now_ms = self.policy.now_ms;
        // The engine decides how long these wait.
        if self.state.is_live() || self.state.is_with_bot() {
            return 0;
        }

        if self.has_responded() && self.actor.user == self.ticket.assignee {
            self.state.renew_acceptance(now_ms);
        }
        if self.has_responded() || before.is_some_and(|before| !before.is_workable()) {
            self.state.restart_assignment(now_ms);
        }

        let ticket = &self.ticket;
        let is_waiting = ticket.is_workable() && (ticket.awaits_reply || self.state.owes_call());
        let waits_for_assignee = is_waiting && !ticket.assignee.is_empty();
        let due_ms = if waits_for_assignee { self.release_due_ms() } else { None };
        let stays_released = waits_for_assignee && ticket.released && !self.has_responded();
        let is_released = stays_released || due_ms.is_some_and(|due_ms| due_ms <= now_ms);

        if is_released != self.ticket.released && !mutant!(ReleaseNotRouted) {
            self.route.reassign();
        }
        self.ticket.released = is_released;
        due_ms.filter(|_| !is_released).unwrap_or(0)
    }

    /// Like [`Self::plan_release`] for an unedited import, whose wait counts from the import. A
    /// person who awaits their invitation has until the deadline.
    pub(crate) fn plan_import_release(&mut self) -> u64 {
        self.ticket.released = false;
        if self.policy.user(&self.ticket.assignee).is_none() && !self.ticket.is_breached() {
            return 0;
        }
        let waiting_since_ms = self.clock.wait.as_ref().map_or(0, |wait| wait.since_wall_ms);
        self.state.restart_assignment(waiting_since_ms);
        self.plan_release(None)
    }

    /// Returns when the customer stops waiting for the assignee, or `None` if they are no agent.
    fn release_due_ms(&self) -> Option<u64> {
        let policy = self.policy;
        let ticket = &self.ticket;
        let assignment = self.state.assignment();
        // An acceptance from before the customer's message says nothing about who will answer it.
        let accepted_ms =
            assignment.acceptance.wall_ms().filter(|ms| *ms > ticket.waiting_since_wall_ms);
        let is_accepted = accepted_ms.is_some();

        // A user who takes a ticket during their absence gets the usual time for it.
        let absence = policy.absence(&ticket.assignee);
        let is_away =
            absence.is_some_and(|away| accepted_ms.is_none_or(|ms| ms <= away.from_wall_ms));
        // The router never offers a ticket outside its queue, so only an agent who took it there is
        // waited for.
        let is_taken = is_accepted && assignment.acceptance.is_from_outside();
        let gets_no_offer = !is_taken && policy.is_assigned_outside_queue(ticket);
        if is_away || gets_no_offer || policy.has_lost_assignee(ticket) {
            return Some(policy.now_ms);
        }
        if policy.agent_of(&ticket.assignee).is_empty() {
            return None;
        }

        let time = self.business_time();
        let since_ms = assignment.since_wall_ms.max(ticket.waiting_since_wall_ms);
        let half_ms = time.between(since_ms, ticket.reply_due_ms()) / 2;
        let wait_ms = if ticket.channel() == TicketChannel::Messenger {
            MESSENGER_WAIT_MS
        } else if is_accepted || half_ms == 0 {
            half_ms.max(WRITING_MS)
        } else {
            half_ms
        };
        Some(time.after(since_ms, wait_ms))
    }
}

async fn set(
    service: &Tickets,
    request: &v1::SetAbsenceRequest,
    call: &ForwardCall,
) -> Result<v1::SetAbsenceResponse, Refusal> {
    let caller = principal(call)?;
    let context = &service.context;
    let name = if request.user.is_empty() { &caller.name } else { &request.user };
    let user = service.staff.get(name)?.ok_or_else(|| not_found("user", name))?;
    let supervises = caller.role() != Role::Agent && context.supervises_agent(caller, &user.agent);
    if user.name != caller.name && !supervises {
        return Err(permission_denied("only their supervisor can set a colleague's absence"));
    }
    let now_ms = context.now_ms();
    let until_wall_ms = request.away_until_wall_ms;
    let is_valid = until_wall_ms == 0 || (now_ms..now_ms + ABSENCE_MS_MAX).contains(&until_wall_ms);
    require(is_valid, "away_until_wall_ms", "must be within the next two years")?;
    let absence = Absence { user: user.name, from_wall_ms: now_ms, until_wall_ms };
    let store = &context.store;
    let earlier = store.local_control().get::<Absence>(name)?;
    let rule = || async {
        let mut writes = Transaction::default();
        writes.put(&absence);
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    await_local::<Absence>(store, name, earlier.map_or(0, |earlier| earlier.revision)).await;
    let mut staff = store.read_back(crate::settings::get(service)).await?.staff.into_iter();
    Ok(v1::SetAbsenceResponse { staff: staff.find(|staff| staff.user == absence.user) })
}
