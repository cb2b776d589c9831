//! Tests routing when other cells are unresponsive or have not been queried yet.

use acd::CellLoad;
use acd::command::{AgentStatus, Command, RequestRemoteAgent};
use types::routing_config::{OverflowStep, OverflowTrigger};

use super::step::{ActionOutcome, Router, RouterAction};
use super::step_test::{RouterFixture, WEST};

impl RouterFixture {
    /// Runs one poll in which the west cell does not respond and the south cell has no agents.
    /// Returns true if a queue overflows.
    fn overflows(&mut self) -> bool {
        let mut overflows = false;
        for action in self.poll() {
            let outcome = match &action {
                RouterAction::QueryLoad(WEST, _) => ActionOutcome::Failed,
                RouterAction::QueryLoad(_, kinds) => {
                    ActionOutcome::Load(vec![CellLoad::default(); kinds.len()])
                }
                _ => ActionOutcome::Done,
            };
            overflows |=
                matches!(&action, RouterAction::SetOverflow(overflow) if overflow.steps == 1);
            self.complete(action, outcome);
        }
        overflows
    }

    /// Returns the time until a queue overflows, in milliseconds.
    fn time_to_overflow_ms(&mut self) -> u64 {
        let since_ms = self.at_ms;
        while !self.overflows() {
            self.at_ms += 250;
            assert!(self.at_ms < since_ms + 60_000, "the queue did not overflow");
        }
        self.at_ms - since_ms
    }
}

/// Grace does not speak German, but the queue's only overflow step drops that requirement.
#[test]
fn unresponsive_cell_delays_overflow_by_ten_seconds() {
    let mut fixture = RouterFixture::with(|queue| {
        queue.overflow = vec![OverflowStep {
            after_ms: 600_000,
            trigger: OverflowTrigger::default(),
            requires: Vec::new(),
            callback: false,
        }];
    });
    fixture.log_in("grace-miller", AgentStatus::Ready);
    // No cell is queried while the queues are empty, so this time does not count as silence.
    for _ in 0..60 {
        assert!(!fixture.overflows());
        fixture.at_ms += 1_000;
    }
    fixture.open("ann");
    assert_eq!(fixture.time_to_overflow_ms(), 10_000);
}

#[test]
fn new_leader_retries_inherited_request_before_abandoning_it() {
    let mut fixture = RouterFixture::with(|_| {});
    let conversation = fixture.open("ann");
    fixture.apply(Command::RequestRemoteAgent(RequestRemoteAgent {
        conversation,
        agent_cell: WEST,
        queued: false,
        selection: None,
    }));
    // The election takes longer than the request timeout.
    fixture.at_ms += 3_000;
    fixture.router = Router::default();
    let abandons = |actions: &[RouterAction]| {
        actions.iter().any(|action| matches!(action, RouterAction::AbandonRequest(_)))
    };
    let actions = fixture.poll();
    assert!(!abandons(&actions));
    assert!(actions.iter().any(|action| matches!(action, RouterAction::Reserve(_))));
    for action in actions {
        fixture.complete(action, ActionOutcome::Failed);
    }
    fixture.at_ms += 2_000;
    assert!(abandons(&fixture.poll()), "the request got no response");
}
