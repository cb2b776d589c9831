//! Stores the forms and the sampling rules in the control group.

use std::sync::Arc;

use kit::{is_unlimited, principal, require};
use ports::requests::errors::permission_denied;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::quality::Reviews;
use crate::quality::stored::StoredQualitySettings;
use crate::quality::v1::{self, QualitySettings};

pub(crate) const SETTINGS_ID: &str = "settings";

impl kit::Settings for StoredQualitySettings {
    const KIND: &'static str = "quality_settings";

    fn scope(&self) -> &str {
        SETTINGS_ID
    }

    fn defaults() -> Self {
        Self { settings: Some(QualitySettings::initial()) }
    }
}

kit::record_kind!(StoredQualitySettings);

kit::declare_handlers!(|service: &Arc<Reviews>, request, call| {
    v1::GetQualitySettingsRequest => get(service).await,
    v1::SetQualitySettingsRequest => set(service, request, call).await,
});

impl Reviews {
    /// Returns the settings from the local replica.
    pub(crate) fn settings(&self) -> Result<QualitySettings, Refusal> {
        let stored = self.context.store.local_settings::<StoredQualitySettings>(SETTINGS_ID)?;
        Ok(stored.settings.unwrap_or_default())
    }
}

async fn get(service: &Reviews) -> Result<v1::GetQualitySettingsResponse, Refusal> {
    let read = service.context.store.settings::<StoredQualitySettings>(SETTINGS_ID).await?;
    Ok(v1::GetQualitySettingsResponse { settings: read.value.settings, revision: read.revision })
}

async fn set(
    service: &Reviews,
    request: &v1::SetQualitySettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetQualitySettingsResponse, Refusal> {
    let caller = principal(call)?;
    let store = &service.context.store;
    if !is_unlimited(caller) {
        let problem = "the quality settings apply to all sites and queues, but you are limited";
        return Err(permission_denied(problem));
    }
    let given = &request.settings.clone().unwrap_or_default();
    given.check()?;
    // If these are not the settings that the caller has read, the write fails.
    let previous = store.settings::<StoredQualitySettings>(SETTINGS_ID).await?.value;
    let previous = previous.settings.unwrap_or_default();
    require(
        [0, previous.retention_days].contains(&given.retention_days),
        "settings.retention_days",
        "cannot be changed, because reviews have the retention period of reports",
    )?;
    let mut settings = QualitySettings { retention_days: previous.retention_days, ..given.clone() };
    settings.set_versions(&previous);
    let record = StoredQualitySettings { settings: Some(settings) };
    store.set_settings(call, &request.request_id, &record, request.revision).await?;
    let shown = store.read_back(get(service)).await?;
    Ok(v1::SetQualitySettingsResponse { settings: shown.settings, revision: shown.revision })
}
