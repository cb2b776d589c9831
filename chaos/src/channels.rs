//! The load of the channel scenarios: customers who write through a fake provider.
//!
//! The provider (`provider`) and its customers run in the observer's network namespace, and the
//! agents of `load` answer them. At the end of a run, `audit` compares the provider's log with the
//! transcripts.

mod audit;
pub(crate) mod provider;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use client::api::transcript_item::Content;
use client::api::{ConversationState, TranscriptItem, author};
use parking_lot::Mutex;
use platform::{AbortOnDrop, Random};
use serde_json::json;
use sim::checker::Checker;
use sim::load::{ClientCtx, ClientProfile};
use testkit::cluster::LocalCluster;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::admin::{Admin, PATIENCE, POLL_INTERVAL, items, run_all, settle};
use crate::load::LoadGenerator;
use crate::network::TestNetwork;
use crate::report::ScenarioReport;
use crate::scenario::{Channels, FaultAction, Scenario};
use audit::{Findings, Line, Outage, Snapshot};
use provider::{Behavior, Logged, Provider};

pub use audit::ChannelMetrics;
pub use provider::Adapter;

/// A customer with an identity on both channel accounts.
#[derive(Debug, Clone, Copy)]
struct Customer {
    number: usize,
    /// The channel on which the customer opens their conversation.
    home: Adapter,
    /// False for a customer who waits in the queue.
    is_active: bool,
    /// True if the identity on the other channel is verified.
    has_fallback: bool,
}

/// Counts of conversations by their route. See `ChannelMetrics`.
#[derive(Default)]
struct Routes {
    moved: usize,
    failed_back: usize,
    misrouted: usize,
}

/// What the customers do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Steady,
    /// Each customer writes immediately, and then at the usual pace.
    Faulted,
    Stopped,
}

/// The provider, its customers, and what has been observed of the cluster.
pub struct ChannelLoad {
    admin: Admin,
    reader: ClientCtx,
    provider: Arc<Provider>,
    customers: Vec<Customer>,
    phase: watch::Sender<Phase>,
    tasks: Vec<AbortOnDrop<()>>,
    /// When each account was first reported as down, in microseconds.
    down_us: Arc<Mutex<BTreeMap<String, u64>>>,
    outage: Option<Outage>,
    before: Snapshot,
    later: Vec<Snapshot>,
    violations: Vec<String>,
}

/// Returns the routing configuration of the provider's accounts, whose home is the first site.
pub fn routing_config(scenario: &Scenario) -> String {
    let site = &scenario.sites[0];
    let account = |adapter: Adapter| {
        format!(
            "\n[channel.{0}]\ncost = 25\n\n[channel_account.{0}]\nchannel = \"{0}\"\n\
             site = \"{site}\"\nqueue = \"desk\"\n",
            adapter.name()
        )
    };
    Adapter::ALL.map(account).concat()
}

impl ChannelLoad {
    /// Starts the provider, connects its accounts, and opens every customer's conversation. The
    /// agents must be signing in.
    ///
    /// # Errors
    /// Fails if a call fails, or if the conversations do not reach their agents and the queue.
    pub async fn start(
        scenario: &Scenario,
        settings: &Channels,
        network: &TestNetwork,
        cluster: &LocalCluster,
        load: &LoadGenerator,
    ) -> anyhow::Result<Self> {
        let (env, nodes) = (network.observer.env(), cluster.addresses());
        let admin = Admin::new(env, cluster).await?;
        let targets = nodes.clone();
        let starting = Provider::start(
            env.clone(),
            load.shared().checker.clone(),
            admin.http.clone(),
            network.observer_ip(),
            Box::new(move |attempt| targets[attempt % targets.len()].clone()),
            Behavior { answer_delay: Duration::from_millis(settings.answer_ms), has_limits: false },
        );
        let (provider, server) = env.edge.spawn("provider", starting).await??;
        let customer = |number: usize| Customer {
            number,
            home: settings.homes[number % settings.homes.len()],
            is_active: number < scenario.load.active,
            has_fallback: (number + 1) % settings.unverified_one_in != 0,
        };
        let count = scenario.load.active + scenario.load.waiting;
        let mut this = Self {
            reader: ClientCtx::new(env, &nodes, load.shared(), "auditor", ClientProfile::Standard),
            admin,
            provider,
            customers: (0..count).map(customer).collect(),
            phase: watch::Sender::new(Phase::Steady),
            tasks: vec![server],
            down_us: Arc::default(),
            outage: None,
            before: Snapshot::new(),
            later: Vec::new(),
            violations: Vec::new(),
        };
        for customer in &this.customers {
            load.assign_dialogue(&customer.address(), customer.number);
        }
        this.configure().await?;
        let (active, waiting) = this.customers.split_at(scenario.load.active);
        this.open(active, ConversationState::Active).await?;
        this.before = this.open(waiting, ConversationState::Queued).await?;
        this.spawn_tasks(scenario.load.pause_ms);
        Ok(this)
    }

    /// Connects the accounts to the provider, and creates the customers' profiles.
    async fn configure(&self) -> anyhow::Result<()> {
        for adapter in Adapter::ALL {
            let settings = json!({
                "adapter": adapter.name(),
                "options": self.provider.options(adapter),
                "allowPrivateHost": true,
                "requestsPerHour": u32::MAX,
                "fallbackAccounts": [adapter.other().name()],
            });
            let request = json!({"account": adapter.name(), "settings": settings});
            let method = "channels.v1.ChannelService/SetChannel";
            self.admin.change(method, request).await?;
        }
        let creations = self.customers.iter().map(|customer| {
            let identity = |adapter: Adapter, verified: bool| {
                let address = adapter.address(customer.number);
                json!({"account": adapter.name(), "address": address, "verified": verified})
            };
            let fallback = identity(customer.home.other(), customer.has_fallback);
            let request = json!({
                "details": {"name": format!("Customer {}", customer.number)},
                "identities": [identity(customer.home, true), fallback],
            });
            let method = "customers.v1.CustomerService/CreateCustomer";
            self.admin.change(method, request)
        });
        run_all(creations).await.map(drop)
    }

    /// Sends the first message of each customer, and waits until their conversations have `state`.
    async fn open(
        &self,
        customers: &[Customer],
        state: ConversationState,
    ) -> anyhow::Result<Snapshot> {
        let writes = customers.iter().map(|&customer| async move {
            let provider = self.provider.clone();
            let write = async move { customer.write(&provider, 0).await };
            let task = self.admin.env.edge.spawn("customer", write);
            let written = timeout(PATIENCE, task).await;
            Ok(written.context("no node acknowledged a webhook")??)
        });
        run_all(writes).await?;
        let count = |snapshot: &Snapshot| {
            snapshot.values().filter(|conversation| conversation.state() == state).count()
        };
        let wanted = customers.len();
        let snapshot = settle(async || self.snapshot().await, |it| count(it) == wanted).await?;
        let found = count(&snapshot);
        ensure!(found == wanted, "{found} conversations are {state:?} instead of {wanted}");
        Ok(snapshot)
    }

    /// Starts the customers, and a task that watches the accounts' health.
    fn spawn_tasks(&mut self, pause_ms: u64) {
        let env = &self.admin.env;
        for customer in &self.customers {
            let talk = customer.talk(
                self.provider.clone(),
                self.phase.subscribe(),
                env.random.fork(),
                pause_ms,
            );
            let task = env.edge.spawn("customer", talk);
            self.tasks.push(task.abort_on_drop());
        }
        let (admin, down_us) = (self.admin.clone(), self.down_us.clone());
        let checker = self.checker().clone();
        let task = env.edge.spawn("health", async move {
            loop {
                let down = admin.accounts_with("CHANNEL_HEALTH_DOWN").await;
                for account in down.unwrap_or_default() {
                    down_us.lock().entry(account).or_insert(checker.now_us());
                }
                sleep(POLL_INTERVAL).await;
            }
        });
        self.tasks.push(task.abort_on_drop());
    }

    /// Applies a fault to the provider, or takes note of another fault. `targets` are the addresses
    /// of the nodes that the fault applies to, and `at_us` is when it began.
    ///
    /// # Errors
    /// Fails if the cluster does not answer.
    pub async fn on_fault(
        &mut self,
        action: &FaultAction,
        targets: &[IpAddr],
        at_us: u64,
    ) -> anyhow::Result<()> {
        match action {
            FaultAction::StopProvider { adapter } => self.provider.stop(*adapter),
            FaultAction::CutProvider { .. } => targets.iter().for_each(|ip| self.provider.cut(*ip)),
            FaultAction::RestoreProvider => return self.end_outage().await,
            _ => {}
        }
        if self.outage.is_some() {
            return Ok(());
        }
        self.outage =
            Some(Outage { began_us: at_us, ended_us: u64::MAX, stopped: self.provider.stopped() });
        self.phase.send_replace(Phase::Faulted);
        let log = self.provider.log.lock();
        let is_busy = |ip| log.senders.contains(ip) && log.pollers.contains(ip);
        if !targets.is_empty() && !targets.iter().any(is_busy) {
            let violation = "the fault missed the node that polls and sends";
            self.violations.push(violation.to_owned());
        }
        Ok(())
    }

    /// Records the state of the cluster during the fault, and restores the provider.
    async fn end_outage(&mut self) -> anyhow::Result<()> {
        self.later.push(self.snapshot().await?);
        let expected = Vec::from_iter(self.provider.stopped().map(Adapter::name));
        let method = "incidents.v1.IncidentService/ListIncidents";
        let listed = self.admin.call(method, json!({"activeOnly": true})).await?;
        let accounts = items(&listed["incidents"]).filter_map(|it| it["downAccount"].as_str());
        let open = Vec::from_iter(accounts.filter(|account| !account.is_empty()));
        if open != expected {
            let violation = format!("incidents are open for {open:?} instead of {expected:?}");
            self.violations.push(violation);
        }
        let now_us = self.checker().now_us();
        if let Some(outage) = &mut self.outage {
            outage.ended_us = outage.ended_us.min(now_us);
        }
        self.provider.restore();
        Ok(())
    }

    /// Stops the customers, and records the final state while the agents are still signed in.
    ///
    /// # Errors
    /// Fails if the cluster does not answer.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.phase.send_replace(Phase::Stopped);
        self.end_outage().await
    }

    /// Waits for pending messages and for the failback, and adds the results to the report. The
    /// agents must have stopped. Returns the provider's log as text.
    ///
    /// # Errors
    /// Fails if the cluster does not answer.
    pub async fn audit(mut self, report: &mut ScenarioReport) -> anyhow::Result<String> {
        let outage = self.outage.context("the scenario has no fault")?;
        let findings = settle(async || self.compare(outage).await, |it| it.lost == 0).await?;
        let routes = settle(async || self.routes().await, |it| it.misrouted == 0).await?;
        let unsent = settle(async || self.count_unsent().await, |count| *count == 0).await?;
        if unsent > 0 {
            self.violations.push(format!("tickets do not show {unsent} replies as sent"));
        }
        let mut down_us = self.down_us.lock().clone();
        let detected_us = outage.stopped.and_then(|it| down_us.remove(it.name()));
        let detected_us = detected_us.and_then(|at_us| at_us.checked_sub(outage.began_us));
        for account in down_us.keys() {
            let violation = format!("`{account}` was declared down while its provider worked");
            self.violations.push(violation);
        }
        if self.later.iter().any(|it| it.len() > self.before.len()) {
            let violation = "a customer's message opened a second conversation";
            self.violations.push(violation.to_owned());
        }
        if outage.stopped.is_some() && findings.metrics.replies_held == 0 {
            let violation = "no reply had to wait for the provider";
            self.violations.push(violation.to_owned());
        }
        if outage.stopped.is_some() && routes.failed_back == 0 {
            let violation = "no conversation failed back";
            self.violations.push(violation.to_owned());
        }
        let changed = |state| audit::changed(&self.before, &self.later, state);
        report.conversations = self.before.len();
        report.acknowledged += self.provider.log.lock().inbound.len();
        report.lost += findings.lost;
        report.duplicates += findings.duplicates;
        report.order_changed = changed(ConversationState::Queued);
        report.served_again_ms = findings.served_again_ms;
        report.channels = Some(ChannelMetrics {
            detected_ms: detected_us.map(|us| us as f64 / 1e3),
            moved: routes.moved,
            failed_back: routes.failed_back,
            misrouted: routes.misrouted,
            agents_changed: changed(ConversationState::Active),
            ..findings.metrics
        });
        report.violation_details.extend(self.violations);
        report.violation_details.extend(findings.violations);
        Ok(self.provider.log.lock().text())
    }

    /// Reads every transcript, and compares it with the provider's log.
    async fn compare(&self, outage: Outage) -> anyhow::Result<Findings> {
        let sent_us: BTreeMap<String, u64> = self.checker().history(|history| {
            let calls = history.calls().iter();
            let sent = calls.filter_map(|it| Some((it.args["id"].as_str()?, it.call_ns / 1_000)));
            sent.map(|(id, at_us)| (id.to_owned(), at_us)).collect()
        });
        let line = |item: TranscriptItem| {
            let Content::Message(message) = item.content? else {
                return None;
            };
            match message.author?.kind() {
                author::Kind::Customer => Some(Line::Customer(message.text)),
                author::Kind::Agent => {
                    let at_us = sent_us.get(&message.request_id).copied();
                    Some(Line::Reply(message.text, at_us.unwrap_or(0)))
                }
                _ => None,
            }
        };
        let supervisor = self.reader.client.supervisor();
        let reads = self.customers.iter().map(async |customer| {
            let transcript = supervisor.transcript(self.conversation(customer)?).await?;
            let lines = transcript.items.into_iter().filter_map(line);
            Ok((*customer, lines.collect()))
        });
        let transcripts = run_all(reads).await?;
        let log = self.provider.log.lock().clone();
        Ok(audit::messages(&transcripts, &log, outage))
    }

    /// Counts the replies that the customers' tickets do not show as sent.
    async fn count_unsent(&self) -> anyhow::Result<usize> {
        let reads = self.customers.iter().map(async |customer| {
            let request = json!({"conversationId": self.conversation(customer)?});
            self.admin.call("tickets.v1.TicketService/GetTicket", request).await
        });
        let tickets = run_all(reads).await?;
        let entries = tickets.iter().flat_map(|ticket| items(&ticket["entries"]));
        let unsent = entries.filter(|entry| {
            entry["kind"] == "ENTRY_KIND_COMMENT"
                && entry["actorKind"] == "ACTOR_KIND_STAFF"
                && entry["delivery"]["state"] != "REPLY_STATE_SENT"
        });
        Ok(unsent.count())
    }

    /// Reads where each conversation's replies have gone.
    async fn routes(&self) -> anyhow::Result<Routes> {
        let reads = self.customers.iter().map(async |customer| {
            let request = json!({"conversationId": self.conversation(customer)?});
            let method = "channels.v1.DeliveryService/GetDelivery";
            Ok((customer, self.admin.call(method, request).await?))
        });
        let mut routes = Routes::default();
        for (customer, delivery) in run_all(reads).await? {
            let changes = || items(&delivery["changes"]);
            let has_moved = changes().any(|it| it["to"]["account"] != customer.home.name());
            let has_returned = changes().any(|it| it["cause"] == "ROUTE_CHANGE_CAUSE_FAILBACK");
            let expected = customer.last_channel(&self.provider.log.lock().inbound);
            routes.moved += usize::from(has_moved);
            routes.failed_back += usize::from(has_returned);
            routes.misrouted += usize::from(delivery["route"]["account"] != expected.name());
        }
        Ok(routes)
    }

    async fn snapshot(&self) -> anyhow::Result<Snapshot> {
        let listed = self.reader.client.supervisor().conversations().await?;
        let open = listed.conversations.into_iter();
        Ok(open.map(|it| (it.conversation_id.clone(), it)).collect())
    }

    /// Returns the ID of the conversation that a customer opened.
    fn conversation(&self, customer: &Customer) -> anyhow::Result<&str> {
        let address = customer.address();
        let found = self.before.values().find(|it| it.customer == address);
        let found = found.with_context(|| format!("{address} has no conversation"))?;
        Ok(&found.conversation_id)
    }

    fn checker(&self) -> &Checker {
        self.reader.checker()
    }
}

impl Customer {
    /// Returns the customer's address on their own channel.
    fn address(self) -> String {
        self.home.address(self.number)
    }

    /// Writes messages with random pauses, whose mean is `pause_ms`, until the load stops.
    async fn talk(
        self,
        provider: Arc<Provider>,
        mut phase: watch::Receiver<Phase>,
        random: Random,
        pause_ms: u64,
    ) {
        for count in 1.. {
            let pause = Duration::from_millis(random.below(2 * pause_ms + 1));
            drop(timeout(pause, phase.changed()).await);
            if *phase.borrow() == Phase::Stopped {
                return;
            }
            self.write(&provider, count).await;
        }
    }

    /// Returns the channel of the customer's last message in a log, or else their own.
    fn last_channel(self, log: &[Logged]) -> Adapter {
        let last = log.iter().rfind(|it| it.concerns(self.number));
        last.map_or(self.home, |it| it.adapter)
    }

    /// Writes on the customer's own channel, unless the conversation has moved.
    ///
    /// During an outage, every second customer answers on the fallback, and then stays there. The
    /// others wait for a message on their own channel, so that only a failback can return them.
    async fn write(self, provider: &Provider, count: u64) {
        let [wrote_on, heard_on] = {
            let log = provider.log.lock();
            [&log.inbound, &log.outbound].map(|log| self.last_channel(log))
        };
        let follows = self.number.is_multiple_of(2) && provider.stopped() == Some(self.home);
        if heard_on == wrote_on || follows {
            let text = format!("message {count} of customer {}", self.number);
            provider.write(heard_on, self.number, text).await;
        }
    }
}
