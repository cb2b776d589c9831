//! Stores the forms and the sampling rules in the control group.

use std::sync::Arc;

use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, permission_denied, refusal};
use requests::methods::Handlers;
use service_kit::{CONTROL_GROUP, Entity, Stored, Transaction, principal};

use crate::Reviews;
use crate::store::v1::StoredQualitySettings;
use crate::v1::{self, QualitySettings};

const ID: &str = "settings";

impl Entity for StoredQualitySettings {
    const KIND: &'static str = "quality_settings";

    fn id(&self) -> String {
        ID.to_owned()
    }
}

pub(crate) fn declare(handlers: &mut Handlers<Arc<Reviews>>) {
    handlers.add::<v1::GetQualitySettingsRequest>(|service, _, _| Box::pin(get(service)));
    handlers.add::<v1::SetQualitySettingsRequest>(|service, request, call| {
        Box::pin(set(service, request, call))
    });
}

/// Returns the settings and their revision.
fn or_initial(read: Option<Stored<StoredQualitySettings>>) -> (QualitySettings, u64) {
    let stored = read.and_then(|read| Some((read.value.settings?, read.revision)));
    stored.unwrap_or_else(|| (QualitySettings::initial(), 0))
}

impl Reviews {
    /// Returns the settings from the local replica.
    pub(crate) fn settings(&self) -> Result<QualitySettings, Refusal> {
        Ok(or_initial(self.context.store.local_control().get(ID)?).0)
    }
}

async fn get(service: &Reviews) -> Result<v1::GetQualitySettingsResponse, Refusal> {
    let (settings, revision) = or_initial(service.context.store.get(CONTROL_GROUP, ID).await?);
    let settings = Some(settings);
    Ok(v1::GetQualitySettingsResponse { settings, revision })
}

async fn set(
    service: &Reviews,
    request: &v1::SetQualitySettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetQualitySettingsResponse, Refusal> {
    let caller = principal(call)?;
    let store = &service.context.store;
    if !caller.sites.is_empty() || !caller.queues.is_empty() {
        let problem = "the quality settings apply to all sites and queues, but you are limited";
        return Err(permission_denied(problem));
    }
    let given = request.settings.as_ref();
    let given = given.ok_or_else(|| field_invalid("settings", "is required"))?;
    given.check()?;
    let rule = || async {
        let read = store.get(CONTROL_GROUP, ID).await?;
        let (previous, revision) = or_initial(read.clone());
        if revision != request.revision {
            let message = "the quality settings have changed; read them and try again";
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let mut settings = given.clone();
        let mut writes = Transaction::default();
        settings.set_versions(&previous);
        let settings = Some(settings);
        writes.create_or_update(read.as_ref(), &StoredQualitySettings { settings });
        Ok((writes, v1::SetQualitySettingsResponse {}))
    };
    (store.write(call, (CONTROL_GROUP, &request.request_id), rule)).await
}
