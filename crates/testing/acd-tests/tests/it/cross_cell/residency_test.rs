//! Tests for residency restrictions, which limit the sites that can serve a customer. They cover
//! local routing, remote agent requests and transfers to a named agent.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::conversation::Phase;
use acd::matching::explain::{NotOfferedReason, WaitCause};
use acd::matching::routing_decisions::Exclusion;
use acd::state::State;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

use crate::pair::{CellPair, to_remote_agent};

/// Restricts customers of channel account `web` to the sites `fra` and `muc`. Agent ana works at
/// site `fra`, and ben and cem work at site `iad`.
fn restrict_residency(config: &mut RoutingConfig) {
    for name in ["ben", "cem"] {
        config.agents.get_mut(&agent(name)).unwrap().site = site("iad");
    }
    let web = config.channel_accounts.get_mut(&AccountId::new("web").unwrap());
    web.unwrap().residency = fra_and_muc();
}

fn fra_and_muc() -> Residency {
    Residency::restricted_to([site("fra"), site("muc")].into())
}

fn outside_residency(name: &str) -> Refusal {
    Refusal::AgentOutsideResidency {
        agent: agent(name),
        site: site("iad"),
        residency: fra_and_muc(),
    }
}

#[test]
fn agent_outside_residency_is_skipped_with_reason() {
    let mut acd = TestAcd::with(restrict_residency);
    acd.log_in("ben");
    let id = acd.open("ann");
    let other = acd.open_on("bob", "app");
    assert_eq!(acd.offered_to(other).as_deref(), Some("ben"));
    assert_eq!(acd.offered_to(id), None);
    let waits = acd.state().explain_wait(acd.conversation(id)).unwrap();
    assert_eq!(waits.residency, &fra_and_muc());
    let within = fra_and_muc();
    let causes = [WaitCause::NoAgentsLoggedIn, WaitCause::RestrictedTo(&within)];
    assert_eq!((&waits.causes[..], waits.eligible), (&causes[..], 1));
    let why: Vec<_> = waits.agents.iter().map(|candidate| candidate.exclusion).collect();
    assert_eq!(why, [Some(Exclusion::Residency)]);
    let idle = acd.state().explain_idle(&agent("ben")).unwrap();
    assert_eq!(idle.work[0].reason, NotOfferedReason::Excluded(Exclusion::Residency, None));
    acd.log_in("ana");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    let decision = acd.conversation(id).routing_decisions.last().unwrap();
    assert_eq!(decision.excluded, [(agent("ben"), Exclusion::Residency)]);
    assert_eq!(decision.candidates, 1);
}

#[test]
fn transfer_to_agent_outside_residency_is_refused() {
    let mut acd = TestAcd::with(restrict_residency);
    acd.log_in("ana");
    let id = acd.open_and_accept("ann");
    acd.log_in("ben");
    let by = acd.owner_actor(id);
    for wait in [false, true] {
        let to = TransferTarget::Agent(AgentTarget::new(agent("ben"), wait));
        assert_eq!(acd.transfer(id, by.clone(), to), Err(outside_residency("ben")));
    }
    assert_eq!(
        acd.transfer(id, by.clone(), to_remote_agent("cem", true)),
        Err(outside_residency("cem"))
    );
    // Moving to another queue does not change the residency restriction.
    acd.not_ready("ana");
    acd.transfer(id, by, TransferTarget::Queue(queue("billing"))).unwrap();
    assert_eq!(acd.offered_to(id), None);
    let request_id = acd.next_request_id();
    let assigned = acd.submit(Command::Assign(Assign {
        conversation: id,
        request_id,
        supervisor: supervisor_id(),
        to: AgentTarget::new(agent("ben"), false),
        reason: "short of people".into(),
    }));
    assert_eq!(assigned, Err(outside_residency("ben")));
}

#[test]
fn remote_cell_enforces_residency_missing_from_its_own_config() {
    let mut pair = CellPair::with(|config| {
        for name in ["ben", "cem"] {
            config.agents.get_mut(&agent(name)).unwrap().site = site("iad");
        }
    });
    let mut restricted = test_config();
    restrict_residency(&mut restricted);
    pair.west.activate_config(2, (**pair.west.state().routing_config().unwrap()).clone());
    pair.east.activate_config(2, restricted);
    pair.west.log_in("ben");
    let id = pair.east.open("ann");
    let load = |pair: &CellPair, residency: &Residency| {
        let state = pair.west.state();
        let (queue, channel) = (queue("sales"), channel("web"));
        let kind =
            acd::KindOfWork { queue: &queue, channel: &channel, overflow_steps: 0, residency };
        let load = state.cell_load_for(kind, state.now());
        (load.idle, load.staffed_from, state.served_from(&queue, residency))
    };
    assert_eq!(load(&pair, Residency::ANYWHERE), (4, Some(0), Some(0)));
    assert_eq!(load(&pair, &fra_and_muc()), (0, None, None));
    pair.request_agent(id).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(id), None);
    pair.request_agent_or_queue(id, true).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(id), None);
    pair.west.log_in("ana");
    pair.exchange();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    let decision = pair.east.conversation(id).routing_decisions.last().unwrap();
    assert_eq!(decision.excluded, [(agent("ben"), Exclusion::Residency)]);
}

#[test]
fn queued_remote_request_respects_residency() {
    let mut pair = CellPair::with(restrict_residency);
    pair.west.log_in("ana");
    pair.west.not_ready("ana");
    let first = pair.east.open("ann");
    pair.west.ready("ana");
    // A call uses all of ana's capacity, so she is busy but can become available.
    let busy = pair.west.open_on("zoe", "voice");
    assert_eq!(pair.west.offered_to(busy).as_deref(), Some("ana"));
    pair.request_agent_or_queue(first, true).unwrap();
    pair.exchange();
    pair.west.log_in("ben");
    pair.exchange();
    assert_eq!(pair.east.offered_to(first), None, "ben's site is not allowed");
    pair.west.decline(busy).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(first).as_deref(), Some("ana"));
}

#[test]
fn new_residency_applies_to_waiting_work_and_last_agent_routing() {
    let mut acd = TestAcd::with(|config| {
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.sticky = Some(StickyRouting {
            within_ms: 86_400_000,
            wait_ms: 600_000,
            only_if: StickyCondition::LoggedIn,
        });
    });
    acd.log_in("ben");
    acd.not_ready("ben");
    let mut open = acd.open_command("ann");
    open.last_agent = Some(agent("ben"));
    let exclusive = acd.opened(open).conversation;
    assert_eq!(acd.conversation(exclusive).exclusive_agent(), Some(&agent("ben")));
    let waits = acd.open("bob");
    let mut restricted = test_config();
    restrict_residency(&mut restricted);
    acd.activate_config(2, restricted);
    acd.ready("ben");
    assert_eq!(acd.conversation(exclusive).exclusive_agent(), None);
    assert_eq!([exclusive, waits].map(|id| acd.offered_to(id)), [None, None]);
    acd.log_in("ana");
    let ana = Some("ana".to_owned());
    assert_eq!([exclusive, waits].map(|id| acd.offered_to(id)), [ana.clone(), ana]);
}

#[test]
fn new_residency_requeues_work_of_outside_agents_with_remark() {
    let mut acd = TestAcd::new();
    acd.log_in("ben");
    let active = acd.open_and_accept("ann");
    let held = acd.open_and_accept("bob");
    acd.hold(held).unwrap();
    let offered = acd.open("eve");
    assert_eq!(acd.offered_to(offered).as_deref(), Some("ben"));
    let mut restricted = test_config();
    restrict_residency(&mut restricted);
    acd.activate_config(2, restricted);
    let all = [active, held, offered];
    assert_eq!(acd.queued_ids("sales"), all, "each conversation keeps its queue position");
    assert_eq!(acd.used_units("ben"), 0);
    let remarks = all.map(|id| acd.conversation(id).remarks.len());
    assert_eq!(remarks, [1, 1, 0]);
    acd.log_in("ana");
    let ana = Some("ana".to_owned());
    assert_eq!(all.map(|id| acd.offered_to(id)), [ana.clone(), ana.clone(), ana]);
}

#[test]
fn new_residency_requeues_work_of_removed_agent() {
    let mut acd = TestAcd::with(|config| {
        config.agents.get_mut(&agent("ben")).unwrap().site = site("iad");
    });
    acd.log_in("ben");
    let id = acd.open_and_accept("ann");
    let mut restricted = test_config();
    restrict_residency(&mut restricted);
    restricted.agents.remove(&agent("ben"));
    acd.activate_config(2, restricted);
    assert_eq!(acd.queued_ids("sales"), [id]);
    assert_eq!(acd.used_units("ben"), 0);
}

/// Removes the channel account `web` from the routing configuration.
fn without_web(acd: &mut TestAcd, version: u64) {
    let mut config = (**acd.state().routing_config().unwrap()).clone();
    config.channel_accounts.remove(&AccountId::new("web").unwrap());
    acd.activate_config(version, config);
}

#[test]
fn open_conversation_keeps_residency_after_account_is_removed() {
    let mut acd = TestAcd::with(restrict_residency);
    acd.log_in("ben");
    let id = acd.open("ann");
    without_web(&mut acd, 2);
    assert_eq!(acd.offered_to(id), None);
    let again = (**acd.state().routing_config().unwrap()).clone();
    acd.activate_config(3, again);
    acd.log_in("ana");
    acd.accept(id);
    let by = acd.owner_actor(id);
    let to = TransferTarget::Agent(AgentTarget::new(agent("ben"), false));
    assert_eq!(acd.transfer(id, by.clone(), to), Err(outside_residency("ben")));
    let records = acd.cell.freeze().records().collect::<Vec<_>>();
    assert_eq!(&State::from_records(records).unwrap(), acd.state());
    acd.close_by(id, by).unwrap();
    drop(acd.finish_wrap_up(id));
    acd.activate_config(4, (**acd.state().routing_config().unwrap()).clone());
    assert!(
        acd.state().meta().retained_residency.is_empty(),
        "the restriction is dropped once no conversation needs it"
    );
}

#[test]
fn new_residency_requeues_work_of_remote_agents() {
    let mut pair = CellPair::new();
    pair.west.log_in("ben");
    let id = pair.active("ann");
    let mut restricted = test_config();
    restrict_residency(&mut restricted);
    pair.east.activate_config(2, restricted);
    pair.exchange();
    assert_eq!(pair.east.queued_ids("sales"), [id]);
    assert_eq!(pair.west.used_units("ben"), 0);
}

#[test]
fn agent_moved_outside_residency_by_newer_config_cannot_resume_held_work() {
    let mut pair = CellPair::with(restrict_residency);
    pair.west.log_in("ana");
    let id = pair.active("ann");
    pair.east.hold(id).unwrap();
    pair.exchange();
    let mut moved = test_config();
    restrict_residency(&mut moved);
    moved.agents.get_mut(&agent("ana")).unwrap().site = site("iad");
    pair.west.activate_config(2, moved);
    pair.east.customer_sends(id, "well?");
    pair.exchange();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert_eq!(pair.west.used_units("ana"), 0);
    assert!(pair.is_quiescent());
}

#[test]
fn returning_agent_outside_residency_does_not_reclaim_offer() {
    let mut acd = TestAcd::new();
    acd.log_in("ben");
    let id = acd.open_and_accept("ann");
    acd.lease("ben", LeaseState::Lost).unwrap();
    acd.log_in("ana");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    let mut restricted = test_config();
    restrict_residency(&mut restricted);
    acd.activate_config(2, restricted);
    acd.lease("ben", LeaseState::Alive).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

/// Opens more conversations than one log entry can regroup under a new routing configuration.
fn open_many(acd: &mut TestAcd, name: &str) {
    for n in 0..1_100 {
        let mut open = acd.open_command(&format!("c{n}"));
        open.queue = Some(queue(name));
        acd.index += 1;
        let entry =
            Entry { at: CellTime(acd.now_ms), wall_ms: 0, command: Command::Open(open), txn: None };
        let applied = acd.cell.apply(LogIndex(acd.index), &entry);
        applied.reply.unwrap();
    }
}

/// Ana and ben are at capacity. No agent can serve the many conversations waiting in `billing`, and
/// eve arrives after them.
#[test]
fn simultaneous_offers_respect_new_residency() {
    let offers_to_two = |config: &mut RoutingConfig| {
        config.queues.get_mut(&queue("sales")).unwrap().simultaneous_offers = 2;
        let billing = config.queues.get_mut(&queue("billing")).unwrap();
        billing.waiting_max = 5_000;
        billing.requires = vec![Requirement::Skill(skill("refunds"), Level(2))];
    };
    let mut acd = TestAcd::with(|config| {
        offers_to_two(config);
        for name in ["ana", "ben"] {
            config.agents.get_mut(&agent(name)).unwrap().capacity = 25;
        }
    });
    acd.log_in("ana");
    acd.log_in("ben");
    acd.open_and_accept("ann");
    acd.open_and_accept("bob");
    open_many(&mut acd, "billing");
    let eve = acd.open("eve");
    let mut restricted = test_config();
    offers_to_two(&mut restricted);
    restrict_residency(&mut restricted);
    acd.activate_config(2, restricted);
    let offered = acd.offer_refs(eve).into_iter().map(|offer| offer.agent);
    assert_eq!(offered.collect::<Vec<_>>(), [agent("ana")]);
}

#[test]
fn new_residency_applies_to_tail_of_long_queue() {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000;
    });
    acd.log_in("ben");
    for customer in ["ann", "bob", "eve", "max"] {
        acd.open_and_accept(customer);
    }
    open_many(&mut acd, "sales");
    let mut restricted = test_config();
    restrict_residency(&mut restricted);
    acd.activate_config(2, restricted);
    assert_eq!(acd.used_units("ben"), 0, "ben should have no conversations or offers left");
}
