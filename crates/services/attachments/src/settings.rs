//! The limits for files: size, types and retention.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{RefusalExt as _, field_invalid, refusal};
use requests::methods::Handlers;
use service_kit::{CONTROL_GROUP, Entity, Transaction};

use crate::stored::Settings;
use crate::{Attachments, MIB, SIZE_BYTES_MAX, content, v1};

const SETTINGS_ID: &str = "attachments";
const RETENTION_DAYS_MAX: u32 = 3_650;
/// How long a read waits for the control leader before it answers from the local replica.
const LEADER_WAIT: Duration = Duration::from_secs(2);

impl Entity for Settings {
    const KIND: &'static str = "attachment_settings";

    fn id(&self) -> String {
        SETTINGS_ID.to_owned()
    }
}

impl Settings {
    fn initial() -> Self {
        let types = content::TYPES.iter().filter(|known| known.is_default);
        Self {
            size_bytes_max: 10 * MIB,
            allowed_types: types.map(|known| known.media_type.to_owned()).collect(),
            retention_days: 365,
        }
    }

    /// Refuses a file of this size unless it is allowed.
    pub(crate) fn check_size(&self, bytes: u64) -> Result<(), Refusal> {
        let limit = self.size_bytes_max;
        if limit == 0 {
            return Err(refusal(ErrorReason::NotAllowed, "attachments are disabled"));
        }
        check_size(bytes, limit)
    }
}

/// Refuses an empty file, and one with more than `limit` bytes.
pub(crate) fn check_size(bytes: u64, limit: u64) -> Result<(), Refusal> {
    if bytes == 0 {
        return Err(refusal(ErrorReason::NotAllowed, "the file is empty"));
    }
    if bytes > limit {
        let message = format!("the file has {bytes} bytes, but the limit is {limit}");
        let refused = refusal(ErrorReason::MessageTooLarge, message);
        return Err(refused.with("bytes", bytes).with("limitBytes", limit));
    }
    Ok(())
}

pub(crate) fn declare(handlers: &mut Handlers<Arc<Attachments>>) {
    handlers.add::<v1::GetAttachmentSettingsRequest>(|service, _, _| Box::pin(get(service)));
    handlers.add::<v1::SetAttachmentSettingsRequest>(|service, request, call| {
        Box::pin(set(service, request, call))
    });
}

impl Attachments {
    /// Returns the settings from the local replica.
    pub(crate) fn settings(&self) -> Result<Settings, Refusal> {
        let found = self.context.store.local_control().get(SETTINGS_ID)?;
        Ok(found.map_or_else(Settings::initial, |found| found.value))
    }
}

async fn get(service: &Attachments) -> Result<v1::GetAttachmentSettingsResponse, Refusal> {
    let store = &service.context.store;
    let read = store.get::<Settings>(CONTROL_GROUP, SETTINGS_ID);
    let found = match tokio::time::timeout(LEADER_WAIT, read).await {
        Ok(Ok(found)) => found,
        _ => store.local_control().get(SETTINGS_ID)?,
    };
    let revision = found.as_ref().map_or(0, |found| found.revision);
    let found = found.map_or_else(Settings::initial, |found| found.value);
    let settings = Some(v1::AttachmentSettings {
        size_bytes_max: found.size_bytes_max,
        allowed_types: found.allowed_types,
        retention_days: found.retention_days,
    });
    Ok(v1::GetAttachmentSettingsResponse { settings, revision })
}

async fn set(
    service: &Attachments,
    request: &v1::SetAttachmentSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetAttachmentSettingsResponse, Refusal> {
    let given = request.settings.as_ref();
    let settings = validate(given.ok_or_else(|| field_invalid("settings", "is required"))?)?;
    let store = &service.context.store;
    let rule = || async {
        let found = store.get::<Settings>(CONTROL_GROUP, SETTINGS_ID).await?;
        if found.as_ref().map_or(0, |found| found.revision) != request.revision {
            let message = "the settings have changed since they were read; read them again";
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let mut writes = Transaction::default();
        writes.create_or_update(found.as_ref(), &settings);
        Ok((writes, v1::SetAttachmentSettingsResponse {}))
    };
    let target = (CONTROL_GROUP, request.request_id.as_str());
    store.write(call, target, rule).await
}

fn validate(given: &v1::AttachmentSettings) -> Result<Settings, Refusal> {
    if given.size_bytes_max > SIZE_BYTES_MAX {
        let problem = format!("must be at most {SIZE_BYTES_MAX}");
        return Err(field_invalid("settings.size_bytes_max", problem));
    }
    if !(1..=RETENTION_DAYS_MAX).contains(&given.retention_days) {
        let problem = format!("must be from 1 to {RETENTION_DAYS_MAX}");
        return Err(field_invalid("settings.retention_days", problem));
    }
    let types = BTreeSet::from_iter(&given.allowed_types);
    if types.iter().any(|name| content::file_type(name).is_none()) {
        let known = Vec::from_iter(content::TYPES.iter().map(|known| known.media_type));
        let problem = format!("may contain only {}", known.join(", "));
        return Err(field_invalid("settings.allowed_types", problem));
    }
    Ok(Settings {
        size_bytes_max: given.size_bytes_max,
        allowed_types: types.into_iter().cloned().collect(),
        retention_days: given.retention_days,
    })
}
