//! Reports the inbound messages that are waiting, although the provider is reachable.
//!
//! Each node knows the held messages of the cells that it leads, and its own refusals. It records
//! them in the control group, so that every node gives the same health for an account.

use std::collections::BTreeMap;
use std::time::Duration;

use kit::{Entity as _, Order, ProblemSource, Quota, Scan, Snapshot, Transaction, group_name};
use ports::requests::CONTROL_GROUP;
use ports::requests::errors::is_leader_unavailable;
use proto_api::v1::{ErrorReason, Refusal};
use tokio::time::{Instant, sleep};

use crate::accounts::settings;
use crate::inbound::held::{used_bytes, waiting_key};
use crate::inbound::screening::suspended_room;
use crate::model::pending_key;
use crate::service::Channels;
use crate::stored::{Account, Held, InboundBacklog, OutboxTask, WebhookLog};
use crate::v1::{ChannelHealth, WebhookState};

const RECORD_INTERVAL: Duration = Duration::from_secs(1);
/// How long a refusal is reported if nothing else arrives.
const REFUSAL_TTL: Duration = Duration::from_secs(120);

/// What an account has waiting in one cell, or in several.
#[derive(Default)]
pub(crate) struct Waiting {
    /// The number of threads with a message that waits for the provider.
    pub(crate) outbound: usize,
    /// The number of held messages and files.
    pub(crate) held: usize,
    /// Why one of them is held.
    reason: Option<String>,
}

impl Waiting {
    fn count(records: &Snapshot, account: &str) -> Self {
        let keys = [false, true].map(|is_file| waiting_key(account, is_file));
        let first = keys.iter().find_map(|key| records.find::<Held>(key).ok()?);
        Self {
            outbound: records.0.count(OutboxTask::KIND, &pending_key(account)),
            held: keys.iter().map(|key| records.0.count(Held::KIND, key)).sum(),
            reason: first.map(|stored| stored.value.reason),
        }
    }
}

impl Channels {
    pub(crate) fn led_cells(&self) -> Vec<(u32, Snapshot)> {
        let mut led = self.context.store.led_groups();
        led.retain(|(group, _)| *group != CONTROL_GROUP);
        led
    }

    /// Notes whether a provider must deliver its events again. A lost quorum is reported elsewhere.
    pub(crate) fn note_inbound_result(&self, account: &str, result: &Result<(), Refusal>) {
        let refusal = match result {
            Ok(()) => None,
            Err(refused)
                if is_leader_unavailable(refused) || refused.reason() == ErrorReason::Conflict =>
            {
                return;
            }
            Err(refused) => Some((refused.message.clone(), Instant::now())),
        };
        *self.local(account).inbound_refusal.lock() = refusal;
    }

    /// Returns why this node leaves an account's messages at the provider.
    pub(crate) fn inbound_refusal(&self, account: &str) -> Option<String> {
        let local = self.local(account);
        if let Some(problem) = local.poll_problem.lock().as_ref() {
            return Some(problem.to_error().to_string());
        }
        let (reason, refused_at) = local.inbound_refusal.lock().clone()?;
        (refused_at.elapsed() < REFUSAL_TTL).then_some(reason)
    }

    /// Counts what each account has waiting in a cell. It may wait for the disk.
    pub(crate) fn count_waiting(&self, cell: u32, records: &Snapshot) {
        let accounts = self.context.store.local_control().all::<Account>().unwrap_or_default();
        let mut by_account = BTreeMap::new();
        for account in accounts {
            let waiting = Waiting::count(records, &account.value.name);
            by_account.insert(account.value.name, waiting);
        }
        self.waiting.lock().insert(cell, by_account);
    }

    /// Returns what an account had waiting, about a second ago, in the cells that this node leads.
    pub(crate) fn waiting(&self, account: &str) -> Waiting {
        let led = self.led_cells();
        let mut by_cell = self.waiting.lock();
        by_cell.retain(|cell, _| led.iter().any(|(group, _)| group == cell));
        let mut total = Waiting::default();
        for waiting in by_cell.values().filter_map(|by_account| by_account.get(account)) {
            total.outbound += waiting.outbound;
            total.held += waiting.held;
            total.reason = total.reason.or_else(|| waiting.reason.clone());
        }
        total
    }

    /// Describes what this node knows about an account's waiting messages.
    fn local_inbound_error(&self, account: &str) -> Option<String> {
        if let Some(reason) = self.inbound_refusal(account) {
            return Some(format!("new messages are left at the provider: {reason}"));
        }
        let waiting = self.waiting(account);
        let reason = waiting.reason?;
        Some(match waiting.held {
            1 => format!("1 inbound message or file is held: {reason}"),
            count => format!("{count} inbound messages or files are held: {reason}"),
        })
    }

    /// Returns the records of all nodes about an account.
    pub(crate) fn backlogs(&self, account: &str) -> Vec<InboundBacklog> {
        let scan = Scan::prefix(InboundBacklog::KIND, Order::Id, &format!("{account}/"));
        self.context.store.local_control().scan_values(scan).unwrap_or_default()
    }

    fn local_backlog(&self, account: &str) -> InboundBacklog {
        InboundBacklog {
            account: account.to_owned(),
            node: self.context.node_name.clone(),
            error: self.local_inbound_error(account).unwrap_or_default(),
            problem: self.local(account).poll_problem.lock().clone(),
        }
    }

    /// Describes an account's waiting messages. The error is empty if there are none.
    pub(crate) fn backlog(&self, account: &str) -> InboundBacklog {
        let own = self.local_backlog(account);
        if !own.error.is_empty() {
            return own;
        }
        let mut others = self.context.cluster.nodes();
        others.retain(|node| node.is_reachable && node.name != self.context.node_name);
        let mut backlogs = self.backlogs(account);
        backlogs.retain(|backlog| others.iter().any(|node| node.name == backlog.node));
        backlogs.pop().unwrap_or(own)
    }

    /// Keeps this node's record about an account up to date.
    pub(crate) async fn run_backlog_records(&self, account: &str) {
        loop {
            sleep(RECORD_INTERVAL).await;
            let backlog = self.local_backlog(account);
            let recorded = self.control::<InboundBacklog>(&backlog.id());
            if recorded.unwrap_or_default().error == backlog.error {
                continue;
            }
            let mut writes = Transaction::default();
            if backlog.error.is_empty() {
                writes.delete::<InboundBacklog>(&backlog.id());
            } else {
                writes.put(&backlog).use_reserve();
            }
            // The next round repeats a write that failed.
            self.context
                .tolerate("record a channel's backlog", self.commit(CONTROL_GROUP, writes).await);
        }
    }
}

impl Channels {
    /// Describes each account that is down or that refuses its provider's webhook calls. Only the
    /// control group's leader does, because every node has the same records.
    fn outages(&self) -> Vec<String> {
        let store = &self.context.store;
        if !store.replica(CONTROL_GROUP).is_some_and(|replica| replica.is_leader()) {
            return Vec::new();
        }
        let control = store.local_control();
        let outage = |account: &Account| {
            let name = &account.name;
            let config = self.context.channel_account(name).ok()?;
            let logs = Scan::prefix(WebhookLog::KIND, Order::Id, &format!("{name}/"));
            let logs = control.scan_values::<WebhookLog>(logs).ok()?;
            let channel = settings::describe(self, name, &config, Some(account), &logs);

            let webhooks = channel.webhooks.as_ref().map(|webhooks| webhooks.state());
            let state = match (channel.health(), webhooks) {
                (ChannelHealth::Down, _) => "is down",
                (ChannelHealth::Degraded, Some(WebhookState::Broken)) => "receives no messages",
                _ => return None,
            };
            let cause = channel.problem.map(|problem| format!(": {}", problem.summary));
            let cause = cause.unwrap_or_default();
            Some(format!("channel {name} {state}{cause}; run `antiphon channel test {name}`"))
        };
        let accounts = control.all::<Account>().unwrap_or_default();
        accounts.iter().filter_map(|account| outage(&account.value)).collect()
    }
}

impl ProblemSource for Channels {
    fn is_service(&self) -> bool {
        true
    }

    fn problems(&self) -> Vec<String> {
        let accounts = Vec::from_iter(self.locals.lock().keys().cloned());
        let problem = |account: &String| {
            let error = self.local_inbound_error(account)?;
            Some(format!("channel {account}: {error}"))
        };
        let files = self.suspended_files_problem.lock().clone();
        accounts.iter().filter_map(problem).chain(self.outages()).chain(files).collect()
    }

    fn quotas(&self) -> Vec<Quota> {
        let mut quotas = Vec::new();
        for (cell, records) in self.led_cells() {
            quotas.push(Quota {
                name: "held_messages",
                scope: group_name(cell),
                used: used_bytes(&records),
                limit: self.held_quota_bytes(cell),
                advice: "at 100%, a message that cannot be stored stops its channel; \
                         `antiphon channel list` shows why they are held",
            });
            quotas.push(Quota {
                name: "suspended_messages",
                scope: group_name(cell),
                used: suspended_room::used_bytes(&records),
                limit: self.suspended_quota_bytes(cell),
                advice: "at 100%, further suspended mail is only in its mailbox, and a messenger's \
                         waits at its provider; release or delete some",
            });
        }
        quotas
    }
}
