//! `InboxPageService`: answers one action of the inbox by calling several RPCs as the caller.
//!
//! Invariant: every part passes the role check, the object checks and the audit of its own RPC. A part
//! that fails or is late is left out, and the page then calls that RPC by itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use channels::v1::GetDeliveryRequest;
use contact::widget::v1::GetVisitorDetailsRequest;
use customers::v1::{GetCustomerRequest, GetCustomerResponse, IdentityKey};
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt as _, StreamExt as _, stream};
use kit::principal;
use ports::requests::errors::permission_denied;
use proto_api::rpc::{Rpc, Schema};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use reports::regions::v1::GetRegionCardRequest;
use self_service::assist::v1::{GetAssistOptionsRequest, ListTranslationsRequest};
use self_service::knowledge::v1::SearchArticlesRequest;
use tickets::desk::v1::{GetAnnotationsRequest, GetDeskSettingsRequest, ListCannedRepliesRequest};
use tickets::v1::{
    ActorKind, EntryKind, GetSignatureRequest, GetTicketMailRequest, GetTicketMailResponse,
    GetTicketRequest, GetTicketResponse, GetTicketSettingsRequest, ListMacrosRequest,
    ListTicketsRequest, ListTicketsResponse, Ticket, TicketEntry, TicketFilter, TicketOrder,
};
use tokio::time::{Instant, timeout_at};

use crate::{Console, v1};

/// How long a call waits for its optional parts. This allows for one round trip to any site.
const PARTS_WAIT: Duration = Duration::from_secs(1);
/// A response stops adding mails at this count, or at this total size of their HTML.
const MAILS_MAX: usize = 32;
const MAIL_BYTES_MAX: usize = 1 << 20;
/// The number of mails that are read at the same time.
const MAIL_READS_MAX: usize = 8;
const CUSTOMER_TICKETS_PER_PAGE: u32 = 100;
/// Articles are suggested for this many of the customer's messages, as in `knowledge/inbox.js`.
const QUESTIONS_USED: usize = 3;
const QUERY_CHARS_MAX: usize = 500;
const SUGGESTIONS_MAX: u32 = 3;

/// The packages whose RPCs can be parts.
static SCHEMAS: [&Schema; 8] = [
    &self_service::assist::v1::SCHEMA,
    &channels::v1::SCHEMA,
    &reports::regions::v1::SCHEMA,
    &customers::v1::SCHEMA,
    &tickets::desk::v1::SCHEMA,
    &self_service::knowledge::v1::SCHEMA,
    &tickets::v1::SCHEMA,
    &contact::widget::v1::SCHEMA,
];

kit::declare_handlers!(|console: &Arc<Console>, request, call| {
    v1::GetInboxSettingsRequest => Ok(settings(Reader::new(console, call)).await),
    v1::ListViewRequest => list_view(Reader::new(console, call), request).await,
    v1::GetThreadRequest => Ok(thread(Reader::new(console, call), request).await),
});

/// Reads the parts of one call.
#[derive(Clone, Copy)]
struct Reader<'a> {
    console: &'a Console,
    call: &'a ForwardCall,
    deadline: Instant,
}

impl<'a> Reader<'a> {
    fn new(console: &'a Console, call: &'a ForwardCall) -> Self {
        Self { console, call, deadline: Instant::now() + PARTS_WAIT }
    }

    /// Calls an RPC as the caller, if their role allows it.
    async fn required<R: Rpc>(self, request: R) -> Result<R::Response, Refusal> {
        let caller = principal(self.call)?;
        let mut rpcs = SCHEMAS.iter().flat_map(|schema| schema.rpcs);
        if !rpcs.any(|rpc| rpc.path == R::PATH && rpc.allows(caller)) {
            return Err(permission_denied(format!("your role may not call {}", R::PATH)));
        }
        self.console.context.api.call_as_caller(&request, self.call).await
    }

    /// Returns `None` if the RPC fails or misses the deadline.
    fn optional<R: Rpc>(self, request: R) -> BoxFuture<'a, Option<R::Response>> {
        async move { timeout_at(self.deadline, self.required(request)).await.ok()?.ok() }.boxed()
    }

    /// Like [`Self::optional`], for a part that may not apply.
    async fn if_any<R: Rpc>(self, request: Option<R>) -> Option<R::Response> {
        self.optional(request?).await
    }
}

async fn settings(reader: Reader<'_>) -> v1::GetInboxSettingsResponse {
    let (desk, canned_replies, macros, signature, tickets) = tokio::join!(
        reader.optional(GetDeskSettingsRequest::default()),
        reader.optional(ListCannedRepliesRequest::default()),
        reader.optional(ListMacrosRequest::default()),
        reader.optional(GetSignatureRequest::default()),
        reader.optional(GetTicketSettingsRequest::default()),
    );
    v1::GetInboxSettingsResponse { desk, canned_replies, macros, signature, tickets }
}

async fn list_view(
    reader: Reader<'_>,
    request: &v1::ListViewRequest,
) -> Result<v1::ListViewResponse, Refusal> {
    let list = request.list.clone().unwrap_or_default();
    let oldest = async {
        let filter = list.filter.clone().filter(|filter| filter.by_due_time)?;
        let filter = TicketFilter { by_due_time: false, oldest_first: true, ..filter };
        let first_page =
            ListTicketsRequest { filter: Some(filter), page_token: String::new(), ..list.clone() };
        reader.required(first_page).await.ok()
    };
    let (presence, page, mut oldest) = tokio::join!(
        reader.if_any(request.presence.clone()),
        reader.required(list.clone()),
        oldest
    );
    let page = page?;
    if let Some(oldest) = &mut oldest {
        let listed: BTreeSet<&str> = page.tickets.iter().map(|ticket| &*ticket.ticket_id).collect();
        oldest.tickets.retain(|ticket| !listed.contains(&*ticket.ticket_id));
    }
    Ok(v1::ListViewResponse { page: Some(page), oldest, presence })
}

async fn thread(reader: Reader<'_>, request: &v1::GetThreadRequest) -> v1::GetThreadResponse {
    let next = (!request.next_ticket_id.is_empty()).then(|| GetTicketRequest {
        ticket_id: request.next_ticket_id.clone(),
        prefetch: true,
        ..GetTicketRequest::default()
    });
    // A conversation's parts do not wait for its ticket, which may not exist yet.
    let (mut response, of_conversation, next) = tokio::join!(
        ticket_parts(reader, request),
        conversation_parts(reader, request),
        reader.if_any(next)
    );
    if let Some(parts) = of_conversation {
        response.customer = parts.customer;
        response.customer_tickets = parts.customer_tickets;
        response.assist = parts.assist;
        response.visitor = parts.visitor;
        response.annotations = parts.annotations;
        response.translations = parts.translations;
    }
    v1::GetThreadResponse { next, ..response }
}

/// Reads the parts that describe the caller's conversation, if the request names one.
async fn conversation_parts(
    reader: Reader<'_>,
    request: &v1::GetThreadRequest,
) -> Option<v1::GetThreadResponse> {
    if request.conversation_id.is_empty() {
        return None;
    }
    let id = || request.conversation_id.clone();
    let filter = TicketFilter { conversation_id: id(), ..TicketFilter::default() };
    let assist = GetAssistOptionsRequest {
        conversation_id: id(),
        language: request.language.clone(),
        ..GetAssistOptionsRequest::default()
    };
    // `GetCustomer` may create or renew the profile. The thread must not wait for that write, so the
    // customer is then left out, and the page calls `GetCustomer` itself.
    let customer = GetCustomerRequest { conversation_id: id(), ..GetCustomerRequest::default() };
    let (customer, tickets, assist, visitor, annotations, translations) = tokio::join!(
        reader.console.context.store.unless_writing(reader.optional(customer)),
        reader.optional(customer_tickets(filter)),
        reader.optional(assist),
        reader.optional(GetVisitorDetailsRequest { conversation_id: id() }),
        reader.optional(GetAnnotationsRequest { conversation_id: id() }),
        reader.optional(ListTranslationsRequest { conversation_id: id(), ..Default::default() }),
    );
    Some(v1::GetThreadResponse {
        customer: customer.flatten(),
        customer_tickets: Vec::from_iter(tickets),
        assist,
        visitor,
        annotations,
        translations,
        ..v1::GetThreadResponse::default()
    })
}

/// Reads the ticket, and then the parts that follow from it.
async fn ticket_parts(reader: Reader<'_>, request: &v1::GetThreadRequest) -> v1::GetThreadResponse {
    let page = reader.if_any(request.ticket.clone()).await;
    let Some(GetTicketResponse { ticket: Some(ticket), entries, .. }) = &page else {
        return v1::GetThreadResponse::default();
    };
    let has_customer = !ticket.customer.is_empty();
    let needs_customer = has_customer && request.conversation_id.is_empty();
    let is_in_widget = ticket.live && ticket.channel_name.is_empty();
    let identity = needs_customer
        .then(|| IdentityKey { account: ticket.account.clone(), address: ticket.customer.clone() });
    let region = has_customer.then(|| GetRegionCardRequest { account: ticket.account.clone() });
    let delivery = (has_customer && !is_in_widget).then(|| GetDeliveryRequest {
        ticket_id: ticket.ticket_id.clone(),
        ..GetDeliveryRequest::default()
    });
    let assist = (needs_customer && !ticket.internal).then(|| GetAssistOptionsRequest {
        ticket_id: ticket.ticket_id.clone(),
        language: request.language.clone(),
        ..GetAssistOptionsRequest::default()
    });
    let (mails, profile, region, delivery, assist, articles) = tokio::join!(
        mails(reader, &ticket.ticket_id, entries),
        profile(reader, identity),
        reader.if_any(region),
        reader.if_any(delivery),
        reader.if_any(assist),
        reader.if_any(article_search(request, ticket, entries)),
    );
    let (customer, customer_tickets) = profile.unzip();
    v1::GetThreadResponse {
        ticket: page,
        mails: mails.into_iter().collect(),
        customer,
        customer_tickets: customer_tickets.unwrap_or_default(),
        region,
        delivery,
        assist,
        articles,
        ..v1::GetThreadResponse::default()
    }
}

fn customer_tickets(filter: TicketFilter) -> ListTicketsRequest {
    ListTicketsRequest {
        filter: Some(filter),
        page_size: CUSTOMER_TICKETS_PER_PAGE,
        order: TicketOrder::Inbox.into(),
        ..ListTicketsRequest::default()
    }
}

/// Returns an identity's profile, and the tickets of each of its identities. If one of those lists
/// fails, all are left out.
async fn profile(
    reader: Reader<'_>,
    identity: Option<IdentityKey>,
) -> Option<(GetCustomerResponse, Vec<ListTicketsResponse>)> {
    let request = GetCustomerRequest { identity: Some(identity?), ..Default::default() };
    let found = reader.optional(request).await?;
    let mut lists = Vec::new();
    for identity in &found.customer.as_ref()?.identities {
        lists.push(reader.optional(customer_tickets(TicketFilter {
            account: identity.account.clone(),
            customer: identity.address.clone(),
            ..TicketFilter::default()
        })));
    }
    let pages: Option<Vec<_>> = join_all(lists).await.into_iter().collect();
    Some((found, pages.unwrap_or_default()))
}

/// Returns the sequence numbers of the formatted mails that the inbox shows unfolded, newest first.
pub(crate) fn unfolded_mails(entries: &[TicketEntry]) -> Vec<u32> {
    let mut unfolded = Vec::new();
    let mut is_newest = true;
    for entry in entries.iter().rev() {
        let Some(mail) = &entry.mail else { continue };
        let is_reply = entry.actor_kind() == ActorKind::Staff && entry.public;
        if mail.has_html && (is_newest || entry.actor_kind() == ActorKind::Customer) {
            unfolded.push(entry.sequence);
        }
        if is_reply || unfolded.len() == MAILS_MAX {
            break;
        }
        is_newest &= mail.automatic;
    }
    unfolded
}

async fn mails(
    reader: Reader<'_>,
    ticket_id: &str,
    entries: &[TicketEntry],
) -> Vec<(u32, GetTicketMailResponse)> {
    let mut reads = Vec::new();
    for sequence in unfolded_mails(entries) {
        let request = GetTicketMailRequest { ticket_id: ticket_id.to_owned(), sequence };
        reads.push(async move { Some((sequence, reader.optional(request).await?)) }.boxed());
    }
    let mut reads = stream::iter(reads).buffered(MAIL_READS_MAX).boxed();
    let mut mails = Vec::new();
    let mut bytes = 0;
    while bytes < MAIL_BYTES_MAX
        && let Some(Some((sequence, mail))) = reads.next().await
    {
        bytes += mail.html.len();
        mails.push((sequence, mail));
    }
    mails
}

/// Returns the search for the customer's latest messages, if it is wanted and they have written.
fn article_search(
    request: &v1::GetThreadRequest,
    ticket: &Ticket,
    entries: &[TicketEntry],
) -> Option<SearchArticlesRequest> {
    let is_question = |entry: &&TicketEntry| {
        entry.kind() == EntryKind::Comment && entry.actor_kind() == ActorKind::Customer
    };
    let questions = entries.iter().rev().filter(is_question).take(QUESTIONS_USED);
    let text = Vec::from_iter(questions.map(|entry| entry.text.as_str())).join("\n");
    let query: String = text.trim().chars().take(QUERY_CHARS_MAX).collect();
    (request.with_articles && !query.is_empty()).then(|| SearchArticlesRequest {
        query,
        language: ticket.language.clone(),
        limit: SUGGESTIONS_MAX,
        conversation_id: request.conversation_id.clone(),
    })
}
