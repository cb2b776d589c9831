//! The entries of the block list, and the sweeps that apply them to tickets.

use kit::block_list::BLOCK_KIND;
use kit::recovery::endings::Ending;
use proto_api::v1::Principal;

use crate::stored::{BlockRecord, BlockSweep};
use crate::v1::{Block, BlockKind};

impl BlockRecord {
    /// Returns the entry as staff see it.
    pub fn block(&self) -> Block {
        self.block.clone().unwrap_or_default()
    }

    /// Returns the ending that adds the entry again after a restore. It blocks by its ID, so it can do
    /// without a customer's address.
    pub fn to_ending(&self, now_ms: u64) -> Ending {
        let mut block = self.block();
        if block.kind() != BlockKind::Domain {
            block.value.clear();
        }
        Ending::with(&Self { block: Some(block), value_cell: 0, ..self.clone() }, now_ms)
    }
}

kit::entity!(|record| BlockRecord {
    kind: BLOCK_KIND,
    reserved: true,
    id: record.block().id,
    index_keys: vec![record.block().position()],
    expires_at_ms: record.block().expires_wall_ms,
});

impl BlockSweep {
    /// Creates a sweep that marks the tickets that match an entry.
    pub fn marking(block_id: &str, caller: &Principal, now_ms: u64) -> Self {
        Self {
            block_id: block_id.to_owned(),
            caller: Some(caller.clone()),
            due_wall_ms: now_ms.max(1),
            created_wall_ms: now_ms,
            ..Self::default()
        }
    }

    /// Creates a sweep that restores the tickets of a removed entry.
    pub fn restoring(block_id: &str, caller: &Principal, now_ms: u64) -> Self {
        Self { restores: true, ..Self::marking(block_id, caller, now_ms) }
    }
}

kit::entity!(|sweep| BlockSweep {
    kind: "block_sweep",
    reserved: true,
    id: sweep.block_id.clone(),
    due_at_ms: sweep.due_wall_ms,
});
