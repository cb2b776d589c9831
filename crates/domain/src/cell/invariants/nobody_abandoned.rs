//! Invariant: a server-side outage never counts against a customer or an agent.
//!
//! A disconnected customer gets the full abandon timeout while the cell has a leader, and the
//! longer timeout if an outage caused the disconnect. An expired offer does not count as missed if
//! a leader change interrupted it, it was shown late, the agent's edge was unreachable, or many
//! offers were expiring at the time. A new leader does not expire a lease before it has had time to
//! receive heartbeats. An agent does not lose work before the applicable timeout has passed.

use std::collections::{BTreeMap, BTreeSet};

use super::Rule;
use super::frame::{About, At, Found, Invariant, broken};
use super::known::Known;
use super::plain;
use super::timers::gone_for;
use crate::cell::across::SlotEnd;
use crate::cell::agent::Agent;
use crate::cell::command::{Command, LeaseState};
use crate::cell::conversation::{Conversation, Ending, Phase};
use crate::cell::event::Event;
use crate::cell::floor::OfferOutcome;
use crate::cell::state::State;
use crate::cell::transcript::{HoldReason, ItemKind, RequeueReason};
use crate::ids::{AgentId, CellTime, ChannelId, ConversationId, OfferId, QueueId};

/// Minimum number of heartbeat intervals that a new leader must wait before it expires any lease.
const HEARTBEATS: u64 = 3;
/// An expired offer does not count as missed if it was shown after more than a quarter of the offer
/// period.
const LATE_DIVISOR: u64 = 4;

#[derive(Default)]
pub(super) struct NobodyAbandoned {
    /// When each open offer was shown.
    shown: BTreeMap<OfferId, CellTime>,
    /// Consecutive missed offers per agent and channel, and whether the agent is marked as not
    /// responding.
    misses: BTreeMap<AgentId, Vec<(ChannelId, u32, bool)>>,
    /// Queues with a spike of expired offers.
    spiking: BTreeSet<QueueId>,
    /// Agents who are responsible for missing an offer in the current entry, with the offer's
    /// queue.
    missed: BTreeSet<(AgentId, QueueId)>,
    /// Agents with a missed offer that another cell reported in the current entry.
    told: BTreeSet<AgentId>,
}

impl NobodyAbandoned {
    /// Starts tracking offers and misses from the given state.
    pub(super) fn of(state: &State) -> Self {
        let mut rule = Self::default();
        for found in state.conversations() {
            if let Phase::Offered(offered) = &found.phase {
                let open = offered.to.iter();
                let shown = open.filter_map(|offer| Some((offer.id, offer.shown_at?)));
                rule.shown.extend(shown);
            }
        }
        for agent in state.agents.values() {
            rule.put(agent);
        }
        let spiking = state
            .queues
            .values()
            .filter(|queue| queue.spike_since.is_some());
        rule.spiking = spiking.map(|queue| queue.name.clone()).collect();
        rule
    }

    fn put(&mut self, agent: &Agent) {
        let misses = agent.channels.iter();
        let misses: Vec<_> = misses
            .map(|pause| (pause.channel.clone(), pause.misses, pause.not_responding))
            .collect();
        match misses.is_empty() {
            true => drop(self.misses.remove(&agent.name)),
            false => drop(self.misses.insert(agent.name.clone(), misses)),
        }
    }
}

fn fails(about: impl Into<About>, what: impl Into<String>) -> Found {
    broken(Rule::NobodyAbandoned, about, what)
}

impl Invariant for NobodyAbandoned {
    fn begins(&mut self, _: &Known, _: &At<'_>) -> Found {
        self.missed.clear();
        self.told.clear();
        Ok(())
    }

    fn event(&mut self, known: &Known, at: &At<'_>, event: &Event) -> Found {
        match event {
            Event::OfferShown { offer, at, .. } => drop(self.shown.insert(*offer, *at)),
            Event::SpikeChanged { queue, since } => match since {
                Some(_) => drop(self.spiking.insert(queue.clone())),
                None => drop(self.spiking.remove(queue)),
            },
            Event::OfferEnded {
                offer,
                conversation,
                agent,
                outcome,
                queue,
                ..
            } => {
                let shown = self.shown.remove(offer);
                let whose = (*conversation, agent);
                if *outcome == OfferOutcome::Expired && !is_our_fault(known, at, whose, shown) {
                    self.missed.insert((agent.clone(), queue.clone()));
                }
            }
            Event::ClaimEnded {
                offer,
                end: SlotEnd::Missed,
            } => {
                let mut missed = self.missed.iter();
                if !missed.any(|(_, queue)| !self.spiking.contains(queue)) {
                    let what = format!(
                        "offer {offer} was counted as missed, but the agent was not at fault"
                    );
                    return fails(About::Cell, what);
                }
            }
            Event::SlotFreed {
                offer,
                end: SlotEnd::Missed,
            } => self.told.extend(known.slot(*offer).cloned()),
            Event::Ended {
                conversation,
                how: Ending::Abandoned { .. },
            } if matches!(at.entry.command, Command::Tick(_)) => {
                return check_abandoned(known, at.state, *conversation);
            }
            Event::PhaseChanged {
                conversation,
                phase: Phase::OnHold(hold),
                ..
            } if hold.reason == HoldReason::AgentLost => {
                return check_lost(known, at, *conversation, &hold.agent);
            }
            Event::ItemAdded { conversation, item } if is_of_lost(&item.kind) => {
                let seen = known.seen(conversation.index);
                let holder = seen.and_then(|seen| seen.taken.first());
                return match holder {
                    Some((agent, ..)) => check_lost(known, at, *conversation, agent),
                    None => Ok(()),
                };
            }
            Event::AgentChanged { agent } => {
                self.check_missed(agent)?;
                self.put(agent);
                return check_doubted(known, at.state, agent);
            }
            _ => {}
        }
        Ok(())
    }

    fn prune(&mut self, state: &State) {
        self.shown
            .retain(|offer, _| state.offered(*offer).is_some());
        self.misses
            .retain(|name, _| state.agents.contains_key(name));
    }
}

/// Returns true if a transcript item records a requeue caused by a lost agent.
fn is_of_lost(kind: &ItemKind) -> bool {
    let reason = RequeueReason::AgentLost;
    *kind == ItemKind::Requeued { reason }
}

/// Returns true if the agent is not responsible for the offer that just expired.
fn is_our_fault(
    known: &Known,
    at: &At<'_>,
    (conversation, agent): (ConversationId, &AgentId),
    shown: Option<CellTime>,
) -> bool {
    let Command::Tick(tick) = &at.entry.command else {
        return true;
    };
    let Some((made_at, period_ms)) = known.seen(conversation.index).and_then(|seen| seen.offered)
    else {
        return false;
    };
    let late = shown.is_some_and(|shown| shown.since_ms(made_at) > period_ms / LATE_DIVISOR);
    late || known.leaders.started_since(made_at) || tick.unreachable.contains(agent)
}

/// Checks that the customer of an abandoned conversation had the full timeout while the cell had a
/// leader.
fn check_abandoned(known: &Known, state: &State, id: ConversationId) -> Found {
    let Some(found) = state.conversation(id) else {
        return Ok(());
    };
    let Some((since, period_ms)) = gone_for(state, found) else {
        return fails(id, format!("conversation {id} was abandoned while its customer was connected"));
    };
    let due = known.leaders.due(since, period_ms);
    if known.now >= due {
        return Ok(());
    }
    let what = format!(
        "conversation {id} was abandoned at {}, but its customer had until {} to reconnect",
        known.now.0, due.0
    );
    fails(id, what)
}

/// Checks that an agent is marked as suspect or lost only after the leader has had time to receive
/// heartbeats.
fn check_doubted(known: &Known, state: &State, agent: &Agent) -> Found {
    let doubted = matches!(agent.lease, LeaseState::Suspect | LeaseState::Lost);
    // Earlier lease changes were checked when they happened.
    if !doubted || agent.lease_since != known.now {
        return Ok(());
    }
    let heartbeat_ms = state.plan().map_or(5_000, |plan| plan.policy.heartbeat_ms);
    let earliest = known
        .leaders
        .started_at
        .map(|at| at.plus_ms(heartbeat_ms.saturating_mul(HEARTBEATS)));
    match earliest {
        Some(earliest) if known.now < earliest => {
            let name = &agent.name;
            let what = format!(
                "the lease of agent {name} expired at {}, before {}, which is {HEARTBEATS} \
                 heartbeats after the leader started",
                known.now.0, earliest.0
            );
            fails(name, what)
        }
        _ => Ok(()),
    }
}

/// Checks that a lost agent's conversation is not held or requeued before the applicable timeout.
fn check_lost(known: &Known, at: &At<'_>, id: ConversationId, name: &AgentId) -> Found {
    let state = at.state;
    let (Some(found), Some(agent)) = (state.conversation(id), state.agents.get(name)) else {
        return Ok(());
    };
    let Some(ms) = lost_ms(at, found) else {
        return Ok(());
    };
    // For a remote agent, their own cell reports how long they were silent.
    if let Command::AgentAway(away) = &at.entry.command {
        let what = format!(
            "conversation {id} was taken from agent {name} after {} ms of silence, but the timeout is {ms} ms",
            away.silent_ms
        );
        let about = About::Both(id, name.clone());
        return if away.silent_ms >= ms {
            Ok(())
        } else {
            fails(about, what)
        };
    }
    let due = known.leaders.due(agent.silent_since, ms);
    if known.now >= due {
        return Ok(());
    }
    let what = format!(
        "conversation {id} was taken from agent {name} at {}, before the timeout at {}",
        known.now.0, due.0
    );
    fails(About::Both(id, name.clone()), what)
}

/// Returns how long, in milliseconds, a conversation's owner may be silent before the lost-agent
/// policy applies.
fn lost_ms(at: &At<'_>, found: &Conversation) -> Option<u64> {
    let rules = plain::rules(at.state, found.pinned, found)?;
    let usual_ms = rules.timers.agent_lost_ms;
    let policy = at.state.plan().map(|plan| &plan.policy);
    Some(match (&at.entry.command, policy) {
        (Command::Lease(lease), Some(policy)) if lease.our_fault => {
            usual_ms.min(policy.lost_site_down_ms)
        }
        (Command::AgentAway(away), Some(policy)) if away.our_fault => {
            usual_ms.min(policy.lost_site_down_ms)
        }
        _ => usual_ms,
    })
}

impl NobodyAbandoned {
    /// Checks that an agent's miss count grows only if an offer expired in the same entry and the
    /// agent was responsible.
    fn check_missed(&self, agent: &Agent) -> Found {
        let none = Vec::new();
        let before = self.misses.get(&agent.name).unwrap_or(&none);
        for pause in &agent.channels {
            let was = before
                .iter()
                .find(|(channel, ..)| *channel == pause.channel);
            let (misses, silent) = was.map_or((0, false), |(_, misses, silent)| (*misses, *silent));
            let grew = pause.misses > misses || (pause.not_responding && !silent);
            let theirs = |(name, queue): &(AgentId, QueueId)| {
                *name == agent.name && !self.spiking.contains(queue)
            };
            let told = self.told.contains(&agent.name);
            if grew && !told && !self.missed.iter().any(theirs) {
                let name = &agent.name;
                let what = format!(
                    "agent {name} was charged with a missed offer on {}, but was not at fault",
                    pause.channel
                );
                return fails(name, what);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::command::Tick;
    use crate::cell::conversation::Gone;
    use crate::cell::tests::support::*;

    fn judged(made: &Made) -> Option<Rule> {
        rule_of(made.judged_by(NobodyAbandoned::of(&made.before)))
    }

    /// Returns the tick in which the first deadline fires, skipping ticks that only reschedule an
    /// extended deadline.
    fn due(floor: &mut Floor) -> Made {
        loop {
            floor.at = floor.cell.next_deadline().expect("a deadline should be set").0;
            let made = Made::apply(floor, Command::tick());
            let put_back = |event: &Event| matches!(event, Event::DeadlinePutBack { .. });
            if !made.events.iter().all(put_back) {
                return made;
            }
        }
    }

    /// Inserts a leader change as the first event of the entry.
    fn with_a_leader(made: &mut Made) {
        let started = Event::LeaderStarted {
            series: 1,
            full: true,
            without_leader_ms: 30_000,
            moved_ms: 0,
        };
        made.events.insert(0, started);
    }

    fn abandoned() -> (Made, ConversationId) {
        let mut floor = Floor::new();
        let ann = floor.open("ann");
        floor.gone(ann, false);
        let made = due(&mut floor);
        assert!(matches!(floor.phase(ann), Phase::Closed(_)));
        (made, ann)
    }

    #[test]
    fn allows_abandonment_after_timeout() {
        let (made, _) = abandoned();
        assert_eq!(judged(&made), None);
    }

    #[test]
    fn detects_abandonment_during_leaderless_time() {
        let (mut made, _) = abandoned();
        with_a_leader(&mut made);
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned));
    }

    #[test]
    fn edge_outage_requires_longer_abandon_timeout() {
        let (mut made, ann) = abandoned();
        let at = made.after(ann).gone.expect("ann should be disconnected").at;
        made.after(ann).gone = Some(Gone {
            at,
            our_fault: true,
        });
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned));
        made.after(ann).gone = None;
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned), "the customer is connected");
    }

    #[test]
    fn detects_miss_caused_by_outage() {
        let (mut floor, _) = asked();
        let mut made = due(&mut floor);
        assert_eq!(judged(&made), None, "ana did not respond");
        made.command = Command::Tick(Tick {
            unreachable: vec![agent("ana")],
        });
        assert_eq!(
            judged(&made),
            Some(Rule::NobodyAbandoned),
            "ana's edge is unreachable"
        );
        made.command = Command::tick();
        with_a_leader(&mut made);
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned), "the leader changed");
        made.events.remove(0);
        let spike = Event::SpikeChanged {
            queue: queue("sales"),
            since: Some(CellTime(0)),
        };
        made.events.insert(0, spike);
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned), "many offers are expiring");
    }

    #[test]
    fn offer_shown_late_is_not_a_miss() {
        let (mut floor, ann) = asked();
        floor.at += 19_000;
        let shown = floor.offer_ref(ann);
        floor.ask(Command::OfferShown(shown)).unwrap();
        let mut made = due(&mut floor);
        assert_eq!(judged(&made), None, "no miss is counted");
        made.events.push(Event::AgentChanged {
            agent: {
                let mut ana = Agent::clone(made.after.agent(&agent("ana")).unwrap());
                ana.channels.push(crate::cell::agent::ChannelPause {
                    channel: channel("web"),
                    misses: 1,
                    pause_ms: 0,
                    missed_at: CellTime(0),
                    until: CellTime(0),
                    not_responding: false,
                });
                ana.into()
            },
        });
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned));
    }

    #[test]
    fn detects_lease_expiry_right_after_leader_change() {
        let (mut floor, ..) = busy();
        floor.leader_starts(0);
        floor.at += 20_000;
        let lost = crate::cell::command::Lease {
            agent: agent("ana"),
            session: floor.session("ana"),
            state: LeaseState::Suspect,
            our_fault: false,
        };
        let mut made = Made::apply(&mut floor, Command::Lease(lost));
        assert_eq!(judged(&made), None, "after three heartbeats");
        with_a_leader(&mut made);
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned));
    }

    #[test]
    fn detects_work_taken_before_lost_timeout() {
        let mut floor = Floor::with(|plan| {
            for queue in plan.queues.values_mut() {
                queue.on_agent_lost = crate::plan::OnAgentLost::Hold;
            }
        });
        floor.log_in("ana");
        let ann = floor.active("ann");
        floor.agent_says(ann, "hello");
        floor.at += 100_000;
        let lost = crate::cell::command::Lease {
            agent: agent("ana"),
            session: floor.session("ana"),
            state: LeaseState::Lost,
            our_fault: false,
        };
        let mut made = Made::apply(&mut floor, Command::Lease(lost));
        assert!(matches!(floor.phase(ann), Phase::OnHold(_)));
        assert_eq!(judged(&made), None);
        let now = made.after.now();
        person(&mut made.after, "ana").silent_since = now;
        assert_eq!(judged(&made), Some(Rule::NobodyAbandoned));
    }
}
