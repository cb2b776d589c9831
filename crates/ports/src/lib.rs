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
mod door;
mod group;
mod hook;
mod machine;

pub use archive::{
    ARCHIVE_PAGE_MAX, Archive, ArchiveBy, ArchiveError, ArchivePage, ArchivePlace, ArchiveQuery,
    GetReportResponse, NoArchive, ReportBy, ReportQuery, ReportRow,
};
pub use door::{
    CallAnswer, ClientSide, Cluster, Door, Downs, Hands, Opened, Operator, StreamDown, StreamUp,
    TracedUp, Ups,
};
pub use group::{
    Committed, FollowerStatus, Group, GroupStatus, HandOverError, Leadership, ProposeError,
    ReadError,
};
pub use hook::IntakeHook;
pub use machine::{Cure, Frozen, Halt, LogChain, Machine, MustStop, Position, RestoreError};
