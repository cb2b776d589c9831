//! The service on in-memory stores, with fakes of the engine and of the other services.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use platform::memory::ManualClock;
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1 as api;
use proto_api::v1::{Attachment, ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{not_found, quorum_lost};
use requests::methods::Handlers;
use service_kit::testing::{FixedCluster, FixedStaff, MemoryStore, context, serve_api};
use service_kit::{
    Address, ChannelInfo, Channels, ClusterNode, ClusterView, ConversationTags, CustomerProfile,
    Customers, Dispatcher, Event, Files, KeptFiles, MINUTE_MS, Registry, Runner, Snapshot,
    not_allowed,
};
use types::ids::{AccountId, HoursId};
use types::routing_config::{HoursConfig, Residency, RoutingConfig};

use crate::{Service, Shared, v1};

/// An agent at the site `iad`.
pub(crate) const GRACE: &str = "grace-miller";
/// An agent at the site `fra`.
pub(crate) const FELIX: &str = "felix-braun";
const STAFF: FixedStaff = FixedStaff(&[
    (GRACE, Role::Agent),
    (FELIX, Role::Agent),
    ("sam", Role::Supervisor),
    ("sue", Role::Supervisor),
    ("root", Role::Admin),
]);

/// Puts the customers of German accounts in cell 2.
struct TwoCells(FixedCluster);

impl ClusterView for TwoCells {
    fn routing_config(&self) -> Option<Arc<RoutingConfig>> {
        self.0.routing_config()
    }
    fn first_cell(&self) -> Option<u32> {
        Some(1)
    }
    fn cell_for_customer(&self, account: &str, _: &str) -> Result<u32, Refusal> {
        Ok(1 + u32::from(account.ends_with("-de")))
    }
    fn previous_cells(&self, _: &str) -> Vec<u32> {
        Vec::new()
    }
    fn nodes(&self) -> Vec<ClusterNode> {
        self.0.nodes()
    }
}

/// The other services. Every conversation is Ann's on `mail-us`, which is the only account with an
/// adapter, and which is a verified identity of Ann on `web-us`. Zoe has a merged profile.
#[derive(Default)]
pub(crate) struct Others {
    pub(crate) sent: Mutex<Vec<String>>,
    pub(crate) opened: Mutex<Vec<api::OpenRequest>>,
    pub(crate) is_down: AtomicBool,
    /// True while the channel's reply window is closed.
    pub(crate) is_blocked: AtomicBool,
    /// True if an agent has answered and closed every conversation.
    pub(crate) is_answered: AtomicBool,
}

pub(crate) fn address(account: &str, customer: &str) -> Address {
    Address { account: account.to_owned(), customer: customer.to_owned() }
}

#[async_trait::async_trait]
impl Channels for Others {
    fn info(&self, account: &str) -> Option<ChannelInfo> {
        (account == "mail-us").then(ChannelInfo::default)
    }
    async fn send(&self, _: &Address, _: &str, text: &str) -> Result<(), Refusal> {
        if self.is_down.load(Ordering::Relaxed) {
            return Err(quorum_lost());
        }
        if self.is_blocked.load(Ordering::Relaxed) {
            return Err(not_allowed("the reply window is closed"));
        }
        self.sent.lock().push(text.to_owned());
        Ok(())
    }
    async fn reply_at(&self, _: &str, _: &Address) -> Result<(), Refusal> {
        Ok(())
    }
}

#[async_trait::async_trait]
impl Customers for Others {
    async fn find(&self, identity: &Address) -> Result<Option<CustomerProfile>, Refusal> {
        if identity.customer == "silent" {
            std::future::pending::<()>().await;
        }
        let merged = ["web-us", "mail-us", "mail-de"].map(|account| address(account, "zoe"));
        if merged.contains(identity) {
            return Ok(Some(CustomerProfile {
                level: "gold".to_owned(),
                identities: merged.into(),
                ..CustomerProfile::default()
            }));
        }
        Ok((*identity == address("web-us", "ann")).then(|| CustomerProfile {
            verified: vec![address("mail-us", "ann")],
            language: "de".to_owned(),
            ..CustomerProfile::default()
        }))
    }
}

#[async_trait::async_trait]
impl ConversationTags for Others {
    async fn get(&self, _: &str) -> Result<Vec<String>, Refusal> {
        Ok(vec!["refund".to_owned()])
    }
}

#[async_trait::async_trait]
impl Files for Others {
    fn size_bytes_max(&self) -> u64 {
        1_000
    }
    async fn put(&self, _: &Address, name: &str, _: Bytes) -> Result<Attachment, Refusal> {
        Err(not_found("file", name))
    }
    async fn get(&self, _: &Address, id: &str) -> Result<(Attachment, Bytes), Refusal> {
        Err(not_found("file", id))
    }
    fn url(&self, _: &Address, id: &str, _: u64) -> Result<String, Refusal> {
        Ok(format!("https://files/{id}"))
    }
}

#[async_trait::async_trait]
impl KeptFiles for Others {
    async fn keep(&self, _: &Address, id: &str, _: &str) -> Result<Attachment, Refusal> {
        Ok(Attachment { id: id.to_owned(), ..Attachment::default() })
    }
    async fn put_image(&self, name: &str, _: Bytes) -> Result<Attachment, Refusal> {
        Err(not_found("file", name))
    }
    async fn get_image(&self, id: &str) -> Result<(Attachment, Bytes), Refusal> {
        Err(not_found("file", id))
    }
    async fn delete_image(&self, _: &str) -> Result<(), Refusal> {
        Ok(())
    }
}

fn engine(handlers: &mut Handlers<Arc<Others>>) {
    handlers.add::<api::SupervisorServiceGetTranscriptRequest>(|others, request, _| {
        let message = api::Message {
            author: Some(api::Author {
                kind: api::author::Kind::Customer.into(),
                ..Default::default()
            }),
            text: "Still\nbroken".to_owned(),
            ..Default::default()
        };
        let content = Some(api::transcript_item::Content::Message(message));
        let mut response = api::SupervisorServiceGetTranscriptResponse {
            conversation: Some(api::ConversationSummary {
                conversation_id: request.conversation_id.clone(),
                account: "mail-us".to_owned(),
                customer: "ann".to_owned(),
                queue: "account-en".to_owned(),
                ..Default::default()
            }),
            items: vec![api::TranscriptItem { content, ..Default::default() }],
            ..Default::default()
        };
        if others.is_answered.load(Ordering::Relaxed) {
            let mut answer = api::Message::default();
            answer.author.get_or_insert_default().set_kind(api::author::Kind::Agent);
            response.items.push(api::TranscriptItem {
                wall_ms: u64::MAX,
                content: Some(api::transcript_item::Content::Message(answer)),
                ..Default::default()
            });
            response.conversation.get_or_insert_default().set_state(api::ConversationState::Closed);
        }
        Box::pin(async { Ok(response) })
    });
    handlers.add::<api::OpenRequest>(|others, request, _| {
        others.opened.lock().push(request.clone());
        let conversation_id = "c1-77".to_owned();
        Box::pin(async { Ok(api::OpenResponse { conversation_id, ..Default::default() }) })
    });
    handlers.add::<api::WhisperRequest>(|_, _, _| Box::pin(async { Ok(Default::default()) }));
}

pub(crate) struct Fixture {
    pub(crate) service: Shared,
    pub(crate) memory: Arc<MemoryStore>,
    pub(crate) others: Arc<Others>,
    clock: ManualClock,
    handlers: Handlers<Shared>,
    _engine: Arc<dyn Dispatcher>,
}

pub(crate) fn customer(account: &str, name: &str) -> Principal {
    Principal {
        role: Role::Customer.into(),
        account: account.to_owned(),
        name: name.to_owned(),
        ..Principal::default()
    }
}

pub(crate) fn staff(name: &str) -> Principal {
    STAFF.principal(name)
}

impl Fixture {
    /// Starts on Thursday at 00:00 UTC. The hours `office` are 09:00 to 17:00 UTC on weekdays, and
    /// only the site `fra` may serve the account `mail-de`.
    pub(crate) fn start() -> Self {
        Self::with(config::Config::default())
    }

    pub(crate) fn with(config: config::Config) -> Self {
        let mut env = platform::memory::env(1);
        let clock = ManualClock::default();
        env.clock = Arc::new(clock.clone());
        let (mut context, memory) = context(env, config);
        let mut routing = codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap();
        let office = HoursConfig {
            time_zone: "UTC".to_owned(),
            open: vec!["mon-fri 09:00-17:00".to_owned()],
        };
        routing.hours.insert(HoursId::new("office").unwrap(), office);
        let account =
            routing.channel_accounts.get_mut(&AccountId::new("mail-de").unwrap()).unwrap();
        account.residency = Residency::restricted_to([account.site.clone()].into());
        context.cluster = Arc::new(TwoCells(FixedCluster(Some(Arc::new(routing)))));
        let others = Arc::new(Others::default());
        let links = &context.links;
        links.channels.set(&(others.clone() as Arc<dyn Channels>));
        links.customers.set(&(others.clone() as Arc<dyn Customers>));
        (links.conversation_tags).set(&(others.clone() as Arc<dyn ConversationTags>));
        links.files.set(&(others.clone() as Arc<dyn Files>));
        links.kept_files.set(&(others.clone() as Arc<dyn KeptFiles>));
        let mut registry = Registry::default();
        crate::register(&context, &mut registry, Arc::new(STAFF));
        Runner::start(&context, registry.workers, registry.timers);
        Self {
            _engine: serve_api(&context, Handlers::new(&[engine]), others.clone()),
            service: Arc::new(Service { context, staff: Arc::new(STAFF) }),
            handlers: Handlers::new(crate::HANDLERS),
            memory,
            others,
            clock,
        }
    }

    pub(crate) async fn call_as<R: Rpc>(
        &self,
        caller: Principal,
        mut request: R,
    ) -> Result<R::Response, ErrorReason> {
        if let Some(id) = request.request_id_mut().filter(|id| id.is_empty()) {
            *id = self.service.context.env.random.uuid();
        }
        let call = ForwardCall { principal: Some(Box::new(caller)), ..ForwardCall::new(&request) };
        let result = decode_response(self.handlers.call(&self.service, &call).await);
        result.map_err(|refused: Refusal| refused.reason())
    }

    pub(crate) async fn call<R: Rpc>(
        &self,
        user: &str,
        request: R,
    ) -> Result<R::Response, ErrorReason> {
        self.call_as(staff(user), request).await
    }

    /// Advances the wall clock, and lets the worker and the timers catch up.
    pub(crate) async fn pass(&self, minutes: u64) {
        self.clock.advance_ms(minutes * MINUTE_MS);
        // tidy: allow(sleep) every test that uses the fixture pauses the clock.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }

    pub(crate) async fn configure(
        &self,
        change: impl FnOnce(&mut v1::TicketSettings),
    ) -> Result<(), ErrorReason> {
        let mut found = self.call("root", v1::GetTicketSettingsRequest {}).await?;
        change(found.settings.as_mut().unwrap());
        let request = v1::SetTicketSettingsRequest {
            settings: found.settings,
            revision: found.revision,
            ..Default::default()
        };
        self.call("root", request).await.map(drop)
    }

    /// Creates a ticket for Ann on `web-us`, unless `change` says otherwise, and returns its ID.
    pub(crate) async fn create(&self, change: impl FnOnce(&mut v1::CreateTicketRequest)) -> String {
        let mut request = v1::CreateTicketRequest {
            account: "web-us".to_owned(),
            customer: "ann".to_owned(),
            subject: "Lost bag".to_owned(),
            ..Default::default()
        };
        change(&mut request);
        self.call("root", request).await.unwrap().ticket.unwrap().ticket_id
    }

    pub(crate) async fn read(
        &self,
        user: &str,
        id: &str,
    ) -> Result<v1::GetTicketResponse, ErrorReason> {
        self.call(user, v1::GetTicketRequest { ticket_id: id.to_owned(), before_sequence: 0 }).await
    }

    pub(crate) async fn ticket(&self, id: &str) -> v1::Ticket {
        self.read("root", id).await.unwrap().ticket.unwrap()
    }

    /// Updates the current revision as the admin.
    pub(crate) async fn update(
        &self,
        id: &str,
        change: impl FnOnce(&mut v1::UpdateTicketRequest),
    ) -> Result<v1::Ticket, ErrorReason> {
        let mut request = v1::UpdateTicketRequest {
            ticket_id: id.to_owned(),
            revision: self.ticket(id).await.revision,
            ..Default::default()
        };
        change(&mut request);
        Ok(self.call("root", request).await?.ticket.unwrap())
    }

    pub(crate) async fn move_to(&self, id: &str, status: v1::TicketStatus) -> v1::Ticket {
        self.update(id, |request| request.changes.get_or_insert_default().set_status(status))
            .await
            .unwrap()
    }

    /// Returns the kinds of a user's unread notifications, sorted.
    pub(crate) async fn unread(&self, user: &str) -> Vec<v1::NotificationKind> {
        let listed = self.call(user, v1::ListTicketNotificationsRequest {}).await.unwrap();
        let mut kinds = Vec::from_iter(
            listed
                .notifications
                .iter()
                .filter(|notification| !notification.read)
                .map(|notification| notification.kind()),
        );
        assert_eq!(kinds.len(), listed.unread_count as usize);
        kinds.sort();
        kinds
    }

    /// Returns a cell's records. They are in memory, so a test may read them on any thread.
    pub(crate) fn records(&self, cell: u32) -> Snapshot {
        let records = self.service.context.store.replica(cell).unwrap().records();
        records.read(Snapshot).unwrap()
    }

    /// Returns how many events of a kind cell 1 has.
    pub(crate) fn events(&self, kind: &str) -> usize {
        self.records(1).0.events_after(0).filter(|stored| stored.event.kind == kind).count()
    }

    /// Appends an event about a conversation on `mail-us`, and lets the service handle it.
    pub(crate) async fn happen(&self, kind: &str, conversation_id: &str, data: &[(&str, &str)]) {
        let data = data.iter().chain(&[("account", "mail-us")]);
        let event = Event {
            kind: kind.to_owned(),
            subject: conversation_id.to_owned(),
            principal: "customer".to_owned(),
            data: data.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
        };
        self.memory.groups[1].append_event(event, self.service.context.now_ms());
        self.pass(0).await;
    }
}
