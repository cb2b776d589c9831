//! What an admin sets up for the whole cluster.
//!
//! - [`addresses`]: where customers and providers reach it, and the certificates for that.
//! - [`cluster_keys`]: replacing and retiring its key.
//! - [`backup`] and [`retention`]: keeping data, and deleting it in time.
//! - [`audit`] and [`webhooks`]: telling people and programs what has happened.

pub mod addresses;
pub mod audit;
pub mod backup;
pub mod cluster_keys;
pub mod retention;
pub mod webhooks;
