//! Computes all timers of a conversation from its record.
//!
//! The state machine's deadline index holds only the earliest timer. This module computes all of
//! them, independently of that index. `deadlines_fire_once` checks that they fire.

use types::ids::CellTime;
use types::routing_config::{OnAgentLost, QueueConfig, QueueTimers, WrapUpMode};

use super::leader_history::LeaderHistory;
use super::reference;
use crate::agent::Agent;
use crate::command::LeaseState;
use crate::command::idempotency::IDEMPOTENCY_TTL_MS;
use crate::conversation::transcript::HoldReason;
use crate::conversation::{Active, Conversation, Exclusivity, OnHold, Phase, Waiting};
use crate::state::State;
use crate::state::deadlines::{MATCH_DEFERRAL_MS, REMOTE_CALL_POLL_MS, Timer};

/// The timers of an active conversation that apply only to a live chat.
const CHAT_TIMERS: [Timer; 4] =
    [Timer::FirstReplyReclaim, Timer::FirstReplyWarn, Timer::SilenceHold, Timer::SilenceWarn];

/// A running timer, with its start time and due time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ArmedTimer {
    pub(super) timer: Timer,
    pub(super) since: CellTime,
    pub(super) due: CellTime,
}

impl ArmedTimer {
    /// Returns true if both timers have the same kind and start time.
    pub(super) fn is_same_timer(&self, other: &Self) -> bool {
        self.timer == other.timer && self.since == other.since
    }
}

/// Collects the timers of one conversation.
struct TimerCollector<'l> {
    leaders: &'l LeaderHistory,
    all: Vec<ArmedTimer>,
}

impl TimerCollector<'_> {
    /// Adds a timer whose due time is postponed when the Raft leader changes.
    fn add_extendable(&mut self, timer: Timer, since: CellTime, period_ms: u64) {
        let due = self.leaders.due_at(since, period_ms);
        self.all.push(ArmedTimer { timer, since, due });
    }

    fn add_fixed(&mut self, timer: Timer, since: CellTime, period_ms: u64) {
        let due = since.plus_ms(period_ms);
        self.all.push(ArmedTimer { timer, since, due });
    }
}

/// Returns all running timers of a conversation.
pub(super) fn armed(
    state: &State,
    leaders: &LeaderHistory,
    found: &Conversation,
) -> Vec<ArmedTimer> {
    let all = Vec::new();
    let mut timers = TimerCollector { leaders, all };
    if found.quarantined.is_some() {
        return timers.all;
    }
    if let Phase::Closed(closed) = &found.phase {
        if closed.sealed.is_none() {
            let since = closed.at.max(last_request_time(state, found));
            timers.add_fixed(Timer::Seal, since, IDEMPOTENCY_TTL_MS);
        }
        return timers.all;
    }
    let Some(rules) = reference::rules(state, found.pinned, found) else {
        return timers.all;
    };
    match &found.phase {
        Phase::Bot | Phase::Closed(_) => {}
        Phase::Queued(waiting) => add_queued_timers(state, found, waiting, &mut timers),
        Phase::Offered(offer) => {
            timers.add_extendable(Timer::OfferExpiry, offer.made_at, offer.period_ms);
        }
        Phase::Active(active) => {
            let is_remote = state.remote_agent_of(found).is_some();
            let owner = state.agents.get(&active.agent).filter(|_| !is_remote);
            add_active_timers(owner.map(|owner| &**owner), &rules.timers, active, &mut timers);
        }
        Phase::OnHold(hold) => add_hold_timers(state, found, hold, rules, &mut timers),
        Phase::WrapUp(wrap_up) if wrap_up.mode != WrapUpMode::Mandatory => {
            timers.add_fixed(Timer::WrapUpTimeout, wrap_up.since, wrap_up.limit_ms);
        }
        Phase::WrapUp(_) => {}
    }
    if let Some((since, period_ms)) = disconnection(state, found) {
        timers.add_extendable(Timer::AbandonTimeout, since, period_ms);
    }
    if found.asynchronous {
        timers.all.retain(|armed| runs_when_asynchronous(found, armed.timer));
        add_silence_close(found, &rules.timers, &mut timers);
    }
    if found.is_call() {
        timers.all.retain(|armed| !CHAT_TIMERS.contains(&armed.timer));
        let is_released =
            reference::is_queued(found) && reference::exclusive_agent(found).is_none();
        if is_released && found.is_bound_to_agent() {
            timers.add_fixed(Timer::AbandonTimeout, found.entered_at, 0);
        }
    } else if found.asynchronous && found.phase == Phase::Bot {
        let since = found.customer_acted_at();
        timers.add_extendable(Timer::AbandonTimeout, since, rules.timers.hold_close_ms);
    }
    timers.all
}

fn add_queued_timers(
    state: &State,
    found: &Conversation,
    waiting: &Waiting,
    timers: &mut TimerCollector<'_>,
) {
    if let Exclusivity::For { since, ms } = waiting.exclusivity {
        timers.add_extendable(Timer::PreferenceEnds, since, ms);
    }
    if let Some(since) = state.meta.deferred_matches.get(&found.id.index) {
        timers.add_fixed(Timer::DeferralEnds, *since, MATCH_DEFERRAL_MS);
    }
    let passes = found.skipped_agents.iter();
    passes.for_each(|passed| timers.add_fixed(Timer::SkipEnds, passed.until, 0));
    let classed = reference::rules(state, found.class_config_version, found);
    let next = classed.and_then(|rules| rules.overflow.get(usize::from(found.overflow_steps)));
    if let (Some(next), Exclusivity::No) = (next, waiting.exclusivity) {
        let at = found.entered_at.plus_ms(next.after_ms);
        timers.add_fixed(Timer::Overflow, at, 0);
    }
}

fn add_silence_close(found: &Conversation, periods: &QueueTimers, timers: &mut TimerCollector<'_>) {
    let restarted_at = match &found.phase {
        Phase::Active(active) => active.since,
        Phase::Queued(_) => found.returned_at,
        _ => return,
    };
    if let Some(answered_at) = found.routing.answered_at {
        let since = answered_at.max(restarted_at);
        timers.add_extendable(Timer::SilenceClose, since, periods.customer_idle_hold_ms);
    }
}

/// Returns true if a timer of a live chat also applies to an asynchronous conversation.
fn runs_when_asynchronous(found: &Conversation, timer: Timer) -> bool {
    match timer {
        Timer::HoldTimeout => {
            matches!(&found.phase, Phase::OnHold(hold) if hold.reason == HoldReason::CustomerSilent || hold.during_call)
        }
        _ => !CHAT_TIMERS.contains(&timer),
    }
}

/// Returns the time of the newest idempotency record that a retry could still need.
fn last_request_time(state: &State, found: &Conversation) -> CellTime {
    let customer = state.customer_of(found);
    let last = customer.filter(|customer| customer.last == Some(found.id));
    let opens = last.map_or(&[][..], |customer| &customer.requests);
    let rows = found.requests.iter().chain(opens);
    rows.map(|row| row.at).max().unwrap_or_default()
}

fn add_active_timers(
    owner: Option<&Agent>,
    periods: &QueueTimers,
    active: &Active,
    timers: &mut TimerCollector<'_>,
) {
    if !active.replied {
        add_first_reply_timers(
            active.since,
            active.first_reply_spent_ms,
            active.first_reply_warned,
            periods,
            timers,
        );
    }
    if let Some(since) = active.awaiting_customer {
        timers.add_extendable(Timer::SilenceHold, since, periods.customer_idle_hold_ms);
        if !active.silence_warned {
            timers.add_extendable(Timer::SilenceWarn, since, periods.customer_idle_warning_ms);
        }
    }
    add_lost_timer(owner.filter(|_| !active.lost_handled), periods, timers);
}

fn add_hold_timers(
    state: &State,
    found: &Conversation,
    hold: &OnHold,
    rules: &QueueConfig,
    timers: &mut TimerCollector<'_>,
) {
    if !hold.during_call {
        timers.add_fixed(Timer::HoldTimeout, hold.since, rules.timers.hold_close_ms);
    } else if state.remote_agent_of(found).is_some() {
        timers.add_fixed(Timer::HoldTimeout, hold.since, REMOTE_CALL_POLL_MS);
    }
    let needs_agent = if found.asynchronous {
        hold.reason != HoldReason::CustomerSilent
    } else {
        rules.on_agent_lost == OnAgentLost::Requeue && found.is_held_awaiting_reply()
    };
    let should_requeue_when_agent_lost = needs_agent && state.remote_agent_of(found).is_none();
    let holder = state.agents.get(&hold.agent).filter(|_| should_requeue_when_agent_lost);
    add_lost_timer(holder.map(|holder| &**holder), &rules.timers, timers);
    if !hold.replied && hold.reason == HoldReason::ByAgent && !hold.during_call {
        add_first_reply_timers(
            hold.since,
            hold.first_reply_spent_ms,
            hold.first_reply_warned,
            &rules.timers,
            timers,
        );
    }
}

fn add_first_reply_timers(
    since: CellTime,
    spent_ms: u64,
    warned: bool,
    periods: &QueueTimers,
    timers: &mut TimerCollector<'_>,
) {
    // Time spent in earlier phases counts, unless a leader change has fully restarted the timeouts
    // since.
    let spent_ms = if timers.leaders.full_since > since { 0 } else { spent_ms };
    let left = |period_ms: u64| period_ms.saturating_sub(spent_ms);
    let (warn, reclaim) = (periods.first_reply_warn_ms, periods.first_reply_reclaim_ms);
    timers.add_extendable(Timer::FirstReplyReclaim, since, left(reclaim));
    if !warned {
        timers.add_extendable(Timer::FirstReplyWarn, since, left(warn));
    }
}

/// Adds the timer for the queue's `on_agent_lost` policy if the agent's client has stopped
/// responding.
fn add_lost_timer(agent: Option<&Agent>, periods: &QueueTimers, timers: &mut TimerCollector<'_>) {
    if let Some(lost) = agent.filter(|agent| agent.lease == LeaseState::Lost) {
        timers.add_extendable(Timer::OwnerLost, lost.silent_since, periods.agent_lost_ms);
    }
}

/// Returns the start and length in milliseconds of a waiting customer's abandon timeout, if it is
/// running.
pub(super) fn disconnection(state: &State, found: &Conversation) -> Option<(CellTime, u64)> {
    if !matches!(found.phase, Phase::Bot | Phase::Queued(_) | Phase::Offered(_)) {
        return None;
    }
    abandon_timeout_in_any_phase(state, found)
}

/// Returns the start and length in milliseconds of the abandon timeout, regardless of the
/// conversation's phase.
pub(super) fn abandon_timeout_in_any_phase(
    state: &State,
    found: &Conversation,
) -> Option<(CellTime, u64)> {
    if found.asynchronous || found.is_call() {
        return None;
    }
    let config = state.routing_config_at(found.pinned);
    let pinned = config.and_then(|config| config.channels.get(&found.channel));
    let channel = pinned.unwrap_or_else(|| state.channel(&found.channel));
    let (at, period_ms) = match found.disconnect {
        Some(disconnection) if disconnection.our_fault => {
            (disconnection.at, channel.abandon_timeout_outage_ms)
        }
        Some(disconnection) => (disconnection.at, channel.abandon_timeout_ms),
        None if found.attached_once => return None,
        // The only item is the one that has ended the conversation, so it did not start the timeout.
        None if found.phase.is_over() && found.items.iter().count() == 1 => {
            (found.created_at, channel.abandon_timeout_outage_ms)
        }
        None => (found.customer_acted_at(), channel.abandon_timeout_outage_ms),
    };
    Some((at.max(found.returned_at), period_ms))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;
    use crate::state::deadlines::first_due;

    #[test]
    fn earliest_timer_matches_state_machine_deadline() {
        let (mut acd, ann, bob) = cell_with_busy_agent();
        acd.disconnect_customer(bob, false);
        let state = acd.state();
        let leaders = LeaderHistory::from_state(state);
        for id in [ann, bob] {
            let found = acd.conversation(id);
            let all = armed(state, &leaders, found);
            let first = all.iter().map(|armed| (armed.due, armed.timer)).min();
            assert!(first.is_some());
            assert_eq!(first, first_due(state, found));
        }
    }
}
