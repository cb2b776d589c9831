//! Schedules, and what agents and supervisors do with them.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, weeks and shifts. |
//! | `settings`, `setup` | The settings, and their combination with the routing configuration. |
//! | `planning` | The translation to and from the `shift-planner` crate. |
//! | `generate`, `drafts` | The job that generates a draft, and edits by hand. |
//! | `review` | Coverage, gaps and suggested fixes. |
//! | `published` | Publication, and later changes to published shifts. |
//! | `intraday` | Self-service, overtime, the reserve list, adherence and payroll. |
//!
//! Invariant: an agent's published shifts and the duty periods that routing reads change in the
//! same transaction. The routing configuration is never written.

mod drafts;
mod generate;
mod intraday;
mod model;
mod planning;
mod published;
mod review;
#[cfg(test)]
mod service_test;
mod settings;
mod setup;

use std::sync::Arc;

use requests::methods::Handlers;
use service_kit::{Registry, ServiceContext, StaffDirectory};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.workforce.v1.rs"));
}

#[allow(clippy::all, reason = "generated code")]
mod store {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.workforce.store.v1.rs"));
    }
}

use store::v1 as stored;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The service's state on one node.
struct Workforce {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    let context = context.clone();
    let service = Arc::new(Workforce { context, staff });
    intraday::register(&service, registry);
    generate::register(&service, registry);
    let handlers = Handlers::new(&[
        drafts::declare,
        generate::declare,
        published::declare,
        review::declare,
        settings::declare,
    ]);
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers, service);
}

impl Workforce {
    fn now_ms(&self) -> u64 {
        self.context.env.clock.now_ms()
    }
}
