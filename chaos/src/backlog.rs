//! The inbox scenario: a backlog of mail, and agents who work on its tickets.
//!
//! The customers, the desks and the ledger are those of `workload`. The nodes reach its fake mail server
//! in the observer's network namespace. The live chats are those of `load`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use platform::AbortOnDrop;
use serde::Serialize;
use serde_json::json;
use sim::checker::Checker;
use tokio::time::{Instant, sleep};
use workload::admin::{PATIENCE, POLL_INTERVAL, count_down, items};
use workload::desk::{Desk, Duty, Handling, Share};
use workload::ledger::{Check, Scope, Subject};
use workload::mail::{Backlog, Correspondents, FakeMail, MAILBOX, Senders};
use workload::print_event;
use workload::stats::quantile;

use crate::metrics::latency_ms;
use crate::report::ScenarioReport;
use crate::run::Workplace;
use crate::scenario::Inbox;

/// Two neighboring threads have the same customer, so that there are tickets to merge.
const SENDERS: Senders = Senders {
    address_of: |thread| format!("customer-{}@customers.test", thread / 2),
    html_one_in: Some(4),
};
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
    workplace: Workplace,
    checker: Checker,
    correspondents: Arc<Correspondents<FakeMail>>,
    /// The agents and the customers.
    tasks: Vec<AbortOnDrop<()>>,
    metrics: InboxMetrics,
}

fn agent_name(index: usize) -> String {
    format!("inbox-{index}")
}

/// Returns the routing configuration of the mailbox and its agents, which are all at `site`. The
/// queue makes no offers, so that the history has only the calls of live chats.
pub fn routing_config(site: &str, settings: &Inbox) -> String {
    let mut config = format!(
        "\n[channel.email-backlog]\n\n[queue.backlog]\ndistribution = \"pick\"\n\n\
         [channel_account.{MAILBOX}]\nchannel = \"email-backlog\"\nsite = \"{site}\"\n\
         queue = \"backlog\"\n"
    );
    for name in (0..settings.agents.get()).map(agent_name) {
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
        workplace: Workplace,
        checker: &Checker,
    ) -> anyhow::Result<Self> {
        let admin = workplace.admin.clone();
        let server = FakeMail::start(&admin.env, workplace.observer_ip).await?;
        let correspondents = Correspondents::new(&workplace.office, server, SENDERS);
        let backlog = Backlog::fill(correspondents.clone(), settings.backlog.get()).await?;
        let mut this = Self {
            workplace,
            checker: checker.clone(),
            correspondents: correspondents.clone(),
            tasks: Vec::new(),
            metrics: InboxMetrics::default(),
        };

        let desks = this.sign_in(settings).await?;
        let last_address = backlog.last_address().context("the backlog is empty")?;
        this.ingest(settings.backlog.get(), last_address).await?;
        this.measure_views().await?;

        let observer = &admin.env.edge;
        for desk in desks {
            this.tasks.push(observer.spawn("desk", desk.run()).abort_on_drop());
        }
        let writing = backlog.keep_writing(Duration::from_millis(settings.mail_pause_ms));
        this.tasks.push(observer.spawn("mail customers", writing).abort_on_drop());
        this.tasks
            .push(observer.spawn("mailboxes", correspondents.keep_receiving()).abort_on_drop());
        Ok(this)
    }

    /// Adds the agents' users, and signs them in at one site after another.
    async fn sign_in(&self, settings: &Inbox) -> anyhow::Result<Vec<Arc<Desk>>> {
        let Workplace { office, admin, .. } = &self.workplace;
        let count = settings.agents.get();
        let pause = Duration::from_millis(settings.agent_pause_ms);
        let mut desks = Vec::new();
        for index in 0..count {
            let name = agent_name(index);
            admin.hire(&name, Some(&name)).await?;
            let duty = Duty::Backlog { share: Share { index, count }, pause };
            let site = index % office.sites.len();
            desks.push(Desk::sign_in(office.clone(), site, name.clone(), name, duty).await?);
        }
        Ok(desks)
    }

    /// Connects the mailbox, and waits until the backlog's last customer has a ticket.
    async fn ingest(&mut self, backlog: usize, last_address: &str) -> anyhow::Result<()> {
        let admin = &self.workplace.admin;
        let began_us = self.checker.now_us();
        self.correspondents.connect(admin).await?;

        let limit = PATIENCE + Duration::from_millis(backlog as u64 * INGEST_MS_PER_MAIL_MAX);
        let deadline = Instant::now() + limit;
        let mut next_report = Instant::now() + PROGRESS_INTERVAL;
        let request = json!({"filter": {"account": MAILBOX, "customer": last_address}});
        while admin.list_tickets(request.clone()).await?["tickets"][0].is_null() {
            let read = backlog - self.correspondents.post.unread();
            let progress = format!("{read} of {backlog} mails read");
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

    async fn measure_views(&mut self) -> anyhow::Result<()> {
        let agent = self.workplace.admin.sign_in(&agent_name(0)).await?;
        let listed = agent.call("tickets.v1.TicketService/ListTicketViews", json!({})).await?;
        for id in items(&listed["views"]).filter_map(|view| view["viewId"].as_str()) {
            let mut latencies_ms = Vec::new();
            for _ in 0..VIEW_SAMPLES {
                let started = Instant::now();
                let page = agent.list_tickets(json!({"viewId": id})).await?;
                latencies_ms.push(started.elapsed().as_secs_f64() * 1e3);
                let has_mail = items(&page["tickets"]).any(|ticket| ticket["account"] == MAILBOX);
                ensure!(has_mail || id != "unassigned", "the agent does not see the backlog");
            }
            let p95_ms = quantile(&mut latencies_ms, 0.95);
            self.metrics.view_p95_ms = self.metrics.view_p95_ms.max(p95_ms);
            self.metrics.views_p95_ms.insert(id.to_owned(), p95_ms);
        }
        ensure!(self.metrics.views_p95_ms.contains_key("unassigned"), "the agent has no views");
        Ok(())
    }

    /// Stops the customers, and the agents after their current ticket. A site has been down since
    /// `fault_us`.
    pub fn stop(&self, fault_us: u64) {
        let office = &self.workplace.office;
        office.close();
        office.ledger.broken(Subject::Cluster, fault_us..office.ledger.now_us());

        let handled_us = office.activity.lock().handled_us.clone();
        for handling in Handling::ALL {
            if handled_us.get(&handling).is_none_or(|began_us| *began_us < fault_us) {
                office.violation(format!("no {handling:?} has succeeded after the fault"));
            }
        }
    }

    /// Waits for pending mail, and adds the results to the report. Returns the names and texts of logs.
    ///
    /// # Errors
    /// Fails if the cluster does not answer.
    pub async fn audit(self, report: &mut ScenarioReport) -> anyhow::Result<Vec<(String, String)>> {
        let office = &self.workplace.office;
        let pending = || self.correspondents.post.unread() + office.ledger.outstanding().replies;
        count_down(pending, PATIENCE).await;
        for chat in self.checker.guarantees(|known| known.conversations()) {
            office.ledger.foreign_chat(&chat);
        }

        let audit = self.workplace.audit(Scope::BACKLOG, report).await?;
        report.violation_details.extend(office.take_log().violations);
        report.inbox = Some(InboxMetrics {
            requests_lost: audit.count(Check::RequestsLost),
            replies_lost: audit.count(Check::RepliesLost),
            misfiled: audit.count(Check::Misdelivered),
            ..self.metrics.clone()
        });
        self.workplace.logs(&audit)
    }
}
