//! Who a ticket belongs to, and taking one.
//!
//! Invariant: only a person, a rule or the [absence policy](crate::assignment::absence) changes the assignee.
//! An accept, a pick and a transfer are a person's acts. A lost session is not.
//!
//! Invariant: a user who changes a colleague's ticket is in `TicketRecord.taken_by` from the same
//! commit on. Any change can end the colleague's hold later, through a timed rule or a release.

use kit::{Stored, not_allowed, principal};
use ports::requests::errors::{RefusalExt as _, permission_denied, refusal};
use proto_api::v1::{ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::conversation::current::{CatchUp, Current};
use crate::conversation::follow::{is_declined, taken};
use crate::edit::{Actor, Edit, INVOLVED_MAX, require_editable};
use crate::model::policy::{push_recent, user_of};
use crate::model::state::{Acceptance, Assignment};
use crate::stored::TicketRecord;
use crate::v1::{self, ActorKind, NotificationKind, Ticket, TicketChanges};
use crate::{Shared, Tickets};

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::PickTicketRequest where cell = service.cell_of(&request.ticket_id)
        => pick(service, request, call).await,
});

impl Edit<'_> {
    /// Assigns a user if they may have the ticket. An empty name unassigns it.
    pub(crate) fn assign(&mut self, name: &str) {
        let display_name = match self.policy.user(name) {
            _ if name.is_empty() => String::new(),
            Some(user) if self.policy.may_own(name, &self.ticket) => user.display_name,
            _ => return,
        };
        let is_by_staff = self.actor.kind == ActorKind::Staff;
        // A rule that repeats the assignment for every message must not put off the release.
        if is_by_staff || name != self.ticket.assignee {
            // A released ticket's conversation is open to everyone, so it must learn of any assignee.
            if self.ticket.released && !name.is_empty() {
                self.route.reassign();
            }
            // The bot must not resolve a ticket that a person has taken over.
            if is_by_staff && self.ticket.with_bot {
                self.state.leave_open();
            }
            self.set_assignee(name.to_owned(), display_name);
        }
    }

    fn set_assignee(&mut self, name: String, display_name: String) {
        let is_own_act = name == self.actor.user;
        if self.actor.kind == ActorKind::Staff && !is_own_act {
            self.record.taken_by.retain(|user| *user != name);
        }
        if name.is_empty() && !self.ticket.assignee.is_empty() {
            self.state.wake();
        }

        self.ticket.released = false;
        self.ticket.assignee = name;
        self.ticket.assignee_name = display_name;

        let wall_ms = self.policy.now_ms;
        let acceptance = if !is_own_act {
            Acceptance::None
        } else if self.policy.is_assigned_outside_queue(&self.ticket) {
            Acceptance::TakenFromOutside { wall_ms }
        } else {
            Acceptance::Taken { wall_ms }
        };
        let control_revision = self.policy.control.0.revision();
        self.state.assign(Assignment { since_wall_ms: wall_ms, control_revision, acceptance });
    }

    /// Records that a person has given the conversation to an agent, or to no one.
    pub(crate) fn follow_agent(&mut self, agent: Option<&str>) {
        let (name, display_name) = self.policy.names_of_agent(agent.unwrap_or_default());
        // The engine did not know the ticket's queue yet, so it has not checked the agent.
        if self.route.must_reassign() && !self.policy.may_own(&name, &self.ticket) {
            return;
        }

        let before = self.ticket.clone();
        self.involve(&name);
        self.route.follow_assignee(&name);
        self.set_assignee(name, display_name);
        self.log_changes(&before);
    }

    /// Remembers the actor if they are about to change a ticket that a colleague has.
    pub(crate) fn note_non_owner(&mut self) {
        if self.actor.kind == ActorKind::Staff && self.ticket.is_held_by_other(&self.actor.user) {
            self.non_owner = Some(self.actor.user.clone());
        }
    }

    /// Records it if this edit has changed a colleague's ticket. A note alone changes nothing.
    pub(crate) fn conclude_taking(&mut self, before: Option<&Ticket>) {
        let Some(user) = self.non_owner.take() else { return };
        let has_changed = before.is_some_and(|before| before.revision != self.ticket.revision);
        if has_changed || !self.ticket.is_held_by_other(&user) {
            self.mark_taken_by(&user);
        }
    }

    pub(crate) fn mark_taken_by(&mut self, user: &str) {
        push_recent(&mut self.record.taken_by, user, INVOLVED_MAX);
    }

    /// Notifies a user, unless this edit does so anyway.
    pub(crate) fn notify_once(&mut self, kind: NotificationKind, user: &str) {
        let is_notified =
            self.notifications.iter().flat_map(|sent| &sent.users).any(|told| told == user);
        if !is_notified && self.policy.user(user).is_some() {
            self.notify(kind, &[user.to_owned()]);
        }
    }

    /// Tells a user that the ticket is no longer theirs.
    pub(crate) fn tell_former_assignee(&mut self, user: &str) {
        if user != self.ticket.assignee {
            self.notify_once(NotificationKind::Reassigned, user);
        }
    }
}

impl Ticket {
    /// Returns true if setting the ticket aside ends a live chat. A call continues.
    fn has_chat(&self) -> bool {
        self.live && !self.with_bot && !self.is_phone()
    }

    /// Returns true if that would end a chat which this user does not have, even if no one has it.
    pub(crate) fn has_chat_without(&self, user: &str) -> bool {
        self.has_chat() && (self.is_unassigned() || self.assignee != user)
    }

    /// Returns true if the ticket's live chat is with someone else, or is on its way to them.
    pub(crate) fn is_chat_of_other(&self, user: &str) -> bool {
        self.has_chat() && !self.assignee.is_empty() && self.assignee != user
    }

    /// Checks that the caller may set the ticket aside.
    ///
    /// # Errors
    /// Returns `NOT_OWNER` to an agent if that would end a colleague's live chat.
    pub(crate) fn check_may_set_aside(&self, caller: &Principal) -> Result<(), Refusal> {
        if caller.role() != Role::Agent || !self.is_chat_of_other(&caller.name) {
            return Ok(());
        }
        let message = "the live chat is a colleague's; only they or a supervisor can end it";
        Err(refusal(ErrorReason::NotOwner, message).with("cause", "colleaguesChat"))
    }
}

impl Tickets {
    /// Gives a ticket's conversation to the caller's agent. An asynchronous one that they cannot take
    /// now follows the ticket later.
    async fn pick_conversation(
        &self,
        stored: &Stored<TicketRecord>,
        caller: &Principal,
    ) -> Result<(), Refusal> {
        let Current { stored, conversation } = self.up_to_date(stored, CatchUp::Always).await?;
        let Some(open) = conversation else {
            return Ok(());
        };

        let ticket = stored.value.ticket();
        if open.asynchronous && ticket.is_held_by_other(&caller.name) {
            return Err(taken());
        }
        if caller.agent.is_empty() {
            let refused = not_allowed("only a user who works as an agent can take a live chat");
            return if open.asynchronous { Ok(()) } else { Err(refused) };
        }

        // A route that arrived after the pick would overrule it.
        self.route(&stored.value, &open).await?;
        match self.pick(&caller.agent, &open.conversation_id).await {
            Ok(()) => self.sync_open(&ticket.ticket_id, &open.conversation_id).await.map(drop),
            Err(refused) if refused.reason() == ErrorReason::NotOwner => Err(taken()),
            Err(refused) if open.asynchronous && is_declined(&refused) => Ok(()),
            Err(refused) => Err(refused),
        }
    }
}

async fn pick(
    service: &Tickets,
    request: &v1::PickTicketRequest,
    call: &ForwardCall,
) -> Result<v1::PickTicketResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, id) = service.locate(&request.ticket_id)?;
    let user = user_of(caller);
    let rule = || async {
        let (_, mut found) = service.visible(&id, caller).await?;
        let ticket = found.value.ticket();
        require_editable(ticket)?;
        if !service.policy()?.may_own(&user, ticket) {
            return Err(permission_denied("only a staff user can take a ticket"));
        }
        if !ticket.conversation_id.is_empty() {
            Box::pin(service.pick_conversation(&found, caller)).await?;
            found = service.read(&id).await?.1;
        }
        let policy = service.policy()?;
        let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
        if edit.ticket.is_held_by_other(&user) {
            return Err(taken());
        }
        edit.apply(&TicketChanges { assignee: Some(user.clone()), ..TicketChanges::default() });
        service.finish(edit)
    };
    let ticket = service.write_ticket(call, cell, &request.request_id, rule).await?;
    Ok(v1::PickTicketResponse { ticket: Some(ticket) })
}
