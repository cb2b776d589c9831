//! The service on in-memory stores, above the real lower services and a fake engine.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use channels::testing::Neighbors;
use channels::v1::Acknowledgment;
use channels::{ChannelInfo, MailboxChoices, OutboxMessage};
use customers::CustomerProfile;
use kit::testing::{FixedStaff, WithoutAccount};
use kit::{Address, Dispatcher, Event, MINUTE_MS, Snapshot, StaffDirectory as _};
use parking_lot::Mutex;
use ports::requests::methods::{BoundHandlers as _, Handlers};
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
pub(crate) use service_testkit::customer_principal as customer;
use service_testkit::{SAMPLE_ROUTING, TestNode, deref_to_node};
use ticket_clock::{ReplyWait, TicketClock, WaitState};
use types::ids::HoursId;
use types::routing_config::HoursConfig;

use crate::conversation::engine_test::{Engine, declare_reads, declare_writes};
use crate::edit::Actor;
use crate::views::node_test::{Node, ticket};
use crate::{CallFacts, Calls, Shared, Tickets, VisitorAddresses, v1};

/// The account that has the adapter of a messenger.
pub(crate) const MESSENGER: &str = "wechat-cn";

/// The account of a phone line.
pub(crate) const LINE: &str = "line-us";

/// An address of Vera, who is `vera` on `web-us`. It is verified on `mail-us` and `mail-de`.
pub(crate) const VERA: &str = "vera@example.com";

/// The only queue to which [`GRACE`] and [`FELIX`] do not belong. It is the default of `web-cn`.
pub(crate) const FOREIGN_QUEUE: &str = "city-zh";

/// A number of tickets that takes several reads.
pub(crate) const LARGE_BACKLOG: u64 = 2_500;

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

/// [`STAFF`], with the queues to which a test has limited its supervisors.
#[derive(Default)]
pub(crate) struct Directory(Mutex<BTreeMap<String, Vec<String>>>);

impl Directory {
    /// Limits a supervisor to a queue, and returns their principal.
    pub(crate) fn limit(&self, name: &str, queue: &str) -> Principal {
        self.0.lock().insert(name.to_owned(), vec![queue.to_owned()]);
        self.limited_principal(name).unwrap().unwrap()
    }
}

impl kit::StaffDirectory for Directory {
    fn list(&self) -> Result<Vec<kit::StaffUser>, Refusal> {
        STAFF.list()
    }
    fn get(&self, name: &str) -> Result<Option<kit::StaffUser>, Refusal> {
        STAFF.get(name)
    }
    fn limited_principal(&self, name: &str) -> Result<Option<Principal>, Refusal> {
        let queues = self.0.lock().get(name).cloned().unwrap_or_default();
        Ok(STAFF.limited_principal(name)?.map(|user| Principal { queues, ..user }))
    }
}

/// The services above this one.
#[derive(Default)]
pub(crate) struct Others {
    /// True while no admin has chosen `mail-us` as the mailbox of the chats.
    pub(crate) is_mailbox_undecided: Mutex<bool>,
    /// The latest call of every conversation on [`LINE`].
    pub(crate) call: Mutex<CallFacts>,
    /// The address in the visitor's details, by conversation.
    pub(crate) entered: Mutex<BTreeMap<String, String>>,
}

fn is_for_staff(message: &OutboxMessage) -> bool {
    message.thread.starts_with(channels::STAFF_THREAD_PREFIX)
}

pub(crate) fn address(account: &str, customer: &str) -> Address {
    Address { account: account.to_owned(), customer: customer.to_owned() }
}

impl MailboxChoices for Others {
    fn chosen_mailbox(&self, _: &str) -> Option<String> {
        (!*self.is_mailbox_undecided.lock()).then(|| "mail-us".to_owned())
    }
}

#[dyn_async::dyn_async]
impl Calls for Others {
    async fn latest(&self, _: &Address, _: &str) -> Result<CallFacts, Refusal> {
        Ok(*self.call.lock())
    }
}

#[dyn_async::dyn_async]
impl VisitorAddresses for Others {
    async fn entered_in(&self, conversation_ids: &[String]) -> Result<Vec<String>, Refusal> {
        let entered = self.entered.lock();
        Ok(conversation_ids.iter().filter_map(|id| entered.get(id).cloned()).collect())
    }
}

/// Gives the accounts `mail-*`, `whatsapp` and [`MESSENGER`] their adapters. `mail-de` writes to staff,
/// and acknowledges mail.
fn add_accounts(lower: &Neighbors) {
    for account in ["mail-us", "mail-de", "mail-cn", "mail-vip", "whatsapp", MESSENGER] {
        let info = ChannelInfo {
            adapter: if account == "whatsapp" { account } else { "" }.to_owned(),
            is_email: account.starts_with("mail-"),
            sends_staff_mail: account == "mail-de",
            public_address: "help@acme.example".to_owned(),
            aliases: vec!["billing@acme.example".to_owned()],
            ..ChannelInfo::default()
        };
        lower.add_account(account, info);
    }
    lower.edit_account("mail-de", |settings| {
        let text = "Your number is {number}.".to_owned();
        settings.acknowledgment =
            Some(Acknowledgment { enabled: true, text, ..Default::default() });
        settings.aliases.push("sales@acme.example".to_owned());
    });
}

/// Ann and Vera have verified identities, Kim's profile claims one, and Zoe has a merged profile.
fn add_profiles(lower: &Neighbors) {
    let verified = vec![address("web-us", "ann"), address("mail-us", "ann")];
    let language = "de".to_owned();
    lower.add_profile(&CustomerProfile { verified, language, ..CustomerProfile::default() });

    let verified =
        vec![address("web-us", "vera"), address("mail-de", VERA), address("mail-us", VERA)];
    lower.add_profile(&CustomerProfile { verified, ..CustomerProfile::default() });

    let identities = vec![address("web-us", "kim")];
    let claimed = vec![address("web-us", "accomplice")];
    lower.add_profile(&CustomerProfile { identities, claimed, ..CustomerProfile::default() });

    for name in ["zoe", "zoe@example.com"] {
        let identities =
            ["web-us", "mail-us", "mail-de"].map(|account| address(account, name)).into();
        let level = "gold".to_owned();
        lower.add_profile(&CustomerProfile { identities, level, ..CustomerProfile::default() });
    }
}

/// The node's own API: the fake engine, and the service itself.
pub(crate) struct Api {
    engine: (Handlers<Arc<Engine>>, Arc<Engine>),
    service: (Handlers<Shared>, Shared),
    forwarded_calls: Mutex<usize>,
}

impl Api {
    /// Returns how often the service has called one of its own RPCs.
    pub(crate) fn forwarded_calls(&self) -> usize {
        *self.forwarded_calls.lock()
    }
}

#[dyn_async::dyn_async]
impl Dispatcher for Api {
    async fn dispatch(&self, call: ForwardCall) -> Result<Bytes, Refusal> {
        if !call.is_for_service() {
            return self.engine.call(&call).await;
        }
        *self.forwarded_calls.lock() += 1;
        self.service.call(&call).await
    }
}

pub(crate) struct Fixture {
    pub(crate) api: Arc<Api>,
    pub(crate) service: Shared,
    pub(crate) others: Arc<Others>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) engine: Arc<Engine>,
    /// The same node, for its inbox streams.
    pub(crate) node: Node,
    handlers: Handlers<Shared>,
}

deref_to_node!(Fixture);

pub(crate) fn staff(name: &str) -> Principal {
    STAFF.principal(name)
}

impl Fixture {
    /// Starts on Thursday at 00:00 UTC. The hours `office` are 09:00 to 17:00 UTC on weekdays, and
    /// only the site `fra` may serve the account `mail-de`.
    pub(crate) fn start() -> Self {
        Self::with(platform::config::Config::default())
    }

    pub(crate) fn with(config: platform::config::Config) -> Self {
        let node = TestNode::new(platform::memory::env(1), config);
        node.set_routing(SAMPLE_ROUTING);
        let office = HoursConfig {
            time_zone: "UTC".to_owned(),
            open: vec!["mon-fri 09:00-17:00".to_owned()],
        };
        node.edit_routing(|routing| {
            for (name, queue) in &mut routing.queues {
                if name.as_str() != FOREIGN_QUEUE {
                    queue.requires = Default::default();
                    queue.overflow.clear();
                }
            }
            routing.hours.insert(HoursId::new("office").unwrap(), office);
        });
        node.restrict_account("mail-de", &["fra"]);
        node.add_account(LINE, "voice", "web-us");
        node.add_account("mail-vip", "email", "mail-us");
        node.cluster.place_accounts("-de", &[2]);

        let directory = Arc::new(Directory::default());
        let node = Node::with(node, directory.clone());
        let service = node.service.clone();
        add_accounts(&node.lower);
        add_profiles(&node.lower);
        let others = Arc::new(Others::default());
        service.calls.set(&(others.clone() as _));
        service.visitors.set(&(others.clone() as _));
        service.channels.mailbox_choices.set(&(others.clone() as _));
        node.start_runner();

        let engine = Arc::new(Engine::new(node.memory.clone(), node.context.env.clock.clone()));
        let api = Arc::new(Api {
            engine: (Handlers::new(&[declare_reads, declare_writes]), engine.clone()),
            service: (Handlers::new(crate::HANDLERS), service.clone()),
            forwarded_calls: Mutex::default(),
        });
        node.context.api.connect(&(api.clone() as Arc<dyn Dispatcher>));
        Self {
            api,
            service,
            node,
            engine,
            handlers: Handlers::new(crate::HANDLERS),
            others,
            directory,
        }
    }

    /// See [`Node::set_queue_staff`].
    pub(crate) fn set_queue_staff(&self, queue: &str, staff: types::routing_config::QueueStaff) {
        self.node.set_queue_staff(queue, staff);
    }

    /// Removes a channel account from the configuration that later calls see.
    pub(crate) fn remove_account(&mut self, account: &'static str) {
        let mut context = self.service.context.clone();
        context.cluster = Arc::new(WithoutAccount(context.cluster.clone(), account));
        self.service = Tickets::above(&self.node.lower, context, Arc::new(STAFF));
    }

    pub(crate) async fn call_as<R: Rpc>(
        &self,
        caller: Principal,
        request: R,
    ) -> Result<R::Response, ErrorReason> {
        let call = self.build_call(caller, request);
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
        self.node.pass(minutes * MINUTE_MS).await;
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

    /// Adds unassigned tickets of other customers to cell 1, and awaits the scans that happen once.
    pub(crate) async fn add_backlog(&self, count: u64) {
        let numbers = 100_000..100_000 + count;
        self.node.put(1, numbers.map(|number| ticket(number, "", |_| {}))).await;
        // The last of them indexes addresses, after a minute.
        // tidy: allow(sleep) every caller runs on paused time
        tokio::time::sleep(std::time::Duration::from_secs(70)).await;
    }

    /// Creates a ticket that counts as the customer's own request.
    pub(crate) async fn requested(&self, account: &str, customer: &str) -> String {
        let created = self.create(|request| {
            request.account = account.into();
            request.customer = customer.into();
        });
        let id = created.await;
        let marked = self.service.change_as(Actor::system(), &id, |edit| {
            edit.record.mark_requested();
            Ok(true)
        });
        marked.await.unwrap();
        id
    }

    pub(crate) async fn read(
        &self,
        user: &str,
        id: &str,
    ) -> Result<v1::GetTicketResponse, ErrorReason> {
        let request = v1::GetTicketRequest { ticket_id: id.to_owned(), ..Default::default() };
        self.call(user, request).await
    }

    /// Returns the ID of a conversation's ticket.
    pub(crate) async fn ticket_of(&self, conversation_id: &str) -> String {
        let conversation_id = conversation_id.to_owned();
        let request = v1::GetTicketRequest { conversation_id, ..Default::default() };
        self.call("root", request).await.unwrap().ticket.unwrap().ticket_id
    }

    /// Returns the texts of a ticket's messages and notes.
    pub(crate) async fn texts(&self, id: &str) -> Vec<String> {
        let entries = self.read("root", id).await.unwrap().entries.into_iter();
        let comments = entries.filter(|entry| entry.kind() == v1::EntryKind::Comment);
        comments.map(|entry| entry.text).collect()
    }

    fn outbox(&self) -> Vec<OutboxMessage> {
        let mut messages = self.node.lower.outbox();
        messages.sort_by_key(|message| (message.thread.clone(), message.sequence));
        messages
    }

    /// Stores a customer's file with this text, and returns its ID.
    pub(crate) async fn put_file(&self, owner: &Address, text: &str) -> String {
        let bytes = Bytes::from(text.to_owned());
        self.service.files.put(owner, "file.txt", bytes).await.unwrap().id
    }

    /// Returns true if a ticket has a hold on a file.
    pub(crate) fn keeps(&self, ticket_id: &str, file_id: &str) -> bool {
        self.node.lower.kept_files().contains(&format!("{ticket_id}/{file_id}"))
    }

    /// Returns the notifications that were mailed to staff.
    pub(crate) fn staff_mail(&self) -> Vec<OutboxMessage> {
        self.outbox().into_iter().filter(is_for_staff).collect()
    }

    /// Returns the messages to customers in the outbox, by ticket and sequence number.
    pub(crate) fn sent(&self) -> Vec<OutboxMessage> {
        self.outbox().into_iter().filter(|sent| !is_for_staff(sent)).collect()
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

    /// Returns what a ticket in cell 1 has told the reports, oldest first.
    pub(crate) fn clocks(&self, id: &str) -> Vec<TicketClock> {
        let mut events = Vec::from_iter(self.records(1).0.events_after(0));
        events
            .retain(|stored| stored.event.kind == TicketClock::EVENT && stored.event.subject == id);
        events.iter().map(|stored| TicketClock::from_event(&stored.event).unwrap()).collect()
    }

    /// Returns the waits of a ticket in cell 1, as the reports know them.
    pub(crate) fn waits(&self, id: &str) -> Vec<ReplyWait> {
        let mut latest = BTreeMap::new();
        for clock in self.clocks(id) {
            latest.extend(clock.waits.into_iter().map(|wait| (wait.number, wait)));
        }
        latest.into_values().collect()
    }

    pub(crate) fn wait_states(&self, id: &str) -> Vec<WaitState> {
        self.waits(id).iter().map(|wait| wait.state).collect()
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
