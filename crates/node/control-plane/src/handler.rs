//! Handles requests that edges and other nodes send to the control group's leader.
//!
//! Only the leader makes changes. A routing configuration is applied only if the current version is
//! the one that the caller expects, and the response lists the cells that have adopted it. The
//! rules are in the `topology` crate, and the `actors` crate implements adoption.

use std::sync::Arc;
use std::time::Duration;

use cells::CellManager;
use ports::{CallResult, LeaderClient, OpenedStream, ReadError};
use proto_api::v1::{
    ApplyRoutingConfigRequest, ApplyRoutingConfigResponse, ErrorReason, GetRoutingConfigRequest,
    GetRoutingConfigResponse, Refusal,
};
use proto_internal::raft::v1::{
    AnnounceRequest, AnnounceResponse, ForwardCall, ForwardStreamRequest, JoinRequest,
    JoinResponse, forward_call, forward_reply,
};
use requests::errors::{self, RefusalExt as _, refusal};
use tokio::time::Instant;
use topology::ControlCommand;
use topology::command::ApplyRoutingConfig;
use topology::reply::ControlOutcome;
use types::ids::{RequestId, RoutingConfigVersion, StaffId};

use super::{Proposer, convert, encoding};

/// Maximum time that `apply_routing_config` waits for the cells to adopt a new configuration.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Time reserved for the response to reach the caller before the caller's deadline.
const ADOPTION_MARGIN: Duration = Duration::from_millis(500);
/// The author recorded for a change when the request does not name one.
const DEFAULT_AUTHOR: &str = "operator";

/// Handles control group requests on this node.
pub struct ControlHandler {
    /// Submits commands to the control group.
    pub proposer: Proposer,
    /// The cell replicas on this node.
    pub cells: CellManager,
}

/// Checks that `text` is a valid routing configuration, or returns one line per problem.
pub fn validate_routing_config(text: &str) -> Result<(), Vec<String>> {
    match encoding::parse_routing_config(text) {
        Ok(_) => Ok(()),
        Err(faults) => {
            let line = |fault: &proto_api::v1::ValidationError| {
                format!("{}:{}: {}", fault.line, fault.column, fault.message)
            };
            Err(faults.iter().map(line).collect())
        }
    }
}

#[async_trait::async_trait]
impl LeaderClient for ControlHandler {
    async fn call(&self, call: ForwardCall) -> CallResult {
        use forward_call::Request;
        use forward_reply::Response;
        let deadline = Instant::now() + Duration::from_millis(call.deadline_ms);
        match call.request {
            Some(Request::GetRoutingConfig(request)) => self
                .get_routing_config(&request)
                .await
                .map(Response::GetRoutingConfig),
            Some(Request::ApplyRoutingConfig(request)) => self
                .apply_routing_config(request, deadline)
                .await
                .map(Response::ApplyRoutingConfig),
            Some(Request::ListRoutingConfigs(_)) => {
                self.versions().await.map(Response::ListRoutingConfigs)
            }
            Some(Request::RevertRoutingConfig(request)) => self
                .revert(request, deadline)
                .await
                .map(Response::RevertRoutingConfig),
            Some(Request::RemoveNode(request)) => {
                self.remove_node(&request).await.map(Response::RemoveNode)
            }
            Some(Request::ReplaceSite(request)) => {
                self.replace_site(&request).await.map(Response::ReplaceSite)
            }
            Some(Request::AbandonCell(request)) => {
                self.abandon_cell(&request).await.map(Response::AbandonCell)
            }
            Some(Request::Drain(request)) => self.drain(&request).await.map(Response::Drain),
            Some(Request::Resume(request)) => self.resume(&request).await.map(Response::Resume),
            Some(Request::GetLayout(_)) => self.layout().await.map(Response::GetLayout),
            Some(Request::StageLayout(request)) => {
                self.stage_layout(&request).await.map(Response::StageLayout)
            }
            Some(Request::ApplyLayout(request)) => {
                self.apply_layout(&request).await.map(Response::ApplyLayout)
            }
            Some(Request::Join(request)) => self.join(&request).await.map(Response::Join),
            Some(Request::Announce(request)) => {
                self.announce(request).await.map(Response::Announce)
            }
            _ => Err(errors::internal(
                "a cell request was sent to the control group",
            )),
        }
    }

    async fn open(&self, _first: ForwardStreamRequest) -> Result<OpenedStream, Refusal> {
        Err(errors::internal(
            "the control group does not support streams",
        ))
    }
}

impl ControlHandler {
    pub(super) async fn read_barrier(&self) -> Result<(), Refusal> {
        match self.proposer.group().linearize().await {
            Ok(_) => Ok(()),
            Err(ReadError::NotLeader { leader }) => Err(errors::not_leader(leader)),
            Err(ReadError::QuorumLost) => Err(refusal(
                ErrorReason::QuorumLost,
                "the control group cannot reach a quorum",
            )
            .retry(1_000)),
            Err(ReadError::Stopped { .. }) => Err(errors::not_leader(None)),
        }
    }

    async fn get_routing_config(
        &self,
        request: &GetRoutingConfigRequest,
    ) -> Result<GetRoutingConfigResponse, Refusal> {
        self.read_barrier().await?;
        let parts = self.proposer.state().latest();
        let found = match request.version {
            0 => parts.routing_configs.last(),
            version => parts
                .routing_configs
                .iter()
                .find(|stored| stored.version.0 == version),
        };
        match found {
            Some(stored) => {
                let toml = encoding::render_routing_config(&stored.plan);
                Ok(GetRoutingConfigResponse {
                    version: stored.version.0,
                    toml,
                })
            }
            None if request.version == 0 => Ok(GetRoutingConfigResponse::default()),
            None => Err(errors::field_invalid(
                "version",
                "is not in the retained version history",
            )),
        }
    }

    async fn join(&self, request: &JoinRequest) -> Result<JoinResponse, Refusal> {
        self.read_barrier().await?;
        let cluster = self.proposer.state().latest().cluster.clone();
        let cluster = cluster.ok_or_else(|| errors::forming("the cluster"))?;
        let command = ControlCommand::Join(convert::join(request, &cluster)?);
        let done = self
            .proposer
            .propose(command)
            .await
            .map_err(|error| convert::control_error(&error))?;
        let ControlOutcome::Joined { node } = done else {
            return Err(errors::internal("unexpected reply to a join command"));
        };
        let parts = self.proposer.state().latest();
        Ok(JoinResponse {
            cluster_id: cluster.id.to_string(),
            cluster: cluster.name,
            node_id: node.0,
            profile: cluster.profile.to_string(),
            nodes: parts
                .member_nodes()
                .map(|(id, node)| convert::node_view(id, node))
                .collect(),
        })
    }

    async fn announce(&self, request: AnnounceRequest) -> Result<AnnounceResponse, Refusal> {
        let profile = self
            .proposer
            .state()
            .latest()
            .cluster
            .as_ref()
            .map(|cluster| cluster.profile);
        let profile = profile.ok_or_else(|| errors::forming("the cluster"))?;
        let command = ControlCommand::NodeAddress(convert::announce(request, profile));
        let done = self.proposer.propose(command).await;
        done.map(|_| AnnounceResponse {})
            .map_err(|error| convert::control_error(&error))
    }

    pub(super) async fn apply_routing_config(
        &self,
        request: ApplyRoutingConfigRequest,
        deadline: Instant,
    ) -> Result<ApplyRoutingConfigResponse, Refusal> {
        self.read_barrier().await?;
        let parts = self.proposer.state().latest();
        let current = parts.routing_configs.last().cloned();
        let version = current.as_ref().map_or(0, |stored| stored.version.0);
        let plan = match encoding::parse_with_placement(&request.toml, &parts) {
            Ok(plan) => plan,
            Err(errors) => {
                return Ok(ApplyRoutingConfigResponse {
                    version,
                    errors,
                    ..ApplyRoutingConfigResponse::default()
                });
            }
        };
        let changes =
            requests::config_diff::summarize(current.as_ref().map(|stored| &*stored.plan), &plan);
        if request.dry_run {
            return Ok(ApplyRoutingConfigResponse {
                version,
                changes,
                ..ApplyRoutingConfigResponse::default()
            });
        }
        let by = author_or_default(&request.requested_by);
        let command = ControlCommand::ApplyPlan(ApplyRoutingConfig {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(by).map_err(convert::invalid_field("staff"))?,
            expected: RoutingConfigVersion(request.expected_version),
            plan: Arc::new(plan),
        });
        let done = self
            .proposer
            .propose(command)
            .await
            .map_err(|error| convert::control_error(&error))?;
        let ControlOutcome::RoutingConfigApplied { version, .. } = done else {
            return Err(errors::internal(
                "unexpected reply to a routing configuration command",
            ));
        };
        let latest = deadline.checked_sub(ADOPTION_MARGIN).unwrap_or(deadline);
        let until = latest.min(Instant::now() + ADOPTION_TIMEOUT);
        let (adopted_cells, pending_cells) = self.cells.wait_for_adoption(version, until).await;
        Ok(ApplyRoutingConfigResponse {
            version: version.0,
            errors: Vec::new(),
            changes,
            adopted_cells,
            pending_cells,
        })
    }
}

/// Returns the author to record for a request: the given staff ID, or the default if it is empty.
pub(super) fn author_or_default(staff_id: &str) -> &str {
    match staff_id {
        "" => DEFAULT_AUTHOR,
        staff_id => staff_id,
    }
}
