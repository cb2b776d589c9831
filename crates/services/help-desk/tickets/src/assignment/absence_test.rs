//! Tests that no open request stays with someone who is not there, with the default settings.

use kit::{CONTROL_GROUP, DAY_MS, Transaction};
use prost::Message as _;
use proto_api::v1::ErrorReason;
use proto_api::v1::author::Kind as By;
use proto_api::v1::conversation_change::Kind as Change;
use proto_internal::store::v1::AgentAbsence;
use types::version::{FIRST_VERSION, VERSION_11};

use crate::conversation::sync_test::{answer, ask};
use crate::edit::service_test::{DAY, changes};
use crate::fixture_test::{FELIX, Fixture, GRACE, MESSENGER};
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::rules::rules_test::rule;
use crate::stored::Absence;
use crate::v1::{TicketStatus as Status, *};

async fn receive_mail(fixture: &Fixture, text: &str) -> String {
    deliver(fixture, ANN, "mail:a", mail(ANN, text, |_| {})).await
}

/// Returns a ticket that Grace has resolved, and in which its customer has written again.
async fn answered_again(fixture: &Fixture) -> String {
    let id = receive_mail(fixture, "one").await;
    fixture.call(GRACE, answer(&id, Status::Resolved)).await.unwrap();
    fixture.pass(1).await;
    receive_mail(fixture, "two").await
}

async fn pass_minute_by_minute(fixture: &Fixture, minutes: u64) {
    for _ in 0..minutes {
        fixture.pass(1).await;
    }
}

async fn leave_for(fixture: &Fixture, user: &str, days: u64) {
    let away_until_wall_ms = fixture.service.context.now_ms() + days * DAY_MS;
    let away = SetAbsenceRequest { away_until_wall_ms, ..Default::default() };
    fixture.call(user, away).await.unwrap();
}

async fn is_offered_to_anyone(fixture: &Fixture, id: &str) -> bool {
    let ticket = fixture.ticket(id).await;
    ticket.released && fixture.engine.get(&ticket.conversation_id).route.assignee.is_none()
}

async fn resolve(fixture: &Fixture, user: &str, id: &str) -> Result<(), ErrorReason> {
    let request = UpdateTicketRequest {
        ticket_id: id.to_owned(),
        revision: fixture.ticket(id).await.revision,
        changes: changes(|changes| changes.set_status(Status::Resolved)),
        ..Default::default()
    };
    fixture.call(user, request).await.map(drop)
}

/// Returns the conversation and the ticket of a live chat that Grace has.
async fn chat_of_grace(fixture: &Fixture) -> (String, String) {
    let (conversation, id) = ask(fixture, "web-us").await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(1).await;
    (conversation, id)
}

#[tokio::test(start_paused = true)]
async fn answer_to_an_agent_who_is_signed_out_is_offered_within_15_minutes() {
    let fixture = Fixture::start();
    fixture.engine.sign_in(FELIX, true);
    let id = answered_again(&fixture).await;
    pass_minute_by_minute(&fixture, 5).await;
    assert!(!is_offered_to_anyone(&fixture, &id).await);
    pass_minute_by_minute(&fixture, 8).await;
    assert!(is_offered_to_anyone(&fixture, &id).await);
    let take = PickTicketRequest { ticket_id: id, ..Default::default() };
    assert_eq!(fixture.call(FELIX, take).await.unwrap().ticket.unwrap().assignee, FELIX);
}

#[tokio::test(start_paused = true)]
async fn ticket_stays_with_an_agent_who_is_signed_out_until_a_colleague_is_ready() {
    let fixture = Fixture::start();
    fixture.engine.sign_in(FELIX, false);
    let id = answered_again(&fixture).await;
    pass_minute_by_minute(&fixture, 20).await;
    assert!(!is_offered_to_anyone(&fixture, &id).await);
    fixture.engine.sign_in(FELIX, true);
    pass_minute_by_minute(&fixture, 2).await;
    assert!(is_offered_to_anyone(&fixture, &id).await);
}

#[tokio::test(start_paused = true)]
async fn ticket_is_not_released_for_a_colleague_who_takes_no_mail() {
    let fixture = Fixture::start();
    fixture.engine.sign_in(FELIX, true);
    let id = answered_again(&fixture).await;
    fixture.node.edit_routing(|routing| {
        for agent in routing.agents.values_mut() {
            agent.count_max.insert("email".parse().unwrap(), 0);
        }
    });

    pass_minute_by_minute(&fixture, 20).await;

    assert!(!is_offered_to_anyone(&fixture, &id).await);
}

#[tokio::test(start_paused = true)]
async fn ticket_stays_with_an_agent_who_is_signed_in() {
    let fixture = Fixture::start();
    fixture.engine.sign_in(FELIX, true);
    fixture.engine.sign_in(GRACE, false);
    let id = answered_again(&fixture).await;
    pass_minute_by_minute(&fixture, 20).await;
    assert!(!is_offered_to_anyone(&fixture, &id).await);
}

#[tokio::test(start_paused = true)]
async fn supervisor_has_half_the_target_once_an_agent_is_ready() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    fixture.call("sam", answer(&id, Status::Resolved)).await.unwrap();
    fixture.pass(1).await;
    receive_mail(&fixture, "two").await;
    fixture.pass(DAY / 2 + 1).await;
    assert!(!is_offered_to_anyone(&fixture, &id).await);
    fixture.engine.sign_in(FELIX, true);
    pass_minute_by_minute(&fixture, 2).await;
    assert!(is_offered_to_anyone(&fixture, &id).await);
}

#[tokio::test(start_paused = true)]
async fn ticket_that_wakes_during_an_absence_is_released_until_its_end() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    leave_for(&fixture, GRACE, 21).await;
    fixture.pass(1).await;
    let snoozed_until_wall_ms = fixture.service.context.now_ms() + 2 * DAY_MS;
    let snooze = ReplyToTicketRequest { snoozed_until_wall_ms, ..answer(&id, Status::Snoozed) };
    fixture.call(GRACE, snooze).await.unwrap();
    fixture.pass(2 * DAY).await;
    assert!(is_offered_to_anyone(&fixture, &id).await);
    assert_eq!(fixture.node.list(FELIX, "unassigned").await, [1001]);

    fixture.pass(20 * DAY).await;
    fixture.pass(0).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((&*ticket.assignee, ticket.released), (GRACE, false));
    assert_eq!(fixture.engine.list(false), []);
}

#[tokio::test(start_paused = true)]
async fn absence_that_starts_later_releases_nothing_before() {
    let fixture = Fixture::start();
    let id = receive_mail(&fixture, "one").await;
    fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
    let away_from_wall_ms = fixture.service.context.now_ms() + DAY_MS;
    let away_until_wall_ms = away_from_wall_ms + DAY_MS;
    let away = SetAbsenceRequest { away_from_wall_ms, away_until_wall_ms, ..Default::default() };
    let backward = SetAbsenceRequest { away_until_wall_ms: away_from_wall_ms - 1, ..away.clone() };
    assert_eq!(fixture.call(GRACE, backward).await, Err(ErrorReason::FieldInvalid));
    *fixture.cluster.version.lock() = FIRST_VERSION;
    assert_eq!(fixture.call(GRACE, away.clone()).await, Err(ErrorReason::NotAllowed));
    *fixture.cluster.version.lock() = VERSION_11;

    let staff = fixture.call(GRACE, away).await.unwrap().staff.unwrap();
    assert_eq!((staff.away_until_wall_ms, staff.planned_from_wall_ms), (0, away_from_wall_ms));
    fixture.pass(DAY - 1).await;
    assert!(!fixture.ticket(&id).await.released);
    fixture.pass(1).await;
    fixture.pass(0).await;
    assert!(is_offered_to_anyone(&fixture, &id).await);
}

#[tokio::test(start_paused = true)]
async fn absence_of_format_10_gains_the_agent_that_the_router_reads() {
    let fixture = Fixture::start();
    let until_wall_ms = fixture.service.context.now_ms() + DAY_MS;
    let mut writes = Transaction::default();
    writes.put(&Absence {
        user: GRACE.to_owned(),
        from_wall_ms: 1,
        until_wall_ms,
        agent: String::new(),
    });
    let store = &fixture.service.context.store;
    store.commit(CONTROL_GROUP, writes).await.unwrap();
    fixture.pass(1).await;

    let stored = store.local_control().get::<Absence>(GRACE).unwrap().unwrap().value;
    let read = AgentAbsence::decode(stored.encode_to_vec().as_slice()).unwrap();
    assert_eq!(read, AgentAbsence { agent: GRACE.to_owned(), from_wall_ms: 1, until_wall_ms });
}

#[tokio::test(start_paused = true)]
async fn transfer_that_is_not_accepted_releases_the_ticket_and_tells_its_sender_once() {
    for account in [MESSENGER, "web-us"] {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, account).await;
        fixture.engine.pick(&conversation, GRACE).unwrap();
        fixture.pass(0).await;
        fixture.engine.requeue(&conversation, Change::Transferred, FELIX);
        let sender = format!("agent:{GRACE}");
        let facts =
            [("notAcceptedBy", FELIX), ("transferSequence", "3"), ("transferredBy", &sender)];
        for _ in 0..2 {
            fixture.engine.emit(&conversation, "conversation.queued", &facts);
            fixture.pass(0).await;
        }
        assert!(is_offered_to_anyone(&fixture, &id).await || account != MESSENGER);
        assert!(fixture.ticket(&id).await.released);
        assert_eq!(fixture.unread(GRACE).await, [NotificationKind::TransferNotAccepted]);
    }
}

#[tokio::test(start_paused = true)]
async fn user_who_has_reassigned_a_chat_is_the_sender_of_its_transfer() {
    let fixture = Fixture::start();
    let (conversation, id) = chat_of_grace(&fixture).await;
    let to_felix = changes(|changes| changes.assignee = Some(FELIX.to_owned()));
    fixture.update(&id, |request| request.changes = to_felix).await.unwrap();
    fixture.pass(0).await;
    let facts = [("notAcceptedBy", FELIX), ("transferSequence", "3")];
    fixture.engine.emit(&conversation, "conversation.queued", &facts);
    fixture.pass(0).await;
    assert_eq!(fixture.unread("root").await, [NotificationKind::TransferNotAccepted]);
}

#[tokio::test(start_paused = true)]
async fn waiting_chat_that_is_assigned_stays_in_sight() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    let to_felix = changes(|changes| changes.assignee = Some(FELIX.to_owned()));
    fixture.update(&id, |request| request.changes = to_felix).await.unwrap();
    fixture.pass(0).await;
    assert_eq!(fixture.engine.get(&conversation).preferred, FELIX);
    assert_eq!(fixture.node.list(GRACE, "unassigned").await, [1001]);
}

#[tokio::test(start_paused = true)]
async fn assignee_who_does_not_have_the_conversation_is_notified_of_an_answer() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, MESSENGER).await;
    fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
    fixture.engine.requeue(&conversation, Change::Requeued, "");
    fixture.pass(1).await;
    fixture.engine.say(&conversation, By::Customer, "ann", "When?");
    fixture.pass(0).await;
    assert_eq!(fixture.unread(GRACE).await, [NotificationKind::CustomerReplied]);
}

#[tokio::test(start_paused = true)]
async fn only_an_assignee_without_a_user_is_offered_their_own_work() {
    for (agent, has_inbox) in [(GRACE, true), ("li-wei", false)] {
        let fixture = Fixture::start();
        let (conversation, _) = ask(&fixture, MESSENGER).await;
        fixture.engine.pick(&conversation, agent).unwrap();
        fixture.pass(0).await;
        assert_eq!(fixture.engine.get(&conversation).route.has_inbox, has_inbox);
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_rule_nor_a_colleague_assigns_an_absent_person() {
    let fixture = Fixture::start();
    let to_grace = changes(|changes| changes.assignee = Some(GRACE.to_owned()));
    let dispatch = rule("Dispatch", RuleTrigger::Created, &[], |actions| {
        actions.changes.clone_from(&to_grace);
    });
    fixture.set_rules(vec![dispatch]).await.unwrap();
    leave_for(&fixture, GRACE, 7).await;
    let id = receive_mail(&fixture, "one").await;
    assert_eq!(fixture.ticket(&id).await.assignee, "");

    let assigned = fixture.update(&id, |request| request.changes = to_grace).await;
    assert_eq!(assigned, Err(ErrorReason::FieldInvalid));
    fixture.pass(1).await;
    let take = PickTicketRequest { ticket_id: id, ..Default::default() };
    assert!(!fixture.call(GRACE, take).await.unwrap().ticket.unwrap().is_unassigned());
}

#[tokio::test(start_paused = true)]
async fn transferred_chat_waits_visibly_until_an_agent_has_it() {
    let fixture = Fixture::start();
    let (conversation, id) = chat_of_grace(&fixture).await;
    fixture.engine.requeue(&conversation, Change::Transferred, FELIX);
    fixture.pass(0).await;
    assert_eq!(fixture.node.list(GRACE, "unassigned").await, [1001]);
    assert_eq!(resolve(&fixture, GRACE, &id).await, Err(ErrorReason::NotOwner));

    let take = PickTicketRequest { ticket_id: id, ..Default::default() };
    let ticket = fixture.call(GRACE, take).await.unwrap().ticket.unwrap();
    assert_eq!((&*ticket.assignee, ticket.released), (GRACE, false));
}

#[tokio::test(start_paused = true)]
async fn agent_cannot_end_a_colleagues_live_chat() {
    let fixture = Fixture::start();
    let (conversation, id) = chat_of_grace(&fixture).await;
    assert_eq!(resolve(&fixture, FELIX, &id).await, Err(ErrorReason::NotOwner));

    let revision = fixture.ticket(&id).await.revision;
    let bulk = BulkUpdateTicketsRequest {
        tickets: vec![TicketRevision { ticket_id: id.clone(), revision, seen_sequence: 0 }],
        changes: changes(|changes| changes.set_status(Status::Pending)),
        ..Default::default()
    };
    assert_eq!(fixture.call(FELIX, bulk).await.unwrap().failures[0].reason, "NOT_OWNER");
    let spam = MarkAsSpamRequest { ticket_ids: vec![id.clone()], ..Default::default() };
    assert_eq!(fixture.call(FELIX, spam).await.unwrap().failures[0].reason, "NOT_OWNER");
    fixture.pass(0).await;
    assert_eq!(fixture.engine.list(false)[0].conversation_id, conversation);
}

#[tokio::test(start_paused = true)]
async fn end_of_a_colleagues_or_a_waiting_chat_cannot_be_undone() {
    for (user, is_taken) in [("sam", true), (FELIX, false)] {
        let fixture = Fixture::start();
        let (_, id) =
            if is_taken { chat_of_grace(&fixture).await } else { ask(&fixture, "web-us").await };
        resolve(&fixture, user, &id).await.unwrap();
        let undo = UndoStatusChangeRequest { ticket_ids: vec![id], ..Default::default() };
        assert_eq!(fixture.call(user, undo).await.unwrap().failures.len(), 1);
    }
}
