//! The wallboard: key figures, their trends and threshold alerts.
//!
//! The engine's real-time statistics provide most figures. In each cell, a worker adds tallies of
//! ratings and of overflow between sites, and starts a timer that samples the figures while there is
//! activity. Samples contain no personal data and are stored in the control group, so every node has
//! the whole trend, whichever site fails.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | The records, the limits and the default thresholds. |
//! | `figures` | Reading the statistics and tallies, and computing figures from them. |
//! | `alerts` | The rule that derives alerts from figures. |
//! | `recorder` | The worker and the sampling timer. |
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
mod recorder;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use service_kit::{Registry, ServiceContext};

service_kit::include_messages!("antiphon.wallboard", stored);

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    registry.workers.push(Arc::new(recorder::Tallier));
    let sampler = recorder::Sampler(context.clone());
    registry.timers.push(Arc::new(sampler));
    let service = handlers::Service::new(context.clone());
    registry.serve(&v1::SCHEMA, &[handlers::declare], service);
}
