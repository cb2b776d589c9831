//! What a service crate needs: a typed client for the record store, encrypted secrets, background
//! workers and timers.
//!
//! A service declares its data as [`Entity`] types, reads and writes them through [`Store`], and adds
//! its RPCs, [`Worker`]s and [`Timer`]s to the node's [`Registry`]. Handlers run on the node that
//! receives the call, and the store forwards each read and transaction to the group's leader. Workers
//! and timers run on the leader. [`testing`] provides the same interfaces in memory.
//!
//! `docs/contributing/add-a-service.md` has a complete example.

pub mod agent_plans;
mod api;
mod cursor;
mod deletion_log;
mod directory;
mod entity;
mod links;
mod pause;
mod peers;
mod runner;
#[cfg(test)]
mod runner_test;
pub mod spreadsheet;
#[cfg(test)]
mod spreadsheet_test;
mod store;
#[cfg(test)]
mod store_test;
pub mod testing;
mod transaction;
mod vault;

use std::path::PathBuf;
use std::sync::Arc;

use config::Config;
use keyring::Keyring;
use platform::Env;
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::methods::MethodTable;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use api::{ApiClient, Dispatcher};
pub use cursor::{FeedGap, WorkerBacklog};
pub use directory::{ClusterNode, ClusterView, StaffDirectory, StaffUser, agent_profile};
pub use entity::{Entity, Page, Snapshot, Stored};
pub use links::{
    Address, AgentTotals, ArticleMatch, ArticleQuery, ChannelInfo, Channels, ChatMessage,
    ChatReply, ChatRequest, ChatRole, Coaching, ConversationTags, Crm, CrmOrder, CustomerProfile,
    Customers, DataSubject, Embeddings, Files, Forecasts, HandledConversation, History,
    HistoryRows, Incidents, IntervalNeed, KeptFiles, Knowledge, Link, Links, Models, NewTicket,
    PersonalData, Quality, QueueDemand, QueueNeed, RegionFacts, RegionWaits, Regions, Schedules,
    Search, SearchDocument, SearchHit, SearchQuery, SearchSource, StatusPeriod, StoredFile,
    StoredFiles, TicketOrigin, TicketSummary, Tickets, TrainingTask, VisitorTokens,
};
pub use pause::OutboundPause;
pub use peers::{PEER_PAYLOAD_BYTES_MAX, PeerHandler, PeerHandlers, Peers};
pub use ports::{ProblemSource, Quota};
pub use records::{Era, Event, FeedEvent, Order, Scan};
pub use requests::CONTROL_GROUP;
pub use runner::{METRICS, Runner, Timer, Worker};
pub use store::Store;
pub use transaction::{Headroom, Transaction};
pub use vault::{SealedValue, Vault};

/// The facilities that a node provides to its services. Cheap to clone.
#[derive(Clone)]
pub struct ServiceContext {
    /// The node's clock, randomness, disk, network and executors.
    pub env: Env,
    /// The record stores of all Raft groups.
    pub store: Store,
    /// The public RPCs of the engine and of the other services.
    pub api: ApiClient,
    /// The other services on this node.
    pub links: Links,
    /// The same service on other nodes.
    pub peers: Arc<dyn Peers>,
    /// The problems that this node reports in `antiphon status` and on the console's cluster page.
    pub problems: ports::Problems,
    /// Encrypted values in the control group.
    pub vault: Vault,
    /// The routing configuration and the cells, from the local replica of the control group.
    pub cluster: Arc<dyn ClusterView>,
    /// The cluster key.
    pub keyring: Keyring,
    /// The cluster's unique ID.
    pub cluster_id: String,
    /// The name of this node.
    pub node_name: String,
    /// The ID of this node's site.
    pub site: String,
    /// This node's data directory.
    pub data_dir: PathBuf,
    /// The node configuration, which changes when it is reloaded.
    pub config: watch::Receiver<Config>,
    /// Canceled when the node shuts down.
    pub stop: CancellationToken,
}

/// Everything that the services add to a node.
#[derive(Default)]
pub struct Registry {
    /// The RPCs and their schemas.
    pub methods: MethodTable,
    /// The consumers of the event feeds.
    pub workers: Vec<Arc<dyn Worker>>,
    /// The handlers of due records.
    pub timers: Vec<Arc<dyn Timer>>,
    /// Plain HTTP routes on the API port, such as a provider's webhook. They bypass authentication
    /// and rate limits, so each one checks its own signature and bounds its own work. The cluster's
    /// own pages may call them across origins.
    pub routes: Vec<axum::Router>,
    /// The node's metrics registry.
    pub metrics: telemetry::metrics::Registry,
}

/// Returns the authenticated caller of a call.
///
/// # Errors
/// Returns `UNAUTHENTICATED` if the call has none.
pub fn principal(call: &ForwardCall) -> Result<&Principal, Refusal> {
    let missing = || requests::errors::unauthenticated("the call has no credential");
    call.principal.as_deref().ok_or_else(missing)
}

/// Returns a group's name as operators see it: `control`, or a cell's name such as `c1`.
pub fn group_name(group: u32) -> String {
    match group {
        CONTROL_GROUP => "control".to_owned(),
        cell => format!("c{cell}"),
    }
}
