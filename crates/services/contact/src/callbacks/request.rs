//! Offers callbacks to customers, and accepts their requests.
//!
//! Invariant: every step of a request is idempotent, and the callback is stored last. A retry
//! therefore either completes the earlier attempt or returns its response.

use kit::block_list::Blocked;
use kit::{
    Entity as _, Event, Reference, Scan, ServiceContext, Transaction, has_ended, not_allowed,
    principal,
};
use platform::outbound::phone::{self, Plans, Tariff};
use ports::requests::access::customer_access::CustomerAccess;
use ports::requests::errors::{exhausted, field_invalid, permission_denied, refusal};
use ports::requests::{limits, normalize, validate};
use proto_api::v1::{
    ConversationSummary, ErrorReason, GetTranscriptRequest, KeepWaitingRequest, OpenRequest,
    Principal, Refusal, Role, SendRequest,
};
use proto_internal::raft::v1::ForwardCall;

use crate::callbacks::lifecycle::{account_key, number_key};
use crate::callbacks::settings::offer;
use crate::callbacks::stored::Callback;
use crate::callbacks::{Callbacks, v1};

/// Maximum number of open callbacks from an account's anonymous visitors.
pub(crate) const ANONYMOUS_PER_ACCOUNT_MAX: usize = 500;
/// Maximum number of open callbacks from anonymous visitors to one number, in an account's cells.
pub(crate) const ANONYMOUS_PER_NUMBER_MAX: usize = 3;
/// The delay before the first check that the conversation is still open.
const FIRST_CHECK_MS: u64 = 60_000;

kit::declare_handlers!(|service: &Callbacks, request, call| {
    v1::GetCallbackOfferRequest => get_offer(service, request, call).await,
    v1::RequestCallbackRequest where cell = expected_cell(&service.context, request, call)
        => request_callback(service, request, call).await,
});

/// Returns the cell of the conversation that a request names, or of the one that it will open.
fn expected_cell(
    context: &ServiceContext,
    request: &v1::RequestCallbackRequest,
    call: &ForwardCall,
) -> Option<u32> {
    if !request.conversation_id.is_empty() {
        return kit::conversation_cell(&request.conversation_id);
    }

    let (account, customer) = match CustomerAccess::of(call.principal.as_deref()).ok()? {
        CustomerAccess::Only(caller) => (&caller.account, &caller.name),
        CustomerAccess::Any => (&request.account, &request.customer),
    };
    context.cluster.cell_for_customer(account, customer).ok()
}

async fn get_offer(
    service: &Callbacks,
    request: &v1::GetCallbackOfferRequest,
    call: &ForwardCall,
) -> Result<v1::GetCallbackOfferResponse, Refusal> {
    let context = &service.context;
    let mut response = v1::GetCallbackOfferResponse::default();
    let offer = if request.conversation_id.is_empty() {
        let account = &principal(call)?.account;
        let queue = context.channel_account(account)?.queue;
        offer(service, account, queue.as_str())?
    } else {
        let (cell, found) = owned(context, &request.conversation_id, call).await?;
        let stored = context.store.get::<Callback>(cell, &found.conversation_id);
        response.callback = stored.await?.map(|stored| for_customer(stored.value));
        if has_ended(found.state()) {
            return Ok(response);
        }
        response.suggested = found.callback_offered
            || service.regions.offers_callback(&found.account, found.waited_ms);
        offer(service, &found.account, &found.queue)?
    };
    response.phone = offer.phone;
    response.suggested |= offer.is_suggested;
    response.suggested &= response.phone;
    Ok(response)
}

/// Returns a conversation whose customer the caller may act for, and its cell.
async fn owned(
    context: &ServiceContext,
    id: &str,
    call: &ForwardCall,
) -> Result<(u32, ConversationSummary), Refusal> {
    let id = validate::conversation(id)?;
    if let CustomerAccess::Only(_) = CustomerAccess::of(call.principal.as_deref())? {
        let read = GetTranscriptRequest {
            conversation_id: id.to_string(),
            page_size: 1,
            ..GetTranscriptRequest::default()
        };
        context.api.call_as_caller(&read, call).await?;
    }
    Ok((id.cell.0, context.api.conversation_as_system(&id.to_string()).await?))
}

async fn request_callback(
    service: &Callbacks,
    request: &v1::RequestCallbackRequest,
    call: &ForwardCall,
) -> Result<v1::RequestCallbackResponse, Refusal> {
    let store = &service.context.store;
    let requested = match store.remembered(call, &request.request_id).await? {
        Some(earlier) => earlier,
        None => create(service, request, call).await?,
    };
    let read = async {
        let (cell, id) = kit::locate_conversation(&requested.id)?;
        store.get::<Callback>(cell, &id).await
    };
    let callback = store.read_back(read).await?.map(|stored| for_customer(stored.value));
    Ok(v1::RequestCallbackResponse { conversation_id: requested.id, callback })
}

fn for_customer(callback: Callback) -> v1::Callback {
    v1::Callback { queue: String::new(), ..callback.into() }
}

/// Stores a callback, and returns a reference to its conversation.
async fn create(
    service: &Callbacks,
    request: &v1::RequestCallbackRequest,
    call: &ForwardCall,
) -> Result<Reference, Refusal> {
    let context = &service.context;
    let attempt = Attempt {
        service,
        request: normalized(context, request).await?,
        call,
        caller: principal(call)?,
    };
    let id = if request.conversation_id.is_empty() {
        attempt.open().await?
    } else {
        request.conversation_id.clone()
    };
    let (cell, found) = owned(context, &id, call).await?;
    let rule = || async {
        attempt.keep_waiting(&found).await?;
        Ok((attempt.writes(cell, &found).await?, Reference::to(&found.conversation_id)))
    };
    context.store.write(call, cell, &request.request_id, rule).await
}

/// Validates a request, and brings its number into the form in which it is compared.
async fn normalized(
    context: &ServiceContext,
    request: &v1::RequestCallbackRequest,
) -> Result<v1::RequestCallbackRequest, Refusal> {
    validate::request_id(&request.request_id)?;
    if request.conversation_id.is_empty() {
        validate::text(&request.text)?;
    } else {
        validate::text_or_empty(&request.text)?;
    }
    let display_name = normalize::metadata(&request.display_name);
    validate::max_bytes("display_name", &display_name, limits::SHORT_BYTES_MAX)?;
    let typed = normalize::typed_customer(&request.phone);
    let job = move |plans: &Plans| check_number(plans, &typed);
    let phone = phone::with_plans(&context.env.compute, job).await?;
    Ok(v1::RequestCallbackRequest { phone, display_name, ..request.clone() })
}

/// Returns a number in E.164, unless it is malformed or known to be costly.
fn check_number(plans: &Plans, typed: &str) -> Result<String, Refusal> {
    let problem = "must be in international format, such as +49 69 1234567";
    let number = plans.international(typed).ok_or_else(|| field_invalid("phone", problem))?;
    // An agent may call back from a phone that the rules for outbound calls do not cover.
    if plans.tariff(&number) == Tariff::Special {
        return Err(field_invalid("phone", "must not be a premium or other special number"));
    }
    Ok(number)
}

/// One call of `RequestCallback`.
struct Attempt<'a> {
    service: &'a Callbacks,
    request: v1::RequestCallbackRequest,
    call: &'a ForwardCall,
    caller: &'a Principal,
}

impl Attempt<'_> {
    fn is_anonymous(&self) -> bool {
        self.caller.role() == Role::Customer && !self.caller.verified
    }

    /// Opens a conversation with the customer's message. A customer makes the call themselves, so
    /// that it needs their consent and counts against their budgets.
    async fn open(&self) -> Result<String, Refusal> {
        let context = &self.service.context;
        let request = &self.request;
        let open = normalize::open(OpenRequest {
            request_id: request.request_id.clone(),
            account: request.account.clone(),
            customer: self
                .service
                .customers
                .identity(&request.account, &request.customer)
                .await
                .customer,
            display_name: request.display_name.clone(),
            language: request.language.clone(),
            text: request.text.clone(),
            consent: request.consent.clone(),
            ..OpenRequest::default()
        });
        let mut open = CustomerAccess::of(Some(self.caller))?.bind_open(open)?;
        open.asynchronous = true;
        open.skip_bot = true;
        validate::open(&open)?;
        let account = context.channel_account(&open.account)?;
        let admits_anonymous = context.cluster.routing_config().is_some_and(|config| {
            let channel = config.channels.get(&account.channel);
            channel.is_some_and(|channel| channel.anonymous_visitors)
        });
        if self.is_anonymous() && !admits_anonymous {
            let message = "the account's channel does not admit anonymous visitors";
            return Err(permission_denied(message));
        }
        let cell = (context.cluster).cell_for_customer(&open.account, &open.customer)?;
        if self.is_anonymous() {
            context.store.check_room_for_anonymous(cell)?;
        }
        self.admit(&open.account, &open.customer, account.queue.as_str()).await?;
        let opened = if self.caller.role() == Role::Customer {
            context.api.call_as_caller(&open, self.call).await?
        } else {
            context.api.call_as_system(&open).await?
        };
        Ok(opened.conversation_id)
    }

    /// Checks that the account offers calls, and that an anonymous visitor is within the limits.
    /// Concurrent requests can exceed a limit by their own number.
    async fn admit(&self, account: &str, customer: &str, queue: &str) -> Result<(), Refusal> {
        if !offer(self.service, account, queue)?.phone {
            let message = format!("the channel account {account} does not offer phone callbacks");
            return Err(not_allowed(message));
        }
        if self.service.context.is_blocked(Blocked::Phone(&self.request.phone)) {
            return Err(not_allowed("this phone number cannot be called back"));
        }
        if !self.is_anonymous() {
            return Ok(());
        }
        for (key, limit) in [
            (number_key(&self.request.phone), ANONYMOUS_PER_NUMBER_MAX),
            (account_key(account), ANONYMOUS_PER_ACCOUNT_MAX),
        ] {
            let scan = Scan::index_key(Callback::KIND, &key);
            let open = self.service.context.scan_account::<Callback>(account, scan).await?;
            let others = open.iter().filter(|callback| callback.value.customer != customer);
            if others.count() >= limit {
                return Err(exhausted("open callbacks", limit));
            }
        }
        Ok(())
    }

    /// Keeps the conversation in its queue, with the customer's message.
    async fn keep_waiting(&self, found: &ConversationSummary) -> Result<(), Refusal> {
        let context = &self.service.context;
        let request = &self.request;
        let id = &found.conversation_id;
        if has_ended(found.state()) {
            let message = "the conversation has ended; request a callback without its ID";
            return Err(refusal(ErrorReason::ConversationClosed, message));
        }
        // A request that has opened a conversation was admitted then, and has delivered its text.
        let has_opened = request.conversation_id.is_empty();
        if !has_opened {
            self.admit(&found.account, &found.customer, &found.queue).await?;
        }
        if !found.asynchronous {
            let keep = KeepWaitingRequest {
                conversation_id: id.clone(),
                request_id: context.env.random.uuid(),
            };
            context.api.call_as_system(&keep).await?;
        }
        if !has_opened && !request.text.is_empty() {
            let send = SendRequest {
                conversation_id: id.clone(),
                request_id: request.request_id.clone(),
                text: request.text.clone(),
                ..SendRequest::default()
            };
            context.api.call_as_caller(&send, self.call).await?;
        }
        Ok(())
    }

    /// Returns the writes that store the callback and report it.
    async fn writes(&self, cell: u32, found: &ConversationSummary) -> Result<Transaction, Refusal> {
        let request = &self.request;
        let id = &found.conversation_id;
        let now_ms = self.service.context.now_ms();
        let read = self.service.context.store.get::<Callback>(cell, id).await?;
        let earlier = read.as_ref().map(|stored| stored.value.clone()).unwrap_or_default();
        let or = |given: &str, other: &str| if given.is_empty() { other } else { given }.to_owned();
        let verified_name =
            if self.caller.verified { self.caller.display_name.as_str() } else { "" };
        let known_name = or(&earlier.display_name, &found.customer_display_name);
        let callback = Callback {
            conversation_id: id.clone(),
            account: found.account.clone(),
            customer: found.customer.clone(),
            phone: request.phone.clone(),
            display_name: or(verified_name, &or(&request.display_name, &known_name)),
            queue: found.queue.clone(),
            site: found.site.clone(),
            anonymous: self.is_anonymous() || earlier.anonymous,
            requested_wall_ms: (read.as_ref())
                .map_or(now_ms, |stored| stored.value.requested_wall_ms),
            check_wall_ms: now_ms + FIRST_CHECK_MS,
            expires_wall_ms: 0,
        };
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), &callback);
        if callback.phone != earlier.phone {
            writes.event(self.event(found));
        }
        Ok(writes)
    }

    /// Returns the event for the feed, which contains neither the number nor the customer's ID.
    fn event(&self, found: &ConversationSummary) -> Event {
        let data = [("queue", found.queue.as_str()), ("account", found.account.as_str())];
        let synthetic = found.synthetic.then_some(("synthetic", "true"));
        let data = data.into_iter().chain(synthetic);
        Event {
            kind: "callback.requested".to_owned(),
            subject: found.conversation_id.clone(),
            principal: match self.caller.role() {
                Role::Customer => "customer".to_owned(),
                _ => self.caller.label(),
            },
            data: Vec::from_iter(data.map(|(name, value)| (name.to_owned(), value.to_owned()))),
        }
    }
}
