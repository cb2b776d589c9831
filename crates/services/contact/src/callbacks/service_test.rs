//! Tests for `CallbackService`, with a fake engine.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use kit::block_list::{BLOCK_KIND, Blocked};
use kit::testing::FixedStaff;
use kit::{CONTROL_GROUP, DataSubject, Event, Transaction, testing};
use parking_lot::Mutex;
use ports::requests::errors::refusal;
use ports::requests::methods::Handlers;
use proto_api::rpc::Rpc;
use proto_api::v1::{self as api, ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use records::{Key, Record, Txn};
use reports::regions::v1::{RegionProfile, RegionTimes, SetRegionProfileRequest};
use service_testkit::{SAMPLE_ROUTING, TestNode, customer_principal, deref_to_node, root_as};
use tickets::testing::Neighbors;

use crate::callbacks::request::ANONYMOUS_PER_NUMBER_MAX;
use crate::callbacks::stored::Settings;
use crate::callbacks::{register, v1};
use crate::incidents;

const ACCOUNT: &str = "web-de";

/// The engine.
#[derive(Default)]
struct World {
    conversations: Mutex<Vec<api::ConversationSummary>>,
}

impl World {
    fn open(&self, request: &api::OpenRequest) -> api::OpenResponse {
        let mut all = self.conversations.lock();
        let known = all.iter().position(|conversation| conversation.customer == request.customer);
        let conversation_id = format!("c1-{}", known.unwrap_or(all.len()) + 1);
        all.extend(known.is_none().then(|| api::ConversationSummary {
            conversation_id: conversation_id.clone(),
            account: request.account.clone(),
            customer: request.customer.clone(),
            queue: "account-de".to_owned(),
            asynchronous: request.asynchronous,
            verified: request.verified,
            ..Default::default()
        }));
        api::OpenResponse { conversation_id, ..Default::default() }
    }

    /// Runs `action` on a conversation, unless the caller is another customer.
    fn with<R>(
        &self,
        id: &str,
        call: &ForwardCall,
        action: impl FnOnce(&mut api::ConversationSummary) -> R,
    ) -> Result<R, Refusal> {
        let mut all = self.conversations.lock();
        let caller = kit::principal(call)?;
        let found = all.iter_mut().find(|conversation| conversation.conversation_id == id);
        let found = found.filter(|conversation| {
            caller.role() == Role::Admin || caller.name == conversation.customer
        });
        (found.map(action)).ok_or_else(|| refusal(ErrorReason::ConversationNotFound, "not found"))
    }
}

fn engine(handlers: &mut Handlers<Arc<World>>) {
    handlers.add::<api::OpenRequest>(|world, request, _| Box::pin(ready(Ok(world.open(request)))));
    handlers.add::<api::GetTranscriptRequest>(|world, request, call| {
        Box::pin(ready(world.with(&request.conversation_id, call, |_| Default::default())))
    });
    handlers.add::<api::GetConversationRequest>(|world, request, call| {
        let read = |conversation: &mut api::ConversationSummary| api::GetConversationResponse {
            conversation: Some(conversation.clone()),
            ..Default::default()
        };
        Box::pin(ready(world.with(&request.conversation_id, call, read)))
    });
    handlers.add::<api::KeepWaitingRequest>(|world, request, call| {
        let kept = world
            .with(&request.conversation_id, call, |conversation| conversation.asynchronous = true);
        Box::pin(ready(kept.map(|()| Default::default())))
    });
    handlers.add::<api::SendRequest>(|world, request, call| {
        let sent = world
            .with(&request.conversation_id, call, |conversation| conversation.last_sequence += 1);
        Box::pin(ready(sent.map(|()| Default::default())))
    });
}

struct Fixture {
    node: TestNode,
    world: Arc<World>,
}

deref_to_node!(Fixture);

fn visitor(name: &str) -> Principal {
    customer_principal(ACCOUNT, name)
}

fn call_me(conversation_id: &str) -> v1::RequestCallbackRequest {
    v1::RequestCallbackRequest {
        request_id: "request".to_owned(),
        conversation_id: conversation_id.to_owned(),
        phone: "+49 69 1234567".to_owned(),
        text: "Please call".to_owned(),
        ..Default::default()
    }
}

impl Fixture {
    /// Starts the service with phone callbacks on [`ACCOUNT`].
    fn new() -> Self {
        let fixture = Self::without_phone();
        let mut writes = Transaction::default();
        writes.put(&Settings { account: ACCOUNT.to_owned(), phone: true });
        fixture.memory.groups[CONTROL_GROUP as usize].commit(writes);
        fixture
    }

    fn without_phone() -> Self {
        let mut node = TestNode::with_routing(SAMPLE_ROUTING);
        let world = Arc::new(World::default());
        node.serve_engine(&[engine], world.clone());

        let (context, registry) = (&node.context, &mut node.registry);
        let staff = Arc::new(FixedStaff(&[("root", Role::Admin)]));
        let lower = Neighbors::start(context, registry, &node.memory, staff.clone());
        let deps = crate::testing::deps(context, registry, &lower, staff);
        let register_incidents =
            |context: &_, registry: &mut _| incidents::register(context, registry, &deps);
        let incidents = testing::as_neighbor(context, registry, register_incidents);
        incidents::keep_board_current(context, incidents.clone());
        register(context, registry, &deps, incidents);
        node.start_runner();
        Self { node, world }
    }

    /// Opens an incident on [`ACCOUNT`] whose playbook offers callbacks, and returns its ID.
    async fn open_incident(&self) -> String {
        use crate::incidents::v1::*;

        let name = "calls".to_owned();
        let playbook =
            Some(Playbook { name: name.clone(), offer_callbacks: true, ..Default::default() });
        self.node.call(SetPlaybookRequest { playbook, ..Default::default() }).await.unwrap();
        let details = Some(IncidentDetails {
            title: "Outage".to_owned(),
            kind: IncidentKind::PrCrisis.into(),
            severity: Severity::Major.into(),
            scope: Some(IncidentScope { accounts: vec![ACCOUNT.to_owned()], ..Default::default() }),
            playbook: name,
            ..Default::default()
        });
        self.node
            .call(OpenIncidentRequest { details, ..Default::default() })
            .await
            .unwrap()
            .incident_id
    }

    async fn call<R: Rpc>(&self, by: Principal, request: &R) -> Result<R::Response, ErrorReason> {
        self.try_as(by, request.clone()).await
    }

    async fn listed(&self, by: Principal) -> Vec<v1::Callback> {
        let listed = self.call(by, &v1::ListCallbacksRequest::default()).await;
        listed.unwrap().callbacks
    }
}

#[tokio::test(start_paused = true)]
async fn only_its_customer_turns_a_waiting_conversation_into_a_callback() {
    let fixture = Fixture::new();
    fixture.world.open(&api::OpenRequest {
        account: ACCOUNT.to_owned(),
        customer: "ann".to_owned(),
        ..Default::default()
    });
    let foreign = fixture.call(visitor("bob"), &call_me("c1-1")).await;
    assert_eq!(foreign, Err(ErrorReason::ConversationNotFound));
    for _ in 0..2 {
        fixture.call(visitor("ann"), &call_me("c1-1")).await.unwrap();
    }
    let found = fixture.world.conversations.lock()[0].clone();
    assert_eq!((found.asynchronous, found.last_sequence), (true, 1));
    assert_eq!(fixture.listed(root_as(Role::Admin)).await[0].phone, "+49691234567");
    let limited = Principal { queues: vec!["other".to_owned()], ..root_as(Role::Supervisor) };
    assert_eq!(fixture.listed(limited).await, []);
}

#[tokio::test(start_paused = true)]
async fn incident_offers_calls_that_the_settings_do_not() {
    let fixture = Fixture::without_phone();
    let offered = async || {
        fixture.pass(0).await;
        let ask = v1::GetCallbackOfferRequest::default();
        let offer = fixture.call(visitor("ann"), &ask).await.unwrap();
        [offer.phone, offer.suggested]
    };
    let incident_id = fixture.open_incident().await;
    assert_eq!(offered().await, [true; 2]);
    let resolve = incidents::v1::ResolveIncidentRequest { incident_id, ..Default::default() };
    fixture.node.call(resolve).await.unwrap();
    assert_eq!(offered().await, [false; 2]);

    let refused = fixture.call(visitor("ann"), &call_me("")).await;
    assert_eq!(refused, Err(ErrorReason::NotAllowed));
    assert!(fixture.world.conversations.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn region_suggests_a_callback_after_its_wait() {
    let fixture = Fixture::without_phone();
    let profile = Some(RegionProfile {
        name: "Germany".to_owned(),
        time_zone: "Europe/Berlin".to_owned(),
        suggests_callback: true,
        overrides: Some(RegionTimes { callback_after_s: 60, ..Default::default() }),
        ..Default::default()
    });
    let region =
        SetRegionProfileRequest { region: "fra".to_owned(), profile, ..Default::default() };
    fixture.node.call(region).await.unwrap();

    let set = v1::SetCallbackSettingsRequest {
        request_id: "set".to_owned(),
        account: ACCOUNT.to_owned(),
        settings: Some(v1::CallbackSettings { phone: true }),
        revision: 0,
    };
    fixture.call(root_as(Role::Admin), &set).await.unwrap();
    let opened = fixture.world.open(&api::OpenRequest {
        account: ACCOUNT.to_owned(),
        customer: "ann".to_owned(),
        ..Default::default()
    });
    let conversation_id = opened.conversation_id;
    let ask = v1::GetCallbackOfferRequest { conversation_id };
    for (waited_ms, is_suggested) in [(59_000, false), (60_000, true)] {
        fixture.world.conversations.lock()[0].waited_ms = waited_ms;
        let offer = fixture.call(visitor("ann"), &ask).await.unwrap();
        assert_eq!(offer.suggested, is_suggested);
    }
}

#[tokio::test(start_paused = true)]
async fn bad_requests_open_nothing() {
    let fixture = Fixture::new();
    type Breakage = fn(&mut v1::RequestCallbackRequest, &mut Principal);
    let breakages: [(Breakage, _); 7] = [
        (|request, _| request.phone = "069 123".into(), ErrorReason::FieldInvalid),
        (|request, _| request.phone.clear(), ErrorReason::FieldInvalid),
        (|request, _| request.phone = "+351 760 123 456".into(), ErrorReason::FieldInvalid),
        (|request, _| request.phone = "+49 0900 1234567".into(), ErrorReason::FieldInvalid),
        (|request, _| request.text.clear(), ErrorReason::MessageEmpty),
        (|request, _| request.customer = "bob".into(), ErrorReason::PermissionDenied),
        (|_, by| by.account = "mail-de".into(), ErrorReason::PermissionDenied),
    ];
    for (breakage, reason) in breakages {
        let mut request = call_me("");
        let mut by = visitor("ann");
        breakage(&mut request, &mut by);
        assert_eq!(fixture.call(by, &request).await, Err(reason));
    }
    assert!(fixture.world.conversations.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn blocked_number_gets_no_callback() {
    let fixture = Fixture::new();
    let key = Key::new(BLOCK_KIND, &Blocked::Phone("+49691234567").id());
    let puts = vec![Record::new(key, Vec::new())];
    fixture.memory.groups[0].apply(&Txn { puts, quota_bytes: u64::MAX, ..Txn::default() });
    assert_eq!(fixture.call(visitor("ann"), &call_me("")).await, Err(ErrorReason::NotAllowed));
    assert!(fixture.world.conversations.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn anonymous_callbacks_to_one_number_are_limited_until_one_ends() {
    let fixture = Fixture::new();
    for index in 0..ANONYMOUS_PER_NUMBER_MAX {
        let by = visitor(&format!("v{index}"));
        fixture.call(by, &call_me("")).await.unwrap();
    }
    let refused = fixture.call(visitor("ann"), &call_me("")).await;
    assert_eq!(refused, Err(ErrorReason::ResourceExhausted));
    let closed = Event {
        kind: "conversation.closed".to_owned(),
        subject: "c1-1".to_owned(),
        ..Event::default()
    };
    fixture.memory.groups[1].append_event(closed, fixture.context.now_ms());
    tokio::time::sleep(Duration::from_secs(3)).await;
    fixture.call(visitor("ann"), &call_me("")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn nearly_full_disks_refuse_anonymous_callbacks_first() {
    let fixture = Fixture::new();
    testing::leave_room_for_staff_only(&fixture.context.store, 1).await;
    let refused = fixture.call(visitor("eve"), &call_me("")).await;
    assert_eq!(refused, Err(ErrorReason::ResourceExhausted));
    let verified = Principal { verified: true, ..visitor("ann") };
    fixture.call(verified, &call_me("")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn timer_notices_a_missed_end_and_erasure_deletes_the_callback() {
    let fixture = Fixture::new();
    fixture.call(visitor("ann"), &call_me("")).await.unwrap();
    fixture.world.conversations.lock()[0].set_state(api::ConversationState::Closed);
    fixture.clock.advance_ms(61_000);
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(fixture.listed(root_as(Role::Admin)).await, []);
    let service = fixture.context.extensions.personal_data.lock()[0].upgrade().unwrap();
    let subject =
        DataSubject { conversation_ids: vec!["c1-1".to_owned()], ..DataSubject::default() };
    assert_eq!(service.export(&subject).await.unwrap()[0].1["phone"], "+49691234567");
    service.erase(&subject).await.unwrap();
    assert_eq!(service.export(&subject).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn list_names_a_cell_that_does_not_respond() {
    let fixture = Fixture::new();
    fixture.memory.groups[2].set_quorum(false);
    let start = tokio::time::Instant::now();
    let request = v1::ListCallbacksRequest::default();
    let listed = fixture.call(root_as(Role::Admin), &request).await;
    assert_eq!(listed.unwrap().missing_cells.len(), 1);
    assert!(start.elapsed() <= kit::CELL_WAIT);
}

#[tokio::test(start_paused = true)]
async fn callback_in_a_customers_name_is_not_verified_and_their_own_is() {
    let fixture = Fixture::new();
    let ann = Principal { verified: true, ..visitor("ann") };
    fixture.call(ann, &call_me("")).await.unwrap();
    let for_bob = v1::RequestCallbackRequest {
        account: ACCOUNT.to_owned(),
        customer: "bob".to_owned(),
        ..call_me("")
    };
    fixture.call(root_as(Role::Admin), &for_bob).await.unwrap();
    for (id, verified) in [("c1-1", true), ("c1-2", false)] {
        let opened = fixture.context.api.conversation_as_system(id).await.unwrap();
        assert_eq!(opened.verified, verified, "{id}");
    }
}
