//! Tests that no message is lost or buried, and that no limit can be bypassed.

use customers::CustomerProfile;
use proto_api::v1::ErrorReason::{Conflict, NotFound};

use crate::conversation::sync_test::ask;
use crate::edit::service_test::{DAY, changes, list, reply};
use crate::fixture_test::{FELIX, Fixture, GRACE, address, customer};
use crate::rules::rules_test::rule;
use crate::v1::{NotificationKind as Kind, TicketStatus as Status, *};
use crate::{NewTicket, TicketOrigin};

async fn follow_up(fixture: &Fixture, survey_id: &str, queue: &str) -> String {
    let new = NewTicket {
        key: format!("survey/{survey_id}"),
        origin: TicketOrigin::Survey,
        customer: address("mail-us", "ann"),
        customer_name: String::new(),
        language: String::new(),
        queue: queue.to_owned(),
        conversation_id: String::new(),
        subject: "Bad score".to_owned(),
        description: String::new(),
    };
    fixture.service.create(&new).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn compensation_limit_covers_all_tickets_of_a_customer_for_30_days() {
    let fixture = Fixture::start();
    for (days, name, is_pending) in
        [(0, "ann", false), (0, "bob", false), (29, "ann", true), (1, "ann", false)]
    {
        fixture.pass(days * DAY).await;
        let request = RequestCompensationRequest {
            ticket_id: fixture.requested("web-us", name).await,
            amount_minor: 3_000,
            reason: "Voucher".to_owned(),
            ..Default::default()
        };
        let ticket = fixture.call(GRACE, request).await.unwrap().ticket.unwrap();
        assert_eq!(ticket.awaits_approval(), is_pending, "{name}, {days}");
    }
}

#[tokio::test(start_paused = true)]
async fn compensation_on_a_ticket_that_a_colleague_has_created_needs_approval() {
    let fixture = Fixture::start();
    let request = RequestCompensationRequest {
        ticket_id: fixture.create(|_| {}).await,
        amount_minor: 1,
        reason: "Voucher".to_owned(),
        ..Default::default()
    };
    assert!(fixture.call(GRACE, request).await.unwrap().ticket.unwrap().awaits_approval());
}

/// Requests 50.00 for a new customer, and returns true if it needs approval.
async fn needs_approval_for(fixture: &Fixture, user: &str, number: usize) -> bool {
    let request = RequestCompensationRequest {
        ticket_id: fixture.requested("web-us", &format!("invented-{number}")).await,
        amount_minor: 5_000,
        reason: "Voucher".to_owned(),
        ..Default::default()
    };
    fixture.call(user, request).await.unwrap().ticket.unwrap().awaits_approval()
}

#[tokio::test(start_paused = true)]
async fn compensation_limit_covers_all_customers_of_an_agent_for_a_day() {
    let fixture = Fixture::start();
    let requests = (0..10).map(|number| needs_approval_for(&fixture, GRACE, number));
    let pending = futures::future::join_all(requests).await;
    assert_eq!(pending.iter().filter(|is_pending| !**is_pending).count(), 4);
    assert!(!needs_approval_for(&fixture, "sam", 10).await, "each user has their own limit");
    fixture.pass(DAY).await;
    assert!(!needs_approval_for(&fixture, GRACE, 11).await);
}

/// Requests 20.00 for Zoe on a new ticket, and returns true if it needs approval.
async fn needs_approval(fixture: &Fixture, account: &str) -> bool {
    let ticket = fixture.requested(account, "zoe@example.com");
    let request = RequestCompensationRequest {
        ticket_id: ticket.await,
        amount_minor: 2_000,
        reason: "Voucher".to_owned(),
        ..Default::default()
    };
    let response = fixture.call("sam", request).await.unwrap();
    response.ticket.unwrap().awaits_approval()
}

#[tokio::test(start_paused = true)]
async fn compensation_limit_covers_all_identities_of_a_profile() {
    let fixture = Fixture::start();
    fixture.memory.groups[2].set_quorum(false);
    assert!(needs_approval(&fixture, "web-us").await, "the total is unknown");
    fixture.memory.groups[2].set_quorum(true);
    assert!(!needs_approval(&fixture, "mail-de").await);
    assert!(!needs_approval(&fixture, "mail-us").await);
    assert!(needs_approval(&fixture, "web-us").await);
}

#[tokio::test(start_paused = true)]
async fn compensation_goes_to_a_supervisor_before_the_client_gives_up() {
    let fixture = Fixture::start();
    let identities = vec![address("mail-de", "silent@example.com"), address("web-us", "silent")];
    fixture.node.lower.add_profile(&CustomerProfile { identities, ..CustomerProfile::default() });
    let ticket_id = fixture.requested("web-us", "silent").await;

    // The profile is in the cell of its first identity.
    fixture.memory.groups[2].set_quorum(false);
    let request = RequestCompensationRequest {
        ticket_id,
        amount_minor: 2_000,
        reason: "Voucher".to_owned(),
        ..Default::default()
    };
    let start = tokio::time::Instant::now();
    let ticket = fixture.call(GRACE, request).await.unwrap().ticket.unwrap();
    assert!(ticket.awaits_approval());
    assert!(start.elapsed() < std::time::Duration::from_secs(4));
}

#[tokio::test(start_paused = true)]
async fn ticket_without_a_conversation_takes_the_level_from_the_profile() {
    let fixture = Fixture::start();
    let id = fixture.create(|request| request.customer = "zoe@example.com".to_owned()).await;
    assert_eq!(fixture.ticket(&id).await.customer_level, "gold");
}

#[tokio::test(start_paused = true)]
async fn rules_do_not_share_a_survey_follow_up_with_agents() {
    let fixture = Fixture::start();
    let share = rule("All", RuleTrigger::Created, &[], |actions| {
        actions.changes = changes(|changes| changes.assignee = Some(GRACE.to_owned()));
        actions.notify = list(&[FELIX, "sam"]);
    });
    fixture.set_rules(vec![share]).await.unwrap();
    let id = follow_up(&fixture, "c1-1", "").await;
    for agent in [GRACE, FELIX] {
        assert_eq!(fixture.read(agent, &id).await, Err(NotFound));
    }
    assert_eq!(fixture.unread("sam").await, [Kind::SurveyFollowUp, Kind::Rule]);
}

#[tokio::test(start_paused = true)]
async fn escalation_to_a_supervisor_reaches_all_of_them_under_a_residency() {
    let fixture = Fixture::start();
    for (account, expected) in [("web-us", 0), ("mail-de", 1)] {
        let queue = fixture.service.policy().unwrap().default_queue(account);
        fixture.set_queue_staff(&queue, crate::views::node_test::tiers(&[], &["sam"]));
        let request = EscalateTicketRequest {
            ticket_id: fixture
                .create(|request| {
                    (request.account, request.customer) = (account.into(), "ann@example.com".into())
                })
                .await,
            reason: "Hard".to_owned(),
            ..Default::default()
        };
        fixture.call("root", request).await.unwrap();
        assert_eq!(fixture.unread("sue").await.len(), expected, "{account}");
    }
    let once_each = [Kind::Assigned, Kind::Assigned, Kind::Escalated, Kind::Escalated];
    assert_eq!(fixture.unread("sam").await, once_each);
}

#[tokio::test(start_paused = true)]
async fn status_that_was_chosen_before_a_reply_conflicts() {
    let fixture = Fixture::start();
    let id = fixture.create(|_| {}).await;
    fixture.call_as(customer("web-us", "ann"), reply(&id)).await.unwrap();
    let pending = changes(|changes| changes.set_status(Status::Pending));
    let stale = fixture.update(&id, |request| (request.revision, request.changes) = (1, pending));
    assert_eq!(stale.await, Err(Conflict));
}

#[tokio::test(start_paused = true)]
async fn survey_follow_up_has_the_queue_of_the_surveyed_ticket() {
    let fixture = Fixture::start();
    let surveyed = fixture.ticket(&ask(&fixture, "web-us").await.1).await;
    let found = fixture.ticket(&follow_up(&fixture, &surveyed.ticket_id, "travel-en").await).await;
    assert_eq!((&*found.queue, found.site), ("travel-en", surveyed.site));
    let orphan = fixture.ticket(&follow_up(&fixture, "T1-1", "").await).await;
    assert_eq!(orphan.queue, "account-en", "the queue of its account");
}

#[tokio::test(start_paused = true)]
async fn ticket_can_be_answered_and_resolved_in_a_full_store() {
    use kit::Headroom;
    use kit::testing::fill;
    let mut config = platform::config::Config::default();
    config.records.cell_quota_mib = 1;
    let fixture = Fixture::with(config);
    let id = fixture.create(|_| {}).await;
    let (cell, _) = crate::model::policy::parse_id(&id).unwrap();
    let store = &fixture.service.context.store;
    fill(store, cell, Headroom::None).await;
    let answer = NewComment {
        text: "We have refunded it.".to_owned(),
        public: true,
        ..NewComment::default()
    };
    let answered = fixture.update(&id, |update| update.comment = Some(answer));
    answered.await.unwrap();
    fill(store, cell, Headroom::Upkeep).await;
    fixture.move_to(&id, Status::Resolved).await;
}
