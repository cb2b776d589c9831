//! Queue and customer records, including queue counters and the sliding window of expired offers.
//!
//! Every counter can be recomputed from the log. See `service_level` for percentages and `indexes`
//! for the conversations that are currently waiting.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::Serialize;
use types::ids::{
    AccountId, AgentId, CellId, CellTime, ConversationId, CustomerKey, OfferId, QueueId, SiteId,
    StaffId, ThreadId,
};
use types::routing_config::QueueConfig;

use super::indexes::QueueSortKey;
use crate::command::idempotency::IdempotencyRecord;
pub use types::service_level::Totals;

/// Length in seconds of the window over which the share of expired offers is measured.
pub const SPIKE_WINDOW_S: u64 = 60;
/// Length of one time slice of a queue's recent counters, in milliseconds of cell time.
pub const RECENT_SLICE_MS: u64 = 300_000;
/// Number of time slices that count as recent, including the current one. This covers 25 to 30
/// minutes.
pub const RECENT_SLICES: u64 = 6;
/// Number of ended offers kept in each of the 64 shards, so that a late response can report who
/// accepted first.
pub const ENDED_OFFERS_MAX: usize = 256;

/// The stored state of one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueRecord {
    /// The ID of the queue.
    pub name: QueueId,
    /// The queue's settings from the newest routing configuration that defines it.
    pub config: Arc<QueueConfig>,
    /// Whether the queue was removed from the routing configuration. A retired queue accepts no new
    /// conversations but still serves those it has.
    pub retired: bool,
    /// The lifetime counters for each customer site.
    pub totals: BTreeMap<SiteId, Totals>,
    /// The counters for the last half hour, oldest slice first.
    pub recent: Vec<RecentSlice>,
    /// Per-second counts of the offers that ended in the last minute, oldest first.
    pub window: VecDeque<SpikeSecond>,
    /// When the current spike of expired offers started. Missed offers do not penalize agents
    /// during a spike.
    pub spike_since: Option<CellTime>,
    /// The last supervisor action that paused or resumed the queue. Routing configuration changes
    /// do not affect it.
    pub supervisor_override: Option<Box<QueueOverride>>,
    /// Conversations at or after this queue position are parked, which excludes them from matching.
    /// This covers all conversations while a supervisor has paused the queue, none otherwise, and
    /// some while a pause or resume is being applied in batches.
    pub parked_from: Option<QueueSortKey>,
    /// The number of overflow steps, each of which makes more agents eligible, that apply to every
    /// conversation in the queue regardless of its wait.
    pub overflow_steps: u8,
    /// Idempotency records for the supervisor requests of the last ten minutes.
    pub requests: Vec<IdempotencyRecord>,
}

/// A supervisor's action to pause or resume a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct QueueOverride {
    /// True if the action paused the queue, false if it resumed it.
    pub paused: bool,
    /// The supervisor who performed the action.
    pub by: StaffId,
    /// The supervisor's reason, at most 1 KiB.
    pub reason: Box<str>,
    /// The time of the action, in cell time.
    pub at: CellTime,
    /// The time of the action on the leader's wall clock, in Unix milliseconds, for display.
    pub wall_ms: u64,
}

impl QueueRecord {
    /// Returns the supervisor action that currently pauses the queue, if any.
    pub fn paused_by(&self) -> Option<&QueueOverride> {
        self.supervisor_override.as_deref().filter(|supervisor_override| supervisor_override.paused)
    }

    /// Returns true if the conversation with this sort key is parked: excluded from matching
    /// because a supervisor paused the queue.
    pub(crate) fn is_parked(&self, key: QueueSortKey) -> bool {
        self.parked_from.is_some_and(|from| key >= from)
    }

    /// Returns the value that `parked_from`, the boundary of the conversations excluded from
    /// matching, should reach given whether a supervisor has paused the queue.
    pub(crate) fn target_parked_from(&self) -> Option<QueueSortKey> {
        self.paused_by().map(|_| QueueSortKey::FIRST)
    }

    /// Returns the counters for the last half hour, per customer site.
    pub fn recent(&self, now: CellTime) -> BTreeMap<SiteId, Totals> {
        let slice = now.0 / RECENT_SLICE_MS;
        let mut sites: BTreeMap<SiteId, Totals> = BTreeMap::new();
        for one in self.recent.iter().filter(|one| one.is_recent(slice)) {
            let sum = sites.entry(one.site.clone()).or_default();
            *sum = sum.plus(&one.totals);
        }
        sites
    }

    /// Returns a site's counters for the current time slice, and drops slices that are no longer
    /// recent.
    pub(crate) fn current_slice_mut(&mut self, now: CellTime, site: &SiteId) -> &mut Totals {
        let slice = now.0 / RECENT_SLICE_MS;
        self.recent.retain(|one| one.is_recent(slice));
        let mut slices = self.recent.iter();
        let existing = slices.position(|one| one.slice == slice && one.site == *site);
        let at = existing.unwrap_or_else(|| {
            self.recent.push(RecentSlice { slice, site: site.clone(), totals: Totals::default() });
            self.recent.len() - 1
        });
        &mut self.recent[at].totals
    }

    /// Returns the number of offers that ended in the last minute, and how many of them expired.
    pub(crate) fn last_minute(&self, now: CellTime) -> (u32, u32) {
        let second = now.0 / 1_000;
        let recent = self.window.iter().filter(|slot| slot.second + SPIKE_WINDOW_S > second);
        recent.fold((0, 0), |(ended, expired), slot| (ended + slot.ended, expired + slot.expired))
    }
}

/// The offer counts for one second of cell time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpikeSecond {
    /// The second that the counts cover, on the cell's own clock.
    pub second: u64,
    /// The number of offers that ended in this second.
    pub ended: u32,
    /// The number of those offers that expired.
    pub expired: u32,
}

/// A queue's counters for one customer site over five minutes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecentSlice {
    /// The five-minute interval that the counters cover, numbered from 0 on the cell's own clock.
    pub slice: u64,
    /// The customer site.
    pub site: SiteId,
    /// The counters for this slice.
    pub totals: Totals,
}

impl RecentSlice {
    fn is_recent(&self, present: u64) -> bool {
        present.saturating_sub(self.slice) < RECENT_SLICES
    }
}

/// The stored state of one thread of a customer on one channel account. Each thread has its own
/// record, so no cost or limit depends on how many threads a customer has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CustomerRecord {
    /// The channel account.
    pub account: AccountId,
    /// The customer's key on that account.
    pub customer: CustomerKey,
    /// The thread, or `None` for the conversations that are opened without one.
    pub thread: Option<ThreadId>,
    /// The thread's open conversation, if any.
    pub open: Option<ConversationId>,
    /// The thread's most recent conversation, open or ended.
    pub last: Option<ConversationId>,
    /// Idempotency records for the `Open` requests of the last ten minutes.
    pub requests: Vec<IdempotencyRecord>,
    /// The cell that served the customer before a migration, which may still have an open
    /// conversation. Cleared when a conversation of the thread starts here.
    pub previous_cell: Option<CellId>,
}

/// How an offer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum OfferOutcome {
    /// The agent accepted the offer.
    Accepted,
    /// The agent declined the offer.
    Declined,
    /// The agent did not respond in time.
    Expired,
    /// The system withdrew the offer.
    Rescinded,
    /// The customer left.
    Cancelled,
}

impl OfferOutcome {
    /// Returns the name of the outcome in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Declined => "declined",
            Self::Expired => "expired",
            Self::Rescinded => "rescinded",
            Self::Cancelled => "cancelled",
        }
    }
}

/// An offer that has ended, kept so that late responses get an accurate refusal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndedOffer {
    /// The ID of the offer.
    pub id: OfferId,
    /// The ID of the offered conversation.
    pub conversation: ConversationId,
    /// The agent who had the offer.
    pub agent: AgentId,
    /// How the offer ended.
    pub outcome: OfferOutcome,
    /// When the offer ended.
    pub at: CellTime,
}
