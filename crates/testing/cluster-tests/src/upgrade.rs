//! Tests of a cluster with mixed versions during a rolling upgrade.

use std::sync::Arc;

use forward::link;
use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use proto_api::v1::{ErrorReason, RemoveNodeRequest, ReplaceSiteRequest};
use proto_internal::raft::v1::JoinRequest;
use types::version::NO_VERSION;

use crate::conversations::client_of;
use crate::error_reasons::formed;

#[tokio::test(start_paused = true)]
async fn new_command_is_refused_until_older_node_is_removed() {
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
        version: "0.0.1".to_owned(),
        machine_version: NO_VERSION.0,
        ..JoinRequest::default()
    };
    let mut nodes = ForwardServiceClient::new(channel);
    nodes.join(older).await.unwrap();

    let client = client_of(&env, &dev.api_addresses());
    let replace = ReplaceSiteRequest {
        site: "iad".to_owned(),
        successor: "fra".to_owned(),
        ..ReplaceSiteRequest::default()
    };
    let refused = client.operator().replace_site(replace.clone()).await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::ClusterDegraded, "{refused:?}");
    assert_eq!(refused.metadata["node"], "fra-old");

    let remove = RemoveNodeRequest {
        node: "fra-old".to_owned(),
        ..RemoveNodeRequest::default()
    };
    client.operator().remove_node(remove).await.unwrap();
    let rejected = client.operator().replace_site(replace).await.unwrap_err();
    let why = "the state machine must refuse because only two sites would remain";
    assert_eq!(rejected.reason, ErrorReason::NoSuccessor, "{why}");
    for node in dev.nodes() {
        node.kill().await;
    }
}
