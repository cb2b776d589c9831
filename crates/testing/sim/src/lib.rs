//! Deterministic simulation: runs a production cluster on one thread, driven by a single seed.
//!
//! The simulation runs the real `server::run` and client SDK, replacing only the dependencies
//! injected through `platform::Env` and `client::ClientDeps`, and the channel adapter. With a given
//! build, a seed always produces the same run.
//!
//! `params` derives the cluster layout and workload from the seed. `world` simulates hosts, clocks
//! and the network, on which `cluster` runs the nodes and `load` runs the clients. `provider` is the
//! external mail and messenger service. `faults`, `duplicates` and `stale_proposals` inject failures,
//! while `checker` records observations and evaluates the `invariants`. `run` drives the phases of a
//! run, `trace` hashes its events, and `shrink` minimizes a failing fault schedule.
//!
//! Fault testing with real processes is in the `chaos` crate.

pub mod checker;
pub mod cluster;
pub mod duplicates;
pub mod faults;
pub mod invariants;
pub mod load;
pub mod params;
pub mod provider;
pub mod run;
pub mod shrink;
pub mod stale_proposals;
pub mod trace;
pub mod world;
