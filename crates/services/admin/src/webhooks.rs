//! Webhooks, and the API for reading business events.
//!
//! Endpoints are records in the control group. On each group's leader, a worker turns the group's
//! events into delivery records, and a timer sends them as CloudEvents with a Standard Webhooks
//! signature. A delivery is deleted only after its endpoint has accepted it, so a failover can repeat
//! a request but cannot lose one.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, the limits and the retry schedule. |
//! | `event` | Event types, filters and the CloudEvents format. |
//! | `handlers`, `feed` | `WebhookService` and `EventService`. |
//! | `worker`, `timers` | Creating, sending and cleaning up deliveries. |
//! | `failures` | The problem and the metric for failed deliveries. |
//! | `room` | Dropping the oldest failed deliveries before they crowd out other data. |
//! | `sender` | Signed HTTP requests to the addresses that `platform::outbound::address_guard` allows. |
//!
//! Invariant: a URL can contain a secret, so it is stored encrypted and appears in no log, error or
//! response. Only its origin does.

mod event;
mod failures;
mod feed;
#[cfg(test)]
mod feed_test;
mod handlers;
mod metrics;
mod model;
mod room;
mod sender;
#[cfg(test)]
mod service_test;
mod timers;
mod worker;

use std::io;
use std::sync::Arc;

use kit::{Registry, ServiceContext};

pub use event::{EVENT_TYPES, cloud_event};
pub use metrics::METRICS;

use crate::webhooks::failures::{FailingGauge, FailureReport};
use crate::webhooks::handlers::Service;
use crate::webhooks::metrics::Metrics;
use crate::webhooks::sender::{HttpSender, Sender};

kit::include_messages!("antiphon.webhooks", stored);

/// Adds the service to a node.
///
/// # Errors
/// Fails if `webhooks.ca_file` cannot be read.
pub async fn register(context: &ServiceContext, registry: &mut Registry) -> io::Result<()> {
    let ca_file = context.config.borrow().webhooks.ca_file.clone();
    let sender = HttpSender::new(context.env.clone(), ca_file).await?;
    register_with(context, registry, Arc::new(sender));
    Ok(())
}

fn register_with(context: &ServiceContext, registry: &mut Registry, sender: Arc<dyn Sender>) {
    // An earlier release gave a failed delivery seven days.
    context.outlives_former_period::<stored::Delivery>(|_| {});

    let metrics = Metrics::new(&registry.metrics);
    let report = Arc::new(FailureReport::new(context.store.clone()));
    context.problems.add_source(&report);
    platform::telemetry::metrics::register(&registry.metrics, &FailingGauge::new(report.clone()));

    let making_room = room::run(context.clone(), metrics.clone());
    let making_room = context.stop.clone().run_until_cancelled_owned(making_room);
    context.env.edge.spawn("webhook room", making_room).detach();

    let dispatcher = Arc::new(worker::Dispatcher::new(context.clone(), metrics.clone(), report));
    registry.workers.push(dispatcher.clone());
    registry.jobs.push(Arc::new(timers::DeliveryJob {
        context: context.clone(),
        sender: sender.clone(),
        metrics,
        dispatcher,
        pauses: parking_lot::Mutex::default(),
    }));
    let cleanup = timers::CleanupJob(context.clone());
    registry.jobs.push(Arc::new(cleanup));
    let service = Service::new(context.clone(), sender);
    registry.serve(&v1::SCHEMA, &[handlers::declare, feed::declare], service);
}
