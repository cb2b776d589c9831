//! Coordinates the verification of a running cell: each node verifies its own replica, and the
//! results are collected for comparison.
//!
//! A node that does not respond is reported as unreachable. The call never waits for a verification
//! to finish, so the caller polls. `cluster::verify` verifies each replica.

use std::time::Duration;

use cluster::forward::serve::NodeStatusSource;
use futures::future::join_all;
use ports::requests::errors;
use proto_api::v1::{
    Refusal, ReplicaVerification, VerifyCellRequest, VerifyCellResponse, replica_verification,
};
use proto_internal::raft::v1::VerifyReplicaRequest;
use types::ids::CellId;

use crate::status::StatusAggregator;

/// Timeout for one request to a node.
const NODE_CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts or polls the verification on every member of a cell. The first request, with an `index`
/// of 0, selects the log index at which the replicas are compared.
pub(crate) async fn verify(
    gatherer: &StatusAggregator,
    request: VerifyCellRequest,
) -> Result<VerifyCellResponse, Refusal> {
    let (id, members) = members(gatherer, &request.cell)?;
    let index = match request.index {
        0 => common_index(gatherer, &request.cell).await,
        index => index,
    };
    let replica_request = VerifyReplicaRequest { verification_id: request.verification_id, index };
    let calls = members
        .into_iter()
        .map(|(node, name)| verify_on_node(gatherer, node, name, id, replica_request.clone()));
    let replicas = join_all(calls).await;
    Ok(VerifyCellResponse { index, replicas })
}

fn members(
    gatherer: &StatusAggregator,
    name: &str,
) -> Result<(CellId, Vec<(u64, String)>), Refusal> {
    let control = gatherer.node_status.control.latest();
    let mut cells = control.cells.iter();
    let found = cells.find(|(_, cell)| cell.name == name);
    let (id, cell) = found.ok_or_else(|| {
        errors::field_invalid("cell", format!("this cluster has no cell named {name}"))
    })?;
    let members = cell.voters().map(|member| {
        let node = control.nodes.get(&member);
        let name = node.map_or_else(|| format!("node {}", member.0), |node| node.name.to_string());
        (member.0, name)
    });
    Ok((*id, members.collect()))
}

async fn common_index(gatherer: &StatusAggregator, cell: &str) -> u64 {
    let statuses = gatherer.node_statuses().await;
    let views = statuses.iter().flat_map(|status| &status.groups);
    let applied = views.filter(|view| view.group == cell).map(|view| view.applied);
    cluster::verify::live::comparison_index(applied).0
}

async fn verify_on_node(
    gatherer: &StatusAggregator,
    node: u64,
    name: String,
    cell: CellId,
    replica_request: VerifyReplicaRequest,
) -> ReplicaVerification {
    let answer = if node == gatherer.node_status.node {
        gatherer.node_status.verify_replica(cell.0, replica_request)
    } else {
        let forwarder = &gatherer.node_status.forwarder;
        forwarder.call_node(node, cell.0, replica_request, NODE_CALL_TIMEOUT).await
    };
    let unreachable = || ReplicaVerification {
        state: replica_verification::State::Unreachable.into(),
        ..ReplicaVerification::default()
    };
    ReplicaVerification { node: name, ..answer.unwrap_or_else(unreachable) }
}
