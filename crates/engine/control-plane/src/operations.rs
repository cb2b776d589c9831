//! Handles the changes of a cluster that an operator asks for.

mod abandon;
mod drain;
mod layout;
mod remove;
pub(crate) mod rename;
mod replace;
pub(crate) mod retire;
pub(crate) mod upgrade;
