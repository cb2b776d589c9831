//! Finds a replica that has lost or damaged its data, and brings it or its group back.

pub(crate) mod export;
pub(crate) mod force_new_cluster;
pub(crate) mod incarnation;
pub(crate) mod read_retry;
pub(crate) mod repair;
pub(crate) mod rollback_guard;
pub(crate) mod skip;
