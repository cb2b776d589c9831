//! Finds the periods whose history is incomplete, so that no report passes as complete.

use std::ops::Range;

use kit::{DAY_MS, Snapshot, WorkerBacklog};
use proto_api::v1::Refusal;

use crate::reporting::Reporting;
use crate::reporting::v1::{ReportGap, ReportGapCause};

/// The time that recording an event may take before a report mentions it.
const DELAY_MS_MAX: u64 = 3_000;
/// How long before its end a conversation is assumed to have been opened. Reports select it by the
/// opening, and its event is written at the end.
const CONVERSATION_MS_MAX: u64 = 7 * DAY_MS;

impl ReportGap {
    /// Returns true if the gap is in a period.
    pub(crate) fn overlaps(&self, period: &Range<u64>) -> bool {
        self.from_wall_ms < period.end && period.start <= self.to_wall_ms
    }

    /// Returns true if a conversation that was opened in a period may be missing.
    pub(crate) fn affects(&self, period: &Range<u64>) -> bool {
        self.overlaps(&(period.start..period.end.saturating_add(CONVERSATION_MS_MAX)))
    }
}

impl Reporting {
    /// Returns the gaps in a cell's history, without their site. It may wait for the disk.
    pub(crate) fn gaps(&self, cell: u32, records: &Snapshot) -> Result<Vec<ReportGap>, Refusal> {
        let gap = |cause: ReportGapCause, from_wall_ms, to_wall_ms| ReportGap {
            site: String::new(),
            cause: cause.into(),
            from_wall_ms,
            to_wall_ms,
        };
        let backlog = WorkerBacklog::of(self, cell, records)?;
        let now_ms = self.context.now_ms();
        let mut gaps = Vec::new();
        for lost in backlog.gaps {
            gaps.push(gap(ReportGapCause::Lost, lost.from_wall_ms, lost.to_wall_ms));
        }
        let late = (backlog.pending_wall_ms).filter(|since_ms| since_ms + DELAY_MS_MAX < now_ms);
        gaps.extend(late.map(|since_ms| gap(ReportGapCause::Delayed, since_ms, now_ms)));
        Ok(gaps)
    }
}
