//! What has happened, and what is happening now.
//!
//! [`reporting`] records the history and computes reports from it. [`wallboard`] shows the present.
//! [`regions`] counts waiting customers by where they live.

pub mod regions;
pub mod reporting;
pub mod wallboard;
