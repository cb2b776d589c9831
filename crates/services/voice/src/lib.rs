//! Phone calls, whose audio one stock Asterisk at each site carries.
//!
//! A call is a record in its customer's cell, and a conversation once it enters a queue. The cell's
//! leader reconciles both with Asterisk's channels and bridges, so a call outlives any node.
//!
//! - `controller` runs a connection to each site's `asterisk`, and a `driver` for each call.
//!   `admission` stores new calls.
//! - `flow` has the pure rules, and `layout` derives who hears what. `asterisk` applies that, and
//!   `engine` talks to the ACD.
//! - `softphone`, `control`, `outgoing` and `web` serve the RPCs. They change only the record.
//! - `lines` and `settings` store what admins configure, such as which numbers may be called.
//! - `audio` has the prompts, and moves recordings from Asterisk into tickets.
//! - `hotline` distributes calls among the PBXs of the sites.

mod admission;
pub mod asterisk;
mod audio;
mod call;
mod control;
mod controller;
mod driver;
mod engine;
mod flow;
#[cfg(test)]
mod flow_test;
pub mod hotline;
mod layout;
mod lines;
mod notes;
mod outgoing;
mod personal_data;
mod settings;
#[cfg(test)]
mod settings_test;
mod softphone;
mod uses;
mod view;
mod web;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use contact::Incidents;
use customers::Customers;
use files::Files;
use kit::{Registry, ServiceContext};
use platform::Compute;
use platform::outbound::http::Clients;
use platform::outbound::phone::{self, Plans};
use self_service::Models;
use tickets::Tickets;

pub use asterisk::health::METRICS;
pub use audio::prompt_wav::{PromptWav, to_prompt_wav};
pub use audio::prompts::UPLOAD_BYTES_MAX;

kit::include_messages!("antiphon.voice", stored);

/// What the service needs besides its context.
pub struct Deps {
    /// The UDP address on which the hotline receives SIP, if it does.
    pub sip: Option<SocketAddr>,
    /// Stores prompts and recordings.
    pub files: Arc<Files>,
    /// Knows the names of callers.
    pub customers: Arc<Customers>,
    /// Receives the recordings, and decides whom an agent may call.
    pub tickets: Arc<Tickets>,
    /// Has the notices that callers hear.
    pub incidents: Arc<Incidents>,
    /// Reads out prompts, and transcribes recordings.
    pub models: Arc<Models>,
}

/// The state of the service on one node.
pub(crate) struct Service {
    pub(crate) context: ServiceContext,
    pub(crate) files: Arc<Files>,
    pub(crate) customers: Arc<Customers>,
    pub(crate) tickets: Arc<Tickets>,
    pub(crate) incidents: Arc<Incidents>,
    pub(crate) models: Arc<Models>,
    pub(crate) clients: Clients,
    pub(crate) health: asterisk::health::Health,
    pub(crate) prompts: audio::prompts::Prompts,
    pub(crate) test_calls: softphone::TestCalls,
    /// Reads the numbers of calls, which must not wait behind a backup or a forecast.
    phone_pool: Compute,
}

impl Service {
    /// Runs a job that needs the numbering plans, and for which a call waits.
    pub(crate) async fn with_plans<T: Send + 'static>(
        &self,
        job: impl FnOnce(&ServiceContext, &Plans) -> T + Send + 'static,
    ) -> T {
        let context = self.context.clone();
        phone::with_plans(&self.phone_pool, move |plans| job(&context, plans)).await
    }
}

/// Adds the service and the hotline to a node. It takes no call until an Asterisk is configured.
///
/// # Errors
/// Fails if the hotline's address cannot be bound.
pub fn register(context: &ServiceContext, registry: &mut Registry, deps: Deps) -> io::Result<()> {
    let Deps { sip, files, customers, tickets, incidents, models } = deps;
    hotline::register(context, registry, sip, incidents.clone())?;

    let shared_pool = &context.env.compute;
    let phone_pool = shared_pool.sibling(1).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot start a thread for phone numbers; using the shared pool");
        shared_pool.clone()
    });
    let service = Arc::new(Service {
        context: context.clone(),
        files,
        customers,
        tickets,
        incidents,
        models,
        clients: Clients::default(),
        health: asterisk::health::Health::new(context, &registry.metrics),
        prompts: audio::prompts::Prompts::default(),
        test_calls: softphone::TestCalls::default(),
        phone_pool,
    });
    asterisk::servers::follow_site_renames(context);
    uses::declare(context);
    audio::prompts::register(&service, registry);
    audio::recordings::register(&service, registry);
    registry.serve(&v1::SCHEMA, HANDLERS, service.clone());
    let stop = context.stop.clone();
    let task = async move { stop.run_until_cancelled(controller::run(service)).await };
    context.env.edge.spawn("voice", task).detach();
    Ok(())
}

const HANDLERS: &[kit::Declare<Arc<Service>>] = &[
    control::declare,
    lines::declare,
    outgoing::declare,
    audio::prompts::declare,
    asterisk::servers::declare,
    settings::declare,
    softphone::declare,
    web::declare,
];
