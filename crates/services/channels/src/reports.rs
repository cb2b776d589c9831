//! Applies a provider's delivery reports to the replies that they refer to.
//!
//! A report names no customer, so its reply can be in any cell. It is stored first, and a timer
//! looks for the reply.

use std::sync::Arc;

use channel_adapter::{DeliveryReport, DeliveryStatus};
use futures::future::join_all;
use proto_api::v1::Refusal;
use service_kit::{Entity, Stored, Timer, Transaction};

use crate::compose::truncate;
use crate::health::event;
use crate::model::{hash, status_id};
use crate::rules::{advances, backoff, millis};
use crate::service::Service;
use crate::stored::{Report, Sent, Status};
use crate::v1::DeliveryState;

/// The searches, over about a minute, after which a report about an unknown message is dropped.
const ATTEMPTS_MAX: u32 = 7;
/// The searches, over about a day, after which a report stops waiting for an unreachable cell.
const UNREACHABLE_ATTEMPTS_MAX: u32 = 1_400;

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
            due_wall_ms: self.now_ms(),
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
            wall_ms: self.now_ms(),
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
        Some(millis(backoff(u32::MAX)))
    }

    async fn fire(&self, cell: u32, due: &records::Record) -> Result<(), Refusal> {
        let service = &self.0;
        let due = Stored::<Report>::decode(due)?;
        let mut report = due.value.clone();
        let mut results = vec![service.apply_report(cell, &report).await];
        if results[0] == Ok(false) {
            let others = service.cells().into_iter().filter(|other| *other != cell);
            results = join_all(others.map(|other| service.apply_report(other, &report))).await;
        }
        let attempts_max = match results.iter().any(Result::is_err) {
            true => UNREACHABLE_ATTEMPTS_MAX,
            false => ATTEMPTS_MAX,
        };
        report.attempts += 1;
        report.due_wall_ms = service.now_ms() + millis(backoff(report.attempts));
        let mut writes = Transaction::default();
        match results.contains(&Ok(true)) || report.attempts >= attempts_max {
            true => writes.require_unchanged(&due).delete::<Report>(&report.id()),
            false => writes.update(&due, &report),
        };
        service.commit(cell, writes).await.map(drop)
    }
}
