//! The wallboard: key figures, their trends and threshold alerts.
//!
//! What is waiting now comes from the engine. Every figure about a period is a measure of the
//! reports, read from [`Reporting`], so the two always agree. In each cell, a worker starts a
//! timer that samples the figures while there is activity. Samples contain no personal data and are
//! stored in the control group, so every node has the whole trend, whichever site fails.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, the limits and the default thresholds. |
//! | `figures` | Reading the engine's statistics and the measures, and combining them. |
//! | `alerts` | The rule that derives alerts from figures. |
//! | `sampler` | The worker and the sampling timer. |
//! | `handlers` | `WallboardService`. |
//!
//! Invariant: statistics are read with an admin's rights, so each handler removes what the caller's
//! limits exclude.

mod alerts;
#[cfg(test)]
mod alerts_test;
mod figures;
mod handlers;
mod model;
mod sampler;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use kit::{Registry, ServiceContext};
use proto_api::v1::RealtimeStats;

use crate::Reporting;

kit::include_messages!("antiphon.wallboard", stored);

/// What the engine knows about the present.
#[dyn_async::dyn_async]
pub trait LiveStats: Send + Sync + 'static {
    /// Returns the totals of all cells, or `None` if no cell has any. It asks other nodes only about
    /// the cells of which this node has no replica.
    async fn totals(&self) -> Option<RealtimeStats>;
}

/// Adds the service to a node.
pub fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    reporting: Arc<Reporting>,
    live: Arc<dyn LiveStats>,
) {
    registry.workers.push(Arc::new(sampler::SamplingScheduler));
    registry.jobs.push(Arc::new(sampler::Sampler {
        context: context.clone(),
        reporting: reporting.clone(),
        live: live.clone(),
    }));
    let service = handlers::Service::new(context.clone(), reporting, live);
    registry.serve(&v1::SCHEMA, &[handlers::declare], service);
}
