//! Changes tickets, comments on them and replies to their customers, one at a time or in bulk.
//!
//! A reply to a chat or a messenger enters the open conversation, whose stream the customer may be
//! reading, and Sync copies it. Any other reply commits together with its outbox message and the
//! changes.
//!
//! Invariant: no status that staff choose buries a customer's message that they have not seen.

use std::collections::BTreeSet;

use mutants::mutant;
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::permission_denied;
use requests::validate;
use service_kit::{
    Entity as _, Transaction, check_revision, not_allowed, principal, require, retry_on_conflict,
};
use tokio::sync::OnceCell;

use crate::check::{self, TAGS_MAX};
use crate::copy::owner;
use crate::edit::{Actor, Edit, require_editable};
use crate::follow::taken;
use crate::messages::Comment;
use crate::model::{self, Policy, user_of};
use crate::stored::{Echo, TicketRecord};
use crate::v1::{
    self, ActorKind, NewComment, NewMail, ReplyState, Ticket, TicketChanges, TicketChannel,
    TicketEntry, TicketStatus,
};
use crate::{Service, Shared, bulk};

/// The number of mails that can wait to be repeated in a transcript.
const ECHOES_MAX: usize = 8;

service_kit::declare_handlers!(|service: &Shared, request, call| {
    v1::UpdateTicketRequest => update(service, request, call).await,
    v1::BulkUpdateTicketsRequest => bulk_update(service, request, call).await,
    v1::ReplyToTicketRequest => reply(service, request, call).await,
    v1::PickTicketRequest => pick(service, request, call).await,
});

/// Validates changes, including the problem and the conversation that they link.
pub(crate) async fn checked(
    service: &Service,
    mut changes: TicketChanges,
    call: &ForwardCall,
) -> Result<TicketChanges, Refusal> {
    check::changes(&service.policy()?, &mut changes)?;
    if !changes.problem_id().is_empty() {
        let (_, found) = service.visible(changes.problem_id(), principal(call)?).await?;
        let found = found.value.ticket();
        require(found.problem && found.is_active(), "problem_id", "is not an active problem")?;
        changes.problem_id = Some(found.ticket_id.clone());
    }
    if !changes.link_conversation_id.is_empty() {
        let found = service.context.api.conversation_as_caller(&changes.link_conversation_id, call);
        changes.link_conversation_id = found.await?.conversation_id;
    }
    Ok(changes)
}

/// Checks that valid changes fit this ticket.
pub(crate) fn check_fit(
    policy: &Policy,
    ticket: &Ticket,
    changes: &TicketChanges,
) -> Result<(), Refusal> {
    let has_started = !matches!(ticket.status(), TicketStatus::New | TicketStatus::Unspecified);
    if changes.status() == TicketStatus::New && has_started {
        return Err(not_allowed("a ticket cannot return to the status new"));
    }
    if ticket.problem && !changes.problem_id().is_empty() {
        return Err(not_allowed("a problem cannot be linked to a problem"));
    }
    if !changes.assignee().is_empty() {
        check::eligible(policy, "assignee", changes.assignee(), &ticket.account)?;
    }
    let kept = ticket.tags.iter().filter(|tag| !changes.remove_tags.contains(tag));
    let tags = BTreeSet::from_iter(kept.chain(&changes.add_tags));
    check::count("tags", tags.len(), TAGS_MAX)?;
    let resolves = changes.status() == TicketStatus::Resolved;
    if resolves && ticket.resolved_wall_ms == 0 && !ticket.internal {
        for field in policy.settings.fields.iter().filter(|field| field.required) {
            let value = changes.fields.get(&field.key).or(ticket.fields.get(&field.key));
            let name = format!("fields.{}", field.key);
            let is_set = value.is_some_and(|value| !value.is_empty());
            require(is_set, &name, "is required to resolve the ticket")?;
        }
    }
    Ok(())
}

/// How much of a ticket the caller has seen.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReadPosition {
    /// The last entry, or 0 for those that the ticket has when the request arrives.
    pub(crate) sequence: u32,
    /// The conversation whose stream the caller reads.
    pub(crate) conversation_id: String,
    /// The last item of that stream.
    pub(crate) item: u64,
}

pub(crate) fn public_comment(text: String, attachment_ids: Vec<String>) -> NewComment {
    NewComment { text, public: true, attachment_ids }
}

/// A client's change of one ticket.
#[derive(Debug, Clone, Default)]
pub(crate) struct Update {
    pub(crate) request_id: String,
    pub(crate) ticket_id: String,
    /// The revision that the ticket must have.
    pub(crate) revision: Option<u64>,
    /// Validated changes.
    pub(crate) changes: TicketChanges,
    pub(crate) comment: Option<NewComment>,
    pub(crate) mail: NewMail,
    /// True to give an unassigned ticket to the caller.
    pub(crate) assigns: bool,
    pub(crate) seen: ReadPosition,
    /// The macro that has supplied the changes and the comment.
    pub(crate) applied_macro: Option<v1::Macro>,
}

/// What an update has done before its transaction. This happens once, however often that is tried.
struct Prepared {
    comment: Option<Comment>,
    seen: ReadPosition,
    /// True if the update itself may have changed the ticket, by a sync or by a message.
    has_synced: bool,
}

impl Edit<'_> {
    fn has_unseen_message(&self, seen: &ReadPosition) -> bool {
        let exchange = &self.exchange;
        let was_streamed = !seen.conversation_id.is_empty()
            && exchange.customer_conversation_id == seen.conversation_id
            && exchange.customer_item <= seen.item;
        exchange.customer_sequence > seen.sequence && !was_streamed && !mutant!(ResolveBuriesUnseen)
    }

    /// Lets the open conversation count a mail as the response of its author, if they are the assignee.
    fn plan_echo(&mut self, comment: &Comment, sequence: u32, agent: &str) {
        let is_public_mail = comment.mail.as_ref().is_some_and(|mail| !mail.is_private);
        let is_own = !agent.is_empty() && self.ticket.assignee == self.actor.user;
        let routing = &mut self.routing;
        if let Some(open) = routing.open.first()
            && is_public_mail
            && is_own
            && routing.echoes.len() < ECHOES_MAX
        {
            routing.echoes.push(Echo {
                conversation_id: open.conversation_id.clone(),
                sequence,
                message_id: comment.message_id.clone(),
                agent: agent.to_owned(),
            });
        }
    }
}

impl Service {
    /// Validates a comment for a ticket, and keeps its files.
    pub(crate) async fn checked_comment(
        &self,
        ticket: &Ticket,
        comment: &NewComment,
        resolves: bool,
    ) -> Result<Comment, Refusal> {
        if comment.attachment_ids.is_empty() {
            validate::text(&comment.text)?;
        }
        if comment.public {
            ticket.require_writable()?;
        }
        if comment.public && ticket.internal && !(ticket.problem && resolves) {
            return Err(not_allowed("an internal ticket cannot have a public comment"));
        }
        let attachments = self.keep_files(ticket, &comment.attachment_ids).await?;
        Ok(Comment { attachments, ..Comment::new(comment.text.clone(), comment.public) })
    }

    /// Executes a change that no client requested, on the ticket's latest version. Nothing is
    /// written if `change` returns false.
    pub(crate) async fn change_as(
        &self,
        actor: Actor,
        id: &str,
        change: impl Fn(&mut Edit) -> Result<bool, Refusal>,
    ) -> Result<(), Refusal> {
        retry_on_conflict!({
            let (cell, found) = self.read(id).await?;
            let policy = self.policy()?;
            let mut edit = Edit::new(&policy, found, actor.clone());
            if !change(&mut edit)? {
                return Ok(());
            }
            let (writes, _) = self.finish(edit)?;
            if self.context.store.commit(cell, writes).await?.is_some() {
                return Ok(());
            }
        })
    }

    /// Returns the entry that a stored response names. That has only the sequence number, because it
    /// cannot hold the longest text.
    pub(crate) async fn whole_entry(
        &self,
        ticket: Option<&Ticket>,
        named: Option<&TicketEntry>,
    ) -> Result<Option<TicketEntry>, Refusal> {
        let Some((ticket, named)) = ticket.zip(named) else {
            return Ok(None);
        };
        let (cell, id) = self.locate(&ticket.ticket_id)?;
        Ok(self.entry(cell, &id, named.sequence).await?.and_then(|found| found.value.entry))
    }

    async fn checked_message(
        &self,
        record: &TicketRecord,
        update: &Update,
        caller: &Principal,
    ) -> Result<Option<Comment>, Refusal> {
        let Some(given) = &update.comment else {
            return Ok(None);
        };
        let resolves = update.changes.status() == TicketStatus::Resolved;
        let mut comment = if given.public && !record.ticket().internal {
            Box::pin(self.check_added_recipients(record, &update.mail, caller)).await?;
            self.checked_reply(record, given, &update.mail, caller).await?
        } else {
            self.checked_comment(record.ticket(), given, resolves).await?
        };
        if comment.is_public {
            comment.message_id.clone_from(&update.request_id);
        }
        Ok(Some(comment))
    }

    /// Returns true if an earlier attempt of an update has written its reply into the conversation.
    async fn has_reply(
        &self,
        cell: u32,
        ticket: &Ticket,
        update: &Update,
    ) -> Result<bool, Refusal> {
        let id = &ticket.ticket_id;
        if !ticket.conversation_id.is_empty() {
            self.sync_open(id, &ticket.conversation_id).await?;
        }
        Ok(self.message(cell, id, ActorKind::Staff, &update.request_id).await?.is_some())
    }

    /// Checks an update, copies what the caller may have seen live, and writes a reply into the
    /// conversation if it belongs there.
    async fn prepare_update(
        &self,
        update: &Update,
        call: &ForwardCall,
    ) -> Result<Prepared, Refusal> {
        let caller = principal(call)?;
        let (cell, found) = self.visible(&update.ticket_id, caller).await?;
        let ticket = found.value.ticket();
        let id = &ticket.ticket_id;
        if ticket.status() != TicketStatus::Merged || !self.has_reply(cell, ticket, update).await? {
            if let Some(revision) = update.revision {
                check_revision("ticket", ticket.revision, revision)?;
            }
            require_editable(ticket)?;
            let policy = self.policy()?;
            check_fit(&policy, ticket, &update.changes)?;
            if update.applied_macro.iter().any(|applied| !policy.offers_macro(applied, ticket)) {
                return Err(not_allowed("the ticket does not meet the macro's conditions"));
            }
        }
        let comment = self.checked_message(&found.value, update, caller).await?;
        let mut seen = update.seen.clone();
        seen.conversation_id.clone_from(&ticket.conversation_id);
        if seen.sequence == 0 {
            seen.sequence = found.value.last_sequence;
        }
        let is_mail = ticket.channel() == TicketChannel::Email;
        let line = comment.as_ref().filter(|comment| comment.is_public && !is_mail);
        let is_behind = ticket.live || seen.item > ticket.conversation_sequence;
        let has_synced = !ticket.conversation_id.is_empty() && (is_behind || line.is_some());
        if has_synced
            && let Some(open) = self.sync_open(id, &ticket.conversation_id).await?
            && let Some(line) = line
            && self.message(cell, id, ActorKind::Staff, &line.message_id).await?.is_none()
        {
            let is_free = ticket.assignee.is_empty() && update.assigns;
            let picks = is_free || ticket.assignee == caller.name;
            self.write_into(&open, line, picks, call).await?;
            self.sync_open(id, &ticket.conversation_id).await?;
        }
        Ok(Prepared { comment, seen, has_synced })
    }

    /// Returns an update's transaction, the changed ticket and the sequence number of its comment.
    async fn decide_update(
        &self,
        update: &Update,
        prepared: &Prepared,
        caller: &Principal,
    ) -> Result<(Transaction, v1::ReplyToTicketResponse), Refusal> {
        // The caller was admitted before the conversation could change the ticket's queue.
        let (cell, found) = self.read(&update.ticket_id).await?;
        let reply = prepared.comment.as_ref().filter(|comment| comment.is_public);
        let mut copied = None;
        if let Some(reply) = reply {
            let id = found.value.id();
            copied = self.message(cell, &id, ActorKind::Staff, &reply.message_id).await?;
        }
        let policy = self.policy()?;
        let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
        // A reply that is on its way succeeds, although a merge has made its changes pointless.
        if let Some(copied) = &copied
            && edit.ticket.status() == TicketStatus::Merged
        {
            let entry = TicketEntry { sequence: copied.entry().sequence, ..TicketEntry::default() };
            let (writes, ticket) = self.finish(edit)?;
            let response = v1::ReplyToTicketResponse { ticket: Some(ticket), entry: Some(entry) };
            return Ok((writes, response));
        }
        if let Some(revision) = update.revision.filter(|_| !prepared.has_synced) {
            check_revision("ticket", edit.ticket.revision, revision)?;
        }
        edit.require_editable()?;
        let is_unanswered = reply.is_some() || edit.ticket.awaits_reply;
        let has_unseen = is_unanswered && edit.has_unseen_message(&prepared.seen);
        let mut sequence = copied.as_ref().map(|copied| copied.entry().sequence);
        let added = prepared.comment.as_ref().filter(|_| copied.is_none());
        if let Some(comment) = added {
            sequence = Some(edit.comment(comment)?);
        }
        let mut changes = update.changes.clone();
        if update.assigns && edit.ticket.assignee.is_empty() && !edit.ticket.live {
            changes.assignee = Some(user_of(caller));
        }
        if has_unseen {
            edit.ticket.awaits_reply = true;
            edit.exchange.set_last_author(ActorKind::Customer);
        }
        // A reply that went through the conversation can fail before its status is set.
        let has_failed = copied.iter().any(|copied| copied.reply_state() == ReplyState::Failed);
        if (has_unseen || has_failed) && changes.status() != TicketStatus::Open {
            changes.set_status(TicketStatus::Unspecified);
        }
        edit.apply(&changes);
        // Staff keep a ticket open beyond its call by choosing that status.
        let has_call = edit.ticket.is_phone() && !edit.routing.open.is_empty();
        edit.routing.is_kept |= has_call && changes.status() == TicketStatus::Open;
        if let Some(applied) = &update.applied_macro {
            edit.complete_macro(applied);
        }
        if let Some((comment, sequence)) = added.zip(sequence) {
            edit.plan_echo(comment, sequence, &caller.agent);
        }
        let (writes, ticket) = self.finish(edit)?;
        let entry = sequence.map(|sequence| TicketEntry { sequence, ..TicketEntry::default() });
        Ok((writes, v1::ReplyToTicketResponse { ticket: Some(ticket), entry }))
    }
}

pub(crate) async fn execute(
    service: &Service,
    update: Update,
    call: &ForwardCall,
) -> Result<v1::ReplyToTicketResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, _) = service.locate(&update.ticket_id)?;
    let prepared = OnceCell::new();
    let rule = || async {
        let prepare = || Box::pin(service.prepare_update(&update, call));
        let prepared = prepared.get_or_try_init(prepare).await?;
        service.decide_update(&update, prepared, caller).await
    };
    service.context.store.write(call, cell, &update.request_id, rule).await
}

/// Returns the validated changes of an update, which must change or add something.
async fn checked_update(
    service: &Service,
    changes: &Option<TicketChanges>,
    comment: &Option<NewComment>,
    call: &ForwardCall,
) -> Result<Option<TicketChanges>, Refusal> {
    require(changes.is_some() || comment.is_some(), "changes", "or comment is required")?;
    match changes.clone().filter(|changes| *changes != TicketChanges::default()) {
        Some(changes) => checked(service, changes, call).await.map(Some),
        None => Ok(None),
    }
}

async fn update(
    service: &Service,
    request: &v1::UpdateTicketRequest,
    call: &ForwardCall,
) -> Result<v1::UpdateTicketResponse, Refusal> {
    let changes = checked_update(service, &request.changes, &request.comment, call).await?;
    let update = Update {
        request_id: request.request_id.clone(),
        ticket_id: request.ticket_id.clone(),
        revision: changes.is_some().then_some(request.revision),
        changes: changes.unwrap_or_default(),
        comment: request.comment.clone(),
        seen: ReadPosition { item: request.seen_conversation_sequence, ..ReadPosition::default() },
        ..Update::default()
    };
    Ok(v1::UpdateTicketResponse { ticket: execute(service, update, call).await?.ticket })
}

async fn reply(
    service: &Service,
    request: &v1::ReplyToTicketRequest,
    call: &ForwardCall,
) -> Result<v1::ReplyToTicketResponse, Refusal> {
    require(request.status() != TicketStatus::New, "status", "cannot be set to new")?;
    let changes = TicketChanges {
        status: request.status,
        snoozed_until_wall_ms: request.snoozed_until_wall_ms,
        ..TicketChanges::default()
    };
    let update = Update {
        request_id: request.request_id.clone(),
        ticket_id: request.ticket_id.clone(),
        revision: None,
        changes: checked(service, changes, call).await?,
        comment: Some(public_comment(request.text.clone(), request.attachment_ids.clone())),
        mail: request.mail.clone().unwrap_or_default(),
        assigns: true,
        seen: ReadPosition {
            sequence: request.seen_sequence,
            item: request.seen_conversation_sequence,
            conversation_id: String::new(),
        },
        applied_macro: None,
    };
    let mut response = execute(service, update, call).await?;
    response.entry = service.whole_entry(response.ticket.as_ref(), response.entry.as_ref()).await?;
    Ok(response)
}

async fn pick(
    service: &Service,
    request: &v1::PickTicketRequest,
    call: &ForwardCall,
) -> Result<v1::PickTicketResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, id) = service.locate(&request.ticket_id)?;
    let user = user_of(caller);
    let rule = || async {
        let (_, found) = service.visible(&id, caller).await?;
        let ticket = found.value.ticket();
        require_editable(ticket)?;
        if service.policy()?.eligible(&user, &ticket.account).is_none() {
            return Err(permission_denied("only a staff user can take a ticket"));
        }
        let mut is_waiting = false;
        if !ticket.conversation_id.is_empty()
            && let Some(open) = service.sync_open(&id, &ticket.conversation_id).await?
        {
            is_waiting = owner(&open).is_empty();
            if !is_waiting && owner(&open) != caller.agent {
                return Err(taken());
            }
            if !caller.agent.is_empty() {
                service.pick(&caller.agent, &open.conversation_id).await?;
                service.sync_open(&id, &open.conversation_id).await?;
            } else if !open.asynchronous {
                return Err(not_allowed("only a user who works as an agent can take a live chat"));
            }
        }
        let (_, found) = service.read(&id).await?;
        let policy = service.policy()?;
        let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
        if edit.ticket.assignee != user {
            if !edit.ticket.assignee.is_empty() && !is_waiting {
                return Err(taken());
            }
            edit.apply(&TicketChanges { assignee: Some(user.clone()), ..TicketChanges::default() });
        }
        let (writes, ticket) = service.finish(edit)?;
        Ok((writes, v1::PickTicketResponse { ticket: Some(ticket) }))
    };
    service.context.store.write(call, cell, &request.request_id, rule).await
}

async fn bulk_update(
    service: &Service,
    request: &v1::BulkUpdateTicketsRequest,
    call: &ForwardCall,
) -> Result<v1::BulkUpdateTicketsResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let changes = checked_update(service, &request.changes, &request.comment, call).await?;
    let mut ids = BTreeSet::new();
    let mut updates = Vec::new();
    for target in &request.tickets {
        let (_, ticket_id) = model::parse_id(&target.ticket_id)?;
        require(ids.insert(ticket_id.clone()), "tickets", "has a ticket twice")?;
        let update = Update {
            // Each ticket has its own receipt, so a retry repeats only what is missing.
            request_id: model::hash(&[&request.request_id, &ticket_id]),
            ticket_id,
            revision: changes.is_some().then_some(target.revision),
            changes: changes.clone().unwrap_or_default(),
            comment: request.comment.clone(),
            ..Update::default()
        };
        updates.push(execute(service, update, call));
    }
    let results = bulk::run(updates).await;
    let ids = request.tickets.iter().map(|target| &target.ticket_id);
    let (done, failures) = bulk::partition(ids, results);
    Ok(v1::BulkUpdateTicketsResponse { updated: done.len() as u32, failures })
}
