//! Tests that follow a ticket through a real cluster.

use std::sync::Arc;
use std::time::Duration;

use auth::v1::AddUserRequest;
use client::Client;
use client::api::{OpenRequest, Priority, Role};
use platform::WallClock as _;
use platform::memory::{self, ManualClock};
use tickets::v1::{self as api, EntryKind, NotificationKind, TicketStatus};
use tokio::time::{sleep, timeout};
use types::time_units::HOUR_MS;

use crate::access::visitors::visitor;
use crate::engine::conversations::{WAIT, addresses_leader_last, client_of, formed};

/// Returns a ticket with its timeline as soon as `is_ready` holds.
async fn until(
    client: &Client,
    id: &str,
    is_ready: fn(&api::Ticket) -> bool,
) -> api::GetTicketResponse {
    let request = api::GetTicketRequest { ticket_id: id.to_owned(), ..Default::default() };
    let polling = async {
        loop {
            let found = client.call(request.clone()).await.unwrap();
            if found.ticket.as_ref().is_some_and(is_ready) {
                return found;
            }
            sleep(Duration::from_millis(200)).await;
        }
    };
    timeout(WAIT, polling).await.expect("the ticket changes")
}

/// Schedules a follow-up for a new user who works as an agent.
async fn schedule_follow_up(admin: &Client, ticket_id: &str, due_wall_ms: u64) {
    let user = AddUserRequest {
        name: "grace".to_owned(),
        role: Role::Agent.into(),
        agent: "grace-miller".to_owned(),
        password: "correct horse battery".to_owned(),
        ..Default::default()
    };
    admin.call(user).await.unwrap();
    let known = async {
        let read = || admin.call(api::GetTicketSettingsRequest {});
        while (read().await.unwrap().staff.iter()).all(|it| it.user != "grace") {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, known).await.unwrap();
    let request = api::ScheduleFollowUpRequest {
        ticket_id: ticket_id.to_owned(),
        due_wall_ms,
        user: "grace".to_owned(),
        note: "Ask whether the bag has arrived".to_owned(),
        ..Default::default()
    };
    admin.call(request).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn timers_fire_once_across_a_leader_change_and_the_customer_reopens_the_ticket() {
    let (mut env, clock) = (memory::env(401), ManualClock::default());
    env.clock = Arc::new(clock.clone());
    let dev = formed(&env, false).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let (admin, ann) = (client_of(&env, &addresses[..1]), visitor(&env, &addresses[..1]).await);
    let open = OpenRequest { text: "My bag is lost".to_owned(), ..Default::default() };
    let conversation_id = ann.customer().open(open).await.unwrap().conversation_id;
    let create = api::CreateTicketRequest {
        conversation_id: conversation_id.clone(),
        subject: "Lost bag".to_owned(),
        changes: Some(api::TicketChanges {
            priority: Priority::Urgent.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let id = admin.call(create).await.unwrap().ticket.unwrap().ticket_id;
    let close = client::api::CloseRequest { conversation_id, ..Default::default() };
    ann.customer().close(close).await.unwrap();
    schedule_follow_up(&admin, &id, clock.now_ms() + HOUR_MS).await;

    clock.advance_ms(HOUR_MS);
    dev.nodes()[leader].kill().await;
    let is_due = |ticket: &api::Ticket| {
        ticket.tier == 2 && ticket.follow_ups[0].state() == api::TicketFollowUpState::Started
    };
    let found = until(&admin, &id, is_due).await;

    let ticket = found.ticket.unwrap();
    let resolve = api::UpdateTicketRequest {
        ticket_id: id.clone(),
        revision: ticket.revision,
        changes: Some(api::TicketChanges {
            status: TicketStatus::Resolved.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    admin.call(resolve).await.unwrap();
    let ticket_id = id.clone();
    let reply = api::ReplyToMyTicketRequest {
        ticket_id,
        text: "Not here".to_owned(),
        ..Default::default()
    };
    let reopened = ann.call(reply).await.unwrap().ticket.unwrap();
    assert_eq!(reopened.status(), TicketStatus::Open);
    assert_announced_once(&admin, &id).await;
    dev.shutdown().await;
}

async fn assert_announced_once(admin: &Client, id: &str) {
    let entries = until(admin, id, |_| true).await.entries;
    let count = |kind| entries.iter().filter(|it| it.kind() == kind).count();
    let kinds = [EntryKind::SlaBreached, EntryKind::Escalated, EntryKind::FollowUp];
    assert_eq!(kinds.map(count), [1, 1, 2]);
    let listed = admin.call(api::ListTicketNotificationsRequest {}).await.unwrap();
    let count = |kind| listed.notifications.iter().filter(|it| it.kind() == kind).count();
    assert_eq!([NotificationKind::SlaBreached, NotificationKind::Escalated].map(count), [1, 1]);
}
