//! Commands that a leader proposes for the cell itself: its first entry, upgrades of the state
//! machine version, and assignments of customer hash buckets.
//!
//! These commands never fail, and they never lower the version or remove buckets. A leader's first
//! entry restarts the timeouts of agent presence leases and offers, while customers' waiting time
//! keeps counting. Extended deadlines are computed by `meta::LeaderRecord::renewed`.

use std::sync::Arc;

use mutants::mutant;
use types::buckets::OwnedBuckets;
use types::ids::MachineVersion;

use crate::command::LeaderStarted;
use crate::command::reply::CommandResult;
use crate::event::batch::EventBatch;
use crate::event::{Alarm, Event};
use crate::state::meta::{RESTART_MS_MAX, SERIES_GAP_MS, SERIES_UNSTABLE};

pub(crate) fn started(batch: &mut EventBatch<'_>, started: &LeaderStarted) -> CommandResult {
    let meta = &batch.state.meta;
    let leader = &meta.leader;
    let moved_ms = if started.after_restart_of_all && meta.wall_ms > 0 {
        // Exclude the time by which cell time has already advanced since the last entry.
        started
            .wall_ms
            .saturating_sub(meta.wall_ms)
            .min(RESTART_MS_MAX)
            .saturating_sub(started.without_leader_ms)
    } else {
        0
    };
    let since_ms = batch.now().plus_ms(moved_ms).since_ms(leader.started_at);
    let quick = leader.starts > 0 && since_ms < SERIES_GAP_MS;
    let series = if quick { leader.series.saturating_add(1) } else { 1 };
    let full = series < SERIES_UNSTABLE;
    batch.push(Event::LeaderStarted {
        series,
        full,
        without_leader_ms: started.without_leader_ms,
        moved_ms,
    });
    if mutant!(LeaderExpiresOffers) {
        crate::decide::assignment::offer::expire_all(batch);
    }
    if series == SERIES_UNSTABLE {
        batch.push(Event::Alarm(Alarm::LeaderUnstable { starts: series }));
    }
    CommandResult::Nothing
}

/// Activates a version of the state machine's rules, unless a newer one is already active.
pub(crate) fn raise_version(batch: &mut EventBatch<'_>, version: MachineVersion) -> CommandResult {
    // The event also confirms the active version. Stored hash chains depend on that.
    if version >= batch.state.meta.version {
        batch.push(Event::VersionRaised { version });
    }
    CommandResult::Nothing
}

/// Adds the customer hash buckets (the partitions that decide which cell serves a customer) of
/// regions that the cell has no record of. Known regions are left unchanged, because they may have
/// migrated between cells since.
pub(crate) fn hold_buckets(
    batch: &mut EventBatch<'_>,
    buckets: &Arc<OwnedBuckets>,
) -> CommandResult {
    let held = batch.state.meta.buckets.as_deref();
    if held.is_none_or(|held| !held.covers(buckets)) {
        batch.push(Event::BucketsAssigned { buckets: buckets.clone() });
    }
    CommandResult::Nothing
}
