//! Traits that separate application logic from consensus, storage and networking, and the rules that
//! all requests share.
//!
//! `cell`, `api` and the services depend only on these traits, never on Raft, a log or a socket.
//! `raft` and `cluster` implement them.
//!
//! - `StateMachine` applies committed entries, and `Group` proposes them.
//! - `LeaderClient` forwards client calls and streams to a group's leader.
//! - `Scope` says how a request reads: with a quorum, from replicas, or as a leader.
//! - `Archive` reads archived conversations, and `IntakeHook` calls an external routing service.
//! - `ClusterInfo`, `ClusterAdmin` and `NodeAdmin` expose topology and administration.
//!
//! [`requests`] has the method table, validation, limits and errors.

mod archive;
mod causes;
mod control_writes;
mod forward;
mod group;
mod hook;
mod problems;
mod queue_tickets;
mod record_store;
pub mod requests;
mod scope;
mod security;
mod state_machine;

pub use archive::{
    ARCHIVE_PAGE_MAX, Archive, ArchiveCursor, ArchiveError, ArchiveFilter, ArchivePage,
    ArchiveQuery, NoArchive,
};
pub use causes::{Causes, Effect};
pub use control_writes::{ControlBarrier, Reauthorization};
pub use forward::{
    CallResult, ClientStream, ClusterAdmin, ClusterInfo, Dispatcher, LeaderClient, NodeAdmin,
    OpenedStream, RequestStream, ResponseStream, StreamRequest, StreamResponse, TracedRequest,
};
pub use group::{
    Committed, FollowerStatus, Group, GroupStatus, Leadership, ProposeError, ReadError,
    TransferLeadershipError, TransferStatus,
};
pub use hook::IntakeHook;
pub use problems::{ProblemSource, Problems, Quota};
pub use queue_tickets::QueueTickets;
pub use record_store::{RecordReplica, RecordStore, look_up_records, read_records};
pub use scope::{Barrier, LeaderReads, ReadMode, Scope, catch_up};
pub use security::{
    AuditEvent, AuditLog, Authenticator, Caller, Consents, ConversationPrivacy, FileDescriptions,
};
pub use state_machine::{
    DiskRecords, Halt, HaltRemedy, HaltRequest, LogChain, LogPosition, Prefetch, RestoreError,
    SnapshotView, StateMachine,
};

/// The Raft group ID of the control group, which stores the member list.
pub const CONTROL_GROUP: u32 = 0;
/// The disk space that records take in the partly filled pages of a table, in percent of their size.
pub const TABLE_SPACE_PERCENT: u64 = 150;
/// The interval between keepalive pings on connections between nodes.
pub const KEEPALIVE_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);
/// How long to wait for the response to a keepalive ping. A connection outlasts a pause of one
/// second at either end.
pub const KEEPALIVE_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(1_400);
