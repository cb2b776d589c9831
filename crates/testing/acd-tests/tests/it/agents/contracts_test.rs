//! Tests for outsourcing contracts, which limit the concurrent and hourly conversations of a site's
//! outsourced agents.

use acd::command::refusal::Refusal;
use acd::command::{AgentTarget, LeaseState, TransferTarget};
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::ConversationId;
use types::routing_config::{OnAgentLost, Pool, RoutingConfig};

use crate::pair::CellPair;

/// Makes ana and ben outsourced agents under a contract for two concurrent conversations. Each has
/// capacity for four.
fn contract(config: &mut RoutingConfig) {
    for name in ["ana", "ben"] {
        config.agents.get_mut(&agent(name)).unwrap().pool = Pool::Outsourcer;
    }
    let fra = config.sites.get_mut(&site("fra")).unwrap();
    fra.outsourced_max = Some(2);
}

/// Returns a cell whose outsourcing contract is at its limit, the two active conversations, and one
/// that is waiting.
fn at_contract_limit() -> (TestAcd, [ConversationId; 2], ConversationId) {
    let mut acd = TestAcd::with(contract);
    acd.log_in("ana");
    acd.log_in("ben");
    let first = acd.open_and_accept("max");
    let idle = acd.state().idle_slots(&queue("sales"), &channel("web"), 0);
    assert_eq!(idle, 1, "the idle capacity reported to other cells respects the contract");
    let second = acd.open_and_accept("eve");
    let waiting = acd.open("zoe");
    assert_eq!(acd.offered_to(waiting), None);
    (acd, [first, second], waiting)
}

#[test]
fn contract_limits_concurrent_conversations() {
    let (mut acd, [first, _], waiting) = at_contract_limit();
    let by = acd.owner_actor(first);
    acd.close_by(first, by).unwrap();
    drop(acd.finish_wrap_up(first));
    assert!(
        acd.offered_to(waiting).is_some(),
        "ending a conversation makes room under the contract"
    );
}

/// Closes the conversation as its owner and finishes wrap-up.
fn complete(acd: &mut TestAcd, id: ConversationId) {
    let by = acd.owner_actor(id);
    acd.close_by(id, by).unwrap();
    acd.finish_wrap_up(id).unwrap();
}

#[test]
fn contract_limits_conversations_per_hour() {
    let mut acd = TestAcd::with(|config| {
        contract(config);
        let fra = config.sites.get_mut(&site("fra")).unwrap();
        (fra.outsourced_max, fra.outsourced_per_hour) = (None, Some(2));
    });
    acd.log_in("ana");
    acd.log_in("ben");
    let first = acd.open_and_accept("max");
    complete(&mut acd, first);
    let second = acd.open_and_accept("eve");
    let waiting = acd.open("zoe");
    assert_eq!(
        acd.offered_to(waiting),
        None,
        "one finished and one active conversation reach the hourly limit"
    );
    let refused = acd.state().units_available_for(&agent("ana"), &queue("sales"), &channel("web"));
    assert!(matches!(refused, Err(Refusal::ContractFull { limit: 2, .. })));
    complete(&mut acd, second);
    assert_eq!(acd.offered_to(waiting), None, "finished conversations still count");
    acd.wait_ms(59 * 60_000);
    let late = acd.open("tom");
    assert_eq!(acd.offered_to(late), None, "the hour has not passed yet");
    // The passage of time alone must trigger the offer, at most one minute after the hour.
    for _ in 0..12 {
        acd.wait_ms(10_000);
        if acd.offered_to(late).is_some() {
            return;
        }
    }
    panic!("the hour has passed, but no offer was made");
}

#[test]
fn in_house_agents_have_no_hourly_usage() {
    let mut acd = TestAcd::with(|config| {
        contract(config);
        config.sites.get_mut(&site("fra")).unwrap().outsourced_per_hour = Some(1);
    });
    acd.log_in("cem");
    for customer in ["max", "eve", "zoe"] {
        let served = acd.open_and_accept(customer);
        complete(&mut acd, served);
    }
    assert_eq!(acd.state().agent(&agent("cem")).unwrap().handled_last_hour(), 0);
}

#[test]
fn idle_slots_respect_contract_before_first_conversation() {
    let mut acd = TestAcd::with(contract);
    acd.log_in("ana");
    acd.log_in("ben");
    let idle = |acd: &TestAcd| {
        let state = acd.state();
        state.idle_slots(&queue("sales"), &channel("web"), 0)
    };
    assert_eq!(idle(&acd), 2, "the contract allows two, although each agent has capacity for four");
    acd.log_in("cem");
    assert_eq!(idle(&acd), 2 + 4);
}

#[test]
fn returning_agent_resumes_only_up_to_contract_limit() {
    let mut acd = TestAcd::with(|config| {
        contract(config);
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.on_agent_lost = OnAgentLost::Hold;
    });
    acd.log_in("ana");
    let held = ["max", "eve"].map(|customer| acd.open_and_accept(customer));
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.log_in("ben");
    acd.open_and_accept("zoe");
    acd.lease("ana", LeaseState::Alive).unwrap();
    let resumed = held.map(|id| matches!(acd.phase(id), Phase::Active(_)));
    assert_eq!(resumed, [true, false]);
}

#[test]
fn capacity_check_reports_full_contract() {
    let (acd, ..) = at_contract_limit();
    let state = acd.state();
    let refused = state.units_available_for(&agent("ana"), &queue("sales"), &channel("web"));
    let contract = Refusal::ContractFull { agent: agent("ana"), site: site("fra"), limit: 2 };
    assert_eq!(refused, Err(contract));
}

#[test]
fn in_house_agent_serves_while_contract_is_full() {
    let (mut acd, _, waiting) = at_contract_limit();
    acd.log_in("cem");
    assert_eq!(acd.offered_to(waiting).as_deref(), Some("cem"));
}

#[test]
fn returning_agents_work_over_contract_limit_is_requeued() {
    let mut acd = TestAcd::with(|config| {
        contract(config);
        config.queues.get_mut(&queue("sales")).unwrap().on_agent_lost = OnAgentLost::Hold;
    });
    acd.log_in("ana");
    let held = [acd.open_and_accept("max"), acd.open_and_accept("eve")];
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.log_in("ben");
    let with_ben = acd.open_and_accept("zoe");
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(acd.owner(with_ben).as_deref(), Some("ben"));
    let [first, second] = held.map(|id| acd.phase(id));
    assert!(matches!(first, Phase::Active(_)), "{first:?}");
    assert!(matches!(second, Phase::Queued(_)), "{second:?}");
}

#[test]
fn returning_agent_reclaims_offers_only_up_to_contract_limit() {
    let mut acd = TestAcd::with(contract);
    acd.log_in("ana");
    let had = ["max", "eve"].map(|customer| acd.open_and_accept(customer));
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.log_in("cem");
    acd.log_in("ben");
    let with_ben = acd.open_and_accept("zoe");
    assert_eq!(acd.owner(with_ben).as_deref(), Some("ben"));
    acd.wait_ms(3_000);
    acd.lease("ana", LeaseState::Alive).unwrap();
    let offered = had.map(|id| acd.offered_to(id));
    assert_eq!(offered, ["ana", "cem"].map(|name| Some(name.to_owned())));
}

#[test]
fn transfer_between_outsourced_agents_is_allowed_at_contract_limit() {
    let (mut acd, [first, _], waiting) = at_contract_limit();
    let other = match acd.owner(first).as_deref() {
        Some("ana") => "ben",
        _ => "ana",
    };
    let by = acd.owner_actor(first);
    let to = TransferTarget::Agent(AgentTarget::new(agent(other), false));
    acd.transfer(first, by, to).unwrap();
    assert_eq!(acd.offered_to(first).as_deref(), Some(other));
    assert_eq!(acd.offered_to(waiting), None);
}

#[test]
fn new_contract_limit_applies_with_its_config() {
    let (mut acd, _, waiting) = at_contract_limit();
    let mut config = test_config();
    contract(&mut config);
    config.sites.get_mut(&site("fra")).unwrap().outsourced_max = Some(3);
    acd.activate_config(2, config);
    assert!(acd.offered_to(waiting).is_some());
    let next = acd.open("ann");
    assert_eq!(acd.offered_to(next), None);
}

#[test]
fn full_contract_keeps_other_outsourced_agents_indexed() {
    let mut acd = TestAcd::with(|config| {
        contract(config);
        config.sites.get_mut(&site("fra")).unwrap().outsourced_max = Some(1);
    });
    acd.log_in("ana");
    acd.log_in("ben");
    let first = acd.open_and_accept("max");
    let other = match acd.owner(first).as_deref() {
        Some("ana") => agent("ben"),
        _ => agent("ana"),
    };
    let before = acd.class_availability(&other);
    assert!(!before.is_empty() && !before.contains(&false));
    let waiting = acd.open("zoe");
    assert_eq!(acd.offered_to(waiting), None, "the contract is full");
    let by = acd.owner_actor(first);
    acd.close_by(first, by).unwrap();
    drop(acd.finish_wrap_up(first));
    assert!(acd.offered_to(waiting).is_some());
}

/// Returns two test cells in which conversations of the east cell use up the outsourcing contract
/// of the west cell's agents.
fn at_remote_contract_limit() -> (CellPair, [ConversationId; 2]) {
    let mut pair = CellPair::with(contract);
    pair.west.log_in("ana");
    pair.west.log_in("ben");
    let served = ["max", "eve"].map(|customer| pair.active(customer));
    (pair, served)
}

/// Finishes a conversation of the east cell and releases its reservation in the west cell.
fn complete_remote(pair: &mut CellPair, id: ConversationId) {
    let by = pair.east.owner_actor(id);
    pair.east.close_by(id, by).unwrap();
    pair.east.finish_wrap_up(id).unwrap();
    pair.exchange();
}

#[test]
fn reservations_count_toward_contract_until_released() {
    let (mut pair, [first, _]) = at_remote_contract_limit();
    let waiting = pair.east.open("zoe");
    pair.request_agent(waiting).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(waiting), None);
    let own = pair.west.open("tom");
    assert_eq!(pair.west.offered_to(own), None);
    complete_remote(&mut pair, first);
    assert!(pair.west.offered_to(own).is_some());
    pair.request_agent(waiting).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(waiting), None, "the contract is full again");
    assert!(pair.is_quiescent());
}

#[test]
fn queued_remote_request_is_served_when_contract_has_room() {
    let (mut pair, [first, _]) = at_remote_contract_limit();
    let waiting = pair.east.open("zoe");
    pair.request_agent_or_queue(waiting, true).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(waiting), None);
    complete_remote(&mut pair, first);
    pair.exchange();
    assert!(pair.east.offered_to(waiting).is_some());
}

#[test]
fn held_conversation_is_requeued_if_remote_contract_is_full() {
    let (mut pair, [first, _]) = at_remote_contract_limit();
    pair.east.agent_sends(first, "one moment");
    pair.east.hold(first).unwrap();
    pair.exchange();
    pair.active("zoe");
    pair.east.customer_sends(first, "well?");
    pair.exchange();
    assert!(matches!(pair.east.phase(first), Phase::Queued(_)));
    assert_eq!(pair.west.used_units("ana") + pair.west.used_units("ben"), 50);
    assert!(pair.is_quiescent());
}
