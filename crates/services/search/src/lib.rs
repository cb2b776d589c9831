//! Full-text search of records and transcripts.
//!
//! Indexes are local and derived. A node has them only for the cells of which it has a replica, so
//! they follow residency, and it asks another node about the other cells. A hit is only an ID. The
//! caller reads the object and checks access, so a stale index never reveals anything.
//!
//! `record_index` indexes the records of each [`service_kit::SearchSource`], `transcript_index`
//! indexes conversations, and `directory` stores both. `indexes` runs them and replaces a damaged
//! index, `lookup` finds a node that can answer, and `handlers` serves `SearchTranscripts`.

mod cells;
mod directory;
mod handlers;
mod indexes;
mod lookup;
mod model;
mod record_index;
#[cfg(test)]
mod service_test;
mod transcript_index;

use std::sync::Arc;

use service_kit::{PeerHandler, Registry, Search, ServiceContext};

pub use cells::{ArchivePage, Cells, Conversation, Conversations, Heading, Position, Retained};

service_kit::include_messages!("antiphon.search", stored);

struct Service {
    context: ServiceContext,
    cells: Arc<dyn Cells>,
    indexes: Arc<indexes::Indexes>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, cells: Arc<dyn Cells>) {
    let service = start(context, cells);
    registry.serve(&v1::SCHEMA, &[handlers::declare], service);
}

fn start(context: &ServiceContext, cells: Arc<dyn Cells>) -> Arc<Service> {
    let service = Arc::new(Service {
        indexes: indexes::Indexes::start(context, cells.clone()),
        context: context.clone(),
        cells,
    });
    let search: Arc<dyn Search> = service.clone();
    let peer: Arc<dyn PeerHandler> = service.clone();
    context.links.search.set(&search);
    context.peers.serve(lookup::METHOD, &peer);
    service
}
