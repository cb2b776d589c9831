//! What a service crate needs: a typed client for the record store, encrypted secrets, background
//! workers and timers.
//!
//! A service declares its data as [`Entity`] and [`Settings`] types, reads and writes them through
//! [`Store`], and adds its RPCs, [`Worker`]s and [`Job`]s to the node's [`Registry`]. A handler runs on
//! the node that receives the call, or on the leader of the cell that it [declares](declare_handlers).
//! Workers and timers run on the leader. [`testing`] provides the same interfaces in memory.
//!
//! `docs/contributing/add-a-service.md` has a complete example.

mod access;
mod account_records;
pub mod address_form;
mod addresses;
pub mod agent_plans;
mod api;
mod backoff;
pub mod block_list;
mod breaker;
#[cfg(test)]
mod breaker_test;
mod cell_calls;
mod cells;
#[cfg(test)]
mod cells_test;
mod company;
mod conflict;
mod credential;
mod cursor;
pub mod daily_limits;
mod data_export;
mod deletion_log;
mod directory;
mod disk_room;
pub mod endings;
mod entity;
pub mod erasures;
mod failures;
mod fence;
mod first_name;
mod former_periods;
mod given_addresses;
mod identities;
mod idle;
mod job;
pub mod kinds;
mod links;
#[cfg(test)]
mod links_test;
pub mod locales;
#[cfg(test)]
mod locales_test;
pub mod mail_fields;
mod names;
mod node_lists;
mod paging;
#[cfg(test)]
mod paging_test;
mod password_history;
mod pause;
mod peers;
pub mod portable;
mod private_hosts;
mod purge;
pub mod redaction;
mod redirect;
mod registry;
#[cfg(test)]
mod registry_test;
mod resident_text;
mod retention;
#[cfg(test)]
mod retention_test;
mod retry;
#[cfg(test)]
mod retry_test;
mod runner;
#[cfg(test)]
mod runner_test;
mod sends;
mod serial_numbers;
mod settings;
#[cfg(test)]
mod settings_test;
mod shared_read;
mod signing;
mod single_requests;
mod site_renames;
mod spans;
pub mod speakers;
pub mod spreadsheet;
#[cfg(test)]
mod spreadsheet_test;
mod store;
#[cfg(test)]
mod store_test;
mod superseded_keys;
mod takeover;
pub mod testing;
mod transaction;
mod unverified_access;
mod vault;
mod writes;

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;

use config::Config;
use keyring::Keyring;
use platform::Env;
use proto_api::v1::{ConversationState, ConversationSummary, ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, refusal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use address_form::AddressForm;
pub use addresses::{AddressBook, Addresses, AdvertisedOrigin, SiteAddress};
pub use api::ApiClient;
pub use breaker::CircuitBreaker;
pub use cell_calls::CellDispatcher;
pub use cells::{Answers, CELL_WAIT, CELL_WAIT_MS, ask_groups, ask_groups_within};
pub use company::Company;
pub use conflict::{WRITE_ATTEMPTS_MAX, contended};
pub use credential::Credential;
pub use cursor::{FeedGap, WorkerBacklog};
pub use data_export::{ExportRow, ExportTable};
pub use directory::{
    ClusterNode, ClusterView, NodeRole, People, StaffDirectory, StaffUser, is_built_in,
    named_hours, queue_hours, staffs,
};
pub use disk_room::{report_disk_room, spare_disk_bytes, table_disk_bytes};
pub use entity::{Entity, Page, Snapshot, Stored};
pub use fence::Fence;
pub use first_name::first_name;
pub use given_addresses::{GivenAddress, contact_address};
pub use job::{AnyJob, Job, Next};
pub use keyring::token;
pub use links::{
    Address, ArticleMatch, ArticleQuery, ArticleVerdict, AssetKind, CallFacts, Calls,
    ChannelChange, ChannelInfo, Channels, ChatMention, ChatMessage, ChatReply, ChatRequest,
    ChatRole, ChatTool, Coaching, CodeMessage, ConversationTags, Crm, CrmOrder, CustomerAccess,
    CustomerProfile, CustomerRequests, Customers, DataSubject, DeferredWork, Delivery, Dialogue,
    Dialogues, Dimension, EarlierMessage, Embeddings, Envelope, FileKeepers, Files, Forecasts,
    HelpWidget, HelpWidgets, History, HistoryRows, Hook, Incidents, IntervalNeed, KeptFiles,
    Knowledge, Link, Links, MailAddress, MailEnvelope, MeasureQuery, MeasureRow, MessageFile,
    MessageRelation, Models, NewRequest, NewTicket, OutboxMail, OutboxMessage, PersonalData,
    Purpose, Quality, QueueDemand, QueueNeed, RegionFacts, RegionWaits, Regions, ReplySources,
    RequestVisibility, SATISFIED_SCORE_MIN, STAFF_THREAD_PREFIX, SampleRating, SampleSurveys,
    Schedules, Search, SearchDocument, SearchHit, SearchHits, SearchQuery, SearchSource,
    SenderRisk, SmallFile, SpokenSegment, StatusPeriod, StoredFile, StoredFiles, Thread,
    TicketOrigin, TicketSummary, Tickets, ToolCall, ToolRound, TrainingCopies, TrainingTask,
    TrainingTitles, Transcription, VERIFICATION_CODE_PREFIX, VisitorTokens, caller_label,
};
pub use links::{AddressHolder, AddressUse, ListedTicket};
pub use links::{CONFIRMATION_THREAD_PREFIX, MailboxChoices, SendingMailbox};
pub use names::DisplayName;
pub use node_lists::{ListAnnouncer, NodeList, RemoteLists};
pub use opening_hours::BusinessTime;
pub use paging::{
    Cursors, Merged, Pages, RETURNED_MAX, Returned, Run, merge_runs, merged_page, mirror,
    scan_below, unmirror,
};
pub use password_history::PasswordHistory;
pub use pause::OutboundPause;
pub use peers::{PEER_PAYLOAD_BYTES_MAX, PeerHandler, PeerHandlers, Peers};
pub use ports::{ConversationPrivacy, Dispatcher, ProblemSource, QueueTickets, Quota};
pub use private_hosts::{address_refusal, authorize_private_host};
pub use proto_api::rpc::Rememberable;
pub use purge::{LocalCopies, Purges};
pub use records::{Era, Event, FeedEvent, Order, RESTORED_EVENT, REVISION_INDEX, Scan, TOPIC_FACT};
pub use redaction::Redaction;
pub use redirect::{ProviderSignIn, Redirect};
pub use registry::{Declare, Registry, Responses};
pub use requests::CONTROL_GROUP;
pub use requests::errors::invalid_page_token;
pub use requests::retention::{DataClass, Retention};
pub use requests::visibility::{
    AgentVisibility, RequestFacts, account_config, agent_profile, allows, is_unlimited,
    manages_agent, may_see, queue_config, sees_everything,
};
pub use resident_text::{ResidentText, TextHome};
pub use retry::RetryPolicy;
pub use runner::{METRICS, Runner, Worker};
pub use sends::{SendGuard, SendsInFlight};
pub use serial_numbers::SerialNumbers;
pub use settings::{Settings, check_revision};
pub use shared_read::SharedRead;
pub use single_requests::SingleRequest;
pub use site_renames::{SiteRename, SiteRenameHook, SiteUses};
pub use spans::Span;
pub use store::Store;
pub use superseded_keys::SupersededKey;
pub use ticket_clock::{Elapsed, ReplyWait, TicketClock, WaitState};
pub use time_units::{DAY_MS, HOUR_MS, MINUTE_MS};
pub use transaction::{Headroom, Transaction};
pub use unverified_access::UnverifiedAccess;
pub use vault::{NamedSecret, SealedValue, SecretPurpose, Vault, covers_accounts};
pub use writes::{Reference, Written};
// For `declare_handlers!` and `record_kind!`.
#[doc(hidden)]
pub use {inventory, proto_api::rpc::Rpc, requests::methods, writes::require_receipt};

/// The target of the log lines that say what became of each message on a channel.
pub const MESSAGE_LOG: &str = "messages";

/// The upper bound of the configurable size limit of a file, in bytes.
pub const FILE_BYTES_MAX: usize = 25 << 20;
/// The size of the largest mail, in bytes.
pub const MAIL_BYTES_MAX: usize = 64 << 20;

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

/// Returns a conversation's cell, and its ID in the canonical form that record IDs use.
///
/// # Errors
/// Returns the refusal of [`requests::validate::conversation`] if the ID is malformed.
pub fn locate_conversation(conversation_id: &str) -> Result<(u32, String), Refusal> {
    let id = requests::validate::conversation(conversation_id)?;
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
