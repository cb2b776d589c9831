//! Customer profiles: one person's identities on all channels, with their details and history.
//!
//! A profile is a record in the cell that its ID names. Each identity has a pointer to it in the
//! identity's own cell, which also carries the level and tags for routing.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, validation and verification groups. |
//! | `addresses` | The form of an address, and the records in which a customer has given one. |
//! | `directory` | Lookups, and the job that keeps the pointers in other cells up to date. |
//! | `saving` | The transaction of a change, and the order of its writes across cells. |
//! | `profiles`, `merge`, `search` | Reading and editing profiles. |
//! | `organizations` | The companies that customers belong to. |
//! | `contacts` | Profiles that are created on first contact. |
//! | `callers` | The profile that has a caller's number. |
//! | `proof`, `codes`, `import` | The ways in which identities become verified. |
//! | `history` | A profile's conversations. |
//! | `privacy` | The export and the erasure of a customer, or of one of their requests. |
//! | `repair` | Changes that a restore has kept only in one cell. |
//! | `respell` | Stored identities that lack the form of their account. |
//! | `portable` | Profiles in the imports and exports of a whole help desk. |
//! | `crm` | The call to the company's CRM. |
//! | `integration` | External IDs, the list of changes and events, with which a CRM keeps in step. |
//!
//! Invariant: sharing a profile proves nothing. Only identities in one verification group may
//! receive each other's conversations.

mod access;
mod addresses;
mod callers;
mod codes;
mod contacts;
mod crm;
mod directory;
mod first_name;
mod history;
mod import;
mod integration;
mod merge;
mod model;
mod organizations;
mod portable;
mod privacy;
mod profiles;
mod proof;
mod repair;
mod requests;
mod respell;
mod saving;
mod search;
#[cfg(test)]
mod service_test;
#[cfg(any(test, debug_assertions))]
pub mod testing;

use std::sync::Arc;

use interchange::Portable;
use kit::{LateBound, Registry, ServiceContext};

pub use addresses::accounts::{ChannelAccounts, ChannelInfo, CodeMessage};
pub use addresses::address_form::{self, AddressForm};
pub use addresses::email_address;
pub use addresses::given::{
    GivenAddress, contact_address, forget_in_each, identify_addresses, index_addresses,
    with_address, with_address_keys,
};
pub use codes::VERIFICATION_CODE_PREFIX;
pub use crm::CrmOrder;
pub use first_name::first_name;
pub use import::{PART_BYTES as IMPORT_PART_BYTES, PART_LINES as IMPORT_PART_LINES, Repeats};
pub use model::FIELDS_MAX;
pub use organizations::organization_name;
pub use privacy::is_ticket_id;
pub use proof::CustomerProfile;
pub use requests::{CustomerRequests, ListedTicket, RequestVisibility};

kit::include_messages!("antiphon.customers", stored);

/// Looks up and links customers' profiles, and gives their addresses the form of their account.
pub struct Customers {
    /// The channel accounts. The `channels` service sets this.
    pub channels: LateBound<dyn ChannelAccounts>,
    /// The customers' tickets. The `tickets` service sets this.
    pub requests: LateBound<dyn CustomerRequests>,
    context: ServiceContext,
    crm: crm::Caller,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) -> Arc<Customers> {
    let service = Arc::new(Customers {
        channels: LateBound::default(),
        requests: LateBound::default(),
        context: context.clone(),
        crm: crm::Caller::default(),
    });
    respell::start(&service);
    context.refers::<stored::CrmSettings>(|settings, found| {
        for endpoint in &settings.endpoints {
            let mut referrer = found.of("crm", "");
            referrer.uses(kit::Used::Account, &endpoint.accounts);
            referrer.uses(kit::Used::Secret, [&endpoint.secret_name]);
        }
    });
    integration::register(&service, registry);
    registry.workers.push(Arc::new(contacts::ContactWorker));
    registry.jobs.push(Arc::new(contacts::ContactJob(service.clone())));
    registry.jobs.push(Arc::new(contacts::ProfileExpiry(service.clone())));
    registry.jobs.push(Arc::new(directory::PointerJob(service.clone())));
    registry.jobs.push(Arc::new(privacy::erasure::Eraser(service.clone())));
    registry.jobs.push(Arc::new(organizations::people::SweepJob(service.clone())));
    registry.jobs.push(Arc::new(repair::RepairJob(service.clone())));
    registry.jobs.push(Arc::new(privacy::restored::RestoredEraser(service.clone())));
    let handlers = [
        codes::declare,
        crm::declare,
        privacy::export::declare,
        history::declare,
        import::declare,
        integration::changes::declare,
        integration::external_id::declare,
        integration::upsert::declare,
        privacy::matches::declare,
        merge::declare,
        organizations::handlers::declare,
        privacy::declare,
        profiles::declare,
        search::declare,
    ];
    registry.serve(&v1::SCHEMA, &handlers, service.clone());
    service
}

/// Returns the owner of the erasures in an import or an export. [`Customers`] owns the profiles.
pub fn portable_erasures(customers: &Arc<Customers>) -> Arc<dyn Portable> {
    Arc::new(privacy::portable_erasures::Erasures(customers.context.clone()))
}
