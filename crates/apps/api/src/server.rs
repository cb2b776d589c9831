//! Builds the routes of a node's API listener.
//!
//! The routes serve the `antiphon.api.v1` services, health checks, and reflection for that package
//! only. Requests above the size limits in `limits` get a typed refusal. gRPC-Web is available to
//! the allowed origins.
//!
//! The `listener` crate accepts the connections, using the `limits::SERVER_*` constants.

mod cors;
mod decode_errors;

use grpc::api::v1::agent_service_server::AgentServiceServer;
use grpc::api::v1::cluster_service_server::ClusterServiceServer;
use grpc::api::v1::conversation_service_server::ConversationServiceServer;
use grpc::api::v1::supervisor_service_server::SupervisorServiceServer;
use listener::Health;
use prost::Message;
use prost_types::FileDescriptorSet;
use requests::metrics::MetricsLayer;
use requests::{PUBLIC_PACKAGE, limits};
use tonic::service::Routes;
use tonic_web::GrpcWebLayer;

use self::cors::OriginFilterLayer;
use self::decode_errors::DecodeErrorsLayer;
use crate::edge::{AgentApi, ClusterApi, ConversationApi, Edge, SupervisorApi};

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

/// Builds the routes for all services of the API listener. `origins` lists the browser origins that
/// may call them.
///
/// # Errors
///
/// Fails if the embedded protobuf descriptors cannot be served through reflection.
pub fn routes(edge: &Edge, health: &Health, origins: &[String]) -> Result<Routes, RoutesError> {
    let conversations = ConversationServiceServer::new(ConversationApi(edge.clone()))
        .max_decoding_message_size(limits::RECEIVE_BYTES_MAX)
        .max_encoding_message_size(limits::SEND_BYTES_MAX);
    let agents = AgentServiceServer::new(AgentApi(edge.clone()))
        .max_decoding_message_size(limits::RECEIVE_BYTES_MAX)
        .max_encoding_message_size(limits::SEND_BYTES_MAX);
    let supervisor = SupervisorServiceServer::new(SupervisorApi(edge.clone()))
        .max_decoding_message_size(limits::RECEIVE_BYTES_MAX)
        .max_encoding_message_size(limits::SEND_BYTES_MAX);
    let cluster = ClusterServiceServer::new(ClusterApi(edge.clone()))
        .max_decoding_message_size(limits::RECEIVE_CLUSTER_BYTES_MAX)
        .max_encoding_message_size(limits::SEND_BYTES_MAX);
    let health = health.service();
    let public = public_schema()?;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_file_descriptor_set(public.clone())
        .include_reflection_service(false);
    let reflection_alpha = tonic_reflection::server::Builder::configure()
        .register_file_descriptor_set(public)
        .include_reflection_service(false);
    let routes = Routes::new(conversations)
        .add_service(agents)
        .add_service(supervisor)
        .add_service(cluster)
        .add_service(tonic_health::pb::health_server::HealthServer::new(health))
        .add_service(reflection.build_v1()?)
        .add_service(reflection_alpha.build_v1alpha()?);
    let router = routes
        .into_axum_router()
        .layer(DecodeErrorsLayer)
        .layer(MetricsLayer {
            metrics: edge.rpc().clone(),
            tracer: edge.tracer().clone(),
        })
        .layer(GrpcWebLayer::new())
        .layer(OriginFilterLayer::new(origins));
    Ok(Routes::from(router).prepare())
}

/// Returns the descriptors of the public package only. The internal node-to-node and storage
/// schemas are not exposed.
fn public_schema() -> Result<FileDescriptorSet, prost::DecodeError> {
    let mut schema = FileDescriptorSet::decode(proto_api::DESCRIPTORS)?;
    schema.file.retain(|file| file.package() == PUBLIC_PACKAGE);
    Ok(schema)
}

#[cfg(test)]
mod server_test;
