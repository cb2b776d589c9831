//! The deadlines of a ticket, which count business time while it is new, open or snoozed.
//!
//! [`crate::model::Targets`] says what applies, and `wait` says when the customer waits for a reply.
//!
//! Invariants: the ticket records each warning, breach and escalation in the transaction that
//! announces it, so none is repeated or lost, whichever node takes the step. No later change of the
//! ticket or of its targets takes a breach back.

use kit::{BusinessTime, Stored};

use crate::clock::countdown::{business_time, earliest};
use crate::edit::events::TicketEvent;
use crate::edit::{Actor, Edit};
use crate::model::policy::{Policy, TIER_MAX};
use crate::stored::{Countdown, Progress, TicketRecord, Wait};
use crate::v1::{EntryKind, NotificationKind, RuleTrigger, TicketSla, TicketStatus};

/// Returns true if a ticket's deadlines were planned with other targets or opening hours.
pub(crate) fn changes_deadlines(policy: &Policy, read: &Stored<TicketRecord>) -> bool {
    let mut edit = Edit::resume(policy, read.clone(), Actor::system());
    let planned = edit.clock.clone();
    edit.plan_sla();
    // An import in which no one waits has no deadlines until it is first changed.
    planned.planned_wall_ms != 0
        && (edit.clock != planned || edit.ticket.sla != read.value.ticket().sla)
}

/// Updates the reply deadline and the timer of an imported ticket. It keeps no entry, notification
/// or escalation, because the other help desk may still be in use.
pub(crate) fn plan_import(record: &mut TicketRecord, policy: &Policy) {
    if record.rule_state.is_some() && record.ticket().is_active() {
        // The ticket has changed here, so its timer makes an ordinary edit.
        record.due_wall_ms = policy.now_ms;
        return;
    }
    let read = Stored { value: record.clone(), revision: 0 };
    let mut edit = Edit::new(policy, read, Actor::system());
    edit.settle_imported_wait();
    if edit.clock.wait.is_some() {
        edit.plan_sla();
    }
    edit.ticket.assignee.clone_from(&record.ticket().assignee);
    let release_ms = edit.plan_import_release();
    let due_ms = earliest([edit.sla_due_ms(), edit.ticket.snoozed_until_wall_ms, release_ms]);
    // The timer of a ticket that is not active would delete it.
    record.due_wall_ms = if edit.ticket.is_active() { due_ms } else { 0 };
    let ticket = record.ticket.get_or_insert_default();
    ticket.released = edit.ticket.released;
    ticket.sla = edit.ticket.sla;
    record.clock = Some(edit.clock);
}

impl Edit<'_> {
    /// Returns the opening hours in which the ticket's deadlines count.
    pub(crate) fn business_time(&self) -> BusinessTime {
        business_time(self.policy, &self.policy.targets(&self.ticket).hours)
    }

    /// Takes the steps that are due. Every edit starts with this, so a reply just after a deadline is
    /// a breach even if the timer has not fired yet.
    pub(crate) fn advance_sla(&mut self) {
        let now_ms = self.now_ms();
        if !self.ticket.is_active() || !(1..=now_ms).contains(&self.sla_due_ms()) {
            return;
        }
        let clock = &mut self.clock;
        let reply = clock.wait.as_mut().and_then(|wait| wait.countdown.as_mut()?.advance(now_ms));
        let resolution = clock.resolution.as_mut().and_then(|countdown| countdown.advance(now_ms));
        let reply_name = if clock.responded { "next_response" } else { "first_response" };
        let is_breach = [reply, resolution].contains(&Some(Progress::Breached));
        clock.is_breached |= is_breach;
        let actor = std::mem::replace(&mut self.actor, Actor::system());
        for (target, step) in [(reply_name, reply), ("resolution", resolution)] {
            if let Some(step) = step {
                self.announce(target, step);
            }
        }
        if is_breach || (1..=now_ms).contains(&self.clock.escalation_wall_ms) {
            self.clock.escalation_wall_ms = 0;
            if self.policy.targets(&self.ticket).escalation_ms > 0 && self.ticket.tier < TIER_MAX {
                self.raise_tier("");
            }
        }
        self.actor = actor;
    }

    fn announce(&mut self, target: &str, step: Progress) {
        let (entry, notification, event) = match step {
            Progress::Breached => {
                self.occasion.add(RuleTrigger::SlaBreached);
                let entry = EntryKind::SlaBreached;
                (entry, NotificationKind::SlaBreached, TicketEvent::SlaBreached { target })
            }
            _ => {
                let entry = EntryKind::SlaWarning;
                (entry, NotificationKind::SlaWarning, TicketEvent::SlaWarning { target })
            }
        };
        self.log(entry, target);
        self.notify_responsible(notification);
        self.emit(event);
    }

    fn running_countdowns(&self) -> impl Iterator<Item = &Countdown> {
        let reply = self.clock.wait.iter().flat_map(|wait| &wait.countdown);
        reply.chain(&self.clock.resolution).filter(|countdown| countdown.since_wall_ms != 0)
    }

    /// Returns when the next step is due in Unix milliseconds, or 0 if there is none.
    pub(crate) fn sla_due_ms(&self) -> u64 {
        let steps = self.running_countdowns().map(Countdown::next_step_ms);
        earliest(steps.chain([self.clock.escalation_wall_ms]))
    }

    /// Applies the ticket's targets, starts or stops its countdowns, and shows their deadlines.
    pub(crate) fn plan_sla(&mut self) {
        let targets = self.policy.targets(&self.ticket);
        let now_ms = self.now_ms();
        let clock = &mut self.clock;
        clock.planned_wall_ms = now_ms;
        let status = self.ticket.status();
        let reply_ms = if clock.responded { targets.next_reply_ms } else { targets.first_reply_ms };
        let wait = clock.wait.as_mut().filter(|wait| wait.is_open());
        let reply = wait.and_then(|wait| wait.countdown.as_mut());
        for (countdown, target_ms) in
            [(reply, reply_ms), (clock.resolution.as_mut(), targets.resolution_ms)]
        {
            let Some(countdown) = countdown else { continue };
            if self.ticket.is_active() {
                countdown.run(self.policy, &targets, target_ms, now_ms);
            }
            // The countdowns of a merged ticket run on, because the remaining one takes them over.
            if matches!(status, TicketStatus::Pending | TicketStatus::Resolved) {
                countdown.stop(self.policy, now_ms);
            }
        }
        if self.state.is_live()
            && let Some(resolution) = &mut clock.resolution
        {
            resolution.clear_deadline();
        }
        // An import has no countdown for its resolution, and does not escalate, until it is changed.
        let is_overdue = self.clock.resolution.is_some()
            && self.running_countdowns().any(Countdown::is_breached);
        if !is_overdue || targets.escalation_ms == 0 || self.ticket.tier >= TIER_MAX {
            self.clock.escalation_wall_ms = 0;
        } else if self.clock.escalation_wall_ms == 0 {
            let time = self.business_time();
            self.clock.escalation_wall_ms = time.after(now_ms, targets.escalation_ms);
        }
        self.show_sla(targets.policy);
    }

    fn show_sla(&mut self, policy: String) {
        let ended = self.ticket.sla.take().filter(|_| !self.ticket.is_active());
        let ticket = &self.ticket;
        let clock = &self.clock;
        let reply =
            |wait: &Wait| wait.countdown.as_ref()?.to_target(ticket, wait.replier.is_some());
        let first = clock.wait.iter().chain(&clock.first_wait).find(|wait| wait.is_first);
        let first_response = first.and_then(reply);
        let next_response = clock.wait.as_ref().filter(|wait| !wait.is_first).and_then(reply);
        let is_resolved = ticket.status() == TicketStatus::Resolved && !ticket.spam;
        let resolution = clock
            .resolution
            .as_ref()
            .and_then(|countdown| countdown.to_target(ticket, is_resolved));
        let shown = [&first_response, &next_response, &resolution].into_iter().flatten();
        self.ticket.sla = Some(TicketSla {
            policy: ended.map_or(policy, |sla| sla.policy),
            due_wall_ms: earliest(shown.map(|target| target.due_wall_ms)),
            breached: clock.is_breached,
            first_response,
            next_response,
            resolution,
        });
    }
}
