//! Tests that staff gain no right from a condition that they have brought about themselves.

use channels::SenderRisk;
use kit::DAY_MS;
use proto_api::v1::ErrorReason::{self, NotFound, PermissionDenied};
use proto_api::v1::Priority;

use crate::edit::service_test::{DAY, changes, comment};
use crate::fixture_test::{FELIX, FOREIGN_QUEUE, Fixture, GRACE};
use crate::reply::mail::unproven_id;
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::v1::*;
use crate::views::node_test::private;

const COMPLAINT: &str = "rude agent";

/// Delivers a mail with proof of its sender, and returns its ticket's ID.
async fn request(fixture: &Fixture, sender: &str, text: &str) -> String {
    deliver(fixture, sender, &format!("mail:{text}"), mail(sender, text, |_| {})).await
}

/// Delivers a mail that anyone may have written, and returns its ticket's ID.
async fn forge(fixture: &Fixture, sender: &str) -> String {
    let mut envelope = mail(sender, "forged", |mail| mail.sender_risk = Some(SenderRisk::Unproven));
    envelope.message_id = unproven_id(sender);
    deliver(fixture, sender, "mail:forged", envelope).await
}

async fn update(
    fixture: &Fixture,
    user: &str,
    id: &str,
    change: impl FnOnce(&mut UpdateTicketRequest),
) {
    let revision = fixture.ticket(id).await.revision;
    let mut request =
        UpdateTicketRequest { ticket_id: id.to_owned(), revision, ..Default::default() };
    change(&mut request);
    fixture.call(user, request).await.unwrap();
    fixture.pass(0).await;
}

async fn assign(fixture: &Fixture, user: &str, id: &str, assignee: &str) {
    let assigned = changes(|changes| changes.assignee = Some(assignee.to_owned()));
    update(fixture, user, id, |request| request.changes = assigned).await;
}

async fn move_to_queue(fixture: &Fixture, id: &str, queue: &str) {
    let moved = changes(|changes| changes.queue = Some(queue.to_owned()));
    update(fixture, "root", id, |request| request.changes = moved).await;
}

async fn merge(fixture: &Fixture, user: &str, id: &str, into: &str) {
    let request = MergeTicketsRequest {
        ticket_id: id.to_owned(),
        into_ticket_id: into.to_owned(),
        ..Default::default()
    };
    fixture.call(user, request).await.unwrap();
    fixture.pass(0).await;
}

/// Returns a ticket that Felix has, with a complaint.
async fn colleagues_ticket(fixture: &Fixture) -> String {
    let id = request(fixture, ANN, COMPLAINT).await;
    assign(fixture, "root", &id, FELIX).await;
    id
}

/// Returns the latest entry of a ticket that has the complaint's words.
async fn complaint_in(fixture: &Fixture, id: &str) -> u32 {
    let entries = fixture.read("root", id).await.unwrap().entries;
    entries.iter().rfind(|entry| entry.text == COMPLAINT).unwrap().sequence
}

/// Has Grace redact the complaint, and returns true if she is told that it may remain elsewhere.
async fn redact(fixture: &Fixture, id: &str) -> Result<bool, ErrorReason> {
    let request = RedactEntryRequest {
        ticket_id: id.to_owned(),
        sequence: complaint_in(fixture, id).await,
        texts: vec![COMPLAINT.to_owned()],
        ..Default::default()
    };
    let response = fixture.call(GRACE, request).await?;
    fixture.pass(1).await;
    Ok(response.has_hidden_tickets)
}

#[tokio::test(start_paused = true)]
async fn agent_who_takes_a_colleagues_ticket_redacts_only_once_it_is_given_to_them() {
    for assignee in [GRACE, ""] {
        let fixture = Fixture::start();
        let id = colleagues_ticket(&fixture).await;
        assert_eq!(redact(&fixture, &id).await, Err(PermissionDenied));
        assign(&fixture, GRACE, &id, assignee).await;
        assert_eq!(redact(&fixture, &id).await, Err(PermissionDenied), "{assignee}");
        assign(&fixture, "sam", &id, GRACE).await;
        assert_eq!(redact(&fixture, &id).await, Ok(false));
    }
}

#[tokio::test(start_paused = true)]
async fn agent_redacts_in_a_ticket_that_they_take_from_no_one() {
    let fixture = Fixture::start();
    let id = colleagues_ticket(&fixture).await;
    assign(&fixture, FELIX, &id, "").await;
    assign(&fixture, GRACE, &id, GRACE).await;
    assert_eq!(redact(&fixture, &id).await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn follow_up_that_takes_a_colleagues_ticket_allows_no_redaction() {
    let fixture = Fixture::start();
    let id = colleagues_ticket(&fixture).await;
    fixture.pass(1).await;
    assert_eq!(fixture.move_to(&id, TicketStatus::Pending).await.status(), TicketStatus::Pending);
    let follow_up = ScheduleFollowUpRequest {
        ticket_id: id.clone(),
        user: GRACE.to_owned(),
        due_wall_ms: fixture.service.context.now_ms(),
        note: "Mine".to_owned(),
        ..Default::default()
    };
    fixture.call(GRACE, follow_up).await.unwrap();
    fixture.pass(1).await;
    assert_eq!(fixture.ticket(&id).await.assignee, GRACE);
    assert_eq!(redact(&fixture, &id).await, Err(PermissionDenied));
}

#[tokio::test(start_paused = true)]
async fn change_that_can_free_a_colleagues_ticket_later_allows_no_redaction_but_a_note_does() {
    for (is_change, expected) in [(true, Err(PermissionDenied)), (false, Ok(false))] {
        let fixture = Fixture::start();
        let id = colleagues_ticket(&fixture).await;
        update(&fixture, GRACE, &id, |request| {
            request.comment = comment("Hurry", false);
            if is_change {
                request.changes = changes(|changes| changes.set_priority(Priority::Urgent));
            }
        })
        .await;
        fixture.pass(7 * DAY).await;
        assert!(fixture.ticket(&id).await.released);
        assert_eq!(redact(&fixture, &id).await, expected, "{is_change}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_reply_removes_no_words_from_a_colleagues_ticket() {
    let fixture = Fixture::start();
    let id = colleagues_ticket(&fixture).await;
    update(&fixture, GRACE, &id, |request| request.comment = comment(COMPLAINT, true)).await;
    assert_eq!(redact(&fixture, &id).await, Err(PermissionDenied));
}

#[tokio::test(start_paused = true)]
async fn colleagues_message_cannot_be_split_off_to_redact_it() {
    let fixture = Fixture::start();
    let ticket_id = colleagues_ticket(&fixture).await;
    let sequence = complaint_in(&fixture, &ticket_id).await;
    let split = SplitTicketRequest { ticket_id, sequence, ..Default::default() };
    let id = fixture.call(GRACE, split).await.unwrap().ticket.unwrap().ticket_id;
    assert_eq!(redact(&fixture, &id).await, Err(PermissionDenied));
}

#[tokio::test(start_paused = true)]
async fn colleagues_ticket_is_redacted_after_a_merge_only_if_someone_else_has_merged_it() {
    for (user, expected) in [(GRACE, Err(PermissionDenied)), (FELIX, Ok(false))] {
        let fixture = Fixture::start();
        let id = colleagues_ticket(&fixture).await;
        let own = request(&fixture, ANN, "other").await;
        merge(&fixture, user, &id, &own).await;
        assert_eq!(redact(&fixture, &own).await, expected, "{user}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_ticket_that_is_merged_into_a_colleagues_changes_only_its_copies_there() {
    let fixture = Fixture::start();
    let id = colleagues_ticket(&fixture).await;
    let own = request(&fixture, ANN, "other").await;
    update(&fixture, GRACE, &own, |request| request.comment = comment(COMPLAINT, false)).await;
    merge(&fixture, GRACE, &own, &id).await;
    let may_remain = redact(&fixture, &own).await;
    let texts = fixture.texts(&id).await;
    assert_eq!((&*texts[0], &*texts[texts.len() - 1]), (COMPLAINT, "███"));
    assert_eq!(may_remain, Ok(true));
}

/// Has Grace mark a ticket as spam, and returns true if that blocks its customer.
async fn blocks(fixture: &Fixture, id: &str) -> bool {
    let request = MarkAsSpamRequest {
        ticket_ids: vec![id.to_owned()],
        block: SpamBlock::Sender.into(),
        ..Default::default()
    };
    let outcome = fixture.call(GRACE, request).await.unwrap();
    assert_eq!(outcome.marked, 1);
    outcome.blocked == 1
}

#[tokio::test(start_paused = true)]
async fn unproven_mail_blocks_a_stranger_but_no_customer() {
    let fixture = Fixture::start();
    let hidden = request(&fixture, ANN, "genuine").await;
    move_to_queue(&fixture, &hidden, FOREIGN_QUEUE).await;
    fixture.requested("mail-de", "bob+shop@example.com").await;
    for (sender, is_blocked) in [
        (ANN, false),
        ("ann+x@example.com", false),
        ("bob@example.com", false),
        ("eve@spam.example", true),
    ] {
        let id = forge(&fixture, sender).await;
        assert_eq!(blocks(&fixture, &id).await, is_blocked, "{sender}");
    }
}

#[tokio::test(start_paused = true)]
async fn address_that_an_agent_has_chosen_is_not_blocked() {
    let fixture = Fixture::start();
    let change = ChangeTicketCustomerRequest {
        ticket_id: request(&fixture, ANN, "one").await,
        customer: "auditor@example.org".to_owned(),
        subject: "Offer".to_owned(),
        ..Default::default()
    };
    let id = fixture.call(GRACE, change).await.unwrap().ticket.unwrap().ticket_id;
    assert!(!blocks(&fixture, &id).await);
}

#[tokio::test(start_paused = true)]
async fn subtask_of_a_forged_mail_shows_no_level() {
    let fixture = Fixture::start();
    let genuine = request(&fixture, "zoe", "genuine").await;
    assert_eq!(fixture.ticket(&genuine).await.customer_level, "gold");
    move_to_queue(&fixture, &genuine, FOREIGN_QUEUE).await;
    let parent_id = forge(&fixture, "zoe").await;
    let subtask = CreateTicketRequest { parent_id, subject: "Ask".into(), ..Default::default() };
    let created = fixture.call(GRACE, subtask).await.unwrap().ticket.unwrap();
    assert_eq!(created.customer_level, "");
}

#[tokio::test(start_paused = true)]
async fn request_of_an_added_identity_allows_no_contact_with_a_hidden_customer() {
    let fixture = Fixture::start();
    let hidden = fixture.requested("web-us", "kim").await;
    move_to_queue(&fixture, &hidden, FOREIGN_QUEUE).await;
    fixture.requested("web-us", "accomplice").await;
    let contact = CreateTicketRequest {
        account: "web-us".to_owned(),
        customer: "kim".to_owned(),
        subject: "Hello".to_owned(),
        ..Default::default()
    };
    assert_eq!(fixture.call(GRACE, contact).await.err(), Some(PermissionDenied));
}

#[tokio::test(start_paused = true)]
async fn own_follow_up_or_compensation_does_not_reopen_a_ticket_that_has_become_private() {
    let fixture = Fixture::start();
    fixture.set_queue_staff("travel-en", private(&[FELIX]));
    let lead = fixture.directory.limit("sue", "account-en");
    let ticket_id = fixture.create(|_| {}).await;
    let follow_up = ScheduleFollowUpRequest {
        ticket_id: ticket_id.clone(),
        due_wall_ms: fixture.service.context.now_ms() + DAY_MS,
        note: "Look again".to_owned(),
        ..Default::default()
    };
    fixture.call_as(lead.clone(), follow_up).await.unwrap();
    let compensation = RequestCompensationRequest {
        ticket_id: ticket_id.clone(),
        amount_minor: 500,
        reason: "Late".to_owned(),
        ..Default::default()
    };
    fixture.call_as(lead.clone(), compensation).await.unwrap();
    move_to_queue(&fixture, &ticket_id, "travel-en").await;
    fixture.move_to(&ticket_id, TicketStatus::Pending).await;
    let read = GetTicketRequest { ticket_id: ticket_id.clone(), ..Default::default() };
    assert_eq!(fixture.call_as(lead.clone(), read.clone()).await.err(), Some(NotFound));

    fixture.pass(2 * DAY).await;
    assert_eq!(fixture.call_as(lead.clone(), read.clone()).await.err(), Some(NotFound));
    let decide = DecideCompensationRequest { ticket_id, number: 1, ..Default::default() };
    fixture.call("root", decide).await.unwrap();
    assert_eq!(fixture.call_as(lead, read).await.err(), Some(NotFound));
}
