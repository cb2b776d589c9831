//! Checks that retention deletes nothing early: stores data that expires within a year or two before
//! the faults, and reads it back afterward.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use workload::admin::{Admin, items, run_all, settle};

use super::ScenarioRun;
use crate::stored::{SMALL_FILE_BYTES, Stored, upload};

/// The number of attachments and of resolved tickets for each site.
const RECORDS_PER_SITE: usize = 4;

/// The data that was stored before the faults.
#[derive(Default)]
pub(super) struct ExpiringData {
    attachments: Vec<Stored>,
    tickets: Vec<Value>,
    audit_entries: Vec<Value>,
}

impl ScenarioRun<'_> {
    /// Stores attachments and resolved tickets, which also fills the audit log. Does nothing unless the
    /// scenario has a limit for `records_lost`, and no initial data to which that applies.
    pub(super) async fn store_records(&self) -> anyhow::Result<Option<ExpiringData>> {
        if !self.scenario.required.contains_key("records_lost") || self.data.is_some() {
            return Ok(None);
        }
        let admin = Admin::new(self.network.observer.env(), &self.injector.cluster).await?;
        let settings = json!({"ticketDays": 365, "fileDays": 365, "auditDays": 365});
        let method = "retention.v1.RetentionService/SetRetentionSettings";
        admin.change(method, json!({"settings": settings})).await?;
        let mut data = ExpiringData::default();
        let sites = self.scenario.sites.iter().cycle();
        let count = self.scenario.sites.len() * RECORDS_PER_SITE;
        for (turn, site) in sites.take(count).enumerate() {
            let draw = admin.env.random.next_u64();
            let conversation = self.checker.guarantees(|known| known.recent(draw));
            let conversation = conversation.context("no conversation")?;
            data.attachments.push(upload(&admin, &conversation, SMALL_FILE_BYTES, turn).await?);
            data.tickets.push(resolved_ticket(&admin, site).await?);
        }
        let read = async || audit_entries(&admin).await;
        data.audit_entries = settle(read, |entries| !entries.is_empty()).await?;
        ensure!(!data.audit_entries.is_empty(), "the audit log is empty");
        Ok(Some(data))
    }

    /// Reports how much of the data is missing or different.
    pub(super) async fn count_lost_records(
        &mut self,
        data: &Option<ExpiringData>,
    ) -> anyhow::Result<()> {
        let Some(data) = data else {
            return Ok(());
        };
        let admin = &Admin::new(self.network.observer.env(), &self.injector.cluster).await?;
        // A read fails if the data is gone.
        let attachments = data.attachments.iter().enumerate();
        let attachments = attachments
            .map(async |(turn, stored)| Ok(stored.is_in(admin, turn).await.unwrap_or(false)));
        let tickets = data.tickets.iter().map(async |ticket| {
            let request = json!({"ticketId": ticket["ticketId"]});
            let found = admin.call("tickets.v1.TicketService/GetTicket", request);
            Ok(found.await.is_ok())
        });
        let (attachments, tickets) = tokio::try_join!(run_all(attachments), run_all(tickets))?;
        let entries = audit_entries(admin).await?;
        let audited = data.audit_entries.iter().map(|old| entries.contains(old));
        let kept = Vec::from_iter(attachments.into_iter().chain(tickets).chain(audited));
        let lost = kept.iter().filter(|is_kept| !**is_kept).count();
        self.report.records_lost = Some(lost);
        let result = format!(
            "{} attachments, {} resolved tickets and {} audit entries were stored: {lost} lost",
            data.attachments.len(),
            data.tickets.len(),
            data.audit_entries.len()
        );
        self.record_check(lost == 0, result);
        Ok(())
    }
}

async fn resolved_ticket(admin: &Admin, site: &str) -> anyhow::Result<Value> {
    let request = json!({
        "account": format!("web-{site}"),
        "customer": admin.env.random.uuid(),
        "subject": "Lost bag",
    });
    let created = admin.change("tickets.v1.TicketService/CreateTicket", request);
    let ticket = created.await?["ticket"].take();
    let request = json!({
        "ticketId": ticket["ticketId"],
        "revision": ticket["revision"],
        "changes": {"status": "TICKET_STATUS_RESOLVED"},
    });
    let updated = admin.change("tickets.v1.TicketService/UpdateTicket", request);
    Ok(updated.await?["ticket"].take())
}

async fn audit_entries(admin: &Admin) -> anyhow::Result<Vec<Value>> {
    let method = "audit.v1.AuditService/ListAuditEntries";
    let page = admin.call(method, json!({"pageSize": 500})).await?;
    Ok(items(&page["entries"]).cloned().collect())
}
