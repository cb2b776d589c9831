//! Tests that a close carries its agent's read position from the SDK to the ticket.

use client::AgentSessionEvent;
use client::api::{AgentStatus, SendRequest};
use tickets::v1::{GetTicketRequest, TicketStatus};

use super::{Center, GRACE, next_event};
use crate::engine::conversations::open_conversation_as;

#[tokio::test(start_paused = true)]
async fn close_resolves_a_ticket_only_if_its_agent_has_read_the_last_message() {
    let center = Center::start(9012, &[GRACE]).await;
    let mut session = center.start_session(GRACE).await;
    session.set_status(AgentStatus { ready: true, reason: String::new() }).await.unwrap();
    for (customer, has_read) in [("ann", true), ("bob", false)] {
        let id = open_conversation_as(&center.admin, customer).await;
        let epoch = loop {
            match next_event(&mut session).await {
                AgentSessionEvent::Offer(offer) => drop(session.accept(&offer).await.unwrap()),
                AgentSessionEvent::Assigned(assigned) => {
                    break assigned.conversation.unwrap().owner_epoch;
                }
                _ => {}
            }
        };
        let text = "No, cancel!".to_owned();
        let send = SendRequest { conversation_id: id.clone(), text, ..Default::default() };
        let sequence = center.admin.customer().send(send).await.unwrap().sequence;
        if has_read {
            let is_sent = |event| matches!(event, AgentSessionEvent::Item { item, .. } if item.sequence == sequence);
            while !is_sent(next_event(&mut session).await) {}
        } else {
            center.clock.advance_ms(10_000);
        }
        session.reply(&id, epoch, "Done.").await.unwrap();
        session.close(&id, epoch, "").await.unwrap();

        let get = GetTicketRequest { conversation_id: id.clone(), ..Default::default() };
        let ticket = center.admin.call(get).await.unwrap().ticket.unwrap();
        let ended = center.ticket_when(&ticket, |ticket| ticket.conversation_id != id).await;
        assert_eq!(ended.status() == TicketStatus::Resolved, has_read, "{customer}");
        assert_eq!(ended.awaits_reply, !has_read, "{customer}");
    }
    center.dev.shutdown().await;
}
