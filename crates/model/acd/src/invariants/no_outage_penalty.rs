//! Invariant: a server-side outage never counts against a customer or an agent.
//!
//! A disconnected customer gets the full abandon timeout while the cell has a leader, and the
//! longer timeout if an outage caused the disconnect. An expired offer does not count as missed if
//! a leader change interrupted it, it was shown late, the agent's edge was unreachable, or many
//! offers were expiring at the time. A new leader does not expire a lease before it has had time to
//! receive heartbeats. An agent does not lose work before the applicable timeout has passed.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{AgentId, CellTime, ChannelId, ConversationId, OfferId, QueueId};

use super::framework::{AppliedEntry, CheckResult, Invariant, ViolationSubject, violated};
use super::shadow::ShadowState;
use super::timers::abandon_timeout_in_any_phase;
use super::{InvariantKind, reference};
use crate::agent::Agent;
use crate::command::{Command, LeaseState};
use crate::conversation::transcript::{HoldReason, ItemKind, RequeueReason};
use crate::conversation::{Conversation, Ending, Phase};
use crate::cross_cell::ReservationOutcome;
use crate::event::Event;
use crate::state::State;
use crate::state::queue_stats::OfferOutcome;

/// Minimum number of agent heartbeat intervals that a new leader must wait before it expires any
/// agent's presence lease.
const HEARTBEATS: u64 = 3;
/// An expired offer does not count as missed if it was shown after more than a quarter of the offer
/// period.
const LATE_DIVISOR: u64 = 4;

#[derive(Default)]
pub(super) struct NoOutagePenalty {
    /// When the agent's client displayed each open offer.
    shown: BTreeMap<OfferId, CellTime>,
    /// Consecutive missed offers per agent and channel, and whether the agent is marked as not
    /// responding.
    misses: BTreeMap<AgentId, Vec<(ChannelId, u32, bool)>>,
    /// Queues in which so many offers are expiring that misses are not counted against agents.
    spiking: BTreeSet<QueueId>,
    /// Agents who are responsible for missing an offer in the current entry, with the offer's
    /// queue.
    missed: BTreeSet<(AgentId, QueueId)>,
    /// Agents with a missed offer that another cell reported in the current entry.
    reported_missed: BTreeSet<AgentId>,
}

impl NoOutagePenalty {
    /// Starts tracking offers and misses from the given state.
    pub(super) fn from_state(state: &State) -> Self {
        let mut rule = Self::default();
        for found in state.conversations() {
            if let Phase::Offered(offered) = &found.phase {
                let open = offered.to.iter();
                let shown = open.filter_map(|offer| Some((offer.id, offer.shown_at?)));
                rule.shown.extend(shown);
            }
        }
        for agent in state.agents.values() {
            rule.track_misses(agent);
        }
        let spiking = state.queues.values().filter(|queue| queue.spike_since.is_some());
        rule.spiking = spiking.map(|queue| queue.name.clone()).collect();
        rule
    }

    fn track_misses(&mut self, agent: &Agent) {
        let misses = agent.backoffs.iter();
        let misses: Vec<_> = misses
            .map(|pause| (pause.channel.clone(), pause.misses, pause.not_responding))
            .collect();
        if misses.is_empty() {
            self.misses.remove(&agent.name);
        } else {
            self.misses.insert(agent.name.clone(), misses);
        }
    }
}

fn fail(about: impl Into<ViolationSubject>, what: impl Into<String>) -> CheckResult {
    violated(InvariantKind::NoOutagePenalty, about, what)
}

impl Invariant for NoOutagePenalty {
    fn on_entry_start(&mut self, _: &ShadowState, _: &AppliedEntry<'_>) -> CheckResult {
        self.missed.clear();
        self.reported_missed.clear();
        Ok(())
    }

    fn on_event(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        event: &Event,
    ) -> CheckResult {
        match event {
            Event::OfferAcked { offer, at, .. } => drop(self.shown.insert(*offer, *at)),
            Event::SpikeChanged { queue, since } => match since {
                Some(_) => drop(self.spiking.insert(queue.clone())),
                None => drop(self.spiking.remove(queue)),
            },
            Event::OfferEnded { offer, conversation, agent, outcome, queue, .. } => {
                let shown = self.shown.remove(offer);
                if *outcome == OfferOutcome::Expired
                    && !is_server_fault(known, at, *conversation, agent, shown)
                {
                    self.missed.insert((agent.clone(), queue.clone()));
                }
            }
            Event::RemoteRequestEnded { offer, outcome: ReservationOutcome::Missed } => {
                return self.check_remote_miss(*offer);
            }
            Event::ReservationReleased { offer, outcome: ReservationOutcome::Missed } => {
                self.reported_missed.extend(known.reserved_agent(*offer).cloned())
            }
            Event::Ended { conversation, how: Ending::Abandoned { .. } }
                if matches!(at.entry.command, Command::Tick(_)) =>
            {
                return check_abandoned(known, at.state, *conversation);
            }
            Event::PhaseChanged { conversation, phase: Phase::OnHold(hold), .. }
                if hold.reason == HoldReason::AgentLost =>
            {
                return check_lost(known, at, *conversation, &hold.agent);
            }
            Event::ItemAdded { conversation, item } if is_agent_lost_requeue(&item.kind) => {
                let tracked = known.tracked(conversation.index);
                if let Some((agent, ..)) = tracked.and_then(|tracked| tracked.taken.first()) {
                    return check_lost(known, at, *conversation, agent);
                }
            }
            Event::AgentChanged { agent } => {
                self.check_missed(agent)?;
                self.track_misses(agent);
                if !suspends_offers_for_outage(&at.entry.command) {
                    return check_lease_expiry(known, at.state, agent);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn prune(&mut self, state: &State) {
        self.shown.retain(|offer, _| state.offered(*offer).is_some());
        self.misses.retain(|name, _| state.agents.contains_key(name));
    }
}

/// Returns true if a transcript item records a requeue caused by a lost agent.
fn is_agent_lost_requeue(kind: &ItemKind) -> bool {
    let reason = RequeueReason::AgentLost;
    *kind == ItemKind::Requeued { reason }
}

/// Returns true if the agent is not responsible for the offer that just expired.
fn is_server_fault(
    known: &ShadowState,
    at: &AppliedEntry<'_>,
    conversation: ConversationId,
    agent: &AgentId,
    shown: Option<CellTime>,
) -> bool {
    let Command::Tick(tick) = &at.entry.command else {
        return true;
    };
    let Some((made_at, period_ms)) =
        known.tracked(conversation.index).and_then(|seen| seen.offered)
    else {
        return false;
    };
    let late = shown.is_some_and(|shown| shown.since_ms(made_at) > period_ms / LATE_DIVISOR);
    late || known.leaders.started_since(made_at) || tick.unreachable.contains(agent)
}

/// Checks that the customer of an abandoned conversation had the full timeout while the cell had a
/// leader.
fn check_abandoned(known: &ShadowState, state: &State, id: ConversationId) -> CheckResult {
    let Some(found) = state.conversation(id) else {
        return Ok(());
    };
    let Some((since, period_ms)) = abandon_timeout_in_any_phase(state, found) else {
        return fail(
            id,
            format!("conversation {id} was abandoned while its customer was connected"),
        );
    };
    if found.first_customer_message().is_some() {
        return fail(id, format!("conversation {id} was abandoned although its customer wrote"));
    }
    let due = known.leaders.due_at(since, period_ms);
    if known.now >= due {
        return Ok(());
    }
    let what = format!(
        "conversation {id} was abandoned at {}, but its customer had until {} to reconnect",
        known.now.0, due.0
    );
    fail(id, what)
}

/// Returns true if a command only stops the offers to an agent whose site is unreachable. That is no
/// penalty, so a new leader may do it at once.
fn suspends_offers_for_outage(command: &Command) -> bool {
    matches!(command, Command::Lease(lease) if lease.our_fault && lease.state == LeaseState::Suspect)
}

/// Checks that an agent is marked as suspect or lost only after the leader has had time to receive
/// heartbeats.
fn check_lease_expiry(known: &ShadowState, state: &State, agent: &Agent) -> CheckResult {
    let is_expired = matches!(agent.lease, LeaseState::Suspect | LeaseState::Lost);
    // Earlier lease changes were checked when they happened.
    if !is_expired || agent.lease_since != known.now {
        return Ok(());
    }
    let heartbeat_ms = state.routing_config().map_or(5_000, |config| config.policy.heartbeat_ms);
    let earliest =
        known.leaders.started_at.map(|at| at.plus_ms(heartbeat_ms.saturating_mul(HEARTBEATS)));
    match earliest {
        Some(earliest) if known.now < earliest => {
            let name = &agent.name;
            let what = format!(
                "the lease of agent {name} expired at {}, before {}, which is {HEARTBEATS} \
                 heartbeats after the leader started",
                known.now.0, earliest.0
            );
            fail(name, what)
        }
        _ => Ok(()),
    }
}

/// Checks that a lost agent's conversation is not held or requeued before the applicable timeout.
fn check_lost(
    known: &ShadowState,
    at: &AppliedEntry<'_>,
    id: ConversationId,
    name: &AgentId,
) -> CheckResult {
    let state = at.state;
    let (Some(found), Some(agent)) = (state.conversation(id), state.agents.get(name)) else {
        return Ok(());
    };
    let Some(ms) = lost_timeout_ms(at, found) else {
        return Ok(());
    };
    // For a remote agent, their own cell reports how long they were silent.
    if let Command::RemoteAgentPresence(away) = &at.entry.command {
        let what = format!(
            "conversation {id} was taken from agent {name} after {} ms of silence, but the timeout is {ms} ms",
            away.silent_ms
        );
        let about = ViolationSubject::ConversationAndAgent(id, name.clone());
        return if away.silent_ms >= ms { Ok(()) } else { fail(about, what) };
    }
    let due = known.leaders.due_at(agent.silent_since, ms);
    if known.now >= due {
        return Ok(());
    }
    let what = format!(
        "conversation {id} was taken from agent {name} at {}, before the timeout at {}",
        known.now.0, due.0
    );
    fail(ViolationSubject::ConversationAndAgent(id, name.clone()), what)
}

/// Returns how long, in milliseconds, a conversation's owner may be silent before the lost-agent
/// policy applies.
fn lost_timeout_ms(at: &AppliedEntry<'_>, found: &Conversation) -> Option<u64> {
    let rules = reference::rules(at.state, found.pinned, found)?;
    let usual_ms = rules.timers.agent_lost_ms;
    let policy = at.state.routing_config().map(|config| &config.policy);
    Some(match (&at.entry.command, policy) {
        (Command::Lease(lease), Some(policy)) if lease.our_fault => {
            usual_ms.min(policy.agent_lost_site_down_timeout_ms)
        }
        (Command::RemoteAgentPresence(away), Some(policy)) if away.our_fault => {
            usual_ms.min(policy.agent_lost_site_down_timeout_ms)
        }
        _ => usual_ms,
    })
}

impl NoOutagePenalty {
    /// Checks that a remote offer that counts as missed was the agent's fault.
    fn check_remote_miss(&self, offer: OfferId) -> CheckResult {
        let mut missed = self.missed.iter();
        if missed.any(|(_, queue)| !self.spiking.contains(queue)) {
            return Ok(());
        }
        let what = format!("offer {offer} was counted as missed, but the agent was not at fault");
        fail(ViolationSubject::Cell, what)
    }

    /// Checks that an agent's miss count grows only if an offer expired in the same entry and the
    /// agent was responsible.
    fn check_missed(&self, agent: &Agent) -> CheckResult {
        let none = Vec::new();
        let before = self.misses.get(&agent.name).unwrap_or(&none);
        for pause in &agent.backoffs {
            let was = before.iter().find(|(channel, ..)| *channel == pause.channel);
            let (misses, silent) = was.map_or((0, false), |(_, misses, silent)| (*misses, *silent));
            let grew = pause.misses > misses || (pause.not_responding && !silent);
            let is_own_miss = |(name, queue): &(AgentId, QueueId)| {
                *name == agent.name && !self.spiking.contains(queue)
            };
            let reported_missed = self.reported_missed.contains(&agent.name);
            if grew && !reported_missed && !self.missed.iter().any(is_own_miss) {
                let name = &agent.name;
                let what = format!(
                    "agent {name} was charged with a missed offer on {}, but was not at fault",
                    pause.channel
                );
                return fail(name, what);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;
    use crate::command::Tick;
    use crate::conversation::CustomerDisconnect;
    use crate::testing::*;

    fn violation(fixture: &EntryFixture) -> Option<InvariantKind> {
        rule_of(fixture.check_with(NoOutagePenalty::from_state(&fixture.before)))
    }

    /// Returns the tick in which the first deadline fires, skipping ticks that only reschedule an
    /// extended deadline.
    fn due(acd: &mut TestAcd) -> EntryFixture {
        loop {
            acd.now_ms = acd.cell.next_deadline().expect("a deadline should be set").0;
            let fixture = EntryFixture::apply(acd, Command::tick());
            let is_reschedule = |event: &Event| matches!(event, Event::DeadlineRescheduled { .. });
            if !fixture.events.iter().all(is_reschedule) {
                return fixture;
            }
        }
    }

    /// Inserts a leader change as the first event of the entry.
    fn insert_leader_change(fixture: &mut EntryFixture) {
        let started =
            Event::LeaderStarted { series: 1, full: true, without_leader_ms: 30_000, moved_ms: 0 };
        fixture.events.insert(0, started);
    }

    fn abandoned() -> (EntryFixture, ConversationId) {
        let mut acd = TestAcd::new();
        let mut open = acd.open_command("ann");
        open.body = None;
        let ann = acd.opened(open).conversation;
        acd.disconnect_customer(ann, false);
        let fixture = due(&mut acd);
        assert!(matches!(acd.phase(ann), Phase::Closed(_)));
        (fixture, ann)
    }

    #[test]
    fn allows_abandonment_after_timeout() {
        let (fixture, _) = abandoned();
        assert_eq!(violation(&fixture), None);
    }

    #[test]
    fn detects_abandonment_during_leaderless_time() {
        let (mut fixture, _) = abandoned();
        insert_leader_change(&mut fixture);
        assert_eq!(violation(&fixture), Some(InvariantKind::NoOutagePenalty));
    }

    #[test]
    fn edge_outage_requires_longer_abandon_timeout() {
        let (mut fixture, ann) = abandoned();
        let at = fixture.after(ann).disconnect.expect("ann should be disconnected").at;
        fixture.after(ann).disconnect = Some(CustomerDisconnect { at, our_fault: true });
        assert_eq!(violation(&fixture), Some(InvariantKind::NoOutagePenalty));
        fixture.after(ann).disconnect = None;
        assert_eq!(
            violation(&fixture),
            Some(InvariantKind::NoOutagePenalty),
            "the customer is connected"
        );
    }

    #[test]
    fn detects_miss_caused_by_outage() {
        let (mut acd, _) = cell_with_open_offer();
        let mut fixture = due(&mut acd);
        assert_eq!(violation(&fixture), None, "ana did not respond");
        fixture.command = Command::Tick(Tick { unreachable: vec![agent("ana")] });
        assert_eq!(
            violation(&fixture),
            Some(InvariantKind::NoOutagePenalty),
            "ana's edge is unreachable"
        );
        fixture.command = Command::tick();
        insert_leader_change(&mut fixture);
        assert_eq!(violation(&fixture), Some(InvariantKind::NoOutagePenalty), "the leader changed");
        fixture.events.remove(0);
        let spike = Event::SpikeChanged { queue: queue("sales"), since: Some(CellTime(0)) };
        fixture.events.insert(0, spike);
        assert_eq!(
            violation(&fixture),
            Some(InvariantKind::NoOutagePenalty),
            "many offers are expiring"
        );
    }

    #[test]
    fn offer_shown_late_is_not_a_miss() {
        let (mut acd, ann) = cell_with_open_offer();
        acd.now_ms += 19_000;
        let shown = acd.offer_ref(ann);
        acd.submit(Command::AckOffer(shown)).unwrap();
        let mut fixture = due(&mut acd);
        assert_eq!(violation(&fixture), None, "no miss is counted");
        fixture.events.push(Event::AgentChanged {
            agent: {
                let mut ana = Agent::clone(fixture.after.agent(&agent("ana")).unwrap());
                ana.backoffs.push(crate::agent::ChannelBackoff {
                    channel: channel("web"),
                    misses: 1,
                    backoff_ms: 0,
                    missed_at: CellTime(0),
                    until: CellTime(0),
                    not_responding: false,
                });
                ana.into()
            },
        });
        assert_eq!(violation(&fixture), Some(InvariantKind::NoOutagePenalty));
    }

    #[test]
    fn detects_lease_expiry_right_after_leader_change() {
        let (mut acd, ..) = cell_with_busy_agent();
        acd.start_leader(0);
        acd.now_ms += 20_000;
        let lost = crate::command::Lease {
            agent: agent("ana"),
            session: acd.session("ana"),
            state: LeaseState::Suspect,
            our_fault: false,
        };
        let mut fixture = EntryFixture::apply(&mut acd, Command::Lease(lost));
        assert_eq!(violation(&fixture), None, "after three heartbeats");
        insert_leader_change(&mut fixture);
        assert_eq!(violation(&fixture), Some(InvariantKind::NoOutagePenalty));
    }

    #[test]
    fn detects_work_taken_before_lost_timeout() {
        let mut acd = TestAcd::with(|config| {
            for queue in config.queues.values_mut() {
                queue.on_agent_lost = types::routing_config::OnAgentLost::Hold;
            }
        });
        acd.log_in("ana");
        let ann = acd.open_and_accept("ann");
        acd.agent_sends(ann, "hello");
        acd.now_ms += 100_000;
        let lost = crate::command::Lease {
            agent: agent("ana"),
            session: acd.session("ana"),
            state: LeaseState::Lost,
            our_fault: false,
        };
        let mut fixture = EntryFixture::apply(&mut acd, Command::Lease(lost));
        assert!(matches!(acd.phase(ann), Phase::OnHold(_)));
        assert_eq!(violation(&fixture), None);
        let now = fixture.after.now();
        agent_mut(&mut fixture.after, "ana").silent_since = now;
        assert_eq!(violation(&fixture), Some(InvariantKind::NoOutagePenalty));
    }
}
