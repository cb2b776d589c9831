//! Fixtures that the tests and benchmarks of several crates share.
//!
//! | Module | Provides |
//! | --- | --- |
//! | [`cluster`] | a cluster of real `antiphon` processes |
//! | [`cell`], [`group`] | one cell with its actors, on a fake Raft group |
//! | [`large_routing`] | a routing configuration with many queues and agents |
//! | [`canaries`] | a search for user data in logs and other output |
//! | [`chart`] | line and scatter charts as SVG |
//! | [`damage`] | a byte of a data file to corrupt |
//! | [`allocator`] | an allocator that counts live bytes |
//! | [`reference`](mod@reference) | a check that a generated documentation page is current |
//!
//! This crate must not depend on `server`, so that the tests of lower layers can be built without
//! it. A fixture that only one crate uses belongs in that crate.

pub mod allocator;
pub mod bearer;
pub mod canaries;
pub mod cell;
pub mod chart;
pub mod cluster;
pub mod damage;
pub mod group;
pub mod large_routing;
pub mod links;
pub mod reference;
