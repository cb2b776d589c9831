//! Tests routing when other cells are unresponsive or have not been queried yet.

use acd::command::{AgentStatus, Command, Reserve};
use acd::cross_cell::CrossCellMessage;
use types::ids::{CellId, CellTime, OfferId};
use types::routing_config::{OverflowStep, OverflowTrigger};

use super::step::Router;
use super::step_test::{RouterFixture, WEST};

impl RouterFixture {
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
    fixture.idle = [None, Some(0)];
    fixture.serves = |_| false;
    fixture.log_in("grace-miller", AgentStatus::Ready);
    // No load is queried while the queues are empty, so this time does not count as silence.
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
    fixture.idle = [None, Some(0)];
    fixture.assign_to_li_wei(false);
    fixture.settle();
    // The election takes longer than the request timeout.
    fixture.at_ms += 3_000;
    fixture.router = Router::default();
    fixture.settle();
    assert!(!fixture.has_canceled());
    fixture.run_ms(2_000);
    assert!(fixture.has_canceled(), "the request got no response");
}

#[test]
fn requests_of_an_unreachable_cell_leave_the_queues_at_most_every_ten_seconds() {
    let mut fixture = RouterFixture::with(|_| {});
    fixture.open("ann");
    fixture.settle();
    let due = fixture.cell.state().pending_cross_cell_messages(CellTime(fixture.at_ms));
    let CrossCellMessage::Reserve(own) = due[0].clone() else { panic!("{due:?}") };
    let offer = OfferId { cell: WEST, agent_cell: CellId(1), n: 1 };
    let request = Command::Reserve(Reserve { offer, ..own });
    fixture.apply(request.clone());
    let queued = |fixture: &RouterFixture| {
        fixture.cell.state().cross_cell().all_queued_requests(CellId(1)).count()
    };
    fixture.run_ms(3_000);
    assert_eq!(queued(&fixture), 1);
    fixture.idle = [None, Some(0)];
    fixture.run_ms(1_500);
    assert_eq!(queued(&fixture), 0);
    // The link works in the other direction.
    fixture.apply(request);
    fixture.run_ms(8_000);
    assert_eq!(queued(&fixture), 1);
    fixture.run_ms(2_500);
    assert_eq!(queued(&fixture), 0);
}
