//! Tells the `search` and `reporting` services which nodes have a cell.

use types::ids::CellId;

use crate::backups::LocalReplicas;

impl reports::reporting::Placement for LocalReplicas {
    fn hosts(&self, cell: u32) -> Vec<String> {
        admin::backup::Replicas::members(self, cell)
    }

    fn home_site(&self, cell: u32) -> Option<String> {
        let state = self.state.latest();
        Some(state.cells.get(&CellId(cell))?.home.to_string())
    }
}

impl tickets::search::Cells for LocalReplicas {
    fn hosts(&self, cell: u32) -> Vec<String> {
        admin::backup::Replicas::members(self, cell)
    }
}
