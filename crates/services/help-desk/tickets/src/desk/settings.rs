//! The lists from which agents choose: dispositions, not-ready reasons and suggested tags.

use std::collections::BTreeSet;

use kit::Stored;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::desk::annotations::normalize_tags;
use crate::desk::stored::{Choice, Settings};
use crate::desk::{Desk, v1};

/// The codes of the dispositions that a new cluster has.
pub const DEFAULT_DISPOSITIONS: [&str; 5] =
    ["resolved", "follow-up", "no-response", "duplicate", "spam"];
/// The codes of the not-ready reasons that a new cluster has.
pub const DEFAULT_NOT_READY_REASONS: [&str; 5] =
    ["break", "lunch", "training", "meeting", "back-office"];

const SETTINGS_ID: &str = "desk";

impl kit::Settings for Settings {
    const KIND: &'static str = "desk_settings";

    fn scope(&self) -> &str {
        SETTINGS_ID
    }

    fn defaults() -> Self {
        let unlabeled = |code: &str| Choice { code: code.to_owned(), label: String::new() };
        Self {
            dispositions: DEFAULT_DISPOSITIONS.map(unlabeled).into(),
            not_ready_reasons: DEFAULT_NOT_READY_REASONS.map(unlabeled).into(),
            suggested_tags: Vec::new(),
        }
    }
}

kit::record_kind!(Settings);

kit::declare_handlers!(|desk: &Desk, request, call| {
    v1::GetDeskSettingsRequest => get(desk).await,
    v1::SetDeskSettingsRequest => set(desk, request, call).await,
});

/// Returns the stored settings, or the defaults with revision 0.
pub(crate) async fn current(desk: &Desk) -> Result<Stored<Settings>, Refusal> {
    Ok(Stored::or_defaults(desk.context.store.get_or_local(SETTINGS_ID).await?))
}

async fn get(desk: &Desk) -> Result<v1::GetDeskSettingsResponse, Refusal> {
    let Stored { value, revision } = current(desk).await?;
    let to_api = |Choice { code, label }| v1::Choice { code, label };
    let settings = v1::DeskSettings {
        dispositions: value.dispositions.into_iter().map(to_api).collect(),
        not_ready_reasons: value.not_ready_reasons.into_iter().map(to_api).collect(),
        suggested_tags: value.suggested_tags,
    };
    Ok(v1::GetDeskSettingsResponse { settings: Some(settings), revision })
}

async fn set(
    desk: &Desk,
    request: &v1::SetDeskSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetDeskSettingsResponse, Refusal> {
    let given = &request.settings.clone().unwrap_or_default();
    let settings = Settings {
        dispositions: choices("settings.dispositions", &given.dispositions)?,
        not_ready_reasons: choices("settings.not_ready_reasons", &given.not_ready_reasons)?,
        suggested_tags: normalize_tags("settings.suggested_tags", &given.suggested_tags)?,
    };
    desk.context.store.set_settings(call, &request.request_id, &settings, request.revision).await?;
    let shown = desk.context.store.read_back(get(desk)).await?;
    Ok(v1::SetDeskSettingsResponse { settings: shown.settings, revision: shown.revision })
}

fn choices(field: &'static str, given: &[v1::Choice]) -> Result<Vec<Choice>, Refusal> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let mut codes = BTreeSet::new();
    let mut choices = Vec::new();
    for v1::Choice { code, label } in given.iter().cloned() {
        if !code.bytes().all(is_allowed) {
            return Err(field_invalid(
                field,
                "needs codes of lowercase letters, digits and hyphens",
            ));
        }
        if !codes.insert(code.clone()) {
            return Err(field_invalid(field, format!("has the code {code} twice")));
        }
        choices.push(Choice { code, label });
    }
    Ok(choices)
}
