//! Tests that the cluster keeps the text of each routing configuration version, and that it can
//! use a very large one.

use std::path::PathBuf;
use std::time::Duration;

use client::AgentLogin;
use client::api::OpenRequest;
use codec::routing_toml::SAMPLE;
use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use platform::memory;
use proto_api::v1::{
    ApplyRoutingConfigRequest, GetRoutingConfigRequest, ListRoutingConfigsRequest,
    RevertRoutingConfigRequest,
};
use server::dev::{DevOptions, dev};
use testkit::large_routing;
use tokio::time::timeout;

use crate::credentials::admin_channel;
use crate::engine::conversations::{accept_by_any, client_of, formed_with};

#[tokio::test(start_paused = true)]
async fn comments_survive_apply_revert_and_restart() {
    let env = memory::env(1);
    let start = async || {
        let options = DevOptions { data: Some(PathBuf::from("/data")), ..DevOptions::default() };
        let cluster = dev(env.clone(), options).await.unwrap();
        timeout(Duration::from_secs(20), cluster.ready()).await.expect("the cluster becomes ready");
        let channel = admin_channel(&env, &cluster.nodes()[1]).await;
        (cluster, ClusterServiceClient::new(channel))
    };
    let (cluster, mut client) = start().await;
    let edited = format!("{SAMPLE}\r\n\t# Geprüft, without a final line break");
    let apply = ApplyRoutingConfigRequest {
        request_id: "apply".to_owned(),
        toml: edited.clone(),
        expected_version: 1,
        ..ApplyRoutingConfigRequest::default()
    };
    let applied = client.apply_routing_config(apply).await.unwrap().into_inner();
    assert_eq!(applied.version, 2, "{applied:?}");
    assert_eq!(applied.changes, ["comments or layout changed"]);
    let revert = RevertRoutingConfigRequest {
        request_id: "revert".to_owned(),
        to_version: 1,
        expected_version: 2,
        ..RevertRoutingConfigRequest::default()
    };
    let reverted = client.revert_routing_config(revert).await.unwrap();
    assert_eq!(reverted.into_inner().version, 3);
    for node in cluster.nodes() {
        node.kill().await;
    }
    drop((cluster, client));

    let (cluster, mut client) = start().await;
    for (version, text) in [(0, SAMPLE), (1, SAMPLE), (2, edited.as_str()), (3, SAMPLE)] {
        let found = client.get_routing_config(GetRoutingConfigRequest { version });
        assert_eq!(found.await.unwrap().into_inner().toml, text, "{version}");
    }
    let listed = client.list_routing_configs(ListRoutingConfigsRequest {});
    let versions = listed.await.unwrap().into_inner().versions;
    assert_eq!(versions[1].changes, applied.changes);
    for node in cluster.nodes() {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn last_of_20_000_agents_serves_the_last_of_200_queues() {
    let env = memory::env(1);
    // One cell activates the configuration three times instead of nine.
    let cluster = formed_with(&env, DevOptions { one_cell: true, ..DevOptions::default() }).await;
    let toml = large_routing::generate(200, 20_000);
    let mut admin = ClusterServiceClient::new(admin_channel(&env, &cluster.nodes()[1]).await);
    let apply = ApplyRoutingConfigRequest {
        request_id: "apply".to_owned(),
        toml: toml.clone(),
        expected_version: 1,
        ..ApplyRoutingConfigRequest::default()
    };
    let applied = admin.apply_routing_config(apply).await.unwrap().into_inner();
    assert_eq!(applied.errors.first(), None);
    assert_eq!(applied.version, 2);
    assert!(applied.pending_cells.is_empty());
    let stored = admin.get_routing_config(GetRoutingConfigRequest::default()).await.unwrap();
    assert!(stored.into_inner().toml == toml);

    let client = client_of(&env, &cluster.api_addresses()[1..2]);
    let session = client.agent().start_session(AgentLogin {
        agent: large_routing::agent_id(19_999),
        device_id: String::new(),
        session: 0,
        ready: true,
    });
    let open = OpenRequest {
        account: "wechat".to_owned(),
        queue: large_routing::queue_id(199),
        customer: "ann".to_owned(),
        text: "hello".to_owned(),
        ..OpenRequest::default()
    };
    let id = client.customer().open(open).await.unwrap().conversation_id;
    accept_by_any(vec![session], &env, &id).await;
    for node in cluster.nodes() {
        node.kill().await;
    }
}
