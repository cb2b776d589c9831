//! Decides the commands that maintain a cell, which no customer or agent sends.

pub(crate) mod checkpoint;
pub(crate) mod leader;
pub(crate) mod migration;
pub(crate) mod purge;
pub(crate) mod quarantine;
pub(crate) mod routing_config;
