//! Tests for supervisor actions on conversations and agents: requeue, assign and status override.

use acd::agent::StatusOverride;
use acd::command::idempotency::REQUESTS_MAX;
use acd::command::refusal::Refusal;
use acd::command::reply::{CommandResult, Reply};
use acd::command::*;
use acd::conversation::transcript::{Author, ItemKind, RequeueReason};
use acd::conversation::{Exclusivity, Phase};
use acd::matching::routing_decisions::{RoutingDecision, RoutingDirective, RoutingMethod};
use acd::state::queue_stats::OfferOutcome;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

fn last_decision(acd: &TestAcd, id: ConversationId) -> RoutingDecision {
    RoutingDecision::clone(acd.conversation(id).routing_decisions.last().unwrap())
}

fn supervisor_directive(reason: &str) -> Option<Box<RoutingDirective>> {
    Some(Box::new(RoutingDirective {
        by: Author::Supervisor(supervisor_id()),
        reason: reason.into(),
        to: None,
        take_over: false,
    }))
}

/// Returns the author and text of each internal note on a conversation.
fn remarks(acd: &TestAcd, id: ConversationId) -> Vec<(Author, String)> {
    let remarks = acd.conversation(id).remarks.iter();
    remarks
        .map(|remark| {
            let text = String::from_utf8_lossy(&remark.body.bytes).into_owned();
            (remark.author.clone(), text)
        })
        .collect()
}

fn requeue_command(acd: &mut TestAcd, id: ConversationId) -> Requeue {
    Requeue {
        conversation: id,
        request_id: acd.next_request_id(),
        supervisor: supervisor_id(),
        reason: "a second look".into(),
    }
}

/// Returns a conversation that ana and ben have both declined while available.
fn declined_by_all(acd: &mut TestAcd, customer: &str) -> ConversationId {
    let id = acd.open(customer);
    acd.decline(id).unwrap();
    acd.decline(id).unwrap();
    assert!(acd.conversation(id).is_waiting());
    id
}

#[test]
fn requeue_keeps_queue_position_and_excludes_agent() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 25);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "hello");
    acd.now_ms += 5_000;
    let younger = acd.open("yan");
    let (aged_from, epoch) = (acd.conversation(id).first_queued_at, acd.epoch(id));
    acd.now_ms += 5_000;
    acd.requeue(id).unwrap();
    assert_eq!(acd.queued_ids("sales"), [id]);
    assert_eq!(acd.offered_to(younger).as_deref(), Some("ana"));
    let found = acd.conversation(id);
    assert_eq!(found.first_queued_at, aged_from);
    assert_eq!(found.owner_epoch, OwnerEpoch(epoch.0 + 1));
    let recorded = ItemKind::Requeued { reason: RequeueReason::BySupervisor };
    assert_eq!(
        found.items.last().unwrap().kind,
        recorded,
        "the transcript shows the requeue to the customer"
    );
    let reason = "the customer complains";
    assert_eq!(remarks(&acd, id), [(Author::Supervisor(supervisor_id()), reason.to_owned())]);
    let decision = last_decision(&acd, id);
    assert_eq!((decision.method, decision.chosen), (RoutingMethod::Requeued, None));
    assert_eq!(decision.directive, supervisor_directive(reason));
    acd.accept(younger);
    let late = acd.try_send(id, acd.actor(id, "ana"), "still me");
    assert!(matches!(late, Err(Refusal::NotOwner { .. })), "{late:?}");
    acd.close_by(younger, supervisor()).unwrap();
    acd.finish_wrap_up(younger).unwrap();
    assert_eq!(acd.offered_to(id), None, "ana is excluded as if she had declined");
    acd.wait_ms(60_000);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn late_accept_after_requeue_is_refused_as_rescinded() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    let id = acd.open("zoe");
    let accept = acd.accept_command(id);
    acd.requeue(id).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    assert!(matches!(
        acd.submit(Command::Accept(accept)),
        Err(Refusal::OfferEnded { outcome: "rescinded", .. })
    ));
    let decisions = &acd.conversation(id).routing_decisions;
    let outcomes: Vec<_> =
        decisions.iter().map(|decision| (decision.method, decision.outcome)).collect();
    let by_strategy = RoutingMethod::ByStrategy(Strategy::LongestIdle);
    assert_eq!(
        outcomes,
        [
            (by_strategy, Some(OfferOutcome::Rescinded)),
            (RoutingMethod::Requeued, None),
            (by_strategy, None)
        ]
    );
}

#[test]
fn assignment_bypasses_queue_order_and_keeps_position() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    let older = declined_by_all(&mut acd, "zoe");
    acd.now_ms += 1_000;
    let id = declined_by_all(&mut acd, "yan");
    let epoch = acd.epoch(id);
    acd.assign(id, "ben", false).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    assert_eq!(acd.used_units("ben"), 25);
    assert_eq!(acd.epoch(id), OwnerEpoch(epoch.0 + 1));
    let decision = last_decision(&acd, id);
    assert_eq!(decision.chosen, Some(agent("ben")));
    assert_eq!(decision.method, RoutingMethod::Assigned);
    assert_eq!(decision.directive, supervisor_directive("knows the case"));
    assert_eq!(acd.queued_ids("sales"), [older]);
    acd.wait_ms(20_000);
    assert_eq!(
        acd.queued_ids("sales"),
        [older, id],
        "the expired offer returns the conversation to its position"
    );
    acd.wait_ms(10_000);
    acd.assign(id, "ben", false).unwrap();
    acd.accept(id);
    assert_eq!(acd.owner(id).as_deref(), Some("ben"));
}

#[test]
fn assignment_to_unavailable_or_unskilled_agent_is_refused() {
    let law = Requirement::Skill(skill("law"), Level(1));
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("billing")).unwrap().requires = vec![law];
        config.agents.get_mut(&agent("ben")).unwrap().capacity = 10;
    });
    let id = acd.open("zoe");
    let billing = acd.open_in("yan", "billing");
    let refused = acd.assign(id, "nobody", true);
    let unknown = agent("nobody");
    assert_eq!(refused, Err(Refusal::AgentNotFound { agent: unknown }));
    let refused = acd.assign(id, "ana", true);
    let ana = || agent("ana");
    assert_eq!(refused, Err(Refusal::AgentNotLoggedIn { agent: ana() }));
    acd.log_in("ben");
    let (ben, free, needed) = (agent("ben"), 10, 25);
    let full = Refusal::AgentAtCapacity { agent: ben.clone(), free, needed };
    assert_eq!(acd.assign(id, "ben", false), Err(full.clone()));
    assert_eq!(acd.assign(id, "ben", true), Err(full), "ben can never have enough capacity");
    let unskilled = Refusal::AgentNotSkilled { agent: ben, queue: queue("billing") };
    assert_eq!(acd.assign(billing, "ben", true), Err(unskilled));
    let before = acd.conversation(id).clone();
    let request_id = acd.next_request_id();
    let log_in = LogIn {
        agent: ana(),
        request_id,
        device: device("desk"),
        session: None,
        status: AgentStatus::NotReady { reason: "lunch".into() },
        site: site("fra"),
        placement: LogIndex(0),
    };
    let Ok(CommandResult::LoggedIn(logged_in)) = acd.submit(Command::LogIn(log_in)) else {
        panic!("the login was refused")
    };
    acd.sessions.insert(ana(), logged_in.session);
    let refused = acd.assign(id, "ana", false);
    assert_eq!(refused, Err(Refusal::AgentNotReady { agent: ana() }));
    acd.lease("ana", LeaseState::Suspect).unwrap();
    let refused = acd.assign(id, "ana", false);
    assert_eq!(refused, Err(Refusal::AgentUnreachable { agent: ana() }));
    assert_eq!(*acd.conversation(id), before);
}

#[test]
fn assignment_with_wait_uses_personal_queue() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.not_ready("ana");
    let id = acd.open("zoe");
    acd.assign(id, "ana", true).unwrap();
    let Phase::Queued(waiting) = acd.phase(id).clone() else {
        panic!("the conversation should be queued")
    };
    assert_eq!(
        (waiting.prefer, waiting.exclusivity),
        (Some(agent("ana")), Exclusivity::PersonalQueue)
    );
    let decision = last_decision(&acd, id);
    assert_eq!(
        (decision.method, decision.chosen),
        (RoutingMethod::ToPersonalQueue, Some(agent("ana")))
    );
    acd.log_in("ben");
    assert_eq!(acd.offered_to(id), None, "no other agent gets an offer");
    acd.ready("ana");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn requeue_makes_exclusive_work_available_to_all_agents() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.not_ready("ana");
    let id = acd.open("zoe");
    acd.assign(id, "ana", true).unwrap();
    acd.log_in("ben");
    acd.requeue(id).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
}

/// The conversation stages covered by the table in `supervisor_actions`.
const STAGES: [&str; 8] =
    ["bot", "queued", "offered", "active", "on hold", "wrap-up", "closed", "quarantined"];

fn at_stage(name: &str) -> (TestAcd, ConversationId) {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    if name == "bot" {
        let mut open = acd.open_command("zoe");
        open.bot_first = true;
        let id = acd.opened(open).conversation;
        return (acd, id);
    }
    if name == "queued" {
        let id = declined_by_all(&mut acd, "zoe");
        return (acd, id);
    }
    let id = acd.open("zoe");
    if matches!(name, "active" | "on hold" | "wrap-up" | "closed") {
        acd.accept(id);
        acd.agent_sends(id, "hello");
    }
    match name {
        "on hold" => drop(acd.hold(id).unwrap()),
        "wrap-up" | "closed" => {
            let by = acd.owner_actor(id);
            acd.close_by(id, by).unwrap();
        }
        "quarantined" => drop(acd.try_send(id, Actor::Customer, IN_DECIDE).unwrap_err()),
        _ => {}
    }
    if name == "closed" {
        acd.finish_wrap_up(id).unwrap();
    }
    (acd, id)
}

/// Counts the owners, queues and offers that hold a conversation. An ended conversation counts as
/// one.
fn holder_count(acd: &TestAcd, id: ConversationId) -> usize {
    let phase = acd.phase(id);
    if phase.is_over() {
        return 1;
    }
    let queues = ["sales", "billing"].map(|name| acd.queued_ids(name).contains(&id));
    let in_queues = queues.into_iter().filter(|is_queued| *is_queued).count();
    usize::from(phase.owner().is_some()) + in_queues + usize::from(acd.offered_to(id).is_some())
}

fn outcome_label(reply: &Reply) -> &'static str {
    match reply {
        Ok(_) => "done",
        Err(Refusal::WrongState { .. }) => "state",
        Err(Refusal::ConversationClosed { .. }) => "over",
        Err(Refusal::MachineDefect { .. }) => "defect",
        Err(_) => "other",
    }
}

type SupervisorAction = fn(&mut TestAcd, ConversationId) -> Reply;

fn to_ben(acd: &mut TestAcd, id: ConversationId) -> Reply {
    let target = TransferTarget::Agent(AgentTarget::new(agent("ben"), false));
    acd.transfer(id, supervisor(), target)
}

fn to_billing(acd: &mut TestAcd, id: ConversationId) -> Reply {
    acd.transfer(id, supervisor(), TransferTarget::Queue(queue("billing")))
}

fn unquarantine(acd: &mut TestAcd, id: ConversationId) -> Reply {
    let request_id = acd.next_request_id();
    acd.submit(Command::Unquarantine(Unquarantine {
        conversation: id,
        request_id,
        supervisor: supervisor_id(),
        reason: "repaired".into(),
    }))
}

/// Returns each supervisor action with its name and its expected outcome at each stage, in the
/// order of `STAGES`.
fn supervisor_actions() -> [(&'static str, SupervisorAction, &'static str); 7] {
    [
        ("requeue", |acd, id| acd.requeue(id), "state state done done done over over defect"),
        (
            "assign",
            |acd, id| acd.assign(id, "ben", false),
            "state done done state state over over defect",
        ),
        (
            "assign and wait",
            |acd, id| acd.assign(id, "ben", true),
            "state done done state state over over defect",
        ),
        ("to ben", to_ben, "state done done done done over over defect"),
        ("to billing", to_billing, "state done done done done over over defect"),
        (
            "end",
            |acd, id| acd.close_by(id, supervisor()),
            "done done done done done over over done",
        ),
        ("release", unquarantine, "state state state state state over over done"),
    ]
}

#[test]
fn every_action_at_every_stage_leaves_one_owner_or_queue() {
    for (action, perform, expected) in supervisor_actions() {
        for (name, expected) in STAGES.into_iter().zip(expected.split(' ')) {
            let (mut acd, id) = at_stage(name);
            acd.now_ms += 7_000;
            let (aged_from, epoch) = (acd.conversation(id).first_queued_at, acd.epoch(id));
            let reply = perform(&mut acd, id);
            assert_eq!(outcome_label(&reply), expected, "{action}, {name}: {reply:?}");
            if reply.is_err() {
                continue;
            }
            let phase = acd.phase(id);
            assert_eq!(holder_count(&acd, id), 1, "{action}, {name}: {phase:?}");
            assert_eq!(acd.conversation(id).first_queued_at, aged_from, "{action}, {name}");
            let raised = action == "release" || acd.epoch(id) > epoch;
            assert!(raised, "{action}, {name}: the owner epoch did not increase");
            let mut decisions = acd.conversation(id).routing_decisions.iter();
            let recorded = decisions.any(|decision| decision.directive.is_some());
            assert!(recorded, "{action}, {name}: no routing decision names the supervisor");
        }
    }
}

#[test]
fn supervisor_actions_are_idempotent_and_reject_reused_ids() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let requeue = requeue_command(&mut acd, id);
    acd.submit(Command::Requeue(requeue.clone())).unwrap();
    let after = acd.conversation(id).clone();
    assert_eq!(acd.submit(Command::Requeue(requeue.clone())), Ok(CommandResult::Nothing));
    let reused = Err(Refusal::RequestIdReused { request_id: requeue.request_id.clone() });
    let other = Requeue { reason: "another one".into(), ..requeue };
    assert_eq!(acd.submit(Command::Requeue(other)), reused);
    assert_eq!(*acd.conversation(id), after);

    let assign = acd.assign_command(id, "ana", false);
    acd.submit(Command::Assign(assign.clone())).unwrap();
    acd.accept(id);
    let after = acd.conversation(id).clone();
    assert_eq!(acd.submit(Command::Assign(assign.clone())), Ok(CommandResult::Nothing));
    let reused = Err(Refusal::RequestIdReused { request_id: assign.request_id.clone() });
    let other = Assign { to: AgentTarget::new(agent("ana"), true), ..assign };
    assert_eq!(acd.submit(Command::Assign(other)), reused);
    assert_eq!(*acd.conversation(id), after);
}

#[test]
fn supervisors_have_separate_idempotency_quota() {
    let mut acd = TestAcd::with(relax_first_reply);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    for _ in 0..REQUESTS_MAX / 2 {
        for command in [Command::Hold, Command::Resume] {
            let action = acd.owner_action(id, supervisor());
            acd.submit(command(action)).unwrap();
        }
    }
    let refused = acd.requeue(id);
    assert!(matches!(refused, Err(Refusal::TooManyRequests { .. })));
    assert_eq!(acd.owner(id).as_deref(), Some("ana"));
    acd.hold(id).unwrap();
    acd.wait_ms(600_000);
    acd.requeue(id).unwrap();
}

#[test]
fn reason_is_limited_to_1_kib_and_full_conversation_does_not_block_action() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let long = Err(Refusal::FieldTooLong { field: "reason", limit: 1_024 });
    let mut requeue = requeue_command(&mut acd, id);
    requeue.reason = "x".repeat(1_025);
    assert_eq!(acd.submit(Command::Requeue(requeue)), long);
    let mut pause = acd.queue_action("sales", "");
    pause.reason = "x".repeat(1_025);
    assert_eq!(acd.submit(Command::PauseQueue(pause)), long);
    let request_id = acd.next_request_id();
    let noted = acd.submit(Command::Transfer(Transfer {
        conversation: id,
        request_id,
        by: supervisor(),
        target: TransferTarget::Queue(queue("billing")),
        note: Some(Body::plaintext(&"x".repeat(1_025))),
    }));
    assert_eq!(noted, long);
    crate::conversations::size_limits_test::fill_with_text(&mut acd, id);
    let notes = acd.conversation(id).remarks.len();
    acd.requeue(id).unwrap();
    assert_eq!(acd.conversation(id).remarks.len(), notes);
    let decision = last_decision(&acd, id);
    assert_eq!(decision.directive, supervisor_directive("the customer complains"));
}

fn override_status(acd: &mut TestAcd, name: &str, status: AgentStatus, reason: &str) -> Reply {
    let request_id = acd.next_request_id();
    acd.submit(Command::SetStatus(SetStatus {
        agent: agent(name),
        request_id,
        session: None,
        supervisor: Some(supervisor_id()),
        status,
        reason: reason.into(),
    }))
}

fn tea() -> AgentStatus {
    AgentStatus::NotReady { reason: "tea".into() }
}

#[test]
fn status_override_records_supervisor_and_survives_reconnect() {
    let mut acd = TestAcd::new();
    let session = acd.log_in("ana");
    let id = acd.open("zoe");
    override_status(&mut acd, "ana", tea(), "she asked for it").unwrap();
    assert_eq!(acd.offered_to(id), None, "the offer is rescinded");
    let record = acd.state().agent(&agent("ana")).unwrap();
    let status_override = StatusOverride {
        supervisor: supervisor_id(),
        reason: "she asked for it".into(),
        chosen: AgentStatus::Ready,
        next_status: None,
    };
    assert_eq!(record.status, tea());
    assert_eq!(record.status_override, Some(Box::new(status_override)));
    assert_eq!(acd.log_in("ana"), session);
    assert_eq!(acd.state().agent(&agent("ana")).unwrap().status, tea());
    override_status(&mut acd, "ana", AgentStatus::Ready, "back").unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn supervisor_cannot_override_agents_not_ready_with_ready() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.not_ready("ana");
    let refused = Err(Refusal::NotAllowed {
        actor: "supervisor",
        action: "override a not-ready status that the agent set",
    });
    let ready = override_status(&mut acd, "ana", AgentStatus::Ready, "we need her");
    assert_eq!(ready, refused);
    override_status(&mut acd, "ana", tea(), "for the roster").unwrap();
    let ready = override_status(&mut acd, "ana", AgentStatus::Ready, "we need her");
    assert_eq!(ready, refused, "ana's own choice still applies beneath the override");
    acd.ready("ana");
    let record = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!((&record.status, &record.status_override), (&AgentStatus::Ready, &None));
}

#[test]
fn supervisor_cannot_set_status_of_signed_out_agent() {
    let mut acd = TestAcd::new();
    let refused = override_status(&mut acd, "ana", tea(), "who");
    let ana = agent("ana");
    assert_eq!(refused, Err(Refusal::AgentNotLoggedIn { agent: ana }));
}
