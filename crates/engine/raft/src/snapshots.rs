//! Keeps a replica's state on disk, and copies it to other replicas.

pub(crate) mod checkpoint;
pub(crate) mod receiver;
pub(crate) mod table_copy;
#[cfg(test)]
mod transfer_test;
