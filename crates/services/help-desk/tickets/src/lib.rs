//! Tickets: each is a customer's request, from the first word until it is solved. A conversation is
//! one period of an agent's attention to it.
//!
//! A ticket is a record in its customer's cell, and each timeline entry is another. Every change,
//! whether by a client, a timer or a rule, goes through an [`edit::Edit`]. It is pure, and produces
//! one transaction with the ticket, its history, its events, its notifications and its messages for
//! the outbox.
//!
//! | Part | Contents |
//! | --- | --- |
//! | `model` | The records, the ticket's states, and the rules that need nothing else. |
//! | `edit` | One change with all that follows from it, and the RPCs that make changes. |
//! | `conversation` | A message's way from its conversation into the ticket, and what an end does. |
//! | `history` | How outcomes, late notes and ratings enter the timeline. |
//! | `reply` | A reply's way from the composer to the outbox. |
//! | `assignment` | Who works on a ticket, and what happens while they are away. |
//! | `clock` | The customer's wait, the deadlines, and the ticket's timer. |
//! | `conditions`, `fields` | The facts by which rules, views and SLA policies select, and custom fields. |
//! | `rules` | Rules and macros. |
//! | `access` | Which tickets and customers staff may see. |
//! | `views`, `search`, `inbox` | Listing tickets, finding them, and pushing their changes to staff. |
//! | `notifications` | What staff are told, in the console, by mail and by push. |
//! | `desk` | Canned replies, dispositions and the agents' other tools. |
//! | `customer` | What customers see and receive, and the export of their data. |
//! | `spam` | Marking tickets, and the block list. |
//! | `redaction` | Removing a secret from everything that holds it. |
//! | `import`, `integration` | Another help desk's history, and other systems' copies. |
//! | `backfill` | Finding the records of 0.3.0 that need work. |
//! | `handle` | The methods of [`Tickets`] that other services call. |

mod access;
mod assignment;
mod backfill;
mod clock;
mod conditions;
mod conversation;
mod customer;
pub mod desk;
mod edit;
mod fields;
#[cfg(test)]
mod fields_test;
#[cfg(test)]
mod fixture_test;
mod handle;
pub mod history;
mod import;
mod inbox;
mod integration;
pub mod model;
pub mod notifications;
mod redaction;
mod reply;
mod rules;
pub mod search;
mod settings;
mod spam;
pub mod testing;
mod views;

use std::sync::Arc;

use channels::Channels;
use customers::{CustomerProfile, Customers};
use files::Files;
use interchange::Portable;
use kit::{
    Address, CELL_WAIT, Entity as _, LateBound, PersonalData, Registry, SerialNumbers,
    ServiceContext, StaffDirectory, Stored, Transaction, principal,
};
use ports::requests::errors::{not_found, quorum_lost};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::edit::{Actor, Edit, Finished};
use crate::model::policy::{self, Policy};
use crate::model::presence::Presence;
use crate::model::settings::SETTINGS_ID;
use crate::stored::{SettingsRecord, TicketRecord};

pub use self::access::customer_access::CustomerAccess;
pub use self::conversation::excerpts::Dialogue;
pub use self::conversation::phone::{CallFacts, Calls, caller_label};
pub use self::customer::old_addresses::VisitorAddresses;
pub use self::customer::{daily_limits, speakers};
pub(crate) use self::handle::ChatMention;
pub use self::handle::{NewTicket, TicketOrigin, TicketSummary};
pub use self::notifications::reviews::ReviewNotice;
pub use self::reply::signature::{LOGO_BYTES_MAX, SIGNATURE_VARIABLES};
pub use self::search::Cells;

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
type Shared = Arc<Tickets>;

/// The service's state on one node, and the handle through which other services use it.
pub struct Tickets {
    /// The phone calls, which the voice service binds.
    pub calls: LateBound<dyn Calls>,
    /// The visitors' details, which the widget's service binds.
    pub visitors: LateBound<dyn VisitorAddresses>,
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
    files: Arc<Files>,
    customers: Arc<Customers>,
    channels: Arc<Channels>,
    /// The full-text index, which in turn reads the tickets.
    search: LateBound<search::Service>,
    numbers: SerialNumbers,
    push_clients: platform::outbound::http::Clients,
    backlog: kit::SharedRead<Arc<views::Backlog>>,
    saved_words: views::saved_searches::WordsCache,
    /// Empty unless this node leads a cell.
    presence: parking_lot::Mutex<Arc<Presence>>,
}

/// What the tickets depend on.
pub struct Deps {
    /// The staff's accounts.
    pub staff: Arc<dyn StaffDirectory>,
    /// The nodes that can search each cell.
    pub cells: Arc<dyn Cells>,
    /// The attachments.
    pub files: Arc<Files>,
    /// The profiles, and the forms of addresses.
    pub customers: Arc<Customers>,
    /// The channel accounts and the outbox.
    pub channels: Arc<Channels>,
}

/// Adds the tickets, their search and the agents' desk to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, deps: Deps) -> Arc<Tickets> {
    let Deps { staff, cells, files, customers, channels } = deps;
    let service = Arc::new(Tickets::new(context.clone(), staff, files, customers, channels));
    install(&service, registry);
    search::register(&service, cells);
    settings::uses::declare(context);
    desk::register(context, registry, service.clone());
    service
}

/// Returns the block list's part in the imports and exports of a whole help desk.
pub fn portable_blocks(tickets: &Arc<Tickets>) -> Arc<dyn Portable> {
    Arc::new(spam::portable_blocks::Blocks(tickets.clone()))
}

/// Like [`portable_blocks`], for the canned replies.
pub fn portable_replies(tickets: &Arc<Tickets>) -> Arc<dyn Portable> {
    Arc::new(desk::portable::Replies(tickets.context.store.clone()))
}

/// Returns the tickets of a node that will never run again, for an export. A reply that has not been
/// sent becomes a note, and its ticket is open.
pub fn portable_final_threads(tickets: &Arc<Tickets>) -> Arc<dyn Portable> {
    Arc::new(import::FinalThreads(tickets.clone()))
}

/// Adds the tickets' own RPCs and background work.
fn install(service: &Shared, registry: &mut Registry) {
    let context = &service.context;
    context.outlives_former_period::<stored::DraftRecord>(|_| {});
    customers::index_addresses::<stored::TicketRecord>(context);
    customers::index_addresses::<stored::ReplyAddress>(context);
    customers::index_addresses::<stored::EntryRecord>(context);
    backfill::start::<stored::TicketRecord>(context, customer::old_addresses::schedule);

    // The lower layers reach the tickets through these.
    context.privacy.set(&(service.clone() as _));
    context.extensions.categories.set(&(service.clone() as _));
    service.files.keepers.set(&(service.clone() as _));
    service.customers.requests.set(&(service.clone() as _));
    service.channels.tickets.set(&(service.clone() as _));

    let personal_data: Arc<dyn PersonalData> = service.clone();
    context.extensions.personal_data.lock().push(Arc::downgrade(&personal_data));
    context.repeats_endings(access::restored::REMOVED_DEVICE, service);
    context.repeats_endings(access::restored::PRIVATE_TICKET, service);

    inbox::register(service, registry);
    integration::register(context, registry);
    redaction::register(service, registry);
    context.env.edge.spawn("ticket planner", clock::replan::run(service.clone())).detach();
    context.env.edge.spawn("agent presence", assignment::presence::run(service.clone())).detach();
    let mover = service.clone();
    context.move_text_with("move saved searches and blocked addresses", move || {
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
    registry.jobs.push(Arc::new(customer::portal::LinkJob(service.clone())));
    registry.jobs.push(Arc::new(spam::sweep::Sweeper(service.clone())));
    registry.jobs.push(Arc::new(conversation::sync::SyncJob(service.clone())));
    registry.jobs.push(Arc::new(conversation::rescan::Rescanner(service.clone())));
    registry.jobs.push(Arc::new(clock::restate::RestatementJob(service.clone())));
    registry.jobs.push(Arc::new(clock::timer::TicketTimer(service.clone())));
}

const HANDLERS: &[kit::Declare<Shared>] = &[
    assignment::absence::declare,
    spam::blocks::declare,
    edit::change_customer::declare,
    edit::complaints::declare,
    reply::compose::declare,
    edit::create::declare,
    customer::declare,
    customer::message::declare,
    customer::portal::declare,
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

/// Returns the current time, and the configuration from the local replica.
fn current_policy(
    context: &ServiceContext,
    staff: Arc<dyn StaffDirectory>,
    channels: Option<Arc<Channels>>,
) -> Result<Policy, Refusal> {
    let stored = context.store.local_settings::<SettingsRecord>(SETTINGS_ID)?;
    Ok(Policy {
        settings: stored.settings.unwrap_or_default(),
        routing: context.cluster.routing_config(),
        cluster: context.cluster.clone(),
        control: context.store.local_control(),
        staff,
        channels,
        presence: Arc::default(),
        now_ms: context.now_ms(),
        era: context.store.era(),
    })
}

impl Tickets {
    fn new(
        context: ServiceContext,
        staff: Arc<dyn StaffDirectory>,
        files: Arc<Files>,
        customers: Arc<Customers>,
        channels: Arc<Channels>,
    ) -> Self {
        Self {
            calls: LateBound::default(),
            visitors: LateBound::default(),
            context,
            staff,
            files,
            customers,
            channels,
            search: LateBound::default(),
            numbers: SerialNumbers::new("tickets"),
            push_clients: Default::default(),
            backlog: Default::default(),
            saved_words: Default::default(),
            presence: Default::default(),
        }
    }

    /// Completes an edit, and returns the changed ticket and a transaction that includes its messages
    /// for the outbox.
    fn finish(&self, edit: Edit) -> Result<(Transaction, v1::Ticket), Refusal> {
        let Finished { mut writes, ticket, outgoing } = edit.finish();
        for message in &outgoing {
            self.channels.enqueue(&mut writes, message);
        }
        Ok((writes, ticket))
    }

    fn policy(&self) -> Result<Policy, Refusal> {
        let policy =
            current_policy(&self.context, self.staff.clone(), Some(self.channels.clone()))?;
        Ok(Policy { presence: self.presence.lock().clone(), ..policy })
    }

    /// Returns the profile that has this identity, if there is one.
    async fn profile(&self, identity: &Address) -> Result<Option<CustomerProfile>, Refusal> {
        let found = timeout(CELL_WAIT, self.customers.find(identity)).await;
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
    pub fn cell_of(&self, id: &str) -> Option<u32> {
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
