//! Mutual TLS between nodes, and the cluster's certificate authority (CA).
//!
//! Every node has an Ed25519 [`NodeKey`] and a certificate from the cluster's [`Authority`]. Every
//! node also holds the CA's key, so a certificate alone proves only that its owner once belonged to
//! the cluster. A peer counts as a member only if its key is in the [`Pins`], or if an [`Admission`]
//! leads from a pinned key to it.
//!
//! [`MemberTls`] secures a member's connections, and [`GuestTls`] those of a process that is not a
//! member yet. [`secure`] attaches either to a network.

mod authority;
mod handshake;
mod network;
#[cfg(test)]
mod tls_test;
mod trust;

pub use authority::{Authority, Fingerprint, NodeKey, NodeName, acme_challenge, validity_ms};
pub use handshake::{GuestTls, MemberTls, OTHER_CLUSTER};
pub use network::secure;
pub use trust::{Admission, Pins};
