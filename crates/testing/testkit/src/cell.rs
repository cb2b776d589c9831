//! A test fixture with one cell whose leader runs on a fake single-node Raft group that commits
//! immediately.
//!
//! The fixture uses Tokio's paused clock, and tests control which edges are unreachable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use acd::command::reply::CommandResult;
use acd::command::{Actor, AgentStatus, Command, LogIn, Open, Send};
use cell::actors::{CellDeps, CellHandle, ClientEdge, FaultAttribution};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use types::ids::{
    AccountId, AgentId, Body, CellId, ConversationId, CustomerKey, DeviceId, LogIndex, NodeId,
    RequestId, RoutingConfigVersion, Session, SiteId,
};
use types::routing_config::{RoutingConfig, VersionedRoutingConfig};

use crate::group::LocalGroup;

/// The edge through which test clients connect.
pub const EDGE: NodeId = NodeId(2);

/// Unreachable edges and degraded sites, as set by the test.
#[derive(Default)]
pub struct FakeFaults {
    edges: Mutex<BTreeSet<NodeId>>,
    sites: Mutex<BTreeSet<SiteId>>,
}

impl FakeFaults {
    /// Simulates the loss of the connection to a node that clients are connected to.
    pub fn disconnect_edge(&self, edge: NodeId) {
        self.edges.lock().insert(edge);
    }

    /// Declares a site degraded.
    pub fn degrade(&self, site: SiteId) {
        self.sites.lock().insert(site);
    }
}

impl FaultAttribution for FakeFaults {
    fn is_edge_unreachable(&self, edge: &ClientEdge) -> bool {
        matches!(edge, ClientEdge::Node(node) if self.edges.lock().contains(node))
    }

    fn is_degraded(&self, site: &SiteId) -> bool {
        self.sites.lock().contains(site)
    }
}

/// A cell led by this process, with helpers that act as its clients.
pub struct CellFixture {
    /// The handle through which tests run commands and read state.
    pub cell: CellHandle,
    /// The cell's fake Raft group.
    pub group: Arc<LocalGroup>,
    /// The injected edge and site faults.
    pub faults: Arc<FakeFaults>,
    _routing_config: watch::Sender<Option<VersionedRoutingConfig>>,
    _stop: DropGuard,
    requests: std::cell::Cell<u32>,
}

impl CellFixture {
    /// Starts a cell with the sample routing configuration.
    pub async fn new() -> Self {
        Self::with_config(|_| {}).await
    }

    /// Starts a cell with the sample routing configuration, modified by `change`.
    pub async fn with_config(change: impl FnOnce(&mut RoutingConfig)) -> Self {
        let fixture = Self::start(|_| {}, cell::actors::Archives::none(), change);
        fixture.group.lead(1);
        fixture.wait_for_config().await;
        fixture
    }

    /// Waits until the cell has adopted the routing configuration.
    pub async fn wait_for_config(&self) {
        let has_config = |fixture: &Self| {
            let view = fixture.cell.view();
            view.with(|cell, _| cell.state().meta().config_version == RoutingConfigVersion(1))
        };
        self.wait_until(has_config).await;
    }

    /// Starts a node that has no leader yet. `disk` sets up the state that an earlier process left
    /// behind.
    pub fn before_any_leader(disk: impl FnOnce(&LocalGroup)) -> Self {
        Self::start(disk, cell::actors::Archives::none(), |_| {})
    }

    /// Starts a cell with the sample routing configuration and the given archives.
    pub async fn with_archives(archives: cell::actors::Archives) -> Self {
        let fixture = Self::start(|_| {}, archives, |_| {});
        fixture.group.lead(1);
        fixture.wait_for_config().await;
        fixture
    }

    fn start(
        disk: impl FnOnce(&LocalGroup),
        archives: cell::actors::Archives,
        change: impl FnOnce(&mut RoutingConfig),
    ) -> Self {
        let (replica, view) = cell::actors::replica(CellId(1), platform::TimerClock::default());
        let group = Arc::new(LocalGroup::new(replica));
        disk(&group);
        let mut config = codec::routing_toml::parse(codec::routing_toml::SAMPLE)
            .expect("the sample configuration is valid");
        config.policy.customer_commands_max = 16;
        change(&mut config);
        let (sender, newest) = watch::channel(Some(VersionedRoutingConfig {
            version: RoutingConfigVersion(1),
            config: Arc::new(config),
        }));
        let faults = Arc::new(FakeFaults::default());
        let stop = CancellationToken::new().drop_guard();
        let (cell, task) = cell::actors::start_standalone(CellDeps {
            cell: CellId(1),
            env: platform::memory::env(1),
            group: group.clone(),
            view,
            routing_config: newest,
            faults: faults.clone(),
            archives,
            stop: stop.token().clone(),
        });
        task.detach();
        Self {
            cell,
            group,
            faults,
            _routing_config: sender,
            _stop: stop,
            requests: std::cell::Cell::new(0),
        }
    }

    /// Waits until the condition is true. The paused clock advances automatically.
    pub async fn wait_until(&self, condition: impl Fn(&Self) -> bool) {
        let mut interval = tokio::time::interval(Duration::from_millis(1));
        for _ in 0..100_000 {
            interval.tick().await;
            if condition(self) {
                return;
            }
        }
        panic!("timed out waiting for the condition");
    }

    /// Returns a request ID that this fixture has not used before.
    pub fn next_request_id(&self) -> RequestId {
        self.requests.set(self.requests.get() + 1);
        RequestId::new(&format!("r{}", self.requests.get())).expect("well formed")
    }

    /// Builds a command that opens a German web conversation for `customer`.
    pub fn open_command(&self, customer: &str) -> Command {
        Command::Open(Open {
            language: Some(types::ids::LanguageId::new("de").expect("well formed")),
            ..Open::new(
                self.next_request_id(),
                AccountId::new("web-de").expect("well formed"),
                CustomerKey::new(customer).expect("well formed"),
                SiteId::new("fra").expect("well formed"),
            )
        })
    }

    /// Opens a conversation for `customer`. Panics if the cell refuses.
    pub async fn open(&self, customer: &str) -> ConversationId {
        match self.cell.execute(self.open_command(customer)).await {
            Ok(CommandResult::Opened(opened)) => opened.conversation,
            other => panic!("not opened: {other:?}"),
        }
    }

    /// Builds a command that sends `text` as the customer.
    pub fn send_command(&self, conversation: ConversationId, text: &str) -> Command {
        Command::Send(Send {
            conversation,
            request_id: self.next_request_id(),
            author: Actor::Customer,
            body: Body::plaintext(text),
            sent_ms: 0,
            instance: None,
        })
    }

    /// Signs an agent in as ready. Panics if the cell refuses.
    pub async fn log_in(&self, agent: &AgentId) -> Session {
        let log_in = Command::LogIn(LogIn {
            agent: agent.clone(),
            request_id: self.next_request_id(),
            device: DeviceId::new("d1").expect("well formed"),
            session: None,
            status: AgentStatus::Ready,
            site: SiteId::new("fra").expect("well formed"),
            placement: LogIndex(0),
        });
        match self.cell.execute(log_in).await {
            Ok(CommandResult::LoggedIn(logged_in)) => logged_in.session,
            other => panic!("sign-in failed: {other:?}"),
        }
    }

    /// Returns an agent from the sample configuration who is eligible for the conversation's queue.
    pub fn eligible_agent(&self, conversation: ConversationId) -> AgentId {
        self.cell.view().with(|cell, _| {
            let queue = &cell.conversation(conversation).expect("the conversation is open").queue;
            let config = cell.state().routing_config().expect("a routing configuration is active");
            let requires = &config.queues[queue].requires;
            let mut agents = cell.state().agents();
            let found = agents.find(|agent| acd::agent::capacity::is_eligible(agent, requires));
            found.expect("an eligible agent exists").name.clone()
        })
    }
}
