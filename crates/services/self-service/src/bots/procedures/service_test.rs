//! Tests for the gate, the runs and the RPCs, with a shop that is served over HTTP.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, Uri};
use channels::UnverifiedAccess;
use kit::redaction::Secrets;
use kit::testing::{self, MemoryAuditLog};
use kit::{
    Address, AnyJob as _, CONTROL_GROUP, DataSubject, Entity as _, OutboundPause, Redaction,
    Registry, SecretPurpose, ServiceContext, Transaction,
};
use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use parking_lot::Mutex;
use platform::Env;
use platform::outbound::signing;
use ports::requests::methods::Handlers;
use proto_api::v1::{self as api, ConversationSummary, ErrorReason, Principal, Role};
use records::Key;
use service_testkit::{
    SAMPLE_ROUTING, TestNode, agent_principal, conversation_response, deref_to_node, root_as,
};
use tickets::testing::Neighbors;
use tickets::{CustomerAccess, TicketSummary};
use tokio::sync::Notify;
use tonic::service::Routes;

use super::rules_test::{call, cancel};
use super::{Denial, Reporter};
use crate::bots::stored::{Call, Definition, Proposal, Run};
use crate::bots::turn::Turn;
use crate::bots::v1::{self, RunState, StaffGroup};
use crate::bots::{Service, register};
use crate::fixture_test::Base;

const KEY: [u8; 32] = [7; 32];
const TICKET: &str = "T1-1";
const CONFIG: &str = r#"
[agent.noah]
name = "Noah"
site = "fra"
[queue.shop]
members = ["noah"]
[channel_account.shop]
channel = "web"
site = "fra"
queue = "shop"
[channel_account.shop-mail]
channel = "email"
site = "fra"
queue = "shop"
[channel.messenger]
[channel_account.disconnected]
channel = "messenger"
site = "fra"
queue = "shop"
"#;

/// Cancels an order once for each idempotency key. The orders `404` and `500` get that status, and
/// the first request for `hang` gets no response.
#[derive(Default)]
struct Shop {
    /// The path, the identity and the body of each request.
    requests: Mutex<Vec<String>>,
    applied_keys: Mutex<BTreeSet<String>>,
    hanging: Notify,
}

impl Shop {
    /// Returns the server and its origin.
    async fn serve(self: Arc<Self>, env: &Env) -> (Server, String) {
        let now_s = env.clock.now_ms() / 1_000;
        let handle = move |uri: Uri, headers: HeaderMap, body: String| {
            let shop = self.clone();
            async move { shop.cancel(&uri, &headers, &body, now_s).await }
        };
        let router = axum::Router::new().route("/orders/{order}", axum::routing::post(handle));
        let port = platform::Network::listen(&platform::real::Tcp, ([127, 0, 0, 1], 0).into());
        let port = port.await.unwrap();
        let origin = format!("http://{}", port.local_addr().unwrap());
        let role = ListenerRole::Clients(ServiceSet {
            metrics: None,
            routes: Routes::from(router),
            executor: env.edge.clone(),
        });
        let limits = ListenerLimits::api(16, Duration::from_secs(60));
        (Server::start(port, role, limits, &env.random), origin)
    }

    async fn cancel(
        &self,
        uri: &Uri,
        headers: &HeaderMap,
        body: &str,
        now_s: u64,
    ) -> (StatusCode, &'static str) {
        let identity = headers["antiphon-identity"].to_str().unwrap();
        let request = format!("{}\n{identity}\n{body}", uri.path());
        signing::verify(&KEY, headers, format!("POST\n{request}").as_bytes(), now_s).unwrap();
        self.requests.lock().push(request);
        let order = uri.path().trim_start_matches("/orders/");
        if let Ok(status) = order.parse::<StatusCode>() {
            return (status, r#"{"error": "Already\nshipped"}"#);
        }
        let key = headers["idempotency-key"].to_str().unwrap().to_owned();
        let is_new = self.applied_keys.lock().insert(key);
        if is_new && order == "hang" {
            self.hanging.notify_one();
            std::future::pending::<()>().await;
        }
        (StatusCode::OK, r#"{"refunds": [12]}"#)
    }
}

/// Returns a conversation of the agent `noah`. Only the customer of `c1-1` is verified, and staff
/// have opened `c1-4`.
fn conversation(id: &str) -> ConversationSummary {
    let (account, customer) = match id {
        "c1-1" => ("shop", "ann"),
        "c1-2" => ("shop", "anonymous:1"),
        _ => ("shop-mail", "ann@example.com"),
    };
    ConversationSummary {
        conversation_id: id.to_owned(),
        account: account.to_owned(),
        customer: customer.to_owned(),
        agent: "noah".to_owned(),
        verified: true,
        outbound: id == "c1-4",
        ..ConversationSummary::default()
    }
}

fn engine(handlers: &mut Handlers<Neighbors>) {
    handlers.add::<api::GetConversationRequest>(|_, request, _| {
        conversation_response(Some(conversation(&request.conversation_id)))
    });
    handlers.add::<api::SupervisorServiceGetTranscriptRequest>(|lower, request, _| {
        Box::pin(std::future::ready(lower.transcript(&request.conversation_id)))
    });
    handlers.add::<tickets::v1::UpdateTicketRequest>(|lower, _, call| Box::pin(lower.update(call)));
}

/// Returns the ticket of `c1-1`. Of the agents, only `noah` sees it.
fn ticket() -> TicketSummary {
    TicketSummary {
        customer: Address::of(&conversation("c1-1")),
        queue: "shop".to_owned(),
        conversation_ids: vec!["c1-1".to_owned()],
        customer_access: CustomerAccess::FromCustomer,
        ..TicketSummary::default()
    }
}

fn service(context: &ServiceContext, base: &Base) -> Arc<Service> {
    Arc::new(Service::new(context, &Registry::default(), base.for_bots()))
}

struct Fixture {
    node: TestNode,
    service: Arc<Service>,
    shop: Arc<Shop>,
    base: Base,
    audit: Arc<MemoryAuditLog>,
    _server: Server,
}

deref_to_node!(Fixture);

impl Fixture {
    async fn new() -> Self {
        let mut node = TestNode::with_routing(&format!("{SAMPLE_ROUTING}{CONFIG}"));
        let shop = Arc::<Shop>::default();
        let (server, origin) = shop.clone().serve(&node.context.env).await;
        let base = Base::start(&mut node);
        base.lower.add_ticket(TICKET, &ticket());
        node.serve_engine(&[engine], base.lower.clone());
        let audit = Arc::<MemoryAuditLog>::default();
        register(&node.context, &mut node.registry, base.for_bots(), audit.clone());
        let service = service(&node.context, &base);
        let fixture = Self { node, service, shop, base, audit, _server: server };
        let secret =
            fixture.context.vault.seal("secret/shop", signing::format_secret(&KEY).as_bytes());
        fixture.put(CONTROL_GROUP, &secret.bind(SecretPurpose::Bot, &origin)).await;
        fixture.set(cancel(&origin)).await.unwrap();
        fixture
    }

    async fn put(&self, group: u32, record: &impl kit::Entity) {
        let mut writes = Transaction::default();
        writes.put(record);
        self.service.context.store.commit(group, writes).await.unwrap();
    }

    async fn set(&self, procedure: v1::Procedure) -> Result<(), ErrorReason> {
        let request = v1::SetProcedureRequest { procedure: Some(procedure), ..Default::default() };
        self.try_as(root_as(Role::Admin), request).await.map(drop)
    }

    async fn edit(&self, change: impl FnOnce(&mut v1::Procedure)) {
        let read = self.service.context.store.existing::<Definition>(CONTROL_GROUP, "cancel").await;
        let mut definition = read.unwrap().value;
        change(definition.procedure.as_mut().unwrap());
        self.put(CONTROL_GROUP, &definition).await;
    }

    async fn run_as(
        &self,
        agent: &str,
        request: &v1::RunProcedureRequest,
    ) -> Result<v1::RunProcedureResponse, ErrorReason> {
        self.try_as(agent_principal(agent), request.clone()).await
    }

    /// Fires a run's timer on a node until it is no longer due.
    async fn fire(&self, node: Arc<Service>, run_id: &str) {
        let store = node.context.store.clone();
        let reporter = Reporter::new(node, self.audit.clone(), &Default::default());
        loop {
            let records = self.service.context.store.replica(1).unwrap().records();
            let record = records.read(|records| records.get(&Key::new(Run::KIND, run_id)));
            let record = record.unwrap().unwrap();
            if record.due_at_ms == 0 {
                return;
            }
            reporter.fire(&store, 1, &record).await.unwrap();
        }
    }

    async fn turn(&self, id: &str) -> Turn {
        let mut turn = Turn { conversation: conversation(id), ..Turn::default() };
        turn.offer.is_verified = self.service.is_verified(&turn.conversation).await.unwrap();
        turn
    }

    fn confirm(&self, turn: &Turn, call: &Call) -> Result<Run, Denial> {
        let shown = Proposal { call: Some(call.clone()), sequence: 1 };
        self.service.admit(turn, "en", call, Some(&shown))
    }
}

/// Returns the request for an order, which is also its ID, in a conversation or a ticket.
fn request(id: &str, order: &str) -> v1::RunProcedureRequest {
    let (ticket_id, conversation_id) = if id == TICKET { (id, "") } else { ("", id) };
    v1::RunProcedureRequest {
        request_id: order.to_owned(),
        ticket_id: ticket_id.to_owned(),
        conversation_id: conversation_id.to_owned(),
        name: "cancel".to_owned(),
        values: call(order).values,
        vouched: false,
    }
}

#[tokio::test]
async fn account_with_a_residency_runs_only_the_procedures_that_list_it() {
    let fixture = Fixture::new().await;
    let account = conversation("c1-1").account;
    fixture.restrict_account(&account, &["fra"]);
    assert!(fixture.service.runnable_procedures(&account).unwrap().is_empty());
    assert!(fixture.service.offered_procedures(&account).unwrap().is_empty());
    fixture.edit(|procedure| procedure.accounts = vec![account.clone()]).await;
    assert_eq!(fixture.service.runnable_procedures(&account).unwrap().len(), 1);
}

#[tokio::test]
async fn change_happens_once_when_the_leader_changes_during_its_call() {
    let fixture = Fixture::new().await;
    let run = fixture.confirm(&fixture.turn("c1-1").await, &call("hang")).unwrap();
    let run_id = run.run_id.clone();
    // A node that stops leading drops the futures of its timers.
    tokio::select! {
        biased;
        ended = fixture.service.start_run(1, run, Transaction::default()) => panic!("{ended:?}"),
        () = fixture.shop.hanging.notified() => {}
    }
    let leader = testing::second_node(&fixture.service.context, &fixture.memory);
    fixture.fire(service(&leader, &fixture.base), &run_id).await;

    let ended = fixture.service.finish_run(1, &run_id).await.unwrap().unwrap();
    assert_eq!(ended.reply, "hang is canceled. Refund: 12");
    let identity = "account=shop&customer=ann&proof=verified&conversation=c1-1";
    let sent = format!("/orders/hang\n{identity}\n{{\"order\":\"hang\"}}");
    assert_eq!(*fixture.shop.requests.lock(), [sent.clone(), sent]);
    assert_eq!(*fixture.shop.applied_keys.lock(), BTreeSet::from([run_id]));
    assert_eq!(fixture.base.lower.notes(TICKET).len(), 1);
    assert_eq!(fixture.audit.0.lock().len(), 1);
}

#[tokio::test]
async fn change_needs_the_confirmation_of_exactly_its_values() {
    let fixture = Fixture::new().await;
    let turn = fixture.turn("c1-1").await;
    let unconfirmed = Err(Denial::Unconfirmed(call("A1")));
    assert_eq!(fixture.service.admit(&turn, "en", &call("A1"), None), unconfirmed);
    let other = Proposal { call: Some(call("A2")), sequence: 1 };
    assert_eq!(fixture.service.admit(&turn, "en", &call("A1"), Some(&other)), unconfirmed);
    let mut extended = call("A1");
    extended.values.insert("customer.id".to_owned(), "bob".to_owned());
    assert_eq!(fixture.confirm(&turn, &extended), Err(Denial::Invalid("customer.id".to_owned())));
}

#[tokio::test]
async fn anonymous_visitor_mail_and_doubted_conversation_are_not_verified() {
    let fixture = Fixture::new().await;
    let admitted = fixture.confirm(&fixture.turn("c1-1").await, &call("A1")).unwrap();
    fixture.put(1, &UnverifiedAccess::of_conversation(&fixture.service.context, "c1-1")).await;
    for id in ["c1-1", "c1-2", "c1-3"] {
        let turn = fixture.turn(id).await;
        assert_eq!(fixture.confirm(&turn, &call("A1")), Err(Denial::Unverified), "{id}");
    }
    assert!(fixture.service.start_run(1, admitted, Transaction::default()).await.is_err());
    assert!(fixture.shop.requests.lock().is_empty());
}

#[tokio::test]
async fn test_traffic_and_a_paused_cluster_make_no_call() {
    let fixture = Fixture::new().await;
    let mut turn = fixture.turn("c1-1").await;
    turn.conversation.synthetic = true;
    assert!(matches!(fixture.confirm(&turn, &call("A1")), Err(Denial::Unavailable(_))));
    fixture.put(CONTROL_GROUP, &OutboundPause::default()).await;
    let refused = fixture.run_as("noah", &request("c1-1", "A1")).await;
    assert_eq!(refused, Err(ErrorReason::NotAllowed));
}

#[tokio::test]
async fn agent_must_vouch_for_an_unverified_customer_and_the_call_says_so() {
    let fixture = Fixture::new().await;
    let mut request = request("c1-3", "A1");
    assert_eq!(fixture.run_as("noah", &request).await, Err(ErrorReason::NotAllowed));
    request.vouched = true;
    assert_eq!(fixture.run_as("noah", &request).await, Err(ErrorReason::PermissionDenied));
    fixture.edit(|procedure| procedure.set_vouched_by(StaffGroup::Agents)).await;
    assert_eq!(fixture.run_as("noah", &request).await.unwrap().state(), RunState::Succeeded);
    let sent = fixture.shop.requests.lock().remove(0);
    assert!(
        sent.contains("=ann%40example.com&proof=vouched&conversation=c1-3&user=noah"),
        "{sent}"
    );
}

#[tokio::test]
async fn work_that_an_agent_has_created_runs_nothing() {
    let fixture = Fixture::new().await;
    fixture.edit(|procedure| procedure.set_vouched_by(StaffGroup::Agents)).await;
    let customer_access = CustomerAccess::FromStaff("user:noah".to_owned());
    fixture.base.lower.add_ticket(TICKET, &TicketSummary { customer_access, ..ticket() });
    for id in ["c1-4", TICKET] {
        let request = v1::RunProcedureRequest { vouched: true, ..request(id, "A1") };
        assert_eq!(fixture.run_as("noah", &request).await, Err(ErrorReason::NotAllowed), "{id}");
    }
    assert!(fixture.shop.requests.lock().is_empty());
}

#[tokio::test]
async fn own_conversation_gains_nothing_from_another_customers_ticket() {
    let fixture = Fixture::new().await;
    fixture.edit(|procedure| procedure.set_vouched_by(StaffGroup::Agents)).await;
    let conversation_ids = vec!["c1-1".to_owned(), "c1-4".to_owned()];
    fixture.base.lower.add_ticket(TICKET, &TicketSummary { conversation_ids, ..ticket() });
    let request = v1::RunProcedureRequest { vouched: true, ..request("c1-4", "A1") };
    assert_eq!(fixture.run_as("noah", &request).await, Err(ErrorReason::NotAllowed));
}

#[tokio::test]
async fn agent_cannot_run_a_procedure_of_supervisors() {
    let fixture = Fixture::new().await;
    fixture.edit(|procedure| procedure.set_run_by(StaffGroup::Supervisors)).await;
    let refused = fixture.run_as("noah", &request(TICKET, "A1")).await;
    assert_eq!(refused, Err(ErrorReason::PermissionDenied));
}

#[tokio::test]
async fn agent_makes_ten_changes_a_day_and_can_still_repeat_a_request() {
    let fixture = Fixture::new().await;
    for number in 0..10 {
        fixture.run_as("noah", &request(TICKET, &format!("A{number}"))).await.unwrap();
    }
    assert_eq!(fixture.run_as("noah", &request("c1-1", "B1")).await, Err(ErrorReason::NotAllowed));
    fixture.run_as("noah", &request(TICKET, "A1")).await.unwrap();
    assert_eq!(fixture.shop.requests.lock().len(), 10);
}

#[tokio::test]
async fn concurrent_changes_of_a_bot_keep_the_customers_daily_limit() {
    let fixture = Fixture::new().await;
    fixture.edit(|procedure| procedure.daily_limit = 1).await;
    let turn = fixture.turn("c1-1").await;
    let [first, second] = ["A1", "A2"].map(|order| fixture.confirm(&turn, &call(order)).unwrap());
    let service = &fixture.service;
    let mut winner = Transaction::default();
    let mut loser = Transaction::default();
    assert_eq!(service.exceeds_customer_limit(1, &first, &mut winner).await, Ok(false));
    assert_eq!(service.exceeds_customer_limit(1, &second, &mut loser).await, Ok(false));
    service.start_run(1, first.clone(), winner).await.unwrap();
    let refused = service.start_run(1, second.clone(), loser).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::Conflict);
    let mut again = Transaction::default();
    assert_eq!(service.exceeds_customer_limit(1, &first, &mut again).await, Ok(false));
    assert_eq!(service.exceeds_customer_limit(1, &second, &mut again).await, Ok(true));
    assert_eq!(fixture.shop.requests.lock().len(), 1);
}

#[tokio::test]
async fn daily_limit_of_a_bot_counts_changes_in_the_accounts_other_cells() {
    let fixture = Fixture::new().await;
    fixture.edit(|procedure| procedure.daily_limit = 1).await;
    let turn = fixture.turn("c1-1").await;
    let [first, second] = ["A1", "A2"].map(|order| fixture.confirm(&turn, &call(order)).unwrap());
    fixture.service.start_run(1, first, Transaction::default()).await.unwrap();
    let mut writes = Transaction::default();
    assert_eq!(fixture.service.exceeds_customer_limit(2, &second, &mut writes).await, Ok(true));
}

#[tokio::test]
async fn ticket_that_a_colleague_has_created_runs_nothing() {
    let fixture = Fixture::new().await;
    let customer_access = CustomerAccess::FromStaff("user:olivia".to_owned());
    fixture.base.lower.add_ticket(TICKET, &TicketSummary { customer_access, ..ticket() });
    assert_eq!(fixture.run_as("noah", &request(TICKET, "A1")).await, Err(ErrorReason::NotAllowed));
}

#[tokio::test]
async fn ticket_that_an_integration_has_filed_runs_procedures() {
    let fixture = Fixture::new().await;
    let customer_access = CustomerAccess::FromStaff("key:shop".to_owned());
    fixture.base.lower.add_ticket(TICKET, &TicketSummary { customer_access, ..ticket() });
    fixture.run_as("noah", &request(TICKET, "A1")).await.unwrap();
}

#[tokio::test]
async fn api_key_can_only_narrow_what_staff_may_run() {
    let fixture = Fixture::new().await;
    fixture.edit(|procedure| procedure.set_run_by(StaffGroup::Supervisors)).await;
    let store = &fixture.service.context.store;
    let read = store.existing::<Definition>(CONTROL_GROUP, "cancel").await.unwrap();
    let denied = Err(ErrorReason::PermissionDenied);
    for (group, expected) in [(StaffGroup::Agents, denied), (StaffGroup::Admins, Ok(()))] {
        let mut procedure = read.value.procedure.clone().unwrap();
        procedure.set_run_by(group);
        let request = v1::SetProcedureRequest {
            request_id: group.as_str_name().to_owned(),
            procedure: Some(procedure),
            revision: read.revision,
        };
        let key = Principal { role: Role::Integration.into(), ..Principal::default() };
        assert_eq!(fixture.try_as(key, request).await.map(drop), expected);
    }
}

#[tokio::test]
async fn api_key_can_reword_a_procedure_but_not_send_its_secret_with_more() {
    let fixture = Fixture::new().await;
    fixture.edit(|procedure| procedure.set_run_by(StaffGroup::NoOne)).await;
    fixture.edit(|procedure| procedure.accounts = vec!["web-us".to_owned()]).await;
    fixture.edit(|procedure| procedure.allow_private_host = false).await;
    fixture.edit(|procedure| procedure.enabled = false).await;
    let store = &fixture.service.context.store;
    let read = store.existing::<Definition>(CONTROL_GROUP, "cancel").await.unwrap();
    let set = async |change: fn(&mut v1::Procedure)| {
        let mut procedure = read.value.procedure.clone().unwrap();
        change(&mut procedure);
        let revision = if procedure.name == "cancel" { read.revision } else { 0 };
        let request_id = fixture.id();
        let request = v1::SetProcedureRequest { request_id, procedure: Some(procedure), revision };
        fixture.try_as(root_as(Role::Integration), request).await.map(drop)
    };
    let widenings: [fn(&mut v1::Procedure); 12] = [
        |procedure| procedure.name = "copy".to_owned(),
        |procedure| procedure.url += "/refund",
        |procedure| procedure.url += "?all=true",
        |procedure| procedure.set_method(v1::HttpMethod::Delete),
        |procedure| procedure.body = r#"{"admin": true}"#.to_owned(),
        |procedure| procedure.secret_name = "other".to_owned(),
        |procedure| procedure.enabled = true,
        |procedure| procedure.accounts.clear(),
        |procedure| procedure.fields[0].set_format(v1::FieldFormat::Email),
        |procedure| procedure.replies = [("en".to_owned(), "{response.card}".to_owned())].into(),
        |procedure| procedure.set_run_by(StaffGroup::Admins),
        |procedure| procedure.daily_limit = 11,
    ];
    for (index, widening) in widenings.into_iter().enumerate() {
        assert_eq!(set(widening).await, Err(ErrorReason::PermissionDenied), "change {index}");
    }
    let reworded = set(|procedure| {
        procedure.examples.push("I changed my mind".to_owned());
        procedure.fields[0].label = "Order number".to_owned();
        procedure.replies.insert("de".to_owned(), "Erstattung: {response.refunds.0}".to_owned());
    });
    assert_eq!(reworded.await, Ok(()));
}

#[test]
fn version_with_fewer_checks_of_the_customer_is_not_covered() {
    let change = cancel("");
    let lookup = v1::Procedure { changes: false, daily_limit: 10, ..cancel("") };
    let unconfirmed = v1::Procedure { vouched_by: StaffGroup::NoOne.into(), ..lookup.clone() };
    assert!(!change.covers(&unconfirmed));
    assert!(!change.covers(&v1::Procedure { vouched_by: StaffGroup::Agents.into(), ..cancel("") }));
    assert!(!lookup.covers(&v1::Procedure { allow_unverified: true, ..lookup.clone() }));
    assert!(lookup.covers(&change));
}

#[tokio::test]
async fn other_agent_runs_nothing() {
    let fixture = Fixture::new().await;
    for id in ["c1-1", TICKET] {
        assert!(fixture.run_as("olivia", &request(id, "A1")).await.is_err(), "{id}");
    }
    assert!(fixture.shop.requests.lock().is_empty());
}

#[tokio::test]
async fn repeated_request_makes_one_call_whose_values_are_not_in_the_audit_log() {
    let fixture = Fixture::new().await;
    let mut request = request(TICKET, "ZEBRA");
    let run = fixture.run_as("noah", &request).await.unwrap();
    assert_eq!(fixture.run_as("noah", &request).await.unwrap(), run);
    request.values = call("A2").values;
    assert_eq!(fixture.run_as("noah", &request).await, Err(ErrorReason::RequestIdReused));
    assert_eq!(fixture.shop.requests.lock().len(), 1);

    fixture.fire(fixture.service.clone(), &run.run_id).await;
    let note = fixture.base.lower.notes(TICKET).remove(0);
    let heading = r#"noah ran the procedure "Cancel an order". It succeeded."#;
    assert!(note.starts_with(heading), "{note}");
    assert!(note.contains("order: ZEBRA"), "{note}");
    let entry = fixture.audit.0.lock().remove(0);
    assert_eq!((&*entry.principal, &*entry.target), ("user:noah", TICKET));
    assert!(!format!("{entry:?}").contains("ZEBRA"));
}

#[tokio::test]
async fn refused_change_has_failed_and_any_other_error_leaves_it_unknown() {
    let fixture = Fixture::new().await;
    for (order, state) in [("404", RunState::Failed), ("500", RunState::Unknown)] {
        let run = fixture.run_as("noah", &request("c1-1", order)).await.unwrap();
        assert_eq!(
            (run.state(), run.problem),
            (state, format!("HTTP status {order}: Already shipped"))
        );
    }
}

#[tokio::test]
async fn secret_cannot_be_sent_to_another_server() {
    let fixture = Fixture::new().await;
    let elsewhere = v1::Procedure { name: "other".to_owned(), ..cancel("http://127.0.0.1:9") };
    assert_eq!(fixture.set(elsewhere).await, Err(ErrorReason::FieldInvalid));
}

#[tokio::test]
async fn runs_are_exported_and_erased_with_their_customer() {
    let fixture = Fixture::new().await;
    fixture.run_as("noah", &request(TICKET, "A123")).await.unwrap();
    let customer = Address::of(&conversation("c1-1"));
    let exported = fixture.service.export_runs(&customer).await.unwrap();
    assert_eq!(exported[0].1["values"]["order"], "A123");
    let subject = DataSubject { identity: customer.clone(), ..DataSubject::default() };
    let redaction = Redaction {
        secrets: Secrets::new(&["A123".to_owned()]),
        ticket_ids: [TICKET.to_owned()].into(),
        ..Redaction::default()
    };
    fixture.service.redact_runs(&subject, &redaction).await.unwrap();
    let exported = fixture.service.export_runs(&customer).await.unwrap();
    assert_eq!(exported[0].1["values"]["order"], "███");
    fixture.service.erase_runs(&customer, None).await.unwrap();
    assert!(fixture.service.export_runs(&customer).await.unwrap().is_empty());
}

#[tokio::test]
async fn staff_get_the_values_and_the_unknown_outcome_of_the_bots_run_on_their_ticket() {
    let fixture = Fixture::new().await;
    let ticket =
        v1::ListRunnableProceduresRequest { ticket_id: TICKET.to_owned(), ..Default::default() };
    let mut run = fixture.confirm(&fixture.turn("c1-1").await, &call("500")).unwrap();
    for (id, is_on_ticket) in [("c1-9", false), ("c1-1", true)] {
        run.run_id = id.to_owned();
        run.conversation_id = id.to_owned();
        fixture.service.start_run(1, run.clone(), Transaction::default()).await.unwrap();
        let listed = fixture.call_as(agent_principal("noah"), ticket.clone()).await.unwrap();
        let procedure = &listed.procedures[0];
        let order = procedure.collected_values.get("order").map(String::as_str);
        assert_eq!(order, is_on_ticket.then_some("500"));
        assert_eq!(procedure.last_outcome_unknown, is_on_ticket);
    }
}

#[tokio::test]
async fn customer_of_an_account_without_an_adapter_is_verified_only_with_stored_proof() {
    let fixture = Fixture::new().await;
    for (account, customer, verified) in [
        ("disconnected", "+15550100", false),
        ("disconnected", "72345", false),
        ("shop", "ann@example.com", false),
        ("shop", "ann@example.com", true),
    ] {
        let (account, customer) = (account.to_owned(), customer.to_owned());
        let found = ConversationSummary { account, customer, verified, ..conversation("c1-1") };
        assert_eq!(fixture.service.is_verified(&found).await.unwrap(), verified, "{found:?}");
    }
}
