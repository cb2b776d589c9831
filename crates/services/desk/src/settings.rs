//! The lists from which agents choose: dispositions, not-ready reasons and suggested tags.

use std::collections::BTreeSet;

use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, refusal};
use requests::methods::Handlers;
use requests::validate;
use service_kit::{CONTROL_GROUP, Entity, Stored, Transaction};

use crate::annotations::normalize_tags;
use crate::stored::{Choice, Settings};
use crate::{Desk, v1};

const SETTINGS_ID: &str = "desk";
/// Maximum number of entries in each list.
const ENTRIES_MAX: usize = 100;
const CODE_BYTES_MAX: usize = 64;
const DEFAULT_DISPOSITIONS: [&str; 5] =
    ["resolved", "follow-up", "no-response", "duplicate", "spam"];
const DEFAULT_NOT_READY_REASONS: [&str; 5] =
    ["break", "lunch", "training", "meeting", "back-office"];

impl Entity for Settings {
    const KIND: &'static str = "desk_settings";

    fn id(&self) -> String {
        SETTINGS_ID.to_owned()
    }
}

pub(crate) fn declare(handlers: &mut Handlers<Desk>) {
    handlers.add::<v1::GetDeskSettingsRequest>(|desk, _, _| Box::pin(get(desk)));
    handlers.add::<v1::SetDeskSettingsRequest>(|desk, request, call| {
        Box::pin(set(desk, request, call))
    });
}

/// Returns the stored settings, or the defaults with revision 0.
pub(crate) async fn current(desk: &Desk) -> Result<Stored<Settings>, Refusal> {
    let read = desk.context.store.get::<Settings>(CONTROL_GROUP, SETTINGS_ID);
    let found = desk.read_control(read, |local| local.get(SETTINGS_ID)).await?;
    let unlabeled = |code: &str| Choice { code: code.to_owned(), label: String::new() };
    Ok(found.unwrap_or_else(|| Stored {
        value: Settings {
            dispositions: DEFAULT_DISPOSITIONS.map(unlabeled).into(),
            not_ready_reasons: DEFAULT_NOT_READY_REASONS.map(unlabeled).into(),
            suggested_tags: Vec::new(),
        },
        revision: 0,
    }))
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
    let given = request.settings.as_ref();
    let given = given.ok_or_else(|| field_invalid("settings", "is required"))?;
    let settings = Settings {
        dispositions: choices("settings.dispositions", &given.dispositions)?,
        not_ready_reasons: choices("settings.not_ready_reasons", &given.not_ready_reasons)?,
        suggested_tags: normalize_tags(
            "settings.suggested_tags",
            &given.suggested_tags,
            ENTRIES_MAX,
        )?,
    };
    let store = &desk.context.store;
    let rule = || async {
        let found = store.get::<Settings>(CONTROL_GROUP, SETTINGS_ID).await?;
        if found.as_ref().map_or(0, |found| found.revision) != request.revision {
            let message = "the desk settings have changed since they were read; read them again";
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let mut writes = Transaction::default();
        writes.create_or_update(found.as_ref(), &settings);
        Ok((writes, v1::SetDeskSettingsResponse {}))
    };
    store.write(call, (CONTROL_GROUP, &request.request_id), rule).await
}

fn choices(field: &'static str, given: &[v1::Choice]) -> Result<Vec<Choice>, Refusal> {
    if given.len() > ENTRIES_MAX {
        return Err(field_invalid(field, format!("must have at most {ENTRIES_MAX} entries")));
    }
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let mut codes = BTreeSet::new();
    let mut choices = Vec::new();
    for v1::Choice { code, label } in given.iter().cloned() {
        if !(1..=CODE_BYTES_MAX).contains(&code.len()) || !code.bytes().all(is_allowed) {
            let problem = format!(
                "needs codes of 1 to {CODE_BYTES_MAX} lowercase letters, digits and hyphens"
            );
            return Err(field_invalid(field, problem));
        }
        if !codes.insert(code.clone()) {
            return Err(field_invalid(field, format!("has the code {code} twice")));
        }
        validate::name_or_empty("label", &label)?;
        choices.push(Choice { code, label });
    }
    Ok(choices)
}
