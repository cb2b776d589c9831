//! The work of rules that needs a conversation, or all active tickets.

use futures::future::join_all;
use proto_api::v1::{PostNoticeRequest, Refusal};
use requests::errors::is_transient;
use service_kit::{Entity as _, Order, Purpose, Scan, Transaction};

use crate::edit::{APPLIED_MAX, Actor, Edit, push_recent};
use crate::entities::Dimension;
use crate::model::{self, ACTIVE};
use crate::stored::{EntryRecord, Job, TicketRecord};
use crate::v1::TicketStatus;
use crate::{Service, bulk};

impl Edit<'_> {
    /// Notes that a job has changed the ticket, and returns false if it had before.
    fn is_first_attempt(&mut self, job: &Job) -> bool {
        let cause = model::hash(&["job", &job.id]);
        let is_first = !self.record.applied.contains(&cause);
        push_recent(&mut self.record.applied, &cause, APPLIED_MAX);
        is_first
    }
}

impl Service {
    /// Runs the rules for an event of a conversation on its ticket.
    pub(crate) async fn trigger_rules(&self, job: &Job) -> Result<(), Refusal> {
        let Some(id) = self.ticket_of(&job.subject).await? else {
            return Ok(());
        };
        let trigger = |edit: &mut Edit| {
            edit.triggers.push(job.trigger());
            edit.disposition.clone_from(&job.text);
            Ok(edit.is_first_attempt(job))
        };
        self.change_as(Actor::system(), &id, trigger).await
    }

    /// Shows a rule's reply in a chat, or in its ticket if the chat has ended in the meantime.
    pub(crate) async fn post_reply(&self, job: &Job) -> Result<(), Refusal> {
        let request = PostNoticeRequest {
            conversation_id: job.conversation_id.clone(),
            request_id: model::hash(&[&job.id]),
            text: job.text.clone(),
        };
        match self.context.api.call_as_system(&request).await {
            Ok(_) => Ok(()),
            Err(refused) if is_transient(&refused) => Err(refused),
            Err(_) => {
                let add = |edit: &mut Edit| {
                    edit.answer_automatically(
                        EntryRecord::comment(&job.text, true),
                        Purpose::Notice,
                    );
                    Ok(edit.is_first_attempt(job))
                };
                self.change_as(Actor::system(), &job.subject, add).await
            }
        }
    }

    /// Advances the timers of the active tickets that a new time rule applies to. This reads one page
    /// of tickets at a time, and a cell that is down does not delay the others.
    pub(crate) async fn plan_rules(&self) -> Result<(), Refusal> {
        let mut ranges = Vec::new();
        for cell in self.context.store.cells() {
            for status in ACTIVE {
                ranges.push(self.plan_range(cell, status));
            }
        }
        join_all(ranges).await.into_iter().collect()
    }

    async fn plan_range(&self, cell: u32, status: TicketStatus) -> Result<(), Refusal> {
        let store = &self.context.store;
        let prefix = Dimension::Oldest.status_prefix(status);
        let mut pages =
            store.pages(cell, Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix));
        while let Some(page) = pages.next_page::<TicketRecord>().await? {
            let policy = self.policy()?;
            let rules = policy.rules();
            let mut commits = Vec::new();
            for found in &page {
                let record = &found.value;
                // An imported ticket has no state until it changes here.
                let Some(state) = &record.rule_state else { continue };
                let due_wall_ms = state.next_due_ms(&policy, record.ticket(), &rules);
                if due_wall_ms != 0 && !(1..=due_wall_ms).contains(&record.due_wall_ms) {
                    let mut writes = Transaction::default();
                    writes.update(found, &TicketRecord { due_wall_ms, ..record.clone() });
                    // After a conflict, the other edit has set the timer.
                    commits.push(store.commit(cell, writes));
                }
            }
            let results = bulk::run(commits).await;
            results.into_iter().try_for_each(|result| result.map(drop))?;
        }
        Ok(())
    }
}
