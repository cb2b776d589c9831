//! Tickets: each is a customer's request, from the first word until it is solved. A conversation is
//! one period of an agent's attention to it.
//!
//! A ticket is a record in its customer's cell, and each timeline entry is another. Every change,
//! whether by a client, a timer or a rule, goes through an [`edit::Edit`]. It is pure, and produces
//! one transaction with the ticket, its history, its events, its notifications and its messages for
//! the outbox. The records themselves, and the queries over them, are in [`ticket_records`].
//!
//! - States: [`ticket_records::state`] has them, and `close` what a conversation's end does.
//! - Pure rules: `edit`, `messages`, `mail`, `copy` and `search_index`.
//! - RPCs: `create`, `update`, `compose`, `delivery`, `merge`, `complaints`, `list`, `views`,
//!   `notifications`, `files` and `settings`. Other services use `link` and `excerpts`.
//! - What people have read: `seen` guards every change of the status, and detects colliding replies.
//! - What people have not sent yet: `drafts`.
//! - Removing what was written: `redact` starts the jobs of [`ticket_redaction`].
//! - Many tickets at once: `bulk`.
//! - Other systems: [`ticket_integration`] lists the changes, and keeps each `external_id` unique.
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

mod absence;
mod access;
#[cfg(test)]
mod access_test;
#[cfg(test)]
mod address_test;
#[cfg(test)]
mod backlog_test;
mod blocks;
mod bulk;
#[cfg(test)]
mod bulk_test;
mod change_customer;
#[cfg(test)]
mod change_customer_test;
#[cfg(test)]
mod changes_test;
mod close;
#[cfg(test)]
mod close_test;
mod complaints;
mod compose;
mod copy;
#[cfg(test)]
mod copy_test;
mod create;
mod current;
mod customer;
mod customer_message;
#[cfg(test)]
mod customer_message_test;
#[cfg(test)]
mod customer_test;
mod delivery;
mod drafts;
#[cfg(test)]
mod drafts_test;
mod edit;
#[cfg(test)]
mod engine_test;
mod event_facts;
mod events;
mod excerpts;
mod export;
mod external_id;
#[cfg(test)]
mod external_id_test;
mod files;
#[cfg(test)]
mod fixture_test;
mod follow;
mod followers;
#[cfg(test)]
mod followers_test;
mod holders;
#[cfg(test)]
mod holders_test;
mod import;
#[cfg(test)]
mod import_test;
mod inbox;
#[cfg(test)]
mod inbox_counts_test;
#[cfg(test)]
mod inbox_test;
mod jobs;
mod lifecycle;
mod link;
mod list;
#[cfg(test)]
mod list_test;
mod mail;
#[cfg(test)]
mod mail_test;
mod mailing;
#[cfg(test)]
mod mailing_test;
mod merge;
#[cfg(test)]
mod merge_test;
mod messages;
#[cfg(test)]
mod node_test;
mod notifications;
#[cfg(test)]
mod notifications_test;
mod open_request;
#[cfg(test)]
mod own_acts_test;
mod owner;
#[cfg(test)]
mod owner_test;
mod personal_export;
mod phone;
#[cfg(test)]
mod phone_test;
mod portable_blocks;
mod private_queue;
#[cfg(test)]
mod recipients_test;
mod redact;
mod removed_queue;
#[cfg(test)]
mod removed_queue_test;
mod replan;
mod replica;
mod reply;
mod reply_address;
mod rescan;
#[cfg(test)]
mod residency_test;
mod restate;
#[cfg(test)]
mod restore_test;
mod restored;
mod rules;
#[cfg(test)]
mod rules_test;
#[cfg(test)]
mod safeguards_test;
mod saved_searches;
mod search;
mod search_index;
#[cfg(test)]
mod search_index_test;
mod seen;
#[cfg(test)]
mod seen_test;
#[cfg(test)]
mod service_test;
mod settings;
mod signatures;
mod single_requests;
mod sla;
#[cfg(test)]
mod sla_test;
mod spam;
#[cfg(test)]
mod spam_test;
mod sweep;
mod sync;
#[cfg(test)]
mod sync_test;
pub mod testing;
mod undo;
#[cfg(test)]
mod undo_test;
mod update;
mod views;
#[cfg(test)]
mod views_test;
#[cfg(test)]
mod visibility_test;
mod wait;
mod writes;
#[cfg(test)]
mod writes_test;

use std::sync::Arc;

use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{not_found, quorum_lost};
use service_kit::{
    Address, CELL_WAIT, CustomerProfile, Entity as _, PersonalData, Registry, SearchSource,
    SerialNumbers, ServiceContext, StaffDirectory, Stored, Tickets, Transaction, principal,
};
use ticket_records::model::{self, Policy};
use ticket_records::settings::SETTINGS_ID;
use ticket_records::stored;
use tokio::time::timeout;

use crate::edit::{Actor, Edit, Finished};
use crate::stored::{SettingsRecord, TicketRecord};

pub use ticket_model::v1;
pub use ticket_records::signature::{LOGO_BYTES_MAX, SIGNATURE_VARIABLES};

/// The state of the handlers, the worker and the timers.
type Shared = Arc<Service>;

struct Service {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
    numbers: SerialNumbers,
    push_clients: outbound::http::Clients,
    backlog: service_kit::SharedRead<Arc<views::Backlog>>,
    saved_words: saved_searches::WordsCache,
}

/// What the layers below the services ask about tickets.
pub struct Ports {
    /// Tells cells which conversations belong to private tickets.
    pub privacy: Arc<dyn service_kit::ConversationPrivacy>,
    /// Provides for the tickets of a queue that the control group removes.
    pub queues: Arc<dyn service_kit::QueueTickets>,
}

/// Adds the service to a node.
pub fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    staff: Arc<dyn StaffDirectory>,
) -> Ports {
    service_kit::use_links!(
        registry,
        context.links,
        [channels, customers, files, kept_files, search]
    );
    context.outlives_former_period::<stored::DraftRecord>(|_| {});
    context.index_addresses::<stored::TicketRecord>();
    context.index_addresses::<stored::ReplyAddress>();
    context.index_addresses::<stored::EntryRecord>();
    let links = &context.links;
    let context = context.clone();
    let service = Arc::new(Service::new(context, staff));
    links.tickets.set(&(service.clone() as Arc<dyn Tickets>));
    let privacy: Arc<dyn service_kit::ConversationPrivacy> = service.clone();
    links.conversation_privacy.set(&privacy);
    links.conversation_tags.set(&(service.clone() as _));
    links.customer_requests.set(&(service.clone() as _));
    links.dialogues.set(&(service.clone() as _));
    links.file_keepers.set(&(service.clone() as _));
    links.portable_threads.set(&(service.clone() as _));
    let blocks = Arc::new(portable_blocks::Blocks(service.clone()));
    links.portable_blocks.set_owned(&service.context, blocks);
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    let source: Arc<dyn SearchSource> = service.clone();
    links.search_sources.lock().push(Arc::downgrade(&source));
    service.context.repeats_endings(restored::REMOVED_DEVICE, &service);
    service.context.repeats_endings(restored::PRIVATE_TICKET, &service);
    inbox::register(&service, registry);
    ticket_integration::register(&service.context, registry);
    ticket_redaction::register(&service.context, registry);
    service.context.env.edge.spawn("ticket planner", replan::run(service.clone())).detach();
    let mover = service.clone();
    service.context.move_text_with("move saved searches and blocked addresses", move || {
        let service = mover.clone();
        async move { service.move_saved_words().await.and(service.move_block_values().await) }
    });
    registry.serve(&v1::SCHEMA, HANDLERS, service.clone());
    registry.routes.push(files::router(service.clone()));
    let jobs = Arc::new(jobs::Jobs(service.clone()));
    registry.workers.push(jobs.clone());
    registry.jobs.push(jobs);
    registry.jobs.push(Arc::new(notifications::Collector(service.clone())));
    registry.jobs.push(Arc::new(notifications::DigestSender(service.clone())));
    registry.jobs.push(Arc::new(sweep::Sweeper(service.clone())));
    registry.jobs.push(Arc::new(sync::SyncJob(service.clone())));
    registry.jobs.push(Arc::new(rescan::Rescanner(service.clone())));
    registry.jobs.push(Arc::new(restate::RestatementJob(service.clone())));
    registry.jobs.push(Arc::new(lifecycle::Lifecycle(service.clone())));
    Ports { privacy, queues: service }
}

const HANDLERS: &[service_kit::Declare<Shared>] = &[
    absence::declare,
    blocks::declare,
    change_customer::declare,
    complaints::declare,
    compose::declare,
    create::declare,
    customer::declare,
    delivery::declare,
    drafts::declare,
    files::declare,
    followers::declare,
    list::declare,
    search::declare,
    merge::declare,
    notifications::declare,
    notifications::profiles::declare,
    owner::declare,
    redact::declare,
    reply_address::declare,
    rules::handlers::declare,
    settings::declare,
    signatures::declare,
    spam::declare,
    undo::declare,
    update::declare,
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
        Ok(model::format_id(cell, self.numbers.issue(&self.context, cell).await?))
    }

    /// Returns a ticket's cell and its ID in the canonical form.
    fn locate(&self, id: &str) -> Result<(u32, String), Refusal> {
        let (cell, id) = model::parse_id(id)?;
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
    fn common_cell(&self, request: &impl ticket_model::BulkRequest) -> Option<u32> {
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
