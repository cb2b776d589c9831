//! Stores each channel account's settings, and decides what the account offers.

use kit::{CONTROL_GROUP, ServiceContext, Stored, queue_hours};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::callbacks::stored::Settings;
use crate::callbacks::{Callbacks, v1};

impl kit::Settings for Settings {
    const KIND: &'static str = "callback_settings";

    fn scope(&self) -> &str {
        &self.account
    }
}

kit::record_kind!(Settings);

kit::declare_handlers!(|service: &Callbacks, request, call| {
    v1::GetCallbackSettingsRequest => get(&service.context, request).await,
    v1::SetCallbackSettingsRequest => set(&service.context, request, call).await,
});

/// What the customers of an account and queue may ask for at this moment.
pub(crate) struct Offer {
    pub(crate) phone: bool,
    /// True during an incident that offers callbacks, and while the queue is closed.
    pub(crate) is_suggested: bool,
}

/// Returns the offer according to the local replica.
pub(super) fn offer(service: &Callbacks, account: &str, queue: &str) -> Result<Offer, Refusal> {
    let context = &service.context;
    let settings = context.store.local_settings::<Settings>(account)?;
    let in_incident = service.incidents.offers_callback(account, queue);
    Ok(Offer {
        phone: settings.phone || in_incident,
        is_suggested: in_incident || is_closed(context, queue).unwrap_or(false),
    })
}

/// Returns whether a queue is outside its opening hours, or `None` if it has none.
fn is_closed(context: &ServiceContext, queue: &str) -> Option<bool> {
    let config = context.cluster.routing_config()?;
    let hours = queue_hours(&config, queue)?;
    Some(!hours.at(context.now_ms()).is_open())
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
    let settings = Some(v1::CallbackSettings { phone: settings.phone });
    Ok(v1::GetCallbackSettingsResponse { settings, revision })
}

async fn set(
    context: &ServiceContext,
    request: &v1::SetCallbackSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetCallbackSettingsResponse, Refusal> {
    let account = &request.account;
    let store = &context.store;
    let phone = request.settings.as_ref().is_some_and(|given| given.phone);
    let settings = Settings { account: account.clone(), phone };
    let rule = || async {
        context.channel_account(account)?;
        let writes = store.replace(&settings, request.revision).await?;
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let read = v1::GetCallbackSettingsRequest { account: account.clone() };
    let shown = store.read_back(get(context, &read)).await?;
    Ok(v1::SetCallbackSettingsResponse { settings: shown.settings, revision: shown.revision })
}
