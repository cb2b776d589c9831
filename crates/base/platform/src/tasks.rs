//! Runs tasks, and lets them share state and pass messages.

pub(crate) mod compute;
pub(crate) mod executor;
pub(crate) mod lock;
pub mod mailbox;
pub mod panics;
pub(crate) mod supervise;
pub(crate) mod throttle;
pub(crate) mod watched;
