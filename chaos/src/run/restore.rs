//! Backup and restore: backs the cluster up under load, destroys it, and checks the restored one.
//!
//! A backup must contain everything that was acknowledged before it began, and may contain more. So
//! the restored cluster is compared with the old one up to that moment, and its calls stay out of
//! the history. Besides the usual load, a writer creates customer records and attachments.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use client::api::{self, ConversationState, TranscriptItem, author, transcript_item::Content};
use client::{Client, Options};
use platform::AbortOnDrop;
use serde_json::json;
use sim::checker::Checker;
use sim::checker::history::{Call, Outcome};
use tokio::sync::watch;
use tokio::time::sleep;
use workload::admin::{Admin, run_all, settle};

use super::{ScenarioRun, addresses};
use crate::load::{CONVERSATION_UNITS, LoadGenerator};
use crate::stored::{SMALL_FILE_BYTES, Stored, upload};

/// The writer's pause after each customer record and attachment.
const WRITE_PAUSE: Duration = Duration::from_millis(100);

/// A scenario's backup, and the writer of its customer records and attachments.
pub(super) struct BackupRun {
    dir: PathBuf,
    /// When the latest backup was requested, in microseconds.
    began_us: u64,
    stop: watch::Sender<bool>,
    /// Whether the writer has stored an attachment. It stores a customer record before each.
    has_stored: watch::Receiver<bool>,
    writer: Option<AbortOnDrop<anyhow::Result<Vec<Written>>>>,
    /// What the writer has stored, once it has stopped.
    written: Vec<Written>,
}

impl BackupRun {
    async fn stop_writer(&mut self) -> anyhow::Result<()> {
        self.stop.send_replace(true);
        if let Some(writer) = self.writer.take() {
            self.written = writer.await??;
        }
        Ok(())
    }
}

/// A customer record or an attachment, and when it was acknowledged in microseconds.
type Written = (u64, Stored);

impl ScenarioRun<'_> {
    /// Configures a destination in `dir`, and returns its path.
    pub(super) async fn configure_backups(&self, dir: &Path) -> anyhow::Result<PathBuf> {
        let dir = dir.join("backups");
        std::fs::create_dir(&dir)?;
        let to = dir.to_string_lossy();
        let destination = ["configure", "--to", &to, "--shared"];
        let settings = ["--every", "off"];
        self.backup_command(&[&destination[..], &settings].concat()).await?;
        Ok(dir)
    }

    /// Configures a destination in `dir`, and starts the writer.
    pub(super) async fn prepare_backup(&mut self, dir: &Path) -> anyhow::Result<()> {
        let dir = self.configure_backups(dir).await?;
        let (env, (stop, stopped)) = (self.network.observer.env(), watch::channel(false));
        let admin = Admin::new(env, &self.injector.cluster).await?;
        let sites = self.scenario.sites.clone();
        let (stored, has_stored) = watch::channel(false);
        let writer = write(admin, self.checker.clone(), sites, stopped, stored);
        self.backup = Some(BackupRun {
            dir,
            began_us: 0,
            stop,
            has_stored,
            writer: Some(env.edge.spawn("writer", writer).abort_on_drop()),
            written: Vec::new(),
        });
        Ok(())
    }

    /// Creates a backup that has something of every kind, and waits until it is complete.
    pub(super) async fn back_up(&mut self) -> anyhow::Result<()> {
        let backup = self.backup.as_mut().context("no backup was prepared")?;
        if backup.has_stored.wait_for(|has_stored| *has_stored).await.is_err() {
            backup.stop_writer().await.context("the writer failed before the backup")?;
        }
        backup.began_us = self.checker.now_us();
        self.backup_command(&["create"]).await
    }

    /// Stops the writer, if the scenario has one.
    pub(super) async fn stop_backup_writer(&mut self) -> anyhow::Result<()> {
        match &mut self.backup {
            Some(backup) => backup.stop_writer().await,
            None => Ok(()),
        }
    }

    async fn backup_command(&self, args: &[&str]) -> anyhow::Result<()> {
        self.require_command(&[&["backup"], args].concat()).await
    }

    /// Replaces the cluster with one that is restored from its backup, if the scenario created one.
    pub(super) async fn destroy_and_restore(&mut self) {
        if let Some(backup) = self.backup.take()
            && let Err(error) = self.restore(backup).await
        {
            self.record_check(false, format!("the restore failed: {error:#}"));
        }
    }

    async fn restore(&mut self, mut backup: BackupRun) -> anyhow::Result<()> {
        backup.stop_writer().await?;
        let mut written = backup.written;
        written.retain(|(at_us, _)| *at_us < backup.began_us);
        let lengths = self.checker.history(|it| lengths_before(it.calls(), backup.began_us));
        let transcripts = read_transcripts(&self.client()?, &lengths).await?;

        self.injector.cluster.destroy().await?;
        self.record_event("every node and its data destroyed".to_owned());
        self.injector.cluster.restore(&backup.dir).await?;
        self.record_event("the restored node responds".to_owned());
        self.injector.cluster.start_others().await?;
        self.require_healthy().await?;
        self.record_check(true, "the other sites joined, and all nodes are healthy".to_owned());

        // No agent is signed in, so the reservations can end while the comparisons run.
        let reservations = self.remote_reservations().await?;
        self.compare(&lengths, &transcripts, &written).await?;
        self.compare_restored().await?;
        self.check_reservations(reservations).await?;
        self.check_new_conversations().await
    }

    fn client(&self) -> anyhow::Result<Client> {
        let (cluster, deps) = (&self.injector.cluster, self.network.observer.client_deps());
        let client = Client::connect_with(cluster.addresses(), Options::default(), deps)?;
        Ok(client.with_token(&cluster.token)?)
    }

    /// Counts the transcript items, customer records and attachments that were not restored.
    async fn compare(
        &mut self,
        lengths: &BTreeMap<String, usize>,
        transcripts: &[Vec<TranscriptItem>],
        written: &[Written],
    ) -> anyhow::Result<()> {
        let restored = read_transcripts(&self.client()?, lengths).await?;
        let pairs = transcripts.iter().zip(&restored);
        let mut different: usize = pairs.map(|(old, new)| count_different(old, new)).sum();
        let admin = Admin::new(self.network.observer.env(), &self.injector.cluster).await?;
        let reads = written.iter().enumerate().map(|(turn, (_, it))| it.is_in(&admin, turn));
        different += run_all(reads).await?.iter().filter(|same| !**same).count();
        self.report.not_restored = Some(different);

        let items: usize = transcripts.iter().map(Vec::len).sum();
        let is_customer = |(_, it): &&Written| matches!(it, Stored::Customer(_));
        let customers = written.iter().filter(is_customer).count();
        let files = written.len() - customers;
        let result = format!(
            "{items} items of {} transcripts, {customers} customer records and {files} attachments \
             were acknowledged before the backup: {different} not restored",
            transcripts.len()
        );
        self.record_check(different == 0 && items.min(customers).min(files) > 0, result);
        Ok(())
    }

    /// Checks that the cells agree about their reservations, although their states are from
    /// different moments: every active conversation has one, and none outlives its conversation.
    async fn check_reservations(&mut self, restored: u64) -> anyhow::Result<()> {
        let client = self.client()?;
        ensure!(restored > 0, "the backup has no cross-cell reservation");
        let unreserved = settle(async || overbooked_agents(&client).await, Vec::is_empty).await?;
        ensure!(unreserved.is_empty(), "conversations lack a reservation on {unreserved:?}");

        let open = client.supervisor().conversations().await?.conversations;
        run_all(open.into_iter().map(async |it| {
            let request = api::EndConversationRequest {
                conversation_id: it.conversation_id,
                reason: "restored".to_owned(),
                ..Default::default()
            };
            match client.call(request).await {
                // A conversation whose customer is gone can end by itself at any moment.
                Err(error) if error.reason != api::ErrorReason::ConversationClosed => {
                    Err(error.into())
                }
                _ => Ok(()),
            }
        }))
        .await?;
        let left = settle(async || self.remote_reservations().await, |it| *it == 0).await?;
        let result = format!(
            "{restored} cross-cell reservations restored, {left} left after their conversations ended"
        );
        self.record_check(left == 0, result);
        Ok(())
    }

    async fn remote_reservations(&self) -> anyhow::Result<u64> {
        let nodes = self.injector.cluster.nodes.iter();
        let counts =
            nodes.map(|node| self.monitor.total(&node.admin, "antiphon_remote_reservations"));
        Ok(run_all(counts).await?.iter().sum())
    }

    /// Signs the agents in again, and checks that a new customer of each site gets a reply.
    async fn check_new_conversations(&mut self) -> anyhow::Result<()> {
        let (scenario, cluster, client) = (self.scenario, &self.injector.cluster, self.client()?);
        let mut load = LoadGenerator::new(scenario, &Checker::real_time(), &self.options.dialogues);
        load.shared().authenticate(cluster.token.clone());
        load.sign_in_agents(scenario, &self.network.client_runtimes, &addresses(cluster, scenario));
        let answered = run_all(scenario.sites.iter().map(|site| is_answered(&client, site))).await;
        load.shutdown().await;
        let (count, sites) = (answered?.iter().filter(|it| **it).count(), scenario.sites.len());
        self.record_check(count == sites, format!("{count} of {sites} new conversations answered"));
        Ok(())
    }
}

/// Creates customer records at each site in turn, and attachments in recent conversations.
async fn write(
    admin: Admin,
    checker: Checker,
    sites: Vec<String>,
    stop: watch::Receiver<bool>,
    stored: watch::Sender<bool>,
) -> anyhow::Result<Vec<Written>> {
    let (mut written, random) = (Vec::new(), &admin.env.random);
    for (number, site) in sites.iter().cycle().enumerate() {
        if *stop.borrow() {
            break;
        }
        let request = json!({
            "details": {"name": format!("Customer {number}"), "externalId": random.uuid()},
            "identities": [{"account": format!("web-{site}"), "address": format!("known-{number}")}],
        });
        let created = admin.change("customers.v1.CustomerService/CreateCustomer", request).await?;
        let at_us = checker.now_us();
        let id = json!({"customerId": created["customerId"]});
        let customer = admin.call("customers.v1.CustomerService/GetCustomer", id).await?;
        written.push((at_us, Stored::Customer(customer)));

        let conversation = checker.guarantees(|it| it.recent(random.next_u64()));
        let conversation = conversation.context("no conversation")?;
        match upload(&admin, &conversation, SMALL_FILE_BYTES, number).await {
            Ok(attachment) => {
                written.push((checker.now_us(), attachment));
                stored.send_replace(true);
            }
            // Short-lived customers close their conversations at any moment.
            Err(error) if error.to_string().contains("CONVERSATION_CLOSED") => {}
            Err(error) => return Err(error),
        }
        sleep(WRITE_PAUSE).await;
    }
    Ok(written)
}

/// Returns, by conversation, the highest sequence number that was acknowledged before `before_us`.
fn lengths_before(calls: &[Call], before_us: u64) -> BTreeMap<String, usize> {
    let mut lengths = BTreeMap::<String, usize>::new();
    for call in calls.iter().filter(|call| call.outcome == Outcome::Ok) {
        let sequence = call.value["sequence"].as_u64().or(call.value["last"].as_u64());
        if let Some(sequence) = sequence
            && call.return_ns.is_some_and(|ns| ns / 1_000 < before_us)
        {
            let length = lengths.entry(call.conversation.clone()).or_default();
            *length = (*length).max(sequence as usize);
        }
    }
    lengths
}

/// Reads the given number of items from the start of each conversation.
async fn read_transcripts(
    client: &Client,
    lengths: &BTreeMap<String, usize>,
) -> anyhow::Result<Vec<Vec<TranscriptItem>>> {
    run_all(lengths.iter().map(async |(id, length)| {
        let read = client.supervisor().transcript(id).await;
        let mut items = read.with_context(|| format!("cannot read {id}"))?.items;
        items.truncate(*length);
        Ok(items)
    }))
    .await
}

/// Counts the items of `old` that are missing from `new` or differ there.
fn count_different(old: &[TranscriptItem], new: &[TranscriptItem]) -> usize {
    old.len() - old.iter().zip(new).filter(|(old, new)| old == new).count()
}

/// Returns the agents whose own cell has reserved less capacity than their conversations use.
async fn overbooked_agents(client: &Client) -> anyhow::Result<Vec<String>> {
    let mut open = client.supervisor().conversations().await?.conversations;
    open.retain(|it| it.state() == ConversationState::Active);
    let mut agents = client.supervisor().agents("").await?.agents;
    agents.retain(|agent| {
        let assigned = open.iter().filter(|it| it.agent == agent.agent);
        (agent.used_units as usize) < assigned.count() * CONVERSATION_UNITS
    });
    Ok(agents.into_iter().map(|agent| agent.agent).collect())
}

/// Opens a conversation at `site`, and returns true if an agent replies.
async fn is_answered(client: &Client, site: &str) -> anyhow::Result<bool> {
    let request = api::OpenRequest {
        account: format!("web-{site}"),
        customer: "after-restore".to_owned(),
        language: "de".to_owned(),
        text: "Are you back?".to_owned(),
        ..Default::default()
    };
    let id = client.call(request).await?.conversation_id;
    let is_reply = |item: &TranscriptItem| {
        matches!(&item.content, Some(Content::Message(message))
            if message.author.as_ref().is_some_and(|it| it.kind() == author::Kind::Agent))
    };
    let has_reply =
        async || Ok(client.supervisor().transcript(&id).await?.items.iter().any(is_reply));
    settle(has_reply, |it| *it).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_items_acknowledged_before_the_backup_are_expected() {
        let send = |sequence: u64, return_us: u64, outcome| Call {
            id: sequence,
            client: "talk-fra-0".to_owned(),
            op: "send".into(),
            conversation: "c1-1".to_owned(),
            args: json!(null),
            call_ns: 0,
            return_ns: Some(return_us * 1_000),
            outcome,
            value: json!({"sequence": sequence}),
        };
        let (ok, refused) = (Outcome::Ok, Outcome::Refused);
        let calls = [send(3, 7, ok), send(2, 8, ok), send(4, 9, refused), send(5, 10, ok)];
        assert_eq!(lengths_before(&calls, 10), [("c1-1".to_owned(), 3)].into());
    }

    #[test]
    fn missing_and_changed_items_count_as_different() {
        let item =
            |sequence, wall_ms| TranscriptItem { sequence, wall_ms, ..TranscriptItem::default() };
        let old = [item(1, 10), item(2, 20), item(3, 30)];
        assert_eq!(count_different(&old, &old), 0);
        assert_eq!(count_different(&old, &[item(1, 10), item(2, 21)]), 2);
    }
}
