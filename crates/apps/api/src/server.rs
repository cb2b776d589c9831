//! Builds the routes of a node's API listener.
//!
//! The routes serve the public services, health checks, and reflection for the public packages
//! only. Every call passes through `gate`. Requests above the size limits in `limits` get a typed
//! refusal. gRPC-Web is available to the allowed origins.
//!
//! The `listener` crate accepts the connections, using the `limits::SERVER_*` constants.

mod cors;
mod decode_errors;
mod gate;
#[cfg(test)]
pub(crate) mod open_access;
pub(crate) mod reflection;
mod rpcs;

use listener::Health;
use requests::methods::MethodTable;
use requests::metrics::MetricsLayer;
use tonic::service::Routes;
use tonic_web::GrpcWebLayer;

use self::cors::OriginFilterLayer;
use self::decode_errors::DecodeErrorsLayer;
use self::gate::GateLayer;
pub(crate) use self::rpcs::receive_limit;
use crate::edge::Edge;

pub use self::cors::OriginPolicy;
pub use self::gate::AccessControl;

/// Builds the routes for all services of the API listener. `methods` holds the unary RPCs and the
/// services' streams, and `origins` decides which browser origins may call them.
pub fn routes(
    edge: &Edge,
    methods: &MethodTable,
    health: &Health,
    origins: OriginPolicy,
    access: AccessControl,
) -> Routes {
    let health = health.service();
    let routes = Routes::new(tonic_health::pb::health_server::HealthServer::new(health));
    let router = reflection::add_routes(routes.into_axum_router(), methods.schemas().collect());
    let router = rpcs::add_routes(router, edge, methods)
        .layer(DecodeErrorsLayer)
        .layer(GateLayer::new(edge, methods, access))
        .layer(MetricsLayer { metrics: edge.rpc().clone(), tracer: edge.tracer().clone() })
        .layer(GrpcWebLayer::new())
        .layer(crate::connect::ConnectLayer::new(methods.schemas()))
        .layer(OriginFilterLayer::new(origins));
    Routes::from(router).prepare()
}

/// Applies the API's origin policy to plain HTTP routes.
pub fn with_cors(routes: axum::Router, origins: OriginPolicy) -> axum::Router {
    match routes.has_routes() {
        true => routes.route_layer(OriginFilterLayer::new(origins)),
        false => routes,
    }
}

#[cfg(test)]
mod server_test;
