//! The work of rules that needs a conversation.

use channels::Purpose;
use ports::requests::errors::is_transient;
use proto_api::v1::{PostNoticeRequest, Refusal};

use crate::Tickets;
use crate::edit::{APPLIED_MAX, Actor, Edit};
use crate::model::policy::{self, push_recent};
use crate::stored::{EntryRecord, Job};

impl Edit<'_> {
    /// Notes that a job has changed the ticket, and returns false if it had before.
    pub(crate) fn is_first_attempt(&mut self, job: &Job) -> bool {
        let cause = policy::hash(&["job", &job.id]);
        let is_first = !self.record.applied.contains(&cause);
        push_recent(&mut self.record.applied, &cause, APPLIED_MAX);
        is_first
    }
}

impl Tickets {
    /// Runs the rules for an event of a conversation on its ticket.
    pub(crate) async fn trigger_rules(&self, job: &Job) -> Result<(), Refusal> {
        let Some(id) = self.ticket_of(&job.subject).await? else {
            return Ok(());
        };
        let trigger = |edit: &mut Edit| {
            edit.occasion.add(job.trigger());
            edit.occasion.set_disposition(&job.text);
            Ok(edit.is_first_attempt(job))
        };
        self.change_as(Actor::system(), &id, trigger).await
    }

    /// Shows a rule's reply in a chat, or in its ticket if the chat has ended in the meantime.
    pub(crate) async fn post_reply(&self, job: &Job) -> Result<(), Refusal> {
        let request = PostNoticeRequest {
            conversation_id: job.conversation_id.clone(),
            request_id: policy::hash(&[&job.id]),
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
}
