//! The knowledge base: Markdown articles, their review, search, feedback and the help center.
//!
//! Articles are records in the control group. `edit` changes them by the rules in `model`, and
//! `read`, `search` and `help` use the local replica, so they need no quorum. `markdown` turns a body
//! into a sanitized tree, from which every other form is rendered. [`Catalog`] is a node's index of
//! the published articles, `question`, `wording` and `spelling` prepare a question, `ranking`
//! orders the candidates, `confidence` rates them, and `semantic` adds embeddings.
//! [`Document`] is the file format of import and export, and a [`Trial`] measures the ranking.

mod budget;
mod document;
mod edit;
mod help;
mod images;
mod language;
mod markdown;
mod model;
mod portable;
mod quotas;
mod read;
mod restored;
mod search;
#[cfg(test)]
mod service_test;
mod votes;

use std::sync::Arc;

use kit::{Knowledge, PersonalData, Registry, ServiceContext, StaffDirectory};

pub use document::Document;
pub use images::IMAGE_BYTES_MAX;
pub use markdown::{IMAGE_PATH, image_sources};
pub use search::catalog::{Catalog, Found, Search};
pub use search::evaluation::{Evaluation, Trial};
pub use search::variants::Variant;

kit::include_messages!("antiphon.knowledge", stored);

/// The state of the service on one node.
struct Service {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
    cache: search::Cache,
    budgets: budget::Budgets,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, staff: Arc<dyn StaffDirectory>) {
    kit::use_links!(registry, context.links, [kept_files, models, widgets]);
    let service = Service::new(context, staff);
    let link: Arc<dyn Knowledge> = service.clone();
    context.links.knowledge.set(&link);
    context.links.reply_sources.set(&(service.clone() as _));
    context.links.portable_articles.set(&(service.clone() as _));
    let personal_data: Arc<dyn PersonalData> = service.clone();
    context.links.personal_data.lock().push(Arc::downgrade(&personal_data));
    context.problems.add_source(&service);
    context.repeats_endings(restored::KIND, &service);
    registry.serve(&v1::SCHEMA, HANDLERS, service.clone());
    registry.routes.push(help::router(service));
    registry.jobs.push(Arc::new(files::assets::Sweeper::<stored::Image>::new(context)));
}

const HANDLERS: &[kit::Declare<Arc<Service>>] = &[
    edit::declare,
    search::failed_searches::declare,
    images::declare,
    read::declare,
    search::declare,
    votes::declare,
];

impl Service {
    fn new(context: &ServiceContext, staff: Arc<dyn StaffDirectory>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            staff,
            cache: search::Cache::default(),
            budgets: budget::Budgets::new(context.env.memory),
        })
    }
}
