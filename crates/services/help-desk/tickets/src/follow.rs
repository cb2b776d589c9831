//! Makes a ticket's conversations follow it, and writes into them.
//!
//! The ticket owns the assignee, the queue, the priority and the deadline, and passes them to the
//! engine as a route with a revision.
//!
//! Invariant: a ticket that [needs a conversation](RoutingState::needs_conversation) has exactly one,
//! and every conversation is routed or ended. An edit that breaks this adds a job that restores it.

use proto_api::v1::{
    Attachment, ConversationSummary, EndConversationRequest, ErrorReason, OpenRequest,
    PickConversationRequest, Principal, Refusal, Role, SendRequest,
};
use proto_internal::raft::v1::route_conversation_request::Assignee;
use proto_internal::raft::v1::{AnswerConversationRequest, RouteConversationRequest};
use requests::errors::{is_conversation_over, is_target_unavailable, is_transient, refusal};
use requests::validate;
use service_kit::{
    CELL_WAIT, Entity as _, Transaction, UnverifiedAccess, contended, locate_conversation,
    not_allowed, owner,
};
use ticket_records::model::user_of;

use crate::Service;
use crate::copy::{FOLLOW_REASON, SYSTEM};
use crate::edit::{Actor, Edit};
use crate::messages::Comment;
use crate::stored::{EntryRecord, Exchange, OpenConversation, TicketRecord};
use crate::v1::{ActorKind, Ticket, TicketAttachment, TicketChanges, TicketChannel};

/// The number of replies that a customer can write to a ticket before staff answer.
const CUSTOMER_STREAK_MAX: u32 = 50;
/// How long an unknown queue counts as a new one that has not reached this node yet.
const NEW_QUEUE_MS: u64 = 10_000;

impl Edit<'_> {
    /// Notes whose mail has answered the open conversation. The engine knows the replies that were
    /// written into it.
    pub(crate) fn note_replier(&mut self) {
        let Some(open) = self.routing.open.first_mut() else {
            return;
        };
        let mut entries = self.entries.iter().map(EntryRecord::entry);
        let reply = entries.find(|entry| entry.sequence == self.exchange.reply_sequence);
        if self.ticket.awaits_reply || self.ticket.channel() != TicketChannel::Email {
            open.replier.clear();
        } else if let Some(reply) = reply.filter(|reply| reply.conversation_id.is_empty()) {
            open.replier.clone_from(&reply.actor);
        }
    }

    /// Gives the open conversation's route a new revision if it has changed, and then returns true.
    pub(crate) fn revise_route(&mut self) -> bool {
        let Some(open) = self.routing.open.first_mut() else {
            return false;
        };
        let ticket = &self.ticket;
        let reassigns = self.reassigns
            || ticket.assignee != self.followed_assignee
            || ticket.queue != self.followed_queue;
        let due_wall_ms = ticket.reply_due_ms();
        let has_new_deadline = due_wall_ms != 0 && due_wall_ms != open.due_wall_ms;
        if !reassigns && !has_new_deadline && ticket.priority == open.priority {
            return false;
        }
        // The time keeps revisions increasing after a restore has taken the ticket back.
        open.revision = self.policy.now_ms.max(open.revision + 1);
        open.priority = ticket.priority;
        open.due_wall_ms = due_wall_ms;
        if reassigns {
            open.assignment_revision = open.revision;
        }
        true
    }
}

/// Returns true if the customer waits although a conversation ends with a reply, as after a failed
/// delivery or a merge. The engine offers that conversation to no one.
pub(crate) fn seems_answered(
    open: &OpenConversation,
    ticket: &Ticket,
    exchange: &Exchange,
) -> bool {
    let id = &open.conversation_id;
    let ends_with_reply = exchange.latest_reply.as_ref().is_some_and(|reply| {
        let has_later_message = exchange.customer_conversation_id == *id
            && (reply.item..=open.sequence).contains(&exchange.customer_item);
        reply.conversation_id == *id && !has_later_message
    });
    ends_with_reply && ticket.awaits_reply && !open.is_live && !open.is_with_bot
}

/// Returns true if the engine has decided against a request, as opposed to not answering it.
pub(crate) fn is_declined(refused: &Refusal) -> bool {
    is_target_unavailable(refused) || !is_transient(refused)
}

/// Returns `NOT_OWNER` for a ticket that a colleague handles.
pub(crate) fn taken() -> Refusal {
    refusal(ErrorReason::NotOwner, "a colleague is handling this ticket")
}

/// A message for a transcript.
struct Line {
    message_id: String,
    text: String,
    files: Vec<Attachment>,
}

impl Line {
    /// Returns the line of a comment, if a transcript can hold it.
    fn of(comment: &Comment) -> Result<Self, Refusal> {
        let line = Self {
            message_id: comment.message_id.clone(),
            text: comment.text.clone(),
            files: comment.attachments.iter().map(TicketAttachment::to_file).collect(),
        };
        validate::message(&line.text, &line.files).map(|()| line)
    }
}

impl Service {
    /// Opens, routes and ends conversations until they match their ticket.
    pub(crate) async fn follow(&self, id: &str) -> Result<(), Refusal> {
        let record = self.read(id).await?.1.value;
        if record.routing().open.is_empty() {
            if record.routing().needs_conversation(record.ticket()) {
                let opened = self.open_conversation(&record, None).await?;
                self.sync(&opened).await?;
            }
            return Ok(());
        }
        // This is read first, because the end of a call can leave a request for a callback.
        let is_in_call = self.is_in_call(&record).await?;
        // The ticket must have the customer's latest messages before it decides.
        let mut conversations = Vec::new();
        for open in &record.routing().open {
            conversations.extend(self.sync_open(id, &open.conversation_id).await?);
        }
        let record = self.read(id).await?.1.value;
        let routing = record.routing();
        // Only a caller who still waits is routed. Everything else is tried again after the call.
        let is_waiting =
            conversations.iter().all(|found| !found.asynchronous && owner(found).is_empty());
        if is_in_call && (!is_waiting || routing.lags(record.ticket())) {
            return Err(contended());
        }
        for (position, open) in routing.open.iter().enumerate().rev() {
            let is_same =
                |found: &&ConversationSummary| found.conversation_id == open.conversation_id;
            let conversation = conversations.iter().find(is_same);
            let needs_replacement = seems_answered(open, record.ticket(), record.exchange())
                && conversation.is_some_and(|found| owner(found).is_empty());
            if position > 0 || needs_replacement || routing.ends(open, record.ticket()) {
                self.end_copied(record.ticket(), open).await?;
            } else if let Some(conversation) = conversation {
                self.route(&record, conversation).await?;
            }
        }
        Ok(())
    }

    /// Sends a ticket's route to its conversation, unless that has it.
    pub(crate) async fn route(
        &self,
        record: &TicketRecord,
        conversation: &ConversationSummary,
    ) -> Result<(), Refusal> {
        let is_behind = |open: &&OpenConversation| {
            open.conversation_id == conversation.conversation_id
                && (conversation.unrouted || conversation.route_revision < open.revision)
        };
        let Some(open) = record.routing().open.first().filter(is_behind) else {
            return Ok(());
        };
        let ticket = record.ticket();
        let agent = self.policy()?.agent_of(&ticket.assignee);
        let assignee =
            if agent.is_empty() { Assignee::NonAgent(true) } else { Assignee::Agent(agent) };
        let request = RouteConversationRequest {
            conversation_id: open.conversation_id.clone(),
            revision: open.revision,
            assignment_revision: open.assignment_revision,
            queue: ticket.queue.clone(),
            priority: open.priority,
            due_wall_ms: open.due_wall_ms,
            assignee: (!ticket.is_unassigned()).then_some(assignee),
        };
        if self.context.api.call_as_system(&request).await?.unrouted {
            self.leave_deleted_queue(&ticket.ticket_id, &conversation.queue).await?;
            return Err(contended());
        }
        Ok(())
    }

    /// Moves a ticket whose queue was removed to its successor, or else to `queue`, where a new request
    /// would go. A private queue cannot be removed.
    async fn leave_deleted_queue(&self, id: &str, queue: &str) -> Result<(), Refusal> {
        let leave = |edit: &mut Edit| {
            let policy = edit.policy;
            let is_deleted = policy.routing.is_some()
                && policy.queue(&edit.ticket.queue).is_none()
                && edit.ticket.updated_wall_ms + NEW_QUEUE_MS <= policy.now_ms;
            let queue = policy.successor_for(&edit.ticket).unwrap_or_else(|| queue.to_owned());
            edit.apply(&TicketChanges { queue: Some(queue), ..TicketChanges::default() });
            Ok(is_deleted)
        };
        self.change_as(Actor::system(), id, leave).await
    }

    /// Routes an unrouted conversation that has nothing to copy. Without a ticket, it keeps the queue
    /// and the agent with which it was opened. Its first message makes it unrouted again.
    pub(crate) async fn route_uncopied(
        &self,
        conversation: &ConversationSummary,
        ticket_id: Option<&str>,
    ) -> Result<(), Refusal> {
        if let Some(id) = ticket_id {
            return match self.find(id).await? {
                Some(_) => self.follow(id).await,
                None => self.end_conversation(&conversation.conversation_id).await,
            };
        }
        let request = RouteConversationRequest {
            conversation_id: conversation.conversation_id.clone(),
            revision: conversation.route_revision + 1,
            ..RouteConversationRequest::default()
        };
        self.context.api.call_as_system(&request).await.map(drop)
    }

    /// Returns the conversation whose attributes and language a ticket's next one takes. It is
    /// empty on a channel, where the engine adds the current attributes from the profile.
    async fn inherited(&self, record: &TicketRecord) -> ConversationSummary {
        let id = match record.routing().latest_conversation_id.as_str() {
            // A ticket that was split off has only the conversation of its message.
            "" => record.exchange().customer_conversation_id.as_str(),
            latest => latest,
        };
        let channel = record.ticket().channel();
        if id.is_empty() || matches!(channel, TicketChannel::Email | TicketChannel::Messenger) {
            return ConversationSummary::default();
        }
        // A request without its attributes is better than a delayed one.
        let read = tokio::time::timeout(CELL_WAIT, self.context.api.conversation_as_system(id));
        read.await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Opens an asynchronous conversation in a ticket's thread, or finds the open one, and returns
    /// its ID. It is routed after Sync has copied it.
    ///
    /// `message` is what the customer has written, and whether they have proved their identity.
    async fn open_conversation(
        &self,
        record: &TicketRecord,
        message: Option<(&Line, bool)>,
    ) -> Result<String, Refusal> {
        let ticket = record.ticket();
        let has_queue = self.policy()?.queue(&ticket.queue).is_some();
        let earlier = Box::pin(self.inherited(record)).await;
        let (line, verified) = match message {
            Some((line, is_verified)) => (Some(line), is_verified),
            None => {
                let adapter = self.context.links.channels.get()?.info(&ticket.account);
                let is_messenger = adapter.is_some_and(|adapter| adapter.authenticates_senders);
                (None, earlier.verified || (is_messenger && !record.is_doubtful))
            }
        };
        // Staff can give a ticket any language, which must not keep it from getting a conversation.
        let language = [&earlier.language, &ticket.language]
            .into_iter()
            .find(|language| validate::name("language", language).is_ok());
        let random_id = || {
            let id = self.context.env.random.uuid();
            if record.is_only_claimed() { crate::mail::unproven_id(&id) } else { id }
        };
        let request = OpenRequest {
            request_id: line.map_or_else(random_id, |line| line.message_id.clone()),
            account: ticket.account.clone(),
            customer: ticket.customer.clone(),
            display_name: ticket.customer_name.clone(),
            language: language.cloned().unwrap_or_default(),
            attributes: earlier.attributes.clone(),
            thread: record.thread_key(),
            // A callback does not wait for its route. Intake rules would give an empty conversation
            // another queue and priority at its first message.
            queue: if has_queue && (ticket.is_phone() || line.is_none()) {
                ticket.queue.clone()
            } else {
                String::new()
            },
            text: line.map(|line| line.text.clone()).unwrap_or_default(),
            attachments: line.map(|line| line.files.clone()).unwrap_or_default(),
            asynchronous: true,
            skip_bot: true,
            verified,
            ..OpenRequest::default()
        };
        Ok(self.context.api.call_as_system(&request).await?.conversation_id)
    }

    /// Ends a conversation, unless it has a customer's message that the ticket lacks.
    async fn end_copied(&self, ticket: &Ticket, open: &OpenConversation) -> Result<(), Refusal> {
        // A sender of spam could otherwise keep it open by writing.
        let unless_unread_after = (!ticket.spam).then_some(open.sequence);
        if open.replier.is_empty() {
            return self.end_unless_unread(&open.conversation_id, unless_unread_after).await;
        }
        let request = AnswerConversationRequest {
            conversation_id: open.conversation_id.clone(),
            request_id: self.context.env.random.uuid(),
            agent: self.policy()?.agent_of(&open.replier),
            author: open.replier.clone(),
            unless_unread_after,
            ..AnswerConversationRequest::default()
        };
        self.context.api.call_as_system(&request).await.map(drop)
    }

    pub(crate) async fn end_conversation(&self, conversation_id: &str) -> Result<(), Refusal> {
        self.end_unless_unread(conversation_id, None).await
    }

    async fn end_unless_unread(
        &self,
        conversation_id: &str,
        unless_unread_after: Option<u64>,
    ) -> Result<(), Refusal> {
        let request = EndConversationRequest {
            conversation_id: conversation_id.to_owned(),
            request_id: self.context.env.random.uuid(),
            supervisor: SYSTEM.to_owned(),
            reason: FOLLOW_REASON.to_owned(),
            unless_unread_after,
        };
        match self.context.api.call_as_system(&request).await {
            Err(refused) if refused.reason() != ErrorReason::ConversationClosed => Err(refused),
            _ => Ok(()),
        }
    }

    /// Assigns a waiting conversation to an agent, unless they have it.
    pub(crate) async fn pick(&self, agent: &str, conversation_id: &str) -> Result<(), Refusal> {
        let request = PickConversationRequest {
            agent: agent.to_owned(),
            session: 0,
            request_id: self.context.env.random.uuid(),
            conversation_id: conversation_id.to_owned(),
        };
        self.context.api.call_as_system(&request).await.map(drop)
    }

    /// Gives a waiting conversation to the author of a reply if `picks` is set and they can take it.
    ///
    /// # Errors
    /// An agent who cannot take a live chat gets `NOT_OWNER`, or the refusal of `PickConversation`.
    async fn pick_for_reply(
        &self,
        conversation: &ConversationSummary,
        picks: bool,
        caller: &Principal,
    ) -> Result<(), Refusal> {
        let must_own = !conversation.asynchronous && caller.role() == Role::Agent;
        let holder = owner(conversation);
        if must_own && !holder.is_empty() && holder != caller.agent {
            return Err(taken());
        }
        if !holder.is_empty() || caller.agent.is_empty() || !(picks || must_own) {
            return Ok(());
        }
        let Err(refused) = self.pick(&caller.agent, &conversation.conversation_id).await else {
            return Ok(());
        };
        match refused.reason() {
            ErrorReason::AgentNotLoggedIn | ErrorReason::AgentUnreachable if must_own => {
                let message = "open the inbox in the console to answer a live chat".to_owned();
                Err(Refusal { message, ..refused })
            }
            ErrorReason::ConversationClosed
            | ErrorReason::ConversationFull
            | ErrorReason::WrongState => Ok(()),
            _ if must_own || !is_declined(&refused) => Err(refused),
            _ => Ok(()),
        }
    }

    /// Writes the caller's reply into an open conversation, where it answers the items up to
    /// `seen_item`. Nothing is written if the conversation takes no more.
    pub(crate) async fn write_into(
        &self,
        conversation: &ConversationSummary,
        comment: &Comment,
        seen_item: u64,
        picks: bool,
        caller: &Principal,
    ) -> Result<(), Refusal> {
        let line = Line::of(comment)?;
        self.pick_for_reply(conversation, picks, caller).await?;
        let request = AnswerConversationRequest {
            conversation_id: conversation.conversation_id.clone(),
            request_id: line.message_id,
            agent: caller.agent.clone(),
            author: user_of(caller),
            text: line.text,
            attachments: line.files,
            unless_unread_after: Some(seen_item),
        };
        match self.context.api.call_as_system(&request).await {
            Err(refused) if is_conversation_over(&refused) => Ok(()),
            Err(refused) if refused.reason() == ErrorReason::ConversationFull => Ok(()),
            written => written.map(drop),
        }
    }

    /// Sends a customer's message through the conversation of their ticket, or of the one that it
    /// redirects to. This is idempotent by the message's ID.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` after 50 messages without an answer.
    pub(crate) async fn send_as_customer(
        &self,
        ticket_id: &str,
        message: &Comment,
        is_verified: bool,
    ) -> Result<(), Refusal> {
        validate::request_id(&message.message_id)?;
        let line = Line::of(message)?;
        let (cell, found) = self.destination(self.read(ticket_id).await?).await?;
        let record = found.value;
        let id = record.id();
        let mut open = None;
        if !record.ticket().conversation_id.is_empty() {
            open = self.sync_open(&id, &record.ticket().conversation_id).await?;
        }
        if self.message(cell, &id, ActorKind::Customer, &line.message_id).await?.is_none() {
            if record.customer_streak >= CUSTOMER_STREAK_MAX {
                return Err(not_allowed("the ticket has too many replies; wait for an answer"));
            }
            if let Some(open) = open.as_ref().filter(|open| open.verified && !is_verified) {
                let (cell, id) = locate_conversation(&open.conversation_id)?;
                let mut writes = Transaction::default();
                writes.put(&UnverifiedAccess::of_conversation(&self.context, &id));
                self.context.store.commit(cell, writes).await?;
            }
            let conversation_id = match open {
                Some(open) if self.send_into(&open, &line).await? => open.conversation_id,
                _ => self.open_conversation(&record, Some((&line, is_verified))).await?,
            };
            self.sync(&conversation_id).await?;
        }
        Ok(())
    }

    /// Sends a customer's message, and returns false if the conversation has ended.
    async fn send_into(&self, open: &ConversationSummary, line: &Line) -> Result<bool, Refusal> {
        let request = SendRequest {
            conversation_id: open.conversation_id.clone(),
            request_id: line.message_id.clone(),
            text: line.text.clone(),
            attachments: line.files.clone(),
            ..SendRequest::default()
        };
        match self.context.api.call_as_system(&request).await {
            Err(refused) if refused.reason() == ErrorReason::ConversationClosed => Ok(false),
            sent => sent.map(|_| true),
        }
    }
}
