//! The knowledge base: Markdown articles, their review, search, feedback and the help center.
//!
//! Articles are records in the control group. `edit` changes them by the rules in `model`, and
//! `read`, `search` and `help` use the local replica, so they need no quorum. `markdown` turns a body
//! into a sanitized tree, from which every other form is rendered. [`Catalog`] is a node's index of
//! the published articles, `ranking` orders its candidates, and `semantic` adds embeddings.
//! [`Document`] is the file format of import and export, and [`evaluate`] measures the ranking.

mod budget;
mod catalog;
mod document;
mod edit;
mod evaluation;
mod failed_searches;
mod help;
mod images;
mod language;
mod markdown;
mod model;
mod quotas;
mod ranking;
mod read;
mod search;
mod semantic;
#[cfg(test)]
mod service_test;
mod votes;

use std::sync::Arc;

use requests::methods::Handlers;
use ring::hmac;
use service_kit::{Knowledge, Registry, ServiceContext, StaffDirectory};

pub use catalog::{Catalog, Found, Search};
pub use document::Document;
pub use evaluation::{Evaluation, evaluate};
pub use markdown::{IMAGE_PATH, image_sources};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.knowledge.v1.rs"));
}

#[allow(clippy::all, reason = "generated code")]
mod stored {
    include!(concat!(env!("OUT_DIR"), "/antiphon.knowledge.store.v1.rs"));
}

/// The state of the service on one node.
struct Service {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
    cache: search::Cache,
    budgets: budget::Budgets,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    let service = Service::new(context, staff);
    let link: Arc<dyn Knowledge> = service.clone();
    context.links.knowledge.set(&link);
    context.problems.add_source(&service);
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers(), service.clone());
    registry.routes.push(help::router(service));
    (registry.timers).push(Arc::new(images::Sweeper(context.clone())));
}

fn handlers() -> Handlers<Arc<Service>> {
    Handlers::new(&[
        edit::declare,
        failed_searches::declare,
        images::declare,
        read::declare,
        search::declare,
        votes::declare,
    ])
}

impl Service {
    fn new(context: &ServiceContext, staff: Arc<dyn StaffDirectory>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            staff,
            cache: search::Cache::default(),
            budgets: budget::Budgets::default(),
        })
    }

    fn now_ms(&self) -> u64 {
        self.context.env.clock.now_ms()
    }

    /// Returns the origin at which browsers reach this node.
    fn origin(&self) -> String {
        let mut nodes = self.context.cluster.nodes().into_iter();
        let own = nodes.find(|node| node.name == self.context.node_name);
        own.map(|node| node.public_url).unwrap_or_default()
    }

    /// Returns the part of the active cluster key that serves `purpose`.
    fn key(&self, purpose: &str) -> hmac::Key {
        let (_, key) = self.context.keyring.derive_active(purpose);
        hmac::Key::new(hmac::HMAC_SHA256, &key)
    }
}
