//! Refusals while a cluster is forming or a node is joining.
//!
//! Join requests go to the peer port, because no public call returns these reasons.

use std::sync::Arc;

use cluster::forward::link;
use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use node::bootstrap::{InitOptions, init};
use platform::memory;
use proto_api::v1::{ErrorReason as R, OpenRequest};
use proto_internal::raft::v1::JoinRequest;
use server::dev::{DevOptions, config};
use server::run;

use super::ObservedReasons;
use crate::stubs::{Stubs, opening};

pub(super) async fn trigger_reasons() -> ObservedReasons {
    let env = memory::env(65);
    let options = DevOptions { port: 0, ..DevOptions::default() };
    let config = config(&options, 0);
    let sample = InitOptions {
        routing_config: Some(codec::routing_toml::SAMPLE.to_owned()),
        ..crate::operations::startup::lan_options()
    };
    init(&config, &env, sample).await.unwrap();
    let node = run(config, env.clone()).await.unwrap();
    let mut observed = ObservedReasons::default();
    let mut stubs = Stubs::at(&env, &node).await;
    let request = OpenRequest { request_id: stubs.id(), ..opening("ann") };
    observed.expect_refusal(R::ClusterForming, stubs.customers.open(request).await);

    let peer = node.addresses().peer.to_string();
    let channel = link::channel(Arc::clone(&env.network), peer).await.unwrap();
    let mut nodes = ForwardServiceClient::new(channel);
    let joining = JoinRequest {
        request_id: "join-1".to_owned(),
        public_key: vec![1; 32].into(),
        token: node.join_token("fra"),
        node: "fra-n1".to_owned(),
        site: "fra".to_owned(),
        api_address: "127.0.0.1:1".to_owned(),
        peer_address: "127.0.0.1:2".to_owned(),
        version: cluster::control_state::VERSION.to_owned(),
        machine_version: types::version::NEWEST_VERSION.0,
        ..JoinRequest::default()
    };
    let other = JoinRequest { cluster_id: "another".to_owned(), ..joining.clone() };
    observed.expect_refusal(R::WrongCluster, nodes.join(other).await);
    let forged = JoinRequest { token: "forged".to_owned(), ..joining.clone() };
    observed.expect_refusal(R::JoinTokenInvalid, nodes.join(forged).await);
    let named = JoinRequest { node: node.identity().node_name.clone(), ..joining.clone() };
    let metadata = observed.expect_refusal(R::NodeNameTaken, nodes.join(named).await);
    assert_eq!((&*metadata["name"], &*metadata["node"]), ("sha-n1", "1"));
    let slow = JoinRequest { profile: "global".to_owned(), ..joining.clone() };
    let metadata = observed.expect_refusal(R::ProfileMismatch, nodes.join(slow).await);
    assert_eq!((&*metadata["cluster"], &*metadata["node"]), ("lan", "global"));
    nodes.join(joining).await.unwrap();
    node.kill().await;
    observed
}
