//! Full-text search of records, such as tickets, for the services that own them.
//!
//! Indexes are local and derived. A node has them only for the cells of which it has a replica, so
//! they follow residency, and it asks another node about the other cells. A hit is only an ID. The
//! caller reads the object and checks access, so a stale index never reveals anything.
//!
//! `record_index` indexes the records of each [`kit::SearchSource`], and `directory` stores
//! the indexes. `indexes` runs them and replaces a damaged one, `model` searches one, and `lookup`
//! finds a node that can answer.

mod directory;
pub(crate) mod documents;
#[cfg(test)]
pub(crate) mod documents_test;
mod indexes;
mod lookup;
pub(crate) mod matches;
mod model;
mod record_index;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use kit::{LocalCopies, PeerHandler, Search, ServiceContext};

#[allow(clippy::all, clippy::too_many_lines, reason = "generated code")]
mod stored {
    include!(concat!(env!("OUT_DIR"), "/antiphon.search.store.v1/antiphon.search.store.v1.rs"));
}

/// The cells of the cluster.
pub trait Cells: Send + Sync {
    /// Returns the names of the nodes that have a replica of a cell.
    fn hosts(&self, cell: u32) -> Vec<String>;
}

struct Service {
    context: ServiceContext,
    cells: Arc<dyn Cells>,
    indexes: Arc<indexes::Indexes>,
}

/// Adds the service to a node. It has no RPCs, and runs until the node stops.
pub fn register(context: &ServiceContext, cells: Arc<dyn Cells>) {
    let service = start(context, cells);
    // The link and the peer method are weak references.
    let keep = async move {
        service.context.stop.cancelled().await;
        drop(service);
    };
    context.env.edge.spawn("search", keep).detach();
}

fn start(context: &ServiceContext, cells: Arc<dyn Cells>) -> Arc<Service> {
    let service = Arc::new(Service {
        indexes: indexes::Indexes::start(context),
        context: context.clone(),
        cells,
    });
    let search: Arc<dyn Search> = service.clone();
    let peer: Arc<dyn PeerHandler> = service.clone();
    context.links.search.set(&search);
    let copies: Arc<dyn LocalCopies> = service.indexes.clone();
    context.links.local_copies.lock().push(Arc::downgrade(&copies));
    context.peers.serve(lookup::METHOD, &peer);
    service
}
