//! Refusals of credentials, and of changes to records.

use auth::v1::{CreateApiKeyRequest, CreateVisitorTokenRequest, RevokeApiKeyRequest};
use proto_api::rpc::Rpc;
use proto_api::v1::{ErrorReason as R, GetStatusRequest};
use testkit::bearer::with_token;
use tonic::Status;

use super::{ObservedReasons, formed};
use crate::credentials::admin_token;
use crate::engine::conversations::anonymous_client_of;
use crate::stubs::{RawClient, connect_anonymously};

async fn call<Q: Rpc>(client: &RawClient, request: Q) -> Result<Vec<u8>, Status> {
    client.call(Q::PATH, request.encode_to_vec()).await
}

pub(super) async fn trigger_reasons() -> ObservedReasons {
    let (env, dev) = formed(69).await;
    let node = &dev.nodes()[0];
    let channel = connect_anonymously(&env, node).await;
    let bearer = |token: &str| RawClient(with_token(channel.clone(), token));
    let mut observed = ObservedReasons::default();

    let visit = CreateVisitorTokenRequest {
        account: "web".to_owned(),
        ..CreateVisitorTokenRequest::default()
    };
    let anonymous = anonymous_client_of(&env, &dev.api_addresses());
    let visitor = anonymous.call(visit).await.unwrap().token;
    let expired = auth::recovery_token(node.cluster_key(), &node.identity().cluster_id, 1_000);
    for (reason, token) in [
        (R::Unauthenticated, "forged"),
        (R::TokenExpired, expired.as_str()),
        (R::PermissionDenied, visitor.as_str()),
    ] {
        observed.expect_refusal(reason, call(&bearer(token), GetStatusRequest {}).await);
    }

    let admin = bearer(&admin_token(node));
    let create = |request_id: &str| CreateApiKeyRequest {
        request_id: request_id.to_owned(),
        name: "crm".to_owned(),
        scopes: vec!["cluster:read".to_owned()],
        ..CreateApiKeyRequest::default()
    };
    call(&admin, create("first")).await.unwrap();
    observed.expect_refusal(R::AlreadyExists, call(&admin, create("second")).await);
    let revoke = RevokeApiKeyRequest { request_id: "third".to_owned(), name: "unknown".to_owned() };
    observed.expect_refusal(R::NotFound, call(&admin, revoke).await);
    dev.shutdown().await;
    observed
}
