//! Starts a site failure drill, which isolates a site from a healthy cluster for a limited time.
//!
//! A drill is refused if the cluster has any problem, or if it targets the site of the node that
//! handles the request. If any node at the site fails to start the drill, it is ended on all of
//! them. `cluster::node_admin` blocks the network, and the CLI measures the impact.

use std::time::Duration;

use cluster::node_admin::drill::DrillRegistry;
use futures::future::join_all;
use ports::ClusterAdmin as _;
use ports::requests::errors::{RefusalExt as _, field_invalid, refusal};
use proto_api::v1::{
    ErrorReason, GetStatusResponse, Refusal, StartDrillRequest, StartDrillResponse,
};
use proto_internal::raft::v1::{ForwardCall, IsolateNodeRequest};
use types::ids::SiteId;

use crate::status::StatusAggregator;

/// Timeout for the request to one node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The allowed duration of a drill (a simulated site outage) in milliseconds: long enough for the
/// site to be declared down, but too short for its voters to be replaced by nodes at other sites.
const DURATION_RANGE_MS: std::ops::RangeInclusive<u64> = 10_000..=480_000;

impl StatusAggregator {
    pub(crate) async fn start_site_drill(
        &self,
        request: &StartDrillRequest,
    ) -> Result<StartDrillResponse, Refusal> {
        if !DURATION_RANGE_MS.contains(&request.duration_ms) {
            return Err(field_invalid("duration_ms", "must be between 10 s and 8 min"));
        }
        let status = self.status().await;
        let nodes = site_nodes(&status, &request.site)?;
        if let Some(problem) = status.cluster_problems().next() {
            let message = format!(
                "cannot start a drill while the cluster is unhealthy, because it could cause an outage: {problem}"
            );
            return Err(refusal(ErrorReason::ClusterDegraded, message).with("problem", problem));
        }
        let mut groups = status.groups.iter();
        if let Some(group) = groups.find(|group| group.tolerated_site_failures == 0) {
            let problem = format!("group {} cannot survive the loss of a site", group.group);
            let message =
                format!("cannot start a drill, because it would cause an outage: {problem}");
            return Err(refusal(ErrorReason::ClusterDegraded, message).with("problem", problem));
        }
        if let Some(problem) = self.node_status.drills.cooldown_reason(&request.site) {
            let message = format!("cannot start another drill yet: {problem}");
            return Err(refusal(ErrorReason::ClusterDegraded, message).with("problem", problem));
        }
        let withdraw = IsolateNodeRequest {
            duration_ms: request.duration_ms,
            requested_by: request.requested_by.clone(),
        };
        let requests = nodes.iter().map(|(id, name)| {
            let request = ForwardCall::new(&withdraw);
            async move {
                match self
                    .node_status
                    .forwarder
                    .node_admin_call(*id, request, REQUEST_TIMEOUT)
                    .await
                {
                    Some(Ok(_)) => Ok(name.clone()),
                    Some(Err(refused)) => Err(format!("node {name} refused: {}", refused.message)),
                    None => Err(format!("node {name} is unreachable")),
                }
            }
        });
        combine_responses(&self.node_status.drills, request, join_all(requests).await)
    }
}

/// Combines the nodes' responses. If any node failed to start the drill, ends it on the others,
/// because a partly isolated site is not a valid drill.
fn combine_responses(
    drills: &DrillRegistry,
    request: &StartDrillRequest,
    answers: Vec<Result<String, String>>,
) -> Result<StartDrillResponse, Refusal> {
    let nodes: Result<Vec<String>, String> = answers.into_iter().collect();
    let why = match nodes {
        Ok(nodes) => return Ok(StartDrillResponse { nodes }),
        Err(why) => why,
    };
    let site = &request.site;
    if let Ok(site) = SiteId::new(site) {
        drills.end(site, &request.requested_by);
    }
    let message = format!(
        "the drill was aborted: {why}; any isolated nodes at {site} will reconnect within seconds"
    );
    Err(refusal(ErrorReason::NodeUnreachable, message).with("site", site))
}

/// Returns the ID and name of each node at the site to isolate. Refuses the site of the node that
/// handles the request, because that node must stay connected throughout the drill.
fn site_nodes(status: &GetStatusResponse, site: &str) -> Result<Vec<(u64, String)>, Refusal> {
    let at_site = || status.nodes.iter().filter(|node| node.site == site);
    if at_site().next().is_none() {
        let mut sites: Vec<&str> = status.nodes.iter().map(|node| &*node.site).collect();
        sites.dedup();
        let problem = format!("{site} does not exist; known sites: {}", sites.join(", "));
        return Err(field_invalid("site", problem));
    }
    if at_site().any(|node| node.node == status.answered_by) {
        let problem = format!(
            "{site} is the site of the node handling this request; connect to a node at another site"
        );
        return Err(field_invalid("site", problem));
    }
    Ok(at_site().map(|node| (node.node_id, node.node.clone())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn drill_is_aborted_if_any_node_fails_to_start_it() {
        let drills = DrillRegistry::default();
        let request = StartDrillRequest {
            site: "fra".to_owned(),
            duration_ms: 60_000,
            requested_by: "mia".to_owned(),
        };
        let ran = Duration::from_secs(1);
        let both = ["fra-n1", "fra-n2"].map(|node| Ok(node.to_owned()));
        let all =
            combine_responses(&drills, &request, both.to_vec()).expect("all nodes start the drill");
        assert_eq!(all.nodes, ["fra-n1", "fra-n2"]);
        assert_eq!(drills.ended_by("fra", ran), None);

        let why = "node fra-n2 is unreachable".to_owned();
        let refused = combine_responses(&drills, &request, vec![Ok("fra-n1".to_owned()), Err(why)]);
        let message = refused.expect_err("one node fails to start the drill").message;
        assert!(message.contains("node fra-n2 is unreachable"), "{message}");
        assert!(message.ends_with("any isolated nodes at fra will reconnect within seconds"));
        assert_eq!(drills.ended_by("fra", ran).as_deref(), Some("mia"));
    }
}
