//! Fakes of the links through which services send messages and create tickets.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use ports::RecordReplica as _;
use ports::requests::errors::internal;
use proto_api::v1::Refusal;

use super::MemoryStore;
use crate::{
    Address, ChannelChange, ChannelInfo, Channels, Delivery, Envelope, NewTicket, OutboxMessage,
    Snapshot, Thread, TicketSummary, Tickets, Transaction,
};

fn unsupported<T>() -> Result<T, Refusal> {
    Err(internal("the fake does not support this call"))
}

/// A message that was added to the outbox of [`MemoryChannels`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Enqueued {
    #[prost(uint64, tag = "1")]
    number: u64,
    /// The recipient's address, or else the customer's.
    #[prost(string, tag = "2")]
    pub to: String,
    /// The subject that it has as a mail.
    #[prost(string, tag = "3")]
    pub subject: String,
    /// The text.
    #[prost(string, tag = "4")]
    pub text: String,
}

crate::entity!(|message| Enqueued { kind: "enqueued", id: message.number.to_string() });

impl MemoryStore {
    /// Returns the committed messages of [`MemoryChannels`], in the order in which they were added.
    pub fn outbox(&self) -> Vec<Enqueued> {
        let mut messages = Vec::new();
        for group in &self.groups {
            let stored = Snapshot(group.records()).all::<Enqueued>().unwrap_or_default();
            messages.extend(stored.into_iter().map(|stored| stored.value));
        }
        messages.sort_by_key(|message| message.number);
        messages
    }
}

/// Channels whose outbox only stores its messages. See [`MemoryStore::outbox`].
#[derive(Default)]
pub struct MemoryChannels {
    /// The accounts that have an adapter.
    pub accounts: Mutex<BTreeMap<String, ChannelInfo>>,
    /// How often an account has been looked up.
    pub lookups: AtomicU64,
    enqueued: AtomicU64,
}

#[async_trait::async_trait]
impl Channels for MemoryChannels {
    fn info(&self, account: &str) -> Option<ChannelInfo> {
        self.lookups.fetch_add(1, Ordering::Relaxed);
        self.accounts.lock().get(account).cloned()
    }

    fn mailbox_for(&self, account: &str, _: &str) -> crate::SendingMailbox {
        match self.info(account) {
            Some(info) if info.is_email => crate::SendingMailbox::Account(account.to_owned()),
            _ => crate::SendingMailbox::Missing,
        }
    }

    fn enqueue(&self, writes: &mut Transaction, message: &OutboxMessage) {
        writes.put(&Enqueued {
            number: self.enqueued.fetch_add(1, Ordering::Relaxed),
            to: message.recipient.as_ref().unwrap_or(&message.customer).customer.clone(),
            subject: message.mail.subject.clone(),
            text: message.text.clone(),
        });
    }

    async fn cancel(&self, _: &mut Transaction, _: u32, _: &str, _: u32) -> Result<(), Refusal> {
        unsupported()
    }

    async fn send(&self, _: &Address, _: crate::CodeMessage<'_>) -> Result<(), Refusal> {
        unsupported()
    }
}

/// What [`MemoryTickets`] knows and has been asked.
#[derive(Debug, Default)]
pub struct TicketState {
    /// The existing tickets, by ID. A conversation belongs to the one that lists it.
    pub tickets: BTreeMap<String, TicketSummary>,
    /// The tickets that were created. Each has the ID `T1-99`.
    pub created: Vec<NewTicket>,
    /// The texts of the comments.
    pub comments: Vec<String>,
    /// If set, creating a ticket fails with this refusal.
    pub refusal: Option<Refusal>,
    /// The reply target of every queue, unless it is the default of 24 hours.
    pub sla_reply_ms: Option<u64>,
}

/// Tickets as the services other than `channels` use them.
#[derive(Default)]
pub struct MemoryTickets(pub Mutex<TicketState>);

#[async_trait::async_trait]
impl Tickets for MemoryTickets {
    fn reply_target_ms(&self, _: &str) -> Result<u64, Refusal> {
        Ok(self.0.lock().sla_reply_ms.unwrap_or(crate::DAY_MS))
    }

    async fn create(&self, ticket: &NewTicket) -> Result<String, Refusal> {
        let mut state = self.0.lock();
        if let Some(refused) = &state.refusal {
            return Err(refused.clone());
        }
        state.created.push(ticket.clone());
        Ok("T1-99".to_owned())
    }

    async fn get(&self, id: &str) -> Result<Option<TicketSummary>, Refusal> {
        Ok(self.0.lock().tickets.get(id).cloned())
    }

    async fn comment(&self, _: &str, _: &str, text: &str) -> Result<(), Refusal> {
        self.0.lock().comments.push(text.to_owned());
        Ok(())
    }

    async fn thread(&self, id: &str) -> Result<Option<Thread>, Refusal> {
        let exists = self.0.lock().tickets.contains_key(id);
        Ok(exists.then(|| Thread { ticket_id: id.to_owned(), cell: 1, ..Thread::default() }))
    }

    async fn thread_of_conversation(&self, id: &str) -> Result<Option<Thread>, Refusal> {
        for (ticket_id, ticket) in &self.0.lock().tickets {
            if ticket.conversation_ids.iter().any(|listed| listed == id) {
                return Ok(Some(Thread { ticket_id: ticket_id.clone(), ..Thread::default() }));
            }
        }
        Ok(None)
    }

    async fn thread_of_key(&self, _: &Address, _: &str) -> Result<Option<Thread>, Refusal> {
        unsupported()
    }

    async fn latest_thread(&self, _: &Address) -> Result<Option<Thread>, Refusal> {
        unsupported()
    }

    async fn thread_of_mail(&self, _: &Address, _: &[String]) -> Result<Option<Thread>, Refusal> {
        unsupported()
    }

    fn attach_envelope(&self, _: &mut Transaction, _: &Address, _: &Envelope) {}

    async fn add_without_reopening(&self, _: &str, _: &Envelope) -> Result<(), Refusal> {
        unsupported()
    }

    async fn add_sent(&self, _: &str, _: &str, _: &str, _: &str) -> Result<u32, Refusal> {
        unsupported()
    }

    async fn report_delivery(
        &self,
        _: &str,
        _: u32,
        _: &Delivery,
        _: Option<(u32, &crate::Transaction)>,
    ) -> Result<bool, Refusal> {
        unsupported()
    }

    async fn change_channel(&self, _: &str, _: &ChannelChange) -> Result<(), Refusal> {
        unsupported()
    }
}
