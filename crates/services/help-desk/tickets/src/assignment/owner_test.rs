//! Tests of who a ticket belongs to, with the default settings.

use kit::DAY_MS;
use proto_api::v1::author::Kind as By;
use proto_api::v1::conversation_change::Kind as Change;
use proto_api::v1::{ErrorReason, OpenRequest, Principal, Priority};
use proto_internal::raft::v1::RouteConversationRequest;
use proto_internal::raft::v1::route_conversation_request::Assignee;
use types::ids::AgentId;
use types::routing_config::QueueStaff;

use crate::conversation::close::ANSWERED_REASON;
use crate::conversation::engine_test::{BUSY_AGENT, QUEUE, author};
use crate::conversation::sync_test::{answer, ask};
use crate::edit::service_test::{DAY, changes};
use crate::fixture_test::{FELIX, Fixture, GRACE, MESSENGER, staff};
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::rules::rules_test::rule;
use crate::v1::{NotificationKind as Kind, TicketStatus as Status, *};
use crate::views::node_test::members;

async fn receive_mail(fixture: &Fixture, text: &str) -> String {
    deliver(fixture, ANN, "mail:a", mail(ANN, text, |_| {})).await
}

async fn assign(fixture: &Fixture, id: &str, user: &str) {
    let assigned = changes(|changes| changes.assignee = Some(user.to_owned()));
    fixture.update(id, |request| request.changes = assigned).await.unwrap();
    fixture.pass(0).await;
}

async fn route_of(fixture: &Fixture, id: &str) -> RouteConversationRequest {
    fixture.engine.get(&fixture.ticket(id).await.conversation_id).route
}

fn take(id: &str) -> PickTicketRequest {
    PickTicketRequest { ticket_id: id.to_owned(), ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn rules_decide_the_first_route_and_the_assignee_has_half_the_target() {
    let fixture = Fixture::start();
    let dispatch = rule("Dispatch", RuleTrigger::Created, &[], |actions| {
        actions.changes = changes(|changes| {
            changes.assignee = Some(FELIX.to_owned());
            changes.queue = Some("travel-en".to_owned());
        });
    });
    fixture.set_rules(vec![dispatch]).await.unwrap();
    let id = receive_mail(&fixture, "one").await;
    fixture.pass(DAY / 2 - 1).await;
    let route = route_of(&fixture, &id).await;
    assert_eq!(route.queue, "travel-en");
    assert_eq!(route.assignee, Some(Assignee::Agent(FELIX.to_owned())));
    assert_eq!(fixture.call(GRACE, take(&id)).await, Err(ErrorReason::NotOwner));

    fixture.pass(1).await;
    assert_eq!(route_of(&fixture, &id).await.assignee, None);
    assert_eq!(fixture.node.list(GRACE, "unassigned").await, [1001]);
    assert_eq!(fixture.node.count(GRACE, "unassigned").await, (1, false));
    assert_eq!(fixture.node.list(FELIX, "mine").await, [1001]);
    fixture.engine.pick(&route.conversation_id, GRACE).unwrap();
    fixture.pass(0).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((&*ticket.assignee, ticket.released), (GRACE, false));
    assert_eq!(fixture.unread(FELIX).await, [Kind::Assigned, Kind::Reassigned]);
}

#[tokio::test(start_paused = true)]
async fn answered_mail_stays_with_its_agent_and_has_no_conversation() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    let busy = Principal { agent: BUSY_AGENT.to_owned(), ..staff("sam") };
    assert_eq!(fixture.call_as(busy, take(&id)).await.unwrap().ticket.unwrap().assignee, "sam");
    assign(&fixture, &id, GRACE).await;
    fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
    fixture.pass(3 * DAY).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.status(), &*ticket.assignee, ticket.released), (Status::Open, GRACE, false));
    assert_eq!(fixture.engine.list(false), []);
}

#[tokio::test(start_paused = true)]
async fn lost_session_keeps_the_assignee_and_a_transfer_changes_them() {
    for (account, is_released) in [(MESSENGER, false), ("web-us", true)] {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, account).await;
        fixture.engine.pick(&conversation, GRACE).unwrap();
        fixture.engine.requeue(&conversation, Change::Requeued, "");
        fixture.pass(1).await;
        let ticket = fixture.ticket(&id).await;
        assert_eq!((&*ticket.assignee, ticket.released), (GRACE, is_released));
        fixture.engine.requeue(&conversation, Change::Transferred, FELIX);
        fixture.pass(0).await;
        let ticket = fixture.ticket(&id).await;
        assert_eq!((&*ticket.assignee, ticket.released), (FELIX, is_released));
    }
}

#[tokio::test(start_paused = true)]
async fn supervisor_keeps_a_ticket_and_is_notified_of_each_message() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    fixture.call(GRACE, take(&id)).await.unwrap();
    assign(&fixture, &id, "sam").await;
    receive_mail(&fixture, "two").await;
    assert_eq!(fixture.unread("sam").await, [Kind::Assigned, Kind::CustomerReplied]);
    fixture.pass(3 * DAY).await;
    assert_eq!(route_of(&fixture, &id).await.assignee, Some(Assignee::NonAgent(true)));
    assert!(fixture.unread("sue").await.contains(&Kind::SlaBreached));
}

#[tokio::test(start_paused = true)]
async fn accept_that_crosses_an_assignment_is_ignored_but_survives_a_new_priority() {
    let assigned = changes(|changes| changes.assignee = Some(FELIX.to_owned()));
    let raised = changes(|changes| changes.set_priority(Priority::Urgent));
    for (change, expected) in [(assigned, FELIX), (raised, GRACE)] {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, MESSENGER).await;
        fixture.update(&id, |request| request.changes = change).await.unwrap();
        fixture.engine.pick(&conversation, GRACE).unwrap();
        fixture.pass(0).await;
        let ticket = fixture.ticket(&id).await;
        let route = route_of(&fixture, &id).await;
        assert_eq!(ticket.assignee, expected);
        assert_eq!((route.priority, route.due_wall_ms), (ticket.priority, ticket.reply_due_ms()));
    }
}

#[tokio::test(start_paused = true)]
async fn removal_of_an_agent_sends_their_requeued_chat_no_route_that_could_cross_an_accept() {
    let removed = AgentId::new("li-wei").unwrap();
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    fixture.engine.pick(&conversation, removed.as_str()).unwrap();
    fixture.engine.requeue(&conversation, Change::Requeued, "");
    fixture.pass(0).await;
    assert_eq!(fixture.ticket(&id).await.assignee, removed.as_str());
    let before = route_of(&fixture, &id).await.assignment_revision;

    fixture.edit_routing(|routing| drop(routing.agents.remove(&removed)));
    fixture.pass(1).await;
    assert_eq!(fixture.ticket(&id).await.assignee, "");
    assert_eq!(route_of(&fixture, &id).await.assignment_revision, before);
}

#[tokio::test(start_paused = true)]
async fn agent_who_sits_on_a_message_loses_it_after_five_minutes() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    fixture.call(GRACE, take(&id)).await.unwrap();
    for (minutes, agent) in [(4, GRACE), (1, "")] {
        fixture.pass(minutes).await;
        assert_eq!(fixture.engine.get(&conversation).summary.agent, agent);
    }
    let ticket = fixture.call("sam", answer(&id, Status::Open)).await.unwrap().ticket.unwrap();
    assert_eq!((&*ticket.assignee, ticket.released), ("sam", false));
}

#[tokio::test(start_paused = true)]
async fn absence_releases_at_once_and_lost_membership_unassigns() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    fixture.call(GRACE, take(&id)).await.unwrap();
    let away = SetAbsenceRequest {
        user: GRACE.to_owned(),
        away_until_wall_ms: fixture.service.context.now_ms() + 7 * DAY_MS,
        ..Default::default()
    };
    assert_eq!(fixture.call(FELIX, away.clone()).await, Err(ErrorReason::PermissionDenied));
    fixture.call("sam", away).await.unwrap();
    fixture.pass(0).await;
    assert!(fixture.ticket(&id).await.released);
    fixture.set_queue_staff(QUEUE, QueueStaff { private: true, ..QueueStaff::default() });
    fixture.pass(0).await;
    assert_eq!(fixture.ticket(&id).await.assignee, "");
}

#[tokio::test(start_paused = true)]
async fn leader_that_lags_behind_an_assignment_releases_the_ticket_and_keeps_its_assignee() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    let control = &fixture.memory.groups[0];
    let lagging = control.capture();
    for _ in 0..10 {
        control.append_event(kit::Event::default(), 0);
    }
    fixture.call(GRACE, take(&id)).await.unwrap();
    let current = control.capture();
    // As far as this leader knows, Grace is not a member.
    control.roll_back(lagging);
    fixture.set_queue_staff(QUEUE, QueueStaff { private: true, ..QueueStaff::default() });
    fixture.pass(0).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!(ticket.assignee, GRACE);
    assert!(ticket.released);

    control.roll_back(current);
    fixture.set_queue_staff(QUEUE, QueueStaff { private: true, ..members(&[FELIX]) });
    fixture.pass(0).await;
    assert_eq!(fixture.ticket(&id).await.assignee, "");
}

#[tokio::test(start_paused = true)]
async fn move_to_the_queue_of_other_agents_hands_the_ticket_over() {
    for (member, named, expected) in
        [(FELIX, None, ""), (GRACE, None, GRACE), (FELIX, Some(GRACE), GRACE)]
    {
        let fixture = Fixture::start();
        fixture.set_queue_staff("travel-en", members(&[member]));
        let id = receive_mail(&fixture, "one").await;
        assign(&fixture, &id, GRACE).await;
        let moved = changes(|changes| {
            changes.queue = Some("travel-en".to_owned());
            changes.assignee = named.map(str::to_owned);
        });
        fixture.update(&id, |request| request.changes = moved).await.unwrap();
        fixture.pass(0).await;
        assert_eq!(fixture.ticket(&id).await.assignee, expected);
        assert_eq!(route_of(&fixture, &id).await.assignee.is_some(), member == GRACE);
    }
}

#[tokio::test(start_paused = true)]
async fn agent_who_leaves_a_public_queue_has_their_waiting_tickets_released_at_once() {
    let team = |name: &str| QueueStaff { teams: [name.to_owned()].into(), ..members(&[FELIX]) };
    for is_by_team in [false, true] {
        let fixture = Fixture::start();
        let set_team = |name: &str| {
            fixture.node.edit_routing(|routing| {
                name.clone_into(
                    &mut routing.agents.get_mut(&AgentId::new(GRACE).unwrap()).unwrap().team,
                );
            })
        };
        set_team("blue");
        fixture.set_queue_staff(QUEUE, team("blue"));
        let id = receive_mail(&fixture, "one").await;
        fixture.call(GRACE, take(&id)).await.unwrap();
        fixture.pass(1).await;
        assert!(!fixture.ticket(&id).await.released);
        if is_by_team {
            set_team("green");
        } else {
            fixture.set_queue_staff(QUEUE, members(&[FELIX]));
        }
        fixture.pass(1).await;
        let ticket = fixture.ticket(&id).await;
        assert_eq!((&*ticket.assignee, ticket.released), (GRACE, true));
        assert_eq!(route_of(&fixture, &id).await.assignee, None);
    }
}

#[tokio::test(start_paused = true)]
async fn agent_outside_the_queue_keeps_what_they_took_until_the_customer_writes_again() {
    let fixture = Fixture::start();
    fixture.set_queue_staff(QUEUE, members(&[FELIX]));
    let id = receive_mail(&fixture, "one").await;
    assign(&fixture, &id, GRACE).await;
    fixture.pass(1).await;
    assert!(fixture.ticket(&id).await.released);
    fixture.call(GRACE, take(&id)).await.unwrap();
    fixture.pass(10).await;
    assert!(!fixture.ticket(&id).await.released);
    fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
    fixture.pass(DAY).await;
    assert!(!fixture.ticket(&id).await.is_unassigned());
    receive_mail(&fixture, "two").await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((&*ticket.assignee, ticket.released), (GRACE, true));
    assert_eq!(route_of(&fixture, &id).await.assignee, None);
}

#[tokio::test(start_paused = true)]
async fn timer_does_not_change_a_status_that_a_person_chose() {
    for account in [MESSENGER, "web-us"] {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, account).await;
        fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
        fixture.engine.close(&conversation, author(By::System, ""), ANSWERED_REASON).unwrap();
        fixture.pass(14 * DAY).await;
        assert_eq!(fixture.ticket(&id).await.status(), Status::Open);
        assert_eq!(fixture.engine.list(false), []);
    }
}

#[tokio::test(start_paused = true)]
async fn empty_conversation_is_routed_and_its_ticket_takes_its_priority() {
    let fixture = Fixture::start();
    let request = OpenRequest {
        account: MESSENGER.to_owned(),
        customer: "ann".to_owned(),
        asynchronous: true,
        ..OpenRequest::default()
    };
    let conversation = fixture.engine.open_in(1, &request);
    fixture.engine.edit(&conversation, |found| found.summary.set_priority(Priority::High));
    fixture.pass(0).await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    let ticket = fixture.ticket(&fixture.ticket_of(&conversation).await).await;
    assert_eq!((ticket.priority(), &*ticket.assignee), (Priority::High, GRACE));
}

#[tokio::test(start_paused = true)]
async fn agent_who_is_given_an_overdue_mail_has_half_an_hour() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    fixture.pass(2 * DAY).await;
    assign(&fixture, &id, GRACE).await;
    fixture.pass(29).await;
    assert!(!fixture.ticket(&id).await.released);
    fixture.pass(1).await;
    assert!(fixture.ticket(&id).await.released);
}
