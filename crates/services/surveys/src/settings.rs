//! Stores each channel account's settings.

use std::sync::Arc;

use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{RefusalExt as _, field_invalid, no_routing_config, refusal};
use requests::methods::Handlers;
use requests::validate;
use service_kit::{CONTROL_GROUP, Entity, Transaction};
use types::ids::AccountId;
use types::routing_config::ChannelAccountConfig;

use crate::model::GOOD_SCORE_MIN;
use crate::stored::Settings;
use crate::{Surveys, v1};

const INTERVAL_HOURS_MAX: u32 = 90 * 24;
const DEFAULTS: Settings = Settings {
    account: String::new(),
    invitations: false,
    invitation_interval_hours: 24,
    follow_up_score_max: 2,
};

impl Entity for Settings {
    const KIND: &'static str = "survey_settings";

    fn id(&self) -> String {
        self.account.clone()
    }
}

pub(crate) fn declare(handlers: &mut Handlers<Arc<Surveys>>) {
    handlers
        .add::<v1::GetSurveySettingsRequest>(|service, request, _| Box::pin(get(service, request)));
    handlers.add::<v1::SetSurveySettingsRequest>(|service, request, call| {
        Box::pin(set(service, request, call))
    });
}

impl Surveys {
    /// Returns an account's settings from the local replica.
    pub(crate) fn settings(&self, account: &str) -> Result<Settings, Refusal> {
        let stored = self.context.store.local_control().get(account)?;
        Ok(stored.map_or(DEFAULTS, |stored| stored.value))
    }

    /// Returns a channel account from the routing configuration.
    pub(crate) fn account(&self, account: &str) -> Result<Option<ChannelAccountConfig>, Refusal> {
        let config = (self.context.cluster.routing_config()).ok_or_else(no_routing_config)?;
        let id = AccountId::new(account).ok();
        Ok(id.and_then(|id| config.channel_accounts.get(&id).cloned()))
    }

    fn require_account(&self, account: &str) -> Result<(), Refusal> {
        validate::name("account", account)?;
        self.account(account)?.map(drop).ok_or_else(|| {
            let message = format!("the channel account {account} does not exist");
            refusal(ErrorReason::AccountNotFound, message).with("account", account)
        })
    }
}

async fn get(
    service: &Surveys,
    request: &v1::GetSurveySettingsRequest,
) -> Result<v1::GetSurveySettingsResponse, Refusal> {
    service.require_account(&request.account)?;
    let store = &service.context.store;
    let stored = store.get(CONTROL_GROUP, &request.account).await?;
    let (settings, revision) =
        stored.map_or((DEFAULTS, 0), |stored| (stored.value, stored.revision));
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
    service.require_account(account)?;
    let given = (request.settings).ok_or_else(|| field_invalid("settings", "is required"))?;
    if given.invitation_interval_hours > INTERVAL_HOURS_MAX {
        let problem = format!("must be at most {INTERVAL_HOURS_MAX}");
        return Err(field_invalid("settings.invitation_interval_hours", problem));
    }
    if given.follow_up_score_max >= GOOD_SCORE_MIN {
        let problem = format!("must be less than {GOOD_SCORE_MIN}");
        return Err(field_invalid("settings.follow_up_score_max", problem));
    }
    if given.invitations && context.links.channels.get()?.info(account).is_none() {
        let problem = "needs an account with an adapter; the widget asks its customers itself";
        return Err(field_invalid("settings.invitations", problem));
    }
    let settings = Settings {
        account: account.clone(),
        invitations: given.invitations,
        invitation_interval_hours: given.invitation_interval_hours,
        follow_up_score_max: given.follow_up_score_max,
    };
    let rule = || async {
        let read = (context.store.get::<Settings>(CONTROL_GROUP, account)).await?;
        if read.as_ref().map_or(0, |read| read.revision) != request.revision {
            let message = "the survey settings have changed; read them and try again";
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), &settings);
        Ok((writes, v1::SetSurveySettingsResponse {}))
    };
    let target = (CONTROL_GROUP, request.request_id.as_str());
    context.store.write(call, target, rule).await
}
