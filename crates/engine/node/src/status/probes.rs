//! What a node says about itself to a load balancer or an orchestrator.

mod liveness;
pub mod readiness;
