//! What makes a node's replicas part of a cluster.
//!
//! - [`bootstrap`] creates a cluster, joins one, and recovers one.
//! - [`forward`] carries a request to the leader that serves it.
//! - [`control_state`] is this node's replica of the control group, and [`control_plane`] is what
//!   that group's leader runs.
//! - [`cells`] starts the replicas of cells and changes their members. [`archive`] moves their
//!   ended conversations to disk, and [`verify`] replays their logs.
//! - [`spool`] keeps customers' messages while a site is isolated.
//! - [`status`] reports on all of these, and [`node_admin`] serves the RPCs about one node.

pub mod archive;
pub mod bootstrap;
pub mod cells;
pub mod control_plane;
pub mod control_state;
pub mod forward;
pub mod node_admin;
pub mod spool;
pub mod status;
pub mod verify;
