//! Invariant: a queue that a supervisor has paused makes no offers, except for direct transfers of
//! owned conversations. Its waiting conversations are suspended from matching, or are being
//! suspended.

use crate::conversation::Phase;
use crate::invariants::InvariantKind;
use crate::invariants::framework::{CheckResult, FullState, Invariant, violated};
use crate::matching::routing_decisions::RoutingMethod;
use crate::state::State;
use crate::state::queue_stats::QueueRecord;

#[derive(Default)]
pub(crate) struct PausedOffersNothing;

impl Invariant for PausedOffersNothing {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        let mut queues = whole.state.queues.values();
        queues.try_for_each(|queue| check(whole.state, queue))
    }
}

fn check(state: &State, queue: &QueueRecord) -> CheckResult {
    let fail = || {
        let what = format!(
            "queue {} made an offer while paused, or its suspended conversations do not match its pause state",
            queue.name
        );
        violated(InvariantKind::PausedOffersNothing, &queue.name, what)
    };
    let paused = queue.supervisor_override.as_ref().filter(|queue_override| queue_override.paused);
    if !state.meta.more_due && paused.is_some() != queue.parked_from.is_some() {
        return fail();
    }
    let Some(paused) = paused else {
        return Ok(());
    };
    let in_queue = state.conversations().filter(|found| found.queue == queue.name);
    for conversation in in_queue {
        if let Phase::Offered(offer) = &conversation.phase {
            let named = conversation
                .routing_decisions
                .last()
                .is_some_and(|decision| decision.method == RoutingMethod::Named);
            if offer.made_at > paused.at && !named {
                return fail();
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::*;
    use crate::state::queue_stats::QueueOverride;
    use crate::testing::*;
    use types::ids::CellTime;

    fn paused_at(state: &mut State, at: CellTime) {
        let record = state.queue_mut(&queue("sales")).unwrap();
        record.supervisor_override = Some(Box::new(QueueOverride {
            paused: true,
            by: supervisor_id(),
            reason: "too much".into(),
            at,
            wall_ms: 0,
        }));
        record.parked_from = record.target_parked_from();
    }

    #[test]
    fn detects_offer_made_while_paused() {
        let (acd, _) = cell_with_open_offer();
        let mut state = acd.state().clone();
        paused_at(&mut state, acd.state().now());
        assert_eq!(check_state(&PausedOffersNothing, &state), Ok(()));
        paused_at(&mut state, CellTime(0));
        let found = check_state(&PausedOffersNothing, &state);
        assert_eq!(rule_of(found), Some(InvariantKind::PausedOffersNothing));
    }

    #[test]
    fn detects_paused_queue_that_was_not_suspended() {
        let (acd, ..) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        paused_at(&mut state, acd.state().now());
        state.queue_mut(&queue("sales")).unwrap().parked_from = None;
        let found = check_state(&PausedOffersNothing, &state);
        assert_eq!(rule_of(found), Some(InvariantKind::PausedOffersNothing));
        state.meta.more_due = true;
        assert_eq!(check_state(&PausedOffersNothing, &state), Ok(()), "suspension is in progress");
    }
}
