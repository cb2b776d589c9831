//! Applies a provider's delivery reports to the replies that they refer to.
//!
//! A report names no customer, so its reply can be in any cell. It is stored first, and a timer
//! looks for the reply.

use std::sync::Arc;

use channel_adapter::{DeliveryReport, DeliveryStatus};
use futures::future::join_all;
use proto_api::v1::Refusal;
use service_kit::{Entity, RetryPolicy, Stored, Timer, Transaction, truncate};

use crate::health::event;
use crate::model::{hash, status_id};
use crate::rules::{RETRY, advances};
use crate::service::Service;
use crate::stored::{Report, Sent, Status};
use crate::v1::DeliveryState;

/// The searches, over about a minute, after which a report about an unknown message is dropped.
const UNKNOWN_RETRY: RetryPolicy = RETRY.with_attempts(7);
/// The searches, over about a day, after which a report stops waiting for an unreachable cell.
const UNREACHABLE_RETRY: RetryPolicy = RETRY.with_attempts(1_400);

/// Adds a status to a transaction, with the event for a failure.
pub(crate) fn put_status(writes: &mut Transaction, account: &str, mut status: Status) {
    status.reason = truncate(&status.reason, 512).to_owned();
    if status.state() == DeliveryState::Failed {
        let data = [("account", account), ("sequence", &status.sequence.to_string())];
        writes.event(event("message.failed", &status.conversation_id, &data));
    }
    writes.put(&status);
}

impl Service {
    pub(crate) async fn store_report(
        &self,
        account: &str,
        report: &DeliveryReport,
    ) -> Result<(), Refusal> {
        let (state, reason) = match &report.status {
            DeliveryStatus::Delivered => (DeliveryState::Delivered, ""),
            DeliveryStatus::Read => (DeliveryState::Read, ""),
            DeliveryStatus::Failed(reason) => (DeliveryState::Failed, truncate(reason, 512)),
        };
        let mut writes = Transaction::default();
        writes.put(&Report {
            sent_id: hash(&[account, &report.provider_id]),
            account: account.to_owned(),
            state: state.into(),
            reason: reason.to_owned(),
            attempts: 0,
            due_wall_ms: self.context.now_ms(),
        });
        self.commit(self.account_cell(account)?, writes).await.map(drop)
    }

    /// Returns true if `cell` has the reported message.
    async fn apply_report(&self, cell: u32, report: &Report) -> Result<bool, Refusal> {
        let store = &self.context.store;
        let Some(Stored { value: sent, .. }) = store.get::<Sent>(cell, &report.sent_id).await?
        else {
            return Ok(false);
        };
        let id = status_id(&sent.conversation_id, sent.sequence);
        let mut writes = Transaction::default();
        match store.get::<Status>(cell, &id).await? {
            Some(before) if !advances(before.value.state(), report.state()) => return Ok(true),
            Some(before) => writes.require_unchanged(&before),
            None => writes.require_absent::<Status>(&id),
        };
        let status = Status {
            conversation_id: sent.conversation_id,
            sequence: sent.sequence,
            state: report.state,
            reason: report.reason.clone(),
            wall_ms: self.context.now_ms(),
        };
        put_status(&mut writes, &report.account, status);
        self.commit(cell, writes).await.map(|_| true)
    }
}

pub(crate) struct ReportTimer(pub(crate) Arc<Service>);

#[async_trait::async_trait]
impl Timer for ReportTimer {
    fn kind(&self) -> &'static str {
        Report::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(RETRY.delay_ms_max)
    }

    async fn fire(&self, cell: u32, due: &records::Record) -> Result<(), Refusal> {
        let service = &self.0;
        let due = Stored::<Report>::decode(due)?;
        let mut report = due.value.clone();
        let mut results = vec![service.apply_report(cell, &report).await];
        if results[0] == Ok(false) {
            let others = service.context.store.cells().into_iter().filter(|other| *other != cell);
            results = join_all(others.map(|other| service.apply_report(other, &report))).await;
        }
        let retry = match results.iter().any(Result::is_err) {
            true => UNREACHABLE_RETRY,
            false => UNKNOWN_RETRY,
        };
        report.attempts += 1;
        report.due_wall_ms = retry.due_ms(report.attempts, service.context.now_ms());
        let mut writes = Transaction::default();
        match results.contains(&Ok(true)) || retry.is_exhausted(report.attempts) {
            true => writes.require_unchanged(&due).delete::<Report>(&report.id()),
            false => writes.update(&due, &report),
        };
        service.commit(cell, writes).await.map(drop)
    }
}
