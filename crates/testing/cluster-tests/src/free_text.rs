//! Tests that no free-text request field is write-only.
//!
//! The string fields of all requests are taken from the protobuf descriptors. Each one must either
//! be listed here as not being free text, or be given a marker that a read then returns.

use std::collections::BTreeSet;
use std::time::Duration;

use client::api::*;
use client::{AgentLogin, AgentSession, AgentSessionEvent, Client, TransferDestination};
use platform::memory;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use tokio::time::timeout;

use crate::archives::archiving::{SEAL_WAIT, evicted};
use crate::engine::conversations::{WAIT, client_of, formed_with, slow_heartbeat_options};
use crate::time::fast_forward;

/// The names of fields that hold an identifier, a token or a value with a fixed syntax.
const NOT_FREE_TEXT: &[&str] = &[
    "account",
    "agent",
    "cell",
    "conversation_id",
    "customer",
    "device_id",
    "filter",
    "language",
    "message_id",
    "node",
    "offer_id",
    "page_token",
    "pool",
    "profile",
    "queue",
    "request_id",
    "requested_by",
    "site",
    "sites",
    "successor",
    "supervisor",
    "team",
    "thread",
    "time_zone",
    "to_agent",
    "to_queue",
    "to_site",
    "toml",
    "verification_id",
];
/// Single fields that this test does not write.
const EXEMPT: &[&str] = &[
    // These have a fixed syntax.
    "ApplyRoutingConfigRequest.renamed_sites.key",
    "ApplyRoutingConfigRequest.renamed_sites.value",
    "BargeRequest.attachments.id",
    "OpenRequest.attachments.id",
    "ReplyRequest.attachments.id",
    "SendRequest.attachments.id",
    // The stored file determines these.
    "BargeRequest.attachments.content_type",
    "OpenRequest.attachments.content_type",
    "ReplyRequest.attachments.content_type",
    "SendRequest.attachments.content_type",
    // These must match names in the routing configuration.
    "ApplyRoutingConfigRequest.move_tickets.key",
    "ApplyRoutingConfigRequest.move_tickets.value",
    "RevertRoutingConfigRequest.move_tickets.key",
    "RevertRoutingConfigRequest.move_tickets.value",
    "OpenRequest.attributes.name",
    "OpenRequest.attributes.value",
    "ReassignAgentRequest.skills.key",
    // This must match the text in a widget's settings.
    "OpenRequest.consent",
    // This needs a halted cell, and is read back in `skip_entry`.
    "SkipEntryRequest.reason",
    // This needs a caller with an agent, and is read back in the tests of `cell::handlers`.
    "TakeOverRequest.reason",
];
const QUEUE: &str = "travel-en";
/// The agent who handles the conversations.
const GRACE: &str = "grace-miller";
/// An agent who is never ready.
const FELIX: &str = "felix-braun";

/// Returns the paths of all free-text fields in requests, such as `LogInRequest.status.reason`.
fn free_text_fields() -> BTreeSet<String> {
    let pool = DescriptorPool::decode(proto_api::DESCRIPTORS).unwrap();
    let services = pool.services().filter(|service| service.package_name() == "antiphon.api.v1");
    let requests: Vec<MessageDescriptor> = services
        .flat_map(|service| service.methods().map(|method| method.input()).collect::<Vec<_>>())
        .collect();
    let mut pending: Vec<_> =
        requests.iter().map(|one| (one.name().to_owned(), one.clone())).collect();
    let mut found = BTreeSet::new();
    while let Some((prefix, message)) = pending.pop() {
        for field in message.fields() {
            let path = format!("{prefix}.{}", field.name());
            match field.kind() {
                Kind::String if !NOT_FREE_TEXT.contains(&field.name()) => drop(found.insert(path)),
                // A stream's actions are the requests of unary RPCs.
                Kind::Message(inner) if !requests.contains(&inner) => pending.push((path, inner)),
                _ => {}
            }
        }
    }
    found.retain(|path| !EXEMPT.contains(&path.as_str()));
    found
}

/// Who may read a field.
#[derive(Clone, Copy, PartialEq)]
enum Audience {
    Everyone,
    Staff,
}

/// The fields that were given a marker. A field's position determines its marker.
#[derive(Default)]
struct Markers {
    fields: Vec<(&'static str, Audience)>,
    /// The number of leading fields that have been read back.
    checked: usize,
}

fn marker(position: usize) -> String {
    format!("marker{position}x")
}

impl Markers {
    fn add(&mut self, field: &'static str, audience: Audience) -> String {
        self.fields.push((field, audience));
        marker(self.fields.len() - 1)
    }

    fn public(&mut self, field: &'static str) -> String {
        self.add(field, Audience::Everyone)
    }

    fn staff(&mut self, field: &'static str) -> String {
        self.add(field, Audience::Staff)
    }

    fn file(&mut self, name: &'static str) -> Vec<Attachment> {
        vec![Attachment {
            id: "a".repeat(64),
            name: self.public(name),
            content_type: "text/plain".to_owned(),
            size_bytes: 1,
        }]
    }

    fn not_ready(&mut self, field: &'static str) -> Option<AgentStatus> {
        Some(AgentStatus { ready: false, reason: self.staff(field) })
    }

    /// Asserts that `read` contains every marker that has not been read back yet.
    fn assert_in(&self, read: &str) {
        for (position, (field, _)) in self.fields.iter().enumerate().skip(self.checked) {
            assert!(read.contains(&marker(position)), "{field} is not in {read}");
        }
    }

    /// Like `assert_in`, and then considers those markers read back.
    fn read_back(&mut self, response: &impl std::fmt::Debug) {
        self.assert_in(&format!("{response:?}"));
        self.checked = self.fields.len();
    }
}

async fn agent(client: &Client, agent: &str) -> GetAgentResponse {
    let request = GetAgentRequest { agent: agent.to_owned() };
    client.supervisor().get_agent(request).await.unwrap()
}

async fn write_agent_fields(client: &Client, markers: &mut Markers) {
    let log_in = LogInRequest {
        agent: FELIX.to_owned(),
        device_id: "desk".to_owned(),
        status: markers.not_ready("LogInRequest.status.reason"),
        ..Default::default()
    };
    let session = client.agent().log_in(log_in).await.unwrap().session;
    markers.read_back(&agent(client, FELIX).await);
    let set = SetStatusRequest {
        agent: FELIX.to_owned(),
        session,
        status: markers.not_ready("SetStatusRequest.status.reason"),
        ..Default::default()
    };
    client.agent().set_status(set).await.unwrap();
    markers.read_back(&agent(client, FELIX).await);
    let set = SetAgentStatusRequest {
        agent: FELIX.to_owned(),
        supervisor: "mia".to_owned(),
        status: markers.not_ready("SetAgentStatusRequest.status.reason"),
        reason: markers.staff("SetAgentStatusRequest.reason"),
        ..Default::default()
    };
    client.supervisor().set_agent_status(set).await.unwrap();
    let reassign = ReassignAgentRequest {
        agent: FELIX.to_owned(),
        supervisor: "mia".to_owned(),
        team: "americas".to_owned(),
        reason: markers.staff("ReassignAgentRequest.reason"),
        ..Default::default()
    };
    client.supervisor().reassign_agent(reassign).await.unwrap();
    markers.read_back(&agent(client, FELIX).await);
}

async fn write_sign_out_reason(client: &Client, markers: &mut Markers) {
    let name = "anna-becker";
    let log_in =
        LogInRequest { agent: name.to_owned(), device_id: "desk".to_owned(), ..Default::default() };
    client.agent().log_in(log_in).await.unwrap();
    let sign_out = SignOutAgentRequest {
        agent: name.to_owned(),
        supervisor: "mia".to_owned(),
        reason: markers.staff("SignOutAgentRequest.reason"),
        ..Default::default()
    };
    client.supervisor().sign_out_agent(sign_out).await.unwrap();
    markers.read_back(&agent(client, name).await);
}

async fn write_queue_fields(client: &Client, markers: &mut Markers) {
    let supervisor = client.supervisor();
    let get = GetQueueRequest { queue: QUEUE.to_owned() };
    let pause = PauseQueueRequest {
        queue: QUEUE.to_owned(),
        supervisor: "mia".to_owned(),
        reason: markers.staff("PauseQueueRequest.reason"),
        ..Default::default()
    };
    let reason = pause.reason.clone();
    supervisor.pause_queue(pause).await.unwrap();
    markers.read_back(&supervisor.get_queue(get.clone()).await.unwrap());
    let refused = client.customer().open(opening("early")).await.unwrap_err();
    assert!(!format!("{refused:?}").contains(&reason), "{refused:?}");
    let resume = ResumeQueueRequest {
        queue: QUEUE.to_owned(),
        supervisor: "mia".to_owned(),
        reason: markers.staff("ResumeQueueRequest.reason"),
        ..Default::default()
    };
    supervisor.resume_queue(resume).await.unwrap();
    markers.read_back(&supervisor.get_queue(get).await.unwrap());
}

fn opening(customer: &str) -> OpenRequest {
    OpenRequest {
        account: "web-us".to_owned(),
        customer: customer.to_owned(),
        queue: QUEUE.to_owned(),
        ..Default::default()
    }
}

/// Opens a conversation, and returns its ID and its offer to the agent.
async fn offered(
    client: &Client,
    session: &mut AgentSession,
    open: OpenRequest,
) -> (String, Offer) {
    let id = client.customer().open(open).await.unwrap().conversation_id;
    loop {
        let event = timeout(WAIT, session.next()).await.expect("an offer arrives");
        if let AgentSessionEvent::Offer(offer) = event.expect("the session is open")
            && offer.conversation.as_ref().is_some_and(|one| one.conversation_id == id)
        {
            return (id, offer);
        }
    }
}

async fn write_next_status(client: &Client, session: &mut AgentSession, markers: &mut Markers) {
    let (id, offer) = offered(client, session, opening("busy")).await;
    session.accept(&offer).await.unwrap();
    let next = markers.not_ready("SetNextStatusRequest.status.reason");
    session.set_next_status(next).await.unwrap();
    markers.read_back(&agent(client, GRACE).await);
    session.set_next_status(None).await.unwrap();
    end(client, &id, "done".to_owned()).await;
}

async fn end(client: &Client, id: &str, reason: String) {
    let end = EndConversationRequest {
        conversation_id: id.to_owned(),
        supervisor: "mia".to_owned(),
        reason,
        ..Default::default()
    };
    client.supervisor().end_conversation(end).await.unwrap();
}

/// Plays a conversation that the agent answers and the customer rates.
async fn answered(client: &Client, session: &mut AgentSession, markers: &mut Markers) -> String {
    let open = OpenRequest {
        display_name: markers.public("OpenRequest.display_name"),
        topics: vec![markers.public("OpenRequest.topics")],
        text: markers.public("OpenRequest.text"),
        attachments: markers.file("OpenRequest.attachments.name"),
        ..opening("answered")
    };
    let (id, offer) = offered(client, session, open).await;
    let send = SendRequest {
        conversation_id: id.clone(),
        text: markers.public("SendRequest.text"),
        attachments: markers.file("SendRequest.attachments.name"),
        ..Default::default()
    };
    client.customer().send(send).await.unwrap();
    let epoch = session.accept(&offer).await.unwrap().owner_epoch;
    let notice = PostNoticeRequest {
        conversation_id: id.clone(),
        text: markers.public("PostNoticeRequest.text"),
        ..Default::default()
    };
    client.customer().post_notice(notice).await.unwrap();
    let reply = ReplyRequest {
        agent: GRACE.to_owned(),
        session: agent(client, GRACE).await.agent.unwrap().session,
        conversation_id: id.clone(),
        owner_epoch: epoch,
        attachments: markers.file("ReplyRequest.attachments.name"),
        ..Default::default()
    };
    client.agent().reply(reply).await.unwrap();
    session.reply(&id, epoch, &markers.public("ReplyRequest.text")).await.unwrap();
    session.note(&id, epoch, &markers.staff("AddNoteRequest.text")).await.unwrap();
    session.close(&id, epoch, &markers.staff("CloseConversationRequest.reason")).await.unwrap();
    let rate = RateRequest {
        conversation_id: id.clone(),
        score: 4,
        comment: markers.public("RateRequest.comment"),
        ..Default::default()
    };
    client.customer().rate(rate).await.unwrap();
    id
}

/// Plays a conversation that the agent declines and the customer abandons.
async fn declined(client: &Client, session: &mut AgentSession, markers: &mut Markers) -> String {
    let (id, offer) = offered(client, session, opening("declined")).await;
    session.decline(&offer.offer_id, &markers.staff("DeclineOfferRequest.reason")).await.unwrap();
    let close = CloseRequest {
        conversation_id: id.clone(),
        reason: markers.staff("CloseRequest.reason"),
        ..Default::default()
    };
    client.customer().close(close).await.unwrap();
    id
}

/// Plays a conversation that the agent transfers and that is then quarantined.
async fn transferred(client: &Client, session: &mut AgentSession, markers: &mut Markers) -> String {
    let (id, offer) = offered(client, session, opening("transferred")).await;
    let epoch = session.accept(&offer).await.unwrap().owner_epoch;
    let to = TransferDestination::Queue("travel-zh".to_owned());
    session
        .transfer(&id, epoch, to, &markers.staff("TransferConversationRequest.note"))
        .await
        .unwrap();
    let triggers_defect = SendRequest {
        conversation_id: id.clone(),
        text: "\u{2620} decide".to_owned(),
        ..Default::default()
    };
    client.customer().send(triggers_defect).await.unwrap_err();
    let release = UnquarantineConversationRequest {
        conversation_id: id.clone(),
        supervisor: "mia".to_owned(),
        reason: markers.staff("UnquarantineConversationRequest.reason"),
        ..Default::default()
    };
    client.supervisor().unquarantine_conversation(release).await.unwrap();
    end(client, &id, "done".to_owned()).await;
    id
}

/// Plays a conversation that a supervisor moves around and ends.
async fn supervised(client: &Client, session: &mut AgentSession, markers: &mut Markers) -> String {
    use supervisor_service_transfer_conversation_request::Target;
    let (id, _) = offered(client, session, opening("supervised")).await;
    let whisper = WhisperRequest {
        conversation_id: id.clone(),
        text: markers.staff("WhisperRequest.text"),
        ..Default::default()
    };
    client.supervisor().whisper(whisper).await.unwrap();
    let barge = BargeRequest {
        conversation_id: id.clone(),
        text: markers.public("BargeRequest.text"),
        attachments: markers.file("BargeRequest.attachments.name"),
        ..Default::default()
    };
    client.supervisor().barge(barge).await.unwrap();
    let requeue = RequeueConversationRequest {
        conversation_id: id.clone(),
        supervisor: "mia".to_owned(),
        reason: markers.staff("RequeueConversationRequest.reason"),
        ..Default::default()
    };
    client.supervisor().requeue_conversation(requeue).await.unwrap();
    let assign = AssignConversationRequest {
        conversation_id: id.clone(),
        supervisor: "mia".to_owned(),
        agent: FELIX.to_owned(),
        wait: true,
        reason: markers.staff("AssignConversationRequest.reason"),
        ..Default::default()
    };
    client.supervisor().assign_conversation(assign).await.unwrap();
    let transfer = SupervisorServiceTransferConversationRequest {
        conversation_id: id.clone(),
        supervisor: "mia".to_owned(),
        target: Some(Target::ToQueue("travel-zh".to_owned())),
        reason: markers.staff("SupervisorServiceTransferConversationRequest.reason"),
        ..Default::default()
    };
    client.supervisor().transfer_conversation(transfer).await.unwrap();
    end(client, &id, markers.staff("EndConversationRequest.reason")).await;
    id
}

/// Asserts that staff can read every marker in the conversations, and that customers can read none
/// of those meant for staff.
async fn assert_readable(client: &Client, ids: &[String], markers: &Markers) {
    let (mut staff, mut customer) = (String::new(), String::new());
    for id in ids {
        let get = GetConversationRequest { conversation_id: id.clone() };
        let details = client.supervisor().get_conversation(get).await.unwrap();
        let transcript = client.supervisor().transcript(id).await.unwrap();
        staff += &format!("{details:?} {transcript:?}");
        customer += &format!("{:?}", client.customer().transcript(id).await.unwrap());
        let mut stream = client.customer().stream_conversation(id, 0);
        while let Ok(Some(event)) = timeout(Duration::from_secs(2), stream.next()).await {
            customer += &format!("{event:?}");
        }
    }
    markers.assert_in(&staff);
    for (position, (field, audience)) in markers.fields.iter().enumerate() {
        let is_visible = customer.contains(&marker(position));
        assert_eq!(is_visible, *audience == Audience::Everyone, "{field}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_free_text_field_can_be_read_back() {
    acd::arm_defects();
    let env = memory::env(81);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let markers = &mut Markers::default();
    write_agent_fields(&client, markers).await;
    write_sign_out_reason(&client, markers).await;
    write_queue_fields(&client, markers).await;
    let mut session = client.agent().start_session(AgentLogin {
        agent: GRACE.to_owned(),
        ready: true,
        ..Default::default()
    });
    write_next_status(&client, &mut session, markers).await;
    let ids = [
        answered(&client, &mut session, markers).await,
        declined(&client, &mut session, markers).await,
        supervised(&client, &mut session, markers).await,
        transferred(&client, &mut session, markers).await,
    ];
    assert_readable(&client, &ids, markers).await;
    // Logging out also ends any wrap-up.
    session.log_out().await.unwrap();
    fast_forward(&env, SEAL_WAIT).await;
    for id in &ids {
        evicted(&dev, id).await;
    }
    assert_readable(&client, &ids, markers).await;
    markers.checked = markers.fields.len();

    let drain = DrainRequest {
        target: Some(DrainTarget { target: Some(drain_target::Target::Site("fra".to_owned())) }),
        reason: markers.staff("DrainRequest.reason"),
        ..Default::default()
    };
    client.operator().drain(drain).await.unwrap();
    let is_drained = |status: &GetStatusResponse| {
        let mut sites = status.stats.iter().flat_map(|stats| &stats.sites);
        sites.any(|site| site.drained.is_some())
    };
    markers.read_back(
        &crate::operations::dev_cluster::status_until(&env, &dev.nodes()[0], is_drained).await,
    );

    let written: BTreeSet<String> =
        markers.fields.iter().map(|(field, _)| (*field).to_owned()).collect();
    assert_eq!(
        written,
        free_text_fields(),
        "give each new string field a marker, or list it in NOT_FREE_TEXT or EXEMPT"
    );
    dev.shutdown().await;
}
