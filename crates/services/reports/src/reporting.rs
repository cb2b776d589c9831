//! Historical reports about conversations, tickets and agents.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `facts`, `recorder` | The records in each cell, and the worker that writes them. |
//! | `blocks`, `categories` | The encoding of facts, and of their tickets' categories. |
//! | `measures` | The definition of each measure. |
//! | `calendar` | Periods and intervals in a time zone. |
//! | `scan` | Summing the facts of a period, on a replica of every cell. |
//! | `reports` | The RPCs that read. |
//! | `export` | Reports as CSV and as text, their delivery by email, and the tables of the data export. |
//! | `history`, `rows` | How other services read the history. |
//! | `personal_data` | Erasing the topics that a customer chose, and their tickets' categories. |
//! | `sample` | A company for demonstrations, and its generated history. |
//!
//! Invariant: nothing is aggregated in advance. Every figure is a sum over the same facts, each of
//! which is in exactly one group, so totals agree across groupings. Only tags overlap.
//!
//! Invariant: the records contain neither a customer's ID nor the text of a message. Only a topic can
//! come from a customer.

#[cfg(feature = "bench")]
pub mod benchmark;
mod blocks;
mod calendar;
#[cfg(test)]
mod calendar_test;
mod categories;
#[cfg(test)]
mod categories_test;
mod export;
mod facts;
#[cfg(test)]
mod facts_test;
mod history;
#[cfg(test)]
mod history_test;
mod measures;
#[cfg(test)]
mod measures_test;
mod personal_data;
mod recorder;
#[cfg(test)]
mod recorder_test;
mod reports;
pub(crate) mod rows;
pub mod sample;
mod scan;
#[cfg(test)]
mod service_test;
#[cfg(test)]
mod waits_test;

use std::sync::Arc;

use channels::Channels;
use kit::{LateBound, PersonalData, Registry, ServiceContext, StaffDirectory};

use crate::{Deps, SampleSurveys};

pub use export::{format_value, group_heading, warnings};
pub use scan::cells::Placement;

kit::include_messages!("antiphon.reporting", stored);

/// The longest period of a report, which bounds the work of a scan. The period may be of any age.
const PERIOD_DAYS_MAX: u64 = 3_660;

/// The service's state on one node, and the handle through which other services read the history.
#[derive(Clone)]
pub struct Reporting {
    /// The surveys behind the ratings of the sample history, which the `contact` crate binds.
    pub sample_surveys: LateBound<dyn SampleSurveys>,
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
    placement: Arc<dyn Placement>,
    channels: Arc<Channels>,
    jobs: Arc<scan::jobs::Jobs>,
    /// Locked while sample history is being created.
    sampling: Arc<tokio::sync::Mutex<()>>,
    /// When this node last began to erase a customer.
    last_erasure: Arc<parking_lot::Mutex<Option<tokio::time::Instant>>>,
}

/// Adds the service to a node. [`crate::register`] also adds those that build on it.
pub fn register(context: &ServiceContext, registry: &mut Registry, deps: Deps) -> Arc<Reporting> {
    context.refers(export::subscriptions::references);
    context.names_sites(export::subscriptions::rename_site, |report, _| {
        let name = &report.name;
        Some(format!("the report subscription {name} is limited to the site: change or delete it"))
    });

    let Deps { staff, placement, channels } = deps;
    let service = Arc::new(Reporting {
        sample_surveys: LateBound::default(),
        sampling: Arc::default(),
        last_erasure: Arc::default(),
        context: context.clone(),
        staff,
        placement,
        channels,
        jobs: Arc::new(scan::jobs::Jobs::new(context)),
    });
    context.peers.serve(scan::cells::METHOD, &(service.clone() as _));
    let personal_data: Arc<dyn PersonalData> = service.clone();
    context.extensions.personal_data.lock().push(Arc::downgrade(&personal_data));
    context.extensions.export_tables.lock().extend(export::tables::TABLES);
    context.repeats_endings(export::subscriptions::REMOVED_RECIPIENT, &service);
    registry.workers.push(service.clone());
    registry.jobs.push(Arc::new(recorder::categories::PassJob(service.clone())));
    service.watch_categories();
    let sender = export::subscriptions::Sender(service.clone());
    registry.jobs.push(Arc::new(sender));
    let handlers = [reports::declare, export::subscriptions::declare, sample::declare];
    registry.serve(&v1::SCHEMA, &handlers, service.clone());
    service
}
