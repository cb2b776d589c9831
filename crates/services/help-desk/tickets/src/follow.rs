//! Makes a ticket's conversations follow it, and writes into them.
//!
//! Invariant: a new or open ticket that is routed has exactly one open conversation, unless a person
//! has assigned it by hand, or it was imported, and the customer has not written since. Other tickets
//! have none. An edit that breaks this adds a job that restores it.

use proto_api::v1::supervisor_service_transfer_conversation_request::Target;
use proto_api::v1::{
    Attachment, BargeRequest, ConversationSummary, EndConversationRequest, ErrorReason,
    OpenRequest, PickConversationRequest, Refusal, ReplyRequest, Role, SendRequest,
    SupervisorServiceTransferConversationRequest,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{internal, is_target_unavailable, is_transient, refusal};
use requests::validate;
use service_kit::{
    CELL_WAIT, Entity as _, Transaction, UnverifiedAccess, contended, locate_conversation,
    not_allowed, principal,
};
use types::ids::ATTACHMENTS_MAX;

use crate::Service;
use crate::copy::{FOLLOW_REASON, SYSTEM, owner};
use crate::edit::{Actor, Edit};
use crate::messages::Comment;
use crate::stored::{Echo, RoutingState, TicketRecord};
use crate::v1::{ActorKind, Ticket, TicketAttachment, TicketChannel};

/// The number of replies that a customer can write to a ticket before staff answer.
const CUSTOMER_STREAK_MAX: u32 = 50;

impl RoutingState {
    /// Returns true if the ticket's conversations do not match it.
    pub(crate) fn lags(&self, ticket: &Ticket) -> bool {
        match self.open.as_slice() {
            [] => ticket.is_workable() && self.is_routed && !self.is_assigned_by_hand,
            [only] => {
                let moves = (self.moves_assignee || self.moves_queue) && !only.is_with_bot;
                !ticket.is_workable() || moves || !self.echoes.is_empty()
            }
            _ => true,
        }
    }
}

/// Returns true if the engine has decided against a request, as opposed to not answering it.
fn is_declined(refused: &Refusal) -> bool {
    is_target_unavailable(refused) || !is_transient(refused)
}

/// Returns whether the engine has accepted a request, or the failure to ask it.
fn is_accepted<T>(result: Result<T, Refusal>) -> Result<bool, Refusal> {
    match result {
        Ok(_) => Ok(true),
        Err(refused) if is_declined(&refused) => Ok(false),
        Err(refused) => Err(refused),
    }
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
    fn new(message_id: &str, text: &str, files: &[TicketAttachment]) -> Self {
        Self {
            message_id: message_id.to_owned(),
            text: text.to_owned(),
            files: files.iter().map(TicketAttachment::to_file).collect(),
        }
    }

    /// Returns the line of a comment, if a transcript can hold it.
    fn of(comment: &Comment) -> Result<Self, Refusal> {
        let line = Self::new(&comment.message_id, &comment.text, &comment.attachments);
        validate::message(&line.text, &line.files).map(|()| line)
    }
}

impl Service {
    /// Opens, closes and transfers conversations until they match their ticket.
    pub(crate) async fn follow(&self, id: &str) -> Result<(), Refusal> {
        let mut record = self.read(id).await?.1.value;
        if !record.routing().lags(record.ticket()) {
            return Ok(());
        }
        for echo in &record.routing().echoes {
            self.echo(&record, echo).await?;
        }
        // This is read first, because the end of a call can leave a request for a callback.
        let is_in_call = self.is_in_call(&record).await?;
        // The ticket must have the customer's latest messages before it decides.
        let mut conversations = Vec::new();
        for open in &record.routing().open {
            conversations.extend(self.sync_open(id, &open.conversation_id).await?);
        }
        if !record.routing().open.is_empty() {
            record = self.read(id).await?.1.value;
        }
        let routing = record.routing();
        let Some((first, extra)) = routing.open.split_first() else {
            if routing.lags(record.ticket()) {
                let opened = self.open_conversation(&record, None).await?;
                self.sync(&opened).await?;
            }
            return Ok(());
        };
        // Only a caller who still waits is moved. Everything else is tried again after the call.
        let is_waiting =
            conversations.iter().all(|found| !found.asynchronous && owner(found).is_empty());
        if is_in_call && !(is_waiting && extra.is_empty() && record.ticket().is_workable()) {
            return Err(contended());
        }
        for open in extra {
            self.end_conversation(&open.conversation_id).await?;
        }
        let is_first =
            |found: &&ConversationSummary| found.conversation_id == first.conversation_id;
        // An edit since the sync has added the job again.
        let Some(conversation) = conversations.iter().find(is_first) else {
            return Ok(());
        };
        if !record.ticket().is_workable() && routing.echoes.is_empty() {
            self.end_conversation(&first.conversation_id).await?;
        } else if (routing.moves_assignee || routing.moves_queue) && !first.is_with_bot {
            self.transfer(&record, conversation).await?;
        }
        Ok(())
    }

    /// Repeats a mail in the transcript, so that it counts as its agent's response. Sync removes the
    /// echo when it meets the message.
    async fn echo(&self, record: &TicketRecord, echo: &Echo) -> Result<(), Refusal> {
        let id = record.id();
        let (cell, _) = self.locate(&id)?;
        if let Some(found) = self.entry(cell, &id, echo.sequence).await? {
            let entry = found.value.entry();
            let mut line = Line::new(&echo.message_id, &entry.text, &entry.attachments);
            line.files.truncate(ATTACHMENTS_MAX);
            // A mail that was undone is no longer public.
            if entry.public
                && is_accepted(self.reply_as(&echo.agent, &echo.conversation_id, &line).await)?
            {
                return Ok(());
            }
        }
        // An earlier attempt may have succeeded, and its message must not be copied as a new one.
        self.sync_open(&id, &echo.conversation_id).await?;
        let give_up = |edit: &mut Edit| {
            let count = edit.routing.echoes.len();
            edit.routing.echoes.retain(|other| other != echo);
            Ok(edit.routing.echoes.len() < count)
        };
        self.change_as(Actor::system(), &id, give_up).await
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
    /// its ID. It prefers the ticket's assignee and queue.
    ///
    /// `message` is what the customer has written, and whether they have proved their identity.
    async fn open_conversation(
        &self,
        record: &TicketRecord,
        message: Option<(&Line, bool)>,
    ) -> Result<String, Refusal> {
        let ticket = record.ticket();
        let agent = self.policy()?.agent_of(&ticket.assignee);
        let queue = ticket.queue.as_str();
        let earlier = Box::pin(self.inherited(record)).await;
        let (line, verified) = match message {
            Some((line, is_verified)) => (Some(line), is_verified),
            None => {
                let adapter = self.context.links.channels.get()?.info(&ticket.account);
                let is_messenger = adapter.is_some_and(|adapter| adapter.authenticates_senders);
                (None, earlier.verified || is_messenger)
            }
        };
        // Staff can give a ticket any language, which must not keep it from getting a conversation.
        let language = [&earlier.language, &ticket.language]
            .into_iter()
            .find(|language| validate::name("language", language).is_ok());
        // The agent may not be eligible for the queue, and the queue may no longer exist.
        let mut targets = vec![(agent.as_str(), queue), ("", queue), ("", "")];
        targets.dedup();
        for (agent, queue) in targets {
            let random_id = || self.context.env.random.uuid();
            let request = OpenRequest {
                request_id: line.map_or_else(random_id, |line| line.message_id.clone()),
                account: ticket.account.clone(),
                customer: ticket.customer.clone(),
                display_name: ticket.customer_name.clone(),
                language: language.cloned().unwrap_or_default(),
                attributes: earlier.attributes.clone(),
                thread: record.thread_key(),
                queue: queue.to_owned(),
                agent: agent.to_owned(),
                text: line.map(|line| line.text.clone()).unwrap_or_default(),
                attachments: line.map(|line| line.files.clone()).unwrap_or_default(),
                asynchronous: true,
                skip_bot: true,
                verified,
                ..OpenRequest::default()
            };
            let result = self.context.api.call_as_system(&request).await;
            let is_last = agent.is_empty() && queue.is_empty();
            if is_last || !result.as_ref().is_err_and(is_declined) {
                return result.map(|opened| opened.conversation_id);
            }
        }
        Err(internal("no attempt was made to open a conversation"))
    }

    pub(crate) async fn end_conversation(&self, conversation_id: &str) -> Result<(), Refusal> {
        let request = EndConversationRequest {
            conversation_id: conversation_id.to_owned(),
            request_id: self.context.env.random.uuid(),
            supervisor: SYSTEM.to_owned(),
            reason: FOLLOW_REASON.to_owned(),
        };
        match self.context.api.call_as_system(&request).await {
            Err(refused) if refused.reason() != ErrorReason::ConversationClosed => Err(refused),
            _ => Ok(()),
        }
    }

    /// Transfers a conversation, and returns false if the engine declines.
    async fn transfer_to(&self, conversation_id: &str, target: Target) -> Result<bool, Refusal> {
        let request = SupervisorServiceTransferConversationRequest {
            conversation_id: conversation_id.to_owned(),
            request_id: self.context.env.random.uuid(),
            supervisor: SYSTEM.to_owned(),
            target: Some(target),
            wait: true,
            reason: FOLLOW_REASON.to_owned(),
        };
        is_accepted(self.context.api.call_as_system(&request).await)
    }

    /// Moves a conversation to its ticket's assignee, and returns false if it cannot or should not go.
    async fn transfer_to_assignee(
        &self,
        record: &TicketRecord,
        conversation: &ConversationSummary,
    ) -> Result<bool, Refusal> {
        let ticket = record.ticket();
        let id = &conversation.conversation_id;
        let agent = self.policy()?.agent_of(&ticket.assignee);
        let is_by_hand = record.routing().is_assigned_by_hand;
        if ticket.assignee.is_empty() {
            return self.transfer_to(id, Target::ToQueue(ticket.queue.clone())).await;
        }
        let is_worthwhile = if conversation.asynchronous {
            // An agent who has already answered needs no offer.
            ticket.awaits_reply || !is_by_hand
        } else {
            // Only a person takes a live chat out of its routing.
            is_by_hand
        };
        if agent.is_empty() {
            Ok(false)
        } else if agent == conversation.agent && !record.routing().moves_queue {
            Ok(true)
        } else {
            Ok(is_worthwhile && self.transfer_to(id, Target::ToAgent(agent)).await?)
        }
    }

    /// Moves a conversation after a change of its ticket's queue or assignee. If it cannot go there,
    /// an asynchronous one ends, and the ticket of a live chat takes the chat's values again.
    async fn transfer(
        &self,
        record: &TicketRecord,
        conversation: &ConversationSummary,
    ) -> Result<(), Refusal> {
        let ticket = record.ticket();
        let routing = record.routing();
        let id = &conversation.conversation_id;
        let is_in_queue = !routing.moves_queue
            || ticket.queue == conversation.queue
            || self.transfer_to(id, Target::ToQueue(ticket.queue.clone())).await?;
        let is_with_assignee =
            !routing.moves_assignee || self.transfer_to_assignee(record, conversation).await?;
        let is_stranded = !is_in_queue || (!is_with_assignee && routing.is_assigned_by_hand);
        let ends = is_stranded && conversation.asynchronous;
        if ends {
            self.end_conversation(id).await?;
        }
        let conclude = |edit: &mut Edit| {
            if edit.ticket.assignee != ticket.assignee || edit.ticket.queue != ticket.queue {
                return Ok(false);
            }
            edit.routing.moves_assignee = false;
            edit.routing.moves_queue = false;
            if !ends && !is_in_queue {
                edit.follow_queue(&conversation.queue);
            }
            if !is_with_assignee && !conversation.asynchronous && !owner(conversation).is_empty() {
                edit.follow_agent(owner(conversation));
            }
            Ok(true)
        };
        self.change_as(Actor::system(), &ticket.ticket_id, conclude).await
    }

    /// Assigns a waiting conversation to an agent, unless they have it, and returns the owner epoch.
    pub(crate) async fn pick(&self, agent: &str, conversation_id: &str) -> Result<u64, Refusal> {
        let request = PickConversationRequest {
            agent: agent.to_owned(),
            session: 0,
            request_id: self.context.env.random.uuid(),
            conversation_id: conversation_id.to_owned(),
        };
        Ok(self.context.api.call_as_system(&request).await?.owner_epoch)
    }

    async fn reply_as(
        &self,
        agent: &str,
        conversation_id: &str,
        line: &Line,
    ) -> Result<(), Refusal> {
        let owner_epoch = self.pick(agent, conversation_id).await?;
        let request = ReplyRequest {
            agent: agent.to_owned(),
            request_id: line.message_id.clone(),
            conversation_id: conversation_id.to_owned(),
            owner_epoch,
            text: line.text.clone(),
            attachments: line.files.clone(),
            ..ReplyRequest::default()
        };
        self.context.api.call_as_system(&request).await.map(drop)
    }

    /// Writes the caller's reply into an open conversation: as its agent if they have it or `picks`
    /// it, and otherwise next to its agent. Nothing is written if the conversation takes no more.
    ///
    /// # Errors
    /// An agent who cannot take a live chat gets `NOT_OWNER`, or the refusal of `PickConversation`.
    /// Other staff are refused only if they would take the chat but have no session.
    pub(crate) async fn write_into(
        &self,
        conversation: &ConversationSummary,
        comment: &Comment,
        picks: bool,
        call: &ForwardCall,
    ) -> Result<(), Refusal> {
        let caller = principal(call)?;
        let line = Line::of(comment)?;
        let id = &conversation.conversation_id;
        let must_own = !conversation.asynchronous && caller.role() == Role::Agent;
        let may_own = match owner(conversation) {
            "" => picks || must_own,
            agent => agent == caller.agent,
        };
        if may_own && !caller.agent.is_empty() {
            let Err(refused) = self.reply_as(&caller.agent, id, &line).await else {
                return Ok(());
            };
            use ErrorReason::{
                AgentNotLoggedIn, AgentUnreachable, ConversationClosed, ConversationFull,
                WrongState,
            };
            let lacks_session = matches!(refused.reason(), AgentNotLoggedIn | AgentUnreachable);
            if lacks_session && !conversation.asynchronous {
                let message = "open the inbox in the console to answer a live chat".to_owned();
                return Err(Refusal { message, ..refused });
            }
            let has_no_owner =
                matches!(refused.reason(), ConversationClosed | ConversationFull | WrongState);
            if !is_declined(&refused) || (must_own && !has_no_owner) {
                return Err(refused);
            }
        } else if must_own {
            return Err(taken());
        }
        let request = BargeRequest {
            conversation_id: id.clone(),
            request_id: line.message_id,
            text: line.text,
            attachments: line.files,
        };
        is_accepted(self.context.api.call_as_caller(&request, call).await).map(drop)
    }

    /// Sends a customer's message through the conversation of their ticket, or of the one that it
    /// redirects to, and returns that ticket with the message. This is idempotent by the message's ID.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` after 50 messages without an answer.
    pub(crate) async fn send_as_customer(
        &self,
        ticket_id: &str,
        message: &Comment,
        is_verified: bool,
    ) -> Result<TicketRecord, Refusal> {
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
        Ok(self.read(&id).await?.1.value)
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
