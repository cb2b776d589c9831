//! Satisfaction (CSAT) surveys about conversations and tickets.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, and what an answer changes. |
//! | `answers`, `link` | The customer's RPCs, and the signed links of invitations. |
//! | `tasks` | The worker and the timer: ratings from the engine, and follow-ups. |
//! | `invitations` | Whether a customer is asked, and the messages that they receive. |
//! | `reports`, `settings` | The staff's RPCs. |
//! | `personal_data` | Export and erasure. |
//! | `sample` | The surveys of the sample history. |
//! | `export_table` | The table of the scheduled data export. |
//!
//! A customer is asked once for each resolved ticket. A visitor who is present at the end of a live
//! chat answers that conversation's survey, which has no record until then. Any other customer
//! answers the ticket's. A survey belongs to the last agent who wrote to the customer, or
//! else to the last who accepted the conversation.
//!
//! Invariant: an overall score goes to the engine before it is stored here, and every rating that
//! the engine accepts is copied here. Storing it emits `survey.scored`, so a consumer of that event
//! counts every overall score exactly once, however and whenever it was given.

mod answers;
mod export_table;
mod invitations;
mod link;
mod model;
mod personal_data;
mod reports;
mod sample;
#[cfg(test)]
mod service_test;
mod settings;
mod tasks;

use std::sync::Arc;

use kit::{PersonalData, Registry, SampleSurveys, ServiceContext, StaffDirectory};

kit::include_messages!("antiphon.surveys", stored);

/// The service's state on one node.
struct Surveys {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    kit::use_links!(registry, context.links, [channels, customers, tickets]);
    let context = context.clone();
    let service = Arc::new(Surveys { context, staff });
    let personal_data: Arc<dyn PersonalData> = service.clone();
    (service.context.links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    service.context.links.export_tables.lock().push(export_table::TABLE);
    service.context.links.sample_surveys.set(&(service.clone() as Arc<dyn SampleSurveys>));
    tasks::register(&service, registry);
    registry.serve(&v1::SCHEMA, &[answers::declare, reports::declare, settings::declare], service);
}
