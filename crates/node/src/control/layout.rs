//! Handles operator requests to view, stage and apply the layout, which sets the sites at which
//! each cell has voters.
//!
//! The desired placement in a response comes from the same function that the nodes use to move
//! voters. The `topology` crate validates layouts, and the `members` module changes Raft
//! membership.

use std::collections::BTreeSet;

use domain::control::command::{ApplyLayout, LayoutChange, StageLayout};
use domain::control::layout::{Layout, with_staged};
use domain::control::placement::wanted_members;
use domain::control::{ControlCommand, ControlDone, ControlParts};
use domain::ids::{CellId, RequestId, SiteId, StaffId};
use pb::api::v1::stage_layout_request::Change;
use pb::api::v1::{
    ApplyLayoutRequest, ApplyLayoutResponse, CellLayout, CellVotes, GetLayoutResponse,
    LayoutVersion, Refusal, StageLayoutRequest, StageLayoutResponse,
};

use super::convert;
use super::owner::{ControlOwner, staff};
use crate::refuse::{self, field_invalid};

impl ControlOwner {
    pub(super) async fn layout(&self) -> Result<GetLayoutResponse, Refusal> {
        self.barrier().await?;
        let parts = self.proposer.state().latest();
        let after = with_staged(&parts);
        let layouts = &parts.layouts;
        let cells = parts.cells.iter().map(|(id, cell)| CellLayout {
            cell: cell.name.clone(),
            home: cell.home.to_string(),
            sites: words(cell.members.keys()),
            wanted: words(wanted_members(&parts, *id).keys()),
            after: after
                .as_ref()
                .map_or_else(Vec::new, |after| words(wanted_members(after, *id).keys())),
        });
        let history = layouts.applied.iter().rev();
        Ok(GetLayoutResponse {
            version: layouts.version(),
            staged_version: layouts.staged.as_ref().map_or(0, |staged| staged.version),
            cells: cells.collect(),
            history: history.map(|layout| version(&parts, layout)).collect(),
            wall_ms: self.proposer.wall_ms(),
        })
    }

    pub(super) async fn stage_layout(
        &self,
        request: &StageLayoutRequest,
    ) -> Result<StageLayoutResponse, Refusal> {
        self.barrier().await?;
        let parts = self.proposer.state().latest();
        let change = match &request.change {
            Some(Change::Assign(votes)) => LayoutChange::Assign {
                cell: cell(&parts, &votes.cell)?,
                sites: sites(&votes.sites)?,
            },
            Some(Change::Restore(version)) => LayoutChange::Restore { version: *version },
            Some(Change::Discard(_)) => LayoutChange::Discard,
            None => return Err(field_invalid("change", "is required")),
        };
        let stage = ControlCommand::StageLayout(StageLayout {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(staff(&request.staff)).map_err(convert::bad("staff"))?,
            change,
        });
        match self.order(stage).await? {
            ControlDone::Layout { version } => Ok(StageLayoutResponse { version }),
            _ => Err(refuse::internal(
                "unexpected reply to a layout command",
            )),
        }
    }

    pub(super) async fn apply_layout(
        &self,
        request: &ApplyLayoutRequest,
    ) -> Result<ApplyLayoutResponse, Refusal> {
        self.order(ControlCommand::ApplyLayout(ApplyLayout {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(staff(&request.staff)).map_err(convert::bad("staff"))?,
            version: request.version,
        }))
        .await?;
        Ok(ApplyLayoutResponse {})
    }
}

fn words<'a>(sites: impl Iterator<Item = &'a SiteId>) -> Vec<String> {
    sites.map(ToString::to_string).collect()
}

fn version(parts: &ControlParts, layout: &Layout) -> LayoutVersion {
    let votes = layout.votes.iter().filter_map(|(id, sites)| {
        Some(CellVotes {
            cell: parts.cells.get(id)?.name.clone(),
            sites: words(sites.iter()),
        })
    });
    LayoutVersion {
        version: layout.version,
        staff: layout.by.to_string(),
        applied_wall_ms: layout.wall_ms,
        votes: votes.collect(),
    }
}

fn cell(parts: &ControlParts, name: &str) -> Result<CellId, Refusal> {
    let mut cells = parts.cells.iter();
    let found = cells.find(|(_, cell)| cell.name == name);
    found.map(|(id, _)| *id).ok_or_else(|| {
        let names: Vec<&str> = parts.cells.values().map(|cell| &*cell.name).collect();
        field_invalid("cell", format!("{name} does not exist; known cells: {}", names.join(", ")))
    })
}

fn sites(names: &[String]) -> Result<BTreeSet<SiteId>, Refusal> {
    let sites = names.iter().map(|name| SiteId::new(name));
    sites
        .collect::<Result<_, _>>()
        .map_err(convert::bad("sites"))
}
