//! What follows when a ticket is in a private queue.
//!
//! Invariants: a move into a private queue takes the ticket's sub-tasks and notifications along. A
//! person who assigns or mentions someone who cannot see the ticket gets an error. What a user did
//! before the move, such as scheduling a follow-up, does not involve them again.

use kit::recovery::endings::Ending;
use kit::{Entity as _, Order, Scan, Transaction, retry_on_conflict};
use proto_api::v1::Refusal;

use crate::Tickets;
use crate::access::restored::PRIVATE_TICKET;
use crate::edit::{APPLIED_MAX, Actor, Edit};
use crate::model::entities::{Dimension, parts_prefix};
use crate::model::policy::{Policy, push_recent};
use crate::stored::{Job, JobKind, Notification, TicketRecord};
use crate::v1::{Ticket, TicketChanges};

/// The notifications that one transaction changes.
const NOTIFICATIONS_MAX: usize = 100;

/// The entry in `TicketRecord.applied` of a ticket whose queue was private at its last edit.
const PRIVATE_MARK: &str = "private";

/// Returns true if a ticket's queue has become private or public since the ticket's last edit.
pub(crate) fn has_privacy_changed(policy: &Policy, record: &TicketRecord, queue: &str) -> bool {
    let was_private = record.applied.iter().any(|cause| cause == PRIVATE_MARK);
    policy.queue(queue).is_some() && policy.is_private(queue) != was_private
}

impl Edit<'_> {
    /// Completes a move into a private queue, or a change that has made the ticket's queue private.
    pub(crate) fn conclude_privacy(&mut self, before: Option<&Ticket>) {
        let has_changed = has_privacy_changed(self.policy, &self.record, &self.ticket.queue);
        if !self.policy.is_private(&self.ticket.queue) {
            if has_changed {
                self.record.applied.retain(|cause| cause != PRIVATE_MARK);
            }
            return;
        }
        push_recent(&mut self.record.applied, PRIVATE_MARK, APPLIED_MAX);
        let Some(before) = before else { return };
        let has_moved = before.queue != self.ticket.queue;
        // The notification to the former assignee has involved them again.
        if has_moved && before.assignee != self.actor.user {
            self.record.involved.retain(|user| *user != before.assignee);
        }
        if has_moved || has_changed {
            let job = self.job(JobKind::SpreadPrivacy);
            self.writes.put(&job);
        }
    }

    /// Returns true unless the ticket is private, and a user no longer sees it. Telling them what
    /// became of their earlier act would show it to them again.
    pub(crate) fn may_remind(&self, user: &str) -> bool {
        !self.policy.is_private(&self.ticket.queue) || self.has_access(user)
    }

    /// Moves a public sub-task into its parent's queue if that is private. Returns true if it has.
    pub(crate) fn inherit_privacy(&mut self, parent: &Ticket) -> bool {
        let policy = self.policy;
        let moves = policy.is_private(&parent.queue) && !policy.is_private(&self.ticket.queue);
        if moves {
            self.apply(&TicketChanges { queue: Some(parent.queue.clone()), ..Default::default() });
        }
        moves
    }
}

impl Tickets {
    /// Hides the notifications and the sub-tasks that a ticket had when it became private, and makes
    /// that outlast a restore.
    pub(crate) async fn spread_privacy(&self, job: &Job) -> Result<(), Refusal> {
        let (home, found) = self.read(&job.subject).await?;
        let parent = found.value;
        let queue = &parent.ticket().queue;
        if self.policy()?.is_private(queue) {
            let ending = Ending::new(PRIVATE_TICKET, &job.subject, job.created_wall_ms);
            let mut writes = Transaction::default();
            writes.outlast_restores(&Ending { value: Some(queue.clone().into_bytes()), ..ending });
            self.context.store.commit(home, writes).await?;
        }

        while self.hide_notifications(home, &parent).await? {}
        let prefix = Dimension::Parent(&job.subject).prefix();
        for cell in [vec![home], parent.subtask_cells.clone()].concat() {
            let scan = Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix);
            for subtask in self.context.store.scan_values::<TicketRecord>(cell, scan).await? {
                // A member may have given a sub-task to another queue on purpose since the move.
                let inherit = |edit: &mut Edit| {
                    Ok(edit.ticket.created_wall_ms <= job.created_wall_ms
                        && edit.is_first_attempt(job)
                        && edit.inherit_privacy(parent.ticket()))
                };
                self.change_as(Actor::system(), &subtask.id(), inherit).await?;
            }
        }
        Ok(())
    }

    /// Gives some of a ticket's notifications its current audience. Returns false if none was left.
    async fn hide_notifications(&self, cell: u32, record: &TicketRecord) -> Result<bool, Refusal> {
        let store = &self.context.store;
        let scan = Scan::prefix(Notification::KIND, Order::Id, &parts_prefix(&record.id()));
        let queue = &record.ticket().queue;
        retry_on_conflict!({
            let mut pages = store.pages(cell, scan.clone());
            let mut writes = Transaction::default();
            while writes.is_empty() {
                let Some(mut page) = pages.next_page::<Notification>().await? else {
                    return Ok(false);
                };
                page.retain(|found| found.value.audience.iter().any(|old| old.queue != *queue));
                for found in page.iter().take(NOTIFICATIONS_MAX) {
                    let audience = Some(record.audience());
                    writes.update(found, &Notification { audience, ..found.value.clone() });
                }
            }
            writes.use_reserve();
            if store.commit(cell, writes).await?.is_some() {
                return Ok(true);
            }
        })
    }
}
