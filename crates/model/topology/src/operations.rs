//! The changes of a cluster that an operator asks for.

pub mod abandon;
pub(crate) mod decommission;
pub(crate) mod drain;
#[cfg(test)]
mod drain_test;
mod rename;
#[cfg(test)]
mod rename_test;
pub(crate) mod replace;
#[cfg(test)]
mod replace_test;
pub mod retire;
#[cfg(test)]
mod retire_test;
