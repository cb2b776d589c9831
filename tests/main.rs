//! End-to-end tests that run three `antiphon` processes on loopback and use only public interfaces.
//!
//! No test sleeps for a fixed time. Each waits for a condition with a deadline, and failures show
//! the nodes' logs. Every process is reaped. Domain rules and failures of individual components are
//! tested in their own crates. `shared` runs the cases that take a cluster as their argument.

mod admin;
mod api;
mod backup;
mod drain;
mod frozen;
mod golden;
mod growth;
mod login;
mod metrics;
mod offers;
mod operator;
mod refusals;
mod replay;
mod resources;
mod shared;
mod sites;
mod startup;
mod storage;
mod streams;
mod supervisors;
mod support;
