//! Samples the figures while there is activity.
//!
//! Every active cell's leader tries to store each sample, and the first one succeeds. The trend
//! therefore continues while any active cell and the control group have a quorum.

use std::cmp::Reverse;
use std::sync::Arc;

use futures::future::join;
use kit::{
    CONTROL_GROUP, FeedEvent, Job, MINUTE_MS, Next, ServiceContext, Snapshot, Stored, Transaction,
    Worker, WorkerBacklog,
};
use proto_api::v1::Refusal;

use crate::Reporting;
use crate::wallboard::LiveStats;
use crate::wallboard::figures::{Measured, board, read_stats};
use crate::wallboard::model::{
    SAMPLE_INTERVAL_MS, SAMPLE_QUEUES_MAX, SINGLETON, period_start, time_key,
};
use crate::wallboard::stored::{Sample, Sampling};
use crate::wallboard::v1::{Figures, GetWallboardResponse};

/// The beginnings of the kinds of events that can change a figure.
const ACTIVITY: [&str; 3] = ["conversation.", "segment.", "survey.scored"];
/// How long sampling continues after an event. Events extend it only when half of it has passed.
const LINGER_MS: u64 = MINUTE_MS;
/// The delay between the attempts of consecutive cells, so that usually only one reads the figures.
const STAGGER_MS: u64 = 1_000;

/// Returns when a cell takes the sample of the interval after the one that contains `wall_ms`.
fn next_due_ms(cell: u32, wall_ms: u64) -> u64 {
    let offset_ms = u64::from(cell.saturating_sub(1) % 8) * STAGGER_MS;
    period_start(wall_ms, SAMPLE_INTERVAL_MS) + SAMPLE_INTERVAL_MS + offset_ms
}

/// Keeps the cell's sampling timer running while there is activity.
pub(crate) struct SamplingScheduler;

impl Worker for SamplingScheduler {
    fn name(&self) -> &'static str {
        "wallboard"
    }

    fn may_wait(&self) -> bool {
        true
    }

    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        if !ACTIVITY.iter().any(|start| entry.event.kind.starts_with(start)) {
            return Ok(());
        }
        let sampling = writes.latest::<Sampling>(records, SINGLETON)?;
        let renew_before_ms = entry.wall_ms + LINGER_MS / 2;
        if sampling.is_none_or(|sampling| sampling.active_until_wall_ms < renew_before_ms) {
            let first_due_ms = next_due_ms(group, entry.wall_ms);
            writes.overwrite(&Sampling {
                due_wall_ms: sampling.map_or(first_due_ms, |sampling| sampling.due_wall_ms),
                active_until_wall_ms: entry.wall_ms + LINGER_MS,
            });
        }
        Ok(())
    }
}

/// Takes a sample in every interval, until no conversation waits and the cell's events have ceased.
pub(crate) struct Sampler {
    pub(crate) context: ServiceContext,
    pub(crate) reporting: Arc<Reporting>,
    pub(crate) live: Arc<dyn LiveStats>,
}

impl Sampler {
    /// Returns true if the cell's feed shows activity that the worker has not noted yet.
    async fn is_worker_behind(&self, cell: u32) -> Result<bool, Refusal> {
        let backlog =
            move |records: &Snapshot| WorkerBacklog::of(&SamplingScheduler, cell, records);
        Ok(self.context.store.read_local(cell, backlog).await?.pending_wall_ms.is_some())
    }

    /// Stores the sample of an interval unless another cell has, and returns it.
    async fn sample(&self, wall_ms: u64) -> Result<Sample, Refusal> {
        let store = &self.context.store;
        if let Some(stored) = store.local_control().get::<Sample>(&time_key(wall_ms))? {
            return Ok(stored.value);
        }
        let stats = read_stats(&self.context, &*self.live);
        let (stats, measured) = join(stats, Measured::read(&self.context, &self.reporting)).await;
        let stats = stats?;
        let sample = sample_of(wall_ms, board(&stats, &measured, wall_ms));
        let mut writes = Transaction::default();
        writes.create(&sample);
        store.commit(CONTROL_GROUP, writes).await?;
        Ok(sample)
    }
}

#[dyn_async::dyn_async]
impl Job for Sampler {
    type Record = Sampling;

    const HORIZON_MS: Option<u64> = Some(2 * SAMPLE_INTERVAL_MS);

    async fn run(
        &self,
        group: u32,
        due: &Stored<Sampling>,
        _writes: &mut Transaction,
    ) -> Result<Next<Sampling>, Refusal> {
        // Sampling serves the whole cell, and is no part of the request that happened to start it.
        // The commit would pass that trace on to every later sample, so it is outside the trace too.
        self.context.env.tracer.in_trace(None, self.sample_and_reschedule(group, due)).await?;
        Ok(Next::Written)
    }
}

impl Sampler {
    async fn sample_and_reschedule(
        &self,
        group: u32,
        due: &Stored<Sampling>,
    ) -> Result<(), Refusal> {
        let now_ms = self.context.env.clock.now_ms();
        // A sample that fails is not retried, and leaves a gap in the trend.
        let sampled = self.sample(period_start(now_ms, SAMPLE_INTERVAL_MS)).await;
        let is_empty = |sample: &Sample| sample.total.unwrap_or_default().waiting == 0;
        let is_idle =
            now_ms >= due.value.active_until_wall_ms && sampled.as_ref().is_ok_and(is_empty);
        let mut writes = Transaction::default();
        writes.require_unchanged(due).may_wait();
        if is_idle && !self.is_worker_behind(group).await? {
            writes.delete::<Sampling>(SINGLETON);
        } else {
            writes.put(&Sampling { due_wall_ms: next_due_ms(group, now_ms), ..due.value });
        }
        self.context.store.commit(group, writes).await?;
        sampled.map(drop)
    }
}

fn sample_of(wall_ms: u64, board: GetWallboardResponse) -> Sample {
    let mut queues = board.queues;
    queues.retain(|row| row.figures.unwrap_or_default() != Figures::default());
    queues.sort_by_key(|row| Reverse(row.figures.map(|one| (one.waiting, one.answered))));
    queues.truncate(SAMPLE_QUEUES_MAX);
    Sample {
        wall_ms,
        total: board.total,
        sites: board.sites,
        queues,
        partial: !board.missing_cells.is_empty(),
        history_partial: !board.missing_sites.is_empty(),
    }
}
