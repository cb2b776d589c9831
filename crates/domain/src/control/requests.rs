//! Idempotency tables for control commands: a retried request gets the outcome of the first
//! attempt.
//!
//! A record is kept for at least ten minutes, and each table holds at most 64 records. `decide`
//! selects the table for each request.

use xxhash_rust::xxh3::Xxh3;

use super::reply::{ControlDone, ControlRefusal};
use crate::ids::{CellTime, RequestId};

/// How long a request is remembered, in milliseconds of control time.
pub const REMEMBERED_MS: u64 = 600_000;
/// Maximum number of records per table. An operator applies a configuration only a few times in ten
/// minutes.
pub const ROWS_MAX: usize = 64;

/// A processed request and its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestRow {
    /// The principal that made the request. Request IDs are scoped to their principal.
    pub principal: String,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// A hash of the request's payload.
    pub fingerprint: u64,
    /// When the request was processed, in control time.
    pub at: CellTime,
    /// The outcome to return for a retry.
    pub done: ControlDone,
}

/// The idempotency table of one `RequestScope`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Requests {
    /// The records, oldest first.
    pub rows: Vec<RequestRow>,
}

impl Requests {
    /// Returns the outcome of an earlier request with this ID, or `None` if the request is new.
    ///
    /// # Errors
    /// Returns `RequestIdReused` if the payload differs, and `TooManyRequests` if the table is
    /// full.
    pub fn find(
        &self,
        now: CellTime,
        (principal, request_id): (&str, &RequestId),
        fingerprint: u64,
    ) -> Result<Option<ControlDone>, ControlRefusal> {
        let living = || {
            self.rows
                .iter()
                .filter(|row| now.since_ms(row.at) < REMEMBERED_MS)
        };
        if let Some(row) =
            living().find(|row| row.request_id == *request_id && row.principal == principal)
        {
            if row.fingerprint == fingerprint {
                return Ok(Some(row.done.clone()));
            }
            return Err(ControlRefusal::RequestIdReused {
                request_id: request_id.clone(),
            });
        }
        match living().next() {
            Some(oldest) if living().count() >= ROWS_MAX => Err(ControlRefusal::TooManyRequests {
                retry_after_ms: REMEMBERED_MS.saturating_sub(now.since_ms(oldest.at)),
            }),
            _ => Ok(None),
        }
    }

    /// Adds a record and drops those that are older than ten minutes.
    pub fn remember(&mut self, row: RequestRow) {
        let now = row.at;
        self.rows.retain(|old| now.since_ms(old.at) < REMEMBERED_MS);
        self.rows.push(row);
    }
}

/// A hash over a sequence of fields. Strings are length-prefixed, so `("ab", "c")` and `("a",
/// "bc")` hash differently.
#[derive(Default)]
pub struct Fingerprint(Xxh3);

impl Fingerprint {
    /// Adds a string to the hash.
    #[must_use]
    pub fn text(mut self, text: &str) -> Self {
        self.0.update(&(text.len() as u64).to_le_bytes());
        self.0.update(text.as_bytes());
        self
    }

    /// Adds a number to the hash.
    #[must_use]
    pub fn number(mut self, number: u64) -> Self {
        self.0.update(&number.to_le_bytes());
        self
    }

    /// Returns the hash value.
    pub fn finish(self) -> u64 {
        self.0.digest()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(n: usize, at: u64) -> RequestRow {
        RequestRow {
            principal: "op".to_owned(),
            request_id: id(n),
            fingerprint: 7,
            at: CellTime(at),
            done: ControlDone::Nothing,
        }
    }

    fn id(n: usize) -> RequestId {
        RequestId::new(&format!("r{n}")).expect("well formed")
    }

    #[test]
    fn full_table_refuses_until_oldest_record_expires() {
        let mut requests = Requests::default();
        for n in 0..ROWS_MAX {
            requests.remember(row(n, 1_000 + n as u64));
        }
        let refused = requests.find(CellTime(2_000), ("op", &id(99)), 7);
        assert_eq!(
            refused,
            Err(ControlRefusal::TooManyRequests {
                retry_after_ms: 599_000
            })
        );
        assert_eq!(
            requests.find(CellTime(601_000), ("op", &id(99)), 7),
            Ok(None)
        );
    }

    #[test]
    fn request_ids_are_scoped_to_principal() {
        let mut requests = Requests::default();
        requests.remember(row(1, 0));
        assert_eq!(
            requests.find(CellTime(1), ("op", &id(1)), 7),
            Ok(Some(ControlDone::Nothing))
        );
        assert_eq!(requests.find(CellTime(1), ("other", &id(1)), 9), Ok(None));
        let reused = requests.find(CellTime(1), ("op", &id(1)), 9);
        assert_eq!(
            reused,
            Err(ControlRefusal::RequestIdReused { request_id: id(1) })
        );
    }
}
