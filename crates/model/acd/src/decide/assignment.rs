//! Decides how a conversation reaches an agent, and how it passes to another.

pub(crate) mod balancing;
pub(crate) mod call_hold;
pub(crate) mod eligibility;
pub(crate) mod offer;
pub(crate) mod overflow;
pub(crate) mod pick;
pub(crate) mod route;
pub(crate) mod transfer;
