//! Tests of API keys, secrets and change notifications.

use std::time::Duration;

use proto_api::v1::ErrorReason::{
    AlreadyExists, ClusterForming, FieldInvalid, NotFound, TokenExpired, Unauthenticated,
};

use crate::fixture_test::{Node, reason};
use crate::v1;

fn create(request_id: &str, scope: &str) -> v1::CreateApiKeyRequest {
    v1::CreateApiKeyRequest {
        request_id: request_id.into(),
        name: "crm".into(),
        scopes: vec![scope.into()],
        ttl_ms: 1_000,
    }
}

fn set_secret() -> v1::SetSecretRequest {
    v1::SetSecretRequest { name: "smtp".into(), value: "hunter2".into(), ..Default::default() }
}

#[tokio::test]
async fn every_attempt_of_a_request_gets_a_working_key_until_it_is_revoked() {
    let node = Node::start(1, false).await;
    assert_eq!(reason(node.call(create("", "everything")).await), Some(FieldInvalid));
    let first = node.call(create("r1", "audit:read")).await.unwrap().key;
    let retried = node.call(create("r1", "audit:read")).await.unwrap().key;
    assert_eq!(reason(node.call(create("r2", "audit:read")).await), Some(AlreadyExists));
    for key in [&first, &retried] {
        assert_eq!(node.authenticator.authenticate(key).unwrap().scopes, ["audit:read"]);
    }
    let revoke = v1::RevokeApiKeyRequest { name: "crm".into(), ..Default::default() };
    node.call(revoke).await.unwrap();
    node.call(create("r3", "audit:read")).await.unwrap();
    assert_eq!(reason(node.call(create("r1", "audit:read")).await), Some(NotFound));
    assert_eq!([node.refusal(&first), node.refusal(&retried)], [Some(Unauthenticated); 2]);
}

#[tokio::test]
async fn key_is_stored_neither_as_text_nor_as_bytes() {
    let node = Node::start(1, false).await;
    let key = node.call(create("r1", "audit:read")).await.unwrap().key;
    let text = key.strip_prefix("antk_").unwrap();
    let bytes = crate::jwt::decode(text).unwrap();
    let records = node.context.store.local_control().0;
    assert_eq!(records.of_kind("api_key").count(), 1);
    for record in records.of_kind("api_key") {
        for form in [text.as_bytes(), bytes.as_slice()] {
            let end = &form[form.len() - 16..];
            assert!(!record.value.windows(end.len()).any(|window| window == end));
        }
    }
}

#[tokio::test]
async fn key_expires_and_only_a_lagging_replica_of_its_cluster_asks_for_a_retry() {
    let node = Node::start(1, false).await;
    let key = node.call(create("", "audit:read")).await.unwrap().key;
    assert_eq!(Node::start(1, false).await.refusal(&key), Some(ClusterForming));
    assert_eq!(Node::start(2, false).await.refusal(&key), Some(Unauthenticated));
    node.clock.advance_ms(1_000);
    assert_eq!(node.refusal(&key), Some(TokenExpired));
}

#[tokio::test]
async fn secret_is_set_listed_and_deleted() {
    let node = Node::start(1, false).await;
    node.call(set_secret()).await.unwrap();
    assert_eq!(node.context.vault.get("secret/smtp").unwrap().unwrap(), b"hunter2");
    let listed = node.call(v1::ListSecretsRequest::default()).await.unwrap();
    assert_eq!(listed.secrets[0].name, "smtp");
    let delete = v1::DeleteSecretRequest { name: "smtp".into(), ..Default::default() };
    node.call(delete.clone()).await.unwrap();
    assert_eq!(reason(node.call(delete).await), Some(NotFound));
}

#[tokio::test]
async fn secret_is_stored_with_its_purpose_and_endpoint() {
    let node = Node::start(1, false).await;
    let mut set = v1::SetSecretRequest { purpose: v1::SecretPurpose::Model.into(), ..set_secret() };
    assert_eq!(reason(node.call(set.clone()).await), Some(FieldInvalid));
    set.endpoint_url = "https://LLM.example.com:443/v1/".into();
    node.call(set).await.unwrap();
    let read = |url| node.context.vault.secret("smtp", kit::SecretPurpose::Model, url);
    assert_eq!(read("https://llm.example.com/v1").unwrap(), b"hunter2");
    assert!(read("https://llm.example.com/other").is_err());
    let listed = node.call(v1::ListSecretsRequest::default()).await.unwrap();
    assert_eq!(listed.secrets[0].purpose(), v1::SecretPurpose::Model);
}

#[tokio::test(start_paused = true)]
async fn only_changed_credentials_and_key_retirement_are_announced() {
    let node = Node::start(1, false).await;
    let mut changes = node.authenticator.changes();
    let wait = Duration::from_secs(2);
    node.call(set_secret()).await.unwrap();
    assert!(tokio::time::timeout(wait, changes.changed()).await.is_err());
    node.call(create("", "audit:read")).await.unwrap();
    assert!(tokio::time::timeout(wait, changes.changed()).await.is_ok());
    node.context.keyring.insert(2, [7; 32]);
    node.context.keyring.activate(2).unwrap();
    assert!(tokio::time::timeout(wait, changes.changed()).await.is_err());
    node.context.keyring.retire_before(2);
    assert!(tokio::time::timeout(wait, changes.changed()).await.is_ok());
}
