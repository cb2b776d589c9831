//! Turns events into tasks, and runs them: invitations, ratings from the engine, thanks and follow-ups.
//!
//! Invariant: every step is idempotent, and its task is deleted only after the step has succeeded.

use std::sync::Arc;

use proto_api::v1::{ErrorReason, Refusal};
use records::Record;
use service_kit::{
    Entity, FeedEvent, HOUR_MS, NewTicket, Registry, Snapshot, Stored, TicketOrigin, Timer,
    Transaction, Worker, locales,
};

use crate::answers::Current;
use crate::model::{self, OPEN_MS, RETRY};
use crate::stored::{Delivery, QuietPeriod, Step, Survey, Task};
use crate::{Surveys, link};

/// The delay of an invitation, so that it follows the last reply or the notice of a resolution.
pub(crate) const INVITATION_DELAY_MS: u64 = 3_000;

pub(crate) fn register(service: &Arc<Surveys>, registry: &mut Registry) {
    registry.workers.push(service.clone());
    registry.timers.push(Arc::new(Tasks(service.clone())));
    registry.timers.push(Arc::new(Deliveries(service.clone())));
}

impl Worker for Surveys {
    fn name(&self) -> &'static str {
        "surveys"
    }

    fn handle(
        &self,
        group: u32,
        _records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let event = &entry.event;
        let fact = |name: &str| service_kit::event_fact(event, name);
        let step = match event.kind.as_str() {
            "conversation.rated" => Step::Import,
            "conversation.closed" if self.settings(fact("account"))?.invitations => Step::Open,
            // A ticket that was answered in a conversation has that conversation's survey.
            "ticket.resolved" if fact("internal") != "true" && fact("answered") != "true" => {
                Step::Open
            }
            _ => return Ok(()),
        };
        let is_here = model::locate(&event.subject).is_ok_and(|(cell, _)| cell == group);
        if is_here && fact("synthetic") != "true" {
            writes.overwrite(&Task::new(&event.subject, step, entry.wall_ms));
        }
        Ok(())
    }
}

struct Tasks(Arc<Surveys>);

#[async_trait::async_trait]
impl Timer for Tasks {
    fn kind(&self) -> &'static str {
        Task::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(RETRY.delay_ms_max)
    }

    async fn fire(&self, cell: u32, due: &Record) -> Result<(), Refusal> {
        let service = &self.0;
        let due = Stored::<Task>::decode(due)?;
        let task = &due.value;
        let result = match task.step() {
            Step::Open => service.open(cell, task).await,
            Step::FollowUp => service.follow_up(cell, &task.survey_id).await,
            _ => service.import(cell, task).await,
        };
        let retry = task.postponed(service.context.now_ms());
        service.settle(cell, (&due, &retry), result).await
    }
}

struct Deliveries(Arc<Surveys>);

#[async_trait::async_trait]
impl Timer for Deliveries {
    fn kind(&self) -> &'static str {
        Delivery::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(RETRY.delay_ms_max)
    }

    fn is_outbound(&self) -> bool {
        true
    }

    async fn fire(&self, cell: u32, due: &Record) -> Result<(), Refusal> {
        let service = &self.0;
        let due = Stored::<Delivery>::decode(due)?;
        let task = due.value.task.clone().unwrap_or_default();
        let result = service.deliver(cell, &task).await;
        let retry = task.postponed(service.context.now_ms()).into();
        let result = result.map(|()| Transaction::default());
        service.settle(cell, (&due, &retry), result).await
    }
}

impl Surveys {
    /// Commits a step's writes together with the deletion of its task, or else postpones the task.
    async fn settle<E: Entity>(
        &self,
        cell: u32,
        (due, retry): (&Stored<E>, &E),
        result: Result<Transaction, Refusal>,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        let refused = match result {
            Ok(mut writes) => {
                writes.require_unchanged(due).delete::<E>(&due.value.id());
                match store.commit(cell, writes).await {
                    Ok(_) => return Ok(()),
                    Err(refused) => refused,
                }
            }
            Err(refused) => refused,
        };
        let mut writes = Transaction::default();
        writes.update(due, retry);
        store.commit(cell, writes).await?;
        Err(refused)
    }

    /// Stores the engine's rating under the time of its event.
    async fn import(&self, cell: u32, task: &Task) -> Result<Transaction, Refusal> {
        match self.current(cell, &task.survey_id).await? {
            Some(mut current) => self.save(&mut current, task.created_wall_ms),
            None => Ok(Transaction::default()),
        }
    }

    /// Opens the survey of a ticket, or of a conversation whose customer is invited. A ticket that is
    /// resolved again before its survey has an answer starts the 14 days again.
    async fn open(&self, cell: u32, task: &Task) -> Result<Transaction, Refusal> {
        let id = &task.survey_id;
        let mut writes = Transaction::default();
        let (stored, mut survey) = match self.current(cell, id).await? {
            Some(Current { stored, survey }) => (stored, Some(survey)),
            None => (None, None),
        };
        let is_answered = |survey: &Survey| survey.answers() != Default::default();
        if survey.as_ref().is_some_and(is_answered) {
            return Ok(writes);
        }
        if model::is_ticket(id) {
            survey = self.of_ticket(id, task.created_wall_ms + OPEN_MS).await?;
        }
        let Some(survey) = survey else {
            return Ok(writes);
        };
        let is_invited = self.invite(cell, &survey, &mut writes).await?;
        if is_invited || model::is_ticket(id) {
            writes.create_or_update(stored.as_ref(), &survey);
        }
        Ok(writes)
    }

    /// Returns a new survey about a ticket, unless the ticket is gone or has no customer.
    async fn of_ticket(&self, id: &str, closes_wall_ms: u64) -> Result<Option<Survey>, Refusal> {
        let Some(ticket) = self.context.links.tickets.get()?.get(id).await? else {
            return Ok(None);
        };
        let Some(account) = self.account(&ticket.customer.account)? else {
            return Ok(None);
        };
        let agent = self.staff.get(&ticket.assignee)?.map(|user| user.agent);
        Ok(Some(Survey {
            id: id.to_owned(),
            account: ticket.customer.account,
            customer: ticket.customer.customer,
            customer_name: ticket.customer_name,
            language: ticket.language,
            queue: account.queue.to_string(),
            site: account.site.to_string(),
            agent: agent.filter(|agent| !agent.is_empty()).unwrap_or(ticket.assignee),
            closes_wall_ms,
            expires_wall_ms: closes_wall_ms,
            ..Survey::default()
        }))
    }

    /// Schedules an invitation and returns true, if the account sends them and the customer has had
    /// none recently.
    async fn invite(
        &self,
        cell: u32,
        survey: &Survey,
        writes: &mut Transaction,
    ) -> Result<bool, Refusal> {
        let settings = self.settings(&survey.account)?;
        let now_ms = self.context.now_ms();
        if !settings.invitations {
            return Ok(false);
        }
        let interval_ms = u64::from(settings.invitation_interval_hours) * HOUR_MS;
        if interval_ms > 0 {
            let store = &self.context.store;
            let key = survey.address().index_key();
            let read = store.get::<QuietPeriod>(cell, &key).await?;
            if (read.as_ref()).is_some_and(|read| now_ms < read.value.until_wall_ms) {
                return Ok(false);
            }
            let period = QuietPeriod { customer_key: key, until_wall_ms: now_ms + interval_ms };
            writes.create_or_update(read.as_ref(), &period);
        }
        let task = Task::new(&survey.id, Step::Invite, now_ms + INVITATION_DELAY_MS);
        writes.put(&Delivery::from(task));
        Ok(true)
    }

    /// Creates the follow-up ticket, and adds a comment that came after the score.
    async fn follow_up(&self, cell: u32, id: &str) -> Result<Transaction, Refusal> {
        let context = &self.context;
        let mut writes = Transaction::default();
        let Some(read) = context.store.get::<Survey>(cell, id).await? else {
            return Ok(writes);
        };
        let mut survey = read.value.clone();
        if survey.follow_up_ticket_id.is_empty() {
            let ticket = NewTicket {
                // The ticket service finds a surveyed ticket by this key.
                key: format!("survey/{id}"),
                origin: TicketOrigin::Survey,
                customer: survey.address(),
                customer_name: survey.customer_name.clone(),
                language: survey.language.clone(),
                conversation_id: if model::is_ticket(id) { "" } else { id }.to_owned(),
                subject: format!("Survey score {} of 5 for {}", survey.score, survey.id),
                description: follow_up_description(&survey),
            };
            survey.follow_up_ticket_id = context.links.tickets.get()?.create(&ticket).await?;
            writes.update(&read, &survey).use_reserve();
        }
        if survey.is_comment_late {
            let text = quoted_comment(&survey);
            let tickets = context.links.tickets.get()?;
            let ticket_id = &survey.follow_up_ticket_id;
            let request_id = format!("survey/{ticket_id}");
            // A ticket that is closed or deleted takes no comment. The list of surveys still has it.
            let is_final =
                |reason| matches!(reason, ErrorReason::NotAllowed | ErrorReason::NotFound);
            match tickets.comment(&request_id, ticket_id, &text).await {
                Err(refused) if !is_final(refused.reason()) => return Err(refused),
                _ => {}
            }
        }
        Ok(writes)
    }

    /// Sends an invitation or thanks, unless it has become pointless or can never be delivered.
    async fn deliver(&self, cell: u32, task: &Task) -> Result<(), Refusal> {
        let store = &self.context.store;
        let Some(read) = store.get::<Survey>(cell, &task.survey_id).await? else {
            return Ok(());
        };
        let mut survey = read.value;
        if survey.language.is_empty() {
            let customers = self.context.links.customers.get()?;
            let profile = customers.find(&survey.address()).await?;
            survey.language = profile.unwrap_or_default().language;
        }
        let language = &survey.language;
        let text = match task.step() {
            _ if !self.settings(&survey.account)?.invitations => None,
            Step::Thank => Some(locales::text(language, "server.surveys.thanks").to_owned()),
            _ if survey.answered_wall_ms != 0 => None,
            _ => link::url(self, &survey).map(|url| {
                locales::format(language, "server.surveys.invitation", &[("url", &url)])
            }),
        };
        let Some(text) = text else {
            return Ok(());
        };
        let key = format!("survey/{}/{}", task.id(), task.created_wall_ms);
        let channels = self.context.links.channels.get()?;
        match channels.send(&survey.address(), &key, &text).await {
            Err(refused) if refused.reason() == ErrorReason::NotAllowed => Ok(()),
            sent => sent,
        }
    }
}

fn follow_up_description(survey: &Survey) -> String {
    let id = &survey.id;
    let score = survey.score;
    let summary = format!("The customer gave {id} an overall score of {score} of 5.");
    match survey.comment.is_empty() || survey.is_comment_late {
        true => summary,
        false => format!("{summary}\n\n{}", quoted_comment(survey)),
    }
}

/// Returns the comment for a ticket. A full-width `＠` keeps it from mentioning staff, which would
/// notify them and give them access.
fn quoted_comment(survey: &Survey) -> String {
    let comment = survey.comment.replace('@', "＠");
    format!("The customer's comment in the survey:\n{comment}")
}
