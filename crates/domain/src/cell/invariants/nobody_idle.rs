//! Invariant: routing is work-conserving. No eligible agent is available while a conversation could
//! be offered to them, unless matching is still in progress.

use super::Rule;
use super::alike::Alike;
use super::frame::{About, At, Found, Invariant, Touched, Whole, broken};
use super::known::Known;
use super::plain::{self, Work};
use crate::cell::agent::Agent;
use crate::cell::conversation::Conversation;
use crate::cell::state::State;
use crate::plan::Requirement;

/// Maximum number of waiting conversations compared with a newly available agent. Those at the head
/// of the queue would be served first.
const LINE_LOOK_MAX: usize = 256;

#[derive(Default)]
pub(super) struct NobodyIdle;

impl Invariant for NobodyIdle {
    /// Checks every pair of a waiting conversation and an agent, using the records and the active
    /// routing configuration.
    fn whole(&self, whole: &Whole<'_>) -> Found {
        let state = whole.state;
        if state.meta.more_due {
            return Ok(());
        }
        let none = Work::new();
        let ready = state.agents.values();
        let ready: Vec<_> = ready.filter(|agent| plain::is_ready(agent)).collect();
        let mut alike: Vec<Alike<'_>> = ready.iter().map(|_| Alike::default()).collect();
        for found in state.conversations().filter(|found| plain::waits(found)) {
            for (agent, alike) in ready.iter().zip(&mut alike) {
                let held = || whole.work.get(&agent.name).unwrap_or(&none).clone();
                check_alike(state, found, (agent, &held), alike)?;
            }
        }
        Ok(())
    }

    /// Checks affected waiting conversations against all agents, and affected agents against the
    /// head of the queue.
    fn ends(&mut self, known: &Known, at: &At<'_>, touched: &Touched<'_>) -> Found {
        let state = at.state;
        if state.meta.more_due {
            return Ok(());
        }
        let waiting = touched.conversations.iter().filter_map(|index| {
            let seen = known.seen(*index)?;
            state.conversations.get(index).filter(|_| seen.waiting)
        });
        for wanted in waiting.filter_map(|found| Wanted::of(state, found)) {
            for agent in state.agents.values() {
                check_pair(state, &wanted, (agent, &|| known.held(&agent.name)))?;
            }
        }
        let freed = touched.freed.iter();
        let freed = freed.filter_map(|name| state.agents.get(*name));
        for agent in freed.filter(|agent| plain::is_ready(agent)) {
            let held = known.held(&agent.name);
            let line = known.line.iter().take(LINE_LOOK_MAX);
            let line = line.filter_map(|(_, _, index)| state.conversations.get(index));
            let mut alike = Alike::default();
            for found in line {
                check_alike(state, found, (agent, &|| held.clone()), &mut alike)?;
            }
        }
        Ok(())
    }
}

/// Returns true if the routing configuration or a supervisor has paused the conversation's queue.
fn is_stopped(state: &State, found: &Conversation) -> bool {
    plain::is_paused(state, state.meta.plan, found) || plain::is_stopped(state, found)
}

/// A waiting conversation with its agent requirements under the active routing configuration.
struct Wanted<'s> {
    found: &'s Conversation,
    requires: &'s [Requirement],
}

impl<'s> Wanted<'s> {
    /// Returns `None` if the conversation's queue is paused.
    fn of(state: &'s State, found: &'s Conversation) -> Option<Self> {
        let rules = plain::rules(state, state.meta.plan, found);
        let requires = plain::requires(rules, found);
        (!is_stopped(state, found)).then_some(Self { found, requires })
    }
}

/// Checks one of many conversations against an agent, evaluating eligibility only once for
/// equivalent conversations.
fn check_alike<'s>(
    state: &'s State,
    found: &'s Conversation,
    (agent, held): (&Agent, &dyn Fn() -> Work),
    alike: &mut Alike<'s>,
) -> Found {
    let wanted = || Wanted::of(state, found);
    let is_asked = || wanted().is_some_and(|wanted| would_be_asked(state, &wanted, (agent, held)));
    if !alike.ask(found, is_asked) {
        return Ok(());
    }
    match wanted() {
        Some(wanted) => check_pair(state, &wanted, (agent, held)),
        None => Ok(()),
    }
}

/// Returns true if the agent could be offered the conversation, ignoring exclusions after a
/// decline.
///
/// `held` computes the agent's current work. It is rarely called, because the conditions that rule
/// out most agents are tested first.
fn would_be_asked(
    state: &State,
    Wanted { found, requires }: &Wanted<'_>,
    (agent, held): (&Agent, &dyn Fn() -> Work),
) -> bool {
    let fits = || match plain::kept_for(found) {
        Some(only) => *only == agent.name,
        None => plain::may_serve(agent, requires) && plain::has_time(agent, found),
    };
    plain::is_ready(agent)
        && fits()
        && plain::is_free(state, agent, &held(), &found.channel)
        && plain::resides(state, state.meta.plan, (agent, found))
}

/// Fails if the conversation could be offered to the agent.
fn check_pair(
    state: &State,
    wanted: &Wanted<'_>,
    (agent, held): (&Agent, &dyn Fn() -> Work),
) -> Found {
    let (found, name) = (wanted.found, &agent.name);
    let passed = found.passed_over.iter().any(|passed| passed.agent == *name);
    if passed || !would_be_asked(state, wanted, (agent, held)) {
        return Ok(());
    }
    let what = format!(
        "conversation {} is waiting although agent {name} is available and eligible",
        found.id
    );
    let about = About::Both(found.id, name.clone());
    broken(Rule::NobodyIdle, about, what)
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::conversation::{Held, Phase, Waiting};

    #[test]
    fn detects_idle_agent_unless_matching_is_in_progress() {
        let (floor, ann, bob) = busy();
        let mut made = Made::of(&floor);
        made.touch(bob);
        assert_eq!(made.judged(), Ok(()), "ana is busy");
        // Remove Ana's work without running matching again.
        record(&mut made.before, ann).phase = Phase::Queued(Waiting {
            prefer: None,
            held: Held::OwnLine,
        });
        assert_eq!(made.breaks(), Rule::NobodyIdle);
        made.after.meta.more_due = true;
        assert_eq!(made.judged(), Ok(()));
    }

    #[test]
    fn detects_idle_agent_in_full_check() {
        let (floor, ann, _) = busy();
        let mut state = floor.state().clone();
        assert_eq!(whole(&NobodyIdle, &state), Ok(()));
        record(&mut state, ann).phase = Phase::Bot;
        assert_eq!(rule_of(whole(&NobodyIdle, &state)), Some(Rule::NobodyIdle));
    }
}
