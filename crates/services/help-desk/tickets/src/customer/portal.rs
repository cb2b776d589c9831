//! Signs a mail customer in to the help center's list of requests, with a mailed link.
//!
//! Invariants:
//! - The form does the same for every address. It stores a [`LinkRequest`], whose job looks for
//!   tickets afterward, so neither the answer nor its time tells whether an address is known.
//! - A request has only hashes of the address, because every residency gets one. The job takes the
//!   address from a ticket.

use futures::future::join_all;
use kit::{
    Address, Entity as _, HOUR_MS, Job, Next, Order, Scan, Stored, Transaction, not_allowed,
    require,
};
use ports::requests::{normalize, validate};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use types::version::VERSION_11;

use crate::customer::caller_of;
use crate::customer::daily_limits::{
    Allowance, PORTAL_LINKS_PER_CLIENT, PORTAL_LINKS_PER_RECIPIENT, client_of, count_daily,
    count_use, keyed_hash, recipient_of,
};
use crate::model::ACTIVE;
use crate::model::entities::{Dimension, customer_key};
use crate::stored::TicketRecord;
use crate::v1::{self, TicketStatus};
use crate::{Shared, Tickets};

/// How long a request is kept. A link that cannot be sent by then is no longer awaited.
const REQUEST_MS: u64 = HOUR_MS;
/// The tickets that one read examines. The first one usually decides.
const TICKETS_PER_READ: u32 = 20;

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::RequestPortalLinkRequest => request_link(service, request, call).await,
    v1::RedeemPortalLinkRequest where cell = service.channels.cell_of_portal_link(&request.token)
        => redeem(service, request).await,
});

/// Asks for a link to the tickets in the mailboxes of one residency.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LinkRequest {
    /// A keyed hash of the call and the residency.
    #[prost(string, tag = "1")]
    id: String,
    /// Where to look. Empty once the job has run: the record then only recognizes a retry.
    #[prost(message, repeated, tag = "2")]
    places: Vec<Place>,
    /// The language tag of the mail.
    #[prost(string, tag = "3")]
    language: String,
    /// When the customer asked, in Unix milliseconds.
    #[prost(uint64, tag = "4")]
    wall_ms: u64,
}

kit::entity!(|request| LinkRequest {
    kind: "portal_link_request",
    id: request.id.clone(),
    due_at_ms: if request.places.is_empty() { 0 } else { request.wall_ms.max(1) },
    expires_at_ms: request.wall_ms + REQUEST_MS,
});

/// A mailbox that may have tickets of the address.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Place {
    #[prost(string, tag = "1")]
    account: String,
    /// The [`customer_key`] that those tickets would have.
    #[prost(string, tag = "2")]
    customer_key: String,
}

async fn request_link(
    service: &Tickets,
    request: &v1::RequestPortalLinkRequest,
    call: &ForwardCall,
) -> Result<v1::RequestPortalLinkResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let address = normalize::typed_customer(&request.address);
    let is_valid = channels::mail_fields::is_address(&address);
    require(is_valid, "address", "must be an email address, like ann@example.com")?;
    let residencies = service.portal_mailboxes();
    if residencies.is_empty() {
        return Err(not_allowed("no mailbox can send a link"));
    }
    count_daily(&service.context, PORTAL_LINKS_PER_CLIENT, &client_of(call), call).await?;

    let asks = residencies.iter().map(|mailboxes| service.ask(mailboxes, &address, request));
    let results = join_all(asks).await;

    // A residency whose sites are down must not lock the customers of the others out.
    let outcome = results.into_iter().reduce(Result::or).unwrap_or(Ok(()));
    outcome.map(|()| v1::RequestPortalLinkResponse {})
}

async fn redeem(
    service: &Tickets,
    request: &v1::RedeemPortalLinkRequest,
) -> Result<v1::RedeemPortalLinkResponse, Refusal> {
    let access = service.channels.redeem_portal_link(&request.token, &request.request_id).await?;
    Ok(v1::RedeemPortalLinkResponse {
        visitor_token: access.token,
        expires_wall_ms: access.expires_wall_ms,
        address: access.address,
    })
}

impl Tickets {
    /// Returns true if customers can sign in to their requests with a mailed link.
    pub fn has_portal(&self) -> bool {
        !self.portal_mailboxes().is_empty()
    }

    /// Returns the mailboxes that send links, grouped by residency.
    fn portal_mailboxes(&self) -> Vec<Vec<String>> {
        // A node of 0.3.0 would take the link's token for that of an ordinary visitor.
        if self.context.cluster.cluster_version() < VERSION_11
            || self.context.public_url().is_empty()
        {
            return Vec::new();
        }
        self.channels.portal_mailboxes()
    }

    /// Stores the request for the mailboxes of one residency, of which there is at least one.
    async fn ask(
        &self,
        mailboxes: &[String],
        address: &str,
        request: &v1::RequestPortalLinkRequest,
    ) -> Result<(), Refusal> {
        let context = &self.context;
        let cell = context.cluster.cell_for_customer(&mailboxes[0], address)?;
        context.store.check_room_for_anonymous(cell)?;

        let place = |account: &String| {
            let identity = self.customers.respelled(account, address);
            Place { account: account.clone(), customer_key: customer_key(&identity) }
        };
        let parts = [request.request_id.as_bytes(), address.as_bytes(), mailboxes[0].as_bytes()];
        let mut writes = Transaction::default();
        writes.create(&LinkRequest {
            id: keyed_hash(context, &parts),
            places: mailboxes.iter().map(place).collect(),
            language: request.language.clone(),
            wall_ms: context.now_ms(),
        });

        // After a conflict, an earlier attempt of this call has stored it.
        context.store.commit(cell, writes).await.map(drop)
    }

    /// Returns the customer of a ticket that the portal would list, if a mailbox has one.
    async fn portal_customer(&self, place: &Place) -> Result<Option<Address>, Refusal> {
        let policy = self.policy()?;
        let is_listed = |record: &TicketRecord| {
            let ticket = record.ticket();
            !ticket.spam && policy.shows(&caller_of(&ticket.identity()), record)
        };
        let statuses = [&ACTIVE[..], &[TicketStatus::Resolved, TicketStatus::Merged]].concat();

        for cell in self.context.cluster.account_cells(&place.account)? {
            for status in &statuses {
                let prefix = Dimension::Customer(&place.customer_key).status_prefix(*status);
                let mut scan = Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix);
                scan.limit = TICKETS_PER_READ;
                loop {
                    let page = self.context.store.scan::<TicketRecord>(cell, scan.clone()).await?;
                    if let Some(found) = page.items.iter().find(|found| is_listed(&found.value)) {
                        return Ok(Some(found.value.ticket().identity()));
                    }
                    if page.next_cursor.is_empty() {
                        break;
                    }
                    scan.cursor = page.next_cursor;
                }
            }
        }
        Ok(None)
    }

    /// Returns who gets a request's link, and from which mailbox: one that they have written to, and
    /// that is up if possible.
    async fn link_recipient(&self, request: &LinkRequest) -> Result<Option<Address>, Refusal> {
        let mut places = Vec::from_iter(&request.places);
        places.retain(|place| self.channels.sends_portal_links(&place.account));
        places.sort_by_key(|place| self.channels.info(&place.account).is_none_or(|it| it.is_down));
        for place in places {
            if let Some(customer) = self.portal_customer(place).await? {
                return Ok(Some(customer));
            }
        }
        Ok(None)
    }
}

/// Sends the link of a request, if its address has tickets and has not had too many links.
pub(crate) struct LinkJob(pub(crate) Shared);

#[dyn_async::dyn_async]
impl Job for LinkJob {
    type Record = LinkRequest;

    async fn run(
        &self,
        cell: u32,
        due: &Stored<LinkRequest>,
        writes: &mut Transaction,
    ) -> Result<Next<LinkRequest>, Refusal> {
        let service = &self.0;
        let request = &due.value;
        let done = Next::Again(LinkRequest { places: Vec::new(), ..request.clone() });
        let Some(to) = service.link_recipient(request).await? else {
            return Ok(done);
        };

        let recipient = recipient_of(&to.customer);
        let allowance = Allowance { limit: PORTAL_LINKS_PER_RECIPIENT, subject: &recipient };
        let counted = count_use(&service.context, &[allowance], &request.id).await;
        match counted {
            Ok(()) => {
                // A request ID can be used again after its record has expired.
                let nonce = format!("{}-{}", request.id, request.wall_ms);
                service.channels.enqueue_portal_link(writes, cell, &to, &nonce, &request.language);
            }
            Err(refused) if refused.reason() == ErrorReason::RateLimited => {}
            Err(refused) => return Err(refused),
        }
        Ok(done)
    }
}
