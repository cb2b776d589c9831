//! `DeliveryService`: a conversation's route and statuses, templates, and resume links.

use std::sync::Arc;

use proto_api::v1::{
    ConversationSummary, ErrorReason, KeepWaitingRequest, OpenRequest, PostNoticeRequest, Refusal,
    Role,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, not_found, permission_denied, refusal};
use requests::validate;
use service_kit::{
    Entity as _, Order, Scan, Transaction, allows, contended, has_ended, locate_conversation,
    not_allowed, principal,
};

use crate::model::{hash, identity, template_id};
use crate::routing::{Move, value_or_default};
use crate::service::{Service, no_adapter};
use crate::stored::{Account, Progress, Redeemed, Routing, Status, Template, Wake};
use crate::tokens::{Resume, invalid_link};
use crate::v1::{self, Route, RouteChangeCause};

const STATUSES_MAX: u32 = 200;
const NOTICE_BYTES_MAX: usize = 4 * 1024;
/// How often a route is read and written before a change fails with `CONFLICT`.
pub(crate) const ATTEMPTS_MAX: usize = 8;

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::GetDeliveryRequest => get(service, request, call).await,
    v1::MoveConversationRequest => move_conversation(service, request, call).await,
    v1::SendTemplateRequest => send_template(service, request, call).await,
    v1::StartConversationRequest => start(service, request, call).await,
    v1::CreateResumeLinkRequest => create_link(service, request, call).await,
    v1::FindMovedConversationRequest => find_moved(service, request, call).await,
    v1::RedeemResumeLinkRequest => redeem(service, request).await,
});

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

pub(crate) fn require_open(found: &ConversationSummary) -> Result<(), Refusal> {
    match has_ended(found.state()) {
        true => Err(refusal(ErrorReason::ConversationClosed, "the conversation has ended")),
        false => Ok(()),
    }
}

impl Service {
    /// Returns the link for a resume token, or an empty string if no node has a public URL.
    pub(crate) fn resume_url(&self, resume: &Resume) -> String {
        let url = |origin| format!("{origin}/resume#{}", resume.sign(&self.context));
        self.site_urls().first().map(url).unwrap_or_default()
    }

    /// Returns a conversation's routing before the outbox has stored one.
    fn first_routing(&self, found: &ConversationSummary) -> Routing {
        let own = self.route_to(&identity(&found.account, &found.customer));
        let is_streamed = own.is_widget || !found.asynchronous;
        Routing {
            conversation_id: found.conversation_id.clone(),
            account: found.account.clone(),
            customer: found.customer.clone(),
            start_sequence: if is_streamed { found.last_sequence } else { 0 },
            route: (!is_streamed).then_some(own),
            ..Routing::default()
        }
    }

    /// Returns the writes that move a conversation by a person's choice. `is_verified` also directs
    /// the route's messages to the conversation.
    pub(crate) async fn choose_route(
        &self,
        found: &ConversationSummary,
        (to, is_verified): (&Route, bool),
        (cause, by): (RouteChangeCause, &str),
    ) -> Result<Transaction, Refusal> {
        let (cell, id) = locate_conversation(&found.conversation_id)?;
        let stored = self.context.store.get::<Routing>(cell, &id).await?;
        let mut routing = stored
            .as_ref()
            .map_or_else(|| self.first_routing(found), |stored| stored.value.clone());
        if is_verified && !self.claim(&mut routing, to).await? {
            return Err(not_allowed("the customer has another open conversation at that address"));
        }
        // A message that the outbox has not seen yet is older than this choice.
        let heard = self
            .context
            .store
            .get::<crate::stored::Heard>(cell, &crate::model::identity_id(&routing.owner()))
            .await?;
        routing.heard_id = value_or_default(heard.as_ref()).message_id;
        let how = Move { cause, by, queue: &found.queue, last_sequence: found.last_sequence };
        let mut writes = Transaction::default();
        self.change_route(&mut routing, to.clone(), &how, &mut writes);
        writes.create_or_update(stored.as_ref(), &routing);
        writes.put(&Wake::due(&id, &to.account, self.context.now_ms()));
        Ok(writes)
    }

    /// Makes a conversation asynchronous, so that its events reach the outbox.
    pub(crate) async fn keep_waiting(&self, found: &ConversationSummary) -> Result<(), Refusal> {
        if !found.asynchronous {
            let request = KeepWaitingRequest {
                conversation_id: found.conversation_id.clone(),
                request_id: hash(&[&found.conversation_id, "asynchronous"]),
            };
            self.context.api.call_as_system(&request).await?;
        }
        Ok(())
    }

    /// Returns a conversation's current routing.
    async fn current_routing(&self, found: &ConversationSummary) -> Result<Routing, Refusal> {
        let (cell, id) = locate_conversation(&found.conversation_id)?;
        let stored = self.context.store.get::<Routing>(cell, &id).await?;
        Ok(stored.map_or_else(|| self.first_routing(found), |stored| stored.value))
    }
}

async fn get(
    service: &Service,
    request: &v1::GetDeliveryRequest,
    call: &ForwardCall,
) -> Result<v1::GetDeliveryResponse, Refusal> {
    let store = &service.context.store;
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let found = service.context.api.conversation_as_caller(&id, call).await?;
    let latest = Scan {
        reverse: true,
        limit: STATUSES_MAX,
        ..Scan::prefix(Status::KIND, Order::Id, &format!("{id}/"))
    };
    let (routing, progress, statuses) = futures::try_join!(
        service.current_routing(&found),
        store.get::<Progress>(cell, &id),
        store.scan::<Status>(cell, latest),
    )?;
    let status = |stored: service_kit::Stored<Status>| v1::MessageStatus {
        sequence: stored.value.sequence,
        state: stored.value.state,
        reason: stored.value.reason,
    };
    // The rest of the response is useful even if the profile's cell is unreachable.
    let mut alternatives = service.verified_routes(&routing.owner()).await.unwrap_or_default();
    let current = routing.route.as_ref().map_or_else(|| routing.owner(), Route::identity);
    let is_in_widget = routing.route.as_ref().is_none_or(|route| route.is_widget);
    alternatives.retain(|route| route.identity() != current || route.is_widget != is_in_widget);
    let mut response = v1::GetDeliveryResponse {
        sent_through: value_or_default(progress.as_ref()).sequence.max(routing.start_sequence),
        statuses: statuses.items.into_iter().rev().map(status).collect(),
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
    let allowance = service.allowance(cell, &route.identity()).await?;
    response.set_health(service.health(&route.account));
    response.window_ends_wall_ms = allowance.window_end_ms().unwrap_or(0);
    response.replies_left = allowance.replies_left();
    response.text_bytes_max = u32::try_from(allowance.limits.text_bytes_max).unwrap_or(u32::MAX);
    if allowance.limits.templates {
        response.templates = account.settings().templates;
    }
    Ok(response)
}

async fn move_conversation(
    service: &Service,
    request: &v1::MoveConversationRequest,
    call: &ForwardCall,
) -> Result<v1::MoveConversationResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let found = service.context.managed_conversation(&id, call).await?;
    let caller = principal(call)?;
    let by = if caller.display_name.is_empty() { &caller.name } else { &caller.display_name };
    let rule = || async {
        require_open(&found)?;
        let wanted = identity(&request.account, &request.address);
        let routes = service.verified_routes(&identity(&found.account, &found.customer)).await?;
        let to = routes.iter().find(|route| route.identity() == wanted);
        let to = to
            .ok_or_else(|| not_allowed("the address is not a verified identity of the customer"))?;
        if !to.is_widget && !service.is_usable(&to.account) {
            return Err(not_allowed(format!(
                "the channel account {} is down or disabled",
                to.account
            )));
        }
        let writes =
            service.choose_route(&found, (to, true), (RouteChangeCause::Staff, by)).await?;
        if !to.is_widget {
            service.keep_waiting(&found).await?;
        }
        Ok((writes, v1::MoveConversationResponse {}))
    };
    service.context.store.write(call, (cell, &request.request_id), rule).await
}

/// Replaces the placeholders `{{1}}`, `{{2}}` and so on. A value is never searched for placeholders.
fn fill(text: &str, parameters: &[String]) -> Result<String, Refusal> {
    let mut pieces = text.split("{{");
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    let mut needed = 0;
    for piece in pieces {
        let placeholder = piece.split_once("}}");
        match placeholder.and_then(|(number, rest)| Some((number.parse::<usize>().ok()?, rest))) {
            Some((number @ 1.., rest)) => {
                needed = needed.max(number);
                filled += parameters.get(number - 1).map_or("", String::as_str);
                filled += rest;
            }
            _ => filled += &format!("{{{{{piece}"),
        }
    }
    if needed != parameters.len() {
        return Err(field_invalid("parameters", format!("must have {needed} values")));
    }
    validate::max_bytes("parameters", &filled, NOTICE_BYTES_MAX)?;
    Ok(filled.trim().to_owned())
}

async fn send_template(
    service: &Service,
    request: &v1::SendTemplateRequest,
    call: &ForwardCall,
) -> Result<v1::SendTemplateResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let request_id = scoped_id(call, &request.request_id)?;
    let found = service.context.managed_conversation(&id, call).await?;
    let route = service.current_routing(&found).await?.route.filter(|route| !route.is_widget);
    let account = route.and_then(|route| service.control::<Account>(&route.account));
    let account =
        account.ok_or_else(|| not_allowed("the conversation is not on an external channel"))?;
    if !service.connect(&account.name).await?.limits.templates {
        return Err(not_allowed("the conversation's channel has no templates"));
    }
    let mut templates = account.settings().templates.into_iter();
    let template = templates
        .find(|template| template.name == request.name && template.language == request.language);
    let template = template.ok_or_else(|| not_found("template", &request.name))?;
    let text = fill(&template.text, &request.parameters)?;
    let mut writes = Transaction::default();
    writes.put(&Template {
        id: template_id(&id, &text),
        account: account.name,
        name: template.name,
        language: template.language,
        parameters: request.parameters.clone(),
        wall_ms: service.context.now_ms(),
    });
    let notice = PostNoticeRequest { conversation_id: id, request_id, text };
    let writes = service.context.store.attachment(cell, writes);
    service.context.api.call_as_system_with_writes(&notice, writes).await?;
    Ok(v1::SendTemplateResponse {})
}

async fn start(
    service: &Service,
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
            allows(&caller.queues, config.queue.as_str())
                && (*agent == caller.agent || service.context.is_within_sites(caller, agent))
        }
        Role::Agent => *agent == caller.agent,
        Role::Customer | Role::Unspecified => false,
    };
    if !is_allowed {
        return Err(permission_denied(
            "you cannot start a conversation for this agent on this account",
        ));
    }
    let to = identity(&request.account, &request.address);
    if let Some(moved) = service.aliased_routing(&to).await?.filter(|routing| !routing.is_closed) {
        return Ok(v1::StartConversationResponse {
            conversation_id: moved.conversation_id,
            existing: true,
        });
    }
    let open = OpenRequest {
        request_id,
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

async fn create_link(
    service: &Service,
    request: &v1::CreateResumeLinkRequest,
    call: &ForwardCall,
) -> Result<v1::CreateResumeLinkResponse, Refusal> {
    let (_, id) = locate_conversation(&request.conversation_id)?;
    let nonce = scoped_id(call, &request.request_id)?;
    require_open(&service.context.managed_conversation(&id, call).await?)?;
    let resume = Resume::new(&id, &nonce, service.context.now_ms());
    Ok(v1::CreateResumeLinkResponse {
        url: service.resume_url(&resume),
        expires_wall_ms: resume.expires_wall_ms,
    })
}

async fn find_moved(
    service: &Service,
    request: &v1::FindMovedConversationRequest,
    call: &ForwardCall,
) -> Result<v1::FindMovedConversationResponse, Refusal> {
    let caller = principal(call)?;
    let nonce = scoped_id(call, &request.request_id)?;
    let visitor = identity(&caller.account, &caller.name);
    let moved = match caller.verified {
        true => service.aliased_routing(&visitor).await?,
        false => None,
    };
    let is_here = |routing: &Routing| {
        !routing.is_closed && routing.route().is_widget && routing.route().identity() == visitor
    };
    let Some(moved) = moved.filter(is_here) else {
        return Ok(v1::FindMovedConversationResponse::default());
    };
    Ok(v1::FindMovedConversationResponse {
        token: Resume::new(&moved.conversation_id, &nonce, service.context.now_ms())
            .sign(&service.context),
        from_display_name: service.display_name(&moved.account),
    })
}

async fn redeem(
    service: &Service,
    request: &v1::RedeemResumeLinkRequest,
) -> Result<v1::RedeemResumeLinkResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let resume = Resume::verify(&service.context, &request.token)?;
    let store = &service.context.store;
    let (cell, id) = locate_conversation(&resume.conversation_id)?;
    let found = service.context.api.conversation_as_system(&id).await?;
    let issuer = service.context.links.visitor_tokens.get()?;
    let owner = identity(&found.account, &found.customer);
    let fallbacks =
        service.control::<Account>(&found.account).unwrap_or_default().settings().fallback_accounts;
    let mut accounts = std::iter::once(&found.account).chain(&fallbacks);
    let widget_account =
        accounts.find(|account| service.control::<Account>(account).is_none()).cloned();
    let redeemed = Redeemed {
        id: format!("{id}/{}", resume.nonce),
        request_id: request.request_id.clone(),
        // A repeated announcement has the same nonce and a later expiry.
        expires_wall_ms: resume.expires_wall_ms + crate::model::WEEK_MS,
    };
    for _ in 0..ATTEMPTS_MAX {
        match store.get::<Redeemed>(cell, &redeemed.id).await? {
            Some(earlier) if earlier.value.request_id == request.request_id => {}
            Some(_) => return Err(invalid_link()),
            None => {
                let mut writes = Transaction::default();
                let current = service.current_routing(&found).await?.route;
                if let Some(current) = current.filter(|_| !has_ended(found.state())) {
                    let own = Route {
                        display_name: "Web".to_owned(),
                        is_widget: true,
                        ..service.route_to(&owner)
                    };
                    let to = if current.is_widget { current } else { own };
                    writes = service
                        .choose_route(&found, (&to, false), (RouteChangeCause::Customer, ""))
                        .await?;
                }
                writes.create(&redeemed);
                if store.commit(cell, writes).await?.is_none() {
                    continue;
                }
            }
        }
        let (visitor_token, expires_wall_ms) = issuer.issue(&owner, &id)?;
        return Ok(v1::RedeemResumeLinkResponse {
            visitor_token,
            expires_wall_ms,
            conversation_id: id,
            account: found.account,
            widget_account: widget_account.unwrap_or_default(),
        });
    }
    Err(contended())
}
