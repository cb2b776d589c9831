//! The address at which a widget's customer receives a ticket's unread replies and its transcript.
//!
//! The contact form, the pre-chat form and "Get the answer by email" all end in
//! [`Tickets::give_address`].
//!
//! Invariants: an address that is neither confirmed nor a verified identity receives only a link,
//! in a fixed text. Confirming an address changes no profile, so it opens no history. A daily limit
//! only postpones a link, until a reply by staff stays unread.

use std::time::Duration;

use channels::mail_fields::{is_address, is_own};
use channels::{Delivery, OutboxMail, OutboxMessage, Purpose, SendingMailbox};
use kit::token::{TokenError, TokenPurpose};
use kit::wording::locales;
use kit::{
    Address, Credential, DAY_MS, Entity as _, Reference, Stored, Transaction, contended,
    locate_conversation, not_allowed, principal, require, retry_on_conflict,
};
use ports::requests::errors::{permission_denied, refusal, unauthenticated};
use ports::requests::normalize;
use prost::Message as _;
use proto_api::v1::{ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::customer::addresses::{Circumstances, LINK_MS};
use crate::customer::daily_limits::{
    Allowance, LINKS_PER_CLIENT, LINKS_PER_RECIPIENT, TRANSCRIPTS_PER_CLIENT,
    TRANSCRIPTS_PER_CUSTOMER, client_of, count_use, hash_of_call, recipient_of,
};
use crate::customer::identity_of;
use crate::edit::{Actor, Edit};
use crate::model::entities::customer_key;
use crate::stored::{ConfirmationGrant, Job, JobKind, LinkedAddress, ReplyAddress, TicketRecord};
use crate::v1::{self, CustomerEmail, Ticket};
use crate::{Shared, Tickets};

const PURPOSE: TokenPurpose = TokenPurpose::EmailConfirmation;
const _: () = assert!(LINK_MS <= Credential::LIFETIME_MS_MAX);
/// How long a new ticket waits for its customer's address. An unread reply looks it up again.
const LOOKUP_WAIT: Duration = Duration::from_millis(500);

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::GetMyEmailRequest => get(service, &request.ticket_id, call).await,
    v1::SetMyEmailRequest => set(service, request, call).await,
    v1::ConfirmEmailRequest where cell = cell_of_link(service, &request.token)
        => confirm(service, request).await,
    v1::EmailMyTranscriptRequest => request_transcript(service, request, call).await,
});

/// Returns the cell of the address that a link confirms, if its token is valid.
fn cell_of_link(service: &Tickets, token: &str) -> Option<u32> {
    let token = service.context.verify_token_across_restores(PURPOSE, token).ok()?;
    Some(ConfirmationGrant::decode(token.payload.as_slice()).ok()?.cell)
}

fn credential_of(grant: &ConfirmationGrant) -> Credential {
    Credential::new(
        grant.cell,
        &[PURPOSE.label(), &grant.address_hash, &grant.expires_wall_ms.to_string()],
    )
}

/// What is known about a customer's addresses.
pub(crate) struct AddressBook {
    /// The cell of the record.
    pub(crate) cell: u32,
    pub(crate) read: Option<Stored<ReplyAddress>>,
    /// The record with any changes, or an empty one.
    pub(crate) record: ReplyAddress,
    verified: Vec<String>,
    now_ms: u64,
}

impl AddressBook {
    fn circumstances(&self, mailbox: &SendingMailbox) -> Circumstances<'_> {
        // A ticket shows a verified identity only while mail can reach it.
        let has_mailbox = mailbox.account().is_some();
        let verified = if has_mailbox { &self.verified[..] } else { &[] };
        Circumstances { verified, has_mailbox, now_ms: self.now_ms }
    }

    /// Returns where the mail about a ticket goes, or that about a new one.
    pub(crate) fn email_for(
        &self,
        ticket: Option<&Ticket>,
        mailbox: &SendingMailbox,
    ) -> CustomerEmail {
        self.record.email_for(ticket, &self.circumstances(mailbox))
    }

    /// Returns true if a mailbox would have an address to write to about a ticket.
    pub(crate) fn has_any_address(&self, ticket: &Ticket) -> bool {
        let circumstances =
            Circumstances { verified: &self.verified, has_mailbox: true, now_ms: self.now_ms };
        !self.record.email_for(Some(ticket), &circumstances).address.is_empty()
    }

    pub(super) fn email_at(&self, address: &str, mailbox: &SendingMailbox) -> CustomerEmail {
        self.record.email_at(address, &self.circumstances(mailbox))
    }
}

/// An address that a customer has entered.
struct Entered<'a> {
    identity: &'a Address,
    /// The ticket that it is for. Without one, it is for all that have none.
    ticket: Option<&'a Ticket>,
    /// The normalized address, or empty for no mail.
    address: &'a str,
    /// The language tag of the link.
    language: &'a str,
    /// False if the link waits for an unread reply.
    sends_link: bool,
}

/// Checks that a caller may decide where mail goes. A resume link can be forwarded.
fn require_own_token(caller: &Principal) -> Result<(), Refusal> {
    if caller.conversation_id.is_empty() {
        Ok(())
    } else {
        Err(permission_denied("a token from a resume link cannot ask for mail"))
    }
}

impl Tickets {
    /// Returns the cell of an identity's reply address, and the record if there is one.
    async fn address_record(
        &self,
        identity: &Address,
    ) -> Result<(u32, Option<Stored<ReplyAddress>>), Refusal> {
        let key = customer_key(identity);
        for cell in self.cells_of(identity)? {
            if let Some(found) = self.context.store.get::<ReplyAddress>(cell, &key).await? {
                return Ok((cell, Some(found)));
            }
        }
        Ok((self.context.cluster.cell_for_customer(&identity.account, &identity.customer)?, None))
    }

    pub(crate) async fn address_book(&self, identity: &Address) -> Result<AddressBook, Refusal> {
        let (cell, read) = self.address_record(identity).await?;
        let record = ReplyAddress::or_new(read.as_ref(), identity);
        let channels = &self.channels;
        let mut verified = Vec::new();
        for other in self.verified_identities(identity).await? {
            let is_mailbox = channels.info(&other.account).is_some_and(|channel| channel.is_email);
            if is_mailbox && is_address(&other.customer) {
                verified.push(other.customer);
            }
        }
        Ok(AddressBook { cell, read, record, verified, now_ms: self.context.now_ms() })
    }

    /// Returns the mailbox that writes to an identity about a ticket, or about a new one.
    pub(crate) fn mailbox_for(
        &self,
        identity: &Address,
        ticket: Option<&Ticket>,
    ) -> Result<SendingMailbox, Refusal> {
        let queue = ticket.map_or("", |ticket| &ticket.queue);
        Ok(self.channels.mailbox_for(&identity.account, queue))
    }

    /// Shows in a new ticket where its unread replies go, unless the lookup is slow or fails.
    pub(crate) async fn look_up_reach(&self, ticket: &mut Ticket) {
        let identity = ticket.identity();
        if ticket.is_in_widget()
            && let Ok(mailbox) = self.mailbox_for(&identity, Some(ticket))
            && mailbox != SendingMailbox::Missing
            && let Ok(Ok(book)) = timeout(LOOKUP_WAIT, Box::pin(self.address_book(&identity))).await
        {
            ticket.reach_at(&book.email_for(None, &mailbox));
        }
    }

    /// Returns true if a normalized address can be a customer's.
    pub(crate) fn can_receive(&self, address: &str) -> Result<bool, Refusal> {
        Ok(is_address(address) && !is_own(address, &self.own_addresses()?))
    }

    /// Returns the writes that store a reply address, and the job that acts on it.
    fn address_writes(
        &self,
        read: Option<&Stored<ReplyAddress>>,
        record: &ReplyAddress,
    ) -> Transaction {
        let now_ms = self.context.now_ms();
        let mut writes = Transaction::default();
        writes.create_or_update(read, &ReplyAddress { used_wall_ms: now_ms, ..record.clone() });
        let id = format!("address/{}", record.id());
        let job = Job::new(id, JobKind::ApplyAddress, record.id(), now_ms);
        writes.put(&Job { due_wall_ms: now_ms.max(1), ..job });
        writes
    }

    /// Notes a new link to a recipient in the book, and returns the writes that send it.
    pub(crate) fn link_writes(
        &self,
        book: &mut AddressBook,
        recipient: Address,
        language: &str,
    ) -> Result<Transaction, Refusal> {
        let context = &self.context;
        let grant = ConfirmationGrant {
            expires_wall_ms: book.now_ms + LINK_MS,
            customer_key: book.record.id(),
            address_hash: book.record.address_hash(&recipient.customer),
            cell: book.cell,
        };
        let linked = LinkedAddress {
            address: recipient.customer.clone(),
            link_expires_wall_ms: grant.expires_wall_ms,
            ..LinkedAddress::default()
        };
        let thread = book.record.link_thread(&linked);
        book.record.set_link(linked);

        let token = context.sign_token(PURPOSE, &grant.encode_to_vec(), grant.expires_wall_ms);
        let language = locales::closest(language);
        let origin = context.public_url();
        let link = format!("{origin}/confirm-email?language={language}#{token}");
        let subject = locales::text(language, "server.tickets.confirmSubject").to_owned();
        let mail = OutboxMessage {
            thread,
            sequence: 1,
            customer: book.record.identity(),
            recipient: Some(recipient),
            purpose: Purpose::Announcement,
            language: language.to_owned(),
            text: locales::format(language, "server.tickets.confirmText", &[("link", &*link)]),
            credential: Some(credential_of(&grant)),
            mail: OutboxMail { subject, ..OutboxMail::default() },
            // The ticket counts on the link for as long as it is valid.
            give_up_ms: grant.expires_wall_ms,
            ..OutboxMessage::default()
        };

        let mut writes = self.address_writes(book.read.as_ref(), &book.record);
        self.channels.enqueue(&mut writes, &mail);
        Ok(writes)
    }

    /// Records what became of the link in `thread`, which the customer's record `id` has sent.
    pub(crate) async fn record_link_delivery(
        &self,
        id: &str,
        thread: &str,
        delivery: &Delivery,
    ) -> Result<(), Refusal> {
        if !matches!(delivery, Delivery::Failed(_) | Delivery::Skipped(_)) {
            return Ok(());
        }
        let store = &self.context.store;
        for cell in store.cells() {
            let Some(read) = store.get::<ReplyAddress>(cell, id).await? else {
                continue;
            };
            let mut record = read.value.clone();
            if record.fail_link(thread) {
                let mut writes = self.address_writes(Some(&read), &record);
                writes.use_reserve();
                return store.commit(cell, writes).await?.map(drop).ok_or_else(contended);
            }
        }
        Ok(())
    }

    /// Counts a link that a visitor asks for, and returns false if a daily limit withholds it.
    async fn admit_link(&self, address: &str, call: &ForwardCall) -> Result<bool, Refusal> {
        let (client, recipient) = (client_of(call), recipient_of(address));
        let allowances = [
            Allowance { limit: LINKS_PER_CLIENT, subject: &client },
            Allowance { limit: LINKS_PER_RECIPIENT, subject: &recipient },
        ];
        match count_use(&self.context, &allowances, &hash_of_call(&self.context, call)).await {
            Ok(()) => Ok(true),
            Err(refused) if refused.reason() == ErrorReason::RateLimited => Ok(false),
            Err(refused) => Err(refused),
        }
    }

    /// Gives a ticket its address in `ticket_writes`, a transaction of `cell`. Returns the writes to
    /// the customer's record with the link.
    async fn give_address(
        &self,
        ticket_writes: &mut Transaction,
        cell: u32,
        book: &mut AddressBook,
        entered: &Entered<'_>,
        call: &ForwardCall,
    ) -> Result<(Transaction, CustomerEmail), Refusal> {
        let Entered { identity, ticket, address, language, sends_link } = *entered;
        let mailbox = self.mailbox_for(identity, ticket)?;

        // A ticket of another identity, or on another channel, has no address of this caller.
        let own = ticket.filter(|it| it.is_in_widget() && it.identity() == *identity);
        let email = book.email_at(address, &mailbox);
        match own.filter(|_| !address.is_empty()) {
            Some(ticket) => {
                let show = |edit: &mut Edit| {
                    edit.record.is_address_checked = true;
                    edit.record.doubtful_address.clear();
                    Ok(edit.show_address(&email))
                };
                self.change_within(ticket_writes, cell, Actor::system(), &ticket.ticket_id, show)
                    .await?;
                if book.record.is_turned_off() {
                    book.record.address = None;
                }
                // A node of 0.3.0 knows only one address for each customer, and would remove this one.
                if self.context.cluster.cluster_version() < types::version::VERSION_11 {
                    book.record.choose(address, book.now_ms);
                }
            }
            None => book.record.choose(address, book.now_ms),
        }

        let has_fresh_link = book.record.has_link_until(address, book.now_ms + LINK_MS - DAY_MS);
        let wants_link = sends_link && !address.is_empty() && !email.confirmed && !has_fresh_link;
        let writes = match mailbox.account() {
            Some(account) if wants_link && self.admit_link(address, call).await? => {
                let to = Address { account: account.to_owned(), customer: address.to_owned() };
                self.link_writes(book, to, language)?
            }
            _ => self.address_writes(book.read.as_ref(), &book.record),
        };
        Ok((writes, book.email_at(address, &mailbox)))
    }

    /// Gives a conversation's ticket the address from its visitor's details, unless it has one of
    /// its own. `is_first` says that the details have had no address before. Returns the part of that
    /// which the caller commits in the conversation's cell.
    pub(crate) async fn take_offered_address(
        &self,
        conversation_id: &str,
        address: &str,
        is_first: bool,
        sends_link: bool,
        call: &ForwardCall,
    ) -> Result<Transaction, Refusal> {
        let address = normalize::typed_customer(address);
        if require_own_token(principal(call)?).is_err() || !self.can_receive(&address)? {
            return Ok(Transaction::default());
        }
        let (cell, _) = locate_conversation(conversation_id)?;
        let synced = self.sync(conversation_id).await?;
        let conversation = synced.conversation;
        let identity = Address { account: conversation.account, customer: conversation.customer };
        let language = &conversation.language;

        retry_on_conflict!({
            // A conversation without a message has no ticket yet, which will start with this address.
            let found = match &synced.ticket_id {
                Some(id) => self.find(id).await?,
                None => None,
            };
            let ticket = found.as_ref().map(|(_, found)| found.value.ticket());
            let mut book = self.address_book(&identity).await?;
            let replaces_default = is_first
                && found.as_ref().is_some_and(|(_, found)| book.record.is_inherited(&found.value));
            let is_open_to_it = |ticket: &Ticket| {
                let has_other = !ticket.reply_email.is_empty() && ticket.reply_email != address;
                let is_own = ticket.is_in_widget() && ticket.identity() == identity;
                is_own && (replaces_default || !has_other)
            };
            if !ticket.is_none_or(is_open_to_it) || book.record.is_turned_off() {
                return Ok(Transaction::default());
            }

            // The default may be that of the previous person at this browser.
            if replaces_default && book.record.address() != address {
                book.record.choose(&address, book.now_ms);
            }

            let entered =
                Entered { identity: &identity, ticket, address: &address, language, sends_link };
            let mut writes = Transaction::default();
            let (to_book, _) =
                self.give_address(&mut writes, cell, &mut book, &entered, call).await?;
            if book.record == ReplyAddress::or_new(book.read.as_ref(), &identity) {
                return Ok(writes);
            }
            if book.cell == cell {
                writes.append(to_book);
                return Ok(writes);
            }
            if self.context.store.commit(book.cell, to_book).await?.is_some() {
                return Ok(writes);
            }
        })
    }

    /// Returns the writes that make a transcript wait for its ticket's address.
    async fn decide_transcript(
        &self,
        found: &TicketRecord,
        call: &ForwardCall,
    ) -> Result<(Transaction, Option<CustomerEmail>), Refusal> {
        let ticket = found.ticket();
        let identity = identity_of(principal(call)?);
        let book = self.address_book(&identity).await?;
        let email = book.email_for(Some(ticket), &self.mailbox_for(&identity, Some(ticket))?);
        if !email.available {
            return Err(not_allowed("no mailbox can send for this channel account"));
        }
        if email.address.is_empty() || found.has_lost_address() {
            return Err(not_allowed("the customer has no address; set one with SetMyEmail"));
        }

        let mut record = book.record;
        if !record.transcript_ticket_ids.contains(&ticket.ticket_id) {
            if record.transcript_ticket_ids.len() >= TRANSCRIPTS_PER_CUSTOMER.per_day {
                return Err(not_allowed("too many transcripts wait for the confirmation"));
            }
            let (client, customer) = (client_of(call), record.id());
            let allowances = [
                Allowance { limit: TRANSCRIPTS_PER_CLIENT, subject: &client },
                Allowance { limit: TRANSCRIPTS_PER_CUSTOMER, subject: &customer },
            ];
            count_use(&self.context, &allowances, &hash_of_call(&self.context, call)).await?;
            record.transcript_ticket_ids.push(ticket.ticket_id.clone());
        }
        Ok((self.address_writes(book.read.as_ref(), &record), Some(email)))
    }

    /// Returns the caller's ticket that a request names by one of two IDs, if it names one.
    async fn ticket_if_named(
        &self,
        ticket_id: &str,
        conversation_id: &str,
        caller: &Principal,
    ) -> Result<Option<TicketRecord>, Refusal> {
        if ticket_id.is_empty() && conversation_id.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.named_own_ticket(ticket_id, conversation_id, caller).await?.1.value))
    }
}

async fn get(
    service: &Tickets,
    ticket_id: &str,
    call: &ForwardCall,
) -> Result<v1::GetMyEmailResponse, Refusal> {
    let caller = principal(call)?;
    if require_own_token(caller).is_err() {
        return Ok(v1::GetMyEmailResponse { email: Some(CustomerEmail::default()) });
    }
    let identity = identity_of(caller);
    let record = service.ticket_if_named(ticket_id, "", caller).await?;
    let ticket = record.as_ref().map(TicketRecord::ticket);
    let mailbox = service.mailbox_for(&identity, ticket)?;
    let book = service.address_book(&identity).await?;
    let email = if record.as_ref().is_some_and(TicketRecord::has_lost_address) {
        book.email_at("", &mailbox)
    } else {
        book.email_for(ticket, &mailbox)
    };
    Ok(v1::GetMyEmailResponse { email: Some(email) })
}

async fn set(
    service: &Tickets,
    request: &v1::SetMyEmailRequest,
    call: &ForwardCall,
) -> Result<v1::SetMyEmailResponse, Refusal> {
    let caller = principal(call)?;
    require_own_token(caller)?;
    let address = normalize::typed_customer(&request.address);
    let is_valid = address.is_empty() || service.can_receive(&address)?;
    require(is_valid, "address", "must be the customer's address, like ann@example.com")?;
    let record =
        service.ticket_if_named(&request.ticket_id, &request.conversation_id, caller).await?;
    let ticket = record.and_then(|record| record.ticket);
    let identity = identity_of(caller);
    let (cell, _) = service.address_record(&identity).await?;
    if !caller.verified && !address.is_empty() {
        service.context.store.check_room_for_anonymous(cell)?;
    }

    let entered = Entered {
        identity: &identity,
        ticket: ticket.as_ref(),
        address: &address,
        language: &request.language,
        sends_link: true,
    };
    let rule = || {
        Box::pin(async {
            let mut book = service.address_book(&identity).await?;
            let mut writes = Transaction::default();
            let (to_book, email) =
                service.give_address(&mut writes, cell, &mut book, &entered, call).await?;
            writes.append(to_book);
            Ok((writes, Some(email)))
        })
    };
    let ticket_id = ticket.as_ref().map_or("", |ticket| &ticket.ticket_id);
    let email = write_email(service, call, cell, &request.request_id, ticket_id, rule).await?;
    Ok(v1::SetMyEmailResponse { email })
}

/// Executes a customer's write, and returns the address of its ticket.
async fn write_email<F: Future<Output = Result<(Transaction, Option<CustomerEmail>), Refusal>>>(
    service: &Tickets,
    call: &ForwardCall,
    cell: u32,
    request_id: &str,
    ticket_id: &str,
    rule: impl Fn() -> F,
) -> Result<Option<CustomerEmail>, Refusal> {
    let store = &service.context.store;
    let written =
        store.write_object(call, cell, request_id, |_| Reference::default(), rule).await?;
    written.or_read(store, |_| async { Ok(get(service, ticket_id, call).await?.email) }).await
}

async fn confirm(
    service: &Tickets,
    request: &v1::ConfirmEmailRequest,
) -> Result<v1::ConfirmEmailResponse, Refusal> {
    let context = &service.context;
    let invalid = || unauthenticated("the link is invalid; ask for a new one");
    let expired = || refusal(ErrorReason::TokenExpired, "the link has expired; ask for a new one");
    let verified = context.verify_token_across_restores(PURPOSE, &request.token);
    let token = verified.map_err(|error| match error {
        TokenError::Expired => expired(),
        _ => invalid(),
    })?;
    let grant = ConfirmationGrant::decode(token.payload.as_slice()).map_err(|_| invalid())?;
    let read = context.store.get::<ReplyAddress>(grant.cell, &grant.customer_key).await?;
    let read = read.ok_or_else(expired)?;
    let is_granted =
        |it: &LinkedAddress| read.value.address_hash(&it.address) == grant.address_hash;
    let linked = read.value.linked().into_iter().find(is_granted).ok_or_else(expired)?;
    if context.is_revoked(&credential_of(&grant)).await? {
        return Err(expired());
    }

    if !linked.is_confirmed {
        let mut confirmed = read.value.clone();
        let address = linked.address;
        confirmed.set_link(LinkedAddress {
            address,
            is_confirmed: true,
            ..LinkedAddress::default()
        });
        let writes = service.address_writes(Some(&read), &confirmed);
        context.store.commit(grant.cell, writes).await?.ok_or_else(contended)?;
    }
    Ok(v1::ConfirmEmailResponse {})
}

async fn request_transcript(
    service: &Tickets,
    request: &v1::EmailMyTranscriptRequest,
    call: &ForwardCall,
) -> Result<v1::EmailMyTranscriptResponse, Refusal> {
    let caller = principal(call)?;
    require_own_token(caller)?;
    let (_, found) =
        service.named_own_ticket(&request.ticket_id, &request.conversation_id, caller).await?;
    let ticket = found.value.ticket();
    let (cell, _) = service.address_record(&identity_of(caller)).await?;
    let rule = || Box::pin(service.decide_transcript(&found.value, call));
    let email =
        write_email(service, call, cell, &request.request_id, &ticket.ticket_id, rule).await?;
    Ok(v1::EmailMyTranscriptResponse { email })
}
