//! Idempotency tables for control commands: a retried request gets the outcome of the first
//! attempt.
//!
//! A record is kept for at least ten minutes, and each table holds at most 64 records. `decide`
//! selects the table for each request.

use super::reply::{ControlOutcome, ControlRefusal};
use types::ids::{CellTime, RequestId};

/// How long a request is remembered, in milliseconds on the control group's own clock.
pub const REQUEST_RETENTION_MS: u64 = 600_000;
/// Maximum number of records per table. An operator applies a configuration only a few times in ten
/// minutes.
pub const RECORDS_MAX: usize = 64;

/// A processed request and its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlRequestRecord {
    /// The principal that made the request. Request IDs are scoped to their principal.
    pub principal: String,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// A hash of the request's payload.
    pub fingerprint: u64,
    /// When the request was processed, on the control group's own clock.
    pub at: CellTime,
    /// The outcome to return for a retry.
    pub outcome: ControlOutcome,
}

/// The idempotency table of one `RequestScope`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ControlRequestTable {
    /// The records, oldest first.
    pub records: Vec<ControlRequestRecord>,
}

impl ControlRequestTable {
    /// Returns the outcome of an earlier request with this ID, or `None` if the request is new.
    ///
    /// # Errors
    /// Returns `RequestIdReused` if the payload differs, and `TooManyRequests` if the table is
    /// full.
    pub fn find(
        &self,
        now: CellTime,
        principal: &str,
        request_id: &RequestId,
        fingerprint: u64,
    ) -> Result<Option<ControlOutcome>, ControlRefusal> {
        let unexpired =
            || self.records.iter().filter(|record| now.since_ms(record.at) < REQUEST_RETENTION_MS);
        if let Some(record) = unexpired()
            .find(|record| record.request_id == *request_id && record.principal == principal)
        {
            if record.fingerprint == fingerprint {
                return Ok(Some(record.outcome.clone()));
            }
            return Err(ControlRefusal::RequestIdReused { request_id: request_id.clone() });
        }
        match unexpired().next() {
            Some(oldest) if unexpired().count() >= RECORDS_MAX => {
                Err(ControlRefusal::TooManyRequests {
                    retry_after_ms: REQUEST_RETENTION_MS.saturating_sub(now.since_ms(oldest.at)),
                })
            }
            _ => Ok(None),
        }
    }

    /// Adds a record and drops those that are older than ten minutes.
    pub fn insert(&mut self, record: ControlRequestRecord) {
        let now = record.at;
        self.records.retain(|old| now.since_ms(old.at) < REQUEST_RETENTION_MS);
        self.records.push(record);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(n: usize, at: u64) -> ControlRequestRecord {
        ControlRequestRecord {
            principal: "op".to_owned(),
            request_id: id(n),
            fingerprint: 7,
            at: CellTime(at),
            outcome: ControlOutcome::Nothing,
        }
    }

    fn id(n: usize) -> RequestId {
        RequestId::new(&format!("r{n}")).expect("well formed")
    }

    #[test]
    fn full_table_refuses_until_oldest_record_expires() {
        let mut requests = ControlRequestTable::default();
        for n in 0..RECORDS_MAX {
            requests.insert(record(n, 1_000 + n as u64));
        }
        let refused = requests.find(CellTime(2_000), "op", &id(99), 7);
        assert_eq!(refused, Err(ControlRefusal::TooManyRequests { retry_after_ms: 599_000 }));
        assert_eq!(requests.find(CellTime(601_000), "op", &id(99), 7), Ok(None));
    }

    #[test]
    fn request_ids_are_scoped_to_principal() {
        let mut requests = ControlRequestTable::default();
        requests.insert(record(1, 0));
        assert_eq!(requests.find(CellTime(1), "op", &id(1), 7), Ok(Some(ControlOutcome::Nothing)));
        assert_eq!(requests.find(CellTime(1), "other", &id(1), 9), Ok(None));
        let reused = requests.find(CellTime(1), "op", &id(1), 9);
        assert_eq!(reused, Err(ControlRefusal::RequestIdReused { request_id: id(1) }));
    }
}
