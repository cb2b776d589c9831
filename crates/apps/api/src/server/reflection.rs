//! gRPC reflection for the public packages and the health service.
//!
//! The services are built on first use, because that decodes every schema and most nodes are never
//! asked.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::Request;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use proto_api::rpc::Schema;
use tonic::service::Routes;
use tonic_reflection::server::Builder;
use tower::{ServiceExt as _, service_fn};

/// The path prefixes of the reflection services.
pub(super) const PREFIXES: [&str; 2] =
    ["/grpc.reflection.v1.ServerReflection/", "/grpc.reflection.v1alpha.ServerReflection/"];

/// Adds the reflection services for `schemas`.
pub(super) fn add_routes(mut router: Router, schemas: Vec<&'static Schema>) -> Router {
    let build = move || services(&schemas).expect("the build script has compiled the descriptors");
    let routes = Arc::new(LazyLock::new(build));
    let service = service_fn(move |request: Request| Routes::clone(&routes).oneshot(request));
    for prefix in PREFIXES {
        router = router.route_service(&format!("{prefix}{{*method}}"), service.clone());
    }
    router
}

fn services(schemas: &[&Schema]) -> Result<Routes, Box<dyn Error>> {
    let public = public_schema(schemas)?;
    let builder = || {
        Builder::configure()
            .register_file_descriptor_set(public.clone())
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .include_reflection_service(false)
    };
    Ok(Routes::new(builder().build_v1()?).add_service(builder().build_v1alpha()?).prepare())
}

/// Returns the descriptors of `schemas`, of their imports, and of the `google.rpc` error details
/// that refusals carry. Each file appears once.
pub(crate) fn public_schema(schemas: &[&Schema]) -> Result<FileDescriptorSet, prost::DecodeError> {
    let mut all = FileDescriptorSet::default();
    for schema in schemas {
        all.merge(schema.descriptors)?;
    }
    all.merge(tonic_types::pb::FILE_DESCRIPTOR_SET)?;
    let mut names = BTreeSet::new();
    all.file.retain(|file| names.insert(file.name().to_owned()));
    Ok(all)
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use tonic_reflection::pb::v1::ServerReflectionRequest;
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

    use super::*;

    #[tokio::test]
    async fn first_request_lists_the_services() {
        let schemas = vec![&proto_api::v1::SCHEMA, &voice::hotline::v1::SCHEMA];
        let routes = Routes::from(add_routes(Router::new(), schemas));
        let request = ServerReflectionRequest {
            host: String::new(),
            message_request: Some(MessageRequest::ListServices(String::new())),
        };
        let mut client = ServerReflectionClient::new(routes);
        let responses = client.server_reflection_info(stream::iter([request])).await.unwrap();
        let response = responses.into_inner().message().await.unwrap().unwrap();
        let Some(MessageResponse::ListServicesResponse(list)) = response.message_response else {
            panic!("unexpected response");
        };
        assert!(list.service.iter().any(|service| service.name.ends_with(".HotlineService")));
        assert!(list.service.iter().any(|service| service.name == "grpc.health.v1.Health"));
    }
}
