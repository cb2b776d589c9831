//! Stores each channel account's settings, and decides what the account offers.

use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::field_invalid;
use service_kit::{CONTROL_GROUP, ServiceContext, Stored, queue_hours};

use crate::stored::Settings;
use crate::v1;

impl service_kit::Settings for Settings {
    const KIND: &'static str = "callback_settings";

    fn scope(&self) -> &str {
        &self.account
    }
}

service_kit::declare_handlers!(|context: &ServiceContext, request, call| {
    v1::GetCallbackSettingsRequest => get(context, request).await,
    v1::SetCallbackSettingsRequest => set(context, request, call).await,
});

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
    let settings = context.store.local_settings::<Settings>(account)?;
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
    let hours = queue_hours(&config, queue)?;
    Some(!hours.at(context.now_ms()).is_open())
}

/// Checks that `email_account` can send the replies to the customers of `account`.
fn check_email_account(
    context: &ServiceContext,
    account: &str,
    email_account: &str,
) -> Result<(), Refusal> {
    let field = "settings.email_account";
    let residency = context.channel_account(account)?.residency;
    if context.channel_account(email_account)?.residency != residency {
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
    let Stored { value: settings, revision } = store.settings::<Settings>(account).await?;
    if revision == 0 {
        context.channel_account(account)?;
    }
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
    let given = &request.settings.clone().unwrap_or_default();
    let settings = Settings {
        account: account.clone(),
        phone: given.phone,
        email_account: given.email_account.clone(),
    };
    let rule = || async {
        context.channel_account(account)?;
        if !settings.email_account.is_empty() {
            check_email_account(context, account, &settings.email_account)?;
        }
        let writes = store.replace(&settings, request.revision).await?;
        Ok((writes, v1::SetCallbackSettingsResponse {}))
    };
    let target = (CONTROL_GROUP, request.request_id.as_str());
    store.write(call, target, rule).await
}
