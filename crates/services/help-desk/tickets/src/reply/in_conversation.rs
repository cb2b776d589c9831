//! `ReplyToTicket`, and the replies that enter their ticket's open conversation.
//!
//! Invariant: a reply has one message ID however often it is tried, so it becomes one entry and one
//! outbox message.

use kit::{Entity as _, Stored, owner, require};
use ports::requests::errors::{is_conversation_over, is_transient};
use proto_api::v1::{ConversationSummary, ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::{AnswerConversationRequest, ForwardCall};

use crate::Tickets;
use crate::conversation::current::CatchUp;
use crate::conversation::follow::{Line, is_declined, taken};
use crate::edit::messages::Comment;
use crate::edit::seen::ReadPosition;
use crate::edit::update::{self, Update, public_comment};
use crate::edit::{Actor, Edit};
use crate::model::policy::{self, user_of};
use crate::stored::TicketRecord;
use crate::v1::{self, ActorKind, TicketChanges, TicketStatus};

pub(crate) async fn reply_to_ticket(
    service: &Tickets,
    request: &v1::ReplyToTicketRequest,
    call: &ForwardCall,
) -> Result<v1::ReplyToTicketResponse, Refusal> {
    if let Some(earlier) = service.repeated(call, &request.request_id).await? {
        return Ok(earlier);
    }

    require(request.status() != TicketStatus::New, "status", "cannot be set to new")?;
    let changes = TicketChanges {
        status: request.status,
        snoozed_until_wall_ms: request.snoozed_until_wall_ms,
        ..TicketChanges::default()
    };

    let reply = Update {
        request_id: request.request_id.clone(),
        ticket_id: request.ticket_id.clone(),
        changes: update::checked(service, changes, call).await?,
        comment: Some(public_comment(request.text.clone(), request.attachment_ids.clone())),
        mail: request.mail.clone().unwrap_or_default(),
        seen: ReadPosition::new(request.seen_sequence, request.seen_conversation_sequence),
        is_from_draft: request.from_draft,
        ..Update::default()
    };
    let changed = update::execute(service, reply, call).await?;
    service.with_entry(changed).await
}

/// A reply that is to enter its ticket's open conversation.
pub(crate) struct ConversationReply<'a> {
    pub(crate) update: &'a Update,
    pub(crate) comment: &'a Comment,
    /// The ticket as it was when the request arrived.
    pub(crate) record: &'a TicketRecord,
    pub(crate) conversation: &'a ConversationSummary,
    pub(crate) seen: &'a ReadPosition,
    pub(crate) caller: &'a Principal,
}

impl ConversationReply<'_> {
    /// Returns the last item of the conversation that the reply answers.
    fn seen_item(&self) -> u64 {
        // An author who has read the customer's latest entry has read all the copied items.
        if self.record.exchange().customer_sequence <= self.seen.sequence {
            self.seen.item.max(self.record.ticket().conversation_sequence)
        } else {
            self.seen.item
        }
    }

    /// Returns true if the ticket is the author's, or becomes theirs by this reply.
    fn is_by_owner(&self) -> bool {
        let ticket = self.record.ticket();
        ticket.assignee == self.caller.name || (ticket.is_unassigned() && self.update.assigns())
    }
}

impl Tickets {
    /// Returns a reply's message ID. It is the request ID, unless a colleague's message has that.
    pub(crate) async fn reply_id(
        &self,
        record: &TicketRecord,
        reply: &Comment,
        request_id: &str,
        caller: &Principal,
    ) -> Result<String, Refusal> {
        let (cell, id) = self.locate(&record.id())?;
        let user = user_of(caller);
        let earlier = self.message(cell, &id, ActorKind::Staff, request_id).await?;
        let is_taken = earlier.is_some_and(|earlier| {
            earlier.entry().actor != user && earlier.entry().text != reply.text
        });
        Ok(if is_taken { policy::hash(&[&user, request_id]) } else { request_id.to_owned() })
    }

    /// Returns true if an earlier attempt of a request has written its reply into the conversation.
    pub(crate) async fn has_reply(
        &self,
        stored: &Stored<TicketRecord>,
        request_id: &str,
    ) -> Result<bool, Refusal> {
        self.up_to_date(stored, CatchUp::Always).await?;
        let (cell, id) = self.locate(&stored.value.id())?;
        Ok(self.message(cell, &id, ActorKind::Staff, request_id).await?.is_some())
    }

    /// Writes a reply into the conversation, and copies it into the ticket.
    pub(crate) async fn reply_in_conversation(
        &self,
        reply: &ConversationReply<'_>,
    ) -> Result<(), Refusal> {
        let (cell, id) = self.locate(&reply.record.id())?;
        let message_id = &reply.comment.message_id;
        let is_retry = self.message(cell, &id, ActorKind::Staff, message_id).await?.is_some();
        if is_retry {
            return Ok(());
        }

        // The files must outlast a copy that is delayed.
        let owner = reply.record.ticket().identity();
        self.keep_existing(&owner, &reply.comment.to_entry(), &id).await?;

        // The reply does not commit with the ticket, so a claim keeps colleagues out until its copy.
        if reply.update.has_read_position() {
            let author = Actor::of(reply.caller, &self.policy()?);
            let claim = |edit: &mut Edit| {
                if reply.update.can_collide() {
                    edit.check_collision(reply.seen)?;
                }
                edit.claim_reply(message_id, reply.seen);
                Ok(true)
            };
            self.change_as(author, &id, claim).await?;
        }

        if let Err(refused) = self.write_reply(reply).await {
            // After a transient failure the reply may still arrive, so its claim stays.
            if !is_transient(&refused) {
                let release = |edit: &mut Edit| Ok(edit.release_claim(message_id).is_some());
                self.change_as(Actor::system(), &id, release).await?;
            }
            return Err(refused);
        }

        self.sync_open(&id, &reply.conversation.conversation_id).await.map(drop)
    }

    /// Passes a reply to the engine. If the conversation takes no more, `decide_update` adds the reply
    /// to the ticket instead.
    async fn write_reply(&self, reply: &ConversationReply<'_>) -> Result<(), Refusal> {
        let line = Line::of(reply.comment)?;
        self.pick_for_reply(reply).await?;

        let request = AnswerConversationRequest {
            conversation_id: reply.conversation.conversation_id.clone(),
            request_id: line.message_id,
            agent: reply.caller.agent.clone(),
            author: user_of(reply.caller),
            text: line.text,
            attachments: line.files,
            unless_unread_after: Some(reply.seen_item()),
        };
        match self.context.api.call_as_system(&request).await {
            Err(refused) if is_conversation_over(&refused) => Ok(()),
            Err(refused) if refused.reason() == ErrorReason::ConversationFull => Ok(()),
            written => written.map(drop),
        }
    }

    /// Gives a waiting conversation to the author of a reply, if it is theirs and they can take it.
    ///
    /// # Errors
    /// An agent who cannot take a live chat gets `NOT_OWNER`, or the refusal of `PickConversation`.
    async fn pick_for_reply(&self, reply: &ConversationReply<'_>) -> Result<(), Refusal> {
        let conversation = reply.conversation;
        let agent = &reply.caller.agent;

        // A live chat has one agent. A supervisor may write next to them.
        let must_own = !conversation.asynchronous && reply.caller.role() == Role::Agent;
        let holder = owner(conversation);
        if !holder.is_empty() {
            return if must_own && holder != agent.as_str() { Err(taken()) } else { Ok(()) };
        }

        let picks = !agent.is_empty() && (must_own || reply.is_by_owner());
        if !picks {
            return Ok(());
        }
        let Err(refused) = self.pick(agent, &conversation.conversation_id).await else {
            return Ok(());
        };

        match refused.reason() {
            ErrorReason::AgentNotLoggedIn | ErrorReason::AgentUnreachable if must_own => {
                let message = "open the inbox in the console to answer a live chat".to_owned();
                Err(Refusal { message, ..refused })
            }
            // There is nothing to take, which does not stop the reply.
            ErrorReason::ConversationClosed
            | ErrorReason::ConversationFull
            | ErrorReason::WrongState => Ok(()),
            _ if must_own || !is_declined(&refused) => Err(refused),
            _ => Ok(()),
        }
    }
}
