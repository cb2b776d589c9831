//! Tests routing when other cells are unresponsive or have not been queried yet.

use domain::cell::Room;
use domain::cell::command::{Command, Intent, StartClaim};
use domain::plan::{Early, Widening};

use super::step::{Act, Came, Router};
use super::step_test::{Floor, WEST};

impl Floor {
    /// Runs one poll in which the west cell does not respond and the south cell has no agents.
    /// Returns true if a queue overflows.
    fn widens(&mut self) -> bool {
        let mut widens = false;
        for act in self.look() {
            let came = match &act {
                Act::AskIdle(WEST, _) => Came::Failed,
                Act::AskIdle(_, kinds) => Came::Idle(vec![Room::default(); kinds.len()]),
                _ => Came::Done,
            };
            widens |= matches!(&act, Act::Widen(widened) if widened.steps == 1);
            self.came(act, came);
        }
        widens
    }

    /// Returns the time until a queue overflows, in milliseconds.
    fn widens_after_ms(&mut self) -> u64 {
        let since_ms = self.at_ms;
        while !self.widens() {
            self.at_ms += 250;
            assert!(self.at_ms < since_ms + 60_000, "the queue did not overflow");
        }
        self.at_ms - since_ms
    }
}

/// Grace does not speak German, but the queue's only overflow step drops that requirement.
#[test]
fn unresponsive_cell_delays_overflow_by_ten_seconds() {
    let mut floor = Floor::with(|queue| {
        queue.widen = vec![Widening {
            after_ms: 600_000,
            early: Early::default(),
            requires: Vec::new(),
        }];
    });
    floor.log_in("grace-miller", Intent::Ready);
    // No cell is queried while the queues are empty, so this time does not count as silence.
    for _ in 0..60 {
        assert!(!floor.widens());
        floor.at_ms += 1_000;
    }
    floor.open("ann");
    assert_eq!(floor.widens_after_ms(), 10_000);
}

#[test]
fn new_leader_retries_inherited_request_before_abandoning_it() {
    let mut floor = Floor::with(|_| {});
    let conversation = floor.open("ann");
    floor.log(Command::StartClaim(StartClaim {
        conversation,
        agent_cell: WEST,
        in_line: false,
        choice: None,
    }));
    // The election takes longer than the request timeout.
    floor.at_ms += 3_000;
    floor.router = Router::default();
    let gives_up = |acts: &[Act]| acts.iter().any(|act| matches!(act, Act::GiveUp(_)));
    let acts = floor.look();
    assert!(!gives_up(&acts));
    assert!(acts.iter().any(|act| matches!(act, Act::Reserve(_))));
    for act in acts {
        floor.came(act, Came::Failed);
    }
    floor.at_ms += 2_000;
    assert!(gives_up(&floor.look()), "the request got no response");
}
