//! A company at work on real nodes, and the ledger that checks that none of its messages is lost.
//!
//! Customers [`chat`], write [`mail`] or write on a [`messenger`]. Each agent has a [`desk`], and a
//! [`supervisor`] watches. They share an [`office`], and enter what they do and see in its [`ledger`].
//! Afterward, the ledger reads the tickets back through [`admin`], and compares.
//!
//! The chaos scenarios run this workload with faults, and the benchmarks `company` and `soak` without.
//!
//! Invariant: the work for one message does not grow with the number of people or of earlier messages,
//! because a benchmark shares the machine with the nodes that it measures.

pub mod admin;
pub mod chat;
pub mod desk;
pub mod env;
pub mod ledger;
pub mod mail;
pub mod messenger;
pub mod office;
pub mod stats;
pub mod supervisor;

/// Prints one event of a run's timeline.
pub fn print_event(at_us: u64, what: &str) {
    println!("  {:>9.3} s  {what}", at_us as f64 / 1e6);
}
