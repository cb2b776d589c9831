//! Cross-cell routing scenarios in which each message is delivered once, twice or late.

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

/// Returns a cell pair with ana signed in to the west cell.
fn with_ana() -> Pair {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    pair
}

#[test]
fn waiting_conversation_is_served_by_remote_agent() {
    let mut pair = with_ana();
    let id = pair.offered("ann");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(
        pair.west.used("ana"),
        25,
        "capacity is reserved before the offer is shown"
    );
    pair.east.accept(id);
    pair.east.agent_says(id, "good day");
    assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
    assert_eq!(pair.east.texts(id), ["hello", "good day"]);
    pair.east.wait_ms(5_000);
    let by = pair.east.owner_actor(id);
    pair.east.close_by(id, by).unwrap();
    assert_eq!(pair.west.used("ana"), 25, "capacity stays reserved during wrap-up");
    pair.east.finish(id).unwrap();
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
    let ana = pair.west.state().agent(&agent("ana")).unwrap();
    assert_eq!((ana.handled, ana.worked_ms), (1, 0));
    let guest = pair.east.state().agent(&agent("ana")).unwrap();
    assert_eq!(guest.worked_ms, 5_000, "the conversation's cell records the handle time");
}

#[test]
fn no_offer_or_reservation_without_available_agent() {
    let mut pair = Pair::new();
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    assert!(
        matches!(pair.claim(id), Err(Refusal::WrongState { .. })),
        "only one request can be pending per conversation"
    );
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert!(pair.is_settled(), "a refused request needs no release");
    pair.west.log_in("ana");
    pair.claim(id).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn reservation_is_released_when_local_agent_gets_offer_first() {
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
        "the conversation kept its queue position"
    );
    pair.deliver(answer);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
}

#[test]
fn remote_agent_capacity_is_enforced_by_agents_cell() {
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
        "a lowered capacity takes effect as conversations end"
    );
    let third = pair.east.open("cat");
    pair.claim(third).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(third), None);
}

#[test]
fn remote_agent_uses_channel_cost_of_agents_cell() {
    let mut pair = with_ana();
    let mut dearer = plan();
    dearer.channels.get_mut(&channel("web")).unwrap().cost = 50;
    pair.west.adopt(2, dearer);
    pair.active("ann");
    assert_eq!((pair.east.used("ana"), pair.west.used("ana")), (50, 50));
}

#[test]
fn reserve_after_release_takes_no_capacity() {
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
    // A second request advances the release watermark past the first. The late request must still
    // count as released.
    pair.claim(id).unwrap();
    pair.talk();
    let slots = &pair.west.state().across().slots[&CELL];
    assert_eq!((slots.settled_below, slots.settled.len()), (2, 0));
    let reply = pair.west.ask(Command::Reserve(asked));
    assert_eq!(reply, Ok(Done::Claimed(ClaimAnswer::Settled)));
}

#[test]
fn duplicate_request_gets_same_reply() {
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
fn missed_offer_is_counted_in_agents_cell() {
    let mut pair = with_ana();
    let id = pair.offered("ann");
    pair.east.wait_ms(20_000);
    assert!(
        matches!(pair.east.phase(id), Phase::Queued(_)),
        "the conversation returns to its queue"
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
fn remote_decline_excludes_agent_without_counting_a_miss() {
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
fn hold_releases_reservation_and_resume_requests_one() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    pair.east.agent_says(id, "one moment");
    pair.east.hold(id).unwrap();
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    pair.east.resume(id).unwrap();
    assert!(
        matches!(pair.east.phase(id), Phase::OnHold(_)),
        "resuming requires a reservation first"
    );
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Active(_)));
    assert_eq!(pair.west.used("ana"), 25);
    pair.east.agent_says(id, "here I am");
}

#[test]
fn customer_message_on_hold_requeues_if_remote_agent_is_full() {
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
fn remote_agent_lease_changes_reach_conversations_cell() {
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
fn new_login_does_not_release_earlier_reservation() {
    let mut pair = with_ana();
    let id = pair.active("ann");
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    let before = pair.west.session("ana");
    pair.west.log_in("ana");
    assert_ne!(pair.west.session("ana"), before);
    assert_eq!(pair.west.used("ana"), 25, "only a release frees the capacity");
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

/// Sends a message from the owner to the conversation, or to its continuation if it has one.
fn says_on(pair: &mut Pair, id: ConversationId, text: &str) -> crate::cell::reply::Sent {
    let going_on = pair.east.conversation(id).continued_to.unwrap_or(id);
    pair.east.agent_says(going_on, text)
}

#[test]
fn continuation_keeps_remote_agent() {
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
fn cell_only_reserves_its_own_agents_for_other_cells() {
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
        panic!("expected a pending reserve message");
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
fn cell_with_older_config_refuses_until_it_catches_up() {
    let mut pair = with_ana();
    pair.east.adopt(2, plan());
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    let Some(Message::Due(Due::Reserve(asked))) = pair.due().pop() else {
        panic!("expected a pending reserve message");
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
fn local_and_remote_offers_with_same_number_are_distinct() {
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
fn accept_sent_to_wrong_cell_does_not_match_same_offer_number() {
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

/// Returns a conversation that ben in the east cell has transferred to ana in the west cell.
fn passed_on(pair: &mut Pair, wait: bool) -> ConversationId {
    pair.east.log_in("ben");
    let id = pair.east.active("ann");
    let by = pair.east.owner_actor(id);
    pair.east.transfer(id, by, to_guest("ana", wait)).unwrap();
    let waits = pair.east.state().claimable_by_name(9);
    assert_eq!(waits, [(id, agent("ana"))]);
    assert_eq!(pair.claimable(), [], "the conversation is exclusive to ana");
    pair.claim(id).unwrap();
    pair.talk();
    pair.know_guests();
    id
}

#[test]
fn transfers_to_named_remote_agent() {
    let mut pair = with_ana();
    pair.west.log_in("ben");
    let id = passed_on(&mut pair, false);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(pair.west.used("ana"), 25);
    pair.east.accept(id);
    assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
}

#[test]
fn transfer_to_unavailable_remote_agent_requeues_unless_told_to_wait() {
    let mut pair = with_ana();
    pair.west.not_ready("ana");
    let id = passed_on(&mut pair, false);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));

    let mut pair = with_ana();
    pair.west.not_ready("ana");
    let id = passed_on(&mut pair, true);
    assert_eq!(pair.east.offered_to(id), None, "the conversation waits for ana only");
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
        "a conversation does not wait for a lost agent"
    );
    assert!(pair.is_settled());
}

#[test]
fn personal_queue_requests_remote_agent_in_order() {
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
    assert_eq!(waits(&pair), [], "the second conversation must not overtake the first");
    pair.west.ready("ana");
    pair.talk();
    assert_eq!(pair.east.offered_to(first).as_deref(), Some("ana"));
    assert_eq!(waits(&pair), [(second, agent("ana"))]);
}

#[test]
fn cell_validates_transfer_to_its_agent() {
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
fn retried_transfer_is_recognized() {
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
fn remote_shift_end_adds_remark_in_conversations_cell() {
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

/// Abandons the given peer cell by applying cleanup commands on its behalf until none remain.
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
fn conversations_are_requeued_when_agents_cell_is_abandoned() {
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
    assert_eq!(across.all_claims(CELL).count(), 0, "no requests to the abandoned cell remain");
    pair.east.log_in("cem");
    assert_eq!(pair.east.offered_to(served).as_deref(), Some("cem"));
}

#[test]
fn remote_agent_keeps_work_when_leftover_local_session_expires() {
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
fn reservations_are_released_when_requesting_cell_is_abandoned() {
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
