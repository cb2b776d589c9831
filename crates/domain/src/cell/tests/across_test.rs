//! Work across cells, in order: each message arrives once, or again, or late.

use super::pair::{Message, Pair, WEST, found, to_guest};
use super::support::*;
use crate::cell::across::{ClaimAnswer, Due, SlotEnd};
use crate::cell::agent::Shift;
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::cell::floor::OfferOutcome;
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::ids::*;

/// A pair with ana in the west.
fn with_ana() -> Pair {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    pair
}

#[test]
fn a_waiting_conversation_is_served_by_an_agent_of_another_cell() {
    let mut pair = with_ana();
    let id = pair.offered("ann");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(
        pair.west.used("ana"),
        25,
        "units are taken before the offer is shown"
    );
    pair.east.accept(id);
    pair.east.agent_says(id, "good day");
    assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
    assert_eq!(pair.east.texts(id), ["hello", "good day"]);
    pair.east.wait_ms(5_000);
    let by = pair.east.owner_actor(id);
    pair.east.close_by(id, by).unwrap();
    assert_eq!(pair.west.used("ana"), 25, "units are held through wrap-up");
    pair.east.finish(id).unwrap();
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
    let ana = pair.west.state().agent(&agent("ana")).unwrap();
    assert_eq!((ana.handled, ana.worked_ms), (1, 0));
    let guest = pair.east.state().agent(&agent("ana")).unwrap();
    assert_eq!(guest.worked_ms, 5_000, "whose customer it was has counted");
}

#[test]
fn nothing_is_shown_and_nothing_is_taken_when_nobody_is_free() {
    let mut pair = Pair::new();
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    assert!(
        matches!(pair.claim(id), Err(Refusal::WrongState { .. })),
        "one claim at a time"
    );
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert!(pair.is_settled(), "a refusal settles at once");
    pair.west.log_in("ana");
    pair.claim(id).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn an_agent_of_the_own_cell_may_be_first_and_the_units_are_given_back() {
    let mut pair = with_ana();
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    let asked = pair.due().remove(0);
    let answer = pair.deliver(asked).unwrap();
    assert!(found(&answer));
    pair.east.log_in("ben");
    assert_eq!(
        pair.east.offered_to(id).as_deref(),
        Some("ben"),
        "the place was kept"
    );
    pair.deliver(answer);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
}

#[test]
fn units_of_an_agent_of_another_cell_count_against_the_capacity_that_this_other_cell_knows() {
    let mut pair = with_ana();
    pair.active("ann");
    let id = pair.east.open("bob");
    pair.claim(id).unwrap();
    let asked = pair.due().remove(0);
    let answer = pair.deliver(asked).unwrap();
    let mut lowered = plan();
    lowered.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
    pair.east.adopt(2, lowered.clone());
    pair.west.adopt(2, lowered);
    pair.deliver(answer);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(
        pair.west.used("ana"),
        50,
        "a lowered capacity takes effect as work ends"
    );
    let third = pair.east.open("cat");
    pair.claim(third).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(third), None);
}

#[test]
fn units_of_an_agent_of_another_cell_are_what_the_channel_costs_there() {
    let mut pair = with_ana();
    let mut dearer = plan();
    dearer.channels.get_mut(&channel("web")).unwrap().cost = 50;
    pair.west.adopt(2, dearer);
    pair.active("ann");
    assert_eq!((pair.east.used("ana"), pair.west.used("ana")), (50, 50));
}

#[test]
fn a_reservation_that_comes_after_its_settlement_takes_nothing() {
    let mut pair = with_ana();
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    let late = pair.due().remove(0);
    let Message::Due(Due::Reserve(asked)) = late.clone() else {
        panic!("{late:?}");
    };
    pair.east.ask(Command::AbandonClaim(asked.offer)).unwrap();
    pair.talk();
    assert!(pair.is_settled());
    let reply = pair.west.ask(Command::Reserve(asked.clone()));
    assert_eq!(reply, Ok(Done::Claimed(ClaimAnswer::Settled)));
    assert_eq!(pair.west.used("ana"), 0);
    // Another claim moves the mark below which nothing is remembered on: the late one stays settled.
    pair.claim(id).unwrap();
    pair.talk();
    let slots = &pair.west.state().across().slots[&CELL];
    assert_eq!((slots.settled_below, slots.settled.len()), (2, 0));
    let reply = pair.west.ask(Command::Reserve(asked));
    assert_eq!(reply, Ok(Done::Claimed(ClaimAnswer::Settled)));
}

#[test]
fn a_question_that_comes_twice_has_one_answer() {
    let mut pair = with_ana();
    pair.west.log_in("ben");
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    let asked = pair.due().remove(0);
    let first = pair.deliver(asked.clone()).unwrap();
    let again = pair.deliver(asked).unwrap();
    assert_eq!(format!("{first:?}"), format!("{again:?}"));
    pair.deliver(again);
    pair.deliver(first);
    assert_eq!(pair.west.used("ana") + pair.west.used("ben"), 25);
}

#[test]
fn a_missed_offer_counts_in_the_agents_cell() {
    let mut pair = with_ana();
    let id = pair.offered("ann");
    pair.east.wait_ms(20_000);
    assert!(
        matches!(pair.east.phase(id), Phase::Queued(_)),
        "its place is kept"
    );
    let [settled] = &pair.due()[..] else {
        panic!("{:?}", pair.due());
    };
    let Message::Due(Due::Settle(said)) = settled else {
        panic!("{settled:?}");
    };
    assert_eq!(said.end, SlotEnd::Missed);
    pair.talk();
    let pause = pair.west.state().agent(&agent("ana")).unwrap().channels[0].clone();
    assert_eq!(pause.misses, 1);
    assert!(pair.is_settled());
}

#[test]
fn whoever_declines_is_not_asked_again_and_missed_nothing() {
    let mut pair = with_ana();
    let id = pair.offered("ann");
    pair.east.decline(id).unwrap();
    pair.talk();
    pair.claim(id).unwrap();
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert!(pair.is_settled());
    assert!(
        pair.west
            .state()
            .agent(&agent("ana"))
            .unwrap()
            .channels
            .is_empty()
    );
}

#[test]
fn a_hold_frees_the_units_and_a_resume_asks_for_them() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    pair.east.agent_says(id, "one moment");
    pair.east.hold(id).unwrap();
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    pair.east.resume(id).unwrap();
    assert!(
        matches!(pair.east.phase(id), Phase::OnHold(_)),
        "units come first"
    );
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Active(_)));
    assert_eq!(pair.west.used("ana"), 25);
    pair.east.agent_says(id, "here I am");
}

#[test]
fn a_customer_who_writes_during_a_hold_does_not_wait_for_a_full_agent() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    pair.east.agent_says(id, "one moment");
    pair.east.hold(id).unwrap();
    pair.talk();
    for customer in ["bob", "cat", "dan", "eve"] {
        pair.active(customer);
    }
    pair.east.customer_says(id, "well?");
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert!(pair.is_settled());
}

#[test]
fn an_agent_who_is_lost_logs_out_or_logs_in_anew_is_told_to_the_conversations_cell() {
    for (state, offer_stays, owner_stays) in [
        (LeaseState::Suspect, false, true),
        (LeaseState::Lost, false, false),
        (LeaseState::Gone, false, false),
    ] {
        let mut pair = with_ana();
        let (asked, owned) = (pair.offered("ann"), pair.active("bob"));
        pair.west.wait_ms(600_000);
        pair.west.lease("ana", state).unwrap();
        pair.talk();
        let is_asked = pair.east.offered_to(asked).is_some();
        assert_eq!(is_asked, offer_stays, "{state:?}");
        assert_eq!(pair.east.owner(owned).is_some(), owner_stays, "{state:?}");
        pair.talk();
        pair.talk();
        assert_eq!(pair.west.used("ana"), if owner_stays { 25 } else { 0 });
    }
}

#[test]
fn a_login_anew_does_not_free_what_an_earlier_one_held() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    let before = pair.west.session("ana");
    pair.west.log_in("ana");
    assert_ne!(pair.west.session("ana"), before);
    assert_eq!(pair.west.used("ana"), 25, "only a settlement frees");
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
    let late = pair.east.try_send(
        id,
        Actor::Agent {
            agent: agent("ana"),
            session: before,
            owner_epoch: pair.east.epoch(id),
        },
        "late",
    );
    assert!(
        matches!(late, Err(Refusal::StaleSession { .. })),
        "{late:?}"
    );
}

/// The owner says something in the episode that the conversation has come to.
fn says_on(pair: &mut Pair, id: ConversationId, text: &str) -> crate::cell::reply::Sent {
    let going_on = pair.east.conversation(id).continued_to.unwrap_or(id);
    pair.east.agent_says(going_on, text)
}

#[test]
fn the_next_episode_keeps_the_agent_of_the_other_cell() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    let big = "x".repeat(60_000);
    let last = (0..20).map(|_| says_on(&mut pair, id, &big)).last();
    let next = last.unwrap().conversation;
    assert_ne!(next, id);
    assert_eq!(pair.east.owner(next).as_deref(), Some("ana"));
    pair.talk();
    assert_eq!(pair.west.used("ana"), 25);
    let by = pair.east.owner_actor(next);
    pair.east.close_by(next, by).unwrap();
    pair.east.finish(next).unwrap();
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
}

#[test]
fn a_cell_answers_for_its_own_agents_alone() {
    let mut pair = with_ana();
    let id = pair.east.open("ann");
    assert!(
        pair.east
            .ask(Command::StartClaim(StartClaim {
                conversation: id,
                agent_cell: CELL,
                in_line: false,
                choice: None,
            }))
            .is_err()
    );
    pair.claim(id).unwrap();
    let Some(Message::Due(Due::Reserve(mut asked))) = pair.due().pop() else {
        panic!("nothing is due");
    };
    asked.offer.agent_cell = CellId(9);
    let reply = pair.west.ask(Command::Reserve(asked.clone()));
    assert!(matches!(reply, Err(Refusal::OfferNotFound { .. })));
    asked.offer = OfferId {
        cell: WEST,
        agent_cell: WEST,
        n: 1,
    };
    let reply = pair.west.ask(Command::Reserve(asked));
    assert!(matches!(reply, Err(Refusal::OfferNotFound { .. })));
}

#[test]
fn a_cell_with_an_older_plan_asks_to_come_back() {
    let mut pair = with_ana();
    pair.east.adopt(2, plan());
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    let Some(Message::Due(Due::Reserve(asked))) = pair.due().pop() else {
        panic!("nothing is due");
    };
    let reply = pair.west.ask(Command::Reserve(asked));
    assert!(
        matches!(reply, Err(Refusal::PlanBehind { version: 1, .. })),
        "{reply:?}"
    );
    pair.west.adopt(2, plan());
    pair.talk();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn offers_of_both_counters_with_one_number_are_two_offers() {
    let mut pair = with_ana();
    pair.east.log_in("ben");
    let ours = pair.east.open("ann");
    for customer in ["bob", "cat", "dan"] {
        pair.east.open(customer);
    }
    let theirs = pair.offered("eve");
    let (ben, ana) = (pair.east.offer_ref(ours), pair.east.offer_ref(theirs));
    assert_eq!((ben.offer.n, ana.offer.n), (1, 1));
    pair.east.accept(theirs);
    pair.east.accept(ours);
    assert_eq!(pair.east.owner(ours).as_deref(), Some("ben"));
    let ended = pair.east.state().ended_offer(ana.offer).unwrap();
    assert_eq!(
        (&ended.agent, ended.outcome),
        (&agent("ana"), OfferOutcome::Accepted)
    );
}

#[test]
fn an_answer_to_an_offer_of_another_cell_takes_none_of_the_same_number() {
    let mut pair = with_ana();
    let theirs = pair.offered("ann");
    let ours = pair.west.open("bob");
    let (east, west) = (pair.east.offer_ref(theirs), pair.west.offer_ref(ours));
    let number = |offer: OfferId| (offer.agent_cell, offer.n);
    assert_eq!(number(east.offer), number(west.offer));
    let stray = pair.east.accept_command(theirs);
    let answer = pair.west.ask(Command::Accept(stray));
    assert_eq!(answer, Err(Refusal::OfferNotFound { offer: east.offer }));
    assert_eq!(pair.west.offered_to(ours).as_deref(), Some("ana"));
    pair.east.accept(theirs);
    pair.west.accept(ours);
}

/// Work that ben of the east has passed on to ana of the west.
fn passed_on(pair: &mut Pair, wait: bool) -> ConversationId {
    pair.east.log_in("ben");
    let id = pair.east.active("ann");
    let by = pair.east.owner_actor(id);
    pair.east.transfer(id, by, to_guest("ana", wait)).unwrap();
    let waits = pair.east.state().claimable_by_name(9);
    assert_eq!(waits, [(id, agent("ana"))]);
    assert_eq!(pair.claimable(), [], "it is kept for her");
    pair.claim(id).unwrap();
    pair.talk();
    pair.know_guests();
    id
}

#[test]
fn work_is_passed_on_by_name_to_an_agent_of_another_cell() {
    let mut pair = with_ana();
    pair.west.log_in("ben");
    let id = passed_on(&mut pair, false);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(pair.west.used("ana"), 25);
    pair.east.accept(id);
    assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
}

#[test]
fn work_for_an_agent_who_is_busy_by_now_goes_to_everybody_unless_it_was_asked_to_wait() {
    let mut pair = with_ana();
    pair.west.not_ready("ana");
    let id = passed_on(&mut pair, false);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));

    let mut pair = with_ana();
    pair.west.not_ready("ana");
    let id = passed_on(&mut pair, true);
    assert_eq!(pair.east.offered_to(id), None, "it waits for her alone");
    pair.west.ready("ana");
    pair.claim(id).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));

    let mut pair = with_ana();
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    let id = passed_on(&mut pair, true);
    assert_eq!(
        pair.east.offered_to(id).as_deref(),
        Some("ben"),
        "nobody waits for who is not there"
    );
    assert!(pair.is_settled());
}

#[test]
fn work_in_an_agents_own_line_is_asked_for_in_its_order() {
    let mut pair = with_ana();
    pair.west.not_ready("ana");
    let first = passed_on(&mut pair, true);
    let second = pair.east.active("bob");
    let by = pair.east.owner_actor(second);
    let to = to_guest("ana", true);
    pair.east.transfer(second, by, to).unwrap();
    let waits = |pair: &Pair| pair.east.state().claimable_by_name(9);
    assert_eq!(waits(&pair), [(first, agent("ana"))]);
    pair.claim(first).unwrap();
    assert_eq!(waits(&pair), [], "the second does not overtake the first");
    pair.west.ready("ana");
    pair.talk();
    assert_eq!(pair.east.offered_to(first).as_deref(), Some("ana"));
    assert_eq!(waits(&pair), [(second, agent("ana"))]);
}

#[test]
fn a_cell_says_whether_an_agent_can_have_what_is_passed_on_by_name() {
    let mut pair = with_ana();
    let (sales, web) = (queue("sales"), channel("web"));
    let may = |pair: &Pair, name: &str, wait| {
        let to = AgentTarget::new(agent(name), wait);
        pair.west.state().check_may_pass_to(&to, &sales, &web)
    };
    assert_eq!(may(&pair, "ana", false), Ok(()));
    pair.west.not_ready("ana");
    assert!(matches!(
        may(&pair, "ana", false),
        Err(Refusal::AgentNotReady { .. })
    ));
    assert_eq!(may(&pair, "ana", true), Ok(()));
    assert!(matches!(
        may(&pair, "ben", true),
        Err(Refusal::AgentNotLoggedIn { .. })
    ));
}

#[test]
fn a_transfer_that_is_asked_again_is_known() {
    let mut pair = with_ana();
    pair.east.log_in("ben");
    let id = pair.east.active("ann");
    let command = Command::Transfer(Transfer {
        conversation: id,
        request_id: pair.east.fresh(),
        by: pair.east.owner_actor(id),
        target: to_guest("ana", false),
        note: None,
    });
    assert!(!pair.east.state().was_asked(&command));
    pair.east.ask(command.clone()).unwrap();
    assert!(pair.east.state().was_asked(&command));
}

#[test]
fn what_is_handed_over_at_the_end_of_a_shift_says_so_in_the_conversations_cell() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    let over = SetShift {
        agent: agent("ana"),
        shift: Shift::Over,
        too_long: Vec::new(),
    };
    pair.west.ask(Command::SetShift(over)).unwrap();
    pair.talk();
    assert_eq!(pair.east.owner(id), None);
    let remark = pair.east.conversation(id).remarks.last().unwrap();
    assert_eq!(
        &remark.body.bytes[..],
        b"handed over: the shift of ana is over"
    );
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
}

/// Logs what is due in the place of a cell that is gone, until nothing is.
pub(super) fn go_on_without(floor: &mut Floor, gone: CellId) {
    loop {
        let due = floor.state().due_in_place_of(gone);
        if due.is_empty() {
            return;
        }
        for command in due {
            floor.ask(command).unwrap();
        }
    }
}

#[test]
fn whoever_had_an_agent_of_a_cell_that_is_gone_for_good_waits_for_another_one() {
    let mut pair = with_ana();
    pair.west.log_in("ben");
    let served = pair.active("ann");
    let offered = pair.offered("bob");
    let asked = pair.east.open("dan");
    pair.claim(asked).unwrap();
    go_on_without(&mut pair.east, WEST);
    for id in [served, offered, asked] {
        assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    }
    let across = pair.east.state().across();
    assert_eq!(across.all_claims(CELL).count(), 0, "nothing is asked there");
    pair.east.log_in("cem");
    assert_eq!(pair.east.offered_to(served).as_deref(), Some("cem"));
}

#[test]
fn work_of_an_agent_of_another_cell_does_not_end_with_a_login_that_was_left_here() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    pair.east.log_in("ana");
    for state in [LeaseState::Suspect, LeaseState::Lost, LeaseState::Gone] {
        pair.east.lease("ana", state).unwrap();
        pair.east.wait_ms(1);
        pair.talk();
        let owner = pair.east.phase(id).owner();
        assert_eq!(owner, Some(&agent("ana")), "{state:?}");
    }
}

#[test]
fn agents_have_the_units_back_that_a_cell_held_which_is_gone_for_good() {
    let mut pair = with_ana();
    pair.active("ann");
    let waits = pair.east.open("bob");
    pair.claim_or_wait(waits, true).unwrap();
    pair.talk();
    assert_ne!(pair.west.used("ana"), 0);
    go_on_without(&mut pair.west, CELL);
    assert_eq!(pair.west.used("ana"), 0);
    let west = pair.west.state();
    assert!(west.due_across(west.meta().now).is_empty());
}
