//! Traits that separate application logic from consensus, storage and networking.
//!
//! The actors, the router and the API depend only on these traits, never on Raft, a log or a
//! socket. The `raft` crate and the node's own crates provide the implementations.
//!
//! - `StateMachine` applies committed entries, and `Group` proposes them.
//! - `LeaderClient` forwards client calls and streams to a group's leader.
//! - `Archive` reads archived conversations, and `IntakeHook` calls an external routing service.
//! - `ClusterInfo`, `ClusterAdmin` and `NodeAdmin` expose topology and administration.

mod archive;
mod forward;
mod group;
mod hook;
mod state_machine;

pub use archive::{
    ARCHIVE_PAGE_MAX, Archive, ArchiveFilter, ArchiveError, ArchivePage, ArchiveCursor, ArchiveQuery,
    GetReportResponse, NoArchive, ReportDimension, ReportQuery, ReportRow,
};
pub use forward::{
    CallResult, ClientStream, ClusterInfo, LeaderClient, ResponseStream, NodeAdmin, OpenedStream, ClusterAdmin, StreamResponse, StreamRequest,
    TracedRequest, RequestStream,
};
pub use group::{
    Committed, FollowerStatus, Group, GroupStatus, TransferLeadershipError, Leadership, ProposeError,
    ReadError,
};
pub use hook::IntakeHook;
pub use state_machine::{HaltRemedy, SnapshotView, Halt, LogChain, StateMachine, HaltRequest, LogPosition, RestoreError};
