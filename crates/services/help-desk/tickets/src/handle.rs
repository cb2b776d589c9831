//! How other services create, read and comment on tickets. Nothing here checks access.

use channels::Envelope;
use kit::{Address, Entity as _, Scan, Transaction};
use proto_api::v1::{Priority, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::conversation::threads::entry_of;
use crate::edit::Actor;
use crate::edit::seen::is_kept_for_reading;
use crate::model::entities::{entries_from, part_id};
use crate::stored::{EntryRecord, Notification};
use crate::v1::{self, TicketChannel};
use crate::views::list::ENTRIES_PER_PAGE;
use crate::{CustomerAccess, Tickets, notifications};

/// Why a service creates a ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TicketOrigin {
    /// The bot has taken a request that no agent can serve now.
    Bot,
    /// A survey has a bad score. The ticket is a follow-up for the supervisors, and the customer
    /// neither sees it nor receives notifications about it.
    Survey,
}

/// A ticket that a service creates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTicket {
    /// Identifies the cause, in at most 128 bytes. A customer has one ticket for each key.
    pub key: String,
    /// Why it is created.
    pub origin: TicketOrigin,
    /// The customer.
    pub customer: Address,
    /// The customer's name. May be empty.
    pub customer_name: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The queue of a survey's follow-up. Otherwise empty.
    pub queue: String,
    /// The conversation to link. May be empty.
    pub conversation_id: String,
    /// The subject, which is shortened if necessary. A bot's conversation has one already.
    pub subject: String,
    /// The description, which is shortened if necessary. May be empty.
    pub description: String,
}

/// The part of a ticket that other services use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TicketSummary {
    /// The customer. Both fields are empty for a problem.
    pub customer: Address,
    /// The customer's name. May be empty.
    pub customer_name: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The queue. May be empty.
    pub queue: String,
    /// The site that received the request. May be empty.
    pub site: String,
    /// The latest conversations, oldest first.
    pub conversation_ids: Vec<String>,
    /// True if the status is resolved. A merged ticket is not, and neither is spam.
    pub is_resolved: bool,
    /// True if the customer has ended their chat, and its last message is still to be read.
    pub is_kept_for_reading: bool,
    /// True if staff have answered the customer, and have not undone that.
    pub has_staff_reply: bool,
    /// The user name of the author of the latest such answer. May be empty.
    pub replied_by: String,
    /// True if the customer's latest message is bulk mail, or has a doubtful sender.
    pub refuses_automatic_mail: bool,
    /// When the ticket was created.
    pub created_wall_ms: u64,
    /// When the ticket was resolved, or 0 while it is not.
    pub resolved_wall_ms: u64,
    /// Who may act for the customer because of this ticket.
    pub customer_access: CustomerAccess,
}

/// A mention of a colleague in a conversation's note.
#[derive(Debug, Clone, Copy)]
pub struct ChatMention<'a> {
    /// The conversation's ID, in the canonical form.
    pub conversation_id: &'a str,
    /// The conversation's channel account.
    pub account: &'a str,
    /// The user name of the colleague.
    pub user: &'a str,
    /// The display name of the note's author.
    pub author_name: &'a str,
}

impl Tickets {
    /// Returns the target for the first reply to an ordinary mail in a queue, in business time.
    pub fn reply_target_ms(&self, queue: &str) -> Result<u64, Refusal> {
        let policy = self.policy()?;
        let mut accounts = policy.routing.iter().flat_map(|config| &config.channel_accounts);
        let mailbox = accounts.find(|(id, account)| {
            let info = policy.channels.as_ref().and_then(|channels| channels.info(id.as_str()));
            account.queue.as_str() == queue && info.is_some_and(|info| info.is_email)
        });
        let mail = v1::Ticket {
            priority: Priority::Normal.into(),
            source: v1::TicketSource::Conversation.into(),
            channel: TicketChannel::Email.into(),
            account: mailbox.map(|(id, _)| id.to_string()).unwrap_or_default(),
            queue: queue.to_owned(),
            ..v1::Ticket::default()
        };
        Ok(policy.targets(&mail).first_reply_ms)
    }

    /// Gives a conversation's ticket the address that its visitor has entered, unless it has one or the
    /// address can receive nothing. Without `sends_link`, the link waits for an unread reply.
    ///
    /// If it `is_first` in its conversation, it also replaces an address that a new ticket has inherited.
    ///
    /// Returns writes that the caller must commit in the conversation's cell.
    pub async fn offer_address(
        &self,
        conversation_id: &str,
        address: &str,
        is_first: bool,
        sends_link: bool,
        call: &ForwardCall,
    ) -> Result<Transaction, Refusal> {
        Box::pin(self.take_offered_address(conversation_id, address, is_first, sends_link, call))
            .await
    }

    /// Adds to a transaction of a conversation's cell that a mention reaches its user by email and by
    /// Web Push, as they have chosen.
    pub(crate) fn announce_mention(&self, writes: &mut Transaction, mention: &ChatMention<'_>) {
        notifications::put(writes, &notifications::of_mention(mention, self.context.now_ms()), "");
    }

    /// Adds to such a transaction that the user has read the mention, so that it is no longer sent.
    pub(crate) fn withdraw_mention(
        &self,
        writes: &mut Transaction,
        conversation_id: &str,
        user: &str,
    ) {
        writes.delete::<Notification>(&notifications::mention_id(conversation_id, user));
    }

    /// Creates and dispatches a ticket, and returns its ID. This is idempotent by key.
    pub async fn create(&self, new: &NewTicket) -> Result<String, Refusal> {
        self.create_for_service(new).await
    }

    /// Returns a ticket, or `None` if it does not exist.
    pub async fn get(&self, id: &str) -> Result<Option<TicketSummary>, Refusal> {
        let Some((cell, found)) = self.find(id).await? else {
            return Ok(None);
        };
        let exchange = found.value.exchange();
        let ticket = found.value.ticket().clone();
        let reply_id = part_id(&ticket.ticket_id, exchange.reply_sequence);
        let reply = match exchange.reply_sequence {
            0 => None,
            _ => self.context.store.get::<EntryRecord>(cell, &reply_id).await?,
        };
        Ok(Some(TicketSummary {
            customer_access: found.value.customer_access(),
            customer: ticket.identity(),
            is_resolved: ticket.status() == v1::TicketStatus::Resolved && !ticket.spam,
            is_kept_for_reading: is_kept_for_reading(&ticket, &found.value.state(), exchange),
            has_staff_reply: exchange.reply_sequence != 0,
            refuses_automatic_mail: exchange.refuses_automatic_mail,
            created_wall_ms: ticket.created_wall_ms,
            resolved_wall_ms: ticket.resolved_wall_ms,
            customer_name: ticket.customer_name,
            language: ticket.language,
            replied_by: reply.map(|reply| reply.value.entry().actor.clone()).unwrap_or_default(),
            queue: ticket.queue,
            site: ticket.site,
            conversation_ids: ticket.conversation_ids,
        }))
    }

    /// Returns when an active ticket was resolved, in Unix milliseconds, if its customer has reopened it
    /// by writing, and staff have not replied since.
    pub async fn resolution_reopened_by_customer(&self, id: &str) -> Result<Option<u64>, Refusal> {
        let found = self.find(id).await?.filter(|(_, found)| found.value.ticket().is_active());
        let Some((cell, found)) = found else {
            return Ok(None);
        };
        let since_reply = entries_from(&found.value.id(), found.value.exchange().reply_sequence);
        let scan = Scan { reverse: true, limit: ENTRIES_PER_PAGE, ..since_reply };
        let newest = self.context.store.scan::<EntryRecord>(cell, scan).await?.items;

        let is_about_resolution = |entry: &&v1::TicketEntry| {
            let mut statuses = entry.changes.iter().filter(|change| change.field == "status");
            statuses.any(|change| change.from == "resolved" || change.to == "resolved")
        };
        let mut steps = newest.iter().map(|read| read.value.entry()).filter(is_about_resolution);
        let reopening = steps.next().filter(|entry| entry.actor_kind() == v1::ActorKind::Customer);
        Ok(reopening.and(steps.next()).map(|resolution| resolution.wall_ms))
    }

    /// Adds an internal comment. `request_id` is the idempotency key.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the ticket does not exist, and `NOT_ALLOWED` if it is merged.
    pub async fn comment(&self, request_id: &str, id: &str, text: &str) -> Result<(), Refusal> {
        let request = v1::UpdateTicketRequest {
            request_id: request_id.to_owned(),
            ticket_id: id.to_owned(),
            comment: Some(v1::NewComment { text: text.to_owned(), ..v1::NewComment::default() }),
            ..v1::UpdateTicketRequest::default()
        };
        self.context.api.call_as_system(&request).await.map(drop)
    }

    /// Adds a note by the system, with files of the ticket's customer. It neither reopens the ticket
    /// nor notifies anyone. This is idempotent by the message's ID.
    pub async fn add_note(&self, id: &str, note: &Envelope) -> Result<(), Refusal> {
        let mut content = entry_of(note, false);
        content.entry_mut().public = false;
        self.add_once(id, Actor::system(), content).await.map(drop)
    }
}
