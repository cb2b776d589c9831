//! Changes tickets and comments on them, one at a time or in bulk.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt as _};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::reason_text;
use requests::validate;
use service_kit::{check_revision, contended, not_allowed, principal, require};

use crate::check::{self, TAGS_MAX};
use crate::edit::{Actor, Comment, Edit};
use crate::model::{self, Policy};
use crate::v1::{self, NewComment, Ticket, TicketChanges, TicketStatus};
use crate::{Service, Shared};

/// How often a write that no client requested is tried when other writes interfere.
pub(crate) const ATTEMPTS_MAX: usize = 8;
/// The number of tickets that a bulk update or a problem changes at the same time.
pub(crate) const CONCURRENT_UPDATES: usize = 16;

service_kit::declare_handlers!(|service: &Shared, request, call| {
    v1::UpdateTicketRequest => update(service, request, call).await,
    v1::BulkUpdateTicketsRequest => bulk_update(service, request, call).await,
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
    if ends(changes) && ticket.resolved_wall_ms == 0 && !ticket.internal {
        for field in policy.settings.fields.iter().filter(|field| field.required) {
            let value = changes.fields.get(&field.key).or(ticket.fields.get(&field.key));
            let name = format!("fields.{}", field.key);
            let is_set = value.is_some_and(|value| !value.is_empty());
            require(is_set, &name, "is required to resolve the ticket")?;
        }
    }
    Ok(())
}

fn ends(changes: &TicketChanges) -> bool {
    matches!(changes.status(), TicketStatus::Resolved | TicketStatus::Closed)
}

impl Service {
    /// Validates a comment for a ticket, and keeps its files.
    pub(crate) async fn checked_comment(
        &self,
        ticket: &Ticket,
        comment: Option<&NewComment>,
        resolves: bool,
    ) -> Result<Option<Comment>, Refusal> {
        let Some(comment) = comment else {
            return Ok(None);
        };
        if comment.attachment_ids.is_empty() {
            validate::text(&comment.text)?;
        }
        if comment.public && ticket.internal && !(ticket.problem && resolves) {
            return Err(not_allowed("an internal ticket cannot have a public comment"));
        }
        Ok(Some(Comment {
            text: comment.text.clone(),
            is_public: comment.public,
            attachments: self.keep_files(ticket, &comment.attachment_ids).await?,
        }))
    }

    /// Executes a change that no client requested, on the ticket's latest version. Nothing is
    /// written if `change` returns false.
    pub(crate) async fn change_as(
        &self,
        actor: Actor,
        id: &str,
        change: impl Fn(&mut Edit) -> Result<bool, Refusal>,
    ) -> Result<(), Refusal> {
        for _ in 0..ATTEMPTS_MAX {
            let (cell, found) = self.read(id).await?;
            let policy = self.policy()?;
            let mut edit = Edit::new(&policy, found, actor.clone());
            if !change(&mut edit)? {
                return Ok(());
            }
            let (writes, _) = edit.finish();
            if self.context.store.commit(cell, writes).await?.is_some() {
                return Ok(());
            }
        }
        Err(contended())
    }
}

/// Returns the validated changes of an update, which must change or add something.
async fn checked_update(
    service: &Service,
    (changes, comment): (&Option<TicketChanges>, &Option<NewComment>),
    call: &ForwardCall,
) -> Result<Option<TicketChanges>, Refusal> {
    require(changes.is_some() || comment.is_some(), "changes", "or comment is required")?;
    match changes.clone().filter(|changes| *changes != TicketChanges::default()) {
        Some(changes) => checked(service, changes, call).await.map(Some),
        None => Ok(None),
    }
}

/// Executes an update whose changes are validated.
async fn execute(
    service: &Service,
    request: v1::UpdateTicketRequest,
    call: &ForwardCall,
) -> Result<Ticket, Refusal> {
    let mut comment = None;
    if request.comment.is_some() {
        let (_, found) = service.visible(&request.ticket_id, principal(call)?).await?;
        let given = request.comment.as_ref();
        let resolves = request.changes.as_ref().is_some_and(ends);
        comment = service.checked_comment(found.value.ticket(), given, resolves).await?;
    }
    let change = |edit: &mut Edit| {
        if request.changes.is_some() {
            check_revision("ticket", edit.ticket.revision, request.revision)?;
        }
        edit.require_editable()?;
        comment.iter().try_for_each(|comment| edit.comment(comment))?;
        if let Some(changes) = &request.changes {
            check_fit(edit.policy, &edit.ticket, changes)?;
            edit.apply(changes);
        }
        Ok(())
    };
    service.change(call, (&request.request_id, &request.ticket_id), change).await
}

async fn update(
    service: &Service,
    request: &v1::UpdateTicketRequest,
    call: &ForwardCall,
) -> Result<v1::UpdateTicketResponse, Refusal> {
    let changes = checked_update(service, (&request.changes, &request.comment), call).await?;
    let request = v1::UpdateTicketRequest { changes, ..request.clone() };
    let ticket = Some(execute(service, request, call).await?);
    Ok(v1::UpdateTicketResponse { ticket })
}

async fn bulk_update(
    service: &Service,
    request: &v1::BulkUpdateTicketsRequest,
    call: &ForwardCall,
) -> Result<v1::BulkUpdateTicketsResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let changes = checked_update(service, (&request.changes, &request.comment), call).await?;
    let mut ids = BTreeSet::new();
    let mut updates = Vec::new();
    for target in &request.tickets {
        let (_, ticket_id) = model::parse_id(&target.ticket_id)?;
        require(ids.insert(ticket_id.clone()), "tickets", "has a ticket twice")?;
        let update = v1::UpdateTicketRequest {
            // Each ticket has its own receipt, so a retry repeats only what is missing.
            request_id: model::hash(&[&request.request_id, &ticket_id]),
            ticket_id,
            revision: target.revision,
            changes: changes.clone(),
            comment: request.comment.clone(),
        };
        updates.push(execute(service, update, call));
    }
    let results: Vec<_> = stream::iter(updates).buffered(CONCURRENT_UPDATES).collect().await;
    let mut response = v1::BulkUpdateTicketsResponse::default();
    for (target, result) in request.tickets.iter().zip(results) {
        match result {
            Ok(_) => response.updated += 1,
            Err(refused) => response.failures.push(v1::BulkFailure {
                ticket_id: target.ticket_id.clone(),
                reason: reason_text(refused.reason()).to_owned(),
                message: refused.message,
            }),
        }
    }
    Ok(response)
}
