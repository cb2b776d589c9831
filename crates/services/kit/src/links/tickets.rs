//! How other services create, read and comment on tickets, and how channels reach their threads.

use proto_api::v1::{
    Attachment, Message, Principal, Refusal, SupervisorServiceGetTranscriptResponse,
};
use proto_internal::raft::v1::ForwardCall;

use super::{Address, MessageFile};
use crate::Transaction;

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

/// Which of the staff who see a ticket may also see its customer, and act for them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CustomerAccess {
    /// No one. No message is proven to be the customer's, and no creator who could see them has
    /// started it.
    #[default]
    None,
    /// Everyone but the creator, who has this [`Principal::label`]. The customer has not written.
    FromStaff(String),
    /// Everyone. The customer has made the request.
    FromCustomer,
}

impl CustomerAccess {
    /// Returns true if the caller may see the customer. Work that the caller has created for
    /// themselves never allows that, whatever their role.
    pub fn covers(&self, caller: &Principal) -> bool {
        match self {
            Self::None => false,
            Self::FromStaff(creator) => *creator != caller.label(),
            Self::FromCustomer => true,
        }
    }

    /// Returns true if the caller may run a procedure or pay without approval. A colleague's ticket
    /// is not enough. An API key's is, because that is how a shop's own contact form files requests.
    pub fn allows_acting(&self, caller: &Principal) -> bool {
        let is_from_user =
            matches!(self, Self::FromStaff(creator) if Principal::is_user_label(creator));
        self.covers(caller) && !is_from_user
    }
}

/// What a ticket's customer has written and received, across its conversations.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Dialogue {
    /// The customer's channel account.
    pub account: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The messages, oldest first, each with its sequence number. They have only their text and the kind
    /// of their author.
    pub messages: Vec<(u64, Message)>,
}

/// Reads timelines without their notes, private mails and other customers' entries.
#[async_trait::async_trait]
pub trait Dialogues: Send + Sync {
    /// Returns the messages among the latest 200 entries of a ticket. `id` is the ID of the ticket or
    /// of one of its conversations.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if there is no such ticket, or the caller may not see it.
    async fn latest(&self, id: &str, caller: &Principal) -> Result<Dialogue, Refusal>;
}

/// What a caller sees of the requests that one identity has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestVisibility {
    /// The caller sees at least one.
    Visible,
    /// There are requests, and the caller sees none of them.
    Hidden,
    /// The identity has made no request.
    NoRequests,
}

/// A ticket in the list of what an erasure deletes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListedTicket {
    /// The ticket's ID.
    pub ticket_id: String,
    /// The subject.
    pub subject: String,
    /// The customer's name. May be empty.
    pub customer_name: String,
}

/// Relates staff to customers through the customers' tickets.
#[async_trait::async_trait]
pub trait CustomerRequests: Send + Sync {
    /// Returns what the caller sees of an identity's requests. Tickets that staff have created for a
    /// customer that they could not see do not count. A request without proof of its sender can hide
    /// the customer, but never shows them.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint if the identity's cell does not answer.
    async fn request_visibility(
        &self,
        caller: &Principal,
        identity: &Address,
    ) -> Result<RequestVisibility, Refusal>;

    /// Checks that the caller may start a ticket, a mail or a conversation with a customer. The
    /// customer's answer would go to the caller, and so show them the customer.
    ///
    /// # Errors
    /// Returns `PERMISSION_DENIED` if they may not.
    async fn check_contact(&self, caller: &Principal, identity: &Address) -> Result<(), Refusal>;

    /// Returns up to `limit` of an identity's tickets, whoever created them, without an access check.
    ///
    /// # Errors
    /// Returns a failure to reach one of the account's cells.
    async fn tickets_of(
        &self,
        _identity: &Address,
        _limit: usize,
    ) -> Result<Vec<ListedTicket>, Refusal> {
        Ok(Vec::new())
    }
}

/// A ticket as the destination of a customer's message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Thread {
    /// The ticket's ID.
    pub ticket_id: String,
    /// The ticket's cell.
    pub cell: u32,
    /// The ticket's customer, who has its conversations and owns its files.
    pub customer: Address,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The `OpenRequest.thread` with which a new conversation joins the ticket.
    pub key: String,
    /// The latest conversation. May be empty.
    pub conversation_id: String,
    /// True if that conversation was open when the ticket last saw it.
    pub is_conversation_open: bool,
    /// The ticket's queue. It may no longer exist.
    pub queue: String,
    /// True if a new conversation goes to staff, even if its account has a bot.
    pub skips_bot: bool,
    /// The mail addresses that staff have written to, or that a participant has put in copy.
    pub participants: Vec<String>,
    /// True unless the ticket is resolved.
    pub is_active: bool,
}

/// A mail address with a name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MailAddress {
    /// The address, in lowercase.
    pub address: String,
    /// The name. May be empty.
    pub name: String,
}

/// Why a mail may not be from the person that it names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SenderRisk {
    /// It failed the sender checks.
    FailedChecks,
    /// Its customer was taken from the `Reply-To` of a contact form.
    ContactForm,
    /// It has a ticket's token, and its sender was not a participant.
    NewParticipant,
    /// It has failed no check, but nothing proves its sender either.
    Unproven,
}

/// The headers and the stored bodies of an inbound mail.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MailEnvelope {
    /// The sender.
    pub from: MailAddress,
    /// The recipients.
    pub to: Vec<MailAddress>,
    /// The recipients of copies.
    pub cc: Vec<MailAddress>,
    /// The address in `Reply-To`, if it differs from the sender's. It is the sender's own if the
    /// mail's author is unknown.
    pub reply_to: Option<MailAddress>,
    /// The subject.
    pub subject: String,
    /// The Message-ID without angle brackets. May be empty.
    pub message_id: String,
    /// The Message-IDs that it refers to, oldest first.
    pub references: Vec<String>,
    /// The sanitized HTML, if the text does not have everything.
    pub html: Option<Attachment>,
    /// The original mail.
    pub original: Option<Attachment>,
    /// Why the sender is in doubt.
    pub sender_risk: Option<SenderRisk>,
    /// True if it must get no automatic answer.
    pub is_bulk: bool,
}

/// A message that another one refers to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EarlierMessage {
    /// The request ID under which a customer's message entered its conversation. May be empty.
    pub message_id: String,
    /// The ticket and the entry of a message that the outbox has sent.
    pub entry: Option<(String, u32)>,
    /// The earlier text, if the provider repeats it.
    pub excerpt: String,
}

/// What a customer's message does to an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MessageRelation {
    /// It answers the earlier message.
    Quote(EarlierMessage),
    /// Its text replaces that of the earlier message.
    Edit(EarlierMessage),
    /// The customer has deleted the earlier message.
    Deletion(EarlierMessage),
    /// Its text is an emoji on the earlier message.
    Reaction(EarlierMessage),
}

/// The form in which a timeline shows an inbound message. A transcript holds only a plain version.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Envelope {
    /// The message's request ID in its conversation.
    pub message_id: String,
    /// The text, at most 64 KiB.
    pub text: String,
    /// All files, at most 100.
    pub files: Vec<MessageFile>,
    /// The rest of a mail.
    pub mail: Option<MailEnvelope>,
    /// What the message does to an earlier one.
    pub relation: Option<MessageRelation>,
}

/// What became of a ticket's message in the outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Delivery {
    /// The channel does not take it now, for this reason.
    Held(String),
    /// The customer reads the ticket in the widget, so nothing was sent.
    InWidget,
    /// The provider has accepted it.
    Sent,
    /// The provider has accepted a mail, but some of its copies will never arrive, for this reason.
    CopiesFailed(String),
    /// It reached the customer.
    Delivered,
    /// The customer read it.
    Read,
    /// It will never arrive, for this reason.
    Failed(String),
    /// It was automatic, and was left out for this reason.
    Skipped(String),
}

/// A change of the channel on which a ticket's replies go out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChannelChange {
    /// The number of changes so far. One that the ticket has seen is ignored.
    pub version: u32,
    /// The name of the previous channel.
    pub from: String,
    /// The name of the new channel.
    pub to: String,
    /// The new channel's account, or an empty string for the widget.
    pub to_account: String,
    /// `failover`, `failback`, `staff` or `customer`.
    pub cause: &'static str,
    /// The display name of the user who moved the ticket. May be empty.
    pub by: String,
}

/// Acts on tickets without an access check.
#[async_trait::async_trait]
pub trait Tickets: Send + Sync {
    /// Creates and dispatches a ticket, and returns its ID. This is idempotent by key.
    async fn create(&self, ticket: &NewTicket) -> Result<String, Refusal>;

    /// Returns a ticket, or `None` if it does not exist.
    async fn get(&self, id: &str) -> Result<Option<TicketSummary>, Refusal>;

    /// Adds the replies that only the ticket's timeline has, such as mails, to the last page of a
    /// conversation's transcript. Their sequence numbers are stable, and above those of all items.
    async fn add_replies(
        &self,
        _page: &mut SupervisorServiceGetTranscriptResponse,
    ) -> Result<(), Refusal> {
        Ok(())
    }

    /// Gives a conversation's ticket the address that its visitor has entered, unless it has one or the
    /// address can receive nothing. Without `sends_link`, the link waits for an unread reply.
    ///
    /// If it `is_first` in its conversation, it also replaces an address that a new ticket has inherited.
    async fn offer_address(
        &self,
        _conversation_id: &str,
        _address: &str,
        _is_first: bool,
        _sends_link: bool,
        _call: &ForwardCall,
    ) -> Result<(), Refusal> {
        Ok(())
    }

    /// Adds an internal comment. `request_id` is the idempotency key.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the ticket does not exist, and `NOT_ALLOWED` if it is merged.
    async fn comment(&self, request_id: &str, id: &str, text: &str) -> Result<(), Refusal>;

    /// Returns the thread in which a ticket's customer continues, after any merges, or `None` if the
    /// ticket does not exist.
    async fn thread(&self, id: &str) -> Result<Option<Thread>, Refusal>;

    /// Brings a conversation's ticket up to date, and returns its thread. Returns `None` for test
    /// traffic and for an erased customer.
    async fn thread_of_conversation(&self, id: &str) -> Result<Option<Thread>, Refusal>;

    /// Returns the thread that a message on a messenger joins: the customer's latest ticket, unless
    /// that was resolved over seven days ago.
    async fn latest_thread(&self, customer: &Address) -> Result<Option<Thread>, Refusal>;

    /// Returns the thread in which a customer's [`Thread::key`] continues, after any merges.
    async fn thread_of_key(&self, customer: &Address, key: &str)
    -> Result<Option<Thread>, Refusal>;

    /// Returns the thread that has a mail with one of these Message-IDs, if the sender is its
    /// customer or a participant, and it has the residency of the sender's account.
    async fn thread_of_mail(
        &self,
        sender: &Address,
        message_ids: &[String],
    ) -> Result<Option<Thread>, Refusal>;

    /// Adds a message's envelope to the transaction that commits with the message in its
    /// conversation. `customer` is the customer of that conversation.
    fn attach_envelope(&self, writes: &mut Transaction, customer: &Address, envelope: &Envelope);

    /// Adds a customer's message that asks for nothing, such as an out-of-office reply or a
    /// reaction. It does not reopen the ticket. This is idempotent by the message's ID.
    async fn add_without_reopening(&self, id: &str, envelope: &Envelope) -> Result<(), Refusal>;

    /// Adds a note by the system, with files of the ticket's customer. It neither reopens the ticket
    /// nor notifies anyone. This is idempotent by the message's ID.
    async fn add_note(&self, id: &str, note: &Envelope) -> Result<(), Refusal> {
        self.comment(&note.message_id, id, &note.text).await
    }

    /// Adds a staff user's message that the caller sends itself, such as a template, and returns its
    /// sequence number. This is idempotent by `message_id`.
    async fn add_sent(
        &self,
        id: &str,
        message_id: &str,
        user: &str,
        text: &str,
    ) -> Result<u32, Refusal>;

    /// Records what became of a message. A report that is older than the recorded one is ignored,
    /// and so is one about a ticket that does not exist. A person's failed reply reopens the ticket.
    /// `id` can also be the thread of a confirmation link.
    ///
    /// `along` is a cell and the caller's own writes to it. They commit with the ticket if that is in
    /// the same cell and changes, and then this returns true.
    async fn report_delivery(
        &self,
        id: &str,
        sequence: u32,
        delivery: &Delivery,
        along: Option<(u32, &Transaction)>,
    ) -> Result<bool, Refusal>;

    /// Records that replies go to another channel. A chat's replies enter the outbox only while they
    /// go to an external channel.
    async fn change_channel(&self, id: &str, change: &ChannelChange) -> Result<(), Refusal>;

    /// Returns the target for the first reply to an ordinary mail in a queue, in business time.
    fn reply_target_ms(&self, _queue: &str) -> Result<u64, Refusal> {
        Ok(crate::DAY_MS)
    }

    /// Adds to a transaction of a conversation's cell that a mention reaches its user by email and by
    /// Web Push, as they have chosen.
    fn announce_mention(&self, _writes: &mut Transaction, _mention: &ChatMention<'_>) {}

    /// Adds to such a transaction that the user has read the mention, so that it is no longer sent.
    fn withdraw_mention(&self, _writes: &mut Transaction, _conversation_id: &str, _user: &str) {}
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
