//! Records checkpoints (hashes that a majority of voters reported for one log index) in the cell
//! state.
//!
//! This never fails. A checkpoint is ignored if it is not newer than the last one or refers to an
//! entry that has not been applied yet. `cell::actors` compares checkpoints with the replica's own
//! state.

use crate::command::reply::CommandResult;
use crate::event::Event;
use crate::event::batch::EventBatch;
use crate::state::checkpoint::ChainHashes;

/// Records a checkpoint (hashes that a majority of voters reported for one log index), unless it is
/// stale or refers to an entry that has not been applied yet.
pub(crate) fn checkpoint(batch: &mut EventBatch<'_>, mark: ChainHashes) -> CommandResult {
    let last = batch.state.meta.checkpoint;
    let is_later = last.is_none_or(|last| mark.index > last.hashes.index);
    if is_later && mark.index < batch.index() {
        batch.push(Event::Checkpointed { hashes: mark });
    }
    CommandResult::Nothing
}
