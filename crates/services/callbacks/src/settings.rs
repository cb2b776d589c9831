//! Stores each channel account's settings, and decides what the account offers.

use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{RefusalExt as _, field_invalid, no_routing_config, refusal};
use requests::methods::Handlers;
use requests::validate;
use service_kit::{CONTROL_GROUP, Entity, ServiceContext, Transaction};
use types::ids::{AccountId, QueueId};
use types::routing_config::ChannelAccountConfig;

use crate::stored::Settings;
use crate::v1;

impl Entity for Settings {
    const KIND: &'static str = "callback_settings";

    fn id(&self) -> String {
        self.account.clone()
    }
}

pub(crate) fn declare(handlers: &mut Handlers<ServiceContext>) {
    handlers.add::<v1::GetCallbackSettingsRequest>(|context, request, _| {
        Box::pin(get(context, request))
    });
    handlers.add::<v1::SetCallbackSettingsRequest>(|context, request, call| {
        Box::pin(set(context, request, call))
    });
}

/// What the customers of an account and queue may ask for at this moment.
pub(crate) struct Offer {
    pub(crate) phone: bool,
    /// The account that sends the replies, if customers may leave a message.
    pub(crate) email_account: Option<String>,
    /// True during an incident that offers callbacks, and while the queue is closed.
    pub(crate) is_suggested: bool,
}

/// Returns the offer according to the local replica.
pub(crate) fn offer(
    context: &ServiceContext,
    account: &str,
    queue: &str,
) -> Result<Offer, Refusal> {
    let stored = context.store.local_control().get::<Settings>(account)?;
    let settings = stored.map(|stored| stored.value).unwrap_or_default();
    let in_incident = (context.links.incidents.get()?).offers_callback(account, queue);
    let can_reply = !settings.email_account.is_empty()
        && check_email_account(context, account, &settings.email_account).is_ok();
    Ok(Offer {
        phone: settings.phone || in_incident,
        email_account: can_reply.then_some(settings.email_account),
        is_suggested: in_incident || is_closed(context, queue).unwrap_or(false),
    })
}

/// Returns whether a queue is outside its opening hours, or `None` if it has none.
fn is_closed(context: &ServiceContext, queue: &str) -> Option<bool> {
    let config = context.cluster.routing_config()?;
    let queue = config.queues.get(&QueueId::new(queue).ok()?)?;
    let hours = router::parse_hours(config.hours.get(queue.hours.as_ref()?)?).ok()?;
    Some(!hours.at(context.env.clock.now_ms()).is_open())
}

/// Returns a channel account from the routing configuration.
pub(crate) fn find_account(
    context: &ServiceContext,
    account: &str,
) -> Result<ChannelAccountConfig, Refusal> {
    let config = (context.cluster.routing_config()).ok_or_else(no_routing_config)?;
    let id = AccountId::new(account).ok();
    let found = id.and_then(|id| config.channel_accounts.get(&id).cloned());
    found.ok_or_else(|| {
        let message = format!("the channel account {account} is not in the routing configuration");
        refusal(ErrorReason::AccountNotFound, message).with("account", account)
    })
}

/// Checks that `email_account` can send the replies to the customers of `account`.
fn check_email_account(
    context: &ServiceContext,
    account: &str,
    email_account: &str,
) -> Result<(), Refusal> {
    let field = "settings.email_account";
    let residency = find_account(context, account)?.residency;
    if find_account(context, email_account)?.residency != residency {
        return Err(field_invalid(field, "has a different data residency"));
    }
    match context.links.channels.get()?.info(email_account) {
        Some(info) if info.is_email => Ok(()),
        _ => Err(field_invalid(field, "has no email adapter")),
    }
}

async fn get(
    context: &ServiceContext,
    request: &v1::GetCallbackSettingsRequest,
) -> Result<v1::GetCallbackSettingsResponse, Refusal> {
    let account = &request.account;
    let store = &context.store;
    validate::name("account", account)?;
    let (settings, revision) = match store.get::<Settings>(CONTROL_GROUP, account).await? {
        Some(stored) => (stored.value, stored.revision),
        None => find_account(context, account).map(|_| (Settings::default(), 0))?,
    };
    let settings =
        Some(v1::CallbackSettings { phone: settings.phone, email_account: settings.email_account });
    Ok(v1::GetCallbackSettingsResponse { settings, revision })
}

async fn set(
    context: &ServiceContext,
    request: &v1::SetCallbackSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetCallbackSettingsResponse, Refusal> {
    let account = &request.account;
    let store = &context.store;
    validate::name("account", account)?;
    let given = request.settings.as_ref();
    let given = given.ok_or_else(|| field_invalid("settings", "is required"))?;
    validate::name_or_empty("settings.email_account", &given.email_account)?;
    let settings = Settings {
        account: account.clone(),
        phone: given.phone,
        email_account: given.email_account.clone(),
    };
    let rule = || async {
        find_account(context, account)?;
        if !settings.email_account.is_empty() {
            check_email_account(context, account, &settings.email_account)?;
        }
        let read = store.get::<Settings>(CONTROL_GROUP, account).await?;
        if read.as_ref().map_or(0, |read| read.revision) != request.revision {
            let message = "the callback settings have changed; read them and try again";
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), &settings);
        Ok((writes, v1::SetCallbackSettingsResponse {}))
    };
    let target = (CONTROL_GROUP, request.request_id.as_str());
    store.write(call, target, rule).await
}
