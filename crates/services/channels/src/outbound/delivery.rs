//! `DeliveryService`: a ticket's route, templates, and resume links.

use std::sync::Arc;

use kit::wording::locales;
use kit::{
    Address, Transaction, agent_profile, has_ended, locate_conversation, not_allowed, principal,
    require, retry_on_conflict, sees_everything,
};
use ports::requests::errors::{field_invalid, not_found, permission_denied, refusal};
use ports::requests::{normalize, validate};
use proto_api::rpc::Rpc;
use proto_api::v1::{
    ConversationState, ErrorReason, KeepWaitingRequest, OpenRequest, Refusal, Role,
};
use proto_internal::raft::v1::ForwardCall;

use crate::model::{WEEK_MS, hash, identity, ticket_cell};
use crate::service::{Channels, no_adapter, value_or_default};
use crate::stored::{
    Account, DedupMarker, LastInbound, OutboxTask, Purpose, RedeemedLink, Routing,
};
use crate::tokens::{RESUME_TTL_MS, Resume, invalid_link, revocation_id};
use crate::v1::{self, Route, RouteChange, RouteChangeCause};
use crate::{OutboxMail, OutboxMessage, Thread, UnverifiedAccess};

/// Issues visitor tokens for a customer whose identity another service has established.
pub trait VisitorTokens: Send + Sync {
    /// Returns a token that reaches only one conversation, and its expiry in Unix milliseconds.
    fn issue(&self, customer: &Address, conversation_id: &str) -> Result<(String, u64), Refusal>;

    /// Returns a token that reaches only the tickets of an email address, and its expiry.
    fn issue_for_portal(&self, customer: &Address) -> (String, u64);
}

/// The fields of `GetTicketRequest` that an access check needs.
#[derive(Clone, prost::Message)]
pub(crate) struct GetTicketRequest {
    #[prost(string, tag = "1")]
    pub(crate) ticket_id: String,
    /// With 1, the response has no entries.
    #[prost(uint32, tag = "2")]
    before_sequence: u32,
}

// It has a channel account's name and a time, and not the link.
impl kit::Rememberable for v1::SendResumeLinkResponse {}

impl Rpc for GetTicketRequest {
    type Response = ();
    const PATH: &'static str = "/antiphon.tickets.v1.TicketService/GetTicket";
    const READ_ONLY: bool = true;
}

kit::declare_handlers!(|service: &Arc<Channels>, request, call| {
    v1::GetDeliveryRequest => get(service, request, call).await,
    v1::MoveConversationRequest
        where cell = named_cell(service, &request.ticket_id, &request.conversation_id)
        => move_conversation(service, request, call).await,
    v1::SendTemplateRequest
        where cell = named_cell(service, &request.ticket_id, &request.conversation_id)
        => send_template(service, request, call).await,
    v1::StartConversationRequest where cell = recipient_cell(service, request)
        => start(service, request, call).await,
    v1::SendResumeLinkRequest
        where cell = named_cell(service, &request.ticket_id, &request.conversation_id)
        => send_link(service, request, call).await,
    v1::FindMovedConversationRequest => find_moved(service, request, call).await,
    v1::RedeemResumeLinkRequest where cell = link_cell(service, &request.token)
        => redeem(service, request).await,
});

/// Returns the cell of the ticket or the conversation that a request names.
fn named_cell(service: &Channels, ticket_id: &str, conversation_id: &str) -> Option<u32> {
    // The handler refuses a ticket whose cell does not exist.
    let of_ticket = ticket_cell(ticket_id)
        .filter(|cell| *cell != kit::CONTROL_GROUP && !service.context.store.lacks_cell(*cell));
    of_ticket.or_else(|| kit::conversation_cell(conversation_id))
}

fn recipient_cell(service: &Channels, request: &v1::StartConversationRequest) -> Option<u32> {
    service.cell_of(&identity(&request.account, &normalize::customer(&request.address))).ok()
}

/// Returns the cell of the conversation that a resume link opens, if its token is valid.
fn link_cell(service: &Channels, token: &str) -> Option<u32> {
    kit::conversation_cell(&Resume::verify(&service.context, token).ok()?.conversation_id)
}

/// Derives an ID from a request ID, so that the requests of two callers never collide.
fn scoped_id(call: &ForwardCall, request_id: &str) -> Result<String, Refusal> {
    validate::request_id(request_id)?;
    let caller = principal(call)?;
    Ok(hash(&[
        &call.method,
        caller.role().as_str_name(),
        &caller.account,
        &caller.name,
        request_id,
    ]))
}

fn require_open(thread: &Thread) -> Result<(), Refusal> {
    if !thread.is_conversation_open {
        return Err(refusal(ErrorReason::ConversationClosed, "the conversation has ended"));
    }
    Ok(())
}

impl Channels {
    /// Returns the link for a resume token.
    pub(crate) fn resume_url(&self, resume: &Resume) -> String {
        format!("{}/resume#{}", self.context.public_url(), resume.sign(&self.context))
    }

    /// Returns true if an earlier attempt of this request has used a link, and false if it is unused.
    /// Fails if another request has used it.
    pub(crate) async fn has_redeemed(
        &self,
        cell: u32,
        redeemed: &RedeemedLink,
    ) -> Result<bool, Refusal> {
        match self.context.store.get::<RedeemedLink>(cell, &redeemed.id).await? {
            Some(earlier) if earlier.value.request_id == redeemed.request_id => Ok(true),
            Some(_) => Err(invalid_link()),
            None => Ok(false),
        }
    }

    /// Returns the routes that may receive a link to a ticket's open conversation: those of the
    /// conversation's own customer, who may not be the ticket's after a merge.
    pub(crate) async fn link_routes(&self, thread: &Thread) -> Result<Vec<Route>, Refusal> {
        let found = self.context.api.conversation_as_system(&thread.conversation_id).await?;
        let owner = Address::of(&found);
        if self.may_use_widget(&owner) {
            self.verified_routes(&owner).await
        } else {
            Ok(Vec::new())
        }
    }

    /// Returns the route for a resume link, which is the ticket's current one if possible.
    async fn link_recipient(&self, thread: &Thread) -> Result<Route, Refusal> {
        let current = self.routing(thread).await?.route().identity();
        let mut routes = self.link_routes(thread).await?;
        routes.sort_by_key(|route| route.identity() != current);
        for route in routes {
            if self.can_send(thread.cell, &route, Purpose::Announcement).await? {
                return Ok(route);
            }
        }
        Err(not_allowed("the customer has no verified address that takes a message now"))
    }

    async fn check_visible(&self, ticket_id: &str, call: &ForwardCall) -> Result<(), Refusal> {
        principal(call)?;
        let request = GetTicketRequest { ticket_id: ticket_id.to_owned(), before_sequence: 1 };
        self.context.api.call_as_caller(&request, call).await
    }

    /// Returns the ticket that a request names, if the caller may read it or the named conversation.
    /// Returns `None` for a conversation that has no ticket.
    async fn visible_thread(
        &self,
        ticket_id: &str,
        conversation_id: &str,
        call: &ForwardCall,
    ) -> Result<Option<Thread>, Refusal> {
        let names_one = ticket_id.is_empty() != conversation_id.is_empty();
        require(names_one, "ticket_id", "is required, unless conversation_id is set instead")?;
        let tickets = self.tickets.get()?;
        if ticket_id.is_empty() {
            let (_, id) = locate_conversation(conversation_id)?;
            self.context.api.conversation_as_caller(&id, call).await?;
            return tickets.thread_of_conversation(&id).await;
        }
        self.check_visible(ticket_id, call).await?;
        let thread = tickets.thread(ticket_id).await?;
        let thread = thread.ok_or_else(|| not_found("ticket", ticket_id))?;
        if thread.ticket_id != ticket_id {
            self.check_visible(&thread.ticket_id, call).await?;
        }
        Ok(Some(thread))
    }

    /// Like [`Self::visible_thread`], for a change. Staff who see a ticket may make it, unless another
    /// agent has its conversation and they do not supervise that.
    async fn managed_thread(
        &self,
        ticket_id: &str,
        conversation_id: &str,
        call: &ForwardCall,
    ) -> Result<Thread, Refusal> {
        let thread = self.visible_thread(ticket_id, conversation_id, call).await?;
        let thread = thread.ok_or_else(|| not_allowed("the conversation has no ticket"))?;
        if thread.is_conversation_open {
            let found = self.context.api.conversation_as_system(&thread.conversation_id).await?;
            if self.context.manages(principal(call)?, &found) {
                return Ok(thread);
            }
            let state = found.state();
            let is_waiting =
                matches!(state, ConversationState::Queued | ConversationState::Offered);
            if !found.agent.is_empty() && !is_waiting && !has_ended(state) {
                return Err(permission_denied(
                    "only the conversation's agent and its supervisors can do this",
                ));
            }
        }
        if ticket_id.is_empty() {
            self.check_visible(&thread.ticket_id, call).await?;
        }
        Ok(thread)
    }

    /// Returns the writes that move a ticket by a person's choice.
    async fn choose_route(
        &self,
        thread: &Thread,
        change: RouteChange,
    ) -> Result<Transaction, Refusal> {
        let store = &self.context.store;
        let id = &thread.ticket_id;
        let stored = store.get::<Routing>(thread.cell, id).await?;
        let mut routing = match &stored {
            Some(stored) => stored.value.clone(),
            None => self.first_routing(thread),
        };
        let to = change.to.clone().unwrap_or_default();
        if !self.claim(&mut routing, &to).await? {
            return Err(not_allowed("the customer has another open conversation at that address"));
        }
        // A message that the outbox has not seen yet is older than this choice.
        let last_inbound = store.get::<LastInbound>(thread.cell, id).await?;
        routing.last_inbound_id = value_or_default(last_inbound.as_ref()).message_id;
        routing.moved_conversation_id.clone_from(&thread.conversation_id);
        routing.apply(change);
        let mut writes = self.routing_writes(thread, stored.as_ref(), &mut routing).await;
        writes.put(&OutboxTask::of_ticket(id, &to.account, self.context.now_ms()));
        Ok(writes)
    }

    /// Prepares a chat to continue on an external channel. It no longer needs a connection, and its
    /// ticket copies the replies that the widget has shown, so that they are not sent again.
    async fn keep_waiting(&self, conversation_id: &str) -> Result<(), Refusal> {
        let api = &self.context.api;
        let found = api.conversation_as_system(conversation_id).await?;
        if !found.asynchronous && !has_ended(found.state()) {
            let request = KeepWaitingRequest {
                conversation_id: conversation_id.to_owned(),
                request_id: hash(&[conversation_id, "asynchronous"]),
            };
            api.call_as_system(&request).await?;
        }
        let tickets = self.tickets.get()?;
        tickets.thread_of_conversation(conversation_id).await.map(drop)
    }

    /// Returns the writes that move a conversation's ticket to the widget, if it is the ticket's open
    /// conversation and its replies go elsewhere.
    async fn move_to_widget(&self, thread: &Thread, id: &str) -> Result<Transaction, Refusal> {
        let is_current = thread.is_conversation_open && thread.conversation_id == id;
        let current = match self.routing(thread).await?.route {
            Some(route) if is_current => route,
            _ => return Ok(Transaction::default()),
        };

        let own = Route {
            display_name: "Web".to_owned(),
            is_widget: true,
            ..self.route_to(&thread.customer)
        };
        let to = if current.is_widget { current } else { own };
        self.choose_route(thread, self.change_to(to, RouteChangeCause::Customer)).await
    }
}

async fn get(
    service: &Channels,
    request: &v1::GetDeliveryRequest,
    call: &ForwardCall,
) -> Result<v1::GetDeliveryResponse, Refusal> {
    let thread = service.visible_thread(&request.ticket_id, &request.conversation_id, call).await?;
    // A problem has no customer.
    let Some(thread) = thread.filter(|thread| !thread.customer.account.is_empty()) else {
        return Ok(v1::GetDeliveryResponse::default());
    };
    let routing = service.routing(&thread).await?;
    // The rest of the response is useful even if the profile's cell is unreachable.
    let mut alternatives = service.verified_routes(&routing.owner()).await.unwrap_or_default();
    let current = routing.route.as_ref().map_or_else(|| routing.owner(), Route::identity);
    let is_in_widget = routing.route.as_ref().is_none_or(|route| route.is_widget);
    alternatives.retain(|route| route.identity() != current || route.is_widget != is_in_widget);
    let mut response = v1::GetDeliveryResponse {
        alternatives,
        changes: routing.changes,
        route: routing.route,
        ..v1::GetDeliveryResponse::default()
    };
    let Some(route) = response.route.clone().filter(|route| !route.is_widget) else {
        return Ok(response);
    };
    let Some(account) = service.control::<Account>(&route.account) else {
        response.set_health(v1::ChannelHealth::Disabled);
        return Ok(response);
    };
    let allowance = service.allowance(thread.cell, &route.identity()).await?;
    response.set_health(service.health(&route.account));
    response.window_ends_wall_ms = allowance.window_end_ms().unwrap_or(0);
    response.replies_left = allowance.replies_left();
    response.opted_out = allowance.is_opted_out;
    response.text_bytes_max = u32::try_from(allowance.limits.text_bytes_max).unwrap_or(u32::MAX);
    if allowance.limits.templates {
        response.templates = account.settings().templates;
    }
    Ok(response)
}

async fn move_conversation(
    service: &Channels,
    request: &v1::MoveConversationRequest,
    call: &ForwardCall,
) -> Result<v1::MoveConversationResponse, Refusal> {
    let thread = service.managed_thread(&request.ticket_id, &request.conversation_id, call).await?;
    let caller = principal(call)?;
    let by = if caller.display_name.is_empty() { &caller.name } else { &caller.display_name };
    let rule = || async {
        let spellings = service.customers.spellings_of(&request.account, &request.address).await;
        let routes = service.verified_routes(&thread.customer).await?;
        let to = routes.into_iter().find(|route| spellings.contains(&route.identity()));
        let to = to
            .ok_or_else(|| not_allowed("the address is not a verified identity of the customer"))?;
        if to.is_widget && to.identity() != thread.customer {
            require_open(&thread)?;
        }
        if !to.is_widget && !service.is_usable(&to.account) {
            let account = &to.account;
            return Err(not_allowed(format!("the channel account {account} is down or disabled")));
        }
        let needs_waiting = !to.is_widget && thread.is_conversation_open;
        let change =
            RouteChange { by: by.clone(), ..service.change_to(to, RouteChangeCause::Staff) };
        let mut writes = service.choose_route(&thread, change).await?;
        if needs_waiting {
            service.keep_waiting(&thread.conversation_id).await?;
        }
        // The caller's next reply must take the new route.
        for routing in writes.written::<Routing>()? {
            service.report_changes_in(&mut writes, &routing.value).await?;
        }
        Ok((writes, ()))
    };
    service.context.store.write(call, thread.cell, &request.request_id, rule).await?;
    let routing = service.routing(&thread).await;
    Ok(v1::MoveConversationResponse { route: routing.ok().and_then(|routing| routing.route) })
}

async fn send_template(
    service: &Channels,
    request: &v1::SendTemplateRequest,
    call: &ForwardCall,
) -> Result<v1::SendTemplateResponse, Refusal> {
    let thread = service.managed_thread(&request.ticket_id, &request.conversation_id, call).await?;
    let rule = || Box::pin(decide_template(service, thread.clone(), request, call));
    service.context.store.write(call, thread.cell, &request.request_id, rule).await
}

async fn decide_template(
    service: &Channels,
    thread: Thread,
    request: &v1::SendTemplateRequest,
    call: &ForwardCall,
) -> Result<(Transaction, v1::SendTemplateResponse), Refusal> {
    let message_id = scoped_id(call, &request.request_id)?;
    let route = service.routing(&thread).await?.route.filter(|route| !route.is_widget);
    let route = route.ok_or_else(|| not_allowed("the ticket is not on an external channel"))?;
    if !service.connect(&route.account).await?.limits.templates {
        return Err(not_allowed("the ticket's channel has no templates"));
    }
    let mut templates = service.settings(&route.account).templates.into_iter();
    let template = templates
        .find(|template| template.name == request.name && template.language == request.language);
    let template = template.ok_or_else(|| not_found("template", &request.name))?;
    let template = crate::accounts::templates::fill(&template, request)?;
    let text = template.filled_text();
    let tickets = service.tickets.get()?;
    let user = &principal(call)?.name;
    let mut writes = Transaction::default();
    let sequence =
        tickets.add_sent(&mut writes, &thread.ticket_id, &message_id, user, &text).await?;
    let mut queued = service.to_queued(&OutboxMessage {
        thread: thread.ticket_id,
        sequence,
        is_ticket: true,
        customer: thread.customer,
        recipient: Some(route.identity()),
        text,
        ..OutboxMessage::default()
    });
    queued.set_purpose(Purpose::Template);
    queued.content.get_or_insert_default().template = Some(template.into());
    service.add_to_outbox(writes.use_reserve(), &queued);
    Ok((writes, v1::SendTemplateResponse { sequence }))
}

async fn start(
    service: &Channels,
    request: &v1::StartConversationRequest,
    call: &ForwardCall,
) -> Result<v1::StartConversationResponse, Refusal> {
    let context = &service.context;
    context.channel_account(&request.account)?;
    let to =
        service.customers.parse_identity("address", &request.account, &request.address).await?;
    let home = context.cluster.cell_for_customer(&to.account, &to.customer)?;
    let cell = context.cell_for_request(call, &request.request_id, &to.account, home).await?;
    let rule = || async {
        let started = Box::pin(open_or_join(service, request, call)).await?;
        let mut writes = Transaction::default();
        writes.use_reserve();
        Ok((writes, started))
    };
    context.store.write(call, cell, &request.request_id, rule).await
}

async fn open_or_join(
    service: &Channels,
    request: &v1::StartConversationRequest,
    call: &ForwardCall,
) -> Result<v1::StartConversationResponse, Refusal> {
    let caller = principal(call)?;
    let request_id = scoped_id(call, &request.request_id)?;
    let config = service.context.channel_account(&request.account)?;
    service.control::<Account>(&request.account).ok_or_else(|| no_adapter(&request.account))?;
    let agent = if request.agent.is_empty() { &caller.agent } else { &request.agent };
    if agent.is_empty() {
        return Err(field_invalid("agent", "is required, because the caller has no agent"));
    }
    let is_allowed = match caller.role() {
        Role::Admin | Role::Integration => true,
        Role::Supervisor => {
            *agent == caller.agent || service.context.supervises_agent(caller, agent)
        }
        Role::Agent => *agent == caller.agent,
        Role::Customer | Role::Unspecified => false,
    };
    if !is_allowed {
        return Err(permission_denied(
            "you cannot start a conversation for this agent on this account",
        ));
    }
    // The engine checks this only for a new conversation.
    let routing = service.context.routing_config()?;
    let is_resident =
        agent_profile(&routing, agent).is_some_and(|agent| config.residency.allows(&agent.site));
    if !is_resident && !config.residency.is_anywhere() {
        let message = "the channel account's residency excludes the agent's site";
        return Err(refusal(ErrorReason::AgentNotEligible, message));
    }
    let to = service.customers.identity(&request.account, &request.address).await;
    if !sees_everything(caller) {
        service.customers.requests.get()?.check_contact(caller, &to).await?;
    }
    if !service.is_mailbox(&to.account) {
        let tickets = service.tickets.get()?;
        let own = tickets.latest_thread(&to).await?.filter(|thread| thread.is_conversation_open);
        if let Some(thread) = own.or(service.moved_thread(&to).await?) {
            let conversation_id = thread.conversation_id;
            return Ok(v1::StartConversationResponse { conversation_id, existing: true });
        }
    }
    let open = OpenRequest {
        request_id,
        verified: service.authenticates_senders(&to.account),
        account: to.account,
        customer: to.customer,
        display_name: request.display_name.clone(),
        asynchronous: true,
        agent: agent.clone(),
        ..OpenRequest::default()
    };
    let opened = service.context.api.call_as_system(&open).await?;
    Ok(v1::StartConversationResponse {
        conversation_id: opened.conversation_id,
        existing: opened.existing,
    })
}

async fn send_link(
    service: &Channels,
    request: &v1::SendResumeLinkRequest,
    call: &ForwardCall,
) -> Result<v1::SendResumeLinkResponse, Refusal> {
    let nonce = scoped_id(call, &request.request_id)?;
    let thread = service.managed_thread(&request.ticket_id, &request.conversation_id, call).await?;
    if !service.may_use_widget(&thread.customer) {
        return Err(not_allowed("an email ticket cannot continue in the widget; reply by email"));
    }
    let rule = || async {
        require_open(&thread)?;
        let to = Box::pin(service.link_recipient(&thread)).await?;
        let resume = Resume::new(&thread.conversation_id, &nonce, service.context.now_ms());
        let url = service.resume_url(&resume);
        if url.is_empty() {
            return Err(not_allowed("no node has a public URL for the link"));
        }
        let language = service.language_of(&thread).await;
        let subject = locales::text(&language, "server.channels.linkSubject").to_owned();
        let message = OutboxMessage {
            thread: format!("resume/{}/{}", thread.ticket_id, resume.nonce),
            sequence: 1,
            customer: thread.customer.clone(),
            recipient: Some(to.identity()),
            purpose: crate::Purpose::Announcement,
            text: locales::format(&language, "server.channels.link", &[("link", url.as_str())]),
            mail: OutboxMail { subject, ..OutboxMail::default() },
            give_up_ms: resume.expires_wall_ms,
            credential: Some(resume.credential()?),
            language,
            ..OutboxMessage::default()
        };
        let mut writes = Transaction::default();
        service.add_to_outbox(&mut writes, &service.to_queued(&message));
        writes.audit_detail("account", to.account);
        let response = v1::SendResumeLinkResponse {
            channel_display_name: to.display_name,
            expires_wall_ms: resume.expires_wall_ms,
        };
        Ok((writes, response))
    };
    service.context.store.write(call, thread.cell, &request.request_id, rule).await
}

async fn find_moved(
    service: &Channels,
    request: &v1::FindMovedConversationRequest,
    call: &ForwardCall,
) -> Result<v1::FindMovedConversationResponse, Refusal> {
    let caller = principal(call)?;
    let nonce = scoped_id(call, &request.request_id)?;
    let visitor = identity(&caller.account, &caller.name);
    let none = v1::FindMovedConversationResponse::default();
    if !caller.verified {
        return Ok(none);
    }
    let Some(moved) = service.moved_thread(&visitor).await? else {
        return Ok(none);
    };
    let route = service.routing(&moved).await?.route();
    let is_here = route.is_widget && route.identity() == visitor;
    if !is_here || !service.is_linked(&moved.customer, &visitor).await? {
        return Ok(none);
    }
    let resume = Resume::new(&moved.conversation_id, &nonce, service.context.now_ms());
    Ok(v1::FindMovedConversationResponse {
        token: resume.sign(&service.context),
        from_display_name: service.display_name(&moved.customer.account),
    })
}

/// Uses a resume link up, and moves the ticket to the widget. Returns false after a conflict.
async fn use_link(
    service: &Channels,
    id: &str,
    resume: &Resume,
    redeemed: &RedeemedLink,
) -> Result<bool, Refusal> {
    let store = &service.context.store;
    let tickets = service.tickets.get()?;
    let (cell, _) = locate_conversation(id)?;
    if service.has_redeemed(cell, redeemed).await? {
        return Ok(true);
    }
    let mut writes = Transaction::default();
    if let Some(thread) = tickets.thread_of_conversation(id).await? {
        let revoked =
            store.get::<DedupMarker>(thread.cell, &revocation_id(&thread.ticket_id)).await?;
        let issued_ms = resume.expires_wall_ms.saturating_sub(RESUME_TTL_MS);
        if revoked.is_some_and(|revoked| issued_ms < revoked.value.wall_ms) {
            return Err(invalid_link());
        }
        let moving = service.move_to_widget(&thread, id).await?;
        if thread.cell == cell {
            writes = moving;
        } else if !moving.is_empty() && store.commit(thread.cell, moving).await?.is_none() {
            return Ok(false);
        }
    }
    // A link can be forwarded.
    writes.create(redeemed).put(&UnverifiedAccess::of_conversation(&service.context, id));
    Ok(store.commit(cell, writes).await?.is_some())
}

async fn redeem(
    service: &Channels,
    request: &v1::RedeemResumeLinkRequest,
) -> Result<v1::RedeemResumeLinkResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let resume = Resume::verify(&service.context, &request.token)?;
    if service.context.is_revoked(&resume.credential()?).await? {
        return Err(invalid_link());
    }
    let (_, id) = locate_conversation(&resume.conversation_id)?;
    let found = service.context.api.conversation_as_system(&id).await?;
    let issuer = service.visitor_tokens.get()?;
    let owner = identity(&found.account, &found.customer);
    let fallbacks = service.settings(&found.account).fallback_accounts;
    let mut accounts = std::iter::once(&found.account).chain(&fallbacks);
    let widget_account =
        accounts.find(|account| service.control::<Account>(account).is_none()).cloned();
    let redeemed = RedeemedLink {
        id: format!("{id}/{}", resume.nonce),
        request_id: request.request_id.clone(),
        // A repeated request for a link has the same nonce and a later expiry.
        expires_wall_ms: resume.expires_wall_ms + WEEK_MS,
    };
    retry_on_conflict!({
        if use_link(service, &id, &resume, &redeemed).await? {
            let (visitor_token, expires_wall_ms) = issuer.issue(&owner, &id)?;
            return Ok(v1::RedeemResumeLinkResponse {
                visitor_token,
                expires_wall_ms,
                conversation_id: id,
                account: found.account,
                widget_account: widget_account.unwrap_or_default(),
            });
        }
    })
}
