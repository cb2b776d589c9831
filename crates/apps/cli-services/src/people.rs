//! The commands for users, their keys and what they have done.

pub(crate) mod api_key;
pub(crate) mod audit;
pub(crate) mod user;
