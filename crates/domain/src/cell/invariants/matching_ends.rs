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

use super::Rule;
use super::frame::{About, At, Found, Invariant, broken};
use super::known::Known;
use super::plain;
use crate::cell::apply::RECLASS_MAX;
use crate::cell::command::Command;
use crate::cell::conversation::Phase;
use crate::cell::matching::MATCHES_MAX;
use crate::cell::state::{PLANS_MAX, State};
use crate::ids::QueueId;

#[derive(Default)]
pub(super) struct MatchingEnds {
    /// The number of `MatchMore` entries since deferred work began or another entry had an effect,
    /// and the limit on that number.
    more: Option<(u64, u64)>,
}

impl Invariant for MatchingEnds {
    fn begins(&mut self, _: &Known, at: &At<'_>) -> Found {
        if !at.state.meta.more_due {
            self.more = None;
            return Ok(());
        }
        let goes_on = matches!(at.entry.command, Command::MatchMore);
        match &mut self.more {
            Some((steps, suffice)) if goes_on => {
                *steps += 1;
                if *steps < *suffice {
                    return Ok(());
                }
                let what = format!("matching has not finished after {steps} entries");
                broken(Rule::MatchingEnds, About::Cell, what)
            }
            // An entry without events adds no work.
            Some(_) if at.applied.events.is_empty() => Ok(()),
            _ => {
                self.more = Some((0, suffices(at.state)));
                Ok(())
            }
        }
    }
}

/// Returns the maximum number of entries needed to finish all deferred work.
fn suffices(state: &State) -> u64 {
    let plan = state.meta.plan;
    let (mut waiting, mut behind, mut live) = (0_usize, 0_usize, 0_usize);
    let mut of_queues = BTreeMap::<&QueueId, usize>::new();
    for found in state.conversations() {
        live += usize::from(!matches!(found.phase, Phase::Closed(_)));
        if plain::waits(found) {
            waiting += 1;
            behind += usize::from(found.classed_by != plan);
            *of_queues.entry(&found.queue).or_default() += 1;
        }
    }
    let named = match state.plans.len() > PLANS_MAX {
        true => live.max(1),
        false => 0,
    };
    let steered = state.queues.values().filter(|queue| {
        let paused = queue.steered.as_ref().is_some_and(|steered| steered.paused);
        // While a queue is partly suspended, the boundary is neither `None` nor the first position.
        paused != queue.aside_from.is_some() || queue.aside_from != queue.aside_wanted()
    });
    let asides = steered.map(|queue| {
        let of_queue = of_queues.get(&queue.name).copied().unwrap_or(0);
        of_queue.max(1).div_ceil(RECLASS_MAX)
    });
    let moves = [
        behind.div_ceil(RECLASS_MAX),
        named.div_ceil(RECLASS_MAX),
        asides.sum(),
    ];
    let longest = moves.into_iter().max().unwrap_or(0);
    (longest + waiting.div_ceil(MATCHES_MAX)).max(1) as u64
}

#[cfg(test)]
mod tests {
    use super::super::Watch;
    use super::super::made::*;
    use super::*;
    use crate::cell::Applied;
    use crate::cell::command::Entry;
    use crate::cell::reply::Done;
    use crate::cell::tests::support::*;

    /// Returns how many `MatchMore` entries the checker accepts from a cell that has deferred work
    /// but makes no progress.
    fn taken(floor: &Floor) -> usize {
        let before = floor.state().clone();
        let mut state = before.clone();
        state.meta.more_due = true;
        let mut watch = Watch::begin(&before);
        let applied = Applied {
            reply: Ok(Done::Nothing),
            events: Vec::new(),
        };
        let entry = |command| Entry {
            at: state.now(),
            wall_ms: 0,
            command,
        };
        watch
            .check(&state, &entry(Command::tick()), &applied)
            .unwrap();
        let go_on = entry(Command::MatchMore);
        (0..100)
            .take_while(|_| watch.check(&state, &go_on, &applied).is_ok())
            .count()
    }

    #[test]
    fn detects_matching_that_exceeds_bound() {
        let mut floor = Floor::new();
        assert_eq!(taken(&floor), 0, "one entry is enough for an empty queue");
        for n in 0..64 {
            floor.open(&format!("c{n}"));
        }
        assert_eq!(taken(&floor), 0, "one entry is enough for 64 conversations");
        floor.open("one more");
        assert_eq!(taken(&floor), 1, "the 65th conversation needs a second entry");
    }

    #[test]
    fn new_routing_config_allows_one_extra_entry() {
        let mut floor = Floor::new();
        floor.open("ann");
        let mut made = Made::of(&floor);
        made.after.meta.plan.0 += 1;
        assert_eq!(suffices(&made.before), 1);
        assert_eq!(suffices(&made.after), 2);
    }

    #[test]
    fn empty_ticks_do_not_reset_the_bound() {
        let (floor, ..) = busy();
        let mut state = floor.state().clone();
        state.meta.more_due = true;
        let mut watch = Watch::begin(&state);
        let applied = Applied {
            reply: Ok(Done::Nothing),
            events: Vec::new(),
        };
        let commands = [Command::tick(), Command::MatchMore].into_iter().cycle();
        let taken = commands.take(100).take_while(|command| {
            let entry = Entry {
                at: state.now(),
                wall_ms: 0,
                command: command.clone(),
            };
            watch.check(&state, &entry, &applied).is_ok()
        });
        assert_eq!(taken.count(), 1, "one entry is enough when only bob is waiting");
    }
}
