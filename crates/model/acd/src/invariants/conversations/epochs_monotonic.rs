//! Invariant: a conversation's owner epoch (the fencing token that increases when it changes hands)
//! never decreases.

use types::ids::{ConversationId, OwnerEpoch};

use crate::conversation::Conversation;
use crate::invariants::InvariantKind;
use crate::invariants::framework::{AppliedEntry, CheckResult, FullState, Invariant, violated};
use crate::invariants::shadow::ShadowState;

#[derive(Default)]
pub(crate) struct EpochsMonotonic;

impl Invariant for EpochsMonotonic {
    fn check_transition(&self, before: &FullState<'_>, after: &FullState<'_>) -> CheckResult {
        before.state.conversations().try_for_each(|old| {
            let new = after.state.conversation(old.id);
            new.map_or(Ok(()), |new| check(old.id, old.owner_epoch, new.owner_epoch))
        })
    }

    fn on_conversation_touched(
        &mut self,
        known: &ShadowState,
        _: &AppliedEntry<'_>,
        is: &Conversation,
    ) -> CheckResult {
        let was = known.tracked(is.id.index);
        was.map_or(Ok(()), |was| check(is.id, was.epoch, is.owner_epoch))
    }
}

fn check(id: ConversationId, was: OwnerEpoch, is: OwnerEpoch) -> CheckResult {
    if is >= was {
        return Ok(());
    }
    let what = format!("the owner epoch of conversation {id} decreased from {was} to {is}");
    violated(InvariantKind::EpochsMonotonic, id, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::*;

    #[test]
    fn allows_equal_or_higher_epoch() {
        let (acd, _, bob) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(bob);
        assert_eq!(fixture.check_all(), Ok(()));
        fixture.after(bob).owner_epoch.0 += 1;
        assert_eq!(fixture.check_with(EpochsMonotonic), Ok(()));
    }

    #[test]
    fn detects_decreasing_epoch() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        fixture.after(ann).owner_epoch = OwnerEpoch(0);
        assert_eq!(fixture.violated_rule(), InvariantKind::EpochsMonotonic);
        let found = check_transition(&EpochsMonotonic, &fixture.before, &fixture.after);
        assert_eq!(rule_of(found), Some(InvariantKind::EpochsMonotonic));
    }
}
