//! Satisfaction (CSAT) surveys about conversations and tickets.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, and what an answer changes. |
//! | `answers`, `link` | The customer's RPCs, and the signed links of invitations. |
//! | `tasks`, `texts` | The worker and the timers: invitations, thanks and follow-ups. |
//! | `reports`, `settings` | The staff's RPCs. |
//! | `personal_data` | Export and erasure. |
//!
//! A conversation's survey has no record until it has an invitation or an answer.
//!
//! Invariant: an overall score goes to the engine before it is stored here, and every rating that
//! the engine accepts is copied here. Storing it emits `survey.scored`, so a consumer of that event
//! counts every overall score exactly once, however and whenever it was given.

mod answers;
mod link;
mod model;
mod personal_data;
mod reports;
#[cfg(test)]
mod service_test;
mod settings;
mod tasks;
mod texts;

use std::sync::Arc;

use requests::methods::Handlers;
use service_kit::{PersonalData, Registry, ServiceContext, StaffDirectory};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.surveys.v1.rs"));
}

#[allow(clippy::all, reason = "generated code")]
mod stored {
    include!(concat!(env!("OUT_DIR"), "/antiphon.surveys.store.v1.rs"));
}

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The service's state on one node.
struct Surveys {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    let context = context.clone();
    let service = Arc::new(Surveys { context, staff });
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (service.context.links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    tasks::register(&service, registry);
    let handlers = Handlers::new(&[answers::declare, reports::declare, settings::declare]);
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers, service);
}

impl Surveys {
    fn now_ms(&self) -> u64 {
        self.context.env.clock.now_ms()
    }

    /// Returns the running cells.
    fn cells(&self) -> Vec<u32> {
        let mut cells = self.context.store.groups();
        cells.retain(|group| *group != service_kit::CONTROL_GROUP);
        cells
    }
}
