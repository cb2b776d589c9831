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
mod rpcs;

use std::collections::BTreeSet;

use listener::Health;
use prost::Message;
use prost_types::FileDescriptorSet;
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

/// An error building the routes, caused by an invalid embedded protobuf schema.
#[derive(Debug, thiserror::Error)]
pub enum RoutesError {
    /// The embedded protobuf descriptors cannot be decoded.
    #[error("failed to decode the embedded protobuf descriptors")]
    Schema(#[from] prost::DecodeError),
    /// The reflection service rejected the descriptors.
    #[error("failed to build the gRPC reflection service")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// Builds the routes for all services of the API listener. `methods` holds the unary RPCs, and
/// `origins` decides which browser origins may call them.
///
/// # Errors
///
/// Fails if the embedded protobuf descriptors cannot be served through reflection.
pub fn routes(
    edge: &Edge,
    methods: &MethodTable,
    health: &Health,
    origins: OriginPolicy,
    access: AccessControl,
) -> Result<Routes, RoutesError> {
    let health = health.service();
    let public = public_schema(methods)?;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_file_descriptor_set(public.clone())
        .include_reflection_service(false);
    let reflection_alpha = tonic_reflection::server::Builder::configure()
        .register_file_descriptor_set(public)
        .include_reflection_service(false);
    let routes = Routes::new(tonic_health::pb::health_server::HealthServer::new(health))
        .add_service(reflection.build_v1()?)
        .add_service(reflection_alpha.build_v1alpha()?);
    let router = rpcs::add_routes(routes.into_axum_router(), edge, methods)
        .layer(DecodeErrorsLayer)
        .layer(GateLayer::new(edge, methods, access))
        .layer(MetricsLayer { metrics: edge.rpc().clone(), tracer: edge.tracer().clone() })
        .layer(GrpcWebLayer::new())
        .layer(crate::connect::ConnectLayer::new(methods.schemas()))
        .layer(OriginFilterLayer::new(origins));
    Ok(Routes::from(router).prepare())
}

/// Applies the API's origin policy to plain HTTP routes.
pub fn with_cors(routes: axum::Router, origins: OriginPolicy) -> axum::Router {
    match routes.has_routes() {
        true => routes.route_layer(OriginFilterLayer::new(origins)),
        false => routes,
    }
}

/// Returns the descriptors of the public packages in `methods`, of their imports, and of the
/// `google.rpc` error details that refusals carry. Each file appears once. The internal
/// node-to-node and storage schemas are not exposed.
pub(crate) fn public_schema(
    methods: &MethodTable,
) -> Result<FileDescriptorSet, prost::DecodeError> {
    let mut all = FileDescriptorSet::default();
    for schema in methods.schemas() {
        all.merge(schema.descriptors)?;
    }
    all.merge(tonic_types::pb::FILE_DESCRIPTOR_SET)?;
    let mut names = BTreeSet::new();
    all.file.retain(|file| names.insert(file.name().to_owned()));
    Ok(all)
}

#[cfg(test)]
mod server_test;
