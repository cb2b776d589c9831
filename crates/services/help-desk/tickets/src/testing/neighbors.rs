//! The real tickets in memory, for the tests of the services that depend on them.
//!
//! The test's fake engine must serve what these methods call:
//!
//! | Method | RPC | Answer |
//! | --- | --- | --- |
//! | `create` | `GetConversation`, if it names a conversation | Any, also a refusal |
//! | `thread_of_conversation`, `offer_address`, `change_conversation_tags`, `dialogue` of a conversation | The supervisor's `GetTranscript` | [`Neighbors::transcript`] |
//! | `comment` | `UpdateTicket` | [`Neighbors::update`] |
//!
//! `context.privacy` stays unbound, so that a test can bind a fake.

#![allow(clippy::expect_used, reason = "a test fails if it cannot arrange its records")]

use std::ops::Deref;
use std::sync::Arc;

use kit::testing::{MemoryStore, as_neighbor};
use kit::{
    LateBound, Registry, ServiceContext, Snapshot, StaffDirectory, Transaction, locate_conversation,
};
use ports::requests::errors::refusal;
use ports::requests::methods::Handlers;
use proto_api::rpc::decode_response;
use proto_api::v1::{ErrorReason, Refusal, SupervisorServiceGetTranscriptResponse, author};
use proto_internal::raft::v1::ForwardCall;

use crate::model::policy::parse_id;
use crate::model::state::TicketState;
use crate::stored::{CopyCursor, EntryRecord, Exchange, Observed, TicketRecord};
use crate::v1::{ActorKind, EntryKind, Ticket, TicketStatus, UpdateTicketResponse};
use crate::{CustomerAccess, TicketSummary, Tickets};

/// This service and those below it, each registered [as a neighbor](as_neighbor).
#[derive(Clone)]
pub struct Neighbors {
    /// The tickets, which have no full-text index.
    pub tickets: Arc<Tickets>,
    lower: channels::testing::Neighbors,
    memory: Arc<MemoryStore>,
}

impl Deref for Neighbors {
    type Target = channels::testing::Neighbors;

    fn deref(&self) -> &Self::Target {
        &self.lower
    }
}

impl Neighbors {
    /// Registers the services. `memory` has the stores behind `context`.
    pub fn start(
        context: &ServiceContext,
        registry: &mut Registry,
        memory: &Arc<MemoryStore>,
        staff: Arc<dyn StaffDirectory>,
    ) -> Self {
        let neighbors = Self::without_desk(context, registry, memory, staff);
        as_neighbor(context, registry, |context, registry| {
            crate::desk::register(context, registry, neighbors.tickets.clone());
        });
        neighbors
    }

    /// Like [`Self::start`], for the desk's own tests.
    pub(crate) fn without_desk(
        context: &ServiceContext,
        registry: &mut Registry,
        memory: &Arc<MemoryStore>,
        staff: Arc<dyn StaffDirectory>,
    ) -> Self {
        let lower = channels::testing::Neighbors::start(context, registry, memory);
        let tickets = as_neighbor(context, registry, |context, registry| {
            let context = ServiceContext { privacy: LateBound::default(), ..context.clone() };
            let service = Tickets::above(&lower, context, staff);
            crate::install(&service, registry);
            service
        });
        Self { tickets, lower, memory: memory.clone() }
    }

    fn records(&self, cell: u32) -> Snapshot {
        Snapshot(self.memory.groups[cell as usize].capture())
    }

    /// Stores or changes a ticket, so that [`Tickets::get`] returns `summary`. It keeps its timeline. A
    /// staff reply is a further entry, without text.
    ///
    /// # Panics
    /// Panics if an ID is malformed.
    pub fn add_ticket(&self, id: &str, summary: &TicketSummary) {
        let (cell, id) = parse_id(id).expect("the ticket's ID is valid");
        let earlier = self.records(cell).get::<TicketRecord>(&id).ok().flatten();
        let mut record = record_of(&id, summary);
        record.last_sequence = earlier.map_or(0, |earlier| earlier.value.last_sequence);

        let mut writes = Transaction::default();
        if summary.has_staff_reply {
            record.last_sequence += 1;
            record.exchange.get_or_insert_default().reply_sequence = record.last_sequence;
            let mut reply = message(&id, record.last_sequence, ActorKind::Staff, "");
            reply.entry_mut().actor.clone_from(&summary.replied_by);
            writes.put(&reply);
        }
        writes.put(&record);
        self.memory.groups[cell as usize].commit(writes);

        // Sync finds nothing new in an empty transcript, and so leaves the ticket as it is.
        for conversation_id in &summary.conversation_ids {
            let (home, conversation_id) =
                locate_conversation(conversation_id).expect("the conversation's ID is valid");
            let observed = Some(Observed { is_live: true, ..Observed::default() });
            let mut writes = Transaction::default();
            writes.put(&CopyCursor {
                conversation_id,
                ticket_id: id.clone(),
                observed,
                ..CopyCursor::default()
            });
            self.memory.groups[home as usize].commit(writes);
        }
    }

    /// Appends a public message to a ticket.
    ///
    /// # Panics
    /// Panics if the ticket does not exist.
    pub fn add_message(&self, id: &str, kind: author::Kind, text: &str) {
        let (cell, id) = parse_id(id).expect("the ticket's ID is valid");
        let found = self.records(cell).get::<TicketRecord>(&id).ok().flatten();
        let mut record = found.expect("the ticket exists").value;
        record.last_sequence += 1;
        let actor = match kind {
            author::Kind::Customer => ActorKind::Customer,
            author::Kind::Bot => ActorKind::Bot,
            _ => ActorKind::Staff,
        };

        let mut writes = Transaction::default();
        writes.put(&message(&id, record.last_sequence, actor, text)).put(&record);
        self.memory.groups[cell as usize].commit(writes);
    }

    /// Returns all tickets, oldest first.
    pub fn all_tickets(&self) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        for group in &self.memory.groups {
            let stored = Snapshot(group.capture()).all::<TicketRecord>().unwrap_or_default();
            tickets.extend(stored.into_iter().filter_map(|stored| stored.value.ticket));
        }
        tickets.sort_by_key(|ticket| (ticket.created_wall_ms, ticket.ticket_id.len()));
        tickets
    }

    /// Returns the texts of a ticket's internal comments. The description from a service is one.
    ///
    /// # Panics
    /// Panics if the ID is malformed.
    pub fn notes(&self, id: &str) -> Vec<String> {
        let (cell, id) = parse_id(id).expect("the ticket's ID is valid");
        let mut all = self.records(cell).all::<EntryRecord>().unwrap_or_default();
        all.retain(|stored| stored.value.ticket_id == id);
        let entries = all.into_iter().filter_map(|stored| stored.value.entry);
        let notes = entries.filter(|entry| entry.kind() == EntryKind::Comment && !entry.public);
        notes.map(|entry| entry.text).collect()
    }

    /// Returns a transcript that leaves a ticket from [`Self::add_ticket`] as it is.
    ///
    /// # Errors
    /// Returns `CONVERSATION_NOT_FOUND` unless such a ticket has the conversation.
    pub fn transcript(
        &self,
        conversation_id: &str,
    ) -> Result<SupervisorServiceGetTranscriptResponse, Refusal> {
        let (home, id) = locate_conversation(conversation_id)?;
        let cursor = self.records(home).get::<CopyCursor>(&id)?;
        cursor.ok_or_else(|| refusal(ErrorReason::ConversationNotFound, "no ticket has it"))?;
        Ok(SupervisorServiceGetTranscriptResponse::default())
    }

    /// Executes a call of `UpdateTicket`.
    ///
    /// # Errors
    /// Returns its refusal.
    pub async fn update(&self, call: &ForwardCall) -> Result<UpdateTicketResponse, Refusal> {
        let handlers = Handlers::new(crate::HANDLERS);
        decode_response(handlers.call(&self.tickets, call).await)
    }
}

impl Tickets {
    /// Creates the service on top of the lower ones, without registering it.
    pub(crate) fn above(
        lower: &channels::testing::Neighbors,
        context: ServiceContext,
        staff: Arc<dyn StaffDirectory>,
    ) -> Arc<Self> {
        let (files, customers) = (lower.files.clone(), lower.customers.clone());
        Arc::new(Self::new(context, staff, files, customers, lower.channels.clone()))
    }
}

fn message(ticket_id: &str, sequence: u32, actor: ActorKind, text: &str) -> EntryRecord {
    let mut content =
        EntryRecord { ticket_id: ticket_id.to_owned(), ..EntryRecord::comment(text, true) };
    content.entry_mut().sequence = sequence;
    content.entry_mut().set_actor_kind(actor);
    content
}

fn record_of(id: &str, summary: &TicketSummary) -> TicketRecord {
    let summary = summary.clone();
    let status = if summary.is_resolved { TicketStatus::Resolved } else { TicketStatus::Open };
    let ticket = Ticket {
        ticket_id: id.to_owned(),
        account: summary.customer.account,
        customer: summary.customer.customer,
        customer_name: summary.customer_name,
        language: summary.language,
        queue: summary.queue,
        site: summary.site,
        conversation_ids: summary.conversation_ids,
        status: status.into(),
        created_wall_ms: summary.created_wall_ms,
        resolved_wall_ms: summary.resolved_wall_ms,
        ..Ticket::default()
    };

    let is_dormant = summary.is_kept_for_reading;
    let mut state = TicketState::default();
    if is_dormant {
        state.receive_message();
        state.rest();
    }

    TicketRecord {
        ticket: Some(ticket),
        routing: Some(state.into()),
        exchange: Some(Exchange {
            refuses_automatic_mail: summary.refuses_automatic_mail,
            unseen_wall_ms: u64::from(is_dormant),
            ..Exchange::default()
        }),
        shows_customer: summary.customer_access != CustomerAccess::None,
        staff_creator: match summary.customer_access {
            CustomerAccess::FromStaff(creator) => creator,
            CustomerAccess::None | CustomerAccess::FromCustomer => String::new(),
        },
        ..TicketRecord::default()
    }
}
