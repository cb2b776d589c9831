//! Spaces out the attempts of jobs that keep failing for a reason that does not pass by itself.
//!
//! The delays are in the leader's memory, so they cost no writes. They start over when the record
//! changes, or with a new leader.

use std::collections::BTreeMap;
use std::time::Duration;

use records::{Key, Record};
use tokio::time::Instant;

/// The longest delay, and so how long a job can take to notice that an operator has removed the cause.
const DELAY_MAX: Duration = Duration::from_secs(60);
/// A record that has not failed again this long after its delay has been deleted or rescheduled.
const FORGET_AFTER: Duration = Duration::from_secs(600);

struct Backoff {
    revision: u64,
    failing_since: Instant,
    retry_at: Instant,
}

/// The failing records of one kind in one group.
#[derive(Default)]
pub(crate) struct Backoffs(BTreeMap<Key, Backoff>);

/// The records whose delays have not ended.
#[derive(Default)]
pub(crate) struct Delayed {
    revisions: BTreeMap<Key, u64>,
    /// When the first of the delays ends.
    pub(crate) until: Option<Instant>,
}

impl Delayed {
    pub(crate) fn contains(&self, record: &Record) -> bool {
        self.revisions.get(&record.key) == Some(&record.revision)
    }
}

impl Backoffs {
    /// Delays a record by a quarter of the time for which it has been failing.
    pub(crate) fn note_failure(&mut self, record: &Record) {
        let now = Instant::now();
        let earlier = self.0.get(&record.key).filter(|earlier| earlier.revision == record.revision);
        let failing_since = earlier.map_or(now, |earlier| earlier.failing_since);
        let retry_at = now + ((now - failing_since) / 4).min(DELAY_MAX);

        let backoff = Backoff { revision: record.revision, failing_since, retry_at };
        self.0.insert(record.key.clone(), backoff);
    }

    pub(crate) fn forget(&mut self, record: &Record) {
        self.0.remove(&record.key);
    }

    /// Returns the records that must not run now.
    pub(crate) fn delayed(&mut self) -> Delayed {
        let now = Instant::now();
        self.0.retain(|_, backoff| now < backoff.retry_at + FORGET_AFTER);

        let pending = || self.0.iter().filter(|(_, backoff)| now < backoff.retry_at);
        Delayed {
            revisions: pending().map(|(key, backoff)| (key.clone(), backoff.revision)).collect(),
            until: pending().map(|(_, backoff)| backoff.retry_at).min(),
        }
    }
}
