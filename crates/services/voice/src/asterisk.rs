//! The connection to each site's Asterisk, and its configuration.

pub(crate) mod ari;
mod config;
pub(crate) mod health;
pub(crate) mod media;
pub(crate) mod servers;
pub mod sip;
pub(crate) mod site;
