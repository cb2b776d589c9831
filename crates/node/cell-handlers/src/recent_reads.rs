//! Remembers which staff reads were audited recently, so that polling does not flood the audit log.
//!
//! Invariant: forgetting a read only causes another audit entry. A full table and a new leader
//! therefore lose nothing.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use types::ids::ConversationId;

/// How long one audit entry covers repeats of its read.
const WINDOW: Duration = Duration::from_secs(600);
/// Maximum number of remembered reads per cell.
const READS_MAX: usize = 10_000;

/// The caller's label, the conversation and the method.
pub(crate) type Read = (String, ConversationId, String);

/// The reads that were audited within the last ten minutes.
#[derive(Default)]
pub(crate) struct RecentReads(Mutex<Table>);

#[derive(Default)]
struct Table {
    reads: BTreeSet<Read>,
    oldest_first: VecDeque<(Instant, Read)>,
}

impl RecentReads {
    /// Returns true if an audit entry already covers the read.
    pub(crate) fn contains(&self, read: &Read) -> bool {
        self.trimmed().reads.contains(read)
    }

    /// Remembers that the read was audited now.
    pub(crate) fn insert(&self, read: Read) {
        let mut table = self.trimmed();
        if table.reads.insert(read.clone()) {
            table.oldest_first.push_back((Instant::now(), read));
        }
    }

    /// Locks the table, drops expired reads, and makes room for one more.
    fn trimmed(&self) -> MutexGuard<'_, Table> {
        let mut guard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let table = &mut *guard;
        while let Some((at, read)) = table.oldest_first.front()
            && (at.elapsed() >= WINDOW || table.reads.len() >= READS_MAX)
        {
            table.reads.remove(read);
            table.oldest_first.pop_front();
        }
        guard
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(user: usize) -> Read {
        let id = requests::validate::conversation("c1-7").unwrap();
        (format!("user:{user}"), id, "GetTranscript".to_owned())
    }

    #[tokio::test(start_paused = true)]
    async fn read_is_forgotten_after_ten_minutes() {
        let recent = RecentReads::default();
        recent.insert(read(0));
        tokio::time::advance(WINDOW - Duration::from_secs(1)).await;
        assert!(recent.contains(&read(0)));
        assert!(!recent.contains(&read(1)));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!recent.contains(&read(0)));
    }

    #[tokio::test(start_paused = true)]
    async fn full_table_forgets_the_oldest_read() {
        let recent = RecentReads::default();
        (0..=READS_MAX).for_each(|user| recent.insert(read(user)));
        assert!(!recent.contains(&read(0)));
        assert!(recent.contains(&read(READS_MAX)));
    }
}
