//! Invariant: at most one agent owns a conversation for each value of its owner epoch, the fencing
//! token that increases when it changes hands.

use types::ids::{AgentId, OwnerEpoch};

use crate::conversation::Conversation;
use crate::invariants::InvariantKind;
use crate::invariants::framework::{AppliedEntry, CheckResult, FullState, Invariant, violated};
use crate::invariants::shadow::ShadowState;

#[derive(Default)]
pub(crate) struct OneOwnerPerEpoch;

impl Invariant for OneOwnerPerEpoch {
    fn check_transition(&self, before: &FullState<'_>, after: &FullState<'_>) -> CheckResult {
        before.state.conversations().try_for_each(|old| {
            let new = after.state.conversation(old.id);
            new.map_or(Ok(()), |new| check(old.phase.owner(), old.owner_epoch, new))
        })
    }

    fn on_conversation_touched(
        &mut self,
        known: &ShadowState,
        _: &AppliedEntry<'_>,
        is: &Conversation,
    ) -> CheckResult {
        let was = known.tracked(is.id.index);
        was.map_or(Ok(()), |was| check(was.owner.as_ref(), was.epoch, is))
    }
}

fn check(was: Option<&AgentId>, epoch: OwnerEpoch, is: &Conversation) -> CheckResult {
    let owner = is.phase.owner();
    if owner.is_none() || owner == was || is.owner_epoch != epoch {
        return Ok(());
    }
    let what = format!("conversation {} changed its owner within epoch {epoch}", is.id);
    violated(InvariantKind::OneOwnerPerEpoch, is.id, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conversation::{Active, Phase};
    use crate::invariants::fixtures::*;
    use crate::testing::agent;

    #[test]
    fn owner_change_requires_new_epoch() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        assert_eq!(fixture.check_with(OneOwnerPerEpoch), Ok(()));
        let Phase::Active(active) = fixture.after(ann).phase.clone() else {
            panic!("ana should own the conversation")
        };
        fixture.after(ann).phase = Phase::Active(Active { agent: agent("ben"), ..active });
        assert_eq!(fixture.violated_rule(), InvariantKind::OneOwnerPerEpoch);
        let found = check_transition(&OneOwnerPerEpoch, &fixture.before, &fixture.after);
        assert_eq!(rule_of(found), Some(InvariantKind::OneOwnerPerEpoch));
        fixture.after(ann).owner_epoch.0 += 1;
        assert_eq!(fixture.check_with(OneOwnerPerEpoch), Ok(()));
        assert_eq!(check_transition(&OneOwnerPerEpoch, &fixture.before, &fixture.after), Ok(()));
    }
}
