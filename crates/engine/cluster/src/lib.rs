//! What makes a node's replicas part of a cluster.
//!
//! - [`forward`] carries a request to the leader that serves it.
//! - [`control_state`] is this node's replica of the control group.
//! - [`cells`] starts the replicas of cells and changes their members. [`archive`] moves their
//!   ended conversations to disk, and [`verify`] replays their logs.
//! - [`spool`] keeps customers' messages while a site is isolated.
//! - [`node_admin`] serves the RPCs about one node.
//!
//! The crates `control-plane` and `node` build on these.

pub mod archive;
pub mod cells;
pub mod control_state;
pub mod forward;
pub mod node_admin;
pub mod spool;
pub mod verify;
