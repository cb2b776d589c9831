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
mod proxies;
pub(crate) mod reflection;
mod rpcs;
#[cfg(test)]
mod server_test;

use std::sync::Arc;

use axum::extract::State;
use axum::response::IntoResponse;
use axum::routing::get;
use ipnet::IpNet;
use listener::{Health, RemoteAddress, client_address};
use ports::requests::methods::MethodTable;
use ports::requests::metrics::MetricsLayer;
use ports::requests::network::{ClientNetwork, network_of};
use tonic::codegen::http::header::CACHE_CONTROL;
use tonic::codegen::http::{Request, StatusCode};
use tonic::service::{AxumBody, Routes};
use tonic_web::GrpcWebLayer;
use tower::util::{MapRequestLayer, MapResponseLayer};

use self::cors::OriginFilterLayer;
use self::decode_errors::DecodeErrorsLayer;
use self::gate::GateLayer;
pub(crate) use self::rpcs::receive_limit;
use crate::edge::Edge;

pub use self::cors::OriginPolicy;
pub use self::gate::AccessControl;
pub(crate) use self::gate::{BodyMeter, WriteBudget};

/// Builds the routes for all services of the API listener. `methods` holds the unary RPCs and the
/// services' streams, and `origins` decides which browser origins may call them.
pub fn routes(
    edge: &Edge,
    methods: &MethodTable,
    health: &Health,
    origins: OriginPolicy,
    access: AccessControl,
) -> Routes {
    let routes = Routes::new(tonic_health::pb::health_server::HealthServer::new(health.service()));
    let router = reflection::add_routes(routes.into_axum_router(), methods.schemas().collect());
    let router = rpcs::add_routes(router, edge, methods)
        .layer(DecodeErrorsLayer)
        .layer(GateLayer::new(edge, methods, access))
        .layer(MetricsLayer { metrics: edge.rpc().clone(), tracer: edge.tracer().clone() })
        .layer(GrpcWebLayer::new())
        .layer(crate::connect::ConnectLayer::new(methods.schemas()))
        .layer(MapResponseLayer::new(proxies::disable_buffering::<AxumBody>))
        .layer(OriginFilterLayer::new(origins))
        .route("/readyz", get(readyz).with_state(health.clone()));
    Routes::from(router).prepare()
}

/// Answers the health checks of DNS providers, which cannot reach the admin port. Anyone can ask, so
/// the response gives no reason.
async fn readyz(State(health): State<Health>) -> impl IntoResponse {
    let status =
        if health.is_ready().await { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, [(CACHE_CONTROL, "no-store")])
}

/// Applies the API's origin policy to plain HTTP routes.
pub fn with_cors(routes: axum::Router, origins: OriginPolicy) -> axum::Router {
    if routes.has_routes() { routes.route_layer(OriginFilterLayer::new(origins)) } else { routes }
}

/// Adds the [`ClientNetwork`] to the requests of plain HTTP routes.
pub fn with_client_network(routes: axum::Router, trusted_proxies: Vec<IpNet>) -> axum::Router {
    let trusted: Arc<[IpNet]> = trusted_proxies.into();
    routes.layer(MapRequestLayer::new(move |mut request: Request<AxumBody>| {
        if let Some(remote) = request.extensions().get::<RemoteAddress>().copied() {
            let address = client_address(remote.0.ip(), request.headers(), &trusted);
            request.extensions_mut().insert(ClientNetwork(network_of(address)));
        }
        request
    }))
}
