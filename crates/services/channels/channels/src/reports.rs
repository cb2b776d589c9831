//! Tells tickets what became of their messages.
//!
//! Each state is stored first, and a timer passes it on. The outbox stores its report in the
//! transaction that removes the message, so no state is lost. A provider's report names no customer,
//! so the timer looks for its message in every cell.

use std::sync::Arc;

use channel_adapter::{DeliveryReport, DeliveryStatus};
use futures::future::join_all;
use proto_api::v1::Refusal;
use service_kit::{Delivery, Entity, Event, RetryPolicy, Stored, Timer, Transaction, truncate};

use crate::health::event;
use crate::model::hash;
use crate::rules::RETRY;
use crate::service::Service;
use crate::stored::{Report, ReportedState, Sent};

pub(crate) const REASON_BYTES_MAX: usize = 512;
/// A bounce that names more addresses than this counts for the whole mail.
const BOUNCED_RECIPIENTS_MAX: usize = 300;
/// The searches, over about a minute, after which a report about an unknown message is dropped.
const UNKNOWN_RETRY: RetryPolicy = RETRY.with_attempts(7);
/// The attempts, over about 30 days, after which a report stops waiting for an unreachable cell.
const UNREACHABLE_RETRY: RetryPolicy = RETRY.with_attempts(40_000);

impl Report {
    /// Creates a report that is due at `now_ms`, and names no message yet.
    pub(crate) fn new(delivery: &Delivery, now_ms: u64) -> Self {
        let (state, reason) = match delivery {
            Delivery::Held(reason) => (ReportedState::Held, reason.as_str()),
            Delivery::InWidget => (ReportedState::InWidget, ""),
            Delivery::Sent | Delivery::CopiesFailed(_) => (ReportedState::Sent, ""),
            Delivery::Delivered => (ReportedState::Delivered, ""),
            Delivery::Read => (ReportedState::Read, ""),
            Delivery::Failed(reason) => (ReportedState::Failed, reason.as_str()),
            Delivery::Skipped(reason) => (ReportedState::Skipped, reason.as_str()),
        };
        Self {
            reported_state: state.into(),
            reason: truncate(reason, REASON_BYTES_MAX).to_owned(),
            due_wall_ms: now_ms,
            ..Self::default()
        }
    }

    /// Returns true for a bounce whose mail has still reached its first recipient and the customer.
    fn concerns_only_copies(&self, sent: &Sent) -> bool {
        let hashes = &self.recipient_hashes;
        !hashes.is_empty() && hashes.iter().all(|bounced| sent.copy_hashes.contains(bounced))
    }

    fn delivery(&self) -> Delivery {
        let reason = self.reason.clone();
        match self.reported_state() {
            ReportedState::Held => Delivery::Held(reason),
            ReportedState::InWidget => Delivery::InWidget,
            ReportedState::Sent | ReportedState::Unspecified => Delivery::Sent,
            ReportedState::Delivered => Delivery::Delivered,
            ReportedState::Read => Delivery::Read,
            ReportedState::Failed => Delivery::Failed(reason),
            ReportedState::Skipped => Delivery::Skipped(reason),
        }
    }
}

/// Returns the event for a ticket's message that will never arrive.
pub(crate) fn failure_event(ticket_id: &str, sequence: u32, account: &str) -> Event {
    let sequence = sequence.to_string();
    event("message.failed", ticket_id, &[("account", account), ("sequence", sequence.as_str())])
}

/// Returns what stands for a mail's recipient in its `Sent` and in its reports.
pub(crate) fn recipient_hash(sent_id: &str, address: &str) -> String {
    hash(&[sent_id, &address.to_lowercase()])
}

impl Service {
    /// Returns the record of a provider's report, which is due now.
    pub(crate) fn to_report(&self, account: &str, report: &DeliveryReport) -> Report {
        let sent_id = hash(&[account, &report.provider_id]);
        let mut recipient_hashes = Vec::new();
        let delivery = match &report.status {
            DeliveryStatus::Delivered => Delivery::Delivered,
            DeliveryStatus::Read => Delivery::Read,
            DeliveryStatus::Failed(reason) => Delivery::Failed(reason.clone()),
            DeliveryStatus::Bounced { recipients, reason } => {
                if recipients.len() <= BOUNCED_RECIPIENTS_MAX {
                    let hashes = recipients.iter().map(|address| recipient_hash(&sent_id, address));
                    recipient_hashes.extend(hashes);
                }
                Delivery::Failed(reason.clone())
            }
        };
        Report {
            sent_id,
            account: account.to_owned(),
            recipient_hashes,
            ..Report::new(&delivery, self.context.now_ms())
        }
    }

    pub(crate) async fn store_report(
        &self,
        account: &str,
        report: &DeliveryReport,
    ) -> Result<(), Refusal> {
        let mut writes = Transaction::default();
        writes.put(&self.to_report(account, report));
        self.commit(self.account_cell(account)?, writes).await.map(drop)
    }

    /// Applies a provider's report in `cell`, or else in the others. Returns each cell's result.
    async fn search_cells(&self, cell: u32, report: &Report) -> Vec<Result<bool, Refusal>> {
        let result = self.apply_report(cell, report).await;
        if result != Ok(false) {
            return vec![result];
        }
        let others = self.context.store.cells().into_iter().filter(|other| *other != cell);
        join_all(others.map(|other| self.apply_report(other, report))).await
    }

    /// Passes a provider's report to its ticket. Returns false if `cell` does not have the reported message.
    async fn apply_report(&self, cell: u32, report: &Report) -> Result<bool, Refusal> {
        let tickets = self.context.links.tickets.get()?;
        let delivery = report.delivery();
        let Some(stored) = self.context.store.get::<Sent>(cell, &report.sent_id).await? else {
            return self.report_staff_mail(cell, report).await;
        };
        let sent = &stored.value;
        if report.concerns_only_copies(sent) {
            let remark = Delivery::CopiesFailed(report.reason.clone());
            tickets.report_delivery(&sent.ticket_id, sent.entry_sequence, &remark, None).await?;
            return Ok(true);
        }
        tickets.report_delivery(&sent.ticket_id, sent.entry_sequence, &delivery, None).await?;
        if report.reported_state() == ReportedState::Failed && !sent.has_failed {
            let mut writes = Transaction::default();
            writes.update(&stored, &Sent { has_failed: true, ..sent.clone() });
            writes.event(failure_event(&sent.ticket_id, sent.entry_sequence, &report.account));
            self.commit(cell, writes).await?;
        }
        Ok(true)
    }
}

pub(crate) struct ReportTimer(pub(crate) Arc<Service>);

#[async_trait::async_trait]
impl Timer for ReportTimer {
    fn kind(&self) -> &'static str {
        Report::KIND
    }

    fn reads_as_leader(&self) -> bool {
        true
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(RETRY.delay_ms_max)
    }

    async fn fire(&self, cell: u32, due: &records::Record) -> Result<(), Refusal> {
        let service = &self.0;
        let due = Stored::<Report>::decode(due)?;
        let mut report = due.value.clone();
        let mut finished = Transaction::default();
        finished.require_unchanged(&due).delete::<Report>(&report.id());
        let results = if report.sent_id.is_empty() {
            let tickets = service.context.links.tickets.get()?;
            let (id, delivery) = (&report.ticket_id, report.delivery());
            let along = Some((cell, &finished));
            match tickets.report_delivery(id, report.sequence, &delivery, along).await {
                Ok(true) => return Ok(()),
                result => vec![result.map(|_| true)],
            }
        } else {
            service.search_cells(cell, &report).await
        };
        let retry =
            if results.iter().any(Result::is_err) { UNREACHABLE_RETRY } else { UNKNOWN_RETRY };
        for refused in results.iter().filter_map(|result| result.as_ref().err()) {
            service.context.log_failure("report a delivery", refused);
        }
        report.attempts += 1;
        report.due_wall_ms = retry.due_ms(report.attempts, service.context.now_ms());
        let mut writes = Transaction::default();
        if results.contains(&Ok(true)) || retry.is_exhausted(report.attempts) {
            writes.append(finished);
        } else {
            writes.update(&due, &report);
        }
        writes.use_reserve().may_wait();
        service.context.store.commit(cell, writes).await.map(drop)
    }
}
