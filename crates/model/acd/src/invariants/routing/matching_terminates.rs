//! Invariant: matching that spans several entries terminates within a bounded number of them.
//!
//! A `MatchMore` entry makes up to 64 matches, and each match removes one waiting conversation from
//! its queue. For W waiting conversations, `ceil(W / 64)` entries are therefore enough.
//!
//! Before matching, the same entry also makes up to three kinds of moves, each of up to 1,024
//! conversations: into the queues of a new routing configuration, off a configuration version that
//! exceeds the retention limit, and within one queue that a supervisor paused or resumed. Until
//! these moves finish, an entry may find nothing to match. The bound therefore adds one entry for
//! each batch of the longest move, and the last of those entries also matches.
//!
//! The bound ignores how many of the W conversations can find an agent, because computing that
//! would need the very search that is being checked.

use std::collections::BTreeMap;

use types::ids::QueueId;

use crate::apply::RECLASS_MAX;
use crate::command::Command;
use crate::conversation::Phase;
use crate::invariants::framework::{
    AppliedEntry, CheckResult, Invariant, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::invariants::{InvariantKind, reference};
use crate::matching::MATCHES_MAX;
use crate::state::{ROUTING_CONFIGS_MAX, State};

#[derive(Default)]
pub(crate) struct MatchingTerminates {
    /// The number of `MatchMore` entries since deferred work began or another entry had an effect,
    /// and the limit on that number.
    progress: Option<(u64, u64)>,
}

impl Invariant for MatchingTerminates {
    fn on_entry_start(&mut self, _: &ShadowState, at: &AppliedEntry<'_>) -> CheckResult {
        if !at.state.meta.more_due {
            self.progress = None;
            return Ok(());
        }
        let is_match_more = matches!(at.entry.command, Command::MatchMore);
        match &mut self.progress {
            Some((steps, limit)) if is_match_more => {
                *steps += 1;
                if *steps < *limit {
                    return Ok(());
                }
                let what = format!("matching has not finished after {steps} entries");
                violated(InvariantKind::MatchingTerminates, ViolationSubject::Cell, what)
            }
            // An entry without events adds no work.
            Some(_) if at.applied.events.is_empty() => Ok(()),
            _ => {
                self.progress = Some((0, max_entries_needed(at.state)));
                Ok(())
            }
        }
    }
}

/// Returns the maximum number of entries needed to finish all deferred work.
fn max_entries_needed(state: &State) -> u64 {
    let version = state.meta.config_version;
    let (mut waiting, mut behind, mut live) = (0_usize, 0_usize, 0_usize);
    let mut of_queues = BTreeMap::<&QueueId, usize>::new();
    for found in state.conversations() {
        live += usize::from(!matches!(found.phase, Phase::Closed(_)));
        if reference::is_queued(found) {
            waiting += 1;
            behind += usize::from(found.class_config_version != version);
            *of_queues.entry(&found.queue).or_default() += 1;
        }
    }
    let named = if state.routing_configs.len() > ROUTING_CONFIGS_MAX { live.max(1) } else { 0 };
    let suspending = state.queues.values().filter(|queue| {
        let paused =
            queue.supervisor_override.as_ref().is_some_and(|queue_override| queue_override.paused);
        // While a queue is partly suspended, the boundary is neither `None` nor the first position.
        paused != queue.parked_from.is_some() || queue.parked_from != queue.target_parked_from()
    });
    let suspension_batches = suspending.map(|queue| {
        let in_queue = of_queues.get(&queue.name).copied().unwrap_or(0);
        in_queue.max(1).div_ceil(RECLASS_MAX)
    });
    let moves =
        [behind.div_ceil(RECLASS_MAX), named.div_ceil(RECLASS_MAX), suspension_batches.sum()];
    let longest = moves.into_iter().max().unwrap_or(0);
    (longest + waiting.div_ceil(MATCHES_MAX)).max(1) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Applied;
    use crate::command::Entry;
    use crate::command::reply::CommandResult;
    use crate::invariants::InvariantChecker;
    use crate::invariants::fixtures::*;
    use crate::testing::*;

    /// Returns how many `MatchMore` entries the checker accepts from a cell that has deferred work
    /// but makes no progress.
    fn accepted_entries(acd: &TestAcd) -> usize {
        let before = acd.state().clone();
        let mut state = before.clone();
        state.meta.more_due = true;
        let mut checker = InvariantChecker::new(&before);
        let applied = Applied { reply: Ok(CommandResult::Nothing), events: Vec::new() };
        let entry = |command| Entry { at: state.now(), wall_ms: 0, command, txn: None };
        checker.check(&state, &entry(Command::tick()), &applied).unwrap();
        let match_more = entry(Command::MatchMore);
        (0..100).take_while(|_| checker.check(&state, &match_more, &applied).is_ok()).count()
    }

    #[test]
    fn detects_matching_that_exceeds_bound() {
        let mut acd = TestAcd::new();
        assert_eq!(accepted_entries(&acd), 0, "one entry is enough for an empty queue");
        for n in 0..64 {
            acd.open(&format!("c{n}"));
        }
        assert_eq!(accepted_entries(&acd), 0, "one entry is enough for 64 conversations");
        acd.open("one more");
        assert_eq!(accepted_entries(&acd), 1, "the 65th conversation needs a second entry");
    }

    #[test]
    fn new_routing_config_allows_one_extra_entry() {
        let mut acd = TestAcd::new();
        acd.open("ann");
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.after.meta.config_version.0 += 1;
        assert_eq!(max_entries_needed(&fixture.before), 1);
        assert_eq!(max_entries_needed(&fixture.after), 2);
    }

    #[test]
    fn empty_ticks_do_not_reset_the_bound() {
        let (acd, ..) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        state.meta.more_due = true;
        let mut checker = InvariantChecker::new(&state);
        let applied = Applied { reply: Ok(CommandResult::Nothing), events: Vec::new() };
        let commands = [Command::tick(), Command::MatchMore].into_iter().cycle();
        let accepted_entries = commands.take(100).take_while(|command| {
            let entry = Entry { at: state.now(), wall_ms: 0, command: command.clone(), txn: None };
            checker.check(&state, &entry, &applied).is_ok()
        });
        assert_eq!(accepted_entries.count(), 1, "one entry is enough when only bob is waiting");
    }
}
