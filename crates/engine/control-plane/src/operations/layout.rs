//! Handles operator requests to view, stage and apply the layout, which sets the sites at which
//! each cell has voters.
//!
//! The desired placement in a response comes from the same function that the nodes use to move
//! voters. The `topology` crate validates layouts, and `cluster::cells` changes Raft membership.

use std::collections::BTreeSet;

use ports::requests::errors::{self, field_invalid};
use proto_api::v1::stage_layout_request::Change;
use proto_api::v1::{
    ApplyLayoutRequest, ApplyLayoutResponse, CellLayout, CellVoterSites, GetLayoutResponse,
    LayoutVersion, Refusal, StageLayoutRequest, StageLayoutResponse,
};
use topology::command::{ApplyLayout, LayoutChange, StageLayout};
use topology::placement::desired_placement;
use topology::placement::layout::{Layout, with_staged};
use topology::{ControlCommand, ControlOutcome, ControlState};
use types::ids::{CellId, RequestId, SiteId, StaffId};

use crate::convert;
use crate::handler::{ControlHandler, author_or_default};

impl ControlHandler {
    pub(crate) async fn layout(&self) -> Result<GetLayoutResponse, Refusal> {
        self.proposer.read_barrier().await?;
        let state = self.proposer.state().latest();
        let after = with_staged(&state);
        let layouts = &state.layouts;
        let cells = state.cells.iter().map(|(id, cell)| CellLayout {
            cell: cell.name.clone(),
            home: cell.home.to_string(),
            sites: site_names(cell.voters.sites()),
            target_sites: site_names(desired_placement(&state, *id).sites()),
            staged_sites: after
                .as_ref()
                .map_or_else(Vec::new, |after| site_names(desired_placement(after, *id).sites())),
        });
        let history = layouts.applied.iter().rev();
        Ok(GetLayoutResponse {
            version: layouts.version(),
            staged_version: layouts.staged.as_ref().map_or(0, |staged| staged.version),
            cells: cells.collect(),
            history: history.map(|layout| version(&state, layout)).collect(),
            wall_ms: self.proposer.wall_ms(),
        })
    }

    pub(crate) async fn stage_layout(
        &self,
        request: &StageLayoutRequest,
    ) -> Result<StageLayoutResponse, Refusal> {
        let state = self.proposer.state_for_command().await?;
        let change = match &request.change {
            Some(Change::Assign(votes)) => LayoutChange::Assign {
                cell: cell(&state, &votes.cell)?,
                sites: sites(&votes.sites)?,
            },
            Some(Change::Restore(version)) => LayoutChange::Restore { version: *version },
            Some(Change::Discard(_)) => LayoutChange::Discard,
            None => return Err(field_invalid("change", "is required")),
        };
        let stage = ControlCommand::StageLayout(StageLayout {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(author_or_default(&request.requested_by))
                .map_err(convert::invalid_field("requested_by"))?,
            change,
        });
        match self.submit(stage).await? {
            ControlOutcome::Layout { version } => Ok(StageLayoutResponse { version }),
            _ => Err(errors::internal("unexpected reply to a layout command")),
        }
    }

    pub(crate) async fn apply_layout(
        &self,
        request: &ApplyLayoutRequest,
    ) -> Result<ApplyLayoutResponse, Refusal> {
        self.submit(ControlCommand::ApplyLayout(ApplyLayout {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(author_or_default(&request.requested_by))
                .map_err(convert::invalid_field("requested_by"))?,
            version: request.version,
        }))
        .await?;
        Ok(ApplyLayoutResponse {})
    }
}

fn site_names<'a>(sites: impl Iterator<Item = &'a SiteId>) -> Vec<String> {
    sites.map(ToString::to_string).collect()
}

fn version(state: &ControlState, layout: &Layout) -> LayoutVersion {
    let votes = layout.voter_sites.iter().filter_map(|(id, sites)| {
        Some(CellVoterSites {
            cell: state.cells.get(id)?.name.clone(),
            sites: site_names(sites.iter()),
        })
    });
    LayoutVersion {
        version: layout.version,
        applied_by: layout.by.to_string(),
        applied_wall_ms: layout.wall_ms,
        voter_sites: votes.collect(),
    }
}

fn cell(state: &ControlState, name: &str) -> Result<CellId, Refusal> {
    let mut cells = state.cells.iter();
    let found = cells.find(|(_, cell)| cell.name == name);
    found.map(|(id, _)| *id).ok_or_else(|| {
        let names: Vec<&str> = state.cells.values().map(|cell| &*cell.name).collect();
        field_invalid("cell", format!("{name} does not exist; known cells: {}", names.join(", ")))
    })
}

fn sites(names: &[String]) -> Result<BTreeSet<SiteId>, Refusal> {
    let sites = names.iter().map(|name| SiteId::new(name));
    sites.collect::<Result<_, _>>().map_err(convert::invalid_field("sites"))
}
