//! Starts or continues a ticket with its customer's own words, as if they had arrived on its channel.
//! The entry comes from [`crate::customer::words`].

use kit::block_list::{Blocked, matches_of};
use kit::{Address, not_allowed, principal};
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::conversation::follow::CUSTOMER_STREAK_MAX;
use crate::conversation::open_request::Opening;
use crate::customer::words;
use crate::edit::writes::Changed;
use crate::edit::{Actor, Edit, require_editable};
use crate::reply::mail::unproven_id;
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{self, CreateTicketRequest, Ticket, TicketAttachment, TicketChannel, TicketEntry};
use crate::{Shared, Tickets};

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::AddCustomerMessageRequest where cell = service.cell_of(&request.ticket_id)
        => Box::pin(add_message(service, request, call)).await,
});

/// A validated `customer_message`.
pub(crate) struct RecordedMessage {
    content: EntryRecord,
    /// The entry of the block list that covers its customer.
    block_id: Option<String>,
}

impl Tickets {
    /// Returns the ID of the block list's entry that covers a sender.
    fn block_of(&self, sender: &Address) -> Option<String> {
        let is_allowed = self.channels.always_allows(sender);
        let blocks = |blocked: &Blocked<'_>| !is_allowed && self.context.is_blocked(*blocked);
        let spellings = self.customers.spellings(sender);
        let found = spellings.iter().flat_map(matches_of).find(blocks);
        found.map(|blocked| blocked.id())
    }

    /// Checks that an existing ticket can wait for a reply to a further message of its customer.
    fn check_takes_message(&self, record: &TicketRecord) -> Result<(), Refusal> {
        let ticket = record.ticket();
        require_editable(ticket)?;
        if ticket.internal || ticket.is_phone() {
            return Err(not_allowed(
                "no reply could reach the customer of an internal ticket or a call; add a note",
            ));
        }
        if self.block_of(&ticket.identity()).is_some() {
            return Err(not_allowed("the ticket's customer is on the block list"));
        }
        if record.customer_streak >= CUSTOMER_STREAK_MAX {
            return Err(not_allowed("the ticket has too many replies; wait for an answer"));
        }
        Ok(())
    }

    /// Validates a request's message, if it has one. Gives `ticket` the queue and the priority that
    /// the intake rules of `cell` choose for it.
    pub(crate) async fn admit_message(
        &self,
        request: &CreateTicketRequest,
        ticket: &mut Ticket,
        cell: u32,
        caller: &Principal,
    ) -> Result<Option<RecordedMessage>, Refusal> {
        let policy = self.policy()?;
        let Some(content) = words::entry(&policy, request, ticket, caller)? else {
            return Ok(None);
        };
        let mut request_id = request.request_id.clone();
        // Anyone can type an address into a form, so the profile of its owner decides nothing.
        if matches!(ticket.channel(), TicketChannel::Email | TicketChannel::Messenger) {
            ticket.customer_level.clear();
            ticket.customer_tags.clear();
            ticket.organization.clear();
            request_id = unproven_id(&request_id);
        }
        let block_id = self.block_of(&ticket.identity());
        if block_id.is_some() {
            return Ok(Some(RecordedMessage { content, block_id }));
        }

        let queue = request.changes.as_ref().and_then(|changes| changes.queue.clone());
        let text = content.entry().text.clone();
        let opening = Opening { request_id, queue, text, ..Opening::default() };
        self.apply_routing_rules(ticket, cell, opening).await?;
        Ok(Some(RecordedMessage { content, block_id: None }))
    }
}

impl Edit<'_> {
    /// Adds the customer's words that the actor records.
    pub(crate) fn record_message(
        &mut self,
        message: &RecordedMessage,
        files: Vec<TicketAttachment>,
    ) {
        let mut content = message.content.clone();
        content.entry_mut().attachments = files;
        let recorder = std::mem::replace(&mut self.actor, Actor::customer());
        self.receive_first(content);
        // Anyone can type another person's address or number into a form. A mail says so in its headers.
        self.record.is_doubtful |= self.ticket.channel() == TicketChannel::Messenger;
        self.record.shows_customer &= !self.record.is_doubtful;
        self.exchange.refuses_automatic_mail = true;
        if let Some(block_id) = &message.block_id {
            self.actor = Actor::system();
            self.mark_as_spam(block_id);
        }
        self.actor = recorder;
        self.writes.audit_detail("customer_message", self.ticket.ticket_id.clone());
    }

    /// Like [`Self::record_message`] for a ticket that exists. Returns the entry's sequence number.
    fn record_further_message(&mut self, content: EntryRecord) -> u32 {
        let sequence = self.next_number(self.record.last_sequence);
        // The message is no mail, so the next reply still answers the latest one.
        let thread = self.mail.clone();
        let recorder = std::mem::replace(&mut self.actor, Actor::customer());
        self.receive(content);
        self.actor = recorder;
        self.mail = thread;
        self.exchange.refuses_automatic_mail = true;
        sequence
    }
}

async fn add_message(
    service: &Tickets,
    request: &v1::AddCustomerMessageRequest,
    call: &ForwardCall,
) -> Result<v1::AddCustomerMessageResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, id) = service.locate(&request.ticket_id)?;
    let message = request.message.clone().unwrap_or_default();
    let rule = || async {
        let (_, found) = service.visible(&id, caller).await?;
        service.check_takes_message(&found.value)?;
        let files =
            service.checked_files(found.value.ticket(), &message.attachment_ids, caller).await?;

        let policy = service.policy()?;
        let mut content = words::recorded_entry(&policy, &message, found.value.ticket(), caller)?;
        content.entry_mut().attachments = files;
        let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
        let sequence = edit.record_further_message(content);

        let (writes, ticket) = service.finish(edit)?;
        let entry = Some(TicketEntry { sequence, ..TicketEntry::default() });
        Ok((writes, Changed { ticket: Some(ticket), entry }))
    };
    let changed = service.write_entry(call, cell, &request.request_id, rule).await?;
    let Changed { ticket, entry } = service.with_entry(changed).await?;
    Ok(v1::AddCustomerMessageResponse { ticket, entry })
}
