//! The jobs that a ticket repeats after a restore or a recovery.
//!
//! Each cell is from its own moment. A ticket's cell can have deleted a job whose result another cell
//! lacks. Every job is idempotent, so repeating too many does no harm.

use kit::conversation_cell;

use crate::model::entities::parts_prefix;
use crate::model::policy::{Policy, parse_id};
use crate::stored::{Job, JobKind, TicketRecord};
use crate::v1::TicketStatus;

impl TicketRecord {
    /// Returns the jobs that carry the state of this ticket in `cell` into the other cells, which
    /// have the results of the changes before `since_wall_ms`.
    pub fn jobs_after_restore(&self, cell: u32, policy: &Policy, since_wall_ms: u64) -> Vec<Job> {
        let ticket = self.ticket();
        let id = &ticket.ticket_id;
        let now_ms = policy.now_ms;
        let mut jobs = Vec::new();
        let state = self.state();
        let mut conversations = state.conversations().iter();
        if conversations.any(|open| conversation_cell(&open.conversation_id) != Some(cell)) {
            jobs.push(Job::follow(id, now_ms));
        }
        // An old merged ticket must not open again because the remaining one was deleted long ago.
        if ticket.updated_wall_ms < since_wall_ms {
            return jobs;
        }
        let has_distant_subtasks = !self.subtask_cells.is_empty();
        let has_distant_target =
            parse_id(&ticket.merged_into).is_ok_and(|(other, _)| other != cell);
        if ticket.status() == TicketStatus::Merged && (has_distant_target || has_distant_subtasks) {
            jobs.push(Job::merge(id, now_ms));
        }
        if has_distant_subtasks && policy.is_private(&ticket.queue) {
            // A sub-task remembers the IDs of the jobs that it has seen, so this one must be new.
            let job_id = format!("{}privacy/{now_ms}", parts_prefix(id));
            jobs.push(Job::new(job_id, JobKind::SpreadPrivacy, id.clone(), now_ms));
        }
        jobs
    }
}
