//! Tests of marking tickets as spam, and of the block list.

use channels::SenderRisk;
use kit::DataSubject;
use kit::block_list::Blocked;
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ErrorReason, OpenRequest, Principal};

use crate::edit::service_test::DAY;
use crate::fixture_test::{Fixture, GRACE, LARGE_BACKLOG, address, staff};
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::rules::rules_test::{condition, rule, tagging};
use crate::v1::{TicketStatus as Status, *};

const WEB: &str = "web-us";

/// Opens a chat with a message, and returns its ID and that of its ticket.
async fn chat(fixture: &Fixture, customer: &str) -> (String, String) {
    let request = OpenRequest {
        request_id: fixture.service.context.env.random.uuid(),
        account: WEB.to_owned(),
        customer: customer.to_owned(),
        text: "Buy-now".to_owned(),
        ..OpenRequest::default()
    };
    let conversation = fixture.engine.open_in(1, &request);
    fixture.pass(0).await;
    let id = fixture.ticket_of(&conversation).await;
    (conversation, id)
}

fn visitor_at(fixture: &Fixture, ip: &str) -> String {
    fixture.service.context.new_visitor_id(Some(ip.parse().unwrap()))
}

fn is_admitted(fixture: &Fixture, customer: &str) -> bool {
    fixture.service.context.admit_visitor(&address(WEB, customer), false, None).is_ok()
}

fn mark(id: &str, block: SpamBlock) -> MarkAsSpamRequest {
    MarkAsSpamRequest {
        ticket_ids: vec![id.to_owned()],
        block: block.into(),
        clean_up: true,
        ..Default::default()
    }
}

fn restore(id: &str) -> RestoreFromSpamRequest {
    RestoreFromSpamRequest { ticket_ids: vec![id.to_owned()], ..Default::default() }
}

fn add(kind: BlockKind, value: &str) -> AddBlockRequest {
    AddBlockRequest { kind: kind.into(), value: value.to_owned(), ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn spam_stays_resolved_without_a_survey_and_its_block_expires() {
    let fixture = Fixture::start();
    let eve = visitor_at(&fixture, "192.0.2.1");
    let (conversation, id) = chat(&fixture, &eve).await;
    fixture.engine.say(&conversation, By::Customer, &eve, "not-copied-yet");
    let outcome = fixture.call(GRACE, mark(&id, SpamBlock::Sender)).await.unwrap();
    assert_eq!((outcome.marked, outcome.blocked), (1, 1));
    fixture.pass(1).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.status(), ticket.spam), (Status::Resolved, true));
    assert!(ticket.conversation_id.is_empty() && fixture.sent().is_empty());
    assert!(!fixture.service.get(&id).await.unwrap().unwrap().is_resolved);
    assert!(!is_admitted(&fixture, &eve));
    assert!(is_admitted(&fixture, &visitor_at(&fixture, "192.0.2.1")));
    let listed = fixture.call("root", ListBlocksRequest::default()).await.unwrap();
    assert_eq!(listed.blocks[0].value, eve);

    fixture.pass(30 * DAY).await;
    assert!(is_admitted(&fixture, &eve));
}

#[tokio::test(start_paused = true)]
async fn cleanup_covers_a_network_and_the_undo_restores_it() {
    let fixture = Fixture::start();
    let mut ids = Vec::new();
    for ip in ["2001:db8:0:1::1", "2001:db8:0:1::2", "2001:db8:0:2::1"] {
        ids.push(chat(&fixture, &visitor_at(&fixture, ip)).await.1);
    }
    let request = mark(&ids[0], SpamBlock::Network);
    let refused = fixture.call(GRACE, request.clone()).await;
    assert_eq!(refused, Err(ErrorReason::PermissionDenied));
    fixture.call("sam", request).await.unwrap();
    fixture.pass(0).await;
    assert!(fixture.ticket(&ids[1]).await.spam && !fixture.ticket(&ids[2]).await.spam);
    let neighbor = visitor_at(&fixture, "2001:db8:0:1::3");
    assert!(!is_admitted(&fixture, &neighbor));
    let context = &fixture.service.context;
    let blocked_ip = Some("2001:db8:0:1::3".parse().unwrap());
    let traveler = address(WEB, &visitor_at(&fixture, "192.0.2.1"));
    assert!(context.admit_visitor(&traveler, false, blocked_ip).is_err());
    assert!(context.admit_visitor(&address(WEB, "ann"), true, blocked_ip).is_ok());
    let view = ListTicketsRequest { view_id: "spam".to_owned(), ..Default::default() };
    assert_eq!(fixture.call("sam", view).await.unwrap().tickets.len(), 2);

    assert_eq!(fixture.call("sam", restore(&ids[0])).await.unwrap().still_blocked, 0);
    fixture.pass(1).await;
    assert!(is_admitted(&fixture, &neighbor));
    for id in &ids {
        let ticket = fixture.ticket(id).await;
        assert!(ticket.is_workable() && ticket.awaits_reply && !ticket.spam, "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn cleanup_of_an_address_finds_its_aliases_and_reads_no_other_senders() {
    let mut reads = Vec::new();
    for others in [1, LARGE_BACKLOG] {
        let fixture = Fixture::start();
        let mut ids = Vec::new();
        for sender in ["eve+a@example.com", "eve+b@example.com", "eve@example.com"] {
            let envelope = mail(sender, "Buy-now", |_| {});
            ids.push(deliver(&fixture, sender, &format!("mail:{sender}"), envelope).await);
        }
        fixture.add_backlog(others).await;

        let before = fixture.memory.groups[1].quorum_reads();
        let outcome = fixture.call("root", mark(&ids[0], SpamBlock::Sender)).await.unwrap();
        assert_eq!(outcome.blocked, 1);
        fixture.pass(0).await;
        reads.push(fixture.memory.groups[1].quorum_reads() - before);
        for id in &ids {
            assert!(fixture.ticket(id).await.spam, "{id}");
        }
    }
    assert_eq!(reads[0], reads[1]);
}

#[tokio::test(start_paused = true)]
async fn spam_whose_block_has_failed_has_an_unknown_outcome_and_a_retry_adds_the_block() {
    let fixture = Fixture::start();
    let eve = visitor_at(&fixture, "192.0.2.1");
    let (_, id) = chat(&fixture, &eve).await;
    let request =
        MarkAsSpamRequest { request_id: "once".to_owned(), ..mark(&id, SpamBlock::Sender) };

    fixture.memory.groups[0].set_quorum(false);
    let outcome = fixture.call(GRACE, request.clone()).await.unwrap();
    assert_eq!(outcome.failures[0].reason, "OUTCOME_UNKNOWN");

    fixture.memory.groups[0].set_quorum(true);
    let outcome = fixture.call(GRACE, request).await.unwrap();
    assert_eq!((outcome.marked, outcome.blocked), (1, 1));
    assert!(!is_admitted(&fixture, &eve));
}

#[tokio::test(start_paused = true)]
async fn retry_of_a_restore_lifts_the_block_that_its_first_attempt_could_not() {
    let fixture = Fixture::start();
    let eve = visitor_at(&fixture, "192.0.2.1");
    let (_, id) = chat(&fixture, &eve).await;
    fixture.call(GRACE, mark(&id, SpamBlock::Sender)).await.unwrap();
    let request = RestoreFromSpamRequest { request_id: "once".to_owned(), ..restore(&id) };

    fixture.memory.groups[0].set_quorum(false);
    assert_eq!(fixture.call(GRACE, request.clone()).await.unwrap().failures.len(), 1);

    fixture.memory.groups[0].set_quorum(true);
    let outcome = fixture.call(GRACE, request).await.unwrap();
    assert_eq!((outcome.restored, outcome.still_blocked), (1, 0));
    assert!(is_admitted(&fixture, &eve));
}

#[tokio::test(start_paused = true)]
async fn only_a_supervisor_blocks_a_signed_in_customer_or_lifts_that_block() {
    let fixture = Fixture::start();
    let (_, id) = chat(&fixture, "ann").await;
    assert_eq!(fixture.call(GRACE, mark(&id, SpamBlock::Sender)).await.unwrap().blocked, 0);
    assert!(is_admitted(&fixture, "ann"));
    assert_eq!(fixture.call("sam", mark(&id, SpamBlock::Sender)).await.unwrap().blocked, 1);
    assert_eq!(fixture.call(GRACE, restore(&id)).await.unwrap().still_blocked, 1);
    assert!(!is_admitted(&fixture, "ann"));
}

#[tokio::test(start_paused = true)]
async fn entries_are_validated_need_an_unlimited_caller_and_are_erased() {
    let fixture = Fixture::start();
    for (kind, value) in [
        (BlockKind::Domain, "com"),
        (BlockKind::Domain, "*.example.com"),
        (BlockKind::Email, "example.com"),
        (BlockKind::Network, "192.0.2.0/24"),
        (BlockKind::Phone, "069 1234567"),
        (BlockKind::Customer, "without-account"),
    ] {
        let refused = fixture.call("root", add(kind, value)).await;
        assert_eq!(refused, Err(ErrorReason::FieldInvalid), "{value}");
    }
    let request = add(BlockKind::Email, "Eve@Example.com");
    let limited = Principal { sites: vec!["fra".to_owned()], ..staff("sam") };
    let refused = fixture.call_as(limited, request.clone()).await;
    assert_eq!(refused, Err(ErrorReason::PermissionDenied));
    fixture.call("root", request).await.unwrap();
    let context = &fixture.service.context;
    assert!(context.is_blocked(Blocked::Email("eve+1@example.com")));

    let identity = address("mail-us", "eve@example.com");
    let subject = DataSubject { identity, ..DataSubject::default() };
    kit::PersonalData::erase(&*fixture.service, &subject).await.unwrap();
    assert!(!context.is_blocked(Blocked::Email("eve@example.com")));
}

#[tokio::test(start_paused = true)]
async fn mail_whose_sender_is_in_doubt_blocks_no_one() {
    let fixture = Fixture::start();
    for (text, risk, blocked) in [
        ("forged", Some(SenderRisk::FailedChecks), 0),
        ("form", Some(SenderRisk::ContactForm), 0),
        ("genuine", None, 1),
    ] {
        let envelope = mail(ANN, text, |mail| mail.sender_risk = risk);
        let id = deliver(&fixture, ANN, &format!("mail:{text}"), envelope).await;
        let outcome = fixture.call("root", mark(&id, SpamBlock::Sender)).await.unwrap();
        assert_eq!((outcome.marked, outcome.blocked), (1, blocked), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_rule_runs_on_spam() {
    let fixture = Fixture::start();
    let is_resolved = condition(ConditionField::Status, Comparison::Is, &["resolved"]);
    let done = rule("Done", RuleTrigger::Matched, &[is_resolved], tagging("done"));
    fixture.set_rules(vec![done]).await.unwrap();
    let ordinary = fixture.create(|_| {}).await;
    assert_eq!(fixture.move_to(&ordinary, Status::Resolved).await.tags, ["done"]);

    let (_, id) = chat(&fixture, "eve").await;
    fixture.call("root", mark(&id, SpamBlock::None)).await.unwrap();
    fixture.pass(1).await;
    let ticket = fixture.ticket(&id).await;
    assert!(ticket.spam && ticket.tags.is_empty());
}
