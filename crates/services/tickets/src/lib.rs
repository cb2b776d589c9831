//! Tickets: requests that are tracked until they are solved.
//!
//! A ticket is a record in its customer's cell, and each timeline entry is another. Every change,
//! whether by a client, a timer or a rule, goes through an [`edit::Edit`]. It is pure, and produces
//! one transaction with the ticket, its history, its events and all notifications.
//!
//! - Pure rules: `model`, `edit`, `sla`, `check`, `search_index` and `texts`.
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
mod texts;
mod update;
mod views;

use std::sync::Arc;

use futures::future::join_all;
use proto_api::v1::{ConversationSummary, GetConversationRequest, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{internal, not_found, quorum_lost};
use requests::limits;
use requests::methods::Handlers;
use service_kit::{
    Address, CONTROL_GROUP, CustomerProfile, Entity, PersonalData, Registry, SearchSource,
    ServiceContext, StaffDirectory, Stored, Tickets, group_name, principal,
};
use tokio::time::timeout;

use crate::edit::{Actor, Edit};
use crate::model::Policy;
use crate::stored::{SettingsRecord, TicketRecord};

#[allow(missing_docs, clippy::all, reason = "generated code")]
mod generated {
    /// The service's public API.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.tickets.v1.rs"));
    }

    pub(crate) mod store {
        pub(crate) mod v1 {
            include!(concat!(env!("OUT_DIR"), "/antiphon.tickets.store.v1.rs"));
        }
    }
}

use generated::store::v1 as stored;
pub use generated::v1;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;

/// The state of the handlers, the worker and the timers.
type Shared = Arc<Service>;

struct Service {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    let (context, links) = (context.clone(), &context.links);
    let service = Arc::new(Service { context, staff });
    links.tickets.set(&(service.clone() as Arc<dyn Tickets>));
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    let source: Arc<dyn SearchSource> = service.clone();
    links.search_sources.lock().push(Arc::downgrade(&source));
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers(), service.clone());
    registry.routes.push(files::router(service.clone()));
    let jobs = Arc::new(jobs::Jobs(service.clone()));
    registry.workers.push(jobs.clone());
    registry.timers.push(jobs);
    (registry.timers).push(Arc::new(outbox::Outbox(service.clone())));
    (registry.timers).push(Arc::new(lifecycle::Lifecycle(service)));
}

fn handlers() -> Handlers<Shared> {
    Handlers::new(&[
        complaints::declare,
        create::declare,
        customer::declare,
        files::declare,
        list::declare,
        notifications::declare,
        settings::declare,
        update::declare,
        views::declare,
    ])
}

impl Service {
    fn now_ms(&self) -> u64 {
        self.context.env.clock.now_ms()
    }

    /// Returns the current time, and the configuration from the local replica.
    fn policy(&self) -> Result<Policy, Refusal> {
        let control = self.context.store.local_control();
        let stored = control.get::<SettingsRecord>(entities::SETTINGS_ID)?;
        let settings = stored.and_then(|stored| stored.value.settings);
        Ok(Policy {
            settings: settings.unwrap_or_else(settings::defaults),
            routing: self.context.cluster.routing_config(),
            staff: self.staff.clone(),
            now_ms: self.now_ms(),
            era: self.context.store.era(),
        })
    }

    /// Reads a record of the control group, from the local replica if the group has no leader.
    async fn control<E: Entity>(&self, id: &str) -> Result<Option<Stored<E>>, Refusal> {
        let store = &self.context.store;
        match timeout(limits::CELLS_WAIT, store.get(CONTROL_GROUP, id)).await {
            Ok(Ok(found)) => Ok(found),
            _ => store.local_control().get(id),
        }
    }

    /// Returns the profile that has this identity, if there is one.
    async fn profile(&self, identity: &Address) -> Result<Option<CustomerProfile>, Refusal> {
        let customers = self.context.links.customers.get()?;
        let found = timeout(limits::CELLS_WAIT, customers.find(identity)).await;
        found.map_err(|_| quorum_lost())?
    }

    fn cells(&self) -> Vec<u32> {
        let mut cells = self.context.store.groups();
        cells.retain(|group| *group != CONTROL_GROUP);
        cells
    }

    /// Asks every cell, and returns the answers and the names of the cells that gave none.
    async fn ask_cells<T, F>(&self, ask: impl Fn(u32) -> F) -> (Vec<T>, Vec<String>)
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let cells = self.cells();
        let mut asked = Vec::new();
        for cell in &cells {
            asked.push(timeout(limits::CELLS_WAIT, ask(*cell)));
        }
        let mut answers = Vec::new();
        let mut missing = Vec::new();
        for (cell, result) in cells.into_iter().zip(join_all(asked).await) {
            match result {
                Ok(Ok(answer)) => answers.push(answer),
                _ => missing.push(group_name(cell)),
            }
        }
        (answers, missing)
    }

    /// Returns a ticket's cell and its ID in the canonical form.
    fn locate(&self, id: &str) -> Result<(u32, String), Refusal> {
        let (cell, id) = model::parse_id(id)?;
        let cells = self.cells();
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

    /// Returns a conversation that the caller may read.
    async fn conversation(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<ConversationSummary, Refusal> {
        // The engine does not restrict a call without a principal.
        principal(call)?;
        let request = GetConversationRequest { conversation_id: id.to_owned() };
        let found = self.context.api.call_as_caller(&request, call).await?;
        let missing = || internal("the response has no conversation");
        found.conversation.ok_or_else(missing)
    }
}
