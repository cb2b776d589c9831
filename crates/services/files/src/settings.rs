//! The limits for files: size and types.

use std::collections::BTreeSet;
use std::sync::Arc;

use kit::{Stored, not_allowed};
use ports::requests::errors::{RefusalExt as _, field_invalid, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::stored::Settings;
use crate::{Files, SIZE_BYTES_MAX, content, v1};

const SETTINGS_ID: &str = "attachments";

impl kit::Settings for Settings {
    const KIND: &'static str = "attachment_settings";

    fn scope(&self) -> &str {
        SETTINGS_ID
    }

    fn defaults() -> Self {
        Self { size_bytes_max: SIZE_BYTES_MAX, allowed_types: Vec::new() }
    }
}

kit::record_kind!(Settings);

impl Settings {
    /// Refuses a file of this size unless it is allowed.
    pub(crate) fn check_size(&self, bytes: u64) -> Result<(), Refusal> {
        let limit = self.size_bytes_max;
        if limit == 0 {
            return Err(not_allowed("attachments are disabled"));
        }
        check_size(bytes, limit)
    }
}

/// Refuses an empty file, and one with more than `limit` bytes.
pub(crate) fn check_size(bytes: u64, limit: u64) -> Result<(), Refusal> {
    if bytes == 0 {
        return Err(not_allowed("the file is empty"));
    }
    if bytes > limit {
        let message = format!("the file has {bytes} bytes, but the limit is {limit}");
        let refused = refusal(ErrorReason::MessageTooLarge, message);
        return Err(refused.with("bytes", bytes).with("limitBytes", limit));
    }
    Ok(())
}

kit::declare_handlers!(|service: &Arc<Files>, request, call| {
    v1::GetAttachmentSettingsRequest => get(service).await,
    v1::SetAttachmentSettingsRequest => set(service, request, call).await,
});

impl Files {
    /// Returns the settings from the local replica.
    pub(crate) fn settings(&self) -> Result<Settings, Refusal> {
        self.context.store.local_settings(SETTINGS_ID)
    }
}

async fn get(service: &Files) -> Result<v1::GetAttachmentSettingsResponse, Refusal> {
    let read = service.context.store.get_or_local::<Settings>(SETTINGS_ID).await?;
    let Stored { value: found, revision } = Stored::or_defaults(read);
    let settings = Some(v1::AttachmentSettings {
        size_bytes_max: found.size_bytes_max,
        allowed_types: found.allowed_types,
    });
    Ok(v1::GetAttachmentSettingsResponse { settings, revision })
}

async fn set(
    service: &Files,
    request: &v1::SetAttachmentSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetAttachmentSettingsResponse, Refusal> {
    let settings = validate(&request.settings.clone().unwrap_or_default())?;
    let store = &service.context.store;
    store.set_settings(call, &request.request_id, &settings, request.revision).await?;
    let shown = store.read_back(get(service)).await?;
    Ok(v1::SetAttachmentSettingsResponse { settings: shown.settings, revision: shown.revision })
}

fn validate(given: &v1::AttachmentSettings) -> Result<Settings, Refusal> {
    let types = BTreeSet::from_iter(&given.allowed_types);
    if types.iter().any(|name| content::file_type(name).is_none()) {
        let known = Vec::from_iter(content::TYPES.iter().map(|known| known.media_type));
        let problem = format!("may contain only {}", known.join(", "));
        return Err(field_invalid("settings.allowed_types", problem));
    }
    Ok(Settings {
        size_bytes_max: given.size_bytes_max,
        allowed_types: types.into_iter().cloned().collect(),
    })
}
