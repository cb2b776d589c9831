//! Tests of `CustomerService`, on in-memory stores and a fake engine.

mod address_test;
mod callers_test;
mod crm_test;
mod distance_test;
mod escalation_test;
mod import_test;
mod integration_test;
mod late_pass_test;
mod organizations_test;
mod restore_test;

use std::sync::Arc;
use std::time::Duration;

use kit::recovery::erasures::{self, RestoredErasures};
use kit::*;
use parking_lot::Mutex;
use ports::requests::methods::Handlers;
use ports::requests::shared_records::customer_records::{RoutingFacts, Tombstone};
use prost::Message as _;
use proto_api::rpc::Rpc;
use proto_api::v1::{self as engine, ErrorReason, Principal, Refusal, Role};
use service_testkit::{
    SAMPLE_ROUTING, TestNode, agent_principal, conversation_response, deref_to_node,
};

use crate::model::{cell_of, hash_of};
use crate::stored::{ErasureJob, Pointer};
use crate::v1::*;
use crate::{
    ChannelAccounts, ChannelInfo, CustomerRequests, Customers, ListedTicket, RequestVisibility,
};

/// The identities of the conversations `c1-1`, `c1-2` and so on. The agent `li-wei` has them all.
const CONVERSATIONS: [&str; 3] = ["app-us:ann", "mail-de:ann@example.com", "web-us:eve"];
const MAIL: &str = CONVERSATIONS[1];
/// The identity of `c1-4`, the only conversation with a name.
const SIGNED_IN: &str = "web-us:u-4711";

/// The other services. They record the texts that were sent and the conversations that were erased.
/// The flags say that an API key has connected every account, that it has disconnected them, and that
/// they authenticate their senders.
#[derive(Default)]
struct Others(Mutex<Vec<String>>, Mutex<bool>, Mutex<bool>, Mutex<bool>);

#[dyn_async::dyn_async]
impl ChannelAccounts for Others {
    fn info(&self, account: &str) -> Option<ChannelInfo> {
        if *self.2.lock() {
            return None;
        }
        Some(ChannelInfo {
            adapter: account.split('-').next().unwrap_or_default().to_owned(),
            is_email: account.starts_with("mail"),
            has_forgeable_senders: *self.1.lock(),
            authenticates_senders: *self.3.lock(),
            ..ChannelInfo::default()
        })
    }
    async fn send(&self, _: &Address, message: crate::CodeMessage<'_>) -> Result<(), Refusal> {
        self.0.lock().push(message.text.to_owned());
        Ok(())
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Others {
    async fn export(
        &self,
        subject: &DataSubject,
    ) -> Result<Vec<(&'static str, serde_json::Value)>, Refusal> {
        let ids = subject.conversation_ids.join(",");
        Ok(Vec::from_iter((!ids.is_empty()).then(|| ("note", ids.into()))))
    }
    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        self.0.lock().extend(subject.conversation_ids.clone());
        Ok(())
    }

    async fn redact(&self, _: &DataSubject, _: &kit::Redaction) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Agents see every customer, except those on the account `web-de`.
#[dyn_async::dyn_async]
impl CustomerRequests for Others {
    async fn stand_in(&self, _: &str) -> Result<Option<Address>, Refusal> {
        Ok(None)
    }
    async fn request_visibility(
        &self,
        _: &Principal,
        identity: &Address,
    ) -> Result<RequestVisibility, Refusal> {
        if identity.customer == "silent" {
            return Ok(RequestVisibility::NoRequests);
        }
        Ok(if identity.account == "web-de" {
            RequestVisibility::Hidden
        } else {
            RequestVisibility::Visible
        })
    }
    async fn check_contact(&self, _: &Principal, _: &Address) -> Result<(), Refusal> {
        Ok(())
    }
    async fn tickets_of(&self, _: &Address, _: usize) -> Result<Vec<ListedTicket>, Refusal> {
        Ok(Vec::new())
    }
    async fn has_proven_request(&self, identity: &Address) -> Result<bool, Refusal> {
        Ok(!identity.customer.starts_with("forged"))
    }
    async fn set_organization(&self, identity: &Address, name: &str) -> Result<(), Refusal> {
        self.0.lock().push(format!("tickets of {} go to {name}", identity.customer));
        Ok(())
    }
    fn uses_of_organization(&self, name: &str) -> Result<Vec<String>, Refusal> {
        Ok(Vec::from_iter((name == "Initech").then(|| "the rule VIP".to_owned())))
    }
    async fn add_replies(
        &self,
        _: &mut engine::SupervisorServiceGetTranscriptResponse,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}

fn at(text: &str) -> Address {
    let (account, customer) = text.split_once(':').unwrap();
    crate::model::address(account, customer).unwrap()
}

fn key(text: &str) -> Option<IdentityKey> {
    let account = at(text).account;
    let address = at(text).customer;
    Some(IdentityKey { account, address })
}

fn identity(text: &str, verified: bool) -> Identity {
    Identity { account: at(text).account, address: at(text).customer, verified }
}

fn conversations() -> impl Iterator<Item = engine::ConversationSummary> {
    let identities = CONVERSATIONS.into_iter().chain([SIGNED_IN]);
    (1..).zip(identities).map(|(number, text)| engine::ConversationSummary {
        conversation_id: format!("c1-{number}"),
        account: at(text).account,
        customer: at(text).customer,
        customer_display_name: if text == SIGNED_IN { "Quinn" } else { "" }.to_owned(),
        agent: "li-wei".to_owned(),
        ..Default::default()
    })
}

/// The items of every transcript.
type Items = Arc<Mutex<Vec<engine::TranscriptItem>>>;
/// The IDs of the open conversations. Ending `c1-11` opens `c1-12`, as a ticket can.
type Open = Arc<Mutex<Vec<String>>>;
/// The ended conversations that a test has added.
type Ended = Arc<Mutex<Vec<engine::ConversationSummary>>>;

struct EngineState {
    items: Items,
    open: Open,
    ended: Ended,
}

fn declare_engine(handlers: &mut Handlers<EngineState>) {
    fn ready<T: Send + 'static>(
        value: T,
    ) -> futures::future::BoxFuture<'static, Result<T, Refusal>> {
        Box::pin(std::future::ready(Ok(value)))
    }
    handlers.add::<engine::GetConversationRequest>(|_, request, _| {
        let id = &request.conversation_id;
        conversation_response(conversations().find(|found| found.conversation_id == *id))
    });
    handlers.add::<engine::SupervisorServiceGetTranscriptRequest>(|state, request, _| {
        ready(engine::SupervisorServiceGetTranscriptResponse {
            items: state.items.lock().clone(),
            conversation: conversations()
                .find(|conversation| conversation.conversation_id == request.conversation_id),
            ..Default::default()
        })
    });
    handlers.add::<engine::ListConversationsRequest>(|state, request, _| {
        let open = state.open.lock();
        let at: usize = request.page_token.parse().unwrap_or(0);
        let found = open.get(at).cloned().map(|conversation_id| engine::ConversationSummary {
            conversation_id,
            ..Default::default()
        });
        ready(engine::ListConversationsResponse {
            conversations: Vec::from_iter(found),
            next_page_token: if at + 1 < open.len() { (at + 1).to_string() } else { String::new() },
            ..Default::default()
        })
    });
    handlers.add::<engine::EndConversationRequest>(|state, request, _| {
        let mut open = state.open.lock();
        open.retain(|id| *id != request.conversation_id);
        open.extend((request.conversation_id == "c1-11").then(|| "c1-12".to_owned()));
        ready(Default::default())
    });
    handlers.add::<engine::SearchArchiveRequest>(|state, request, _| {
        let all = conversations().chain(state.ended.lock().clone());
        let found = all
            .filter(|found| found.account == request.account && found.customer == request.customer);
        ready(engine::SearchArchiveResponse {
            conversations: found.collect(),
            ..Default::default()
        })
    });
}

struct Fixture {
    node: TestNode,
    service: Arc<Customers>,
    others: Arc<Others>,
    items: Items,
    open: Open,
    ended: Ended,
}

deref_to_node!(Fixture);

impl Fixture {
    fn new() -> Self {
        let mut node = TestNode::with_routing(SAMPLE_ROUTING);
        node.restrict_account("web-cn", &["sha"]);
        node.add_account("line-us", "voice", "web-us");
        node.add_account("sms-us", "sms", "web-us");
        node.cluster.place_accounts("-de", &[2]);
        let others = Arc::new(Others::default());
        let data = Arc::downgrade(&(others.clone() as Arc<dyn PersonalData>));
        node.context.extensions.personal_data.lock().push(data);
        let service = crate::register(&node.context, &mut node.registry);
        service.channels.set(&(others.clone() as _));
        service.requests.set(&(others.clone() as _));
        let items = Items::default();
        let open = Open::default();
        let ended = Ended::default();
        let state = EngineState { items: items.clone(), open: open.clone(), ended: ended.clone() };
        node.serve_engine(&[declare_engine], state);
        node.start_runner();
        Self { node, service, others, items, open, ended }
    }

    /// Lets a millisecond pass, in which the conversation `c1-30` of an identity opens and ends.
    fn add_ended(&self, text: &str) {
        self.clock.advance_ms(1);
        self.ended.lock().push(engine::ConversationSummary {
            conversation_id: "c1-30".to_owned(),
            account: at(text).account,
            customer: at(text).customer,
            opened_wall_ms: self.context.now_ms(),
            ended_wall_ms: self.context.now_ms(),
            ..Default::default()
        });
    }

    async fn call_as<R: Rpc>(&self, role: Role, request: R) -> Result<R::Response, Refusal> {
        let caller = Principal { role: role.into(), ..agent_principal("li-wei") };
        self.node.call_as(caller, request).await
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, Refusal> {
        self.call_as(Role::Admin, request).await
    }

    /// Returns the profile of an identity or of a conversation.
    async fn get(&self, text: &str) -> Result<Customer, Refusal> {
        let mut request = GetCustomerRequest::default();
        if text.contains(':') {
            request.identity = key(text);
        } else {
            request.conversation_id = text.to_owned();
        }
        Ok(self.call(request).await?.customer.unwrap())
    }

    async fn id_of(&self, text: &str) -> String {
        self.get(text).await.unwrap().customer_id
    }

    async fn add(&self, role: Role, id: &str, identity: Identity) -> Result<(), ErrorReason> {
        let request = AddIdentityRequest {
            request_id: self.id(),
            customer_id: id.to_owned(),
            identity: Some(identity),
        };
        let added = self.call_as(role, request).await;
        added.map(drop).map_err(|refused| refused.reason())
    }

    async fn merge(&self, id: &str, other: &str) -> Result<MergeCustomersResponse, Refusal> {
        let request = MergeCustomersRequest {
            request_id: self.id(),
            customer_id: id.to_owned(),
            merged_customer_id: other.to_owned(),
        };
        self.call(request).await
    }

    async fn import(&self, csv: &str) -> ImportCustomersResponse {
        let request = ImportCustomersRequest {
            request_id: self.id(),
            csv: csv.to_owned(),
            ..Default::default()
        };
        self.call(request).await.unwrap()
    }

    async fn proven(&self, text: &str) -> Vec<Address> {
        let customers = &self.service;
        customers.find(&at(text)).await.unwrap().unwrap().verified
    }

    /// Returns the level that the leader of the identity's cell would read.
    async fn level(&self, text: &str) -> Option<String> {
        let cell = 1 + u32::from(text.contains("-de:"));
        let id = hash_of(&at(text));
        let found = self.context.store.get::<Pointer>(cell, &id).await.unwrap()?;
        Some(RoutingFacts::decode(&*found.value.encode_to_vec()).unwrap().level)
    }

    /// Waits until a cell's store has changed.
    async fn changed(&self, cell: u32) {
        let mut revisions = self.context.store.replica(cell).unwrap().revisions();
        let changed = tokio::time::timeout(Duration::from_secs(30), revisions.changed());
        changed.await.unwrap().unwrap();
    }
}

const ANN: &str =
    "name,level,identity.app-us,identity.mail-de\n王小明 Ann,gold,ann,Ann@Example.com\n";

#[tokio::test(start_paused = true)]
async fn first_contact_on_an_asynchronous_channel_creates_one_profile() {
    let fixture = Fixture::new();
    let opened = Event {
        kind: "conversation.opened".to_owned(),
        subject: "c1-2".to_owned(),
        data: vec![("asynchronous".to_owned(), "true".to_owned())],
        ..Event::default()
    };
    fixture.memory.groups[1].append_event(opened, fixture.context.now_ms());
    while fixture.get(MAIL).await.is_err() {
        fixture.changed(2).await;
    }
    assert_eq!(fixture.id_of("c1-2").await, fixture.id_of(MAIL).await);
    assert_eq!(cell_of(&fixture.id_of(MAIL).await), Ok(2));
}

#[tokio::test(start_paused = true)]
async fn one_address_on_two_mailboxes_is_one_profile_and_stays_unverified() {
    let fixture = Fixture::new();
    let id = fixture.id_of("c1-2").await;
    let other = "mail-us:ann@example.com";
    let customers = &fixture.service;
    customers.link_mailboxes(&[at(MAIL), at(other)]).await.unwrap();
    let profile = fixture.get(other).await.unwrap();
    assert_eq!(profile.customer_id, id);
    assert_eq!(profile.identities, [identity(MAIL, false), identity(other, false)]);
    assert!(customers.link_mailboxes(&[at(MAIL), at("web-cn:ann@example.com")]).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn profile_that_a_sign_in_has_created_takes_the_name_of_its_conversation() {
    let fixture = Fixture::new();
    let customers = &fixture.service;
    customers.link(&[at(SIGNED_IN), at("mail-us:quinn@example.com")]).await.unwrap();
    assert_eq!(fixture.get("c1-4").await.unwrap().details.unwrap().name, "Quinn");
    assert_eq!(fixture.get(SIGNED_IN).await.unwrap().details.unwrap().name, "Quinn");
}

#[test]
fn contact_outlasts_a_worker_that_is_days_late() {
    let contact = crate::stored::Contact::default();
    assert!(kit::Entity::expires_at_ms(&contact) > 2 * kit::DAY_MS);
}

#[tokio::test(start_paused = true)]
async fn import_joins_automatic_profiles_and_can_be_repeated() {
    let fixture = Fixture::new();
    assert_ne!(fixture.id_of("c1-1").await, fixture.id_of("c1-2").await);
    assert_eq!(fixture.import(ANN).await.updated, 1);
    let before = fixture.get(MAIL).await.unwrap();
    assert_eq!(fixture.proven(MAIL).await, [at("app-us:ann")]);
    assert_eq!(fixture.level(MAIL).await.unwrap(), "gold");
    let customers = &fixture.service;
    assert_eq!(customers.find_level_and_tags(&at(MAIL)).await.unwrap().unwrap().level, "gold");
    fixture.import(ANN).await;
    assert_eq!(fixture.get("c1-1").await.unwrap(), before);
}

#[tokio::test(start_paused = true)]
async fn late_retries_send_no_second_code_and_bring_no_erased_customer_back() {
    let fixture = Fixture::new();
    let phone = "sms-us:+15550100199";
    let identities = vec![identity(phone, false)];
    let create = CreateCustomerRequest { request_id: fixture.id(), details: None, identities };
    let created = fixture.call(create.clone()).await.unwrap();
    assert_eq!(created.customer, Some(fixture.get(phone).await.unwrap()));
    let customer_id = created.customer_id.clone();
    let send =
        SendVerificationCodeRequest { request_id: fixture.id(), customer_id, identity: key(phone) };
    let import = ImportCustomersRequest {
        request_id: fixture.id(),
        csv: ANN.to_owned(),
        ..Default::default()
    };
    fixture.call(send.clone()).await.unwrap();
    fixture.call(import.clone()).await.unwrap();

    fixture.clock.advance_ms(23 * HOUR_MS);
    fixture.call(send).await.unwrap();
    assert_eq!(fixture.others.0.lock().len(), 1);

    for erased in [phone, MAIL] {
        let erase = EraseCustomerRequest {
            request_id: fixture.id(),
            customer_id: fixture.id_of(erased).await,
            reason: "request 7".to_owned(),
            identity: None,
            match_ids: Vec::new(),
        };
        fixture.call(erase).await.unwrap();
    }
    let repeated = fixture.call(create).await.unwrap();
    assert_eq!(repeated, CreateCustomerResponse { customer: None, ..created });
    assert_eq!(fixture.call(import).await.unwrap().created, 1);
    assert!(fixture.get(phone).await.is_err() && fixture.get(MAIL).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn profile_is_deleted_after_a_period_without_contact() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let id = fixture.id_of(MAIL).await;
    let periods = Retention { profile_days: 30, ..Retention::default() };
    kit::testing::set_retention(&fixture.context.store, &periods).await;
    let is_kept_after = async |days: u64| {
        fixture.clock.advance_ms(days * DAY_MS);
        tokio::time::sleep(Duration::from_secs(10)).await;
        fixture.get(MAIL).await.is_ok()
    };
    assert!(is_kept_after(20).await);
    fixture.get("c1-2").await.unwrap();
    assert!(is_kept_after(20).await);
    assert!(!is_kept_after(11).await);
    let store = &fixture.context.store;
    let found = store.get::<crate::stored::Profile>(cell_of(&id).unwrap(), &id).await;
    assert_eq!(found.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn one_invalid_row_imports_nothing() {
    let fixture = Fixture::new();
    let header = "time_zone,identity.web-us,identity.web-cn\r\n,ok,\r\n";
    for row in ["Mars/Base,b,", ",ok,", ",b,c", "UTC,,", "UTC,b,,d"] {
        let errors = fixture.import(&format!("{header}{row}\r\n")).await.errors;
        assert_eq!(Vec::from_iter(errors.iter().map(|error| error.line)), [3], "{row}");
    }
    assert!(fixture.get("web-us:ok").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn identity_that_an_agent_adds_gains_nothing() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let id = fixture.id_of(MAIL).await;
    let eve = |verified| identity("web-us:eve", verified);
    let refused = fixture.add(Role::Agent, &id, eve(true)).await;
    assert_eq!(refused, Err(ErrorReason::PermissionDenied));
    fixture.add(Role::Agent, &id, eve(false)).await.unwrap();
    assert_eq!(fixture.proven("web-us:eve").await, []);
    assert_eq!(fixture.proven(MAIL).await, [at("app-us:ann")]);
    assert_eq!(fixture.level("web-us:eve").await.unwrap(), "");
    for (current, is_allowed) in [("c1-3", false), ("c1-1", true)] {
        let read = GetCustomerTranscriptRequest {
            customer_id: id.clone(),
            conversation_id: "c1-2".to_owned(),
            current_conversation_id: current.to_owned(),
            after_sequence: 0,
            ..Default::default()
        };
        assert_eq!(fixture.call_as(Role::Agent, read).await.is_ok(), is_allowed);
    }
    let errors = fixture.import("name,identity.web-us\nEve,eve\n").await.errors;
    assert_eq!(errors.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn person_who_writes_from_a_claimed_identity_gets_their_own_profile_and_is_not_erased() {
    let fixture = Fixture::new();
    let eve = fixture.id_of("c1-3").await;
    fixture.add(Role::Agent, &eve, identity(MAIL, false)).await.unwrap();
    let erase = || EraseCustomerRequest {
        request_id: fixture.id(),
        customer_id: eve.clone(),
        reason: "request 8".to_owned(),
        identity: None,
        match_ids: Vec::new(),
    };
    assert_eq!(fixture.call(erase()).await.unwrap_err().reason(), ErrorReason::NotAllowed);
    let ann = fixture.id_of("c1-2").await;
    assert_ne!(ann, eve);
    assert_eq!(fixture.call(erase()).await.unwrap().identities, 1);
    assert!(!fixture.others.0.lock().contains(&"c1-2".to_owned()));
    assert_eq!(fixture.id_of(MAIL).await, ann);
}

#[tokio::test(start_paused = true)]
async fn customer_with_only_hidden_requests_is_not_found_listed_or_claimed() {
    let fixture = Fixture::new();
    fixture.import("name,identity.web-de,identity.app-us\nBob,bob,silent\n").await;
    let customer_id = fixture.id_of("web-de:bob").await;
    let get = GetCustomerRequest { customer_id: customer_id.clone(), ..Default::default() };
    let refused = fixture.call_as(Role::Agent, get).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotFound);
    let refused = fixture.call_as(Role::Agent, GetCrmRecordsRequest { customer_id }).await;
    assert_eq!(refused.unwrap_err().reason(), ErrorReason::NotFound);
    let listed = fixture.call_as(Role::Agent, SearchCustomersRequest::default()).await;
    assert!(listed.unwrap().customers.is_empty());
    let own = fixture.id_of("c1-3").await;
    // The second has no request, but `ALREADY_EXISTS` would name its hidden profile.
    for address in ["web-de:zoe", "app-us:silent"] {
        let claimed = fixture.add(Role::Agent, &own, identity(address, false)).await;
        assert_eq!(claimed, Err(ErrorReason::PermissionDenied), "{address}");
    }
}

#[tokio::test(start_paused = true)]
async fn identity_has_one_profile_and_one_residency() {
    let fixture = Fixture::new();
    let ann = fixture.id_of("c1-2").await;
    let eve = fixture.id_of("c1-3").await;
    let taken = fixture.add(Role::Admin, &eve, identity(MAIL, true)).await;
    assert_eq!(taken, Err(ErrorReason::AlreadyExists));
    let abroad = fixture.add(Role::Admin, &ann, identity("web-cn:a", true)).await;
    assert_eq!(abroad, Err(ErrorReason::NotAllowed));
}

#[tokio::test(start_paused = true)]
async fn staff_outside_the_residency_find_no_profile() {
    let fixture = Fixture::new();
    fixture.import("identity.web-cn\nli\n").await;
    for (agent, expected) in [("li-wei", 1), ("felix-braun", 0)] {
        let found = fixture.node.call_as(agent_principal(agent), SearchCustomersRequest::default());
        assert_eq!(found.await.unwrap().customers.len(), expected, "{agent}");
    }
}

#[tokio::test(start_paused = true)]
async fn merge_proves_nothing_and_unmerge_restores_both_profiles() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let ann = fixture.id_of(MAIL).await;
    let eve = fixture.get("c1-3").await.unwrap();
    fixture.merge(&ann, &eve.customer_id).await.unwrap();
    assert_eq!(fixture.id_of("c1-3").await, ann);
    assert_eq!(fixture.proven("web-us:eve").await, []);
    assert_eq!(fixture.level("web-us:eve").await.unwrap(), "gold");
    assert!(fixture.merge(&eve.customer_id, &ann).await.is_err());
    let unmerge = UnmergeCustomerRequest {
        request_id: fixture.id(),
        merged_customer_id: eve.customer_id.clone(),
    };
    for _ in 0..2 {
        fixture.call(unmerge.clone()).await.unwrap();
    }
    assert_eq!(fixture.get("c1-3").await.unwrap(), eve);
    assert_eq!(fixture.level("web-us:eve").await.unwrap(), "");
    assert_eq!(fixture.get(MAIL).await.unwrap().identities.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn level_reaches_a_cell_that_was_down() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let update = UpdateCustomerRequest {
        request_id: fixture.id(),
        customer_id: fixture.id_of(MAIL).await,
        revision: 1,
        ..Default::default()
    };
    assert!(fixture.call_as(Role::Agent, update.clone()).await.is_err());
    fixture.memory.groups[2].set_quorum(false);
    fixture.call(update).await.unwrap();
    fixture.memory.groups[2].set_quorum(true);
    fixture.clock.advance_ms(5_000);
    while fixture.level(MAIL).await.unwrap() == "gold" {
        fixture.changed(2).await;
    }
}

fn write_as(fixture: &Fixture, kind: engine::author::Kind, text: &str) {
    let mut message = engine::Message { text: text.to_owned(), ..Default::default() };
    message.author.get_or_insert_default().set_kind(kind);
    fixture.items.lock().push(engine::TranscriptItem {
        content: Some(engine::transcript_item::Content::Message(message)),
        ..Default::default()
    });
}

#[tokio::test(start_paused = true)]
async fn code_verifies_within_five_attempts_and_never_by_email() {
    for (conversation, guesses, is_proven) in
        [("c1-1", 4, true), ("c1-1", 5, false), ("c1-2", 0, false)]
    {
        let fixture = Fixture::new();
        let customer_id = fixture.id_of(conversation).await;
        let phone = "sms-us:+15550100199";
        let added = fixture.add(Role::Agent, &customer_id, identity(phone, false));
        added.await.unwrap();
        let send = SendVerificationCodeRequest {
            request_id: fixture.id(),
            customer_id: customer_id.clone(),
            identity: key(phone),
        };
        fixture.call(send).await.unwrap();
        let digits =
            fixture.others.0.lock()[0].replace(|character: char| !character.is_ascii_digit(), "");
        write_as(&fixture, engine::author::Kind::Customer, &format!("{phone} 0000000 {digits}"));
        for code in std::iter::repeat_n("0000000", guesses).chain([digits.as_str()]) {
            let confirm = ConfirmVerificationCodeRequest {
                request_id: fixture.id(),
                customer_id: customer_id.clone(),
                identity: key(phone),
                code: code.to_owned(),
                conversation_id: conversation.to_owned(),
            };
            assert_eq!(fixture.call(confirm).await.is_ok(), is_proven && code == digits);
        }
        assert_eq!(fixture.proven(phone).await.len(), usize::from(is_proven));
    }
}

#[tokio::test(start_paused = true)]
async fn code_is_sent_three_times_and_expires_after_ten_minutes() {
    let fixture = Fixture::new();
    let customer_id = fixture.id_of("c1-1").await;
    let phone = "sms-us:+15550100199";
    fixture.add(Role::Agent, &customer_id, identity(phone, false)).await.unwrap();
    for is_sent in [true, true, true, false] {
        let send = SendVerificationCodeRequest {
            request_id: fixture.id(),
            customer_id: customer_id.clone(),
            identity: key(phone),
        };
        assert_eq!(fixture.call(send).await.is_ok(), is_sent);
    }
    let code =
        fixture.others.0.lock()[0].replace(|character: char| !character.is_ascii_digit(), "");
    write_as(&fixture, engine::author::Kind::Customer, &format!("{phone} {code}"));
    fixture.clock.advance_ms(10 * MINUTE_MS);
    let confirm = ConfirmVerificationCodeRequest {
        request_id: fixture.id(),
        customer_id,
        identity: key(phone),
        code,
        conversation_id: "c1-1".to_owned(),
    };
    assert_eq!(fixture.call(confirm).await.unwrap_err().reason(), ErrorReason::FieldInvalid);
}

#[tokio::test(start_paused = true)]
async fn agent_confirms_only_an_address_and_a_code_that_the_customer_wrote() {
    use engine::author::Kind;
    let fixture = Fixture::new();
    let customer_id = fixture.id_of("c1-1").await;
    let phone = "sms-us:+15550100199";
    let added = fixture.add(Role::Agent, &customer_id, identity(phone, false));
    added.await.unwrap();
    let send = SendVerificationCodeRequest {
        request_id: fixture.id(),
        customer_id: customer_id.clone(),
        identity: key(phone),
    };
    fixture.call_as(Role::Agent, send).await.unwrap();
    let code =
        fixture.others.0.lock()[0].replace(|character: char| !character.is_ascii_digit(), "");
    let spaced = format!("It is {} {}.", &code[..3], &code[3..]);
    for (kind, text, proven) in [
        (Kind::Agent, spaced.as_str(), 0),
        (Kind::Customer, spaced.as_str(), 0),
        (Kind::Agent, "Is your number 555 010 0199?", 0),
        (Kind::Customer, "My number is 555 010 0199.", 1),
    ] {
        write_as(&fixture, kind, text);
        let confirm = ConfirmVerificationCodeRequest {
            request_id: fixture.id(),
            customer_id: customer_id.clone(),
            identity: key(phone),
            code: code.clone(),
            conversation_id: "c1-1".to_owned(),
        };
        assert_eq!(fixture.call_as(Role::Agent, confirm).await.is_ok(), proven == 1);
        assert_eq!(fixture.proven(phone).await.len(), proven);
    }
}

#[tokio::test(start_paused = true)]
async fn claimed_identity_blocks_an_export_and_gains_nothing_from_a_merge() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let ann = fixture.id_of(MAIL).await;
    let eve = fixture.id_of("c1-3").await;
    let claimed = "mail-us:victim@example.com";
    let added = fixture.add(Role::Agent, &eve, identity(claimed, false));
    added.await.unwrap();
    let export = ExportCustomerRequest { customer_id: eve.clone(), ..Default::default() };
    let refused = fixture.call(export.clone()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotAllowed);
    fixture.merge(&ann, &eve).await.unwrap();
    assert_eq!(fixture.level(claimed).await.unwrap(), "");
    assert!(fixture.call(export).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn search_finds_prefixes_and_chinese_names_and_pages_through_all_cells() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    for (query, count) in [("小明", 1), ("AN 王", 1), ("ann@ex", 1), ("ann bob", 0)] {
        let query = query.to_owned();
        let found = fixture.call(SearchCustomersRequest { query, ..Default::default() }).await;
        assert_eq!(found.unwrap().customers.len(), count);
    }
    let rows = Vec::from_iter((0..30).map(|n| format!("x{n},\n,x{n}\n"))).concat();
    fixture.import(&format!("identity.web-us,identity.web-de\n{rows}")).await;
    for (query, count) in [("", 61), ("x", 60)] {
        let query = query.to_owned();
        let mut request = SearchCustomersRequest { query, ..Default::default() };
        let first = fixture.call(request.clone()).await.unwrap();
        request.page_token = first.next_page_token;
        let second = fixture.call(request).await.unwrap();
        assert_eq!(first.customers.len() + second.customers.len(), count);
        assert_eq!(second.next_page_token, "");
    }
}

#[tokio::test(start_paused = true)]
async fn search_by_ids_returns_only_those_profiles_that_exist() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    fixture.import("name,identity.web-de\nBob,bob\n").await;
    let ann = fixture.id_of(MAIL).await;
    let customer_ids = vec![ann.clone(), "cus_1_0".to_owned()];
    let mut request = SearchCustomersRequest { customer_ids, ..Default::default() };
    let found = fixture.call(request.clone()).await.unwrap().customers;
    assert_eq!(Vec::from_iter(found.into_iter().map(|customer| customer.customer_id)), [ann]);
    request.query = "bob".to_owned();
    assert!(fixture.call(request).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn spellings_of_a_name_find_each_other_across_pages() {
    let fixture = Fixture::new();
    let names = [
        "Müller",
        "Mueller",
        "Bauermüller",
        "張偉",
        "张伟",
        "Muller",
        "José Ramón de los Ángeles Pérez García",
    ];
    let rows = (0..105).map(|n| format!("{},x{n}\n", names[n % names.len()]));
    let rows = String::from_iter(rows);
    fixture.import(&format!("name,identity.web-de\n{rows}")).await;
    for (query, count) in [
        ("MÜLL", 30),
        ("mueller", 30),
        ("bauermueller", 15),
        ("张伟", 30),
        ("偉", 30),
        ("muller", 30),
        ("jose garcia", 15),
        ("josé", 15),
        ("múller", 30),
        ("josè gárcia", 15),
        ("m", 45),
    ] {
        let query = query.to_owned();
        let mut request = SearchCustomersRequest { query, ..Default::default() };
        let first = fixture.call(request.clone()).await.unwrap();
        let mut found = first.customers;
        request.page_token = first.next_page_token;
        while !request.page_token.is_empty() {
            let next = fixture.call(request.clone()).await.unwrap();
            found.extend(next.customers);
            request.page_token = next.next_page_token;
        }
        let ids = std::collections::BTreeSet::from_iter(
            found.iter().map(|customer| &customer.customer_id),
        );
        assert_eq!((found.len(), ids.len()), (count, count), "{request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn erasure_can_be_repeated_after_a_cell_failed() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let customer_id = fixture.id_of(MAIL).await;
    fixture.merge(&customer_id, &fixture.id_of("c1-3").await).await.unwrap();
    let export = ExportCustomerRequest { customer_id: customer_id.clone(), ..Default::default() };
    assert!(fixture.call(export).await.unwrap().records_json.contains("c1-3"));
    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        customer_id,
        reason: "request 7".to_owned(),
        identity: None,
        match_ids: Vec::new(),
    };
    fixture.memory.groups[2].set_quorum(false);
    assert!(fixture.call(erase.clone()).await.is_err());
    fixture.memory.groups[2].set_quorum(true);
    for _ in 0..2 {
        assert_eq!(fixture.call(erase.clone()).await.unwrap().identities, 3);
    }
    for (number, text) in (1..).zip(CONVERSATIONS) {
        assert!(fixture.others.0.lock().contains(&format!("c1-{number}")));
        assert!(fixture.get(text).await.is_err() && fixture.level(text).await.is_none());
        let id = hash_of(&at(text));
        let tombstone = fixture.context.store.get::<erasures::Tombstone>(1, &id).await.unwrap();
        let tombstone = tombstone.unwrap().value.encode_to_vec();
        assert!(Tombstone::decode(&*tombstone).unwrap().erased_wall_ms > 0);
    }
    let listed = fixture.call(SearchCustomersRequest::default()).await.unwrap();
    assert_eq!(listed.customers, []);
}

#[tokio::test(start_paused = true)]
async fn erasure_that_failed_halfway_resumes_by_itself_and_keeps_no_identity() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let customer_id = fixture.id_of(MAIL).await;
    let cell = cell_of(&customer_id).unwrap();
    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        customer_id: customer_id.clone(),
        reason: "request 12".to_owned(),
        identity: None,
        match_ids: Vec::new(),
    };
    // Only the request for the purge needs the control group.
    fixture.memory.groups[0].set_quorum(false);
    assert_eq!(fixture.call(erase).await.unwrap_err().reason(), ErrorReason::OutcomeUnknown);
    let job = async || fixture.context.store.get::<ErasureJob>(cell, &customer_id).await.unwrap();
    assert!(job().await.unwrap().value.identities.is_empty());
    fixture.memory.groups[0].set_quorum(true);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(job().await.is_none() && fixture.get(MAIL).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn restore_applies_only_the_erasures_that_its_backup_lacks() {
    let fixture = Fixture::new();
    fixture.import("identity.web-us\nlost\nreturned\n").await;
    let erased_wall_ms = fixture.context.now_ms();
    let tombstones = ["web-us:lost", "web-us:returned", "web-us:unknown"]
        .map(|text| erasures::Tombstone { erased_wall_ms, id: hash_of(&at(text)) });
    let store = &fixture.context.store;
    let mut known = Transaction::default();
    known.put(&tombstones[1]);
    store.commit(1, known).await.unwrap();
    let mut restored = Transaction::default();
    restored.put(&RestoredErasures { id: "backup/0".to_owned(), tombstones: tombstones.to_vec() });
    store.commit(0, restored).await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(fixture.get("web-us:lost").await.is_err());
    assert!(fixture.get("web-us:returned").await.is_ok());
    assert!(store.get::<erasures::Tombstone>(1, &tombstones[2].id).await.unwrap().is_some());
    assert!(store.get::<RestoredErasures>(0, "backup/0").await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn only_an_identity_without_a_profile_is_exported_and_erased_by_itself() {
    let fixture = Fixture::new();
    fixture.import(ANN).await;
    let export = |text| ExportCustomerRequest { identity: key(text), ..Default::default() };
    let erase = |text| EraseCustomerRequest {
        request_id: fixture.id(),
        customer_id: String::new(),
        reason: "request 9".to_owned(),
        identity: key(text),
        match_ids: Vec::new(),
    };
    assert_eq!(fixture.call(export(MAIL)).await.unwrap_err().reason(), ErrorReason::FieldInvalid);
    assert_eq!(fixture.call(erase(MAIL)).await.unwrap_err().reason(), ErrorReason::FieldInvalid);

    let exported = fixture.call(export(CONVERSATIONS[2])).await.unwrap();
    assert!(exported.customer.is_none() && exported.records_json.contains("c1-3"));
    assert_eq!(fixture.call(erase(CONVERSATIONS[2])).await.unwrap().identities, 1);
    assert!(fixture.others.0.lock().contains(&"c1-3".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn number_matches_its_other_spellings_and_only_maybe_on_an_account_without_an_adapter() {
    let fixture = Fixture::new();
    fixture.add_account("whatsapp-us", "whatsapp", "web-us");
    let matches = async || {
        let identity =
            Some(IdentityKey { account: String::new(), address: "+1 555 010 0199".into() });
        let list = ListCustomerMatchesRequest { identity, ..Default::default() };
        let found = fixture.call(list).await.unwrap().matches.into_iter();
        Vec::from_iter(found.map(|found| (found.identities[0].account.clone(), found.confirmed)))
    };
    fixture.add_ended("whatsapp-us:15550100199");
    assert_eq!(matches().await, [("whatsapp-us".to_owned(), true)]);
    *fixture.others.2.lock() = true;
    assert_eq!(matches().await, [("whatsapp-us".to_owned(), false)]);
}

#[tokio::test(start_paused = true)]
async fn profile_that_only_claims_an_erased_address_keeps_the_rest() {
    let fixture = Fixture::new();
    let eve = fixture.id_of("c1-3").await;
    let claimed = "mail-us:victim@example.com";
    fixture.add(Role::Agent, &eve, identity(claimed, false)).await.unwrap();
    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        reason: "request 13".to_owned(),
        identity: Some(IdentityKey { account: String::new(), address: at(claimed).customer }),
        ..Default::default()
    };
    assert_eq!(fixture.call(erase.clone()).await.unwrap().identities, 1);
    assert_eq!(fixture.get("c1-3").await.unwrap().identities, [identity("web-us:eve", false)]);

    // A late repeat does not reach the customer who has returned.
    fixture.add_ended(claimed);
    assert_eq!(fixture.call(erase).await.unwrap().identities, 1);
    assert_eq!(*fixture.others.0.lock(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn profile_that_an_address_leads_to_leaves_out_what_it_only_claims() {
    let fixture = Fixture::new();
    let ann = fixture.id_of("c1-2").await;
    fixture.add(Role::Agent, &ann, identity("web-us:eve", false)).await.unwrap();
    let identity = Some(IdentityKey { account: String::new(), address: at(MAIL).customer });

    let export = ExportCustomerRequest { identity: identity.clone(), ..Default::default() };
    let exported = fixture.call(export).await.unwrap().conversations;
    assert_eq!(Vec::from_iter(exported.iter().map(|found| &found.conversation_id)), ["c1-2"]);

    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        reason: "request 14".to_owned(),
        identity,
        ..Default::default()
    };
    assert_eq!(fixture.call(erase).await.unwrap().identities, 1);
    assert!(fixture.get(MAIL).await.is_err());
    assert!(!fixture.others.0.lock().contains(&"c1-3".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn erasure_of_an_unknown_identity_reports_that_nothing_was_found() {
    let fixture = Fixture::new();
    fixture.context.extensions.personal_data.lock().clear();
    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        customer_id: String::new(),
        reason: "request 10".to_owned(),
        identity: key("web-us:misspelled"),
        match_ids: Vec::new(),
    };
    assert_eq!(fixture.call(erase).await.unwrap().identities, 0);
}

#[tokio::test(start_paused = true)]
async fn address_is_listed_exported_and_erased_in_a_cluster_without_accounts() {
    let fixture = Fixture::new();
    fixture.edit_routing(|config| config.channel_accounts.clear());
    let identity = Some(IdentityKey { account: String::new(), address: at(MAIL).customer });

    let list = ListCustomerMatchesRequest { identity: identity.clone(), ..Default::default() };
    assert_eq!(fixture.call(list).await.unwrap().matches, []);

    let export = ExportCustomerRequest { identity: identity.clone(), ..Default::default() };
    assert_eq!(fixture.call(export).await.unwrap().conversations, []);

    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        reason: "request 15".to_owned(),
        identity,
        ..Default::default()
    };
    assert_eq!(fixture.call(erase).await.unwrap().identities, 0);
}

#[tokio::test(start_paused = true)]
async fn change_within_one_cell_is_one_transaction_that_includes_the_pointers() {
    let fixture = Fixture::new();
    fixture.import("level,identity.app-us\ngold,ann\n").await;
    let ann = fixture.id_of("app-us:ann").await;
    let eve = fixture.id_of("c1-3").await;
    let cell = fixture.context.store.replica(1).unwrap();
    let before = cell.records().revision();

    fixture.add(Role::Admin, &ann, identity("web-us:ann", true)).await.unwrap();
    assert_eq!(fixture.level("web-us:ann").await.unwrap(), "gold");
    fixture.merge(&ann, &eve).await.unwrap();
    assert_eq!(fixture.level("web-us:eve").await.unwrap(), "gold");
    let unmerge = UnmergeCustomerRequest { request_id: fixture.id(), merged_customer_id: eve };
    fixture.call(unmerge).await.unwrap();
    assert_eq!(fixture.level("web-us:eve").await.unwrap(), "");
    let remove = RemoveIdentityRequest {
        request_id: fixture.id(),
        customer_id: ann,
        identity: key("web-us:ann"),
    };
    fixture.call(remove).await.unwrap();
    assert_eq!(fixture.level("web-us:ann").await, None);

    assert_eq!(cell.records().revision(), before + 4);
}

#[tokio::test(start_paused = true)]
async fn only_one_of_two_concurrent_changes_gets_an_identity() {
    // The profiles are in the identity's cell, or in another.
    for (first, second) in [("c1-1", "c1-3"), ("c1-1", "c1-2"), ("c1-2", "c1-1")] {
        let fixture = Fixture::new();
        let service = &fixture.service;
        let mut prepared = Vec::new();
        for conversation in [first, second] {
            let id = fixture.id_of(conversation).await;
            let found = service.read(&id).await.unwrap().unwrap();
            let mut profile = found.value.clone();
            profile.add(&at("web-us:new")).unwrap();
            prepared.push((cell_of(&id).unwrap(), service.save(Some(&found), profile, &[]).await));
        }

        let mut commits = 0;
        for (cell, writes) in prepared {
            if let Ok(writes) = writes {
                commits += u32::from(service.commit(cell, writes).await.is_ok());
            }
        }
        assert_eq!(commits, 1, "{first}, {second}");
    }
}

/// A service that stores its data again for as long as the customer has no tombstone.
struct Translator {
    context: ServiceContext,
    has_data: Mutex<bool>,
}

#[dyn_async::dyn_async]
impl PersonalData for Translator {
    async fn export(
        &self,
        _: &DataSubject,
    ) -> Result<Vec<(&'static str, serde_json::Value)>, Refusal> {
        Ok(Vec::new())
    }
    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let id = hash_of(&subject.identity);
        let tombstone = self.context.store.get::<erasures::Tombstone>(1, &id).await?;
        *self.has_data.lock() = tombstone.is_none();
        Ok(())
    }

    async fn redact(&self, _: &DataSubject, _: &kit::Redaction) -> Result<(), Refusal> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn data_that_is_stored_during_an_erasure_is_erased() {
    let fixture = Fixture::new();
    let translator =
        Arc::new(Translator { context: fixture.context.clone(), has_data: Mutex::new(true) });
    let data = Arc::downgrade(&(translator.clone() as Arc<dyn PersonalData>));
    fixture.context.extensions.personal_data.lock().push(data);
    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        customer_id: fixture.id_of("c1-3").await,
        reason: "request 8".to_owned(),
        identity: None,
        match_ids: Vec::new(),
    };
    fixture.call(erase).await.unwrap();
    assert!(!*translator.has_data.lock());
}

#[tokio::test(start_paused = true)]
async fn change_of_a_profile_replaces_a_pointer_that_a_restore_has_lost() {
    let node = Fixture::new();
    node.import(ANN).await;
    let id = node.id_of(MAIL).await;
    let mut writes = Transaction::default();
    writes.delete::<Pointer>(&hash_of(&at(MAIL)));
    node.context.store.commit(2, writes).await.unwrap();
    assert!(node.get(MAIL).await.is_err());
    let other = identity("web-us:ann", false);
    node.add(Role::Admin, &id, other).await.unwrap();
    assert_eq!(node.id_of(MAIL).await, id);
}

#[tokio::test(start_paused = true)]
async fn every_open_thread_is_exported_and_ended_even_one_that_opens_during_the_erasure() {
    let fixture = Fixture::new();
    *fixture.open.lock() = vec!["c1-10".to_owned(), "c1-11".to_owned()];
    let identity = key("web-us:bob");
    let export = ExportCustomerRequest { identity: identity.clone(), ..Default::default() };
    assert!(fixture.call(export).await.unwrap().records_json.contains("c1-10,c1-11"));
    let erase = EraseCustomerRequest {
        request_id: fixture.id(),
        customer_id: String::new(),
        reason: "request 11".to_owned(),
        identity,
        match_ids: Vec::new(),
    };
    fixture.call(erase).await.unwrap();
    assert!(fixture.open.lock().is_empty());
}
