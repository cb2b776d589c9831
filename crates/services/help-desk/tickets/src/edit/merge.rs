//! Merges one ticket into another, and splits a message off.
//!
//! A merge ends one ticket, whose entries are copied into the remaining one. Within a cell, the first
//! batch commits with the merge. A job copies the rest, and the entries that arrive later.
//!
//! Invariant: the copies of another customer's entries are not public, and keep their owner. A merged
//! ticket that leads to no ticket opens again.

use channels::Purpose;
use channels::mail_fields::is_own;
use kit::wording::locales;
use kit::{
    Entity as _, Order, Scan, Stored, Transaction, not_allowed, principal, require,
    retry_on_conflict,
};
use ports::requests::errors::field_invalid;
use prost::Message as _;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::access::require_may_choose_recipients;
use crate::conversation::threads::REDIRECTS_MAX;
use crate::edit::events::TicketEvent;
use crate::edit::{Actor, Edit};
use crate::model::entities::{Dimension, entries_from, parts, parts_prefix};
use crate::model::policy::{Policy, label, push_recent};
use crate::model::start::{DEFAULT_SUBJECT, split_record, subject_of};
use crate::stored::{EntryRecord, MergeCursor, Owner, TicketRecord};
use crate::v1::{
    self, ActorKind, CustomField, EntryKind, FieldChange, FieldKind, ReplyState, Ticket,
    TicketChanges, TicketChannel, TicketStatus,
};
use crate::{CustomerAccess, Shared, Tickets};

const BATCH_ENTRIES_MAX: u32 = 200;
const BATCH_BYTES_MAX: usize = 256 * 1024;
/// The entries in which a split looks for the latest reply. Without it, both tickets wait.
const SPLIT_ENTRIES_MAX: u32 = 100;
/// The senders who are copied on one ticket. A mail has at most 50 copies.
const MERGED_SENDERS_MAX: usize = 30;

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::MergeTicketsRequest where cell = service.cell_of(&request.ticket_id)
        => merge(service, request, call).await,
    v1::SplitTicketRequest where cell = service.cell_of(&request.ticket_id)
        => split(service, request, call).await,
});

/// Returns true for one identity, and for one address that writes to two mailboxes. Two people at one
/// browser share an identity, but have given different addresses.
fn is_same_customer(one: &Ticket, other: &Ticket) -> bool {
    let is_email = |ticket: &Ticket| ticket.channel() == TicketChannel::Email;
    let have_addresses = !one.reply_email.is_empty() && !other.reply_email.is_empty();
    one.customer == other.customer
        && (!have_addresses || one.reply_email == other.reply_email)
        && (one.account == other.account || (is_email(one) && is_email(other)))
}

fn check_merge(policy: &Policy, source: &Ticket, target: &Ticket) -> Result<(), Refusal> {
    require(source.ticket_id != target.ticket_id, "into_ticket_id", "must be another ticket")?;
    let problem = if target.status() == TicketStatus::Merged {
        "the other ticket is merged itself; merge into the ticket in which it continues"
    } else if source.internal || target.internal {
        "an internal ticket, a sub-task or a problem cannot be merged"
    } else if source.live {
        "the ticket has a live chat or call; end it, or merge the other ticket into this one"
    } else if policy.is_private(&source.queue) && source.queue != target.queue {
        "the ticket is in a private queue; move the other ticket there, or merge it into this one"
    } else if !policy.has_same_residency(&source.account, &target.account) {
        "the tickets' channel accounts have different residencies"
    } else {
        return Ok(());
    };
    Err(not_allowed(problem))
}

/// Returns an entry of `source` as another ticket stores it.
fn copy_of(content: &EntryRecord, source: &Ticket, target: &Ticket) -> EntryRecord {
    let owner = content.owner_in(source);
    let is_foreign = owner != target.identity();
    let is_waiting = matches!(content.reply_state(), ReplyState::Queued | ReplyState::Held);
    let mut copy = EntryRecord {
        owner: is_foreign.then_some(Owner { account: owner.account, customer: owner.customer }),
        undo: None,
        earlier_message_id: String::new(),
        ..content.clone()
    };
    let entry = copy.entry_mut();
    if entry.copied_from.is_empty() {
        entry.copied_from.clone_from(&source.ticket_id);
    }
    // The outbox reports only to the original.
    if is_waiting {
        entry.delivery = None;
    }
    if let Some(relation) = &mut entry.relation {
        relation.sequence = 0;
    }
    copy
}

impl Edit<'_> {
    /// Decides how the sender of a ticket that is about to be merged hears from staff: as the
    /// remaining ticket's customer, in copy, or by a notice.
    fn provide_for_sender(
        &mut self,
        remaining: &TicketRecord,
        copies: bool,
    ) -> Result<(), Refusal> {
        let target = remaining.ticket();
        self.record.redirects = is_same_customer(&self.ticket, target)
            && self.mail.has_same_author(remaining.mail(), &target.customer);
        self.record.copies_sender = copies && !self.record.redirects;
        if self.record.copies_sender {
            let is_email = |ticket: &Ticket| ticket.channel() == TicketChannel::Email;
            let is_reachable =
                is_email(&self.ticket) && is_email(target) && self.mail.reply_to.is_empty();
            require(is_reachable, "copy_sender", "needs two email tickets and a known sender")?;
            let count = remaining.mail().merged_senders.len() + self.mail.merged_senders.len();
            require(count < MERGED_SENDERS_MAX, "copy_sender", "would copy too many senders")?;
        } else if !self.record.redirects && self.ticket.is_active() {
            self.announce_merge();
        }
        Ok(())
    }

    /// Tells the customer about the merge, and nothing about the other ticket.
    fn announce_merge(&mut self) {
        let text = locales::format(&self.ticket.language, "server.tickets.merged", &[]);
        let content = EntryRecord::comment(&text, true);
        let staff = std::mem::replace(&mut self.actor, Actor::system());
        if self.ticket.is_phone() || self.mail.needs_recipient {
            self.withhold(content);
        } else {
            self.write(content);
            self.send_last(Purpose::Reply, None);
        }
        self.actor = staff;
    }

    pub(crate) fn merge_into(&mut self, target: &Ticket) {
        let id = self.ticket.ticket_id.clone();
        let status = label(self.ticket.status().as_str_name());
        self.log(EntryKind::Merged, "").changes = vec![
            FieldChange::new("ticket_id", &id, &target.ticket_id),
            FieldChange::new("status", &status, "merged"),
        ];
        self.record.merge_sequence = self.record.last_sequence;
        self.ticket.set_status(TicketStatus::Merged);
        self.ticket.snoozed_until_wall_ms = 0;
        self.ticket.merged_into.clone_from(&target.ticket_id);
        if self.policy.is_private(&target.queue) {
            self.set(&TicketChanges { queue: Some(target.queue.clone()), ..Default::default() });
        }
        self.ticket.resolved_wall_ms = self.policy.now_ms;
        self.emit(TicketEvent::Merged { into_ticket_id: &target.ticket_id });
    }

    /// Takes over one entry of a ticket that was merged into this one.
    fn absorb(&mut self, source: &TicketRecord, content: &EntryRecord) {
        // This commits with the first copy, which could otherwise be redacted before the last.
        source.taken_by.iter().for_each(|user| self.mark_taken_by(user));
        self.mail.is_redacted |= source.mail().is_redacted;
        let entry = content.entry();
        if entry.sequence == source.merge_sequence {
            return self.absorb_request(source, content);
        }
        if entry.kind() != EntryKind::Comment || entry.copied_from == self.ticket.ticket_id {
            return;
        }
        let mut copy = copy_of(content, source.ticket(), &self.ticket);
        // The users of a contact form share its address.
        if !source.redirects || !is_same_customer(source.ticket(), &self.ticket) {
            let entry = copy.entry_mut();
            entry.public_elsewhere |= std::mem::take(&mut entry.public);
        }
        let copied = self.push(copy).entry().clone();
        let is_new_request = entry.sequence > source.merge_sequence
            && entry.actor_kind() == ActorKind::Customer
            && !content.is_quiet;
        if is_new_request {
            self.mark_awaiting_staff(&copied);
            self.mark_unseen(self.policy.now_ms);
        }
    }

    /// Starts the mail thread of a ticket that is split off, if its message is a mail.
    fn start_thread(&mut self, content: &mut EntryRecord) {
        let Some(headers) = &content.entry().mail else {
            return;
        };
        let sender = headers.sender().to_owned();
        self.note_alias(content);
        self.exchange.refuses_automatic_mail = !self.mail.admit(&self.ticket.customer, content);
        // In a later merge, a list of our own aliases could displace all who have the reply token.
        let own = self.policy.channels.as_ref().map(|channels| channels.own_addresses());
        let own = own.unwrap_or_default();
        self.mail.participants.retain(|address| !is_own(address, &own));
        if self.ticket.channel() == TicketChannel::Email && sender != self.ticket.customer {
            self.mail.set_reply_to(sender);
        }
    }

    /// Takes over the tags of a merged ticket, and the values that this one lacks.
    fn absorb_values(&mut self, source: &TicketRecord) {
        let merged = source.ticket();
        // What was typed about another customer would outlast their erasure here.
        let is_carried = |field: &&CustomField| {
            !self.ticket.fields.contains_key(&field.key)
                && (source.redirects || field.kind() == FieldKind::Choice)
        };
        let missing = self.policy.settings.fields.iter().filter(is_carried);
        let values = missing.filter_map(|field| merged.fields.get_key_value(&field.key));

        // A visitor confirms an address only for their own identity.
        let lacks_address = self.ticket.reply_email.is_empty() && !merged.reply_email.is_empty();
        if lacks_address
            && self.ticket.is_in_widget()
            && merged.identity() == self.ticket.identity()
        {
            self.ticket.reply_email.clone_from(&merged.reply_email);
            self.ticket.reach = merged.reach;
            self.ticket.link_withheld = merged.link_withheld;
            self.ticket.link_failed = merged.link_failed;
        }

        let lacks_level = source.redirects && self.ticket.customer_level.is_empty();
        self.apply(&TicketChanges {
            add_tags: merged.tags.clone(),
            fields: values.map(|(key, value)| (key.clone(), value.clone())).collect(),
            problem_id: self.ticket.problem_id.is_empty().then(|| merged.problem_id.clone()),
            customer_level: lacks_level.then(|| merged.customer_level.clone()),
            ..TicketChanges::default()
        });
    }

    /// Takes over the conversations of a merged ticket. Another customer's stay behind, because they
    /// would show in this customer's data.
    fn absorb_conversations(&mut self, source: &Ticket) {
        if source.identity() == self.ticket.identity() {
            let own = std::mem::take(&mut self.ticket.conversation_ids);
            for id in source.conversation_ids.iter().chain(&own) {
                self.link(id);
            }
        }
    }

    /// Takes over the senders who receive copies of the replies from now on.
    fn absorb_senders(&mut self, source: &TicketRecord) {
        if !source.redirects && !source.copies_sender {
            return;
        }
        for sender in source.mail().merged_senders.iter().chain([&source.ticket().customer]) {
            if *sender != self.ticket.customer {
                push_recent(&mut self.mail.merged_senders, sender, MERGED_SENDERS_MAX);
            }
        }
    }

    /// Records the merge itself, and takes over what the merged ticket was waiting for.
    fn absorb_request(&mut self, source: &TicketRecord, merged: &EntryRecord) {
        let mut copy = merged.clone();
        let status = copy.entry_mut().changes.pop().unwrap_or_default();
        self.push(copy);
        // A status that staff chose before the merge must not bury the other ticket's question.
        let is_unseen = source.exchange().unseen_wall_ms != 0 && !source.ticket().spam;
        if source.ticket().awaits_reply || is_unseen {
            self.exchange.note_merged_question(self.record.last_sequence);
            // The conversation is kept while its own customer waits, for the reports.
            if !self.ticket.awaits_reply {
                self.exchange.customer_conversation_id.clear();
            }
            self.ticket.revision = self.policy.era.next(self.ticket.revision);
        }
        if source.ticket().awaits_reply && !source.state().is_dormant() {
            self.state.wake();
        }
        self.merge_wait(source);
        self.absorb_values(source);
        self.absorb_conversations(source.ticket());
        self.absorb_senders(source);
        self.absorb_followers(source.ticket());
        if source.redirects {
            // A request to one mailbox grants nothing for the same address on another.
            if source.customer_access() == CustomerAccess::FromCustomer
                && source.ticket().identity() == self.ticket.identity()
            {
                self.record.mark_requested();
            }
            if source.state().is_offerable() {
                self.state.resume_offering();
            }
            self.mail.include(source.mail());
        } else if is_same_customer(source.ticket(), &self.ticket) {
            self.mail.set_apart(source.mail(), &self.ticket.customer);
        }
        if status.from != label(TicketStatus::Resolved.as_str_name()) {
            let priority = source.ticket().priority.max(self.ticket.priority);
            self.apply(&TicketChanges { priority, ..TicketChanges::default() });
            let was_workable = ["new", "open"].contains(&status.from.as_str());
            if is_unseen || (was_workable && source.ticket().awaits_reply) {
                self.mark_unseen(self.policy.now_ms);
            }
            if was_workable || is_unseen || !self.ticket.is_active() {
                self.restore_from_spam();
                self.reopen();
            }
        }
    }
}

impl Tickets {
    /// Returns true if a chain of merges ends in a ticket that exists and is not merged.
    async fn leads_to_ticket(&self, first: &Ticket) -> Result<bool, Refusal> {
        let mut next = first.merged_into.clone();
        for _ in 0..REDIRECTS_MAX {
            if next.is_empty() {
                return Ok(true);
            }
            let Some((_, found)) = self.find(&next).await? else { break };
            next.clone_from(&found.value.ticket().merged_into);
        }
        Ok(false)
    }

    /// Returns the IDs of the tickets of other senders that were merged into this one.
    pub(crate) async fn merged_from_others(
        &self,
        cell: u32,
        id: &str,
    ) -> Result<Vec<String>, Refusal> {
        let scan = parts::<MergeCursor>(id);
        let mut ids = Vec::new();
        for cursor in self.context.store.scan_values::<MergeCursor>(cell, scan).await? {
            let source = self.find(cursor.id.trim_start_matches(&parts_prefix(id))).await?;
            if let Some((_, source)) = source.filter(|(_, source)| !source.value.redirects) {
                ids.push(source.value.id());
            }
        }
        Ok(ids)
    }

    /// Copies the entries of a merged ticket that the remaining one lacks.
    pub(crate) async fn copy_merged(&self, id: &str) -> Result<(), Refusal> {
        retry_on_conflict!({
            loop {
                let (cell, source) = self.read(id).await?;
                if source.value.ticket().status() != TicketStatus::Merged {
                    return Ok(());
                }
                // Two people can merge two tickets into each other, and a ticket can be deleted.
                if !self.leads_to_ticket(source.value.ticket()).await? {
                    let unmerge = |edit: &mut Edit| {
                        let is_same = edit.record.merge_sequence == source.value.merge_sequence;
                        if is_same {
                            edit.restore_from_spam();
                            edit.reopen();
                        }
                        Ok(is_same)
                    };
                    return self.change_as(Actor::system(), id, unmerge).await;
                }
                match self.copy_merged_batch(&source.value).await? {
                    Some(true) => return Box::pin(self.move_subtasks(cell, &source.value)).await,
                    Some(false) => {}
                    None => break,
                }
            }
        })
    }

    /// Gives the sub-tasks of a merged ticket to the remaining one. They stay in their cells.
    async fn move_subtasks(&self, source_cell: u32, source: &TicketRecord) -> Result<(), Refusal> {
        let (target_cell, target_id) = self.locate(&source.ticket().merged_into)?;
        let prefix = Dimension::Parent(&source.id()).prefix();
        let mut cells = source.subtask_cells.clone();
        cells.push(source_cell);
        for cell in cells {
            let scan = Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix);
            let subtasks = self.context.store.scan_values::<TicketRecord>(cell, scan).await?;
            if !subtasks.is_empty() && cell != target_cell {
                let add_cell = |edit: &mut Edit| {
                    let is_missing = !edit.record.subtask_cells.contains(&cell);
                    edit.record.subtask_cells.push(cell);
                    Ok(is_missing)
                };
                self.change_as(Actor::system(), &target_id, add_cell).await?;
            }
            for subtask in subtasks {
                let adopt = |edit: &mut Edit| {
                    edit.ticket.parent_id.clone_from(&target_id);
                    edit.inherit_privacy(source.ticket());
                    Ok(true)
                };
                self.change_as(Actor::system(), &subtask.id(), adopt).await?;
            }
        }
        Ok(())
    }

    /// Copies one batch. Returns whether it was the last, or `None` after a conflict.
    async fn copy_merged_batch(&self, source: &TicketRecord) -> Result<Option<bool>, Refusal> {
        let Some((cell, target)) = self.find(&source.ticket().merged_into).await? else {
            return Ok(None);
        };
        let Some(mut copy) = self.next_batch(source, Vec::new(), target).await? else {
            return Ok(Some(true));
        };
        self.keep_written(&mut copy.writes, cell, &copy.target).await?;
        copy.writes.use_reserve();
        Ok(self.context.store.commit(cell, copy.writes).await?.map(|_| copy.is_last))
    }

    /// Adds the first batch to the transaction that merges a ticket into `target`, which is in the
    /// same cell. Returns the target with that batch.
    pub(crate) async fn copy_with_merge(
        &self,
        writes: &mut Transaction,
        source_id: &str,
        target: Stored<TicketRecord>,
    ) -> Result<Ticket, Refusal> {
        let mut tickets = writes.written::<TicketRecord>()?.into_iter().map(|it| it.value);
        let source = tickets.find(|record| record.id() == source_id).unwrap_or_default();
        let entries = writes.written::<EntryRecord>()?.into_iter().map(|it| it.value);
        let unwritten = Vec::from_iter(entries.filter(|content| content.ticket_id == source_id));

        let Some(copy) = self.next_batch(&source, unwritten, target.clone()).await? else {
            return Ok(target.value.ticket.unwrap_or_default());
        };
        writes.continue_with(copy.writes);
        Ok(copy.target)
    }

    /// Copies the next entries of `source` that `target` lacks, if there are any. `unwritten` are
    /// those that follow the stored ones.
    async fn next_batch(
        &self,
        source: &TicketRecord,
        unwritten: Vec<EntryRecord>,
        target: Stored<TicketRecord>,
    ) -> Result<Option<CopiedBatch>, Refusal> {
        let store = &self.context.store;
        let (source_cell, source_id) = self.locate(&source.id())?;
        let (cell, target_id) = self.locate(&target.value.id())?;
        let cursor_id = format!("{}{source_id}", parts_prefix(&target_id));
        let read = store.get::<MergeCursor>(cell, &cursor_id).await?;
        let mut sequence = read.as_ref().map_or(0, |read| read.value.sequence);

        let uncopied = entries_from(&source_id, sequence.saturating_add(1));
        let scan = Scan { limit: BATCH_ENTRIES_MAX, ..uncopied };
        let page = store.scan::<EntryRecord>(source_cell, scan).await?;
        let mut entries = Vec::from_iter(page.items.into_iter().map(|stored| stored.value));
        if page.next_cursor.is_empty() {
            entries.extend(unwritten);
        }

        let mut batch = Vec::new();
        let mut bytes = 0;
        for content in entries {
            bytes += content.encoded_len();
            let is_full = bytes > BATCH_BYTES_MAX && !batch.is_empty();
            if is_full || content.entry().sequence > source.last_sequence {
                break;
            }
            sequence = content.entry().sequence;
            batch.push(content);
        }
        if batch.is_empty() {
            return Ok(None);
        }

        let policy = self.policy()?;
        let mut edit = Edit::new(&policy, target, Actor::system());
        for content in &batch {
            edit.absorb(source, content);
        }
        let (mut writes, target) = self.finish(edit)?;
        writes.create_or_update(read.as_ref(), &MergeCursor { id: cursor_id, sequence });
        Ok(Some(CopiedBatch { writes, target, is_last: sequence == source.last_sequence }))
    }
}

/// A batch of a merged ticket's entries that is ready to commit.
struct CopiedBatch {
    writes: Transaction,
    /// The remaining ticket with the batch.
    target: Ticket,
    is_last: bool,
}

async fn merge(
    service: &Tickets,
    request: &v1::MergeTicketsRequest,
    call: &ForwardCall,
) -> Result<v1::MergeTicketsResponse, Refusal> {
    let caller = principal(call)?;
    if request.copy_sender {
        require_may_choose_recipients(caller)?;
    }
    let (cell, id) = service.locate(&request.ticket_id)?;
    let rule = || async {
        let (_, source) = service.visible(&id, caller).await?;
        let (target_cell, target) = service.visible(&request.into_ticket_id, caller).await?;
        let policy = service.policy()?;
        let mut edit = Edit::new(&policy, source, Actor::of(caller, &policy));
        edit.require_editable()?;
        check_merge(&policy, &edit.ticket, target.value.ticket())?;
        edit.provide_for_sender(&target.value, request.copy_sender)?;
        edit.merge_into(target.value.ticket());
        let (mut writes, _) = service.finish(edit)?;
        if target_cell != cell {
            return Ok((writes, target.value.ticket.unwrap_or_default()));
        }
        writes.require_unchanged(&target);
        let remaining = Box::pin(service.copy_with_merge(&mut writes, &id, target)).await?;
        Ok((writes, remaining))
    };
    let merged = service.write_ticket(call, cell, &request.request_id, rule).await?;
    // The job repeats a copy that fails here.
    if service.copy_merged(&id).await.is_ok()
        && let Ok((_, target)) = service.visible(&request.into_ticket_id, caller).await
    {
        return Ok(v1::MergeTicketsResponse { ticket: target.value.ticket });
    }
    Ok(v1::MergeTicketsResponse { ticket: Some(merged) })
}

async fn split(
    service: &Tickets,
    request: &v1::SplitTicketRequest,
    call: &ForwardCall,
) -> Result<v1::SplitTicketResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, id) = service.locate(&request.ticket_id)?;
    let rule = || async {
        let (_, found) = service.visible(&id, caller).await?;
        let content = service.entry(cell, &id, request.sequence).await?.map(|read| read.value);
        let content = content.filter(|content| {
            content.entry().public && content.entry().actor_kind() == ActorKind::Customer
        });
        let problem = "must be a message of the ticket's customer";
        let content = content.ok_or_else(|| field_invalid("sequence", problem))?;
        let given = Some(request.subject.clone()).filter(|subject| !subject.is_empty());
        // A message that came after a redaction can repeat the secret, and replies have the subject.
        let kept = found.value.mail().is_redacted.then(|| found.value.ticket().subject.clone());
        let subject = given.or(kept).or_else(|| subject_of(&content));
        let subject = subject.unwrap_or_else(|| DEFAULT_SUBJECT.to_owned());
        let latest = service.latest_entries(&found.value, SPLIT_ENTRIES_MAX).await?;
        let new_id = service.next_id(cell).await?;
        let old = found.value.ticket().clone();
        let record = split_record(&found.value, new_id.clone(), subject);
        let policy = service.policy()?;
        let actor = Actor::of(caller, &policy);
        let log = |edit: &mut Edit| {
            let entry = edit.log(EntryKind::Split, "");
            entry.number = request.sequence;
            entry.changes.push(FieldChange::new("ticket_id", &id, &new_id));
        };
        let mut source = Edit::new(&policy, found, actor.clone());
        source.require_editable()?;
        source.pass_wait_on(request.sequence, &latest);
        log(&mut source);
        // A message from a private queue stays there, whatever the rules say.
        let queue = policy.is_private(&old.queue).then(|| old.queue.clone());
        let changes = TicketChanges { queue, ..TicketChanges::default() };
        let mut edit = Edit::create(&policy, record, &changes, actor);
        source.non_owner.iter().for_each(|user| edit.mark_taken_by(user));
        edit.writes = service.finish(source)?.0;
        let mut copy = copy_of(&content, &old, &edit.ticket);
        edit.start_thread(&mut copy);
        let copied = edit.push(copy).entry().clone();
        edit.mark_awaiting_staff(&copied);
        log(&mut edit);
        service.finish(edit)
    };
    let ticket = service.write_ticket(call, cell, &request.request_id, rule).await?;
    Ok(v1::SplitTicketResponse { ticket: Some(ticket) })
}
