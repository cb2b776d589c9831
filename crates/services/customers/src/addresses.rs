//! What an address is: its form on each kind of channel, and its other spellings.

pub(crate) mod accounts;
pub mod address_form;
pub mod email_address;
pub(crate) mod given;
mod identities;
