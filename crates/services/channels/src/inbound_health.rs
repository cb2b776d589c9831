//! Reports the inbound messages that are waiting, although the provider is reachable.
//!
//! Each node knows the held messages of the cells that it leads, and its own refusals. It records
//! them in the control group, so that every node gives the same health for an account.

use std::time::Duration;

use proto_api::v1::{ErrorReason, Refusal};
use requests::CONTROL_GROUP;
use service_kit::{
    Entity as _, Order, ProblemSource, Quota, Scan, Snapshot, Transaction, group_name,
};
use tokio::time::{Instant, sleep};

use crate::held::{used_bytes, waiting_key};
use crate::inbound::has_no_leader;
use crate::service::Service;
use crate::stored::{Held, InboundBacklog};

const RECORD_INTERVAL: Duration = Duration::from_secs(1);
/// How long a refusal is reported if nothing else arrives. A failed poll is repeated sooner.
const REFUSAL_TTL: Duration = Duration::from_secs(120);

impl Service {
    fn led_cells(&self) -> Vec<(u32, Snapshot)> {
        let mut led = self.context.store.led_groups();
        led.retain(|(group, _)| *group != CONTROL_GROUP);
        led
    }

    /// Notes whether a provider must deliver its events again. A lost quorum is reported elsewhere.
    pub(crate) fn note_inbound_result(&self, account: &str, result: &Result<(), Refusal>) {
        let refusal = match result {
            Ok(()) => None,
            Err(refused) if has_no_leader(refused) || refused.reason() == ErrorReason::Conflict => {
                return;
            }
            Err(refused) => Some((refused.message.clone(), Instant::now())),
        };
        *self.local(account).inbound_refusal.lock() = refusal;
    }

    /// Returns why this node leaves an account's messages at the provider.
    pub(crate) fn inbound_refusal(&self, account: &str) -> Option<String> {
        let (reason, refused_at) = self.local(account).inbound_refusal.lock().clone()?;
        (refused_at.elapsed() < REFUSAL_TTL).then_some(reason)
    }

    /// Returns the number of an account's held messages and files in the cells that this node leads.
    pub(crate) fn held_count(&self, account: &str) -> usize {
        let keys = [false, true].map(|is_file| waiting_key(account, is_file));
        let mut count = 0;
        for (_, records) in self.led_cells() {
            for key in &keys {
                count += records.0.find(Held::KIND, key).count();
            }
        }
        count
    }

    /// Describes what this node knows about an account's waiting messages.
    fn local_inbound_error(&self, account: &str) -> Option<String> {
        if let Some(reason) = self.inbound_refusal(account) {
            return Some(format!("new messages are left at the provider: {reason}"));
        }
        let keys = [false, true].map(|is_file| waiting_key(account, is_file));
        let any_held = |(_, records): &(u32, Snapshot)| {
            keys.iter().find_map(|key| records.find::<Held>(key).ok()?)
        };
        let reason = self.led_cells().iter().find_map(any_held)?.value.reason;
        Some(match self.held_count(account) {
            1 => format!("1 inbound message or file is held: {reason}"),
            count => format!("{count} inbound messages or files are held: {reason}"),
        })
    }

    /// Returns the records of all nodes about an account.
    pub(crate) fn backlogs(&self, account: &str) -> Vec<InboundBacklog> {
        let scan = Scan::prefix(InboundBacklog::KIND, Order::Id, &format!("{account}/"));
        self.context.store.local_control().scan_values(scan).unwrap_or_default()
    }

    /// Describes an account's waiting messages. Returns an empty string if there are none.
    pub(crate) fn inbound_error(&self, account: &str) -> String {
        let mut others = self.context.cluster.nodes();
        others.retain(|node| node.is_reachable && node.name != self.context.node_name);
        let mut backlogs = self.backlogs(account);
        backlogs.retain(|backlog| others.iter().any(|node| node.name == backlog.node));
        let own = self.local_inbound_error(account);
        let error = own.or_else(|| Some(backlogs.pop()?.error));
        error.unwrap_or_default()
    }

    /// Keeps this node's record about an account up to date.
    pub(crate) async fn run_backlog_records(&self, account: &str) {
        loop {
            sleep(RECORD_INTERVAL).await;
            let backlog = InboundBacklog {
                account: account.to_owned(),
                node: self.context.node_name.clone(),
                error: self.local_inbound_error(account).unwrap_or_default(),
            };
            let recorded = self.control::<InboundBacklog>(&backlog.id());
            if recorded.unwrap_or_default().error == backlog.error {
                continue;
            }
            let mut writes = Transaction::default();
            match backlog.error.is_empty() {
                true => writes.delete::<InboundBacklog>(&backlog.id()),
                false => writes.put(&backlog).use_reserve(),
            };
            // The next round repeats a write that failed.
            self.commit(CONTROL_GROUP, writes).await.ok();
        }
    }
}

impl ProblemSource for Service {
    fn problems(&self) -> Vec<String> {
        let accounts = Vec::from_iter(self.locals.lock().keys().cloned());
        let problem = |account: &String| {
            let error = self.local_inbound_error(account)?;
            Some(format!("channel {account}: {error}"))
        };
        accounts.iter().filter_map(problem).collect()
    }

    fn quotas(&self) -> Vec<Quota> {
        let quota = |(cell, records): (u32, Snapshot)| Quota {
            name: "held_messages",
            scope: group_name(cell),
            used: used_bytes(&records),
            limit: self.held_quota_bytes(cell),
            advice: "at 100%, a message that cannot be stored stops its channel; \
                     `antiphon channel list` shows why they are held",
        };
        self.led_cells().into_iter().map(quota).collect()
    }
}
