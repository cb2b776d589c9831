//! Stores the weights and targets of the scorecard.

use std::sync::Arc;

use jiff::tz::{TimeZone, TimeZoneDatabase};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, refusal};
use requests::methods::Handlers;
use service_kit::{CONTROL_GROUP, Entity, Transaction};

use crate::Service;
use crate::score::{MEASURES, Unit};
use crate::v1::{self, CoachingSettings, ScorecardGoal};

const SINGLETON: &str = "default";
const WEIGHT_MAX: u32 = 100;
const BOARD_PLACES_MAX: u32 = 100;
const TARGET_S_MAX: f64 = 86_400.0;

impl Entity for CoachingSettings {
    const KIND: &'static str = "coaching_settings";

    fn id(&self) -> String {
        SINGLETON.to_owned()
    }
}

pub(crate) fn declare(handlers: &mut Handlers<Arc<Service>>) {
    handlers.add::<v1::GetCoachingSettingsRequest>(|service, _, _| Box::pin(get(service)));
    handlers.add::<v1::SetCoachingSettingsRequest>(|service, request, call| {
        Box::pin(set(service, request, call))
    });
}

pub(crate) fn defaults() -> CoachingSettings {
    let goal = |weight, target| Some(ScorecardGoal { weight, target });
    CoachingSettings {
        first_reply: goal(10, 30.0),
        handle_time: goal(10, 420.0),
        resolution: goal(20, 80.0),
        csat: goal(25, 85.0),
        quality: goal(25, 85.0),
        adherence: goal(10, 90.0),
        ranked_from_handled: 20,
        board_places: 5,
        time_zone: "UTC".to_owned(),
    }
}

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
        if goal.weight > WEIGHT_MAX {
            let problem = format!("must be at most {WEIGHT_MAX}");
            return Err(field_invalid(&format!("settings.{name}.weight"), problem));
        }
    }
    if goals.iter().all(|goal| goal.weight == 0) {
        return Err(field_invalid("settings", "must give at least one measure a weight"));
    }
    if settings.board_places > BOARD_PLACES_MAX {
        let problem = format!("must be at most {BOARD_PLACES_MAX}");
        return Err(field_invalid("settings.board_places", problem));
    }
    zone(&settings.time_zone).map(drop)
}

impl Service {
    /// Returns the settings and their revision, which is 0 for the defaults.
    pub(crate) async fn settings(&self) -> Result<(CoachingSettings, u64), Refusal> {
        let stored = self.context.store.get(CONTROL_GROUP, SINGLETON).await?;
        Ok(stored.map_or_else(|| (defaults(), 0), |stored| (stored.value, stored.revision)))
    }
}

async fn get(service: &Service) -> Result<v1::GetCoachingSettingsResponse, Refusal> {
    let (settings, revision) = service.settings().await?;
    let settings = Some(settings);
    Ok(v1::GetCoachingSettingsResponse { settings, revision })
}

async fn set(
    service: &Service,
    request: &v1::SetCoachingSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetCoachingSettingsResponse, Refusal> {
    let settings =
        (request.settings.as_ref()).ok_or_else(|| field_invalid("settings", "is required"))?;
    validate(settings)?;
    let store = &service.context.store;
    let rule = || async {
        let read = store.get::<CoachingSettings>(CONTROL_GROUP, SINGLETON).await?;
        if read.as_ref().map_or(0, |read| read.revision) != request.revision {
            let message = "the scorecard settings have changed; read them and try again";
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), settings);
        Ok((writes, v1::SetCoachingSettingsResponse {}))
    };
    store.write(call, (CONTROL_GROUP, &request.request_id), rule).await
}
