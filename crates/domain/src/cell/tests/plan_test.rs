//! Tests for activating a new routing configuration.

use super::support::*;
use crate::cell::apply::RECLASS_MAX;
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::cell::event::{Alarm, Event};
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::ids::*;
use crate::plan::*;

#[test]
fn open_is_refused_without_routing_config() {
    let mut floor = Floor::new();
    floor.cell = crate::cell::Cell::new(CELL);
    let open = floor.open_command("zoe");
    let refused = floor.ask(Command::Open(open));
    assert!(matches!(
        refused,
        Err(Refusal::PlanBehind { version: 0, .. })
    ));
}

#[test]
fn config_version_only_increases() {
    let mut floor = Floor::new();
    let mut other = plan();
    other.agents.clear();
    assert_eq!(floor.adopt(1, other).reply, Ok(Done::Nothing));
    assert_eq!(
        floor.state().agents().count(),
        3,
        "an old version changes nothing"
    );
}

#[test]
fn removed_queue_serves_waiting_work_and_refuses_new_work() {
    let mut floor = Floor::new();
    let waiting = floor.open_in("zoe", "billing");
    let mut lacking = plan();
    lacking.queues.remove(&queue("billing"));
    floor.adopt(2, lacking);
    assert!(floor.state().queue(&queue("billing")).unwrap().retired);
    let mut open = floor.open_command("yan");
    open.queue = Some(queue("billing"));
    assert_eq!(
        floor.ask(Command::Open(open)),
        Err(Refusal::QueueNotFound {
            queue: queue("billing")
        })
    );
    floor.log_in("ana");
    floor.accept(waiting);
    assert_eq!(floor.owner(waiting).as_deref(), Some("ana"));
}

#[test]
fn removed_agent_keeps_active_work_and_gets_no_more() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let active = floor.active("zoe");
    let offered = floor.open("yan");
    let mut lacking = plan();
    lacking.agents.remove(&agent("ana"));
    floor.adopt(2, lacking.clone());
    assert!(matches!(floor.phase(offered), Phase::Queued(_)));
    floor.agent_says(active, "still yours");
    floor.close_by(active, supervisor()).unwrap();
    floor.finish(active).unwrap();
    let (request_id, session) = (floor.fresh(), floor.session("ana"));
    floor
        .ask(Command::LogOut(LogOut {
            agent: agent("ana"),
            request_id,
            session,
            device: None,
        }))
        .unwrap();
    floor.adopt(3, lacking);
    assert!(
        floor.state().agent(&agent("ana")).is_none(),
        "the record is dropped once the agent has no session or work"
    );
}

#[test]
fn routing_classes_update_1024_per_entry_and_keep_order() {
    let mut floor =
        Floor::with(|plan| plan.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000);
    for n in 0..1_500 {
        let open = floor.open_command(&format!("c{n}"));
        floor.index += 1;
        let entry = Entry {
            at: CellTime(floor.at),
            wall_ms: 0,
            command: Command::Open(open),
        };
        floor
            .cell
            .apply(LogIndex(floor.index), &entry)
            .reply
            .unwrap();
    }
    let before = floor.line("sales");
    let mut other = plan();
    let law = Requirement::Skill(skill("law"), Level(1));
    other.queues.get_mut(&queue("sales")).unwrap().requires = vec![law];
    other
        .agents
        .get_mut(&agent("ben"))
        .unwrap()
        .skills
        .insert(skill("law"), Level(1));
    floor.adopt(2, other);
    assert!(floor.cell.more_due());
    let moved = |floor: &Floor| {
        floor
            .state()
            .conversations()
            .filter(|found| found.classed_by == PlanVersion(2))
            .count()
    };
    assert_eq!(moved(&floor), 1_024);
    floor.apply(Command::MatchMore);
    assert_eq!((moved(&floor), floor.cell.more_due()), (1_500, false));
    assert_eq!(floor.line("sales"), before);
    floor.log_in("ana");
    assert!(floor.last_offers().is_empty(), "the new requirement applies");
    floor.log_in("ben");
    assert_eq!(floor.last_offers().len(), 4);
}

#[test]
fn configured_pause_stops_offers_and_resumes_in_order() {
    let mut floor = Floor::new();
    let ids: Vec<_> = (0..3).map(|n| floor.open(&format!("c{n}"))).collect();
    let mut paused = plan();
    paused.queues.get_mut(&queue("sales")).unwrap().paused = true;
    floor.adopt(2, paused);
    floor.log_in("ana");
    assert!(ids.iter().all(|id| floor.offered_to(*id).is_none()));
    floor.adopt(3, plan());
    let offered: Vec<_> = floor
        .last_offers()
        .iter()
        .map(|made| made.conversation)
        .collect();
    assert_eq!(offered, ids);
}

#[test]
fn timers_use_config_active_when_queue_was_entered() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    let mut quick = plan();
    quick
        .queues
        .get_mut(&queue("sales"))
        .unwrap()
        .timers
        .offer_ms = 1_000;
    floor.adopt(2, quick);
    floor.log_in("ana");
    assert!(matches!(floor.phase(id), Phase::Offered(offer) if offer.period_ms == 20_000));
    let later = floor.open("yan");
    assert!(matches!(floor.phase(later), Phase::Offered(offer) if offer.period_ms == 1_000));
}

#[test]
fn at_most_16_configs_are_kept_and_older_pins_move_to_oldest() {
    let mut floor = Floor::new();
    for version in 1..40 {
        let mut content = plan();
        content
            .queues
            .get_mut(&queue("sales"))
            .unwrap()
            .timers
            .offer_ms = version * 1_000;
        floor.adopt(version + 1, content);
        floor.open(&format!("c{version}"));
    }
    let state = floor.state();
    assert_eq!(state.plans.len(), 16);
    let oldest = *state.plans.keys().next().unwrap();
    let first = state
        .conversations()
        .min_by_key(|found| found.pinned)
        .unwrap();
    assert_eq!(first.pinned, oldest);
}

#[test]
fn queue_without_eligible_agents_raises_alarm() {
    let mut floor = Floor::new();
    let mut content = plan();
    content.queues.get_mut(&queue("billing")).unwrap().requires =
        vec![Requirement::Skill(skill("x"), Level(1))];
    let applied = floor.adopt(2, content);
    assert!(
        applied
            .events
            .contains(&Event::Alarm(Alarm::NobodyEligible {
                queue: queue("billing")
            }))
    );
}

#[test]
fn paused_then_removed_queue_serves_waiting_work() {
    let mut floor = Floor::new();
    let ids: Vec<_> = (0..3).map(|n| floor.open(&format!("c{n}"))).collect();
    let mut paused = plan();
    paused.queues.get_mut(&queue("sales")).unwrap().paused = true;
    floor.adopt(2, paused);
    let mut lacking = plan();
    lacking.queues.remove(&queue("sales"));
    floor.adopt(3, lacking);
    assert!(!floor.queue_view("sales").paused);
    floor.log_in("ana");
    for id in ids {
        floor.accept(id);
        assert_eq!(floor.owner(id).as_deref(), Some("ana"));
    }
}

#[test]
fn retired_queues_are_not_rescanned_after_class_update() {
    let mut floor = Floor::new();
    let ids: Vec<_> = (0..3).map(|n| floor.open(&format!("c{n}"))).collect();
    let mut lacking = plan();
    lacking.queues.remove(&queue("sales"));
    floor.adopt(2, lacking);
    let older = |floor: &Floor| {
        let before = (PlanVersion(2), LogIndex(0));
        floor.state().derived.classed.range(..before).count()
    };
    assert_eq!(older(&floor), 0);
    floor.log_in("ana");
    floor.decline(ids[0]).unwrap();
    assert_eq!(
        older(&floor),
        0,
        "a requeued conversation uses the active configuration"
    );
}

#[test]
fn personal_queue_is_released_if_new_config_leaves_too_little_capacity() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.log_in("ben");
    floor.not_ready("ben");
    let target = Target::Agent(AgentTarget::new(agent("ben"), true));
    floor.transfer(id, supervisor(), target).unwrap();
    assert_eq!(floor.offered_to(id), None);
    let mut small = plan();
    small.agents.get_mut(&agent("ben")).unwrap().capacity = 10;
    floor.adopt(2, small);
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn repinned_conversation_gets_deadlines_of_new_config() {
    let mut floor = Floor::new();
    let with_gone_ms = |ms: u64| {
        let mut content = plan();
        content.channels.get_mut(&channel("web")).unwrap().gone_ms = ms;
        content
    };
    floor.adopt(2, with_gone_ms(300_000));
    let id = floor.open("zoe");
    floor.gone(id, false);
    for version in 3..20 {
        floor.adopt(version, with_gone_ms(100_000));
        floor.open(&format!("c{version}"));
    }
    // `TestAcd::apply` has checked after each entry that no indexed deadline is too late.
    floor.wait_ms(100_000);
    assert!(matches!(floor.phase(id), Phase::Closed(_)));
}

#[test]
fn many_config_changes_keep_queue_order() {
    let mut floor = Floor::with(|plan| {
        plan.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000;
    });
    let ids: Vec<_> = (0..40).map(|n| floor.open(&format!("c{n}"))).collect();
    for version in 2..30 {
        let mut content = plan();
        let sales = content.queues.get_mut(&queue("sales")).unwrap();
        sales.paused = version % 3 == 0;
        if version % 5 == 0 {
            content.queues.remove(&queue("sales"));
        }
        floor.adopt(version, content);
        floor.open_in(&format!("d{version}"), "billing");
    }
    assert_eq!(floor.line("sales"), ids);
    floor.log_in("ana");
    assert_eq!(floor.offered_to(ids[0]).as_deref(), Some("ana"));
}

#[test]
fn conversations_of_dropped_configs_are_repinned_1024_per_entry() {
    let mut floor =
        Floor::with(|plan| plan.queues.get_mut(&queue("sales")).unwrap().waiting_max = 5_000);
    for n in 0..1_500 {
        let open = floor.open_command(&format!("c{n}"));
        floor.index += 1;
        let entry = Entry {
            at: CellTime(floor.at),
            wall_ms: 0,
            command: Command::Open(open),
        };
        let applied = floor.cell.apply(LogIndex(floor.index), &entry);
        applied.reply.unwrap();
    }
    let named = |floor: &Floor, version: u64| {
        let all = floor.state().conversations();
        all.filter(|found| found.pinned == PlanVersion(version))
            .count()
    };
    for version in 2..17 {
        floor.adopt(version, plan());
        floor.open_in(&format!("d{version}"), "billing");
    }
    assert_eq!((named(&floor, 1), floor.cell.more_due()), (1_500, false));
    floor.adopt(17, plan());
    assert_eq!((named(&floor, 1), named(&floor, 2)), (476, 1_025));
    assert!(floor.cell.more_due());
    floor.apply(Command::MatchMore);
    assert_eq!((named(&floor, 1), named(&floor, 2)), (0, 1_501));
    assert_eq!(
        (floor.state().plans.len(), floor.cell.more_due()),
        (16, false)
    );
}

#[test]
fn restored_queue_applies_new_rules_to_waiting_work() {
    let mut floor = Floor::with(|plan| {
        plan.queues.get_mut(&queue("billing")).unwrap().waiting_max = 5_000;
    });
    let ids: Vec<_> = (0..2)
        .map(|n| floor.open_in(&format!("c{n}"), "billing"))
        .collect();
    // Open more than one entry can update, so that some conversations still use the configuration
    // without their queue.
    for n in 2..RECLASS_MAX + 10 {
        let mut open = floor.open_command(&format!("c{n}"));
        open.queue = Some(queue("billing"));
        floor.index += 1;
        let entry = Entry {
            at: CellTime(floor.at),
            wall_ms: 0,
            command: Command::Open(open),
        };
        let applied = floor.cell.apply(LogIndex(floor.index), &entry);
        applied.reply.unwrap();
    }
    floor.log_in("ana");
    floor.not_ready("ana");
    let other = floor.open("c");
    let mut without = plan();
    without.queues.remove(&queue("billing"));
    floor.adopt(2, without);
    floor.apply(Command::MatchMore);
    let mut back = plan();
    let law = Requirement::Skill(skill("law"), Level(1));
    back.queues.get_mut(&queue("billing")).unwrap().requires = vec![law];
    let ben = back.agents.get_mut(&agent("ben")).unwrap();
    ben.skills.insert(skill("law"), Level(1));
    floor.adopt(3, back);
    // `TestAcd::activate_config` has checked the queue indexes against ones rebuilt from the
    // records.
    assert!(floor.cell.more_due());
    assert_eq!(floor.line("billing")[..2], ids);
    floor.ready("ana");
    assert_eq!(floor.offered_to(other).as_deref(), Some("ana"));
    assert!(floor.offered_to(ids[0]).is_none(), "ana lacks the skill");
    floor.log_in("ben");
    for id in &ids {
        assert_eq!(floor.offered_to(*id).as_deref(), Some("ben"));
    }
}
