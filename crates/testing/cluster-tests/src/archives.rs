//! Tests of ended conversations, which are only on disk.

pub(crate) mod archiving;
pub(crate) mod limits;
mod lost;
mod purge;
pub(crate) mod repair;
