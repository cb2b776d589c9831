//! Tests of a cluster with mixed versions during a rolling upgrade.

use std::sync::Arc;

use cluster::forward::link;
use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use proto_api::v1::{ErrorReason, FinalizeUpgradeRequest, GetUpgradeRequest, UpgradeState};
use proto_internal::raft::v1::JoinRequest;
use types::version::NEWEST_VERSION;

use crate::engine::conversations::client_of;
use crate::error_reasons::formed;

#[tokio::test(start_paused = true)]
async fn older_node_cannot_join_and_a_newer_one_raises_nothing() {
    let (env, dev) = formed(82).await;
    let peer = dev.nodes()[0].addresses().peer.to_string();
    let channel = link::channel(Arc::clone(&env.network), peer).await.unwrap();
    let older = JoinRequest {
        request_id: "join-1".to_owned(),
        public_key: vec![1; 32].into(),
        token: dev.nodes()[0].join_token("fra"),
        node: "fra-old".to_owned(),
        site: "fra".to_owned(),
        api_address: "127.0.0.1:1".to_owned(),
        peer_address: "127.0.0.1:2".to_owned(),
        version: "0.1.0".to_owned(),
        machine_version: NEWEST_VERSION.0 - 1,
        ..JoinRequest::default()
    };
    let mut nodes = ForwardServiceClient::new(channel);
    let refused = nodes.join(older.clone()).await.unwrap_err();
    assert!(refused.message().contains("fra-old must be upgraded"), "{refused}");
    let newer = JoinRequest {
        node: "fra-new".to_owned(),
        version: "99.0.0".to_owned(),
        machine_version: NEWEST_VERSION.0 + 1,
        ..older
    };
    nodes.join(newer).await.unwrap();

    let client = client_of(&env, &dev.api_addresses());
    let refused = client.call(FinalizeUpgradeRequest::default()).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::WrongState, "{refused:?}");
    assert!(refused.message.contains("sha-n1"), "{refused:?}");
    let upgrade = client.call(GetUpgradeRequest {}).await.unwrap();
    assert_eq!((upgrade.state(), upgrade.machine_version), (UpgradeState::Mixed, NEWEST_VERSION.0));
    for node in dev.nodes() {
        node.kill().await;
    }
}
