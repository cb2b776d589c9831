//! The commands that inspect and change a running cluster.

pub(crate) mod address;
pub(crate) mod cell;
mod drain;
pub(crate) mod drill;
pub(crate) mod keys;
pub(crate) mod layout;
pub(crate) mod log;
pub(crate) mod new_site;
pub(crate) mod node;
pub(crate) mod profile;
pub(crate) mod site;
pub(crate) mod status;
pub(crate) mod support_bundle;
pub(crate) mod upgrade;
pub(crate) mod verify;
