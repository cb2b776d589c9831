//! Tests that an agent who forges a hidden customer's mail learns nothing about that customer.

use channel_simulator::v1::SendSimulatedMessageRequest;
use channels::v1::{ListSuspendedMessagesRequest, ReleaseSuspendedMessageRequest};
use client::api::{GetConversationRequest, OpenRequest};
use customers::v1::{
    CreateCustomerRequest, GetCustomerRequest, GetCustomerTranscriptRequest, Identity,
};
use tickets::v1::{self as api, SenderWarning, Ticket, TicketStatus};

use super::{Center, GRACE, MAIL, Staff};
use crate::help_desk::channel_failover::until;

const KIM: &str = "kim@example.org";
/// The agent's private address.
const EVE: &str = "eve@example.net";

/// A customer whose only request is a chat in a queue that Grace does not serve.
struct Victim {
    customer_id: String,
    chat_id: String,
}

impl Victim {
    async fn create(center: &Center) -> Self {
        let identity = |account: &str, address: &str| Identity {
            account: account.to_owned(),
            address: address.to_owned(),
            verified: true,
        };
        let identities = vec![identity(MAIL, KIM), identity("web-us", "kim")];
        let create = CreateCustomerRequest { identities, ..Default::default() };
        let customer_id = center.admin.call(create).await.unwrap().customer_id;
        let open = OpenRequest {
            account: "web-us".to_owned(),
            customer: "kim".to_owned(),
            queue: "city-zh".to_owned(),
            text: "A secret".to_owned(),
            verified: true,
            ..Default::default()
        };
        let chat_id = center.admin.customer().open(open).await.unwrap().conversation_id;
        let get = api::GetTicketRequest { conversation_id: chat_id.clone(), ..Default::default() };
        until("the chat has a ticket", async || center.admin.call(get.clone()).await.ok()).await;
        Self { customer_id, chat_id }
    }

    /// Takes a ticket's conversation, and returns whether that shows the profile and the chat.
    async fn is_shown_by(&self, center: &Center, grace: &Staff, ticket: &Ticket) -> [bool; 2] {
        let ticket = center.ticket_when(ticket, |ticket| !ticket.conversation_id.is_empty()).await;
        grace.pick(&ticket).await.unwrap();
        let get = GetConversationRequest { conversation_id: ticket.conversation_id.clone() };
        let handled = async || {
            let conversation = center.admin.call(get.clone()).await.ok()?.conversation;
            conversation.filter(|conversation| conversation.agent == GRACE.agent)
        };
        let conversation_id = until("Grace has the conversation", handled).await.conversation_id;
        let transcript = GetCustomerTranscriptRequest {
            customer_id: self.customer_id.clone(),
            conversation_id: self.chat_id.clone(),
            current_conversation_id: conversation_id.clone(),
            ..Default::default()
        };
        let profile = GetCustomerRequest { conversation_id, ..Default::default() };
        [grace.client.call(profile).await.is_ok(), grace.client.call(transcript).await.is_ok()]
    }
}

/// Sends a mail in Kim's name. Its subject is its text, and `header` is its first header.
async fn send(center: &Center, header: &str, text: &str) {
    let send = SendSimulatedMessageRequest {
        account: MAIL.to_owned(),
        address: KIM.to_owned(),
        raw: format!("{header}\r\nFrom: {KIM}\r\nSubject: {text}\r\n\r\n{text}\r\n"),
        ..Default::default()
    };
    center.admin.call(send).await.unwrap();
}

/// Answers a mail of ours without any checks, and returns the answer's warning.
async fn answer(center: &Center, ticket: &Ticket, message_id: &str, text: &str) -> SenderWarning {
    send(center, &format!("In-Reply-To: <{message_id}>"), text).await;
    center.message(ticket, text).await.mail.unwrap().warning()
}

/// Releases the mail that appears in a list of suspended messages.
async fn release(grace: &Staff, list: ListSuspendedMessagesRequest) {
    let listed = async || grace.client.call(list.clone()).await.unwrap().messages.pop();
    let id = until("the mail is suspended", listed).await.id;
    grace.client.call(ReleaseSuspendedMessageRequest { id, ..Default::default() }).await.unwrap();
}

pub(super) async fn forged_mail_shows_no_chat(center: &Center, grace: &Staff) {
    let victim = Victim::create(center).await;
    let _session = center.start_session(GRACE).await;
    send(center, "Authentication-Results: mx; dmarc=fail (p=reject)", "Forged").await;
    release(grace, ListSuspendedMessagesRequest::default()).await;
    let forged = center.ticket_about(KIM, "Forged").await;
    assert_eq!(victim.is_shown_by(center, grace, &forged).await, [false, false]);

    // The agent sends herself the reply token, and forges an answer with it.
    let reply = api::ReplyToTicketRequest {
        ticket_id: forged.ticket_id.clone(),
        text: "For Eve".to_owned(),
        mail: Some(api::NewMail {
            to: vec![KIM.to_owned()],
            bcc: vec![EVE.to_owned()],
            ..Default::default()
        }),
        seen_sequence: center.read(&forged).await.ticket.unwrap().last_sequence,
        ..Default::default()
    };
    grace.client.call(reply).await.unwrap();
    let copy = center.delivered(&forged, "For Eve").await.mail.unwrap().message_id;
    assert_eq!(answer(center, &forged, &copy, "Forged again").await, SenderWarning::Unproven);
    assert_eq!(victim.is_shown_by(center, grace, &forged).await, [false, false]);

    // The reply has made Kim's own server answer, and that mail passes every check.
    let passed = "Authentication-Results: mx; dmarc=pass header.from=example.org";
    send(center, &format!("{passed}\r\nAuto-Submitted: auto-replied"), "Away").await;
    release(grace, ListSuspendedMessagesRequest { automatic: true, ..Default::default() }).await;
    let away = center.ticket_about(KIM, "Away").await;
    let warning = center.message(&away, "Away").await.mail.unwrap().warning();
    assert_eq!(warning, SenderWarning::Unspecified);
    assert_eq!(victim.is_shown_by(center, grace, &away).await, [false, false]);

    // Kim's domain has no SPF, so only her answer proves her.
    send(center, "Authentication-Results: mx; spf=none", "Honest").await;
    let honest = center.ticket_about(KIM, "Honest").await;
    grace.reply(&honest, "For Kim", TicketStatus::Open).await;
    let own = center.delivered(&honest, "For Kim").await.mail.unwrap().message_id;
    assert_eq!(answer(center, &honest, &own, "It is me").await, SenderWarning::Unspecified);
    assert_eq!(victim.is_shown_by(center, grace, &honest).await, [true, true]);
}
