//! Handles operator requests to drain and resume nodes and sites.
//!
//! A request returns once the control group has committed it, and the affected nodes act on it
//! asynchronously. The `topology` crate validates the request. The `drain` and `leader_balancer`
//! modules carry it out.

use domain::control::command::{Drain, Place, Resume};
use domain::control::{ControlCommand, ControlDone, ControlParts};
use domain::ids::{RequestId, SiteId, StaffId};
use pb::api::v1::{
    self as api, DrainRequest, DrainResponse, Refusal, ResumeRequest, ResumeResponse,
};

use super::convert;
use super::owner::{ControlOwner, staff};
use super::remove::named;
use crate::refuse::field_invalid;

impl ControlOwner {
    pub(super) async fn drain(&self, request: &DrainRequest) -> Result<DrainResponse, Refusal> {
        let place = self.place(request.place.as_ref()).await?;
        self.order(ControlCommand::Drain(Drain {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(staff(&request.staff)).map_err(convert::bad("staff"))?,
            place,
            reason: request.reason.clone(),
            spread_ms: request.spread_ms,
        }))
        .await?;
        Ok(DrainResponse {})
    }

    pub(super) async fn resume(&self, request: &ResumeRequest) -> Result<ResumeResponse, Refusal> {
        let place = self.place(request.place.as_ref()).await?;
        self.order(ControlCommand::Resume(Resume {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(staff(&request.staff)).map_err(convert::bad("staff"))?,
            place,
        }))
        .await?;
        Ok(ResumeResponse {})
    }

    /// Resolves the node or site named in a request against the latest control state.
    async fn place(&self, asked: Option<&api::Place>) -> Result<Place, Refusal> {
        self.barrier().await?;
        let parts = self.proposer.state().latest();
        match asked.and_then(|asked| asked.place.as_ref()) {
            Some(api::place::Place::Node(name)) => named(&parts, name).map(Place::Node),
            Some(api::place::Place::Site(name)) => site(&parts, name).map(Place::Site),
            None => Err(field_invalid("place", "must name a node or a site")),
        }
    }

    pub(super) async fn order(&self, command: ControlCommand) -> Result<ControlDone, Refusal> {
        let done = self.proposer.propose(command).await;
        done.map_err(|error| convert::control_error(&error))
    }
}

/// Looks up a site by name.
pub(super) fn site(parts: &ControlParts, name: &str) -> Result<SiteId, Refusal> {
    let known = parts.sites.keys().find(|site| site.as_str() == name);
    known.cloned().ok_or_else(|| {
        let sites: Vec<&str> = parts.sites.keys().map(SiteId::as_str).collect();
        field_invalid("site", format!("{name} does not exist; known sites: {}", sites.join(", ")))
    })
}
