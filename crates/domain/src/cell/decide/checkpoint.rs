//! Records checkpoints in the cell state.
//!
//! This never fails. A checkpoint is ignored if it is not newer than the last one or refers to an
//! entry that has not been applied yet. The `actors` crate compares checkpoints with the replica's
//! own state.

use crate::cell::checkpoint::Mark;
use crate::cell::draft::Draft;
use crate::cell::event::Event;
use crate::cell::reply::Done;

/// Records a checkpoint, unless it is stale or refers to an entry that has not been applied yet.
pub(super) fn checkpoint(draft: &mut Draft<'_>, mark: Mark) -> Done {
    let last = draft.state.meta.checkpoint;
    let is_later = last.is_none_or(|last| mark.index > last.mark.index);
    if is_later && mark.index < draft.index() {
        draft.push(Event::Checkpointed { mark });
    }
    Done::Nothing
}
