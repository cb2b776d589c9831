//! What a restore or a recovery asks of the services.

pub mod endings;
pub mod erasures;
pub(crate) mod pause;
pub(crate) mod purge;
mod takeover;
