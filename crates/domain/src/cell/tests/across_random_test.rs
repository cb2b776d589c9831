//! Property tests for two cells under random interleavings: lost, duplicated and delayed messages,
//! leader changes, and agents and customers who arrive and leave.

use proptest::prelude::any;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use super::across_test::go_on_without;
use super::pair::{Message, Pair, WEST, to_guest};
use super::support::*;
use crate::cell::Cell;
use crate::cell::across::{ClaimAnswer, Due, Stage};
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::ids::*;

const CASES: u32 = 120;
const AGENTS: [&str; 2] = ["ana", "ben"];
/// Maximum number of in-flight messages. The oldest are dropped beyond this.
const UNDER_WAY_MAX: usize = 40;

pub(super) struct Run {
    pub(super) pair: Pair,
    pub(super) under_way: Vec<Message>,
    /// The number of requests that hold a reservation, summed over all steps. Tests assert on it to
    /// reject runs in which nothing happened.
    held: usize,
}

impl Run {
    pub(super) fn new() -> Self {
        Self {
            pair: Pair::new(),
            under_way: Vec::new(),
            held: 0,
        }
    }

    pub(super) fn step(&mut self, (kind, a, b): (u8, u8, u8)) {
        match kind % 24 {
            0 | 1 => drop(self.pair.east.open(&format!("c{}", a % 8))),
            2..=4 => self.claim(a),
            5 | 6 => self.say(a, b),
            7..=12 => self.arrive(a, b),
            13 => {
                if !self.under_way.is_empty() {
                    self.under_way.remove(usize::from(a) % self.under_way.len());
                }
            }
            14 | 15 => self.people(a, b),
            16..=20 => self.act(a, b),
            21 => {
                let ms = u64::from(b) * 200;
                self.pair.east.wait_ms(ms);
                self.pair.west.wait_ms(ms);
            }
            22 => {
                // Advance the clock so that no earlier entry shares its timestamp with the leader
                // change.
                let floor = match a % 2 {
                    0 => &mut self.pair.east,
                    _ => &mut self.pair.west,
                };
                floor.wait_ms(1);
                floor.leader_starts(u64::from(b));
            }
            23 if b % 4 == 0 => {
                let question = self.pair.questions().into_iter().nth(usize::from(a % 2));
                self.under_way.extend(question);
            }
            23 if b % 16 == 1 => self.pair.west_silent_for(u64::from(a) * 500),
            _ => self.give_up(a),
        }
        self.pair.check();
        let claims = self.pair.east.state().across().all_claims(CELL);
        self.held += claims
            .filter(|(_, claim)| claim.stage == Stage::Held)
            .count();
    }

    fn claim(&mut self, a: u8) {
        let east = self.pair.east.state();
        let waiting = east.conversations().filter(|found| east.may_claim(found));
        let waiting: Vec<ConversationId> = waiting.map(|found| found.id).collect();
        if let Some(id) = waiting.get(usize::from(a) % waiting.len().max(1)) {
            // A conversation that is already queued in the other cell can still request an idle
            // agent.
            let waits_there = east.is_in_line_elsewhere(self.pair.east.conversation(*id));
            let in_line = a >= 128 && !waits_there;
            self.pair.claim_or_wait(*id, in_line).unwrap();
        }
    }

    /// Sends a random subset of the pending messages, as a leader might before it is replaced.
    fn say(&mut self, a: u8, b: u8) {
        let due = self.pair.due();
        let some = due.into_iter().enumerate();
        let some =
            some.filter(|(at, _)| (usize::from(a) >> (at % 8)) & 1 == 1 || b.is_multiple_of(2));
        self.under_way.extend(some.map(|(_, message)| message));
        let surplus = self.under_way.len().saturating_sub(UNDER_WAY_MAX);
        self.under_way.drain(..surplus);
    }

    /// Delivers one in-flight message. One time in four, a duplicate stays in flight.
    fn arrive(&mut self, a: u8, b: u8) {
        if self.under_way.is_empty() {
            return;
        }
        let at = usize::from(a) % self.under_way.len();
        let message = match b % 4 {
            0 => self.under_way[at].clone(),
            _ => self.under_way.remove(at),
        };
        let answer = self.pair.deliver(message);
        self.under_way.extend(answer);
        self.pair.know_guests();
    }

    fn people(&mut self, a: u8, b: u8) {
        let west = &mut self.pair.west;
        let name = AGENTS[usize::from(a) % AGENTS.len()];
        let there = west.state().agent(&agent(name)).unwrap().session.is_some();
        match b % 8 {
            _ if !there => drop(west.log_in(name)),
            0 => drop(west.lease(name, LeaseState::Suspect)),
            1 => drop(west.lease(name, LeaseState::Lost)),
            2 | 3 => drop(west.lease(name, LeaseState::Alive)),
            4 => drop(west.lease(name, LeaseState::Gone)),
            5 => west.not_ready(name),
            6 => drop(west.open(&format!("w{}", b / 8))),
            _ => west.ready(name),
        }
    }

    /// Performs a random customer, agent or supervisor action on an open conversation in the east
    /// cell.
    fn act(&mut self, a: u8, b: u8) {
        let east = &mut self.pair.east;
        let live = east.state().conversations();
        let live: Vec<ConversationId> = live
            .filter(|found| !matches!(found.phase, Phase::Closed(_)))
            .map(|found| found.id)
            .collect();
        let Some(id) = live.get(usize::from(a) % live.len().max(1)).copied() else {
            return;
        };
        match (east.phase(id).clone(), b % 8) {
            // A supervisor requeues the conversation, whatever its phase.
            _ if b >= 232 => drop(east.requeue(id)),
            (Phase::Offered(_), 0) => drop(east.decline(id)),
            (Phase::Offered(_), 1..=5) => {
                let accept = east.accept_command(id);
                drop(east.ask(Command::Accept(accept)));
            }
            (Phase::Active(_), 0) => drop(east.hold(id)),
            (Phase::Active(_), 1) => {
                drop(east.transfer(id, supervisor(), Target::Queue(queue("billing"))));
            }
            (Phase::Active(_), 2 | 3) => {
                let by = east.owner_actor(id);
                drop(east.close_by(id, by));
            }
            (Phase::Active(_), 4) => {
                let name = AGENTS[usize::from(b / 8) % AGENTS.len()];
                drop(east.transfer(id, supervisor(), to_guest(name, b >= 128)));
            }
            (Phase::Active(_), _) => {
                let by = east.owner_actor(id);
                drop(east.try_send(id, by, "let me see"));
            }
            (Phase::OnHold(_), 0..=3) => drop(east.resume(id)),
            (Phase::WrapUp(_), _) => drop(east.finish(id)),
            (Phase::Queued(_), 0) => {
                let name = AGENTS[usize::from(b / 8) % AGENTS.len()];
                let mut act = east.assign_command(id, name, b >= 128);
                act.to.cell = Some(WEST);
                drop(east.ask(Command::Assign(act)));
            }
            (Phase::Queued(_), 1) => drop(east.requeue(id)),
            (_, 6) => drop(east.close_by(id, Actor::Customer)),
            (_, 7) => drop(east.close_by(id, supervisor())),
            _ => drop(east.try_send(id, Actor::Customer, "hello?")),
        }
    }

    fn give_up(&mut self, a: u8) {
        let claims = self.pair.east.state().across().all_claims(CELL);
        let asked = claims.filter(|(_, claim)| matches!(claim.stage, Stage::Asked { .. }));
        let asked: Vec<OfferId> = asked.map(|(offer, _)| offer).collect();
        if let Some(offer) = asked.get(usize::from(a) % asked.len().max(1)) {
            self.pair.east.ask(Command::AbandonClaim(*offer)).unwrap();
        }
    }

    /// Delivers all in-flight messages, lets the cells exchange pending messages until they
    /// converge, and checks that requests and reservations match.
    pub(super) fn settle(&mut self) {
        for message in std::mem::take(&mut self.under_way) {
            self.pair.deliver(message);
        }
        for _ in 0..8 {
            self.pair.talk();
        }
        for message in self.pair.due() {
            let waits = match &message {
                // Presence messages keep repeating while an owner is suspect, or is lost but keeps
                // the conversation under the queue's policy.
                Message::Due(Due::Away(..)) => true,
                Message::Due(Due::Ask(_, asked)) => {
                    let west = self.pair.west.state();
                    asked.iter().all(|asked| {
                        let told = west.whereabouts(asked.clone(), west.meta().now);
                        !self.pair.east.state().away_matters(&told)
                    })
                }
                Message::Due(Due::Reserve(asked)) => {
                    let west = self.pair.west.state();
                    let answer = west.answered_claim(asked, west.meta().now);
                    answer == Some(ClaimAnswer::InLine)
                }
                _ => false,
            };
            assert!(waits, "{message:?} stays pending indefinitely");
        }
        let (east, west) = (self.pair.east.state(), self.pair.west.state());
        let live = east.across().all_claims(CELL);
        let live = live.filter(|(_, claim)| !matches!(claim.stage, Stage::Asked { .. }));
        let live = live.map(|(offer, _)| offer);
        let taken = west.across().all_slots(WEST).map(|(offer, _)| offer);
        assert!(live.eq(taken), "the reservations do not match the answered requests");
        for floor in [east, west] {
            let loaded = Cell::from_parts(floor.freeze().parts()).unwrap();
            assert!(loaded.state() == floor);
        }
    }
}

/// Runs `case` on `cases` random step sequences whose lengths are in `length`. Returns the sum of
/// its results.
pub(super) fn play(
    cases: u32,
    length: std::ops::Range<usize>,
    case: impl Fn(Vec<(u8, u8, u8)>) -> usize,
) -> usize {
    let config = Config {
        cases,
        failure_persistence: None,
        ..Config::default()
    };
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(config, rng);
    let steps = proptest::collection::vec(any::<(u8, u8, u8)>(), length);
    let counted = std::cell::Cell::new(0);
    let outcome = runner.run(&steps, |steps| {
        counted.set(counted.get() + case(steps));
        Ok(())
    });
    outcome.unwrap();
    counted.get()
}

#[test]
fn unreliable_delivery_never_leaks_capacity_or_creates_two_owners() {
    let held = play(CASES, 60..240, |steps| {
        let mut run = Run::new();
        for step in steps {
            run.step(step);
        }
        run.settle();
        run.pair.compare();
        assert_eq!(run.pair.mended, 0, "cells that lost no data should need no reconciliation");
        run.held
    });
    assert!(held > 10 * CASES as usize, "too few reservations across all runs: {held}");
}

/// Abandons the west cell and checks the east cell. The east has no agents of its own, so no
/// conversation can still be offered, active or in wrap-up.
fn east_goes_on_alone(pair: &mut Pair) {
    go_on_without(&mut pair.east, WEST);
    let east = pair.east.state();
    assert_eq!(east.across().all_claims(CELL).count(), 0);
    for found in east.conversations() {
        let is_served = matches!(
            found.phase,
            Phase::Offered(_) | Phase::Active(_) | Phase::WrapUp(_)
        );
        assert!(!is_served, "conversation is {:?}, but its agent's cell was abandoned", found.phase);
    }
}

fn west_goes_on_alone(pair: &mut Pair) {
    go_on_without(&mut pair.west, CELL);
    let west = pair.west.state();
    assert_eq!(west.across().all_slots(WEST).count(), 0);
    assert!(west.due_across(west.meta().now).is_empty());
}

#[test]
fn either_cell_can_abandon_the_other_at_any_point() {
    let held = play(CASES, 40..160, |steps| {
        let mut run = Run::new();
        for step in steps {
            run.step(step);
        }
        east_goes_on_alone(&mut run.pair);
        west_goes_on_alone(&mut run.pair);
        run.held
    });
    assert!(held > CASES as usize, "too few reservations across all runs: {held}");
}
