//! The connections to a cluster's nodes, and the choice between them.

pub(crate) mod connection;
pub(crate) mod health_probe;
pub(crate) mod hedge;
pub(crate) mod pool;
mod tls;
