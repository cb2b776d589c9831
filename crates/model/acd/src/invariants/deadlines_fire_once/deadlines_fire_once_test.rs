//! Tests with forged entries in which deadlines fire early, twice, late or never, or disappear.

use super::super::fixtures::*;
use super::*;
use crate::command::Tick;
use crate::command::reply::Ticked;
use crate::conversation::{Phase, Waiting};
use crate::testing::*;

fn violation(fixture: &EntryFixture) -> Option<InvariantKind> {
    rule_of(fixture.check_with(DeadlinesFireOnce::from_state(&fixture.before)))
}

/// Returns the tick in which the first deadline fires, skipping ticks that only reschedule an
/// extended deadline.
fn tick_to_first_deadline(acd: &mut TestAcd) -> EntryFixture {
    loop {
        acd.now_ms = acd.cell.next_deadline().expect("a deadline should be set").0;
        let fixture = EntryFixture::apply(acd, Command::Tick(Tick::default()));
        let is_reschedule = |event: &Event| matches!(event, Event::DeadlineRescheduled { .. });
        if !fixture.events.iter().all(is_reschedule) {
            return fixture;
        }
    }
}

#[test]
fn detects_offer_that_expires_twice_or_early() {
    let (mut acd, _) = cell_with_open_offer();
    let fixture = tick_to_first_deadline(&mut acd);
    assert_eq!(violation(&fixture), None, "on time");
    let ended = |event: &&Event| matches!(event, Event::OfferEnded { .. });
    let ended = fixture.events.iter().find(ended).expect("the offer should have expired").clone();
    let mut twice = fixture;
    twice.events.push(ended);
    assert_eq!(violation(&twice), Some(InvariantKind::DeadlinesFireOnce), "twice");
    let mut early = twice;
    early.events.pop();
    early.after.meta.now.0 -= 1;
    assert_eq!(violation(&early), Some(InvariantKind::DeadlinesFireOnce), "too early");
}

#[test]
fn detects_overdue_deadline() {
    let (acd, _) = cell_with_open_offer();
    let mut fixture = EntryFixture::no_op(&acd);
    let ticked = |more_due| Ok(CommandResult::Ticked(Ticked { fired: 0, more_due }));
    fixture.reply = ticked(false);
    assert_eq!(violation(&fixture), None, "not due yet");
    fixture.after.meta.now = CellTime(u64::MAX / 2);
    assert_eq!(violation(&fixture), Some(InvariantKind::DeadlinesFireOnce));
    fixture.reply = ticked(true);
    assert_eq!(violation(&fixture), None, "more ticks will follow");
}

#[test]
fn detects_deadline_still_set_after_firing() {
    let (mut acd, ..) = cell_with_busy_agent();
    // Ana has not sent Ann a first reply, so she gets a warning.
    let fixture = tick_to_first_deadline(&mut acd);
    assert_eq!(violation(&fixture), None);
    let warned = |event: &Event| matches!(event, Event::Warned { .. });
    assert!(fixture.events.iter().any(warned), "{:?}", fixture.events);
    let mut still = fixture;
    let now = still.after.now();
    still.after = still.before.clone();
    still.after.meta.now = now;
    still.reply = Ok(CommandResult::Nothing);
    assert_eq!(violation(&still), Some(InvariantKind::DeadlinesFireOnce));
}

#[test]
fn detects_deadline_removed_without_cause() {
    let (mut acd, _, bob) = cell_with_busy_agent();
    acd.disconnect_customer(bob, false);
    let mut fixture = EntryFixture::no_op(&acd);
    let passes = Event::SkipsExpired { conversation: bob, upto: CellTime(0) };
    fixture.command = Command::MatchMore;
    fixture.events = vec![passes];
    assert_eq!(violation(&fixture), None);
    fixture.after(bob).disconnect = None;
    assert_eq!(
        violation(&fixture),
        Some(InvariantKind::DeadlinesFireOnce),
        "no event canceled the timer"
    );
    fixture.touch(bob);
    assert_eq!(violation(&fixture), None, "the customer reconnected");
}

#[test]
fn detects_change_in_tick_without_deadline() {
    let (acd, ann, _) = cell_with_busy_agent();
    let mut fixture = EntryFixture::no_op(&acd);
    let owner_epoch = fixture.after(ann).owner_epoch;
    fixture.events = vec![Event::PhaseChanged {
        conversation: ann,
        phase: Phase::Queued(Waiting {
            prefer: None,
            exclusivity: crate::conversation::Exclusivity::No,
        }),
        owner_epoch,
    }];
    assert_eq!(violation(&fixture), Some(InvariantKind::DeadlinesFireOnce));
    fixture.command = Command::MatchMore;
    assert_eq!(violation(&fixture), None, "caused by a command other than a tick");
}

#[test]
fn detects_backoff_that_ends_early_or_never() {
    let (mut acd, _) = cell_with_open_offer();
    tick_to_first_deadline(&mut acd);
    let paused = acd.state().agent(&agent("ana")).unwrap().backoffs.clone();
    let until = paused.first().expect("ana should have missed an offer").until;
    let mut fixture = EntryFixture::no_op(&acd);
    agent_mut(&mut fixture.after, "ana").backoffs[0].until = CellTime(0);
    let ana = fixture.after.agent(&agent("ana")).unwrap().clone();
    fixture.events = vec![Event::AgentChanged { agent: ana }];
    assert_eq!(violation(&fixture), Some(InvariantKind::DeadlinesFireOnce), "too early");
    fixture.after.meta.now = until;
    assert_eq!(violation(&fixture), None, "on time");
    let mut never = EntryFixture::no_op(&acd);
    never.after.meta.now = until;
    never.reply = Ok(CommandResult::Ticked(Ticked { fired: 0, more_due: false }));
    assert_eq!(violation(&never), Some(InvariantKind::DeadlinesFireOnce), "never");
}
