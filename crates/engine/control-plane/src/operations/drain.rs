//! Handles operator requests to drain and resume nodes and sites.
//!
//! A request returns once the control group has committed it, and the affected nodes act on it
//! asynchronously. The `topology` crate validates the request. The `drain` and `leader_balancer`
//! modules carry it out.

use ports::requests::errors::field_invalid;
use proto_api::v1::{
    self as api, DrainRequest, DrainResponse, Refusal, ResumeRequest, ResumeResponse,
};
use topology::command::{Drain, DrainTarget, Resume};
use topology::{ControlCommand, ControlOutcome, ControlState};
use types::ids::{RequestId, SiteId, StaffId};

use super::remove::find_node;
use crate::convert;
use crate::handler::{ControlHandler, author_or_default};

impl ControlHandler {
    pub(crate) async fn drain(&self, request: &DrainRequest) -> Result<DrainResponse, Refusal> {
        let target = self.resolve_drain_target(request.target.as_ref()).await?;
        self.submit(ControlCommand::Drain(Drain {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(author_or_default(&request.requested_by))
                .map_err(convert::invalid_field("requested_by"))?,
            target,
            reason: request.reason.clone(),
            spread_ms: request.spread_ms,
        }))
        .await?;
        Ok(DrainResponse {})
    }

    pub(crate) async fn resume(&self, request: &ResumeRequest) -> Result<ResumeResponse, Refusal> {
        let target = self.resolve_drain_target(request.target.as_ref()).await?;
        self.submit(ControlCommand::Resume(Resume {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(author_or_default(&request.requested_by))
                .map_err(convert::invalid_field("requested_by"))?,
            target,
        }))
        .await?;
        Ok(ResumeResponse {})
    }

    /// Resolves the node or site named in a request against the latest control state.
    async fn resolve_drain_target(
        &self,
        requested: Option<&api::DrainTarget>,
    ) -> Result<DrainTarget, Refusal> {
        let state = self.proposer.state_for_command().await?;
        match requested.and_then(|requested| requested.target.as_ref()) {
            Some(api::drain_target::Target::Node(name)) => {
                find_node(&state, name).map(DrainTarget::Node)
            }
            Some(api::drain_target::Target::Site(name)) => {
                let site = site(&state, name)?;
                if state.member_sites().any(|(id, _)| *id == site) {
                    Ok(DrainTarget::Site(site))
                } else {
                    Err(field_invalid("site", format!("{name} has no nodes")))
                }
            }
            None => Err(field_invalid("target", "must name a node or a site")),
        }
    }

    pub(crate) async fn submit(&self, command: ControlCommand) -> Result<ControlOutcome, Refusal> {
        let done = self.proposer.propose(command).await;
        done.map_err(|error| convert::operator_error(&error, &self.proposer.state().latest()))
    }
}

/// Looks up a site by name.
pub(crate) fn site(state: &ControlState, name: &str) -> Result<SiteId, Refusal> {
    let known = state.sites.keys().find(|site| site.as_str() == name);
    known.cloned().ok_or_else(|| {
        let sites: Vec<&str> = state.sites.keys().map(SiteId::as_str).collect();
        field_invalid("site", format!("{name} does not exist; known sites: {}", sites.join(", ")))
    })
}
