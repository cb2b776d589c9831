//! Tests that a private queue hides a complaint from the agent that it is about.

use client::api::{AgentStatus, ErrorReason, Offer, SupervisorServiceGetTranscriptRequest};
use client::{AgentSession, AgentSessionEvent};
use server::dev::DevOptions;
use tickets::v1::{self as api, Ticket, TicketStatus};

use super::{Center, GRACE, NOAH, Staff, User, next_event};
use crate::engine::conversations::{client_of, slow_heartbeat_options};
use crate::help_desk::channel_failover::until;

const CUSTOMER: &str = "carol@example.org";
const HR: &str = r#"
[queue.hr]
members = ["noah-bennett"]
private = true
"#;

#[tokio::test(start_paused = true)]
async fn complaint_is_neither_offered_nor_shown_to_the_agent_that_it_is_about() {
    let routing_config = Some([codec::routing_toml::SAMPLE, HR].concat());
    let options = DevOptions { routing_config, ..slow_heartbeat_options() };
    let center = Center::start_with(9011, &[GRACE, NOAH], options).await;
    add_complaint_rule(&center).await;
    let grace = center.sign_in(GRACE).await;
    let noah = center.sign_in(NOAH).await;
    let mut session = ready_session(&center, GRACE).await;

    let complaint = center.ask(CUSTOMER, "Complaint about Grace", "She was rude.").await;
    assert_eq!(complaint.queue, "hr");
    let note = api::UpdateTicketRequest {
        ticket_id: complaint.ticket_id.clone(),
        comment: Some(api::NewComment { text: "The second one.".to_owned(), ..Default::default() }),
        ..Default::default()
    };
    noah.client.call(note).await.unwrap();

    // Her first offer is a later mail. Serving a customer normally opens their other conversations.
    let parcel = center.ask(CUSTOMER, "Parcel", "Where is it?").await;
    let offer = next_offer(&mut session).await;
    assert_eq!(session.accept(&offer).await.unwrap().conversation_id, parcel.conversation_id);
    assert_hidden(&grace, &complaint).await;

    let mut member = ready_session(&center, NOAH).await;
    let offer = next_offer(&mut member).await;
    assert_eq!(member.accept(&offer).await.unwrap().conversation_id, complaint.conversation_id);
    assert_eq!(read_transcript(&noah, &complaint).await, Ok(()));

    ended_conversation_follows_its_ticket(&center, &grace, &parcel).await;
    center.dev.shutdown().await;
}

async fn ended_conversation_follows_its_ticket(center: &Center, grace: &Staff, ticket: &Ticket) {
    let own = center.ticket_when(ticket, |ticket| ticket.assignee == GRACE.name).await;
    grace.reply(&own, "I do not know.", TicketStatus::Open).await;
    let answered = center.ticket_when(ticket, |ticket| ticket.conversation_id.is_empty()).await;
    assert_eq!(read_transcript(grace, ticket).await, Ok(()));

    let update = api::UpdateTicketRequest {
        ticket_id: answered.ticket_id,
        revision: answered.revision,
        changes: Some(move_to_hr()),
        ..Default::default()
    };
    assert_eq!(center.admin.call(update).await.unwrap().ticket.unwrap().assignee, "");
    assert_hidden(grace, ticket).await;
}

fn move_to_hr() -> api::TicketChanges {
    api::TicketChanges { queue: Some("hr".to_owned()), ..Default::default() }
}

async fn add_complaint_rule(center: &Center) {
    let is_complaint = api::RuleCondition {
        field: api::ConditionField::Subject.into(),
        comparison: api::Comparison::Contains.into(),
        values: vec!["complaint".to_owned()],
        ..Default::default()
    };
    let rule = api::Rule {
        name: "Complaints".to_owned(),
        trigger: api::RuleTrigger::Created.into(),
        conditions: Some(api::RuleConditions { all: vec![is_complaint], any: Vec::new() }),
        actions: Some(api::RuleActions { changes: Some(move_to_hr()), ..Default::default() }),
        ..Default::default()
    };
    // The cell's leader runs the rules.
    let leader = &center.dev.api_addresses()[center.leader..=center.leader];
    let admin = client_of(&center.env, leader);
    let set = api::SetRulesRequest { rules: vec![rule], ..Default::default() };
    until("the rule is stored", async || admin.call(set.clone()).await.ok()).await;
}

async fn ready_session(center: &Center, user: User) -> AgentSession {
    let session = center.start_session(user).await;
    session.set_status(AgentStatus { ready: true, reason: String::new() }).await.unwrap();
    session
}

async fn next_offer(session: &mut AgentSession) -> Offer {
    loop {
        if let AgentSessionEvent::Offer(offer) = next_event(session).await {
            return offer;
        }
    }
}

async fn read_transcript(staff: &Staff, ticket: &Ticket) -> Result<(), ErrorReason> {
    let conversation_id = ticket.conversation_id.clone();
    let read = SupervisorServiceGetTranscriptRequest { conversation_id, ..Default::default() };
    staff.client.call(read).await.map(drop).map_err(|error| error.reason)
}

async fn assert_hidden(staff: &Staff, ticket: &Ticket) {
    let get = api::GetTicketRequest { ticket_id: ticket.ticket_id.clone(), ..Default::default() };
    assert_eq!(staff.client.call(get).await.unwrap_err().reason, ErrorReason::NotFound);
    assert_eq!(staff.pick(ticket).await, Err(ErrorReason::NotFound));
    assert_eq!(read_transcript(staff, ticket).await, Err(ErrorReason::ConversationNotFound));
    let list = api::ListTicketsRequest { view_id: "active".to_owned(), ..Default::default() };
    let listed = staff.client.call(list).await.unwrap().tickets;
    assert!(listed.iter().all(|other| other.ticket_id != ticket.ticket_id), "{listed:?}");
}
