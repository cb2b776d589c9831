//! The edge: accepts client calls on any node, validates them and forwards them to the right
//! leader.
//!
//! The edge keeps no conversation state. A request that the edge itself rejects was not applied.
//! `ports::LeaderClient` finds the leader, and the handlers are in `cell::handlers`.

mod agent;
mod audited;
pub(crate) mod calls;
mod cluster;
mod customer;
mod customer_stream;
#[cfg(test)]
mod edge_test;
#[cfg(test)]
pub(crate) mod fake;
mod inbound;
pub mod merge_pages;
mod page_tokens;
mod registry;
mod request_types;
pub(crate) mod service_stream;
mod session;
pub(crate) mod stats_stream;
mod stream;
mod supervisor;
mod write_only;

use std::sync::Arc;

use cell::handlers::{CellLocator, StatsSource};
use platform::{Tracer, WallClock};
use ports::requests::methods::{Handlers, MethodTable};
use ports::requests::metrics::RpcMetrics;
use ports::{ClusterAdmin, ClusterInfo, Consents, LeaderClient, NodeAdmin, RecordReplica};

pub use audited::CallAudit;
pub use cluster::check_routing_config_offline;
pub use customer::AddressForms;
pub use page_tokens::PageTokens;
pub use registry::StreamRegistry;
pub use request_types::RequestTypes;
pub(crate) use stream::Responses;

/// The dependencies of an `Edge`.
pub struct EdgeDeps {
    /// Records the calls to audited RPCs.
    pub audit: CallAudit,
    /// Describes the requests of every RPC.
    pub request_types: RequestTypes,
    /// Encrypts the page tokens of lists.
    pub page_tokens: PageTokens,
    /// Forwards requests to the leader of each Raft group.
    pub leader_client: Arc<dyn LeaderClient>,
    /// This node's replica of the control group's records.
    pub control: Arc<dyn RecordReplica>,
    /// Provides the cluster information that clients receive, such as endpoints.
    pub cluster: Arc<dyn ClusterInfo>,
    /// Handles cluster-wide operator requests.
    pub cluster_admin: Arc<dyn ClusterAdmin>,
    /// Handles operator requests that target a single node.
    pub node_admin: Arc<dyn NodeAdmin>,
    /// Checks and records the consents of visitors.
    pub consents: Arc<dyn Consents>,
    /// Provides real-time statistics.
    pub stats_source: Arc<dyn StatsSource>,
    /// Maps customers and agents to cells.
    pub locator: Arc<dyn CellLocator>,
    /// Converts the addresses that callers give.
    pub address_forms: Arc<dyn AddressForms>,
    /// The registry of this node's open client streams.
    pub streams: StreamRegistry,
    /// The RPC metrics of this node.
    pub rpc: Arc<RpcMetrics>,
    /// Creates spans for traced calls.
    pub tracer: Tracer,
    /// The wall clock.
    pub clock: Arc<dyn WallClock>,
    /// Runs work that takes too long for a thread that serves messages.
    pub compute: platform::Compute,
}

/// The shared state of a node's public gRPC services. Cheap to clone.
#[derive(Clone)]
pub struct Edge(Arc<EdgeDeps>);

impl Edge {
    /// Creates an edge from its dependencies.
    pub fn new(deps: EdgeDeps) -> Self {
        Self(Arc::new(deps))
    }

    /// Returns a table of the unary RPCs that run on the edge or on a cell's leader. The caller adds
    /// the methods of other crates, and passes the table to [`crate::routes`].
    pub fn method_table(&self) -> MethodTable {
        let local = Handlers::new(&[
            agent::declare,
            cluster::declare,
            customer::declare,
            supervisor::declare,
        ]);
        let mut table = MethodTable::default();
        table.add_local(local, self.clone());
        table.add_routed(&cell::handlers::HANDLERS);

        table
    }

    pub(crate) fn audit(&self) -> &CallAudit {
        &self.0.audit
    }

    pub(crate) fn request_types(&self) -> &RequestTypes {
        &self.0.request_types
    }

    pub(crate) fn page_tokens(&self) -> &PageTokens {
        &self.0.page_tokens
    }

    pub(crate) fn leader_client(&self) -> &dyn LeaderClient {
        &*self.0.leader_client
    }

    pub(crate) fn control(&self) -> &dyn RecordReplica {
        &*self.0.control
    }

    pub(crate) fn cluster(&self) -> &dyn ClusterInfo {
        &*self.0.cluster
    }

    pub(crate) fn cluster_admin(&self) -> &dyn ClusterAdmin {
        &*self.0.cluster_admin
    }

    pub(crate) fn node_admin(&self) -> &dyn NodeAdmin {
        &*self.0.node_admin
    }

    pub(crate) fn stats_source(&self) -> &Arc<dyn StatsSource> {
        &self.0.stats_source
    }

    pub(crate) fn locator(&self) -> &dyn CellLocator {
        &*self.0.locator
    }

    pub(crate) fn tracer(&self) -> &Tracer {
        &self.0.tracer
    }

    pub(crate) fn clock(&self) -> &dyn WallClock {
        &*self.0.clock
    }

    pub(crate) fn rpc(&self) -> &Arc<RpcMetrics> {
        &self.0.rpc
    }

    pub(crate) fn streams(&self) -> &StreamRegistry {
        &self.0.streams
    }
}
