//! Tests that the cluster keeps the text of each routing configuration version.

use std::path::PathBuf;
use std::time::Duration;

use codec::routing_toml::SAMPLE;
use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use platform::memory;
use proto_api::v1::{
    ApplyRoutingConfigRequest, GetRoutingConfigRequest, ListRoutingConfigsRequest,
    RevertRoutingConfigRequest,
};
use server::dev::{DevOptions, dev};
use tokio::time::timeout;

use crate::credentials::admin_channel;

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
