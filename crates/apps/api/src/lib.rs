//! The public gRPC API of Antiphon.
//!
//! A request passes through these modules:
//!
//! 1. `server` assembles the gRPC services with health checks, reflection, gRPC-Web and metrics.
//!    Its gate authenticates the caller and checks their role and rate limits.
//! 2. `edge` accepts the request on any node, validates it with `ports::requests`, and forwards
//!    it to the leader of the target cell.
//!
//! On that leader, `cell::handlers` executes the request and builds the response.
//!
//! Unary RPCs and the streams of services are served from [`Edge::method_table`], and the engine's
//! three streams have typed handlers. At run time, this crate reaches the rest of the system through
//! the traits in `ports`. Leader discovery is in `cluster::forward`, and business rules are in `acd`.

mod connect;
pub mod edge;
mod grpc_web;
#[cfg(test)]
mod metrics_test;
pub mod server;
mod shifts;

pub use edge::{AddressForms, CallAudit, Edge, EdgeDeps, PageTokens, RequestTypes, StreamRegistry};
pub use server::{AccessControl, OriginPolicy, routes, with_client_network, with_cors};
