//! What the nodes and the clients of a run have under them.
//!
//! A node's `machine` can have its own `disk`, and a `shim` that changes its clock and its file syncs. The
//! `network` connects the nodes and each `client_runtime`, on loopback or through the simulated `wan`.

pub mod client_runtime;
pub mod disk;
pub mod machine;
pub mod network;
pub mod shim;
pub mod wan;
