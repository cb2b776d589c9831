//! Tests with forged entries in which deadlines fire early, twice, late or never, or disappear.

use super::super::made::*;
use super::*;
use crate::cell::command::Tick;
use crate::cell::conversation::{Phase, Waiting};
use crate::cell::reply::Ticked;
use crate::cell::tests::support::*;

fn judged(made: &Made) -> Option<Rule> {
    rule_of(made.judged_by(DeadlinesFireOnce::of(&made.before)))
}

/// Returns the tick in which the first deadline fires, skipping ticks that only reschedule an
/// extended deadline.
fn due(floor: &mut Floor) -> Made {
    loop {
        floor.at = floor.cell.next_deadline().expect("a deadline should be set").0;
        let made = Made::apply(floor, Command::Tick(Tick::default()));
        let put_back = |event: &Event| matches!(event, Event::DeadlinePutBack { .. });
        if !made.events.iter().all(put_back) {
            return made;
        }
    }
}

#[test]
fn detects_offer_that_expires_twice_or_early() {
    let (mut floor, _) = asked();
    let made = due(&mut floor);
    assert_eq!(judged(&made), None, "on time");
    let ended = |event: &&Event| matches!(event, Event::OfferEnded { .. });
    let ended = made.events.iter().find(ended).expect("the offer should have expired").clone();
    let mut twice = made;
    twice.events.push(ended);
    assert_eq!(judged(&twice), Some(Rule::DeadlinesFireOnce), "twice");
    let mut early = twice;
    early.events.pop();
    early.after.meta.now.0 -= 1;
    assert_eq!(judged(&early), Some(Rule::DeadlinesFireOnce), "too early");
}

#[test]
fn detects_overdue_deadline() {
    let (floor, _) = asked();
    let mut made = Made::of(&floor);
    let ticked = |more_due| Ok(Done::Ticked(Ticked { fired: 0, more_due }));
    made.reply = ticked(false);
    assert_eq!(judged(&made), None, "not due yet");
    made.after.meta.now = CellTime(u64::MAX / 2);
    assert_eq!(judged(&made), Some(Rule::DeadlinesFireOnce));
    made.reply = ticked(true);
    assert_eq!(judged(&made), None, "more ticks will follow");
}

#[test]
fn detects_deadline_still_set_after_firing() {
    let (mut floor, ..) = busy();
    // Ana has not sent Ann a first reply, so she gets a warning.
    let made = due(&mut floor);
    assert_eq!(judged(&made), None);
    let warned = |event: &Event| matches!(event, Event::Warned { .. });
    assert!(made.events.iter().any(warned), "{:?}", made.events);
    let mut still = made;
    let now = still.after.now();
    still.after = still.before.clone();
    still.after.meta.now = now;
    still.reply = Ok(Done::Nothing);
    assert_eq!(judged(&still), Some(Rule::DeadlinesFireOnce));
}

#[test]
fn detects_deadline_removed_without_cause() {
    let (mut floor, _, bob) = busy();
    floor.gone(bob, false);
    let mut made = Made::of(&floor);
    let passes = Event::PassesLapsed {
        conversation: bob,
        upto: CellTime(0),
    };
    made.command = Command::MatchMore;
    made.events = vec![passes];
    assert_eq!(judged(&made), None);
    made.after(bob).gone = None;
    assert_eq!(judged(&made), Some(Rule::DeadlinesFireOnce), "no event canceled the timer");
    made.touch(bob);
    assert_eq!(judged(&made), None, "the customer reconnected");
}

#[test]
fn detects_change_in_tick_without_deadline() {
    let (floor, ann, _) = busy();
    let mut made = Made::of(&floor);
    let owner_epoch = made.after(ann).owner_epoch;
    made.events = vec![Event::PhaseChanged {
        conversation: ann,
        phase: Phase::Queued(Waiting {
            prefer: None,
            held: crate::cell::conversation::Held::No,
        }),
        owner_epoch,
    }];
    assert_eq!(judged(&made), Some(Rule::DeadlinesFireOnce));
    made.command = Command::MatchMore;
    assert_eq!(judged(&made), None, "caused by a command other than a tick");
}

#[test]
fn detects_backoff_that_ends_early_or_never() {
    let (mut floor, _) = asked();
    due(&mut floor);
    let paused = floor.state().agent(&agent("ana")).unwrap().channels.clone();
    let until = paused.first().expect("ana should have missed an offer").until;
    let mut made = Made::of(&floor);
    person(&mut made.after, "ana").channels[0].until = CellTime(0);
    let ana = made.after.agent(&agent("ana")).unwrap().clone();
    made.events = vec![Event::AgentChanged { agent: ana }];
    assert_eq!(judged(&made), Some(Rule::DeadlinesFireOnce), "too early");
    made.after.meta.now = until;
    assert_eq!(judged(&made), None, "on time");
    let mut never = Made::of(&floor);
    never.after.meta.now = until;
    never.reply = Ok(Done::Ticked(Ticked {
        fired: 0,
        more_due: false,
    }));
    assert_eq!(judged(&never), Some(Rule::DeadlinesFireOnce), "never");
}
