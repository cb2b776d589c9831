//! Moves a help desk's history in and out: customers, staff, threads, canned replies and articles,
//! and who must not be written to, heard or imported again.
//!
//! An import is a `job` record. A reader in `sources` or `format` turns its source into
//! [items](kit::portable). `messengers`, `prepare`, `screen` and `renames` clean them up, and
//! `apply` hands them to the services that own the data. `pull` drives the import of an API from a
//! timer, and `upload` drives that of a file from the client's calls. `export` writes the same items.
//!
//! Invariant: a job advances only after its items are stored, and storing them again adds nothing.
//! An import can therefore stop at any point.

mod accounts;
mod apply;
mod departments;
mod export;
mod format;
mod handlers;
mod job;
mod messengers;
mod prepare;
mod pull;
mod renames;
mod screen;
mod source;
mod sources;
mod upload;

use std::sync::Arc;

use kit::{PeerHandler, Registry, ServiceContext};

pub use upload::PART_BYTES_MAX;

kit::include_messages!("antiphon.migration", stored);

/// The service's state on one node.
struct Service {
    context: ServiceContext,
    clients: platform::outbound::http::Clients,
    uploads: upload::Uploads,
    access_tokens: pull::AccessTokens,
}

/// The state of the handlers.
struct Shared {
    service: Arc<Service>,
    /// Keeps the weak reference in `context.peers` alive.
    _receiver: Arc<dyn PeerHandler>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    kit::use_links!(
        registry,
        context.links,
        [
            channels,
            people,
            portable_articles,
            portable_blocks,
            portable_customers,
            portable_erasures,
            portable_opt_outs,
            portable_replies,
            portable_threads
        ]
    );
    let service = Arc::new(Service {
        context: context.clone(),
        clients: platform::outbound::http::Clients::default(),
        uploads: upload::Uploads::default(),
        access_tokens: pull::AccessTokens::default(),
    });
    let receiver: Arc<dyn PeerHandler> = Arc::new(upload::Receiver(service.clone()));
    context.peers.serve(upload::PEER_METHOD, &receiver);
    registry.jobs.push(Arc::new(pull::Puller(service.clone())));
    let handlers = [export::declare, handlers::declare, upload::declare];
    registry.serve(&v1::SCHEMA, &handlers, Shared { service, _receiver: receiver });
}
