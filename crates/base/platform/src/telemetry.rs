//! Observability for a node: logs, metrics, traces and the admin HTTP port.
//!
//! - [`log`] builds the `tracing` subscriber that the binary installs.
//! - [`metrics`] declares Prometheus metrics and builds the metrics page.
//! - [`traces`] exports spans to an OpenTelemetry collector.
//! - [`http_admin`] serves the metrics page and the health checks.
//!
//! Invariant: nothing that this module emits contains text written by customers or agents.

pub mod http_admin;
pub mod log;
pub mod metrics;
pub mod printable;
pub mod traces;
