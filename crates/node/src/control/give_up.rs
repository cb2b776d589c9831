//! Handles an operator's request to abandon a cell that has permanently lost its quorum.
//!
//! The request is refused while a majority of the cell's voters is reachable, because they may
//! still be serving it. The request is idempotent. The `topology` crate reassigns the cell's
//! customers and agents, and the `cells` module removes its replicas.

use domain::control::command::GiveUpCell;
use domain::control::state::Cell;
use domain::control::{ControlCommand, ControlParts};
use domain::ids::{CellId, RequestId, StaffId};
use pb::api::v1::{ErrorReason, GiveUpCellRequest, GiveUpCellResponse, Refusal};

use super::convert;
use super::owner::{ControlOwner, staff};
use crate::refuse::{field_invalid, refusal};

impl ControlOwner {
    pub(super) async fn give_up_cell(
        &self,
        request: &GiveUpCellRequest,
    ) -> Result<GiveUpCellResponse, Refusal> {
        self.barrier().await?;
        let parts = self.proposer.state().latest();
        let id = named(&parts, &request.cell)?;
        if let Some(cell) = parts.cells.get(&id) {
            self.check_lost(&parts, cell).await?;
        }
        self.order(ControlCommand::GiveUpCell(GiveUpCell {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(staff(&request.staff)).map_err(convert::bad("staff"))?,
            cell: id,
        }))
        .await?;
        Ok(GiveUpCellResponse {})
    }

    async fn check_lost(&self, parts: &ControlParts, cell: &Cell) -> Result<(), Refusal> {
        let answering = self.cells.answering(cell).await;
        let (there, all) = (answering.len(), cell.voters().count());
        if there * 2 <= all {
            return Ok(());
        }
        let names = answering.iter().filter_map(|id| parts.nodes.get(id));
        let names: Vec<&str> = names.map(|node| node.name.as_str()).collect();
        let message = format!(
            "cannot abandon cell {}: {there} of its {all} voters are reachable ({}), which is a quorum",
            cell.name,
            names.join(", ")
        );
        Err(refusal(ErrorReason::WrongState, message, 0))
    }
}

/// Looks up a cell by name. Includes abandoned cells, because a retry may arrive after the cell was
/// abandoned.
fn named(parts: &ControlParts, name: &str) -> Result<CellId, Refusal> {
    let mut all = parts.cells.keys().chain(parts.given_up.keys());
    let found = all.find(|id| parts.cell_name(**id) == name);
    found.copied().ok_or_else(|| {
        let names: Vec<&str> = parts.cells.values().map(|cell| &*cell.name).collect();
        field_invalid("cell", format!("{name} does not exist; known cells: {}", names.join(", ")))
    })
}
