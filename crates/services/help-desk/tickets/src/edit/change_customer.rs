//! Gives a request to another customer, as when a colleague has forwarded their mail.
//!
//! Invariant: a ticket's identity never changes, because its files, conversations, reply tokens and
//! erasure depend on it. One commit creates a ticket for the new customer and merges the old one into
//! it. The rules of [`crate::edit::merge`] then keep the two histories apart, and carry the wait.

use channels::mail_fields::{is_address, is_own};
use customers::CustomerRequests as _;
use kit::{not_allowed, principal, require};
use ports::requests::errors::internal;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::edit::complaints::{move_commitments, plan_follow_ups};
use crate::edit::{Actor, Edit, require_editable};
use crate::stored::TicketRecord;
use crate::v1::{self, Ticket, TicketChanges, TicketChannel};
use crate::{Shared, Tickets};

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::ChangeTicketCustomerRequest where cell = service.cell_of(&request.ticket_id)
        => Box::pin(change_customer(service, request, call)).await,
});

/// Checks a request, and returns the new customer's ticket without an ID.
async fn successor_of(
    service: &Tickets,
    old: &Ticket,
    request: &v1::ChangeTicketCustomerRequest,
) -> Result<Ticket, Refusal> {
    require_editable(old)?;
    if old.internal || old.live || !old.is_active() {
        return Err(not_allowed("an internal, live or resolved ticket cannot change its customer"));
    }
    let customers = &service.customers;
    let identity = customers.parse_identity("customer", &old.account, &request.customer).await?;
    let is_same = customers.spellings(&old.identity()).contains(&identity);
    require(!is_same, "customer", "is the ticket's customer already")?;
    let customer = identity.customer;
    if old.channel() == TicketChannel::Email {
        let is_valid = is_address(&customer) && !is_own(&customer, &service.own_addresses()?);
        require(is_valid, "customer", "must be a mail address, and none of your mailboxes")?;
    }
    let mut ticket = Ticket {
        account: old.account.clone(),
        customer,
        subject: request.subject.clone(),
        queue: old.queue.clone(),
        site: old.site.clone(),
        receiving_address: old.receiving_address.clone(),
        source: old.source,
        with_supervisor: old.with_supervisor,
        ..Ticket::default()
    };
    service.personalize(&mut ticket, &request.customer_name, "").await;
    let adapter = service.channels.info(&old.account);
    ticket.connect(adapter.as_ref(), old.channel());
    service.look_up_reach(&mut ticket).await;
    Ok(ticket)
}

impl Edit<'_> {
    /// Merges this ticket into a new one, and returns the edit that creates that with the same work.
    fn continue_in(&mut self, mut record: TicketRecord) -> Self {
        let kept = TicketChanges {
            assignee: Some(self.ticket.assignee.clone()),
            queue: Some(self.ticket.queue.clone()),
            status: self.ticket.status,
            snoozed_until_wall_ms: self.ticket.snoozed_until_wall_ms,
            priority: self.ticket.priority,
            r#type: Some(self.ticket.r#type.clone()),
            add_tags: self.ticket.tags.clone(),
            fields: self.ticket.fields.clone(),
            ..TicketChanges::default()
        };
        record.involved.clone_from(&self.record.involved);
        record.routing = Some(self.state.successor().into());
        let mut successor = Self::create(self.policy, record, &kept, self.actor.clone());
        // The reports count the request once, on the day on which it arrived.
        successor.ticket.created_wall_ms = self.ticket.created_wall_ms;
        successor.continue_resolution(self);
        successor.ticket.tier = self.ticket.tier;
        // Both tickets commit together, so the ID needs no claim.
        successor.ticket.external_id = std::mem::take(&mut self.ticket.external_id);
        successor.mail.alias.clone_from(&self.mail.alias);
        move_commitments(self, &mut successor);
        self.record.copies_sender = false;
        self.merge_into(&successor.ticket);
        successor
    }
}

async fn change_customer(
    service: &Tickets,
    request: &v1::ChangeTicketCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::ChangeTicketCustomerResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, id) = service.locate(&request.ticket_id)?;
    let rule = || async {
        let (_, found) = service.visible(&id, caller).await?;
        let mut ticket = successor_of(service, found.value.ticket(), request).await?;
        service.check_contact(caller, &ticket.identity()).await?;
        ticket.ticket_id = service.next_id(cell).await?;
        // Until the new customer writes in it, the ticket shows their profile to no one.
        let record = TicketRecord {
            ticket: Some(ticket),
            shows_customer: false,
            staff_creator: caller.label(),
            ..TicketRecord::default()
        };
        let policy = service.policy()?;
        let mut former = Edit::new(&policy, found, Actor::of(caller, &policy));
        let mut successor = former.continue_in(record);
        successor.writes = service.finish(former)?.0;
        plan_follow_ups(&mut successor);
        let (mut writes, ticket) = service.finish(successor)?;

        let mut written = writes.written::<TicketRecord>()?.into_iter();
        let created = written.find(|it| it.value.ticket().ticket_id == ticket.ticket_id);
        let created = created.ok_or_else(|| internal("an edit has not written its ticket"))?;
        let ticket = Box::pin(service.copy_with_merge(&mut writes, &id, created)).await?;
        Ok((writes, ticket))
    };
    let mut ticket = service.write_ticket(call, cell, &request.request_id, rule).await?;
    // The job repeats a copy that fails here.
    if service.copy_merged(&id).await.is_ok()
        && let Ok((_, current)) = service.visible(&ticket.ticket_id, caller).await
    {
        ticket.clone_from(current.value.ticket());
    }
    Ok(v1::ChangeTicketCustomerResponse { ticket: Some(ticket) })
}
