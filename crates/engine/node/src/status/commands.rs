//! The operator's commands that need an answer from every node.

pub mod skip;
mod start_drill;
pub(crate) mod verify_cell;
