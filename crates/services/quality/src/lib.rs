//! Quality management: reviews of ended conversations against scorecard forms.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `form` | Forms, settings and the formula of the score. |
//! | `model` | A review's stages, and what each caller may see and do. |
//! | `sampling` | The worker that selects conversations. |
//! | `handlers`, `listing`, `settings` | The RPCs, and the scores that `coaching` reads. |
//! | `personal_data` | Export and erasure. |
//!
//! A conversation has at most one review and one calibration. Each is one record in the
//! conversation's cell, with its own copy of the form and with all of its evaluations.

mod form;
mod handlers;
mod listing;
mod model;
#[cfg(test)]
mod model_test;
mod personal_data;
mod sampling;
#[cfg(test)]
mod service_test;
mod settings;

use std::sync::Arc;

use requests::methods::Handlers;
use service_kit::{PersonalData, Quality, Registry, ServiceContext, StaffDirectory};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.quality.v1.rs"));
}

#[allow(clippy::all, reason = "generated code")]
mod store {
    pub(crate) mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.quality.store.v1.rs"));
    }
}

const DAY_MS: u64 = 86_400_000;

/// The service's state on one node.
struct Reviews {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    let links = &context.links;
    let context = context.clone();
    let service = Arc::new(Reviews { context, staff });
    links.quality.set(&(service.clone() as Arc<dyn Quality>));
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    registry.workers.push(service.clone());
    let handlers = Handlers::new(&[handlers::declare, listing::declare, settings::declare]);
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers, service);
}

impl Reviews {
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
