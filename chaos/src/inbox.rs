//! The load of the inbox scenario: a backlog of mail, and agents who work on its tickets.
//!
//! The nodes reach the `mail_server` in the observer's network namespace. The `agents` use the
//! tickets' API, as the console does. Both write to one `log`, which `audit` compares with the
//! tickets at the end of a run. The live chats are those of `load`.

mod agents;
mod audit;
mod log;
mod mail_server;
pub(crate) mod tickets;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use platform::AbortOnDrop;
use serde::Serialize;
use serde_json::json;
use sim::checker::Checker;
use testkit::cluster::LocalCluster;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::admin::{Admin, PATIENCE, POLL_INTERVAL, items, run_all, settle};
use crate::metrics::{latency_ms, quantile};
use crate::network::TestNetwork;
use crate::report::ScenarioReport;
use crate::run::print_event;
use crate::scenario::Inbox;
use agents::{Action, Agent};
use audit::Findings;
use log::Log;
use mail_server::MailServer;
use tickets::Timeline;

/// The mailbox's channel account, which is also the name of its queue.
const ACCOUNT: &str = "backlog";
/// The time that each mail of the backlog may take, beyond which the run fails.
const INGEST_MS_PER_MAIL_MAX: u64 = 30;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
/// How often each view is opened.
const VIEW_SAMPLES: usize = 40;

/// The metrics that only the inbox scenario measures.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct InboxMetrics {
    /// Number of mails and chats that no ticket has, or that were put aside unseen.
    pub requests_lost: usize,
    /// Number of replies that are missing from their ticket, or that never arrived.
    pub replies_lost: usize,
    /// Number of mails and replies in the wrong ticket, and of replies to the wrong customer.
    pub misfiled: usize,
    /// Time from connecting the mailbox until the last customer had a ticket, in seconds.
    pub ingest_s: f64,
    /// The size of the backlog divided by `ingest_s`.
    pub ingest_mails_per_s: f64,
    /// The 99th percentile of the latency of the live chats' messages during `ingest_s`.
    pub ingest_chat_p99_ms: f64,
    /// The highest value in `views_p95_ms`.
    pub view_p95_ms: f64,
    /// The 95th percentile of the time that an agent needs to open each standard view, by its ID.
    pub views_p95_ms: BTreeMap<String, f64>,
}

/// The mail server, its customers, and the agents who answer them.
pub struct InboxLoad {
    admin: Admin,
    checker: Checker,
    server: Arc<MailServer>,
    _serving: AbortOnDrop<()>,
    stop: watch::Sender<bool>,
    /// The agents and the customers.
    tasks: Vec<AbortOnDrop<()>>,
    metrics: InboxMetrics,
}

/// Returns the routing configuration of the mailbox and its agents, which are all at `site`. The
/// queue makes no offers, so that the history has only the calls of live chats.
pub fn routing_config(site: &str, settings: &Inbox) -> String {
    let mut config = format!(
        "\n[channel.email-{ACCOUNT}]\n\n[queue.{ACCOUNT}]\ndistribution = \"pick\"\n\n\
         [channel_account.{ACCOUNT}]\nchannel = \"email-{ACCOUNT}\"\nsite = \"{site}\"\n\
         queue = \"{ACCOUNT}\"\n"
    );
    for name in (0..settings.agents.get()).map(agents::name) {
        config.push_str(&format!("\n[agent.{name}]\nname = \"{name}\"\nsite = \"{site}\"\n"));
    }
    config
}

impl InboxLoad {
    /// Ingests the backlog, measures the views, and then starts the agents and further mail.
    ///
    /// # Errors
    /// Fails if a call fails, or if the backlog is not ingested in time.
    pub async fn start(
        settings: &Inbox,
        network: &TestNetwork,
        cluster: &LocalCluster,
        checker: &Checker,
    ) -> anyhow::Result<Self> {
        let env = network.observer.env();
        let log = Log::with_backlog(settings.backlog.get());
        let starting = MailServer::start(env.clone(), network.observer_ip(), log);
        let (server, serving) = env.edge.spawn("mail server", starting).await??;
        let mut this = Self {
            admin: Admin::new(env, cluster).await?,
            checker: checker.clone(),
            server,
            _serving: serving,
            stop: watch::Sender::new(false),
            tasks: Vec::new(),
            metrics: InboxMetrics::default(),
        };
        let mut staff = Vec::new();
        for index in 0..settings.agents.get() {
            staff.push(Agent {
                api: agents::sign_in(&this.admin, index).await?,
                server: this.server.clone(),
                checker: checker.clone(),
                index,
                settings: settings.clone(),
            });
        }
        this.ingest(settings.backlog.get()).await?;
        this.measure_views(&staff[0].api).await?;
        for agent in staff {
            let task = env.edge.spawn("inbox agent", agent.run(this.stop.subscribe()));
            this.tasks.push(task.abort_on_drop());
        }
        let pause = Duration::from_millis(settings.mail_pause_ms);
        let customers = write_mail(this.server.clone(), pause, this.stop.subscribe());
        this.tasks.push(env.edge.spawn("mail customers", customers).abort_on_drop());
        Ok(this)
    }

    /// Connects the mailbox, and waits until the backlog's last customer has a ticket.
    async fn ingest(&mut self, backlog: usize) -> anyhow::Result<()> {
        let began_us = self.checker.now_us();
        let settings = json!({
            "adapter": "email",
            "options": self.server.options,
            "allowPrivateHost": true,
            "requestsPerHour": u32::MAX,
        });
        let request = json!({"account": ACCOUNT, "settings": settings});
        self.admin.change("channels.v1.ChannelService/SetChannel", request).await?;
        let limit = PATIENCE + Duration::from_millis(backlog as u64 * INGEST_MS_PER_MAIL_MAX);
        let deadline = Instant::now() + limit;
        let mut next_report = Instant::now() + PROGRESS_INTERVAL;
        let last_customer = log::address(backlog - 1);
        while tickets::of_customer(&self.admin, &last_customer).await?.is_empty() {
            let seen = self.server.seen();
            let progress = format!("{seen} of {backlog} mails read");
            ensure!(Instant::now() < deadline, "tickets are missing after {limit:?}: {progress}");
            if Instant::now() >= next_report {
                print_event(self.checker.now_us(), &progress);
                next_report += PROGRESS_INTERVAL;
            }
            sleep(5 * POLL_INTERVAL).await;
        }
        let ended_us = self.checker.now_us();
        self.metrics.ingest_s = (ended_us - began_us) as f64 / 1e6;
        self.metrics.ingest_mails_per_s = backlog as f64 / self.metrics.ingest_s;
        self.metrics.ingest_chat_p99_ms = self.chat_p99_ms(began_us..ended_us);
        Ok(())
    }

    fn chat_p99_ms(&self, window_us: Range<u64>) -> f64 {
        let mut latencies_ms: Vec<f64> = self.checker.history(|history| {
            let sends = history.calls().iter().filter(|call| call.op == "send");
            let meanwhile = sends.filter(|call| window_us.contains(&(call.call_ns / 1_000)));
            meanwhile.filter_map(latency_ms).collect()
        });
        quantile(&mut latencies_ms, 0.99)
    }

    async fn measure_views(&mut self, agent: &Admin) -> anyhow::Result<()> {
        let listed = agent.call("tickets.v1.TicketService/ListTicketViews", json!({})).await?;
        for id in items(&listed["views"]).filter_map(|view| view["viewId"].as_str()) {
            let mut latencies_ms = Vec::new();
            for _ in 0..VIEW_SAMPLES {
                let started = Instant::now();
                let page = tickets::list(agent, json!({"viewId": id})).await?;
                latencies_ms.push(started.elapsed().as_secs_f64() * 1e3);
                let has_mail = page.tickets.iter().any(|ticket| ticket.account == ACCOUNT);
                ensure!(has_mail || id != "unassigned", "the agent does not see the backlog");
            }
            let p95_ms = quantile(&mut latencies_ms, 0.95);
            self.metrics.view_p95_ms = self.metrics.view_p95_ms.max(p95_ms);
            self.metrics.views_p95_ms.insert(id.to_owned(), p95_ms);
        }
        ensure!(self.metrics.views_p95_ms.contains_key("unassigned"), "the agent has no views");
        Ok(())
    }

    /// Stops the customers, and the agents after their current ticket.
    ///
    /// # Errors
    /// Fails if one of them has panicked.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.stop.send_replace(true);
        for task in self.tasks.drain(..) {
            task.await?;
        }
        Ok(())
    }

    /// Waits for pending mail, and adds the results to the report. `fault_us` is the time of the fault.
    ///
    /// # Errors
    /// Fails if the cluster does not answer.
    pub async fn audit(self, fault_us: u64, report: &mut ScenarioReport) -> anyhow::Result<()> {
        let is_drained = || self.server.log.lock().is_drained(self.server.seen());
        settle(async || Ok(is_drained()), |is_drained| *is_drained).await?;
        let mut findings = self.compare().await?;
        // One comparison can outlast `settle`, and tickets may still have been changing meanwhile.
        if !findings.is_clean() {
            findings = settle(async || self.compare().await, Findings::is_clean).await?;
        }
        let log = self.server.log.lock();
        for action in Action::ALL {
            if log.succeeded_us.get(&action).is_none_or(|began_us| *began_us < fault_us) {
                let violation = format!("no {action:?} succeeded after the fault: {}", log.failure);
                report.violation_details.push(violation);
            }
        }
        let mails = log.mails.len();
        let replies = log.replies.iter().filter(|reply| reply.is_acknowledged).count();
        report.checks_passed.push(format!("{mails} mails and {replies} replies compared"));
        report.acknowledged += mails + replies;
        report.duplicates += findings.duplicates;
        report.violation_details.extend(findings.examples);
        report.inbox = Some(InboxMetrics {
            requests_lost: findings.requests_lost,
            replies_lost: findings.replies_lost,
            misfiled: findings.misfiled,
            ..self.metrics.clone()
        });
        Ok(())
    }

    /// Reads every ticket, and compares it with the log.
    async fn compare(&self) -> anyhow::Result<Findings> {
        let listed = tickets::all(&self.admin).await?;
        let reads = listed.iter().map(|ticket| tickets::get(&self.admin, &ticket.ticket_id));
        let timelines: Vec<Timeline> = run_all(reads).await?;
        let chats = self.checker.guarantees(|known| known.conversations());
        let log = self.server.log.lock();
        Ok(audit::compare(&log, &chats, &timelines))
    }
}

/// Delivers one mail after each pause, until the load stops.
async fn write_mail(server: Arc<MailServer>, pause: Duration, stop: watch::Receiver<bool>) {
    while !*stop.borrow() {
        server.deliver_next();
        sleep(pause).await;
    }
}
