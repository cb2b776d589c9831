//! The commands that move, keep and delete data.

pub mod backup;
pub(crate) mod data_export;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod retention;
