//! What channels need from the tickets, whose service depends on this one.

use kit::{Address, Transaction};
use proto_api::v1::{Principal, Refusal};

use crate::Envelope;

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
    /// The other recipients of the first mail, if that had no proof and staff have not replied yet.
    /// Unlike participants, they have received no reply token.
    pub proposed_copies: Vec<String>,
    /// The confirmed address to which the replies of a chat or a form are mailed. May be empty.
    pub reply_email: String,
    /// True unless the ticket is resolved.
    pub is_active: bool,
    /// True if the customer does not know of the ticket.
    pub is_internal: bool,
}

/// A proven mail to others besides us, which a staff user may have written in answer to a ticket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StaffMail {
    /// The mailbox that has received it, and its sender's address.
    pub sender: Address,
    /// The addresses in To and Cc, except our own.
    pub recipients: Vec<String>,
    /// The tickets of its valid reply tokens and references.
    pub ticket_ids: Vec<String>,
    /// The Message-IDs that it refers to, oldest first.
    pub references: Vec<String>,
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

/// Finds the ticket of a message, and records what became of the ticket's own messages. It makes no
/// access check.
#[dyn_async::dyn_async]
pub trait Threads: Send + Sync {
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

    /// Returns the thread that a mail answers as a reply by staff: its sender is a user who sees the
    /// ticket, and it goes to the ticket's customer.
    async fn thread_of_staff_mail(&self, mail: &StaffMail) -> Result<Option<Thread>, Refusal>;

    /// Adds a reply that staff have sent from a mail program or from a messenger's own app, without
    /// sending it. This is idempotent by the message's ID.
    async fn add_staff_reply(&self, id: &str, envelope: &Envelope) -> Result<(), Refusal>;

    /// Shows in a ticket that an answer is suspended, unless it has shown that since its last reply. If
    /// the answer `may_be_request`, the ticket then waits for staff.
    async fn note_suspended(&self, id: &str, may_be_request: bool) -> Result<(), Refusal>;

    /// Returns whether a caller sees a ticket, or `None` if it does not exist.
    async fn is_visible(&self, id: &str, caller: &Principal) -> Result<Option<bool>, Refusal>;

    /// Adds a message's envelope to the transaction that commits with the message in its
    /// conversation. `customer` is the customer of that conversation.
    fn attach_envelope(&self, writes: &mut Transaction, customer: &Address, envelope: &Envelope);

    /// Adds a customer's message that asks for nothing, such as an out-of-office reply or a
    /// reaction. It does not reopen the ticket. This is idempotent by the message's ID.
    async fn add_without_reopening(&self, id: &str, envelope: &Envelope) -> Result<(), Refusal>;

    /// Adds a staff user's message that the caller sends itself, such as a template, to a transaction
    /// of the ticket's cell. Returns its sequence number. This is idempotent by `message_id`.
    async fn add_sent(
        &self,
        writes: &mut Transaction,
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

    /// Records that replies go to another channel, in a transaction of the ticket's cell. A chat's
    /// replies enter the outbox only while they go to an external channel.
    async fn change_channel(
        &self,
        writes: &mut Transaction,
        id: &str,
        changes: &[ChannelChange],
    ) -> Result<(), Refusal>;
}
