//! What a service crate needs: a typed client for the record store, encrypted secrets, background
//! workers and timers.
//!
//! A service declares its data as [`Entity`] and [`Settings`] types, reads and writes them through
//! [`Store`], and adds its RPCs, [`Worker`]s and [`Job`]s to the node's [`Registry`]. A handler runs on
//! the node that receives the call, or on the leader of the cell that it [declares](declare_handlers).
//! Workers and timers run on the leader. [`testing`] provides the same interfaces in memory.
//!
//! `docs/contributing/add-a-service.md` has a complete example.

pub mod access;
mod address;
pub mod agent_plans;
pub mod block_list;
pub mod data_export;
pub mod directory;
pub mod disk_room;
mod extensions;
pub mod integration;
pub mod jobs;
mod late_bound;
mod look_up;
mod personal_data;
pub mod recovery;
pub mod redaction;
pub mod registry;
#[cfg(test)]
pub mod registry_test;
pub mod rpc;
pub mod settings;
pub mod single_requests;
pub mod store;
pub mod testing;
pub mod ticket_categories;
pub mod vault;
pub mod wording;

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;

use platform::Env;
use platform::config::Config;
use platform::keyring::Keyring;
use ports::requests::errors::{field_invalid, refusal, unauthenticated};
use ports::requests::validate;
use proto_api::v1::{ConversationState, ConversationSummary, ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use address::Address;
pub use data_export::{ExportRow, ExportTable};
pub use directory::{
    ClusterNode, ClusterView, NodeRole, StaffDirectory, StaffUser, is_built_in, named_hours,
    queue_hours, staffs,
};
pub use disk_room::{report_disk_room, spare_disk_bytes, table_disk_bytes};
pub use extensions::Extensions;
pub use jobs::breaker::CircuitBreaker;
pub use jobs::cursor::{FeedGap, WorkerBacklog};
pub use jobs::job::{AnyJob, Job, JobRules, Next};
pub use jobs::retry::RetryPolicy;
pub use jobs::runner::{METRICS, Runner, Worker};
pub use jobs::sends::{SendGuard, SendsInFlight};
pub use jobs::spans::Span;
pub use late_bound::LateBound;
pub use opening_hours::BusinessTime;
pub use personal_data::{AddressHolder, AddressUse, DataSubject, PersonalData};
pub use platform::keyring::token;
pub use ports::requests::CONTROL_GROUP;
pub use ports::requests::access::visibility::{
    AgentVisibility, RequestFacts, account_config, agent_profile, allows, is_unlimited,
    manages_agent, may_see, queue_config, sees_everything,
};
pub use ports::requests::errors::invalid_page_token;
pub use ports::requests::shared_records::retention::{DataClass, Retention};
pub use ports::{ConversationPrivacy, Dispatcher, ProblemSource, QueueTickets, Quota};
pub use proto_api::rpc::Rememberable;
pub use records::{Era, Event, FeedEvent, Order, RESTORED_EVENT, REVISION_INDEX, Scan, TOPIC_FACT};
pub use recovery::pause::OutboundPause;
pub use recovery::purge::{LocalCopies, Purges};
pub use redaction::Redaction;
pub use registry::{Declare, Registry, Responses};
pub use rpc::api::ApiClient;
pub use rpc::cell_calls::CellDispatcher;
pub use rpc::node_lists::{ListAnnouncer, NodeList, RemoteLists};
pub use rpc::peers::{PEER_PAYLOAD_BYTES_MAX, PeerHandler, PeerHandlers, Peers};
pub use rpc::redirect::{ProviderSignIn, Redirect};
pub use rpc::writes::{Reference, Written};
pub use settings::addresses::{AddressBook, Addresses, AdvertisedOrigin, SiteAddress};
pub use settings::company::Company;
pub use settings::names::DisplayName;
pub use settings::private_hosts::{address_refusal, authorize_private_host};
pub use settings::resident_text::{ResidentText, TextHome};
pub use settings::site_renames::{SiteRename, SiteRenameHook, SiteUses};
pub use settings::uses::{References, Referrer, SettingUse, SettingUses, Used, added};
pub use settings::{Settings, check_revision};
pub use single_requests::SingleRequest;
pub use store::Store;
pub use store::cells::{Answers, CELL_WAIT, CELL_WAIT_MS, ask_groups, ask_groups_within};
pub use store::conflict::{WRITE_ATTEMPTS_MAX, contended};
pub use store::entity::{Entity, Page, Snapshot, Stored};
pub use store::fence::Fence;
pub use store::paging::{
    Cursors, Merged, Pages, RETURNED_MAX, Returned, Run, merge_runs, merged_page, mirror,
    scan_below, unmirror,
};
pub use store::serial_numbers::SerialNumbers;
pub use store::shared_read::SharedRead;
pub use store::transaction::{Headroom, Transaction};
pub use types::time_units::{DAY_MS, HOUR_MS, MINUTE_MS};
pub use vault::credential::Credential;
pub use vault::password_history::PasswordHistory;
pub use vault::superseded_keys::SupersededKey;
pub use vault::{NamedSecret, SealedValue, SecretPurpose, Vault, covers_accounts};
// For `declare_handlers!` and `record_kind!`.
#[doc(hidden)]
pub use inventory;
#[doc(hidden)]
pub use ports::requests::methods;
#[doc(hidden)]
pub use proto_api::rpc::Rpc;
#[doc(hidden)]
pub use rpc::writes::require_receipt;

/// The days that are added to the archive's retention, which starts only when a conversation has
/// ended and was evicted from memory.
const RETENTION_MARGIN_DAYS: u64 = 7;

/// The facilities that a node provides to its services. Cheap to clone.
#[derive(Clone)]
pub struct ServiceContext {
    /// The node's clock, randomness, disk, network and executors.
    pub env: Env,
    /// The record stores of all Raft groups.
    pub store: Store,
    /// The public RPCs of the engine and of the other services.
    pub api: ApiClient,
    /// What the services have added to the jobs that cover all of them.
    pub extensions: Extensions,
    /// Tells whether a private queue hides a ticket. The `tickets` service sets this.
    pub privacy: LateBound<dyn ConversationPrivacy>,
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
    /// The sends that the node finishes before it stops.
    pub sends: SendsInFlight,
    /// Canceled when the node shuts down.
    pub stop: CancellationToken,
}

impl ServiceContext {
    /// Returns the node's wall-clock time, in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.env.clock.now_ms()
    }

    /// Returns the expiry of a record that must outlive a conversation's archive entry. An
    /// `ended_wall_ms` of 0 stands for now.
    pub fn expiry_after_archive_ms(&self, ended_wall_ms: u64) -> u64 {
        let start_ms = if ended_wall_ms == 0 { self.now_ms() } else { ended_wall_ms };
        DataClass::Tickets.expiry(start_ms + RETENTION_MARGIN_DAYS * DAY_MS)
    }
}

/// Returns the value that an event has for `name`, which is empty if it has none.
pub fn event_fact<'a>(event: &'a Event, name: &str) -> &'a str {
    let found = event.data.iter().find(|fact| fact.0 == name);
    found.map_or("", |fact| fact.1.as_str())
}

/// Returns the authenticated caller of a call.
///
/// # Errors
/// Returns `UNAUTHENTICATED` if the call has none.
pub fn principal(call: &ForwardCall) -> Result<&Principal, Refusal> {
    let missing = || unauthenticated("the call has no credential");
    call.principal.as_deref().ok_or_else(missing)
}

/// Returns a group's name as operators see it: `control`, or a cell's name such as `c1`.
pub fn group_name(group: u32) -> String {
    match group {
        CONTROL_GROUP => "control".to_owned(),
        cell => format!("c{cell}"),
    }
}

/// Returns a conversation's cell, and its ID in the canonical form that record IDs use.
///
/// # Errors
/// Returns the refusal of [`ports::requests::validate::conversation`] if the ID is malformed.
pub fn locate_conversation(conversation_id: &str) -> Result<(u32, String), Refusal> {
    let id = validate::conversation(conversation_id)?;
    Ok((id.cell.0, id.to_string()))
}

/// Returns a conversation's cell, or `None` if the ID is malformed.
pub fn conversation_cell(conversation_id: &str) -> Option<u32> {
    locate_conversation(conversation_id).ok().map(|(cell, _)| cell)
}

/// Returns true if a conversation in this state is over for its customer.
pub fn has_ended(state: ConversationState) -> bool {
    use ConversationState::{Abandoned, Closed, WrapUp};
    matches!(state, WrapUp | Closed | Abandoned)
}

/// Returns the agent who has accepted a conversation and has not closed it, or an empty string.
pub fn owner(conversation: &ConversationSummary) -> &str {
    match conversation.state() {
        ConversationState::Active | ConversationState::OnHold => &conversation.agent,
        _ => "",
    }
}

/// Checks a condition on a request's field.
///
/// # Errors
/// Returns `FIELD_INVALID` with this problem unless `is_valid`.
pub fn require(is_valid: bool, field: &str, problem: impl Display) -> Result<(), Refusal> {
    if is_valid { Ok(()) } else { Err(field_invalid(field, problem)) }
}

/// Returns `NOT_ALLOWED`, for a valid request that a rule forbids.
pub fn not_allowed(message: impl Into<String>) -> Refusal {
    refusal(ErrorReason::NotAllowed, message)
}

/// Encodes bytes as lowercase hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the longest prefix of at most `bytes_max` bytes.
pub fn truncate(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// Returns the start of a text as one line of at most `bytes` bytes, without control characters.
pub fn one_line(text: &str, bytes: usize) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).take(bytes).collect();
    truncate(&words.join(" "), bytes).to_owned()
}

/// Returns 24 hexadecimal digits that identify `parts`.
pub fn short_hash(parts: &[&str]) -> String {
    let hash = ring::digest::digest(&ring::digest::SHA256, parts.join("\0").as_bytes());
    hex(&hash.as_ref()[..12])
}
