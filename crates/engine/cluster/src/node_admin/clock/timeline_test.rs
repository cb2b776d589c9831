//! Tests of the rules that derive a node's time.

use super::timeline::{Reading, Saved, Timeline};

const SECOND_MS: i64 = 1_000;
const HOUR_MS: i64 = types::time_units::HOUR_MS.cast_signed();
const DAY_MS: i64 = types::time_units::DAY_MS.cast_signed();
const TWO_YEARS_MS: i64 = 730 * DAY_MS;
const START_MS: i64 = 1_767_225_600_000;

/// A node, with the errors of its own clock and of the clocks of the peers that respond.
struct Node {
    timeline: Timeline,
    true_ms: i64,
    running_ms: i64,
    error_ms: i64,
    peer_errors_ms: Vec<i64>,
    members: usize,
}

impl Node {
    /// Starts a node whose clock is right, and lets it make its first comparison.
    fn start(members: usize) -> Self {
        let reading = Reading { running_ms: 0, machine_ms: START_MS };
        let mut node = Self {
            timeline: Timeline::start(None, reading),
            true_ms: START_MS,
            running_ms: 0,
            error_ms: 0,
            peer_errors_ms: vec![0; members - 1],
            members,
        };
        node.run(SECOND_MS);
        node
    }

    fn reading(&self) -> Reading {
        Reading { running_ms: self.running_ms, machine_ms: self.true_ms + self.error_ms }
    }

    /// Runs for `duration_ms`, with a comparison every second.
    fn run(&mut self, duration_ms: i64) {
        for _ in 0..duration_ms / SECOND_MS {
            self.true_ms += SECOND_MS;
            self.running_ms += SECOND_MS;
            let errors_ms = self.peer_errors_ms.iter();
            let peers_ms = Vec::from_iter(errors_ms.map(|error_ms| self.true_ms + error_ms));
            self.timeline.compare(self.reading(), &peers_ms, self.members);
        }
    }

    fn restart(&mut self, downtime_ms: i64) {
        let saved: Option<Saved> = self.timeline.to_saved(self.reading());
        self.true_ms += downtime_ms;
        self.running_ms = 0;
        self.timeline = Timeline::start(saved, self.reading());
    }

    /// Returns how far the node's time is ahead of the true time.
    fn ahead_ms(&self) -> i64 {
        self.timeline.now_ms(self.reading()) - self.true_ms
    }

    fn is_in_doubt(&self) -> bool {
        self.timeline.suspect_jump().is_some()
    }
}

#[test]
fn one_wrong_clock_of_three_changes_nothing() {
    for error_ms in [TWO_YEARS_MS, -TWO_YEARS_MS, HOUR_MS] {
        for (own_ms, peers_ms) in [
            (error_ms, vec![0, 0]),
            (0, vec![error_ms, 0]),
            (error_ms, vec![0]),
            (0, vec![error_ms]),
        ] {
            let mut node = Node::start(3);
            node.error_ms = own_ms;
            node.peer_errors_ms = peers_ms;
            node.run(2 * DAY_MS);
            assert_eq!(node.ahead_ms(), 0);
            assert!(node.timeline.may_delete());
        }
    }
}

#[test]
fn majority_is_followed_unless_its_jump_is_brief() {
    let mut node = Node::start(3);
    node.peer_errors_ms = vec![TWO_YEARS_MS; 2];
    node.run(10 * SECOND_MS);
    assert_eq!(node.ahead_ms(), 0);
    node.run(10 * SECOND_MS);
    assert_eq!(node.ahead_ms(), TWO_YEARS_MS);
    assert!(node.timeline.may_delete());
}

#[test]
fn restarted_member_waits_for_a_majority() {
    for error_ms in [10 * DAY_MS, -10 * DAY_MS] {
        for peers_ms in [vec![0, 0], vec![0]] {
            let mut node = Node::start(3);
            node.error_ms = error_ms;
            node.peer_errors_ms.clear();
            node.restart(HOUR_MS);
            node.run(10 * SECOND_MS);
            assert!(!node.timeline.is_settled(node.reading()));
            assert!(!node.timeline.may_delete());
            node.peer_errors_ms = peers_ms;
            node.run(SECOND_MS);
            assert_eq!(node.ahead_ms(), 0);
            assert!(node.timeline.may_delete());
        }
    }
}

#[test]
fn member_without_a_majority_works_but_deletes_nothing() {
    let mut node = Node::start(5);
    node.peer_errors_ms = vec![0];
    node.restart(HOUR_MS);
    node.run(HOUR_MS);
    assert!(node.timeline.is_settled(node.reading()));
    assert!(!node.timeline.may_delete());
}

#[test]
fn member_that_reaches_no_peer_after_a_long_suspension_uses_its_own_clock() {
    let mut node = Node::start(3);
    node.true_ms += 400 * DAY_MS;
    node.peer_errors_ms.clear();
    node.run(40 * SECOND_MS);
    assert_eq!(node.ahead_ms(), 0);
    assert!(!node.timeline.may_delete());
}

#[test]
fn single_node_ignores_a_brief_jump() {
    for error_ms in [TWO_YEARS_MS, -TWO_YEARS_MS, 2 * DAY_MS] {
        let mut node = Node::start(1);
        node.error_ms = error_ms;
        node.run(10 * SECOND_MS);
        assert_eq!(node.ahead_ms(), 0);
        assert!(node.is_in_doubt() && !node.timeline.may_delete());
        node.error_ms = 0;
        node.run(SECOND_MS);
        assert_eq!(node.ahead_ms(), 0);
        assert!(!node.is_in_doubt() && node.timeline.may_delete());
    }
}

#[test]
fn single_node_follows_a_jump_of_years_after_a_day_and_deletes_only_once_confirmed() {
    let mut node = Node::start(1);
    node.error_ms = TWO_YEARS_MS;
    node.run(23 * HOUR_MS);
    assert_eq!(node.ahead_ms(), 0);
    assert!(!node.timeline.may_delete());
    node.run(2 * HOUR_MS);
    assert_eq!(node.ahead_ms(), TWO_YEARS_MS);
    node.restart(0);
    node.run(2 * DAY_MS);
    assert!(node.is_in_doubt() && !node.timeline.may_delete());
    assert!(node.timeline.confirm(node.reading()));
    assert!(node.timeline.may_delete());
}

#[test]
fn single_node_follows_a_large_jump_back_only_once_confirmed() {
    let mut node = Node::start(1);
    node.error_ms = -TWO_YEARS_MS;
    node.run(2 * DAY_MS);
    assert_eq!(node.ahead_ms(), 0);
    assert!(node.is_in_doubt() && !node.timeline.may_delete());
    assert!(node.timeline.confirm(node.reading()));
    assert_eq!(node.ahead_ms(), -TWO_YEARS_MS);
}

#[test]
fn jump_of_days_is_not_followed_even_after_a_restart() {
    let mut node = Node::start(1);
    node.error_ms = 20 * DAY_MS;
    node.run(HOUR_MS);
    assert_eq!(node.ahead_ms(), 0);
    node.restart(0);
    node.run(HOUR_MS);
    assert_eq!(node.ahead_ms(), 0);
}

#[test]
fn wait_begins_again_after_a_second_jump() {
    let mut node = Node::start(1);
    node.error_ms = 40 * DAY_MS;
    node.run(23 * HOUR_MS);
    node.error_ms = TWO_YEARS_MS;
    node.run(2 * HOUR_MS);
    assert_eq!(node.ahead_ms(), 0);
}

#[test]
fn single_node_that_starts_years_ahead_keeps_its_former_time_until_confirmed() {
    let mut node = Node::start(1);
    for _ in 0..2 {
        node.error_ms = TWO_YEARS_MS;
        node.restart(0);
        assert_eq!(node.ahead_ms(), 0);
        assert!(node.is_in_doubt() && !node.timeline.may_delete());
    }
    assert!(node.timeline.confirm(node.reading()));
    assert_eq!(node.ahead_ms(), TWO_YEARS_MS);
    assert!(!node.is_in_doubt() && node.timeline.may_delete());
}

#[test]
fn suspended_single_node_catches_up_and_holds_deletion_across_a_restart() {
    let mut node = Node::start(1);
    node.true_ms += 12 * HOUR_MS;
    node.run(20 * SECOND_MS);
    assert_eq!(node.ahead_ms(), 0);
    node.run(12 * HOUR_MS);
    node.restart(HOUR_MS);
    node.run(2 * DAY_MS);
    assert!(node.is_in_doubt() && !node.timeline.may_delete());
}

#[test]
fn single_node_has_the_right_time_at_once_after_downtime() {
    for (downtime_ms, may_delete) in [(12 * HOUR_MS, true), (14 * DAY_MS, false)] {
        let mut node = Node::start(1);
        node.restart(downtime_ms);
        assert_eq!(node.ahead_ms(), 0);
        assert!(node.timeline.is_settled(node.reading()));
        node.run(2 * DAY_MS);
        assert_eq!(node.timeline.may_delete(), may_delete);
    }
}

#[test]
fn correcting_the_clock_ends_the_hold() {
    for error_ms in [12 * HOUR_MS, TWO_YEARS_MS] {
        let mut node = Node::start(1);
        node.error_ms = error_ms;
        node.run(25 * HOUR_MS);
        assert_eq!(node.ahead_ms(), error_ms);
        node.error_ms = 0;
        node.run(20 * SECOND_MS);
        assert_eq!(node.ahead_ms(), 0);
        assert!(node.timeline.may_delete());
    }
}

#[test]
fn operator_cannot_overrule_the_majority() {
    let mut node = Node::start(3);
    node.error_ms = TWO_YEARS_MS;
    node.run(SECOND_MS);
    assert!(!node.timeline.confirm(node.reading()));
    assert_eq!(node.ahead_ms(), 0);
}
