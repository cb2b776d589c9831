//! One desk at each site, which repeats every kind of work through its own node.
//!
//! An attempt starts on time even if earlier ones still hang, so a timeout does not lengthen the
//! measured outage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use platform::AbortOnDrop;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use workload::admin::{Admin, PATIENCE, items, run_all, settle, settle_within};

use super::log::{Attempt, Log, Task};
use crate::stored::{Stored, upload};

/// The queue of the desks' requests, and the prefix of their channel accounts.
const QUEUE: &str = "desks";
/// How long a desk repeats a refused call, which covers a planned change of leader.
const RETRY_TIME: Duration = Duration::from_secs(2);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// The most attempts at one task that run at a time. Only a pause below 0.6 s reaches it.
const ATTEMPTS_MAX: usize = 16;
/// The size of a file, which takes more than ten full packets.
const FILE_BYTES: usize = 20_000;
const BACKUP_TIMEOUT: Duration = PATIENCE.saturating_mul(2);

/// The desks of all sites. They work until `stop`.
pub(crate) struct Desks {
    desks: Vec<Arc<Desk>>,
    acknowledged: Arc<Mutex<Acknowledged>>,
    tasks: Vec<AbortOnDrop<()>>,
}

struct Desk {
    node: usize,
    api: Admin,
    sites: Vec<String>,
    /// The conversation that takes the desk's files, which is in the first site's cell.
    conversation_id: String,
    log: Log,
    acknowledged: Arc<Mutex<Acknowledged>>,
}

/// What the cluster must keep.
#[derive(Default)]
struct Acknowledged {
    /// The customers of the tickets and chats. Each has only one.
    customers: BTreeSet<String>,
    /// The files, by the node that took them.
    files: BTreeMap<usize, Vec<Arc<Stored>>>,
}

/// Returns the routing configuration of the desks' requests. Their queue makes no offers, so that the
/// history has only the calls of the usual load.
pub(crate) fn routing_config(sites: &[String]) -> String {
    let account = |site: &String| {
        format!(
            "\n[channel_account.{QUEUE}-{site}]\nchannel = \"web\"\nsite = \"{site}\"\n\
             queue = \"{QUEUE}\"\n"
        )
    };
    let accounts = String::from_iter(sites.iter().map(account));
    format!("\n[queue.{QUEUE}]\ndistribution = \"pick\"\nwaiting_max = 100000\n{accounts}")
}

/// Opens a chat in the cell of `site`, and returns its ID.
async fn open_chat(api: &Admin, site: &str, customer: &str) -> anyhow::Result<String> {
    let request = json!({
        "account": format!("{QUEUE}-{site}"),
        "customer": customer,
        "text": "Where is my parcel?",
        "asynchronous": true,
    });
    let opened = api.change("api.v1.ConversationService/Open", request).await?;
    Ok(opened["conversationId"].as_str().context("the response has no conversation")?.to_owned())
}

impl Desks {
    /// Signs a user in at each site, and starts each task once in every `pause`. Each of `local` is a
    /// connection from a site to its own node.
    pub(crate) async fn start(
        local: &[Admin],
        sites: &[String],
        pause: Duration,
        log: &Log,
    ) -> anyhow::Result<Self> {
        let mut this = Self { desks: Vec::new(), acknowledged: Arc::default(), tasks: Vec::new() };
        for (node, admin) in local.iter().enumerate() {
            let name = format!("desk-{}", sites[node]);
            let api = admin.add_user(&name, "ROLE_ADMIN").await?;
            this.desks.push(Arc::new(Desk {
                node,
                conversation_id: open_chat(&api, &sites[0], &name).await?,
                api: Admin { patience: RETRY_TIME, ..api },
                sites: sites.to_vec(),
                log: log.clone(),
                acknowledged: this.acknowledged.clone(),
            }));
        }

        for desk in &this.desks {
            for task in Task::all(sites.len()) {
                let repeating = desk.api.env.edge.spawn("desk", desk.clone().repeat(task, pause));
                this.tasks.push(repeating.abort_on_drop());
            }
        }
        Ok(this)
    }

    /// Requests a backup at the desk of `node`, and waits there until it is complete.
    pub(crate) async fn back_up(&self, node: usize) -> anyhow::Result<()> {
        let api = &Admin { patience: ATTEMPT_TIMEOUT, ..self.desks[node].api.clone() };
        let created = api.change("backup.v1.BackupService/CreateBackup", json!({})).await?;

        let read = async || {
            let listed = api.call("backup.v1.BackupService/ListBackups", json!({})).await?;
            let found = items(&listed["backups"]).find(|it| it["backupId"] == created["backupId"]);
            Ok(found.unwrap_or(&created["backup"]).clone())
        };
        let has_ended = |backup: &Value| backup["state"] != "BACKUP_STATE_RUNNING";
        let backup = settle_within(BACKUP_TIMEOUT, read, has_ended).await?;
        ensure!(backup["state"] == "BACKUP_STATE_COMPLETE", "it is not complete: {backup}");
        Ok(())
    }

    pub(crate) fn stop(&mut self) {
        self.tasks.clear();
    }

    /// Reads back what the desks had acknowledged. Returns its count, and a description of each loss.
    pub(crate) async fn read_back(&self, admin: &Admin) -> anyhow::Result<(usize, Vec<String>)> {
        let Acknowledged { customers, files } = std::mem::take(&mut *self.acknowledged.lock());
        let files = Vec::from_iter(files.into_values().flatten());

        // A chat gets its ticket a moment after it was acknowledged.
        let without_ticket = async || {
            let mut missing = customers.clone();
            for ticket in admin.all_tickets().await? {
                missing.remove(ticket["customer"].as_str().unwrap_or_default());
            }
            Ok(missing)
        };
        let missing = settle(without_ticket, BTreeSet::is_empty).await?;
        let mut losses = Vec::from_iter(missing.iter().map(|it| format!("{it} has no ticket")));

        let reads = files.iter().enumerate().map(async |(turn, file)| {
            Ok(match file.is_in(admin, turn).await {
                Ok(true) => None,
                Ok(false) => Some(format!("file {turn} has changed")),
                Err(error) => Some(format!("file {turn} cannot be read: {error:#}")),
            })
        });
        losses.extend(run_all(reads).await?.into_iter().flatten());
        Ok((customers.len() + files.len(), losses))
    }
}

impl Desk {
    async fn repeat(self: Arc<Self>, task: Task, pause: Duration) {
        // The jitter keeps the tasks from all starting at the same moment.
        let random = self.api.env.random.fork();
        let starts = stream::repeat(()).then(|()| sleep(random.jitter(pause, 0.25)));
        starts.for_each_concurrent(ATTEMPTS_MAX, |()| self.attempt(task)).await;
    }

    async fn attempt(&self, task: Task) {
        let began_us = self.log.now_us();
        let result = timeout(ATTEMPT_TIMEOUT, self.perform(task)).await;
        let result = result.unwrap_or_else(|_| Err(anyhow!("no answer in {ATTEMPT_TIMEOUT:?}")));
        let ended_us = self.log.now_us();

        let error = result.err().map(|error| format!("{error:#}"));
        if let Some(error) = &error {
            let name = &self.log.nodes[self.node];
            let began_s = began_us as f64 / 1e6;
            self.log.note(format!("{name}: {task:?}, begun at {began_s:.3}: {error}"));
        }
        self.log.lock().attempts.push(Attempt { node: self.node, task, began_us, ended_us, error });
    }

    async fn perform(&self, task: Task) -> anyhow::Result<()> {
        let api = &self.api;
        let customer = format!("customer-{:x}", api.env.random.next_u64());
        match task {
            Task::List => {
                let request = json!({"pageSize": 20});
                let page = api.call("tickets.v1.TicketService/ListTickets", request).await?;
                let missing = &page["missingCells"];
                ensure!(items(missing).next().is_none(), "the list lacks {missing}");
            }
            Task::Report => {
                let request = json!({"query": {"days": 1}});
                let report = api.call("reporting.v1.ReportService/RunReport", request).await?;
                let missing = &report["missingSites"];
                ensure!(items(missing).next().is_none(), "the report lacks {missing}");
            }
            Task::Ticket(site) => {
                let account = format!("{QUEUE}-{}", self.sites[site]);
                let request = json!({"account": account, "customer": customer, "subject": "Order"});
                api.change("tickets.v1.TicketService/CreateTicket", request).await?;
                self.acknowledged.lock().customers.insert(customer);
            }
            Task::Chat(site) => {
                open_chat(api, &self.sites[site], &customer).await?;
                self.acknowledged.lock().customers.insert(customer);
            }
            Task::Files => self.exchange_files().await?,
        }
        Ok(())
    }

    async fn exchange_files(&self) -> anyhow::Result<()> {
        let file = upload(&self.api, &self.conversation_id, FILE_BYTES, 0).await;
        let file = Arc::new(file.context("cannot upload")?);
        let latest = {
            let files = &mut self.acknowledged.lock().files;
            files.entry(self.node).or_default().push(file);
            Vec::from_iter(files.values().filter_map(|files| files.last().cloned()))
        };

        let mut downloads = Vec::new();
        for file in &latest {
            downloads.push(file.is_in(&self.api, 0));
        }
        let are_same = futures::future::try_join_all(downloads).await.context("cannot download")?;
        ensure!(!are_same.contains(&false), "a file has changed");
        Ok(())
    }
}
