//! Handles requests that edges and other nodes send to the control group's leader.
//!
//! Only the leader makes changes. A routing configuration is applied only if the current version is
//! the one that the caller expects, and the response lists the cells that have adopted it. The
//! rules are in the `topology` crate, and the `actors` crate implements adoption.

use std::sync::Arc;
use std::time::Duration;

use domain::control::ControlCommand;
use domain::control::command::ApplyPlan;
use domain::control::reply::ControlDone;
use domain::ids::{PlanVersion, RequestId, StaffId};
use pb::api::v1::{
    ApplyFloorPlanRequest, ApplyFloorPlanResponse, ErrorReason, GetFloorPlanRequest,
    GetFloorPlanResponse, Refusal,
};
use pb::raft::v1::{
    AnnounceRequest, AnnounceResponse, ForwardCall, ForwardUp, JoinRequest, JoinResponse,
    forward_answer, forward_call,
};
use ports::{CallAnswer, Door, Opened, ReadError};
use tokio::time::Instant;

use super::{Proposer, codec, convert};
use crate::cells::Cells;
use crate::error::NodeError;
use crate::refuse::{self, refusal};

/// Maximum time that `apply_routing_config` waits for the cells to adopt a new configuration.
const ADOPTION_WAIT: Duration = Duration::from_secs(10);
/// Time reserved for the response to reach the caller before the caller's deadline.
const ADOPTION_MARGIN: Duration = Duration::from_millis(500);
/// The author recorded for a change when the request does not name one.
const NOBODY: &str = "operator";

/// Handles control group requests on this node.
pub(crate) struct ControlOwner {
    pub(crate) proposer: Proposer,
    pub(crate) cells: Cells,
}

/// Checks that `text` is a valid routing configuration.
pub(crate) fn check_floor(text: &str) -> Result<(), NodeError> {
    match codec::parse_floor(text) {
        Ok(_) => Ok(()),
        Err(faults) => {
            let line = |fault: &pb::api::v1::PlanFault| {
                format!("{}:{}: {}", fault.line, fault.column, fault.message)
            };
            Err(NodeError::FloorPlan(faults.iter().map(line).collect()))
        }
    }
}

#[async_trait::async_trait]
impl Door for ControlOwner {
    async fn call(&self, call: ForwardCall) -> CallAnswer {
        use forward_answer::Response;
        use forward_call::Request;
        let deadline = Instant::now() + Duration::from_millis(call.deadline_ms);
        match call.request {
            Some(Request::GetFloorPlan(request)) => {
                self.plan(&request).await.map(Response::GetFloorPlan)
            }
            Some(Request::ApplyFloorPlan(request)) => self
                .apply_plan(request, deadline)
                .await
                .map(Response::ApplyFloorPlan),
            Some(Request::ListFloorPlans(_)) => self.versions().await.map(Response::ListFloorPlans),
            Some(Request::RevertFloorPlan(request)) => self
                .revert(request, deadline)
                .await
                .map(Response::RevertFloorPlan),
            Some(Request::RemoveNode(request)) => {
                self.remove_node(&request).await.map(Response::RemoveNode)
            }
            Some(Request::ReplaceSite(request)) => {
                self.replace_site(&request).await.map(Response::ReplaceSite)
            }
            Some(Request::GiveUpCell(request)) => {
                self.give_up_cell(&request).await.map(Response::GiveUpCell)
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
            _ => Err(refuse::internal(
                "a cell request was sent to the control group",
            )),
        }
    }

    async fn open(&self, _first: ForwardUp) -> Result<Opened, Refusal> {
        Err(refuse::internal("the control group does not support streams"))
    }
}

impl ControlOwner {
    pub(super) async fn barrier(&self) -> Result<(), Refusal> {
        match self.proposer.group().linearize().await {
            Ok(_) => Ok(()),
            Err(ReadError::NotLeader { leader }) => Err(refuse::not_leader(leader)),
            Err(ReadError::QuorumLost) => Err(refusal(
                ErrorReason::QuorumLost,
                "the control group cannot reach a quorum",
                1_000,
            )),
            Err(ReadError::Stopped { .. }) => Err(refuse::not_leader(None)),
        }
    }

    async fn plan(&self, request: &GetFloorPlanRequest) -> Result<GetFloorPlanResponse, Refusal> {
        self.barrier().await?;
        let parts = self.proposer.state().latest();
        let found = match request.version {
            0 => parts.plans.last(),
            version => parts
                .plans
                .iter()
                .find(|stored| stored.version.0 == version),
        };
        match found {
            Some(stored) => {
                let toml = codec::print_floor(&stored.plan);
                Ok(GetFloorPlanResponse {
                    version: stored.version.0,
                    toml,
                })
            }
            None if request.version == 0 => Ok(GetFloorPlanResponse::default()),
            None => Err(refuse::field_invalid("version", "is not in the retained version history")),
        }
    }

    async fn join(&self, request: &JoinRequest) -> Result<JoinResponse, Refusal> {
        self.barrier().await?;
        let cluster = self.proposer.state().latest().cluster.clone();
        let cluster = cluster.ok_or_else(|| refuse::forming("the cluster"))?;
        let command = ControlCommand::Join(convert::join(request, &cluster)?);
        let done = self
            .proposer
            .propose(command)
            .await
            .map_err(|error| convert::control_error(&error))?;
        let ControlDone::Joined { node } = done else {
            return Err(refuse::internal("unexpected reply to a join command"));
        };
        let parts = self.proposer.state().latest();
        Ok(JoinResponse {
            cluster_id: cluster.id.to_string(),
            cluster: cluster.name,
            node_id: node.0,
            profile: cluster.profile.to_string(),
            nodes: parts
                .living_nodes()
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
        let profile = profile.ok_or_else(|| refuse::forming("the cluster"))?;
        let command = ControlCommand::NodeAddress(convert::announce(request, profile));
        let done = self.proposer.propose(command).await;
        done.map(|_| AnnounceResponse {})
            .map_err(|error| convert::control_error(&error))
    }

    pub(super) async fn apply_plan(
        &self,
        request: ApplyFloorPlanRequest,
        deadline: Instant,
    ) -> Result<ApplyFloorPlanResponse, Refusal> {
        self.barrier().await?;
        let parts = self.proposer.state().latest();
        let current = parts.plans.last().cloned();
        let version = current.as_ref().map_or(0, |stored| stored.version.0);
        let plan = match codec::parse_placed(&request.toml, &parts) {
            Ok(plan) => plan,
            Err(faults) => {
                return Ok(ApplyFloorPlanResponse {
                    version,
                    faults,
                    ..ApplyFloorPlanResponse::default()
                });
            }
        };
        let changes =
            api::plan_changes::between(current.as_ref().map(|stored| &*stored.plan), &plan);
        if request.dry_run {
            return Ok(ApplyFloorPlanResponse {
                version,
                changes,
                ..ApplyFloorPlanResponse::default()
            });
        }
        let by = staff(&request.staff);
        let command = ControlCommand::ApplyPlan(ApplyPlan {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(by).map_err(convert::bad("staff"))?,
            expected: PlanVersion(request.expected_version),
            plan: Arc::new(plan),
        });
        let done = self
            .proposer
            .propose(command)
            .await
            .map_err(|error| convert::control_error(&error))?;
        let ControlDone::PlanApplied { version, .. } = done else {
            return Err(refuse::internal("unexpected reply to a routing configuration command"));
        };
        let latest = deadline.checked_sub(ADOPTION_MARGIN).unwrap_or(deadline);
        let until = latest.min(Instant::now() + ADOPTION_WAIT);
        let (adopted, behind) = self.cells.adopted(version, until).await;
        Ok(ApplyFloorPlanResponse {
            version: version.0,
            faults: Vec::new(),
            changes,
            adopted,
            behind,
        })
    }
}

/// Returns the author to record for a request: the given staff ID, or the default if it is empty.
pub(super) fn staff(said: &str) -> &str {
    match said {
        "" => NOBODY,
        said => said,
    }
}
