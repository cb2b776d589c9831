//! The absence policy: how long an open ticket stays with its assignee.
//!
//! After that time the ticket is released. It keeps its assignee, but is offered to its queue and
//! listed as unassigned. [`Edit::plan_release`] decides this at the end of every edit, from the
//! ticket's state and from who is at work. It does not matter how the ticket has got there.
//!
//! Invariants:
//! - A customer waits with someone who is present, or in sight of those who are.
//! - No open ticket is kept for a user who is absent, and no active one for a user who cannot open it.

use kit::{CONTROL_GROUP, DAY_MS, MINUTE_MS, Stored, Transaction, not_allowed, principal, require};
use mutants::mutant;
use ports::requests::errors::{not_found, permission_denied};
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::assignment::presence::READING_INTERVAL_MS;
use crate::edit::{Actor, Edit};
use crate::model::policy::Policy;
use crate::model::state::Handling;
use crate::settings::await_local;
use crate::stored::{Absence, TicketRecord};
use crate::v1::{self, Ticket, TicketChanges, TicketChannel};
use crate::{Shared, Tickets};

/// How long a customer on a messenger waits for the assignee.
const MESSENGER_WAIT_MS: u64 = 5 * MINUTE_MS;
/// The least time to write a mail after taking its ticket, or after being given an overdue one.
const WRITING_MS: u64 = 30 * MINUTE_MS;
/// How long a customer waits for an assignee who is gone, while a colleague is ready. It outlasts a
/// restart of their computer.
const GONE_WAIT_MS: u64 = 10 * MINUTE_MS;
// One reading finds them gone, and a later one releases the ticket. The manual promises 15 minutes.
const _: () = assert!(GONE_WAIT_MS + 2 * READING_INTERVAL_MS <= 15 * MINUTE_MS);
const ABSENCE_MS_MAX: u64 = 2 * 366 * DAY_MS;

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::SetAbsenceRequest => set(service, request, call).await,
});

/// Returns true if an edit would release a ticket now, or end its release.
pub(crate) fn is_release_outdated(policy: &Policy, read: &Stored<TicketRecord>) -> bool {
    let ticket = read.value.ticket();
    // Only Sync learns who has a live conversation.
    if ticket.assignee.is_empty() || ticket.live {
        return false;
    }

    let mut edit = Edit::resume(policy, read.clone(), Actor::system());
    if read.value.imported.is_some() && read.value.rule_state.is_none() {
        edit.plan_import_release();
    } else {
        edit.plan_release(None);
    }
    edit.ticket.released != ticket.released
}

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

        // The engine has already opened a removed agent's chat or call to everyone. A route would take it
        // from a colleague who accepts it in the meantime.
        let is_requeued = self.state.is_live() && self.state.handling() == Handling::Interrupted;
        if is_requeued && self.policy.agent_of(&self.ticket.assignee).is_empty() {
            self.route.follow_assignee("");
        }

        let is_dormant_import = self.state.is_dormant() && self.record.imported.is_some();
        let unassign = TicketChanges { assignee: Some(String::new()), ..TicketChanges::default() };
        self.acting_as(Actor::system(), |edit| edit.apply(&unassign));

        // Losing its assignee wakes a ticket, but an import rests until its customer writes.
        if is_dormant_import {
            self.state.rest();
        }
    }

    /// Decides whether the ticket is released. Returns when its release is due in Unix milliseconds,
    /// or 0 if none is planned.
    pub(crate) fn plan_release(&mut self, before: Option<&Ticket>) -> u64 {
        let now_ms = self.policy.now_ms;
        let is_held = self.ticket.is_workable() && !self.ticket.assignee.is_empty();
        let handling = self.state.handling();

        // The engine decides whom these wait for. The ticket only shows that they wait.
        if self.state.is_live() || self.state.is_with_bot() {
            self.ticket.released = is_held && handling != Handling::Attended;
            return 0;
        }

        if self.has_responded() && self.actor.user == self.ticket.assignee {
            self.state.renew_acceptance(now_ms);
        }
        if self.has_responded() || before.is_some_and(|before| !before.is_workable()) {
            self.state.restart_assignment(now_ms);
        }

        let is_waiting = self.ticket.awaits_reply || self.state.owes_call();
        let due_ms = if !is_held {
            None
        } else if self.is_assignee_absent() && (is_waiting || self.policy.has_format_11()) {
            Some(now_ms)
        } else if is_waiting {
            self.release_due_ms()
        } else {
            None
        };

        // A release lasts as long as the customer's wait, even if the assignee returns.
        let was_released = match handling {
            Handling::Attended => self.ticket.released,
            Handling::Awaited => false,
            Handling::Interrupted => true,
        };
        let stays_released = is_held && is_waiting && was_released && !self.has_responded();
        let is_released = stays_released || due_ms.is_some_and(|due_ms| due_ms <= now_ms);

        if is_released != was_released && !mutant!(ReleaseNotRouted) {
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

    /// Returns true if the assignee is away, unless they have taken the ticket since they left, and
    /// since it last became their work.
    fn is_assignee_absent(&self) -> bool {
        let assignment = self.state.assignment();
        self.policy.absence(&self.ticket.assignee).is_some_and(|away| {
            let left_ms = away.from_wall_ms.max(self.ticket.waiting_since_wall_ms);
            let accepted_ms = assignment.acceptance.wall_ms();
            !accepted_ms.is_some_and(|ms| ms > left_ms && ms >= assignment.since_wall_ms)
        })
    }

    /// Returns when the customer stops waiting for the assignee, or `None` if no one would
    /// replace them.
    fn release_due_ms(&self) -> Option<u64> {
        let policy = self.policy;
        let ticket = &self.ticket;
        let assignment = self.state.assignment();
        // An acceptance from before the customer's message says nothing about who will answer it.
        let is_accepted =
            assignment.acceptance.wall_ms().is_some_and(|ms| ms > ticket.waiting_since_wall_ms);

        // An agent does not watch a queue of which they are no member, so only one who took the ticket
        // there is waited for.
        let is_taken = is_accepted && assignment.acceptance.is_from_outside();
        let is_outsider = !is_taken && policy.is_assigned_outside_queue(ticket);
        if is_outsider || policy.has_lost_assignee(ticket) {
            return Some(policy.now_ms);
        }

        // Staff who are no agents show no presence, so they have their time like an agent at work.
        // Only what was escalated to them is not for an agent.
        let agent = policy.agent_of(&ticket.assignee);
        if agent.is_empty() && (ticket.with_supervisor || !policy.has_ready_agent_for(ticket)) {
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
        let due_ms = time.after(since_ms, wait_ms);

        // While no colleague could answer either, the ticket is best left with its assignee.
        match policy.presence.gone_since_ms(&agent) {
            Some(gone_ms) if policy.has_ready_agent_for(ticket) => {
                Some(due_ms.min(since_ms.max(gone_ms) + GONE_WAIT_MS))
            }
            _ => Some(due_ms),
        }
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
    let from_wall_ms = request.away_from_wall_ms.max(now_ms);
    if from_wall_ms > now_ms {
        require(from_wall_ms < until_wall_ms, "away_from_wall_ms", "must be before the return")?;
        // An earlier release would start the absence at once.
        if !service.policy()?.has_format_11() {
            return Err(not_allowed("an absence can start later once the upgrade is finalized"));
        }
    }

    let absence = Absence { user: user.name, agent: user.agent, from_wall_ms, until_wall_ms };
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
