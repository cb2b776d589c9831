//! Work that needs another cell or service.
//!
//! The worker turns conversation events into jobs, and edits create others. A job's timer runs it
//! until it succeeds, possibly more than once, so every job is idempotent.

use futures::stream::{self, StreamExt as _};
use proto_api::v1::{
    ConversationState, ConversationSummary, ErrorReason, OpenRequest, Refusal,
    SupervisorServiceGetTranscriptRequest, WhisperRequest, author, transcript_item,
};
use records::Record;
use service_kit::{
    Address, Entity as _, FeedEvent, MINUTE_MS, Order, RetryPolicy, Scan, Snapshot, Stored, Timer,
    Transaction, Worker, allows, event_fact, is_transient, truncate,
};
use text::is_blank;

use crate::Shared;
use crate::check::COMMENT_BYTES_MAX;
use crate::complaints::move_follow_up;
use crate::create::{Automatic, from_conversation};
use crate::edit::{Actor, Comment, Edit};
use crate::entities::{Dimension, customer_key, offline_key};
use crate::model::{self, ACTIVE, one_line};
use crate::stored::{Job, JobKind, Notified, TicketRecord};
use crate::update::CONCURRENT_UPDATES;
use crate::v1::{
    ConversationTrigger, EntryKind, NotificationKind, Ticket, TicketFollowUp, TicketFollowUpState,
    TicketSource, TicketStatus,
};

const RETRY: RetryPolicy = RetryPolicy::growing(1_000, 5 * MINUTE_MS);
/// The length of a subject that is taken from a message.
const DERIVED_SUBJECT_BYTES: usize = 120;

/// Returns true if repeating the refused call cannot help.
pub(crate) fn is_permanent(refused: &Refusal) -> bool {
    use ErrorReason::*;
    let reasons = [
        NotFound,
        NotAllowed,
        FieldInvalid,
        AccountNotFound,
        ConversationNotFound,
        ConversationLost,
    ];
    refused.retry_after_ms == 0 && reasons.contains(&refused.reason())
}

pub(crate) struct Jobs(pub(crate) Shared);

impl Worker for Jobs {
    fn name(&self) -> &'static str {
        "tickets"
    }

    fn handle(
        &self,
        _cell: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let fact = |name: &str| event_fact(&entry.event, name);
        let job = |kind: JobKind, number: usize| Job {
            id: format!("event/{}/{}/{number}", entry.wall_ms, entry.sequence),
            kind: kind.into(),
            subject: entry.event.subject.clone(),
            due_wall_ms: entry.wall_ms,
            created_wall_ms: entry.wall_ms,
            ..Job::default()
        };
        let trigger = match entry.event.kind.as_str() {
            _ if fact("synthetic") == "true" => return Ok(()),
            "conversation.opened" => {
                // The event does not name the customer, so the job must look them up.
                if records.find::<Notified>(fact("account"))?.is_some() {
                    writes.put(&job(JobKind::Reopen, 0));
                }
                return Ok(());
            }
            "conversation.closed" => {
                if records.find::<TicketRecord>(&offline_key(&entry.event.subject))?.is_some() {
                    writes.put(&job(JobKind::ResolveAnswered, 0));
                }
                return Ok(());
            }
            "callback.requested" if fact("method") == "email" => {
                ConversationTrigger::OfflineMessage
            }
            "callback.requested" => ConversationTrigger::Callback,
            "conversation.tagged" => ConversationTrigger::Tagged,
            "conversation.disposition_set" => ConversationTrigger::Disposition,
            "conversation.abandoned" => ConversationTrigger::Abandoned,
            _ => return Ok(()),
        };
        let rules = self.0.policy()?.settings.conversation_rules;
        for (number, rule) in rules.into_iter().enumerate() {
            let is_wanted =
                trigger != ConversationTrigger::Disposition || rule.value == fact("disposition");
            if rule.trigger() == trigger && is_wanted && allows(&rule.queues, fact("queue")) {
                writes.put(&Job { rule: Some(rule), ..job(JobKind::ApplyRule, number) });
            }
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Timer for Jobs {
    fn kind(&self) -> &'static str {
        Job::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(RETRY.delay_ms_max)
    }

    async fn fire(&self, cell: u32, due: &Record) -> Result<(), Refusal> {
        let due = Stored::<Job>::decode(due)?;
        let mut job = due.value.clone();
        let mut writes = Transaction::default();
        let result = match job.kind() {
            JobKind::ApplyRule => self.apply_rule(cell, &job).await,
            JobKind::ResolveAnswered => self.resolve_answered(cell, &job.subject).await,
            JobKind::Reopen => self.reopen(cell, &job).await,
            JobKind::FollowUp => self.follow_up(&job).await,
            JobKind::ResolveLinked => self.resolve_linked(&job).await,
            JobKind::NotifyParent => self.notify_parent(&due).await,
            // A newer version wrote it, and runs it once it leads.
            JobKind::Unspecified => return Ok(()),
        };
        let now_ms = self.0.context.now_ms();
        match result {
            // A second pass finds the tickets that were linked or changed during the first.
            Ok(()) if job.kind() == JobKind::ResolveLinked && job.number == 0 => {
                job.number = 1;
                job.due_wall_ms = now_ms + MINUTE_MS;
                writes.update(&due, &job)
            }
            Err(refused) if !is_permanent(&refused) => {
                job.due_wall_ms = RETRY.due_by_age_ms(job.created_wall_ms, now_ms);
                writes.update(&due, &job)
            }
            Err(refused) => {
                let kind = job.kind().as_str_name();
                let reason = refused.reason().as_str_name();
                tracing::info!(cell, kind, reason, "a ticket job no longer applies");
                writes.delete::<Job>(&job.id)
            }
            Ok(()) => writes.delete::<Job>(&job.id),
        };
        self.0.context.store.commit(cell, writes).await.map(drop)
    }
}

impl Jobs {
    /// Returns a conversation, and the messages of its customer on the transcript's first page.
    async fn conversation(&self, id: &str) -> Result<(ConversationSummary, Vec<String>), Refusal> {
        let request = SupervisorServiceGetTranscriptRequest {
            conversation_id: id.to_owned(),
            ..Default::default()
        };
        let found = self.0.context.api.call_as_system(&request).await?;
        let messages = found.items.into_iter().filter_map(|item| match item.content? {
            transcript_item::Content::Message(message)
                if message.author.as_ref()?.kind() == author::Kind::Customer =>
            {
                let names = message.attachments.into_iter().map(|file| file.name);
                Some(
                    Vec::from_iter([message.text].into_iter().chain(names))
                        .join("\n")
                        .trim()
                        .to_owned(),
                )
            }
            _ => None,
        });
        Ok((found.conversation.unwrap_or_default(), messages.collect()))
    }

    async fn apply_rule(&self, cell: u32, job: &Job) -> Result<(), Refusal> {
        let rule = job.rule.clone().unwrap_or_default();
        if rule.trigger() == ConversationTrigger::Tagged {
            let desk = self.0.context.links.conversation_tags.get()?;
            let tags = desk.get(&job.subject).await?;
            if !tags.contains(&rule.value.trim().to_lowercase()) {
                return Ok(());
            }
        }
        let (found, messages) = self.conversation(&job.subject).await?;
        let first = one_line(messages.first().map_or("", String::as_str), DERIVED_SUBJECT_BYTES);
        let mut ticket = from_conversation(&self.0.policy()?, found);
        let subject = [&rule.subject, &first, &rule.name].into_iter().find(|text| !is_blank(text));
        ticket.subject = subject.cloned().unwrap_or_default();
        ticket.internal = rule.internal;
        let is_offline = rule.trigger() == ConversationTrigger::OfflineMessage;
        ticket.set_source(match is_offline {
            true => TicketSource::OfflineMessage,
            false => TicketSource::Rule,
        });
        let automatic = Automatic {
            key: format!("rule/{}/{}", job.subject, rule.name),
            ticket,
            changes: rule.changes.unwrap_or_default(),
            actor: Actor::rule(&rule.name),
            description: messages.join("\n\n"),
            is_by_customer: true,
            offline_wall_ms: u64::from(is_offline) * job.created_wall_ms.max(1),
        };
        self.0.create_once(automatic).await?;
        if is_offline {
            // The conversation may have been closed before the ticket existed.
            self.resolve_answered(cell, &job.subject).await?;
        }
        Ok(())
    }

    /// Resolves the untouched tickets of an offline message, if staff have answered it in its
    /// conversation and that is closed.
    async fn resolve_answered(&self, cell: u32, id: &str) -> Result<(), Refusal> {
        let request = SupervisorServiceGetTranscriptRequest {
            conversation_id: id.to_owned(),
            ..Default::default()
        };
        let found = self.0.context.api.call_as_system(&request).await?;
        let is_closed = found
            .conversation
            .is_some_and(|conversation| conversation.state() == ConversationState::Closed);
        let answered_ms = found.items.into_iter().rev().find_map(|item| {
            let transcript_item::Content::Message(message) = item.content? else {
                return None;
            };
            let kind = message.author?.kind();
            matches!(kind, author::Kind::Agent | author::Kind::Supervisor).then_some(item.wall_ms)
        });
        let Some(answered_ms) = answered_ms.filter(|_| is_closed) else {
            return Ok(());
        };
        let resolve = |edit: &mut Edit| {
            if !(1..=answered_ms).contains(&edit.record.offline_wall_ms) {
                return Ok(false);
            }
            edit.is_answered_elsewhere = true;
            edit.move_to(TicketStatus::Resolved);
            Ok(true)
        };
        let scan = Scan::prefix(TicketRecord::KIND, Order::IndexKey, &offline_key(id));
        let page = self.0.context.store.scan::<TicketRecord>(cell, scan).await?;
        for ticket in page.items {
            self.0.change_as(Actor::system(), &ticket.value.id(), resolve).await?;
        }
        Ok(())
    }

    /// Adds a new conversation's first message to the ticket that its customer was notified about.
    async fn reopen(&self, cell: u32, job: &Job) -> Result<(), Refusal> {
        let (found, messages) = self.conversation(&job.subject).await?;
        let key = customer_key(&Address { account: found.account, customer: found.customer });
        let notified = self.0.context.store.get::<Notified>(cell, &key).await?;
        // A conversation that staff have started has no message from the customer.
        let (Some(notified), Some(text)) = (notified, messages.first()) else {
            return Ok(());
        };
        let comment = Comment {
            text: truncate(text, COMMENT_BYTES_MAX).to_owned(),
            is_public: true,
            attachments: Vec::new(),
        };
        self.0
            .change_as(Actor::customer(), &notified.value.ticket_id, |edit| {
                if edit.require_editable().is_err()
                    || edit.ticket.conversation_ids.contains(&job.subject)
                {
                    return Ok(false);
                }
                edit.link(&job.subject);
                edit.comment(&comment).map(|()| true)
            })
            .await
    }

    async fn follow_up(&self, job: &Job) -> Result<(), Refusal> {
        let is_due = |follow_up: &TicketFollowUp| {
            follow_up.number == job.number && follow_up.state() == TicketFollowUpState::Scheduled
        };
        let (_, found) = self.0.read(&job.subject).await?;
        let Some(due) = found.value.ticket().follow_ups.iter().find(|follow_up| is_due(follow_up))
        else {
            return Ok(());
        };
        let conversation_id = self.open_contact(job, found.value.ticket(), due).await?;
        self.0
            .change_as(Actor::system(), &job.subject, |edit| {
                let Some(due) =
                    edit.ticket.follow_ups.iter_mut().find(|follow_up| is_due(follow_up))
                else {
                    return Ok(false);
                };
                due.conversation_id.clone_from(&conversation_id);
                let user = Vec::from_iter(edit.policy.user(&due.user).map(|user| user.name));
                if !conversation_id.is_empty() {
                    edit.link(&conversation_id);
                }
                move_follow_up(edit, job.number, TicketFollowUpState::Started);
                edit.notify_or_supervisors(NotificationKind::FollowUpDue, &user);
                Ok(true)
            })
            .await
    }

    /// Opens a follow-up's conversation with its note, and returns the ID. That is empty if the
    /// user handles no conversations, or if the engine refuses.
    async fn open_contact(
        &self,
        job: &Job,
        ticket: &Ticket,
        due: &TicketFollowUp,
    ) -> Result<String, Refusal> {
        let api = &self.0.context.api;
        let user = self.0.staff.get(&due.user)?;
        let Some(agent) = user.map(|user| user.agent).filter(|agent| !agent.is_empty()) else {
            return Ok(String::new());
        };
        // The agent may not be eligible for the queue, and the queue may no longer exist.
        for (agent, queue) in [(&*agent, &*ticket.queue), (&*agent, ""), ("", "")] {
            let open = OpenRequest {
                request_id: model::hash(&[&job.id, agent, queue]),
                account: ticket.account.clone(),
                customer: ticket.customer.clone(),
                display_name: ticket.customer_name.clone(),
                language: ticket.language.clone(),
                queue: queue.to_owned(),
                agent: agent.to_owned(),
                asynchronous: true,
                skip_bot: true,
                ..OpenRequest::default()
            };
            let conversation_id = match api.call_as_system(&open).await {
                Ok(opened) => opened.conversation_id,
                Err(refused) if is_transient(&refused) => return Err(refused),
                Err(_) => continue,
            };
            let note = WhisperRequest {
                conversation_id,
                request_id: model::hash(&[&job.id]),
                text: format!("{} {}\n{}", ticket.ticket_id, ticket.subject, due.note),
            };
            return match api.call_as_system(&note).await {
                Err(refused) if is_transient(&refused) => Err(refused),
                _ => Ok(note.conversation_id),
            };
        }
        Ok(String::new())
    }

    /// Resolves a problem's active tickets. A cell that is down does not delay the others.
    async fn resolve_linked(&self, job: &Job) -> Result<(), Refusal> {
        if self.0.read(&job.subject).await?.1.value.ticket().is_active() {
            return Ok(());
        }
        let mut ranges = Vec::new();
        for cell in self.0.context.store.cells() {
            for status in ACTIVE {
                ranges.push(self.resolve_range(job, cell, status));
            }
        }
        futures::future::join_all(ranges).await.into_iter().collect()
    }

    async fn resolve_range(
        &self,
        job: &Job,
        cell: u32,
        status: TicketStatus,
    ) -> Result<(), Refusal> {
        let prefix = Dimension::Problem(&job.subject).status_prefix(status);
        let scan = Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix);
        let mut pages = self.0.context.store.pages(cell, scan);
        while let Some(page) = pages.next_page::<TicketRecord>().await? {
            let mut updates = Vec::new();
            for found in &page {
                updates.push(self.resolve_one(job, found.value.id()));
            }
            let results: Vec<_> =
                stream::iter(updates).buffered(CONCURRENT_UPDATES).collect().await;
            let mut failures = results.into_iter().filter_map(Result::err);
            failures.find(|refused| !is_permanent(refused)).map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    async fn resolve_one(&self, job: &Job, id: String) -> Result<(), Refusal> {
        self.0
            .change_as(Actor::system(), &id, |edit| {
                // A ticket that its customer has reopened since then stays open.
                let is_done = !edit.ticket.is_active() || edit.record.resolved_by_job == job.id;
                if is_done || edit.ticket.problem_id != job.subject {
                    return Ok(false);
                }
                edit.record.resolved_by_job.clone_from(&job.id);
                if !job.text.is_empty() {
                    let comment = Comment {
                        text: job.text.clone(),
                        is_public: !edit.ticket.internal,
                        attachments: Vec::new(),
                    };
                    // A full timeline does not prevent the resolution.
                    edit.comment(&comment).ok();
                }
                edit.move_to(TicketStatus::Resolved);
                Ok(true)
            })
            .await
    }

    async fn notify_parent(&self, due: &Stored<Job>) -> Result<(), Refusal> {
        let job = &due.value;
        self.0
            .change_as(Actor::system(), &job.subject, |edit| {
                edit.log(EntryKind::SubtaskResolved, &job.text);
                edit.notify_responsible(NotificationKind::SubtaskResolved);
                // The job is in the same cell, so deleting it here makes the entry appear once.
                edit.writes.require_unchanged(due).delete::<Job>(&job.id);
                Ok(true)
            })
            .await
    }
}
