//! Decides each queue's overflow level, which applies to all its conversations regardless of how
//! long they have waited.
//!
//! The level depends on the routing configuration, the cell's state, the estimated wait time and
//! other cells' load reports. A step that was triggered early stays active for at least a minute,
//! and ends at a lower threshold than it started (hysteresis). A step is activated without delay if
//! no staffed agent is eligible without it.
//!
//! Overflow based on a single conversation's wait is handled in `acd`.

use std::collections::BTreeMap;

use domain::cell::command::WidenQueue;
use domain::cell::{Room, State};
use domain::ids::{CellId, CellTime, QueueId};
use domain::plan::{Early, QueuePlan, Residency, Urgency};

use crate::choice::Report;
use crate::step::{Facts, ROUND_MS};
use crate::wait::Wait;

/// Minimum time after raising the overflow level before it may be lowered, in milliseconds.
const DWELL_MS: u64 = 60_000;
/// Time after which a cell that does not answer load queries is assumed to have no agents, in
/// milliseconds. A failover takes at most half as long.
const SILENT_MS: u64 = 10_000;

/// The length and staffing of a queue in one cell, or combined across several.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Line {
    /// The number of waiting conversations.
    pub(crate) waiting: u64,
    /// The lowest overflow level at which an eligible agent is signed in, or `None` if there is no
    /// such level.
    pub(crate) staffed_from: Option<u8>,
    /// The lowest overflow level at which an eligible agent is accepting work, immediately or after
    /// their current work.
    pub(crate) served_from: Option<u8>,
    /// The priority of the conversation at the head of the queue, or `None` if the queue is empty.
    pub(crate) urgency: Option<Urgency>,
    /// The wait of the conversation at the head of the queue, in milliseconds.
    pub(crate) waited_ms: u64,
}

impl Line {
    /// Extracts the queue state from another cell's load report.
    pub(crate) fn of(room: Room) -> Self {
        Self {
            waiting: room.waiting.into(),
            staffed_from: room.staffed_from,
            served_from: room.served_from,
            urgency: room.urgency,
            waited_ms: room.waited_ms,
        }
    }

    fn beside(self, other: Self) -> Self {
        let first = |one: Option<u8>, other: Option<u8>| one.into_iter().chain(other).min();
        let urgency = self.urgency.into_iter().chain(other.urgency).min();
        Self {
            waiting: self.waiting + other.waiting,
            staffed_from: first(self.staffed_from, other.staffed_from),
            served_from: first(self.served_from, other.served_from),
            urgency,
            waited_ms: self.waited_ms.max(other.waited_ms),
        }
    }
}

/// The inputs that determine a queue's overflow level.
#[derive(Debug, Clone, Copy)]
struct Seen {
    /// The queue's state combined across all cells.
    line: Line,
    /// The estimated wait of the next customer to join the local queue, or `None` if no agent is
    /// serving it.
    next: Option<Wait>,
    /// True if this cell's site is unhealthy.
    site_ails: bool,
}

/// Returns the overflow level that should apply, given the `current` one. It covers every step
/// whose trigger has fired and every step needed to reach a signed-in agent.
fn steps(rules: &QueuePlan, held: u8, seen: Seen) -> u8 {
    let numbered = (1_u8..).zip(&rules.widen);
    let early =
        numbered.filter(|(number, step)| is_early(rules, step.early, *number <= held, seen));
    let early = early.last().map_or(0, |(number, _)| number);
    early.max(seen.line.staffed_from.unwrap_or(0))
}

/// Returns true if a step's trigger fires. If the step is already active, the lower thresholds for
/// staying active apply.
fn is_early(rules: &QueuePlan, early: Early, holds: bool, seen: Seen) -> bool {
    let Seen { line, next, .. } = seen;
    let is_crowded = early.crowd.is_some_and(|crowd| match holds {
        true => line.waiting > crowd.until.into(),
        false => line.waiting >= crowd.waiting.into(),
    });
    let is_slow = early
        .long_wait
        .zip(next)
        .is_some_and(|(long, next)| match holds {
            true => next.p80_ms() > long.until_ms,
            false => next.p80_ms() >= long.from_ms,
        });
    let aim = &rules.service_level;
    let in_time_ms = next.filter(|_| early.below_target);
    let in_time_ms = in_time_ms.map(|next| next.share_ms(aim.target_permille));
    let is_below_target = in_time_ms.is_some_and(|ms| match holds {
        true => ms > aim.threshold_ms / 2,
        false => ms > aim.threshold_ms,
    });
    is_crowded || is_slow || is_below_target || (early.site_ails && seen.site_ails)
}

/// Tracks when each queue's overflow level was last raised, and which cells are unresponsive.
#[derive(Debug, Default)]
pub(crate) struct Widening {
    /// The monotonic time of the next check, in milliseconds.
    rests_until_ms: u64,
    since_ms: BTreeMap<QueueId, u64>,
    /// The queried cells that have no recent load report, with the time since which that has been
    /// true.
    silent_since_ms: BTreeMap<CellId, u64>,
}

/// Returns true if a queue has overflow steps and either has waiting conversations or is currently
/// overflowing.
pub(crate) fn matters(state: &State, queue: &QueueId, rules: &QueuePlan) -> bool {
    let held = || state.queue(queue).is_some_and(|record| record.widened > 0);
    !rules.widen.is_empty() && (state.waiting(queue) > 0 || held())
}

impl Widening {
    /// Clears the unresponsive cells. Called when load queries stop, because a missing report then
    /// does not indicate a failure.
    pub(crate) fn stand_by(&mut self) {
        self.silent_since_ms.clear();
    }

    /// Updates the set of cells that have no recent load report.
    fn listen(&mut self, facts: &Facts<'_>, reports: &BTreeMap<CellId, Report>) {
        let now_ms = facts.now_ms;
        let is_heard = |cell: &CellId| {
            let report = reports.get(cell);
            report.is_some_and(|report| report.is_fresh(now_ms))
        };
        let silent = facts.cells.iter().filter(|cell| !is_heard(cell));
        let before = std::mem::take(&mut self.silent_since_ms);
        let since_ms = |cell: &CellId| before.get(cell).copied().unwrap_or(now_ms);
        self.silent_since_ms = silent.map(|cell| (*cell, since_ms(cell))).collect();
    }

    /// Returns another cell's reported queue state. Without a report, assumes that the cell has
    /// agents until it has been unresponsive for too long, and then returns `None`.
    fn told(&self, cell: CellId, report: Option<Line>, now_ms: u64) -> Option<Line> {
        let since_ms = self.silent_since_ms.get(&cell);
        let is_gone = since_ms.is_some_and(|ms| ms.saturating_add(SILENT_MS) <= now_ms);
        report.or_else(|| (!is_gone).then_some(UNKNOWN))
    }

    /// Returns the overflow changes to propose.
    pub(crate) fn look(
        &mut self,
        facts: &Facts<'_>,
        reports: &BTreeMap<CellId, Report>,
    ) -> Vec<WidenQueue> {
        let (now_ms, state) = (facts.now_ms, facts.state);
        let Some(plan) = state.plan().filter(|_| now_ms >= self.rests_until_ms) else {
            return Vec::new();
        };
        self.rests_until_ms = now_ms.saturating_add(ROUND_MS);
        let queues = plan.queues.iter();
        let queues: Vec<_> = queues
            .filter(|(queue, rules)| matters(state, queue, rules))
            .collect();
        match queues.is_empty() {
            true => self.stand_by(),
            false => self.listen(facts, reports),
        }
        let mut changed = Vec::new();
        for (queue, rules) in queues {
            if state.is_paused(queue) {
                continue;
            }
            let held = state.queue(queue).map_or(0, |record| record.widened);
            let here = here(state, queue, facts.cell_now);
            let line = facts.cells.iter().fold(here, |line, cell| {
                let report = reports.get(cell).filter(|report| report.is_fresh(now_ms));
                let told = report.and_then(|report| report.line(queue));
                let told = self.told(*cell, told, now_ms);
                told.map_or(line, |told| line.beside(told))
            });
            let by_wait = rules.widen.iter().any(|step| step.early.goes_by_wait());
            // Conversations that wait for a specific agent can coexist with idle agents, in which
            // case the next customer does not wait.
            let is_free = |channel| state.is_idle_for(queue, channel, held);
            let is_slow = by_wait && !plan.channels.keys().any(is_free);
            let pace = is_slow.then(|| (facts.pace)(queue)).flatten();
            let seen = Seen {
                line,
                next: pace.and_then(|pace| pace.line().nth(here.waiting as usize)),
                site_ails: facts.site_ails,
            };
            let wanted = steps(rules, held, seen);
            let since_ms = self.since_ms.entry(queue.clone()).or_insert(now_ms);
            let steps = match wanted < held {
                true if now_ms < since_ms.saturating_add(DWELL_MS) => held,
                _ => wanted,
            };
            if steps > held {
                *since_ms = now_ms;
            }
            if steps != held || state.is_behind_widening(queue) {
                changed.push(WidenQueue {
                    queue: queue.clone(),
                    plan: state.meta().plan,
                    steps,
                    within: Residency::default(),
                });
            }
            changed.extend(self.within_bounds(facts, reports, queue));
        }
        changed
    }

    /// Returns the extra overflow needed for customers with a residency restriction, who may have
    /// no eligible agent even though other customers do.
    fn within_bounds(
        &self,
        facts: &Facts<'_>,
        reports: &BTreeMap<CellId, Report>,
        queue: &QueueId,
    ) -> Vec<WidenQueue> {
        let (now_ms, state) = (facts.now_ms, facts.state);
        let bounds = state.bounds_in_line(queue).into_iter();
        let widened = bounds.filter_map(|(within, held)| {
            let told = facts.cells.iter().filter_map(|cell| {
                let report = reports.get(cell).filter(|report| report.is_fresh(now_ms));
                let of = (queue.clone(), within.clone());
                let line = report.and_then(|report| report.lines.get(&of));
                self.told(*cell, line.copied(), now_ms)?.staffed_from
            });
            let staffed_from = told.chain(state.staffed_from(queue, within)).min();
            let steps = staffed_from.filter(|steps| *steps > held)?;
            Some(WidenQueue {
                queue: queue.clone(),
                plan: state.meta().plan,
                steps,
                within: within.clone(),
            })
        });
        widened.collect()
    }
}

/// The state assumed for a cell whose report is briefly missing: it may have eligible agents.
const UNKNOWN: Line = Line {
    waiting: 0,
    staffed_from: Some(0),
    served_from: Some(0),
    urgency: None,
    waited_ms: 0,
};

fn here(state: &State, queue: &QueueId, now: CellTime) -> Line {
    let head = state.head(queue);
    Line {
        waiting: state.waiting(queue),
        staffed_from: state.staffed_from(queue, Residency::ANYWHERE),
        served_from: state.served_from(queue, Residency::ANYWHERE),
        urgency: head.map(|head| head.urgency),
        waited_ms: head.map_or(0, |head| head.waited_ms(now)),
    }
}

#[cfg(test)]
mod tests {
    use domain::plan::{Crowd, LongWait, Requirement, Widening as Step};

    use super::*;
    use crate::wait::{Pace, Seen as Past};

    /// Returns a queue with one overflow step per element, each with the given queue depth trigger.
    fn crowds(crowds: &[Option<(u32, u32)>]) -> QueuePlan {
        let crowd = |&(waiting, until)| Crowd { waiting, until };
        rules(crowds.iter().map(|pair| Early {
            crowd: pair.as_ref().map(crowd),
            ..Early::default()
        }))
    }

    /// Returns a queue with one overflow step per trigger.
    fn rules(early: impl IntoIterator<Item = Early>) -> QueuePlan {
        let plan = wire::floor::parse(wire::floor::SAMPLE).unwrap();
        let mut rules = plan.queues.into_values().next().unwrap();
        let steps = early.into_iter().map(|early| Step {
            after_ms: 300_000,
            early,
            requires: Vec::<Requirement>::new(),
        });
        rules.widen = steps.collect();
        rules
    }

    fn seen(waiting: u64, staffed_from: Option<u8>) -> Seen {
        Seen {
            line: line(waiting, staffed_from),
            next: None,
            site_ails: false,
        }
    }

    /// Returns inputs in which the next customer is behind `ahead` others, and ten agents have a
    /// handle time of five minutes.
    fn behind(ahead: usize) -> Seen {
        let past = Past {
            handled: 995,
            handle_ms: 995 * 300_000,
            ..Past::default()
        };
        Seen {
            next: Pace::new(10, past).line().nth(ahead),
            ..seen(ahead as u64, Some(0))
        }
    }

    fn line(waiting: u64, staffed_from: Option<u8>) -> Line {
        Line {
            waiting,
            staffed_from,
            served_from: staffed_from,
            urgency: None,
            waited_ms: 0,
        }
    }

    #[test]
    fn queue_depth_triggers_overflow_with_hysteresis() {
        let rules = crowds(&[Some((50, 30)), None, Some((100, 40))]);
        let held = |held, waiting| steps(&rules, held, seen(waiting, Some(0)));
        assert_eq!([held(0, 49), held(0, 50), held(0, 100)], [0, 1, 3]);
        assert_eq!([held(1, 49), held(1, 31), held(1, 30)], [1, 1, 0]);
        assert_eq!([held(3, 41), held(3, 40), held(3, 30)], [3, 1, 0]);
    }

    #[test]
    fn unstaffed_steps_are_skipped_if_a_later_step_is_staffed() {
        let rules = crowds(&[None, None]);
        let held = |staffed_from| steps(&rules, 0, seen(1, staffed_from));
        assert_eq!([held(Some(0)), held(Some(2)), held(None)], [0, 2, 0]);
    }

    /// With eleven customers ahead, the 80th percentile of the wait is 443 s (see `ewt`).
    #[test]
    fn long_wait_triggers_overflow_with_hysteresis() {
        let long_wait = |from_s: u64, until_s: u64| Early {
            long_wait: Some(LongWait {
                from_ms: from_s * 1_000,
                until_ms: until_s * 1_000,
            }),
            ..Early::default()
        };
        let of_443_s = rules([long_wait(442, 200)]);
        assert_eq!(steps(&of_443_s, 0, behind(11)), 1);
        assert_eq!(steps(&rules([long_wait(445, 200)]), 0, behind(11)), 0);
        assert_eq!(
            [
                steps(&of_443_s, 1, behind(5)),
                steps(&of_443_s, 1, behind(1))
            ],
            [1, 0]
        );
        assert_eq!(steps(&of_443_s, 0, seen(11, None)), 0, "the queue is unstaffed");
    }

    #[test]
    fn service_level_below_target_triggers_overflow_with_hysteresis() {
        let mut rules = rules([Early {
            below_target: true,
            ..Early::default()
        }]);
        rules.service_level.target_permille = 800;
        rules.service_level.threshold_ms = 442_000;
        assert_eq!(
            [steps(&rules, 0, behind(11)), steps(&rules, 0, behind(10))],
            [1, 0]
        );
        assert_eq!(
            [steps(&rules, 1, behind(10)), steps(&rules, 1, behind(3))],
            [1, 0]
        );
        rules.service_level.target_permille = 500;
        assert_eq!(
            steps(&rules, 0, behind(11)),
            0,
            "half are served within 350 s"
        );
    }

    #[test]
    fn unhealthy_site_triggers_overflow_where_configured() {
        let says_so = Early {
            site_ails: true,
            ..Early::default()
        };
        let rules = rules([says_so, Early::default()]);
        let ails = |site_ails| Seen {
            site_ails,
            ..seen(1, Some(0))
        };
        assert_eq!(
            [steps(&rules, 0, ails(true)), steps(&rules, 1, ails(false))],
            [1, 0]
        );
    }

    #[test]
    fn queue_states_of_several_cells_are_merged() {
        let both = line(20, None).beside(line(30, Some(1)));
        assert_eq!(both, line(50, Some(1)));
        assert_eq!(
            both.beside(UNKNOWN),
            line(50, Some(0)),
            "an unresponsive cell may have agents"
        );
    }
}
