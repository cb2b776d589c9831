//! Remembers what became of the latest mail to each staff user, which no ticket shows.
//!
//! A new mail replaces its address's record when it is enqueued, so it clears an earlier failure.

use std::collections::BTreeMap;

use kit::{Entity as _, Scan, Transaction};
use proto_api::v1::Refusal;

use crate::STAFF_THREAD_PREFIX;
use crate::model::{RETENTION_MS, hash};
use crate::service::Channels;
use crate::stored::{Queued, Report, ReportedState, StaffMail};
use crate::v1::{ListUndeliveredStaffMailResponse, UndeliveredStaffMail};

/// What follows `STAFF_THREAD_PREFIX` in the thread of an invitation from the `auth` service.
const INVITATION_PREFIX: &str = "invitation/";
/// The index key of every record.
const ALL: &str = "all";

kit::entity!(|mail| StaffMail {
    kind: "channel_staff_mail",
    reserved: true,
    id: hash(&[&mail.address]),
    index_keys: {
        let sent = (!mail.sent_id.is_empty()).then(|| mail.sent_id.clone());
        sent.into_iter().chain([ALL.to_owned()]).collect()
    },
    expires_at_ms: mail.queued_wall_ms + RETENTION_MS,
});

impl StaffMail {
    /// Returns the record of a message that is not sent yet, or `None` unless it is to staff.
    pub(crate) fn of(message: &Queued) -> Option<Self> {
        let name = message.thread.strip_prefix(STAFF_THREAD_PREFIX)?;
        Some(Self {
            address: message.customer().customer.to_ascii_lowercase(),
            queued_wall_ms: message.queued_wall_ms,
            is_invitation: name.starts_with(INVITATION_PREFIX),
            ..Self::default()
        })
    }
}

impl Channels {
    /// Stores a provider's report. Returns false if `cell` does not have the reported mail to staff.
    pub(crate) async fn report_staff_mail(
        &self,
        cell: u32,
        report: &Report,
    ) -> Result<bool, Refusal> {
        let Some(stored) = self.context.store.find::<StaffMail>(cell, &report.sent_id).await?
        else {
            return Ok(false);
        };
        if report.reported_state() == ReportedState::Failed {
            let failed = StaffMail { failure: Some(report.reason.clone()), ..stored.value.clone() };
            let mut writes = Transaction::default();
            writes.update(&stored, &failed);
            self.commit(cell, writes).await?;
        }
        Ok(true)
    }

    /// Returns the failed mails. Each cell has at most one record for each staff address.
    pub(crate) async fn undelivered_staff_mail(
        &self,
    ) -> Result<ListUndeliveredStaffMailResponse, Refusal> {
        let scan = Scan::index_key(StaffMail::KIND, ALL);
        let mut found = self.context.store.scan_cells::<StaffMail>(scan).await?;
        // An address has records in several cells if the sending mailbox has changed.
        found.sort_by_key(|(_, mail)| mail.queued_wall_ms);
        let mut latest = BTreeMap::new();
        for (_, mail) in found {
            latest.insert(mail.address.clone(), mail);
        }
        let failed = latest.into_values().filter_map(|mail| {
            let reason = mail.failure?;
            Some(UndeliveredStaffMail {
                address: mail.address,
                invitation: mail.is_invitation,
                reason,
            })
        });
        Ok(ListUndeliveredStaffMailResponse { mails: failed.collect() })
    }
}
