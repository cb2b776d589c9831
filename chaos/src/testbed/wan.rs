//! The simulated WAN: a userspace switch between TUN devices, one in each machine's network
//! namespace.
//!
//! The switch works below TCP, so lost SYNs and black holes behave as they do in a real network.
//! Every packet between two machines passes through it, and nothing outside the harness's
//! namespaces is modified. The `network` module defines the topology, and `faults` changes the
//! links.

pub mod links;
#[cfg(test)]
mod links_test;
pub mod measure;
mod namespace;
mod switch;
mod tun;

pub use links::{EndpointId, Link, PacketCounts};
pub use namespace::{Namespace, check_support, enter, remove_stale};
pub use switch::Switch;
