//! Removes a secret, or the former text of a note, from every copy of it.
//!
//! The `tickets` service has the RPCs. Each commits a `RedactionJob` with its audit entry, and this
//! crate does the rest:
//!
//! - [`request`] decides who may ask for what, and creates the job.
//! - `job` is its timer. It visits the tickets, the transcripts and the other services, and then asks
//!   for a purge.
//! - `timeline` rewrites the records of one ticket, with the pure rules in `fields`.
//! - `html` removes a secret from a mail's body, and `original` replaces its original.
//! - `restored` repeats a job after the restore of an earlier backup.
//!
//! Invariant: only the job's record holds the secret, and it drops it before it asks for the purge.

mod fields;
pub(crate) mod handlers;
mod html;
mod job;
mod original;
mod request;
mod restored;
mod timeline;

use std::sync::Arc;

use kit::Registry;

use crate::Shared;

pub(crate) use job::{await_completion, has_hidden_tickets};
pub use restored::of_edit as ending_of_edit;

/// Adds the timer of `RedactionJob` to a node.
pub(crate) fn register(service: &Shared, registry: &mut Registry) {
    let redactor = Arc::new(job::Redactor(service.clone()));
    service.context.repeats_endings(restored::KIND, &redactor);
    registry.jobs.push(redactor);
}
