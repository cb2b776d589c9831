//! Customer profiles: one person's identities on all channels, with their details and history.
//!
//! A profile is a record in the cell that its ID names. Each identity has a pointer to it in the
//! identity's own cell, which also carries the level and tags for routing.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, validation and verification groups. |
//! | `directory` | Lookups, and the order of writes across cells. |
//! | `profiles`, `merge`, `search` | Reading and editing profiles. |
//! | `contacts` | Profiles that are created on first contact. |
//! | `callers` | The profile that has a caller's number. |
//! | `proof`, `codes`, `import` | The ways in which identities become verified. |
//! | `history` | A profile's conversations. |
//! | `matches` | Everyone who has an address. |
//! | `export`, `privacy` | The export, and the request to erase. |
//! | `erasure`, `restored` | The jobs that erase a customer, and that do so again after a restore. |
//! | `single_requests` | The export and the erasure of one request of an identity that several people share. |
//! | `repair` | Changes that a restore has kept only in one cell. |
//! | `respell` | Stored identities that lack the form of their account. |
//! | `portable` | Profiles in the imports and exports of a whole help desk. |
//! | `crm` | The call to the company's CRM. |
//!
//! Invariant: sharing a profile proves nothing. Only identities in one verification group may
//! receive each other's conversations.

mod access;
mod callers;
mod codes;
mod contacts;
mod crm;
mod directory;
mod history;
mod import;
mod merge;
mod model;
mod portable;
mod privacy;
mod profiles;
mod proof;
mod repair;
mod respell;
mod search;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use kit::{Crm, Customers, Registry, ServiceContext};

pub use import::{ImportBatch, ROWS_MAX, split_import};
pub use model::FIELDS_MAX;

kit::include_messages!("antiphon.customers", stored);

/// The service's state on one node.
struct Service {
    context: ServiceContext,
    crm: crm::Caller,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    kit::use_links!(registry, context.links, [channels, customer_requests, tickets]);
    let service = Arc::new(Service { context: context.clone(), crm: crm::Caller::default() });
    let link: Arc<dyn Customers> = service.clone();
    context.links.customers.set(&link);
    let link: Arc<dyn Crm> = service.clone();
    context.links.crm.set(&link);
    context.links.portable_customers.set(&(service.clone() as _));
    let erasures = Arc::new(privacy::portable_erasures::Erasures(context.clone()));
    context.links.portable_erasures.set_owned(context, erasures);
    respell::start(&service);
    registry.workers.push(Arc::new(contacts::ContactWorker));
    registry.jobs.push(Arc::new(contacts::ContactJob(service.clone())));
    registry.jobs.push(Arc::new(contacts::ProfileExpiry(service.clone())));
    registry.jobs.push(Arc::new(directory::PointerJob(service.clone())));
    registry.jobs.push(Arc::new(privacy::erasure::Eraser(service.clone())));
    registry.jobs.push(Arc::new(repair::RepairJob(service.clone())));
    registry.jobs.push(Arc::new(privacy::restored::RestoredEraser(service.clone())));
    let handlers = [
        codes::declare,
        crm::declare,
        privacy::export::declare,
        history::declare,
        import::declare,
        privacy::matches::declare,
        merge::declare,
        privacy::declare,
        profiles::declare,
        search::declare,
    ];
    registry.serve(&v1::SCHEMA, &handlers, service);
}
