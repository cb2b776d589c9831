//! Detects that this node's replica of the control group is behind, and so may lack a removal.
//!
//! Only what a peer has *applied* counts. An entry that halts every replica, or a control group
//! without a quorum, leaves the nodes level, and they keep serving staff.
//!
//! Invariant: neither losing its peers nor a restart gives a node more time. An announcement is never
//! forgotten, and is due at once until the replica has caught up after a start.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long the replica may lack an entry that a peer has applied.
const LAG_MAX: Duration = cluster::cells::reads::FRESH_FOR;

/// Compares the local replica with what the peers have announced. Cheap to clone.
#[derive(Clone, Default)]
pub struct ControlLag {
    announcements: Arc<Mutex<Announcements>>,
    is_behind: watch::Sender<bool>,
}

impl ControlLag {
    /// Watches whether the replica lacks an entry that a peer has announced, and that is due.
    pub fn subscribe(&self) -> watch::Receiver<bool> {
        self.is_behind.subscribe()
    }

    pub(crate) fn is_behind(&self) -> bool {
        *self.is_behind.borrow()
    }

    /// Notes that a peer has applied the log up to `index`.
    pub(crate) fn announce(&self, index: u64) {
        self.announcements.lock().add(Instant::now(), index);
    }

    /// Returns true if a replica at `applied` lacks an entry that was announced [`LAG_MAX`] ago.
    pub(crate) fn is_overdue(&self, applied: u64) -> bool {
        applied < self.announcements.lock().due_index(Instant::now())
    }

    /// Publishes whether a replica at `applied` is behind. Only one that `is_following` its leader gets
    /// time to apply an entry. Any other may have lacked it for days.
    pub(crate) fn compare(&self, applied: u64, is_following: bool) {
        let is_behind = self.is_overdue(applied)
            || (!is_following && self.announcements.lock().has_recent_above(applied));
        self.is_behind.send_if_modified(|known| std::mem::replace(known, is_behind) != is_behind);
    }
}

#[derive(Default)]
struct Announcements {
    /// The highest index that was announced at least [`LAG_MAX`] ago.
    due_index: u64,
    /// The later announcements, oldest first: one for each round of probes within [`LAG_MAX`].
    recent: VecDeque<(Instant, u64)>,
}

impl Announcements {
    fn add(&mut self, now: Instant, index: u64) {
        self.recent.push_back((now, index));
    }

    fn has_recent_above(&self, applied: u64) -> bool {
        self.recent.iter().any(|(_, index)| *index > applied)
    }

    fn due_index(&mut self, now: Instant) -> u64 {
        while let Some((_, index)) = self.recent.pop_front_if(|(at, _)| now - *at >= LAG_MAX) {
            self.due_index = self.due_index.max(index);
        }
        self.due_index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn index_is_due_30_s_after_its_announcement_and_stays_due() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut announcements = Announcements::default();
        announcements.add(at(0), 40);
        announcements.add(at(10), 50);
        // The peer that was furthest ahead no longer answers.
        announcements.add(at(20), 45);

        let due = [29, 30, 39, 40, 600].map(|seconds| announcements.due_index(at(seconds)));
        assert_eq!(due, [0, 40, 40, 50, 50]);
    }
}
