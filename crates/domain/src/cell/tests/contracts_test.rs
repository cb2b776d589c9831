//! Tests for outsourcing contracts, which limit the concurrent and hourly conversations of a site's
//! outsourced agents.

use super::pair::Pair;
use super::support::*;
use crate::cell::command::{AgentTarget, LeaseState, Target};
use crate::cell::conversation::Phase;
use crate::cell::refusal::Refusal;
use crate::ids::ConversationId;
use crate::plan::{FloorPlan, OnAgentLost, Pool};

/// Makes ana and ben outsourced agents under a contract for two concurrent conversations. Each has
/// capacity for four.
fn contract(plan: &mut FloorPlan) {
    for name in ["ana", "ben"] {
        plan.agents.get_mut(&agent(name)).unwrap().pool = Pool::Outsourcer;
    }
    let fra = plan.sites.get_mut(&site("fra")).unwrap();
    fra.outsourced_max = Some(2);
}

/// Returns a cell whose contract is at its limit, the two active conversations, and one that is
/// waiting.
fn full() -> (Floor, [ConversationId; 2], ConversationId) {
    let mut floor = Floor::with(contract);
    floor.log_in("ana");
    floor.log_in("ben");
    let first = floor.active("max");
    let idle = floor
        .state()
        .idle_slots(&queue("sales"), &channel("web"), 0);
    assert_eq!(idle, 1, "the idle capacity reported to other cells respects the contract");
    let second = floor.active("eve");
    let waits = floor.open("zoe");
    assert_eq!(floor.offered_to(waits), None);
    (floor, [first, second], waits)
}

#[test]
fn contract_limits_concurrent_conversations() {
    let (mut floor, [first, _], waits) = full();
    let by = floor.owner_actor(first);
    floor.close_by(first, by).unwrap();
    drop(floor.finish(first));
    assert!(floor.offered_to(waits).is_some(), "ending a conversation makes room under the contract");
}

/// Closes the conversation as its owner and finishes wrap-up.
fn is_done(floor: &mut Floor, id: ConversationId) {
    let by = floor.owner_actor(id);
    floor.close_by(id, by).unwrap();
    floor.finish(id).unwrap();
}

#[test]
fn contract_limits_conversations_per_hour() {
    let mut floor = Floor::with(|plan| {
        contract(plan);
        let fra = plan.sites.get_mut(&site("fra")).unwrap();
        (fra.outsourced_max, fra.outsourced_per_hour) = (None, Some(2));
    });
    floor.log_in("ana");
    floor.log_in("ben");
    let first = floor.active("max");
    is_done(&mut floor, first);
    let second = floor.active("eve");
    let waits = floor.open("zoe");
    assert_eq!(floor.offered_to(waits), None, "one finished and one active conversation reach the hourly limit");
    let refused = floor
        .state()
        .free_for(&agent("ana"), &queue("sales"), &channel("web"));
    assert!(matches!(
        refused,
        Err(Refusal::ContractFull { limit: 2, .. })
    ));
    is_done(&mut floor, second);
    assert_eq!(floor.offered_to(waits), None, "finished conversations still count");
    floor.wait_ms(59 * 60_000);
    let late = floor.open("tom");
    assert_eq!(floor.offered_to(late), None, "the hour has not passed yet");
    // The passage of time alone must trigger the offer, at most one minute after the hour.
    for _ in 0..12 {
        floor.wait_ms(10_000);
        if floor.offered_to(late).is_some() {
            return;
        }
    }
    panic!("the hour has passed, but no offer was made");
}

#[test]
fn in_house_agents_have_no_hourly_usage() {
    let mut floor = Floor::with(|plan| {
        contract(plan);
        plan.sites
            .get_mut(&site("fra"))
            .unwrap()
            .outsourced_per_hour = Some(1);
    });
    floor.log_in("cem");
    for customer in ["max", "eve", "zoe"] {
        let served = floor.active(customer);
        is_done(&mut floor, served);
    }
    assert_eq!(
        floor.state().agent(&agent("cem")).unwrap().handled_lately(),
        0
    );
}

#[test]
fn idle_slots_respect_contract_before_first_conversation() {
    let mut floor = Floor::with(contract);
    floor.log_in("ana");
    floor.log_in("ben");
    let idle = |floor: &Floor| {
        let state = floor.state();
        state.idle_slots(&queue("sales"), &channel("web"), 0)
    };
    assert_eq!(idle(&floor), 2, "the contract allows two, although each agent has capacity for four");
    floor.log_in("cem");
    assert_eq!(idle(&floor), 2 + 4);
}

#[test]
fn returning_agent_resumes_only_up_to_contract_limit() {
    let mut floor = Floor::with(|plan| {
        contract(plan);
        let sales = plan.queues.get_mut(&queue("sales")).unwrap();
        sales.on_agent_lost = OnAgentLost::Hold;
    });
    floor.log_in("ana");
    let held = ["max", "eve"].map(|customer| floor.active(customer));
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.log_in("ben");
    floor.active("zoe");
    floor.lease("ana", LeaseState::Alive).unwrap();
    let goes_on = held.map(|id| matches!(floor.phase(id), Phase::Active(_)));
    assert_eq!(goes_on, [true, false]);
}

#[test]
fn capacity_check_reports_full_contract() {
    let (floor, ..) = full();
    let state = floor.state();
    let refused = state.free_for(&agent("ana"), &queue("sales"), &channel("web"));
    let contract = Refusal::ContractFull {
        agent: agent("ana"),
        site: site("fra"),
        limit: 2,
    };
    assert_eq!(refused, Err(contract));
}

#[test]
fn in_house_agent_serves_while_contract_is_full() {
    let (mut floor, _, waits) = full();
    floor.log_in("cem");
    assert_eq!(floor.offered_to(waits).as_deref(), Some("cem"));
}

#[test]
fn returning_agents_work_over_contract_limit_is_requeued() {
    let mut floor = Floor::with(|plan| {
        contract(plan);
        plan.queues.get_mut(&queue("sales")).unwrap().on_agent_lost = OnAgentLost::Hold;
    });
    floor.log_in("ana");
    let held = [floor.active("max"), floor.active("eve")];
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.log_in("ben");
    let with_ben = floor.active("zoe");
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(floor.owner(with_ben).as_deref(), Some("ben"));
    let [first, second] = held.map(|id| floor.phase(id));
    assert!(matches!(first, Phase::Active(_)), "{first:?}");
    assert!(matches!(second, Phase::Queued(_)), "{second:?}");
}

#[test]
fn returning_agent_reclaims_offers_only_up_to_contract_limit() {
    let mut floor = Floor::with(contract);
    floor.log_in("ana");
    let had = ["max", "eve"].map(|customer| floor.active(customer));
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.log_in("cem");
    floor.log_in("ben");
    let with_ben = floor.active("zoe");
    assert_eq!(floor.owner(with_ben).as_deref(), Some("ben"));
    floor.wait_ms(3_000);
    floor.lease("ana", LeaseState::Alive).unwrap();
    let asked = had.map(|id| floor.offered_to(id));
    assert_eq!(asked, ["ana", "cem"].map(|name| Some(name.to_owned())));
}

#[test]
fn transfer_between_outsourced_agents_is_allowed_at_contract_limit() {
    let (mut floor, [first, _], waits) = full();
    let other = match floor.owner(first).as_deref() {
        Some("ana") => "ben",
        _ => "ana",
    };
    let by = floor.owner_actor(first);
    let to = Target::Agent(AgentTarget::new(agent(other), false));
    floor.transfer(first, by, to).unwrap();
    assert_eq!(floor.offered_to(first).as_deref(), Some(other));
    assert_eq!(floor.offered_to(waits), None);
}

#[test]
fn new_contract_limit_applies_with_its_config() {
    let (mut floor, _, waits) = full();
    let mut plan = plan();
    contract(&mut plan);
    plan.sites.get_mut(&site("fra")).unwrap().outsourced_max = Some(3);
    floor.adopt(2, plan);
    assert!(floor.offered_to(waits).is_some());
    let next = floor.open("ann");
    assert_eq!(floor.offered_to(next), None);
}

#[test]
fn full_contract_keeps_other_outsourced_agents_indexed() {
    let mut floor = Floor::with(|plan| {
        contract(plan);
        plan.sites.get_mut(&site("fra")).unwrap().outsourced_max = Some(1);
    });
    floor.log_in("ana");
    floor.log_in("ben");
    let first = floor.active("max");
    let other = match floor.owner(first).as_deref() {
        Some("ana") => agent("ben"),
        _ => agent("ana"),
    };
    let stands = |floor: &Floor| floor.state().derived.agents[&other].stands_in.clone();
    let beside = stands(&floor);
    assert!(!beside.is_empty() && beside.values().all(Option::is_some));
    let waits = floor.open("zoe");
    assert_eq!(floor.offered_to(waits), None, "the contract is full");
    let by = floor.owner_actor(first);
    floor.close_by(first, by).unwrap();
    drop(floor.finish(first));
    assert!(floor.offered_to(waits).is_some());
}

/// Returns a cell pair in which conversations of the east cell fill the west cell's contract.
fn full_of_guests() -> (Pair, [ConversationId; 2]) {
    let mut pair = Pair::with(contract);
    pair.west.log_in("ana");
    pair.west.log_in("ben");
    let served = ["max", "eve"].map(|customer| pair.active(customer));
    (pair, served)
}

/// Finishes a conversation of the east cell and releases its reservation in the west cell.
fn ends(pair: &mut Pair, id: ConversationId) {
    let by = pair.east.owner_actor(id);
    pair.east.close_by(id, by).unwrap();
    pair.east.finish(id).unwrap();
    pair.talk();
}

#[test]
fn reservations_count_toward_contract_until_released() {
    let (mut pair, [first, _]) = full_of_guests();
    let waits = pair.east.open("zoe");
    pair.claim(waits).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(waits), None);
    let own = pair.west.open("tom");
    assert_eq!(pair.west.offered_to(own), None);
    ends(&mut pair, first);
    assert!(pair.west.offered_to(own).is_some());
    pair.claim(waits).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(waits), None, "the contract is full again");
    assert!(pair.is_settled());
}

#[test]
fn queued_remote_request_is_served_when_contract_has_room() {
    let (mut pair, [first, _]) = full_of_guests();
    let waits = pair.east.open("zoe");
    pair.claim_or_wait(waits, true).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(waits), None);
    ends(&mut pair, first);
    pair.talk();
    assert!(pair.east.offered_to(waits).is_some());
}

#[test]
fn held_conversation_is_requeued_if_remote_contract_is_full() {
    let (mut pair, [first, _]) = full_of_guests();
    pair.east.agent_says(first, "one moment");
    pair.east.hold(first).unwrap();
    pair.talk();
    pair.active("zoe");
    pair.east.customer_says(first, "well?");
    pair.talk();
    assert!(matches!(pair.east.phase(first), Phase::Queued(_)));
    assert_eq!(pair.west.used("ana") + pair.west.used("ben"), 50);
    assert!(pair.is_settled());
}
