//! What the end of a conversation does to its ticket. [`Edit::close`] has the steps, and the table in
//! `close_test.rs` has the outcome of every case.
//!
//! The ticket exists since a person wrote in the conversation or took it (`Batch::has_request` in
//! `copy.rs`). It is new until staff answer (`Edit::complete_changes`).
//!
//! Invariants:
//! - An end resolves a ticket only if nothing is left to do: a person has decided so, a bot has
//!   answered, a call was answered, or the customer has asked for nothing. That is a caller who hangs
//!   up while waiting, or a conversation without a question.
//! - No end puts an unseen message aside. [`crate::edit::seen`] says when a message counts as seen.
//! - The [`CloseCause`] depends on who has closed. Nothing that a customer types changes it.

use proto_api::v1::Author;
use proto_api::v1::author::Kind as AuthorKind;

use crate::CallFacts;
use crate::edit::Edit;
use crate::model::state::{Callback, Hold};
use crate::v1::{ActorKind, TicketChannel, TicketStatus};

/// The supervisor's name under which services act on conversations. No credential has it.
pub(crate) const SYSTEM: &str = "system";
/// The reason with which a ticket ends its conversation. Transcripts and archives hold this text.
pub(crate) const FOLLOW_REASON: &str = "The ticket has changed.";
/// The reason with which the engine ends an answered conversation. It drops this text from a `Close`.
pub(crate) const ANSWERED_REASON: &str = "Staff have replied.";

/// Returns true if a service has written a transcript's item.
pub(crate) fn is_service(author: &Author) -> bool {
    author.kind() == AuthorKind::Supervisor && author.name == SYSTEM
}

/// Why a conversation has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CloseCause {
    /// The ticket no longer needs it: it was put aside, or its mail was answered.
    Ticket,
    /// Another service has ended it, such as an erasure or the voice service.
    Service,
    /// An agent or a supervisor has closed it.
    Staff,
    /// The customer has closed it, or has stopped waiting.
    Customer,
    /// A bot has closed it, or the engine has after a silence.
    Automatic,
}

impl CloseCause {
    /// Reads the cause from the author and the reason that a transcript has for its end.
    ///
    /// Anyone can type a reason, so it counts only from the author who would set it.
    pub(crate) fn of(author: &Author, reason: &str, channel: TicketChannel) -> Self {
        // A chat goes on after a reply, so there this reason says only that it has fallen silent.
        let is_answered_mail = channel == TicketChannel::Email && reason == ANSWERED_REASON;

        match author.kind() {
            AuthorKind::Customer => Self::Customer,
            _ if is_answered_mail => Self::Ticket,
            _ if is_service(author) && reason == FOLLOW_REASON => Self::Ticket,
            _ if is_service(author) => Self::Service,
            AuthorKind::Agent | AuthorKind::Supervisor => Self::Staff,
            _ => Self::Automatic,
        }
    }
}

/// The end of a conversation, and how far the conversation had got.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Close<'a> {
    pub(crate) conversation_id: &'a str,
    pub(crate) cause: CloseCause,
    pub(crate) wall_ms: u64,
    /// The last item that the closer had read, if they have stated it.
    pub(crate) read_item: Option<u64>,
    /// The conversation's latest call, if it is on a phone line.
    pub(crate) call: Option<CallFacts>,
    /// True for a live chat or call. A mail, a messenger, an offline message and a voicemail are not.
    pub(crate) is_live: bool,
    /// True if it has never left its bot for a queue.
    pub(crate) stayed_with_bot: bool,
    /// True if it was in a queue, and no agent had it.
    pub(crate) was_waiting: bool,
    /// True if an agent had it, and had not put it on hold.
    pub(crate) has_agent_present: bool,
}

impl Edit<'_> {
    /// Applies the end of a conversation.
    ///
    /// [`Edit::finish`] draws the consequences. A resolved ticket awaits no reply, and one that
    /// still [needs a conversation](crate::model::state::TicketState::needs_conversation) is
    /// offered again in a new one.
    pub(crate) fn close(&mut self, close: &Close<'_>) {
        // A ticket that has ended its own conversation has its status already.
        if close.cause == CloseCause::Ticket {
            self.forget(close.conversation_id);
            if self.state.conversations().is_empty() {
                self.state.stop_keeping();
            }
            return;
        }

        self.allow_undo();
        let wanted_status = match close.call {
            Some(call) => self.status_after_call(close, call),
            None => self.status_after_messages(close),
        };
        self.forget(close.conversation_id);

        // An erasure must not be answered with a new conversation.
        if close.cause == CloseCause::Service {
            self.state.stop_offering();
        }

        // While the ticket has another conversation, the end of that one decides.
        if !self.state.conversations().is_empty() {
            return;
        }
        self.state.stop_keeping();

        // A call that stays open stays with its agent, because a new conversation would ring at once.
        if close.call.is_some() && !self.ticket.assignee.is_empty() {
            self.state.rest();
        }

        // A status that staff have chosen stands, and so does a message that is still unseen.
        if let Some(status) = wanted_status
            && self.ticket.is_workable()
            && !self.would_bury(status)
        {
            self.move_to(status);
        }
    }

    /// Returns the status after a conversation on a phone line, or `None` to keep the status. It
    /// does not matter who has hung up.
    fn status_after_call(&self, close: &Close<'_>, call: CallFacts) -> Option<TicketStatus> {
        let has_work_left =
            call.is_unfinished || self.ticket.awaits_reply || self.state.hold() != Hold::None;
        if has_work_left {
            return None;
        }

        // A caller who hangs up while waiting has asked for nothing. A voicemail asks for a call.
        let was_answered = call.answered_wall_ms != 0;
        if was_answered || close.is_live { Some(TicketStatus::Resolved) } else { None }
    }

    /// Returns the status after a written conversation, or `None` to keep the status. Marks what the
    /// closer has dealt with as seen.
    fn status_after_messages(&mut self, close: &Close<'_>) -> Option<TicketStatus> {
        // A promised call outlasts the chat, unless staff end it or the customer leaves the queue.
        let ends_callback = match close.cause {
            CloseCause::Staff => true,
            CloseCause::Customer => close.was_waiting,
            CloseCause::Ticket | CloseCause::Service | CloseCause::Automatic => false,
        };
        if self.state.callback() == Callback::Owed && !ends_callback {
            return None;
        }

        // A service has decided nothing about the request.
        if close.cause == CloseCause::Service {
            return None;
        }

        // A closer who says how far they have read leaves nothing to guess.
        let is_reading_known =
            close.read_item.is_some_and(|item| self.mark_read_until(close.conversation_id, item));
        if self.state.is_kept() {
            return None;
        }
        if is_reading_known {
            return Some(TicketStatus::Resolved);
        }

        match close.cause {
            CloseCause::Staff => {
                self.mark_seen_before_close(close.wall_ms);
                Some(TicketStatus::Resolved)
            }
            CloseCause::Customer if self.is_answered_by_bot(close) => {
                self.mark_seen_until(close.wall_ms);
                Some(TicketStatus::Resolved)
            }
            CloseCause::Customer if self.has_unseen() => {
                self.keep_for_reading(close.has_agent_present);
                None
            }
            CloseCause::Customer => Some(TicketStatus::Resolved),
            CloseCause::Automatic => self.status_after_silence(close),
            CloseCause::Ticket | CloseCause::Service => None,
        }
    }

    /// Returns the status after a bot or a timer has ended a written conversation, or `None` to keep
    /// the status.
    fn status_after_silence(&mut self, close: &Close<'_>) -> Option<TicketStatus> {
        if self.state.hold() == Hold::LeftOpen {
            return None;
        }

        // Outside a live chat, staff have chosen the status together with their reply.
        if self.exchange.last_author() == ActorKind::Staff {
            return if close.is_live { Some(TicketStatus::Pending) } else { None };
        }

        if self.is_answered_by_bot(close) {
            self.mark_seen_until(close.wall_ms);
            return Some(TicketStatus::Resolved);
        }

        // A question stays open. A conversation without one leaves nothing to do.
        let has_question = self.exchange.customer_sequence != 0;
        if has_question { None } else { Some(TicketStatus::Resolved) }
    }

    /// Returns true if the bot has the last word, and the customer has never asked for a person.
    fn is_answered_by_bot(&self, close: &Close<'_>) -> bool {
        close.stayed_with_bot && self.exchange.last_author() == ActorKind::Bot
    }

    /// Keeps an unseen message in the lists after its customer has ended the conversation. It is
    /// offered to no one.
    fn keep_for_reading(&mut self, has_agent_present: bool) {
        // The ticket's other conversation shows the message to an agent.
        if self.state.conversations().len() > 1 {
            return;
        }
        self.state.rest();
        self.state.cancel_call();

        // A customer whom no one has served withdraws their request, and is owed no reply.
        if !has_agent_present && self.exchange.reply_sequence == 0 {
            self.end_wait(self.now_ms(), None);
        }
    }
}
