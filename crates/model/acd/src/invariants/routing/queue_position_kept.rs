//! Invariant: a conversation's queue position never moves back, and its age never decreases.

use types::ids::CellTime;

use crate::conversation::Conversation;
use crate::invariants::InvariantKind;
use crate::invariants::framework::{AppliedEntry, CheckResult, FullState, Invariant, violated};
use crate::invariants::shadow::ShadowState;

#[derive(Default)]
pub(crate) struct QueuePositionKept;

impl Invariant for QueuePositionKept {
    fn check_transition(&self, before: &FullState<'_>, after: &FullState<'_>) -> CheckResult {
        before.state.conversations().try_for_each(|old| {
            let new = after.state.conversation(old.id);
            let waits = |new: &&std::sync::Arc<Conversation>| {
                old.is_waiting() && new.is_waiting() && old.queue == new.queue
            };
            new.filter(waits).map_or(Ok(()), |new| check_position(old.rank(), new))
        })
    }

    fn on_conversation_touched(
        &mut self,
        known: &ShadowState,
        _: &AppliedEntry<'_>,
        is: &Conversation,
    ) -> CheckResult {
        let Some(was) = known.tracked(is.id.index) else {
            return Ok(());
        };
        if was.waiting && is.is_waiting() && is.queue == was.queue {
            check_position(was.rank, is)?;
        }
        if was.waiting || was.owner.is_some() { check_age(was.aged_from, is) } else { Ok(()) }
    }
}

fn check_position(was: i64, is: &Conversation) -> CheckResult {
    if is.rank() <= was {
        return Ok(());
    }
    let what = format!("conversation {} lost its position in queue {}", is.id, is.queue);
    violated(InvariantKind::QueuePositionKept, is.id, what)
}

/// Checks that the age of a conversation that was waiting or owned has not decreased.
fn check_age(was: CellTime, is: &Conversation) -> CheckResult {
    if is.first_queued_at <= was {
        return Ok(());
    }
    let (id, since) = (is.id, is.first_queued_at.0);
    let what = format!("the wait start of conversation {id} moved to {since} from {}", was.0);
    violated(InvariantKind::QueuePositionKept, id, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::*;

    #[test]
    fn detects_position_that_moves_back() {
        let (acd, _, bob) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(bob);
        assert_eq!(fixture.check_all(), Ok(()));
        fixture.after(bob).first_queued_at.0 += 1;
        assert_eq!(fixture.violated_rule(), InvariantKind::QueuePositionKept);
        let found = check_transition(&QueuePositionKept, &fixture.before, &fixture.after);
        assert_eq!(rule_of(found), Some(InvariantKind::QueuePositionKept));
    }

    #[test]
    fn detects_age_reset_of_owned_conversation() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        fixture.after(ann).first_queued_at.0 += 1;
        assert_eq!(fixture.violated_rule(), InvariantKind::QueuePositionKept);
    }

    #[test]
    fn allows_position_that_moves_forward() {
        let (acd, _, bob) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(bob);
        fixture.after(bob).boost_ms += 10;
        assert_eq!(fixture.check_with(QueuePositionKept), Ok(()));
        assert_eq!(check_transition(&QueuePositionKept, &fixture.before, &fixture.after), Ok(()));
    }
}
