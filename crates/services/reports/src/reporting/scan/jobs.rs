//! Runs scans in the background, so that one may take longer than the call that started it.
//!
//! A year of 200,000 conversations a day has over 146 million facts, while a client waits 5 s for one
//! attempt. A repeated call therefore joins the scan that is running, or receives its result.
//!
//! Invariant: a scan reads one snapshot, and returns all of its result or nothing.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kit::{DAY_MS, PEER_PAYLOAD_BYTES_MAX, ServiceContext};
use parking_lot::Mutex;
use platform::Compute;
use ports::requests::errors::{RefusalExt as _, internal, refusal};
use prost::Message as _;
use proto_api::v1::{ErrorReason, Refusal};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::reporting::stored::{CellRows, CellScan, Output, Part};

/// The most scans that a node queues, runs or keeps the result of.
const JOBS_MAX: usize = 64;
/// The number of short scans that may occupy a node's compute threads at the same time.
const SHORT_SCANS_MAX: usize = 2;
/// The number of long scans that run at the same time: the two parts of one.
pub(crate) const LONG_SCANS_MAX: usize = 2;
/// The longest period of a short scan: a month, and a change of the time zone's offset.
const SHORT_PERIOD_MS_MAX: u64 = 32 * DAY_MS;
/// How long [`Jobs::run`] waits, which fits into a call from another node. A scan that takes longer
/// is slow.
const POLL_WAIT: Duration = Duration::from_millis(1_500);
const _: () = assert!(POLL_WAIT.as_millis() < kit::CELL_WAIT.as_millis());
/// The pause before [`until_done`] asks again.
const POLL_PAUSE: Duration = Duration::from_millis(100);
/// How long [`with_attempt_timeout`] waits. A client allows 5 s, of which the response may
/// need 0.5 s.
const CLIENT_WAIT: Duration = Duration::from_millis(4_400);
/// How long after the last call for it a queued scan may still start.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// A slow scan's result is kept this many times as long as it took, so that a page that refreshes
/// itself does not keep a thread busy.
const KEEP_FACTOR: u32 = 10;
/// How long a result is kept that another node must read in several pages.
const PAGED_KEEP: Duration = Duration::from_secs(10);
/// The longest time for which a result is kept.
const KEEP_MAX: Duration = Duration::from_secs(600);

/// Returns the refusal for a scan that has not finished.
fn still_computing() -> Refusal {
    let message = "the history is still being read, which can take minutes for a long period; \
        repeat the request to get the result";
    refusal(ErrorReason::ResourceExhausted, message).retry(500)
}

/// Repeats a call for as long as its scan has not finished. The caller must bound the time.
pub(crate) async fn until_done<T, F>(call: impl Fn() -> F) -> Result<T, Refusal>
where
    F: Future<Output = Result<T, Refusal>>,
{
    loop {
        match call().await {
            Err(refused) if refused.reason() == ErrorReason::ResourceExhausted => {}
            result => return result,
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Awaits `work` for as long as a client waits for one attempt.
///
/// # Errors
/// Returns `RESOURCE_EXHAUSTED` with a retry hint after that time. The scans continue.
pub(crate) async fn with_attempt_timeout<T>(
    work: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    timeout(CLIENT_WAIT, work).await.unwrap_or_else(|_| Err(still_computing()))
}

impl CellScan {
    fn is_long(&self) -> bool {
        let period = self.period();
        !self.only_waiting && period.end.saturating_sub(period.start) > SHORT_PERIOD_MS_MAX
    }

    /// Divides a long scan for sums into scans that can run at the same time. Their rows add up.
    pub(crate) fn parts(&self) -> Vec<Self> {
        if !self.is_long() || self.output() != Output::Unspecified {
            return vec![self.clone()];
        }
        let part = |part: Part| Self { part: part.into(), ..self.clone() };
        vec![part(Part::Segments), part(Part::Rest)]
    }
}

/// The threads for one class of scans.
#[derive(Clone)]
pub(crate) struct Lane {
    pub(crate) permits: Arc<Semaphore>,
    compute: Compute,
}

/// The end of a scan.
struct Outcome {
    /// The encoded [`CellRows`], which take a fraction of the memory.
    rows: Result<Bytes, Refusal>,
    expires: Instant,
}

impl Outcome {
    fn new(rows: Result<Bytes, Refusal>, took: Duration) -> Self {
        let keep = match &rows {
            Ok(_) if took >= POLL_WAIT => (took * KEEP_FACTOR).min(KEEP_MAX),
            Ok(encoded) if encoded.len() > PEER_PAYLOAD_BYTES_MAX => PAGED_KEEP,
            _ => Duration::ZERO,
        };
        Self { rows, expires: Instant::now() + keep }
    }
}

struct Job {
    /// The scan, without its revision.
    scan: CellScan,
    revision: u64,
    started: Instant,
    /// The time of the last call for it.
    asked: Arc<Mutex<Instant>>,
    outcome: watch::Receiver<Option<Outcome>>,
}

impl Job {
    fn is_live(&self) -> bool {
        let is_running = self.outcome.has_changed().is_ok();
        let expires = self.outcome.borrow().as_ref().map(|outcome| outcome.expires);
        expires.map_or(is_running, |expires| Instant::now() < expires)
    }

    /// Returns true if the job answers a call. A slow one does so although the cell has changed.
    fn answers(&self, scan: &CellScan, revision: u64) -> bool {
        self.scan == *scan && (self.revision >= revision || self.started.elapsed() >= POLL_WAIT)
    }
}

/// The scans of one node.
pub(crate) struct Jobs {
    context: ServiceContext,
    short: Lane,
    /// Long scans have threads of their own, so that nothing else waits for them.
    pub(crate) long: Lane,
    jobs: Mutex<Vec<Job>>,
}

impl Jobs {
    pub(crate) fn new(context: &ServiceContext) -> Self {
        let shared = &context.env.compute;
        let lane = |scans, compute| Lane { permits: Arc::new(Semaphore::new(scans)), compute };
        let separate = shared.sibling(LONG_SCANS_MAX).unwrap_or_else(|_| shared.clone());
        Self {
            context: context.clone(),
            short: lane(SHORT_SCANS_MAX, shared.clone()),
            long: lane(LONG_SCANS_MAX, separate),
            jobs: Mutex::default(),
        }
    }

    /// Returns the result of `scan`, which `read` computes unless an equal scan has been started.
    ///
    /// # Errors
    /// Returns the refusal of `read`, or `RESOURCE_EXHAUSTED` if there is no result within 1.5 s.
    pub(crate) async fn run(
        &self,
        scan: CellScan,
        read: impl FnOnce(&CellScan) -> Result<CellRows, Refusal> + Send + 'static,
    ) -> Result<CellRows, Refusal> {
        let mut outcome = self.join(scan, read).ok_or_else(still_computing)?;
        let finished = async {
            let finished = outcome.wait_for(Option::is_some).await.ok()?;
            finished.as_ref().map(|outcome| outcome.rows.clone())
        };
        let rows = timeout(POLL_WAIT, finished).await.ok().flatten();
        let rows = rows.ok_or_else(still_computing)??;
        CellRows::decode(rows).map_err(|_| internal("the result of a scan is corrupt"))
    }

    /// Finds or starts a job. Returns `None` if [`JOBS_MAX`] jobs are unfinished.
    fn join(
        &self,
        mut scan: CellScan,
        read: impl FnOnce(&CellScan) -> Result<CellRows, Refusal> + Send + 'static,
    ) -> Option<watch::Receiver<Option<Outcome>>> {
        let revision = std::mem::take(&mut scan.revision);
        let mut jobs = self.jobs.lock();
        jobs.retain(Job::is_live);
        if let Some(job) = jobs.iter().find(|job| job.answers(&scan, revision)) {
            *job.asked.lock() = Instant::now();
            return Some(job.outcome.clone());
        }
        if jobs.len() == JOBS_MAX {
            let finished = jobs.iter().position(|job| job.outcome.borrow().is_some())?;
            jobs.remove(finished);
        }
        let job = self.start(scan, revision, read);
        let outcome = job.outcome.clone();
        jobs.push(job);
        Some(outcome)
    }

    fn start(
        &self,
        scan: CellScan,
        revision: u64,
        read: impl FnOnce(&CellScan) -> Result<CellRows, Refusal> + Send + 'static,
    ) -> Job {
        let lane = if scan.is_long() { self.long.clone() } else { self.short.clone() };
        let started = Instant::now();
        let asked = Arc::new(Mutex::new(started));
        let (sender, outcome) = watch::channel(None);
        let job = Job { scan: scan.clone(), revision, started, asked: asked.clone(), outcome };
        let scanning = async move {
            let _permit = lane.permits.acquire().await;
            let idle = asked.lock().elapsed();
            if idle < ABANDONED_AFTER {
                let encode = move || read(&scan).map(|rows| Bytes::from(rows.encode_to_vec()));
                let rows = lane.compute.run(encode).await;
                sender.send_replace(Some(Outcome::new(rows, started.elapsed())));
            }
        };
        let stop = self.context.stop.clone();
        let task = async move { stop.run_until_cancelled(scanning).await };
        self.context.env.edge.spawn("report scan", task).detach();
        job
    }
}
