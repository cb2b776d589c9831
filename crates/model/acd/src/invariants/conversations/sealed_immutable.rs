//! Invariant: an ended conversation never changes once it is sealed for archiving, and is removed
//! from the state only after it has been archived.

use types::ids::LogIndex;

use crate::conversation::{Conversation, Phase};
use crate::invariants::InvariantKind;
use crate::invariants::framework::{CheckResult, FullState, Invariant, ViolationSubject, violated};
use crate::state::State;

#[derive(Default)]
pub(crate) struct SealedImmutable;

impl Invariant for SealedImmutable {
    /// Checks that the archived ranges have no gaps or overlaps, and that none of their
    /// conversations is still in the state.
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        let archive = &whole.state.meta.archive;
        let is_contiguous = archive
            .ranges
            .windows(2)
            .all(|two| two[0].upto == two[1].after && two[0].day < two[1].day);
        let last = archive.ranges.last();
        let ends = last.is_none_or(|range| range.upto == archive.upto && range.after < range.upto);
        let left_behind = whole.state.sealed_between(LogIndex(0), archive.upto, 1);
        if is_contiguous && ends && left_behind.is_empty() {
            return Ok(());
        }
        let what = "the archived ranges are not contiguous, or an archived conversation is still in the state";
        violated(InvariantKind::SealedImmutable, ViolationSubject::Cell, what)
    }

    fn check_transition(&self, before: &FullState<'_>, after: &FullState<'_>) -> CheckResult {
        before.state.conversations().try_for_each(|old| {
            let fail = |what: &str| {
                violated(InvariantKind::SealedImmutable, old.id, format!("{} {what}", old.id))
            };
            match after.state.conversation(old.id) {
                None if is_archived(old, after.state) => Ok(()),
                None => fail("was removed without being archived"),
                Some(new) if old.is_sealed() && new != old => {
                    fail("changed after it was sealed for the archive")
                }
                Some(_) => Ok(()),
            }
        })
    }
}

/// Returns true if a removed conversation was sealed (made immutable) at a log index within the
/// range that has been archived.
fn is_archived(old: &Conversation, after: &State) -> bool {
    let Phase::Closed(closed) = &old.phase else {
        return false;
    };
    closed.sealed.is_some_and(|sealed| sealed <= after.meta.archive.upto)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::invariants::fixtures::*;
    use crate::testing::*;
    use types::ids::ConversationId;

    /// Builds a test cell in which customer Ann's conversation has ended and been sealed (made
    /// immutable for archiving).
    fn sealed() -> (TestAcd, ConversationId) {
        let mut acd = TestAcd::new();
        let ann = acd.open("ann");
        acd.close_by(ann, supervisor()).unwrap();
        acd.wait_ms(crate::command::idempotency::IDEMPOTENCY_TTL_MS * 2);
        assert!(acd.conversation(ann).is_sealed());
        (acd, ann)
    }

    #[test]
    fn allows_removal_after_archiving() {
        let (mut acd, _) = sealed();
        let command = Command::ArchivedUpto(acd.archived_command());
        let fixture = EntryFixture::apply(&mut acd, command);
        assert_eq!(fixture.check_all(), Ok(()));
        assert_eq!(check_transition(&SealedImmutable, &fixture.before, &fixture.after), Ok(()));
        assert_eq!(check_state(&SealedImmutable, &fixture.after), Ok(()));
    }

    #[test]
    fn detects_removal_without_archiving() {
        let (acd, ann) = sealed();
        let mut after = acd.state().clone();
        after.conversations.remove(&ann.index);
        let found = check_transition(&SealedImmutable, acd.state(), &after);
        assert_eq!(rule_of(found), Some(InvariantKind::SealedImmutable));
    }

    #[test]
    fn detects_change_to_sealed_conversation() {
        let (acd, ann) = sealed();
        let mut after = acd.state().clone();
        conversation_mut(&mut after, ann).handled_ms += 1;
        let found = check_transition(&SealedImmutable, acd.state(), &after);
        assert_eq!(rule_of(found), Some(InvariantKind::SealedImmutable));
    }

    #[test]
    fn detects_archived_conversation_left_in_state() {
        let (mut acd, _) = sealed();
        let command = Command::ArchivedUpto(acd.archived_command());
        let before = acd.state().clone();
        acd.submit(command).unwrap();
        let mut state = before;
        state.meta.archive = acd.state().meta.archive.clone();
        let found = check_state(&SealedImmutable, &state);
        assert_eq!(rule_of(found), Some(InvariantKind::SealedImmutable));
    }
}
