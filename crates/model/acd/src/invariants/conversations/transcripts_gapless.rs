//! Invariant: a transcript has no gaps, is append-only except for redactions, and matches its counters.

use records::Era;
use types::ids::ConversationId;

use crate::conversation::transcript::Item;
use crate::conversation::{Conversation, ENTRIES_MAX};
use crate::invariants::InvariantKind;
use crate::invariants::framework::{AppliedEntry, CheckResult, FullState, Invariant, violated};
use crate::invariants::shadow::ShadowState;

#[derive(Default)]
pub(crate) struct TranscriptsGapless;

impl Invariant for TranscriptsGapless {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        whole.state.conversations().try_for_each(|found| {
            if is_consistent(found) {
                return Ok(());
            }
            fail(found.id)
        })
    }

    fn check_transition(&self, before: &FullState<'_>, after: &FullState<'_>) -> CheckResult {
        before.state.conversations().try_for_each(|old| {
            let new = after.state.conversation(old.id);
            let continues = |new: &Conversation| {
                let is_redacted = new.redactions > old.redactions;
                new.items.starts_with(&old.items)
                    || (is_redacted && new.items.len() >= old.items.len())
            };
            if new.is_none_or(|new| continues(new)) { Ok(()) } else { fail(old.id) }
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
        let previous = was.items.checked_sub(1).and_then(|at| is.items.get(at));
        let previous = previous.map_or(0, |item| item.sequence.0);
        let added = is.items.after(was.items).map(|item| item.sequence.0);
        let gapless = is_gapless(previous, added);
        if is.items.len() >= was.items && gapless { Ok(()) } else { fail(is.id) }
    }
}

fn fail(id: ConversationId) -> CheckResult {
    let what = format!(
        "the transcript of conversation {id} has a gap, lost items or does not match its counters"
    );
    violated(InvariantKind::TranscriptsGapless, id, what)
}

fn is_gapless(mut last: u64, mut numbers: impl Iterator<Item = u64>) -> bool {
    numbers.all(|number| Era::follows(std::mem::replace(&mut last, number), number))
}

fn is_consistent(conversation: &Conversation) -> bool {
    let items: Vec<Item> = conversation.items.iter().collect();
    let gapless = is_gapless(0, items.iter().map(|item| item.sequence.0));
    let remarks = &conversation.remarks;
    let numbered = is_gapless(0, remarks.iter().map(|remark| remark.number));
    let messages = items.iter().filter_map(|item| item.message());
    let count = messages.count() as u32;
    let bytes: u64 = items.iter().map(|item| item.size_bytes() as u64).sum();
    let noted: u64 = remarks.iter().map(|remark| remark.body.bytes.len() as u64).sum();
    let tags = items.iter().map(|item| item.message().map_or(0, |message| message.id.tag()));
    let counts = conversation.messages == count && conversation.message_bytes == bytes + noted;
    let bounded = conversation.entries() <= ENTRIES_MAX + 2;
    let tagged = tags.eq(conversation.items.tags().iter().copied());
    gapless && numbered && counts && tagged && bounded
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::*;

    #[test]
    fn allows_appending_to_transcript() {
        let (mut acd, ann, _) = cell_with_busy_agent();
        let before = acd.state().clone();
        acd.agent_sends(ann, "hello");
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.before = before;
        fixture.touch(ann);
        assert_eq!(fixture.check_with(TranscriptsGapless), Ok(()));
        assert_eq!(check_state(&TranscriptsGapless, &fixture.after), Ok(()));
        assert_eq!(check_transition(&TranscriptsGapless, &fixture.before, &fixture.after), Ok(()));
    }

    #[test]
    fn detects_lost_or_out_of_sequence_items() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        let found = fixture.after(ann);
        found.items = found.items.iter().take(found.items.len() - 1).collect();
        assert_eq!(fixture.violated_rule(), InvariantKind::TranscriptsGapless);
        let found = check_transition(&TranscriptsGapless, &fixture.before, &fixture.after);
        assert_eq!(rule_of(found), Some(InvariantKind::TranscriptsGapless));
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        let last = fixture.after(ann).items.last().unwrap();
        fixture.after(ann).items.push(&last);
        assert_eq!(fixture.violated_rule(), InvariantKind::TranscriptsGapless);
        assert_eq!(violated_rule(&fixture.after), InvariantKind::TranscriptsGapless);
    }

    #[test]
    fn detects_counters_that_differ_from_items() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        conversation_mut(&mut state, ann).messages += 1;
        assert_eq!(violated_rule(&state), InvariantKind::TranscriptsGapless);
        let mut state = acd.state().clone();
        conversation_mut(&mut state, ann).message_bytes += 1;
        assert_eq!(violated_rule(&state), InvariantKind::TranscriptsGapless);
    }
}
