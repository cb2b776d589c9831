//! Targets that read damaged files.

pub(crate) mod archived;
pub(crate) mod checksums;
pub(crate) mod snapshots;
pub(crate) mod spooled;
pub(crate) mod wals;
