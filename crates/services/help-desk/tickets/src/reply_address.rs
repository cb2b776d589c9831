//! The address at which a widget's customer receives unread replies and transcripts.
//!
//! Invariants: an address that is neither confirmed nor a verified identity receives only a link,
//! in a fixed text. Confirming an address changes no profile, so it opens no history.

use std::time::Duration;

use prost::Message as _;
use proto_api::v1::{ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{permission_denied, refusal, unauthenticated};
use requests::normalize;
use service_kit::daily_limits::{
    LINKS_PER_CLIENT, LINKS_PER_RECIPIENT, TRANSCRIPTS_PER_CLIENT, TRANSCRIPTS_PER_CUSTOMER,
    client_of, recipient_of,
};
use service_kit::mail_fields::{is_address, is_own};
use service_kit::token::TokenError;
use service_kit::token::TokenPurpose;
use service_kit::{
    Address, Credential, DAY_MS, Entity as _, OutboxMail, OutboxMessage, Purpose, Reference,
    Stored, Transaction, contended, locales, not_allowed, principal, require,
};
use ticket_records::entities::customer_key;
use ticket_records::reply_address::LINK_MS;
use tokio::time::timeout;

use crate::customer::identity_of;
use crate::stored::{ConfirmationGrant, Job, JobKind, ReplyAddress};
use crate::v1::{self, CustomerEmail, Ticket};
use crate::{Service, Shared};

const PURPOSE: TokenPurpose = TokenPurpose::EmailConfirmation;
const _: () = assert!(LINK_MS <= Credential::LIFETIME_MS_MAX);
/// How long a new ticket waits for its customer's address. An unread reply looks it up again.
const LOOKUP_WAIT: Duration = Duration::from_millis(500);

service_kit::declare_handlers!(|service: &Shared, request, call| {
    v1::GetMyEmailRequest => get(service, call).await,
    v1::SetMyEmailRequest => set(service, request, call).await,
    v1::ConfirmEmailRequest => confirm(service, request).await,
    v1::EmailMyTranscriptRequest => request_transcript(service, request, call).await,
});

fn credential_of(grant: &ConfirmationGrant) -> Credential {
    Credential::new(
        grant.cell,
        &[PURPOSE.label(), &grant.address_hash, &grant.expires_wall_ms.to_string()],
    )
}

impl Service {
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

    /// Returns the mailbox that writes to an identity, if there is one.
    pub(crate) fn mailbox_for(&self, identity: &Address) -> Result<Option<String>, Refusal> {
        Ok(self.context.links.channels.get()?.mailbox_for(&identity.account))
    }

    /// Returns the address that follows from a record and its customer's verified identities.
    pub(crate) async fn email_of(&self, record: &ReplyAddress) -> Result<CustomerEmail, Refusal> {
        let identity = record.identity();
        if self.mailbox_for(&identity)?.is_none() {
            return Ok(CustomerEmail::default());
        }
        let mut email = CustomerEmail {
            address: record.address().to_owned(),
            confirmed: record.is_confirmed,
            available: true,
            link_withheld: false,
        };
        if email.confirmed || record.address.as_deref() == Some("") {
            return Ok(email);
        }
        let others = self.verified_identities(&identity).await?;
        let channels = self.context.links.channels.get()?;
        let verified = others.into_iter().find(|other| {
            channels.info(&other.account).is_some_and(|channel| channel.is_email)
                && is_address(&other.customer)
                && record.address.as_ref().is_none_or(|chosen| *chosen == other.customer)
        });
        match verified {
            Some(other) => {
                email.address = other.customer;
                email.confirmed = true;
            }
            None => email.link_withheld = record.is_link_withheld,
        }
        Ok(email)
    }

    /// Returns where an identity's customer receives mail now.
    pub(crate) async fn current_email(&self, identity: &Address) -> Result<CustomerEmail, Refusal> {
        if self.mailbox_for(identity)?.is_none() {
            return Ok(CustomerEmail::default());
        }
        let (_, read) = self.address_record(identity).await?;
        self.email_of(&ReplyAddress::or_new(read.as_ref(), identity)).await
    }

    /// Shows in a new ticket where its unread replies go, unless the lookup is slow or fails.
    pub(crate) async fn look_up_reach(&self, ticket: &mut Ticket) {
        let identity = ticket.identity();
        if ticket.is_in_widget()
            && let Ok(Ok(email)) =
                timeout(LOOKUP_WAIT, Box::pin(self.current_email(&identity))).await
        {
            ticket.reach_at(&email);
        }
    }

    /// Returns the mailbox that writes to a caller, if they may ask for mail.
    fn mailbox_of(&self, caller: &Principal) -> Result<String, Refusal> {
        // A link can be forwarded, and the address applies to all of the customer's tickets.
        if !caller.conversation_id.is_empty() {
            return Err(permission_denied("a token from a resume link cannot ask for mail"));
        }
        let mailbox = self.mailbox_for(&identity_of(caller))?;
        mailbox.ok_or_else(|| not_allowed("no mailbox can send for this channel account"))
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

    /// Returns the mail with the link that confirms a record's address.
    fn confirmation(
        &self,
        cell: u32,
        record: &ReplyAddress,
        mailbox: &str,
        language: &str,
    ) -> OutboxMessage {
        let context = &self.context;
        let grant = ConfirmationGrant {
            expires_wall_ms: record.link_expires_wall_ms,
            customer_key: record.id(),
            address_hash: record.address_hash(),
            cell,
        };
        let token = context.sign_token(PURPOSE, &grant.encode_to_vec(), grant.expires_wall_ms);
        let language = locales::closest(language);
        let origin = context.public_url();
        let link = format!("{origin}/confirm-email?language={language}#{token}");
        let subject = locales::text(language, "server.tickets.confirmSubject").to_owned();
        let recipient = Address { account: mailbox.to_owned(), customer: record.address().into() };
        OutboxMessage {
            thread: format!("confirmation/{}/{}", grant.address_hash, grant.expires_wall_ms),
            sequence: 1,
            customer: record.identity(),
            recipient: Some(recipient),
            purpose: Purpose::Announcement,
            language: language.to_owned(),
            text: locales::format(language, "server.tickets.confirmText", &[("link", &*link)]),
            credential: Some(credential_of(&grant)),
            mail: OutboxMail { subject, ..OutboxMail::default() },
            // After an outage, the links of several days must not arrive together.
            give_up_ms: context.now_ms() + DAY_MS,
            ..OutboxMessage::default()
        }
    }

    /// Returns the writes that set the caller's address and send its link.
    async fn decide_address(
        &self,
        address: &str,
        language: &str,
        call: &ForwardCall,
    ) -> Result<(Transaction, Option<CustomerEmail>), Refusal> {
        let caller = principal(call)?;
        let identity = identity_of(caller);
        let (cell, read) = self.address_record(&identity).await?;
        let mut record = ReplyAddress::or_new(read.as_ref(), &identity);
        record.choose(address);
        let mut email = self.email_of(&record).await?;
        let now_ms = self.context.now_ms();
        let mut link = None;
        if !address.is_empty() && !email.confirmed && !record.has_fresh_link(now_ms) {
            record.link_expires_wall_ms = now_ms + LINK_MS;
            let mail = self.confirmation(cell, &record, &self.mailbox_of(caller)?, language);
            self.context.count_daily(LINKS_PER_CLIENT, &client_of(call), call).await?;
            match self.context.count_daily(LINKS_PER_RECIPIENT, &recipient_of(address), call).await
            {
                Ok(()) => link = Some(mail),
                Err(refused) if refused.reason() == ErrorReason::RateLimited => {}
                Err(refused) => return Err(refused),
            }
            record.is_link_withheld = link.is_none();
            email.link_withheld = link.is_none();
        }
        let mut writes = self.address_writes(read.as_ref(), &record);
        if let Some(mail) = &link {
            self.context.links.channels.get()?.enqueue(&mut writes, mail);
        }
        Ok((writes, Some(email)))
    }

    /// Returns the writes that make a transcript wait for the caller's address.
    async fn decide_transcript(
        &self,
        ticket_id: &str,
        call: &ForwardCall,
    ) -> Result<(Transaction, Option<CustomerEmail>), Refusal> {
        let identity = identity_of(principal(call)?);
        let (_, read) = self.address_record(&identity).await?;
        let mut record = ReplyAddress::or_new(read.as_ref(), &identity);
        let email = self.email_of(&record).await?;
        if email.address.is_empty() {
            return Err(not_allowed("the customer has no address; set one with SetMyEmail"));
        }
        if !record.transcript_ticket_ids.iter().any(|waiting| waiting == ticket_id) {
            if record.transcript_ticket_ids.len() >= TRANSCRIPTS_PER_CUSTOMER.per_day {
                return Err(not_allowed("too many transcripts wait for the confirmation"));
            }
            self.context.count_daily(TRANSCRIPTS_PER_CLIENT, &client_of(call), call).await?;
            self.context.count_daily(TRANSCRIPTS_PER_CUSTOMER, &record.id(), call).await?;
            record.transcript_ticket_ids.push(ticket_id.to_owned());
        }
        let writes = self.address_writes(read.as_ref(), &record);
        Ok((writes, Some(email)))
    }
}

async fn get(service: &Service, call: &ForwardCall) -> Result<v1::GetMyEmailResponse, Refusal> {
    let caller = principal(call)?;
    let email = if caller.conversation_id.is_empty() {
        service.current_email(&identity_of(caller)).await?
    } else {
        CustomerEmail::default()
    };
    Ok(v1::GetMyEmailResponse { email: Some(email) })
}

async fn set(
    service: &Service,
    request: &v1::SetMyEmailRequest,
    call: &ForwardCall,
) -> Result<v1::SetMyEmailResponse, Refusal> {
    let caller = principal(call)?;
    service.mailbox_of(caller)?;
    let own = service.own_addresses()?;
    let address = normalize::typed_customer(&request.address);
    let is_valid = address.is_empty() || (is_address(&address) && !is_own(&address, &own));
    require(is_valid, "address", "must be the customer's address, like ann@example.com")?;
    let (cell, _) = service.address_record(&identity_of(caller)).await?;
    let store = &service.context.store;
    if !caller.verified && !address.is_empty() {
        store.check_room_for_anonymous(cell)?;
    }
    let rule = || Box::pin(service.decide_address(&address, &request.language, call));
    let email = write_email(service, call, cell, &request.request_id, rule).await?;
    Ok(v1::SetMyEmailResponse { email })
}

/// Executes a customer's write, and returns their address.
async fn write_email<F: Future<Output = Result<(Transaction, Option<CustomerEmail>), Refusal>>>(
    service: &Service,
    call: &ForwardCall,
    cell: u32,
    request_id: &str,
    rule: impl Fn() -> F,
) -> Result<Option<CustomerEmail>, Refusal> {
    let store = &service.context.store;
    let written =
        store.write_object(call, cell, request_id, |_| Reference::default(), rule).await?;
    written.or_read(store, |_| async { Ok(get(service, call).await?.email) }).await
}

async fn confirm(
    service: &Service,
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
    let read = read.filter(|read| read.value.address_hash() == grant.address_hash);
    let read = read.ok_or_else(expired)?;
    if context.is_revoked(&credential_of(&grant)).await? {
        return Err(expired());
    }
    if !read.value.is_confirmed {
        let confirmed = ReplyAddress {
            is_confirmed: true,
            is_link_withheld: false,
            link_expires_wall_ms: 0,
            ..read.value.clone()
        };
        let writes = service.address_writes(Some(&read), &confirmed);
        context.store.commit(grant.cell, writes).await?.ok_or_else(contended)?;
    }
    Ok(v1::ConfirmEmailResponse {})
}

async fn request_transcript(
    service: &Service,
    request: &v1::EmailMyTranscriptRequest,
    call: &ForwardCall,
) -> Result<v1::EmailMyTranscriptResponse, Refusal> {
    let caller = principal(call)?;
    service.mailbox_of(caller)?;
    let (_, found) =
        service.named_own_ticket(&request.ticket_id, &request.conversation_id, caller).await?;
    let ticket_id = found.value.id();
    let (cell, _) = service.address_record(&identity_of(caller)).await?;
    let rule = || Box::pin(service.decide_transcript(&ticket_id, call));
    let email = write_email(service, call, cell, &request.request_id, rule).await?;
    Ok(v1::EmailMyTranscriptResponse { email })
}
