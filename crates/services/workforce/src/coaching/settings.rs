//! Stores the weights and targets of the scorecard.
//!
//! Invariant: a month keeps the settings with which it ended, because its scores can decide pay.

use std::sync::Arc;

use jiff::tz::{TimeZone, TimeZoneDatabase};
use kit::{CONTROL_GROUP, Entity as _, Order, Scan, Store, Stored};
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::coaching::Service;
use crate::coaching::score::{MEASURES, Unit};
use crate::coaching::scorecards::month;
use crate::coaching::v1::{self, CoachingSettings, ScorecardGoal};

const TARGET_S_MAX: f64 = 86_400.0;

/// The ID of the current settings. Replaced ones have their last month as an ID, which sorts before it.
pub(crate) const SETTINGS_ID: &str = "default";

impl kit::Settings for CoachingSettings {
    const KIND: &'static str = "coaching_settings";

    fn scope(&self) -> &str {
        if self.last_month.is_empty() { SETTINGS_ID } else { &self.last_month }
    }

    fn defaults() -> Self {
        let goal = |weight, target| Some(ScorecardGoal { weight, target });
        Self {
            reply_time: goal(10, 30.0),
            handle_time: goal(10, 420.0),
            fcr: goal(20, 80.0),
            csat: goal(25, 85.0),
            quality: goal(25, 85.0),
            adherence: goal(10, 90.0),
            ranked_from_handled: 20,
            board_places: 5,
            time_zone: "UTC".to_owned(),
            last_month: String::new(),
        }
    }
}

kit::record_kind!(CoachingSettings);

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::GetCoachingSettingsRequest => get(service).await,
    v1::SetCoachingSettingsRequest => set(service, request, call).await,
});

pub(crate) fn zone(name: &str) -> Result<TimeZone, Refusal> {
    let unknown =
        |_| field_invalid("settings.time_zone", "must be an IANA name such as Europe/Berlin");
    TimeZoneDatabase::bundled().get(name).map_err(unknown)
}

fn validate(settings: &CoachingSettings) -> Result<(), Refusal> {
    let goals = settings.goals();
    for ((name, unit), goal) in MEASURES.into_iter().zip(goals) {
        let target_max = if unit == Unit::Seconds { TARGET_S_MAX } else { 100.0 };
        if !(goal.target > 0.0 && goal.target <= target_max) {
            let problem = format!("must be above 0 and at most {target_max}");
            return Err(field_invalid(&format!("settings.{name}.target"), problem));
        }
    }
    if goals.iter().all(|goal| goal.weight == 0) {
        return Err(field_invalid("settings", "must give at least one measure a weight"));
    }
    zone(&settings.time_zone).map(drop)
}

/// Returns the settings of a month such as `2026-12`.
pub(crate) async fn of_month(store: &Store, month: &str) -> Result<CoachingSettings, Refusal> {
    let all = Scan::prefix(CoachingSettings::KIND, Order::Id, "");
    let scan = Scan { start: month.to_owned(), limit: 1, ..all };
    let found = store.scan::<CoachingSettings>(CONTROL_GROUP, scan).await?.items.pop();
    Ok(Stored::or_defaults(found).value)
}

async fn get(service: &Service) -> Result<v1::GetCoachingSettingsResponse, Refusal> {
    let Stored { value, revision } = service.context.store.settings(SETTINGS_ID).await?;
    Ok(v1::GetCoachingSettingsResponse { settings: Some(value), revision })
}

async fn set(
    service: &Service,
    request: &v1::SetCoachingSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetCoachingSettingsResponse, Refusal> {
    let given = request.settings.clone().unwrap_or_default();
    let settings = &CoachingSettings { last_month: String::new(), ..given };
    validate(settings)?;
    let store = &service.context.store;
    let rule = || async {
        let mut writes = store.replace(settings, request.revision).await?;

        // Only the first change in a month replaces the settings with which the month before ended.
        let before = store.settings::<CoachingSettings>(SETTINGS_ID).await?.value;
        let (_, current) = month("", &before.time_zone, service.context.now_ms())?;
        let (last_month, _) = month("", &before.time_zone, current.start.saturating_sub(1))?;
        if store.get::<CoachingSettings>(CONTROL_GROUP, &last_month).await?.is_none() {
            writes.create(&CoachingSettings { last_month, ..before });
        }
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(get(service)).await?;
    Ok(v1::SetCoachingSettingsResponse { settings: shown.settings, revision: shown.revision })
}
