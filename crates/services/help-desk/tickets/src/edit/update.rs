//! Changes tickets, comments on them and replies to their customers, one at a time or in bulk.
//!
//! Every change or reply, whether it comes from the inbox, the API, a macro or a bulk update, is an
//! [`Update`], which [`execute`] runs. [`crate::reply::in_conversation`] follows a reply to the outbox, and
//! [`crate::edit::seen`] has the rules for one that crosses another message.

use std::collections::BTreeSet;

use kit::{
    Entity as _, Transaction, check_revision, not_allowed, principal, require, retry_on_conflict,
};
use ports::requests::errors::RefusalExt as _;
use ports::requests::validate;
use proto_api::v1::{ConversationSummary, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::OnceCell;

use crate::conversation::current::CatchUp;
use crate::edit::messages::Comment;
use crate::edit::seen::ReadPosition;
use crate::edit::writes::Changed;
use crate::edit::{Actor, Edit, bulk, require_editable};
use crate::model::check::{self, TAGS_MAX};
use crate::model::policy::{self, Policy, user_of};
use crate::reply::in_conversation::{ConversationReply, reply_to_ticket};
use crate::stored::TicketRecord;
use crate::v1::{
    self, ActorKind, NewComment, NewMail, ReplyState, Ticket, TicketChanges, TicketChannel,
    TicketEntry, TicketStatus,
};
use crate::{Shared, Tickets};

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::UpdateTicketRequest where cell = service.cell_of(&request.ticket_id)
        => update(service, request, call).await,
    v1::BulkUpdateTicketsRequest where cell = service.common_cell(request)
        => bulk::by_cell(service, request, call, bulk_update(service, request, call)).await,
    v1::ReplyToTicketRequest where cell = service.cell_of(&request.ticket_id)
        => reply_to_ticket(service, request, call).await,
});

/// Validates changes, including the problem and the conversation that they link.
pub(crate) async fn checked(
    service: &Tickets,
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
    caller: &Principal,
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
        let queue = changes.queue.as_ref().unwrap_or(&ticket.queue);
        policy.check_member("assignee", queue, changes.assignee())?;
        check_present(policy, ticket, changes.assignee(), caller)?;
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

/// Refuses to give a ticket to an absent colleague. A program could not choose another, and would
/// lose its request, so its ticket is released instead.
fn check_present(
    policy: &Policy,
    ticket: &Ticket,
    assignee: &str,
    caller: &Principal,
) -> Result<(), Refusal> {
    let is_handed_over = assignee != ticket.assignee && assignee != caller.name;
    let is_refused =
        is_handed_over && caller.role() != Role::Integration && policy.is_absent(assignee);
    require(!is_refused, "assignee", format!("names {assignee}, who is absent"))
        .map_err(|refused| refused.with("cause", "absent"))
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
    pub(crate) external_id: Option<String>,
    pub(crate) comment: Option<NewComment>,
    pub(crate) mail: NewMail,
    /// True if the caller changes several tickets at once.
    pub(crate) is_bulk: bool,
    pub(crate) seen: ReadPosition,
    /// The macro that has supplied the changes and the comment.
    pub(crate) applied_macro: Option<v1::Macro>,
    /// True if the comment is the caller's draft.
    pub(crate) is_from_draft: bool,
}

impl Update {
    fn is_reply(&self) -> bool {
        self.comment.as_ref().is_some_and(|comment| comment.public)
    }

    /// Returns true if the caller takes an unassigned ticket, as the author of a single reply does.
    pub(crate) fn assigns(&self) -> bool {
        let hands_over = self.changes.assignee.is_some() || self.changes.queue.is_some();
        self.is_reply() && !self.is_bulk && !hands_over
    }

    fn sets_aside(&self) -> bool {
        use TicketStatus::{Pending, Resolved, Snoozed};
        matches!(self.changes.status(), Pending | Resolved | Snoozed)
    }

    /// Returns true if the update only removes the external ID. A merged ticket allows this, so that
    /// the remaining one can get the ID.
    fn only_unlinks(&self) -> bool {
        let has_more = self.comment.is_some() || self.changes != TicketChanges::default();
        self.external_id.as_deref() == Some("") && !has_more
    }

    /// Returns true if the caller deals with the customer's messages, and does not just sort them.
    fn handles_request(&self) -> bool {
        self.is_reply() || self.sets_aside() || !self.changes.problem_id().is_empty()
    }

    /// Checks that the update fits the ticket as the request finds it.
    fn check(&self, policy: &Policy, ticket: &Ticket, caller: &Principal) -> Result<(), Refusal> {
        if let Some(revision) = self.revision {
            check_revision("ticket", ticket.revision, revision)?;
        }
        if !self.only_unlinks() {
            require_editable(ticket)?;
        }
        check_fit(policy, ticket, &self.changes, caller)?;
        if self.applied_macro.iter().any(|applied| !policy.offers_macro(applied, ticket)) {
            return Err(not_allowed("the ticket does not meet the macro's conditions"));
        }
        Ok(())
    }

    /// Returns what the caller has seen of a ticket. Without a position, that is its whole timeline.
    fn seen_in(&self, record: &TicketRecord) -> ReadPosition {
        let mut seen = self.seen.clone();
        seen.conversation_id.clone_from(&record.ticket().conversation_id);
        if seen.sequence == 0 {
            seen.sequence = record.last_sequence;
        }
        seen
    }

    /// Marks the messages that the caller deals with as seen, unless another has crossed the update.
    fn note_reading(&self, edit: &mut Edit, reading: Reading) {
        if !self.handles_request() {
            return;
        }
        match reading {
            Reading::Current => edit.mark_seen(),
            Reading::Crossed if self.is_reply() || edit.ticket.awaits_reply => {
                edit.keep_waiting();
                edit.reopen();
            }
            Reading::Crossed | Reading::Unknown => {}
        }
    }

    /// Returns true if the caller says what they have read. A revision does, because every message
    /// from the customer changes it.
    pub(crate) fn has_read_position(&self) -> bool {
        self.revision.is_some() || self.seen.sequence != 0 || self.seen.item != 0
    }

    /// Returns the mail of a reply, which answers no more than its author has seen.
    fn answering_mail(&self) -> NewMail {
        let mut mail = self.mail.clone();
        if mail.answered_sequence == 0 {
            mail.answered_sequence = self.seen.sequence;
        }
        mail
    }

    /// Returns what remains of the draft that the update sends, if it sends one.
    fn sent_draft(&self, ticket_id: String) -> Option<v1::Draft> {
        (self.is_from_draft && self.comment.is_some()).then(|| v1::Draft {
            ticket_id,
            note: !self.is_reply(),
            version_id: self.request_id.clone(),
            ..v1::Draft::default()
        })
    }

    /// Returns true for a reply whose author says what they have read.
    pub(crate) fn can_collide(&self) -> bool {
        self.is_reply() && self.seen.sequence != 0
    }
}

/// Whether the caller knows all that needs their attention when their update commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reading {
    /// They have read the customer's latest message.
    Current,
    /// A message has arrived that they have not read, or their reply has failed.
    Crossed,
    /// They may have missed a message, but their update does not put it aside.
    Unknown,
}

/// What an update has done before its transaction. This happens once, however often that is tried.
struct Prepared {
    comment: Option<Comment>,
    seen: ReadPosition,
    /// True if the caller has no read position, and had no time to read the latest message.
    is_too_soon: bool,
    /// True if the update itself may have changed the ticket, by a sync or by a message.
    has_synced: bool,
    /// The assignee that the author of a reply replaces, because the ticket was released.
    takes_from: Option<String>,
}

impl Prepared {
    /// `has_failed` is true if the update's reply went through the conversation, and has failed since.
    fn reading(&self, update: &Update, edit: &Edit, has_failed: bool) -> Reading {
        if has_failed || edit.has_message_after(&self.seen) {
            Reading::Crossed
        } else if !self.is_too_soon {
            Reading::Current
        } else if update.sets_aside() {
            Reading::Crossed
        } else {
            Reading::Unknown
        }
    }

    /// Returns the update's changes, which give a ticket without an owner to the author of a reply.
    fn changes(&self, update: &Update, ticket: &Ticket, caller: &Principal) -> TicketChanges {
        let mut changes = update.changes.clone();
        let was_released = self.takes_from.as_ref() == Some(&ticket.assignee);
        // A live chat's ticket follows the agent who has the conversation.
        if update.assigns() && (was_released || ticket.is_unassigned()) && !ticket.live {
            changes.assignee = Some(user_of(caller));
        }
        changes
    }
}

impl Tickets {
    /// Validates a comment for a ticket, and its files.
    pub(crate) async fn checked_comment(
        &self,
        ticket: &Ticket,
        comment: &NewComment,
        resolves: bool,
        caller: &Principal,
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
        let attachments = self.checked_files(ticket, &comment.attachment_ids, caller).await?;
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

    /// Like [`Self::change_as`], but adds the change to a transaction of `cell` if the ticket is there.
    pub(crate) async fn change_within(
        &self,
        writes: &mut Transaction,
        cell: u32,
        actor: Actor,
        id: &str,
        change: impl Fn(&mut Edit) -> Result<bool, Refusal>,
    ) -> Result<(), Refusal> {
        if self.cell_of(id) != Some(cell) {
            return self.change_as(actor, id, change).await;
        }
        let (_, found) = self.read(id).await?;
        let policy = self.policy()?;
        let mut edit = Edit::new(&policy, found, actor);
        if change(&mut edit)? {
            writes.append(self.finish(edit)?.0);
        }
        Ok(())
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
        for queue in update.changes.queue.iter().chain([&record.ticket().queue]) {
            self.policy()?.check_mentions(given, queue)?;
        }

        let resolves = update.changes.status() == TicketStatus::Resolved;
        let mut comment = if given.public && !record.ticket().internal {
            Box::pin(self.check_added_recipients(record, &update.mail, caller)).await?;
            self.checked_reply(record, given, &update.answering_mail(), caller).await?
        } else {
            self.checked_comment(record.ticket(), given, resolves, caller).await?
        };

        if comment.is_public {
            comment.message_id =
                self.reply_id(record, &comment, &update.request_id, caller).await?;
        }
        Ok(Some(comment))
    }

    /// Checks an update, copies what the caller may have seen live, and writes a reply into the
    /// conversation if it belongs there.
    async fn prepare_update(
        &self,
        update: &Update,
        call: &ForwardCall,
    ) -> Result<Prepared, Refusal> {
        let caller = principal(call)?;
        let (_, stored) = self.visible(&update.ticket_id, caller).await?;
        let record = &stored.value;
        let ticket = record.ticket();

        // A reply that is on its way is not refused because of a merge that came after it.
        let is_overtaken_by_merge = ticket.status() == TicketStatus::Merged
            && self.has_reply(&stored, &update.request_id).await?;
        if !is_overtaken_by_merge {
            update.check(&self.policy()?, ticket, caller)?;
        }

        let is_too_soon = update.handles_request()
            && !update.has_read_position()
            && self.has_fresh_message(record).await?;
        let comment = self.checked_message(record, update, caller).await?;
        let seen = update.seen_in(record);
        let takes = ticket.is_unassigned() && update.assigns();
        let takes_from = takes.then(|| ticket.assignee.clone());

        // A mail never enters the conversation, because no customer reads that.
        let is_mail = ticket.channel() == TicketChannel::Email;
        let line = comment.as_ref().filter(|comment| comment.is_public && !is_mail);
        let is_behind_caller = ticket.live || seen.item > ticket.conversation_sequence;
        let needs_copy = is_behind_caller || line.is_some();

        // A ticket is put aside only with all of its customer's messages in it.
        let mut has_synced = false;
        if !ticket.conversation_id.is_empty() && (needs_copy || update.sets_aside()) {
            let open = self.up_to_date(&stored, CatchUp::Always).await?.conversation;
            let was_copied =
                |open: &ConversationSummary| open.last_sequence <= ticket.conversation_sequence;
            // An answered call changes its ticket without an item.
            has_synced = needs_copy || ticket.is_phone() || !open.as_ref().is_some_and(was_copied);

            if let Some(conversation) = &open
                && let Some(comment) = line
            {
                let seen = &seen;
                let reply =
                    ConversationReply { update, comment, record, conversation, seen, caller };
                self.reply_in_conversation(&reply).await?;
            }
        }

        Ok(Prepared { comment, seen, is_too_soon, has_synced, takes_from })
    }

    /// Returns an update's transaction, the changed ticket and the sequence number of its comment.
    async fn decide_update(
        &self,
        update: &Update,
        prepared: &Prepared,
        caller: &Principal,
    ) -> Result<(Transaction, Changed), Refusal> {
        // The caller was admitted before the conversation could change the ticket's queue.
        let (cell, stored) = self.read(&update.ticket_id).await?;

        // Sync has already copied a reply that went through the conversation.
        let mut copied = None;
        let mut body = Transaction::default();
        if let Some(reply) = prepared.comment.as_ref().filter(|comment| comment.is_public) {
            let id = stored.value.id();
            copied = self.message(cell, &id, ActorKind::Staff, &reply.message_id).await?;
            body = self.body_writes(stored.value.ticket(), reply).await?;
        }
        let mut sequence = copied.as_ref().map(|copied| copied.entry().sequence);

        let policy = self.policy()?;
        let mut edit = Edit::new(&policy, stored, Actor::of(caller, &policy));

        // A reply that is on its way succeeds, although a merge has made its changes pointless.
        if copied.is_some() && edit.ticket.status() == TicketStatus::Merged {
            return self.finish_update(edit, sequence);
        }

        // The ticket can have changed since `prepare_update`. What the update has copied does not count.
        if let Some(revision) = update.revision
            && !prepared.has_synced
        {
            check_revision("ticket", edit.ticket.revision, revision)?;
        }
        if !update.only_unlinks() {
            edit.require_editable()?;
        }
        if update.can_collide() && copied.is_none() {
            edit.check_collision(&prepared.seen)?;
        }

        // Only now has the ticket learned who has its chat. No undo would bring that chat back.
        let ends_others_chat =
            update.sets_aside() && edit.ticket.has_chat_without(&edit.actor.user);
        if ends_others_chat && copied.is_none() {
            edit.ticket.check_may_set_aside(caller)?;
        }
        if update.changes.status() != TicketStatus::Unspecified && !ends_others_chat {
            edit.allow_undo();
        }
        if let Some(comment) = &prepared.comment
            && copied.is_none()
        {
            sequence = Some(edit.comment(comment)?);
            edit.writes.append(body);
        }
        let changes = prepared.changes(update, &edit.ticket, caller);

        // This precedes the changes, because an unseen message keeps the status from being set.
        let has_failed = copied.is_some_and(|copied| copied.reply_state() == ReplyState::Failed);
        let reading = prepared.reading(update, &edit, has_failed);
        update.note_reading(&mut edit, reading);
        // A program that only sets a tag or a field has shown the message to no one.
        if reading == Reading::Current && caller.role() != Role::Integration {
            edit.occasion.note_informed_person();
        }

        edit.apply(&changes);
        if let Some(external_id) = &update.external_id {
            edit.set_external_id(external_id);
        }
        if changes.status() == TicketStatus::Open {
            edit.state.leave_open();
        }
        if let Some(applied) = &update.applied_macro {
            edit.complete_macro(applied);
        }

        self.finish_update(edit, sequence)
    }

    /// Completes an update's edit. `sequence` is the entry of its comment.
    fn finish_update(
        &self,
        edit: Edit,
        sequence: Option<u32>,
    ) -> Result<(Transaction, Changed), Refusal> {
        let (writes, ticket) = self.finish(edit)?;
        let entry = sequence.map(|sequence| TicketEntry { sequence, ..TicketEntry::default() });
        Ok((writes, Changed { ticket: Some(ticket), entry }))
    }
}

/// Prepares an update once, and then tries its transaction until that commits.
pub(crate) async fn execute(
    service: &Tickets,
    update: Update,
    call: &ForwardCall,
) -> Result<Changed, Refusal> {
    let caller = principal(call)?;
    let (cell, id) = service.locate(&update.ticket_id)?;
    let prepared = OnceCell::new();

    let attempt = || async {
        // This comes first, because a refusal must not follow a reply in the conversation.
        let claim = match &update.external_id {
            Some(wanted) => Box::pin(service.claim_for_ticket(&id, wanted, caller)).await?,
            None => Transaction::default(),
        };

        let prepare = || Box::pin(service.prepare_update(&update, call));
        let prepared = prepared.get_or_try_init(prepare).await?;
        let (mut writes, response) = service.decide_update(&update, prepared, caller).await?;

        writes.append(claim);
        if let Some(sent) = update.sent_draft(id.clone()) {
            writes.append(service.empty_draft(cell, sent, caller).await?);
        }
        Ok((writes, response))
    };
    service.write_entry(call, cell, &update.request_id, attempt).await
}

/// Returns the validated changes of an update, which must change or add something.
async fn checked_update(
    service: &Tickets,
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

/// Returns the revision that a ticket must have. A caller can omit it, except with a status, which
/// could bury a message that they have not seen.
fn revision_to_check(changes: Option<&TicketChanges>, revision: u64) -> Option<u64> {
    let sets_status = changes?.status() != TicketStatus::Unspecified;
    (revision != 0 || sets_status).then_some(revision)
}

async fn update(
    service: &Tickets,
    request: &v1::UpdateTicketRequest,
    call: &ForwardCall,
) -> Result<v1::UpdateTicketResponse, Refusal> {
    if let Some(Changed { ticket, entry }) = service.repeated(call, &request.request_id).await? {
        return Ok(v1::UpdateTicketResponse { ticket, entry });
    }
    let mut changes = None;
    if request.changes.is_some() || request.external_id.is_none() {
        changes = checked_update(service, &request.changes, &request.comment, call).await?;
    }
    let update = Update {
        request_id: request.request_id.clone(),
        external_id: request.external_id.clone(),
        ticket_id: request.ticket_id.clone(),
        revision: revision_to_check(changes.as_ref(), request.revision),
        changes: changes.unwrap_or_default(),
        comment: request.comment.clone(),
        seen: ReadPosition::new(request.seen_sequence, request.seen_conversation_sequence),
        is_from_draft: request.from_draft,
        ..Update::default()
    };
    let changed = execute(service, update, call).await?;
    let Changed { ticket, entry } = service.with_entry(changed).await?;
    Ok(v1::UpdateTicketResponse { ticket, entry })
}

async fn bulk_update(
    service: &Tickets,
    request: &v1::BulkUpdateTicketsRequest,
    call: &ForwardCall,
) -> Result<v1::BulkUpdateTicketsResponse, Refusal> {
    let changes = checked_update(service, &request.changes, &request.comment, call).await?;
    let mut updates = Vec::new();
    for target in &request.tickets {
        let (_, ticket_id) = policy::parse_id(&target.ticket_id)?;
        let update = Update {
            // Each ticket has its own receipt, so a retry repeats only what is missing.
            request_id: policy::hash(&[&request.request_id, &ticket_id]),
            ticket_id,
            revision: revision_to_check(changes.as_ref(), target.revision),
            changes: changes.clone().unwrap_or_default(),
            comment: request.comment.clone(),
            is_bulk: true,
            seen: ReadPosition::new(target.seen_sequence, 0),
            ..Update::default()
        };
        updates.push(execute(service, update, call));
    }
    let results = bulk::run(updates).await;
    let ids = request.tickets.iter().map(|target| &target.ticket_id);
    let (done, failures) = bulk::partition(ids, results);
    let tickets = Vec::from_iter(done.into_iter().filter_map(|changed| changed.ticket));
    Ok(v1::BulkUpdateTicketsResponse { updated: tickets.len() as u32, failures, tickets })
}
