//! The SLA clock, which counts business time while a ticket is new, open or snoozed.
//!
//! Invariant: the ticket records each warning, breach and escalation in the transaction that
//! announces it, so none is repeated or lost, whichever node takes the step.

use service_kit::{BusinessTime, MINUTE_MS, named_hours};

use crate::edit::{Actor, Edit};
use crate::model::{Policy, TIER_MAX};
use crate::stored::{Progress, SlaClock};
use crate::v1::{
    EntryKind, NotificationKind, RuleTrigger, SlaPolicy, SlaState, SlaTarget, TicketSla,
    TicketStatus,
};

/// Returns the opening hours with this name. Every minute counts if there are none.
pub(crate) fn business_time(policy: &Policy, name: &str) -> BusinessTime {
    BusinessTime(policy.routing.as_deref().and_then(|config| named_hours(config, name)))
}

/// Returns the business times of a target's warning and breach, in milliseconds.
fn thresholds(clock: &SlaClock, target: &SlaTarget) -> (u64, u64) {
    let breach_ms = u64::from(target.minutes) * MINUTE_MS;
    match u64::from(clock.warning_percent) {
        0 => (breach_ms, breach_ms),
        percent => (breach_ms * percent / 100, breach_ms),
    }
}

/// Returns the step that a target has reached by now.
fn reached(clock: &SlaClock, target: Option<&SlaTarget>) -> Progress {
    match target.map(|target| thresholds(clock, target)) {
        Some((_, breach_ms)) if clock.used_ms >= breach_ms => Progress::Breached,
        Some((warning_ms, _)) if clock.used_ms >= warning_ms => Progress::Warned,
        _ => Progress::Unspecified,
    }
}

/// Returns true if a target was missed and its work is still not done.
fn is_overdue(clock: &SlaClock) -> bool {
    clock.resolution() == Progress::Breached
        || (!clock.responded && clock.first_response() == Progress::Breached)
}

impl Edit<'_> {
    /// Advances the clock to now, and takes the steps that are due. Every edit starts with this, so
    /// a reply just after a deadline is a breach even if the timer has not fired yet.
    pub(crate) fn advance_sla(&mut self) {
        let clock = &mut self.clock;
        let now_ms = self.now_ms;
        if clock.since_wall_ms == 0 {
            return;
        }
        let time = business_time(self.policy, &clock.hours);
        clock.used_ms += time.between(clock.since_wall_ms, now_ms);
        clock.since_wall_ms = clock.since_wall_ms.max(now_ms);
        let sla = self.ticket.sla.clone().unwrap_or_default();
        let first = reached(clock, sla.first_response.as_ref().filter(|_| !clock.responded));
        let resolution = reached(clock, sla.resolution.as_ref());
        let mut steps = Vec::new();
        if first > clock.first_response() {
            clock.set_first_response(first);
            steps.push(("first_response", first));
        }
        if resolution > clock.resolution() {
            clock.set_resolution(resolution);
            steps.push(("resolution", resolution));
        }
        let is_due = steps.iter().any(|step| step.1 == Progress::Breached)
            || (1..=clock.used_ms).contains(&clock.escalate_at_used_ms);
        let interval_ms = u64::from(clock.escalation_minutes) * MINUTE_MS;
        if is_due {
            clock.escalate_at_used_ms = clock.used_ms + interval_ms;
        }
        let actor = std::mem::replace(&mut self.actor, Actor::system());
        for (target, step) in steps {
            self.announce(target, step);
        }
        if is_due && interval_ms > 0 && self.ticket.tier < TIER_MAX {
            self.raise_tier("");
        }
        self.actor = actor;
    }

    fn announce(&mut self, target: &str, step: Progress) {
        let (entry, notification, event) = match step {
            Progress::Breached => {
                self.triggers.push(RuleTrigger::SlaBreached);
                let entry = EntryKind::SlaBreached;
                (entry, NotificationKind::SlaBreached, "ticket.sla_breached")
            }
            _ => {
                let entry = EntryKind::SlaWarning;
                (entry, NotificationKind::SlaWarning, "ticket.sla_warning")
            }
        };
        self.log(entry, target);
        self.notify_responsible(notification);
        self.emit(event, &[("target", target)]);
    }

    /// Applies the matching policy, starts or stops the clock, and updates the deadlines. Returns
    /// when the next step is due in Unix milliseconds, or 0 if there is none.
    pub(crate) fn plan_sla(&mut self) -> u64 {
        let (ticket, clock, now_ms) = (&mut self.ticket, &mut self.clock, self.now_ms);
        let is_call = ticket.is_phone() && !ticket.conversation_ids.is_empty();
        // A customer who was only called has asked for nothing.
        let is_outbound_call = is_call && !self.record.shows_customer;
        let mut policies = self.policy.settings.sla_policies.iter();
        let matching = policies.find(|policy| !ticket.problem && ticket.meets(&policy.conditions));
        if ticket.is_active() && (matching.is_some() || ticket.sla.is_some()) {
            let sla = ticket.sla.get_or_insert_default();
            adopt(sla, clock, matching.cloned().unwrap_or_default());
            sla.first_response.take_if(|_| ticket.internal || is_outbound_call);
        }
        let is_done = !ticket.is_active();
        let is_running = !is_done && ticket.status() != TicketStatus::Pending;
        clock.since_wall_ms = u64::from(is_running) * clock.since_wall_ms.max(now_ms);
        if !is_overdue(clock) || clock.escalation_minutes == 0 || ticket.tier >= TIER_MAX {
            clock.escalate_at_used_ms = 0;
        }
        let Some(sla) = &mut ticket.sla else {
            return 0;
        };
        let time = business_time(self.policy, &clock.hours);
        let at =
            |used_ms: u64| time.after(clock.since_wall_ms, used_ms.saturating_sub(clock.used_ms));
        let mut steps = vec![clock.escalate_at_used_ms];
        let mut deadlines = Vec::new();
        for (target, progress, is_done) in [
            (&mut sla.first_response, clock.first_response(), clock.responded),
            (&mut sla.resolution, clock.resolution(), is_done),
        ] {
            sla.breached |= progress == Progress::Breached;
            let Some(target) = target else { continue };
            let (warning_ms, breach_ms) = thresholds(clock, target);
            let (state, step_ms) = match progress {
                Progress::Breached => (SlaState::Breached, 0),
                _ if is_done => (SlaState::Met, 0),
                _ if !is_running => (SlaState::Paused, 0),
                Progress::Warned => (SlaState::Warning, breach_ms),
                Progress::Unspecified => (SlaState::Running, warning_ms),
            };
            target.set_state(state);
            target.due_wall_ms = match state {
                _ if is_done || !is_running => 0,
                SlaState::Breached if target.due_wall_ms != 0 => target.due_wall_ms.min(now_ms),
                SlaState::Breached => now_ms,
                _ => at(breach_ms),
            };
            steps.push(step_ms);
            deadlines.push(target.due_wall_ms);
        }
        let earliest = |times: Vec<u64>| times.into_iter().filter(|time| *time != 0).min();
        sla.due_wall_ms = earliest(deadlines).unwrap_or(0);
        earliest(steps).filter(|_| is_running).map_or(0, at)
    }
}

/// Takes over a policy's targets. The time that was used and the steps that were taken remain.
fn adopt(sla: &mut TicketSla, clock: &mut SlaClock, policy: SlaPolicy) {
    for (target, minutes) in [
        (&mut sla.first_response, policy.first_response_minutes),
        (&mut sla.resolution, policy.resolution_minutes),
    ] {
        let earlier = target.take().unwrap_or_default();
        *target = (minutes > 0).then_some(SlaTarget { minutes, ..earlier });
    }
    sla.policy = policy.name;
    clock.hours = policy.hours;
    clock.warning_percent = policy.warning_percent;
    clock.escalation_minutes = policy.escalation_minutes;
}
