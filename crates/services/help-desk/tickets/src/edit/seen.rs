//! What people have seen of a ticket, and what they may do to it as a result.
//!
//! Reading a ticket writes nothing. A message counts as seen once a person acts on it: by replying,
//! by choosing a status, or by taking, closing or wrapping up its conversation.
//!
//! Invariants:
//! - A ticket with an unseen message becomes neither pending nor resolved, unless it is spam.
//!   [`Edit::set`] asks [`Edit::would_bury`] before every change of the status.
//! - Of two replies whose authors state that they have read the same timeline, one is refused.

use mutants::mutant;
use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Refusal};

use crate::Tickets;
use crate::edit::{Actor, Edit};
use crate::model::state::{Attendance, TicketState};
use crate::stored::{EntryRecord, Exchange, Job, LatestReply, ReplyClaim, TicketRecord};
use crate::v1::{ActorKind, Ticket, TicketEntry, TicketStatus};

/// A message that arrives this shortly before an act without a read position counts as unseen.
const REACTION_MS: u64 = 2_000;
/// How long a claim holds if its reply never arrives, as after a crash. It outlasts an election.
const CLAIM_MS: u64 = 15_000;

/// How much of a ticket the caller has seen.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReadPosition {
    /// The last entry, or 0 for those that the ticket has when the request arrives.
    pub(crate) sequence: u32,
    /// The conversation whose stream the caller reads.
    pub(crate) conversation_id: String,
    /// The last item of that stream.
    pub(crate) item: u64,
}

impl ReadPosition {
    pub(crate) fn new(sequence: u32, item: u64) -> Self {
        Self { sequence, conversation_id: String::new(), item }
    }

    /// Returns true if the caller has seen an entry, in the timeline or as `item` of their stream.
    fn covers(&self, sequence: u32, item: Option<u64>) -> bool {
        sequence <= self.sequence || item.is_some_and(|item| item <= self.item)
    }
}

/// Returns true if the customer has ended their conversation with a message that is still unseen.
pub(crate) fn is_kept_for_reading(
    ticket: &Ticket,
    state: &TicketState,
    exchange: &Exchange,
) -> bool {
    let has_unseen = exchange.unseen_wall_ms != 0;
    state.is_dormant() && has_unseen && ticket.is_workable() && !ticket.is_phone()
}

impl Tickets {
    /// Resolves a ticket that its customer has left with an unseen message, because its agent has
    /// finished the wrap-up with the chat before them. The job's text is the agent.
    pub(crate) async fn resolve_wrapped_up(&self, job: &Job) -> Result<(), Refusal> {
        let Some(id) = self.ticket_of(&job.subject).await? else {
            return Ok(());
        };
        self.sync_open(&id, &job.subject).await?;
        let resolve = |edit: &mut Edit| {
            let (user, _) = edit.policy.names_of_agent(&job.text);
            if !is_kept_for_reading(&edit.ticket, &edit.state, &edit.exchange) {
                return Ok(false);
            }

            // The agent has read only their own chat, so any other message keeps the ticket open.
            let is_in_chat = edit.exchange.customer_item_in(&job.subject).is_some();
            if !is_in_chat || edit.ticket.assignee != user {
                return Ok(false);
            }

            edit.actor = Actor::staff(&user, edit.policy);
            edit.state.wake();
            // The chat's own survey has asked the customer already.
            edit.state.observe(Attendance::Present);
            edit.mark_seen_before_close(job.created_wall_ms);
            edit.move_to(TicketStatus::Resolved);
            Ok(!edit.ticket.is_active())
        };
        self.change_as(Actor::system(), &id, resolve).await
    }

    /// Returns true if the customer has added a message too recently for anyone to have read it.
    /// A person who knows of a ticket knows its first message.
    pub(crate) async fn has_fresh_message(&self, record: &TicketRecord) -> Result<bool, Refusal> {
        let exchange = record.exchange();
        let is_first = record.customer_streak <= 1 && exchange.reply_sequence == 0;
        if is_first || exchange.unseen_wall_ms == 0 {
            return Ok(false);
        }
        let now_ms = self.context.now_ms();
        let (cell, id) = self.locate(&record.ticket().ticket_id)?;
        let latest = self.entry(cell, &id, exchange.customer_sequence).await?;
        Ok(latest.is_some_and(|latest| latest.value.entry().wall_ms + REACTION_MS > now_ms))
    }
}

impl Edit<'_> {
    pub(crate) fn has_unseen(&self) -> bool {
        self.exchange.unseen_wall_ms != 0
    }

    /// Returns true if the actor must not set this status. A rule may snooze the ticket, because it
    /// then returns with its message still unseen.
    pub(crate) fn would_bury(&self, status: TicketStatus) -> bool {
        let hides = match status {
            TicketStatus::Pending | TicketStatus::Resolved => true,
            TicketStatus::Snoozed => self.actor.kind != ActorKind::Rule,
            _ => false,
        };
        hides && self.has_unseen() && !mutant!(ResolveBuriesUnseen)
    }

    /// Records that something has arrived that a person must see.
    pub(crate) fn mark_unseen(&mut self, wall_ms: u64) {
        self.occasion.note_unseen(self.has_unseen());
        self.exchange.unseen_wall_ms = self.exchange.unseen_wall_ms.max(wall_ms).max(1);
    }

    pub(crate) fn mark_seen(&mut self) {
        self.exchange.unseen_wall_ms = 0;
    }

    /// Marks the ticket as seen, unless something has arrived after `wall_ms`.
    pub(crate) fn mark_seen_until(&mut self, wall_ms: u64) {
        if self.exchange.unseen_wall_ms <= wall_ms {
            self.mark_seen();
        }
    }

    /// Applies the read position of a close, which is `item` of that conversation. Returns false if
    /// it decides nothing, because the latest thing to see is not in that transcript.
    pub(crate) fn mark_read_until(&mut self, conversation_id: &str, item: u64) -> bool {
        let Some(customer_item) = self.exchange.customer_item_in(conversation_id) else {
            return false;
        };

        if item < customer_item {
            if self.ticket.is_workable() {
                self.keep_waiting();
            }
            return true;
        }

        // A failed reply must be seen too, and no transcript shows the failure.
        if self.ticket.undelivered {
            return false;
        }
        self.mark_seen();

        // A quick reply has left the customer waiting, in case its author had missed the message.
        if self.exchange.reply_sequence > self.exchange.customer_sequence {
            self.end_wait(self.now_ms(), None);
            self.exchange.set_last_author(ActorKind::Staff);
        }
        true
    }

    /// Marks what staff had the time to read before they closed a conversation at `wall_ms`, without
    /// a read position. Their last reply has not answered a later message either.
    pub(crate) fn mark_seen_before_close(&mut self, wall_ms: u64) {
        self.mark_seen_until(wall_ms.saturating_sub(REACTION_MS));
        if self.has_unseen() && self.ticket.is_workable() {
            self.keep_waiting();
        }
    }

    /// Adds the first message of a waiting conversation. Staff learn of both together, so closing
    /// that conversation takes no time to react.
    pub(crate) fn receive_first(&mut self, content: EntryRecord) {
        let earlier_ms = self.exchange.unseen_wall_ms;
        self.receive(content);
        if self.has_unseen() {
            let backdated_ms = self.exchange.unseen_wall_ms.saturating_sub(REACTION_MS);
            self.exchange.unseen_wall_ms = backdated_ms.max(earlier_ms).max(1);
        }
    }

    /// Returns true if the customer's latest message is beyond what the caller has seen.
    pub(crate) fn has_message_after(&self, seen: &ReadPosition) -> bool {
        let exchange = &self.exchange;
        !seen.covers(exchange.customer_sequence, exchange.customer_item_in(&seen.conversation_id))
    }

    /// Keeps the customer waiting, because their message has crossed a reply or a decision.
    pub(crate) fn keep_waiting(&mut self) {
        if mutant!(ResolveBuriesUnseen) {
            return;
        }
        if !self.has_unseen() {
            self.mark_unseen(self.now_ms());
        }
        self.start_wait(self.exchange.unseen_wall_ms);
        self.exchange.set_last_author(ActorKind::Customer);
    }

    /// Records a reply by staff. One from a conversation shows that its author has seen what their
    /// claim says, or else what they had the time to read.
    pub(crate) fn record_reply(&mut self, reply: &TicketEntry) {
        self.exchange.latest_reply = Some(LatestReply {
            sequence: reply.sequence,
            user: reply.actor.clone(),
            conversation_id: reply.conversation_id.clone(),
            item: reply.conversation_sequence,
        });

        let claim = self.release_claim(&reply.message_id);
        let is_claimed = claim.is_some();
        let reaction_ms = if is_claimed { 0 } else { REACTION_MS };
        if claim.is_some_and(|claim| claim.customer_sequence < self.exchange.customer_sequence) {
            self.keep_waiting();
        } else if !reply.conversation_id.is_empty() {
            self.mark_seen_until(reply.wall_ms.saturating_sub(reaction_ms));
            // The reply answers an earlier message. After a single one, it is just a quick answer.
            if self.has_unseen() && !is_claimed && self.record.customer_streak > 1 {
                self.keep_waiting();
            }
        }
    }

    /// Checks that no colleague has replied beyond what the actor has seen, or is replying now.
    pub(crate) fn check_collision(&self, seen: &ReadPosition) -> Result<(), Refusal> {
        let exchange = &self.exchange;
        let reply = exchange.latest_reply.as_ref().filter(|reply| {
            let is_standing = reply.sequence == exchange.reply_sequence;
            let is_streamed =
                !reply.conversation_id.is_empty() && reply.conversation_id == seen.conversation_id;
            is_standing && !seen.covers(reply.sequence, is_streamed.then_some(reply.item))
        });
        let now_ms = self.policy.now_ms;
        let claim =
            exchange.claim.as_ref().filter(|claim| claim.wall_ms.abs_diff(now_ms) < CLAIM_MS);

        let authors = [reply.map(|reply| &reply.user), claim.map(|claim| &claim.user)];
        let Some(user) = authors.into_iter().flatten().find(|user| **user != self.actor.user)
        else {
            return Ok(());
        };
        let message = "a colleague has replied in the meantime; read the ticket before you reply";
        Err(refusal(ErrorReason::AlreadyAnswered, message).with("user", user.as_str()))
    }

    /// Reserves the next reply for the actor. A reply that enters a conversation needs this, because
    /// it does not commit together with the ticket.
    pub(crate) fn claim_reply(&mut self, message_id: &str, seen: &ReadPosition) {
        let is_behind = self.has_message_after(seen);
        self.exchange.claim = Some(ReplyClaim {
            user: self.actor.user.clone(),
            message_id: message_id.to_owned(),
            wall_ms: self.policy.now_ms,
            customer_sequence: if is_behind { 0 } else { self.exchange.customer_sequence },
        });
    }

    pub(crate) fn release_claim(&mut self, message_id: &str) -> Option<ReplyClaim> {
        self.exchange.claim.take_if(|claim| claim.message_id == message_id)
    }
}
