//! Stores each channel account's settings.

use std::sync::Arc;

use kit::Stored;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use types::routing_config::ChannelAccountConfig;

use crate::surveys::stored::Settings;
use crate::surveys::{Surveys, v1};

impl kit::Settings for Settings {
    const KIND: &'static str = "survey_settings";

    fn scope(&self) -> &str {
        &self.account
    }

    fn defaults() -> Self {
        Self { invitation_interval_hours: 24, follow_up_score_max: 2, ..Self::default() }
    }
}

kit::record_kind!(Settings);

kit::declare_handlers!(|service: &Arc<Surveys>, request, call| {
    v1::GetSurveySettingsRequest => get(service, request).await,
    v1::SetSurveySettingsRequest => set(service, request, call).await,
});

impl Surveys {
    /// Returns an account's settings from the local replica.
    pub(crate) fn settings(&self, account: &str) -> Result<Settings, Refusal> {
        self.context.store.local_settings(account)
    }

    /// Returns a channel account from the routing configuration.
    pub(crate) fn account(&self, account: &str) -> Result<Option<ChannelAccountConfig>, Refusal> {
        Ok(kit::account_config(&*self.context.routing_config()?, account).cloned())
    }
}

async fn get(
    service: &Surveys,
    request: &v1::GetSurveySettingsRequest,
) -> Result<v1::GetSurveySettingsResponse, Refusal> {
    service.context.channel_account(&request.account)?;
    let store = &service.context.store;
    let Stored { value: settings, revision } = store.settings::<Settings>(&request.account).await?;
    let settings = Some(v1::SurveySettings {
        invitations: settings.invitations,
        invitation_interval_hours: settings.invitation_interval_hours,
        follow_up_score_max: settings.follow_up_score_max,
    });
    Ok(v1::GetSurveySettingsResponse { settings, revision })
}

async fn set(
    service: &Surveys,
    request: &v1::SetSurveySettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetSurveySettingsResponse, Refusal> {
    let account = &request.account;
    let context = &service.context;
    service.context.channel_account(account)?;
    let given = request.settings.unwrap_or_default();
    if given.invitations && service.channels.info(account).is_none() {
        let problem = "needs an account with an adapter; the widget asks its customers itself";
        return Err(field_invalid("settings.invitations", problem));
    }
    let settings = Settings {
        account: account.clone(),
        invitations: given.invitations,
        invitation_interval_hours: given.invitation_interval_hours,
        follow_up_score_max: given.follow_up_score_max,
    };
    context.store.set_settings(call, &request.request_id, &settings, request.revision).await?;
    let read = v1::GetSurveySettingsRequest { account: account.clone() };
    let shown = context.store.read_back(get(service, &read)).await?;
    Ok(v1::SetSurveySettingsResponse { settings: shown.settings, revision: shown.revision })
}
