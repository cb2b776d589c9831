//! Tickets: requests that are tracked until they are solved.
//!
//! A ticket is a record in its customer's cell, and each timeline entry is another. Every change,
//! whether by a client, a timer or a rule, goes through an [`edit::Edit`]. It is pure, and produces
//! one transaction with the ticket, its history, its events and all notifications.
//!
//! - Pure rules: `model`, `edit`, `sla`, `check` and `search_index`.
//! - RPCs: `create`, `update`, `complaints`, `list`, `views`, `notifications`, `files`, `customer`
//!   and `settings`.
//! - Background work: `lifecycle` (SLA steps, closing and deletion), `jobs` (work that needs other
//!   cells or services) and `outbox` (messages to customers).

mod check;
mod complaints;
mod create;
mod customer;
mod edit;
mod entities;
mod files;
#[cfg(test)]
mod fixture_test;
mod jobs;
mod lifecycle;
mod list;
#[cfg(test)]
mod list_test;
mod model;
mod notifications;
mod outbox;
#[cfg(test)]
mod safeguards_test;
mod search_index;
#[cfg(test)]
mod search_index_test;
#[cfg(test)]
mod service_test;
mod settings;
mod sla;
pub mod testing;
mod update;
mod views;

use std::sync::Arc;

use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{not_found, quorum_lost};
use service_kit::{
    Address, CELL_WAIT, CustomerProfile, Entity as _, PersonalData, Registry, SearchSource,
    ServiceContext, StaffDirectory, Stored, Tickets, principal,
};
use tokio::time::timeout;

use crate::edit::{Actor, Edit};
use crate::model::Policy;
use crate::settings::SETTINGS_ID;
use crate::stored::{SettingsRecord, TicketRecord};

service_kit::include_messages!("antiphon.tickets", stored);

/// The state of the handlers, the worker and the timers.
type Shared = Arc<Service>;

struct Service {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    service_kit::use_links!(
        registry,
        context.links,
        [channels, conversation_tags, customers, files, kept_files, search]
    );
    let links = &context.links;
    let context = context.clone();
    let service = Arc::new(Service { context, staff });
    links.tickets.set(&(service.clone() as Arc<dyn Tickets>));
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    let source: Arc<dyn SearchSource> = service.clone();
    links.search_sources.lock().push(Arc::downgrade(&source));
    registry.serve(&v1::SCHEMA, HANDLERS, service.clone());
    registry.routes.push(files::router(service.clone()));
    let jobs = Arc::new(jobs::Jobs(service.clone()));
    registry.workers.push(jobs.clone());
    registry.timers.push(jobs);
    (registry.timers).push(Arc::new(outbox::Outbox(service.clone())));
    (registry.timers).push(Arc::new(lifecycle::Lifecycle(service)));
}

const HANDLERS: &[service_kit::Declare<Shared>] = &[
    complaints::declare,
    create::declare,
    customer::declare,
    files::declare,
    list::declare,
    notifications::declare,
    settings::declare,
    update::declare,
    views::declare,
];

impl Service {
    /// Returns the current time, and the configuration from the local replica.
    fn policy(&self) -> Result<Policy, Refusal> {
        let stored = self.context.store.local_settings::<SettingsRecord>(SETTINGS_ID)?;
        Ok(Policy {
            settings: stored.settings.unwrap_or_default(),
            routing: self.context.cluster.routing_config(),
            staff: self.staff.clone(),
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

    /// Returns a ticket's cell and its ID in the canonical form.
    fn locate(&self, id: &str) -> Result<(u32, String), Refusal> {
        let (cell, id) = model::parse_id(id)?;
        let cells = self.context.store.cells();
        // A node that is starting knows no cell yet, and the store tells the caller to retry.
        match cells.is_empty() || cells.contains(&cell) {
            true => Ok((cell, id)),
            false => Err(not_found(TicketRecord::KIND, &id)),
        }
    }

    /// Returns a ticket and its cell, without an access check.
    async fn read(&self, id: &str) -> Result<(u32, Stored<TicketRecord>), Refusal> {
        let (cell, id) = self.locate(id)?;
        let found = self.context.store.get(cell, &id).await?;
        let missing = || not_found(TicketRecord::KIND, &id);
        Ok((cell, found.ok_or_else(missing)?))
    }

    /// Returns a ticket that the caller may see, and its cell.
    async fn visible(
        &self,
        id: &str,
        caller: &Principal,
    ) -> Result<(u32, Stored<TicketRecord>), Refusal> {
        let (cell, found) = self.read(id).await?;
        match self.policy()?.shows(caller, &found.value) {
            true => Ok((cell, found)),
            false => Err(not_found(TicketRecord::KIND, &found.value.id())),
        }
    }

    /// Executes a client's change of a ticket that they may see, and returns the changed ticket.
    async fn change(
        &self,
        call: &ForwardCall,
        (request_id, id): (&str, &str),
        change: impl Fn(&mut Edit) -> Result<(), Refusal>,
    ) -> Result<v1::Ticket, Refusal> {
        let caller = principal(call)?;
        let (cell, _) = self.locate(id)?;
        let rule = || async {
            let (_, found) = self.visible(id, caller).await?;
            let policy = self.policy()?;
            let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
            change(&mut edit)?;
            Ok(edit.finish())
        };
        (self.context.store).write(call, (cell, request_id), rule).await
    }
}
