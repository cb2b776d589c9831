//! Decides what a caller may reach.

pub mod customer_access;
pub mod staff_mailbox;
pub mod staff_scope;
pub mod visibility;
