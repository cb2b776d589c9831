//! Supervisor and operator refusals: queue pause state, unknown or unreachable nodes, and stale
//! configuration versions.

use proto_api::v1::{
    ApplyLayoutRequest, ApplyRoutingConfigRequest, ErrorReason as R, GetLogLevelRequest,
    GetRoutingConfigRequest, OpenRequest, PauseQueueRequest, RemoveNodeRequest, ResumeQueueRequest,
    StartDrillRequest,
};
use server::dev::DevCluster;

use super::{ObservedReasons, formed};
use crate::stubs::{Stubs, opening};

pub(super) async fn trigger_reasons() -> ObservedReasons {
    let (env, dev) = formed(63).await;
    let (mut node, mut observed) =
        (Stubs::at(&env, &dev.nodes()[0]).await, ObservedReasons::default());
    queues(&mut node, &mut observed).await;
    version_refusals(&mut node, &mut observed).await;
    nodes(&mut node, &mut observed, &dev).await;
    dev.shutdown().await;
    observed
}

async fn queues(node: &mut Stubs, observed: &mut ObservedReasons) {
    let pause = |request_id: String, supervisor: &str| PauseQueueRequest {
        queue: "desk".to_owned(),
        request_id,
        supervisor: supervisor.to_owned(),
        reason: "maintenance".to_owned(),
    };
    let resume = |request_id: String| ResumeQueueRequest {
        queue: "desk".to_owned(),
        request_id,
        supervisor: "mia".to_owned(),
        reason: "on again".to_owned(),
    };
    let request = resume(node.id());
    let metadata =
        observed.expect_refusal(R::QueueNotPaused, node.supervisor.resume_queue(request).await);
    assert_eq!(metadata["byRoutingConfig"], "false");
    let request = pause(node.id(), "mia");
    node.supervisor.pause_queue(request).await.unwrap();
    let request = pause(node.id(), "lin");
    let metadata =
        observed.expect_refusal(R::QueuePaused, node.supervisor.pause_queue(request).await);
    assert_eq!((&*metadata["by"], &*metadata["why"]), ("system:recovery", "maintenance"));
    let request = OpenRequest { request_id: node.id(), ..opening("ann") };
    observed.expect_refusal(R::QueuePaused, node.customers.open(request).await);
    let request = resume(node.id());
    node.supervisor.resume_queue(request).await.unwrap();
    node.open_conversation("ann").await;
    let request =
        OpenRequest { request_id: node.id(), queue: "relic".to_owned(), ..opening("bea") };
    let metadata = observed.expect_refusal(R::QueueClosed, node.customers.open(request).await);
    assert_eq!((&*metadata["opensWallMs"], &*metadata["customerText"]), ("0", "We open again: -"));
}

async fn version_refusals(node: &mut Stubs, observed: &mut ObservedReasons) {
    let request = GetRoutingConfigRequest::default();
    let active = node.cluster.get_routing_config(request).await.unwrap().into_inner();
    let apply = ApplyRoutingConfigRequest {
        request_id: node.id(),
        toml: active.toml,
        expected_version: active.version + 7,
        ..ApplyRoutingConfigRequest::default()
    };
    let metadata = observed.expect_refusal(
        R::RoutingConfigVersionStale,
        node.cluster.apply_routing_config(apply).await,
    );
    assert_eq!(metadata["version"], active.version.to_string());
    let apply =
        ApplyLayoutRequest { request_id: node.id(), version: 3, requested_by: "op".to_owned() };
    let applied = node.cluster.apply_layout(apply).await;
    assert_eq!(observed.expect_refusal(R::LayoutVersionStale, applied)["version"], "0");
}

async fn nodes(node: &mut Stubs, observed: &mut ObservedReasons, dev: &DevCluster) {
    let of = |node: &str| GetLogLevelRequest { node: node.to_owned() };
    let answer = node.cluster.get_log_level(of("nowhere")).await;
    let metadata = observed.expect_refusal(R::NodeNotFound, answer);
    assert_eq!(metadata["node"], "nowhere");
    let remove = RemoveNodeRequest {
        request_id: node.id(),
        node: "sha-n1".to_owned(),
        ..RemoveNodeRequest::default()
    };
    let metadata = observed.expect_refusal(R::NoSuccessor, node.cluster.remove_node(remove).await);
    assert_eq!(metadata["group"], "control");
    let gone = &dev.nodes()[2];
    gone.kill().await;
    let name = &gone.identity().node_name;
    let answer = node.cluster.get_log_level(of(name)).await;
    let metadata = observed.expect_refusal(R::NodeUnreachable, answer);
    assert_eq!(metadata["node"], *name);
    let withdraw = StartDrillRequest {
        site: "fra".to_owned(),
        duration_ms: 10_000,
        ..StartDrillRequest::default()
    };
    let answer = node.cluster.start_drill(withdraw).await;
    let metadata = observed.expect_refusal(R::ClusterDegraded, answer);
    assert!(metadata["problem"].contains("is unreachable"), "{metadata:?}");
}
