//! The public gRPC API of Antiphon.
//!
//! A request passes through these modules:
//!
//! 1. `server` assembles the gRPC services with health checks, reflection, gRPC-Web and `metrics`.
//! 2. `edge` accepts the request on any node, validates it, and forwards it to the
//!    leader of the target cell.
//! 3. `leader` runs on that leader. It uses `convert` to turn the request into an ACD command or a
//!    read, and builds the response.
//!
//! Validation, limits and errors are in the `requests` crate. `config_diff` compares routing
//! configurations.
//!
//! This is the only crate that converts API messages into ACD types. It reaches the rest of the
//! system through the traits in `ports`, and does not depend on `raft` or `storage`. Leader
//! discovery is in `forward`, and business rules are in `acd`.

pub mod config_diff;
pub mod convert;
pub mod edge;
mod grpc_web;
pub mod leader;
pub mod metrics;
pub mod server;
mod shifts;

pub use edge::{
    CellLocator, Edge, EdgeDeps, LocalStats, SingleCell, StatsDetail, StatsSource, StreamRegistry,
};
pub use leader::{
    EWT_PREDICTIONS, EwtAccuracy, LeaderHandler, PageCursor, archive_query, refusal_if_closed,
};
pub use server::{Health, RoutesError, routes};
