//! Tickets: each is a customer's request, from the first word until it is solved. A conversation is
//! one period of an agent's attention to it.
//!
//! A ticket is a record in its customer's cell, and each timeline entry is another. Every change,
//! whether by a client, a timer or a rule, goes through an [`edit::Edit`]. It is pure, and produces
//! one transaction with the ticket, its history, its events, its notifications and its messages for
//! the outbox. The records themselves, and the queries over them, are in [`crate`].
//!
//! - States: [`model::state`] has them, and `close` what a conversation's end does.
//! - Pure rules: `edit`, `messages`, `mail`, `copy` and `search_index`.
//! - RPCs: `create`, `update`, `compose`, `delivery`, `merge`, `complaints`, `list`, `views`,
//!   `notifications`, `files` and `settings`. Other services use `link` and `excerpts`.
//! - What people have read: `seen` guards every change of the status, and detects colliding replies.
//! - What people have not sent yet: `drafts`.
//! - Removing what was written: `redact` starts the jobs of [`redaction`].
//! - Many tickets at once: `bulk`.
//! - Other systems: [`integration`] lists the changes, and keeps each `external_id` unique.
//! - Automation: `rules` has the rules and the macros.
//! - Access: `access` finds the tickets and the customers that staff may see.
//! - Customers: `customer` is their history. `reply_address` says where they receive mail, and
//!   `mailing` sends it. `change_customer` gives a request to another one, and `customer_message`
//!   starts a ticket with their own words.
//! - Views: `replica` chooses the node that reads their pages and counts from a snapshot.
//!   `inbox` pushes their changes to staff.
//! - The clock: `wait` knows since when the customer waits, and `sla` plans the deadlines.
//!   `replan` applies a changed configuration to the active tickets, such as a `removed_queue`.
//! - Reports: `event_facts` describes a ticket in its events, and `restate` makes up for missing ones.
//! - Conversations: `sync` copies them into tickets, and `follow` makes them follow their tickets.
//!   `rescan` finds what a full feed or a restore has left undone. `phone` has the rules for calls.
//! - Assignees: `owner` changes them, and `absence` limits how long a customer waits for one.
//!   `followers` notifies the other staff who want to know.
//! - Moving: `import` writes another help desk's history, without an edit. `export` reads it.
//! - Abuse: `spam` marks tickets, `blocks` is the block list, and `sweep` cleans up after a change.
//! - Privacy: `personal_export` exports a customer's tickets, and `holders` finds an address in those
//!   of others. `lifecycle` erases both.
//! - Background work: `lifecycle` (SLA steps, snoozes and deletion) and `jobs` (work that needs other
//!   cells or services).

mod access;
mod assignment;
mod clock;
mod conversation;
mod customer;
pub mod desk;
mod edit;
#[cfg(test)]
mod fixture_test;
mod import;
mod inbox;
mod integration;
mod link;
pub mod model;
pub mod notifications;
mod redaction;
mod reply;
mod rules;
pub mod search;
#[cfg(test)]
mod service_test;
mod settings;
mod spam;
pub mod testing;
mod views;

use std::sync::Arc;

use kit::{
    Address, CELL_WAIT, CustomerProfile, Entity as _, PersonalData, Registry, SearchSource,
    SerialNumbers, ServiceContext, StaffDirectory, Stored, Tickets, Transaction, principal,
};
use ports::requests::errors::{not_found, quorum_lost};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::edit::{Actor, Edit, Finished};
use crate::model::policy::{self, Policy};
use crate::model::settings::SETTINGS_ID;
use crate::stored::{SettingsRecord, TicketRecord};

pub use self::reply::signature::{LOGO_BYTES_MAX, SIGNATURE_VARIABLES};

kit::include_messages!("antiphon.tickets");

// The nesting matches the package, because stored messages refer to public ones.
#[allow(clippy::all, clippy::too_many_lines, reason = "generated code")]
mod store {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.tickets.v1/antiphon.tickets.store.v1.rs"));
    }
}
pub use self::store::v1 as stored;

/// The state of the handlers, the worker and the timers.
type Shared = Arc<Service>;

struct Service {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
    numbers: SerialNumbers,
    push_clients: platform::outbound::http::Clients,
    backlog: kit::SharedRead<Arc<views::Backlog>>,
    saved_words: views::saved_searches::WordsCache,
}

/// What the layers below the services ask about tickets.
pub struct Ports {
    /// Tells cells which conversations belong to private tickets.
    pub privacy: Arc<dyn kit::ConversationPrivacy>,
    /// Provides for the tickets of a queue that the control group removes.
    pub queues: Arc<dyn kit::QueueTickets>,
}

/// Adds the service to a node.
pub fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    staff: Arc<dyn StaffDirectory>,
) -> Ports {
    kit::use_links!(registry, context.links, [channels, customers, files, kept_files, search]);
    context.outlives_former_period::<stored::DraftRecord>(|_| {});
    context.index_addresses::<stored::TicketRecord>();
    context.index_addresses::<stored::ReplyAddress>();
    context.index_addresses::<stored::EntryRecord>();
    let links = &context.links;
    let context = context.clone();
    let service = Arc::new(Service::new(context, staff));
    links.tickets.set(&(service.clone() as Arc<dyn Tickets>));
    let privacy: Arc<dyn kit::ConversationPrivacy> = service.clone();
    links.conversation_privacy.set(&privacy);
    links.conversation_tags.set(&(service.clone() as _));
    links.customer_requests.set(&(service.clone() as _));
    links.dialogues.set(&(service.clone() as _));
    links.file_keepers.set(&(service.clone() as _));
    links.portable_threads.set(&(service.clone() as _));
    let blocks = Arc::new(spam::portable_blocks::Blocks(service.clone()));
    links.portable_blocks.set_owned(&service.context, blocks);
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    let source: Arc<dyn SearchSource> = service.clone();
    links.search_sources.lock().push(Arc::downgrade(&source));
    service.context.repeats_endings(access::restored::REMOVED_DEVICE, &service);
    service.context.repeats_endings(access::restored::PRIVATE_TICKET, &service);
    inbox::register(&service, registry);
    integration::register(&service.context, registry);
    redaction::register(&service.context, registry);
    service.context.env.edge.spawn("ticket planner", clock::replan::run(service.clone())).detach();
    let mover = service.clone();
    service.context.move_text_with("move saved searches and blocked addresses", move || {
        let service = mover.clone();
        async move { service.move_saved_words().await.and(service.move_block_values().await) }
    });
    registry.serve(&v1::SCHEMA, HANDLERS, service.clone());
    registry.routes.push(reply::files::router(service.clone()));
    let jobs = Arc::new(conversation::jobs::Jobs(service.clone()));
    registry.workers.push(jobs.clone());
    registry.jobs.push(jobs);
    registry.jobs.push(Arc::new(notifications::Collector(service.clone())));
    registry.jobs.push(Arc::new(notifications::DigestSender(service.clone())));
    registry.jobs.push(Arc::new(spam::sweep::Sweeper(service.clone())));
    registry.jobs.push(Arc::new(conversation::sync::SyncJob(service.clone())));
    registry.jobs.push(Arc::new(conversation::rescan::Rescanner(service.clone())));
    registry.jobs.push(Arc::new(clock::restate::RestatementJob(service.clone())));
    registry.jobs.push(Arc::new(clock::lifecycle::Lifecycle(service.clone())));
    Ports { privacy, queues: service }
}

const HANDLERS: &[kit::Declare<Shared>] = &[
    assignment::absence::declare,
    spam::blocks::declare,
    edit::change_customer::declare,
    edit::complaints::declare,
    reply::compose::declare,
    edit::create::declare,
    customer::declare,
    reply::delivery::declare,
    reply::drafts::declare,
    reply::files::declare,
    assignment::followers::declare,
    views::list::declare,
    search::matches::declare,
    edit::merge::declare,
    notifications::declare,
    notifications::profiles::declare,
    assignment::owner::declare,
    redaction::handlers::declare,
    customer::reply_address::declare,
    rules::handlers::declare,
    settings::declare,
    reply::signatures::declare,
    spam::declare,
    edit::undo::declare,
    edit::update::declare,
    views::declare,
];

impl Service {
    fn new(context: ServiceContext, staff: Arc<dyn StaffDirectory>) -> Self {
        Self {
            context,
            staff,
            numbers: SerialNumbers::new("tickets"),
            push_clients: Default::default(),
            backlog: Default::default(),
            saved_words: Default::default(),
        }
    }

    /// Completes an edit, and returns the changed ticket and a transaction that includes its messages
    /// for the outbox.
    fn finish(&self, edit: Edit) -> Result<(Transaction, v1::Ticket), Refusal> {
        let Finished { mut writes, ticket, outgoing } = edit.finish();
        for message in &outgoing {
            self.context.links.channels.get()?.enqueue(&mut writes, message);
        }
        Ok((writes, ticket))
    }

    /// Returns the current time, and the configuration from the local replica.
    fn policy(&self) -> Result<Policy, Refusal> {
        let stored = self.context.store.local_settings::<SettingsRecord>(SETTINGS_ID)?;
        Ok(Policy {
            settings: stored.settings.unwrap_or_default(),
            routing: self.context.cluster.routing_config(),
            cluster: self.context.cluster.clone(),
            control: self.context.store.local_control(),
            staff: self.staff.clone(),
            channels: self.context.links.channels.get().ok(),
            now_ms: self.context.now_ms(),
            era: self.context.store.era(),
        })
    }

    /// Returns the profile that has this identity, if there is one.
    async fn profile(&self, identity: &Address) -> Result<Option<CustomerProfile>, Refusal> {
        let customers = self.context.links.customers.get()?;
        let found = timeout(CELL_WAIT, customers.find(identity)).await;
        found.map_err(|_| quorum_lost())?
    }

    /// Returns the ID for a new ticket in a cell.
    async fn next_id(&self, cell: u32) -> Result<String, Refusal> {
        Ok(policy::format_id(cell, self.numbers.issue(&self.context, cell).await?))
    }

    /// Returns a ticket's cell and its ID in the canonical form.
    fn locate(&self, id: &str) -> Result<(u32, String), Refusal> {
        let (cell, id) = policy::parse_id(id)?;
        if self.context.store.lacks_cell(cell) {
            return Err(not_found(TicketRecord::KIND, &id));
        }
        Ok((cell, id))
    }

    /// Returns the cell whose leader changes a ticket.
    fn cell_of(&self, id: &str) -> Option<u32> {
        self.locate(id).ok().map(|(cell, _)| cell)
    }

    /// Returns the cell that has all of a request's tickets, if one does.
    fn common_cell(&self, request: &impl model::BulkRequest) -> Option<u32> {
        let mut cells = request.ticket_ids().into_iter().map(|id| self.cell_of(id));
        let first = cells.next()?;
        first.filter(|_| cells.all(|cell| cell == first))
    }

    /// Returns a ticket and its cell, without an access check.
    async fn read(&self, id: &str) -> Result<(u32, Stored<TicketRecord>), Refusal> {
        let (cell, id) = self.locate(id)?;
        let found = self.context.store.get(cell, &id).await?;
        let missing = || not_found(TicketRecord::KIND, &id);
        Ok((cell, found.ok_or_else(missing)?))
    }

    /// Executes a client's change of a ticket that they may see, and returns the changed ticket.
    async fn change(
        &self,
        call: &ForwardCall,
        request_id: &str,
        id: &str,
        change: impl Fn(&mut Edit) -> Result<(), Refusal>,
    ) -> Result<v1::Ticket, Refusal> {
        let caller = principal(call)?;
        let (cell, _) = self.locate(id)?;
        let rule = || async {
            let (_, found) = self.visible(id, caller).await?;
            let policy = self.policy()?;
            let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
            change(&mut edit)?;
            self.finish(edit)
        };
        self.write_ticket(call, cell, request_id, rule).await
    }
}
