//! Stores the shift templates, the working-time rules and the contracts.

use std::collections::BTreeSet;
use std::sync::Arc;

use kit::{CONTROL_GROUP, is_unlimited};
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use shift_planner::{MAX_SHIFT_STARTS, Rules, Template};

use crate::schedules::setup::{Setup, require_unlimited};
use crate::schedules::stored::{FormerNight, SettingsRecord};
use crate::schedules::v1::{self, ScheduleSettings, ShiftBreak, ShiftTemplate, WorkingTimeRules};
use crate::schedules::{Workforce, planning};

const SETTINGS_ID: &str = "default";

impl kit::Settings for SettingsRecord {
    const KIND: &'static str = "schedule_settings";

    fn scope(&self) -> &str {
        SETTINGS_ID
    }

    fn defaults() -> Self {
        Self { settings: Some(defaults()), former_nights: Vec::new() }
    }
}

kit::record_kind!(SettingsRecord);

kit::declare_handlers!(|service: &Arc<Workforce>, request, call| {
    v1::GetScheduleSettingsRequest => get(service, call).await,
    v1::SetScheduleSettingsRequest => set(service, request, call).await,
});

impl Workforce {
    /// Returns the settings and their revision, which is 0 for the defaults.
    pub(crate) async fn settings(&self) -> Result<(ScheduleSettings, u64), Refusal> {
        let read = self.context.store.settings::<SettingsRecord>(SETTINGS_ID).await?;
        Ok((read.value.settings.unwrap_or_default(), read.revision))
    }

    /// Returns the night hours of all times, oldest first. The present ones have no end.
    pub(crate) async fn nights(&self) -> Result<Vec<FormerNight>, Refusal> {
        let record = self.context.store.settings::<SettingsRecord>(SETTINGS_ID).await?.value;
        let present = record.night_until(u64::MAX);
        Ok(record.former_nights.into_iter().chain([present]).collect())
    }
}

impl SettingsRecord {
    fn night_until(&self, until_wall_ms: u64) -> FormerNight {
        let rules = self.settings.as_ref().and_then(|settings| settings.rules).unwrap_or_default();
        let (start_hour, end_hour) = (rules.night_start_hour, rules.night_end_hour);
        FormerNight { start_hour, end_hour, until_wall_ms }
    }

    /// Returns the record with new settings, which remembers night hours that they change.
    fn replaced_by(self, settings: ScheduleSettings, now_ms: u64) -> Self {
        let former = self.night_until(now_ms);
        let mut record = Self { settings: Some(settings), ..self };
        if record.night_until(now_ms) != former {
            record.former_nights.push(former);
        }
        record
    }
}

fn defaults() -> ScheduleSettings {
    let template = |template: Template| ShiftTemplate {
        breaks: (template.breaks.iter())
            .map(|rule| ShiftBreak {
                minutes: rule.minutes,
                earliest_minute: rule.earliest_minute,
                latest_minute: rule.latest_minute,
                paid: rule.is_paid,
            })
            .collect(),
        name: template.name,
        sites: template.sites,
        start_minute: template.start_minute,
        minutes: template.minutes,
        start_offsets: template.start_offsets,
    };
    let rules = Rules::default();
    ScheduleSettings {
        templates: Template::standard().into_iter().map(template).collect(),
        rules: Some(WorkingTimeRules {
            min_rest_hours: rules.min_rest_minutes / 60,
            max_consecutive_days: rules.max_consecutive_days,
            max_consecutive_nights: rules.max_consecutive_nights,
            min_rest_days: rules.min_rest_days,
            max_consecutive_weekends: rules.max_consecutive_weekends,
            min_weekly_hours: 0,
            max_weekly_hours: 40,
            max_weekly_hours_with_overtime: rules.max_weekly_minutes / 60,
            night_start_hour: rules.night_start_minute / 60,
            night_end_hour: rules.night_end_minute / 60,
            night_premium_percent: rules.night_premium_percent,
        }),
        ..ScheduleSettings::default()
    }
}

fn check_rules(rules: &WorkingTimeRules) -> Result<(), Refusal> {
    let hours =
        [rules.min_weekly_hours, rules.max_weekly_hours, rules.max_weekly_hours_with_overtime];
    if hours.is_sorted() {
        return Ok(());
    }
    let problem = "must be from min_weekly_hours to max_weekly_hours_with_overtime";
    Err(field_invalid("settings.rules.max_weekly_hours", problem))
}

/// Validates the settings. Agents and sites need not exist, so that the routing configuration can
/// change without invalidating them.
fn check(settings: &ScheduleSettings) -> Result<(), Refusal> {
    let rules = settings.rules.unwrap_or_default();
    check_rules(&rules)?;
    let invalid = |problem: String| field_invalid("settings.templates", problem);
    let starts = (settings.templates.iter()).map(|template| template.start_offsets.len().max(1));
    if starts.sum::<usize>() > MAX_SHIFT_STARTS {
        return Err(invalid(format!("must have at most {MAX_SHIFT_STARTS} start times")));
    }
    let mut names = BTreeSet::new();
    let mut agents = BTreeSet::new();
    for template in &settings.templates {
        let checked = planning::template(template).validate();
        checked.map_err(|error| invalid(format!("is invalid: {error}")))?;
        if !names.insert(&template.name) {
            return Err(invalid(format!("has {} twice", template.name)));
        }
    }
    for contract in &settings.contracts {
        let min = contract.min_weekly_hours;
        let max = contract.max_weekly_hours;
        let problem = match contract.templates.iter().find(|name| !names.contains(name)) {
            Some(name) => format!("names the unknown template {name}"),
            None if !agents.insert(&contract.agent) => "has two contracts".to_owned(),
            None if min > max || max > rules.max_weekly_hours_with_overtime => {
                "has weekly hours that are out of order or above the limit with overtime".to_owned()
            }
            None => continue,
        };
        let problem = format!("is invalid: {} {problem}", contract.agent);
        return Err(field_invalid("settings.contracts", problem));
    }
    Ok(())
}

/// Omits the contracts that are outside the caller's limits. Such a caller cannot save the settings.
async fn get(
    service: &Workforce,
    call: &ForwardCall,
) -> Result<v1::GetScheduleSettingsResponse, Refusal> {
    let caller = kit::principal(call)?;
    let (mut settings, revision) = service.settings().await?;
    if !is_unlimited(caller) {
        let setup = service.setup().await?;
        (settings.contracts).retain(|contract| setup.managed(caller, &contract.agent).is_ok());
    }
    let settings = Some(settings);
    Ok(v1::GetScheduleSettingsResponse { settings, revision })
}

async fn set(
    service: &Workforce,
    request: &v1::SetScheduleSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetScheduleSettingsResponse, Refusal> {
    require_unlimited(kit::principal(call)?, "change the settings")?;
    let settings = &request.settings.clone().unwrap_or_default();
    check(settings)?;
    let store = &service.context.store;
    let rule = || async {
        let before = store.settings::<SettingsRecord>(SETTINGS_ID).await?.value;
        let record = before.replaced_by(settings.clone(), service.context.now_ms());
        let mut writes = store.replace(&record, request.revision).await?;
        let old = service.setup().await?;
        let new = Setup { settings: settings.clone(), ..old.clone() };
        service.update_enforcement(&old, &new, &mut writes).await?;
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(get(service, call)).await?;
    Ok(v1::SetScheduleSettingsResponse { settings: shown.settings, revision: shown.revision })
}
