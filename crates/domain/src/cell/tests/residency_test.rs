//! Tests for residency restrictions, which limit the sites that can serve a customer. They cover
//! local routing, remote agent requests and transfers to a named agent.

use super::pair::{Pair, to_guest};
use super::support::*;
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::cell::explain::{WaitCause, WorkWhy};
use crate::cell::receipts::Exclusion;
use crate::cell::refusal::Refusal;
use crate::cell::state::State;
use crate::cell::version::RETURNS_SINCE;
use crate::ids::*;
use crate::plan::*;

/// Restricts customers of `web` to the sites `fra` and `muc`. Ana works at `fra`, and ben and cem
/// work at `iad`.
fn bound(plan: &mut FloorPlan) {
    for name in ["ben", "cem"] {
        plan.agents.get_mut(&agent(name)).unwrap().site = site("iad");
    }
    let web = plan.accounts.get_mut(&AccountId::new("web").unwrap());
    web.unwrap().residency = fra_and_muc();
}

fn fra_and_muc() -> Residency {
    Residency::at([site("fra"), site("muc")].into())
}

fn outside(name: &str) -> Refusal {
    Refusal::AgentOutside {
        agent: agent(name),
        site: site("iad"),
        residency: fra_and_muc(),
    }
}

#[test]
fn agent_outside_residency_is_skipped_with_reason() {
    let mut floor = Floor::with(bound);
    floor.log_in("ben");
    let id = floor.open("ann");
    let other = floor.open_on("bob", "app");
    assert_eq!(floor.offered_to(other).as_deref(), Some("ben"));
    assert_eq!(floor.offered_to(id), None);
    let waits = floor.state().waits(floor.conversation(id)).unwrap();
    assert_eq!(waits.residency, &fra_and_muc());
    let within = fra_and_muc();
    let causes = [WaitCause::NobodyLoggedIn, WaitCause::KeptWithin(&within)];
    assert_eq!((&waits.causes[..], waits.eligible), (&causes[..], 1));
    let why: Vec<_> = waits.agents.iter().map(|standing| standing.why).collect();
    assert_eq!(why, [Some(Exclusion::Residency)]);
    let idle = floor.state().idle(&agent("ben")).unwrap();
    assert_eq!(idle.work[0].why, WorkWhy::Busy(Exclusion::Residency, None));
    floor.log_in("ana");
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
    let receipt = floor.conversation(id).receipts.last().unwrap();
    assert_eq!(receipt.excluded, [(agent("ben"), Exclusion::Residency)]);
    assert_eq!(receipt.candidates, 1);
}

#[test]
fn transfer_to_agent_outside_residency_is_refused() {
    let mut floor = Floor::with(bound);
    floor.log_in("ana");
    let id = floor.active("ann");
    floor.log_in("ben");
    let by = floor.owner_actor(id);
    for wait in [false, true] {
        let to = Target::Agent(AgentTarget::new(agent("ben"), wait));
        assert_eq!(floor.transfer(id, by.clone(), to), Err(outside("ben")));
    }
    assert_eq!(
        floor.transfer(id, by.clone(), to_guest("cem", true)),
        Err(outside("cem"))
    );
    // Moving to another queue does not change the residency restriction.
    floor.not_ready("ana");
    floor
        .transfer(id, by, Target::Queue(queue("billing")))
        .unwrap();
    assert_eq!(floor.offered_to(id), None);
    let request_id = floor.fresh();
    let assigned = floor.ask(Command::Assign(Assign {
        conversation: id,
        request_id,
        staff: staff(),
        to: AgentTarget::new(agent("ben"), false),
        reason: "short of people".into(),
    }));
    assert_eq!(assigned, Err(outside("ben")));
}

#[test]
fn remote_cell_enforces_residency_missing_from_its_own_config() {
    let mut pair = Pair::with(|plan| {
        for name in ["ben", "cem"] {
            plan.agents.get_mut(&agent(name)).unwrap().site = site("iad");
        }
    });
    let mut bounded = plan();
    bound(&mut bounded);
    pair.west
        .adopt(2, (**pair.west.state().plan().unwrap()).clone());
    pair.east.adopt(2, bounded);
    pair.west.log_in("ben");
    let id = pair.east.open("ann");
    let room = |pair: &Pair, residency: &Residency| {
        let state = pair.west.state();
        let (queue, channel) = (queue("sales"), channel("web"));
        let room = state.room_for((&queue, &channel, 0, residency), state.now());
        (room.idle, room.staffed_from, room.served_from)
    };
    assert_eq!(room(&pair, Residency::ANYWHERE), (4, Some(0), Some(0)));
    assert_eq!(room(&pair, &fra_and_muc()), (0, None, None));
    pair.claim(id).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(id), None);
    pair.claim_or_wait(id, true).unwrap();
    pair.talk();
    let in_line = |pair: &Pair| {
        let slots = pair.west.state().across().slots.get(&CELL);
        slots.map_or(0, |slots| slots.in_line.len())
    };
    assert_eq!(
        in_line(&pair),
        0,
        "the request is not queued because no eligible agent is signed in"
    );
    pair.west.log_in("ana");
    pair.claim(id).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    let receipt = pair.east.conversation(id).receipts.last().unwrap();
    assert_eq!(receipt.excluded, [(agent("ben"), Exclusion::Residency)]);
}

#[test]
fn queued_remote_request_respects_residency() {
    let mut pair = Pair::with(bound);
    pair.west.log_in("ana");
    pair.west.not_ready("ana");
    let first = pair.east.open("ann");
    pair.west.ready("ana");
    // A call uses all of ana's capacity, so she is busy but can become available.
    let busy = pair.west.open_on("zoe", "voice");
    assert_eq!(pair.west.offered_to(busy).as_deref(), Some("ana"));
    pair.claim_or_wait(first, true).unwrap();
    pair.talk();
    pair.west.log_in("ben");
    pair.talk();
    assert_eq!(pair.east.offered_to(first), None, "ben's site is not allowed");
    pair.west.decline(busy).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(first).as_deref(), Some("ana"));
}

#[test]
fn new_residency_applies_to_waiting_work_and_last_agent_routing() {
    let mut floor = Floor::with(|plan| {
        let sales = plan.queues.get_mut(&queue("sales")).unwrap();
        sales.sticky = Some(Sticky {
            within_ms: 86_400_000,
            wait_ms: 600_000,
            only_if: StickyIf::LoggedIn,
        });
    });
    floor.log_in("ben");
    floor.not_ready("ben");
    let mut open = floor.open_command("ann");
    open.served_by = Some(agent("ben"));
    let kept = floor.opened(open).conversation;
    assert_eq!(floor.conversation(kept).kept_for(), Some(&agent("ben")));
    let waits = floor.open("bob");
    let mut bounded = plan();
    bound(&mut bounded);
    floor.adopt(2, bounded);
    floor.ready("ben");
    assert_eq!(floor.conversation(kept).kept_for(), None);
    assert_eq!([kept, waits].map(|id| floor.offered_to(id)), [None, None]);
    floor.log_in("ana");
    let ana = Some("ana".to_owned());
    assert_eq!(
        [kept, waits].map(|id| floor.offered_to(id)),
        [ana.clone(), ana]
    );
}

#[test]
fn new_residency_requeues_work_of_outside_agents_with_remark() {
    let mut floor = Floor::new();
    floor.log_in("ben");
    let active = floor.active("ann");
    let held = floor.active("bob");
    floor.hold(held).unwrap();
    let offered = floor.open("eve");
    assert_eq!(floor.offered_to(offered).as_deref(), Some("ben"));
    let mut bounded = plan();
    bound(&mut bounded);
    floor.adopt(2, bounded);
    let all = [active, held, offered];
    assert_eq!(floor.line("sales"), all, "each conversation keeps its queue position");
    assert_eq!(floor.used("ben"), 0);
    let remarks = all.map(|id| floor.conversation(id).remarks.len());
    assert_eq!(remarks, [1, 1, 0]);
    floor.log_in("ana");
    let ana = Some("ana".to_owned());
    assert_eq!(
        all.map(|id| floor.offered_to(id)),
        [ana.clone(), ana.clone(), ana]
    );
}

#[test]
fn new_residency_requeues_work_of_removed_agent() {
    let mut floor = Floor::with(|plan| {
        plan.agents.get_mut(&agent("ben")).unwrap().site = site("iad");
    });
    floor.log_in("ben");
    let id = floor.active("ann");
    let mut bounded = plan();
    bound(&mut bounded);
    bounded.agents.remove(&agent("ben"));
    floor.adopt(2, bounded);
    assert_eq!(floor.line("sales"), [id]);
    assert_eq!(floor.used("ben"), 0);
}

/// Removes the channel account `web` from the routing configuration.
fn without_web(floor: &mut Floor, version: u64) {
    let mut content = (**floor.state().plan().unwrap()).clone();
    content.accounts.remove(&AccountId::new("web").unwrap());
    floor.adopt(version, content);
}

#[test]
fn open_conversation_keeps_residency_after_account_is_removed() {
    let mut floor = Floor::with(bound);
    floor.log_in("ben");
    let id = floor.open("ann");
    without_web(&mut floor, 2);
    assert_eq!(floor.offered_to(id), None);
    let again = (**floor.state().plan().unwrap()).clone();
    floor.adopt(3, again);
    floor.log_in("ana");
    floor.accept(id);
    let by = floor.owner_actor(id);
    let to = Target::Agent(AgentTarget::new(agent("ben"), false));
    assert_eq!(floor.transfer(id, by.clone(), to), Err(outside("ben")));
    let parts = floor.cell.freeze().parts().collect::<Vec<_>>();
    assert_eq!(&State::from_parts(parts).unwrap(), floor.state());
    floor.close_by(id, by).unwrap();
    drop(floor.finish(id));
    floor.adopt(4, (**floor.state().plan().unwrap()).clone());
    assert!(floor.state().meta().bounds.is_empty(), "the restriction is dropped once no conversation needs it");
}

#[test]
fn new_residency_requeues_work_of_remote_agents() {
    let mut pair = Pair::new();
    pair.west.log_in("ben");
    let id = pair.active("ann");
    let mut bounded = plan();
    bound(&mut bounded);
    pair.east.adopt(2, bounded);
    pair.talk();
    assert_eq!(pair.east.line("sales"), [id]);
    assert_eq!(pair.west.used("ben"), 0);
}

#[test]
fn agent_moved_outside_residency_by_newer_config_cannot_resume_held_work() {
    let mut pair = Pair::with(bound);
    pair.west.apply(Command::RaiseVersion(RETURNS_SINCE));
    pair.west.log_in("ana");
    let id = pair.active("ann");
    pair.east.hold(id).unwrap();
    pair.talk();
    let mut moved = plan();
    bound(&mut moved);
    moved.agents.get_mut(&agent("ana")).unwrap().site = site("iad");
    pair.west.adopt(2, moved);
    pair.east.customer_says(id, "well?");
    pair.talk();
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
}

#[test]
fn returning_agent_outside_residency_does_not_reclaim_offer() {
    let mut floor = Floor::new();
    floor.apply(Command::RaiseVersion(RETURNS_SINCE));
    floor.log_in("ben");
    let id = floor.active("ann");
    floor.lease("ben", LeaseState::Lost).unwrap();
    floor.log_in("ana");
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
    let mut bounded = plan();
    bound(&mut bounded);
    floor.adopt(2, bounded);
    floor.lease("ben", LeaseState::Alive).unwrap();
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
}

/// Opens more conversations than one log entry can move to the routing classes of a new
/// configuration.
fn open_many(floor: &mut Floor, name: &str) {
    for n in 0..1_100 {
        let mut open = floor.open_command(&format!("c{n}"));
        open.queue = Some(queue(name));
        floor.index += 1;
        let entry = Entry {
            at: CellTime(floor.at),
            wall_ms: 0,
            command: Command::Open(open),
        };
        let applied = floor.cell.apply(LogIndex(floor.index), &entry);
        applied.reply.unwrap();
    }
}

/// Ana and ben are at capacity. No agent can serve the many conversations waiting in `billing`, and
/// eve arrives after them.
#[test]
fn simultaneous_offers_respect_new_residency() {
    let asks_two = |plan: &mut FloorPlan| {
        plan.queues.get_mut(&queue("sales")).unwrap().offer_to = 2;
        let billing = plan.queues.get_mut(&queue("billing")).unwrap();
        billing.waiting_max = 5_000;
        billing.requires = vec![Requirement::Skill(skill("refunds"), Level(2))];
    };
    let mut floor = Floor::with(|plan| {
        asks_two(plan);
        for name in ["ana", "ben"] {
            plan.agents.get_mut(&agent(name)).unwrap().capacity = 25;
        }
    });
    floor.log_in("ana");
    floor.log_in("ben");
    floor.active("ann");
    floor.active("bob");
    open_many(&mut floor, "billing");
    let eve = floor.open("eve");
    let mut bounded = plan();
    asks_two(&mut bounded);
    bound(&mut bounded);
    floor.adopt(2, bounded);
    let asked = floor.offer_refs(eve).into_iter().map(|offer| offer.agent);
    assert_eq!(asked.collect::<Vec<_>>(), [agent("ana")]);
}

#[test]
fn new_residency_applies_to_tail_of_long_queue() {
    let mut floor = Floor::with(|plan| {
        plan.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000;
    });
    floor.log_in("ben");
    for customer in ["ann", "bob", "eve", "max"] {
        floor.active(customer);
    }
    open_many(&mut floor, "sales");
    let mut bounded = plan();
    bound(&mut bounded);
    floor.adopt(2, bounded);
    assert_eq!(floor.used("ben"), 0, "ben should have no conversations or offers left");
}
