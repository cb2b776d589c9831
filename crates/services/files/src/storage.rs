//! Where the bytes of files are: on the nodes' disks, or in a bucket.

pub(crate) mod backup;
pub(crate) mod bucket;
#[cfg(test)]
mod bucket_test;
pub(crate) mod copies;
pub(crate) mod health;
pub(crate) mod local;
pub(crate) mod lost;
pub(crate) mod sweep;
