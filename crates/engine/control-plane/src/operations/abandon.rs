//! Handles an operator's request to abandon a cell that has permanently lost its quorum.
//!
//! The request is refused while a majority of the cell's voters is reachable, because they may
//! still be serving it. The request is idempotent. The `topology` crate reassigns the cell's
//! customers and agents, and `cluster::cells` removes its replicas.

use ports::requests::errors::{field_invalid, refusal};
use proto_api::v1::{AbandonCellRequest, AbandonCellResponse, ErrorReason, Refusal};
use topology::command::AbandonCell;
use topology::state::CellRecord;
use topology::{ControlCommand, ControlState};
use types::ids::{CellId, RequestId, StaffId};

use crate::convert;
use crate::handler::{ControlHandler, author_or_default};

impl ControlHandler {
    pub(crate) async fn abandon_cell(
        &self,
        request: &AbandonCellRequest,
    ) -> Result<AbandonCellResponse, Refusal> {
        let state = self.proposer.state_for_command().await?;
        let id = find_cell(&state, &request.cell)?;
        if let Some(cell) = state.cells.get(&id) {
            self.check_quorum_lost(&state, cell).await?;
        }
        self.submit(ControlCommand::GiveUpCell(AbandonCell {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(author_or_default(&request.requested_by))
                .map_err(convert::invalid_field("requested_by"))?,
            cell: id,
        }))
        .await?;
        Ok(AbandonCellResponse {})
    }

    async fn check_quorum_lost(
        &self,
        state: &ControlState,
        cell: &CellRecord,
    ) -> Result<(), Refusal> {
        let reachable = self.cells.reachable_voters(cell).await;
        let (there, all) = (reachable.len(), cell.voters().count());
        if there * 2 <= all {
            return Ok(());
        }
        let names = reachable.iter().filter_map(|id| state.nodes.get(id));
        let names: Vec<&str> = names.map(|node| node.name.as_str()).collect();
        let message = format!(
            "cannot abandon cell {}: {there} of its {all} voters are reachable ({}), which is a quorum",
            cell.name,
            names.join(", ")
        );
        Err(refusal(ErrorReason::WrongState, message))
    }
}

/// Looks up a cell by name. Includes abandoned cells, because a retry may arrive after the cell was
/// abandoned.
fn find_cell(state: &ControlState, name: &str) -> Result<CellId, Refusal> {
    let mut all = state.cells.keys().chain(state.abandoned_cells.keys());
    let found = all.find(|id| state.cell_name(**id) == name);
    found.copied().ok_or_else(|| {
        let names: Vec<&str> = state.cells.values().map(|cell| &*cell.name).collect();
        field_invalid("cell", format!("{name} does not exist; known cells: {}", names.join(", ")))
    })
}
