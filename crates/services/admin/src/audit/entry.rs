//! Converts events to stored entries of bounded size, with IDs and index keys that sort by time.

use std::sync::atomic::{AtomicU64, Ordering};

use kit::{DataClass, ServiceContext, truncate};
use ports::AuditEvent;
use ports::requests::errors::reason_text;
use proto_api::v1::ErrorReason;

use crate::audit::stored::StoredEntry;
use crate::audit::v1::{AuditDetail, AuditEntry};

/// The outcome of an action that succeeded.
pub(crate) const OK: &str = "OK";
/// The outcome filter that matches every error reason.
pub(crate) const REFUSED: &str = "REFUSED";
/// Maximum length in bytes of each text in an entry.
pub(crate) const TEXT_BYTES_MAX: usize = 160;
/// Maximum number of details in an entry.
const DETAILS_MAX: usize = 12;

kit::entity!(|record| StoredEntry {
    kind: "audit_entry",
    reserved: true,
    id: {
        let id = record.entry.as_ref().map(|entry| entry.id.clone());
        id.unwrap_or_default()
    },
    index_keys: record.entry.as_ref().map(index_keys).unwrap_or_default(),
    expires_at_ms: record.expires_wall_ms,
});

/// An attribute by which entries are indexed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Index {
    Principal,
    Target,
    /// The service, and the method.
    Action,
    /// The error reason, and [`REFUSED`]. Most entries are [`OK`], which is not indexed.
    Outcome,
}

impl Index {
    /// Returns what precedes the ID in the index keys of the entries with this value.
    ///
    /// The value is hashed, because it can be long or contain characters that a key cannot. A reader
    /// must therefore compare the value too.
    pub(crate) fn prefix(self, value: &str) -> String {
        let letter = match self {
            Self::Principal => 'p',
            Self::Target => 't',
            Self::Action => 'a',
            Self::Outcome => 'o',
        };
        format!("{letter}{:08x}", crc32c::crc32c(value.as_bytes()))
    }
}

fn index_keys(entry: &AuditEntry) -> Vec<String> {
    let (service, method) = entry.action.split_once('.').unwrap_or((entry.action.as_str(), ""));
    let mut values = vec![
        (Index::Principal, entry.principal.as_str()),
        (Index::Target, entry.target.as_str()),
        (Index::Action, service),
        (Index::Action, method),
    ];
    if entry.outcome != OK {
        values.extend([(Index::Outcome, REFUSED), (Index::Outcome, entry.outcome.as_str())]);
    }
    values.retain(|(_, value)| !value.is_empty());
    values.into_iter().map(|(index, value)| index.prefix(value) + &entry.id).collect()
}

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
        StoredEntry {
            entry: Some(entry),
            group: event.group,
            expires_wall_ms: DataClass::Audit.expiry(wall_ms),
        }
    }
}

/// Returns the part of a text that an entry stores.
pub(crate) fn shorten(text: &str) -> String {
    truncate(text, TEXT_BYTES_MAX).to_owned()
}
