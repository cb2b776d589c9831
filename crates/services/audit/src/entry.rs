//! Converts events to stored entries of bounded size, with IDs that sort by time.

use std::sync::atomic::{AtomicU64, Ordering};

use ports::AuditEvent;
use proto_api::v1::ErrorReason;
use requests::errors::reason_text;
use service_kit::{DAY_MS, ServiceContext, truncate};

use crate::stored::StoredEntry;
use crate::v1::{AuditDetail, AuditEntry};

/// The outcome of an action that succeeded.
pub(crate) const OK: &str = "OK";
/// Maximum length in bytes of each text in an entry.
pub(crate) const TEXT_BYTES_MAX: usize = 160;
/// Maximum number of details in an entry.
const DETAILS_MAX: usize = 12;

service_kit::entity!(|record| StoredEntry {
    kind: "audit_entry",
    reserved: true,
    id: {
        let id = record.entry.as_ref().map(|entry| entry.id.clone());
        id.unwrap_or_default()
    },
    expires_at_ms: record.expires_wall_ms,
});

/// Returns true if the action certainly had no effect.
pub(crate) fn is_refusal(event: &AuditEvent) -> bool {
    let reason = event.refusal;
    reason.is_some_and(|reason| reason != ErrorReason::OutcomeUnknown)
}

/// Returns the prefix of the IDs of all entries with this time.
pub(crate) fn id_prefix(wall_ms: u64) -> String {
    format!("{wall_ms:016x}")
}

/// Creates the entries of one node.
pub(crate) struct EntryFactory {
    context: ServiceContext,
    /// The second half of the next ID. It starts at a random number, so IDs differ between nodes.
    serial: AtomicU64,
}

impl EntryFactory {
    pub(crate) fn new(context: &ServiceContext) -> Self {
        Self {
            serial: AtomicU64::new(context.env.random.next_u64() >> 1),
            context: context.clone(),
        }
    }

    /// Returns the entry for an event that happens now.
    pub(crate) fn entry(&self, event: &AuditEvent) -> StoredEntry {
        let wall_ms = self.context.now_ms();
        let serial = self.serial.fetch_add(1, Ordering::Relaxed);
        let detail = |(name, value): &(String, String)| AuditDetail {
            name: shorten(name),
            value: shorten(value),
        };
        let entry = AuditEntry {
            id: format!("{}{serial:016x}", id_prefix(wall_ms)),
            wall_ms,
            principal: shorten(&event.principal),
            address: shorten(&event.address),
            action: shorten(&event.action),
            target: shorten(&event.target),
            outcome: event.refusal.map_or(OK, reason_text).to_owned(),
            details: event.details.iter().take(DETAILS_MAX).map(detail).collect(),
            node: self.context.node_name.clone(),
        };
        let retention_days = self.context.config.borrow().audit.retention_days;
        StoredEntry {
            entry: Some(entry),
            group: event.group,
            expires_wall_ms: wall_ms.saturating_add(u64::from(retention_days) * DAY_MS),
        }
    }
}

fn shorten(text: &str) -> String {
    truncate(text, TEXT_BYTES_MAX).to_owned()
}
