//! How a node comes to be part of a cluster, and what it reports about it.
//!
//! [`bootstrap`] creates a cluster, joins one, and recovers one. [`status`] collects the health of
//! every node, and words the problems.

pub mod bootstrap;
pub mod status;
