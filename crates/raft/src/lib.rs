//! Raft groups: consensus, its log and its transport. The only crate that names openraft.
//! Promise: a group behaves as `ports::Group` says; what it acknowledges is durable at a majority.
//! Not here: what entries mean (`ports::Machine`), where groups are placed (`node`).

#[cfg(test)]
mod cluster_test;
mod directory;
mod error;
mod group;
mod host;
mod log;
pub mod metrics;
mod profile;
#[cfg(test)]
mod quorum_test;
mod refound;
mod replica;
mod serve;
mod skip;
mod stall;
mod succession;
#[cfg(test)]
mod suite_test;
#[cfg(test)]
mod testing;
mod ticks;
mod transport;
mod types;
mod unread;
mod untyped;
mod upkeep;
pub mod wire;

pub use directory::{Directory, Members};
pub use error::{MemberError, StartError};
pub use group::{GroupHandle, GroupOptions, GroupSpec, RunningGroup, SkipWord, Standing};
pub use host::Host;
pub use profile::Profile;
pub use refound::refound;
pub use transport::{
    Identity, Inbox, KEEPALIVE_EVERY, KEEPALIVE_TIMEOUT, RECEIVE_BYTES_MAX, http2_over, tune,
};
pub use types::{Member, command_of};
