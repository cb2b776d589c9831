//! The customer's own view of their tickets.
//!
//! `portal` signs a mail customer in. `reply_address` says where a customer receives mail, and `mailing`
//! sends it. `message` starts a ticket with their own words. `export`, `holders` and `single_requests`
//! find their data, and `erasure` deletes it. `old_addresses` corrects the addresses that release 0.3.0 left.
//!
//! Invariants: these handlers read only the index of public comments, and return only the customer
//! messages, which have no field for staff data. Only a verified token reaches the tickets of other
//! identities, and a portal's token those of its own address. No customer learns the conversation of an email ticket.

#[cfg(test)]
mod address_test;
mod addresses;
#[cfg(test)]
pub(crate) mod customer_test;
pub mod daily_limits;
mod erasure;
pub(crate) mod export;
mod holders;
#[cfg(test)]
mod holders_test;
mod mailing;
#[cfg(test)]
mod mailing_test;
pub(crate) mod message;
#[cfg(test)]
mod message_test;
pub(crate) mod old_addresses;
mod organization;
pub(crate) mod portal;
#[cfg(test)]
mod portal_test;
pub(crate) mod reply_address;
pub(crate) mod single_requests;
pub mod speakers;
mod words;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures::future::try_join_all;
use kit::{
    Address, Entity as _, Returned, Scan, Transaction, ask_groups, merge_runs, not_allowed,
    principal, require,
};
use ports::requests::errors::{is_conversation_gone, not_found};
use proto_api::v1::{ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::conversation::current::CatchUp;
use crate::conversation::threads::Located;
use crate::edit::update::public_comment;
use crate::edit::{Actor, Edit};
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{self, NotificationKind, TicketChannel, TicketStatus};
use crate::views::list::{ENTRIES_PAGE, ENTRIES_PER_PAGE, PAGE, Selection};
use crate::{Shared, Tickets};

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::ListMyTicketsRequest => list(service, request, call).await,
    v1::GetMyTicketRequest => get(service, request, call).await,
    v1::MarkMyTicketReadRequest where cell = service.cell_of(&request.ticket_id)
        => mark_read(service, request, call).await,
    v1::ReplyToMyTicketRequest where cell = service.cell_of(&request.ticket_id)
        => reply(service, request, call).await,
    v1::ResolveMyTicketRequest where cell = service.cell_of(&request.ticket_id)
        => Box::pin(resolve(service, request, call)).await,
});

pub(crate) fn identity_of(caller: &Principal) -> Address {
    Address { account: caller.account.clone(), customer: caller.name.clone() }
}

/// Returns a caller who sees exactly the tickets of an identity.
fn caller_of(identity: &Address) -> Principal {
    Principal {
        role: Role::Customer.into(),
        account: identity.account.clone(),
        name: identity.customer.clone(),
        ..Principal::default()
    }
}

/// Selects a ticket's public entries, newest first.
pub(crate) fn public_entries(ticket_id: &str) -> Scan {
    Scan { reverse: true, limit: ENTRIES_PER_PAGE, ..Scan::index_key(EntryRecord::KIND, ticket_id) }
}

fn show(record: &TicketRecord, caller: &Principal) -> v1::CustomerTicket {
    let ticket = record.ticket();
    let status = match ticket.status() {
        TicketStatus::Snoozed => TicketStatus::Open,
        TicketStatus::Merged => TicketStatus::Resolved,
        status => status,
    };
    // The transcript and the preview of an email ticket have the mails of third parties too.
    let is_email = ticket.channel() == TicketChannel::Email;
    let may_follow = !is_email
        && ticket.identity() == identity_of(caller)
        && (caller.conversation_id.is_empty() || caller.conversation_id == ticket.conversation_id);
    v1::CustomerTicket {
        ticket_id: ticket.ticket_id.clone(),
        subject: ticket.subject.clone(),
        status: status.into(),
        created_wall_ms: ticket.created_wall_ms,
        updated_wall_ms: record.public_wall_ms,
        preview: if is_email { String::new() } else { ticket.preview.clone() },
        unread: ticket.is_in_widget()
            && record.exchange().answer_sequence > ticket.customer_read_sequence,
        conversation_id: if may_follow { ticket.conversation_id.clone() } else { String::new() },
        in_widget: ticket.is_in_widget(),
    }
}

fn show_entry(entry: &v1::TicketEntry, caller: &Principal) -> v1::CustomerComment {
    let mut comment = entry.to_comment();
    // A link can be forwarded, so it shows no one else's address. Some senders use theirs as a name.
    if caller.portal && comment.from_participant {
        let sender = entry.mail.as_ref().and_then(|headers| headers.from.as_ref());
        let name = sender.map(|sender| &sender.name).filter(|name| !name.contains('@'));
        comment.author_name = name.cloned().unwrap_or_default();
    }
    comment
}

impl Tickets {
    /// Returns the other identities with the same residency that are proven to be the same person.
    /// Their accounts may have been removed.
    pub(crate) async fn verified_identities(
        &self,
        identity: &Address,
    ) -> Result<Vec<Address>, Refusal> {
        let mut others = self.profile(identity).await?.unwrap_or_default().verified;
        let residency = |of: &Address| self.context.cluster.account_residency(&of.account);
        others.retain(|other| residency(other).is_some_and(|it| Some(it) == residency(identity)));
        Ok(others)
    }

    /// Returns the other identities whose tickets a customer sees.
    async fn other_identities(&self, caller: &Principal) -> Result<Vec<Address>, Refusal> {
        if caller.portal {
            let mailboxes = self.channels.mailboxes_beside(&caller.account);
            Ok(mailboxes.iter().map(|it| self.customers.respelled(it, &caller.name)).collect())
        } else if caller.verified && caller.conversation_id.is_empty() {
            self.verified_identities(&identity_of(caller)).await
        } else {
            Ok(Vec::new())
        }
    }

    async fn is_own(&self, record: &TicketRecord, caller: &Principal) -> Result<bool, Refusal> {
        let policy = self.policy()?;
        if policy.shows(caller, record) {
            return Ok(true);
        }
        let others = self.other_identities(caller).await?;
        Ok(others.iter().any(|other| policy.shows(&caller_of(other), record)))
    }

    /// Returns a ticket that a customer may see.
    pub(crate) async fn own_ticket(
        &self,
        id: &str,
        caller: &Principal,
    ) -> Result<Located, Refusal> {
        let (cell, mut found) = self.read(id).await?;
        if found.value.may_be_overwritten() && self.is_own(&found.value, caller).await? {
            Box::pin(self.check_address(found.value)).await?;
            found = self.read(id).await?.1;
        }
        if !self.is_own(&found.value, caller).await? {
            return Err(not_found(TicketRecord::KIND, &found.value.id()));
        }
        Ok((cell, found))
    }

    /// Brings a conversation's ticket up to date, and returns it if the customer may see it.
    async fn own_ticket_of(
        &self,
        conversation_id: &str,
        caller: &Principal,
    ) -> Result<Option<Located>, Refusal> {
        let id = match self.sync(conversation_id).await {
            Err(refused) if is_conversation_gone(&refused) => None,
            synced => synced?.ticket_id,
        };
        let Some(id) = id else {
            return Ok(None);
        };
        match self.own_ticket(&id, caller).await {
            Err(refused) if refused.reason() == ErrorReason::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the ticket that a customer names by one of two IDs, or the one of theirs into which
    /// it was merged.
    pub(crate) async fn named_own_ticket(
        &self,
        ticket_id: &str,
        conversation_id: &str,
        caller: &Principal,
    ) -> Result<Located, Refusal> {
        let named = if conversation_id.is_empty() {
            self.own_ticket(ticket_id, caller).await?
        } else {
            require(ticket_id.is_empty(), "ticket_id", "must be empty with conversation_id")?;
            let found = self.own_ticket_of(conversation_id, caller).await?;
            found.ok_or_else(|| not_found(TicketRecord::KIND, conversation_id))?
        };
        let remaining = self.destination(named.clone()).await?;
        let is_own = self.is_own(&remaining.1.value, caller).await?;
        Ok(if is_own { remaining } else { named })
    }

    /// Returns the most recently updated tickets that an identity's customer sees, apart from those in
    /// the token of a [`Returned`], and a text that is empty if they are all.
    pub(crate) async fn recent_tickets(
        &self,
        identity: &Address,
        returned: &str,
    ) -> Result<(Vec<TicketRecord>, String), Refusal> {
        let policy = self.policy()?;
        let caller = caller_of(identity);
        let filter = v1::TicketFilter {
            account: identity.account.clone(),
            customer: identity.customer.clone(),
            ..v1::TicketFilter::default()
        };
        let selection = Selection::new(self, &policy, &caller, filter);
        let cells = Vec::from_iter(self.cells_of(identity)?);
        let answers = ask_groups(&cells, |cell| selection.scan(cell, returned, PAGE.max)).await;
        answers.require_all()?;
        Ok(merge_runs(answers.found, PAGE.max))
    }

    /// Gives a ticket's customer the files that the caller has uploaded under another identity, and
    /// returns their IDs.
    async fn hand_over(
        &self,
        ids: &[String],
        from: &Address,
        to: &Address,
    ) -> Result<Vec<String>, Refusal> {
        if from == to {
            return Ok(ids.to_vec());
        }
        let files = &self.files;
        let mut copies = Vec::new();
        for id in ids {
            let (file, bytes) = files.get(from, id).await?;
            copies.push(files.put(to, &file.name, bytes).await?.id);
        }
        Ok(copies)
    }
}

async fn list(
    service: &Tickets,
    request: &v1::ListMyTicketsRequest,
    call: &ForwardCall,
) -> Result<v1::ListMyTicketsResponse, Refusal> {
    let caller = principal(call)?;
    let token = request.page_token.as_str();
    let returned = Returned::parse(token)?;
    let others = service.other_identities(caller).await?;
    let mut reads = Vec::new();
    for identity in &others {
        reads.push(service.recent_tickets(identity, token));
    }
    let (own, mut rest) = service.recent_tickets(&identity_of(caller), token).await?;
    let mut found = Vec::new();
    for record in own {
        found.push(service.check_author(record).await?);
    }
    let policy = service.policy()?;
    found.retain(|record| policy.shows(caller, record));
    for (tickets, more) in try_join_all(reads).await? {
        found.extend(tickets);
        rest.push_str(&more);
    }
    let ids = BTreeSet::from_iter(found.iter().map(TicketRecord::id));
    found.retain(|record| {
        let target = &record.ticket().merged_into;
        !record.redirects || !(ids.contains(target) || returned.contains(target))
    });
    found.sort_by_key(|record| Reverse(record.public_wall_ms));
    let size = PAGE.size(request.page_size);
    let (found, next_page_token) =
        returned.page(found, !rest.is_empty(), size, TicketRecord::id)?;
    let tickets = found.iter().map(|record| show(record, caller)).collect();
    Ok(v1::ListMyTicketsResponse { tickets, next_page_token })
}

async fn get(
    service: &Tickets,
    request: &v1::GetMyTicketRequest,
    call: &ForwardCall,
) -> Result<v1::GetMyTicketResponse, Refusal> {
    let caller = principal(call)?;
    let conversation_id = &request.conversation_id;
    let (cell, found) =
        service.named_own_ticket(&request.ticket_id, conversation_id, caller).await?;
    let ticket = found.value.ticket();
    let mut scan = public_entries(&ticket.ticket_id);
    scan.cursor.clone_from(&request.page_token);
    scan.limit = ENTRIES_PAGE.size(request.page_size) as u32;
    let page = service.context.store.scan::<EntryRecord>(cell, scan).await?;
    let entries = page.items.into_iter().rev().filter_map(|stored| stored.value.entry);
    let mut entries = crate::model::in_order_of_time(entries, |entry| entry);
    Box::pin(service.refresh_copies(&mut entries)).await;
    let now_ms = service.context.now_ms();
    let mut comments = Vec::new();
    for entry in &entries {
        if ticket.shows_customer(entry, now_ms) {
            let in_conversation =
                !conversation_id.is_empty() && entry.conversation_id == *conversation_id;
            comments.push(v1::CustomerComment { in_conversation, ..show_entry(entry, caller) });
        }
    }
    let ticket = Some(show(&found.value, caller));
    Ok(v1::GetMyTicketResponse { ticket, comments, next_page_token: page.next_cursor })
}

async fn mark_read(
    service: &Tickets,
    request: &v1::MarkMyTicketReadRequest,
    call: &ForwardCall,
) -> Result<v1::MarkMyTicketReadResponse, Refusal> {
    let caller = principal(call)?;
    let conversation_id = &request.conversation_id;
    let (id, sequence) = if conversation_id.is_empty() {
        let (_, found) = service.own_ticket(&request.ticket_id, caller).await?;
        (found.value.id(), request.sequence.min(found.value.last_sequence))
    } else {
        let (cell, found) =
            service.named_own_ticket(&request.ticket_id, conversation_id, caller).await?;
        let id = found.value.id();
        let page = service.context.store.scan::<EntryRecord>(cell, public_entries(&id)).await?;
        let seen = page.items.iter().map(|stored| stored.value.entry()).find(|entry| {
            entry.conversation_id == *conversation_id
                && (1..=request.conversation_sequence).contains(&entry.conversation_sequence)
        });
        (id, seen.map_or(0, |entry| entry.sequence))
    };
    let advance = |edit: &mut Edit| {
        let is_change = sequence > edit.ticket.customer_read_sequence;
        edit.ticket.customer_read_sequence = sequence;
        Ok(is_change)
    };
    service.change_as(Actor::system(), &id, advance).await?;
    Ok(v1::MarkMyTicketReadResponse {})
}

async fn reply(
    service: &Tickets,
    request: &v1::ReplyToMyTicketRequest,
    call: &ForwardCall,
) -> Result<v1::ReplyToMyTicketResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, found) = service.named_own_ticket(&request.ticket_id, "", caller).await?;
    let ticket = found.value.ticket();
    let rule = || async {
        let uploader = identity_of(caller);
        let owner = ticket.identity();
        let file_ids = service.hand_over(&request.attachment_ids, &uploader, &owner).await?;
        let given = public_comment(ports::requests::link_tokens::hide(&request.text), file_ids);
        let mut message = service.checked_comment(ticket, &given, false, caller).await?;
        message.message_id.clone_from(&request.request_id);
        // The files must outlast a copy that is delayed.
        service.keep_existing(&owner, &message.to_entry(), &ticket.ticket_id).await?;
        let sent = service.send_as_customer(&ticket.ticket_id, &message, caller.verified);
        Box::pin(sent).await?;
        let mut writes = Transaction::default();
        writes.use_reserve();
        Ok((writes, ()))
    };
    service.context.store.write(call, cell, &request.request_id, rule).await?;
    // The message can have gone on into a ticket that the caller does not see.
    let (_, shown) = service.read(&ticket.ticket_id).await?;
    Ok(v1::ReplyToMyTicketResponse { ticket: Some(show(&shown.value, caller)) })
}

async fn resolve(
    service: &Tickets,
    request: &v1::ResolveMyTicketRequest,
    call: &ForwardCall,
) -> Result<v1::ResolveMyTicketResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, found) = service.named_own_ticket(&request.ticket_id, "", caller).await?;
    let id = found.value.id();

    let rule = || async {
        // The customer's latest message would otherwise be copied afterward, and reopen the ticket.
        Box::pin(service.up_to_date(&found, CatchUp::Always)).await?;
        let (_, current) = service.read(&id).await?;
        let ticket = current.value.ticket();
        if ticket.live {
            return Err(not_allowed("the request has a live conversation; end that instead"));
        }
        if !ticket.is_active() {
            return Ok((Transaction::default(), ()));
        }

        let assignee = ticket.assignee.clone();
        let policy = service.policy()?;
        let mut edit = Edit::new(&policy, current, Actor::customer());
        // The customer withdraws what staff have not read yet.
        edit.mark_seen();
        edit.move_to(TicketStatus::Resolved);
        edit.notify(NotificationKind::StatusChanged, &[assignee]);
        Ok((service.finish(edit)?.0, ()))
    };
    service.context.store.write(call, cell, &request.request_id, rule).await?;

    let (_, shown) = service.read(&id).await?;
    Ok(v1::ResolveMyTicketResponse { ticket: Some(show(&shown.value, caller)) })
}
